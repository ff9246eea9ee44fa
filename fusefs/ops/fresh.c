/* See fresh.h.
 *
 * The kernel looks a regular file's name up at every use, so an open by a path has just caught up. An open through a
 * bind mount or /proc/PID/fd has not. A table of each thread's last lookup tells the two apart.
 */
#include "ops/fresh.h"

#include <errno.h>
#include <stdatomic.h>
#include "ops/admission.h"
#include "ops/errands.h"
#include "ops/inode.h"
#include "reads.h"

/* Threads that share a slot only catch up more often than they need to. */
#define SLOTS 1024
#define TID_BITS 22 /* of the kernel's PID_MAX_LIMIT */

static _Atomic uint64_t last_lookups[SLOTS];

static uint64_t mark(pid_t tid, uint64_t ino)
{
	return ino << TID_BITS | (uint64_t)tid;
}

void fsd_fresh_looked_up(pid_t tid, uint64_t ino)
{
	atomic_store(&last_lookups[tid % SLOTS], mark(tid, ino));
}

/* True at most once for each lookup. */
static bool has_looked_up(pid_t tid, uint64_t ino)
{
	uint64_t expected = mark(tid, ino);

	return atomic_compare_exchange_strong(&last_lookups[tid % SLOTS], &expected, 0);
}

int fsd_fresh_start(struct fsd_pend *pend)
{
	return 0;
}

void fsd_fresh_resume(struct fsd_pend *pend)
{
	fsd_request_run(fsd_pend_ref(pend), pend->kind);
}

/* raftlog's thread may be the caller, and must not wait for the disk or list a large directory. */
static void caught_up(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);

	(void)result;
	if (!fsd_errands_push(pend->fs->caught_up, pend))
		fsd_fresh_resume(pend);
	fsd_pend_unref(pend);
}

static int catch_up_names(struct fsd_pend *pend)
{
	return wrep_catch_up(pend->fs->wrep, pend->new_name ? pend->new_name : "", &pend->op);
}

/* The open of a database waits in walrepl, where the node becomes one of its readers. */
static int catch_up_file(struct fsd_pend *pend)
{
	struct fsd_inode *inode;
	int rv = 0;

	if (has_looked_up(pend->tid, pend->ino))
		return 0;
	inode = fsd_inode_find(pend->fs, pend->ino);
	if (!inode)
		return 0;
	if (inode->file && wrep_file_is_ordinary(inode->file))
		rv = wrep_catch_up_file(inode->file, &pend->op);
	fsd_inode_unref(pend->fs, inode);
	return rv;
}

static void begin(fuse_req_t req, const struct fsd_request_kind *kind, const struct fsd_pend *args,
		  int (*catch_up)(struct fsd_pend *pend))
{
	struct fsd_pend *pend = fsd_pend_new(req, args);
	struct fsd *fs = fsd_of(req);
	int rv = 0;

	if (!pend) {
		fuse_reply_err(req, ENOMEM);
		return;
	}
	pend->kind = kind;
	pend->op.done = caught_up;
	if (fsd_enter_as(fs, req, false)) {
		if (!fsd_is_internal(fs, req) && wrep_catches_up(fs->wrep))
			rv = catch_up(pend);
		fsd_leave(fs);
	}
	if (rv != WREP_PENDING)
		fsd_request_run(pend, kind);
}

void fsd_fresh_names(fuse_req_t req, const struct fsd_request_kind *kind,
		     const struct fsd_pend *args)
{
	begin(req, kind, args, catch_up_names);
}

void fsd_fresh_open(fuse_req_t req, const struct fsd_request_kind *kind,
		    const struct fsd_pend *args)
{
	begin(req, kind, args, catch_up_file);
}
