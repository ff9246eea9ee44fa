/* See thrift.h. The term is from Moraru et al., "There Is More Consensus in Egalitarian Parliaments" (SOSP 2013).
 *
 * A commit needs a majority. For any other member, a message, a wake-up and a durable write for each entry are wasted, so
 * it gets one batch every BATCH_MS. Holding a message back is a delay of the network, and has no bearing on safety.
 *
 * The members that are furthest ahead, and got there first, are the fast ones. Each batch leaves together with a new entry,
 * which is a race that can change their order. An entry after a pause therefore goes to all members at once.
 *
 * A fast member may hang or die. So all batches leave when this node has stored an entry for LATE_MS and it is still not
 * committed.
 */
#include "server/thrift.h"

#include "log/log.h"
#include "server/format.h"
#include "server/peers.h"

#define BATCH_MS 10
#define BATCH_ENTRIES 64
#define BATCH_BYTES (256U << 10)
#define LATE_MS 2 /* of a clock that counts milliseconds: at least one */
#define EXEMPT_MS 100

static bool is_ahead(const struct rlog_server *s, const struct peer *p, const struct peer *of)
{
	const uint64_t match = rlog_server_match(s, p->id), other = rlog_server_match(s, of->id);

	return match > other || (match == other && p->matched_order < of->matched_order);
}

/* Do this node and the voters that are ahead of `p` form a majority? */
static bool is_spare(struct rlog_server *s, const struct peer *p)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	unsigned voters = 0, ahead = 0;

	for (unsigned i = 0; i < conf->n; i++) {
		const struct peer *other = rlog_server_member(s, conf->servers[i].id);

		if (conf->servers[i].role != RAFT_VOTER)
			continue;
		voters++;
		ahead += conf->servers[i].id == s->id || (other && is_ahead(s, other, p));
	}
	return ahead > voters / 2;
}

/* Is the pending range the end of the log, and small? A member that catches up is never held back. */
static bool is_small_tail(const struct rlog_server *s, const struct peer *p)
{
	size_t bytes = 0;

	if (p->count == 0 || p->count >= BATCH_ENTRIES ||
	    p->prev + p->count != rlog_log_last(s->log))
		return false;
	for (uint64_t index = p->prev + 1; index <= p->prev + p->count; index++) {
		uint64_t term;
		uint8_t type;
		size_t len;

		if (rlog_log_describe(s->log, index, &term, &type, &len) != 0)
			return false;
		bytes += len;
	}
	return bytes < BATCH_BYTES;
}

/* Below the level of delegations, leadership follows the writers, and any member may need the whole log at any moment. */
static bool is_calm(const struct rlog_server *s)
{
	return rlog_server_ready(s) && !s->transferring && s->conf_uncommitted == 0 &&
	       rlog_server_needs(s) >= RLOG_FORMAT_DELEGATIONS;
}

void rlog_server_thrift_decide(struct rlog_server *s, struct peer *p)
{
	p->is_held = s->now < p->batch_ms && s->now >= p->exempt_ms && is_calm(s) &&
		     is_small_tail(s, p) && is_spare(s, p);
	if (!p->is_held && p->count > 0)
		p->batch_ms = s->now + BATCH_MS;
}

void rlog_server_thrift_exempt(struct rlog_server *s, struct peer *p)
{
	p->exempt_ms = s->now + EXEMPT_MS;
}

void rlog_server_thrift_answered(struct rlog_server *s, struct peer *p)
{
	const uint64_t match = rlog_server_match(s, p->id);

	if (match != p->matched)
		p->matched_order = ++s->thrift.answers;
	p->matched = match;
}

bool rlog_server_thrift_is_late(struct rlog_server *s)
{
	if (s->raft.last_stored <= s->raft.commit_index)
		s->thrift.late_ms = NEVER;
	else if (s->thrift.late_ms == NEVER || s->thrift.commit_index != s->raft.commit_index)
		s->thrift.late_ms = s->now + LATE_MS;
	s->thrift.commit_index = s->raft.commit_index;
	return s->now >= s->thrift.late_ms || !is_calm(s);
}

uint64_t rlog_server_thrift_deadline(const struct rlog_server *s, const struct peer *p)
{
	/* A little after its time, so that the next entry usually takes it along. */
	const uint64_t due_ms = p->batch_ms + LATE_MS;

	if (!p->is_held)
		return NEVER;
	return s->thrift.late_ms < due_ms ? s->thrift.late_ms : due_ms;
}
