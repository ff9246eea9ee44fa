/* The -wal of a database. pages/capture.c judges each write. All but the last write of a transaction go straight to the backing
 * file; the last one waits for the commit. Committed frames stay until a checkpoint has copied them. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/report.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/held.h"
#include "db/links.h"
#include "db/shm.h"
#include "db/users.h"
#include "file/ops.h"
#include "pages/capture.h"
#include "pages/pagesum.h"
#include "repair/wal_check.h"
#include "scope.h"
#include "snapshot/snapshotter.h"
#include "sqlite/formats.h"
#include "sqlite/wal_index.h"
#include "txn/abort.h"
#include "txn/commit.h"
#include "txn/encrypted.h"
#include "txn/exclusive.h"
#include "txn/missed.h"
#include "txn/sender.h"
#include "txn/shape.h"
#include "txn/streaming.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"
#include "whole.h"

/* ---- checkpoints ------------------------------------------------------------------------------- */

/* The capture of the -wal, which is opened if necessary. NULL: there is no -wal. */
static struct wrep_capture *capture_of(struct wrep_db *db) REQUIRES(db->lock)
{
	if (!db->capture)
		wrep_file_unref(wrep_db_file(db, WREP_WAL));
	return db->capture;
}

/* Makes the capture read the -wal again, if that may hold more by now, and returns whether it may. Under a closed fence the
 * daemon writes the -wal, and tells the capture afterwards. An application's checkpoint may be quicker. */
static bool look_again(struct wrep_db *db) REQUIRES(db->lock)
{
	if (wrep_db_is_fenced(db))
		wrep_capture_forget(db->capture);
	return wrep_db_is_fenced(db);
}

int wrep_wal_check_checkpoint(struct wrep_db *db, const uint8_t *buf, size_t len, uint64_t off)
{
	uint32_t size = db->state.sum.page_size;

	if (!size || off % size || len % size)
		return -EPERM;
	for (size_t at = 0; at < len; at += size) {
		uint64_t page = (off + at) / size + 1;
		uint64_t hash;

		if (page > UINT32_MAX)
			return -EPERM;
		hash = wrep_page_hash((uint32_t)page, buf + at, size);
		if (page <= db->state.sum.page_count && db->state.sum.hash[page - 1] == hash)
			continue;
		/* an older image: the newest is beyond what readers let the checkpoint copy */
		if (!capture_of(db) ||
		    (!wrep_wal_content_holds(db->capture, (uint32_t)page, hash) &&
		     !(look_again(db) &&
		       wrep_wal_content_holds(db->capture, (uint32_t)page, hash))))
			return -EPERM;
	}
	return 0;
}

/* May a checkpoint cut the database file to `size` bytes? It gives the file the size that the database had at its last
 * frame, or more with SQLITE_FCNTL_CHUNK_SIZE. The database may have grown since. But a page beyond the end of any
 * transaction in this -wal came with a later transaction, so the -wal has it too. */
bool wrep_wal_is_checkpoint_size(struct wrep_db *db, uint64_t size)
{
	uint64_t whole = db->state.sum.page_size ? size / db->state.sum.page_size : 0;
	uint32_t pages = whole < UINT32_MAX ? (uint32_t)whole : UINT32_MAX;

	if (!pages)
		return false;
	return (wrep_db_is_current(db) && pages >= db->state.sum.page_count) ||
	       (capture_of(db) && (wrep_wal_content_fits(db->capture, pages) ||
				   (look_again(db) && wrep_wal_content_fits(db->capture, pages))));
}

/* May the -wal be removed, emptied or restarted? SQLite does that only after a complete checkpoint. Anything else, such as `rm`,
 * would take this node's files back to older pages, on which the next transactions would be built. */
static bool may_go(struct wrep_db *db) REQUIRES(db->lock)
{
	if (wrep_wal_is_copied(db)) {
		wrep_held_note_frames(db, 0);
		return true;
	}
	wrep_logf(db->w, 'W',
		  "refused to remove the -wal, which holds transactions that the database "
		  "file does not: PRAGMA wal_checkpoint first database=%s",
		  db->name);
	return false;
}

