/* Faults planted in walrepl's rules for transactions, names and several writing nodes. Each must lead to a finding. */
#include <errno.h>
#include <inttypes.h>
#include "core/refill.h"
#include "db/shm.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "fresh/dormant.h"
#include "fresh/gate.h"
#include "fresh/watcher.h"
#include "lock/fcntl_state.h"
#include "lock/protocol.h"
#include "record/entry.h"
#include "sqlite/conn.h"
#include "strict_reads.h"
#include "txn/commit.h"
#include "txn/exclusive.h"
#include "txn/lost.h"
#include "txn/proposal.h"
#include "txn/sender.h"
#include "world/world.h"

const struct sim_plant clients_plants[] = {
	{"lost-journal", "a writer whose pages were discarded may commit by ending its journal"},
	{"fsync-without-commit", "fsync returns before its commit is submitted"},
	{"unknown-as-refused", "a commit with an unknown outcome is reported as a full disk"},
	{"stale-wal-index", "the wal-index stays valid when it no longer describes the -wal"},
	{"half-transaction",
	 "writes without a journal are committed while their writer has its lock"},
	{"name-before-commit", "a rename or removal is acknowledged when it is submitted"},
	{"delegation-kept", "a node never gives a recalled delegation back"},
	{"grant-before-catch-up", "a new holder writes before it has the last holder's commits"},
	{"recall-ends-transaction",
	 "a holder gives its delegation back in the middle of a transaction"},
	{"entry-not-resent", "an entry that a change of leader has lost is not submitted again"},
	{"append-at-stale-size", "an append uses the offset that the kernel has chosen"},
	{"excl-not-arbitrated", "O_EXCL opens a file that another node has just created"},
	{"flock-on-one-node", "flock excludes only the programs of its node"},
	{"reader-not-awaited", "a commit returns before the other nodes show it"},
	{"reader-not-registered", "an open returns before the holder knows of the new reader"},
	{"dormant-reader-serves", "a read begins before its dormant node has woken"},
	{"lookup-not-caught-up", "a lookup does not ask the leader what is committed"},
	{"watch-not-recalled",
	 "a change is submitted while other nodes keep the names of its directory"},
	{"source-not-checked", "a rename or removal does not tell the log which name it has meant"},
	{"writer-not-parked", "with cluster locks, a lock call fails where it should wait"},
	{"stale-node-serves", "with strict reads, a stale node answers"},
	{"veil-not-drawn", "with the kernel's locks, a stale node lets SQLite begin a read"},
	{"refill-unnoticed", "a write leaves the previous content that a reader has brought back"},
	{"touch-drops-pages", "the same, and another node's change of attributes drops all pages"},
	{NULL, NULL},
};

#define WRAP(name) __typeof__(name) __real_##name, __wrap_##name

WRAP(wrep_lost_add);
void __wrap_wrep_lost_add(struct wrep_db *db, const struct wrep_file *journal)
{
	if (sim_planted("lost-journal"))
		db->files[WREP_JOURNAL]->lost = false;
	else
		__real_wrep_lost_add(db, journal);
}

/* The last step of a revocation, which marks the journal once more. */
WRAP(wrep_users_lose);
void __wrap_wrep_users_lose(struct wrep_db *db)
{
	if (sim_planted("lost-journal") && db->files[WREP_JOURNAL])
		db->files[WREP_JOURNAL]->lost = false;
	__real_wrep_users_lose(db);
}

WRAP(wrep_watcher_submit);
void __wrap_wrep_watcher_submit(struct wrep *w, struct rlog_request *req)
{
	if (sim_planted("watch-not-recalled"))
		rlog_submit(w->log, req);
	else
		__real_wrep_watcher_submit(w, req);
}

WRAP(wrep_file_sync);
int __wrap_wrep_file_sync(struct wrep_file *f, struct wrep_op *op)
{
	return sim_planted("fsync-without-commit") ? 0 : __real_wrep_file_sync(f, op);
}

WRAP(wrep_commit_error);
int __wrap_wrep_commit_error(const struct rlog_request *req, enum rlog_outcome outcome)
{
	if (outcome == RLOG_UNKNOWN && sim_planted("unknown-as-refused"))
		return -ENOSPC;
	return __real_wrep_commit_error(req, outcome);
}

WRAP(wrep_shm_spoil);
int __wrap_wrep_shm_spoil(struct wrep_file *shm)
{
	return sim_planted("stale-wal-index") ? 0 : __real_wrep_shm_spoil(shm);
}

WRAP(wrep_exclusive_released);
bool __wrap_wrep_exclusive_released(struct wrep_db *db)
{
	return __real_wrep_exclusive_released(db) || sim_planted("half-transaction");
}

static void forget_answer(struct wrep_op *op, int result)
{
}

