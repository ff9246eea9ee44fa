/* Hard links. wrep_lookup() finds the same file under each of its names, and wrep_file_stat() counts them. */
#ifndef WALREPL_LINKS_H
#define WALREPL_LINKS_H

#include "walrepl.h"

#define WREP_NAMES_OF_FILE_MAX 65000 /* as on ext4 */

/* Gives `f` the further name `to`, after what was written to it is committed. A replicated file stays so under any name.
 * Returns as wrep_rename(). -EEXIST; -EMLINK; -ENOENT, -ESTALE: it is removed, or replaced; -EXDEV: it is local, and `to` is
 * not; -EPERM, with a log line: it is an open database or a side file. */
int wrep_hard_link(struct wrep_file *f, const char *to, struct wrep_op *op);

/* Is it a replicated file with several names, in the Raft log or on this node, or the -wal of one? The kernel must keep
 * none of its names. [any thread] */
bool wrep_file_has_links(struct wrep_file *f);

#endif