/* ---- open -------------------------------------------------------------------------------------- */

static int admit_open(struct wrep_file *f, int flags, struct wrep_op *op) REQUIRES(f->db->lock)
{
	if (wrep_opens_as(flags, WREP_ANY_READER) || !wrep_users_is_stranger(f->db, op->tid))
		return 0;
	return wrep_side_refuse_stranger(f, flags, "the -wal", op);
}

static int admit_emptying(struct wrep_file *f) REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	struct wrep_wal_position at;

	if (wrep_db_is_fenced(db) || wrep_wal_content_position(db->capture, &at) < 0 ||
	    at.frame_count)
		return wrep_side_refuse_emptying(f);
	return wrep_capture_truncate(db->capture, 0);
}

static int wal_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	static const struct wrep_side_checks checks = {admit_open, admit_emptying};

	return wrep_side_open(f, flags, internal, op, &checks);
}

/* ---- write ------------------------------------------------------------------------------------- */

/* A -wal of at least LONGER_LEAST bytes doubles, by at most LONGER_MOST. */
#define LONGER_LEAST (64u << 10)
#define LONGER_MOST (1u << 20)

/* The -wal was written up to `end`. If it ends there, extends it with zeros, so that the kernel can cache pages before they are
 * written (fusefs/core/after_write.c). Returns the new size, a multiple of LONGER_LEAST, or 0. */
static uint64_t lengthen(const struct wrep_file *f, uint64_t end) REQUIRES(f->db->lock)
{
	uint64_t size = end + (end < LONGER_MOST ? end : LONGER_MOST);

	size -= size % LONGER_LEAST;
	/* Not fstat(): after that the next write sets the file's times anew, which makes ext4 without a
	 * journal write an inode along with each entry of the Raft log. That costs a commit 30 us. */
	if (end < LONGER_LEAST || end < wrep_capture_size(f->db->capture) ||
	    wrep_space_is_short(f->db->w, 0) || lseek(f->fd, 0, SEEK_END) != (off_t)end)
		return 0;
	/* The zeros may be what the last frame lacks. If the capture did not know that they are there, the write that brings them
	 * could be refused, and the transaction would be whole in the file all the same, for whoever reads that next. */
	if (wrep_capture_truncate(f->db->capture, size))
		return 0;
	/* With its blocks: a commit counts on them (wrep_capture_reserve()). */
	if (fallocate(f->fd, 0, (off_t)end, (off_t)(size - end)) == 0)
		return size;
	wrep_capture_forget(f->db->capture);
	return 0;
}

static int refuse_commit(struct wrep_db *db, const char *why)
{
	wrep_logf(db->w, 'W', "commit refused: %s database=%s", why, db->name);
	return -EIO;
}

/* Checks that a transaction in the -wal does not end WAL mode. 0; -EPROTO: it does; -errno, as for a foreign format.
 * SQLite uses a -wal that it finds, whatever page 1 says. So where the -wal has stayed, it would go on with it, while the other
 * nodes write the database file. */
static int check_mode(struct wrep_db *db, const struct wrep_wal_txn *txn) REQUIRES(db->lock)
{
	const struct wrep_file *f = db->files[WREP_DB];
	uint8_t head[WREP_DB_HEADER_BYTES];

	if (!db->state.wal_mode && f && !rlog_read_exact(f->fd, head, sizeof head, 0) &&
	    wrep_admit_format(db, head))
		return -EIO;
	if (!txn->image_count || txn->images[0].pgno != 1)
		return 0;
	AUTO_FREE uint8_t *page = malloc(txn->page_size);
	int rc = page ? wrep_capture_image(db->capture, txn->images, page) : -ENOMEM;

	if (!rc)
		rc = wrep_admit_format(db, page);
	return rc || wrep_page1_is_wal(page) ? rc : -EPROTO;
}

