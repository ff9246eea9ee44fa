/* See stale.h. */
#include "fresh/stale.h"

#include <errno.h>
#include <stdlib.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "db/files.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "fresh/confirmations.h"
#include "fresh/inside.h"
#include "fresh/probes.h"
#include "fresh/reader.h"
#include "rest.h"
#include "scope.h"
#include "strict_reads.h"

#define ELECTION_TIMEOUTS 3U /* without a leader, after which no election is expected */
#define RENEW_MS 90U	     /* every other tick, or every tick of a node that rests */
#define CACHE_LEVEL 11U	     /* the format level from which every member observes WREP_CACHE_MS */

enum step { BEHIND, SYNCING, APPLYING, CAUGHT_UP };

/* The read indexes for wrep_stale_delays(), one at a time. */
struct read_index {
	struct rlog_sync sync; /* first */
	_Atomic bool is_asked;
	uint64_t asked_ms;	      /* belongs to whoever has set `is_asked` */
	_Atomic uint64_t covers_ms;   /* all that was committed before this time is delivered */
	_Atomic uint64_t vain_period; /* the last stale period in which a wait has failed */
};

struct wrep_stale {
	struct rlog_sync sync; /* first */
	struct wrep *w;
	struct read_index for_locks;
	_Atomic uint64_t leader_changed_ms;
	_Atomic uint64_t lease_until_ms; /* 0: none; changed under the lock */
	/* The kernel has forgotten the names of open databases up to this entry. */
	_Atomic uint64_t expired;

	pthread_mutex_t lock; /* taken before that of the delegations, and after all others */
	enum step step GUARDED_BY(lock);
	bool is_trial GUARDED_BY(lock); /* it has left BEHIND without a lease, on probation */
	enum wrep_staleness cause GUARDED_BY(lock); /* of the last step back to BEHIND */
	uint64_t serial GUARDED_BY(lock);	    /* of the lease: confirmations.h */
	uint64_t opens_given_up GUARDED_BY(lock);   /* as last seen */
	struct rlog_view view GUARDED_BY(lock);
	/* What users are told. */
	enum wrep_staleness staleness GUARDED_BY(lock);
	uint64_t periods GUARDED_BY(lock), since_ms GUARDED_BY(lock), earlier_ms GUARDED_BY(lock);
	uint64_t fresh_ms GUARDED_BY(lock);	   /* when it was last seen fresh; 0: never */
	uint64_t awaited_ms GUARDED_BY(lock);	   /* see wrep_stale_awaited_ms() */
	uint64_t cached_until_ms GUARDED_BY(lock); /* see wrep_lease_covers_cache() */
	/* The member that is being removed, or 0; and whether its lease has ended. */
	uint64_t leaving GUARDED_BY(lock);
	bool has_left GUARDED_BY(lock);

	/* Only raftlog's thread uses these. */
	bool is_syncing, is_on_probation;
	uint64_t began_ms;  /* when it last left BEHIND */
	uint64_t passed_ms; /* when it last passed a probation */
	uint64_t target;    /* APPLYING: the last entry that the files must show */
	uint64_t renewed_ms;
	uint64_t
		led_term; /* the last that this node has led, until it has briefed the successor; or 0 */
	struct wrep_lessor lessor;
	struct wrep_probes probes;
};

/* ---- the state ------------------------------------------------------------------------------------- */

static void show(struct wrep_stale *s, enum wrep_staleness staleness, uint64_t at_ms)
	REQUIRES(s->lock)
{
	if (staleness && !s->staleness) {
		s->periods++;
		s->since_ms = at_ms;
	} else if (!staleness && s->staleness) {
		s->earlier_ms += at_ms - s->since_ms;
		s->awaited_ms = 0;
	}
	if (!staleness)
		s->fresh_ms = at_ms;
	s->staleness = staleness;
}

