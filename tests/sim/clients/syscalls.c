/* System calls on the mount: descriptors, paths, and the kernel's locks around each request.
 *
 * The kernel locks a directory while a name in it changes, and a file while it is written, synced, removed or renamed.
 * close(2) sends FLUSH, then drops the POSIX locks of the process. The last close also drops the OFD locks, and sends RELEASE
 * without waiting for it.
 */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include "clients/kernel.h"
#include "closes.h"
#include "db/db.h"

/* ---- open files ---- */

struct open_file *file_new(int flags)
{
	struct open_file *f = sim_alloc(sizeof(*f));

	*f = (struct open_file){.handle.flags = flags, .refs = 1, .is_own = !process_self()};
	return f;
}

int file_opened(struct open_file *f, struct inode *inode, int rv, struct open_file **out)
{
	if (rv) {
		free(f);
		return rv;
	}
	f->inode = inode;
	f->handle.closes_unseen =
		!f->is_own && wrep_close_must_be_unseen(inode->file, f->handle.flags);
	f->reads_directly = !f->is_own && !inode->mount->caches_appends &&
			    (wrep_file_kind(inode->file) == WREP_JOURNAL ||
			     (sim_has_strict_reads() && wrep_file_is_regular(inode->file)));
	if (f->is_own)
		TAILQ_INSERT_TAIL(&inode->mount->own_files, f, link);
	*out = f;
	return 0;
}

void file_put(struct open_file *f)
{
	struct mount *m;

	if (--f->refs || !f->inode)
		return;
	m = f->inode->mount;
	locks_drop(f->inode, f);
	if (f->owner)
		m->spare_owner = f->owner;
	if (f->is_own)
		TAILQ_REMOVE(&m->own_files, f, link);
	TAILQ_INSERT_TAIL(&m->closed_files, f, link);
	sim_wake(&m->closed_files);
}

void files_release(void *mount)
{
	struct mount *m = mount;

	for (;;) {
		struct open_file *f = TAILQ_FIRST(&m->closed_files);

		if (!f) {
			sim_wait(&m->closed_files, SIM_NEVER);
			continue;
		}
		if (sim_one_in(8))
			sim_sleep(sim_below(sim_one_in(16) ? 10 * SIM_MS : 200 * SIM_US));
		// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): a freed file has left the queue
		request_release(f);
		inode_put(f->inode);
		TAILQ_REMOVE(&m->closed_files, f, link);
		f->inode = NULL;
		if (!f->refs)
			free(f);
		sim_wake(&m->closed_files);
	}
}

static ssize_t or_errno(ssize_t result)
{
	return result < 0 ? -errno : result;
}

ssize_t file_pread(struct open_file *f, void *buf, size_t len, uint64_t off)
{
	if (f->inode->is_shm)
		return or_errno(pread(request_backing_fd(f), buf, len, (off_t)off));
	return cache_read(f, buf, len, off);
}

ssize_t file_pwrite(struct open_file *f, const void *buf, size_t len, uint64_t off)
{
	ssize_t rv;
	int synced;

	if ((f->handle.flags & O_ACCMODE) == O_RDONLY)
		return -EBADF;
	if (f->inode->is_shm)
		return or_errno(pwrite(request_backing_fd(f), buf, len, (off_t)off));
	inode_lock(f->inode);
	rv = cache_write(f, buf, len, off);
	if (rv > 0 && (f->handle.flags & O_DSYNC) && (synced = request_sync(f)))
		rv = synced;
	inode_unlock(f->inode);
	return rv;
}

/* `f` may be NULL. */
static int truncate_inode(struct inode *inode, struct open_file *f, uint64_t size)
{
	int rv;

	inode_lock(inode);
	inode->size_is_unstable = true;
	inode->is_cut_by_name = !f;
	rv = request_truncate(inode, f, size);
	if (rv)
		inode_invalidate(inode, 0, 0);
	else
		inode_set_size(inode, size);
	inode->size_is_unstable = inode->is_cut_by_name = false;
	inode_unlock(inode);
	return rv;
}

int file_truncate(struct open_file *f, uint64_t size)
{
	return (f->handle.flags & O_ACCMODE) == O_RDONLY ? -EINVAL
							 : truncate_inode(f->inode, f, size);
}

