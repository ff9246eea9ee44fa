/* An application makes a file: a database on every node, a side file here. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include "apply/opening.h"
#include "base/attr.h"
#include "base/phase.h"
#include "base/report.h"
#include "db/files.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "db/table.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "file/leftover.h"
#include "file/ops.h"
#include "file/pair.h"
#include "local/local.h"
#include "local/orphan.h"
#include "local/undecided.h"
#include "record/entry.h"
#include "requests.h"
#include "sharing.h"
#include "sqlite/names.h"
#include "txn/lost.h"
#include "txn/proposal.h"
#include "txn/super_journal.h"
#include "txn/waits.h"

#define SQLITE_WAITS_MS 1000 /* for the right to write, before its busy timeout takes over */

/* Creates a side file, which stays on this node, and sets `*out` to a reference. 0 or -errno. */
static int create_side_file(struct wrep_db *db, enum wrep_kind kind, const struct wrep_new_file *as,
			    bool internal, struct wrep_file **out) REQUIRES(db->lock)
{
	char name[WREP_NAME_MAX + 16];
	int fd, rc = 0;

	assert(kind != WREP_DB && !db->files[kind]);
	wrep_db_backing_name(db, kind, name);
	if (wrep_is_namesake(db->w, name)) /* it has come since the lookup */
		return -ESTALE;
	fd = openat(wrep_dir_fd(db->w, kind), name, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW,
		    as->mode & 07777);
	if (fd < 0)
		return wrep_space_asked(db->w, -errno);
	if (!internal && wrep_descriptor_is_spare(db->w, fd)) {
		unlinkat(wrep_dir_fd(db->w, kind), name, 0);
		rc = -EMFILE;
	} else {
		rc = wrep_attr_own(fd, as->mode, as->uid, as->gid);
	}
	if (!rc)
		rc = wrep_db_place_file(db, kind, fd, 0);
	if (rc < 0) {
		close(fd);
		return rc;
	}
	*out = wrep_file_ref(db->files[kind]);
	return 0;
}

/* Judges a program that creates a side file of `db`. 0: it is SQLite, and the file is the database's own. 1: it is copying
 * the file. WREP_AGAIN: it is copying, and an application has the database open, perhaps not for long; -EBUSY, with a log
 * line: it keeps it open. */
static int admit_side_creator(struct wrep_db *db, const char *name, int flags, struct wrep_op *op)
	REQUIRES(db->lock)
{
	struct wrep *w = db->w;

	if (wrep_side_opener_may_be_sqlite(w, name, flags) ||
	    (!wrep_opens_as(flags, WREP_COPIER) && db->opens &&
	     !wrep_users_is_stranger(db, op->tid)))
		return 0;
	if (!db->opens || !db->files[WREP_DB] || db->txn.kind == WREP_TXN_COPY)
		return 1;
	if (!op->tid || wrep_hold_of(w, op->tid, db->files[WREP_DB]) >= WREP_HOLD_OPEN) {
		if ((flags & O_ACCMODE) != O_WRONLY)
			return 0; /* some programs' own VFS truncates */
		if (!db->state.sum.page_count || wrep_db_is_plain(db) || wrep_db_is_uploaded(db))
			return 1; /* it copies both files at once */
	}
	if (!wrep_wait_is_late(op))
		return wrep_wait_closed(op, db, 0);
	wrep_logf(
		w, 'W',
		"refused to create a file name=%s: an application has the database open; close it, "
		"then copy the database and its side files",
		name);
	return -EBUSY;
}

struct creation {
	const char *name;
	enum wrep_kind kind;
	const struct wrep_new_file *as;
	bool internal;
};

