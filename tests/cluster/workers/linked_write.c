/* linked_write FILE FLAGS: overwrites the first byte of FILE with "!" through io_uring, during a pwritev2(2) with RWF_APPEND.
 *
 * That call fills a pipe, for which the write waits. With O_DIRECT the calling thread makes the write itself, before it returns.
 * FLAGS is a number for pipe2(2). Exits with 77 if there is no io_uring.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <liburing.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

int main(int argc, char **argv)
{
	const int fd = argc == 3 ? open(argv[1], O_WRONLY | O_DIRECT) : -1;
	struct io_uring_sqe *sqe;
	struct io_uring_cqe *cqe;
	struct io_uring ring;
	char byte = '!';
	int ends[2];

	if (fd < 0 || pipe2(ends, (int)strtol(argv[2], NULL, 10)))
		return 1;
	if (io_uring_queue_init(2, &ring, 0))
		return 77;
	sqe = io_uring_get_sqe(&ring);
	io_uring_prep_poll_add(sqe, ends[0], POLLIN);
	io_uring_sqe_set_flags(sqe, IOSQE_IO_LINK);
	io_uring_prep_write(io_uring_get_sqe(&ring), fd, &byte, 1, 0);
	return io_uring_submit(&ring) != 2 ||
	       pwritev2(ends[1], &(struct iovec){&byte, 1}, 1, -1, RWF_APPEND) != 1 ||
	       io_uring_wait_cqe_nr(&ring, &cqe, 2) || close(fd);
}
