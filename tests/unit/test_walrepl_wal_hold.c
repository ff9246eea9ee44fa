/* The hold that the manifest has on a -wal. */
#include "../rig/foreign.h"
#include "db/db.h"
#include "db/table.h"
#include "snapshot/wal_hold.h"

/* The applier repeats these two calls until the -wal may be reset, and delivery can remove the database meanwhile. */
static void wal_of_a_removed_database_may_be_reset_once_it_is_released(void **state)
{
	struct op o = {.op.done = op_done, .result = 1};
	struct wrep_file *file;
	struct wrep_db *db;

	lead();
	file = make_database("a.db");
	db = wrep_db_ref(file->db);
	close_database(file);
	assert_int_equal(wrep_unlink(w, "a.db", &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_UNLINK);
	assert_int_equal(wait_op(&o), 0);
	pthread_mutex_lock(&db->lock);
	wrep_wal_hold(db);
	pthread_mutex_unlock(&db->lock);

	assert_int_equal(wrep_wal_release(db), 0);
	assert_true(wrep_wal_begin_reset(db));
	wrep_wal_end_reset(db);
	wrep_db_unref(db);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			wal_of_a_removed_database_may_be_reset_once_it_is_released, setup,
			teardown),
	};

	return replica_run("walrepl_wal_hold", tests, sizeof tests / sizeof *tests);
}
