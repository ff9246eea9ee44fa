/* The replica: what its folders share. */
#ifndef WALREPL_BASE_WREP_H
#define WALREPL_BASE_WREP_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>
#include "base/phase.h"
#include "base/room.h"
#include "delays.h"
#include "guarded.h"
#include "map.h"
#include "walrepl.h"

struct wrep_conn_write;
struct wrep_db;

/* What lower floors ask of upper ones: the only calls that go up. replica.c hands them down at open. */
struct wrep_up {
	/* A file is damaged, for the reason given: as wrep_damage_found(). No lock held. [any thread] */
	void (*damaged)(struct wrep *w, const char *reason, struct wrep_db *db);
	/* SQLite does not take its file for a database. Is that damage? Then it is as with damaged(). No lock held. [any
	 * thread] */
	bool (*suspected)(struct wrep_db *db);
	/* As wrep_base_is_sound() and wrep_noted_damage_repair(). */
	bool (*base_is_sound)(void *db, const uint8_t *bytes, size_t len, uint64_t off);
	void (*repair_noted)(struct wrep *w);
	/* As wrep_own_write() and wrep_wal_is_copied(). */
	int (*own_write)(void *db, const struct wrep_conn_write *write);
	bool (*wal_is_copied)(struct wrep_db *db);
	/* The -wal's descriptor, or its capture, goes: nobody may go on with what it has seen. db->lock held. */
	void (*db_closing)(struct wrep_db *db);
	/* The last reference is gone. No lock held. [any thread] */
	void (*db_freed)(struct wrep_db *db);
	/* There is something for the snapshotter's thread to do. Any lock but the snapshotter's may be held. [any thread] */
	void (*housekeeping_due)(struct wrep *w);
	/* As wrep_apply_differences() and wrep_fetch_synced(). */
	void (*transfer_proved)(struct wrep *w);
	int (*transfer_synced)(struct wrep *w);
	/* From delegation/, with no lock held: this node's claim to a file has changed; so has whether the node delegates, or
	 * may write; members have lost their delegations (on the leader). [any thread] */
	void (*delegation_changed)(struct wrep *w, uint64_t id);
	void (*standing_changed)(struct wrep *w);
	void (*holders_lost)(struct wrep *w);
	/* As wrep_progress() and wrep_leads(). */
	uint64_t (*progress)(struct wrep *w);
	bool (*leads)(struct wrep *w);
	/* As wrep_flocks_admit_write() and wrep_flocks_admit_commit(). */
	bool (*flock_admits_write)(struct wrep_db *db, const struct wrep_op *op);
	bool (*flock_admits_commit)(struct wrep_db *db);
	void (*held_up)(struct wrep_db *db, pid_t holder); /* as wrep_flocks_break_deadlock() */
	void (*expect_adoption)(struct wrep *w, uint64_t id); /* as wrep_flocks_expect_adoption() */
	bool (*has_readers)(struct wrep *w, uint64_t shm); /* as wrep_locks_have_readers() */
	int (*own_lock)(struct wrep_file *f, int type, struct wrep_bytes bytes); /* as wrep_lock_own() */
};

/* How far the delivery of committed entries has come. deliver.c advances it. */
struct wrep_delivered {
	/* The Raft loop holds it while it delivers an entry. It also guards `multi` of the replicated state. */
	pthread_mutex_t lock;
	/* Indexes, not counting barriers: the last entry that was delivered, and the one in delivery. */
	_Atomic uint64_t last, current;
	_Atomic uint64_t last_of_files; /* see wrep_last_change_of_files() */
	uint64_t term GUARDED_BY(lock);	  /* of the newest entry */
	_Atomic uint64_t bytes;		  /* of all entries since the start */
	struct rlog_delays commit_delays; /* of this node's entries */
};

/* What this node knows of the leader. */
struct wrep_leadership {
	struct rlog_view view;
	uint64_t sequence;    /* counts the changes of who may write here */
	uint64_t led_term;    /* the last term in which a leader was known */
	uint64_t served_term; /* the last term in which this node led with open fences */
	bool writers_paused;  /* apply/pause.c */
};

enum wrep_frost { WREP_THAWED, WREP_FREEZING, WREP_FROZEN }; /* of the applier: see wrep_freeze() */

/* What this node may do. Any thread reads it, under any lock. */
struct wrep_standing {
	_Atomic int writers;	      /* enum wrep_writers; use the functions of phase.h */
	_Atomic bool leads_last;      /* see wrep_leads_last() */
	_Atomic bool lacks_database;  /* it cannot repair one, so another node should lead */
	_Atomic bool unmounted;	      /* see wrep_unmounted() */
	_Atomic bool read_only;	      /* see wrep_read_only() */
	_Atomic bool begins_to_serve; /* the delegations may not know yet, so opens still wait */
	_Atomic enum wrep_frost frost;
};

