/* A preloaded library that holds back a daemon's answer about a file's attributes (walrepl/repair/wire.h), until the writer of
 * the FIFO HELD_UNTIL closes it. Without that FIFO, it does nothing. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#define ANSWER_BYTES_MAX 56 /* a frame of SUMS without hashes */

ssize_t send(int fd, const void *bytes, size_t len, int flags)
{
	static const char sums[4] = {3};
	const char *path = getenv("HELD_UNTIL");
	FILE *fifo = NULL;

	if (path && len >= sizeof sums && len <= ANSWER_BYTES_MAX &&
	    !memcmp(bytes, sums, sizeof sums))
		fifo = fopen(path, "re");
	if (fifo) {
		fgetc(fifo);
		fclose(fifo);
	}
	return sendto(fd, bytes, len, flags, NULL, 0);
}
