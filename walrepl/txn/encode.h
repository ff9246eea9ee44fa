/* Encodes a transaction as Raft entries: PAGES entries ("parts") if it is large, and then its COMMIT.
 *
 * Page images are read from the -wal or the overlay straight into an entry, when commit.c or group.c
 * is about to submit it. record/entry.h has the format. */
#ifndef WALREPL_TXN_ENCODE_H
#define WALREPL_TXN_ENCODE_H

#include "record/entry.h"
#include "txn/commit.h"

/* Sets `c->sending.parts` from what is still to be sent. */
void wrep_commit_count_parts(struct wrep_commit *c);
/* Encodes the next PAGES entry into a request for the caller to submit. 0 or -errno. */
int wrep_commit_encode_part(struct wrep_commit *c, struct rlog_request **out) REQUIRES(c->db->lock);
/* Fills in the fields of the COMMIT entry of `c`, but not its images. */
void wrep_commit_describe(const struct wrep_commit *c, struct wrep_entry *e) REQUIRES(c->db->lock);
/* Adds the images to the COMMIT `e` of a member of a group. It fails if the commit was given up, and
 * rules that out afterwards. 0 or -errno. */
int wrep_commit_fill(struct wrep_commit *c, struct wrep_entry *e) REQUIRES(c->db->lock);
/* Encodes the COMMIT entry into `c->request`, once all parts are delivered. 0 or -errno. */
int wrep_commit_encode(struct wrep_commit *c, struct rlog_request **out) REQUIRES(c->db->lock);

#endif
