/* The wal-index of a database, which is at the beginning of its -shm. Private to walrepl; any thread.
 *
 * `salt` are the 8 bytes of the -wal's header.
 */
#ifndef WALREPL_SQLITE_WAL_INDEX_H
#define WALREPL_SQLITE_WAL_INDEX_H

#include <stdbool.h>
#include <stdint.h>
#include "sqlite/formats.h"

/* The header, twice, and the checkpoint information behind it. */
struct wrep_wal_index_head {
	uint8_t bytes[136];
};

/* Read it from a backing -shm. What the file lacks is zero, which is no valid wal-index. 0 or -errno. */
int wrep_wal_index_read(int shm_fd, struct wrep_wal_index_head *out);

/* False also while it is being written. */
bool wrep_wal_index_is_valid(const struct wrep_wal_index_head *head);

/* How far a wal-index is veiled. SQLite begins no transaction on a veiled one. */
enum wrep_veil {
	WREP_VEIL_NONE,
	/* The two copies of the header differ, which sends SQLite to a recovery. */
	WREP_VEIL_HEADER,
	/* The read marks also lie beyond every frame, which still holds after a writer has replaced the header. A checkpoint would
	 * pass over the readers of those marks, so its lock must be held meanwhile. */
	WREP_VEIL_ALL,
};

void wrep_wal_index_veil(struct wrep_wal_index_head *head, enum wrep_veil veil);

/* Compare the wal-index with what is committed in the -wal (`frames` frames of the generation with
 * `salt`). True where it lags, or is of another generation: then the next reader has to recover it
 * (wrep_wal_index_spoil()). False also when there is no valid wal-index. */
bool wrep_wal_index_lags(const struct wrep_wal_index_head *head, uint32_t frames,
			 const uint32_t salt[2]);

/* Who writes has a lock on this byte of the -shm (the WAL-index format, section 2.3; the next two are for a checkpoint and
 * a recovery), and who has a read transaction on one of those. */
#define WREP_SHM_WRITE 120u
#define WREP_SHM_READERS 123u
#define WREP_SHM_READERS_COUNT 5u
#define WREP_SHM_DEAD_MAN 128u /* every attached connection shares it */

/* Sets that read mark to the last frame, unless a reader would set none. Hold its lock. An error leaves it to the reader. */
void wrep_wal_index_move_mark(int shm_fd, unsigned mark);

/* Gives an emptied -shm the wal-index of an empty -wal. Hold the locks of a recovery. An error leaves it to SQLite. */
void wrep_wal_index_begin(int shm_fd);

/* The same for a -shm in use, with a salt that no connection knows. Nobody may hold a lock of a transaction. 0 or -errno. */
int wrep_wal_index_renew(int shm_fd);

/* Makes all read marks unused. Hold locks that keep them from changing. 0 or -errno. */
int wrep_wal_index_clear_marks(int shm_fd);

/* So many frames of the -wal are in use; 0 also when there is no valid wal-index. `old[i]`: whoever has a lock on byte
 * WREP_SHM_READERS + i does not see the last transaction. */
uint32_t wrep_wal_index_frames(const struct wrep_wal_index_head *head,
			       bool old[WREP_SHM_READERS_COUNT]);

/* How many frames of the generation with `salt` the wal-index names; 0 if it is invalid, or of another generation. */
uint32_t wrep_wal_index_frames_of(const struct wrep_wal_index_head *head, const uint32_t salt[2]);

/* Does the wal-index say that the first `frames` frames of that generation have all been copied into
 * the database file (nBackfill), or has it started over since? False also when there is no valid wal-index. */
bool wrep_wal_index_copied(const struct wrep_wal_index_head *head, uint32_t frames,
			   const uint32_t salt[2]);

/* The published frames that no checkpoint has copied, and the size of the database in pages, which is 0 if the -wal is
 * empty. False: there is no valid wal-index. */
bool wrep_wal_index_uncopied(const struct wrep_wal_index_head *head, struct wrep_frame_range *out,
			     uint32_t *page_count);

/* The frames that a checkpoint has set out to copy, and has not finished. False: the wal-index is of another generation. A writer
 * may be changing its header meanwhile. */
bool wrep_wal_index_checkpoint_range(const struct wrep_wal_index_head *head, const uint32_t salt[2],
				     struct wrep_frame_range *out);

#endif
