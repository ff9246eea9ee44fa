/* Telling members at once that an entry is committed.
 *
 * A follower normally learns the commit index from the next AppendEntries, which may be a heartbeat away. That is too
 * late for the origin of a forwarded entry, for the receiver of a note that names the entry, and for every member if the
 * entry is urgent. These get a COMMITTED message, which has no answer. Entries that nobody waits for cost no message.
 *
 * With up to three voters, the leader and one other voter are a majority. The leader then also tells that voter how much
 * it has stored itself, without waiting for any acknowledgement. The voter commits what both have stored, provided that
 * the last such entry is of the current term and the voter still is in that term. This is the leader's own rule (Raft
 * dissertation, section 3.6.2), applied where the facts meet first, and it saves a round trip. No change of members may be
 * open, so that the majority is one of the configuration that governs these entries.
 *
 * A follower can therefore deliver an entry before the leader knows that it is committed. The read index includes every
 * entry for which that is possible.
 */
#include "server/inside.h"

#include <assert.h>

#define PAIR_VOTERS_MAX 3 /* two voters are a majority of so many */

static uint64_t higher(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

static uint64_t lower(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* ---- the leader ---------------------------------------------------------------------------- */

void rlog_server_await_commit(struct rlog_server *s, uint64_t id, uint64_t index)
{
	assert(index > 0);
	for (struct peer *p = s->peers; p < s->peers + s->peer_count; p++) {
		if (id != 0 && p->id != id)
			continue;
		if (p->told >= p->awaits || p->told >= index)
			p->told = index - 1;
		p->awaits = higher(p->awaits, index);
		rlog_server_thrift_exempt(s, p);
		rlog_server_send_held(s, p);
	}
}

void rlog_server_named(struct rlog_server *s, uint64_t id, uint64_t index)
{
	if (!rlog_server_leads(s))
		return;
	rlog_server_await_commit(s, id, index);
	s->requests.has_news = true; /* the turn that would tell the member may be over */
}

uint64_t rlog_server_read_index(const struct rlog_server *s)
{
	return higher(higher(s->raft.commit_index, s->lead.barrier_index), s->commits.offered);
}

/* Returns how far this leader has stored its log, if it and the voter `p` are a majority by themselves; else 0. */
static uint64_t stored_for(const struct rlog_server *s, const struct peer *p)
{
	const struct raft *r = &s->raft;
	unsigned voters = 0, of_pair = 0;

	if (r->configuration_uncommitted_index != 0 || r->commit_index < s->lead.barrier_index)
		return 0;
	for (unsigned i = 0; i < r->configuration.n; i++) {
		const struct raft_server *server = &r->configuration.servers[i];

		voters += server->role == RAFT_VOTER;
		of_pair +=
			server->role == RAFT_VOTER && (server->id == s->id || server->id == p->id);
	}
	return of_pair == 2 && voters <= PAIR_VOTERS_MAX ? r->last_stored : 0;
}

void rlog_server_tell_commit(struct rlog_server *s, struct peer *p, struct rlog_committed notice)
{
	struct rlog_message m = {.type = RLOG_MSG_COMMITTED, .committed = notice};

	assert(rlog_server_leads(s));
	m.committed.term = s->lead.term;
	m.committed.index = s->raft.commit_index;
	/* Only for a member that waits: an offer raises the read index. */
	m.committed.stored = p->awaits > s->raft.commit_index ? stored_for(s, p) : 0;
	s->commits.offered = higher(s->commits.offered, m.committed.stored);
	p->told = higher(p->told, higher(m.committed.index, m.committed.stored));
	if (s->io.room(s->io.ctx, p->id, p->address) >= 0)
		rlog_server_post(s, p, &m);
}

static void tell_waiting_members(struct rlog_server *s)
{
	for (struct peer *p = s->peers; p < s->peers + s->peer_count; p++)
		if (p->awaits > p->told && higher(s->raft.commit_index, stored_for(s, p)) > p->told)
			rlog_server_tell_commit(s, p, (struct rlog_committed){0});
}

/* ---- a follower ---------------------------------------------------------------------------- */

/* On a follower: commits up to `index` if that entry is of the current term, which shows that the log matches the leader's. */
static void commit_up_to(struct rlog_server *s, uint64_t index)
{
	if (index > s->raft.commit_index && rlog_server_term_of(s, index) == s->raft.current_term)
		rlog_server_commit(s, index);
}

void rlog_server_commit_told(struct rlog_server *s, const struct rlog_committed *notice)
{
	if (s->commits.term != notice->term)
		s->commits.stored = 0;
	s->commits.term = notice->term;
	s->commits.stored = higher(s->commits.stored, notice->stored);
	commit_up_to(s, lower(notice->index, rlog_log_last(s->log)));
}

void rlog_server_commits_turn(struct rlog_server *s)
{
	if (rlog_server_leads(s))
		tell_waiting_members(s);
	else if (s->commits.term == s->raft.current_term && s->raft.state == RAFT_FOLLOWER)
		commit_up_to(s, lower(s->commits.stored, s->raft.last_stored));
}
