/* The contract of the ring, on both backends. */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cmocka.h>

#include "ring/ring.h"

#define PATIENCE_MS 20000

struct rig {
	struct rlog_ring *ring;
	int pair[2];
};

struct call {
	struct rlog_op op;
	unsigned ends;
	int result;
};

static void call_done(struct rlog_op *op, int result)
{
	struct call *call = (struct call *)op;

	call->ends++;
	call->result = result;
}

static void queue(struct rig *r, struct call *call, struct rlog_io io)
{
	*call = (struct call){.op.done = call_done};
	rlog_ring_queue(r->ring, &call->op, &io);
}

static void queue_recv(struct rig *r, struct call *call, int fd, char *byte)
{
	queue(r, call, (struct rlog_io){.kind = RLOG_IO_RECV, .fd = fd, .buf = byte, .len = 1});
}

static void turn(struct rig *r, uint64_t wait_ms)
{
	assert_int_equal(rlog_ring_enter(r->ring, wait_ms), 0);
	rlog_ring_complete(r->ring);
}

static int result_of(struct rig *r, const struct call *call)
{
	const uint64_t until_ms = rlog_clock_ms() + PATIENCE_MS;

	while (call->ends == 0 && rlog_clock_ms() < until_ms)
		turn(r, 100);
	assert_int_equal(call->ends, 1);
	return call->result;
}

static void assert_waits(struct rig *r, const struct call *call)
{
	turn(r, 1);
	assert_int_equal(call->ends, 0);
}

static int setup_with(void **state, enum rlog_backend backend)
{
	static struct rig rig;
	char why[RLOG_ERRMSG_SIZE];

	if (rlog_ring_open(&rig.ring, backend, why) != 0)
		fail_msg("%s", why);
	assert_string_equal(why, "");
	assert_int_equal(rlog_ring_backend(rig.ring), backend);
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, rig.pair), 0);
	*state = &rig;
	return 0;
}

static int setup_io_uring(void **state)
{
	return setup_with(state, RLOG_BACKEND_IO_URING);
}

static int setup_epoll(void **state)
{
	return setup_with(state, RLOG_BACKEND_EPOLL);
}

static int teardown(void **state)
{
	struct rig *r = *state;

	rlog_ring_close(r->ring);
	close(r->pair[0]);
	close(r->pair[1]);
	return 0;
}

/* A TCP socket that is bound to a free port of the loopback interface. */
static int bound_socket(struct sockaddr_in *at)
{
	const int fd = socket(AF_INET, SOCK_STREAM, 0);
	socklen_t len = sizeof *at;

	*at = (struct sockaddr_in){.sin_family = AF_INET,
				   .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	assert_int_equal(bind(fd, (struct sockaddr *)at, len), 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)at, &len), 0);
	return fd;
}

static int dial(struct rig *r, int fd, const struct sockaddr_in *to)
{
	struct call call;

	queue(r, &call,
	      (struct rlog_io){.kind = RLOG_IO_CONNECT,
			       .fd = fd,
			       .address = (const struct sockaddr *)to,
			       .len = sizeof *to});
	return result_of(r, &call);
}

static void connection_is_made_and_both_ends_stay_blocking(void **state)
{
	struct rig *r = *state;
	struct sockaddr_in at;
	const int listener = bound_socket(&at), client = socket(AF_INET, SOCK_STREAM, 0);
	struct call accepting;
	int server;

	assert_int_equal(listen(listener, 1), 0);
	queue(r, &accepting, (struct rlog_io){.kind = RLOG_IO_ACCEPT, .fd = listener});
	assert_waits(r, &accepting);
	assert_int_equal(dial(r, client, &at), 0);
	server = result_of(r, &accepting);
	assert_true(server >= 0);
	assert_int_equal(fcntl(server, F_GETFD), FD_CLOEXEC);
	assert_int_equal((fcntl(server, F_GETFL) | fcntl(client, F_GETFL)) & O_NONBLOCK, 0);
	close(server);
	close(client);
	close(listener);
}

static void connection_to_a_closed_port_is_refused(void **state)
{
	struct sockaddr_in at;
	const int deaf = bound_socket(&at), client = socket(AF_INET, SOCK_STREAM, 0);

	assert_int_equal(dial(*state, client, &at), -ECONNREFUSED);
	close(client);
	close(deaf);
}

