/* Looks for files of the log that were removed, emptied, or replaced by a copy.
 *
 * The size is enough for a file that the log has not written since the last check. Writes give an emptied segment its size
 * back, but not its header. An earlier copy that was written over it lacks the last entry. A copy that has taken the name of an
 * open file counts as a loss even if it is complete, because later writes miss it.
 */
#include <errno.h>
#include <stdlib.h>
#include "log/log.h"
#include "log/meta.h"

/* Returns whether `result` proves a loss. Notes any other error, which proves nothing. */
static bool is_lost(struct rlog_log_check *c, int64_t result)
{
	if (result < 0 && !rlog_log_is_loss((int)result))
		c->error = (int)result;
	return result < 0 && rlog_log_is_loss((int)result);
}

/* Is the file known to be another than `inode`? 0 stands for any file. */
static bool is_replaced(struct rlog_disk *d, int handle, uint64_t inode)
{
	const uint64_t found = inode ? d->inode(d, handle) : 0;

	return found && found != inode;
}

/* Returns 0; -EBADMSG if the file is replaced, shorter than `bytes` or without the wanted header of a segment; or -errno. */
static int64_t check_file(struct rlog_disk *d, const char *name, uint64_t inode, uint64_t bytes,
			  bool wants_header)
{
	_Alignas(RLOG_BLOCK) uint8_t block[RLOG_BLOCK];
	struct rlog_segment_header header;
	const int handle = d->open(d, name, false);
	int64_t rv;

	if (handle < 0)
		return handle;
	rv = d->size(d, handle);
	if (rv >= 0)
		rv = (uint64_t)rv < bytes || is_replaced(d, handle, inode) ? -EBADMSG : 0;
	if (rv == 0 && wants_header) {
		rv = d->pread(d, handle, block, RLOG_BLOCK, 0);
		if (rv >= 0)
			rv = rv == RLOG_BLOCK ? rlog_segment_header_decode(block, &header)
					      : -EBADMSG;
	}
	d->close(d, handle);
	return rv;
}

/* Returns 0, -EBADMSG if the file is replaced or lacks the last update, or -errno. */
static int check_meta(struct rlog_disk *d, const struct rlog_log_check *c)
{
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog_meta meta;
	int bad_slots, rv;
	const int handle = rlog_meta_open(d, &meta, &bad_slots, errmsg);

	if (handle < 0)
		return handle;
	rv = meta.counter < c->meta_counter || is_replaced(d, handle, c->meta_inode) ? -EBADMSG : 0;
	d->close(d, handle);
	return rv;
}

static int ignore_entry(void *arg, const struct rlog_place *place, const uint8_t *payload)
{
	return 0;
}

void rlog_log_check_make(struct rlog_disk *d, struct rlog_log_check *c)
{
	char name[RLOG_SEGMENT_NAME_SIZE];

	if (c->syncs)
		c->error = d->sync_dir(d);
	for (size_t i = 0; i < c->segment_count; i++) {
		const struct rlog_log_segment *s = &c->segments[i];
		const bool has_last = c->last.count > 0 && c->last.seq == s->seq;
		const bool is_written = s->seq >= c->written_seq;
		const uint64_t inode = is_written || s->seq == c->tail_seq ? s->inode : 0;

		rlog_segment_name(name, s->seq);
		if (is_lost(c, check_file(d, name, inode, s->bytes, is_written)) ||
		    (has_last && is_lost(c, rlog_places_read(d, &c->last, ignore_entry, NULL))))
			c->lost_seq = s->seq;
	}
	free(c->segments);
	c->is_snapshot_lost = c->has_snapshot &&
			      is_lost(c, check_file(d, RLOG_SNAPSHOT_NAME, 0, RLOG_BLOCK, false));
	c->is_meta_lost = is_lost(c, check_meta(d, c));
}
