/* Entries that are no transaction, from the request to its end. */
#ifndef WALREPL_TXN_PROPOSAL_H
#define WALREPL_TXN_PROPOSAL_H

#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "record/entry.h"

/* ---- preconditions ------------------------------------------------------------------------------ */

/* What a request about a name has assumed, written into its entry so that the Raft log decides it (state/state.c).
 *
 * A node resolves a name in its own files, which follow the log. Other entries may come between that moment and the
 * request's entry. If one of them has changed what the request assumed, every node refuses the entry, and the request
 * ends with WREP_OUTDATED.
 *
 * Call these functions under wrep_paths_hold() where the path came from a request, and with no other lock.
 */

/* `*id` gets the directory that `path` is in; 0 is the top. Returns 0, or WREP_OUTDATED if there is no such directory. */
int wrep_find_parent(struct wrep *w, const char *path, uint64_t *id);

/* Adds to the UNLINK, RMDIR or RENAME `e` the precondition that its file is still called `path`. Returns 0, or WREP_OUTDATED
 * if the directory of that path has just been removed. */
int wrep_assume_source(struct wrep *w, const char *path, struct wrep_entry *e);
/* Adds to the CREATE, MKDIR or RENAME `e` the precondition that `e->name` lies in the directory that has this path now. For
 * a RENAME, call wrep_assume_source() first. Returns as that does. */
int wrep_assume_target(struct wrep *w, struct wrep_entry *e);

/* Do all paths together stay within their limit if `from` becomes `to`? 0, -ENOSPC after a log line, or -ENOMEM. */
int wrep_admit_move(struct wrep *w, const char *from, const char *to);

/* ---- proposals ---------------------------------------------------------------------------------- */

void wrep_setattr_entry(uint64_t id, const struct wrep_attr *attr, struct wrep_entry *e);
/* Submit a SETATTR entry: as wrep_propose(). */
int wrep_propose_attr(struct wrep_db *db, const struct wrep_attr *attr, struct wrep_op *op);
/* Submit an entry of CREATE, UNLINK, SETATTR, MKDIR, RMDIR or RENAME; `op` is finished by the applier. `db`: which it is
 * about, or NULL: none that there is. O_EXCL in `open_flags` says that the call may serve as a lock, as any rename(2) may. */
int wrep_propose(struct wrep *w, struct wrep_db *db, const struct wrep_entry *e, int open_flags,
		 struct wrep_op *op);
/* Does a proposed entry wait for the Raft log? The kernel may keep a directory locked meanwhile. [any thread, any lock] */
bool wrep_proposals_are_pending(const struct wrep *w);
/* The request for an entry about a name or an attribute. deliver.c gets `request` back, and knows by the entry's type that it
 * heads this struct. */
struct wrep_proposal {
	struct rlog_request request; /* first */
	struct wrep *w;
	bool pins_target; /* the condition of a RENAME of a file stands for `op->target` */
	int open_flags;
	struct wrep_op *op;
};
/* End the request of a CREATE, UNLINK, SETATTR, MKDIR, RMDIR or RENAME; NULL: it was another node's. A refused one ends when
 * what the log had done to names before is done here. */
void wrep_proposal_finish(struct rlog_request *req, int result);
/* Moves the application's op from the request `req` to the applier's job `work`, which is awaited from now on. Frees `req`;
 * NULL: the entry was another node's. */
void wrep_proposal_take_op(struct rlog_request *req, struct wrep_work *work, int *open_flags);
/* Checks that the running `work`, which creates `name`, may report success. Returns 0, or -EIO after a log line if the name
 * may serve as a lock, and a job that lacks space or descriptors may hold back what the previous holder wrote. Waiting
 * instead would block the removal that frees space. */
int wrep_proposal_confirm_exclusive(struct wrep *w, const struct wrep_work *work, const char *name);
/* Has the running `work` a caller on this node, for whom that returns 0? The answer holds throughout one run. */
bool wrep_proposal_succeeds(struct wrep *w, const struct wrep_work *work);

#endif
