/* What applications keep of a mount that has ended: nothing.
 *
 * Somebody may have files of it open, however it ended, and the kernel would go on to serve what it has cached of
 * them, for good. The next mount is another one. An SQLite that still reads the former database finds the -journal
 * and the -wal of the new one, by their names, and would take the two for one. So who has a database open gets an
 * error at its next read, or question for the size, which come before SQLite does anything else.
 *
 * All functions are safe to call in the fork of a process with threads.
 */
#ifndef FUSEFS_FORGET_H
#define FUSEFS_FORGET_H

#include "mount/numbers.h"

/* Make the kernel drop content and attributes of all databases, mapped pages included. `device` is the mount's
 * /dev/fuse; nobody answers there any more, and the connection is about to be aborted: after that some kernels take no such
 * message (7.3 says EINVAL).
 *
 * Before it they wait for each page that an application is just reading. So helpers do this, and where one is stuck the next
 * one goes on behind that database. When this returns nobody is missing, and those that are stuck go on with the abort.
 * fsd_forget_databases_end() waits for them then. Where the kernel lets it (6.18), it also drops what a thread of the daemon
 * has still answered meanwhile. */
void fsd_forget_databases(const struct fsd_numbers *numbers, int device);
void fsd_forget_databases_end(const struct fsd_numbers *numbers, int device);

/* Make the kernel drop content and attributes of one inode. It needs no session. 0 or -errno. */
int fsd_forget_inode(int device, uint64_t number);

/* What SQLite has read itself it goes on to use, in WAL mode, as long as the wal-index says so: make that of each
 * -shm invalid. `dir` is the directory of their backing files. */
void fsd_forget_wal_indexes(int dir);

/* Without passthrough the wal-index is in the kernel's cache: make that of inode `number` invalid there.
 * fsd_forget_databases() does so for all that are open. 0 or -errno; -ENOENT: the kernel does not know the inode. */
int fsd_forget_cached_wal_index(int device, uint64_t number);

#endif
