/* The operations on one local file: opens, attributes and content. See local.h. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "base/attr.h"
#include "base/io.h"
#include "base/report.h"
#include "base/room.h"
#include "local/inside.h"
#include "locals.h"
#include "scope.h"
#include "sqlite/names.h"
#include "unnamed.h"
#include "whole.h"

/* ---- opens ---------------------------------------------------------------------------------------- */

static void close_unused(struct wrep_local *one)
{
	if (one->opens || one->pins)
		return;
	close(one->file->fd);
	one->file->fd = -1;
}

/* Truncates a local file that is open. 0 or -errno. */
static int cut(struct wrep_local *one, uint64_t size)
{
	LOCK_SCOPE(one->size_lock);

	return ftruncate(one->file->fd, (off_t)size) < 0 ? -errno : 0;
}

static int open_backing(struct wrep_locals *l, struct wrep_local *one, bool internal)
	REQUIRES(l->lock)
{
	const struct wrep_local_place at = wrep_local_place(l, one);
	AUTO_CLOSE int fd =
		openat(at.dir_fd, at.name, O_RDWR | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);

	assert(!one->opens && !one->pins);
	if (fd < 0)
		return errno == ENOENT ? -ESTALE : -errno;
	if (!internal && wrep_descriptor_is_spare(l->w, fd))
		return -EMFILE;
	one->file->fd = TAKE_FD(fd);
	return 0;
}

/* May this be SQLite's first open of an empty file? If that is removed, it would use the side files of the name's next database. */
static bool may_mislead_sqlite(const struct wrep_local *one, int flags)
{
	struct stat st;

	return (flags & O_NOFOLLOW) && (flags & O_ACCMODE) != O_WRONLY && !one->opens &&
	       (fstat(one->file->fd, &st) < 0 || !st.st_size);
}

int wrep_local_open_locked(struct wrep_locals *l, struct wrep_local *one, int flags, bool internal)
{
	const struct wrep_file *f = one->file;
	int rc;

	if (one->is_revoked || atomic_load(&f->became) || (one->is_frozen && (flags & O_TRUNC)))
		return -ESTALE;
	/* SQLite must not get a side file that has lost its name since the lookup. */
	if (one->is_gone && (f->fd < 0 || (!internal && (wrep_local_is_held(one->tag) ||
							 may_mislead_sqlite(one, flags)))))
		return -ESTALE;
	rc = f->fd < 0 ? open_backing(l, one, internal) : 0;
	if (rc)
		return rc;
	internal ? one->pins++ : one->opens++;
	rc = flags & O_TRUNC ? cut(one, 0) : 0;
	if (rc) {
		internal ? one->pins-- : one->opens--;
		close_unused(one);
	}
	return rc;
}

int wrep_local_open(struct wrep_file *f, int flags, bool internal)
{
	struct wrep_locals *l = f->w->locals;
	LOCK_SCOPE(l->lock);

	return wrep_local_open_locked(l, f->local, flags, internal);
}

int wrep_local_reopen(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);
	const int rc = f->fd < 0 ? open_backing(f->w->locals, f->local, true) : 0;

	f->local->opens += !rc;
	return rc;
}

struct wrep_file *wrep_local_nameless(struct wrep *w, const char *name, int fd, bool is_revoked)
{
	AUTO_CLOSE int own_fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
	char path[WREP_FILE_NAME_SIZE + 1];
	struct wrep_local *one;

	snprintf(path, sizeof path, "/%s", name); /* so it takes no other file's name */
	LOCK_SCOPE(w->locals->lock);
	one = own_fd < 0 ? NULL : wrep_local_add(w->locals, path, WREP_LOCAL_ORDINARY);
	if (!one)
		return NULL;
	wrep_local_unlist(w->locals, one);
	one->is_revoked = is_revoked;
	one->pins = 1;
	one->file->name++;
	one->file->fd = TAKE_FD(own_fd);
	return one->file;
}

int wrep_local_pin(struct wrep_locals *l, struct wrep_local *one)
{
	return wrep_local_open_locked(l, one, 0, true);
}

