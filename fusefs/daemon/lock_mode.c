/* See lock_mode.h. Nothing here is on the way of a read: all of it samples, and ends when its hint is given. */
#include "daemon/lock_mode.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <string.h>
#include <time.h>
#include "core/handle.h"
#include "core/hints.h"
#include "core/inode.h"
#include "daemon/daemon.h"
#include "daemon/questions.h"
#include "flocks.h"
#include "mount/locks.h"
#include "mount/locktrace.h"
#include "mount/place.h"
#include "node/log.h"
#include "node/process.h"
#include "node/task.h"
#include "node/values.h"
#include "scope.h"

static struct fsd *mounted;

/* ---- writers that do not retry ------------------------------------------------------------------ */

/* wish.c hears only of refusals. To tell a retry that succeeds from none at all, a second trace follows one refused thread
 * until its next call for the writers' lock. A busy handler makes that within a millisecond or two. */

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

void fsd_lock_mode_refused(pid_t tid, uint64_t number)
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

/* ---- locks that the kernel keeps ---------------------------------------------------------------- */

#define LOOK_MS 2000
#define SCAN_MS 5000u
#define SCAN_SHARE 10000u /* scans take at most one in so many parts of the time */

static void judge_lock(void *arg, uint64_t number, pid_t pid, const struct wrep_bytes *bytes)
{
	struct fsd *fs = arg;
	struct fsd_inode *inode = number == FUSE_ROOT_ID ? NULL : fsd_inode_find(fs, number);

	if (number == FUSE_ROOT_ID)
		fsd_hint_give(fs, FSD_HINT_DIRECTORY, pid, ".");
	if (!inode)
		return;
	if (inode->dir)
		fsd_hint_give(fs, FSD_HINT_DIRECTORY, pid, wrep_dir_path(inode->dir));
	else if (wrep_lease_is_needed(inode->file, bytes))
		fsd_hint_give(fs, FSD_HINT_FCNTL, pid, wrep_file_name(inode->file));
	else
		fsd_hint_if_lock_file(fs, inode->file, pid);
	fsd_inode_unref(fs, inode);
}

/* Is something open on which a lock would give a hint? So a node that serves only databases never scans. */
static bool may_find_locks(struct fsd *fs)
{
	const bool files = fsd_hint_is_open(fs, FSD_HINT_FCNTL);
	const bool lock_files = fsd_hint_is_open(fs, FSD_HINT_LOCK_FILE);
	/* One is the daemon's own (mount/clone.h). */
	bool may = fsd_hint_is_open(fs, FSD_HINT_DIRECTORY) && fsd_directory_opens(fs) > 1;
	uint64_t cursor = 0, number;

	while (!may && (files || lock_files) && fsd_handles_next_open(fs, &cursor, &number)) {
		struct fsd_inode *inode = fsd_inode_find(fs, number);

		if (!inode)
			continue;
		may = (files && wrep_lease_is_needed(inode->file, &(struct wrep_bytes){0, 0})) ||
		      (lock_files && wrep_file_is_local_lock(inode->file));
		fsd_inode_unref(fs, inode);
	}
	return may;
}

