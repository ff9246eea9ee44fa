/* Creates, removes and renames local files. See local.h. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>
#include "local/inside.h"
#include "local/tree.h"
#include "scope.h"
#include "unnamed.h"

void wrep_local_touch_parent(struct wrep *w, const char *path)
{
	static const struct timespec now[] = {{.tv_nsec = UTIME_OMIT}, {.tv_nsec = UTIME_NOW}};
	const char *slash = strrchr(path, '/');
	char parent[WREP_PATH_MAX + 1] = ".";

	if (slash)
		(void)snprintf(parent, sizeof parent, "%.*s", (int)(slash - path), path);
	/* A directory has the times of its backing directory, where no local file lies. A failure leaves them as they are. */
	(void)utimensat(w->config.data_fd, parent, now, AT_SYMLINK_NOFOLLOW);
}

int wrep_unnamed_choose(char name[WREP_UNNAMED_SIZE])
{
	uint64_t number;

	if (getrandom(&number, sizeof number, 0) < 0)
		return -errno;
	(void)snprintf(name, WREP_UNNAMED_SIZE, WREP_UNNAMED_PREFIX "%" PRIx64, number);
	return 0;
}

/* Creates an ordinary local file. Returns 0, or -EEXIST if it was there, with a reference in `*out`; or -errno, and `*out`
 * is NULL or a reference. The next function returns the same. */
static int make_ordinary(struct wrep_locals *l, const char *name, const struct wrep_new_file *as,
			 struct wrep_file **out) REQUIRES(l->lock)
{
	int rc = wrep_room_admit_inode(l->w, name) ? -ENOSPC : wrep_local_make_dirs(l, name);

	if (rc)
		return rc;
	rc = wrep_local_make_at((struct wrep_local_place){l->fd, name}, O_EXCL, as);
	if (rc && rc != -EEXIST)
		return rc;
	*out = wrep_local_ordinary(l, name);
	return *out ? rc : -ENOMEM;
}

static int make_tagged(struct wrep_locals *l, const char *name, enum wrep_local_tag tag,
		       const struct wrep_new_file *as, struct wrep_file **out) REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_add(l, name, tag);
	int rc;

	assert(tag != WREP_LOCAL_ORPHAN);
	if (!one)
		return -ENOMEM;
	*out = wrep_local_is_held(tag) ? wrep_file_ref(one->file) : one->file;
	rc = wrep_local_make_backing(l, one, as);
	if (!rc)
		rc = wrep_local_open_locked(l, one, 0, false);
	if (rc)
		wrep_local_take_out(l, one);
	return rc;
}

int wrep_local_create(struct wrep *w, const char *name, enum wrep_local_tag tag,
		      const struct wrep_new_file *as, struct wrep_op *op)
{
	struct wrep_locals *l = w->locals;
	bool is_new = false;
	struct wrep_file *f;
	int rc = -EEXIST;

	pthread_mutex_lock(&l->lock);
	f = wrep_local_find_tagged(l, name);
	if (!f && tag != WREP_LOCAL_ORDINARY) {
		rc = make_tagged(l, name, tag, as, &f);
	} else {
		if (!f)
			rc = make_ordinary(l, name, as, &f);
		is_new = !rc;
		if (f && (is_new || !(as->flags & O_EXCL)))
			rc = wrep_local_open_locked(l, f->local, as->flags, false);
	}
	pthread_mutex_unlock(&l->lock);
	if (is_new) {
		wrep_local_touch_parent(w, name);
		wrep_label_above(w, name);
	}
	if (rc)
		wrep_file_unref(f);
	else
		op->file = f;
	return rc;
}

int wrep_local_mknod(struct wrep *w, const char *name, mode_t type, const struct wrep_new_file *as)
{
	struct wrep_locals *l = w->locals;
	int rc;

	assert(S_ISSOCK(type) || S_ISFIFO(type));
	pthread_mutex_lock(&l->lock);
	rc = wrep_local_make_dirs(l, name);
	if (!rc && (mknodat(l->fd, name, type | 0600, 0) < 0 ||
		    fchownat(l->fd, name, as->uid, as->gid, AT_SYMLINK_NOFOLLOW) < 0 ||
		    fchmodat(l->fd, name, as->mode & 07777, 0) < 0))
		rc = -errno;
	pthread_mutex_unlock(&l->lock);
	wrep_label_above(w, name);
	if (!rc)
		wrep_local_touch_parent(w, name);
	return rc;
}

int wrep_local_symlink(struct wrep *w, const char *name, const char *target,
		       const struct wrep_new_file *as)
{
	struct wrep_locals *l = w->locals;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = wrep_local_make_dirs(l, name);
	if (!rc && (symlinkat(target, l->fd, name) < 0 ||
		    fchownat(l->fd, name, as->uid, as->gid, AT_SYMLINK_NOFOLLOW) < 0))
		rc = -errno;
	pthread_mutex_unlock(&l->lock);
	wrep_label_above(w, name);
	if (!rc)
		wrep_local_touch_parent(w, name);
	return rc;
}

