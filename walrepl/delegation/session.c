/* See session.h. */
#include "delegation/session.h"

#include <assert.h>
#include "bytes.h"

/* ---- messages ----------------------------------------------------------------------------------- */

#define HEADER_BYTES 56u
#define PING_MS 90 /* every other tick */

_Static_assert(HEADER_BYTES + 8 * RLOG_MEMBERS_MAX <= RLOG_NOTE_MAX, "a message fits a note");

void wrep_message_encode(const struct wrep_message *m, struct rlog_note *out)
{
	uint8_t *p = out->bytes;

	assert(m->reader_count <= RLOG_MEMBERS_MAX);
	p[0] = (uint8_t)m->kind;
	p[1] = m->flags;
	rlog_put16(p + 2, (uint16_t)m->reader_count);
	rlog_put64(p + 4, m->session);
	rlog_put64(p + 12, m->seq);
	rlog_put64(p + 20, m->ack);
	rlog_put64(p + 28, m->id);
	rlog_put64(p + 36, m->index);
	rlog_put64(p + 44, m->node);
	p[52] = 0;
	p[53] = m->dormant;
	rlog_put16(p + 54, m->trip_ms);
	for (size_t i = 0; i < m->reader_count; i++)
		rlog_put64(p + HEADER_BYTES + 8 * i, m->readers[i]);
	out->len = HEADER_BYTES + 8 * m->reader_count;
}

bool wrep_message_decode(const struct rlog_note *note, struct wrep_message *out)
{
	const uint8_t *p = note->bytes;

	if (note->len < HEADER_BYTES || p[0] < WREP_MSG_HELLO || p[0] >= WREP_MSG_END)
		return false;
	out->kind = p[0];
	out->flags = p[1];
	out->reader_count = rlog_get16(p + 2);
	if (out->reader_count > RLOG_MEMBERS_MAX ||
	    note->len != HEADER_BYTES + 8 * out->reader_count)
		return false;
	out->session = rlog_get64(p + 4);
	out->seq = rlog_get64(p + 12);
	out->ack = rlog_get64(p + 20);
	out->id = rlog_get64(p + 28);
	out->index = rlog_get64(p + 36);
	out->node = rlog_get64(p + 44);
	out->dormant = p[53];
	out->trip_ms = rlog_get16(p + 54);
	for (size_t i = 0; i < out->reader_count; i++)
		out->readers[i] = rlog_get64(p + HEADER_BYTES + 8 * i);
	return true;
}

/* ---- a node's side ------------------------------------------------------------------------------- */

uint64_t wrep_session_send(struct wrep_session *s, struct wrep_message *m)
{
	assert(wrep_message_is_for_leader(m));
	if (!s->leader)
		return 0;
	m->session = s->id;
	m->seq = ++s->sent;
	m->ack = s->received;
	m->trip_ms = s->trip_ms;
	s->wire.send(s->wire.ctx, s->leader, m);
	return m->seq;
}

void wrep_session_begin(struct wrep_session *s, uint64_t leader, uint64_t term)
{
	assert(leader != 0);
	s->id++;
	s->leader = leader;
	s->term = term;
	s->sent = s->received = s->acked = s->ping_seq = 0;
	wrep_session_send(s, &(struct wrep_message){.kind = WREP_MSG_HELLO, .index = term});
}

void wrep_session_ready(struct wrep_session *s)
{
	wrep_session_send(s, &(struct wrep_message){.kind = WREP_MSG_READY});
}

void wrep_session_end(struct wrep_session *s)
{
	s->leader = s->term = 0;
}

enum wrep_session_event wrep_session_receive(struct wrep_session *s, uint64_t from,
					     const struct wrep_message *m, uint64_t now_ms)
{
	if (from != s->leader || m->session != s->id)
		return WREP_SESSION_NOTHING;
	if (m->kind == WREP_MSG_RESET || m->seq != s->received + 1)
		return WREP_SESSION_BROKEN;
	s->received = m->seq;
	s->acked = m->ack;
	s->heard_ms = now_ms;
	if (m->kind == WREP_MSG_PONG && m->ack == s->ping_seq) {
		const uint64_t trip_ms = now_ms - s->pinged_ms, most_ms = s->trip_ms * 2u + 1;

		s->trip_ms = (uint16_t)(trip_ms < most_ms ? trip_ms : most_ms);
	}
	return WREP_SESSION_MESSAGE;
}

void wrep_session_tick(struct wrep_session *s, uint64_t now_ms)
{
	if (now_ms < s->pinged_ms + PING_MS)
		return;
	s->pinged_ms = now_ms;
	s->ping_seq = wrep_session_send(s, &(struct wrep_message){.kind = WREP_MSG_PING});
}

/* ---- the leader's side --------------------------------------------------------------------------- */

static struct wrep_peer *find(struct wrep_sessions *s, uint64_t node)
{
	for (struct wrep_peer *p = s->peers; p < s->peers + RLOG_MEMBERS_MAX; p++)
		if (p->state != WREP_PEER_FREE && p->node == node)
			return p;
	return NULL;
}

static struct wrep_peer *find_or_add(struct wrep_sessions *s, uint64_t node, uint64_t now_ms)
{
	struct wrep_peer *known = find(s, node);

	for (struct wrep_peer *p = s->peers; !known && p < s->peers + RLOG_MEMBERS_MAX; p++) {
		if (p->state == WREP_PEER_FREE) {
			*p = (struct wrep_peer){.state = WREP_PEER_AWAITED,
						.node = node,
						.heard_ms = now_ms};
			return p;
		}
	}
	return known;
}

