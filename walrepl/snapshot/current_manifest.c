/* The manifest in force. See snapshotter.c for the reasons. */
#include "snapshot/current_manifest.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>
#include "array.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "bytes.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/links.h"
#include "db/state_files.h"
#include "db/table.h"
#include "durable.h"
#include "guarded.h"
#include "record/manifest.h"
#include "scope.h"
#include "spare_inodes.h"
#include "sqlite/names.h"
#include "txn/commit.h"
#include "whole.h"

/* ---- notes of renames --------------------------------------------------------------------------- */

/* The file is a sequence of notes, oldest first. Numbers are little-endian.
 *
 *    0: u64 XXH3-64 of the rest of the note | 8: u64 index | 16: u64 id | 24: u16 bytes of the name, with its NUL | 26: name
 *
 * Each note is synced before its file moves on, so a torn one at the end means nothing.
 *
 * Undoing goes from the newest note to the oldest, and passes over a file that is moved-ID already. A file that still exists
 * is thus found by its own newest note, before an older note can take it for the previous owner of that name. A file that was
 * removed since may get the content of a newer file, as it does without notes; the log removes it again.
 */

#define NOTES "renamed"
#define HASH_BYTES 8u
#define HEAD_BYTES 26u

static int append(int state_fd, const uint8_t *bytes, size_t len, uint64_t at, bool syncs)
{
	const int flags = O_WRONLY | O_CLOEXEC | O_NOFOLLOW | (at ? 0 : O_CREAT | O_TRUNC);
	const int fd = rlog_open_own(state_fd, NOTES, flags);
	int rc;

	if (fd < 0)
		return -errno;
	/* A note behind a gap would never be read. */
	rc = lseek(fd, 0, SEEK_END) < (off_t)at ? -EIO : rlog_write_all(fd, bytes, len, at);
	if (syncs || rc)
		rc = rlog_sync_and_close(fd, rc);
	else if (close(fd) < 0)
		rc = -errno;
	return rc || at ? rc : rlog_sync_parent(state_fd, NOTES);
}

int wrep_rename_notes_add(struct wrep_rename_notes *notes, int state_fd,
			  const struct wrep_rename_note *note)
{
	const size_t name_bytes = strlen(note->name) + 1, len = HEAD_BYTES + name_bytes;
	uint8_t bytes[HEAD_BYTES + WREP_PATH_MAX + 1];
	int rc;

	rlog_put64(bytes + 8, note->index);
	rlog_put64(bytes + 16, note->id);
	rlog_put16(bytes + 24, (uint16_t)name_bytes);
	memcpy(bytes + HEAD_BYTES, note->name, name_bytes);
	rlog_put64(bytes, XXH3_64bits(bytes + HASH_BYTES, len - HASH_BYTES));
	notes->last_index = note->index;
	rc = append(state_fd, bytes, len, notes->bytes, !note->has_next);
	notes->has_failed = rc;
	notes->bytes += len;
	notes->count++;
	return rc;
}

/* Removes the notes if a durable manifest with the names as of `names_index` makes all of them needless. */
static void rename_notes_outdate(struct wrep_rename_notes *notes, int state_fd,
				 uint64_t names_index)
{
	if (!notes->count || notes->last_index > names_index)
		return;
	unlinkat(state_fd, NOTES, 0); /* notes that outlive this are passed over by their index */
	*notes = (struct wrep_rename_notes){0};
}

int wrep_rename_notes_discard(int state_fd)
{
	return rlog_remove_file(state_fd, NOTES);
}

/* ---- after a restart --------------------------------------------------------------------------- */

/* The length of the note at `bytes`, or 0 if there is none. */
static size_t parse(const uint8_t *bytes, size_t left, struct wrep_rename_note *out)
{
	const size_t len = left > HEAD_BYTES ? HEAD_BYTES + rlog_get16(bytes + 24) : 0;

	if (len <= HEAD_BYTES || len > left || bytes[len - 1] ||
	    rlog_get64(bytes) != XXH3_64bits(bytes + HASH_BYTES, len - HASH_BYTES))
		return 0;
	*out = (struct wrep_rename_note){.index = rlog_get64(bytes + 8),
					 .id = rlog_get64(bytes + 16),
					 .name = (const char *)bytes + HEAD_BYTES};
	return wrep_names_path_valid(out->name, len - HEAD_BYTES - 1) ? len : 0;
}

