/* The directories of .dqlitefs/local, which follow the replicated ones. See tree.h. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "durable.h"
#include "local/inside.h"
#include "local/tree.h"
#include "locals.h"
#include "scope.h"
#include "unnamed.h"

#define SUFFIX_SIZE 12

/* PATH~ at the first attempt, then PATH~2 and so on. The suffix replaces the end of a name that would get too long. */
static void name_aside(char *aside, const char *path, unsigned attempt)
{
	const char *slash = strrchr(path, '/');
	const size_t start = slash ? (size_t)(slash + 1 - path) : 0;
	const size_t limit = MIN(start + NAME_MAX, WREP_PATH_MAX);
	char suffix[SUFFIX_SIZE] = "~";
	size_t kept;

	if (attempt > 1)
		(void)snprintf(suffix, sizeof suffix, "~%u", attempt);
	kept = MAX(start, MIN(strlen(path), limit - strlen(suffix)));
	memcpy(mempcpy(aside, path, kept), suffix, strlen(suffix) + 1);
}

/* Renames an ordinary local file at `path` aside, because the replicated directory of that name gets local files of its own.
 * Until then the directory only hides it. 0 or -errno. */
static int give_way(struct wrep_locals *l, const char *path) REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_entry(l, path);
	AUTO_FREE char *aside = NULL;
	struct stat st;

	if (fstatat(l->fd, path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (S_ISDIR(st.st_mode))
		return 0;
	aside = malloc(strlen(path) + SUFFIX_SIZE);
	if (!aside)
		return -ENOMEM;
	for (unsigned attempt = 1;; attempt++) {
		name_aside(aside, path, attempt);
		if (renameat2(l->fd, path, l->fd, aside, RENAME_NOREPLACE) == 0)
			break;
		if (errno != EEXIST)
			return -errno; // NOLINT(clang-analyzer-unix.Malloc): AUTO_FREE
	}
	wrep_logf(l->w, 'W',
		  "a directory has the name of a local file, so the local file was renamed name=%s "
		  "now=%s",
		  path, aside);
	if (one && one->tag == WREP_LOCAL_ORDINARY)
		wrep_local_set_path(l, one, TAKE_POINTER(aside));
	return 0;
}

int wrep_local_make_dirs(struct wrep_locals *l, const char *path)
{
	AUTO_FREE char *part = strdup(path);
	int rc = part ? 0 : -ENOMEM;

	for (size_t at = 0; !rc && path[at]; at++) {
		if (path[at] != '/')
			continue;
		part[at] = '\0';
		rc = give_way(l, part);
		if (!rc && mkdirat(l->fd, part, 0700) < 0 && errno != EEXIST)
			rc = -errno;
		part[at] = path[at];
	}
	return rc; // NOLINT(clang-analyzer-unix.Malloc): AUTO_FREE
}

int wrep_locals_fd(const struct wrep *w)
{
	return w->locals->fd;
}

/* Syncs a directory unless it is unchanged, because SQLite asks in each commit with journal_mode=DELETE. Its time proves that
 * only once it is old: two changes within a tick of the file system's clock leave the same time. */
static int sync_dir(struct wrep_locals *l, int fd)
{
	struct wrep_synced_dir *known;
	struct timespec now;
	struct stat st;
	bool is_synced;

	clock_gettime(CLOCK_REALTIME, &now);
	if (fstat(fd, &st) < 0)
		return -errno;
	pthread_mutex_lock(&l->lock);
	known = &l->synced[st.st_ino % (sizeof l->synced / sizeof *l->synced)];
	is_synced = known->ino == st.st_ino && known->ctime.tv_sec == st.st_ctim.tv_sec &&
		    known->ctime.tv_nsec == st.st_ctim.tv_nsec;
	pthread_mutex_unlock(&l->lock);
	if (is_synced)
		return 0;
	if (fsync(fd) < 0)
		return -errno;
	pthread_mutex_lock(&l->lock);
	if (st.st_ctim.tv_sec + 2 < now.tv_sec)
		*known = (struct wrep_synced_dir){st.st_ino, st.st_ctim};
	pthread_mutex_unlock(&l->lock);
	return 0;
}

bool wrep_locals_hold_data(const struct wrep *w)
{
	for (const char *const *glob = w->config.local_names; glob && *glob; glob++)
		if (strcmp(*glob, WREP_DPKG_GLOB) != 0)
			return true;
	return w->config.all_local;
}

int wrep_locals_sync(struct wrep *w, const char *path)
{
	char dir[WREP_PATH_MAX + 3], *slash;
	int rc = 0;

	if (!wrep_locals_hold_data(w))
		return -ENOSYS;
	snprintf(dir, sizeof dir, *path ? "./%s" : ".%s", path);
	/* The directory's parents here were made for its first local file. No program could sync them, so this does. */
	do {
		const int fd = openat(w->locals->fd, dir[1] ? dir + strlen("./") : dir,
				      O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);

		if (fd < 0)
			return errno == ENOENT || errno == ENOTDIR ? 0 : -errno;
		rc = sync_dir(w->locals, fd);
		close(fd);
		slash = strrchr(dir, '/');
		if (slash)
			*slash = '\0';
	} while (!rc && slash);
	return rc;
}

static int list_ordinary(struct wrep *w, const char *path, wrep_list_fn *each, void *arg)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(w->locals->fd, *path ? path : ".");
	char full[WREP_PATH_MAX + 1];
	const struct dirent *entry;
	struct stat st;
	int rc = 0;

	while (dir && !rc && (entry = readdir(dir)))
		if (fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
		    wrep_local_has_file_type(&st) &&
		    (*path || !wrep_path_is_unnamed(entry->d_name)) &&
		    snprintf(full, sizeof full, "%s%s%s", path, *path ? "/" : "", entry->d_name) <
			    (int)sizeof full &&
		    wrep_local_is_visible(w, full, &st))
			rc = each(arg, entry->d_name, 0);
	return rc;
}

