/* Every write to the internal state of libraft 0.22.1, with its reason. Check each one before using another version. */
#ifndef RAFTLOG_SERVER_OVERRIDES_H
#define RAFTLOG_SERVER_OVERRIDES_H

#include <assert.h>
#include <raft.h>

/* The default tracer formats its lines even when nobody reads them. */
static inline void override_tracer(struct raft *r)
{
	r->tracer = NULL;
}

/* libraft leaves the payload of its own barrier entry to the caller. */
static inline void override_free_barrier(struct raft *r)
{
	raft_free(r->barrier.batch);
	r->barrier.batch = NULL;
}

/* libraft learns of commits only from AppendEntries. A follower can know them earlier (commits.c). */
static inline void override_commit_index(struct raft *r, raft_index index)
{
	assert(r->state != RAFT_LEADER && index > r->commit_index);
	r->commit_index = index;
}

/* libraft learns of a compaction only from a newer snapshot. An idle node gets none, so the same one must look new. */
static inline void override_age_snapshot(struct raft *r)
{
	r->trail.snapshot.index--;
}

/* libraft has no call that postpones an election, as for a message that is still arriving, or a leader's step down. */
static inline void override_timer_start(struct raft *r, raft_time start_ms)
{
	r->election_timer_start = start_ms;
}

/* libraft draws the election timer's length, but our voters campaign in turns. Not for a leader. */
static inline void override_timer_length(struct raft *r, unsigned ms)
{
	if (r->state == RAFT_FOLLOWER)
		r->follower_state.randomized_election_timeout = ms;
	else
		r->candidate_state.randomized_election_timeout = ms;
}

/* A follower refuses its vote while it has a leader, even one that is known to be gone. */
static inline void override_forget_leader(struct raft *r)
{
	assert(r->state == RAFT_FOLLOWER);
	raft_free(r->follower_state.current_leader.address);
	r->follower_state.current_leader.address = NULL;
	r->follower_state.current_leader.id = 0;
}

/* The only voter becomes leader without a new term. After a crash with an entry that only a standby has stored, it would
 * make another entry with the same index and term. The caller stores the new term. */
static inline void override_next_term(struct raft *r)
{
	r->current_term++;
	r->voted_for = r->id;
}

/* A candidate that has passed the pre-vote, or was told to take over, raises the term in every further round. In the
 * second case it also keeps asking the voters to ignore their leader. So each further round begins with a pre-vote. */
static inline void override_back_to_pre_vote(struct raft *r)
{
	r->candidate_state.in_pre_vote = true;
	r->candidate_state.disrupt_leader = false;
}

/* A leader that steps down forgets its votes, but needs them to resume the same term. `voter` counts only voters. */
static inline void override_grant_vote(struct raft *r, unsigned voter)
{
	r->candidate_state.in_pre_vote = false;
	r->candidate_state.votes[voter].grant = true;
}

/* A standby never votes. But a sole voter that dies between storing a standby's promotion and sending it needs that vote.
 * Raft lets everybody vote (section 4.2.2 of the dissertation), so a standby is lent the role for one step. */
static inline void override_role(struct raft_server *self, int role)
{
	self->role = role;
}

/* libraft has no call that cancels a leader's transfer, and refuses entries during one. */
static inline void override_cancel_transfer(struct raft *r)
{
	r->leader_state.transferee = 0;
	r->leader_state.transferring = false;
}

#endif
