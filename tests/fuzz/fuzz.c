/* The entry points of libFuzzer, the corpus, and the helpers of fuzz.h. */
#include "fuzz.h"

#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

int LLVMFuzzerInitialize(int *argc, char ***argv);
int LLVMFuzzerTestOneInput(const uint8_t *input, size_t len);
const char *__asan_default_options(void);

static const char *corpus;
static int report_fd = STDERR_FILENO; /* stays open when -close_fd_mask silences the parsers */

/* An input may announce gigabytes. The parser then meets a failed allocation. */
const char *__asan_default_options(void)
{
	return "allocator_may_return_null=1:max_allocation_size_mb=64";
}

void fuzz_fail(const char *condition, const char *file, int line)
{
	dprintf(report_fd, "%s:%d: does not hold: %s\n", file, line, condition);
	abort();
}

void fuzz_seed(const void *input, size_t len)
{
	static unsigned count;
	char path[PATH_MAX];
	int fd;

	snprintf(path, sizeof path, "%s/seed-%u", corpus, ++count);
	fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	MUST(fd >= 0 && write(fd, input, len) == (ssize_t)len && close(fd) == 0);
	if (!fuzz_one(input, len))
		fuzz_fail("the parser accepts this seed", path, 1);
}

void fuzz_seed_texts(const char *const *texts, size_t count)
{
	for (size_t i = 0; i < count; i++)
		fuzz_seed(texts[i], strlen(texts[i]));
}

int LLVMFuzzerInitialize(int *argc, char ***argv)
{
	struct stat st;

	report_fd = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
	for (int i = 1; i < *argc && !corpus; i++)
		if (stat((*argv)[i], &st) == 0 && S_ISDIR(st.st_mode))
			corpus = (*argv)[i];
	if (corpus)
		fuzz_seeds();
	return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *input, size_t len)
{
	fuzz_one(input, len);
	return 0;
}

void fuzz_append(struct fuzz_bytes *to, const void *bytes, size_t len)
{
	MUST(len <= sizeof to->data - to->len);
	memcpy(to->data + to->len, bytes, len);
	to->len += len;
}

void fuzz_append_piece(struct fuzz_bytes *to, const void *bytes, size_t len)
{
	const uint8_t head[2] = {(uint8_t)len, (uint8_t)(len >> 8)};

	fuzz_append(to, head, sizeof head);
	fuzz_append(to, bytes, len);
}

struct rlog_buf *fuzz_next_piece(const uint8_t **input, size_t *len)
{
	const uint8_t *head = *input;
	size_t piece;

	if (*len < 2)
		return NULL;
	piece = head[0] | (size_t)head[1] << 8;
	if (piece > *len - 2)
		piece = *len - 2;
	*input += 2 + piece;
	*len -= 2 + piece;
	return fuzz_buf(head + 2, piece);
}

struct rlog_buf *fuzz_buf(const void *bytes, size_t len)
{
	struct rlog_buf *buf = rlog_buf_new(len);

	MUST(buf);
	memcpy(buf->data, bytes, len);
	return buf;
}

char *fuzz_text(const void *bytes, size_t len)
{
	char *text = strndup(bytes, len);

	MUST(text);
	return text;
}

int fuzz_file(const void *bytes, size_t len)
{
	const int fd = memfd_create("input", MFD_CLOEXEC);

	MUST(fd >= 0 && pwrite(fd, bytes, len, 0) == (ssize_t)len);
	return fd;
}

static int remove_one(const char *path, const struct stat *st, int kind, struct FTW *at)
{
	return remove(path);
}

static void remove_directory(void)
{
	MUST(nftw(fuzz_directory(), remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) == 0);
}

const char *fuzz_directory(void)
{
	static char path[PATH_MAX];

	if (!path[0]) {
		const char *parent = getenv("TMPDIR");

		snprintf(path, sizeof path, "%s/dqlitefs-fuzz-XXXXXX",
			 parent ? parent : "/var/tmp");
		MUST(mkdtemp(path) && atexit(remove_directory) == 0);
	}
	return path;
}

void fuzz_touch(const void *bytes, size_t len)
{
	static uint8_t sink[4096];

	for (size_t at = 0; at < len; at += sizeof sink)
		memcpy(sink, (const uint8_t *)bytes + at,
		       len - at < sizeof sink ? len - at : sizeof sink);
}
