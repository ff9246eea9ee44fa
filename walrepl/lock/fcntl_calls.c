/* fcntl locks: who gets one, who waits, and for how long. See include/locks.h.
 *
 * In the good case a call meets no other lock, and is answered at once under the table's mutex. A call that meets another
 * application's lock fails or waits as in the kernel. The daemon's locks do not exist on a local disk, so a call that meets
 * only those waits, even with F_SETLK. The bytes show what SQLite intends:
 *
 *	intent   bytes                              waits for                    fails at once if
 *	WRITE    RESERVED; 120 of the -shm          the delegation               the holder's application is writing
 *	         SHARED and EXCLUSIVE in one call
 *	ALONE    EXCLUSIVE, of a WAL database       the other nodes' answers,    an application on another node is attached
 *	                                            then the delegation
 *	PASS     any other of a database;           the daemon, to unlock        -
 *	         121, 122 and 128 of the -shm
 *	RETRY    the rest of the -shm               nothing                      always: SQLite tries again by itself
 *
 * EXCLUSIVE also meets the readers of other nodes, and a reader their writers (bars.h).
 *
 * A call also fails if the applier waits for a lock of the caller's process, or for a long reader's SHARED lock.
 */
#include "base/io.h"
#include "base/report.h"
#include "db/files.h"
#include "db/permission.h"
#include "db/previous.h"
#include "db/shm.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "fresh/dormant.h"
#include "fresh/reader.h"
#include "fresh/stale.h"
#include "lock/bars.h"
#include "lock/fcntl_expected.h"
#include "lock/fcntl_holders.h"
#include "lock/fcntl_index.h"
#include "lock/fcntl_state.h"
#include "scope.h"
#include "sqlite/wal_index.h"
#include "strict_reads.h"
#include "txn/sender.h"
#include "txn/upload.h"
#include "txn/waits.h"

#define ASK_MS 5	/* between the attempts of a call that waits for the daemon */
#define SIGNALS_MS 20	/* between two looks for signals */
#define DAEMON_MS 2	/* the daemon's own F_OFD_SETLKW */
#define RELEASE_MS 500	/* for a RELEASE that may be on its way */
#define ANSWERS_MS 300	/* for the answers to USES */
#define GAVE_UP_MS 2000 /* a call so soon after one that has given up is its retry */
#define REPEAT_MS 400	/* longer than any sleep of SQLite before it takes a read mark again */
#define CHAIN_MAX 10	/* owners in a deadlock, as in Linux */

#define SHM_LAST_READER (WREP_SHM_READERS + WREP_SHM_READERS_COUNT - 1)

enum intent { RETRY, PASS, WRITE, ALONE };

/* What an attempt knows. */
struct attempt {
	struct wrep *w;
	struct wrep_lock_request *r;
	struct wrep_op *op;
	struct wrep_db *db; /* NULL: the file is local */
	bool is_shm;
	bool skips_pending;		 /* see strict_read_skips_pending() */
	const _Atomic uint64_t *changes; /* what ends its wait */
	uint64_t seen;			 /* their count, before it looked at anything */
};

/* ---- the table ----------------------------------------------------------------------------------- */

/* Does a connection that uses a -shm ask whether it is the only one? Newer versions of SQLite do before they try to leave WAL
 * mode. The daemon's connection does not count, because it makes way for that attempt. */
static bool asks_if_alone(const struct wrep_lock_holder *own, const struct wrep_lock_request *r)
{
	return r->command == WREP_LOCK_TEST && r->file->kind == WREP_SHM &&
	       r->lock.bytes.first == WREP_SHM_DEAD_MAN &&
	       r->lock.bytes.last == WREP_SHM_DEAD_MAN &&
	       wrep_lock_table_meets(own, F_WRLCK, r->lock.bytes);
}

/* The first other owner whose lock is in the request's way. For a call that locks, applications come before the daemon. */
static struct wrep_lock_holder *obstacle(struct wrep_locks *all, const struct wrep_lock_request *r)
	REQUIRES(all->lock)
{
	const struct wrep_locked_file *file = wrep_lock_table_file(&all->table, r->number);
	const struct wrep_lock_holder *own = wrep_lock_table_holder(file, &r->owner);
	struct wrep_lock_holder *daemon = NULL;

	WREP_EACH_HOLDER(h, file) {
		if (h == own || !wrep_lock_table_meets(h, r->lock.type, r->lock.bytes))
			continue;
		if (h->owner.is_daemon && asks_if_alone(own, r))
			continue;
		if (!h->owner.is_daemon || r->command == WREP_LOCK_TEST)
			return h;
		daemon = h;
	}
	return daemon;
}

/* ---- calls that wait ----------------------------------------------------------------------------- */

static uint64_t waited_ms(const struct attempt *a)
{
	return a->op->request ? wrep_now_ms() - a->op->request->arrived_ms : UINT64_MAX;
}