/* Make a file of a database that is there, or open it. */
static int create_in(struct wrep_db *db, const struct creation *c, struct wrep_op *op)
{
	struct wrep_file *f;
	int copied = 0, rc;
	bool held;

	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, c->internal);
	held = !rc;
	f = rc ? NULL : wrep_db_seen(db, c->kind);
	if (f && (c->as->flags & O_EXCL))
		rc = -EEXIST;
	else if (
		f &&
		db->link) /* it has come since the lookup; the kernel looks again, and follows it */
		rc = -ESTALE;
	else if (!rc && !f && c->kind != WREP_DB && !c->internal)
		copied = admit_side_creator(db, c->name, c->as->flags, op);
	if (copied < 0)
		rc = copied;
	else if (!rc && !copied && !f && c->kind != WREP_DB)
		/* Without the database its name may be that of a previous database's file. */
		rc = db->files[WREP_DB] && db->life == WREP_LIVE
			     ? create_side_file(db, c->kind, c->as, c->internal, &f)
			     : -EPERM;
	pthread_mutex_unlock(&db->lock);
	if (copied > 0) {
		rc = wrep_pair_before_copy(db, op);
		if (!rc)
			rc = wrep_database_create(db->w, c->name, c->as, false, op);
	} else if (rc) {
		wrep_file_unref(f);
		rc = wrep_file_cannot_open(db, rc);
	} else {
		op->file = f;
		op->state = WREP_OP_CREATE;
		if (c->kind == WREP_DB)
			wrep_op_meets_file(op, c->as->uid);
		rc = f ? wrep_file_ops_of(f)->open(f, c->as->flags, c->internal, op)
		       : wrep_replicated_open(db, NULL, c->as->flags, c->internal, op);
		if (rc < 0)
			wrep_op_drop_file(op);
	}
	if (held)
		wrep_file_unpin_db(db);
	return rc;
}

/* Has the applier made the backing file of `name`? It does that first, then converts a local file of that name, and then shows
 * the name. A local file that is made between the last two steps is missed. */
