/* Format levels: what the members read, and what the log needs. format.h has the rules.
 *
 * Normally all members read the same level. During an upgrade the lowest one counts, as this node has heard it in
 * greetings (rlog_server_reads()) and messages. The first entry of a higher level raises the level that the log needs.
 * A leader's messages carry that level, and a follower stores it before it looks at the entries. So every node that has
 * an entry has stored its level, and so has the leader of any later term if the entry was committed.
 *
 * A leader may store a level and never send an entry of it. That refuses nodes that could have stayed, until they are
 * upgraded. The opposite order would let a node meet an entry that it cannot read.
 */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include <sys/param.h>

unsigned rlog_server_needs(const struct rlog_server *s)
{
	return rlog_log_format(s->log);
}

unsigned rlog_server_format(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	const unsigned needs = rlog_server_needs(s);
	unsigned lowest = s->format.reads;

	if (!rlog_server_leads(s))
		return needs;
	for (unsigned i = 0; i < conf->n; i++)
		lowest = MIN(lowest, rlog_server_format_of(s, conf->servers[i].id));
	if (s->format.limit != 0 && s->format.limit < lowest)
		lowest = s->format.limit;
	return lowest > needs ? lowest : needs;
}

void rlog_server_limit_format(struct rlog_server *s, unsigned level)
{
	s->format.limit = level;
}

void rlog_server_reads(struct rlog_server *s, uint64_t id, const char *address, unsigned level)
{
	struct peer *p;

	if (rlog_server_failed(s) || id == 0 || id == s->id)
		return;
	p = rlog_server_peer(s, id, address);
	if (p == NULL)
		return;
	p->reads = level;
	if (!rlog_log_is_contradicted(s->log))
		p->contradicts = CONTRADICTS_NOTHING; /* it may have another log by now */
	p->heard_ms = s->now;
}

bool rlog_server_format_allowed(const struct rlog_server *s, unsigned level)
{
	return level <= rlog_server_needs(s) || level <= rlog_server_format(s);
}

bool rlog_server_format_raise(struct rlog_server *s, unsigned level)
{
	int rv;

	if (level <= rlog_server_needs(s))
		return true;
	assert(level <= s->format.reads);
	rv = rlog_log_raise_format(s->log, level);
	if (rv != 0 && rv != -ENOSPC) { /* as for term and vote, in step.c */
		rlog_server_fail(
			s,
			"cannot store the log's format level: %s; check the disk under the data "
			"directory, then start this node again",
			strerror(-rv));
		return false;
	}
	rlog_server_log(s, 'I',
			"the log has entries of a newer format now: nodes of earlier versions are "
			"refused level=%u",
			level);
	return true;
}

/* Should this leader raise the log's format level now? That is due only while the leader hears every member but the spares:
 * a silent one may be going back to the previous release. It is never due before rlog_server_limit_format(), because without
 * a limit this node exchanges no profiles, and would miss a hold. */
bool rlog_server_format_is_due(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;

	if (rlog_server_needs(s) >= s->format.reads || !rlog_server_ready(s) ||
	    s->format.limit == 0 || rlog_server_format(s) == rlog_server_needs(s))
		return false;
	for (unsigned i = 0; i < conf->n; i++)
		if (conf->servers[i].id != s->id && conf->servers[i].role != RAFT_SPARE &&
		    !rlog_server_heard(s, conf->servers[i].id))
			return false;
	return true;
}

void rlog_server_format_stamp(const struct rlog_server *s, struct rlog_message *m)
{
	m->reads = s->format.reads;
	m->needs = rlog_server_needs(s);
}

bool rlog_server_format_may_send(const struct rlog_server *s, const struct peer *p)
{
	return p->reads >= rlog_server_needs(s);
}
