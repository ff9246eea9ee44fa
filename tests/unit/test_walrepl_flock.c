/* The rules of flock: single cases, and seeded clusters with lost messages, partitions, pauses, restarts, drifting clocks,
 * leaders that resume their own term, and leaders that never learn of their successor. No thread, no clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "../rig/soak.h"
#include "lock/flock.h"

#define NODES 3
#define CLAIMS 3
#define LEASE_MS 5000
#define STEP_MS 10
#define QUEUE 1024u
#define NO_RESULT 1
#define FILES 16 /* late commits are followed for the ids below this */

struct link {
	struct {
		uint64_t due_ms;
		struct wrep_message message;
	} queue[QUEUE];
	unsigned head, tail;
};

struct node {
	uint64_t id, term, leader;
	uint64_t clock_offset_ms, clock_permille;
	uint64_t paused_until_ms, cut_until_ms;
	uint64_t
		resumes_ms; /* it has stepped down, and leads again then unless it has a successor */
	/* As in begin_fence(): the highest doubt, and when it came. Only a commit after that moment fences a file. */
	uint64_t doubt, doubted_ms;
	/* By file: the node had an exclusive lock until `ms`, and has not unlocked it. So its commit may be on the way. */
	struct writing {
		uint64_t ms, term;
		bool is_restarted; /* only the leader of `term` can still have that commit */
	} writings[FILES];
	struct wrep_session session;
	struct wrep_sessions sessions;
	struct wrep_flock_leader leads;
	struct wrep_flock_claims claims;
	struct wrep_flock_claim locks[CLAIMS];
	int results[CLAIMS];
	bool had_rival[CLAIMS]; /* since it was last held */
	struct wrep_history history;
	struct link from[NODES];
};

static struct {
	struct node nodes[NODES];
	uint64_t seed, random, now_ms, term, previous_term, leader;
	unsigned loss_permille;
	bool has_ranges, has_few_writers, follows_commits;
	const struct node *deposed; /* a sole writer that is cut off, and so cannot use its locks */
	struct wrep_flock_log log;
	unsigned grants, losses, returns, messages, fences, resumptions;
} world;

static const struct rlog_contact members[NODES] = {{1, RLOG_VOTER, true, false},
						   {2, RLOG_VOTER, true, false},
						   {3, RLOG_VOTER, true, false}};

static uint64_t below(uint64_t limit)
{
	world.random = world.random * 6364136223846793005u + 1442695040888963407u;
	return (world.random >> 33) % limit;
}

static uint64_t clock_of(const struct node *n)
{
	return n->clock_offset_ms + world.now_ms * n->clock_permille / 1000;
}

static bool runs(const struct node *n)
{
	return world.now_ms >= n->paused_until_ms;
}

static bool is_reachable(const struct node *n)
{
	return world.now_ms >= n->cut_until_ms;
}

/* ---- a node, put together as the replica does it --------------------------------------------------- */

static void post(void *ctx, uint64_t to, const struct wrep_message *m)
{
	const struct node *n = ctx;
	struct node *peer = &world.nodes[to - 1];
	struct link *link = &peer->from[n->id - 1];

	world.messages += m->kind == WREP_MSG_FLOCK_REPORT || m->kind == WREP_MSG_FLOCK_VERDICT;
	if (link->tail - link->head == QUEUE ||
	    (peer != n &&
	     (!is_reachable(n) || !is_reachable(peer) || below(1000) < world.loss_permille)))
		return;
	link->queue[link->tail % QUEUE].due_ms = world.now_ms + (peer == n ? 0 : below(30));
	link->queue[link->tail++ % QUEUE].message = *m;
}

static struct writing *writing_of(struct node *n, const struct wrep_flock_claim *c)
{
	return &n->writings[WREP_FLOCK_ID(c->file) % FILES];
}

/* The new exclusive holder `c` must fence off the commits of all other nodes that have lost the lock. */
static void check_fence(struct node *n, const struct wrep_flock_claim *c)
{
	if (c->doubt > n->doubt) {
		n->doubt = c->doubt;
		n->doubted_ms = world.now_ms;
	}
	for (struct node *m = world.nodes; m < world.nodes + NODES; m++) {
		struct writing *late = writing_of(m, c);

		if (m != n && late->ms && (!late->is_restarted || late->term == c->held.term)) {
			if (!c->doubt || n->doubted_ms < late->ms)
				fail_msg("a late commit is not fenced: seed %lu at %lu ms",
					 world.seed, world.now_ms);
			world.fences++;
		}
		late->ms = 0;
	}
}

static void changed(void *ctx, struct wrep_flock_claim *claim, int result)
{
	struct node *n = ctx;

	if (!result && claim->is_exclusive && world.follows_commits)
		check_fence(n, claim);
	if (!result && n->results[claim - n->locks] == -EIO) {
		world.returns++;
		if (n->had_rival[claim - n->locks])
			fail_msg("regained after a rival: seed %lu at %lu ms", world.seed,
				 world.now_ms);
	}
	if (!result)
		n->had_rival[claim - n->locks] = false;
	n->results[claim - n->locks] = result;
	world.grants += result == 0;
	world.losses += result == -EIO;
}

static void begin_session(struct node *n)
{
	wrep_session_begin(&n->session, n->leader, n->term);
	wrep_flock_claims_report(&n->claims, clock_of(n));
	wrep_session_ready(&n->session);
}

