/* A preloaded library that stamps pages as SQLite's checksum VFS (ext/misc/cksumvfs.c) does: it writes
 * a checksum into the last 8 bytes of each page that goes to a file named *.db. That is the VFS of
 * SQLite 3.53. With STAMP_WAL set it also stamps the pages of *.db-wal, as the VFS of 3.40 does. */
#define _GNU_SOURCE
#include <endian.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#define PAGE_BYTES 4096

static bool is_stamped(int fd)
{
	char link[32], path[PATH_MAX] = "";

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	return readlink(link, path, sizeof(path) - 1) > 0 &&
	       (!fnmatch("*.db", path, 0) ||
		(getenv("STAMP_WAL") && !fnmatch("*.db-wal", path, 0)));
}

static void stamp(uint8_t *page)
{
	uint32_t sum[2] = {0, 0}, words[2];

	for (size_t at = 0; at < PAGE_BYTES - sizeof(sum); at += sizeof(words)) {
		memcpy(words, page + at, sizeof(words));
		sum[0] += le32toh(words[0]) + sum[1];
		sum[1] += le32toh(words[1]) + sum[0];
	}
	words[0] = htole32(sum[0]);
	words[1] = htole32(sum[1]);
	memcpy(page + PAGE_BYTES - sizeof(words), words, sizeof(words));
}

ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
	const struct iovec bytes = {.iov_base = (void *)buf, .iov_len = n};

	if (n == PAGE_BYTES && is_stamped(fd))
		stamp(bytes.iov_base); /* in SQLite's own buffer, as the VFS does */
	return pwritev64(fd, &bytes, 1, offset);
}
