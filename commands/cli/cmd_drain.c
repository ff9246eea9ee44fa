/* dqlitefs drain [MOUNTPOINT]: prepares one node for maintenance, or all nodes of this machine.
 *
 * It checks that each cluster can spare its node, drains the node, and waits until the application runs elsewhere. Then it
 * checks again: of two machines that are drained at the same time, at least one sees the other.
 *
 * In the mode all, the node first steps aside (daemon/leaving.h), because a drained node refuses the writes of its last requests.
 */
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "address/address.h"
#include "base/instance.h"
#include "cli/command.h"
#include "client/arrival.h"
#include "client/client.h"
#include "client/clusters.h"
#include "client/may_stop.h"
#include "client/move.h"
#include "client/units.h"
#include "scope.h"

#define ASIDE_MS 12000 /* outlasts a handover */
#define LOOK_MS 100

struct options {
	bool undoes, is_forced, is_clients_only;
	uint64_t timeout_ms;
};

struct node {
	struct fsd_mountinfo mount;
	bool is_found, is_tiebreaker, was_drained, is_unsupervised;
	char leader[FSD_SHOWN_SIZE];
};

/* ---- the steps; each returns false after an error message --------------------------------------- */

static bool find(struct node *n, const char *mountpoint)
{
	json_auto_t *status = NULL;
	char path[PATH_MAX];

	if (!fsd_client_find_node(mountpoint, path, &n->mount))
		status = fsd_client_call(n->mount.source,
					 json_pack("{s:s, s:b, s:b}", "command", "status", "brief",
						   1, "partial", 1));
	n->is_found = status;
	n->is_tiebreaker = fsd_flag_at(status, "tiebreaker");
	n->was_drained = fsd_status_is_drained(status);
	return n->is_found;
}

static bool may_go(const struct node *n, const struct options *o)
{
	const enum fsd_may_stop answer = fsd_may_stop_ask(&n->mount);

	return answer == FSD_MAY_STOP_YES || (answer == FSD_MAY_STOP_AT_RISK && o->is_forced);
}

/* Ends what step_aside() has ordered. */
static void step_back(const struct node *n)
{
	json_decref(fsd_client_ask(n->mount.source,
				   json_pack("{s:s, s:i}", "command", "leave", "aside_ms", 0)));
}

static bool set_drained(struct node *n, bool on, bool is_forced)
{
	json_auto_t *answer =
		fsd_client_move(n->mount.source, json_pack("{s:s, s:b, s:b}", "command", "drain",
							   "on", (int)on, "force", (int)is_forced));

	fsd_client_text(answer, "leader.address", n->leader);
	return answer;
}

static json_t *ask_aside(const struct node *n, uint64_t ms, bool stops)
{
	return fsd_client_call(n->mount.source,
			       json_pack("{s:s, s:I, s:b}", "command", "leave", "aside_ms",
					 (json_int_t)ms, "stops", (int)stops));
}

/* Waits until the load balancers have let the node go, and then until its instance has stopped. */
static bool step_aside(const struct node *n, const struct options *o)
{
	const uint64_t until_ms = rlog_clock_ms() + o->timeout_ms;

	for (const char *told = "", *awaited;; told = awaited, usleep(LOOK_MS * 1000)) {
		json_auto_t *answer = ask_aside(n, o->is_clients_only ? o->timeout_ms : ASIDE_MS,
						!o->is_clients_only);

		if (fsd_flag_at(answer, "has_clients"))
			awaited = FSD_AWAITS_BALANCER;
		else if (fsd_flag_at(answer, "runs_instance") && !o->is_clients_only)
			awaited = FSD_AWAITS_RUN;
		else
			return answer;
		if (rlog_clock_ms() >= until_ms) {
			fsd_complain("--timeout has ended while %s", awaited);
			return o->is_forced;
		}
		if (strcmp(awaited, told) != 0)
			fsd_complain("%s", awaited);
	}
}

/* Does another instance serve, before this node's stops? */
static bool may_stop_instance(const struct node *n, const struct options *o)
{
	json_auto_t *answer =
		fsd_client_call(n->mount.source, json_pack("{s:s}", "command", "leave"));

	return answer &&
	       (o->is_forced || !fsd_flag_at(answer, "runs_instance") ||
		fsd_flag_at(answer, "has_leaders_run") ||
		fsd_arrival_await(n->mount.mountpoint, true, o->timeout_ms) != FSD_ARRIVAL_FAILED);
}

