/* The output of a drill and of a tour, as text or JSON. See drill.h. */
#include <stdarg.h>
#include <stdio.h>
#include "base/text.h"
#include "cli/drill/drill.h"
#include "conditions/labels.h"
#include "scope.h"

#define UNTIL_START "without --health, that time ends when the application starts"

static const char *const results[] = {[FSD_DRILL_PASSED] = "passed",
				      [FSD_DRILL_REFUSED] = "refused",
				      [FSD_DRILL_FAILED] = "failed",
				      [FSD_DRILL_SKIPPED] = "skipped"};

void fsd_drill_say(const struct fsd_drill *d, const char *format, ...)
{
	char line[FSD_SHOWN_SIZE], shown[FSD_SHOWN_SIZE];
	va_list args;

	if (d->prints_json)
		return;
	va_start(args, format);
	vsnprintf(line, sizeof(line), format, args);
	va_end(args);
	puts(fsd_shown(line, shown));
	fflush(stdout);
}

static double seconds(const json_t *ms)
{
	return (double)fsd_number_of(ms) / FSD_SECOND_MS;
}

static json_t *machine_of(const struct fsd_drill *d, const json_t *member)
{
	return fsd_label_name(d->status, fsd_text_at(member, "address"));
}

static void print_json(const json_t *object)
{
	json_dumpf(object, stdout, JSON_INDENT(2) | JSON_ENSURE_ASCII);
	putchar('\n');
}

/* `what` is "drill" or "tour". */
static void print_no_pass(const struct fsd_drill *d, enum fsd_drill_result result, const char *what)
{
	if (result == FSD_DRILL_SKIPPED)
		fsd_drill_say(d, "no %s now: %s", what, d->move.reason);
	else if (result == FSD_DRILL_REFUSED)
		fsd_complain("no %s, and nothing was changed: %s", what, d->move.reason);
	else
		fsd_complain("the %s has failed: %s", what, d->move.reason);
}

/* Did the move kill the previous instance, because its stop had timed out? */
static bool has_stop_timed_out(const struct fsd_drill *d)
{
	return d->move.handover_ms &&
	       fsd_flag_at(fsd_drill_proof(d, d->move.from), "stop_timed_out");
}

static void warn_of_stop(const struct fsd_drill *d)
{
	if (has_stop_timed_out(d))
		fsd_complain(
			"warning: the stop on %s timed out, so the application was killed after %.0f s: make it end at its stop signal, or shorten the stop timeout of its unit or container",
			FSD_DRILL_LABEL(d, d->move.from), seconds(d->move.handover_ms));
}

json_t *fsd_drill_move_json(const struct fsd_drill *d, enum fsd_drill_result result)
{
	const struct fsd_drill_move *m = &d->move;

	return json_pack(
		"{s:s, s:o?, s:O?, s:O?, s:O?, s:O?, s:o, s:O?, s:O?, s:O?, s:O?, s:O?, s:O?, s:b}",
		"result", results[result], "reason",
		result == FSD_DRILL_PASSED ? NULL : fsd_bytes_json(m->reason), "from",
		fsd_at(m->from, "address"), "to", fsd_at(m->to, "address"), "handover_ms",
		m->handover_ms, "down_ms", m->down_ms, "failures",
		fsd_number_json(fsd_drill_new_failures(d)), "left_behind", m->left_behind,
		"from_machine", machine_of(d, m->from), "to_machine", machine_of(d, m->to),
		"reached", m->reached, "reached_ms", m->reached_ms, "name_down_ms", m->name_down_ms,
		"stop_timed_out", (int)has_stop_timed_out(d));
}

static void say_arrival(const struct fsd_drill *d, const char *verdict)
{
	fsd_drill_say(d,
		      "%s: the application runs on %s, and was down for %.2f s (handover: %.2f s)",
		      verdict, FSD_DRILL_LABEL(d, d->move.to), seconds(d->move.down_ms),
		      seconds(d->move.handover_ms));
	if (d->move.name_down_ms)
		fsd_drill_say(d, "by the URL's name, clients got no answer for %.1f s",
			      seconds(d->move.name_down_ms));
	if (fsd_flag_at(fsd_drill_proof(d, d->move.to), "has_health"))
		return;
	if (d->move.reached_ms)
		fsd_drill_say(d, UNTIL_START "; it %s within %.1f s",
			      d->url.port ? "answered the URL" : "was reached",
			      seconds(d->move.reached_ms));
	else if (!d->is_tour)
		fsd_drill_say(d, UNTIL_START "; clients may have waited longer");
}

