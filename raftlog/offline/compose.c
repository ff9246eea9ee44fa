/* A log of entries that were kept elsewhere (reading.c), behind a snapshot of them.
 *
 * Its membership, in the snapshot, is one node. So the start takes all of the entries for committed, as it does with the
 * log of a node that was always alone: it leads at once, and its first barrier commits them. */
#include <errno.h>
#include <fcntl.h>
#include <raft.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/configuration.h"
#include "log/log.h"
#include "log/snapshot.h"

#define FLUSH_BYTES (4u << 20)
#define FIRST_SEGMENT_BYTES \
	(256u << 10) /* it is filled with zeros first, and often gets no entry */

struct rlog_composing {
	struct rlog_disk *disk;
	struct rlog_log *log;
	struct rlog_buf *barrier;
	uint64_t id, last_term;
	size_t staged;
};

static int store_snapshot(struct rlog_disk *disk, const struct rlog_compose_options *opt)
{
	struct rlog_buf *conf = rlog_configuration_alone(opt->id, opt->address, 0), *image = NULL;
	struct rlog_snapshot s = {.index = opt->index,
				  .term = opt->term,
				  .taken_term = opt->term,
				  .conf_index = opt->index,
				  .payload = opt->payload->data,
				  .payload_len = opt->payload->len};
	int rv = -ENOMEM;

	if (conf) {
		s.conf = conf->data;
		s.conf_len = conf->len;
		image = rlog_snapshot_encode(opt->cluster_id, &s);
		rv = image ? rlog_snapshot_store(disk, image) : -errno;
	}
	rlog_buf_unref(image);
	rlog_buf_unref(conf);
	return rv;
}

static int make_log(struct rlog_composing *c, const struct rlog_compose_options *opt,
		    char errmsg[RLOG_ERRMSG_SIZE])
{
	const struct rlog_log_options options = {.cluster_id = opt->cluster_id,
						 .node_id = opt->id,
						 .format_needed = RLOG_FORMAT_LEVEL};
	const struct rlog_log_begin begin = {opt->index + 1, opt->term, opt->id};
	struct rlog_log_options first = options;
	int rv;

	first.segment_bytes = FIRST_SEGMENT_BYTES;
	rv = rlog_log_create_at(c->disk, &first, &begin, errmsg);
	if (!rv) {
		rv = store_snapshot(c->disk, opt);
		if (rv)
			snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot write a snapshot: %s",
				 strerror(-rv));
	}
	return rv ? rv : rlog_log_open(&c->log, c->disk, &options, errmsg);
}

static void release(struct rlog_composing *c)
{
	if (c->log)
		rlog_log_close(c->log);
	if (c->disk)
		rlog_disk_close(c->disk);
	rlog_buf_unref(c->barrier);
	free(c);
}

static int check_sectors(const char *dir, char errmsg[RLOG_ERRMSG_SIZE])
{
	const int fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	int rv;

	if (fd < 0)
		return 0;
	rv = rlog_sectors_check(fd, errmsg);
	close(fd);
	return rv;
}

int rlog_compose(struct rlog_composing **out, const char *dir,
		 const struct rlog_compose_options *opt, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_composing *c = calloc(1, sizeof(*c));
	int rv = c ? 0 : -ENOMEM;

	*out = NULL;
	if (!rv) {
		c->id = opt->id;
		c->last_term = opt->term;
		c->barrier = rlog_buf_new(8);
		rv = c->barrier ? 0 : -ENOMEM;
	}
	if (!rv) {
		memset(c->barrier->data, 0, c->barrier->len);
		rv = mkdir(dir, 0700) ? -errno : rlog_disk_open(&c->disk, dir);
	}
	if (rv)
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot make a raft log in %.150s: %s", dir,
			 strerror(-rv));
	else
		rv = check_sectors(dir, errmsg);
	if (!rv)
		rv = make_log(c, opt, errmsg);
	if (!rv)
		*out = c;
	else if (c)
		release(c);
	return rv;
}

static int flush(struct rlog_composing *c)
{
	int rv = rlog_log_flush(c->log);

	c->staged = 0;
	if (!rv)
		rlog_log_delivered(c->log, rlog_log_durable(c->log)); /* memory for a few of them */
	return rv;
}

static int append(struct rlog_composing *c, const struct rlog_record *record)
{
	int rv = rlog_log_append(c->log, record, 1);

	c->last_term = record->term;
	c->staged += record->buf->len;
	return !rv && c->staged >= FLUSH_BYTES ? flush(c) : rv;
}

int rlog_compose_add(struct rlog_composing *c, const struct rlog_kept *entry)
{
	struct rlog_record r = {.term = c->last_term, .type = RAFT_BARRIER, .buf = c->barrier};
	int rv = 0;

	if (entry->index <= rlog_log_last(c->log) || entry->term < c->last_term)
		return -EINVAL;
	while (!rv && (r.index = rlog_log_last(c->log) + 1) < entry->index)
		rv = append(c, &r);
	if (rv)
		return rv;
	r = (struct rlog_record){entry->index, entry->term, RAFT_COMMAND, rlog_buf_new(entry->len)};
	if (!r.buf)
		return -ENOMEM;
	memcpy(r.buf->data, entry->bytes, entry->len);
	rv = append(c, &r);
	rlog_buf_unref(r.buf);
	return rv;
}

int rlog_compose_end(struct rlog_composing *c)
{
	int rv = flush(c);

	if (!rv)
		rv = rlog_log_set_meta(c->log, c->last_term, c->id);
	release(c);
	return rv;
}