static void learn_view(struct node *n)
{
	n->term = world.term;
	n->leader = world.leader;
	n->resumes_ms = 0;
	wrep_flock_leader_reset(&n->leads, clock_of(n));
	n->sessions = (struct wrep_sessions){.wire = {post, n},
					     .term = n->leader == n->id ? n->term : 0,
					     .previous_term = world.previous_term,
					     .timeout_ms = 500};
	begin_session(n);
}

/* The leader has lost its majority for `ms`. */
static void step_down(struct node *n, uint64_t ms)
{
	wrep_flock_leader_reset(&n->leads, clock_of(n));
	n->sessions = (struct wrep_sessions){0};
	wrep_session_end(&n->session);
	n->resumes_ms = world.now_ms + ms;
}

static void stop_node(struct node *n)
{
	wrep_flock_leader_reset(&n->leads, 0);
	HASH_CLEAR(hh, n->claims.by_ticket);
	wrep_flock_table_clear(&n->claims.local);
}

static struct wrep_flock_log describe_log(void *ctx)
{
	return world.log;
}

static void start_node(struct node *n)
{
	n->term = n->leader = n->resumes_ms = n->doubt = 0;
	for (unsigned i = 0; i < FILES; i++)
		n->writings[i].is_restarted = true;
	n->session = (struct wrep_session){.wire = {post, n}, .id = below(1u << 30) << 20};
	n->sessions = (struct wrep_sessions){0};
	n->leads = (struct wrep_flock_leader){.sessions = &n->sessions,
					      .log = describe_log,
					      .history = &n->history,
					      .lease_ms = LEASE_MS};
	n->claims = (struct wrep_flock_claims){.session = &n->session,
					       .history = &n->history,
					       .lease_ms = LEASE_MS,
					       .ticket = n->session.id,
					       .changed = changed,
					       .ctx = n};
	memset(&n->history, 0, sizeof n->history);
	memset(n->locks, 0, sizeof n->locks);
}

static void receive(struct node *n, uint64_t from, const struct wrep_message *m)
{
	enum wrep_session_event event;
	unsigned slot = 0;

	if (wrep_message_is_for_leader(m)) {
		if (n->sessions.term && wrep_sessions_receive(&n->sessions, from, m, clock_of(n),
							      &slot) == WREP_SESSION_MESSAGE)
			wrep_flock_leader_receive(&n->leads, slot, m, clock_of(n));
		return;
	}
	event = wrep_session_receive(&n->session, from, m, clock_of(n));
	if (event == WREP_SESSION_BROKEN)
		begin_session(n);
	else if (event == WREP_SESSION_MESSAGE)
		wrep_flock_claims_receive(&n->claims, m, clock_of(n));
}

static void step_node(struct node *n)
{
	for (unsigned i = 0; i < NODES; i++) {
		struct link *link = &n->from[i];

		while (link->head != link->tail &&
		       link->queue[link->head % QUEUE].due_ms <= world.now_ms) {
			const struct wrep_message m = link->queue[link->head++ % QUEUE].message;

			receive(n, i + 1, &m);
		}
	}
	if (n->term < world.term && is_reachable(n))
		learn_view(n);
	if (n->resumes_ms && world.now_ms >= n->resumes_ms && is_reachable(n)) {
		learn_view(n);
		world.resumptions++;
	}
	if (world.now_ms % 50)
		return;
	wrep_session_tick(&n->session, clock_of(n));
	wrep_flock_claims_tick(&n->claims, clock_of(n));
	if (n->sessions.term) {
		wrep_sessions_tick(&n->sessions, members, NODES, clock_of(n));
		wrep_flock_leader_tick(&n->leads, members, NODES, clock_of(n));
	}
}

/* ---- the world ----------------------------------------------------------------------------------- */

static bool believes(const struct node *n, const struct wrep_flock_claim *c)
{
	return c->state == WREP_FLOCK_HELD && !wrep_flock_claim_is_lost(&n->claims, c, clock_of(n));
}

static void check_exclusion(void)
{
	for (unsigned i = 0; i < NODES * CLAIMS; i++) {
		struct node *n = &world.nodes[i / CLAIMS];
		const struct wrep_flock_claim *a = &n->locks[i % CLAIMS];

		if (a->is_exclusive && believes(n, a))
			*writing_of(n, a) =
				(struct writing){.ms = world.now_ms, .term = a->held.term};
		for (unsigned k = 0; k < NODES * CLAIMS && believes(n, a); k++) {
			struct node *m = &world.nodes[k / CLAIMS];
			const struct wrep_flock_claim *b = &m->locks[k % CLAIMS];
			const bool conflicts = k != i && a->file == b->file &&
					       (a->is_exclusive || b->is_exclusive) &&
					       (m != n || !(a->file & WREP_FLOCK_RANGES)) &&
					       (m == n || !(a->is_local || b->is_local));

			m->had_rival[k % CLAIMS] |= conflicts;
			if (conflicts && believes(m, b) && n != world.deposed && m != world.deposed)
				fail_msg("two holders: seed %lu at %lu ms", world.seed,
					 world.now_ms);
		}
	}
}

static void run_ms(unsigned ms)
{
	for (unsigned i = 0; i < ms; i += STEP_MS) {
		world.now_ms += STEP_MS;
		for (struct node *n = world.nodes; n < world.nodes + NODES; n++)
			if (runs(n))
				step_node(n);
		check_exclusion();
	}
}

/* The voters know the new term from their votes on. */
static void elect(struct node *leader, struct node *voter)
{
	if (leader == voter || !runs(leader) || !runs(voter) || !is_reachable(leader) ||
	    !is_reachable(voter))
		return;
	world.previous_term = world.term;
	world.term += 2; /* one election has failed */
	world.leader = leader->id;
	learn_view(leader);
	learn_view(voter);
}

