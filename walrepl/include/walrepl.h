/* walrepl: turns what SQLite writes into replicated transactions, and back.
 *
 * The only header of this folder that fusefs includes. A mount owns one `struct wrep`; it owns the
 * databases' backing files, their replicated state and the raftlog beneath. It knows pages and
 * transactions, not FUSE: the kernel's cache and the mounted names are reached through `struct
 * wrep_host`.
 *
 * Threads. File functions are called by request threads, any number at once; they never wait for
 * Raft or for a lock of SQLite's. What must wait takes a `struct wrep_op` and returns WREP_PENDING;
 * its `done` is called later, once, from another thread. What must be tried again later returns WREP_AGAIN
 * (requests.h). The applier thread (one per wrep) is the
 * only one that calls the host's `mounted_open`.
 *
 * Lock order: that of the manifest in force, or wrep->delivery; then wrep->lock (the table of databases), then a
 * database's lock. Who needs those of several databases at once takes them in ascending order of their
 * ids. The snapshotter takes `delivery` behind that of the manifest. Nobody calls the host, an op's `done` or raftlog's
 * blocking functions while holding wrep->lock or a database's.
 */
#ifndef WALREPL_H
#define WALREPL_H

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <sys/types.h>
#include "raftlog.h"
#include "walrepl_host.h"

struct wrep;
struct wrep_carried_lock;
struct wrep_file;
struct wrep_dir;
struct wrep_request;

/* Names are paths relative to the mount, of at most so many bytes, each part of at most 255. */
#define WREP_PATH_MAX 4095
#define WREP_SHORT_PATH_MAX 1000 /* in a stored entry without `has_long_names` */
#define WREP_STATE_DIR ".dqlitefs" /* nothing at the top is called so, or begins like it */

/* A file is one of the four of a database, or a local file of this node (local/local.h). SUPER and STRAY are kinds of names only:
 * that of a super-journal, and that of rsync's copy of a side file. The files of those names are LOCAL. */
enum wrep_kind { WREP_DB, WREP_WAL, WREP_SHM, WREP_JOURNAL, WREP_SUPER, WREP_STRAY, WREP_LOCAL };

/* SQLite locks one of these bytes before it writes: of a database with a rollback journal, and of a -shm. */
#define WREP_WRITER_BYTE 0x40000001u
#define WREP_WAL_WRITER_BYTE 120u
/* And this one while it writes the database file. */
#define WREP_EXCLUSIVE_BYTE 0x40000002u
/* And these of a -shm before it copies frames into the database, and when it finds the wal-index invalid. */
#define WREP_WAL_CHECKPOINT_BYTE 121u
#define WREP_WAL_RECOVER_BYTE 122u

#define WREP_TRANSACTION_BYTES_DEFAULT (4ull << 30)
#define WREP_FILE_BYTES_DEFAULT (4ull << 30)
#define WREP_COMMIT_INTERVAL_DEFAULT_MS 500u
#define WREP_READER_LIMIT_DEFAULT_MS 300000u
#define WREP_NEVER UINT64_MAX

struct wrep_config {
	int data_fd; /* directory of the backing files of *.db, -wal, -journal; stays the caller's */
	int state_fd; /* directory of what walrepl keeps about them; stays the caller's */
	int shm_fd;   /* directory, on a tmpfs, of the backing files of -shm; stays the caller's */
	bool cached_shm; /* there is no passthrough: the kernel's cache of a -shm is newer than its backing file */
	/* Bytes that a transaction may write; 0: WREP_TRANSACTION_BYTES_DEFAULT. What goes beyond it
	 * gets -ENOSPC (SQLite: "database or disk is full", and rolls back). */
	uint64_t max_transaction_bytes;
	const char *const *match; /* further globs that name databases, NULL-terminated, or NULL */
	const char *const
		*local_names; /* globs of names whose files are this node's alone; the same */
	bool all_local;	      /* so are those of all that is no database's */
	bool replicates_files; /* else they are on all nodes, as databases are; or, with neither, refused */
	uint64_t
		max_file_bytes; /* of an ordinary file; 0: WREP_FILE_BYTES_DEFAULT. More gets -EFBIG. */
	uint64_t
		scrub_rate; /* bytes of databases read per second to find damage; 0: 8 MiB; WREP_NEVER: none */
	uint64_t scrub_period_ms; /* from the beginning of one pass to the next; 0: a week; WREP_NEVER: none */
	uint64_t log_bytes; /* the Raft log is kept about this small; 0: the default, 64 MiB */
	/* An application that keeps what the log says out of a database for so long loses it; 0: after 5 minutes;
	 * WREP_NEVER: never, as long as another node leads. */
	uint64_t reader_limit_ms;
	/* Writes to a regular file that stays open are committed after this time; 0: WREP_COMMIT_INTERVAL_DEFAULT_MS. */
	unsigned commit_interval_ms;
	bool is_first_since_boot; /* no program of an earlier mount of this data directory is alive */
	bool follow_writer; /* applications may write here while another node leads, and elsewhere while this one does */
	bool eventual_reads; /* commits of other nodes do not wait for this one, nor do its lookups for the leader */
	bool cluster_locks; /* the host forwards fcntl locks, and locks on files hold on all nodes; `follow_writer` needs it */
	bool strict_reads;  /* reads on a stale node wait */
	/* The mount continues that of a predecessor (carried.h), whose locks stay the host's until they are given back. */
	bool is_successor;
	struct wrep_carried_lock **carried_locks;
	size_t carried_lock_count;
	struct rlog_config log; /* without cb and ctx, which walrepl fills */
	struct wrep_host host;
	void *host_ctx;
};

