/* A database is made: by an application that opens one, or since a file becomes one.
 *
 * The latter is an entry like any other CREATE, which the request waits for. When it has been carried out, the file is
 * that of the database (db/undecided.h), and the request is asked again, of that. Why it is correct:
 *
 *  - Nothing is ever in the file before: what decides is the first write, or comes before it. So the database begins
 *    as the log says, empty, and all that is written to it is captured.
 *  - Which node makes a database of some name is decided by the log alone, as ever. Of two that race one is told that
 *    there is one already, and its file has become that: SQLite finds what the other wrote, or a lock. Two processes of
 *    one node are the same case.
 *  - A request that is refused, or whose outcome is unknown, has written nothing, and is told so. If the entry commits
 *    later there is an empty database, as after a node that died between the entry and the first write, and as an
 *    application leaves that opens a database and writes nothing.
 */
#include "file/becoming.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "advice.h"
#include "apply/opening.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/directory.h"
#include "db/local.h"
#include "db/undecided.h"
#include "file/open.h"
#include "record/entry.h"
#include "sqlite/names.h"
#include "txn/precondition.h"
#include "txn/proposal.h"
#include "txn/waits.h"

/* Is there a directory where the database's side files are to be? (One of a database whose name a glob tells
 * cannot be called so.) */
static bool side_is_taken(struct wrep *w, const char *name)
{
	char side[WREP_FILE_NAME_SIZE];
	struct wrep_dir *dir = NULL;
	bool taken;

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL && !dir; kind++) {
		wrep_names_file(name, kind, side);
		wrep_dir_lookup(w, side, &dir);
	}
	taken = dir;
	wrep_dir_unref(dir);
	if (taken)
		wrep_logf(w, 'W',
			  "refused to create a database name=%s: a directory has the name of its "
			  "%s file",
			  name, strrchr(side, '-'));
	return taken;
}

int wrep_database_create(struct wrep *w, const char *name, const struct wrep_new_file *as,
			 bool begun, struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_CREATE};
	struct wrep_dir *dir;
	int rc;

	if (wrep_dir_lookup(w, name, &dir) == 0) {
		wrep_dir_unref(dir);
		return as->flags & O_EXCL ? -EEXIST : -EISDIR;
	}
	if (side_is_taken(w, name))
		return -EPERM;
	if (begun ? !wrep_writers_may_go_on(w) : !wrep_writers_may_begin(w))
		return -EROFS;
	op->file = NULL;
	op->state = WREP_OP_CREATE;
	snprintf(e.name, sizeof e.name, "%s", name);
	e.mode = as->mode & 07777;
	e.uid = as->uid;
	e.gid = as->gid;
	rc = wrep_assume_target(w, &e);
	return rc ? rc : wrep_propose(w, NULL, &e, as->flags, op);
}

/* The entry is on its way. */
struct becoming {
	struct wrep_op op; /* first */
	struct wrep_file *file; /* a reference */
	struct wrep_request *request;
};

static void finish(struct becoming *b, int result)
{
	wrep_local_end_creation(b->file);
	wrep_wait_wake(b->file->w, b->request, result);
	wrep_file_unref(b->file);
	free(b);
}

static void became(struct wrep_op *op, int result)
{
	struct becoming *b = (struct becoming *)op;
	const bool is_local = wrep_file_now(b->file) == b->file;

	/* Its directory was renamed or removed, or the open has met others. The next attempt sees what is left to do. */
	if (result == WREP_OUTDATED || result == WREP_AGAIN) {
		result = 0;
	} else if (!result) { /* an open, which nobody asked for */
		wrep_file_release(op->file, NULL, false);
		wrep_file_unref(op->file);
		result = is_local ? -ESTALE : 0;
	}
	if (result && is_local)
		wrep_local_refused(b->file);
	finish(b, result);
}

/* (The mount tells of a -journal that could not be made.) */
static int refuse_copy(struct wrep_file *f, const char *name, int rc)
{
	if (rc == -EROFS && wrep_local_tell_once(f))
		wrep_logf(f->w, 'W', "refused to create a database: %s name=%s",
			  wrep_why_no_writes(f->w), name);
	return rc;
}

int wrep_become(struct wrep_file *f, int flags, struct wrep_op *op)
{
	struct becoming *b = malloc(sizeof *b);
	const bool copies = wrep_opens_as_copier(flags);
	char name[WREP_PATH_MAX + 1];
	struct wrep_new_file as;
	struct stat st;
	int rc;

	if (!b)
		return -ENOMEM;
	*b = (struct becoming){{.done = became, .tid = op->tid, .in_vain = op->in_vain},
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
		return WREP_AGAIN; // NOLINT(clang-analyzer-unix.Malloc): became() frees it
	if (wrep_file_now(f) != f) { /* another request's entry has just converted it */
		finish(b, 0);
		return WREP_AGAIN;
	}
	wrep_local_end_creation(f);
	wrep_file_unref(f);
	free(b);
	return rc;
}
