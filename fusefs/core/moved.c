/* The kernel keeps the names of databases for long (lookup.c). Each name that another node changes is
 * expired, so that the kernel looks it up at its next use. The new name of a directory is also looked up here: that makes
 * the kernel move what it knows of the directory, for programs that are in it.
 *
 * Both take the lock of the directory that the name is in. An application holds that lock while its own request waits for
 * the applier, so the applier only queues the names. Each directory with queued names has a thread, for which nobody waits.
 *
 * A regular file keeps its inode when it is renamed. An open may therefore arrive by the previous name: before the name has
 * expired, or after it has waited for a delegation. If it would write, it is answered with ESTALE, and the kernel resolves the
 * path again. That happens once for each thread that has not looked the file up since the rename. With fresh reads the
 * rename can only have come after the call began, and the open goes on with the file that it found, as on a local disk.
 */
#include "core/moved.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>
#include "base/log.h"
#include "core/caller.h"
#include "core/inode.h"
#include "core/reparent.h"
#include "core/waiters.h"
#include "guarded.h"
#include "mount/clone.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "reads.h"
#include "scope.h"

/* ---- names --------------------------------------------------------------------------------------- */

#define RETRY_US 5000
#define RETRIES_MAX 12000 /* a minute */

struct change {
	STAILQ_ENTRY(change) link;
	uint64_t name_hash;
	bool is_new_dir;  /* `path` is to be looked up, too */
	unsigned retries; /* of that lookup */
	const char *name; /* the end of `path` */
	char path[];
};

/* The queued names of one directory, and their thread. It may outlive the session, so it has its own descriptors. */
struct lane {
	LIST_ENTRY(lane) link;
	uint64_t parent;
	uint64_t current; /* the hash of the name that its thread works on */
	int device_fd, top_fd;
	STAILQ_HEAD(, change) changes;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf; the lanes and their changes */
static LIST_HEAD(, lane) lanes GUARDED_BY(lock);

static void complain(const char *path, int error)
{
	static struct fsd_log_limit limit;

	fsd_log_limited(&limit, 'E',
			"cannot expire a name that another node changed; the kernel may keep it "
			"for an hour name=%s error=\"%s\"",
			path, strerror(error));
}

static void expire(const struct lane *lane, const struct change *c)
{
	const int rv = fsd_expire_name(lane->device_fd, lane->parent, c->name);

	/* ENOENT: the kernel does not know the name. The others: the mount has gone. */
	if (rv && rv != -ENOENT && rv != -ENODEV && rv != -ENOTCONN)
		complain(c->path, -rv);
}

static void lane_free(struct lane *lane)
{
	assert(STAILQ_EMPTY(&lane->changes)); /* no name is left unexpired */
	if (lane->device_fd >= 0)
		close(lane->device_fd);
	if (lane->top_fd >= 0)
		close(lane->top_fd);
	free(lane);
}

/* NULL: there is none, and the lane is no longer listed. */
static struct change *lane_pop(struct lane *lane)
{
	struct change *c;

