/* Moves the application (daemon/app/move.h), and watches the reports of `run` (daemon/app/application.h) until it has arrived. See drill.h.
 *
 * The floating addresses are those in this machine's file for dqlitefs-address@.service.
 */
#include <sys/param.h>
#include <unistd.h>
#include "address/address.h"
#include "base/application.h"
#include "cli/cmd_address.h"
#include "cli/drill/drill.h"
#include "scope.h"
#include "supervise/run/claim.h"

#define QUICK_LOOK_MS 10
#define SLOW_FROM_MS 5000
/* By then the previous holder has let an address go. */
#define RELEASED_MS (FSD_ADDRESS_LINGER_MS + 1000)
#define ADDRESS_MS 10000 /* for the next one to take it */
#define CLAIM_MS (2 * (uint64_t)FSD_CLAIM_TIMEOUT_MS)
/* Many an application opens its port first, and then ends because it lacks a dependency. */
#define STAY_MS 2000

void fsd_drill_aim(struct fsd_drill *d, json_t *to)
{
	struct fsd_drill_move *m = &d->move;

	fsd_child_free(&d->visitor);
	json_incref(to);
	json_decref(m->from);
	json_decref(m->to);
	json_decref(m->handover_ms);
	json_decref(m->down_ms);
	json_decref(m->reached_ms);
	json_decref(m->name_down_ms);
	json_decref(m->left_behind);
	json_decref(m->depends_on);
	*m = (struct fsd_drill_move){.from = to ? json_incref(fsd_drill_leader(d)) : NULL,
				     .to = to,
				     .failures = fsd_number_at(fsd_drill_report(d, to), "failures"),
				     .begun_ms = rlog_clock_ms()};
}

uint64_t fsd_drill_elapsed_ms(const struct fsd_drill *d)
{
	return rlog_clock_ms() - d->move.begun_ms;
}

static bool transfer(struct fsd_drill *d)
{
	struct fsd_drill_move *m = &d->move;
	char timeout[FSD_QUANTITY_SIZE];
	json_auto_t *answer = NULL;

	fsd_drill_start_visitor(d);
	m->begun_ms = rlog_clock_ms();
	for (bool is_first = true;; is_first = false) {
		json_auto_t *previous = answer;

		answer = fsd_drill_ask(d, json_pack("{s:s, s:O, s:b, s:b, s:O*}", "command",
						    "transfer", "to", fsd_at(m->to, "address"),
						    "repeats", 1, "proved", 1, "stopping",
						    fsd_at(previous, "stopping")));
		if (!fsd_at(answer, "stopping"))
			break;
		if (d->has_timeout && fsd_drill_elapsed_ms(d) >= d->timeout_ms) {
			fsd_drill_explain(
				d,
				"the previous instance on %s did not end within %s, and the next one starts there too",
				FSD_DRILL_LABEL(d, m->from),
				fsd_duration_text(d->timeout_ms, timeout));
			return false;
		}
		if (is_first)
			fsd_drill_say(d, "waiting for the application to stop");
	}
	if (answer)
		m->handover_ms = fsd_number_json(fsd_drill_elapsed_ms(d));
	return answer;
}

/* Tells the node whether its next move kills the application. Returns whether the node has agreed. */
static bool arm(struct fsd_drill *d, const json_t *node, bool kills)
{
	json_auto_t *replies =
		fsd_drill_call(d, json_pack("{s:s, s:b}", "name", "crash", "armed", (int)kills),
			       "only", node);

	return fsd_flag_at(json_object_get(replies, fsd_text_at(node, "node")), "can_crash");
}

bool fsd_drill_try_claim(struct fsd_drill *d)
{
	const json_t *leader = fsd_drill_leader(d);

	for (; fsd_member_facts(d->status, leader, "claim"); usleep(FSD_DRILL_LOOK_MS * 1000)) {
		json_auto_t *replies =
			fsd_drill_call(d, json_pack("{s:s}", "name", "claim"), "only", leader);
		const json_t *reply = json_object_get(replies, fsd_text_at(leader, "node"));

		if (fsd_string_at(reply, "refusal"))
			fsd_drill_explain(d, "%s", fsd_text_at(reply, "refusal"));
		if (!fsd_flag_at(reply, "is_pending"))
			return !fsd_string_at(reply, "refusal");
	}
	return true;
}

bool fsd_drill_transfer(struct fsd_drill *d)
{
	bool has_moved = false;

	if (!fsd_is_same_node(d->move.from, d->move.to) && !fsd_drill_try_claim(d))
		return false;
	if (!d->kills)
		return transfer(d);
	if (arm(d, d->move.from, true))
		has_moved = transfer(d);
	else
		fsd_drill_explain(d,
				  "%s has not agreed to kill the application: see its daemon log",
				  FSD_DRILL_LABEL(d, d->move.from));
	arm(d, d->move.from, false);
	return has_moved;
}

