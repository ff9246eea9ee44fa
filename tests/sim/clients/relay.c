/* With cluster locks, programs on all nodes use one database in turn, with no busy timeout.
 *
 * No two transactions overlap, so none would fail on one disk. In a gentle run none may fail here, whether it begins plainly or
 * not (docs/reference/sqlite.md, "With cluster locks").
 */
#include <errno.h>
#include <sqlite3.h>
#include "clients/databases.h"

static struct database baton;
static const struct process *runner; /* whose turn it is; or NULL */
static bool is_write_undecided;	     /* its runner has died or failed, and it may still commit */

static void await_turn(void)
{
	while (runner && !process_has_ended(runner))
		process_sleep(sim_between(SIM_MS, 10 * SIM_MS));
	runner = process_self();
}

/* The last commit, if this node has yet to show it; or NULL. */
static const struct version *unseen_commit(void)
{
	const struct version *last = baton.timeline.known->tip;

	return last && !last->seen_at[process_node()->index] ? last : NULL;
}

/* A writer that has read outdated data is refused. Only a stale node lets it read that, whatever has made the node stale. */
static void judge_refusal(const struct version *unseen, uint64_t began_at)
{
	const struct sim_node *node = process_node();

	if (!unseen)
		expect_no_error(baton.timeline.path, "it is locked, although nobody else uses it");
	else if (sim_node_is_undisturbed(node) && change_is_due(&unseen->change, began_at))
		change_missed(
			"%s on node %u, which is fresh, is locked, although nobody else uses it",
			baton.timeline.path, node->index);
}

static int take_turn(struct connection *c)
{
	const bool was_undisturbed = sim_node_is_undisturbed(process_node());
	int rc = c->db ? SQLITE_OK : connection_open(c);
	const bool writes = !rc && !sim_one_in(4);
	const struct version *unseen = writes ? unseen_commit() : NULL;
	const uint64_t began_at = history_now();
	const bool may_be_overtaken = writes && is_write_undecided;

	is_write_undecided |= writes;
	if (!rc)
		rc = writes ? connection_write(c) : connection_read(c, false);
	if (writes && (!rc || rc == SQLITE_BUSY))
		is_write_undecided = false;
	if (rc == SQLITE_BUSY && was_undisturbed && !may_be_overtaken && !sim_has_sickness())
		judge_refusal(unseen, began_at);
	if (!rc)
		sim_count("transactions in turn without a busy timeout");
	return rc;
}

static void runner_main(void *arg)
{
	const uint64_t pace_ns = sim_one_in(2) ? 20 * SIM_MS : 300 * SIM_MS;
	struct connection c = {.databases = {&baton},
			       .mode = (enum journal_mode)__builtin_ctz(baton.modes),
			       .synchronous = 2};

	if (!sim_node_delegates(process_node()))
		return;
	await_turn();
	if (timeline_may_be_void(&baton.timeline)) {
		database_create(&baton);
		return;
	}
	for (uint64_t n = sim_between(1, 20); n && !workloads_are_ending() && !take_turn(&c); n--) {
		runner = NULL;
		process_sleep(sim_below(pace_ns));
		await_turn();
	}
	connection_close(&c);
}

static void relay_begin(void)
{
	static const enum journal_mode modes[] = {JOURNAL_WAL, JOURNAL_WAL, JOURNAL_DELETE,
						  JOURNAL_TRUNCATE};

	database_init(&baton, "relay.db");
	baton.modes = 1u << ONE_OF(modes);
	role_start_on_each_node(&(struct program){.name = "runner", .run = runner_main},
				200 * SIM_MS);
}

static void relay_finish(void)
{
	eventually_on_each_node(database_is_current, &baton);
}

const struct workload relay_workload = {"relay", 50, false, relay_begin, relay_finish};