/* Open the log, take up the databases as its snapshot left them, and start to apply what came after;
 * opens wait until that has happened. 0 or -errno with `errmsg`. */
int wrep_open(struct wrep **out, const struct wrep_config *config, char errmsg[RLOG_ERRMSG_SIZE]);

/* The mount that applications see is gone, and some have files open. SQLite finds a -journal by its path, so from
 * now on nobody can finish a transaction in rollback mode that was under way, and readers do not see that it is:
 * such a one is taken back, and all lose the database. [any thread] */
void wrep_unmounted(struct wrep *w);

/* Is the mount that applications see read-only? Then they cannot even make a -shm. [any thread] */
void wrep_read_only(struct wrep *w, bool on);

/* Is this node to lead only where no other one can? [any thread] */
void wrep_leads_last(struct wrep *w, bool on);
/* As rlog_stand_by(). A node that stands by gets no delegations. */
int wrep_stand_by(struct wrep *w, bool stands_by);

/* Stop the applier and the log. Pending ops end with -EIO (opens, and what waits until the node has caught up, with
 * -ENOTCONN). Applications change nothing any more, but may look names up, open and read, as long as this runs: the
 * mount must answer that, and the applier's own requests. Afterwards nothing that is not committed is in the
 * kernel's cache. */
void wrep_stop(struct wrep *w);
/* Stops, unless that is done, ends the ops that were queued after the stop, and frees. Nobody else is inside. */
void wrep_close(struct wrep *w);

struct rlog *wrep_log(struct wrep *w); /* for status and transfer */

/* Answer what an archive on this machine asks through `fd` (feed.h), which is a connected, blocking socket, and walrepl's
 * from now on. [any thread] */
void wrep_serve(struct wrep *w, int fd);

/* ---- names ------------------------------------------------------------------------------------ */

/* What is, or would be, a file of that name? One of a database by the naming rule (*.db, *.sqlite, *.sqlite3, *.db3, the
 * configured globs), or because there is such a database, each with -wal, -shm, -journal, -mjXXXXXX9XX; STRAY for
 * rsync's copy of a side file; else LOCAL: what is done to it first decides (kind/kind.h). False: nothing may be
 * called so. */
bool wrep_name_kind(struct wrep *w, const char *name, enum wrep_kind *kind);
/* Why: -ENAMETOOLONG where a shorter one would be, else -EPERM. [any thread] */
int wrep_name_refusal(const char *name);
/* Is it the name of a database's side file or super-journal, or of rsync's copy of one? [any thread] */
bool wrep_name_is_side_file(struct wrep *w, const char *name);
/* Does the naming rule alone give it to a database? Such a file is never local. `match`: as in the configuration, or NULL.
 * [any thread] */
bool wrep_name_is_for_database(const char *const *match, const char *name);

/* Would this node accept a copy of `bytes` bytes to the path `name` now? Changes nothing. 0; -EPERM or -ENAMETOOLONG: the
 * name, or regular files as such, are refused; -EBUSY: an application has that database open; -EFBIG: the copy exceeds the
 * limit of a transaction or of a regular file. [any thread] */
int wrep_admits_copy(struct wrep *w, const char *name, uint64_t bytes, bool is_database);

/* One line for what is refused, naming the rule. */
#define WREP_NAME_RULE                                                                         \
	"SQLite databases reserve their names with -wal, -journal and -shm; devices are not "  \
	"supported; with --files=refuse ordinary files are only taken if they are to stay on " \
	"this node (--local GLOB, --files=local)"

/* What the request of an entry has assumed. Every node refuses the entry if that no longer holds. Directories are given by
 * their IDs, and 0 is the top. */
struct wrep_precondition {
	bool is_set;
	bool has_long_names; /* paths may grow to WREP_PATH_MAX, not only to WREP_SHORT_PATH_MAX */
	bool is_played;	     /* a join removes this side file; needs `has_long_names` */
	/* UNLINK, RMDIR, RENAME: the entry's file or directory has this name in this directory. */
	uint64_t source_dir;
	char source_name[256];
	uint64_t version_below; /* UNLINK: the file's version is lower; 0: any */
	uint64_t target_dir;	/* CREATE, MKDIR, RENAME: the new name is in this directory */
	/* RENAME of a directory: the directory that had the new name has not been moved away; 0: there was none. */
	uint64_t replaced_dir;
	uint32_t xattr_flags; /* XATTR: XATTR_CREATE, XATTR_REPLACE or 0 */
};

/* ---- operations that may wait -------------------------------------------------------------------- */

#define WREP_PENDING 1
/* The result of a request about a name or an attribute that has changed nothing, because another request changed what it
 * assumed. This node shows that change by now. The host resolves the request's names again, and repeats it. */
#define WREP_OUTDATED (-ERESTART)
/* The result of a call that has to be made again when a condition holds (requests.h). `done` may get it too, but not for a
 * call that is given bytes to write. */
