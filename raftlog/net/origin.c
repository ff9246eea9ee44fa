/* See origin.h. */
#include "net/origin.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include "scope.h"

union address {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
};

static bool is_loopback(const union address *a)
{
	if (a->any.sa_family == AF_INET)
		return ntohl(a->v4.sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
	if (IN6_IS_ADDR_V4MAPPED(&a->v6.sin6_addr))
		return a->v6.sin6_addr.s6_addr[12] == IN_LOOPBACKNET;
	return IN6_IS_ADDR_LOOPBACK(&a->v6.sin6_addr);
}

static void put(const union address *a, __be32 ip[4], __be16 *port)
{
	*port = a->v4.sin_port; /* both families have it at the same offset */
	if (a->any.sa_family == AF_INET)
		ip[0] = a->v4.sin_addr.s_addr;
	else
		memcpy(ip, &a->v6.sin6_addr, sizeof a->v6.sin6_addr);
}

/* Looks up the socket of this network namespace that would get a packet from `to` to `from`. */
static bool look_up(const union address *from, const union address *to, struct inet_diag_msg *out)
{
	struct {
		struct nlmsghdr header;
		struct inet_diag_req_v2 body;
	} request = {
		.header = {.nlmsg_len = sizeof request,
			   .nlmsg_type = SOCK_DIAG_BY_FAMILY,
			   .nlmsg_flags = NLM_F_REQUEST},
		.body = {.sdiag_family = (uint8_t)from->any.sa_family,
			 .sdiag_protocol = IPPROTO_TCP,
			 .id.idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}},
	};
	struct {
		struct nlmsghdr header;
		struct inet_diag_msg body;
	} reply = {};
	AUTO_CLOSE const int fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);

	put(from, request.body.id.idiag_src, &request.body.id.idiag_sport);
	put(to, request.body.id.idiag_dst, &request.body.id.idiag_dport);
	if (fd < 0 || send(fd, &request, sizeof request, 0) < 0 ||
	    recv(fd, &reply, sizeof reply, 0) != sizeof reply)
		return false;
	*out = reply.body;
	return reply.header.nlmsg_type == SOCK_DIAG_BY_FAMILY;
}

/* The same, if it is connected. */
static bool find(const union address *from, const union address *to, struct inet_diag_msg *out)
{
	return look_up(from, to, out) && out->idiag_state != TCP_LISTEN;
}

static bool is_of_other_user(const struct inet_diag_msg *socket)
{
	return socket->idiag_uid != 0 && socket->idiag_uid != geteuid();
}

static bool read_ends(int fd, union address *own, union address *other)
{
	return getsockname(fd, &own->any, &(socklen_t){sizeof *own}) == 0 &&
	       getpeername(fd, &other->any, &(socklen_t){sizeof *other}) == 0;
}

bool rlog_origin_may_be_other_user(int fd)
{
	union address own = {}, other = {};
	struct inet_diag_msg found;

	if (!read_ends(fd, &own, &other))
		return true;
	/* A closed socket has no inode, and may show root as its owner. */
	if (find(&other, &own, &found))
		return found.idiag_inode == 0 || is_of_other_user(&found);
	/* A socket is not found either if it is bound to a device, or has just been reset. */
	return (is_loopback(&own) && find(&own, &other, &found)) || !read_ends(fd, &own, &other);
}

bool rlog_origin_dialled_other_user(int fd)
{
	union address own = {}, other = {};
	struct inet_diag_msg found;

	if (!read_ends(fd, &own, &other))
		return true;
	/* A socket is not found either if it is bound to a device. */
	if (!find(&other, &own, &found))
		return is_loopback(&own) && find(&own, &other, &found);
	/* A connection that is not accepted yet has no inode and no owner, but its listener has. */
	if (found.idiag_inode == 0 &&
	    !look_up(&other, &(union address){.any.sa_family = other.any.sa_family}, &found))
		return true;
	return is_of_other_user(&found);
}
