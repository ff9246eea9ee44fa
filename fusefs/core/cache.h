/* The kernel's page cache of a regular file that several nodes write. cache.c explains the protocol. */
#ifndef FUSEFS_CACHE_H
#define FUSEFS_CACHE_H

#include "core/size.h"
#include "mount/fuse.h"
#include "mount/mount.h"

struct fsd_inode;

#define FSD_ATTRIBUTES_ONLY \
	UINT64_MAX /* as the offset of an invalidation, which then waits for nothing */

/* Part of each inode, all zero at first. The fields are private, and the lock in cache.c guards them. */
struct fsd_cache {
	unsigned outdated;    /* counts the changes that the kernel did not make itself */
	unsigned dropped;     /* those of them whose pages are gone */
	unsigned attempted;   /* as `dropped`, but the refresh may have to be repeated */
	unsigned cleaned;     /* `dropped` at the end of the last cached write */
	unsigned writes : 28; /* between fsd_cache_write_begin() and fsd_cache_write_end() */
	bool is_dropping : 1; /* a thread is at work */
	bool has_pages : 1;   /* a handle that can read has been opened */
	bool lacks_write : 1; /* see fsd_cache_set_lacks_write() */
	_Atomic unsigned
		write_backs; /* writes from a mapping that have not reached the file yet; needs no lock */
	struct fsd_size size; /* belongs to size.c */
	/* The kernel takes the file for at least this long, unless it has been cut. */
	uint64_t known_end;
};

/* Negotiates what the kernel offers. [the INIT request] */
void fsd_cache_init(struct fuse_conn_info *conn);
/* Can a handle that bypasses the cache still be mapped with MAP_SHARED? Since Linux 6.6. [any thread] */
bool fsd_cache_maps_direct(void);

/* Notes the open of a handle that can read. False: the open must make the kernel drop its pages. [any thread] */
bool fsd_cache_open(struct fsd_inode *inode);
/* Sets whether the cache may lack a withdrawn write (after_write.h) that the file has; each open then drops it. [any thread] */
void fsd_cache_set_lacks_write(struct fsd_inode *inode, bool lacks);
/* Is a write under way on a file that has changed behind the kernel's back? The kernel accepts no new size until it ends, so
 * cached reads would end early, or go on with zeros. [any thread] */
bool fsd_cache_size_is_frozen(struct fsd_inode *inode);
/* May the kernel have pages of the file? [any thread] */
bool fsd_cache_has_pages(struct fsd_inode *inode);

/* Counts a write that holds pages of the cache, and may wait for the applier. [any thread] */
void fsd_cache_write_begin(struct fsd_inode *inode);
/* Ends that count before the write's answer. True: the cache may be outdated, and has to be dropped first. [any thread] */
bool fsd_cache_write_end(struct fsd_inode *inode, bool from_mapping);

/* Count a write from a mapping, from its arrival until it has reached the file or failed. The
 * second returns whether no other one is waiting. [any thread] */
void fsd_cache_write_back_begin(struct fsd_inode *inode);
bool fsd_cache_write_back_end(struct fsd_inode *inode);

/* Notes a successful write of [off, end). Returns from where on the kernel may have zeroed cached bytes in
 * front of it, which it took for a hole behind the end of the file; `off` if it has not. [any thread] */
uint64_t fsd_cache_written(struct fsd_inode *inode, uint64_t off, uint64_t end);

/* Has the kernel's outdated pages dropped soon, and by each open until then. Waits for nothing. [any thread] */
void fsd_cache_outdate(struct fsd *fs, struct fsd_inode *inode);

/* As fsd_size_holds_open() for a handle of `inode`, and starts the refresh. [any thread] */
bool fsd_cache_holds_open(fuse_req_t req, struct fsd_inode *inode,
			  const struct fuse_entry_param *created, const struct fuse_file_info *fi);
/* As fsd_size_holds_reply(), and starts the refresh. [any thread] */
bool fsd_cache_holds_reply(fuse_req_t req, struct fsd_inode *inode,
			   const struct fuse_entry_param *reply, enum fsd_size_reply kind);

/* Drops all pages and the attributes of a file. It does not wait for the page of a counted write.
 * [applier, or the thread that stops the node] */
void fsd_cache_drop(struct fsd *fs, struct wrep_file *file);

#endif
