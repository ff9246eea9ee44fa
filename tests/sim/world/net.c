/* TCP as a program sees it.
 *
 * Each socket has a queue of packets on their way to its peer, and one timer for the first of them. A lost packet is sent
 * again after a growing pause, and holds back those behind it. So loss and partitions show as delay, and in the end as
 * ETIMEDOUT. A packet for a socket that is closed, or that its machine has forgotten, is answered with a reset.
 *
 * Sockets are never freed, because their peers point to them.
 */
#include "world/net.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include "world/descriptor.h"

#define NETWORK 0x0a000001u /* the address of machine 0 */
#define RETRY_NS (200 * SIM_MS)
#define RETRY_MOST_NS (3200 * SIM_MS)
#define GIVE_UP_NS (120 * SIM_S) /* without TCP_USER_TIMEOUT */
#define KEEPALIVE_NS (2 * SIM_S)
#define SEGMENT_BYTES 1448u
#define SLOW_SEGMENTS 4u /* the congestion window on a slow route */
#define LOST_ONE_IN 8	 /* on a poor route */

enum packet_kind { SYN, SYN_ACK, DATA, KEEPALIVE, PROBE, FIN, RESET };

struct packet {
	STAILQ_ENTRY(packet) link;
	enum packet_kind kind;
	uint64_t sent_at, arrives_at;
	size_t len, taken;
	uint8_t bytes[];
};

STAILQ_HEAD(packets, packet);

enum socket_state { FRESH, LISTENING, CONNECTING, CONNECTED, BROKEN, CLOSED };

struct sim_socket {
	struct sim_machine *machine, *peer_machine;
	struct sim_socket *peer;
	uint16_t port, peer_port;
	enum socket_state state;
	int error; /* reported once */
	bool sent_fin, got_fin;
	struct packets out, in;
	size_t unread; /* bytes that it has sent, and that the peer has not read */
	size_t queued; /* of those, the bytes in `out` */
	size_t lowat;  /* TCP_NOTSENT_LOWAT; 0: none */
	struct sim_timer arrival, keepalive;
	uint64_t retry_ns, give_up_ns;
	uint64_t acknowledged_at; /* when the peer's machine last got a packet */
	STAILQ_HEAD(, sim_socket) backlog;
	STAILQ_ENTRY(sim_socket) in_backlog;
	struct sim_socket *older; /* the list of all */
};

struct sim_route sim_routes[SIM_NODES_MAX][SIM_NODES_MAX];

static struct sim_socket *newest;
static uint64_t latency_ns;
static size_t window_bytes;
static unsigned congestion_segments;
static uint16_t next_port = 30000;

void sim_net_begin(void)
{
	static const uint64_t latencies[] = {50 * SIM_US, 200 * SIM_US, SIM_MS, 5 * SIM_MS};

	latency_ns = latencies[sim_below(sizeof latencies / sizeof *latencies)];
	window_bytes = (size_t)16384 << sim_below(8);
	congestion_segments = 10u << sim_below(7);
}

bool sim_net_is_slow(void)
{
	return window_bytes * SIM_S / latency_ns < 4000000;
}

/* ---- packets ---- */

static struct sim_route *route_of(const struct sim_socket *s)
{
	return &sim_routes[s->machine->node->index][s->peer_machine->node->index];
}

static bool is_slow(const struct sim_socket *s)
{
	return s->peer_machine && route_of(s)->slow_until > sim_now();
}

static unsigned segments_of(const struct sim_socket *s)
{
	return is_slow(s) ? SLOW_SEGMENTS : congestion_segments;
}

/* What is queued beyond the congestion window counts as unsent. */
static bool has_room(const struct sim_socket *s)
{
	return s->unread < window_bytes &&
	       (!s->lowat || s->queued < (size_t)segments_of(s) * SEGMENT_BYTES + s->lowat);
}

static void drop_all(struct packets *queue)
{
	struct packet *p;

	while ((p = STAILQ_FIRST(queue))) {
		STAILQ_REMOVE_HEAD(queue, link);
		free(p);
	}
}

static struct packet *transmit(struct sim_socket *s, enum packet_kind kind, size_t len)
{
	struct sim_route *route = route_of(s);
	struct packet *p = sim_realloc(NULL, sizeof *p + len);

