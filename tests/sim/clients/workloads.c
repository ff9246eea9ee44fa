/* Chooses the workloads of a seed, drives their roles, and ends them. */
#include "clients/workloads.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include "clients/invariants.h"
#include "clients/sqlite_os.h"
#include "seeds.h"
#include "world/fiber.h"
#include "world/node.h"

#define PROGRESS_NS (120 * SIM_S)

static const struct workload *const workloads[] = {
	&databases_workload, &huge_workload,	&imports_workload,	&trees_workload,
	&publish_workload,   &ledger_workload,	&locals_workload,	&browser_workload,
	&operator_workload,  &appends_workload, &winners_workload,	&refs_workload,
	&mutex_workload,     &posix_workload,	&turns_workload,	&residents_workload,
	&relay_workload,     &stores_workload,	&housekeeping_workload, &pollers_workload,
};

static bool is_chosen[COUNT_OF(workloads)];
static struct wrep_config rules;
static unsigned roles;
static bool are_ending;

void workloads_configure(struct wrep_config *config)
{
	config->replicates_files = rules.replicates_files;
	config->all_local = rules.all_local;
	config->reader_limit_ms = rules.reader_limit_ms;
	config->max_transaction_bytes = rules.max_transaction_bytes;
}

bool workloads_replicate_files(void)
{
	return rules.replicates_files;
}

bool workloads_include(const struct workload *workload)
{
	for (size_t i = 0; i < COUNT_OF(workloads); i++)
		if (workloads[i] == workload)
			return is_chosen[i];
	return false;
}

bool workloads_are_ending(void)
{
	return are_ending;
}

/* ---- roles ---- */

struct role {
	struct program program;
	uint64_t pause_ns;
	unsigned leader_percent;
	struct sim_node *home; /* or NULL */
};

static void role_main(void *arg)
{
	const struct role *role = arg;

	while (!are_ending) {
		struct sim_node *node =
			role->home ? role->home : &sim_nodes[sim_below(sim_server_count)];

		if (!sim_node_delegates(node) && sim_below(100) < role->leader_percent)
			node = sim_leader();
		if (node && node->wrep) {
			process_run(node, &role->program);
			sim_sleep(sim_below(role->pause_ns));
		} else {
			sim_sleep(sim_below(50 * SIM_MS));
		}
	}
	roles--;
	sim_wake(&roles);
}

static void role_spawn(const struct role *like)
{
	struct role *role = sim_alloc(sizeof(*role));

	*role = *like;
	roles++;
	sim_spawn(NULL, role->program.name, role_main, role);
}

void role_start(const struct program *program, uint64_t pause_ns, unsigned leader_percent)
{
	role_spawn(&(struct role){*program, pause_ns, leader_percent, NULL});
}

void role_start_on_each_node(const struct program *program, uint64_t pause_ns)
{
	for (unsigned i = 0; i < sim_server_count; i++)
		role_spawn(&(struct role){*program, pause_ns, 0, &sim_nodes[i]});
}

/* ---- the end ---- */

const char *missing(const char *format, ...)
{
	static char text[1024];
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	return text;
}

struct attempt {
	attempt_fn *run;
	void *arg;
	const char *missing;
};

static void attempt_main(void *arg)
{
	struct attempt *a = arg;

	a->missing = a->run(a->arg);
}

static bool votes(struct sim_node *node)
{
	struct rlog_status status;

	if (!sim_node_status(node, &status))
		return false;
	for (unsigned i = 0; i < status.member_count; i++)
		if (status.members[i].id == node->id)
			return status.members[i].role == RLOG_VOTER;
	return false;
}

/* Repeats an attempt until it succeeds. `node` NULL: on the leader. With `needs_vote`, it also ends when the node has no vote:
 * such a node cannot write, and one that has replaced a voter gives the vote back after the faults (docs/reference/membership.md). */
static void eventually(struct sim_node *node, bool needs_vote, attempt_fn *run, void *arg)
{
	const uint64_t until = sim_now() + PROGRESS_NS;

	for (uint64_t pause_ns = 10 * SIM_MS;; pause_ns += pause_ns / 2) {
		struct sim_node *where = node ? node : sim_leader();
		struct attempt a = {run, arg, "no node serves the request"};

		if (needs_vote && !votes(node))
			return;
		if (where)
			process_run(where,
				    &(struct program){"check", attempt_main, &a, .spared = true});
		if (!a.missing)
			return;
		sim_trace("not yet: %s", a.missing);
		if (sim_now() > until)
			sim_finding("two minutes after the faults, on node %d: %s",
				    where ? (int)where->index : -1, a.missing);
		sim_sleep(pause_ns);
	}
}

void eventually_on_each_writer(attempt_fn *attempt, void *arg)
{
	for (unsigned i = 0; i < sim_server_count && !sim_only_leader_writes(); i++)
		if (&sim_nodes[i] != sim_leader() && !sim_daemons[i].stands_by)
			eventually(&sim_nodes[i], true, attempt, arg);
	eventually(NULL, false, attempt, arg);
}

void expect_no_error(const char *path, const char *what)
{
	const struct sim_node *node = process_node();

	if (sim_node_is_undisturbed(node))
		sim_finding("%s on node %u, which has survived with a majority: %s", path,
			    node->index, what);
}

void eventually_on_each_node(attempt_fn *attempt, void *arg)
{
	for (unsigned i = 0; i < sim_server_count; i++)
		if (sim_nodes[i].wrep)
			eventually(&sim_nodes[i], false, attempt, arg);
}

void clients_finish(void)
{
	const uint64_t until = sim_now() + PROGRESS_NS;

	are_ending = true;
	while (roles)
		if (sim_wait(&roles, until) && roles) {
			if (sim_tracing)
				sim_print_fibers();
			sim_finding("two minutes after the faults, %u programs still hang", roles);
		}
	for (size_t i = 0; i < COUNT_OF(workloads); i++)
		if (is_chosen[i] && workloads[i]->finish)
			workloads[i]->finish();
	compare_nodes();
}

/* ---- the beginning ---- */

/* Two seeds in five have it. Their numbers decide, because a draw would change the runs of the others. */
static bool has_housekeeping(void)
{
	return sim_setting(housekeeping_workload.name,
			   sim_seed() >= SIM_FIRST_HOUSEKEEPING_SEED && sim_seed() % 5 < 2);
}

void clients_begin(void)
{
	static const uint64_t reader_limits_ms[] = {50, 300, 1500, 0};
	const bool runs_others = sim_setting("others", 1);

	sqlite_os_init();
	invariants_begin();
	processes_begin();
	rules.replicates_files = sim_setting("files", !sim_one_in(10));
	rules.all_local = !rules.replicates_files && sim_one_in(2);
	rules.reader_limit_ms = sim_is_gentle() ? 0 : ONE_OF(reader_limits_ms);
	for (size_t i = 0; i < COUNT_OF(workloads); i++) {
		const struct workload *w = workloads[i];

		if (w == &relay_workload && !sim_has_cluster_locks())
			continue;
		if (w == &housekeeping_workload && !has_housekeeping())
			continue;
		is_chosen[i] = sim_setting(w->name, sim_below(100) < w->percent && runs_others) &&
			       (rules.replicates_files || !w->needs_files);
		if (!is_chosen[i])
			continue;
		sim_trace("workload %s", w->name);
		w->begin();
	}
	if (workloads_include(
		    &residents_workload)) /* a short limit would excuse most revocations */
		rules.reader_limit_ms = 0;
}
