/* A database of this node, and its files.
 *
 * A database has two states. The *replicated* state (version, checksum, page hashes) follows the Raft
 * log: raftlog's thread moves it, entry by entry, in the same way on every node. The *local* state is
 * what the backing files show: on the node whose application wrote a transaction the two move at
 * once; elsewhere the applier brings the files up to date a little later. An application's next
 * transaction is built on what the files show, so it names `local.version` as its base.
 */
#ifndef WALREPL_DB_DB_H
#define WALREPL_DB_DB_H

#include <pthread.h>
#include <stdatomic.h>
#include "base/wrep.h"
#include "base/xattr.h"
#include "db/extra.h"
#include "hash.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "pages/pagesum.h"
#include "sqlite/conn.h"
#include "state/parts.h"
#include "state/version.h"

/* One database is reached as `db`, `f->db` or `c->db`, and clang cannot tell that these are the same. So the lock check
 * accepts the lock of any database for a REQUIRES, as it does for a field. */
#ifdef __clang__
#pragma clang diagnostic ignored "-Wthread-safety-precise"
#endif

struct wrep_commit;
struct wrep_due;
struct wrep_source;
struct wrep_spool;
struct wrep_local;
struct wrep_linger;
struct wrep_copier;

/* Links a database or a directory into the directory that holds it (db/table.h). */
struct wrep_child {
	struct wrep_child *next, *previous;
};

struct wrep_file {
	_Atomic unsigned refs;
	enum wrep_kind kind;
	struct wrep_db *db; /* a reference */
	/* `own_name`, or for WREP_DB a name of the database: it lasts as long as the file. */
	const char *_Atomic name;
	_Atomic(void *) host_data;
	ino_t ino; /* of the backing file, known while it is closed */
	/* db->lock: the backing file, open while the database is held (db/files.c), else perhaps -1 */
	int fd;
	/* Guarded by the database's lock: another incarnation has taken its place, maybe under another name, and
	 * who has this one open gets ESTALE. `lost`: a -journal, or a removed database, whose pages were thrown away; or a
	 * -wal or database that lacks an acknowledged commit, which a rename has overtaken. */
	bool revoked : 1, lost : 1;
	/* The same lock, of a side file (db/sides.h): an application has opened it for writing; a program has seen its name; it was
	 * hidden while it had content. */
	bool is_used : 1, was_shown : 1, hid_frames : 1;
	bool is_new : 1; /* the same lock: an application here has made it, so its time is this node's alone */
	uint8_t side_opens; /* the same lock: applications' handles of a -wal or -shm; it stays at UINT8_MAX */
	_Atomic bool
		was_invalidated; /* the applier may have changed it since the host learned of it */
	bool passing;		 /* it stands in for a database's: db/files.h */
	void (*freed)(struct wrep_file *f); /* NULL: nobody is to be told */
	struct wrep_linger *linger;	    /* db->lock: owned, or NULL; see db/files.h */
	union {
		struct wrep_extents
			*extents; /* WREP_JOURNAL, db->lock: owned, or NULL; db/journal.h */
		struct wrep *w;	  /* WREP_LOCAL, which has no db: local/local.h */
	};
	struct wrep_local *local;	    /* owned by `freed` */
	_Atomic(struct wrep_file *) became; /* the replicated file that it is now; a reference */
	char own_name[];
};

/* What a request for `f` is about: an empty local file may have become a database's (local/local.h). */
static inline struct wrep_file *wrep_file_now(struct wrep_file *f)
{
	struct wrep_file *became = atomic_load(&f->became);

	return became ? became : f;
}

enum __attribute__((packed)) wrep_txn_kind {
	WREP_TXN_NONE,
	WREP_TXN_JOURNALED,   /* SQLite under a hot journal, whose end commits */
	WREP_TXN_UNJOURNALED, /* SQLite with journal_mode MEMORY or OFF */
	WREP_TXN_COPY,	      /* another program, while nobody else has the database open */
	WREP_TXN_PLAIN, /* any programs: it is an ordinary file, or about to be one (txn/plain.h) */
};

/* txn/txn.h shows the allowed changes. */
enum __attribute__((packed)) wrep_txn_state {
	WREP_TXN_IDLE,
	WREP_TXN_WRITING,
	WREP_TXN_COMMITTING, /* it is db->pending */
	WREP_TXN_UNDONE, /* a write failed and the pages are gone, but SQLite still holds its lock */
	WREP_TXN_ABORTING, /* it will never commit; the applier is to discard it */
};

