/* Creates small replicated regular files whole, without a handle. */
#ifndef WALREPL_PUBLISH_H
#define WALREPL_PUBLISH_H

#include "walrepl.h"

#define WREP_PUBLISH_BYTES_MAX (512U << 10)

struct wrep_whole_file {
	const char *path;
	uint64_t dir_id;       /* of the directory that `path` has to be in (watched.h) */
	const struct stat *st; /* mode, owner, size and modification time */
	const void *content;   /* it is copied */
};

/* Creates a small replicated regular file from memory, with one entry of the Raft log. The file appears complete on every
 * node, or not at all, and replaces nothing. This node reads it back before it shows the name. The host makes the kernel
 * forget the directory, and calls this under wrep_paths_hold(). Nothing waits for a leader.
 * If `st` describes a directory, this makes one, with the present time.
 *
 * Returns WREP_PENDING; -EEXIST; -ENOSPC if the disk is nearly full; -EOPNOTSUPP for a database, a set-ID program, a larger
 * file, or a name with rules of its own; or -errno. `op` ends with 0 or an error; -EIO leaves open
 * whether the file appears. [any thread] */
int wrep_publish(struct wrep *w, const struct wrep_whole_file *file, struct wrep_op *op);

/* How many closed files keep a descriptor until the snapshotter has synced them. [any thread] */
unsigned wrep_unsynced_count(struct wrep *w);

#endif
