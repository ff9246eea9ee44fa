#include "daemon/app/application.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include "base/application.h"
#include "base/json.h"
#include "base/owners.h"
#include "base/parse.h"
#include "base/report_json.h"
#include "base/task.h"
#include "base/values.h"
#include "conditions/inquiry.h"
#include "conditions/takeover.h"
#include "conditions/url.h"
#include "conditions/uses.h"
#include "daemon/app/clients.h"
#include "daemon/app/fitness.h"
#include "daemon/app/maintenance.h"
#include "daemon/app/outdated.h"
#include "daemon/app/tour_results.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "daemon/handover.h"
#include "daemon/settings.h"
#include "guarded.h"
#include "monitor/monitor.h"
#include "scope.h"

#define SOURCES_MAX RLOG_MEMBERS_MAX
#define TRANSFER_MS 2000
#define STOPPING_MS 50	       /* between looks at an application that stops */
#define EXPECTED "application" /* the setting */

static_assert(FSD_APP_CAUSE_SIZE == FSD_NOTE_TEXT, "a note has room for the cause");

/* A `run` of this node, or another node. Its slot is free from `until_ms` on. */
struct source {
	uint64_t id, until_ms;
	struct fsd_application_report report;
};

static struct fsd_task task;
static fsd_move_fn *planned_move;
static fsd_pin_fn *pin_everywhere;
static _Atomic bool is_expecting;			 /* the setting is on its way */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* no other lock is taken under it */
static struct source supervisors[SOURCES_MAX] GUARDED_BY(lock);
static struct source peers[SOURCES_MAX] GUARDED_BY(lock);
static struct fsd_placement placement GUARDED_BY(lock);
static struct fsd_placement_view last_view GUARDED_BY(lock); /* of the last decision */
static uint64_t last_leader GUARDED_BY(lock), previous_leader GUARDED_BY(lock);

/* ---- reports ------------------------------------------------------------------------------------ */

static bool is_valid(const struct source *s)
{
	return rlog_clock_ms() < s->until_ms;
}

static struct source *find(struct source *all, uint64_t id) REQUIRES(lock)
{
	for (struct source *s = all; s < all + SOURCES_MAX; s++)
		if (s->id == id && is_valid(s))
			return s;
	return NULL;
}

/* The source with this ID, or a new one in a free slot. NULL: there is no room. */
static struct source *find_or_add(struct source *all, uint64_t id) REQUIRES(lock)
{
	struct source *found = find(all, id);

	for (struct source *s = all; !found && s < all + SOURCES_MAX; s++)
		if (!is_valid(s)) {
			*s = (struct source){.id = id};
			found = s;
		}
	return found;
}

/* Merges the reports of this node's supervisors. Returns whether it has one, or should have one. */
static bool own_report(const struct fsd *fs, struct fsd_application_report *own)
{
	*own = (struct fsd_application_report){.is_drained = fs->daemon->drained,
					       .yielded_ago_s = UINT32_MAX};
	pthread_mutex_lock(&lock);
	for (unsigned i = 0; i < SOURCES_MAX; i++) {
		const struct fsd_application_report *r = &supervisors[i].report;

		if (!is_valid(&supervisors[i]))
			continue;
		if (r->cause[0] && (!own->cause[0] || r->state > own->state)) {
			memcpy(own->cause, r->cause, sizeof(own->cause));
			own->operator_stop = r->operator_stop;
		}
		if (r->state > own->state)
			own->state = r->state;
		/* A `run` with --failover-after outweighs those without. */
		if (!r->failover == !own->failover ? r->hindrance > own->hindrance : !own->failover)
			own->hindrance = r->hindrance;
		own->turns = MAX(own->turns, r->turns);
		if (r->failover > own->failover || (r->failover == own->failover && !r->partial))
			own->partial = r->partial;
		if (r->failover > own->failover)
			own->failover = r->failover;
		if (r->yielded_ago_s < own->yielded_ago_s)
			own->yielded_ago_s = r->yielded_ago_s;
		own->failures += r->failures;
	}
	pthread_mutex_unlock(&lock);
	if (own->failover == FSD_FAILOVER_ACCEPTS && own->is_drained)
		own->failover = FSD_FAILOVER_DECLINES;
	return (own->state != FSD_APP_STOPPED || fsd_application_is_expected(fs)) &&
	       !fs->daemon->identity.is_tiebreaker;
}

