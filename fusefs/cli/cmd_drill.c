/* dqlitefs drill MOUNTPOINT: a failover on purpose.
 *
 * The command chooses a node whose `run` stands by, moves the application there (daemon/move.h), and watches the reports of `run`
 * (daemon/application.h) until the application runs there and the previous instance has ended. It changes nothing before the
 * transfer, and pins nothing, so an application that fails on the new leader moves on as it would after a real failure.
 * The daemons know no floating address, so the command checks those in this machine's file for dqlitefs-address@.service.
 */
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "address/address.h"
#include "cli/cmd_address.h"
#include "cli/command.h"
#include "client/client.h"
#include "client/health.h"
#include "client/members.h"
#include "client/units.h"
#include "conditions/labels.h"
#include "node/application.h"
#include "scope.h"

#define TIMEOUT_MS (2 * FSD_MINUTE_MS)
#define LOOK_MS 10
#define SLOW_LOOK_MS 100 /* after SLOW_FROM_MS, when precision matters less than load */
#define SLOW_FROM_MS 5000
#define REPORTS_MS \
	(3 * FSD_APP_REPORT_MS) /* within which a node that has just started hears all reports */
#define RELEASED_MS \
	(FSD_ADDRESS_LINGER_MS + 1000) /* by then the previous holder has let an address go */
#define ADDRESS_MS 10000	       /* for the next one to take it */

enum result { PASSED, REFUSED, FAILED };

struct drill {
	const char *wanted; /* --to, or NULL */
	uint64_t timeout_ms;
	bool has_timeout; /* otherwise `run` alone limits the application's stop and first start */
	bool prints_json;

	struct fsd_query query;
	struct fsd_floating addresses[FSD_ADDRESSES_MAX];
	size_t address_count;
	bool lacks_report;   /* of a node that matters, at the last look */
	json_t *status;	     /* the latest */
	json_t *from, *to;   /* members, or NULL */
	uint64_t failures;   /* of the application on `to`, before the drill */
	uint64_t begun_ms;   /* by rlog_clock_ms() */
	json_t *handover_ms; /* durations from `begun_ms`; NULL: not reached */
	json_t *down_ms;
	json_t *left_behind;	     /* the message of the condition about that, or NULL */
	char reason[FSD_SHOWN_SIZE]; /* unless it has passed */
};

static void explain(struct drill *d, const char *format, ...) __attribute__((format(printf, 2, 3)));
static void explain(struct drill *d, const char *format, ...)
{
	const size_t used = strlen(d->reason);
	va_list args;

	va_start(args, format);
	vsnprintf(d->reason + used, sizeof(d->reason) - used, format, args);
	va_end(args);
}

/* ---- reading the status ------------------------------------------------------------------------- */

/* A member, a leader and a report of `run` all have the keys "node" and "address". */
static const char *text_of(const json_t *object, const char *key)
{
	const char *text = json_string_value(json_object_get(object, key));

	return text ? text : "-";
}

static bool is_same_node(const json_t *a, const json_t *b)
{
	return json_equal(json_object_get(a, "node"), json_object_get(b, "node"));
}

/* The entry about `node` in the list under `key`, or NULL. */
static json_t *entry_of(const json_t *answer, const char *key, const json_t *node)
{
	const json_t *list = json_object_get(answer, key);

	for (size_t i = 0; i < json_array_size(list); i++)
		if (is_same_node(json_array_get(list, i), node))
			return json_array_get(list, i);
	return NULL;
}

static json_t *leader_of(const struct drill *d)
{
	return json_object_get(d->status, "leader");
}

static json_t *report_of(const struct drill *d, const json_t *node)
{
	return entry_of(d->status, "application", node);
}

static bool is_in_state(const struct drill *d, const json_t *node, const char *state)
{
	return fsd_client_says(report_of(d, node), "state", state);
}

/* Also true for a moment after a restart of this daemon, or of that node's `run`. */
static bool lacks_run(const struct drill *d, const json_t *node)
{
	return !report_of(d, node) || is_in_state(d, node, "stopped");
}