static void fall_behind(struct wrep_stale *s, enum wrep_staleness cause, uint64_t at_ms)
	REQUIRES(s->lock)
{
	s->step = BEHIND;
	s->cause = cause;
	show(s, cause, at_ms);
}

static void end_lease(struct wrep_stale *s, enum wrep_staleness cause, uint64_t at_ms)
	REQUIRES(s->lock)
{
	s->serial++;
	atomic_store(&s->lease_until_ms, 0);
	fall_behind(s, cause, at_ms);
}

/* Why the node is stale however far it has caught up, apart from the leader and the lease. */
static enum wrep_staleness condition(struct wrep *w)
{
	if (wrep_stopping(w))
		return WREP_STALE_STOPPING;
	return wrep_is_ready(w) ? WREP_NOT_STALE : WREP_STALE_CATCHING_UP;
}

/* Takes the lock, and brings the state up to date. */
static void enter(struct wrep_stale *s) ACQUIRES(s->lock)
{
	const enum wrep_staleness standing = condition(s->w);
	const bool needs_lease = wrep_fresh_has_leases(s->w->fresh);
	uint64_t now_ms, until_ms, opens_given_up;

	pthread_mutex_lock(&s->lock);
	now_ms = wrep_now_ms();
	if (!needs_lease && atomic_load(&s->lease_until_ms) <= now_ms)
		atomic_store(&s->lease_until_ms, 0);
	until_ms = atomic_load(&s->lease_until_ms);
	opens_given_up = wrep_delegation_opens_given_up(s->w);
	if (needs_lease && until_ms <= now_ms && (until_ms || (s->step != BEHIND && !s->is_trial)))
		end_lease(s, WREP_STALE_NO_LEASE, until_ms ? until_ms : now_ms);
	else if (needs_lease && until_ms && rlog_may_have_successor(s->w->log))
		end_lease(s, WREP_STALE_NO_LEASE, now_ms);
	if (opens_given_up != s->opens_given_up) /* a writer may not know of this reader */
		end_lease(s, WREP_STALE_GAVE_UP, now_ms);
	s->opens_given_up = opens_given_up;
	if (!atomic_load(&s->w->fresh->has_peers) && s->view.role == RLOG_LEADER)
		s->step = CAUGHT_UP; /* every change is its own */
	if (!s->view.leader_id && (!needs_lease || s->step != CAUGHT_UP))
		fall_behind(s, WREP_STALE_NO_LEADER, now_ms);
	else if (standing)
		show(s, standing, now_ms);
	else if (s->step ==
		 CAUGHT_UP) /* also on a full disk, until a read needs what does not fit */
		show(s, WREP_NOT_STALE, now_ms);
	else
		show(s, wrep_has_no_space(s->w) ? WREP_STALE_NO_SPACE : s->cause, now_ms);
}

void wrep_stale_declare(struct wrep *w, enum wrep_staleness cause)
{
	struct wrep_stale *s = w->fresh->stale;

	pthread_mutex_lock(&s->lock);
	fall_behind(s, cause, wrep_now_ms());
	pthread_mutex_unlock(&s->lock);
}

bool wrep_stale_has_lease(struct wrep *w)
{
	return !wrep_fresh_has_leases(w->fresh) ||
	       wrep_now_ms() < atomic_load(&w->fresh->stale->lease_until_ms);
}

uint64_t wrep_stale_lease_end_ms(struct wrep *w)
{
	return wrep_fresh_has_leases(w->fresh) ? w->fresh->stale->lease_until_ms : UINT64_MAX;
}

bool wrep_lease_covers_cache(struct wrep *w)
{
	struct wrep_stale *s = w->fresh->stale;
	const uint64_t until_ms = wrep_now_ms() + WREP_CACHE_MS;
	bool covers;

	if (rlog_format_needed(w->log) < CACHE_LEVEL)
		return false;
	enter(s);
	covers = !s->staleness && until_ms <= wrep_stale_lease_end_ms(w);
	if (covers && until_ms > s->cached_until_ms && wrep_fresh_has_leases(w->fresh))
		s->cached_until_ms = until_ms;
	pthread_mutex_unlock(&s->lock);
	return covers;
}

