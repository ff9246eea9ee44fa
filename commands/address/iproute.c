#include "address/iproute.h"

#include <linux/rtnetlink.h>
#include <string.h>
#include "address/netlink.h"
#include "client/cli.h"
#include "scope.h"

/* Sets the devices that have the address as a floating one and as their own, or "". Returns 0 or -errno, and prints nothing. */
static int list_devices(const struct fsd_floating *a, char floating[IF_NAMESIZE],
			char own[IF_NAMESIZE])
{
	AUTO_FREE struct fsd_assigned *all = NULL;
	const int count = fsd_netlink_addresses(&all);

	floating[0] = own[0] = '\0';
	for (int i = 0; i < count; i++)
		if (fsd_netlink_matches(a, &all[i], FSD_ALL_BITS))
			if_indextoname(all[i].device, all[i].is_floating ? floating : own);
	return count < 0 ? count : 0;
}

static int look_up(const struct fsd_floating *a, char floating[IF_NAMESIZE], char own[IF_NAMESIZE])
{
	const int rv = list_devices(a, floating, own);

	if (rv)
		fsd_complain("cannot list this machine's addresses: %s", strerror(-rv));
	return rv;
}

bool fsd_iproute_is_floating(const struct fsd_floating *a)
{
	char floating[IF_NAMESIZE], own[IF_NAMESIZE];

	return !list_devices(a, floating, own) && floating[0];
}

int fsd_iproute_find(const struct fsd_floating *a, char device[IF_NAMESIZE])
{
	char own[IF_NAMESIZE];
	const int rv = look_up(a, device, own);

	if (rv || !own[0])
		return rv;
	fsd_complain(
		"%s is this machine's own address, on %s: %s", a->text, own,
		a->is_routed
			? "if it is the one that the provider moves, take it from the machine and out of its network configuration, because dqlitefs adds it on the leader"
			: "choose a free address of that network, which no machine has in its configuration");
	return -EEXIST;
}

int fsd_iproute_segment(const struct fsd_floating *a, char device[IF_NAMESIZE])
{
	const struct fsd_route route = fsd_netlink_route(a);

	if (route.type == RTN_BROADCAST) {
		fsd_complain("%s is the broadcast address of its network: choose another", a->text);
		return -ENETUNREACH;
	}
	/* A holder may have added the address since the caller looked. */
	if (route.type == RTN_LOCAL && !fsd_iproute_find(a, device) && device[0])
		return 0;
	if ((a->is_routed || !route.has_router) && if_indextoname(route.device, device))
		return 0;
	fsd_complain(
		"%s lies in none of this machine's networks: %s", a->text,
		a->is_routed
			? "give the machine a default route for that kind of address"
			: "choose a free address of the nodes' network; one that a provider routes needs 'setup --claim'");
	return -ENETUNREACH;
}

/* Is the IPv4 address listed before one of its device's own, as after a new DHCP lease? */
static bool precedes_own(const struct fsd_floating *a, unsigned device)
{
	AUTO_FREE struct fsd_assigned *all = NULL;
	const int count = fsd_netlink_addresses(&all);
	bool is_listed = false;

	for (int i = 0; i < count; i++) {
		if (all[i].family != AF_INET || all[i].device != device || all[i].is_secondary)
			continue;
		if (is_listed && !all[i].is_floating)
			return true;
		is_listed |= all[i].is_floating && fsd_netlink_matches(a, &all[i], FSD_ALL_BITS);
	}
	return false;
}

int fsd_iproute_renew(const struct fsd_floating *a)
{
	const bool is_v4 = a->ip.any.sa_family == AF_INET;
	const unsigned device = if_nametoindex(a->device);
	int rv;

	if (is_v4 && precedes_own(a, device))
		(void)fsd_iproute_remove(a);
	rv = fsd_netlink_add(a, device);
	if (rv)
		fsd_complain("cannot add %s to %s, which needs root or CAP_NET_ADMIN%s: %s",
			     a->text, a->device, is_v4 ? "" : ", and IPv6 on that interface",
			     strerror(-rv));
	return rv;
}

int fsd_iproute_remove(const struct fsd_floating *a)
{
	char device[IF_NAMESIZE], own[IF_NAMESIZE];
	int rv = look_up(a, device, own);

	if (rv || !device[0])
		return rv;
	rv = fsd_netlink_remove(a, if_nametoindex(device));
	if (rv)
		fsd_complain("cannot remove %s from %s, where it expires within %d s: %s", a->text,
			     device, FSD_ADDRESS_LIFETIME_S, strerror(-rv));
	return rv;
}
