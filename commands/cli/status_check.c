/* `status --check`, `--check=cluster` and `--check=application`: filters of the conditions, each with its row's exit code. */
#include <string.h>
#include <time.h>
#include <unistd.h>
#include "base/parse.h"
#include "base/text.h"
#include "cli/status.h"
#include "client/health.h"

#define PATIENCE_S 3u /* for a voter to catch up, a node to become fresh, or a report to arrive */
#define APPLICATION_PATIENCE_S 15u /* for an ordinary failover or start */
#define PAUSE_US 100000
#define LINE_SIZE (3 * FSD_SHOWN_SIZE)

json_t *fsd_status_ask(struct fsd_query *q, bool is_brief)
{
	json_t *status = fsd_query_call(q, json_pack("{s:s, s:b, s:b}", "command", "status",
						     "brief", (int)is_brief, "partial", 1));

	fsd_conditions_of(status, q->mount.mountpoint);
	return status;
}

static enum fsd_health code_of(const json_t *entry)
{
	return entry ? fsd_condition_row(entry)->code : FSD_HEALTHY;
}

static bool is_mild(const json_t *entry)
{
	return !entry || code_of(entry) == FSD_BEHIND || code_of(entry) == FSD_EXPIRES;
}

static bool is_node_sound(const json_t *status)
{
	return is_mild(fsd_conditions_failure(status, FSD_CHECK_NODE));
}

/* The entry that fails `check`, or NULL. The narrowest check's failure counts, unless it is mild and a wider check fails too. */
static json_t *failure_of(const json_t *status, enum fsd_check check)
{
	for (enum fsd_check part = FSD_CHECK_NODE; part <= check; part++)
		if (!is_mild(fsd_conditions_failure(status, part)))
			return fsd_conditions_failure(status, part);
	return fsd_conditions_failure(status, FSD_CHECK_NODE);
}

static bool lacks_application(const json_t *status)
{
	return fsd_flag_at(status, "application_expected") &&
	       (fsd_says_at(status, "application_state", "down") ||
		fsd_says_at(status, "application_state", "unknown"));
}

static bool is_young(const json_t *entry)
{
	const uint64_t since = fsd_number_at(entry, "since");

	return !since || since + PATIENCE_S > (uint64_t)time(NULL);
}

static bool is_unsettled(const json_t *status)
{
	FSD_EACH(entry, fsd_at(status, "conditions"))
		if (is_young(entry))
			return true;
	return fsd_says_at(status, "verdict", "unknown");
}

static bool may_pass(const json_t *status, enum fsd_check check)
{
	const json_t *failure = failure_of(status, check);

	if (check == FSD_CHECK_STRICT)
		return is_unsettled(status);
	if (failure && fsd_condition_row(failure)->check == FSD_CHECK_APPLICATION)
		return is_young(failure);
	return fsd_says_at(failure, "name", "reads-stale") ||
	       (code_of(failure) == FSD_AT_RISK &&
		fsd_conditions_find(status, "voter-unhealthy", NULL));
}

/* Waits up to APPLICATION_PATIENCE_S for an application that is down. False after an error message. */
static bool await_application(struct fsd_query *q)
{
	const uint64_t until_ms = rlog_clock_ms() + APPLICATION_PATIENCE_S * FSD_SECOND_MS;

	for (char line[FSD_SHOWN_SIZE];; usleep(PAUSE_US)) {
		json_auto_t *status = fsd_status_ask(q, true);

		if (!lacks_application(status) ||
		    (!is_node_sound(status) && fsd_health_of(status, line)) ||
		    fsd_number_at(status, "application_down_seconds") >= APPLICATION_PATIENCE_S ||
		    rlog_clock_ms() >= until_ms)
			return status;
	}
}

/* Adds the voters' answers to `status`, and judges it again. A busy cluster's voters always lack the newest entries, so each
 * later question is about the `*index` of the first answer. */
static bool ask_voters(struct fsd_query *q, json_t *status, uint64_t *index)
{
	json_t *quorum = fsd_query_call(q, json_pack("{s:s, s:o}", "command", "quorum", "index",
						     fsd_number_json(*index)));

	*index = fsd_number_at(quorum, "index");
	if (json_object_set_new(status, "quorum", quorum))
		return false;
	fsd_conditions_judge(status, q->mount.mountpoint);
	return true;
}

