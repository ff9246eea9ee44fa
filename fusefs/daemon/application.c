#include "daemon/application.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "conditions/inquiry.h"
#include "conditions/takeover.h"
#include "conditions/uses.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "daemon/fitness.h"
#include "daemon/handover.h"
#include "daemon/maintenance.h"
#include "daemon/outdated.h"
#include "daemon/settings.h"
#include "daemon/tour_lease.h"
#include "daemon/tour_results.h"
#include "guarded.h"
#include "monitor/monitor.h"
#include "node/application.h"
#include "node/json.h"
#include "node/owners.h"
#include "node/parse.h"
#include "node/task.h"
#include "node/values.h"
#include "scope.h"

#define SOURCES_MAX RLOG_MEMBERS_MAX
#define TRANSFER_MS 2000
#define STOPPING_MS 50	       /* between looks at an application that stops */
#define RETRY_MS 10000	       /* for a node that did not take over */
#define EXPECTED "application" /* the setting */

static_assert(FSD_APP_CAUSE_SIZE == FSD_NOTE_TEXT, "a note has room for the cause");

/* A `run` of this node, or another node. Its slot is free from `until_ms` on. */
struct source {
	uint64_t id, until_ms;
	struct fsd_application_report report;
};

static struct fsd_task task;
static fsd_move_fn *planned_move;
static _Atomic uint64_t pinned_until_ms;
static _Atomic bool is_expecting;			 /* the setting is on its way */
static _Atomic bool is_in_maintenance;			 /* as of the task's last run */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* no other lock is taken under it */
static struct source supervisors[SOURCES_MAX] GUARDED_BY(lock);
static struct source peers[SOURCES_MAX] GUARDED_BY(lock);
static struct source unfit[SOURCES_MAX] GUARDED_BY(lock);	 /* as of the task's last run */
static struct source last_resorts[SOURCES_MAX] GUARDED_BY(lock); /* as of the task's last run */
static struct source avoided[SOURCES_MAX] GUARDED_BY(lock);	 /* they did not take over */
static bool was_supervised GUARDED_BY(lock);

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

/* Keeps `id` in the list `all` for `duration_ms` from now. 0 removes it. */
static void list_for(struct source *all, uint64_t id, uint64_t duration_ms)
{
	LOCK_SCOPE(lock);
	struct source *s = find_or_add(all, id);

	if (s)
		s->until_ms = rlog_clock_ms() + duration_ms;
}

static bool is_listed(struct source *all, uint64_t id)
{
	LOCK_SCOPE(lock);

	return find(all, id);
}

/* Merges the reports of this node's supervisors. Returns whether it has one, or should have one. */
static bool own_report(const struct fsd *fs, struct fsd_application_report *own)
{
	const bool remembers = wrep_has_settings(fs->wrep);
	bool is_known = fsd_application_is_expected(fs);

	*own = (struct fsd_application_report){.yielded_ago_s = UINT32_MAX};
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
		if (r->failover > own->failover)
			own->failover = r->failover;
		if (r->yielded_ago_s < own->yielded_ago_s)
			own->yielded_ago_s = r->yielded_ago_s;
		own->failures += r->failures;
	}
	is_known |= remembers ? own->state != FSD_APP_STOPPED : was_supervised;
	pthread_mutex_unlock(&lock);
	return is_known && !fs->daemon->identity.is_tiebreaker;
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
				.a = own->state | own->failover << 8 | own->operator_stop << 16,
				.b = own->failures,
				.c = own->yielded_ago_s};

	memcpy(note.text, own->cause, sizeof(note.text));
	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].id != fs->daemon->identity.node)
			fsd_note_post(wrep_log(fs->wrep), status->members[i].id, &note, note.text);
}

