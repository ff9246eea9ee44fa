/* The read index: rlog_sync(). See section 6.4 of the Raft dissertation.
 *
 * A follower asks the leader once for all calls that arrived in a turn. The answer names an index, and the calls end
 * when that is delivered. Questions are numbered, so an answer serves only calls that are older than its question. A
 * question is repeated with every heartbeat, and in every new term, whose log may be shorter than the old index.
 *
 * The leader runs no round of heartbeats for a question. It answers while a majority has acknowledged its term within
 * the shortest election timeout, and it has told no successor to start an election. A successor need not wait for an election
 * timeout, so after a failed transfer only acknowledgements count that arrive one timeout later. With up to three
 * voters, a voter that asks in the leader's term completes a majority by itself, so its answer depends on no clock.
 */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>

#define ARRIVAL_TIMEOUTS 20 /* election timeouts for one message on a slow link */

/* ---- the leader ---------------------------------------------------------------------------- */

static bool is_doubted(const struct rlog_server *s, uint64_t at_ms)
{
	return s->transfer.doubted_term == s->raft.current_term &&
	       at_ms < s->transfer.doubted_until_ms;
}

bool rlog_server_may_have_successor(const struct rlog_server *s)
{
	return s->raft.state == RAFT_LEADER && (s->transfer.fired || is_doubted(s, s->now));
}

/* Returns the time until which this node is sure to be the only leader; 0 if it is not. */
static uint64_t lease_ms(const struct rlog_server *s)
{
	uint64_t best;

	if (!rlog_server_leads(s) || s->transfer.fired)
		return 0;
	best = rlog_server_majority_ms(s);
	if (is_doubted(s, best))
		return 0;
	if (best == 0 || best == NEVER)
		return best;
	return best + s->timing.election_timeout_ms - s->timing.shorter_by_ms;
}

uint64_t rlog_server_synced_until(const struct rlog_server *s)
{
	return !rlog_server_failed(s) && s->delivery.index >= rlog_server_read_index(s)
		       ? lease_ms(s)
		       : 0;
}

static void answer(struct rlog_server *s, struct peer *p)
{
	uint64_t index = rlog_server_other_streams_end(s, p->id, p->question.stream);

	if (index == UNPLACED) /* the question comes again */
		return;
	if (index < rlog_server_read_index(s))
		index = rlog_server_read_index(s);
	rlog_server_await_commit(s, p->id, index);
	rlog_server_tell_commit(s, p,
				(struct rlog_committed){.stream = p->question.stream,
							.serial = p->question.serial,
							.read_index = index});
	p->question.serial = 0;
}

void rlog_server_sync_asked(struct rlog_server *s, struct peer *p, const struct rlog_question *q)
{
	if (q->term != s->lead.term)
		return;
	/* The answer to a member's latest question serves its earlier ones too. */
	p->question = *q;
	s->sync.is_asked = true;
}

/* ---- the node that asks -------------------------------------------------------------------- */

static void end(struct rlog_server *s, struct rlog_sync *sync, int result)
{
	TAILQ_REMOVE(&s->sync.calls, sync, entry);
	sync->done(sync, result);
}

void rlog_server_sync(struct rlog_server *s, struct rlog_sync *sync)
{
	sync->serial = s->sync.serial + 1;
	sync->index = UNPLACED;
	sync->deadline_ms = s->now + s->timing.election_timeout_ms;
	s->sync.ask_ms = s->now;
	TAILQ_INSERT_TAIL(&s->sync.calls, sync, entry);
	if (rlog_server_failed(s))
		end(s, sync, -EIO);
}

static void learn(struct rlog_server *s, uint64_t serial, uint64_t index)
{
	struct rlog_sync *sync;

	assert(serial <= s->sync.serial);
	s->sync.is_unanswered = false;
	TAILQ_FOREACH(sync, &s->sync.calls, entry) {
		if (sync->serial > serial)
			return;
		if (sync->index == UNPLACED)
			sync->index = index;
	}
	s->sync.ask_ms = NEVER;
}

void rlog_server_sync_answered(struct rlog_server *s, const struct rlog_committed *notice)
{
	if (notice->stream == s->stream && notice->serial != 0 &&
	    notice->serial <= s->sync.serial && notice->term == s->sync.term)
		learn(s, notice->serial, notice->read_index);
}

