#include "daemon/delegations.h"

#include "node/values.h"

json_t *fsd_delegations_json(struct wrep *w)
{
	struct wrep_delegation_counts counts;

	wrep_delegations_count(w, &counts);
	return json_pack("{s:b, s:o, s:o, s:o, s:b}", "on", (int)wrep_delegating(w), "held",
			 fsd_number_json(counts.held), "grants", fsd_number_json(counts.grants),
			 "recalls", fsd_number_json(counts.recalls), "recovering",
			 (int)counts.is_recovering);
}

/* Why a writer waits on this node; NULL: none does. */
static const char *reason_of(const struct wrep_delegation_status *d)
{
	if (!d->waits_ms)
		return NULL;
	if (d->is_granted)
		return "this node has yet to apply the last holder's commits";
	if (d->is_held)
		return "this node is handing the delegation over";
	if (d->holder && d->is_holder_silent)
		return "the holder has not answered the recall";
	return d->holder ? "the holder is writing, or has a transaction open"
			 : "the leader has not answered";
}

json_t *fsd_delegation_json(const struct wrep_delegation_status *d)
{
	json_t *waiting = json_array();

	for (unsigned i = 0; i < d->waiting_count; i++)
		json_array_append_new(waiting, fsd_hex_json(8, d->waiting[i]));
	return json_pack("{s:o, s:b, s:o, s:o, s:s?, s:o}", "holder",
			 d->holder ? fsd_hex_json(8, d->holder) : json_null(), "recalled",
			 (int)d->is_recalled, "waiting", waiting, "waits_ms",
			 fsd_number_json(d->waits_ms), "waits_for", reason_of(d), "open_nodes",
			 fsd_number_json(d->open_nodes));
}
