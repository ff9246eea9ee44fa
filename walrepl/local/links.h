/* Hard links between ordinary local files. They are hard links in .dqlitefs/local.
 *
 * The kernel must get one inode for all names of a file, so the table has one entry for it, under one of its names. The others
 * find that entry by the inode number of the backing file. An entry that loses its name gets the next one that is looked up.
 */
#ifndef WALREPL_LOCAL_LINKS_H
#define WALREPL_LOCAL_LINKS_H

#include "db/db.h"

/* Gives the ordinary local file the further name `to`. 0 or -errno. No lock held. */
int wrep_local_link(struct wrep_file *f, const char *to);

/* If `name` is one of several names of a local file, makes it the one on which wrep_local_unlink() and wrep_local_rename() act.
 * Call it before `name` is removed, renamed or replaced; the kernel's lock of the inode keeps the choice. 0 or -errno. */
int wrep_locals_choose_name(struct wrep *w, const char *name);

#endif