bool wrep_stale_now(struct wrep *w)
{
	struct wrep_reads_status status;

	wrep_stale_describe(w, &status);
	return status.staleness || !wrep_fresh_is_wanted(w->fresh);
}

uint64_t wrep_stale_awaited_ms(struct wrep *w)
{
	struct wrep_stale *s = w->fresh->stale;
	uint64_t awaited_ms;

	enter(s);
	if (s->staleness && !s->awaited_ms)
		s->awaited_ms = wrep_now_ms();
	awaited_ms = s->awaited_ms;
	pthread_mutex_unlock(&s->lock);
	return awaited_ms;
}

void wrep_stale_describe(struct wrep *w, struct wrep_reads_status *out)
{
	struct wrep_stale *s = w->fresh->stale;

	enter(s);
	out->staleness = s->staleness;
	out->last_cause = s->cause;
	out->stale_periods = s->periods;
	/* A node may take two election timeouts to notice that it is cut off. */
	out->age_ms = s->fresh_ms ? wrep_now_ms() - s->fresh_ms + 2ULL * w->fresh->election_ms : 0;
	out->stale_ms = s->earlier_ms + (s->staleness ? wrep_now_ms() - s->since_ms : 0);
	pthread_mutex_unlock(&s->lock);
}

/* ---- catching up ----------------------------------------------------------------------------------- */

/* Moves a stale node's catching up from the step `from` to `to`. False: it is not at `from`, or has fallen behind since. */
static bool advance(struct wrep_stale *s, enum step from, enum step to)
{
	bool may;

	enter(s);
	if (s->step == BEHIND)
		s->is_trial = s->is_on_probation;
	may = s->step == from && s->view.leader_id && (s->is_trial || wrep_stale_has_lease(s->w));
	if (may)
		s->step = to;
	pthread_mutex_unlock(&s->lock);
	return may;
}

static bool is_barred(struct wrep *w, uint64_t lane)
{
	struct wrep_db *db = wrep_db_by_id(w, lane);
	bool is;

	if (!db) /* the parts of a large transaction, which also waits in its database's lane */
		return true;
	pthread_mutex_lock(&db->lock);
	is = wrep_reader_is_kept_out(db);
	pthread_mutex_unlock(&db->lock);
	wrep_db_unref(db);
	return is;
}

/* Do the files lack entries up to the target only in databases where the daemon keeps new readers out? That is enough on a
 * fresh node too (reader.h). With strict reads the node must not wait for the old reader: that may need a directory which
 * the kernel has locked for a lookup that waits for the node. */
static bool lags_only_where_barred(struct wrep_stale *s)
{
	uint64_t lane = WREP_LANE_NAMES;

	while ((lane = wrep_queue_undone_lane(s->w->queue, s->target, lane)) != UINT64_MAX)
		if (lane == WREP_LANE_NAMES || !is_barred(s->w, lane))
			return false;
	return true;
}

bool wrep_stale_is_kept_by(const struct wrep_work *work, struct wrep_db *db)
{
	struct wrep *w = db->w;
	struct wrep_stale *s = w->fresh->stale;
	bool is_kept;

	if (!w->config.strict_reads)
		return false;
	enter(s);
	is_kept = s->view.leader_id && (s->step == APPLYING || !wrep_is_ready(w));
	pthread_mutex_unlock(&s->lock);
	for (unsigned i = 0; is_kept && i < work->place_count; i++)
		if (!is_barred(w, work->places[i].id))
			return true;
	return is_kept && (!is_barred(w, db->id) || wrep_queue_holds_up_change(w->queue, work));
}

bool wrep_stale_awaits_expiry(struct wrep *w)
{
	return w->fresh->open_removed > w->fresh->stale->expired && wrep_fresh_expires_names(w);
}