WRAP(wrep_propose);
int __wrap_wrep_propose(struct wrep *w, struct wrep_db *db, const struct wrep_entry *e,
			int open_flags, struct wrep_op *op)
{
	struct wrep_entry unchecked;
	struct wrep_op *unheard;
	int rv;

	if (sim_planted("source-not-checked") && e->precondition.source_name[0]) {
		unchecked = *e;
		unchecked.precondition = (struct wrep_precondition){0};
		e = &unchecked;
	}
	if (sim_planted("excl-not-arbitrated"))
		open_flags &= ~O_EXCL;
	if (!sim_planted("name-before-commit") ||
	    (e->type != WREP_ENTRY_RENAME && e->type != WREP_ENTRY_UNLINK))
		return __real_wrep_propose(w, db, e, open_flags, op);
	unheard = sim_alloc(sizeof(*unheard));
	unheard->done = forget_answer;
	rv = __real_wrep_propose(w, db, e, open_flags, unheard);
	return rv == WREP_PENDING ? 0 : rv;
}

/* ---- delegations and forwarding ---- */

WRAP(wrep_claims_release);
void __wrap_wrep_claims_release(struct wrep_claims *c, uint64_t id)
{
	if (!sim_planted("delegation-kept"))
		__real_wrep_claims_release(c, id);
}

WRAP(wrep_claims_verdict);
void __wrap_wrep_claims_verdict(struct wrep_claims *c, const struct wrep_message *m)
{
	struct wrep_message changed = *m;

	sim_trace("verdict on id=%" PRIu64 ": flags=%#x holder=%08" PRIx64 " index=%" PRIu64, m->id,
		  m->flags, m->node, m->index);
	if (sim_planted("grant-before-catch-up") && (m->flags & WREP_VERDICT_GRANTED))
		changed.index = 0;
	__real_wrep_claims_verdict(c, &changed);
}

WRAP(wrep_claims_step);
struct wrep_claim_step __wrap_wrep_claims_step(struct wrep_claims *c, uint64_t id, bool is_writing)
{
	const struct wrep_claim_step step = __real_wrep_claims_step(c, id, is_writing);

	if (sim_planted("recall-ends-transaction") && step.state == WREP_CLAIM_RELEASING)
		__real_wrep_claims_release(c, id);
	return step;
}

WRAP(rlog_submit);
void __wrap_rlog_submit(struct rlog *log, struct rlog_request *req)
{
	req->single_term |= sim_planted("entry-not-resent");
	__real_rlog_submit(log, req);
}

/* ---- cluster locks ---- */

WRAP(wrep_lock);
int __wrap_wrep_lock(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	const int rv = __real_wrep_lock(w, r, op);

	return rv == WREP_AGAIN && r->command == WREP_LOCK_TRY && sim_planted("writer-not-parked")
		       ? -EAGAIN
		       : rv;
}

WRAP(wrep_wait_fresh);
int __wrap_wrep_wait_fresh(struct wrep *w, struct wrep_op *op)
{
	return sim_planted("stale-node-serves") ? 0 : __real_wrep_wait_fresh(w, op);
}

WRAP(wrep_wait_fresh_to_lock);
int __wrap_wrep_wait_fresh_to_lock(struct wrep *w, struct wrep_op *op)
{
	return sim_planted("stale-node-serves") ? 0 : __real_wrep_wait_fresh_to_lock(w, op);
}

WRAP(wrep_conn_veil);
int __wrap_wrep_conn_veil(struct wrep_conn *c, bool wal_mode)
{
	return sim_planted("veil-not-drawn") ? 0 : __real_wrep_conn_veil(c, wal_mode);
}

/* ---- regular files ---- */

WRAP(wrep_file_write);
int __wrap_wrep_file_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
			   struct wrep_op *op)
{
	op->appends &= !sim_planted("append-at-stale-size");
	return __real_wrep_file_write(f, buf, len, off, op);
}

WRAP(wrep_flock_claims_ask);
void __wrap_wrep_flock_claims_ask(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
				  uint64_t now_ms)
{
	c->is_local |= sim_planted("flock-on-one-node");
	__real_wrep_flock_claims_ask(all, c, now_ms);
}

/* ---- the page cache ---- */

WRAP(fsd_refill_read);
void __wrap_fsd_refill_read(struct fsd_refill *r, struct fsd_extent pages, pid_t tid)
{
	if (!sim_planted("refill-unnoticed") && !sim_planted("touch-drops-pages"))
		__real_fsd_refill_read(r, pages, tid);
}

/* ---- fresh reads ---- */

WRAP(wrep_gate_commit);
struct wrep_op *__wrap_wrep_gate_commit(struct wrep_db *db, struct wrep_op *op)
{
	return sim_planted("reader-not-awaited") ? op : __real_wrep_gate_commit(db, op);
}

WRAP(wrep_delegation_open_waits);
bool __wrap_wrep_delegation_open_waits(const struct wrep *w, uint64_t id)
{
	return !sim_planted("reader-not-registered") && __real_wrep_delegation_open_waits(w, id);
}

WRAP(wrep_dormant_enter);
bool __wrap_wrep_dormant_enter(struct wrep_db *db)
{
	if (__real_wrep_dormant_enter(db))
		return true;
	sim_count("lock attempts that met a dormant reader");
	return sim_planted("dormant-reader-serves");
}

WRAP(rlog_sync);
bool __wrap_rlog_sync(struct rlog *log, struct rlog_sync *sync)
{
	return sim_planted("lookup-not-caught-up") || __real_rlog_sync(log, sync);
}
