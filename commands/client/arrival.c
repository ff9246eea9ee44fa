/* See arrival.h. It follows the reports of the members' `run` in the node's status. */
#include "client/arrival.h"

#include <stdio.h>
#include <sys/param.h>
#include <unistd.h>
#include "base/instance.h"
#include "base/report_json.h"
#include "client/client.h"
#include "client/members.h"
#include "conditions/inquiry.h"
#include "conditions/prospects.h"

#define LOOK_US 50000
#define EXPLAIN_MS 3000
/* A report can be this old. And without a health check, even an application that ends at once runs for a moment. */
#define STEADY_MS FSD_APP_REPORT_MS
#define RUN_BEGINS_MS 10000  /* after a boot, its unit waits for the container engine */
#define CLAIM_BEGINS_MS 5000 /* after the application's start */
#define FAILURES_MAX 2	     /* on each node */

struct summary {
	/* How many nodes have a supervisor; run the application, or have not failed too often yet; and run it. */
	unsigned supervised, hopeful, running;
	unsigned banned; /* for a cause that does not end by itself */
	bool is_broken;	 /* a part or the claim keeps failing */
	uint64_t failures;
	char why[FSD_SHOWN_SIZE];
};

/* An address that the leader cannot hold does not count, if it has another. */
static bool lacks_address(const json_t *status, const json_t *node)
{
	const json_t *facts = fsd_member_facts(status, node, "address");

	return fsd_is_same_node(fsd_at(status, "leader"), node) &&
	       json_is_false(fsd_at(facts, "held")) &&
	       !(fsd_flag_at(facts, "held_any") && json_array_size(fsd_at(facts, "unusable")));
}

/* Sums up the members' reports in `s`. `first` is the status at the start of the wait. */
static void look(const json_t *status, const json_t *first, bool elsewhere, struct summary *s)
{
	const json_t *reports = json_object_get(status, "application");
	char address[FSD_SHOWN_SIZE], cause[FSD_SHOWN_SIZE];

	*s = (struct summary){.why = "no 'dqlitefs run' starts it"};
	for (size_t i = 0; i < json_array_size(reports); i++) {
		json_t *r = json_array_get(reports, i);
		const uint64_t failures = fsd_number_at(r, "failures");
		const uint64_t before =
			fsd_number_at(fsd_entry_about(fsd_at(first, "application"), r), "failures");
		const bool runs = fsd_says_at(r, "state", "running");
		const json_t *part = fsd_member_down_part(status, r);
		/* A machine that has the clients already needs no claim. */
		const json_t *claim =
			fsd_flag_at(r, "has_clients") ? NULL : fsd_member_facts(status, r, "claim");
		/* A drain has not caused an operator's stop, or a failure that preceded it. */
		const bool is_excused = elsewhere && (!fsd_flag_at(part, "has_failed") ||
						      fsd_member_down_part(first, r));
		const bool is_banned =
			fsd_application_report_of(r).hindrance >= FSD_HINDRANCE_UNBOUND;

		if (fsd_says_at(r, "state", "stopped"))
			continue;
		s->supervised++;
		if (elsewhere && fsd_is_same_node(status, r))
			continue;
		s->banned += is_banned;
		s->hopeful += runs || (!is_banned && failures < before + FAILURES_MAX);
		fsd_client_text(r, "address", address);
		if (runs && elsewhere && lacks_address(status, r)) {
			snprintf(s->why, sizeof(s->why), "%.300s lacks the floating address",
				 address);
		} else if (runs && elsewhere && claim && !fsd_flag_at(claim, "succeeded")) {
			s->is_broken = fsd_string_at(claim, "failure");
			snprintf(s->why, sizeof(s->why), "the --claim command %.300s on %.300s",
				 s->is_broken ? fsd_client_text(claim, "failure", cause)
					      : "has not succeeded",
				 address);
		} else if (runs && part && !is_excused) {
			s->is_broken = failures >= before + FAILURES_MAX;
			snprintf(s->why, sizeof(s->why),
				 "%.200s is down on %.300s, while the rest runs",
				 fsd_client_text(part, "name", cause), address);
		} else if (runs) {
			s->running++;
			s->failures += failures;
		} else if (failures > before || fsd_says_at(r, "state", "failed")) {
			snprintf(s->why, sizeof(s->why), "it failed on %.300s (%.200s)", address,
				 fsd_client_text(r, "last_failure", cause));
		} else if (fsd_says_at(r, "state", "starting")) {
			snprintf(s->why, sizeof(s->why),
				 "it is still starting on %.300s, and may need a longer --timeout",
				 address);
		}
	}
}

/* A ban is known even where the application does not count as down: without a leader, and just after a start or an election. */
static void print_machines(const json_t *status, const char *mountpoint)
{
	json_auto_t *machines = fsd_prospects_json(
		&(struct fsd_inquiry){.status = status, .mountpoint = mountpoint});
	char line[FSD_SHOWN_SIZE];

	FSD_EACH(machine, machines)
		if (fsd_says_at(status, "application_state", "down") ||
		    fsd_flag_at(machine, "banned"))
			fsd_complain("%s", fsd_client_text(machine, "message", line));
}