/* Refuses the held commit if it leaves WAL mode or breaks cksumvfs's checksums. 1: it may go on; -errno: it is dropped. */
static int check_pages(struct wrep_db *db, const struct wrep_wal_txn *txn) REQUIRES(db->lock)
{
	const struct wrep_file *f = db->files[WREP_DB];
	int rc = check_mode(db, txn);

	if (!rc && f)
		rc = wrep_wal_stamps_check(db->capture, txn, f->fd);
	if (!rc)
		return 1;
	wrep_capture_refused(db->capture);
	if (rc == -EPROTO)
		return refuse_commit(
			db, "it leaves WAL mode, but the -wal is still there; turn off "
			    "SQLITE_FCNTL_PERSIST_WAL or free some disk space, and repeat the "
			    "PRAGMA on a new connection");
	if (rc != -ENOTSUP)
		return rc;
	return refuse_commit(db, "the database has page checksums of SQLite's checksum VFS "
				 "(cksumvfs), which is not supported in WAL mode; use PRAGMA "
				 "journal_mode=DELETE");
}

/* As wrep_capture_write(), but also refuses what could not be replicated. Logs the cause of a refusal. */
static int judge(struct wrep_db *db, const void *buf, size_t len, uint64_t off,
		 const struct wrep_wal_txn **txn) REQUIRES(db->lock)
{
	int rc;

	if (wrep_capture_lacks_header(db->capture, off))
		return refuse_commit(db, "another program has emptied the -wal; close all "
					 "connections and open them again");
	rc = wrep_capture_write(db->capture, buf, len, off, txn);
	if (rc == 1)
		return check_pages(db, *txn);
	/* Damage on the disk breaks the checksums too, while the writer's cache has the sound frames. */
	if ((rc == -EBADMSG || rc == -EILSEQ) &&
	    wrep_capture_check_read(db->capture, &(struct wrep_piece){0}, SIZE_MAX) == -EBADMSG) {
		wrep_txn_abort_damaged(db);
		return -EIO;
	}
	/* SQLite before 3.50.2 after a spill and a ROLLBACK TO: see pages/wal_writes.c */
	if (rc == -EBADMSG)
		return refuse_commit(db, "this SQLite wrote a transaction that no recovery would "
					 "find; use a newer SQLite, or a larger PRAGMA cache_size");
	if (rc == -EILSEQ) {
		if (wrep_encrypted_is_stored(db))
			return wrep_encrypted_refuse(db, WREP_CIPHER_LEGACY_WAL);
		return refuse_commit(db,
				     "its WAL frames have wrong checksums; a VFS that changes "
				     "pages, such as cksumvfs, is not supported in WAL mode; use "
				     "PRAGMA journal_mode=DELETE");
	}
	if (rc == -EPERM)
		wrep_logf(db->w, 'W',
			  "write refused: it would change committed frames of "
			  "the -wal, or commit frames out of order database=%s offset=%llu",
			  db->name, (unsigned long long)off);
	return rc;
}

/* Does the write replace the header by another, so that the frames count no more? */
static bool starts_over(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off)
{
	uint8_t header[32];
	size_t part;

	if (off >= sizeof header ||
	    pread(f->fd, header, sizeof header, 0) != (ssize_t)sizeof header)
		return false;
	part = sizeof header - off < len ? sizeof header - (size_t)off : len;
	return memcmp(header + off, buf, part) != 0;
}

/* Does `op` come from another process than the last write, and through another handle? */
static bool is_other_writer(const struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;

	if (op->handle == db->extra->wal_handle && (!op->handle || op->handle->wrote_wal))
		return false;
	return !op->tid || config->host.process_of(config->host_ctx, op->tid) !=
				   config->host.process_of(config->host_ctx, db->extra->wal_tid);
}

/* Keeps what a killed writer has left from completing the next writer's transaction. 0 or -EBUSY. */
static int follow_writer(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock)
{
	if (wrep_capture_is_begun(db->capture) && is_other_writer(db, op) &&
	    wrep_capture_abandon(db->capture))
		return -EBUSY;
	wrep_db_extra(db)->wal_handle = op->handle;
	wrep_db_extra(db)->wal_tid = op->tid;
	if (op->handle)
		op->handle->wrote_wal = true;
	return 0;
}

