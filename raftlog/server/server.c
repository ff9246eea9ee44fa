/* A server: its time, its turn, its life. Each step's effects are carried out in step.c.
 *
 * The happy path of a commit on the leader: rlog_server_submit() queues the request; the turn gives
 * all that wait to libraft in one SUBMIT step; the step's update carries the same entries back, which
 * are staged in the log, and one AppendEntries range per follower, which goes out; the turn starts
 * the log write. Its end is a PERSISTED_ENTRIES step; a follower's answer is a RECEIVE step; one of
 * the two moves the commit index, and rlog_server_deliver() hands the entries up.
 */
#include "server/server.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <xxhash.h>
#include "log/log.h"
#include "log/snapshot.h"
#include "rest.h"
#include "server/inside.h"

#define DEFAULT_HEARTBEAT_MS 50
#define AGAIN_MS 50 /* to the next attempt at a change of members */

/* ---- time --------------------------------------------------------------------------------- */

void rlog_server_now(struct rlog_server *s, uint64_t now_ms)
{
	assert(now_ms >= s->now);
	/* Even a resting node has its turns more often. */
	if (now_ms - s->now > MAX(s->timing.election_timeout_ms / 4, 2 * RLOG_TICK_MS))
		s->timing.woke_ms = now_ms;
	s->now = now_ms;
}

static void look_at_members(struct rlog_server *s)
{
	const bool again = s->now >= s->members.review_ms && rlog_server_amnesia_tick(s);

	if (!rlog_server_failed(s))
		rlog_server_members_tick(s);
	if (again && s->members.review_ms > s->now + AGAIN_MS)
		s->members.review_ms = s->now + AGAIN_MS;
}

void rlog_server_shortest_timeout(struct rlog_server *s, unsigned shortest_ms)
{
	assert(shortest_ms <= s->timing.election_timeout_ms);
	s->timing.shorter_by_ms = s->timing.election_timeout_ms - shortest_ms;
}

unsigned rlog_server_rest_period_ms(const struct rlog_server *s)
{
	return rlog_rest_period_ms(s->timing.election_timeout_ms - s->timing.shorter_by_ms);
}

bool rlog_server_may_rest(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;

	if (rlog_server_rest_period_ms(s) <= s->timing.heartbeat_ms)
		return false;
	if (!rlog_server_leads(s))
		return rlog_server_followed(s) != NULL;
	if (s->transfer.is_on || s->rest.barred_term == s->lead.term)
		return false;
	for (const struct raft_server *m = conf->servers; m < conf->servers + conf->n; m++)
		if (m->id != s->id && rlog_server_heard(s, m->id) &&
		    rlog_server_match(s, m->id) < rlog_log_last(s->log))
			return false;
	return true;
}

void rlog_server_rest(struct rlog_server *s, bool rests)
{
	s->rest.is_on = rests;
}

/* When libraft's timer is due. A resting leader delays libraft's short heartbeat, so that all heartbeats leave together. */
static uint64_t raft_deadline(const struct rlog_server *s)
{
	uint64_t at = raft_timeout(&s->raft);

	if (s->rest.is_on && s->raft.state == RAFT_LEADER)
		at += rlog_server_rest_period_ms(s) - s->timing.heartbeat_ms;
	return at > s->timing.raft_rests_until_ms ? at : s->timing.raft_rests_until_ms;
}

/* Handles libraft's timer. A leader's counts from its last message to each member, even to a spare that it no longer sends to.
 * Such a timer stays in the past, so libraft is then asked a few times per heartbeat. */
static void time_out(struct rlog_server *s)
{
	if (rlog_server_abstains(s))
		override_timer_start(&s->raft, s->now);
	else if (!rlog_server_campaign_if_overdue(s))
		rlog_server_timeout(s);
	if (raft_timeout(&s->raft) <= s->now)
		s->timing.raft_rests_until_ms = s->now + 1 + s->timing.heartbeat_ms / 5;
}

