/* A member loses its read lease before it is removed. See strict_reads.h. */
#include <errno.h>
#include <unistd.h>
#include "base/io.h"
#include "fresh/inside.h"
#include "fresh/stale.h"
#include "strict_reads.h"

#define PAUSE_US 5000U

static bool is_other_member(struct wrep *w, uint64_t node)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];

	for (unsigned i = rlog_contacts(w->log, members); i-- > 0;)
		if (members[i].id == node)
			return node != w->node_id;
	return false;
}

int wrep_remove_member(struct wrep *w, uint64_t id, unsigned timeout_ms, struct rlog_quorum *left)
{
	const uint64_t until_ms = wrep_now_ms() + timeout_ms;
	bool has_turn = false;
	uint64_t now_ms;
	int rc;

	if (!wrep_fresh_has_leases(w->fresh) || !is_other_member(w, id))
		return rlog_remove(w->log, id, timeout_ms, left);
	while ((rc = wrep_stale_let_leave(w, id, &has_turn)) == -EAGAIN && wrep_now_ms() < until_ms)
		usleep(PAUSE_US);
	now_ms = wrep_now_ms();
	if (!rc)
		rc = now_ms < until_ms
			     ? rlog_remove(w->log, id, (unsigned)(until_ms - now_ms), left)
			     : -EAGAIN;
	if (has_turn)
		wrep_stale_end_leaving(w);
	return rc;
}
