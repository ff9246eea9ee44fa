/* An empty local file becomes a replicated one. kind/kind.h says when; this file gathers the facts, and carries that out.
 *
 * The request waits for a CREATE entry. The applier converts the file beneath its handles, and the request is repeated.
 *
 *  - The file has no content until then. So it begins empty, as the Raft log says, and every write to it is captured.
 *  - If two nodes or processes race, the Raft log decides. The loser's file becomes the winner's, and its SQLite finds what
 *    the other wrote, or a lock.
 *  - A request that is refused, or whose outcome is unknown, has written nothing, and is told so. If the entry commits later
 *    there is an empty file, as after an application that opens a database and writes nothing.
 *
 * A file with an encrypted header becomes a database by its journal or its lock, and its first commit is refused (txn/encrypted.h).
 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include "advice.h"
#include "apply/fence.h"
#include "base/phase.h"
#include "base/report.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/permission.h"
#include "db/previous.h"
#include "db/table.h"
#include "db/users.h"
#include "file/ops.h"
#include "file/unqueried.h"
#include "kind/kind.h"
#include "local/local.h"
#include "local/undecided.h"
#include "locals.h"
#include "pages/playback.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "txn/encrypted.h"
#include "txn/plain.h"
#include "txn/waits.h"
#include "whole.h"

#define MIN_PAGE_BYTES 512u

/* ---- the CREATE entry -------------------------------------------------------------------------- */

struct creation {
	struct wrep_op op;	/* first */
	struct wrep_file *file; /* a reference */
	struct wrep_request *request;
};

static void finish(struct creation *b, int result)
{
	wrep_local_end_creation(b->file);
	wrep_wait_wake(b->file->w, b->request, result);
	wrep_file_unref(b->file);
	free(b);
}

static void became(struct wrep_op *op, int result)
{
	struct creation *b = (struct creation *)op;
	const bool is_local = wrep_file_now(b->file) == b->file;

	/* Its directory was renamed or removed, or the open has met others. The next attempt sees what is left to do. */
	if (result == WREP_OUTDATED || result == WREP_AGAIN) {
		result = 0;
	} else if (!result) { /* the entry comes with an open, which is not needed */
		wrep_replicated_ops.release(op->file, NULL, false);
		wrep_file_unref(op->file);
		result = is_local ? -ESTALE : 0;
	}
	if (result && is_local)
		wrep_local_refused(b->file);
	finish(b, result);
}

/* Returns `rc`, and logs a copy that was refused with -EROFS. Not for SQLite: fusefs logs a -journal that could not be made. */
static int refuse_copy(struct wrep_file *f, const char *name, int rc)
{
	if (rc == -EROFS && wrep_local_tell_once(f))
		wrep_logf(f->w, 'W', "refused to create a database: %s name=%s",
			  wrep_why_no_writes(f->w), name);
	return rc;
}

int wrep_become(struct wrep_file *f, int flags, struct wrep_op *op)
{
	struct creation *b = malloc(sizeof *b);
	const bool copies = wrep_opens_as(flags, WREP_COPIER);
	char name[WREP_PATH_MAX + 1];
	struct wrep_new_file as;
	struct stat st;
	int rc;

	if (!b)
		return -ENOMEM;
	*b = (struct creation){{.done = became, .tid = op->tid, .in_vain = op->in_vain},
			       wrep_file_ref(f),
			       wrep_wait_for_step(op)};
	wrep_local_begin_creation(f);
	rc = wrep_local_name(f, name) ? wrep_local_stat(f, &st) : -ESTALE;
	if (!rc) {
		as = (struct wrep_new_file){st.st_mode & 07777, st.st_uid, st.st_gid, flags};
		rc = wrep_database_create(f->w, name, &as, !copies, &b->op);
		if (copies)
			rc = refuse_copy(f, name, rc);
	}
	if (rc == WREP_PENDING)
		return WREP_AGAIN;   // NOLINT(clang-analyzer-unix.Malloc): became() frees it
	if (wrep_file_now(f) != f) { /* another request's entry has just converted it */
		finish(b, 0);
		return WREP_AGAIN;
	}
	wrep_local_end_creation(f);
	wrep_file_unref(f);
	free(b);
	return rc;
}

/* ---- the decision ------------------------------------------------------------------------------ */

static void release(struct wrep_file *f)
{
	if (!wrep_local_release(f, true)) /* it has become a database's meanwhile */
		wrep_file_unpin_db(wrep_file_now(f)->db);
}

