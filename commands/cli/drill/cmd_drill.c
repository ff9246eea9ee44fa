/* dqlitefs drill MOUNTPOINT: a failover on purpose. drill.h lists the parts.
 *
 * A single drill chooses a node whose `run` stands by, and moves the application there. It changes nothing before the transfer,
 * and pins nothing, so an application that fails on the new leader moves on as it would after a real failure.
 */
#include <signal.h>
#include <string.h>
#include <unistd.h>
#include "address/address.h"
#include "cli/command.h"
#include "cli/drill/drill.h"
#include "client/conditions.h"
#include "client/tours.h"

#define TIMEOUT_MS (2 * FSD_MINUTE_MS)

static volatile sig_atomic_t has_begun;

static void on_interrupt(int number)
{
	const char *line =
		has_begun
			? "\ndqlitefs: the drill was interrupted, and the application still moves, or "
			  "starts again where it was: 'dqlitefs status' shows where it runs\n"
			: "\ndqlitefs: the drill was interrupted, and nothing was changed\n";

	(void)!write(STDERR_FILENO, line, strlen(line));
	signal(number, SIG_DFL);
	raise(number);
}

/* Is all of the application's data replicated, or left by choice? False with a reason. */
static bool has_all_data(struct fsd_drill *d)
{
	const json_t *entry = fsd_conditions_find(d->status, "state-undecided", NULL);
	char line[FSD_SHOWN_SIZE];

	d->move.left_behind = json_incref(fsd_at(entry, "message"));
	if (entry)
		fsd_drill_explain(d, "%s", fsd_condition_line(d->status, entry, line));
	return !entry;
}

/* Appends what to do, unless leadership is known to have left the chosen node. */
static void explain_way_back(struct fsd_drill *d)
{
	const struct fsd_drill_move *m = &d->move;
	const json_t *leader = fsd_drill_leader(d);

	if (!m->handover_ms || (json_is_object(leader) && !fsd_is_same_node(leader, m->to)))
		return;
	if (fsd_string_at(fsd_member_facts(d->status, m->to, "claim"), "last_failure") &&
	    fsd_flag_at(fsd_drill_report(d, m->from), "has_clients")) {
		fsd_drill_explain(d, "; while that fails, the application returns to %s by itself",
				  FSD_DRILL_LABEL(d, m->from));
		return;
	}
	if (fsd_drill_is_in_state(d, m->to, "starting"))
		fsd_drill_explain(d, "; it starts slowly there, or the command of --health fails");
	if (!fsd_drill_is_in_state(d, m->to, "running"))
		fsd_drill_explain_output(d);
	fsd_drill_explain(d, "; to move back, run: dqlitefs transfer %s --to %s",
			  FSD_DIRECTORY_WORD(d->query.mount.mountpoint),
			  FSD_SHELL_WORD(fsd_text_at(m->from, "address")));
}

/* Clears the target's failed visit in the cluster's memory, if this drill has checked as much as a tour's visit. */
static void record_pass(struct fsd_drill *d)
{
	const struct fsd_visit visit = {.node = fsd_text_at(d->move.to, "node")};
	char error[FSD_SHOWN_SIZE];

	if (json_is_true(d->move.reached) && !fsd_drill_new_failures(d) &&
	    fsd_conditions_find(d->status, "tour-failed", visit.node) &&
	    !fsd_tours_record(&d->query,
			      &(struct fsd_tour_result){.visits = &visit, .visit_count = 1}, error))
		fsd_complain("warning: the cluster does not remember this drill: %s", error);
}

/* Waits until the moved application is healthy. Without --health, it must keep running for a while; if it does not, `run`
 * gets the rest of the time limit to start it again. */
static bool await_healthy(struct fsd_drill *d)
{
	while (fsd_drill_await_arrival(d)) {
		if (fsd_flag_at(fsd_drill_proof(d, d->move.to), "has_health") ||
		    fsd_drill_keeps_running(d))
			return true;
		if (fsd_drill_elapsed_ms(d) >= d->timeout_ms)
			break;
		d->move.reason[0] = '\0';
	}
	return false;
}

