/* The pure rules of delegations: three nodes' claims and the leader's table, over channels that delay and lose messages,
 * under changes of leader. The test stands in for delegation.c, the applier and the applications. */
#include <errno.h>
#include <string.h>
#include "../rig/random.h"
#include "delegation/claims.h"
#include "delegation/table.h"

enum { NODES = 3, FILES = 3, QUEUE = 512, TIMEOUT_MS = 500, NEVER_MS = 1 << 30 };
enum { WRITABLE = WREP_USE_DATABASE | WREP_USE_WRITABLE };

struct channel {
	struct rlog_note notes[QUEUE];
	unsigned first, count;
};

struct application {
	enum { CLOSED, OPENING, OPEN } state;
	uint64_t missed; /* the last commit of another node that did not wait for this one */
	unsigned commits;
};

struct node {
	uint64_t id;
	bool is_cut, is_dead;
	bool is_stuck;	 /* its applier does nothing */
	bool is_lagging; /* nothing is delivered */
	uint8_t reason;	 /* of its witness; 0: it renews nothing */
	struct wrep_session session;
	struct wrep_claims claims;
	struct application files[FILES + 1];
	struct channel inbox[NODES + 1];
};

static struct node nodes[NODES + 1]; /* by ID */
static struct wrep_sessions sessions;
static struct wrep_table table;
static uint64_t now_ms, leader, last_index, last_commit[FILES + 1];
static unsigned loss_per_mille, messages;

#define EACH_NODE(n) for (struct node * (n) = nodes + 1; (n) <= nodes + NODES; (n)++)

static void post(void *ctx, uint64_t to, const struct wrep_message *m)
{
	const struct node *from = ctx;
	struct channel *c = &nodes[to].inbox[from->id];

	messages += m->kind == WREP_MSG_REPORT || m->kind == WREP_MSG_VERDICT;
	if (to != from->id &&
	    (from->is_cut || nodes[to].is_cut || random_below(1000) < loss_per_mille))
		return;
	check(c->count < QUEUE);
	wrep_message_encode(m, &c->notes[(c->first + c->count++) % QUEUE]);
}

static void begin_session(struct node *n)
{
	wrep_session_begin(&n->session, leader, sessions.term);
	wrep_claims_doubt_readers(&n->claims);
	wrep_claims_report_all(&n->claims);
	wrep_session_ready(&n->session);
}

static void tick_leader(void)
{
	struct rlog_contact members[NODES];

	EACH_NODE(n)
		members[n->id - 1] = (struct rlog_contact){.id = n->id,
							   .role = RLOG_VOTER,
							   .connected = !n->is_cut,
							   .is_gone = n->is_dead};
	wrep_table_forget(&table, wrep_sessions_tick(&sessions, members, NODES, now_ms));
	wrep_table_tick(&table, last_index);
	wrep_table_review(&table);
}

static void elect(uint64_t id, unsigned timeout_ms)
{
	wrep_table_clear(&table);
	leader = table.self = id;
	sessions = (struct wrep_sessions){.wire = {post, &nodes[id]},
					  .term = sessions.term + 1,
					  .timeout_ms = timeout_ms};
	tick_leader();
	EACH_NODE(n)
		begin_session(n);
}

static void receive(struct node *n, uint64_t from)
{
	struct channel *c = &n->inbox[from];
	enum wrep_session_event event;
	struct wrep_message m;
	unsigned slot = 0;

	check(wrep_message_decode(&c->notes[c->first], &m));
	c->first = (c->first + 1) % QUEUE;
	c->count--;
	if (!wrep_message_is_for_leader(&m)) {
		event = wrep_session_receive(&n->session, from, &m, now_ms);
		if (event == WREP_SESSION_BROKEN)
			begin_session(n);
		else if (event == WREP_SESSION_MESSAGE && m.kind == WREP_MSG_VERDICT)
			wrep_claims_verdict(&n->claims, &m);
	} else if (n->id == leader) {
		event = wrep_sessions_receive(&sessions, from, &m, now_ms, &slot);
		if (event == WREP_SESSION_BROKEN)
			wrep_table_forget(&table, 1u << slot);
		else if (event == WREP_SESSION_MESSAGE && m.kind == WREP_MSG_REPORT)
			wrep_table_report(&table, slot, &m);
		else if (event == WREP_SESSION_MESSAGE && m.kind == WREP_MSG_READY)
			wrep_table_review(&table);
	}
}

