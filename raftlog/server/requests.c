/* Requests from submission to their outcome.
 *
 * A request waits in `waiting` until libraft takes it; from then on it is the entry (index, term) and
 * stands in `in_flight`. When the entry committed at its index is delivered and has its term, the
 * request goes along with it. Everything else is about saying REFUSED only when that is certain.
 *
 * When is (i, t) certain never to commit? Not when it leaves the local log: another node may still
 * hold it, and win an election with it. But once an entry (j, u) is *committed*, every future leader
 * has it, and terms never fall along a log. So with j == i and u != t the place of ours is taken for
 * good; and with j <= i and u > t no log that contains (j, u) can have an entry of the smaller term t
 * behind it. The second rule ends, with the new leader's first committed entry, all requests of the
 * old one that did not survive. Whatever neither rule decides before the commit timeout is UNKNOWN:
 * the request is taken off, and if its entry is committed after all, it is delivered without one.
 *
 * A forwarded request (forward.c) is in flight with its term, and has no index until its tag is
 * delivered; the second rule applies to it all the same. While forwarding is on, a request that the
 * rules end goes back to `waiting` instead. Nothing leaves `waiting` in a new term before the requests
 * of the old term are decided, so the order of submission survives a change of leader.
 */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include "log/log.h"

#define SUBMIT_MAX 1024 /* entries of one step */

void rlog_server_end_request(struct queue *q, struct rlog_request *req, enum rlog_outcome outcome)
{
	TAILQ_REMOVE(q, req, entry);
	rlog_buf_unref(req->buf);
	req->buf = NULL;
	req->done(req, outcome);
}

/* Refuses the first waiting request, which no other node has seen. The log has no room for it (-ENOSPC), or a member
 * cannot read its format (-ENOTSUP). */
static void refuse_first(struct rlog_server *s, int error)
{
	TAILQ_FIRST(&s->requests.waiting)->error = error;
	rlog_server_end_request(&s->requests.waiting, TAILQ_FIRST(&s->requests.waiting),
				RLOG_REFUSED);
}

/* ---- submission --------------------------------------------------------------------------- */

void rlog_server_submit(struct rlog_server *s, struct rlog_request *req)
{
	req->deadline_ms = s->now + s->timing.commit_timeout_ms;
	req->error = 0;
	req->order = ++s->requests.arrived;
	TAILQ_INSERT_TAIL(&s->requests.waiting, req, entry);
	if (rlog_server_failed(s))
		rlog_server_end_request(&s->requests.waiting, req, RLOG_REFUSED);
}

void rlog_server_forward(struct rlog_server *s, bool on)
{
	s->forward.is_on = on;
}

void rlog_server_launch(struct rlog_server *s, struct rlog_request *req)
{
	const struct rlog_request *last = TAILQ_LAST(&s->requests.in_flight, queue);

	assert(last == NULL || last->term <= req->term);
	assert(req->term <= s->raft.current_term);
	TAILQ_INSERT_TAIL(&s->requests.in_flight, req, entry);
}

bool rlog_server_forwards(const struct rlog_server *s, const struct rlog_request *req)
{
	return s->forward.is_on || req->always_forwards;
}

bool rlog_server_awaits_old_term(const struct rlog_server *s)
{
	const struct rlog_request *req = TAILQ_FIRST(&s->requests.in_flight);

	for (; req != NULL && req->term < s->raft.current_term; req = TAILQ_NEXT(req, entry))
		if (req->buf != NULL)
			return true;
	return false;
}

static bool can_submit(const struct rlog_server *s)
{
	return rlog_server_leads(s) && !s->disk.is_full && !rlog_server_holds_submissions(s) &&
	       s->raft.leader_state.transferee == 0;
}

/* Does the log have room for `bytes`? An entry that is larger than a segment gets one of its own, if it comes `alone`. */
static bool fits(const struct rlog_log_room *room, uint64_t bytes, bool alone)
{
	return bytes <= room->bytes || room->beyond == 0 || (alone && room->idle && room->spare);
}

/* Puts the waiting requests that fit into one step into the scratch. Raises `*level` to the highest of their levels.
 * Sets `*verdict` to the owner's last answer. */
static size_t gather(struct rlog_server *s, const struct rlog_log_room *room, unsigned *level,
		     int *verdict)
{
	struct rlog_request *req;
	uint64_t bytes = 0;
	size_t count = 0;

	assert(s->scratch.count >= SUBMIT_MAX);
	TAILQ_FOREACH(req, &s->requests.waiting, entry) {
		if (count == SUBMIT_MAX || !rlog_server_format_allowed(s, req->format))
			break;
		bytes += rlog_log_record_bytes(req->buf->len);
		if (!fits(room, bytes, count == 0))
			break;
		if (s->cb.admit != NULL)
			*verdict = s->cb.admit(s->ctx, s->id, req->buf,
					       rlog_log_last(s->log) + 1 + count);
		if (*verdict != 0)
			break;
		if (req->format > *level)
			*level = req->format;
		s->scratch.records[count++] =
			(struct rlog_record){.type = RAFT_COMMAND, .buf = req->buf};
	}
	return count;
}