/* Puts the request on the waiting list, so that changes of the file's locks wake it. */
static void enlist(const struct attempt *a, bool is_blocked) REQUIRES(a->w->locks->lock)
{
	struct wrep_locks *all = a->w->locks;
	struct wrep_lock_request *r = a->r;

	r->wait.is_blocked = is_blocked;
	if (r->wait.is_listed)
		return;
	r->wait.is_listed = true;
	r->wait.ticket = ++all->last_ticket;
	LIST_INSERT_HEAD(&all->waiting, r, wait.link);
}

static void unlist(struct wrep_lock_request *r)
{
	if (r->wait.is_listed)
		LIST_REMOVE(r, wait.link);
	r->wait.is_listed = false;
}

/* Parks the request until a change, or for `within_ms`. -EINTR after a signal; -ENOLCK or -EAGAIN if it cannot wait. */
static int wait_for_change(const struct attempt *a, unsigned within_ms)
{
	struct wrep_lock_request *r = a->r;
	struct wrep_request *request = a->op->request;
	const bool blocks = r->command == WREP_LOCK_WAIT && !r->owner.is_daemon;
	const uint64_t waited = waited_ms(a);

	if (!request || wrep_closing(a->w))
		return blocks ? -ENOLCK : -EAGAIN;
	if (waited >= r->wait.signals_ms + SIGNALS_MS) {
		r->wait.signals_ms = waited;
		if (request->has_signal(request))
			return -EINTR;
	}
	r->wait.was_parked = true;
	return wrep_wait_change(a->op, a->changes, a->seen, within_ms);
}

/* Would the request close a circle of owners that wait for each other? */
static bool deadlocks(struct wrep_locks *all, const struct wrep_lock_request *r,
		      const struct wrep_lock_holder *holder) REQUIRES(all->lock)
{
	for (unsigned i = 0; i <= CHAIN_MAX && holder && !holder->is_ofd; i++) {
		const struct wrep_lock_request *other;

		if (holder->owner.id == r->owner.id)
			return true;
		LIST_FOREACH(other, &all->waiting, wait.link)
			if (other->owner.id == holder->owner.id && other->wait.is_blocked &&
			    other->command == WREP_LOCK_WAIT)
				break;
		holder = other ? obstacle(all, other) : NULL;
	}
	return false;
}

/* Decides a call that another application's lock blocks. WREP_AGAIN: it is to wait; else -EAGAIN or -EDEADLK. */
static int meet_application(const struct attempt *a, struct wrep_lock_holder *holder)
	REQUIRES(a->w->locks->lock)
{
	const struct wrep_lock_request *r = a->r;

	if (r->owner.is_daemon) {
		if (r->command != WREP_LOCK_WAIT || waited_ms(a) >= DAEMON_MS)
			return -EAGAIN;
	} else if (r->command == WREP_LOCK_WAIT) {
		if (deadlocks(a->w->locks, r, holder))
			return -EDEADLK;
	} else if (!holder->may_end || waited_ms(a) >= RELEASE_MS) {
		holder->may_end = false; /* the descriptor was not the last */
		return -EAGAIN;
	}
	enlist(a, true);
	return WREP_AGAIN;
}

/* ---- calls that meet the daemon ------------------------------------------------------------------ */

/* Classifies a lock call on the -shm. A reader that recovers the wal-index takes the writers' byte
 * too, but holds no other lock of the -shm then, and nor does a writer of an SQLite with blocking
 * locks. That writer blocks or repeats its call, whereas the reader next locks another byte. */
static enum intent intent_of_shm(const struct attempt *a)
{
	const struct wrep_bytes of_writers = {WREP_WAL_CHECKPOINT_BYTE, SHM_LAST_READER};
	const struct wrep_lock_request *r = a->r;
	const uint64_t first = r->lock.bytes.first;
	struct wrep_locks *all = a->w->locks;
	struct wrep_lock_holder *own;
	bool repeats;

	if (r->command == WREP_LOCK_WAIT && wrep_lock_covers(&r->lock, WREP_SHM_WRITE))
		return WRITE;
	if (r->lock.type == F_RDLCK)
		return first == WREP_WAL_RECOVER_BYTE || first == WREP_SHM_DEAD_MAN ? PASS : RETRY;
	if (first == WREP_WAL_CHECKPOINT_BYTE)
		return PASS;
	LOCK_SCOPE(all->lock);
	own = wrep_lock_table_holder(wrep_lock_table_file(&all->table, r->number), &r->owner);
	if (!own)
		return RETRY;
	if (first != WREP_SHM_WRITE) /* behind the write lock, the daemon reads only for a moment */
		return wrep_lock_table_meets(own, F_RDLCK, WREP_BYTE(WREP_SHM_WRITE)) ? PASS
										      : RETRY;
	repeats = own->tried_to_write || r->wait.has_wished;
	own->tried_to_write = true;
	return repeats || wrep_lock_table_meets(own, F_WRLCK, of_writers) ? WRITE : RETRY;
}

/* Is a call for EXCLUSIVE its owner's first lock, on a node that can get the delegation? The VFS unix-excl takes no other, so
 * it meets neither the write fence nor a bar. */
