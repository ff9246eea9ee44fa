/* See lessor.h. */
#include "fresh/lessor.h"

#include <stddef.h>

#define WANTS_MS 250U /* longer than the pause between two requests */

static uint64_t later(uint64_t a_ms, uint64_t b_ms)
{
	return a_ms > b_ms ? a_ms : b_ms;
}

/* NULL: all slots are in use, which takes more nodes than a cluster can have. */
static struct wrep_lessee *lessee_of(struct wrep_lessor *l, uint64_t node, uint64_t now_ms)
{
	struct wrep_lessee *unused = NULL;

	for (struct wrep_lessee *e = l->lessees; e < l->lessees + RLOG_MEMBERS_MAX; e++) {
		if (e->node == node)
			return e;
		if (!e->node || (later(e->leased_until_ms, e->suspended_until_ms) <= now_ms &&
				 e->wants_until_ms <= now_ms))
			unused = e;
	}
	if (unused)
		*unused = (struct wrep_lessee){.node = node,
					       .leased_until_ms = l->inherited_until_ms};
	return unused;
}

void wrep_lessor_begin(struct wrep_lessor *l, unsigned lease_ms, uint64_t now_ms)
{
	l->inherited_until_ms = now_ms + lease_ms;
	for (struct wrep_lessee *e = l->lessees; e < l->lessees + RLOG_MEMBERS_MAX; e++)
		e->leased_until_ms = later(e->leased_until_ms, l->inherited_until_ms);
}

bool wrep_lessor_renew(struct wrep_lessor *l, const struct wrep_lease_request *request,
		       uint64_t now_ms)
{
	struct wrep_lessee *e = lessee_of(l, request->node, now_ms);

	if (!e)
		return false;
	if (request->is_new && request->serial != e->serial)
		e->leased_until_ms = 0;
	e->serial = request->serial;
	e->wants_until_ms = request->wants_none ? 0 : now_ms + WANTS_MS;
	if (request->wants_none || now_ms < e->suspended_until_ms)
		return false;
	e->leased_until_ms = later(e->leased_until_ms, now_ms + request->lease_ms);
	return true;
}

bool wrep_lessor_is_out(struct wrep_lessor *l, uint64_t node, uint64_t now_ms)
{
	const struct wrep_lessee *e = lessee_of(l, node, now_ms);

	return e && later(e->leased_until_ms, e->wants_until_ms) <= now_ms;
}

bool wrep_lessor_suspend(struct wrep_lessor *l, uint64_t node, bool is_gone, uint64_t now_ms)
{
	struct wrep_lessee *e = lessee_of(l, node, now_ms);

	if (!e)
		return false;
	e->suspended_until_ms = now_ms + WREP_SUSPENSION_MS;
	return is_gone || e->leased_until_ms <= now_ms;
}
