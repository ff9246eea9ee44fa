/* See survey.h. It chooses the interface as fsd_address_place() does. */
#include "address/survey.h"

#include <fcntl.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <string.h>
#include "address/neighbour.h"
#include "address/netlink.h"
#include "raftlog.h"
#include "scope.h"

#define LOOK_MS 5000
#define NOTE(s, ...) (void)snprintf((s)->problem, sizeof((s)->problem), __VA_ARGS__)

/* The names of the interfaces that have the address or its subnet, or "". */
struct interfaces {
	char floating[IF_NAMESIZE], own[IF_NAMESIZE], subnet[IF_NAMESIZE];
};

enum verdict { USABLE, UNUSABLE, NO_INTERFACE, OWN_ADDRESS };

static struct interfaces find_interfaces(const struct fsd_floating *a,
					 const struct fsd_assigned *all, int count)
{
	struct interfaces found = {0};

	for (int i = 0; i < count; i++)
		if (fsd_netlink_matches(a, &all[i], FSD_ALL_BITS))
			if_indextoname(all[i].device,
				       all[i].is_floating ? found.floating : found.own);
		else if (fsd_netlink_matches(a, &all[i], all[i].prefix_bits))
			if_indextoname(all[i].device, found.subnet);
	return found;
}

/* Sets the device that reaches the address, if there is one; without a router unless the address is routed. */
static bool find_route(struct fsd_floating *a)
{
	const struct fsd_route route = fsd_netlink_route(a);

	return route.type == RTN_UNICAST && (a->is_routed || !route.has_router) &&
	       if_indextoname(route.device, a->device);
}

static bool has_ipv6_disabled(const char *device)
{
	char path[64 + IF_NAMESIZE], value;
	AUTO_CLOSE int fd = -1;

	(void)snprintf(path, sizeof(path), "/proc/sys/net/ipv6/conf/%s/disable_ipv6", device);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	return fd >= 0 && read(fd, &value, 1) == 1 && value != '0';
}

static enum verdict check_device(struct fsd_survey *s, const struct fsd_floating *a)
{
	uint8_t mac[ETH_ALEN];
	const int rv = fsd_neighbour_own_mac(a, mac);
	const unsigned flags = fsd_netlink_link_flags(if_nametoindex(a->device));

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
static enum verdict check_address(struct fsd_survey *s, size_t index,
				  const struct fsd_assigned *all, int count)
{
	struct fsd_floating a = s->addresses[index];
	const struct interfaces on = find_interfaces(&a, all, count);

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
		return check_device(s, &a);
	NOTE(s, "%s lies in none of the machine's networks", a.text);
	memcpy(a.device, on.subnet, IF_NAMESIZE);
	if (a.device[0]) /* its state may explain that */
		check_device(s, &a);
	return NO_INTERFACE;
}

static bool look(struct fsd_survey *s)
{
	AUTO_FREE struct fsd_assigned *all = NULL;
	const int count = fsd_netlink_addresses(&all);
	bool can_start = true;

	if (count < 0)
		return false;
	s->held = 0;
	s->lacks_network = s->count;
	s->problem[0] = '\0';
	for (size_t i = s->count; i--;) { /* the first address's problem remains */
		const enum verdict verdict = check_address(s, i, all, count);

		s->is_usable[i] = verdict == USABLE;
		s->lacks_network &= verdict == NO_INTERFACE;
		can_start &= verdict != OWN_ADDRESS;
	}
	if (!can_start)
		memset(s->is_usable, 0, sizeof(s->is_usable));
	return true;
}

/* Opens a socket that receives the kernel's changes of links and addresses; or -1. */
static int watch_changes(void)
{
	const struct sockaddr_nl groups = {.nl_family = AF_NETLINK,
					   .nl_groups = RTMGRP_LINK | RTMGRP_IPV4_IFADDR |
							RTMGRP_IPV6_IFADDR};
	AUTO_CLOSE int fd =
		socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE);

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