void fsd_application_told(uint64_t from, const struct fsd_note *note)
{
	struct fsd_application_report report = {.state = note->a & 0xff,
						.failover = note->a >> 8 & 0xff,
						.operator_stop = note->a >> 16 & 0xff,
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
	pinned_until_ms = until_ms;
}

bool fsd_application_may_move_to(uint64_t node)
{
	const struct fsd_application_report its = peer_of(node).report;
	bool fails_over = false;

	if (!is_in_maintenance && (is_listed(unfit, node) || is_listed(last_resorts, node)))
		return false;
	pthread_mutex_lock(&lock);
	for (unsigned i = 0; i < SOURCES_MAX; i++)
		fails_over |= (supervisors[i].report.failover && is_valid(&supervisors[i])) ||
			      (peers[i].report.failover && is_valid(&peers[i]));
	pthread_mutex_unlock(&lock);
	return !fails_over || is_in_maintenance ||
	       (its.failover == FSD_FAILOVER_ACCEPTS && its.yielded_ago_s == UINT32_MAX);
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

/* Returns the entry of member `m` among the `candidates`, borrowed. */
static const json_t *candidate(const json_t *candidates, const struct rlog_member *m)
{
	json_auto_t *wanted = json_pack("{s:o}", "node", fsd_hex_json(8, m->id));

	return fsd_entry_about(fsd_at(candidates, "members"), wanted);
}

const char *fsd_application_lack_on(const json_t *candidates, const struct rlog_member *m)
{
	return fsd_takeover_obstacle(candidates, candidate(candidates, m), FSD_TAKEOVER_LEADERSHIP)
		.lack;
}

/* Could member `m` take over now? Only the leader knows `missing`, which is 1 for a member that is drained or cannot serve. */
static bool can_take_over(const json_t *candidates, const struct rlog_member *m,
			  enum fsd_takeover purpose)
{
	return m->connected && m->missing != 1 &&
	       !fsd_takeover_obstacle(candidates, candidate(candidates, m), purpose).why;
}

bool fsd_application_can_start_on(const json_t *candidates, const struct rlog_member *m)
{
	return can_take_over(candidates, m, FSD_TAKEOVER_HANDOVER);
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

	if (m->profile.format_reads && m->profile.format_reads < RLOG_FORMAT_NAMES)
		return false; /* releases before 0.4.0 do not report their `run` */
	return leader.failover && leader.state == FSD_APP_RUNNING && m->role == RLOG_VOTER &&
	       (m->is_self || m->connected) && report_of(fs, m->id).state == FSD_APP_STOPPED;
}

bool fsd_application_has_standby(const struct rlog_status *status, const json_t *candidates)
{
	for (unsigned i = 0; i < status->member_count; i++)
		if (fsd_application_can_start_on(candidates, &status->members[i]))
			return true;
	return false;
}

bool fsd_application_would_be_stranded(const struct fsd *fs, const struct rlog_status *status,
				       const json_t *candidates)
{
	struct fsd_application_report own;

	own_report(fs, &own);
	return own.failover && !fsd_maintenance_reason(fs) &&
	       !fsd_application_has_standby(status, candidates);
}

/* Would member `m` accept the handover? A floating address also moves in a cluster without --failover-after, or without any `run`. */
static bool accepts(const json_t *candidates, const struct rlog_member *m,
		    const struct fsd_application_report *own, bool needs_address)
{
	const struct fsd_application_report its = peer_of(m->id).report;
	const json_t *address = fsd_member_facts(candidates, candidate(candidates, m), "address");

	if (needs_address && !json_is_boolean(fsd_at(address, "held")))
		return false;
	return its.failover == FSD_FAILOVER_ACCEPTS ||
	       (needs_address && !own->failover && !its.failover && its.state != FSD_APP_FAILED &&
		(its.state != FSD_APP_STOPPED || own->state == FSD_APP_STOPPED));
}

/* Chooses the next leader: the voter that yielded longest ago, so that each node gets a turn before any gets a second one. Among
 * equals, a last resort comes last. Returns 0 if none can take over. */
static uint64_t successor(const struct rlog_status *status, const json_t *candidates,
			  const struct fsd_application_report *own, bool needs_address)
{
	struct source best = {0};

	if (status->view.role != RLOG_LEADER || rlog_clock_ms() < pinned_until_ms ||
	    is_in_maintenance || fsd_tour_lease_is_held())
		return 0;
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		const struct source peer = peer_of(m->id);

		if (!can_take_over(candidates, m, FSD_TAKEOVER_LEADERSHIP) ||
		    is_listed(avoided, m->id) || !accepts(candidates, m, own, needs_address))
			continue;
		if (!best.id || peer.report.yielded_ago_s > best.report.yielded_ago_s ||
		    (peer.report.yielded_ago_s == best.report.yielded_ago_s &&
		     is_listed(last_resorts, best.id)))
			best = (struct source){.id = m->id, .report = peer.report};
	}
	return best.id;
}

/* As fsd_move(), but an application that never ends does not prevent its failover. [the task] */
static int move_in_time(struct fsd *fs, uint64_t node, const char *why)
{
	static uint64_t began_ms, last_ms;
	const int rv = planned_move(fs, node, TRANSFER_MS, why);

	if (rlog_clock_ms() - last_ms >= RETRY_MS)
		began_ms = rlog_clock_ms();
	last_ms = rv == -EINPROGRESS ? rlog_clock_ms() : 0;
	if (rv == -EINPROGRESS && rlog_clock_ms() - began_ms >= FSD_MOVE_PATIENCE_MS)
		return fsd_transfer(fs, node, TRANSFER_MS, why);
	return rv;
}

/* Begins or continues a move to `node`, unless that is 0. A node that fails to take over is avoided for RETRY_MS. [the task] */
static void hand_over(struct fsd *fs, uint64_t node, const char *why)
{
	const int rv = node ? move_in_time(fs, node, why) : -EALREADY;

	if (!rv)
		fsd_log('W', "leadership was %s to=%08" PRIx64, why, node);
	if (rv == -EINPROGRESS)
		fsd_task_schedule(&task, STOPPING_MS);
	if (!rv || rv == -EALREADY || rv == -EINPROGRESS)
		return;
	fsd_log('W', "a node did not take over the application node=%08" PRIx64 " error=\"%s\"",
		node, strerror(-rv));
	list_for(avoided, node, RETRY_MS);
	fsd_task_schedule(&task, 0);
}

/* Does this node lead although it is drained, and have to hand over by a planned move? A drained node is elected if no other
 * can be. Meanwhile this keeps raftlog from taking leadership away at the first chance. [the task] */
static bool leads_while_drained(struct fsd *fs, const struct rlog_status *status, bool fails_over)
{
	static bool has_followed, had_duty; /* since the drain; at the last call */
	const bool is_drained = fs->daemon->drained, leads = status->view.role == RLOG_LEADER;
	bool has_duty;

	has_followed = is_drained && (has_followed || !leads);
	has_duty = has_followed && leads && fails_over &&
		   (!is_in_maintenance || fsd_application_runs_here());
	if (has_duty != had_duty)
		wrep_leads_last(fs->wrep, is_drained && !has_duty);
	had_duty = has_duty;
	return has_duty;
}

/* Lists the members that are unfit or a last resort, for Raft's thread, which should not parse facts. */
static void rate_members(const struct rlog_status *status, const json_t *candidates)
{
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		const bool is_last_resort =
			fsd_conditions_is_last_resort(candidates, candidate(candidates, m));

		list_for(unfit, m->id,
			 fsd_application_lack_on(candidates, m) ? FSD_APP_VALID_MS : 0);
		list_for(last_resorts, m->id, is_last_resort ? FSD_APP_VALID_MS : 0);
	}
}

