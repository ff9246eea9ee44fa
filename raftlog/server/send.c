/* Sends messages to the peers.
 *
 * For an AppendEntries, libraft only names a range of entries, and believes them sent. This file reads the entries,
 * puts them into messages of about a MiB, and sends as many as the connection has room for. The rest is the pending
 * range. A later range extends it if it begins where that ends. Any other range replaces it: libraft starts again after
 * a rejection, and asks again for what was dropped. So a peer costs a bounded queue, however far it lags.
 *
 * libraft also starts again with each heartbeat to a follower that it probes. On a slow link those copies would queue up
 * faster than they travel. So a range skips the entries that the connection has taken. If they were lost, the follower
 * rejects the next message, and the next range is sent whole.
 */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/configuration.h"
#include "log/log.h"

/* ---- from libraft to the wire ---- */

/* Converts a message of libraft's for the network. Returns false for an AppendEntries, which send_append() handles. An
 * InstallSnapshot only tells the receiver that it needs a snapshot (snapshot.c). */
static bool to_wire(const struct raft_message *message, struct rlog_message *m)
{
	switch (message->type) {
	case RAFT_APPEND_ENTRIES_RESULT:
		m->type = RLOG_MSG_APPEND_RESULT;
		m->append_result = message->append_entries_result;
		/* libraft leaves it unset when it refuses a former term. */
		if (m->append_result.rejected != 0 &&
		    m->append_result.last_log_index >= m->append_result.rejected)
			m->append_result.last_log_index = m->append_result.rejected - 1;
		return true;
	case RAFT_REQUEST_VOTE:
		m->type = RLOG_MSG_VOTE;
		m->vote = message->request_vote;
		return true;
	case RAFT_REQUEST_VOTE_RESULT:
		m->type = RLOG_MSG_VOTE_RESULT;
		m->vote_result = message->request_vote_result;
		return true;
	case RAFT_TIMEOUT_NOW:
		m->type = RLOG_MSG_TIMEOUT_NOW;
		m->timeout_now = message->timeout_now;
		return true;
	case RAFT_INSTALL_SNAPSHOT:
		m->type = RLOG_MSG_NEEDS_STATE;
		m->needs_state.term = message->install_snapshot.term;
		m->needs_state.index = message->install_snapshot.last_index;
		m->needs_state.index_term = message->install_snapshot.last_term;
		return true;
	default:
		return false;
	}
}

/* ---- thrifty replication ---- */

/* Thrifty replication: a busy leader sends each entry at once to the fastest majority, and to the others in batches.
 * The term is from Moraru et al., "There Is More Consensus in Egalitarian Parliaments" (SOSP 2013).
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

/* Can entries commit without `p`? They can if this node and the voters that are ahead of `p` form a majority. */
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

/* May entries be held back from a member now? Not during a transfer or a membership change. */
static bool is_calm(const struct rlog_server *s)
{
	return rlog_server_ready(s) && !s->transfer.is_on && s->members.uncommitted == 0;
}

