/* What an application may do to a -wal, and to the database by a checkpoint. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/report.h"
#include "db/db.h"
#include "db/files.h"
#include "file/file.h"
#include "pages/capture.h"
#include "pages/pagesum.h"
#include "scope.h"
#include "sqlite/formats.h"

struct wrep_capture *wrep_wal_capture(struct wrep_db *db)
{
	if (!db->capture)
		wrep_file_unref(wrep_db_file(db, WREP_WAL));
	return db->capture;
}

bool wrep_wal_look_again(struct wrep_db *db)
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
		if (!wrep_wal_capture(db) ||
		    (!wrep_wal_content_holds(db->capture, (uint32_t)page, hash) &&
		     !(wrep_wal_look_again(db) &&
		       wrep_wal_content_holds(db->capture, (uint32_t)page, hash))))
			return -EPERM;
	}
	return 0;
}

bool wrep_wal_may_go(struct wrep_db *db)
{
	struct wrep_file *f = db->files[WREP_DB];

	/* The frames of a kept database are part of what its difference builds on. */
	if (!db->capture || !f || (!wrep_db_is_current(db) && !wrep_db_is_kept(db)) ||
	    wrep_wal_content_copied(db->capture, f->fd, &db->state.sum))
		return true;
	wrep_logf(db->w, 'W',
		  "refused to remove the -wal, which holds transactions that the database "
		  "file does not: PRAGMA wal_checkpoint first database=%s",
		  db->name);
	return false;
}

bool wrep_wal_is_cut(struct wrep_db *db, uint64_t size)
{
	struct wrep_wal_position at;

	return !wrep_wal_capture(db) || wrep_wal_content_position(db->capture, &at) < 0 ||
	       (at.frame_count && size < wrep_wal_frame_offset(at.page_size, at.frame_count));
}

/* As much again as there is, from the first of these on and to the other, in steps of the first; nothing where space is
 * short. */
#define LONGER_LEAST (64u << 10)
#define LONGER_MOST (1u << 20)

uint64_t wrep_wal_lengthen(const struct wrep_file *f, uint64_t end)
{
	uint64_t size = end + (end < LONGER_MOST ? end : LONGER_MOST);

	size -= size % LONGER_LEAST;
	/* (Not fstat(): where its times have been looked at the next write sets them anew, which makes ext4 without a
	 * journal write an inode along with each entry of the Raft log. 30 us for a commit.) */
	if (end < LONGER_LEAST || wrep_space_is_short(f->db->w, 0) ||
	    lseek(f->fd, 0, SEEK_END) != (off_t)end)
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

/* SQLite uses a -wal that it finds, whatever page 1 says. So where the -wal has stayed, it commits the end of WAL mode into
 * it, and goes on with it, while the other nodes write the database file. 0; -EPROTO: `txn` is such a commit; -errno. */
static int check_mode(struct wrep_capture *capture, const struct wrep_wal_txn *txn)
{
	if (!txn->image_count || txn->images[0].pgno != 1)
		return 0;
	AUTO_FREE uint8_t *page = malloc(txn->page_size);
	const int rc = page ? wrep_capture_image(capture, txn->images, page) : -ENOMEM;

	return rc || wrep_page1_is_wal(page) ? rc : -EPROTO;
}

/* The capture holds `txn` back. 1, or -errno when it has been dropped. */
static int check_pages(struct wrep_db *db, const struct wrep_wal_txn *txn) REQUIRES(db->lock)
{
	const struct wrep_file *f = db->files[WREP_DB];
	int rc = check_mode(db->capture, txn);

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

int wrep_wal_judge(struct wrep_db *db, const void *buf, size_t len, uint64_t off,
		   const struct wrep_wal_txn **txn)
{
	int rc;

	if (wrep_capture_lacks_header(db->capture, off))
		return refuse_commit(db, "another program has emptied the -wal; close all "
					 "connections and open them again");
	rc = wrep_capture_write(db->capture, buf, len, off, txn);
	if (rc == 1)
		return check_pages(db, *txn);
	/* SQLite before 3.50.2 after a spill and a ROLLBACK TO: see capture.c */
	if (rc == -EBADMSG)
		return refuse_commit(db, "this SQLite wrote a transaction that no recovery would "
					 "find; use a newer SQLite, or a larger PRAGMA cache_size");
	if (rc == 0 && wrep_capture_misses_commit(db->capture)) {
		wrep_capture_forget(db->capture);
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

bool wrep_wal_starts_over(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off)
{
	uint8_t header[32];
	size_t part;

	if (off >= sizeof header ||
	    pread(f->fd, header, sizeof header, 0) != (ssize_t)sizeof header)
		return false;
	part = sizeof header - off < len ? sizeof header - (size_t)off : len;
	return memcmp(header + off, buf, part) != 0;
}
