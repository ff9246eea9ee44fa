/* SQLite's own unix VFS, with its system calls replaced by those of sys.h. The applications therefore make the calls of a
 * real SQLite, in their order.
 *
 * That VFS keeps one list of inodes for a process, by which connections share their locks and their wal-index. Here all
 * processes share that list. Each process sees another device number, so that its entries are its own, and has its own mutex for
 * the list. A driver with OFD locks shares nothing between connections, so each of those sees another device number.
 */
#include "clients/sqlite_os.h"

#include <errno.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "clients/history.h"
#include "clients/reordering.h"
#include "clients/sys.h"

/* The world's fsync() calls this for a descriptor of an application. */
int clients_sync(int fd);

int clients_sync(int fd)
{
	const int rv = reordering_flush(fd);

	return rv ? rv : sys_fsync(fd);
}

/* ---- shared locks ---- */

/* Connections of one process share a read lock without a system call. The daemon then learns nothing of the later ones
 * (docs/reference/consistency.md). So this keeps the calls of such processes that have begun a read. */

#define PENDING_BYTE 0x40000000
#define SHM_FIRST_READ_BYTE 123
#define SHM_LAST_READ_BYTE 127

/* A descriptor that was opened, or a read lock that was granted. */
struct event {
	struct event *earlier;
	pid_t process;
	int fd;
	const void *thread;
	char path[PATH_BYTES]; /* of the database */
	bool is_shm;
	uint64_t called_at, granted_at;
};

static struct event *opens, *read_locks; /* the newest first */

static bool may_share_locks(void)
{
	return process_has_had_threads() && process_locks() != LOCKS_OFD;
}

static void note_open(int fd, const char *path)
{
	const size_t len = strlen(path), suffix = strlen("-shm");
	struct event *e = sim_alloc(sizeof(*e));

	*e = (struct event){.earlier = opens, .process = process_id(), .fd = fd};
	e->is_shm = len > suffix && !strcmp(path + len - suffix, "-shm");
	snprintf(e->path, sizeof(e->path), "%.*s", (int)(e->is_shm ? len - suffix : len), path);
	opens = e;
}

static void note_read_lock(int fd, off_t byte, uint64_t called_at)
{
	const struct event *open = opens;
	struct event *e;

	while (open && (open->process != process_id() || open->fd != fd))
		open = open->earlier;
	if (!open || (open->is_shm ? byte < SHM_FIRST_READ_BYTE || byte > SHM_LAST_READ_BYTE
				   : byte != PENDING_BYTE))
		return;
	e = sim_alloc(sizeof(*e));
	*e = *open;
	e->earlier = read_locks;
	e->thread = thread_word();
	e->called_at = called_at;
	e->granted_at = history_now();
	read_locks = e;
}

uint64_t sqlite_os_locked_at(const char *path, uint64_t began_at)
{
	for (const struct event *e = may_share_locks() ? read_locks : NULL; e; e = e->earlier) {
		if (e->process != process_id() || strcmp(e->path, path))
			continue;
		/* In WAL mode only strict reads with cluster locks rely on the lock, and only if the veil is late. */
		if (e->is_shm && !(sim_has_strict_reads() && sim_has_cluster_locks() &&
				   sim_node_disk_has_hung(process_node())))
			break;
		/* A -shm has several read locks. Another thread's newer one may have come after this read. */
		if (!e->is_shm || e->thread == thread_word() || e->granted_at < began_at)
			return e->called_at < began_at ? e->called_at : began_at;
	}
	return began_at;
}

/* ---- system calls ---- */

static ssize_t as_libc(ssize_t rv)
{
	if (rv >= 0)
		return rv;
	errno = (int)-rv;
	return -1;
}

void sqlite_os_begin_open(void)
{
	static uint64_t last_device = UINT32_MAX;

	*thread_word() = process_locks() == LOCKS_OFD ? ++last_device : (uint64_t)process_id();
}

static int with_device(int rv, struct stat *st)
{
	st->st_dev = *thread_word();
	return (int)as_libc(rv);
}