static void renew(struct node *n)
{
	bool is_blocked;
	uint64_t file;

	while ((file = wrep_claims_next_unrenewed(&n->claims, &is_blocked)))
		if (n->reason)
			wrep_claims_renew(&n->claims, file, n->reason);
}

/* One millisecond. A message arrives, and a node applies the log, with a chance of `percent`. */
static void advance(unsigned percent)
{
	now_ms++;
	EACH_NODE(n) {
		n->claims.now_ms = now_ms;
		if (random_below(100) < percent && !n->is_lagging)
			n->claims.delivering = n->claims.delivered = last_index;
	}
	table.now_ms = now_ms;
	table.delivered = nodes[leader].claims.delivered;
	EACH_NODE(n) {
		for (uint64_t from = 1; from <= NODES; from++)
			while (n->inbox[from].count && random_below(100) < percent)
				receive(n, from);
		wrep_session_tick(&n->session, now_ms);
		wrep_claims_tick(&n->claims);
		while (wrep_claims_next_changed(&n->claims))
			continue;
		renew(n);
		for (uint64_t file = 1; file <= FILES && !n->is_stuck; file++)
			if (wrep_claims_step(&n->claims, file, false).state ==
				    WREP_CLAIM_RELEASING &&
			    random_below(100) < percent)
				wrep_claims_release(&n->claims, file);
	}
	if (now_ms % RLOG_TICK_MS == 0)
		tick_leader();
}

static void wait_ms(unsigned ms)
{
	while (ms--)
		advance(100);
}

static void begin(unsigned timeout_ms)
{
	memset(nodes, 0, sizeof nodes);
	memset(last_commit, 0, sizeof last_commit);
	now_ms = 1000;
	last_index = FILES;
	loss_per_mille = 0;
	table = (struct wrep_table){.sessions = &sessions};
	wrep_table_init(&table);
	EACH_NODE(n) {
		n->id = (uint64_t)(n - nodes);
		n->session = (struct wrep_session){.wire = {post, n}, .id = n->id << 32};
		n->claims = (struct wrep_claims){.session = &n->session,
						 .timeout_ms = timeout_ms,
						 .may_hold = true,
						 .is_fresh = true};
	}
	elect(1, timeout_ms);
	wait_ms(5);
}

static int end(void **state)
{
	wrep_table_clear(&table);
	EACH_NODE(n)
		wrep_claims_clear(&n->claims);
	return 0;
}

static bool holds(uint64_t node, uint64_t file)
{
	return wrep_claims_state(&nodes[node].claims, file) >= WREP_CLAIM_HELD;
}

/* ---- applications -------------------------------------------------------------------------------- */

static void begin_open(struct node *n, uint64_t file)
{
	wrep_claims_use(&n->claims, file, WRITABLE);
	n->files[file].state = OPENING;
}

static bool finish_open(struct node *n, uint64_t file)
{
	if (wrep_claims_open_waits(&n->claims, file))
		return false;
	wrep_claims_opened(&n->claims, file, WRITABLE, true);
	wrep_claims_unuse(&n->claims, file);
	n->files[file].state = OPEN;
	return true;
}

static void open_now(uint64_t node, uint64_t file)
{
	begin_open(&nodes[node], file);
	while (!finish_open(&nodes[node], file))
		advance(100);
}

static void close_file(struct node *n, uint64_t file)
{
	if (n->files[file].state == OPEN)
		wrep_claims_closed(&n->claims, file);
	else if (n->files[file].state == OPENING)
		wrep_claims_unuse(&n->claims, file);
	n->files[file].state = CLOSED;
}

static bool waits_for(const struct node *writer, uint64_t file, uint64_t reader)
{
	uint64_t readers[RLOG_MEMBERS_MAX];
	const int count = wrep_claims_readers(&writer->claims, file, readers);

	for (int i = 0; i < count; i++)
		if (readers[i] == reader)
			return true;
	return count < 0;
}

