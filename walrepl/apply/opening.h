/* An application opens a database. */
#ifndef WALREPL_APPLY_OPENING_H
#define WALREPL_APPLY_OPENING_H

#include "base/work.h"
#include "db/db.h"

enum { WREP_OP_OPEN, WREP_OP_CREATE }; /* wrep_op.state: does a failure own op->file? */

/* The creation `op` by the user `uid` has found a file, and goes on to open it. The kernel checks no permission after a
 * creation. So the open fails with -ESTALE, on which the kernel looks the name up and checks, unless that user owns the
 * file and its mode allows the open. */
void wrep_op_meets_file(struct wrep_op *op, uid_t uid);

/* The last steps of an open, on whatever thread: holds the database, and counts an application's, unless
 * it is refused. `op` tells who asks; NULL: `internal`. 0, as wrep_db_pin(), WREP_AGAIN or
 * -errno. db->lock held. */
int wrep_file_opened(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
	REQUIRES(f->db->lock);
void wrep_op_drop_file(struct wrep_op *op);

/* An open of `f`, or of whatever has the name of `db`: for wrep_open_push(), else to be dropped. */
struct wrep_work *wrep_open_new(struct wrep_db *db, struct wrep_file *f, int flags,
				struct wrep_op *op);
/* The applier is to serve it. From now on a signal to its caller ends it. No lock held. */
void wrep_open_push(struct wrep_work *work);
void wrep_opens_end(struct wrep *w); /* the node is closing: ends those that wait for the leader */

/* Tells the leader of the open, unless that is done. wrep_open_push() does so too, and holds the open back until the
 * leader has answered. No lock held. */
void wrep_open_announce(struct wrep_work *work);
/* The opens of file `id` that the leader has answered go on. No lock held. */
void wrep_opens_answered(struct wrep *w, uint64_t id);

#endif
