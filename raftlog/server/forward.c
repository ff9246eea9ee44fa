/* Forwarding: a follower, the origin, sends its requests to the leader. The first part of this file is the origin's
 * side.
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
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include "log/log.h"

/* ---- the origin ---- */

/* The oldest request that was sent in this term and has no index yet, or NULL. All later ones have none either. */
static struct rlog_request *first_unplaced(const struct rlog_server *s)
{
	struct rlog_request *req;

	TAILQ_FOREACH(req, &s->requests.in_flight, entry)
		if (req->index == UNPLACED && req->term == s->raft.current_term)
			return req;
	return NULL;
}

static struct rlog_request *find_unplaced(const struct rlog_server *s, uint64_t term,
					  uint64_t sequence)
{
	struct rlog_request *req;

	TAILQ_FOREACH(req, &s->requests.in_flight, entry)
		if (req->index == UNPLACED && req->term == term && req->sequence == sequence)
			return req;
	return NULL;
}

/* Sends `req`, or a probe if that is NULL. */
static void send_one(struct rlog_server *s, const struct peer *leader,
		     const struct rlog_request *req)
{
	struct rlog_message m = {.type = RLOG_MSG_FORWARD};

	assert(leader->id != s->id);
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

/* Sends the leader again the requests that it has lost. Returns false if some have to wait for room. */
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

	if (rlog_server_awaits_old_term(s))
		return;
	while ((req = TAILQ_FIRST(&s->requests.waiting)) != NULL && rlog_server_forwards(s, req) &&
	       has_room(s, leader)) {
		TAILQ_REMOVE(&s->requests.waiting, req, entry);
		req->index = UNPLACED;
		req->term = s->raft.current_term;
		req->sequence = ++s->forward.last;
		rlog_server_launch(s, req);
		send_one(s, leader, req);
	}
}

