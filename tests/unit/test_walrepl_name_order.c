/* Requests and the applier meet names at another point of the Raft log than the replicated state does. */
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "db/db.h"
#include "db/inside.h"
#include "db/naming.h"
#include "db/table.h"
#include "txn/abort.h"

#define NEW_OP ((struct op){.op.done = op_done, .result = 1})

static void deliver_entry(const struct wrep_entry *e)
{
	struct rlog_buf *buf = wrep_entry_encode(e);

	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
}

/* The id of the file that has the name, or 0. */
static uint64_t id_of(const char *name)
{
	struct wrep_file *f;
	uint64_t id;

	if (wrep_lookup(w, name, &f))
		return 0;
	id = f->db->id;
	wrep_file_unref(f);
	return id;
}

static uint64_t make_closed(const char *name)
{
	close_database(make_database(name));
	return id_of(name);
}

static int remove_tmp(struct wrep_op *op)
{
	return wrep_unlink(w, "tmp.db", op);
}

static int rename_tmp(struct wrep_op *op)
{
	return wrep_rename(w, "tmp.db", "b.db", 0, op);
}

static void await_submission(void)
{
	while (!waiting())
		usleep(1000);
}

/* ---- work of the test's own, in order with the changes of names ---- */

static _Atomic bool is_held;
static _Atomic unsigned works_done;
static _Atomic uint64_t id_in_between;

static void hold(struct wrep *replica, struct wrep_work *work)
{
	while (is_held)
		usleep(1000);
	works_done++;
}

static void look(struct wrep *replica, struct wrep_work *work)
{
	id_in_between = id_of("a.db");
	works_done++;
}

static const struct wrep_work_ops hold_ops = {.name = "hold", .run = hold};
static const struct wrep_work_ops look_ops = {.name = "look", .run = look};

static void push(const struct wrep_work_ops *ops)
{
	struct wrep_work *work = wrep_work_make(sizeof(*work), ops);

	wrep_work_is_about(work, WREP_LANE_NAMES);
	wrep_queue_push(w->queue, work);
}

static void hold_applier(void)
{
	is_held = true;
	works_done = 0;
	push(&hold_ops);
}

static void await_works(unsigned count)
{
	while (works_done < count)
		usleep(1000);
}

/* ---- a name in doubt ---- */

/* Renames tmp.db over a.db, with an unknown outcome. Returns the entry. */
static struct rlog_buf *rename_in_doubt(void)
{
	struct op o = NEW_OP;
	struct rlog_request *req;
	struct rlog_buf *entry;

	assert_int_equal(wrep_rename(w, "tmp.db", "a.db", 0, &o.op), WREP_PENDING);
	req = take();
	entry = rlog_buf_ref(req->buf);
	end(req, RLOG_UNKNOWN);
	assert_int_equal(wait_op(&o), -EIO);
	return entry;
}

static void request_after_rename_that_commits_late(bool removes)
{
	struct op o = NEW_OP;
	struct rlog_buf *entry;
	uint64_t id;

	lead();
	make_closed("a.db");
	id = make_closed("tmp.db");
	entry = rename_in_doubt();
	serve(&o, removes ? remove_tmp : rename_tmp);
	deliver_buf(entry, NULL);
	rlog_buf_unref(entry);
	deliver(true);
	assert_int_equal(wait_op(&o), -ENOENT);
	assert_int_equal(id_of("a.db"), id);
}

static void removal_after_unknown_rename_spares_the_target(void **state)
{
	request_after_rename_that_commits_late(true);
}

static void rename_after_unknown_rename_spares_the_target(void **state)
{
	request_after_rename_that_commits_late(false);
}

static void removal_after_unknown_rename_that_is_lost_succeeds(void **state)
{
	struct op o = NEW_OP;
	uint64_t id;

	lead();
	id = make_closed("a.db");
	make_closed("tmp.db");
	rlog_buf_unref(rename_in_doubt());
	serve(&o, remove_tmp);
	await_submission();
	assert_int_equal(deliver(true), WREP_ENTRY_UNLINK);
	assert_int_equal(wait_op(&o), 0);
	assert_int_equal(id_of("tmp.db"), 0);
	assert_int_equal(id_of("a.db"), id);
}

static void removal_before_a_rename_is_applied_spares_the_target(void **state)
{
	struct op o = NEW_OP;
	uint64_t id;

	lead();
	id = make_closed("tmp.db");
	hold_applier();
	deliver_entry(&(struct wrep_entry){.type = WREP_ENTRY_RENAME, .db_id = id, .name = "a.db"});
	serve(&o, remove_tmp);
	deliver(true);
	is_held = false;
	assert_int_equal(wait_op(&o), -ENOENT);
	assert_int_equal(id_of("a.db"), id);
}

/* ---- a name never overtakes its data ---- */

static struct wrep_file *write_regular_file(const char *name)
{
	struct op o = NEW_OP;
	struct wrep_file *file;

	w->config.max_file_bytes = PAGE;
	lead();
	file = create_file(name, O_RDWR);
	assert_int_equal(write_file(file, "text", 4, 0, &o.op), 0);
	return file;
}

static void rename_fails_if_the_commit_before_it_does(void **state)
{
	struct wrep_file *file = write_regular_file("tmp.db");
	struct op o = NEW_OP;

	serve(&o, rename_tmp);
	await_submission();
	end(take(), RLOG_REFUSED);
	assert_int_equal(wait_op(&o), -EIO);
	assert_int_equal(waiting(), 0);
	close_database(file);
}