static bool locks_all_at_once(const struct attempt *a)
{
	const struct wrep_lock_request *r = a->r;
	const struct wrep_lock_holder *own;

	if (!wrep_bar_is_needed(a->db, r) || !wrep_writers_may_begin(a->w))
		return false;
	LOCK_SCOPE(a->w->locks->lock);
	own = wrep_lock_table_holder(wrep_lock_table_file(&a->w->locks->table, r->number),
				     &r->owner);
	return !wrep_lock_table_meets(own, F_WRLCK, WREP_SHARED_RANGE);
}

static enum intent intent_of(const struct attempt *a)
{
	const struct wrep_lock_request *r = a->r;

	if (r->owner.is_daemon || r->command == WREP_LOCK_TEST || r->lock.type == F_UNLCK)
		return RETRY;
	if (a->is_shm)
		return intent_of_shm(a);
	if (wrep_lock_covers(&r->lock, WREP_RESERVED_BYTE)) /* even a read lock keeps writers out */
		return WRITE;
	if (r->lock.type == F_RDLCK || !a->db || !wrep_lock_covers(&r->lock, WREP_SHARED_FIRST))
		return PASS;
	const bool is_first_lock = locks_all_at_once(a);
	LOCK_SCOPE(a->db->lock);
	return a->db->local.wal_mode ? ALONE : is_first_lock ? WRITE : PASS;
}

/* Does the applier wait for the caller's process, or for a reader that is not about to leave? SQLite holds a mutex during the
 * call, so the process's other threads cannot release their locks either, on the database or on its -shm. That a database lags
 * proves nothing by itself: the applier notes a transaction only after it has let the readers in. */
static bool holds_up_applier(const struct attempt *a)
{
	const uint64_t before_ms = wrep_now_ms() - WREP_SHORT_MS;
	struct wrep_locks *all = a->w->locks;
	uint64_t numbers[2];
	bool readers_count;

	if (!a->db)
		return false;
	pthread_mutex_lock(&a->db->lock);
	readers_count = !a->is_shm && wrep_db_lags(a->db);
	numbers[0] = wrep_locks_number_of(a->db, WREP_DB);
	numbers[1] = wrep_locks_number_of(a->db, WREP_SHM);
	pthread_mutex_unlock(&a->db->lock);
	LOCK_SCOPE(all->lock);
	for (int i = 0; i < 2; i++) {
		const struct wrep_locked_file *file = wrep_lock_table_file(&all->table, numbers[i]);

		WREP_EACH_HOLDER(h, file) {
			const struct wrep_range *shared =
				wrep_lock_table_meets(h, F_WRLCK, WREP_SHARED_RANGE);
			const bool stays = readers_count && shared && shared->since_ms <= before_ms;

			if (h->blocks_applier && (h->owner.id == a->r->owner.id || stays))
				return true;
		}
	}
	return false;
}

static bool blocks_applier_anywhere(const struct attempt *a) REQUIRES(a->w->locks->lock)
{
	const struct wrep_lock_request *r = a->r;

	for (const struct wrep_locked_file *f = a->w->locks->table.files; f; f = f->hh.next)
		WREP_EACH_HOLDER(h, f)
			if (h->blocks_applier && f->number != r->number &&
			    (h->owner.id == r->owner.id ||
			     (h->process && h->process == r->lock.process)))
				return true;
	return false;
}

/* With strict reads: does the daemon keep new readers out of the database, while the caller's process blocks the applier on
 * another one? A commit over both may then wait for that process, which never gets in. SQLite's busy handler counts only its
 * own sleeps, so a wait here would multiply the time of the deadlock. */
static bool may_deadlock_at_bar(const struct attempt *a)
{
	bool is_barred;

	if (!a->w->config.strict_reads || !a->db)
		return false;
	pthread_mutex_lock(&a->db->lock);
	is_barred = wrep_db_is_barred(a->db);
	pthread_mutex_unlock(&a->db->lock);
	LOCK_SCOPE(a->w->locks->lock);
	return is_barred && blocks_applier_anywhere(a);
}

/* Must a writer wait for the right to write although the fence is open? Else one that never pauses could outrun a recall. */
static bool lacks_right(const struct attempt *a, enum intent intent)
{
	const struct wrep_lock *lock = &a->r->lock;

	if (intent != WRITE || !a->db || lock->bytes.first != lock->bytes.last ||
	    wrep_db_may_begin(a->db))
		return false;
	if (wrep_db_may_go_on(a->db) && holds_up_applier(a))
		return false;
	LOCK_SCOPE(a->db->lock);
	return a->db->conn || wrep_db_holds_database(a->db);
}

/* Has F_SETLK waited for `limit_ms`? SQLite's busy handler counts only its own sleeps, so the retries do not wait again. */
static bool gives_up(const struct attempt *a, unsigned limit_ms)
{
	const uint64_t now_ms = wrep_now_ms();
	bool is_retry;

	if (!a->db)
		return waited_ms(a) >= limit_ms;
	LOCK_SCOPE(a->db->lock);
	is_retry = now_ms < a->db->extra->retries_until_ms[a->is_shm];
	if (waited_ms(a) < (is_retry ? WREP_SHORT_MS : limit_ms))
		return false;
	if (!is_retry || a->r->wait.has_wished)
		wrep_db_extra(a->db)->retries_until_ms[a->is_shm] = now_ms + GAVE_UP_MS;
	return true;
}

