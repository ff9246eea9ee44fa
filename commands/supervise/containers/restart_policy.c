#include "supervise/containers/restart_policy.h"

#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "base/text.h"
#include "scope.h"
#include "supervise/base/kind.h"
#include "supervise/base/step.h"
#include "supervise/containers/name.h"

#define NOTES "/etc/dqlitefs/held"
#define POLICY_SIZE 64
#define BOOT_DROP_IN "/etc/systemd/system/podman-restart.service.d/zz-dqlitefs.conf"
#define SCOPE_DROP_IN "/etc/systemd/system/libpod-.scope.d/zz-dqlitefs.conf"

static const char boot_drop_in[] =
	"# Written by dqlitefs. Skips the containers that 'dqlitefs run' starts.\n"
	"[Service]\n"
	"ExecStart=\n"
	"ExecStart=/bin/sh -c 'for name in $$(podman ps --all --format {{.Names}} --filter "
	"restart-policy=always); do [ -e " NOTES "/podman/$$name ] || podman start $$name; done'\n";

/* Otherwise systemd ends the container, and its policy retries it for 90 s. dqlitefs-run@ stops before this target. */
static const char scope_drop_in[] =
	"# Written by dqlitefs. At shutdown, 'dqlitefs run' stops its containers before systemd does.\n"
	"[Unit]\n"
	"Before=network-online.target\n";

static const char *note_of(const struct fsd_workload *w, const json_t *container,
			   char out[PATH_MAX])
{
	snprintf(out, PATH_MAX, NOTES "/%s/%s", w->engine, fsd_engine_name(container));
	return out;
}

/* Writes the container's restart policy to `out`, as a value of --restart. False: it has none. */
static bool policy_of(const json_t *container, char out[POLICY_SIZE])
{
	const json_t *policy = fsd_at(container, "HostConfig.RestartPolicy");
	const char *name = fsd_string_at(policy, "Name");
	const int retries = (int)json_integer_value(json_object_get(policy, "MaximumRetryCount"));

	if (!name || !name[0] || !strcmp(name, "no"))
		return false;
	if (retries)
		snprintf(out, POLICY_SIZE, "%s:%d", name, retries);
	else
		snprintf(out, POLICY_SIZE, "%s", name);
	return true;
}

static bool is_podman(const struct fsd_workload *w)
{
	return !strcmp(w->engine, "podman");
}

bool fsd_policy_is_held(const struct fsd_workload *w, const json_t *container)
{
	char policy[POLICY_SIZE], note[PATH_MAX];

	return !policy_of(container, policy) ||
	       (is_podman(w) && !access(note_of(w, container, note), F_OK) &&
		fsd_step_file_has(BOOT_DROP_IN, boot_drop_in));
}

bool fsd_policy_was_always(const struct fsd_workload *w, const json_t *container)
{
	char policy[POLICY_SIZE], note[PATH_MAX];

	if (policy_of(container, policy))
		return !strcmp(policy, "always") || !strcmp(policy, "unless-stopped");
	note_of(w, container, note);
	return fsd_step_file_has(note, "always") || fsd_step_file_has(note, "unless-stopped");
}

static bool can_update(struct fsd_workload *w)
{
	AUTO_FREE char *help = NULL;

	return !is_podman(w) || (!fsd_step_ask(w, FSD_CALL("podman", "update", "--help"), &help) &&
				 strstr(help, "--restart"));
}

/* Is this Podman 5.1 to 5.3, whose update resets all limits that it is not given? See containers/podman#24610. */
static bool update_resets_limits(struct fsd_workload *w)
{
	AUTO_FREE char *version = NULL;

	return is_podman(w) && !fsd_step_ask(w, FSD_CALL("podman", "--version"), &version) &&
	       (strstr(version, " 5.1.") || strstr(version, " 5.2.") || strstr(version, " 5.3."));
}

static int update(struct fsd_workload *w, const json_t *container, const char *policy)
{
	return fsd_step_run(w, FSD_CALL(w->engine, "update", "--restart", policy,
					fsd_engine_name(container)));
}

static int reload(struct fsd_workload *w)
{
	if (access("/run/systemd/system", F_OK))
		return 0;
	return fsd_step_run(w, (struct fsd_call){.words = FSD_STRV("systemctl", "daemon-reload"),
						 .limit_ms = FSD_STALL_MS});
}

static int hold(struct fsd_workload *w, const json_t *container)
{
	char policy[POLICY_SIZE], note[PATH_MAX];
	int rv;

	if (!policy_of(container, policy))
		return 0;
	rv = fsd_step_write(w, note_of(w, container, note), policy);
	if (rv)
		return rv;
	/* Podman fails if a restarting container exits meanwhile, but then restarts it no more. */
	if (can_update(w) && !update_resets_limits(w))
		return update(w, container, "no") ? update(w, container, "no") : 0;
	if (fsd_step_file_has(BOOT_DROP_IN, boot_drop_in))
		return 0;
	rv = fsd_step_write(w, SCOPE_DROP_IN, scope_drop_in);
	if (!rv)
		rv = fsd_step_write(w, BOOT_DROP_IN, boot_drop_in);
	return rv ? rv : reload(w);
}

int fsd_policy_hold(struct fsd_workload *w, const json_t *containers)
{
	int rv = 0;

	for (size_t i = 0; i < json_array_size(containers) && !rv; i++)
		rv = hold(w, json_array_get(containers, i));
	return rv;
}

static int release(struct fsd_workload *w, const json_t *container)
{
	char policy[POLICY_SIZE], note[PATH_MAX];
	AUTO_FREE char *before = NULL;
	int rv = fsd_text_read_file(note_of(w, container, note), POLICY_SIZE, &before);

	if (rv == -ENOENT)
		return 0;
	if (rv)
		return fsd_step_fail(w, rv, "cannot read %s: %s", note, fsd_text_strerror(rv));
	if (!policy_of(container, policy) && can_update(w))
		rv = update(w, container, fsd_text_trim(before));
	return rv ? rv : fsd_step_remove(w, note);
}

int fsd_policy_release(struct fsd_workload *w, const json_t *containers)
{
	int rv = 0;

	for (size_t i = 0; i < json_array_size(containers) && !rv; i++)
		rv = release(w, json_array_get(containers, i));
	if (rv || !access(NOTES "/podman", F_OK) ||
	    (access(BOOT_DROP_IN, F_OK) && access(SCOPE_DROP_IN, F_OK)))
		return rv;
	rv = fsd_step_remove(w, SCOPE_DROP_IN);
	if (!rv)
		rv = fsd_step_remove(w, BOOT_DROP_IN);
	return rv ? rv : reload(w);
}