static int tear_down(void **state)
{
	for (struct node *n = world.nodes; n < world.nodes + NODES; n++)
		stop_node(n);
	return 0;
}

static void begin_world(uint64_t seed)
{
	memset(&world, 0, sizeof world);
	world.seed = world.random = seed;
	world.log.members_index = 1;
	for (unsigned i = 0; i < NODES; i++) {
		world.nodes[i].id = i + 1;
		world.nodes[i].clock_offset_ms = 1 + below(1000000);
		world.nodes[i].clock_permille = 980 + below(40);
		start_node(&world.nodes[i]);
	}
	elect(&world.nodes[0], &world.nodes[1]);
	run_ms(500);
}

static int set_up(void **state)
{
	begin_world(1);
	return 0;
}

enum { SHARED = 0, EXCLUSIVE = 1, TRY = 2, LOCAL = 4, RANGES = 8, RAISE = 16 };

/* Locks have the numbers 0 to 8: three on each node. */
static struct node *node_of(unsigned lock)
{
	return &world.nodes[lock / CLAIMS];
}

static struct wrep_flock_claim *claim_of(unsigned lock)
{
	return &node_of(lock)->locks[lock % CLAIMS];
}

static int result_of(unsigned lock)
{
	return node_of(lock)->results[lock % CLAIMS];
}

/* A holder waits for its commits before it gives up or changes a lock that it still has. */
static void finish_commits(unsigned lock)
{
	if (claim_of(lock)->state == WREP_FLOCK_HELD && claim_of(lock)->is_exclusive)
		writing_of(node_of(lock), claim_of(lock))->ms = 0;
}

static void ask(unsigned lock, uint64_t file, unsigned how)
{
	struct wrep_flock_claim *c = claim_of(lock);

	finish_commits(lock);
	c->file = file;
	c->is_exclusive = how & EXCLUSIVE;
	c->is_try = how & TRY;
	c->is_local = how & LOCAL;
	c->is_raise = how & RAISE;
	node_of(lock)->results[lock % CLAIMS] = NO_RESULT;
	wrep_flock_claims_ask(&node_of(lock)->claims, c, clock_of(node_of(lock)));
}

static int ask_and_wait(unsigned lock, unsigned how)
{
	ask(lock, how & RANGES ? 7 | WREP_FLOCK_RANGES : 7, how);
	run_ms(400);
	return result_of(lock);
}

static void release(unsigned lock)
{
	finish_commits(lock);
	wrep_flock_claims_release(&node_of(lock)->claims, claim_of(lock), clock_of(node_of(lock)));
}

static void lower(unsigned lock)
{
	finish_commits(lock);
	wrep_flock_claims_lower(&node_of(lock)->claims, claim_of(lock), clock_of(node_of(lock)));
}

/* ---- cases --------------------------------------------------------------------------------------- */

static void shared_locks_coexist_and_pass_a_waiting_exclusive_one(void **state)
{
	assert_int_equal(ask_and_wait(0, SHARED), 0);
	assert_int_equal(ask_and_wait(3, EXCLUSIVE), NO_RESULT);
	assert_int_equal(ask_and_wait(6, SHARED | TRY), 0);
	assert_int_equal(ask_and_wait(7, EXCLUSIVE | TRY), -EAGAIN);
	release(0);
	release(6);
	run_ms(400);
	assert_int_equal(result_of(3), 0);
}

static void conversion_goes_before_those_who_wait(void **state)
{
	assert_int_equal(ask_and_wait(3, SHARED), 0);
	assert_int_equal(ask_and_wait(6, EXCLUSIVE), NO_RESULT);
	assert_int_equal(ask_and_wait(3, EXCLUSIVE | TRY), 0);
	assert_int_equal(ask_and_wait(0, SHARED), NO_RESULT);
	assert_int_equal(ask_and_wait(3, SHARED), 0);
	assert_int_equal(result_of(0), 0);
	assert_int_equal(result_of(6), NO_RESULT);
}

static void try_that_overtakes_the_release_is_granted(void **state)
{
	for (unsigned i = 0; i < 50; i++) {
		assert_int_equal(ask_and_wait(i % 2 ? 3 : 6, EXCLUSIVE | TRY), 0);
		release(i % 2 ? 3 : 6);
	}
}

static void local_try_waits_only_for_a_lock_that_may_be_leaving(void **state)
{
	ask(0, 7, EXCLUSIVE | LOCAL);
	assert_int_equal(result_of(0), 0);
	ask(1, 7, SHARED | TRY | LOCAL);
	assert_int_equal(result_of(1), -EAGAIN);
	claim_of(0)->leaving_until_ms = UINT64_MAX;
	assert_int_equal(ask_and_wait(1, SHARED | TRY | LOCAL), -EAGAIN);
	ask(1, 7, SHARED | TRY | LOCAL);
	release(0);
	assert_int_equal(result_of(1), 0);
}

static void adopted_lock_excludes_other_nodes_or_is_lost(void **state)
{
	ask(3, 70, EXCLUSIVE | LOCAL);
	ask(4, 70, EXCLUSIVE | LOCAL);
	ask(6, 71, EXCLUSIVE | LOCAL);
	wrep_flock_claims_adopt(&node_of(3)->claims, 70, 7, clock_of(node_of(3)));
	run_ms(2 * LEASE_MS);
	assert_true(believes(node_of(3), claim_of(3)));
	wrep_flock_claims_adopt(&node_of(6)->claims, 71, 7, clock_of(node_of(6)));
	claim_of(6)->is_exclusive = claim_of(3)->is_exclusive =
		false; /* both believe for a moment */
	run_ms(400);
	assert_int_equal(result_of(6), -EIO);
	assert_int_equal(result_of(4), NO_RESULT);
	release(3);
	run_ms(400);
	assert_int_equal(result_of(4), 0);
}

