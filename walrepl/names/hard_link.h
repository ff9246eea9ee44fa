/* The applier moves or removes a hard link to a database.
 *
 * A connection that has come by that path would reach the side files of the next database there. So the database is revoked before
 * the path changes. Its opens wait for the applier while it has hard links, and a second revocation stops those whose lookup came
 * in between: the kernel looks them up again.
 *
 * Each function accepts NULL, and ignores what is no hard link. No lock held. [applier, but for the first]
 */
#ifndef WALREPL_NAMES_HARD_LINK_H
#define WALREPL_NAMES_HARD_LINK_H

#include "base/work.h"
#include "db/db.h"

/* Orders `work`, which changes `link`, with the commits of its file. A name never overtakes its data. */
void wrep_hard_link_order(struct wrep_db *link, struct wrep_work *work);
/* Must the job wait, because an undecided commit prevents the revocation? */
bool wrep_hard_link_is_busy(struct wrep_db *link);
/* Call these before and after a hard link's path changes, in one run of the job. They revoke connections that came by it. */
void wrep_hard_link_begin_move(struct wrep_db *link);
void wrep_hard_link_end_move(struct wrep_db *link, bool has_moved);

#endif
