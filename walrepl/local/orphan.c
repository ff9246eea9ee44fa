/* The rules by which orphaned side files meet their databases. See orphan.h. */
#include "local/orphan.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <unistd.h>
#include "base/report.h"
#include "base/wrep.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/sides.h"
#include "db/table.h"
#include "kind/role.h"
#include "local/inside.h"
#include "pages/playback.h"
#include "scope.h"
#include "sqlite/names.h"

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

static int holds(int fd, enum wrep_kind kind)
{
	return kind == WREP_WAL ? wrep_playback_wal_holds(fd) : wrep_playback_journal_holds(fd);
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

/* Makes a removed database's side file the orphan's content, as durable as its commits were. 0 or -errno. */
static int keep(struct wrep_locals *l, struct wrep_local *one, enum wrep_kind kind,
		const struct stat *st) REQUIRES(l->lock)
{
	const struct wrep_config *config = &l->w->config;
	int rc = 0;

	if (kind == WREP_SHM)
		rc = copy_shm(l, one, st);
	else if (renameat(config->data_fd, one->path, config->state_fd, one->orphan.backing) < 0)
		rc = -errno;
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
	one = wrep_local_add_orphan(l, name);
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
	one = beside(l, db->name, kind) ? NULL : wrep_local_add_orphan(l, name);
	if (!one)
		return;
	if (wrep_local_make_backing(l, one, &as))
		wrep_local_take_out(l, one);
}

/* ---- while they stay ------------------------------------------------------------------------------ */

bool wrep_orphan_has_transaction(struct wrep_file *f, enum wrep_kind kind)
{
	struct wrep_locals *l = f->w->locals;
	int rc;
	LOCK_SCOPE(l->lock);

	if (kind == WREP_SHM)
		return false;
	if (wrep_local_pin(l, f->local))
		return true;
	rc = holds(f->fd, kind);
	wrep_local_unpin(l, f->local);
	return rc != 0;
}

bool wrep_orphan_is_moved(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	return f->local->orphan.is_moved;
}

bool wrep_orphan_exists(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_locals *l = db->w->locals;

	if (!l->held_count)
		return false;
	LOCK_SCOPE(l->lock);

	return beside(l, db->name, kind);
}

/* ---- how they go ---------------------------------------------------------------------------------- */

/* Is the -wal or -journal of `db` an ordinary local file that may hold a transaction, and no local database's? Sets `name`. */
static bool is_stranded(const struct wrep_locals *l, const char *db, enum wrep_kind kind,
			char name[WREP_FILE_NAME_SIZE])
{
	struct stat st;

	wrep_names_file(db, kind, name);
	if (kind == WREP_SHM || fstatat(l->fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
	    !S_ISREG(st.st_mode) || (!fstatat(l->fd, db, &st, AT_SYMLINK_NOFOLLOW) && st.st_size))
		return false;
	AUTO_CLOSE const int fd =
		openat(l->fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

	return fd < 0 ? errno != ENOENT : holds(fd, kind) != 0;
}

int wrep_orphans_admit_name(struct wrep *w, const char *db)
{
	char name[WREP_FILE_NAME_SIZE];
	struct wrep_db *existing;

	/* Where an option keeps such a file local, its own copy has failed, and the remedy is to copy the database first. */
	if (!wrep_names_path_valid(db, strlen(db)) ||
	    !(w->config.replicates_files || wrep_name_is_for_database(w->config.match, db)) ||
	    !(is_stranded(w->locals, db, WREP_WAL, name) ||
	      is_stranded(w->locals, db, WREP_JOURNAL, name)) ||
	    wrep_name_is_for_local(w, name) || wrep_name_is_for_local(w, db))
		return 0;
	existing = wrep_db_by_name(w, db);
	wrep_db_unref(existing);
	if (existing)
		return 0;
	wrep_logf(w, 'W',
		  "refused a database whose side file is on this node only: rename that file and "
		  "rename it back, or remove it; then copy the database again name=%s file=%s",
		  db, name);
	return -EBUSY;
}

/* Moves the ordinary local file `name` to the saved side files, and sets `top` as wrep_local_open_saved() does. False: it
 * stays. So does an open file, whose close has to fail. */
static bool save(struct wrep_locals *l, const char *name, char top[NOTE_NAME_SIZE])
{
	const char *slash = strrchr(name, '/');
	LOCK_SCOPE(l->lock);
	struct wrep_local *one = wrep_local_entry(l, name);

	if (one && (one->tag != WREP_LOCAL_ORDINARY || one->opens || one->is_frozen))
		return false;
	AUTO_CLOSE const int fd = wrep_local_open_saved(l->w->config.state_fd, name, top);

	if (fd < 0 || renameat(l->fd, name, fd, slash ? slash + 1 : name) < 0)
		return false;
	if (one)
		wrep_local_take_out(l, one);
	fsync(fd); /* a power cut leaves it in one of the two places */
	return true;
}

/* Has an earlier run of the daemon had this entry? Its file may then have gone before the side file came. */
static bool is_replayed(struct wrep *w, uint64_t index)
{
	LOCK_SCOPE(w->lock);

	return index <= w->restart.made_until || index <= w->restart.verify_from;
}

void wrep_orphans_meet(struct wrep *w, const char *db, uint64_t index)
{
	char name[WREP_FILE_NAME_SIZE], top[NOTE_NAME_SIZE];

	for (size_t i = 0; i < SIDES; i++) {
		if (is_stranded(w->locals, db, sides[i], name)) {
			const bool is_saved = !is_replayed(w, index) && save(w->locals, name, top);

			wrep_logf(
				w, 'W',
				"a database has come without a side file that is on this node only: "
				"if rows are missing, copy both files into the mount again "
				"name=%s saved=" WREP_STATE_DIR "/%s/%s",
				name, is_saved ? top : LOCAL_TREE, name);
		}
		wrep_orphan_yield(w, name, index);
	}
}

void wrep_orphan_yield(struct wrep *w, const char *name, uint64_t index)
{
	LOCK_SCOPE(w->locals->lock);
	struct wrep_local *one = wrep_local_entry(w->locals, name);

	if (one && one->tag == WREP_LOCAL_ORPHAN && index > one->orphan.index)
		wrep_local_take_out(w->locals, one);
}

void wrep_orphans_note_open(struct wrep_db *db, int flags)
{
	struct wrep_locals *l = db->w->locals;

	if (!l->held_count || wrep_opens_as(flags, WREP_COPIER))
		return;
	LOCK_SCOPE(l->lock);

	for (size_t i = 0; i < SIDES; i++) {
		struct wrep_local *one = beside(l, db->name, sides[i]);

		/* A program that copies the directory has listed a moved file. An SQLite is kept from it when it opens that. */
		if (one && !(one->orphan.is_moved && (flags & O_ACCMODE) == O_RDONLY))
			wrep_local_take_out(l, one);
	}
}

/* Removes a moved side file, and returns whether there was one. */
static bool give_way(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock)
{
	struct wrep_locals *l = db->w->locals;
	LOCK_SCOPE(l->lock);
	struct wrep_local *one = beside(l, db->name, kind);

	if (!one || !one->orphan.is_moved)
		return false;
	wrep_local_take_out(l, one);
	return true;
}

void wrep_orphans_make_way(struct wrep_db *db)
{
	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_SHM && db->w->locals->held_count;
	     kind++) {
		LOCK_SCOPE(db->lock);

		if (give_way(db, kind))
			wrep_side_keep_name(db, kind);
	}
}
