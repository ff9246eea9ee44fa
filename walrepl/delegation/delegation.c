/* See delegation.h. */
#include "delegation/delegation.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>
#include "base/report.h"
#include "delegation/table.h"
#include "record/entry.h"

#define TIMEOUT_MIN_MS 400u /* a few PINGs */
#define OPEN_TIMEOUTS 2 /* an open waits long enough for the leader to give up a silent holder */
#define LEADERLESS_TIMEOUTS \
	3 /* transactions may begin during an election, but not without a majority */

struct wrep_delegations {
	_Atomic bool delegates;
	_Atomic int standing;	  /* enum wrep_writers */
	_Atomic uint64_t awaited; /* as in `claims` */
	_Atomic uint64_t grants;  /* as in `claims` */
	_Atomic bool stands_by;
	unsigned timeout_ms;
	_Atomic unsigned shortest_ms, longest_ms; /* of all nodes' `timeout_ms` */

	pthread_mutex_t lock;
	struct rlog_view view GUARDED_BY(lock);
	uint64_t leaderless_ms GUARDED_BY(lock); /* since when no leader is known; 0: one is */
	uint64_t former_leader GUARDED_BY(lock);
	uint64_t exclusive_term GUARDED_BY(lock); /* the last in which only the leader wrote */
	/* The sole writer that the leader of `term` has succeeded, when, and when this node last heard it. */
	struct {
		uint64_t node, term, at_ms, heard_ms;
	} succeeded GUARDED_BY(lock);
	/* What raftlog has delivered. A snapshot's index, which reports may name, can be that of a barrier, and w->delivery.last
	 * never reaches that on the other nodes. */
	uint64_t log_delivered GUARDED_BY(lock);
	bool is_invited GUARDED_BY(lock); /* the last leader that answered lets others write */
	/* Since when the leader has delivered `lag_index` and this node has not; 0: it does not lag. */
	uint64_t lag_index GUARDED_BY(lock), lag_since_ms GUARDED_BY(lock);
	/* The end of the Raft log on this node's disk, and when that last moved or covered all that is committed. */
	uint64_t stored_index GUARDED_BY(lock), stored_ms GUARDED_BY(lock);
	bool has_peers GUARDED_BY(lock);
	struct wrep_session session GUARDED_BY(lock);
	struct wrep_claims claims GUARDED_BY(lock);
	struct wrep_flock_hooks flock GUARDED_BY(lock);
	/* The leader's, while sessions.term is not 0. */
	struct wrep_sessions sessions GUARDED_BY(lock);
	struct wrep_table table GUARDED_BY(lock);
	uint64_t ticked_ms GUARDED_BY(lock);
	bool has_lost_holders GUARDED_BY(lock); /* since the last recovery */
};

static void refresh(const struct wrep *w, struct wrep_delegations *d) REQUIRES(d->lock)
{
	const uint64_t delivered = w->delivery.last, delivering = w->delivery.current;

	d->claims.now_ms = d->table.now_ms = rlog_clock_ms();
	d->claims.delivered = delivered > d->log_delivered ? delivered : d->log_delivered;
	d->claims.delivering = delivering > delivered ? delivering : delivered;
	d->table.delivered = d->sessions.delivered = d->claims.delivering;
}

static void enter(const struct wrep *w, struct wrep_delegations *d) ACQUIRES(d->lock)
{
	pthread_mutex_lock(&d->lock);
	refresh(w, d);
}

static void leave(struct wrep_delegations *d) RELEASES(d->lock)
{
	d->awaited = d->claims.awaited;
	pthread_mutex_unlock(&d->lock);
}

static void post(void *ctx, uint64_t to, const struct wrep_message *m)
{
	/* An open and a granted writer wait until their node has delivered the verdict's index. */
	const bool is_awaited = m->kind == WREP_MSG_VERDICT &&
				(m->flags & (WREP_VERDICT_OPENED | WREP_VERDICT_GRANTED));
	struct rlog_note note;

	wrep_message_encode(m, &note);
	rlog_post_naming(((struct wrep *)ctx)->log, to, &note, is_awaited ? m->index : 0);
}

