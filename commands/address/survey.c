/* See survey.h. It chooses the interface as fsd_address_place() does. */
#include "address/survey.h"

#include <fcntl.h>
#include <ifaddrs.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <string.h>
#include "address/iproute.h"
#include "address/neighbour.h"
#include "raftlog.h"
#include "scope.h"

#define LOOK_MS 5000
#define NOTE(s, ...) (void)snprintf((s)->problem, sizeof((s)->problem), __VA_ARGS__)

/* The names of the interfaces that have the address or its subnet, or "". */
struct interfaces {
	char floating[IF_NAMESIZE], own[IF_NAMESIZE], subnet[IF_NAMESIZE];
};

enum verdict { USABLE, UNUSABLE, NO_INTERFACE, OWN_ADDRESS };

static size_t size_of(const struct fsd_floating *a)
{
	return a->ip.any.sa_family == AF_INET ? sizeof(struct in_addr) : sizeof(struct in6_addr);
}

static const uint8_t *bytes_of(const struct sockaddr *ip)
{
	return (const uint8_t *)ip + (ip->sa_family == AF_INET
					      ? offsetof(struct sockaddr_in, sin_addr)
					      : offsetof(struct sockaddr_in6, sin6_addr));
}

static struct interfaces find_interfaces(const struct fsd_floating *a, const struct ifaddrs *all)
{
	const uint8_t *wanted = bytes_of(&a->ip.any);
	struct interfaces found = {0};

	for (const struct ifaddrs *i = all; i; i = i->ifa_next) {
		char *name = found.subnet;
		const uint8_t *ip, *mask;
		bool is_inside = true;

		if (!i->ifa_addr || !i->ifa_netmask ||
		    i->ifa_addr->sa_family != a->ip.any.sa_family)
			continue;
		ip = bytes_of(i->ifa_addr);
		mask = bytes_of(i->ifa_netmask);
		for (size_t k = 0; k < size_of(a); k++)
			is_inside &= !((ip[k] ^ wanted[k]) & mask[k]);
		if (!memcmp(ip, wanted, size_of(a)))
			name = mask[size_of(a) - 1] == UINT8_MAX ? found.floating : found.own;
		if (is_inside)
			(void)snprintf(name, IF_NAMESIZE, "%s", i->ifa_name);
	}
	return found;
}

static int open_netlink(void)
{
	return socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE);
}

/* Sets the device that reaches the address, if there is one; without a router unless the address is routed. See rtnetlink(7). */
static bool find_route(struct fsd_floating *a)
{
	AUTO_CLOSE const int fd = open_netlink();
	struct {
		struct nlmsghdr head;
		struct rtmsg route;
		struct rtattr attributes[256];
	} m = {.head = {.nlmsg_len =
				(uint32_t)NLMSG_LENGTH(sizeof(m.route) + RTA_LENGTH(size_of(a))),
			.nlmsg_type = RTM_GETROUTE,
			.nlmsg_flags = NLM_F_REQUEST},
	       .route.rtm_family = (uint8_t)a->ip.any.sa_family,
	       .attributes = {{.rta_len = (uint16_t)RTA_LENGTH(size_of(a)), .rta_type = RTA_DST}}};
	unsigned index = 0;
	ssize_t left;

	memcpy(&m.attributes[1], bytes_of(&a->ip.any), size_of(a));
	if (fd < 0 || send(fd, &m, m.head.nlmsg_len, 0) < 0)
		return false;
	left = recv(fd, &m, sizeof(m), 0) - (ssize_t)NLMSG_LENGTH(sizeof(m.route));
	if (m.head.nlmsg_type != RTM_NEWROUTE || m.route.rtm_type != RTN_UNICAST)
		return false;
	for (struct rtattr *at = m.attributes; RTA_OK(at, left); at = RTA_NEXT(at, left)) {
		if (!a->is_routed && (at->rta_type == RTA_GATEWAY || at->rta_type == RTA_VIA))
			return false;
		if (at->rta_type == RTA_OIF)
			memcpy(&index, RTA_DATA(at), sizeof(index));
	}
	return if_indextoname(index, a->device);
}

static unsigned flags_of(const char *device, const struct ifaddrs *all)
{
	char name[IF_NAMESIZE]; /* `device` may be an alternative name */

	if (if_indextoname(if_nametoindex(device), name))
		for (const struct ifaddrs *i = all; i; i = i->ifa_next)
			if (!strcmp(i->ifa_name, name))
				return i->ifa_flags;
	return 0;
}

