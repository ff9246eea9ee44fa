/* The asking side of a snapshot transfer, in a whole replica. An input is the leader's answers to
 * the first attempt. If the node refuses them, its second attempt gets sound ones. That attempt must
 * succeed, whatever the first has left in the data directory. */
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include "../rig/replica_rig.h"
#include "base/phase.h"
#include "bytes.h"
#include "frames.h"
#include "record/manifest.h"
#include "repair/fetch.h"
#include "samples.h"
#include "scratch.h"

#define FRAMES_MAX 24 /* the answers and the questions fit into a socket's buffer */
#define CONTENT 0x5a  /* of every sound page */
#define NOTES_BYTES 10
#define LEADER 2

int __wrap_rlog_dial(struct rlog *log, uint64_t id, const char *address, unsigned timeout_ms,
		     char *errmsg);
int __wrap_rlog_install(struct rlog *log, struct rlog_buf *image, struct rlog_buf *payload);
int __real_nanosleep(const struct timespec *time, struct timespec *rest);
int __wrap_nanosleep(const struct timespec *time, struct timespec *rest);

static struct attempt {
	const uint8_t *answers;
	size_t len;
	int leader_fd;
} attempts[2];
static _Atomic unsigned attempt_count;

/* ---- in the place of the leader ---------------------------------------------------------------- */

int __wrap_rlog_dial(struct rlog *log, uint64_t id, const char *address, unsigned timeout_ms,
		     char *errmsg) // NOLINT(readability-non-const-parameter): as rlog_dial()
{
	struct wrep_wire leader;
	struct rlog_buf *piece;
	struct attempt *a;
	int fds[2];

	MUST(attempt_count < FUZZ_COUNT(attempts));
	MUST(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds) == 0);
	a = &attempts[attempt_count++];
	a->leader_fd = fds[0];
	frames_begin(&leader, fds[0]);
	for (unsigned i = 0; i < FRAMES_MAX && (piece = fuzz_next_piece(&a->answers, &a->len));
	     i++) {
		MUST(frame_send(&leader, piece) == 0);
		rlog_buf_unref(piece);
	}
	wrep_wire_clear(&leader);
	shutdown(fds[0], SHUT_WR);
	return fds[1];
}

/* The node must be able to start from the manifest that it stores. */
int __wrap_rlog_install(struct rlog *log, struct rlog_buf *image, struct rlog_buf *payload)
{
	struct wrep_manifest m = {0};

	MUST(wrep_manifest_decode(payload, &m) == 0);
	wrep_manifest_clear(&m);
	return 0;
}

/* The second attempt follows at once. */
int __wrap_nanosleep(const struct timespec *time, struct timespec *rest)
{
	return gettid() == wrep_applier_tid(w) ? 0 : __real_nanosleep(time, rest);
}

/* ---- sound answers ----------------------------------------------------------------------------- */

static void add_sums(struct fuzz_bytes *to, uint32_t page_size, uint32_t page_count, uint16_t tail)
{
	uint8_t sums[WREP_STREAM_SUMS_HEAD + 2 * 8] = {0};

	rlog_put32(sums, page_size);
	rlog_put32(sums + 4, page_count);
	rlog_put32(sums + 8, 0644);
	rlog_put32(sums + 12, geteuid());
	rlog_put32(sums + 16, getegid());
	rlog_put16(sums + 20, tail);
	rlog_put16(sums + 22, page_size != SAMPLE_PAGE_BYTES);
	memset(sums + WREP_STREAM_SUMS_HEAD, 1, (size_t)page_count * 8); /* no page has that hash */
	frame_append(to, WREP_STREAM_SUMS, sums, WREP_STREAM_SUMS_HEAD + (size_t)page_count * 8);
}

static void add_pages(struct fuzz_bytes *to, size_t len)
{
	uint8_t pages[WREP_PLAIN_PAGE_BYTES];

	memset(pages, CONTENT, len);
	frame_append(to, WREP_STREAM_PAGES, pages, len);
}

