/* The origin's side of forwarding: a follower sends its requests to the leader. guests.c is the leader's side.
 *
 * The requests of one process form a stream, numbered in the order in which they are sent. Each is sent for one term,
 * and the leader appends it in that term or never, right after a barrier that holds its tag (wire/message.h). When the
 * origin delivers that barrier, it knows the request's index. From then on the request is like a leader's own, and the
 * rules of requests.c decide its outcome. The leader sends no answer in the good case.
 *
 * A connection may break and lose messages. So while a request has no index, the origin sends a probe with every
 * heartbeat: a FORWARD without an entry. It follows the entries on the same connection, so a leader that finds a gap
 * before it knows of a loss, and names the number to resume from. A slow link therefore causes no repetition. Each
 * resumption starts a new round, and answers to earlier rounds are ignored.
 */
#include "server/forward.h"

#include <errno.h>
#include "log/read.h"
#include "server/peers.h"
#include "server/requests.h"
#include "server/send.h"

/* The oldest request that was sent in this term and has no index yet, or NULL. All later ones have none either. */
static struct rlog_request *first_unplaced(const struct rlog_server *s)
{
	struct rlog_request *req;

	TAILQ_FOREACH(req, &s->in_flight, entry)
		if (req->index == UNPLACED && req->term == s->raft.current_term)
			return req;
	return NULL;
}

static struct rlog_request *find_unplaced(const struct rlog_server *s, uint64_t term,
					  uint64_t sequence)
{
	struct rlog_request *req;

	TAILQ_FOREACH(req, &s->in_flight, entry)
		if (req->index == UNPLACED && req->term == term && req->sequence == sequence)
			return req;
	return NULL;
}

/* Sends `req`, or a probe if that is NULL. */
static void send_one(struct rlog_server *s, const struct peer *leader,
		     const struct rlog_request *req)
{
	struct rlog_message m = {.type = RLOG_MSG_FORWARD};

	m.forward = (struct rlog_forward){
		.term = s->raft.current_term,
		.stream = s->stream,
		.sequence = s->forward.cursor,
		.first = first_unplaced(s)->sequence,
		.round = s->forward.round,
	};
	if (req != NULL) {
		m.forward.sequence = req->sequence;
		m.forward.format = req->format;
		m.forward.urgent = req->urgent;
		m.forward.buf = req->buf;
		s->forward.cursor = req->sequence + 1;
	}
	if (m.forward.sequence < m.forward.first)
		m.forward.sequence = m.forward.first;
	rlog_server_post(s, leader, &m);
}

static bool has_room(const struct rlog_server *s, const struct peer *leader)
{
	return s->io.room(s->io.ctx, leader->id, leader->address) > 0;
}

/* Returns false if some have to wait for room. */
static bool send_lost(struct rlog_server *s, const struct peer *leader)
{
	if (s->forward.cursor > s->forward.last)
		return true;
	for (struct rlog_request *req = first_unplaced(s); req != NULL;
	     req = TAILQ_NEXT(req, entry)) {
		if (req->sequence < s->forward.cursor)
			continue;
		if (!has_room(s, leader))
			return false;
		send_one(s, leader, req);
	}
	s->forward.cursor = s->forward.last + 1;
	return true;
}

static void send_waiting(struct rlog_server *s, const struct peer *leader)
{
	struct rlog_request *req;

	if (!rlog_server_forwards(s) || rlog_server_awaits_old_term(s))
		return;
	while ((req = TAILQ_FIRST(&s->waiting)) != NULL && has_room(s, leader)) {
		TAILQ_REMOVE(&s->waiting, req, entry);
		req->index = UNPLACED;
		req->term = s->raft.current_term;
		req->sequence = ++s->forward.last;
		TAILQ_INSERT_TAIL(&s->in_flight, req, entry);
		send_one(s, leader, req);
	}
}

void rlog_server_forward_turn(struct rlog_server *s)
{
	const struct peer *leader;

	if (TAILQ_EMPTY(&s->waiting) && s->forward.probe_ms == NEVER)
		return;
	leader = rlog_server_followed(s);
	if (leader != NULL && send_lost(s, leader))
		send_waiting(s, leader);
	if (rlog_server_leads(s) || first_unplaced(s) == NULL) {
		s->forward.probe_ms = NEVER;
	} else if (s->forward.probe_ms == NEVER) {
		s->forward.probe_ms = s->now + s->heartbeat_ms;
	} else if (s->now >= s->forward.probe_ms) {
		s->forward.probe_ms = s->now + s->heartbeat_ms;
		if (leader != NULL && has_room(s, leader))
			send_one(s, leader, NULL);
	}
}

void rlog_server_forward_answered(struct rlog_server *s, uint64_t from,
				  const struct rlog_forward_result *result)
{
	static const int errors[] = {
		[RLOG_FORWARD_NO_SPACE] = -ENOSPC,
		[RLOG_FORWARD_UNREADABLE] = -ENOTSUP,
		[RLOG_FORWARD_UNWANTED] = -EROFS,
	};
	struct rlog_request *req;

	if (result->stream != s->stream || result->term != s->terms.led || from != s->terms.leader)
		return;
	req = find_unplaced(s, result->term, result->sequence);
	if (req == NULL)
		return;
	if (result->verdict != RLOG_FORWARD_RESUME) {
		/* The leader has dropped what came after it. A probe finds that gap. */
		s->forward.probe_ms = s->now;
		req->error = errors[result->verdict];
		rlog_server_end_request(&s->in_flight, req, RLOG_REFUSED);
	} else if (result->round == s->forward.round) {
		s->forward.round++;
		s->forward.cursor = result->sequence;
	}
}

int rlog_server_forward_barrier(struct rlog_server *s, uint64_t index, size_t len)
{
	struct rlog_request *req;
	struct rlog_record rec;
	struct rlog_tag tag;
	int rv;

	if (len != RLOG_TAG_BYTES || TAILQ_EMPTY(&s->in_flight))
		return 0;
	rv = rlog_log_read(s->log, index, &rec);
	if (rv != 0)
		return rv;
	tag = rlog_tag_read(rec.buf->data);
	rlog_buf_unref(rec.buf);
	req = tag.origin == s->id && tag.stream == s->stream
		      ? find_unplaced(s, rec.term, tag.sequence)
		      : NULL;
	if (req != NULL)
		req->index = index + 1;
	return 0;
}
