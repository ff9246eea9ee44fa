/* Keeps a writer that lacks SQLite's lock from harming a database through its -journal.
 *
 * Such a writer does not know it. Its handles were revoked, its database was replaced, its daemon was restarted, or a close in its
 * process has ended the lock. It still finds the -journal by name. Three rules stop it, and none needs to know its process:
 *
 *  1. A journal has one author: the handle that wrote its header. Until the author ends or closes the journal, no other handle
 *     opens it for writing, changes it, removes it, or plays it back.
 *  2. A journal holds only the pages that the database has. So playing it back undoes no commit. And every transaction journals
 *     page 1 with its change counter, so one that has read an older state cannot commit.
 *  3. Only the author's end of the journal commits. Any other end must complete a rollback.
 *
 * The author's proxy (proxy.h) may end the journal in its place. Each refusal is logged. Callers unlock by wrep_txn_unlock().
 */
#ifndef WALREPL_TXN_JOURNAL_GUARD_H
#define WALREPL_TXN_JOURNAL_GUARD_H

#include "db/db.h"

/* May the -journal be opened for writing? 0; WREP_AGAIN: its author may be dying; `error`. */
int wrep_journal_admit_open(struct wrep_db *db, int error, struct wrep_op *op) REQUIRES(db->lock);
/* May `len` bytes that do not end the -journal be written at `off`? 0, -EPERM or -errno. */
int wrep_journal_admit_write(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off,
			     const struct wrep_op *op) REQUIRES(db->lock);
/* May the -journal be cut to `size` bytes, which leave its magic? 0 or -EPERM. */
int wrep_journal_admit_cut(struct wrep_db *db, uint64_t size) REQUIRES(db->lock);
/* May the request write or truncate the database file? 0 or -EPERM. */
int wrep_journal_admit_page(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock);
/* May the request remove, truncate or zero the -journal? 0, WREP_AGAIN, -EBUSY or -errno; WREP_PENDING: it fails later. */
int wrep_journal_admit_end(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* May the owner of a transaction under the -journal sync the database? 0 or -errno; WREP_PENDING: it fails later. */
int wrep_journal_admit_sync(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

/* Has the author synced this -journal since its last write? Then it is committing, and also syncs the database. The sync of a
 * spill proves nothing, because synchronous=OFF may follow; SQLite writes another header after it. */
bool wrep_journal_author_syncs(const struct wrep_db *db) REQUIRES(db->lock);

/* Notes a close of `handle`, which may be of any file of the database: the journal's author then
 * stops being at work. `flush` NULL: the handle is gone. */
void wrep_journal_note_close(struct wrep_db *db, const struct wrep_handle *handle,
			     const struct wrep_op *flush) REQUIRES(db->lock);
/* Admits a close of the -journal. 0, or -EBUSY with a log line if it is a copied one: it is hot, and no
 * record was written as SQLite writes one. Other nodes would read the database without it. */
int wrep_journal_admit_close(struct wrep_file *f, const struct wrep_handle *handle)
	REQUIRES(f->db->lock);

#endif
