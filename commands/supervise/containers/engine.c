/* See engine.h.
 *
 * The workload's `memory` has "containers", those of the last look, and six maps from a container's ID to its start time:
 * "before" for those that were down when the workload was started, "stopped" for those that an operator has stopped,
 * "restarted" for those whose restart by the engine a look has reported, "refused" for those that the engine could not start,
 * "running" for those that ran last, and "asked" for those that fsd_engine_ask_once() has named.
 * "services" has the services of Compose that our start has run or tried, and the adopted ones, as keys. */
#include "supervise/containers/engine.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <xxhash.h>
#include "base/json.h"
#include "base/open_files.h"
#include "base/process.h"
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/containers/docker_cache.h"
#include "supervise/containers/restart_policy.h"

#define DEFAULT_STOP_S 10
#define STOP_SLACK_MS 10000
#define EVENT_DELAY_MS 300 /* Docker logs a stop after the container has ended */

static int number(const json_t *container, const char *path)
{
	return (int)json_integer_value(fsd_at(container, path));
}

const char *fsd_engine_label(const json_t *container, const char *name)
{
	char key[64];
	const char *value;

	snprintf(key, sizeof(key), FSD_COMPOSE_LABEL "%s", name);
	value = json_string_value(json_object_get(fsd_at(container, "Config.Labels"), key));
	return value ? value : "";
}

json_t *fsd_engine_containers(const struct fsd_workload *w)
{
	return json_object_get(w->memory, "containers");
}

int fsd_engine_inspect(struct fsd_workload *w, const char *const *names, json_t **containers)
{
	AUTO_STRV const char **words =
		fsd_strv_concat(FSD_STRV(w->engine, "container", "inspect"), names);
	AUTO_FREE char *text = NULL;
	const int rv = fsd_docker_cache_ask(w, words, &text);

	if (rv && !strcasestr(w->error, "no such container"))
		return rv;
	*containers = text && text[0] ? json_loads(text, JSON_ALLOW_NUL, NULL) : json_array();
	if (json_is_array(*containers))
		return 0;
	return fsd_step_fail(w, -EIO, "'%s container inspect' printed no list", w->engine);
}

/* ---- finding ------------------------------------------------------------------------------------ */

static uid_t user_of(const json_t *container)
{
	const char *user = fsd_text_at(container, "Config.User");
	const char after = user[strspn(user, "0123456789")];

	if (!after || after == ':')
		return (uid_t)strtoul(user, NULL, 10);
	return strcmp(user, "root") ? FSD_UNKNOWN_USER : 0;
}

static int describe(struct fsd_workload *w, const json_t *containers)
{
	for (size_t i = 0; i < json_array_size(containers); i++) {
		const json_t *c = json_array_get(containers, i);
		const bool is_removed = fsd_flag_at(c, "HostConfig.AutoRemove");
		const char *unit = fsd_text_at(c, "Config.Labels.PODMAN_SYSTEMD_UNIT");

		if (is_removed && unit[0])
			return fsd_step_fail(
				w, -EINVAL,
				"systemd runs the container %s: give --service %s instead",
				fsd_engine_name(c), unit);
		if (is_removed)
			return fsd_step_fail(
				w, -EINVAL,
				"a stop would remove the container %s: create it without --rm",
				fsd_engine_name(c));
		w->user = !i || w->user == user_of(c) ? user_of(c) : FSD_UNKNOWN_USER;
	}
	return (int)json_array_size(containers);
}