static bool has_session(const struct wrep_peer *p)
{
	return p->state == WREP_PEER_REPORTING || p->state == WREP_PEER_UP;
}

uint64_t wrep_sessions_send(struct wrep_sessions *s, unsigned slot, struct wrep_message *m)
{
	struct wrep_peer *p = &s->peers[slot];

	assert(slot < RLOG_MEMBERS_MAX && !wrep_message_is_for_leader(m));
	m->session = p->session;
	m->seq = ++p->sent;
	m->ack = p->received;
	s->wire.send(s->wire.ctx, p->node, m);
	return m->seq;
}

static void reset(struct wrep_sessions *s, uint64_t node, uint64_t session)
{
	s->wire.send(s->wire.ctx, node,
		     &(struct wrep_message){.kind = WREP_MSG_RESET, .session = session});
}

enum wrep_session_event wrep_sessions_receive(struct wrep_sessions *s, uint64_t from,
					      const struct wrep_message *m, uint64_t now_ms,
					      unsigned *slot)
{
	struct wrep_peer *p = find_or_add(s, from, now_ms);

	if (!p || (m->kind == WREP_MSG_HELLO && m->index != s->term))
		return WREP_SESSION_NOTHING;
	*slot = (unsigned)(p - s->peers);
	if (m->kind == WREP_MSG_HELLO) {
		*p = (struct wrep_peer){.state = WREP_PEER_REPORTING,
					.node = from,
					.session = m->session,
					.received = m->seq,
					.heard_ms = now_ms};
		return WREP_SESSION_BROKEN;
	}
	if (!has_session(p) || p->session != m->session) {
		if (m->kind == WREP_MSG_PING || m->kind == WREP_MSG_READY)
			reset(s, from, m->session);
		return WREP_SESSION_NOTHING;
	}
	if (m->seq != p->received + 1) {
		p->state = WREP_PEER_AWAITED;
		reset(s, from, m->session);
		return WREP_SESSION_BROKEN;
	}
	p->received = m->seq;
	p->heard_ms = now_ms;
	p->trip_ms = m->trip_ms;
	if (m->kind == WREP_MSG_READY)
		p->state = WREP_PEER_UP;
	if (m->kind == WREP_MSG_READY || m->kind == WREP_MSG_PING)
		wrep_sessions_send(s, *slot,
				   &(struct wrep_message){.kind = WREP_MSG_PONG,
							  .flags = s->pong_flags,
							  .index = s->delivered});
	return WREP_SESSION_MESSAGE;
}

uint32_t wrep_sessions_tick(struct wrep_sessions *s, const struct rlog_contact *members,
			    unsigned count, uint64_t now_ms)
{
	const bool inherits = s->longer_ms && now_ms < s->began_ms + s->longer_ms;
	uint32_t listed = 0, gone = 0, lost = 0;
	unsigned voters = 0, heard = 0;

	for (unsigned i = 0; i < count; i++) {
		const struct wrep_peer *p = find_or_add(s, members[i].id, now_ms);
		const uint32_t bit = p ? 1u << (p - s->peers) : 0;

		listed |= bit;
		gone |= members[i].is_gone ? bit : 0;
		if (members[i].role == RLOG_VOTER) {
			voters++;
			heard += p && now_ms < p->heard_ms + s->timeout_ms / 2;
		}
	}
	s->is_isolated = heard <= voters / 2;
	for (unsigned i = 0; i < RLOG_MEMBERS_MAX && !s->is_isolated; i++) {
		struct wrep_peer *p = &s->peers[i];
		const uint32_t bit = 1u << i;

		if (p->state == WREP_PEER_FREE ||
		    ((listed & ~gone & bit) && (inherits || now_ms < p->heard_ms + s->timeout_ms)))
			continue;
		if (p->state != WREP_PEER_LOST)
			lost |= bit;
		p->state = listed & bit ? WREP_PEER_LOST : WREP_PEER_FREE;
	}
	return lost;
}

void wrep_sessions_excuse(struct wrep_sessions *s, uint64_t now_ms)
{
	for (struct wrep_peer *p = s->peers; p < s->peers + RLOG_MEMBERS_MAX; p++)
		p->heard_ms = now_ms;
}

void wrep_sessions_heard(struct wrep_sessions *s, uint64_t node, uint64_t heard_ms)
{
	struct wrep_peer *p = find_or_add(s, node, heard_ms);

	if (p && p->state == WREP_PEER_AWAITED && !p->session)
		p->heard_ms = heard_ms;
}

bool wrep_sessions_is_lost_writer(const struct wrep_sessions *s, uint64_t node)
{
	for (const struct wrep_peer *p = s->peers; p < s->peers + RLOG_MEMBERS_MAX; p++)
		if (p->node == node && p->state == WREP_PEER_LOST)
			return node == s->deposed_writer;
	return false;
}

bool wrep_sessions_recover(const struct wrep_sessions *s)
{
	for (const struct wrep_peer *p = s->peers; p < s->peers + RLOG_MEMBERS_MAX; p++)
		if (p->state == WREP_PEER_AWAITED || p->state == WREP_PEER_REPORTING)
			return true;
	return s->is_behind;
}

uint64_t wrep_majority_ms(const uint64_t *times_ms, unsigned voters)
{
	uint64_t best_ms = 0;

	for (unsigned i = 0; i < voters; i++) {
		unsigned since = 0;

		for (unsigned k = 0; k < voters; k++)
			since += times_ms[k] >= times_ms[i];
		if (since > voters / 2 && times_ms[i] > best_ms)
			best_ms = times_ms[i];
	}
	return best_ms;
}
