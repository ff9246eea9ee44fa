/* Takes every replicated file away from the applications that have it open. */
#include <pthread.h>
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/table.h"
#include "txn/abort.h"

static void evict_from(struct wrep_db *db)
{
	bool can;

	pthread_mutex_lock(&db->lock);
	can = db->opens && db->life == WREP_LIVE && !db->pending && !db->local.half_applied;
	pthread_mutex_unlock(&db->lock);
	if (!can)
		return;
	wrep_db_revoke(db);
}

static void run_evict(struct wrep *w, struct wrep_work *work)
{
	struct wrep_db *db;

	(void)work;
	WREP_EACH_DB(db, w)
		evict_from(db);
}

static const struct wrep_work_ops evict_ops = {
	.name = "evict",
	.run = run_evict,
	.is_no_progress = true,
};

void wrep_evict(struct wrep *w)
{
	struct wrep_work *work;

	if (wrep_queue_holds(w->queue, evict_ops.name))
		return;
	work = wrep_work_make(sizeof *work, &evict_ops);
	wrep_work_is_sweep(work);
	wrep_queue_push(w->queue, work);
}
