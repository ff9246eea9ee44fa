/* See probes.h. */
#include "fresh/probes.h"

#include "base/io.h"
#include "delegation/delegation.h"
#include "fresh/inside.h"
#include "rest.h"

void wrep_probes_send(struct wrep_probes *p, struct wrep *w, uint64_t term)
{
	const struct wrep_fresh_note note = {WREP_FRESH_LEASE, WREP_FRESH_PROBE, term,
					     wrep_now_ms()};
	struct rlog_contact members[RLOG_MEMBERS_MAX];

	p->sent_ms = note.version;
	for (unsigned i = rlog_contacts(w->log, members); i-- > 0;)
		if (members[i].id != w->node_id && members[i].connected)
			wrep_fresh_post(w, members[i].id, &note);
}

/* Notes the time of the probe that `node` has echoed. A new node takes the place of the oldest echo. */
static void note_echo(struct wrep_probes *p, uint64_t node, uint64_t probed_ms)
{
	struct wrep_echo *place = p->echoes;

	for (struct wrep_echo *e = p->echoes;
	     e < p->echoes + RLOG_MEMBERS_MAX && place->node != node; e++)
		if (e->node == node || e->probed_ms < place->probed_ms)
			place = e;
	if (probed_ms <= wrep_now_ms())
		*place = (struct wrep_echo){node, probed_ms};
}

static uint64_t echoed_ms(const struct wrep_probes *p, uint64_t node)
{
	for (const struct wrep_echo *e = p->echoes; e < p->echoes + RLOG_MEMBERS_MAX; e++)
		if (e->node == node)
			return e->probed_ms;
	return 0;
}

uint64_t wrep_probes_unrivalled_until_ms(const struct wrep_probes *p, struct wrep *w)
{
	const unsigned session_ms = wrep_delegation_session_range(w).shortest_ms;
	/* A follower's election timer starts at a heartbeat, which may be the period of a resting leader older than the
	 * probe. */
	const unsigned timeout_ms = session_ms - rlog_rest_period_ms(session_ms);
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	uint64_t times_ms[RLOG_MEMBERS_MAX], best_ms;
	unsigned voters = 0;

	for (unsigned i = rlog_contacts(w->log, members); i-- > 0;)
		if (members[i].role == RLOG_VOTER)
			times_ms[voters++] = members[i].id == w->node_id
						     ? wrep_now_ms()
						     : echoed_ms(p, members[i].id);
	best_ms = wrep_majority_ms(times_ms, voters);
	return best_ms ? best_ms + timeout_ms - timeout_ms / WREP_DRIFT_SHARE : 0;
}

bool wrep_probes_is_overdue(const struct wrep_probes *p, struct wrep *w, uint64_t node)
{
	const uint64_t probed_ms = echoed_ms(p, node);

	return probed_ms && p->sent_ms > probed_ms + wrep_delegation_session_ms(w);
}

bool wrep_probes_told(struct wrep_probes *p, struct wrep *w, const struct rlog_view *view,
		      uint64_t from, const struct wrep_fresh_note *note)
{
	const struct wrep_fresh_note echo = {WREP_FRESH_RENEW, WREP_FRESH_PROBE, note->subject,
					     note->version};
	uint64_t before_ms;

	if (note->subject != view->term)
		return false;
	if (note->kind == WREP_FRESH_LEASE && from == view->leader_id)
		wrep_fresh_post(w, from, &echo);
	if (note->kind != WREP_FRESH_RENEW || view->role != RLOG_LEADER)
		return false;
	before_ms = wrep_probes_unrivalled_until_ms(p, w);
	note_echo(p, from, note->version);
	return wrep_probes_unrivalled_until_ms(p, w) > before_ms;
}
