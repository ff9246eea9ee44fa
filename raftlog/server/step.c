/* One event through libraft, and its effects carried out.
 *
 * After each raft_step() its update is carried out in the only safe order: term and vote made
 * durable, entries staged, messages sent. A message never leaves before the term and vote it speaks
 * for are on disk; a follower's promise about entries is made by libraft only in the step that
 * reports them persisted, so sending at once is right, and lets the leader's disk and its followers
 * work at the same time.
 *
 * libraft 0.22.1 has edges that the server keeps away from, here, in overrides.h, receive.c, server.c and snapshot.c:
 *  - It takes the index of an AppendEntries message's first new entry for that of a membership
 *    change anywhere in it, and forgets that an older change was committed when a newer one comes in
 *    the same step. So a change is always first in its message, preceded, where an older one is
 *    still open, by an empty message that tells the commit index.
 *  - It looks at `candidate_state` when a vote result comes, whatever the state is.
 *  - It refuses a pre-vote of a former term without its own. So the candidate never learned that there is a later
 *    one, and where it alone has the newest entries nobody could be elected any more.
 *  - Of a snapshot it wants to send, and to receive, the data as one message, and while one is being
 *    installed it must not be given another. So RAFT_INSTALL_SNAPSHOT never gets there: the follower is
 *    told that it needs the state, its owner fetches that, and the core is started again from what is
 *    on disk then.
 *  - It takes an AppendEntries message from index 1 on to match any log, also one that does not begin
 *    there, and rejects any other that begins in front of the log, down to index 1. What the snapshot
 *    has is matched, so such messages are cut to what is behind it.
 *  - A message that ends in front of the commit index takes that back to its own end, if its leader has
 *    committed more. So such a message does not tell what that has.
 *  - At each heartbeat a leader takes every follower for unreachable that has not answered since the previous one. It
 *    then sends that follower nothing between the heartbeats, until an answer acknowledges a new entry. So that check is
 *    made to look back an election timeout.
 *  - It frees entries[0].batch of a received message unless the update carries entries, in which
 *    case it is left to the caller. The payloads here live in counted buffers, so the batch is a
 *    token of one byte that exists to be freed.
 */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include "log/log.h"
#include "silence.h"

/* Makes libraft's term and vote durable. */
static void save_meta(struct rlog_server *s)
{
	uint64_t term, vote;
	int rv;

	rlog_log_meta(s->log, &term, &vote);
	assert(s->raft.current_term >= term);
	if (term == s->raft.current_term && vote == s->raft.voted_for)
		return;
	rv = rlog_log_set_meta(s->log, s->raft.current_term, s->raft.voted_for);
	/* With a full disk the server sends nothing until write.c has stored them. */
	if (rv != 0 && rv != -ENOSPC)
		rlog_server_fail(
			s,
			"cannot store the term and vote: %s; check the disk under the data "
			"directory, then start this node again",
			strerror(-rv));
}

/* Stage [index ...], replacing whatever the log has from there on. */
static void stage(struct rlog_server *s, uint64_t index, const struct rlog_record *records,
		  size_t count)
{
	int rv = 0;

	if (index <= rlog_log_last(s->log))
		rv = rlog_log_truncate(s->log, index);
	if (rv == 0)
		rv = rlog_log_append(s->log, records, count);
	if (rv != 0)
		rlog_server_fail(s, "cannot append to the log: %s", strerror(-rv));
}

/* Stages the barrier entry that libraft appends itself, when it starts to lead over uncommitted entries. */
static void stage_barrier(struct rlog_server *s, uint64_t index)
{
	struct rlog_record rec = {.index = index,
				  .term = s->raft.barrier.term,
				  .type = RAFT_BARRIER};

	rec.buf = rlog_buf_new(s->raft.barrier.buf.len);
	if (rec.buf == NULL) {
		rlog_server_fail(s, "out of memory");
	} else {
		memcpy(rec.buf->data, s->raft.barrier.buf.base, rec.buf->len);
		stage(s, index, &rec, 1);
		rlog_buf_unref(rec.buf);
	}
	override_free_barrier(&s->raft);
}