int wrep_locals_list(struct wrep *w, const char *path, wrep_list_fn *each, void *arg)
{
	struct wrep_locals *l = w->locals;
	int rc = 0;

	pthread_mutex_lock(&l->lock);
	for (struct wrep_local *one = LIST_FIRST(&l->held); one && !rc;
	     one = LIST_NEXT(one, link)) {
		const char *name = wrep_dir_name_in(one->path, path);

		rc = name ? each(arg, name, 0) : 0;
	}
	pthread_mutex_unlock(&l->lock);
	return rc ? rc : list_ordinary(w, path, each, arg);
}

static int found(void *arg, const char *name, mode_t type)
{
	(void)arg;
	(void)name;
	return 1;
}

/* Is an orphaned side file below `path`? Super-journals do not count: the daemon removes those by itself. */
static bool has_orphan_in(struct wrep_locals *l, const char *path)
{
	const struct wrep_local *one;
	LOCK_SCOPE(l->lock);

	LIST_FOREACH(one, &l->held, link)
		if (one->tag == WREP_LOCAL_ORPHAN && wrep_path_is_below(one->path, path))
			return true;
	return false;
}

/* Has the directory a local file that a rename has moved beyond the limit on paths? No listing shows one, so it is logged. */
static bool has_unreachable_in(struct wrep *w, const char *path)
{
	const size_t start = strlen(path) + 1;
	AUTO_CLOSEDIR DIR *dir =
		start + NAME_MAX > WREP_PATH_MAX ? wrep_opendir_at(w->locals->fd, path) : NULL;
	const struct dirent *entry;
	struct stat st;

	while (dir && (entry = readdir(dir)))
		if (start + strlen(entry->d_name) > WREP_PATH_MAX &&
		    fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
		    wrep_local_has_file_type(&st)) {
			wrep_logf(w, 'W',
				  "a directory holds a local file whose path is too long; move the "
				  "directory to a shorter path name=%s directory=%s",
				  entry->d_name, path);
			return true;
		}
	return false;
}

bool wrep_locals_are_in(struct wrep *w, const char *path)
{
	return has_orphan_in(w->locals, path) || list_ordinary(w, path, found, NULL) ||
	       has_unreachable_in(w, path);
}

