/* For LD_PRELOAD: each page that SQLite writes to a database or to its -journal gets other reserved bytes, as from a cipher
 * that encrypts it again. The frames of a -wal stay as they are. */
#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PAGE_BYTES 4096
#define NONCE_BYTES 16

static int is_wal(int fd)
{
	char link[32], path[4096];
	ssize_t len;

	(void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	len = readlink(link, path, sizeof path);
	return len >= 4 && !memcmp(path + len - 4, "-wal", 4);
}

ssize_t pwrite64(int fd, const void *bytes, size_t len, off64_t off)
{
	char page[PAGE_BYTES];

	if (len == PAGE_BYTES && !is_wal(fd)) {
		bytes = memcpy(page, bytes, len);
		if (getrandom(page + PAGE_BYTES - NONCE_BYTES, NONCE_BYTES, 0) != NONCE_BYTES)
			return -1;
	}
	return syscall(SYS_pwrite64, fd, bytes, len, off);
}
