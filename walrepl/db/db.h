/* A database of this node, and its files.
 *
 * A database has two states. The *replicated* state (version, checksum, page hashes) follows the Raft
 * log: raftlog's thread moves it, entry by entry, in the same way on every node. The *local* state is
 * what the backing files show: on the node whose application wrote a transaction the two move at
 * once; elsewhere the applier brings the files up to date a little later. An application's next
 * transaction is built on what the files show, so it names `local_version` as its base.
 */
#ifndef WALREPL_DB_DB_H
#define WALREPL_DB_DB_H

#include <pthread.h>
#include <stdatomic.h>
#include "base/wrep.h"
#include "base/xattr.h"
#include "db/name.h"
#include "hash.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "pages/pagesum.h"
#include "sqlite/conn.h"
#include "state/parts.h"
#include "state/version.h"

struct wrep_commit;
struct wrep_streaming;
struct wrep_due;
struct wrep_outgoing;
struct wrep_source;
struct wrep_seen;
struct wrep_spool;
struct wrep_local;
struct wrep_backlog;
struct wrep_watched;
struct wrep_copier;

struct wrep_file {
	_Atomic unsigned refs;
	enum wrep_kind kind;
	struct wrep_db *db; /* a reference */
	/* db->lock: the backing file, open while the database is held (db/pin.c), else perhaps -1 */
	int fd;
	ino_t ino; /* of the backing file, known while it is closed */
	/* `own_name`, or since it was renamed with its database that of the database: it lasts as long as the file. */
	const char *_Atomic name;
	_Atomic(void *) host_data;
	/* Guarded by the database's lock: another incarnation has taken its place, maybe under another name, and
	 * who has this one open gets ESTALE. `lost`: what was written through it was thrown away. */
	bool revoked, lost;
	bool is_new; /* the same lock: an application here has made it, so its time is this node's alone */
	bool passing; /* it stands in for a database's: db/seen.h */
	/* SUPER, STRAY and LOCAL, which have no db */
	struct wrep *w;
	struct wrep_stray *stray; /* owned */
	struct wrep_local *local; /* owned by `freed` */
	_Atomic(struct wrep_file *)
		became; /* LOCAL: that of the database that it is now; a reference */
	void (*freed)(struct wrep_file *f); /* NULL: nobody is to be told */
	/* SUPER; guarded by w->lock */
	struct wrep_file *next_super;
	unsigned super_opens;
	uint64_t super_closed_ms; /* when the last of them was closed */
	bool super_gone;	  /* its name is */
	bool super_deciding;	  /* the commit that its removal is waits for Raft */
	char own_name[];
};

/* What a request for `f` is about: an empty local file may have become a database's (db/local.h). */
static inline struct wrep_file *wrep_file_now(struct wrep_file *f)
{
	struct wrep_file *became = atomic_load(&f->became);

	return became ? became : f;
}

/* Who writes into a database file without a journal. */
enum wrep_writer {
	WREP_WRITER_NONE,   /* nobody: what the overlay holds, if there is one, a journal covers */
	WREP_WRITER_LOCKED, /* SQLite, under its EXCLUSIVE lock */
	/* a program that takes none of SQLite's locks: nobody else may have the file open */
	WREP_WRITER_ALONE,
	WREP_WRITER_PLAIN, /* any programs: it is an ordinary file, or about to be one (txn/plain.h) */
};

/* Writes into the database file that no journal covers; txn/unjournaled.c. */
struct wrep_unjournaled {
	enum wrep_writer writer;
	bool ending;  /* the applier is about to take them back: opens go through its queue */
	bool written; /* since the file was opened with O_TRUNC, which began it */
	bool broken;  /* a write of it failed: it will not be committed */
	bool refused; /* its commit was: no sync or close tries again before it is taken back */
	bool strays;  /* ALONE: what was copied beside it is in it */
	bool failed;  /* the last one, whose writer still has its lock */
	bool undoes;  /* the one before was such: this may be its rollback */
	uint64_t undone_ms;	/* LOCKED: when a write of it failed, and its pages went */
	pid_t process;		/* the writer; until `written`, who opened the file */
	pid_t tid;		/* ALONE: the thread that wrote last */
	uint64_t sequence;	/* which of the database's sessions this is */
	struct wrep_attr times; /* set meanwhile, to be set again behind the commit */
};

