/* The rules by which orphaned side files meet their databases. See orphan.h. */
#include "local/orphan.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/sides.h"
#include "db/table.h"
#include "durable.h"
#include "kind/role.h"
#include "local/inside.h"
#include "pages/playback.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "whole.h"

#define PLAYED_MS 2000 /* a played file shows its content so long, for a copier that checks it */
#define CAME_WITHOUT "a database has come without the side file that was copied here"
#define WAS_APPLIED "a side file was applied, and a further copy of its database will lack it"
#define REMEDY "if rows are missing, copy both files again on one node"

static const enum wrep_kind sides[] = {WREP_JOURNAL, WREP_WAL, WREP_SHM}; /* in SQLite's order */
#define SIDES (sizeof sides / sizeof sides[0])

/* The orphaned side file `kind` of the database name `db`, or NULL. */
static struct wrep_local *beside(struct wrep_locals *l, const char *db, enum wrep_kind kind)
	REQUIRES(l->lock)
{
	char name[WREP_FILE_NAME_SIZE];
	struct wrep_local *one;

	assert(kind == WREP_JOURNAL || kind == WREP_WAL || kind == WREP_SHM);
	wrep_names_file(db, kind, name);
	one = wrep_local_entry(l, name);
	return one && one->tag == WREP_LOCAL_ORPHAN ? one : NULL;
}

static bool is_in(const struct wrep_local *one, enum wrep_orphan_state state)
{
	assert(!one || one->tag == WREP_LOCAL_ORPHAN);
	return one && one->orphan.state == state;
}

/* Is it a copied side file that has not been played into its database yet? */
static bool is_pending(const struct wrep_local *one)
{
	return one && !is_in(one, WREP_ORPHAN_LEFT) && !is_in(one, WREP_ORPHAN_PLAYED);
}

static bool is_played_late(const struct wrep_local *one)
{
	return is_in(one, WREP_ORPHAN_PLAYED) && one->orphan.is_late;
}

/* Is it certain that no copy has replaced the database since `one` was played into it? Only its last commit is known. */
static bool is_contained(const struct wrep_local *one, const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->state.sum.sum == one->orphan.late.sum_after ||
	       (db->id == one->orphan.played_id && wrep_db_holds_database(db) &&
		!db->state.is_copy && db->state.version == one->orphan.played_version + 1);
}

/* Saves the file's content as .dqlitefs/overwritten-*, and logs `why`. No other node can refuse a copy for its sake. */
static void save(struct wrep_locals *l, const struct wrep_local *one, const char *why)
	REQUIRES(l->lock)
{
	const int dir_fd = l->w->config.state_fd;
	char saved[NOTE_NAME_SIZE];

	(void)snprintf(saved, sizeof saved, "overwritten-%" PRIu64 "-%s", one->orphan.index,
		       one->orphan.backing);
	const bool is_saved =
		(!linkat(dir_fd, one->orphan.backing, dir_fd, saved, 0) || errno == EEXIST) &&
		!rlog_sync_parent(dir_fd, saved);

	wrep_logf(l->w, 'W', "%s: " REMEDY " name=%s saved=%s%s", why, one->path,
		  is_saved ? ".dqlitefs/" : "", is_saved ? saved : "no");
}

/* Removes an orphaned side file of `db`, and first saves a played one whose transaction the database may lack. `is_used`:
 * SQLite reads `db`, which ends the file on a local disk too. */
static void retire(struct wrep_locals *l, struct wrep_local *one, struct wrep_db *db, bool is_used)
	REQUIRES(l->lock) REQUIRES(db->lock)
{
	if (is_played_late(one) && !is_contained(one, db))
		save(l, one,
		     "another copy may have replaced the database that a side file was applied to");
	else if (is_played_late(one) && !is_used && db->state.is_copy)
		save(l, one, WAS_APPLIED);
	wrep_local_take_out(l, one);
}

static int holds(int fd, enum wrep_kind kind)
{
	return kind == WREP_WAL ? wrep_playback_wal_holds(fd) : wrep_playback_journal_holds(fd);
}

/* Does the side file hold a transaction? True if it cannot be read. */
static bool has_transaction(struct wrep_locals *l, struct wrep_local *one, enum wrep_kind kind)
	REQUIRES(l->lock)
{
	int rc;

	if (kind == WREP_SHM)
		return false;
	if (wrep_local_pin(l, one))
		return true;
	rc = holds(one->file->fd, kind);
	wrep_local_unpin(l, one);
	return rc != 0;
}

