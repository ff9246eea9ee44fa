/* See processes.h. The path of a process's control group names its unit or its container. */
#include "setup/data/processes.h"

#include <string.h>
#include "base/json.h"
#include "base/open_files.h"
#include "setup/base/files.h"
#include "supervise/containers/engine.h"

struct search {
	struct fsd_workload *workload;
	const char **found;
};

static bool has_group(struct fsd_workload *w, const char *groups)
{
	const json_t *containers = w->kind->is_container ? fsd_engine_containers(w) : NULL;

	FSD_EACH(container, containers) {
		const char *id = fsd_text_at(container, "Id");

		if (id[0] && strstr(groups, id))
			return true;
	}
	FSD_EACH_MEMBER(member, w)
		if (member->service[0] && strstr(groups, fsd_setup_text("/%s", member->service)))
			return true;
	return false;
}

static int consider(const struct fsd_process *process, void *search)
{
	const char *path = fsd_setup_text("/proc/%d", process->pid);
	const char *groups = fsd_setup_file_read(fsd_setup_text("%s/cgroup", path));
	struct search *s = search;

	if (groups && has_group(s->workload, groups))
		fsd_strv_add(&s->found, path);
	return 0;
}

const char *const *fsd_processes_of(struct fsd_workload *w)
{
	struct search s = {.workload = w};

	if (w->kind)
		fsd_process_visit_all(consider, &s);
	return fsd_setup_list(s.found);
}
