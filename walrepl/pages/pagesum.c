/* The checksum over all pages of a database: one hash per page, and their sum.
 *
 * A sum modulo 2^64 rather than a hash of hashes: a commit subtracts what its pages counted before
 * and adds what they count now, and a shrunk database subtracts its tail. Adding beats XOR because
 * two equal errors do not cancel.
 */
#include "pages/pagesum.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>
#include "array.h"
#include "base/io.h"
#include "spare_inodes.h"
#include "whole.h"

uint64_t wrep_page_hash(uint32_t pgno, const void *page, size_t page_size)
{
	uint64_t hash = XXH3_64bits_withSeed(page, page_size, pgno);

	/* 0 means "never written". */
	return hash != 0 ? hash : 1;
}

uint64_t wrep_pagesum_preview(const struct wrep_pagesum *s, uint32_t page_size, uint32_t page_count,
			      const struct wrep_page_change *changes, size_t count)
{
	uint32_t old_count = page_size == s->page_size ? s->page_count : 0;
	uint64_t sum = page_size == s->page_size ? s->sum : 0;

	for (uint32_t i = page_count; i < old_count; i++)
		sum -= s->hash[i];
	for (size_t i = 0; i < count; i++) {
		uint32_t pgno = changes[i].pgno;

		if (pgno <= old_count)
			sum -= s->hash[pgno - 1];
		sum += changes[i].hash;
	}
	return sum;
}

static uint8_t *dirty_of(struct wrep_pagesum *s)
{
	return s->dirty_bytes > sizeof s->short_dirty ? s->long_dirty : s->short_dirty;
}

static void dirty_free(struct wrep_pagesum *s)
{
	if (s->dirty_bytes > sizeof s->short_dirty)
		free(s->long_dirty);
}

/* Grows the dirty bitmap to cover `capacity` hashes. 0 or -ENOMEM. */
static int dirty_reserve(struct wrep_pagesum *s, uint64_t capacity)
{
	uint32_t bytes = (uint32_t)((capacity / WREP_SUM_BLOCK + 1 + 7) / 8);

	if (bytes <= s->dirty_bytes)
		return 0;
	if (bytes > sizeof s->short_dirty) {
		uint8_t *dirty = calloc(bytes, 1);

		if (dirty == NULL)
			return -ENOMEM;
		memcpy(dirty, dirty_of(s), s->dirty_bytes);
		dirty_free(s);
		s->long_dirty = dirty;
	}
	s->dirty_bytes = bytes;
	return 0;
}

void wrep_pagesum_mark(struct wrep_pagesum *s, uint32_t pgno)
{
	uint32_t block = (pgno - 1) / WREP_SUM_BLOCK;

	dirty_of(s)[block / 8] |= (uint8_t)(1u << block % 8);
}

void wrep_pagesum_mark_all(struct wrep_pagesum *s)
{
	memset(dirty_of(s), 0xff, s->dirty_bytes);
}

/* Makes room for `page_count` hashes. Most files are small and written once, so the first allocation is exact. */
static int hash_reserve(struct wrep_pagesum *s, uint32_t page_count)
{
	if (s->hash || !page_count)
		return rlog_array_reserve(&s->hash, &s->capacity, page_count, sizeof(*s->hash));
	s->hash = calloc(page_count, sizeof(*s->hash));
	if (!s->hash)
		return -ENOMEM;
	s->capacity = page_count;
	return 0;
}

int wrep_pagesum_apply(struct wrep_pagesum *s, uint32_t page_size, uint32_t page_count,
		       const struct wrep_page_change *changes, size_t count)
{
	uint32_t kept = page_size == s->page_size ? s->page_count : 0;

	if (hash_reserve(s, page_count) < 0 || dirty_reserve(s, s->capacity) < 0)
		return -ENOMEM;
	s->sum = wrep_pagesum_preview(s, page_size, page_count, changes, count);
	if (page_count > kept) {
		memset(s->hash + kept, 0, (size_t)(page_count - kept) * sizeof(*s->hash));
		for (uint32_t b = kept / WREP_SUM_BLOCK; b <= (page_count - 1) / WREP_SUM_BLOCK;
		     b++)
			wrep_pagesum_mark(s, b * WREP_SUM_BLOCK + 1);
	}
	s->page_size = page_size;
	s->page_count = page_count;
	for (size_t i = 0; i < count; i++) {
		s->hash[changes[i].pgno - 1] = changes[i].hash;
		wrep_pagesum_mark(s, changes[i].pgno);
	}
	return 0;
}

uint64_t wrep_pagesum_total(const struct wrep_pagesum *s)
{
	uint64_t total = 0;

	for (uint32_t i = 0; i < s->page_count; i++)
		total += s->hash[i];
	return total;
}

int wrep_pagesum_load(struct wrep_pagesum *s, uint32_t page_size, uint32_t page_count,
		      uint64_t *hash)
{
	if (dirty_reserve(s, page_count) < 0)
		return -ENOMEM;
	free(s->hash);
	s->hash = hash;
	s->page_size = page_size;
	s->page_count = s->capacity = page_count;
	memset(dirty_of(s), 0, s->dirty_bytes);
	s->sum = wrep_pagesum_total(s);
	return 0;
}

void wrep_pagesum_close(struct wrep_pagesum *s)
{
	free(s->hash);
	dirty_free(s);
	memset(s, 0, sizeof(*s));
}

/* ---- on disk ------------------------------------------------------------------------------------ */

