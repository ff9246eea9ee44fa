/* Room for the writes to a regular file, before they are accepted.
 *
 * Until its commit is installed, a page takes space in the overlay, in the Raft log, and in the file. A write that is accepted must
 * find all three. So a large transaction claims the last two while it is written. base/room.h says what has to stay free.
 */
#ifndef WALREPL_TXN_ADMISSION_H
#define WALREPL_TXN_ADMISSION_H

#include "db/db.h"

/* Call it before `len` bytes go into the overlay at `off`. Returns 0, or -ENOSPC with a log line. A refusal changes nothing, and the
 * earlier writes can still commit. Do not pass it to wrep_space_asked(): it says nothing against this node. */
int wrep_admission_write(struct wrep_db *db, size_t len, uint64_t off) REQUIRES(db->lock);

/* The same before a commit of `bytes` of pages, of which `new_bytes` have no place in the file yet. It fails if another program
 * has taken the room, or if a truncation has turned much content into zeros, which no write has claimed. */
int wrep_admission_commit(struct wrep_db *db, uint64_t bytes, uint64_t new_bytes)
	REQUIRES(db->lock);

/* The commit has its place in the file, and still sends `bytes` to the Raft log. Lowers the claim to that. */
void wrep_admission_sending(struct wrep_db *db, uint64_t bytes) REQUIRES(db->lock);

#endif