static bool is_applied(struct wrep_stale *s)
{
	const uint64_t undone = wrep_queue_undone_entry(s->w->queue);
	const uint64_t removed = atomic_load(&s->w->fresh->open_removed);

	if (undone && undone <= s->target &&
	    !(s->w->config.strict_reads && lags_only_where_barred(s)))
		return false;
	if (wrep_stale_awaits_expiry(s->w))
		return false;
	if (removed <= s->target)
		s->expired = removed;
	return s->w->fresh->give_up_watches(s->w);
}

static void finish(struct wrep_stale *s)
{
	if (!advance(s, APPLYING, APPLYING) || !is_applied(s))
		return;
	if (!s->is_on_probation) {
		advance(s, APPLYING, CAUGHT_UP);
	} else if (advance(s, APPLYING, BEHIND) &&
		   wrep_now_ms() - s->began_ms <= s->w->fresh->election_ms / 2 + RLOG_TICK_MS) {
		s->is_on_probation = false;
		s->passed_ms = wrep_now_ms();
	}
}

static void synced(struct rlog_sync *sync, int result)
{
	struct wrep_stale *s = (struct wrep_stale *)sync;

	s->is_syncing = false;
	s->target = atomic_load(&s->w->delivery.last);
	if (advance(s, SYNCING, result ? BEHIND : APPLYING))
		finish(s);
}

static void catch_up(struct wrep_stale *s)
{
	if (s->is_syncing)
		return;
	if (!advance(s, BEHIND, SYNCING)) {
		finish(s);
		return;
	}
	s->is_syncing = true;
	s->began_ms = wrep_now_ms();
	if (rlog_sync(s->w->log, &s->sync))
		synced(&s->sync, 0);
}

/* ---- transactions that begin meanwhile ------------------------------------------------------------- */

/* Notes a read index's end. It fails after an election timeout, before a silent leader is replaced; the waiter asks again. */
static void read_index_ended(struct rlog_sync *sync, int result)
{
	struct read_index *r = (struct read_index *)sync;

	if (!result)
		r->covers_ms = r->asked_ms;
	r->is_asked = false;
}

static void ask_read_index(struct wrep *w, struct read_index *r)
{
	if (atomic_exchange(&r->is_asked, true))
		return;
	r->asked_ms = wrep_now_ms();
	r->sync.done = read_index_ended;
	if (rlog_sync(w->log, &r->sync))
		read_index_ended(&r->sync, 0);
}

static struct rlog_contact contact_of(struct wrep *w, uint64_t node)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];

	for (unsigned i = rlog_contacts(w->log, members); i-- > 0;)
		if (members[i].id == node)
			return members[i];
	return (struct rlog_contact){0};
}

static struct rlog_view view_of(struct wrep_stale *s)
{
	struct rlog_view view;

	pthread_mutex_lock(&s->lock);
	view = s->view;
	pthread_mutex_unlock(&s->lock);
	return view;
}

bool wrep_stale_expects_leader(struct wrep *w)
{
	struct wrep_stale *s = w->fresh->stale;
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	unsigned voters = 0, gone = 0;

	if (view_of(s).leader_id)
		return true;
	for (unsigned i = rlog_contacts(w->log, members); i-- > 0;) {
		voters += members[i].role == RLOG_VOTER;
		gone += members[i].role == RLOG_VOTER && members[i].is_gone;
	}
	return 2 * gone < voters &&
	       wrep_now_ms() < s->leader_changed_ms +
				       (uint64_t)ELECTION_TIMEOUTS * wrep_delegation_session_ms(w);
}

/* Is another node's commit announced at `at_ms`? Nobody reports a lost one, so that expires after an election timeout. */
static bool is_announced(const struct wrep_db *db, uint64_t at_ms) REQUIRES(db->lock)
{
	const struct wrep_question *q = &db->extra->question;

	return q->node && at_ms < q->asked_ms + wrep_delegation_session_ms(db->w);
}

