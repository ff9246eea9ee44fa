/* Programs on all nodes take turns with one database and one flock, while one node is sick (sim_sickness()).
 *
 * On a healthy node, a writer waits for a few election timeouts, and a locker for a lease more. No acknowledged
 * row is lost. docs/reference/consistency.md states the bound and its exceptions.
 */
#include <inttypes.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/param.h>
#include "clients/sqlite_os.h"
#include "clients/workloads.h"
#include "world/nemesis.h"
#include "world/net.h"
#include "world/node.h"
#include "world/witness.h"

#define DATABASE "turns.db"
#define LOCKED "turns.job"
#define BALLAST "turns.ballast"
#define LEASE_NS (5 * SIM_S)
#define TIMEOUT_MIN_NS (400 * SIM_MS)
#define TURN_NS \
	(100 * SIM_MS) /* another node's turn: SQLite's longest sleep between two attempts */
#define BUSY_TIMEOUT_MS 20000

/* What the programs of a node are doing with a right that they have got, perhaps before the node fell sick. */
struct use {
	bool goes_on;
	uint64_t ended_at;
	uint64_t wrote_at; /* a lock outlasts each call that is shorter than its limit */
};

/* The last insert of each node's writer, and for how long other healthy nodes have written since it began. */
static struct wait {
	uint64_t began_at, others_ns;
} waits[SIM_NODES_MAX];

static struct use transactions[SIM_NODES_MAX], locks[SIM_NODES_MAX];
static const char *journal_mode;
static int64_t acknowledged;

static uint64_t ms_since(uint64_t at)
{
	return (sim_now() - at) / SIM_MS;
}

static void note_use(struct use uses[], bool goes_on)
{
	struct use *use = &uses[process_node()->index];

	if (goes_on || use->goes_on)
		*use = (struct use){goes_on, sim_now(), use->wrote_at};
}

static uint64_t sick_wait_max_ns(void)
{
	return sim_sickness()->timeouts * MAX(sim_election_ns(), TIMEOUT_MIN_NS);
}

/* Does another node than the sick one catch up, at any time from `since` on? A lag that the sickness may have caused does not
 * count. */
static bool another_catches_up(uint64_t since)
{
	for (unsigned i = 0; i < sim_node_count; i++)
		if (&sim_nodes[i] != sim_sickness()->node &&
		    sim_witness_late_at(&sim_nodes[i], sim_sickness()->since) > since)
			return true;
	return false;
}

/* A program on a slow disk holds its right for longer, as it would on one machine. A node that lags and catches up
 * counts as a second sick one. */
static void check_wait(const char *what, uint64_t began_at, uint64_t extra_ns,
		       const struct use uses[])
{
	const struct sim_sickness *s = sim_sickness();
	const uint64_t bound_ns =
		(1 + another_catches_up(began_at)) * sick_wait_max_ns() + extra_ns;
	uint64_t since = began_at > s->since ? began_at : s->since;
	const struct use *use;

	if (!s->node || s->node == process_node() || began_at > s->until)
		return;
	/* The parts of a huge transaction then fill the links between the healthy nodes. */
	if (sim_net_is_slow() && workloads_include(&huge_workload))
		return;
	use = &uses[s->node->index];
	if (s->is_slow && (use->goes_on || use->ended_at > since))
		since = use->goes_on ? sim_now() : use->ended_at;
	since = MAX(since, use->wrote_at);
	/* A node whose applier stands still hands no delegation over. */
	if (sim_now() > since + bound_ns + sys_stalled_ns(since, s->node))
		sim_finding("%s on healthy node %u has waited %" PRIu64 " ms for sick node %u",
			    what, process_node()->index, ms_since(since), s->node->index);
	sim_count("waits beside a sick node checked");
}

/* ---- writers ---- */

static sqlite3 *connect_to_database(void)
{
	sqlite3 *db = NULL;
	int rc;

	sqlite_os_begin_open();
	rc = sqlite3_open_v2("/" DATABASE, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, NULL);
	if (!rc)
		rc = sqlite3_busy_timeout(db, BUSY_TIMEOUT_MS);
	if (!rc)
		rc = sqlite3_exec(db, journal_mode, NULL, NULL, NULL);
	if (!rc)
		rc = sqlite3_exec(db, "CREATE TABLE IF NOT EXISTS t(a)", NULL, NULL, NULL);
	if (!rc)
		return db;
	sqlite3_close(db);
	return NULL;
}

/* The bound leaves out the time in which other healthy nodes write. Call it after a commit whose transaction began at `locked_at`. */
static void credit_waiting_writers(uint64_t locked_at)
{
	const struct sim_sickness *s = sim_sickness();

	for (unsigned i = 0; i < sim_node_count && s->node && s->node != process_node(); i++)
		waits[i].others_ns += sim_now() - MAX(locked_at, MAX(waits[i].began_at, s->since));
}