void wrep_locals_end_in(struct wrep *w, const char *path)
{
	struct wrep_locals *l = w->locals;
	struct wrep_local *next;
	LOCK_SCOPE(l->lock);

	/* A power cut must not bring files back when no entry removes them again. */
	if (unlinkat(l->fd, path, AT_REMOVEDIR) < 0 && errno != ENOENT) {
		wrep_remove_tree(l->fd, path);
		const int rc = rlog_sync_parent(l->fd, path);

		if (rc)
			wrep_logf(
				w, 'W',
				"a power cut may bring back the local files of a removed directory "
				"name=%s error=\"%s\"",
				path, strerror(-rc));
	}
	for (struct wrep_local *one = l->by_path; one; one = next) {
		next = one->hh.next;
		if (wrep_path_is_below(one->path, path))
			wrep_local_take_out(l, one);
	}
}

static void move_entries(struct wrep_locals *l, struct wrep_local_list *list,
			 const struct wrep_move *m) REQUIRES(l->lock)
{
	struct wrep_local *one;

	LIST_FOREACH(one, list, link) {
		char *path;
		int rc;

		if (one->is_gone || !wrep_path_is_below(one->path, m->from))
			continue;
		path = malloc(wrep_path_moved_size(one->path, m));
		if (!path)
			abort(); /* as wrep_work_make() */
		wrep_path_moved(path, one->path, m);
		wrep_local_set_path(l, one, path);
		rc = one->tag == WREP_LOCAL_ORPHAN ? wrep_local_save_note(l, one) : 0;
		if (rc)
			wrep_logf(l->w, 'W',
				  "an orphaned side file will be missing when the node is started "
				  "again name=%s error=\"%s\"",
				  path, strerror(-rc));
	}
}

bool wrep_local_has_tree(struct wrep_locals *l, const char *path)
{
	struct stat st;

	return fstatat(l->fd, path, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode);
}

bool wrep_locals_may_be_below(struct wrep *w, const char *path)
{
	struct wrep_locals *l = w->locals;
	const bool has_orphan = has_orphan_in(l, path);
	LOCK_SCOPE(l->lock);

	return has_orphan || wrep_local_has_tree(l, path);
}

int wrep_locals_prepare_move(struct wrep *w, const struct wrep_move *m)
{
	struct wrep_locals *l = w->locals;
	LOCK_SCOPE(l->lock);

	return wrep_local_has_tree(l, m->from) ? wrep_local_make_dirs(l, m->to) : 0;
}

int wrep_local_move_tree(struct wrep_locals *l, const struct wrep_move *m)
{
	if (wrep_local_has_tree(l, m->from)) {
		int rc = wrep_local_make_dirs(l, m->to);

		if (!rc)
			rc = give_way(l, m->to);
		if (rc)
			return rc;
		wrep_remove_tree(l->fd, m->to);
		if (renameat(l->fd, m->from, l->fd, m->to) < 0)
			return -errno;
	}
	move_entries(l, &l->others, m);
	return 0;
}

int wrep_locals_move(struct wrep *w, const struct wrep_move *m)
{
	struct wrep_locals *l = w->locals;
	LOCK_SCOPE(l->lock);
	const int rc = wrep_local_move_tree(l, m);

	if (!rc)
		move_entries(l, &l->held, m);
	return rc;
}

int wrep_locals_make_tree(struct wrep *w, const char *path)
{
	char inside[WREP_PATH_MAX + 2];
	LOCK_SCOPE(w->locals->lock);

	(void)snprintf(inside, sizeof inside, "%s/", path);
	return wrep_local_make_dirs(w->locals, inside);
}

int wrep_locals_exchange_step(struct wrep *w, const struct wrep_move *m)
{
	struct wrep_locals *l = w->locals;
	LOCK_SCOPE(l->lock);

	move_entries(l, &l->held, m);
	if (renameat(l->fd, m->from, l->fd, m->to) < 0)
		return -errno;
	move_entries(l, &l->others, m);
	return 0;
}
