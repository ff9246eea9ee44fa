/* See per_file.h. */
#include "delegation/per_file.h"

#include "delegation/delegation.h"
#include "delegation/inside.h"

void wrep_delegation_use(struct wrep *w, uint64_t id, unsigned use)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_use(&d->claims, id, use);
	leave(w, d);
}

void wrep_delegation_unuse(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_unuse(&d->claims, id);
	leave(w, d);
}

bool wrep_delegation_open_waits(const struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	bool waits;

	pthread_mutex_lock(&d->lock);
	waits = wrep_claims_open_waits(&d->claims, id);
	pthread_mutex_unlock(&d->lock);
	return waits;
}

void wrep_delegation_opened(struct wrep *w, uint64_t id, unsigned use, bool is_first)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_opened(&d->claims, id, use, is_first);
	leave(w, d);
}

void wrep_delegation_closing(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_closing(&d->claims, id);
	leave(w, d);
}

void wrep_delegation_closed(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_closed(&d->claims, id);
	leave(w, d);
}

void wrep_delegation_created(struct wrep *w, uint64_t id, bool is_own)
{
	struct wrep_delegations *d = w->delegations;
	struct rlog_contact members[RLOG_MEMBERS_MAX];

	enter(w, d);
	if (is_own && d->claims.may_hold)
		wrep_claims_created(&d->claims, id);
	/* A single node that replays its log has no creator to wait for. */
	if (d->sessions.term && (is_own || rlog_contacts(w->log, members) > 1))
		wrep_table_created(&d->table, id);
	leave(w, d);
}

void wrep_delegation_wish(struct wrep *w, uint64_t id, enum wrep_wish wish)
{
	struct wrep_delegations *d = w->delegations;

	if (!d->delegates)
		return;
	enter(w, d);
	wrep_claims_wish(&d->claims, id, wish);
	leave(w, d);
}

bool wrep_delegation_committed(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	bool is_recalled;

	if (!d->delegates)
		return false;
	enter(w, d);
	is_recalled = wrep_claims_committed(&d->claims, id);
	pthread_mutex_unlock(&d->lock);
	return is_recalled;
}

void wrep_delegation_doubt(struct wrep *w, uint64_t id, bool begins)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_doubt(&d->claims, id, begins);
	leave(w, d);
}

enum wrep_claim_state wrep_delegation_state(const struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	enum wrep_claim_state state;

	pthread_mutex_lock(&d->lock);
	state = wrep_claims_state(&d->claims, id);
	pthread_mutex_unlock(&d->lock);
	return state;
}

unsigned wrep_delegation_readers_of(const struct wrep *w, uint64_t id,
				    uint64_t out[RLOG_MEMBERS_MAX])
{
	struct wrep_delegations *d = w->delegations;
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	unsigned count = 0;
	int known;

	pthread_mutex_lock(&d->lock);
	known = d->view.term ? wrep_claims_readers(&d->claims, id, out) : 0;
	pthread_mutex_unlock(&d->lock);
	if (known >= 0)
		return (unsigned)known;
	for (unsigned i = rlog_contacts(w->log, members); i-- > 0;)
		if (members[i].connected && members[i].id != w->node_id)
			out[count++] = members[i].id;
	return count;
}

struct wrep_claim_step wrep_delegation_step(struct wrep *w, uint64_t id, bool is_writing)
{
	struct wrep_delegations *d = w->delegations;
	struct wrep_claim_step step;

	enter(w, d);
	step = wrep_claims_step(&d->claims, id, is_writing);
	d->grants = d->claims.grants;
	leave(w, d);
	return step;
}

void wrep_delegation_blocked(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;

	enter(w, d);
	wrep_claims_blocked(&d->claims, id);
	pthread_mutex_unlock(&d->lock);
}

void wrep_delegation_release(struct wrep *w, uint64_t id)
{
	struct wrep_delegations *d = w->delegations;
	bool was_last;

	enter(w, d);
	wrep_claims_release(&d->claims, id);
	was_last = !d->claims.may_hold && !d->claims.held;
	leave(w, d);
	if (was_last) /* no transaction is left that may go on */
		wrep_delegations_review(w);
}
