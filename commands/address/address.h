/* Floating addresses: IP addresses that belong to whichever machine runs `dqlitefs address` at the moment.
 *
 * Nothing here knows of the cluster: `dqlitefs run --on-leader` starts and stops the holder.
 * Each function returns 0, or -errno after one line on stderr that names the cause and the remedy. [main thread]
 */
#ifndef COMMANDS_ADDRESS_ADDRESS_H
#define COMMANDS_ADDRESS_ADDRESS_H

#include <stddef.h>
#include "address/floating.h"

/* Parses an IPv4 or IPv6 unicast address, and leaves the device empty. Brackets and a prefix length are accepted and ignored.
 * -EINVAL otherwise. */
int fsd_address_parse(const char *text, struct fsd_floating *out);

/* Sets the device: `device`, or if that is NULL, the one on whose segment the address lies. Changes nothing on the machine.
 * -EEXIST: the address is one of the machine's own. -ENETUNREACH, -ENODEV: there is no such Ethernet device. */
int fsd_address_place(struct fsd_floating *a, const char *device);

/* Parses and places an address. It also asks the segment, for about a second, and returns
 * -EADDRINUSE if another machine answers. That needs CAP_NET_RAW, and is right only while no node holds the address. */
int fsd_address_check(const char *text, const char *device);

/* Is this numeric address one that a holder has put on this machine? False if that cannot be told. Prints nothing. */
bool fsd_address_is_floating(const char *text);

/* Does a route without a router lead to this numeric address, even if the machine has it? Prints nothing. */
bool fsd_address_is_on_link(const char *text);

/* For a command that may take the floating addresses from this machine. If its operator is logged in at one, it warns them, and
 * makes the process ignore the loss of that connection. */
void fsd_address_outlast_login(void);

enum fsd_holder { FSD_HELD_NOWHERE, FSD_HELD_HERE, FSD_HELD_ELSEWHERE };

/* Finds out who has a placed address. Unless this machine has it, that asks the segment for up to a second, and needs CAP_NET_RAW. */
int fsd_address_locate(const struct fsd_floating *a, enum fsd_holder *out);

#define FSD_ADDRESS_LINGER_MS 3000 /* less than remains of an address's lifetime */

/* Places, holds and announces 1 to FSD_ADDRESSES_MAX parsed addresses until SIGTERM, SIGINT, SIGQUIT or SIGHUP, which stay blocked
 * afterwards. Open TCP connections then get up to FSD_ADDRESS_LINGER_MS. `device` is as for fsd_address_place().
 *
 * It fails only if it can hold none of them, or if one is the machine's own. Removes the addresses before it returns, also after a
 * failure. Needs CAP_NET_ADMIN and CAP_NET_RAW. */
int fsd_address_hold(const struct fsd_floating *addresses, size_t count, const char *device);

/* Waits until programs can bind each of the parsed addresses that the machine can hold, and at least one. -ETIMEDOUT after five
 * seconds. */
int fsd_address_wait(const struct fsd_floating *addresses, size_t count, const char *device);

#endif
