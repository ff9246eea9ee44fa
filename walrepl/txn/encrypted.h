/* Refuses the encrypted databases that cannot be replicated, and remembers why for wrep_databases().
 *
 * The daemon needs a plaintext header, for the page size and the journal mode. And the database must use no -journal: the cipher
 * encrypts each page again for it, so rule 2 of journal_guard.h cannot hold. That leaves WAL mode, MEMORY and OFF.
 */
#ifndef WALREPL_TXN_ENCRYPTED_H
#define WALREPL_TXN_ENCRYPTED_H

#include "db/db.h"

enum wrep_cipher_fault {
	WREP_CIPHER_HIDES_HEADER,
	WREP_CIPHER_LACKS_WAL,
	WREP_CIPHER_LEGACY_WAL, /* the checksums of its frames are those of the plaintext */
};

/* Logs the refusal, with the setup that works. Returns -EIO. */
int wrep_encrypted_refuse(struct wrep_db *db, enum wrep_cipher_fault fault) REQUIRES(db->lock);
/* The cause and the remedy of the last such refusal, as a static string. NULL: there was none since the last commit. */
const char *wrep_encrypted_refusal(const struct wrep_db *db) REQUIRES(db->lock);

/* Is the backing file an encrypted database with a plaintext header? Reads its page 1. */
bool wrep_encrypted_is_stored(const struct wrep_db *db) REQUIRES(db->lock);

/* Does the overlay, which has no database header, begin with what looks like ciphertext? */
bool wrep_encrypted_hides_header(struct wrep_db *db) REQUIRES(db->lock);
/* May SQLite commit the overlay, which begins with the parsed `header`? 0, -EIO after a log line, or -ENOMEM. */
int wrep_encrypted_admit_commit(struct wrep_db *db, const uint8_t *header) REQUIRES(db->lock);

#endif
