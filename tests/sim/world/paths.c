/* The system calls that take a path. Symbolic links can be made and read, and are never followed. */
#include <dirent.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "world/files.h"
#include "world/volume.h"

/* Where a path leads. */
struct place {
	struct sim_volume *volume;
	uint64_t dir, ino; /* ino 0: nothing has the name */
	mode_t mode;
	char name[DISK_NAME_MAX + 1];
};

static void find(struct place *p)
{
	struct stat st;

	p->ino = strcmp(p->name, ".") ? disk_lookup(p->volume->disk, p->dir, p->name) : p->dir;
	p->mode = p->ino && !disk_stat(p->volume->disk, p->ino, &st) ? st.st_mode : 0;
}

static int walk(struct place *p, const char *path)
{
	if (!*path)
		return -ENOENT;
	strcpy(p->name, ".");
	find(p);
	for (path += strspn(path, "/"); *path; path += strspn(path, "/")) {
		const size_t len = strcspn(path, "/");

		if (!p->ino)
			return -ENOENT;
		if (!S_ISDIR(p->mode))
			return -ENOTDIR;
		if (len > DISK_NAME_MAX)
			return -ENAMETOOLONG;
		p->dir = p->ino;
		snprintf(p->name, sizeof p->name, "%.*s", (int)len, path);
		find(p);
		path += len;
	}
	return 0;
}

static int start_of(struct place *p, int at, const char *path)
{
	struct sim_file *f;

	*p = (struct place){.volume = &sim_machine()->data, .dir = DISK_ROOT};
	if (*path == '/' || at == AT_FDCWD) {
		sim_yield();
		return 0;
	}
	f = sim_file_get(at);
	if (!f || f->kind != SIM_ON_VOLUME) {
		sim_file_put(f, 0);
		return -EBADF;
	}
	p->volume = f->volume;
	p->dir = f->ino;
	sim_file_put(f, 0);
	return 0;
}

/* The path is walked after every wait, so the caller acts on what is there. `call` is SIM_CALL_KINDS for a call that is
 * served from memory. */
static int resolve(struct place *p, int at, const char *path, enum sim_call call)
{
	int rv = start_of(p, at, path);

	if (!rv && call != SIM_CALL_KINDS)
		rv = sim_volume_enter(p->volume, call);
	return rv ? rv : walk(p, path);
}

static int resolve_existing(struct place *p, int at, const char *path, enum sim_call call)
{
	const int rv = resolve(p, at, path, call);

	return rv ? rv : p->ino ? 0 : -ENOENT;
}

static struct disk_op op_at(const struct place *p, enum disk_kind kind)
{
	struct disk_op op = {.kind = kind, .ino = p->dir};

	strcpy(op.name, p->name);
	return op;
}

static int create(struct place *p, mode_t mode)
{
	struct disk_op op = op_at(p, DISK_CREATE);
	int64_t ino;

	op.mode = mode;
	ino = p->ino ? -EEXIST : sim_volume_do(p->volume, &op);
	if (ino < 0)
		return (int)ino;
	p->ino = (uint64_t)ino;
	p->mode = mode;
	return 0;
}

/* ---- opening ---- */

static int prepare_open(struct place *p, int flags, mode_t mode)
{
	if ((flags & O_TMPFILE) == O_TMPFILE) {
		*p = (struct place){.volume = p->volume, .dir = p->ino};
		return create(p, S_IFREG | mode);
	}
	if (flags & O_CREAT && (!p->ino || flags & O_EXCL))
		return create(p, S_IFREG | mode);
	if (!p->ino)
		return -ENOENT;
	if (flags & O_DIRECTORY && !S_ISDIR(p->mode))
		return -ENOTDIR;
	if (S_ISLNK(p->mode))
		return -ELOOP;
	if (S_ISSOCK(p->mode))
		return -ENXIO;
	if (S_ISDIR(p->mode) && ((flags & O_ACCMODE) != O_RDONLY || flags & O_CREAT))
		return -EISDIR;
	if (flags & O_TRUNC)
		sim_volume_do(p->volume, &(struct disk_op){.kind = DISK_TRUNCATE, .ino = p->ino});
	return 0;
}

static int open_path(int at, const char *path, int flags, va_list ap)
{
	const bool makes = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE;
	const mode_t mode = makes ? va_arg(ap, mode_t) & 07777 : 0;
	struct place p;
	int rv;

	if (!sim_self())
		return (int)sim_result(-ENOENT);
	rv = resolve(&p, at, path, makes && sim_one_in(2) ? SIM_CALL_NAME : SIM_CALL_OPEN);
	if (!rv)
		rv = prepare_open(&p, flags, mode);
	if (rv)
		return (int)sim_result(rv);
	disk_open(p.volume->disk, p.ino);
	return sim_fd_open(&(struct sim_file){.flags = flags, .volume = p.volume, .ino = p.ino});
}

