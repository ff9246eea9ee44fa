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
 * with a shorter log takes over that slot, since a busy leader leaves some logs short (thrift.c).
 */
#include "server/campaign.h"

#include "log/log.h"
#include "server/files.h"
#include "server/peers.h"
#include "server/step.h"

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
