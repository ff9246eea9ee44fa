/* See local.h.
 *
 * A name leads to one wrep_file as long as somebody refers to that, so that the kernel has one inode of it, and one
 * cache. The table holds no reference: who finds a file that is just being let go of makes another.
 */
#include "db/local.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "base/attr.h"
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/files.h"
#include "db/local_lock.h"
#include "db/local_table.h"
#include "db/naming.h"
#include "db/pin.h"
#include "guarded.h"
#include "locals.h"

#define DIRECTORY "local"

int wrep_locals_open(struct wrep *w)
{
	struct wrep_locals *l = calloc(1, sizeof *l);

	if (l)
		l->lock_files = wrep_lock_files_new();
	if (!l || !l->lock_files) {
		free(l);
		return -ENOMEM;
	}
	pthread_mutex_init(&l->lock, NULL);
	if (mkdirat(w->config.state_fd, DIRECTORY, 0700) < 0 && errno != EEXIST)
		l->fd = -1;
	else
		l->fd = openat(w->config.state_fd, DIRECTORY,
			       O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	if (l->fd < 0) {
		int rc = -errno;

		wrep_lock_files_free(l->lock_files);
		free(l);
		return rc;
	}
	w->locals = l;
	return 0;
}

void wrep_locals_close(struct wrep *w)
{
	struct wrep_locals *l = w->locals;

	if (!l)
		return;
	pthread_mutex_lock(&l->lock);
	HASH_CLEAR(hh, l->all); /* who still refers to one goes with the process */
	pthread_mutex_unlock(&l->lock);
	close(l->fd);
	wrep_lock_files_free(l->lock_files);
	pthread_mutex_destroy(&l->lock);
	free(l);
	w->locals = NULL;
}

/* ---- the table ----------------------------------------------------------------------------------- */

static bool is_file(const struct stat *st)
{
	return S_ISREG(st->st_mode) || S_ISSOCK(st->st_mode) || S_ISFIFO(st->st_mode) ||
	       S_ISLNK(st->st_mode);
}

bool wrep_local_ref(struct wrep_file *f)
{
	unsigned refs = atomic_load(&f->refs);

	while (refs)
		if (atomic_compare_exchange_weak(&f->refs, &refs, refs + 1))
			return true;
	return false;
}

void wrep_local_take_out(struct wrep_locals *l, struct wrep_local *one)
{
	if (!one->gone)
		HASH_DELETE(hh, l->all, one);
	one->displaced |= one->is_placeholder && !one->gone;
	one->gone = true;
}

struct wrep_local *wrep_local_known(struct wrep_locals *l, const char *path)
{
	struct wrep_local *one;

	HASH_FIND_STR(l->all, path, one);
	return one;
}

/* The last reference is gone. */
static void forget(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;

	if (l) { /* else the replica is closed */
		pthread_mutex_lock(&l->lock);
		wrep_local_take_out(l, f->local);
		LIST_REMOVE(f->local, link);
		pthread_mutex_unlock(&l->lock);
	}
	free(f->local->path);
	free(f->local);
}

/* The file that is there under that name, with a reference. NULL: no memory. */
static struct wrep_file *file_of(struct wrep *w, struct wrep_locals *l, const char *path)
	REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_known(l, path);
	struct wrep_file *f;

	if (one && wrep_local_ref(one->file))
		return one->file;
	if (one)
		wrep_local_take_out(l, one);
	f = calloc(1, sizeof *f + strlen(path) + 1);
	one = calloc(1, sizeof *one);
	if (one)
		one->path = strdup(path);
	if (!f || !one || !one->path) {
		free(f);
		free(one);
		return NULL;
	}
	atomic_init(&f->refs, 1);
	f->kind = WREP_LOCAL;
	f->fd = -1;
	f->w = w;
	f->local = one;
	f->freed = forget;
	f->name = strcpy(f->own_name, path);
	one->file = f;
	one->reserved = -1;
	HASH_ADD_KEYPTR(hh, l->all, one->path, strlen(one->path), one);
	LIST_INSERT_HEAD(&l->living, one, link);
	return f;
}

