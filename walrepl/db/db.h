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
#include "db/children.h"
#include "db/extra.h"
#include "db/name.h"
#include "hash.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "pages/pagesum.h"
#include "sqlite/conn.h"
#include "state/parts.h"
#include "state/version.h"

struct wrep_commit;
struct wrep_due;
struct wrep_source;
struct wrep_spool;
struct wrep_local;
struct wrep_copier;

struct wrep_file {
	_Atomic unsigned refs;
	enum wrep_kind kind;
	struct wrep_db *db; /* a reference */
	/* `own_name`, or for WREP_DB a name of the database: it lasts as long as the file. */
	const char *_Atomic name;
	_Atomic(void *) host_data;
	ino_t ino; /* of the backing file, known while it is closed */
	/* db->lock: the backing file, open while the database is held (db/pin.c), else perhaps -1 */
	int fd;
	/* Guarded by the database's lock: another incarnation has taken its place, maybe under another name, and
	 * who has this one open gets ESTALE. `lost`: a -journal, or a removed database, whose pages were thrown away. */
	bool revoked, lost;
	bool is_new; /* the same lock: an application here has made it, so its time is this node's alone */
	bool passing; /* it stands in for a database's: db/seen.h */
	void (*freed)(struct wrep_file *f); /* NULL: nobody is to be told */
	/* SUPER, STRAY and LOCAL, which have no db */
	struct wrep *w;
	union {					  /* by `kind` */
		struct wrep_stray *stray;	  /* STRAY; owned */
		struct {			  /* LOCAL */
			struct wrep_local *local; /* owned by `freed` */
			/* That of the database that it is now; a reference. */
			_Atomic(struct wrep_file *) became;
		};
		struct { /* SUPER; guarded by w->lock */
			struct wrep_file *next_super;
			uint64_t super_closed_ms; /* when its last open was closed */
			unsigned super_opens;
			bool super_gone;     /* its name is */
			bool super_deciding; /* the commit that its removal is waits for Raft */
		};
	};
	char own_name[];
};

/* What a request for `f` is about: an empty local file may have become a database's (db/local.h). */
static inline struct wrep_file *wrep_file_now(struct wrep_file *f)
{
	struct wrep_file *became = f->kind == WREP_LOCAL ? atomic_load(&f->became) : NULL;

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
	bool strays : 1;  /* COPY: its copied side files are in it */
	enum wrep_hold lock : 8; /* UNJOURNALED: what `process` held at the first write */
	pid_t tid;	  /* of the last write; 0: of another pid namespace */
	pid_t process;	  /* of that thread, unless it is JOURNALED */
	uint32_t write_count; /* may wrap */
	/* The first is the owner. Only a PLAIN transaction has others. */
	LIST_HEAD(, wrep_handle) writers;
	uint64_t since_ms; /* when it began; UNDONE: when its owner last made progress */
};

/* Attributes that go with the content of an ordinary file: txn/kept_attr.h. */
struct wrep_kept_attr {
	struct wrep_attr attr;
	bool is_due; /* their entry has not been submitted yet */
};

/* The bulky part of a transaction. It exists while that is not IDLE, and may outlast it: `kept` can still be due. */
struct wrep_writing {
	/* COPY, PLAIN: set meanwhile, and to be set again after the commit */
	struct wrep_attr times;
	struct timespec mtime; /* PLAIN: of the last write */
	/* PLAIN: when the owner appended a piece whose rest may follow, and since when that delays the commit; or 0 */
	uint64_t piece_ms, delayed_ms;
	struct wrep_kept_attr kept;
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

/* Its fields stand in parts. A line above each part names the folders whose files alone change it, which
 * tests/layers.py checks; the others ask a function of theirs. Everybody may look, under the lock.
 *
 * Every regular file has one, so the small fields stand together, and what such a file seldom needs is in db/extra.h. */
struct wrep_db {
	/* ---- changed by db/ ---- */
	_Atomic unsigned refs;
	bool shown, known; /* w->lock; it is in w->by_name, in w->by_id */
	bool idle_listed;  /* w->idle_lock */
	bool used_listed;  /* `lock`; it is in w->used, which has a reference */
	struct wrep *w;	   /* may be gone before the last reference */
	const struct wrep_up *up;
	uint64_t id; /* index of the entry that created it */
	/* `first_name`, or the text of its newest struct wrep_name; changed by the applier, w->lock held. */
	const char *_Atomic name;
	struct wrep_child in_dir; /* w->lock; when it is `shown` */
	char *link; /* set before anybody sees it: of a symbolic link where it leads, else NULL */
	struct wrep_xattr *xattrs;    /* w->lock; owned */
	struct wrep_db *next_idle;    /* w->idle_lock; the queue has a reference */
	const struct wrep_extra *_Atomic extra;

