/* fcntl locks: who gets one, who waits, and for how long. See include/locks.h.
 *
 * In the good case a call meets no other lock, and is answered at once under the table's mutex. A call that meets another
 * application's lock fails or waits as in the kernel. The daemon's locks do not exist on a local disk, so a call that meets
 * only those waits, even with F_SETLK. The bytes show what SQLite intends:
 *
 *	intent   bytes                              waits for                    fails at once if
 *	WRITE    RESERVED; 120 of the -shm          the delegation               the holder's application is writing
 *	ALONE    EXCLUSIVE, of a WAL database       the other nodes' answers,    an application on another node is attached
 *	                                            then the delegation
 *	PASS     any other of a database;           the daemon, to unlock        -
 *	         121, 122 and 128 of the -shm
 *	RETRY    the rest of the -shm               nothing                      always: SQLite tries again by itself
 *
 * A call also fails if the applier needs the database to itself, and the caller's own SHARED lock or a long reader's is in
 * the way. On a local disk, that call would have met the other writer.
 *
 * A waiting call asks other nodes directly, by notes that may be lost. An answer describes a moment during the call, so a
 * refusal is one that a local disk could have given. No commit depends on these notes.
 *
 *	0     1        2            10       14
 *	kind  answer   database ID  ticket
 */
#include "file/lock_calls.h"

#include <assert.h>
#include <stdlib.h>
#include "base/io.h"
#include "bytes.h"
#include "db/db.h"
#include "db/permission.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "file/lock_table.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/wal_index.h"
#include "txn/waits.h"

#define SHORT_MS 20	/* a transaction up to this age is waited for */
#define ASK_MS 5	/* between the attempts of a call that waits for the daemon */
#define SIGNALS_MS 20	/* between two looks for signals */
#define DAEMON_MS 2	/* the daemon's own F_OFD_SETLKW */
#define RELEASE_MS 500	/* for a RELEASE that may be on its way */
#define ANSWERS_MS 300	/* for the answers to USES */
#define GAVE_UP_MS 2000 /* a call so soon after one that has given up is its retry */
#define CHAIN_MAX 10	/* owners in a deadlock, as in Linux */

#define SHM_LAST_READER (WREP_SHM_READERS + WREP_SHM_READERS_COUNT - 1)
#define SHM_DEAD_MAN (SHM_LAST_READER + 1)
#define ALL_BYTES ((struct wrep_bytes){0, INT64_MAX})
#define SHARED_BYTES \
	((struct wrep_bytes){WREP_SHARED_FIRST, WREP_SHARED_FIRST + WREP_SHARED_BYTES - 1})
#define BYTE(byte) ((struct wrep_bytes){byte, byte})

#define NOTE_BYTES 14
enum note_kind {
	NOTE_WRITES = 0xa0, /* has an application been in a write transaction for SHORT_MS? */
	NOTE_USES,	    /* has an application any lock on the database file? */
	NOTE_ANSWER,
};

enum intent { RETRY, PASS, WRITE, ALONE };

struct wrep_locks {
	pthread_mutex_t lock; /* a leaf, but for that of the waiting requests */
	struct wrep_lock_table table GUARDED_BY(lock);
	LIST_HEAD(, wrep_lock_request) waiting GUARDED_BY(lock);
	uint32_t last_ticket GUARDED_BY(lock);
};

/* What an attempt knows. */
struct attempt {
	struct wrep *w;
	struct wrep_lock_request *r;
	struct wrep_op *op;
	struct wrep_db *db; /* NULL: the file is local */
	bool is_shm;
	uint64_t seen; /* r->wait.changes, before it looked at anything */
};

int wrep_locks_new(struct wrep *w)
{
	w->locks = calloc(1, sizeof *w->locks);
	if (!w->locks)
		return -ENOMEM;
	pthread_mutex_init(&w->locks->lock, NULL);
	return 0;
}