/* Has another node announced a commit, and is there a sign that its writer may be dead? The commit can still take effect. */
static bool expects_late_commit(struct wrep_db *db, uint64_t arrived_ms, bool was_delayed)
{
	LOCK_SCOPE(db->lock);
	const uint64_t writer = db->extra->question.node;

	if (was_delayed ||
	    arrived_ms < db->w->fresh->stale->leader_changed_ms + wrep_delegation_session_ms(db->w))
		return writer != 0;
	return is_announced(db, arrived_ms) && !contact_of(db->w, writer).connected;
}

/* Do the files lack the newest version that is delivered or announced? A read index covers only what is committed, so an
 * announced commit counts too. `*version` gets that version, and never rises once it is set. */
static bool lacks_version(struct wrep_db *db, uint64_t *version)
{
	LOCK_SCOPE(db->lock);
	uint64_t newest = db->state.version;

	if (db->extra->question.last > newest && is_announced(db, wrep_now_ms()))
		newest = db->extra->question.last;
	if (!*version || *version > newest)
		*version = newest;
	return wrep_db_lag_counts(db) && db->local.version < *version;
}

bool wrep_stale_delays(struct wrep_db *db, uint64_t arrived_ms, bool was_delayed, uint64_t *version)
{
	struct wrep *w = db->w;
	struct read_index *r = &w->fresh->stale->for_locks;
	struct wrep_reads_status status;

	if (!wrep_fresh_is_wanted(w->fresh))
		return false;
	wrep_stale_describe(w, &status);
	if (status.staleness && !w->config.strict_reads
		    ? status.stale_periods == r->vain_period
		    : !expects_late_commit(db, arrived_ms, was_delayed))
		return false;
	if (!wrep_is_ready(w) || wrep_stopping(w) || wrep_has_no_space(w) ||
	    !wrep_stale_expects_leader(w))
		return false;
	if (wrep_now_ms() >= arrived_ms + 2ull * wrep_delegation_session_ms(w)) {
		r->vain_period = status.stale_periods;
		return false;
	}
	if (r->covers_ms <= arrived_ms && wrep_now_ms() > arrived_ms)
		ask_read_index(w, r);
	return r->covers_ms <= arrived_ms || lacks_version(db, version);
}

/* ---- this node's lease ----------------------------------------------------------------------------- */

static void renew(struct wrep_stale *s)
{
	const bool owes_veils = wrep_stale_now(s->w) && wrep_veils_are_owed(s->w);
	struct wrep_fresh_note note = {.kind = WREP_FRESH_RENEW};

	enter(s);
	note.flags = atomic_load(&s->lease_until_ms) ? 0 : WREP_RENEW_NEW;
	note.flags |= s->is_on_probation ? WREP_RENEW_NONE : 0;
	note.flags |= s->w->config.strict_reads ? WREP_RENEW_STRICT : 0;
	note.subject = s->serial;
	note.version = s->renewed_ms = wrep_now_ms();
	/* A request for a new lease gives the previous one back. */
	if (s->view.leader_id &&
	    !((note.flags & WREP_RENEW_NEW) && (owes_veils || s->renewed_ms < s->cached_until_ms)))
		wrep_fresh_post(s->w, s->view.leader_id, &note);
	pthread_mutex_unlock(&s->lock);
}

static void take_lease(struct wrep_stale *s, uint64_t from, const struct wrep_fresh_note *note)
{
	bool is_new;

	enter(s);
	is_new = !atomic_load(&s->lease_until_ms);
	if (from == s->view.leader_id && note->subject == s->serial &&
	    note->version > atomic_load(&s->lease_until_ms) && note->version > wrep_now_ms()) {
		s->w->fresh->gaps += is_new;
		atomic_store(&s->lease_until_ms, note->version);
	}
	pthread_mutex_unlock(&s->lock);
	if (is_new)
		catch_up(s);
}

/* Ends this node's lease, and starts a probation. The next request gives the lease back, so the writer need not wait for its end.
 * A suspension outlasts its cause, so it starts no second probation right after the first. */
