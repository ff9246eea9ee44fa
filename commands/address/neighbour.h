/* A floating address on its Ethernet segment: ARP for IPv4 (RFC 5227), and neighbour discovery for IPv6 (RFC 4861).
 *
 * The functions print nothing, and return -errno on failure. A socket needs CAP_NET_RAW. [any thread]
 */
#ifndef COMMANDS_ADDRESS_NEIGHBOUR_H
#define COMMANDS_ADDRESS_NEIGHBOUR_H

#include <net/ethernet.h>
#include <stdint.h>
#include "address/floating.h"

/* The device's Ethernet address. Returns 0, -ENODEV, or -EMEDIUMTYPE if it is no Ethernet device. */
int fsd_neighbour_own_mac(const struct fsd_floating *a, uint8_t mac[ETH_ALEN]);

/* Returns a socket for the functions below, which the caller closes. Closing can take tens of milliseconds. */
int fsd_neighbour_open(const struct fsd_floating *a);

/* Makes the neighbours send to this machine from now on. The machine must have the address. Returns 0, and never waits. */
int fsd_neighbour_announce(int fd, const struct fsd_floating *a);

/* Asks who has the address, and changes no neighbour's entry for it. Returns 0, and never waits. */
int fsd_neighbour_ask(int fd, const struct fsd_floating *a);

/* Reads one message, if there is one. Does it show that another machine has the address? A socket receives messages from its first
 * announcement or question on. */
bool fsd_neighbour_receives_claim(int fd, const struct fsd_floating *a);

/* Asks, and waits. Returns 1 if another machine answers, or 0 after about a second. */
int fsd_neighbour_probe(int fd, const struct fsd_floating *a);

#endif
