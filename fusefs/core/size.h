/* Tracks the size that the kernel has for each file, and holds back the replies that would change it unsafely.
 *
 * The kernel's size of a file never grows while the kernel may still cut its cache at an earlier size.
 *
 * After a reply with a new size, the calling thread cuts the cache there (truncate_pagecache), however late it runs. If the file
 * has grown by then, that zeroes cached bytes and discards stores, and the write-back of a mapping commits the zeros. SQLite
 * would read them in a -wal, a -journal, or a database whose pages are smaller than the kernel's.
 *
 *   GETATTR, LOOKUP  Nothing shows when that thread is done, so these never bring a new size. A reply that may differ from the
 *                    kernel's size is held until the thread in cache.c has refreshed the size in a way that cuts nothing.
 *                    An invalidation then voids the reply: stat(2) returns its values, but the inode ignores them.
 *   SETATTR, LINK    These cannot be voided, but the kernel's lock of the file excludes local growth. A refresh raises the size
 *                    only after that lock was released (settle.h), and the reply waits for a raise that has begun. Unless it
 *                    truncates, it carries the kernel's own size, which no program sees.
 *   CREATE           Neither voided nor locked, so it returns a file that the kernel knows only with O_TRUNC (ops/open.c).
 *   OPEN, O_TRUNC    The cut at 0 zeroes nothing. The reply waits for a raise that has begun. The size stays unknown until a request
 *                    shows that open(2) has returned: the kernel sets it to 0 again under its lock, which voids no reply.
 *
 * The applier grows a database or -wal only after its own stat(2) has returned and SETATTR has settled, so those replies are not held.
 * Its open(2) asks for attributes too, before it has any lock. That reply brings no new size.
 *
 * The kernel drops all pages when a reply to SETATTR changes its size. With PRAGMA mmap_size, SQLite grows a database by
 * truncations. Such a reply is held too, so that a refresh raises the size first, and the reply changes nothing.
 *
 * A truncation that extends the file can bring in another node's growth. It also holds back write-back, so a dirty last page
 * cannot be dropped first. The kernel then writes that page with zeros behind its previous size, and the daemon leaves those out.
 *
 * [any thread; the lock in size.c is taken after that in cache.c, and before those in settle.c and inode.c]
 */
#ifndef FUSEFS_CORE_SIZE_H
#define FUSEFS_CORE_SIZE_H

#include "mount/fuse.h"
#include "mount/mount.h"

struct fsd_handle;
struct fsd_size_wait;
struct fsd_inode;

/* Part of each inode, all zero at first. The fields are private. */
struct fsd_size {
	uint64_t bytes;		      /* the kernel's size, if known */
	uint64_t cut_at;	      /* the size in the last reply that could not be voided */
	uint64_t raising;	      /* the target of the raise that is under way, or 0 */
	struct fsd_size_wait *held;   /* these wait for the next refresh */
	_Atomic uint64_t padded_from; /* the kernel has zeroed the rest of this cached page; or 0 */
	unsigned cuts;		      /* counts the replies that could not be voided */
	unsigned openings;	      /* handles with `sets_size` */
	pid_t raiser;		      /* the thread of `raising` */
	_Atomic pid_t mover;	      /* the thread whose call has set the size last, or 0 */
	_Atomic unsigned emptyings;   /* handles with `empties` */
	_Atomic bool has_raced;	      /* a change has ended while there was one */
	_Atomic bool applier_opens;   /* see fsd_size_set_applier_opens() */
	_Atomic uint8_t state;
};

enum fsd_size_reply {
	FSD_SIZE_REPORTS, /* GETATTR, LOOKUP */
	FSD_SIZE_KEEPS,	  /* LINK, and a SETATTR without a size */
	FSD_SIZE_CUTS,	  /* a truncation */
	FSD_SIZE_GROWS,	  /* an application's truncation that has extended a database */
	FSD_SIZE_OPENS,	  /* OPEN and CREATE: see fsd_size_holds_open() */
};

/* ---- requests ----------------------------------------------------------------------------------- */

/* Notes that an OPEN with O_TRUNC will empty the file. The kernel sets its size to 0 later, and forgets changes in between. */
void fsd_size_emptying(struct fsd_handle *handle);
/* Notes the end of a write, truncation or allocation. Call it before the reply. */
void fsd_size_changed(struct fsd_inode *inode);
/* May an open with O_TRUNC have made the kernel's offset of an append wrong? */
bool fsd_size_may_have_raced(const struct fsd_inode *inode);
/* Notes that a creation or truncating open by thread `tid` is about to give the kernel a size of `bytes`. */
void fsd_size_opened(struct fsd *fs, struct fsd_handle *handle, pid_t tid, uint64_t bytes);
/* Holds an open's reply while the size is raised; call it after fsd_size_opened(). True: it has taken the handle, and
 * the caller must start a refresh. `created`: the entry for CREATE, whose lookup has been counted; NULL for OPEN. */
