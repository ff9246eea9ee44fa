/* See fitness.h. */
#include "daemon/app/fitness.h"

#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include "base/identity.h"
#include "base/json.h"
#include "base/values.h"
#include "daemon/facts.h"
#include "daemon/notes.h"
#include "guarded.h"
#include "scope.h"

#define RENEW_MS 4000
#define RENEW_LOOK_US 50000

/* The `run` whose proof is this node's fact. */
struct author {
	uint64_t id, until_ms;
	bool is_fit;
	char name[NAME_MAX + 1];
};

static _Atomic uint32_t ordered;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* no other lock is taken under it */
static struct author current GUARDED_BY(lock);

/* Makes `a` the author of the node's fact, unless another `run` with a valid proof takes precedence. Returns whether it did. */
static bool becomes_current(const struct author *a)
{
	LOCK_SCOPE(lock);

	if (a->id != current.id && rlog_clock_ms() < current.until_ms &&
	    (a->is_fit == current.is_fit ? strcmp(a->name, current.name) > 0 : a->is_fit))
		return false;
	current = *a;
	return true;
}

void fsd_fitness_take_proof(uint64_t id, const json_t *proof, uint64_t valid_ms)
{
	const char *name = fsd_string_at(proof, "name");
	struct author a = {.id = id,
			   .until_ms = rlog_clock_ms() + valid_ms,
			   .is_fit = !fsd_string_at(proof, "missing")};

	if (!name)
		return;
	snprintf(a.name, sizeof(a.name), "%s", name);
	if (becomes_current(&a))
		fsd_facts_put("application", valid_ms ? proof : NULL, valid_ms);
}

void fsd_fitness_order(uint32_t ticket)
{
	ordered = ticket;
}

uint32_t fsd_fitness_ticket(void)
{
	return ordered;
}

/* Orders a proof with `ticket` from the member, unless it has one. Returns whether it still owes it. The order may get lost. */
static bool order_from(struct rlog *log, const struct rlog_member *m, uint32_t ticket)
{
	json_auto_t *facts = fsd_facts_of(m);
	const json_t *its = fsd_at(facts, "application.ticket");

	if (!its || fsd_number_of(its) == ticket)
		return false;
	if (m->is_self)
		fsd_fitness_order(ticket);
	else
		fsd_note_post(log, m->id, &(struct fsd_note){.kind = FSD_NOTE_PROVE, .a = ticket},
			      "");
	return true;
}

uint32_t fsd_fitness_renew(struct rlog *log, bool with_leader)
{
	const uint64_t until_ms = rlog_clock_ms() + RENEW_MS;
	const uint32_t ticket = fsd_identity_random32();
	struct rlog_status status;

	for (bool waits = true; waits && rlog_clock_ms() < until_ms;) {
		waits = false;
		rlog_status(log, &status);
		for (unsigned i = 0; i < status.member_count; i++)
			if (with_leader || status.members[i].id != status.view.leader_id)
				waits |= order_from(log, &status.members[i], ticket);
		if (waits)
			usleep(RENEW_LOOK_US);
	}
	return ticket;
}
