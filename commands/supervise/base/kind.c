/* What a workload and each member of a group do with their kind's table. See kind.h. */
#include "supervise/base/kind.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>
#include "raftlog.h"
#include "supervise/base/step.h"

#define DEATH_MS 10000 /* a killed process may hang in the kernel */
#define DEATH_LOOK_US 200000

int fsd_kind_find(struct fsd_workload *w)
{
	const char *engine = w->engine;
	int rv;

	w->user = FSD_UNKNOWN_USER;
	if (!w->name[0] || w->name[0] == '-' || strlen(w->name) >= sizeof(w->id))
		return fsd_step_fail(w, -EINVAL, "'%s' is no name of an application", w->name);
	if (!w->memory)
		w->memory = json_object();
	rv = w->memory ? w->kind->find(w) : fsd_step_fail(w, -ENOMEM, "out of memory");
	w->is_found = !rv;
	if (rv) /* the next attempt chooses again */
		w->engine = engine;
	return rv;
}

void fsd_kind_forget(struct fsd_workload *w)
{
	fsd_strv_clear(&w->units);
	fsd_strv_clear(&w->wanted);
	fsd_strv_clear(&w->tool);
	json_decref(w->memory);
	w->memory = NULL;
}

int fsd_workload_look(struct fsd_workload *w, struct fsd_instance_state *out)
{
	int rv;

	*out = (struct fsd_instance_state){0};
	rv = w->kind->look(w, out);
	for (const struct fsd_part_state *part = out->parts; part < out->parts + out->part_count;
	     part++)
		if (!part->is_brief && part->phase < out->phase)
			out->phase = part->phase;
	return rv;
}

bool fsd_workload_is_replacing(struct fsd_workload *w, uint64_t instance)
{
	struct fsd_instance_state observed;

	if (fsd_workload_look(w, &observed))
		return false;
	for (unsigned i = 0; i < observed.part_count; i++)
		if (observed.parts[i].phase == FSD_PHASE_STOPPING && !observed.parts[i].is_brief)
			return true;
	/* A part that keeps restarting must not excuse the others. */
	return observed.phase == FSD_PHASE_STOPPING || observed.phase == FSD_PHASE_STOPPED ||
	       (observed.instance != instance && !observed.part_count);
}

int fsd_workload_is_running(struct fsd_workload *w)
{
	struct fsd_instance_state observed;
	const int rv = fsd_workload_look(w, &observed);

	return rv ? rv : !observed.is_gone;
}

bool fsd_workload_is_timed(struct fsd_workload *w)
{
	struct fsd_instance_state observed;

	return !fsd_workload_look(w, &observed) && observed.is_timed;
}

/* May a stop continue that has outlasted FSD_STOP_MS? In setup, the operator decides. */
static bool may_stop_longer(struct fsd_workload *w)
{
	return !w->grace_ms &&
	       (w->is_in_setup ||
		(w->progress_ms && rlog_clock_ms() < *w->progress_ms + FSD_STALL_MS) ||
		fsd_workload_is_timed(w));
}

int fsd_workload_stop(struct fsd_workload *w)
{
	uint64_t until_ms;
	int rv;

	w->stop_has_timed_out = false;
	do
		rv = w->kind->stop(w);
	while (rv == -EINPROGRESS && may_stop_longer(w));
	w->stop_has_timed_out |= rv == -EINPROGRESS;
	until_ms = rlog_clock_ms() + DEATH_MS;
	if (w->is_dry_run)
		return rv;
	/* Podman can restart a crashed container just after a stop that found nothing to do. */
	for (bool is_first = true; (rv = fsd_workload_is_running(w)) > 0; is_first = false) {
		if (rlog_clock_ms() >= until_ms)
			return fsd_step_fail(w, -EBUSY, "%s still runs after SIGKILL", w->id);
		if (!is_first)
			usleep(DEATH_LOOK_US);
		w->kind->kill(w);
	}
	return rv;
}
