/* Keeps Compose from pulling an image at a failover. See compose.h. */
#include <string.h>
#include "client/client.h"
#include "conditions/inquiry.h"
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/containers/compose.h"

#define PATIENCE_MS 2000

/* Is the application running on this connected machine? Without --on-leader, the other machines keep their instances. */
static bool still_runs(const json_t *status, const json_t *machine)
{
	return fsd_flag_at(fsd_entry_about(fsd_at(status, "members"), machine), "connected") &&
	       fsd_says_at(fsd_entry_about(fsd_at(status, "application"), machine), "state",
			   "running");
}

bool fsd_compose_is_failover(const struct fsd_workload *w)
{
	json_auto_t *status = NULL;
	const json_t *machines;
	struct fsd_query q;

	if (!w->cancel_fd) /* only a proxy of `run` has one */
		return false;
	fsd_query_prepare(&q, w->mountpoint, PATIENCE_MS);
	if (fsd_query_finds_node(&q))
		status = fsd_query_ask(&q, fsd_client_brief_status());
	fsd_query_close(&q);
	machines = fsd_at(status, "tour.machines");
	FSD_EACH(machine, machines)
		if (!fsd_is_same_node(machine, status) && fsd_number_at(machine, "last_ran") &&
		    fsd_number_at(machine, "last_ran") >=
			    fsd_number_at(fsd_entry_about(machines, status), "last_ran") &&
		    !still_runs(status, machine))
			return true;
	return !machines;
}

bool fsd_compose_can_forbid_pull(struct fsd_workload *w)
{
	json_auto_t *none = json_object();
	AUTO_FREE char *help = NULL;
	int rv;

	if (fsd_flag_at(w->memory, "is_version_1"))
		return false;
	if (json_object_get(w->memory, "can_forbid_pull"))
		return true;
	rv = fsd_compose_ask(w, none, FSD_STRV("up", "--pull=never", "--help"), &help);
	if (!rv)
		json_object_set_new(w->memory, "can_forbid_pull", json_true());
	return !rv;
}

int fsd_compose_check_policy(struct fsd_workload *w, const json_t *service)
{
	const char *policy = fsd_text_at(service, "pull_policy");

	/* Compose 1 ignores a policy. */
	if ((strcmp(policy, "always") != 0 && strcmp(policy, "newer") != 0) ||
	    fsd_flag_at(w->memory, "is_version_1") || fsd_compose_can_forbid_pull(w))
		return 0;
	return fsd_step_fail(
		w, -EINVAL,
		"this Compose would pull %s at a start: remove 'pull_policy: %s', or create the containers with 'up --no-start'",
		fsd_text_at(service, "image"), policy);
}

int fsd_compose_refuse_pull(struct fsd_workload *w, const json_t *how, const char *const *names,
			    bool replaces)
{
	json_auto_t *own = fsd_compose_own(w);
	json_auto_t *services = NULL;
	int rv = fsd_compose_read(w, how, NULL, &services);
	AUTO_STRV const char **wanted =
		names ? fsd_strv_copy(names) : fsd_compose_wanted(how, services);

	for (size_t i = 0; !rv && wanted && wanted[i]; i++) {
		const json_t *service = json_object_get(services, wanted[i]);
		const char *image = fsd_text_at(service, "image");

		if (!image[0] || (!replaces && fsd_compose_count(own, wanted[i])))
			continue;
		rv = fsd_step_ask(w, FSD_CALL(w->engine, "image", "inspect", image), NULL);
		if (rv == -EIO)
			return fsd_step_fail(
				w, -ENOENT,
				"the image %s is missing, and a failover pulls none: load or pull it",
				image);
		rv = rv ? rv : fsd_compose_check_policy(w, service);
	}
	return rv;
}
