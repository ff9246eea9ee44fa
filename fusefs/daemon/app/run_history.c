/* See run_history.h. */
#include "daemon/app/run_history.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/param.h>
#include <time.h>
#include "base/values.h"
#include "conditions/inquiry.h"
#include "daemon/app/application.h"
#include "daemon/settings.h"
#include "guarded.h"
#include "scope.h"

#define STEADY_MS \
	10000 /* without --health, an application that cannot start also runs for a moment */
#define FOLLOWER_MS 15000 /* for the leader to write first */
#define TOLERANCE_S 60	  /* between a follower's time of a run and the leader's */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
/* By node ID, the runs that continue: {"began_ms": N, "failures": N, "seen": TIME, "counts": BOOL}. */
static json_t *runs GUARDED_BY(lock);
static json_t *noted GUARDED_BY(lock); /* by node ID, the time that the setting should have */
static _Atomic bool knows_beginning;   /* no member has run the application unseen */
static _Atomic bool is_writing, has_failed_to_write;

static void note(const char *node, uint64_t at) REQUIRES(lock)
{
	noted = noted ? noted : json_object();
	json_object_set_new(noted, node, fsd_number_json(at));
}

void fsd_run_history_note(const char *node)
{
	LOCK_SCOPE(lock);

	note(node, (uint64_t)time(NULL));
}

/* Continues the run of a report that says "running", or begins a new one after a failure. Notes it in the history once it
 * has lasted STEADY_MS. Returns its entry for `runs`, as a new reference. */
static json_t *continue_run(const json_t *report) REQUIRES(lock)
{
	const char *node = fsd_text_at(report, "node");
	json_t *run = json_incref(json_object_get(runs, node));

	if (!json_equal(fsd_at(run, "failures"), fsd_at(report, "failures"))) {
		json_decref(run);
		run = json_pack("{s:o, s:o}", "began_ms", fsd_number_json(rlog_clock_ms()),
				"failures", fsd_number_json(fsd_number_at(report, "failures")));
	}
	json_object_set_new(run, "seen", json_integer(time(NULL)));
	if (!fsd_flag_at(run, "counts") &&
	    rlog_clock_ms() - fsd_number_at(run, "began_ms") >= STEADY_MS) {
		json_object_set_new(run, "counts", json_true());
		note(node, fsd_number_at(run, "seen"));
	}
	return run;
}

static void follow_runs(const json_t *reports)
{
	json_auto_t *by_node = json_object();
	json_t *continuing = json_object(), *run;
	const char *node;
	LOCK_SCOPE(lock);

	FSD_EACH(report, reports) {
		json_object_set(by_node, fsd_text_at(report, "node"), report);
		if (fsd_says_at(report, "state", "running"))
			json_object_set_new(continuing, fsd_text_at(report, "node"),
					    continue_run(report));
	}
	json_object_foreach(runs, node, run)
	{
		const bool has_failed = fsd_number_at(json_object_get(by_node, node), "failures") >
					fsd_number_at(run, "failures");

		if (json_object_get(continuing, node) != run &&
		    (fsd_flag_at(run, "counts") || !has_failed))
			note(node, fsd_number_at(run, "seen"));
	}
	json_decref(runs);
	runs = continuing;
}

static void forget_notes(void)
{
	LOCK_SCOPE(lock);

	json_object_clear(noted);
}

/* Follows the runs that the members report. */
static void observe(const struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *reports = fsd_application_json(fs, status);

	follow_runs(reports);
	if (!wrep_is_ready(fs->wrep) || fsd_application_is_expected(fs))
		return;
	if (!json_array_size(reports))
		forget_notes();
	knows_beginning = true;
}

/* The setting as a new object, or NULL if the cluster has none. */
static json_t *load(const struct fsd *fs)
{
	char text[FSD_SETTING_SIZE];

	return fsd_setting_get(fs, FSD_RUN_HISTORY_SETTING, text) ? json_loads(text, 0, NULL)
								  : NULL;
}

