/* The applier's thread. All functions of the applier are called by its thread, without a lock held, except where it
 * says otherwise.
 */
#ifndef WALREPL_APPLY_APPLIER_H
#define WALREPL_APPLY_APPLIER_H

#include "base/work.h"
#include "db/db.h"

#define WREP_FULL_RETRY_MS 250 /* between attempts at a full disk, or for want of descriptors */

/* With its witness. 0 or -ENOMEM; wrep_applier_free() follows in either case. */
int wrep_applier_new(struct wrep *w);
void wrep_applier_free(struct wrep *w);
bool wrep_applier_runs(const struct wrep *w); /* from the start to the stop */
int wrep_applier_start(struct wrep *w);
void wrep_applier_stop(struct wrep *w); /* the queue is closed */
void wrep_applier_end_rest(
	struct wrep *w); /* and once nobody pushes any more: what has come since */

/* `work`, which runs, found no space or no descriptor (`rc`): it is put off until another attempt is worth it. `logged`: when
 * a full disk was last told of. Applier only. */
void wrep_put_off_for_space(struct wrep *w, struct wrep_work *work, const char *name, int rc,
			    uint64_t *logged);
/* Has a call failed for lack of space, whose committed entry may not be applied yet? [any thread, no lock] */
bool wrep_applier_owes_failed_call(struct wrep *w);

#endif