static bool is_arriving(struct wrep *w, const char *name)
{
	struct stat st;

	return fstatat(w->config.data_fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
	       S_ISREG(st.st_mode);
}

static bool is_local(struct wrep *w, const char *name)
{
	struct wrep_file *f;
	const bool is = wrep_local_find(w, name, &f) == 0;

	wrep_file_unref(f);
	return is;
}

/* Has this node the right to write, if a pause of the writers and the applier's queue are disregarded? */
static bool is_entitled(struct wrep *w)
{
	return wrep_delegating(w) ? wrep_delegations_standing(w) == WREP_WRITERS_WELCOME
				  : w->up->leads(w);
}

/* Creates a replicated file through the Raft log. Returns as wrep_database_create().
 *
 * As with mkdir, the entry passes a pause that still waits for a transaction: that may be the caller's, or need the
 * directory which the kernel has locked for this call. A copier does not pass. */
static int create_by_log(struct wrep *w, const char *name, const struct wrep_new_file *as,
			 struct wrep_op *op)
{
	const bool may = is_entitled(w);
	const bool passes = !wrep_opens_as(as->flags, WREP_COPIER);

	if (may && op->request)
		op->request->waits_ms = WREP_WAITS_LONG; /* no placeholder is due */
	return wrep_database_create(w, name, as, may && wrep_delegating(w) && passes, op);
}

/* Does this open create its file through the Raft log, which decides who gets a new name? On a node that cannot write, a program
 * that may be SQLite gets an undecided local file instead (local/undecided.h), on which its busy timeout works. */
static bool is_created_by_log(struct wrep *w, int flags)
{
	/* With --follow-writer=off only O_EXCL waits long for an election, because its success is a claim. Any other copier waits in
	 * its write or close. */
	if (!w->config.follow_writer && wrep_opens_as(flags, WREP_COPIER) && !(flags & O_EXCL))
		return is_entitled(w);
	return !wrep_opens_as(flags, WREP_ANY_UPDATER) || is_entitled(w);
}

/* Creates a file that belongs to no existing database: a replicated one, or a local one that may be undecided. */
static int create_of_none(struct wrep *w, const char *name, const struct wrep_new_file *as,
			  struct wrep_op *op)
{
	const bool is_shared = wrep_undecided_name_is_replicated(w, name);
	bool arrives;
	int rc;

	if (!wrep_opens_as(as->flags, WREP_COPIER) &&
	    wrep_undecided_refuse_side_file(w, name, op->tid))
		return -EIO;
	rc = wrep_undecided_admit_wal(w, name, as->flags);
	if (!rc)
		rc = wrep_pair_admit_side(w, name, as->flags, op->tid);
	if (rc)
		return rc;
	if (is_shared && wrep_opens_as(as->flags, WREP_COPIER) && !wrep_writers_may_go_on(w) &&
	    !is_local(w, name))
		return -EROFS;
	if (is_shared && !is_local(w, name)) {
		if (is_created_by_log(w, as->flags))
			return create_by_log(w, name, as, op);
		if (wrep_wait_right(w, op, SQLITE_WAITS_MS))
			return WREP_AGAIN;
	}
	rc = wrep_local_create(w, name, WREP_LOCAL_ORDINARY, as, op);
	if (rc)
		return rc;
	arrives = is_shared && wrep_delegating(w) && is_arriving(w, name);
	if (wrep_file_kind(op->file) != WREP_LOCAL ||
	    (!arrives && wrep_name_resolve(w, name, NULL) == WREP_LOCAL))
		return 0;
	/* A database of that name has come meanwhile. */
	wrep_file_release(op->file, NULL, false);
	wrep_op_drop_file(op);
	wrep_local_yield(w, name, false);
	return arrives ? wrep_database_create(w, name, as, false, op)
		       : wrep_create(w, name, as, false, op);
}

/* May this be SQLite, which creates a side file of a database that is gone? It makes none without its database. */
static bool lacks_database(struct wrep *w, const char *name, int flags)
{
	enum wrep_kind kind;

	return wrep_names_kind(w->config.match, name, &kind, NULL) && kind != WREP_DB &&
	       kind != WREP_STRAY && wrep_side_opener_may_be_sqlite(w, name, flags);
}

/* Does a copier create a file that only has a side file's name? Beside an empty file, SQLite begins with a -journal, which some
 * programs' own VFS truncates, so that name also needs O_WRONLY. */
static bool is_namesake(struct wrep *w, const char *name, enum wrep_kind kind, int flags)
{
	return kind != WREP_DB && wrep_opens_as(flags, WREP_COPIER) &&
	       (kind != WREP_JOURNAL || (flags & O_ACCMODE) == O_WRONLY) &&
	       !wrep_name_is_reserved(w, name);
}

int wrep_create(struct wrep *w, const char *name, const struct wrep_new_file *as, bool internal,
		struct wrep_op *op)
{
	struct wrep_file *undecided = NULL;
	enum wrep_kind kind;
	struct wrep_db *db;
	int rc;

	if (!wrep_name_kind(w, name, &kind))
		return wrep_name_refusal(name);
	if (!internal && wrep_lost_bars_open(w, name, op->tid))
		return -EIO;
	if (!internal && wrep_opens_as(as->flags, WREP_COPIER) && wrep_leftover_remove(w, name, op))
		return WREP_AGAIN;
	rc = internal ? 0 : wrep_pair_before_create(w, name, as->flags, op);
	if (!rc && wrep_opens_as(as->flags, WREP_COPIER))
		rc = wrep_orphans_admit_name(w, name);
	if (rc)
		return rc;
	kind = wrep_name_resolve(w, name, &db);
	if (!db)
		undecided = wrep_undecided_beside(w, name, as->flags, op->tid);
	if (undecided) /* SQLite makes its side file, so it becomes a database first */
		rc = wrep_become(undecided, O_RDWR, op);
	else if (!db && lacks_database(w, name, as->flags))
		rc = wrep_undecided_refuse_side_file(w, name, op->tid) ? -EIO : -EPERM;
	else if (db ? is_namesake(w, name, kind, as->flags) : kind == WREP_DB)
		rc = create_by_log(w, name, as, op);
	else if (kind == WREP_SUPER)
		rc = wrep_super_create(w, db, name, as, op);
	else if (db)
		rc = create_in(db, &(struct creation){name, kind, as, internal}, op);
	else if (kind == WREP_LOCAL)
		rc = create_of_none(w, name, as, op);
	else
		rc = -ESTALE; /* its database has come meanwhile; the kernel looks again */
	wrep_file_unref(undecided);
	wrep_db_unref(db);
	return rc;
}

bool wrep_placeholder_suits(struct wrep *w, const char *name, int flags)
{
	enum wrep_kind kind;

	return wrep_opens_as(flags, WREP_ANY_UPDATER | WREP_APPENDER) &&
	       wrep_names_kind(w->config.match, name, &kind, NULL) && kind == WREP_DB;
}

int wrep_placeholder_create(struct wrep *w, const char *name, const struct wrep_new_file *as,
			    struct wrep_op *op)
{
	int rc = wrep_local_create(w, name, WREP_LOCAL_PLACEHOLDER, as, op);
	struct stat st;

	if (rc)
		return rc;
	if (is_arriving(w, name) && wrep_file_now(op->file) == op->file)
		rc = -ESTALE; /* the kernel looks the name up again */
	else
		rc = wrep_file_stat(op->file, &st);
	if (!rc && !wrep_is_shared_with(&st, as->uid, as->gid))
		rc = -EACCES; /* it is another user's placeholder */
	if (rc) {
		wrep_file_release(op->file, NULL, false);
		wrep_op_drop_file(op);
		return rc;
	}
	if (wrep_local_tell_once(op->file))
		wrep_logf(w, 'I',
			  "an application creates a database on a follower: the database is locked "
			  "until the cluster has created it name=%s",
			  name);
	return 0;
}
