/* Compares what a writer believes with the pages that its transaction builds on.
 *
 * Leaves of the freelist never count as a difference. SQLite neither journals them before it reuses them, nor writes them after it
 * has freed them, so its cache and the file may disagree ("Database File Format", section 1.5).
 *
 * The database is pinned, and has its file. All functions return 1 for yes, 0 for no, or -errno if a page cannot be read.
 */
#ifndef WALREPL_TXN_BASE_PAGES_H
#define WALREPL_TXN_BASE_PAGES_H

#include "db/db.h"

struct wrep_base_header {
	uint32_t page_size, page_count; /* the count is 0 if the header has no valid one */
	uint32_t counter;		/* the change counter */
	uint32_t first_trunk;		/* of the freelist */
};

/* Does the file begin with a database header? If not, `*out` is all zero. `as_written`: with the overlay, if there is one. */
int wrep_base_header(struct wrep_db *db, bool as_written, struct wrep_base_header *out)
	REQUIRES(db->lock);
/* Are these bytes, which lie within one page, what a rollback has to restore at byte `off`? */
int wrep_base_holds(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
	REQUIRES(db->lock);
/* Does the overlay leave the database as the file has it, as a complete rollback does? */
int wrep_base_is_restored(struct wrep_db *db) REQUIRES(db->lock);
/* Is the disk to blame for a difference in the header, or in the page with the byte `off`? Then a repair begins.
 * The writer may have the sound page from the kernel's cache, so no other read would notice. */
bool wrep_base_is_damaged(struct wrep_db *db, uint64_t off) REQUIRES(db->lock);

#endif
