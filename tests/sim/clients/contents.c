/* Contents of files and rows, and reading and writing them whole. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "clients/history.h"
#include "clients/workloads.h"

#define READ_BYTES (64u << 10)

struct bytes bytes_pattern(uint64_t seed, size_t len)
{
	uint64_t *words = sim_realloc(NULL, len + sizeof(*words));

	for (size_t i = 0; i <= len / sizeof(*words); i++)
		words[i] = ~seed + i * 0x9e3779b97f4a7c15;
	return (struct bytes){(uint8_t *)words, len};
}

struct bytes bytes_copy(const void *data, size_t len)
{
	struct bytes copy = {sim_alloc(len + 1), len};

	if (len)
		memcpy(copy.data, data, len);
	return copy;
}

bool bytes_are_equal(struct bytes a, struct bytes b)
{
	return a.len == b.len && (!a.len || !memcmp(a.data, b.data, a.len));
}

bool bytes_are_database(struct bytes b)
{
	static const char magic[] = "SQLite format 3";

	return b.len >= sizeof(magic) && !memcmp(b.data, magic, sizeof(magic));
}

static int write_pieces(int fd, struct bytes content, uint64_t off, struct copy_span *span)
{
	static const size_t pieces[] = {1000, 4096, 32768, 1 << 20};
	const size_t piece = MAX(ONE_OF(pieces), content.len / 16);

	for (size_t done = 0; done < content.len;) {
		const ssize_t n = sys_pwrite(fd, content.data + done,
					     MIN(piece, content.len - done), off + done);

		if (span)
			span->file_id = sys_file_id(fd);
		if (n < 0 && n != -EINTR)
			return (int)n;
		if (span && !done && n > 0)
			span->first_at = history_now();
		done += (size_t)MAX(n, 0);
	}
	return 0;
}

int write_all(int fd, struct bytes content, uint64_t off)
{
	return write_pieces(fd, content, off, NULL);
}

int read_file(const char *path, struct bytes *out)
{
	const int fd = sys_open(path, O_RDONLY, 0);
	struct bytes content = {0};
	ssize_t n;

	if (fd < 0)
		return fd;
	do {
		content.data = sim_realloc(content.data, content.len + READ_BYTES);
		n = sys_pread(fd, content.data + content.len, READ_BYTES, content.len);
		content.len += (size_t)MAX(n, 0);
	} while (n > 0);
	sys_close(fd);
	if (n == 0)
		*out = bytes_copy(content.data, content.len);
	free(content.data);
	return (int)n;
}

/* Only a copy with a `span` cleans up. */
static int copy(const char *path, struct bytes content, bool *written, struct copy_span *span)
{
	const struct wrep_attr times = {
		.valid = WREP_ATTR_TIMES,
		.atime = {.tv_nsec = UTIME_OMIT},
		.mtime = {.tv_sec = (time_t)sim_below(2000000000)},
	};
	const int fd =
		sys_open(path, O_CREAT | O_TRUNC | (sim_one_in(4) ? O_RDWR : O_WRONLY), 0644);
	bool is_emptied = false;
	int rv, closed;

	if (written)
		*written = false;
	if (fd < 0)
		return fd;
	process_defer_kill(span); /* a killed copier could not clean up */
	if (span)
		*span = (struct copy_span){.life = process_node()->life,
					   .first_at = SIM_NEVER,
					   .last_at = SIM_NEVER,
					   .opened_ns = sim_now(),
					   .file_id = sys_file_id(fd)};
	rv = write_pieces(fd, content, 0, span);
	if (written)
		*written = !rv;
	if (span)
		span->is_whole = !rv;
	if (rv && span) {
		change_begin(&span->emptying);
		is_emptied = !sys_ftruncate(fd, 0);
		span->end = is_emptied ? COPY_RUNS : COPY_FAILED;
	}
	if (span)
		span->last_at = history_now();
	process_defer_kill(false);
	if (!rv && sim_one_in(4))
		rv = sys_fsetattr(fd, &times);
	if (!rv && sim_one_in(3))
		rv = sys_fsync(fd);
	closed = sys_close(fd);
	if (is_emptied && !closed)
		change_acknowledge(&span->emptying);
	if (span && span->end == COPY_RUNS)
		span->end = closed ? COPY_FAILED : COPY_SETTLED;
	return rv ? rv : closed;
}

int copy_file(const char *path, struct bytes content, bool *written)
{
	return copy(path, content, written, NULL);
}

int copy_file_or_nothing(const char *path, struct bytes content, bool *written,
			 struct copy_span *span)
{
	return copy(path, content, written, span);
}
