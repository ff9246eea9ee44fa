/* See claim.h. */
#include "supervise/run/claim.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <unistd.h>
#include "base/child.h"
#include "base/log.h"
#include "base/values.h"
#include "client/facts.h"
#include "client/units.h"
#include "conditions/inquiry.h"
#include "conditions/url.h"
#include "raftlog.h"

#define LOOK_MS 5000 /* also the shortest pause after a success */
#define RETRY_MS 1000
#define PAUSE_MS 15000 /* 240 calls an hour stay far below the providers' rate limits */
#define UNSETTLED_MS 180000
#define ROUTINE_MS 3600000
#define LASTING_MS 10000
#define PATIENCE_MS 2000
#define REASON "reason: "
#define REASON_BYTES 160
#define VALID_MS (FSD_CLAIM_TIMEOUT_MS + 3 * LOOK_MS)

/* The calls of one command for one instance. Times are by rlog_clock_ms(). */
struct calls {
	uint64_t begun_ms, ended_ms; /* of the first call, and of the last; 0: there was none */
	uint64_t failing_since_ms;   /* 0: the last call has succeeded */
	uint64_t retry_ms;	     /* the pause after the last failure */
	bool failed_first;
	char failure[256];
};

/* Returns the recorded command as a new string, or NULL. */
static json_t *read_command(const char *mountpoint)
{
	json_auto_t *record = fsd_units_record(mountpoint);

	return fsd_string_at(record, "claim") ? json_incref(fsd_at(record, "claim")) : NULL;
}

static uint64_t due_ms(const struct calls *c, bool url_fails)
{
	const uint64_t age_ms = c->ended_ms - c->begun_ms;

	if (c->failing_since_ms)
		return c->ended_ms + c->retry_ms;
	if (age_ms < UNSETTLED_MS || url_fails)
		return c->ended_ms + MIN(MAX(age_ms, LOOK_MS), PAUSE_MS);
	return c->ended_ms + ROUTINE_MS;
}

/* Writes how the child has failed to `out`, with the reason that it has marked in its output. */
static void describe(const struct fsd_child *child, char *out, size_t size)
{
	const char *reason = strstr(child->output, REASON);

	while (reason && reason != child->output && reason[-1] != '\n')
		reason = strstr(reason + 1, REASON);
	if (reason && child->failure[0])
		snprintf(out, size, "%s (%.*s)", child->failure,
			 (int)MIN(strcspn(reason + strlen(REASON), "\n"), REASON_BYTES),
			 reason + strlen(REASON));
	else
		snprintf(out, size, "%s", child->failure);
}

/* Makes one call, unless `stop_fd` ends it. Logs only a change, with the beginning of the command's output. */
static void call(struct calls *c, const char *command, int stop_fd)
{
	FSD_AUTO_CHILD struct fsd_child child = {.argv = FSD_CLAIM_WORDS,
						 .input = command,
						 .errors_fd = STDOUT_FILENO,
						 .timeout_ms = FSD_CLAIM_TIMEOUT_MS,
						 .cancel_fd = stop_fd,
						 .death_signal = SIGKILL,
						 .has_own_session = true};
	const uint64_t begun_ms = rlog_clock_ms();
	const int rv = fsd_child_run(&child);
	char failure[sizeof(c->failure)];

	if (rv == -ECANCELED)
		return;
	describe(&child, failure, sizeof(failure));
	if (rv && strcmp(c->failure, failure) != 0)
		fsd_log('W', "dqlitefs: the --claim command %s, and is tried again: %.1000s",
			child.failure, child.output);
	else if (!rv && (!c->ended_ms || c->failing_since_ms))
		fsd_log('I', "dqlitefs: the --claim command has succeeded");
	memcpy(c->failure, failure, sizeof(failure));
	c->retry_ms = c->failing_since_ms ? MIN(2 * c->retry_ms, PAUSE_MS) : RETRY_MS;
	if (!rv || !c->failing_since_ms)
		c->failing_since_ms = rv ? begun_ms : 0;
	if (!c->ended_ms) {
		c->begun_ms = begun_ms;
		c->failed_first = rv;
	}
	c->ended_ms = rlog_clock_ms();
}