/* Appends a barrier. Even a full log has room for it (rlog_log_room()). */
static void submit_barrier(struct rlog_server *s)
{
	struct rlog_buf *buf = rlog_buf_new(8);
	uint64_t index;

	if (buf == NULL || rlog_server_scratch(s, 1) != 0) {
		rlog_buf_unref(buf);
		return;
	}
	memset(buf->data, 0, buf->len);
	s->scratch.records[0] = (struct rlog_record){.type = RAFT_BARRIER, .buf = buf};
	/* If this server may not append now, another one is about to lead, and the barrier is not needed. */
	rlog_server_submit_records(s, 1, &index);
	rlog_buf_unref(buf);
}

static int room_for(struct rlog_server *s, const struct rlog_log_room *room, uint64_t bytes)
{
	if (fits(room, bytes, true)) {
		if (s->disk.refusing && room->spare) {
			s->disk.refusing = false;
			rlog_server_log(s, 'I', "the log can grow again");
		}
		return 0;
	}
	if (room->beyond != -ENOSPC)
		return -EAGAIN;
	/* The owner can make room by a newer snapshot, which takes an entry after the last one. */
	if (!s->disk.refusing)
		submit_barrier(s);
	rlog_server_disk_full(s);
	s->disk.refusing = true;
	return -ENOSPC;
}

int rlog_server_room_for(struct rlog_server *s, uint64_t bytes)
{
	struct rlog_log_room room;

	if (s->disk.is_full)
		return -ENOSPC;
	if (!can_submit(s))
		return -EAGAIN;
	rlog_log_room(s->log, &room);
	return room_for(s, &room, bytes);
}

/* Submits the first waiting requests in one step, as far as the log has room. Returns false if none can be taken now.
 * After a failure in the middle of the step a follower may have them, so they are in flight and end as UNKNOWN. */
static bool submit_some(struct rlog_server *s)
{
	struct rlog_request *req;
	struct rlog_log_room room;
	unsigned level = 0;
	uint64_t first_index;
	size_t count;
	int rv;

	if (!rlog_server_format_allowed(s, TAILQ_FIRST(&s->requests.waiting)->format)) {
		refuse_first(s, -ENOTSUP);
		return true;
	}
	rlog_log_room(s->log, &room);
	rv = room_for(s, &room, rlog_log_record_bytes(TAILQ_FIRST(&s->requests.waiting)->buf->len));
	if (rv == -ENOSPC)
		refuse_first(s, -ENOSPC);
	if (rv != 0)
		return rv == -ENOSPC;
	count = gather(s, &room, &level, &rv);
	if (count == 0 && rv != -EAGAIN)
		refuse_first(s, rv);
	if (count == 0)
		return rv != -EAGAIN;
	if (!rlog_server_format_raise(s, level))
		return false;
	rv = rlog_server_submit_records(s, count, &first_index);
	if (rv == -EAGAIN)
		return false;
	while (count-- > 0) {
		req = TAILQ_FIRST(&s->requests.waiting);
		TAILQ_REMOVE(&s->requests.waiting, req, entry);
		req->index = first_index++;
		req->term = s->scratch.records[0].term;
		if (!rlog_server_forwards(s, req)) {
			rlog_buf_unref(req->buf); /* the log has its own */
			req->buf = NULL;
		}
		if (req->urgent)
			rlog_server_await_commit(s, 0, req->index);
		s->requests.submitted++;
		rlog_server_launch(s, req);
	}
	return true;
}

/* Raises the log's format level, and appends a barrier as its first entry, which carries the level to every member. */
static void raise_format(struct rlog_server *s)
{
	if (rlog_server_format_raise(s, rlog_server_format(s)))
		submit_barrier(s);
}