/* Appends the barrier with which every new leadership begins: all earlier entries are committed when it is. */
static void submit_barrier(struct rlog_server *s)
{
	struct rlog_record rec = {.term = s->raft.current_term, .type = RAFT_BARRIER};
	struct raft_entry entry = {.term = rec.term, .type = RAFT_BARRIER};
	struct raft_event event = {.type = RAFT_SUBMIT};
	int rv;

	assert(s->raft.state == RAFT_LEADER && s->lead.barrier_index == 0);
	rec.index = raft_last_index(&s->raft) + 1;
	rec.buf = rlog_buf_new(8);
	if (rec.buf == NULL) {
		rlog_server_fail(s, "out of memory");
		return;
	}
	memset(rec.buf->data, 0, rec.buf->len);
	entry.buf.base = rec.buf->data;
	entry.buf.len = rec.buf->len;
	entry.batch = rec.buf;
	event.submit.entries = &entry;
	event.submit.n = 1;
	s->lead.barrier_index = rec.index;
	rv = rlog_server_step(s, &event, &entry, &rec, NULL);
	if (rv != 0)
		rlog_server_fail(s, "cannot become the leader: %s", raft_strerror(rv));
	rlog_buf_unref(rec.buf);
}

/* Tell libraft as soon as its newest membership change is committed. Waiting until it is delivered
 * would let a newer change overtake it, after which libraft would roll back to the wrong one. */
static void confirm_configuration(struct rlog_server *s)
{
	const uint64_t index = s->raft.configuration_uncommitted_index;
	struct raft_event event = {.type = RAFT_CONFIGURATION};
	struct rlog_record rec;
	struct raft_buffer buf;
	int rv;

	rv = rlog_log_read(s->log, index, &rec);
	if (rv != 0) {
		rlog_server_fail(s, "cannot read the log: %s index=%llu", strerror(-rv),
				 (unsigned long long)index);
		return;
	}
	buf.base = rec.buf->data;
	buf.len = rec.buf->len;
	event.configuration.index = index;
	rv = raft_configuration_decode(&buf, &event.configuration.conf);
	rlog_buf_unref(rec.buf);
	if (rv == 0)
		rv = rlog_server_step(s, &event, NULL, NULL, NULL);
	if (rv != 0)
		rlog_server_fail(s, "cannot use the membership in the log: %s index=%llu",
				 raft_strerror(rv), (unsigned long long)index);
}

static void follow_commit_index(struct rlog_server *s)
{
	while (!rlog_server_failed(s) && s->raft.configuration_uncommitted_index != 0 &&
	       s->raft.commit_index >= s->raft.configuration_uncommitted_index)
		confirm_configuration(s);
	rlog_server_members_changed(s);
}

void rlog_server_commit(struct rlog_server *s, uint64_t index)
{
	assert(index <= rlog_log_last(s->log));
	override_commit_index(&s->raft, index);
	follow_commit_index(s);
}

/* Does this node use fixed election timers? It does if only the leader writes, and the election timeout is above the
 * default.
 *
 * There, a raised election timeout T is meant to outlast pauses. But TCP doubles its wait after each loss, so a pause of the
 * network silences a connection for up to twice as long. And random timers of that length make a failover take up to 2 T, or
 * 4 T if the wrong node asks last. Such a *patient* node therefore uses fixed times:
 *
 *	T        the leader's lease ends, as always
 *	1.7 T    a leader without a majority steps down
 *	1.8 T    the voters give up a silent leader, and campaign in turns (leadership.c)
 */
static bool is_patient(const struct rlog_server *s)
{
	return s->guests.are_refused && s->timing.election_timeout_ms > RLOG_ELECTION_TIMEOUT_MS;
}

static unsigned leader_patience_ms(const struct rlog_server *s)
{
	return is_patient(s) ? s->raft.election_timeout / 10 * 17 : s->raft.election_timeout;
}

static bool follows_patiently(const struct rlog_server *s)
{
	return is_patient(s) && s->raft.state == RAFT_FOLLOWER &&
	       s->raft.follower_state.current_leader.id != 0;
}

/* Gives a patient follower its fixed election timer. A tiebreaker does not know the servers' mode, so its timer ends before
 * a patient server asks for its vote. */
static void set_follower_timer(struct rlog_server *s)
{
	struct raft *r = &s->raft;
	const unsigned tenth_ms = r->election_timeout / 10;

	if (follows_patiently(s))
		override_timer_length(r, 18 * tenth_ms);
	else if (s->members.is_tiebreaker && r->state == RAFT_FOLLOWER &&
		 r->election_timeout > RLOG_ELECTION_TIMEOUT_MS &&
		 r->follower_state.randomized_election_timeout > 17 * tenth_ms)
		override_timer_length(r, 17 * tenth_ms);
}

