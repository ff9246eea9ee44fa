/* Messages that no node of the cluster sends: they change nothing, and stop nobody. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "../rig/random.h"
#include "../rig/server_rig.h"
#include "wire/message.h"

enum { ELECTION_MS = 500, ROUNDS = 60, STEPS = 400, INDEXES = 2048 };

static const uint64_t terms[] = {UINT64_MAX, UINT64_MAX - 1, (uint64_t)1 << 63, (uint64_t)1 << 40};

/* One of each type with that term. */
static void send_all(struct rig *r, uint64_t term)
{
	for (enum rlog_message_type type = RLOG_MSG_APPEND; type <= RLOG_MSG_NEEDS_STATE; type++) {
		struct rlog_message m = {.type = type, .needs = RLOG_FORMAT_OLDEST};

		if (type == RLOG_MSG_APPEND)
			m.append.term = term;
		else if (type == RLOG_MSG_APPEND_RESULT)
			m.append_result.term = term;
		else if (type == RLOG_MSG_VOTE)
			m.vote = (struct raft_request_vote){.term = term, .candidate_id = THIRD};
		else if (type == RLOG_MSG_VOTE_RESULT)
			m.vote_result.term = term;
		else if (type == RLOG_MSG_TIMEOUT_NOW)
			m.timeout_now.term = term;
		else
			m.needs_state.term = term;
		rlog_server_receive(r->server, THIRD, "node3:1", &m);
		turns(r); /* fails when the server has stopped */
	}
}

static void check_unmoved(struct rig *r)
{
	const uint64_t before = r->server->raft.current_term;

	for (unsigned i = 0; i < sizeof(terms) / sizeof(terms[0]); i++)
		send_all(r, terms[i]);
	assert_int_equal(r->server->raft.current_term, before);
}

static void follower_ignores_terms_that_cannot_be(void **state)
{
	struct rig *r = rig_new();

	(void)state;
	send_entries(r, 1, 1, 1, 1, 3, 4);
	check_unmoved(r);
	send_entries(r, 2, 4, 1, 2, 1, 5); /* and takes the next that can */
	assert_int_equal(r->server->raft.current_term, 2);
	rig_free(r);
}

static struct rig *leader(void)
{
	struct rig *r = rig_new();

	r->lives[OTHER] = r->lives[THIRD] = true;
	send_entries(r, 1, 1, 1, 1, 3, 4);
	lead(r);
	pass(r, 2 * ELECTION_MS);
	return r;
}

static void leader_ignores_terms_that_cannot_be(void **state)
{
	struct rig *r = leader();

	(void)state;
	check_unmoved(r);
	assert_true(rlog_server_leads(r->server));
	rig_free(r);
}

static void many_terms_that_can_be_lead_nowhere_near_the_last(void **state)
{
	struct rig *r = rig_new();
	struct rlog_message m = {.type = RLOG_MSG_VOTE, .needs = RLOG_FORMAT_OLDEST};

	(void)state;
	m.vote.candidate_id = THIRD;
	for (unsigned i = 0; i < 1000; i++) {
		m.vote.term = r->server->raft.current_term + ((uint64_t)1 << 35);
		rlog_server_receive(r->server, THIRD, "node3:1", &m);
		turns(r);
	}
	assert_true(r->server->raft.current_term < (uint64_t)1 << 37);
	rig_free(r);
}

static void leader_stays_when_another_claims_its_term(void **state)
{
	struct rig *r = leader();
	const uint64_t term = r->server->raft.current_term, last = rlog_log_last(r->log);

	(void)state;
	send_entries(r, term, last, term, term, 3, last + 3);
	assert_true(rlog_server_leads(r->server));
	assert_int_equal(rlog_log_last(r->log), last);
	rig_free(r);
}

static void follower_keeps_to_the_first_leader_of_a_term(void **state)
{
	struct rig *r = rig_new();
	struct rlog_message m = {.type = RLOG_MSG_APPEND, .needs = RLOG_FORMAT_OLDEST};

	(void)state;
	send_entries(r, 5, 1, 1, 5, 3, 2);
	m.append.term = 5;
	m.append.prev_index = 2;
	m.append.prev_term = 5;
	m.append.leader_commit = 4;
	rlog_server_receive(r->server, THIRD, "node3:1", &m);
	turns(r);
	assert_int_equal(r->server->raft.follower_state.current_leader.id, OTHER);
	assert_int_equal(r->server->raft.commit_index, 2);
	m.append.term = 6; /* of the next term it may be the leader */
	rlog_server_receive(r->server, THIRD, "node3:1", &m);
	turns(r);
	assert_int_equal(r->server->raft.follower_state.current_leader.id, THIRD);
	rig_free(r);
}

