/* Which of the writes to a -wal completes a transaction. Private to walrepl.
 *
 * A transaction is complete when two things hold. The chain of frame checksums is valid from the last committed frame through
 * a frame whose "database size" field is not zero (SQLite's file format, section 4). And the writer has written each byte of
 * those frames, in any order and in any pieces (wal_writes.h).
 *
 * The caller serialises all calls on one capture (the database's lock).
 */
#ifndef WALREPL_PAGES_CAPTURE_H
#define WALREPL_PAGES_CAPTURE_H

#include "pages/extents.h"
#include "pages/pagesum.h"
#include "sqlite/formats.h"
#include "walrepl.h"

struct wrep_capture;

/* A complete transaction, in the -wal and the write at hand, not yet committed. */
struct wrep_wal_txn {
	uint32_t page_size;
	uint32_t page_count;  /* "database size" of the commit frame */
	uint64_t end;	      /* offset in the -wal behind the commit frame */
	uint32_t image_count; /* distinct pages, ascending, none above page_count */
	/* The transaction only repeats the last committed frame, once or more. Before SQLite has published
	 * that commit, this is its padding to the end of a sector (psow=0), and may be committed at once.
	 * Otherwise it is a transaction of its own, whose page changed back, or not at all. */
	bool repeats;
	struct wrep_wal_image {
		uint32_t pgno;
		uint64_t hash;
		uint64_t offset; /* of the page's last image in the -wal, behind its frame header */
	} * images;
};

/* Makes a capture of the backing -wal `fd`, which the caller keeps open. Reads nothing yet. 0 or -ENOMEM. */
int wrep_capture_open(struct wrep_capture **out, int fd);
void wrep_capture_close(struct wrep_capture *c);

/* Has the capture read the backing file again, after something else has changed it (an apply, restart or
 * recovery). It resumes at the committed end if the last committed frame is still there, else at the start.
 * Every valid chain through a commit frame counts as committed. Not while a transaction is undecided. */
void wrep_capture_forget(struct wrep_capture *c);
/* Checks a read against the writes since the last commit, as wrep_extents_check() does. */
int wrep_capture_check_read(struct wrep_capture *c, const struct wrep_piece *piece, size_t len);
/* Has such a check found damage? */
bool wrep_capture_is_damaged(const struct wrep_capture *c);

/* Judges an application's write of `len` bytes at `off` to the -wal; the backing file does not hold them yet.
 * A write that holds several commit frames makes one transaction, which leads to the last of them; what it holds
 * behind that frame belongs to the next.
 * Returns
 *   0         an ordinary write: put it into the backing file;
 *   1         it completes the transaction `*txn` (owned by the capture, valid until committed or
 *             refused): hold the bytes back;
 *   -EPERM    it would change what is committed (a whole header that starts a new WAL generation at
 *             offset 0 is allowed; so is writing again the same bytes), or start a generation in which frames
 *             that are there already would commit;
 *   -EBUSY    a transaction is undecided;
 *   -EBADMSG  it ends a transaction whose frames have no checksums and never will, or whose only frame has none: the work of an
 *             older SQLite (3.40 is one) after a cache spill and a ROLLBACK TO. The application sees
 *             an I/O error and rolls back; a larger `PRAGMA cache_size` avoids it. Log it;
 *   -EILSEQ   it ends a transaction whose checksums are wrong. Its writer would publish it all the same;
 *   -EFBIG, -EIO, -ENOMEM, -ENOSPC. */
int wrep_capture_write(struct wrep_capture *c, const void *buf, size_t len, uint64_t off,
		       const struct wrep_wal_txn **txn);

/* Would a write at `off` append to a -wal without a header? SQLite does that only after another program has emptied the
 * file, and would publish frames that no capture can find. */
bool wrep_capture_lacks_header(struct wrep_capture *c, uint64_t off);

/* Would a write at `off` repeat one that has failed in the middle of a transaction? A program does that with the rest of a
 * write that the kernel has split. */
bool wrep_capture_is_retry(const struct wrep_capture *c, uint64_t off);

/* Has anything been written since the last commit, or has a write failed? */
bool wrep_capture_is_begun(const struct wrep_capture *c);

/* Tells the capture that the next write is another program's, which completes no commit frame of the previous one. 0, or
 * -EBUSY: a transaction is undecided. */
int wrep_capture_abandon(struct wrep_capture *c);

/* The bytes outside the last write that wrep_capture_write() has changed in the backing file, if any, to keep
 * a commit frame invalid until the writer has written it. The kernel's cache needs them too. */
struct wrep_spoiled wrep_capture_spoiled(const struct wrep_capture *c);

/* Invalidates any commit frame that a failed or partial ordinary write at `off` may have completed
 * in the backing file. 0, or -errno: the caller stops the node. */
int wrep_capture_write_failed(struct wrep_capture *c, uint64_t off);

/* The size of the -wal in bytes, with the write that wrep_capture_write() has just accepted. */
uint64_t wrep_capture_size(const struct wrep_capture *c);

/* How much of the -wal would lie behind what is committed after a write of `len` bytes at `off`; 0
 * when the -wal cannot be read. */
uint64_t wrep_capture_uncommitted(struct wrep_capture *c, size_t len, uint64_t off);

/* Reports the frames that the open transaction is known to have appended: `*count` whole frames
 * from `*first` on, which are in the backing file once the last ordinary write is. They may have
 * any content, and may lack checksums that SQLite has yet to compute. The application may still
 * overwrite them, or go back and append others. Returns a number that changes as soon as the frames
 * from `*first` on may be another transaction's. Reads nothing. */