	*p = (struct packet){.kind = kind,
			     .sent_at = sim_now(),
			     .arrives_at = sim_now(),
			     .len = len};
	if (is_slow(s)) {
		route->free_at = (route->free_at > sim_now() ? route->free_at : sim_now()) +
				 len * route->byte_ns;
		if (route->free_at > route->slow_until)
			route->free_at = route->slow_until;
		p->arrives_at = route->free_at;
	}
	s->queued += len;
	if (s->machine != s->peer_machine)
		p->arrives_at += sim_between(latency_ns / 2, latency_ns) + len;
	if (route->poor_until > sim_now())
		p->arrives_at += sim_below(route->extra_ns);
	if (STAILQ_EMPTY(&s->out))
		sim_timer_set(&s->arrival, p->arrives_at);
	STAILQ_INSERT_TAIL(&s->out, p, link);
	return p;
}

static void fall_silent(struct sim_socket *s)
{
	drop_all(&s->out);
	s->queued = 0;
	sim_timer_cancel(&s->arrival);
	sim_timer_cancel(&s->keepalive);
}

/* What has arrived can still be read. */
static void break_off(struct sim_socket *s, int error)
{
	fall_silent(s);
	if (s->state == CLOSED || s->state == BROKEN)
		return;
	s->state = BROKEN;
	s->error = error;
	sim_wake(s->machine);
}

static struct sim_socket *new_socket(struct sim_machine *m);

static void join(struct sim_socket *a, struct sim_socket *b)
{
	a->peer = b;
	a->peer_machine = b->machine;
	a->peer_port = b->port;
}

static void receive_syn(struct sim_socket *from)
{
	struct sim_socket *listener = from->peer_machine->listener;
	struct sim_socket *s = new_socket(from->peer_machine);

	s->port = from->peer_port;
	join(s, from);
	join(from, s);
	if (!listener || listener->port != s->port) {
		s->state = CLOSED;
		transmit(s, RESET, 0);
		return;
	}
	s->state = CONNECTED;
	transmit(s, SYN_ACK, 0);
	STAILQ_INSERT_TAIL(&listener->backlog, s, in_backlog);
	sim_wake(s->machine);
}

/* Returns whether the receiver keeps the packet. */
static bool receive(struct sim_socket *from, struct packet *p)
{
	struct sim_socket *s = from->peer;

	if (p->kind == SYN) {
		receive_syn(from);
	} else if (p->kind == RESET) {
		break_off(s, s->state == CONNECTING ? ECONNREFUSED : ECONNRESET);
	} else if (s->state == CLOSED || s->state == BROKEN) {
		if (p->kind != FIN && STAILQ_EMPTY(&s->out))
			transmit(s, RESET, 0);
	} else if (p->kind != KEEPALIVE && p->kind != PROBE) {
		s->state = CONNECTED;
		s->got_fin |= p->kind == FIN;
		if (p->kind == DATA)
			STAILQ_INSERT_TAIL(&s->in, p, link);
		sim_wake(s->machine);
		return p->kind == DATA;
	}
	return false;
}

static bool is_lost(const struct sim_socket *s)
{
	const struct sim_route *route = route_of(s);

	return !s->peer_machine->has_power || route->cut_until > sim_now() ||
	       (route->poor_until > sim_now() && sim_one_in(LOST_ONE_IN));
}

static void retry(struct sim_socket *s, const struct packet *p)
{
	if (p->kind == RESET || sim_now() - p->sent_at >= s->give_up_ns) {
		break_off(s, ETIMEDOUT);
		return;
	}
	sim_timer_set(&s->arrival, sim_now() + s->retry_ns);
	if (s->retry_ns < RETRY_MOST_NS)
		s->retry_ns *= 2;
}

static void arrive(struct sim_timer *timer)
{
	struct sim_socket *s = SIM_OWNER(timer, struct sim_socket, arrival);
	struct packet *p = STAILQ_FIRST(&s->out);

	if (is_lost(s)) {
		retry(s, p);
		return;
	}
	s->retry_ns = RETRY_NS;
	s->acknowledged_at = sim_now();
	STAILQ_REMOVE_HEAD(&s->out, link);
	if (s->lowat)
		sim_wake(s->machine);
	s->queued -= p->len;
	if (!STAILQ_EMPTY(&s->out))
		sim_timer_set(&s->arrival, STAILQ_FIRST(&s->out)->arrives_at);
	if (!receive(s, p))
		free(p);
}