/* No other thread knows it any more. */
void wrep_locks_free(struct wrep *w) UNCHECKED
{
	if (!w->locks)
		return;
	wrep_lock_table_clear(&w->locks->table);
	pthread_mutex_destroy(&w->locks->lock);
	free(w->locks);
	w->locks = NULL;
}

/* ---- the table ----------------------------------------------------------------------------------- */

static bool covers(const struct wrep_lock *lock, uint64_t byte)
{
	return lock->bytes.first <= byte && byte <= lock->bytes.last;
}

static struct wrep_locked_file *locked_file(struct wrep_locks *all, uint64_t number)
	REQUIRES(all->lock)
{
	return wrep_lock_table_file(&all->table, number);
}

/* The first other owner whose lock is in the request's way. For a call that locks, applications come before the daemon. */
static struct wrep_lock_holder *obstacle(struct wrep_locks *all, const struct wrep_lock_request *r)
	REQUIRES(all->lock)
{
	const struct wrep_locked_file *file = locked_file(all, r->number);
	const struct wrep_lock_holder *own = wrep_lock_table_holder(file, &r->owner);
	struct wrep_lock_holder *daemon = NULL;

	WREP_EACH_HOLDER(h, file) {
		if (h == own || !wrep_lock_table_meets(h, r->lock.type, r->lock.bytes))
			continue;
		if (!h->owner.is_daemon || r->command == WREP_LOCK_TEST)
			return h;
		daemon = h;
	}
	return daemon;
}

/* Does an application have a lock since `before_ms` or earlier that is in the way of a lock of `type`? */
static bool is_held(const struct wrep_locked_file *file, int type, struct wrep_bytes bytes,
		    uint64_t before_ms)
{
	WREP_EACH_HOLDER(h, file) {
		const struct wrep_range *range = wrep_lock_table_meets(h, type, bytes);

		if (range && !h->owner.is_daemon && range->since_ms <= before_ms)
			return true;
	}
	return false;
}

/* An owner's locks on the file have changed, or the daemon has tried to change its own. */
static void wake(struct wrep *w, uint64_t number, bool by_daemon) REQUIRES(w->locks->lock)
{
	struct wrep_lock_request *r;
	bool wakes = false;

	LIST_FOREACH(r, &w->locks->waiting, wait.link) {
		if (r->number == number && (by_daemon || r->wait.is_blocked)) {
			r->wait.changes++;
			wakes = true;
		}
	}
	if (wakes)
		wrep_waits_look(w);
}

/* txn/exclusive.c learns from this where a transaction without a journal ends. No lock held. */
static void tell_exclusive(struct wrep *w, uint64_t number, const struct wrep_lock *lock)
{
	if (covers(lock, WREP_SHARED_FIRST))
		wrep_lock_called(w, &(struct wrep_lock_call){.number = number,
							     .first = lock->bytes.first,
							     .last = lock->bytes.last,
							     .type = lock->type});
}

/* ---- calls that wait ----------------------------------------------------------------------------- */

static uint64_t waited_ms(const struct attempt *a)
{
	return a->op->request ? wrep_now_ms() - a->op->request->arrived_ms : UINT64_MAX;
}

/* From now on the request hears of changes. */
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

/* Parks the request, unless it has to end. */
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
			return blocks ? -EINTR : -EAGAIN;
	}
	r->wait.was_parked = true;
	return wrep_wait_change(a->op, &r->wait.changes, a->seen, within_ms);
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

/* Another application's lock is in the way. WREP_AGAIN: the request is to wait. */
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

/* ---- questions between nodes --------------------------------------------------------------------- */

static void ask_node(const struct attempt *a, uint64_t node, enum note_kind kind)
{
	struct rlog_note note = {.len = NOTE_BYTES, .bytes = {kind}};

	rlog_put64(note.bytes + 2, a->db->id);
	rlog_put32(note.bytes + 10, a->r->wait.ticket);
	rlog_post(a->w->log, node, &note);
}

/* 0: the kernel does not know the file, so it has no locks. */
static uint64_t number_of(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;
	struct wrep_file *f = db->files[kind];

	return f && db->opens ? config->host.number_of(config->host_ctx, f) : 0;
}

