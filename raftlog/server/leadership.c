/* Leadership goes to who can serve.
 *
 * A leader that hands over without a name given chooses a node whose files are up to date (leadership.c), and a follower
 * whose files lag lets others stand first for the place of a leader that has gone (leadership.c). Whoever leads all the same,
 * and cannot serve for a while, hands over to a node that can: because its files still lack entries of before its time,
 * or its disk does not answer.
 */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include "base/configuration.h"
#include "log/log.h"

/* ---- hang ---- */

/* A disk that does not answer.
 *
 * A write that never returns is no error: the node goes on, its heartbeats keep the others from electing a leader, and
 * nobody can write. So a leader looks at how long its write takes, and where there is none, as applications hang before they
 * come to commit, it reads a block now and then. After a while it hands over (leadership.c). It does so sooner if a majority of
 * the others has stored the entries, because that rules out a cause that all disks share.
 *
 * Term and vote are stored while everything else waits. So a node whose disk hangs does not hear of a later term, until it
 * can store that: it answers what can be answered, and takes no part.
 */

#define PATIENCE_MS 3000
#define PATIENCE_ELECTIONS 4 /* and not less than so many election timeouts */
#define PROBE_MS 1000
#define OUTRUN_LEVEL 7u
#define SLOW_BYTES_PER_MS 4000 /* a large write gets more time */

/* So long a leader puts up with what keeps it from serving. */
static uint64_t server_patience_ms(const struct rlog_server *s)
{
	const uint64_t elections = (uint64_t)s->election_timeout_ms * PATIENCE_ELECTIONS;

	return elections > PATIENCE_MS ? elections : PATIENCE_MS;
}

bool rlog_server_disk_hangs(const struct rlog_server *s)
{
	const uint64_t patience = server_patience_ms(s);

	return s->is_outrun || (s->writing && s->now - s->write_ms >= patience) ||
	       (s->probing && s->now - s->probe_ms >= patience);
}

static bool majority_is_ahead(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	unsigned voters = 0, ahead = 0;

	for (unsigned i = 0; i < conf->n; i++) {
		const uint64_t id = conf->servers[i].id;

		if (conf->servers[i].role != RAFT_VOTER)
			continue;
		voters++;
		ahead += id != s->id && rlog_server_match(s, id) > s->raft.last_stored;
	}
	return ahead > voters / 2;
}

/* Ask the disk for a sign of life, if this node leads others and has none. To be called every now and then. */
static void server_probe_tick(struct rlog_server *s)
{
	const uint64_t allowed_ms =
		(uint64_t)s->election_timeout_ms * 5 / 4 + s->write_bytes / SLOW_BYTES_PER_MS;

	if (s->writing && s->now - s->write_ms >= allowed_ms && rlog_server_leads(s) &&
	    rlog_server_needs(s) >= OUTRUN_LEVEL && majority_is_ahead(s))
		s->is_outrun = true;
	if (s->io.probe == NULL || s->writing || s->probing || !rlog_server_leads(s) ||
	    rlog_server_sole_voter(s) || s->now - s->probe_ms < PROBE_MS)
		return;
	s->probing = true;
	s->probe_ms = s->now;
	s->io.probe(s->io.ctx);
}

void rlog_server_probed(struct rlog_server *s)
{
	s->probing = false;
}

/* ---- transfer ---- */

/* Handing leadership over.
 *
 * A hand-over keeps new submissions back once the target is close, waits until it has everything,
 * and only then lets libraft send it on its way: libraft itself would send it when it has what it
 * had acknowledged, and the target ignores that when there is more. Only a target that was heard within
 * the election timeout is worth that: nobody writes meanwhile.
 */

#define HOLD_BEHIND 256 /* entries a transfer's target may lack when submissions stop */

/* Whom to hand over to, of the voters that answer: the one asked for, else that whose owner's files are the most up to
 * date, and of equal ones that which has most of the log. 0: none. */
