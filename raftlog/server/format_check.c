/* Checks the format levels in a member's message, before anything else looks at it. format.c keeps the levels. */
#include "server/inside.h"

#include <sys/param.h>

#define LOG_INTERVAL_MS 10000

/* Does the message come from a current leader? A follower's log then needs the level that it names. */
static bool is_of_a_leader(const struct rlog_server *s, const struct rlog_message *m)
{
	return (m->type == RLOG_MSG_APPEND && m->append.term >= s->raft.current_term) ||
	       (m->type == RLOG_MSG_NEEDS_STATE && m->needs_state.term == s->raft.current_term);
}

/* Is the message a request for a vote that this node's log would allow? A member that has missed a rise of the level also
 * lacks the entry that came with it. */
static bool could_win_vote(const struct rlog_server *s, const struct rlog_message *m)
{
	const uint64_t last = rlog_log_last(s->log), term = rlog_server_term_of(s, last);

	return m->type == RLOG_MSG_VOTE &&
	       (m->vote.last_log_term > term ||
		(m->vote.last_log_term == term && m->vote.last_log_index >= last));
}

/* Refuses a leader or candidate whose log is below RLOG_FORMAT_OLDEST. A leader raises its log only while it hears every
 * member, so it gets an empty note, which acknowledges nothing. */
static void refuse_older(struct rlog_server *s, const struct peer *p, const struct rlog_message *m)
{
	if (s->io.room(s->io.ctx, p->id, p->address) >= 0)
		rlog_server_post(s, p, &(struct rlog_message){.type = RLOG_MSG_NOTE});
	if (rlog_allowance_take(&s->format.too_old_lines, s->now, 1, RLOG_MINUTE_MS))
		rlog_server_log(s, 'W',
				"refused a leader whose log is at an older format level than this "
				"version needs: %s node=%08llx level=%u needs=%u",
				RLOG_FORMAT_REMEDY, (unsigned long long)p->id, m->needs,
				RLOG_FORMAT_OLDEST);
}

bool rlog_server_format_receive(struct rlog_server *s, struct peer *p, const struct rlog_message *m)
{
	p->reads = MAX(m->reads, RLOG_FORMAT_OLDEST); /* the greeting has refused less */
	if (m->needs < RLOG_FORMAT_OLDEST && (is_of_a_leader(s, m) || could_win_vote(s, m))) {
		refuse_older(s, p, m);
		return false;
	}
	if (m->needs > s->format.reads) {
		if (!rlog_allowance_take(&s->format.too_old_lines, s->now, 1, LOG_INTERVAL_MS))
			return false;
		rlog_server_log(s, 'W',
				"the log of another member has entries of a newer format than this "
				"version reads: upgrade this node node=%08llx level=%u reads=%u",
				(unsigned long long)p->id, m->needs, s->format.reads);
		return false;
	}
	return !is_of_a_leader(s, m) || rlog_server_format_raise(s, m->needs);
}
