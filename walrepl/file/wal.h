/* What an application may do to a -wal, and to the database by a checkpoint. db->lock held. */
#ifndef WALREPL_FILE_WAL_H
#define WALREPL_FILE_WAL_H

#include "db/db.h"
#include "pages/capture.h"

/* The capture of the -wal, should there be one. db->lock held. */
struct wrep_capture *wrep_wal_capture(struct wrep_db *db) REQUIRES(db->lock);
/* The capture looks at the -wal again, if that may hold more by now: behind a closed fence the daemon
 * writes it, and tells the capture when it is done. An application's checkpoint may be quicker.
 * db->lock held. */
bool wrep_wal_look_again(struct wrep_db *db) REQUIRES(db->lock);
/* A checkpoint copies committed pages into the database file; so nothing else is let through, and
 * nothing that the log does not hold can get there. db->lock held. */
int wrep_wal_check_checkpoint(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off)
	REQUIRES(db->lock);
/* May the -wal be removed, cut to nothing or started over? SQLite does that only after a checkpoint of
 * all of it. Anything else (somebody's `rm`) would let this node's files fall back to former pages,
 * on which the next transactions are then built. db->lock held. */
bool wrep_wal_may_go(struct wrep_db *db) REQUIRES(db->lock);
/* Does a -wal of `size` bytes lack committed frames? (One that is only cut behind them,
 * PRAGMA journal_size_limit, does not.) db->lock held. */
bool wrep_wal_is_cut(struct wrep_db *db, uint64_t size) REQUIRES(db->lock);
/* The -wal was written as far as `end`. If that is where it ends, make it longer by zeros, which are nobody's frames:
 * the kernel can then have pages of it before they are written (fusefs/core/after_write.c). Its new size, a multiple of 64 KiB,
 * or 0. db->lock held. */
uint64_t wrep_wal_lengthen(const struct wrep_file *f, uint64_t end) REQUIRES(f->db->lock);
/* Judges an application's write to the -wal as wrep_capture_write() does, and also refuses what could not be
 * replicated although the capture accepts it. Logs the cause of a refusal. Returns 0, 1, -EPERM, -EBUSY, -EFBIG,
 * -EIO or -ENOMEM. db->lock held. */
int wrep_wal_judge(struct wrep_db *db, const void *buf, size_t len, uint64_t off,
		   const struct wrep_wal_txn **txn) REQUIRES(db->lock);
/* Does the write replace the header of a -wal by another, so that its frames count no more? */
bool wrep_wal_starts_over(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off);

#endif
