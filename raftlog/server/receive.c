/* Handles the messages of the peers: checks each, and passes it to libraft or to the part of the server that it is for. */
#include "server/inside.h"

#include <assert.h>
#include "base/configuration.h"
#include "log/log.h"
#include "log/snapshot.h"

/* Give libraft entries [from, to) of an AppendEntries message; `message` has its sender. */
static void receive_part(struct rlog_server *s, struct raft_message message,
			 const struct rlog_message *m, unsigned from, unsigned to)
{
	struct rlog_record *records = m->append.records;
	struct raft_event event = {.type = RAFT_RECEIVE};
	bool took = false;
	char *token = NULL;
	int rv;

	assert(from <= to && to <= m->append.count);
	assert(to <= s->scratch.count);
	if (to > from) {
		token = raft_malloc(1);
		if (token == NULL) {
			rlog_server_fail(s, "out of memory");
			return;
		}
	}
	for (unsigned i = from; i < to; i++) {
		s->scratch.entries[i].term = records[i].term;
		s->scratch.entries[i].type = (enum raft_entry_type)records[i].type;
		s->scratch.entries[i].buf.base = records[i].buf->data;
		s->scratch.entries[i].buf.len = records[i].buf->len;
		s->scratch.entries[i].batch = token;
	}
	message.append_entries = (struct raft_append_entries){
		.term = m->append.term,
		.prev_log_index = m->append.prev_index + from,
		.prev_log_term = from == 0 ? m->append.prev_term : records[from - 1].term,
		.leader_commit = m->append.prev_index + to < s->raft.commit_index
					 ? 0
					 : m->append.leader_commit,
		.entries = s->scratch.entries + from,
		.n_entries = to - from,
	};
	event.receive.message = &message;
	rv = rlog_server_step(s, &event, s->scratch.entries, records, &took);
	if (rv != 0) /* the token is gone already */
		rlog_server_fail(
			s,
			"raft cannot continue after a message of node %08llx: %s; if this node's "
			"data directory was restored from a copy, move it aside and join again",
			(unsigned long long)message.server_id, raft_strerror(rv));
	else if (took)
		raft_free(token);
}

/* Cuts off the part of an AppendEntries message that the snapshot covers, if the message begins before the log. Its leader
 * is in the snapshot's term or a later one, so it has the snapshot's entries. If nothing remains, the message becomes a
 * heartbeat at the snapshot's index. */
static void step_over(const struct rlog_server *s, struct rlog_message *m)
{
	const struct rlog_snapshot *snapshot = rlog_log_snapshot(s->log);
	const uint64_t prev = m->append.prev_index;
	uint64_t skip;

	if (snapshot == NULL || prev >= snapshot->index ||
	    (prev == 0 ? rlog_log_first(s->log) == 1 : rlog_server_term_of(s, prev) != 0))
		return;
	skip = snapshot->index - prev;
	m->append.prev_index = snapshot->index;
	m->append.prev_term = snapshot->term;
	if (skip > m->append.count) {
		m->append.count = 0;
		return;
	}
	m->append.prev_term = m->append.records[skip - 1].term; /* which libraft compares */
	m->append.records += skip;
	m->append.count -= (unsigned)skip;
}

static void receive_append(struct rlog_server *s, uint64_t from_id, const char *address,
			   const struct rlog_message *whole)
{
	struct rlog_message part = *whole; /* its records stay those of the whole */
	const struct rlog_message *m = &part;
	const struct raft_message message = {.type = RAFT_APPEND_ENTRIES,
					     .server_id = from_id,
					     .server_address = address};
	const struct raft *r = &s->raft;
	unsigned from = 0, count;

	step_over(s, &part);
	count = m->append.count;
	if (rlog_server_scratch(s, count) != 0) {
		rlog_server_fail(s, "out of memory");
		return;
	}
	do {
		unsigned to = from;

		if (count > 0) {
			to = from + 1;
			while (to < count && m->append.records[to].type != RAFT_CHANGE)
				to++;
			if (m->append.records[from].type == RAFT_CHANGE &&
			    r->configuration_uncommitted_index != 0)
				receive_part(s, message, m, from, from);
		}
		if (!rlog_server_failed(s))
			receive_part(s, message, m, from, to);
		from = to;
	} while (from < count && !rlog_server_failed(s));

	if (!rlog_server_failed(s) && r->state == RAFT_FOLLOWER &&
	    r->current_term == m->append.term && r->follower_state.current_leader.id == from_id)
		rlog_server_note_leader(s, from_id);
	/* What a node must have delivered to serve what its leader had committed. */
	if (!rlog_server_failed(s) && r->state == RAFT_FOLLOWER &&
	    r->current_term == m->append.term && r->follower_state.match > 0 &&
	    s->delivery.catch_up_term != m->append.term &&
	    r->follower_state.match >= m->append.prev_index + count) {
		const uint64_t last = rlog_log_last(s->log);

		s->delivery.catch_up_term = m->append.term;
		s->delivery.catch_up_index = m->append.leader_commit;
		/* Before a restart this node may have delivered more than the leader knows to be committed (commits.c). */
		if (last > s->delivery.catch_up_index &&
		    rlog_server_term_of(s, last) == m->append.term)
			s->delivery.catch_up_index = last;
	}
}

