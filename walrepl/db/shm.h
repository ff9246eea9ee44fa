/* The wal-index that applications share, read and invalidated by a thread that is not the applier.
 *
 * With passthrough the backing -shm is the wal-index. Without it the kernel's cache is, and the backing file has only
 * what the kernel wrote back, up to half a minute ago. Callers hold db->lock, so they cannot use the mount; the host
 * asks the kernel instead.
 */
#ifndef WALREPL_DB_SHM_H
#define WALREPL_DB_SHM_H

#include "sqlite/wal_index.h"

struct wrep_file;

/* Read the head of the wal-index in `shm`. True: it is current. False: it may be older, or is invalid because it could
 * not be read. */
bool wrep_shm_read_head(struct wrep_file *shm, struct wrep_wal_index_head *out);

/* Does the wal-index say that these frames are in the database file? As wrep_wal_index_copied(), which an older
 * head never says too early. `shm` may be NULL: no. */
bool wrep_shm_copied(struct wrep_file *shm, uint32_t frames, const uint32_t salt[2]);

/* Make the wal-index invalid, so that the next reader recovers it. Does nothing to NULL, or a -shm that nobody has
 * open. 0 or -errno. */
int wrep_shm_spoil(struct wrep_file *shm);

#endif
