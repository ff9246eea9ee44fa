/* See namesake.h. */
#include "file/namesake.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include "base/phase.h"
#include "base/report.h"
#include "closes.h"
#include "db/announce.h"
#include "db/files.h"
#include "db/links.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "db/previous.h"
#include "db/table.h"
#include "file/file.h"
#include "local/local.h"
#include "local/orphan.h"
#include "pages/playback.h"
#include "scope.h"
#include "sqlite/names.h"
#include "txn/proposal.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"
#include "whole.h"

#define STALLED_S 2 /* an open file that is not written for so long is no longer waited for */

/* ---- one file ---------------------------------------------------------------------------------- */

struct conversion {
	struct wrep_op op;	      /* first */
	struct wrep_db *db;	      /* a reference */
	struct wrep_file *orphan;     /* a reference, or NULL */
	struct wrep_request *request; /* is repeated afterwards, unless there is ... */
	struct wrep_op *rename;	      /* ... this, which ends */
	struct wrep_entry unlink;
	bool keeps_source;
};

static bool is_in_use(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->opens || db->txn.kind || db->pending || !wrep_db_is_current(db);
}

static bool makes_progress(struct wrep_db *db)
{
	struct timespec now;
	LOCK_SCOPE(db->lock);

	clock_gettime(CLOCK_REALTIME, &now);
	return db->pending ||
	       (db->txn.kind && llabs(now.tv_sec - db->writing->mtime.tv_sec) <= STALLED_S);
}

static int wait_unused(struct wrep_db *db, struct wrep_op *op)
{
	if (makes_progress(db))
		op->notes.late_ms = 0;
	if (!wrep_wait_is_late(op))
		return wrep_wait_closed(op, db, 0);
	wrep_logf(db->w, 'W',
		  "a file that is still open cannot join its database: copy one after the other "
		  "name=%s",
		  db->name);
	return -EBUSY;
}

/* A new descriptor of its content, which is of `*version`. -EPERM: no side file has such content; -errno. */
static int open_content(struct wrep_db *db, uint64_t *version)
{
	uint8_t head[WREP_MAGIC_BYTES] = {0};
	LOCK_SCOPE(db->lock);
	const struct wrep_file *f = db->files[WREP_DB];
	enum wrep_content content;
	int rc = db->link || wrep_db_has_links(db) || !f ? -EPERM : wrep_db_pin(db, false);

	if (rc)
		return rc;
	*version = db->local.version;
	rc = (int)rlog_read_some(f->fd, head, sizeof head, 0);
	content = wrep_first_bytes(head, sizeof head, 0);
	if (rc >= 0 && content != WREP_CONTENT_SIDE_FILE && content != WREP_CONTENT_ZEROS)
		rc = -EPERM;
	if (rc >= 0) {
		rc = fcntl(f->fd, F_DUPFD_CLOEXEC, 0);
		rc = rc < 0 ? -errno : rc;
	}
	wrep_db_unpin(db);
	return rc;
}

/* After -EIO the regular file may be gone, so the orphaned one stays. */
static void end(struct conversion *c, int result)
{
	if (c->orphan && result && result != -EIO)
		wrep_local_unlink(c->orphan, NULL);
	wrep_file_unref(c->orphan);
	wrep_db_unref(c->db);
	free(c);
}

/* Copies `db` to the orphaned side file `to`, and prepares the UNLINK of exactly that content. 0 or -errno. */
static int begin(struct wrep_db *db, const char *to, const struct wrep_op *op,
		 struct conversion **out)
{
	uint64_t version = 0;
	AUTO_CLOSE const int fd = open_content(db, &version);
	struct conversion *c;
	int rc;

	if (fd < 0)
		return fd;
	if (!wrep_writers_may_go_on(db->w))
		return -EROFS;
	c = calloc(1, sizeof *c);
	if (!c)
		return -ENOMEM;
	c->op = (struct wrep_op){.tid = op->tid, .in_vain = op->in_vain, .hasty = true};
	c->db = wrep_db_ref(db);
	c->unlink.type = WREP_ENTRY_UNLINK;
	c->unlink.db_id = db->id;
	c->unlink.precondition.version_below = version + 1;
	rc = wrep_assume_source(db->w, db->name, &c->unlink);
	if (!rc)
		rc = wrep_orphan_admit_content(db->w, to, fd);
	if (!rc)
		rc = wrep_orphan_copy(db->w, to, fd, &c->orphan);
	if (rc)
		end(c, rc);
	else
		*out = c;
	return rc;
}