bool fsd_size_holds_open(fuse_req_t req, const struct fuse_entry_param *created,
			 const struct fuse_file_info *fi);
/* May a creation or truncating open still set the kernel's size? */
bool fsd_size_is_opening(struct fsd_inode *inode);
/* Notes that a system call uses the handle, so its open has returned. */
void fsd_size_heard_handle(struct fsd_handle *handle);
/* As fsd_handle_close(), for a handle that may be a file's. All calls through it have returned. */
void fsd_size_close(struct fsd *fs, struct fsd_handle *handle, fuse_req_t req);
/* Notes that thread `tid` has begun another system call, so its last change of the size is complete. */
void fsd_size_heard_thread(struct fsd *fs, struct fsd_inode *inode, pid_t tid);
/* Notes that a write(2) by thread `tid` is about to succeed. For the kernel it ends at byte `end`. `is_safe`: a reply with
 * that size does no harm before the call has returned. */
void fsd_size_written(struct fsd_inode *inode, pid_t tid, uint64_t end, bool is_safe);
/* Notes that the kernel reads `len` bytes at `off` into its cache. */
void fsd_size_read(struct fsd_inode *inode, uint64_t off, size_t len);
/* Notes that a read into the cache ends early, at byte `end`. The kernel may lower its size to that. */
void fsd_size_read_short(struct fsd_inode *inode, uint64_t end);
/* How many bytes at the end of this write-back are the kernel's zeros, and no program's. Less than `len`. */
size_t fsd_size_padding(struct fsd_inode *inode, const char *bytes, uint64_t off, size_t len);
/* Notes that a request with the kernel's lock of the file is about to set the size. Call it before the size is read. */
void fsd_size_changing(struct fsd_inode *inode);
/* Gives the kernel the size of the database that is open as `fd`, which saves the next stat(2) a refresh. [applier, while it
 * excludes other writers] */
void fsd_size_learn(struct fsd_inode *inode, int fd);
/* Sets whether the applier is opening the database. It excludes no writer yet, so a reply with another size is voided. [applier] */
void fsd_size_set_applier_opens(struct fsd_inode *inode, bool opens);
/* The kernel's size in bytes, or -1 if that is not known; and the same for the successor of a reload. */
int64_t fsd_size_known(const struct fsd_inode *inode);
void fsd_size_inherit(struct fsd_inode *inode, int64_t bytes);
/* Marks the kernel's size as unknown, because it may differ from the file's. */
void fsd_size_doubt(struct fsd_inode *inode);

/* Holds a reply whose size is not safe; true if so, and the caller must start a refresh. `reply->ino` is 0 for GETATTR and
 * SETATTR; otherwise the lookup has been counted. FSD_SIZE_REPORTS needs fsd_enter() first, the others fsd_size_changing(). */
bool fsd_size_holds_reply(fuse_req_t req, struct fsd_inode *inode,
			  const struct fuse_entry_param *reply, enum fsd_size_reply kind);

/* ---- refreshes: one at a time for each inode ---------------------------------------------------- */

/* Does a reply wait for the next refresh? */
bool fsd_size_is_awaited(struct fsd_inode *inode);
/* Begins a refresh, before the file's size is read. Returns the replies for its end, or NULL. */
struct fsd_size_wait *fsd_size_refresh_begin(struct fsd_inode *inode);
/* The ticket for fsd_size_raise(). Take it before the file's size is read. */
unsigned fsd_size_ticket(struct fsd_inode *inode);
/* Raises the kernel's size to `bytes`, and waits for that page's lock. 0; -EAGAIN: a cut has come since the ticket, or may still
 * be under way; -errno. */
int fsd_size_raise(struct fsd_inode *inode, int device_fd, unsigned ticket, uint64_t bytes);
/* Ends a refresh with the kernel's size at `bytes` (-1: unknown). Sends and frees the replies. [no
 * thread that serves requests] */
void fsd_size_refresh_end(struct fsd_inode *inode, off_t bytes, struct fsd_size_wait *replies);
/* Fails the held requests with ENOMEM, when there is no thread for a refresh. */
void fsd_size_refresh_failed(struct fsd_inode *inode);

#endif