static int os_open(const char *path, int flags, int mode)
{
	const int fd = sys_open(path + 1, flags, (mode_t)mode);

	if (fd >= 0 && may_share_locks())
		note_open(fd, path + 1);
	if (fd >= 0)
		reordering_open(fd, path);
	return (int)as_libc(fd);
}

static int os_close(int fd)
{
	reordering_close(fd);
	return (int)as_libc(sys_close(fd));
}

static int os_stat(const char *path, struct stat *st)
{
	return with_device(sys_stat(path + 1, st), st);
}

static int os_access(const char *path, int mode)
{
	return os_stat(path, &(struct stat){0});
}

/* SQLite looks for symbolic links in a path. The applications use none. */
static int os_lstat(const char *path, struct stat *st)
{
	*st = (struct stat){.st_mode = S_IFREG};
	return 0;
}

static int os_fstat(int fd, struct stat *st)
{
	return with_device(sys_fstat(fd, st), st);
}

static int os_ftruncate(int fd, off_t size)
{
	const int rv = reordering_flush(fd);

	return (int)as_libc(rv ? rv : sys_ftruncate(fd, (uint64_t)size));
}

static int os_fcntl(int fd, int command, ...)
{
	const uint64_t called_at = history_now();
	struct flock *lock;
	va_list args;
	int rv;

	if (command != F_SETLK && command != F_GETLK)
		return 0;
	reordering_lock();
	va_start(args, command);
	lock = va_arg(args, struct flock *);
	va_end(args);
	if (process_locks() == LOCKS_OFD)
		command = command == F_SETLK ? F_OFD_SETLK : F_OFD_GETLK;
	rv = sys_lock(fd, command, lock);
	if (!rv && command == F_SETLK && lock->l_type == F_RDLCK && may_share_locks())
		note_read_lock(fd, lock->l_start, called_at);
	return (int)as_libc(rv);
}

/* During truncate(2) the kernel keeps an outdated size, and SQLite may report damage (docs/reference/sqlite.md). Here it gets a plain
 * error instead. */
static ssize_t os_pread(int fd, void *buf, size_t len, off_t off)
{
	const int error = reordering_read(fd, len, (uint64_t)off);
	const bool was_being_cut = sys_is_being_cut(fd);
	const ssize_t rv = error ? error : sys_pread(fd, buf, len, (uint64_t)off);

	return as_libc(was_being_cut || sys_is_being_cut(fd) ? -ESTALE : rv);
}

static ssize_t os_pwrite(int fd, const void *buf, size_t len, off_t off)
{
	return as_libc(reordering_write(fd, buf, len, (uint64_t)off));
}

static int os_fchmod(int fd, mode_t mode)
{
	return (int)as_libc(
		sys_fsetattr(fd, &(struct wrep_attr){.valid = WREP_ATTR_MODE, .mode = mode}));
}

static int os_fchown(int fd, uid_t uid, gid_t gid)
{
	const struct wrep_attr attr = {.valid = WREP_ATTR_UID | WREP_ATTR_GID,
				       .uid = uid,
				       .gid = gid};

	return (int)as_libc(sys_fsetattr(fd, &attr));
}

/* A third of the processes are root's, for which SQLite sets the owner of each side file. */
static uid_t os_geteuid(void)
{
	return (uid_t)process_id() % 3;
}

static int os_unlink(const char *path)
{
	return (int)as_libc(sys_unlink(path + 1));
}

/* Syncing a directory never reaches walrepl. SQLite skips it after this result. */
static int os_open_directory(const char *path, int *fd)
{
	*fd = -1;
	return SQLITE_CANTOPEN;
}

static void *os_mmap(void *address, size_t len, int protection, int flags, int fd, off_t off)
{
	return sys_map(fd, len, (uint64_t)off);
}

static int os_getpagesize(void)
{
	return 4096;
}

