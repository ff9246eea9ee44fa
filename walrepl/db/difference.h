/* What a snapshot transfer brings for a file that applications have open.
 *
 * Such a file is *kept*: the transfer does not write it, so its handles go on with the previous content, the *base*. The pages
 * that differ collect in an unnamed sparse file. First come the leader's pages, and then those of the entries since its
 * snapshot. When the checksum is proved, the difference is *sealed*, and applied as one transaction.
 *
 * Meanwhile db->state describes the base together with the difference, and db->local the base alone. The database counts as
 * lagging whatever the two versions are, so nothing is committed on the base. A checkpoint may move its pages.
 *
 * Memory: a bit for each page, and from the seal on four bytes for each page that differs. Nothing outlives the process.
 *
 * Only the applier calls these functions, without a lock unless one is named.
 */
#ifndef WALREPL_DB_DIFFERENCE_H
#define WALREPL_DB_DIFFERENCE_H

#include "db/db.h"
#include "record/entry.h"
#include "sqlite/conn.h"

/* What the base and the difference are together. The caller that adds pages updates it. */
struct wrep_difference_target {
	uint64_t version, index; /* as in struct wrep_db_local */
	bool wal_mode;
	bool plain; /* a regular file */
	uint64_t file_bytes;
};

/* A sealed difference, as one transaction. */
struct wrep_difference_txn {
	struct wrep_conn_txn txn;   /* valid as long as the seal */
	enum wrep_commit_mode mode; /* REPLACE: open connections cannot go on with it */
	bool changes_nothing;
	int64_t mtime_ns; /* PLAIN */
};

/* Marks the database as kept through a snapshot transfer, and gives it a difference to collect the new pages. An existing
 * one keeps its pages, unless it is sealed. 0; -ESTALE: its name no longer leads to its backing file; -errno. */
int wrep_difference_begin(struct wrep_db *db);
/* Frees the database's difference, if it has one. It is then no longer kept. [also for the last reference] */
void wrep_difference_end(struct wrep_db *db) REQUIRES(db->lock);
/* The database's difference, or NULL if it is not kept. Takes its lock. */
struct wrep_difference *wrep_difference_of(struct wrep_db *db);
struct wrep_difference_target *wrep_difference_target(struct wrep_difference *d);
/* The index of the last entry that the file's previous content, the base of the difference, may include. */
uint64_t wrep_difference_base_index(const struct wrep_difference *d);
/* Can the difference be applied as one transaction, from the content that was kept through the snapshot transfer to
 * db->state? Takes the database's lock. */
bool wrep_difference_can_apply(struct wrep_db *db);
/* Forgets all pages of its difference, if it has one, and frees their disk space. Takes its lock. */
void wrep_difference_abandon(struct wrep_db *db);
bool wrep_difference_is_sealed(const struct wrep_difference *d);

/* ---- before the seal ---- */

/* Sets the page size and count. Another page size forgets all pages, also those of the base. Pages
 * after the first `page_count` are forgotten, too. 0 or -errno. */
int wrep_difference_resize(struct wrep_difference *d, uint32_t page_size, uint32_t page_count);
/* Stores `count` consecutive pages. 0, -ENOSPC, -errno; the call can be repeated. */
int wrep_difference_write(struct wrep_difference *d, uint32_t first, uint32_t count,
			  const void *pages);
/* Adds a transaction's size and pages. Returns as wrep_difference_write(). */
int wrep_difference_add(struct wrep_difference *d, const struct wrep_conn_txn *txn);
/* Is the page stored, or in the base? */
bool wrep_difference_has(const struct wrep_difference *d, uint32_t pgno);
/* Reads `count` consecutive pages. One that it does not have is zeros. 0 or -errno. */
int wrep_difference_read(struct wrep_difference *d, uint32_t first, uint32_t count, uint8_t *pages);

/* Finds the pages that really differ from the base, and how they are to be applied. 0 or -errno. */
int wrep_difference_seal(struct wrep_difference *d, struct wrep_difference_txn *out);

#endif
