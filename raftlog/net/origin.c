/* Who is at the other end of a connection within this machine.
 *
 * A port on 127.0.0.1 is open to every user of the machine, while all nodes run as root. The kernel knows whose a
 * socket is, and tells by its addresses (sock_diag(7), NETLINK_SOCK_DIAG): so the other end of an accepted connection
 * is looked up by the same two addresses, the other way round. One question takes some microseconds.
 */
#include "net/inside.h"

#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

union address {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
	struct sockaddr_storage storage;
};

/* Both ends of `fd`; false: it is no TCP connection. */
static bool ends_of(int fd, union address *own, union address *other)
{
	socklen_t own_len = sizeof *own, other_len = sizeof *other;

	return getsockname(fd, &own->any, &own_len) == 0 &&
	       getpeername(fd, &other->any, &other_len) == 0 &&
	       (own->any.sa_family == AF_INET || own->any.sa_family == AF_INET6);
}

static bool is_loopback(const union address *a)
{
	if (a->any.sa_family == AF_INET)
		return ntohl(a->v4.sin_addr.s_addr) >> 24 == 127;
	if (IN6_IS_ADDR_V4MAPPED(&a->v6.sin6_addr)) /* an IPv4 peer of a listener at [::] */
		return a->v6.sin6_addr.s6_addr[12] == 127;
	return IN6_IS_ADDR_LOOPBACK(&a->v6.sin6_addr);
}

static bool is_same(const union address *a, const union address *b)
{
	if (a->any.sa_family == AF_INET)
		return a->v4.sin_addr.s_addr == b->v4.sin_addr.s_addr;
	return IN6_ARE_ADDR_EQUAL(&a->v6.sin6_addr, &b->v6.sin6_addr);
}

bool rlog_origin_is_here(int fd)
{
	union address own, other;

	return ends_of(fd, &own, &other) && (is_loopback(&other) || is_same(&own, &other));
}

static void put(const union address *a, __be32 ip[4], __be16 *port)
{
	if (a->any.sa_family == AF_INET) {
		ip[0] = a->v4.sin_addr.s_addr;
		*port = a->v4.sin_port;
	} else {
		memcpy(ip, &a->v6.sin6_addr, 16);
		*port = a->v6.sin6_port;
	}
}

static int ask(int netlink, const struct inet_diag_req_v2 *question, uid_t *uid)
{
	struct {
		struct nlmsghdr header;
		struct inet_diag_req_v2 question;
	} request = {.header = {.nlmsg_len = sizeof request,
				.nlmsg_type = SOCK_DIAG_BY_FAMILY,
				.nlmsg_flags = NLM_F_REQUEST},
		     .question = *question};
	union {
		struct nlmsghdr header;
		uint8_t bytes[4096];
	} reply;
	struct inet_diag_msg found;
	ssize_t len;

	if (send(netlink, &request, sizeof request, 0) < 0)
		return -errno;
	len = recv(netlink, &reply, sizeof reply, 0);
	if (len < 0)
		return -errno;
	if ((size_t)len < NLMSG_LENGTH(sizeof found) ||
	    reply.header.nlmsg_type != SOCK_DIAG_BY_FAMILY)
		return -ENOENT;
	memcpy(&found, NLMSG_DATA(&reply.header), sizeof found);
	*uid = found.idiag_uid;
	return 0;
}

int rlog_origin_user(int fd, uid_t *uid)
{
	struct inet_diag_req_v2 question = {.sdiag_protocol = IPPROTO_TCP, .idiag_states = ~0u};
	union address own, other;
	int netlink, rv;

	if (!ends_of(fd, &own, &other))
		return -ENOTSOCK;
	question.sdiag_family = (uint8_t)own.any.sa_family;
	put(&other, question.id.idiag_src, &question.id.idiag_sport);
	put(&own, question.id.idiag_dst, &question.id.idiag_dport);
	question.id.idiag_cookie[0] = question.id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;
	netlink = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
	if (netlink < 0)
		return -errno;
	rv = ask(netlink, &question, uid);
	close(netlink);
	return rv;
}
