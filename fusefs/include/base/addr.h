/* HOST:PORT addresses of nodes: a name or an IPv4 address, or an IPv6 address in brackets. */
#ifndef FUSEFS_ADDR_H
#define FUSEFS_ADDR_H

#include <stdbool.h>
#include "base/log.h"
#include "walrepl.h"

#define FSD_ADDRESS_SIZE RLOG_ADDRESS_MAX

/* Split `address`. The brackets of an IPv6 address go. A port is a number up to 65535. 0 or -EINVAL. */
int fsd_addr_split(const char *address, char host[FSD_ADDRESS_SIZE], char port[FSD_ADDRESS_SIZE]);

/* Does it lead every machine to itself, as 127.0.0.1 and localhost do? Asks no name server about other names. */
bool fsd_addr_is_loopback(const char *address);

/* Is it another name that resolves to a loopback address here? Debian gives the machine's own name 127.0.1.1, while other
 * machines resolve that name to its real address. `why` then gets a clause that says so. May wait for a name server. */
#define FSD_LOOPBACK_WHY_SIZE (2 * FSD_ADDRESS_SIZE + 80)
bool fsd_addr_is_loopback_here(const char *address, char why[FSD_LOOPBACK_WHY_SIZE]);

/* Is it such a name, and this machine's host name, with the port of the address `own`? */
bool fsd_addr_is_own_name(const char *address, const char *own);

/* Is the socket `fd` bound to a loopback address? */
bool fsd_addr_listens_on_loopback(int fd);

/* Can others dial it, by its form? None can dial all interfaces, or port 0. */
bool fsd_addr_is_dialable(const char *address);

/* A socket listening at `address`, the value of --`option`; port 0 lets the kernel choose. `actual`
 * (FSD_ADDRESS_SIZE bytes) gets the address as given with the port that it became; where it `is_dialled` by other
 * nodes it cannot be that of all interfaces. The descriptor, or -errno with one line that names the remedy. */
int fsd_addr_listen(const char *option, const char *address, bool is_dialled, char *actual,
		    char errmsg[FSD_ERRMSG_SIZE]);

/* Does somebody listen at `address`? Connects and hangs up. 0, or -errno with `errmsg`. */
int fsd_addr_probe(const char *address, unsigned timeout_ms, char errmsg[FSD_ERRMSG_SIZE]);

/* Do both lead to the same port of the same host? (HOST:PORT each; false where a host is not known.) */
bool fsd_addr_same(const char *a, const char *b);

/* The address that this machine has for who is at `peer`, another machine. False: it is this one, or nobody can tell. */
bool fsd_addr_seen_from(const char *peer, char host[FSD_ADDRESS_SIZE]);

/* Does the host of HOST:PORT resolve to an address of this machine? */
bool fsd_addr_is_own(const char *address);

/* Is the host of HOST:PORT an IP address that this machine does not have? False for a name. */
bool fsd_addr_is_foreign(const char *address);

#endif