/* Lets the next writer wait for the full time again. Call it when a writer has got its lock. */
static void end_retries(const struct attempt *a)
{
	LOCK_SCOPE(a->db->lock);
	if (a->db->extra->retries_until_ms[a->is_shm])
		wrep_db_extra(a->db)->retries_until_ms[a->is_shm] = 0;
}

/* Asks for the right to write. False: it will not come soon. */
static bool ask_for_right(const struct attempt *a)
{
	const struct wrep_config *config = &a->w->config;
	struct wrep_lock_wait *wait = &a->r->wait;
	struct wrep *w = a->w;

	if (a->db && !wait->has_wished) {
		LOCK_SCOPE(a->db->lock);
		wait->version = a->db->local.version;
	}
	wait->has_wished = true;
	if (a->db)
		wrep_delegation_wish(w, a->db->id, WREP_WISH_REQUEST);
	if (wrep_writers_may_begin(w))
		return wrep_stale_expects_leader(w);
	if (!config->follow_writer && !w->up->leads(w))
		return false;
	if (!wait->was_parked) /* only the `waits` thread may ask the host */
		return true;
	/* The host is asked even without a majority, so that it can report why the writer waits. */
	return config->host.ask_for_leadership &&
	       config->host.ask_for_leadership(config->host_ctx) &&
	       (!wrep_delegating(w) || wrep_delegations_standing(w) != WREP_WRITERS_GO_ON);
}

static void ask_holder(const struct attempt *a)
{
	struct wrep_delegation_status status;

	wrep_delegation_describe(a->w, a->db->id, &status);
	if (status.holder && status.holder != a->w->node_id)
		wrep_locks_ask(a->db, status.holder, WREP_ASK_WRITES, a->r);
}

/* A reader that another node's bar keeps out for long asks for the delegation, as a writer would if it got so far. The recall
 * makes the holder prove its health (apply/witness.h), and the bar ends with a revocation. */
static void challenge_bar(const struct attempt *a)
{
	const struct wrep_lock_request *r = a->r;

	if (a->db && r->wait.bar && r->lock.type == F_RDLCK &&
	    (r->wait.is_refused || waited_ms(a) >= WREP_BAR_PATIENCE_MS))
		wrep_delegation_wish(a->w, a->db->id, WREP_WISH_REQUEST);
}

/* Decides a call that only the daemon's locks block. WREP_AGAIN: it is parked; else -errno. */
static int meet_daemon(const struct attempt *a, enum intent intent)
{
	const unsigned limit_ms = a->w->config.log.commit_timeout_ms;
	const bool blocks = a->r->command == WREP_LOCK_WAIT;
	const bool may_come = intent == PASS || intent == RETRY
				      ? !a->r->wait.bar || wrep_stale_expects_leader(a->w)
				      : ask_for_right(a);

	challenge_bar(a);
	if (holds_up_applier(a) && (!blocks || intent == WRITE))
		return blocks ? -EDEADLK : -EAGAIN;
	if (!blocks && (!may_come || a->r->wait.is_refused || may_deadlock_at_bar(a) ||
			gives_up(a, limit_ms ? limit_ms : RLOG_COMMIT_TIMEOUT_MS)))
		return -EAGAIN;
	if (!blocks && intent == WRITE && a->db)
		ask_holder(a);
	return wait_for_change(a, ASK_MS);
}

/* Do the files lack commits that wait for space? The right to write needs them, so a close must not wait for it. */
static bool lags_for_space(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	return wrep_db_lags(db) && wrep_has_no_space(db->w);
}

/* Asks the other nodes whether they use a WAL database; 0: none does. SQLite takes EXCLUSIVE to leave WAL mode, and tries it at
 * every close. Only a connection that is alone in the cluster gets it, so a reader's close takes no needed delegation. */
static int await_answers(const struct attempt *a)
{
	struct wrep_lock_wait *wait = &a->r->wait;
	uint64_t nodes[RLOG_MEMBERS_MAX] = {0};

	if (!wait->has_asked) {
		if (!wrep_writers_may_begin(a->w) || lags_for_space(a->db))
			return -EAGAIN;
		wait->has_asked = true;
		wait->asked = wrep_delegating(a->w)
				      ? wrep_delegation_readers_of(a->w, a->db->id, nodes)
				      : 0;
		pthread_mutex_lock(&a->w->locks->lock);
		enlist(a, false);
		pthread_mutex_unlock(&a->w->locks->lock);
		for (unsigned i = 0; i < wait->asked; i++)
			wrep_locks_ask(a->db, nodes[i], WREP_ASK_USES, a->r);
	}
	if (wait->is_refused)
		return -EAGAIN;
	if (wait->noes >= wait->asked)
		return 0;
	return gives_up(a, ANSWERS_MS) ? -EAGAIN : wait_for_change(a, SIGNALS_MS);
}

/* May this node write `db`, with all commits applied? The delegation can come before the last holder's commits are applied. */
static bool shows_all_commits(struct wrep_db *db)
{
	if (!wrep_db_may_begin(db))
		return false;
	LOCK_SCOPE(db->lock);
	return !wrep_db_lags(db);
}

