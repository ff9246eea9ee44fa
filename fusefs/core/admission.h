/* Admission: which requests may call walrepl.
 *
 * Every request that calls walrepl enters, and leaves, on one thread. While walrepl stops, requests that may change
 * something are refused; once it is to be closed, all are.
 */
#ifndef FUSEFS_CORE_ADMISSION_H
#define FUSEFS_CORE_ADMISSION_H

#include "mount/fuse.h"
#include "mount/mount.h"

/* ---- requests in flight ------------------------------------------------------------------------- */

/* Counts the requests in flight, so that a watchdog can tell how long the oldest one has been there.
 *
 * The counters belong to the process, which serves one mount. A request costs two atomic additions per stage, and
 * neither a lock nor a look at the clock.
 */

enum fsd_stage {
	FSD_STAGE_HANDLER, /* a request thread runs its handler, which never waits for other nodes or programs */
	FSD_STAGE_PENDING, /* it has a struct fsd_pend, and any thread may answer it */
	FSD_STAGES,
};

/* Counts a request into the stage. Returns the ticket that fsd_inflight_end() needs. [any thread] */
unsigned fsd_inflight_begin(enum fsd_stage stage);
void fsd_inflight_end(enum fsd_stage stage, unsigned ticket);

/* Advance the stage's clock by one tick. Returns a number of whole ticks for which some request has been in the stage;
 * 0 if all requests that were there at the previous tick have ended. [one thread] */
unsigned fsd_inflight_tick(enum fsd_stage stage);

/* ---- entering and leaving ----------------------------------------------------------------------- */

struct fsd_admission;

/* Which requests are admitted. The value only moves down this list. */
enum fsd_admits {
	FSD_ADMITS_ALL,
	FSD_ADMITS_READING, /* the applier's own, and what changes nothing, while walrepl stops */
	FSD_ADMITS_NONE,    /* walrepl is closed */
};

/* Creates the state of admission. NULL: out of memory. */
struct fsd_admission *fsd_admission_new(void);

struct fsd *fsd_of(fuse_req_t req);

/* Does the request come from walrepl's applier, or from the daemon's own call on the mount? Only after fsd_enter(). */
bool fsd_is_internal(struct fsd *fs, fuse_req_t req);
/* Opens the file of that number for reading, as the daemon and not as an application. Returns as fsd_clone_open_file().
 * [any thread that the mount does not wait for] */
int fsd_open_internal(struct fsd *fs, uint64_t number);
/* Lowers the kernel's size of the file to `size` bytes by a short read, which discards no page. Waits for
 * locked pages. False: the kernel's size is still larger. [any thread that the mount does not wait for] */
bool fsd_lower_size(struct fsd *fs, uint64_t number, uint64_t size);
/* The size in the kernel's inode, in bytes, or -1. [no thread that serves requests] */
off_t fsd_kernel_size(struct fsd *fs, uint64_t number);
/* Makes the kernel fetch the mode, owner and link count if its own differ from `st`. It checks permissions against those.
 * Its size stays. False: they may still differ. [no thread that serves requests] */
bool fsd_refresh_rights(struct fsd *fs, uint64_t number, const struct stat *st);
/* Puts the kernel's own size into `st` if the GETATTR comes from fsd_seek_internal() or, without `needs_lock`, from
 * fsd_refresh_rights(); true if so. A later change of that size voids the reply, except that of a truncating open. */
bool fsd_keep_kernel_size(struct fsd *fs, fuse_req_t req, bool needs_lock, struct stat *st);
/* Takes and releases the kernel's lock of the file, and leaves its size alone. [no thread that serves requests] */
void fsd_seek_internal(struct fsd *fs, int fd);
/* Does the request come from the daemon's own call on the mount, such as fsd_open_internal()? */
bool fsd_is_internal_open(struct fsd *fs, fuse_req_t req);

/* Admit a request until fsd_leave(). False: walrepl is closing, so answer without it. `internal`: the applier opened
 * the handle. A request that may change something, or submit to the log, enters to write: it is refused first. */
bool fsd_enter_as(struct fsd *fs, fuse_req_t req, bool internal);
bool fsd_enter_to_write_as(struct fsd *fs, fuse_req_t req, bool internal);
void fsd_leave(struct fsd *fs);

/* Admit a request as fsd_enter_as() does, but answer it if they return false. One that reads, or finds a
 * name, gets ENOTCONN, which the kernel itself answers once the session is gone; one that writes gets EIO. */
bool fsd_enter(struct fsd *fs, fuse_req_t req);
bool fsd_enter_to_write(struct fsd *fs, fuse_req_t req);

/* Refuse further requests, and wait until those inside that it would refuse have left. FSD_ADMITS_READING while
 * walrepl's applier lives, FSD_ADMITS_NONE afterwards. [main thread] */
void fsd_admission_restrict(struct fsd *fs, enum fsd_admits admits);

/* Has FSD_ADMITS_NONE been set? Then walrepl's files are gone, and this process ends soon. */
bool fsd_admission_is_shut(struct fsd *fs);

#endif
