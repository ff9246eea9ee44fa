/* Super-journals.
 *
 * A transaction that has written to several databases with rollback journals is committed by SQLite in two
 * phases (vdbeCommit()). It makes a file, called after the main database, that lists the paths of their
 * -journals. Then for each database: the path of that file is appended to its -journal, the -journal is
 * synced, the pages are written, the database is synced. Now the file is removed, which commits, and only
 * then the -journals go. A -journal that names a super-journal which is not there is stale: it is removed,
 * not rolled back.
 *
 *   a.db-mj4F2A1C93B     /path/a.db-journal NUL /path/b.db-journal NUL
 *   a.db-journal         ... | path of a.db-mj4F2A1C93B | u32 length | u32 sum of bytes | magic
 *                              (big-endian; SQLite's readSuperJournal())
 *
 * Here the removal is held back, as that of a -journal is for one database: the overlays of all databases
 * of this mount whose hot -journals name the file, and are named in it, become one GROUP entry (txn/group.c).
 * Once that has committed, all overlays go into the database files, their -journals are emptied, and the
 * super-journal is removed. Refused, the super-journal stays, and SQLite rolls back each database by its own
 * -journal. The paths are compared by their ends: the same mount may be seen at several places.
 *
 * The -journals are emptied because an application that is killed during the wait would leave them stale. In
 * TRUNCATE and PERSIST mode SQLite keeps a stale -journal, and writes the next transaction over its beginning.
 * The path at its end then makes SQLite skip the rollback of that transaction.
 *
 * Nothing else commits such an overlay. The end of its -journal is a rollback, even if SQLite has skipped the playback because
 * it cannot reach the super-journal: after `umount -l`, or in a container with other paths. Once one part is gone, the removal
 * commits no other (txn/lost.h).
 *
 * Databases elsewhere that take part follow this mount, if their super-journal lies in it. If it lies
 * outside, where one of the databases does (the main one: that is why), its removal is not seen here, and
 * the errors of what comes after it SQLite ignores. So such a transaction commits at the sync of the
 * database, the last call of the first phase whose error is heeded, each database by itself. The -journal
 * stays hot: if another database fails in its first phase, SQLite rolls this one back, which is a new
 * transaction that undoes the first. What lies between the two is seen by no application here, since the
 * writer still holds its locks; but other nodes show it, and it stays if the node dies in between. With
 * synchronous=OFF there is no sync: such a transaction is refused when its -journal gets the name.
 *
 * A super-journal that nobody removes is one of a dead application. Who rolls its last -journal back removes
 * it (pager_delsuper()), the applier as well where it discards that -journal. One that no -journal named
 * yet goes some time later, when the next is made; and a restart removes all of them, with the -journals.
 */
#include "txn/super_journal.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/journal.h"
#include "db/table.h"
#include "local/local.h"
#include "pages/overlay.h"
#include "pages/playback.h"
#include "record/entry.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "txn/abort.h"
#include "txn/commit.h"
#include "txn/lost.h"
#include "txn/shape.h"
#include "txn/txn.h"

#define CONTENT_BYTES_MAX (1u << 20)
#define JOURNAL_HEADER_BYTES_MIN 512 /* with its padding; later writes to it are shorter */
#define ABANDONED_MS 60000	     /* closed that long ago, and named by no -journal */

/* ---- names in journals -------------------------------------------------------------------------- */

/* The super-journal of this mount that `path` means, with a reference, or NULL. A -journal names it as it was called when it
 * was made. 0 or -ENOMEM. */
static int find_path(struct wrep *w, const char *path, struct wrep_file **out)
{
	struct wrep_file **all = wrep_locals_super_journals(w);

	*out = NULL;
	if (!all)
		return -ENOMEM;
	for (size_t i = 0; all[i] && !*out; i++)
		if (wrep_names_path_means(path, all[i]->name))
			*out = wrep_file_ref(all[i]);
	wrep_locals_unref(all);
	return 0;
}

/* Does the database's hot -journal name `super`, or any super-journal if that is NULL? Fills
 * `path`. 1, 0, or -EIO if the -journal cannot be read. */
