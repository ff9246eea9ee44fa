/* The bytes of a database's -journal. Each write is hashed and each read is checked (pages/extents.h), because SQLite's own checksum
 * covers only every 200th byte, and a rollback takes a bad record for the journal's end. A -journal that was copied in has no hashes.
 */
#ifndef WALREPL_DB_JOURNAL_H
#define WALREPL_DB_JOURNAL_H

#include "db/db.h"

/* Write and truncate the backing file. 0 or -errno. */
int wrep_journal_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off)
	REQUIRES(f->db->lock);
int wrep_journal_cut(struct wrep_file *f, uint64_t size) REQUIRES(f->db->lock);
/* Drops the hashes of a file that is emptied in another way, or freed. `f` may be NULL, or of another kind. */
void wrep_journal_forget(struct wrep_file *f);

/* As wrep_extents_check(). */
int wrep_journal_check_read(struct wrep_file *f, const struct wrep_piece *piece, size_t len)
	REQUIRES(f->db->lock);
/* As wrep_journal_read_hot(), and -EIO if the disk has lost the magic. */
int wrep_journal_read_checked_hot(struct wrep_file *f) REQUIRES(f->db->lock);
/* The size that the writes have given the file, at least. */
uint64_t wrep_journal_written_end(const struct wrep_file *f) REQUIRES(f->db->lock);
/* Has a read found damage since the journal's header was written? */
bool wrep_journal_is_damaged(const struct wrep_file *f) REQUIRES(f->db->lock);

#endif
