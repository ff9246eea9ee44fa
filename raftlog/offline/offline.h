/* What the offline commands share, and what tests call to run them on any disk. Private to raftlog. */
#ifndef RAFTLOG_OFFLINE_H
#define RAFTLOG_OFFLINE_H

#include "log/disk.h"
#include "raftlog.h"

/* ---- create.c ---- */

/* Removes the directory `path` and its files, if it exists. It has no subdirectories. Returns 0 or -errno. */
int rlog_directory_remove(const char *path);

/* ---- dump.c ---- */

/* Like rlog_dump(), for the log on the disk `d`. */
int rlog_dump_disk(struct rlog_disk *d, const struct rlog_dump_ops *ops, void *arg,
		   struct rlog_dump_end *end, char errmsg[RLOG_ERRMSG_SIZE]);

/* ---- new_cluster.c ---- */

/* Writes the log of a new cluster, made from the log in `from`, to the empty directory `to`, as rlog_new_cluster_prepare()
 * does. Names in `to` are durable on return. */
int rlog_new_cluster_copy(struct rlog_disk *from, struct rlog_disk *to,
			  const struct rlog_new_cluster_options *opt,
			  char errmsg[RLOG_ERRMSG_SIZE]);

#endif