static bool is_replaced(struct node *n, const struct options *o)
{
	const enum fsd_arrival arrival =
		fsd_arrival_await(n->mount.mountpoint, true, o->timeout_ms);
	json_auto_t *status = NULL;

	if (arrival == FSD_ARRIVAL_FAILED || !may_go(n, o))
		return false;
	n->is_unsupervised = arrival == FSD_ARRIVAL_UNSUPERVISED;
	if (n->is_unsupervised) {
		fsd_complain(
			"this node is drained, but no node has a 'dqlitefs run' to take the application over: start that, or add --force; if the application is gone, run 'dqlitefs app forget'");
		return false;
	}
	status = fsd_client_call(n->mount.source, fsd_client_brief_status());
	if (!status)
		return false;
	fsd_client_text(status, "leader.address", n->leader);
	if (!fsd_says_at(status, "role", "leader") &&
	    (n->is_tiebreaker || fsd_status_is_drained(status)))
		return true;
	fsd_complain("this node leads again, or is no longer drained: repeat the command");
	return false;
}

/* Drains the node. If no other node takes over, undoes that unless forced: the application may be able to run only here. */
static bool drain(struct node *n, const struct options *o)
{
	const bool is_drained =
		may_stop_instance(n, o) && step_aside(n, o) && set_drained(n, true, o->is_forced);

	step_back(n);
	if (!is_drained || o->is_forced)
		return is_drained;
	if (is_replaced(n, o))
		return true;
	if (n->is_unsupervised) /* the application could not run here either */
		return false;
	if (!n->was_drained && set_drained(n, false, false))
		fsd_complain(
			"this node is not drained, and may take over again; --force drains it anyway");
	return false;
}

/* ---- one node ----------------------------------------------------------------------------------- */

/* Warns of each other cluster on this machine. They do not fail the command, because a script may drain one after the other. */
static bool is_only_cluster(const char *path)
{
	AUTO_STRV const char **all = NULL;
	bool is_only = !fsd_clusters_find(&all);

	FSD_EACH_STRING(other, all) {
		if (!strcmp(other, path))
			continue;
		fsd_complain(
			"warning: this machine also has a node of %s: before a reboot, run: dqlitefs drain",
			FSD_DIRECTORY_NAME(other));
		is_only = false;
	}
	return is_only;
}

static void print_drained(const struct node *n, const struct options *o)
{
	const char *path = n->mount.mountpoint;
	AUTO_FREE char *stop = fsd_units_command("stop", path);
	char shown[FSD_SHOWN_SIZE];

	if (!stop)
		printf("%s is the leader, and this node can be unmounted: dqlitefs umount %s\n",
		       n->leader, fsd_shown(FSD_SHELL_WORD(path), shown));
	else if (is_only_cluster(path) && !o->is_forced)
		printf("%s is the leader, and this machine can be rebooted, or its node stopped: %s\n",
		       n->leader, fsd_shown(stop, shown));
	else
		printf("%s is the leader, and this node is drained; to stop it: %s\n", n->leader,
		       fsd_shown(stop, shown));
}

static int drain_one(const char *mountpoint, const struct options *o)
{
	struct node n = {0};

	if (!find(&n, mountpoint) ||
	    !(o->undoes ? set_drained(&n, false, false) : may_go(&n, o) && drain(&n, o)))
		return FSD_EXIT_FAILED;
	if (o->undoes)
		step_back(&n);
	if (o->undoes)
		puts(n.is_tiebreaker ? "this node is no longer drained"
				     : "this node may become the leader again");
	else
		print_drained(&n, o);
	return 0;
}

/* ---- the machine -------------------------------------------------------------------------------- */

static bool undo_each(const char *const *all, struct node *nodes)
{
	bool ok = true;

	for (size_t i = 0; all[i]; i++) {
		fsd_complain_of_mount(all[i]);
		ok &= find(&nodes[i], all[i]) &&
		      (!nodes[i].was_drained || set_drained(&nodes[i], false, false));
		if (nodes[i].is_found)
			step_back(&nodes[i]);
	}
	return ok;
}

/* Drains this machine's node of each cluster, also after a failure. A node that does not run needs no drain. */
static bool force_each(const char *const *all, struct node *nodes, const struct options *o)
{
	bool ok = true;

	for (size_t i = 0; all[i]; i++) {
		fsd_complain_of_mount(all[i]);
		if (find(&nodes[i], all[i]))
			ok &= may_go(&nodes[i], o) && drain(&nodes[i], o);
		else
			ok &= !geteuid() && fsd_client_pid(nodes[i].mount.source) < 0;
	}
	return ok;
}

