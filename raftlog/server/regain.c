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
#include "server/regain.h"

#include <assert.h>
#include "base/configuration.h"
#include "log/log.h"
#include "server/step.h"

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
