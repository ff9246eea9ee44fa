/* Applications that keep a database and a regular file open for as long as their daemon runs, while nodes are cut off until
 * they need a snapshot transfer.
 *
 * Nothing replaces, renames or removes these files. A revocation is a finding, unless docs/limits.md lists its cause. A resident
 * notices one as a user can: the name leads to another inode.
 */
#include <stdlib.h>
#include "clients/databases.h"
#include "clients/kernel.h"
#include "reads.h"
#include "world/net.h"
#include "world/node.h"

#define NOTES "notes.txt"
#define BALLAST "ballast.bin"
#define BALLAST_BYTES (128u << 10)
#define AFTER_TURNS 50		     /* at most, once the workloads end */
#define AFTER_NS (60000 * SIM_MS)    /* likewise: where writes are refused, a turn takes 10 s */
#define LONG_LOCK_NS (1500 * SIM_MS) /* the shortest --reader-limit in these runs is 2 s */

static struct database home;
static const struct process *settled[SIM_NODES_MAX]; /* the last resident that got its files open */

struct resident {
	struct connection connection;
	struct stat database, notes; /* when they were opened */
	unsigned evictions_done;     /* on the mount, by then */
	bool has_kept_waiting;	     /* it may have held a lock for too long */
	bool may_have_journal;	     /* its last write failed, and had a rollback journal */
};

static bool daemon_runs(void)
{
	const struct sim_daemon *d = &sim_daemons[process_node()->index];

	return d->state == SIM_UP && !d->must_stop && process_self()->mount->state == MOUNT_SERVING;
}

static bool is_revoked(const char *path, const struct stat *opened)
{
	struct stat st;

	return !sys_stat(path, &st) && st.st_ino != opened->st_ino;
}

static bool has_listed_cause(const struct resident *r, bool is_database)
{
	const struct sim_node *node = process_node();

	if (!daemon_runs() || process_self()->mount->evictions_queued != r->evictions_done ||
	    node->flipped_since || node->failed_since || node->skipped_life)
		return true;
	return is_database && (r->has_kept_waiting || r->may_have_journal);
}

/* False: the handles are revoked. */
static bool check_handles(const struct resident *r)
{
	const bool is_database = is_revoked(home.timeline.path, &r->database);

	if (!is_database && !is_revoked(NOTES, &r->notes))
		return true;
	if (!has_listed_cause(r, is_database))
		sim_finding("%s is revoked on node %u without a listed cause",
			    is_database ? home.timeline.path : NOTES, process_node()->index);
	sim_count("residents revoked for a listed cause");
	return false;
}

static void write_notes(void)
{
	struct bytes content = bytes_pattern(sim_random(), sim_between(8, 30000));

	copy_file(NOTES, content, NULL);
	free(content.data);
}

static void use_database(struct resident *r)
{
	const bool writes = sim_one_in(3), is_wal = r->connection.mode == JOURNAL_WAL;
	const uint64_t began_ns = sim_now();
	const int rc = writes ? connection_write(&r->connection)
			      : connection_read(&r->connection, sim_one_in(8));

	r->has_kept_waiting |= (writes || !is_wal) && sim_now() - began_ns > LONG_LOCK_NS;
	if (writes)
		r->may_have_journal = rc && !is_wal && workloads_include(&databases_workload);
}

static unsigned transfers_so_far(void)
{
	struct wrep_health health;

	wrep_health(process_self()->mount->wrep, &health);
	return health.state == WREP_SERVING ? health.fetches : 0;
}

static bool is_fresh(void)
{
	struct wrep_reads_status status;

	wrep_reads_status(process_self()->mount->wrep, &status);
	return !status.staleness;
}

/* It stays for a while after the faults, because their end brings many transfers. */
static void reside(struct resident *r)
{
	unsigned turns_left = AFTER_TURNS;
	unsigned transfers = transfers_so_far();
	uint64_t leaves_ns = sim_now() + AFTER_NS;

	settled[process_node()->index] = process_self();
	for (bool is_last = false; !is_last && daemon_runs();) {
		const unsigned now = transfers_so_far();

		if (workloads_are_ending())
			is_last = !--turns_left || is_fresh() || sim_now() >= leaves_ns;
		else
			leaves_ns = sim_now() + AFTER_NS;
		use_database(r);
		/* A lookup waits until the node has caught up, and the connection is to be used meanwhile. */
		if ((now > transfers || sim_one_in(8)) && !check_handles(r))
			return;
		if (now > transfers) {
			sim_count("snapshot transfers under open connections");
			transfers = now;
		}
		if (sim_one_in(10))
			write_notes();
		process_sleep(sim_between(20 * SIM_MS, 200 * SIM_MS));
	}
	check_handles(r);
}

static void resident_main(void *arg)
{
	struct resident r = {
		.connection = {.databases = {&home},
			       .mode = (enum journal_mode)__builtin_ctz(home.modes),
			       .synchronous = 2,
			       .busy_timeout_ms = 100,
			       .linger_ns = 300 * SIM_MS},
		.evictions_done = process_self()->mount->evictions_done,
	};
	int fd;

	if (timeline_may_be_void(&home.timeline)) {
		database_create(&home);
		return;
	}
	fd = sys_open(NOTES, O_RDONLY, 0);
	if (fd < 0 || sys_fstat(fd, &r.notes) || !r.notes.st_size)
		write_notes();
	else if (!connection_open(&r.connection) && !connection_read(&r.connection, false) &&
		 !sys_stat(home.timeline.path, &r.database))
		reside(&r);
	connection_close(&r.connection);
	if (fd >= 0)
		sys_close(fd);
}

/* ---- absences ---- */

/* Another node hears nothing while this one writes more than the Raft log holds. */
static void absence_main(void *arg)
{
	const struct sim_node *away = &sim_nodes[sim_below(sim_node_count)];
	const size_t log_bytes = 4 * sim_segment_bytes();

	if (away == process_node() || !sim_in_trouble() || !settled[away->index] ||
	    !process_is_running(settled[away->index]))
		return;
	sim_trace("node %u is cut off until it needs a snapshot transfer", away->index);
	for (size_t bytes = 0; bytes < 2 * log_bytes && sim_in_trouble(); bytes += BALLAST_BYTES) {
		struct bytes content = bytes_pattern(sim_random(), BALLAST_BYTES);

		sim_net_isolate(away, sim_now() + SIM_S);
		copy_file(BALLAST, content, NULL);
		free(content.data);
	}
}

static void residents_begin(void)
{
	static const enum journal_mode modes[] = {JOURNAL_WAL, JOURNAL_WAL, JOURNAL_DELETE,
						  JOURNAL_PERSIST};

	database_init(&home, "resident.db");
	home.modes = 1u << ONE_OF(modes);
	role_start_on_each_node(&(struct program){.name = "resident",
						  .run = resident_main,
						  .spared = true},
				200 * SIM_MS);
	if (sim_setting("absences", !sim_is_gentle() && sim_setting("faults", 1)) &&
	    sim_node_count > 2)
		role_start(&(struct program){.name = "absence", .run = absence_main}, 2 * SIM_S,
			   100);
}

static void residents_finish(void)
{
	eventually_on_each_node(database_is_current, &home);
}

const struct workload residents_workload = {"residents", 25, true, residents_begin,
					    residents_finish};
