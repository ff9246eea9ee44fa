/* Delivery of what is committed, and the view of the cluster.
 *
 * Entries are delivered up to min(commit index, own durable index): a majority of others may
 * commit an entry before this disk has it, and an application that saw it must not find it gone
 * after a crash of this node.
 */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include "log/log.h"

#define DELIVER_MAX 1024 /* entries of one turn: heartbeats go on during a long catch-up */

static int deliver_one(struct rlog_server *s, uint64_t index)
{
	struct rlog_request *req, *behind = NULL;
	struct rlog_record rec;
	size_t len;
	int rv;

	assert(index == s->delivery.index + 1);
	assert(index <= s->raft.commit_index && index <= rlog_log_durable(s->log));
	rv = rlog_log_describe(s->log, index, &rec.term, &rec.type, &len);
	if (rv == 0 && rec.type == RAFT_BARRIER)
		rv = rlog_server_forward_barrier(s, index, len);
	if (rv == 0 && rec.type == RAFT_COMMAND) {
		rv = rlog_log_read(s->log, index, &rec);
		if (rv == 0) {
			req = rlog_server_take(s, index, rec.term, &behind);
			rv = s->cb.deliver(s->ctx, index, rec.term, rec.buf, req);
			rlog_buf_unref(rec.buf);
			if (rv == -EAGAIN) {
				if (req != NULL)
					rlog_server_put_back(s, behind, req);
				return rv;
			}
			assert(rv == 0);
		}
	}
	if (rv != 0) {
		rlog_server_fail(s, "cannot read the log: %s index=%llu", strerror(-rv),
				 (unsigned long long)index);
		return rv;
	}
	s->delivery.index = index;
	rlog_server_refuse_dead(s, index, rec.term);
	return 0;
}

static bool was_handed_over(const struct rlog_server *s)
{
	return s->now < s->transfer.until_ms && s->transfer.result == 0;
}

static bool has_just_voted(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = rlog_server_find(s, id);

	return p != NULL && p->voted_ms != 0 && s->now - p->voted_ms < s->raft.election_timeout;
}

static void tell_view(struct rlog_server *s)
{
	struct rlog_view view = {.term = s->raft.current_term, .ready = rlog_server_ready(s)};
	const unsigned needs = rlog_server_needs(s);
	const bool raised = needs > s->delivery.view_needs;
	const char *address;

	s->delivery.view_needs = needs;
	view.leader_id = rlog_server_leader(s, &address);
	view.role = s->raft.state == RAFT_LEADER      ? RLOG_LEADER
		    : s->raft.state == RAFT_CANDIDATE ? RLOG_CANDIDATE
						      : RLOG_FOLLOWER;
	assert(view.term >= s->delivery.view.term);
	assert(!view.ready || view.role == RLOG_LEADER);
	if (view.role == s->delivery.view.role && view.ready == s->delivery.view.ready &&
	    view.term == s->delivery.view.term && view.leader_id == s->delivery.view.leader_id &&
	    !raised)
		return;
	if (view.role == RLOG_FOLLOWER && view.leader_id != 0 &&
	    (view.leader_id != s->delivery.view.leader_id ||
	     s->delivery.view.role != RLOG_FOLLOWER))
		rlog_server_log_lead(s, 'I', "following node=%08llx address=%s term=%llu",
				     (unsigned long long)view.leader_id, address,
				     (unsigned long long)view.term);
	else if (view.role != RLOG_LEADER && s->delivery.view.role == RLOG_LEADER)
		rlog_server_log_lead(s, was_handed_over(s) ? 'I' : 'W',
				     "this node is no longer the leader term=%llu",
				     (unsigned long long)view.term);
	if (s->lead.barrier_index > 1)
		view.previous_term = rlog_server_term_of(s, s->lead.barrier_index - 1);
	view.former_leader_answers = has_just_voted(s, s->delivery.last_leader);
	view.is_by_transfer = view.role == RLOG_LEADER && view.term == s->transfer.offered_term;
	if (view.leader_id != 0)
		s->delivery.last_leader = view.leader_id;
	s->delivery.view = view;
	s->cb.view(s->ctx, &view);
}

static bool is_caught_up(const struct rlog_server *s)
{
	if (rlog_server_leads(s))
		return rlog_server_ready(s);
	/* An entry of the leader's own term is committed after everything that earlier leaders
	 * committed, also what this leader did not yet know to be when it first spoke. */
	return s->delivery.catch_up_term == s->raft.current_term &&
	       s->delivery.catch_up_term != 0 && s->delivery.index >= s->delivery.catch_up_index &&
	       s->delivery.index > 0 &&
	       rlog_server_term_of(s, s->delivery.index) == s->raft.current_term;
}

/* The last entry that every answering member has. Only the leader sends entries, so a follower need keep none. */
static uint64_t spread(const struct rlog_server *s)
{
	const struct raft_configuration *members = &s->raft.configuration;
	uint64_t index = s->delivery.index;

	for (unsigned i = 0; i < members->n && rlog_server_leads(s); i++) {
		const uint64_t id = members->servers[i].id;

		if (id != s->id && rlog_server_heard(s, id) && rlog_server_match(s, id) < index)
			index = rlog_server_match(s, id);
	}
	return index;
}

static void deliver_some(struct rlog_server *s)
{
	const uint64_t before = s->delivery.index;

	tell_view(s);
	for (unsigned i = 0; i < DELIVER_MAX && !s->delivery.stalled; i++) {
		uint64_t durable = rlog_log_durable(s->log);

		if (s->delivery.index >= s->raft.commit_index || s->delivery.index >= durable)
			break;
		if (deliver_one(s, s->delivery.index + 1) == -EAGAIN)
			s->delivery.stalled = true;
		if (rlog_server_failed(s))
			return;
	}
	if (s->delivery.index == before && s->delivery.caught_up)
		return;
	rlog_log_delivered(s->log, s->delivery.index);
	rlog_log_spread(s->log, spread(s));
	tell_view(s);
	if (!s->delivery.caught_up && is_caught_up(s)) {
		s->delivery.caught_up = true;
		if (s->cb.caught_up != NULL)
			s->cb.caught_up(s->ctx);
	}
}

void rlog_server_deliver(struct rlog_server *s)
{
	const bool awaited = rlog_server_awaits_old_term(s);

	if (!rlog_server_failed(s))
		deliver_some(s);
	if (!rlog_server_failed(s))
		rlog_server_sync_settle(s);
	if (awaited && !rlog_server_awaits_old_term(s))
		s->requests.has_news = true;
}

void rlog_server_resume(struct rlog_server *s)
{
	s->delivery.stalled = false;
}

uint64_t rlog_server_delivered(const struct rlog_server *s)
{
	return s->delivery.index;
}

bool rlog_server_has_deliveries(const struct rlog_server *s)
{
	return !s->delivery.stalled && s->delivery.index < s->raft.commit_index &&
	       s->delivery.index < rlog_log_durable(s->log);
}
