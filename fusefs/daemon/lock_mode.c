/* See lock_mode.h. Nothing here is on the way of a read: one task looks every few seconds. */
#include "daemon/lock_mode.h"

#include <inttypes.h>
#include <string.h>
#include <time.h>
#include "base/json.h"
#include "base/log.h"
#include "base/task.h"
#include "base/values.h"
#include "core/handle.h"
#include "core/hints.h"
#include "core/inode.h"
#include "daemon/daemon.h"
#include "daemon/data_disk.h"
#include "daemon/mode.h"
#include "locks.h"
#include "mount/locks.h"
#include "mount/place.h"
#include "scope.h"

/* ---- locks that the kernel keeps ---------------------------------------------------------------- */

#define LOOK_MS 2000
#define SCAN_MS 5000u
#define SCAN_SHARE 10000u /* scans take at most one in so many parts of the time */

/* Gives a hint if this lock of the kernel, on inode `number`, excludes no program on another node. */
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
	else if (wrep_file_is_ordinary(inode->file) && wrep_lease_is_needed(inode->file, bytes))
		fsd_hint_give(fs, FSD_HINT_FCNTL, pid, wrep_file_name(inode->file));
	fsd_inode_unref(fs, inode);
}

/* Is a file open on which a lock would deserve a hint? If not, as on a node that serves only databases, no scan is needed. */
static bool may_find_locks(struct fsd *fs)
{
	const bool files = fsd_hint_is_open(fs, FSD_HINT_FCNTL);
	/* One is the daemon's own (mount/clone.h). */
	bool may = fsd_hint_is_open(fs, FSD_HINT_DIRECTORY) && fsd_directory_opens(fs) > 1;
	uint64_t cursor = 0, number;

	while (!may && files && fsd_handles_next_open(fs, &cursor, &number)) {
		struct fsd_inode *inode = fsd_inode_find(fs, number);

		if (!inode)
			continue;
		may = wrep_file_is_ordinary(inode->file) &&
		      wrep_lease_is_needed(inode->file, &(struct wrep_bytes){0, 0});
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

/* Scans the kernel's locks for hints, rarely: a scan stops all lock calls of the machine while the kernel lists them. */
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

/* ---- all together -------------------------------------------------------------------------------- */

static struct fsd_task watch;

/* The task: records the members, and scans the kernel's locks. */
static int look(void *arg)
{
	struct fsd *fs = arg;
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	fsd_data_disk_note_members(fs, &status);
	if (fs->daemon->identity.is_tiebreaker)
		return LOOK_MS;
	if (status.member_count > 1)
		scan_locks(fs);
	return LOOK_MS;
}

void fsd_lock_mode_start(struct fsd *fs)
{
	fsd_task_start(&watch, FSD_ON_WORKER, look, fs, LOOK_MS);
}

void fsd_lock_mode_stop(void)
{
	fsd_task_stop(&watch);
}

static json_t *hints_json(void)
{
	json_t *list = json_array();

	for (enum fsd_hint_kind kind = 0; kind < FSD_HINT_KINDS; kind++) {
		const struct fsd_hint *hint = fsd_hint_given(kind);

		if (hint)
			json_array_append_new(list,
					      json_pack("{s:s, s:o, s:o, s:o, s:s}", "kind",
							hint->kind, "pid",
							hint->of.pid ? json_integer(hint->of.pid)
								     : json_null(),
							"name", fsd_bytes_json(hint->of.process),
							"file", fsd_bytes_json(hint->of.file),
							"text", hint->text));
	}
	return list;
}

json_t *fsd_lock_mode_json(const struct fsd *fs)
{
	return json_pack("{s:s, s:o, s:o}", "mode", fs->cluster_locks ? "cluster" : "node",
			 "differs_on", fsd_mode_other_locks(fs), "hints", hints_json());
}