static void what_contradicts_the_committed_is_refused_and_the_node_goes_on(void **state)
{
	struct rig *r = rig_new();

	(void)state;
	send_entries(r, 1, 1, 1, 1, 3, 4);
	send_entries(r, 3, 2, 2, 3, 1, 4); /* the entry in front of it */
	send_entries(r, 3, 2, 1, 3, 2, 4); /* and the entries themselves */
	assert_int_equal(r->server->raft.current_term, 1);
	assert_int_equal(rlog_server_term_of(r->server, 3), 1);
	send_entries(r, 3, 4, 1, 3, 1, 5);
	assert_int_equal(r->server->raft.commit_index, 5);
	rig_free(r);
}

static void commits_are_defended_after_a_restart(void **state)
{
	struct rig *r = rig_new();

	(void)state;
	send_entries(r, 1, 1, 1, 1, 4, 4);
	stop(r);
	start(r);
	send_entries(r, 3, 3, 1, 3, 1, 4);
	assert_int_equal(rlog_server_term_of(r->server, 4), 1);
	assert_int_equal(r->server->raft.commit_index, 4);
	stop(r);
	start(r);
	assert_true(rlog_log_is_contradicted(r->log));
	send_entries(r, 3, 4, 1, 3, 1, 5); /* entry 5 was not committed */
	assert_int_equal(rlog_server_term_of(r->server, 5), 3);
	assert_false(rlog_log_is_contradicted(r->log));
	rig_free(r);
}

static void term_that_was_used_twice_is_found_by_the_payload(void **state)
{
	struct rig *r = rig_new();
	struct rlog_message m = {.type = RLOG_MSG_APPEND,
				 .needs = RLOG_FORMAT_OLDEST,
				 .append = {.term = 2, .prev_index = 4, .prev_term = 1}};

	(void)state;
	send_entries(r, 1, 1, 1, 1, 3, 4);
	m.append.prev_hash = rlog_server_hash_of(r->server, 3, 1);
	rlog_server_receive(r->server, OTHER, "node2:1", &m);
	send_entries(r, 2, 4, 1, 2, 1, 5);
	assert_int_equal(rlog_log_last(r->log), 4);
	assert_true(rlog_log_is_contradicted(r->log));
	rig_free(r);
}

static void deposed_leader_with_other_entries_contradicts_nothing(void **state)
{
	struct rig *r = rig_new();

	(void)state;
	send_entries(r, 3, 1, 1, 3, 3, 4);
	send_entries(r, 2, 1, 1, 2, 5, 1);
	assert_int_equal(r->server->refusals.count, 0);
	rig_free(r);
}

static bool understands_nothing_new(void *ctx, const struct rlog_buf *buf)
{
	(void)ctx;
	return buf->data[0] < 5; /* send_entries() writes the index there */
}

static void entry_that_nobody_could_deliver_is_not_stored(void **state)
{
	struct rig *r = rig_new();

	(void)state;
	r->server->cb.understands = understands_nothing_new;
	send_entries(r, 1, 1, 1, 1, 3, 4);
	send_entries(r, 1, 4, 1, 1, 1, 5);
	assert_int_equal(rlog_log_last(r->log), 4);
	rig_free(r);
}

/* ---- anything, from anybody ----------------------------------------------------------------- */

/* Now and then far off, mostly near `around`. */
static uint64_t near(uint64_t around)
{
	static const uint64_t odd[] =
		{0, 1, UINT32_MAX, (uint64_t)1 << 36, RLOG_INDEX_MAX, INT64_MAX, UINT64_MAX};

	if (random_below(12) == 0)
		return odd[random_below(sizeof odd / sizeof odd[0])];
	return around + random_below(5) - 2;
}

static struct rlog_buf *some_membership(void)
{
	struct raft_configuration conf;
	struct raft_buffer encoded;
	struct rlog_buf *buf;

	raft_configuration_init(&conf);
	for (unsigned i = 0, count = 1 + random_below(5); i < count; i++) {
		char address[16];

		snprintf(address, sizeof address, "node%u:1", random_below(7));
		raft_configuration_add(&conf, 1 + random_below(6), address, (int)random_below(3));
	}
	assert_int_equal(raft_configuration_encode(&conf, &encoded), 0);
	raft_configuration_close(&conf);
	buf = rlog_buf_new(encoded.len);
	memcpy(buf->data, encoded.base, encoded.len);
	raft_free(encoded.base);
	return buf;
}