static void try_to_write(struct node *n, uint64_t file)
{
	if (!holds(n->id, file)) {
		wrep_claims_wish(&n->claims, file, WREP_WISH_REQUEST);
		return;
	}
	check(n->claims.delivered >= last_commit[file]);
	n->claims.delivering = n->claims.delivered = last_commit[file] = ++last_index;
	wrep_claims_committed(&n->claims, file);
	n->files[file].commits++;
	EACH_NODE(other) {
		if (other == n || waits_for(n, file, other->id))
			continue;
		check(other->files[file].state != OPEN);
		other->files[file].missed = last_index;
	}
}

static void act(struct node *n, uint64_t file)
{
	struct application *a = &n->files[file];
	const unsigned choice = random_below(100);

	if (a->state == CLOSED && choice < 5)
		begin_open(n, file);
	else if (a->state == OPENING && finish_open(n, file))
		check(n->claims.delivered >= a->missed);
	else if (a->state != CLOSED && choice < 2)
		close_file(n, file);
	else if (a->state == OPEN && choice < 20)
		try_to_write(n, file);
}

/* ---- tests --------------------------------------------------------------------------------------- */

static void run_round(void)
{
	const unsigned percent = 20 + random_below(80);

	begin(NEVER_MS);
	loss_per_mille = random_below(3) * 10;
	for (unsigned ms = 0; ms < 3000; ms++) {
		if (!random_below(500))
			elect(1 + random_below(NODES), NEVER_MS);
		advance(percent);
		for (uint64_t file = 1; file <= FILES; file++) {
			check(holds(1, file) + holds(2, file) + holds(3, file) <= 1);
			EACH_NODE(n)
				act(n, file);
		}
	}
	loss_per_mille = 0;
	EACH_NODE(n)
		for (uint64_t file = 1; file <= FILES; file++)
			close_file(n, file);
	wait_ms(3000);
	check(!table.entries);
	EACH_NODE(n)
		check(!n->claims.by_id && !n->claims.held);
	end(NULL);
}

static void one_holder_at_a_time_and_no_reader_misses_a_commit(void **state)
{
	for (int round = 0; round < ROUNDS(20, 100); round++) {
		random_round(round);
		run_round();
	}
}

static void lone_opener_takes_the_delegation_from_a_node_that_has_closed(void **state)
{
	begin(TIMEOUT_MS);
	open_now(2, 1);
	assert_true(holds(2, 1));
	close_file(&nodes[2], 1);
	open_now(3, 1);
	assert_true(holds(3, 1));
	open_now(2, 1);
	wait_ms(100);
	assert_true(holds(3, 1));
}

static void opener_is_alone_although_the_kernel_reports_the_last_close_late(void **state)
{
	begin(TIMEOUT_MS);
	open_now(2, 1);
	wrep_claims_closing(&nodes[2].claims, 1);
	begin_open(&nodes[3], 1);
	wait_ms(20);
	assert_false(finish_open(&nodes[3], 1));
	close_file(&nodes[2], 1);
	wait_ms(20);
	assert_true(finish_open(&nodes[3], 1) && holds(3, 1));

	wrep_claims_closing(&nodes[3].claims, 1); /* a child closes its copy of the descriptor */
	begin_open(&nodes[1], 1);
	wait_ms(200);
	assert_true(finish_open(&nodes[1], 1) && holds(3, 1));
}

static void holder_commits_without_a_message(void **state)
{
	begin(TIMEOUT_MS);
	open_now(2, 1);
	wait_ms(5);
	messages = 0;
	for (int i = 0; i < 1000; i++) {
		try_to_write(&nodes[2], 1);
		advance(100);
	}
	assert_int_equal(nodes[2].files[1].commits, 1000);
	assert_int_equal(messages, 0);
}

static void writers_that_never_pause_take_turns(void **state)
{
	begin(TIMEOUT_MS);
	EACH_NODE(n)
		open_now(n->id, 1);
	for (int i = 0; i < 3000; i++) {
		EACH_NODE(n)
			try_to_write(n, 1);
		advance(100);
	}
	EACH_NODE(n)
		assert_in_range(n->files[1].commits, 800, 1200);
}

