/* Which node leads: transfers of leadership, fast failover, and a leader that resumes its term or yields.
 *
 * A transfer without a named target chooses a node whose files are up to date. After a leader's death, a follower whose
 * files lag lets the others campaign first. A leader that still cannot serve for a while yields to a node that can. Its
 * files may lack entries of earlier terms, or its disk may hang. So does a leader that is much slower than the others (pace.c).
 * A tiebreaker yields without any wait.
 */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include "base/configuration.h"
#include "log/log.h"

/* ---- a disk that hangs ---- */

/* A write that never returns is no error: the node continues, its heartbeats prevent an election, and nobody can write.
 * So a leader times its write. Applications may hang before they commit, so without a write it reads a block now and
 * then. After a while it yields. It does so sooner if a majority of the others has stored the entries, because that
 * rules out a cause that all disks share.
 *
 * Where only the leader writes, a handover restarts the application, which costs more than any pause of a disk. Such a
 * leader waits much longer, and yields only if the others have stored what it could not.
 *
 * Storing the term and vote blocks the whole loop. So a node whose disk hangs ignores later terms until the disk
 * answers.
 */

#define PATIENCE_MS 3000
#define PATIENCE_ELECTIONS 4 /* and not less than so many election timeouts */
#define SOLE_WRITER_PATIENCE_MS 15000
#define PROBE_MS 1000
#define SLOW_BYTES_PER_MS 4000 /* a large write gets more time */

/* How long a leader tolerates a condition that keeps it from serving. */
static uint64_t patience_ms(const struct rlog_server *s)
{
	const uint64_t elections = (uint64_t)s->timing.election_timeout_ms * PATIENCE_ELECTIONS;

	return elections > PATIENCE_MS ? elections : PATIENCE_MS;
}

bool rlog_server_disk_hangs(const struct rlog_server *s)
{
	const uint64_t patience = patience_ms(s);

	return s->disk.is_outrun || (s->disk.writing && s->now - s->disk.write_ms >= patience) ||
	       (s->disk.probing && s->now - s->disk.probe_ms >= patience);
}

/* Has this leader's disk hung for so long that it should hand leadership over? */
static bool must_leave_disk(const struct rlog_server *s)
{
	if (!rlog_server_disk_hangs(s))
		return false;
	if (!s->guests.are_refused)
		return true;
	if (!s->disk.writing)
		return s->now - s->disk.probe_ms >= SOLE_WRITER_PATIENCE_MS;
	return s->now - s->disk.write_ms >=
		       SOLE_WRITER_PATIENCE_MS + s->disk.write_bytes / SLOW_BYTES_PER_MS &&
	       rlog_server_others_have(s, s->raft.last_stored + 1);
}

/* Checks the write in progress. Without one, a leader of several voters probes the disk. */
static void probe_tick(struct rlog_server *s)
{
	const uint64_t allowed_ms = (uint64_t)s->timing.election_timeout_ms * 5 / 4 +
				    s->disk.write_bytes / SLOW_BYTES_PER_MS;

	if (s->disk.writing && s->now - s->disk.write_ms >= allowed_ms && rlog_server_leads(s) &&
	    rlog_server_others_have(s, s->raft.last_stored + 1))
		s->disk.is_outrun = true;
	if (s->io.probe == NULL || s->disk.writing || s->disk.probing || !rlog_server_leads(s) ||
	    rlog_server_sole_voter(s) || s->now - s->disk.probe_ms < PROBE_MS)
		return;
	s->disk.probing = true;
	s->disk.probe_ms = s->now;
	s->io.probe(s->io.ctx);
}

void rlog_server_probed(struct rlog_server *s)
{
	assert(s->disk.probing);
	s->disk.probing = false;
}

/* ---- transferring leadership ---- */

/* A transfer holds new submissions back once the target is close, and waits until the target has every entry. Only then
 * does libraft tell the target to start an election: libraft itself would do so too early, and a target that lacks
 * entries ignores it. No application writes meanwhile, so the target must have been heard within the election timeout. */

#define HOLD_BEHIND 256 /* entries a transfer's target may lack when submissions stop */

/* Ranks a member as the next leader: the first entry that its files lack, with a head start if it serves and suits the
 * owner. */
static uint64_t weighted_missing(const struct rlog_server *s, uint64_t id)
{
	const uint64_t missing = rlog_server_missing_of(s, id);

	return missing > 1 && rlog_server_suits_as_leader(s, id) ? missing + HOLD_BEHIND : missing;
}

