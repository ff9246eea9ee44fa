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
#include "daemon/last_mount.h"
#include "daemon/notice.h"
#include "daemon/questions.h"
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

/* Does `node` have the other mode? With 0, does any node? */
static bool is_other(uint64_t node)
{
	LOCK_SCOPE(lock);

	for (unsigned i = 0; i < other_count; i++)
		if (!node || others[i].node == node)
			return true;
	return false;
}

/* Finds the members with the other mode. Nodes with the default mode send nothing until one of those has asked them. */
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

#define CONTACT_MS 1000
#define CONTACT_PAUSE_MS 20

/* Is another member connected, or is it clear that none will be? */
static bool is_contact_settled(const struct fsd *fs, const struct rlog_status *status)
{
	bool is_listed = false, is_pending = false;

	for (const struct rlog_member *m = status->members;
	     m < status->members + status->member_count; m++) {
		if (m->id == fs->daemon->identity.node)
			is_listed = true;
		else if (m->connected)
			return true;
		else
			is_pending |= !m->is_gone && !m->refuses;
	}
	return is_listed && !is_pending;
}

/* Does a member that has replied in `states` differ in --follow-writer? */
static bool differs_in_lead(struct fsd *fs, const struct rlog_status *status,
			    const struct fsd_member_state *states)
{
	json_auto_t *differences = fsd_ask_differences(fs->daemon->questions, status, states);

	FSD_EACH(difference, differences)
		if (fsd_says_at(difference, "code", "mode"))
			return true;
	return false;
}

void fsd_lock_mode_tell(struct fsd *fs, const struct fsd_options *options)
{
	const char *own = fsd_mode_name(fs->follow_writer, fs->cluster_locks);
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	for (int waited_ms = 0; !is_contact_settled(fs, &status) && waited_ms < CONTACT_MS;
	     waited_ms += CONTACT_PAUSE_MS) {
		usleep(CONTACT_PAUSE_MS * 1000);
		rlog_status(wrep_log(fs->wrep), &status);
	}
	fsd_ask_states(fs->daemon->questions, status.members, status.member_count, states);
	for (unsigned i = 0; i < status.member_count; i++) {
		struct fsd_member_state only[RLOG_MEMBERS_MAX] = {0};
		const char *theirs;

		if (!states[i].replied)
			continue;
		only[i] = states[i];
		theirs = fsd_mode_name(fs->follow_writer != differs_in_lead(fs, &status, only),
				       states[i].bits & FSD_HAS_CLUSTER_LOCKS);
		if (!strcmp(theirs, own))
			continue;
		fsd_notice(options, 'W',
			   "this node has %s, but the member %s has %s: mount all nodes with the "
			   "same mode",
			   own, status.members[i].address, theirs);
		return;
	}
}

/* ---- all together -------------------------------------------------------------------------------- */

/* The task: records the members, compares their lock modes, and scans the kernel's locks. */
static int look(void *arg)
{
	struct fsd *fs = arg;
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	fsd_data_disk_note_members(fs, &status);
	if (fs->daemon->identity.is_tiebreaker)
		return LOOK_MS;
	compare_members(fs, &status);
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
	json_t *addresses = json_array();

	pthread_mutex_lock(&lock);
	for (unsigned i = 0; i < other_count; i++)
		json_array_append_new(addresses, fsd_bytes_json(others[i].address));
	pthread_mutex_unlock(&lock);
	return json_pack("{s:s, s:o, s:o}", "mode", mode_word(fs->cluster_locks), "differs_on",
			 addresses, "hints", hints_json());
}
