/* Requests the URL by its name, and so through whatever clients use: DNS, a balancer or a tunnel. See drill.h. */
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "cli/drill/drill.h"

#define HALT_MS 15000 /* outlasts a node's slowest answer */
#define PAUSE_US 300000
#define SLOW_NAME_MS 5000

/* Returns NULL if the URL answers by its name, and otherwise the cause as a new string. */
static json_t *ask(struct fsd_drill *d)
{
	fsd_drill_renew_lease(d);
	return fsd_site_request(&d->url, NULL);
}

bool fsd_drill_name_answers(struct fsd_drill *d)
{
	json_auto_t *cause = ask(d);

	return !cause;
}

/* Keeps the application on `leader` stopped for so long. Returns its reply as a new object, or NULL. */
static json_t *halt(struct fsd_drill *d, const json_t *leader, unsigned ms)
{
	json_auto_t *replies =
		fsd_drill_call(d, json_pack("{s:s, s:i}", "name", "halt", "ms", (int)ms), "only",
			       leader);

	return json_incref(json_object_get(replies, fsd_text_at(leader, "node")));
}

static bool await_halt(struct fsd_drill *d, const json_t *leader)
{
	const uint64_t until_ms = rlog_clock_ms() + d->timeout_ms;

	for (;; usleep(FSD_DRILL_LOOK_MS * 1000)) {
		json_auto_t *reply = halt(d, leader, HALT_MS);

		if (fsd_flag_at(reply, "is_stopped"))
			return true;
		if (!fsd_at(reply, "is_stopped") || rlog_clock_ms() >= until_ms)
			return false;
	}
}

/* Does the name answer while the application stays stopped? A child asks, because the request may outlast a halt and the lease. */
static bool answers_during_halt(struct fsd_drill *d, const json_t *leader)
{
	if (!fsd_drill_start_patient_visitor(d))
		return fsd_drill_name_answers(d);
	for (; fsd_child_poll(&d->visitor) == -EINPROGRESS; usleep(FSD_DRILL_LOOK_MS * 1000))
		json_decref(halt(d, leader, HALT_MS));
	return !d->visitor.code;
}

/* Waits until the application runs on `leader` again, and with `by_name` until the name answers too. */
static bool await_restart(struct fsd_drill *d, const json_t *leader, bool by_name)
{
	const uint64_t until_ms = rlog_clock_ms() + d->timeout_ms;

	do {
		usleep(PAUSE_US);
		if (fsd_drill_refresh(d) && fsd_drill_is_in_state(d, leader, "running") &&
		    (!by_name || fsd_drill_name_answers(d)))
			return true;
	} while (rlog_clock_ms() < until_ms && !fsd_drill_is_cancelled());
	return false;
}

enum fsd_drill_halt fsd_drill_halt_for_name(struct fsd_drill *d)
{
	json_auto_t *leader = json_incref(fsd_drill_leader(d));
	const uint64_t begun_ms = rlog_clock_ms();
	bool has_stopped, has_answered, is_back;

	fsd_drill_say(
		d,
		"restarting the application, to see that the answer by the URL's name is its own");
	has_stopped = await_halt(d, leader);
	has_answered = has_stopped && answers_during_halt(d, leader);
	json_decref(halt(d, leader, 0));
	is_back = await_restart(d, leader, has_stopped && !has_answered);
	d->has_checked_name = has_stopped;
	d->outage_ms += has_stopped && !has_answered ? rlog_clock_ms() - begun_ms : 0;
	if (!is_back) {
		fsd_drill_explain(d, "the application did not answer again after a restart on %s",
				  FSD_DRILL_LABEL(d, leader));
		return FSD_HALT_STAYS_DOWN;
	}
	if (!has_stopped) {
		fsd_drill_explain(
			d,
			"%s did not stop the application for a check of the URL's name: see the log of its 'dqlitefs run'",
			FSD_DRILL_LABEL(d, leader));
		return FSD_HALT_UNTRIED;
	}
	if (has_answered)
		fsd_drill_explain(
			d,
			"the URL answers by its name even while the application is stopped, so a cache or another server answers: choose a page that only the application can give");
	return has_answered ? FSD_HALT_ANSWERED : FSD_HALT_PASSED;
}

static bool is_floating(const struct fsd_drill *d, const struct addrinfo *ai)
{
	char host[NI_MAXHOST] = "";

	getnameinfo(ai->ai_addr, ai->ai_addrlen, host, sizeof(host), NULL, 0, NI_NUMERICHOST);
	for (size_t i = 0; i < d->address_count; i++)
		if (!strcmp(host, d->addresses[i].text))
			return true;
	return false;
}

/* Does the name stand only for floating addresses? Then nothing is between a client and the leader. */
static bool names_floating_address(const struct fsd_drill *d)
{
	const size_t bracket = d->url.host[0] == '[';
	char name[sizeof(d->url.host)];
	struct addrinfo *found;
	bool are_floating = true;

	snprintf(name, sizeof(name), "%.*s", (int)strcspn(d->url.host + bracket, "]"),
		 d->url.host + bracket);
	if (getaddrinfo(name, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found))
		return false;
	for (const struct addrinfo *ai = found; ai; ai = ai->ai_next)
		are_floating &= is_floating(d, ai);
	freeaddrinfo(found);
	return are_floating;
}

bool fsd_drill_doubt_name(struct fsd_drill *d)
{
	enum fsd_drill_halt outcome;

	if (d->name != FSD_NAME_FOLLOWS || d->has_checked_name)
		return true;
	d->has_checked_name = names_floating_address(d);
	outcome = d->has_checked_name ? FSD_HALT_PASSED : fsd_drill_halt_for_name(d);
	if (outcome == FSD_HALT_STAYS_DOWN)
		return false;
	if (outcome == FSD_HALT_ANSWERED)
		d->name = FSD_NAME_STAYS;
	if (outcome != FSD_HALT_PASSED)
		fsd_complain("warning: %s", d->move.reason);
	d->move.reason[0] = '\0';
	return true;
}

bool fsd_drill_await_name(struct fsd_drill *d, uint64_t limit_ms)
{
	const uint64_t until_ms = rlog_clock_ms() + limit_ms;
	uint64_t slow_ms = rlog_clock_ms() + SLOW_NAME_MS;

	for (; d->name >= FSD_NAME_FOLLOWS; usleep(PAUSE_US)) {
		json_auto_t *cause = ask(d);

		if (!cause) {
			d->move.reached = json_true();
			d->move.name_down_ms = fsd_drill_longest_silence(d);
			break;
		}
		if (!fsd_drill_refresh(d) || !fsd_drill_still_runs(d))
			return false;
		if (rlog_clock_ms() >= slow_ms) {
			fsd_drill_say(d, "waiting for the URL's name to follow");
			slow_ms = UINT64_MAX;
		}
		if (rlog_clock_ms() < until_ms)
			continue;
		if (d->name == FSD_NAME_ONLY) {
			d->move.reached = json_false();
			fsd_drill_explain(
				d,
				"the URL did not answer by its name while the application ran on %s: %s",
				FSD_DRILL_LABEL(d, d->move.to), json_string_value(cause));
			return false;
		}
		d->name = FSD_NAME_STAYS;
		d->stayed_ms = d->move.begun_ms;
		fsd_complain("warning: the URL's name does not lead to %s: %s",
			     FSD_DRILL_LABEL(d, d->move.to), json_string_value(cause));
	}
	return true;
}
