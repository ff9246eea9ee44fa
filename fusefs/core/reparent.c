/* See reparent.h. A failure here only leaves the kernel to its own attempt. */
#include "core/reparent.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include "clock.h"
#include "core/inode.h"
#include "core/waiters.h"
#include "mount/mountinfo.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "scope.h"

#define PATIENCE_MS 1000
#define FORGET_MS 60000 /* a directory that is removed at once never arrives */

struct move {
	LIST_ENTRY(move) link;
	uint64_t number, parent, since_ms;
	int device_fd;	  /* -1 until a thread drops the name; that thread then frees the move */
	bool is_tried;	  /* a lookup has let the kernel try to move the dentry */
	const char *name; /* the end of `from` */
	char from[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* taken before walrepl's */
static LIST_HEAD(, move) moves GUARDED_BY(lock);
static atomic_uint move_count;

static void forget(struct move *m) REQUIRES(lock)
{
	if (m->device_fd >= 0)
		close(m->device_fd);
	LIST_REMOVE(m, link);
	move_count--;
	free(m);
}

void fsd_reparent_end(uint64_t number)
{
	LOCK_SCOPE(lock);

	for (struct move *m = LIST_FIRST(&moves), *next; m; m = next) {
		next = LIST_NEXT(m, link);
		if (m->device_fd < 0 &&
		    (m->number == number || rlog_clock_ms() > m->since_ms + FORGET_MS))
			forget(m);
	}
}

/* The inode number of the directory at `path`, or 0 if there is none. */
static uint64_t number_at(struct fsd *fs, const char *path)
{
	struct wrep_dir *dir;
	uint64_t number;

	if (wrep_dir_lookup(fs->wrep, path, &dir))
		return 0;
	number = fsd_inode_number_of_dir(fs, dir);
	wrep_dir_unref(dir);
	return number;
}

void fsd_reparent_begin(struct fsd *fs, struct wrep_dir *dir, const char *from)
{
	const char *to = wrep_dir_path(dir), *slash = strrchr(from, '/');
	const size_t above = slash ? (size_t)(slash - from) + 1 : 0, size = strlen(from) + 1;
	const bool keeps_parent = !strncmp(from, to, above) && !strchr(to + above, '/');
	const bool is_known = atomic_load(wrep_dir_host_data(dir));
	struct move *m = is_known && !keeps_parent ? malloc(sizeof(*m) + size) : NULL;

	if (!m)
		return;
	fsd_reparent_end(0);
	snprintf(m->from, above, "%s", from);
	m->parent = above ? number_at(fs, m->from) : FUSE_ROOT_ID;
	memcpy(m->from, from, size);
	m->name = m->from + above;
	m->number = fsd_inode_number_of_dir(fs, dir);
	m->since_ms = rlog_clock_ms();
	m->device_fd = -1;
	m->is_tried = false;
	LOCK_SCOPE(lock);
	LIST_INSERT_HEAD(&moves, m, link);
	move_count++;
}

static void *drop_main(void *arg)
{
	struct move *m = arg;

	prctl(PR_SET_NAME, "fsd-moved");
	fsd_drop_name(m->device_fd, m->parent, m->name);
	LOCK_SCOPE(lock);
	forget(m);
	return NULL;
}

/* Starts to drop the previous name, unless another directory has taken it: programs in that one would lose their path. */
static bool start_drop(struct fsd *fs, struct move *m) REQUIRES(lock)
{
	pthread_t thread;

	if (number_at(fs, m->from) || fsd_mountinfo_may_be_below(m->from))
		return false;
	m->since_ms = rlog_clock_ms();
	m->device_fd = fcntl(fsd_session_device(fs->session), F_DUPFD_CLOEXEC, 0);
	if (m->device_fd < 0 || fsd_waiter_create(&thread, drop_main, m))
		return false;
	pthread_detach(thread);
	return true;
}

bool fsd_reparent_holds_lookup(struct fsd *fs, uint64_t number, pid_t tid)
{
	bool holds = false, is_own;

	if (!move_count)
		return false;
	is_own = !tgkill(getpid(), tid, 0); /* the daemon's own threads try again */
	LOCK_SCOPE(lock);
	for (struct move *m = LIST_FIRST(&moves), *next; m; m = next) {
		next = LIST_NEXT(m, link);
		if (m->number != number)
			continue;
		if (is_own || !m->is_tried)
			m->is_tried = true;
		else if (m->device_fd < 0 && !start_drop(fs, m))
			forget(m);
		else if (rlog_clock_ms() < m->since_ms + PATIENCE_MS)
			holds = true;
		else
			return false; /* later moves must not prolong the wait */
	}
	return holds;
}
