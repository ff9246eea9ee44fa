/* Is a -wal what was committed, and may it go?
 *
 * The capture has the header and the page hash of each committed frame. It may have read them from the disk, and then ends at a
 * damaged frame. So their number is kept apart (db/held.h). The capture itself checks uncommitted frames.
 */
#ifndef WALREPL_REPAIR_WAL_CHECK_H
#define WALREPL_REPAIR_WAL_CHECK_H

#include "db/db.h"
#include "repair/page_check.h"

/* As wrep_pages_look(), for a -wal. */
struct wrep_found wrep_frames_look(struct wrep_file *f, uint8_t *buf, size_t got, size_t len,
				   uint64_t off);
/* Brings the capture up to date, and gives its position. False: there is no capture, or it lacks committed frames. */
bool wrep_wal_load(struct wrep_db *db, struct wrep_wal_position *at) REQUIRES(db->lock);
/* Does the disk lack committed frames? Reads all of the -wal. */
bool wrep_wal_lacks_frames(struct wrep_db *db) REQUIRES(db->lock);
/* May an application write the -wal? Not if the capture has found committed frames damaged, which is noted for repair. */
bool wrep_wal_can_continue(struct wrep_db *db) REQUIRES(db->lock);
/* Has the database file every page of the -wal, so that the -wal may go? If the cause of a no is damage, that is noted for
 * repair. If it is a wrong wal-index, and the fence is open, that is invalidated. */
bool wrep_wal_is_copied(struct wrep_db *db) REQUIRES(db->lock);
/* After SQLite has tried to do what the frames forbid: notes damage of the -wal for repair, or else invalidates the wal-index.
 * Behind a closed fence only the applier may call it, because the applier must recover the wal-index then. */
void wrep_wal_blame_index(struct wrep_db *db) REQUIRES(db->lock);

#endif