/* ---- removal and renaming ------------------------------------------------------------------------- */

/* Makes `op` wait, and returns true, if a CREATE entry for the file is under way: that would bring the name back. */
static bool awaits_creation(struct wrep_locals *l, struct wrep_local *one, struct wrep_op *op)
	REQUIRES(l->lock)
{
	if (!one->creations || !op)
		return false;
	op->next = one->waiting;
	one->waiting = op;
	return true;
}

int wrep_local_unlink(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_locals *l = f->w->locals;
	LOCK_SCOPE(l->lock);
	const bool lingers = op && wrep_local_linger(l, f->local);
	const int rc =
		awaits_creation(l, f->local, op) ? WREP_PENDING : wrep_local_remove(l, f->local);

	if (rc && lingers)
		wrep_local_unpin(l, f->local);
	if (!rc && op)
		wrep_local_touch_parent(f->w, f->local->path);
	return rc;
}

/* Renames the backing file, or rewrites an orphaned side file's note. The note decides the name, so this precedes the table. */
static int rename_on_disk(struct wrep_locals *l, const struct wrep_local *one, char *to,
			  unsigned flags) REQUIRES(l->lock)
{
	int rc;

	if (one->tag == WREP_LOCAL_ORPHAN) {
		const struct wrep_local *target = wrep_local_entry(l, to);
		struct wrep_local renamed = *one;

		renamed.path = to;
		rc = target && target->tag == WREP_LOCAL_ORPHAN
			     ? wrep_local_backdate_note(l, target)
			     : 0;
		return rc ? rc : wrep_local_save_note(l, &renamed);
	}
	rc = wrep_local_make_dirs(l, to);
	if (!rc && renameat2(l->fd, one->path, l->fd, to, flags) < 0)
		rc = -errno;
	return rc;
}

static int move(struct wrep_locals *l, struct wrep_local *one, const char *to, unsigned flags)
	REQUIRES(l->lock)
{
	const struct wrep_local *replaced = wrep_local_entry(l, to);
	AUTO_FREE char *path = strdup(to);
	int rc;

	assert(one->tag == WREP_LOCAL_ORDINARY || one->tag == WREP_LOCAL_ORPHAN);
	if (!path)
		return -ENOMEM;
	if (one->is_gone)
		return -ENOENT; // NOLINT(clang-analyzer-unix.Malloc): AUTO_FREE
	if (replaced && (flags & RENAME_NOREPLACE) && wrep_local_is_held(replaced->tag))
		return -EEXIST;
	rc = rename_on_disk(l, one, path, flags);
	if (rc || replaced == one)
		return rc;
	wrep_local_touch_parent(l->w, one->path);
	wrep_local_touch_parent(l->w, to);
	wrep_local_set_path(l, one, TAKE_POINTER(path));
	one->orphan.is_moved = one->tag == WREP_LOCAL_ORPHAN;
	return 0;
}

int wrep_local_rename(struct wrep_file *f, const char *to, unsigned flags, struct wrep_op *op)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	struct wrep_file *replaced = NULL;
	bool is_same, lingers;
	int rc;

	wrep_local_find(f->w, to, &replaced);
	pthread_mutex_lock(&l->lock);
	is_same = strcmp(one->path, to) == 0;
	lingers = replaced && wrep_local_linger(l, replaced->local);
	rc = awaits_creation(l, one, op) ? WREP_PENDING : move(l, one, to, flags);
	if (lingers && !replaced->local->is_gone)
		wrep_local_unpin(l, replaced->local);
	pthread_mutex_unlock(&l->lock);
	wrep_file_unref(replaced);
	if (!rc && !is_same)
		wrep_label_above(f->w, to);
	return rc;
}

static int exchange(struct wrep_locals *l, struct wrep_local *a, struct wrep_local *b,
		    struct wrep_op *op)
{
	LOCK_SCOPE(l->lock);

	if (awaits_creation(l, a, op) || awaits_creation(l, b, op))
		return WREP_PENDING;
	if (a->is_gone || b->is_gone)
		return WREP_OUTDATED;
	if (renameat2(l->fd, a->path, l->fd, b->path, RENAME_EXCHANGE) < 0)
		return -errno;
	wrep_local_swap_paths(l, a, b);
	return 0;
}

static void note_new_name(struct wrep_file *f)
{
	char name[WREP_PATH_MAX + 1];

	if (wrep_local_name(f, name))
		wrep_local_touch_parent(f->w, name);
}

int wrep_local_exchange(struct wrep_file *a, struct wrep_file *b, struct wrep_op *op)
{
	const int rc = exchange(a->w->locals, a->local, b->local, op);

	if (rc)
		return rc;
	note_new_name(a);
	note_new_name(b);
	return 0;
}