static int setattr_inode(struct inode *inode, const struct wrep_attr *attr)
{
	int rv;

	inode_lock(inode);
	rv = request_setattr(inode, attr);
	inode_forget_stat(inode);
	inode_unlock(inode);
	return rv;
}

static int file_close(struct process *p, struct open_file *f)
{
	int rv = 0;

	if (!f->handle.closes_unseen) {
		inode_lock(f->inode);
		inode_unlock(f->inode);
		rv = request_flush(f);
	}
	sim_trace("close inode %llu: %d", (unsigned long long)f->inode->number, rv);
	locks_drop(f->inode, p);
	file_put(f);
	return rv;
}

/* /proc shows no descriptor any more when the first FLUSH is sent. */
void files_close_all(struct process *p)
{
	struct open_file *files[PROCESS_FDS];

	memcpy(files, p->fds, sizeof(files));
	memset(p->fds, 0, sizeof(p->fds));
	for (size_t i = 0; i < PROCESS_FDS; i++)
		if (files[i])
			file_close(p, files[i]);
}

/* ---- descriptors ---- */

static int fd_new(struct open_file *f)
{
	struct process *p = process_self();
	int i = 0;

	while (p->fds[i])
		if (++i == PROCESS_FDS)
			sim_finding("a process has leaked descriptors");
	p->fds[i] = f;
	return SYS_FD_FIRST + i;
}

/* Begins a call on a descriptor. */
static struct open_file *enter(int fd, enum step step)
{
	struct open_file *f;

	process_step(step);
	assert(fd >= SYS_FD_FIRST && fd < SYS_FD_FIRST + PROCESS_FDS);
	f = process_self()->fds[fd - SYS_FD_FIRST];
	assert(f);
	return f;
}

/* Ends a call that may have committed something. */
static int leave(int rv)
{
	process_step(STEP_DECISIVE);
	return rv;
}

/* Without FLUSH the window between SQLite's check and the end of the locks is that of a local disk, and no time passes in it. */
int sys_close(int fd)
{
	struct process *p = process_self();
	struct open_file *f = p->fds[fd - SYS_FD_FIRST];

	if (!f->handle.closes_unseen)
		enter(fd, STEP_PLAIN);
	p->fds[fd - SYS_FD_FIRST] = NULL;
	return file_close(p, f);
}

bool sys_is_being_cut(int fd)
{
	return process_self()->fds[fd - SYS_FD_FIRST]->inode->is_cut_by_name;
}

uint64_t sys_file_id(int fd)
{
	const struct inode *inode = process_self()->fds[fd - SYS_FD_FIRST]->inode;

	return inode && inode->file && inode->file->db ? inode->file->db->id : 0;
}

int sys_dup(int fd)
{
	struct open_file *f = enter(fd, STEP_PLAIN);

	f->refs++;
	return fd_new(f);
}

ssize_t sys_pread(int fd, void *buf, size_t len, uint64_t off)
{
	struct open_file *f = enter(fd, STEP_PLAIN);
	const ssize_t rv = file_pread(f, buf, len, off);

	if (rv != (ssize_t)len)
		sim_trace("read inode %llu, %zu bytes at %llu: %zd",
			  (unsigned long long)f->inode->number, len, (unsigned long long)off, rv);
	return rv;
}

ssize_t sys_pwrite(int fd, const void *buf, size_t len, uint64_t off)
{
	struct open_file *f = enter(fd, off ? STEP_PLAIN : STEP_DECISIVE);
	const uint64_t began = sim_now();
	const ssize_t rv = file_pwrite(f, buf, len, off);

	sim_trace("write inode %llu, %zu bytes at %llu: %zd", (unsigned long long)f->inode->number,
		  len, (unsigned long long)off, rv);
	/* A write that has waited was probably a commit. */
	process_step(sim_now() - began > 100 * SIM_US ? STEP_DECISIVE : STEP_PLAIN);
	return rv;
}

uint64_t sys_await_write(int fd, uint64_t ns)
{
	struct inode *inode = enter(fd, STEP_PLAIN)->inode;

	inode->is_write_awaited = true;
	sim_wait(&inode->written_at, sim_now() + ns);
	return inode->written_at;
}

