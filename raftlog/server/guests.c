/* The leader's side of forwarding: it appends the entries of other members. forward.c is the origin's side.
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
#include "server/guests.h"

#include <errno.h>
#include <stdlib.h>
#include "base/configuration.h"
#include "log/segments.h"
#include "server/commits.h"
#include "server/format.h"
#include "server/peers.h"
#include "server/requests.h"
#include "server/send.h"
#include "server/step.h"

#define QUEUE_BYTES_MAX ((size_t)256 << 20) /* beyond it, messages count as lost */
#define STREAMS_MAX 4096 /* in one term; each start of a member's daemon adds one */
#define HAND_OVER_MS 1000

struct guest {
	STAILQ_ENTRY(guest) entry;
	uint64_t from;
	struct rlog_forward forward;
};

struct stream {
	uint64_t origin, id;
	uint64_t next;
	enum rlog_forward_verdict refusal; /* of number `next`; RLOG_FORWARD_RESUME: none */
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

	if (forward->term != s->led_term || s->guests.bytes + cost_of(forward) > QUEUE_BYTES_MAX)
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

/* Returns NULL if a new stream finds no place. Forgetting an old one could append an entry twice, so a full table
 * takes a new term. */
static struct stream *stream_of(struct rlog_server *s, const struct guest *g)
{
	struct stream *streams = s->guests.streams;

	if (s->guests.term != s->led_term) {
		s->guests.term = s->led_term;
		s->guests.stream_count = 0;
	}
	for (size_t i = s->guests.stream_count; i-- > 0;)
		if (streams[i].origin == g->from && streams[i].id == g->forward.stream)
			return &streams[i];
	if (s->guests.stream_count == STREAMS_MAX) {
		rlog_server_transfer(s, 0, HAND_OVER_MS);
		return NULL;
	}
	streams = realloc(streams, (s->guests.stream_count + 1) * sizeof *streams);
	if (streams == NULL)
		return NULL;
	s->guests.streams = streams;
	streams[s->guests.stream_count] =
		(struct stream){.origin = g->from, .id = g->forward.stream};
	return &streams[s->guests.stream_count++];
}

static void answer(struct rlog_server *s, const struct peer *p, const struct guest *g,
		   const struct stream *stream)
{
	struct rlog_message m = {.type = RLOG_MSG_FORWARD_RESULT};

	m.forward_result = (struct rlog_forward_result){
		.term = s->led_term,
		.stream = stream->id,
		.sequence = stream->next,
		.round = g->forward.round,
		.verdict = stream->refusal,
	};
	if (s->io.room(s->io.ctx, p->id, p->address) >= 0)
		rlog_server_post(s, p, &m);
}

/* ---- appending ----------------------------------------------------------------------------- */

static unsigned level_of(const struct guest *g)
{
	return g->forward.format > RLOG_FORMAT_DELEGATIONS ? g->forward.format
							   : RLOG_FORMAT_DELEGATIONS;
}

/* Returns false if this node may not append now. */
static bool append(struct rlog_server *s, struct peer *p, const struct guest *g)
{
	const struct rlog_tag tag = {g->from, g->forward.stream, g->forward.sequence};
	struct rlog_buf *barrier = rlog_buf_new(RLOG_TAG_BYTES);
	uint64_t index = 0;
	int rv = -EAGAIN;

	if (barrier == NULL || rlog_server_scratch(s, 2) != 0) {
		rlog_server_fail(s, "out of memory");
	} else if (rlog_server_format_raise(s, level_of(g))) {
		rlog_tag_write(&tag, barrier->data);
		s->records[0] = (struct rlog_record){.type = RAFT_BARRIER, .buf = barrier};
		s->records[1] = (struct rlog_record){.type = RAFT_COMMAND, .buf = g->forward.buf};
		p->submitted++;
		rv = rlog_server_submit_records(s, 2, &index);
	}
	rlog_buf_unref(barrier);
	if (rv == 0) /* the step may have moved the peers */
		rlog_server_await_commit(s, g->forward.urgent ? 0 : g->from, index + 1);
	return rv == 0;
}

/* Appends the entry that the stream expects, or notes its refusal. Returns false if it has to wait. */
static bool admit(struct rlog_server *s, struct peer *p, const struct guest *g,
		  struct stream *stream)
{
	int rv;

	if (s->refuses_forwarded) {
		stream->refusal = RLOG_FORWARD_UNWANTED;
	} else if (!rlog_server_format_allowed(s, level_of(g))) {
		stream->refusal = RLOG_FORWARD_UNREADABLE;
	} else {
		rv = rlog_server_room_for(s, rlog_log_record_bytes(RLOG_TAG_BYTES) +
						     rlog_log_record_bytes(g->forward.buf->len));
		if (rv == -ENOSPC)
			stream->refusal = RLOG_FORWARD_NO_SPACE;
		else if (rv != 0 || !append(s, p, g))
			return false;
		else
			stream->next++;
	}
	return true;
}

/* Returns false if the message has to wait. */
static bool handle(struct rlog_server *s, const struct guest *g)
{
	const struct rlog_forward *f = &g->forward;
	struct peer *p = rlog_server_member(s, g->from);
	struct stream *stream = p != NULL && f->term == s->led_term ? stream_of(s, g) : NULL;

	if (stream == NULL)
		return true;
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
