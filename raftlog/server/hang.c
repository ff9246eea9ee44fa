/* A disk that does not answer.
 *
 * A write that never returns is no error: the node goes on, its heartbeats keep the others from electing a leader, and
 * nobody can write. So a leader looks at how long its write takes, and where there is none, as applications hang before they
 * come to commit, it reads a block now and then. After a while it hands over (yield.c). It does so sooner if a majority of
 * the others has stored the entries, because that rules out a cause that all disks share.
 *
 * Term and vote are stored while everything else waits. So a node whose disk hangs does not hear of a later term, until it
 * can store that: it answers what can be answered, and takes no part.
 */
#include "server/hang.h"

#include "server/format.h"
#include "server/peers.h"

#define PATIENCE_MS 3000
#define PATIENCE_ELECTIONS 4 /* and not less than so many election timeouts */
#define PROBE_MS 1000
#define OUTRUN_LEVEL 7u
#define SLOW_BYTES_PER_MS 4000 /* a large write gets more time */

uint64_t rlog_server_patience_ms(const struct rlog_server *s)
{
	const uint64_t elections = (uint64_t)s->election_timeout_ms * PATIENCE_ELECTIONS;

	return elections > PATIENCE_MS ? elections : PATIENCE_MS;
}

bool rlog_server_disk_hangs(const struct rlog_server *s)
{
	const uint64_t patience = rlog_server_patience_ms(s);

	return s->is_outrun || (s->writing && s->now - s->write_ms >= patience) ||
	       (s->probing && s->now - s->probe_ms >= patience);
}

static bool majority_is_ahead(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	unsigned voters = 0, ahead = 0;

	for (unsigned i = 0; i < conf->n; i++) {
		const uint64_t id = conf->servers[i].id;

		if (conf->servers[i].role != RAFT_VOTER)
			continue;
		voters++;
		ahead += id != s->id && rlog_server_match(s, id) > s->raft.last_stored;
	}
	return ahead > voters / 2;
}

void rlog_server_probe_tick(struct rlog_server *s)
{
	const uint64_t allowed_ms =
		(uint64_t)s->election_timeout_ms * 5 / 4 + s->write_bytes / SLOW_BYTES_PER_MS;

	if (s->writing && s->now - s->write_ms >= allowed_ms && rlog_server_leads(s) &&
	    rlog_server_needs(s) >= OUTRUN_LEVEL && majority_is_ahead(s))
		s->is_outrun = true;
	if (s->io.probe == NULL || s->writing || s->probing || !rlog_server_leads(s) ||
	    rlog_server_sole_voter(s) || s->now - s->probe_ms < PROBE_MS)
		return;
	s->probing = true;
	s->probe_ms = s->now;
	s->io.probe(s->io.ctx);
}

void rlog_server_probed(struct rlog_server *s)
{
	s->probing = false;
}