int wrep_local_find(struct wrep *w, const char *name, struct wrep_file **out)
{
	struct wrep_locals *l = w->locals;
	struct stat st;
	int rc = 0;

	*out = NULL;
	pthread_mutex_lock(&l->lock);
	if (fstatat(l->fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		rc = errno == ENOTDIR ? -ENOENT : -errno;
	else if (!is_file(&st))
		rc = -ENOENT;
	else if (!(*out = file_of(w, l, name)))
		rc = -ENOMEM;
	pthread_mutex_unlock(&l->lock);
	return rc;
}

/* ---- opened -------------------------------------------------------------------------------------- */

static void close_unused(struct wrep_file *f)
{
	if (f->local->opens || f->local->pins)
		return;
	close(f->fd);
	f->fd = -1;
}

static int open_locked(struct wrep_locals *l, struct wrep_file *f, int flags, bool internal)
	REQUIRES(l->lock)
{
	struct wrep_local *one = f->local;

	if (one->displaced || atomic_load(&f->became) || (one->frozen && (flags & O_TRUNC)))
		return -ESTALE;
	if (f->fd < 0) {
		if (one->gone)
			return -ESTALE;
		f->fd = openat(l->fd, one->path, O_RDWR | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
		if (f->fd < 0)
			return errno == ENOENT ? -ESTALE : -errno;
		if (wrep_descriptor_is_spare(f->w, f->fd)) {
			close(f->fd);
			f->fd = -1;
			return -EMFILE;
		}
	}
	if ((flags & O_TRUNC) && ftruncate(f->fd, 0) < 0) {
		int rc = -errno;

		close_unused(f);
		return rc;
	}
	internal ? one->pins++ : one->opens++;
	return 0;
}

int wrep_local_open(struct wrep_file *f, int flags, bool internal)
{
	struct wrep_locals *l = f->w->locals;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = open_locked(l, f, flags, internal);
	pthread_mutex_unlock(&l->lock);
	return rc;
}

/* The last application has closed it. */
static void drop_refused(struct wrep_locals *l, struct wrep_file *f) REQUIRES(l->lock)
{
	struct wrep_local *one = f->local;
	struct stat st;

	if (one->is_placeholder)
		wrep_local_take_out(l, one);
	if (!one->refused || one->gone || one->pins || fstat(f->fd, &st) < 0 || st.st_size)
		return;
	if (unlinkat(l->fd, one->path, 0) == 0)
		wrep_local_take_out(l, one);
}

bool wrep_local_release(struct wrep_file *f, bool internal)
{
	struct wrep_locals *l = f->w->locals;
	bool mine;

	pthread_mutex_lock(&l->lock);
	mine = !atomic_load(&f->became);
	if (mine) {
		internal ? f->local->pins-- : f->local->opens--;
		if (!f->local->opens) {
			f->local->by_sqlite = false;
			drop_refused(l, f);
		}
		close_unused(f);
	}
	pthread_mutex_unlock(&l->lock);
	return mine;
}

/* What is called `from` is called `path` now, which is the table's then. */
static void rename_known(struct wrep_locals *l, const char *from, char *path) REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_known(l, from);

	if (!one) {
		free(path);
		return;
	}
	HASH_DELETE(hh, l->all, one);
	free(one->path);
	one->path = path;
	HASH_ADD_KEYPTR(hh, l->all, one->path, strlen(one->path), one);
}

/* A directory has the name of a file of this node: as long as nothing of this node is in it that is hidden. Now it has to
 * be called otherwise. 0 or -errno. */
static int give_way(struct wrep *w, struct wrep_locals *l, const char *path) REQUIRES(l->lock)
{
	size_t len = strlen(path);
	struct stat st;
	char *aside;

	if (fstatat(l->fd, path, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode))
		return 0;
	aside = malloc(len + 2);
	if (!aside)
		return -ENOMEM;
	memcpy(aside, path, len);
	strcpy(aside + len, "~");
	if (renameat2(l->fd, path, l->fd, aside, RENAME_NOREPLACE) < 0 ||
	    mkdirat(l->fd, path, 0700) < 0) {
		free(aside);
		return -errno;
	}
	wrep_logf(w, 'W',
		  "a directory has the name of a local file, so the local file was renamed name=%s "
		  "now=%s",
		  path, aside);
	rename_known(l, path, aside);
	return 0;
}

/* The directories that it is in are there for all nodes; here they are made when something is put into them. */
int wrep_local_make_parents(struct wrep *w, struct wrep_locals *l, const char *path)
{
	char *part = strdup(path);
	int rc = part ? 0 : -ENOMEM;

	for (char *slash = part; !rc && (slash = strchr(slash, '/')); slash++) {
		*slash = '\0';
		if (mkdirat(l->fd, part, 0700) < 0)
			rc = errno == EEXIST ? give_way(w, l, part) : -errno;
		*slash = '/';
	}
	free(part);
	return rc;
}

static int make(struct wrep *w, struct wrep_locals *l, const char *name,
		const struct wrep_new_file *as) REQUIRES(l->lock)
{
	int fd, rc = wrep_local_make_parents(w, l, name);

	if (rc)
		return rc;
	fd = openat(l->fd, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		return -errno;
	rc = wrep_attr_own(fd, as->mode & 07777, as->uid, as->gid);
	close(fd);
	if (rc)
		unlinkat(l->fd, name, 0);
	return rc;
}

int wrep_local_create(struct wrep *w, const char *name, const struct wrep_new_file *as,
		      struct wrep_op *op)
{
	struct wrep_locals *l = w->locals;
	struct wrep_file *f = NULL;
	bool is_new;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = make(w, l, name, as);
	is_new = !rc;
	if (rc == -EEXIST && !(as->flags & O_EXCL))
		rc = 0;
	if (!rc) {
		f = file_of(w, l, name);
		rc = f ? open_locked(l, f, as->flags, false) : -ENOMEM;
	}
	pthread_mutex_unlock(&l->lock);
	if (is_new)
		wrep_lock_file_made(w, name, as->flags & O_EXCL ? op : NULL);
	if (rc)
		wrep_file_unref(f);
	else
		op->file = f;
	return rc;
}

static int make_placeholder(struct wrep_locals *l, struct wrep_file *f,
			    const struct wrep_new_file *as) REQUIRES(l->lock)
{
	f->local->is_placeholder = true;
	f->fd = openat(l->fd, ".", O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);
	if (f->fd < 0)
		return -errno;
	if (wrep_descriptor_is_spare(f->w, f->fd))
		return -EMFILE;
	return wrep_attr_own(f->fd, as->mode & 07777, as->uid, as->gid);
}

int wrep_local_create_placeholder(struct wrep *w, const char *name, const struct wrep_new_file *as,
				  struct wrep_op *op)
{
	struct wrep_locals *l = w->locals;
	struct wrep_file *f;
	int rc = -ENOMEM;

	pthread_mutex_lock(&l->lock);
	f = file_of(w, l, name);
	if (f)
		rc = f->local->is_placeholder ? 0 : make_placeholder(l, f, as);
	if (!rc)
		f->local->opens++;
	else if (f)
		wrep_local_take_out(l, f->local);
	pthread_mutex_unlock(&l->lock);
	if (rc)
		wrep_file_unref(f);
	else
		op->file = f;
	return rc;
}

bool wrep_local_is_placeholder(const struct wrep_file *f)
{
	return f->kind == WREP_LOCAL && f->local->is_placeholder;
}

int wrep_local_mknod(struct wrep *w, const char *name, mode_t type, const struct wrep_new_file *as)
{
	struct wrep_locals *l = w->locals;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = wrep_local_make_parents(w, l, name);
	if (!rc && mknodat(l->fd, name, type | 0600, 0) < 0)
		rc = -errno;
	if (!rc && (fchownat(l->fd, name, as->uid, as->gid, AT_SYMLINK_NOFOLLOW) < 0 ||
		    fchmodat(l->fd, name, as->mode & 07777, 0) < 0))
		rc = -errno;
	pthread_mutex_unlock(&l->lock);
	return rc;
}

int wrep_local_symlink(struct wrep *w, const char *name, const char *target,
		       const struct wrep_new_file *as)
{
	struct wrep_locals *l = w->locals;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = wrep_local_make_parents(w, l, name);
	if (!rc && symlinkat(target, l->fd, name) < 0)
		rc = -errno;
	if (!rc && fchownat(l->fd, name, as->uid, as->gid, AT_SYMLINK_NOFOLLOW) < 0)
		rc = -errno;
	pthread_mutex_unlock(&l->lock);
	if (!rc)
		wrep_lock_file_made(w, name, NULL);
	return rc;
}

int wrep_local_readlink(struct wrep_file *f, char target[WREP_LINK_MAX + 1])
{
	struct wrep_locals *l = f->w->locals;
	ssize_t len;

	pthread_mutex_lock(&l->lock);
	len = f->local->gone ? -1 : readlinkat(l->fd, f->local->path, target, WREP_LINK_MAX);
	if (len >= 0)
		target[len] = '\0';
	pthread_mutex_unlock(&l->lock);
	return len < 0 ? -EINVAL : 0;
}

/* ---- attributes ---------------------------------------------------------------------------------- */

int wrep_local_stat(struct wrep_file *f, struct stat *st)
{
	struct wrep_locals *l = f->w->locals;
	int rc = 0;

	pthread_mutex_lock(&l->lock);
	if (f->local->displaced)
		rc = -ESTALE;
	else if (f->fd >= 0)
		rc = fstat(f->fd, st) < 0 ? -errno : 0;
	else if (f->local->gone || fstatat(l->fd, f->local->path, st, AT_SYMLINK_NOFOLLOW) < 0)
		rc = -ESTALE;
	if (f->local->is_placeholder)
		st->st_nlink = 1;
	pthread_mutex_unlock(&l->lock);
	return rc;
}

static int set_by_name(struct wrep_locals *l, const char *path, const struct wrep_attr *attr)
{
	if ((attr->valid & (WREP_ATTR_UID | WREP_ATTR_GID)) &&
	    fchownat(l->fd, path, attr->valid & WREP_ATTR_UID ? attr->uid : (uid_t)-1,
		     attr->valid & WREP_ATTR_GID ? attr->gid : (gid_t)-1, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	if ((attr->valid & WREP_ATTR_MODE) && fchmodat(l->fd, path, attr->mode & 07777, 0) < 0)
		return -errno;
	if ((attr->valid & WREP_ATTR_TIMES) &&
	    utimensat(l->fd, path, (struct timespec[]){attr->atime, attr->mtime},
		      AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	return 0;
}

int wrep_local_setattr(struct wrep_file *f, const struct wrep_attr *attr)
{
	struct wrep_locals *l = f->w->locals;
	int rc;

	pthread_mutex_lock(&l->lock);
	if (atomic_load(&f->became))
		rc = -EAGAIN;
	else if (f->local->is_placeholder && !wrep_writers_may_go_on(f->w))
		rc = -EROFS;
	else if (f->fd >= 0)
		rc = wrep_attr_set(f->fd, attr);
	else
		rc = f->local->gone ? -ESTALE : set_by_name(l, f->local->path, attr);
	pthread_mutex_unlock(&l->lock);
	return rc;
}

int wrep_local_truncate(struct wrep_file *f, uint64_t size)
{
	struct wrep_locals *l = f->w->locals;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = atomic_load(&f->became) ? -EAGAIN : open_locked(l, f, 0, true);
	if (!rc) {
		if (ftruncate(f->fd, (off_t)size) < 0)
			rc = -errno;
		f->local->pins--;
		close_unused(f);
	}
	pthread_mutex_unlock(&l->lock);
	return rc;
}

/* A change of the content begins, which needs no lock. Unless it is refused, end_write() is to follow. */
static int begin_write(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	int rc = 0;

	pthread_mutex_lock(&l->lock);
	if (atomic_load(&f->became))
		rc = -EAGAIN;
	else if (f->local->displaced)
		rc = -ESTALE;
	else if (f->local->frozen)
		rc = -EBUSY;
	else
		f->local->writes++;
	pthread_mutex_unlock(&l->lock);
	return rc;
}

static int end_write(struct wrep_file *f, int result)
{
	struct wrep_locals *l = f->w->locals;

	pthread_mutex_lock(&l->lock);
	f->local->writes--;
	pthread_mutex_unlock(&l->lock);
	return result;
}

int wrep_local_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off)
{
	const int rc = begin_write(f);

	return rc ? rc : end_write(f, rlog_write_all(f->fd, buf, len, off));
}

/* The file shares its disk with the Raft log, which must keep some room. */
int wrep_local_allocate(struct wrep_file *f, uint64_t end, bool keeps_size)
{
	int rc = wrep_ask_to_grow(f->fd, end, 0);

	if (rc || keeps_size)
		return rc;
	rc = begin_write(f);
	return rc ? rc : end_write(f, -posix_fallocate(f->fd, 0, (off_t)end));
}

/* ---- names --------------------------------------------------------------------------------------- */

int wrep_local_unlink(struct wrep *w, const char *name)
{
	struct wrep_locals *l = w->locals;
	struct wrep_local *one;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = unlinkat(l->fd, name, 0) < 0 ? -errno : 0;
	one = rc ? NULL : wrep_local_known(l, name);
	if (one)
		wrep_local_take_out(l, one);
	pthread_mutex_unlock(&l->lock);
	if (!rc)
		wrep_lock_file_gone(w, name);
	return rc;
}

int wrep_local_rename(struct wrep *w, const char *from, const char *to, unsigned flags)
{
	struct wrep_locals *l = w->locals;
	struct wrep_local *replaced;
	char *path = strdup(to);
	int rc;

	if (!path)
		return -ENOMEM;
	pthread_mutex_lock(&l->lock);
	rc = wrep_local_make_parents(w, l, to);
	if (!rc && renameat2(l->fd, from, l->fd, to, flags) < 0)
		rc = -errno;
	if (!rc && strcmp(from, to) != 0) {
		replaced = wrep_local_known(l, to);
		if (replaced)
			wrep_local_take_out(l, replaced);
		rename_known(l, from, path);
		path = NULL;
	}
	pthread_mutex_unlock(&l->lock);
	if (!path) {
		wrep_lock_file_gone(w, from);
		wrep_lock_file_made(w, to, NULL);
	}
	free(path);
	return rc;
}

/* SQLite syncs the directory in each commit with journal_mode=DELETE, so an unchanged one is skipped. Its time proves that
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

/* Its parents here were made for its first local file, which no program could sync. */
int wrep_locals_sync(struct wrep *w, const char *path)
{
	char dir[WREP_PATH_MAX + 3], *slash;
	int rc = 0;

	if (!w->config.all_local && !(w->config.local_names && w->config.local_names[0]))
		return -ENOSYS;
	snprintf(dir, sizeof dir, *path ? "./%s" : ".%s", path);
	do {
		const int fd = openat(w->locals->fd, dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);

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

/* The directory, to be closed; NULL: there is nothing in it. */
static DIR *open_dir(struct wrep *w, const char *path)
{
	return wrep_opendir_at(w->locals->fd, *path ? path : ".");
}

int wrep_locals_list(struct wrep *w, const char *path, int (*each)(void *arg, const char *name),
		     void *arg)
{
	DIR *dir = w->locals ? open_dir(w, path) : NULL;
	char full[WREP_PATH_MAX + 1];
	struct dirent *entry;
	struct stat st;
	int rc = 0;

	while (dir && !rc && (entry = readdir(dir)))
		if (fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
		    is_file(&st) &&
		    snprintf(full, sizeof full, "%s%s%s", path, *path ? "/" : "", entry->d_name) <
			    (int)sizeof full &&
		    wrep_name_may_be_local(w, full))
			rc = each(arg, entry->d_name);
	if (dir)
		closedir(dir);
	return rc;
}

static int found(void *arg, const char *name)
{
	(void)arg;
	(void)name;
	return 1;
}

bool wrep_locals_are_in(struct wrep *w, const char *path)
{
	return wrep_locals_list(w, path, found, NULL);
}

void wrep_locals_end_in(struct wrep *w, const char *path)
{
	struct wrep_locals *l = w->locals;
	struct wrep_local *one, *next;
	size_t len = strlen(path);

	if (!l)
		return;
	pthread_mutex_lock(&l->lock);
	wrep_remove_tree(l->fd, path);
	HASH_ITER(hh, l->all, one, next)
	if (strncmp(one->path, path, len) == 0 && one->path[len] == '/')
		wrep_local_take_out(l, one);
	pthread_mutex_unlock(&l->lock);
	wrep_lock_files_gone_below(w, path);
}
