/* The fields of a database that a regular file seldom needs. There may be hundreds of thousands of regular files.
 *
 * Read them through db->extra, which is never NULL: at first it points to one constant struct with the initial values.
 * Change them through wrep_db_extra(). Its first call gives the database a struct of its own, which lasts as long as the
 * database does.
 */
#ifndef WALREPL_DB_EXTRA_H
#define WALREPL_DB_EXTRA_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>
#include "allowance.h"
#include "pages/superseded.h"

struct wrep_backlog;
struct wrep_db;
struct wrep_difference;
struct wrep_file;
struct wrep_handle;
struct wrep_outgoing;
struct wrep_seen;
struct wrep_source;
struct wrep_streaming;
struct wrep_watched;

/* The writes to the -wal that have succeeded without a commit: txn/missed.c. */
struct wrep_acknowledged {
	uint32_t committed, salt[2]; /* they lie behind so many frames of that generation */
	uint32_t first, end;	     /* the frames that they have touched */
	uint32_t commit;	     /* the frames up to the newest commit header */
	uint32_t suspect;	     /* the writer may take so many frames for committed; or 0 */
	uint32_t gap;		     /* `suspect`, while its last frame is unwritten; or 0 */
	pid_t tid;		     /* wrote last */
	uint64_t spoiled_off;	     /* the last byte that the capture has changed, or 0 */
	uint8_t spoiled_byte;
	bool is_missed; /* a commit; the applier has yet to revoke the handles */
};

/* The last use of the -journal. */
struct wrep_journal_use {
	const struct wrep_file *file; /* until its close, even if it is removed; only compared */
	pid_t tid;		      /* opened it for writing, or wrote its header */
	bool is_open;		      /* and no writable descriptor has been closed since */
	/* It wrote the header, and no page that differs since: see is_commit() in txn/commit.c. */
	bool announces;
};

/* The handle that has written the header of the -journal: txn/journal_guard.c. */
struct wrep_journal_author {
	const struct wrep_handle *handle; /* NULL: it is gone */
	const struct wrep_file *file;	  /* the handle keeps it alive */
	bool is_at_work;		  /* it has neither ended nor closed the journal */
	uint32_t page_size, page_count;	  /* by the header */
	uint32_t counter;		  /* the database's change counter at that time */
	uint32_t pgno;			  /* of the record that it is writing */
	uint64_t page_at;		  /* where the page of that record begins, or 0 */
};

/* The versions that another node has asked this one to confirm: fresh/reader.c. */
struct wrep_question {
	uint64_t node; /* 0: none */
	uint64_t first, last;
	uint64_t asked_ms; /* when it last asked */
};

/* The process that has opened each handle of the database, in no order: users.c. */
struct wrep_openers {
	pid_t *processes; /* owned */
	size_t count, capacity;
};

/* Grouped by owner, as struct wrep_db is. db->lock guards it. */
struct wrep_extra {
	/* ---- changed by db/ ---- */
	struct wrep_backlog *backlog;	    /* what the files lag behind, on disk; or NULL */
	struct wrep_difference *difference; /* while a snapshot transfer keeps it; or NULL */
	struct wrep_seen *seen;		    /* by its name, while that changes: files.c */
	/* A program whose database was replaced: users.c. */
	struct rlog_allowance stranger_lines;
	struct wrep_openers openers;
	const struct wrep_handle *reader; /* the last that was opened read-only, while it is open */
	pid_t reader_tid;		  /* opened it */
	pid_t refused_tid;		  /* was refused the -shm, and has not tried again; or 0 */
	/* A mounted descriptor that holds RESERVED, for the next connection, or -1. */
	int reserved;
	/* What the files may hold: held.c. */
	struct wrep_superseded superseded;
	/* What checkpoints of this -wal have written: hashes by page number; 0 after a failed write. */
	struct wrep_numbers copied_pages;
	uint64_t file_version; /* before the first commit in the -wal */
	uint32_t wal_frames;   /* committed to the -wal; 0: the file needs none of it */
	/* A -wal that grows: long_wal.c. */
	uint64_t long_wal_bytes;
	bool long_wal_told;
	bool maps_shm; /* the daemon's connection has the -shm mapped: attach.c */