/* Consumes the request. Returns the answer, or NULL with a reason. */
static json_t *ask(struct drill *d, json_t *request)
{
	json_t *answer = fsd_query_ask(&d->query, request);
	char error[FSD_SHOWN_SIZE];

	if (answer && !json_object_get(answer, "error"))
		return answer;
	explain(d, "%s",
		answer ? fsd_client_text(answer, "error", error) : fsd_query_why_silent(&d->query));
	json_decref(answer);
	return NULL;
}

static json_t *ask_status(struct drill *d, bool asks_members)
{
	return ask(d, json_pack("{s:s, s:b, s:b}", "command", "status", "brief", 1, "ask",
				(int)asks_members));
}

static bool refresh(struct drill *d, bool asks_members)
{
	json_decref(d->status);
	d->status = ask_status(d, asks_members);
	return d->status;
}

/* Appends where the application is now. */
static void explain_whereabouts(struct drill *d)
{
	const json_t *reports = json_object_get(d->status, "application");
	char cause[FSD_SHOWN_SIZE];
	bool is_anywhere = false;

	for (size_t i = 0; i < json_array_size(reports); i++) {
		json_t *r = json_array_get(reports, i);

		if (fsd_client_says(r, "state", "standby") ||
		    fsd_client_says(r, "state", "stopped"))
			continue;
		explain(d, "%s %s on %s", is_anywhere ? "," : "; the application is now",
			text_of(r, "state"), FSD_MEMBER_LABEL(d->status, r));
		if (!fsd_client_says(r, "state", "running") &&
		    json_is_string(json_object_get(r, "last_failure")))
			explain(d, " (last failure: %s)",
				fsd_client_text(r, "last_failure", cause));
		is_anywhere = true;
	}
	if (!is_anywhere)
		explain(d, "; no connected node runs the application now");
}

/* Appends where to read on, for the node that was just named. */
static void explain_output(struct drill *d)
{
	AUTO_FREE char *unit = fsd_units_enabled("dqlitefs-run", d->query.mount.mountpoint);

	if (unit)
		explain(d, "; to see why, run there: journalctl -u %s", unit);
	else
		explain(d, ": see the output of 'dqlitefs run' there");
}

/* ---- before the transfer ------------------------------------------------------------------------ */

/* Is there an application to move? */
static bool may_begin(struct drill *d)
{
	char line[FSD_SHOWN_SIZE];
	const enum fsd_health health = fsd_health_of(d->status, line);

	d->lacks_report = lacks_run(d, leader_of(d));
	if (health == FSD_NO_LEADER || health == FSD_NOT_READY || health == FSD_REMOVED ||
	    fsd_status_is_in_maintenance(d->status, d->query.mount.mountpoint, line)) {
		explain(d, "%s", line);
		d->lacks_report &=
			!fsd_status_is_in_maintenance(d->status, d->query.mount.mountpoint, line);
	} else if (!json_array_size(json_object_get(d->status, "application"))) {
		explain(d,
			"no node reports an application: start it with 'dqlitefs run --on-leader' "
			"and --health or --failover-after, or move only leadership with "
			"'dqlitefs transfer'; if a scheduler starts it, let that scheduler move it");
	} else if (!is_in_state(d, leader_of(d), "running")) {
		explain(d, "the application is not healthy on the leader, %s",
			FSD_MEMBER_LABEL(d->status, leader_of(d)));
		explain_whereabouts(d);
		explain_output(d);
	} else {
		return true;
	}
	return false;
}

static const char unfit_text[] = "is not ready";

/* The first condition that keeps the member from taking over, or NULL. */
static const json_t *disability(const struct drill *d, const json_t *member)
{
	FSD_EACH(entry, fsd_at(d->status, "conditions")) {
		const struct fsd_condition *row = fsd_condition_row(entry);

		/* A drill with --to proves its repair. */
		if (d->wanted && fsd_says_at(entry, "name", "standby-failed"))
			continue;
		if (row && row->effect == FSD_DISABLES_NODE && is_same_node(entry, member))
			return entry;
	}
	return NULL;
}

