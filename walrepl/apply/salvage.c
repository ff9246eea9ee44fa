/* See salvage.h. */
#include "apply/salvage.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <unistd.h>
#include "apply/inside.h"
#include "base/attr.h"
#include "base/holes.h"
#include "base/io.h"
#include "base/report.h"
#include "base/work.h"
#include "bytes.h"
#include "db/attach.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/shm.h"
#include "db/sides.h"
#include "db/state_files.h"
#include "durable.h"
#include "pages/wal_chain.h"
#include "scope.h"
#include "snapshot/wal_hold.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/sender.h"
#include "whole.h"

#define COPIED_PAGES 64u

/* How long the database is after the last committed frame. 0 or -errno. */
static int last_size(int wal_fd, const struct wrep_wal_position *at, uint32_t *page_count)
{
	uint8_t head[WREP_FRAME_HEADER_BYTES];
	int rc = rlog_read_exact(wal_fd, head, sizeof head,
				 wrep_wal_frame_offset(at->page_size, at->frame_count - 1));

	*page_count = rlog_get_be32(head + 4);
	return rc ? rc : *page_count ? 0 : -EBADMSG;
}

int wrep_wal_copy(struct wrep_capture *capture, int wal_fd, int db_fd)
{
	uint32_t pgno[COPIED_PAGES], page_count;
	uint64_t offset[COPIED_PAGES];
	struct wrep_wal_position at;
	uint8_t *page;
	int rc;

	rc = wrep_wal_content_position(capture, &at);
	if (rc || !at.frame_count)
		return rc;
	rc = last_size(wal_fd, &at, &page_count);
	page = malloc(at.page_size);
	if (!page)
		rc = -ENOMEM;
	for (uint64_t first = 1; first <= page_count && !rc; first += COPIED_PAGES) {
		uint32_t n = page_count - first + 1 < COPIED_PAGES
				     ? (uint32_t)(page_count - first + 1)
				     : COPIED_PAGES;

		for (uint32_t i = 0; i < n; i++)
			pgno[i] = (uint32_t)first + i;
		rc = wrep_wal_content_find(capture, at.page_size, pgno, n, offset);
		for (uint32_t i = 0; i < n && !rc; i++) {
			if (!offset[i])
				continue;
			rc = rlog_read_exact(wal_fd, page, at.page_size, offset[i]);
			if (!rc)
				rc = rlog_write_all(db_fd, page, at.page_size,
						    (uint64_t)(pgno[i] - 1) * at.page_size);
		}
	}
	free(page);
	if (!rc && ftruncate(db_fd, (off_t)page_count * at.page_size) < 0)
		rc = -errno;
	return rc;
}

bool wrep_wal_is_emptied(struct wrep_db *db)
{
	bool old[WREP_SHM_READERS_COUNT];
	struct wrep_wal_index_head head;
	uint32_t magic = 0;

	if (!db->opens || !db->capture || !db->files[WREP_SHM] ||
	    pread(db->files[WREP_WAL]->fd, &magic, sizeof magic, 0) < 0 || magic)
		return false;
	return wrep_shm_read_head(db->files[WREP_SHM], &head) && wrep_wal_index_frames(&head, old);
}

bool wrep_wal_is_broken(struct wrep_db *db)
{
	bool old[WREP_SHM_READERS_COUNT];
	struct wrep_wal_index_head head;
	struct wrep_wal_position at;
	struct wrep_capture *fresh; /* db->capture remembers the frames as they were written */

	if (!db->opens || !db->capture || !db->files[WREP_SHM] ||
	    wrep_capture_open(&fresh, db->files[WREP_WAL]->fd))
		return false;
	wrep_wal_content_position(fresh, &at);
	wrep_capture_close(fresh);
	return wrep_shm_read_head(db->files[WREP_SHM], &head) &&
	       wrep_wal_index_frames(&head, old) > at.frame_count;
}

/* Makes `fd` the descriptor of `f`, and takes it. The number stays, because other threads may be using it. 0 or -errno. */
static int exchange(struct wrep_file *f, int fd) REQUIRES(f->db->lock)
{
	int rc;

	if (f->fd < 0) {
		f->fd = fd;
		return 0;
	}
	rc = dup3(fd, f->fd, O_CLOEXEC) < 0 ? -errno : 0;
	close(fd);
	return rc;
}

/* Copies a file's content, holes and attributes into an empty one, and syncs that. 0 or -errno. */
static int copy_file(int from, int to)
{
	struct stat st;
	size_t len;
	int rc;

	if (fstat(from, &st) < 0)
		return -errno;
	for (uint64_t at = 0;
	     (len = wrep_holes_next_piece(from, (uint64_t)st.st_size, &at, INT32_MAX));) {
		off_t off = (off_t)at;
		const ssize_t sent =
			lseek(to, off, SEEK_SET) < 0 ? -1 : sendfile(to, from, &off, len);

		if (sent <= 0)
			return sent ? -errno : -EBUSY; /* it has become shorter */
		at += (uint64_t)sent;
	}
	rc = wrep_attr_own(to, st.st_mode & 07777, st.st_uid, st.st_gid);
	if (!rc && (futimens(to, (struct timespec[]){st.st_atim, st.st_mtim}) < 0 || fsync(to) < 0))
		rc = -errno;
	return rc;
}

