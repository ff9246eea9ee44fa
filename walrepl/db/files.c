/* The four files of each database: their incarnations, when they are open, and what applications see of them. */
#include "db/files.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/held.h"
#include "db/journal.h"
#include "db/namesakes.h"
#include "db/sides.h"
#include "db/table.h"
#include "db/users.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "publish.h"
#include "record/entry.h"
#include "scope.h"
#include "sqlite/names.h"

void wrep_db_backing_name(const struct wrep_db *db, enum wrep_kind kind,
			  char name[WREP_NAME_MAX + 16])
{
	wrep_names_file(db->name, kind, name);
}

int wrep_dir_fd(const struct wrep *w, enum wrep_kind kind)
{
	return kind == WREP_SHM ? w->config.shm_fd : w->config.data_fd;
}

int wrep_side_files_remove(struct wrep *w, const char *db)
{
	char name[WREP_FILE_NAME_SIZE];
	int rc = 0;

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL; kind++) {
		wrep_names_file(db, kind, name);
		if (wrep_is_namesake(w, name))
			continue;
		/* A directory of that name is no side file. */
		if (unlinkat(wrep_dir_fd(w, kind), name, 0) < 0 && errno != ENOENT &&
		    errno != ENOTDIR && errno != EISDIR && errno != ENAMETOOLONG)
			rc = -errno;
	}
	return rc;
}

struct wrep_file *wrep_file_ref(struct wrep_file *f)
{
	atomic_fetch_add_explicit(&f->refs, 1, memory_order_relaxed);
	return f;
}

static void end_lingering(struct wrep_file *f);

void wrep_file_unref(struct wrep_file *f)
{
	if (!f || atomic_fetch_sub(&f->refs, 1) != 1)
		return;
	if (f->linger)
		end_lingering(f);
	if (f->fd >= 0)
		close(f->fd);
	wrep_journal_forget(f);
	wrep_db_unref(f->db);
	if (f->freed)
		f->freed(f);
	free(f);
}

enum wrep_kind wrep_file_kind(const struct wrep_file *f)
{
	return wrep_file_now((struct wrep_file *)f)->kind;
}

const char *wrep_file_name(const struct wrep_file *f)
{
	return wrep_file_now((struct wrep_file *)f)->name;
}

_Atomic(void *) *wrep_file_host_data(struct wrep_file *f)
{
	return &wrep_file_now(f)->host_data;
}

int wrep_file_fd(struct wrep_file *f)
{
	return f->fd;
}

int wrep_db_place_file(struct wrep_db *db, enum wrep_kind kind, int fd, ino_t ino)
{
	char name[WREP_NAME_MAX + 16];
	struct wrep_file *f;

	assert(kind < sizeof db->files / sizeof *db->files);
	assert(!db->files[kind]);
	wrep_db_backing_name(db, kind, name);
	f = calloc(1, sizeof *f + (kind == WREP_DB ? 0 : strlen(name) + 1));
	if (!f)
		return -ENOMEM;
	f->name = kind == WREP_DB ? db->name : strcpy(f->own_name, name);
	atomic_init(&f->refs, 1);
	f->kind = kind;
	f->fd = fd;
	f->ino = ino;
	f->db = wrep_db_ref(db);
	if (kind == WREP_WAL && fd >= 0) {
		int rc;

		assert(!db->capture);
		rc = wrep_capture_open(&db->capture, fd);
		if (rc < 0) {
			wrep_db_unref(db);
			free(f);
			return rc;
		}
	}
	db->files[kind] = f;
	return 0;
}

void wrep_db_file_renamed(struct wrep_db *db)
{
	db->files[WREP_DB]->name = db->name;
}

