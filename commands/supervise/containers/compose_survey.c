/* Notes how a project runs, and checks that a machine could run it so. No label has the profiles, so they follow from the services
 * that run. See compose.h. */
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "scope.h"
#include "supervise/base/state.h"
#include "supervise/base/step.h"
#include "supervise/containers/binds.h"
#include "supervise/containers/compose.h"
#include "supervise/containers/restart_policy.h"

/* ---- the survey --------------------------------------------------------------------------------- */

static bool is_finished_job(const struct fsd_workload *w, const json_t *c)
{
	return fsd_says_at(c, "State.Status", "exited") &&
	       !json_integer_value(fsd_at(c, "State.ExitCode")) && !fsd_policy_was_always(w, c);
}

static bool are_down(const json_t *containers)
{
	FSD_EACH(container, containers)
		if (!fsd_engine_is_down(container))
			return false;
	return true;
}

/* The containers that run, perhaps with the finished jobs. In a project that is stopped, all but those jobs count as running. */
static json_t *in_use(const struct fsd_workload *w, const json_t *containers, bool with_jobs)
{
	const bool is_stopped = are_down(containers);
	json_t *used = json_array();

	FSD_EACH(c, containers) {
		if (is_finished_job(w, c) ? with_jobs : is_stopped || !fsd_engine_is_down(c))
			json_array_append(used, c);
	}
	return used;
}

/* Reads the services of all profiles, because Compose 2 shows only the enabled ones. A profile that is not in use may be broken,
 * so the second attempt names the `running` services. */
static int read_all(struct fsd_workload *w, json_t *how, const char *const *running,
		    json_t **services)
{
	json_auto_t *with_all = json_copy(how);
	AUTO_FREE char *text = NULL;
	const int rv = fsd_compose_ask(w, how, FSD_STRV("config", "--profiles"), &text);
	AUTO_STRV const char **profiles = fsd_strv_split(rv ? "*" : text, "\n");

	fsd_trait_set(with_all, FSD_TRAIT_PROFILE, profiles);
	if (!fsd_compose_read(w, with_all, NULL, services) ||
	    !fsd_compose_read(w, how, running, services))
		return 0;
	return fsd_compose_read(w, how, NULL, services);
}

/* The service's profile whose services match the containers best. */
static const char *best_profile(json_t *services, const json_t *profiles, const json_t *used)
{
	const char *best = NULL, *name;
	long best_score = LONG_MIN;
	json_t *service;

	for (size_t i = 0; i < json_array_size(profiles); i++) {
		long score = 0;

		json_object_foreach(services, name, service)
		{
			if (fsd_array_has(json_object_get(service, "profiles"),
					  fsd_array_text(profiles, i)))
				score += fsd_compose_count(used, name) ? 1 : -1;
		}
		if (score > best_score) {
			best = fsd_array_text(profiles, i);
			best_score = score;
		}
	}
	return best;
}

/* Sets the profiles in use in `how`. A finished job counts only if a running service needs it: it may reset the data. */
static int note_profiles(struct fsd_workload *w, json_t *how, const json_t *own, const json_t *used)
{
	json_auto_t *running = in_use(w, own, false);
	AUTO_STRV const char **names = fsd_compose_names(running);
	json_auto_t *services = NULL;
	AUTO_STRV const char **profiles = NULL;
	const int rv = read_all(w, how, names, &services);
	const char *name;
	json_t *service;

	fsd_trait_set(how, FSD_TRAIT_PROFILE, NULL);
	json_object_foreach(services, name, service)
	{
		if (!fsd_compose_is_enabled(how, service) && fsd_compose_count(used, name) &&
		    (fsd_strv_contains(names, name) ||
		     fsd_compose_is_needed(services, names, name)))
			fsd_strv_add_sorted(&profiles,
					    best_profile(services,
							 json_object_get(service, "profiles"),
							 used));
		fsd_trait_set(how, FSD_TRAIT_PROFILE, profiles);
	}
	return rv;
}

static size_t replicas_of(const json_t *service)
{
	const char *text = fsd_text_at(service, "deploy.replicas");

	if (!text[0])
		text = fsd_text_at(service, "scale");
	return text[0] ? strtoul(text, NULL, 10) : 1;
}

static void note_services(struct fsd_workload *w, json_t *how, json_t *services, const json_t *used)
{
	AUTO_STRV const char **names = fsd_compose_names(used);
	AUTO_STRV const char **counts = NULL;
	json_t *service;
	char text[NAME_MAX + 32];
	const char *name;

	json_object_foreach(services, name, service)
	{
		const size_t count = fsd_compose_count(used, name);
		const bool is_usual = count ? count == replicas_of(service)
					    : fsd_compose_is_needed(services, names, name);

		if (!fsd_compose_is_enabled(how, service))
			continue;
		snprintf(text, sizeof(text), "%s=%zu", name, count);
		fsd_strv_add_sorted(&counts, is_usual ? name : text);
		if (!count && !is_usual && replicas_of(service))
			fsd_step_warn(w,
				      "the service %s does not run, so no machine will start it. "
				      "If it should run, start it and repeat this command.",
				      name);
	}
	fsd_trait_set(how, FSD_TRAIT_SERVICE, counts);
}

/* "image", or the name of a variable, if the files now give the container another value; otherwise NULL. */
static const char *difference_of(const json_t *container, const json_t *service)
{
	const json_t *present = fsd_at(container, "Config.Env");
	const char *name;
	json_t *value;

	/* Podman adds the registry and the tag. */
	if (!strstr(fsd_text_at(container, "Config.Image"), fsd_text_at(service, "image")))
		return "image";
	json_object_foreach(json_object_get(service, "environment"), name, value)
	{
		json_auto_t *line = json_is_string(value)
					    ? json_sprintf("%s=%s", name, json_string_value(value))
					    : NULL;

		if (line && !fsd_array_has(present, json_string_value(line)))
			return name;
	}
	return NULL;
}

