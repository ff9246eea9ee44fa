/* The replica: what its folders share. */
#ifndef WALREPL_BASE_WREP_H
#define WALREPL_BASE_WREP_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>
#include "base/phase.h"
#include "base/writers.h"
#include "delays.h"
#include "map.h"
#include "walrepl.h"

struct wrep_children;
struct wrep_db;
struct wrep_delegations;
struct wrep_flocks;
struct wrep_witness;
struct wrep_dir;
struct wrep_postponed;
struct wrep_stray;
struct wrep_locals;
struct wrep_queue;
struct wrep_idle_conn;
struct wrep_waiter;
struct wrep_snapshotter;
struct wrep_current_manifest;
struct wrep_scrub;
struct wrep_exclusive;
struct wrep_quiesce;
struct wrep_replicated;
struct wrep_page_server;
struct wrep_promotion;
struct wrep_lost;
struct wrep_fresh;

/* What lower floors ask of upper ones: the only calls that go up. replica.c hands them down at open. */
struct wrep_up {
	/* This node's files are unfit, for the reason given: as wrep_fetch_wanted(). No lock held. [any thread] */
	void (*damaged)(struct wrep *w, const char *reason, struct wrep_db *db);
	/* SQLite does not take its file for a database. Is that damage? Then it is as with damaged(). No lock held. [any
	 * thread] */
	bool (*suspected)(struct wrep_db *db);
	/* As wrep_base_is_sound() and wrep_noted_damage_repair(). */
	bool (*base_is_sound)(void *db, const uint8_t *bytes, size_t len, uint64_t off);
	void (*repair_noted)(struct wrep *w);
	/* The -wal's descriptor, or its capture, goes: nobody may go on with what it has seen. db->lock held. */
	void (*db_closing)(struct wrep_db *db);
	/* The last reference is gone. No lock held. [any thread] */
	void (*db_freed)(struct wrep_db *db);
	/* There is something for the snapshotter's thread to do. Any lock but the snapshotter's may be held. [any thread] */
	void (*housekeeping_due)(struct wrep *w);
	/* From delegation/, with no lock held: this node's claim to a file has changed; so has whether the node delegates, or
	 * may write; members have lost their delegations (on the leader). [any thread] */
	void (*delegation_changed)(struct wrep *w, uint64_t id);
	void (*standing_changed)(struct wrep *w);
	void (*holders_lost)(struct wrep *w);
	/* As wrep_flocks_admit_write() and wrep_flocks_admit_commit(). */
	bool (*flock_admits_write)(struct wrep_db *db, const struct wrep_op *op);
	bool (*flock_admits_commit)(struct wrep_db *db);
};

/* Its fields stand in parts, as those of struct wrep_db do: a line above each part names the folders or files that
 * alone change it. */
struct wrep {
	/* ---- set by wrep_open(), and not changed afterwards ---- */
	const struct wrep_up *up;
	struct wrep_config config;
	struct rlog *log;
	uint64_t node_id;
	uint64_t origin; /* of this process's transactions */
	struct wrep_queue *queue;
	/* What the log says (state/state.h), but for the versions, which are in the databases. Who deals with entries
	 * owns it; of `multi` `delivery` is the guard. */
	struct wrep_replicated *state;
	bool restored; /* from a snapshot */

	/* Held for reading by who makes a path of a directory and a name, until it has led somewhere; for writing while
	 * a directory, and what is in it, gets another one. Before all locks but the manifest's. */
	pthread_rwlock_t paths;
	pthread_mutex_t lock; /* the tables, the waiting opens, the view */
	/* raftlog's thread holds it while it deals with an entry, and looks at the phase inside. */
	pthread_mutex_t delivery;

	/* ---- changed by base/ replica.c ---- */
	struct wrep_phase phase;
	_Atomic int writers; /* enum wrep_writers */
	/* `lock`; for wrep_health(): */
	unsigned damages;
	char last_damage[WREP_DAMAGE_SIZE];
	int64_t last_damage_at;
	struct rlog_allowance damage_lines;
	_Atomic uint64_t
		no_space_ms,	     /* when an application last found none on the disk; 0: never */
		no_space_logged_ms;  /* and when a line told of it */
	_Atomic bool is_nearly_full; /* the disk: base/report.c */
	_Atomic uint64_t written;    /* bytes, since it was looked at */

	/* ---- changed by replica.c ---- */
	/* `lock` */
	struct rlog_view view;
	uint64_t view_sequence;
	uint64_t led_term; /* the last in which a leader was known */
	/* Entries up to here may come for the second time, and what they made be there. Set before anything is delivered. */
	uint64_t made_until;
	_Atomic bool leads_last; /* see wrep_leads_last() */

	/* ---- changed by deliver.c replica.c repair/ ---- */
	/* Entries handed over by raftlog, barriers aside: the last one that is dealt with, and that which is being
	 * dealt with. */
	_Atomic uint64_t delivered, delivering;
	struct rlog_delays commit_delays; /* of this node's entries */
	uint64_t delivered_term;	  /* of the newest entry; raftlog's thread's own */

	/* ---- changed by delegation/ ---- */
	struct wrep_delegations *delegations;