#define WREP_AGAIN (-EINPROGRESS)
/* The result of a write that has changed nothing, because `check_append` returned this. The host finds out, and repeats it. */
#define WREP_APPEND_UNKNOWN (-EL3HLT)

/* A name that has to keep its meaning until the request takes effect. */
struct wrep_pinned_name {
	bool is_set;
	uint64_t id; /* of the replicated file or directory; 0: there is none */
	uint64_t version_below; /* the file's version is lower; 0: any */
};

/* One open of a file by an application. The host provides the memory, zeroed but for `flags`, from the open until
 * wrep_file_release(). A write transaction belongs to the handle that writes. */
struct wrep_handle {
	int flags;	    /* of open(2) */
	bool closes_unseen; /* set by the host: no flush precedes the release */
	_Atomic bool was_synced; /* set by the host: an fsync has come */
	/* Private, and guarded by the lock of the file's database. */
	LIST_ENTRY(wrep_handle) writers;
	bool writes;	/* it is among the writers of the transaction */
	unsigned roles; /* what it is taken for: a set of enum wrep_role (kind/role.h) */
	bool wrote_wal; /* it has written to a -wal */
	bool began_journal; /* it has written the header of a -journal */
	bool wrote_record; /* and then a page number alone, as SQLite does */
	uint64_t journal_end; /* of its writes to a -journal, in bytes */
	bool refused;	/* its fsync was refused, and it has written nothing new since */
	bool lost;	/* its writes were discarded, which fsync and close must report */
	bool is_broken;	/* they were writes to a regular file, so each later write and fsync fails */
	bool may_be_late; /* a stale node has opened it, and none of its writes is committed yet */
	const char *_Atomic unchecked_path; /* which the file may have lost before the open, or NULL */
	pid_t opener;	/* the thread that opened it */
	pid_t opener_process; /* of that thread, if the database has noted it (db/users.h); else 0 */
	pid_t process;	/* that wrote through it; 0: several, or not known */
	bool syncs;	/* its last transaction without a journal has ended by fsync */
	uint32_t counter; /* the change counter that its last commit has set */
	uint32_t doubted_counter; /* its cache may be outdated while the file has this one; or 0 */
	uint32_t joins;	  /* of the file, at the open (txn/joined.h) */
	uint32_t commit_record; /* from the host's record_commit(), or 0 (txn/lost.h) */
	uint64_t opened_version; /* of the database, at the open */
	uint64_t written_ns;	 /* when its uncommitted or lost writes began; 0 after LOCK_UN */
	struct wrep_process_watch watch;
};

/* False: closing it commits nothing. */
static inline bool wrep_handle_may_write(const struct wrep_handle *handle)
{
	return (handle->flags & (O_ACCMODE | O_TRUNC | O_CREAT)) != O_RDONLY;
}

/* What an attempt leaves for the next one of the same request. Private. */
struct wrep_op_notes {
	uint64_t
		late_ms; /* from then on it does not wait for others to close the database; 0: not set */
	uint64_t committed_id; /* a rename has committed the writes to this file or directory */
	uint64_t exchanged_ids[2]; /* the same for each side of an exchange */
	uint64_t finished_ids[2]; /* a copied -journal and -wal that no other node is writing */
	uint64_t joins_id; /* the database for which SQLite opens a copied side file, */
	enum wrep_kind joins_kind; /* and which one */
	bool has_written;      /* and waits for the commit of that */
	bool found_idle;       /* the connections to the databases that it changes */
	bool has_detached;     /* the daemon's connection to a closed database */
	bool has_caught_up;    /* before it joins a database with its copied side files */
	bool has_asked_leader; /* to join them */
	bool lacks_read_index; /* it has waited for one in vain */
	bool has_retried;      /* the commit of a stalled transaction (txn/retry.h) */
	bool closes;	       /* it is a close */
	bool keeps_writes;     /* it has no handle, and its failed commit need not discard them */
	bool is_plain;	       /* it writes without SQLite's locks */
};

struct wrep_op {
	/* `result` is 0 or -errno. After it walrepl does not touch the op again. */
	void (*done)(struct wrep_op *op, int result);
	struct wrep_file *file; /* out, of wrep_create(): a reference */
	/* in: set for a write, fsync, flush or ftruncate. Also set for an open or creation, unless the caller
	 * only releases the file again. */
	struct wrep_handle *handle;
	pid_t tid; /* in: the thread that asks; 0: not known */
	bool in_vain; /* in: its thread has just waited in vain, and does not wait for a leader once more */
	bool never_waits; /* in, of a write: it is refused rather than wait until others close the file */
	bool is_write_back; /* in, of a write: it is a page of a mapping, whose store has succeeded long ago */
	/* in, of a write: O_APPEND; the rest of the system call may follow in another write */
	bool appends, is_piece;
	/* in, of a write: the kernel has cached pages that lack it. If the file grows, `hides_growth` is set, and its size
	 * stays as it was until wrep_file_show_growth(). */
	bool bypasses_cache, hides_growth;
	/* in, of a write, or NULL. 1: it is an append whose offset `may_be_outdated`, or may be wrong after O_TRUNC; 0: it is
	 * not; or WREP_APPEND_UNKNOWN. Called under the lock that excludes truncations, so it must not wait. */
	int (*check_append)(struct wrep_op *op, bool may_be_outdated);
	uint64_t offset; /* out, only if an append has not used the caller's offset */
	/* out, of a write to a -wal that returned 0: the file was made longer behind it, by zeros, to this size; or 0 */
	uint64_t longer;
	/* out, of a write to a -wal: the bytes [off, end) outside it have got this value, unless `off` is 0. The kernel's cache
	 * must not keep the previous ones beyond the answer. */
	struct wrep_spoiled {
		uint64_t off, end;
		uint8_t byte;
	} spoiled;
	/* out, of a write or cut that failed: the transaction to which it belongs is taken back, and whatever the kernel
	 * keeps of the file may be of it. It is to forget that before the answer. */
	bool forget_file;
	/* out, of a write that returned 0: the file has other bytes there, so the kernel must not keep those of the write */
	bool stored_other_bytes;
	/* in, of a removal or a rename: the request ends with WREP_OUTDATED rather than affect another replicated file */
	struct wrep_pinned_name source, target;
	bool meets_file; /* private, like the next: a creation opens a file that exists */
	uid_t creator;
	struct wrep_op *next;	      /* private */
	int state;		      /* private */
	struct wrep_request *request; /* private; NULL: it cannot wait */
	struct wrep_op_notes notes;
};

