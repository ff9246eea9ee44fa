/* Processes on a simulated node, and their system calls on its mount.
 *
 * Paths are relative to the mount. Each call returns its result or -errno, and is made by a thread of a process. A call may
 * never return: the process can be killed at its beginning or end, and the node can crash at any time.
 */
#ifndef TESTS_SIM_CLIENTS_SYS_H
#define TESTS_SIM_CLIENTS_SYS_H

#include "world/world.h"

#define PATH_BYTES 96
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define ONE_OF(array) ((array)[sim_below(COUNT_OF(array))])

/* ---- processes ---- */

struct process; /* stays valid after its end */

enum lock_style {
	LOCKS_POSIX,
	LOCKS_OFD,    /* its SQLite uses F_OFD_SETLK */
	LOCKS_HIDDEN, /* POSIX locks, in a pid namespace that the daemon cannot see */
};

struct program {
	const char *name;
	void (*run)(void *arg);
	void *arg;
	enum lock_style locks;
	bool spared; /* no random kill or stall hits it */
};

/* Chooses how often this seed kills and stalls processes, and upsets their nodes. */
void processes_begin(void);

/* Runs `program` on `node`, and waits until it has exited, was killed, or its node has crashed. Returns true if it exited.
 * Returns false at once if the node has no mount. */
bool process_run(struct sim_node *node, const struct program *program);

struct process *process_self(void); /* NULL in a thread of the daemon */
bool process_is_killed(const struct process *p);
struct sim_node *process_node(void);
enum lock_style process_locks(void);
bool process_locks_are_unseen(void); /* they are hidden, and its daemon cannot trace them */
bool process_is_running(const struct process *p); /* it has neither ended nor been killed */
bool process_has_ended(const struct process *p);  /* none of its calls is under way */
/* A number that no other process has, and one for the calling thread's own use. */
pid_t process_id(void);
uint64_t *thread_word(void);

/* Another thread of the calling process, which exits after its last thread. */
void thread_start(void (*run)(void *arg), void *arg);
bool process_has_had_threads(void); /* has it called thread_start()? */
/* SIGKILL for the calling process. */
_Noreturn void process_die(void);
/* While `defers`, a random kill stays pending, as a blocked signal does. */
void process_defer_kill(bool defers);
/* Bracket a transaction without a journal. The daemon keeps a killed writer's pages, as a local disk does, if they may hold a
 * commit (txn/fate.h). So a random kill stays pending if the transaction `follows_commits` whose end the daemon may not have seen,
 * or once it has stalled. */
void process_begin_unjournaled(bool follows_commits);
void process_end_unjournaled(void);
bool process_unlocks_are_told(void); /* its daemon learns of each lock call */
/* Sleeps; a kill ends the sleep and the thread. */
void process_sleep(uint64_t ns);
/* A mutex between the threads of one process. `*held` is false at first. */
void process_lock(bool *held);
void process_unlock(bool *held);
/* The calling process's mutex for SQLite's list of inodes. */
bool *process_vfs_mutex(void);

/* ---- descriptors ---- */

#define SYS_FD_FIRST 1000000

int sys_open(const char *path, int flags, mode_t mode);
int sys_close(int fd);
bool sys_is_being_cut(int fd); /* is another program in truncate(2) of this file? */
uint64_t sys_file_id(int fd);  /* no system call: its ID in the Raft log, or 0 */
int sys_dup(int fd);
ssize_t sys_pread(int fd, void *buf, size_t len, uint64_t off);
ssize_t sys_pwrite(int fd, const void *buf, size_t len, uint64_t off);
/* No system call: waits up to `ns` until a write to the file is in the page cache. Returns the offset of the last such write. */
uint64_t sys_await_write(int fd, uint64_t ns);
int sys_ftruncate(int fd, uint64_t size);
int sys_fsync(int fd);
int sys_fstat(int fd, struct stat *st);
int sys_fsetattr(int fd, const struct wrep_attr *attr);
/* `command`: F_GETLK, F_SETLK, F_SETLKW, or one of their OFD forms. */
int sys_lock(int fd, int command, struct flock *lock);
int sys_flock(int fd, int operation);
/* A shared mapping of a -shm, as mmap(2) returns it. */
void *sys_map(int fd, size_t len, uint64_t off);

/* ---- names ---- */

int sys_stat(const char *path, struct stat *st); /* does not follow a link */
int sys_setattr(const char *path, const struct wrep_attr *attr);
int sys_chmod(const char *path, mode_t mode); /* every link dangles */
int sys_truncate(const char *path, uint64_t size);
int sys_unlink(const char *path);
int sys_rename(const char *from, const char *to, unsigned flags);
int sys_link(const char *from, const char *to);
int sys_linkat(int fd, const char *to);
int sys_mkdir(const char *path, mode_t mode);
int sys_rmdir(const char *path);
int sys_mkfifo(const char *path);
int sys_symlink(const char *target, const char *path);
/* No system call: creates a complete file with mode 0640, as `import` has the daemon do. */
int sys_store(const char *path, const void *content, size_t len);
int sys_readlink(const char *path, char target[WREP_LINK_MAX + 1]);
int sys_setxattr(const char *path, const struct wrep_xattr_wish *wish);
ssize_t sys_getxattr(const char *path, const char *name, char value[WREP_XATTR_ROOM]);
ssize_t sys_listxattr(const char *path, char names[WREP_XATTR_ROOM]);

#define LISTING_MAX 256
struct listing {
	unsigned count;
	char names[LISTING_MAX][PATH_BYTES]; /* sorted */
};
int sys_list(const char *path, struct listing *out); /* "": the top */

/* The version of a replicated file. -ENODATA: the file is this node's alone. */
int sys_committed(const char *path, struct wrep_committed *out);

/* ---- the control socket ---- */

/* For how long the calling process's lookups and opens have waited for the lock of a directory, in all. Does not switch. */
uint64_t sys_directory_wait_ns(void);
/* Makes the applier stand still for `ms`, once it has done what is queued. Returns at once. */
void sys_stall_applier(unsigned ms);
/* For how long that has held any node but `ignored` since `since`, by sim_now(). Does not switch. */
uint64_t sys_stalled_ns(uint64_t since, const struct sim_node *ignored);
/* Waits until the node's files show every entry that was delivered before the call. 0, or -EBUSY after `patience_ms`. */
int sys_await_applier(unsigned patience_ms);
/* Asks everything that `dqlitefs status` and `import` ask. Returns how many databases lag behind the log. */
int sys_status(void);

#endif