static bool answer_about(struct wrep_db *db, enum note_kind kind)
{
	const struct wrep_bytes writers = {WREP_RESERVED_BYTE, WREP_SHARED_FIRST};
	const uint64_t before_ms = wrep_now_ms() - SHORT_MS;
	struct wrep_locks *all = db->w->locks;
	uint64_t main, shm;
	bool is_open;

	pthread_mutex_lock(&db->lock);
	is_open = db->opens;
	main = number_of(db, WREP_DB);
	shm = number_of(db, WREP_SHM);
	pthread_mutex_unlock(&db->lock);
	if (!db->w->config.cluster_locks) /* only the kernel knows more */
		return kind == NOTE_USES && is_open;
	LOCK_SCOPE(all->lock);
	if (kind == NOTE_USES)
		return is_held(locked_file(all, main), F_WRLCK, SHARED_BYTES, UINT64_MAX);
	return is_held(locked_file(all, main), F_RDLCK, writers, before_ms) ||
	       is_held(locked_file(all, shm), F_RDLCK, BYTE(WREP_SHM_WRITE), before_ms);
}

/* A "no" matters only to USES, and WRITES gets none. */
static void answer(struct wrep *w, uint64_t from, const struct rlog_note *question)
{
	struct wrep_db *db = wrep_db_by_id(w, rlog_get64(question->bytes + 2));
	struct rlog_note note = *question;

	note.bytes[0] = NOTE_ANSWER;
	note.bytes[1] = db && answer_about(db, question->bytes[0]);
	wrep_db_unref(db);
	if (note.bytes[1] || question->bytes[0] == NOTE_USES)
		rlog_post(w->log, from, &note);
}

static void take_answer(struct wrep *w, uint32_t ticket, bool is_yes)
{
	struct wrep_lock_request *r;

	LOCK_SCOPE(w->locks->lock);
	LIST_FOREACH(r, &w->locks->waiting, wait.link) {
		if (r->wait.ticket != ticket)
			continue;
		if (is_yes)
			r->wait.is_refused = true;
		else
			r->wait.noes++;
		r->wait.changes++;
		wrep_waits_look(w);
	}
}

bool wrep_locks_told(struct wrep *w, uint64_t from, const struct rlog_note *note)
{
	if (note->len != NOTE_BYTES || note->bytes[0] < NOTE_WRITES || note->bytes[0] > NOTE_ANSWER)
		return false;
	if (note->bytes[0] == NOTE_ANSWER)
		take_answer(w, rlog_get32(note->bytes + 10), note->bytes[1]);
	else if (wrep_opened(w))
		answer(w, from, note);
	return true;
}

/* ---- calls that meet the daemon ------------------------------------------------------------------ */

/* A reader that recovers the wal-index takes the writers' byte too, but holds no other lock of the -shm then. */
static enum intent intent_of_shm(const struct attempt *a)
{
	const struct wrep_bytes of_writers = {WREP_WAL_CHECKPOINT_BYTE, SHM_LAST_READER};
	const struct wrep_lock_request *r = a->r;
	const uint64_t first = r->lock.bytes.first;
	struct wrep_locks *all = a->w->locks;

	if (r->lock.type == F_RDLCK)
		return first == WREP_WAL_RECOVER_BYTE || first == SHM_DEAD_MAN ? PASS : RETRY;
	if (first != WREP_SHM_WRITE)
		return first == WREP_WAL_CHECKPOINT_BYTE ? PASS : RETRY;
	LOCK_SCOPE(all->lock);
	return wrep_lock_table_meets(wrep_lock_table_holder(locked_file(all, r->number), &r->owner),
				     F_WRLCK, of_writers)
		       ? WRITE
		       : RETRY;
}

static enum intent intent_of(const struct attempt *a)
{
	const struct wrep_lock_request *r = a->r;

