/* What `dqlitefs run` reports, and when it starts the application: pure rules, as in rank.h. backoff.h counts its failures. */
#ifndef FUSEFS_PLACEMENT_TURN_H
#define FUSEFS_PLACEMENT_TURN_H

#include "base/application.h"
#include "placement/backoff.h"

/* What `run` knows at one moment. */
struct fsd_turn {
	uint64_t now_ms;
	bool is_down;		  /* the node serves nothing, or maintenance is on */
	bool is_in_place;	  /* the node leads; without --on-leader, it serves */
	uint64_t since_ms;	  /* the last change of those two */
	bool hands_over;	  /* by the daemon's reply to the last report */
	bool has_processes;	  /* of an instance, which may be stopping */
	bool is_stuck;		  /* the last stop has failed */
	bool is_paused;		  /* by an operator */
	enum fsd_partial partial; /* of the instance, also while it stops for a move */
	bool is_missing;	  /* this machine has no such unit or container */
	bool is_unbound;	  /* the directory does not show the cluster's files */
	bool is_unfit;		  /* the last proof has failed */
	bool is_replaced;	  /* that proof has found a version that `app exec` has replaced */
	bool awaits_proof;	  /* which may find one; on a standby, its first proof */
};

/* Sets all of `report` but for its failures, their cause and the drain. A healthy `state` also relaxes the back-off. */
void fsd_turn_report(const struct fsd_turn *t, struct fsd_backoff *b,
		     enum fsd_application_state state, struct fsd_application_report *report);

/* Why a `run` without an instance counts as failed, as a constant clause; or NULL. In place, a failure also lasts until the next
 * start. */
const char *fsd_turn_refusal(const struct fsd_turn *t, const struct fsd_backoff *b);

/* May a `run` without an instance start one now, if its node gives no order to move? */
bool fsd_turn_may_start(const struct fsd_turn *t, const struct fsd_backoff *b);

#endif