/* No other thread knows the delegations yet. */
int wrep_delegations_new(struct wrep *w) UNCHECKED
{
	const unsigned election_ms = w->config.log.election_timeout_ms
					     ? w->config.log.election_timeout_ms
					     : RLOG_ELECTION_TIMEOUT_MS;
	struct wrep_delegations *d = calloc(1, sizeof *d);

	if (!d)
		return -ENOMEM;
	pthread_mutex_init(&d->lock, NULL);
	d->timeout_ms = election_ms > TIMEOUT_MIN_MS ? election_ms : TIMEOUT_MIN_MS;
	d->shortest_ms = d->longest_ms = d->timeout_ms;
	d->stands_by = w->config.log.stands_by;
	d->session = (struct wrep_session){.wire = {post, w}, .id = w->origin};
	d->claims = (struct wrep_claims){.session = &d->session,
					 .timeout_ms = OPEN_TIMEOUTS * d->timeout_ms,
					 .is_fresh = !w->config.eventual_reads};
	d->table = (struct wrep_table){.sessions = &d->sessions,
				       .self = w->node_id,
				       .is_exclusive = !w->config.follow_writer};
	wrep_table_init(&d->table);
	w->delegations = d;
	return 0;
}

void wrep_delegations_free(struct wrep *w) UNCHECKED
{
	struct wrep_delegations *d = w->delegations;

	if (!d)
		return;
	wrep_table_clear(&d->table);
	wrep_claims_clear(&d->claims);
	pthread_mutex_destroy(&d->lock);
	free(d);
	w->delegations = NULL;
}

/* ---- around every event -------------------------------------------------------------------------- */

/* Releases the lock as leave() does, and tells the applier and the waiting opens which claims have changed. No other lock
 * may be held. */
static void leave_and_tell(struct wrep *w, struct wrep_delegations *d) RELEASES(d->lock)
{
	uint64_t id;

	while ((id = wrep_claims_next_changed(&d->claims))) {
		leave(d);
		w->up->delegation_changed(w, id);
		pthread_mutex_lock(&d->lock);
	}
	leave(d);
}

/* ---- may this node write? ------------------------------------------------------------------------ */

/* Is this node a voter? One that has just joined counts if it is going to be one. */
static bool votes(struct wrep *w)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	const unsigned count = rlog_contacts(w->log, members);
	struct rlog_status status;
	unsigned voters = 0;

	for (unsigned i = 0; i < count; i++) {
		if (members[i].role == RLOG_VOTER && members[i].id == w->node_id)
			return true;
		voters += members[i].role == RLOG_VOTER;
	}
	if (w->delegations->stands_by)
		return false;
	rlog_status(w->log, &status);
	return !status.removed && (!status.voters_wanted || voters < status.voters_wanted);
}

static void set_claims(struct wrep_claims *c, bool may_hold, bool wants_all)
{
	if (may_hold == c->may_hold && wants_all == c->wants_all)
		return;
	c->may_hold = may_hold;
	c->wants_all = wants_all;
	wrep_claims_report_all(c);
}

static enum wrep_writers standing_of(const struct wrep_delegations *d, bool is_fit)
	REQUIRES(d->lock)
{
	const unsigned patience_ms = LEADERLESS_TIMEOUTS * d->timeout_ms;

	if (!d->claims.may_hold)
		return is_fit && d->claims.held ? WREP_WRITERS_GO_ON : WREP_WRITERS_KEPT_OUT;
	return d->leaderless_ms && d->claims.now_ms >= d->leaderless_ms + patience_ms
		       ? WREP_WRITERS_GO_ON
		       : WREP_WRITERS_WELCOME;
}

void wrep_delegations_review(struct wrep *w)
{
	struct wrep_delegations *d = w->delegations;
	const bool is_fit = wrep_is_ready(w) && wrep_goes_on(w);
	const bool is_eligible = !w->standing.leads_last && !w->standing.unmounted && votes(w);
	enum wrep_writers standing;
	bool leads, delegates, is_news;

	enter(w, d);
	leads = d->sessions.term;
	delegates = w->config.follow_writer && d->is_invited;
	/* Before its barrier, a leader may lack commits that the previous one has acknowledged. */
	d->claims.is_sole_writer = leads && !delegates && d->view.ready;
	set_claims(&d->claims, is_fit && (leads || (delegates && is_eligible)),
		   leads && !delegates);
	if (delegates && !d->delegates && wrep_writers_may_go_on(w))
		wrep_claims_adopt(&d->claims);
	else if (!delegates && !leads && d->claims.held)
		wrep_claims_drop(&d->claims);
	standing = delegates ? standing_of(d, is_fit) : WREP_WRITERS_KEPT_OUT;
	is_news = delegates != d->delegates || (int)standing != d->standing;
	d->standing = (int)standing;
	d->delegates = delegates;
	if (is_news)
		rlog_forward(w->log, standing != WREP_WRITERS_KEPT_OUT);
	leave_and_tell(w, d);
	if (is_news)
		w->up->standing_changed(w);
}