/* A set of processes: txn/losses.c. */
#define WREP_PROCESSES_MAX 16
struct wrep_processes {
	pid_t pids[WREP_PROCESSES_MAX];
	unsigned count;
	bool all; /* there were too many */
};

/* An ordinary file is written: txn/plain.c. */
struct wrep_plain {
	uint64_t since_ms;     /* the session's beginning */
	struct timespec mtime; /* its last write */
	pid_t tid;	       /* the thread that wrote last */
	bool several;	       /* others have written, too */
	struct wrep_attr
		attr; /* that thread has set meanwhile: it goes with the content, in an entry of its own ... */
	bool attr_is_due; /* ... which has not been submitted yet */
	/* Something was taken back, and a writer is yet to be told: the next fsync or close is. */
	bool lost;
	struct wrep_processes writers; /* of the session */
	struct wrep_processes untold;  /* of sessions that were taken back */
};

/* How a commit that changes nothing is told from a rollback: txn/intent.c. */
struct wrep_intent {
	bool differed; /* something in the overlay was other than what the file holds */
	bool journaled; /* nothing was since the header of the -journal was written, by this thread */
	pid_t tid;
};

/* It goes one way: LIVE ─→ REMOVED ─→ RETIRED, or at once to the last. */
enum wrep_life {
	WREP_LIVE,
	/* An entry has removed it: its name and its files go when the applier has come to that. */
	WREP_REMOVED,
	/* A fetch replaces all files by a peer's: nobody may see those that it had, and its names are another's. */
	WREP_RETIRED,
};

/* Who needs the -wal of a database: snapshot/wal_hold.c. */
enum wrep_wal_hold {
	WREP_WAL_FREE,
	WREP_WAL_HELD,	    /* the manifest in force counts on frames of it */
	WREP_WAL_RESETTING, /* the applier may be starting it over, or removing it */
};

/* A transaction that has lost its pages of a database, and may yet try to commit by removing a name. */
struct wrep_lost_txn {
	struct wrep_lost_txn *next;
	pid_t tid;    /* wrote its last page: SQLite commits in the same call. 0: not known */
	char super[]; /* the super-journal that its -journal named, or "" */
};

/* Its fields stand in parts. A line above each part names the folders whose files alone change it, which
 * tests/layers.py checks; the others ask a function of theirs. Everybody may look, under the lock. */
struct wrep_db {
	/* ---- changed by db/ ---- */
	_Atomic unsigned refs;
	struct wrep *w; /* may be gone before the last reference */
	const struct wrep_up *up;
	uint64_t id;		   /* index of the entry that created it */
	const char *_Atomic name;  /* changed by the applier, w->lock held */
	struct wrep_name *names;   /* w->lock; this and former ones */
	UT_hash_handle in_by_name; /* w->lock; when it is `shown` */
	char *link; /* set before anybody sees it: of a symbolic link where it leads, else NULL */
	struct wrep_xattr *xattrs; /* w->lock; owned */
	UT_hash_handle in_by_id;   /* w->lock; when it is `known` */
	bool shown, known;	   /* w->lock */
	struct wrep_db *next_idle; /* w->idle_lock; the queue has a reference */
	bool idle_listed;	   /* w->idle_lock */

	pthread_mutex_t lock; /* guards all that follows */

	/* ---- changed by state/ ---- */
	struct wrep_version state; /* as the log says */

	/* ---- changed by db/ ---- */
	enum wrep_life life;
	bool is_replaced; /* it is an ordinary file, and a rename removes it */
	/* What the files show: table.c. */
	uint64_t local_version, local_index;
	bool local_wal_mode;
	struct wrep_spool *unapplied; /* of transactions that they lag behind; references */
	struct wrep_backlog *backlog; /* what they lag behind, on disk; or NULL */
	/* The files: files.c, pin.c. */
	struct wrep_file *files[4];   /* by enum wrep_kind; references */
	struct wrep_capture *capture; /* over files[WREP_WAL]->fd */
	unsigned pins;		      /* opens of its files, and others who use their descriptors */
	struct wrep_seen *seen;	      /* by its name, while that changes: seen.c */
	/* The applications that have it open: users.c. */
	unsigned opens;		     /* of the database file */
	pid_t user_tid;		     /* a thread of a process that has it open, or 0 */
	uint64_t stranger_logged_ms; /* when a line told last of one that has not */
	/* Who has read it here while other nodes may write: copiers.c. */
	struct wrep_copier *copiers;
	uint64_t foreign_version; /* the last that another node has committed */
	/* A -wal that grows: long_wal.c. */
	uint64_t long_wal_bytes;
	bool long_wal_told;
	/* The daemon's own connection: attach.c. */
	struct wrep_conn *conn; /* the applier's own */
	int reserved; /* as well: a mounted descriptor that holds RESERVED, for the next connection, or -1 */
	bool fenced; /* it holds the writers' lock: applications here cannot write */