void rlog_server_tick(struct rlog_server *s)
{
	if (rlog_server_failed(s))
		return;
	if (s->now >= raft_deadline(s))
		time_out(s);
	if (!rlog_server_failed(s))
		rlog_server_expire(s);
	if (!rlog_server_failed(s))
		look_at_members(s);
	if (!rlog_server_failed(s))
		rlog_server_yield_tick(s);
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

uint64_t rlog_server_deadline(const struct rlog_server *s)
{
	uint64_t at = raft_deadline(s);

	if (rlog_server_failed(s))
		return s->now;
	if (!TAILQ_EMPTY(&s->requests.waiting))
		at = earlier(at, TAILQ_FIRST(&s->requests.waiting)->deadline_ms);
	if (!TAILQ_EMPTY(&s->requests.in_flight))
		at = earlier(at, TAILQ_FIRST(&s->requests.in_flight)->deadline_ms);
	if (s->disk.is_full && !s->disk.writing)
		at = earlier(at, s->disk.retry_ms);
	if (s->transfer.is_on)
		at = earlier(at, rlog_server_transfer_deadline(s));
	at = earlier(at, s->members.review_ms);
	at = earlier(at, rlog_server_campaign_deadline(s));
	at = earlier(at, s->forward.probe_ms);
	at = earlier(at, rlog_server_sync_deadline(s));
	for (unsigned i = 0; i < s->peer_count; i++)
		at = earlier(at, rlog_server_thrift_deadline(s, &s->peers[i]));
	/* A long delivery goes on in the next turn. */
	if (rlog_server_has_deliveries(s) || s->requests.has_news)
		at = s->now;
	return at;
}

uint64_t rlog_server_advanced(const struct rlog_server *s)
{
	const uint64_t parts[] = {s->raft.commit_index, s->delivery.index, rlog_log_last(s->log),
				  rlog_log_durable(s->log)};

	return XXH3_64bits(parts, sizeof parts);
}

uint64_t rlog_server_moved(const struct rlog_server *s)
{
	const uint64_t parts[] = {s->disk.is_full,
				  s->disk.refusing,
				  s->delivery.view.term,
				  s->delivery.view.leader_id,
				  (uint64_t)s->delivery.view.role * 2 + s->delivery.view.ready,
				  s->members.committed,
				  s->members.uncommitted,
				  rlog_server_format(s),
				  rlog_server_needs(s),
				  rlog_log_is_contradicted(s->log),
				  rlog_log_wants_snapshot(s->log),
				  rlog_server_was_behind(s)};
	uint64_t relayed = 0;

	for (unsigned i = 0; i < s->peer_count; i++)
		relayed |= (uint64_t)(s->now < s->peers[i].relayed_until_ms) << i;
	return XXH3_64bits_withSeed(parts, sizeof parts, relayed);
}

static void assert_invariants(const struct rlog_server *s)
{
	const bool leads = s->raft.state == RAFT_LEADER;

	assert(s->lead.term == (leads ? s->raft.current_term : 0));
	assert((s->lead.barrier_index != 0) == leads);
	assert(s->lead.barrier_index <= rlog_log_last(s->log));
	assert(s->transfer.is_on || !s->transfer.fired);
	assert(s->disk.writing || !s->disk.is_outrun);
	assert(s->forward.cursor <= s->forward.last + 1);
	assert(STAILQ_EMPTY(&s->guests.queue) == (s->guests.bytes == 0));
}

void rlog_server_turn(struct rlog_server *s)
{
	static void (*const parts[])(struct rlog_server *) = {
		rlog_server_regain,	 rlog_server_campaign_turn,	 rlog_server_transfer_turn,
		rlog_server_guests_turn, rlog_server_submit_waiting,	 rlog_server_forward_turn,
		rlog_server_send_turn,	 rlog_server_commits_turn,	 rlog_server_sync_turn,
		rlog_server_pace_turn,	 rlog_server_contradiction_turn, rlog_server_notes_turn,
		rlog_server_start_write,
	};

	if (!rlog_server_failed(s))
		assert_invariants(s);
	s->requests.has_news = false;
	for (size_t i = 0; i < sizeof parts / sizeof parts[0] && !rlog_server_failed(s); i++)
		parts[i](s);
}

/* ---- life --------------------------------------------------------------------------------- */

int rlog_server_new(struct rlog_server **out, const struct rlog_server_config *config,
		    struct rlog_log *log, uint64_t now_ms, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_server *s = calloc(1, sizeof *s);
	int rv;

	if (s == NULL) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "out of memory");
		return -ENOMEM;
	}
	TAILQ_INIT(&s->requests.waiting);
	TAILQ_INIT(&s->requests.in_flight);
	STAILQ_INIT(&s->guests.queue);
	TAILQ_INIT(&s->sync.calls);
	s->forward.probe_ms = s->sync.ask_ms = s->thrift.late_ms = NEVER;
	s->stream = XXH3_64bits_withSeed(&now_ms, sizeof now_ms, config->seed);
	s->guests.are_refused = config->refuses_forwarded;
	s->log = log;
	s->io = config->io;
	s->cb = config->cb;
	s->ctx = config->ctx;
	s->now = now_ms;
	s->members.review_ms = NEVER;
	s->campaign.at_ms = NEVER;
	s->timing.commit_timeout_ms =
		config->commit_timeout_ms != 0 ? config->commit_timeout_ms : RLOG_COMMIT_TIMEOUT_MS;
	if (strlen(config->address) >= sizeof s->address) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "address too long address=%.64s...",
			 config->address);
		free(s);
		return -ENAMETOOLONG;
	}
	strcpy(s->address, config->address);
	s->id = config->id;
	s->timing.seed = config->seed;
	s->format.reads = config->format_reads != 0 ? config->format_reads : RLOG_FORMAT_LEVEL;
	s->members.stands_by = config->stands_by;
	s->members.is_tiebreaker = config->is_tiebreaker;
	s->members.replace_after_ms = config->replace_after_ms;
	s->members.zone = config->zone;
	s->timing.heartbeat_ms =
		config->heartbeat_ms != 0 ? config->heartbeat_ms : DEFAULT_HEARTBEAT_MS;
	s->timing.election_timeout_ms = config->election_timeout_ms != 0
						? config->election_timeout_ms
						: RLOG_ELECTION_TIMEOUT_MS;
	rv = rlog_server_core(s, errmsg);
	if (rv != 0) {
		free(s);
		return rv;
	}
	rv = rlog_server_start(s, errmsg);
	if (rv != 0) {
		rlog_server_free(s);
		return rv;
	}
	if (!rlog_server_sole_voter(s))
		s->timing.promised_until_ms = now_ms + config->promise_ms;
	s->refusals.first_term = s->raft.current_term;
	s->refusals.first_ms = now_ms;
	*out = s;
	return 0;
}