static bool has_ipv6_disabled(const char *device)
{
	char path[64 + IF_NAMESIZE], value;
	AUTO_CLOSE int fd = -1;

	(void)snprintf(path, sizeof(path), "/proc/sys/net/ipv6/conf/%s/disable_ipv6", device);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	return fd >= 0 && read(fd, &value, 1) == 1 && value != '0';
}

static enum verdict check_device(struct fsd_survey *s, const struct fsd_floating *a,
				 const struct ifaddrs *all)
{
	uint8_t mac[ETH_ALEN];
	const int rv = fsd_neighbour_own_mac(a, mac);
	const unsigned flags = flags_of(a->device, all);

	if (rv)
		NOTE(s, "there is no Ethernet interface %s", a->device);
	else if (!(flags & IFF_UP))
		NOTE(s, "%s is down", a->device);
	else if (!(flags & IFF_RUNNING))
		NOTE(s, "%s has no carrier", a->device);
	else if (a->ip.any.sa_family == AF_INET6 && has_ipv6_disabled(a->device))
		NOTE(s, "IPv6 is disabled on %s", a->device);
	else
		return USABLE;
	return rv == -ENODEV ? NO_INTERFACE : UNUSABLE;
}

/* Surveys one address. The route to one that the machine has is local, so only the loss of its subnet then shows a move. */
static enum verdict check_address(struct fsd_survey *s, size_t index, const struct ifaddrs *all)
{
	struct fsd_floating a = s->addresses[index];
	const struct interfaces on = find_interfaces(&a, all);

	if (on.floating[0])
		s->held++;
	if (on.subnet[0] || !on.floating[0])
		s->was_in_subnet[index] = on.subnet[0];
	if (!a.device[0] && (on.subnet[0] || !s->was_in_subnet[index]))
		memcpy(a.device, on.floating, IF_NAMESIZE);
	if (on.own[0]) {
		NOTE(s, "%s is the machine's own address, on %s", a.text, on.own);
		return OWN_ADDRESS;
	}
	if (a.device[0] || find_route(&a))
		return check_device(s, &a, all);
	NOTE(s, "%s lies in none of the machine's networks", a.text);
	memcpy(a.device, on.subnet, IF_NAMESIZE);
	if (a.device[0]) /* its state may explain that */
		check_device(s, &a, all);
	return NO_INTERFACE;
}

static bool look(struct fsd_survey *s)
{
	bool can_start = fsd_iproute_is_installed();
	struct ifaddrs *all;

	if (getifaddrs(&all))
		return false;
	s->held = 0;
	s->lacks_network = s->count;
	NOTE(s, "%s", can_start ? "" : "iproute2 is not installed");
	for (size_t i = s->count; i--;) { /* the first address's problem remains */
		const enum verdict verdict = check_address(s, i, all);

		s->is_usable[i] = verdict == USABLE;
		s->lacks_network &= verdict == NO_INTERFACE;
		can_start &= verdict != OWN_ADDRESS;
	}
	if (!can_start)
		memset(s->is_usable, 0, sizeof(s->is_usable));
	freeifaddrs(all);
	return true;
}

/* Opens a socket that receives the kernel's changes of links and addresses; or -1. */
static int watch_changes(void)
{
	const struct sockaddr_nl groups = {.nl_family = AF_NETLINK,
					   .nl_groups = RTMGRP_LINK | RTMGRP_IPV4_IFADDR |
							RTMGRP_IPV6_IFADDR};
	AUTO_CLOSE int fd = open_netlink();

	return fd < 0 || bind(fd, (const struct sockaddr *)&groups, sizeof(groups)) ? -1
										    : TAKE_FD(fd);
}

static bool take_changes(int fd)
{
	bool has_changed = false;
	char byte;

	while (recv(fd, &byte, 1, 0) > 0 || errno == ENOBUFS)
		has_changed = true;
	return has_changed;
}

bool fsd_survey_update(struct fsd_survey *s)
{
	bool has_looked;

	if (!s->due_ms)
		s->changes_fd = watch_changes();
	if (!take_changes(s->changes_fd) && rlog_clock_ms() < s->due_ms)
		return false;
	has_looked = look(s);
	/* The holder may have added an address between the list of addresses and the question for its route. */
	for (unsigned i = 0; i < s->count && s->problem[0] && take_changes(s->changes_fd); i++)
		look(s);
	s->due_ms = rlog_clock_ms() + (s->problem[0] ? LOOK_MS / 5 : LOOK_MS);
	return has_looked;
}

void fsd_survey_close(struct fsd_survey *s)
{
	if (s->due_ms && s->changes_fd >= 0)
		close(s->changes_fd);
	memset(s, 0, sizeof(*s));
}