/* ---- files ------------------------------------------------------------------------------------ */

/* One incarnation of a file: unlinking a name and making it again gives another wrep_file, and the
 * old one lives until its last reference goes. `host_data` is the mount's to use. */
struct wrep_file *wrep_file_ref(struct wrep_file *f);
void wrep_file_unref(struct wrep_file *f);
enum wrep_kind wrep_file_kind(const struct wrep_file *f);
const char *wrep_file_name(const struct wrep_file *f);
_Atomic(void *) *wrep_file_host_data(struct wrep_file *f);
/* Is it an SQLite database's file, with content? (What the kernel knows of others it is to ask again.) */
bool wrep_file_is_database(struct wrep_file *f);
/* Is it no database, nor of one, so far? Then what is written through a shared mapping is taken. */
bool wrep_file_is_ordinary(struct wrep_file *f);
/* Is it a replicated regular file, and not an empty one that may still become a database? */
bool wrep_file_is_regular(struct wrep_file *f);
/* Ends wrep_op.hides_growth. [any thread; waits for nothing; also after wrep_close()] */
void wrep_file_show_growth(struct wrep_file *f);

/* Has this node caught up? Before, it knows neither all names nor their content. */
bool wrep_is_ready(struct wrep *w);

/* Does it know names from an earlier time at least? They may have changed since; that is noticed when they are
 * used: opens wait. */
bool wrep_knows_names(struct wrep *w);
/* Is a snapshot transfer under way, or its result not yet in the open files? */
bool wrep_in_transfer(struct wrep *w);
/* Is the lookup of this path to be answered although the node has not caught up? So it is during a snapshot transfer with
 * directories, and with the files of open databases: SQLite looks for those under a lock that the transfer waits for. */
bool wrep_name_is_kept(struct wrep *w, const char *path);
/* A number that changes while this node gets nearer to having caught up: it hears of a leader, entries come and
 * are applied, databases are compared and fetched. */
uint64_t wrep_progress(struct wrep *w);
/* Has a slice of a large file reached its place in the last `ms` milliseconds? Requests for that file wait for as long as the disk
 * needs. [any thread] */
bool wrep_stores_large_file(struct wrep *w, unsigned ms);

/* The file now called `name`, with a reference; -ENOENT; -EAGAIN: this node has not caught up, and knows of no
 * database to which it would belong. */
int wrep_lookup(struct wrep *w, const char *name, struct wrep_file **out);
/* Sets `*pin` to what `name` means now. If that is a replicated file or directory, `*owner` gets its owner. 0 or -errno. */
int wrep_name_pin(struct wrep *w, const char *name, struct wrep_pinned_name *pin, uid_t *owner);

/* Somebody is about to look for `name`. Is that the -journal or the -wal of an empty file that is open? Then he may
 * be an SQLite, which is to write to it: tell, and go on when `done` is called, or with 0. On a node that may not write
 * the file is locked then, as a database would be. The same goes for a joined database before its first query, with
 * WREP_AGAIN (file/unqueried.h). */
bool wrep_side_may_be_asked_for(struct wrep *w, const char *name);
int wrep_side_asked_for(struct wrep *w, const char *name, struct wrep_op *op);

/* `type`: S_IFREG, S_IFLNK or S_IFDIR; 0 for a local file or a side file. */
typedef int wrep_list_fn(void *arg, const char *name, mode_t type);

/* Calls `each` for every name in the directory `path` ("": the top), without what is in front of it.
 * The names with a type are those of one moment. Returns 0, -ENOMEM, or what `each` returned when not 0. */
int wrep_list(struct wrep *w, const char *path, wrep_list_fn *each, void *arg);

/* Attributes as the applications shall see them (size with uncommitted pages of a rollback-journal
 * transaction). st_ino is not filled in. 0 or -errno; -ESTALE when
 * a database or -wal is no longer called so and nobody has it open. -EBADMSG: mode, owner and times were lost with the
 * backing file, whose repair has begun; `st` has only the type, the size and the link count. */