/* Must a call for EXCLUSIVE wait for the readers of other nodes, or fail? One that also begins to write waits for their
 * writers first. */
static bool meets_readers(const struct attempt *a, enum intent intent)
{
	if (!a->db || a->is_shm || !wrep_bar_is_needed(a->db, a->r))
		return false;
	pthread_mutex_lock(&a->w->locks->lock);
	enlist(a, false);
	pthread_mutex_unlock(&a->w->locks->lock);
	return (intent == WRITE && !shows_all_commits(a->db)) ||
	       wrep_bar_awaits_readers(a->db, a->r);
}

static uint64_t shown_version(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	return db->local.version;
}

/* ---- a call -------------------------------------------------------------------------------------- */

enum outcome { DECIDED, MEETS_APPLICATION, MEETS_DAEMON };

static void report(struct wrep_lock_request *r, const struct wrep_lock_holder *holder)
{
	const struct wrep_range *range = wrep_lock_table_meets(holder, r->lock.type, r->lock.bytes);

	r->found =
		(struct wrep_lock){range->type, range->bytes, holder->is_ofd ? 0 : holder->process};
}

/* Sets `blocks_applier` on the holders of a lock that the daemon waits for, and wakes the waiting calls, which may be the
 * cause. The daemon does without a read mark or a checkpoint of its own, and a writer's lock is released in any case. */
static void note_blockers(const struct attempt *a) REQUIRES(a->w->locks->lock)
{
	const struct wrep_lock_request *r = a->r;
	const struct wrep_locked_file *file = wrep_lock_table_file(&a->w->locks->table, r->number);
	const uint64_t needed = a->is_shm ? WREP_WAL_RECOVER_BYTE : WREP_SHARED_FIRST;

	if (r->lock.type == F_WRLCK && !wrep_lock_covers(&r->lock, needed))
		return;
	WREP_EACH_HOLDER(h, file)
		if (!h->owner.is_daemon && wrep_lock_table_meets(h, r->lock.type, r->lock.bytes))
			h->blocks_applier = true;
	wrep_locks_wake(a->w, r->number, true);
}

/* Takes the lock if no other is in the way. `is_barred` blocks it like a lock of the daemon. DECIDED: `*rc` is the answer. */
static enum outcome try_table(const struct attempt *a, enum intent intent, bool is_barred, int *rc)
{
	struct wrep_locks *all = a->w->locks;
	struct wrep_lock_request *r = a->r;
	const bool may_meet_bar = a->db && !a->is_shm;
	uint64_t shown = may_meet_bar ? shown_version(a->db) : 0;
	struct wrep_lock_holder *holder;

	LOCK_SCOPE(all->lock);
	/* A commit over several databases may wait for the caller's process, so that a bar's version never comes. For strict reads,
	 * see may_deadlock_at_bar(). */
	if (r->wait.bar && !a->w->config.strict_reads && blocks_applier_anywhere(a))
		shown = UINT64_MAX;
	is_barred |= may_meet_bar && wrep_bar_keeps_out(a->db, r, shown);
	holder = obstacle(all, r);
	if (holder && r->owner.is_daemon)
		note_blockers(a);
	if (holder && r->command == WREP_LOCK_TEST)
		report(r, holder);
	if (holder && !holder->owner.is_daemon) {
		wrep_holders_block_call(a->w, r);
		*rc = meet_application(a, holder);
		return *rc == WREP_AGAIN ? MEETS_APPLICATION : DECIDED;
	}
	if (holder && intent == RETRY && (r->command != WREP_LOCK_WAIT || r->owner.is_daemon)) {
		*rc = -EAGAIN;
		return DECIDED;
	}
	if (holder || is_barred) {
		enlist(a, false);
		return MEETS_DAEMON;
	}
	*rc = 0;
	unlist(r);
	if (r->command == WREP_LOCK_TEST || r->is_dry)
		return DECIDED;
	*rc = wrep_lock_table_set(&all->table, r->number, &r->owner, &r->lock,
				  a->op->request ? a->op->request->wait.attempt_ms : wrep_now_ms());
	wrep_locks_wake(a->w, r->number, r->owner.is_daemon);
	return DECIDED;
}

/* With strict reads: does a transaction begin with the SHARED lock? Some ports of SQLite only test the PENDING byte, so the host
 * has not made them wait for the node to be fresh. */
static bool strict_read_skips_pending(struct wrep *w, const struct wrep_lock_request *r)
{
	const struct wrep_bytes of_readers = {WREP_PENDING_BYTE, WREP_SHARED_FIRST};
	const struct wrep_lock_holder *own;

	if (!w->config.strict_reads || r->owner.is_daemon || r->lease ||
	    r->command != WREP_LOCK_TRY || r->lock.type != F_RDLCK ||
	    r->lock.bytes.first != WREP_SHARED_FIRST)
		return false;
	LOCK_SCOPE(w->locks->lock);
	own = wrep_lock_table_holder(wrep_lock_table_file(&w->locks->table, r->number), &r->owner);
	return !wrep_lock_table_meets(own, F_WRLCK, of_readers);
}

