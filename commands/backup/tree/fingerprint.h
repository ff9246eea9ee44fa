/* Shows whether a mount already has an entry of a restore's source, so that the restore need not write it. */
#ifndef COMMANDS_BACKUP_TREE_FINGERPRINT_H
#define COMMANDS_BACKUP_TREE_FINGERPRINT_H

#include <openssl/evp.h>
#include <openssl/sha.h>
#include <stdint.h>
#include "backup/tree/walk.h"

/* Covers an entry's type, mode, owner and extended attributes. For a file or a link, it also covers the modification time and the
 * content. Equal bytes mean equal entries. */
struct fsd_fingerprint {
	uint8_t bytes[SHA256_DIGEST_LENGTH];
};

/* Begins the fingerprint of an open entry. The caller adds a file's content to the result with EVP_DigestUpdate(), and passes
 * it to fsd_fingerprint_end(). NULL: out of memory, or the attributes cannot be read. */
EVP_MD_CTX *fsd_fingerprint_begin(const struct fsd_entry *e);

/* Returns the fingerprint, and frees `digest`. After NULL, the fingerprint is one that no entry has. */
struct fsd_fingerprint fsd_fingerprint_end(EVP_MD_CTX *digest);

/* Does an entry of a mount have this fingerprint? False also after an error. `e` is not open, and has `path`, `st`, `dir_fd` and
 * `name`. `data_fd` is the mount's data directory, from which a file's content is read: through the mount, that would cost about
 * half as much as writing it. So the caller must know that the node is current, and that it reports no damage in the file. */
bool fsd_fingerprint_matches(const struct fsd_fingerprint *wanted, struct fsd_entry e, int data_fd);

#endif
