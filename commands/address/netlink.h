/* The kernel's addresses, routes, links and TCP connections, through rtnetlink(7) and sock_diag(7). Nothing here prints. [any thread] */
#ifndef COMMANDS_ADDRESS_NETLINK_H
#define COMMANDS_ADDRESS_NETLINK_H

#include <stdint.h>
#include "address/floating.h"

#define FSD_ADDRESS_LIFETIME_S 6
#define FSD_ALL_BITS 128

/* An address that a device has. */
struct fsd_assigned {
	int family;
	uint8_t ip[sizeof(struct in6_addr)];
	unsigned device, prefix_bits; /* `device` is an index */
	bool is_floating;	      /* as fsd_netlink_add() makes it */
	bool is_secondary;	      /* for IPv6: it is a temporary address of RFC 8981 */
};

struct fsd_route {
	unsigned type, device; /* an RTN_ constant, and an index or 0 */
	bool has_router;
};

/* Do `one` and the address agree in their family and their first `bits`? */
bool fsd_netlink_matches(const struct fsd_floating *a, const struct fsd_assigned *one,
			 unsigned bits);

/* Lists the machine's addresses, each device's in their order. Returns their count or -errno. The caller frees `*all`, which begins as
 * NULL, in both cases. */
int fsd_netlink_addresses(struct fsd_assigned **all);

/* Adds the address to the device, or renews its lifetime; and removes it. Both return 0 or -errno. */
int fsd_netlink_add(const struct fsd_floating *a, unsigned device);
int fsd_netlink_remove(const struct fsd_floating *a, unsigned device);

/* The route that a packet to the address would take. It is all zeros if the kernel names none. */
struct fsd_route fsd_netlink_route(const struct fsd_floating *a);

/* Does a route without a router cover the address? Unlike fsd_netlink_route(), this also tells while the machine has it. */
bool fsd_netlink_is_on_link(const struct fsd_floating *a);

/* The device's IFF_ flags, or 0. */
unsigned fsd_netlink_link_flags(unsigned device);

/* Does a program here have a TCP connection on the address, on which it may still answer? False if the kernel does not tell. */
bool fsd_netlink_has_connections(const struct fsd_floating *a);

#endif
