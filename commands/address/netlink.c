/* See netlink.h. Each question has a socket of its own. The kernel answers with messages, and ends them with one that has an errno:
 *
 *   | struct nlmsghdr | the body, such as struct ifaddrmsg | struct rtattr, value | struct rtattr, value | ...
 */
#include "address/netlink.h"

#include <linux/inet_diag.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/param.h>
#include "array.h"
#include "scope.h"

#define ANSWER_BYTES 32768
#define LIST_TRIES 100

struct request {
	struct nlmsghdr head;
	union {
		struct ifaddrmsg address;
		struct rtmsg route;
		struct ifinfomsg link;
		struct inet_diag_req_v2 sockets;
		char room[128]; /* for a body and its attributes */
	};
};

#define HEAD(type, flags, body)                                                              \
	{                                                                                    \
		NLMSG_LENGTH(sizeof(struct body)), type, NLM_F_REQUEST | NLM_F_ACK | (flags) \
	}

/* ---- messages ----------------------------------------------------------------------------------- */

static void put(struct request *r, uint16_t type, const void *value, size_t size)
{
	struct rtattr *at = (struct rtattr *)((char *)r + r->head.nlmsg_len);

	*at = (struct rtattr){(uint16_t)RTA_LENGTH(size), type};
	memcpy(RTA_DATA(at), value, size);
	r->head.nlmsg_len += RTA_SPACE(size);
}

/* Copies at most `size` bytes of an attribute. False if the message has none of that type. */
static bool get(const struct nlmsghdr *m, size_t body_bytes, uint16_t type, void *out, size_t size)
{
	ssize_t left = (ssize_t)m->nlmsg_len - (ssize_t)NLMSG_SPACE(body_bytes);
	struct rtattr *at = (struct rtattr *)((char *)m + NLMSG_SPACE(body_bytes));

	for (; RTA_OK(at, left); at = RTA_NEXT(at, left))
		if (at->rta_type == type)
			return memcpy(out, RTA_DATA(at), MIN(size, RTA_PAYLOAD(at)));
	return false;
}

/* Calls `take` for each message of the answer, until it returns something else than 0. Returns that, 0 or -errno. -EAGAIN: a list has
 * changed meanwhile, and may lack entries. */
static int ask(int protocol, const struct request *r, int (*take)(const struct nlmsghdr *, void *),
	       void *arg)
{
	AUTO_CLOSE const int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, protocol);
	alignas(struct nlmsghdr) char answer[ANSWER_BYTES];
	int rv = fd < 0 || send(fd, r, r->head.nlmsg_len, 0) < 0 ? -errno : 0;
	bool has_changed = false;

	while (!rv) {
		ssize_t left = TEMP_FAILURE_RETRY(recv(fd, answer, sizeof(answer), MSG_TRUNC));

		if (left < 0 || left > ANSWER_BYTES)
			return left < 0 ? -errno : -EMSGSIZE;
		for (auto m = (struct nlmsghdr *)answer; !rv && NLMSG_OK(m, left);
		     m = NLMSG_NEXT(m, left)) {
			has_changed |= (m->nlmsg_flags & NLM_F_DUMP_INTR) != 0;
			if (m->nlmsg_type == NLMSG_ERROR || m->nlmsg_type == NLMSG_DONE)
				return has_changed ? -EAGAIN : *(const int *)NLMSG_DATA(m);
			rv = take ? take(m, arg) : 0;
		}
	}
	return rv;
}

/* ---- addresses ---------------------------------------------------------------------------------- */

static uint8_t family_of(const struct fsd_floating *a)
{
	return (uint8_t)a->ip.any.sa_family;
}

static uint8_t bits_of(const struct fsd_floating *a)
{
	return family_of(a) == AF_INET ? 32 : 128;
}

static const uint8_t *bytes_of(const struct fsd_floating *a)
{
	return family_of(a) == AF_INET ? (const uint8_t *)&a->ip.v4.sin_addr
				       : a->ip.v6.sin6_addr.s6_addr;
}

static void put_ip(struct request *r, uint16_t type, const struct fsd_floating *a)
{
	put(r, type, bytes_of(a), bits_of(a) / 8);
}

static bool begins_like(const struct fsd_floating *a, const void *ip, unsigned bits)
{
	for (unsigned i = 0; i < bits && i < bits_of(a); i++)
		if ((bytes_of(a)[i / 8] ^ ((const uint8_t *)ip)[i / 8]) & 0x80 >> i % 8)
			return false;
	return true;
}

bool fsd_netlink_matches(const struct fsd_floating *a, const struct fsd_assigned *one,
			 unsigned bits)
{
	return one->family == family_of(a) && begins_like(a, one->ip, bits);
}

struct list {
	struct fsd_assigned **all;
	size_t count, room;
};

static int take_address(const struct nlmsghdr *m, void *arg)
{
	const struct ifaddrmsg *body = NLMSG_DATA(m);
	struct fsd_assigned one = {.family = body->ifa_family,
				   .device = body->ifa_index,
				   .prefix_bits = body->ifa_prefixlen,
				   .is_secondary = body->ifa_flags & IFA_F_SECONDARY};
	struct ifa_cacheinfo life;
	struct list *l = arg;

	/* If there is an IFA_LOCAL, IFA_ADDRESS is the other end of a link. */
	get(m, sizeof(*body), IFA_ADDRESS, one.ip, sizeof(one.ip));
	get(m, sizeof(*body), IFA_LOCAL, one.ip, sizeof(one.ip));
	one.is_floating = one.prefix_bits == (one.family == AF_INET ? 32 : 128) &&
			  get(m, sizeof(*body), IFA_CACHEINFO, &life, sizeof(life)) &&
			  life.ifa_valid <= FSD_ADDRESS_LIFETIME_S && !life.ifa_prefered;
	if (rlog_array_reserve(l->all, &l->room, l->count + 1, sizeof(one)))
		return -ENOMEM;
	(*l->all)[l->count++] = one;
	return 0;
}

