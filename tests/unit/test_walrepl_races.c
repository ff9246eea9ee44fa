/* One thread of the daemon stands still between two of its steps, while another one acts. The linker's --wrap stops it. */
#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "base/work.h"
#include "base/wrep.h"
#include "bytes.h"
#include "db/db.h"
#include "repair/page_server.h"
#include "repair/scrubber.h"
#include "repair/wire.h"
#include "sqlite/formats.h"
#include "txn/waits.h"

#define PAGES 4u
#define SQLITE 7

/* A place where threads stop while it is closed. */
struct gate {
	_Atomic bool is_closed;
	_Atomic unsigned arrivals;
};

static struct gate attaching, clearing, next_job;

static void pass(struct gate *gate)
{
	gate->arrivals++;
	while (gate->is_closed)
		usleep(500);
}

static void shut(struct gate *gate)
{
	gate->arrivals = 0;
	gate->is_closed = true;
}

static void await_arrival(struct gate *gate)
{
	while (!gate->arrivals)
		usleep(500);
}

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names
int __real_wrep_db_attach(struct wrep_db *db);
int __wrap_wrep_db_attach(struct wrep_db *db);
void __real_wrep_wire_clear(struct wrep_wire *wire);
void __wrap_wrep_wire_clear(struct wrep_wire *wire);
int __real_shutdown(int fd, int how);
int __wrap_shutdown(int fd, int how);

int __wrap_wrep_db_attach(struct wrep_db *db)
{
	pass(&attaching);
	return __real_wrep_db_attach(db);
}

void __wrap_wrep_wire_clear(struct wrep_wire *wire)
{
	pass(&clearing);
	__real_wrep_wire_clear(wire);
}

int __wrap_shutdown(int fd, int how)
{
	const int rc = __real_shutdown(fd, how);

	clearing.is_closed = false;
	return rc;
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)

/* ---- the write fence ---- */

static struct wrep_file *database_of_content(uint8_t content)
{
	struct wrep_file *file;
	struct op o;