/* What is written into the database file and not committed. Its pages are db->overlay, and its times are in db->writing. All
 * zero while IDLE. */
struct wrep_txn {
	enum wrep_txn_kind kind;
	enum wrep_txn_state state;
	bool differs : 1; /* a write differed from what the file holds */
	bool failed : 1;  /* it cannot commit; UNDONE: an earlier transaction may be lost with it */
	bool revokes : 1; /* aborting it revokes all handles */
	bool several : 1; /* more than one thread has written */
	bool written : 1; /* COPY: it has done more than open the file with O_TRUNC */
	bool is_played : 1; /* its copied side files are in it */
	bool is_taken_over : 1; /* JOURNALED: a second handle has written, to play the journal back */
	bool is_unnoted : 1;	/* PLAIN: the disk was too full for its note (txn/unsynced.h) */
	bool has_header : 1;	/* PLAIN: it has written a database header */
	bool is_promoted : 1; /* COPY: it was PLAIN until its commit, and is so again if that fails */
	bool joins : 1;	      /* as in struct wrep_entry */
	enum wrep_hold lock : 5; /* UNJOURNALED: what `process` held at the first write */
	pid_t tid;		 /* of the last write; 0: of another pid namespace */
	pid_t process;		 /* of that thread, unless it is JOURNALED */
	uint32_t write_count;	 /* may wrap */
	/* The first is the owner. Only a PLAIN or promoted transaction has others. */
	LIST_HEAD(, wrep_handle) writers;
	uint64_t since_ms; /* when it began; UNDONE: when its owner last made progress */
};

/* Attributes that go with the content of an ordinary file: txn/plain.h. */
struct wrep_kept_attr {
	struct wrep_attr attr;
	bool is_due;	     /* their entry has not been submitted yet */
	bool has_ended;	     /* a later change has an entry of its own */
	unsigned unfinished; /* entries that have been submitted, but not carried out */
};

/* The failed commits of a regular file whose writes are kept: txn/retry.h. */
struct wrep_stall {
	int error; /* -errno of the last one; 0: none has failed */
	/* One of them may still take effect. It builds on `base_version`, and leads to `checksum`. */
	bool is_in_doubt;
	uint64_t base_version, checksum;
};

/* What the writes without a journal tell about the commits among them: txn/fate.h. */
struct wrep_progress {
	uint64_t commit_end; /* where the last write has ended if it was part of a commit, else 0 */
	uint64_t top_end;    /* where the highest page ends that was written since a commit began */
	uint64_t wrote_ms;   /* of the last write, or 0 */
	bool has_commit;     /* one has certainly ended */
	bool has_paused;     /* the writer has lived on after its last write */
	bool is_refused;     /* an fsync has failed since the last write */
	bool kept_lock;	     /* it has not unlocked since its commit before these writes */
	/* What a commit that extends the file has overwritten, or NULL. */
	struct wrep_overlay *replaced;
};

/* The bulky part of a transaction. It exists while that is not IDLE, and may outlast it: `kept` can still be due. */
struct wrep_writing {
	/* COPY, PLAIN: set meanwhile, and to be set again after the commit */
	struct wrep_attr times;
	struct timespec mtime; /* PLAIN: of the last write */
	/* PLAIN: when the owner appended a piece whose rest may follow, and since when that delays the commit; or 0 */
	uint64_t piece_ms, delayed_ms;
	uint64_t known_end; /* PLAIN: its writes have raised the kernel's size to at least this */
	struct wrep_kept_attr kept;
	struct wrep_stall stall; /* PLAIN */
	bool is_lent;		 /* PLAIN: a spool shares the overlay, which takes no more writes */
	struct wrep_progress progress; /* UNJOURNALED */
	/* UNJOURNALED: where the first write has ended, or 0; whether another one has ended there. See txn/outdated.h. */
	uint64_t first_end;
	bool rewrites_first;
};

/* It goes one way: LIVE ─→ REMOVED ─→ RETIRED, or at once to the last. */
enum __attribute__((packed)) wrep_life {
	WREP_LIVE,
	/* An entry has removed it: its name and its files go when the applier has come to that. */
	WREP_REMOVED,
	/* A fetch replaces all files by a peer's: nobody may see those that it had, and its names are another's. */
	WREP_RETIRED,
};

