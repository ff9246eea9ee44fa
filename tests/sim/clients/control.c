/* Requests on the control socket, as fusefs/daemon/control.c hands them to walrepl. */
#include <stdlib.h>
#include <string.h>
#include "base/work.h"
#include "base/wrep.h"
#include "clients/kernel.h"

#define TRANSFER_MS 300

static struct wrep *control(void)
{
	process_step(STEP_PLAIN);
	return process_self()->mount->wrep;
}

int sys_quiesce(unsigned patience_ms, unsigned lasts_ms, uint64_t *ticket)
{
	struct wrep_quiesced quiesced = {0};
	int rv;

	rv = wrep_quiesce(control(), patience_ms, lasts_ms, &quiesced);
	sim_trace("quiesce: %d", rv);
	*ticket = quiesced.ticket;
	return rv;
}

int sys_quiesce_end(uint64_t ticket)
{
	return wrep_quiesce_end(control(), ticket);
}

void request_transfer(struct sim_node *node, void *unused)
{
	sim_trace("hands leadership over");
	rlog_transfer(wrep_log(node->wrep), 0, TRANSFER_MS);
}

void request_evict(struct mount *m)
{
	sim_trace("revokes all handles");
	wrep_evict(m->wrep);
}

static const struct wrep_work_ops *evict_ops;

/* `--set eviction-ms=N` makes the applier late for it. */
static void run_evict(struct wrep *w, struct wrep_work *work)
{
	struct mount *m = w->config.host_ctx;
	const uint64_t late_ms = sim_setting("eviction-ms", 0);

	if (late_ms)
		sim_sleep(late_ms * SIM_MS);
	evict_ops->run(w, work);
	m->evictions_done++;
}

void clients_work_queued(const struct sim_node *node, struct wrep_work *work)
{
	static struct wrep_work_ops counting;
	struct mount *m = node->clients;

	if (strcmp(work->ops->name, "evict"))
		return;
	evict_ops = work->ops;
	counting = *evict_ops;
	counting.run = run_evict;
	work->ops = &counting;
	m->evictions_queued++;
}

void request_check_health(struct mount *m)
{
	const struct sim_node *node = m->node;
	struct wrep_health health;

	wrep_health(m->wrep, &health);
	if (health.damages && !node->flipped_since && !node->failed_since)
		sim_finding("node %u reports damage on a sound disk: %.300s", node->index,
			    health.last_damage);
}

int sys_status(void)
{
	struct wrep *w = control();
	struct wrep_files_status files;
	struct wrep_db_status *all;
	int lagging = 0, rv;
	size_t count;

	request_check_health(process_self()->mount);
	rv = wrep_databases(w, &all, &count, &files);
	if (rv)
		return rv;
	for (size_t i = 0; i < count; i++) {
		lagging += all[i].behind > 0;
		wrep_admits_copy(w, all[i].name, (uint64_t)all[i].page_size * all[i].page_count,
				 true);
	}
	free(all);
	return lagging;
}