struct wrep_file *wrep_db_file(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_file *f = db->files[kind];
	char name[WREP_NAME_MAX + 16];
	struct stat st = {0};
	int fd = -1;

	if (!f && kind != WREP_DB && db->files[WREP_DB] && db->life == WREP_LIVE &&
	    wrep_sides_may_exist(db) && !wrep_side_is_taken(db->w, db->name, kind)) {
		/* The daemon's own SQLite makes -wal and -shm as well. Before the applier has made
		 * the database itself, what lies under the name belonged to a former one. */
		wrep_db_backing_name(db, kind, name);
		if (!db->pins) {
			if (fstatat(wrep_dir_fd(db->w, kind), name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
			    !S_ISREG(st.st_mode))
				return NULL;
		} else {
			fd = openat(wrep_dir_fd(db->w, kind), name,
				    O_RDWR | O_CLOEXEC | O_NOFOLLOW);
			if (fd < 0)
				return NULL;
		}
		if (wrep_db_place_file(db, kind, fd, st.st_ino) < 0) {
			if (fd >= 0)
				close(fd);
			return NULL;
		}
		f = db->files[kind];
	}
	return f ? wrep_file_ref(f) : NULL;
}

void wrep_db_forget_incarnation(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_file *f = db->files[kind];

	assert(!f || (f->db == db && f->kind == kind));
	db->files[kind] = NULL;
	if (kind == WREP_WAL && db->capture) {
		db->up->db_closing(db);
		wrep_capture_close(db->capture);
		db->capture = NULL;
	}
	if (f && !db->pins && !f->linger && f->fd >= 0) { /* else its users go on with it */
		close(f->fd);
		f->fd = -1;
	}
	wrep_file_unref(f);
}

void wrep_db_forget_file(struct wrep_db *db, enum wrep_kind kind)
{
	if (kind == WREP_WAL)
		wrep_held_note_frames(db, 0);
	wrep_db_forget_incarnation(db, kind);
}

void wrep_db_forget_files(struct wrep_db *db)
{
	for (int k = 0; k < 4; k++)
		wrep_db_forget_file(db, k);
}

struct wrep_file *wrep_db_take_file(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_file *f = db->files[kind];

	db->files[kind] = NULL;
	return f;
}

int wrep_db_return_file(struct wrep_db *db, struct wrep_file *f)
{
	assert(f->db == db);
	assert(!db->files[f->kind]);
	db->files[f->kind] = f;
	wrep_db_file_renamed(db);
	if (!db->pins || f->fd >= 0)
		return 0;
	f->fd = openat(wrep_dir_fd(db->w, f->kind), f->name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	return f->fd < 0 ? -errno : 0;
}

struct wrep_capture *wrep_db_take_capture(struct wrep_db *db)
{
	struct wrep_capture *c = db->capture;

	db->capture = NULL;
	if (c && wrep_db_is_fenced(db)) /* the daemon's SQLite wrote behind its back */
		wrep_capture_forget(c);
	return c;
}

/* ---- pins --------------------------------------------------------------------------------------- */

/* Databases that nobody uses cost no file descriptor.
 *
 * The files of a database are open while somebody *holds* it: every open of one of its files does, by
 * an application or by the daemon itself, until its release, and so does any code that uses a descriptor
 * without having the file open, for as long as that takes. When the last hold ends the files are
 * closed; the incarnations stay (the kernel may know their numbers), and the next hold opens the same
 * files again, which takes some microseconds. That they are the same is checked by their inode: the
 * names in the data directory are the daemon's own, but somebody's hand may have been there.
 *
 * Three things keep the files open beyond that. An undecided transaction and an overlay: what becomes
 * of them needs the files. And what was written and is not on the disk yet: should the kernel fail to
 * write it, only who has the file open then is sure to be told by the next sync. So a database that is
 * idle and *unsynced* stays open until the next snapshot; of more than WREP_UNSYNCED_MAX the snapshotter syncs the
 * longest idle ones before that.
 *
 * Descriptors may run out all the same. Applications are refused (EMFILE) while there are still some left
 * for the daemon, whose log and applier must go on: the kernel hands out the lowest number that is free,
 * so a high one tells that few are.
 */

#define RESERVE 128  /* descriptors that applications cannot use up, or half of what there is */
#define LOG_MS 60000 /* between two lines that say that there are none left */

/* A removed file that stays open for the calls that have already looked it up. */
struct wrep_linger {
	struct wrep_file *file; /* no reference */
	bool is_late;
	unsigned prunes; /* how often the kernel was asked to forget it [snapshotter] */
	/* The lock of w->pins: */
	uint64_t until_ms;
	TAILQ_ENTRY(wrep_linger) link;
};

struct wrep_pins {
	pthread_mutex_t lock;		       /* a leaf */
	struct wrep_map used GUARDED_BY(lock); /* by id; see WREP_EACH_USED_DB() */
	/* The databases that are idle and unsynced, oldest first; references. */
	struct wrep_db *idle GUARDED_BY(lock), **idle_tail GUARDED_BY(lock);
	unsigned idle_count GUARDED_BY(lock);
	TAILQ_HEAD(, wrep_linger) lingering GUARDED_BY(lock); /* by `until_ms` */
	/* Descriptors of the process. Those from `fd_spare` on are for the daemon alone. */
	int fd_limit, fd_spare;
	struct rlog_allowance shortage_lines;
};

int wrep_pins_new(struct wrep *w) UNCHECKED /* nobody else knows it yet */
{
	struct rlimit files;

	w->pins = calloc(1, sizeof *w->pins);
	if (!w->pins)
		return -ENOMEM;
	pthread_mutex_init(&w->pins->lock, NULL);
	w->pins->idle_tail = &w->pins->idle;
	TAILQ_INIT(&w->pins->lingering);
	w->pins->fd_limit = w->pins->fd_spare = INT32_MAX;
	if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < INT32_MAX) {
		w->pins->fd_limit = (int)files.rlim_cur;
		w->pins->fd_spare = w->pins->fd_limit > 2 * RESERVE ? w->pins->fd_limit - RESERVE
								    : w->pins->fd_limit / 2;
	}
	return 0;
}

static void forget_all(struct wrep *w) UNCHECKED /* no other thread is left */
{
	struct wrep_db *db;

	for (struct wrep_linger *l = TAILQ_FIRST(&w->pins->lingering), *next; l; l = next) {
		next = TAILQ_NEXT(l, link);
		end_lingering(l->file);
	}
	while ((db = wrep_unsynced_pop(w, 0)))
		wrep_db_unref(db);
	for (uint32_t at = 0; (db = wrep_map_next(&w->pins->used, &at));) {
		db->listing.is_used = false;
		wrep_db_unref(db);
	}
	wrep_map_clear(&w->pins->used);
}

void wrep_pins_free(struct wrep *w) UNCHECKED /* no other thread is left */
{
	if (!w->pins)
		return;
	forget_all(w);
	assert(!w->pins->idle && !w->pins->used.count);
	pthread_mutex_destroy(&w->pins->lock);
	free(w->pins);
}

int wrep_descriptor_limit(const struct wrep *w)
{
	return w->pins->fd_limit;
}

bool wrep_out_of_descriptors(struct wrep *w, int error, const char *name)
{
	if (error != -EMFILE && error != -ENFILE)
		return false;
	if (rlog_allowance_take(&w->pins->shortage_lines, wrep_now_ms(), 1, LOG_MS))
		wrep_logf(
			w, 'E',
			"out of file descriptors, opens fail or wait: close databases, or mount again "
			"with a higher limit (ulimit -Hn, LimitNOFILE= of a service%s) limit=%d "
			"database=%s",
			error == -ENFILE ? ", /proc/sys/fs/file-max" : "", w->pins->fd_limit, name);
	return true;
}

bool wrep_descriptor_is_spare(const struct wrep *w, int fd)
{
	return fd >= w->pins->fd_spare;
}

/* ---- opening and closing ----------------------------------------------------------------------- */

static int reopen(struct wrep_file *f, bool may_use_spare) REQUIRES(f->db->lock)
{
	struct wrep *w = f->db->w;
	struct stat st;
	int rc = 0, fd = openat(wrep_dir_fd(w, f->kind), f->name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);

	if (fd < 0)
		return errno == ELOOP || errno == ENOTDIR ? -ENOENT : -errno;
	if (!may_use_spare && wrep_descriptor_is_spare(w, fd))
		rc = -EMFILE;
	else if (fstat(fd, &st) < 0)
		rc = -errno;
	else if (st.st_ino != f->ino)
		rc = -ENOENT;
	if (!rc && f->kind == WREP_WAL) {
		assert(!f->db->capture);
		rc = wrep_capture_open(&f->db->capture, fd);
	}
	if (rc) {
		close(fd);
		return rc;
	}
	f->fd = fd;
	return 0;
}

static void close_file(struct wrep_file *f) REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	struct stat st;

	if (f->fd < 0 || f->linger)
		return;
	if (fstat(f->fd, &st) == 0)
		f->ino = st.st_ino;
	if (f->kind == WREP_WAL && db->files[WREP_WAL] == f && db->capture) {
		db->up->db_closing(db);
		wrep_capture_close(db->capture);
		db->capture = NULL;
	}
	close(f->fd);
	f->fd = -1;
}

