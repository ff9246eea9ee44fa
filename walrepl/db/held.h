/* Which content the files of a database may hold on this node.
 *
 * db->state has the hashes of the newest version. The database file may rightly be older: the applier has not come so far, or
 * the commits are in the -wal.
 *
 *	file's version ---- commits in the -wal ---- db->local.version ---- not applied ---- db->state.version
 *
 * So a page of the file may have the content of any of these versions. But once a checkpoint has written a page, the page must
 * have that content, or a lost write would go unnoticed. And the -wal must have the frames of its commits.
 */
#ifndef WALREPL_DB_HELD_H
#define WALREPL_DB_HELD_H

#include "db/db.h"

/* Where the next commit notes what it supersedes; NULL for a closed regular file, or if the hashes say nothing of the file. */
struct wrep_superseded *wrep_held_history(struct wrep_db *db) REQUIRES(db->lock);
/* Forgets the versions that the file cannot hold any more. Call it when db->local.version has risen. */
void wrep_held_retire(struct wrep_db *db) REQUIRES(db->lock);
/* Notes the number of committed frames in the -wal, before db->local.version rises for the last of them. 0: the database file
 * alone holds db->local.version, and the -wal may go. */
void wrep_held_note_frames(struct wrep_db *db, uint32_t frame_count) REQUIRES(db->lock);
/* The same after an application's commit to the -wal, as the capture counts them. */
void wrep_held_note_commit(struct wrep_db *db) REQUIRES(db->lock);
/* Writes whole committed pages from the -wal into the database file `fd`, and notes them. 0 or -errno. */
int wrep_held_checkpoint(struct wrep_db *db, int fd, const void *pages, size_t len, uint64_t off)
	REQUIRES(db->lock);

/* Are the hashes of db->local.version known? Otherwise no page can be judged. */
bool wrep_held_is_known(const struct wrep_db *db) REQUIRES(db->lock);
/* Is the file's version unknown although that is so? A page with a frame in the -wal can then not be judged. */
bool wrep_held_lacks_file_version(const struct wrep_db *db) REQUIRES(db->lock);
/* Did a page have this hash in a known version? */
bool wrep_held_was_committed(const struct wrep_db *db, uint32_t pgno, uint64_t hash)
	REQUIRES(db->lock);
/* May the database file hold `page`, whose hash is `hash`? Any content passes for a page that was never written, and
 * for a page of a regular file that an unapplied commit changes. */
bool wrep_held_allows(const struct wrep_db *db, uint32_t pgno, const uint8_t *page, uint64_t hash)
	REQUIRES(db->lock);
/* Has a newer commit cut off this page of the file? Then it is one that was committed, or zeros after a checkpoint. */
bool wrep_held_has_cut_page(const struct wrep_db *db, uint32_t pgno) REQUIRES(db->lock);
/* Has a checkpoint written the newest content of the page? */
bool wrep_held_is_copied(const struct wrep_db *db, uint32_t pgno) REQUIRES(db->lock);

#endif