int wrep_salvage_keep(struct wrep_db *db)
{
	struct wrep_file *f = db->files[WREP_DB];
	int fd, rc;

	if (!db->local.lost || db->life != WREP_LIVE || !f || !wrep_substitute_lacks_name(f->fd))
		return 0;
	rc = wrep_substitute_keep(db->w, db->id, f->fd);
	if (!rc || rc == -EIO || wrep_is_shortage(rc))
		return rc;
	if (rc == -EEXIST) { /* a file was put back and removed again, so the substitute resumes */
		fd = wrep_substitute_open(db->w, db->id, false);
		return fd < 0 ? -errno : exchange(f, fd);
	}
	/* It is in memory for lack of inodes, it has had a name, or the file system has no links. */
	fd = wrep_substitute_create(db->w, db->id);
	if (fd < 0)
		return -errno;
	rc = copy_file(f->fd, fd);
	if (!rc && fsync(db->w->config.state_fd) < 0)
		rc = -EIO;
	if (!rc)
		return exchange(f, fd);
	close(fd);
	wrep_substitute_remove(db->w, db->id);
	return rc;
}

/* Pins the database, with a substitute in place of a missing file. 0 or -errno. */
static int pin_any_file(struct wrep_db *db) REQUIRES(db->lock)
{
	const int rc = wrep_db_pin(db, true);

	if (rc != -ENOENT)
		return rc;
	db->files[WREP_DB]->fd = wrep_substitute_open(db->w, db->id, true);
	if (db->files[WREP_DB]->fd < 0)
		return -errno;
	db->local.lost = true;
	return wrep_db_pin(db, true);
}

/* Moves the pages of the -wal into the pinned file. A restart that misses this -wal checks all pages. 0 or -errno. */
static int absorb_wal(struct wrep_db *db) REQUIRES(db->lock)
{
	int rc;

	wrep_file_unref(wrep_db_file(db, WREP_WAL));
	if (!db->capture || !db->files[WREP_DB])
		return 0;
	wrep_capture_forget(db->capture);
	rc = wrep_wal_copy(db->capture, db->files[WREP_WAL]->fd, db->files[WREP_DB]->fd);
	if (rc)
		return rc;
	if (fsync(db->files[WREP_DB]->fd) < 0)
		return -EIO; /* not -ENOSPC: a second sync would prove nothing */
	wrep_wal_unhold(db);
	wrep_sides_remove(db);
	wrep_db_touch(db);
	return 0;
}

int wrep_salvage_empty_wal(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	const struct wrep_file *f = db->files[WREP_DB], *wal = db->files[WREP_WAL];
	struct wrep_wal_position at;
	uint32_t page_count;
	int rc;

	if (db->pending || !db->capture || !f)
		return -EBUSY;
	/* The copy cuts the file to the size that the last frame names, and that may be the damage. */
	if (wrep_wal_content_position(db->capture, &at) || !at.frame_count ||
	    last_size(wal->fd, &at, &page_count) || page_count != db->state.sum.page_count)
		return -ENODATA;
	rc = wrep_wal_copy(db->capture, wal->fd, f->fd);
	if (rc)
		return rc;
	if (fsync(f->fd) < 0 || ftruncate(wal->fd, 0) < 0 || fsync(wal->fd) < 0)
		return -EIO;
	wrep_capture_forget(db->capture);
	return 0;
}

int wrep_salvage_isolate(struct wrep_db *db)
{
	bool is_used;
	int rc;

	pthread_mutex_lock(&db->lock);
	is_used = db->files[WREP_SHM] || db->users.connections ||
		  ((db->opens || db->overlay) && !wrep_db_is_plain(db));
	pthread_mutex_unlock(&db->lock);
	if (is_used && !wrep_db_revoke_shown(db))
		return -EBUSY;
	wrep_db_detach(db);
	pthread_mutex_lock(&db->lock);
	rc = pin_any_file(db);
	if (!rc) {
		rc = wrep_salvage_keep(db);
		if (!rc)
			rc = absorb_wal(db);
		wrep_db_unpin(db);
	}
	wrep_txn_unlock(db);
	return rc;
}

int wrep_salvage_adopt(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	const int fd = openat(db->w->config.data_fd, db->name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);

	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	db->local.lost = true;
	return exchange(db->files[WREP_DB], fd);
}

/* ---- open files without a name ---- */