static void replace_system_calls(sqlite3_vfs *vfs)
{
	static const struct {
		const char *name;
		sqlite3_syscall_ptr call;
	} calls[] = {
		{"open", (sqlite3_syscall_ptr)os_open},
		{"close", (sqlite3_syscall_ptr)os_close},
		{"access", (sqlite3_syscall_ptr)os_access},
		{"stat", (sqlite3_syscall_ptr)os_stat},
		{"lstat", (sqlite3_syscall_ptr)os_lstat},
		{"fstat", (sqlite3_syscall_ptr)os_fstat},
		{"ftruncate", (sqlite3_syscall_ptr)os_ftruncate},
		{"fcntl", (sqlite3_syscall_ptr)os_fcntl},
		{"pread", (sqlite3_syscall_ptr)os_pread},
		{"pwrite", (sqlite3_syscall_ptr)os_pwrite},
		{"fchmod", (sqlite3_syscall_ptr)os_fchmod},
		{"fchown", (sqlite3_syscall_ptr)os_fchown},
		{"geteuid", (sqlite3_syscall_ptr)os_geteuid},
		{"unlink", (sqlite3_syscall_ptr)os_unlink},
		{"openDirectory", (sqlite3_syscall_ptr)os_open_directory},
		{"mmap", (sqlite3_syscall_ptr)os_mmap},
		{"getpagesize", (sqlite3_syscall_ptr)os_getpagesize},
	};

	for (size_t i = 0; i < COUNT_OF(calls); i++)
		if (vfs->xSetSystemCall(vfs, calls[i].name, calls[i].call))
			sim_finding("SQLite does not know the system call %s", calls[i].name);
}

static int os_randomness(sqlite3_vfs *vfs, int len, char *out)
{
	for (int i = 0; i < len; i++)
		out[i] = (char)sim_random();
	return len;
}

static int os_sleep(sqlite3_vfs *vfs, int microseconds)
{
	process_sleep((uint64_t)microseconds * SIM_US);
	return microseconds;
}

/* ---- mutexes ---- */

/* Only the unix VFS holds a mutex across a system call. The other static mutexes are never contended between fibers. */
struct sqlite3_mutex {
	int kind;
	bool held;
};

static int mutex_nothing(void)
{
	return SQLITE_OK;
}

static sqlite3_mutex *mutex_alloc(int kind)
{
	static sqlite3_mutex statics[SQLITE_MUTEX_STATIC_VFS3 + 1];
	sqlite3_mutex *mutex =
		kind > SQLITE_MUTEX_RECURSIVE ? &statics[kind] : sim_alloc(sizeof(*mutex));

	mutex->kind = kind;
	return mutex;
}

static void mutex_free(sqlite3_mutex *mutex)
{
	free(mutex);
}

static bool *mutex_flag(sqlite3_mutex *mutex)
{
	if (mutex->kind != SQLITE_MUTEX_FAST && mutex->kind != SQLITE_MUTEX_STATIC_VFS1)
		return NULL;
	if (!process_self())
		return NULL;
	return mutex->kind == SQLITE_MUTEX_FAST ? &mutex->held : process_vfs_mutex();
}

static void mutex_enter(sqlite3_mutex *mutex)
{
	bool *held = mutex_flag(mutex);

	if (held)
		process_lock(held);
}

static int mutex_try(sqlite3_mutex *mutex)
{
	mutex_enter(mutex);
	return SQLITE_OK;
}

static void mutex_leave(sqlite3_mutex *mutex)
{
	bool *held = mutex_flag(mutex);

	if (held)
		process_unlock(held);
}

void sqlite_os_init(void)
{
	static sqlite3_mutex_methods mutexes = {
		.xMutexInit = mutex_nothing,
		.xMutexEnd = mutex_nothing,
		.xMutexAlloc = mutex_alloc,
		.xMutexFree = mutex_free,
		.xMutexEnter = mutex_enter,
		.xMutexTry = mutex_try,
		.xMutexLeave = mutex_leave,
	};
	sqlite3_vfs *vfs;

	if (sqlite3_config(SQLITE_CONFIG_MUTEX, &mutexes) || sqlite3_initialize())
		sim_finding("SQLite cannot be initialized");
	vfs = sqlite3_vfs_find("unix");
	replace_system_calls(vfs);
	vfs->xRandomness = os_randomness;
	vfs->xSleep = os_sleep;
}
