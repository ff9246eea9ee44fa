/* What `dqlitefs run` reports to its daemon about the application, and what the daemons tell each other. */
#ifndef FUSEFS_BASE_APPLICATION_H
#define FUSEFS_BASE_APPLICATION_H

#include <stdint.h>

/* These enums are on the wire, so their numbers stay. With several applications on one node, the highest number counts. */
enum fsd_application_state {
	FSD_APP_STOPPED, /* `run` has ended, or reports no longer */
	FSD_APP_STANDBY, /* it waits for its node to serve or to lead */
	FSD_APP_RUNNING,
	FSD_APP_STARTING, /* no health check has passed yet */
	FSD_APP_STOPPING,
	FSD_APP_FAILED, /* it waits for its restart, or for the end of its back-off */
	FSD_APP_STATES,
};

enum fsd_failover {
	FSD_FAILOVER_OFF,      /* without --failover-after */
	FSD_FAILOVER_ACCEPTS,  /* leadership may come to this node */
	FSD_FAILOVER_DECLINES, /* not now */
	FSD_FAILOVER_YIELDS,   /* leadership should leave this node */
	FSD_FAILOVERS,
};

/* Has an operator stopped the application, as with `systemctl stop`? */
enum fsd_operator_stop {
	FSD_OPERATOR_STOP_UNKNOWN, /* the report names no failure */
	FSD_OPERATOR_STOP_NO,
	FSD_OPERATOR_STOP_YES,
};

/* Why `run` would not start the application if its node became the leader now. */
enum fsd_hindrance {
	FSD_HINDRANCE_UNKNOWN, /* no `run` reports, or its reason is of a later release */
	FSD_HINDRANCE_NONE,
	FSD_HINDRANCE_UNPROVEN, /* it would, but its first proof has not ended */
	FSD_HINDRANCE_HAS_TURN, /* its node leads already, as far as `run` knows */
	FSD_HINDRANCE_RESTING,
	FSD_HINDRANCE_NODE_DOWN,
	FSD_HINDRANCE_MISSING,
	FSD_HINDRANCE_PREVIOUS_INSTANCE,
	FSD_HINDRANCE_UNBOUND,
	FSD_HINDRANCE_REPLACED,
	FSD_HINDRANCES,
};

/* Does only a part of the application fail, while the rest runs? */
enum fsd_partial {
	FSD_PARTIAL_NO,
	FSD_PARTIAL_UNCHECKED, /* and nothing tells whether clients are served */
	FSD_PARTIAL_HEALTHY,   /* and the health check passes */
	FSD_PARTIAL_UNSERVED,  /* and the health check or the URL has stopped answering */
};

#define FSD_APP_REPORT_MS 1000	     /* between reports that say the same */
#define FSD_APP_VALID_MS 5000	     /* how long a report counts */
#define FSD_APP_START_MAX_MS 3600000 /* the default limit of a start that makes progress */
#define FSD_APP_CAUSE_SIZE 33
#define FSD_APP_TURNS_MAX 7u

struct fsd_application_report {
	enum fsd_application_state state;
	enum fsd_failover failover;
	enum fsd_operator_stop operator_stop;
	enum fsd_hindrance hindrance;
	enum fsd_partial partial;	/* only the node's own daemon hears it */
	bool is_drained;		/* the daemon adds it */
	unsigned turns;			/* in which it gave up lately, up to FSD_APP_TURNS_MAX */
	uint32_t failures;		/* since `run` started */
	uint32_t yielded_ago_s;		/* UINT32_MAX: not lately */
	char cause[FSD_APP_CAUSE_SIZE]; /* of the last failure, any bytes; or empty */
};

#endif
