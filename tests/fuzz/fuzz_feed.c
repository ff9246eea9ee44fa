/* The asking side of a page stream, as `dqlitefs archive` uses it. An input is the daemon's answers:
 * a base with all its files, and then a part of the log. */
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include "bytes.h"
#include "feed.h"
#include "frames.h"
#include "samples.h"

#define FRAMES_MAX 24		  /* the answers and the questions fit into a socket's buffer */
#define FILE_BYTES_MAX (2u << 20) /* an answer may announce terabytes of zeros */

/* A file has as many bytes as its item says. */
static bool read_file(struct wrep_feed *feed, const struct wrep_feed_item *item)
{
	uint64_t total = 0;
	const void *bytes;
	size_t len;

	MUST(item->path[0] && item->path[0] != '/');
	do {
		if (total > FILE_BYTES_MAX || wrep_feed_read(feed, &bytes, &len))
			return false;
		fuzz_touch(bytes, len);
		total += len;
	} while (len);
	MUST(total == (uint64_t)item->st.st_size);
	return true;
}

static bool read_base(struct wrep_feed *feed)
{
	struct wrep_feed_base base;
	struct wrep_feed_item item;
	int rc;

	if (wrep_feed_begin(feed, FUZZ_CLUSTER, &base))
		return false;
	while ((rc = wrep_feed_next(feed, &item)) == 1)
		if (!read_file(feed, &item))
			return false;
	return rc == 0;
}

static bool read_log(struct wrep_feed *feed)
{
	struct wrep_feed_log log;
	struct rlog_kept entry;
	size_t at = 0;
	int rc;

	if (wrep_feed_log(feed, 10, 0, &log))
		return false;
	while ((rc = wrep_feed_entry(log.entries, log.bytes, &at, &entry)) == 1)
		fuzz_touch(entry.bytes, entry.len);
	return rc == 0;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	struct wrep_wire daemon;
	struct wrep_feed *feed;
	struct rlog_buf *piece;
	bool accepted;
	int fds[2];

	MUST(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds) == 0);
	frames_begin(&daemon, fds[0]);
	for (unsigned i = 0; i < FRAMES_MAX && (piece = fuzz_next_piece(&input, &len)); i++) {
		MUST(frame_send(&daemon, piece) == 0);
		rlog_buf_unref(piece);
	}
	shutdown(fds[0], SHUT_WR);
	feed = wrep_feed_new(fds[1]);
	MUST(feed);
	accepted = read_base(feed) && read_log(feed);
	wrep_feed_free(feed);
	wrep_wire_clear(&daemon);
	close(fds[0]);
	return accepted;
}

/* The hashes of a file. The first page of a database is sent; all other pages were never written. */
static void add_file(struct fuzz_bytes *to, uint32_t page_size, uint32_t page_count, uint16_t tail)
{
	uint8_t sums[WREP_STREAM_SUMS_HEAD + 2 * 8] = {0};
	const bool is_database = page_size == SAMPLE_PAGE_BYTES;

	rlog_put32(sums, page_size);
	rlog_put32(sums + 4, page_count);
	rlog_put16(sums + 20, tail);
	rlog_put16(sums + 22, !is_database);
	rlog_put64(sums + WREP_STREAM_SUMS_HEAD, is_database);
	frame_append(to, WREP_STREAM_SUMS, sums, WREP_STREAM_SUMS_HEAD + (size_t)page_count * 8);
	if (is_database)
		frame_append(to, WREP_STREAM_PAGES, (uint8_t[SAMPLE_PAGE_BYTES]){0},
			     SAMPLE_PAGE_BYTES);
}

void fuzz_seeds(void)
{
	struct rlog_buf *manifest = sample_manifest(5), *image = sample_image(9, manifest);
	uint8_t log[WREP_STREAM_LOG_HEAD + WREP_STREAM_ENTRY_HEAD + 8] = {0};
	static struct fuzz_bytes answers;

	frame_append(&answers, WREP_STREAM_IMAGE, image->data, image->len);
	add_file(&answers, SAMPLE_PAGE_BYTES, 2, 0);
	frame_append(&answers, WREP_STREAM_GONE, "", 0);
	add_file(&answers, 4096, 1, 10);
	add_file(&answers, 0, 0, 0);
	frame_append(&answers, WREP_STREAM_END, (uint8_t[24]){10, [8] = 10, [16] = 10}, 24);
	rlog_put64(log + WREP_STREAM_LOG_HEAD, 10);
	rlog_put32(log + WREP_STREAM_LOG_HEAD + 16, 5);
	frame_append(&answers, WREP_STREAM_LOG, log, sizeof log);
	fuzz_seed(answers.data, answers.len);
	rlog_buf_unref(manifest);
	rlog_buf_unref(image);
}