/* Node 2 succeeds node 1 in the next term, and only leaders write. */
static void succeed_sole_writer(struct node *voter)
{
	for (struct node *n = world.nodes; n < world.nodes + NODES; n++)
		n->claims.is_sole_writer = true;
	world.previous_term = world.term++;
	world.leader = 2;
	learn_view(node_of(3));
	learn_view(voter);
	node_of(3)->sessions.deposed_writer = 1;
	run_ms(600);
}

static void take_lock_of_lost_sole_writer(void)
{
	assert_int_equal(ask_and_wait(0, EXCLUSIVE), 0);
	node_of(0)->cut_until_ms = UINT64_MAX;
	world.deposed = node_of(0);
	succeed_sole_writer(node_of(6));
	assert_int_equal(ask_and_wait(3, EXCLUSIVE | TRY), 0);
	assert_true(claim_of(3)->doubt > 0);
	release(3);
	node_of(0)->cut_until_ms = 0;
}

static void lock_of_a_lost_sole_writer_ends_with_the_election(void **state)
{
	take_lock_of_lost_sole_writer();
	run_ms(400);
	assert_int_equal(result_of(0), -EIO);
}

static void sole_writer_that_leads_again_does_not_keep_a_lock_that_another_had(void **state)
{
	take_lock_of_lost_sole_writer();
	elect(node_of(0), node_of(6));
	assert_int_equal(result_of(0), -EIO);
}

static void sole_writer_that_answers_keeps_its_lock(void **state)
{
	assert_int_equal(ask_and_wait(0, EXCLUSIVE), 0);
	succeed_sole_writer(node_of(6));
	assert_int_equal(ask_and_wait(3, EXCLUSIVE | TRY), -EAGAIN);
}

static void sole_writer_that_ends_after_its_report_loses_its_lock(void **state)
{
	struct rlog_contact contacts[NODES] = {members[0], members[1], members[2]};
	struct node *leader = node_of(3);

	sole_writer_that_answers_keeps_its_lock(state);
	node_of(0)->cut_until_ms = UINT64_MAX;
	world.deposed = node_of(0);
	contacts[0].is_gone = true;
	wrep_sessions_tick(&leader->sessions, contacts, NODES, clock_of(leader));
	wrep_flock_leader_tick(&leader->leads, contacts, NODES, clock_of(leader));
	assert_int_equal(ask_and_wait(3, EXCLUSIVE | TRY), 0);
}

static void silent_follower_of_a_sole_writer_keeps_its_lease(void **state)
{
	assert_int_equal(ask_and_wait(6, EXCLUSIVE), 0);
	node_of(6)->cut_until_ms = UINT64_MAX;
	succeed_sole_writer(node_of(0));
	assert_int_equal(ask_and_wait(3, EXCLUSIVE), NO_RESULT);
}

static void lock_outlives_its_leader_and_a_silent_holder_loses_it(void **state)
{
	assert_int_equal(ask_and_wait(3, EXCLUSIVE), 0);
	assert_int_equal(ask_and_wait(6, EXCLUSIVE), NO_RESULT);
	world.nodes[0].cut_until_ms = UINT64_MAX;
	run_ms(2000);
	elect(&world.nodes[2], &world.nodes[1]);
	run_ms(3 * LEASE_MS);
	assert_true(believes(node_of(3), claim_of(3)));
	world.nodes[0].cut_until_ms = 0;
	node_of(3)->paused_until_ms = UINT64_MAX;
	run_ms(LEASE_MS + 500);
	assert_int_equal(result_of(6), 0);
	assert_false(believes(node_of(3), claim_of(3)));
}

/* Lock 3 is cut off, and lock 0 on the leader succeeds it. Returns the doubt of that grant. */
static uint64_t succeed_silent_holder(unsigned how, bool resumes)
{
	assert_int_equal(ask_and_wait(3, how), 0);
	node_of(3)->cut_until_ms = UINT64_MAX;
	if (resumes)
		step_down(node_of(0), 100);
	assert_int_equal(ask_and_wait(0, how), NO_RESULT);
	run_ms(LEASE_MS + 500);
	assert_int_equal(result_of(0), 0);
	release(0);
	release(3);
	node_of(3)->cut_until_ms = 0;
	run_ms(1000);
	return claim_of(0)->doubt;
}

static void leader_that_resumes_its_term_repeats_no_doubt(void **state)
{
	uint64_t last = 0;

	for (unsigned i = 0; i < 4; i++) {
		const uint64_t doubt = succeed_silent_holder(EXCLUSIVE | (i < 2 ? 0 : RANGES), i);

		assert_true(doubt > last);
		last = doubt;
	}
}

/* Its commit may be in the leader's log, and the new daemon knows nothing of the lock. */
static void holder_that_restarts_within_its_lease_leaves_a_doubt(void **state)
{
	uint64_t last = 0;

	for (unsigned resumes = 0; resumes < 2; resumes++) {
		assert_int_equal(ask_and_wait(3, EXCLUSIVE), 0);
		if (resumes)
			step_down(node_of(0), 100);
		stop_node(node_of(3));
		start_node(node_of(3));
		run_ms(1000);
		assert_int_equal(ask_and_wait(6, EXCLUSIVE), 0);
		assert_true(claim_of(6)->doubt > last);
		last = claim_of(6)->doubt;
		release(6);
	}
}

