/* struct wrep_host, as fusefs/daemon/host.c provides it. The questions about processes get the answers that /proc gives to
 * fusefs/mount/locks.c, which does not see hidden processes.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include "clients/kernel.h"

/* ---- the daemon's own descriptors ---- */

static bool is_connected(const struct open_file *f)
{
	return f->inode && f->inode->mount->state != MOUNT_GONE;
}

static ssize_t own_pread(void *object, void *buf, size_t len, uint64_t off)
{
	return is_connected(object) ? file_pread(object, buf, len, off) : -ENOTCONN;
}

static ssize_t own_pwrite(void *object, const void *buf, size_t len, uint64_t off)
{
	return is_connected(object) ? file_pwrite(object, buf, len, off) : -ENOTCONN;
}

static int own_truncate(void *object, uint64_t size)
{
	return is_connected(object) ? file_truncate(object, size) : -ENOTCONN;
}

static int own_stat(void *object, int flags, struct stat *st)
{
	struct open_file *f = object;

	if (!is_connected(f))
		return -ENOTCONN;
	if (!(flags & AT_STATX_DONT_SYNC))
		return inode_stat(f->inode, flags & AT_STATX_FORCE_SYNC, st);
	*st = f->inode->st;
	return 0;
}

static int own_lock(void *object, int command, struct flock *lock)
{
	sim_yield();
	return is_connected(object) ? lock_call(object, command, lock) : -ENOTCONN;
}

/* The daemon's descriptors cause no FLUSH. */
static int own_close(void *object, bool last)
{
	if (last)
		file_put(object);
	return 0;
}

static int mounted_open(void *ctx, const char *name, int flags)
{
	static const struct sim_fd_ops ops = {
		.pread = own_pread,
		.pwrite = own_pwrite,
		.truncate = own_truncate,
		.stat = own_stat,
		.lock = own_lock,
		.close = own_close,
	};
	struct mount *m = ctx;
	struct open_file *f;
	int rv;

	while (m->state == MOUNT_STARTING)
		sim_wait(&m->state, SIM_NEVER);
	rv = m->state == MOUNT_GONE ? -ENOTCONN : request_open_own(m, name, flags, &f);
	if (rv)
		return rv;
	rv = sim_fd_new(&ops, f);
	if (rv < 0)
		file_put(f);
	return rv;
}

/* ---- the kernel's cache ---- */

static uint64_t number_of(void *ctx, struct wrep_file *file)
{
	return request_number(ctx, file);
}

/* The kernel's inode of a file, or NULL. Other fibers may run before, as during any system call. */
static struct inode *inode_of(struct mount *m, struct wrep_file *file)
{
	sim_yield();
	return inode_find(m, request_number(m, file));
}

static void invalidate(void *ctx, struct wrep_file *file, uint64_t off, uint64_t len)
{
	struct inode *inode = inode_of(ctx, file);

	if (!inode)
		return;
	sim_trace("invalidates inode %llu, %llu bytes at %llu", (unsigned long long)inode->number,
		  (unsigned long long)len, (unsigned long long)off);
	if (off == WREP_BEYOND_ALL_PAGES && sim_planted("touch-drops-pages"))
		off = len = 0;
	inode_get(inode);
	if (!len && wrep_delegating(inode->mount->wrep) && wrep_file_is_ordinary(file))
		inode_drop(inode);
	else
		inode_invalidate(inode, off, len);
	inode_put(inode);
}

/* No answer to a change of attributes carries a size here. */
static int settle(void *ctx, struct wrep_file *file, int fd)
{
	return 0;
}

static bool read_cached(void *ctx, struct wrep_file *shm, void *buf, size_t len)
{
	return pread(wrep_file_fd(shm), buf, len, 0) == (ssize_t)len;
}

static int spoil_cached(void *ctx, uint64_t number)
{
	return 0;
}

/* Here the kernel keeps only names that a recall covers. */
static void name_changed(void *ctx, struct wrep_dir *parent, const char *name)
{
}

