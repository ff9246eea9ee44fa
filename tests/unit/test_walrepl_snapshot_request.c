/* A request for a snapshot arrives while the snapshotter is deciding about one. What it has found by then does not answer
 * the request. */
#include <errno.h>
#include <stdatomic.h>
#include <unistd.h>
#include "../rig/replica_rig.h"
#include "base/io.h"
#include "snapshot/current_manifest.h"
#include "snapshot/snapshotter.h"

#define PATIENCE_MS 20000

/* The snapshotter stops in each look, after it has read the phase and the last entry, until `allowed_looks` lets it go on. */
static _Atomic bool stops_in_looks, finds_node_unfit;
static _Atomic unsigned begun_looks, allowed_looks;
static _Thread_local bool is_unfit;

unsigned __real_wrep_current_manifest_await_turn(struct wrep *replica);
unsigned __wrap_wrep_current_manifest_await_turn(struct wrep *replica);
bool __real_wrep_goes_on(struct wrep *replica);
bool __wrap_wrep_goes_on(struct wrep *replica);

static void stop_in_look(void)
{
	const unsigned look = ++begun_looks;

	is_unfit = false;
	while (stops_in_looks && allowed_looks < look)
		usleep(500);
}

unsigned __wrap_wrep_current_manifest_await_turn(struct wrep *replica)
{
	const unsigned generation = __real_wrep_current_manifest_await_turn(replica);

	if (stops_in_looks) {
		overtakes_status = stop_in_look;
		is_unfit = finds_node_unfit;
	}
	return generation;
}

bool __wrap_wrep_goes_on(struct wrep *replica)
{
	return !is_unfit && __real_wrep_goes_on(replica);
}

static void await_look(unsigned look)
{
	const uint64_t until_ms = wrep_now_ms() + PATIENCE_MS;

	stops_in_looks = true;
	allowed_looks = look - 1;
	while (begun_looks < look && wrep_now_ms() < until_ms)
		usleep(500);
	assert_int_equal(begun_looks, look);
}

static void request(void)
{
	assert_int_equal(wrep_snapshotter_take(w, 0), -ETIMEDOUT);
}

static uint64_t last_snapshot_index(void)
{
	uint64_t index;

	wrep_current_manifest_lock(w);
	index = wrep_current_manifest_index(w);
	wrep_current_manifest_unlock(w);
	return index;
}

/* No snapshot is ever due in the rig, so only a request that is still open leads to one. */
static void expect_snapshot_of_last_entry(void)
{
	const uint64_t until_ms = wrep_now_ms() + PATIENCE_MS;

	stops_in_looks = false;
	while (last_snapshot_index() < index_now && wrep_now_ms() < until_ms)
		usleep(500);
	assert_int_equal(last_snapshot_index(), index_now);
}

static void request_is_not_refused_for_an_earlier_phase(void **state)
{
	foreign_database("a.db");
	finds_node_unfit = true;
	await_look(1);
	request();
	expect_snapshot_of_last_entry();
}

static void request_is_not_served_by_an_earlier_index(void **state)
{
	foreign_database("a.db");
	await_look(1);
	request();
	await_look(2);
	foreign_database("b.db");
	request();
	expect_snapshot_of_last_entry();
}

static int serve_first(void **state)
{
	const int rc = setup(state);

	while (!wrep_is_ready(w))
		usleep(500);
	return rc;
}

static int let_go(void **state)
{
	int rc;

	stops_in_looks = finds_node_unfit = false;
	rc = teardown(state);
	begun_looks = allowed_looks = 0;
	return rc;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(request_is_not_refused_for_an_earlier_phase,
						serve_first, let_go),
		cmocka_unit_test_setup_teardown(request_is_not_served_by_an_earlier_index,
						serve_first, let_go),
	};

	return replica_run("walrepl_snapshot_request", tests, sizeof tests / sizeof *tests);
}