static void removed(struct wrep_op *op, int result)
{
	struct conversion *c = (struct conversion *)op;
	struct wrep_request *request = c->request;
	struct wrep_op *rename = c->rename;
	char name[WREP_PATH_MAX + 1];
	struct wrep *w = c->db->w;

	if (!result)
		wrep_announce_name(w, wrep_local_name(c->orphan, name) ? name : c->db->name);
	end(c, result);
	if (rename) /* it may have been played, so it is not repeated */
		rename->done(rename, result ? -EIO : 0);
	else
		wrep_wait_wake(w, request, result == WREP_OUTDATED ? 0 : result);
}

static void remove_regular(struct conversion *c)
{
	int rc;

	/* The kernel may keep the name. The file must not linger, or an SQLite could open it and commit into it. */
	pthread_mutex_lock(&c->db->lock);
	c->db->names.was_database = true;
	pthread_mutex_unlock(&c->db->lock);
	c->op.done = removed;
	rc = wrep_propose(c->db->w, c->db, &c->unlink, 0, &c->op);
	if (rc != WREP_PENDING)
		removed(&c->op, rc);
}

/* WREP_AGAIN or -errno. */
static int convert(struct wrep_db *db, struct wrep_op *op)
{
	struct conversion *c = NULL;
	const int rc = is_in_use(db) ? wait_unused(db, op) : begin(db, db->name, op, &c);

	if (!c)
		return rc;
	/* SQLite makes its own. */
	if (op->handle && wrep_opens_as_sqlite(op->handle->flags) &&
	    wrep_orphan_is_played(c->orphan))
		wrep_local_unlink(c->orphan, NULL);
	c->request = wrep_wait_for_step(op);
	remove_regular(c);
	return WREP_AGAIN;
}

/* ---- the database comes to its side files ------------------------------------------------------ */

struct neighbors {
	struct wrep_db *first; /* a reference, or NULL */
	bool is_barred;	       /* one is no side file */
	bool is_in_use;
	bool has_transaction;
};

static struct neighbors look_beside(struct wrep *w, const char *base)
{
	char name[WREP_FILE_NAME_SIZE];
	struct neighbors all = {0};
	uint64_t version;

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL; kind++) {
		wrep_names_file(base, kind, name);
		struct wrep_db *db = wrep_db_by_name(w, name);

		if (!db && !(wrep_is_namesake(w, name) && wrep_has_namesakes(w)))
			continue;
		AUTO_CLOSE const int fd = db ? open_content(db, &version) : -EPERM;

		if (fd == -EPERM)
			wrep_logf(w, 'W',
				  "a file cannot be a database while another file has the name of "
				  "its side file: rename that file name=%s",
				  name);
		all.is_barred |= fd == -EPERM;
		all.is_in_use |= db && is_in_use(db);
		all.has_transaction |=
			fd >= 0 && (wrep_playback_wal_holds(fd) || wrep_playback_journal_holds(fd));
		if (all.first)
			wrep_db_unref(db);
		else
			all.first = db;
	}
	return all;
}

/* `is_last`: the commit follows, so a file that is still being copied is waited for. */
static int convert_beside(struct wrep_db *db, bool is_last, struct wrep_op *op)
{
	const struct neighbors all = look_beside(db->w, db->name);
	const bool is_due = all.first && !all.is_barred && (is_last || !all.is_in_use);
	const int rc = is_due && !wrep_db_is_removed(db) ? convert(all.first, op) : 0;

	wrep_db_unref(all.first);
	return rc;
}

int wrep_namesakes_before_write(const struct wrep_write *w)
{
	struct wrep_db *db = w->file->db;

	if (w->off || !wrep_any_side_is_taken(db->w, db->name) ||
	    wrep_first_bytes(w->bytes, w->len, 0) != WREP_CONTENT_DATABASE)
		return 0;
	return convert_beside(db, wrep_opens_as_sqlite(w->op->handle->flags), w->op);
}

static bool is_becoming_database(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return !db->pending && wrep_unjournaled_is_whole(db);
}

int wrep_namesakes_before_commit(struct wrep_db *db, struct wrep_op *op)
{
	if (!wrep_any_side_is_taken(db->w, db->name) || !wrep_handle_may_write(op->handle) ||
	    !is_becoming_database(db))
		return 0;
	return convert_beside(db, true, op);
}