int sys_ftruncate(int fd, uint64_t size)
{
	struct open_file *f = enter(fd, STEP_DECISIVE);
	const int rv = file_truncate(f, size);

	sim_trace("truncate inode %llu to %llu: %d", (unsigned long long)f->inode->number,
		  (unsigned long long)size, rv);
	return leave(rv);
}

int sys_fsync(int fd)
{
	struct open_file *f = enter(fd, STEP_DECISIVE);
	int rv;

	inode_lock(f->inode);
	rv = request_sync(f);
	inode_unlock(f->inode);
	sim_trace("fsync inode %llu: %d", (unsigned long long)f->inode->number, rv);
	return leave(rv);
}

int sys_fstat(int fd, struct stat *st)
{
	struct inode *inode = enter(fd, STEP_PLAIN)->inode;
	const int rv = inode->st_is_valid ? 0 : request_admit_fstat(inode);

	if (rv)
		return rv;
	if (!inode->st_is_valid)
		request_await_writer(inode);
	return inode_stat(inode, false, st);
}

int sys_fsetattr(int fd, const struct wrep_attr *attr)
{
	return setattr_inode(enter(fd, STEP_PLAIN)->inode, attr);
}

int sys_lock(int fd, int command, struct flock *lock)
{
	static const char *const types[] =
		{[F_RDLCK] = "read lock", [F_WRLCK] = "write lock", [F_UNLCK] = "unlock"};
	struct open_file *f = enter(fd, STEP_PLAIN);
	const int rv = lock_call(f, command, lock);

	if (sim_tracing && sim_setting("trace-locks", 0))
		sim_trace("%s of inode %llu, %lld bytes at %#llx: %d", types[lock->l_type],
			  (unsigned long long)f->inode->number, (long long)lock->l_len,
			  (long long)lock->l_start, rv);
	return rv;
}

int sys_flock(int fd, int operation)
{
	struct open_file *f = enter(fd, STEP_PLAIN);
	const int rv = request_flock(f, operation);

	sim_trace("flock inode %llu with %d: %d", (unsigned long long)f->inode->number, operation,
		  rv);
	return leave(rv);
}

void *sys_map(int fd, size_t len, uint64_t off)
{
	struct open_file *f = enter(fd, STEP_PLAIN);

	if (f->inode->is_shm)
		return mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_SHARED, request_backing_fd(f),
			    (off_t)off);
	errno = ENODEV; /* the -shm of a database that was removed */
	return MAP_FAILED;
}

/* ---- paths ---- */

static int resolve_once(const char *path, struct inode **out, struct stat *st);

/* Gives a reference. A walk name by name finds out why a path leads to no directory. Links count as dangling. */
static int directory_of(const char *path, struct inode **out)
{
	struct stat st;
	int rv = request_directory(process_self()->mount, path, out);

	if (rv != -ENOENT)
		return rv;
	rv = resolve_once(path, out, &st);
	if (rv || S_ISDIR(st.st_mode))
		return rv;
	inode_put(*out);
	return S_ISLNK(st.st_mode) ? -ENOENT : -ENOTDIR;
}

/* Gives a reference to the directory that `path` lies in. */
static int place_of(const char *path, struct place *at)
{
	const char *slash = strrchr(path, '/');
	char parent[PATH_BYTES];

	snprintf(parent, sizeof(parent), "%.*s", slash ? (int)(slash - path) : 0, path);
	*at = (struct place){.name = slash ? slash + 1 : path};
	return directory_of(parent, &at->parent);
}

/* The directory is locked. Gives a reference, or NULL. */
static int look_up(const struct place *at, struct inode **out, struct stat *st)
{
	int rv;

	*out = NULL;
	rv = request_lookup(at, out);
	if (!rv)
		rv = inode_stat(*out, true, st);
	if (rv && *out)
		names_forget(*out);
	if (rv) {
		inode_put(*out);
		*out = NULL;
	}
	return rv;
}

static void lock_for_lookup(struct inode *directory, bool creates)
{
	struct process *p = process_self();
	const uint64_t began_at = sim_now();

	(creates ? inode_lock : inode_lock_shared)(directory);
	if (p)
		p->directory_wait_ns += sim_now() - began_at;
}

uint64_t sys_directory_wait_ns(void)
{
	return process_self()->directory_wait_ns;
}

