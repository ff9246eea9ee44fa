/* Directories: made and removed on every node, in order with all else.
 *
 * An application's mkdir becomes a MKDIR entry. When it is delivered, the state (state/state.h) says whether it
 * takes effect; then the applier makes the backing directory, and one on the tmpfs for the -shm files in
 * it, lets the name be found, and answers the application. A directory is known by the index of its MKDIR
 * entry; its path changes with it or one that it is in (names/dir_rename.c). Mode, owner and times are those of the backing
 * directory, set by SETATTR entries as those of a database are.
 *
 * After a crash the directories of the last manifest are made again where they are missing, and what
 * came since is applied again: making one that is there already changes nothing but its attributes, which
 * later entries set again, and removing one that is gone changes nothing.
 */
#include "db/directory.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/attr.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/inside.h"
#include "db/namesakes.h"
#include "guarded.h"
#include "record/entry.h"
#include "record/manifest.h"
#include "scope.h"
#include "state/name_tree.h"
#include "state/state.h"

/* ---- what applications see ---------------------------------------------------------------------- */

struct wrep_dir *wrep_dir_ref(struct wrep_dir *d)
{
	const unsigned before = atomic_fetch_add_explicit(&d->refs, 1, memory_order_relaxed);

	assert(before);
	return d;
}

void wrep_dir_unref(struct wrep_dir *d)
{
	if (!d || atomic_fetch_sub(&d->refs, 1) != 1)
		return;
	wrep_names_free(d->names);
	wrep_xattr_free(&d->xattrs);
	free(d->last);
	free(d);
}

const char *wrep_dir_path(const struct wrep_dir *d)
{
	return d->path;
}

_Atomic(void *) *wrep_dir_host_data(struct wrep_dir *d)
{
	return &d->host_data;
}

struct wrep_dir *wrep_dir_new(struct wrep *w, const char *path, uint64_t id)
{
	struct wrep_dir *d = calloc(1, sizeof *d);

	if (!d)
		return NULL;
	d->path = wrep_name_add(&d->names, path);
	if (!d->path) {
		free(d);
		return NULL;
	}
	atomic_init(&d->refs, 1);
	d->w = w;
	d->id = id;
	return d;
}

/* The shown directory whose path is the first `len` bytes of `path`, without a reference; or NULL. */
static struct wrep_dir *find_shown(struct wrep *w, const char *path, size_t len) REQUIRES(w->lock)
{
	struct wrep_dir *d;

	HASH_FIND(hh, w->tables->dirs, path, len, d);
	return d;
}

int wrep_dir_lookup(struct wrep *w, const char *path, struct wrep_dir **out)
{
	pthread_mutex_lock(&w->lock);
	*out = find_shown(w, path, strlen(path));
	if (*out)
		wrep_dir_ref(*out);
	pthread_mutex_unlock(&w->lock);
	return *out ? 0 : -ENOENT;
}

bool wrep_dir_is_gone(struct wrep_dir *d)
{
	bool gone;

	pthread_mutex_lock(&d->w->lock);
	gone = !d->shown;
	pthread_mutex_unlock(&d->w->lock);
	return gone;
}

int wrep_dir_check(struct wrep_dir *d)
{
	int rc;

	pthread_mutex_lock(&d->w->lock);
	rc = d->shown ? 0 : d->last ? -ENOENT : -ESTALE;
	pthread_mutex_unlock(&d->w->lock);
	return rc;
}

/* Adds the directory to the tables, under its path. */
static void enter(struct wrep *w, struct wrep_dir *d) REQUIRES(w->lock)
{
	const char *path = d->path; /* lasts as long as the directory */

	HASH_ADD_KEYPTR(hh, w->tables->dirs, path, strlen(path), d);
	if (!d->hh.tbl)
		abort(); /* as wrep_work_make() */
	wrep_namesakes_add(w, path);
	wrep_children_add(&w->tables->dirs_by_dir, path, &d->in_dir);
}

