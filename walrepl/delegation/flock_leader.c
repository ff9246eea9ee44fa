/* See flock_leader.h. */
#include "delegation/flock_leader.h"

#include <string.h>
#include "delegation/flock_message.h"

#define CALL_MS 200

static struct wrep_flock_peer *find_peer(struct wrep_flock_leader *l, uint64_t node)
{
	for (struct wrep_flock_peer *p = l->peers; p < l->peers + RLOG_MEMBERS_MAX; p++)
		if (p->node == node)
			return p;
	return NULL;
}

/* A node without a session reports all again before it hears anything more. */
static void send_to(struct wrep_flock_leader *l, const struct wrep_flock_peer *p,
		    const struct wrep_flock_message *m)
{
	const unsigned slot = (unsigned)(p - l->peers);
	const struct wrep_peer *session = &l->sessions->peers[slot];
	struct wrep_message message = wrep_flock_pack(m);

	if (session->node == p->node &&
	    (session->state == WREP_PEER_REPORTING || session->state == WREP_PEER_UP))
		wrep_sessions_send(l->sessions, slot, &message);
}

static void tell(void *ctx, const struct wrep_flock_row *row, enum wrep_flock_verdict verdict)
{
	struct wrep_flock_leader *l = ctx;
	const struct wrep_flock_peer *p = find_peer(l, row->key.node);

	if (p)
		send_to(l, p,
			&(struct wrep_flock_message){.type = WREP_FLOCK_MSG_GRANTED + (int)verdict,
						     .file = row->key.file,
						     .ticket = row->key.ticket,
						     .value = row->serial,
						     .time_ms = l->doubt});
}

void wrep_flock_leader_reset(struct wrep_flock_leader *l, uint64_t now_ms)
{
	wrep_flock_table_clear(&l->table);
	*l = (struct wrep_flock_leader){.sessions = l->sessions,
					.lease_ms = l->lease_ms,
					.table = {.tell = tell, .ctx = l, .is_frozen = true},
					.since_ms = now_ms};
}

/* ---- leases -------------------------------------------------------------------------------------- */

/* The last CALL that a majority of the voters has answered; 0: none. */
static uint64_t confirmed_ms(struct wrep_flock_leader *l)
{
	uint64_t echoes[RLOG_MEMBERS_MAX], best = 0;
	unsigned voters = 0;

	for (unsigned i = 0; i < l->member_count; i++) {
		const struct wrep_flock_peer *p = find_peer(l, l->members[i].id);

		if (l->members[i].role == RLOG_VOTER)
			echoes[voters++] = p ? p->echoed_ms : 0;
	}
	for (unsigned i = 0; i < voters; i++) {
		unsigned as_late = 0;

		for (unsigned k = 0; k < voters; k++)
			as_late += echoes[k] >= echoes[i];
		if (as_late > voters / 2 && echoes[i] > best)
			best = echoes[i];
	}
	return best;
}

static void renew_leases(struct wrep_flock_leader *l)
{
	const uint64_t confirmed = confirmed_ms(l), length = l->lease_ms - l->lease_ms / 10;

	for (struct wrep_flock_peer *p = l->peers; p < l->peers + RLOG_MEMBERS_MAX; p++) {
		const uint64_t doubt = p->heard_ms > confirmed ? p->heard_ms - confirmed : 0;
		const uint64_t until = p->sent_ms + length - doubt;

		if (!confirmed || !p->may_have_rows || p->is_reporting || doubt >= length ||
		    until < p->until_ms + CALL_MS / 2)
			continue;
		p->until_ms = until;
		send_to(l, p,
			&(struct wrep_flock_message){.type = WREP_FLOCK_MSG_LEASE,
						     .time_ms = until,
						     .value = length});
	}
}

static void call(struct wrep_flock_leader *l, const struct wrep_flock_peer *p, uint64_t now_ms)
{
	send_to(l, p, &(struct wrep_flock_message){.type = WREP_FLOCK_MSG_CALL, .time_ms = now_ms});
}

static void keep_leases(struct wrep_flock_leader *l, uint64_t now_ms)
{
	if (!l->table.files)
		return;
	renew_leases(l);
	if (l->called_ms && now_ms < l->called_ms + CALL_MS)
		return;
	l->called_ms = now_ms;
	for (const struct wrep_flock_peer *p = l->peers; p < l->peers + RLOG_MEMBERS_MAX; p++)
		if (p->node)
			call(l, p, now_ms);
}

/* No other leader uses the same number. */
static void raise_doubt(struct wrep_flock_leader *l)
{
	l->doubt = (l->doubt ? l->doubt : l->sessions->term << 32u) + 1;
}