static int names_super(struct wrep_db *db, const struct wrep_file *super,
		       char path[WREP_SUPER_PATH_MAX]) REQUIRES(db->lock)
{
	struct wrep_file *journal = wrep_db_file(db, WREP_JOURNAL);
	int named;

	if (!journal || wrep_db_pin(db, true)) {
		wrep_file_unref(journal);
		return 0;
	}
	named = wrep_journal_read_hot(journal->fd);
	if (named > 0)
		named = wrep_journal_read_super(journal->fd, path);
	if (named > 0 && super)
		named = wrep_names_path_means(path, super->name);
	wrep_db_unpin(db);
	wrep_file_unref(journal);
	return named;
}

/* ---- those that nobody removes ------------------------------------------------------------------- */

static void remove_unless_needed(struct wrep_file *super)
{
	char path[WREP_SUPER_PATH_MAX];
	struct wrep_db **all;
	bool is_needed = false;
	size_t count;

	if (wrep_db_all(super->w, &all, &count) < 0)
		return;
	for (size_t i = 0; i < count; i++) {
		pthread_mutex_lock(&all[i]->lock);
		is_needed = is_needed || names_super(all[i], super, path) != 0;
		pthread_mutex_unlock(&all[i]->lock);
		wrep_db_unref(all[i]);
	}
	free(all);
	if (!is_needed && wrep_local_is_idle(super, 0))
		wrep_local_unlink(super, NULL);
}

void wrep_super_orphaned(struct wrep *w, const char *path)
{
	struct wrep_file *super;

	if (!find_path(w, path, &super) && super)
		remove_unless_needed(super);
	wrep_file_unref(super);
}

/* Removes the super-journals that are idle for ABANDONED_MS, and that no -journal names. An application leaves one if
 * it dies early. One that lives, and had nothing to write, removes its own right after the close. */
static void remove_abandoned(struct wrep *w)
{
	struct wrep_file **all = wrep_locals_super_journals(w);

	for (size_t i = 0; all && all[i]; i++)
		if (wrep_local_is_idle(all[i], ABANDONED_MS))
			remove_unless_needed(all[i]);
	wrep_locals_unref(all);
}

static bool is_there(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->files[WREP_DB] && db->life == WREP_LIVE;
}

int wrep_super_create(struct wrep *w, struct wrep_db *db, const char *name,
		      const struct wrep_new_file *as, struct wrep_op *op)
{
	if (!db || !is_there(db))
		return -EPERM;
	remove_abandoned(w);
	return wrep_local_create(w, name, WREP_LOCAL_SUPER_JOURNAL, as, op);
}

/* ---- its removal ---------------------------------------------------------------------------------- */

/* What the super-journal lists: paths, each with a NUL behind it, in a malloc'd buffer of `*len` bytes. */
static int read_content(const struct wrep_file *f, char **out, size_t *len)
{
	struct stat st;
	int rc;

	if (fstat(f->fd, &st) < 0)
		return -errno;
	if (st.st_size > CONTENT_BYTES_MAX)
		return -EFBIG;
	*len = (size_t)st.st_size + 1;
	*out = calloc(1, *len);
	if (!*out)
		return -ENOMEM;
	rc = rlog_read_exact(f->fd, *out, (size_t)st.st_size, 0);
	if (rc)
		free(*out);
	return rc;
}

static bool lists(const char *content, size_t len, const char *journal_name)
{
	for (size_t at = 0; at < len; at += strlen(content + at) + 1)
		if (wrep_names_path_means(content + at, journal_name))
			return true;
	return false;
}

static int by_id(const void *a, const void *b)
{
	uint64_t x = (*(struct wrep_db *const *)a)->id, y = (*(struct wrep_db *const *)b)->id;

	return x < y ? -1 : x > y;
}

/* Is a snapshot transfer running, or has one removed `super`? A transfer takes the databases out of
 * their table first. So the phase is read first: if it has ended, the file has lost its name. */
static bool is_retired(struct wrep_file *super)
{
	char name[WREP_PATH_MAX + 1];

	return wrep_fetching(super->w) || !wrep_local_name(super, name);
}

