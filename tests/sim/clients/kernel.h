/* The stand-in for the kernel and for fusefs, which sits between sys.h and walrepl.h.
 *
 *	process.c    processes, threads, kills and stalls
 *	syscalls.c   descriptors and paths; the locks that the kernel holds around each request
 *	cache.c      inodes, their attributes and their pages
 *	names.c      the names that the kernel keeps
 *	locks.c      POSIX and OFD locks, and their tracing
 *	requests.c   FUSE requests, answered by walrepl   \
 *	control.c    requests on the control socket        | only these pass requests to walrepl
 *	strict.c     what waits with --reads=strict        |
 *	host.c       struct wrep_host                     /
 *
 * It follows Linux's fs/fuse without a writeback cache, and with explicit invalidation. It differs in these points:
 *  - The kernel keeps names only in watched directories, and none of a database. The lookup of a database that is never
 *    replaced does not catch up.
 *  - A request runs in the fiber of its caller.
 *  - Without delegations, a request that needs leadership fails with EROFS. fusefs would ask for leadership, or provide a
 *    placeholder.
 *  - Only a -shm can be mapped. Its backing file stands for the kernel's cache of it.
 */
#ifndef TESTS_SIM_CLIENTS_KERNEL_H
#define TESTS_SIM_CLIENTS_KERNEL_H

#include <pthread.h>
#include <sys/queue.h>
#include "clients/sys.h"
#include "core/refill.h"
#include "locks.h"

#define PROCESS_FDS 64
#define DAEMON_PID 2
#define PAGE_BYTES ((size_t)4096)

struct page;

struct byte_lock {
	LIST_ENTRY(byte_lock) link;
	const void *owner; /* a process, or an open file for an OFD lock */
	pid_t pid;	   /* -1: an OFD lock; 0: of a hidden process */
	bool is_write;
	uint64_t first, last;
};

struct inode {
	TAILQ_ENTRY(inode) link;
	struct mount *mount;
	uint64_t number;
	unsigned refs;
	/* A reference to one of them; to neither for the top directory. */
	struct wrep_file *file;
	struct wrep_dir *dir;
	bool is_shm;
	bool is_kept;	/* it stays cached without references */
	unsigned moves; /* how often another node has renamed it while this one was stale */

	int users;		  /* i_rwsem: the number of readers, or -1 */
	unsigned waiting_writers; /* new readers wait behind them */

	struct stat st;
	bool st_is_valid;
	bool size_is_unstable; /* a write or truncation that changes the size is under way */
	bool is_cut_by_name;   /* that is a call of truncate(2) */
	uint64_t taken_end;    /* of that write's bytes that the daemon takes without a wait */
	uint64_t st_version;
	bool was_lengthened; /* by the daemon, after the last write */

	struct page **pages;
	size_t page_slots;
	unsigned drops; /* calls of inode_drop() */
	struct fsd_refill refill;
	uint64_t written_at;   /* the offset of the last cached write */
	bool is_write_awaited; /* see sys_await_write() */

	LIST_HEAD(, byte_lock) locks;
};

/* An open file description. */
struct open_file {
	TAILQ_ENTRY(open_file) link; /* in `own_files` or `closed_files` */
	struct inode *inode;	     /* a reference; NULL once the mount has ended */
	struct wrep_handle handle;   /* has the flags of open(2) */
	unsigned refs;
	bool is_own;	     /* the daemon's */
	bool reads_directly; /* past the page cache */
	uint64_t owner;	     /* of its OFD locks, in requests; 0: it has made no such call */
};

struct process {
	LIST_ENTRY(process) link;
	struct mount *mount;
	struct program program;
	pid_t pid;
	unsigned threads;
	bool is_killed, has_ended, has_had_threads;
	bool defers_kill, has_pending_kill;
	bool would_tear;			    /* see process_begin_unjournaled() */
	unsigned unjournaled_writers;		    /* its threads that are in such a transaction */
	uint64_t directory_wait_ns;		    /* see sys_directory_wait_ns() */
	unsigned kill_odds, stall_odds, upset_odds; /* one step in so many; 0: none */
	bool vfs_mutex;
	struct open_file *fds[PROCESS_FDS];
};

struct traced_call {
	STAILQ_ENTRY(traced_call) link;
	struct wrep_lock_call call;
};

enum mount_state { MOUNT_STARTING, MOUNT_SERVING, MOUNT_STOPPING, MOUNT_GONE };

