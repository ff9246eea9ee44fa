/* What walrepl needs from the mount: the kernel's cache, its locks, and the processes that use it. Include walrepl.h. */
#ifndef WALREPL_HOST_H
#define WALREPL_HOST_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include "raftlog.h"

struct wrep;
struct wrep_file;
struct wrep_dir;

/* A POSIX lock call on a file of the mount, as fcntl(F_SETLK) made it, or the end of a process. */
struct wrep_lock_call {
	uint64_t number;      /* of the file, as wrep_host's number_of */
	uint64_t first, last; /* the bytes */
	int type;	      /* F_RDLCK, F_WRLCK, F_UNLCK */
	pid_t pid;	      /* of the process; 0: of another pid namespace, or it has ended */
	int result;	      /* 0: done; -EAGAIN: another one's is in the way; -errno */
	bool is_close;	      /* no call, but the close of a descriptor */
};

#define WREP_PROCESS_SIZE 64

/* A WAL commit that has returned success, and that the Raft log lacks. */
struct wrep_missed_commit {
	uint64_t id;	  /* of the database */
	const char *name; /* likewise */
	pid_t tid;	  /* of the writer, or 0 */
	int wal_fd;	  /* the backing -wal, or -1; stays walrepl's */
	/* Unless the offset is 0: if the byte there still has that value, walrepl has added 1 to it. */
	uint64_t spoiled_off;
	uint8_t spoiled_byte;
};
/* As `known` of wrep_host's blocker: the answer is for a decision. Any other may be a second old, or miss a lock. */
#define WREP_ANY_BLOCKER (-2)

/* A range of bytes in a file, including both ends. */
struct wrep_bytes {
	uint64_t first, last;
};

/* What a process has of a file. */
enum wrep_hold {
	WREP_HOLD_UNKNOWN, /* the daemon cannot see the process, or its descriptors */
	WREP_HOLD_NONE,	   /* no descriptor; a process that is ending may still have locks */
	WREP_HOLD_OPEN,	   /* a descriptor, and none of the locks below */
	WREP_HOLD_MUTEX,   /* an exclusive flock, or a write lock from the first byte on */
	WREP_HOLD_KEPT, /* a write lock on the readers' bytes alone: unix-excl keeps that until the close */
	WREP_HOLD_POSIX, /* SQLite's EXCLUSIVE lock, which ends with any close by the process */
	WREP_HOLD_OFD,	 /* the same as an open file description lock, which ends with its handle */
};

/* Lets the host tell how a process has ended. All zero: it watches none. */
struct wrep_process_watch {
	pid_t process;
	int fd; /* the host's */
};

/* Whether a watched process still runs, and if not, how it has ended. */
enum wrep_fate {
	WREP_FATE_UNKNOWN,
	WREP_FATE_ALIVE,
	WREP_FATE_EXITS,  /* by itself, or at least its first thread does */
	WREP_FATE_KILLED, /* by a signal */
};

#define WREP_BEYOND_ALL_PAGES (1ULL << 62) /* `invalidate` there drops only the attributes */