bool wrep_delegating(const struct wrep *w)
{
	return w->delegations->delegates;
}

enum wrep_writers wrep_delegations_standing(const struct wrep *w)
{
	return (enum wrep_writers)w->delegations->standing;
}

int wrep_stand_by(struct wrep *w, bool stands_by)
{
	const int rc = rlog_stand_by(w->log, stands_by);

	if (!rc)
		w->delegations->stands_by = stands_by;
	return rc;
}

uint64_t wrep_grants(const struct wrep *w)
{
	return w->delegations->grants;
}

/* ---- the leader ---------------------------------------------------------------------------------- */

int wrep_delegations_admit(struct wrep *w, uint64_t from, const struct rlog_buf *buf,
			   uint64_t index)
{
	struct wrep_delegations *d = w->delegations;
	struct wrep_entry e;
	int rc = 0;

	if (!d->delegates || wrep_entry_decode(buf, &e))
		return 0;
	enter(w, d);
	if (e.type == WREP_ENTRY_GROUP) {
		for (size_t at = 0; !rc && wrep_entry_member(buf, &at, &e);)
			rc = wrep_table_admit(&d->table, from, e.db_id);
		for (size_t at = 0; !rc && wrep_entry_member(buf, &at, &e);)
			wrep_table_appended(&d->table, e.db_id, index);
	} else if (e.type == WREP_ENTRY_COMMIT || e.type == WREP_ENTRY_PAGES) {
		rc = wrep_table_admit(&d->table, from, e.db_id);
		if (!rc)
			wrep_table_appended(&d->table, e.db_id, index);
	}
	pthread_mutex_unlock(&d->lock);
	return rc;
}

static void forget(struct wrep_delegations *d, uint32_t slots) REQUIRES(d->lock)
{
	wrep_table_forget(&d->table, slots);
	d->has_lost_holders = true;
}

/* If the sessions have recovered, the table decides again. True: parts of a lost holder's transaction may be left. */
static bool finish_recovery(struct wrep_delegations *d) REQUIRES(d->lock)
{
	if (!d->sessions.term || !d->has_lost_holders || wrep_sessions_recover(&d->sessions))
		return false;
	d->has_lost_holders = false;
	wrep_table_review(&d->table);
	return true;
}

/* Drops lost members, and revokes unanswered recalls. A lost holder's last commit may be anywhere
 * up to `last_index`. Returns a member that has failed to answer a recall, or 0. */
static uint64_t watch_members(struct wrep *w, struct wrep_delegations *d, uint64_t last_index)
	REQUIRES(d->lock)
{
	const uint64_t now_ms = d->claims.now_ms;
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	const unsigned count = rlog_contacts(w->log, members);
	uint32_t lost, revoked;

	if (now_ms > d->ticked_ms + d->timeout_ms / 2) {
		wrep_sessions_excuse(&d->sessions, now_ms);
		wrep_table_excuse(&d->table);
	}
	d->ticked_ms = now_ms;
	lost = wrep_sessions_tick(&d->sessions, members, count, now_ms);
	if (lost && last_index > d->table.index)
		d->table.index = last_index;
	if (lost)
		forget(d, lost);
	revoked = wrep_table_tick(&d->table, last_index);
	d->has_lost_holders |= revoked > 0;
	d->flock.leader_tick(d->flock.leader, members, count, now_ms);
	return revoked ? d->sessions.peers[__builtin_ctz(revoked)].node : 0;
}

/* The previous leader, if it was the only node that could write when this one replaced it; or 0. A leader that hands over at
 * once, like a tiebreaker, passes its own on. */
