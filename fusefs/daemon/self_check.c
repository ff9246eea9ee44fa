/* See self_check.h. */
#include "daemon/self_check.h"

#include <errno.h>
#include <time.h>
#include "base/task.h"
#include "conditions/inquiry.h"
#include "daemon/app/run_history.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "daemon/holders.h"
#include "monitor/verdict.h"

#define ROUND_MS 1000
#define SETTLE_MS 100 /* between looks at a node that settles */
#define VALID_MS 15000
#define ASK_ROUNDS 5 /* also the time after which a voter lags that lacks an entry */

static struct fsd_task task;

/* Private to the task. */
static uint64_t committed[ASK_ROUNDS]; /* the commit index of each of the last rounds */
static unsigned rounds, settling_looks;
static bool was_amiss;

/* Publishes this node's own conditions as a fact. Returns as fsd_facts_put(). */
static int tell(const json_t *status, bool with_messages)
{
	json_auto_t *told = json_object();

	FSD_EACH(entry, fsd_at(status, "conditions")) {
		const struct fsd_condition *row = fsd_condition_row(entry);
		const json_int_t age_s = time(NULL) - json_integer_value(fsd_at(entry, "since"));

		if (!row || row->scope != FSD_OF_NODE || !fsd_condition_is_own(status, entry))
			continue;
		json_object_set_new(told, row->name,
				    json_pack("{s:b, s:I, s:O*}", "critical",
					      row->severity == FSD_CRITICAL, "age",
					      age_s > 0 ? age_s : 0, "message",
					      with_messages && !row->is_private
						      ? fsd_at(entry, "message")
						      : NULL));
	}
	return fsd_facts_put(FSD_CONDITIONS_TOPIC, told, VALID_MS);
}

/* Has the node a condition that every start and election has for a moment? Told at once, it would
 * outlive its cause elsewhere. */
static bool is_settling(const json_t *status)
{
	const char *own = fsd_text_at(status, "node");

	return fsd_conditions_find(status, "no-leader", own) ||
	       fsd_conditions_find(status, "catching-up", own) ||
	       fsd_conditions_find(status, "reads-stale", own);
}

/* Judges this node, and tells its conditions to the members. While anything is amiss, each round asks the voters, so that a
 * repair shows soon. */
static int check(void *arg)
{
	const struct fsd_monitor *m = arg;
	json_auto_t *status = fsd_status_brief(m);
	uint64_t *index = &committed[rounds % ASK_ROUNDS];
	const bool is_amiss = !fsd_says_at(status, "verdict", "ok");

	if (!fsd_at(status, "conditions"))
		return ROUND_MS;
	if (!fsd_flag_at(status, "partial")) {
		fsd_lock_holders_review(m->fs, status);
		fsd_run_history_review(m->fs);
	}
	settling_looks = is_settling(status) ? settling_looks + 1 : 0;
	if (settling_looks % (ROUND_MS / SETTLE_MS))
		return SETTLE_MS;
	fsd_verdict_forget_others(status);
	if (tell(status, true) == -E2BIG)
		tell(status, false);
	if (!fsd_flag_at(status, "partial") && (is_amiss || was_amiss || index == committed))
		fsd_verdict_keep_quorum(m->quorum(m->fs, *index ? *index : 1));
	*index = fsd_number_at(status, "commit_index");
	was_amiss = is_amiss;
	rounds++;
	return settling_looks ? SETTLE_MS : ROUND_MS;
}

void fsd_self_check_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, check, &fs->daemon->monitor, 0);
}

void fsd_self_check_stop(void)
{
	fsd_task_stop(&task);
}