SIM_WRAPS(openat64);
int __wrap_openat64(int at, const char *path, int flags, ...)
{
	va_list ap;
	int fd;

	va_start(ap, flags);
	fd = open_path(at, path, flags, ap);
	va_end(ap);
	return fd;
}

SIM_WRAPS(open64);
int __wrap_open64(const char *path, int flags, ...)
{
	va_list ap;
	int fd;

	va_start(ap, flags);
	fd = open_path(AT_FDCWD, path, flags, ap);
	va_end(ap);
	return fd;
}

/* ---- making, removing and renaming ---- */

static int make(int at, const char *path, mode_t mode, struct place *p)
{
	const int rv = resolve(p, at, path, SIM_CALL_NAME);

	return (int)sim_result(rv ? rv : create(p, mode));
}

SIM_WRAPS(mkdirat);
int __wrap_mkdirat(int at, const char *path, mode_t mode)
{
	return make(at, path, S_IFDIR | (mode & 07777), &(struct place){0});
}

SIM_WRAPS(mkdir);
int __wrap_mkdir(const char *path, mode_t mode)
{
	return sim_self() ? __wrap_mkdirat(AT_FDCWD, path, mode) : __real_mkdir(path, mode);
}

SIM_WRAPS(mknodat);
int __wrap_mknodat(int at, const char *path, mode_t mode, dev_t device)
{
	return make(at, path, mode, &(struct place){0});
}

/* The target is the link's content, and is never lost without it. */
SIM_WRAPS(symlinkat);
int __wrap_symlinkat(const char *target, int at, const char *path)
{
	struct disk_op op = {.kind = DISK_WRITE, .sync = true, .len = strlen(target)};
	struct place p;

	if (make(at, path, S_IFLNK | 0777, &p))
		return -1;
	op.ino = p.ino;
	op.data = (const uint8_t *)target;
	sim_volume_force(p.volume, &op);
	return 0;
}

/* The simulated disk has no hard links. */
SIM_WRAPS(linkat);
int __wrap_linkat(int from_at, const char *from, int to_at, const char *to, int flags)
{
	return (int)sim_result(-EPERM);
}

SIM_WRAPS(readlinkat);
ssize_t __wrap_readlinkat(int at, const char *path, char *buf, size_t len)
{
	struct place p;
	const int rv = resolve_existing(&p, at, path, SIM_CALL_READ);

	if (rv || !S_ISLNK(p.mode))
		return sim_result(rv ? rv : -EINVAL);
	return (ssize_t)sim_volume_read(p.volume, p.ino, buf, len, 0);
}

SIM_WRAPS(unlinkat);
int __wrap_unlinkat(int at, const char *path, int flags)
{
	struct place p;
	struct disk_op op;
	const int rv = resolve_existing(&p, at, path, SIM_CALL_NAME);

	if (rv)
		return (int)sim_result(rv);
	if (S_ISDIR(p.mode) != !!(flags & AT_REMOVEDIR))
		return (int)sim_result(S_ISDIR(p.mode) ? -EISDIR : -ENOTDIR);
	op = op_at(&p, DISK_REMOVE);
	return (int)sim_result(sim_volume_do(p.volume, &op));
}

SIM_WRAPS(rmdir);
int __wrap_rmdir(const char *path)
{
	return __wrap_unlinkat(AT_FDCWD, path, AT_REMOVEDIR);
}

static bool contains(const struct disk *d, uint64_t top, uint64_t dir)
{
	uint64_t ino;

	for (size_t i = 0; top != dir && disk_list(d, top, i, &ino); i++)
		if (contains(d, ino, dir))
			return true;
	return top == dir;
}

static int move(const struct place *from, const struct place *to, unsigned flags)
{
	struct disk_op op = op_at(from, DISK_RENAME);

	if (from->volume != to->volume)
		return -EXDEV;
	if (to->ino && !flags && S_ISDIR(from->mode) != S_ISDIR(to->mode))
		return S_ISDIR(to->mode) ? -EISDIR : -ENOTDIR;
	if (S_ISDIR(from->mode) && contains(from->volume->disk, from->ino, to->dir))
		return -EINVAL;
	op.ino2 = to->dir;
	op.flags = flags;
	strcpy(op.name2, to->name);
	return (int)sim_volume_do(from->volume, &op);
}

SIM_WRAPS(renameat2);
int __wrap_renameat2(int from_at, const char *from, int to_at, const char *to, unsigned flags)
{
	struct place source, target;
	int rv = resolve_existing(&source, from_at, from, SIM_CALL_NAME);

	sim_atomic_begin();
	if (!rv)
		rv = resolve(&target, to_at, to, SIM_CALL_KINDS);
	sim_atomic_end();
	return (int)sim_result(rv ? rv : move(&source, &target, flags));
}

SIM_WRAPS(renameat);
int __wrap_renameat(int from_at, const char *from, int to_at, const char *to)
{
	return __wrap_renameat2(from_at, from, to_at, to, 0);
}

SIM_WRAPS(rename);
int __wrap_rename(const char *from, const char *to)
{
	return __wrap_renameat2(AT_FDCWD, from, AT_FDCWD, to, 0);
}