int wrep_file_stat(struct wrep_file *f, struct stat *st);
#define WREP_REPAIR_WAIT_MS 5000 /* how long a call waits for the repair of its file */
/* One attempt (requests.h) of a call that needs a damaged file, whose repair then comes first. WREP_AGAIN; or 0: the file is
 * sound, its repair has failed, or `limit_ms` have passed since the request's arrival. */
int wrep_file_await_repair(struct wrep_file *f, unsigned limit_ms, struct wrep_op *op);
/* What the open handles of a file are good for. */
enum wrep_validity {
	WREP_HANDLES_VALID,
	WREP_HANDLES_REMOVED, /* its database was removed: they read the last content, and cannot write */
	WREP_HANDLES_REPLACED, /* likewise, and another file has its name; not said of side files */
	WREP_HANDLES_REVOKED,  /* they fail */
};
/* [any thread] */
enum wrep_validity wrep_file_validity(struct wrep_file *f);
/* `f` has lost its name. May the process of the thread `tid` have open what is called so now, too? Then SQLite must not go on
 * with `f`, for whose side files it would take the other one's. Only of databases, and of empty files, which may become
 * such. Leaves a line. */
bool wrep_file_is_superseded(struct wrep_file *f, pid_t tid);
/* Has thread `tid` opened the -journal `f` for writing, as the last one, and not closed it since? */
bool wrep_file_is_journal_of(struct wrep_file *f, pid_t tid);

/* What a new file, or directory, is to be. */
struct wrep_new_file {
	mode_t mode;
	uid_t uid;
	gid_t gid;
	int flags; /* of the open that makes a file */
};

/* Make `name` and open it. A database is created on every node (EROFS where this node may not
 * write); side files are local. -EEXIST with O_EXCL, else an existing file is opened. A side file that is copied
 * here is a replicated file (file/pair.h): EROFS where this node may not write, -EBUSY while an
 * application has the database open.
 * `internal`: the caller is the applier itself (its thread id: wrep_applier_tid()). 0, WREP_PENDING, -errno; the file
 * comes in op->file. */
int wrep_create(struct wrep *w, const char *name, const struct wrep_new_file *as, bool internal,
		struct wrep_op *op);
/* SQLite turns every error of open(2) into "unable to open database file", which no busy timeout bridges. So when
 * wrep_create() has refused a database with -EROFS, an open like SQLite's can get a placeholder: an empty local file in
 * which writers get SQLITE_BUSY. It becomes the database when the cluster creates that, and otherwise goes with its last
 * close. wrep_placeholder_create() returns 0 with the open file in op->file, or -errno. [any thread] */
bool wrep_placeholder_suits(struct wrep *w, const char *name, int flags);
int wrep_placeholder_create(struct wrep *w, const char *name, const struct wrep_new_file *as,
			    struct wrep_op *op);

/* An application opens the file: -ESTALE when it is no longer called so; waits until this node has
 * caught up and, on a node that may not write, until the fence of the database is closed. -EBUSY while
 * the database is being replaced (txn/unjournaled.c), and with O_TRUNC where somebody has it open; -EMFILE, -ENFILE,
 * and a line in the log, where the daemon has no descriptors left. */
int wrep_file_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op);
/* May applications write here, as far as is known? */
bool wrep_may_write(const struct wrep *w);
/* Does each file have a delegation of its own? Otherwise only the leader writes. [any thread, under any lock] */
bool wrep_delegating(const struct wrep *w);
/* Does this node lead, has it all that was committed before, and find writers the databases unlocked? That comes a moment
 * after its election, and stays so while they pause for a transfer. [any thread] */
bool wrep_leads(struct wrep *w);
/* Leadership is to go to another node, and no transaction is to be ended by that: let nobody begin one here, and wait
 * until nobody is in one. 0: so it is, until wrep_resume_writers(), or until this node leads no more. -EBUSY: somebody
 * still is after `timeout_ms`, and does not commit, or another thread has them pause; -EROFS: this node may not write; -EIO:
 * it stops; then all go on as before. SQLite tells whoever would begin meanwhile that the database is locked. What was
 * written to ordinary files is committed before. [any thread that may wait] */
int wrep_pause_writers(struct wrep *w, unsigned timeout_ms);
void wrep_resume_writers(struct wrep *w);
/* The answer of the host's `admits_writers` may have changed. [any thread] */
void wrep_review_writers(struct wrep *w);

/* Is this descriptor one of the last, which applications may not use up? */
bool wrep_descriptor_is_spare(const struct wrep *w, int fd);
/* Revoke, soon, the handles of all replicated files that applications have open: their reads and writes fail. A database
 * with an undecided transaction is skipped, so call it again while files remain open. [any thread] */
void wrep_evict(struct wrep *w);
/* Of what this node submitted to Raft, until it was committed (delays.h). [any thread] */
const struct rlog_delays *wrep_commit_delays(const struct wrep *w);
/* The counterpart, per open, adopt and create; not after wrep_close(). `handle` may be NULL if no op had it. */
void wrep_file_release(struct wrep_file *f, struct wrep_handle *handle, bool internal);

/* The host tells of a lock call; NULL: of some it cannot tell. [any thread, even under a database's lock] */
void wrep_lock_called(struct wrep *w, const struct wrep_lock_call *call);

pid_t wrep_applier_tid(const struct wrep *w);