/* One life of a node's daemon. It stays valid afterwards. */
struct mount {
	bool moves_a_name; /* s_vfs_rename_mutex */
	struct sim_node *node;
	struct wrep *wrep;
	enum mount_state state;
	unsigned changing; /* requests in a handler that may change something */
	/* The applier's jobs that revoke all handles. */
	unsigned evictions_queued, evictions_done;

	struct inode top;
	TAILQ_HEAD(, inode) inodes; /* least recently used first */
	uint64_t last_number, st_version;

	LIST_HEAD(, process) processes;
	TAILQ_HEAD(, open_file) own_files;
	TAILQ_HEAD(, open_file) closed_files; /* their RELEASE is under way */

	bool caches_appends; /* as before Linux 6.6 */
	unsigned drop_odds; /* pages leave the cache at one in so many reads and writes; 0: never */
	bool can_trace, traces;
	uint64_t traced_byte;
	STAILQ_HEAD(, traced_call) traced;
	pthread_mutex_t trace_reader;

	bool keeps_names;
	unsigned quiet_ms; /* --name-cache */
	uint64_t recalls;
	uint64_t leased_until_ns; /* with strict reads, kept names are used until then */
	LIST_HEAD(, kept_name) names;

	uint64_t spare_owner; /* of the open file that was freed last; or 0 */
};

/* ---- process.c ---- */

/* How likely a process is to stall or die at a step. */
enum step { STEP_PLAIN, STEP_DECISIVE };
/* The edge of a system call: other fibers may run, and the process may stall or die. */
void process_step(enum step step);
/* The thread that the daemon is told of; 0 for a hidden process. */
pid_t process_visible_tid(void);
/* The live process that has, or had, this thread; or NULL. */
struct process *process_find(struct mount *m, pid_t tid);
enum wrep_fate process_fate(pid_t pid);
void processes_kill(struct mount *m); /* after wrep_stop(); waits for their end */
void processes_vanish(struct mount *m);

/* ---- syscalls.c ---- */

/* Closes all descriptors of a process that exits. */
void files_close_all(struct process *p);
/* These serve sys.h and the daemon's own descriptors. */
struct open_file *file_new(int flags);
/* Ends an open that returned `rv`. With 0 it takes the reference to `inode`, and sets `*out`; otherwise it frees `f`. */
int file_opened(struct open_file *f, struct inode *inode, int rv, struct open_file **out);
void file_put(struct open_file *f);
ssize_t file_pread(struct open_file *f, void *buf, size_t len, uint64_t off);
ssize_t file_pwrite(struct open_file *f, const void *buf, size_t len, uint64_t off);
int file_truncate(struct open_file *f, uint64_t size);
/* The fiber that sends RELEASE requests; `mount` is a struct mount. */
void files_release(void *mount);

/* ---- cache.c ---- */

struct inode *inode_find(struct mount *m, uint64_t number); /* no reference; or NULL */
struct inode *inode_new(struct mount *m, uint64_t number);
struct inode *inode_get(struct inode *inode);
void inode_put(struct inode *inode); /* NULL: nothing */
void inodes_drop(struct mount *m);

void inode_lock(struct inode *inode);
void inode_lock_shared(struct inode *inode);
void inode_unlock(struct inode *inode);

/* Asks the daemon for the attributes, unless they are cached and `force` is false. */
int inode_stat(struct inode *inode, bool force, struct stat *st);
void inode_forget_stat(struct inode *inode);
/* The daemon has accepted a truncation. */
void inode_set_size(struct inode *inode, uint64_t size);
/* As wrep_host's invalidate. */
void inode_invalidate(struct inode *inode, uint64_t off, uint64_t len);
/* The same for all pages, without waiting for those that are locked: see fusefs/core/cache.c. */
void inode_drop(struct inode *inode);

ssize_t cache_read(struct open_file *f, void *buf, size_t len, uint64_t off);
ssize_t cache_write(struct open_file *f, const void *buf, size_t len,
		    uint64_t off); /* inode locked */

/* ---- locks.c ---- */

/* fcntl(2) with F_SETLK, F_GETLK or their OFD forms, and with F_SETLKW or F_OFD_SETLKW. */
int lock_call(struct open_file *f, int command, struct flock *lock);
void locks_drop(struct inode *inode, const void *owner);

/* ---- requests.c: each returns 0 or -errno, once the daemon has answered ---- */

/* A name in a directory. */
struct place {
	struct inode *parent;
	const char *name;
};

uint64_t request_number(struct mount *m, struct wrep_file *file);
/* These four give a reference. */
int request_directory(struct mount *m, const char *path, struct inode **out);
int request_lookup(const struct place *at, struct inode **out);
int request_create(const struct place *at, int flags, mode_t mode, struct open_file **out);
int request_tmpfile(struct mount *m, int flags, mode_t mode, struct open_file **out);
void request_forget(struct inode *inode);