static bool waits(struct wrep_locals *l, const char *db, enum wrep_kind kind) REQUIRES(l->lock)
{
	struct wrep_local *one = beside(l, db, kind);

	return is_pending(one) && has_transaction(l, one, kind);
}

/* ---- how they come -------------------------------------------------------------------------------- */

/* Makes the orphan's backing file a durable copy of `from`, which has the attributes `st`. 0 or -errno. */
static int fill(struct wrep_locals *l, struct wrep_local *one, int from, const struct stat *st)
	REQUIRES(l->lock)
{
	const struct wrep_new_file as = {.mode = st->st_mode, .uid = st->st_uid, .gid = st->st_gid};
	int rc = wrep_local_make_backing(l, one, &as);
	off_t off = 0;
	ssize_t len;

	if (!rc)
		rc = wrep_local_pin(l, one);
	if (rc)
		return rc;
	do
		len = sendfile(one->file->fd, from, &off, 1 << 20);
	while (len > 0);
	if (len < 0 || futimens(one->file->fd, (struct timespec[]){st->st_atim, st->st_mtim}) < 0 ||
	    fsync(one->file->fd) < 0)
		rc = -errno;
	wrep_local_unpin(l, one);
	return rc;
}

/* Copies a -shm into the orphan. It cannot be renamed: it is on a tmpfs, where applications have it mapped. 0 or -errno. */
static int copy_shm(struct wrep_locals *l, struct wrep_local *one, const struct stat *st)
	REQUIRES(l->lock)
{
	AUTO_CLOSE const int from =
		openat(l->w->config.shm_fd, one->path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);

	return from < 0 ? -errno : fill(l, one, from, st);
}

void wrep_orphan_yield(struct wrep *w, const char *name, uint64_t index)
{
	LOCK_SCOPE(w->locals->lock);
	struct wrep_local *one = wrep_local_entry(w->locals, name);

	if (one && one->tag == WREP_LOCAL_ORPHAN && index > one->orphan.index)
		wrep_local_take_out(w->locals, one);
}

/* Renames the file of the orphan's name below `dir_fd` to its backing file. 0 or -errno. */
static int take_from(struct wrep_locals *l, const struct wrep_local *one, int dir_fd)
	REQUIRES(l->lock)
{
	return renameat(dir_fd, one->path, l->w->config.state_fd, one->orphan.backing) < 0 ? -errno
											   : 0;
}

/* Makes a removed database's side file the orphan's content, as durable as its commits were. 0 or -errno. */
static int keep(struct wrep_locals *l, struct wrep_local *one, enum wrep_kind kind,
		const struct stat *st) REQUIRES(l->lock)
{
	int rc = kind == WREP_SHM ? copy_shm(l, one, st) : take_from(l, one, l->w->config.data_fd);

	if (!rc)
		rc = wrep_local_pin(l, one);
	if (rc)
		return rc;
	rc = fsync(one->file->fd) < 0 ? -errno : 0;
	wrep_local_unpin(l, one);
	return rc ? rc : wrep_local_save_note(l, one);
}

