/* Nodes that are given the same list, and have no cluster yet: who begins it, and when. */
#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "raftlog.h"

enum { NODES = 3 };

struct node {
	int fd;
	char address[RLOG_ADDRESS_MAX];
	pthread_t thread;
	struct rlog_gathering g;
	const char *member;
	char errmsg[RLOG_ERRMSG_SIZE];
	int result;
};

struct nodes {
	struct node all[NODES];
	const char *list[NODES + 1];
	unsigned first; /* in alphabetical order */
};

static void listen_somewhere(struct node *n)
{
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t len = sizeof at;

	n->fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_int_equal(bind(n->fd, (struct sockaddr *)&at, len), 0);
	assert_int_equal(listen(n->fd, 16), 0);
	assert_int_equal(getsockname(n->fd, (struct sockaddr *)&at, &len), 0);
	snprintf(n->address, sizeof n->address, "127.0.0.1:%u", ntohs(at.sin_port));
}

static void open_all(struct nodes *nodes, unsigned timeout_ms)
{
	memset(nodes, 0, sizeof *nodes);
	for (unsigned i = 0; i < NODES; i++) {
		struct node *n = &nodes->all[i];

		listen_somewhere(n);
		nodes->list[i] = n->address;
		n->g = (struct rlog_gathering){.id = i + 1,
					       .address = n->address,
					       .listen_fd = n->fd,
					       .all = nodes->list,
					       .timeout_ms = timeout_ms};
		if (strcmp(n->address, nodes->all[nodes->first].address) < 0)
			nodes->first = i;
	}
}

static void close_all(struct nodes *nodes)
{
	for (unsigned i = 0; i < NODES; i++)
		close(nodes->all[i].fd);
}

static void *gather(void *arg)
{
	struct node *n = arg;

	n->result = rlog_gather(&n->g, &n->member, n->errmsg);
	return NULL;
}

static void start(struct node *n)
{
	assert_int_equal(pthread_create(&n->thread, NULL, gather, n), 0);
}

static void two_of_three_begin_nothing(void **state)
{
	struct nodes nodes;
	struct node *first, *other, *third;

	(void)state;
	open_all(&nodes, 1500);
	first = &nodes.all[nodes.first];
	other = &nodes.all[(nodes.first + 1) % NODES];
	third = &nodes.all[(nodes.first + 2) % NODES];
	start(other);
	gather(first);
	pthread_join(other->thread, NULL);
	assert_int_equal(first->result, -ETIMEDOUT);
	assert_int_equal(other->result, -ETIMEDOUT);
	assert_non_null(strstr(first->errmsg, third->address));
	close_all(&nodes);
}

static void first_of_all_begins(void **state)
{
	struct nodes nodes;
	struct node *first, *one, *two;

	(void)state;
	open_all(&nodes, 4000);
	first = &nodes.all[nodes.first];
	one = &nodes.all[(nodes.first + 1) % NODES];
	two = &nodes.all[(nodes.first + 2) % NODES];
	start(one);
	start(two);
	gather(first);
	assert_int_equal(first->result, 0);
	assert_null(first->member);
	pthread_join(one->thread,
		     NULL); /* they wait for the cluster, which this test never begins */
	pthread_join(two->thread, NULL);
	assert_int_equal(one->result, -ETIMEDOUT);
	assert_int_equal(two->result, -ETIMEDOUT);
	close_all(&nodes);
}

/* Each would be the first of its own. Who finds that out first stays until another one has heard of it. */
static void nodes_with_different_lists_begin_nothing(void **state)
{
	struct nodes nodes;
	const char *const shorter[] = {nodes.all[0].address, nodes.all[1].address, NULL};

	(void)state;
	open_all(&nodes, 4000);
	nodes.all[0].g.all = shorter;
	nodes.all[1].g.timeout_ms = 4000;
	start(&nodes.all[1]);
	start(&nodes.all[2]);
	gather(&nodes.all[0]);
	pthread_join(nodes.all[1].thread, NULL);
	pthread_join(nodes.all[2].thread, NULL);
	for (unsigned i = 0; i < NODES; i++)
		assert_int_not_equal(nodes.all[i].result, 0);
	assert_int_equal(nodes.all[0].result, -EINVAL);
	assert_non_null(strstr(nodes.all[0].errmsg, "another list"));
	close_all(&nodes);
}

/* Starts the first of two nodes, and returns the second, which only listens. */
static struct node *start_one_of_two(struct nodes *nodes, unsigned timeout_ms)
{
	open_all(nodes, timeout_ms);
	nodes->list[2] = NULL;
	start(&nodes->all[0]);
	return &nodes->all[1];
}

static void node_that_ends_while_it_is_asked_is_no_member(void **state)
{
	struct nodes nodes;
	struct node *other = start_one_of_two(&nodes, 1000);

	(void)state;
	assert_int_equal(poll(&(struct pollfd){.fd = other->fd, .events = POLLIN}, 1, -1), 1);
	close(other->fd);
	other->fd = -1;
	pthread_join(nodes.all[0].thread, NULL);
	assert_int_equal(nodes.all[0].result, -ETIMEDOUT);
	assert_non_null(strstr(nodes.all[0].errmsg, other->address));
	close_all(&nodes);
}

/* A member that wants TLS treats plain TCP like this. */
static void node_that_always_hangs_up_is_a_member(void **state)
{
	struct nodes nodes;
	struct node *other = start_one_of_two(&nodes, 60000);

	(void)state;
	while (pthread_tryjoin_np(nodes.all[0].thread, NULL) != 0)
		if (poll(&(struct pollfd){.fd = other->fd, .events = POLLIN}, 1, 10) == 1)
			close(accept(other->fd, NULL, NULL));
	assert_int_equal(nodes.all[0].result, 0);
	assert_string_equal(nodes.all[0].member, other->address);
	close_all(&nodes);
}

static bool at_once(void)
{
	return true;
}

static void who_is_stopped_gives_up(void **state)
{
	struct nodes nodes;

	(void)state;
	open_all(&nodes, 600000);
	nodes.all[0].g.stop = at_once;
	gather(&nodes.all[0]);
	assert_int_equal(nodes.all[0].result, -EINTR);
	close_all(&nodes);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(two_of_three_begin_nothing),
		cmocka_unit_test(first_of_all_begins),
		cmocka_unit_test(nodes_with_different_lists_begin_nothing),
		cmocka_unit_test(node_that_ends_while_it_is_asked_is_no_member),
		cmocka_unit_test(node_that_always_hangs_up_is_a_member),
		cmocka_unit_test(who_is_stopped_gives_up),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
