/* See flock_claims.h. */
#include "delegation/flock_claims.h"

#include <errno.h>
#include <stdlib.h>
#include "delegation/flock_message.h"

/* A try waits for a new leader's first grants, and this much longer. */
#define TRY_PATIENCE_MS 3000

/* For so long a new session is told that a lock was lost. No commit is on its way for longer. */
#define LOSS_MS 3600000

/* The body may end `c`, and no other claim. */
#define EACH_CLAIM(c, all)                                             \
	for (struct wrep_flock_claim * (c) = (all)->by_ticket, *next_; \
	     (c) && (next_ = (c)->hh.next, true); (c) = next_)

static bool is_listed(const struct wrep_flock_claim *c)
{
	return c->state != WREP_FLOCK_NONE && c->state != WREP_FLOCK_LOST;
}

/* `state` is NONE or LOST. */
static void leave(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
		  enum wrep_flock_state state)
{
	if (is_listed(c))
		HASH_DELETE(hh, all->by_ticket, c); // NOLINT(clang-analyzer-*): the table has it
	c->state = state;
	c->probe = c->adopted_until_ms = c->catching_up_ms = c->committing_ms = 0;
}

static struct wrep_flock_claim *find(struct wrep_flock_claims *all, uint64_t ticket)
{
	struct wrep_flock_claim *c;

	HASH_FIND(hh, all->by_ticket, &ticket, sizeof ticket, c);
	return c;
}

/* `c` may be NULL. */
static void send_to_leader(struct wrep_flock_claims *all, enum wrep_flock_type type,
			   const struct wrep_flock_claim *c, uint64_t value)
{
	static const struct wrep_flock_claim none;
	const struct wrep_flock_claim *of = c ? c : &none;
	const bool has_lost = type == WREP_FLOCK_MSG_BEGIN
				      ? all->lost_ms && all->now_ms < all->lost_ms + LOSS_MS
				      : of->state == WREP_FLOCK_LOST;
	struct wrep_message message =
		wrep_flock_pack(&(struct wrep_flock_message){.type = type,
							     .is_exclusive = of->is_exclusive,
							     .is_try = of->is_try,
							     .is_adopted = of->adopted_until_ms > 0,
							     .has_lost = has_lost,
							     .file = of->file,
							     .ticket = of->ticket,
							     .value = value,
							     .time_ms = all->now_ms,
							     .process = of->process});

	wrep_session_send(all->session, &message);
}

static struct wrep_flock_key local_key(const struct wrep_flock_claim *c)
{
	return (struct wrep_flock_key){.file = c->file, .ticket = c->ticket};
}

/* ---- the lease ----------------------------------------------------------------------------------- */

bool wrep_flock_claim_is_lost(const struct wrep_flock_claims *all, const struct wrep_flock_claim *c,
			      uint64_t now_ms)
{
	return c->state == WREP_FLOCK_LOST ||
	       (c->state == WREP_FLOCK_HELD && !c->is_local && now_ms >= all->until_ms &&
		now_ms >= c->adopted_until_ms);
}

/* Ends a claim of the cluster against its owner's will. */
static void fail(struct wrep_flock_claims *all, struct wrep_flock_claim *c, int error)
{
	leave(all, c, error == -EIO ? WREP_FLOCK_LOST : WREP_FLOCK_NONE);
	if (c->state == WREP_FLOCK_LOST)
		all->lost_ms = all->now_ms;
	send_to_leader(all, WREP_FLOCK_MSG_RELEASE, c, 0);
	all->changed(all->ctx, c, error);
}

/* Before any renewal: a lease that has had a gap does not revive a lock. */
static void expire(struct wrep_flock_claims *all)
{
	if (all->now_ms < all->until_ms)
		return;
	EACH_CLAIM(c, all)
		if (wrep_flock_claim_is_lost(all, c, all->now_ms))
			fail(all, c, -EIO);
}

/* The rest of an old lease would not last until its renewal. */
static void hold_if_leased(struct wrep_flock_claims *all, struct wrep_flock_claim *c)
{
	if (c->state != WREP_FLOCK_UNLEASED ||
	    (!c->is_local && all->until_ms <= all->now_ms + all->length_ms / 2))
		return;
	c->state = WREP_FLOCK_HELD;
	all->changed(all->ctx, c, 0);
}

/* ---- verdicts ------------------------------------------------------------------------------------ */

