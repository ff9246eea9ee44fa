/* Requests on the control socket, as fusefs/daemon/control.c hands them to walrepl. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/phase.h"
#include "base/work.h"
#include "base/wrep.h"
#include "clients/kernel.h"

#define TRANSFER_MS 300

/* The time for which the applier of a node was made to stand still. */
struct stall {
	struct stall *older;
	const struct sim_node *node;
	uint64_t from, until;
};

struct stall_work {
	struct wrep_work work; /* first */
	uint64_t ns;
};

static struct stall *last_stall;

static bool was_stalled(uint64_t at, const struct sim_node *ignored)
{
	for (const struct stall *s = last_stall; s; s = s->older)
		if (s->node != ignored && s->from <= at && at < s->until)
			return true;
	return false;
}

uint64_t sys_stalled_ns(uint64_t since, const struct sim_node *ignored)
{
	uint64_t ns = 0;

	for (uint64_t at = since; at < sim_now(); at += SIM_MS)
		ns += was_stalled(at, ignored) ? SIM_MS : 0;
	return ns;
}

static struct wrep *control(void)
{
	process_step(STEP_PLAIN);
	return process_self()->mount->wrep;
}

static void run_stall(struct wrep *w, struct wrep_work *work)
{
	const struct mount *m = w->config.host_ctx;
	const uint64_t ns = ((struct stall_work *)work)->ns;
	struct stall *s;

	if (wrep_closing(w) || wrep_queue_has_put_off(w->queue))
		return;
	s = sim_alloc(sizeof(*s));
	*s = (struct stall){last_stall, m->node, sim_now(), sim_now() + ns};
	last_stall = s;
	sim_trace("the applier stands still for %llu ms", ns / SIM_MS);
	sim_count("stalls of an applier");
	sim_sleep(ns);
}

void sys_stall_applier(unsigned ms)
{
	static const struct wrep_work_ops ops = {.name = "stall",
						 .run = run_stall,
						 .follows_log = true,
						 .is_no_progress = true};
	struct wrep *w = control();
	struct stall_work *stall;

	if (!wrep_is_ready(w))
		return;
	stall = wrep_work_make(sizeof(*stall), &ops);
	stall->ns = ms * SIM_MS;
	wrep_work_is_sweep(&stall->work);
	wrep_queue_push(w->queue, &stall->work);
}

static bool shows(struct wrep *w, uint64_t index)
{
	const uint64_t undone = wrep_queue_undone_entry(w->queue);

	return wrep_is_ready(w) && !wrep_fetching(w) && (!undone || undone > index) &&
	       !wrep_queue_has_put_off(w->queue);
}

int sys_await_applier(unsigned patience_ms)
{
	const uint64_t until = sim_now() + patience_ms * SIM_MS;
	const uint64_t delivered = atomic_load(&control()->delivery.last);

	while (!shows(control(), delivered)) {
		if (sim_now() >= until)
			return -EBUSY;
		process_sleep(5 * SIM_MS);
	}
	return 0;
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
