/* The leader's side of flock: its table, and the lease under which each node holds its locks.
 *
 * Why no two nodes believe in conflicting locks. Let T be `lease_ms`. A node's lease ends, by its own clock, less than T
 * after it sent the last message that the leader has received. It also ends less than T after the last CALL that a
 * majority of the voters has answered, which was before any later leader was elected. Therefore:
 *
 *  - The leader may drop the locks of a node from which it has heard nothing for T.
 *  - A new leader may grant once every member has reported its locks, or else after T.
 *
 * The clocks need not agree, but their rates must within a tenth, and all nodes must have the same T. While the table is
 * empty, nothing is sent.
 *
 * Pure: no thread, no lock, no clock.
 */
#ifndef WALREPL_DELEGATION_FLOCK_LEADER_H
#define WALREPL_DELEGATION_FLOCK_LEADER_H

#include "delegation/flock_table.h"
#include "delegation/session.h"

/* T, which is long enough for an election. */
static inline unsigned wrep_flock_lease_ms(unsigned election_timeout_ms)
{
	return election_timeout_ms > 1250 ? 4 * election_timeout_ms : 5000;
}

/* By the slots of struct wrep_sessions. */
struct wrep_flock_peer {
	uint64_t node;	    /* 0: it has sent nothing */
	bool is_reporting;  /* between BEGIN and END */
	bool has_reported;  /* to this leader */
	bool may_have_rows; /* in the table */
	uint64_t heard_ms;  /* when its last message came ... */
	uint64_t sent_ms;   /* ... and when that was sent, by its clock */
	uint64_t echoed_ms; /* the last CALL that it has answered */
	uint64_t until_ms;  /* its last LEASE, by its clock */
};

/* Begins zeroed, but for `sessions` and `lease_ms`. */
struct wrep_flock_leader {
	struct wrep_sessions *sessions;
	unsigned lease_ms;
	struct wrep_flock_table table;
	struct wrep_flock_peer peers[RLOG_MEMBERS_MAX];
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	unsigned member_count; /* 0 until the first tick */
	uint64_t since_ms, called_ms;
	/* Changes whenever a node may have lost a lock, with a commit that could still enter the log. 0: none has. */
	uint64_t doubt;
};

/* Forgets everything. Call it whenever `sessions` begins again or ends, and before the struct is freed. */
void wrep_flock_leader_reset(struct wrep_flock_leader *l, uint64_t now_ms);
/* A message of the session in `slot`. Ignores those that are not about flock. */
void wrep_flock_leader_receive(struct wrep_flock_leader *l, unsigned slot,
			       const struct wrep_message *message, uint64_t now_ms);
/* Several times a second, while this node leads. */
void wrep_flock_leader_tick(struct wrep_flock_leader *l, const struct rlog_contact *members,
			    unsigned count, uint64_t now_ms);

#endif