/* How far a snapshot transfer is with the files that it keeps (db/difference.h). The steps follow each other in a circle, and
 * any of them becomes COLLECTING when the next transfer begins. The node serves only at NONE. */
enum wrep_keeping {
	WREP_KEEPING_NONE,
	WREP_KEEPING_COLLECTING, /* pages go into the differences */
	WREP_KEEPING_APPLYING,	 /* the checksums are proved, and the differences are queued */
	WREP_KEEPING_SYNCING,	 /* they are in the files, and a snapshot is due */
	WREP_KEEPING_SYNCED,	 /* the snapshotter has taken it, and removed the mark */
};

/* The progress of the current or last snapshot transfer to this node. repair/ counts it. */
struct wrep_transfer {
	_Atomic enum wrep_keeping keeping;
	unsigned unapplied_jobs; /* the applier's, while APPLYING */
	_Atomic uint64_t compared_bytes, fetched_bytes, bytes_to_compare;
	_Atomic size_t fetched_files, files_to_fetch; /* in this attempt */
	_Atomic unsigned fetches;		      /* transfers that have succeeded */
	_Atomic unsigned repairs;		      /* files that the mender has repaired */
	_Atomic bool is_replayed;	  /* the proof has begun, so the mender may work */
	_Atomic bool proof_awaits_repair; /* of a database; the mender then queues it again */
};

/* A replica has what all folders share, and then a pointer to the private state of each. */
struct wrep {
	/* ---- set by wrep_open(), and not changed afterwards ---- */
	const struct wrep_up *up;
	struct wrep_config config;
	struct rlog *log;
	uint64_t node_id;
	uint64_t origin; /* of this process's transactions */
	struct wrep_queue *queue;
	/* The replicated state (state/state.h), except for the versions, which are in the databases. It belongs to the
	 * thread that delivers entries. */
	struct wrep_replicated *state;

	/* ---- shared ---- */
	/* Held for reading while a path is built and used, and for writing while a directory is renamed. It comes before
	 * all locks but the manifest's. */
	pthread_rwlock_t paths;
	struct wrep_delivered delivery;
	pthread_mutex_t lock;
	struct wrep_leadership leadership GUARDED_BY(lock);
	struct wrep_xattr *settings; /* include/cluster_settings.h; `lock` guards it like any list of db/xattr.h */
	struct wrep_phase phase;
	struct wrep_standing standing;
	struct wrep_transfer transfer;
	struct wrep_room room;
	struct {
		/* Both are set before the first delivery. Entries up to `made_until` may be delivered for the second
		 * time, and find their files. It is 0 once the node has served. */
		bool restored; /* from a snapshot */
		uint64_t made_until;
		/* An earlier process has renamed directories up to this entry, without a manifest (names/dir_rename.c). */
		uint64_t moved_until;
		/* snapshot/restore.c's, on the applier: a hash table, and how far the log was read for it */
		struct wrep_made_dir *made_dirs;
		uint64_t made_dirs_until;
		/* Transferred files may contain entries up to here, so they cannot be verified earlier. */
		uint64_t verify_from GUARDED_BY(lock);
	} restart;

	/* ---- opaque outside the folder that is named ---- */
	struct wrep_report *report;			    /* base/ */
	struct wrep_delegations *delegations;		    /* delegation/ */
	struct wrep_tables *tables GUARDED_AT_BY(lock);	    /* db/ */
	struct wrep_pins *pins;				    /* db/ */
	struct wrep_locals *locals;			    /* db/ */
	struct wrep_previous *previous;			    /* db/ */
	struct wrep_seal *seals;			    /* db/ */
	struct wrep_fresh *fresh;			    /* fresh/ */
	struct wrep_txns *txns;				    /* txn/ */
	struct wrep_waits *waits;			    /* txn/ */
	struct wrep_snapshotter *snapshotter;		    /* snapshot/ */
	struct wrep_current_manifest *manifest;		    /* snapshot/ */
	struct wrep_applier *applier;			    /* apply/ */
	struct wrep_repair *repair;			    /* repair/ */
	struct wrep_flocks *flocks;			    /* lock/ */
	struct wrep_leases *leases;			    /* lock/ */
	struct wrep_locks *locks;			    /* lock/ */
	struct wrep_promotion *promotions GUARDED_BY(lock); /* file/ */
};

#define WREP_LOG_BYTES (64u << 20) /* default of wrep_config.log_bytes */
/* What the log is kept about as small as. */
static inline uint64_t wrep_log_bytes(const struct wrep *w)
{
	return w->config.log_bytes ? w->config.log_bytes : WREP_LOG_BYTES;
}

#endif