static bool is_local_database(struct wrep_file *f)
{
	uint8_t head[WREP_MAGIC_BYTES];
	bool is_database;

	if (wrep_local_open(f, 0, true))
		return false;
	is_database = rlog_read_exact(f->fd, head, sizeof head, 0) == 0 &&
		      wrep_first_bytes(head, sizeof head, 0) == WREP_CONTENT_DATABASE;
	release(f);
	return is_database;
}

/* Can a replicated file have this name? Not if it is reserved, or a side file's of a local database, which is local too. */
static bool is_free(struct wrep *w, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_file *f;
	enum wrep_kind kind;
	bool is;

	if (wrep_name_is_reserved(w, name))
		return false;
	if (!wrep_names_split(name, &kind, base) || kind == WREP_DB || wrep_local_find(w, base, &f))
		return true;
	is = !S_ISREG(wrep_file_type(f)) || !(wrep_local_is_undecided(f) || is_local_database(f));
	wrep_file_unref(f);
	return is;
}

bool wrep_side_opener_may_be_sqlite(struct wrep *w, const char *name, int flags)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	if (wrep_opens_as(flags, WREP_COPIER))
		return false;
	return wrep_opens_as(flags, WREP_SQLITE) ||
	       (wrep_names_split(name, &kind, base) && wrep_previous_is_open(w, base));
}

static struct wrep_kind_facts facts_of(struct wrep *w, const char *name, enum wrep_kind_event event)
{
	const bool replicates = wrep_name_replicates_bytes(w, name);

	return (struct wrep_kind_facts){.kind = WREP_IS_UNDECIDED,
					.event = event,
					.replicates_files = replicates,
					.name = name,
					.has_free_name = replicates && is_free(w, name),
					.must_be_local = wrep_name_is_for_local(w, name)};
}

static bool may_be_database(struct wrep *w, const char *name)
{
	const struct wrep_kind_facts facts = facts_of(w, name, WREP_ON_SIDE_FILE);

	return wrep_kind_decide(&facts) == WREP_IS_DATABASE;
}

/* Is `name` that of a side file whose database is local, or would be? An empty file may still become a replicated one. */
static bool has_local_base(struct wrep *w, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_file *f;
	enum wrep_kind kind;
	bool has;

	if (!wrep_names_split(name, &kind, base) || kind == WREP_DB)
		return false;
	has = !wrep_local_find(w, base, &f) && S_ISREG(wrep_file_type(f)) &&
	      !wrep_local_is_undecided(f);
	wrep_file_unref(f);
	return has || wrep_name_is_for_local(w, base);
}

bool wrep_undecided_needs_database(struct wrep_file *f, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	int holds;

	if (!wrep_names_split(name, &kind, base) || (kind != WREP_WAL && kind != WREP_JOURNAL) ||
	    !S_ISREG(wrep_file_type(f)) || has_local_base(f->w, name) ||
	    wrep_local_open(f, 0, true))
		return false;
	holds = kind == WREP_WAL ? wrep_playback_wal_holds(f->fd)
				 : wrep_playback_journal_holds(f->fd);
	release(f);
	return holds > 0;
}

/* Does this write begin a copy of a side file? A connection whose database was removed may write one too, and does not count. */
static bool copies_side_file(const struct wrep_write *change, const char *name)
{
	const struct wrep_handle *handle = change->op->handle;
	struct wrep *w = change->file->w;

	return handle && wrep_plain_begins_side_file(change) && !wrep_name_is_reserved(w, name) &&
	       !has_local_base(w, name) &&
	       !(wrep_names_is_side(name) &&
		 wrep_side_opener_may_be_sqlite(w, name, handle->flags));
}

enum wrep_content_kind wrep_undecided_judge(const struct wrep_write *change)
{
	struct wrep *w = change->file->w;
	char name[WREP_PATH_MAX + 1];
	struct wrep_kind_facts facts;
	enum wrep_content_kind kind;

	if (!wrep_local_name(change->file, name)) /* nobody else will ever see it */
		return WREP_IS_LOCAL;
	facts = facts_of(w, name, WREP_ON_WRITE);
	if (!facts.has_free_name && copies_side_file(change, name))
		facts.replicates_files = facts.has_free_name = true;
	facts.may_be_local = wrep_name_is_local(w, name);
	facts.is_short = change->bytes && !change->off && change->len < MIN_PAGE_BYTES;
	kind = wrep_kind_of_first_write(w, change, facts);
	if (kind == WREP_IS_REFUSED && wrep_local_tell_once(change->file))
		wrep_logf(w, 'W',
			  "refused to write a file that is not a database name=%s: " WREP_NAME_RULE,
			  name);
	return kind;
}

