/* The way of a request that walrepl may answer later.
 *
 * The handler puts its arguments into a record (pending.h) and names the request's kind. An attempt enters
 * (admission.h), hands the request to walrepl, and leaves. The thread that learns the outcome replies.
 *
 * An attempt that walrepl cannot complete now waits in walrepl's queue, which says when to make the next one (requests.h).
 * What the attempt has acquired stays until then, so that `reply` can use it after a wait that fails.
 *
 * The kernel holds the directory's lock meanwhile, and in a removal or rename the file's lock too. Nothing that the node
 * does to become the leader needs these locks: a leader whose own request is on its way through Raft is in the same
 * position, and its applier must apply all earlier entries. So the daemon opens files by number (daemon/host.c), and a
 * thread that waits for a file's lock only needs to know that the owner's request has arrived (settle.h). Other lookups
 * in that directory wait, as they do during a commit. A cached write keeps a page locked that the applier may have to
 * drop, so it is parked only under the rules of cache.c.
 */
#ifndef FUSEFS_CORE_REQUEST_H
#define FUSEFS_CORE_REQUEST_H

#include "core/pending.h"

/* ---- common replies ----------------------------------------------------------------------------- */

/* Answers that several operations give. */

/* Answers READ and GETATTR (of which the kernel makes one within a read behind the end that it knows).
 * SQLite takes EIO, ENXIO and ERANGE of a read for a damaged file system and reports SQLITE_CORRUPT (unixRead()
 * in its os_unix.c), and there are applications that remove the database then, on all nodes. Nothing that
 * ends a read here is cured by that, a bad sector of this node's disk included: they get EBADMSG instead,
 * a plain I/O error. */
void fsd_reply_read_err(fuse_req_t req, int rv);

/* The log line for a request that gets EPERM. It names the rule. */
void fsd_log_refusal(const char *what, const char *name);

/* ---- attempts ----------------------------------------------------------------------------------- */

struct fsd_request_kind {
	/* How an attempt enters. One that does so by itself then calls wrep_request_begin(), if it uses `op`. Any other
	 * one is answered with an error while the daemon ends, on a node
	 * that was removed from the cluster, and when requests are too many. */
	enum { FSD_ENTERS_TO_WRITE, FSD_ENTERS_TO_READ, FSD_ENTERS_ITSELF } enters;
	bool needs_inode; /* each attempt finds `inode`, or is answered with ESTALE */
	bool promises; /* its success says that the handle's writes are safe; of a write, only with O_DSYNC */
	/* Hand `op` to walrepl: 0, -errno, WREP_AGAIN or WREP_PENDING. A kind has one of the two. `path` is that of `name` in `parent`,
	 * and wrep_paths_hold() is in force. With `start_at`, `waits_ms` begins as WREP_WAITS_LONG. */
	int (*start)(struct fsd_pend *pend);
	int (*start_at)(struct fsd_pend *pend, const char *path);
	/* Comes first in each attempt, also in one that has to wait instead of starting. May be NULL. */
	void (*begins)(struct fsd_pend *pend);
	/* Answer with the final result, on any thread. NULL: the answer is nothing but an error, or none. Afterwards
	 * `inode` is released, and so is `handle` if the record still owns it. */
	void (*reply)(struct fsd_pend *pend, int result);
	/* Comes before any answer, also before that of a request which is not admitted. May be NULL. */
	void (*ends)(struct fsd_pend *pend);
};

/* Serve a request. `args` has the arguments and nothing else. [request threads] */
void fsd_request_begin(fuse_req_t req, const struct fsd_request_kind *kind,
		       const struct fsd_pend *args);
/* As fsd_request_begin(), with a record that the caller has made, whose reference it takes. */
void fsd_request_run(struct fsd_pend *pend, const struct fsd_request_kind *kind);

/* Ends an attempt of a request with `result`: the request waits, or is answered. It is the `done` of every attempt's op. */
void fsd_request_done(struct wrep_op *op, int result);

/* As wrep_file_check_name() with a wait, for the request's inode. */
int fsd_request_check_name(struct fsd_pend *pend);

#endif
