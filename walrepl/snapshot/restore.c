/* Taking up the databases where the last snapshot left them.
 *
 * The manifest says of each database: its file holds everything up to `version`, but for the pages that
 * are in the first frames of its -wal. These are copied into the file first; then the log is delivered
 * from behind the snapshot on, and entries that a database does not have yet (index above the one in
 * the manifest) are applied as at any other time. So a restart costs what came since the last snapshot,
 * however large the databases are; only their page hashes, 8 bytes each, are read whole.
 *
 * A file may hold more than `version`: pages that later transactions wrote before the crash, torn ones
 * among them, and so may the stored hashes. Entries carry whole pages, so applying again whatever was
 * written since `version` makes all of that right, and what a page held in between does not matter. All
 * of it was delivered to this process's predecessor, so it is in the local log: no index above the last
 * one in there (`redo_until`). Until a database has got there it is *unverified*: its checksum is taken
 * from the entries and not compared. Then the hashes, added up anew, must give it (apply/catch_up.c). That
 * finds a lost or flipped hash, and a write of the log's that did not come through; a flipped bit in a
 * page is found when the page is read (repair/page_check.c).
 *
 * A transaction over several databases may be in the files of some and not of others. The manifest says
 * which of them took effect (state/multi_list.c).
 *
 * Names are as the manifest says: the directories of the last snapshot are made where they are
 * missing, and what changes names behind `names_index` is done again (names/directory.c, names/rename.c,
 * names/dir_rename.c).
 *
 * The -wal that the manifest counts on is moved aside, to DATA/.dqlitefs/wal-ID, since its name belongs
 * to applications from now on; it is kept until a manifest is written that needs it no more, so that
 * another crash finds it.
 */
#include "snapshot/restore.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/announce.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/difference.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/links.h"
#include "db/naming.h"
#include "db/state_files.h"
#include "db/table.h"
#include "db/users.h"
#include "db/xattr.h"
#include "durable.h"
#include "hash.h"
#include "local/tree.h"
#include "local/undecided.h"
#include "pages/pagesum.h"
#include "pages/wal_chain.h"
#include "record/entry.h"
#include "record/manifest.h"
#include "scope.h"
#include "snapshot/current_manifest.h"
#include "snapshot/dir_move.h"
#include "snapshot/foreign.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "state/state.h"
#include "state/version.h"
#include "whole.h"

/* ---- files that a snapshot transfer may leave behind -------------------------------------------- */

#define NOTES "retired"
#define NAMING_BYTES_MAX                 \
	(WREP_PATH_MAX + WREP_LINK_MAX + \
	 128) /* of the larger entries, only a CREATE makes a name */

void wrep_retired_note(struct wrep *w, const char *name)
{
	const size_t len = strlen(name) + 1;
	AUTO_CLOSE const int fd =
		openat(w->config.state_fd, NOTES,
		       O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, 0600);

	if (fd < 0 || write(fd, name, len) != (ssize_t)len)
		wrep_logf(w, 'W',
			  "a file may stay in the data directory when its database is gone name=%s",
			  name);
}

/* Gives the type and the name of an entry that may make a name. 1; 0: it is another entry; -ENOMEM. */
static int decode_name(const struct rlog_kept *entry, struct wrep_entry *e)
{
	struct rlog_buf *buf;
	bool is_valid;

	if (entry->len > NAMING_BYTES_MAX && entry->bytes[0] != WREP_ENTRY_CREATE)
		return 0;
	buf = rlog_buf_new(entry->len);
	if (!buf)
		return -ENOMEM;
	memcpy(buf->data, entry->bytes, entry->len);
	is_valid = wrep_entry_decode(buf, e) == 0;
	rlog_buf_unref(buf);
	return is_valid;
}

static int note_created(void *ctx, const struct rlog_kept *entry)
{
	struct wrep_entry e;
	const int rc = decode_name(entry, &e);

	if (rc > 0 && (e.type == WREP_ENTRY_CREATE || e.type == WREP_ENTRY_RENAME))
		wrep_retired_note(ctx, e.name);
	return rc < 0 ? rc : 0;
}

static int sync_notes(struct wrep *w)
{
	int fd = openat(w->config.state_fd, NOTES, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);

	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	return rlog_sync_and_close(fd, 0);
}