	pthread_mutex_t lock; /* guards all that follows */

	/* ---- changed by state/ ---- */
	struct wrep_version state; /* as the log says */

	/* ---- changed by db/ ---- */
	/* Who has read it here while other nodes may write: copiers.c. */
	struct wrep_copier *copiers;
	uint64_t foreign_version; /* the last that another node has committed */
	/* The applications that have it open: users.c. */
	unsigned opens; /* of the database file */
	pid_t user_tid; /* a thread of a process that has it open, or 0 */
	/* The files: files.c, pin.c. */
	struct wrep_file *files[4];   /* by enum wrep_kind; references */
	struct wrep_capture *capture; /* over files[WREP_WAL]->fd */
	unsigned pins;		      /* opens of its files, and others who use their descriptors */
	/* A regular file that grows: growth.c. */
	_Atomic unsigned growth_hiders;
	uint64_t shown_bytes;
	/* The daemon's own connection: attach.c. */
	struct wrep_conn *conn; /* the applier's own; others may test for NULL under `lock` */
	/* What the files show: table.c. */
	struct wrep_spool *unapplied; /* of transactions that they lag behind; references */
	uint64_t local_version, local_index;
	bool local_wal_mode;
	enum wrep_life life;
	bool is_replaced : 1; /* it is an ordinary file, and a rename removes it */
	bool by_sqlite : 1; /* an SQLite is among those who have it open while it is empty: users.c */
	bool fenced;	  /* `conn` holds the writers' lock: applications here cannot write */

	/* ---- changed by names/ ---- */
	unsigned renames_pending; /* RENAME entries delivered that the applier has not got to */
	bool removal_applied;	  /* the applier has come to the entry that removes it */

	/* ---- changed by snapshot/ ---- */
	enum wrep_wal_hold wal_hold;
	bool wal_moved_aside; /* restored: there may be a -wal that was moved aside (restore.c) */
	bool lost;	      /* restored without its file */

	/* ---- changed by apply/ ---- */
	bool half_applied; /* part of a transaction is in its file: nobody reads it */
	bool left_behind; /* a transaction was passed over, as its file is gone: the next are, too */
	bool conn_idle;	  /* the applier knows, or will, that nobody has it open */
	bool last_closing; /* apply/last_close.c is due: opens go through the applier's queue */
	bool found_unused; /* the applier gives up the fence, to write without a lock: the same */
	bool handover_queued; /* a work of apply/handover.c waits for it */
	bool outlasts_pause;  /* a writer did, the last time (apply/pause.c) */

	/* ---- changed by fresh/ db/ ---- */
	bool is_barred; /* `conn` admits no new reader until the files have caught up: fresh/reader.h */

	/* ---- changed by repair/ ---- */
	bool damaged; /* its file is, and no other node has a copy: nobody can open it */

	/* ---- changed by all ---- */
	/* Marks, made by whoever changes something. */
	bool touched;  /* since the manifest last told of it */
	bool unsynced; /* its files were written to since they were synced */
	bool synced_early; /* it was `touched`, and its file has been synced since: db/sync.c */

	/* ---- changed by txn/ ---- */
	bool rename_is_unknown; /* a RENAME of it from this node may still commit: names/doubt.h */
	bool loss_bars_rename : 1; /* writes were lost, and their handle has not reported it: names/data_first.h */
	bool unreported_loss : 1; /* writes were lost whose handles are gone: the next fsync or close fails */
	bool syncs;	      /* the last session ended by fsync */
	bool sending;	      /* a thread is submitting its entries */
	unsigned aborts; /* that the applier has not finished: opens go through its queue */
	/* What is written and not committed. */
	struct wrep_txn txn;
	struct wrep_overlay *overlay; /* the pages of `txn`; or NULL */
	struct wrep_writing *writing; /* owned; or NULL */
	/* What is on its way through Raft. */
	struct wrep_commit *pending; /* the undecided transaction of an application here */
	const struct wrep_source *commit_source; /* where its entries come from */
	struct wrep_due *due; /* what wrep_txn_unlock() has to do without the lock */

	/* ---- changed by db/ ---- */
	char first_name[];
};

/* Is it an ordinary file, or about to be one? db->lock held. */
static inline bool wrep_db_is_plain(const struct wrep_db *db)
{
	return db->state.plain || db->txn.kind == WREP_TXN_PLAIN || db->link;
}

/* Does who has it open keep it when it is renamed? An ordinary file, or what may become one. db->lock held. */
static inline bool wrep_db_keeps_users(const struct wrep_db *db)
{
	return wrep_db_is_plain(db) ||
	       (db->w->config.replicates_files && !db->state.sum.page_count && !db->overlay &&
		!db->pending && !db->capture);
}

#endif
