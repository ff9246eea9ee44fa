/* Opens and lookups that wait for the node to catch up: after its start, and for a fresh read. */
#ifndef FUSEFS_CORE_CATCH_UP_H
#define FUSEFS_CORE_CATCH_UP_H

#include "base/contact.h"
#include "core/request.h"
#include "mount/mount.h"

/* ---- after the start ---------------------------------------------------------------------------- */

struct fsd_catch_up;
struct fsd_pend;

/* Creates the state of the requests that wait for the node to catch up. NULL: out of memory. */
struct fsd_catch_up *fsd_catch_up_new(void);

/* Parks a lookup or listing until the node has caught up. `is_known`: an earlier answer exists.
 * Returns as wrep_wait_ready(). */
int fsd_catch_up_wait(struct fsd_pend *pend, bool is_known);
/* Logs a time-out of an open or lookup, and notes a failure of the node. `path` is that of the file, or NULL. */
void fsd_catch_up_report(const struct fsd_pend *pend, const char *path, int result);

#define FSD_OPENS_REASON_SIZE (FSD_ADVICE_SIZE + 32)

/* Why this node cannot answer what it does not know, and what to do. Returns `out`; or NULL, with `out` empty, if the node has
 * caught up. */
const char *fsd_opens_reason(struct fsd *fs, char out[FSD_OPENS_REASON_SIZE]);

/* Does an open that fails with this positive errno point to a fault of the node, rather than of one file or caller? */
bool fsd_opens_is_node_fault(int error);
/* Has an open of a database or side file met a fault of the node since the last call? Then `name`
 * gets the path of the latest such database, relative to the mount. [any thread] */
bool fsd_opens_take_failure(struct fsd *fs, char name[WREP_PATH_MAX + 1]);

/* ---- fresh reads -------------------------------------------------------------------------------- */

/* Requests that catch up with the cluster before they begin (reads.h).
 *
 * The wait is bounded, and its outcome does not matter: a node that cannot catch up serves what it has.
 */

/* Notes that thread `tid` has caught up in a lookup that has found the inode `ino`. [any thread] */
void fsd_fresh_looked_up(pid_t tid, uint64_t ino);

/* As fsd_request_begin(), for a request that reads names. `args->new_name` is the path that it looks up, or NULL.
 * [any thread] */
void fsd_fresh_names(fuse_req_t req, const struct fsd_request_kind *kind,
		     const struct fsd_pend *args);
/* As fsd_request_begin(), but first catches up for a request that reads the file `args->ino`. [request threads] */
void fsd_fresh_open(fuse_req_t req, const struct fsd_request_kind *kind,
		    const struct fsd_pend *args);

/* Does nothing, and returns 0. It is the `start` of a kind of request that has nothing to wait for once it has caught up. */
int fsd_fresh_start(struct fsd_pend *pend);

/* Serves the queue fs->caught_up. */
void fsd_fresh_resume(struct fsd_pend *pend);

#endif
