/* See stall.h. The command shares the archiver's process group, so that it can use the terminal. Its processes are therefore found
 * by their parents. */
#include "backup/archive/stall.h"

#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "base/log.h"
#include "base/open_files.h"
#include "base/process.h"
#include "clock.h"

#define LOOK_MS 10000U
#define PATIENCE_MS 300000U
#define FAMILY_MAX 1024

/* Lists `root` and its descendants, and returns their count. */
static size_t find_family(pid_t root, pid_t family[FAMILY_MAX])
{
	DIR *proc = opendir("/proc");
	size_t count = 0;

	family[count++] = root;
	for (pid_t pid; count < FAMILY_MAX && (pid = fsd_process_next(proc));) {
		pid_t above = pid;

		while ((above = fsd_process_parent(above)) && above != root)
			;
		if (above)
			family[count++] = pid;
	}
	if (proc)
		closedir(proc);
	return count;
}

/* The sum of the process's counters of input and output. */
static uint64_t activity_of(pid_t pid)
{
	char text[256] = "";
	uint64_t sum = 0;

	fsd_process_read(pid, "io", text, sizeof(text));
	for (char *at = text; (at = strchr(at, ':'));)
		sum += strtoull(at + 1, &at, 10);
	return sum;
}

void fsd_stall_watch(struct fsd_stall *stall, pid_t pid, const char *what)
{
	const uint64_t now_ms = rlog_clock_ms();
	pid_t family[FAMILY_MAX];
	uint64_t activity = 0;
	size_t count;

	if (stall->pid != pid) {
		stall->pid = pid;
		stall->silent_ms = 0;
		stall->looked_ms = stall->active_ms = now_ms;
		stall->patience_ms = MAX(PATIENCE_MS, 2 * stall->longest_ms);
	}
	if (now_ms - stall->looked_ms < LOOK_MS)
		return;
	count = find_family(pid, family);
	for (size_t i = 0; i < count; i++)
		activity += activity_of(family[i]);
	if (activity != stall->activity)
		stall->active_ms = now_ms;
	stall->activity = activity;
	stall->looked_ms = now_ms;
	stall->silent_ms = MAX(stall->silent_ms, now_ms - stall->active_ms);
	stall->longest_ms = MAX(stall->longest_ms, MIN(stall->silent_ms, stall->patience_ms));
	if (now_ms - stall->active_ms < stall->patience_ms)
		return;
	fsd_log('W', "%s makes no progress, and is killed silent_s=%" PRIu64, what,
		(now_ms - stall->active_ms) / 1000);
	stall->active_ms = now_ms;
	stall->silent_ms = 0;
	for (size_t i = 0; i < count; i++)
		kill(family[i], SIGKILL);
}

void fsd_stall_note_success(struct fsd_stall *stall)
{
	stall->longest_ms = stall->needed_ms = MAX(stall->needed_ms, stall->silent_ms);
}