static void warn_of_differences(struct fsd_workload *w, const json_t *services,
				const json_t *running)
{
	FSD_EACH(c, running) {
		const json_t *service = json_object_get(services, fsd_engine_label(c, "service"));
		const char *difference = difference_of(c, service);

		if (!service)
			fsd_step_warn(
				w,
				"the project's files do not define %s, so no machine will start it.",
				fsd_engine_name(c));
		else if (difference)
			fsd_step_warn(
				w,
				"%s has another %s than the project's files give it, and the other "
				"machines follow the files. If a variable of your shell has set it, "
				"put that into the environment file.",
				fsd_engine_name(c), difference);
	}
}

static int survey_files(struct fsd_workload *w, json_t *how)
{
	AUTO_STRV const char **words = fsd_compose_words(w, how, FSD_STRV("up"));
	json_auto_t *services = NULL;
	char line[FSD_STRV_LINE_SIZE];
	const int rv = fsd_compose_read(w, how, NULL, &services);

	fsd_step_warn(
		w,
		"the project has no containers, so it will run as with \"%s\". If it needs other "
		"files or profiles, start it with those and repeat this command.",
		fsd_strv_line(words, line));
	json_object_set_new(how, FSD_TRAIT_BIND, fsd_compose_binds(w, how, services));
	return rv;
}

int fsd_compose_survey(struct fsd_workload *w)
{
	json_auto_t *own = fsd_compose_own(w);
	json_auto_t *used = in_use(w, own, true);
	json_auto_t *running = in_use(w, own, false);
	json_auto_t *services = NULL;
	json_t *how = w->traits = fsd_compose_how(w, own);
	int rv;

	if (!json_array_size(own))
		return survey_files(w, how);
	if (!fsd_compose_read_labels(w, own, how))
		fsd_step_warn(
			w,
			"a file that the project was started with is missing, so the other "
			"machines will run without it. Create its containers again, with absolute "
			"paths, and repeat this command.");
	if (are_down(own))
		fsd_step_warn(w, "the project is stopped, so check its services above. If they are "
				 "wrong, start it and repeat this command.");
	rv = fsd_binds_check(w, own, FSD_BINDS_OTHER_DIRECTORY);
	if (!rv)
		rv = note_profiles(w, how, own, used);
	if (!rv)
		rv = fsd_compose_read(w, how, NULL, &services);
	if (rv)
		return rv;
	note_services(w, how, services, used);
	warn_of_differences(w, services, running);
	json_object_set_new(how, FSD_TRAIT_BIND, fsd_binds_of(w, own));
	return 0;
}

int fsd_compose_places(struct fsd_workload *w, json_t *state)
{
	json_auto_t *own = fsd_compose_own(w);
	json_auto_t *how = fsd_compose_how(w, own);
	json_auto_t *services = NULL;
	const int rv = fsd_compose_read(w, how, NULL, &services);
	AUTO_STRV const char **wanted = fsd_compose_wanted(how, services);
	/* The files count too: a machine without the containers follows them. If they are broken, the check says so. */
	json_auto_t *planned = fsd_compose_as_containers(how, services);

	if (rv && !json_array_size(own))
		return rv;
	for (size_t i = 0; i < json_array_size(planned); i++)
		if (fsd_strv_contains(wanted,
				      fsd_engine_label(json_array_get(planned, i), "service")))
			json_array_append(own, json_array_get(planned, i));
	return fsd_state_add_mounts(w, own, state);
}

/* ---- the check ---------------------------------------------------------------------------------- */

static int check_presence(struct fsd_workload *w, const json_t *how)
{
	FSD_EACH_STRING(trait, FSD_STRV(FSD_TRAIT_DIRECTORY, FSD_TRAIT_FILE, FSD_TRAIT_ENV_FILE))
		FSD_EACH_TEXT(path, json_object_get(how, trait))
			if (access(path, F_OK))
				return fsd_step_fail(
					w, -ENOENT,
					"the Compose project needs %s: copy that from the first machine",
					path);
	return 0;
}

static void warn_of_missing_services(struct fsd_workload *w, const json_t *how,
				     const json_t *services)
{
	FSD_EACH_OWNED(name, fsd_compose_noted(how))
		if (!json_object_get(services, name))
			fsd_step_warn(w,
				      "the project's files on this machine lack the service %s: "
				      "copy them from the leader.",
				      name);
}

int fsd_compose_check(struct fsd_workload *w)
{
	json_auto_t *own = fsd_compose_own(w);
	json_auto_t *present = fsd_compose_how(w, own);
	json_auto_t *how = fsd_trait(w->traits, FSD_TRAIT_FILE) ? fsd_compose_how(w, NULL)
								: json_incref(present);
	json_auto_t *services = NULL;
	char line[FSD_STRV_LINE_SIZE];
	int rv = check_presence(w, how);

	if (!rv)
		rv = fsd_compose_read(w, how, NULL, &services);
	if (!rv) {
		warn_of_missing_services(w, how, services);
		rv = fsd_compose_check_files(w, how, services);
	}
	if (!json_array_size(own))
		return rv;
	if (rv)
		fsd_step_warn(w,
			      "a machine without the project's containers could not start it: %s",
			      w->error);
	if (fsd_trait(how, FSD_TRAIT_NAME) && !json_equal(how, present))
		fsd_step_warn(w,
			      "this machine's containers stem from other files than those above. "
			      "To have them created again, run: %s",
			      fsd_compose_removal(w, own, line));
	return fsd_compose_check_containers(w, own);
}
