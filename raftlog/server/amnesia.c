/* A member whose log ends before what it has acknowledged: its disk was restored from an old copy, or loses writes.
 *
 * What a majority had acknowledged may be on fewer disks then than it takes, and with the vote of that member a leader
 * could be elected that lacks it. Libraft does not expect it: it sends that node only what comes next, for ever. So the
 * leader, who knows what was acknowledged, takes the member out and adds it again. As a standby it gets the log from where
 * its own ends, counts for nothing meanwhile, and becomes a voter as any other (change.c).
 *
 * Without a majority of others nobody can be taken out, and commits wait until one more member answers. A leader that was
 * elected later knows of no acknowledgement before; it sends what is missing.
 */
#include "server/amnesia.h"

#include <errno.h>
#include <string.h>
#include "base/configuration.h"
#include "server/peers.h"

#define LOG_INTERVAL_MS 60000

void rlog_server_note_end(struct rlog_server *s, struct peer *p,
			  const struct raft_append_entries_result *result)
{
	if (result->term != s->raft.current_term)
		return;
	p->ends = result->last_log_index;
	if (p->ends >= rlog_server_match(s, p->id))
		p->forgot_ms = 0;
	else if (result->rejected != 0 && p->forgot_ms == 0)
		p->forgot_ms = s->now;
	if (rlog_server_forgot(s, p->id))
		s->promote_ms = s->now;
}

static bool take_out(struct rlog_server *s, const struct peer *p)
{
	const uint64_t id = p->id, had = rlog_server_match(s, id), has = p->ends;
	struct rlog_quorum left;
	char address[RLOG_ADDRESS_MAX];
	uint64_t index, term;
	int rv;

	strcpy(address, rlog_server_place_of(s, id));
	rv = rlog_server_remove(s, id, &left, &index, &term);
	if (rv == 0) {
		s->amnesia.id = id;
		s->amnesia.term = term;
		strcpy(s->amnesia.address, address);
	}
	if (rv == -EAGAIN || (rv != 0 && s->now < s->amnesia.quiet_until_ms))
		return true;
	s->amnesia.quiet_until_ms = s->now + LOG_INTERVAL_MS;
	rlog_server_log(
		s, 'W',
		"a member has lost entries that it had acknowledged: it was restored from an old "
		"copy, or its disk loses writes; %s node=%08llx address=%s acknowledged=%llu "
		"has=%llu",
		rv == 0 ? "it does not count toward the majority until it has caught up"
			: "no application can write until another member answers",
		(unsigned long long)id, address, (unsigned long long)had, (unsigned long long)has);
	return true;
}

static void take_in(struct rlog_server *s)
{
	uint64_t index, term;

	if (s->amnesia.term != s->raft.current_term ||
	    rlog_server_add(s, s->amnesia.id, s->amnesia.address, &index, &term) != -EAGAIN)
		s->amnesia.id = 0;
}

bool rlog_server_amnesia_tick(struct rlog_server *s)
{
	if (!rlog_server_leads(s))
		return false;
	if (s->amnesia.id != 0) {
		take_in(s);
		return s->amnesia.id != 0;
	}
	for (unsigned i = 0; i < s->peer_count; i++)
		if (rlog_server_forgot(s, s->peers[i].id))
			return take_out(s, &s->peers[i]);
	return false;
}