/* Admits a write to the -wal. 0; WREP_PENDING: it has to wait until the manifest no longer needs the -wal; -errno. */
static int admit_to_wal(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off)
	REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	int rc = wrep_commit_error_of_rest(db, off);

	if (rc)
		return rc;
	if (wrep_file_rollback_pending(db)) /* the writer is no SQLite, or has lost its lock */
		return refuse_commit(db,
				     "the -wal is written during a commit of the database file");
	if (!off && len > WREP_WAL_HEADER_BYTES && (db->txn.kind || db->state.plain))
		return refuse_commit(db, "a program copies the -wal while it writes the database; "
					 "copy both with cp");
	if (wrep_links_admit_sqlite(db))
		return -EMLINK;
	/* The fence keeps applications out; one that lost its lock is refused here. */
	if (starts_over(f, buf, len, off)) {
		if (!may_go(db))
			return -EIO;
		if (db->sync.wal_hold == WREP_WAL_HELD)
			return WREP_PENDING;
	}
	if (wrep_db_is_fenced(db)) {
		wrep_commit_log_refused(db, WREP_REFUSED_NO_LEADER);
		return -EIO;
	}
	if (!wrep_wal_can_continue(db))
		return -EIO;
	if (wrep_capture_uncommitted(db->capture, len, off) > db->w->config.max_transaction_bytes) {
		rc = wrep_refuse_large(db);
		wrep_streaming_stop(db);
	}
	return rc;
}

/* Has the writer of the -wal's last committed transaction yet to publish it? The writer holds the WAL write lock until then, so
 * what is written to the -wal meanwhile belongs to that transaction. Without a wal-index (locking_mode=EXCLUSIVE) the answer is
 * no. The same goes for an old wal-index: a new transaction would pass for the last one, and be acknowledged without a
 * majority. */
static bool is_unpublished(struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_file *shm = wrep_db_file(db, WREP_SHM);
	struct wrep_wal_position at;
	struct wrep_wal_index_head head;
	bool is = shm && wrep_wal_content_position(db->capture, &at) == 0 &&
		  wrep_shm_read_head(shm, &head) &&
		  wrep_wal_index_lags(&head, at.frame_count, at.salt);

	wrep_file_unref(shm);
	return is;
}

/* Invalidates the wal-index after a failed write, if a commit is unpublished. The write may be that
 * commit's padding. SQLite then never publishes it, and the next writer would overwrite it. */
static void recover_after_failure(struct wrep_db *db, struct wrep_file *wal) REQUIRES(db->lock)
{
	if (!wrep_file_is_unlinked(wal) && db->capture && !wrep_db_is_fenced(db) && !db->pending &&
	    is_unpublished(db))
		wrep_shm_spoil(db->files[WREP_SHM]);
}

/* Makes a write that was admitted. 0, WREP_PENDING or -errno. `*unfit`: it failed, and cannot be taken back. */
static int capture_wal(struct wrep_db *db, const struct wrep_write *w, bool *unfit)
	REQUIRES(db->lock)
{
	struct wrep_file *f = w->file;
	const struct wrep_wal_txn *txn;
	const struct wrep_wal_write frames = {w->bytes, w->len, w->off};
	int rc = wrep_missed_check_frames(db, &frames, w->op);

	if (rc)
		return rc;
	rc = judge(db, w->bytes, w->len, w->off, &txn);
	w->op->spoiled = wrep_capture_spoiled(db->capture);
	if (rc == 1 && txn->repeats && is_unpublished(db)) {
		rc = wrep_space_asked(db->w, wrep_capture_committed(db->capture));
		if (rc == -ENOSPC)
			wrep_capture_refused(db->capture);
	} else if (rc == 1) {
		rc = wrep_commit_wal(db, txn, w->op);
	} else if (rc == 0) {
		rc = wrep_file_ask_to_grow(f, w->len, w->off);
		if (!rc)
			rc = rlog_write_all(f->fd, w->bytes, w->len, w->off);
		if (wrep_space_asked(db->w, rc)) {
			*unfit = wrep_capture_write_failed(db->capture, w->off) < 0;
			return rc;
		}
		wrep_missed_note_frames(db, &frames, w->op);
		wrep_streaming_wrote_wal(db);
		w->op->longer = lengthen(f, w->off + w->len);
	}
	return rc;
}