/* Makes a standby forget a leader that is silent, or that is itself the `candidate`. A voter's election timer does that. */
static void forget_silent_leader(struct rlog_server *s, uint64_t candidate)
{
	const uint64_t leader = s->raft.follower_state.current_leader.id;

	if (leader != 0 && (leader == candidate || !rlog_server_heard(s, leader)))
		override_forget_leader(&s->raft);
}

static int step_vote(struct rlog_server *s, struct raft_event *event, uint64_t candidate)
{
	struct raft_server *self = rlog_configuration_find(&s->raft.configuration, s->raft.id);
	int role, rv;

	if (self == NULL || self->role == RAFT_VOTER || s->raft.state != RAFT_FOLLOWER)
		return rlog_server_step(s, event, NULL, NULL, NULL);
	forget_silent_leader(s, candidate);
	role = self->role;
	override_role(self, RAFT_VOTER);
	rv = rlog_server_step(s, event, NULL, NULL, NULL);
	self = rlog_configuration_find(&s->raft.configuration, s->raft.id);
	if (self != NULL)
		override_role(self, role);
	return rv;
}

/* Converts a message for libraft. Returns false for a type that libraft does not get as it is. */
static bool from_wire(const struct rlog_message *m, struct raft_message *message)
{
	switch (m->type) {
	case RLOG_MSG_APPEND_RESULT:
		message->type = RAFT_APPEND_ENTRIES_RESULT;
		message->append_entries_result = m->append_result;
		return true;
	case RLOG_MSG_VOTE:
		message->type = RAFT_REQUEST_VOTE;
		message->request_vote = m->vote;
		return true;
	case RLOG_MSG_VOTE_RESULT:
		message->type = RAFT_REQUEST_VOTE_RESULT;
		message->request_vote_result = m->vote_result;
		return true;
	case RLOG_MSG_TIMEOUT_NOW:
		message->type = RAFT_TIMEOUT_NOW;
		message->timeout_now = m->timeout_now;
		return true;
	default:
		return false;
	}
}

/* Would libraft misread this message in its present state, or take part in an election that it must not? */
static bool unwelcome(const struct rlog_server *s, uint64_t from_id, const struct rlog_message *m)
{
	const struct raft *r = &s->raft;

	switch (m->type) {
	case RLOG_MSG_VOTE:
		return m->vote.candidate_id != from_id || rlog_server_abstains(s);
	case RLOG_MSG_VOTE_RESULT:
		/* The answer to another question than that which is open. */
		return r->state != RAFT_CANDIDATE || rlog_server_abstains(s) ||
		       m->vote_result.pre_vote != r->candidate_state.in_pre_vote ||
		       (m->vote_result.pre_vote && m->vote_result.vote_granted &&
			m->vote_result.term > r->current_term + 1);
	case RLOG_MSG_APPEND_RESULT:
		return r->state != RAFT_LEADER;
	case RLOG_MSG_TIMEOUT_NOW:
		/* The only voter would lead without a vote, so without a new term. */
		return rlog_server_sole_voter(s);
	default:
		return false;
	}
}

/* Does the message's sender know of a later term than this node? */
static bool is_ahead(const struct rlog_server *s, const struct rlog_message *m)
{
	const uint64_t term = s->raft.current_term;

	switch (m->type) {
	case RLOG_MSG_APPEND:
		return m->append.term > term;
	case RLOG_MSG_APPEND_RESULT:
		return m->append_result.term > term;
	case RLOG_MSG_VOTE: /* with pre-vote it names the term that it would begin */
		return m->vote.term > term + m->vote.pre_vote;
	case RLOG_MSG_NEEDS_STATE:
		return m->needs_state.term > term;
	default:
		return false;
	}
}

/* Handles a message that libraft does not see. It changes no term. */
static void receive_beside_raft(struct rlog_server *s, struct peer *p, const struct rlog_message *m)
{
	if (m->type == RLOG_MSG_NOTE) {
		rlog_server_take_note(s, p->id, &m->note);
	} else if (m->type == RLOG_MSG_ROUTED) {
		rlog_server_take_routed(s, p->id, m);
	} else if (m->type == RLOG_MSG_FORWARD) {
		rlog_server_guest_arrived(s, p->id, &m->forward);
	} else if (m->type == RLOG_MSG_FORWARD_RESULT) {
		rlog_server_forward_answered(s, p->id, &m->forward_result);
	} else if (m->type == RLOG_MSG_SYNC) {
		rlog_server_sync_asked(s, p, &m->question);
	} else if (p == rlog_server_followed(s) && m->committed.term == s->raft.current_term) {
		rlog_server_sync_answered(s, &m->committed);
		rlog_server_commit_told(s, &m->committed);
	}
}