/* Storing and loading page hashes. The file is in the machine's byte order on little-endian machines,
 * which are the only ones that io_uring over FUSE runs on so far; the assert below would tell.
 */

#if __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error "page hashes are stored as they are in memory: little-endian"
#endif

#define NAME_SIZE 40
#define PREFIX "sums-"

static void file_name(char name[NAME_SIZE], uint64_t id)
{
	snprintf(name, NAME_SIZE, PREFIX "%" PRIu64, id);
}

/* Copy the next dirty block at or behind `*block` out, and take its mark away. Returns how many hashes
 * it has, 0 when there is none. */
static uint32_t take_block(struct wrep_pagesum *sum, pthread_mutex_t *lock, uint32_t *block,
			   uint64_t out[WREP_SUM_BLOCK])
{
	uint32_t n = 0;

	pthread_mutex_lock(lock);
	for (; *block < sum->dirty_bytes * 8 && !n; ++*block) {
		uint32_t first = *block * WREP_SUM_BLOCK;

		if (!(dirty_of(sum)[*block / 8] & 1u << *block % 8))
			continue;
		dirty_of(sum)[*block / 8] &= (uint8_t) ~(1u << *block % 8);
		if (first >= sum->page_count)
			continue; /* cut off since */
		n = sum->page_count - first < WREP_SUM_BLOCK ? sum->page_count - first
							     : WREP_SUM_BLOCK;
		memcpy(out, sum->hash + first, n * sizeof *out);
		break;
	}
	pthread_mutex_unlock(lock);
	return n;
}

int wrep_sumfile_write(int state_fd, uint64_t id, struct wrep_pagesum *sum, pthread_mutex_t *lock)
{
	uint64_t hashes[WREP_SUM_BLOCK];
	char name[NAME_SIZE];
	uint32_t block = 0, n;
	int fd, rc = 0;

	file_name(name, id);
	fd = rlog_open_own(state_fd, name, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return -errno;
	while (!rc && (n = take_block(sum, lock, &block, hashes))) {
		rc = rlog_write_all(fd, hashes, n * sizeof *hashes,
				    (uint64_t)block * sizeof hashes);
		if (rc) {
			pthread_mutex_lock(lock);
			wrep_pagesum_mark(sum, block * WREP_SUM_BLOCK + 1);
			pthread_mutex_unlock(lock);
		}
		block++;
	}
	if (rc)
		wrep_sumfile_sync(fd, sum, lock); /* the blocks before have lost their marks */
	return rc ? rc : fd;
}

int wrep_sumfile_write_all(int state_fd, uint64_t id, struct wrep_pagesum *sum)
{
	char name[NAME_SIZE];
	int fd, rc;

	file_name(name, id);
	fd = rlog_open_own(state_fd, name, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return -errno;
	rc = rlog_write_all(fd, sum->hash, (size_t)sum->page_count * sizeof *sum->hash, 0);
	if (!rc)
		return fd;
	wrep_pagesum_mark_all(sum);
	close(fd);
	return rc;
}

int wrep_sumfile_sync(int fd, struct wrep_pagesum *sum, pthread_mutex_t *lock)
{
	int rc = 0;

	if (fdatasync(fd) < 0) {
		/* Which of them are on disk is unknown: all of them again. */
		rc = -errno;
		pthread_mutex_lock(lock);
		wrep_pagesum_mark_all(sum);
		pthread_mutex_unlock(lock);
	}
	if (close(fd) < 0 && !rc)
		rc = -errno;
	return rc;
}

int wrep_sumfile_load(int state_fd, uint64_t id, uint32_t page_count, uint64_t **out)
{
	char name[NAME_SIZE];
	ssize_t got;
	int fd;

	*out = NULL;
	if (!page_count)
		return 0;
	*out = calloc(page_count, sizeof **out);
	if (!*out)
		return -ENOMEM;
	file_name(name, id);
	fd = openat(state_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	got = rlog_read_some(fd, *out, (size_t)page_count * sizeof **out, 0);
	close(fd);
	if (got >= 0)
		return 0;
	free(*out);
	*out = NULL;
	return (int)got;
}

int wrep_sumfile_remove(int state_fd, uint64_t id)
{
	char name[NAME_SIZE];

	file_name(name, id);
	return unlinkat(state_fd, name, 0) < 0 && errno != ENOENT ? -errno : 0;
}

int wrep_numbered_tidy(int state_fd, const char *prefix, bool (*keep)(void *arg, uint64_t id),
		       void *arg)
{
	DIR *dir = wrep_opendir_at(state_fd, ".");
	int rc = 0;
	struct dirent *entry;

	if (!dir)
		return -errno;
	while (!rc && (entry = readdir(dir))) {
		uint64_t id;
		char name[NAME_SIZE];

		if (strncmp(entry->d_name, prefix, strlen(prefix)) != 0)
			continue;
		id = strtoull(entry->d_name + strlen(prefix), NULL, 10);
		snprintf(name, sizeof name, "%s%" PRIu64, prefix, id);
		if (strcmp(name, entry->d_name) == 0 && !keep(arg, id) &&
		    unlinkat(state_fd, name, 0) < 0 && errno != ENOENT)
			rc = -errno;
	}
	closedir(dir);
	return rc;
}

int wrep_sumfile_tidy(int state_fd, bool (*keep)(void *arg, uint64_t id), void *arg)
{
	return wrep_numbered_tidy(state_fd, PREFIX, keep, arg);
}