int wrep_namesakes_before_rename(struct wrep_db *db, const char *to, struct wrep_op *op)
{
	bool is_database, is_copy;
	struct neighbors all;
	int rc = 0;

	if (!wrep_any_side_is_taken(db->w, to))
		return 0;
	pthread_mutex_lock(&db->lock);
	is_database = wrep_db_holds_database(db);
	is_copy = wrep_copy_is_recent(db, 0);
	pthread_mutex_unlock(&db->lock);
	if (!is_database)
		return 0;
	all = look_beside(db->w, to);
	if (all.is_barred) {
		rc = -EPERM;
	} else if (all.has_transaction && !is_copy) {
		wrep_logf(db->w, 'W',
			  "refused rename name=%s to=%s: a side file there may hold transactions "
			  "of another database; copy its database, or move it aside",
			  db->name, to);
		rc = -EBUSY;
	} else if (all.first) {
		rc = convert(all.first, op);
	}
	wrep_db_unref(all.first);
	return rc;
}

static bool is_open_and_empty(struct wrep *w, const char *name)
{
	struct wrep_db *db = wrep_db_by_name(w, name);
	bool is = false;

	if (db) {
		LOCK_SCOPE(db->lock);
		is = db->opens && !db->state.sum.page_count && !wrep_db_is_plain(db);
	}
	wrep_db_unref(db);
	return is;
}

/* SQLite removes the side files of a new database, but takes an empty one for absent, and then opens it. */
int wrep_namesakes_before_open(struct wrep_file *f, int flags, struct wrep_op *op)
{
	struct wrep *w = f->db->w;
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	int rc;

	if ((flags & O_ACCMODE) != O_RDWR || wrep_opens_as_copier(flags) ||
	    !wrep_is_namesake(w, f->name) || !wrep_names_split(f->name, &kind, base))
		return 0;
	if (kind == WREP_WAL && wrep_previous_is_open(w, base)) {
		wrep_logf(w, 'W',
			  "refused the -wal to a program whose database was replaced: it must "
			  "reopen the database database=%s",
			  base);
		return -EISDIR; /* after any other error SQLite tries to open it for reading */
	}
	if (kind != WREP_JOURNAL || !wrep_opens_as_sqlite(flags) || wrep_db_is_removed(f->db) ||
	    !is_open_and_empty(w, base))
		return 0;
	rc = convert(f->db, op);
	return rc == -EPERM ? 0 : rc;
}

/* ---- a side file comes to its database --------------------------------------------------------- */

static void paired(struct wrep_op *op, int result)
{
	struct conversion *c = (struct conversion *)op;
	struct wrep_op *rename = c->rename;

	if (!result && !c->keeps_source) {
		remove_regular(c);
		return;
	}
	end(c, result);
	rename->done(rename, result);
}

static int make_side_file(struct wrep_db *db, const char *to, unsigned flags, bool keeps_source,
			  struct wrep_op *op)
{
	const enum wrep_kind kind = wrep_name_resolve(db->w, to, NULL);
	struct wrep_file *target = NULL;
	struct conversion *c = NULL;
	int rc;

	if (kind < WREP_WAL || kind > WREP_JOURNAL || !wrep_has_namesakes(db->w))
		return -EPERM;
	if ((flags & RENAME_NOREPLACE) && !wrep_lookup(db->w, to, &target)) {
		wrep_file_unref(target);
		return -EEXIST;
	}
	rc = wrep_orphan_admit_name(db->w, to, op);
	if (!rc)
		rc = is_in_use(db) ? wait_unused(db, op) : begin(db, to, op, &c);
	if (!c)
		return rc;
	c->rename = op;
	c->keeps_source = keeps_source;
	c->op.done = paired;
	rc = wrep_orphan_renamed(db->w, to, &c->op);
	if (rc < 0) {
		end(c, rc);
		return rc;
	}
	if (!rc)
		paired(&c->op, 0);
	return WREP_PENDING;
}

int wrep_rename_to_side_file(struct wrep_db *db, const char *to, unsigned flags, struct wrep_op *op)
{
	return make_side_file(db, to, flags, false, op);
}

int wrep_link_to_side_file(struct wrep_db *db, const char *to, struct wrep_op *op)
{
	return make_side_file(db, to, RENAME_NOREPLACE, true, op);
}