int wrep_orphan_sync(struct wrep_db *db, enum wrep_kind kind)
{
	char name[WREP_FILE_NAME_SIZE];
	int fd, rc;

	wrep_names_file(db->name, kind, name);
	fd = kind == WREP_SHM ? -1 : openat(db->w->config.data_fd, name, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return 0;
	rc = fdatasync(fd) < 0 ? -errno : 0;
	close(fd);
	return rc;
}

void wrep_orphan_leave(struct wrep_db *db, enum wrep_kind kind, uint64_t index, int sync_result)
{
	struct wrep_locals *l = db->w->locals;
	char name[WREP_FILE_NAME_SIZE];
	struct wrep_local *one;
	struct stat st;
	int rc = -ENOMEM;
	LOCK_SCOPE(l->lock);

	wrep_names_file(db->name, kind, name);
	if (fstatat(wrep_dir_fd(db->w, kind), name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
	    !(wrep_side_is_known(db->files[kind]) || (st.st_size && kind != WREP_SHM)) ||
	    beside(l, db->name, kind))
		return;
	one = wrep_local_add_orphan(l, name, WREP_ORPHAN_LEFT);
	if (one) {
		one->orphan.index = index;
		rc = sync_result ? sync_result : keep(l, one, kind, &st);
	}
	if (!rc)
		return;
	if (one)
		wrep_local_take_out(l, one);
	wrep_logf(db->w, 'W',
		  "a side file is removed with its database, because it cannot be kept name=%s "
		  "error=\"%s\"",
		  name, strerror(-rc));
}

void wrep_orphan_trace(struct wrep_db *db, enum wrep_kind kind, const struct stat *st)
{
	const struct wrep_new_file as = {.mode = st->st_mode, .uid = st->st_uid, .gid = st->st_gid};
	struct wrep_locals *l = db->w->locals;
	char name[WREP_FILE_NAME_SIZE];
	struct wrep_local *one;
	LOCK_SCOPE(l->lock);

	wrep_names_file(db->name, kind, name);
	one = beside(l, db->name, kind) ? NULL : wrep_local_add_orphan(l, name, WREP_ORPHAN_LEFT);
	if (!one)
		return;
	if (wrep_local_make_backing(l, one, &as))
		wrep_local_take_out(l, one);
}

/* Turns an ordinary local file with a side file's name into an orphaned one, if it has content and
 * no application has it open. It was copied before its database had the name. */
static void take_ordinary(struct wrep_locals *l, const char *db, enum wrep_kind kind)
	REQUIRES(l->lock)
{
	char name[WREP_FILE_NAME_SIZE];
	struct wrep_local *one;
	struct stat st;

	wrep_names_file(db, kind, name);
	one = wrep_local_entry(l, name);
	if ((one && (one->tag != WREP_LOCAL_ORDINARY || one->opens)) ||
	    fstatat(l->fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0 || !S_ISREG(st.st_mode) ||
	    !st.st_size)
		return;
	one = wrep_local_add_orphan(l, name, WREP_ORPHAN_COPIED);
	if (one && (take_from(l, one, l->fd) || wrep_local_save_note(l, one)))
		wrep_local_take_out(l, one);
}

/* Does an ordinary local file that may hold a transaction have that side name? Returns its descriptor, or -1. */
static int open_ordinary(struct wrep_locals *l, const char *db, enum wrep_kind kind)
{
	char name[WREP_FILE_NAME_SIZE];

	if (kind == WREP_SHM || (wrep_has_namesakes(l->w) && l->w->config.replicates_files))
		return -1;
	wrep_names_file(db, kind, name);
	const int fd = openat(l->fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	struct stat st;

	if (fd < 0 || fstat(fd, &st) < 0 || (S_ISREG(st.st_mode) && holds(fd, kind) != 0))
		return fd;
	close(fd);
	return -1;
}

/* Turns the ordinary local files beside `to` into orphans for `db`. Not if `to` exists: they then belong to that file. */
static void take_ordinaries(struct wrep_locals *l, struct wrep_db *db, const char *to)
{
	struct wrep_db *replaced = wrep_db_by_name(l->w, to);

	wrep_db_unref(replaced);
	LOCK_SCOPE(db->lock);

	if (replaced || !wrep_db_holds_database(db) || !faccessat(l->fd, to, F_OK, 0))
		return;
	pthread_mutex_lock(&l->lock);
	for (size_t i = 0; i < SIDES; i++) {
		AUTO_CLOSE const int fd = open_ordinary(l, to, sides[i]);

		if (fd >= 0)
			take_ordinary(l, to, sides[i]);
	}
	pthread_mutex_unlock(&l->lock);
}

/* Warns of an ordinary local file with a transaction whose database has come in another way than by a copy. It stays. */
static void report_ordinary(struct wrep_locals *l, const char *db, enum wrep_kind kind)
{
	AUTO_CLOSE const int fd = open_ordinary(l, db, kind);
	char name[WREP_FILE_NAME_SIZE];

	wrep_names_file(db, kind, name);
	if (fd >= 0)
		wrep_logf(l->w, 'W', CAME_WITHOUT ": " REMEDY " name=%s saved=%s", name,
			  fsync(fd) || rlog_sync_parent(l->fd, name) ? "no" : ".dqlitefs/local/");
}

/* Removes an orphan whose database has come without it, and saves its transaction. The close of an unfinished copy fails. */
static void abandon(struct wrep_locals *l, struct wrep_local *one, enum wrep_kind kind)
	REQUIRES(l->lock)
{
	if (is_pending(one) && has_transaction(l, one, kind))
		save(l, one, CAME_WITHOUT);
	if (is_in(one, WREP_ORPHAN_WRITING) && kind != WREP_SHM)
		wrep_local_set_state(l, one, WREP_ORPHAN_BROKEN);
	wrep_local_take_out(l, one);
}

void wrep_orphans_meet(struct wrep *w, const char *db, uint64_t index, bool is_copy)
{
	struct wrep_locals *l = w->locals;
	LOCK_SCOPE(l->lock);

	for (size_t i = 0; i < SIDES; i++) {
		struct wrep_local *one = beside(l, db, sides[i]);

		if (!one && is_copy)
			take_ordinary(l, db, sides[i]);
		else if (!one)
			report_ordinary(l, db, sides[i]);
		else if (index > one->orphan.index && !(is_copy && is_pending(one)) &&
			 !is_in(one, WREP_ORPHAN_PLAYED))
			abandon(l, one, sides[i]);
	}
}

/* ---- while they wait ------------------------------------------------------------------------------ */

int wrep_orphan_close(struct wrep_file *f, bool is_repeated)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	if (is_in(one, WREP_ORPHAN_BROKEN))
		return -EIO;
	if (one->is_gone || is_in(one, WREP_ORPHAN_LEFT))
		return 0;
	if (!is_in(one, WREP_ORPHAN_WRITING)) /* the commit of a child's close may be under way */
		return is_repeated || is_in(one, WREP_ORPHAN_COPIED);
	one->orphan.is_in_overlay = false;
	wrep_local_set_state(l, one, WREP_ORPHAN_COPIED); /* the note stays the same */
	return 1;
}

bool wrep_orphan_has_transaction(struct wrep_file *f, enum wrep_kind kind)
{
	LOCK_SCOPE(f->w->locals->lock);

	return has_transaction(f->w->locals, f->local, kind);
}

bool wrep_orphan_awaits_close(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	return is_in(f->local, WREP_ORPHAN_WRITING);
}

void wrep_orphan_reopen(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	wrep_local_will_change(f->w->locals, f->local, UINT64_MAX);
}

bool wrep_orphan_follows(struct wrep_file *f, enum wrep_kind kind, struct wrep_db *db)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	bool fits = true;

	if (wrep_db_pin(db, true))
		return true; /* playing it reports the error */
	pthread_mutex_lock(&l->lock);
	if (kind == WREP_WAL && !one->orphan.played_index && !wrep_local_pin(l, one)) {
		fits = !wrep_playback_wal_is_foreign(one->file->fd, db->files[WREP_DB]->fd);
		wrep_local_unpin(l, one);
	}
	one->orphan.is_late = fits && has_transaction(l, one, kind);
	one->orphan.late = (struct wrep_late_side){
		.sum_before = db->extra->copied.strays ? db->extra->late_side.sum_before
						       : db->state.sum.sum};
	pthread_mutex_unlock(&l->lock);
	wrep_db_unpin(db);
	return fits;
}

/* Marks a completely copied side file as played if it holds no transaction, as any -shm does not. */
static void skip_if_void(struct wrep_locals *l, struct wrep_local *one, enum wrep_kind kind)
	REQUIRES(l->lock)
{
	if (is_in(one, WREP_ORPHAN_COPIED) && !has_transaction(l, one, kind))
		wrep_local_set_state(l, one,
				     WREP_ORPHAN_PLAYED); /* a note that stays is harmless */
}

int wrep_orphans_admit(struct wrep_db *db, int flags)
{
	struct wrep_locals *l = db->w->locals;

	if (!l->held_count || wrep_opens_as(flags, WREP_COPIER))
		return 0;
	LOCK_SCOPE(l->lock);

	for (size_t i = 0; i < SIDES; i++) {
		struct wrep_local *one = beside(l, db->name, sides[i]);

		skip_if_void(l, one, sides[i]);
		/* A program that copies the database takes a played file along. An SQLite is kept from it when it opens that. */
		if (!one || is_played_late(one) ||
		    (is_in(one, WREP_ORPHAN_PLAYED) && (flags & O_ACCMODE) == O_RDONLY))
			continue;
		/* A database is empty until its copy is closed. A reader must not take the side file from that copy. */
		if (is_pending(one) && !db->state.sum.page_count && (flags & O_ACCMODE) == O_RDONLY)
			continue;
		/* A writer is let in, because SQLite itself removes the side files of an empty database. */
		if (is_pending(one) && db->state.sum.page_count &&
		    (!is_in(one, WREP_ORPHAN_COPIED) || has_transaction(l, one, sides[i]))) {
			wrep_logf(db->w, 'W',
				  "refused to open a database: an orphaned side file beside it may "
				  "hold transactions: copy the database again, or move that file "
				  "aside database=%s file=%s",
				  db->name, one->path);
			return -EBUSY;
		}
		if ((flags & O_ACCMODE) == O_RDONLY && is_in(one, WREP_ORPHAN_COPIED) &&
		    db->state.sum.page_count) /* it has nothing to play */
			wrep_local_set_state(l, one, WREP_ORPHAN_PLAYED);
		else
			abandon(l, one, sides[i]);
	}
	return 0;
}

bool wrep_orphans_may_exist(struct wrep *w)
{
	return w->locals->held_count;
}

bool wrep_orphans_are_late(struct wrep_db *db)
{
	struct wrep_locals *l = db->w->locals;

	if (!l->held_count)
		return false;
	LOCK_SCOPE(l->lock);

	return is_played_late(beside(l, db->name, WREP_JOURNAL)) ||
	       is_played_late(beside(l, db->name, WREP_WAL));
}

void wrep_orphans_consume(struct wrep_db *db, bool is_certain)
{
	struct wrep_locals *l = db->w->locals;
	LOCK_SCOPE(l->lock);

	for (size_t i = 0; i < SIDES; i++) {
		struct wrep_local *one = beside(l, db->name, sides[i]);

		if (is_played_late(one))
			retire(l, one, db, is_certain);
	}
}

void wrep_orphans_note_search(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_locals *l = db->w->locals;
	LOCK_SCOPE(l->lock);
	struct wrep_local *sought = beside(l, db->name, kind);
	struct wrep_local *other = beside(l, db->name, kind == WREP_WAL ? WREP_JOURNAL : WREP_WAL);

	if (!sought && is_played_late(other)) {
		retire(l, other, db, false);
	} else if (kind == WREP_JOURNAL && is_played_late(sought)) {
		sought->orphan.looks_empty = true;
		sought->orphan.played_ms = 0;
	}
}

void wrep_orphan_withdraw(struct wrep_file *f, enum wrep_kind kind)
{
	struct wrep_locals *l = f->w->locals;
	LOCK_SCOPE(l->lock);

	if (f->local->is_gone)
		return;
	if (is_played_late(f->local))
		save(l, f->local, WAS_APPLIED);
	abandon(l, f->local, kind);
}

bool wrep_orphan_exists(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_locals *l = db->w->locals;

	if (!l->held_count)
		return false;
	LOCK_SCOPE(l->lock);

	return beside(l, db->name, kind);
}

bool wrep_orphan_waits(struct wrep_file *f, enum wrep_kind kind)
{
	LOCK_SCOPE(f->w->locals->lock);

	return is_pending(f->local) && has_transaction(f->w->locals, f->local, kind);
}

static bool any_waits(struct wrep_locals *l, const char *db) REQUIRES(l->lock)
{
	return waits(l, db, WREP_JOURNAL) || waits(l, db, WREP_WAL);
}

bool wrep_orphans_wait(struct wrep *w, const char *db)
{
	LOCK_SCOPE(w->locals->lock);

	return any_waits(w->locals, db);
}

int wrep_orphans_move(struct wrep *w, const char *from, const char *to)
{
	struct wrep_locals *l = w->locals;
	char name[WREP_FILE_NAME_SIZE];
	LOCK_SCOPE(l->lock);
	int rc = strcmp(from, to) != 0 && any_waits(l, to) ? -EBUSY : 0;

	for (size_t i = 0; i < SIDES && !rc; i++) {
		struct wrep_local *one = beside(l, from, sides[i]);

		wrep_names_file(to, sides[i], name);
		if (one && !is_in(one, WREP_ORPHAN_LEFT))
			rc = *name ? wrep_local_move(l, one, name, 0) : -ENAMETOOLONG;
	}
	return rc;
}

/* ---- played --------------------------------------------------------------------------------------- */

/* The hash of the file's first `bytes`; 0: they cannot be read. */
static uint64_t hash_of(int fd, uint64_t bytes)
{
	uint8_t block[16384];
	uint64_t hash = 0;

	for (uint64_t off = 0; off < bytes; off += sizeof block) {
		const size_t len = bytes - off < sizeof block ? bytes - off : sizeof block;

		if (rlog_read_exact(fd, block, len, off))
			return 0;
		hash += wrep_page_hash((uint32_t)(off / sizeof block) + 1, block, len);
	}
	return hash;
}

bool wrep_orphan_extends(struct wrep_file *f, struct wrep_db *db)
{
	const struct wrep_late_side *late = &db->extra->late_side;
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	bool extends;
	LOCK_SCOPE(l->lock);

	if (!late->hash || wrep_local_pin(l, one))
		return false;
	extends = hash_of(one->file->fd, late->bytes) == late->hash;
	wrep_local_unpin(l, one);
	if (extends) {
		one->orphan.is_late = true;
		one->orphan.late = (struct wrep_late_side){.sum_before = late->sum_before};
	}
	return extends;
}

/* The checksum of the database, with its uncommitted writes; 0: it cannot be read. */
static uint64_t sum_of(struct wrep_db *db) REQUIRES(db->lock)
{
	const int fd = db->files[WREP_DB]->fd;
	uint8_t head[WREP_DB_HEADER_BYTES];
	uint32_t size, count;
	uint64_t sum = 0;

	if (!db->overlay)
		return db->state.sum.sum;
	if (wrep_overlay_read(db->overlay, fd, head, sizeof head, 0) != sizeof head ||
	    !wrep_db_header_parse(head, &size, &count))
		return 0;
	uint8_t *page = malloc(size);
	bool is_read = page;

	for (uint32_t i = 0; is_read && i < wrep_overlay_size(db->overlay) / size; i++) {
		const uint64_t off = (uint64_t)i * size;

		is_read = wrep_overlay_read(db->overlay, fd, page, size, off) == size;
		if (is_read && i + 1 != wrep_lock_page(size))
			sum += wrep_page_hash(i + 1, page, size);
	}
	free(page);
	return is_read ? sum : 0;
}

/* May the pinned `db` replace the database that the side file `one` was played into? Yes if `db` contains `one` or cannot
 * belong to it; also if it equals the database from before, and then `one` is to be played again. 0; -EBUSY, with a log
 * line; -errno. */
static int admit_copy(struct wrep_locals *l, struct wrep_local *one, struct wrep_db *db)
	REQUIRES(l->lock) REQUIRES(db->lock)
{
	const uint64_t sum = sum_of(db);
	int rc = wrep_local_pin(l, one);
	bool is_unfit;

	if (rc)
		return rc;
	is_unfit = wrep_playback_wal_is_unfit(one->file->fd, db->overlay, db->files[WREP_DB]->fd);
	wrep_local_unpin(l, one);
	if (is_unfit || sum == one->orphan.late.sum_after) {
		one->orphan.is_late = false;
		return wrep_local_save_note(l, one);
	}
	if (sum && sum == one->orphan.late.sum_before) {
		one->orphan.late.is_repeated = true;
		rc = wrep_local_set_state(l, one, WREP_ORPHAN_WRITING);
		return rc ? rc : wrep_local_set_state(l, one, WREP_ORPHAN_COPIED);
	}
	wrep_logf(
		l->w, 'W',
		"refused a database: a side file may belong to it or to its previous copy; remove "
		"that file, then copy the database first and its side file second file=%s",
		one->path);
	return -EBUSY;
}

int wrep_orphans_admit_name(struct wrep_db *db, const char *to)
{
	struct wrep_locals *l = db->w->locals;
	int rc;

	if (!wrep_has_namesakes(db->w))
		take_ordinaries(l, db, to);
	if (!l->held_count)
		return 0;
	LOCK_SCOPE(db->lock);

	if (!wrep_db_holds_database(db) || !db->files[WREP_DB])
		return 0;
	rc = wrep_db_pin(db, true);
	if (rc)
		return rc;
	pthread_mutex_lock(&l->lock);
	for (size_t i = 0; i < SIDES && !rc; i++) {
		struct wrep_local *one = beside(l, to, sides[i]);

		if (is_played_late(one) && one->orphan.played_id != db->id)
			rc = admit_copy(l, one, db);
	}
	pthread_mutex_unlock(&l->lock);
	wrep_db_unpin(db);
	return rc;
}

static int play(struct wrep_locals *l, struct wrep_local *one, struct wrep_db *db,
		enum wrep_kind kind) REQUIRES(l->lock) REQUIRES(db->lock)
{
	const int db_fd = db->files[WREP_DB]->fd;
	int rc = wrep_local_pin(l, one);
	struct stat st;

	assert(kind == WREP_WAL || kind == WREP_JOURNAL);
	if (rc)
		return rc;
	one->orphan.played_bytes = fstat(one->file->fd, &st) < 0 ? 0 : (uint64_t)st.st_size;
	if (!has_transaction(l, one, kind)) /* its header may come last */
		one->orphan.played_bytes = 0;
	if (!one->orphan.is_late && one->orphan.played_bytes) {
		one->orphan.is_late = true;
		one->orphan.late = (struct wrep_late_side){.sum_before = sum_of(db)};
	}
	one->orphan.late.bytes = one->orphan.is_late ? one->orphan.played_bytes : 0;
	one->orphan.late.hash = hash_of(one->file->fd, one->orphan.late.bytes);
	one->orphan.played_index = 0;
	one->orphan.is_in_overlay = true;
	rc = kind == WREP_WAL ? wrep_playback_wal(one->file->fd, db->overlay, db_fd)
			      : wrep_playback_journal(one->file->fd, db->overlay, db_fd);
	wrep_local_unpin(l, one);
	if (rc)
		wrep_logf(
			db->w, 'W',
			"not committed: a copied file does not belong to the database, %s name=%s "
			"error=\"%s\"; open both with SQLite where they come from, close them, and "
			"copy the database again",
			rc == -EXDEV ? "or not to it alone" : "or cannot be read", one->path,
			strerror(-rc));
	return rc;
}

int wrep_orphans_play(struct wrep_db *db, bool *has_content)
{
	struct wrep_locals *l = db->w->locals;
	int rc = 0;
	LOCK_SCOPE(l->lock);

	*has_content = false;
	for (size_t i = 0; i < SIDES && !rc; i++) {
		struct wrep_local *one = beside(l, db->name, sides[i]);

		if (is_played_late(one) && wrep_overlay_size(db->overlay))
			rc = admit_copy(l, one, db);
		if (rc || sides[i] == WREP_SHM || !is_in(one, WREP_ORPHAN_COPIED))
			continue;
		rc = play(l, one, db, sides[i]);
		*has_content |= one->orphan.played_bytes > 0;
	}
	return rc;
}

/* Makes a side file that was played late wait again, with a log line: its database was copied again, and it may belong to
 * either copy. Leaves any other file alone. */
static void doubt(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock)
{
	if (!is_played_late(one))
		return;
	one->orphan.is_late = false;
	wrep_local_will_change(l, one, 0);
	one->orphan.is_doubted = true;
	wrep_logf(l->w, 'W',
		  "a side file may belong to the previous copy of its database, which cannot be "
		  "opened here until that file is copied again or removed; other nodes read the "
		  "database without it name=%s",
		  one->path);
}

void wrep_orphans_doubt(struct wrep *w, const char *db, uint64_t id)
{
	LOCK_SCOPE(w->locals->lock);

	for (size_t i = 0; i < SIDES; i++) {
		struct wrep_local *one = beside(w->locals, db, sides[i]);

		if (one && one->orphan.played_id != id)
			doubt(w->locals, one);
	}
}

bool wrep_orphan_rejoin(struct wrep_file *f, struct wrep_db *db)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	if (!one->orphan.is_doubted || !is_in(one, WREP_ORPHAN_WRITING) ||
	    one->orphan.played_id != db->id || one->orphan.played_version != db->state.version)
		return false;
	one->orphan.is_doubted = false;
	one->orphan.is_late = true;
	return !wrep_local_set_state(l, one, WREP_ORPHAN_COPIED) &&
	       !wrep_local_set_state(l, one, WREP_ORPHAN_PLAYED);
}

uint64_t wrep_orphans_played_index(struct wrep *w, const char *db)
{
	LOCK_SCOPE(w->locals->lock);
	const enum wrep_kind kind = waits(w->locals, db, WREP_WAL) ? WREP_WAL : WREP_JOURNAL;
	const struct wrep_local *one = beside(w->locals, db, kind);

	return one ? one->orphan.played_index : 0;
}

int wrep_orphans_played(struct wrep_db *db, uint64_t index)
{
	struct wrep_locals *l = db->w->locals;
	int result = 0;
	LOCK_SCOPE(l->lock);

	wrep_db_extra(db)->late_side = (struct wrep_late_side){0};
	for (size_t i = 0; i < SIDES; i++) {
		struct wrep_local *one = beside(l, db->name, sides[i]);
		int rc;

		/* It may have grown during the commit. Its next close then extends this part. */
		if (is_pending(one) && one->orphan.is_late && db->extra->copied.strays)
			wrep_db_extra(db)->late_side = one->orphan.late;
		if (!is_in(one, WREP_ORPHAN_COPIED) ||
		    (sides[i] != WREP_SHM && !one->orphan.is_in_overlay))
			continue;
		one->orphan.is_in_overlay = false;
		one->orphan.played_index = index;
		one->orphan.played_id = db->id;
		one->orphan.played_version = db->state.version;
		one->orphan.late.sum_after = db->state.sum.sum;
		if (one->orphan.is_late)
			wrep_db_extra(db)->late_side = one->orphan.late;
		one->orphan.looks_empty = false;
		one->orphan.played_ms = wrep_now_ms();
		/* Its note changes durably. Otherwise it would wait again after a power cut, for a database that contains it. */
		rc = wrep_local_set_state(l, one, WREP_ORPHAN_PLAYED);
		if (!rc)
			continue;
		wrep_logf(
			db->w, 'W',
			"cannot remove a copied side file: repair the disk, and copy the database "
			"again database=%s error=\"%s\"",
			db->name, strerror(-rc));
		result = -EIO;
	}
	return result;
}

bool wrep_orphan_is_played(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	return is_in(f->local, WREP_ORPHAN_PLAYED) && !f->local->is_gone;
}

uint64_t wrep_orphan_played_index(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	assert(f->local->tag == WREP_LOCAL_ORPHAN);
	return f->local->orphan.played_index;
}

/* Frees the name of a played side file for the daemon's own. One that held a transaction stays behind that, for a further
 * copy of the database. False: there is no played file of that kind. */
static bool give_way(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock)
{
	struct wrep_locals *l = db->w->locals;
	LOCK_SCOPE(l->lock);
	struct wrep_local *one = beside(l, db->name, kind);

	skip_if_void(l, one, kind);
	if (!is_in(one, WREP_ORPHAN_PLAYED))
		return false;
	if (!one->orphan.is_late)
		wrep_local_take_out(l, one);
	return true;
}

void wrep_orphans_make_way(struct wrep_db *db)
{
	for (size_t i = 0; i < SIDES && db->w->locals->held_count; i++) {
		bool was_listed;

		pthread_mutex_lock(&db->lock);
		was_listed = sides[i] != WREP_JOURNAL && give_way(db, sides[i]);
		pthread_mutex_unlock(&db->lock);
		if (was_listed)
			wrep_side_keep_name(db, sides[i]);
	}
}

static bool is_played(const struct wrep_local *one)
{
	return one->tag == WREP_LOCAL_ORPHAN && is_in(one, WREP_ORPHAN_PLAYED) && !one->opens;
}

static void retire_if_outdated(struct wrep_locals *l, struct wrep_local *one, struct wrep_db *db)
	REQUIRES(db->lock)
{
	LOCK_SCOPE(l->lock);

	if (one->is_gone || !is_in(one, WREP_ORPHAN_PLAYED))
		return;
	if (db->id == one->orphan.played_id
		    ? db->local.foreign_version > one->orphan.played_version ||
			      (is_played_late(one) && !db->state.is_copy &&
			       wrep_db_holds_database(db) &&
			       db->state.version > one->orphan.played_version)
		    : db->local.foreign_version && db->state.index > one->orphan.played_index &&
			      is_played_late(one) && db->state.sum.page_count &&
			      !is_contained(one, db))
		retire(l, one, db, false);
}

static void tidy(struct wrep_locals *l, struct wrep_local *one)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	struct wrep_db *db;
	bool has_base;
	uint64_t id;

	pthread_mutex_lock(&l->lock);
	id = one->orphan.played_id;
	has_base = wrep_names_split(one->path, &kind, base);
	if (is_played(one) && one->orphan.played_ms)
		one->orphan.looks_empty = wrep_now_ms() - one->orphan.played_ms > PLAYED_MS;
	pthread_mutex_unlock(&l->lock);
	db = wrep_db_by_id(l->w, id);
	if (!db && has_base)
		db = wrep_db_by_name(l->w, base);
	if (db) {
		LOCK_SCOPE(db->lock);
		retire_if_outdated(l, one, db);
	}
	wrep_db_unref(db);
}

bool wrep_orphan_expire(struct wrep_file *f)
{
	if (!wrep_orphan_is_played(f) || !wrep_orphan_played_index(f))
		return false;
	tidy(f->w->locals, f->local);
	LOCK_SCOPE(f->w->locals->lock);

	return f->local->is_gone;
}

void wrep_orphans_tidy(struct wrep *w)
{
	struct wrep_locals *l = w->locals;
	struct wrep_file **all;

	pthread_mutex_lock(&l->lock);
	all = l->held_count ? wrep_local_collect(&l->held, is_played) : NULL;
	pthread_mutex_unlock(&l->lock);
	for (size_t i = 0; all && all[i]; i++)
		tidy(l, all[i]->local);
	wrep_locals_unref(all);
}