/* Is the leader unable to hold the floating address? */
static bool lacks_address(const json_t *candidates)
{
	return fsd_string_at(fsd_member_facts(candidates, fsd_at(candidates, "leader"), "address"),
			     "problem");
}

/* Has an election made a last resort the leader, although `next` is a better choice? After a transfer it keeps the application,
 * because an operator has chosen it, or no other node could take over. */
static bool is_elected_last_resort(const struct rlog_status *status, uint64_t next)
{
	return next && !status->view.is_by_transfer &&
	       is_listed(last_resorts, status->view.leader_id) && fsd_application_may_move_to(next);
}

/* The task: sends this node's report, and hands leadership over if the application cannot stay here. */
static int tell_and_decide(void *arg)
{
	static uint64_t absent_since_ms; /* this node leads without `run --failover-after`; or 0 */
	struct fsd *fs = arg;
	struct fsd_application_report own;
	const bool is_known = own_report(fs, &own);
	struct rlog_status status;
	json_auto_t *candidates = NULL;
	uint64_t next;

	rlog_status(wrep_log(fs->wrep), &status);
	/* A drained node or a tiebreaker hands over right after its election, so it keeps the lists as a follower too. */
	if (status.view.role == RLOG_LEADER || (fs->daemon->drained && status.view.leader_id)) {
		candidates = fsd_application_candidates(fs, &status);
		rate_members(&status, candidates);
	}
	is_in_maintenance = fsd_maintenance_reason(fs);
	if (!is_in_maintenance)
		fsd_outdated_review(fs, &status);
	if (own.state != FSD_APP_STOPPED)
		expect(fs);
	if (own.failover == FSD_FAILOVER_ACCEPTS && fs->daemon->drained)
		own.failover = FSD_FAILOVER_DECLINES;
	if (is_known)
		tell_members(fs, &status, &own);
	next = successor(&status, candidates, &own, false);
	if (own.failover || !next)
		absent_since_ms = 0;
	else if (!absent_since_ms)
		absent_since_ms = rlog_clock_ms();
	if (leads_while_drained(fs, &status, own.failover))
		hand_over(fs, next, "handed over because this node is drained");
	else if (own.failover == FSD_FAILOVER_YIELDS)
		hand_over(fs, next, "handed over because the application fails on this node");
	else if (absent_since_ms && rlog_clock_ms() - absent_since_ms >= FSD_APP_ABSENT_MS)
		hand_over(fs, next, "handed over because this node has no 'run --failover-after'");
	else if (is_elected_last_resort(&status, next))
		hand_over(fs, next, "handed over because this node has failed its visit of a tour");
	else if (lacks_address(candidates))
		hand_over(fs, successor(&status, candidates, &own, true),
			  "handed over because this node cannot hold the floating address");
	return FSD_APP_REPORT_MS;
}

