/* See doubt.h. */
#include "names/doubt.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/writers.h"
#include "db/table.h"
#include "txn/precondition.h"
#include "txn/proposal.h"
#include "txn/waits.h"

struct probe {
	struct wrep_op op;  /* first */
	struct wrep_db *db; /* a reference */
	struct wrep_request *request;
};

static void decided(struct wrep_op *op, int result)
{
	struct probe *p = (struct probe *)op;

	/* WREP_OUTDATED: the entry was committed, and found no file. */
	if (!result || result == WREP_OUTDATED)
		wrep_proposal_renames_decided(p->db);
	wrep_wait_wake(p->db->w, p->request, result);
	wrep_db_unref(p->db);
	free(p);
}

int wrep_name_confirm(struct wrep_db *db, const char *name, struct wrep_op *op)
{
	struct probe *p;
	bool is_renamed, is_in_doubt;
	int rc;

	if (wrep_has_preconditions(db->w))
		return 0;
	pthread_mutex_lock(&db->lock);
	is_renamed = strcmp(db->name, name) != 0;
	is_in_doubt = db->names.rename_is_unknown || db->names.renames_pending;
	pthread_mutex_unlock(&db->lock);
	if (is_renamed || !is_in_doubt)
		return is_renamed ? -ENOENT : 0;
	if (!wrep_writers_may_go_on(db->w))
		return -EROFS;
	p = malloc(sizeof *p);
	if (!p)
		return -ENOMEM;
	*p = (struct probe){{.done = decided, .in_vain = op->in_vain},
			    wrep_db_ref(db),
			    wrep_wait_for_step(op)};
	rc = wrep_propose_attr(db, &(struct wrep_attr){0}, &p->op);
	if (rc == WREP_PENDING)
		return WREP_AGAIN; // NOLINT(clang-analyzer-unix.Malloc): decided() frees it
	wrep_db_unref(db);
	free(p);
	return rc;
}
