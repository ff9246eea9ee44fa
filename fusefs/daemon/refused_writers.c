/* See refused_writers.h. wish.c hears only of refused calls. To tell a retry that succeeds from none at all, a second trace follows one
 * refused thread until its next call for the writers' lock. A busy handler makes that within a millisecond or two. */
#include "daemon/refused_writers.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include "core/hints.h"
#include "core/inode.h"
#include "mount/locktrace.h"
#include "mount/place.h"
#include "node/process.h"
#include "node/task.h"

static struct fsd *mounted;

#define PROMPT_MS 10	 /* a later call may be that of the next transaction ... */
#define HANDLER_MS 250	 /* ... and so late it is, even if it is refused */
#define SILENCE_MS 1200	 /* no call for so long decides at once */
#define LATE_CALLS 3	 /* as do so many late ones in a row */
#define SAMPLE_MS 5	 /* between looks at the trace */
#define RESPITE_MS 1000u /* after a prompt retry; it doubles ... */
#define RESPITE_MAX_MS (16 * RESPITE_MS)
#define THREADS 64

static struct {
	/* wish.c's task's own: the latest refusals, by a hash of the thread */
	struct refusal {
		pid_t tid;
		uint64_t at_ms;
		bool is_retrying;
	} refusals[THREADS];

	/* wish.c's task begins a sample, and `task` ends it. The rest belongs to the one whose turn it is. */
	_Atomic bool is_sampling;
	struct fsd_task task;
	struct fsd_locktrace *trace;
	uint64_t next_ms;
	unsigned respite_ms, late_calls;
	pid_t tid;
	uint64_t number, since_ns;
	char name[WREP_PATH_MAX + 16];
	struct wrep_lock_call next; /* the thread's; `at_ns` is 0 until then */
	_Atomic bool is_void;	    /* calls were lost, or it is known to have retried */
} writers;

static void hear(void *ctx, const struct wrep_lock_call *call)
{
	if (!call)
		writers.is_void = true;
	else if (call->tid == writers.tid && call->number == writers.number &&
		 call->type == F_WRLCK && (!writers.next.at_ns || call->at_ns < writers.next.at_ns))
		writers.next = *call;
}

/* Is this refusal one of a series that a busy handler makes? */
static bool is_retry(pid_t tid, uint64_t now_ms)
{
	struct refusal *last = &writers.refusals[(unsigned)tid % THREADS];
	const uint64_t gap_ms = last->tid == tid ? now_ms - last->at_ms : UINT64_MAX;
	const bool is = gap_ms <= PROMPT_MS || (last->is_retrying && gap_ms <= HANDLER_MS);

	*last = (struct refusal){tid, now_ms, is};
	return is;
}

/* False: the refusal is not the write fence's, or the kernel does not trace. */
static bool begin_sample(pid_t tid, const struct fsd_inode *inode)
{
	const bool is_wal = wrep_file_kind(inode->file) == WREP_SHM;

	if (!wrep_lacks_delegation(inode->file))
		return false;
	snprintf(writers.name, sizeof(writers.name), "%s", wrep_file_name(inode->file));
	if (is_wal && strrchr(writers.name, '-'))
		*strrchr(writers.name, '-') = '\0';
	writers.tid = tid;
	writers.number = inode->id;
	writers.next.at_ns = 0;
	writers.is_void = false;
	writers.since_ns = rlog_clock_ns();
	writers.next_ms = rlog_clock_ms() + RESPITE_MS; /* if this fails */
	if (fsd_locktrace_on(writers.trace, fsd_place_device(mounted->place),
			     is_wal ? WREP_WAL_WRITER_BYTE : WREP_WRITER_BYTE, hear, NULL))
		return false;
	if (!wrep_lacks_delegation(inode->file)) /* a retry may have succeeded unseen */
		writers.is_void = true;
	return true;
}

void fsd_refused_writer(pid_t tid, uint64_t number)
{
	const uint64_t now_ms = rlog_clock_ms();
	struct fsd_inode *inode;

	if (!tid || !writers.trace || !fsd_hint_is_open(mounted, FSD_HINT_WRITER))
		return;
	if (is_retry(tid, now_ms)) {
		if (tid == writers.tid)
			writers.is_void = true;
		return;
	}
	if (writers.is_sampling || now_ms < writers.next_ms)
		return;
	inode = fsd_inode_find(mounted, number);
	if (!inode)
		return;
	if (inode->file && begin_sample(tid, inode)) {
		writers.is_sampling = true;
		fsd_task_schedule(&writers.task, SAMPLE_MS);
	}
	fsd_inode_unref(mounted, inode);
}

/* Returns the time until the next sample. */
static unsigned judge_writer(void)
{
	const uint64_t after_ms = (writers.next.at_ns - writers.since_ns) / RLOG_NS_PER_MS;
	const bool is_silent = !writers.next.at_ns;

	if (!writers.is_void &&
	    (is_silent || after_ms > (writers.next.result ? HANDLER_MS : PROMPT_MS))) {
		if (is_silent || ++writers.late_calls == LATE_CALLS)
			fsd_hint_give(mounted, FSD_HINT_WRITER, writers.tid, writers.name);
		return 0;
	}
	if (!writers.is_void && after_ms > PROMPT_MS) /* refused again: it may be either */
		return HANDLER_MS;
	writers.late_calls = 0;
	if (writers.respite_ms < RESPITE_MAX_MS)
		writers.respite_ms = writers.respite_ms ? 2 * writers.respite_ms : RESPITE_MS;
	return writers.respite_ms;
}

static int sample_writer(void *arg)
{
	const bool is_due = rlog_clock_ns() >= writers.since_ns + SILENCE_MS * RLOG_NS_PER_MS;
	/* It may be stopped, or on an overloaded machine not have had its turn. */
	const char state = is_due ? fsd_process_state(writers.tid) : 'R';
	const bool may_end = state != 'R' && state != 'D' && state != 'T';

	fsd_locktrace_read(writers.trace);
	if (!writers.next.at_ns && !writers.is_void && !may_end &&
	    rlog_clock_ns() < writers.since_ns + RESPITE_MAX_MS * RLOG_NS_PER_MS)
		return is_due ? HANDLER_MS : SAMPLE_MS;
	fsd_locktrace_off(writers.trace);
	writers.next_ms = rlog_clock_ms() + judge_writer();
	writers.is_sampling = false;
	return FSD_TASK_IDLE;
}

void fsd_refused_writers_start(struct fsd *fs)
{
	mounted = fs;
	writers.trace = fsd_locktrace_new();
	fsd_task_start(&writers.task, FSD_ON_WORKER, sample_writer, NULL, FSD_TASK_IDLE);
}

void fsd_refused_writers_stop(void)
{
	fsd_task_stop(&writers.task);
	fsd_locktrace_free(writers.trace);
	writers.trace = NULL;
}