static uint64_t transfer_target(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	uint64_t best = 0, best_missing = 0, best_match = 0;

	for (unsigned i = 0; i < conf->n; i++) {
		const struct raft_server *server = &conf->servers[i];
		const uint64_t missing = rlog_server_missing_of(s, server->id);
		const uint64_t match = rlog_server_match(s, server->id);

		if (server->id == s->raft.id || server->role != RAFT_VOTER ||
		    (s->transfer_to != 0 && server->id != s->transfer_to) ||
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

/* Submissions go on. What the target was sent already it may still heed: it becomes a candidate then, as any
 * node may at any time. */
static void end_hold(struct rlog_server *s)
{
	if (s->raft.state == RAFT_LEADER) {
		s->raft.leader_state.transferee = 0;
		s->raft.leader_state.transferring = false;
	}
	if (s->transfer_fired && s->raft.state == RAFT_LEADER) {
		s->doubted_term = s->raft.current_term;
		s->doubted_until_ms = s->now + s->election_timeout_ms;
	}
	s->transfer_fired = false;
	s->hold_until_ms = 0;
	s->rest_until_ms = s->now + s->raft.election_timeout;
}

static void end_transfer(struct rlog_server *s, int result)
{
	end_hold(s);
	s->transferring = false;
	s->transfer_result = result;
	if (result != 0)
		rlog_server_log(s, 'W', "leadership stays here: %s node=%08llx",
				result == -EHOSTUNREACH ? "no other node answers"
							: "no other node took over in time",
				(unsigned long long)s->transfer_to);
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
	if (s->transferring)
		return -EBUSY;
	s->transfer_to = id;
	if (transfer_target(s) == 0 && rlog_server_knows_who_answers(s))
		return -EHOSTUNREACH;
	s->transferring = true;
	s->transfer_fired = false;
	s->hold_until_ms = s->rest_until_ms = 0;
	s->transfer_until_ms = s->now + timeout_ms;
	s->transfer_result = 0;
	return 0;
}

int rlog_server_transfer_result(const struct rlog_server *s)
{
	return s->transferring || !rlog_server_leads(s) ? 0 : s->transfer_result;
}

bool rlog_server_holds_submissions(const struct rlog_server *s)
{
	return s->transferring && s->hold_until_ms != 0;
}

uint64_t rlog_server_transfer_deadline(const struct rlog_server *s)
{
	uint64_t at = s->transfer_until_ms;

	if (s->hold_until_ms != 0 && s->hold_until_ms < at)
		at = s->hold_until_ms;
	if (s->rest_until_ms > s->now && s->rest_until_ms < at)
		at = s->rest_until_ms;
	return at;
}

/* Send the target on its way, once it has everything. */
static void fire(struct rlog_server *s, uint64_t target)
{
	struct raft_event event = {.type = RAFT_TRANSFER};

	if (s->raft.leader_state.transferee != 0 ||
	    rlog_server_match(s, target) != rlog_log_last(s->log))
		return;
	event.transfer.server_id = target;
	s->transfer_fired = rlog_server_step(s, &event, NULL, NULL, NULL) == 0;
	rlog_server_log_lead(s, 'I', "handing leadership over node=%08llx",
			     (unsigned long long)target);
}

/* An attempt holds submissions back for an election timeout at most: whoever lives has taken over by then.
 * After it they go on for as long, and then, until the transfer's time is over, comes the next. A target
 * that falls silent ends all at once, unless it is on its way: then it may be writing its own vote to a slow disk,
 * and has until the end of the attempt. */
void rlog_server_transfer_turn(struct rlog_server *s)
{
	uint64_t target;

	if (!s->transferring)
		return;
	if (!rlog_server_leads(s)) {
		end_transfer(s, 0);
		return;
	}
	if (s->hold_until_ms != 0 && s->now >= s->hold_until_ms)
		end_hold(s);
	target = transfer_target(s);
	if (target == 0 && !s->transfer_fired && rlog_server_knows_who_answers(s)) {
		end_transfer(s, -EHOSTUNREACH);
		return;
	}
	if (s->now >= s->transfer_until_ms) {
		end_transfer(s, -ETIMEDOUT);
		return;
	}
	if (target == 0 || s->now < s->rest_until_ms)
		return;
	if (s->hold_until_ms == 0 &&
	    rlog_server_match(s, target) + HOLD_BEHIND >= rlog_log_last(s->log))
		s->hold_until_ms = s->now + s->raft.election_timeout;
	if (!s->transfer_fired)
		fire(s, target);
}

/* ---- campaign ---- */

/* A leader whose process has ended is succeeded at once.
 *
 * In the good case all followers learn of it within a moment (rlog_server_gone()), and forget the leader. The
 * first of them asks for votes a few milliseconds later, the others grant them, and nobody has waited for an
 * election timer.
 *
 * It asks with pre-vote only, which changes nothing anywhere: no term, no vote, no timer. So a node that was told
 * wrongly disturbs nobody: the leader refuses, and so does each node that hears the leader. And so it may ask
 * again soon, should a node that was not told yet have refused. The vote itself, once a majority would grant it,
 * is libraft's, with libraft's timer: repeated as soon, it might always be too soon for the disks that store it.
 *
 * Two nodes that ask at the same moment can take each other's votes away. So each asks in a slot of its own, as
 * many to a round as there are voters, early in the slot: the rest of it is for the votes. A node that is asked by one
 * with a shorter log takes over that slot, since a busy leader leaves some logs short (send.c).
 */

/* So long that everybody, also those whose files lag, has asked before election timers run out. */
static unsigned slot_ms(const struct rlog_server *s)
{
	const unsigned third = s->election_timeout_ms / (3 * s->raft.configuration.n);

	return third < s->heartbeat_ms ? third : s->heartbeat_ms;
}

/* From now until this node asks, once node `gone` has gone; NEVER: it has no vote. Whose files lag asks a round later. */
static uint64_t delay_ms(struct rlog_server *s, uint64_t gone)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	uint64_t slot = rlog_server_is_behind(s) ? conf->n : 0;

	for (unsigned i = 0; i < conf->n; i++) {
		if (conf->servers[i].role != RAFT_VOTER || conf->servers[i].id == gone)
			continue;
		if (conf->servers[i].id == s->id)
			return slot * slot_ms(s) +
			       raft_random(&s->seed, slot_ms(s) / 10, slot_ms(s) / 2 + 1);
		slot++;
	}
	return NEVER;
}

void rlog_server_gone(struct rlog_server *s, uint64_t id)
{
	const struct raft *r = &s->raft;
	uint64_t delay;

	if (rlog_server_failed(s))
		return;
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			s->peers[i].heard_ms = 0;
	if (r->state != RAFT_FOLLOWER || r->follower_state.current_leader.id != id)
		return;
	rlog_server_log(s, 'I', "the leader's process has ended node=%08llx",
			(unsigned long long)id);
	rlog_server_forget_leader(s);
	delay = delay_ms(s, id);
	if (delay == NEVER)
		return;
	s->campaign.at_ms = s->now + delay;
	s->campaign.round_ms = r->configuration.n * slot_ms(s);
	s->campaign.until_ms = s->now + r->election_timeout;
	s->campaign.term = r->current_term;
}

/* Is there no leader yet, and no vote, since the one that has gone? */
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

	if (s->campaign.at_ms != NEVER && s->raft.state == RAFT_FOLLOWER &&
	    (last_term < term || (last_term == term && last_index < last)) &&
	    !rlog_server_is_behind(s))
		s->campaign.at_ms = s->now;
}

uint64_t rlog_server_campaign_deadline(const struct rlog_server *s)
{
	/* libraft lets nobody stand who still writes entries, and looks again an election timeout later. */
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

/* ---- regain ---- */

/* A leader that lost its majority leads on when that is back.
 *
 * libraft steps down when a majority has not answered for an election timeout, which is right: the fences close,
 * and others that hear each other may elect a leader. Often nobody does, because all were cut off from each other,
 * or had stopped. Then the former leader takes up its term again with the first sign of life that makes a
 * majority. No election, nor a term, comes between, and what waited for its commit gets it.
 *
 * This is no second leader of that term, but the same one, which had been silent for a while, as any leader may.
 * It has the votes of a majority for the term, and nobody gives a second one. Its log is what it was: as long as
 * the term lasts, only its leader adds entries, and that is this node. A term ends when a node votes in a later
 * one, or hears of it; a restart forgets (base.h), and so does an install, which may take entries out of the log.
 *
 * Whoever is heard need not hear this node. So there is one attempt; the next, after a majority has committed
 * something of this node's again. In between it votes as any other does.
 */

/* Since this node does not lead any more. */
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

static bool is_voter(const struct rlog_server *s)
{
	const struct raft_server *self = rlog_configuration_find(&s->raft.configuration, s->id);

	return self != NULL && self->role == RAFT_VOTER;
}

/* This node, a candidate, gets the votes of its term once more. */
static void count_votes(struct rlog_server *s)
{
	struct raft *r = &s->raft;
	struct raft_message message = {.type = RAFT_REQUEST_VOTE_RESULT, .server_address = ""};
	struct raft_event event = {.type = RAFT_RECEIVE};
	unsigned voter = 0;
	int rv;

	assert(r->voted_for == s->id);
	r->candidate_state.in_pre_vote = false;
	for (unsigned i = 0; i < r->configuration.n; i++) {
		if (r->configuration.servers[i].role != RAFT_VOTER)
			continue;
		r->candidate_state.votes[voter++].grant = true;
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

/* ---- yield ---- */

#define TIMEOUT_MS 1000 /* for the other to take over */

/* The voter that answers and has the most, and more than up to `index`: in its files, or in its log. 0: there is none. */
static uint64_t who_has(const struct rlog_server *s, uint64_t index, bool files)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	uint64_t best = 0;

	for (unsigned i = 0; i < conf->n; i++) {
		const uint64_t id = conf->servers[i].id;
		const uint64_t has =
			files ? rlog_server_missing_of(s, id) - 1 : rlog_server_match(s, id);

		if (id == s->id || conf->servers[i].role != RAFT_VOTER ||
		    !rlog_server_heard(s, id) || has < index || (best != 0 && has == index))
			continue;
		best = id;
		index = has;
	}
	return best;
}

/* Have its files been up to date since it leads? Later they may lag by what is written here. But its owner may say at
 * any time that it can serve nothing: when the disk is full, for example. */
static bool serves(struct rlog_server *s)
{
	const uint64_t missing = rlog_server_missing(s);

	if (missing == 1)
		return false;
	s->yield.serves = s->yield.serves || missing == 0 || missing > s->barrier_index;
	return s->yield.serves;
}

static void hand_over(struct rlog_server *s, uint64_t to, const char *reason)
{
	if (to == 0)
		return;
	s->yield.again_ms = s->now + server_patience_ms(s);
	rlog_server_log(s, 'W',
			"this node is the leader, but %s: leadership goes to another "
			"node=%08llx",
			reason, (unsigned long long)to);
	rlog_server_transfer(s, to, TIMEOUT_MS);
}

void rlog_server_yield_tick(struct rlog_server *s)
{
	if (!rlog_server_leads(s) || s->transferring || s->now < s->yield.again_ms)
		return;
	server_probe_tick(s);
	if (rlog_server_disk_hangs(s))
		hand_over(s, who_has(s, s->raft.last_stored, false), "its disk does not answer");
	else if (rlog_server_ready(s) && !serves(s) &&
		 s->now - s->led_since_ms >= server_patience_ms(s))
		hand_over(s, who_has(s, s->barrier_index, true),
			  "its files are not up to date, or its disk is full");
}