int wrep_rename_take_back(int data_fd, int state_fd, const struct wrep_rename_note *note)
{
	char moved[WREP_MOVED_SIZE];
	struct stat st;

	wrep_moved_name(moved, note->id);
	if (fstatat(state_fd, moved, &st, AT_SYMLINK_NOFOLLOW) == 0)
		return 0;
	if (errno != ENOENT)
		return -errno;
	if (fstatat(data_fd, note->name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOTDIR ? -ENOENT : -errno;
	if (!S_ISREG(st.st_mode)) /* it was removed, and a directory has the name now */
		return -ENOENT;
	if (renameat(data_fd, note->name, state_fd, moved) < 0 || fsync(state_fd) < 0)
		return -errno;
	return rlog_sync_parent(data_fd, note->name);
}

static int undo_all(const uint8_t *bytes, size_t len, uint64_t names_index,
		    wrep_take_back_fn *take_back, void *ctx)
{
	struct wrep_rename_note *all = NULL, note;
	size_t count = 0, room = 0, one;
	int rc = 0;

	for (size_t at = 0; !rc && (one = parse(bytes + at, len - at, &note)); at += one) {
		rc = rlog_array_reserve(&all, &room, count + 1, sizeof *all);
		if (!rc && note.index > names_index)
			all[count++] = note;
	}
	while (!rc && count)
		rc = take_back(ctx, &all[--count]);
	free(all);
	return rc;
}

int wrep_rename_notes_undo(int state_fd, uint64_t names_index, wrep_take_back_fn *take_back,
			   void *ctx)
{
	const int fd = openat(state_fd, NOTES, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	uint8_t *bytes = NULL;
	struct stat st;
	int rc;

	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	rc = fstat(fd, &st) < 0 ? -errno : 0;
	if (!rc) {
		bytes = malloc((size_t)st.st_size + 1);
		rc = bytes ? rlog_read_exact(fd, bytes, (size_t)st.st_size, 0) : -ENOMEM;
	}
	close(fd);
	if (!rc)
		rc = undo_all(bytes, (size_t)st.st_size, names_index, take_back, ctx);
	free(bytes);
	/* What an interrupted attempt has moved must last before the notes go. */
	if (!rc && fsync(state_fd) < 0)
		rc = -errno;
	return rc ? rc : wrep_rename_notes_discard(state_fd);
}

/* ---- the manifest ------------------------------------------------------------------------------- */

#define YIELD_MS 20 /* how long a snapshot waits for a rename to try again */
/* So many renames are noted between two manifests, which bounds what a restart undoes and repeats. */
#define NOTES_LEAST 16
#define FILES_PER_NOTE 64

struct wrep_current_manifest {
	pthread_mutex_t lock; /* guards all that follows */
	struct wrep_manifest last;
	uint64_t index;
	bool exists; /* `last` says something */
	bool closed;
	bool in_doubt; /* writing the next one failed, so the disk may have either */
	bool drafting; /* a snapshot is being taken */
	bool storing;  /* it writes its manifest, and lends the lock to renames meanwhile */
	bool awaited;  /* a rename has met a snapshot, and will try again */
	pthread_cond_t changed;	      /* one of these three has become false */
	_Atomic uint64_t draft_until; /* the draft has no file with a higher ID */
	size_t moved_dirs;	      /* renames of directories that `last` does not show */
	bool needs_mark;	      /* it relies on the mark of snapshot/dir_move.h */
	unsigned generation;
	struct wrep_rename_notes notes;
	const char *_Atomic lost_note; /* the last verdict; read without the lock */
	_Atomic bool has_backlog;      /* read without the lock */
	_Atomic size_t bytes;	       /* likewise; of the last one that this process wrote */
};

int wrep_current_manifest_new(struct wrep *w)
{
	struct wrep_current_manifest *c = calloc(1, sizeof *c);

	if (!c)
		return -ENOMEM;
	pthread_mutex_init(&c->lock, NULL);
	pthread_cond_init(&c->changed, NULL);
	w->manifest = c;
	return 0;
}

void wrep_current_manifest_free(struct wrep *w)
{
	struct wrep_current_manifest *c = w->manifest;

	if (!c)
		return;
	wrep_manifest_clear(&c->last);
	pthread_mutex_destroy(&c->lock);
	pthread_cond_destroy(&c->changed);
	free(c);
	w->manifest = NULL;
}

/* UNCHECKED: callers do not see the struct that has the lock, so clang cannot follow it. */
void wrep_current_manifest_lock(struct wrep *w) UNCHECKED;
void wrep_current_manifest_unlock(struct wrep *w) UNCHECKED;
bool wrep_current_manifest_try(struct wrep *w, struct wrep_db *db) UNCHECKED;

void wrep_current_manifest_lock(struct wrep *w)
{
	pthread_mutex_lock(&w->manifest->lock);
	while (w->manifest->storing)
		pthread_cond_wait(&w->manifest->changed, &w->manifest->lock);
}

/* May the file be renamed during a draft? It stays open for the snapshot's sync, and a note is right for either manifest. */
static bool passes_draft(struct wrep *w, struct wrep_db *db)
{
	if (!db || (wrep_current_manifest_may_name(w, db->id) &&
		    !wrep_current_manifest_takes_notes(w, db->id, 1)))
		return false;
	LOCK_SCOPE(db->lock);
	return wrep_db_keeps_users(db) && db->files[WREP_DB] && !db->files[WREP_WAL] &&
	       !db->local.wal_mode && db->sync.wal_hold == WREP_WAL_FREE && !db->extra->backlog;
}

bool wrep_current_manifest_try(struct wrep *w, struct wrep_db *db)
{
	struct wrep_current_manifest *c = w->manifest;

	pthread_mutex_lock(&c->lock);
	c->awaited = c->drafting && !passes_draft(w, db);
	if (c->awaited) {
		pthread_mutex_unlock(&c->lock);
		return false;
	}
	pthread_cond_broadcast(&c->changed);
	return true;
}

bool wrep_current_manifest_is_free(struct wrep *w, struct wrep_db *db)
{
	struct wrep_current_manifest *c = w->manifest;
	bool is_free;

	pthread_mutex_lock(&c->lock);
	is_free = !c->drafting || passes_draft(w, db);
	c->awaited = c->awaited || !is_free;
	pthread_mutex_unlock(&c->lock);
	return is_free;
}

/* Takes the lock, once no snapshot is being taken. */
static void lock_alone(struct wrep_current_manifest *c) ACQUIRES(c->lock)
{
	pthread_mutex_lock(&c->lock);
	while (c->drafting)
		pthread_cond_wait(&c->changed, &c->lock);
}

unsigned wrep_current_manifest_await_turn(struct wrep *w)
{
	const uint64_t until_ns = rlog_clock_ns() + YIELD_MS * RLOG_NS_PER_MS;
	struct wrep_current_manifest *c = w->manifest;
	unsigned generation;

	pthread_mutex_lock(&c->lock);
	while (c->awaited && rlog_cond_wait(&c->changed, &c->lock, until_ns) == 0)
		;
	c->awaited = false;
	generation = c->generation;
	pthread_mutex_unlock(&c->lock);
	return generation;
}

bool wrep_current_manifest_begin_draft(struct wrep *w, unsigned generation)
{
	struct wrep_current_manifest *c = w->manifest;
	bool is_current;

	pthread_mutex_lock(&c->lock);
	is_current = c->drafting = generation == c->generation;
	c->draft_until = UINT64_MAX;
	pthread_mutex_unlock(&c->lock);
	return is_current;
}

void wrep_current_manifest_end_draft(struct wrep *w)
{
	struct wrep_current_manifest *c = w->manifest;

	pthread_mutex_lock(&c->lock);
	c->drafting = false;
	pthread_cond_broadcast(&c->changed);
	pthread_mutex_unlock(&c->lock);
}

void wrep_current_manifest_unlock(struct wrep *w)
{
	pthread_mutex_unlock(&w->manifest->lock);
}

bool wrep_current_manifest_is_closed(const struct wrep *w)
{
	return w->manifest->closed;
}

size_t wrep_current_manifest_bytes(const struct wrep *w)
{
	return atomic_load(&w->manifest->bytes);
}

bool wrep_current_manifest_may_name(const struct wrep *w, uint64_t id)
{
	const struct wrep_current_manifest *c = w->manifest;

	return c->in_doubt || (c->drafting && id <= c->draft_until) ||
	       wrep_manifest_find(&c->last, id);
}

uint64_t wrep_current_manifest_index(const struct wrep *w)
{
	return w->manifest->index;
}

const struct wrep_manifest_db *wrep_current_manifest_find(const struct wrep *w, uint64_t id)
{
	return wrep_manifest_find(&w->manifest->last, id);
}

bool wrep_current_manifest_has_backlog(const struct wrep *w)
{
	return atomic_load(&w->manifest->has_backlog);
}

void wrep_current_manifest_void_locked(struct wrep *w)
{
	w->manifest->generation++;
}

void wrep_current_manifest_void(struct wrep *w)
{
	lock_alone(w->manifest);
	wrep_current_manifest_void_locked(w);
	pthread_mutex_unlock(&w->manifest->lock);
}

void wrep_current_manifest_close(struct wrep *w)
{
	wrep_current_manifest_lock(w);
	w->manifest->closed = true;
	wrep_current_manifest_unlock(w);
}

/* ---- another one ----------------------------------------------------------------------------------- */

/* Makes `m` the manifest in memory, and takes its content. The lock held. */
static void replace(struct wrep_current_manifest *c, struct wrep_manifest *m, uint64_t index)
{
	bool has = false;

	wrep_manifest_clear(&c->last);
	c->last = *m;
	wrep_manifest_sort(&c->last);
	memset(m, 0, sizeof *m);
	c->index = index;
	c->exists = true;
	c->moved_dirs = 0;
	c->needs_mark = false;
	for (size_t i = 0; i < c->last.count; i++)
		has |= c->last.dbs[i].backlog > 0;
	atomic_store(&c->has_backlog, has);
}

void wrep_current_manifest_adopt(struct wrep *w, struct wrep_manifest *m, uint64_t index)
{
	lock_alone(w->manifest);
	replace(w->manifest, m, index);
	w->manifest->in_doubt = false;
	w->manifest->notes = (struct wrep_rename_notes){0};
	pthread_mutex_unlock(&w->manifest->lock);
}

static int store(struct wrep *w, const struct wrep_manifest *m, uint64_t index)
{
	struct rlog_buf *buf = wrep_manifest_encode(m);
	/* Half of the log stays behind it, for followers that are slow, as long as there is room. */
	const uint64_t keep_bytes = wrep_log_is_cut_short(w) ? 0 : wrep_log_bytes(w) / 2;
	int rc;

	if (!buf)
		return -ENOMEM;
	rc = rlog_snapshot(w->log, index, buf, keep_bytes);
	atomic_store(&w->manifest->bytes, buf->len);
	rlog_buf_unref(buf);
	return rc;
}

int wrep_current_manifest_publish(struct wrep *w, struct wrep_manifest *m, uint64_t index) UNCHECKED
{
	struct wrep_current_manifest *c = w->manifest;
	const bool lends_lock = c->storing = c->drafting;
	int rc;

	if (lends_lock)
		pthread_mutex_unlock(&c->lock);
	rc = store(w, m, index);
	if (lends_lock)
		pthread_mutex_lock(&c->lock);
	c->storing = false;
	c->in_doubt = rc;
	pthread_cond_broadcast(&c->changed);
	if (rc)
		return rc;
	rename_notes_outdate(&w->manifest->notes, w->config.state_fd, m->names_index);
	replace(w->manifest, m, index);
	return 0;
}

int wrep_current_manifest_release(struct wrep *w, uint64_t id)
{
	struct wrep_current_manifest *c = w->manifest;
	struct wrep_manifest_db *d = wrep_manifest_find(&c->last, id);
	const uint32_t frames = d ? d->wal_frames : 0;
	int rc = c->closed ? -EBUSY : 0;

	if (rc || !c->exists || (!frames && !c->in_doubt))
		return rc;
	if (frames)
		d->wal_frames = 0;
	rc = store(w, &c->last, c->index);
	c->in_doubt = rc;
	if (rc && frames)
		d->wal_frames = frames;
	return rc;
}

/* A database, and its name at the time of the listing. */
struct named {
	uint64_t id;
	struct wrep_db *db; /* a reference */
	const char *name;   /* lasts as long as the database */
};

static int compare_named(const void *a, const void *b)
{
	const struct named *x = a, *y = b;

	return (x->id > y->id) - (x->id < y->id);
}

/* Lists the shown databases by ID. Every delivery needs w->lock, so it sorts afterwards. Free `*list` even on failure. */
static int list_names(struct wrep *w, struct wrep_manifest *m, struct named **list, size_t *count)
{
	bool is_sorted = true;
	struct wrep_db *db;
	size_t n = 0;
	int rc;

	pthread_mutex_lock(&w->lock);
	if (wrep_names_index(w) > m->names_index)
		m->names_index = wrep_names_index(w);
	*list = malloc((wrep_db_shown_count(w) + 1) * sizeof **list);
	rc = *list ? 0 : -ENOMEM;
	for (uint32_t at = 0; !rc && (db = wrep_db_next_shown(w, &at));) {
		is_sorted = is_sorted && (!n || (*list)[n - 1].id < db->id);
		(*list)[n++] = (struct named){db->id, wrep_db_ref(db), db->name};
		if (db->link && !wrep_db_is_hard_link(db))
			rc = wrep_manifest_add_link(m, db->id, db->link, strlen(db->link));
		if (!rc && db->listing.xattrs)
			rc = wrep_manifest_add_xattrs(m, db->id, db->listing.xattrs);
	}
	if (!rc)
		rc = wrep_dirs_note(w, m);
	if (!rc)
		rc = wrep_manifest_add_xattrs(m, WREP_SETTINGS_ID, w->settings);
	pthread_mutex_unlock(&w->lock);
	if (!is_sorted)
		qsort(*list, n, sizeof **list, compare_named);
	*count = n;
	return rc;
}

int wrep_current_manifest_names(struct wrep *w, uint64_t index, struct wrep_manifest *m,
				struct wrep_db ***all)
{
	struct named *list;
	size_t count;
	int rc;

	m->names_index = index;
	rc = list_names(w, m, &list, &count);
	w->manifest->draft_until = m->names_index;
	*all = calloc(count + 1, sizeof **all);
	if (!*all)
		rc = -ENOMEM;
	for (size_t i = 0; i < count; i++) {
		const char *name = wrep_manifest_keep(m, list[i].name, strlen(list[i].name));
		struct wrep_manifest_db *d = name && !rc ? wrep_manifest_add(m) : NULL;

		if (!d) {
			rc = -ENOMEM;
			wrep_db_unref(list[i].db);
			continue;
		}
		d->name = name;
		d->id = d->index = list[i].id;
		d->is_hard_link = wrep_db_is_hard_link(list[i].db);
		if (d->is_hard_link)
			d->link_to = wrep_links_follow(list[i].db)->id;
		(*all)[i] = list[i].db;
	}
	free(list);
	return rc ? rc : wrep_dirs_describe(w, m);
}

/* The path after the move, stored in `m`; NULL: out of memory. */
static const char *keep_moved(struct wrep_manifest *m, const char *path,
			      const struct wrep_move *move)
{
	char moved[WREP_PATH_MAX + 1];

	wrep_path_moved(moved, path, move);
	return wrep_manifest_keep(m, moved, strlen(moved));
}

/* Fills in the databases of `m`, which has all names, from the last manifest, and applies the move. 0 or -ENOMEM. */
static int change_databases(const struct wrep_current_manifest *c, struct wrep_manifest *m,
			    const struct wrep_move *move, uint64_t replaced)
{
	size_t kept = 0;

	for (size_t i = 0; i < m->count; i++) {
		const struct wrep_manifest_db d = m->dbs[i];
		const struct wrep_manifest_db *old = wrep_manifest_find(&c->last, d.id);
		struct wrep_manifest_db *out = &m->dbs[kept];

		if (d.id == replaced)
			continue;
		/* A file that is newer than the last manifest is recorded as empty: the log brings all its content again. */
		*out = old ? *old : d;
		out->name = d.name;
		if (wrep_path_moves(d.name, move)) {
			out->name = keep_moved(m, d.name, move);
			out->wal_frames = out->backlog = 0;
		}
		if (!out->name)
			return -ENOMEM;
		kept++;
	}
	m->count = kept;
	return 0;
}

/* Applies the move to the directories of `m`. Sets `*any` if one moves. 0 or -ENOMEM. */
static int change_directories(struct wrep_manifest *m, const struct wrep_move *move,
			      uint64_t replaced, bool *any)
{
	size_t kept = 0;

	for (size_t i = 0; i < m->dir_count; i++) {
		struct wrep_manifest_dir d = m->dirs[i];

		if (d.id == replaced)
			continue;
		if (wrep_path_moves(d.path, move)) {
			d.path = keep_moved(m, d.path, move);
			*any = true;
		}
		if (!d.path)
			return -ENOMEM;
		m->dirs[kept++] = d;
	}
	m->dir_count = kept;
	wrep_manifest_sort_dirs(m);
	return 0;
}

/* The index before the entry that created the oldest file or directory in `m`. A restart needs that
 * entry too, for the owner, mode and content of a file that nothing has synced. */
static uint64_t index_before_all(const struct wrep_manifest *m)
{
	uint64_t first = UINT64_MAX;

	for (size_t i = 0; i < m->count; i++)
		first = m->dbs[i].id < first ? m->dbs[i].id : first;
	for (size_t i = 0; i < m->dir_count; i++)
		first = m->dirs[i].id < first ? m->dirs[i].id : first;
	return first - 1;
}

bool wrep_current_manifest_takes_notes(const struct wrep *w, uint64_t id, size_t count)
{
	const struct wrep_current_manifest *c = w->manifest;
	const struct wrep_manifest_db *d = wrep_current_manifest_find(w, id);
	const size_t most = NOTES_LEAST + c->last.count / FILES_PER_NOTE;

	/* A start without a manifest would leave the notes, and a later one would undo them on other files. */
	return c->exists && !c->closed && !c->in_doubt && !c->notes.has_failed &&
	       !(d && (d->wal_frames || d->backlog)) &&
	       (c->drafting || c->notes.count + c->moved_dirs + count <= most);
}

bool wrep_current_manifest_note_rename(struct wrep *w, const struct wrep_rename_note *note)
{
	return wrep_current_manifest_takes_notes(w, note->id, 1) &&
	       !wrep_rename_notes_add(&w->manifest->notes, w->config.state_fd, note);
}

void wrep_current_manifest_note_dir(struct wrep *w)
{
	w->manifest->moved_dirs++;
}

void wrep_current_manifest_note_mark(struct wrep *w)
{
	w->manifest->needs_mark = true;
}

static bool is_cut(int state_fd, const char *name, uint64_t bytes)
{
	struct stat st;

	if (fstatat(state_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT;
	return (uint64_t)st.st_size < bytes;
}

const char *wrep_current_manifest_lost_note(struct wrep *w) UNCHECKED
{
	struct wrep_current_manifest *c = w->manifest;
	const char *lost = NULL;

	if (pthread_mutex_trylock(&c->lock)) /* a rename may hold it until the disk has room */
		return c->lost_note;
	if (c->needs_mark && is_cut(w->config.state_fd, WREP_MOVE_MARK, 1))
		lost = WREP_STATE_DIR "/" WREP_MOVE_MARK;
	if (c->notes.count && !c->notes.has_failed &&
	    is_cut(w->config.state_fd, NOTES, c->notes.bytes))
		lost = WREP_STATE_DIR "/" NOTES;
	if (wrep_fetching(w)) /* a snapshot transfer removes both */
		lost = NULL;
	c->lost_note = lost;
	pthread_mutex_unlock(&c->lock);
	return lost;
}

int wrep_current_manifest_rename(struct wrep *w, const struct wrep_move *move, uint64_t replaced,
				 uint64_t index)
{
	struct wrep_current_manifest *c = w->manifest;
	struct wrep_manifest m = {.redo_until = c->last.redo_until};
	struct wrep_db **all = NULL;
	bool of_directory = false;
	int rc = c->closed ? -EBUSY : c->drafting ? -EAGAIN : 0;

	if (!rc)
		rc = wrep_current_manifest_names(w, index, &m, &all);
	for (size_t i = 0; all && i < m.count; i++)
		wrep_db_unref(all[i]);
	free(all);
	if (!rc)
		rc = change_databases(c, &m, move, replaced);
	if (!rc)
		rc = change_directories(&m, move, replaced, &of_directory);
	/* `replaced` is not in it any more, but may have had its part in a group: see state/multi_list.c. */
	if (!rc)
		rc = wrep_multi_commits_note(w, &m);
	if (!rc && (c->exists || of_directory))
		rc = wrep_current_manifest_publish(w, &m,
						   c->exists ? c->index : index_before_all(&m));
	wrep_manifest_clear(&m);
	return rc;
}
