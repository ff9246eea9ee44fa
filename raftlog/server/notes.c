/* Notes between owners. They touch neither the log nor libraft.
 *
 * A note goes directly. While the connection between two followers does not flow, it also goes through the leader:
 *
 *	            leader
 *	     PING ↗        ↘ PING       A follower pings each member to which its connection is down or stalls.
 *	  follower ── ✗ ── follower     For a while after a PING or its PONG, both count the other as *relayed*.
 *
 * The two ways differ in speed. So each process numbers its notes, and a receiver drops those that a later one has overtaken.
 * That also drops the second copy, and the late notes of a process whose successor has spoken.
 * Below ROUTES_LEVEL a note has no number, and goes only directly.
 */
#include "server/inside.h"

#include <errno.h>
#include "base/configuration.h"

#define ROUTES_LEVEL 11U
#define PING_MS 250U
#define RELAYED_MS 1000U /* longer than between two pings of a node that rests */
#define FORMER_MS 20000U /* longer than a stalled connection lasts */

/* Is `id` a member, or this node's leader? A new node knows only its leader until a snapshot transfer has ended. */
static bool is_known(const struct rlog_server *s, uint64_t id)
{
	return rlog_configuration_find(&s->raft.configuration, id) != NULL ||
	       (s->raft.state == RAFT_FOLLOWER && id != 0 &&
		id == s->raft.follower_state.current_leader.id);
}

static struct peer *peer_of(struct rlog_server *s, uint64_t id)
{
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			return &s->peers[i];
	return NULL;
}

bool rlog_server_is_relayed(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = rlog_server_find(s, id);

	return p != NULL && s->now < p->relayed_until_ms;
}

/* ---- sending ---- */

/* Returns false if there is no connection to node `id`. */
static bool send_to(struct rlog_server *s, uint64_t id, struct rlog_message *m)
{
	struct peer *p = peer_of(s, id);

	if (p == NULL || s->io.room(s->io.ctx, id, p->address) < 0)
		return false;
	rlog_server_send_held(s, p); /* the note may speak of those entries */
	rlog_server_format_stamp(s, m);
	s->io.send(s->io.ctx, id, p->address, m);
	return true;
}

/* The leader through which a note can reach node `id`, or 0. */
static uint64_t relay_for(const struct rlog_server *s, uint64_t id)
{
	const struct peer *leader = rlog_server_followed(s);

	if (leader == NULL || leader->id == id || s->io.flows == NULL ||
	    rlog_server_needs(s) < ROUTES_LEVEL)
		return 0;
	return leader->id;
}

static void send_signal(struct rlog_server *s, uint64_t relay, uint64_t id,
			enum rlog_route_kind kind)
{
	send_to(s, relay,
		&(struct rlog_message){.type = RLOG_MSG_ROUTED,
				       .route = {.kind = kind, .from = s->id, .to = id}});
}

int rlog_server_tell(struct rlog_server *s, uint64_t id, const struct rlog_note *note)
{
	const uint64_t relay = relay_for(s, id);
	struct rlog_message m = {.type = RLOG_MSG_NOTE, .note = *note};
	bool is_sent;

	if (note->len > RLOG_NOTE_MAX)
		return -EINVAL;
	if (id == s->id || !is_known(s, id))
		return -ENOENT;
	if (rlog_server_needs(s) >= ROUTES_LEVEL) {
		m.type = RLOG_MSG_ROUTED;
		m.route =
			(struct rlog_route){RLOG_ROUTE_NOTE, s->id, id, s->stream, ++s->notes.sent};
	}
	is_sent = send_to(s, id, &m);
	if (relay != 0 && rlog_server_is_relayed(s, id)) {
		is_sent |= send_to(s, relay, &m);
	} else if (relay != 0 && is_sent && !s->io.flows(s->io.ctx, id)) {
		send_signal(s, relay, id,
			    RLOG_ROUTE_PING); /* so that an answer takes this way too */
		send_to(s, relay, &m);
	}
	return is_sent ? 0 : -EHOSTUNREACH;
}

void rlog_server_notes_turn(struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;

	if (s->now < s->notes.ping_ms)
		return;
	s->notes.ping_ms = s->now + PING_MS;
	for (const struct raft_server *m = conf->servers; m < conf->servers + conf->n; m++) {
		const uint64_t relay = m->id == s->id ? 0 : relay_for(s, m->id);

		if (relay != 0 && !s->io.flows(s->io.ctx, m->id))
			send_signal(s, relay, m->id, RLOG_ROUTE_PING);
	}
}

/* ---- receiving ---- */

void rlog_server_take_note(struct rlog_server *s, uint64_t from, const struct rlog_note *note)
{
	if (!rlog_server_pace_told(s, from, note) && s->cb.told != NULL && is_known(s, from))
		s->cb.told(s->ctx, from, note);
}

/* Records a note's place in its sender's order. False: a later one has arrived. */
static bool is_newest(const struct rlog_server *s, struct peer *p, const struct rlog_route *route)
{
	if (route->stream == p->note_stream) {
		if (route->number <= p->note_number)
			return false;
	} else if (route->stream == p->former_stream && s->now < p->former_until_ms) {
		return false;
	} else {
		p->former_stream = p->note_stream;
		p->former_until_ms = s->now + FORMER_MS;
	}
	p->note_stream = route->stream;
	p->note_number = route->number;
	return true;
}

static void arrive(struct rlog_server *s, uint64_t via, const struct rlog_message *m)
{
	const struct rlog_route *route = &m->route;
	struct peer *p = peer_of(s, route->from);

	if (p == NULL)
		p = rlog_server_peer(s, route->from, rlog_server_place_of(s, route->from));
	if (p == NULL)
		return;
	if (route->kind != RLOG_ROUTE_NOTE) {
		p->relayed_until_ms = s->now + RELAYED_MS;
		if (route->kind == RLOG_ROUTE_PING)
			send_signal(s, via, route->from, RLOG_ROUTE_PONG);
	} else if (is_newest(s, p, route)) {
		rlog_server_take_note(s, route->from, &m->note);
	}
}

void rlog_server_take_routed(struct rlog_server *s, uint64_t via, const struct rlog_message *m)
{
	const struct rlog_route *route = &m->route;

	if (route->from == s->id || !is_known(s, via) || !is_known(s, route->from))
		return;
	if (route->to == s->id)
		arrive(s, via, m);
	else if (route->from == via && is_known(s, route->to))
		send_to(s, route->to,
			&(struct rlog_message){.type = m->type, .route = *route, .note = m->note});
}
