/* Reads the pages of an encrypted database as they are stored, between two transactions.
 *
 * SQLite cannot load the schema of such a database, so no query returns a page. But it can hold a read transaction, which needs
 * only the header. Meanwhile this reader gets each page from the -wal or from the database file, through SQLite's own
 * descriptors: closing any other would end the process's locks.
 *
 * The same goes for a schema in the dialect of another engine or version, and for a database in a foreign format
 * (sqlite/formats.h). For the latter, SQLite's SHARED lock stands in for the transaction, and only the database file is read.
 */
#ifndef WALREPL_COPIES_RAW_H
#define WALREPL_COPIES_RAW_H

#include <sqlite3.h>
#include "copies.h"
#include "sqlite/wal_index.h"

struct wrep_raw {
	uint32_t page_size;
	uint32_t page_count; /* from wrep_raw_begin() on */
	uint8_t reserved_bytes;
	bool is_foreign; /* and not encrypted */
	bool is_dialect; /* neither of them; the connection's last error names the definition */
	/* private */
	sqlite3 *db;
	sqlite3_file *file, *wal;	/* `wal` is NULL with a rollback journal */
	struct wrep_frame_range frames; /* that the database file may lack */
	uint32_t *newest;		/* by page number: 1 + its newest of these frames, or 0 */
};

/* Is the connection's database foreign, in another dialect, or encrypted with a plaintext header? Returns 0 if not.
 * Returns 1 with `*out`, which holds no lock yet; or -errno with a line. The connection must outlast the reader. */
int wrep_raw_open(struct wrep_raw **out, sqlite3 *db, char problem[WREP_PROBLEM_SIZE]);
bool wrep_raw_is_in_wal_mode(const struct wrep_raw *r);
/* Begins the read transaction, which lasts until the connection is closed. Reads no frame. 0, or -errno with a line. */
int wrep_raw_begin(struct wrep_raw *r, char problem[WREP_PROBLEM_SIZE]);
/* Reads page `pgno`, from 1 to `page_count`, into `page_size` bytes. 0, or -errno with a line. */
int wrep_raw_read(struct wrep_raw *r, uint32_t pgno, uint8_t *page,
		  char problem[WREP_PROBLEM_SIZE]);
void wrep_raw_close(struct wrep_raw *r); /* NULL: nothing */

#endif
