/* The epoll backend: waits until a descriptor is ready, then makes the system call without blocking.
 *
 * An operation moves through three lists: queued, waiting, ended. A send skips the wait if the socket has room.
 *
 * Descriptors are registered with EPOLLONESHOT, and are armed exactly while an operation waits for them. The owner can
 * therefore close, duplicate or hand over an idle descriptor without telling the poller: a leftover registration reports
 * nothing. The lists hold about one operation for each connection, so they are searched linearly.
 */
#include "ring/poller.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <unistd.h>

#define EVENTS_MAX 64

TAILQ_HEAD(ops, rlog_op);

struct rlog_poller {
	int epoll_fd;
	struct ops queued, waiting, ended;
};

int rlog_poller_open(struct rlog_poller **out)
{
	struct rlog_poller *p = calloc(1, sizeof *p);

	if (p == NULL)
		return -ENOMEM;
	p->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
	if (p->epoll_fd < 0) {
		const int rv = -errno;

		free(p);
		return rv;
	}
	TAILQ_INIT(&p->queued);
	TAILQ_INIT(&p->waiting);
	TAILQ_INIT(&p->ended);
	*out = p;
	return 0;
}

void rlog_poller_close(struct rlog_poller *p)
{
	close(p->epoll_fd);
	free(p);
}

/* ---- system calls that do not block ---------------------------------------------------------- */

static int result_of(ssize_t returned)
{
	if (returned >= 0)
		return (int)returned;
	return errno == EINTR || errno == EINPROGRESS ? -EAGAIN : -errno;
}

/* Calls accept() or connect() without blocking. They have no MSG_DONTWAIT, so the socket is non-blocking for the duration of
 * the call. */
static int accept_or_connect(const struct rlog_io *io)
{
	const int flags = fcntl(io->fd, F_GETFL);
	int rv;

	if (flags < 0 || fcntl(io->fd, F_SETFL, flags | O_NONBLOCK) < 0)
		return -errno;
	if (io->kind == RLOG_IO_ACCEPT)
		rv = result_of(accept4(io->fd, NULL, NULL, SOCK_CLOEXEC));
	else
		rv = result_of(connect(io->fd, io->address, (socklen_t)io->len));
	fcntl(io->fd, F_SETFL, flags);
	return rv;
}

static int connect_result(int fd)
{
	int error = 0;
	socklen_t len = sizeof error;

	return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) < 0 ? -errno : -error;
}

/* Performs an operation whose descriptor is ready. Returns its result, or -EAGAIN if it has to wait longer. */
static int perform(const struct rlog_io *io)
{
	switch (io->kind) {
	case RLOG_IO_ACCEPT:
		return accept_or_connect(io);
	case RLOG_IO_CONNECT:
		return connect_result(io->fd);
	case RLOG_IO_RECV:
		return result_of(recv(io->fd, io->buf, io->len, MSG_DONTWAIT));
	case RLOG_IO_SENDMSG:
		return result_of(
			sendmsg(io->fd, io->msg, io->msg->msg_flags | MSG_DONTWAIT | MSG_NOSIGNAL));
	default:
		assert(io->kind == RLOG_IO_READ_EVENT);
		return result_of(read(io->fd, io->buf, sizeof(uint64_t)));
	}
}

/* ---- waiting --------------------------------------------------------------------------------- */

static uint32_t awaited_event(const struct rlog_op *op)
{
	return op->io.kind == RLOG_IO_CONNECT || op->io.kind == RLOG_IO_SENDMSG ? EPOLLOUT
										: EPOLLIN;
}

static void end(struct rlog_poller *p, struct rlog_op *op, int result)
{
	op->result = result;
	TAILQ_INSERT_TAIL(&p->ended, op, entry);
}

/* Arms `fd` for the operations that wait for it, if there are any. Returns 0 or -errno. */
static int try_arm(struct rlog_poller *p, int fd)
{
	struct epoll_event event = {.data.fd = fd};
	const struct rlog_op *op;

	TAILQ_FOREACH(op, &p->waiting, entry)
		if (op->io.fd == fd)
			event.events |= awaited_event(op) | EPOLLONESHOT;
	if (event.events == 0 || epoll_ctl(p->epoll_fd, EPOLL_CTL_MOD, fd, &event) == 0)
		return 0;
	if (errno == ENOENT && epoll_ctl(p->epoll_fd, EPOLL_CTL_ADD, fd, &event) == 0)
		return 0;
	return -errno;
}

