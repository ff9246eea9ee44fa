#include "ops/request.h"

#include <errno.h>
#include "ops/admission.h"
#include "ops/handle.h"
#include "ops/inflight.h"
#include "ops/inode.h"
#include "ops/parking.h"
#include "ops/path.h"

/* ---- waiting for leadership or a delegation ------------------------------------------------------ */

#define AGAIN_MS 50 /* a request asks for a delegation so often */

static const struct fsd_wait for_leadership;

/* On the leader, writers only pause: for a backup or a transfer. */
static bool may_come_to_write(struct fsd *fs)
{
	return fs->follow_writer || wrep_leads(fs->wrep);
}

static void note_if_in_vain(const struct fsd_pend *pend, uint64_t now_ms)
{
	if (now_ms >= pend->arrived_ms + pend->fs->commit_timeout_ms)
		fsd_parking_give_up(pend, &for_leadership);
}

static int check_leadership(struct fsd_pend *pend, struct fsd_round *round)
{
	struct fsd *fs = pend->fs;

	note_if_in_vain(pend, round->now_ms);
	if (round->is_last || round->now_ms >= pend->until_ms || !may_come_to_write(fs))
		return -ETIMEDOUT;
	if (wrep_may_write(fs->wrep)) {
		const bool is_due = !wrep_delegating(fs->wrep) ||
				    fsd_parking_looks(fs) != pend->looks ||
				    round->now_ms >= pend->started_ms + AGAIN_MS;

		return is_due ? 0 : WREP_PENDING;
	}
	if (!round->has_asked)
		round->is_denied = !fs->ask_for_leadership(fs);
	round->has_asked = true;
	return round->is_denied ? -ETIMEDOUT : WREP_PENDING;
}

static void repeat(struct fsd_pend *pend, int result)
{
	fsd_unpark(pend);
	pend->ticket = fsd_inflight_begin(FSD_STAGE_PENDING);
	pend->is_last = result;
	fsd_request_run(pend, pend->kind);
}

static bool waits_for_delegation(const struct fsd_pend *pend)
{
	return wrep_delegating(pend->fs->wrep) && wrep_may_write(pend->fs->wrep);
}

static const struct fsd_wait for_leadership = {
	.every_ms = 5,
	.check = check_leadership,
	.resume = repeat,
	.outlasts_signals = waits_for_delegation,
};

/* ---- a request that another has overtaken -------------------------------------------------------- */

static int check_nothing(struct fsd_pend *pend, struct fsd_round *round)
{
	return round->is_last ? -ETIMEDOUT : 0;
}

/* As on a local disk, where the call would have waited for the directory's lock. */
static bool always(const struct fsd_pend *pend)
{
	return true;
}

static const struct fsd_wait at_once = {
	.every_ms = 5,
	.check = check_nothing,
	.resume = repeat,
	.outlasts_signals = always,
};

/* What the request waits for before it is repeated; then its deadline is set. NULL: `*result` is the answer. */
static const struct fsd_wait *wait_for_repeat(struct fsd_pend *pend, int *result)
{
	struct fsd *fs = pend->fs;
	const struct fsd_wait *wait = &for_leadership;
	unsigned limit_ms = fs->commit_timeout_ms;

	if (*result == WREP_OUTDATED) {
		*result = -ESTALE; /* the kernel then walks the path again, once */
		wait = &at_once;
	} else if (*result == -EROFS && pend->waits_ms) {
		note_if_in_vain(pend, rlog_clock_ms());
		if (!may_come_to_write(fs))
			return NULL;
		if (pend->waits_ms < limit_ms)
			limit_ms = pend->waits_ms;
	} else {
		return NULL;
	}
	pend->until_ms = pend->arrived_ms + limit_ms;
	if (pend->is_last || !wrep_is_ready(fs->wrep) || rlog_clock_ms() >= pend->until_ms ||
	    fsd_parking_gave_up(pend, wait, 0))
		return NULL;
	return wait;
}