void wrep_local_unpin(struct wrep_locals *l, struct wrep_local *one)
{
	(void)l;
	assert(one->pins > 0);
	one->pins--;
	close_unused(one);
}

bool wrep_local_linger(struct wrep_locals *l, struct wrep_local *one)
{
	struct stat st;

	return one->tag == WREP_LOCAL_ORDINARY && !one->is_gone &&
	       fstatat(l->fd, one->path, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode) &&
	       !atomic_load(&one->file->became) &&
	       (one->file->fd >= 0 || !open_backing(l, one, false)) && !wrep_local_pin(l, one);
}

/* Is the file removed at its last close? That is a placeholder, an unnamed file, or an empty one whose creation was refused. */
static bool ends_with_last_close(const struct wrep_local *one)
{
	struct stat st;

	return one->tag == WREP_LOCAL_PLACEHOLDER || wrep_path_is_unnamed(one->path) ||
	       (one->is_refused && !one->pins && fstat(one->file->fd, &st) == 0 && !st.st_size);
}

bool wrep_local_release(struct wrep_file *f, bool internal)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	if (atomic_load(&f->became))
		return false;
	assert(internal ? one->pins > 0 : one->opens > 0);
	internal ? one->pins-- : one->opens--;
	if (!internal && !one->opens)
		one->closed_ms = wrep_now_ms();
	if (!one->opens) {
		one->by_sqlite = false;
		if (ends_with_last_close(one))
			wrep_local_remove(l, one);
	}
	close_unused(one);
	return true;
}

int wrep_local_freeze(struct wrep_file *f)
{
	struct wrep_local *one = f->local;
	LOCK_SCOPE(f->w->locals->lock);

	if (one->writes || one->is_frozen)
		return -EBUSY;
	one->is_frozen = true;
	return 0;
}

void wrep_local_thaw(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	assert(f->local->is_frozen && !f->local->writes);
	f->local->is_frozen = false;
}

bool wrep_local_is_idle(struct wrep_file *f, uint64_t ms)
{
	const struct wrep_local *one = f->local;
	LOCK_SCOPE(f->w->locals->lock);

	return !one->opens && !one->is_frozen && wrep_now_ms() - one->closed_ms >= ms;
}

/* ---- attributes ----------------------------------------------------------------------------------- */

int wrep_local_readlink(struct wrep_file *f, char target[WREP_LINK_MAX + 1])
{
	struct wrep_locals *l = f->w->locals;
	const struct wrep_local *one = f->local;
	ssize_t len = -1;
	LOCK_SCOPE(l->lock);

	if (one->tag == WREP_LOCAL_ORDINARY && !one->is_gone)
		len = readlinkat(l->fd, one->path, target, WREP_LINK_MAX);
	if (len < 0)
		return -EINVAL;
	target[len] = '\0';
	return 0;
}

bool wrep_local_is_special(struct wrep_file *f)
{
	struct stat st;

	return wrep_local_stat(f, &st) == 0 && (S_ISSOCK(st.st_mode) || S_ISFIFO(st.st_mode));
}

bool wrep_local_is_revoked(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);
	return f->local->is_revoked;
}

int wrep_local_stat(struct wrep_file *f, struct stat *st)
{
	struct wrep_locals *l = f->w->locals;
	const struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	if (one->is_revoked || (one->is_gone && f->fd < 0))
		return -ESTALE;
	if (f->fd < 0) {
		const struct wrep_local_place at = wrep_local_place(l, one);

		if (fstatat(at.dir_fd, at.name, st, AT_SYMLINK_NOFOLLOW) < 0)
			return -ESTALE;
	} else if (fstat(f->fd, st) < 0) {
		return -errno;
	}
	st->st_nlink = one->tag == WREP_LOCAL_PLACEHOLDER ? 1 : wrep_local_count_names(l, st);
	if (wrep_path_is_unnamed(one->path))
		st->st_nlink = 0;
	return 0;
}

