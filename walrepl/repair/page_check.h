/* Is a page what was committed? */
#ifndef WALREPL_REPAIR_PAGE_CHECK_H
#define WALREPL_REPAIR_PAGE_CHECK_H

#include "db/db.h"
#include "pages/extents.h"

#define WREP_IN_WAL UINT32_MAX /* in place of a page number: the damage is in the -wal */

struct wrep_found {
	uint32_t damaged; /* the first page that is; 0: none */
	bool lacks_memory; /* so nothing can be said */
	bool unreadable;  /* the disk gave an error for that page */
	bool in_motion;	  /* the file lacks the newest version, or is being written */
	bool missing;	  /* the file is not there */
};

/* `len` bytes were asked for of the database file at `off`, and `got` were read: what about the pages in there?
 * A page that is sound at a later read is corrected in `buf`. Nothing else is done about it. */
struct wrep_found wrep_pages_look(struct wrep_file *f, uint8_t *buf, size_t got, size_t len,
				  uint64_t off);
/* As wrep_pages_look(): are the pages what was committed? If not, their repair has begun, and nobody may get what was read. */
bool wrep_pages_are_sound(struct wrep_file *f, uint8_t *buf, size_t got, size_t len, uint64_t off);
/* Repair what was found, if anything was; no lock held. */
void wrep_found_repair(struct wrep_db *db, const struct wrep_found *found);
/* Is this the newest content of the page, as far as that can be said now? db->lock held. */
bool wrep_page_is_newest(const struct wrep_db *db, uint32_t pgno, const uint8_t *page)
	REQUIRES(db->lock);
/* Is the page, read from the file under this hold of db->lock, what it may be? It needs wrep_held_is_known(). */
bool wrep_page_is_sound(struct wrep_db *db, uint32_t pgno, const uint8_t *page) REQUIRES(db->lock);
/* Is the newest content of the page in the -wal, so that the file may hold an older one? */
bool wrep_page_is_in_wal(struct wrep_db *db, uint32_t pgno) REQUIRES(db->lock);
/* Reads a page of the pinned database file. Is it one that the file may not hold (db/held.h)? */
bool wrep_page_is_damaged(struct wrep_db *db, uint32_t pgno) REQUIRES(db->lock);
/* Has another thread call wrep_page_damaged(). */
void wrep_damage_note(struct wrep_db *db, uint32_t pgno) REQUIRES(db->lock);
void wrep_page_damaged(struct wrep_db *db, uint32_t pgno); /* say so, and repair; no lock held */
/* Is this node the only voter, so that no other can repair its files? */
bool wrep_has_only_copy(struct wrep *w);

/* The check of a transaction's overlay (pages/overlay.h), so that no commit carries damage to the other nodes. `db` is a
 * struct wrep_db whose lock is held, so damage is only noted. */
bool wrep_base_is_sound(void *db, const uint8_t *bytes, size_t len, uint64_t off);
void wrep_noted_damage_repair(struct wrep *w); /* no lock held */

#endif
