/* For each owner of fcntl locks on a regular file, the node holds a range lease that is at least as strong as those locks.
 * A call that sets a lock first waits until no lock of this node is in its way, so that a waiting program holds
 * no lease. It then gets a lease, pins it, and sets the lock. After every change, wrep_leases_trim() compares the owner's leases with
 * its locks. A call that weakens a lock is answered when its lease has followed, which commits what was written.
 *
 *	ASKING --> HELD <--> LOWERING
 *	   |        |
 *	   v        v
 *	 ENDED <-- ENDING
 *
 * A shared lease cannot become exclusive, so an owner that raises a lock has two leases for a moment.
 */
#include <assert.h>
#include "base/phase.h"
#include "carried.h"
#include "lock/fcntl_state.h"
#include "lock/flock.h"
#include "txn/waits.h"

#define SIGNALS_MS 20 /* how often a waiting caller is checked for signals */

struct wrep_lease {
	struct wrep_op op;	 /* first; of the call that is under way */
	struct wrep_handle name; /* only its address matters */
	struct wrep *w;
	struct wrep_file *file; /* a reference */
	uint64_t number;
	bool is_test;
	_Atomic uint64_t changes; /* calls that have ended */
	/* The lock of all leases guards the rest. */
	enum { ASKING, HELD, LOWERING, ENDING, ENDED } state;
	struct wrep_lock_owner owner;
	bool is_exclusive;
	int result;    /* of the last call */
	unsigned pins; /* requests that are about to set a lock under it */
	unsigned refs; /* these, others that wait for it, and one until it has ENDED */
	LIST_ENTRY(wrep_lease) link;
};

/* r->lease_step: what the request does with r->lease. */
enum { PINS, AWAITS_TRIM, TESTS_EXCLUSIVE, TESTS_SHARED };

#define EACH_LEASE(l, all, file_number)                                            \
	LIST_FOREACH(l, &(all)->buckets[(file_number) % WREP_LEASE_BUCKETS], link) \
		if ((l)->number == (file_number))
#define EACH_OF_OWNER(l, all, of)        \
	EACH_LEASE(l, all, (of)->number) \
		if ((l)->owner.id == (of)->owner.id)

/* Takes no lock, because no other thread uses the leases any more. */
void wrep_leases_clear(struct wrep *w) UNCHECKED
{
	struct wrep_lease *l;

	for (unsigned i = 0; i < WREP_LEASE_BUCKETS; i++) {
		while ((l = LIST_FIRST(&w->leases->buckets[i]))) {
			// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): it has left the list
			LIST_REMOVE(l, link);
			wrep_file_unref(l->file);
			free(l);
		}
	}
}

/* ---- one lease ----------------------------------------------------------------------------------- */

static void unref(struct wrep_lease *l)
{
	struct wrep_leases *all = l->w->leases;
	bool is_last;

	pthread_mutex_lock(&all->lock);
	assert(l->refs > l->pins);
	is_last = !--l->refs;
	if (is_last)
		LIST_REMOVE(l, link);
	pthread_mutex_unlock(&all->lock);
	if (!is_last)
		return;
	all->count--;
	wrep_flock_release(l->w, &l->name); /* another lease may get the address */
	wrep_file_unref(l->file);
	free(l);
}

static void call_ended(struct wrep_op *op, int result)
{
	struct wrep_lease *l = (struct wrep_lease *)op;
	const uint64_t number = l->number;
	struct wrep *w = l->w;
	bool is_held;

	pthread_mutex_lock(&w->leases->lock);
	assert(l->state != HELD && l->state != ENDED);
	is_held = l->state == LOWERING || (l->state == ASKING && !result && !l->is_test);
	l->state = is_held ? HELD : ENDED;
	l->result = result;
	l->changes++;
	pthread_mutex_unlock(&w->leases->lock);
	wrep_waits_look(w);
	if (is_held)
		wrep_leases_trim(w, number);
	else
		unref(l);
}

/* Begins `operation` on the lease; call_ended() follows. The caller has set the state, and has a reference. */
static void call(struct wrep_lease *l, int operation)
{
	const int rc = wrep_range_lease(l->w, &l->name, l->file, operation, &l->op);

	if (rc != WREP_PENDING)
		call_ended(&l->op, rc);
}