/* Why this member could not take over; NULL if it could. */
static const char *obstacle(const struct drill *d, const json_t *quorum, const json_t *member)
{
	const json_t *unhealthy = entry_of(quorum, "unhealthy", member);

	if (is_same_node(member, leader_of(d)))
		return "is the leader already";
	if (!fsd_client_says(member, "role", "voter"))
		return "is not a voter";
	if (unhealthy)
		return text_of(unhealthy, "why");
	if (fsd_client_flag(member, "tiebreaker"))
		return "is a tiebreaker";
	if (fsd_client_flag(member, "drained"))
		return "is drained ('dqlitefs drain --undo' there ends that)";
	if (is_in_state(d, member, "standby"))
		return disability(d, member) ? unfit_text : NULL;
	if (lacks_run(d, member))
		return "has no 'dqlitefs run' with --health or --failover-after (start that service there)";
	if (is_in_state(d, member, "failed"))
		return "rests after the application has failed there (wait, or restart its 'dqlitefs run')";
	return "has an instance already (it is still ending, or its 'dqlitefs run' lacks --on-leader)";
}

/* Takes the first fit member after the leader, so that repeated drills visit every node. */
static bool choose(struct drill *d, const json_t *quorum)
{
	const json_t *members = json_object_get(d->status, "members");
	const size_t count = json_array_size(members);
	char error[FSD_ERRMSG_SIZE];
	const json_t *wanted = d->wanted ? fsd_members_find(d->status, d->wanted, error) : NULL;
	size_t leader = 0, unfit = 0;

	while (leader < count && !is_same_node(json_array_get(members, leader), leader_of(d)))
		leader++;
	json_decref(d->from);
	d->from = json_incref(leader_of(d));
	for (size_t step = 1; step <= count; step++) {
		json_t *member = json_array_get(members, (leader + step) % count);
		const char *why = obstacle(d, quorum, member);

		if (d->wanted ? member != wanted : is_same_node(member, d->from))
			continue;
		if (!why) {
			d->reason[0] = '\0';
			d->to = json_incref(member);
			return true;
		}
		if (!d->wanted)
			explain(d, "%s", unfit ? "; " : "no other node could take over: ");
		explain(d, "%s %s", FSD_MEMBER_LABEL(d->status, member), why);
		if (why == unfit_text)
			explain(d, " (%s: %s)", text_of(disability(d, member), "message"),
				text_of(disability(d, member), "remedy"));
		d->lacks_report |= why == unfit_text;
		d->lacks_report |= lacks_run(d, member) && !fsd_client_flag(member, "tiebreaker");
		unfit++;
	}
	if (!unfit && d->wanted)
		explain(d, "%s", error);
	else if (!unfit)
		explain(d, "no other node could take over: the cluster has only this one");
	return false;
}

/* Returns the answer about the quorum, or NULL with a reason. A missing report counts only once it is overdue. */
static json_t *await_choice(struct drill *d)
{
	const uint64_t until_ms = rlog_clock_ms() + REPORTS_MS;

	for (;;) {
		/* Index 1: a busy cluster's followers always lack the newest entries, and the transfer waits for those. */
		json_auto_t *quorum =
			ask(d, json_pack("{s:s, s:i}", "command", "quorum", "index", 1));

		if (!quorum || !refresh(d, true))
			return NULL;
		json_object_set(d->status, "quorum", quorum);
		fsd_conditions_judge(d->status, d->query.mount.mountpoint);
		if (may_begin(d) && choose(d, quorum))
			return json_incref(quorum);
		if (!d->lacks_report || rlog_clock_ms() >= until_ms)
			return NULL;
		d->reason[0] = '\0';
		usleep(SLOW_LOOK_MS * 1000);
	}
}

static void warn_of_undecided_state(struct drill *d, const json_t *status)
{
	const json_t *entry = fsd_conditions_find(status, "state-undecided", NULL);
	char line[FSD_SHOWN_SIZE];

	d->left_behind = json_incref(json_object_get(entry, "message"));
	if (entry)
		fsd_complain("warning: %s", fsd_condition_line(status, entry, line));
}

