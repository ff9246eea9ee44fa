/* The free space that archives, backups and other copies leave for commits.
 *
 * The reserve applies only to a file system that holds the data directory of a node mounted on this machine. [one thread]
 */
#ifndef COMMANDS_BACKUP_TREE_ROOM_H
#define COMMANDS_BACKUP_TREE_ROOM_H

#include <stdint.h>

enum fsd_reserve {
	FSD_RESERVE_COMMITS, /* a tenth of the file system, at most 256 MiB */
	FSD_RESERVE_ARCHIVE, /* a fifth, at most 2 GiB: for commits, and for archiving them */
};

/* Returns the bytes that are free beyond the reserve on the file system of `fd`; UINT64_MAX if it needs no reserve. */
uint64_t fsd_room_spare_bytes(int fd, enum fsd_reserve reserve);

/* Checks for room before `bytes` are written to the file system of `fd`. Small writes are checked only now and then, and 0
 * bytes always. Returns 0, or -ENOSPC if they would use up FSD_RESERVE_COMMITS. The first refusal prints a line on stderr. */
int fsd_room_admit(int fd, uint64_t bytes);

#endif