/* Does the -journal of a database with uncommitted pages name `super`? 1, 0, or -EIO: a journal
 * that cannot be read must not leave its database out of the commit. */
static int is_member(struct wrep_db *db, const struct wrep_file *super) REQUIRES(db->lock)
{
	char path[WREP_SUPER_PATH_MAX];
	const struct wrep_file *journal;
	int rc;

	if (wrep_db_pin(db, true))
		return -EIO;
	journal = db->files[WREP_JOURNAL];
	rc = journal ? wrep_journal_read_super(journal->fd, path) : 0;
	if (rc > 0 && !wrep_names_path_means(path, super->name))
		rc = 0;
	if (rc > 0 && !wrep_journal_fd_is_hot(journal->fd))
		rc = -EIO;
	if (rc > 0 && !wrep_txn_owner(db)) { /* it may have died before it wrote everything */
		wrep_logf(db->w, 'W',
			  "refused to remove the super-journal of an unfinished transaction; read "
			  "the database with SQLite to roll that back database=%s",
			  db->name);
		rc = -EIO;
	}
	wrep_db_unpin(db);
	return rc;
}

/* The databases of this mount that the removal of `super` commits: references, in order of their ids. `*whole`: none is
 * missing because its pages were lost, or its journal cannot be read. */
static int find_members(struct wrep_file *super, struct wrep_db ***out, size_t *count, bool *whole)
{
	char name[WREP_NAME_MAX + 16];
	bool is_unreadable = false;
	struct wrep_db **all;
	size_t all_count, len = 0, n = 0;
	char *content = NULL;
	int rc = wrep_local_open(super, 0, true);

	if (rc)
		return -EIO;
	rc = read_content(super, &content, &len);
	wrep_local_release(super, true);
	if (rc)
		return rc;
	rc = wrep_db_all_used(super->w, &all, &all_count);
	if (rc) {
		free(content);
		return rc;
	}
	for (size_t i = 0; i < all_count; i++) {
		struct wrep_db *db = all[i];
		int member;

		pthread_mutex_lock(&db->lock);
		wrep_db_backing_name(db, WREP_JOURNAL, name);
		member = db->overlay && lists(content, len, name) ? is_member(db, super) : 0;
		pthread_mutex_unlock(&db->lock);
		is_unreadable |= member < 0;
		if (member > 0)
			all[n++] = db;
		else
			wrep_db_unref(db);
	}
	free(content);
	if (n)
		qsort(all, n, sizeof *all, by_id);
	*out = all;
	*count = n;
	*whole = !wrep_lost_bars_super(super, n > 0) && !is_retired(super) && !is_unreadable;
	return 0;
}

/* Thaws the super-journal `f` when its commit is decided, and removes it if `result` is 0. */
static void decided(struct wrep_file *f, int result)
{
	assert(result != WREP_PENDING);
	if (!result)
		wrep_local_unlink(f, NULL);
	wrep_local_thaw(f);
}

/* A removal that waits for Raft. */
struct removal {
	struct wrep_op op; /* first */
	struct wrep_op *application;
	struct wrep_file *file; /* a reference */
};

static void removal_done(struct wrep_op *op, int result)
{
	struct removal *r = (struct removal *)op;

	decided(r->file, result);
	r->application->done(r->application, result);
	wrep_file_unref(r->file);
	free(r);
}

/* Commits the databases whose journals name the super-journal `f`. As wrep_super_unlink(). */
static int commit_members(struct wrep_file *f, struct wrep_op *op)
{
	struct removal *r = calloc(1, sizeof *r);
	struct wrep_db **members;
	size_t count;
	bool whole = false;
	int rc = r ? find_members(f, &members, &count, &whole) : -ENOMEM;

	if (rc) {
		free(r);
		return rc;
	}
	r->op.done = removal_done;
	r->application = op;
	r->file = wrep_file_ref(f);
	rc = whole ? wrep_multi_commit_start(f->w, members, count, &r->op) : -EIO;
	for (size_t i = 0; i < count; i++)
		wrep_db_unref(members[i]);
	free(members);
	if (rc != WREP_PENDING) {
		wrep_file_unref(f);
		free(r);
	}
	return rc;
}