void rlog_server_forward_turn(struct rlog_server *s)
{
	const struct peer *leader;

	if (TAILQ_EMPTY(&s->requests.waiting) && s->forward.probe_ms == NEVER)
		return;
	leader = rlog_server_followed(s);
	if (leader != NULL && send_lost(s, leader))
		send_waiting(s, leader);
	if (rlog_server_leads(s) || first_unplaced(s) == NULL) {
		s->forward.probe_ms = NEVER;
	} else if (s->forward.probe_ms == NEVER) {
		s->forward.probe_ms = s->now + s->timing.heartbeat_ms;
	} else if (s->now >= s->forward.probe_ms) {
		s->forward.probe_ms = s->now + s->timing.heartbeat_ms;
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

	if (result->stream != s->stream || result->term != s->lead.known_term ||
	    from != s->lead.known_id)
		return;
	req = find_unplaced(s, result->term, result->sequence);
	if (req == NULL)
		return;
	if (result->verdict != RLOG_FORWARD_RESUME) {
		/* The leader has dropped what came after it. A probe finds that gap. */
		s->forward.probe_ms = s->now;
		req->error = errors[result->verdict];
		rlog_server_end_request(&s->requests.in_flight, req, RLOG_REFUSED);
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

	if (len != RLOG_TAG_BYTES || TAILQ_EMPTY(&s->requests.in_flight))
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

/* ---- the leader ---- */

/* The leader's side: it appends the entries of other members, its guests.
 *
 * Messages wait in one queue until the log takes entries. For each stream, the leader remembers the next number that it
 * expects, for the whole term. An entry with that number is appended after its tag. A lower number is a repetition, and
 * a higher one shows a loss. Each message also names the origin's oldest open request, and the leader skips the numbers
 * below that. So the entries of a stream are appended at most once, and in order.
 *
 * A refusal must be certain even if its answer is lost or the entry arrives again. So the stream stops at the refused
 * number, and every message gets the same answer, until the origin's oldest open request is a later one.
 *
 * A node that stops leading drops its queue without an answer. The origins learn of the next term from the log, and
 * send the entries to the next leader.
 */

#define QUEUE_BYTES_MAX ((size_t)256 << 20) /* beyond it, messages count as lost */
#define STREAMS_MAX 4096 /* in one term; each start of a member's daemon adds one */
#define HAND_OVER_MS 1000

/* A FORWARD of another member that waits in the leader's queue. */
struct guest {
	STAILQ_ENTRY(guest) entry;
	uint64_t from;
	struct rlog_forward forward;
};

struct stream {
	uint64_t origin, id;
	uint64_t next;
	uint64_t last_index;		   /* of its entries; 0: none */
	enum rlog_forward_verdict refusal; /* of number `next`; RLOG_FORWARD_RESUME: none */
	bool is_deferred; /* the owner has put that entry off, so it counts as lost at the next probe */
};

/* ---- the queue ----------------------------------------------------------------------------- */

static size_t cost_of(const struct rlog_forward *forward)
{
	return sizeof(struct guest) + (forward->buf != NULL ? forward->buf->len : 0);
}

void rlog_server_guest_arrived(struct rlog_server *s, uint64_t from,
			       const struct rlog_forward *forward)
{
	struct guest *g;

	if (forward->term != s->lead.term || s->guests.bytes + cost_of(forward) > QUEUE_BYTES_MAX)
		return;
	g = malloc(sizeof *g);
	if (g == NULL)
		return;
	*g = (struct guest){.from = from, .forward = *forward};
	if (forward->buf != NULL)
		rlog_buf_ref(forward->buf);
	s->guests.bytes += cost_of(forward);
	STAILQ_INSERT_TAIL(&s->guests.queue, g, entry);
}

static void drop_first(struct rlog_server *s)
{
	struct guest *g = STAILQ_FIRST(&s->guests.queue);

	assert(s->guests.bytes >= cost_of(&g->forward));
	STAILQ_REMOVE_HEAD(&s->guests.queue, entry);
	s->guests.bytes -= cost_of(&g->forward);
	rlog_buf_unref(g->forward.buf);
	free(g);
}

void rlog_server_guests_free(struct rlog_server *s)
{
	while (!STAILQ_EMPTY(&s->guests.queue))
		drop_first(s);
	free(s->guests.streams);
}

/* ---- streams ------------------------------------------------------------------------------- */

/* Finds or adds the stream of a forwarded entry. Returns NULL if there is no room. Forgetting an old stream could append an
 * entry twice, so a full table hands leadership over, which begins a new term. */
static struct stream *stream_of(struct rlog_server *s, const struct guest *g)
{
	struct stream *streams = s->guests.streams;

	if (s->guests.term != s->lead.term) {
		s->guests.term = s->lead.term;
		s->guests.stream_count = 0;
	}
	for (size_t i = s->guests.stream_count; i-- > 0;)
		if (streams[i].origin == g->from && streams[i].id == g->forward.stream)
			return &streams[i];
	if (s->guests.stream_count == STREAMS_MAX) {
		rlog_server_transfer(s, 0, HAND_OVER_MS);
		return NULL;
	}
	streams = realloc(s->guests.streams, (s->guests.stream_count + 1) * sizeof *streams);
	if (streams == NULL)
		return NULL;
	s->guests.streams = streams;
	streams[s->guests.stream_count] =
		(struct stream){.origin = g->from, .id = g->forward.stream};
	return &streams[s->guests.stream_count++];
}

uint64_t rlog_server_other_streams_end(const struct rlog_server *s, uint64_t origin, uint64_t id)
{
	const struct guest *g;
	uint64_t index = 0;

	STAILQ_FOREACH(g, &s->guests.queue, entry)
		if (g->from == origin && g->forward.stream != id)
			return UNPLACED;
	for (size_t i = 0; s->guests.term == s->lead.term && i < s->guests.stream_count; i++) {
		const struct stream *stream = &s->guests.streams[i];

		if (stream->origin == origin && stream->id != id && stream->last_index > index)
			index = stream->last_index;
	}
	return index;
}

static void answer(struct rlog_server *s, const struct peer *p, const struct guest *g,
		   const struct stream *stream)
{
	struct rlog_message m = {.type = RLOG_MSG_FORWARD_RESULT};

	m.forward_result = (struct rlog_forward_result){
		.term = s->lead.term,
		.stream = stream->id,
		.sequence = stream->next,
		.round = g->forward.round,
		.verdict = stream->refusal,
	};
	if (s->io.room(s->io.ctx, p->id, p->address) >= 0)
		rlog_server_post(s, p, &m);
}

/* ---- appending ----------------------------------------------------------------------------- */

/* Appends a forwarded entry to the leader's log, after a barrier with its tag. Returns false if this node may not append
 * now. */
static bool append(struct rlog_server *s, struct peer *p, const struct guest *g,
		   struct stream *stream)
{
	const struct rlog_tag tag = {g->from, g->forward.stream, g->forward.sequence};
	struct rlog_buf *barrier = rlog_buf_new(RLOG_TAG_BYTES);
	uint64_t index = 0;
	int rv = -EAGAIN;

	assert(g->forward.term == s->lead.term);
	if (barrier == NULL || rlog_server_scratch(s, 2) != 0) {
		rlog_server_fail(s, "out of memory");
	} else if (rlog_server_format_raise(s, g->forward.format)) {
		rlog_tag_write(&tag, barrier->data);
		s->scratch.records[0] = (struct rlog_record){.type = RAFT_BARRIER, .buf = barrier};
		s->scratch.records[1] =
			(struct rlog_record){.type = RAFT_COMMAND, .buf = g->forward.buf};
		p->submitted++;
		rv = rlog_server_submit_records(s, 2, &index);
	}
	rlog_buf_unref(barrier);
	if (rv != 0)
		return false;
	stream->next++;
	stream->last_index = index + 1;
	/* The step may have moved the peers. */
	rlog_server_await_commit(s, g->forward.urgent ? 0 : g->from, index + 1);
	return true;
}

/* Appends the entry that the stream expects, or notes its refusal. Returns false if it has to wait. */
static bool admit(struct rlog_server *s, struct peer *p, const struct guest *g,
		  struct stream *stream)
{
	int rv;

	if (s->guests.are_refused &&
	    (s->cb.is_always_welcome == NULL || !s->cb.is_always_welcome(s->ctx, g->forward.buf))) {
		stream->refusal = RLOG_FORWARD_UNWANTED;
	} else if (!rlog_server_format_allowed(s, g->forward.format)) {
		stream->refusal = RLOG_FORWARD_UNREADABLE;
	} else {
		rv = rlog_server_room_for(s, rlog_log_record_bytes(RLOG_TAG_BYTES) +
						     rlog_log_record_bytes(g->forward.buf->len));
		if (rv == -EAGAIN)
			return false;
		if (rv == 0 && s->cb.admit != NULL)
			rv = s->cb.admit(s->ctx, g->from, g->forward.buf,
					 rlog_log_last(s->log) + 2);
		if (rv == -EAGAIN)
			stream->is_deferred = true;
		else if (rv != 0)
			stream->refusal =
				rv == -ENOSPC ? RLOG_FORWARD_NO_SPACE : RLOG_FORWARD_UNWANTED;
		else
			return append(s, p, g, stream);
	}
	return true;
}

/* Handles a queued FORWARD: appends its entry if that is the next of its stream, and reports a gap or a refusal to the
 * sender. Returns false if the message has to wait. */
static bool handle(struct rlog_server *s, const struct guest *g)
{
	const struct rlog_forward *f = &g->forward;
	struct peer *p = rlog_server_member(s, g->from);
	struct stream *stream = p != NULL && f->term == s->lead.term ? stream_of(s, g) : NULL;

	if (stream == NULL)
		return true;
	if (stream->is_deferred && f->buf != NULL)
		return true;
	stream->is_deferred = false;
	if (f->first > stream->next) {
		stream->next = f->first;
		stream->refusal = RLOG_FORWARD_RESUME;
	}
	if (stream->refusal == RLOG_FORWARD_RESUME && f->sequence == stream->next &&
	    f->buf != NULL && !admit(s, p, g, stream))
		return false;
	p = rlog_server_member(s, g->from);
	if (p != NULL && (stream->refusal != RLOG_FORWARD_RESUME || f->sequence > stream->next))
		answer(s, p, g, stream);
	return true;
}

void rlog_server_guests_turn(struct rlog_server *s)
{
	while (!STAILQ_EMPTY(&s->guests.queue) && !rlog_server_failed(s) &&
	       handle(s, STAILQ_FIRST(&s->guests.queue)))
		drop_first(s);
}