uint64_t wrep_capture_appended(const struct wrep_capture *c, uint32_t *first, uint32_t *count,
			       uint32_t *page_size);
/* Reads `count` frames from frame `first` on, with their headers, as the backing file has them now. 0 or -errno. */
int wrep_capture_read_frames(const struct wrep_capture *c, uint32_t first, uint32_t count,
			     void *bytes);
/* The page number in a frame header; 0 if the frame is of another generation. */
uint32_t wrep_capture_frame_pgno(const struct wrep_capture *c, const uint8_t *header);

/* Read the image of a page of the undecided transaction: from the backing file, or from the write
 * that was held back (`wrep_capture_write` keeps its bytes). 0 or -errno. */
int wrep_capture_image(struct wrep_capture *c, const struct wrep_wal_image *image, void *page);

/* Make sure that there will be room for the bytes held back. 0 or -ENOSPC. */
int wrep_capture_reserve(struct wrep_capture *c);

/* Writes the held bytes into the backing file, and moves the committed end. 0; -ENOSPC: they are
 * still held, call again; -errno: the backing -wal is unfit, and the caller stops the node. */
int wrep_capture_committed(struct wrep_capture *c);
/* Drops the held write of a transaction that did not commit. */
void wrep_capture_refused(struct wrep_capture *c);

/* Admits a truncation of the -wal to `size`. 0; -EBUSY; or -EPERM if it cuts committed frames and
 * `size` is not 0, or if the zeros of a longer file would complete a transaction. The caller then
 * truncates the backing file, and calls wrep_capture_forget() if that fails. */
int wrep_capture_truncate(struct wrep_capture *c, uint64_t size);

/* ---- the committed content ---- */

/* The content that is committed in a -wal, as a capture follows it. Private to walrepl. As with the capture,
 * the caller serialises all calls (the database's lock).
 */

/* Frames committed in this generation of the -wal, and the salts of its header (0 frames: no valid
 * header, or none yet). */
struct wrep_wal_position {
	uint32_t frame_count;
	uint32_t page_size;
	uint32_t salt[2]; /* as in the wal-index header: the 8 bytes copied from the WAL header */
};
int wrep_wal_content_position(struct wrep_capture *c, struct wrep_wal_position *out);

/* Is the newest committed image of every page in this generation of the -wal also in the database
 * file `db_fd`, so that the -wal may go? (Reads each of those pages.) */
bool wrep_wal_content_copied(struct wrep_capture *c, int db_fd, const struct wrep_pagesum *sum);

/* The same, but returns the number of a page that the file lacks; 0 if there is none, and 1 if the -wal cannot be read. */
uint32_t wrep_wal_content_uncopied(struct wrep_capture *c, int db_fd,
				   const struct wrep_pagesum *sum);

/* Does the disk still have the newest committed image of every page in the -wal? Older frames may be damaged. */
bool wrep_wal_content_has_newest(struct wrep_capture *c, const struct wrep_pagesum *sum);

/* Are `bytes` the header of the -wal (`off` 0), or the whole committed frame that begins at `off`? Call
 * wrep_wal_content_position() first. */
bool wrep_wal_content_matches(const struct wrep_capture *c, const uint8_t *bytes, uint64_t off);

/* Is `hash` the content of page `pgno` in some committed frame of this generation? (A checkpoint may
 * copy an older one than the newest.) */
bool wrep_wal_content_holds(struct wrep_capture *c, uint32_t pgno, uint64_t hash);

/* Reads the newest image of page `pgno` among the committed frames of `range`. `sum` has the hashes of the newest committed pages,
 * which saves a search; or it is NULL. 0; -ENOENT: there is none; -EIO: it is damaged; -errno. */
int wrep_wal_content_read(struct wrep_capture *c, uint32_t pgno, struct wrep_frame_range range,
			  const struct wrep_pagesum *sum, void *page);

/* Finds the newest committed images: offset[i] is that of page pgno[i], behind its frame header, or
 * 0 if this generation has none of this page size. 0 or -errno. */
int wrep_wal_content_find(struct wrep_capture *c, uint32_t page_size, const uint32_t *pgno,
			  uint32_t count, uint64_t *offset);

/* Does a committed transaction of this generation leave the database at most `page_count` pages long? */
bool wrep_wal_content_fits(struct wrep_capture *c, uint32_t page_count);

/* ---- the checksum VFS ---- */

/* Recognizes a WAL transaction that would break the page checksums of SQLite's checksum VFS.
 *
 * That VFS (ext/misc/cksumvfs.c) keeps a checksum, here called a stamp, in the 8 reserved bytes of each
 * page. In SQLite 3.53 it leaves the -wal alone and stamps a page when a checkpoint copies it. The
 * replicated page is the one in the -wal: the daemon refuses such a checkpoint, and its own checkpoint
 * writes pages that the VFS then rejects. The transaction must therefore not commit.
 */

/* Checks cksumvfs's page checksums in the undecided transaction `txn` of `c`, whose database file is `db_fd`. -ENOTSUP if a
 * page of `txn` lacks a valid one, and either page 1 of the file has one or `txn` reserves the 8 bytes. Otherwise 0,
 * -ENOMEM, or the -errno of a read. */
int wrep_wal_stamps_check(struct wrep_capture *c, const struct wrep_wal_txn *txn, int db_fd);

#endif