static void enlist(struct wrep_leases *all, struct wrep_lease *l)
{
	all->count++;
	LOCK_SCOPE(all->lock);
	LIST_INSERT_HEAD(&all->buckets[l->number % WREP_LEASE_BUCKETS], l, link);
}

/* Begins to get a new lease for the request. `operation` is that of wrep_range_lease(). 0 or -ENOLCK. */
static int ask(struct wrep *w, struct wrep_lock_request *r, const struct wrep_op *op, int operation)
{
	struct wrep_lease *l = malloc(sizeof *l);

	if (!l)
		return -ENOLCK;
	*l = (struct wrep_lease){.op = {.done = call_ended, .handle = op->handle, .tid = op->tid},
				 .w = w,
				 .file = wrep_file_ref(r->file),
				 .number = r->number,
				 .owner = r->owner,
				 .is_test = operation & WREP_LEASE_TESTS,
				 .is_exclusive = operation & LOCK_EX,
				 .pins = r->lease_step == PINS,
				 .refs = 2};
	enlist(w->leases, l);
	r->lease = l;
	call(l, operation);
	return 0;
}

struct wrep_lock_owner wrep_lease_owner(const struct wrep_handle *name)
{
	return ((const struct wrep_lease *)((const char *)name - offsetof(struct wrep_lease, name)))
		->owner;
}

const struct wrep_handle *wrep_lease_inherit(struct wrep *w, const struct wrep_carried_lock *c,
					     struct wrep_file *file, uint64_t number)
{
	struct wrep_lease *l = malloc(sizeof *l);

	if (!l)
		return NULL;
	*l = (struct wrep_lease){.op = {.done = call_ended, .tid = c->lock.process},
				 .w = w,
				 .file = wrep_file_ref(file),
				 .number = number,
				 .state = HELD,
				 .owner = {.id = c->owner, .handle = c->handle},
				 .is_exclusive = c->lock.type == F_WRLCK,
				 .refs = 1};
	enlist(w->leases, l);
	return &l->name;
}

/* ---- giving back --------------------------------------------------------------------------------- */

static bool covers(const struct wrep_lease *l, int type)
{
	return l->state == HELD && (l->is_exclusive || type != F_WRLCK);
}

static bool is_spare(struct wrep_leases *all, const struct wrep_lease *l, int strongest)
	REQUIRES(all->lock)
{
	const struct wrep_lease *other;

	EACH_OF_OWNER(other, all, l)
		if (other != l && covers(other, strongest))
			return true;
	return strongest == F_UNLCK;
}

/* Finds a lease on the file that is stronger than its owner's locks need, and marks it as being lowered or ended. Returns it
 * with a reference, and the flock operation in `*operation`; or NULL. */
static struct wrep_lease *take_excess(struct wrep *w, uint64_t number, int *operation)
{
	struct wrep_leases *all = w->leases;
	struct wrep_lease *l;
	LOCK_SCOPE(all->lock);

	EACH_LEASE(l, all, number) {
		if (l->state != HELD || l->pins)
			continue;
		const int strongest = wrep_locks_strongest(w, number, &l->owner);

		if (is_spare(all, l, strongest))
			l->state = ENDING;
		else if (l->is_exclusive && strongest == F_RDLCK)
			l->state = LOWERING;
		else
			continue;
		*operation = l->state == ENDING ? LOCK_UN : LOCK_SH;
		l->is_exclusive = false;
		l->refs++;
		return l;
	}
	return NULL;
}

void wrep_leases_trim(struct wrep *w, uint64_t number)
{
	struct wrep_lease *l;
	int operation;

	while (w->leases->count && (l = take_excess(w, number, &operation))) {
		call(l, operation);
		unref(l); // NOLINT(clang-analyzer-unix.Malloc): take_excess() has added a reference
	}
}

/* Drops the request's reference to r->lease, and withdraws that lease if it has not been granted yet. */
static void let_go(struct wrep *w, struct wrep_lock_request *r)
{
	struct wrep_lease *l = r->lease;
	bool is_asking;

	if (!l)
		return;
	r->lease = NULL;
	pthread_mutex_lock(&w->leases->lock);
	l->pins -= r->lease_step == PINS;
	is_asking = l->state == ASKING;
	pthread_mutex_unlock(&w->leases->lock);
	if (is_asking)
		wrep_flock_withdraw(w, &l->op);
	unref(l);
}

