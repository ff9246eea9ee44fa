/* A floating address in the kernel.
 *
 * It is a /32 or /128 with a lifetime of a few seconds, so the kernel removes it after its holder was killed. That also tells
 * it from the machine's own addresses. The kernel does not choose it as the source of a connection, which would break when the
 * address moves: an IPv4 address stands after the device's own, and an IPv6 address is deprecated. A narrower scope would do that
 * too, but the kernel lists such an address first, where programs take it for the machine's own.
 *
 * Unless it says otherwise, a function returns 0, or -errno after an error message. [main thread]
 */
#ifndef COMMANDS_ADDRESS_IPROUTE_H
#define COMMANDS_ADDRESS_IPROUTE_H

#include "address/floating.h"

/* `device` gets the device that has the address as a floating one, or "". -EEXIST: it is one of the machine's own. */
int fsd_iproute_find(const struct fsd_floating *a, char device[IF_NAMESIZE]);

/* Does this machine have the address as a floating one? False if that cannot be told. Prints nothing. */
bool fsd_iproute_is_floating(const struct fsd_floating *a);

/* `device` gets the device that reaches the address, without a router unless it is a routed one. -ENETUNREACH: there is none. */
int fsd_iproute_segment(const struct fsd_floating *a, char device[IF_NAMESIZE]);

/* Adds the address to its device, or renews its lifetime. It is usable at once. If the device has got an IPv4 address of its own
 * since, this one is removed for a moment, and added after it. Connections survive that. */
int fsd_iproute_renew(const struct fsd_floating *a);

/* Removes the address if the machine still has it as a floating one. */
int fsd_iproute_remove(const struct fsd_floating *a);

#endif