/* ---- attempts ------------------------------------------------------------------------------------ */

static void refuse(struct fsd_pend *pend, int error)
{
	fuse_reply_err(pend->req, error);
	fsd_pend_unref(pend);
}

static void end_attempt(struct fsd_pend *pend)
{
	if (pend->owns_handle) {
		fsd_handle_close(pend->fs, pend->handle, NULL);
		pend->handle = NULL;
		pend->owns_handle = false;
	}
	if (pend->inode)
		fsd_inode_unref(pend->fs, pend->inode);
	pend->inode = NULL;
}

void fsd_request_done(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);
	const struct fsd_wait *wait;

	fsd_unpark(pend); /* an open, from its wait for the node to catch up */
	/* A cached write is never repeated, nor one whose transaction was rolled back: see refusals.c. */
	wait = pend->bytes && op->forget_file ? NULL : wait_for_repeat(pend, &result);
	if (wait) {
		end_attempt(pend);
		/* A wait for leadership is not a stuck request (daemon/vitals.h). */
		fsd_inflight_end(FSD_STAGE_PENDING, pend->ticket);
		if (fsd_park(pend, wait))
			return;
		pend->ticket = fsd_inflight_begin(FSD_STAGE_PENDING);
		refuse(pend, EIO);
		return;
	}
	if (pend->kind->reply)
		pend->kind->reply(pend, result);
	else
		fuse_reply_err(pend->req, -result);
	end_attempt(pend);
	fsd_pend_unref(pend);
}

static int start_at_path(struct fsd_pend *pend)
{
	struct wrep *w = pend->fs->wrep;
	char path[FSD_PATH_SIZE];
	int rv;

	pend->waits_ms = FSD_WAITS_LONG;
	wrep_paths_hold(w);
	rv = fsd_path(pend->fs, pend->parent, pend->name, path);
	if (!rv)
		rv = pend->kind->start_at(pend, path);
	wrep_paths_let_go(w);
	return rv;
}

static void start(struct fsd_pend *pend)
{
	int rv;

	pend->op = (struct wrep_op){.done = fsd_request_done,
				    .handle = pend->handle ? &pend->handle->wrep : NULL,
				    .tid = pend->tid,
				    .in_vain = fsd_parking_gave_up(pend, &for_leadership, 0)};
	pend->looks = fsd_parking_looks(pend->fs);
	pend->started_ms = pend->started_ms ? rlog_clock_ms() : pend->arrived_ms;
	fsd_pend_ref(
		pend); /* walrepl may still read the arguments when another thread has answered */
	rv = pend->kind->start ? pend->kind->start(pend) : start_at_path(pend);
	if (rv != WREP_PENDING)
		fsd_request_done(&pend->op, rv);
	fsd_pend_unref(pend);
}

void fsd_request_run(struct fsd_pend *pend, const struct fsd_request_kind *kind)
{
	struct fsd *fs = pend->fs;

	pend->kind = kind;
	if (kind->enters == FSD_ENTERS_ITSELF) {
		start(pend);
		return;
	}
	if (!(kind->enters == FSD_ENTERS_TO_READ ? fsd_enter : fsd_enter_to_write)(fs, pend->req)) {
		fsd_pend_unref(pend);
		return;
	}
	if (fs->removed && !fsd_is_internal(fs, pend->req))
		refuse(pend, EIO);
	else if (fsd_pend_is_too_many(pend))
		refuse(pend, ENOMEM);
	else if (kind->needs_inode && !(pend->inode = fsd_inode_find(fs, pend->ino)))
		refuse(pend, ESTALE);
	else
		start(pend);
	fsd_leave(fs);
}

void fsd_request_begin(fuse_req_t req, const struct fsd_request_kind *kind,
		       const struct fsd_pend *args)
{
	struct fsd_pend *pend = fsd_pend_new(req, args);

	if (pend)
		fsd_request_run(pend, kind);
	else
		fuse_reply_err(req, ENOMEM);
}