static void some_entries(struct rlog_message *m)
{
	uint64_t term = m->append.prev_term;

	m->append.count = random_below(3) == 0 ? 0 : random_below(6);
	m->append.records = calloc(m->append.count + 1, sizeof *m->append.records);
	for (unsigned i = 0; i < m->append.count; i++) {
		struct rlog_record *rec = &m->append.records[i];

		term = random_below(4) == 0 ? near(m->append.term) : term;
		rec->term = term;
		rec->type = random_below(8) == 0   ? RAFT_CHANGE
			    : random_below(8) == 0 ? RAFT_BARRIER
						   : RAFT_COMMAND;
		rec->buf = rec->type == RAFT_CHANGE ? some_membership()
						    : rlog_buf_new(1 + random_below(64));
	}
}

static void some_message(const struct rig *r, uint64_t from, struct rlog_message *m)
{
	const uint64_t term = near(r->server->raft.current_term + random_below(2));
	const uint64_t index = near(rlog_log_last(r->log));
	const uint64_t index_term =
		random_below(2) ? rlog_server_term_of(r->server, index) : near(term);

	memset(m, 0, sizeof *m);
	m->type = RLOG_MSG_APPEND + random_below(RLOG_MSG_NEEDS_STATE - RLOG_MSG_APPEND + 1);
	m->reads = RLOG_FORMAT_OLDEST - 1 + random_below(4);
	m->needs = random_below(30) == 0 ? RLOG_FORMAT_OLDEST - 4 + random_below(9)
					 : RLOG_FORMAT_OLDEST;
	if (m->type == RLOG_MSG_APPEND) {
		m->append.term = term;
		m->append.prev_index = index;
		m->append.prev_term = index_term;
		m->append.leader_commit = near(index);
		some_entries(m);
	} else if (m->type == RLOG_MSG_APPEND_RESULT) {
		m->append_result = (struct raft_append_entries_result){
			.term = term,
			.rejected = random_below(2) ? 0 : near(index),
			.last_log_index = near(index),
			.version = 2,
		};
	} else if (m->type == RLOG_MSG_VOTE) {
		m->vote =
			(struct raft_request_vote){.term = term,
						   .candidate_id = random_below(9) ? from : near(3),
						   .last_log_index = index,
						   .last_log_term = index_term,
						   .disrupt_leader = random_below(2),
						   .pre_vote = random_below(2),
						   .version = 2};
	} else if (m->type == RLOG_MSG_VOTE_RESULT) {
		m->vote_result = (struct raft_request_vote_result){.term = term,
								   .vote_granted = random_below(2),
								   .pre_vote = random_below(2),
								   .version = 2};
	} else if (m->type == RLOG_MSG_TIMEOUT_NOW) {
		m->timeout_now = (struct raft_timeout_now){.term = term,
							   .last_log_index = index,
							   .last_log_term = index_term};
	} else {
		m->needs_state.term = term;
		m->needs_state.index = index;
		m->needs_state.index_term = index_term;
	}
}

/* One of the messages that pass libraft by. */
static void some_forwarding(const struct rig *r, struct rlog_message *m)
{
	const uint64_t term = random_below(4) ? r->server->raft.current_term : near(2);
	const uint64_t index = near(rlog_log_last(r->log));

	*m = (struct rlog_message){.type = RLOG_MSG_FORWARD + random_below(4),
				   .reads = RLOG_FORMAT_LEVEL};
	if (m->type == RLOG_MSG_FORWARD)
		m->forward = (struct rlog_forward){
			.term = term,
			.stream = random_below(3),
			.sequence = near(2),
			.first = near(1),
			.format = RLOG_FORMAT_OLDEST - 6 + random_below(9),
			.buf = random_below(4) ? rlog_buf_new(0) : NULL,
		};
	else if (m->type == RLOG_MSG_FORWARD_RESULT)
		m->forward_result = (struct rlog_forward_result){term, r->server->stream, near(1), 0,
								 random_below(5)};
	else if (m->type == RLOG_MSG_SYNC)
		m->question = (struct rlog_question){term, random_below(3), near(1)};
	else
		m->committed = (struct rlog_committed){term, index, near(index), r->server->stream,
						       near(1), near(index)};
}

/* What a leader of some term would send next; so logs grow, and there is something to lose. */
static void next_entries(const struct rig *r, struct rlog_message *m)
{
	const uint64_t last = rlog_log_last(r->log);

	*m = (struct rlog_message){.type = RLOG_MSG_APPEND, .needs = RLOG_FORMAT_OLDEST};
	m->append.term = r->server->raft.current_term + (random_below(20) == 0);
	m->append.prev_index = last;
	m->append.prev_term = rlog_server_term_of(r->server, last);
	some_entries(m);
	m->append.leader_commit = last + random_below(m->append.count + 1);
}

