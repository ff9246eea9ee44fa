/* One program writes to a database without a pause. On each node another one keeps a connection, and only reads, while nodes are cut
 * off until the writer goes on without them.
 *
 * Such a reader looks up no name and writes nothing, so nothing else makes it wait on a stale node. history.h judges what it reads.
 */
#include <sqlite3.h>
#include "clients/databases.h"
#include "world/net.h"
#include "world/node.h"

static struct database feed;
static bool
	has_naps; /* the readers pause until their nodes are dormant, and the writer is faster */

static struct connection connection_to_feed(bool only_reads)
{
	return (struct connection){.databases = {&feed},
				   .mode = (enum journal_mode)__builtin_ctz(feed.modes),
				   .synchronous = 2,
				   .only_reads = only_reads,
				   .busy_timeout_ms = only_reads ? 20 : 500};
}

static void feeder_main(void *arg)
{
	struct connection c = connection_to_feed(false);

	if (timeline_may_be_void(&feed.timeline)) {
		database_create(&feed);
		return;
	}
	for (int rc = connection_open(&c); !rc && !workloads_are_ending();) {
		rc = connection_write(&c);
		process_sleep(sim_below((has_naps ? 60 : 400) * SIM_MS));
	}
	connection_close(&c);
}

static void poll_feed(uint64_t linger_ns)
{
	struct connection c = connection_to_feed(true);
	int rc = connection_open(&c);

	c.linger_ns = linger_ns;
	while ((!rc || rc == SQLITE_BUSY) && c.db && !workloads_are_ending()) {
		process_sleep(sim_below((has_naps && sim_one_in(2) ? 1500 : 300) * SIM_MS));
		rc = connection_read(&c, false);
	}
	connection_close(&c);
}

static void reporter_thread(void *arg)
{
	poll_feed(has_naps ? 200 * SIM_MS : 3 * SIM_S);
}

/* With `--set pools=1`, another thread of the process has long read transactions. */
static void poller_main(void *arg)
{
	if (timeline_may_be_void(&feed.timeline))
		return;
	if (sim_setting("pools", 0))
		thread_start(reporter_thread, NULL);
	poll_feed(0);
}

static void outage_main(void *arg)
{
	const uint64_t ns = 4 * sim_election_ns();

	if (!sim_in_trouble() || timeline_may_be_void(&feed.timeline))
		return;
	process_sleep(500 * SIM_MS); /* for the pollers to connect */
	sim_trace("node %u is cut off", process_node()->index);
	sim_net_isolate(process_node(), sim_now() + ns);
	process_sleep(ns);
}

static void pollers_begin(void)
{
	database_init(&feed, "feed.db");
	feed.modes = 1u << (sim_setting("feed-wal", sim_one_in(2)) ? JOURNAL_WAL : JOURNAL_DELETE);
	has_naps = sim_setting("naps", sim_one_in(2));
	role_start(&(struct program){.name = "feeder", .run = feeder_main}, 100 * SIM_MS, 100);
	role_start_on_each_node(&(struct program){.name = "poller", .run = poller_main},
				100 * SIM_MS);
	if (sim_setting("outages", !sim_is_gentle() && sim_setting("faults", 1)) &&
	    sim_node_count > 2)
		role_start(&(struct program){.name = "outage", .run = outage_main}, 3 * SIM_S, 0);
}

static void pollers_finish(void)
{
	eventually_on_each_node(database_is_current, &feed);
}

const struct workload pollers_workload = {"pollers", 25, false, pollers_begin, pollers_finish};