/* Prints what a successful move or tour has checked, and what it has not. */
static void say_checks(const struct fsd_drill *d, bool is_reached)
{
	char ports[FSD_SHOWN_SIZE] = "";

	fsd_drill_say(
		d,
		"checked: that it has started, and that its --health command passes, if it has one");
	FSD_EACH(target, d->targets)
		FSD_APPEND(ports, "%s%sport %" PRIu64 "%s%s", ports[0] ? ", " : "",
			   fsd_flag_at(target, "is_proxy") ? "a proxy's " : "",
			   fsd_number_at(target, "port"),
			   fsd_text_at(target, "floating")[0] ? " of " : "",
			   fsd_text_at(target, "floating"));
	if (is_reached && ports[0]) {
		fsd_drill_say(d, "checked: that another machine reaches it at %s", ports);
		fsd_drill_say(
			d, "%s",
			d->url.port
				? "checked: that it answers the URL"
				: "not checked: that clients get an answer, through any proxy and with a valid certificate: give --url");
	} else if (d->targets && !ports[0] && d->name != FSD_NAME_ONLY) {
		fsd_drill_say(
			d,
			"not checked: that clients reach it, as no other machine could reach any TCP port of it before");
	} else if (!d->move.reached) {
		fsd_drill_say(d, "not checked: that clients reach it there: %s", d->move.reason);
	}
	if (d->crashes)
		fsd_drill_say(d, "checked: that it starts after it was killed on another machine");
	if (d->url.port && is_reached)
		fsd_drill_say(
			d, "%s",
			d->name >= FSD_NAME_FOLLOWS
				? "checked: that the URL answers by its name, as for a client"
			: d->name == FSD_NAME_LOCAL
				? "not checked: that the URL's name leads there, as this machine has it in /etc/hosts or on loopback"
			: d->name == FSD_NAME_STAYS
				? "NOT REACHED by the URL's name: it does not follow the application"
				: "not checked: that the URL's name leads there, as it does not answer from this machine");
	if (fsd_drill_has_claim(d))
		fsd_drill_say(d, "checked: that the --claim command succeeds there");
	if (!d->address_count && d->name < FSD_NAME_FOLLOWS)
		fsd_drill_say(
			d,
			"not checked: that clients find it, as this machine has no floating address");
}

/* ---- a single drill ----------------------------------------------------------------------------- */

static void say_pass(const struct fsd_drill *d)
{
	say_arrival(d, "passed");
	for (size_t i = 0; i < d->address_count; i++)
		fsd_drill_say(d, "the floating address %s has moved too", d->addresses[i].text);
	say_checks(d, !d->move.reason[0]);
}

void fsd_drill_print_single(const struct fsd_drill *d, enum fsd_drill_result result)
{
	json_auto_t *all = fsd_drill_move_json(d, result);
	char text[FSD_SHOWN_SIZE];

	if (result != FSD_DRILL_PASSED)
		print_no_pass(d, result, "drill");
	else if (fsd_drill_new_failures(d))
		fsd_complain("warning: the application ran only after a restart: %s",
			     fsd_client_text(fsd_drill_report(d, d->move.to), "last_failure",
					     text));
	warn_of_stop(d);
	if (d->prints_json)
		print_json(all);
	else if (result == FSD_DRILL_PASSED)
		say_pass(d);
}

/* ---- a tour ------------------------------------------------------------------------------------- */

void fsd_drill_print_visit(const struct fsd_drill *d, const json_t *visit)
{
	if (fsd_says_at(visit, "result", "passed"))
		say_arrival(d, "passed");
	else
		fsd_drill_say(d, "%s: %s", fsd_text_at(visit, "result"), d->move.reason);
	warn_of_stop(d);
	FSD_EACH(peer, fsd_at(visit, "depends_on"))
		fsd_complain(
			"warning: the application on %s is connected to %s, and may fail with that member: run that service on each machine, or move it with the application",
			FSD_DRILL_LABEL(d, d->move.to),
			json_is_string(peer) ? json_string_value(peer) : "a service");
}