static int open_all(struct wrep_db *db, bool may_use_spare) REQUIRES(db->lock)
{
	int rc = 0;

	for (int k = 0; k < 4 && !rc; k++) {
		if (!db->files[k] || db->files[k]->fd >= 0)
			continue;
		rc = reopen(db->files[k], may_use_spare);
		if (rc == -ENOENT && k != WREP_DB) { /* it is gone, as if by an unlink */
			wrep_db_forget_file(db, k);
			rc = 0;
		}
	}
	return rc;
}

/* Appends the database to the queue of idle, unsynced ones, unless it is in it. */
static void enlist(struct wrep_db *db)
{
	struct wrep *w = db->w;
	bool many;

	pthread_mutex_lock(&w->pins->lock);
	if (!db->listing.is_idle) {
		db->listing.is_idle = true;
		db->listing.next_idle = NULL;
		*w->pins->idle_tail = wrep_db_ref(db);
		w->pins->idle_tail = &db->listing.next_idle;
		w->pins->idle_count++;
	}
	many = w->pins->idle_count > WREP_UNSYNCED_MAX;
	pthread_mutex_unlock(&w->pins->lock);
	if (many)
		w->up->housekeeping_due(w);
}

struct wrep_db *wrep_unsynced_pop(struct wrep *w, unsigned max)
{
	struct wrep_db *db = NULL;