int wrep_super_unlink(struct wrep_file *f, struct wrep_op *op)
{
	int rc = wrep_local_freeze(f);

	assert(wrep_local_is(f, WREP_LOCAL_SUPER_JOURNAL));
	if (rc)
		return rc;
	rc = commit_members(f, op);
	if (rc != WREP_PENDING)
		decided(f, rc);
	return rc;
}

/* ---- the -journals that name it ---------------------------------------------------------------------- */

int wrep_super_admit_write(struct wrep_db *db, size_t len, uint64_t off, struct wrep_op *op)
{
	const int fd = db->files[WREP_JOURNAL]->fd;
	char path[WREP_SUPER_PATH_MAX];
	int named;

	if (off || len < JOURNAL_HEADER_BYTES_MIN || db->txn.kind == WREP_TXN_JOURNALED ||
	    lseek(fd, 0, SEEK_END) == 0)
		return 0;
	named = wrep_journal_read_super(fd, path);
	if (named <= 0)
		return named;
	op->forget_file = true;
	return wrep_journal_cut(db->files[WREP_JOURNAL], 0);
}

int wrep_super_admit_end(struct wrep_db *db, struct wrep_op *op)
{
	const struct wrep_file *journal = db->files[WREP_JOURNAL], *f = db->files[WREP_DB];
	char path[WREP_SUPER_PATH_MAX];
	struct wrep_file *super;
	const int named = db->pending || !f ? -EIO : wrep_journal_read_super(journal->fd, path);

	if (named <= 0)
		return named;
	if (find_path(db->w, path, &super))
		return -ENOMEM;
	if (!super)
		return 0;
	wrep_lost_rolled_back(super);
	wrep_file_unref(super);
	if (wrep_overlay_restores(db) ||
	    wrep_playback_journal_is_done(journal->fd, db->overlay, f->fd))
		return 0;
	wrep_logf(db->w, 'W',
		  "a transaction over several databases is rolled back, because SQLite cannot "
		  "reach its super-journal; applications must reopen the database database=%s",
		  db->name);
	return wrep_txn_abort_journaled(db, op);
}

/* ---- one that lies outside -------------------------------------------------------------------------- */

int wrep_super_check_written(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
{
	const int fd = db->files[WREP_JOURNAL]->fd;
	char path[WREP_SUPER_PATH_MAX];
	struct wrep_journal_header header;
	struct wrep_file *inside;
	int rc = wrep_journal_wrote_super(fd, bytes, len, off, path);

	if (rc > 0)
		rc = wrep_journal_read_header(fd, 0, &header);
	if (rc <= 0)
		return rc;
	if (header.records != UINT32_MAX) /* SQLite counts them only if it syncs */
		return 0;
	if (find_path(db->w, path, &inside))
		return -ENOMEM;
	wrep_file_unref(inside);
	if (inside)
		return 0;
	wrep_logf(db->w, 'W',
		  "refused a transaction whose main database is outside the mount: with "
		  "synchronous=OFF, SQLite would not report a failed commit; set "
		  "synchronous=NORMAL for the attached database=%s",
		  db->name);
	rc = wrep_journal_cut(db->files[WREP_JOURNAL], off);
	return rc ? rc : -EIO;
}

int wrep_super_sync(struct wrep_db *db, struct wrep_op *op)
{
	char path[WREP_SUPER_PATH_MAX];
	struct wrep_file *inside;
	int named;

	if (!db->overlay || !wrep_overlay_dirty(db->overlay) || db->pending || !db->files[WREP_DB])
		return 0;
	named = names_super(db, NULL, path);
	if (named <= 0)
		return named;
	if (find_path(db->w, path, &inside))
		return -ENOMEM;
	wrep_file_unref(inside);
	if (inside)
		return 0;
	/* The rollback of a part that has committed is allowed even on a detached mount. */
	if (!wrep_playback_journal_is_done(db->files[WREP_JOURNAL]->fd, db->overlay,
					   db->files[WREP_DB]->fd) &&
	    wrep_txn_is_detached(db))
		return -EIO;
	return wrep_commit_journaled(db, &(struct wrep_commit){.may_be_undone = true}, op);
}
