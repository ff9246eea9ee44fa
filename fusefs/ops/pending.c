#include "ops/pending.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "ops/admission.h"
#include "ops/again.h"
#include "ops/inflight.h"
#include "ops/inode.h"

static _Atomic unsigned count;

bool fsd_pends_are_too_many(struct fsd *fs, fuse_req_t req)
{
	static _Atomic unsigned most;

	if (!atomic_load(&most)) /* the same, whoever comes first */
		atomic_store(&most, (unsigned)(sysconf(_SC_PHYS_PAGES) / 4 /
					       (FSD_MAX_WRITE / sysconf(_SC_PAGESIZE))));
	return atomic_load(&count) >= atomic_load(&most) && !fsd_is_internal(fs, req);
}

void fsd_pend_init(struct fsd_pend *pend, struct fsd *fs, fuse_req_t req)
{
	atomic_fetch_add(&count, 1);
	*pend = (struct fsd_pend){.fs = fs, .req = req, .tid = fuse_req_ctx(req)->pid};
	pend->ticket = fsd_inflight_begin(FSD_STAGE_PENDING);
	pend->op.in_vain = fsd_again_was_in_vain(fs, pend->tid);
	atomic_init(&pend->refs, 1);
}

struct fsd_pend *fsd_pend_new(struct fsd *fs, fuse_req_t req)
{
	struct fsd_pend *pend = malloc(sizeof(*pend));

	if (pend)
		fsd_pend_init(pend, fs, req);
	return pend;
}

void fsd_pend_unref(struct fsd_pend *pend)
{
	if (atomic_fetch_sub(&pend->refs, 1) != 1)
		return;
	atomic_fetch_sub(&count, 1);
	fsd_inflight_end(FSD_STAGE_PENDING, pend->ticket);
	free(pend->name);
	free(pend->again);
	if (pend->unused)
		pend->unused(pend);
	else
		free(pend);
}

struct fsd_pend *fsd_pend_begin(fuse_req_t req, void (*done)(struct wrep_op *op, int result))
{
	struct fsd *fs = fsd_of(req);
	const bool refused = fs->removed && !fsd_is_internal(fs, req);
	struct fsd_pend *pend =
		refused || fsd_pends_are_too_many(fs, req) ? NULL : fsd_pend_new(fs, req);

	if (pend) {
		pend->op.done = done;
		pend->again = fsd_again_take();
		return pend;
	}
	fuse_reply_err(req, refused ? EIO : ENOMEM);
	fsd_leave(fs);
	return NULL;
}

static void begin_failed(struct fsd_pend *pend, int error)
{
	struct fsd *fs = pend->fs;

	fuse_reply_err(pend->req, error);
	fsd_pend_unref(pend);
	fsd_leave(fs);
}

bool fsd_pend_find_inode(struct fsd_pend *pend, uint64_t number)
{
	pend->inode = fsd_inode_find(pend->fs, number);
	if (pend->inode)
		return true;
	begin_failed(pend, ESTALE);
	return false;
}

bool fsd_pend_set_name(struct fsd_pend *pend, const char *name)
{
	pend->name = strdup(name);
	if (pend->name)
		return true;
	begin_failed(pend, ENOMEM);
	return false;
}

void fsd_pend_end(struct fsd *fs, struct fsd_pend *pend, int rv)
{
	if (rv != WREP_PENDING)
		pend->op.done(&pend->op, rv);
	fsd_leave(fs);
}

struct fsd_pend *fsd_pend_enter_to_write(fuse_req_t req,
					 void (*done)(struct wrep_op *op, int result))
{
	return fsd_enter_to_write(fsd_of(req), req) ? fsd_pend_begin(req, done) : NULL;
}

void fsd_plain_done(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);

	if (!fsd_again_waits(pend->fs, &pend->again, result, FSD_AGAIN_LONG))
		fuse_reply_err(pend->req, -result);
	fsd_pend_unref(pend);
}