static uint64_t deposed_writer(const struct wrep *w, const struct wrep_delegations *d,
			       uint64_t term) REQUIRES(d->lock)
{
	if (!d->table.is_exclusive && !w->config.log.is_tiebreaker)
		return 0;
	if (d->succeeded.term + 1 == term && d->view.former_leader_answers &&
	    d->claims.now_ms < d->succeeded.at_ms + d->timeout_ms)
		return d->succeeded.node;
	return d->exclusive_term + 1 == term ? d->former_leader : 0;
}

static void pass_timeouts_on(struct wrep_delegations *d) REQUIRES(d->lock)
{
	d->session.shorter_ms = d->shortest_ms < d->timeout_ms ? d->shortest_ms : 0;
	d->sessions.shorter_ms = d->session.shorter_ms;
	d->sessions.longer_ms = d->longest_ms > d->timeout_ms ? d->longest_ms : 0;
}

void wrep_delegations_timeouts(void *ctx, struct rlog_timeouts range)
{
	struct wrep_delegations *d = ((struct wrep *)ctx)->delegations;

	pthread_mutex_lock(&d->lock);
	d->shortest_ms = MAX(range.shortest_ms, TIMEOUT_MIN_MS);
	d->longest_ms = MAX(range.longest_ms, TIMEOUT_MIN_MS);
	pass_timeouts_on(d);
	pthread_mutex_unlock(&d->lock);
}

/* Resets the leader for `term` (0: not leading). A former leader that has not voted is silent since before the election. */
static void lead(struct wrep *w, struct wrep_delegations *d, uint64_t term) REQUIRES(d->lock)
{
	if (term == d->sessions.term)
		return;
	wrep_table_clear(&d->table);
	d->flock.leader_reset(d->flock.leader, d->claims.now_ms);
	d->sessions =
		(struct wrep_sessions){.wire = {post, w},
				       .term = term,
				       .previous_term = d->view.previous_term,
				       .timeout_ms = d->timeout_ms,
				       .began_ms = d->claims.now_ms,
				       .pong_flags =
					       d->table.is_exclusive ? WREP_PONG_EXCLUSIVE : 0};
	pass_timeouts_on(d);
	if (!term)
		return;
	d->is_invited = true;
	d->has_lost_holders = true;
	d->ticked_ms = d->claims.now_ms;
	d->sessions.deposed_writer = deposed_writer(w, d, term);
	if (d->former_leader && d->former_leader != w->node_id && d->session.heard_ms &&
	    !d->view.former_leader_answers)
		wrep_sessions_heard(&d->sessions, d->former_leader, d->session.heard_ms);
	watch_members(w, d, 0);
}

static void take_as_leader(struct wrep_delegations *d, uint64_t from, const struct wrep_message *m)
	REQUIRES(d->lock)
{
	unsigned slot = 0;
	const enum wrep_session_event event =
		wrep_sessions_receive(&d->sessions, from, m, d->claims.now_ms, &slot);

	if (event == WREP_SESSION_BROKEN)
		forget(d, 1u << slot);
	else if (event == WREP_SESSION_MESSAGE && m->kind == WREP_MSG_REPORT)
		wrep_table_report(&d->table, slot, m);
	else if (event == WREP_SESSION_MESSAGE)
		d->flock.leader_receive(d->flock.leader, slot, m, d->claims.now_ms);
}

bool wrep_delegation_is_vacant(const struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	uint64_t waiting[RLOG_MEMBERS_MAX];
	unsigned count;
	bool is_vacant;

	pthread_mutex_lock(&d->lock);
	is_vacant = d->delegates && d->sessions.term && !d->has_lost_holders &&
		    !wrep_table_holder(&d->table, id, waiting, &count);
	pthread_mutex_unlock(&d->lock);
	return is_vacant;
}

/* ---- raftlog's thread ---------------------------------------------------------------------------- */

static void begin_session(struct wrep_delegations *d) REQUIRES(d->lock)
{
	wrep_session_begin(&d->session, d->view.leader_id, d->view.term);
	wrep_claims_doubt_readers(&d->claims);
	wrep_claims_report_all(&d->claims);
	d->flock.claims_report(d->flock.claims, d->claims.now_ms);
	wrep_session_ready(&d->session);
}