static void give_back(struct wrep *w, struct wrep_lock_request *r)
{
	if (!r->lease)
		return;
	let_go(w, r);
	wrep_leases_trim(w, r->number);
}

static void stop_awaiting_revoked(struct wrep *w, struct wrep_lock_request *r)
{
	if (!r->awaits_revoked)
		return;
	LOCK_SCOPE(w->leases->lock);
	LIST_REMOVE(r, revoked_link);
	r->awaits_revoked = false;
}

void wrep_lease_end(struct wrep *w, struct wrep_lock_request *r)
{
	stop_awaiting_revoked(w, r);
	wrep_lock_end(w, r);
	give_back(w, r);
}

/* ---- a call -------------------------------------------------------------------------------------- */

/* The result of the last call for r->lease, or WREP_AGAIN while the request waits for that. */
static int await(struct wrep *w, const struct wrep_lock_request *r, struct wrep_op *op)
{
	const struct wrep_lease *l = r->lease;
	const uint64_t seen = l->changes;
	bool is_busy;
	int result;

	pthread_mutex_lock(&w->leases->lock);
	is_busy = l->state != HELD && l->state != ENDED;
	result = l->result;
	pthread_mutex_unlock(&w->leases->lock);
	return is_busy ? wrep_wait_change(op, &l->changes, seen, SIGNALS_MS) : result;
}

/* The owner's strongest lease that is held, with a reference; or NULL. */
static struct wrep_lease *best_held(struct wrep *w, const struct wrep_lock_request *r)
{
	struct wrep_lease *l, *best = NULL;

	if (!w->leases->count)
		return NULL;
	LOCK_SCOPE(w->leases->lock);
	EACH_OF_OWNER(l, w->leases, r) {
		l->owner =
			r->owner; /* the kernel uses an ID again, perhaps before the last RELEASE */
		if (l->state == HELD && (!best || l->is_exclusive))
			best = l;
	}
	if (best)
		best->refs++;
	return best;
}

/* Pins the lease `l` for the request, which takes over the reference. False: it is not held, or is weaker than `type`. */
static bool pin(struct wrep_lease *l, struct wrep_lock_request *r, int type)
{
	LOCK_SCOPE(l->w->leases->lock);

	if (!covers(l, type))
		return false;
	if (l->refs == l->pins + 2) /* no other request has yet to report the last result */
		l->result = 0;
	l->pins++;
	r->lease = l;
	return true;
}

/* Pins the owner's strongest lease for a call that needs none but may end it. That call then reports a failure of the end. */
static void pin_best(struct wrep *w, struct wrep_lock_request *r)
{
	struct wrep_lease *l = best_held(w, r);

	if (l && !pin(l, r, F_UNLCK))
		unref(l);
}

bool wrep_lease_may_weaken(struct wrep *w, const struct wrep_lock_request *r)
{
	const bool weakens = r->command != WREP_LOCK_TEST && r->lock.type != F_WRLCK;
	struct wrep_lease *l = weakens ? best_held(w, r) : NULL;
	bool may;

	if (!l)
		return false;
	pthread_mutex_lock(&w->leases->lock);
	may = l->is_exclusive || r->lock.type == F_UNLCK;
	pthread_mutex_unlock(&w->leases->lock);
	may = may && !wrep_flock_forfeit_if_lost(w, &l->name);
	unref(l);
	return may;
}

/* A lease of the owner or of its handle that is held, with a reference; or NULL. */
static struct wrep_lease *held_at_close(struct wrep_leases *all, uint64_t number,
					const struct wrep_lock_owner *owner)
{
	struct wrep_lease *l;
	LOCK_SCOPE(all->lock);

	EACH_LEASE(l, all, number) {
		if (l->state == HELD &&
		    (l->owner.id == owner->id || l->owner.handle == owner->handle)) {
			l->refs++;
			return l;
		}
	}
	return NULL;
}

bool wrep_lease_may_close(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner)
{
	struct wrep_lease *l = w->leases->count ? held_at_close(w->leases, number, owner) : NULL;
	const bool may = l && !wrep_flock_forfeit_if_lost(w, &l->name);

	if (l)
		unref(l);
	return may;
}