/* ---- attributes ---- */

SIM_WRAPS(fstatat64);
int __wrap_fstatat64(int at, const char *path, struct stat64 *st, int flags)
{
	struct place p;
	const int rv = resolve_existing(&p, at, path, SIM_CALL_KINDS);

	return (int)sim_result(rv ? rv : sim_inode_stat(p.volume, p.ino, (struct stat *)st));
}

SIM_WRAPS(stat64);
int __wrap_stat64(const char *path, struct stat64 *st)
{
	return sim_self() ? __wrap_fstatat64(AT_FDCWD, path, st, 0) : __real_stat64(path, st);
}

SIM_WRAPS(lstat64);
int __wrap_lstat64(const char *path, struct stat64 *st)
{
	return __wrap_fstatat64(AT_FDCWD, path, st, AT_SYMLINK_NOFOLLOW);
}

SIM_WRAPS(faccessat);
int __wrap_faccessat(int at, const char *path, int mode, int flags)
{
	return (int)sim_result(resolve_existing(&(struct place){0}, at, path, SIM_CALL_KINDS));
}

SIM_WRAPS(access);
int __wrap_access(const char *path, int mode)
{
	return sim_self() ? __wrap_faccessat(AT_FDCWD, path, mode, 0) : __real_access(path, mode);
}

SIM_WRAPS(fchmodat);
int __wrap_fchmodat(int at, const char *path, mode_t mode, int flags)
{
	struct place p;
	const int rv = resolve_existing(&p, at, path, SIM_CALL_KINDS);

	return (int)sim_result(rv ? rv : sim_inode_chmod(p.volume, p.ino, mode));
}

SIM_WRAPS(fchownat);
int __wrap_fchownat(int at, const char *path, uid_t uid, gid_t gid, int flags)
{
	struct place p;
	const int rv = resolve_existing(&p, at, path, SIM_CALL_KINDS);

	return (int)sim_result(rv ? rv : sim_inode_chown(p.volume, p.ino, uid, gid));
}

SIM_WRAPS(utimensat);
int __wrap_utimensat(int at, const char *path, const struct timespec times[2], int flags)
{
	struct place p;
	const int rv = resolve_existing(&p, at, path, SIM_CALL_KINDS);

	return (int)sim_result(rv ? rv : sim_inode_utimens(p.volume, p.ino, times));
}

/* ---- listing: a directory is read whole at the first readdir(), as a small one is by glibc ---- */

struct listing {
	int fd;
	struct dirent64 *entries; /* NULL: not read yet */
	size_t count, next;
};

static void add_entry(struct listing *l, const char *name, uint64_t ino, mode_t mode)
{
	struct dirent64 *e;

	l->entries = sim_realloc(l->entries, (l->count + 1) * sizeof *e);
	e = &l->entries[l->count++];
	*e = (struct dirent64){.d_ino = ino, .d_type = IFTODT(mode)};
	snprintf(e->d_name, sizeof e->d_name, "%s", name);
}

static void read_entries(struct listing *l)
{
	struct sim_file *f = sim_file_get(l->fd);
	const char *name;
	struct stat st;
	uint64_t ino;

	add_entry(l, ".", f->ino, S_IFDIR);
	add_entry(l, "..", DISK_ROOT, S_IFDIR);
	for (size_t i = 0; (name = disk_list(f->volume->disk, f->ino, i, &ino)); i++) {
		disk_stat(f->volume->disk, ino, &st);
		add_entry(l, name, ino, st.st_mode);
	}
	sim_file_put(f, 0);
}

SIM_WRAPS(fdopendir);
DIR *__wrap_fdopendir(int fd)
{
	struct listing *l;

	if (fd < 0) {
		errno = EBADF;
		return NULL;
	}
	l = sim_alloc(sizeof *l);
	l->fd = fd;
	return (DIR *)l;
}

SIM_WRAPS(opendir);
DIR *__wrap_opendir(const char *path)
{
	const int fd = __wrap_open64(path, O_RDONLY | O_DIRECTORY);

	return fd < 0 ? NULL : __wrap_fdopendir(fd);
}

SIM_WRAPS(readdir64);
struct dirent64 *__wrap_readdir64(DIR *dir)
{
	struct listing *l = (struct listing *)dir;

	if (!l->entries)
		read_entries(l);
	return l->next < l->count ? &l->entries[l->next++] : NULL;
}

SIM_WRAPS(rewinddir);
void __wrap_rewinddir(DIR *dir)
{
	struct listing *l = (struct listing *)dir;

	free(l->entries);
	*l = (struct listing){.fd = l->fd};
}

SIM_WRAPS(dirfd);
int __wrap_dirfd(DIR *dir)
{
	return ((struct listing *)dir)->fd;
}

SIM_WRAPS(closedir);
int __wrap_closedir(DIR *dir)
{
	struct listing *l = (struct listing *)dir;
	const int fd = l->fd;

	free(l->entries);
	free(l);
	return close(fd);
}
