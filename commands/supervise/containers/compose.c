/* A Compose project. Compose starts and stops it, because it knows the order. The engine tells what runs.
 *
 * A start has three steps: create the missing containers, check the binds, and start. Only an operator's `up` applies a changed
 * file to an existing container, unless that container has lost its network. A failover neither pulls nor builds an image,
 * because that could fail, or bring another version than the proof has found. Any other start does so if it cannot do without.
 */
#include "supervise/containers/compose.h"

#include <libgen.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/json.h"
#include "raftlog.h"
#include "scope.h"
#include "supervise/base/proof.h"
#include "supervise/base/state.h"
#include "supervise/base/step.h"
#include "supervise/containers/restart_policy.h"

/* Makes the command `tool` the workload's Compose. False if it does not run. */
static bool take_tool(struct fsd_workload *w, const char *const *tool)
{
	AUTO_STRV const char **words = fsd_strv_concat(tool, FSD_STRV("version"));
	AUTO_FREE char *version = NULL;

	fsd_strv_clear(&w->tool);
	fsd_strv_extend(&w->tool, tool);
	if (fsd_step_ask(w, (struct fsd_call){.words = words}, &version))
		return false;
	json_object_set_new(w->memory, "is_version_1",
			    json_boolean(strstr(version, "docker-compose version 1.")));
	return true;
}

static bool find_tool(struct fsd_workload *w)
{
	char program[32];

	snprintf(program, sizeof(program), "%s-compose", w->engine);
	return take_tool(w, FSD_STRV(w->engine, "compose")) || take_tool(w, FSD_STRV(program));
}

/* Finds the project's directory and file. A file that is a link stays in the directory of that link, as for Compose. */
static int find_files(struct fsd_workload *w)
{
	AUTO_FREE char *directory = NULL;
	char copy[PATH_MAX];
	struct stat about;

	snprintf(copy, sizeof(copy), "%s", w->name);
	if (!stat(w->name, &about))
		directory = realpath(S_ISDIR(about.st_mode) ? copy : dirname(copy), NULL);
	if (!directory)
		return fsd_step_fail(w, -errno, "cannot find the Compose project %s: %s", w->name,
				     strerror(errno));
	json_object_set_new(w->memory, "directory", json_string_nocheck(directory));
	if (!S_ISDIR(about.st_mode)) {
		snprintf(copy, sizeof(copy), "%s", w->name);
		snprintf(w->id, sizeof(w->id), "%s/%s", directory, basename(copy));
		json_object_set_new(w->memory, "file", json_string_nocheck(w->id));
		return 0;
	}
	snprintf(w->id, sizeof(w->id), "%s", directory);
	if (fsd_trait(w->traits, FSD_TRAIT_FILE) || fsd_compose_default_file(directory))
		return 0;
	return fsd_step_fail(w, -ENOENT, "%s has no compose.yaml: name the project's file", w->id);
}

static int find(struct fsd_workload *w)
{
	const bool may_choose = !w->engine;
	int rv = find_files(w);

	if (!rv)
		rv = fsd_engine_find(w, fsd_compose_list);
	if (rv < 0 || find_tool(w))
		return rv < 0 ? rv : 0;
	if (may_choose && !rv && !strcmp(w->engine, "docker")) {
		w->engine = "podman";
		if (find_tool(w))
			return 0;
		w->engine = "docker";
	}
	return fsd_step_fail(w, -ENOENT, "neither '%s compose' nor %s-compose works: install one",
			     w->engine, w->engine);
}

/* Does a `start` of the services `names` include the service `name`? */
static bool is_included(struct fsd_workload *w, const json_t *how, const char *const *names,
			const char *name)
{
	json_auto_t *services = NULL;
	AUTO_STRV const char **wanted = NULL;

	if (!names && !fsd_compose_read(w, how, NULL, &services))
		wanted = fsd_compose_wanted(how, services);
	return fsd_strv_contains(names ? names : wanted, name);
}

