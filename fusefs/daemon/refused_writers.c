/* See refused_writers.h. A sample follows the calls of one refused thread for the writers' lock. To tell a retry that succeeds
 * from none at all, the trace also tells of the granted calls on that file meanwhile.
 *
 * A busy handler makes its first retry within a millisecond or two, and later ones within a tenth of a second. A thread that
 * makes no further call has given up. One that pauses longer has probably begun its next transaction, or the machine is
 * overloaded: such pauses add to a score, and prompt retries take from it.
 */
#include "daemon/refused_writers.h"

#include <fcntl.h>
#include <string.h>
#include "base/process.h"
#include "base/task.h"
#include "core/hints.h"
#include "core/inode.h"

#define PROMPT_MS 10   /* for a first retry */
#define HANDLER_MS 250 /* for any retry */
#define SCORE_MAX 6
#define SAMPLE_MS 1200
#define STEP_MS 5
#define RESPITE_MS 1000u /* between samples while the score is 0; it doubles */
#define RESPITE_MAX_MS (16 * RESPITE_MS)

/* The thread's last call. NO_CALL: the refusal with which the sample began. */
enum last_call { NO_CALL, GRANTED, REFUSED_FIRST, REFUSED_AGAIN };

/* What the pause after that call adds to the score: one of up to PROMPT_MS, one of up to HANDLER_MS, and a longer one. */
static const int points[][3] = {
	[NO_CALL] = {-1, 0, 2},
	[GRANTED] = {0, 0, 0},
	[REFUSED_FIRST] = {-1, 1, 2},
	[REFUSED_AGAIN] = {0, 0, 2},
};

static struct sample {
	pid_t tid; /* 0: none is on */
	uint64_t number, byte, grants, since_ns, last_ns;
	enum last_call last;
	bool is_void; /* the thread retries, or calls were missed */
	struct fsd_hint_case of;
} sample;

/* These outlast a sample. */
static int score;
static unsigned respite_ms;
static uint64_t next_sample_ms;

void fsd_refused_writer_begin(struct fsd *fs, struct fsd_locktrace *trace, pid_t tid,
			      uint64_t number)
{
	struct fsd_inode *inode;

	if (!tid || sample.tid || !fsd_hint_is_open(fs, FSD_HINT_WRITER) ||
	    rlog_clock_ms() < next_sample_ms || !(inode = fsd_inode_find(fs, number)))
		return;
	if (inode->file && wrep_lacks_delegation(inode->file)) {
		const bool is_wal = wrep_file_kind(inode->file) == WREP_SHM;

		sample = (struct sample){.number = number,
					 .byte = is_wal ? WREP_WAL_WRITER_BYTE : WREP_WRITER_BYTE,
					 .grants = wrep_grants(fs->wrep)};
		fsd_hint_describe(&sample.of, tid, wrep_file_name(inode->file));
		if (is_wal && strrchr(sample.of.file, '-'))
			*strrchr(sample.of.file, '-') = '\0';
		sample.since_ns = sample.last_ns = rlog_clock_ns();
		next_sample_ms = rlog_clock_ms() + RESPITE_MAX_MS; /* if the next call fails */
		sample.tid = fsd_locktrace_add_granted(trace, number, sample.byte) ? 0 : tid;
		/* If the delegation has come meanwhile, a retry may have succeeded unseen. */
		sample.is_void = !wrep_lacks_delegation(inode->file);
	}
	fsd_inode_unref(fs, inode);
}

void fsd_refused_writer_hear(const struct wrep_lock_call *call)
{
	uint64_t pause_ms;
	int change;

	if (!sample.tid || (call && (call->tid != sample.tid || call->number != sample.number ||
				     call->type != F_WRLCK || call->first > sample.byte ||
				     call->last < sample.byte || call->at_ns < sample.since_ns)))
		return;
	/* Calls on different CPUs come in any order. */
	sample.is_void |= !call || call->at_ns < sample.last_ns;
	if (sample.is_void)
		return;
	pause_ms = (call->at_ns - sample.last_ns) / RLOG_NS_PER_MS;
	change = points[sample.last][(pause_ms > PROMPT_MS) + (pause_ms > HANDLER_MS)];
	sample.is_void = score + change < 0;
	score += sample.is_void ? 0 : change;
	sample.last = !call->result	       ? GRANTED
		      : sample.last == GRANTED ? REFUSED_FIRST
					       : REFUSED_AGAIN;
	sample.last_ns = call->at_ns;
}

int fsd_refused_writer_step(struct fsd *fs, struct fsd_locktrace *trace, uint64_t now_ns)
{
	const uint64_t age_ms = (now_ns - sample.since_ns) / RLOG_NS_PER_MS;

	if (!sample.tid)
		return FSD_TASK_IDLE;
	if (!sample.is_void && score < SCORE_MAX) {
		if (age_ms < SAMPLE_MS)
			return STEP_MS;
		if (sample.last == NO_CALL && age_ms < RESPITE_MAX_MS) {
			/* The thread may be stopped, or on an overloaded machine not have had its turn. */
			const char state = fsd_process_state(sample.tid);

			if (state == 'R' || state == 'D' || state == 'T')
				return HANDLER_MS;
			/* It may have retried since the last read, and be asleep again. */
			fsd_locktrace_read(trace);
		}
	}
	fsd_locktrace_drop_granted(trace);
	sample.tid = 0;
	/* If no delegation has come, waiting would not have helped: there is no leader, or another writer is at work. */
	if (!sample.is_void && wrep_grants(fs->wrep) == sample.grants)
		score = 0;
	else if (score >= SCORE_MAX || (sample.last == NO_CALL && !sample.is_void))
		fsd_hint_give_case(fs, FSD_HINT_WRITER, &sample.of);
	if (!score && respite_ms < RESPITE_MAX_MS)
		respite_ms = respite_ms ? 2 * respite_ms : RESPITE_MS;
	next_sample_ms = rlog_clock_ms() + (score ? 0 : respite_ms);
	if (score >= SCORE_MAX) /* a node that is alone gives no hint */
		score = 0;
	return FSD_TASK_IDLE;
}