static bool lacks_name(struct wrep_db *db, enum wrep_kind kind)
{
	LOCK_SCOPE(db->lock); /* applications remove a -wal all the time */
	char name[WREP_NAME_MAX + 16];
	struct stat st;
	bool is_open;

	is_open = db->life == WREP_LIVE && !db->names.renames_pending && db->files[kind] &&
		  db->files[kind]->fd >= 0;
	wrep_db_backing_name(db, kind, name);
	return is_open && fstatat(db->w->config.data_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0 &&
	       errno == ENOENT;
}

/* Linux cannot link a file that has lost its last name. That is copied, while the lock keeps writers out. 0 or -errno. */
static int give_name(struct wrep_db *db, enum wrep_kind kind)
{
	LOCK_SCOPE(db->lock);
	const int data_fd = db->w->config.data_fd;
	struct wrep_file *f = db->files[kind];
	char path[32];
	struct stat st;
	int fd, rc;

	if (!f || f->fd < 0)
		return 0;
	snprintf(path, sizeof path, "/proc/self/fd/%d", f->fd);
	if (db->local.lost && linkat(AT_FDCWD, path, data_fd, f->name, AT_SYMLINK_FOLLOW) == 0)
		return 0;
	/* A copy that fails would first fill the disk, and so fail the commits of other files. */
	rc = fstat(f->fd, &st) < 0 ? -errno : wrep_ask_room(data_fd, (uint64_t)st.st_blocks * 512);
	if (rc)
		return rc;
	/* A restart would otherwise take an unfinished copy, with its mode and owner, for the file. */
	if (wrep_damage_mark_set(db->w, db->id) == -EIO)
		return -EIO;
	fd = openat(data_fd, f->name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0)
		return -errno;
	rc = copy_file(f->fd, fd);
	if (!rc)
		return exchange(f, fd);
	close(fd);
	unlinkat(data_fd, f->name, 0);
	return rc;
}

int wrep_salvage_names(struct wrep_db *db)
{
	int count = 0, rc = 0;

	for (enum wrep_kind kind = WREP_DB; kind <= WREP_WAL && !rc; kind++) {
		if (!lacks_name(db, kind))
			continue;
		wrep_dirs_remake(db->w, db->name);
		rc = give_name(db, kind);
		count += !rc;
	}
	if (count && db->conn) { /* it has its own descriptors of the previous files */
		wrep_db_detach(db);
		db->w->applier->fences_unsettled = true;
	}
	if (count && !rc)
		rc = rlog_sync_parent(db->w->config.data_fd, db->name);
	return rc ? rc : count;
}

/* Returns another descriptor of the open backing file if no directory has that any more, or -1. */
static int dup_unlinked(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	const struct wrep_file *f = db->files[WREP_DB];
	struct stat st;

	if (db->local.lost || !f || f->fd < 0 || fstat(f->fd, &st) < 0 || st.st_nlink)
		return -1;
	return fcntl(f->fd, F_DUPFD_CLOEXEC, 0);
}

int wrep_salvage_discard(struct wrep_db *db)
{
	AUTO_CLOSE const int unlinked_fd = dup_unlinked(db);
	int fd, rc;

	if (unlinked_fd < 0)
		return lacks_name(db, WREP_WAL) ? wrep_salvage_isolate(db) : -ENOSPC;
	rc = wrep_salvage_isolate(db);
	if (rc)
		return rc;
	LOCK_SCOPE(db->lock);
	fd = wrep_substitute_open(db->w, db->id, true);
	rc = fd < 0 ? -errno : exchange(db->files[WREP_DB], fd);
	if (rc)
		return rc;
	db->local.lost = true;
	return ftruncate(unlinked_fd, 0) < 0 ? -errno : 0; /* revoked handles keep it open */
}

static bool needs_no_repair(const struct wrep_db *db) REQUIRES(db->lock)
{
	return !db->local.damaged && !db->local.lost && !wrep_db_is_kept(db);
}

static bool is_sound(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return needs_no_repair(db);
}

static bool is_cut(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	const struct wrep_file *f = db->files[WREP_DB];
	struct wrep_wal_position at;
	struct stat st;

	/* Only while the applier cannot be writing the -wal, and only if commits are known to be in it. */
	if (!db->conn && wrep_wal_is_emptied(db) && !wrep_wal_content_position(db->capture, &at) &&
	    at.frame_count)
		return true;
	return f && f->fd >= 0 && fstat(f->fd, &st) == 0 &&
	       wrep_db_is_cut(db, (uint64_t)st.st_size);
}

static void run_watch(struct wrep *w, struct wrep_work *work)
{
	const int rc = is_sound(work->db) ? wrep_salvage_names(work->db) : 0;

	pthread_mutex_lock(&work->db->lock);
	if (rc > 0 && needs_no_repair(work->db))
		wrep_damage_mark_remove(w, work->db->id);
	pthread_mutex_unlock(&work->db->lock);
	if (rc > 0)
		wrep_damagef(w, true,
			     "an open file was removed from the data directory, and is written "
			     "again; keep other programs out of that directory database=%s",
			     work->db->name);
	else if (rc)
		wrep_db_missing(work->db);
}

bool wrep_salvage_watch(struct wrep_db *db)
{
	static const struct wrep_work_ops ops = {.name = "salvage",
						 .run = run_watch,
						 .follows_log = true};
	struct wrep_work *work;

	if (is_cut(db))
		wrep_db_missing(db);
	if (!is_sound(db) || (!lacks_name(db, WREP_DB) && !lacks_name(db, WREP_WAL)))
		return false;
	work = wrep_db_work_make(sizeof *work, &ops, db);
	wrep_work_is_about(work, db->id);
	wrep_queue_push(db->w->queue, work);
	return true;
}