void wrep_retired_note_log(struct wrep *w, uint64_t names_index)
{
	struct rlog_reading r = {.until = w->restart.made_until, .entry = note_created, .ctx = w};
	struct rlog_status status;
	int rc = 0;

	rlog_status(w->log, &status);
	r.next = names_index < status.first_index ? status.first_index : names_index + 1;
	while (!rc && r.next <= r.until)
		rc = rlog_read(w->log, &r);
	if (!rc || rc == -ENOENT) /* the rest was never committed, so never applied */
		rc = sync_notes(w);
	if (rc && !wrep_stopping(w))
		wrep_logf(w, 'W', "removed files may stay in the data directory error=\"%s\"",
			  strerror(-rc));
}

/* Calls `each` for the noted names until it returns other than 0. Returns that, 0, or -errno. The last name may be cut short. */
static int each_retired(struct wrep *w, int (*each)(void *ctx, const char *name), void *ctx)
{
	AUTO_CLOSE const int fd =
		openat(w->config.state_fd, NOTES, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	AUTO_FREE char *notes = NULL;
	struct stat st;
	ssize_t len;
	int rc = 0;

	if (fd < 0 || fstat(fd, &st) < 0)
		return errno == ENOENT ? 0 : -errno;
	notes = calloc(1, (size_t)st.st_size + 1);
	len = notes ? rlog_read_some(fd, notes, (size_t)st.st_size, 0) : -ENOMEM;
	for (ssize_t at = 0; !rc && at < len; at += (ssize_t)strlen(notes + at) + 1)
		if (wrep_names_path_valid(notes + at, strlen(notes + at)))
			rc = each(ctx, notes + at);
	return len < 0 ? (int)len : rc;
}

static int remove_unless_known(void *ctx, const char *name)
{
	struct wrep *w = ctx;
	struct wrep_db *db = wrep_db_by_name(w, name);

	wrep_db_unref(db);
	if (!db) {
		unlinkat(w->config.data_fd, name, 0);
		wrep_side_files_remove(w, name);
	}
	return 0;
}

int wrep_retired_tidy(struct wrep *w)
{
	const int rc = each_retired(w, remove_unless_known, w);

	if (rc)
		return rc;
	if (atomic_load(
		    &w->transfer.keeping)) /* the mark stays, so a restart would know no names */
		return 0;
	return unlinkat(w->config.state_fd, NOTES, 0) < 0 && errno != ENOENT ? -errno : 0;
}

void wrep_retired_forget(struct wrep *w)
{
	unlinkat(w->config.state_fd, NOTES, 0); /* else the next start does it */
}

/* ---- foreign files ------------------------------------------------------------------------------ */

struct account {
	struct wrep *w;
	struct wrep_name_history history;
	uint64_t names_index;		    /* at a start */
	const struct wrep_manifest *places; /* in a snapshot transfer; else NULL */
};

static int account_for_entry(void *history, const struct rlog_kept *entry)
{
	struct wrep_entry e;
	const int rc = decode_name(entry, &e);

	return rc > 0 ? wrep_name_history_apply(history, entry->index, &e) : rc;
}

static int account_for_name(void *history, const char *name)
{
	return wrep_name_history_add(history, name);
}

static int complete_account(void *account)
{
	struct account *a = account;
	struct rlog_reading r = {.next = a->names_index + 1,
				 .until = a->places ? 0 : a->w->restart.made_until,
				 .entry = account_for_entry,
				 .ctx = &a->history};
	int rc = each_retired(a->w, account_for_name, &a->history);

	/* The notes lack these if the disk is full. */
	for (size_t i = 0; a->places && i < a->places->count && !rc; i++)
		rc = wrep_name_history_add(&a->history, a->places->dbs[i].name);
	while (!rc && r.next <= r.until)
		rc = rlog_read(a->w->log, &r);
	/* The rest was never committed, or is still being written, so it was never applied. */
	return rc == -ENOENT || rc == -EBADMSG ? 0 : rc;
}

int wrep_restore_spare_foreign(struct wrep *w, const struct wrep_manifest *m,
			       const struct wrep_manifest *places)
{
	struct account a = {.w = w, .names_index = m->names_index, .places = places};
	int rc = wrep_name_history_begin(&a.history, m);

	if (!rc)
		rc = wrep_foreign_set_aside(w, &a.history, complete_account, &a);
	wrep_name_history_clear(&a.history);
	return rc;
}

/* ---- renamed files that are lost ---------------------------------------------------------------- */

/* The notes of a directory's rename come first. If a crash has prevented that rename, the new directory is missing. */
static bool may_be_unmoved(const struct wrep *w, const struct wrep_rename_note *note)
{
	const char *slash = strrchr(note->name, '/');
	char dir[WREP_PATH_MAX + 1];

	if (!slash || note->index > w->restart.moved_until)
		return false;
	snprintf(dir, sizeof dir, "%.*s/", (int)(slash - note->name), note->name);
	return faccessat(w->config.data_fd, dir, F_OK, 0) < 0;
}

struct undoing {
	struct account account; /* without a history until the first file is missing */
	const struct wrep_manifest *manifest;
};

/* Undoes a rename. A lost file is marked as damaged, because a newer file may lie under its former name. The replay could make
 * the bytes of that right, but not its mode and owner. */
static int take_back(void *undoing, const struct wrep_rename_note *note)
{
	struct undoing *u = undoing;
	struct account *a = &u->account;
	int rc = wrep_rename_take_back(a->w->config.data_fd, a->w->config.state_fd, note);

	if (rc != -ENOENT)
		return rc;
	if (may_be_unmoved(a->w, note))
		return 0;
	rc = 0;
	if (!a->history.names && !(rc = wrep_name_history_begin(&a->history, u->manifest)))
		rc = complete_account(a);
	if (rc || !wrep_name_history_keeps(&a->history, note->id))
		return rc;
	wrep_logf(a->w, 'E', "a renamed file is gone from the data directory; repairing it name=%s",
		  note->name);
	return wrep_damage_mark_set(a->w, note->id) == -EIO ? -EIO : 0; /* a full disk must start */
}

static int undo_renames(struct wrep *w, const struct wrep_manifest *m)
{
	struct undoing u = {{.w = w, .names_index = m->names_index}, m};
	const int rc = wrep_rename_notes_undo(w->config.state_fd, m->names_index, take_back, &u);

	wrep_name_history_clear(&u.account.history);
	return rc;
}

/* ---- directories that the previous process may have made ---------------------------------------- */

struct wrep_made_dir {
	uint64_t index; /* of the last MKDIR of that path */
	UT_hash_handle hh;
	char path[];
};

static int note_mkdir(void *ctx, const struct rlog_kept *entry)
{
	struct wrep *w = ctx;
	struct wrep_made_dir *made;
	struct wrep_entry e;
	const int rc = decode_name(entry, &e);

	if (rc <= 0 || e.type != WREP_ENTRY_MKDIR)
		return rc < 0 ? rc : 0;
	HASH_FIND_STR(w->restart.made_dirs, e.name, made);
	if (!made) {
		made = calloc(1, sizeof *made + strlen(e.name) + 1);
		if (!made)
			return -ENOMEM;
		strcpy(made->path, e.name);
		HASH_ADD_STR(w->restart.made_dirs, path, made);
		if (!made->hh.tbl) {
			free(made);
			return -ENOMEM;
		}
	}
	made->index = entry->index;
	return 0;
}

bool wrep_restore_may_have_remade(struct wrep *w, const char *path, uint64_t index)
{
	const uint64_t read = w->restart.made_dirs_until;
	struct rlog_reading r = {.next = (read > index ? read : index) + 1,
				 .until = w->restart.made_until,
				 .entry = note_mkdir,
				 .ctx = w};
	const struct wrep_made_dir *made;
	int rc = 0;

	if (index < w->restart.moved_until)
		return true;
	while (!rc && r.next <= r.until)
		rc = rlog_read(w->log, &r);
	if (rc && rc != -ENOENT) /* -ENOENT: the rest was never committed, so never applied */
		return true;
	w->restart.made_dirs_until = r.until;
	HASH_FIND_STR(w->restart.made_dirs, path, made);
	return made && made->index > index;
}

void wrep_restore_free(struct wrep *w)
{
	struct wrep_made_dir *made = w->restart.made_dirs, *next;

	HASH_CLEAR(hh, w->restart.made_dirs);
	for (; made; made = next) {
		next = made->hh.next;
		free(made);
	}
}

/* ---- the -wal ------------------------------------------------------------------------------------ */

#define LOST_FOUND "lost+found" /* a file system's own, at its top */

#define ASIDE_SIZE 40
#define ASIDE_PREFIX "wal-"

static void aside_name(char name[ASIDE_SIZE], uint64_t id)
{
	snprintf(name, ASIDE_SIZE, ASIDE_PREFIX "%" PRIu64, id);
}

void wrep_wal_aside_remove(struct wrep *w, uint64_t id)
{
	char name[ASIDE_SIZE];

	aside_name(name, id);
	unlinkat(w->config.state_fd, name, 0);
}

/* Opens a -wal of the generation that the manifest names. A descriptor; -EBADMSG: it is missing or
 * another; or -errno if it cannot be read, which says nothing of its content. */
static int open_generation(int dir_fd, const char *name, const struct wrep_manifest_db *d,
			   struct wrep_wal_header *h)
{
	uint8_t bytes[WREP_WAL_HEADER_BYTES];
	int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW), rc;

	if (fd < 0)
		return errno == ENOENT || errno == ENOTDIR || errno == ELOOP ? -EBADMSG : -errno;
	rc = rlog_read_stored(fd, bytes, sizeof bytes, 0);
	if (rc == -EISDIR) /* it has got the name after the database's removal */
		rc = -EBADMSG;
	if (!rc &&
	    (!wrep_wal_header_parse(bytes, h) || memcmp(h->salt, d->wal_salt, sizeof h->salt) != 0))
		rc = -EBADMSG;
	if (rc)
		close(fd);
	return rc ? rc : fd;
}

