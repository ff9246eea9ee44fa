/* Once INIT has agreed on io_uring, the kernel holds every request back until each possible processor has a queue. Nothing limits
 * that wait, and libfuse may have made too few queues: glibc 2.34 counts only the processors that are present.
 *
 * The kernel gives io_uring up for a connection when the registration of a queue's entry fails, and then uses /dev/fuse
 * (fuse_uring_cmd() in fs/fuse/dev_uring.c). So a registration without buffers is the way back.
 */
#include "mount/transport.h"

#include <errno.h>
#include <liburing.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/vfs.h>
#include <time.h>

#define READY_S 3
#define FALLBACK_S 20  /* the machine may only be slow */
#define CMD_REGISTER 1 /* FUSE_IO_URING_CMD_REGISTER of linux/fuse.h */

/* Any answer will do. Frees `path`. */
static void *ask(void *path)
{
	struct statfs st;

	statfs(path, &st);
	free(path);
	return NULL;
}

/* 0 or -ETIMEDOUT. */
static int join_within(pthread_t thread, time_t seconds)
{
	struct timespec until;

	clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_sec += seconds;
	return -pthread_clockjoin_np(thread, NULL, CLOCK_MONOTONIC, &until);
}

static void give_up_uring(int device_fd)
{
	struct io_uring_sqe *sqe;
	struct io_uring ring;

	if (io_uring_queue_init(1, &ring, IORING_SETUP_SQE128))
		return;
	sqe = io_uring_get_sqe(&ring); /* a new ring's entries are zeros */
	sqe->opcode = IORING_OP_URING_CMD;
	sqe->fd = device_fd;
	sqe->cmd_op = CMD_REGISTER;
	io_uring_submit(&ring);
	io_uring_queue_exit(&ring);
}

int fsd_transport_await(const char *path, int device_fd)
{
	char *copy = strdup(path); /* the thread may outlive this call */
	pthread_t thread;
	int rv = copy ? -pthread_create(&thread, NULL, ask, copy) : -ENOMEM;

	if (rv) {
		free(copy);
		return rv;
	}
	if (!join_within(thread, READY_S))
		return 0;
	give_up_uring(device_fd);
	rv = join_within(thread, FALLBACK_S);
	if (rv)
		pthread_detach(thread);
	return rv;
}