static void give_up_lease(struct wrep_stale *s)
{
	bool begins;

	enter(s);
	begins = atomic_load(&s->lease_until_ms) ||
		 (!s->is_on_probation && wrep_now_ms() - s->passed_ms > 4 * WREP_SUSPENSION_MS);
	if (begins)
		end_lease(s, WREP_STALE_LATE, wrep_now_ms());
	s->cause = WREP_STALE_LATE;
	pthread_mutex_unlock(&s->lock);
	s->is_on_probation |= begins;
	if (begins)
		renew(s);
}

/* ---- the leader ------------------------------------------------------------------------------------ */

/* Must the lease end with this leadership? A longer one holds up the successor's writers, but not its changes to regular files.
 * For those the node relies on this leader's read index, which needs no clock only if the two nodes are a majority. */
static bool ends_with_leadership(struct wrep *w, uint64_t node, unsigned flags)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	unsigned voters = 0;
	bool votes = false;

	if (!(flags & WREP_RENEW_STRICT))
		return false;
	for (unsigned i = rlog_contacts(w->log, members); i-- > 0;) {
		voters += members[i].role == RLOG_VOTER;
		votes |= members[i].role == RLOG_VOTER && members[i].id == node;
	}
	return !votes || voters > 3;
}

/* How long a lease from now on may be; 0: the node gets none. */
static unsigned lease_ms_for(struct wrep_stale *s, uint64_t node, unsigned flags)
{
	const uint64_t until_ms = wrep_probes_unrivalled_until_ms(&s->probes, s->w),
		       now_ms = wrep_now_ms();
	unsigned lease_ms;

	if (now_ms >= until_ms)
		return 0;
	lease_ms = wrep_delegation_reader_ms(s->w, node, flags & WREP_RENEW_NEW);
	if (now_ms + lease_ms > until_ms && ends_with_leadership(s->w, node, flags))
		return (unsigned)(until_ms - now_ms);
	return lease_ms;
}

static void grant(struct wrep_stale *s, uint64_t node, const struct wrep_fresh_note *note)
{
	const uint64_t unrivalled_ms = wrep_probes_unrivalled_until_ms(&s->probes, s->w);
	const struct wrep_lease_request request = {
		.node = node,
		.serial = note->subject,
		.is_new = note->flags & WREP_RENEW_NEW,
		.wants_none = note->flags & WREP_RENEW_NONE,
		.lease_ms = lease_ms_for(s, node, note->flags),
	};
	struct wrep_fresh_note answer = {
		.kind = WREP_FRESH_LEASE,
		.subject = note->subject,
		.version = note->version + request.lease_ms - request.lease_ms / WREP_DRIFT_SHARE,
	};

	if (node == s->w->node_id && answer.version > unrivalled_ms)
		answer.version = unrivalled_ms;
	if (!wrep_lessor_renew(&s->lessor, &request, wrep_now_ms()))
		answer.kind = WREP_FRESH_REVOKE;
	if (!request.wants_none && (request.lease_ms || answer.kind == WREP_FRESH_REVOKE))
		wrep_fresh_post(s->w, node, &answer);
}

/* Suspends the read lease of `node`. True: it has none any more. Otherwise it is asked to give it back. */
static bool end_lease_of(struct wrep_stale *s, uint64_t node)
{
	if (wrep_lessor_suspend(&s->lessor, node, contact_of(s->w, node).is_gone, wrep_now_ms()))
		return true;
	wrep_fresh_post(s->w, node, &(struct wrep_fresh_note){.kind = WREP_FRESH_REVOKE});
	return false;
}

/* Ends the read lease that the previous leader may have, if it was the only writer and is lost. Its own ended before this
 * node was elected, and any older one during its silence. One whose process has ended may not have been silent for long. */