/* Copy the frames that the manifest counts on into the database file. 0, -EBADMSG (they are not all
 * there), -errno. */
static int copy_frames(int wal_fd, const struct wrep_wal_header *h,
		       const struct wrep_manifest_db *d, int db_fd)
{
	const uint64_t frame_bytes = wrep_wal_frame_bytes(h->page_size);
	uint8_t *bytes = malloc(frame_bytes);
	uint32_t sum[2] = {h->sum[0], h->sum[1]}, page_count = 0;
	int rc = bytes ? 0 : -ENOMEM;

	for (uint32_t i = 0; i < d->wal_frames && !rc; i++) {
		struct wrep_wal_frame f;
		const uint8_t *page = bytes + WREP_FRAME_HEADER_BYTES;

		rc = rlog_read_stored(wal_fd, bytes, frame_bytes,
				      wrep_wal_frame_offset(h->page_size, i));
		if (!rc && !wrep_wal_frame_parse(h, sum, bytes, page, &f))
			rc = -EBADMSG;
		if (rc)
			break;
		memcpy(sum, f.sum, sizeof sum);
		rc = rlog_write_all(db_fd, page, h->page_size,
				    (uint64_t)(f.pgno - 1) * h->page_size);
		page_count = f.page_count;
	}
	free(bytes);
	if (!rc && !page_count)
		rc = -EBADMSG; /* it does not end with a transaction */
	if (!rc && ftruncate(db_fd, (off_t)page_count * h->page_size) < 0)
		rc = -errno;
	return rc;
}