/* ---- the application ---------------------------------------------------------------------------- */

static bool explain_failure(struct fsd_drill *d)
{
	char cause[FSD_SHOWN_SIZE];

	fsd_drill_explain(d, "the application failed on %s (%s)", FSD_DRILL_LABEL(d, d->move.to),
			  fsd_client_text(fsd_drill_report(d, d->move.to), "last_failure", cause));
	return false;
}

static bool explain_departure(struct fsd_drill *d)
{
	fsd_drill_explain(d, "leadership did not stay on %s", FSD_DRILL_LABEL(d, d->move.to));
	return false;
}

/* Has an operator interrupted the tour, or begun maintenance? True with a reason. */
static bool is_called_off(struct fsd_drill *d)
{
	char line[FSD_SHOWN_SIZE];

	if (d->may_be_cancelled && fsd_drill_is_cancelled())
		fsd_drill_explain(d, "the tour was interrupted");
	else if (fsd_status_is_in_maintenance(d->status, d->query.mount.mountpoint, line))
		fsd_drill_explain(d, "%s", line);
	else
		return false;
	return true;
}

bool fsd_drill_still_runs(struct fsd_drill *d)
{
	if (fsd_drill_new_failures(d) &&
	    (d->is_tour || !fsd_drill_is_in_state(d, d->move.to, "running") ||
	     fsd_member_down_part(d->status, d->move.to)))
		return explain_failure(d);
	if (is_called_off(d))
		return false;
	if (!fsd_is_same_node(fsd_drill_leader(d), d->move.to))
		return explain_departure(d);
	if (fsd_drill_is_in_state(d, d->move.to, "running"))
		return true;
	fsd_drill_explain(d, "the application did not keep running on %s",
			  FSD_DRILL_LABEL(d, d->move.to));
	return false;
}

bool fsd_drill_keeps_running(struct fsd_drill *d)
{
	const uint64_t until_ms = rlog_clock_ms() + STAY_MS;

	while (rlog_clock_ms() < until_ms) {
		usleep(FSD_DRILL_LOOK_MS * 1000);
		if (!fsd_drill_refresh(d) || !fsd_drill_still_runs(d))
			return false;
	}
	return true;
}

static bool has_instance(const struct fsd_drill *d, const json_t *node)
{
	return fsd_drill_is_in_state(d, node, "running") ||
	       fsd_drill_is_in_state(d, node, "starting") ||
	       fsd_drill_is_in_state(d, node, "stopping");
}

/* Has the move taken `*limit_ms`? True with a reason. Without --timeout, the limit grows while `run` waits for a first
 * start. */
static bool is_overdue(struct fsd_drill *d, uint64_t *limit_ms)
{
	const struct fsd_drill_move *m = &d->move;
	const uint64_t elapsed_ms = fsd_drill_elapsed_ms(d);
	char limit[FSD_QUANTITY_SIZE];

	if (!d->has_timeout && fsd_drill_is_in_state(d, m->to, "starting") &&
	    !fsd_drill_new_failures(d) && elapsed_ms < FSD_APP_START_MAX_MS)
		*limit_ms = MAX(*limit_ms, elapsed_ms + ADDRESS_MS);
	if (elapsed_ms < *limit_ms)
		return false;
	fsd_duration_text(d->has_timeout ? *limit_ms : *limit_ms / FSD_SECOND_MS * FSD_SECOND_MS,
			  limit);
	fsd_drill_explain(d,
			  m->down_ms ? "the previous instance on %s did not end within %s"
				     : "the application was not healthy on %s within %s",
			  FSD_DRILL_LABEL(d, m->down_ms ? m->from : m->to), limit);
	return true;
}

static bool await_application(struct fsd_drill *d, uint64_t *limit_ms)
{
	struct fsd_drill_move *m = &d->move;
	const bool stays = fsd_is_same_node(m->from, m->to);
	/* The first leader's report says "running" until its `run` has noticed the move. */
	bool has_left = false, has_told = false;

	while (fsd_drill_refresh(d)) {
		const json_t *leader = fsd_drill_leader(d);
		const bool is_back = !stays && fsd_is_same_node(leader, m->from);
		const bool runs = fsd_drill_is_in_state(d, leader, "running");

		if (d->is_tour && fsd_drill_new_failures(d))
			return explain_failure(d);
		has_left |=
			!fsd_drill_is_in_state(d, m->from, "running") || fsd_drill_new_failures(d);
		if (runs && !fsd_is_same_node(leader, m->to) && (!is_back || has_left))
			return explain_departure(d);
		if (!runs || is_back)
			json_decref(TAKE_POINTER(m->down_ms));
		else if (!m->down_ms)
			m->down_ms = fsd_number_json(fsd_drill_elapsed_ms(d));
		if (m->down_ms && (stays || !has_instance(d, m->from)))
			return true;
		if (is_called_off(d) || is_overdue(d, limit_ms))
			return false;
		if (!has_told && !m->down_ms &&
		    fsd_drill_elapsed_ms(d) >= fsd_number_of(m->handover_ms) + SLOW_FROM_MS) {
			fsd_drill_say(
				d,
				"waiting for the application to start, and for its --health command");
			has_told = true;
		}
		usleep((fsd_drill_elapsed_ms(d) < SLOW_FROM_MS ? QUICK_LOOK_MS
							       : FSD_DRILL_LOOK_MS) *
		       1000);
	}
	return false;
}

