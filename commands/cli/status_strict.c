/* `status --check=strict`: the verdict on the whole cluster, as a Nagios plugin reports it. */
#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>
#include "base/parse.h"
#include "base/text.h"
#include "cli/status.h"

#define DEADLINE_S 9 /* Nagios' plugins get ten by default */
#define LOOK_US 5000
#define TEXT_BYTES 230 /* of the conditions in the line, which is to fit a phone's screen */
#define COUNT_BYTES sizeof("; and 1000 more: ...")

/* Prints the check's line or object, and returns `code`, or FSD_STRICT_UNKNOWN if stdout has failed. `status` may be NULL. */
static enum fsd_strict report(json_t *status, enum fsd_strict code, const char *text, bool as_json)
{
	static const char *const words[] = {"OK", "WARNING", "CRITICAL", "UNKNOWN"};
	json_auto_t *object = status ? json_incref(status) : json_object();
	char line[FSD_SHOWN_SIZE];

	snprintf(line, sizeof(line), "%s: %.4000s", words[code], text);
	for (char *bar; (bar = strchr(line, '|'));) /* it would begin the performance data */
		*bar = '?';
	return fsd_status_print_check(object, (int)code, line, as_json) ? code : FSD_STRICT_UNKNOWN;
}

enum fsd_strict fsd_status_fail_strictly(enum fsd_strict code, bool as_json)
{
	return report(NULL, code, fsd_last_complaint(), as_json);
}

/* Appends to `text`. What would go beyond `limit` bytes ends in "...", between two characters. */
static void append(char text[FSD_SHOWN_SIZE], const char *more, size_t limit)
{
	size_t end = limit - strlen("...");

	fsd_text_append(text, FSD_SHOWN_SIZE, "%s", more);
	if (strlen(text) <= limit)
		return;
	while ((text[end] & 0xc0) == 0x80)
		end--;
	memcpy(text + end, "...", sizeof("..."));
}

/* "[NAME]" for an entry. Returns `out`. */
static const char *tag_of(json_t *entry, char out[FSD_SHOWN_SIZE])
{
	char name[FSD_SHOWN_SIZE];

	snprintf(out, FSD_SHOWN_SIZE, "[%.64s]", fsd_client_text(entry, "name", name));
	return out;
}

static void append_problem(char text[FSD_SHOWN_SIZE], const json_t *status, json_t *entry)
{
	char tag[FSD_SHOWN_SIZE], message[FSD_SHOWN_SIZE], part[FSD_SHOWN_SIZE];

	snprintf(part, sizeof(part), "%s%.80s %.1000s", text[0] ? "; " : "", tag_of(entry, tag),
		 fsd_condition_message(status, entry, message));
	append(text, part, TEXT_BYTES - COUNT_BYTES);
}

/* Writes "; and N more" to `rest`, with each "[NAME]" that `text` lacks, as far as they fit. Scripts look for those names. */
static void count_others(char rest[FSD_SHOWN_SIZE], const json_t *status, size_t count,
			 const char *text)
{
	const char *separator = ": ";
	char tag[FSD_SHOWN_SIZE];

	snprintf(rest, FSD_SHOWN_SIZE, "; and %zu more", count);
	FSD_EACH(entry, fsd_at(status, "conditions")) {
		if (strstr(text, tag_of(entry, tag)) || strstr(rest, tag))
			continue;
		append(rest, separator, TEXT_BYTES);
		separator = " ";
		if (strlen(text) + strlen(rest) + strlen(tag) + strlen(" ...") > TEXT_BYTES) {
			append(rest, "...", TEXT_BYTES);
			return;
		}
		append(rest, tag, TEXT_BYTES);
	}
}

/* The worst condition, and then its cause if another condition is that, or else its remedy if that fits. */
static void sum_up(const json_t *status, char text[FSD_SHOWN_SIZE])
{
	const json_t *conditions = fsd_at(status, "conditions");
	json_t *worst = fsd_conditions_worst(conditions), *cause = fsd_conditions_blocker(status);
	const struct fsd_condition *row = fsd_condition_row(worst);
	const bool is_consequence =
		(row && row->is_consequence) || worst != json_array_get(conditions, 0);
	const bool has_cause = is_consequence && cause && cause != worst;
	const size_t others = json_array_size(conditions) - 1 - has_cause;
	char rest[FSD_SHOWN_SIZE] = "", remedy[FSD_SHOWN_SIZE];

	append_problem(text, status, worst);
	if (has_cause)
		append_problem(text, status, cause);
	if (others)
		count_others(rest, status, others, text);
	fsd_client_text(worst, "remedy", remedy);
	if (!has_cause &&
	    strlen(text) + strlen(": ") + strlen(remedy) + strlen(rest) <= TEXT_BYTES) {
		append(text, ": ", TEXT_BYTES);
		append(text, remedy, TEXT_BYTES);
	}
	append(text, rest, TEXT_BYTES);
}

static enum fsd_strict report_status(json_t *status, bool as_json)
{
	const struct fsd_voters v = fsd_voters_of(status);
	char text[FSD_SHOWN_SIZE] = "";

	if (fsd_says_at(status, "verdict", "ok")) {
		snprintf(text, sizeof(text), "%zu of %zu voters healthy; %s", v.healthy, v.count,
			 fsd_flag_at(status, "failover_ready")
				 ? "the application runs, and a failover is ready"
				 : "no application is supervised");
		return report(status, FSD_STRICT_OK, text, as_json);
	}
	if (!json_array_size(fsd_at(status, "conditions")))
		return report(status, FSD_STRICT_UNKNOWN,
			      fsd_client_text(status, "unknown_because", text), as_json);
	sum_up(status, text);
	return report(status,
		      fsd_says_at(status, "verdict", "warning") ? FSD_STRICT_WARNING
								: FSD_STRICT_CRITICAL,
		      text, as_json);
}

struct question {
	const char *mountpoint;
	int error;
	json_t *status;
};

static void *ask(void *arg)
{
	struct question *question = arg;
	struct fsd_query q;

	question->error = fsd_query_open(&q, question->mountpoint);
	if (question->error)
		return NULL;
	question->status = fsd_status_settle(&q, FSD_CHECK_STRICT);
	question->error = q.error;
	fsd_query_close(&q);
	return NULL;
}

static bool joins_in_time(pthread_t thread)
{
	const uint64_t until_ms = rlog_clock_ms() + DEADLINE_S * FSD_SECOND_MS;

	while (pthread_tryjoin_np(thread, NULL)) {
		if (rlog_clock_ms() >= until_ms)
			return false;
		usleep(LOOK_US);
	}
	return true;
}

enum fsd_strict fsd_status_check_strictly(const char *mountpoint, bool as_json)
{
	struct question question = {.mountpoint = mountpoint};
	json_auto_t *status = NULL;
	pthread_t thread;

	/* Another thread asks, because only the end of the process interrupts a call into the mount of a paused daemon. */
	if (pthread_create(&thread, NULL, ask, &question))
		return report(NULL, FSD_STRICT_UNKNOWN, "cannot start a thread", as_json);
	if (!joins_in_time(thread))
		_exit((int)report(
			NULL, FSD_STRICT_CRITICAL,
			"the daemon does not answer in time: check whether it is paused, and the machine's load and disk",
			as_json));
	status = question.status;
	if (status)
		return report_status(status, as_json);
	return fsd_status_fail_strictly(question.error == -EACCES || question.error == -EPERM
						? FSD_STRICT_UNKNOWN
						: FSD_STRICT_CRITICAL,
					as_json);
}
