/* The room on the disks of the nodes. A large write or a new name is refused if the leader or a majority would run full by it. */
#ifndef WALREPL_PEER_DISKS_H
#define WALREPL_PEER_DISKS_H

#include <stdint.h>

struct wrep;

/* The file system of a node's data directory. */
struct wrep_disk {
	uint64_t free_bytes, size_bytes;
	bool is_short_of_inodes;
};

/* Records what another node has reported of its disk. The figures count for five seconds. [the Raft loop] */
void wrep_disk_told(struct wrep *w, uint64_t node_id, const struct wrep_disk *disk);

/* How many inodes programs may take on a file system with `inodes` in all. A tenth, but at most 1,024, is reserved for the Raft
 * log, snapshots and SQLite's side files. UINT64_MAX if `inodes` is 0, as on btrfs. [any thread] */
uint64_t wrep_inodes_available(uint64_t free_inodes, uint64_t inodes);

/* The inodes of this node's disk. */
struct wrep_inodes {
	uint64_t total; /* 0: the file system has no limit */
	uint64_t
		available; /* as wrep_inodes_available(), less those that the next snapshot needs */
	bool is_short;	   /* half of the reserve is gone */
	bool is_exhausted; /* three quarters are gone, so the disk counts as full */
};

/* Asks the file system. [any thread, any lock] */
struct wrep_inodes wrep_inodes_of(const struct wrep *w);

/* The bytes that a new file of `bytes` takes on a disk while it is written and committed, with all its copies. [any thread] */
uint64_t wrep_new_file_bytes(uint64_t bytes);

/* Would the cluster accept writes that take `bytes` more on each disk, of which a new file of `file_bytes` comes last? Claims
 * nothing. 0, or -ENOSPC with a log line that names the disk. [any thread] */
int wrep_admits_room(struct wrep *w, uint64_t bytes, uint64_t file_bytes);

#endif