static bool prepare(struct drill *d)
{
	json_auto_t *quorum = await_choice(d);
	char line[FSD_SHOWN_SIZE];

	if (!quorum)
		return false;
	if (!d->query.uses_control) {
		explain(d,
			"only root can move leadership: run this command as root on the daemon's "
			"host, or in its container");
		return false;
	}
	if (!fsd_addresses_of_mount(d->query.mount.mountpoint, d->addresses, &d->address_count,
				    line)) {
		explain(d, "%s", line);
		return false;
	}
	/* A transfer needs no spare voter, but a real failover does. */
	if (fsd_conditions_failure(d->status, FSD_CHECK_CLUSTER))
		fsd_complain("warning: a drill can pass, but the cluster is at risk: %s",
			     fsd_condition_line(d->status,
						fsd_conditions_failure(d->status,
								       FSD_CHECK_CLUSTER),
						line));
	warn_of_undecided_state(d, d->status);
	d->failures = fsd_client_number(report_of(d, d->to), "failures");
	return true;
}

/* ---- the failover ------------------------------------------------------------------------------- */

static uint64_t elapsed_ms(const struct drill *d)
{
	return rlog_clock_ms() - d->begun_ms;
}

static double seconds(const json_t *ms)
{
	return (double)fsd_number_of(ms) / FSD_SECOND_MS;
}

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

static bool transfer(struct drill *d)
{
	char timeout[FSD_QUANTITY_SIZE];
	json_auto_t *answer = NULL;

	has_begun = true;
	if (!d->prints_json) {
		printf("moving the application from %s to %s\n",
		       FSD_MEMBER_SHOWN(d->status, d->from), FSD_MEMBER_SHOWN(d->status, d->to));
		fflush(stdout);
	}
	d->begun_ms = rlog_clock_ms();
	for (bool is_first = true;; is_first = false) {
		json_auto_t *previous = answer;

		answer = ask(d, json_pack("{s:s, s:O, s:b, s:b, s:O*}", "command", "transfer", "to",
					  json_object_get(d->to, "address"), "repeats", 1, "proved",
					  1, "stopping", json_object_get(previous, "stopping")));
		if (!json_object_get(answer, "stopping"))
			break;
		if (d->has_timeout && elapsed_ms(d) >= d->timeout_ms) {
			explain(d,
				"the previous instance on %s did not end within %s, and the next one starts there too",
				FSD_MEMBER_LABEL(d->status, d->from),
				fsd_duration_text(d->timeout_ms, timeout));
			return false;
		}
		if (is_first && !d->prints_json) {
			puts("waiting for the application to stop");
			fflush(stdout);
		}
	}
	if (answer)
		d->handover_ms = fsd_number_json(elapsed_ms(d));
	return answer;
}

static uint64_t new_failures(const struct drill *d)
{
	const uint64_t failures = fsd_client_number(report_of(d, d->to), "failures");

	return failures > d->failures ? failures - d->failures : 0;
}

static bool has_instance(const struct drill *d, const json_t *node)
{
	return is_in_state(d, node, "running") || is_in_state(d, node, "starting") ||
	       is_in_state(d, node, "stopping");
}

/* Waits until the application runs on a leader, and nowhere else. Returns whether that leader is the chosen node. */
static bool await_application(struct drill *d)
{
	char timeout[FSD_QUANTITY_SIZE], line[FSD_SHOWN_SIZE];
	bool has_left =
		false; /* the first leader's report says "running" until its `run` has noticed */
	bool tells_of_wait = !d->prints_json;

	if (!d->has_timeout)
		d->timeout_ms += elapsed_ms(d);
	while (refresh(d, false)) {
		const bool is_back = is_same_node(leader_of(d), d->from);
		const bool runs = is_in_state(d, leader_of(d), "running");

		has_left |= !is_in_state(d, d->from, "running") || new_failures(d);
		if (runs && !is_same_node(leader_of(d), d->to) && (!is_back || has_left)) {
			explain(d, "leadership did not stay on %s",
				FSD_MEMBER_LABEL(d->status, d->to));
			return false;
		}
		if (!runs || is_back) {
			json_decref(d->down_ms);
			d->down_ms = NULL;
		} else if (!d->down_ms) {
			d->down_ms = fsd_number_json(elapsed_ms(d));
		}
		if (d->down_ms && !has_instance(d, d->from))
			return true;
		if (fsd_status_is_in_maintenance(d->status, d->query.mount.mountpoint, line)) {
			explain(d, "%s", line);
			return false;
		}
		if (!d->has_timeout && is_in_state(d, d->to, "starting") && !new_failures(d) &&
		    elapsed_ms(d) < FSD_APP_START_MAX_MS)
			d->timeout_ms = MAX(d->timeout_ms, elapsed_ms(d) + ADDRESS_MS);
		if (elapsed_ms(d) >= d->timeout_ms) {
			fsd_duration_text(d->has_timeout
						  ? d->timeout_ms
						  : d->timeout_ms / FSD_SECOND_MS * FSD_SECOND_MS,
					  timeout);
			explain(d,
				d->down_ms ? "the previous instance on %s did not end within %s"
					   : "the application was not healthy on %s within %s",
				FSD_MEMBER_LABEL(d->status, d->down_ms ? d->from : d->to), timeout);
			return false;
		}
		if (tells_of_wait && !d->down_ms &&
		    elapsed_ms(d) >= fsd_number_of(d->handover_ms) + SLOW_FROM_MS) {
			puts("waiting for the application to start, and for its --health command");
			fflush(stdout);
			tells_of_wait = false;
		}
		usleep((elapsed_ms(d) < SLOW_FROM_MS ? LOOK_MS : SLOW_LOOK_MS) * 1000);
	}
	return false;
}