/* The pending range of `p` has changed. Decides whether it is held back, and sets p->is_held. */
static void thrift_decide(struct rlog_server *s, struct peer *p)
{
	assert(p->pending);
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

/* Is a commit late, so that no entries may be held back from members any longer? Also true if is_calm() is not. Call it in
 * every turn. */
static bool thrift_is_late(struct rlog_server *s)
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

/* ---- sending ---- */

/* A message carries about this much payload at most, unless a single entry is larger. */
#define MESSAGE_PAYLOAD (1u << 20)

void rlog_server_post(struct rlog_server *s, const struct peer *p, struct rlog_message *m)
{
	/* A crash would forget the term or the vote that it speaks for. Raft tolerates a lost message. */
	if (rlog_log_owes_meta(s->log))
		return;
	rlog_server_format_stamp(s, m);
	if (m->type == RLOG_MSG_APPEND_RESULT)
		m->missing = rlog_server_missing(s);
	m->stands_by = m->type == RLOG_MSG_APPEND_RESULT && s->members.stands_by;
	m->zone = m->type == RLOG_MSG_APPEND_RESULT ? s->members.zone : 0;
	s->io.send(s->io.ctx, p->id, p->address, m);
}

/* Send one message from the front of the pending range. */
static void send_some(struct rlog_server *s, struct peer *p)
{
	struct rlog_message m = {.type = RLOG_MSG_APPEND};
	uint64_t want = p->count < RLOG_APPEND_MAX ? p->count : RLOG_APPEND_MAX;
	struct rlog_record one;
	size_t bytes = 0;
	unsigned done = 0;
	int rv = 0;

	assert(p->pending && !p->is_held);
	assert(p->term == s->lead.term);
	m.append.term = p->term;
	m.append.prev_index = p->prev;
	m.append.prev_term = p->prev == 0 ? 0 : rlog_server_term_of(s, p->prev);
	m.append.leader_commit = s->raft.commit_index;
	if ((p->prev != 0 && m.append.prev_term == 0) || p->prev + 1 < rlog_log_first(s->log)) {
		p->pending = false; /* a range from before something changed */
		return;
	}
	if (rlog_server_match(s, p->id) == 0)
		m.append.prev_hash = rlog_server_hash_of(s, p->prev, m.append.prev_term);
	if (want > 1) {
		/* One look at the sizes, so that the array fits. */
		uint64_t fits = 0;

		while (fits < want) {
			uint64_t term;
			uint8_t type;
			size_t len;

			rv = rlog_log_describe(s->log, p->prev + 1 + fits, &term, &type, &len);
			if (rv != 0)
				break;
			if (fits > 0 && (type == RAFT_CHANGE || bytes + len > MESSAGE_PAYLOAD))
				break;
			bytes += len;
			fits++;
		}
		want = fits;
	}
	if (rv == 0 && want > 0) {
		m.append.records = want == 1 ? &one : malloc(want * sizeof *m.append.records);
		if (m.append.records == NULL)
			rv = -ENOMEM;
	}
	while (rv == 0 && done < want) {
		rv = rlog_log_read(s->log, p->prev + 1 + done, &m.append.records[done]);
		if (rv == 0)
			done++;
	}
	assert(done <= p->count);
	m.append.count = done;
	if (rv == 0) {
		rlog_server_post(s, p, &m);
		p->prev += done;
		p->count -= done;
		p->sent = done > 0 ? p->prev : p->sent;
		p->pending = p->count > 0;
	} else {
		p->pending = false;
		/* The peer gets the snapshot that replaces a lost segment. */
		if (!rlog_log_is_loss(rv) || !rlog_log_has_lost_segment(s->log))
			rlog_server_fail(s, "cannot read the log: %s index=%llu", strerror(-rv),
					 (unsigned long long)p->prev + 1 + done);
	}
	for (unsigned i = 0; i < done; i++)
		rlog_buf_unref(m.append.records[i].buf);
	if (m.append.records != &one)
		free(m.append.records);
}

/* Is the next entry one that makes this node the only voter, and not on its disk yet? Should a crash leave it on the other
 * voter's disk alone, that one could neither stand nor vote for a shorter log. The next heartbeat sends it. */
static bool must_store_first(const struct rlog_server *s, const struct peer *p)
{
	const struct raft *r = &s->raft;
	const struct raft_server *before;

	if (!p->count || p->prev + 1 != r->configuration_uncommitted_index ||
	    r->last_stored > p->prev || !rlog_server_sole_voter(s))
		return false;
	before = rlog_configuration_find(&r->configuration_committed, p->id);
	return before && before->role == RAFT_VOTER;
}

static void drain(struct rlog_server *s, struct peer *p)
{
	while (p->pending && !p->is_held && !rlog_server_failed(s) && !must_store_first(s, p)) {
		int64_t room = s->io.room(s->io.ctx, p->id, p->address);

		if (room < 0)
			p->sent = 0;
		if (room < 0 || p->term != s->lead.term || !rlog_server_format_may_send(s, p))
			p->pending = false;
		else if (room == 0)
			break;
		else
			send_some(s, p);
	}
}

void rlog_server_room(struct rlog_server *s, uint64_t id)
{
	if (rlog_server_failed(s))
		return;
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			drain(s, &s->peers[i]);
}

void rlog_server_send_held(struct rlog_server *s, struct peer *p)
{
	if (!p->is_held)
		return;
	p->is_held = false;
	drain(s, p);
}

void rlog_server_send_turn(struct rlog_server *s)
{
	const bool is_late = thrift_is_late(s);

	for (struct peer *p = s->peers; p < s->peers + s->peer_count; p++)
		if (is_late || s->now >= rlog_server_thrift_deadline(s, p))
			rlog_server_send_held(s, p);
}

static void send_append(struct rlog_server *s, struct peer *p,
			const struct raft_append_entries *args)
{
	assert(args->term == s->lead.term);
	if (p->pending && p->term == args->term && p->prev + p->count == args->prev_log_index) {
		p->count += args->n_entries;
	} else {
		const uint64_t last = args->prev_log_index + args->n_entries;

		if (p->term != args->term || p->sent > last)
			p->sent = 0;
		p->pending = true;
		p->term = args->term;
		p->prev = p->sent > args->prev_log_index ? p->sent : args->prev_log_index;
		p->count = last - p->prev;
	}
	thrift_decide(s, p);
	drain(s, p);
}

void rlog_server_send(struct rlog_server *s, const struct raft_message *message)
{
	struct rlog_message m = {0};
	struct peer *p = rlog_server_peer(s, message->server_id, message->server_address);

	if (p == NULL)
		return;
	if (message->type == RAFT_APPEND_ENTRIES)
		send_append(s, p, &message->append_entries);
	else if (to_wire(message, &m) && s->io.room(s->io.ctx, p->id, p->address) >= 0) {
		if (m.type == RLOG_MSG_VOTE_RESULT && !m.vote_result.vote_granted &&
		    m.vote_result.term < s->raft.current_term)
			m.vote_result.term = s->raft.current_term; /* see step.c */
		rlog_server_post(s, p, &m);
	}
}

void rlog_server_keepalive(struct rlog_server *s, uint64_t from, const char *address)
{
	struct raft *r = &s->raft;
	struct rlog_message m = {.type = RLOG_MSG_APPEND_RESULT};
	struct peer *p = rlog_server_peer(s, from, address);

	if (p == NULL)
		return;
	p->heard_ms = s->now;
	override_timer_start(r, s->now);
	if (s->now - p->keepalive_ms < r->heartbeat_timeout)
		return;
	/* A success that acknowledges what is committed and stored here, which every leader of this term or
	 * a later one has: most often it knows, and notes the time. After an install it does not. */
	p->keepalive_ms = s->now;
	m.append_result.last_log_index =
		r->commit_index < r->last_stored ? r->commit_index : r->last_stored;
	m.append_result.term = r->current_term;
	m.append_result.version = 2;
	m.append_result.features = 1;
	if (s->io.room(s->io.ctx, from, p->address) >= 0)
		rlog_server_post(s, p, &m);
}