static void keep_alive(struct sim_timer *timer)
{
	struct sim_socket *s = SIM_OWNER(timer, struct sim_socket, keepalive);

	if (s->state == CONNECTED && STAILQ_EMPTY(&s->out))
		transmit(s, KEEPALIVE, 0);
	sim_timer_set(timer, sim_now() + KEEPALIVE_NS);
}

/* TCP does not retransmit a keepalive, so a lost one delays no urgent byte. */
static void forget_lost_keepalive(struct sim_socket *s)
{
	const struct packet *p = STAILQ_FIRST(&s->out);

	if (!p || p->kind != KEEPALIVE || STAILQ_NEXT(p, link) || s->retry_ns == RETRY_NS)
		return;
	drop_all(&s->out);
	s->retry_ns = RETRY_NS;
}

/* ---- sockets ---- */

static struct sim_socket *new_socket(struct sim_machine *m)
{
	struct sim_socket *s = sim_alloc(sizeof *s);

	*s = (struct sim_socket){.machine = m,
				 .port = next_port++,
				 .arrival.fire = arrive,
				 .keepalive.fire = keep_alive,
				 .retry_ns = RETRY_NS,
				 .give_up_ns = GIVE_UP_NS,
				 .older = newest};
	STAILQ_INIT(&s->out);
	STAILQ_INIT(&s->in);
	STAILQ_INIT(&s->backlog);
	newest = s;
	return s;
}

static int open_socket(struct sim_socket *s, int type)
{
	return sim_fd_open(
		&(struct sim_file){.kind = SIM_SOCKET,
				   .flags = O_RDWR | (type & SOCK_NONBLOCK ? O_NONBLOCK : 0),
				   .socket = s});
}

int sim_net_listen(uint16_t port)
{
	struct sim_socket *s = new_socket(sim_machine());

	s->port = port;
	s->state = LISTENING;
	s->machine->listener = s;
	return open_socket(s, 0);
}

static void reset(struct sim_socket *s)
{
	fall_silent(s);
	if (s->state == CONNECTED)
		transmit(s, RESET, 0);
	s->state = CLOSED;
	drop_all(&s->in);
}

static void stop_listening(struct sim_socket *s)
{
	struct sim_socket *waiting;

	STAILQ_FOREACH(waiting, &s->backlog, in_backlog)
		reset(waiting);
	STAILQ_INIT(&s->backlog);
	s->machine->listener = NULL;
	s->state = BROKEN;
}

static void send_fin(struct sim_socket *s)
{
	if (s->state == CONNECTED && !s->sent_fin)
		transmit(s, FIN, 0);
	s->sent_fin = true;
}

void sim_socket_close(struct sim_socket *s)
{
	if (s->state == LISTENING)
		stop_listening(s);
	if (s->state != CONNECTED || !STAILQ_EMPTY(&s->in)) {
		reset(s);
		return;
	}
	send_fin(s);
	sim_timer_cancel(&s->keepalive);
	s->state = CLOSED;
}

unsigned sim_socket_readiness(const struct sim_socket *s)
{
	if (s->state == LISTENING)
		return STAILQ_EMPTY(&s->backlog) ? 0 : POLLIN;
	if (s->state == CONNECTING)
		return 0;
	if (s->state != CONNECTED)
		return POLLIN | POLLOUT | POLLHUP | (s->error ? POLLERR : 0);
	return (s->got_fin || !STAILQ_EMPTY(&s->in) ? POLLIN : 0) |
	       (s->sent_fin || has_room(s) ? POLLOUT : 0) |
	       (s->got_fin && s->sent_fin ? POLLHUP : 0);
}

void sim_net_reset_one(const struct sim_machine *m)
{
	struct sim_socket *chosen = NULL;
	unsigned count = 0;

	for (struct sim_socket *s = newest; s; s = s->older)
		if (s->machine == m && s->state == CONNECTED && s->peer_machine != m &&
		    sim_one_in(++count))
			chosen = s;
	if (!chosen)
		return;
	break_off(chosen, ECONNRESET);
	if (sim_one_in(2))
		transmit(chosen, RESET, 0);
}