/* Chooses among the voters that answer: the requested one, else the one whose files are furthest, and among equals the
 * one with the longest log. Returns 0 if there is none. */
static uint64_t transfer_target(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	uint64_t best = 0, best_missing = 0, best_match = 0;

	for (unsigned i = 0; i < conf->n; i++) {
		const struct raft_server *server = &conf->servers[i];
		const uint64_t missing = weighted_missing(s, server->id);
		const uint64_t match = rlog_server_match(s, server->id);

		if (server->id == s->raft.id || server->role != RAFT_VOTER ||
		    (s->transfer.to != 0 && server->id != s->transfer.to) ||
		    !rlog_server_heard(s, server->id))
			continue;
		if (best == 0 || missing > best_missing ||
		    (missing == best_missing && match > best_match)) {
			best = server->id;
			best_missing = missing;
			best_match = match;
		}
	}
	return best;
}

/* Lets submissions continue. The target may still start the election that it was told to, as any node may at any time. */
static void end_hold(struct rlog_server *s)
{
	if (s->raft.state == RAFT_LEADER)
		override_cancel_transfer(&s->raft);
	if (s->transfer.fired && s->raft.state == RAFT_LEADER) {
		s->transfer.doubted_term = s->raft.current_term;
		s->transfer.doubted_until_ms = s->now + s->timing.election_timeout_ms;
	}
	s->transfer.fired = false;
	s->transfer.hold_until_ms = 0;
	s->transfer.rest_until_ms = s->now + s->raft.election_timeout;
}

static void end_transfer(struct rlog_server *s, int result)
{
	assert(s->transfer.is_on);
	end_hold(s);
	s->transfer.is_on = false;
	s->transfer.result = result;
	if (result != 0)
		rlog_server_log(s, 'W', "leadership stays here: %s node=%08llx",
				result == -EHOSTUNREACH ? "no other node answers"
							: "no other node took over in time",
				(unsigned long long)s->transfer.to);
}

int rlog_server_transfer(struct rlog_server *s, uint64_t id, unsigned timeout_ms)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	bool found = false;

	if (rlog_server_failed(s) || !rlog_server_leads(s))
		return -EALREADY;
	for (unsigned i = 0; i < conf->n; i++)
		if (conf->servers[i].role == RAFT_VOTER && conf->servers[i].id != s->raft.id &&
		    (id == 0 || conf->servers[i].id == id))
			found = true;
	if (!found)
		return -ENOENT;
	if (s->transfer.is_on)
		return -EBUSY;
	s->transfer.to = id;
	if (transfer_target(s) == 0 && rlog_server_knows_who_answers(s))
		return -EHOSTUNREACH;
	s->transfer.is_on = true;
	s->transfer.fired = false;
	s->transfer.hold_until_ms = s->transfer.rest_until_ms = 0;
	s->transfer.until_ms = s->now + timeout_ms;
	s->transfer.result = 0;
	return 0;
}

int rlog_server_transfer_result(const struct rlog_server *s)
{
	return s->transfer.is_on || !rlog_server_leads(s) ? 0 : s->transfer.result;
}

bool rlog_server_holds_submissions(const struct rlog_server *s)
{
	return s->transfer.is_on && s->transfer.hold_until_ms != 0;
}

uint64_t rlog_server_transfer_deadline(const struct rlog_server *s)
{
	uint64_t at = s->transfer.until_ms;

	if (s->transfer.hold_until_ms != 0 && s->transfer.hold_until_ms < at)
		at = s->transfer.hold_until_ms;
	if (s->transfer.rest_until_ms > s->now && s->transfer.rest_until_ms < at)
		at = s->transfer.rest_until_ms;
	return at;
}

/* Tells the target to start an election, once it has every entry. */
static void fire(struct rlog_server *s, uint64_t target)
{
	struct raft_event event = {.type = RAFT_TRANSFER};

	assert(s->raft.state == RAFT_LEADER && !s->transfer.fired);
	assert(target != s->id);
	if (s->raft.leader_state.transferee != 0 ||
	    rlog_server_match(s, target) != rlog_log_last(s->log))
		return;
	event.transfer.server_id = target;
	s->transfer.fired = rlog_server_step(s, &event, NULL, NULL, NULL) == 0;
	rlog_server_log_lead(s, 'I', "handing leadership over node=%08llx",
			     (unsigned long long)target);
}

/* Continues or ends a transfer of leadership.
 *
 * An attempt holds submissions back for at most an election timeout, in which a live target takes over. They then
 * continue for as long, and the next attempt follows until the transfer's time is over. A target that falls silent ends
 * the transfer at once, unless it has been told to start an election. It may then be writing its vote to a slow disk,
 * and has until the end of the attempt. */
