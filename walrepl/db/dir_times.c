/* The attributes of a directory, as applications see them. See dir_times.h. */
#include "db/dir_times.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "db/directory.h"
#include "db/inside.h"
#include "locals.h"
#include "scope.h"

static struct wrep_dir_times *times_of(struct wrep *w, struct wrep_dir *d) REQUIRES(w->lock)
{
	return d ? &d->times : &w->tables->top_times;
}

static struct wrep_dir_times read_times(struct wrep *w, struct wrep_dir *d)
{
	LOCK_SCOPE(w->lock);

	return *times_of(w, d);
}

static int stat_backing(struct wrep *w, const struct wrep_dir *d, struct stat *st)
{
	const int rc = d ? fstatat(w->config.data_fd, d->path, st, AT_SYMLINK_NOFOLLOW)
			 : fstat(w->config.data_fd, st);

	return rc < 0 ? -errno : 0;
}

static bool is_same(struct timespec a, struct timespec b)
{
	return a.tv_sec == b.tv_sec && a.tv_nsec == b.tv_nsec;
}

/* The attributes of the backing directory of `d` (NULL: the top), with the times that applications see. */
static int stat_shown(struct wrep *w, struct wrep_dir *d, struct stat *st)
{
	const unsigned sequence = read_times(w, d).sequence;
	const int rc = stat_backing(w, d, st);
	const struct wrep_dir_times t = read_times(w, d);

	if (rc)
		return rc;
	if (t.sequence % 2 || t.sequence != sequence ||
	    (is_same(st->st_mtim, t.actual.mtime) && is_same(st->st_ctim, t.actual.ctime))) {
		st->st_mtim = t.shown.mtime;
		st->st_ctim = t.shown.ctime;
	}
	return 0;
}

/* The attributes that a directory had before its removal. 0; -ESTALE: a snapshot transfer has taken it away. */
static int last_seen(struct wrep_dir *d, struct stat *st)
{
	pthread_mutex_lock(&d->w->lock);
	*st = d->last ? *d->last : (struct stat){0};
	pthread_mutex_unlock(&d->w->lock);
	return st->st_mode ? 0 : -ESTALE;
}

static int stat_or_remake(struct wrep_dir *d, struct stat *st)
{
	const int rc = stat_shown(d->w, d, st);

	if (rc != -ENOENT)
		return rc;
	wrep_dirs_remake(d->w, d->path);
	return stat_shown(d->w, d, st);
}

int wrep_dir_stat(struct wrep_dir *d, struct stat *st)
{
	int rc = 0;

	wrep_paths_hold(d->w);
	if (wrep_dir_is_gone(d))
		rc = last_seen(d, st);
	else if ((rc = stat_or_remake(d, st)))
		rc = rc == -ENOENT ? -ESTALE : rc;
	else
		st->st_nlink = 2 + wrep_dir_count(d->w, d->path);
	wrep_paths_let_go(d->w);
	return rc;
}

int wrep_top_stat(struct wrep *w, struct stat *st)
{
	return stat_shown(w, NULL, st);
}

/* Finds the directory that holds `path`. `*out` gets a reference, or NULL for the top. 0 or -ENOENT. */
static int find_parent(struct wrep *w, const char *path, struct wrep_dir **out)
{
	const char *slash = strrchr(path, '/');
	char parent[WREP_PATH_MAX + 1];

	*out = NULL;
	if (!slash)
		return 0;
	snprintf(parent, sizeof parent, "%.*s", (int)(slash - path), path);
	return wrep_dir_lookup(w, parent, out);
}

void wrep_dir_times_freeze(struct wrep *w, const char *path)
{
	struct wrep_dir *d;
	struct stat st;

	if (!find_parent(w, path, &d) && !stat_shown(w, d, &st)) {
		LOCK_SCOPE(w->lock);
		struct wrep_dir_times *t = times_of(w, d);

		t->shown.mtime = st.st_mtim;
		t->shown.ctime = st.st_ctim;
		t->sequence |= 1;
	}
	wrep_dir_unref(d);
}

static void thaw(struct wrep *w, struct wrep_dir *d, struct wrep_dir_times t)
{
	const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}, t.shown.mtime};
	struct stat st = {0};

	/* After a failure of these calls, the directory merely looks changed. */
	if (d)
		utimensat(w->config.data_fd, d->path, times, AT_SYMLINK_NOFOLLOW);
	else
		futimens(w->config.data_fd, times);
	stat_backing(w, d, &st);
	t.actual.mtime = st.st_mtim;
	t.actual.ctime = st.st_ctim;
	t.sequence++;
	LOCK_SCOPE(w->lock);
	*times_of(w, d) = t;
}

void wrep_dir_times_thaw(struct wrep *w, const char *path)
{
	struct wrep_dir_times t;
	struct wrep_dir *d;

	if (find_parent(w, path, &d))
		return;
	t = read_times(w, d);
	if (t.sequence % 2)
		thaw(w, d, t);
	wrep_dir_unref(d);
}
