/* Keeps the kernel from learning the size of a mappable file through a reply to GETATTR or LOOKUP.
 *
 * After a reply with a new size, fuse_change_attributes() cuts the cache there, without a lock. If the file has grown by then,
 * that zeroes cached bytes and discards stores, and the write-back of a mapping commits the zeros.
 *
 * So the daemon tracks the kernel's size. A reply that may differ from it is held until the thread in cache.c has set the size
 * in a way that cuts nothing. Then the reply is voided by an invalidation: stat(2) returns its values, but the inode ignores
 * them. A reply with a new mode or owner is not held, because the kernel checks permissions against the inode.
 *
 * A reply to SETATTR or LINK cannot be voided, but no program sees its size. So it is held too, and then gets the kernel's own
 * size. The next refresh waits until the kernel has processed it (settle.h).
 *
 * [any thread; the lock in size.c is taken after that in cache.c]
 */
#ifndef FUSEFS_CORE_SIZE_H
#define FUSEFS_CORE_SIZE_H

#include "mount/fuse.h"
#include "mount/mount.h"

struct fsd_inode;
struct fsd_held_reply;

/* Part of each inode, all zero at first. Only `may_be_mapped` is public. */
struct fsd_size {
	_Atomic uint64_t bytes;	     /* the kernel's size, if known */
	struct fsd_held_reply *held; /* these wait for the next refresh */
	_Atomic uint32_t rights;     /* a hash of the kernel's mode and owner */
	_Atomic bool may_be_mapped;
	uint8_t state;
};

/* The file is being opened with these flags of open(2). */
void fsd_size_opened(struct fsd_inode *inode, int flags);
/* A cached write that ends at byte `end` is about to succeed. */
void fsd_size_written(struct fsd_inode *inode, uint64_t end);
/* The kernel is about to accept these attributes. */
void fsd_size_told(struct fsd_inode *inode, const struct stat *st);
/* The kernel's size may differ from the file's. */
void fsd_size_doubt(struct fsd_inode *inode);

/* True: the request is answered later, and the caller must start a refresh. A GETATTR has `reply->ino` 0; a lookup has been
 * counted. Only after fsd_enter(). */
bool fsd_size_holds_reply(fuse_req_t req, struct fsd_inode *inode,
			  const struct fuse_entry_param *reply);
/* The same for LINK, and for a SETATTR that does not truncate. Call fsd_settle_tell() first. */
bool fsd_size_holds_change(fuse_req_t req, struct fsd_inode *inode,
			   const struct fuse_entry_param *reply);
/* Does a reply wait for the next refresh? */
bool fsd_size_is_awaited(struct fsd_inode *inode);

/* A refresh begins, before the file's size is read. Returns the replies for its end, or NULL. One at a time for each inode. */
struct fsd_held_reply *fsd_size_refresh_begin(struct fsd_inode *inode);
/* The kernel's size is `bytes` now; -1: unknown. Sends and frees the replies. `may_wait`: this thread serves no requests. */
void fsd_size_refresh_end(struct fsd_inode *inode, off_t bytes, struct fsd_held_reply *replies,
			  bool may_wait);

#endif