/* The vote that a candidate has asked for. */
static void vote(const struct rig *r, struct rlog_message *m)
{
	const bool pre_vote = r->server->raft.candidate_state.in_pre_vote;

	*m = (struct rlog_message){.type = RLOG_MSG_VOTE_RESULT};
	m->vote_result =
		(struct raft_request_vote_result){.term = r->server->raft.current_term + pre_vote,
						  .vote_granted = true,
						  .pre_vote = pre_vote,
						  .version = 2};
}

/* As bytes, and back; false: no connection would hand it on. */
static bool over_the_wire(struct rlog_message *m)
{
	struct rlog_frame *f = rlog_frame_new(m);
	struct rlog_frame_header h;
	size_t len = 0;
	uint8_t *bytes;
	int rv;

	rlog_message_clear(m);
	assert_non_null(f);
	bytes = malloc(f->bytes);
	for (unsigned i = 0; i < f->iov_count; len += f->iov[i++].iov_len)
		memcpy(bytes + len, f->iov[i].iov_base, f->iov[i].iov_len);
	rv = rlog_frame_header_read(bytes, &h);
	if (rv == 0)
		rv = rlog_message_read(&h, bytes + RLOG_FRAME_HEADER, m);
	free(bytes);
	rlog_frame_free(f);
	return rv == 0;
}

struct committed {
	uint64_t index, terms[INDEXES];
};

/* What was committed is what it was, and the term is one that leaves room for others. */
static void check_promises(const struct rig *r, struct committed *c)
{
	const uint64_t commit = r->server->raft.commit_index;

	check(r->server->raft.current_term < (uint64_t)1 << 37);
	check(commit >= c->index && commit <= rlog_log_last(r->log));
	for (uint64_t i = 1; i <= commit && i < INDEXES; i++) {
		const uint64_t term = rlog_server_term_of(r->server, i);

		check(i > c->index || term == c->terms[i]);
		c->terms[i] = term;
	}
	c->index = commit;
}

static void one_round(void)
{
	struct rig *r = rig_new();
	struct committed committed = {0};
	struct rlog_message m;

	r->server->cb.needs_state = NULL; /* the rig expects who asks */
	r->lives[OTHER] = random_below(2);
	r->lives[THIRD] = random_below(2);
	for (unsigned i = 0; i < STEPS; i++) {
		const uint64_t from = 2 + random_below(5);
		char address[16];

		snprintf(address, sizeof address, "node%u:1", (unsigned)from);
		r->sent_count = r->applied_count = 0;
		if (r->server->raft.state == RAFT_CANDIDATE && random_below(3) == 0)
			vote(r, &m);
		else if (r->server->raft.state == RAFT_FOLLOWER && random_below(3) == 0)
			next_entries(r, &m);
		else if (random_below(4) == 0)
			some_forwarding(r, &m);
		else
			some_message(r, from, &m);
		if (over_the_wire(&m))
			rlog_server_receive(r->server, from, address, &m);
		turns(r);
		if (random_below(4) == 0)
			pass(r, random_below(random_below(20) ? 5 : 2 * ELECTION_MS));
		check_promises(r, &committed);
	}
	rig_free(r);
}

static void whatever_comes_the_server_goes_on_and_keeps_what_is_committed(void **state)
{
	(void)state;
	random_begin();
	for (int round = 0; round < ROUNDS; round++) {
		random_round(round);
		one_round();
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(follower_ignores_terms_that_cannot_be),
		cmocka_unit_test(leader_ignores_terms_that_cannot_be),
		cmocka_unit_test(many_terms_that_can_be_lead_nowhere_near_the_last),
		cmocka_unit_test(leader_stays_when_another_claims_its_term),
		cmocka_unit_test(follower_keeps_to_the_first_leader_of_a_term),
		cmocka_unit_test(what_contradicts_the_committed_is_refused_and_the_node_goes_on),
		cmocka_unit_test(commits_are_defended_after_a_restart),
		cmocka_unit_test(term_that_was_used_twice_is_found_by_the_payload),
		cmocka_unit_test(deposed_leader_with_other_entries_contradicts_nothing),
		cmocka_unit_test(entry_that_nobody_could_deliver_is_not_stored),
		cmocka_unit_test(whatever_comes_the_server_goes_on_and_keeps_what_is_committed),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