/* Is it another owner's lease on the request's file under another number, and in the request's way? */
static bool is_revoked_obstacle(const struct wrep_lease *l, const struct wrep_lock_request *r)
{
	const struct wrep_db *db = wrep_file_now(r->file)->db, *other = wrep_file_now(l->file)->db;

	return db && other && other->id == db->id && l->number != r->number &&
	       (l->state == HELD || l->state == LOWERING) && l->owner.id != r->owner.id &&
	       (l->is_exclusive || r->lock.type == F_WRLCK);
}

/* The next of those leases by address, with a reference; or NULL. */
static struct wrep_lease *next_revoked(struct wrep *w, const struct wrep_lock_request *r,
				       uintptr_t after)
{
	struct wrep_lease *l, *next = NULL;

	if (!w->leases->count)
		return NULL;
	LOCK_SCOPE(w->leases->lock);
	for (unsigned i = 0; i < WREP_LEASE_BUCKETS; i++)
		LIST_FOREACH(l, &w->leases->buckets[i], link)
			if (is_revoked_obstacle(l, r) && (uintptr_t)l > after &&
			    (!next || (uintptr_t)l < (uintptr_t)next))
				next = l;
	if (next)
		next->refs++;
	return next;
}

/* Does a holder of a revoked handle of the file block the request? The lock table goes by numbers, and revoking gives
 * the file a new one. The holders are not told, so their leases stand for their locks, as they do on other nodes. */
static bool has_revoked_holder(struct wrep *w, const struct wrep_lock_request *r)
{
	struct wrep_lease *l;
	uintptr_t after = 0;
	bool has = false;

	while (!has && (l = next_revoked(w, r, after))) {
		has = !wrep_flock_is_lost(w, &l->name);
		after = (uintptr_t)l;
		unref(l);
	}
	return has;
}

static bool waits_for_owner(struct wrep_leases *all, const struct wrep_lock_request *r,
			    uint64_t owner) REQUIRES(all->lock)
{
	const struct wrep_lease *l;

	for (unsigned i = 0; i < WREP_LEASE_BUCKETS; i++)
		LIST_FOREACH(l, &all->buckets[i], link)
			if (l->owner.id == owner && is_revoked_obstacle(l, r))
				return true;
	return false;
}

/* Lists `r` as waiting. False, a deadlock: its blocker waits for its owner. On one file, any longer cycle has such a pair. */
static bool await_revoked(struct wrep_leases *all, struct wrep_lock_request *r)
{
	const struct wrep_lock_request *other;

	LOCK_SCOPE(all->lock);
	LIST_FOREACH(other, &all->awaiting_revoked, revoked_link)
		if (waits_for_owner(all, r, other->owner.id) &&
		    waits_for_owner(all, other, r->owner.id))
			return false;
	LIST_INSERT_HEAD(&all->awaiting_revoked, r, revoked_link);
	r->awaits_revoked = true;
	return true;
}

static int meet_revoked_holder(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	if (wrep_file_validity(r->file) == WREP_HANDLES_REVOKED)
		return -ESTALE;
	if (r->command == WREP_LOCK_TRY)
		return -EAGAIN;
	if (!await_revoked(w->leases, r))
		return -EDEADLK;
	return op->request->has_signal(op->request) ? -EINTR
						    : wrep_wait_change(op, NULL, 0, SIGNALS_MS);
}

/* Pins a lease that covers the request's lock, or begins to get one. */
static int find_lease(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	struct wrep_lease *l = best_held(w, r);
	int rc, operation = r->lock.type == F_WRLCK ? LOCK_EX : LOCK_SH;

	if (l) {
		const bool is_lost = wrep_flock_is_lost(w, &l->name);

		if (!is_lost && pin(l, r, r->lock.type))
			return 0;
		unref(l);
		if (is_lost)
			return -EIO;
	}
	if (wrep_closing(w))
		return -ENOLCK;
	if (op->request)
		op->request->waits_ms = WREP_WAITS_LONG; /* for the creation of a new file */
	rc = wrep_flock_share_file(r->file, op);
	if (rc)
		return rc;
	if (has_revoked_holder(w, r))
		return meet_revoked_holder(w, r, op);
	r->is_dry = true;
	rc = wrep_lock(w, r, op);
	r->is_dry = false;
	if (rc)
		return rc;
	if (r->command == WREP_LOCK_TRY)
		operation |= LOCK_NB;
	if (operation == LOCK_EX && wrep_locks_strongest(w, r->number, &r->owner) == F_RDLCK)
		operation |= WREP_LEASE_RAISES;
	return ask(w, r, op, operation);
}