/* Drains every cluster's node here, but only if each can be spared. The last pass finds what the later moves have changed. */
static bool drain_each(const char *const *all, struct node *nodes, const struct options *o)
{
	bool ok = true;

	for (size_t i = 0; all[i]; i++) {
		fsd_complain_of_mount(all[i]);
		ok &= find(&nodes[i], all[i]) && may_go(&nodes[i], o);
	}
	for (size_t i = 0; ok && all[i]; i++) {
		fsd_complain_of_mount(all[i]);
		ok = drain(&nodes[i], o);
	}
	for (size_t i = 0; ok && all[i + 1]; i++) {
		fsd_complain_of_mount(all[i]);
		ok = is_replaced(&nodes[i], o);
	}
	return ok;
}

/* Prints whether the node is drained, and who leads. Returns whether it is drained. */
static bool print_state(const char *path, const struct node *n)
{
	json_auto_t *status =
		n->is_found ? fsd_client_ask(n->mount.source, fsd_client_brief_status()) : NULL;
	json_t *leader = json_object_get(status, "leader");
	const bool is_drained = fsd_status_is_drained(status);
	char shown[FSD_SHOWN_SIZE];

	printf("%s: ", fsd_shown(FSD_DIRECTORY_NAME(path), shown));
	if (status)
		printf("%s; %s is the leader\n", is_drained ? "drained" : "not drained",
		       json_is_object(leader) ? fsd_client_text(leader, "address", shown)
					      : "no node");
	else
		puts("unknown; its node cannot be asked");
	return is_drained;
}

static int drain_machine(const struct options *o)
{
	AUTO_STRV const char **all = NULL;
	AUTO_FREE struct node *nodes = NULL;
	bool ok, has_drained = false;

	if (fsd_clusters_find(&all))
		return FSD_EXIT_FAILED;
	if (!all) {
		fsd_clusters_complain_of_none();
		return FSD_EXIT_USAGE;
	}
	nodes = calloc(fsd_strv_length(all), sizeof(*nodes));
	if (!nodes)
		abort();
	ok = o->undoes ? undo_each(all, nodes)
		       : (o->is_forced ? force_each : drain_each)(all, nodes, o);
	fsd_complain_of(NULL);
	for (size_t i = 0; all[i]; i++)
		has_drained |= print_state(all[i], &nodes[i]);
	fflush(stdout); // NOLINT(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
	if (!o->undoes && ok && !o->is_forced)
		puts("this machine can be rebooted");
	else if (!o->undoes && !ok)
		fsd_complain("a reboot is not safe: repair the cause and repeat the command%s%s",
			     o->is_forced ? "" : ", or accept the risk with --force",
			     has_drained ? "; to go back, run: dqlitefs drain --undo" : "");
	return ok ? 0 : FSD_EXIT_FAILED;
}

/* --clients-only, for the node at `mountpoint`, or with NULL for each one. */
static int send_clients_away(const char *mountpoint, const struct options *o)
{
	AUTO_STRV const char **all = mountpoint ? fsd_strv_copy(FSD_STRV(mountpoint)) : NULL;
	bool ok = all || !fsd_clusters_find(&all);

	FSD_EACH_STRING(path, all) {
		struct node n = {0};

		ok &= find(&n, path) && step_aside(&n, o);
	}
	return ok ? 0 : FSD_EXIT_FAILED;
}

int fsd_cmd_drain(int argc, char **argv)
{
	struct options o = {.timeout_ms = FSD_ARRIVAL_TIMEOUT_MS};
	const char *mountpoint = NULL;
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' ||
		    (c == FSD_OPT_TIMEOUT && !fsd_option_timeout(optarg, &o.timeout_ms)))
			return FSD_EXIT_USAGE;
		o.undoes |= c == FSD_OPT_UNDO;
		o.is_forced |= c == FSD_OPT_FORCE;
		o.is_clients_only |= c == FSD_OPT_CLIENTS_ONLY;
	}
	if (!o.undoes)
		fsd_address_outlast_login();
	if (optind < argc && !(mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT")))
		return FSD_EXIT_USAGE;
	if (o.is_clients_only && !o.undoes)
		return send_clients_away(mountpoint, &o);
	return mountpoint ? drain_one(mountpoint, &o) : drain_machine(&o);
}
