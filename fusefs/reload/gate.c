/* The gate closes in rounds. A round holds the beginnings of transactions until none is left. Then it holds everything, and waits
 * until the daemon has nothing more to do.
 *
 * A held request can keep a round from ending. A transaction may wait for a held program, or a thread of the daemon for a kernel lock
 * that the request has. So each round has a time limit. All requests then pass for half that time, which outlasts SQLite's sleeps.
 * The next round is longer.
 */
#include "reload/gate.h"

#include <linux/fuse.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>
#include "array.h"
#include "base/process.h"
#include "carried.h"
#include "copies.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/name_cache.h"
#include "core/signals.h"
#include "core/waiters.h"
#include "mount/connection.h"
#include "reload/record.h"
#include "reload/reload.h"

#define FIRST_ROUND_MS 100U
#define LONGEST_ROUND_MS 800U
#define FIRST_STEP_MS 10U
#define LOOK_US 500
#define SHM_DEAD_MAN_BYTE 128 /* every connection that uses a -shm shares it */
#define PENDING_BYTE (WREP_WRITER_BYTE - 1)
#define SHARED_LAST_BYTE (WREP_EXCLUSIVE_BYTE + 509)

static _Atomic enum fsd_gate gate = FSD_HOLDS_ALL; /* as a successor needs it */

/* ---- the filter --------------------------------------------------------------------------------- */

/* The locks of one process. An idle connection in WAL mode has one on the database and one on the -shm. */
struct tally {
	const struct fuse_lk_in *call;
	int unpaired;
	bool has_other;
};

static bool is_shm(const struct fsd_handle *handle)
{
	return handle->io == FSD_IO_PASSTHROUGH || handle->io == FSD_IO_CACHED_SHM;
}

static bool is_sqlites(uint64_t first, uint64_t last)
{
	return first >= PENDING_BYTE && last <= SHARED_LAST_BYTE;
}

static void count_lock(void *arg, const struct wrep_carried_lock *c)
{
	const struct wrep_bytes bytes = c->lock.bytes;
	const bool on_shm = is_shm(fsd_handle_around(c->handle));
	struct tally *t = arg;

	if ((c->owner != t->call->owner &&
	     (!c->lock.process || c->lock.process != (pid_t)t->call->lk.pid)) ||
	    (!on_shm && !is_sqlites(bytes.first, bytes.last)))
		return;
	if (c->lock.type == F_RDLCK &&
	    bytes.first == (on_shm ? SHM_DEAD_MAN_BYTE : WREP_EXCLUSIVE_BYTE))
		t->unpaired += on_shm ? -1 : 1;
	else
		t->has_other = true;
}

/* Would the call begin a transaction of a process that has none? One that has may need further databases to end it. This only
 * helps the transactions to end: find_obstacle() decides whether they have. */
static bool begins_transaction(struct fsd *fs, const struct fuse_lk_in *call)
{
	struct tally t = {.call = call};

	if (call->lk.type == F_UNLCK || (call->lk_flags & FUSE_LK_FLOCK) ||
	    !(is_shm(fsd_handle_at(fs, call->fh)) || is_sqlites(call->lk.start, call->lk.end)))
		return false;
	wrep_carry_ranges(fs->wrep, count_lock, &t);
	return !t.has_other && t.unpaired <= 0;
}

bool fsd_gate_filter(void *arg, const struct fsd_arrival *r)
{
	const bool locks = r->opcode == FUSE_SETLK || r->opcode == FUSE_SETLKW;
	const bool releases = r->opcode == FUSE_RELEASE || r->opcode == FUSE_RELEASEDIR;
	const enum fsd_gate holds = gate;
	struct fsd *fs = arg;

	/* The record has the daemon's handles too, so that each gets its one RELEASE in the successor. */
	if (holds == FSD_HOLDS_NOTHING || (!releases && r->tid && !tgkill(getpid(), r->tid, 0)))
		return false;
	if (holds == FSD_HOLDS_BEGINNINGS)
		return locks && begins_transaction(fs, r->arg);
	if (holds == FSD_HOLDS_LOCKS)
		return locks || r->opcode == FUSE_GETLK;
	if (r->opcode != FUSE_READ && r->opcode != FUSE_WRITE)
		return holds == FSD_HOLDS_ALL || !releases;
	const struct fuse_read_in *in =
		r->arg; /* a WRITE has its handle and flags in the same places */

	if (fsd_handle_at(fs, in->fh)->io == FSD_IO_CACHED_SHM)
		return false;
	return holds == FSD_HOLDS_ALL ||
	       (r->opcode == FUSE_READ ? in->read_flags & FUSE_READ_LOCKOWNER
				       : !(in->read_flags & FUSE_WRITE_CACHE));
}