	pthread_mutex_lock(&w->pins->lock);
	if (w->pins->idle_count > max) {
		db = w->pins->idle;
		assert(db && db->listing.is_idle);
		w->pins->idle = db->listing.next_idle;
		if (!w->pins->idle)
			w->pins->idle_tail = &w->pins->idle;
		w->pins->idle_count--;
		assert(!w->pins->idle == !w->pins->idle_count);
		db->listing.is_idle = false;
	}
	pthread_mutex_unlock(&w->pins->lock);
	return db;
}

void wrep_db_close_unpinned(struct wrep_db *db)
{
	/* What stands in for a lost file has no name by which it could be opened again. */
	if (db->pins || db->pending || db->overlay || db->local.lost || !db->files[WREP_DB] ||
	    db->files[WREP_DB]->fd < 0)
		return;
	if (db->sync.unsynced) {
		enlist(db);
		return;
	}
	for (int k = 0; k < 4; k++)
		if (db->files[k])
			close_file(db->files[k]);
}

/* ---- the databases that are in use ------------------------------------------------------------- */

int wrep_db_note_use(struct wrep_db *db)
{
	int rc;

	if (db->listing.is_used)
		return 0;
	pthread_mutex_lock(&db->w->pins->lock);
	rc = wrep_map_add(&db->w->pins->used, &db->id, sizeof db->id, db);
	if (!rc) {
		db->listing.is_used = true;
		wrep_db_ref(db);
	}
	pthread_mutex_unlock(&db->w->pins->lock);
	return rc;
}

