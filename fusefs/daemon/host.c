#include "daemon/host.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <search.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "array.h"
#include "base/fate.h"
#include "base/log.h"
#include "base/process.h"
#include "base/stop.h"
#include "base/values.h"
#include "core/admission.h"
#include "core/cache.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/moved.h"
#include "core/pages.h"
#include "core/reparent.h"
#include "core/settle.h"
#include "core/shm.h"
#include "core/top.h"
#include "daemon/app/application.h"
#include "daemon/app/deposed.h"
#include "daemon/app/fitness.h"
#include "daemon/app/peer_calls.h"
#include "daemon/archivers.h"
#include "daemon/daemon.h"
#include "daemon/disks.h"
#include "daemon/facts.h"
#include "daemon/follow.h"
#include "daemon/missed_bar.h"
#include "daemon/mode.h"
#include "daemon/mountless.h"
#include "daemon/questions.h"
#include "daemon/wish.h"
#include "locals.h"
#include "locks.h"
#include "monitor/missed.h"
#include "mount/clone.h"
#include "mount/guard.h"
#include "mount/locks.h"
#include "mount/locktrace.h"
#include "mount/lost_commits.h"
#include "mount/numbers.h"
#include "mount/place.h"
#include "mount/session.h"
#include "scope.h"
#include "watched.h"

struct fsd_host {
	struct fsd_locktrace *locktrace;
	struct rlog_view last_view; /* raftlog's thread only, and the next */
	struct rlog_allowance lines;
};

struct fsd_host *fsd_host_new(void)
{
	struct fsd_host *host = calloc(1, sizeof(*host));

	if (!host)
		return NULL;
	host->locktrace = fsd_locktrace_new();
	if (host->locktrace)
		return host;
	free(host);
	return NULL;
}

/* A side file that the applier makes looks like its database's, as SQLite would have it. */
static int create_like_database(struct fsd *fs, const char *name, int flags, struct wrep_file **out)
{
	struct stat st = {.st_mode = 0600};
	struct wrep_op op = {0};
	struct wrep_file *db;
	char db_name[WREP_PATH_MAX + 1];
	const char *dash = strrchr(name, '-');
	int rv;

	if (dash && (size_t)(dash - name) < sizeof(db_name)) {
		memcpy(db_name, name, (size_t)(dash - name));
		db_name[dash - name] = '\0';
		if (!wrep_lookup(fs->wrep, db_name, &db)) {
			wrep_file_stat(db, &st);
			wrep_file_unref(db);
		}
	}
	rv = wrep_create(fs->wrep, name,
			 &(struct wrep_new_file){st.st_mode & 0777, st.st_uid, st.st_gid, flags},
			 true, &op);
	assert(rv != WREP_PENDING); /* side files are local */
	*out = op.file;
	return rv;
}

/* Opened by number, not by name: a walk to the name may want the directory's lock, which an
 * application's create or unlink holds until its entry is applied. The applier would wait for
 * itself. */
static int mounted_open(void *ctx, const char *name, int flags)
{
	struct fsd *fs = ctx;
	struct fsd_inode *inode;
	struct wrep_file *file;
	bool created = false;
	int rv = fsd_clone_wait(fs->clone);

	if (rv)
		return rv;
	rv = wrep_lookup_internal(fs->wrep, name, &file);
	if (rv == -ENOENT && (flags & O_CREAT)) {
		rv = create_like_database(fs, name, flags, &file);
		created = !rv;
	} else if (!rv && (flags & O_CREAT) && (flags & O_EXCL)) {
		wrep_file_unref(file);
		rv = -EEXIST;
	}
	if (rv)
		return rv;
	if (created ||
	    wrep_file_kind(file) == WREP_WAL) /* that one is made in the data directory */
		fsd_name_cache_created(fs, name);
	inode = fsd_inode_of(fs, file);
	if (!inode)
		return -ENOMEM;
	fsd_size_set_applier_opens(inode, wrep_file_kind(inode->file) == WREP_DB);
	rv = fsd_clone_open_file(fs->clone, inode->id,
				 (flags & ~(O_CREAT | O_EXCL)) | O_CLOEXEC | O_NOFOLLOW);
	fsd_size_set_applier_opens(inode, false);
	if (created)
		wrep_file_release(inode->file, NULL, true);
	fsd_inode_unref(fs, inode);
	return rv;
}

