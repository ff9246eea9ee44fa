/* An application gives a file another name. db/links.h and local/links.h say what a hard link is. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include "base/io.h"
#include "base/report.h"
#include "db/links.h"
#include "db/naming.h"
#include "db/table.h"
#include "db/users.h"
#include "file/file.h"
#include "file/pair.h"
#include "file/special.h"
#include "fresh/in_use.h"
#include "links.h"
#include "local/links.h"
#include "local/local.h"
#include "local/orphan.h"
#include "local/undecided.h"
#include "names/names.h"
#include "scope.h"
#include "txn/proposal.h"
#include "txn/waits.h"

bool wrep_file_has_links(struct wrep_file *f)
{
	f = wrep_file_now(f);
	return (f->kind == WREP_DB || f->kind == WREP_WAL) && wrep_db_has_links(f->db);
}

static int refuse(struct wrep *w, const char *to, const char *why)
{
	wrep_logf(w, 'W', "refused link name=%s: %s", to, why);
	return -EPERM;
}

/* Is the file open, and has the thread tried to link it before? Unseen threads count as one, so a link by name can get ENOENT beside
 * a replacement. It can on a local disk too (vfs_link()). */
static bool repeats_by_descriptor(struct wrep_db *db, pid_t tid)
{
	LOCK_SCOPE(db->lock);

	if (!db->opens)
		return false;
	if (db->extra->linker.was_refused && db->extra->linker.tid == tid)
		return true;
	wrep_db_extra(db)->linker = (struct wrep_linker){tid, true};
	return false;
}

/* The error for a link to a removed file: -ESTALE if the kernel's next lookup can find a successor,
 * else -ENOENT. A link by descriptor cannot. */
static int refuse_removed(struct wrep_db *db, pid_t tid)
{
	struct wrep_db *successor = wrep_db_by_name(db->w, db->name);
	const bool is_final = !successor || (successor != db && repeats_by_descriptor(db, tid));

	wrep_db_unref(successor);
	return is_final ? -ENOENT : -ESTALE;
}

struct question {
	struct wrep_op op; /* first */
	struct wrep *w;
	struct wrep_request *request;
};

static void answered(struct wrep_op *op, int result)
{
	struct question *q = (struct question *)op;

	wrep_wait_wake(q->w, q->request, result);
	free(q);
}

/* Asks whether other nodes have the database open, because a second name would end their writes. WREP_AGAIN or -ENOMEM. */
static int ask_other_nodes(struct wrep_db *db, struct wrep_op *op)
{
	const uint64_t late_ms = wrep_wait_is_late(op) ? wrep_now_ms() : op->notes.late_ms;
	struct question *q = malloc(sizeof *q);
	int rc;

	if (!q)
		return -ENOMEM;
	*q = (struct question){{.done = answered}, db->w, wrep_wait_for_step(op)};
	op->notes.found_idle = true; /* a failure ends the request */
	rc = wrep_in_use_ask(db, WREP_QUESTION_OPEN, late_ms, &q->op);
	if (rc != WREP_PENDING)
		answered(&q->op, rc);
	return WREP_AGAIN; // NOLINT(clang-analyzer-unix.Malloc): answered() frees it
}

static int link_replicated(struct wrep_file *f, const char *to, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	struct wrep *w = db->w;
	struct wrep_entry e = {.type = WREP_ENTRY_CREATE, .link_to = db->id};
	int rc = wrep_pair_before_name(w, f, to, op);

	if (!rc)
		rc = wrep_name_admit(w, to, RENAME_NOREPLACE);
	if (rc)
		return rc == -EISDIR ? -EEXIST : rc;
	if (wrep_file_validity(f) == WREP_HANDLES_REVOKED)
		return -ESTALE;
	if (wrep_db_is_removed(db))
		return refuse_removed(db, op->tid);
	rc = wrep_writers_may_go_on(w) ? wrep_commit_data_first(db, NULL, op) : -EROFS;
	if (rc)
		return rc;
	if (wrep_users_keep(db))
		return wrep_wait_is_late(op)
			       ? refuse(w, to,
					"an application has the database open; close it first")
			       : wrep_wait_closed(op, db, 0);
	rc = wrep_orphans_admit_name(w, to);
	if (rc)
		return rc;
	if (wrep_file_is_database(f) && !op->notes.found_idle)
		return ask_other_nodes(db, op);
	op->notes.found_idle = false; /* a repeated request asks again */
	(void)snprintf(e.name, sizeof e.name, "%s", to);
	rc = wrep_assume_target(w, &e);
	return rc ? rc : wrep_propose(w, NULL, &e, O_EXCL, op);
}

static int link_local(struct wrep_file *f, const char *to, struct wrep_op *op)
{
	if (wrep_undecided_is_replicated(f)) /* the other nodes get it first */
		return wrep_become(f, O_RDWR, op);
	if (!wrep_local_is(f, WREP_LOCAL_ORDINARY))
		return refuse(f->w, to, "a side file has only one name; copy it instead");
	if (wrep_local_is_special(f))
		return wrep_special_link(f, to);
	/* SQLite may still make a database of an empty file, unless its name is always a local one. */
	if (!wrep_name_is_local(f->w, to) ||
	    (wrep_local_is_undecided(f) && !wrep_name_is_for_local(f->w, to)))
		return -EXDEV;
	return wrep_local_link(f, to);
}

int wrep_hard_link(struct wrep_file *f, const char *to, struct wrep_op *op)
{
	f = wrep_file_now(f);
	if (f->kind == WREP_LOCAL)
		return link_local(f, to, op);
	if (f->kind != WREP_DB)
		return refuse(f->db->w, to, "a side file has only one name; copy it instead");
	return link_replicated(f, to, op);
}
