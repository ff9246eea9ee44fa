/* The PAGES entries and the COMMIT of a transaction. The database's lock is held in all of these functions. */
#ifndef WALREPL_TXN_COMMIT_ENTRIES_H
#define WALREPL_TXN_COMMIT_ENTRIES_H

#include "record/entry.h"
#include "txn/commit_state.h"

/* Sets `c->parts` from what is still to be sent. */
void wrep_commit_count_parts(struct wrep_commit *c);
/* Encode the next part, or the COMMIT, into a request for the caller to submit. The request of a COMMIT is `c->request`,
 * and lacks `done`. Both return 0 or -errno. */
int wrep_commit_encode_part(struct wrep_commit *c, struct rlog_request **out) REQUIRES(c->db->lock);
int wrep_commit_encode(struct wrep_commit *c, struct rlog_request **out) REQUIRES(c->db->lock);
/* The COMMIT of a member whose parts are delivered, and then its images, in the place that was made. The
 * latter from now on cannot be given up any more; -errno when it has been. db->lock held. */
void wrep_commit_describe(const struct wrep_commit *c, struct wrep_entry *e);
int wrep_commit_fill(struct wrep_commit *c, struct wrep_entry *e) REQUIRES(c->db->lock);

#endif