static void wish(uint64_t node, enum wrep_wish kind)
{
	wrep_claims_wish(&nodes[node].claims, 1, kind);
}

/* Node 2 commits, pauses, and begins a transaction that is expected to write. Then node 3 asks. */
static void recall_from_expected_writer(unsigned pause_ms)
{
	begin(TIMEOUT_MS);
	open_now(2, 1);
	open_now(3, 1);
	try_to_write(&nodes[2], 1);
	wait_ms(pause_ms);
	wish(2, WREP_WISH_EXPECTED);
	wish(3, WREP_WISH_REQUEST);
	wait_ms(5);
	assert_true(holds(2, 1) && wrep_claims_status(&nodes[2].claims, 1).is_recalled);
}

static void expected_writer_keeps_it_until_it_ends(void **state)
{
	recall_from_expected_writer(100);
	wish(2, WREP_WISH_ENDED);
	wait_ms(1);
	assert_false(holds(2, 1));
}

static void expected_writers_that_never_commit_starve_nobody(void **state)
{
	recall_from_expected_writer(100);
	for (int i = 0; i < 20; i++) {
		wish(2, WREP_WISH_EXPECTED);
		wait_ms(1);
	}
	assert_true(holds(3, 1));
}

static bool keeps_after_commit(unsigned pause_ms, bool another_waits)
{
	bool keeps;

	recall_from_expected_writer(pause_ms);
	if (another_waits)
		wish(2, WREP_WISH_REQUEST);
	try_to_write(&nodes[2], 1);
	wait_ms(1);
	keeps = holds(2, 1);
	end(NULL);
	return keeps;
}

static void lone_writer_that_pauses_gets_no_quantum(void **state)
{
	assert_false(keeps_after_commit(7, false));
	assert_true(keeps_after_commit(7, true));
	assert_true(keeps_after_commit(0, false));
}

/* Each of its lock calls fails at once, as beside a long transaction. */
static void writer_that_retries_once_a_second_is_not_starved(void **state)
{
	begin(TIMEOUT_MS);
	open_now(1, 1);
	open_now(2, 1);
	for (int i = 0; i < 3500 && !nodes[2].files[1].commits; i++) {
		try_to_write(&nodes[1], 1);
		if (i % 1000 == 0) {
			try_to_write(&nodes[2], 1);
			wish(2, holds(2, 1) ? WREP_WISH_SERVED : WREP_WISH_FAILED);
		}
		advance(100);
	}
	assert_int_equal(nodes[2].files[1].commits, 1);
	assert_in_range(nodes[1].files[1].commits, 2500, 3000);
}

static void silent_holder_loses_it_and_learns_that_when_it_is_back(void **state)
{
	begin(TIMEOUT_MS);
	open_now(2, 1);
	open_now(3, 1);
	nodes[2].is_cut = true;
	wait_ms(TIMEOUT_MS / 2);
	assert_false(holds(3, 1));
	wait_ms(TIMEOUT_MS);
	assert_true(holds(3, 1));
	nodes[2].is_cut = false;
	wait_ms(200);
	assert_false(holds(2, 1));
	assert_true(holds(3, 1));
}

/* Node 2 holds the file, and cannot release it. */
static void begin_with_stuck_holder(uint8_t reason)
{
	begin(TIMEOUT_MS);
	wait_ms(RLOG_TICK_MS);
	open_now(2, 1);
	open_now(3, 1);
	nodes[2].is_stuck = true;
	nodes[2].reason = reason;
}

/* Node 3 tries every `pause_ms`. Returns how long it has waited, at most `limit_ms`. */
static unsigned wait_for_turn(unsigned pause_ms, unsigned limit_ms)
{
	unsigned ms = 0;

	for (; ms < limit_ms && !holds(3, 1); ms++) {
		if (ms % pause_ms == 0)
			wrep_claims_wish(&nodes[3].claims, 1, WREP_WISH_REQUEST);
		advance(100);
	}
	return ms;
}

