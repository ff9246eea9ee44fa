/* The checkpoint of a cipher that encrypts each page again.
 *
 * SQLite3 Multiple Ciphers decrypts a frame, and encrypts the page with a new nonce for the database file. No transaction has
 * committed those bytes, and they would differ on each node. So the file gets the frame's own bytes instead, which are what
 * SQLCipher's checkpoint and the daemon's write. Nothing that the application has written is stored.
 *
 * A checkpoint announces its last frame in the wal-index before it copies (nBackfillAttempted). No reader has an older snapshot
 * than that, so the newest image of a page up to that frame may be in the file at any time.
 */
#ifndef WALREPL_FILE_REENCRYPTED_H
#define WALREPL_FILE_REENCRYPTED_H

#include "db/db.h"
#include "txn/writer.h"

/* Stores the committed page in place of `w`, if that is a cipher's checkpoint write of uncommitted
 * bytes to a database in WAL mode. 0; -EPERM if it is not; or -errno. */
int wrep_reencrypted_write(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);

#endif
