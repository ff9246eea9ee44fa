/* See doubt.h. */
#include "names/doubt.h"

#include <errno.h>
#include <string.h>
#include "base/writers.h"
#include "txn/precondition.h"
#include "txn/proposal.h"

static void decided(struct wrep_op *wake, int result)
{
	struct wrep_postponed *r = (struct wrep_postponed *)wake;

	/* WREP_OUTDATED: the entry was committed, and found no file. */
	if (!result || result == WREP_OUTDATED)
		wrep_proposal_renames_decided(r->db);
	wrep_postponed_resume(r, result);
}

int wrep_name_confirm(const char *name, const struct wrep_postponed *then)
{
	struct wrep_db *db = then->db;
	struct wrep_postponed *r;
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
	r = wrep_postponed_copy(then);
	if (!r)
		return -ENOMEM;
	r->wake = (struct wrep_op){.done = decided, .in_vain = then->op->in_vain};
	rc = wrep_propose_attr(db, &(struct wrep_attr){0}, &r->wake);
	if (rc != WREP_PENDING)
		wrep_postponed_free(r);
	return rc;
}