/* Its own writer would otherwise overtake the open transaction of a healthy node. */
static void leader_that_hears_no_majority_takes_nothing_away(void **state)
{
	begin_with_stuck_holder(WREP_REPORT_KEEPS);
	open_now(1, 1);
	nodes[1].is_cut = true;
	for (unsigned ms = 0; ms < 2 * TIMEOUT_MS; ms++) {
		wrep_claims_wish(&nodes[1].claims, 1, WREP_WISH_REQUEST);
		advance(100);
		assert_false(holds(1, 1));
	}
	nodes[1].is_cut = false;
	nodes[2].is_cut = true;
	assert_in_range(wait_for_turn(10, 9999), 1, 2 * TIMEOUT_MS);
}

static void stuck_holder_loses_it_and_asks_again_only_when_it_has_caught_up(void **state)
{
	begin_with_stuck_holder(0);
	wait_for_turn(10, TIMEOUT_MS);
	assert_true(wrep_claims_status(&nodes[3].claims, 1).is_holder_silent);
	assert_in_range(wait_for_turn(10, 9999), 1, TIMEOUT_MS / 2);
	try_to_write(&nodes[3], 1);
	for (unsigned ms = 0; ms < 1000; ms++) {
		wrep_claims_wish(&nodes[2].claims, 1, WREP_WISH_REQUEST);
		advance(100);
		assert_true(holds(3, 1) && !holds(2, 1));
	}
	nodes[2].is_stuck = false;
	wait_ms(40);
	assert_true(holds(2, 1));
}

static void stuck_holder_loses_it_to_a_writer_that_waits_only_for_moments(void **state)
{
	begin_with_stuck_holder(0);
	assert_in_range(wait_for_turn(3000, 9999), 3000, 3100);
}

static void withdrawn_recall_that_was_answered_does_not_count_against_the_next(void **state)
{
	begin_with_stuck_holder(0);
	wait_for_turn(100, 200);
	wait_ms(400);
	nodes[2].is_stuck = false;
	wait_ms(2000);
	nodes[2].is_stuck = true;
	assert_in_range(wait_for_turn(10, 9999), TIMEOUT_MS, 2 * TIMEOUT_MS);
}

/* A transaction that began now would lose the delegation before its first renewal. */
static void holder_that_recovers_just_before_the_revocation_admits_no_writer(void **state)
{
	begin_with_stuck_holder(0);
	wait_for_turn(10, TIMEOUT_MS);
	wrep_claims_committed(&nodes[2].claims, 1);
	assert_int_equal(wrep_claims_step(&nodes[2].claims, 1, false).state, WREP_CLAIM_RELEASING);
}

static void open_transaction_keeps_it_although_its_node_lags(void **state)
{
	begin_with_stuck_holder(WREP_REPORT_KEEPS);
	nodes[2].is_lagging = true;
	last_index++;
	assert_int_equal(wait_for_turn(10, 9999), 9999);
	assert_false(wrep_claims_status(&nodes[3].claims, 1).is_holder_silent);
}

static void commit_keeps_it_only_while_its_node_keeps_up(void **state)
{
	begin_with_stuck_holder(WREP_REPORT_COMMITS);
	for (unsigned i = 0; i < 10; i++, last_index++)
		assert_int_equal(wait_for_turn(10, 300), 300);
	nodes[2].is_lagging = true;
	assert_in_range(wait_for_turn(10, 9999), TIMEOUT_MS, 2 * TIMEOUT_MS);
}

static void holder_whose_disk_is_known_to_hang_forfeits_it_at_once(void **state)
{
	begin_with_stuck_holder(0);
	nodes[2].claims.stalls = true;
	assert_in_range(wait_for_turn(10, 9999), 1, 10);
}

static void dead_holder_loses_it_at_once(void **state)
{
	begin(TIMEOUT_MS);
	open_now(2, 1);
	open_now(3, 1);
	nodes[2].is_cut = nodes[2].is_dead = true;
	wait_ms(2 * RLOG_TICK_MS);
	assert_true(holds(3, 1));
}

