/* Keeps the kernel from learning of a file's growth through a reply to GETATTR or LOOKUP.
 *
 * After such a reply fuse_change_attributes() cuts the cache at the new size, without a lock. If the file has grown again by
 * then, that discards stores into a mapping, and msync(2) succeeds. So these replies are held back from the moment at which a
 * growth shows until the kernel has the size from fsd_raise_size(). [any thread; the lock is a leaf]
 */
#ifndef FUSEFS_CORE_GROWTH_H
#define FUSEFS_CORE_GROWTH_H

#include <sys/queue.h>
#include "mount/fuse.h"
#include "mount/mount.h"

struct fsd_inode;

/* The fields are private. */
struct fsd_growth {
	uint64_t number;
	struct fsd_held_reply *replies;
	LIST_ENTRY(fsd_growth) entry;
};

/* Holds back the replies about the inode of that number. `growth` must live until fsd_growth_end(), which sends them. */
void fsd_growth_begin(struct fsd_growth *growth, uint64_t number);
void fsd_growth_end(struct fsd *fs, struct fsd_growth *growth);

/* Raises the kernel's size to the file's, if the file may have a writable mapping. Waits for the lock of the last page. */
void fsd_growth_tell(struct fsd *fs, uint64_t number);

/* True: the request is answered later. A GETATTR has `reply->ino` 0; a lookup has been counted. Only once inside. */
bool fsd_growth_holds_reply(fuse_req_t req, const struct fsd_inode *inode,
			    const struct fuse_entry_param *reply);

#endif
