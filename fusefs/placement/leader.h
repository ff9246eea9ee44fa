/* When a leader hands over, and to which member: pure rules, as in rank.h.
 *
 * The application runs on the leader. Each daemon calls fsd_placement_step() once a second and after each change, also as a
 * follower. It carries a handover out as a planned move, and passes the outcome to fsd_placement_moved().
 */
#ifndef FUSEFS_PLACEMENT_LEADER_H
#define FUSEFS_PLACEMENT_LEADER_H

#include "placement/rank.h"
#include "raftlog.h"

#define FSD_APP_ABSENT_MS 5000	    /* for `run` to start or restart on a leader */
#define FSD_MOVE_PATIENCE_MS 300000 /* for a stop that no operator watches */

/* The command of `setup --claim` on the leader. */
enum fsd_claim_state {
	FSD_CLAIM_NONE,	   /* there is no such command, or the application has no instance */
	FSD_CLAIM_PENDING, /* the first call has not ended, or the calls have only begun to fail */
	FSD_CLAIM_WORKS,
	FSD_CLAIM_FAILS,
};

/* What a node knows of its cluster at one moment. */
struct fsd_placement_view {
	struct fsd_candidate self, others[RLOG_MEMBERS_MAX];
	unsigned other_count;
	bool is_in_maintenance; /* or a restore is unfinished */
	bool is_url_down;	/* for every standby, and lastingly */
	enum fsd_claim_state claim;
	bool is_claim_doubted; /* one has failed elsewhere, and none has moved the clients since */
	uint64_t
		handed_by; /* the member whose transfer has made this node the leader; 0 after an election */
};

/* What a daemon remembers between its steps. Begins as all zeros. */
struct fsd_placement {
	uint64_t pinned_until_ms; /* by `transfer --keep`; the caller sets it */
	struct {
		uint64_t id, until_ms;
		uint64_t home; /* the leader when the tour began; 0 after an orderly end */
	} tour;
	struct {
		uint64_t id, until_ms;
	} avoided[RLOG_MEMBERS_MAX]; /* a ring of the members that did not take over */
	unsigned avoided_count;
	struct fsd_past_turn {
		uint64_t id;
		uint64_t
			reported_ms; /* when it last reported `yielded_ago_s`, which a reboot clears; or 0 */
		uint32_t yielded_ago_s;
		uint64_t
			unclaimed_ms; /* when it last led with a claim that had not succeeded; 0 after a success */
		uint64_t unclaimed_since_ms; /* when it first did that during this outage; or 0 */
	} turns[RLOG_MEMBERS_MAX];	     /* in the order of the view's `others` */
	uint64_t running_since_ms;	     /* the application, on any member; or 0 */
	uint64_t steady_since_ms;	     /* as that, but also without the failure of a part */
	uint64_t calm_ms;  /* when it had last been steady for FSD_CALM_MS; or 0 */
	uint32_t failures; /* in the leader's report */
	uint64_t
		absent_since_ms; /* this node leads without `run --failover-after`, and has a successor; or 0 */
	uint64_t stopping_since_ms; /* a handover waits for the application's stop; or 0 */
	bool leaves_for_claim; /* the application's stop ends the claim whose failure is the reason */
	bool has_followed;     /* since this node was drained */
};

enum fsd_placement_reason {
	/* Leadership stays. */
	FSD_STAY_CONTENT,
	FSD_STAY_FOLLOWER,
	FSD_STAY_BANNED,       /* maintenance, or an operator's stop */
	FSD_STAY_HELD,	       /* a pin, or a tour's lease */
	FSD_STAY_WITH_CLIENTS, /* they would not follow */
	/* Leadership should leave. */
	FSD_LEAVE_TIEBREAKER,
	FSD_LEAVE_NO_CLIENTS, /* to the machine that they reach */
	FSD_LEAVE_FAILING,
	FSD_LEAVE_NO_CLAIM, /* to one whose claim may work */
	FSD_LEAVE_NO_RUN,
	FSD_LEAVE_NO_ADDRESS,
	FSD_LEAVE_DRAINED,
	FSD_LEAVE_DOUBTFUL,
	FSD_LEAVE_TOUR_DIED,
};

struct fsd_placement_action {
	enum fsd_placement_reason reason;
	uint64_t to;	/* the member to hand over to now, or 0 */
	bool is_forced; /* do not wait for the application's stop any longer */
	bool holds_drain; /* this drained node has the application, so raftlog must not take its leadership away */
};

/* Would a move from this leader take the application away from clients that only a claim brings along? Then a planned move first
 * tries the claim here, and is refused if that fails. */
bool fsd_placement_needs_claim(const struct fsd_placement_view *v);

/* Updates `p`, and returns what this node should do now. A repeated call returns the same. */
struct fsd_placement_action fsd_placement_step(struct fsd_placement *p,
					       const struct fsd_placement_view *v, uint64_t now_ms);

/* Notes the `result` of a handover to member `to`: 0; -EALREADY if this node no longer leads; -EINPROGRESS while the application
 * stops; or another -errno. Returns true for the last kind, after which that member is avoided for ten seconds. */
bool fsd_placement_moved(struct fsd_placement *p, uint64_t to, int result, uint64_t now_ms);

/* Takes or renews the lease of a tour for `lasts_ms`, or ends it with 0. `leader` leads now. False: another tour has the lease.
 *
 * While it lasts, a failing application is not handed over: the tour returns it to a machine where it has worked, whereas a
 * handover might start another version. If the lease lapses during a visit, the application returns to where the tour began. */
bool fsd_placement_lease(struct fsd_placement *p, uint64_t tour, uint64_t leader, uint64_t lasts_ms,
			 uint64_t now_ms);

/* Is the other member `id` a good next leader? Raftlog asks that for a tiebreaker, and for a leader that is slow, sick or stopping.
 * Where any member has `run --failover-after`, it must be sound, and differ only if all sound ones do.
 * In maintenance, every member is good. While clients would not follow, none is. */
bool fsd_placement_suits(const struct fsd_placement_view *v, uint64_t id);

/* The best target of an operator's move that names none, borrowed from `v`. NULL: no member could start the application. */
const struct fsd_candidate *fsd_placement_standby(const struct fsd_placement_view *v);

#endif
