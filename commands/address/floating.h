/* One floating address. */
#ifndef COMMANDS_ADDRESS_FLOATING_H
#define COMMANDS_ADDRESS_FLOATING_H

#include <net/if.h>
#include <netinet/in.h>

#define FSD_ADDRESSES_MAX 16 /* of one holder */

struct fsd_floating {
	union {
		struct sockaddr any;
		struct sockaddr_in v4;
		struct sockaddr_in6 v6;
	} ip;			     /* without a port */
	char text[INET6_ADDRSTRLEN]; /* as inet_ntop(3) prints it */
	char device[IF_NAMESIZE];
	/* A provider's network decides where it leads, so it may lie behind a router, and ARP does not tell who has it. */
	bool is_routed;
};

#endif