bool fsd_application_runs_here(void)
{
	LOCK_SCOPE(lock);

	for (const struct source *s = supervisors; s < supervisors + SOURCES_MAX; s++)
		if (is_valid(s) && s->report.state != FSD_APP_STANDBY &&
		    s->report.state != FSD_APP_FAILED)
			return true;
	return false;
}

void fsd_application_disconnected(uint64_t id)
{
	const uint64_t until_ms = rlog_clock_ms() + FSD_APP_VALID_MS;
	LOCK_SCOPE(lock);
	struct source *s = find(supervisors, id);

	if (s && s->until_ms > until_ms)
		s->until_ms = until_ms;
}

/* A copy of that node's report; all zeros if it reports nothing. */
static struct source peer_of(uint64_t node)
{
	struct source copy = {0};
	const struct source *peer;

	pthread_mutex_lock(&lock);
	peer = find(peers, node);
	if (peer)
		copy = *peer;
	pthread_mutex_unlock(&lock);
	return copy;
}

/* Sends this node's report to all other members. */
static void tell_members(struct fsd *fs, const struct rlog_status *status,
			 const struct fsd_application_report *own)
{
	struct fsd_note note = {.kind = FSD_NOTE_APPLICATION,
				.a = own->state | own->failover << 8 | own->operator_stop << 16 |
				     own->hindrance << 24 | (unsigned)own->is_drained << 28 |
				     own->turns << 29,
				.b = own->failures,
				.c = own->yielded_ago_s};

	memcpy(note.text, own->cause, sizeof(note.text));
	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].id != fs->daemon->identity.node)
			fsd_note_post(wrep_log(fs->wrep), status->members[i].id, &note, note.text);
}

static enum fsd_hindrance known_hindrance(uint64_t number)
{
	return number < FSD_HINDRANCES ? (enum fsd_hindrance)number : FSD_HINDRANCE_UNKNOWN;
}

void fsd_application_told(uint64_t from, const struct fsd_note *note)
{
	struct fsd_application_report report = {.state = note->a & 0xff,
						.failover = note->a >> 8 & 0xff,
						.operator_stop = note->a >> 16 & 0xff,
						.hindrance = known_hindrance(note->a >> 24 & 0xf),
						.is_drained = note->a >> 28 & 1,
						.turns = note->a >> 29,
						.failures = note->b,
						.yielded_ago_s = note->c};
	struct source *peer;

	if (report.state >= FSD_APP_STATES || report.failover >= FSD_FAILOVERS)
		return;
	memcpy(report.cause, note->text, sizeof(report.cause));
	pthread_mutex_lock(&lock);
	peer = find_or_add(peers, from);
	if (peer) {
		peer->report = report;
		peer->until_ms = rlog_clock_ms() + FSD_APP_VALID_MS;
	}
	pthread_mutex_unlock(&lock);
}

/* ---- the expectation ---------------------------------------------------------------------------- */

bool fsd_application_is_expected(const struct fsd *fs)
{
	char value[FSD_SETTING_SIZE];

	return fsd_setting_get(fs, EXPECTED, value);
}

static void expected(struct wrep_op *op, int result)
{
	(void)op;
	(void)result; /* the task tries again */
	is_expecting = false;
}

/* Records in the cluster that it has an application. Does not wait, so that a missing leader delays no report. */
static void expect(struct fsd *fs)
{
	static struct wrep_op op;

	if (!wrep_is_ready(fs->wrep) || fsd_application_is_expected(fs) ||
	    atomic_exchange(&is_expecting, true))
		return;
	op = (struct wrep_op){.done = expected};
	if (wrep_setting_set(fs->wrep, EXPECTED, "1", &op) != WREP_PENDING)
		is_expecting = false;
}

