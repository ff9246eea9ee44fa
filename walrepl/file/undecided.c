/* What is a database is decided by what is done to it. A new file whose name says nothing (db/naming.h) is a local
 * one, and *undecided* as long as it is empty. The first of these makes it a database, before it has any content:
 *
 *   its -journal or -wal is made      by a process that has it open. SQLite begins every transaction so that writes a
 *                                     new database, but for journal_mode MEMORY and OFF
 *   it is written under EXCLUSIVE     that is how these two begin; also where what comes first is no header
 *   its header is written             by cp, rsync and the like
 *
 * Any other first write makes it an ordinary file: with --files=replicate one that all nodes have (txn/plain.h), and then
 * so does its close, if it was made and stays empty. One that is emptied is undecided again. What an SQLite encrypts has no
 * header: it becomes a database by one of the first two, and its first commit is refused as that of any such one.
 *
 * A file lock over everything, which programs use as a mutex, covers SQLite's bytes as well: only who holds those and
 * not the first byte is an SQLite.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include "apply/fence.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/permission.h"
#include "db/table.h"
#include "db/users.h"
#include "file/file.h"
#include "local/local.h"
#include "local/undecided.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "txn/plain.h"
#include "whole.h"

#define MIN_PAGE_BYTES 512u

/* Can there be a database of that name? */
static bool may_be_database(struct wrep *w, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	return wrep_names_split(name, &kind, base) && kind == WREP_DB &&
	       !wrep_name_is_for_local(w, name);
}

/* Is it a side file? A -wal may be copied before its database; and who reads a database that is a local file makes a
 * -shm, which begins with anything. */
static bool is_side_file(const char *name, enum wrep_content content)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	return (wrep_names_split(name, &kind, base) && kind == WREP_SHM) ||
	       (wrep_names_is_side(name) &&
		(content == WREP_CONTENT_SIDE_FILE || content == WREP_CONTENT_ZEROS));
}

static bool is_refused(struct wrep_file *f, const char *name, enum wrep_content content)
{
	struct wrep *w = f->w;

	if (wrep_name_is_local(w, name) || is_side_file(name, content))
		return false;
	if (wrep_local_tell_once(f))
		wrep_logf(w, 'W',
			  "refused to write a file that is not a database name=%s: " WREP_NAME_RULE,
			  name);
	return true;
}

enum wrep_decision wrep_undecided_judge(struct wrep_file *f, const void *buf, size_t len,
					uint64_t off, const struct wrep_op *op)
{
	char name[WREP_PATH_MAX + 1];
	enum wrep_content content;

	if (!wrep_local_is_undecided(f))
		return WREP_DECIDED;
	if (!wrep_local_name(f, name)) /* nobody else will ever see it */
		return WREP_IS_ORDINARY;
	content = buf ? wrep_first_bytes(buf, len, off) : WREP_CONTENT_OTHER;
	if (may_be_database(f->w, name)) {
		/* (SQLite begins with no less than a page. To look for a lock takes a while.) */
		if ((off || !buf || len >= MIN_PAGE_BYTES) &&
		    wrep_hold_is_exclusive(wrep_hold_of(f->w, wrep_plain_suspect(op), f)))
			return WREP_IS_DATABASE;
		if (content == WREP_CONTENT_DATABASE)
			return WREP_IS_COPY;
	}
	if (f->w->config.replicates_files && may_be_database(f->w, name) &&
	    !is_side_file(name, content))
		return WREP_IS_PLAIN;
	return is_refused(f, name, content) ? WREP_IS_REFUSED : WREP_IS_ORDINARY;
}

bool wrep_undecided_name_is_replicated(struct wrep *w, const char *name)
{
	return w->config.replicates_files && may_be_database(w, name) && !wrep_names_is_side(name);
}

bool wrep_undecided_is_replicated(struct wrep_file *f)
{
	char name[WREP_PATH_MAX + 1];

	return wrep_local_is_undecided(f) && wrep_local_name(f, name) &&
	       wrep_undecided_name_is_replicated(f->w, name);
}