static void note_answer(struct rlog_server *s, struct peer *p, const struct rlog_message *m)
{
	p->missing = m->missing;
	if (m->append_result.rejected != 0)
		p->sent = 0;
	if (p->stands_by != m->stands_by || p->zone != m->zone)
		s->members.review_ms = s->now;
	p->stands_by = m->stands_by;
	p->zone = m->zone;
	if (m->append_result.term == s->lead.term)
		p->acknowledged_ms = s->now;
	rlog_server_note_end(s, p, &m->append_result);
}

/* Records the time of a peer's message. */
static void note_heard(const struct rlog_server *s, struct peer *p, const struct rlog_message *m)
{
	if (m->type == RLOG_MSG_VOTE)
		p->spoke_ms = 0;
	else if (s->now - p->heard_ms >= s->timing.election_timeout_ms / 2)
		p->spoke_ms = s->now;
	p->heard_ms = s->now;
	if (m->type == RLOG_MSG_VOTE_RESULT)
		p->voted_ms = s->now;
}

void rlog_server_receive(struct rlog_server *s, uint64_t from, const char *address,
			 struct rlog_message *m)
{
	struct raft_message message = {.server_id = from, .server_address = address};
	struct raft_event event = {.type = RAFT_RECEIVE};
	const char *refusal;
	struct peer *p;
	int rv;

	if (rlog_server_failed(s) || from == 0 || from == s->raft.id)
		goto out;
	refusal = rlog_server_refusal(s, from, m);
	if (refusal != NULL) {
		rlog_server_refuse(s, from, m, refusal);
		goto out;
	}
	p = rlog_server_peer(s, from, address);
	if (p == NULL)
		goto out;
	if (rlog_server_contradicts(s, p, m)) {
		rlog_server_refuse(
			s, from, m,
			"it contradicts entries that this node has committed, so a majority "
			"was restored from old copies; see 'dqlitefs status'");
		goto out;
	}
	if (rlog_server_disk_hangs(s) && (is_ahead(s, m) || m->type == RLOG_MSG_TIMEOUT_NOW)) {
		p->heard_ms = s->now;
		s->regain.term = 0; /* that has passed */
		goto out;
	}
	if (!rlog_server_format_receive(s, p, m))
		goto out;
	note_heard(s, p, m);
	/* It has answered the last heartbeat and asks for votes already, so its election timeout is too short for a leader that rests. */
	if (m->type == RLOG_MSG_VOTE && s->rest.is_on &&
	    s->now - p->acknowledged_ms < 2ull * rlog_server_rest_period_ms(s))
		s->rest.barred_term = s->lead.term;
	if (m->type >= RLOG_MSG_NOTE) {
		receive_beside_raft(s, p, m);
		goto out;
	}
	if (!is_ahead(s, m))
		rlog_server_regain(s); /* before it would vote for that node */
	if (rlog_server_failed(s) || unwelcome(s, from, m))
		goto out;
	if (m->type == RLOG_MSG_APPEND)
		receive_append(s, from, address, m);
	else if (m->type == RLOG_MSG_NEEDS_STATE)
		rlog_server_needs_state(s, from, address, m);
	else if (m->type == RLOG_MSG_TIMEOUT_NOW)
		s->transfer.offered_term = m->timeout_now.term + 1;
	if (!from_wire(m, &message))
		goto out;
	if (m->type == RLOG_MSG_APPEND_RESULT)
		note_answer(s, p, m);
	event.receive.message = &message;
	rv = m->type == RLOG_MSG_VOTE ? step_vote(s, &event, from)
				      : rlog_server_step(s, &event, NULL, NULL, NULL);
	if (rv != 0)
		rlog_server_fail(s, "raft cannot continue after a message of node %08llx: %s",
				 (unsigned long long)from, raft_strerror(rv));
	else if (m->type == RLOG_MSG_APPEND_RESULT && (p = rlog_server_member(s, from)) != NULL)
		rlog_server_thrift_answered(s, p);
	else if (m->type == RLOG_MSG_VOTE)
		rlog_server_campaign_asked(s, m->vote.last_log_term, m->vote.last_log_index);
out:
	rlog_message_clear(m);
}

void rlog_server_hears(struct rlog_server *s, uint64_t from, const char *address)
{
	if (!rlog_server_failed(s) && s->raft.state == RAFT_FOLLOWER &&
	    s->raft.follower_state.current_leader.id == from) {
		rlog_server_keepalive(s, from, address);
		rlog_server_sync_arriving(s);
	}
}