static void only_an_unlock_whose_commit_has_failed_leaves_a_doubt(void **state)
{
	assert_int_equal(ask_and_wait(3, EXCLUSIVE), 0);
	release(3);
	assert_int_equal(ask_and_wait(6, EXCLUSIVE), 0);
	assert_int_equal(claim_of(6)->doubt, 0);
	claim_of(6)->has_failed_commit = true;
	release(6);
	assert_int_equal(ask_and_wait(3, EXCLUSIVE), 0);
	assert_true(claim_of(3)->doubt > 0);
	const uint64_t doubt = claim_of(3)->doubt;

	release(3);
	assert_int_equal(ask_and_wait(6, EXCLUSIVE), 0);
	release(6);
	assert_int_equal(ask_and_wait(3, EXCLUSIVE), 0);
	assert_int_equal(claim_of(3)->doubt, doubt);
}

static void doubt_of_a_failed_unlock_outlives_the_term(void **state)
{
	assert_int_equal(ask_and_wait(6, EXCLUSIVE), 0);
	claim_of(6)->has_failed_commit = true;
	release(6);
	run_ms(100);
	elect(node_of(0), node_of(3));
	assert_int_equal(ask_and_wait(3, EXCLUSIVE), 0);
	assert_true(claim_of(3)->doubt > 0);
}

static void range_lease_conflicts_only_with_those_of_other_nodes(void **state)
{
	assert_int_equal(ask_and_wait(3, RANGES | EXCLUSIVE), 0);
	assert_int_equal(ask_and_wait(4, RANGES | EXCLUSIVE | TRY), 0);
	assert_int_equal(ask_and_wait(0, EXCLUSIVE | TRY), 0);
	assert_int_equal(ask_and_wait(6, RANGES | SHARED), NO_RESULT);
	lower(3);
	run_ms(400);
	assert_int_equal(result_of(6), NO_RESULT);
	lower(4);
	run_ms(400);
	assert_int_equal(result_of(6), 0);
	assert_int_equal(ask_and_wait(1, RANGES | EXCLUSIVE | TRY), -EAGAIN);
}

static void second_node_that_waits_to_raise_a_range_lease_is_denied(void **state)
{
	assert_int_equal(ask_and_wait(3, RANGES | SHARED), 0);
	assert_int_equal(ask_and_wait(6, RANGES | SHARED), 0);
	assert_int_equal(ask_and_wait(4, RANGES | EXCLUSIVE | RAISE), NO_RESULT);
	assert_int_equal(ask_and_wait(7, RANGES | EXCLUSIVE | RAISE), -EAGAIN);
	assert_int_equal(ask_and_wait(8, RANGES | EXCLUSIVE), NO_RESULT);
	release(6);
	run_ms(400);
	assert_int_equal(result_of(4), 0);
}

static void try_without_a_leader_fails(void **state)
{
	world.nodes[0].paused_until_ms = UINT64_MAX;
	ask(3, 7, EXCLUSIVE | TRY);
	run_ms(2 * LEASE_MS);
	assert_int_equal(result_of(3), -ENOLCK);
}

/* Locks 3 to 5 are on the node that lags. With `is_unlocking` the first waits for its last commit; else it catches up. */
static void assert_one_wait_for_a_lagging_node(bool is_unlocking)
{
	const uint64_t began_ms = clock_of(node_of(3));

	assert_int_equal(ask_and_wait(3, EXCLUSIVE), 0);
	assert_int_equal(ask_and_wait(4, EXCLUSIVE), NO_RESULT);
	assert_int_equal(ask_and_wait(6, EXCLUSIVE), NO_RESULT);
	ask(5, 8, EXCLUSIVE);
	node_of(3)->session.lag_ms = LEASE_MS;
	if (is_unlocking)
		claim_of(3)->committing_ms = began_ms;
	else
		claim_of(3)->catching_up_ms = began_ms;
	run_ms(LEASE_MS * 3 / 4);
	assert_int_equal(result_of(3), is_unlocking ? -EIO : -ENOLCK);
	assert_int_equal(result_of(4), -ENOLCK);
	assert_true(believes(node_of(5), claim_of(5)));
	assert_int_equal(result_of(6), 0);
}

static void node_that_cannot_catch_up_withdraws_all_its_requests(void **state)
{
	assert_one_wait_for_a_lagging_node(false);
}

static void node_that_cannot_unlock_withdraws_all_its_requests(void **state)
{
	assert_one_wait_for_a_lagging_node(true);
}

static void other_requests_of_a_stalled_holder_do_not_extend_its_lease(void **state)
{
	assert_int_equal(ask_and_wait(3, EXCLUSIVE), 0);
	node_of(3)->session.stalled_ms = LEASE_MS / 2;
	assert_int_equal(ask_and_wait(6, EXCLUSIVE), NO_RESULT);
	run_ms(LEASE_MS / 2);
	ask(4, 8, EXCLUSIVE);
	node_of(3)->paused_until_ms = UINT64_MAX;
	run_ms(LEASE_MS * 6 / 10);
	assert_int_equal(result_of(6), 0);
}

static void reclaim(unsigned lock)
{
	wrep_flock_claims_reclaim(&node_of(lock)->claims, claim_of(lock), clock_of(node_of(lock)));
}