void fsd_arrival_explain(const char *mountpoint)
{
	struct fsd_query q;
	json_auto_t *status = fsd_query_open(&q, mountpoint)
				      ? NULL
				      : fsd_query_call(&q, fsd_client_brief_status());

	if (status)
		print_machines(status, q.mount.mountpoint);
	fsd_query_close(&q);
}

static enum fsd_arrival await(struct fsd_query *q, bool elsewhere, uint64_t timeout_ms)
{
	const uint64_t begin_ms = rlog_clock_ms();
	uint64_t changed_ms = 0; /* since `begin_ms` */
	json_auto_t *first = NULL, *status = NULL;
	struct summary now, last = {0};

	for (bool is_explained = false;; usleep(LOOK_US), last = now) {
		const uint64_t waited_ms = rlog_clock_ms() - begin_ms;
		bool is_steady;

		json_decref(status);
		status = fsd_query_call(q, fsd_client_brief_status());
		if (!status)
			return FSD_ARRIVAL_FAILED;
		if (!json_is_string(json_object_get(status, "application_state")) ||
		    json_is_object(json_object_get(status, "maintenance")))
			return FSD_ARRIVAL_NOT_WANTED;
		first = first ? first : json_incref(status);
		look(status, first, elsewhere, &now);
		if (!now.running != !last.running || now.failures != last.failures ||
		    now.banned != last.banned)
			changed_ms = waited_ms;
		is_steady = waited_ms - changed_ms >= STEADY_MS &&
			    !fsd_says_at(status, "application_state", "unknown");
		if (is_steady && now.running)
			return FSD_ARRIVAL_RUNS;
		if (is_steady && !now.supervised && waited_ms >= MIN(timeout_ms, RUN_BEGINS_MS))
			return FSD_ARRIVAL_UNSUPERVISED;
		if ((is_steady && now.supervised && !now.hopeful) || now.is_broken ||
		    waited_ms >= timeout_ms + STEADY_MS)
			break;
		if (!now.running && waited_ms >= EXPLAIN_MS && !is_explained) {
			fsd_complain("waiting for the application to start");
			is_explained = true;
		}
	}
	fsd_complain("the application is not up%s: %s; see: dqlitefs status %s",
		     elsewhere ? " on another node" : "",
		     now.running ? "it has only just started" : now.why,
		     FSD_DIRECTORY_WORD(q->mount.mountpoint));
	print_machines(status, q->mount.mountpoint);
	return FSD_ARRIVAL_FAILED;
}

enum fsd_arrival fsd_arrival_await(const char *mountpoint, bool elsewhere, uint64_t timeout_ms)
{
	struct fsd_query q;
	const enum fsd_arrival arrival = fsd_query_open(&q, mountpoint)
						 ? FSD_ARRIVAL_FAILED
						 : await(&q, elsewhere, timeout_ms);

	fsd_query_close(&q);
	return arrival;
}

static bool await_claim(struct fsd_query *q, const json_t *moved_to, uint64_t timeout_ms)
{
	const uint64_t until_ms = rlog_clock_ms() + timeout_ms;
	uint64_t due_ms = rlog_clock_ms() + CLAIM_BEGINS_MS;
	json_auto_t *first = fsd_query_call(q, fsd_client_brief_status());
	const json_t *node = moved_to ? moved_to : fsd_at(first, "leader");
	char cause[FSD_SHOWN_SIZE] = "has not succeeded";

	if (!first || (!moved_to && !fsd_member_facts(first, node, "claim")))
		return first;
	for (;; usleep(LOOK_US)) {
		json_auto_t *status = fsd_query_ask(q, fsd_client_brief_status());
		const json_t *claim = fsd_member_facts(status, node, "claim");
		const json_t *report = fsd_entry_about(fsd_at(status, "application"), node);

		if (fsd_flag_at(claim, "succeeded") || fsd_flag_at(report, "has_clients"))
			return true;
		if (fsd_string_at(claim, "last_failure"))
			fsd_client_text(claim, "last_failure", cause);
		if (claim || (fsd_is_same_node(fsd_at(status, "leader"), node) &&
			      !fsd_says_at(report, "state", "running")))
			due_ms = rlog_clock_ms() + CLAIM_BEGINS_MS;
		if (fsd_string_at(claim, "failure") || rlog_clock_ms() >= MIN(due_ms, until_ms))
			break;
	}
	fsd_complain(
		"clients have not followed: the --claim command %s on %s, so the application may move again; see: dqlitefs status %s",
		cause, FSD_MEMBER_SHOWN(first, node), FSD_DIRECTORY_WORD(q->mount.mountpoint));
	return false;
}

bool fsd_arrival_await_claim(const char *mountpoint, const json_t *moved_to, uint64_t timeout_ms)
{
	struct fsd_query q;
	const bool have_followed =
		!fsd_query_open(&q, mountpoint) && await_claim(&q, moved_to, timeout_ms);

	fsd_query_close(&q);
	return have_followed;
}