int rlog_server_step(struct rlog_server *s, struct raft_event *event,
		     const struct raft_entry *entries, const struct rlog_record *records,
		     bool *took_entries)
{
	struct raft *r = &s->raft;
	struct raft_update update;
	bool has_entries, own_barrier;
	int rv;

	event->time = s->now;
	event->capacity = 0;
	rv = raft_step(r, event, &update);
	if (rv != 0)
		return rv;
	set_follower_timer(s);
	if (r->state == RAFT_FOLLOWER && r->follower_state.current_leader.id != 0)
		s->timing.promised_until_ms = 0; /* the election timer keeps the promise now */

	has_entries = (update.flags & RAFT_UPDATE_ENTRIES) != 0;
	own_barrier = has_entries && update.entries.batch == &r->barrier;
	if (took_entries != NULL)
		*took_entries = has_entries && !own_barrier;

	if (update.flags & (RAFT_UPDATE_CURRENT_TERM | RAFT_UPDATE_VOTED_FOR))
		save_meta(s);
	if (own_barrier) {
		stage_barrier(s, update.entries.index);
	} else if (has_entries && !rlog_server_failed(s)) {
		assert(entries != NULL && update.entries.batch >= entries);
		stage(s, update.entries.index, records + (update.entries.batch - entries),
		      update.entries.n);
	}
	/* A new leadership is noted before its first messages go out. */
	if (r->state != RAFT_LEADER) {
		if (s->lead.term == r->current_term && r->commit_index >= s->lead.barrier_index) {
			s->regain.term = s->lead.term;
			s->regain.since_ms = s->now;
		}
		s->lead.term = 0;
		s->lead.barrier_index = 0;
	} else if (s->lead.term != r->current_term) {
		s->lead.term = r->current_term;
		s->lead.since_ms = s->now;
		rlog_server_note_leader(s, s->id);
		s->lead.barrier_index = own_barrier ? update.entries.index : 0;
		s->members.review_ms = s->now;
		for (struct peer *p = s->peers; p < s->peers + s->peer_count; p++)
			p->forgot_ms = p->acknowledged_ms = p->awaits = p->told = 0;
		s->commits.offered = 0; /* the barrier is above every earlier offer that counts */
		rlog_server_log_lead(s, 'I',
				     "this node is the leader now term=%llu last_index=%llu",
				     (unsigned long long)r->current_term,
				     (unsigned long long)rlog_log_last(s->log));
	}
	if (update.flags & RAFT_UPDATE_MESSAGES) {
		for (unsigned i = 0; i < update.messages.n && !rlog_server_failed(s); i++)
			rlog_server_send(s, &update.messages.batch[i]);
	}
	if (rlog_server_failed(s))
		return 0;

	if (s->lead.term != 0 && s->lead.barrier_index == 0)
		submit_barrier(s);
	follow_commit_index(s);
	return 0;
}

int rlog_server_submit_records(struct rlog_server *s, size_t count, uint64_t *first_index)
{
	static char token; /* SUBMIT only wants it not to be NULL */
	struct raft_event event = {.type = RAFT_SUBMIT};
	int rv;

	assert(count > 0 && count <= s->scratch.count);
	*first_index = raft_last_index(&s->raft) + 1;
	for (size_t i = 0; i < count; i++) {
		struct rlog_record *rec = &s->scratch.records[i];
		struct raft_entry *entry = &s->scratch.entries[i];

		rec->index = *first_index + i;
		rec->term = s->raft.current_term;
		entry->term = rec->term;
		entry->type = (enum raft_entry_type)rec->type;
		entry->buf.base = rec->buf->data;
		entry->buf.len = rec->buf->len;
		entry->batch = &token;
	}
	event.submit.entries = s->scratch.entries;
	event.submit.n = (unsigned)count;
	rv = rlog_server_step(s, &event, s->scratch.entries, s->scratch.records, NULL);
	if (rv == RAFT_NOTLEADER || rv == RAFT_CANTCHANGE)
		return -EAGAIN;
	if (rv != 0)
		rlog_server_fail(s, "raft refused entries: %s", raft_strerror(rv));
	return 0;
}

/* A paused disk can hold up a node's loop, because the owner writes to files under locks that a delivery needs. The node
 * is then silent, but its machine still acknowledges what it is sent. Where only the leader writes, an election restarts
 * the application, so the others wait RLOG_HELD_UP_MS longer for such a node. No lease is extended. */