/* Lock 3 is away for three terms. The leader of the second grants `rival` for a moment, unless that is -1. */
static bool is_regained(unsigned how, int rival, bool restarts)
{
	tear_down(NULL);
	begin_world(1);
	assert_int_equal(ask_and_wait(3, how), 0);
	node_of(3)->cut_until_ms = UINT64_MAX;
	elect(&world.nodes[2], &world.nodes[0]);
	ask(7, 8, EXCLUSIVE);
	run_ms(2 * LEASE_MS);
	if (rival >= 0)
		assert_int_equal(ask_and_wait(6, (unsigned)rival), 0);
	release(6);
	elect(&world.nodes[0], &world.nodes[2]);
	if (restarts) {
		stop_node(&world.nodes[2]);
		start_node(&world.nodes[2]);
	}
	reclaim(3);
	run_ms(3 * LEASE_MS);
	node_of(3)->cut_until_ms = 0;
	run_ms(2 * LEASE_MS);
	assert_false(claim_of(3)->is_reclaim);
	return believes(node_of(3), claim_of(3));
}

static void lock_is_regained_only_if_every_leader_vouches(void **state)
{
	assert_true(is_regained(EXCLUSIVE, -1, false));
	assert_true(is_regained(SHARED, SHARED, false));
	assert_true(is_regained(RANGES | EXCLUSIVE, EXCLUSIVE, false));
	assert_false(is_regained(EXCLUSIVE, SHARED, false));
	assert_false(is_regained(SHARED, EXCLUSIVE, false));
	assert_false(is_regained(EXCLUSIVE, -1, true));
}

static void leader_grants_nothing_before_its_first_commit(void **state)
{
	elect(&world.nodes[2], &world.nodes[0]);
	world.nodes[2].sessions.is_behind = true;
	assert_int_equal(ask_and_wait(3, EXCLUSIVE), NO_RESULT);
	world.nodes[2].sessions.is_behind = false;
	run_ms(400);
	assert_int_equal(result_of(3), 0);
}

/* The first node goes on as a leader that is cut off. */
static void fail_over(void)
{
	world.nodes[0].cut_until_ms = UINT64_MAX;
	elect(&world.nodes[2], &world.nodes[1]);
}

static void after_a_failover_only_a_lock_that_may_conflict_waits(void **state)
{
	ask(0, 8, EXCLUSIVE);
	ask(2, 7, EXCLUSIVE);
	release(2);
	run_ms(LEASE_MS);
	fail_over();
	assert_int_equal(ask_and_wait(1, EXCLUSIVE), NO_RESULT);
	ask(4, 8, SHARED);
	ask(5, 9, EXCLUSIVE);
	assert_int_equal(ask_and_wait(3, SHARED | TRY), 0);
	assert_int_equal(result_of(4), NO_RESULT);
	assert_int_equal(result_of(5), NO_RESULT);
}

static void first_lock_ever_does_not_wait_after_a_failover(void **state)
{
	fail_over();
	assert_int_equal(ask_and_wait(3, SHARED), 0);
}

static void shared_lock_waits_if_the_only_witness_was_restarted(void **state)
{
	world.nodes[2].cut_until_ms = world.now_ms + 400;
	assert_int_equal(ask_and_wait(0, EXCLUSIVE), 0);
	stop_node(&world.nodes[1]);
	start_node(&world.nodes[1]);
	fail_over();
	assert_int_equal(ask_and_wait(3, SHARED), NO_RESULT);
}

static void shared_lock_waits_if_the_members_have_changed(void **state)
{
	world.log.members_index++;
	fail_over();
	assert_int_equal(ask_and_wait(3, SHARED), NO_RESULT);
}

/* Every node delivers the entry that makes a local file the replicated file `id`. */
static void replicate(uint64_t id)
{
	for (struct node *n = world.nodes; n < world.nodes + NODES; n++)
		wrep_flock_leader_expect_adoption(&n->leads, id, clock_of(n));
}

static void shared_lock_waits_for_an_unannounced_adopted_lock(void **state)
{
	replicate(8);
	run_ms(4 * LEASE_MS);
	ask(0, 70, EXCLUSIVE | LOCAL);
	replicate(7);
	fail_over();
	wrep_flock_claims_adopt(&node_of(0)->claims, 70, 7, clock_of(node_of(0)));
	ask(4, 8, SHARED);
	assert_int_equal(ask_and_wait(3, SHARED), NO_RESULT);
	assert_true(believes(node_of(0), claim_of(0)));
	assert_int_equal(result_of(4), 0);
	run_ms(LEASE_MS);
	assert_int_equal(result_of(0), -EIO);
	assert_int_equal(result_of(3), 0);
}

static void file_that_is_replicated_after_a_failover_gets_no_early_lock(void **state)
{
	fail_over();
	run_ms(400);
	replicate(7);
	assert_int_equal(ask_and_wait(3, SHARED), NO_RESULT);
}

static void try_is_not_denied_for_a_grant_that_may_still_fail(void **state)
{
	world.nodes[1].cut_until_ms = world.nodes[2].cut_until_ms = world.now_ms + 2000;
	ask(0, 7, EXCLUSIVE | TRY);
	ask(1, 7, EXCLUSIVE | TRY);
	run_ms(2000);
	assert_int_equal(result_of(0), NO_RESULT);
	assert_int_equal(result_of(1), NO_RESULT);
	run_ms(500);
	assert_int_equal(result_of(0), 0);
	assert_int_equal(result_of(1), -EAGAIN);
}

static void grant_names_the_read_index(void **state)
{
	world.log.read_index = UINT64_C(1) << 40;
	assert_int_equal(ask_and_wait(3, SHARED), 0);
	assert_int_equal(claim_of(3)->read_index, world.log.read_index);
	release(3);
	assert_int_equal(claim_of(3)->read_index, 0);
}