static void follow_view(struct wrep *w, struct wrep_delegations *d) REQUIRES(d->lock)
{
	const struct rlog_view *view = &d->view;
	const uint64_t heard_ms = d->session.heard_ms;

	lead(w, d, view->role == RLOG_LEADER ? view->term : 0);
	d->sessions.is_behind = !view->ready;
	if (!view->leader_id)
		wrep_session_end(&d->session);
	else if (view->leader_id != d->session.leader || view->term != d->session.term)
		begin_session(d);
	if (view->leader_id && view->leader_id != d->former_leader && view->role != RLOG_LEADER &&
	    view->term == d->exclusive_term + 1) {
		d->succeeded.node = d->former_leader;
		d->succeeded.term = view->term;
		d->succeeded.at_ms = d->claims.now_ms;
		d->succeeded.heard_ms = heard_ms;
	}
	if (view->leader_id)
		d->former_leader = view->leader_id;
}

void wrep_delegations_viewed(struct wrep *w, const struct rlog_view *view)
{
	struct wrep_delegations *d = w->delegations;
	bool has_recovered;

	enter(w, d);
	d->view = *view;
	/* A commit of unknown outcome may still take effect, until the leader has delivered its barrier. */
	if (view->leader_id && (view->role != RLOG_LEADER || view->ready))
		d->leaderless_ms = 0;
	else if (!d->leaderless_ms)
		d->leaderless_ms = d->claims.now_ms;
	follow_view(w, d);
	has_recovered = finish_recovery(d);
	leave(d);
	wrep_delegations_review(w);
	if (has_recovered)
		w->up->holders_lost(w);
}

static void note_progress(struct wrep_delegations *d, const struct rlog_status *status)
	REQUIRES(d->lock)
{
	const uint64_t now_ms = d->claims.now_ms;

	if (d->claims.delivered >= d->lag_index)
		d->lag_since_ms = 0;
	d->session.lag_ms = d->lag_since_ms ? now_ms - d->lag_since_ms : 0;
	d->claims.lags = d->session.lag_ms >= d->timeout_ms / 2;
	if (status->durable_index != d->stored_index ||
	    status->durable_index >= status->commit_index || !d->stored_ms)
		d->stored_ms = now_ms;
	d->stored_index = status->durable_index;
	d->has_peers = status->member_count > 1;
}

void wrep_delegations_tick(struct wrep *w)
{
	struct wrep_delegations *d = w->delegations;
	struct rlog_status status;
	uint64_t revoked = 0;
	bool has_recovered;

	rlog_status(w->log, &status);
	pthread_mutex_lock(&d->lock);
	d->log_delivered = status.delivered_index;
	d->claims.received = status.last_index;
	refresh(w, d);
	wrep_session_tick(&d->session, d->claims.now_ms);
	wrep_claims_tick(&d->claims);
	note_progress(d, &status);
	if (d->sessions.term)
		revoked = watch_members(w, d, status.last_index);
	has_recovered = finish_recovery(d);
	leave(d);
	if (revoked)
		wrep_logf(w, 'W',
			  "a node did not answer a recall in time, and loses the write delegation: "
			  "check its disk and network node=%08llx",
			  (unsigned long long)revoked);
	wrep_delegations_review(w);
	if (has_recovered)
		w->up->holders_lost(w);
}

static void take_pong(struct wrep_delegations *d, const struct wrep_message *m) REQUIRES(d->lock)
{
	d->is_invited = !(m->flags & WREP_PONG_EXCLUSIVE);
	if (!d->is_invited)
		d->exclusive_term = d->session.term;
	if (d->lag_since_ms || m->index <= d->claims.delivered)
		return;
	d->lag_index = m->index;
	d->lag_since_ms = d->claims.now_ms;
}

/* Processes a message of the leader. True: it changes whether this node delegates. */
static bool take_as_member(struct wrep_delegations *d, uint64_t from, const struct wrep_message *m)
	REQUIRES(d->lock)
{
	const enum wrep_session_event event =
		wrep_session_receive(&d->session, from, m, d->claims.now_ms);
	const bool was_invited = d->is_invited;

	if (event == WREP_SESSION_BROKEN)
		begin_session(d);
	else if (event == WREP_SESSION_MESSAGE && m->kind == WREP_MSG_VERDICT)
		wrep_claims_verdict(&d->claims, m);
	else if (event == WREP_SESSION_MESSAGE && m->kind == WREP_MSG_PONG)
		take_pong(d, m);
	else if (event == WREP_SESSION_MESSAGE)
		d->flock.claims_receive(d->flock.claims, m, d->claims.now_ms);
	return d->is_invited != was_invited;
}

