/* Takes one snapshot: syncs the files that have changed, and writes the manifest. */
#ifndef WALREPL_SNAPSHOT_POINT_H
#define WALREPL_SNAPSHOT_POINT_H

#include <stdint.h>

struct wrep;

/* The open transaction that kept a snapshot from reaching its index. */
struct wrep_point_limit {
	uint64_t db_id; /* 0: none did */
	uint64_t first_index;
};

/* All entries up to `index` have been applied. Returns 0, -EAGAIN (a database is being renamed or repaired), or -errno.
 * Blocks on the disk. No lock held. [snapshotter, inside wrep_current_manifest_begin_draft()] */
int wrep_point_take(struct wrep *w, uint64_t index, struct wrep_point_limit *limit);

#endif
