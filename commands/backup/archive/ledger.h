/* The ledger remembers which files of its line an archive has had, so that the archiver notices when one changes or disappears.
 *
 * The file CLUSTER-ledger has a line "NAME BYTES MTIME_NS" for each file that was read back (read_back.h). For a file in a remote
 * store both numbers are 0. New lines are appended, and a line that cannot be read is ignored. Without its line, a file is
 * read again, so the ledger is never synced.
 */
#ifndef COMMANDS_BACKUP_ARCHIVE_LEDGER_H
#define COMMANDS_BACKUP_ARCHIVE_LEDGER_H

#include "backup/archive/catalog.h"
#include "backup/archive/read_back.h"

struct fsd_ledger {
	int dir_fd;
	uint32_t cluster;
	bool is_remote; /* the files are in a store, which shows only their names */

	/* The results of fsd_ledger_compare(). */
	bool has_unread; /* the time ran out, so some files have not been read back */
	bool has_hole;	 /* a file is lost that a remaining base needs */

	/* private; zeros at first */
	struct fsd_ledger_entry *entries; /* the first `sorted` are in the catalog's order */
	size_t count, room, sorted;
	bool needs_rewrite;
};

/* Loads the ledger, and compares it with the sorted catalog of the archive. Reads back the files that are new or have changed, and
 * begins no further one after `budget_ms`. Removes those that fail from the catalog, and logs losses. Call it once. 0 or -errno. */
int fsd_ledger_compare(struct fsd_ledger *l, struct fsd_catalog *c, uint64_t budget_ms);

/* Drops the file of that name from the ledger, because it has expired and so is no loss. */
void fsd_ledger_forget(struct fsd_ledger *l, const char *name);

/* Saves the changes, and frees the entries. After a failure, the next comparison reads the same files again. */
void fsd_ledger_close(struct fsd_ledger *l);

#endif