static int take_frames(struct wrep *w, const struct wrep_manifest_db *d, int db_fd)
{
	char aside[ASIDE_SIZE], name[WREP_NAME_MAX + 16];
	struct wrep_wal_header h = {0};
	int fd, rc;

	aside_name(aside, d->id);
	fd = open_generation(w->config.state_fd, aside, d, &h);
	if (fd < 0 && fd != -EBADMSG)
		return fd;
	if (fd < 0) {
		wrep_names_file(d->name, WREP_WAL, name);
		fd = open_generation(w->config.data_fd, name, d, &h);
		if (fd < 0)
			return fd;
		wrep_dir_touch(w, d->name);
		if (renameat(w->config.data_fd, name, w->config.state_fd, aside) < 0 ||
		    fsync(w->config.state_fd) < 0)
			rc = -errno;
		else
			rc = wrep_dirs_sync(w);
		if (rc) {
			close(fd);
			return rc;
		}
	}
	rc = copy_frames(fd, &h, d, db_fd);
	close(fd);
	return rc;
}

/* ---- the databases ----------------------------------------------------------------------------- */

/* Releases space that was reserved for a commit which a crash has ended. A failure costs nothing but that space. */
static void release_reserved(int fd)
{
	const off_t slack = 1 << 20; /* for rounding and the file system's own blocks */
	struct stat st;

	if (fstat(fd, &st) == 0 && st.st_blocks * 512 > st.st_size + slack)
		wrep_release_room(fd);
}