static void note_leader(struct rlog_server *s)
{
	const char *address;
	const uint64_t leader = rlog_server_leader(s, &address);
	struct rlog_sync *sync;

	if (s->sync.term == s->raft.current_term && s->sync.leader == leader)
		return;
	if (s->sync.term != s->raft.current_term)
		TAILQ_FOREACH(sync, &s->sync.calls, entry)
			sync->index = UNPLACED;
	s->sync.term = s->raft.current_term;
	s->sync.leader = leader;
	if (leader != 0)
		s->sync.is_unanswered = false;
	if (!TAILQ_EMPTY(&s->sync.calls))
		s->sync.ask_ms = s->now;
}

static void ask(struct rlog_server *s)
{
	const struct peer *leader = rlog_server_followed(s);
	struct rlog_message m = {.type = RLOG_MSG_SYNC};

	m.question = (struct rlog_question){s->raft.current_term, s->stream, ++s->sync.serial};
	s->sync.ask_ms = s->now + s->timing.heartbeat_ms;
	if (leader != NULL && s->io.room(s->io.ctx, leader->id, leader->address) >= 0)
		rlog_server_post(s, leader, &m);
}

void rlog_server_sync_turn(struct rlog_server *s)
{
	note_leader(s);
	if (s->now >= s->sync.ask_ms)
		ask(s);
	if ((s->sync.ask_ms == NEVER && !s->sync.is_asked) || s->now >= lease_ms(s))
		return;
	learn(s, s->sync.serial, rlog_server_read_index(s));
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].question.serial != 0 && s->peers[i].question.term == s->lead.term)
			answer(s, &s->peers[i]);
	s->sync.is_asked = false;
}

static void prolong(struct rlog_server *s)
{
	struct rlog_sync *sync;

	TAILQ_FOREACH(sync, &s->sync.calls, entry)
		sync->deadline_ms = s->now + s->timing.election_timeout_ms;
}

void rlog_server_sync_arriving(struct rlog_server *s)
{
	if (s->sync.arriving_ms == 0)
		s->sync.arriving_ms = s->now;
	/* A leader also repeats entries that this node cannot store or acknowledge, so bytes alone count only for a while. */
	if (s->now <
	    s->sync.arriving_ms + (uint64_t)ARRIVAL_TIMEOUTS * s->timing.election_timeout_ms)
		prolong(s);
}

/* Is it useless for this rlog_sync() call to wait? It is if no leader answers, if this node may not ask, or if the call needs
 * an entry that the disk cannot store. The leader repeats such an entry, which only looks like progress. */
static bool is_hopeless(const struct rlog_server *s, const struct rlog_sync *sync)
{
	if (sync->index == UNPLACED)
		return s->sync.is_unanswered || rlog_log_owes_meta(s->log);
	return sync->index > rlog_log_durable(s->log) &&
	       (s->disk.is_full || rlog_server_disk_hangs(s));
}

void rlog_server_sync_settle(struct rlog_server *s)
{
	struct rlog_sync *sync, *next;

	if (rlog_log_last(s->log) > s->sync.last || s->delivery.index > s->sync.delivered) {
		s->sync.arriving_ms = 0;
		prolong(s);
	}
	s->sync.last = rlog_log_last(s->log);
	s->sync.delivered = s->delivery.index;
	for (sync = TAILQ_FIRST(&s->sync.calls); sync != NULL; sync = next) {
		next = TAILQ_NEXT(sync, entry);
		if (sync->index == UNPLACED && s->now >= sync->deadline_ms)
			s->sync.is_unanswered = true;
		if (sync->index <= s->delivery.index)
			end(s, sync, 0);
		else if (s->now >= sync->deadline_ms || is_hopeless(s, sync))
			end(s, sync, -ETIMEDOUT);
	}
}

uint64_t rlog_server_sync_deadline(const struct rlog_server *s)
{
	const struct rlog_sync *first = TAILQ_FIRST(&s->sync.calls);

	return first != NULL && first->deadline_ms < s->sync.ask_ms ? first->deadline_ms
								    : s->sync.ask_ms;
}

void rlog_server_sync_end(struct rlog_server *s)
{
	while (!TAILQ_EMPTY(&s->sync.calls))
		end(s, TAILQ_FIRST(&s->sync.calls), -EIO);
}