/* As fsd_compose_list(). An operator may have added or renamed a service since our start, so the files decide whether its end counts. */
static int list_and_adopt(struct fsd_workload *w, json_t **containers)
{
	const int rv = fsd_compose_list(w, containers);

	FSD_EACH(c, *containers) {
		json_auto_t *how =
			fsd_engine_ask_once(w, c) ? fsd_compose_how(w, *containers) : NULL;

		if (how && is_included(w, how, NULL, fsd_engine_label(c, "service")))
			fsd_engine_adopt(w, fsd_engine_label(c, "service"));
	}
	return rv;
}

static int look(struct fsd_workload *w, struct fsd_instance_state *out)
{
	return fsd_engine_look(w, list_and_adopt, out);
}

/* ---- starting ----------------------------------------------------------------------------------- */

/* Returns the new arguments of an `up` that only creates. `existing` says what becomes of containers. `fetches`: it may pull and
 * build images. */
static const char **creation(struct fsd_workload *w, const char *existing, bool fetches)
{
	return fsd_strv_concat(FSD_STRV("up", "--no-start"),
			       fetches ? FSD_STRV(existing)
				       : FSD_STRV("--no-build", existing,
						  fsd_compose_can_forbid_pull(w) ? "--pull=never"
										 : NULL));
}

/* Runs Compose with `arguments`, and then the services `names`. A creation that fetches no image has nothing to wait for. */
static int act(struct fsd_workload *w, const json_t *how, const char *const *arguments,
	       const char *const *names)
{
	AUTO_STRV const char **all = fsd_strv_concat(arguments, names);

	return fsd_compose_run(w, how, all,
			       fsd_strv_contains(arguments, "--no-build") ? FSD_STALL_MS
									  : FSD_ENGINE_START_MS);
}

static int scale(struct fsd_workload *w, const json_t *how, const char *name, long count,
		 bool fetches)
{
	AUTO_STRV const char **arguments = creation(w, "--no-recreate", fetches);

	fsd_strv_add(&arguments, "--no-deps");
	fsd_strv_addf(&arguments, "--scale=%s=%ld", name, count);
	return act(w, how, arguments, FSD_STRV(name));
}

/* Runs an `up` that creates the services `names`. Without the --scale options, it would keep only one container of a service. */
static int create_by_up(struct fsd_workload *w, const json_t *how, const char *const *names,
			const char *existing, bool fetches)
{
	AUTO_STRV const char **arguments = creation(w, existing, fetches);

	FSD_EACH_STRING(name, names)
		if (fsd_compose_scale(how, name) > 0)
			fsd_strv_addf(&arguments, "--scale=%s=%ld", name,
				      fsd_compose_scale(how, name));
	return act(w, how, arguments, names);
}

struct manner {
	bool replaces; /* it creates existing containers again */
	bool fetches;  /* it may pull or build missing images */
};

/* Creates the services `names`, or the usual ones if that is NULL. `any` is the name of one service.
 *
 * The first start replaces the containers of a project that was moved or whose file was renamed. They would keep their labels, so no
 * look might see them, and nothing would stop them. */
static int try_to_create(struct fsd_workload *w, const json_t *how, const char *const *names,
			 const char *any, struct manner manner)
{
	json_auto_t *own = fsd_compose_own(w);
	const char *existing = manner.replaces ? "--force-recreate" : "--no-recreate";
	struct fsd_instance_state observed;
	int rv = manner.fetches || fsd_compose_can_forbid_pull(w)
			 ? 0
			 : fsd_compose_refuse_pull(w, how, names, manner.replaces);

	if (rv)
		return rv;
	if (fsd_flag_at(w->memory, "is_version_1")) {
		/* Its `up --no-start` waits for dependencies to finish, and its `create` makes no networks. */
		rv = scale(w, how, any, (long)fsd_compose_count(own, any), manner.fetches);
		if (!rv)
			rv = act(w, how,
				 FSD_STRV("create", existing, manner.fetches ? NULL : "--no-build"),
				 names);
	} else {
		rv = create_by_up(w, how, names, existing, manner.fetches);
	}
	FSD_EACH_STRING(name, names)
		if (!rv && fsd_compose_scale(how, name) > 0)
			rv = scale(w, how, name, fsd_compose_scale(how, name), manner.fetches);
	return rv ? rv : look(w, &observed);
}