static int resolve_once(const char *path, struct inode **out, struct stat *st)
{
	struct place at;
	int rv = place_of(path, &at);

	*out = NULL;
	if (rv)
		return rv;
	lock_for_lookup(at.parent, false);
	rv = look_up(&at, out, st);
	inode_unlock(at.parent);
	inode_put(at.parent);
	return rv;
}

/* Begins a call on a path. Gives a reference, or NULL. The kernel walks a path once more after ESTALE. */
static int resolve(const char *path, struct inode **out, struct stat *st)
{
	int rv;

	process_step(STEP_PLAIN);
	rv = resolve_once(path, out, st);
	return rv == -ESTALE ? resolve_once(path, out, st) : rv;
}

static int open_inode(struct inode *inode, int flags, struct open_file **out)
{
	const unsigned moves = inode->moves;
	int rv;

	if (!inode->file)
		return -EISDIR;
	if (!(flags & O_TRUNC))
		return request_open(inode, flags, moves, out);
	inode_lock(inode);
	rv = request_open(inode, flags, moves, out);
	if (!rv)
		inode_set_size(inode, 0);
	inode_unlock(inode);
	return rv;
}

/* A node that is removed revokes all handles. If that overtakes an exclusive open, the kernel's second try meets the caller's own
 * file, and gives EEXIST (docs/reference/consistency.md). The checkers get EIO instead, which tells them that the outcome is unknown.
 * `--set create-pause-ms=N` widens that window. */
static int create(const struct place *at, int flags, mode_t mode, struct open_file **out)
{
	const struct mount *m = at->parent->mount;
	const unsigned evictions_done = m->evictions_done;
	const uint64_t pause_ms = flags & O_EXCL ? sim_setting("create-pause-ms", 0) : 0;
	int rv = request_create(at, flags, mode, out);

	if (rv)
		return rv;
	if (pause_ms)
		sim_sleep(pause_ms * SIM_MS);
	rv = inode_stat((*out)->inode, true, &(struct stat){0});
	if (rv)
		file_put(*out);
	if (rv != -ESTALE || !(flags & O_EXCL) || m->evictions_queued == evictions_done)
		return rv;
	sim_count("known limit: an eviction overtook an exclusive open");
	return -EIO;
}

static int open_once(const char *path, int flags, mode_t mode, struct open_file **out)
{
	struct inode *inode;
	struct place at;
	struct stat st;
	int rv = place_of(path, &at);

	if (rv)
		return rv;
	lock_for_lookup(at.parent, flags & O_CREAT);
	rv = look_up(&at, &inode, &st);
	if (rv == -ENOENT && (flags & O_CREAT))
		rv = create(&at, flags, mode, out);
	inode_unlock(at.parent);
	inode_put(at.parent);
	if (inode && (flags & O_EXCL))
		rv = -EEXIST;
	else if (inode)
		rv = S_ISLNK(st.st_mode) ? -ELOOP : open_inode(inode, flags & ~O_CREAT, out);
	if (inode && rv == -ESTALE)
		names_forget(inode);
	inode_put(inode);
	return rv;
}

static int open_unnamed(const char *path, int flags, mode_t mode, struct open_file **out)
{
	struct inode *dir;
	int rv = directory_of(path, &dir);

	if (rv)
		return rv;
	rv = request_tmpfile(dir->mount, flags, mode, out);
	if (!rv && (rv = inode_stat((*out)->inode, true, &(struct stat){0})))
		file_put(*out);
	inode_put(dir);
	return rv;
}

int sys_open(const char *path, int flags, mode_t mode)
{
	struct open_file *f = NULL;
	int rv = -ESTALE;

	process_step(STEP_PLAIN);
	for (int tries = 0; tries < 2 && rv == -ESTALE; tries++)
		rv = (flags & O_TMPFILE) == O_TMPFILE ? open_unnamed(path, flags, mode, &f)
						      : open_once(path, flags, mode, &f);
	assert(rv || f);
	if (rv)
		sim_trace("open %s with %#o: %d", path, (unsigned)flags, rv);
	else
		sim_trace("open %s with %#o: inode %llu", path, (unsigned)flags,
			  (unsigned long long)f->inode->number);
	if (!rv)
		rv = fd_new(f);
	process_step(STEP_PLAIN);
	return rv;
}

/* Ends a call that resolve() began. */
static ssize_t put(struct inode *inode, ssize_t rv)
{
	inode_put(inode);
	return rv;
}

