/* Storing and loading page hashes. The file is in the machine's byte order on little-endian machines,
 * which are the only ones that io_uring over FUSE runs on so far; the assert below would tell.
 */
#include "base/io.h"
#include "pages/sumfile.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "whole.h"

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

		if (!(sum->dirty[*block / 8] & 1u << *block % 8))
			continue;
		sum->dirty[*block / 8] &= (uint8_t) ~(1u << *block % 8);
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
	fd = openat(state_fd, name, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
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

int wrep_sumfile_sync(int fd, struct wrep_pagesum *sum, pthread_mutex_t *lock)
{
	int rc = 0;

	if (fdatasync(fd) < 0) {
		/* Which of them are on disk is unknown: all of them again. */
		rc = -errno;
		pthread_mutex_lock(lock);
		if (sum->dirty)
			memset(sum->dirty, 0xff, sum->dirty_bytes);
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