	pthread_mutex_lock(&lock);
	c = STAILQ_FIRST(&lane->changes);
	lane->current = c ? c->name_hash : 0;
	if (c)
		STAILQ_REMOVE_HEAD(&lane->changes, link);
	else
		LIST_REMOVE(lane, link);
	pthread_mutex_unlock(&lock);
	return c;
}

/* Makes the kernel move a directory. It refuses with ESTALE while a program here renames between two directories, or changes
 * a name in the previous parent (d_splice_alias()). Returns false if `c` is queued again for that reason. The lookup also fails
 * if the directory has been renamed again, which is announced too. */
static bool look_up_new_name(struct lane *lane, struct change *c)
{
	struct stat st;

	if (fstatat(lane->top_fd, c->path, &st, AT_SYMLINK_NOFOLLOW) == 0) {
		fsd_reparent_end(st.st_ino);
		return true;
	}
	if (errno != ESTALE)
		return true;
	if (++c->retries == RETRIES_MAX) {
		complain(c->path, ESTALE);
		return true;
	}
	usleep(RETRY_US);
	pthread_mutex_lock(&lock);
	STAILQ_INSERT_TAIL(&lane->changes, c, link);
	pthread_mutex_unlock(&lock);
	return false;
}

static void *lane_main(void *arg)
{
	struct lane *lane = arg;
	struct change *c;

	prctl(PR_SET_NAME, "fsd-moved");
	while ((c = lane_pop(lane))) {
		expire(lane, c);
		if (!c->is_new_dir || look_up_new_name(lane, c))
			free(c);
	}
	lane_free(lane);
	return NULL;
}

/* 0, and `*out` is listed; -errno. */
static int lane_start(struct fsd *fs, uint64_t parent, struct lane **out) REQUIRES(lock)
{
	struct lane *lane = calloc(1, sizeof(*lane));
	pthread_t thread;
	int rv;

	if (!lane)
		return -ENOMEM;
	lane->parent = parent;
	STAILQ_INIT(&lane->changes);
	lane->top_fd = fsd_clone_dir(fs->clone);
	lane->device_fd = fcntl(fsd_session_device(fs->session), F_DUPFD_CLOEXEC, 0);
	if (lane->device_fd < 0)
		rv = -errno;
	else
		rv = lane->top_fd < 0 ? lane->top_fd
				      : -fsd_waiter_create(&thread, lane_main, lane);
	if (rv) {
		lane_free(lane);
		return rv;
	}
	pthread_detach(thread);
	LIST_INSERT_HEAD(&lanes, lane, link);
	*out = lane;
	return 0;
}

/* Takes `c` if it returns 0; -errno. */
static int push(struct fsd *fs, uint64_t parent, struct change *c)
{
	struct lane *lane;
	int rv;

	c->name_hash = fsd_moved_name_hash(parent, c->name);
	pthread_mutex_lock(&lock);
	for (lane = LIST_FIRST(&lanes); lane && lane->parent != parent;)
		lane = LIST_NEXT(lane, link);
	rv = lane ? 0 : lane_start(fs, parent, &lane);
	if (!rv)
		STAILQ_INSERT_TAIL(&lane->changes, c, link);
	pthread_mutex_unlock(&lock);
	return rv;
}

static void queue(struct fsd *fs, struct wrep_dir *parent, const char *name, bool is_new_dir)
{
	const char *above = parent ? wrep_dir_path(parent) : ".";
	const size_t size = strlen(above) + strlen(name) + 2;
	struct change *c;
	int rv = -ENOMEM;

	/* The kernel has no names before the clone is there, nor in a directory that never got a number. */
	if (!fsd_clone_is_there(fs->clone) ||
	    (parent && !is_new_dir && !atomic_load(wrep_dir_host_data(parent))))
		return;
	c = malloc(sizeof(*c) + size);
	if (c) {
		snprintf(c->path, size, "%s/%s", above, name);
		c->name = c->path + strlen(above) + 1;
		c->is_new_dir = is_new_dir;
		c->retries = 0;
		rv = push(fs, parent ? fsd_inode_number_of_dir(fs, parent) : FUSE_ROOT_ID, c);
	}
	if (!rv)
		return;
	free(c);
	if (rv != -ENOTCONN)
		complain(name, -rv);
}

/* 0: the name is no directory that the kernel may know. */
static uint64_t number_of_dir(struct fsd *fs, struct wrep_dir *parent, const char *name)
{
	char path[FSD_PATH_SIZE];
	struct wrep_dir *dir;
	uint64_t id;

	snprintf(path, sizeof(path), "%s%s%s", parent ? wrep_dir_path(parent) : "",
		 parent ? "/" : "", name);
	if (!fsd_clone_is_there(fs->clone) || wrep_dir_lookup(fs->wrep, path, &dir))
		return 0;
	id = atomic_load(wrep_dir_host_data(dir)) ? fsd_inode_number_of_dir(fs, dir) : 0;
	wrep_dir_unref(dir);
	return id;
}

void fsd_moved_name(struct fsd *fs, struct wrep_dir *parent, const char *name)
{
	const uint64_t id = number_of_dir(fs, parent, name);

	if (id) /* its attributes may have changed; dropping those needs no lock of a directory */
		fsd_forget_inode(fsd_session_device(fs->session), id);
	queue(fs, parent, name, false);
}

bool fsd_moved_is_busy(void)
{
	bool is_busy;

	pthread_mutex_lock(&lock);
	is_busy = !LIST_EMPTY(&lanes);
	pthread_mutex_unlock(&lock);
	return is_busy;
}

bool fsd_moved_expires(uint64_t name_hash)
{
	LOCK_SCOPE(lock);

	for (struct lane *lane = LIST_FIRST(&lanes); lane; lane = LIST_NEXT(lane, link)) {
		if (lane->current == name_hash)
			return true;
		for (struct change *c = STAILQ_FIRST(&lane->changes); c; c = STAILQ_NEXT(c, link))
			if (c->name_hash == name_hash)
				return true;
	}
	return false;
}

uint64_t fsd_moved_name_hash(uint64_t parent, const char *name)
{
	return XXH3_64bits_withSeed(name, strlen(name), parent);
}

/* ---- files that keep their inode ----------------------------------------------------------------- */

#define MAX_THREADS (4 << 20) /* the kernel's PID_MAX_LIMIT */

/* A stale node can find a file by a name that it has lost before the call began. An open or truncation then waits for the right
 * to write, and would destroy the renamed file. On a fresh node the lookup has come first, so walrepl reports no such rename.
 *
 * Renames are numbered. Each thread has the count as of its last lookup of a renamed file. Only the pages of the
 * table that such threads have touched occupy memory.
 *
 * The threads of an unseen PID namespace all have the ID 0, so a second attempt looks like another thread's first. They are
 * refused every change through a renamed inode until one of them has looked that inode up by a current path. */
static _Atomic uint32_t move_count, moves_known[MAX_THREADS];
static _Atomic uint64_t misled_to[MAX_THREADS];

uint32_t fsd_moved_count(void)
{
	return atomic_load(&move_count);
}

bool fsd_moved_may_be_late(struct fsd *fs)
{
	struct wrep_reads_status status;

	wrep_reads_status(fs->wrep, &status);
	return status.staleness;
}

static void count_move(struct fsd *fs, uint64_t id)
{
	struct fsd_inode *inode = fsd_inode_find(fs, id);

	if (!inode)
		return;
	atomic_store(&inode->move, atomic_fetch_add(&move_count, 1) + 1);
	inode->misleads_unseen = true;
	fsd_inode_unref(fs, inode);
}

void fsd_moved_file(struct fsd *fs, struct wrep_file *file)
{
	if (atomic_load(wrep_file_host_data(file)))
		count_move(fs, fsd_inode_number(fs, file));
}

void fsd_moved_outdate_dir(struct fsd *fs, struct wrep_dir *dir)
{
	if (atomic_load(wrep_dir_host_data(dir)))
		count_move(fs, fsd_inode_number_of_dir(fs, dir));
}

void fsd_moved_dir(struct fsd *fs, struct wrep_dir *parent, const char *name)
{
	queue(fs, parent, name, true);
}

void fsd_moved_looked_up(const struct fsd_inode *inode, pid_t tid, uint32_t moves)
{
	if (atomic_load(&inode->move))
		atomic_store(&moves_known[tid % MAX_THREADS], moves);
}

void fsd_moved_found_unseen(struct fsd_inode *inode, bool is_misled, uint32_t moves)
{
	inode->misleads_unseen = is_misled || moves < atomic_load(&inode->move);
	if (moves < atomic_load(&inode->move)) /* the store may have undone count_move() */
		inode->misleads_unseen = true;
}

bool fsd_moved_misleads(struct fsd *fs, uint64_t directory, pid_t tid)
{
	const uint32_t moves = fsd_moved_count(), known = atomic_load(&moves_known[tid % MAX_THREADS]);
	struct fsd_inode *inode = !tid || known < moves ? fsd_inode_find(fs, directory) : NULL;
	const bool misleads = inode && (tid ? known < atomic_load(&inode->move) : inode->misleads_unseen);

	if (misleads)
		fsd_moved_looked_up(inode, tid, moves);
	if (inode)
		fsd_inode_unref(fs, inode);
	return misleads;
}

void fsd_moved_misled(pid_t tid, uint64_t id)
{
	if (tid)
		atomic_store(&misled_to[tid % MAX_THREADS], id);
}

void fsd_moved_misled_unseen(struct fsd *fs, uint64_t directory)
{
	struct fsd_inode *inode = fsd_inode_find(fs, directory);

	if (!inode)
		return;
	inode->misleads_unseen = true;
	fsd_inode_unref(fs, inode);
}

int fsd_moved_admit_thread(pid_t tid, uint64_t id)
{
	const uint64_t found = atomic_load(&misled_to[tid % MAX_THREADS]);

	if (!found || (id && id != found))
		return 0;
	fsd_moved_misled(tid, 0);
	return -ESTALE;
}

int fsd_moved_admit(struct fsd *fs, struct fsd_inode *inode, pid_t tid)
{
	const uint32_t move = atomic_load(&inode->move);

	if (!tid)
		return inode->misleads_unseen ? -ESTALE : 0;
	if (fsd_moved_admit_thread(tid, inode->id))
		return -ESTALE;
	if (!move || atomic_load(&moves_known[tid % MAX_THREADS]) >= move)
		return 0;
	/* The second attempt may come without a lookup, by /proc/PID/fd. */
	fsd_moved_looked_up(inode, tid, fsd_moved_count());
	/* The daemon's own threads open databases by number, and would not try again. */
	return wrep_file_is_ordinary(inode->file) ? -ESTALE : 0;
}

/* ---- attributes ---------------------------------------------------------------------------------- */

/* fchmod looks like chmod, and the kernel would not repeat it. So a change to an open file is refused only if the thread's last
 * lookups have led to that file, and began before the rename. */

void fsd_moved_walk(pid_t tid, uint64_t parent, uint64_t id, uint32_t moves)
{
	struct fsd_caller *caller = fsd_caller_of(tid);

	if (caller && atomic_exchange(&caller->walk.found, id) != parent)
		caller->walk.moves = moves;
}

int fsd_moved_admit_attributes(struct fsd *fs, const struct fsd_inode *inode, pid_t tid)
{
	const struct fsd_caller *caller = fsd_caller_of(tid);
	const uint32_t move = atomic_load(&inode->move);
	const bool may_be_misled = fsd_moved_admit_thread(tid, inode->id) ||
				   (move && atomic_load(&moves_known[tid % MAX_THREADS]) < move);
	const bool is_overtaken = caller && caller->walk.found == inode->id && caller->walk.moves < move;

	if (!tid)
		return inode->misleads_unseen ? -ESTALE : 0;
	if (!is_overtaken && (!may_be_misled || fsd_inode_may_be_open(fs, inode)))
		return 0;
	fsd_moved_walk(tid, 0, 0, 0);
	fsd_moved_looked_up(inode, tid, fsd_moved_count());
	return -ESTALE;
}