	if (r->owner.is_daemon || r->command == WREP_LOCK_TEST || r->lock.type == F_UNLCK)
		return RETRY;
	if (a->is_shm)
		return intent_of_shm(a);
	if (r->lock.type == F_RDLCK)
		return PASS;
	if (covers(&r->lock, WREP_RESERVED_BYTE))
		return WRITE;
	if (!a->db || !covers(&r->lock, WREP_SHARED_FIRST))
		return PASS;
	LOCK_SCOPE(a->db->lock);
	return a->db->local.wal_mode ? ALONE : PASS;
}

/* Does the call have to wait even if the fence is open? So a writer that never pauses cannot outrun a recall. */
static bool lacks_right(const struct attempt *a, enum intent intent)
{
	const struct wrep_lock *lock = &a->r->lock;

	if (intent != WRITE || !a->db || lock->bytes.first != lock->bytes.last ||
	    wrep_db_may_begin(a->db))
		return false;
	LOCK_SCOPE(a->db->lock);
	return a->db->conn || wrep_db_holds_database(a->db);
}

/* Does the applier wait for the caller, or for a reader that is not about to leave? */
static bool holds_up_applier(const struct attempt *a)
{
	struct wrep_locks *all = a->w->locks;
	const struct wrep_locked_file *file;
	bool lags, needs_all;

	if (!a->db || a->is_shm)
		return false;
	pthread_mutex_lock(&a->db->lock);
	lags = wrep_db_lags(a->db);
	needs_all = !a->db->local.wal_mode;
	pthread_mutex_unlock(&a->db->lock);
	LOCK_SCOPE(all->lock);
	file = locked_file(all, a->r->number);
	WREP_EACH_HOLDER(h, file)
		if (h->owner.is_daemon &&
		    wrep_lock_table_meets(h, F_RDLCK, BYTE(WREP_PENDING_BYTE)))
			needs_all = true;
	return lags && needs_all &&
	       (wrep_lock_table_meets(wrep_lock_table_holder(file, &a->r->owner), F_WRLCK,
				      SHARED_BYTES) ||
		is_held(file, F_WRLCK, SHARED_BYTES, wrep_now_ms() - SHORT_MS));
}

/* Has F_SETLK waited for `limit_ms`? SQLite's busy handler counts only its own sleeps, so the retries do not wait again. */
static bool gives_up(const struct attempt *a, unsigned limit_ms)
{
	struct wrep_locks *all = a->w->locks;
	const uint64_t now_ms = wrep_now_ms();
	struct wrep_locked_file *file;
	bool is_retry;

	LOCK_SCOPE(all->lock);
	file = locked_file(all, a->r->number);
	is_retry = file && file->gave_up_ms && now_ms < file->gave_up_ms + GAVE_UP_MS;
	if (waited_ms(a) < (is_retry ? SHORT_MS : limit_ms))
		return false;
	if (file && (!is_retry || a->r->wait.has_wished))
		file->gave_up_ms = now_ms;
	return true;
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
		return true;
	if (wrep_delegating(w) ? wrep_delegations_standing(w) == WREP_WRITERS_GO_ON
			       : !config->follow_writer && !w->up->leads(w))
		return false;
	return !wait->was_parked || /* only the `waits` thread may ask */
	       (config->host.ask_for_leadership &&
		config->host.ask_for_leadership(config->host_ctx));
}

static void ask_holder(const struct attempt *a)
{
	struct wrep_delegation_status status;

	wrep_delegation_describe(a->w, a->db->id, &status);
	if (status.holder && status.holder != a->w->node_id)
		ask_node(a, status.holder, NOTE_WRITES);
}

/* Only the daemon is in the way. Returns WREP_AGAIN or the answer. */
static int meet_daemon(const struct attempt *a, enum intent intent)
{
	const unsigned limit_ms = a->w->config.log.commit_timeout_ms;
	const bool blocks = a->r->command == WREP_LOCK_WAIT;
	const bool may_come = intent == PASS || intent == RETRY || ask_for_right(a);

	if (holds_up_applier(a) && (!blocks || intent == WRITE))
		return blocks ? -EDEADLK : -EAGAIN;
	if (!blocks && (!may_come || a->r->wait.is_refused ||
			gives_up(a, limit_ms ? limit_ms : RLOG_COMMIT_TIMEOUT_MS)))
		return -EAGAIN;
	if (!blocks && intent == WRITE && a->db)
		ask_holder(a);
	return wait_for_change(a, ASK_MS);
}