/* Removes the directory from the tables of paths. */
static void leave(struct wrep *w, struct wrep_dir *d) REQUIRES(w->lock)
{
	assert(find_shown(w, d->path, strlen(d->path)));
	HASH_DELETE(hh, w->tables->dirs, d);
	wrep_namesakes_remove(w, d->path);
	wrep_children_remove(&w->tables->dirs_by_dir, d->path, &d->in_dir);
}

unsigned wrep_dir_count(struct wrep *w, const char *path)
{
	size_t count;

	pthread_mutex_lock(&w->lock);
	wrep_children_of(w->tables->dirs_by_dir, path, &count);
	pthread_mutex_unlock(&w->lock);
	return (unsigned)count;
}

struct wrep_shown *wrep_shown_in(struct wrep *w, const char *path)
{
	LOCK_SCOPE(w->lock);
	size_t dir_count, file_count, n = 0;
	struct wrep_child *dirs = wrep_children_of(w->tables->dirs_by_dir, path, &dir_count);
	struct wrep_child *files = wrep_children_of(w->tables->files_by_dir, path, &file_count);
	struct wrep_shown *all = calloc(dir_count + file_count + 1, sizeof *all);

	for (; all && dirs; dirs = dirs->next) {
		struct wrep_dir *dir = WREP_CHILD_OWNER(dirs, struct wrep_dir, in_dir);

		all[n++] = (struct wrep_shown){.path = dir->path, .dir = wrep_dir_ref(dir)};
	}
	for (; all && files; files = files->next) {
		struct wrep_db *db = WREP_CHILD_OWNER(files, struct wrep_db, listing.in_dir);

		if (!(db->name_flags & WREP_IS_LEAVING))
			all[n++] = (struct wrep_shown){.path = db->name, .db = wrep_db_ref(db)};
	}
	return all;
}

void wrep_shown_free(struct wrep_shown *all)
{
	for (const struct wrep_shown *one = all; one && one->path; one++) {
		wrep_dir_unref(one->dir);
		wrep_db_unref(one->db);
	}
	free(all);
}

