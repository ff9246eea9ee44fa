/* Messages that no node of the cluster sends.
 *
 * libraft trusts its peers: it stores a term that nothing can follow, and gives up when a message contradicts what is
 * committed. The sender of such a message is damaged, was restored from an old copy, or is no node at all. That is no
 * reason for this node to stop, so each message is checked first. The check normally costs a few comparisons, and the
 * decoding of each new entry.
 *
 * What is refused changes nothing, and is not answered: to Raft it is a message that was lost.
 *
 * Why no honest message is refused:
 *  - A term grows by one with an election, and that takes a tenth of a second at least. So it grows by less than one a
 *    millisecond while this server runs, and by less than TERMS_MISSED_MAX while it was away, were it for a century.
 *  - A term has one leader, by the votes of a majority. Two that lead one term mean that a voter forgot its vote, with
 *    a copy of an old disk. Who was heard first stays the leader of that term here; the next election settles it.
 *
 * contradiction.c compares the entries with what is committed.
 */
#include "server/inside.h"

#include <string.h>
#include "log/log.h"

#define TERMS_MISSED_MAX ((uint64_t)1 << 36)

static uint64_t term_of(const struct rlog_message *m)
{
	switch (m->type) {
	case RLOG_MSG_APPEND:
		return m->append.term;
	case RLOG_MSG_APPEND_RESULT:
		return m->append_result.term;
	case RLOG_MSG_VOTE:
		return m->vote.term;
	case RLOG_MSG_VOTE_RESULT:
		return m->vote_result.term;
	case RLOG_MSG_TIMEOUT_NOW:
		return m->timeout_now.term;
	case RLOG_MSG_NEEDS_STATE:
		return m->needs_state.term;
	case RLOG_MSG_FORWARD:
		return m->forward.term;
	case RLOG_MSG_FORWARD_RESULT:
		return m->forward_result.term;
	case RLOG_MSG_SYNC:
		return m->question.term;
	case RLOG_MSG_COMMITTED:
		return m->committed.term;
	default:
		return 0;
	}
}

bool rlog_server_term_can_be(const struct rlog_server *s, uint64_t term)
{
	const uint64_t missed = TERMS_MISSED_MAX + (s->now - s->refusals.first_ms);

	return term <= s->raft.current_term || term - s->refusals.first_term < missed;
}

/* Is this node's log empty? It then knows no term yet, and takes `term` as the first of its cluster. */
static bool is_first(struct rlog_server *s, uint64_t term)
{
	if (rlog_log_last(s->log) != 0 || term >= UINT64_MAX / 2)
		return false;
	s->refusals.first_term = term;
	s->refusals.first_ms = s->now;
	return true;
}

void rlog_server_note_leader(struct rlog_server *s, uint64_t id)
{
	s->lead.known_term = s->raft.current_term;
	s->lead.known_id = id;
}

static bool is_second_leader(const struct rlog_server *s, uint64_t from, uint64_t term)
{
	return term == s->raft.current_term && term == s->lead.known_term &&
	       from != s->lead.known_id;
}

static bool is_understood(const struct rlog_server *s, const struct rlog_message *m)
{
	if (s->cb.understands == NULL)
		return true;
	for (unsigned i = 0; i < m->append.count; i++)
		if (m->append.records[i].type == RAFT_COMMAND &&
		    m->append.prev_index + 1 + i > s->raft.commit_index &&
		    !s->cb.understands(s->ctx, m->append.records[i].buf))
			return false;
	return true;
}

static const char *refusal_of_append(const struct rlog_server *s, uint64_t from,
				     const struct rlog_message *m)
{
	if (m->append.term < s->raft.current_term)
		return NULL; /* libraft answers with the current term */
	if (is_second_leader(s, from, m->append.term))
		return "another node is the leader in that term: one of the two runs twice, or was "
		       "restored from an old copy; stop that one, move its data directory aside and "
		       "join it again";
	/* An entry of a newer format is refused by its level, which says so. */
	if (m->needs <= s->format.reads && !is_understood(s, m))
		return "its entries are damaged, or from another program";
	return NULL;
}

const char *rlog_server_refusal(struct rlog_server *s, uint64_t from, const struct rlog_message *m)
{
	if (!rlog_server_term_can_be(s, term_of(m)) && !is_first(s, term_of(m)))
		return "an impossible term";
	if (m->type == RLOG_MSG_APPEND)
		return refusal_of_append(s, from, m);
	if ((m->type == RLOG_MSG_NEEDS_STATE || m->type == RLOG_MSG_FORWARD_RESULT ||
	     m->type == RLOG_MSG_COMMITTED) &&
	    is_second_leader(s, from, term_of(m)))
		return "another node is the leader in that term";
	/* An entry of a newer format is refused by its level, in an answer. */
	if (m->type == RLOG_MSG_FORWARD && m->forward.buf != NULL &&
	    m->forward.format <= s->format.reads && s->cb.understands != NULL &&
	    !s->cb.understands(s->ctx, m->forward.buf))
		return "its entry is damaged, or from another program";
	return NULL;
}

void rlog_server_refuse(struct rlog_server *s, uint64_t from, const struct rlog_message *m,
			const char *why)
{
	s->refusals.count++;
	if (rlog_allowance_take(&s->refusals.lines, s->now, 1, RLOG_MINUTE_MS))
		rlog_server_log(s, 'W',
				"refused a message of a peer: %s node=%08llx term=%llu times=%u",
				why, (unsigned long long)from, (unsigned long long)term_of(m),
				rlog_allowance_held_back(&s->refusals.lines) + 1);
}
