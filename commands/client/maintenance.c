#include "client/maintenance.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>
#include "base/instance.h"
#include "base/strv.h"
#include "client/client.h"

#define LOOK_US 50000
#define EXPLAIN_MS 2000 /* after so long, the wait is worth a line */
#define SILENT_MS 5000	/* for a connected member to answer */
#define CLOSE_MS 1000	/* the kernel tells the daemon of a closed file a moment later */
#define STOP_MS 300000	/* `run` sends SIGKILL after its --grace, usually much sooner */

/* Sends the request "maintenance". `wish` is a boolean, or NULL to change nothing. Sets `*answer` only on success. */
static int ask(struct fsd_query *q, enum fsd_maintenance reason, json_t *wish, json_t **answer)
{
	const bool is_restore = reason == FSD_MAINTENANCE_RESTORE;
	json_auto_t *reply = NULL;
	int rv;

	reply = fsd_query_ask(q, json_pack("{s:s, s:o*}", "command", "maintenance",
					   is_restore ? "restore" : "operator", wish));
	if (!reply) {
		fsd_complain("the daemon of %s does not answer: see 'dqlitefs status', and repeat "
			     "the command",
			     FSD_DIRECTORY_NAME(q->mount.mountpoint));
		return -ENOTCONN;
	}
	if (!json_object_get(reply, "error")) {
		*answer = json_incref(reply);
		return 0;
	}
	rv = fsd_flag_at(reply, "denied") ? -EACCES : -EIO;
	if (rv == -EIO || !is_restore)
		fsd_client_unless_error(json_incref(reply));
	return rv;
}

static unsigned reasons_of(const json_t *answer)
{
	return (fsd_flag_at(answer, "operator") ? FSD_MAINTENANCE_OPERATOR : 0) |
	       (fsd_flag_at(answer, "restore") ? FSD_MAINTENANCE_RESTORE : 0);
}

static int ask_once(const char *mountpoint, enum fsd_maintenance reason, json_t *wish,
		    unsigned *reasons)
{
	json_auto_t *answer = NULL;
	struct fsd_query q;
	int rv = fsd_query_open(&q, mountpoint);

	if (!rv)
		rv = ask(&q, reason, wish, &answer);
	fsd_query_close(&q);
	if (reasons)
		*reasons = reasons_of(answer);
	return rv;
}

int fsd_maintenance_get(const char *mountpoint, enum fsd_maintenance reason, unsigned *reasons)
{
	return ask_once(mountpoint, reason, NULL, reasons);
}

int fsd_maintenance_end(const char *mountpoint, enum fsd_maintenance reason, unsigned *left)
{
	return ask_once(mountpoint, reason, json_false(), left);
}

/* The first address of that list, or NULL. */
static const char *first_of(const json_t *answer, const char *key)
{
	return json_string_value(json_array_get(json_object_get(answer, key), 0));
}

static void warn_of_unreached(const json_t *addresses)
{
	for (size_t i = 0; i < json_array_size(addresses); i++)
		fsd_complain("%s does not answer: if an instance runs there, it stops when that "
			     "node is back",
			     json_string_value(json_array_get(addresses, i)));
}

static int await_commands(struct fsd_query *q, enum fsd_maintenance reason)
{
	const uint64_t begin_ms = rlog_clock_ms();
	uint64_t seen_running_ms = 0; /* since `begin_ms` */

	for (bool is_explained = false;; usleep(LOOK_US)) {
		const uint64_t waited_ms = rlog_clock_ms() - begin_ms;
		json_auto_t *answer = NULL;
		const int rv = ask(q, reason, NULL, &answer);
		const char *running = first_of(answer, "running");

		if (rv)
			return rv;
		if (!(reasons_of(answer) & reason)) {
			fsd_complain("another command has ended maintenance meanwhile");
			return -ECANCELED;
		}
		if (running && waited_ms >= STOP_MS) {
			fsd_complain("a command of 'dqlitefs run' on %s has not ended in %d s: "
				     "stop that 'run', and repeat this command",
				     running, STOP_MS / 1000);
			return -ETIMEDOUT;
		}
		if (running && waited_ms >= EXPLAIN_MS && !is_explained) {
			fsd_complain("waiting for the application to stop on %s", running);
			is_explained = true;
		}
		if (running)
			seen_running_ms = waited_ms;
		if (running ||
		    (first_of(answer, "silent") && waited_ms - seen_running_ms < SILENT_MS))
			continue;
		warn_of_unreached(json_object_get(answer, "silent"));
		warn_of_unreached(json_object_get(answer, "absent"));
		if (first_of(answer, "unawaited"))
			fsd_complain(
				"warning: a command on %s may still be stopping: only a 'dqlitefs run' of root or of the mount point's owner is waited for",
				first_of(answer, "unawaited"));
		if (reason == FSD_MAINTENANCE_OPERATOR && !fsd_flag_at(answer, "has_run"))
			fsd_complain("no node has a 'dqlitefs run', so nothing was stopped: stop "
				     "an application that was started otherwise yourself");
		return 0;
	}
}

int fsd_maintenance_begin(const char *mountpoint, enum fsd_maintenance reason, unsigned *previous)
{
	json_auto_t *before = NULL, *after = NULL;
	struct fsd_query q;
	int rv;

	if (previous)
		*previous = 0;
	if (reason == FSD_MAINTENANCE_RESTORE && getenv(FSD_UNDER_RUN))
		return -EOPNOTSUPP;
	rv = fsd_query_open(&q, mountpoint);
	if (!rv)
		rv = ask(&q, reason, NULL, &before);
	if (!rv && previous)
		*previous = reasons_of(before);
	if (!rv)
		rv = ask(&q, reason, json_true(), &after);
	if (!rv)
		rv = await_commands(&q, reason);
	fsd_query_close(&q);
	return rv;
}

static int await_unsupervised(struct fsd_query *q)
{
	const uint64_t until_ms = rlog_clock_ms() + CLOSE_MS;

	for (;; usleep(LOOK_US)) {
		json_auto_t *answer = fsd_query_call(q, json_pack("{s:s, s:b}", "command",
								  "maintenance", "asks_use", 1));

		if (!first_of(answer, "in_use"))
			return answer ? 0 : -ENOTCONN;
		if (rlog_clock_ms() < until_ms)
			continue;
		FSD_EACH_TEXT(address, fsd_at(answer, "in_use"))
			fsd_complain(
				"a program on %s still has files of the mount open, and no 'dqlitefs run' there can stop it: stop it yourself",
				address);
		return -EBUSY;
	}
}

int fsd_maintenance_check_unsupervised(const char *mountpoint)
{
	struct fsd_query q;
	int rv = fsd_query_open(&q, mountpoint);

	if (!rv)
		rv = await_unsupervised(&q);
	fsd_query_close(&q);
	return rv;
}