/* Chooses the engine that has the containers, and lists them. `docker` may be Podman's script, which shows the same ones. */
static int choose_engine(struct fsd_workload *w, fsd_engine_lister *list, json_t **containers)
{
	json_auto_t *of_podman = NULL;
	json_auto_t *of_docker = NULL;
	struct fsd_workload podman_failure;
	int podman, docker;

	w->engine = "podman";
	podman = list(w, &of_podman);
	fsd_step_fail_as(&podman_failure, podman, w);
	w->engine = "docker";
	docker = list(w, &of_docker);
	if (podman == -ENOENT && docker == -ENOENT)
		return fsd_step_fail(w, -ENOENT, "neither podman nor docker is installed");
	if (json_array_size(of_podman) && json_array_size(of_docker) &&
	    !json_equal(fsd_at(json_array_get(of_podman, 0), "Id"),
			fsd_at(json_array_get(of_docker, 0), "Id")))
		return fsd_step_fail(w, -EINVAL, "both podman and docker have %s: add --engine",
				     w->name);
	/* A Podman that fails may have the containers, unless Docker does. */
	if (!json_array_size(of_podman) && docker != -ENOENT &&
	    (!podman || podman == -ENOENT || json_array_size(of_docker))) {
		*containers = json_incref(of_docker);
		return docker;
	}
	w->engine = "podman";
	*containers = json_incref(of_podman);
	return fsd_step_fail_as(w, podman, &podman_failure);
}

int fsd_engine_find(struct fsd_workload *w, fsd_engine_lister *list)
{
	json_auto_t *containers = NULL;
	int rv;

	if (w->engine && strcmp(w->engine, "podman") != 0 && strcmp(w->engine, "docker") != 0)
		return fsd_step_fail(w, -EINVAL, "--engine %s: give podman or docker", w->engine);
	rv = w->engine ? list(w, &containers) : choose_engine(w, list, &containers);
	json_object_set(w->memory, "containers", containers);
	return rv ? rv : describe(w, containers);
}

/* ---- looking ------------------------------------------------------------------------------------ */

static bool has_status(const json_t *container, const char *status)
{
	return fsd_says_at(container, "State.Status", status);
}

bool fsd_engine_is_down(const json_t *c)
{
	return has_status(c, "exited") || has_status(c, "stopped") || has_status(c, "dead") ||
	       has_status(c, "created") || has_status(c, "configured") ||
	       has_status(c, "initialized");
}

/* In our PID namespace, the process's parent (conmon or a shim) has the container's ID as an argument. */
pid_t fsd_engine_pid(const json_t *container)
{
	const char *id = fsd_text_at(container, "Id");
	const pid_t pid = number(container, "State.Pid");
	char text[PATH_MAX];
	const size_t len =
		pid > 0 ? fsd_process_read(fsd_process_parent(pid), "cmdline", text, sizeof(text))
			: 0;

	return len && memmem(text, len, id, strlen(id)) ? pid : 0;
}

/* Has the engine logged an event of this name since the container's start? */
static bool has_event(struct fsd_workload *w, const json_t *container, const char *event)
{
	char which[128], what[32], end[64] = "--stream=false";
	AUTO_FREE char *events = NULL;
	struct timespec now;

	if (strcmp(w->engine, "podman") != 0 && !clock_gettime(CLOCK_REALTIME, &now)) {
		const int64_t ms = now.tv_sec * 1000 + now.tv_nsec / 1000000 + EVENT_DELAY_MS;

		snprintf(end, sizeof(end), "--until=%" PRId64 ".%03" PRId64, ms / 1000, ms % 1000);
	}
	snprintf(which, sizeof(which), "container=%s", fsd_text_at(container, "Id"));
	snprintf(what, sizeof(what), "event=%s", event);
	return !fsd_step_ask(w,
			     FSD_CALL(w->engine, "events", "--filter", which, "--filter", what,
				      "--since", fsd_text_at(container, "State.StartedAt"), end),
			     &events) &&
	       events[0];
}

/* Was the container stopped on purpose? Podman does not log every stop. Version 5 has a flag. Version 4 would restart a crashed
 * container by its policy, unless it lost the exit code. `podman kill` looks the same in both. In doubt it has crashed. */
static bool engine_says_stopped(struct fsd_workload *w, const json_t *container)
{
	const char *policy = fsd_text_at(container, "HostConfig.RestartPolicy.Name");
	const bool would_restart = !strcmp(w->engine, "podman") &&
				   number(container, "State.ExitCode") >= 0 &&
				   (!strcmp(policy, "always") || !strcmp(policy, "unless-stopped"));

	if (would_restart || fsd_flag_at(container, "State.StoppedByUser"))
		return !has_event(w, container, "kill");
	return has_event(w, container, "stop");
}