json_t *fsd_application_forget(struct fsd *fs)
{
	struct rlog_status status;
	int rv;

	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++) {
		const struct rlog_member *m = &status.members[i];
		struct source s = peer_of(m->id);

		if (m->id == fs->daemon->identity.node)
			own_report(fs, &s.report);
		if (s.report.state != FSD_APP_STOPPED)
			return json_pack(
				"{s:o}", "error",
				json_sprintf("'dqlitefs run' still supervises the "
					     "application on %s: stop it on every node first",
					     m->address));
	}
	rv = fsd_setting_set(fs, EXPECTED, NULL);
	return rv ? json_pack("{s:s}", "error", fsd_setting_strerror(rv)) : json_object();
}

void fsd_application_review(void)
{
	fsd_task_schedule(&task, 0);
}

/* ---- failover ----------------------------------------------------------------------------------- */

void fsd_application_pin(uint64_t until_ms)
{
	LOCK_SCOPE(lock);

	placement.pinned_until_ms = until_ms;
}

uint64_t fsd_application_running_since_ms(void)
{
	LOCK_SCOPE(lock);

	return placement.running_since_ms;
}

/* Remembers the last two leaders. Returns whether `id` is a new one. */
static bool note_leader(uint64_t id) REQUIRES(lock)
{
	if (!id || id == last_leader)
		return false;
	previous_leader = last_leader;
	last_leader = id;
	return true;
}

void fsd_application_viewed(const struct rlog_view *view)
{
	bool is_new;

	pthread_mutex_lock(&lock);
	is_new = note_leader(view->leader_id);
	pthread_mutex_unlock(&lock);
	if (is_new)
		fsd_application_review();
}

json_t *fsd_application_lease(const json_t *call)
{
	LOCK_SCOPE(lock);

	return json_pack("{s:b}", "granted",
			 (int)fsd_placement_lease(&placement, fsd_number_at(call, "tour"),
						  last_leader, fsd_number_at(call, "ms"),
						  rlog_clock_ms()));
}

/* Gives the other members of `v` their current reports. */
static void add_reports(struct fsd_placement_view *v) REQUIRES(lock)
{
	for (struct fsd_candidate *c = v->others; c < v->others + v->other_count; c++) {
		const struct source *peer = find(peers, c->id);

		c->report = peer ? peer->report : (struct fsd_application_report){0};
	}
}

bool fsd_application_may_move_to(uint64_t node)
{
	LOCK_SCOPE(lock);

	add_reports(&last_view);
	return fsd_placement_suits(&last_view, node);
}

json_t *fsd_application_candidates(const struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *tours = fsd_tour_results(fs), *members = json_array();

	for (unsigned i = 0; i < status->member_count; i++) {
		json_t *member = fsd_status_member(&status->members[i]);

		json_object_set(member, "failed_visit",
				json_object_get(fsd_at(tours, "failed"),
						fsd_text_at(member, "node")));
		json_array_append_new(members, member);
	}
	return json_pack("{s:o, s:O, s:{s:O}, s:o, s:o}", "leader", fsd_status_leader(status),
			 "members", members, "tour", "machines", members, "facts",
			 fsd_facts_json(status), "application", fsd_application_json(fs, status));
}

/* Returns the report of any member, including this node. */
static struct fsd_application_report report_of(const struct fsd *fs, uint64_t node)
{
	struct fsd_application_report report = peer_of(node).report;

	if (node == fs->daemon->identity.node)
		own_report(fs, &report);
	return report;
}

bool fsd_application_needs_run_on(const struct fsd *fs, const struct rlog_status *status,
				  const struct rlog_member *m)
{
	const struct fsd_application_report leader = report_of(fs, status->view.leader_id);

	return leader.failover && leader.state == FSD_APP_RUNNING && m->role == RLOG_VOTER &&
	       (m->is_self || m->connected) && report_of(fs, m->id).state == FSD_APP_STOPPED;
}