/* Who needs the -wal of a database: snapshot/wal_hold.c. */
enum __attribute__((packed)) wrep_wal_hold {
	WREP_WAL_FREE,
	WREP_WAL_HELD,	    /* the manifest in force counts on frames of it */
	WREP_WAL_RESETTING, /* the applier may be starting it over, or removing it */
};

/* What the backing files show. They follow the replicated version. */
struct wrep_db_local {
	uint64_t version, index;      /* `index`: the entry that led to `version` */
	uint64_t foreign_version;     /* the last one that another node has committed */
	struct wrep_spool *unapplied; /* of large transactions that the files lack; references */
	bool wal_mode;
	/* Independent reasons why the files are not as `version` says: */
	bool half_applied; /* part of a transaction is in the file, so nobody may read it */
	bool left_behind;  /* the file is gone, and the applier skips all further transactions */
	bool lost;	   /* its backing file is a substitute, perhaps without a name */
	bool damaged;	   /* nobody can open or read it until its repair (repair/mender.h) */
	enum wrep_repair_state
		obstacle;    /* why the last attempt at its repair has failed, or NONE */
	bool is_suspect : 1; /* damage was reported, so no snapshot transfer keeps it */
	bool is_padded : 1; /* the applier is writing this regular file, which may have zeros behind `users.shown_bytes` */
	bool has_unchecked_reads : 1; /* the kernel may have pages of this database that could not be judged */
	uint8_t set_attributes; /* WREP_ATTR_ bits of the entries applied since the mender asked a member */
};

/* The applications that use the file. */
struct wrep_db_users {
	struct wrep_copier *copiers; /* have read it while other nodes may write */
	uint64_t shown_bytes;	     /* its size while growth is hidden */
	pid_t tid : 23;		     /* a thread of a process that has it open, or 0 */
	unsigned byte_writers : 9;   /* handles with WREP_ROLE_BYTE_WRITER */
	unsigned connections : 29;   /* handles with WREP_ROLE_CONNECTION */
	bool has_uploader : 1;	     /* one of them has written it as a regular file */
	bool by_sqlite : 1;	     /* it is empty, and an SQLite has it open */
	bool wrote_header : 1;	     /* one of them has tried to write page 1 */
};

/* What txn/ still has to do, or to report, for the transactions of applications here. */
struct wrep_db_sender {
	struct wrep_due *due;  /* what wrep_txn_unlock() runs without the lock */
	unsigned aborts;       /* that the applier has not finished; opens go through its queue */
	bool sending;	       /* a thread is submitting entries */
	bool syncs;	       /* the last transaction without a journal ended by fsync */
	bool loss_bars_rename; /* writes were lost, and their handle has not reported it */
	bool unreported_loss : 1; /* and their handles are gone: the next fsync or close fails */
	bool may_return : 1;	  /* a commit of a regular file has failed, perhaps only for now */
	bool lacked_journal : 1;  /* SQLite has committed without a journal */
	bool may_keep_lock : 1;	  /* neither an unlock nor a stat was seen since the last write */
};

/* The write fence. Only the applier changes it, by wrep_db_set_fence(): OPEN <-> CLOSED <-> BARRED -> OPEN. */
enum __attribute__((packed)) wrep_fence {
	WREP_FENCE_OPEN,
	WREP_FENCE_CLOSED, /* db->conn holds the writers' lock: applications here cannot write */
	WREP_FENCE_BARRED, /* it also admits no new reader until the files have caught up */
};

/* What the applier is doing with the database. */
struct wrep_db_apply {
	enum wrep_fence fence;
	/* Opens go through the applier's queue while either of these holds. Both can. */
	bool last_closing : 1;	  /* the checkpoint after the last close is due */
	bool found_unused : 1;	  /* the applier gives up the fence, to write without a lock */
	bool conn_idle : 1;	  /* the applier knows, or will, that nobody has it open */
	bool handover_queued : 1; /* a job for its delegation is queued */
	bool has_spoiled_index : 1; /* its connection has met a wrong wal-index, and has to recover it */
};

