/* What a daemon finds when it connects to a TCP port of the application for a drill: daemon/reach.h. */
#ifndef FUSEFS_NODE_REACH_H
#define FUSEFS_NODE_REACH_H

/* On the wire, so the numbers stay. A higher one has come further. */
enum fsd_reach {
	FSD_REACH_UNTRIED,
	FSD_REACH_BLOCKED, /* no answer, or "host unreachable" */
	FSD_REACH_REFUSED,
	FSD_REACH_HUNG_UP, /* accepted and closed at once, as by a container's proxy that finds no listener */
	FSD_REACH_OPEN,
};

#define FSD_REACH_PORTS 32 /* in one call */
#define FSD_REACH_MS 1500  /* for a connection; Linux repeats a lost SYN after a second */

#endif