/* Merges the `stored` setting with the runs that this node has noted: the later time for each member, as a new object. */
static json_t *merge(const json_t *stored, const struct rlog_status *status)
{
	json_t *all = json_object();
	LOCK_SCOPE(lock);

	for (unsigned i = 0; i < status->member_count; i++) {
		json_auto_t *id = fsd_hex_json(8, status->members[i].id);
		const char *node = json_string_value(id);
		const json_t *old = json_object_get(stored, node),
			     *new = json_object_get(noted, node);

		if (old || new || (!stored && !knows_beginning))
			json_object_set_new(all, node,
					    fsd_number_json(
						    MAX(fsd_number_of(old), fsd_number_of(new))));
	}
	return all;
}

json_t *fsd_run_history_json(const struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *stored = load(fs);
	json_t *all, *run;
	const char *node;

	observe(fs, status);
	all = merge(stored, status);
	LOCK_SCOPE(lock);
	json_object_foreach(runs, node, run)
		json_object_set_new(all, node, fsd_number_json(fsd_number_at(run, "seen")));
	return all;
}

static bool lacks_a_run(const json_t *stored, json_t *wanted, uint64_t tolerance_s)
{
	const char *node;
	json_t *at;

	json_object_foreach(wanted, node, at)
	{
		if (fsd_number_of(at) > fsd_number_of(json_object_get(stored, node)) + tolerance_s)
			return true;
	}
	return !stored;
}

/* The setting's write has ended. After a failure, even the leader waits as long as a follower before it tries again. */
static void written(struct wrep_op *op, int result)
{
	has_failed_to_write = result;
	is_writing = false;
}

/* Begins the history on a cluster's only member, with the time 0 for itself: it may have run the application before. */
static void begin_alone(const struct rlog_member *self)
{
	json_auto_t *id = fsd_hex_json(8, self->id);
	LOCK_SCOPE(lock);

	if (!atomic_exchange(&knows_beginning, true) &&
	    !json_object_get(noted, json_string_value(id)))
		note(json_string_value(id), 0);
}

void fsd_run_history_review(struct fsd *fs)
{
	static struct wrep_op op;
	static uint64_t due_ms; /* by rlog_clock_ms(); 0: nothing is missing */
	json_auto_t *stored = NULL, *wanted = NULL;
	AUTO_FREE char *text = NULL;
	struct rlog_status status;
	bool leads;

	if (is_writing || !wrep_is_ready(fs->wrep) || !fsd_application_is_expected(fs))
		return;
	rlog_status(wrep_log(fs->wrep), &status);
	leads = status.view.role == RLOG_LEADER;
	stored = load(fs);
	/* A lone member has no standby, and `setup --undo` there allows no commit during its export. */
	if (status.member_count == 1) {
		if (leads && !stored)
			begin_alone(&status.members[0]);
		return;
	}
	wanted = merge(stored, &status);
	if (!lacks_a_run(stored, wanted, leads ? 0 : TOLERANCE_S)) {
		due_ms = 0;
		return;
	}
	if (!due_ms)
		due_ms = rlog_clock_ms() + FOLLOWER_MS;
	if (rlog_clock_ms() >= due_ms || (leads && !has_failed_to_write))
		text = json_dumps(wanted, JSON_COMPACT);
	if (!text)
		return;
	due_ms = 0;
	is_writing = true;
	op = (struct wrep_op){.done = written};
	if (wrep_setting_set(fs->wrep, FSD_RUN_HISTORY_SETTING, text, &op) != WREP_PENDING)
		is_writing = false;
}

int fsd_run_history_save(struct fsd *fs)
{
	json_auto_t *stored = load(fs), *wanted = NULL;
	AUTO_FREE char *text = NULL;
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	wanted = merge(stored, &status);
	text = json_dumps(wanted, JSON_COMPACT);
	return text ? fsd_setting_set(fs, FSD_RUN_HISTORY_SETTING, text) : -ENOMEM;
}