void fsd_application_start(struct fsd *fs, fsd_move_fn *move)
{
	planned_move = move;
	fsd_task_start(&task, FSD_ON_WORKER, tell_and_decide, fs, 0);
}

void fsd_application_stop(void)
{
	fsd_task_stop(&task);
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
	was_supervised = true;
	pthread_mutex_unlock(&lock);
	if (old.until_ms && new->report.failures > old.report.failures)
		fsd_events_add(fs->daemon->events, &(struct fsd_event){.kind = "application-fail"},
			       "the application failed on this node: %s", new->report.cause);
	if (new->report.state != old.report.state || new->report.failover != old.report.failover)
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
	json_auto_t *candidates = NULL;
	bool hands_over;

	/* The mount point's owner may not set facts, so it gets one topic for what its `run` observes: supervise/uses.h. */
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
	if (source.report.failover == FSD_FAILOVER_YIELDS)
		candidates = fsd_application_candidates(fs, &status);
	hands_over = candidates && successor(&status, candidates, &source.report, false);
	if (hands_over)
		fsd_task_schedule(&task, 0);
	return json_pack("{s:b, s:o}", "hands_over", hands_over, "ticket",
			 fsd_number_json(fsd_fitness_ticket()));
}

/* Returns a member's entry of the status' "application", as a new object. */
static json_t *member_json(const struct rlog_member *m, const struct fsd_application_report *r)
{
	static const char *const states[FSD_APP_STATES] = {"stopped",  "standby",  "running",
							   "starting", "stopping", "failed"};
	const bool is_unknown = r->cause[0] && r->operator_stop == FSD_OPERATOR_STOP_UNKNOWN;

	return json_pack("{s:o, s:o, s:s, s:o, s:o, s:o}", "node", fsd_hex_json(8, m->id),
			 "address", fsd_bytes_json(m->address), "state", states[r->state],
			 "failures", fsd_number_json(r->failures), "last_failure",
			 r->cause[0] ? fsd_bytes_json(r->cause) : json_null(),
			 "stopped_by_operator",
			 is_unknown ? json_null()
				    : json_boolean(r->operator_stop == FSD_OPERATOR_STOP_YES));
}

json_t *fsd_application_json(const struct fsd *fs, const struct rlog_status *status)
{
	json_t *list = json_array();

	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		struct source s = peer_of(m->id);

		if (m->id == fs->daemon->identity.node ? own_report(fs, &s.report)
						       : s.id && m->connected)
			json_array_append_new(list, member_json(m, &s.report));
	}
	return list;
}