/* Arms `fd`, or ends its operations with the error. */
static void arm(struct rlog_poller *p, int fd)
{
	const int rv = try_arm(p, fd);
	struct rlog_op *next;

	if (rv == 0)
		return;
	for (struct rlog_op *op = TAILQ_FIRST(&p->waiting); op != NULL; op = next) {
		next = TAILQ_NEXT(op, entry);
		if (op->io.fd != fd)
			continue;
		TAILQ_REMOVE(&p->waiting, op, entry);
		end(p, op, rv);
	}
}

static void handle_event(struct rlog_poller *p, const struct epoll_event *event)
{
	struct rlog_op *next;

	for (struct rlog_op *op = TAILQ_FIRST(&p->waiting); op != NULL; op = next) {
		int result;

		next = TAILQ_NEXT(op, entry);
		if (op->io.fd != event->data.fd ||
		    (event->events & (awaited_event(op) | EPOLLERR | EPOLLHUP)) == 0)
			continue;
		result = perform(&op->io);
		if (result == -EAGAIN)
			continue;
		TAILQ_REMOVE(&p->waiting, op, entry);
		end(p, op, result);
	}
	arm(p, event->data.fd);
}

static int cancel(struct rlog_poller *p, const struct rlog_op *target)
{
	struct rlog_op *op;

	TAILQ_FOREACH(op, &p->waiting, entry)
		if (op == target)
			break;
	if (op == NULL)
		return -ENOENT;
	TAILQ_REMOVE(&p->waiting, op, entry);
	end(p, op, -ECANCELED);
	epoll_ctl(p->epoll_fd, EPOLL_CTL_DEL, op->io.fd, NULL);
	arm(p, op->io.fd);
	return 0;
}

/* Starts an operation. Returns its result if it ends at once, or else -EAGAIN. */
static int begin(struct rlog_poller *p, const struct rlog_io *io)
{
	switch (io->kind) {
	case RLOG_IO_CANCEL:
		return cancel(p, io->target);
	case RLOG_IO_CONNECT:
		return accept_or_connect(io);
	case RLOG_IO_SENDMSG:
		return perform(io);
	default:
		return -EAGAIN; /* input is rarely there already, and epoll reports it if it is */
	}
}

/* ---- the ring's calls ------------------------------------------------------------------------ */

void rlog_poller_queue(struct rlog_poller *p, struct rlog_op *op, const struct rlog_io *io)
{
	assert(io->kind != RLOG_IO_PREAD && io->kind != RLOG_IO_PWRITEV);
	op->io = *io;
	TAILQ_INSERT_TAIL(&p->queued, op, entry);
}

void rlog_poller_submit(struct rlog_poller *p)
{
	while (!TAILQ_EMPTY(&p->queued)) {
		struct rlog_op *op = TAILQ_FIRST(&p->queued);
		const int result = begin(p, &op->io);

		TAILQ_REMOVE(&p->queued, op, entry);
		if (result == -EAGAIN) {
			TAILQ_INSERT_TAIL(&p->waiting, op, entry);
			arm(p, op->io.fd);
		} else {
			end(p, op, result);
		}
	}
}

int rlog_poller_enter(struct rlog_poller *p, int wait_ms)
{
	struct epoll_event events[EVENTS_MAX];
	int count;

	rlog_poller_submit(p);
	count = epoll_wait(p->epoll_fd, events, EVENTS_MAX, TAILQ_EMPTY(&p->ended) ? wait_ms : 0);
	if (count < 0)
		return errno == EINTR ? 0 : -errno;
	for (int i = 0; i < count; i++)
		handle_event(p, &events[i]);
	return 0;
}

void rlog_poller_complete(struct rlog_poller *p)
{
	while (!TAILQ_EMPTY(&p->ended)) {
		struct rlog_op *op = TAILQ_FIRST(&p->ended);

		TAILQ_REMOVE(&p->ended, op, entry);
		op->done(op, op->result);
	}
}
