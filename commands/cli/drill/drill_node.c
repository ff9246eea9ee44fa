/* A drill's requests to its node, and what the answers say about the application. See drill.h. */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/identity.h"
#include "base/reach.h"
#include "base/text.h"
#include "cli/drill/drill.h"
#include "client/tours.h"
#include "client/units.h"
#include "scope.h"

#define CALL_MS (FSD_REACH_MS + 3000)
#define LEASE_MS 12000 /* longer than the node takes for any request of a tour */
#define RENEW_LEASE_MS 1000
#define PROOF_MS 60000	/* `run` gives a proof up before that */
#define REORDER_MS 8000 /* another command's order may have replaced ours */

/* ---- reading the status ------------------------------------------------------------------------- */

json_t *fsd_drill_leader(const struct fsd_drill *d)
{
	return fsd_at(d->status, "leader");
}

json_t *fsd_drill_report(const struct fsd_drill *d, const json_t *node)
{
	return fsd_entry_about(fsd_at(d->status, "application"), node);
}

json_t *fsd_drill_proof(const struct fsd_drill *d, const json_t *node)
{
	return fsd_member_facts(d->status, node, "application");
}

bool fsd_drill_is_in_state(const struct fsd_drill *d, const json_t *node, const char *state)
{
	return fsd_says_at(fsd_drill_report(d, node), "state", state);
}

uint64_t fsd_drill_new_failures(const struct fsd_drill *d)
{
	const uint64_t failures = fsd_number_at(fsd_drill_report(d, d->move.to), "failures");

	return failures > d->move.failures ? failures - d->move.failures : 0;
}

/* ---- reasons ------------------------------------------------------------------------------------ */

void fsd_drill_explain(struct fsd_drill *d, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	fsd_text_vappend(d->move.reason, sizeof(d->move.reason), format, args);
	va_end(args);
}

void fsd_drill_explain_whereabouts(struct fsd_drill *d)
{
	char cause[FSD_SHOWN_SIZE];
	bool is_anywhere = false;

	if (!fsd_at(d->status, "application")) {
		fsd_drill_explain(
			d,
			"; the application's state is unknown: run 'dqlitefs status' on another node");
		return;
	}
	FSD_EACH(r, fsd_at(d->status, "application")) {
		if (fsd_says_at(r, "state", "standby") || fsd_says_at(r, "state", "stopped"))
			continue;
		fsd_drill_explain(d, "%s %s on %s", is_anywhere ? "," : "; the application is now",
				  fsd_text_at(r, "state"), FSD_DRILL_LABEL(d, r));
		if (!fsd_says_at(r, "state", "running") &&
		    json_is_string(fsd_at(r, "last_failure")))
			fsd_drill_explain(d, " (last failure: %s)",
					  fsd_client_text(r, "last_failure", cause));
		is_anywhere = true;
	}
	if (!is_anywhere)
		fsd_drill_explain(d, "; no connected node runs the application now");
}

void fsd_drill_explain_output(struct fsd_drill *d)
{
	AUTO_FREE char *unit = fsd_units_enabled("dqlitefs-run", d->query.mount.mountpoint);

	if (unit)
		fsd_drill_explain(d, "; to see why, run there: journalctl -u %s", unit);
	else
		fsd_drill_explain(d, ": see the output of 'dqlitefs run' there");
}

/* ---- requests ----------------------------------------------------------------------------------- */

static json_t *lease_call(uint32_t tour, int ms)
{
	return json_pack("{s:s, s:I, s:i}", "name", "lease", "tour", (json_int_t)tour, "ms", ms);
}

void fsd_drill_renew_lease(struct fsd_drill *d)
{
	if (!d->lease || rlog_clock_ms() - d->lease_renewed_ms < RENEW_LEASE_MS)
		return;
	d->lease_renewed_ms = rlog_clock_ms();
	json_decref(fsd_query_ask(&d->query, json_pack("{s:s, s:o}", "command", "call", "call",
						       lease_call(d->lease, LEASE_MS))));
	if (d->reports_progress)
		fsd_tours_report_progress(&d->query);
}

json_t *fsd_drill_ask(struct fsd_drill *d, json_t *request)
{
	char error[FSD_SHOWN_SIZE];
	json_t *answer;

	fsd_drill_renew_lease(d);
	answer = fsd_query_ask(&d->query, request);
	if (answer && !fsd_at(answer, "error"))
		return answer;
	fsd_drill_explain(d, "%s",
			  answer ? fsd_client_text(answer, "error", error)
				 : fsd_query_why_silent(&d->query));
	json_decref(answer);
	return NULL;
}