struct wrep_host {
	/* Open `name` through the mount (the private clone): locks taken on this descriptor meet those
	 * of applications. A file descriptor or -errno. [applier] */
	int (*mounted_open)(void *ctx, const char *name, int flags);
	/* Drop `len` bytes at `off` (len 0: everything) of `file`, and its attributes, from the
	 * kernel's cache; no read that starts after the return sees what was cached. It is safe beside a write. [applier,
	 * or the thread that stops the node; for the attributes alone, any thread] */
	void (*invalidate)(void *ctx, struct wrep_file *file, uint64_t off, uint64_t len);
	/* The handles of `file` are about to be revoked: makes their reads bypass the kernel's cache, which may turn any error
	 * into EIO. Without `on`, they stay valid after all. `invalidate` does the same for a file that is revoked already.
	 * May be NULL. [applier] */
	void (*bypass_cache)(void *ctx, struct wrep_file *file, bool on);
	/* Makes the kernel accept that `file` has grown: afterwards no late answer can bring a
	 * former size back. `fd` is its descriptor from `mounted_open`. 0 or -errno. [applier] */
	int (*settle)(void *ctx, struct wrep_file *file, int fd);
	/* With wrep_config.cached_shm only. Copy the first `len` bytes of a -shm out of the kernel's cache; false: it does not
	 * have them. [any, even under a database's lock] */
	bool (*read_cached)(void *ctx, struct wrep_file *shm, void *buf, size_t len);
	/* Do to the kernel's cache of the -shm with that number what wrep_wal_index_spoil() did to
	 * the backing file. 0 or -errno. [as read_cached] */
	int (*spoil_cached)(void *ctx, uint64_t number);
	/* These five report changes that no application of this node asked for, so the kernel has not seen them. They wait for
	 * nothing, and may be NULL. [applier]
	 *   name_changed  `name` in `parent` (NULL: the top) no longer leads to what it did
	 *   dir_outdated  this node is stale, and `dir` or a directory above it is about to be renamed
	 *   dir_left      `dir` had the path `from`; dir_moved follows
	 *   dir_moved     a directory is called `name` in `parent` now
	 *   file_moved    `file` has another path, and is the same incarnation */
	void (*name_changed)(void *ctx, struct wrep_dir *parent, const char *name);
	void (*dir_outdated)(void *ctx, struct wrep_dir *dir);
	void (*dir_left)(void *ctx, struct wrep_dir *dir, const char *from);
	void (*dir_moved)(void *ctx, struct wrep_dir *parent, const char *name);
	void (*file_moved)(void *ctx, struct wrep_file *file);
	/* Asks the kernel to forget a removed file, unless it is in use. False: the kernel cannot, or does not know the file.
	 * May be NULL. [snapshotter] */
	bool (*prune)(void *ctx, struct wrep_file *file);
	/* Has the kernel yet to learn of a change of names that was reported above? May be NULL. [any thread] */
	bool (*expires_names)(void *ctx);
	/* The watch on a slot has ended (watched.h): the kernel is to forget all that it covered. True: no call that begins from now
	 * on uses attributes or a listing from that watch, nor `name`. Otherwise the host calls wrep_watches_review() later.
	 * `is_urgent`: do not wait for a lock of the kernel's that a request may hold. Waits for nothing, calls nothing of
	 * walrepl's, and may be NULL. [any thread] */
	bool (*recall)(void *ctx, unsigned slot, uint64_t name, bool is_urgent);
	/* Reports a missed commit, and keeps its -wal. May wait for the disk, and may be NULL. [applier; no lock held] */
	void (*missed_commit)(void *ctx, const struct wrep_missed_commit *commit);
	/* Must this database refuse WAL commits, because one was missed? Waits for nothing, and may be NULL. [any thread, under
	 * the database's lock] */
	bool (*bars_wal)(void *ctx, uint64_t id, const char *name);
	/* The process that thread `tid` belongs to. [any, even under a database's lock: asks the kernel] */
	pid_t (*process_of)(void *ctx, pid_t tid);
	/* The parent of a process, or 0. May be NULL. [as process_of] */
	pid_t (*parent_of)(void *ctx, pid_t pid);
	/* The process that holds a write lock on byte `byte` of the mounted file. 0: nobody, or a process of another pid
	 * namespace. -1: it is an OFD lock, which has no process. Slow. [as process_of] */
	pid_t (*lock_holder)(void *ctx, struct wrep_file *file, uint64_t byte);
	/* Has anybody, in whatever namespace, a write lock on that byte? It concerns this file
	 * alone, but may send requests to the mount. [witness or applier; no lock held] */
	bool (*is_write_locked)(void *ctx, struct wrep_file *file, uint64_t byte);
	/* Finds a process other than the daemon with any lock on one of these bytes of the mounted
	 * file, preferably `known`. Returns it, or 0. `out` gets "4711 (sqlite3)", for people, or
	 * "" if that is unknown. [as process_of] */
	pid_t (*blocker)(void *ctx, struct wrep_file *file, const struct wrep_bytes *bytes,
			 pid_t known, char out[WREP_PROCESS_SIZE]);
	/* What the process of thread `tid`, which is not 0, has of the mounted file. [as process_of] */
	enum wrep_hold (*hold_of)(void *ctx, pid_t tid, struct wrep_file *file);
	/* Does the process of thread `tid` hold a write lock of fcntl, or with `or_read` any, on one of these bytes of the file
	 * with that number? False for the daemon, and where that is not to be found out. `tid` may be 0. Slow. [as process_of] */
	bool (*has_lock)(void *ctx, pid_t tid, uint64_t number, const struct wrep_bytes *bytes,
			 bool or_read);
	/* Does the process of thread `tid`, which is not 0, hold SQLite's EXCLUSIVE lock on a mount whose daemon has ended?
	 * Slow. May be NULL. [as process_of] */
	bool (*writes_on_dead_mount)(void *ctx, pid_t tid);
	/* Records that a writer may next remove the -journal of that path, to commit. Returns the number of a
	 * record that outlives the daemon, or 0 if none is needed. Both may be NULL. [any, under any lock] */
	uint32_t (*record_commit)(void *ctx, const char *journal);
	void (*erase_commit)(void *ctx, uint32_t record);
	/* May a recorded writer of a previous mount still remove it? Then the host logs a refusal.
	 * May be NULL. [as record_commit] */
	bool (*bars_journal)(void *ctx, const char *journal);
	/* The number by which the kernel knows the file, never another's. [any, even under a database's lock] */
	uint64_t (*number_of)(void *ctx, struct wrep_file *file);
	/* Starts or stops telling wrep_lock_called() of all lock calls that touch byte `byte` of any file of
	 * the mount. 0, or -errno: tracing is unavailable. One thread calls this and wait_lock_calls. */
	int (*watch_locks)(void *ctx, uint64_t byte, bool on);
	/* While lock calls are watched: tells wrep_lock_called() of all that have returned so far.
	 * [any, even under a database's lock] */
	void (*read_lock_calls)(void *ctx);
	/* As read_lock_calls, but waits up to `timeout_ms` for a call. */
	void (*wait_lock_calls)(void *ctx, int timeout_ms);
	/* Does a signal end that thread, or has it? [as process_of] */
	bool (*is_killed)(void *ctx, pid_t tid);
	/* Has the process of thread `tid` started after this daemon? False in doubt. `tid` may be 0. May be NULL. [as process_of] */
	bool (*is_younger)(void *ctx, pid_t tid);
	/* Is there no such process any more? [as process_of] */
	bool (*has_ended)(void *ctx, pid_t pid);
	/* Has `umount -l` detached the mount? Unlike wrep_unmounted(), it is never late. May be NULL. [as process_of] */
	bool (*is_detached)(void *ctx);
	/* Watch that process instead of the previous one; 0: none. Only a host that sets `closes_unseen` needs these two.
	 * [as process_of] */
	void (*watch_process)(void *ctx, struct wrep_process_watch *watch, pid_t process);
	enum wrep_fate (*fate_of)(void *ctx, const struct wrep_process_watch *watch);
	/* The node cannot go on; `msg` names the remedy. The daemon unmounts and exits. [any] */
	void (*fatal)(void *ctx, const char *msg);
	/* One log line. [any] */
	void (*log)(void *ctx, char level, const char *line);
	/* This node's view of the cluster has changed (for status and logs). [raftlog's thread] */
	void (*view)(void *ctx, const struct rlog_view *view);
	/* Another member's host has called rlog_tell(). May be NULL. [raftlog's thread] */
	void (*told)(void *ctx, uint64_t from, const struct rlog_note *note);
	/* The cluster's settings (cluster_settings.h) may have changed. Called when the node has caught up, which may be before
	 * wrep_open() has returned, and from then on before a change is answered. May be NULL. [applier, raftlog's thread] */
	void (*settings_changed)(void *ctx, struct wrep *w);
	/* May applications write, now that this node leads in `view`? After false, call wrep_review_writers() to be asked again.
	 * May be NULL. [applier, no lock held] */
	bool (*admits_writers)(void *ctx, const struct rlog_view *view);
	/* As in struct rlog_callbacks. May be NULL. [raftlog's thread] */
	bool (*suits_as_leader)(void *ctx, uint64_t id);
	/* A request waits for this node to be allowed to write. False: that will not happen soon, as with NULL. [the `waits` thread] */
	bool (*ask_for_leadership)(void *ctx);
};

#endif