/* SQLite takes EXCLUSIVE on a WAL database to leave that mode, and also tries it at every close. Only a connection that is
 * alone in the cluster gets it, so a reader's close takes the delegation from nobody who needs it. 0: it is alone. */
static int await_answers(const struct attempt *a)
{
	struct wrep_lock_wait *wait = &a->r->wait;
	uint64_t nodes[RLOG_MEMBERS_MAX];

	if (!wait->has_asked) {
		if (!wrep_writers_may_begin(a->w))
			return -EAGAIN;
		wait->has_asked = true;
		if (wrep_delegating(a->w))
			wait->asked = wrep_delegation_readers_of(a->w, a->db->id, nodes);
		pthread_mutex_lock(&a->w->locks->lock);
		enlist(a, false);
		pthread_mutex_unlock(&a->w->locks->lock);
		for (unsigned i = 0; i < wait->asked; i++)
			ask_node(a, nodes[i], NOTE_USES);
	}
	if (wait->is_refused)
		return -EAGAIN;
	if (wait->noes >= wait->asked)
		return 0;
	return gives_up(a, ANSWERS_MS) ? -EAGAIN : wait_for_change(a, SIGNALS_MS);
}

/* ---- a call -------------------------------------------------------------------------------------- */

enum outcome { DECIDED, MEETS_APPLICATION, MEETS_DAEMON };

static void report(struct wrep_lock_request *r, const struct wrep_lock_holder *holder)
{
	const struct wrep_range *range = wrep_lock_table_meets(holder, r->lock.type, r->lock.bytes);

	r->found =
		(struct wrep_lock){range->type, range->bytes, holder->is_ofd ? 0 : holder->process};
}

/* Takes the lock if nothing is in the way, and unless `is_barred`. DECIDED: `*rc` is the answer. */
static enum outcome try_table(const struct attempt *a, enum intent intent, bool is_barred, int *rc)
{
	struct wrep_locks *all = a->w->locks;
	struct wrep_lock_request *r = a->r;
	struct wrep_lock_holder *holder;

