/* See directory_users.h. It finds the uses, keeps the worst of each container, unit or other process, and prints a line for each. */
#include "setup/survey/directory_users.h"

#include <string.h>
#include "base/json.h"
#include "base/open_files.h"
#include "base/process.h"
#include "client/cli.h"
#include "mount/mountinfo.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/base/manager.h"
#include "setup/data/directory.h"
#include "setup/data/places.h"
#include "setup/survey/uses.h"
#include "setup/units/application.h"
#include "setup/units/members.h"
#include "setup/units/services.h"
#include "supervise/base/step.h"
#include "supervise/containers/engine.h"
#include "supervise/systemd/unit_state.h"

#define DEPENDENTS "RequiredBy,RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo"
#define SIGNS_OF_WRAPPER "ExecStop,ExecStopPost,PAMName,PIDFile"

enum occasion { BEFORE_STOP, AFTER_STOP, LEAVING, EXPORT, BEFORE_RESTART, AT_RESTART };

struct bystander {
	struct bystander *next;
	const char *key;
	struct fsd_manager manager; /* all zeros for a bind of this mount namespace */
	struct fsd_use use;
};

struct survey {
	struct fsd_job *job;
	enum occasion occasion;
	const char *directory;
	const char *place; /* where the application knows it */
	const char *const *stopping_units;
	const char *own_unit; /* such as ssh.service, or NULL */
	bool has_own_shell;
	struct bystander *first;
};

static const char *shown(const char *text)
{
	char out[FSD_SHOWN_SIZE];

	return fsd_setup_text("%s", fsd_shown(text, out));
}

/* ---- what stops with the application ------------------------------------------------------------ */

/* Appends `name` to `units`, followed by the units that systemd stops with it. */
static void add_with_dependents(const char ***units, const char *name)
{
	size_t next = fsd_strv_length(*units);

	for (fsd_strv_add_once(units, name); next < fsd_strv_length(*units); next++) {
		json_auto_t *unit = fsd_machine_unit(fsd_strv_get(*units, next), DEPENDENTS);

		FSD_EACH_OWNED(dependent, fsd_unit_related(unit, DEPENDENTS))
			fsd_strv_add_once(units, dependent);
	}
}

/* Appends the application's services to `units`, each followed by the units that systemd stops with it. */
static void add_application(const char ***units, const struct fsd_job *job)
{
	FSD_EACH_MEMBER(member, &job->application)
		if (member->kind == &fsd_kind_unit)
			add_with_dependents(units, member->service);
}

static const char *const *stopping_units(const struct fsd_job *job, enum occasion occasion)
{
	const char **units = NULL;

	for (enum fsd_service_id id = 0; id < FSD_UNITS; id++)
		fsd_strv_add(&units, fsd_service_unit(job, id));
	if (occasion != AFTER_STOP)
		add_application(&units, job);
	return fsd_setup_list(units);
}

/* Waits for the units that stop with the application. `systemctl stop` does not, but a second stop joins the one under way. */
static void await_dependents(const struct fsd_job *job)
{
	AUTO_STRV const char **units = NULL;

	if (job->stage < FSD_STAGE_MOVED)
		add_application(&units, job);
	FSD_EACH_STRING(unit, units ? units + 1 : NULL) {
		const char *jobs = fsd_machine_ask(FSD_STRV("systemctl", "list-jobs", "--", unit));

		if (strstr(jobs, " stop "))
			fsd_machine_run(FSD_OUTPUT_DROPPED,
					FSD_STRV("systemctl", "stop", "--", unit));
	}
}

static bool stops_anyway(const struct survey *s, const struct fsd_manager *manager)
{
	const struct fsd_workload *w = &s->job->application;
	const json_t *containers = s->occasion != AFTER_STOP && w->kind && w->kind->is_container
					   ? fsd_engine_containers(w)
					   : NULL;

	for (size_t i = 0; manager->container && i < json_array_size(containers); i++)
		if (!strcmp(manager->container, fsd_text_at(json_array_get(containers, i), "Id")))
			return true;
	return fsd_manager_descends_from(manager->pid, s->stopping_units);
}

static int find_engine_client(const struct fsd_process *process, void *arg)
{
	const struct survey *s = arg;

	return fsd_manager_is_engine_client(process->pid) &&
			       fsd_manager_descends_from(process->pid, s->stopping_units)
		       ? -EEXIST
		       : 0;
}

/* Might the application's unit be a wrapper that has started this process? A unit can wrap a container, or a program in a
 * login session. One without a process can also wrap a program of another unit, as with supervisorctl. Only its stop shows
 * that. */
