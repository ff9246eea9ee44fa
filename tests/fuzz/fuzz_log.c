/* The files of the Raft log: meta, snapshot and segments. An input has a piece for each block of
 * these files, in the order of `files`, without the zeros at the block's end.
 *
 * `dqlitefs log` reads any such directory. A log that opens takes a new entry, and has it when it
 * is opened again. */
#include <string.h>
#include "../sim/memdisk.h"
#include "base/configuration.h"
#include "log/log.h"
#include "log/meta.h"
#include "log/segment.h"
#include "offline/offline.h"
#include "samples.h"

#define SEGMENT_BLOCKS 4

static const struct file {
	const char *name;
	unsigned blocks;
} files[] = {
	{RLOG_META_NAME, 2},
	{RLOG_SNAPSHOT_NAME, 1},
	{"segment-0000000000000001.log", SEGMENT_BLOCKS},
	{"segment-0000000000000002.log", SEGMENT_BLOCKS},
	{"segment-0000000000000003.log", SEGMENT_BLOCKS},
};

static _Alignas(RLOG_BLOCK) uint8_t content[SEGMENT_BLOCKS][RLOG_BLOCK];

ssize_t __wrap_getrandom(void *bytes, size_t len, unsigned flags);

/* A log's epoch is random. With a constant one the seeds, and so the run, repeat. */
ssize_t __wrap_getrandom(void *bytes, size_t len, unsigned flags)
{
	memset(bytes, 0x5a, len);
	return (ssize_t)len;
}

static void ignore_line(void *ctx, char level, const char *line)
{
}

static const struct rlog_log_options options = {
	.cluster_id = FUZZ_CLUSTER,
	.node_id = FUZZ_NODE,
	.segment_bytes = sizeof content,
	.log = ignore_line,
};

/* A file whose pieces are all empty does not exist. */
static void store_file(struct rlog_disk *d, const struct file *file, const uint8_t **input,
		       size_t *len)
{
	const struct iovec iov = {content, (size_t)file->blocks * RLOG_BLOCK};
	struct rlog_buf *piece;
	size_t bytes = 0;
	int handle;

	memset(content, 0, sizeof content);
	for (unsigned i = 0; i < file->blocks && (piece = fuzz_next_piece(input, len)); i++) {
		memcpy(content[i], piece->data, piece->len < RLOG_BLOCK ? piece->len : RLOG_BLOCK);
		bytes += piece->len;
		rlog_buf_unref(piece);
	}
	if (!bytes)
		return;
	handle = d->open(d, file->name, true);
	MUST(handle >= 0 && d->pwritev(d, handle, &iov, 1, 0) == (int64_t)iov.iov_len);
	MUST(d->close(d, handle) == 0);
}

static int append(struct rlog_log *log, uint64_t term)
{
	const struct rlog_record record = {rlog_log_last(log) + 1, term, RAFT_COMMAND,
					   fuzz_buf("an entry", 8)};
	const int rc = rlog_log_append(log, &record, 1);

	rlog_buf_unref(record.buf);
	return rc ? rc : rlog_log_flush(log);
}

static void use_log(struct rlog_disk *d, struct rlog_log *log)
{
	char errmsg[RLOG_ERRMSG_SIZE];
	uint64_t last = rlog_log_last(log), term, voted_for;
	struct rlog_record record;

	for (uint64_t index = rlog_log_first(log); index <= last; index++) {
		MUST(rlog_log_read(log, index, &record) == 0 && record.index == index);
		rlog_buf_unref(record.buf);
	}
	if (last >= RLOG_INDEX_LIMIT - 2) { /* the next segment would begin past the limit */
		rlog_log_close(log);
		return;
	}
	rlog_log_meta(log, &term, &voted_for);
	last += append(log, term) == 0;
	rlog_log_close(log);
	MUST(rlog_log_open(&log, d, &options, errmsg) == 0 && rlog_log_last(log) == last);
	rlog_log_close(log);
}

static int touch_entry(void *arg, const struct rlog_dump_entry *entry)
{
	if (entry->type == RLOG_DUMP_COMMAND)
		fuzz_touch(entry->buf->data, entry->bytes);
	return 0;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	struct memdisk *memory = memdisk_new(1);
	struct rlog_disk *d = memdisk_disk(memory);
	char errmsg[RLOG_ERRMSG_SIZE] = "";
	struct rlog_dump_end end;
	struct rlog_log *log;
	bool opens;

	for (size_t i = 0; i < FUZZ_COUNT(files); i++)
		store_file(d, &files[i], &input, &len);
	rlog_dump_disk(d, &(struct rlog_dump_ops){.entry = touch_entry}, NULL, &end, errmsg);
	errmsg[0] = '\0';
	opens = rlog_log_open(&log, d, &options, errmsg) == 0;
	if (opens)
		use_log(d, log);
	else
		MUST(errmsg[0]);
	memdisk_free(memory);
	return opens;
}

static void seed(struct rlog_disk *d)
{
	static struct fuzz_bytes input;

	input.len = 0;
	for (size_t i = 0; i < FUZZ_COUNT(files); i++) {
		const int handle = d->open(d, files[i].name, false);

		memset(content, 0, sizeof content);
		if (handle >= 0)
			MUST(d->pread(d, handle, content, sizeof content, 0) > 0 &&
			     !d->close(d, handle));
		for (unsigned block = 0; block < files[i].blocks; block++) {
			size_t len = RLOG_BLOCK;

			while (len && !content[block][len - 1])
				len--;
			fuzz_append_piece(&input, content[block], len);
		}
	}
	fuzz_seed(input.data, input.len);
}

static void take_snapshot(struct rlog_disk *d, struct rlog_log *log, uint64_t index)
{
	struct rlog_buf *payload = fuzz_buf("state", 5), *image = sample_image(index, payload);

	MUST(rlog_snapshot_store(d, image) == 0 && rlog_log_set_snapshot(log, image) == 0);
	rlog_buf_unref(payload);
	rlog_buf_unref(image);
}

/* A log with entries; after a truncation; with a snapshot; and replaced by a later snapshot. */
void fuzz_seeds(void)
{
	const struct rlog_record first = {1, 1, RAFT_CHANGE,
					  rlog_configuration_alone(FUZZ_NODE, "127.0.0.1:1", 3)};
	struct memdisk *memory = memdisk_new(1);
	struct rlog_disk *d = memdisk_disk(memory);
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog_log *log;

	MUST(rlog_log_create(d, &options, &first, errmsg) == 0);
	MUST(rlog_log_open(&log, d, &options, errmsg) == 0);
	MUST(append(log, 1) == 0 && append(log, 1) == 0);
	seed(d);
	MUST(rlog_log_set_meta(log, 2, FUZZ_NODE) == 0 && rlog_log_truncate(log, 3) == 0);
	MUST(append(log, 2) == 0);
	seed(d);
	take_snapshot(d, log, 2);
	seed(d);
	take_snapshot(d, log, 9);
	MUST(rlog_log_replace(log) == 0 && append(log, 2) == 0);
	seed(d);
	rlog_log_close(log);
	rlog_buf_unref(first.buf);
	memdisk_free(memory);
}