static uint64_t processor_us(void)
{
	struct timespec time = {0};

	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
	return (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_nsec / 1000;
}

/* A scan stops all lock calls of the machine while the kernel lists them. */
static void scan_locks(struct fsd *fs)
{
	static uint64_t next_ms;
	uint64_t begin_us, pause_ms;

	if (rlog_clock_ms() < next_ms)
		return;
	begin_us = processor_us();
	if (!may_find_locks(fs)) {
		next_ms = rlog_clock_ms() + (processor_us() - begin_us) * SCAN_SHARE / 1000;
		return;
	}
	fsd_locks_each(fsd_place_device(fs->place), judge_lock, fs);
	pause_ms = (processor_us() - begin_us) * SCAN_SHARE / 1000;
	next_ms = rlog_clock_ms() + (pause_ms > SCAN_MS ? pause_ms : SCAN_MS);
}

/* ---- members with the other mode ---------------------------------------------------------------- */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
/* Only `watch` changes these. A member stays until it has answered otherwise, or is removed. */
static struct other {
	uint64_t node;
	char address[RLOG_ADDRESS_MAX];
} others[RLOG_MEMBERS_MAX] GUARDED_BY(lock);
static unsigned other_count GUARDED_BY(lock);
static struct fsd_task watch;

static const char *mode_word(bool is_cluster)
{
	return is_cluster ? "cluster" : "node";
}

/* Of any node, if that is 0. */
static bool is_other(uint64_t node)
{
	LOCK_SCOPE(lock);

	for (unsigned i = 0; i < other_count; i++)
		if (!node || others[i].node == node)
			return true;
	return false;
}

/* Nodes with the default mode send nothing, until a node with the other mode has asked them. */
static void compare_members(struct fsd *fs, const struct rlog_status *status)
{
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	struct other found[RLOG_MEMBERS_MAX];
	unsigned count = 0;

	if (!fs->cluster_locks && !fsd_was_asked_by_cluster_locks(fs->daemon->questions) &&
	    !is_other(0))
		return;
	fsd_ask_states(fs->daemon->questions, status->members, status->member_count, states);
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		const bool was_other = is_other(m->id);
		const bool is_cluster = states[i].bits & FSD_HAS_CLUSTER_LOCKS;

		if (states[i].replied ? is_cluster == fs->cluster_locks : !was_other)
			continue;
		found[count].node = m->id;
		memcpy(found[count++].address, m->address, sizeof(m->address));
		if (!was_other)
			fsd_log('W',
				"this node has --locks=%s and another has --locks=%s, so programs on "
				"the two can hold the same lock: mount all nodes with the same mode "
				"node=%08" PRIx64 " address=%s",
				mode_word(fs->cluster_locks), mode_word(is_cluster), m->id,
				m->address);
	}
	LOCK_SCOPE(lock);
	memcpy(others, found, count * sizeof(*found));
	other_count = count;
}

/* ---- all together -------------------------------------------------------------------------------- */

static int look(void *arg)
{
	struct fsd *fs = arg;
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	compare_members(fs, &status);
	if (status.member_count > 1)
		scan_locks(fs);
	return LOOK_MS;
}

void fsd_lock_mode_start(struct fsd *fs)
{
	mounted = fs;
	writers.trace = fsd_locktrace_new();
	fsd_task_start(&writers.task, FSD_ON_WORKER, sample_writer, NULL, FSD_TASK_IDLE);
	fsd_task_start(&watch, FSD_ON_WORKER, look, fs, LOOK_MS);
}

void fsd_lock_mode_stop(void)
{
	fsd_task_stop(&watch);
	fsd_task_stop(&writers.task);
	fsd_locktrace_free(writers.trace);
	writers.trace = NULL;
}

static json_t *hints_json(void)
{
	json_t *list = json_array();

	for (enum fsd_hint_kind kind = 0; kind < FSD_HINT_KINDS; kind++) {
		const struct fsd_hint *hint = fsd_hint_given(kind);

		if (hint)
			json_array_append_new(list, json_pack("{s:s, s:o, s:o, s:o, s:s}", "kind",
							      hint->kind, "pid",
							      hint->pid ? json_integer(hint->pid)
									: json_null(),
							      "name", fsd_bytes_json(hint->process),
							      "file", fsd_bytes_json(hint->file),
							      "text", hint->text));
	}
	return list;
}

json_t *fsd_lock_mode_json(const struct fsd *fs)
{
	json_t *addresses = json_array();

	pthread_mutex_lock(&lock);
	for (unsigned i = 0; i < other_count; i++)
		json_array_append_new(addresses, fsd_bytes_json(others[i].address));
	pthread_mutex_unlock(&lock);
	return json_pack("{s:s, s:o, s:o}", "mode", mode_word(fs->cluster_locks), "differs_on",
			 addresses, "hints", hints_json());
}