int fsd_netlink_addresses(struct fsd_assigned **all)
{
	const struct request r = {.head = HEAD(RTM_GETADDR, NLM_F_DUMP, ifaddrmsg)};
	struct list l = {.all = all};
	int rv = -EAGAIN;

	for (int i = 0; i < LIST_TRIES && rv == -EAGAIN; i++) {
		l.count = 0;
		rv = ask(NETLINK_ROUTE, &r, take_address, &l);
	}
	return rv ? rv : (int)l.count;
}

static int change(uint16_t type, uint16_t flags, const struct fsd_floating *a, unsigned device)
{
	struct request r = {HEAD(type, flags, ifaddrmsg),
			    .address = {family_of(a), bits_of(a), .ifa_index = device}};

	put_ip(&r, IFA_LOCAL, a);
	put_ip(&r, IFA_ADDRESS, a); /* without it, a removal ignores the prefix */
	put(&r, IFA_CACHEINFO, &(struct ifa_cacheinfo){.ifa_valid = FSD_ADDRESS_LIFETIME_S},
	    sizeof(struct ifa_cacheinfo));
	/* Duplicate address detection would take a second, and fail while the previous holder ends. */
	if (family_of(a) == AF_INET6)
		put(&r, IFA_FLAGS, &(uint32_t){IFA_F_NODAD | IFA_F_NOPREFIXROUTE},
		    sizeof(uint32_t));
	return ask(NETLINK_ROUTE, &r, NULL, NULL);
}

int fsd_netlink_add(const struct fsd_floating *a, unsigned device)
{
	return change(RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, a, device);
}

int fsd_netlink_remove(const struct fsd_floating *a, unsigned device)
{
	return change(RTM_DELADDR, 0, a, device);
}

/* ---- routes, links and connections -------------------------------------------------------------- */

static int take_route(const struct nlmsghdr *m, void *arg)
{
	const struct rtmsg *body = NLMSG_DATA(m);
	struct fsd_route *route = arg;

	route->type = body->rtm_type;
	get(m, sizeof(*body), RTA_OIF, &route->device, sizeof(route->device));
	route->has_router = get(m, sizeof(*body), RTA_GATEWAY, route, 0) ||
			    get(m, sizeof(*body), RTA_VIA, route, 0);
	return 0;
}

struct fsd_route fsd_netlink_route(const struct fsd_floating *a)
{
	struct request r = {HEAD(RTM_GETROUTE, 0, rtmsg),
			    .route = {.rtm_family = family_of(a), .rtm_dst_len = bits_of(a)}};
	struct fsd_route route = {0};

	put_ip(&r, RTA_DST, a);
	ask(NETLINK_ROUTE, &r, take_route, &route);
	return route;
}

static int covers_directly(const struct nlmsghdr *m, void *a)
{
	const struct rtmsg *body = NLMSG_DATA(m);
	struct in6_addr network = {0};
	struct fsd_route route = {0};

	take_route(m, &route);
	get(m, sizeof(*body), RTA_DST, &network, sizeof(network));
	return body->rtm_family == family_of(a) && body->rtm_table == RT_TABLE_MAIN &&
	       route.type == RTN_UNICAST && route.device && !route.has_router &&
	       begins_like(a, &network, body->rtm_dst_len);
}

bool fsd_netlink_is_on_link(const struct fsd_floating *a)
{
	const struct request r = {HEAD(RTM_GETROUTE, NLM_F_DUMP, rtmsg),
				  .route.rtm_family = family_of(a)};

	return ask(NETLINK_ROUTE, &r, covers_directly, (void *)a) > 0;
}

static int take_link(const struct nlmsghdr *m, void *flags)
{
	*(unsigned *)flags = ((const struct ifinfomsg *)NLMSG_DATA(m))->ifi_flags;
	return 0;
}

unsigned fsd_netlink_link_flags(unsigned device)
{
	const struct request r = {HEAD(RTM_GETLINK, 0, ifinfomsg), .link.ifi_index = (int)device};
	unsigned flags = 0;

	ask(NETLINK_ROUTE, &r, take_link, &flags);
	return flags;
}

/* An IPv6 socket shows an IPv4 address as ::ffff:A.B.C.D. */
static int is_bound_to(const struct nlmsghdr *m, void *a)
{
	const struct inet_diag_msg *body = NLMSG_DATA(m);
	const uint32_t *ip = body->id.idiag_src;

	if (body->idiag_family == family_of(a))
		return begins_like(a, ip, FSD_ALL_BITS);
	return IN6_IS_ADDR_V4MAPPED(ip) && begins_like(a, ip + 3, FSD_ALL_BITS);
}

bool fsd_netlink_has_connections(const struct fsd_floating *a)
{
	struct request r = {HEAD(SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, inet_diag_req_v2),
			    .sockets = {AF_INET6, IPPROTO_TCP,
					.idiag_states =
						1 << TCP_ESTABLISHED | 1 << TCP_CLOSE_WAIT}};

	if (ask(NETLINK_SOCK_DIAG, &r, is_bound_to, (void *)a) > 0)
		return true;
	r.sockets.sdiag_family = AF_INET;
	return family_of(a) == AF_INET && ask(NETLINK_SOCK_DIAG, &r, is_bound_to, (void *)a) > 0;
}
