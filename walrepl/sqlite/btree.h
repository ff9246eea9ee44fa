/* What the pages of a database mean for the caches of an open connection. Pure: pages come through a callback.
 *
 * From SQLite's "Database File Format", sections 1.3 (the header), 1.6 (b-tree pages) and 1.7 (overflow
 * pages). The pages are checked as any other input.
 */
#ifndef WALREPL_SQLITE_BTREE_H
#define WALREPL_SQLITE_BTREE_H

#include <stdint.h>

/* One state of a database. */
struct wrep_btree {
	uint32_t page_size, page_count;
	/* Reads page `pgno`, from 1 to `page_count`, into `page_size` bytes. 0 or -errno. */
	int (*read)(void *ctx, uint32_t pgno, uint8_t *page);
	void *ctx;
};

/* Can a connection that knows `before`, or an earlier state, go on with `after`?
 *
 * SQLite keeps the parsed schema until the schema cookie changes, and the text encoding for good. In WAL mode it also keeps
 * the page size and the journal mode. Its own transactions respect all that, unless they leave WAL mode, but a copy of another
 * database may not. The change counter is not judged here. False also if a page cannot be read or makes no sense. */
bool wrep_btree_continues(const struct wrep_btree *before, const struct wrep_btree *after);

#endif