/* How the database compares with the manifest of the last snapshot. Any state becomes CHANGED by wrep_db_touch(). */
enum __attribute__((packed)) wrep_noted {
	WREP_NOTED_CHANGED, /* the next snapshot syncs it, and notes its version */
	WREP_NOTED_SYNCED, /* from CHANGED: a regular file that was synced; only the version is left */
	WREP_NOTED_CURRENT, /* a snapshot has noted it */
};

/* What is durable. */
struct wrep_db_sync {
	enum wrep_noted noted;
	bool unsynced; /* its files were written since they were synced */
	enum wrep_wal_hold wal_hold;
	bool wal_moved_aside : 1; /* a restore may have moved its -wal aside */
	unsigned sumfile : 2;	  /* enum wrep_sumfile */
};

/* Changes of its name that are under way. */
struct wrep_db_names {
	unsigned renames_pending; /* RENAME entries that are delivered and not applied */
	bool removal_applied;	  /* the applier has reached the entry that removes it */
	bool is_replaced : 1;	  /* it is a regular file, and a rename removes it */
	bool is_completed : 1; /* a removed regular or dormant file gets its last commits, if they fit */
	bool is_removal_late : 1; /* another node has removed it while this one was stale ... */
	bool has_late_writes : 1; /* ... and perhaps before a writer here had opened it */
	bool was_database;	  /* so some kernel may still keep its name */
};

/* Does a database have its file of page hashes, or must the next snapshot create that? */
enum wrep_sumfile { WREP_SUMFILE_NONE, WREP_SUMFILE_OWED, WREP_SUMFILE_MADE };

enum wrep_name_flag {
	WREP_HAS_REPLACED = 1, /* see wrep_file_has_replaced() */
	WREP_IS_LEAVING = 2,   /* its removal has taken its file, and is about to hide its name */
};

/* Its place in the lists of the replica. Other locks than db->lock guard it. */
struct wrep_db_listing {
	/* w->lock: */
	struct wrep_child in_dir;  /* while it is `shown` */
	struct wrep_xattr *xattrs; /* owned */
	bool shown, known;	   /* it is in the table of names; in that of ids */
	/* The lock of w->pins: */
	bool is_idle; /* it is in the queue of idle and unsynced databases, which has a reference */
	bool is_used; /* it is among those in use, likewise; a change takes db->lock too */
	_Atomic unsigned link_marks; /* no lock: the hard links to it, once for each table */
	struct wrep_db *next_idle;
};

/* A database or a regular file. There may be hundreds of thousands, so the parts are embedded and ordered for size, and
 * what a regular file seldom needs is in db/extra.h. The marked folders alone change a field; tests/layers.py checks it. */
struct wrep_db {
	/* ---- changed by db/ ---- */
	/* The inode. */
	_Atomic unsigned refs;
	_Atomic unsigned growth_hiders; /* see db/files.h */
	struct wrep *w;			/* may be gone before the last reference */
	const struct wrep_up *up;
	uint64_t id; /* index of the entry that created it */
	/* `first_name`, or the text of its newest struct wrep_name. The applier changes it under w->lock. */
	const char *_Atomic name;
	char *link; /* the target of a symbolic link; "": a hard link (db/links.h); else NULL; constant */
	struct wrep_db_listing listing;

	pthread_mutex_t lock;
	const struct wrep_extra *extra GUARDED_BY(lock);

	/* The open files. Their descriptors are there while it is pinned. */
	struct wrep_file *files[4] GUARDED_BY(lock);   /* by enum wrep_kind; references */
	struct wrep_capture *capture GUARDED_BY(lock); /* over files[WREP_WAL]->fd */
	unsigned pins GUARDED_BY(lock);	 /* handles, and other users of the descriptors */
	unsigned opens GUARDED_BY(lock); /* applications' handles of the database file */
	struct wrep_db_users users GUARDED_BY(lock);
	/* The daemon's own connection, or NULL. It is the applier's, which changes the pointer under `lock`. */
	struct wrep_conn *conn;

	/* ---- changed by state/ ---- */
	struct wrep_version state GUARDED_BY(lock); /* as the Raft log says */

	/* ---- changed by txn/ ---- */
	/* The write transaction of an application here, from its first write to its outcome. */
	struct wrep_txn txn GUARDED_BY(lock);
	struct wrep_overlay *overlay GUARDED_BY(lock); /* the pages of `txn`, or NULL */
	struct wrep_writing *writing GUARDED_BY(lock); /* owned, or NULL */
	struct wrep_commit *pending GUARDED_BY(lock);  /* on its way through Raft, or NULL */
	struct wrep_db_sender sender GUARDED_BY(lock);

