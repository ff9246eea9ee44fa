#include "supervise/workload.h"

#include <errno.h>
#include <string.h>
#include "client/bindings.h"
#include "supervise/base/proof.h"
#include "supervise/base/step.h"
#include "supervise/containers/replicated_volumes.h"
#include "supervise/group.h"
#include "supervise/systemd/dynamic_user.h"

int fsd_workload_find(struct fsd_workload *w)
{
	w->kind = fsd_group_kind_for(w);
	return fsd_kind_find(w);
}

void fsd_workload_close(struct fsd_workload *w)
{
	fsd_group_close(w);
	fsd_kind_forget(w);
	json_decref(w->traits);
	w->traits = NULL;
}

int fsd_workload_survey(struct fsd_workload *w)
{
	json_decref(w->traits);
	w->traits = NULL;
	return w->kind->survey ? w->kind->survey(w) : 0;
}

int fsd_workload_check(struct fsd_workload *w)
{
	return w->kind->check ? w->kind->check(w) : 0;
}

int fsd_workload_prove(struct fsd_workload *w, struct fsd_fingerprint *f)
{
	const bool is_docker = w->engine && !strcmp(w->engine, "docker");
	char error[FSD_ERRMSG_SIZE];
	int rv;

	/* Other conditions tell of a node that is down. */
	if (!w->is_in_setup && fsd_bindings_ensure(w->mountpoint, error) == -EXDEV)
		return fsd_step_fail(w, -EXDEV, "%s", error);
	if (is_docker && !w->is_in_setup)
		fsd_replicated_volumes_fill(w->mountpoint);
	rv = w->kind->prove(w, f);
	if (!rv && is_docker)
		fsd_container_add_id_map(w, f);
	return rv;
}

int fsd_workload_start(struct fsd_workload *w)
{
	if (!w->is_in_setup) {
		fsd_replicated_volumes_unfill(w->mountpoint);
		if (fsd_replicated_volumes_create(w) || fsd_dynamic_user_prepare(w))
			return -EIO;
	}
	return w->kind->start(w);
}

int fsd_workload_hold(struct fsd_workload *w)
{
	return w->kind->hold(w);
}

int fsd_workload_release(struct fsd_workload *w)
{
	return w->kind->release(w);
}