static void send_and_recv_wait_on_one_socket_independently(void **state)
{
	static char bytes[4096];
	struct rig *r = *state;
	struct iovec iov = {bytes, 1};
	const struct msghdr msg = {.msg_iov = &iov, .msg_iovlen = 1};
	struct call sending, receiving;
	char byte = 0;

	while (send(r->pair[0], bytes, sizeof bytes, MSG_DONTWAIT) > 0)
		;
	queue_recv(r, &receiving, r->pair[0], &byte);
	queue(r, &sending,
	      (struct rlog_io){.kind = RLOG_IO_SENDMSG, .fd = r->pair[0], .msg = &msg});
	assert_waits(r, &sending);
	assert_int_equal(send(r->pair[1], "x", 1, 0), 1);
	assert_int_equal(result_of(r, &receiving), 1);
	assert_int_equal(byte, 'x');
	assert_waits(r, &sending);
	while (recv(r->pair[1], bytes, sizeof bytes, MSG_DONTWAIT) > 0)
		;
	assert_int_equal(result_of(r, &sending), 1);
}

static void shutdown_ends_recv_and_send_raises_no_signal(void **state)
{
	struct rig *r = *state;
	char byte = 0;
	struct iovec iov = {&byte, 1};
	const struct msghdr msg = {.msg_iov = &iov, .msg_iovlen = 1};
	struct call call;

	queue_recv(r, &call, r->pair[0], &byte);
	assert_waits(r, &call);
	assert_int_equal(shutdown(r->pair[0], SHUT_RDWR), 0);
	assert_int_equal(result_of(r, &call), 0);
	queue(r, &call, (struct rlog_io){.kind = RLOG_IO_SENDMSG, .fd = r->pair[0], .msg = &msg});
	assert_int_equal(result_of(r, &call), -EPIPE);
}

static void cancel_ends_a_waiting_operation_once(void **state)
{
	struct rig *r = *state;
	struct call receiving, cancel;
	const struct rlog_io io = {.kind = RLOG_IO_CANCEL, .target = &receiving.op};
	char byte;

	queue_recv(r, &receiving, r->pair[0], &byte);
	assert_waits(r, &receiving);
	queue(r, &cancel, io);
	assert_int_equal(result_of(r, &receiving), -ECANCELED);
	assert_int_equal(result_of(r, &cancel), 0);
	assert_int_equal(send(r->pair[1], "x", 1, 0), 1);
	queue(r, &cancel, io);
	assert_int_equal(result_of(r, &cancel), -ENOENT);
	assert_int_equal(receiving.ends, 1);
	assert_int_equal(recv(r->pair[0], &byte, 1, MSG_DONTWAIT), 1);
}

/* A stream's socket is handed over as a duplicate, and the next socket gets its former number. */
static void reused_descriptor_ignores_its_former_socket(void **state)
{
	struct rig *r = *state;
	const int duplicate = dup(r->pair[0]);
	struct call call;
	uint64_t count = 0;
	int event_fd;
	char byte;

	assert_int_equal(send(r->pair[1], "xy", 2, 0), 2);
	queue_recv(r, &call, r->pair[0], &byte);
	assert_int_equal(result_of(r, &call), 1);
	event_fd = eventfd(0, 0);
	assert_int_equal(dup2(event_fd, r->pair[0]), r->pair[0]);
	queue(r, &call,
	      (struct rlog_io){.kind = RLOG_IO_READ_EVENT, .fd = r->pair[0], .buf = &count});
	assert_waits(r, &call);
	assert_int_equal(eventfd_write(event_fd, 3), 0);
	assert_int_equal(result_of(r, &call), sizeof count);
	assert_int_equal(count, 3);
	close(event_fd);
	close(duplicate);
}

static void operation_on_a_closed_descriptor_fails(void **state)
{
	struct rig *r = *state;
	const int closed = dup(r->pair[0]);
	struct call call;
	char byte;

	close(closed);
	queue_recv(r, &call, closed, &byte);
	assert_int_equal(result_of(r, &call), -EBADF);
}

// clang-format off
#define ON_BOTH_BACKENDS(test) \
	{#test "_with_io_uring", test, setup_io_uring, teardown, NULL}, \
	{#test "_with_epoll", test, setup_epoll, teardown, NULL}
// clang-format on

int main(void)
{
	const struct CMUnitTest tests[] = {
		ON_BOTH_BACKENDS(connection_is_made_and_both_ends_stay_blocking),
		ON_BOTH_BACKENDS(connection_to_a_closed_port_is_refused),
		ON_BOTH_BACKENDS(send_and_recv_wait_on_one_socket_independently),
		ON_BOTH_BACKENDS(shutdown_ends_recv_and_send_raises_no_signal),
		ON_BOTH_BACKENDS(cancel_ends_a_waiting_operation_once),
		ON_BOTH_BACKENDS(reused_descriptor_ignores_its_former_socket),
		ON_BOTH_BACKENDS(operation_on_a_closed_descriptor_fails),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
