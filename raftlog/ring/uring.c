/* The io_uring backend: one system call begins a batch of operations and waits for the next completion. */
#include "ring/uring.h"

#include <errno.h>
#include <fcntl.h>
#include <liburing.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define RING_ENTRIES 256
/* No completion is dropped when the queue overflows, and a waiting socket occupies no worker thread. */
#define FEATURES (IORING_FEAT_NODROP | IORING_FEAT_FAST_POLL)

/* Since Linux 6.15; Debian 12's liburing lacks them. */
#define FEAT_NO_IOWAIT (1U << 17)
#define ENTER_NO_IOWAIT (1U << 7)

struct rlog_uring {
	struct io_uring ring;
	unsigned queued; /* entries that are not submitted yet */
	int error;	 /* -errno of a submission for which an operation was dropped; or 0 */
};

/* ---- is it usable? ------------------------------------------------------------------------- */

/* Checks that the kernel's io_uring has all needed features and operations. 0, -EOPNOTSUPP, or the -errno of
 * io_uring_register(). */
static int check_operations(struct io_uring *ring)
{
	/* liburing implements a timed wait with TIMEOUT before Linux 5.11. */
	static const int needed[] = {IORING_OP_ACCEPT,	IORING_OP_CONNECT,     IORING_OP_RECV,
				     IORING_OP_SENDMSG, IORING_OP_READ,	       IORING_OP_WRITEV,
				     IORING_OP_TIMEOUT, IORING_OP_ASYNC_CANCEL};
	struct io_uring_probe *probe;
	int rv;

	if ((ring->features & FEATURES) != FEATURES)
		return -EOPNOTSUPP;
	probe = calloc(1, sizeof *probe + IORING_OP_LAST * sizeof probe->ops[0]);
	if (probe == NULL)
		return -ENOMEM;
	rv = io_uring_register_probe(ring, probe, IORING_OP_LAST);
	for (size_t i = 0; rv == 0 && i < sizeof needed / sizeof needed[0]; i++)
		if (!io_uring_opcode_supported(probe, needed[i]))
			rv = -EOPNOTSUPP;
	free(probe);
	return rv;
}

static int set_up(struct io_uring *ring)
{
	int rv = io_uring_queue_init(RING_ENTRIES, ring,
				     IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN);

	if (rv == -EINVAL) /* before Linux 6.1 */
		rv = io_uring_queue_init(RING_ENTRIES, ring, 0);
	if (rv != 0)
		return rv;
	rv = check_operations(ring);
	/* A seccomp filter can refuse each of the three system calls separately. */
	if (rv == 0)
		rv = io_uring_get_events(ring);
	if (rv != 0)
		io_uring_queue_exit(ring);
	return rv;
}

/* Is kernel.io_uring_disabled set? The sysctl exists since Linux 6.6. */
static bool is_disabled_by_sysctl(void)
{
	const int fd = open("/proc/sys/kernel/io_uring_disabled", O_RDONLY | O_CLOEXEC);
	char value = '0';
	bool disabled;

	if (fd < 0)
		return false;
	disabled = read(fd, &value, 1) == 1 && value != '0';
	close(fd);
	return disabled;
}

static const char *explain(int error)
{
	if (error == -EPERM && is_disabled_by_sysctl())
		return "the sysctl kernel.io_uring_disabled forbids it; set the sysctl to 0 to allow it";
	switch (error) {
	case -EPERM:
	case -EACCES:
		return "a seccomp filter or a security module forbids it; allow io_uring_setup, "
		       "io_uring_enter and io_uring_register to use it";
	case -ENOSYS:
		return "a seccomp filter hides it, or the kernel lacks it; allow io_uring_setup, "
		       "io_uring_enter and io_uring_register, or use a kernel with CONFIG_IO_URING";
	case -EOPNOTSUPP:
		return "the kernel lacks operations that the Raft log needs; use Linux 5.10 or newer";
	case -ENOMEM:
		return "its memory cannot be locked; raise the limit on locked memory (ulimit -l)";
	default:
		return "the kernel refused to set it up; check the resource limits of the process";
	}
}

int rlog_uring_open(struct rlog_uring **out, char why[RLOG_ERRMSG_SIZE])
{
	struct rlog_uring *u = calloc(1, sizeof *u);
	const int rv = u != NULL ? set_up(&u->ring) : -ENOMEM;

	if (rv != 0) {
		snprintf(why, RLOG_ERRMSG_SIZE, "io_uring is unavailable (%s): %s", strerror(-rv),
			 explain(rv));
		free(u);
		return rv;
	}
	*out = u;
	return 0;
}

void rlog_uring_close(struct rlog_uring *u)
{
	io_uring_queue_exit(&u->ring);
	free(u);
}

struct check {
	char *why;
	int result;
};

