/* The kernel finds out that another node has renamed or removed something. */
#ifndef FUSEFS_MOVED_H
#define FUSEFS_MOVED_H

#include "mount/mount.h"

struct fsd_inode;

/* As name_changed, dir_outdated, dir_moved and file_moved of struct wrep_host. They wait for nothing. [applier] */
void fsd_moved_name(struct fsd *fs, struct wrep_dir *parent, const char *name);
void fsd_moved_outdate_dir(struct fsd *fs, struct wrep_dir *dir);
void fsd_moved_dir(struct fsd *fs, struct wrep_dir *parent, const char *name);
void fsd_moved_file(struct fsd *fs, struct wrep_file *file);

/* Is a name that was reported here still to be expired? [any thread] */
bool fsd_moved_is_busy(void);
/* The same for one name, given by its fsd_moved_name_hash(). [any thread] */
bool fsd_moved_expires(uint64_t name_hash);
uint64_t fsd_moved_name_hash(uint64_t parent, const char *name);

/* How many files and directories other nodes have renamed so far while this one was stale. [any thread] */
uint32_t fsd_moved_count(void);
/* Thread `tid` has found the inode by a name. `moves` is fsd_moved_count() from before the search. [any thread] */
void fsd_moved_looked_up(const struct fsd_inode *inode, pid_t tid, uint32_t moves);
/* The same for a thread with the ID 0. `is_misled`: its directory may have lost that path. For such threads, "once" below
 * means until this is called without `is_misled`. [any thread] */
void fsd_moved_found_unseen(struct fsd_inode *inode, bool is_misled, uint32_t moves);
/* Thread `tid` has come to the inode by a path, and wants to change its content. 0; -ESTALE, once: that may have been a
 * previous path, and the kernel is to resolve it again. [any thread] */
int fsd_moved_admit(struct fsd *fs, struct fsd_inode *inode, pid_t tid);
/* The same for its attributes, where the thread may also have used a descriptor. [any thread] */
int fsd_moved_admit_attributes(struct fsd *fs, const struct fsd_inode *inode, pid_t tid);
/* The thread has looked up inode `id` in `parent`, with `moves` as above. `id` 0: its walk has ended. [any thread] */
void fsd_moved_walk(pid_t tid, uint64_t parent, uint64_t id, uint32_t moves);

/* Has thread `tid` perhaps come to `directory` by a path that it lost while this node was stale? True once. [any thread] */
bool fsd_moved_misleads(struct fsd *fs, uint64_t directory, pid_t tid);
/* The thread has found inode `id` in such a directory, or nothing in directory `id`. [any thread] */
void fsd_moved_misled(pid_t tid, uint64_t id);
/* A thread with the ID 0 has looked a name up in such a directory. [any thread] */
void fsd_moved_misled_unseen(struct fsd *fs, uint64_t directory);
/* The thread uses inode `id` (0: a name). 0; -ESTALE, once after fsd_moved_misled(). [any thread] */
int fsd_moved_admit_thread(pid_t tid, uint64_t id);
/* May this node lack renames? [any thread] */
bool fsd_moved_may_be_late(struct fsd *fs);

#endif