static bool is_noted(const struct fsd_workload *w, const char *key, const json_t *c)
{
	return json_equal(json_object_get(json_object_get(w->memory, key), fsd_text_at(c, "Id")),
			  fsd_at(c, "State.StartedAt"));
}

static void note(struct fsd_workload *w, const char *key, const json_t *c)
{
	json_object_set_new(json_object_get(w->memory, key), fsd_text_at(c, "Id"),
			    json_string(fsd_text_at(c, "State.StartedAt")));
}

/* As engine_says_stopped(), but remembers a yes, because Docker has only its last 256 events, and none after its restart. */
static bool was_stopped(struct fsd_workload *w, const json_t *c)
{
	if (!is_noted(w, "stopped", c) && engine_says_stopped(w, c))
		note(w, "stopped", c);
	return is_noted(w, "stopped", c);
}

static bool is_new(const json_t *c)
{
	return has_status(c, "created") || has_status(c, "initialized");
}

bool fsd_engine_is_unstarted(const struct fsd_workload *w, const json_t *c)
{
	return fsd_engine_is_down(c) && (is_new(c) || is_noted(w, "before", c));
}

bool fsd_engine_note_refusal(struct fsd_workload *w, const json_t *c)
{
	if (fsd_engine_is_down(c) && fsd_text_at(c, "State.Error")[0])
		note(w, "refused", c);
	return is_noted(w, "refused", c);
}

/* The container that was created or has ended last. When all are down, it tells why. */
static const json_t *last_to_change(const json_t *containers)
{
	const json_t *last = NULL;
	const char *latest = "";

	for (size_t i = 0; i < json_array_size(containers); i++) {
		const json_t *c = json_array_get(containers, i);
		const char *time = fsd_text_at(c, is_new(c) ? "Created" : "State.FinishedAt");

		if (strcmp(time, latest) >= 0) {
			last = c;
			latest = time;
		}
	}
	return last;
}

/* Is it no part of the application, such as a tool that an operator has started? If it has crashed, the hold has taken its restart
 * policy's duty. */
static bool is_extra(struct fsd_workload *w, const json_t *c)
{
	const json_t *services = json_object_get(w->memory, "services");

	return json_object_size(services) &&
	       !json_object_get(services, fsd_engine_label(c, "service")) &&
	       (!fsd_policy_was_always(w, c) || was_stopped(w, c));
}

bool fsd_engine_ask_once(struct fsd_workload *w, const json_t *c)
{
	if (!json_object_get(w->memory, "before") || !fsd_engine_is_down(c) ||
	    fsd_engine_is_unstarted(w, c) || is_noted(w, "asked", c) || !is_extra(w, c))
		return false;
	note(w, "asked", c);
	return true;
}

void fsd_engine_adopt(struct fsd_workload *w, const char *service)
{
	json_object_set_new(json_object_get(w->memory, "services"), service, json_true());
}

/* Notes the "services" at the first look after our start. */
static void note_services(struct fsd_workload *w, const json_t *containers)
{
	if (!w->kind->is_project || !json_object_get(w->memory, "before") ||
	    json_object_get(w->memory, "services"))
		return;
	json_object_set_new(w->memory, "services", json_object());
	FSD_EACH(c, containers)
		if (!fsd_engine_is_unstarted(w, c) || is_noted(w, "refused", c))
			fsd_engine_adopt(w, fsd_engine_label(c, "service"));
}

