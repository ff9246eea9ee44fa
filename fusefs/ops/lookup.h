/* What other handlers need of lookups. */
#ifndef FUSEFS_OPS_LOOKUP_H
#define FUSEFS_OPS_LOOKUP_H

#include <stdint.h>
#include <sys/types.h>
#include "core/inode.h"
#include "mount/fuse.h"

/* ---- aliases ------------------------------------------------------------------------------------ */

/* One thread must not find one file under two names in a row.
 *
 * rename(2) looks up its source and then its target. If both lead to the same inode, the kernel takes them for hard links and
 * returns success without a request. That happens when another node makes the same rename between the two lookups, and then
 * both callers would have won.
 *
 * The second lookup is therefore answered with an alias: a node ID that stands for nothing. A rename goes on to the daemon,
 * which finds its source gone. Any other call gets ESTALE when it uses the alias, and the kernel resolves its path again.
 *
 * An alias has a price. The kernel drops its entry for the name, with all mounts beneath it, and neither connect(2) nor the
 * holder of an O_PATH descriptor tries again. So a rename on this node causes none: it cannot fall between the two lookups,
 * during which the kernel has both directories locked. And lookup.c gives none to a thread that /proc shows in another call.
 *
 * The threads of an unseen PID namespace cannot be told apart. There the first two lookups of the new name get an alias, but
 * only until the kernel has been told of the rename. A file that has replaced another gets none: its readers expect no error,
 * and their only retry could meet the alias of the next replacement.
 */

/* Notes that thread `tid` has looked up `name` in `parent` and found the inode `found`, or nothing (0). True: answer with an
 * alias. Always false for the threads of an unseen PID namespace (`tid` 0). [any thread] */
bool fsd_alias_is_due(pid_t tid, uint64_t parent, const char *name, uint64_t found);

/* The inode that thread `tid` has found, if the name is one of the last two that it has looked up; else 0. For `tid` 0, what
 * any unseen thread has last found under that name. [any thread] */
uint64_t fsd_alias_found(pid_t tid, uint64_t parent, const char *name);

/* Notes that the kernel may keep this name of a database, so a rename may need no lookup of it. [any thread, once inside] */
void fsd_alias_keeps(struct fsd_inode *inode, uint64_t parent, const char *name);

/* ---- lookups ------------------------------------------------------------------------------------ */

/* Must a lookup catch up? Not if a watch covers the name, nor for a directory whose move nobody has announced. Only once inside. */
bool fsd_lookup_is_shared(struct fsd *fs, fuse_ino_t parent, const char *name);

/* Seconds for which the kernel may keep the attributes of a directory that is not watched. */
double fsd_directory_moment(const struct fsd *fs, fuse_ino_t directory);

/* Answer with the inode: a CREATE, whose handle `fi` describes, or without `fi` a request that finds or makes a name. 0,
 * or -errno: the kernel got an error, or did not take the answer. */
int fsd_entry_reply(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode,
		    const struct fuse_file_info *fi);
/* Answers a request that finds or makes a name with whatever the name means now. */
void fsd_lookup_reply(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, const char *name);
/* Notes a rename to `name` by a program on this node, so that it causes no alias. Call it before the answer. */
void fsd_lookup_renamed(struct fsd *fs, fuse_ino_t parent, const char *name);

/* Does the path lead to a directory now? [any thread, once inside] */
bool fsd_is_directory(struct fsd *fs, const char *path);

#endif
