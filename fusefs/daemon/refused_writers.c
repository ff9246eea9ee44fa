/* See refused_writers.h. wish.c hears only of refused calls. To tell a retry that succeeds from none at all, a second trace
 * follows the calls of one refused thread for the writers' lock, for a moment.
 *
 * A busy handler makes its first retry within a millisecond or two, and later ones within a tenth of a second. A thread that
 * makes no further call has given up. One that pauses longer has probably begun its next transaction, or the machine is
 * overloaded: such pauses add to a score, and prompt retries take from it.
 */
#include "daemon/refused_writers.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <string.h>
#include "core/hints.h"
#include "core/inode.h"
#include "mount/locktrace.h"
#include "mount/place.h"
#include "node/process.h"
#include "node/task.h"

static struct fsd *mounted;

#define PROMPT_MS 10   /* for a first retry */
#define HANDLER_MS 250 /* for any retry */
#define SCORE_MAX 6
#define SAMPLE_MS 1200
#define READ_MS 5
#define RESPITE_MS 1000u /* between samples while the score is 0; it doubles */
#define RESPITE_MAX_MS (16 * RESPITE_MS)

/* wish.c's task begins a sample, and `task` ends it. The other fields belong to the one whose turn it is. */
static struct {
	_Atomic bool is_sampling;
	struct fsd_task task;
	struct fsd_locktrace *trace;
	uint64_t next_ms;
	unsigned respite_ms, score;

	pid_t tid;
	uint64_t number, since_ns, grants;
	struct fsd_hint_case of;
	enum { NO_CALL, GRANTED, REFUSED_FIRST, REFUSED_AGAIN } last; /* of the thread's calls */
	uint64_t last_ns;
	bool is_over; /* it retries, or calls were missed */
} writers;

static void hear(void *ctx, const struct wrep_lock_call *call)
{
	uint64_t pause_ms;

	if (call &&
	    (call->tid != writers.tid || call->number != writers.number || call->type != F_WRLCK))
		return;
	/* Calls on different CPUs come in any order. */
	writers.is_over |= !call || call->at_ns < writers.last_ns;
	if (writers.is_over)
		return;
	pause_ms = (call->at_ns - writers.last_ns) / RLOG_NS_PER_MS;
	if (writers.last != GRANTED && pause_ms > HANDLER_MS) {
		writers.score += 2;
	} else if (writers.last == REFUSED_FIRST && pause_ms > PROMPT_MS) {
		writers.score++;
	} else if (writers.last != GRANTED && writers.last != REFUSED_AGAIN &&
		   pause_ms <= PROMPT_MS) {
		writers.is_over = !writers.score;
		writers.score -= !writers.is_over;
	}
	if (call->result)
		writers.last = writers.last == GRANTED ? REFUSED_FIRST : REFUSED_AGAIN;
	else
		writers.last = GRANTED;
	writers.last_ns = call->at_ns;
}

/* False: the refusal is not the write fence's, or the kernel does not trace. */
static bool begin_sample(pid_t tid, const struct fsd_inode *inode)
{
	const bool is_wal = wrep_file_kind(inode->file) == WREP_SHM;

	if (!wrep_lacks_delegation(inode->file))
		return false;
	fsd_hint_describe(&writers.of, tid, wrep_file_name(inode->file));
	if (is_wal && strrchr(writers.of.file, '-'))
		*strrchr(writers.of.file, '-') = '\0';
	writers.tid = tid;
	writers.number = inode->id;
	writers.grants = wrep_grants(mounted->wrep);
	writers.last = NO_CALL;
	writers.since_ns = writers.last_ns = rlog_clock_ns();
	writers.next_ms = rlog_clock_ms() + RESPITE_MAX_MS; /* if this fails */
	if (fsd_locktrace_on(writers.trace, fsd_place_device(mounted->place),
			     is_wal ? WREP_WAL_WRITER_BYTE : WREP_WRITER_BYTE, hear, NULL))
		return false;
	/* Otherwise a retry may have succeeded unseen. */
	writers.is_over = !wrep_lacks_delegation(inode->file);
	return true;
}

void fsd_refused_writer(pid_t tid, uint64_t number)
{
	struct fsd_inode *inode;

	if (!tid || !writers.trace || !fsd_hint_is_open(mounted, FSD_HINT_WRITER) ||
	    writers.is_sampling || rlog_clock_ms() < writers.next_ms)
		return;
	inode = fsd_inode_find(mounted, number);
	if (!inode)
		return;
	if (inode->file && begin_sample(tid, inode)) {
		writers.is_sampling = true;
		fsd_task_schedule(&writers.task, READ_MS);
	}
	fsd_inode_unref(mounted, inode);
}

/* It may be stopped, or on an overloaded machine not have had its turn. */
static bool may_be_held_up(pid_t tid)
{
	const char state = fsd_process_state(tid);

	return state == 'R' || state == 'D' || state == 'T';
}

static int sample_writer(void *arg)
{
	const uint64_t age_ms = (rlog_clock_ns() - writers.since_ns) / RLOG_NS_PER_MS;
	const bool waits =
		age_ms < SAMPLE_MS ||
		(writers.last == NO_CALL && age_ms < RESPITE_MAX_MS && may_be_held_up(writers.tid));

	fsd_locktrace_read(writers.trace);
	if (waits && !writers.is_over && writers.score < SCORE_MAX)
		return age_ms < SAMPLE_MS ? READ_MS : HANDLER_MS;
	fsd_locktrace_off(writers.trace);
	/* If no delegation has come, waiting would not have helped: there is no leader, or another writer is at work. */
	if (!writers.is_over && wrep_grants(mounted->wrep) == writers.grants)
		writers.score = 0;
	else if (writers.score >= SCORE_MAX || (writers.last == NO_CALL && !writers.is_over))
		fsd_hint_give_case(mounted, FSD_HINT_WRITER, &writers.of);
	if (!writers.score && writers.respite_ms < RESPITE_MAX_MS)
		writers.respite_ms = writers.respite_ms ? 2 * writers.respite_ms : RESPITE_MS;
	writers.next_ms = rlog_clock_ms() + (writers.score ? 0 : writers.respite_ms);
	if (writers.score >= SCORE_MAX) /* a node that is alone gives no hint */
		writers.score = 0;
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
