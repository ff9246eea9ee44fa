/* The extended attributes of databases, ordinary files and directories, as the log says. */
#ifndef WALREPL_DB_XATTR_H
#define WALREPL_DB_XATTR_H

#include "base/wrep.h"
#include "base/xattr.h"
#include "record/entry.h"
#include "record/manifest.h"

/* Those of a database, or an ordinary file; guarded by w->lock, as a directory's. */
struct wrep_xattr **wrep_db_xattrs(struct wrep_db *db);
/* Does what the XATTR entry at `index` says; 0 for the index stands for a change that no other node learns of. Returns 0; -ENODATA,
 * -EEXIST or -ENOSPC as from setxattr(2); -EIO if a restored list has the outcome already; or -ENOMEM. No lock held. */
int wrep_xattr_apply(struct wrep *w, struct wrep_xattr **list, const struct wrep_entry *e,
		     uint64_t index);
/* Those of the manifest are what there is. The databases and directories are known. 0 or -ENOMEM. */
int wrep_xattrs_restore(struct wrep *w, const struct wrep_manifest *m);
/* Tells the host that the settings may have changed, unless this node still replays older ones. No lock held. */
void wrep_settings_announce(struct wrep *w);

#endif