static void report(const char *what, const char *name, int rv)
{
	static struct fsd_log_limit limit;

	/* ENOENT: the kernel has nothing of it. */
	if (rv && rv != -ENOENT && rv != -ENOTCONN && rv != -ENODEV)
		fsd_log_limited(&limit, 'E', "%s failed name=%s error=%s", what, name,
				strerror(-rv));
}

static int compare_pids(const void *a, const void *b)
{
	return *(const pid_t *)a - *(const pid_t *)b;
}

/* Only the users of the mount's databases are searched for descriptors: the applier waits meanwhile. */
static void bypass_in_openers(struct fsd *fs, uint64_t number, bool on)
{
	AUTO_FREE pid_t *pids = NULL;
	struct fsd_open_handle handle;
	size_t count = 0, room = 0;

	for (uint64_t cursor = 0; fsd_handles_next(fs, &cursor, &handle);) {
		pid_t pid = handle.opener_process;

		if (!pid && handle.opener && handle.inode == number)
			pid = fsd_process_of(handle.opener);
		if (!pid || (count && lfind(&pid, pids, &count, sizeof(*pids), compare_pids)))
			continue;
		if (rlog_array_reserve(&pids, &room, count + 1, sizeof(*pids)))
			break;
		pids[count++] = pid;
	}
	if (count)
		fsd_guard_bypass_cache(fs->guard, number, on, pids, count);
}

static void bypass_cache(void *ctx, struct wrep_file *file, bool on)
{
	struct fsd *fs = ctx;
	struct fsd_inode *inode = fsd_inode_find(fs, fsd_inode_number(fs, file));

	if (!inode)
		return;
	if ((inode->opens[false] || inode->opens[true]) &&
	    (on || wrep_file_validity(file) != WREP_HANDLES_REVOKED))
		bypass_in_openers(fs, inode->id, on);
	fsd_inode_unref(fs, inode);
}

static void invalidate(void *ctx, struct wrep_file *file, uint64_t off, uint64_t len)
{
	struct fsd *fs = ctx;

	/* Before the clone is there, nothing is in the kernel's cache. It has never seen a file without a number. */
	if (!fsd_clone_is_there(fs->clone) || !atomic_load(wrep_file_host_data(file)))
		return;
	if (!len && wrep_file_validity(file) == WREP_HANDLES_REVOKED &&
	    !wrep_file_is_ordinary(file))
		bypass_cache(fs, file, true);
	if (!len)
		fsd_cache_drop(fs, file);
	else
		report("invalidation", wrep_file_name(file),
		       fsd_pages_drop(fs, fsd_inode_number(fs, file), off, len));
}

static int settle(void *ctx, struct wrep_file *file, int fd)
{
	struct fsd *fs = ctx;
	struct fsd_inode *inode = fsd_inode_find(fs, fsd_inode_number(fs, file));
	int rv = 0;

	if (inode) {
		rv = fsd_settle(fs, inode, fd);
		if (!rv && wrep_file_is_database(file))
			fsd_size_learn(inode, fd);
		fsd_inode_unref(fs, inode);
	}
	return rv;
}

static bool read_cached(void *ctx, struct wrep_file *shm, void *buf, size_t len)
{
	struct fsd *fs = ctx;

	return fsd_clone_is_there(fs->clone) &&
	       fsd_cached_shm_retrieve(fs, fsd_inode_number(fs, shm), buf, len);
}

static int spoil_cached(void *ctx, uint64_t number)
{
	struct fsd *fs = ctx;
	int rv = 0;

	if (fsd_clone_is_there(fs->clone))
		rv = fsd_forget_cached_wal_index(fsd_session_device(fs->session), number);
	report("invalidation of the wal-index", "*-shm", rv);
	return rv == -ENOENT ? 0 : rv;
}

static void name_changed(void *ctx, struct wrep_dir *parent, const char *name)
{
	fsd_name_cache_replaced(wrep_dir_id(parent), name);
	fsd_moved_name(ctx, parent, name);
}

static void dir_moved(void *ctx, struct wrep_dir *parent, const char *name)
{
	fsd_moved_dir(ctx, parent, name);
}

static void dir_outdated(void *ctx, struct wrep_dir *dir)
{
	fsd_moved_outdate_dir(ctx, dir);
}