static void disinherit_lost_writer(struct wrep_stale *s)
{
	const uint64_t node = wrep_delegation_lost_writer(s->w);

	if (node && !contact_of(s->w, node).is_gone)
		wrep_lessor_disinherit(&s->lessor, node, wrep_now_ms());
}

static void suspend(struct wrep_stale *s, uint64_t writer, const struct wrep_fresh_note *note)
{
	const uint64_t node = note->subject;
	struct wrep_fresh_note answer = *note;

	disinherit_lost_writer(s);
	/* A writer whose own link is this slow finds every reader late, and its waiver would expire on the way. */
	if (wrep_probes_is_overdue(&s->probes, s->w, writer))
		return;
	if ((note->flags & WREP_SUSPEND_IF_OUT) &&
	    !wrep_lessor_is_out(&s->lessor, node, wrep_now_ms()))
		return;
	answer.kind = WREP_FRESH_SUSPENDED;
	if (end_lease_of(s, node) &&
	    wrep_now_ms() < wrep_probes_unrivalled_until_ms(&s->probes, s->w))
		wrep_fresh_post(s->w, writer, &answer);
}

/* Tells the next leader whose leases have expired. That holds only for the very next term, before which nobody else granted one. */
static void brief_successor(struct wrep_stale *s, const struct rlog_view *view)
{
	struct wrep_fresh_note note = {.kind = WREP_FRESH_EXPIRED, .version = s->led_term};
	struct rlog_contact members[RLOG_MEMBERS_MAX];

	if (!s->led_term || !view->leader_id || view->term != s->led_term + 1 || !wrep_opened(s->w))
		return;
	s->led_term = 0;
	for (unsigned i = rlog_contacts(s->w->log, members); i-- > 0;) {
		note.subject = members[i].id;
		if (wrep_lessor_has_expired(&s->lessor, note.subject, wrep_now_ms()))
			wrep_fresh_post(s->w, view->leader_id, &note);
	}
}

static void take_briefing(struct wrep_stale *s, uint64_t expired)
{
	wrep_lessor_disinherit(&s->lessor, expired, wrep_now_ms());
	wrep_delegation_lease_expired(s->w, expired);
}

/* ---- removing a member ----------------------------------------------------------------------------- */

/* On the leader, suspends the member that is being removed. It is repeated until the removal has ended. */
static void suspend_leaving(struct wrep_stale *s)
{
	uint64_t node;

	pthread_mutex_lock(&s->lock);
	node = s->view.role == RLOG_LEADER ? s->leaving : 0;
	pthread_mutex_unlock(&s->lock);
	if (!node || !end_lease_of(s, node))
		return;
	pthread_mutex_lock(&s->lock);
	s->has_left |= s->leaving == node;
	pthread_mutex_unlock(&s->lock);
}

int wrep_stale_let_leave(struct wrep *w, uint64_t node, bool *has_turn)
{
	struct wrep_stale *s = w->fresh->stale;

	LOCK_SCOPE(s->lock);
	if (!s->leaving) {
		s->leaving = node;
		s->has_left = false;
		*has_turn = true;
	}
	if (s->view.role != RLOG_LEADER)
		return -EALREADY;
	return *has_turn && s->has_left ? 0 : -EAGAIN;
}

void wrep_stale_end_leaving(struct wrep *w)
{
	struct wrep_stale *s = w->fresh->stale;

	LOCK_SCOPE(s->lock);
	s->leaving = 0;
}

/* ---- raftlog's thread ------------------------------------------------------------------------------ */

void wrep_stale_told(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note)
{
	struct wrep_stale *s = w->fresh->stale;
	const struct rlog_view view = view_of(s);
	const bool leads = view.role == RLOG_LEADER;

	if (note->flags & WREP_FRESH_PROBE) {
		if (wrep_probes_told(&s->probes, w, &view, from, note))
			renew(s);
		return;
	}
	if (note->kind == WREP_FRESH_LEASE)
		take_lease(s, from, note);
	else if (note->kind == WREP_FRESH_REVOKE)
		give_up_lease(s);
	else if (note->kind == WREP_FRESH_RENEW && leads && !rlog_may_have_successor(w->log))
		grant(s, from, note);
	else if (note->kind == WREP_FRESH_SUSPEND && leads)
		suspend(s, from, note);
	else if (note->kind == WREP_FRESH_EXPIRED && leads && note->version + 1 == view.term)
		take_briefing(s, note->subject);
}