	lead();
	file = make_database("a.db");
	assert_int_equal(write_transaction(file, PAGES, content, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	return file;
}

/* As SQLite with journal_mode=MEMORY and synchronous=OFF. */
static void write_without_journal(struct wrep_file *file, uint8_t content)
{
	uint8_t page[PAGE];

	locker = SQLITE;
	for (uint32_t pgno = 1; pgno <= PAGES;) {
		struct op o = {.op = {.done = op_done, .tid = SQLITE}, .result = 1};
		int rc;

		fill_page(page, pgno, content);
		rc = write_file(file, page, PAGE, (uint64_t)(pgno - 1) * PAGE, &o.op);
		if (rc == WREP_PENDING)
			rc = wait_op(&o);
		assert_true(!rc || rc == WREP_AGAIN);
		pgno += !rc;
	}
}

static void report_release_of_lock(void)
{
	locker = 0;
	wrep_lock_called(w, &(struct wrep_lock_call){.number = 1,
						     .first = WREP_SHARED_FIRST,
						     .last = WREP_SHARED_FIRST,
						     .type = F_RDLCK});
}

static void *pause_writers(void *result)
{
	*(int *)result = wrep_pause_writers(w, 30000);
	return NULL;
}

static void arrive(struct wrep *replica, struct wrep_work *work)
{
	pass(&next_job);
}

/* Returns when the applier has ended its present job, or put it off. */
static void await_next_job(void)
{
	static const struct wrep_work_ops ops = {.name = "next", .run = arrive};
	struct wrep_work *work = wrep_work_make(sizeof *work, &ops);

	next_job.arrivals = 0;
	wrep_work_is_about(work, WREP_LANE_NAMES);
	wrep_queue_push(w->queue, work);
	await_arrival(&next_job);
}

/* The applier has found no writer. SQLite then commits, and releases its lock before the applier takes it. */
static void closing_fence_keeps_a_transaction_that_was_just_acknowledged(void **state)
{
	struct wrep_file *file = database_of_content(1);
	uint8_t page[PAGE];
	pthread_t pauser;
	int paused = 1;

	shut(&attaching);
	assert_int_equal(pthread_create(&pauser, NULL, pause_writers, &paused), 0);
	await_arrival(&attaching);
	write_without_journal(file, 2);
	attaching.is_closed = false;
	await_next_job();
	assert_int_equal(wrep_file_read(file, page, PAGE, PAGE), PAGE);

	report_release_of_lock();
	while (!waiting())
		usleep(500);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	pthread_join(pauser, NULL);
	assert_int_equal(paused, 0);
	wait_local_version("a.db", 2);
	expect_content("a.db", PAGES, 2);
	close_database(file);
}

/* ---- closing ---- */

/* The rig's process always has another descriptor. Its next lock would end with the answer to this close. */
static void close_beside_another_connection_does_not_wait_for_raft(void **state)
{
	struct op o = {.op = {.done = op_done, .tid = SQLITE}, .result = 1};
	struct wrep_file *file = database_of_content(1);

	write_without_journal(file, 2);
	locker = 0;
	assert_int_equal(flush_file(file, &o.op), 0);
	while (!waiting())
		usleep(500);
	assert_int_equal(flush_file(file, &o.op), 0);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	wait_local_version("a.db", 2);
	expect_content("a.db", PAGES, 2);
	assert_int_equal(o.result, 1);
	close_database(file);
}

/* ---- verifying ---- */

static bool never(void *unused)
{
	return false;
}

static void *verify(void *question)
{
	return wrep_verify_answer(w, question) ? NULL : question;
}

/* A hung disk can keep the database's lock for longer than one step of a verification may take. */
static void verification_of_an_empty_database_ends_however_late_it_begins(void **state)
{
	uint8_t body[WREP_VERIFY_QUESTION];
	struct wrep_wire here, peer;
	struct wrep_file *file;
	pthread_t verifier;
	void *verified;
	int fds[2];

	rlog_put64(body, foreign_database("a.db"));
	rlog_put32(body + 8, 1);
	file = open_database("a.db");
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
	wrep_wire_init(&here, fds[0], never, NULL);
	wrep_wire_init(&peer, fds[1], never, NULL);
	assert_int_equal(wrep_wire_send(&peer, WREP_STREAM_VERIFY, body, sizeof body), 0);
	assert_int_equal(wrep_wire_receive(&here), 0);
	pthread_mutex_lock(&file->db->lock);
	assert_int_equal(pthread_create(&verifier, NULL, verify, &here), 0);
	usleep(700000);
	pthread_mutex_unlock(&file->db->lock);
	pthread_join(verifier, &verified);
	assert_non_null(verified);
	assert_int_equal(wrep_wire_receive(&peer), 0);
	assert_int_equal(peer.type, WREP_STREAM_VERIFY);
	assert_int_equal(rlog_get32(peer.body), 0); /* the next page */
	wrep_wire_clear(&here);
	wrep_wire_clear(&peer);
	close(fds[0]);
	close(fds[1]);
	close_database(file);
}

/* ---- stopping ---- */

/* SQLite has an empty database open, and looks for its journal. */
static void lookup_behind_a_stop_does_not_wait_for_the_applier(void **state)
{
	struct op o = {.op = {.done = op_done, .tid = SQLITE}, .result = 1};
	struct wrep_file *file;

	foreign_database("a.db");
	file = open_database("a.db");
	wrep_stop(w);
	assert_true(wrep_side_may_be_asked_for(w, "a.db-journal"));
	assert_int_equal(wrep_side_asked_for(w, "a.db-journal", &o.op), 0);
	close_database(file);
}

static struct op with_ended_step, with_queued_step;

static int start_ended_step(struct wrep_op *op)
{
	if (op->notes.has_caught_up)
		return -ENOTCONN;
	op->notes.has_caught_up = true;
	wrep_wait_wake(w, wrep_wait_for_step(op), 0);
	return WREP_AGAIN;
}

static void fail_step(struct wrep *replica, struct wrep_work *work)
{
	wrep_wait_wake(replica, &with_queued_step.request, -EIO);
}

static int start_queued_step(struct wrep_op *op)
{
	static const struct wrep_work_ops ops = {.name = "step",
						 .run = fail_step,
						 .cancel = fail_step};

	wrep_wait_for_step(op);
	wrep_queue_push(w->queue, wrep_work_make(sizeof(struct wrep_work), &ops));
	return WREP_AGAIN;
}

/* An open finds the replica running, and its thread goes on only after the stop. */
static void step_behind_a_stop_ends_at_the_close(void **state)
{
	wrep_stop(w);
	serve(&with_ended_step, start_ended_step);
	serve(&with_queued_step, start_queued_step);
	assert_int_equal(with_queued_step.result, 1); /* its step still refers to it */
	assert_int_equal(teardown(state), 0);
	assert_int_equal(with_ended_step.result, -ENOTCONN);
	assert_int_equal(with_queued_step.result, -EIO);
}

/* ---- page servers ---- */

/* A new socket gets the lowest free descriptor. */
static void stop_beside_an_ending_page_server_spares_other_sockets(void **state)
{
	int peer[2], other[2];

	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, peer), 0);
	shut(&clearing);
	wrep_page_server_start(w, peer[0], 2);
	close(peer[1]);
	await_arrival(&clearing);
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, other), 0);
	wrep_page_servers_stop(w);
	assert_int_equal(send(other[0], "x", 1, MSG_NOSIGNAL), 1);
	close(other[0]);
	close(other[1]);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(step_behind_a_stop_ends_at_the_close, setup),
		cmocka_unit_test_setup_teardown(
			stop_beside_an_ending_page_server_spares_other_sockets, setup, teardown),
		cmocka_unit_test_setup_teardown(
			closing_fence_keeps_a_transaction_that_was_just_acknowledged, setup,
			teardown),
		cmocka_unit_test_setup_teardown(
			close_beside_another_connection_does_not_wait_for_raft, setup, teardown),
		cmocka_unit_test_setup_teardown(lookup_behind_a_stop_does_not_wait_for_the_applier,
						setup, teardown),
		cmocka_unit_test_setup_teardown(
			verification_of_an_empty_database_ends_however_late_it_begins, setup,
			teardown),
	};

	return replica_run("races", tests, sizeof tests / sizeof *tests);
}
