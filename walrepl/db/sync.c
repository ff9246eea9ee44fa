/* Files of databases made durable; and the idle ones that are not, trimmed. */
#include "db/sync.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/utsname.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "copies.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/files.h"
#include "db/inside.h"
#include "db/table.h"
#include "publish.h"
#include "scope.h"

#define PIECE_BYTES (128 << 10)
#define PIECES_MOST 8192
#define BULK_FILES 256
#define TRIM_FILES (WREP_UNSYNCED_MAX / 2)
#define TRIM_BATCHES 8 /* in one call: the snapshotter has other work */

/* A sync failed. What the kernel had of the file may be gone by now, and the next sync would succeed all
 * the same: nothing here can be believed, but a restart makes all of it from the log again. */
int wrep_db_sync_failed(struct wrep_db *db)
{
	int rc = -errno;

	wrep_fatalf(db->w, "cannot sync a database file name=%s error=\"%s\"; %s and mount again",
		    db->name, strerror(-rc), wrep_remedy(rc));
	return rc;
}

/* Commits wait for what the disk is at, and a sync gives it all that was written of a file at once. So write it in small
 * pieces first, one after the other. Of a large file in fewer, since each is a call. What fails here counts as a sync that
 * failed: the kernel tells of an error once for a descriptor, and not again at the sync. 0, or -1 with errno. */
static int write_gently(int fd)
{
	const off_t size = lseek(fd, 0, SEEK_END);
	const off_t piece = size / PIECES_MOST > PIECE_BYTES ? size / PIECES_MOST : PIECE_BYTES;

	for (off_t at = 0; at < size && size > piece; at += piece)
		if (sync_file_range(fd, at, piece,
				    SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |
					    SYNC_FILE_RANGE_WAIT_AFTER) < 0)
			return -1;
	return 0;
}

void wrep_sync_start(int fd)
{
	if (lseek(fd, 0, SEEK_END) <= PIECE_BYTES)
		sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE); /* the sync reports errors */
}

int wrep_db_sync(struct wrep_db *db, const struct wrep_synced *s)
{
	if (write_gently(s->files[0]->fd) < 0 || (s->files[1] && write_gently(s->files[1]->fd) < 0))
		return wrep_db_sync_failed(db);
	/* The file's mode and owner are part of the database: not fdatasync(). */
	if (fsync(s->files[0]->fd) < 0 || (s->files[1] && fdatasync(s->files[1]->fd) < 0) ||
	    (s->backlog && wrep_backlog_sync(s->backlog) < 0))
		return wrep_db_sync_failed(db);
	return 0;
}

void wrep_synced_take(struct wrep_db *db, struct wrep_synced *s, bool wal)
{
	assert(db->pins);
	s->files[0] = wrep_db_file(db, WREP_DB);
	if (wal)
		s->files[1] = wrep_db_file(db, WREP_WAL);
}

void wrep_synced_drop(struct wrep_db *db, struct wrep_synced *s)
{
	if (s->files[0]) {
		pthread_mutex_lock(&db->lock);
		wrep_db_unpin(db);
		pthread_mutex_unlock(&db->lock);
	}
	wrep_file_unref(s->files[0]);
	wrep_file_unref(s->files[1]);
	wrep_backlog_unref(s->backlog);
}

static bool kernel_reports_errors(void)
{
	unsigned long major, minor;
	struct utsname name;
	char *rest;

	if (uname(&name) < 0)
		return false;
	major = strtoul(name.release, &rest, 10);
	minor = *rest == '.' ? strtoul(rest + 1, NULL, 10) : 0;
	return major > 5 || (major == 5 && minor >= 17);
}

bool wrep_syncfs_is_trusted(int dir_fd)
{
	struct statfs fs;

	if (!kernel_reports_errors() || fstatfs(dir_fd, &fs) < 0)
		return false;
	switch ((unsigned)fs.f_type) {
	case BTRFS_SUPER_MAGIC:
	case EXT4_SUPER_MAGIC:
	case TMPFS_MAGIC:
	case XFS_SUPER_MAGIC:
		return true;
	default:
		return false;
	}
}

