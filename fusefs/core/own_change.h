/* Keeps paths from a name's previous file while a program on this node removes or renames it.
 *
 * Other nodes can show the change before this kernel has its answer. The kernel holds the directory's lock until then, but
 * it uses the names that it knows without that lock. Two steps send every path behind the lock:
 *
 *  1. The change begins only when the kernel no longer keeps its names (fsd_name_cache_withdraws()).
 *  2. A lookup of such a name can then only be the check of a known entry, and gets an error. fuse_dentry_revalidate() swallows
 *     that, and the kernel looks the name up again under the lock.
 *
 * Neither step needs to know the threads. Any thread may call these functions.
 */
#ifndef FUSEFS_CORE_OWN_CHANGE_H
#define FUSEFS_CORE_OWN_CHANGE_H

#include "core/pending.h"

/* Notes an attempt to take `name` in `parent` from its file; `with_target`: and `new_name` in `new_parent`. */
void fsd_own_change_begin(struct fsd_pend *pend, bool with_target);
/* Notes that walrepl has answered the attempt with WREP_PENDING. It may have ended since. */
void fsd_own_change_submitted(struct fsd_pend *pend);
/* Notes the end of the attempt. Call it before the answer. */
void fsd_own_change_end(struct fsd_pend *pend);

enum fsd_own_change_state {
	FSD_UNCHANGED,
	/* For a moment. The attempt may yet have to wait for a program that needs the name, so no lookup may go behind the lock. */
	FSD_CHANGE_BEGINS,
	FSD_CHANGE_SUBMITTED,
};
enum fsd_own_change_state fsd_own_change_of(fuse_ino_t parent, const char *name);

#endif