mode_t wrep_file_type(struct wrep_file *f)
{
	struct stat st;

	f = wrep_file_now(f);
	if (f->kind == WREP_LOCAL)
		return wrep_local_stat(f, &st) ? S_IFREG : st.st_mode & S_IFMT;
	return f->kind == WREP_DB && f->db->link ? S_IFLNK : S_IFREG;
}

static int set_by_name(struct wrep_local_place at, const struct wrep_attr *attr)
{
	if ((attr->valid & (WREP_ATTR_UID | WREP_ATTR_GID)) &&
	    fchownat(at.dir_fd, at.name, attr->valid & WREP_ATTR_UID ? attr->uid : (uid_t)-1,
		     attr->valid & WREP_ATTR_GID ? attr->gid : (gid_t)-1, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	if ((attr->valid & WREP_ATTR_MODE) &&
	    fchmodat(at.dir_fd, at.name, attr->mode & 07777, 0) < 0)
		return -errno;
	if ((attr->valid & WREP_ATTR_TIMES) &&
	    utimensat(at.dir_fd, at.name, (struct timespec[]){attr->atime, attr->mtime},
		      AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	return 0;
}

int wrep_local_setattr(struct wrep_file *f, const struct wrep_attr *attr)
{
	struct wrep_locals *l = f->w->locals;
	const struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	if (atomic_load(&f->became))
		return -EAGAIN;
	if (one->tag == WREP_LOCAL_PLACEHOLDER && !wrep_writers_may_go_on(f->w))
		return -EROFS;
	if (f->fd >= 0)
		return wrep_attr_set(f->fd, attr);
	return one->is_gone ? -ESTALE : set_by_name(wrep_local_place(l, one), attr);
}

/* ---- content -------------------------------------------------------------------------------------- */

int wrep_local_truncate(struct wrep_file *f, uint64_t size)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);
	int rc = atomic_load(&f->became) ? -EAGAIN : wrep_local_pin(l, one);

	if (rc)
		return rc;
	rc = cut(one, size);
	wrep_local_unpin(l, one);
	return rc;
}

/* Admits a write, which then runs without the lock. 0, after which end_write() must follow; or -errno. */
static int begin_write(struct wrep_file *f)
{
	struct wrep_local *one = f->local;
	LOCK_SCOPE(f->w->locals->lock);

	if (atomic_load(&f->became))
		return -EAGAIN;
	if (one->is_revoked)
		return -ESTALE;
	if (one->is_frozen)
		return -EBUSY;
	one->writes++;
	return 0;
}

static int end_write(struct wrep_file *f, int result)
{
	LOCK_SCOPE(f->w->locals->lock);

	assert(f->local->writes > 0 && !f->local->is_frozen);
	f->local->writes--;
	return result;
}

int wrep_local_write_backing(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
			     struct wrep_op *op)
{
	struct stat st;
	LOCK_SCOPE(f->local->size_lock);
	const int appends = op->check_append ? op->check_append(op, false) : 0;

	if (appends && fstat(f->fd, &st) < 0)
		return -errno;
	if (appends && off != (uint64_t)st.st_size) {
		if (appends == WREP_APPEND_UNKNOWN)
			return appends;
		off = op->offset = (uint64_t)st.st_size;
	}
	return rlog_write_all(f->fd, buf, len, off);
}

int wrep_local_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
		     struct wrep_op *op)
{
	int rc = wrep_room_admit_unreplicated(f->w, f->name, f->fd, len, off);

	if (rc)
		return rc;
	rc = begin_write(f);
	if (!rc)
		rc = end_write(f, wrep_local_write_backing(f, buf, len, off, op));
	return wrep_space_asked(f->w, rc);
}

int wrep_local_allocate(struct wrep_file *f, uint64_t end, bool keeps_size)
{
	/* The file shares its disk with the Raft log, which must keep some room. */
	int rc = wrep_room_admit_allocation(f->w, f->name, f->fd, end);

	if (rc || keeps_size)
		return rc;
	rc = begin_write(f);
	return rc ? rc : end_write(f, -posix_fallocate(f->fd, 0, (off_t)end));
}