bool wrep_delegations_told(struct wrep *w, uint64_t from, const struct rlog_note *note)
{
	struct wrep_delegations *d = w->delegations;
	bool is_news = false, has_recovered;
	struct wrep_message m;

	if (!wrep_message_decode(note, &m))
		return false;
	enter(w, d);
	if (!wrep_message_is_for_leader(&m))
		is_news = take_as_member(d, from, &m);
	else if (d->sessions.term)
		take_as_leader(d, from, &m);
	has_recovered = finish_recovery(d);
	leave_and_tell(w, d);
	if (is_news)
		wrep_delegations_review(w);
	if (has_recovered)
		w->up->holders_lost(w);
	return true;
}

void wrep_delegations_delivered(struct wrep *w, uint64_t index)
{
	struct wrep_delegations *d = w->delegations;
	const uint64_t awaited = d->awaited;

	if (!awaited || index < awaited)
		return;
	enter(w, d);
	wrep_claims_tick(&d->claims);
	leave_and_tell(w, d);
}

/* ---- renewals ------------------------------------------------------------------------------------ */

struct wrep_rights wrep_delegations_disk_stalls(struct wrep *w, uint64_t stalled_ms)
{
	struct wrep_delegations *d = w->delegations;
	struct wrep_rights rights;
	uint64_t log_ms;

	enter(w, d);
	log_ms = d->claims.now_ms - d->stored_ms;
	d->session.stalled_ms = !d->has_peers ? 0 : stalled_ms > log_ms ? stalled_ms : log_ms;
	/* A node that lags too far to write has stalled too. */
	if (d->flock.claims_exist(d->flock.claims) && d->session.lag_ms >= 2ull * d->timeout_ms) {
		const unsigned waits_ms = wrep_claims_behind_wait_ms(&d->claims);

		if (waits_ms > d->session.stalled_ms)
			d->session.stalled_ms = waits_ms;
	}
	d->claims.stalls = stalled_ms >= d->timeout_ms;
	rights.has_unrenewed = d->claims.unrenewed_count > 0;
	rights.has_flocks = d->has_peers && d->flock.claims_exist(d->flock.claims);
	pthread_mutex_unlock(&d->lock);
	return rights;
}

uint64_t wrep_delegation_next_unrenewed(struct wrep *w, bool *is_blocked)
{
	struct wrep_delegations *d = w->delegations;
	uint64_t id;

	enter(w, d);
	id = wrep_claims_next_unrenewed(&d->claims, is_blocked);
	pthread_mutex_unlock(&d->lock);
	return id;
}

void wrep_delegation_renew(struct wrep *w, uint64_t id, uint8_t reason)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_renew(&d->claims, id, reason);
	pthread_mutex_unlock(&d->lock);
}

/* ---- flock --------------------------------------------------------------------------------------- */

/* No other thread knows the delegations yet. */
struct wrep_channel wrep_delegations_carry(struct wrep *w,
					   const struct wrep_flock_hooks *hooks) UNCHECKED
{
	struct wrep_delegations *d = w->delegations;

	d->flock = *hooks;
	return (struct wrep_channel){&d->lock, &d->session, &d->sessions};
}

/* ---- status -------------------------------------------------------------------------------------- */

void wrep_delegation_describe(const struct wrep *w, uint64_t id, struct wrep_delegation_status *out)
{
	struct wrep_delegations *d = w->delegations;
	struct wrep_claim_status claim;

	*out = (struct wrep_delegation_status){0};
	if (!d->delegates)
		return;
	enter(w, d);
	claim = wrep_claims_status(&d->claims, id);
	/* Without a leader, a writer waits for one, whatever the last one has said. */
	if (claim.waits_ms && !d->view.leader_id)
		claim = (struct wrep_claim_status){.waits_ms = claim.waits_ms};
	out->is_held = claim.state == WREP_CLAIM_HELD || claim.state == WREP_CLAIM_RELEASING;
	out->is_granted = claim.is_behind;
	out->is_holder_silent = claim.is_holder_silent;
	out->is_recalled = claim.is_recalled;
	out->waits_ms = claim.waits_ms;
	out->open_nodes = wrep_table_open_nodes(&d->table, id);
	if (d->sessions.term)
		out->holder = wrep_table_holder(&d->table, id, out->waiting, &out->waiting_count);
	else if (claim.state != WREP_CLAIM_NONE || claim.waits_ms)
		out->holder = claim.state != WREP_CLAIM_NONE ? w->node_id : claim.holder;
	pthread_mutex_unlock(&d->lock);
}

