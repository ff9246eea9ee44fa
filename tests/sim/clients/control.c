/* Requests on the control socket, as fusefs/daemon/control.c hands them to walrepl. */
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "base/work.h"
#include "base/wrep.h"
#include "clients/kernel.h"

#define TRANSFER_MS 300

/* The time for which a backup has paused the databases of a mount, or has tried to. */
struct pause {
	struct pause *older;
	const struct mount *mount;
	uint64_t ticket, from, until;
};

static struct pause *last_pause;

static struct pause *note_pause(uint64_t ticket, uint64_t ns)
{
	struct pause *p = sim_alloc(sizeof(*p));

	*p = (struct pause){last_pause, process_self()->mount, ticket, sim_now(), sim_now() + ns};
	last_pause = p;
	return p;
}

static bool was_paused(uint64_t at, const struct sim_node *ignored)
{
	for (const struct pause *p = last_pause; p; p = p->older)
		if (p->mount->node != ignored && p->from <= at && at < p->until)
			return true;
	return false;
}

uint64_t sys_quiesced_ns(uint64_t since, const struct sim_node *ignored)
{
	uint64_t ns = 0;

	for (uint64_t at = since; at < sim_now(); at += SIM_MS)
		ns += was_paused(at, ignored) ? SIM_MS : 0;
	return ns;
}

static struct wrep *control(void)
{
	process_step(STEP_PLAIN);
	return process_self()->mount->wrep;
}

int sys_quiesce(unsigned patience_ms, unsigned lasts_ms, uint64_t *ticket)
{
	struct wrep *w = control();
	struct pause *attempt = note_pause(0, patience_ms * SIM_MS);
	struct wrep_quiesced quiesced = {0};
	int rv;

	rv = wrep_quiesce(w, patience_ms, lasts_ms, &quiesced);
	attempt->until = MIN(attempt->until, sim_now());
	sim_trace("quiesce for %u ms: %d", lasts_ms, rv);
	*ticket = quiesced.ticket;
	if (!rv)
		note_pause(*ticket, lasts_ms * SIM_MS);
	return rv;
}

int sys_quiesce_end(uint64_t ticket)
{
	const int rv = wrep_quiesce_end(control(), ticket);

	for (struct pause *p = last_pause; p; p = p->older)
		if (p->mount == process_self()->mount && p->ticket == ticket)
			p->until = MIN(p->until, sim_now());
	return rv;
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

	if (!m || strcmp(work->ops->name, "evict"))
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