	/* ---- changed by db/ ---- */
	/* `lock`. by_id follows the log, as `state` does. by_name and dirs are what applications see: the applier
	 * moves them, and `names_index` with them: the entry that these are as of. */
	struct wrep_map by_name, by_id; /* of struct wrep_db */
	struct wrep_dir *dirs; /* by path */
	struct wrep_children *files_by_dir, *dirs_by_dir; /* by_name and dirs, by directory */
	uint64_t names_index;
	bool has_xattrs; /* something has, or had since the start, extended attributes */
	struct wrep_dir *retired_dirs;	   /* while a fetch goes on */
	/* Copied side files of no database: stray.c. */
	pthread_mutex_t stray_lock; /* a leaf; the next two */
	struct wrep_stray *strays;
	uint64_t stray_next;
	struct wrep_locals *locals; /* local.c */
	/* The databases that are idle and not synced: pin.c. */
	pthread_mutex_t idle_lock; /* a leaf; the next four */
	struct wrep_map used;	   /* by id; see WREP_EACH_USED_DB() */
	struct wrep_db *idle, **idle_tail;
	unsigned idle_count;
	/* Descriptors of the process; those from fd_spare on are for the daemon alone. */
	int fd_limit, fd_spare;
	_Atomic uint64_t short_logged_ms;
	_Atomic unsigned shortages; /* how often there was none left */
	unsigned closed_conns; /* the applier's own */

	/* ---- changed by txn/ ---- */
	_Atomic(struct wrep_discard *) refused_discards; /* sender.c */
	_Atomic uint64_t sequence; /* of the next transaction of this process */
	_Atomic uint64_t wrote_ms; /* when an application last changed something */
	struct wrep_file *supers;  /* `lock`; super_journal.c: references */
	struct wrep_exclusive *exclusive;
	/* Databases with parts of an incomplete transaction out. */
	_Atomic unsigned streaming_count;
	_Atomic bool unmounted;	    /* see wrep_unmounted() */
	_Atomic bool plain_written; /* an ordinary file was, and may not be committed */
	pthread_mutex_t lost_lock;  /* a leaf; the next */
	struct wrep_lost *lost;	    /* lost.c */
	struct wrep_postponed *postponed; /* `lock`; oldest first */
	_Atomic unsigned wal_waiters;	  /* of those, how many wait for a -wal */

	/* ---- changed by fresh/ ---- */
	struct wrep_fresh *fresh;

	/* ---- changed by snapshot/ ---- */
	struct wrep_snapshotter *snapshotter;
	struct wrep_current_manifest *manifest;
	_Atomic uint64_t delivered_bytes;	/* of all entries, since the start */
	/* `lock`; a peer's files were as of entries up to here: no proof before */
	uint64_t verify_from;

	/* ---- changed by apply/ ---- */
	struct wrep_witness *witness;
	uint64_t served_term; /* `lock`; the last in which it led with open fences */
	/* `lock`; opening.c: who opens a database, or waits until this node has caught up */
	TAILQ_HEAD(, wrep_waiter) waiters;
	_Atomic bool begins_to_serve; /* the delegations may not know yet, so opens still wait */
	_Atomic bool verify_waits; /* this node has caught up, but for `verify_from` */
	pthread_t applier;
	bool applier_running;
	_Atomic pid_t applier_tid;
	/* The applier's own: databases whose connection it keeps although they are idle, oldest first, and whether it
	 * lacks descriptors for more. */
	STAILQ_HEAD(, wrep_idle_conn) idle_conns;
	unsigned idle_conn_count;
	uint64_t fences_not_before_ms;
	uint64_t fences_await_until_ns; /* writers are waited for when a fence is closed; pause.c */
	_Atomic bool read_only; /* see wrep_read_only() */
	bool fences_unsettled;		/* one could not be closed yet */
	uint64_t fences_sequence;	/* view_sequence at the last look at all fences */
	bool writers_paused;		/* `lock`; pause.c */
	struct wrep_quiesce *quiesce;
	bool records;	      /* a work is queued that records what waits */
	uint64_t recorded_ms; /* when the last one did */

	/* ---- changed by file/ ---- */
	struct wrep_promotion *promotions; /* `lock`; promotion.c: those under way */
	struct wrep_flocks *flocks;	   /* flock.c */

	/* ---- changed by repair/ replica.c ---- */
	struct wrep_scrub *scrub;
	_Atomic uint64_t compared_bytes, fetched_bytes, bytes_to_compare;
	/* A damaged page that was found under its database's lock, and is not reported yet; id 0: none. */
	_Atomic uint64_t noted_id;
	_Atomic uint32_t noted_page;
	_Atomic size_t fetched_files, files_to_fetch; /* in this attempt; of all kinds */
	_Atomic unsigned fetches;		      /* that have ended well */
	/* `lock` */
	int fetch_fd;	    /* the connection of a fetch, or -1 */
	_Atomic bool looks; /* a work is queued that asks the leader for the databases */
	struct wrep_page_server *page_servers; /* peers that fetch */
	unsigned page_server_count;
	struct rlog_allowance broken_lines; /* of those that broke off */
	pthread_cond_t peers_gone;	    /* an offer ended, or a fetch */
};

#define WREP_LOG_BYTES (64u << 20) /* default of wrep_config.log_bytes */
/* What the log is kept about as small as. */
static inline uint64_t wrep_log_bytes(const struct wrep *w)
{
	return w->config.log_bytes ? w->config.log_bytes : WREP_LOG_BYTES;
}

#endif