/* The URL tells as much about a failing part as a health check does. One that has never answered on this leader may fail
 * everywhere, and tells nothing. */
static enum fsd_partial partial_by_url(enum fsd_partial own, const json_t *candidates)
{
	const json_t *outcome = own ? fsd_url_outcome(candidates) : NULL;

	if (fsd_flag_at(outcome, "is_lasting") && fsd_flag_at(outcome, "has_answered_here"))
		return FSD_PARTIAL_UNSERVED;
	return own == FSD_PARTIAL_UNCHECKED && fsd_says_at(outcome, "state", "answers")
		       ? FSD_PARTIAL_HEALTHY
		       : own;
}

void fsd_application_view(const struct fsd *fs, const struct rlog_status *status,
			  struct fsd_placement_view *out)
{
	/* A drained node or a tiebreaker hands over right after its election, so it needs the facts as a follower too. */
	json_auto_t *candidates = status->view.role == RLOG_LEADER || fs->daemon->drained
					  ? fsd_application_candidates(fs, status)
					  : NULL;
	const bool is_tiebreaker = fs->daemon->identity.is_tiebreaker;

	*out = (struct fsd_placement_view){.is_in_maintenance = fsd_maintenance_reason(fs)};
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		struct fsd_candidate *c =
			m->is_self ? &out->self : &out->others[out->other_count++];

		if (candidates)
			*c = fsd_takeover_candidate(candidates,
						    json_array_get(fsd_at(candidates, "members"),
								   i));
		c->id = m->id;
		c->is_leader = m->id == status->view.leader_id;
		c->report = report_of(fs, m->id);
		/* `missing` is also 1 for a drained member. A tiebreaker may get no reports, and lets fsd_move() ask instead. */
		c->cannot_serve =
			m->missing == 1 && !m->is_self && !c->report.is_drained && !is_tiebreaker;
	}
	out->self.is_tiebreaker = is_tiebreaker;
	fsd_clients_view(fs, status, fsd_url_outcome(candidates), out);
	out->self.report.partial = partial_by_url(out->self.report.partial, candidates);
	pthread_mutex_lock(&lock);
	if (status->view.is_by_transfer)
		out->handed_by = last_leader == out->self.id ? previous_leader : last_leader;
	pthread_mutex_unlock(&lock);
}

/* Asks the policy what this node should do now. */
static struct fsd_placement_action decide(struct fsd *fs, const struct rlog_status *status)
{
	struct fsd_placement_view view;
	struct fsd_placement_action action;

	fsd_application_view(fs, status, &view);
	fsd_clients_remember(fs, status, &view, fsd_application_running_since_ms());
	pthread_mutex_lock(&lock);
	if (status->view.leader_id) /* some facts are comparisons with the leader */
		last_view = view;
	action = fsd_placement_step(&placement, &view, rlog_clock_ms());
	pthread_mutex_unlock(&lock);
	return action;
}