static int create(struct fsd_workload *w, const json_t *how, const char *const *names,
		  const char *any, bool replaces)
{
	const int rv =
		try_to_create(w, how, names, any, (struct manner){replaces, .fetches = false});

	if (!rv || rv == -ECANCELED || rv == -ETIMEDOUT || fsd_compose_is_failover(w))
		return rv;
	return try_to_create(w, how, names, any, (struct manner){replaces, .fetches = true});
}

/* Creates what is missing. Sets `*names` to the services to start, unless the traits leave that choice to Compose. */
static int complete(struct fsd_workload *w, const json_t *how, json_t *services,
		    const char ***names)
{
	json_auto_t *own = fsd_compose_own(w);
	AUTO_STRV const char **wanted = fsd_compose_wanted(how, services);
	const bool is_first = !json_array_size(own);
	const char *absent = is_first ? json_object_iter_key(json_object_iter(services)) : NULL;

	if (fsd_trait(how, FSD_TRAIT_SERVICE))
		fsd_strv_extend(names, wanted);
	FSD_EACH_STRING(name, wanted)
		if (!fsd_compose_count(own, name))
			absent = name;
	return absent ? create(w, how, *names, absent, is_first) : 0;
}

/* Fails if the engine has refused a container in a `start` of the services `names`. Compose 1 exits with 0 then. */
static int find_refusal(struct fsd_workload *w, const json_t *how, const char *const *names)
{
	json_auto_t *containers = NULL;
	const int rv = fsd_compose_list(w, &containers);

	FSD_EACH(c, containers) {
		if (!fsd_text_at(c, "State.Error")[0] ||
		    !is_included(w, how, names, fsd_engine_label(c, "service")) ||
		    !fsd_engine_note_refusal(w, c))
			continue;
		fsd_step_fail(w, -EIO, "the container %s cannot start", fsd_engine_name(c));
		return fsd_fail(w->error, -EIO, "the container %s cannot start: %s",
				fsd_engine_name(c), fsd_text_at(c, "State.Error"));
	}
	return rv;
}

/* Starts the services, unless a stop has been ordered: the steps before can outlast the leadership, or the mount. */
static int start_unless_cancelled(struct fsd_workload *w, const json_t *how,
				  const char *const *names)
{
	struct pollfd cancel = {.fd = w->cancel_fd, .events = POLLIN};

	if (w->cancel_fd && poll(&cancel, 1, 0) > 0)
		return fsd_step_fail(w, -ECANCELED, "the start of %s was cancelled", w->id);
	return act(w, how, FSD_STRV("start"), names);
}

static int check_and_start(struct fsd_workload *w, const json_t *how, const char *const *names)
{
	json_auto_t *own = fsd_compose_own(w);
	int rv = w->is_dry_run ? 0 : fsd_compose_check_containers(w, own);

	if (rv)
		return rv;
	fsd_engine_begin(w);
	rv = start_unless_cancelled(w, how, names);
	if (rv || !w->cancel_fd || !fsd_flag_at(w->memory, "is_version_1"))
		return rv;
	return find_refusal(w, how, names);
}

static bool says_network_is_gone(const char *error)
{
	for (const char *at = error; (at = strstr(at, "network "));) {
		at += strlen("network ");
		if (!strncmp(strchrnul(at, ' '), " not found", strlen(" not found")))
			return true;
	}
	return false;
}

/* Starts the services. Stopped containers know a network by its ID, so after `docker network prune` it replaces them. */
static int start_or_replace(struct fsd_workload *w, const json_t *how, const char *const *names)
{
	json_auto_t *own = fsd_compose_own(w);
	AUTO_STRV const char **present = fsd_compose_names(own);
	int rv = check_and_start(w, how, names);

	if (rv != -EIO || !says_network_is_gone(w->error))
		return rv;
	rv = create(w, how, names, fsd_strv_get(names ? names : present, 0), true);
	return rv ? rv : check_and_start(w, how, names);
}