/* With strict reads: releases the read lock just taken, with -EAGAIN, if the database may be out of date; else 0. The node
 * may have been fresh only because it kept new readers out, and the applier shuts the database, or declares it stale, before it ends that.
 * The process that the applier waits for is refused too: its call may begin a new transaction on another connection.
 * A read mark must not come after the end of the lease, because the veils would have missed it. */
static int confirm_strict_read(const struct attempt *a)
{
	const struct wrep_lock_request *r = a->r;
	const struct wrep_lock unlock = {F_UNLCK, r->lock.bytes, 0};
	const bool is_pending =
		r->lock.bytes.first == WREP_PENDING_BYTE && r->lock.bytes.last == WREP_PENDING_BYTE;
	const bool is_late_mark = a->is_shm &&
				  wrep_lock_begins_read(r->file, r->lock.bytes.first) &&
				  !wrep_stale_has_lease(a->w);
	bool is_current, may_pass_bar;

	if (!a->w->config.strict_reads || !a->db || r->owner.is_daemon || r->is_dry ||
	    r->command != WREP_LOCK_TRY || r->lock.type != F_RDLCK ||
	    !(is_pending || a->skips_pending || is_late_mark))
		return 0;
	pthread_mutex_lock(&a->db->lock);
	is_current = wrep_db_is_current(a->db) && !is_late_mark;
	may_pass_bar = a->skips_pending && wrep_db_lag_counts(a->db) &&
		       (!a->db->local.wal_mode || wrep_db_is_barred(a->db));
	may_pass_bar |= wrep_reader_is_shut(a->db) && !a->db->local.wal_mode;
	pthread_mutex_unlock(&a->db->lock);
	if (is_current || !(may_pass_bar || wrep_stale_now(a->w)))
		return 0;
	LOCK_SCOPE(a->w->locks->lock);
	wrep_lock_table_set(&a->w->locks->table, r->number, &r->owner, &unlock, wrep_now_ms());
	wrep_locks_wake(a->w, r->number, false);
	return -EAGAIN;
}

/* Would the call begin a transaction on a database that is shut (fresh/reader.h), or on an uncommitted copy? A writer that starts
 * the -wal over takes a new read mark, but it is in its transaction, which has to end. */
static bool finds_shut(const struct attempt *a)
{
	const struct wrep_bytes marks = {WREP_SHM_READERS, SHM_LAST_READER};
	const struct wrep_lock_request *r = a->r;
	const struct wrep_lock_holder *own;
	bool is_shut;

	if (!a->w->config.strict_reads || !a->db || r->owner.is_daemon ||
	    r->command == WREP_LOCK_TEST || r->lock.type != F_RDLCK ||
	    !(a->skips_pending || wrep_lock_begins_read(r->file, r->lock.bytes.first)))
		return false;
	pthread_mutex_lock(&a->db->lock);
	is_shut = wrep_reader_is_shut(a->db) && (a->is_shm || !a->db->local.wal_mode);
	is_shut |= !a->is_shm && wrep_upload_keeps_out(a->db, r->owner.handle);
	pthread_mutex_unlock(&a->db->lock);
	if (!is_shut || !a->is_shm)
		return is_shut;
	LOCK_SCOPE(a->w->locks->lock);
	own = wrep_lock_table_holder(wrep_lock_table_file(&a->w->locks->table, r->number),
				     &r->owner);
	return !wrep_lock_table_meets(own, F_RDLCK, WREP_BYTE(WREP_SHM_WRITE)) ||
	       wrep_lock_table_meets(own, F_WRLCK, marks);
}

/* Is the call a reader's first step towards a recovery? It takes the write lock for that: see intent_of_shm(). */
static bool prepares_recovery(const struct attempt *a, enum intent intent)
{
	const struct wrep_lock_request *r = a->r;

	if (intent != RETRY || r->lock.type != F_WRLCK || r->lock.bytes.first != WREP_SHM_WRITE)
		return false;
	LOCK_SCOPE(a->w->locks->lock);
	return wrep_lock_table_holder(wrep_lock_table_file(&a->w->locks->table, r->number),
				      &r->owner);
}

/* Would the call end a veil (fresh/veil.h), by a recovery or a restart of the -wal? A reader that may not write only tests the write
 * lock, and fails if that is free. A reader that has seen the veil just before it went is refused too, so that it
 * looks again. */
static bool meets_veil(const struct attempt *a, enum intent intent)
{
	const struct wrep_lock *lock = &a->r->lock;
	const bool recovers =
		lock->type == F_WRLCK && wrep_lock_covers(lock, WREP_WAL_RECOVER_BYTE);
	const bool restarts = lock->type == F_WRLCK && lock->bytes.first == WREP_SHM_READERS + 1 &&
			      lock->bytes.last == SHM_LAST_READER;
	const bool tests = lock->type == F_RDLCK && lock->bytes.first == WREP_SHM_WRITE;
	struct wrep_wal_index_head head;

	if (!a->is_shm || !a->db || a->r->owner.is_daemon || a->r->command != WREP_LOCK_TRY ||
	    !(recovers || restarts || tests || prepares_recovery(a, intent)))
		return false;
	LOCK_SCOPE(a->db->lock);
	if (a->db->extra->veil != WREP_UNVEILED)
		return a->db->extra->veil == WREP_VEILED;
	return !restarts && a->db->files[WREP_SHM] &&
	       wrep_shm_read_head(a->db->files[WREP_SHM], &head) && wrep_wal_index_is_valid(&head);
}

