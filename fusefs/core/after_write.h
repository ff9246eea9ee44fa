/* What the kernel's page cache needs between the outcome of a write and its reply: refused or outdated bytes are dropped,
 * and the next bytes of a -wal are stored. Both may block, so they run as errands (pending.h).
 */
#ifndef FUSEFS_CORE_AFTER_WRITE_H
#define FUSEFS_CORE_AFTER_WRITE_H

struct fsd_pend;

/* ---- dropping pages ----------------------------------------------------------------------------- */

/* Take what `pend` was about to write out of the kernel's cache, and answer it with `error` (positive; 0: the write succeeded). Its `ino`, `off`
 * and `size` say what that is; size 0: all of the file, and its attributes. Once fs->refusals has stopped it is answered
 * at once: the kernel's cache ends with the session. [any thread; waits for nothing] */
void fsd_refusals_push(struct fsd_pend *pend, int error);

/* Takes a cached write out of the kernel's cache, and repeats it with `is_withdrawn`. Nobody reads its bytes then, so it may wait
 * for others to close the database. It must end in fsd_refusals_push(). If the pages cannot be dropped, it gets EBUSY.
 * Takes over the request's reference. [any thread; waits for nothing] */
void fsd_refusals_withdraw(struct fsd_pend *pend);

/* Is the last page of this write either refilled, so that it must be dropped, or locked, so that it cannot be (refill.h)? */
bool fsd_refusals_must_probe(const struct fsd_pend *pend);
/* Settles that before a write to a database or side file takes effect. If the page is readable, the write is repeated with `is_unlocked`.
 * Otherwise its lock may be the write's or a READ's, and nothing tells which. The write then gets EINTR, after which SQLite
 * makes it again. Takes over the request's reference, and returns WREP_PENDING. [any thread; waits for nothing] */
int fsd_refusals_probe(struct fsd_pend *pend);

/* Drops the pages of a queued write, and answers or repeats it. [the tasks of fs->refusals and fs->refills, see pending.h] */
void fsd_refusals_clean(struct fsd_pend *pend);

/* ---- storing pages ahead ------------------------------------------------------------------------ */

/* Updates the cache where a cached write to a -wal has changed other bytes (op.spoiled), and
 * answers the write, which has succeeded. [any thread; waits for nothing] */
void fsd_spoiled_push(struct fsd_pend *pend);

/* Stores the changed bytes behind a write (op.spoiled), or the pages by which the file has grown (op.longer),
 * in the kernel's cache, and answers the write. [the task of fs->ahead, see pending.h] */
void fsd_ahead_store(struct fsd_pend *pend);

#endif
