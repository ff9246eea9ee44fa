#include "ops/pending.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "ops/admission.h"
#include "ops/inflight.h"
#include "ops/inode.h"

static _Atomic unsigned count;
static struct fsd_pend spare;
static _Atomic bool spare_is_used;

void fsd_pend_count(struct fsd_pend *pend, bool counts)
{
	if (counts && !pend->is_counted)
		pend->ticket = fsd_inflight_begin(FSD_STAGE_PENDING);
	else if (!counts && pend->is_counted)
		fsd_inflight_end(FSD_STAGE_PENDING, pend->ticket);
	pend->is_counted = counts;
}

static struct fsd_pend *init(struct fsd_pend *pend, fuse_req_t req, const struct fsd_pend *args)
{
	atomic_fetch_add(&count, 1);
	*pend = *args;
	pend->fs = fsd_of(req);
	pend->req = req;
	pend->tid = fuse_req_ctx(req)->pid;
	pend->request.tid = pend->tid;
	pend->request.arrived_ms = rlog_clock_ms();
	fsd_pend_count(pend, true);
	atomic_init(&pend->refs, 1);
	return pend;
}

struct fsd_pend *fsd_pend_new(fuse_req_t req, const struct fsd_pend *args)
{
	const size_t size = args->name ? strlen(args->name) + 1 : 0;
	const size_t new_size = args->new_name ? strlen(args->new_name) + 1 : 0;
	struct fsd_pend *pend = malloc(sizeof(*pend) + size + new_size);

	if (!pend)
		return NULL;
	init(pend, req, args);
	if (size)
		pend->name = memcpy(pend + 1, args->name, size);
	if (new_size)
		pend->new_name = memcpy((char *)(pend + 1) + size, args->new_name, new_size);
	return pend;
}

struct fsd_pend *fsd_pend_spare(fuse_req_t req, const struct fsd_pend *args)
{
	return atomic_exchange(&spare_is_used, true) ? NULL : init(&spare, req, args);
}

struct fsd_pend *fsd_pend_ref(struct fsd_pend *pend)
{
	atomic_fetch_add(&pend->refs, 1);
	return pend;
}

void fsd_pend_unref(struct fsd_pend *pend)
{
	if (atomic_fetch_sub(&pend->refs, 1) != 1)
		return;
	atomic_fetch_sub(&count, 1);
	fsd_pend_count(pend, false);
	if (pend->cut_inode) {
		fsd_cache_write_end(pend->cut_inode, true);
		fsd_inode_unref(pend->fs, pend->cut_inode);
	}
	free(pend->kept);
	if (pend == &spare)
		atomic_store(&spare_is_used, false);
	else
		free(pend);
}

bool fsd_pend_keep_bytes(struct fsd_pend *pend)
{
	if (pend->has_lost_bytes)
		return false;
	if (pend->kept || !pend->size)
		return true;
	pend->kept = malloc(pend->size);
	if (pend->kept)
		pend->bytes = memcpy(pend->kept, pend->bytes, pend->size);
	return pend->kept;
}

bool fsd_pend_is_too_many(const struct fsd_pend *pend)
{
	static _Atomic unsigned most;

	if (!atomic_load(&most)) /* the same, whoever comes first */
		atomic_store(&most, (unsigned)(sysconf(_SC_PHYS_PAGES) / 4 /
					       (FSD_MAX_WRITE / sysconf(_SC_PAGESIZE))));
	return pend == &spare || pend->has_lost_bytes ||
	       (atomic_load(&count) > atomic_load(&most) && !fsd_is_internal(pend->fs, pend->req));
}