/* After a `start` that has failed: if the engine has refused services on which no other depends, starts what Compose has left out.
 * The proxy then restarts the refused containers alone. Otherwise the failure stands. */
static int start_the_rest(struct fsd_workload *w, const json_t *how, json_t *services)
{
	AUTO_STRV const char **wanted = fsd_compose_wanted(how, services);
	AUTO_STRV const char **refused = NULL;
	AUTO_STRV const char **rest = NULL;
	json_auto_t *containers = NULL;

	if (fsd_compose_list(w, &containers))
		return -EIO;
	FSD_EACH(c, containers) {
		const char *name = fsd_engine_label(c, "service");

		if (!fsd_strv_contains(wanted, name))
			continue;
		if (fsd_engine_note_refusal(w, c))
			fsd_strv_add_once(&refused, name);
		else if (fsd_engine_is_unstarted(w, c))
			fsd_strv_add_once(&rest, name);
	}
	FSD_EACH_STRING(name, refused)
		if (fsd_compose_is_needed(services, wanted, name))
			return -EIO;
	if (!refused || fsd_strv_length(refused) == fsd_strv_length(wanted))
		return -EIO;
	fsd_log('W', "dqlitefs: %s", w->error);
	return rest ? start_unless_cancelled(w, how, rest) : 0;
}

/* Starts the project. Reading the files costs Compose 1 half a second, so one with just the noted services first tries without. */
static int start(struct fsd_workload *w)
{
	json_auto_t *own = fsd_compose_own(w);
	json_auto_t *how = fsd_compose_how(w, own);
	AUTO_STRV const char **present = fsd_compose_names(own);
	AUTO_STRV const char **noted = fsd_compose_noted(how);
	AUTO_STRV const char **names = NULL;
	json_auto_t *services = NULL;
	int first = 0, rv;

	if (json_array_size(own) && fsd_strv_equal(present, noted)) {
		first = start_or_replace(w, how, noted);
		if (first != -EIO)
			return first;
	}
	rv = fsd_compose_read(w, how, NULL, &services);
	if (!rv)
		rv = complete(w, how, services, &names);
	if (rv)
		return rv;
	rv = first && fsd_strv_equal(names, noted) ? first : start_or_replace(w, how, names);
	return rv == -EIO && w->cancel_fd ? start_the_rest(w, how, services) : rv;
}

/* ---- stopping and holding ----------------------------------------------------------------------- */

static void stop_in_order(struct fsd_workload *w)
{
	json_auto_t *own = fsd_compose_own(w);
	json_auto_t *how = json_array_size(own) > 1 ? fsd_compose_how(w, own) : NULL;

	if (how)
		fsd_compose_run(w, how, FSD_STRV("stop"), fsd_engine_stop_ms(w));
}

static int stop(struct fsd_workload *w)
{
	struct fsd_instance_state observed;
	int rv;

	json_object_del(w->memory, "before");
	rv = look(w, &observed);
	if (rv || observed.is_gone)
		return rv;
	/* The engine also stops a container whose service has left the file, or whose file is broken. */
	if (!w->grace_ms)
		stop_in_order(w);
	return fsd_engine_stop(w);
}

static int hold(struct fsd_workload *w)
{
	json_auto_t *containers = NULL;
	const int rv = fsd_compose_list(w, &containers);

	return rv ? rv : fsd_policy_hold(w, containers);
}

static int release(struct fsd_workload *w)
{
	json_auto_t *containers = NULL;
	const int rv = fsd_compose_list(w, &containers);

	return rv ? rv : fsd_policy_release(w, containers);
}

const struct fsd_workload_kind fsd_kind_compose = {.is_container = true,
						   .is_project = true,
						   .find = find,
						   .survey = fsd_compose_survey,
						   .check = fsd_compose_check,
						   .prove = fsd_compose_prove,
						   .places = fsd_compose_places,
						   .look = look,
						   .start = start,
						   .start_part = fsd_engine_start_part,
						   .stop = stop,
						   .kill = fsd_engine_kill,
						   .hold = hold,
						   .release = release};