void wrep_delegations_count(struct wrep *w, struct wrep_delegation_counts *out)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	*out = (struct wrep_delegation_counts){0};
	if (d->delegates)
		*out = (struct wrep_delegation_counts){
			.held = d->claims.held,
			.waits_ms = wrep_claims_longest_wait_ms(&d->claims),
			.grants = d->claims.grants,
			.recalls = d->table.recalls,
			.is_recovering = d->sessions.term && wrep_sessions_recover(&d->sessions),
		};
	pthread_mutex_unlock(&d->lock);
}

/* ---- readers ------------------------------------------------------------------------------------- */

unsigned wrep_delegation_session_ms(const struct wrep *w)
{
	return w->delegations->timeout_ms;
}

struct rlog_timeouts wrep_delegation_session_range(const struct wrep *w)
{
	return (struct rlog_timeouts){w->delegations->shortest_ms, w->delegations->longest_ms};
}

unsigned wrep_delegation_reader_ms(const struct wrep *w, uint64_t node, bool is_new)
{
	struct wrep_delegations *d = w->delegations;
	unsigned left_ms = 0;

	enter(w, d);
	for (unsigned slot = 0; d->sessions.term && slot < RLOG_MEMBERS_MAX; slot++) {
		const struct wrep_peer *p = &d->sessions.peers[slot];

		if (p->node != node || p->state == WREP_PEER_FREE || p->state == WREP_PEER_LOST ||
		    p->heard_ms + d->timeout_ms <= d->claims.now_ms)
			continue;
		if (!is_new || (!d->has_lost_holders && !wrep_sessions_recover(&d->sessions) &&
				wrep_table_knows_reader(&d->table, slot)))
			left_ms = (unsigned)(p->heard_ms + d->timeout_ms - d->claims.now_ms);
	}
	pthread_mutex_unlock(&d->lock);
	return MIN(left_ms, d->shortest_ms);
}

uint64_t wrep_delegation_lost_writer(const struct wrep *w)
{
	struct wrep_delegations *d = w->delegations;
	uint64_t node = 0;

	pthread_mutex_lock(&d->lock);
	if (wrep_sessions_is_lost_writer(&d->sessions, d->sessions.deposed_writer))
		node = d->sessions.deposed_writer;
	pthread_mutex_unlock(&d->lock);
	return node;
}

void wrep_delegation_lease_expired(struct wrep *w, uint64_t node)
{
	struct wrep_delegations *d = w->delegations;

	pthread_mutex_lock(&d->lock);
	if (node == d->sessions.deposed_writer && node == d->succeeded.node &&
	    d->succeeded.term + 1 == d->sessions.term && d->succeeded.heard_ms)
		wrep_sessions_heard(&d->sessions, node, d->succeeded.heard_ms);
	pthread_mutex_unlock(&d->lock);
}

bool wrep_delegation_knows_readers(const struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	uint64_t readers[RLOG_MEMBERS_MAX];
	bool knows;

	pthread_mutex_lock(&d->lock);
	knows = wrep_claims_readers(&d->claims, id, readers) >= 0;
	pthread_mutex_unlock(&d->lock);
	return knows;
}

uint64_t wrep_delegation_opens_given_up(const struct wrep *w)
{
	struct wrep_delegations *d = w->delegations;
	uint64_t count;

	pthread_mutex_lock(&d->lock);
	count = d->claims.opens_given_up;
	pthread_mutex_unlock(&d->lock);
	return count;
}

/* ---- one file ----------------------------------------------------------------------------------- */

void wrep_delegation_use(struct wrep *w, uint64_t id, unsigned use)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_use(&d->claims, id, use);
	leave(d);
}

void wrep_delegation_unuse(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_unuse(&d->claims, id);
	leave(d);
}

