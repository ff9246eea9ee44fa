#include "daemon/handover.h"

#include <errno.h>
#include <string.h>
#include "base/log.h"
#include "base/task.h"
#include "closes.h"
#include "daemon/daemon.h"

#define TRANSFER_TIMEOUT_MS 2000
#define RETRY_MS 1000 /* after nobody took it */
#define PATIENCE_MS 100

static struct fsd_task task;

bool fsd_leads_others(struct fsd *fs)
{
	struct rlog_status status;
	unsigned voters = 0;

	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++)
		voters += status.members[i].role == RLOG_VOTER;
	return status.view.role == RLOG_LEADER && voters > 1;
}

int fsd_transfer(struct fsd *fs, uint64_t to, unsigned timeout_ms, const char *why)
{
	if (!wrep_delegating(fs->wrep))
		wrep_commit_idle_writers(fs->wrep);
	bool pause = !wrep_delegating(fs->wrep) && !wrep_pause_writers(fs->wrep, PATIENCE_MS);

	fsd_monitor_gives(&fs->daemon->monitor, why);
	const int rv = rlog_transfer(wrep_log(fs->wrep), to, timeout_ms);

	if (rv)
		fsd_monitor_gives(&fs->daemon->monitor, NULL);
	if (pause)
		wrep_resume_writers(fs->wrep);
	return rv;
}

/* 0, also when another node leads by now. */
static int transfer(struct fsd *fs, const char *why)
{
	int rv = fsd_transfer(fs, 0, TRANSFER_TIMEOUT_MS, why);

	return rv == -EALREADY ? 0 : rv;
}

static bool reaches_a_voter(struct fsd *fs)
{
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++)
		if (status.members[i].role == RLOG_VOTER && status.members[i].connected &&
		    status.members[i].id != fs->daemon->identity.node)
			return true;
	return false;
}

void fsd_hand_over(struct fsd *fs, const char *why)
{
	wrep_commit_idle_writers(fs->wrep);
	/* The last node of a cluster that is shut down has no successor to wait for. */
	int rv = fsd_leads_others(fs) && reaches_a_voter(fs) ? transfer(fs, why) : 0;

	if (rv)
		fsd_log('W', "leadership was not handed over error=%s: the others elect a leader",
			strerror(-rv));
}

static int hand_over_unmounted(void *arg)
{
	static uint64_t not_before_ms; /* 0: the last attempt did not fail */
	const uint64_t now_ms = rlog_clock_ms();
	int rv;

	if (!fsd_leads_others(arg))
		return FSD_TASK_IDLE;
	if (now_ms < not_before_ms)
		return (int)(not_before_ms - now_ms);
	rv = transfer(arg, "handed over because this node was unmounted");
	if (rv && !not_before_ms)
		fsd_log('W',
			"unmounted, but this node is still the leader, and no other node takes "
			"over error=\"%s\"; trying again every second: start the others, or stop "
			"the applications that have files open here",
			strerror(-rv));
	not_before_ms = rv ? rlog_clock_ms() + RETRY_MS : 0;
	return 0;
}

void fsd_handover_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, hand_over_unmounted, fs, FSD_TASK_IDLE);
}

void fsd_handover_look(void)
{
	fsd_task_schedule(&task, 0);
}

void fsd_handover_stop(void)
{
	fsd_task_stop(&task);
}