/* Copies the -wal frames and the backlog that the manifest relies on into the file. 0 or -errno. If
 * they are not there, the database is marked as lost. */
static int complete(struct wrep_db *db, const struct wrep_manifest_db *d, int fd) REQUIRES(db->lock)
{
	int rc = 0;

	release_reserved(fd);
	db->sync.unsynced = d->wal_frames || d->backlog;
	if (d->wal_frames)
		rc = take_frames(db->w, d, fd);
	if (!rc && d->backlog)
		rc = wrep_backlog_restore(db, d->version, d->backlog, fd);
	if (rc != -EBADMSG)
		return rc;
	if (db->local.lost) /* they were removed together with the file */
		return 0;
	wrep_logf(db->w, 'W',
		  "the -wal, or the backlog, does not match the last snapshot database=%s "
		  "frames=%u transactions=%u",
		  d->name, d->wal_frames, d->backlog);
	db->local.lost = true;
	return 0;
}

/* Restores the database's replicated state, with the hashes of its pages. 0 or -errno. */
static int restore_version(struct wrep_db *db, const struct wrep_manifest_db *d) REQUIRES(db->lock)
{
	uint64_t *hash = NULL;
	int rc = 0;

	if (!d->without_sumfile)
		rc = wrep_sumfile_load(db->w->config.state_fd, d->id, d->page_count, &hash);
	else if ((hash = malloc(sizeof *hash)))
		*hash = d->checksum;
	else
		rc = -ENOMEM;
	if (!rc)
		rc = wrep_version_restore(&db->state, d, hash);
	if (rc)
		free(hash);
	else if (d->without_sumfile)
		wrep_pagesum_mark(&db->state.sum, 1); /* no file has its hash yet */
	else if (d->page_count)
		wrep_db_set_sumfile(db, WREP_SUMFILE_MADE);
	return rc;
}

/* Restores the database's version and file. Takes the lock: after a snapshot transfer other threads can find it already. */
static int restore_content(struct wrep_db *db, const struct wrep_manifest_db *d)
{
	LOCK_SCOPE(db->lock);
	struct wrep *w = db->w;
	int fd, rc = restore_version(db, d);

	if (rc)
		return rc;
	wrep_db_shows(db, d->version, d->index, d->wal_mode);
	db->sync.wal_moved_aside = d->wal_frames;
	db->sync.noted = d->wal_frames || d->backlog ? WREP_NOTED_CHANGED : WREP_NOTED_CURRENT;
	fd = d->gone ? -1 : openat(w->config.data_fd, d->name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0 && (d->gone || errno == ENOENT)) {
		/* Removed by an entry that comes yet, or by somebody: then it is repaired. */
		db->local.lost = true;
		fd = wrep_substitute_open(w, d->id, true);
		if (fd < 0 && errno == ENOSPC) /* a newer file has taken its inode */
			fd = openat(w->config.shm_fd, ".", O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);
	}
	if (fd < 0)
		return -errno;
	rc = wrep_db_place_file(db, WREP_DB, fd, 0);
	if (rc) {
		close(fd);
		return rc;
	}
	if (!d->gone)
		rc = complete(db, d, fd);
	wrep_db_close_unpinned(db);
	return rc;
}

/* Restores a database whose name and files a snapshot transfer has kept. `d` describes them together with its difference. */
static int restore_kept(struct wrep_db *db, const struct wrep_manifest_db *d)
{
	const int rc = wrep_state_restore_name(db->w->state, d->id, d->name, false, &db->state);

	if (rc)
		return rc;
	wrep_backlog_remove(db);
	LOCK_SCOPE(db->lock);
	assert(wrep_db_is_kept(db) && !db->state.parts);
	*wrep_difference_target(db->extra->difference) = (struct wrep_difference_target){
		.version = d->version,
		.index = d->index,
		.wal_mode = d->wal_mode,
		.plain = d->plain,
		.file_bytes = wrep_manifest_file_bytes(d),
	};
	wrep_version_clear(&db->state);
	return restore_version(db, d);
}

