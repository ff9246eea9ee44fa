/* Whole reads and writes: each function repeats its system call after a short transfer or a signal. [any thread] */
#ifndef RAFTLOG_WHOLE_H
#define RAFTLOG_WHOLE_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* ---- files, at a byte offset ---- */

/* Reads at most `len` bytes, and fewer only at the end of the file. Returns their count, or -errno. */
[[nodiscard]] ssize_t rlog_read_some(int fd, void *buf, size_t len, uint64_t off);
/* Reads exactly `len` bytes at `off`. Returns 0, -EIO if the file ends early, or -errno. */
[[nodiscard]] int rlog_read_exact(int fd, void *buf, size_t len, uint64_t off);
/* Reads exactly `len` bytes at `off`. Returns 0, -EBADMSG if the file ends early, or another -errno. A short file is
 * damaged, whereas a failed read says nothing about the content. */
[[nodiscard]] int rlog_read_stored(int fd, void *buf, size_t len, uint64_t off);
/* Reads `len` bytes at `off`. Those beyond the end of the file are zeros, as in a hole. Returns 0 or -errno. */
[[nodiscard]] int rlog_read_padded(int fd, void *buf, size_t len, uint64_t off);
/* Writes all `len` bytes at `off`. Returns 0 or -errno. After an error, a part may have been written. */
[[nodiscard]] int rlog_write_all(int fd, const void *buf, size_t len, uint64_t off);

/* ---- files and pipes, at the descriptor's position ---- */

/* Writes all `len` bytes at the descriptor's position. Returns 0 or -errno. After an error, a part may have been written. */
[[nodiscard]] int rlog_stream_write(int fd, const void *buf, size_t len);
/* Reads to the end of the input. Returns the count of bytes, -EFBIG if it exceeds `max_bytes`, or -errno. On success the
 * caller frees `*out`, which has a NUL after the bytes. */
[[nodiscard]] ssize_t rlog_stream_read_all(int fd, size_t max_bytes, char **out);

/* ---- sockets ---- */

/* wait() returns 0 when `fd` may be ready for the poll() `events`, or the -errno that ends the transfer. */
struct rlog_waiter {
	int (*wait)(void *arg, int fd, short events);
	void *arg;
};

/* Send or receive exactly `len` bytes, and wait through `waiter`. Both return 0, -ECONNRESET if the peer has closed the
 * connection, or -errno. The socket may be a blocking one. */
[[nodiscard]] int rlog_send_whole(int fd, const void *bytes, size_t len,
				  const struct rlog_waiter *waiter);
[[nodiscard]] int rlog_receive_whole(int fd, void *bytes, size_t len,
				     const struct rlog_waiter *waiter);

#endif