static void dir_left(void *ctx, struct wrep_dir *dir, const char *from)
{
	fsd_reparent_begin(ctx, dir, from);
}

static void file_moved(void *ctx, struct wrep_file *file)
{
	fsd_moved_file(ctx, file);
}

static bool prune(void *ctx, struct wrep_file *file)
{
	struct fsd *fs = ctx;
	struct fsd_inode *inode = fsd_inode_find(fs, fsd_inode_number(fs, file));
	bool is_asked;

	if (!inode)
		return false;
	is_asked = fsd_inode_is_looked_up(fs, inode) && fsd_clone_is_there(fs->clone) &&
		   !fsd_prune_inode(fsd_session_device(fs->session), inode->id);
	fsd_inode_unref(fs, inode);
	return is_asked;
}

static bool expires_names(void *ctx)
{
	return fsd_moved_is_busy();
}

static bool recall(void *ctx, unsigned slot, uint64_t name, bool is_urgent)
{
	return fsd_name_cache_recall(slot, name, is_urgent);
}

static void missed_commit(void *ctx, const struct wrep_missed_commit *commit)
{
	const struct fsd *fs = ctx;

	fsd_missed_keep(fs->daemon->state_fd, fs->data_path, commit);
	fsd_missed_bar_load(fs);
	fsd_missed_bar_review();
}

static bool bars_wal(void *ctx, uint64_t id, const char *name)
{
	return fsd_missed_bar_holds(id, name);
}

static pid_t process_of(void *ctx, pid_t tid)
{
	return fsd_process_of(tid);
}

static pid_t parent_of(void *ctx, pid_t pid)
{
	return fsd_process_parent(pid);
}

static struct fsd_locked_file locked_file(struct fsd *fs, struct wrep_file *file)
{
	return (struct fsd_locked_file){fsd_place_device(fs->place), fsd_inode_number(fs, file),
					fs->cluster_locks};
}

static pid_t lock_holder(void *ctx, struct wrep_file *file, uint64_t byte)
{
	struct fsd *fs = ctx;
	struct fsd_locked_file locked = locked_file(fs, file);

	return fs->cluster_locks ? wrep_locks_holder(fs->wrep, locked.number, byte)
				 : fsd_lock_holder(&locked, byte);
}

static bool is_write_locked(void *ctx, struct wrep_file *file, uint64_t byte)
{
	struct fsd *fs = ctx;
	struct flock lock = {.l_type = F_RDLCK, .l_start = (off_t)byte, .l_len = 1};
	const int fd = fs->cluster_locks ? -1 : fsd_open_internal(fs, fsd_inode_number(fs, file));
	bool is_locked;

	if (fd < 0)
		return lock_holder(fs, file, byte);
	is_locked = fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
	close(fd);
	return is_locked;
}

static pid_t blocker(void *ctx, struct wrep_file *file, const struct wrep_bytes *bytes, pid_t known,
		     char out[WREP_PROCESS_SIZE])
{
	struct fsd *fs = ctx;
	struct fsd_locked_file locked = locked_file(fs, file);
	char name[WREP_PROCESS_SIZE / 2];
	pid_t pid;

	if (fs->cluster_locks)
		pid = wrep_locks_blocker(fs->wrep, locked.number, bytes, known);
	else if (known == WREP_ANY_BLOCKER)
		pid = fsd_lock_owner(&locked, bytes, 0);
	else
		pid = fsd_lock_recent_owner(&locked, bytes, known);
	out[0] = '\0';
	if (pid < 0) {
		snprintf(out, WREP_PROCESS_SIZE, "of another container");
	} else if (pid) {
		fsd_process_name(pid, name, sizeof(name));
		snprintf(out, WREP_PROCESS_SIZE, "%d (%s)", pid, name);
	}
	return pid;
}

static bool writes_on_dead_mount(void *ctx, pid_t tid)
{
	const struct fsd *fs = ctx;

	return !fs->cluster_locks && fsd_writes_on_dead_mount(tid, fsd_place_device(fs->place));
}

static uint32_t record_commit(void *ctx, const char *journal)
{
	return fsd_lost_commits_record(journal);
}

static void erase_commit(void *ctx, uint32_t record)
{
	fsd_lost_commits_erase(record);
}