/* Syncs the data directory's file system. False: each file needs its own sync. That lasts, because the error that this call
 * has used up may concern a file whose turn comes later. */
static bool sync_file_system(struct wrep *w)
{
	const bool has_failed = syncfs(w->config.data_fd) < 0;
	LOCK_SCOPE(w->lock);

	w->tables->has_syncfs_failed |= has_failed;
	return !has_failed;
}

/* What is to be synced of an idle database; false: it is in use again, and comes back at its next rest. */
static bool take_idle(struct wrep_db *db, struct wrep_synced *s)
{
	pthread_mutex_lock(&db->lock);
	if (!db->pins && db->sync.unsynced && db->files[WREP_DB] && !wrep_db_pin(db, true)) {
		db->sync.unsynced = false;
		wrep_synced_take(db, s, db->files[WREP_WAL] != NULL);
		/* A regular file is all there is to sync, so the next snapshot need not open it again. */
		if (db->sync.noted == WREP_NOTED_CHANGED && db->state.plain &&
		    !db->extra->backlog && !s->files[1] && db->sync.wal_hold == WREP_WAL_FREE)
			db->sync.noted = WREP_NOTED_SYNCED;
	}
	pthread_mutex_unlock(&db->lock);
	return s->files[0];
}

struct idle {
	struct wrep_db *db;
	struct wrep_synced synced;
};

/* Returns whether there were any. All are written before the first is synced: then the file system has one transaction of
 * its own to commit for all of them. While it does nobody makes a file, so many small ones in a row (`tar x`) would wait
 * for each. */
static bool trim_some(struct wrep *w, struct idle *some, size_t room)
{
	const bool is_bulk = room >= BULK_FILES;
	size_t count = 0;
	bool is_written, is_synced = false;

	while (count < room &&
	       (some[count].db = wrep_unsynced_pop(w, WREP_UNSYNCED_MAX / 2))) {
		if (take_idle(some[count].db, &some[count].synced) && !is_bulk)
			wrep_sync_start(some[count].synced.files[0]->fd);
		count++;
	}
	is_written = is_bulk && sync_file_system(w);
	for (size_t i = 0; i < count; i++) {
		if (!is_synced && some[i].synced.files[0] &&
		    wrep_db_sync(some[i].db, &some[i].synced)) {
			pthread_mutex_lock(&some[i].db->lock);
			wrep_db_touch(some[i].db);
			pthread_mutex_unlock(&some[i].db->lock);
		}
		/* On ext4 without a journal, syncfs() writes metadata after its flush. One file's sync flushes that. */
		is_synced |= is_written && some[i].synced.files[0];
		wrep_synced_drop(some[i].db, &some[i].synced);
		wrep_db_unref(some[i].db);
	}
	return count;
}

void wrep_unsynced_expect_bulk(struct wrep *w)
{
	LOCK_SCOPE(w->lock);

	w->tables->expects_bulk = true;
}

/* Has an import asked for a shared sync since the last call, and has none failed? */
static bool take_bulk_request(struct wrep *w)
{
	LOCK_SCOPE(w->lock);
	const bool is_wanted = w->tables->expects_bulk && !w->tables->has_syncfs_failed;

	w->tables->expects_bulk = false;
	return is_wanted;
}

/* Only the files of an import share a syncfs(), because commits may wait while it writes other programs' data. */
void wrep_unsynced_trim(struct wrep *w)
{
	const unsigned count = wrep_unsynced_count(w);
	const bool is_bulk = take_bulk_request(w) && count >= BULK_FILES &&
			     wrep_syncfs_is_trusted(w->config.data_fd);
	AUTO_FREE struct idle *all = is_bulk ? calloc(count, sizeof *all) : NULL;

	if (all)
		trim_some(w, all, count);
	for (int i = 0; !all && i < TRIM_BATCHES && trim_some(w, (struct idle[TRIM_FILES]){0}, TRIM_FILES); i++)
		;
}