void wrep_stale_viewed(struct wrep *w, const struct rlog_view *view)
{
	struct wrep_stale *s = w->fresh->stale;
	const bool leads = view->role == RLOG_LEADER;
	bool led, is_new_term;

	pthread_mutex_lock(&s->lock);
	led = s->view.role == RLOG_LEADER;
	is_new_term = view->term != s->view.term;
	if (view->leader_id != s->view.leader_id)
		s->leader_changed_ms = wrep_now_ms();
	s->view = *view;
	/* The successor does not wait for the session of a silent leader to end. */
	if (led && !leads)
		end_lease(s, view->leader_id ? WREP_STALE_NO_LEASE : WREP_STALE_NO_LEADER,
			  wrep_now_ms());
	else if (!view->leader_id && !wrep_fresh_has_leases(w->fresh))
		fall_behind(s, WREP_STALE_NO_LEADER, wrep_now_ms());
	pthread_mutex_unlock(&s->lock);
	if (leads && (!led || is_new_term)) {
		wrep_lessor_begin(&s->lessor, wrep_delegation_session_range(w).longest_ms,
				  wrep_now_ms());
		s->probes = (struct wrep_probes){0};
	}
	if (leads && view->ready) /* a tiebreaker will brief its successor in a moment */
		disinherit_lost_writer(s);
	if (leads)
		s->led_term = view->term;
	else
		brief_successor(s, view);
	s->renewed_ms = 0;
}

/* Is this node catching up, removing a member, or about to lose its read lease? Then it must not rest (rest.h). */
static bool needs_every_tick(struct wrep_stale *s)
{
	const uint64_t soon_ms = wrep_now_ms() + wrep_delegation_session_ms(s->w) / 2;
	const bool has_leases = wrep_fresh_has_leases(s->w->fresh);

	LOCK_SCOPE(s->lock);
	return s->step != CAUGHT_UP || s->leaving ||
	       (has_leases && atomic_load(&s->lease_until_ms) < soon_ms);
}

void wrep_stale_tick(struct wrep *w)
{
	struct wrep_stale *s = w->fresh->stale;
	const struct rlog_view view = view_of(s);
	const bool lacks_lease = !wrep_stale_has_lease(w);

	if (view.role == RLOG_LEADER && wrep_fresh_has_leases(w->fresh) &&
	    (wrep_now_ms() - s->probes.sent_ms >= RENEW_MS || lacks_lease))
		wrep_probes_send(&s->probes, w, view.term);
	if (wrep_now_ms() - s->renewed_ms >= RENEW_MS || lacks_lease)
		renew(s);
	suspend_leaving(s);
	catch_up(s);
	if (needs_every_tick(s))
		rlog_stay_awake(w->log, RLOG_REST_MAX_MS);
}

/* ---- beginning and end ----------------------------------------------------------------------------- */

int wrep_stale_new(struct wrep *w) UNCHECKED /* no other thread knows it yet */
{
	struct wrep_stale *s = calloc(1, sizeof *s);

	if (!s)
		return -ENOMEM;
	s->sync.done = synced;
	s->w = w;
	s->serial = w->origin;
	pthread_mutex_init(&s->lock, NULL);
	fall_behind(s, WREP_STALE_CATCHING_UP, wrep_now_ms());
	w->fresh->stale = s;
	return 0;
}

void wrep_stale_free(struct wrep *w)
{
	if (!w->fresh->stale)
		return;
	pthread_mutex_destroy(&w->fresh->stale->lock);
	free(w->fresh->stale);
}