static void take_verdict(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			 enum wrep_flock_verdict verdict, uint64_t serial)
{
	if (verdict == WREP_FLOCK_PROBED) {
		if (!c->probe)
			c->probed_ms = all->now_ms;
		c->probe = serial;
		all->has_probes = true;
	} else if (c->state == WREP_FLOCK_HELD) {
		if (verdict == WREP_FLOCK_DROPPED)
			fail(all, c, -EIO);
	} else if (verdict == WREP_FLOCK_GRANTED) {
		c->state = WREP_FLOCK_UNLEASED;
		hold_if_leased(all, c);
	} else if (verdict == WREP_FLOCK_DENIED) {
		leave(all, c, WREP_FLOCK_NONE);
		all->changed(all->ctx, c, -EAGAIN);
	} else {
		c->state = WREP_FLOCK_ASKING;
		send_to_leader(all, WREP_FLOCK_MSG_ASK, c, 0);
	}
}

static void tell_local(void *ctx, const struct wrep_flock_row *row, enum wrep_flock_verdict verdict)
{
	take_verdict(ctx, find(ctx, row->key.ticket), verdict, row->serial);
}

/* The next claim whose probe is to be answered now. */
static struct wrep_flock_claim *next_probed(struct wrep_flock_claims *all)
{
	all->has_probes = false;
	EACH_CLAIM(c, all) {
		all->has_probes |= c->probe > 0;
		if (c->probe && (all->now_ms >= c->leaving_until_ms ||
				 all->now_ms >= c->probed_ms + WREP_FLOCK_LEAVING_MS))
			return c;
	}
	return NULL;
}

static void answer_probes(struct wrep_flock_claims *all)
{
	struct wrep_flock_claim *c;

	while (all->has_probes && (c = next_probed(all))) {
		const uint64_t serial = c->probe;

		c->probe = 0;
		if (c->is_local)
			wrep_flock_table_kept(&all->local, local_key(c), serial);
		else
			send_to_leader(all, WREP_FLOCK_MSG_KEPT, c, serial);
	}
}

/* ---- the owner's calls ---------------------------------------------------------------------------- */

void wrep_flock_claims_ask(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			   uint64_t now_ms)
{
	const uint64_t replaces = c->state == WREP_FLOCK_HELD ? c->ticket : 0;

	all->now_ms = now_ms;
	leave(all, c, WREP_FLOCK_NONE);
	c->state = WREP_FLOCK_ASKING;
	c->ticket = ++all->ticket;
	c->asked_ms = now_ms;
	HASH_ADD(hh, all->by_ticket, ticket, sizeof c->ticket, c);
	if (!c->hh.tbl)
		abort();
	if (!c->is_local) {
		send_to_leader(all, WREP_FLOCK_MSG_ASK, c, replaces);
		return;
	}
	all->local.tell = tell_local;
	all->local.ctx = all;
	wrep_flock_table_ask(&all->local,
			     &(struct wrep_flock_row){.key = local_key(c),
						      .standing = c->is_try ? WREP_FLOCK_TRIES
									    : WREP_FLOCK_WAITS,
						      .is_exclusive = c->is_exclusive},
			     replaces);
	answer_probes(all);
}

void wrep_flock_claims_release(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t now_ms)
{
	const bool was_listed = is_listed(c);

	all->now_ms = now_ms;
	leave(all, c, WREP_FLOCK_NONE);
	if (was_listed && c->is_local)
		wrep_flock_table_release(&all->local, local_key(c));
	else if (was_listed)
		send_to_leader(all, WREP_FLOCK_MSG_RELEASE, c, 0);
	answer_probes(all);
}

static void report_one(struct wrep_flock_claims *all, struct wrep_flock_claim *c)
{
	c->probe = 0;
	if (c->state == WREP_FLOCK_UNLEASED)
		c->state = WREP_FLOCK_ASKING;
	send_to_leader(all, c->state == WREP_FLOCK_HELD ? WREP_FLOCK_MSG_CLAIM : WREP_FLOCK_MSG_ASK,
		       c, 0);
}

static void adopt_those(struct wrep_flock_claims *all, uint64_t number, uint64_t id,
			enum wrep_flock_state state)
{
	EACH_CLAIM(c, all) {
		if (!c->is_local || c->file != number || c->state != state)
			continue;
		wrep_flock_table_release(&all->local, local_key(c));
		c->is_local = false;
		c->file = id;
		c->adopted_until_ms = state == WREP_FLOCK_HELD ? all->now_ms + all->lease_ms : 0;
		report_one(all, c);
	}
}

