/* A regular file that grows without the kernel's knowledge keeps its previous size for a moment.
 *
 * The kernel caches the last page of a file with zeros behind the end. A reader that follows the file (tail -f) asks for the
 * size, and reads up to there from the cache. So the new size must not show before that page is dropped.
 *
 * The page is dropped once more after the new size shows: the kernel may have learned the previous size in between, and
 * zeroed what lies behind it.
 */
#ifndef WALREPL_DB_GROWTH_H
#define WALREPL_DB_GROWTH_H

#include <sys/stat.h>
#include "db/db.h"

/* The size as applications here have written it, with what is not committed. 0 if it cannot be read. The database is pinned,
 * and db->lock held. */
uint64_t wrep_growth_size(const struct wrep_db *db) REQUIRES(db->lock);
/* The file appears no longer than `size_bytes` until wrep_growth_show(). Calls may overlap. db->lock held. */
void wrep_growth_hide(struct wrep_db *db, uint64_t size_bytes) REQUIRES(db->lock);
void wrep_growth_show(struct wrep_db *db); /* any thread; takes no lock */
/* Limits the size in `st` accordingly. db->lock held. */
void wrep_growth_limit(const struct wrep_db *db, struct stat *st) REQUIRES(db->lock);

#endif
