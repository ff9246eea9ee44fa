/* The disk space that regular and local files must leave free, so that a large file fails alone.
 *
 * A disk that runs full fails every commit, and makes the leader hand over. So a write is refused earlier, while the Raft log and
 * the databases can still grow. The larger the write is, the more it leaves:
 *
 *   free bytes   0 ---- 4 MiB -------------- floor --------------- reserve -------------->
 *   refused:            any new page         growth of a           a large transaction,
 *                                            large file            with all its copies
 *
 * The floor is a tenth of the disk, at most 32 MiB. The reserve is a fifth, at most 256 MiB. A transaction leaves the floor plus its
 * own size, up to the reserve. So a modest file still fits beside an upload that was just refused.
 *
 * Inodes have a reserve too (peer_disks.h). A replicated name leaves all of it. A local file leaves half, and so does a regular
 * file that grows beyond one page, for which the next snapshot creates a file of page hashes. [any thread, any lock]
 */
#ifndef WALREPL_BASE_ROOM_H
#define WALREPL_BASE_ROOM_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include "allowance.h"
#include "raftlog.h"

struct wrep;

/* A file or a transaction of more bytes is large. Its room is checked once for each further such amount. */
#define WREP_LARGE_BYTES (1U << 20)

struct wrep_room {
	/* What the admitted transactions of this node will still take from its disk (wrep_overlay_claim()). */
	_Atomic uint64_t claimed_bytes;
	_Atomic uint64_t owed_inodes; /* the files of page hashes that the next snapshot creates */
	_Atomic bool has_few_inodes, lacks_inodes; /* at the last wrep_room_look() */
	struct rlog_allowance room_lines, size_lines;
	/* What other nodes have told of their disks. Only the Raft loop writes it. */
	struct wrep_peer_disk {
		_Atomic uint64_t node_id, free_bytes, size_bytes, heard_ms;
		_Atomic bool is_short_of_inodes;
	} peers[RLOG_MEMBERS_MAX];
};

/* What the writer of the file `name` is about to take. */
struct wrep_demand {
	const char *name;
	uint64_t bytes;	     /* on this node's disk */
	uint64_t peer_bytes; /* on each other node's disk */
	enum {
		WREP_LEAVES_LITTLE,	/* a small file */
		WREP_LEAVES_HALF_FLOOR, /* the commit of writes that were admitted with more to spare */
		WREP_LEAVES_FLOOR,	/* a large file, and `extra_bytes` up to the reserve */
	} leaves;
	uint64_t extra_bytes;
	bool is_name; /* it takes an inode on each node, and no bytes */
};

/* Does the demand fit on this node? With `peer_bytes` it must also fit on the leader and on a majority of the voters; a node that
 * has not told of its disk counts as having room. Returns 0, or -ENOSPC with a log line that names the disk. Only a disk that is
 * full without this demand counts against the node (wrep_space_asked()). */
int wrep_room_admit(struct wrep *w, const struct wrep_demand *demand);

/* As wrep_room_admit(), for a write of `len` bytes at `off` that goes straight into `fd`, and that no other node gets. */
int wrep_room_admit_unreplicated(struct wrep *w, const char *name, int fd, size_t len,
				 uint64_t off);

/* As wrep_room_admit(), before fallocate(2) gives the unreplicated file `fd` blocks up to byte `end`. */
int wrep_room_admit_allocation(struct wrep *w, const char *name, int fd, uint64_t end);

/* As wrep_room_admit(), for the inode of a new replicated name. `pending` earlier calls may each still create a file. */
int wrep_room_admit_name(struct wrep *w, const char *name, uint64_t pending);

/* As wrep_room_admit(), for the inode of the local file `name`. */
int wrep_room_admit_inode(struct wrep *w, const char *name);

/* As wrep_room_admit_inode(), for the page hashes of the file `name`. A plain disk needs none, so they may use spare inodes. */
int wrep_room_admit_sumfile(struct wrep *w, const char *name);

/* Must another node's new name wait? It leaves the last inodes to the Raft log, which brings the removals. */
bool wrep_room_delays_name(struct wrep *w);

/* Notes how scarce inodes are, and takes spare ones (spare_inodes.h). Call it a few times a second, without a lock. */
void wrep_room_look(struct wrep *w);

/* Should a snapshot create the owed files now, before another program takes their inodes? */
bool wrep_room_wants_snapshot(const struct wrep *w);

/* Logs that the file `name` would exceed --max-file, and returns -EFBIG. */
int wrep_room_refuse_size(struct wrep *w, const char *name);

#endif