/* Backing descriptor of a -shm (for passthrough) or a -wal that is open; owned by the file. */
int wrep_file_fd(struct wrep_file *f);

/* Make the wal-index invalid, whatever it says. A connection that has it open looks at the -wal
 * before it reads again, and so learns that it has lost that: what it has cached might be all that
 * it needs. 1; 0: the file is too short to have one; -errno. */
int wrep_wal_index_spoil(int shm_fd);

/* The bytes of a -shm that this sets to zero: `isInit` in both copies of the header. */
#define WREP_WAL_INDEX_INIT_BYTE(copy) (12u + 48u * (copy))

/* Makes both copies of a valid header with an unknown version. SQLite refuses that with SQLITE_CANTOPEN before it takes a lock. */
#define WREP_WAL_INDEX_HEADERS_BYTES 96
void wrep_wal_index_unusable(uint8_t out[static WREP_WAL_INDEX_HEADERS_BYTES]);

/* Invalidates the wal-indexes of all revoked connections again. Call it periodically: a writer that was suspended within its
 * commit makes its wal-index valid without a request. [any thread, no lock held] */
void wrep_spoil_revoked(struct wrep *w);

ssize_t wrep_file_read(struct wrep_file *f, void *buf, size_t len, uint64_t off);
/* Does the kernel cache all that such a read needs of the backing files? False also if their file system cannot tell. */
bool wrep_file_is_cached(struct wrep_file *f, size_t len, uint64_t off);
/* Brings that into the cache. It waits for the disk under no lock, and leaves errors for the read to find. */
void wrep_file_prefetch(struct wrep_file *f, size_t len, uint64_t off);
/* Asks the kernel to drop those bytes of the backing file from its cache, except of a side file. It may wait for the disk. */
void wrep_file_uncache(struct wrep_file *f, size_t len, uint64_t off);

/* All of `buf` or nothing. A write that completes a transaction is held back: WREP_PENDING, and
 * `done` once Raft has decided: 0 when committed; -EIO when refused or unknown; -ENOSPC. The bytes
 * are copied where they are needed later. Not for -shm. */
int wrep_file_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
		    struct wrep_op *op);
/* The mount refuses a write of `len` bytes itself: the transaction to which it belongs is not to be committed
 * either. Returns `error`, or WREP_AGAIN. */
int wrep_file_refuse_bytes(struct wrep_file *f, size_t len, int error, struct wrep_op *op);
/* The mount refuses any other request of the handle itself. True: a transaction without a journal is aborted with it, because
 * its writer may release its lock next. The kernel must then forget the file before the answer. */
bool wrep_file_refuse_request(struct wrep_file *f, struct wrep_handle *handle);
/* Without op->handle it is truncate(2), by a name: of a database then a transaction of its own. */
int wrep_file_truncate(struct wrep_file *f, uint64_t size, struct wrep_op *op);

/* fsync. A database that is written without a journal is committed by it (txn/unjournaled.c): as
 * wrep_file_write(). */
int wrep_file_sync(struct wrep_file *f, struct wrep_op *op);
/* The same after a synchronous write that ended at byte `end`. A copy of a database is one transaction, so only the write
 * that completes it commits. */
int wrep_file_sync_write(struct wrep_file *f, uint64_t end, struct wrep_op *op);
/* fallocate(2) up to byte `end`, through op->handle. It checks the free space and reserves none, because every write needs
 * room in the Raft log as well. As wrep_file_truncate(); -EOPNOTSUPP for a database or a side file. */
int wrep_file_allocate(struct wrep_file *f, uint64_t end, bool keeps_size, struct wrep_op *op);

/* Mode, owner, times: of a database on every node, of side files locally. `valid` says which. As with chown(2), any owner
 * clears the set-ID bits of the mode that the file has by then, and the owner -1 does nothing else. */
#define WREP_ATTR_MODE 1u
#define WREP_ATTR_UID 2u
#define WREP_ATTR_GID 4u
#define WREP_ATTR_TIMES 8u
struct wrep_attr {
	unsigned valid;
	mode_t mode;
	uid_t uid;
	gid_t gid;
	struct timespec atime, mtime; /* tv_nsec may be UTIME_OMIT; never UTIME_NOW */
};
int wrep_file_setattr(struct wrep_file *f, const struct wrep_attr *attr, struct wrep_op *op);

/* Extended attributes, the same on every node; only those whose names begin with `user.`. */
#define WREP_XATTR_NAME_MAX 255
#define WREP_XATTR_ROOM 4096 /* of all that one file has, with their names and 16 bytes for each */
struct wrep_xattr_wish {
	const char *name;
	const void *value; /* NULL: remove it */
	size_t size;
	int flags; /* XATTR_CREATE, XATTR_REPLACE or 0 */
};
/* Of a file, or of a directory: the other one is NULL; both, and there are none. 0, WREP_PENDING, -EEXIST, -ENODATA, -ENOSPC, -EROFS; -EOPNOTSUPP: there
 * are none (side files, those of this node alone, other names); -errno. */
int wrep_xattr_set(struct wrep_file *f, struct wrep_dir *d, const struct wrep_xattr_wish *wish,
		   struct wrep_op *op);
/* How long the value is; -ENODATA. */
ssize_t wrep_xattr_get(struct wrep_file *f, struct wrep_dir *d, const char *name,
		       char value[WREP_XATTR_ROOM]);
