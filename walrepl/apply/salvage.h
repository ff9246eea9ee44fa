/* Saves what is left of backing files that another program has removed or damaged. No lock held. [applier] */
#ifndef WALREPL_APPLY_SALVAGE_H
#define WALREPL_APPLY_SALVAGE_H

#include "db/db.h"

/* Copies the committed pages of a -wal into the database file, without SQLite. 0 or -errno. */
int wrep_wal_copy(struct wrep_capture *capture, int wal_fd, int db_fd);

/* Has the open -wal lost its header, while the wal-index still names frames of it? [any thread] */
bool wrep_wal_is_emptied(struct wrep_db *db) REQUIRES(db->lock);

/* Does the wal-index name a frame that is damaged, missing or unreadable? Reads the whole open -wal. */
bool wrep_wal_is_broken(struct wrep_db *db) REQUIRES(db->lock);

/* Makes the substitute of a pinned file outlast a restart, if it has one (db/state_files.h). 0 or -errno. */
int wrep_salvage_keep(struct wrep_db *db) REQUIRES(db->lock);

/* Reduces a damaged file to one backing file, which can be written without SQLite. A database's handles are revoked, and its
 * -wal is copied and removed. A missing file gets a substitute (db/state_files.h).
 * 0; -EBUSY: a commit is undecided; -errno. */
int wrep_salvage_isolate(struct wrep_db *db);

/* Copies the newest pages of an open -wal into the database file, and empties it. The open capture also knows the frames behind a
 * damaged one. wrep_salvage_isolate() must follow. 0; -EBUSY: a commit is undecided, or the -wal is closed;
 * -ENODATA: its last frame is damaged; -errno. */
int wrep_salvage_empty_wal(struct wrep_db *db);

/* Uses the file that lies under the name of a missing one, if there is any. Its pages are still to be checked. 0 or -errno. */
int wrep_salvage_adopt(struct wrep_db *db);

/* Puts the open file and its -wal back into the data directory, if their names are gone. Handles stay valid. A copy sets the damage
 * mark, which the caller removes. Returns how many files it has put back; -ENOSPC: there is no room for a copy; -errno. */
int wrep_salvage_names(struct wrep_db *db);

/* Frees the space of an open file that has no name, and no room for a copy. Isolates it, and puts an empty substitute in its
 * place, so other nodes must have its pages. 0; -ENOSPC: that would free nothing; or as wrep_salvage_isolate(). */
int wrep_salvage_discard(struct wrep_db *db);

/* Checks an open file: reports it if it was cut, and queues wrep_salvage_names() if it has lost a name. Returns whether it
 * has queued that. [any thread] */
bool wrep_salvage_watch(struct wrep_db *db);

#endif
