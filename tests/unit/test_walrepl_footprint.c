/* What stays in memory for a regular file that nobody uses. docs/reference/resources.md has the total. */
#include <string.h>
#include "../rig/foreign.h"
#include "../rig/replica_rig.h"
#include "db/db.h"
#include "db/table.h"
#include "snapshot/snapshotter.h"
#include "state/name_tree.h"

#define NAME "notes"
#define SNAPSHOT_MS 30000

/* A field that a regular file seldom needs belongs into struct wrep_extra. */
static void structs_of_each_file_stay_small(void **state)
{
	assert_in_range(sizeof(struct wrep_db) - sizeof(pthread_mutex_t), 0, 392);
	assert_in_range(sizeof(struct wrep_file), 0, 88);
	assert_in_range(sizeof(struct wrep_tree_node), 0, 64);
	assert_in_range(sizeof(struct wrep_manifest_db), 0, 80);
}

static void expect_nothing_on_demand(void)
{
	struct wrep_db *db = wrep_db_by_name(w, NAME);
	struct wrep_db fresh;
	bool is_plain;
	bool is_writing;

	assert_int_equal(wrep_snapshotter_take(w, SNAPSHOT_MS), 0);
	pthread_mutex_lock(&db->lock);
	is_plain = db->state.plain;
	is_writing = db->writing;
	pthread_mutex_unlock(&db->lock);
	assert_true(is_plain);
	assert_false(is_writing);
	wrep_extra_init(&fresh);
	assert_ptr_equal(db->extra, fresh.extra);
	wrep_db_unref(db);
}

static void file_that_is_written_here_keeps_nothing_on_demand(void **state)
{
	struct op write = {.op.done = op_done, .result = 1};
	struct op sync = {.op.done = op_done, .result = 1};
	struct wrep_file *f;

	locker = 0;
	lead();
	f = create_file(NAME, O_RDWR);
	assert_int_equal(write_file(f, "text", 4, 0, &write.op), 0);
	assert_int_equal(sync_file(f, &sync.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&sync), 0);
	close_database(f);
	expect_nothing_on_demand();
}

static void file_that_another_node_writes_keeps_nothing_on_demand(void **state)
{
	static const uint8_t page[WREP_PLAIN_PAGE_BYTES] = "text";
	struct wrep_entry e = {
		.type = WREP_ENTRY_COMMIT,
		.db_id = foreign_database(NAME),
		.origin = w->origin + 1,
		.sequence = 1,
		.plain = true,
		.commit_mode = WREP_COMMIT_PLAIN,
		.tail = 4,
		.checksum = wrep_page_hash(1, page, sizeof page),
		.page_size = sizeof page,
		.page_count = 1,
		.total_pages = 1,
		.image_count = 1,
	};
	struct rlog_buf *buf = wrep_entry_alloc(&e);

	assert_non_null(buf);
	wrep_entry_set_pgno(&e, 0, 1);
	memcpy((uint8_t *)e.images, page, sizeof page);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	wait_local_version(NAME, 1);
	expect_nothing_on_demand();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(structs_of_each_file_stay_small),
		cmocka_unit_test_setup_teardown(file_that_is_written_here_keeps_nothing_on_demand,
						setup, teardown),
		cmocka_unit_test_setup_teardown(
			file_that_another_node_writes_keeps_nothing_on_demand, setup, teardown),
	};

	return replica_run("walrepl_footprint", tests, sizeof(tests) / sizeof(tests[0]));
}