void rlog_server_submit_waiting(struct rlog_server *s)
{
	struct rlog_request *req, *next;
	const char *address;

	if (can_submit(s) && !s->disk.refusing && rlog_server_format_is_due(s))
		raise_format(s);
	while (!TAILQ_EMPTY(&s->requests.waiting) && !rlog_server_failed(s) && can_submit(s) &&
	       !rlog_server_awaits_old_term(s)) {
		if (rlog_server_scratch(s, SUBMIT_MAX) != 0) {
			rlog_server_fail(s, "out of memory");
			return;
		}
		if (!submit_some(s))
			break;
	}
	while (!TAILQ_EMPTY(&s->requests.waiting) && rlog_server_leads(s) && s->disk.is_full &&
	       !rlog_server_failed(s))
		refuse_first(s, -ENOSPC);
	if (rlog_server_failed(s) || rlog_server_leads(s) || rlog_server_leader(s, &address) == 0)
		return;
	for (req = TAILQ_FIRST(&s->requests.waiting); req != NULL; req = next) {
		next = TAILQ_NEXT(req, entry);
		if (!rlog_server_forwards(s, req) || rlog_server_followed(s) == NULL)
			rlog_server_end_request(&s->requests.waiting, req, RLOG_REFUSED);
		else if (s->forward.is_on)
			break; /* all others are forwarded too */
	}
}

/* Ends the requests of `q` whose deadline has passed. They are at its front, because all requests have the same timeout. */
static void expire(struct rlog_server *s, struct queue *q, enum rlog_outcome outcome)
{
	while (!TAILQ_EMPTY(q) && TAILQ_FIRST(q)->deadline_ms <= s->now)
		rlog_server_end_request(q, TAILQ_FIRST(q), outcome);
}

void rlog_server_expire(struct rlog_server *s)
{
	expire(s, &s->requests.waiting, RLOG_REFUSED);
	expire(s, &s->requests.in_flight, RLOG_UNKNOWN);
}

void rlog_server_end_passed_over(struct rlog_server *s, uint64_t index)
{
	struct rlog_request *req, *next;

	for (req = TAILQ_FIRST(&s->requests.in_flight); req != NULL; req = next) {
		next = TAILQ_NEXT(req, entry);
		if (req->index <= index || req->index == UNPLACED)
			rlog_server_end_request(&s->requests.in_flight, req, RLOG_UNKNOWN);
	}
}

void rlog_server_end_all(struct rlog_server *s)
{
	while (!TAILQ_EMPTY(&s->requests.in_flight))
		rlog_server_end_request(&s->requests.in_flight, TAILQ_FIRST(&s->requests.in_flight),
					RLOG_UNKNOWN);
	while (!TAILQ_EMPTY(&s->requests.waiting))
		rlog_server_end_request(&s->requests.waiting, TAILQ_FIRST(&s->requests.waiting),
					RLOG_REFUSED);
}

/* ---- what a delivered entry decides --------------------------------------------------------- */

struct rlog_request *rlog_server_take(struct rlog_server *s, uint64_t index, uint64_t term,
				      struct rlog_request **behind)
{
	struct rlog_request *req;

	TAILQ_FOREACH(req, &s->requests.in_flight, entry) {
		if (req->index == index && req->term == term) {
			*behind = TAILQ_PREV(req, queue, entry);
			TAILQ_REMOVE(&s->requests.in_flight, req, entry);
			rlog_buf_unref(req->buf);
			req->buf = NULL;
			return req;
		}
		/* Indexes rise within one term: the common case ends at the head. */
		if (req->term > term || (req->term == term && req->index > index))
			break;
	}
	return NULL;
}

void rlog_server_put_back(struct rlog_server *s, struct rlog_request *behind,
			  struct rlog_request *req)
{
	assert(req->index == s->delivery.index + 1);
	if (behind == NULL)
		TAILQ_INSERT_HEAD(&s->requests.in_flight, req, entry);
	else
		TAILQ_INSERT_AFTER(&s->requests.in_flight, behind, req, entry);
}

/* Handles a request whose entry will never commit: queues it again in its order if it may be forwarded, or else refuses it. */
static void lose(struct rlog_server *s, struct rlog_request *req)
{
	struct rlog_request *later;

	if (req->buf == NULL || req->single_term || !rlog_server_forwards(s, req)) {
		rlog_server_end_request(&s->requests.in_flight, req, RLOG_REFUSED);
		return;
	}
	TAILQ_REMOVE(&s->requests.in_flight, req, entry);
	TAILQ_FOREACH(later, &s->requests.waiting, entry)
		if (later->order > req->order)
			break;
	if (later != NULL)
		TAILQ_INSERT_BEFORE(later, req, entry);
	else
		TAILQ_INSERT_TAIL(&s->requests.waiting, req, entry);
}

void rlog_server_refuse_dead(struct rlog_server *s, uint64_t index, uint64_t term)
{
	struct rlog_request *req = TAILQ_FIRST(&s->requests.in_flight), *next;

	assert(index == s->delivery.index);
	if (req == NULL ||
	    (req->term == term && TAILQ_LAST(&s->requests.in_flight, queue)->term == term &&
	     req->index > index))
		return;
	for (; req != NULL; req = next) {
		next = TAILQ_NEXT(req, entry);
		if (req->index <= index || req->term < term)
			lose(s, req);
	}
}
