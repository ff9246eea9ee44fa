#include "daemon/deadline.h"

#include <unistd.h>
#include "mount/guard.h"
#include "node/log.h"
#include "node/task.h"

#define ABORT_AFTER_S 30
#define EXIT_AFTER_S 120 /* behind that: what is synced at the end may be large */

static struct fsd_task task;

static int give_up(void *arg)
{
	static bool has_aborted;
	struct fsd *fs = arg;

	if (has_aborted) {
		fsd_log('E',
			"cannot shut down cleanly: the daemon exits at once, and the next mount "
			"replays the Raft log");
		_exit(1);
	}
	has_aborted = true;
	fsd_log('W', "shutting down takes longer than %d s: the FUSE connection is aborted",
		ABORT_AFTER_S);
	fsd_guard_abort(fs->guard);
	return EXIT_AFTER_S * 1000;
}

void fsd_deadline_set(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_TIMER, give_up, fs, ABORT_AFTER_S * 1000);
}

void fsd_deadline_met(void)
{
	fsd_task_stop(&task);
}
