/* A leader whose log contradicts what this node has committed.
 *
 * Raft rules that out, unless a majority has gone back to old copies of its disks and has continued from there. Each side
 * then has commits that the other lacks, and only an operator can choose. Two facts reveal it:
 *
 *  - What is committed is in the log of every later leader, with its term, and terms never fall along a log. The log's
 *    records keep the commit index over a restart.
 *  - Two entries with one index and term are the same. But a majority that went back uses its terms a second time, so the
 *    payloads are compared too: of the entries that both have, and by its hash of the entry that precedes a message.
 *
 * This node then ignores that peer, so neither disturbs the other. It can still elect or follow a leader that agrees with it.
 * Until then its log is marked, also over a restart, and it refuses a snapshot transfer: that would replace the files with a
 * state that cannot be compared.
 */
#include "server/inside.h"

#include <errno.h>
#include <string.h>
#include "log/log.h"

uint64_t rlog_server_committed(const struct rlog_server *s)
{
	const uint64_t stored = rlog_log_committed(s->log);

	return stored > s->raft.commit_index ? stored : s->raft.commit_index;
}

/* ---- comparing ---- */

/* Is it impossible that one log has both this entry and what this node has committed? */
static bool term_differs(const struct rlog_server *s, uint64_t index, uint64_t term)
{
	const uint64_t committed = rlog_server_committed(s);
	const uint64_t last_term = rlog_server_term_of(s, committed);
	uint64_t own;

	if (index == 0 || last_term == 0)
		return false;
	if (index > committed)
		return term < last_term;
	own = rlog_server_term_of(s, index);
	return own != 0 ? own != term : term > last_term;
}

static bool terms_differ(const struct rlog_server *s, const struct rlog_message *m)
{
	/* A deposed leader may have other entries, but cannot have committed them. */
	const uint64_t until =
		m->append.term < s->raft.current_term ? m->append.leader_commit : UINT64_MAX;

	for (unsigned i = 0; i <= m->append.count && m->append.prev_index + i <= until; i++)
		if (term_differs(s, m->append.prev_index + i,
				 i == 0 ? m->append.prev_term : m->append.records[i - 1].term))
			return true;
	return false;
}

static bool payloads_differ(struct rlog_server *s, const struct rlog_message *m)
{
	const uint64_t prev = m->append.prev_index;
	uint32_t own =
		m->append.prev_hash != 0 ? rlog_server_hash_of(s, prev, m->append.prev_term) : 0;

	if (own != 0 && own != m->append.prev_hash)
		return true;
	for (unsigned i = 0; i < m->append.count && prev + i < rlog_log_last(s->log); i++) {
		own = rlog_server_hash_of(s, prev + 1 + i, m->append.records[i].term);
		if (own != 0 && own != rlog_server_hash(m->append.records[i].buf))
			return true;
	}
	return false;
}

static enum contradiction find(struct rlog_server *s, const struct rlog_message *m)
{
	if (m->type == RLOG_MSG_NEEDS_STATE &&
	    (rlog_log_is_contradicted(s->log) ||
	     term_differs(s, m->needs_state.index, m->needs_state.index_term)))
		return CONTRADICTS_TERM;
	if (m->type != RLOG_MSG_APPEND)
		return CONTRADICTS_NOTHING;
	if (payloads_differ(s, m))
		return CONTRADICTS_PAYLOAD;
	return terms_differ(s, m) ? CONTRADICTS_TERM : CONTRADICTS_NOTHING;
}

/* Does a message that contradicts nothing show that `p` has this node's commits after all? */
static bool proves_agreement(const struct rlog_server *s, const struct peer *p,
			     const struct rlog_message *m)
{
	return p->contradicts == CONTRADICTS_TERM && m->type == RLOG_MSG_APPEND &&
	       m->append.prev_index >= rlog_server_committed(s) &&
	       rlog_server_term_of(s, m->append.prev_index) == m->append.prev_term;
}

/* ---- the mark ---- */

static bool has_agreeing_leader(const struct rlog_server *s)
{
	const struct raft *r = &s->raft;

	return rlog_server_ready(s) ||
	       (r->state == RAFT_FOLLOWER && r->follower_state.current_leader.id != 0 &&
		s->delivery.catch_up_term == r->current_term &&
		r->follower_state.match >= rlog_server_committed(s) &&
		rlog_server_term_of(s, rlog_server_committed(s)) == r->current_term);
}

static void mark(struct rlog_server *s, bool is_contradicted)
{
	const int rv = rlog_log_set_contradicted(s->log, is_contradicted);

	/* With a full disk, write.c stores it later. */
	if (rv != 0 && rv != -ENOSPC)
		rlog_server_fail(s, "cannot write to the Raft log: %s; check the disk",
				 strerror(-rv));
}

static void keep_own_history(struct rlog_server *s, const struct peer *p)
{
	const char *address;

	if (rlog_server_leader(s, &address) == p->id)
		override_forget_leader(&s->raft);
	if (rlog_server_leads(s) || has_agreeing_leader(s))
		return;
	if (!rlog_log_is_contradicted(s->log))
		mark(s, true);
	/* After a restart, the files lack these commits until they are delivered again. */
	if (rlog_server_committed(s) > s->raft.commit_index)
		rlog_server_commit(s, rlog_server_committed(s));
}

bool rlog_server_contradicts(struct rlog_server *s, struct peer *p, const struct rlog_message *m)
{
	const enum contradiction found = find(s, m);

	if (found == CONTRADICTS_NOTHING && proves_agreement(s, p, m))
		p->contradicts = CONTRADICTS_NOTHING;
	if (found > p->contradicts)
		p->contradicts = found;
	if (p->contradicts == CONTRADICTS_NOTHING)
		return false;
	if (m->type == RLOG_MSG_APPEND || m->type == RLOG_MSG_NEEDS_STATE)
		keep_own_history(s, p);
	return true;
}

void rlog_server_contradiction_turn(struct rlog_server *s)
{
	if (rlog_log_is_contradicted(s->log) && has_agreeing_leader(s))
		mark(s, false);
}
