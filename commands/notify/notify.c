/* See notify.h. Each look reads the status, asks the policy, perhaps sends, and reports the result as a fact. */
#include "notify/notify.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include "base/instance.h"
#include "base/json.h"
#include "base/parse.h"
#include "client/facts.h"
#include "client/may_stop.h"
#include "notify/cluster_state.h"
#include "notify/delivery.h"
#include "notify/message.h"
#include "scope.h"

#define LOOK_MS 5000
#define LOOKS_PER_DELAY 10
#define CLAIM_MS 1000 /* for a claim to reach the others; also the pause while the daemon is away */
#define PATIENCE_MS 10000
#define VALID_MS 20000
#define TEST_LOOK_MS 200

struct notifier {
	const struct fsd_notify_options *o;
	struct fsd_query query;
	struct fsd_notify_policy policy;
	enum fsd_notify_level level;
	char error[FSD_NOTIFY_ERROR_SIZE];
	uint64_t tested;
	bool is_drained, has_looked, is_heard;
};

static json_t *status_of(struct fsd_query *q)
{
	json_auto_t *status = NULL;

	if (fsd_query_finds_node(q))
		status = fsd_query_ask(q, json_pack("{s:s, s:b, s:b}", "command", "status", "brief",
						    1, "partial", 1));
	return json_object_get(status, "node") ? TAKE_POINTER(status) : NULL;
}

/* ---- watching ----------------------------------------------------------------------------------- */

static void report(struct notifier *n, bool is_running, uint64_t valid_ms)
{
	const struct fsd_notify_told told = fsd_notify_last(&n->policy, rlog_clock_ms());
	json_auto_t *fact = json_pack("{s:b, s:b, s:s?, s:o, s:i, s:i, s:o}", "running",
				      (int)is_running, "away", n->is_drained || !is_running,
				      "error", n->error[0] ? n->error : NULL, "tested",
				      fsd_number_json(n->tested), "turn", (int)n->policy.turn,
				      "level", (int)n->level, "told", fsd_notify_told_json(&told));

	n->is_heard = fsd_facts_report(&n->query, FSD_NOTIFY_TOPIC, fact, valid_ms);
}

static bool send_message(struct notifier *n, enum fsd_notify_reason reason,
			 const json_t *conditions)
{
	json_auto_t *message = fsd_notify_message(reason, n->o->mountpoint, conditions);

	if (!fsd_notify_deliver(n->o->command, message, n->o->timeout_ms, n->error)) {
		fsd_complain("no message was sent: the command %s", n->error);
		return false;
	}
	printf("sent: %s\n", fsd_string_at(message, "subject"));
	fflush(stdout);
	return true;
}

/* Takes over the previous notifier's error and last test, because a restart does not show that the command works again. */
static void inherit(struct notifier *n, const json_t *fact)
{
	const char *error = fsd_string_at(fact, "error");

	snprintf(n->error, sizeof(n->error), "%s", error ? error : "");
	n->tested = fsd_number_at(fact, "tested");
}

static void look(struct notifier *n)
{
	json_auto_t *status = status_of(&n->query);
	json_auto_t *conditions = fsd_notify_conditions(status, n->o->mountpoint);
	json_auto_t *last =
		json_array_size(conditions) ? fsd_facts_recall(&n->query, FSD_NOTIFY_TOPIC) : NULL;
	const uint64_t test =
		fsd_number_at(fsd_notify_own_fact(status, FSD_NOTIFY_TEST_TOPIC), "id");
	struct fsd_notify_cluster_state observed;
	enum fsd_notify_reason reason;

	if (!n->has_looked)
		inherit(n, fsd_notify_own_fact(status, FSD_NOTIFY_TOPIC));
	n->has_looked = true;
	n->level = fsd_notify_level(conditions);
	n->is_drained = fsd_status_is_drained(status);
	fsd_notify_see(status, conditions, last, &observed);
	reason = fsd_notify_decide(&n->policy, &observed, rlog_clock_ms());
	if (reason != FSD_NOTIFY_NOTHING) {
		bool is_sent;

		report(n, true, VALID_MS + n->o->timeout_ms);
		is_sent = send_message(n, reason, conditions);
		fsd_notify_sent(&n->policy, is_sent, rlog_clock_ms());
	} else if (test && test != n->tested) {
		report(n, true, VALID_MS + n->o->timeout_ms);
		send_message(n, FSD_NOTIFY_TEST, conditions);
		n->tested = test;
	}
	report(n, true, VALID_MS);
}