	/* ---- changed by txn/ ---- */
	int wal_ended; /* how a transaction in the -wal failed, if none has begun since: its rest may come */
	struct wrep_acknowledged acknowledged;
	struct wrep_journal_use journal;
	struct wrep_journal_author author;
	pid_t writers_opener;	      /* the thread that opened the last writer's files: proxy.h */
	struct wrep_watched *watched; /* exclusive.c: for the end of the session, or NULL */
	struct {
		uint32_t count;	  /* how often it was played, or had a side file played into it */
		uint64_t version; /* at the last of these */
	} joined;
	struct wrep_streaming *streaming; /* parts that leave before the transaction is complete */
	const struct wrep_source *stream_source; /* where their entries come from */
	struct wrep_outgoing *to_discard;	 /* parts that wait for a DISCARD alone */
	struct rlog_allowance refusal_lines;
	struct wrep_cipher_refusal { /* encrypted.c */
		const char *text;    /* static, or NULL */
		uint64_t version;    /* of the database at that time */
		struct rlog_allowance lines;
	} cipher_refusal;
	uint64_t lost_ns; /* when writes to the regular file were last taken back, or 0 */

	/* ---- changed by file/ ---- */
	/* The last write to the -wal: wal.c. The handle may be closed. */
	const struct wrep_handle *wal_handle;
	pid_t wal_tid;
	struct wrep_query_report { /* unqueried.c */
		uint64_t version, leader;
		uint64_t since_ms, due_ms; /* of the first note about these two, and of the next */
	} query_report;
	struct wrep_linker { /* hard_link.c: the last thread that tried to link the replaced file */
		pid_t tid;
		bool was_refused;
	} linker;

	/* ---- changed by lock/ ---- */
	/* Until then, a lock call on the database [0] or its -shm [1] repeats one that gave up waiting for the cluster. The lock
	 * table cannot remember that: the file may have no lock between the two. */
	uint64_t retries_until_ms[2];

	/* ---- changed by db/ lock/ ---- */
	/* 1 + the delivered version when an application last got a lock on the readers' bytes; 0: none has since the first open. */
	uint64_t locked_version;

	/* ---- changed by snapshot/ ---- */
	pthread_cond_t wal_free; /* db->sync.wal_hold is not RESETTING any more */

	/* ---- changed by apply/ ---- */
	struct wrep_overwriter { /* idle.c: the open that has revoked its own process's handles */
		pid_t tid;
		uint64_t blocked_ms; /* the arrival of its retry, if that has met another handle */
	} overwriter;
	/* About handles that were revoked, because applications would not notice a change. */
	struct rlog_allowance unnoticed_lines;
	/* The last version of another node that has raised the change counter, or an earlier one. */
	uint64_t raised_version;
	uint32_t frames_to_copy; /* in the -wal that the daemon wrote, not checkpointed yet */
	pid_t holder; /* who kept it busy when that was asked last, or 0 (apply/apply.c) */

	/* ---- changed by fresh/ ---- */
	struct wrep_question question;
	uint64_t locked_ms;  /* when an application's lock last kept a transaction out; 0: never */
	uint64_t shut_until; /* the version at which it opens again: see reader.h */
	struct wrep_dormancy { /* dormant.h */
		enum { WREP_AWAKE, WREP_DORMANT, WREP_WAKING } state;
		unsigned entering;    /* lock calls that may begin a read at any moment */
		unsigned unread;      /* questions since the last of those */
		uint64_t read_ms;     /* the last of those while another node could write */
		uint64_t due_version; /* WAKING: what the files must show; 0: not known yet */
	} dormancy;

	/* ---- changed by db/ fresh/ ---- */
	enum {
		WREP_NEVER_VEILED,
		WREP_VEILED,
		WREP_UNVEILED
	} veil; /* with cluster locks: see veil.h */
};

/* Set `db->extra` up for a new database, and free it after the last reference. */
void wrep_extra_init(struct wrep_db *db);
void wrep_extra_free(struct wrep_db *db);

#endif