void sim_net_power_cut(const struct sim_machine *m)
{
	for (struct sim_socket *s = newest; s; s = s->older) {
		if (s->machine != m)
			continue;
		fall_silent(s);
		if (s->state != LISTENING)
			s->state = CLOSED;
	}
}

bool sim_net_has_leftovers(const struct sim_node *node)
{
	for (const struct sim_socket *s = newest; s; s = s->older)
		if (s->machine->node == node && s->state == CLOSED && s->unread && s->peer &&
		    (s->peer->state == CONNECTED ||
		     (s->peer->state == BROKEN && !STAILQ_EMPTY(&s->peer->in))))
			return true;
	return false;
}

bool sim_net_resends(const struct sim_node *node)
{
	for (const struct sim_socket *s = newest; s; s = s->older)
		if (s->machine->node == node && s->queued && s->retry_ns > RETRY_NS && s->peer &&
		    s->peer->state == CONNECTED)
			return true;
	return false;
}

/* ---- system calls ---- */

static struct sim_file *get(int fd)
{
	struct sim_file *f = sim_file_get(fd);

	if (f && f->kind != SIM_SOCKET)
		sim_finding("descriptor %d is used as a socket, and is none", fd);
	return f;
}

/* Returns false if the call must not wait, and would have to. */
static bool await(const struct sim_file *f, unsigned event, int flags)
{
	while (!(sim_socket_readiness(f->socket) & event)) {
		if (flags & MSG_DONTWAIT || f->flags & O_NONBLOCK)
			return false;
		sim_block(f->machine, SIM_NEVER);
	}
	return true;
}

static int take_error(struct sim_socket *s, int otherwise)
{
	const int error = s->error ? s->error : otherwise;

	s->error = 0;
	return -error;
}

SIM_WRAPS(socket);
int __wrap_socket(int family, int type, int protocol)
{
	if (family != AF_INET)
		return (int)sim_result(-EAFNOSUPPORT);
	return open_socket(new_socket(sim_machine()), type);
}

SIM_WRAPS(socketpair);
int __wrap_socketpair(int family, int type, int protocol, int fds[2])
{
	struct sim_socket *a = new_socket(sim_machine()), *b = new_socket(sim_machine());

	join(a, b);
	join(b, a);
	a->state = b->state = CONNECTED;
	fds[0] = open_socket(a, type);
	fds[1] = open_socket(b, type);
	return 0;
}

static int dial(struct sim_file *f, const struct sockaddr_in *to)
{
	const uint32_t index = ntohl(to->sin_addr.s_addr) - NETWORK;
	struct sim_socket *s = f->socket;

	if (s->state != FRESH)
		return -ECONNABORTED;
	if (index >= sim_node_count)
		return -ENETUNREACH;
	s->peer_machine = &sim_machines[index];
	s->peer_port = ntohs(to->sin_port);
	s->state = CONNECTING;
	transmit(s, SYN, 0);
	return await(f, POLLOUT, 0) ? take_error(s, 0) : -EINPROGRESS;
}

/* glibc declares the address as a transparent union, which is passed like a pointer. */
int __wrap_connect(int fd, const struct sockaddr_in *to, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr_in *to, socklen_t len)
{
	struct sim_file *f = get(fd);

	return (int)sim_file_put(f, f ? dial(f, to) : -EBADF);
}

static int take_connection(struct sim_file *f, int type)
{
	struct sim_socket *s;

	if (!await(f, POLLIN, 0))
		return -EAGAIN;
	if (f->socket->state != LISTENING)
		return -EINVAL;
	s = STAILQ_FIRST(&f->socket->backlog);
	STAILQ_REMOVE_HEAD(&f->socket->backlog, in_backlog);
	return open_socket(s, type);
}

int __wrap_accept4(int fd, struct sockaddr *from, socklen_t *len, int type);
int __wrap_accept4(int fd, struct sockaddr *from, socklen_t *len, int type)
{
	struct sim_file *f = get(fd);

	return (int)sim_file_put(f, f ? take_connection(f, type) : -EBADF);
}