static int insert(sqlite3 *db)
{
	struct wait *wait = &waits[process_node()->index];
	const uint64_t began_at = sim_now(), directory_ns = sys_directory_wait_ns();
	const int64_t before = acknowledged;
	uint64_t turns, locked_at, others_ns;
	int rc;

	*wait = (struct wait){began_at, 0};
	rc = sqlite3_exec(db, "BEGIN IMMEDIATE", NULL, NULL, NULL);
	turns = (uint64_t)(acknowledged - before);
	locked_at = sim_now();
	/* SQLite also sleeps through the moment at which the sick node loses the database. */
	others_ns = (MIN(turns, sim_node_count) + 1) * TURN_NS + wait->others_ns;
	note_use(transactions, !rc);
	if (!rc)
		rc = sqlite3_exec(db, "INSERT INTO t VALUES(1); COMMIT", NULL, NULL, NULL);
	acknowledged += !rc;
	if (!rc)
		credit_waiting_writers(locked_at);
	note_use(transactions, false);
	sim_trace(DATABASE ": an insert ends with %d after %" PRIu64 " ms", rc, ms_since(began_at));
	if (rc == SQLITE_IOERR)
		expect_no_error(DATABASE, sqlite3_errmsg(db));
	/* Another program's change of a name keeps the directory locked while it waits for the sick node. */
	others_ns += MIN(sys_directory_wait_ns() - directory_ns, sick_wait_max_ns());
	check_wait("a writer", began_at, others_ns, transactions);
	return rc;
}

static void writer_main(void *arg)
{
	sqlite3 *db = sim_node_delegates(process_node()) ? connect_to_database() : NULL;

	while (db && !workloads_are_ending() && !insert(db))
		process_sleep(sim_below(sim_one_in(2) ? 20 * SIM_MS : SIM_S));
	sqlite3_close(db);
}

static int take_count(void *count, int columns, char **values, char **names)
{
	*(int64_t *)count = strtoll(values[0], NULL, 10);
	return 0;
}

static const char *has_all_rows(void *arg)
{
	sqlite3 *db = connect_to_database();
	int64_t count = -1;

	if (db)
		sqlite3_exec(db, "SELECT count(*) FROM t", take_count, &count, NULL);
	sqlite3_close(db);
	return count >= acknowledged ? NULL
				     : missing(DATABASE " has %" PRId64 " of %" PRId64 " rows",
					       count, acknowledged);
}

/* ---- lockers ---- */

static void locker_main(void *arg)
{
	const bool is_ready = sim_node_delegates(process_node());
	const int fd = is_ready ? sys_open(LOCKED, O_CREAT | O_RDWR, 0644) : -1;

	while (fd >= 0 && !workloads_are_ending()) {
		const uint64_t began_at = sim_now();
		const int rv = sys_flock(fd, LOCK_EX);

		sim_trace(LOCKED ": flock ends with %d after %" PRIu64 " ms", rv,
			  ms_since(began_at));
		check_wait("a locker", began_at, LEASE_NS, locks);
		note_use(locks, !rv);
		if (!rv && sys_pwrite(fd, &began_at, sizeof began_at, 0) > 0)
			locks[process_node()->index].wrote_at = sim_now();
		sys_flock(fd, LOCK_UN);
		note_use(locks, false);
		process_sleep(sim_below(SIM_S));
	}
	if (fd >= 0)
		sys_close(fd);
}

/* ---- the run ---- */

/* Fills slow links and disks. */
static void uploader_main(void *arg)
{
	const struct bytes content = bytes_pattern(sim_random(), sim_below(400 << 10));

	if (sim_node_delegates(process_node()))
		copy_file(BALLAST, content, NULL);
	free(content.data);
}

static void turns_finish(void)
{
	if (sim_has_sickness())
		eventually_on_each_node(has_all_rows, NULL);
}

static void turns_begin(void)
{
	if (!sim_has_sickness())
		return;
	journal_mode = sim_one_in(3) ? "PRAGMA journal_mode=TRUNCATE" : "PRAGMA journal_mode=WAL";
	role_start_on_each_node(&(struct program){.name = "turn", .run = writer_main},
				100 * SIM_MS);
	if (!workloads_replicate_files())
		return;
	role_start_on_each_node(&(struct program){.name = "job", .run = locker_main}, 100 * SIM_MS);
	role_start(&(struct program){.name = "uploader", .run = uploader_main}, 2 * SIM_S, 0);
}

const struct workload turns_workload = {"turns", 100, false, turns_begin, turns_finish};
