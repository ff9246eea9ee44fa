/* Room for the writes to a regular file, before they are accepted.
 *
 * Until its commit is installed, a page takes space in the overlay, in the Raft log, in the file, and often in a spool. A write that
 * is accepted must find all of these. So a large transaction claims the last three while it is written. base/room.h says what has to
 * stay free.
 */
#ifndef WALREPL_TXN_ADMISSION_H
#define WALREPL_TXN_ADMISSION_H

#include "db/db.h"
#include "txn/commit.h"

/* Checks for room before `len` bytes go into the overlay at `off`. Returns 0, or -ENOSPC with a log line. A refusal changes
 * nothing, and the earlier writes can still commit. Do not pass it to wrep_space_asked(): it says nothing against this node. */
int wrep_admission_write(struct wrep_db *db, size_t len, uint64_t off) REQUIRES(db->lock);

/* Checks for room before a commit, of whose pages `new_bytes` have no place in the file yet. 0, or -ENOSPC if another
 * program has taken the room, or if a truncation has turned much content into zeros, which no write has claimed. */
int wrep_admission_commit(const struct wrep_commit *c, uint64_t new_bytes) REQUIRES(c->db->lock);

/* Lowers the claim to the `pages` that the commit still has to send. Its place in the file is allocated already. */
void wrep_admission_sending(const struct wrep_commit *c, uint32_t pages) REQUIRES(c->db->lock);

#endif