bool wrep_undecided_may_make(struct wrep *w, const char *name, int flags)
{
	return !wrep_opens_as_copier(flags) || wrep_writers_may_go_on(w) ||
	       !wrep_undecided_name_is_replicated(w, name);
}

struct wrep_file *wrep_undecided_beside(struct wrep *w, const char *name, pid_t tid)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_file *f;
	enum wrep_kind kind;

	if (!wrep_names_split(name, &kind, base) || (kind != WREP_JOURNAL && kind != WREP_WAL))
		return NULL;
	f = wrep_local_open_and_empty(w, base);
	if (f && may_be_database(w, base) && wrep_hold_of(w, tid, f) != WREP_HOLD_NONE)
		return f;
	wrep_file_unref(f);
	return NULL;
}

bool wrep_undecided_refuse_side_file(struct wrep *w, const char *name, pid_t tid)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_file *f = NULL;
	enum wrep_kind kind;
	struct wrep_db *db;
	bool is;

	if (!tid || !wrep_names_split(name, &kind, base) || kind == WREP_DB)
		return false;
	db = wrep_db_by_name(w, base);
	if (db) {
		pthread_mutex_lock(&db->lock);
		f = wrep_db_is_plain(db) && db->opens ? wrep_db_file(db, WREP_DB) : NULL;
		pthread_mutex_unlock(&db->lock);
	}
	is = f && wrep_hold_of(w, tid, f) >= WREP_HOLD_OPEN;
	if (is)
		wrep_logf(w, 'W',
			  "refused to create name=%s: SQLite uses a regular file as a database; an "
			  "encrypted database cannot be replicated",
			  name);
	wrep_file_unref(f);
	wrep_db_unref(db);
	return is;
}

int wrep_undecided_admit_wal(struct wrep *w, const char *name, int flags)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_file *f;
	enum wrep_kind kind;
	bool is_orphan;

	if ((flags & O_ACCMODE) != O_RDWR || wrep_opens_as_copier(flags) ||
	    !wrep_names_split(name, &kind, base) || kind != WREP_WAL ||
	    wrep_name_is_for_local(w, name) || !may_be_database(w, base))
		return 0;
	/* With --files=local, other programs may use such a name for a file of their own. */
	is_orphan =
		wrep_local_find(w, base, &f) ? !w->config.all_local : wrep_local_is_undecided(f);
	wrep_file_unref(f);
	if (!is_orphan)
		return 0;
	wrep_logf(w, 'W',
		  "refused the -wal to a program whose database was replaced: it must reopen the "
		  "database database=%s",
		  base);
	return -EISDIR; /* after any other error SQLite tries to open it for reading */
}

/* Does this node show the file as empty? Its first commit may be waiting for the applier. db->lock held. */
static bool shows_nothing(const struct wrep_db *db) REQUIRES(db->lock)
{
	struct stat st;

	if (wrep_db_is_plain(db) || !db->files[WREP_DB])
		return false;
	return !db->state.sum.page_count ||
	       (wrep_db_lags(db) && !wrep_db_is_fenced(db) && !db->users.by_sqlite &&
		fstat(db->files[WREP_DB]->fd, &st) == 0 && !st.st_size);
}

/* The empty replicated file, open on this node, whose -journal or -wal is `name`; with a reference, or NULL. */
static struct wrep_file *replicated_beside(struct wrep *w, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_file *f = NULL;
	enum wrep_kind kind;
	struct wrep_db *db;

	if (!wrep_names_split(name, &kind, base) || (kind != WREP_JOURNAL && kind != WREP_WAL))
		return NULL;
	db = wrep_db_by_name(w, base);
	if (!db)
		return NULL;
	pthread_mutex_lock(&db->lock);
	if (db->opens && shows_nothing(db))
		f = wrep_db_file(db, WREP_DB);
	pthread_mutex_unlock(&db->lock);
	wrep_db_unref(db);
	return f;
}