static bool bars_journal(void *ctx, const char *journal)
{
	return fsd_lost_commits_bar(journal);
}

static enum wrep_hold hold_of(void *ctx, pid_t tid, struct wrep_file *file)
{
	struct fsd *fs = ctx;
	struct fsd_locked_file locked = locked_file(fs, file);
	enum wrep_hold hold = fsd_hold_of(&locked, tid);

	if (hold == WREP_HOLD_OPEN && fs->cluster_locks)
		hold = wrep_locks_hold(fs->wrep, locked.number, fsd_process_of(tid));
	/* The kernel knows no flock of this mount. */
	if (hold == WREP_HOLD_OPEN && wrep_flock_is_exclusive(fs->wrep, locked.number, tid))
		return WREP_HOLD_MUTEX;
	return hold;
}

static bool has_lock(void *ctx, pid_t tid, uint64_t number, const struct wrep_bytes *bytes,
		     bool or_read)
{
	struct fsd *fs = ctx;
	const struct fsd_locked_file locked = {.device = fsd_place_device(fs->place),
					       .number = number};
	const pid_t process = tid ? fsd_process_of(tid) : 0;

	if (fs->cluster_locks)
		return wrep_locks_has_lock(fs->wrep, number, process, bytes, or_read);
	return tid && process != getpid() && fsd_has_lock(&locked, tid, bytes, or_read);
}

static uint64_t number_of(void *ctx, struct wrep_file *file)
{
	return fsd_inode_number(ctx, file);
}

static void lock_called(void *ctx, const struct wrep_lock_call *call)
{
	struct fsd *fs = ctx;

	wrep_lock_called(fs->wrep, call);
}

static int watch_locks(void *ctx, uint64_t byte, bool on)
{
	struct fsd *fs = ctx;

	if (!on) {
		fsd_locktrace_off(fs->daemon->host->locktrace);
		return 0;
	}
	return fsd_locktrace_on(fs->daemon->host->locktrace, fsd_place_device(fs->place), byte,
				lock_called, fs);
}

static void read_lock_calls(void *ctx)
{
	struct fsd *fs = ctx;

	fsd_locktrace_read(fs->daemon->host->locktrace);
}

static void wait_lock_calls(void *ctx, int timeout_ms)
{
	struct fsd *fs = ctx;

	fsd_locktrace_wait(fs->daemon->host->locktrace, timeout_ms);
}

static bool is_killed(void *ctx, pid_t tid)
{
	return fsd_process_is_killed(tid);
}

static bool is_younger(void *ctx, pid_t tid)
{
	return fsd_process_is_younger(tid);
}

static bool has_ended(void *ctx, pid_t pid)
{
	return kill(pid, 0) && errno == ESRCH;
}

static bool is_detached(void *ctx)
{
	return fsd_place_is_detached(ctx);
}

static void fatal(void *ctx, const char *msg)
{
	struct fsd *fs = ctx;

	fsd_log('E', "%s", msg);
	fsd_stop_ask(fs->stop, 1);
}

static void log_line(void *ctx, char level, const char *line)
{
	fsd_log(level, "%s", line);
}

static void log_view(struct fsd_host *host, const struct rlog_view *view)
{
	struct rlog_view *last = &host->last_view;

	if ((view->role == last->role && view->term == last->term &&
	     view->leader_id == last->leader_id) ||
	    !rlog_allowance_take(&host->lines, rlog_clock_ms(), RLOG_LEAD_LINES, RLOG_MINUTE_MS))
		return;
	fsd_log('I', "role changed role=%s term=%" PRIu64 " leader=%08" PRIx64 "%s",
		fsd_role_word(view->role), view->term, view->leader_id,
		host->lines.held_back ? " (other changes were not logged)" : "");
	host->lines.held_back = 0;
}

static void view(void *ctx, const struct rlog_view *view)
{
	struct fsd *fs = ctx;
	struct rlog_view *last = &fs->daemon->host->last_view;

	fsd_wish_viewed(fs->daemon->wish, view);
	log_view(fs->daemon->host, view);
	fsd_monitor_viewed(&fs->daemon->monitor, view);
	fsd_follow_viewed(fs->daemon->follow, view);
	if (view->role != last->role)
		fsd_stop_wake(fs->stop); /* leadership may have to go: handover.c */
	fsd_application_viewed(view);
	*last = *view;
}