bool wrep_undecided_name_is_replicated(struct wrep *w, const char *name)
{
	const struct wrep_kind_facts facts = facts_of(w, name, WREP_ON_COMMIT);

	return wrep_kind_decide(&facts) == WREP_IS_EMPTY;
}

bool wrep_undecided_is_replicated(struct wrep_file *f)
{
	char name[WREP_PATH_MAX + 1];

	return wrep_local_is_undecided(f) && wrep_local_name(f, name) &&
	       wrep_undecided_name_is_replicated(f->w, name);
}

struct wrep_file *wrep_undecided_beside(struct wrep *w, const char *name, int flags, pid_t tid)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_file *f;
	enum wrep_kind kind;

	if (!wrep_names_split(name, &kind, base) || kind == WREP_DB || kind == WREP_SHM ||
	    !wrep_opens_as(flags, kind == WREP_SUPER ? WREP_CREATOR : ~WREP_COPIER))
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
	if (is) {
		LOCK_SCOPE(db->lock);

		wrep_encrypted_refuse(db, WREP_CIPHER_HIDES_HEADER);
	}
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

	if ((flags & O_ACCMODE) != O_RDWR || !wrep_side_opener_may_be_sqlite(w, name, flags) ||
	    !wrep_names_split(name, &kind, base) ||
	    (kind != WREP_WAL && (kind != WREP_SHM || !wrep_previous_is_open(w, base))) ||
	    wrep_name_is_for_local(w, name) || !may_be_database(w, base))
		return 0;
	/* With --files=local, other programs may use such a name for a file of their own. */
	is_orphan = wrep_local_find(w, base, &f)
			    ? !w->config.all_local || wrep_previous_is_open(w, base)
			    : wrep_local_is_undecided(f);
	wrep_file_unref(f);
	if (!is_orphan)
		return 0;
	wrep_logf(w, 'W',
		  "refused the %s to a program whose database was replaced: it must reopen the "
		  "database database=%s",
		  strrchr(name, '-'), base);
	return -EISDIR; /* after any other error SQLite tries to open it for reading */
}

/* Does this node show the file as empty? Its first commit may be waiting for the applier. */
static bool shows_nothing(const struct wrep_db *db) REQUIRES(db->lock)
{
	struct stat st;

	if (wrep_db_is_plain(db) || !db->files[WREP_DB])
		return false;
	return !db->state.sum.page_count ||
	       (wrep_db_lags(db) && !wrep_db_is_fenced(db) && !db->users.by_sqlite &&
		fstat(db->files[WREP_DB]->fd, &st) == 0 && !st.st_size);
}

/* The undecided or empty file, open on this node, whose -journal or -wal is `name`; with a reference, or NULL. */
static struct wrep_file *empty_beside(struct wrep *w, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_file *f = wrep_undecided_beside(w, name, O_RDONLY, 0);
	enum wrep_kind kind;
	struct wrep_db *db;

	if (f || !wrep_names_split(name, &kind, base) || (kind != WREP_JOURNAL && kind != WREP_WAL))
		return f;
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
	struct wrep_file *f = empty_beside(w, name);

	wrep_file_unref(f);
	return f || wrep_unqueried_watches(w, name);
}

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

/* Notes that an SQLite has the empty file open. If this node may not write, `op` waits until the daemon's lock keeps that
 * SQLite from writing. 0 or WREP_PENDING. */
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
	struct wrep_file *f = empty_beside(w, name);
	int rc = wrep_unqueried_look_up(w, name, op);

	/* A daemon that stops takes no write, and may have no applier to close a fence. */
	if (!rc && f && awaits_sqlite(f) && wrep_hold_of(w, op->tid, f) != WREP_HOLD_NONE &&
	    !wrep_closing(w))
		rc = fence_sqlite(f, op);
	wrep_file_unref(f);
	return rc;
}

int wrep_undecided_admit_open(struct wrep_file *f, int flags)
{
	char name[WREP_PATH_MAX + 1];

	if (!wrep_opens_as(flags, WREP_ANY_UPDATER | WREP_APPENDER) || !wrep_local_name(f, name))
		return 0;
	if (wrep_names_is_side(name) || !may_be_database(f->w, name))
		return wrep_undecided_admit_wal(f->w, name, flags);
	if (!is_local_database(f))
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