/* Gets and pins a lease for the request. 0 when it is held; else WREP_AGAIN or -errno. */
static int get_lease(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	int rc = 0;

	if (!r->lease)
		rc = find_lease(w, r, op);
	else if (op->request->has_signal(op->request))
		rc = -EINTR;
	if (rc)
		return rc;
	rc = await(w, r, op);
	return rc == -EAGAIN && r->command == WREP_LOCK_WAIT ? -EDEADLK : rc;
}

/* F_GETLK on the other nodes, once no local lock conflicts. The leader knows no ranges, so their locks cover the whole file. */
static int test(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	const bool is_exclusive = r->lease_step == TESTS_EXCLUSIVE;
	int rc = 0;

	if (!r->lease)
		rc = ask(w, r, op, (is_exclusive ? LOCK_EX : LOCK_SH) | LOCK_NB | WREP_LEASE_TESTS);
	if (!rc)
		rc = await(w, r, op);
	if (is_exclusive && rc == -EAGAIN) { /* the second test finds out the lock's type */
		let_go(w, r);
		r->lease_step = TESTS_SHARED;
		return test(w, r, op);
	}
	if (rc != -EAGAIN && (rc || is_exclusive || r->lock.type != F_WRLCK))
		return rc;
	r->found = (struct wrep_lock){rc ? F_WRLCK : F_RDLCK, {0, INT64_MAX}, 0};
	return -EAGAIN;
}

int wrep_lease_lock(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op)
{
	bool is_leased;
	int rc = 0;

	stop_awaiting_revoked(w, r);
	if (r->lease_step != PINS)
		return r->lease_step == AWAITS_TRIM ? await(w, r, op) : test(w, r, op);
	if (r->owner.is_daemon || wrep_kind_is_side_file(r->file->kind))
		return wrep_lock(w, r, op);
	is_leased = r->lease ||
		    (r->lock.type != F_UNLCK && wrep_lease_is_needed(r->file, &r->lock.bytes));
	if (is_leased && !r->lease && op->request && wrep_flock_await(w, NULL, op))
		return WREP_AGAIN;
	if (r->command == WREP_LOCK_TEST) {
		rc = wrep_lock(w, r, op);
		if (rc || !is_leased)
			return rc;
		if (has_revoked_holder(w, r)) {
			r->found = (struct wrep_lock){F_WRLCK, {0, INT64_MAX}, 0};
			return -EAGAIN;
		}
		r->lease_step = r->lock.type == F_WRLCK ? TESTS_EXCLUSIVE : TESTS_SHARED;
		return test(w, r, op);
	}
	if (is_leased)
		rc = get_lease(w, r, op);
	else
		pin_best(w, r);
	if (is_leased && !rc && wrep_file_validity(r->file) == WREP_HANDLES_REVOKED)
		rc = -ESTALE;
	if (rc)
		return rc;
	rc = wrep_lock(w, r, op);
	if (rc || !r->lease) {
		give_back(w, r);
		return rc;
	}
	if (r->lock.type == F_UNLCK)
		wrep_flock_cover_writes(&r->lease->name, r->file, op->handle);
	pthread_mutex_lock(&w->leases->lock);
	r->lease->pins--;
	pthread_mutex_unlock(&w->leases->lock);
	r->lease_step = AWAITS_TRIM;
	wrep_leases_trim(w, r->number);
	return await(w, r, op);
}

int wrep_lock_own(struct wrep_file *f, int type, struct wrep_bytes bytes)
{
	static const struct wrep_handle no_handle;
	struct wrep *w = f->db->w;
	/* The daemon has one connection to a file, so the file can name the owner. */
	struct wrep_lock_request r = {.command = WREP_LOCK_TRY,
				      .number = w->config.host.number_of(w->config.host_ctx, f),
				      .file = f,
				      .owner = {(uintptr_t)f, &no_handle, .is_daemon = true},
				      .lock = {type, bytes}};
	const int rc = wrep_lock(w, &r, &(struct wrep_op){0});

	wrep_lock_end(w, &r);
	return rc == -EAGAIN ? -EBUSY : rc;
}