/* The holders come first, and the frozen table does not pass their locks on. */
void wrep_flock_claims_adopt(struct wrep_flock_claims *all, uint64_t number, uint64_t id,
			     uint64_t now_ms)
{
	all->now_ms = now_ms;
	all->local.is_frozen = true;
	adopt_those(all, number, id, WREP_FLOCK_HELD);
	adopt_those(all, number, id, WREP_FLOCK_ASKING);
	all->local.is_frozen = false;
}

/* ---- the session --------------------------------------------------------------------------------- */

void wrep_flock_claims_report(struct wrep_flock_claims *all, uint64_t now_ms)
{
	all->now_ms = now_ms;
	expire(all);
	send_to_leader(all, WREP_FLOCK_MSG_BEGIN, NULL, 0);
	EACH_CLAIM(c, all)
		if (!c->is_local && c->state == WREP_FLOCK_HELD)
			report_one(all, c);
	EACH_CLAIM(c, all)
		if (!c->is_local && c->state != WREP_FLOCK_HELD)
			report_one(all, c);
	send_to_leader(all, WREP_FLOCK_MSG_END, NULL, 0);
}

/* A holder whose disk stalls lets its lease run down, because its Raft loop may soon be unable to send a release. */
static bool keeps_silent(const struct wrep_flock_claims *all)
{
	if (all->stalled_ms < all->lease_ms / 10)
		return false;
	EACH_CLAIM(c, all)
		if (!c->is_local && c->state == WREP_FLOCK_HELD)
			return true;
	return false;
}

static void renew(struct wrep_flock_claims *all, const struct wrep_flock_message *m)
{
	if (m->time_ms > all->until_ms)
		all->until_ms = m->time_ms;
	all->length_ms = m->value;
	EACH_CLAIM(c, all) {
		if (c->adopted_until_ms <= all->until_ms)
			c->adopted_until_ms = 0;
		hold_if_leased(all, c);
	}
}

void wrep_flock_claims_receive(struct wrep_flock_claims *all, const struct wrep_message *message,
			       uint64_t now_ms)
{
	struct wrep_flock_message m;
	struct wrep_flock_claim *c;

	if (!wrep_flock_unpack(message, &m) || m.type < WREP_FLOCK_MSG_GRANTED)
		return;
	all->now_ms = now_ms;
	expire(all);
	if (m.type == WREP_FLOCK_MSG_CALL && keeps_silent(all))
		return;
	c = find(all, m.ticket);
	if (c && m.type == WREP_FLOCK_MSG_GRANTED)
		c->doubt = m.time_ms;
	if (m.type == WREP_FLOCK_MSG_CALL)
		send_to_leader(all, WREP_FLOCK_MSG_ECHO, NULL, m.time_ms);
	else if (m.type == WREP_FLOCK_MSG_LEASE)
		renew(all, &m);
	else if (c && !c->is_local)
		take_verdict(all, c, m.type - WREP_FLOCK_MSG_GRANTED, m.value);
	else if (m.type == WREP_FLOCK_MSG_GRANTED) /* perhaps the repetition of a denied request */
		send_to_leader(all, WREP_FLOCK_MSG_RELEASE,
			       &(struct wrep_flock_claim){.file = m.file, .ticket = m.ticket}, 0);
	answer_probes(all);
}

static void require_progress(struct wrep_flock_claims *all, struct wrep_flock_claim *c)
{
	const uint64_t patience_ms = (uint64_t)all->lease_ms * 3 / 4;
	const bool is_stalled = all->stalled_ms >= patience_ms;

	if (c->catching_up_ms && (is_stalled || all->now_ms >= c->catching_up_ms + patience_ms))
		fail(all, c, -ENOLCK);
	else if (is_stalled || (c->committing_ms && all->now_ms >= c->committing_ms + patience_ms &&
				all->lag_ms >= patience_ms / 2))
		fail(all, c, -EIO);
}

void wrep_flock_claims_tick(struct wrep_flock_claims *all, uint64_t now_ms)
{
	all->now_ms = now_ms;
	expire(all);
	EACH_CLAIM(c, all) {
		if (c->is_local)
			continue;
		if (c->state == WREP_FLOCK_HELD)
			require_progress(all, c);
		else if (c->is_try && now_ms >= c->asked_ms + all->lease_ms + TRY_PATIENCE_MS)
			fail(all, c, -ENOLCK);
	}
	answer_probes(all);
}
