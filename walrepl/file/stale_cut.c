/* A program on a stale node truncates a regular file that it has found by a name.
 *
 * Another node may have renamed the file before the call began, which needs no delegation. So even the holder first waits for a
 * read index, and for the applier. The next attempt then knows of the rename, and the host has the name looked up again.
 */
#include <errno.h>
#include <stddef.h>
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/permission.h"
#include "db/table.h"
#include "file/file.h"
#include "fresh/stale.h"
#include "scope.h"
#include "txn/waits.h"

struct catch_up {
	struct wrep_work work; /* first */
	struct rlog_sync sync;
	struct wrep_op *op;
};

static void run(struct wrep *w, struct wrep_work *work)
{
	struct wrep_op *op = ((struct catch_up *)work)->op;

	op->notes.knows_name = true;
	wrep_wait_wake(w, op->request, 0);
}

static void cancel(struct wrep *w, struct wrep_work *work)
{
	wrep_wait_wake(w, ((struct catch_up *)work)->op->request, -EROFS);
}

/* On a full disk the applier may be waiting for this very truncation. */
static bool may_skip_applier(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return wrep_has_no_space(db->w) && !db->names.renames_pending;
}

static void synced(struct rlog_sync *sync, int result)
{
	struct catch_up *c = (struct catch_up *)((char *)sync - offsetof(struct catch_up, sync));
	struct wrep *w = c->work.db->w;

	if (!result && !may_skip_applier(c->work.db)) {
		wrep_queue_push(w->queue, &c->work);
		return;
	}
	if (result)
		cancel(w, &c->work);
	else
		run(w, &c->work);
	wrep_work_drop(&c->work);
}

static bool would_cut_at_once(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->life == WREP_LIVE && wrep_db_is_plain(db) && wrep_db_may_go_on(db);
}

int wrep_stale_cut_admit(struct wrep_db *db, struct wrep_op *op)
{
	static const struct wrep_work_ops ops = {.name = "check a name",
						 .run = run,
						 .cancel = cancel,
						 .follows_log = true,
						 .is_no_progress = true};
	struct wrep *w = db->w;
	struct catch_up *c;

	if (op->notes.knows_name || !op->request || !wrep_delegating(w) || !wrep_stale_now(w) ||
	    !would_cut_at_once(db))
		return 0;
	c = wrep_db_work_make(sizeof *c, &ops, db);
	c->op = op;
	c->sync.done = synced;
	c->work.is_awaited = true;
	wrep_work_is_about(&c->work, db->id);
	wrep_wait_for_step(op);
	if (rlog_sync(w->log, &c->sync))
		synced(&c->sync, 0);
	return WREP_AGAIN;
}