/* The container's phase. Unless it `is_last`, it may be down without harm: not started, or a finished job such as a migration. */
static enum fsd_phase phase_of(struct fsd_workload *w, const json_t *c, bool is_last)
{
	if (has_status(c, "stopping") || has_status(c, "removing"))
		return FSD_PHASE_STOPPING;
	if (has_status(c, "restarting"))
		return FSD_PHASE_ENDED;
	if (!fsd_engine_is_down(c) && number(c, "RestartCount") && !is_noted(w, "restarted", c)) {
		note(w, "restarted", c);
		return FSD_PHASE_ENDED;
	}
	if (!fsd_engine_is_down(c))
		return FSD_PHASE_UP;
	if (json_object_get(w->memory, "before") && is_noted(w, "refused", c))
		return FSD_PHASE_ENDED;
	if (!json_object_get(w->memory, "before") || fsd_engine_is_unstarted(w, c) ||
	    is_extra(w, c))
		return is_last ? FSD_PHASE_STOPPED : FSD_PHASE_UP;
	if (!number(c, "State.ExitCode") && !fsd_policy_was_always(w, c))
		return is_last && was_stopped(w, c) ? FSD_PHASE_STOPPED : FSD_PHASE_UP;
	return was_stopped(w, c) ? FSD_PHASE_STOPPED : FSD_PHASE_ENDED;
}

static void add_part(const json_t *c, enum fsd_phase phase, uint64_t instance,
		     struct fsd_instance_state *observed)
{
	struct fsd_part_state *part = &observed->parts[observed->part_count++];

	*part = (struct fsd_part_state){.phase = phase,
					.instance = instance,
					.is_brief = fsd_engine_is_down(c) && phase == FSD_PHASE_UP,
					.restarts_itself = !fsd_engine_is_down(c)};
	snprintf(part->name, sizeof(part->name), "%s", fsd_engine_name(c));
}

static void judge(struct fsd_workload *w, const json_t *c, struct fsd_instance_state *observed)
{
	const enum fsd_phase phase =
		phase_of(w, c, observed->is_gone && c == last_to_change(fsd_engine_containers(w)));
	const char *started = fsd_text_at(c, "State.StartedAt");
	const uint64_t instance = XXH64(started, strlen(started), 0);
	const size_t count = json_array_size(fsd_engine_containers(w));
	const pid_t pid = fsd_engine_is_down(c) ? 0 : fsd_engine_pid(c);

	observed->instance += instance;
	observed->restarts_itself |= phase == FSD_PHASE_ENDED && !fsd_engine_is_down(c);
	if (count > 1 && count <= FSD_INSTANCE_PIDS)
		add_part(c, phase, instance, observed);
	observed->is_held &= fsd_policy_is_held(w, c);
	if (pid && observed->pid_count < FSD_INSTANCE_PIDS)
		observed->pids[observed->pid_count++] = pid;
	if (phase > observed->phase)
		observed->phase = phase;
	if (phase == FSD_PHASE_ENDED && fsd_engine_is_down(c))
		snprintf(observed->cause, sizeof(observed->cause), "it exited with code %d",
			 number(c, "State.ExitCode"));
}

static void note_running(struct fsd_workload *w, const json_t *containers)
{
	json_object_set_new(w->memory, "running", json_object());
	for (size_t i = 0; i < json_array_size(containers); i++)
		if (!fsd_engine_is_down(json_array_get(containers, i)))
			note(w, "running", json_array_get(containers, i));
}

/* Has one of the containers that ran last been removed? */
static bool has_lost_one(const struct fsd_workload *w, const json_t *containers)
{
	const json_t *running = json_object_get(w->memory, "running");
	size_t count = 0;

	for (size_t i = 0; i < json_array_size(containers); i++)
		count += !!json_object_get(running,
					   fsd_text_at(json_array_get(containers, i), "Id"));
	return count < json_object_size(running);
}