static void new_leader_moves_no_delegation(void **state)
{
	begin(TIMEOUT_MS);
	open_now(1, 1);
	open_now(2, 1);
	elect(2, TIMEOUT_MS);
	for (int i = 0; i < 2 * TIMEOUT_MS; i++) {
		advance(100);
		assert_int_equal(wrep_claims_state(&nodes[1].claims, 1), WREP_CLAIM_HELD);
	}
}

static void holder_waits_for_a_reader_that_no_leader_has_told_of(void **state)
{
	begin(TIMEOUT_MS);
	open_now(1, 1);
	nodes[3].is_cut = true;
	elect(2, TIMEOUT_MS);
	begin_open(&nodes[2], 1);
	for (uint64_t id = 1; !finish_open(&nodes[2], 1); id = 3 - id) {
		wait_ms(TIMEOUT_MS / 4);
		elect(id, TIMEOUT_MS);
	}
	assert_true(waits_for(&nodes[1], 1, 2) && waits_for(&nodes[1], 1, 3));
	wait_ms(2 * TIMEOUT_MS);
	assert_true(waits_for(&nodes[1], 1, 2) && !waits_for(&nodes[1], 1, 3));
}

static void creator_keeps_it_although_another_node_opens_first(void **state)
{
	begin(TIMEOUT_MS);
	wrep_table_created(&table, 1);
	begin_open(&nodes[3], 1);
	wait_ms(20);
	assert_false(finish_open(&nodes[3], 1));
	wrep_claims_created(&nodes[2].claims, 1, false);
	open_now(2, 1);
	wait_ms(200);
	assert_true(finish_open(&nodes[3], 1));
	assert_true(holds(2, 1) && !holds(3, 1) && waits_for(&nodes[2], 1, 3));
}

/* Node 2 creates the file as SQLite does, and node 3 begins to open it before the creator's own open. */
static void create_and_race(uint64_t file)
{
	wrep_table_created(&table, file);
	wrep_claims_created(&nodes[2].claims, file, true);
	begin_open(&nodes[3], file);
	wait_ms(20);
	open_now(2, file);
	wait_ms(20);
	assert_false(finish_open(&nodes[3], file));
}

static void opens_wait_for_the_creators_first_commit_or_close(void **state)
{
	begin(TIMEOUT_MS);
	create_and_race(1);
	try_to_write(&nodes[2], 1);
	wait_ms(20);
	assert_true(finish_open(&nodes[3], 1) && holds(2, 1));
	assert_true(nodes[3].claims.delivered >= last_commit[1]);

	create_and_race(2);
	begin_open(&nodes[1], 2); /* a lone opener would wait for the delegation too */
	close_file(&nodes[2], 2);
	wait_ms(20);
	assert_true(finish_open(&nodes[3], 2));
}

static void idle_creator_delays_opens_only_briefly(void **state)
{
	begin(TIMEOUT_MS);
	create_and_race(1);
	wait_ms(TIMEOUT_MS / 4);
	assert_true(finish_open(&nodes[3], 1) && waits_for(&nodes[2], 1, 3));
	assert_int_equal(nodes[3].claims.opens_given_up, 0);
}

static void malformed_messages_are_refused(void **state)
{
	const struct wrep_message m = {.kind = WREP_MSG_VERDICT, .reader_count = 2};
	struct wrep_message out;
	struct rlog_note note;

	wrep_message_encode(&m, &note);
	assert_true(wrep_message_decode(&note, &out));
	while (note.len--)
		assert_false(wrep_message_decode(&note, &out));
	wrep_message_encode(&m, &note);
	note.bytes[2] = RLOG_MEMBERS_MAX + 1;
	note.len += 8 * (RLOG_MEMBERS_MAX - 1);
	assert_false(wrep_message_decode(&note, &out));
}

/* Node 3 has lost file 1 to node 2, which has not asked for it. */
static void cut_holder_off(void)
{
	begin(TIMEOUT_MS);
	open_now(3, 1);
	open_now(2, 1);
	nodes[3].is_cut = true;
	wait_ms(2 * TIMEOUT_MS);
	nodes[3].is_cut = false;
	wait_ms(TIMEOUT_MS);
	check(holds(2, 1) && !holds(3, 1));
}