void rlog_server_transfer_turn(struct rlog_server *s)
{
	uint64_t target;

	if (!s->transfer.is_on)
		return;
	if (!rlog_server_leads(s)) {
		end_transfer(s, 0);
		return;
	}
	if (s->transfer.hold_until_ms != 0 && s->now >= s->transfer.hold_until_ms)
		end_hold(s);
	target = transfer_target(s);
	if (target == 0 && !s->transfer.fired && rlog_server_knows_who_answers(s)) {
		end_transfer(s, -EHOSTUNREACH);
		return;
	}
	if (s->now >= s->transfer.until_ms) {
		end_transfer(s, -ETIMEDOUT);
		return;
	}
	if (target == 0 || s->now < s->transfer.rest_until_ms)
		return;
	if (s->transfer.hold_until_ms == 0 &&
	    rlog_server_match(s, target) + HOLD_BEHIND >= rlog_log_last(s->log))
		s->transfer.hold_until_ms = s->now + s->raft.election_timeout;
	if (!s->transfer.fired)
		fire(s, target);
}

/* ---- fast failover ---- */

/* A leader whose process has ended is succeeded at once.
 *
 * Normally all followers learn of it within a moment (rlog_server_gone()), and forget the leader. The first of them
 * asks for votes a few milliseconds later, so no node waits for an election timer.
 *
 * It asks with pre-vote only, which changes no term, vote or timer. So a node that was told wrongly does no harm: the
 * leader refuses, and so does each node that hears the leader. It may also ask again soon, if a node that was not told
 * yet has refused. The real vote uses libraft's timer, because faster repetitions could always be too fast for the
 * disks that store it.
 *
 * Two nodes that ask at the same moment can take each other's votes away. So each asks in a slot of its own, as
 * many to a round as there are voters, early in the slot: the rest of it is for the votes. A node that is asked by one
 * with a shorter log takes over that slot, since a busy leader leaves some logs short (send.c).
 */

/* The time between the turns of two voters in a campaign. It is short enough for every voter, even one whose files lag, to
 * ask before the election timers run out. */
static unsigned slot_ms(const struct rlog_server *s)
{
	const unsigned third = s->timing.election_timeout_ms / (3 * s->raft.configuration.n);

	return third < s->timing.heartbeat_ms ? third : s->timing.heartbeat_ms;
}

/* Returns the delay until this node asks for votes after node `gone` has ended; NEVER if it has no vote. A node whose
 * files lag asks a round later. */
static uint64_t delay_ms(struct rlog_server *s, uint64_t gone)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	uint64_t slot = rlog_server_is_behind(s) ? conf->n : 0;

	for (unsigned i = 0; i < conf->n; i++) {
		if (conf->servers[i].role != RAFT_VOTER || conf->servers[i].id == gone)
			continue;
		if (conf->servers[i].id == s->id)
			return slot * slot_ms(s) +
			       raft_random(&s->timing.seed, slot_ms(s) / 10, slot_ms(s) / 2 + 1);
		slot++;
	}
	return NEVER;
}

static void begin_campaign(struct rlog_server *s, uint64_t gone)
{
	const struct raft *r = &s->raft;
	const uint64_t delay = delay_ms(s, gone);

	override_forget_leader(&s->raft);
	if (delay == NEVER)
		return;
	s->campaign.at_ms = s->now + delay;
	s->campaign.round_ms = r->configuration.n * slot_ms(s);
	s->campaign.until_ms = s->now + r->election_timeout;
	s->campaign.term = r->current_term;
}

void rlog_server_gone(struct rlog_server *s, uint64_t id)
{
	const struct raft *r = &s->raft;

	if (rlog_server_failed(s))
		return;
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			s->peers[i].heard_ms = s->peers[i].relayed_until_ms = 0;
	if (r->state != RAFT_FOLLOWER || r->follower_state.current_leader.id != id)
		return;
	rlog_server_log(s, 'I', "the leader's process has ended node=%08llx",
			(unsigned long long)id);
	begin_campaign(s, id);
}

static bool is_voter(const struct rlog_server *s)
{
	const struct raft_server *self = rlog_configuration_find(&s->raft.configuration, s->id);

	return self != NULL && self->role == RAFT_VOTER;
}

