/* What a daemon finds when it connects to a TCP port of the application for a drill: daemon/app/reach.h. */
#ifndef FUSEFS_BASE_REACH_H
#define FUSEFS_BASE_REACH_H

#include <string.h>

/* On the wire, so the numbers stay. A higher one has come further. */
enum fsd_reach {
	FSD_REACH_UNTRIED,
	FSD_REACH_BLOCKED, /* no answer, or "host unreachable" */
	FSD_REACH_REFUSED,
	FSD_REACH_HUNG_UP, /* accepted and closed at once, as by a container's proxy that finds no listener */
	FSD_REACH_OPEN,
	FSD_REACH_ANSWERED, /* only in `drill`: the URL or the certificate has passed too (client/site.h) */
};

#define FSD_REACH_PORTS 32 /* in one call */
#define FSD_REACH_MS 1500  /* for a connection; Linux repeats a lost SYN after a second */

/* Can only its own machine reach this numeric address? */
static inline bool fsd_reach_is_loopback(const char *address)
{
	return !strncmp(address, "127.", 4) || !strncmp(address, "::ffff:127.", 11) ||
	       !strcmp(address, "::1");
}

#endif