int fsd_engine_look(struct fsd_workload *w, fsd_engine_lister *list, struct fsd_instance_state *out)
{
	json_auto_t *containers = NULL;
	const int rv = list(w, &containers);
	const size_t count = json_array_size(containers);

	if (rv)
		return rv;
	json_object_set(w->memory, "containers", containers);
	note_services(w, containers);
	*out = (struct fsd_instance_state){.phase = count ? FSD_PHASE_UP : FSD_PHASE_STOPPED,
					   .is_gone = true,
					   .is_held = true,
					   .instance =
						   1, /* 0 would mean that no start has ended yet */
					   .cause = "it exited"};
	for (size_t i = 0; i < count; i++)
		out->is_gone &= fsd_engine_is_down(json_array_get(containers, i));
	for (size_t i = 0; i < count; i++)
		judge(w, json_array_get(containers, i), out);
	if (out->is_gone && out->phase == FSD_PHASE_UP) {
		/* An operator who removes the application's container can leave a finished job. */
		out->phase = has_lost_one(w, containers) ? FSD_PHASE_STOPPED : FSD_PHASE_ENDED;
		snprintf(out->cause, sizeof(out->cause), "it exited with code 0");
	}
	if (!out->is_gone)
		note_running(w, containers);
	return 0;
}

/* ---- starting and stopping ---------------------------------------------------------------------- */

void fsd_engine_begin(struct fsd_workload *w)
{
	const json_t *containers = fsd_engine_containers(w);

	json_object_set_new(w->memory, "before", json_object());
	json_object_set_new(w->memory, "stopped", json_object());
	json_object_set_new(w->memory, "restarted", json_object());
	json_object_set_new(w->memory, "refused", json_object());
	json_object_set_new(w->memory, "asked", json_object());
	json_object_del(w->memory, "services");
	note_running(w, containers);
	for (size_t i = 0; i < json_array_size(containers); i++)
		if (fsd_engine_is_down(json_array_get(containers, i)))
			note(w, "before", json_array_get(containers, i));
}

int fsd_engine_start_part(struct fsd_workload *w, const char *name)
{
	return fsd_step_run(w, FSD_CALL(w->engine, "start", name));
}

static bool lacks_stop_timeout(const struct fsd_workload *w)
{
	FSD_EACH(container, fsd_engine_containers(w))
		if (number(container, "Config.StopTimeout") < 0 && !w->grace_ms)
			return true;
	return false;
}

uint64_t fsd_engine_stop_ms(const struct fsd_workload *w)
{
	const json_t *containers = fsd_engine_containers(w);
	uint64_t ms = STOP_SLACK_MS;

	for (size_t i = 0; i < json_array_size(containers); i++) {
		const int own_s = number(json_array_get(containers, i), "Config.StopTimeout");

		if (own_s < 0 && !w->grace_ms)
			ms += FSD_STOP_MS;
		else
			ms += w->grace_ms ? w->grace_ms
					  : 1000 * (uint64_t)(own_s ? own_s : DEFAULT_STOP_S);
	}
	return ms;
}

/* Runs `command` on the containers of the last look: those that run, or all with `is_any_status`. */
static int act_on_all(struct fsd_workload *w, const char *const *command, bool is_any_status)
{
	AUTO_STRV const char **words = fsd_strv_copy(command);

	json_object_del(w->memory, "before");
	FSD_EACH(container, fsd_engine_containers(w))
		if (is_any_status || !fsd_engine_is_down(container))
			fsd_strv_add(&words, fsd_engine_name(container));
	if (fsd_strv_equal(words, command))
		return 0;
	return fsd_step_run(w,
			    (struct fsd_call){.words = words, .limit_ms = fsd_engine_stop_ms(w)});
}

int fsd_engine_stop(struct fsd_workload *w)
{
	char seconds[32];
	int rv;

	snprintf(seconds, sizeof(seconds), "%" PRIu64, (w->grace_ms + 999) / 1000);
	rv = act_on_all(w, FSD_STRV(w->engine, "stop", w->grace_ms ? "-t" : NULL, seconds), true);
	return rv == -ETIMEDOUT && lacks_stop_timeout(w) ? -EINPROGRESS : rv;
}

int fsd_engine_kill(struct fsd_workload *w)
{
	/* After `podman kill`, unlike after a stop, the restart policy can apply. */
	const int rv = act_on_all(w, FSD_STRV(w->engine, "stop", "-t", "0"), false);

	return rv ? act_on_all(w, FSD_STRV(w->engine, "kill"), false) : 0;
}