/* Does the call begin a transaction that has to wait for this stale node? In WAL mode SQLite begins again if a commit was applied
 * meanwhile. That attempt does not wait, or a busy writer elsewhere would starve it. */
static bool awaits_commits(const struct attempt *a)
{
	const struct wrep_bytes of_transactions = {WREP_SHM_WRITE, SHM_LAST_READER};
	struct wrep_lock_request *r = a->r;
	const uint64_t byte = r->lock.bytes.first;
	struct wrep_lock_holder *own;
	uint64_t version;
	bool waits;

	if (!a->db || !a->op->request || r->owner.is_daemon || r->is_dry ||
	    r->command != WREP_LOCK_TRY || r->lock.type != F_RDLCK || r->lock.bytes.last != byte ||
	    (a->is_shm ? byte < WREP_SHM_READERS || byte > SHM_LAST_READER
		       : byte != WREP_PENDING_BYTE))
		return false;
	waits = !shows_all_commits(a->db) &&
		wrep_stale_delays(a->db, a->op->request->arrived_ms, r->wait.was_delayed,
				  &r->wait.awaited) &&
		!holds_up_applier(a);
	if (!waits && !a->is_shm)
		return false;
	pthread_mutex_lock(&a->db->lock);
	version = a->db->local.version;
	pthread_mutex_unlock(&a->db->lock);
	if (!r->wait.was_parked)
		r->wait.version = version;
	LOCK_SCOPE(a->w->locks->lock);
	own = wrep_lock_table_holder(wrep_lock_table_file(&a->w->locks->table, r->number),
				     &r->owner);
	waits = waits && !blocks_applier_anywhere(a);
	if (own && a->is_shm) {
		waits &= a->op->request->arrived_ms >= own->repeats_until_ms &&
			 !wrep_lock_table_meets(own, F_WRLCK, of_transactions);
		own->repeats_until_ms = !waits && r->wait.was_delayed && version != r->wait.version
						? wrep_now_ms() + REPEAT_MS
						: 0;
	}
	r->wait.was_delayed |= waits;
	return waits;
}

/* Does the call begin a transaction that is expected to write, and has to wait for a handover? */
static bool awaits_turn(const struct attempt *a)
{
	const struct wrep_lock_request *r = a->r;
	bool may_wait;

	if (!a->is_shm || !a->db || r->owner.is_daemon || r->command != WREP_LOCK_TRY ||
	    !wrep_delegating(a->w) || !wrep_expected_observe(a->db, r))
		return false;
	may_wait = waited_ms(a) < WREP_SHORT_MS && !r->wait.is_refused &&
		   wrep_writers_may_begin(a->w) && !holds_up_applier(a);
	pthread_mutex_lock(&a->w->locks->lock);
	may_wait = may_wait && !blocks_applier_anywhere(a);
	enlist(a, true);
	pthread_mutex_unlock(&a->w->locks->lock);
	if (!wrep_expected_awaits_turn(a->db, r, may_wait))
		return false;
	if (!r->wait.was_parked)
		ask_holder(a);
	return true;
}

static int decide(const struct attempt *a)
{
	const enum intent intent = intent_of(a);
	const struct wrep_lock_request *r = a->r;
	const bool asks = intent == ALONE && r->command == WREP_LOCK_TRY;
	const bool may_have_company =
		asks && (!r->wait.has_asked || r->wait.is_refused || r->wait.noes < r->wait.asked);
	const bool has_readers = !may_have_company && meets_readers(a, intent);
	enum outcome outcome;
	int rc = 0;

	if (meets_veil(a, intent))
		return -EAGAIN;
	if (has_readers &&
	    intent != ALONE) /* even if a local reader is in the way: PENDING stays */
		return meet_daemon(a, intent);
	outcome = try_table(a, intent, may_have_company || has_readers || lacks_right(a, intent),
			    &rc);
	if (outcome == MEETS_DAEMON && may_have_company) {
		rc = await_answers(a);
		if (rc)
			return rc;
		outcome = try_table(a, intent, meets_readers(a, intent), &rc);
	}
	if (outcome == MEETS_DAEMON)
		return meet_daemon(a, intent);
	if (outcome == MEETS_APPLICATION)
		return wait_for_change(a, r->owner.is_daemon ? DAEMON_MS : SIGNALS_MS);
	if (!rc && intent == WRITE && a->db && !r->is_dry)
		end_retries(a);
	return rc ? rc : confirm_strict_read(a);
}