static int wal_write(const struct wrep_write *w)
{
	struct wrep_file *f = w->file;
	struct wrep_db *db = f->db;
	bool put_off = false, unfit = false;
	int rc;

	pthread_mutex_lock(&db->lock);
	if (wrep_file_is_unlinked(f)) {
		rc = -EIO;
	} else if (db->txn.kind == WREP_TXN_UNJOURNALED) {
		/* It has just left a journal mode in which nothing was committed yet. */
		rc = wrep_file_rollback_pending(db)
			     ? wrep_file_write_later(db, w->op)
			     : wrep_unjournaled_yield(db, wrep_exclusive_released(db), w->op);
	} else {
		rc = follow_writer(db, w->op);
		if (!rc)
			rc = admit_to_wal(f, w->bytes, w->len, w->off);
		put_off = rc == WREP_PENDING;
		if (!rc)
			rc = capture_wal(db, w, &unfit);
		if (rc < 0)
			recover_after_failure(db, f);
	}
	wrep_txn_unlock(db);
	if (put_off)
		return wrep_snapshotter_free_wal(db, w->op);
	if (unfit)
		wrep_fatalf(
			db->w,
			"cannot roll back a failed write to the -wal database=%s; repair the disk "
			"and mount again",
			db->name);
	return rc;
}

static int wal_refuse_bytes(const struct wrep_write *w, int error)
{
	struct wrep_db *db = w->file->db;

	pthread_mutex_lock(&db->lock);
	recover_after_failure(db, w->file);
	wrep_txn_unlock(db);
	return error;
}

/* ---- truncate and unlink ----------------------------------------------------------------------- */

/* Would a -wal of `size` bytes lack committed frames? PRAGMA journal_size_limit cuts only after them. */
static bool is_cut(struct wrep_db *db, uint64_t size) REQUIRES(db->lock)
{
	struct wrep_wal_position at;

	return !capture_of(db) || wrep_wal_content_position(db->capture, &at) < 0 ||
	       (at.frame_count && size < wrep_wal_frame_offset(at.page_size, at.frame_count));
}

static int wal_truncate(const struct wrep_write *w)
{
	struct wrep_file *f = w->file;
	struct wrep_db *db = f->db;
	bool put_off = false;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	if (wrep_file_is_unlinked(f) || wrep_db_is_fenced(db)) {
		rc = -EIO;
	} else if (is_cut(db, w->off)) {
		rc = may_go(db) ? 0 : -EIO;
		put_off = !rc && db->sync.wal_hold == WREP_WAL_HELD;
	}
	if (!rc && !put_off)
		rc = wrep_capture_truncate(db->capture, w->off);
	if (!rc && !put_off && ftruncate(f->fd, (off_t)w->off) < 0) {
		rc = -errno;
		wrep_capture_forget(db->capture);
	}
	wrep_txn_unlock(db);
	if (!rc && !put_off && !w->off)
		wrep_db_wal_emptied(db);
	return put_off ? wrep_snapshotter_free_wal(db, w->op) : rc;
}

static int wal_admit_unlink(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	const int rc = wrep_side_admit_unlink(db, WREP_WAL, op);

	return rc || may_go(db) ? rc : -EBUSY;
}

const struct wrep_file_ops wrep_wal_ops = {
	.open = wal_open,
	.write = wal_write,
	.truncate = wal_truncate,
	.setattr = wrep_side_setattr,
	.release = wrep_side_release,
	.refuse_bytes = wal_refuse_bytes,
	.admit_unlink = wal_admit_unlink,
};