/* `moves`: the inode's, when its name was looked up. */
int request_open(struct inode *inode, int flags, unsigned moves, struct open_file **out);
/* As wrep_host's mounted_open. */
int request_open_own(struct mount *m, const char *name, int flags, struct open_file **out);
int request_flush(struct open_file *f);
int request_sync(struct open_file *f);
void request_release(struct open_file *f);
int request_flock(struct open_file *f, int operation);
/* With --locks=cluster. The caller has set the command, the owner's ID and the lock. */
int request_lock(struct open_file *f, struct wrep_lock_request *call);
/* As wrep_wait_fresh(). Unless `if_stale` is WREP_AGAIN, it is the result in place of a wait. */
int request_fresh(struct mount *m, int if_stale);
int request_fresh_to_lock(struct mount *m, int if_stale); /* the same for F_SETLK */
/* These three give up silently. */
void request_catch_up(struct mount *m, const char *path);
void request_catch_up_file(struct inode *inode);
void request_catch_up_open_file(struct inode *inode);

int request_admit_fstat(struct inode *inode);
/* `*is_cacheable`: the kernel may keep the answer. */
void request_await_writer(struct inode *inode);
int request_getattr(struct inode *inode, struct stat *st, bool *is_cacheable);
int request_setattr(struct inode *inode, const struct wrep_attr *attr);
int request_truncate(struct inode *inode, struct open_file *f, uint64_t size); /* `f` may be NULL */

struct write_request {
	const void *buf;
	size_t len;
	uint64_t off;
	bool is_cached;
	/* Results, as in struct wrep_op. */
	uint64_t longer;
	struct wrep_spoiled spoiled;
	bool forget_file, hides_growth;
};
ssize_t request_read(struct open_file *f, void *buf, size_t len, uint64_t off);
int request_write(struct open_file *f, struct write_request *w);
void request_show_growth(struct open_file *f);
int request_backing_fd(struct open_file *f); /* of a -shm */

int request_unlink(const struct place *at);
int request_rename(const struct place *from, const struct place *to, unsigned flags);
int request_link(struct inode *inode, const struct place *to);
int request_mkdir(const struct place *at, mode_t mode);
int request_rmdir(const struct place *at);
int request_store(const struct place *at, const void *content, size_t len);
int request_mkfifo(const struct place *at);
int request_symlink(const struct place *at, const char *target);
int request_readlink(struct inode *inode, char target[WREP_LINK_MAX + 1]);
int request_list(struct inode *dir, struct listing *out);
int request_setxattr(struct inode *inode, const struct wrep_xattr_wish *wish);
/* `name` NULL: the list of names. */
ssize_t request_getxattr(struct inode *inode, const char *name, char value[WREP_XATTR_ROOM]);
int request_committed(struct inode *inode, struct wrep_committed *out);

/* ---- names.c ---- */

/* Was a directory watched when a lookup began? */
struct look {
	bool is_watched, is_cached;
	uint64_t recalls;
};
struct look names_look(struct inode *directory);
/* Are all directories above `path` watched? */
bool names_lead_through_watches(struct mount *m, const char *path);
/* A lookup has found `inode` at `path`, or with NULL nothing. */
void names_keep(const struct place *at, const struct look *look, const char *path,
		struct inode *inode);
/* As request_lookup(); -EAGAIN: the daemon has to be asked. */
int names_find(const struct place *at, struct inode **out);
void names_forget(const struct inode *inode); /* after ESTALE */
/* As wrep_host's recall, and the fiber that completes it. */
bool names_recall(void *mount, unsigned slot, uint64_t hash, bool is_urgent);
void names_expire(void *mount);
void names_drop(struct mount *m);

/* ---- strict.c: each returns 0 if the request may reach its handler, or -errno ---- */

int strict_admit_name(struct mount *m, const char *path);
int strict_admit_listing(struct mount *m);
int strict_admit_open(struct inode *inode);
int strict_admit_read(struct inode *inode); /* of attributes, or of bytes past the page cache */
int strict_admit_lock(struct inode *inode, const struct wrep_lock_request *call);

/* ---- control.c ---- */

/* Hand leadership over without a pause, and revoke all handles. */
void request_transfer(struct sim_node *node, void *unused); /* for sim_node_visit() */
void request_evict(struct mount *m);

/* A finding if the daemon has found damage that no fault explains. */
void request_check_health(struct mount *m);

/* ---- host.c ---- */

extern const struct wrep_host mount_host;

#endif