/* Begins or continues the handover of `action`. [the task] */
static void hand_over(struct fsd *fs, const struct fsd_placement_action *action)
{
	static const char *const reasons[] = {
		[FSD_LEAVE_TIEBREAKER] = "handed over because this node is a tiebreaker",
		[FSD_LEAVE_NO_CLIENTS] =
			"handed over because the --claim command fails, and clients still reach that node",
		[FSD_LEAVE_FAILING] = "handed over because the application fails on this node",
		[FSD_LEAVE_NO_CLAIM] = "handed over because the --claim command fails on this node",
		[FSD_LEAVE_NO_RUN] = "handed over because this node has no 'run --failover-after'",
		[FSD_LEAVE_NO_ADDRESS] =
			"handed over because this node cannot hold the floating address",
		[FSD_LEAVE_DRAINED] = "handed over because this node is drained",
		[FSD_LEAVE_DOUBTFUL] =
			"handed over because this node has failed its visit of a tour",
		[FSD_LEAVE_TOUR_DIED] = "handed over because a tour has left the application here"};
	const char *why = reasons[action->reason];
	const int rv =
		(action->is_forced ? fsd_transfer : planned_move)(fs, action->to, TRANSFER_MS, why);
	bool has_failed;

	pthread_mutex_lock(&lock);
	has_failed = fsd_placement_moved(&placement, action->to, rv, rlog_clock_ms());
	pthread_mutex_unlock(&lock);
	if (!rv && action->reason == FSD_LEAVE_NO_CLIENTS) /* `transfer --keep` meant this node */
		pin_everywhere(fs->daemon->follow, 0);
	if (has_failed || rv == -EINPROGRESS)
		fsd_task_schedule(&task, has_failed ? 0 : STOPPING_MS);
	if (action->reason == FSD_LEAVE_TIEBREAKER) /* it also asks servers that still catch up */
		return;
	if (!rv)
		fsd_log('W', "leadership was %s to=%08" PRIx64, why, action->to);
	else if (rv == -ENETUNREACH)
		fsd_log('W', "the application stays here, because the --claim command fails");
	else if (has_failed)
		fsd_log('W',
			"a node did not take over the application node=%08" PRIx64 " error=\"%s\"",
			action->to, strerror(-rv));
}

static bool has_full_disk(const struct fsd *fs)
{
	struct wrep_health health;

	wrep_health(fs->wrep, &health);
	return health.disk_full;
}

/* The task: sends this node's report, and carries out the policy's action. */
static int tell_and_decide(void *arg)
{
	static bool held_drain; /* at the last call */
	struct fsd *fs = arg;
	struct fsd_application_report own;
	const bool is_known = own_report(fs, &own);
	struct fsd_placement_action action;
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	action = decide(fs, &status);
	if (action.holds_drain || held_drain)
		wrep_leads_last(fs->wrep, fs->daemon->drained && !action.holds_drain);
	held_drain = action.holds_drain;
	if (!fsd_maintenance_reason(fs))
		fsd_outdated_review(fs, &status);
	if (own.state != FSD_APP_STOPPED)
		expect(fs);
	if (is_known && own.is_drained && has_full_disk(fs)) /* to raftlog, both look alike */
		own.hindrance = FSD_HINDRANCE_NODE_DOWN;
	if (is_known)
		tell_members(fs, &status, &own);
	if (action.to)
		hand_over(fs, &action);
	return FSD_APP_REPORT_MS;
}

void fsd_application_start(struct fsd *fs, fsd_move_fn *move, fsd_pin_fn *pin)
{
	planned_move = move;
	pin_everywhere = pin;
	fsd_clients_start(fs);
	fsd_task_start(&task, FSD_ON_WORKER, tell_and_decide, fs, 0);
}

void fsd_application_stop(void)
{
	fsd_task_stop(&task);
	fsd_clients_stop();
}

/* ---- answers ------------------------------------------------------------------------------------ */

/* Fills `out` from the request "application". False: the request is malformed. */
static bool parse_request(const json_t *request, struct source *out)
{
	const char *cause = fsd_string_at(request, "cause");
	const uint64_t state = fsd_number_at(request, "state");
	const uint64_t failover = fsd_number_at(request, "failover");
	const uint64_t failures = fsd_number_at(request, "failures");
	const uint64_t ago_s = fsd_number_at(request, "yielded_ago_s");
	const uint64_t busy_ms = fsd_number_at(request, "busy_ms");

	if (!cause || state >= FSD_APP_STATES || failover >= FSD_FAILOVERS || busy_ms > FSD_DAY_MS)
		return false;
	*out = (struct source){.id = fsd_number_at(request, "id"),
			       .report = {.state = (enum fsd_application_state)state,
					  .failover = (enum fsd_failover)failover,
					  .operator_stop =
						  (uint8_t)fsd_number_at(request, "operator_stop"),
					  .hindrance = known_hindrance(
						  fsd_number_at(request, "hindrance")),
					  .turns = (unsigned)MIN(fsd_number_at(request, "turns"),
								 FSD_APP_TURNS_MAX),
					  .partial = (uint8_t)fsd_number_at(request, "partial"),
					  .failures = (uint32_t)failures,
					  .yielded_ago_s = (uint32_t)ago_s}};
	snprintf(out->report.cause, sizeof(out->report.cause), "%s", cause);
	if (state != FSD_APP_STOPPED)
		out->until_ms = rlog_clock_ms() + busy_ms + FSD_APP_VALID_MS;
	return true;
}