bool wrep_side_may_be_asked_for(struct wrep *w, const char *name)
{
	struct wrep_file *f = wrep_undecided_beside(w, name, 0);

	if (!f)
		f = replicated_beside(w, name);
	wrep_file_unref(f);
	return f;
}

/* db->lock held. */
static bool lacks_fence(const struct wrep_db *db) REQUIRES(db->lock)
{
	return !wrep_db_is_fenced(db) && !db->txn.kind &&
	       (wrep_db_lags(db) || !wrep_db_needs_no_fence(db));
}

/* Would it change anything if an SQLite had the empty file open? Finding that out costs a look at all its descriptors. */
static bool awaits_sqlite(struct wrep_file *f)
{
	const bool is_unreserved = f->kind == WREP_LOCAL && !wrep_local_note_sqlite(f);
	struct wrep_db *db = wrep_file_now(f)->db;
	bool awaits;

	if (!db)
		return is_unreserved && !wrep_writers_may_begin(f->w);
	pthread_mutex_lock(&db->lock);
	awaits = !db->users.by_sqlite || lacks_fence(db);
	pthread_mutex_unlock(&db->lock);
	return awaits;
}

/* An SQLite has the empty file open. `op` waits until the daemon's lock keeps it from writing, if it may not. */
static int fence_sqlite(struct wrep_file *f, struct wrep_op *op)
{
	const bool is_unreserved = f->kind == WREP_LOCAL && !wrep_local_note_sqlite(f);
	struct wrep_db *db = wrep_file_now(f)->db;
	bool lacks;

	if (!db)
		return is_unreserved && !wrep_writers_may_begin(f->w) ? wrep_reserve(f, op) : 0;
	pthread_mutex_lock(&db->lock);
	wrep_users_note_sqlite(db);
	lacks = lacks_fence(db);
	pthread_mutex_unlock(&db->lock);
	return lacks ? wrep_fence_prepare_later(db, op) : 0;
}

int wrep_side_asked_for(struct wrep *w, const char *name, struct wrep_op *op)
{
	struct wrep_file *f = wrep_undecided_beside(w, name, 0);
	int rc = 0;

	if (!f)
		f = replicated_beside(w, name);
	/* A daemon that stops takes no write, and may have no applier to close a fence. */
	if (f && awaits_sqlite(f) && wrep_hold_of(w, op->tid, f) != WREP_HOLD_NONE &&
	    !wrep_closing(w))
		rc = fence_sqlite(f, op);
	wrep_file_unref(f);
	return rc;
}

int wrep_undecided_admit_open(struct wrep_file *f, int flags)
{
	uint8_t head[WREP_MAGIC_BYTES];
	char name[WREP_PATH_MAX + 1];
	bool is_database;

	if ((flags & O_ACCMODE) != O_RDWR || wrep_opens_as_copier(flags) ||
	    !wrep_local_name(f, name))
		return 0;
	if (!may_be_database(f->w, name))
		return wrep_undecided_admit_wal(f->w, name, flags);
	if (wrep_local_open(f, 0, true))
		return 0;
	is_database = rlog_read_exact(f->fd, head, sizeof head, 0) == 0 &&
		      wrep_first_bytes(head, sizeof head, 0) == WREP_CONTENT_DATABASE;
	if (!wrep_local_release(f, true)) /* it has become a database's meanwhile */
		wrep_file_unpin_db(wrep_file_now(f)->db);
	if (!is_database)
		return 0;
	if (wrep_local_tell_once(f))
		wrep_logf(
			f->w, 'W',
			"refused to open for writing: this database is a local file; to replicate "
			"it, replace it with a copy: sqlite3 NAME '.backup NAME.new' && mv "
			"NAME.new NAME name=%s",
			name);
	return -EPERM; /* on -EROFS the host would wait for a delegation */
}