void wrep_dir_leaves(struct wrep_dir *d)
{
	struct wrep *w = d->w;
	struct stat st;

	if (fstatat(w->config.data_fd, d->path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return;
	st.st_nlink = 0;
	pthread_mutex_lock(&w->lock);
	if (d->last || (d->last = malloc(sizeof st)))
		*d->last = st;
	pthread_mutex_unlock(&w->lock);
}

/* ---- paths that change --------------------------------------------------------------------------- */

/* UNCHECKED, so that the analysis of a caller does not see the lock. */
void wrep_paths_hold(struct wrep *w) UNCHECKED
{
	pthread_rwlock_rdlock(&w->paths);
}

void wrep_paths_let_go(struct wrep *w) UNCHECKED
{
	pthread_rwlock_unlock(&w->paths);
}

static void set_path(struct wrep_dir *d, const char *path)
{
	const char *fresh = wrep_name_add(&d->names, path);

	if (!fresh)
		abort(); /* as wrep_work_make() */
	atomic_store(&d->path, fresh);
}

struct wrep_dir *wrep_dirs_moving(struct wrep *w, const struct wrep_move *m) UNCHECKED
{
	struct wrep_dir *first = find_shown(w, m->from, strlen(m->from));
	struct wrep_dir **end = first ? &first->next : &first;
	size_t count;

	if (m->exchanges && (*end = find_shown(w, m->to, strlen(m->to))))
		end = &(*end)->next;
	for (struct wrep_dir **at = &first; at != end; at = &(*at)->next) {
		struct wrep_child *c =
			wrep_children_of(w->tables->dirs_by_dir, (*at)->path, &count);

		for (; c; c = c->next, end = &(*end)->next)
			*end = WREP_CHILD_OWNER(c, struct wrep_dir, in_dir);
	}
	*end = NULL;
	return first;
}

void wrep_dirs_move_locked(struct wrep *w, const struct wrep_move *m)
{
	struct wrep_dir *const moved = wrep_dirs_moving(w, m);
	char path[WREP_PATH_MAX + 1];

	for (struct wrep_dir *d = moved; d; d = d->next)
		leave(w, d);
	for (struct wrep_dir *d = moved; d; d = d->next) {
		assert(wrep_path_moved_size(d->path, m) <= sizeof path);
		wrep_path_moved(path, d->path, m); /* the log has judged how long it is */
		set_path(d, path);
		enter(w, d);
	}
}

/* ---- on the disk --------------------------------------------------------------------------------- */

void wrep_dir_touch(struct wrep *w, const char *path)
{
	const char *slash = strrchr(path, '/');
	struct wrep_dir *d;

	if (!slash)
		return; /* the top is always synced */
	pthread_mutex_lock(&w->lock);
	d = find_shown(w, path, (size_t)(slash - path));
	if (d)
		d->changed = true;
	pthread_mutex_unlock(&w->lock);
}

int wrep_dir_open(int at_fd, const char *path)
{
	int fd = openat(at_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);

	return fd < 0 ? -errno : fd;
}

static void set_changed(struct wrep_dir *d, bool changed)
{
	pthread_mutex_lock(&d->w->lock);
	d->changed = changed;
	pthread_mutex_unlock(&d->w->lock);
}

static int sync_dir(struct wrep_dir *d)
{
	int fd = wrep_dir_open(d->w->config.data_fd, d->path), rc = 0;

	if (fd < 0) /* one that is removed meanwhile need not last */
		return fd == -ENOENT || fd == -ENOTDIR ? 0 : fd;
	if (fsync(fd) < 0)
		rc = -errno;
	close(fd);
	return rc;
}

int wrep_dirs_sync(struct wrep *w)
{
	int rc = fsync(w->config.data_fd) < 0 ? -errno : 0;
	struct wrep_dir **changed;
	size_t n = 0;

	pthread_mutex_lock(&w->lock);
	changed = calloc(HASH_COUNT(w->tables->dirs) + 1, sizeof *changed);
	for (struct wrep_dir *d = w->tables->dirs; changed && d; d = d->hh.next)
		if (d->changed)
			changed[n++] = wrep_dir_ref(d);
	pthread_mutex_unlock(&w->lock);
	if (!changed)
		return -ENOMEM;
	for (size_t i = 0; i < n; i++) {
		if (!rc) {
			set_changed(changed[i],
				    false); /* what comes from now on is for the next time */
			rc = sync_dir(changed[i]);
			if (rc)
				set_changed(changed[i], true);
		}
		wrep_dir_unref(changed[i]);
	}
	free(changed);
	return rc;
}

int wrep_dirs_sync_way(int at_fd, const char *path)
{
	char *part = strdup(path), *slash;
	int rc = !part ? -ENOMEM : fsync(at_fd) < 0 ? -errno : 0;

	while (!rc && (slash = strrchr(part, '/'))) {
		int fd;

		*slash = '\0';
		fd = wrep_dir_open(at_fd, part);
		if (fd < 0)
			rc = fd == -ENOENT ? 0 : fd; /* nothing of this node is there */
		else if (fsync(fd) < 0)
			rc = -errno;
		if (fd >= 0)
			close(fd);
	}
	free(part);
	return rc;
}

int wrep_dir_apply_attributes(int fd, const struct wrep_entry *e)
{
	struct wrep_attr attr = wrep_entry_attr(e);

	return wrep_attr_set(fd, &attr);
}

/* Makes `path` a directory, replacing any file there. A new one has the mode 0700. 0 or -errno. */
static int ensure(int at_fd, const char *path)
{
	struct stat st;

	if (mkdirat(at_fd, path, 0700) == 0)
		return 0;
	if (errno != EEXIST)
		return -errno;
	if (fstatat(at_fd, path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	if (S_ISDIR(st.st_mode))
		return 0;
	if (unlinkat(at_fd, path, 0) < 0 || mkdirat(at_fd, path, 0700) < 0)
		return -errno;
	return 0;
}

int wrep_dir_ensure(struct wrep *w, const char *path, const struct wrep_entry *e)
{
	int rc = ensure(w->config.data_fd, path), fd = -1;

	if (rc == -ENOENT) {
		wrep_dirs_remake(w, path);
		rc = ensure(w->config.data_fd, path);
	}
	if (!rc)
		rc = ensure(w->config.shm_fd, path);
	if (rc || !e)
		return rc;
	fd = wrep_dir_open(w->config.data_fd, path);
	if (fd < 0)
		return fd;
	rc = wrep_dir_apply_attributes(fd, e);
	close(fd);
	return rc;
}

void wrep_dir_remember(struct wrep_dir *d)
{
	struct stat st;

	if (fstatat(d->w->config.data_fd, d->path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return;
	LOCK_SCOPE(d->w->lock);
	d->mode = st.st_mode & 07777;
	d->uid = st.st_uid;
	d->gid = st.st_gid;
}

/* Makes the shown directory `path` again. The lock keeps its removal out. Returns whether it was missing. */
static bool remake(struct wrep *w, const char *path)
{
	LOCK_SCOPE(w->lock);
	struct wrep_dir *d = find_shown(w, path, strlen(path));
	AUTO_CLOSE int fd = -1;

	if (!d || mkdirat(w->config.data_fd, path, 0700) < 0)
		return false;
	d->changed = true;
	fd = wrep_dir_open(w->config.data_fd, path);
	return fd >= 0 && !wrep_attr_own(fd, d->mode, d->uid, d->gid);
}

void wrep_dirs_remake(struct wrep *w, const char *path)
{
	char above[WREP_PATH_MAX + 1];
	const char *slash = strrchr(path, '/');
	const char *end = path;

	/* Usually the parent is there, which saves a look at each of its ancestors. */
	*(char *)mempcpy(above, path, slash ? (size_t)(slash - path) : 0) = '\0';
	if (slash && faccessat(w->config.data_fd, above, F_OK, 0) == 0)
		end = slash;
	while (*end) {
		end = strchrnul(end + 1, '/');
		*(char *)mempcpy(above, path, (size_t)(end - path)) = '\0';
		if (faccessat(w->config.data_fd, above, F_OK, 0) < 0 && remake(w, above))
			wrep_dir_touch(w, above);
	}
}

void wrep_dir_show(struct wrep_dir *d, uint64_t index)
{
	struct wrep *w = d->w;

	wrep_dir_remember(d);
	pthread_mutex_lock(&w->lock);
	d->shown = d->changed = true;
	enter(w, wrep_dir_ref(d));
	w->tables->names_index = index;
	pthread_mutex_unlock(&w->lock);
	wrep_dir_touch(w, d->path);
}

void wrep_dir_hide(struct wrep_dir *d, uint64_t index)
{
	struct wrep *w = d->w;
	bool shown;

	pthread_mutex_lock(&w->lock);
	shown = d->shown;
	d->shown = false;
	if (shown)
		leave(w, d);
	w->tables->names_index = index;
	pthread_mutex_unlock(&w->lock);
	wrep_dir_touch(w, d->path);
	if (shown)
		wrep_dir_unref(d);
}

bool wrep_dir_is_retired(struct wrep_dir *d)
{
	bool retired;

	pthread_mutex_lock(&d->w->lock);
	retired = d->retired;
	pthread_mutex_unlock(&d->w->lock);
	return retired;
}

/* ---- the manifest -------------------------------------------------------------------------------- */

int wrep_dirs_note(struct wrep *w, struct wrep_manifest *m)
{
	for (struct wrep_dir *d = w->tables->dirs; d; d = d->hh.next) {
		struct wrep_manifest_dir *md = wrep_manifest_add_dir(m);

		if (md)
			md->path = wrep_manifest_keep(m, d->path, strlen(d->path));
		if (!md || !md->path)
			return -ENOMEM;
		md->id = d->id;
		md->mode = d->mode;
		md->uid = d->uid;
		md->gid = d->gid;
		if (wrep_manifest_add_xattrs(m, d->id, d->xattrs))
			return -ENOMEM;
	}
	return 0;
}

int wrep_dirs_describe(struct wrep *w, struct wrep_manifest *m)
{
	for (size_t i = 0; i < m->dir_count; i++) {
		struct wrep_manifest_dir *md = &m->dirs[i];
		/* These stay if the backing directory is gone. */
		struct stat st = {.st_mode = md->mode, .st_uid = md->uid, .st_gid = md->gid};

		if (fstatat(w->config.data_fd, md->path, &st, AT_SYMLINK_NOFOLLOW) < 0 &&
		    errno != ENOENT && errno != ENOTDIR)
			return -errno;
		md->mode = st.st_mode & 07777;
		md->uid = st.st_uid;
		md->gid = st.st_gid;
		md->mtime_ns = (int64_t)st.st_mtim.tv_sec * 1000000000 + st.st_mtim.tv_nsec;
	}
	wrep_manifest_sort_dirs(m);
	return 0;
}

int wrep_dirs_prepare(struct wrep *w, const struct wrep_manifest *m, bool attributes)
{
	int rc = 0;

	for (size_t i = 0; i < m->dir_count && !rc; i++) {
		const struct wrep_manifest_dir *d = &m->dirs[i];
		struct wrep_entry e = {
			.setattr.valid = WREP_ATTR_MODE | WREP_ATTR_UID | WREP_ATTR_GID,
			.mode = d->mode,
			.uid = d->uid,
			.gid = d->gid,
		};
		bool there = faccessat(w->config.data_fd, d->path, F_OK, AT_SYMLINK_NOFOLLOW) == 0;

		rc = wrep_dir_ensure(w, d->path, attributes || !there ? &e : NULL);
	}
	/* What was made in them changed their times. */
	for (size_t i = m->dir_count; attributes && i-- > 0 && !rc;) {
		const struct wrep_manifest_dir *d = &m->dirs[i];
		struct timespec times[2] = {{.tv_nsec = UTIME_OMIT},
					    wrep_attr_time(d->mtime_ns, false)};

		if (utimensat(w->config.data_fd, d->path, times, AT_SYMLINK_NOFOLLOW) < 0)
			rc = -errno;
	}
	return rc;
}

/* Takes the retired directory with the ID of `md`, and gives it that path. A reference, or NULL. `*moved`: it had another. */
static struct wrep_dir *take_retired(struct wrep *w, const struct wrep_manifest_dir *md,
				     bool *moved)
{
	struct wrep_dir **p, *d;

	*moved = false;
	pthread_mutex_lock(&w->lock);
	for (p = &w->tables->retired_dirs; (d = *p); p = &d->next) {
		if (d->id != md->id)
			continue;
		*p = d->next;
		d->retired = false;
		*moved = strcmp(d->path, md->path) != 0;
		if (*moved)
			set_path(d, md->path);
		break;
	}
	pthread_mutex_unlock(&w->lock);
	return d;
}

int wrep_dirs_restore(struct wrep *w, const struct wrep_manifest *m,
		      int (*returns)(struct wrep *w, uint64_t id, const char *path),
		      void (*has_moved)(struct wrep_dir *d))
{
	int rc = wrep_dirs_prepare(w, m, false);

	for (size_t i = 0; i < m->dir_count && !rc; i++) {
		const struct wrep_manifest_dir *md = &m->dirs[i];
		struct wrep_dir *d;
		const bool has_stayed = !wrep_dir_lookup(w, md->path, &d);
		bool moved = false;

		if (!has_stayed)
			d = take_retired(w, md, &moved);
		if (!d)
			d = wrep_dir_new(w, md->path, md->id);
		rc = d ? wrep_state_restore_name(w->state, md->id, md->path, true, d) : -ENOMEM;
		if (rc) {
			wrep_dir_unref(d);
			return rc;
		}
		rc = returns(w, md->id, md->path);
		if (has_stayed)
			wrep_dir_remember(d);
		else
			wrep_dir_show(d, m->names_index);
		if (moved)
			has_moved(d);
	}
	if (!rc)
		wrep_dirs_release(w);
	return rc;
}

static void drop_data(void *arg, struct wrep_tree_node *n)
{
	(void)arg;
	if (n->is_dir)
		wrep_dir_unref(n->data);
}

void wrep_dirs_leave_state(struct wrep *w)
{
	wrep_tree_each(w->state->names, drop_data, NULL);
	wrep_tree_clear(w->state->names);
}

/* Does the manifest have the directory whose path is the first `len` bytes of `path`, and all that it is in? */
static bool stays(struct wrep *w, const struct wrep_manifest *m, const char *path, size_t len)
	REQUIRES(w->lock)
{
	for (size_t end = 1; end <= len; end++) {
		const struct wrep_manifest_dir *md;
		const struct wrep_dir *d;

		if (end < len && path[end] != '/')
			continue;
		d = find_shown(w, path, end);
		md = d ? wrep_manifest_find_dir(m, d->path) : NULL;
		if (!md || md->id != d->id)
			return false;
	}
	return true;
}

bool wrep_dirs_stay_above(struct wrep *w, const struct wrep_manifest *m, const char *path)
{
	const char *slash = strrchr(path, '/');
	LOCK_SCOPE(w->lock);

	return !slash || stays(w, m, path, (size_t)(slash - path));
}

void wrep_dirs_retire(struct wrep *w, const struct wrep_manifest *m,
		      void (*has_gone)(struct wrep *w, const char *path))
{
	struct wrep_dir **going;
	size_t count = 0;

	pthread_rwlock_wrlock(&w->paths); /* no thread still uses a path in one */
	pthread_mutex_lock(&w->lock);
	going = calloc(HASH_COUNT(w->tables->dirs) + 1, sizeof *going);
	if (!going)
		abort(); /* as wrep_work_make() */
	for (struct wrep_dir *d = w->tables->dirs; d; d = d->hh.next)
		if (!m || !stays(w, m, d->path, strlen(d->path)))
			going[count++] = d;
	for (size_t i = 0; i < count; i++) { /* with the table's reference */
		leave(w, going[i]);
		going[i]->shown = false;
		going[i]->retired = true;
		going[i]->next = w->tables->retired_dirs;
		w->tables->retired_dirs = going[i];
	}
	pthread_mutex_unlock(&w->lock);
	pthread_rwlock_unlock(&w->paths);
	for (size_t i = 0; i < count && w->locals; i++)
		has_gone(w, going[i]->path);
	free(going);
}

struct wrep_dir *wrep_dir_by_id(struct wrep *w, uint64_t id, const char *hint)
{
	LOCK_SCOPE(w->lock);
	struct wrep_dir *d = find_shown(w, hint, strlen(hint));

	if (!d || d->id != id)
		for (d = w->tables->dirs; d && d->id != id;)
			d = d->hh.next;
	return d ? wrep_dir_ref(d) : NULL;
}

uint64_t wrep_dir_id_at(struct wrep *w, const char *path)
{
	LOCK_SCOPE(w->lock);
	const struct wrep_dir *shown = find_shown(w, path, strlen(path));

	if (shown)
		return shown->id;
	for (const struct wrep_dir *d = w->tables->retired_dirs; d; d = d->next)
		if (!strcmp(d->path, path))
			return d->id;
	return 0;
}

uint64_t wrep_dir_due_label(struct wrep *w, const char *path, uint64_t written)
{
	struct wrep_dir *d;
	LOCK_SCOPE(w->lock);

	HASH_FIND_STR(w->tables->dirs, path, d);
	if (d && written)
		d->is_labelled = d->id == written;
	return d && !d->is_labelled ? d->id : 0;
}

void wrep_dirs_each(struct wrep *w, void (*each)(struct wrep *w, const char *path)) UNCHECKED
{
	/* Only this thread changes the table, so it may read it without the lock. */
	for (const struct wrep_dir *d = w->tables->dirs; d; d = d->hh.next)
		each(w, d->path);
}

void wrep_dirs_release(struct wrep *w)
{
	struct wrep_dir *d;

	pthread_mutex_lock(&w->lock);
	while ((d = w->tables->retired_dirs)) {
		w->tables->retired_dirs = d->next;
		wrep_dir_unref(d);
	}
	pthread_mutex_unlock(&w->lock);
}