/* ---- the floating addresses --------------------------------------------------------------------- */

static bool pause_and_refresh(struct fsd_drill *d)
{
	usleep(FSD_DRILL_LOOK_MS * 1000);
	return fsd_drill_refresh(d);
}

/* Could the machine that answers for a floating address still be the previous leader? That may keep the address for a while,
 * and a third machine cannot tell the two apart until the new holder reports. */
static bool is_holder_ambiguous(const struct fsd_drill *d)
{
	const struct fsd_drill_move *m = &d->move;

	return !fsd_is_same_node(d->status, m->to) && !fsd_is_same_node(d->status, m->from) &&
	       !fsd_flag_at(fsd_member_facts(d->status, m->to, "address"), "held") &&
	       fsd_drill_elapsed_ms(d) < fsd_number_of(m->down_ms) + RELEASED_MS;
}

/* As fsd_address_locate(). For a routed address, the report of the target's holder counts. */
static int locate(const struct fsd_drill *d, const struct fsd_floating *a, enum fsd_holder *out)
{
	const json_t *report = fsd_member_facts(d->status, d->move.to, "address");

	if (!a->is_routed || fsd_is_same_node(d->status, d->move.to))
		return fsd_address_locate(a, out);
	*out = fsd_flag_at(report, "held") ? FSD_HELD_ELSEWHERE : FSD_HELD_NOWHERE;
	return 0;
}

static bool await_address(struct fsd_drill *d, const struct fsd_floating *a, uint64_t limit_ms)
{
	const uint64_t until_ms = MIN(fsd_number_of(d->move.down_ms) + ADDRESS_MS, limit_ms);
	const enum fsd_holder wanted =
		fsd_is_same_node(d->status, d->move.to) ? FSD_HELD_HERE : FSD_HELD_ELSEWHERE;
	enum fsd_holder holder;
	bool is_last;

	while (is_holder_ambiguous(d))
		if (!pause_and_refresh(d))
			return false;
	do {
		is_last = fsd_drill_elapsed_ms(d) >= until_ms;
		if (locate(d, a, &holder)) {
			fsd_drill_explain(d, "the floating address %s could not be checked",
					  a->text);
			return false;
		}
		if (holder == wanted)
			return true;
		if (!pause_and_refresh(d) || (d->is_tour && !fsd_drill_still_runs(d)))
			return false;
	} while (!is_last);
	fsd_drill_explain(d, "the floating address %s is on %s: ", a->text,
			  holder == FSD_HELD_NOWHERE ? "no machine" : "the wrong machine");
	fsd_addresses_advise(d->query.mount.mountpoint, fsd_text_at(d->move.to, "address"),
			     d->move.reason);
	return false;
}

/* Waits until the --claim command has succeeded on the target (supervise/run/claim.h). */
static bool await_claim(struct fsd_drill *d)
{
	const uint64_t until_ms = rlog_clock_ms() + CLAIM_MS;
	const json_t *fact;

	for (;;) {
		fact = fsd_member_facts(d->status, d->move.to, "claim");
		if (fsd_flag_at(fact, "succeeded"))
			return true;
		if (fsd_string_at(fact, "failure") || rlog_clock_ms() >= until_ms)
			break;
		if (!pause_and_refresh(d) || (d->is_tour && !fsd_drill_still_runs(d)))
			return false;
	}
	fsd_drill_explain(d, "the --claim command %s on %s",
			  fsd_string_at(fact, "failure") ? fsd_text_at(fact, "failure")
							 : "has reported no success",
			  FSD_DRILL_LABEL(d, d->move.to));
	fsd_drill_explain_output(d);
	return false;
}

bool fsd_drill_await_arrival(struct fsd_drill *d)
{
	uint64_t limit_ms = d->timeout_ms + (d->has_timeout ? 0 : fsd_drill_elapsed_ms(d));

	if (!await_application(d, &limit_ms))
		return false;
	for (size_t i = 0; i < d->address_count; i++)
		if (!await_address(d, &d->addresses[i], limit_ms))
			return false;
	return !fsd_drill_has_claim(d) || await_claim(d);
}