void rlog_server_end(struct rlog_server *s)
{
	rlog_server_fail(s, "this node has stopped");
	rlog_server_end_all(s);
	rlog_server_sync_end(s);
}

void rlog_server_free(struct rlog_server *s)
{
	if (s == NULL)
		return;
	rlog_server_end(s);
	raft_close(&s->raft, NULL);
	rlog_server_guests_free(s);
	free(s->scratch.entries);
	free(s->scratch.records);
	free(s);
}

void rlog_server_progress(const struct rlog_server *s, struct rlog_status *status)
{
	status->commit_index = s->raft.commit_index;
	status->delivered_index = s->delivery.index;
	status->last_index = rlog_log_last(s->log);
	status->durable_index = rlog_log_durable(s->log);
	status->log_bytes = rlog_log_bytes(s->log);
	status->log_bytes_since = rlog_log_bytes_since(s->log);
	for (unsigned i = 0; i < status->member_count; i++)
		status->members[i].match_index = rlog_server_match(s, status->members[i].id);
}

void rlog_server_status(struct rlog_server *s, struct rlog_status *out)
{
	struct rlog_log_room room;
	const char *address;

	memset(out, 0, sizeof *out);
	rlog_log_room(s->log, &room);
	out->log_room = room.beyond == -ENOSPC ? room.bytes : UINT64_MAX;
	out->view = s->delivery.view;
	rlog_server_leader(s, &address);
	snprintf(out->leader_address, sizeof out->leader_address, "%s", address);
	out->first_index = rlog_log_first(s->log);
	out->wants_snapshot = rlog_log_wants_snapshot(s->log);
	out->snapshot_index =
		rlog_log_snapshot(s->log) != NULL ? rlog_log_snapshot(s->log)->index : 0;
	out->format_reads = s->format.reads;
	out->format_needed = rlog_server_needs(s);
	out->format_level = rlog_server_format(s);
	out->disk_full = s->disk.is_full || (s->disk.refusing && !room.spare);
	out->behind = !rlog_server_failed(s) && rlog_server_is_behind(s);
	out->refused_messages = s->refusals.count;
	out->is_contradicted = rlog_log_is_contradicted(s->log);
	for (unsigned i = s->peer_count; out->is_contradicted && i-- > 0;)
		if (s->peers[i].contradicts != CONTRADICTS_NOTHING)
			strcpy(out->contradicted_by, s->peers[i].address);
	out->voters_wanted = s->members.voters;
	out->member_count = rlog_server_members(s, out->members);
	rlog_server_progress(s, out);
}