json_t *fsd_drill_call(struct fsd_drill *d, json_t *call, const char *filter, const json_t *node)
{
	json_t *request =
		json_pack("{s:s, s:o, s:i}", "command", "call", "call", call, "wait_ms", CALL_MS);
	json_auto_t *answer = NULL;

	if (filter)
		json_object_set(request, filter, fsd_at(node, "node"));
	answer = fsd_drill_ask(d, request);
	return json_incref(fsd_at(answer, "replies"));
}

static bool replace_status(struct fsd_drill *d, bool asks_members)
{
	json_t *status = fsd_drill_ask(d, json_pack("{s:s, s:b, s:b}", "command", "status", "brief",
						    1, "ask", (int)asks_members));

	json_decref(d->status);
	d->status = status;
	return status;
}

bool fsd_drill_refresh(struct fsd_drill *d)
{
	return replace_status(d, false);
}

bool fsd_drill_survey(struct fsd_drill *d)
{
	/* Index 1: a busy cluster's followers always lack the newest entries, and the transfer waits for those. */
	json_auto_t *quorum =
		fsd_drill_ask(d, json_pack("{s:s, s:i}", "command", "quorum", "index", 1));

	if (!quorum || !replace_status(d, true))
		return false;
	json_object_set(d->status, "quorum", quorum);
	fsd_conditions_judge(d->status, d->query.mount.mountpoint);
	return true;
}

/* ---- proofs ------------------------------------------------------------------------------------- */

/* Is the member's last proof older than all the orders in `tickets`? False for a plain command, which has no proof. */
static bool owes_proof(const struct fsd_drill *d, const json_t *member, const json_t *tickets)
{
	const json_t *its = fsd_at(fsd_drill_proof(d, member), "ticket");

	FSD_EACH(ticket, tickets)
		if (json_equal(ticket, its))
			return false;
	return its;
}

static const json_t *debtor(const struct fsd_drill *d, const json_t *node, const json_t *tickets)
{
	FSD_EACH(member, fsd_at(d->status, "members"))
		if ((!node || fsd_is_same_node(member, node)) && owes_proof(d, member, tickets))
			return member;
	return NULL;
}

bool fsd_drill_renew_proofs(struct fsd_drill *d, const json_t *node)
{
	const uint64_t until_ms = rlog_clock_ms() + PROOF_MS;
	json_auto_t *tickets = json_array();

	for (uint64_t order_ms = 0;; usleep(FSD_DRILL_LOOK_MS * 1000)) {
		if (rlog_clock_ms() >= order_ms) {
			json_auto_t *answer =
				fsd_drill_ask(d, json_pack("{s:s}", "command", "prove"));

			if (!answer)
				return false;
			json_array_append(tickets, fsd_at(answer, "ticket"));
			order_ms = rlog_clock_ms() + REORDER_MS;
		}
		if (!fsd_drill_refresh(d))
			return false;
		/* A single drill does with the node's own short wait. */
		if (!d->is_tour || !debtor(d, node, tickets))
			return true;
		if (rlog_clock_ms() >= until_ms)
			break;
	}
	fsd_drill_explain(d, "'dqlitefs run' on %s has not checked the application within a minute",
			  FSD_DRILL_LABEL(d, debtor(d, node, tickets)));
	return false;
}

/* ---- the lease ---------------------------------------------------------------------------------- */

int fsd_drill_take_lease(struct fsd_drill *d)
{
	const uint32_t tour = fsd_identity_random32() | 1;
	json_auto_t *replies = fsd_drill_call(d, lease_call(tour, LEASE_MS), NULL, NULL);
	const char *node;
	json_t *reply;

	if (!replies)
		return -EIO;
	d->lease = tour;
	json_object_foreach(replies, node, reply)
	{
		if (!json_is_false(fsd_at(reply, "granted")))
			continue;
		fsd_drill_explain(d, "another tour is under way");
		fsd_drill_end_lease(d);
		return -EBUSY;
	}
	return 0;
}

void fsd_drill_end_lease(struct fsd_drill *d)
{
	if (d->lease)
		json_decref(fsd_query_ask(&d->query,
					  json_pack("{s:s, s:o, s:i}", "command", "call", "call",
						    lease_call(d->lease, 0), "wait_ms", CALL_MS)));
	d->lease = 0;
}

bool fsd_drill_has_claim(const struct fsd_drill *d)
{
	return fsd_flag_at(fsd_member_facts(d->status, d->status, "options"), "claim");
}
