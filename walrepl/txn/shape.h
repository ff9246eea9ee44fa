/* What the overlay of a transaction leaves behind. */
#ifndef WALREPL_TXN_SHAPE_H
#define WALREPL_TXN_SHAPE_H

#include "db/db.h"

/* The shape that the overlay leaves behind, from the header of page 1; false: no database. Both 0: an
 * empty one. `whole`: all pages that the header speaks of are there. db->lock held. */
bool wrep_overlay_shape(struct wrep_db *db, uint32_t *page_size, uint32_t *page_count, bool *whole)
	REQUIRES(db->lock);
/* The same. Unless the database is empty, `head` gets the WREP_DB_HEADER_BYTES of its header. */
bool wrep_overlay_header_and_shape(struct wrep_db *db, uint8_t *head, uint32_t *page_size,
				   uint32_t *page_count, bool *whole) REQUIRES(db->lock);
/* Does the file begin with the magic of a database? It need not have an overlay. */
bool wrep_overlay_has_magic(struct wrep_db *db) REQUIRES(db->lock);
/* Refuses a transaction after which the database would begin with the WREP_DB_HEADER_BYTES at `head`, if they name a foreign
 * format (sqlite/formats.h). 0, or -EIO with a log line. */
int wrep_admit_format(struct wrep_db *db, const uint8_t *head) REQUIRES(db->lock);
/* Is it a complete database, with a header that SQLite accepts? */
bool wrep_overlay_is_image(struct wrep_db *db) REQUIRES(db->lock);
/* Would the checksum of that database count a lock page from its time as a regular file? No entry could drop that page. */
bool wrep_overlay_keeps_lock_page(struct wrep_db *db) REQUIRES(db->lock);
/* The page count of that shape, with the committed pages behind it that the file still has. SQLite cuts a shrunken
 * database only when nothing can undo the transaction, and does not journal those pages. So they stay until that
 * truncation, which is a commit of its own (file/database.c). db->lock held. */
uint32_t wrep_overlay_uncut_pages(const struct wrep_db *db, uint32_t page_size, uint32_t page_count)
	REQUIRES(db->lock);
/* The shape of an ordinary file; `tail` as in struct wrep_entry. db->lock held. */
void wrep_overlay_plain_shape(struct wrep_db *db, uint32_t *page_size, uint32_t *page_count,
			      uint16_t *tail) REQUIRES(db->lock);
/* The pages of the overlay that differ from the committed ones: malloc'd. 0 or -errno. db->lock held. */
int wrep_overlay_changes(struct wrep_db *db, uint32_t page_size, uint32_t page_count,
			 struct wrep_page_change **out, uint32_t *count) REQUIRES(db->lock);
/* Does the overlay show just what the database file holds? (Which may be older than what is committed.) db->lock
 * held. */
bool wrep_overlay_restores(struct wrep_db *db) REQUIRES(db->lock);

#endif
