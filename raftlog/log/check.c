/* Looks for files of the log that were removed, emptied, or replaced by an earlier copy.
 *
 * The size is enough for a file that the log has not written since the last check. Writes give an emptied segment its size
 * back, but not its header. And they miss a copy that has taken the name, which therefore lacks the last entry.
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

/* Returns 0, -EBADMSG if the file is shorter than `bytes` or lacks the wanted header of a segment, or -errno. */
static int64_t check_file(struct rlog_disk *d, const char *name, uint64_t bytes, bool wants_header)
{
	_Alignas(RLOG_BLOCK) uint8_t block[RLOG_BLOCK];
	struct rlog_segment_header header;
	const int handle = d->open(d, name, false);
	int64_t rv;

	if (handle < 0)
		return handle;
	rv = d->size(d, handle);
	if (rv >= 0)
		rv = (uint64_t)rv < bytes ? -EBADMSG : 0;
	if (rv == 0 && wants_header) {
		rv = d->pread(d, handle, block, RLOG_BLOCK, 0);
		if (rv >= 0)
			rv = rv == RLOG_BLOCK ? rlog_segment_header_decode(block, &header)
					      : -EBADMSG;
	}
	d->close(d, handle);
	return rv;
}

/* Returns 0, -EBADMSG if the file lacks the last update, or -errno. */
static int check_meta(struct rlog_disk *d, const struct rlog_log_check *c)
{
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog_meta meta;
	int bad_slots;
	const int handle = rlog_meta_open(d, &meta, &bad_slots, errmsg);

	if (handle < 0)
		return handle;
	d->close(d, handle);
	return meta.counter < c->meta_counter ? -EBADMSG : 0;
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

		rlog_segment_name(name, s->seq);
		if (is_lost(c, check_file(d, name, s->bytes, s->seq >= c->written_seq)) ||
		    (has_last && is_lost(c, rlog_places_read(d, &c->last, ignore_entry, NULL))))
			c->lost_seq = s->seq;
	}
	free(c->segments);
	c->is_snapshot_lost =
		c->has_snapshot && is_lost(c, check_file(d, RLOG_SNAPSHOT_NAME, RLOG_BLOCK, false));
	c->is_meta_lost = is_lost(c, check_meta(d, c));
}
