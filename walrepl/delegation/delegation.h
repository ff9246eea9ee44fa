/* Write delegations as the replica uses them: this node's claims and, on the leader, the table, under one lock.
 *
 * Every node reports the databases that it has open. A node *delegates* if it also follows writers, and its leader does too:
 * then it writes a file only while it holds that file's delegation. Otherwise it writes only while it leads (base/phase.h), and
 * its claims only tell it who the readers are.
 *
 * The lock is a leaf. Any thread may call these functions, under any lock of walrepl, except where a comment says
 * otherwise. Files are known by their IDs.
 */
#ifndef WALREPL_DELEGATION_DELEGATION_H
#define WALREPL_DELEGATION_DELEGATION_H

#include "base/wrep.h"
#include "delegation/claims.h"

int wrep_delegations_new(struct wrep *w); /* 0 or -ENOMEM */
void wrep_delegations_free(struct wrep *w);

/* ---- raftlog's thread, with no lock held --------------------------------------------------------- */

void wrep_delegations_viewed(struct wrep *w, const struct rlog_view *view);
void wrep_delegations_tick(struct wrep *w);
/* As `timeouts` of struct rlog_callbacks. `ctx` is the struct wrep. */
void wrep_delegations_timeouts(void *ctx, struct rlog_timeouts range);
/* Processes a note of another node. False: it is not about delegations. */
bool wrep_delegations_told(struct wrep *w, uint64_t from, const struct rlog_note *note);
/* May node `from` append this entry? As `admit` of struct rlog_callbacks. */
int wrep_delegations_admit(struct wrep *w, uint64_t from, const struct rlog_buf *buf,
			   uint64_t index);
void wrep_delegations_delivered(struct wrep *w, uint64_t index);

/* ---- the node ------------------------------------------------------------------------------------ */

/* Decides again whether this node may write, after a change of anything that bears on it. No lock held. */
void wrep_delegations_review(struct wrep *w);
/* What w->standing.writers is to be while the node delegates. */
enum wrep_writers wrep_delegations_standing(const struct wrep *w);
/* A number that grows with each delegation that this node gets. */
uint64_t wrep_grants(const struct wrep *w);
/* Is this node the leader, and certain that no node holds the file? */
bool wrep_delegation_is_vacant(const struct wrep *w, uint64_t id);

/* ---- one file: see the functions of the same names in claims.h ---------------------------------- */

void wrep_delegation_use(struct wrep *w, uint64_t id, unsigned use);
void wrep_delegation_unuse(struct wrep *w, uint64_t id);
bool wrep_delegation_open_waits(const struct wrep *w, uint64_t id);
bool wrep_delegation_doze(struct wrep *w, uint64_t id);
void wrep_delegation_opened(struct wrep *w, uint64_t id, unsigned use, bool is_first);
void wrep_delegation_closing(struct wrep *w, uint64_t id);
void wrep_delegation_closed(struct wrep *w, uint64_t id);
/* Notes a delivered CREATE. `is_own`: an application here waits for it. `like_sqlite`: that one opens it as SQLite does. */
void wrep_delegation_created(struct wrep *w, uint64_t id, bool is_own, bool like_sqlite);
void wrep_delegation_wish(struct wrep *w, uint64_t id, enum wrep_wish wish);
bool wrep_delegation_committed(struct wrep *w, uint64_t id);
void wrep_delegation_doubt(struct wrep *w, uint64_t id, bool begins);
enum wrep_claim_state wrep_delegation_state(const struct wrep *w, uint64_t id);
/* Stores the file's readers, and returns their number. If they are unknown: all members that this node is connected to. */
unsigned wrep_delegation_readers_of(const struct wrep *w, uint64_t id,
				    uint64_t out[RLOG_MEMBERS_MAX]);
/* The same without the dormant ones. */
unsigned wrep_delegation_awake_readers(const struct wrep *w, uint64_t id,
				       uint64_t out[RLOG_MEMBERS_MAX]);
struct wrep_claim_step wrep_delegation_step(struct wrep *w, uint64_t id, bool is_writing);
void wrep_delegation_blocked(struct wrep *w, uint64_t id);
void wrep_delegation_release(struct wrep *w, uint64_t id);

/* ---- renewals: see apply/witness.h --------------------------------------------------------------- */

struct wrep_rights {
	bool has_unrenewed; /* wrep_delegation_next_unrenewed() may name a file */
	bool has_flocks;    /* the node holds or wants locks in a cluster of several members */
};
/* Notes that the disk has not answered for `stalled_ms`; 0: it does. Returns what depends on that. [raftlog's thread] */
struct wrep_rights wrep_delegations_disk_stalls(struct wrep *w, uint64_t stalled_ms);
uint64_t wrep_delegation_next_unrenewed(struct wrep *w, bool *is_blocked);
void wrep_delegation_renew(struct wrep *w, uint64_t id, uint8_t reason);

/* ---- readers ------------------------------------------------------------------------------------- */

/* The leader keeps the session of a silent node for so long. */
unsigned wrep_delegation_session_ms(const struct wrep *w);
/* The range of that time in the cluster. Grant a lease by the shortest, and wait for its end by the longest. */
struct rlog_timeouts wrep_delegation_session_range(const struct wrep *w);
/* On the leader: for how long `node` is certain to stay on the lists of readers, also under a successor; otherwise 0. With
 * `is_new`, it is also 0 until all holders know the node. */
unsigned wrep_delegation_reader_ms(const struct wrep *w, uint64_t node, bool is_new);
/* On the leader: the previous leader, if it was the only writer, and has ended or fallen silent; or 0. */
uint64_t wrep_delegation_lost_writer(const struct wrep *w);
/* Notes the previous leader's word that `node` has no read lease. If that leader had just deposed
 * it as the sole writer, its silence counts from before that election. */
void wrep_delegation_lease_expired(struct wrep *w, uint64_t node);
/* Has the leader told this node the readers of the file? */
bool wrep_delegation_knows_readers(const struct wrep *w, uint64_t id);
/* How often an open has gone on without the leader's answer, or without the entries that it names. */
uint64_t wrep_delegation_opens_given_up(const struct wrep *w);

/* ---- flock --------------------------------------------------------------------------------------- */

/* The sessions also carry the messages about locks. These are functions of lock/protocol.h, and run under the channel's lock. */
struct wrep_flock_hooks {
	struct wrep_flock_claims *claims;
	bool (*claims_exist)(const struct wrep_flock_claims *all);
	void (*claims_report)(struct wrep_flock_claims *all, uint64_t now_ms);
	void (*claims_receive)(struct wrep_flock_claims *all, const struct wrep_message *m,
			       uint64_t now_ms);
	struct wrep_flock_leader *leader;
	void (*leader_reset)(struct wrep_flock_leader *l, uint64_t now_ms);
	void (*leader_receive)(struct wrep_flock_leader *l, unsigned slot,
			       const struct wrep_message *m, uint64_t now_ms);
	void (*leader_tick)(struct wrep_flock_leader *l, const struct rlog_contact *members,
			    unsigned count, uint64_t now_ms);
};
struct wrep_channel {
	pthread_mutex_t *lock;
	struct wrep_session *session;
	struct wrep_sessions *sessions;
};
/* Attaches the lock protocol to the sessions, and returns their channel. Call it once, before the Raft log starts. */
struct wrep_channel wrep_delegations_carry(struct wrep *w, const struct wrep_flock_hooks *hooks);

/* ---- status -------------------------------------------------------------------------------------- */

void wrep_delegation_describe(const struct wrep *w, uint64_t id,
			      struct wrep_delegation_status *out);

#endif