static bool may_wrap(struct survey *s, const struct fsd_workload *w,
		     const struct fsd_manager *manager)
{
	json_auto_t *unit = NULL;
	AUTO_STRV const char **signs = NULL;

	if (s->occasion == AFTER_STOP || w->kind != &fsd_kind_unit || !manager->pid ||
	    (manager->unit && fsd_machine_unit_pid(w->service)) ||
	    !fsd_setup_application_runs(s->job))
		return false;
	unit = fsd_machine_unit(w->service, SIGNS_OF_WRAPPER);
	signs = fsd_unit_related(unit, SIGNS_OF_WRAPPER);
	return signs || (manager->container && fsd_process_visit_all(find_engine_client, s));
}

static bool may_be_wrapped(struct survey *s, const struct fsd_manager *manager)
{
	FSD_EACH_MEMBER(member, &s->job->application)
		if (may_wrap(s, member, manager))
			return true;
	return false;
}

/* ---- the survey --------------------------------------------------------------------------------- */

static bool has_started_setup(pid_t pid)
{
	pid_t own = getpid();

	while (own && own != pid)
		own = fsd_process_parent(own);
	return own;
}

/* Is the process part of the operator's command line, such as `tee` after setup in a pipeline? */
static bool is_in_same_command(pid_t pid)
{
	return getpgid(pid) == getpgrp() && has_started_setup(fsd_process_parent(pid));
}

/* Has the process ended? A short-lived worker of the application has no unit any more by the time that we ask. */
static bool has_ended(pid_t pid)
{
	return pid && strchr("ZX", fsd_process_state(pid)); /* which also finds NUL */
}

static void keep_worst(struct survey *s, const struct fsd_manager *manager,
		       const struct fsd_use *use)
{
	const char *key = manager->container ? manager->container : manager->unit;
	struct bystander **at = &s->first;

	if (!key)
		key = use->pid ? fsd_setup_text("%d", use->pid) : fsd_setup_text("%s", use->path);
	while (*at && strcmp((*at)->key, key) != 0)
		at = &(*at)->next;
	if (*at && (*at)->use.kind >= use->kind)
		return;
	if (!*at)
		*at = calloc(1, sizeof(**at));
	if (!*at)
		abort(); /* as fsd_setup_text() */
	**at = (struct bystander){(*at)->next,
				  key,
				  *manager,
				  {use->kind, use->pid, fsd_setup_text("%s", use->path)}};
}

static void note_use(const struct fsd_use *use, void *arg)
{
	struct fsd_manager manager = fsd_manager_of(use->pid);
	struct survey *s = arg;

	if (!use->pid && fsd_plan_has(&s->job->plan, FSD_PLAN_BOUND, use->path))
		return;
	if (use->kind == FSD_USE_WORKING_DIRECTORY) {
		s->has_own_shell |= has_started_setup(use->pid);
		if (has_started_setup(use->pid) || is_in_same_command(use->pid) ||
		    fsd_manager_is_engine_client(use->pid))
			return;
	}
	if (stops_anyway(s, &manager) || has_ended(use->pid))
		return;
	/* Nobody should stop containerd.service because of a container, or ssh.service because of a login. */
	if (manager.container || manager.has_terminal ||
	    (manager.unit && s->own_unit && !strcmp(manager.unit, s->own_unit)))
		manager.unit = NULL;
	keep_worst(s, &manager, use);
}

/* ---- the verdicts ------------------------------------------------------------------------------- */

static bool is_in_the_way(const struct survey *s, const struct bystander *b)
{
	const enum fsd_use_kind kind = b->use.kind;

	if (s->occasion == LEAVING)
		return false;
	if (s->occasion >= BEFORE_RESTART && b->manager.container) /* its scheduler replaces it */
		return false;
	/* Through any other use, a write fails once the mount has ended. */
	if (s->occasion >= EXPORT)
		return kind == FSD_USE_WRITING || kind == FSD_USE_READING;
	return kind >= FSD_USE_BIND ||
	       (kind == FSD_USE_WORKING_DIRECTORY && (b->manager.unit || b->manager.container));
}