static void quote_last_lines(const struct fsd_drill *d, const json_t *visit)
{
	json_auto_t *member = json_pack("{s:O?}", "address", fsd_at(visit, "to"));
	char shown[FSD_SHOWN_SIZE];

	if (json_array_size(fsd_at(visit, "last_lines")))
		fsd_complain("the application's last lines on %s:", FSD_DRILL_LABEL(d, member));
	else if (fsd_says_at(visit, "result", "failed") && !fsd_drill_is_cancelled())
		fsd_complain("see the output of the application and of 'dqlitefs run' on %s",
			     FSD_DRILL_LABEL(d, member));
	FSD_EACH(line, fsd_at(visit, "last_lines")) {
		AUTO_FREE char *text = fsd_bytes_of(line);

		fprintf(stderr, "    %s\n", fsd_shown(text ? text : "", shown));
	}
}

static void print_tour_json(const struct fsd_drill *d, enum fsd_drill_result result,
			    const json_t *home, json_t *visits)
{
	const json_t *leader = fsd_drill_leader(d);
	const json_t *end = fsd_drill_is_in_state(d, leader, "running") ? leader : NULL;
	json_auto_t *all =
		json_pack("{s:s, s:o?, s:O?, s:O?, s:O?, s:O?, s:O, s:o}", "result",
			  results[result], "reason",
			  result == FSD_DRILL_PASSED ? NULL : fsd_bytes_json(d->move.reason),
			  "from", fsd_at(home, "address"), "from_machine", machine_of(d, home),
			  "ended_on", fsd_at(end, "address"), "ended_on_machine",
			  machine_of(d, end), "visits", visits, "outage_ms",
			  fsd_number_json(d->outage_ms));

	print_json(all);
}

void fsd_drill_print_tour(const struct fsd_drill *d, enum fsd_drill_result result,
			  const json_t *home, json_t *visits)
{
	if (result == FSD_DRILL_PASSED) {
		fsd_drill_say(d, "the tour has passed on every standby, and has ended on %s",
			      FSD_DRILL_LABEL(d, home));
		say_checks(d, true);
	} else {
		print_no_pass(d, result, "tour");
	}
	if (d->outage_ms) /* after a failure, the outage can outlast the tour */
		fsd_drill_say(d, "in all, %s for %s %.1f s",
			      d->url.port ? "clients got no answer" : "the application was down",
			      result == FSD_DRILL_PASSED ? "about" : "at least",
			      (double)d->outage_ms / FSD_SECOND_MS);
	FSD_EACH(visit, visits)
		quote_last_lines(d, visit);
	if (d->prints_json)
		print_tour_json(d, result, home, visits);
}

/* ---- the mode all ------------------------------------------------------------------------------- */

json_t *fsd_drill_end_round(const struct fsd_drill *d, enum fsd_drill_result result)
{
	json_t *visit = fsd_drill_move_json(d, result);

	json_object_set(visit, "node", fsd_at(d->move.to, "node"));
	json_object_set_new(visit, "had_balancer", json_boolean(d->move.had_balancer));
	if (result == FSD_DRILL_PASSED)
		fsd_drill_say(d, "passed: %s serves again after %.1f s; %s",
			      FSD_DRILL_LABEL(d, d->move.to), seconds(d->move.down_ms),
			      d->move.had_balancer ? "its load balancer has let it go first"
						   : "no load balancer polls its /readyz");
	return visit;
}

void fsd_drill_print_rounds(const struct fsd_drill *d, enum fsd_drill_result result, json_t *visits)
{
	json_auto_t *refusal = fsd_drill_move_json(d, result);

	if (result == FSD_DRILL_PASSED) {
		fsd_drill_say(
			d, "%s",
			json_array_size(fsd_at(d->status, "application"))
				? "checked: that the application starts again, and that its --health command passes, if it has one"
				: "not checked: the application, as no 'dqlitefs run' reports one, so nothing was stopped");
		fsd_drill_say(d, "%s",
			      d->url.port ? "checked: that the URL has answered throughout"
					  : "not checked: that clients get an answer: give --url");
	} else {
		print_no_pass(d, result, "drill");
	}
	if (d->prints_json && d->is_tour)
		print_tour_json(d, result, NULL, visits);
	else if (d->prints_json)
		print_json(json_array_size(visits) ? json_array_get(visits, 0) : refusal);
}