/* Lists the used databases, with references. `in_tables`: only those that wrep_db_all() has too; then w->lock is held. */
static int list_used(struct wrep *w, bool in_tables, struct wrep_db ***out, size_t *count)
{
	struct wrep_db *db;
	int rc;

	*count = 0;
	pthread_mutex_lock(&w->pins->lock);
	*out = malloc((w->pins->used.count + 1) * sizeof **out);
	rc = *out ? 0 : -ENOMEM;
	for (uint32_t at = 0; !rc && (db = wrep_map_next(&w->pins->used, &at));)
		if (!in_tables || db->listing.known || db->listing.shown)
			(*out)[(*count)++] = wrep_db_ref(db);
	pthread_mutex_unlock(&w->pins->lock);
	return rc;
}

int wrep_db_all_used(struct wrep *w, struct wrep_db ***out, size_t *count)
{
	int rc;

	pthread_mutex_lock(&w->lock);
	rc = list_used(w, true, out, count);
	pthread_mutex_unlock(&w->lock);
	return rc;
}

/* Removes the database from the list of used ones. The caller has a reference of its own. */
static void end_use(struct wrep_db *db) REQUIRES(db->lock)
{
	assert(db->listing.is_used && !db->pins);
	db->listing.is_used = false;
	pthread_mutex_lock(&db->w->pins->lock);
	wrep_map_remove(&db->w->pins->used, &db->id, sizeof db->id, db);
	pthread_mutex_unlock(&db->w->pins->lock);
	wrep_db_unref(db);
}

static bool is_in_use(const struct wrep_db *db) REQUIRES(db->lock)
{
	if (db->pins || db->pending || db->conn)
		return true;
	/* What is left of a removed database goes with its last reference. */
	return db->life == WREP_LIVE &&
	       (db->overlay || db->txn.kind || db->extra->streaming || db->state.parts);
}

void wrep_used_prune(struct wrep *w)
{
	struct wrep_db **all;
	size_t count;

	list_used(w, false, &all, &count); /* without memory the next call does it */
	for (size_t i = 0; i < count; i++) {
		struct wrep_db *db = all[i];

		pthread_mutex_lock(&db->lock);
		if (!is_in_use(db))
			end_use(db);
		pthread_mutex_unlock(&db->lock);
		wrep_db_unref(db);
	}
	free(all);
}

/* ---- holds ------------------------------------------------------------------------------------- */

int wrep_db_pin(struct wrep_db *db, bool internal)
{
	int rc = wrep_db_note_use(db);

	if (rc)
		return rc;
	if (!db->pins)
		rc = open_all(db, internal);
	if (!rc)
		db->pins++;
	else
		wrep_db_close_unpinned(db);
	return rc;
}

void wrep_db_unpin(struct wrep_db *db)
{
	assert(db->listing.is_used);
	assert(db->pins > 0);
	if (!--db->pins)
		wrep_db_close_unpinned(db);
}

void wrep_file_unpin(struct wrep_file *f)
{
	struct wrep_db *db = f->db;

	wrep_db_unpin(db);
	/* Removed while it was open: nobody can open it again, unless it lingers. */
	if (!db->pins && db->files[f->kind] != f)
		close_file(f);
}

bool wrep_db_is_cut(const struct wrep_db *db, uint64_t size_bytes)
{
	if (db->life != WREP_LIVE || !wrep_db_is_current(db) || db->pending || db->state.unverified)
		return false;
	return size_bytes < wrep_version_bytes(&db->state) && (db->state.plain || !size_bytes);
}

void wrep_db_missing(struct wrep_db *db)
{
	/* A stop cancels a rename that waits for space. Its file stays aside until the next start. On a full disk, a
	 * removed file goes before its name. */
	if (wrep_stopping(db->w) || wrep_db_is_removed(db))
		return;
	db->w->up->damaged(db->w, "the database file is gone from the data directory, or was cut",
			   db);
}

/* ---- the snapshotter's part --------------------------------------------------------------------------- */