/* Is the moved application healthy and reached, and has it all its data? Only a running instance shows which databases it uses. */
static bool works(struct fsd_drill *d)
{
	return await_healthy(d) && fsd_drill_await_reach(d) && fsd_drill_survey(d) &&
	       has_all_data(d);
}

static enum fsd_drill_result perform(struct fsd_drill *d)
{
	char why_unchecked[sizeof(d->move.reason)];

	if (d->query.uses_control) /* before the choice, and not as part of the downtime */
		fsd_drill_renew_proofs(d, NULL);
	if (!fsd_drill_await_start(d, true) || !fsd_drill_prepare(d) || !has_all_data(d) ||
	    !fsd_drill_try_claim(d))
		return FSD_DRILL_REFUSED;
	fsd_drill_warn_of_risk(d);
	fsd_drill_find_targets(d);
	strcpy(why_unchecked, d->move.reason);
	d->move.reason[0] = '\0';
	d->move.reached = NULL;
	d->kills = d->crashes;
	has_begun = true;
	fsd_drill_say(d, "moving the application from %s to %s", FSD_DRILL_LABEL(d, d->move.from),
		      FSD_DRILL_LABEL(d, d->move.to));
	if (!fsd_drill_transfer(d)) {
		json_decref(d->status);
		d->status = fsd_query_ask(&d->query, fsd_client_brief_status());
	} else if (works(d)) {
		record_pass(d);
		if (!d->targets)
			strcpy(d->move.reason, why_unchecked);
		return FSD_DRILL_PASSED;
	}
	fsd_drill_explain_whereabouts(d);
	explain_way_back(d);
	return FSD_DRILL_FAILED;
}

static int drill_once(struct fsd_drill *d)
{
	enum fsd_drill_result result;

	if (signal(SIGINT, on_interrupt) == SIG_IGN)
		signal(SIGINT, SIG_IGN);
	result = perform(d);
	fsd_drill_print_single(d, result);
	return result == FSD_DRILL_PASSED ? 0 : FSD_EXIT_FAILED;
}

static bool parse_options(struct fsd_drill *d, int argc, char **argv)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = FSD_SECOND_MS,
							.min_ms = 1,
							.max_ms = FSD_DAY_MS};
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_TIMEOUT &&
				 !fsd_option_duration("timeout", optarg, &range, &d->timeout_ms)))
			return false;
		if (c == FSD_OPT_URL && !fsd_url_parse(optarg, &d->url))
			return false;
		if (c == FSD_OPT_TO)
			d->wanted = optarg;
		d->has_timeout |= c == FSD_OPT_TIMEOUT;
		d->prints_json |= c == FSD_OPT_JSON;
		d->crashes |= c == FSD_OPT_CRASH;
		d->is_tour |= c == FSD_OPT_ALL;
		d->is_scheduled |= c == FSD_OPT_SCHEDULED;
	}
	if (d->is_tour && d->wanted)
		fsd_complain(
			"--all visits every standby, and --to only one: leave one of them out");
	else if (d->is_scheduled && !d->is_tour)
		fsd_complain("--scheduled is for tours: add --all");
	else
		return true;
	return false;
}

int fsd_cmd_drill(int argc, char **argv)
{
	struct fsd_drill d = {.timeout_ms = TIMEOUT_MS};
	const char *mountpoint =
		parse_options(&d, argc, argv) ? fsd_only_argument(argc, argv, "MOUNTPOINT") : NULL;
	int code;

	if (!mountpoint)
		return FSD_EXIT_USAGE;
	if ((d.is_scheduled ? fsd_query_open_or_wait : fsd_query_open)(&d.query, mountpoint))
		return FSD_EXIT_FAILED;
	fsd_address_outlast_login();
	if (fsd_drill_makes_rounds(&d))
		code = fsd_drill_rounds(&d);
	else
		code = d.is_tour ? fsd_drill_in_worker(fsd_drill_tour, &d) : drill_once(&d);
	fsd_query_close(&d.query);
	fsd_drill_aim(&d, NULL);
	json_decref(d.status);
	json_decref(d.targets);
	json_decref(d.unreached);
	return code;
}
