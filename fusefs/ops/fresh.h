/* Requests that catch up with the cluster before they begin (reads.h).
 *
 * The wait is bounded, and its outcome does not matter: a node that cannot catch up serves what it has.
 */
#ifndef FUSEFS_FRESH_H
#define FUSEFS_FRESH_H

#include "ops/request.h"

/* Thread `tid` has caught up in a lookup that has found the inode `ino`. [any thread] */
void fsd_fresh_looked_up(pid_t tid, uint64_t ino);

/* As fsd_request_begin(), for a request that reads names. `args->new_name` is the path that it looks up, or NULL.
 * [any thread] */
void fsd_fresh_names(fuse_req_t req, const struct fsd_request_kind *kind,
		     const struct fsd_pend *args);
/* The same for an open of `args->ino`. [request threads] */
void fsd_fresh_open(fuse_req_t req, const struct fsd_request_kind *kind,
		    const struct fsd_pend *args);

/* The `start` of a kind that has nothing to wait for once it has caught up. */
int fsd_fresh_start(struct fsd_pend *pend);

/* Serves the queue fs->caught_up. */
void fsd_fresh_resume(struct fsd_pend *pend);

#endif