	/* ---- changed by names/ ---- */
	unsigned renames_pending; /* RENAME entries delivered that the applier has not got to */

	/* ---- changed by txn/ ---- */
	/* What is written and not committed. */
	struct wrep_overlay *overlay;	 /* of the database file; or NULL */
	pid_t overlay_tid;		 /* the last thread of an SQLite that wrote there */
	struct wrep_lost_txn *lost_txns; /* see wrep_db_lose_overlay() */
	struct wrep_intent intent;
	struct wrep_unjournaled unjournaled;
	struct wrep_plain plain;
	pid_t locker_tid; /* a thread of a process that takes SQLite's locks before it writes, or 0 */
	struct wrep_watched *watched; /* exclusive.c: for the end of the session, or NULL */
	bool syncs;		      /* the last session ended by fsync */
	struct {
		uint64_t index; /* of the COMMIT of what was copied here over it */
		bool strays;	/* with what lay beside it */
		uint64_t at_ms;
	} copied;
	/* What is on its way through Raft. */
	struct wrep_commit *pending; /* the undecided transaction of an application here */
	int wal_ended; /* how one in the -wal failed, if none has begun since: its rest may come */
	struct wrep_streaming *streaming; /* parts that leave before it is complete */
	/* Where entries to be submitted come from: the undecided transaction, and what leaves before there is one */
	const struct wrep_source *commit_source, *stream_source;
	bool sending;			  /* a thread is submitting them */
	struct wrep_outgoing *to_discard; /* parts that wait for a DISCARD alone */
	struct wrep_due *due;		  /* what wrep_txn_unlock() has to do without the lock */
	_Atomic uint64_t refusal_logged_ms;

	/* ---- changed by snapshot/ ---- */
	enum wrep_wal_hold wal_hold;
	pthread_cond_t wal_free; /* it is not RESETTING any more */
	bool wal_moved_aside; /* restored: there may be a -wal that was moved aside (restore.c) */
	bool lost;	      /* restored without its file */

	/* ---- changed by apply/ ---- */
	bool half_applied; /* part of a transaction is in its file: nobody reads it */
	uint64_t
		unnoticed_logged_ms; /* that applications lost it, as they would not notice a change */
	bool left_behind; /* a transaction was passed over, as its file is gone: the next are, too */
	bool conn_idle;	  /* the applier knows, or will, that nobody has it open */
	bool last_closing; /* apply/last_close.c is due: opens go through the applier's queue */
	bool found_unused; /* the applier gives up the fence, to write without a lock: the same */
	uint32_t frames_to_copy; /* in the -wal that the daemon wrote, not checkpointed yet */
	bool outlasts_pause;	 /* a writer did, the last time (apply/pause.c) */
	pid_t holder; /* who kept it busy when that was asked last, or 0 (apply/waiting.c) */

	/* ---- changed by repair/ ---- */
	bool damaged; /* its file is, and no other node has a copy: nobody can open it */

	/* ---- changed by all ---- */
	/* Marks, made by whoever changes something. */
	bool touched;  /* since the manifest last told of it */
	bool unsynced; /* its files were written to since they were synced */
};

/* Is it an ordinary file, or about to be one? db->lock held. */
static inline bool wrep_db_is_plain(const struct wrep_db *db)
{
	return db->state.plain || db->unjournaled.writer == WREP_WRITER_PLAIN || db->link;
}

/* Does who has it open keep it when it is renamed? An ordinary file, or what may become one. db->lock held. */
static inline bool wrep_db_keeps_users(const struct wrep_db *db)
{
	return wrep_db_is_plain(db) ||
	       (db->w->config.replicates_files && !db->state.sum.page_count && !db->overlay &&
		!db->pending && !db->capture);
}

#endif