/* The file has become a database, whose new locks hold within the node. */
static void rival_of_a_lock_that_may_be_regained_asks_the_leader(void **state) UNCHECKED
{
	static struct wrep_flocks all;
	static struct wrep_file file;
	struct wrep_flock lost = {.claim = {.file = 7, .state = WREP_FLOCK_LOST, .held = {1, 1}},
				  .number = 70,
				  .file = &file};
	struct wrep_flock rival = {.number = 70, .file = &file};

	TAILQ_INIT(&all.all);
	TAILQ_INSERT_TAIL(&all.all, &lost, link);
	wrep_flock_choose_scope(&all, &rival);
	assert_false(rival.claim.is_local);
	assert_int_equal(rival.claim.file, 7);
	lost.claim.held.serial = 0;
	wrep_flock_choose_scope(&all, &rival);
	assert_true(rival.claim.is_local);
	TAILQ_REMOVE(&all.all, &lost, link);
}

/* ---- seeds --------------------------------------------------------------------------------------- */

static void act_at_random(void)
{
	const unsigned lock = (unsigned)below((uint64_t)NODES * CLAIMS);
	const struct wrep_flock_claim *c = claim_of(lock);

	if (!runs(node_of(lock)))
		return;
	if (world.follows_commits && c->state == WREP_FLOCK_HELD && !is_reachable(node_of(lock)))
		return; /* it waits for a commit */
	if (c->state == WREP_FLOCK_NONE && world.has_few_writers)
		ask(lock, 1 + below(8), below(4) ? SHARED | TRY : EXCLUSIVE | TRY);
	else if (c->state == WREP_FLOCK_NONE)
		ask(lock, (1 + below(2)) | (world.has_ranges ? WREP_FLOCK_RANGES : 0),
		    (unsigned)below(4));
	else if (world.has_ranges && believes(node_of(lock), c) && !below(12))
		lower(lock);
	else if (!world.has_ranges && believes(node_of(lock), c) && !below(12))
		ask(lock, c->file, (unsigned)below(4));
	else if (!below(c->state == WREP_FLOCK_HELD ? 8 : 30))
		release(lock);
}

static void disturb(bool is_harsh)
{
	struct node *n = &world.nodes[below(NODES)];
	const uint64_t until_ms = world.now_ms + below(3 * (uint64_t)LEASE_MS);

	switch (is_harsh ? below(8) : 0) {
	case 1:
		n->cut_until_ms = until_ms;
		break;
	case 2:
		n->paused_until_ms = until_ms;
		break;
	case 3:
		stop_node(n);
		start_node(n);
		if (world.leader == n->id)
			n->term = world.term; /* it does not lead in this term again */
		break;
	case 4:
	case 5:
		n = &world.nodes[world.leader - 1];
		if (n->sessions.term && runs(n))
			step_down(n, 1 + below(LEASE_MS));
		break;
	default:
		elect(n, &world.nodes[below(NODES)]);
	}
}

/* Without faults, everybody gets a turn, and then nothing is left and nothing is sent. */
static void check_progress(void)
{
	unsigned messages;

	world.loss_permille = 0;
	for (struct node *n = world.nodes; n < world.nodes + NODES; n++)
		n->paused_until_ms = n->cut_until_ms = 0;
	if (!world.nodes[world.leader - 1].sessions.term)
		elect(&world.nodes[0], &world.nodes[1]);
	for (unsigned lock = 0; lock < NODES * CLAIMS; lock++) {
		release(lock);
		ask(lock, 1, EXCLUSIVE);
	}
	for (unsigned round = 0; round < 30; round++) {
		run_ms(200);
		for (unsigned lock = 0; lock < NODES * CLAIMS; lock++)
			if (claim_of(lock)->state == WREP_FLOCK_HELD)
				release(lock);
	}
	messages = world.messages;
	run_ms(1000);
	for (unsigned lock = 0; lock < NODES * CLAIMS; lock++)
		if (result_of(lock) != 0)
			fail_msg("lock %u got no turn: seed %lu", lock, world.seed);
	if (world.nodes[world.leader - 1].leads.table.files || world.messages != messages)
		fail_msg("the leader has locks left: seed %lu", world.seed);
}

/* Returns how many locks were lost. */
static unsigned run_seeds(unsigned count, bool is_harsh, bool has_ranges)
{
	unsigned grants = 0, losses = 0;

	for (uint64_t seed = 1; seed <= count; seed++) {
		tear_down(NULL);
		begin_world(seed);
		world.has_ranges = has_ranges;
		world.loss_permille = (unsigned)below(is_harsh ? 50 : 10);
		for (unsigned i = 0; i < 1000; i++) {
			act_at_random();
			if (!below(40))
				disturb(is_harsh);
			run_ms(50);
		}
		losses += world.losses;
		grants += world.grants;
		check_progress();
	}
	assert_true(grants > 10 * count);
	return losses;
}

static void no_lock_is_lost_to_elections_and_lost_messages(void **state)
{
	assert_int_equal(run_seeds(ROUNDS(8, 30), false, false), 0);
	assert_int_equal(run_seeds(ROUNDS(4, 10), false, true), 0);
}

static void no_two_nodes_believe_in_conflicting_locks(void **state)
{
	assert_true(run_seeds(ROUNDS(30, 150), true, false) > 0);
	assert_true(run_seeds(ROUNDS(10, 40), true, true) > 0);
}

