/* A floating address on its Ethernet segment: ARP for IPv4 (RFC 5227), and neighbour discovery for IPv6 (RFC 4861).
 *
 * The functions print nothing, and return -errno on failure. The last two need CAP_NET_RAW. [any thread]
 */
#ifndef FUSEFS_ADDRESS_NEIGHBOUR_H
#define FUSEFS_ADDRESS_NEIGHBOUR_H

#include <net/ethernet.h>
#include <stdint.h>
#include "address/floating.h"

/* The device's Ethernet address. Returns 0, -ENODEV, or -EMEDIUMTYPE if it is no Ethernet device. */
int fsd_neighbour_own_mac(const struct fsd_floating *a, uint8_t mac[ETH_ALEN]);

/* Returns a socket for the functions below, which the caller closes. Closing can take tens of milliseconds. */
int fsd_neighbour_open(const struct fsd_floating *a);

/* Makes the neighbours send to this machine from now on. The machine must have the address. Returns 0, and never waits. */
int fsd_neighbour_announce(int fd, const struct fsd_floating *a);

/* Asks who has the address, and changes no neighbour's entry for it. Returns 1 if another machine answers, or 0 after about a
 * second. */
int fsd_neighbour_probe(int fd, const struct fsd_floating *a);

#endif