void fsd_gate_set(struct fsd *fs, enum fsd_gate holds)
{
	gate = holds;
	fsd_waiters_are_barred = holds != FSD_HOLDS_NOTHING;
	fsd_signals_withdraw_locks(holds >= FSD_HOLDS_LOCKS);
	fsd_connection_filter(fs, fsd_gate_filter, fs);
}

/* ---- closing ------------------------------------------------------------------------------------ */

/* What keeps the gate from closing. */
struct obstacle {
	const char *what; /* NULL: nothing */
	pid_t process;
	char name[WREP_PATH_MAX + 1];
};

struct ranges {
	struct range {
		uint64_t inode;
		struct wrep_lock lock;
	} * all;
	size_t count, room;
	bool is_incomplete;
};

static void list_range(void *arg, const struct wrep_carried_lock *c)
{
	struct ranges *r = arg;

	if (rlog_array_reserve(&r->all, &r->room, r->count + 1, sizeof(*r->all)))
		r->is_incomplete = true;
	else
		r->all[r->count++] =
			(struct range){fsd_handle_around(c->handle)->open_inode, c->lock};
}

static bool blame(struct obstacle *o, const char *what, pid_t process, struct wrep_file *file)
{
	size_t length;

	o->what = what;
	o->process = process;
	snprintf(o->name, sizeof(o->name), "%s", wrep_file_name(file));
	if (wrep_is_side_file(o->name, &length))
		o->name[length] = '\0';
	return true;
}

/* Is a program in a transaction of SQLite, or has it a handle that cannot be carried? Only while everything is held is the answer
 * certain. */
static bool find_obstacle(struct fsd *fs, struct obstacle *o)
{
	struct fsd_open_handle handle;
	struct ranges ranges = {};
	bool is_found;

	wrep_carry_ranges(fs->wrep, list_range, &ranges);
	is_found = ranges.is_incomplete;
	for (size_t i = 0; i < ranges.count && !is_found; i++) {
		struct fsd_inode *inode = fsd_inode_find(fs, ranges.all[i].inode);
		const struct wrep_lock *lock = &ranges.all[i].lock;

		if (!inode)
			continue;
		if (wrep_lock_is_of_transaction(inode->file, lock))
			is_found = blame(o, "is in a transaction, or uses locking_mode=EXCLUSIVE",
					 lock->process, inode->file);
		fsd_inode_unref(fs, inode);
	}
	free(ranges.all);
	for (uint64_t cursor = 0; !is_found && fsd_handles_next(fs, &cursor, &handle);) {
		struct fsd_inode *inode = fsd_inode_find(fs, handle.inode);
		const char *what =
			inode ? wrep_carry_obstacle(inode->file, handle.is_writable) : NULL;

		if (what)
			is_found = blame(o, what, handle.opener, inode->file);
		if (inode)
			fsd_inode_unref(fs, inode);
	}
	return is_found;
}

static bool is_quiet(struct fsd *fs, struct obstacle *o)
{
	const bool is_idle = fsd_connection_is_idle(fs);

	if (wrep_carry_settle(fs->wrep, o->name, &o->process)) {
		o->what = NULL;
		return is_idle && !fsd_waiters && fsd_name_cache_is_empty();
	}
	o->what = "has writes that are not committed yet, or waits for a lock";
	return false;
}

