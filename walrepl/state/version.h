/* The replicated state of one database, and how the entries of its transactions move it. Private to walrepl.
 *
 * Pure: no thread, no lock, no file. Whoever owns a version guards it (the replica: by the database's lock).
 */
#ifndef WALREPL_STATE_VERSION_H
#define WALREPL_STATE_VERSION_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include "pages/pagesum.h"
#include "pages/superseded.h"
#include "record/entry.h"
#include "record/manifest.h"
#include "state/parts.h"

/* What becomes of an entry. */
enum wrep_verdict {
	WREP_REFUSED,	   /* every node passes it over */
	WREP_TAKES_EFFECT, /* on every node */
	WREP_PAST, /* as one of these, before: this state was restored with what came of it */
};

struct wrep_version {
	uint64_t version, index; /* of the entry that led to it */
	/* A database's modification time: that of its last commit, or what was set since. Checkpoints make the backing file's
	 * differ between nodes. 0: the backing file's counts, as for a regular file, and after a commit below level 10. */
	int64_t mtime_ns;
	bool wal_mode;		 /* page 1 says so */
	/* It is no database, but an ordinary file. (One without content is none: it may become either.) */
	bool plain;
	uint16_t tail; /* as in struct wrep_entry */
	/* Changes with each commit that no transaction of SQLite made, such as a copy. So two states of a database with the same mark
	 * differ by transactions only, except once in 65,535 cases. 0: there was none since a manifest that lacked the mark. */
	uint16_t copy_mark;
	/* The owner has no page images: checksums and sizes are the entries', and nothing is compared. */
	bool without_sums;
	bool unverified : 1; /* restored, and what the log's tail holds is not all applied again yet */
	bool is_copy : 1; /* a database whose last commit was a copy (txn/upload.h) */
	bool is_unqueried : 1; /* see unqueried.h */
	struct wrep_pagesum sum;
	struct wrep_parts *parts; /* of the open transaction; owned, or NULL */
};

/* The pages of a transaction, with their hashes. */
struct wrep_pages {
	bool known; /* its originator has filled in the rest when it was captured */
	const struct wrep_page_change *changes;
	struct wrep_page_change *owned; /* to be freed */
	uint32_t count;
	bool sets_wal_mode, wal_mode; /* page 1 is among them */
};

/* What a COMMIT, or one of those of a multi-commit, does to its database. The caller fills in `e` and the first four
 * (of `pages`: what is known), state/state.c the rest. */
struct wrep_change {
	struct wrep_version *v;	  /* NULL: there is no such database (any more) */
	struct wrep_pages pages;  /* `changes` may point into `parts` */
	struct wrep_superseded *history; /* gets the hashes that it supersedes; or NULL */
	bool past;		  /* the database has it already: it was restored with it */
	bool holds;		  /* it may take effect, as far as this database goes */
	bool nothing;		  /* it changes nothing but the version */
	struct wrep_parts *parts; /* of the transaction that was open: the caller's, or NULL */
	uint64_t sum;		  /* that its pages lead to */
	struct wrep_entry e;	  /* last, as its name is */
};

/* Clears `c`, and gives it a copy of `commit`. */
static inline void wrep_change_init(struct wrep_change *c, const struct wrep_entry *commit)
{
	memset(c, 0, offsetof(struct wrep_change, e));
	memcpy(&c->e, commit, WREP_ENTRY_NAMELESS_BYTES);
}

/* A database that the entry at `id` has made. */
void wrep_version_init(struct wrep_version *v, uint64_t id);
/* As a manifest says. `hash`: those of its pages, malloc'd; the version's from then on. 0, or -ENOMEM: then
 * `hash` stays the caller's. */
int wrep_version_restore(struct wrep_version *v, const struct wrep_manifest_db *d, uint64_t *hash);
void wrep_version_clear(struct wrep_version *v);

/* A restored version: do its page hashes add up to its checksum, now that the tail is applied? */
bool wrep_version_verify(struct wrep_version *v);
/* Sets the hash of an existing page, for wrep_version_verify() to judge. Does nothing once that has succeeded. */
void wrep_version_guess(struct wrep_version *v, uint32_t pgno, uint64_t hash);
/* The size of the file's committed content. */
uint64_t wrep_version_bytes(const struct wrep_version *v);

/* PAGES entry `e`. A verdict, or -ENOMEM. `*given_up`: the transaction that was open until now and has no
 * COMMIT to come, the caller's, or NULL. */
int wrep_version_pages(struct wrep_version *v, const struct wrep_entry *e, uint64_t index,
		       uint64_t term, struct wrep_parts **given_up);
/* DISCARD entry `e`. */
enum wrep_verdict wrep_version_discard(struct wrep_version *v, const struct wrep_entry *e,
				       uint64_t index, struct wrep_parts **given_up);
/* SETATTR entry `e`. It also comes again after a restart, and then must not undo the time of a later commit. */
void wrep_version_setattr(struct wrep_version *v, const struct wrep_entry *e, uint64_t index);
/* An entry of `term` has come: what is open of an older one has no COMMIT to come. The caller's, or NULL. */
struct wrep_parts *wrep_version_give_up_older(struct wrep_version *v, uint64_t term);
/* The database goes, or its open transaction is decided. The caller's, or NULL. */
struct wrep_parts *wrep_version_take_parts(struct wrep_version *v);

/* ---- the steps of a commit, in this order; state/state.c says when ---- */

/* May it take effect, by this database alone? Fills in `holds` and takes the open transaction. */
void wrep_version_judge(struct wrep_change *c, uint64_t term);
/* Its pages, and the checksum that they lead to. 0, -ENOMEM, -EBADMSG. */
int wrep_version_preview(struct wrep_change *c);
/* 0, or -ENOMEM: then nothing has changed. */
int wrep_version_take_effect(struct wrep_change *c, uint64_t index);
/* Does it concern this database, that is there and does not have it yet? */
bool wrep_change_concerns(const struct wrep_change *c);
void wrep_change_clear(struct wrep_change *c); /* not `parts`: these are the caller's */

#endif