static void next_exclusive_holder_fences_each_late_commit(void **state)
{
	const unsigned count = ROUNDS(30, 300);
	unsigned fences = 0, resumptions = 0;

	for (uint64_t seed = 1; seed <= count; seed++) {
		tear_down(NULL);
		begin_world(seed);
		world.follows_commits = true;
		world.has_ranges = seed % 2;
		world.loss_permille = (unsigned)below(50);
		for (unsigned i = 0; i < 3000; i++) {
			act_at_random();
			if (!below(80))
				disturb(true);
			else if (!below(80)) /* an election would begin a new series of doubts */
				world.nodes[below(NODES)].cut_until_ms =
					world.now_ms + LEASE_MS + 500;
			run_ms(50);
		}
		fences += world.fences;
		resumptions += world.resumptions;
		check_progress();
	}
	assert_true(fences > count && resumptions > count);
}

static void reclaim_all(void)
{
	for (unsigned lock = 0; lock < NODES * CLAIMS; lock++)
		if (runs(node_of(lock)) && claim_of(lock)->state == WREP_FLOCK_LOST &&
		    claim_of(lock)->held.serial)
			reclaim(lock);
}

static void no_lock_is_regained_after_a_rival(void **state)
{
	const unsigned count = ROUNDS(20, 100);
	unsigned returns = 0;

	for (uint64_t seed = 1; seed <= count; seed++) {
		tear_down(NULL);
		begin_world(seed);
		world.has_ranges = seed % 4 == 0;
		world.loss_permille = (unsigned)below(50);
		for (unsigned i = 0; i < 2000; i++) {
			if (!below(1 + seed % 10))
				act_at_random();
			if (!below(40))
				disturb(true);
			reclaim_all();
			run_ms(50);
		}
		returns += world.returns;
		check_progress();
	}
	assert_true(returns > count / 2);
}

static void early_shared_locks_meet_no_exclusive_one(void **state)
{
	const unsigned count = ROUNDS(20, 100);
	unsigned early = 0;

	for (uint64_t seed = 1; seed <= count; seed++) {
		tear_down(NULL);
		begin_world(seed);
		world.has_few_writers = true;
		world.loss_permille = (unsigned)below(50);
		for (unsigned i = 0; i < 1000; i++) {
			const struct wrep_flock_table *t =
				&world.nodes[world.leader - 1].leads.table;
			const unsigned grants = world.grants;

			act_at_random();
			act_at_random();
			if (!below(100)) {
				world.nodes[world.leader - 1].cut_until_ms =
					world.now_ms + below(LEASE_MS);
				elect(&world.nodes[world.leader % NODES],
				      &world.nodes[(world.leader + 1) % NODES]);
			} else if (!below(200)) {
				disturb(true);
			}
			reclaim_all();
			run_ms(50);
			early += t->is_frozen && t->shareable && world.grants > grants;
		}
		check_progress();
	}
	assert_true(early > count);
}

int main(void)
{
#define flock_test(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		flock_test(shared_locks_coexist_and_pass_a_waiting_exclusive_one),
		flock_test(conversion_goes_before_those_who_wait),
		flock_test(try_that_overtakes_the_release_is_granted),
		flock_test(local_try_waits_only_for_a_lock_that_may_be_leaving),
		flock_test(adopted_lock_excludes_other_nodes_or_is_lost),
		flock_test(lock_outlives_its_leader_and_a_silent_holder_loses_it),
		flock_test(leader_that_resumes_its_term_repeats_no_doubt),
		flock_test(holder_that_restarts_within_its_lease_leaves_a_doubt),
		flock_test(only_an_unlock_whose_commit_has_failed_leaves_a_doubt),
		flock_test(doubt_of_a_failed_unlock_outlives_the_term),
		flock_test(range_lease_conflicts_only_with_those_of_other_nodes),
		flock_test(second_node_that_waits_to_raise_a_range_lease_is_denied),
		flock_test(try_without_a_leader_fails),
		flock_test(lock_of_a_lost_sole_writer_ends_with_the_election),
		flock_test(sole_writer_that_leads_again_does_not_keep_a_lock_that_another_had),
		flock_test(sole_writer_that_answers_keeps_its_lock),
		flock_test(sole_writer_that_ends_after_its_report_loses_its_lock),
		flock_test(silent_follower_of_a_sole_writer_keeps_its_lease),
		flock_test(node_that_cannot_catch_up_withdraws_all_its_requests),
		flock_test(node_that_cannot_unlock_withdraws_all_its_requests),
		flock_test(other_requests_of_a_stalled_holder_do_not_extend_its_lease),
		flock_test(lock_is_regained_only_if_every_leader_vouches),
		flock_test(leader_grants_nothing_before_its_first_commit),
		flock_test(after_a_failover_only_a_lock_that_may_conflict_waits),
		flock_test(first_lock_ever_does_not_wait_after_a_failover),
		flock_test(shared_lock_waits_if_the_only_witness_was_restarted),
		flock_test(shared_lock_waits_if_the_members_have_changed),
		flock_test(shared_lock_waits_for_an_unannounced_adopted_lock),
		flock_test(file_that_is_replicated_after_a_failover_gets_no_early_lock),
		flock_test(try_is_not_denied_for_a_grant_that_may_still_fail),
		flock_test(grant_names_the_read_index),
		flock_test(rival_of_a_lock_that_may_be_regained_asks_the_leader),
		flock_test(early_shared_locks_meet_no_exclusive_one),
		flock_test(no_lock_is_regained_after_a_rival),
		flock_test(no_lock_is_lost_to_elections_and_lost_messages),
		flock_test(no_two_nodes_believe_in_conflicting_locks),
		flock_test(next_exclusive_holder_fences_each_late_commit),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