static void drop_all(struct wrep_flock_leader *l, struct wrep_flock_peer *p)
{
	if (p->may_have_rows && l->table.files) {
		raise_doubt(l);
		wrep_flock_table_drop(&l->table, p->node, true);
	}
	p->may_have_rows = false;
}

static void end_grace_if_due(struct wrep_flock_leader *l, uint64_t now_ms)
{
	bool have_reported = l->member_count > 0;

	if (!l->table.is_frozen)
		return;
	for (unsigned i = 0; i < l->member_count; i++) {
		const struct wrep_flock_peer *p = find_peer(l, l->members[i].id);

		have_reported = have_reported && p && p->has_reported;
	}
	if (!have_reported && now_ms < l->since_ms + l->lease_ms)
		return;
	if (!have_reported)
		raise_doubt(l);
	wrep_flock_table_thaw(&l->table);
}

void wrep_flock_leader_tick(struct wrep_flock_leader *l, const struct rlog_contact *members,
			    unsigned count, uint64_t now_ms)
{
	memcpy(l->members, members, count * sizeof *members);
	l->member_count = count;
	for (struct wrep_flock_peer *p = l->peers; p < l->peers + RLOG_MEMBERS_MAX; p++)
		if (now_ms >= p->heard_ms + l->lease_ms)
			drop_all(l, p);
	end_grace_if_due(l, now_ms);
	wrep_flock_table_tick(&l->table, now_ms);
	keep_leases(l, now_ms);
}

/* ---- messages ------------------------------------------------------------------------------------ */

/* A member may have another slot by now, and a slot may pass from a removed member to a new one. */
static struct wrep_flock_peer *peer_in(struct wrep_flock_leader *l, unsigned slot)
{
	const uint64_t node = l->sessions->peers[slot].node;
	struct wrep_flock_peer *p = &l->peers[slot], *previous;

	if (p->node == node)
		return p;
	drop_all(l, p);
	previous = find_peer(l, node);
	*p = previous ? *previous : (struct wrep_flock_peer){.node = node};
	if (previous)
		*previous = (struct wrep_flock_peer){0};
	return p;
}

static void process(struct wrep_flock_leader *l, struct wrep_flock_peer *p,
		    const struct wrep_flock_message *m, uint64_t now_ms)
{
	struct wrep_flock_row row = {.key = {m->file, p->node, m->ticket},
				     .standing = m->is_try ? WREP_FLOCK_TRIES : WREP_FLOCK_WAITS,
				     .is_exclusive = m->is_exclusive,
				     .process = m->process,
				     .since_ms = now_ms};

	if (m->has_lost && (m->type == WREP_FLOCK_MSG_BEGIN || m->type == WREP_FLOCK_MSG_RELEASE))
		raise_doubt(l);
	switch (m->type) {
	case WREP_FLOCK_MSG_BEGIN:
		p->is_reporting = true;
		p->until_ms = 0;
		wrep_flock_table_mark_stale(&l->table, p->node);
		break;
	case WREP_FLOCK_MSG_END:
		p->is_reporting = false;
		p->has_reported = true;
		wrep_flock_table_drop(&l->table, p->node, false);
		end_grace_if_due(l, now_ms);
		if (l->table.files)
			call(l, p, now_ms);
		break;
	case WREP_FLOCK_MSG_CLAIM:
		p->may_have_rows = true;
		row.standing = WREP_FLOCK_HOLDS;
		wrep_flock_table_claim(&l->table, &row, l->table.is_frozen || m->is_adopted);
		break;
	case WREP_FLOCK_MSG_ASK:
		p->may_have_rows = true;
		wrep_flock_table_ask(&l->table, &row, m->value);
		break;
	case WREP_FLOCK_MSG_RELEASE:
		wrep_flock_table_release(&l->table, row.key);
		break;
	case WREP_FLOCK_MSG_KEPT:
		wrep_flock_table_kept(&l->table, row.key, m->value);
		break;
	case WREP_FLOCK_MSG_ECHO:
		if (m->value > p->echoed_ms && m->value <= now_ms)
			p->echoed_ms = m->value;
		break;
	default:
		break;
	}
}

void wrep_flock_leader_receive(struct wrep_flock_leader *l, unsigned slot,
			       const struct wrep_message *message, uint64_t now_ms)
{
	struct wrep_flock_message m;
	struct wrep_flock_peer *p;

	if (!wrep_flock_unpack(message, &m))
		return;
	p = peer_in(l, slot);
	p->heard_ms = now_ms;
	p->sent_ms = m.time_ms;
	process(l, p, &m, now_ms);
	keep_leases(l, now_ms);
}
