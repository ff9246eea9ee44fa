/* The mender: a thread that repairs damaged and missing files in place, while the node serves all others.
 *
 * A damaged file refuses reads, but still follows the Raft log (apply/salvage.h). The mender compares each page with its hash, and
 * asks all members for those that differ. It writes only a page that has the right hash. So any copy can help, even an old or
 * damaged one, and no answer can destroy a good page. Lost hashes come from the file itself or from a member, and count only if
 * they add up to the file's checksum.
 *
 * One bad page must not stop a large file for long. So the pages around it, the *spot*, come first, and the file serves while
 * the others are compared.
 *
 * A round takes the databases first, then the other files. A file that a call waits for comes next at any time. It also
 * interrupts the repair of a larger regular file, unless that has interrupted another.
 *
 * After a failed attempt the file is *unrepaired*, and the status shows the obstacle (enum wrep_repair_state). "No node has a
 * copy" needs the word of each member. The mender tries again until the file is whole or removed. A leader hands over if the
 * obstacle to a database's repair is its own.
 */
#ifndef WALREPL_REPAIR_MENDER_H
#define WALREPL_REPAIR_MENDER_H

#include "base/wrep.h"

/* Takes the file out of service, and begins its repair. `reason` NULL: wrep_damagef() has reported the damage. `db` NULL: all
 * files need a snapshot transfer. No lock held. [any thread] */
void wrep_damage_found(struct wrep *w, const char *reason, struct wrep_db *db);

/* Makes the damaged file the next one that the mender takes. It remembers one file, so a waiting call repeats this. [any thread] */
void wrep_mend_first(struct wrep_db *db);

int wrep_mender_start(struct wrep *w); /* 0 or -errno */
void wrep_mender_stop(struct wrep *w); /* the node is closing */

#endif