bool rlog_server_campaign_if_overdue(struct rlog_server *s)
{
	const uint64_t leader = rlog_server_overdue_leader(s);

	if (leader == 0 || !is_voter(s))
		return false;
	override_timer_start(&s->raft, s->now);
	begin_campaign(s, leader);
	return true;
}

/* Is the campaign still undecided? It is while it has time left, and there is no new leader and no new term. */
static bool is_open(const struct rlog_server *s)
{
	const struct raft *r = &s->raft;

	if (r->current_term != s->campaign.term || s->now >= s->campaign.until_ms)
		return false;
	return r->state == RAFT_FOLLOWER
		       ? r->follower_state.current_leader.id == 0
		       : r->state == RAFT_CANDIDATE && r->candidate_state.in_pre_vote;
}

void rlog_server_campaign_asked(struct rlog_server *s, uint64_t last_term, uint64_t last_index)
{
	const uint64_t last = rlog_log_last(s->log), term = rlog_server_term_of(s, last);

	if (last_term > term || (last_term == term && last_index >= last))
		return;
	if (s->campaign.at_ms != NEVER) {
		if (s->raft.state == RAFT_FOLLOWER && !rlog_server_is_behind(s))
			s->campaign.at_ms = s->now;
	} else if (s->members.is_tiebreaker && s->raft.state == RAFT_CANDIDATE &&
		   s->raft.candidate_state.in_pre_vote && s->raft.last_stored == last) {
		rlog_server_stand(s); /* it had asked while that server still followed the leader */
	}
}

uint64_t rlog_server_campaign_deadline(const struct rlog_server *s)
{
	/* libraft starts no election while entries are being written, and then waits for another election timeout. */
	return s->raft.last_stored == rlog_log_last(s->log) ? s->campaign.at_ms : NEVER;
}

void rlog_server_campaign_turn(struct rlog_server *s)
{
	if (s->now < rlog_server_campaign_deadline(s))
		return;
	if (!is_open(s)) {
		s->campaign.at_ms = NEVER;
		return;
	}
	s->campaign.at_ms = s->now + s->campaign.round_ms;
	rlog_server_stand(s);
}

/* ---- resuming a term ---- */

/* A leader that lost its majority resumes its term when the majority is back.
 *
 * libraft steps down when a majority has not answered for an election timeout, which is right: the fences close,
 * and others that hear each other may elect a leader. Often nobody does, because all were cut off from each other,
 * or had stopped. Then the former leader takes up its term again with the first sign of life that makes a
 * majority. No election, nor a term, comes between, and what waited for its commit gets it.
 *
 * This is no second leader of that term, but the same one, which had been silent for a while, as any leader may.
 * It has the votes of a majority for the term, and nobody gives a second one. Its log is what it was: as long as
 * the term lasts, only its leader adds entries, and that is this node. A term ends when a node votes in a later
 * one, or hears of it; a restart forgets (inside.h), and so does an install, which may take entries out of the log.
 *
 * A node that is heard may not hear this one. So there is one attempt, and the next only after a majority has committed
 * another entry of this node. In between, it votes like any other node.
 */

/* Has a majority been heard since this node stepped down? */
static bool is_majority_heard(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	unsigned voters = 0, heard = 0;

	for (unsigned i = 0; i < conf->n; i++) {
		if (conf->servers[i].role != RAFT_VOTER)
			continue;
		voters++;
		heard += conf->servers[i].id == s->id;
		for (unsigned k = 0; k < s->peer_count; k++)
			heard += s->peers[k].id == conf->servers[i].id &&
				 s->peers[k].heard_ms > s->regain.since_ms;
	}
	return heard > voters / 2;
}

/* Makes this candidate the leader of the term that it has already won, by replaying the votes to libraft. */
static void count_votes(struct rlog_server *s)
{
	struct raft *r = &s->raft;
	struct raft_message message = {.type = RAFT_REQUEST_VOTE_RESULT, .server_address = ""};
	struct raft_event event = {.type = RAFT_RECEIVE};
	unsigned voter = 0;
	int rv;

	assert(r->voted_for == s->id);
	for (unsigned i = 0; i < r->configuration.n; i++) {
		if (r->configuration.servers[i].role != RAFT_VOTER)
			continue;
		override_grant_vote(r, voter++);
		if (r->configuration.servers[i].id != s->id)
			message.server_id = r->configuration.servers[i].id;
	}
	message.request_vote_result = (struct raft_request_vote_result){.version = 2,
									.term = r->current_term,
									.vote_granted = true};
	event.receive.message = &message;
	rv = rlog_server_step(s, &event, NULL, NULL, NULL);
	if (rv != 0)
		rlog_server_fail(s, "cannot become the leader again: %s", raft_strerror(rv));
}

