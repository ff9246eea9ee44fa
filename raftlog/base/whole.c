/* Whole reads and writes. See whole.h. */
#include "whole.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include "array.h"
#include "scope.h"

#define READ_MIN_BYTES 16384 /* a file in /proc is consistent only within one read */

ssize_t rlog_read_some(int fd, void *buf, size_t len, uint64_t off)
{
	uint8_t *p = buf;
	size_t done = 0;

	while (done < len) {
		ssize_t n = pread(fd, p + done, len - done, (off_t)(off + done));

		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return -errno;
		if (n == 0)
			break;
		done += (size_t)n;
	}
	return (ssize_t)done;
}

int rlog_read_exact(int fd, void *buf, size_t len, uint64_t off)
{
	ssize_t n = rlog_read_some(fd, buf, len, off);

	if (n < 0)
		return (int)n;
	return n == (ssize_t)len ? 0 : -EIO;
}

int rlog_read_stored(int fd, void *buf, size_t len, uint64_t off)
{
	ssize_t n = rlog_read_some(fd, buf, len, off);

	if (n < 0)
		return n == -EBADMSG ? -EIO : (int)n; /* as a file system reports a bad checksum */
	return n == (ssize_t)len ? 0 : -EBADMSG;
}

int rlog_read_padded(int fd, void *buf, size_t len, uint64_t off)
{
	const ssize_t got = rlog_read_some(fd, buf, len, off);

	if (got < 0)
		return (int)got;
	memset((uint8_t *)buf + got, 0, len - (size_t)got);
	return 0;
}

int rlog_write_all(int fd, const void *buf, size_t len, uint64_t off)
{
	const uint8_t *p = buf;

	while (len > 0) {
		ssize_t n = pwrite(fd, p, len, (off_t)off);

		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return -errno;
		p += n;
		len -= (size_t)n;
		off += (uint64_t)n;
	}
	return 0;
}

int rlog_stream_write(int fd, const void *buf, size_t len)
{
	for (size_t done = 0; done < len;) {
		const ssize_t n = write(fd, (const uint8_t *)buf + done, len - done);

		if (n < 0 && errno != EINTR)
			return -errno;
		done += n > 0 ? (size_t)n : 0;
	}
	return 0;
}

ssize_t rlog_stream_read_all(int fd, size_t max_bytes, char **out)
{
	AUTO_FREE char *text = NULL;
	size_t len = 0, room = 0;
	ssize_t n;

	do {
		if (rlog_array_reserve(&text, &room, len + READ_MIN_BYTES + 1, 1))
			return -ENOMEM;
		n = TEMP_FAILURE_RETRY(read(fd, text + len, room - 1 - len));
		if (n < 0)
			return -errno;
		len += (size_t)n;
		if (len > max_bytes)
			return -EFBIG;
	} while (n > 0);
	text[len] = '\0';
	*out = TAKE_POINTER(text);
	return (ssize_t)len;
}

int rlog_send_whole(int fd, const void *bytes, size_t len, const struct rlog_waiter *waiter)
{
	const uint8_t *at = bytes;

	while (len > 0) {
		ssize_t n = send(fd, at, len, MSG_NOSIGNAL | MSG_DONTWAIT);
		int rv;

		if (n > 0) {
			at += n;
			len -= (size_t)n;
			continue;
		}
		if (n < 0 && errno != EAGAIN && errno != EINTR)
			return -errno;
		rv = waiter->wait(waiter->arg, fd, POLLOUT);
		if (rv != 0)
			return rv;
	}
	return 0;
}

int rlog_receive_whole(int fd, void *bytes, size_t len, const struct rlog_waiter *waiter)
{
	uint8_t *at = bytes;

	while (len > 0) {
		ssize_t n = recv(fd, at, len, MSG_DONTWAIT);
		int rv;

		if (n > 0) {
			at += n;
			len -= (size_t)n;
			continue;
		}
		if (n == 0)
			return -ECONNRESET;
		if (errno != EAGAIN && errno != EINTR)
			return -errno;
		rv = waiter->wait(waiter->arg, fd, POLLIN);
		if (rv != 0)
			return rv;
	}
	return 0;
}