json_t *fsd_status_settle(struct fsd_query *q, enum fsd_check check)
{
	uint64_t until_ms;

	if (check == FSD_CHECK_APPLICATION && !await_application(q))
		return NULL;
	until_ms = rlog_clock_ms() + PATIENCE_S * FSD_SECOND_MS;
	for (uint64_t index = 0;; usleep(PAUSE_US)) {
		json_auto_t *status = fsd_status_ask(q, false);

		if (fsd_number_at(status, "stuck_seconds"))
			return json_incref(status);
		if (!status || (check != FSD_CHECK_NODE && is_node_sound(status) &&
				!ask_voters(q, status, &index)))
			return NULL;
		if (!may_pass(status, check) || rlog_clock_ms() >= until_ms)
			return json_incref(status);
	}
}

/* ---- the line ----------------------------------------------------------------------------------- */

static void append_voters(char line[LINE_SIZE], const json_t *status, const json_t *failure)
{
	const struct fsd_voters v = fsd_voters_of(status);
	char address[FSD_SHOWN_SIZE], why[FSD_SHOWN_SIZE];

	if (!fsd_says_at(failure, "name", "majority-at-risk"))
		fsd_text_append(line, LINE_SIZE, "; %zu of %zu voters healthy, %zu needed",
				v.healthy, v.count, v.needed);
	FSD_EACH(member, fsd_at(status, "quorum.unhealthy"))
		fsd_text_append(line, LINE_SIZE, "; %s %s",
				fsd_client_text(member, "address", address),
				fsd_client_text(member, "why", why));
}

/* Does `check` warn of the entry? Narrow checks only warn of the application, or one that waits for them could never start. */
static bool warns_of(const json_t *status, enum fsd_check check, const json_t *entry)
{
	const struct fsd_condition *row = fsd_condition_row(entry);

	if (check == FSD_CHECK_APPLICATION ||
	    (check == FSD_CHECK_CLUSTER && fsd_says_at(entry, "name", "drained")))
		return true;
	if (!row || (row->scope == FSD_OF_NODE && !fsd_condition_is_own(status, entry)))
		return false;
	return row->warns_every_check ||
	       (check == FSD_CHECK_CLUSTER && row->check == check && !row->code);
}

static int describe(json_t *status, enum fsd_check check, char line[LINE_SIZE])
{
	json_t *failure = failure_of(status, check);
	int code = code_of(failure);
	char text[FSD_SHOWN_SIZE];

	if (check == FSD_CHECK_APPLICATION && is_mild(failure) && lacks_application(status)) {
		code = FSD_APPLICATION_DOWN;
		fsd_text_append(line, LINE_SIZE, "%s",
				fsd_client_text(status, "unknown_because", text));
	} else if (fsd_says_at(failure, "name", "majority-at-risk")) {
		fsd_text_append(line, LINE_SIZE, "at risk: %s",
				fsd_client_text(failure, "message", text));
	} else if (failure) {
		fsd_text_append(line, LINE_SIZE, "%s%s", code == FSD_AT_RISK ? "at risk: " : "",
				fsd_condition_line(status, failure, text));
	} else {
		fsd_text_append(line, LINE_SIZE, "ok: %s", fsd_client_text(status, "role", text));
	}
	if (!is_node_sound(status))
		return code;
	if (check != FSD_CHECK_NODE)
		append_voters(line, status, failure);
	FSD_EACH(entry, fsd_at(status, "conditions"))
		if (entry != failure && warns_of(status, check, entry))
			fsd_text_append(line, LINE_SIZE, "; WARNING: %s",
					fsd_condition_line(status, entry, text));
	return code;
}

bool fsd_status_print_check(json_t *status, int code, const char *line, bool as_json)
{
	if (as_json) {
		json_object_set_new(status, "check",
				    json_pack("{s:i, s:o}", "code", code, "message",
					      fsd_bytes_json(line)));
		json_dumpf(status, stdout, JSON_INDENT(2) | JSON_ENSURE_ASCII);
	}
	return puts(as_json ? "" : line) >= 0 && !fflush(stdout);
}

int fsd_status_check(struct fsd_query *q, enum fsd_check check, bool as_json)
{
	json_auto_t *status = fsd_status_settle(q, check);
	char line[LINE_SIZE] = "";
	int code;

	if (!status)
		return FSD_EXIT_FAILED;
	code = describe(status, check, line);
	return fsd_status_print_check(status, code, line, as_json) ? code : FSD_EXIT_FAILED;
}