/* Fills `p` with the bytes of `iov` from `skip` on. */
static void copy_out(struct packet *p, const struct iovec *iov, size_t skip)
{
	for (size_t done = 0; done < p->len; iov++) {
		// NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): `iov` has that many bytes
		const size_t passed = MIN(skip, iov->iov_len);
		const size_t part = MIN(iov->iov_len - passed, p->len - done);

		if (part)
			memcpy(p->bytes + done, (const uint8_t *)iov->iov_base + passed, part);
		skip -= passed;
		done += part;
	}
}

static ssize_t send_some(struct sim_file *f, const struct iovec *iov, size_t count, int flags)
{
	struct sim_socket *s = f->socket;
	size_t len = 0;
	struct packet *p;

	if (!await(f, POLLOUT, flags))
		return -EAGAIN;
	if (s->state != CONNECTED || s->sent_fin)
		return take_error(s, EPIPE);
	if (flags & MSG_OOB) {
		forget_lost_keepalive(s);
		transmit(s, PROBE, 0);
		return 1;
	}
	for (size_t i = 0; i < count; i++)
		len += iov[i].iov_len;
	if (len > window_bytes - s->unread)
		len = window_bytes - s->unread;
	if (len > 1 && sim_one_in(20))
		len = sim_between(1, len);
	if (!len)
		return 0;
	for (size_t done = 0; done < len; done += p->len) {
		p = transmit(s, DATA, is_slow(s) ? MIN(len - done, SEGMENT_BYTES) : len - done);
		copy_out(p, iov, done);
	}
	s->unread += len;
	return (ssize_t)len;
}

SIM_WRAPS(sendmsg);
ssize_t __wrap_sendmsg(int fd, const struct msghdr *m, int flags)
{
	struct sim_file *f = get(fd);

	return sim_file_put(f, f ? send_some(f, m->msg_iov, m->msg_iovlen, flags) : -EBADF);
}

SIM_WRAPS(send);
ssize_t __wrap_send(int fd, const void *buf, size_t len, int flags)
{
	struct iovec iov = {(void *)buf, len};

	return __wrap_sendmsg(fd, &(struct msghdr){.msg_iov = &iov, .msg_iovlen = 1}, flags);
}

static ssize_t receive_some(struct sim_file *f, uint8_t *buf, size_t len, int flags)
{
	struct sim_socket *s = f->socket;
	struct packet *p;
	size_t done = 0;

	if (!await(f, POLLIN, flags))
		return -EAGAIN;
	while (done < len && (p = STAILQ_FIRST(&s->in))) {
		const size_t part = p->len - p->taken < len - done ? p->len - p->taken : len - done;

		memcpy(buf + done, p->bytes + p->taken, part);
		done += part;
		p->taken += part;
		if (p->taken < p->len)
			break;
		STAILQ_REMOVE_HEAD(&s->in, link);
		free(p);
	}
	if (!done)
		return take_error(s, 0);
	if (s->peer->unread >= window_bytes)
		sim_wake(s->peer_machine);
	s->peer->unread -= done;
	return (ssize_t)done;
}

SIM_WRAPS(recv);
ssize_t __wrap_recv(int fd, void *buf, size_t len, int flags)
{
	struct sim_file *f = get(fd);

	return sim_file_put(f, f ? receive_some(f, buf, len, flags) : -EBADF);
}

static int shut(struct sim_socket *s, int how)
{
	if (s->state == LISTENING)
		stop_listening(s);
	else if (s->state == CONNECTING)
		break_off(s, ECONNRESET);
	else if (s->state != CONNECTED)
		return -ENOTCONN;
	if (how != SHUT_RD)
		send_fin(s);
	s->got_fin |= how != SHUT_WR;
	sim_wake(s->machine);
	return 0;
}

SIM_WRAPS(shutdown);
int __wrap_shutdown(int fd, int how)
{
	struct sim_file *f = get(fd);

	return (int)sim_file_put(f, f ? shut(f->socket, how) : -EBADF);
}

