/* See family.h. */
#include "supervise/family.h"

#include <signal.h>
#include "base/open_files.h"
#include "conditions/inquiry.h"
#include "supervise/containers/engine.h"
#include "supervise/systemd/unit.h"

#define GENERATIONS_MAX 64

static int note_parent(const struct fsd_process *process, void *parents)
{
	char pid[16];

	snprintf(pid, sizeof(pid), "%d", process->pid);
	json_object_set_new(parents, pid, json_sprintf("%d", process->parent));
	return 0;
}

void fsd_family_add(pid_t root, const char ***pids)
{
	json_auto_t *parents = json_object();
	const char *pid;
	json_t *unused;

	fsd_process_visit_all(note_parent, parents);
	json_object_foreach(parents, pid, unused)
	{
		const char *ancestor = pid;

		for (int i = 0; i < GENERATIONS_MAX && strtol(ancestor, NULL, 10) != root; i++)
			ancestor = fsd_text_at(parents, ancestor);
		if (root > 0 && strtol(ancestor, NULL, 10) == root)
			fsd_strv_add(pids, pid);
	}
}

const char **fsd_family_of(struct fsd_workload *w, pid_t command)
{
	const char **pids = NULL;

	if (!w) {
		fsd_family_add(command, &pids);
		return pids;
	}
	FSD_EACH(container, fsd_engine_containers(w))
		fsd_family_add(fsd_engine_pid(container), &pids);
	FSD_EACH_MEMBER(member, w) {
		AUTO_STRV const char **names = fsd_strv_concat(member->units, member->wanted);
		json_auto_t *units = NULL;

		if (!w->kind->is_container)
			fsd_unit_show(member, "Id,ControlGroup", names, &units);
		FSD_EACH(unit, units)
			fsd_unit_add_pids(unit, &pids);
	}
	return pids;
}

static void signal_all(const char *const *pids, int number)
{
	FSD_EACH_STRING(pid, pids)
		if (strtol(pid, NULL, 10) >
		    1) /* a cgroup lists a process of another namespace as 0 */
			kill((pid_t)strtol(pid, NULL, 10), number);
}

void fsd_family_crash(struct fsd_workload *w, pid_t command)
{
	AUTO_STRV const char **pids = fsd_family_of(w, command);

	signal_all(pids, SIGSTOP); /* no process may react to the end of another */
	signal_all(pids, SIGKILL);
	if (w && w->kind->is_container) /* its restart policy may have started it again */
		w->kind->kill(w);
}