static void file_moved(void *ctx, struct wrep_file *file)
{
	struct inode *inode = inode_of(ctx, file);

	if (inode)
		inode->moves++;
}

/* ---- processes and their locks ---- */

/* All processes vanish with their daemon. */
static bool is_younger(void *ctx, pid_t tid)
{
	return tid != 0;
}

static void missed_commit(void *ctx, const struct wrep_missed_commit *commit)
{
	sim_finding("the daemon has noticed a missed commit to %s", commit->name);
}

static pid_t process_of(void *ctx, pid_t tid)
{
	const struct process *p = process_find(ctx, tid);

	return p ? p->pid : tid;
}

static bool is_killed(void *ctx, pid_t tid)
{
	const struct process *p = process_find(ctx, tid);

	return p && p->is_killed;
}

static bool has_ended(void *ctx, pid_t pid)
{
	return pid && !process_find(ctx, pid);
}

static void watch_process(void *ctx, struct wrep_process_watch *watch, pid_t process)
{
	watch->process = process;
}

static enum wrep_fate fate_of(void *ctx, const struct wrep_process_watch *watch)
{
	return process_fate(watch->process);
}

/* The process that locks one of these bytes, preferably `known`; -1 for an OFD lock; or 0. */
static pid_t holder_of(const struct inode *inode, const struct wrep_bytes *bytes, bool writers,
		       pid_t known)
{
	const struct byte_lock *lock;
	pid_t holder = 0;

	if (!inode)
		return 0;
	LIST_FOREACH(lock, &inode->locks, link)
		if (lock->pid && lock->first <= bytes->last && bytes->first <= lock->last &&
		    (lock->is_write || !writers) && (!holder || lock->pid == known))
			holder = lock->pid;
	return holder;
}

static pid_t lock_holder(void *ctx, struct wrep_file *file, uint64_t byte)
{
	struct mount *m = ctx;

	if (sim_has_cluster_locks())
		return wrep_locks_holder(m->wrep, request_number(m, file), byte);
	return holder_of(inode_of(ctx, file), &(struct wrep_bytes){byte, byte}, true, 0);
}

static bool is_write_locked(void *ctx, struct wrep_file *file, uint64_t byte)
{
	return lock_holder(ctx, file, byte);
}

static pid_t blocker(void *ctx, struct wrep_file *file, const struct wrep_bytes *bytes, pid_t known,
		     char out[WREP_PROCESS_SIZE])
{
	struct mount *m = ctx;
	const pid_t pid =
		sim_has_cluster_locks()
			? wrep_locks_blocker(m->wrep, request_number(m, file), bytes, known)
			: holder_of(inode_of(ctx, file), bytes, false, known);
	const struct process *p = process_find(m, pid);

	out[0] = '\0';
	if (pid < 0)
		snprintf(out, WREP_PROCESS_SIZE, "with an OFD lock");
	if (pid > 0)
		snprintf(out, WREP_PROCESS_SIZE, "%d (%s)", pid, p ? p->program.name : "?");
	return pid;
}

static enum wrep_hold hold_through(const struct process *p, const struct open_file *f)
{
	const struct byte_lock *lock;

	LIST_FOREACH(lock, &f->inode->locks, link) {
		if ((lock->owner != p && lock->owner != f) || !lock->is_write ||
		    lock->first > WREP_EXCLUSIVE_BYTE || lock->last < WREP_EXCLUSIVE_BYTE)
			continue;
		if (!lock->first)
			return WREP_HOLD_MUTEX;
		if (lock->owner == f)
			return WREP_HOLD_OFD;
		return lock->first < WREP_EXCLUSIVE_BYTE ? WREP_HOLD_POSIX : WREP_HOLD_KEPT;
	}
	return WREP_HOLD_OPEN;
}

static enum wrep_hold hold_of(void *ctx, pid_t tid, struct wrep_file *file)
{
	const struct inode *inode = inode_of(ctx, file);
	const struct process *p = process_find(ctx, tid);
	enum wrep_hold most = p ? WREP_HOLD_NONE : WREP_HOLD_UNKNOWN;