static const char *describe_use(const struct survey *s, const struct fsd_use *use)
{
	const char *path = shown(use->path);
	const char *file =
		strcmp(use->path, s->directory) ? path : fsd_setup_text("a file in %s", path);

	switch (use->kind) {
	case FSD_USE_PARENT:
		return fsd_setup_text("binds a directory above %s at %s", s->directory, path);
	case FSD_USE_READ_ONLY_BIND:
	case FSD_USE_BIND:
		return fsd_setup_text("binds files of %s at %s", s->directory, path);
	case FSD_USE_WORKING_DIRECTORY:
		return fsd_setup_text("has its working directory in %s", path);
	case FSD_USE_OPEN_DIRECTORY:
		return fsd_setup_text("has %s open", path);
	default:
		return fsd_setup_text("has %s open%s", file,
				      use->kind == FSD_USE_WRITING ? " for writing" : "");
	}
}

struct wording {
	const char *name, *stop, *restart;
};

static struct wording managed_by(const char *client, const char *article, const char *name)
{
	return (struct wording){fsd_setup_text("%s%s", article, name),
				fsd_setup_text("run: %s stop %s", client, fsd_setup_word(name)),
				fsd_setup_text("run: %s restart %s", client, fsd_setup_word(name))};
}

static struct wording wording_of(const struct survey *s, const struct bystander *b)
{
	const char *container = fsd_manager_container_name(&b->manager);
	char name[FSD_PROCESS_NAME_SIZE * 2];

	if (container)
		return managed_by(b->manager.engine, "the container ", container);
	if (b->manager.unit)
		return managed_by("systemctl", "", b->manager.unit);
	if (!b->use.pid)
		return (struct wording){"this machine",
					fsd_setup_text("run: umount %s",
						       fsd_setup_word(b->use.path)),
					"unmount that bind, and mount it again."};
	fsd_process_name(b->use.pid, name, sizeof(name));
	return (struct wording){
		fsd_setup_text("process %d (%s)%s", b->use.pid, shown(name),
			       b->manager.container ? " in a container" : ""),
		"stop it",
		b->use.kind == FSD_USE_WORKING_DIRECTORY
			? fsd_setup_text("restart it, or if it is a shell, type there: cd %s",
					 fsd_setup_word(s->place))
			: "restart it."};
}

/* A line of advice on adding the process's unit or container to the application; "" if that is not possible. */
static const char *how_to_take_in(const struct survey *s, const struct bystander *b)
{
	const enum fsd_plan_key key = b->manager.container ? FSD_PLAN_CONTAINER : FSD_PLAN_SERVICE;
	const char *name =
		b->manager.container ? fsd_manager_container_name(&b->manager) : b->manager.unit;

	if (!name || s->occasion > AFTER_STOP || !s->job->request->given.of[key])
		return "";
	return fsd_setup_text(
		"\n  If it belongs to the application, instead repeat this command with%s",
		fsd_members_options(key,
				    fsd_setup_list(fsd_strv_union(fsd_plan_list(&s->job->plan, key),
								  FSD_STRV(name)))));
}

/* Is it safe to stop the unit and start it again? A job in progress would begin anew, and a transient unit would be gone. */
static bool can_restart(const char *name)
{
	json_auto_t *unit = name ? fsd_machine_unit(name, "ActiveState,Transient") : NULL;

	return fsd_says_at(unit, "ActiveState", "active") && fsd_says_at(unit, "Transient", "no");
}

static void plan_restart(struct survey *s, const char *service)
{
	const char **units = NULL;

	add_with_dependents(&units, service);
	FSD_EACH_OWNED(unit, units) {
		if (!can_restart(unit))
			continue;
		if (s->occasion == AT_RESTART)
			fsd_plan_add(&s->job->plan, FSD_PLAN_STOPPED, FSD_STRV(unit));
		else
			fsd_job_warn(s->job, fsd_setup_text("%s restarts with the node.", unit));
	}
}

/* Warns of a process that uses the directory, or returns false after an error message if it is in setup's way. */
static bool judge(struct survey *s, const struct bystander *b)
{
	const bool refuses = is_in_the_way(s, b);
	struct wording words;

	if (s->occasion >= BEFORE_RESTART && can_restart(b->manager.unit)) {
		plan_restart(s, b->manager.unit);
		return true;
	}
	if (s->occasion == AT_RESTART ||
	    (refuses ? may_be_wrapped(s, &b->manager) : s->occasion == AFTER_STOP))
		return true;
	words = wording_of(s, b);
	if (refuses)
		return fsd_setup_fail("%s %s; %s%s", words.name, describe_use(s, &b->use),
				      words.stop, how_to_take_in(s, b));
	fsd_job_warn(
		s->job,
		fsd_setup_text(
			"%s %s, and will not see the current files.\nWhen this command has finished, %s",
			words.name, describe_use(s, &b->use), words.restart));
	return true;
}