/* All names, each with its NUL, and how long that is; -E2BIG. */
ssize_t wrep_xattr_list(struct wrep_file *f, struct wrep_dir *d, char names[WREP_XATTR_ROOM]);

/* What was committed to a file, as far as this node has heard, and how many transactions of it applications here do not
 * read yet. 0; -ENODATA: it is this node's alone. */
struct wrep_committed {
	uint64_t version, checksum, lag;
};
int wrep_file_committed(struct wrep_file *f, struct wrep_committed *out);

/* Make a socket or a named pipe (`type`), which is this node's alone. 0 or -errno. */
int wrep_mknod(struct wrep *w, const char *name, mode_t type, const struct wrep_new_file *as);

#define WREP_LINK_MAX 4095 /* bytes of where one leads */
/* Make a symbolic link; `target` as it is. 0: it is this node's alone; WREP_PENDING: then op->file is open, as after
 * wrep_create(); -EEXIST, -EPERM, -EROFS, -errno. */
int wrep_symlink(struct wrep *w, const char *target, const char *name,
		 const struct wrep_new_file *as, struct wrep_op *op);
/* 0; -EINVAL: it is none; -errno. */
int wrep_file_readlink(struct wrep_file *f, char target[WREP_LINK_MAX + 1]);

/* Remove a name. Of a -journal that holds a transaction: its commit. Of a super-journal: the commit of all
 * whose -journals name it. */
int wrep_unlink(struct wrep *w, const char *name, struct wrep_op *op);

/* Give a database another name; a database that has it is removed with that. `flags`: RENAME_NOREPLACE
 * or 0. While an application has it open, which a moment later it may not any more, this waits a little. The same for a
 * directory, with all that is in it; it takes the place of an empty one only.
 * -EBUSY when it stays open, -EEXIST, -EISDIR, -ENOTDIR, -ENOTEMPTY, -EINVAL (a directory into itself), -EPERM (a database's
 * side file, or no name for what it is), -EROFS (this node may not write), WREP_PENDING.
 * What is no database's is renamed here alone.
 * With RENAME_EXCHANGE each of two files or directories gets the name of the other: -ENOENT if one is missing, -EXDEV if only
 * one is local. */
int wrep_rename(struct wrep *w, const char *from, const char *to, unsigned flags,
		struct wrep_op *op);

/* ---- directories -------------------------------------------------------------------------------- */

/* One incarnation of a directory: removing it and making it again gives another. The top has none.
 * `host_data` is the mount's to use. */
struct wrep_dir *wrep_dir_ref(struct wrep_dir *d);
void wrep_dir_unref(struct wrep_dir *d);
/* What it is called now. It may get another path (`d->path` stays readable for as long as `d` lives), so who makes a path
 * of it and hands that over does so between these two. They may be nested. Between them nobody waits for the applier. [any
 * thread] */
void wrep_paths_hold(struct wrep *w);
void wrep_paths_let_go(struct wrep *w);
const char *wrep_dir_path(const struct wrep_dir *d);
_Atomic(void *) *wrep_dir_host_data(struct wrep_dir *d);

/* The directory now called `path`, with a reference; -ENOENT. */
int wrep_dir_lookup(struct wrep *w, const char *path, struct wrep_dir **out);
bool wrep_dir_is_gone(struct wrep_dir *d); /* removed, also if its name is another's by now */
/* 0 if it is there; -ENOENT: it was removed; -ESTALE: a snapshot transfer has taken it away. */
int wrep_dir_check(struct wrep_dir *d);
/* Attributes, of a removed one its last; st_ino is not filled in. 0, -ESTALE as above, or -errno. */
int wrep_dir_stat(struct wrep_dir *d, struct stat *st);
/* How many directories are in the directory `path` ("": the top). */
unsigned wrep_dir_count(struct wrep *w, const char *path);

/* On every node, in order with all else; -EROFS where this node may not write. 0, WREP_PENDING, -errno:
 * -EEXIST, -ENOENT, -ENOTEMPTY, -EPERM (it may not be called like a database's side file). */
int wrep_mkdir(struct wrep *w, const char *path, const struct wrep_new_file *as,
	       struct wrep_op *op);
int wrep_rmdir(struct wrep *w, const char *path, struct wrep_op *op);
int wrep_dir_setattr(struct wrep_dir *d, const struct wrep_attr *attr, struct wrep_op *op);

/* A descriptor of the file was closed by a process (FUSE's FLUSH, which comes before the kernel drops
 * the process's locks). Of a -shm: repairs the wal-index after a writer that died between its commit
 * and its update of the wal-index. Of a database that was written without a journal: commits, as
 * wrep_file_sync(). */
int wrep_file_flush(struct wrep_file *f, struct wrep_op *op);

/* ---- status ------------------------------------------------------------------------------------ */

#define WREP_DAMAGE_SIZE (WREP_PATH_MAX + 1000)

/* A file's write delegation, as this node knows it. All zero where the node does not delegate. */
struct wrep_delegation_status {
	bool is_held;	 /* by this node */
	bool is_granted; /* or revoked: this node has yet to apply the last holder's commits */
	bool is_holder_silent; /* another node holds it, and has not answered the recall */
	bool is_recalled;      /* from this node */
	unsigned waits_ms;     /* how long a writer has waited here; 0: none does */
	/* Node IDs. Only the leader knows them for every file; a holder of 0 is none, or not known. */
	uint64_t holder;
	uint64_t waiting[RLOG_MEMBERS_MAX];
	unsigned waiting_count;
	unsigned open_nodes; /* on the leader: how many nodes have the database open */
};