bool wrep_delegation_open_waits(const struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	bool waits;

	pthread_mutex_lock(&d->lock);
	waits = wrep_claims_open_waits(&d->claims, id);
	pthread_mutex_unlock(&d->lock);
	return waits;
}

bool wrep_delegation_doze(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	bool dozes;

	enter(w, d);
	dozes = wrep_claims_doze(&d->claims, id);
	leave(d);
	return dozes;
}

void wrep_delegation_opened(struct wrep *w, uint64_t id, unsigned use, bool is_first)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_opened(&d->claims, id, use, is_first);
	leave(d);
}

void wrep_delegation_closing(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_closing(&d->claims, id);
	leave(d);
}

void wrep_delegation_closed(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_closed(&d->claims, id);
	leave(d);
}

void wrep_delegation_created(struct wrep *w, uint64_t id, bool is_own, bool like_sqlite)
{
	struct wrep_delegations *d = w->delegations;
	struct rlog_contact members[RLOG_MEMBERS_MAX];

	enter(w, d);
	if (is_own && d->claims.may_hold)
		wrep_claims_created(&d->claims, id, like_sqlite && d->delegates);
	/* A single node that replays its log has no creator to wait for. */
	if (d->sessions.term && (is_own || rlog_contacts(w->log, members) > 1))
		wrep_table_created(&d->table, id);
	leave(d);
}

void wrep_delegation_wish(struct wrep *w, uint64_t id, enum wrep_wish wish)
{
	struct wrep_delegations *d = w->delegations;

	if (!d->delegates)
		return;
	enter(w, d);
	wrep_claims_wish(&d->claims, id, wish);
	leave(d);
}

bool wrep_delegation_committed(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	bool is_recalled;

	if (!d->delegates)
		return false;
	enter(w, d);
	is_recalled = wrep_claims_committed(&d->claims, id);
	pthread_mutex_unlock(&d->lock);
	return is_recalled;
}

void wrep_delegation_doubt(struct wrep *w, uint64_t id, bool begins)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_doubt(&d->claims, id, begins);
	leave(d);
}

enum wrep_claim_state wrep_delegation_state(const struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	enum wrep_claim_state state;

	pthread_mutex_lock(&d->lock);
	state = wrep_claims_state(&d->claims, id);
	pthread_mutex_unlock(&d->lock);
	return state;
}

static unsigned readers_of(const struct wrep *w, uint64_t id, bool only_awake,
			   uint64_t out[RLOG_MEMBERS_MAX])
{
	struct wrep_delegations *d = w->delegations;
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	unsigned count = 0;
	int known;

	pthread_mutex_lock(&d->lock);
	known = d->view.term ? wrep_claims_readers(&d->claims, id, out) : 0;
	if (known > 0 && only_awake)
		known -= (int)wrep_claims_dormant_readers(&d->claims, id);
	pthread_mutex_unlock(&d->lock);
	if (known >= 0)
		return (unsigned)known;
	for (unsigned i = rlog_contacts(w->log, members); i-- > 0;)
		if (members[i].connected && members[i].id != w->node_id)
			out[count++] = members[i].id;
	return count;
}

unsigned wrep_delegation_readers_of(const struct wrep *w, uint64_t id,
				    uint64_t out[RLOG_MEMBERS_MAX])
{
	return readers_of(w, id, false, out);
}

unsigned wrep_delegation_awake_readers(const struct wrep *w, uint64_t id,
				       uint64_t out[RLOG_MEMBERS_MAX])
{
	return readers_of(w, id, true, out);
}

struct wrep_claim_step wrep_delegation_step(struct wrep *w, uint64_t id, bool is_writing)
{
	struct wrep_delegations *d = w->delegations;
	struct wrep_claim_step step;

	enter(w, d);
	step = wrep_claims_step(&d->claims, id, is_writing);
	d->grants = d->claims.grants;
	leave(d);
	return step;
}

void wrep_delegation_blocked(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_blocked(&d->claims, id);
	pthread_mutex_unlock(&d->lock);
}

void wrep_delegation_release(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	bool was_last;

	enter(w, d);
	wrep_claims_release(&d->claims, id);
	was_last = !d->claims.may_hold && !d->claims.held;
	leave(d);
	if (was_last) /* no transaction is left that may go on */
		wrep_delegations_review(w);
}
