/* See deposed.h. */
#include "daemon/app/deposed.h"

#include <stdatomic.h>
#include "base/log.h"
#include "base/task.h"
#include "walrepl.h"

#define LOOK_MS 20

static struct fsd_task task;
static bool (*_Atomic command_may_run)(void);
static _Atomic bool is_awaited;

bool fsd_deposed_has_ended(void *fs, const struct rlog_view *view)
{
	static uint64_t served_term; /* the last one in which this node admitted writers, or 0 */
	const bool another_has_led =
		served_term && view->term != served_term && view->previous_term != served_term;

	if (!another_has_led || ((struct fsd *)fs)->follow_writer || !command_may_run ||
	    !command_may_run()) {
		served_term = view->term;
		is_awaited = false;
		return true;
	}
	if (!atomic_exchange(&is_awaited, true))
		fsd_log('W', "this node leads again, and admits writers when the application's "
			     "previous instance has ended");
	fsd_task_schedule(&task, LOOK_MS);
	return false;
}

bool fsd_deposed_is_awaited(void)
{
	return is_awaited;
}

static int await_end(void *arg)
{
	const struct fsd *fs = arg;

	if (is_awaited && command_may_run())
		return LOOK_MS;
	if (atomic_exchange(&is_awaited, false))
		wrep_review_writers(fs->wrep);
	return FSD_TASK_IDLE;
}

void fsd_deposed_start(struct fsd *fs, bool (*runs_command)(void))
{
	fsd_task_start(&task, FSD_ON_WORKER, await_end, fs, FSD_TASK_IDLE);
	command_may_run = runs_command;
}

void fsd_deposed_stop(void)
{
	fsd_task_stop(&task);
}