enum variant {
	STEADY,
	CHANGING,	 /* the first file has to be asked for again, and the second is gone */
	IMPOSSIBLE_TAIL, /* of a file without pages */
};

/* For the files of sample_manifest(): the first goes alone, and the others in a group. */
static void add_answers(struct fuzz_bytes *to, unsigned level, enum variant variant)
{
	struct rlog_buf *manifest = sample_manifest(level), *image = sample_image(9, manifest);
	const size_t database_bytes = (size_t)2 * SAMPLE_PAGE_BYTES;

	to->len = 0;
	frame_append(to, WREP_STREAM_IMAGE, image->data, image->len);
	if (variant == CHANGING)
		frame_append(to, WREP_STREAM_CHANGED, "", 0);
	add_sums(to, SAMPLE_PAGE_BYTES, 2, 0);
	add_pages(to, database_bytes);
	add_sums(to, SAMPLE_PAGE_BYTES, 2, 0);
	if (level >= 3) {
		add_sums(to, WREP_PLAIN_PAGE_BYTES, 1, NOTES_BYTES);
		add_sums(to, 0, 0, variant == IMPOSSIBLE_TAIL);
	}
	if (level >= 8)
		add_sums(to, 0, 0, 0);
	if (variant == CHANGING)
		frame_append(to, WREP_STREAM_GONE, "", 0);
	else
		add_pages(to, database_bytes);
	if (level >= 3)
		add_pages(to, WREP_PLAIN_PAGE_BYTES);
	frame_append(to, WREP_STREAM_END, (uint8_t[16]){10, [8] = 10}, 16);
	rlog_buf_unref(manifest);
	rlog_buf_unref(image);
}

static void check_file(const char *name, size_t len)
{
	const int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC);
	uint8_t bytes[WREP_PLAIN_PAGE_BYTES];

	MUST(fd >= 0 && read(fd, bytes, sizeof bytes) == (ssize_t)len && close(fd) == 0);
	for (size_t i = 0; i < len; i++)
		MUST(bytes[i] == CONTENT);
}

/* ---- the node ---------------------------------------------------------------------------------- */

bool fuzz_one(const uint8_t *input, size_t len)
{
	static struct fuzz_bytes sound;
	bool has_files;

	if (!sound.len)
		add_answers(&sound, 5, STEADY);
	attempts[0] = (struct attempt){.answers = input, .len = len};
	attempts[1] = (struct attempt){.answers = sound.data, .len = sound.len};
	attempt_count = 0;
	other_leader = LEADER;
	scratch_reset();
	start();
	w->config.log.cluster_id = FUZZ_CLUSTER;
	wrep_fetch_wanted(w, "the node is new", NULL);
	while (!w->transfer.fetches && !wrep_stopping(w))
		usleep(100);
	has_files =
		w->transfer.fetches; /* or it has ended, because the manifest contradicts itself */
	MUST(!has_files || !wrep_fetch_marked(w));
	wrep_close(w);
	if (attempt_count > 1) {
		MUST(has_files);
		check_file("a.db", (size_t)2 * SAMPLE_PAGE_BYTES);
		check_file("d/b.db", (size_t)2 * SAMPLE_PAGE_BYTES);
		check_file("d/e/notes", NOTES_BYTES);
	}
	for (unsigned i = 0; i < attempt_count; i++)
		close(attempts[i].leader_fd);
	return has_files && attempt_count == 1;
}

void fuzz_seeds(void)
{
	static struct fuzz_bytes answers;

	for (unsigned level = 1; level <= 5; level += 2) {
		add_answers(&answers, level, level == 3 ? CHANGING : STEADY);
		fuzz_seed(answers.data, answers.len);
	}
	add_answers(&answers, 8, STEADY);
	fuzz_seed(answers.data, answers.len);
	add_answers(&answers, 1, CHANGING);
	fuzz_seed(answers.data, answers.len);
	add_answers(&answers, 3, IMPOSSIBLE_TAIL);
	MUST(!fuzz_one(answers.data, answers.len));
}