	LOCK_SCOPE(all->lock);
	holder = obstacle(all, r);
	if (r->owner.is_daemon && !r->wait.is_listed && holder)
		wake(a->w, r->number, true); /* a waiting writer may be what holds it up */
	if (holder && r->command == WREP_LOCK_TEST)
		report(r, holder);
	if (holder && !holder->owner.is_daemon) {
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
	if (!*rc && intent == WRITE)
		locked_file(all, r->number)->gave_up_ms = 0;
	wake(a->w, r->number, r->owner.is_daemon);
	return DECIDED;
}

static int decide(const struct attempt *a)
{
	const enum intent intent = intent_of(a);
	const struct wrep_lock_request *r = a->r;
	const bool asks = intent == ALONE && r->command == WREP_LOCK_TRY;
	const bool may_have_company =
		asks && (!r->wait.has_asked || r->wait.is_refused || r->wait.noes < r->wait.asked);
	int rc = 0;
	enum outcome outcome =
		try_table(a, intent, may_have_company || lacks_right(a, intent), &rc);

	if (outcome == MEETS_DAEMON && may_have_company) {
		rc = await_answers(a);
		if (rc)
			return rc;
		outcome = try_table(a, intent, false, &rc);
	}
	if (outcome == MEETS_DAEMON)
		return meet_daemon(a, intent);
	if (outcome == MEETS_APPLICATION)
		return wait_for_change(a, r->owner.is_daemon ? DAEMON_MS : SIGNALS_MS);
	return rc;
}

/* Tells the node's claim whether SQLite will sleep and try again. It does so after a lock, too, if its snapshot is outdated. */
static void end_wish(const struct attempt *a, int result)
{
	bool fails = result != 0;

	pthread_mutex_lock(&a->db->lock);
	fails |= a->is_shm && a->db->local.version != a->r->wait.version;
	pthread_mutex_unlock(&a->db->lock);
	wrep_delegation_wish(a->w, a->db->id, fails ? WREP_WISH_FAILED : WREP_WISH_SERVED);
}

static int make_attempt(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	const struct wrep_file *f = wrep_file_now(r->file);
	const struct attempt a = {.w = w,
				  .r = r,
				  .op = op,
				  .db = f->kind == WREP_DB || f->kind == WREP_SHM ? f->db : NULL,
				  .is_shm = f->kind == WREP_SHM,
				  .seen = r->wait.changes};
	const int rc = decide(&a);

	if (!rc && r->command != WREP_LOCK_TEST && !r->is_dry)
		tell_exclusive(w, r->number, &r->lock);
	if (rc != WREP_AGAIN && r->wait.has_wished && a.db)
		end_wish(&a, rc);
	return rc == -EAGAIN && r->owner.is_daemon && r->command == WREP_LOCK_WAIT ? -EBUSY : rc;
}

int wrep_lock(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	if (r->lock.bytes.first > r->lock.bytes.last || r->lock.bytes.last > INT64_MAX)
		return -EINVAL;
	return make_attempt(w, r, op);
}

void wrep_lock_end(struct wrep *w, struct wrep_lock_request *r)
{
	if (!r->wait.is_listed) /* only the request's own attempts change that */
		return;
	LOCK_SCOPE(w->locks->lock);
	unlist(r);
}

/* ---- closing ------------------------------------------------------------------------------------- */

static bool has_other_holder(struct wrep_locks *all, uint64_t number,
			     const struct wrep_lock_owner *owner)
{
	const struct wrep_locked_file *file;

	LOCK_SCOPE(all->lock);
	file = locked_file(all, number);
	WREP_EACH_HOLDER(h, file)
		if (h->owner.id != owner->id && !h->is_ofd)
			return true;
	return false;
}

/* A process is one owner, so its locks under any other owner's ID are OFD locks. */
void wrep_locks_closing(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner,
			pid_t tid)
{
	const struct wrep_locked_file *file;
	pid_t process;

	if (!tid || !has_other_holder(w->locks, number, owner))
		return;
	process = w->config.host.process_of(w->config.host_ctx, tid);
	LOCK_SCOPE(w->locks->lock);
	file = locked_file(w->locks, number);
	WREP_EACH_HOLDER(h, file)
		h->is_ofd |= h->owner.id != owner->id && h->process == process;
}

/* True: it had a lock on SQLite's SHARED bytes. */
static bool drop(struct wrep *w, struct wrep_locked_file *file, struct wrep_lock_holder *holder)
	REQUIRES(w->locks->lock)
{
	const bool had_shared = wrep_lock_table_meets(holder, F_WRLCK, SHARED_BYTES);

	wake(w, file->number, holder->owner.is_daemon);
	wrep_lock_table_drop(&w->locks->table, file, holder);
	return had_shared;
}

void wrep_locks_close(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner)
{
	struct wrep_lock_holder *own = NULL;
	struct wrep_locked_file *file;
	bool had_shared;

	pthread_mutex_lock(&w->locks->lock);
	file = locked_file(w->locks, number);
	WREP_EACH_HOLDER(h, file) {
		if (h->owner.id == owner->id && !h->is_ofd)
			own = h;
		else if (h->owner.handle == owner->handle && (h->is_ofd || !h->process))
			h->may_end = true;
	}
	had_shared = own && drop(w, file, own);
	pthread_mutex_unlock(&w->locks->lock);
	if (had_shared)
		tell_exclusive(w, number, &(struct wrep_lock){F_UNLCK, ALL_BYTES, 0});
}

static struct wrep_lock_holder *holder_through(const struct wrep_locked_file *file,
					       const struct wrep_handle *handle)
{
	WREP_EACH_HOLDER(h, file)
		if (h->owner.handle == handle)
			return h;
	return NULL;
}

/* A process that has locked through the handle has closed it by now, so only OFD locks are left. */
void wrep_locks_release(struct wrep *w, uint64_t number, const struct wrep_handle *handle)
{
	struct wrep_locked_file *file;
	struct wrep_lock_holder *holder;
	bool had_shared = false;

	pthread_mutex_lock(&w->locks->lock);
	while ((file = locked_file(w->locks, number)) && (holder = holder_through(file, handle)))
		had_shared |= drop(w, file, holder);
	pthread_mutex_unlock(&w->locks->lock);
	if (had_shared)
		tell_exclusive(w, number, &(struct wrep_lock){F_UNLCK, ALL_BYTES, 0});
}

/* ---- questions of the host ----------------------------------------------------------------------- */

pid_t wrep_locks_holder(struct wrep *w, uint64_t number, uint64_t byte)
{
	const struct wrep_locked_file *file;

	LOCK_SCOPE(w->locks->lock);
	file = locked_file(w->locks, number);
	WREP_EACH_HOLDER(h, file)
		if (wrep_lock_table_meets(h, F_RDLCK, BYTE(byte)))
			return h->is_ofd || !h->process ? -1 : h->process;
	return 0;
}

pid_t wrep_locks_blocker(struct wrep *w, uint64_t number, const struct wrep_bytes *bytes,
			 pid_t known)
{
	const struct wrep_locked_file *file;
	pid_t found = 0;

	LOCK_SCOPE(w->locks->lock);
	file = locked_file(w->locks, number);
	WREP_EACH_HOLDER(h, file)
		if (!h->owner.is_daemon && (!found || (known && h->process == known)) &&
		    wrep_lock_table_meets(h, F_WRLCK, *bytes))
			found = h->process ? h->process : -1;
	return found;
}

enum wrep_hold wrep_locks_hold(struct wrep *w, uint64_t number, pid_t process)
{
	const struct wrep_locked_file *file;