struct wrep_delegation_counts {
	unsigned held;	   /* by this node */
	unsigned waits_ms; /* the longest that a writer on this node has waited; 0: none waits */
	uint64_t grants;   /* to this node, since its start */
	uint64_t recalls;  /* by this node as the leader, since its start */
	bool is_recovering; /* it leads, and grants nothing until a member has reported what it holds */
};
void wrep_delegations_count(struct wrep *w, struct wrep_delegation_counts *out); /* [any thread] */

/* Why a file is out of service on this node. From MEMBER_SILENT on, the last attempt at a repair has failed. Each further
 * attempt can lead to any of those states, or to NONE. */
enum __attribute__((packed)) wrep_repair_state {
	WREP_REPAIR_NONE,	   /* it is in service */
	WREP_REPAIR_RUNNING,	   /* its first attempt is queued, or under way */
	WREP_REPAIR_MEMBER_SILENT, /* a member that may have a copy does not answer, or lags */
	WREP_REPAIR_DISK_FULL,
	WREP_REPAIR_FAILED,  /* for another reason, which the daemon log has */
	WREP_REPAIR_NO_COPY, /* each member has said that it has none */
};

struct wrep_db_status {
	const char *name; /* freed with the list */
	uint64_t version, checksum;
	uint32_t page_size, page_count;
	const char *mode;	/* "wal", "delete" (any rollback journal), "empty", "file" */
	uint64_t behind;	/* committed transactions that its files here do not show yet */
	uint64_t backlog_bytes; /* what that takes on disk, beside the log */
	enum wrep_repair_state repair;
	/* Bytes of a -wal that grows, since a program reads in it for long, or nobody checkpoints it; else 0. */
	uint64_t long_wal_bytes;
	/* Who keeps its files behind, or that -wal long: "4711 (sqlite3)"; "" where that is not known. */
	char held_by[WREP_PROCESS_SIZE];
	bool uncommitted; /* holds what an application wrote without journal and fsync: here alone */
	/* Why this node has refused a write to it as an encrypted database since its last commit, and the remedy; else NULL. Static. */
	const char *cipher_refusal;
	struct wrep_delegation_status delegation;
};

/* Ordinary files, links, and what may become either. */
struct wrep_files_status {
	uint64_t count, bytes;
};

/* All databases, as of the last committed entry handed over, and those of the other files that are damaged, or behind; the
 * rest is counted in `files`. `*out` is free()d by the caller. */
int wrep_databases(struct wrep *w, struct wrep_db_status **out, size_t *count,
		   struct wrep_files_status *files);

/* How far the pages of a database were read, and what they are. */
struct wrep_verified {
	uint32_t page; /* the next to be read; 0: that was all */
	uint32_t page_count;
	bool damaged; /* one is, and is on its way to be repaired; so ends the reading */
	bool plain;   /* it is an ordinary file */
	uint64_t id;  /* of the file that had the name; a version is unique within one id only */
	uint64_t version, checksum;
};

/* Asks one node about one file after another, over one connection. Set `w` and `node`, and zero the rest. */
struct wrep_verifier {
	struct wrep *w;
	const struct rlog_member *node;
	bool is_connected;
	int fd;
};

/* Read pages of database `name` from the disk of the node, from v->page on (1 is the first), for half a second or so, and
 * compare them with what was committed. 0; -ENOENT: there is no such database there; -errno.
 * But for -ENOENT `errmsg` has a line. Blocks. [any thread but raftlog's] */
int wrep_verify_pages(struct wrep_verifier *by, const char *name, struct wrep_verified *v,
		      char errmsg[RLOG_ERRMSG_SIZE]);
void wrep_verifier_hang_up(struct wrep_verifier *by);

enum wrep_state {
	WREP_CATCHING_UP, /* opens wait until what the cluster had committed at the start is applied */
	WREP_FETCHING,	  /* opens wait until the databases have come from the leader */
	WREP_SERVING,
};

struct wrep_health {
	enum wrep_state state;
	uint64_t leader_id; /* 0: none known */
	/* Of the fetch that goes on, or of the last one; of all databases. */
	uint64_t compared_bytes, fetched_bytes;
	uint64_t
		bytes_to_compare; /* `compared_bytes` at the end, by the snapshot's sizes; 0: not known yet */
	/* Databases and other files that are compared by now, and all that there are; 0: not known yet. */
	uint64_t fetched_files, files_to_fetch;
	unsigned fetches;		    /* that have ended well since the start */
	unsigned damages;		    /* found since then */
	unsigned repairs;		    /* of single files, since then */
	char last_damage[WREP_DAMAGE_SIZE]; /* one line, or ""; names in it are as they are */
	int64_t last_damage_at;		    /* seconds since 1970 */
	bool has_xattrs; /* something has extended attributes, or had since the start */
	bool disk_full;	 /* its log cannot grow, or files could not within the last seconds */
};
void wrep_health(struct wrep *w, struct wrep_health *out); /* [any thread] */

#endif