/* Does the call begin a read, or a checkpoint? That takes no read mark, and a program may copy the database file after it. */
static bool needs_all_commits(const struct attempt *a)
{
	const struct wrep_lock_request *r = a->r;
	const struct wrep_bytes bytes = r->lock.bytes;

	if (!a->db || r->owner.is_daemon || r->command == WREP_LOCK_TEST)
		return false;
	if (r->lock.type == F_RDLCK)
		return a->skips_pending || wrep_lock_begins_read(r->file, bytes.first);
	return a->is_shm && r->lock.type == F_WRLCK && bytes.first == WREP_WAL_CHECKPOINT_BYTE &&
	       bytes.last == WREP_WAL_CHECKPOINT_BYTE;
}

/* As decide(), but such a call first waits until this node is no dormant reader of the database. A stale node refuses only a
 * lock of the -shm at once: SQLite asks again for a read mark, but not for SHARED without a busy timeout. */
static int decide_awake(const struct attempt *a)
{
	const struct wrep_lock_request *r = a->r;
	struct attempt waking = *a;
	bool blocks_applier;
	int rc;

	if (!needs_all_commits(a))
		return decide(a);
	waking.changes = wrep_dormant_steps(a->w);
	waking.seen = *waking.changes;
	rc = wrep_dormant_enter(a->db) ? decide(a) : WREP_PENDING;
	wrep_dormant_leave(a->db);
	if (rc != WREP_PENDING)
		return rc;
	pthread_mutex_lock(&a->w->locks->lock);
	blocks_applier = blocks_applier_anywhere(a);
	pthread_mutex_unlock(&a->w->locks->lock);
	if (r->command == WREP_LOCK_TRY &&
	    (blocks_applier || holds_up_applier(a) || (a->is_shm && wrep_stale_now(a->w)) ||
	     gives_up(a, wrep_commit_timeout_ms(a->w))))
		return -EAGAIN;
	return wait_for_change(&waking, SIGNALS_MS);
}

/* Tells the file's write delegation whether SQLite will sleep and try again. It does so after a lock, too, if its snapshot
 * is outdated. */
static void end_wish(const struct attempt *a, int result)
{
	bool fails = result != 0;

	pthread_mutex_lock(&a->db->lock);
	fails |= a->is_shm && a->db->local.version != a->r->wait.version;
	pthread_mutex_unlock(&a->db->lock);
	wrep_delegation_wish(a->w, a->db->id, fails ? WREP_WISH_FAILED : WREP_WISH_SERVED);
}

/* Notes an application's new lock on the database, under which it may cache pages: see is_unread() in apply/apply.c. */
static void note_reader(const struct attempt *a)
{
	const struct wrep_lock_request *r = a->r;

	if (!a->db || a->is_shm || r->owner.is_daemon || r->lock.type == F_UNLCK ||
	    !wrep_lock_covers(&r->lock, WREP_SHARED_FIRST))
		return;
	LOCK_SCOPE(a->db->lock);
	if (!wrep_db_is_plain(a->db))
		wrep_db_extra(a->db)->locked_version = a->db->state.version + 1;
}

static int make_attempt(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	const struct wrep_file *f = wrep_file_now(r->file);
	const struct attempt a = {.w = w,
				  .r = r,
				  .op = op,
				  .db = f->kind == WREP_DB || f->kind == WREP_SHM ? f->db : NULL,
				  .is_shm = f->kind == WREP_SHM,
				  .skips_pending =
					  f->kind == WREP_DB && strict_read_skips_pending(w, r),
				  .changes = &r->wait.changes,
				  .seen = r->wait.changes};
	int rc = a.skips_pending ? wrep_wait_fresh_to_lock(w, op) : 0;

	if (rc)
		return rc;
	if (finds_shut(&a))
		return r->command == WREP_LOCK_WAIT ? wait_for_change(&a, SIGNALS_MS) : -EAGAIN;
	rc = awaits_commits(&a) ? wait_for_change(&a, 1)
	     : awaits_turn(&a)	? wait_for_change(&a, ASK_MS)
				: decide_awake(&a);
	if (!rc && r->command != WREP_LOCK_TEST && !r->is_dry) {
		note_reader(&a);
		if (a.is_shm && a.db)
			wrep_index_tend(a.db, r);
		wrep_locks_tell_exclusive(w, r->number, &r->lock);
	}
	if (rc != WREP_AGAIN && r->wait.has_wished && a.db)
		end_wish(&a, rc);
	return rc == -EAGAIN && r->owner.is_daemon && r->command == WREP_LOCK_WAIT ? -EBUSY : rc;
}

int wrep_lock(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	if (r->lock.bytes.first > r->lock.bytes.last || r->lock.bytes.last > INT64_MAX)
		return -EINVAL;
	if (r->lock.type == F_UNLCK && r->file->kind == WREP_SHM)
		wrep_previous_spoil(r->file->db);
	const int rc = make_attempt(w, r, op);

	wrep_lock_waits_note(w, r, rc);
	return rc;
}

void wrep_lock_end(struct wrep *w, struct wrep_lock_request *r)
{
	if (!r->wait.is_listed) /* only the request's own attempts change that */
		return;
	pthread_mutex_lock(&w->locks->lock);
	unlist(r);
	pthread_mutex_unlock(&w->locks->lock);
	if (r->wait.bar)
		wrep_bars_review(w, r->number);
}
