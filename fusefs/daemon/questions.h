/* What one daemon asks others, for whoever sits at it: how they are, or, of the leader, to change the members or the leader.
 *
 * Question and reply are notes (notes.h), which may be lost: who asks does without a reply after a while.
 */
#ifndef FUSEFS_QUESTIONS_H
#define FUSEFS_QUESTIONS_H

#include "base/origin.h"
#include "daemon/app/move.h"
#include "daemon/daemon.h"
#include "daemon/notes.h"
#include "mount/mount.h"

struct fsd_questions;

/* NULL: out of memory. */
struct fsd_questions *fsd_questions_new(struct fsd *fs);

/* Begin to answer; ends with fsd_questions_stop(), which may wait for what was asked last. Then nobody here waits for a
 * reply any more. [main thread] */
void fsd_questions_start(struct fsd_questions *q, fsd_move_fn *move,
			 fsd_move_fn *move_without_clients);
void fsd_questions_stop(struct fsd_questions *q);

/* Node `from` asks, or replies. [raftlog's thread] */
void fsd_questions_told(struct fsd_questions *q, uint64_t from, const struct fsd_note *note);

/* Bits of how a node is. On the wire: only append. */
#define FSD_IS_DRAINED 1u
#define FSD_IS_FULL 2u	/* its disk: it stores no commit */
#define FSD_IS_STUCK 4u /* a request is: monitor/vitals.h */
#define FSD_IS_CATCHING_UP 8u
#define FSD_HAS_NO_LEADER 16u /* or no connection to it */
#define FSD_REACHES_FEW 32u   /* it is connected to a bare majority of the voters at most */
#define FSD_TELLS_INDEX 64u   /* always set: release 0.10.0 reads `durable_low` only then */
#define FSD_HAS_CLUSTER_LOCKS 128u /* only release 0.10.0 reads it */
#define FSD_RUNS_UNAWAITED 0x1000u /* a command that may delay nothing: runs.h */
#define FSD_HAS_RUN 0x2000u /* a `dqlitefs run` is there */
#define FSD_RUNS_COMMAND 0x4000u /* its command runs, or may start: runs.h */
#define FSD_TELLS_SETUP 0x8000u /* it answers fsd_ask_differences() */
/* The upper half: during a rotation, a part of the newest secret's fingerprint that is not 0; otherwise 0. */
#define FSD_NEW_SECRET 0xffff0000u

struct fsd_member_state {
	bool replied;
	uint32_t bits;
	uint32_t durable_low;	  /* the low 32 bits of the last index that it has stored */
	char zone[FSD_ZONE_SIZE]; /* as --zone has it */
};

/* Sets what this node would reply, except the zone. [any thread] */
void fsd_own_state(const struct fsd *fs, struct fsd_member_state *state);

/* How are these members? `states` gets what each says; nothing of those that say nothing. Waits for a moment. [any thread
 * that may wait] */
void fsd_ask_states(struct fsd_questions *q, const struct rlog_member *members, unsigned count,
		    struct fsd_member_state *states);

/* Compares what is set on each node separately: the mount point's owner and permissions. `states` is from
 * fsd_ask_states(). Returns a new array with {"code": "mount-point", "message": TEXT, "remedy": TEXT} for each
 * difference from this node. Waits for a moment. [any thread that may wait] */
json_t *fsd_ask_differences(struct fsd_questions *q, const struct rlog_status *status,
			    const struct fsd_member_state *states);

/* The cluster's origin as this node has it, or with `asks_members` as any connected member has it. Waits for a moment then.
 * [any thread that may wait] */
struct fsd_origin fsd_ask_origin(struct fsd_questions *q, bool asks_members);

/* What the leader is to do: rlog_remove() of node `remove`, fsd_move() to node `next_leader`, or where both are 0
 * rlog_want_voters(). */
struct fsd_member_change {
	uint64_t remove, next_leader;
	unsigned voters;
	bool ignores_clients; /* the move is fsd_move_without_clients() */
	uint64_t term; /* unless 0, the result is -ESTALE if an election ends this term first */
};

#define FSD_CHANGE_MS 5000

/* Have the leader do it, whoever that is; while the lead moves there is none for a moment. As these three, and -ENOMSG: the
 * leader does not say, and may have done it. Waits for about FSD_CHANGE_MS at most. `status`: as it is afterwards. [any
 * thread that may wait] */
int fsd_change_members(struct fsd *fs, const struct fsd_member_change *change,
		       struct rlog_quorum *left, struct rlog_status *status);

#endif