static void late_commit_is_refused_once_the_next_holder_writes(void **state)
{
	cut_holder_off();
	nodes[2].is_stuck = true;
	nodes[2].reason = WREP_REPORT_KEEPS;
	check(wrep_table_admit(&table, 3, 1) == -EAGAIN);
	wait_ms(TIMEOUT_MS);
	check(wrep_table_admit(&table, 3, 1) == -EROFS);
	check(wrep_table_admit(&table, 2, 1) == 0);
}

static void late_commit_follows_an_idle_holder_and_precedes_the_next(void **state)
{
	cut_holder_off();
	check(wrep_table_admit(&table, 3, 1) == -EAGAIN);
	wait_ms(10);
	check(wrep_table_admit(&table, 3, 1) == 0 && !holds(2, 1));
	wrep_table_appended(&table, 1, last_index + 1);
	wrep_claims_wish(&nodes[2].claims, 1, WREP_WISH_REQUEST);
	wait_ms(100);
	check(wrep_claims_state(&nodes[2].claims, 1) == WREP_CLAIM_GRANTED);
	last_index++;
	wait_ms(10);
	check(holds(2, 1));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(one_holder_at_a_time_and_no_reader_misses_a_commit),
		cmocka_unit_test_teardown(
			lone_opener_takes_the_delegation_from_a_node_that_has_closed, end),
		cmocka_unit_test_teardown(
			opener_is_alone_although_the_kernel_reports_the_last_close_late, end),
		cmocka_unit_test_teardown(holder_commits_without_a_message, end),
		cmocka_unit_test_teardown(writers_that_never_pause_take_turns, end),
		cmocka_unit_test_teardown(writer_that_retries_once_a_second_is_not_starved, end),
		cmocka_unit_test_teardown(silent_holder_loses_it_and_learns_that_when_it_is_back,
					  end),
		cmocka_unit_test_teardown(
			stuck_holder_loses_it_and_asks_again_only_when_it_has_caught_up, end),
		cmocka_unit_test_teardown(
			stuck_holder_loses_it_to_a_writer_that_waits_only_for_moments, end),
		cmocka_unit_test_teardown(
			withdrawn_recall_that_was_answered_does_not_count_against_the_next, end),
		cmocka_unit_test_teardown(
			holder_that_recovers_just_before_the_revocation_admits_no_writer, end),
		cmocka_unit_test_teardown(open_transaction_keeps_it_although_its_node_lags, end),
		cmocka_unit_test_teardown(commit_keeps_it_only_while_its_node_keeps_up, end),
		cmocka_unit_test_teardown(holder_whose_disk_is_known_to_hang_forfeits_it_at_once,
					  end),
		cmocka_unit_test_teardown(leader_that_hears_no_majority_takes_nothing_away, end),
		cmocka_unit_test_teardown(dead_holder_loses_it_at_once, end),
		cmocka_unit_test_teardown(new_leader_moves_no_delegation, end),
		cmocka_unit_test_teardown(holder_waits_for_a_reader_that_no_leader_has_told_of,
					  end),
		cmocka_unit_test_teardown(creator_keeps_it_although_another_node_opens_first, end),
		cmocka_unit_test_teardown(opens_wait_for_the_creators_first_commit_or_close, end),
		cmocka_unit_test_teardown(idle_creator_delays_opens_only_briefly, end),
		cmocka_unit_test_teardown(late_commit_is_refused_once_the_next_holder_writes, end),
		cmocka_unit_test_teardown(late_commit_follows_an_idle_holder_and_precedes_the_next,
					  end),
		cmocka_unit_test_teardown(expected_writer_keeps_it_until_it_ends, end),
		cmocka_unit_test_teardown(expected_writers_that_never_commit_starve_nobody, end),
		cmocka_unit_test(lone_writer_that_pauses_gets_no_quantum),
		cmocka_unit_test(malformed_messages_are_refused),
	};

	random_begin();
	return cmocka_run_group_tests(tests, NULL, NULL);
}