int sys_stat(const char *path, struct stat *st)
{
	struct inode *inode;
	const int rv = resolve(path, &inode, st);

	return put(inode, rv);
}

int sys_setattr(const char *path, const struct wrep_attr *attr)
{
	struct inode *inode;
	int rv = resolve(path, &inode, &(struct stat){0});

	rv = put(inode, rv ? rv : setattr_inode(inode, attr));
	sim_trace("setattr %s: %d", path, rv);
	return leave(rv);
}

static int chmod_once(const char *path, mode_t mode)
{
	const struct wrep_attr attr = {.valid = WREP_ATTR_MODE, .mode = mode};
	struct inode *inode;
	struct stat st;
	int rv = resolve_once(path, &inode, &st);

	if (!rv)
		rv = S_ISLNK(st.st_mode) ? -ENOENT : setattr_inode(inode, &attr);
	return put(inode, rv);
}

int sys_chmod(const char *path, mode_t mode)
{
	int rv;

	process_step(STEP_PLAIN);
	rv = chmod_once(path, mode);
	if (rv == -ESTALE)
		rv = chmod_once(path, mode);
	sim_trace("chmod %s: %d", path, rv);
	return leave(rv);
}

static int truncate_once(const char *path, uint64_t size)
{
	struct inode *inode;
	struct stat st;
	int rv = resolve_once(path, &inode, &st);

	if (!rv && S_ISLNK(st.st_mode))
		rv = -ENOENT;
	if (!rv)
		rv = inode->file ? truncate_inode(inode, NULL, size) : -EISDIR;
	return put(inode, rv);
}

int sys_truncate(const char *path, uint64_t size)
{
	int rv;

	process_step(STEP_PLAIN);
	rv = truncate_once(path, size);
	if (rv == -ESTALE)
		rv = truncate_once(path, size);
	sim_trace("truncate %s to %llu: %d", path, (unsigned long long)size, rv);
	return leave(rv);
}

int sys_readlink(const char *path, char target[WREP_LINK_MAX + 1])
{
	struct inode *inode;
	const int rv = resolve(path, &inode, &(struct stat){0});

	return put(inode, rv ? rv : request_readlink(inode, target));
}

int sys_setxattr(const char *path, const struct wrep_xattr_wish *wish)
{
	struct inode *inode;
	int rv = resolve(path, &inode, &(struct stat){0});

	if (!rv) {
		inode_lock(inode);
		rv = request_setxattr(inode, wish);
		inode_unlock(inode);
	}
	sim_trace("setxattr %s: %d", path, rv);
	return leave(put(inode, rv));
}

ssize_t sys_getxattr(const char *path, const char *name, char value[WREP_XATTR_ROOM])
{
	struct inode *inode;
	const int rv = resolve(path, &inode, &(struct stat){0});

	return put(inode, rv ? rv : request_getxattr(inode, name, value));
}

ssize_t sys_listxattr(const char *path, char names[WREP_XATTR_ROOM])
{
	return sys_getxattr(path, NULL, names);
}

int sys_committed(const char *path, struct wrep_committed *out)
{
	struct inode *inode;
	const int rv = resolve(path, &inode, &(struct stat){0});

	return put(inode, rv ? rv : request_committed(inode, out));
}

static int compare_names(const void *a, const void *b)
{
	return strcmp(a, b);
}

static int list_once(const char *path, struct listing *out)
{
	struct inode *dir;
	int rv = request_directory(process_self()->mount, path, &dir);

	if (rv == -ENOENT && !(rv = resolve_once(path, &dir, &(struct stat){0})) && dir->file)
		return put(dir, -ENOTDIR);
	if (rv)
		return rv;
	inode_lock_shared(dir);
	rv = request_list(dir, out);
	inode_unlock(dir);
	if (!rv)
		qsort(out->names, out->count, sizeof(out->names[0]), compare_names);
	return put(dir, rv);
}

int sys_list(const char *path, struct listing *out)
{
	int rv;

	process_step(STEP_PLAIN);
	rv = list_once(path, out);
	return rv == -ESTALE ? list_once(path, out) : rv;
}

/* ---- changes of names ---- */

enum name_change { UNLINK, RMDIR, MKDIR, MKFIFO, SYMLINK, LINK, STORE };