static void report(const struct calls *c, struct fsd_query *query)
{
	const uint64_t failing_ms = c->failing_since_ms ? c->ended_ms - c->failing_since_ms : 0;
	json_auto_t *failure = c->failing_since_ms ? fsd_bytes_json(c->failure) : NULL;
	json_auto_t *fact =
		json_pack("{s:b, s:o, s:O?, s:O?, s:o, s:b}", "succeeded", c->ended_ms && !failure,
			  "ended_ms", fsd_number_json(c->ended_ms), "last_failure", failure,
			  "failure", failing_ms >= LASTING_MS ? failure : NULL, "failing_ms",
			  fsd_number_json(failing_ms), "failed_first", (int)c->failed_first);

	if (fsd_query_is_mounted(query))
		fsd_facts_report(query, "claim", fact, VALID_MS);
}

/* The time until the next call, by the node's status. A node that is silent or has lost the leadership gets none. */
static uint64_t time_to_call_ms(const struct calls *c, struct fsd_query *query)
{
	json_auto_t *status = fsd_query_is_mounted(query)
				      ? fsd_query_ask(query, fsd_client_brief_status())
				      : NULL;
	const uint64_t at_ms = due_ms(c, fsd_says_at(fsd_url_outcome(status), "state", "fails"));

	if (!status || !fsd_is_same_node(status, fsd_at(status, "leader")))
		return RETRY_MS;
	return at_ms - MIN(at_ms, rlog_clock_ms());
}

static int open_signal(int number)
{
	sigset_t signals;

	sigemptyset(&signals);
	sigaddset(&signals, number);
	return signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
}

/* Takes a pending order for a call. The parent repeats its order, so one that a call has just fulfilled does not count. */
static bool is_ordered(const struct calls *c, int order_fd)
{
	struct signalfd_siginfo info;

	return read(order_fd, &info, sizeof(info)) > 0 && rlog_clock_ms() >= c->ended_ms + RETRY_MS;
}

/* The child. It ends with SIGTERM, or when `setup` has changed the command. SIGUSR1 orders a call. */
static void keep_claiming(const char *mountpoint, const json_t *command)
{
	const int stop_fd = open_signal(SIGTERM), order_fd = open_signal(SIGUSR1);
	struct pollfd signals[] = {{stop_fd, POLLIN, 0}, {order_fd, POLLIN, 0}};
	struct calls calls = {0};
	struct fsd_query query;

	prctl(PR_SET_NAME, "fsd-claim");
	unsetenv("NOTIFY_SOCKET");
	if (stop_fd < 0 || order_fd < 0)
		return;
	fsd_query_prepare(&query, mountpoint, PATIENCE_MS);
	report(&calls, &query);
	for (;;) {
		const uint64_t wait_ms = calls.ended_ms ? time_to_call_ms(&calls, &query) : 0;
		json_auto_t *recorded = NULL;

		if (poll(signals, 2, (int)MIN(wait_ms, LOOK_MS)) < 0 || signals[0].revents)
			break;
		recorded = read_command(mountpoint);
		if (!json_equal(recorded, command))
			break;
		if (is_ordered(&calls, order_fd) || !wait_ms)
			call(&calls, json_string_value(command), stop_fd);
		report(&calls, &query);
	}
	if (fsd_query_is_mounted(&query))
		fsd_facts_report(&query, "claim", NULL, 0);
}

void fsd_claim_advance(struct fsd_claim *c, struct fsd_run_child *child, const char *mountpoint,
		       bool is_awaited)
{
	json_auto_t *command = NULL;

	if (child->pid && is_awaited)
		kill(child->pid, SIGUSR1);
	if (child->pid || rlog_clock_ms() < c->due_ms)
		return;
	c->due_ms = rlog_clock_ms() + LOOK_MS;
	command = read_command(mountpoint);
	if (command && !fsd_run_fork(child)) {
		keep_claiming(mountpoint, command);
		_exit(0);
	}
}

void fsd_claim_end(struct fsd_claim *c, const struct fsd_run_child *child)
{
	c->due_ms = 0;
	if (child->pid)
		kill(child->pid, SIGTERM);
}
