/* What applications see of a database while its name changes.
 *
 * Its former files are nobody's any more by then, and what is in its -wal is on its way into the database file, which
 * may take a while. So there is none that could be opened, or checked, or made durable. But there is a database of that
 * name: who looks for it finds this, and who opens it waits until the name is another one.
 */
#ifndef WALREPL_DB_SEEN_H
#define WALREPL_DB_SEEN_H

#include <sys/stat.h>
#include "db/db.h"

struct wrep_seen {
	struct wrep_file *file; /* a reference; it is none of db->files */
	struct stat st;		/* of the database file, as it was */
};

/* All with db->lock held. */

/* The database file, which is open, is about to go. Where memory is missing, the name leads nowhere then. [applier] */
void wrep_seen_begin(struct wrep_db *db, const struct wrep_file *former) REQUIRES(db->lock);
/* The name is another, or will not be. The kernel has kept nothing of what was seen: to it that was no
 * database (wrep_file_is_database()). */
void wrep_seen_end(struct wrep_db *db) REQUIRES(db->lock);
/* What has that kind: as wrep_db_file(), or this. */
struct wrep_file *wrep_db_seen(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);

static inline bool wrep_seen_is(const struct wrep_db *db, const struct wrep_file *f)
	REQUIRES(db->lock)
{
	return db->extra->seen && db->extra->seen->file == f;
}

#endif