static bool sleeps_through(const sigset_t *signals, uint64_t ms)
{
	const struct timespec pause = {(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};

	return sigtimedwait(signals, NULL, &pause) < 0;
}

void fsd_notify_watch(const struct fsd_notify_options *o)
{
	const uint64_t look_ms = MIN(LOOK_MS, o->delay_ms / LOOKS_PER_DELAY);
	struct notifier n = {.o = o, .policy.delay_ms = o->delay_ms};
	sigset_t stop;

	sigemptyset(&stop);
	sigaddset(&stop, SIGTERM);
	sigaddset(&stop, SIGINT);
	sigprocmask(SIG_BLOCK, &stop, NULL);
	fsd_query_prepare(&n.query, o->mountpoint, PATIENCE_MS);
	do
		look(&n);
	while (sleeps_through(&stop, n.policy.turn == FSD_NOTIFY_CLAIMS || !n.is_heard ? CLAIM_MS
										       : look_ms));
	report(&n, false, FSD_DAY_MS);
	/* In a shutdown, the daemon stops next, and must pass this on first. */
	sleeps_through(&stop, MIN(look_ms, CLAIM_MS / 2));
	fsd_query_close(&n.query);
}

/* ---- requests to the machine's notifier --------------------------------------------------------- */

/* The notifier's fact after the test, as a new object. NULL: no notifier runs. One that hangs lets its fact lapse, and one that has
 * just started gets the time of a look. */
static json_t *await_test(struct fsd_query *q)
{
	const uint64_t begun_ms = rlog_clock_ms();
	json_auto_t *request = json_pack("{s:o}", "id", fsd_number_json(begun_ms));

	while (fsd_facts_report(q, FSD_NOTIFY_TEST_TOPIC, request, LOOK_MS)) {
		json_auto_t *status = status_of(q);
		json_t *fact = fsd_notify_own_fact(status, FSD_NOTIFY_TOPIC);

		if (fsd_number_at(fact, "tested") >= begun_ms)
			return json_incref(fact);
		if (!fsd_flag_at(fact, "running") &&
		    rlog_clock_ms() - begun_ms > LOOK_MS + CLAIM_MS)
			break;
		usleep(TEST_LOOK_MS * 1000);
	}
	return NULL;
}

static bool test_notifier(struct fsd_query *q, const char *mountpoint)
{
	json_auto_t *fact = await_test(q);
	const char *error = fsd_string_at(fact, "error");

	fsd_facts_report(q, FSD_NOTIFY_TEST_TOPIC, NULL, 0);
	if (!fact)
		fsd_complain("no notifier reports to this node: start one with: dqlitefs setup %s "
			     "--notify COMMAND",
			     FSD_DIRECTORY_WORD(mountpoint));
	else if (error)
		fsd_complain("no message was sent: the command %s; for its output, run: "
			     "journalctl -n 20 -u 'dqlitefs-notify@*'",
			     error);
	else
		puts("this machine has sent a test message: check that it has arrived");
	return fact && !error;
}

bool fsd_notify_test(const struct fsd_notify_options *o)
{
	struct notifier n = {.o = o};
	json_auto_t *status = NULL, *conditions = NULL;
	bool is_sent;

	if (fsd_query_open(&n.query, o->mountpoint))
		return false;
	status = fsd_query_call(&n.query, fsd_client_brief_status());
	conditions = fsd_notify_conditions(status, o->mountpoint);
	is_sent = status && (o->command ? send_message(&n, FSD_NOTIFY_TEST, conditions)
					: test_notifier(&n.query, o->mountpoint));
	fsd_query_close(&n.query);
	return is_sent;
}