/* The previous holder may keep the address for a while, and only that machine and the next can tell the two apart. */
static bool await_address(struct drill *d, const struct fsd_floating *a)
{
	const uint64_t up_ms = fsd_number_of(d->down_ms);
	const enum fsd_holder wanted =
		is_same_node(d->status, d->to) ? FSD_HELD_HERE : FSD_HELD_ELSEWHERE;
	enum fsd_holder holder;
	bool is_last;

	while (wanted != FSD_HELD_HERE && !is_same_node(d->status, d->from) &&
	       elapsed_ms(d) < up_ms + RELEASED_MS)
		usleep(SLOW_LOOK_MS * 1000);
	do {
		is_last = elapsed_ms(d) >= MIN(up_ms + ADDRESS_MS, d->timeout_ms);
		if (fsd_address_locate(a, &holder)) {
			explain(d, "the floating address %s could not be checked", a->text);
			return false;
		}
		if (holder == wanted)
			return true;
		usleep(SLOW_LOOK_MS * 1000);
	} while (!is_last);
	explain(d, "the floating address %s is on %s: ", a->text,
		holder == FSD_HELD_NOWHERE ? "no machine" : "the wrong machine");
	fsd_addresses_advise(d->query.mount.mountpoint, text_of(d->to, "address"), d->reason);
	return false;
}

static bool await_addresses(struct drill *d)
{
	for (size_t i = 0; i < d->address_count; i++)
		if (!await_address(d, &d->addresses[i]))
			return false;
	return true;
}

/* Appends what to do, unless leadership is known to have left the chosen node. */
static void explain_way_back(struct drill *d)
{
	if (!d->handover_ms || (json_is_object(leader_of(d)) && !is_same_node(leader_of(d), d->to)))
		return;
	if (is_in_state(d, d->to, "starting"))
		explain(d, "; it starts slowly there, or the command of --health fails");
	if (!is_in_state(d, d->to, "running"))
		explain_output(d);
	explain(d, "; to move back, run: dqlitefs transfer %s --to %s",
		FSD_SHELL_WORD(d->query.mount.mountpoint),
		FSD_SHELL_WORD(text_of(d->from, "address")));
}

static void renew_proofs(struct drill *d)
{
	json_decref(fsd_query_ask(&d->query, json_pack("{s:s}", "command", "prove")));
}

/* Only a running instance shows which databases its configuration names. */
static void check_state_of_new_instance(struct drill *d)
{
	json_auto_t *status = NULL;

	if (d->left_behind)
		return;
	renew_proofs(d);
	status = ask_status(d, true);
	if (!status) {
		fsd_complain("warning: the new instance's databases are not checked: %s",
			     d->reason);
		return;
	}
	fsd_conditions_judge(status, d->query.mount.mountpoint);
	warn_of_undecided_state(d, status);
}

static enum result perform(struct drill *d)
{
	if (d->query.uses_control) /* before the choice, and not as part of the downtime */
		renew_proofs(d);
	if (!prepare(d))
		return REFUSED;
	if (transfer(d)) {
		if (await_application(d) && await_addresses(d)) {
			check_state_of_new_instance(d);
			return PASSED;
		}
	} else {
		json_decref(d->status);
		d->status = fsd_query_ask(&d->query, fsd_client_brief_status());
	}
	if (json_object_get(d->status, "application"))
		explain_whereabouts(d);
	else
		explain(d,
			"; the application's state is unknown: run 'dqlitefs status' on another node");
	explain_way_back(d);
	return FAILED;
}