	for (size_t i = 0; p && i < PROCESS_FDS; i++)
		if (p->fds[i] && p->fds[i]->inode == inode && hold_through(p, p->fds[i]) > most)
			most = hold_through(p, p->fds[i]);
	if (most == WREP_HOLD_OPEN && sim_has_cluster_locks())
		return wrep_locks_hold(p->mount->wrep, inode->number, p->pid);
	return most;
}

static bool has_lock(void *ctx, pid_t tid, uint64_t number, const struct wrep_bytes *bytes,
		     bool or_read)
{
	sim_yield();
	const struct inode *inode = inode_find(ctx, number);
	const struct process *p = process_find(ctx, tid);
	const struct mount *m = ctx;
	const struct byte_lock *lock;

	if (sim_has_cluster_locks() && (p || !tid))
		return wrep_locks_has_lock(m->wrep, number, p ? p->pid : 0, bytes, or_read);
	if (!p || !inode)
		return false;
	LIST_FOREACH(lock, &inode->locks, link) {
		bool is_own = lock->owner == p;

		for (size_t i = 0; i < PROCESS_FDS; i++)
			is_own |= lock->owner == p->fds[i];
		if (is_own && (lock->is_write || or_read) && lock->first <= bytes->last &&
		    bytes->first <= lock->last)
			return true;
	}
	return false;
}

/* ---- lock tracing ---- */

static int watch_locks(void *ctx, uint64_t byte, bool on)
{
	struct mount *m = ctx;

	if (on && !m->can_trace)
		return -EPERM;
	sim_sleep(sim_below(3 * SIM_MS));
	m->traces = on;
	m->traced_byte = byte;
	while (!on && !STAILQ_EMPTY(&m->traced)) {
		struct traced_call *record = STAILQ_FIRST(&m->traced);

		STAILQ_REMOVE_HEAD(&m->traced, link);
		free(record);
	}
	return 0;
}

static void read_lock_calls(void *ctx)
{
	struct mount *m = ctx;
	struct traced_call *record;

	pthread_mutex_lock(&m->trace_reader);
	while ((record = STAILQ_FIRST(&m->traced))) {
		STAILQ_REMOVE_HEAD(&m->traced, link);
		wrep_lock_called(m->wrep, &record->call);
		free(record);
	}
	pthread_mutex_unlock(&m->trace_reader);
}

static void wait_lock_calls(void *ctx, int timeout_ms)
{
	struct mount *m = ctx;

	if (STAILQ_EMPTY(&m->traced))
		sim_wait(&m->traced,
			 timeout_ms < 0 ? SIM_NEVER : sim_now() + (uint64_t)timeout_ms * SIM_MS);
	read_lock_calls(m);
}

/* Leadership does not follow the writers here. With delegations a node comes to write without it: when it has a leader
 * again, or when the leader has invited it after its start. */
static bool ask_for_leadership(void *mount)
{
	return true;
}

const struct wrep_host mount_host = {
	.mounted_open = mounted_open,
	.invalidate = invalidate,
	.settle = settle,
	.read_cached = read_cached,
	.spoil_cached = spoil_cached,
	.name_changed = name_changed,
	.dir_moved = name_changed,
	.file_moved = file_moved,
	.recall = names_recall,
	.missed_commit = missed_commit,
	.process_of = process_of,
	.lock_holder = lock_holder,
	.is_write_locked = is_write_locked,
	.blocker = blocker,
	.hold_of = hold_of,
	.has_lock = has_lock,
	.number_of = number_of,
	.watch_locks = watch_locks,
	.read_lock_calls = read_lock_calls,
	.wait_lock_calls = wait_lock_calls,
	.is_killed = is_killed,
	.is_younger = is_younger,
	.has_ended = has_ended,
	.watch_process = watch_process,
	.fate_of = fate_of,
	.ask_for_leadership = ask_for_leadership,
};