struct name_call {
	enum name_change change;
	const char *path;
	mode_t mode;
	const char *target;
	struct inode *linked;
	const void *content;
	size_t len;
};

static int remove_name(const struct place *at, struct inode *victim, bool is_rmdir)
{
	int rv;

	if (is_rmdir != !victim->file)
		return is_rmdir ? -ENOTDIR : -EISDIR;
	inode_lock(victim);
	rv = is_rmdir ? request_rmdir(at) : request_unlink(at);
	if (!rv)
		inode_forget_stat(victim);
	inode_unlock(victim);
	return rv;
}

/* As vfs_link(). */
static int link_inode(struct inode *inode, const struct place *at)
{
	int rv;

	if (!inode->file)
		return -EPERM;
	inode_lock(inode);
	rv = request_link(inode, at);
	inode_forget_stat(inode);
	inode_unlock(inode);
	return rv;
}

static int add_name(const struct place *at, const struct name_call *call)
{
	if (call->change == LINK)
		return link_inode(call->linked, at);
	if (call->change == STORE)
		return request_store(at, call->content, call->len);
	if (call->change == MKDIR)
		return request_mkdir(at, call->mode);
	return call->change == MKFIFO ? request_mkfifo(at) : request_symlink(at, call->target);
}

static int change_name_once(const struct name_call *call)
{
	static const char *const words[] = {"unlink",  "rmdir", "mkdir", "mkfifo",
					    "symlink", "link",	"store"};
	struct inode *inode;
	struct place at;
	int rv = place_of(call->path, &at);

	if (rv)
		return rv;
	inode_lock(at.parent);
	rv = look_up(&at, &inode, &(struct stat){0});
	if (call->change == UNLINK || call->change == RMDIR)
		rv = rv ? rv : remove_name(&at, inode, call->change == RMDIR);
	else
		rv = rv == -ENOENT ? add_name(&at, call) : rv ? rv : -EEXIST;
	inode_unlock(at.parent);
	inode_put(at.parent);
	sim_trace("%s %s: %d", words[call->change], call->path, rv);
	return put(inode, rv);
}

static int change_name(const struct name_call *call)
{
	int rv;

	process_step(STEP_DECISIVE);
	rv = change_name_once(call);
	return leave(rv == -ESTALE ? change_name_once(call) : rv);
}

int sys_unlink(const char *path)
{
	return change_name(&(struct name_call){.change = UNLINK, .path = path});
}

int sys_rmdir(const char *path)
{
	return change_name(&(struct name_call){.change = RMDIR, .path = path});
}

int sys_mkdir(const char *path, mode_t mode)
{
	return change_name(&(struct name_call){.change = MKDIR, .path = path, .mode = mode});
}

int sys_mkfifo(const char *path)
{
	return change_name(&(struct name_call){.change = MKFIFO, .path = path});
}

int sys_symlink(const char *target, const char *path)
{
	return change_name(&(struct name_call){.change = SYMLINK, .path = path, .target = target});
}

int sys_store(const char *path, const void *content, size_t len)
{
	return change_name(
		&(struct name_call){.change = STORE, .path = path, .content = content, .len = len});
}

static int link_once(const char *from, const char *to)
{
	struct name_call call = {.change = LINK, .path = to};
	int rv = resolve_once(from, &call.linked, &(struct stat){0});

	if (!rv && (rv = change_name_once(&call)) == -ESTALE)
		names_forget(call.linked);
	return put(call.linked, rv);
}

int sys_link(const char *from, const char *to)
{
	int rv;

	process_step(STEP_DECISIVE);
	rv = link_once(from, to);
	return leave(rv == -ESTALE ? link_once(from, to) : rv);
}

int sys_linkat(int fd, const char *to)
{
	struct inode *inode = enter(fd, STEP_PLAIN)->inode;

	return change_name(&(struct name_call){.change = LINK, .path = to, .linked = inode});
}

/* As vfs_rename(): a directory before a file, and otherwise by number. `b` may be NULL, or `a`. */
static void lock_two(struct inode *a, struct inode *b)
{
	const bool b_is_first = a && b && (!a->file != !b->file ? !b->file : b->number < a->number);

	if (b_is_first)
		inode_lock(b);
	if (a)
		inode_lock(a);
	if (b && b != a && !b_is_first)
		inode_lock(b);
}