unsigned wrep_unsynced_count(struct wrep *w)
{
	LOCK_SCOPE(w->pins->lock);

	return w->pins->idle_count;
}

bool wrep_unsynced_many(struct wrep *w)
{
	return wrep_unsynced_count(w) > WREP_UNSYNCED_MAX;
}

void wrep_db_settled(struct wrep_db *db)
{
	/* Until the applier removes it, SQLite must be able to roll back, and the applier to find the file: the kernel has
	 * the pages of a refused transaction in its cache. A regular file first gets its last writes (txn/abort.c). */
	if (db->life == WREP_LIVE ||
	    (db->life == WREP_REMOVED &&
	     (!db->names.removal_applied || db->txn.kind == WREP_TXN_PLAIN))) {
		wrep_db_close_unpinned(db);
		return;
	}
	wrep_db_forget_files(db);
}

bool wrep_db_bypass_cache(struct wrep_db *db, bool on)
{
	const struct wrep_config *config = &db->w->config;
	struct wrep_file *files[2] = {};

	pthread_mutex_lock(&db->lock);
	const bool applies = config->host.bypass_cache && db->opens && !wrep_db_is_plain(db) &&
			     (!on || (!db->txn.kind && !db->pending));

	if (applies) {
		files[0] = wrep_db_file(db, WREP_DB);
		files[1] = wrep_db_file(db, WREP_WAL);
	}
	pthread_mutex_unlock(&db->lock);
	for (size_t i = 0; i < 2; i++) {
		if (files[i])
			config->host.bypass_cache(config->host_ctx, files[i], on);
		wrep_file_unref(files[i]);
	}
	return applies;
}

/* ---- removed files ------------------------------------------------------------------------------ */

#define LINGER_MS 5000
#define PRUNES_MAX 11 /* with the first wait, a minute */

bool wrep_db_shows_old_rows(const struct wrep_db *db)
{
	return db->life == WREP_REMOVED && db->local.version < db->state.version && db->opens &&
	       (!wrep_users_lack_sqlite(db) || db->names.was_database) && db->files[WREP_DB] &&
	       !db->files[WREP_DB]->lost;
}

bool wrep_db_may_linger(const struct wrep_db *db)
{
	return db->life == WREP_REMOVED && wrep_users_lack_sqlite(db) && !db->names.was_database &&
	       !db->local.half_applied && !db->local.damaged && !db->local.lost;
}

static void queue_lingering(struct wrep_pins *pins, struct wrep_linger *l) REQUIRES(pins->lock)
{
	l->until_ms = wrep_now_ms() + LINGER_MS;
	TAILQ_INSERT_TAIL(&pins->lingering, l, link);
}

void wrep_db_linger(struct wrep_db *db, bool is_late)
{
	LOCK_SCOPE(db->lock);
	struct wrep_pins *pins = db->w->pins;
	struct wrep_file *f = db->files[WREP_DB];

	if (!f || f->linger || !wrep_db_may_linger(db) || !wrep_db_is_current(db) ||
	    wrep_db_pin(db, true))
		return;
	if (f->fd >= 0 && f->fd < pins->fd_spare / 2)
		f->linger = malloc(sizeof *f->linger);
	if (f->linger) {
		*f->linger = (struct wrep_linger){.file = f, .is_late = is_late};
		pthread_mutex_lock(&pins->lock);
		queue_lingering(pins, f->linger);
		pthread_mutex_unlock(&pins->lock);
	}
	wrep_db_unpin(db);
}

bool wrep_file_lingers(const struct wrep_file *f, bool changes)
{
	return f->linger && f->db->life == WREP_REMOVED && !(changes && f->linger->is_late);
}

/* Takes the file off the list of lingering ones. db->lock held, or nobody else can use the file. */
static void end_lingering(struct wrep_file *f)
{
	struct wrep_pins *pins = f->db->w->pins;
	LOCK_SCOPE(pins->lock);

	TAILQ_REMOVE(&pins->lingering, f->linger, link);
	free(f->linger);
	f->linger = NULL;
}

