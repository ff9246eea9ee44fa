/* See lock_mode.h. Nothing here is on the way of a read: one task looks every few seconds. */
#include "daemon/lock_mode.h"

#include <stdatomic.h>
#include <stdio.h>
#include <time.h>
#include "base/log.h"
#include "base/process.h"
#include "base/task.h"
#include "base/values.h"
#include "core/handle.h"
#include "core/inode.h"
#include "daemon/daemon.h"
#include "daemon/data_disk.h"
#include "daemon/mode.h"
#include "mount/locks.h"
#include "mount/place.h"

#define LOOK_MS 2000
#define SCAN_MS 5000u
#define SCAN_SHARE 10000u /* scans take at most one in so many parts of the time */

#define HINT_TEXT \
	"locked a directory, which excludes no program on another node: lock a file, or run the program on one node"

static struct fsd_task watch;

/* The first lock that was found. The task fills in the rest before it sets `is_given`. */
static struct {
	atomic_bool is_given;
	pid_t pid; /* 0: not known */
	char process[32];
	char directory[WREP_PATH_MAX + 1];
} hint;

static void give_hint(pid_t pid, const char *directory)
{
	if (hint.is_given)
		return;
	hint.pid = pid;
	if (pid)
		fsd_process_name(pid, hint.process, sizeof(hint.process));
	snprintf(hint.directory, sizeof(hint.directory), "%s", directory);
	fsd_log('W', "a program " HINT_TEXT " (logged once) process=\"%d (%s)\" name=%s", pid,
		hint.process, directory);
	hint.is_given = true;
}

static void judge_lock(void *arg, uint64_t number, pid_t pid)
{
	struct fsd *fs = arg;
	struct fsd_inode *inode = number == FUSE_ROOT_ID ? NULL : fsd_inode_find(fs, number);

	if (number == FUSE_ROOT_ID)
		give_hint(pid, ".");
	if (!inode)
		return;
	if (inode->dir)
		give_hint(pid, wrep_dir_path(inode->dir));
	fsd_inode_unref(fs, inode);
}

static uint64_t processor_us(void)
{
	return rlog_clock_read_ns(CLOCK_THREAD_CPUTIME_ID) / 1000;
}

/* Scans the kernel's locks, rarely: a scan stops all lock calls of the machine while the kernel lists them. */
static void scan_locks(struct fsd *fs)
{
	static uint64_t next_ms;
	uint64_t begin_us, pause_ms;

	/* One open directory is the daemon's own (mount/clone.h). */
	if (rlog_clock_ms() < next_ms || fsd_directory_opens(fs) <= 1)
		return;
	begin_us = processor_us();
	fsd_locks_each(fsd_place_device(fs->place), judge_lock, fs);
	pause_ms = (processor_us() - begin_us) * SCAN_SHARE / 1000;
	next_ms = rlog_clock_ms() + (pause_ms > SCAN_MS ? pause_ms : SCAN_MS);
}

/* The task: records the members, and scans the kernel's locks. */
static int look(void *arg)
{
	struct fsd *fs = arg;
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	fsd_data_disk_note_members(fs, &status);
	if (fs->follow_writer && !fs->daemon->identity.is_tiebreaker && status.member_count > 1 &&
	    !hint.is_given)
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
	if (!hint.is_given)
		return json_array();
	return json_pack("[{s:s, s:o, s:o, s:o, s:s}]", "kind", "directory", "pid",
			 hint.pid ? json_integer(hint.pid) : json_null(), "name",
			 fsd_bytes_json(hint.process), "file", fsd_bytes_json(hint.directory),
			 "text", HINT_TEXT);
}

json_t *fsd_lock_mode_json(const struct fsd *fs)
{
	return json_pack("{s:s, s:o, s:o}", "mode", fs->cluster_locks ? "cluster" : "node",
			 "differs_on", fsd_mode_other_locks(fs), "hints", hints_json());
}