static void unlock_two(struct inode *a, struct inode *b)
{
	if (a)
		inode_unlock(a);
	if (b && b != a)
		inode_unlock(b);
}

/* vfs_rename()'s own checks. `victim` may be NULL. */
static int rename_refusal(const struct inode *moved, const struct inode *victim, unsigned flags)
{
	if (!victim)
		return flags & RENAME_EXCHANGE ? -ENOENT : 0;
	if (flags & RENAME_NOREPLACE)
		return -EEXIST;
	if (flags & RENAME_EXCHANGE)
		return 0;
	if (!moved->file != !victim->file)
		return moved->file ? -EISDIR : -ENOTDIR;
	return 0;
}

/* Does `upper` contain the directory `lower` now, at any depth? The paths of a call do not tell: a rename may have moved either. */
static bool is_above(const struct inode *upper, const struct inode *lower)
{
	if (!upper || upper->file || !lower->dir)
		return false;
	if (!upper->dir)
		return true;
	const char *prefix = wrep_dir_path(upper->dir), *path = wrep_dir_path(lower->dir);

	return !strncmp(prefix, path, strlen(prefix)) && path[strlen(prefix)] == '/';
}

/* Both directories are locked. */
static int rename_locked(const struct place *from, const struct place *to, unsigned flags)
{
	struct inode *moved, *victim = NULL;
	struct stat st;
	int rv = look_up(from, &moved, &st);

	if (rv)
		return rv;
	rv = look_up(to, &victim, &st);
	if (!rv || rv == -ENOENT)
		rv = rename_refusal(moved, victim, flags);
	if (!rv && moved == to->parent)
		rv = -EINVAL;
	if (!rv && victim == from->parent)
		rv = flags & RENAME_EXCHANGE ? -EINVAL : -ENOTEMPTY;
	/* One inode under two names reaches the daemon too: see fusefs/ops/lookup.h. */
	if (!rv &&
	    (moved != victim || from->parent != to->parent || strcmp(from->name, to->name) != 0)) {
		const bool stays = from->parent == to->parent;
		/* Within one directory, Linux locks a subdirectory only if it is replaced. */
		struct inode *first = stays && moved && !moved->file ? NULL : moved;
		struct inode *second =
			stays && victim && !victim->file && flags & RENAME_EXCHANGE ? NULL : victim;

		/* No ancestor is locked after its descendant. The daemon refuses these renames. */
		first = is_above(first, to->parent) ? NULL : first;
		second = is_above(second, from->parent) ? NULL : second;
		lock_two(first, second);
		rv = request_rename(from, to, flags);
		inode_forget_stat(moved);
		if (victim)
			inode_forget_stat(victim);
		unlock_two(first, second);
	}
	inode_put(victim);
	return put(moved, rv);
}

/* As lock_rename(): one rename between directories at a time, and the ancestor first. */
static void lock_parents(struct inode *from, struct inode *to)
{
	struct mount *m = from->mount;

	if (from == to) {
		inode_lock(from);
		return;
	}
	while (m->moves_a_name)
		sim_wait(&m->moves_a_name, SIM_NEVER);
	m->moves_a_name = true;
	const bool to_is_above = is_above(to, from);

	inode_lock(to_is_above ? to : from);
	inode_lock(to_is_above ? from : to);
}

static void unlock_parents(struct inode *from, struct inode *to)
{
	unlock_two(from, to);
	if (from == to)
		return;
	from->mount->moves_a_name = false;
	sim_wake(&from->mount->moves_a_name);
}

static int rename_once(const char *from_path, const char *to_path, unsigned flags)
{
	struct place from, to;
	int rv = place_of(from_path, &from);

	if (rv)
		return rv;
	rv = place_of(to_path, &to);
	if (!rv) {
		lock_parents(from.parent, to.parent);
		rv = rename_locked(&from, &to, flags);
		unlock_parents(from.parent, to.parent);
		inode_put(to.parent);
	}
	sim_trace("rename %s to %s: %d", from_path, to_path, rv);
	return put(from.parent, rv);
}

int sys_rename(const char *from, const char *to, unsigned flags)
{
	int rv;

	process_step(STEP_DECISIVE);
	rv = rename_once(from, to, flags);
	return leave(rv == -ESTALE ? rename_once(from, to, flags) : rv);
}
