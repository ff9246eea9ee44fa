/* See unsynced.h. The file "unsynced" of the state directory is an array of notes, in the byte order of the machine:
 *
 *   | the notes of earlier daemons | one slot for each descriptor number of this daemon |
 *
 * A file's slot is that of its backing file's descriptor, which stays open while the file is written. A note is outdated once
 * the file has a later version, so one that could not be erased does no harm.
 */
#include "txn/unsynced.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/phase.h"
#include "base/report.h"
#include "db/directory.h"
#include "db/table.h"
#include "scope.h"
#include "spare_inodes.h"
#include "txn/inside.h"
#include "whole.h"

#define FILE_NAME "unsynced"

struct note {
	uint64_t id;	  /* 0: the slot is free */
	uint64_t version; /* on which the writes build */
};

struct wrep_unsynced {
	size_t earlier_count; /* constant */
	pthread_mutex_t lock;
	struct note *earlier GUARDED_BY(lock);
	int fd GUARDED_BY(lock); /* -1 until there is a note */
};

static int put(struct wrep *w, size_t slot, struct note note)
{
	struct wrep_unsynced *u = w->txns->unsynced;
	LOCK_SCOPE(u->lock);

	if (slot < u->earlier_count)
		u->earlier[slot] = note;
	if (u->fd < 0)
		u->fd = rlog_open_own(w->config.state_fd, FILE_NAME,
				      O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW);
	return u->fd < 0 ? -errno : rlog_write_all(u->fd, &note, sizeof note, slot * sizeof note);
}

static size_t slot_of(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->w->txns->unsynced->earlier_count + (size_t)db->files[WREP_DB]->fd;
}

int wrep_unsynced_add(struct wrep_db *db)
{
	return put(db->w, slot_of(db), (struct note){db->id, db->state.version});
}

void wrep_unsynced_remove(struct wrep_db *db)
{
	if (db->files[WREP_DB] && db->files[WREP_DB]->fd >= 0)
		put(db->w, slot_of(db), (struct note){0});
}

static struct note earlier_at(struct wrep_unsynced *u, size_t slot)
{
	LOCK_SCOPE(u->lock);

	return u->earlier[slot];
}

static bool is_written_since(struct wrep_db *db, uint64_t version)
{
	LOCK_SCOPE(db->lock);

	return db->state.version > version || db->txn.kind;
}

static bool may_be_writer(struct wrep *w, pid_t tid)
{
	return !w->config.host.is_younger || !w->config.host.is_younger(w->config.host_ctx, tid);
}

bool wrep_unsynced_bars_rename(struct wrep *w, const struct wrep_db *db, const char *path,
			       pid_t tid)
{
	struct wrep_unsynced *u = w->txns->unsynced;
	bool bars = false;

	for (size_t slot = 0; slot < u->earlier_count; slot++) {
		const struct note note = earlier_at(u, slot);
		struct wrep_db *noted;
		bool ends;

		if (!note.id || note.id > atomic_load(&w->delivery.last))
			continue;
		noted = wrep_db_by_id(w, note.id);
		ends = noted ? is_written_since(noted, note.version) : !wrep_fetching(w);
		if (noted && !ends && (db ? noted == db : wrep_path_is_below(noted->name, path)) &&
		    may_be_writer(w, tid)) {
			wrep_logf(w, 'W',
				  "refused a rename: the last writes to the file were lost when "
				  "the daemon ended; write it again, or repeat the rename name=%s",
				  noted->name);
			bars = ends = true;
		}
		if (ends)
			put(w, slot, (struct note){0});
		wrep_db_unref(noted);
	}
	return bars;
}

/* The notes keep their slots, so a start needs no room. */
int wrep_unsynced_new(struct wrep *w) UNCHECKED /* no other thread knows it yet */
{
	struct wrep_unsynced *u = w->txns->unsynced = calloc(1, sizeof *u);
	struct stat st;
	int rc;

	if (!u)
		return -ENOMEM;
	pthread_mutex_init(&u->lock, NULL);
	u->fd = openat(w->config.state_fd, FILE_NAME, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	if (u->fd < 0)
		return errno == ENOENT ? 0 : -errno;
	if ((w->config.is_first_since_boot && ftruncate(u->fd, 0) < 0) || fstat(u->fd, &st) < 0)
		return -errno;
	u->earlier_count = (size_t)st.st_size / sizeof *u->earlier;
	u->earlier = calloc(u->earlier_count + 1, sizeof *u->earlier);
	if (!u->earlier)
		return -ENOMEM;
	rc = rlog_read_exact(u->fd, u->earlier, u->earlier_count * sizeof *u->earlier, 0);
	while (u->earlier_count && !u->earlier[u->earlier_count - 1].id)
		u->earlier_count--;
	return rc;
}

void wrep_unsynced_free(struct wrep *w) UNCHECKED
{
	struct wrep_unsynced *u = w->txns->unsynced;

	if (!u)
		return;
	if (u->fd >= 0)
		close(u->fd);
	pthread_mutex_destroy(&u->lock);
	free(u->earlier);
	free(u);
}