/* Takes a reference to the file. False: it is being freed. */
static bool try_ref(struct wrep_file *f)
{
	unsigned refs = atomic_load(&f->refs);

	while (refs && !atomic_compare_exchange_weak(&f->refs, &refs, refs + 1))
		continue;
	return refs;
}

/* Returns a removed file that has been kept open for longer than its time at `now_ms`, with a reference; or NULL. Its time
 * begins again. */
static struct wrep_file *next_overdue(struct wrep_pins *pins, uint64_t now_ms)
{
	LOCK_SCOPE(pins->lock);
	struct wrep_linger *l = TAILQ_FIRST(&pins->lingering);

	if (!l || l->until_ms > now_ms || !try_ref(l->file))
		return NULL;
	TAILQ_REMOVE(&pins->lingering, l, link);
	queue_lingering(pins, l);
	return l->file;
}

void wrep_lingering_prune(struct wrep *w)
{
	const uint64_t now_ms = wrep_now_ms();
	struct wrep_file *f;

	while ((f = next_overdue(w->pins, now_ms))) {
		const bool awaits_kernel = w->config.host.prune &&
					   w->config.host.prune(w->config.host_ctx, f) &&
					   f->linger->prunes++ < PRUNES_MAX;

		pthread_mutex_lock(&f->db->lock);
		if (!awaits_kernel && !f->db->pins && f->db->files[WREP_DB] != f) {
			end_lingering(f);
			close_file(f);
		}
		pthread_mutex_unlock(&f->db->lock);
		wrep_file_unref(f);
	}
}

/* ---- growth ------------------------------------------------------------------------------------- */

uint64_t wrep_growth_size(const struct wrep_db *db)
{
	struct stat st;

	if (db->overlay)
		return wrep_overlay_size(db->overlay);
	return fstat(db->files[WREP_DB]->fd, &st) ? 0 : (uint64_t)st.st_size;
}

void wrep_growth_hide(struct wrep_db *db, uint64_t size_bytes)
{
	if (!atomic_fetch_add(&db->growth_hiders, 1))
		db->users.shown_bytes = size_bytes;
}

void wrep_growth_show(struct wrep_db *db)
{
	const unsigned hiders = atomic_fetch_sub(&db->growth_hiders, 1);

	assert(hiders);
}

void wrep_growth_limit(const struct wrep_db *db, struct stat *st)
{
	if (atomic_load(&db->growth_hiders) && (uint64_t)st->st_size > db->users.shown_bytes)
		st->st_size = (off_t)db->users.shown_bytes;
}

void wrep_file_show_growth(struct wrep_file *f)
{
	wrep_growth_show(wrep_file_now(f)->db);
}

/* ---- during a rename ---------------------------------------------------------------------------- */

void wrep_seen_begin(struct wrep_db *db, const struct wrep_file *former)
{
	struct wrep_seen *seen = calloc(1, sizeof *seen);
	struct wrep_file *f = calloc(1, sizeof *f + strlen(former->name) + 1);

	if (!seen || !f || fstat(former->fd, &seen->st) < 0) {
		free(seen);
		free(f);
		return;
	}
	atomic_init(&f->refs, 1);
	f->name = strcpy(f->own_name, former->name);
	f->kind = WREP_DB;
	f->passing = true;
	f->fd = -1;
	f->db = wrep_db_ref(db);
	seen->file = f;
	wrep_db_extra(db)->seen = seen;
}

void wrep_seen_end(struct wrep_db *db)
{
	struct wrep_seen *seen = db->extra->seen;

	if (!seen)
		return;
	wrep_db_extra(db)->seen = NULL;
	seen->file->revoked = true;
	wrep_file_unref(seen->file);
	free(seen);
}

struct wrep_file *wrep_db_seen(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_file *f = wrep_db_file(db, kind);

	return !f && kind == WREP_DB && db->extra->seen ? wrep_file_ref(db->extra->seen->file) : f;
}
