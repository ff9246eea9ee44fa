/* An application gives a file another name, or takes one of several away. db/links.h says what a hard link is.
 *
 * The Raft log never removes a file that has a hard link (state/state.c). So the first name goes in other ways:
 *
 *  - To remove it, the file is renamed over one of its hard links.
 *  - Before a rename replaces it, the file exchanges names with one of its hard links, which no application can see.
 *
 * A request that has not known of a hard link is refused by the log, and repeated.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include "base/report.h"
#include "db/links.h"
#include "db/table.h"
#include "db/users.h"
#include "file/file.h"
#include "links.h"
#include "local/local.h"
#include "local/orphan.h"
#include "names/names.h"
#include "txn/proposal.h"
#include "txn/waits.h"

bool wrep_file_has_links(struct wrep_file *f)
{
	f = wrep_file_now(f);
	return f->kind == WREP_DB && wrep_db_has_links(f->db);
}

/* ---- a new name -------------------------------------------------------------------------------- */

static int refuse(struct wrep *w, const char *to, const char *why)
{
	wrep_logf(w, 'W', "refused link name=%s: %s", to, why);
	return -EPERM;
}

/* On ESTALE the kernel looks the source up again. */
static int refuse_removed(struct wrep_db *db)
{
	struct wrep_db *successor = wrep_db_by_name(db->w, db->name);
	const int rc = successor ? -ESTALE : -ENOENT;

	wrep_db_unref(successor);
	return rc;
}

static int link_replicated(struct wrep_file *f, const char *to, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	struct wrep *w = db->w;
	struct wrep_entry e = {.type = WREP_ENTRY_CREATE, .link_to = db->id};
	int rc = wrep_name_admit(w, to, RENAME_NOREPLACE);

	if (rc)
		return rc == -EISDIR ? -EEXIST : rc;
	if (wrep_file_validity(f) == WREP_HANDLES_REVOKED)
		return -ESTALE;
	if (wrep_db_is_removed(db))
		return refuse_removed(db);
	rc = wrep_writers_may_go_on(w) ? wrep_commit_data_first(db, NULL, op) : -EROFS;
	if (rc)
		return rc;
	if (wrep_users_keep(db))
		return wrep_wait_is_late(op)
			       ? refuse(w, to, "an application has the database open; close it first")
			       : wrep_wait_closed(op, db, 0);
	if (wrep_orphans_wait(w, to))
		return refuse(w, to, "a side file was copied there; copy its database too");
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
	return -EXDEV;
}

int wrep_hard_link(struct wrep_file *f, const char *to, struct wrep_op *op)
{
	static atomic_flag told = ATOMIC_FLAG_INIT; /* git tries one for each object */
	struct wrep *w;

	f = wrep_file_now(f);
	w = f->kind == WREP_LOCAL ? f->w : f->db->w;
	if (rlog_format_needed(w->log) < RLOG_FORMAT_NAMES)
		return atomic_flag_test_and_set(&told)
			       ? -EPERM
			       : refuse(w, to,
					"the mount has no hard links below format level 8; upgrade "
					"all nodes, or copy the file (logged once)");
	if (f->kind == WREP_LOCAL)
		return link_local(f, to, op);
	if (f->kind != WREP_DB)
		return refuse(w, to, "a side file has only one name; copy it instead");
	return link_replicated(f, to, op);
}

/* ---- one name less ----------------------------------------------------------------------------- */

uint64_t wrep_name_id(struct wrep_db *db, const char *name)
{
	struct wrep_db *record = wrep_db_has_links(db) ? wrep_db_record(db->w, name) : NULL;
	const uint64_t id = record && wrep_links_follow(record) == db ? record->id : db->id;

	wrep_db_unref(record);
	return id;
}

int wrep_name_remove(struct wrep_db *db, const char *name, struct wrep_entry *e, struct wrep_op *op)
{
	uint64_t heir;
	int rc = 0;

	e->db_id = wrep_name_id(db, name);
	heir = e->db_id == db->id ? wrep_links_newest(db, e->name) : 0;
	op->target = (struct wrep_pinned_name){.is_set = heir, .id = heir};
	if (heir) {
		e->type = WREP_ENTRY_RENAME;
		e->precondition.version_below = 0;
		rc = wrep_assume_target(db->w, e);
	}
	return rc ? rc : wrep_propose(db->w, db, e, 0, op);
}