	LOCK_SCOPE(w->locks->lock);
	file = locked_file(w->locks, number);
	WREP_EACH_HOLDER(h, file) {
		const struct wrep_range *range =
			wrep_lock_table_meets(h, F_RDLCK, BYTE(WREP_EXCLUSIVE_BYTE));

		if (!range || h->process != process || h->owner.is_daemon)
			continue;
		if (!range->bytes.first)
			return WREP_HOLD_MUTEX;
		if (h->is_ofd)
			return WREP_HOLD_OFD;
		return range->bytes.first < WREP_EXCLUSIVE_BYTE ? WREP_HOLD_POSIX : WREP_HOLD_KEPT;
	}
	return WREP_HOLD_OPEN;
}

int wrep_locks_strongest(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner)
{
	const struct wrep_locked_file *file;
	const struct wrep_lock_holder *own;
	int type = F_UNLCK;

	LOCK_SCOPE(w->locks->lock);
	file = locked_file(w->locks, number);
	own = owner ? wrep_lock_table_holder(file, owner) : NULL;
	WREP_EACH_HOLDER(h, file)
		if (type != F_WRLCK && (owner ? h == own : !h->owner.is_daemon))
			type = wrep_lock_table_meets(h, F_RDLCK, ALL_BYTES) ? F_WRLCK : F_RDLCK;
	return type;
}

size_t wrep_locks_of(struct wrep *w, pid_t process, uint64_t *numbers, size_t room)
{
	size_t count = 0;

	LOCK_SCOPE(w->locks->lock);
	for (struct wrep_locked_file *file = w->locks->table.files; file && count < room;
	     file = file->hh.next) {
		bool has_lock = false;

		WREP_EACH_HOLDER(h, file)
			has_lock |= h->process == process && !h->owner.is_daemon;
		if (has_lock)
			numbers[count++] = file->number;
	}
	return count;
}