static void facts_told(uint64_t from, const struct fsd_note *note, const struct rlog_note *bytes)
{
	fsd_facts_told(from, note, bytes);
	fsd_missed_bar_review();
}

static void told(void *ctx, uint64_t from, const struct rlog_note *bytes)
{
	struct fsd *fs = ctx;
	struct fsd_note note;

	if (!fsd_note_read(bytes, &note))
		return;
	if (note.kind == FSD_NOTE_WISH || note.kind == FSD_NOTE_ANSWER)
		fsd_wish_told(fs->daemon->wish, from, &note);
	else if (note.kind == FSD_NOTE_QUESTION || note.kind == FSD_NOTE_REPLY)
		fsd_questions_told(fs->daemon->questions, from, &note);
	else if (note.kind == FSD_NOTE_APPLICATION)
		fsd_application_told(from, &note);
	else if (note.kind == FSD_NOTE_ARCHIVER)
		fsd_archivers_told(from, &note);
	else if (note.kind == FSD_NOTE_FACTS)
		facts_told(from, &note, bytes);
	else if (note.kind == FSD_NOTE_PROVE)
		fsd_fitness_order(note.a);
	else if (note.kind == FSD_NOTE_DISK)
		fsd_disks_told(from, &note);
	else if (note.kind == FSD_NOTE_CALL || note.kind == FSD_NOTE_RETURN)
		fsd_peer_calls_told(from, &note, bytes);
	else if (note.kind == FSD_NOTE_PIN)
		fsd_follow_pin_here(fs->daemon->follow, note.a);
}

static void settings_changed(void *ctx, struct wrep *w)
{
	fsd_top_follow(ctx, w);
	fsd_mode_follow(ctx, w);
	fsd_application_review();
}

static bool suits_as_leader(void *ctx, uint64_t id)
{
	return fsd_application_may_move_to(id);
}

static bool ask_for_leadership(void *ctx)
{
	return fsd_wish_add(ctx);
}

const struct wrep_host fsd_host_calls = {
	.mounted_open = mounted_open,
	.invalidate = invalidate,
	.bypass_cache = bypass_cache,
	.settle = settle,
	.read_cached = read_cached,
	.spoil_cached = spoil_cached,
	.name_changed = name_changed,
	.dir_outdated = dir_outdated,
	.dir_left = dir_left,
	.dir_moved = dir_moved,
	.file_moved = file_moved,
	.prune = prune,
	.expires_names = expires_names,
	.recall = recall,
	.missed_commit = missed_commit,
	.bars_wal = bars_wal,
	.process_of = process_of,
	.parent_of = parent_of,
	.lock_holder = lock_holder,
	.is_write_locked = is_write_locked,
	.blocker = blocker,
	.hold_of = hold_of,
	.writes_on_dead_mount = writes_on_dead_mount,
	.record_commit = record_commit,
	.erase_commit = erase_commit,
	.bars_journal = bars_journal,
	.has_lock = has_lock,
	.number_of = number_of,
	.watch_locks = watch_locks,
	.read_lock_calls = read_lock_calls,
	.wait_lock_calls = wait_lock_calls,
	.is_killed = is_killed,
	.is_detached = is_detached,
	.is_younger = is_younger,
	.has_ended = has_ended,
	.watch_process = fsd_fate_watch,
	.fate_of = fsd_fate_of,
	.fatal = fatal,
	.log = log_line,
	.view = view,
	.told = told,
	.settings_changed = settings_changed,
	.admits_writers = fsd_deposed_has_ended,
	.suits_as_leader = suits_as_leader,
	.ask_for_leadership = ask_for_leadership,
};

static int backing_open(void *ctx, const char *name, int flags)
{
	const struct fsd *fs = ctx;

	return fsd_mountless_open(fs->data_fd, fs->shm_fd, name, flags);
}

struct wrep_host fsd_host_tiebreaker_calls(void)
{
	struct wrep_host calls = {
		.mounted_open = backing_open,
		.number_of = number_of,
		.fatal = fatal,
		.log = log_line,
		.view = view,
		.told = told,
		.settings_changed = settings_changed,
		.suits_as_leader = suits_as_leader,
	};

	fsd_mountless_complete(&calls);
	return calls;
}