void rlog_server_regain(struct rlog_server *s)
{
	struct raft *r = &s->raft;

	if (s->regain.term == 0 || rlog_server_failed(s))
		return;
	if (r->current_term != s->regain.term || !is_voter(s)) {
		s->regain.term = 0;
		return;
	}
	if (r->last_stored != rlog_log_last(s->log) || !is_majority_heard(s))
		return;
	s->regain.term = 0;
	assert(r->state != RAFT_LEADER);
	if (r->state == RAFT_FOLLOWER)
		rlog_server_stand(s);
	if (!rlog_server_failed(s) && r->state == RAFT_CANDIDATE && r->candidate_state.in_pre_vote)
		count_votes(s);
}

/* ---- yielding ---- */

#define TIMEOUT_MS 1000 /* for the other to take over */

/* Chooses among the answering voters whose files, or log, reach at least to `index`: those that suit the owner go first, and
 * among them the one that reaches furthest. After a failed transfer only the reach counts, because a voter that suits may lag
 * or hang for good. Returns 0 if there is none. */
static uint64_t furthest_voter(const struct rlog_server *s, uint64_t index, bool files)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	uint64_t best = 0, best_has = 0;
	bool best_suits = false;

	for (unsigned i = 0; i < conf->n; i++) {
		const uint64_t id = conf->servers[i].id;
		const uint64_t has =
			files ? rlog_server_missing_of(s, id) - 1 : rlog_server_match(s, id);
		bool suits;

		if (id == s->id || conf->servers[i].role != RAFT_VOTER ||
		    !rlog_server_heard(s, id) || has < index)
			continue;
		suits = s->transfer.result == 0 && rlog_server_suits_as_leader(s, id);
		if (best != 0 && (suits == best_suits ? has <= best_has : best_suits))
			continue;
		best = id;
		best_has = has;
		best_suits = suits;
	}
	return best;
}

/* Have this leader's files been up to date in its term, perhaps before it resumed that? They may lag later by what is
 * written here. The owner may also report at any time that it can serve nothing, as with a full disk. */
static bool serves(struct rlog_server *s)
{
	const uint64_t missing = rlog_server_missing(s);

	if (missing == 1)
		return false;
	if (missing == 0 || missing > s->lead.barrier_index)
		s->lead.served_term = s->lead.term;
	return s->lead.served_term == s->lead.term;
}

static void hand_over(struct rlog_server *s, uint64_t to, const char *reason)
{
	if (to == 0)
		return;
	s->lead.yield_ms = s->now + patience_ms(s);
	rlog_server_log(s, 'W',
			"this node is the leader, but %s: leadership goes to another "
			"node=%08llx",
			reason, (unsigned long long)to);
	rlog_server_transfer(s, to, TIMEOUT_MS);
}

/* Could a successor have caught up? The leader itself cannot deliver its barrier while its owner waits for a snapshot, which
 * only another leader can send. */
static bool may_yield(const struct rlog_server *s)
{
	return rlog_server_ready(s) ||
	       (s->lead.barrier_index != 0 && s->raft.commit_index >= s->lead.barrier_index &&
		s->now - s->lead.since_ms >= TIMEOUT_MS);
}

/* Hands a tiebreaker's leadership to a server that has its barrier, and so all earlier entries. A tiebreaker is elected when
 * it alone has the last entries. */
static void leave_to_server(struct rlog_server *s)
{
	const uint64_t to = may_yield(s) ? furthest_voter(s, s->lead.barrier_index, true) : 0;

	if (to != 0)
		rlog_server_transfer(s, to, TIMEOUT_MS);
}

void rlog_server_yield_tick(struct rlog_server *s)
{
	const char *reason;
	uint64_t faster;

	if (!rlog_server_leads(s) || s->transfer.is_on || s->now < s->lead.yield_ms)
		return;
	probe_tick(s);
	if (must_leave_disk(s))
		hand_over(s, furthest_voter(s, s->raft.last_stored, false),
			  "its disk does not answer");
	else if (s->members.is_tiebreaker)
		leave_to_server(s);
	else if (may_yield(s) && !serves(s) && s->now - s->lead.since_ms >= patience_ms(s))
		hand_over(s, furthest_voter(s, s->lead.barrier_index, true),
			  "its files are not up to date, or its disk is full");
	else if ((faster = rlog_server_pace_yield(s, &reason)) != 0)
		hand_over(s, faster, reason);
}