SIM_WRAPS(setsockopt);
int __wrap_setsockopt(int fd, int level, int option, const void *value, socklen_t len)
{
	struct sim_file *f = get(fd);

	if (f && level == IPPROTO_TCP && option == TCP_USER_TIMEOUT && *(const unsigned *)value)
		f->socket->give_up_ns = *(const unsigned *)value * SIM_MS;
	if (f && level == IPPROTO_TCP && option == TCP_NOTSENT_LOWAT)
		f->socket->lowat = *(const unsigned *)value;
	if (f && level == SOL_SOCKET && option == SO_KEEPALIVE)
		sim_timer_set(&f->socket->keepalive, sim_now() + KEEPALIVE_NS);
	return (int)sim_file_put(f, f ? 0 : -EBADF);
}

SIM_WRAPS(getsockopt);
int __wrap_getsockopt(int fd, int level, int option, void *value, socklen_t *len)
{
	struct sim_file *f = get(fd);

	if (f && level == IPPROTO_TCP && option == TCP_INFO) {
		const uint64_t silence_ms = (sim_now() - f->socket->acknowledged_at) / SIM_MS;

		*(struct tcp_info *)value =
			(struct tcp_info){.tcpi_snd_cwnd = segments_of(f->socket),
					  .tcpi_retransmits = f->socket->retry_ns > 2 * RETRY_NS,
					  .tcpi_last_ack_recv = (uint32_t)silence_ms,
					  .tcpi_snd_mss = SEGMENT_BYTES};
		return (int)sim_file_put(f, 0);
	}
	if (!f || level != SOL_SOCKET || option != SO_ERROR)
		return (int)sim_file_put(f, f ? -ENOPROTOOPT : -EBADF);
	*(int *)value = -take_error(f->socket, 0);
	return (int)sim_file_put(f, 0);
}

/* ---- addresses ---- */

static struct sockaddr_in address_of(unsigned index, uint16_t port)
{
	return (struct sockaddr_in){.sin_family = AF_INET,
				    .sin_port = htons(port),
				    .sin_addr = {htonl(NETWORK + index)}};
}

static int name_end(int fd, bool of_peer, struct sockaddr_in *out, socklen_t *len)
{
	struct sim_file *f = get(fd);
	const struct sim_socket *s = f ? f->socket : NULL;

	if (!s || (of_peer && s->state != CONNECTED))
		return (int)sim_file_put(f, s ? -ENOTCONN : -EBADF);
	*out = of_peer ? address_of(s->peer_machine->node->index, s->peer_port)
		       : address_of(s->machine->node->index, s->port);
	*len = sizeof *out;
	return (int)sim_file_put(f, 0);
}

int __wrap_getsockname(int fd, struct sockaddr_in *out, socklen_t *len);
int __wrap_getsockname(int fd, struct sockaddr_in *out, socklen_t *len)
{
	return name_end(fd, false, out, len);
}

int __wrap_getpeername(int fd, struct sockaddr_in *out, socklen_t *len);
int __wrap_getpeername(int fd, struct sockaddr_in *out, socklen_t *len)
{
	return name_end(fd, true, out, len);
}

struct resolved {
	struct addrinfo info;
	struct sockaddr_in address;
};

SIM_WRAPS(getaddrinfo);
int __wrap_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints,
		       struct addrinfo **out)
{
	struct in_addr number;
	struct resolved *r;
	unsigned index;

	if (inet_pton(AF_INET, host, &number) == 1) {
		index = ntohl(number.s_addr) - NETWORK;
	} else if (!(hints->ai_flags & AI_NUMERICHOST) && !strncmp(host, "node", 4)) {
		index = (unsigned)strtoul(host + 4, NULL, 10);
		sim_sleep(sim_below(5 * SIM_MS));
	} else {
		return EAI_NONAME;
	}
	r = sim_alloc(sizeof *r);
	r->address = address_of(index, (uint16_t)strtoul(port, NULL, 10));
	r->info = (struct addrinfo){.ai_family = AF_INET,
				    .ai_socktype = SOCK_STREAM,
				    .ai_addr = (struct sockaddr *)&r->address,
				    .ai_addrlen = sizeof r->address};
	*out = &r->info;
	return 0;
}

SIM_WRAPS(freeaddrinfo);
void __wrap_freeaddrinfo(struct addrinfo *info)
{
	free(info);
}

void sim_net_isolate(const struct sim_node *node, uint64_t until)
{
	for (unsigned i = 0; i < sim_node_count; i++)
		if (i != node->index)
			sim_routes[i][node->index].cut_until =
				sim_routes[node->index][i].cut_until = until;
}