static void rename_reports_lost_writes_once(void **state)
{
	struct wrep_file *file = write_regular_file("tmp.db");
	struct op o = NEW_OP;

	wrep_txn_abort_plain(file->db);
	assert_int_equal(wrep_rename(w, "tmp.db", "a.db", 0, &o.op), -EIO);
	assert_int_equal(wrep_rename(w, "tmp.db", "a.db", 0, &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_RENAME);
	assert_int_equal(wait_op(&o), 0);
	close_database(file);
}

static struct wrep_file *busy;

static int write_and_rename(struct wrep_op *op)
{
	const int rc = write_file(busy, "more", 4, 0, &(struct wrep_op){0});

	return rc ? rc : rename_tmp(op);
}

static void rename_commits_once_although_the_file_is_written_again(void **state)
{
	struct op o;

	busy = write_regular_file("tmp.db");
	serve(&o, write_and_rename);
	await_submission();
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	await_submission();
	assert_int_equal(deliver(true), WREP_ENTRY_RENAME);
	assert_int_equal(wait_op(&o), 0);
	close_database(busy);
}

/* The commit has ended, and has told everybody, before the request is parked. */
static int write_and_decide(struct wrep_op *op)
{
	const int rc = write_file(busy, "more", 4, 0, op);

	if (rc == WREP_AGAIN) {
		deliver(true);
		wait_local_version("tmp.db", 1);
	}
	return rc;
}

static void condition_that_comes_true_before_the_parking_is_seen(void **state)
{
	struct op sync = NEW_OP, o;

	busy = write_regular_file("tmp.db");
	assert_int_equal(sync_file(busy, &sync.op), WREP_PENDING);
	serve(&o, write_and_decide);
	assert_int_equal(wait_op(&sync), 0);
	assert_int_equal(wait_op(&o), 0);
	close_database(busy);
}

/* ---- an applier that lags ---- */

/* A manifest takes the names that the applier shows. They must be those of one point of the log. */
static void file_that_a_later_entry_removes_has_its_name_until_then(void **state)
{
	uint64_t id;

	hold_applier();
	id = foreign_database("a.db");
	push(&look_ops);
	deliver_entry(&(struct wrep_entry){.type = WREP_ENTRY_UNLINK, .db_id = id});
	push(&hold_ops);
	is_held = false;
	await_works(3);
	assert_int_equal(id_in_between, id);
	assert_int_equal(id_of("a.db"), 0);
}

/* ---- a lookup that a rename overtakes ---- */

static _Thread_local uint64_t overtaking_id;

__typeof__(wrep_name_resolve) __real_wrep_name_resolve, __wrap_wrep_name_resolve;

enum wrep_kind __wrap_wrep_name_resolve(struct wrep *replica, const char *name, struct wrep_db **db)
{
	const enum wrep_kind kind = __real_wrep_name_resolve(replica, name, db);
	const struct wrep_entry e = {.type = WREP_ENTRY_RENAME,
				     .db_id = overtaking_id,
				     .name = "a.db"};

	if (!overtaking_id)
		return kind;
	overtaking_id = 0;
	works_done = 0;
	deliver_entry(&e);
	push(&hold_ops);
	await_works(1);
	return kind;
}

static void lookup_finds_the_file_that_has_just_replaced_another(void **state)
{
	uint64_t id;

	lead();
	make_closed("a.db");
	id = make_closed("tmp.db");
	overtaking_id = id;
	assert_int_equal(id_of("a.db"), id);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

/* Fills the mount with `count` names like `path`, of which the last is one too many. */
static void check_limit(const char *path, size_t count, const char *name)
{
	const struct wrep_new_file as = {.mode = 0755, .flags = O_CREAT};
	struct wrep_child *children = calloc(count, sizeof *children);
	struct op o = {.op.done = op_done, .result = 1};

	pthread_mutex_lock(&w->lock);
	for (size_t i = 0; i < count; i++)
		wrep_children_add(&w->tables->files_by_dir, path, &children[i]);
	pthread_mutex_unlock(&w->lock);
	assert_int_equal(wrep_create(w, name, &as, false, &o.op), -ENOSPC);
	assert_int_equal(wrep_mkdir(w, "d", &as, &o.op), -ENOSPC);
	assert_int_equal(waiting(), 0);
	wrep_children_remove(&w->tables->files_by_dir, path, &children[--count]);
	close_database(make_database(name));
	while (count)
		wrep_children_remove(&w->tables->files_by_dir, path, &children[--count]);
	free(children);
}

static void names_beyond_the_limits_are_refused(void **state)
{
	char path[1001] = "";

	lead();
	check_limit("x/y", 1000000, "a.db");
	memset(path, 'x', 1000);
	path[1] = '/';
	check_limit(path, (128 << 20) / 1000 + 1, "b.db");
}

static void link_without_a_target_is_refused(void **state)
{
	struct op o = NEW_OP;

	lead();
	assert_int_equal(wrep_symlink(w, "", "l", &(struct wrep_new_file){0}, &o.op), -ENOENT);
	assert_int_equal(waiting(), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(rename_fails_if_the_commit_before_it_does),
		TEST(rename_reports_lost_writes_once),
		TEST(rename_commits_once_although_the_file_is_written_again),
		TEST(condition_that_comes_true_before_the_parking_is_seen),
		cmocka_unit_test_setup_teardown(names_beyond_the_limits_are_refused, setup,
						teardown),
		TEST(removal_after_unknown_rename_spares_the_target),
		TEST(rename_after_unknown_rename_spares_the_target),
		TEST(removal_after_unknown_rename_that_is_lost_succeeds),
		TEST(removal_before_a_rename_is_applied_spares_the_target),
		TEST(file_that_a_later_entry_removes_has_its_name_until_then),
		TEST(lookup_finds_the_file_that_has_just_replaced_another),
		TEST(link_without_a_target_is_refused),
	};

	return replica_run("walrepl_name_order", tests, sizeof(tests) / sizeof(tests[0]));
}