static void *check_main(void *arg)
{
	struct check *check = arg;
	struct rlog_uring *u = NULL;

	check->result = rlog_uring_open(&u, check->why);
	if (u != NULL)
		rlog_uring_close(u);
	return NULL;
}

int rlog_io_uring_check(char why[RLOG_ERRMSG_SIZE])
{
	struct check check = {.why = why};
	pthread_t thread;

	why[0] = 0;
	/* The kernel tears a ring down later, and then interrupts a system call of each thread that used the ring. A thread
	 * that has exited by then spares the caller this EINTR. */
	if (pthread_create(&thread, NULL, check_main, &check) == 0)
		pthread_join(thread, NULL);
	else
		check_main(&check);
	return check.result;
}

/* ---- operations ---------------------------------------------------------------------------- */

static void prepare(struct io_uring_sqe *sqe, const struct rlog_io *io)
{
	switch (io->kind) {
	case RLOG_IO_ACCEPT:
		io_uring_prep_accept(sqe, io->fd, NULL, NULL, SOCK_CLOEXEC);
		break;
	case RLOG_IO_CONNECT:
		io_uring_prep_connect(sqe, io->fd, io->address, (socklen_t)io->len);
		break;
	case RLOG_IO_RECV:
		io_uring_prep_recv(sqe, io->fd, io->buf, io->len, 0);
		break;
	case RLOG_IO_SENDMSG:
		io_uring_prep_sendmsg(sqe, io->fd, io->msg, io->msg->msg_flags | MSG_NOSIGNAL);
		break;
	case RLOG_IO_READ_EVENT:
		io_uring_prep_read(sqe, io->fd, io->buf, sizeof(uint64_t), 0);
		break;
	case RLOG_IO_CANCEL:
		io_uring_prep_cancel(sqe, io->target, 0);
		break;
	case RLOG_IO_PREAD:
		io_uring_prep_read(sqe, io->fd, io->buf, (unsigned)io->len, io->offset);
		break;
	case RLOG_IO_PWRITEV:
		io_uring_prep_writev2(sqe, io->fd, io->iov, (unsigned)io->len, io->offset,
				      RWF_DSYNC);
		break;
	}
}

void rlog_uring_queue(struct rlog_uring *u, struct rlog_op *op, const struct rlog_io *io)
{
	struct io_uring_sqe *sqe = io_uring_get_sqe(&u->ring);

	while (sqe == NULL) {
		const int rv = io_uring_submit(&u->ring);

		if (rv < 0 && rv != -EINTR && rv != -EAGAIN && rv != -EBUSY) {
			u->error = rv; /* the next rlog_uring_enter() stops the node */
			return;
		}
		sqe = io_uring_get_sqe(&u->ring);
	}
	prepare(sqe, io);
	io_uring_sqe_set_data(sqe, op);
	u->queued++;
}

void rlog_uring_submit(struct rlog_uring *u)
{
	if (u->queued == 0)
		return;
	io_uring_submit(&u->ring);
	u->queued = 0;
}

/* Submits, and waits for one completion. A receive is always in flight, so Linux would count all idle time as iowait.
 * liburing 2.3 cannot pass the flag against that, so this publishes the entries itself. Their count, or -errno. */
static int submit_and_wait(struct io_uring *ring, struct __kernel_timespec *ts)
{
	struct io_uring_getevents_arg arg = {.ts = (uintptr_t)ts};
	struct io_uring_cqe *cqe;

	if (!(ring->features & FEAT_NO_IOWAIT))
		return io_uring_submit_and_wait_timeout(ring, &cqe, 1, ts, NULL);
	ring->sq.sqe_head = ring->sq.sqe_tail;
	io_uring_smp_store_release(ring->sq.ktail, ring->sq.sqe_tail);
	return io_uring_enter2((unsigned)ring->ring_fd, io_uring_sq_ready(ring), 1,
			       IORING_ENTER_GETEVENTS | IORING_ENTER_EXT_ARG | ENTER_NO_IOWAIT,
			       (void *)&arg, sizeof arg);
}

int rlog_uring_enter(struct rlog_uring *u, int wait_ms)
{
	struct __kernel_timespec ts = {.tv_sec = wait_ms / 1000,
				       .tv_nsec = (long long)(wait_ms % 1000) * 1000000};
	const int rv = submit_and_wait(&u->ring, &ts);

	u->queued = 0;
	if (rv < 0 && rv != -ETIME && rv != -EINTR && rv != -EAGAIN && rv != -EBUSY)
		return rv;
	return u->error;
}

void rlog_uring_complete(struct rlog_uring *u)
{
	struct io_uring_cqe *cqe;

	while (io_uring_peek_cqe(&u->ring, &cqe) == 0) {
		struct rlog_op *op = io_uring_cqe_get_data(cqe);
		const int result = cqe->res;

		io_uring_cqe_seen(&u->ring, cqe);
		op->done(op, result);
	}
}