static bool survey(struct fsd_job *job, enum occasion occasion, const char *directory,
		   const char *place)
{
	/* A joining machine mounts over an empty directory. */
	const bool stays = occasion <= AFTER_STOP && job->plan.of[FSD_PLAN_JOIN] &&
			   !strcmp(place, job->mountpoint) && fsd_directory_is_empty(directory);
	struct survey s = {.job = job,
			   .occasion = occasion,
			   .directory = directory,
			   .place = place,
			   .stopping_units = stopping_units(job, occasion),
			   .own_unit = fsd_manager_of(getpid()).unit};
	const bool is_complete = fsd_uses_of_files(directory, note_use, &s) &&
				 fsd_uses_of_binds(directory, stays, note_use, &s);
	bool is_free = true;

	while (s.first) {
		AUTO_FREE struct bystander *b = s.first;

		s.first = b->next;
		is_free &= judge(&s, b);
	}
	if (s.has_own_shell && occasion != AFTER_STOP)
		fsd_job_warn(
			job,
			fsd_setup_text(
				"your shell stands in %s, and will not see the current files.\nWhen this command has finished, type: cd %s",
				directory, fsd_setup_word(place)));
	if (!is_free)
		fsd_setup_fail(
			"%s is about to be %s, and what is named above would keep using the old files: stop that, repeat this command, and start it again afterwards",
			place, occasion == BEFORE_RESTART ? "mounted again" : "replaced");
	return is_complete && is_free;
}

/* ---- the occasions ------------------------------------------------------------------------------ */

/* Surveys the users of each original directory. An interrupted setup may have moved it already, or mounted over an empty one. */
static bool survey_original(struct fsd_job *job, enum occasion occasion)
{
	struct fsd_mountinfo mount;
	bool is_free = true;

	FSD_EACH_STRING(path, fsd_places_replicated(job)) {
		const char *original = fsd_places_aside(job, path);

		if (fsd_places_is_moved(job, path) ||
		    (fsd_job_is_tiebreaker(job) && strcmp(path, job->mountpoint) != 0))
			continue;
		if (original && fsd_setup_exists(original))
			is_free &= survey(job, occasion, original, path);
		else if (fsd_mountinfo_at(path, &mount))
			is_free &= survey(job, occasion, path, path);
	}
	return is_free;
}

bool fsd_directory_users_check(struct fsd_job *job)
{
	return survey_original(job, BEFORE_STOP);
}

bool fsd_directory_users_check_again(struct fsd_job *job)
{
	if (job->request->is_dry_run)
		return true;
	await_dependents(job);
	return survey_original(job, AFTER_STOP);
}

bool fsd_directory_users_check_leaving(struct fsd_job *job)
{
	return survey(job, LEAVING, job->mountpoint, fsd_places_replicated(job)[0]);
}

bool fsd_directory_users_check_export(struct fsd_job *job)
{
	return survey(job, EXPORT, job->mountpoint, fsd_places_replicated(job)[0]);
}

bool fsd_directory_users_check_restart(struct fsd_job *job)
{
	return survey(job, BEFORE_RESTART, job->mountpoint, fsd_places_replicated(job)[0]);
}

bool fsd_directory_users_stop(struct fsd_job *job)
{
	if (job->reloads_node || fsd_job_is_tiebreaker(job) || !fsd_service_node_is_outdated(job))
		return true;
	if (!survey(job, AT_RESTART, job->mountpoint, fsd_places_replicated(job)[0]) ||
	    !fsd_job_save(job))
		return false;
	FSD_EACH_STRING(unit, fsd_plan_list(&job->plan, FSD_PLAN_STOPPED))
		if (fsd_job_announce(job, "stop %s", unit) && !fsd_machine_unit_stop(unit))
			return false;
	return true;
}

bool fsd_directory_users_start(struct fsd_job *job)
{
	const char *const *units = fsd_plan_list(&job->plan, FSD_PLAN_STOPPED);
	bool are_started = true;

	FSD_EACH_STRING(unit, units) {
		/* A restart, because a socket or a timer may have started the unit without the mount. */
		const bool is_started = !fsd_job_announce(job, "start %s", unit) ||
					fsd_machine_unit_start(unit, true);

		/* The rollback or the next run tries once more. */
		if (is_started || fsd_plan_has(&job->record, FSD_PLAN_STOPPED, unit))
			fsd_plan_remove(&job->plan, FSD_PLAN_STOPPED, unit);
		are_started &= is_started;
	}
	return !*units || (fsd_job_save(job) && are_started);
}
