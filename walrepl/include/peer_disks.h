/* The free space of other nodes. A large write is refused if the leader or a majority would run full by it. */
#ifndef WALREPL_PEER_DISKS_H
#define WALREPL_PEER_DISKS_H

#include <stdint.h>

struct wrep;

/* The file system of a node's data directory. */
struct wrep_disk {
	uint64_t free_bytes, size_bytes;
};

/* Records what another node has reported of its disk. The figures count for five seconds. [the Raft loop] */
void wrep_disk_told(struct wrep *w, uint64_t node_id, const struct wrep_disk *disk);

#endif