/* Gives a file that lies aside its name. This start or an interrupted one may have remade its directory, which must last before
 * the file enters it. 0 or -errno. */
static int return_moved(struct wrep *w, const struct wrep_manifest_db *d, uint64_t names_index)
{
	char moved[WREP_MOVED_SIZE];
	struct stat st;
	int rc;

	wrep_moved_name(moved, d->id);
	if (fstatat(w->config.state_fd, moved, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	rc = wrep_dirs_sync_way(w->config.data_fd, d->name);
	return rc ? rc : wrep_moved_place(w, d->id, d->name, names_index);
}

static int restore_database(struct wrep *w, const struct wrep_manifest_db *d, uint64_t names_index)
{
	struct wrep_db *db = wrep_db_by_id(w, d->id);
	int rc;

	if (db) { /* or the manifest names it twice, which the state refuses */
		rc = restore_kept(db, d);
		wrep_db_unref(db);
		return rc;
	}
	db = wrep_db_new(w, d->name, d->id);
	if (!db)
		return -ENOMEM;
	rc = wrep_state_restore_file(w->state, d, &db->state);
	if (rc)
		return rc;
	if (d->is_hard_link)
		wrep_links_make(db, wrep_db_by_id(w, d->link_to));
	wrep_db_show(db, names_index);
	wrep_local_yield(w, db->name, false);
	/* A directory may have got the name since. All that is in it comes again, and no file of the manifest is there. */
	wrep_remove_tree(w->config.data_fd, d->name);
	rc = return_moved(w, d, names_index);
	if (!rc)
		rc = restore_content(db, d);
	if (!rc)
		wrep_copiers_inherit(db);
	return rc;
}

/* Restores a symbolic link's target. No application can find it yet, because this node has not caught up. */
static int restore_link(struct wrep *w, const struct wrep_manifest_link *l)
{
	struct wrep_db *db = wrep_db_by_id(w, l->id);
	int rc = db && !db->link ? wrep_db_make_link(db, l->target, strlen(l->target)) : 0;

	wrep_db_unref(db);
	return rc;
}

/* ---- what does not belong there ---------------------------------------------------------------- */

static int tidy_dir(struct wrep *w, int at_fd, const char *path, bool data);

/* Removes one name if it is a leftover: `path` from the top, `name` in the open directory `dir_fd`. */
static int tidy_name(struct wrep *w, int dir_fd, const char *path, const char *name, bool data)
{
	struct wrep_dir *d = NULL;
	struct stat st, parent;
	bool known;
	int rc;

	if (fstatat(dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (S_ISDIR(st.st_mode)) {
		if (fstat(dir_fd, &parent) < 0 || parent.st_dev != st.st_dev)
			return 0; /* something is mounted there */
		known = wrep_dir_lookup(w, path, &d) == 0;
		wrep_dir_unref(d);
		rc = tidy_dir(w, dir_fd, path, data);
		/* One that holds what is not ours stays. */
		if (!rc && !known && strcmp(path, LOST_FOUND) != 0)
			unlinkat(dir_fd, name, AT_REMOVEDIR);
		return rc;
	}
	if (!wrep_name_is_left_over(w, path, data))
		return 0;
	return unlinkat(dir_fd, name, 0) < 0 ? -errno : 0;
}

/* Removes leftovers in and below the directory `path` ("": the top): files named like those of a
 * database that is not known, and unknown directories. `at_fd`: its parent. Follows no links. */
static int tidy_dir(struct wrep *w, int at_fd, const char *path, bool data)
{
	const char *slash = strrchr(path, '/');
	const char *last = slash ? slash + 1 : *path ? path : ".";
	DIR *dir = wrep_opendir_at(at_fd, last);
	int rc = 0;
	struct dirent *entry;

	if (!dir)
		return -errno;
	while (!rc && (entry = readdir(dir))) {
		char *below; /* not on the stack: directories nest 2,048 deep */
		int len;

		if (!strcmp(entry->d_name, ".") || !strcmp(entry->d_name, "..") ||
		    (!*path && !strcmp(entry->d_name, WREP_STATE_DIR)))
			continue;
		len = asprintf(&below, "%s%s%s", path, *path ? "/" : "", entry->d_name);
		if (len < 0) {
			rc = -ENOMEM;
			break;
		}
		if (len <= WREP_PATH_MAX) /* else it is not ours */
			rc = tidy_name(w, dirfd(dir), below, entry->d_name, data);
		free(below);
	}
	closedir(dir);
	return rc;
}

static bool is_known(void *arg, uint64_t id)
{
	struct wrep_db *db = wrep_db_by_id(arg, id);

	wrep_db_unref(db);
	return db;
}

static bool has_wal_aside(void *arg, uint64_t id)
{
	struct wrep_db *db = wrep_db_by_id(arg, id);
	bool has = false;

	if (db) {
		LOCK_SCOPE(db->lock);
		has = db->sync.wal_moved_aside;
	}
	wrep_db_unref(db);
	return has;
}

/* Takes a file with a damage mark or a substitute out of service, so that its repair begins again. That is no new damage: it was
 * reported before, and may be another node's. Returns whether the mark stays. */
static bool resume_repair(void *arg, uint64_t id)
{
	struct wrep_db *db = wrep_db_by_id(arg, id);
	bool stays = false;

	if (db) {
		LOCK_SCOPE(db->lock);
		stays = !wrep_db_is_kept(db);
		db->local.is_suspect |= stays;
		db->local.damaged |= stays;
	}
	wrep_db_unref(db);
	return stays;
}

static bool has_backlog(void *arg, uint64_t id, uint64_t first)
{
	struct wrep_db *db = wrep_db_by_id(arg, id);
	bool has = db && wrep_backlog_is_of(db, first);

	wrep_db_unref(db);
	return has;
}

int wrep_restore_nothing(struct wrep *w)
{
	int rc = wrep_retired_tidy(w);

	if (!rc)
		rc = tidy_dir(w, w->config.data_fd, "", true);
	if (!rc)
		rc = tidy_dir(w, w->config.shm_fd, "", false);
	if (!rc)
		rc = wrep_moved_tidy(w);
	if (!rc)
		rc = wrep_numbered_tidy(w->config.state_fd, ASIDE_PREFIX, has_wal_aside, w);
	if (!rc)
		rc = wrep_numbered_tidy(w->config.state_fd, WREP_DAMAGE_MARK_PREFIX, resume_repair,
					w);
	if (!rc)
		rc = wrep_numbered_tidy(w->config.state_fd, WREP_SUBSTITUTE_PREFIX, resume_repair,
					w);
	if (!rc)
		rc = wrep_backlog_tidy_all(w->config.state_fd, has_backlog, w);
	if (!rc)
		rc = wrep_sumfile_tidy(w->config.state_fd, is_known, w);
	return rc;
}

int wrep_restore(struct wrep *w, const struct wrep_manifest *m, uint64_t last_index)
{
	int rc = wrep_state_restore(w->state, m, last_index);

	if (!rc)
		rc = wrep_dir_move_resume(w, m->names_index);
	if (!rc)
		rc = undo_renames(w, m);
	if (!rc && !wrep_fetching(w)) /* a snapshot transfer has done that first */
		rc = wrep_restore_spare_foreign(w, m, NULL);
	if (!rc)
		rc = wrep_dirs_restore(w, m, wrep_locals_return, wrep_announce_dir);
	if (!rc)
		wrep_locals_drop_kept(w, m->names_index);
	for (size_t i = 0; i < m->count && !rc; i++)
		rc = restore_database(w, &m->dbs[i], m->names_index);
	for (size_t i = 0; i < m->count; i++) /* a snapshot does not say which files were local */
		w->up->expect_adoption(w, m->dbs[i].id);
	for (size_t i = 0; i < m->link_count && !rc; i++)
		rc = restore_link(w, &m->links[i]);
	if (!rc && w->restart.moved_until > m->names_index) /* renamed ones were made anew */
		rc = wrep_dirs_prepare(w, m, true);
	if (!rc)
		rc = wrep_xattrs_restore(w, m);
	pthread_mutex_lock(&w->lock);
	wrep_names_as_of(w, m->names_index);
	w->restart.verify_from = m->redo_until;
	pthread_mutex_unlock(&w->lock);
	return rc ? rc : wrep_restore_nothing(w);
}
