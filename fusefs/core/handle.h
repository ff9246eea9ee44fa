/* Handles: one record for each open file or directory. The kernel knows a handle by its number, `fi->fh`.
 *
 * An open makes its handle first, fills it in, and then replies. From the reply until RELEASE, any thread that serves
 * a request on the handle may read it without a lock.
 */
#ifndef FUSEFS_HANDLE_H
#define FUSEFS_HANDLE_H

#include <sys/queue.h>
#include "mount/fuse.h"
#include "mount/mount.h"

struct fsd_handles;
struct fsd_inode;
struct fsd_listing;

enum fsd_opener {
	FSD_BY_APPLICATION,
	FSD_BY_APPLIER, /* or by another of the daemon's threads that fsd_is_internal() knows */
	FSD_BY_READER,	/* of a directory, whoever that is */
};

/* How the content reaches the opener. */
enum fsd_io {
	FSD_IO_CACHED,	    /* through the page cache */
	FSD_IO_UNCACHED,    /* past it */
	FSD_IO_PASSTHROUGH, /* a -shm: shm.h */
	FSD_IO_CACHED_SHM,  /* a -shm: shm.h */
};

struct fsd_handle {
	_Atomic uint64_t number; /* never 0 */
	enum fsd_opener opener;
	bool is_used;		 /* handle.c's alone */
	struct wrep_handle wrep; /* has the flags of open(2) */
	enum fsd_io io;
	bool drops_cache;	 /* the kernel's pages may be outdated at the open: cache.h */
	struct fsd_inode *inode; /* a reference; NULL at first, and for the top directory */
	unsigned store_losses;	 /* that of `inode` at the open */
	/* walrepl counts it as an open of `inode->file`. */
	bool is_open;
	/* handle.c's alone: the kernel may drop the file's pages on its behalf (pages.h) */
	_Atomic bool may_drop;
	/* size.c's alone: its open(2) sets the kernel's size, and may not have returned */
	_Atomic bool sets_size;
	_Atomic bool empties; /* the same for an OPEN with O_TRUNC, from before the truncation on */
	_Atomic uint64_t open_inode; /* handle.c's alone: `inode->id` while an application has it */
	/* flock.c's alone: it may hold a lock across the cluster, which this process has taken (0: not known) */
	_Atomic bool has_flock;
	_Atomic pid_t flock_process;
	_Atomic pid_t stale_for; /* the process whose last change has failed for good, FSD_SOME_HOLDER, or 0 */
	_Atomic bool stays_busy; /* ops/file.c's alone: a write has waited in vain for others to close */
	_Atomic bool has_appended; /* ops/file.c's alone: the last call that /proc showed was an append */
	/* signals.c's alone: no handled signal ends a lock call that is younger */
	_Atomic unsigned lock_patience_ms;
	struct fsd_listing *listing; /* of a directory; dir.c's alone */
	LIST_ENTRY(fsd_handle) entry; /* among the unused ones */
};

/* NULL: out of memory. */
struct fsd_handles *fsd_handles_new(void);

/* A handle without an inode. NULL: out of memory. [any thread] */
struct fsd_handle *fsd_handle_new(struct fsd *fs, enum fsd_opener opener, int flags);
/* The handle that a request names. Takes no lock. [any thread] */
struct fsd_handle *fsd_handle_of(struct fsd *fs, const struct fuse_file_info *fi);
struct fsd_handle *fsd_handle_at(struct fsd *fs, uint64_t number);
/* The handle of which this is the field `wrep`. */
const struct fsd_handle *fsd_handle_around(const struct wrep_handle *wrep);
/* The next handle by number, or NULL. It lasts only while no RELEASE is served. */
const struct fsd_handle *fsd_handle_after(struct fsd *fs, uint64_t number);
/* As fsd_handle_new(), with a number above all earlier ones. 0 or -ENOMEM. [before the first request] */
int fsd_handle_reserve(struct fsd *fs, uint64_t number, enum fsd_opener opener, int flags);
/* The handle is complete: tell the kernel its number, and how to treat the file. */
void fsd_handle_describe(struct fsd_handle *handle, struct fuse_file_info *fi);
/* Is the file a database of which no application has a handle, not even a revoked one? Commits may not wait for this node then. */
bool fsd_is_closed_database(const struct fsd_inode *inode);
/* Notes a READ or WRITE through the handle, which shows that its open(2) drops no more pages. [any thread] */
void fsd_handle_note_use(struct fsd_handle *handle);
/* Release whatever the handle has acquired so far, and free it; NULL is allowed. `req` is the unanswered RELEASE, or
 * NULL. [any thread, holding no lock] */
void fsd_handle_close(struct fsd *fs, struct fsd_handle *handle, fuse_req_t req);

struct fsd_open_handle {
	uint64_t inode;
	bool is_writable, is_readable;
	pid_t stale_for;
	pid_t opener, opener_process; /* as in struct wrep_handle */
};
/* Walks the files that applications have open, one handle at a time. `*cursor` begins as 0, and is then the handle's number.
 * False: there are no more. [any thread] */
bool fsd_handles_next(struct fsd *fs, uint64_t *cursor, struct fsd_open_handle *out);
/* May the file have a shared mapping that can be written? That needs a handle with O_RDWR, and keeps it open. [any thread] */
bool fsd_handles_may_map(struct fsd *fs, uint64_t inode);

/* May this handle have a mapping from which a page was lost? The kernel drops a page whose write-back fails, although the program's
 * store has long succeeded. Later writes and syncs through the handle must then fail, or the file would have a gap. [any thread] */
bool fsd_handle_has_lost_stores(const struct fsd_handle *handle);
/* Sets `stale_for` if a write, cut or fsync by the thread `tid` has failed with `result` because the handle has lost writes or
 * stores, so that only a new open helps. Returns whether it has. [any thread, holding no lock] */
bool fsd_handle_note_loss(struct fsd_handle *handle, pid_t tid, int result);

/* The number of files that applications have open, or are opening. [any thread] */
long fsd_app_opens(struct fsd *fs);
/* The same, and the main loop wakes when that number next falls to 0. [any thread] */
long fsd_app_opens_watch(struct fsd *fs);
/* The number of open directories, the daemon's own included. [any thread] */
long fsd_directory_opens(struct fsd *fs);

#endif