/* Holds everything, and waits until nothing moves. False: a transaction has slipped in, or the time is over. */
static bool come_to_rest(struct fsd *fs, uint64_t until_ms, struct obstacle *o)
{
	fsd_gate_set(fs, FSD_HOLDS_FOREGROUND); /* an unlock or a rename may wait for write-backs */
	for (uint64_t now_ms; (now_ms = rlog_clock_ms()) < until_ms && !find_obstacle(fs, o);
	     usleep(LOOK_US)) {
		if (!is_quiet(fs, o) || !wrep_freeze(fs->wrep, (unsigned)(until_ms - now_ms)))
			continue;
		fsd_gate_set(fs, FSD_HOLDS_ALL);
		if (is_quiet(fs, o) && !find_obstacle(fs, o))
			return true;
		wrep_thaw(fs->wrep);
		fsd_gate_set(fs, FSD_HOLDS_FOREGROUND);
	}
	return false;
}

/* Between two steps the held requests go on, so that the kernel's locks pass to the daemon's threads. New transactions do not. */
static bool try_round(struct fsd *fs, unsigned round_ms, struct obstacle *o)
{
	const uint64_t began_ms = rlog_clock_ms();
	unsigned step_ms = FIRST_STEP_MS;

	for (uint64_t now_ms; (now_ms = rlog_clock_ms()) < began_ms + round_ms; usleep(LOOK_US)) {
		wrep_carry_drain(fs->wrep, now_ms >= began_ms + FIRST_STEP_MS);
		fsd_gate_set(fs, FSD_HOLDS_BEGINNINGS);
		if (find_obstacle(fs, o))
			continue;
		if (come_to_rest(fs, now_ms + step_ms, o))
			return true;
		step_ms = MAX(step_ms, 2 * (unsigned)(rlog_clock_ms() - now_ms));
	}
	return false;
}

static int refuse(const struct obstacle *o, char errmsg[FSD_ERRMSG_SIZE])
{
	const pid_t process = o->process ? fsd_process_of(o->process) : 0;
	char program[32] = "";

	if (!o->what)
		return fsd_fail(
			errmsg, -EBUSY,
			"the daemon still has a request or a commit under way: check the node with "
			"'dqlitefs status', and reload again");
	if (!process)
		return fsd_fail(errmsg, -EBUSY,
				"a program %s: %s; reload again when that has ended", o->what,
				o->name);
	fsd_process_name(process, program, sizeof(program));
	return fsd_fail(errmsg, -EBUSY, "%s (process %d) %s: %s; reload again when that has ended",
			program, (int)process, o->what, o->name);
}

int fsd_gate_close(struct fsd *fs, unsigned timeout_ms, uint64_t *since_ms,
		   char errmsg[FSD_ERRMSG_SIZE])
{
	struct obstacle o = {};

	fsd_name_cache_set_emptying(true);
	wrep_carry_prepare(fs->wrep);
	const uint64_t until_ms = rlog_clock_ms() + timeout_ms;

	while (!fsd_name_cache_is_empty() && rlog_clock_ms() < until_ms)
		usleep(LOOK_US);
	for (unsigned round_ms = FIRST_ROUND_MS;; round_ms = MIN(2 * round_ms, LONGEST_ROUND_MS)) {
		*since_ms = rlog_clock_ms();
		if (try_round(fs, round_ms, &o))
			return 0;
		if (rlog_clock_ms() >= until_ms)
			break;
		wrep_carry_drain(fs->wrep, false);
		fsd_gate_set(fs, FSD_HOLDS_NOTHING);
		usleep(round_ms * 1000 / 2);
	}
	fsd_gate_open(fs);
	return refuse(&o, errmsg);
}

void fsd_gate_open(struct fsd *fs)
{
	fsd_record_discard();
	wrep_carry_drain(fs->wrep, false);
	wrep_thaw(fs->wrep);
	fsd_name_cache_set_emptying(false);
	fsd_gate_set(fs, FSD_HOLDS_NOTHING);
	while (fsd_signals_have_withdrawn()) /* those are about to be held, which needs the filter */
		usleep(LOOK_US);
	fsd_connection_filter(fs, NULL, NULL);
}