	/* ---- changed by all ---- */
	struct wrep_db_local local GUARDED_BY(lock);
	struct wrep_db_names names GUARDED_BY(lock);
	struct wrep_db_sync sync GUARDED_BY(lock);

	/* ---- changed by apply/ db/ repair/ ---- */
	struct wrep_db_apply apply GUARDED_BY(lock);

	/* ---- changed by names/ ---- */
	_Atomic uint8_t name_flags; /* enum wrep_name_flag */

	/* ---- changed by db/ ---- */
	enum wrep_life life GUARDED_BY(lock);
	char first_name[];
};

/* Asserts which states of the file exclude or imply each other (db/check.c). Call it after a change of state, but not for
 * each commit. It holds whenever the lock is released. */
void wrep_db_check(const struct wrep_db *db) REQUIRES(db->lock);

/* For changing db->extra. Aborts without memory, as wrep_work_make() does. */
struct wrep_extra *wrep_db_extra(struct wrep_db *db) REQUIRES(db->lock);

static inline bool wrep_db_is_fenced(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->apply.fence != WREP_FENCE_OPEN;
}

static inline bool wrep_db_is_barred(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->apply.fence == WREP_FENCE_BARRED;
}

/* Does a snapshot transfer keep its files for the applications that have them open (db/difference.h)? */
static inline bool wrep_db_is_kept(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->extra->difference;
}

/* Does db->state describe what its files show? */
static inline bool wrep_db_is_current(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->local.version == db->state.version && !wrep_db_is_kept(db);
}

/* Something that the manifest says of it has changed. */
static inline void wrep_db_touch(struct wrep_db *db) REQUIRES(db->lock)
{
	db->sync.noted = WREP_NOTED_CHANGED;
}

/* Sets the state of its file of page hashes, and keeps count of the owed ones. */
static inline void wrep_db_set_sumfile(struct wrep_db *db, enum wrep_sumfile now) REQUIRES(db->lock)
{
	db->w->room.owed_inodes += now == WREP_SUMFILE_OWED;
	db->w->room.owed_inodes -= db->sync.sumfile == WREP_SUMFILE_OWED;
	db->sync.sumfile = now;
}

/* As wrep_db_touch(), and its files were written. */
static inline void wrep_db_written(struct wrep_db *db) REQUIRES(db->lock)
{
	wrep_db_touch(db);
	db->sync.unsynced = true;
	if (db->sync.sumfile != WREP_SUMFILE_MADE && db->life == WREP_LIVE)
		wrep_db_set_sumfile(db, db->state.sum.page_count > 1 ? WREP_SUMFILE_OWED
								     : WREP_SUMFILE_NONE);
}

/* Has its last commit left a database? */
static inline bool wrep_db_holds_database(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->state.sum.page_count && !db->state.plain;
}

/* Is it an ordinary file, or about to be one? db->lock held. */
static inline bool wrep_db_is_plain(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->state.plain || db->txn.kind == WREP_TXN_PLAIN || db->link;
}

/* Were the uncommitted writes made to a regular file? */
static inline bool wrep_txn_is_plain(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->txn.kind == WREP_TXN_PLAIN || db->txn.is_promoted;
}

/* Has an upload that is still open become a database, which no SQLite uses (txn/upload.h)? Its handles survive a rename. */
static inline bool wrep_db_is_uploaded(const struct wrep_db *db) REQUIRES(db->lock)
{
	return (db->txn.kind ? db->txn.is_promoted : db->state.is_copy) && db->users.has_uploader &&
	       !db->users.connections && !db->users.by_sqlite && !db->files[WREP_WAL] &&
	       !db->files[WREP_SHM] && !db->files[WREP_JOURNAL];
}

/* Does who has it open keep it when it is renamed? An ordinary file, or what may become one. db->lock held. */
static inline bool wrep_db_keeps_users(const struct wrep_db *db) REQUIRES(db->lock)
{
	return wrep_db_is_plain(db) ||
	       (db->w->config.replicates_files && !db->state.sum.page_count && !db->overlay &&
		!db->pending && !db->capture);
}

#endif
