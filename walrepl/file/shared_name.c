/* A replicated file loses one of several names. db/links.h says what a hard link is.
 *
 * The Raft log never removes a file that has a hard link (state/state.c). So the first name goes in other ways:
 *
 *  - To remove it, the file is renamed over one of its hard links.
 *  - Before a rename replaces it, the file exchanges names with one of its hard links, which no application can see.
 *
 * A request that has not known of a hard link is refused by the log, and repeated.
 */
#include <errno.h>
#include <stdlib.h>
#include "db/links.h"
#include "db/table.h"
#include "file/file.h"
#include "txn/proposal.h"
#include "txn/waits.h"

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
		rc = wrep_assume_target(db->w, e);
	}
	return rc ? rc : wrep_propose(db->w, db, e, 0, op);
}

struct exchange {
	struct wrep_op op; /* first */
	struct wrep *w;
	struct wrep_request *request;
};

static void exchanged(struct wrep_op *op, int result)
{
	struct exchange *x = (struct exchange *)op;

	wrep_wait_wake(x->w, x->request, result == WREP_OUTDATED ? 0 : result);
	free(x);
}

/* Exchanges the file's name with its newest hard link's. The entry names both by ID, so it can exchange nothing else. */
static int exchange_with_link(struct wrep_db *db, const char *name, struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_RENAME, .db_id = db->id, .exchanges = true};
	struct exchange *x;
	int rc;

	e.condition =
		(struct wrep_rename_condition){true, wrep_links_newest(db, e.name), INT64_MAX};
	if (!e.condition.id)
		return 0;
	rc = wrep_writers_may_go_on(db->w) ? wrep_assume_source(db->w, name, &e) : -EROFS;
	if (!rc)
		rc = wrep_assume_target(db->w, &e);
	x = rc ? NULL : malloc(sizeof *x);
	if (!x)
		return rc ? rc : -ENOMEM;
	*x = (struct exchange){{.done = exchanged, .in_vain = op->in_vain},
			       db->w,
			       wrep_wait_for_step(op)};
	rc = wrep_propose(db->w, db, &e, 0, &x->op);
	if (rc != WREP_PENDING)
		exchanged(&x->op, rc);
	return WREP_AGAIN; // NOLINT(clang-analyzer-unix.Malloc): exchanged() frees it
}

int wrep_name_vacate(struct wrep *w, const char *from, const char *to, struct wrep_op *op)
{
	struct wrep_db *db = wrep_db_record(w, to);
	const bool is_shared = db && wrep_db_has_links(db);
	struct wrep_db *source = is_shared ? wrep_db_by_name(w, from) : NULL;
	int rc = 0;

	if (is_shared && source != db)
		rc = exchange_with_link(db, to, op);
	wrep_db_unref(source);
	wrep_db_unref(db);
	return rc;
}