/* ---- the command -------------------------------------------------------------------------------- */

static void print_json(const struct drill *d, enum result result)
{
	static const char *const results[] = {"passed", "refused", "failed"};
	json_auto_t *all =
		json_pack("{s:s, s:o?, s:O?, s:O?, s:O?, s:O?, s:o, s:O?, s:O?, s:O?}", "result",
			  results[result], "reason",
			  result == PASSED ? NULL : fsd_bytes_json(d->reason), "from",
			  json_object_get(d->from, "address"), "to",
			  json_object_get(d->to, "address"), "handover_ms", d->handover_ms,
			  "down_ms", d->down_ms, "failures", fsd_number_json(new_failures(d)),
			  "left_behind", d->left_behind, "from_machine",
			  fsd_label_name(d->status, text_of(d->from, "address")), "to_machine",
			  fsd_label_name(d->status, text_of(d->to, "address")));

	json_dumpf(all, stdout, JSON_INDENT(2) | JSON_ENSURE_ASCII);
	putchar('\n');
}

static void print_pass(const struct drill *d)
{
	printf("%s: the application runs on %s, and was down for %.2f s (handover: %.2f s)\n",
	       d->left_behind ? "moved, but WITHOUT some of its data" : "passed",
	       FSD_MEMBER_SHOWN(d->status, d->to), seconds(d->down_ms), seconds(d->handover_ms));
	for (size_t i = 0; i < d->address_count; i++)
		printf("the floating address %s has moved too\n", d->addresses[i].text);
	if (d->left_behind)
		printf("to move back, run: dqlitefs transfer %s --to %s\n",
		       FSD_SHELL_WORD(d->query.mount.mountpoint),
		       FSD_SHELL_WORD(text_of(d->from, "address")));
	/* The reports of `run` do not tell whether it has a health check. */
	puts("checked: that it has started, and that its --health command passes, if it has one");
	if (d->address_count)
		puts("not checked: that clients reach it there, so try that from another computer");
	else
		puts("not checked: that clients find it, as this machine has no floating address");
}

static void print_result(const struct drill *d, enum result result)
{
	char text[FSD_SHOWN_SIZE];

	if (result != PASSED)
		fsd_complain("%s: %s",
			     result == REFUSED ? "no drill, and nothing was changed"
					       : "the drill has failed",
			     d->reason);
	else if (new_failures(d))
		fsd_complain("warning: the application ran only after a restart: %s",
			     fsd_client_text(report_of(d, d->to), "last_failure", text));
	if (d->prints_json)
		print_json(d, result);
	else if (result == PASSED)
		print_pass(d);
}

int fsd_cmd_drill(int argc, char **argv)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = FSD_SECOND_MS,
							.min_ms = 1,
							.max_ms = FSD_DAY_MS};
	struct drill d = {.timeout_ms = TIMEOUT_MS};
	const char *mountpoint;
	enum result result;
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_TIMEOUT &&
				 !fsd_option_duration("timeout", optarg, &range, &d.timeout_ms)))
			return FSD_EXIT_USAGE;
		if (c == FSD_OPT_TO)
			d.wanted = optarg;
		d.has_timeout |= c == FSD_OPT_TIMEOUT;
		d.prints_json |= c == FSD_OPT_JSON;
	}
	mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	if (!mountpoint)
		return FSD_EXIT_USAGE;
	if (fsd_query_open(&d.query, mountpoint))
		return FSD_EXIT_FAILED;
	if (signal(SIGINT, on_interrupt) == SIG_IGN)
		signal(SIGINT, SIG_IGN);
	result = perform(&d);
	print_result(&d, result);
	fsd_query_close(&d.query);
	json_decref(d.status);
	json_decref(d.from);
	json_decref(d.to);
	json_decref(d.handover_ms);
	json_decref(d.down_ms);
	json_decref(d.left_behind);
	return result == PASSED ? 0 : FSD_EXIT_FAILED;
}
