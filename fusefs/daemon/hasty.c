/* See hasty.h. SQLite's busy handler pauses between two attempts, at first for a millisecond or two, later for up to a tenth of
 * a second. So it makes some ten attempts in SAMPLE_MS, and a loop without one makes hundreds. On a very busy machine the loop
 * may make fewer, but still more than a busy handler. Then the sample goes on for longer.
 */
#include "daemon/hasty.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>
#include "base/log.h"
#include "base/process.h"
#include "base/task.h"
#include "guarded.h"
#include "scope.h"

#define STEP_MS 10
#define SAMPLE_MS 200
#define LONG_SAMPLE_MS 2000
#define PATIENT_ATTEMPTS 20		      /* no busy handler makes more in SAMPLE_MS, */
#define HASTY_ATTEMPTS 150		      /* nor so many in LONG_SAMPLE_MS */
#define NAMED_MS (FSD_HASTY_EVERY_MS * 7 / 2) /* three samples in a row have to miss a process */

static struct sample {
	uint64_t since_ns; /* 0: none is on */
	pid_t pids[FSD_HASTY_MAX];
	unsigned attempts[FSD_HASTY_MAX];
} sample;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static struct named {
	pid_t pid;
	uint64_t until_ns;
} named[FSD_HASTY_MAX] GUARDED_BY(lock);

static bool is_named(const struct named *n, uint64_t now_ns)
{
	return now_ns < n->until_ns && (!kill(n->pid, 0) || errno != ESRCH);
}

/* Lists the process as hasty in `status` for NAMED_MS from now. False: it was listed already, or there is no room. */
static bool name_process(pid_t pid, uint64_t now_ns)
{
	const struct named entry = {pid, now_ns + NAMED_MS * RLOG_NS_PER_MS};
	struct named *room = NULL;

	LOCK_SCOPE(lock);
	for (struct named *n = named; n < named + FSD_HASTY_MAX; n++) {
		if (!is_named(n, now_ns)) {
			room = n;
		} else if (n->pid == pid) {
			*n = entry;
			return false;
		}
	}
	if (room)
		*room = entry;
	return room;
}

void fsd_hasty_begin(uint64_t now_ns)
{
	sample = (struct sample){.since_ns = now_ns};
}

void fsd_hasty_hear(const struct wrep_lock_call *call)
{
	/* The daemon's own calls may be refused too: walrepl/apply/pause.c. */
	if (!sample.since_ns || !call || call->at_ns < sample.since_ns || call->type != F_WRLCK ||
	    call->result != -EAGAIN || !call->pid || call->pid == getpid() ||
	    (call->first != WREP_WRITER_BYTE && call->first != WREP_WAL_WRITER_BYTE))
		return;
	for (size_t i = 0; i < FSD_HASTY_MAX; i++) {
		if (!sample.pids[i] || sample.pids[i] == call->pid) {
			sample.pids[i] = call->pid;
			sample.attempts[i]++;
			return;
		}
	}
}

int fsd_hasty_step(uint64_t now_ns)
{
	uint64_t lasts_ms = SAMPLE_MS;
	char name[32];

	if (!sample.since_ns)
		return FSD_TASK_IDLE;
	for (size_t i = 0; i < FSD_HASTY_MAX; i++)
		if (sample.attempts[i] > PATIENT_ATTEMPTS && sample.attempts[i] < HASTY_ATTEMPTS)
			lasts_ms = LONG_SAMPLE_MS;
	if (now_ns < sample.since_ns + lasts_ms * RLOG_NS_PER_MS)
		return STEP_MS;
	for (size_t i = 0; i < FSD_HASTY_MAX; i++) {
		if (sample.attempts[i] < HASTY_ATTEMPTS || !name_process(sample.pids[i], now_ns))
			continue;
		fsd_process_name(sample.pids[i], name, sizeof(name));
		fsd_log('W',
			"a program tries to write without a pause on this node, which may not write now: "
			"give it a busy timeout, and see 'dqlitefs status' process=\"%d (%s)\"",
			sample.pids[i], name);
	}
	sample.since_ns = 0;
	return FSD_TASK_IDLE;
}

size_t fsd_hasty_processes(pid_t pids[FSD_HASTY_MAX], uint64_t now_ns)
{
	size_t count = 0;

	LOCK_SCOPE(lock);
	for (size_t i = 0; i < FSD_HASTY_MAX; i++)
		if (is_named(&named[i], now_ns))
			pids[count++] = named[i].pid;
	return count;
}
