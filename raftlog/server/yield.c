/* Leadership goes to who can serve.
 *
 * A leader that hands over without a name given chooses a node whose files are up to date (transfer.c), and a follower
 * whose files lag lets others stand first for the place of a leader that has gone (campaign.c). Whoever leads all the same,
 * and cannot serve for a while, hands over to a node that can: because its files still lack entries of before its time,
 * or its disk does not answer.
 */
#include "server/yield.h"

#include "server/files.h"
#include "server/hang.h"
#include "server/peers.h"
#include "server/transfer.h"

#define TIMEOUT_MS 1000 /* for the other to take over */

/* The voter that answers and has the most, and more than up to `index`: in its files, or in its log. 0: there is none. */
static uint64_t who_has(const struct rlog_server *s, uint64_t index, bool files)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	uint64_t best = 0;

	for (unsigned i = 0; i < conf->n; i++) {
		const uint64_t id = conf->servers[i].id;
		const uint64_t has =
			files ? rlog_server_missing_of(s, id) - 1 : rlog_server_match(s, id);

		if (id == s->id || conf->servers[i].role != RAFT_VOTER ||
		    !rlog_server_heard(s, id) || has < index || (best != 0 && has == index))
			continue;
		best = id;
		index = has;
	}
	return best;
}

/* Have its files been up to date since it leads? Later they may lag by what is written here. But its owner may say at
 * any time that it can serve nothing: when the disk is full, for example. */
static bool serves(struct rlog_server *s)
{
	const uint64_t missing = rlog_server_missing(s);

	if (missing == 1)
		return false;
	s->yield.serves = s->yield.serves || missing == 0 || missing > s->barrier_index;
	return s->yield.serves;
}

static void hand_over(struct rlog_server *s, uint64_t to, const char *reason)
{
	if (to == 0)
		return;
	s->yield.again_ms = s->now + rlog_server_patience_ms(s);
	rlog_server_log(s, 'W', "this node is the leader, but %s: leadership goes to another "
				"node=%08llx",
			reason, (unsigned long long)to);
	rlog_server_transfer(s, to, TIMEOUT_MS);
}

void rlog_server_yield_tick(struct rlog_server *s)
{
	if (!rlog_server_leads(s) || s->transferring || s->now < s->yield.again_ms)
		return;
	rlog_server_probe_tick(s);
	if (rlog_server_disk_hangs(s))
		hand_over(s, who_has(s, s->raft.last_stored, false), "its disk does not answer");
	else if (rlog_server_ready(s) && !serves(s) &&
		 s->now - s->led_since_ms >= rlog_server_patience_ms(s))
		hand_over(s, who_has(s, s->barrier_index, true),
			  "its files are not up to date, or its disk is full");
}