/* Has the machine of node `id` acknowledged something lately? If this node was held up itself, it has sent nothing. It then
 * assumes so until its next packets have had their time. */
static bool machine_answers(const struct rlog_server *s, uint64_t id)
{
	const unsigned within_ms = s->timing.election_timeout_ms / 2;

	if (s->io.machine_answers == NULL)
		return false;
	return (s->timing.woke_ms != 0 && s->now - s->timing.woke_ms < within_ms) ||
	       s->io.machine_answers(s->io.ctx, id, within_ms);
}

/* Is the leader silent although its kernel answers? It then gets RLOG_HELD_UP_MS more. A leader that wakes may send a note
 * before its heartbeat. A former leader that keeps sending notes, or asks for votes, is not silent. */
static bool is_leader_held_up(const struct rlog_server *s)
{
	const struct peer *leader = rlog_server_followed(s);
	const unsigned half_ms = s->timing.election_timeout_ms / 2;

	return s->guests.are_refused && leader != NULL &&
	       s->now < raft_timeout(&s->raft) + RLOG_HELD_UP_MS &&
	       (s->now - leader->heard_ms >= half_ms || s->now - leader->spoke_ms < half_ms) &&
	       machine_answers(s, leader->id);
}

/* Is a silent majority alive? A voter counts if we have heard it, or if its kernel acknowledges our packets. */
static bool is_majority_held_up(const struct rlog_server *s)
{
	const struct raft *r = &s->raft;
	unsigned voters = 0, alive = 0;

	if (!s->guests.are_refused ||
	    s->now >= r->election_timer_start + r->election_timeout + RLOG_HELD_UP_MS)
		return false;
	for (unsigned i = 0; i < r->configuration.n; i++) {
		const uint64_t id = r->configuration.servers[i].id;

		if (r->configuration.servers[i].role != RAFT_VOTER)
			continue;
		voters++;
		alive += id == s->id || rlog_server_heard(s, id) || machine_answers(s, id);
	}
	return alive > voters / 2;
}

/* Passes RAFT_TIMEOUT to libraft, without letting a leader step down early. Returns libraft's code.
 *
 * A leader's election timer restarts whenever a majority has answered since its start, and the leader steps down when it
 * runs out. libraft also counts a follower's silence from that start. So a running timer is set back for this step. */
static int step_timeout(struct rlog_server *s)
{
	struct raft *r = &s->raft;
	struct raft_event event = {.type = RAFT_TIMEOUT};
	const uint64_t start_ms = r->election_timer_start;
	int rv;

	if (r->state == RAFT_FOLLOWER && is_leader_held_up(s))
		return 0;
	if (r->state != RAFT_LEADER || s->now < r->election_timeout ||
	    (s->now - start_ms >= leader_patience_ms(s) && !is_majority_held_up(s)))
		return rlog_server_step(s, &event, NULL, NULL, NULL);
	override_timer_start(r, s->now - r->election_timeout + 1);
	rv = rlog_server_step(s, &event, NULL, NULL, NULL);
	if (r->state == RAFT_LEADER)
		override_timer_start(r, rlog_server_majority_ms(s) >= start_ms ? s->now : start_ms);
	return rv;
}

void rlog_server_timeout(struct rlog_server *s)
{
	struct raft *r = &s->raft;
	int rv;

	if (r->state == RAFT_FOLLOWER && rlog_server_sole_voter(s)) {
		override_next_term(r);
		save_meta(s);
	}
	if (r->state == RAFT_CANDIDATE && s->now >= raft_timeout(r))
		override_back_to_pre_vote(r);
	if (rlog_server_failed(s))
		return;
	rv = step_timeout(s);
	if (rv != 0)
		rlog_server_fail(s, "raft cannot continue after a timeout: %s", raft_strerror(rv));
}

uint64_t rlog_server_overdue_leader(const struct rlog_server *s)
{
	return follows_patiently(s) && s->now >= raft_timeout(&s->raft) && !is_leader_held_up(s)
		       ? s->raft.follower_state.current_leader.id
		       : 0;
}

void rlog_server_stand(struct rlog_server *s)
{
	assert(s->raft.state != RAFT_LEADER);
	override_timer_start(&s->raft, s->now);
	override_timer_length(&s->raft, 0); /* libraft draws it again in this very step */
	rlog_server_timeout(s);
}