/* Stores a supervisor's report, and wakes the task if its state has changed. False: there is no room. */
static bool store(struct fsd *fs, const struct source *new)
{
	struct source *slot, old = {0};

	pthread_mutex_lock(&lock);
	slot = find_or_add(supervisors, new->id);
	if (slot) {
		old = *slot;
		*slot = *new;
	}
	pthread_mutex_unlock(&lock);
	if (old.until_ms && new->report.failures > old.report.failures)
		fsd_events_add(fs->daemon->events, &(struct fsd_event){.kind = "application-fail"},
			       "the application failed on this node: %s", new->report.cause);
	if (new->report.state != old.report.state || new->report.failover != old.report.failover ||
	    new->report.hindrance != old.report.hindrance)
		fsd_task_schedule(&task, 0);
	return slot;
}

static json_t *denial(const char *why)
{
	return json_pack("{s:s, s:b}", "error", why, "denied", 1);
}

bool fsd_application_admits(const struct fsd *fs, uid_t uid)
{
	struct statx top;

	return !uid ||
	       (!statx(fs->top_fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_UID, &top) &&
		top.stx_uid == fsd_id_to_cluster(&fsd_node_owners.users, uid));
}

json_t *fsd_application_denial(const struct fsd *fs, uid_t uid)
{
	if (fsd_application_admits(fs, uid))
		return NULL;
	return denial("only root and the owner of the mount point may control the application: "
		      "'chown' the mount point to the application's user");
}

json_t *fsd_application_answer(struct fsd *fs, const json_t *request)
{
	struct rlog_status status;
	struct source source;
	bool hands_over;

	/* The mount point's owner may not set facts, so it gets one topic for what its `run` observes: supervise/run/uses.h. */
	if (json_is_object(json_object_get(request, "uses"))) {
		fsd_facts_put("uses-of-owner", json_object_get(request, "uses"), FSD_USES_VALID_MS);
		return json_object();
	}
	if (!parse_request(request, &source))
		return json_pack("{s:s}", "error", "not a request");
	if (!store(fs, &source))
		return denial("too many 'dqlitefs run' commands report to this node: stop one");
	fsd_fitness_take_proof(source.id, json_object_get(request, "proof"),
			       source.until_ms ? FSD_APP_VALID_MS : 0);
	rlog_status(wrep_log(fs->wrep), &status);
	hands_over = source.report.failover == FSD_FAILOVER_YIELDS && decide(fs, &status).to;
	if (hands_over)
		fsd_task_schedule(&task, 0);
	return json_pack("{s:b, s:o}", "hands_over", hands_over, "ticket",
			 fsd_number_json(fsd_fitness_ticket()));
}

json_t *fsd_application_json(const struct fsd *fs, const struct rlog_status *status)
{
	const uint64_t with_clients = fsd_clients_machine(fs);
	json_auto_t *unclaimed = fsd_clients_unclaimed(fs, status);
	const char *when = fsd_at(unclaimed, "home") ? "last-move" : "earlier";
	json_t *list = json_array();

	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		struct source s = peer_of(m->id);

		if (m->id == fs->daemon->identity.node ? own_report(fs, &s.report)
						       : s.id && m->connected) {
			json_t *entry = fsd_application_report_json(&s.report, m->id, m->address);

			json_object_set_new(entry, "has_clients",
					    json_boolean(m->id == with_clients));
			json_object_set_new(entry, "claim_failed",
					    fsd_at(unclaimed, fsd_text_at(entry, "node"))
						    ? json_string(when)
						    : json_null());
			json_array_append_new(list, entry);
		}
	}
	return list;
}
