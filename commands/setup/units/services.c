/* See services.h. */
#include "setup/units/services.h"

#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/escape.h"
#include "base/identity.h"
#include "base/paths.h"
#include "client/cli.h"
#include "client/client.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/data/directory.h"
#include "setup/data/hardening.h"
#include "setup/data/places.h"
#include "setup/units/application.h"

static const char *line(const struct fsd_job *job, const char *name, enum fsd_plan_key key)
{
	return fsd_setup_conf_line(name ? name : fsd_plan_name(key), job->plan.of[key]);
}

static const char *option_lines(const char *const *options)
{
	const char *lines = "";

	FSD_EACH_STRING(option, options) {
		char *value = fsd_setup_text("%s", option);
		const char *name = strsep(&value, "=");

		lines = fsd_setup_text("%s%s", lines,
				       value ? fsd_setup_conf_line(name, value)
					     : fsd_setup_text("%s\n", name));
	}
	return lines;
}

/* The node's configuration. Without `data`, the mount point remembers the data directory, and so refuses to start empty if that
 * is lost. With it, `join` or the guard below keeps the node from that. */
static const char *node_lines(const struct fsd_job *job)
{
	return fsd_setup_text("%s%s%s%s%s%s%s%s%s%s%s", line(job, NULL, FSD_PLAN_DATA),
			      line(job, NULL, FSD_PLAN_LISTEN), line(job, NULL, FSD_PLAN_ADVERTISE),
			      line(job, NULL, FSD_PLAN_JOIN),
			      fsd_setup_conf_line("secret", fsd_job_file(job, "secret")),
			      line(job, NULL, FSD_PLAN_HTTP), line(job, NULL, FSD_PLAN_MODE),
			      line(job, NULL, FSD_PLAN_ROLE),
			      line(job, NULL, FSD_PLAN_ELECTION_TIMEOUT),
			      option_lines(fsd_plan_list(&job->plan, FSD_PLAN_ID_MAP)),
			      option_lines(fsd_hardening_mount_options(job)));
}

static const char *health_lines(const struct fsd_job *job)
{
	const char *lines = "";

	FSD_EACH_KEY(key, FSD_KEY_OF_HEALTH)
		lines = fsd_setup_text("%s%s", lines, line(job, NULL, key));
	return lines;
}

/* Returns a configuration line for each item of the key's list. */
static const char *list_lines(const struct fsd_job *job, enum fsd_plan_key key)
{
	const char *lines = "";

	FSD_EACH_STRING(name, fsd_plan_list(&job->plan, key))
		lines = fsd_setup_text("%s%s", lines,
				       fsd_setup_conf_line(fsd_plan_name(key), name));
	return lines;
}

static const char *address_lines(const struct fsd_job *job)
{
	if (!job->plan.of[FSD_PLAN_ADDRESS])
		return NULL;
	return fsd_setup_text("%s%s", list_lines(job, FSD_PLAN_ADDRESS),
			      job->plan.of[FSD_PLAN_CLAIM] ? "routed\n" : "");
}

/* The configuration of `run`. Any change of its text, even of the comment, restarts the application at the next setup. */
static const char *run_lines(const struct fsd_job *job)
{
	return fsd_setup_text("%s%s%s%s%s%s%s%s%s%s", list_lines(job, FSD_PLAN_SERVICE),
			      list_lines(job, FSD_PLAN_CONTAINER),
			      line(job, NULL, FSD_PLAN_COMPOSE), line(job, NULL, FSD_PLAN_ENGINE),
			      option_lines(fsd_plan_list(&job->plan, FSD_PLAN_TRAITS)),
			      fsd_job_is_single(job) ? "on-leader\n" : "",
			      fsd_places_bindings(job)->path[0] ? "needs-setup\n" : "",
			      line(job, NULL, FSD_PLAN_FAILOVER_AFTER), health_lines(job),
			      job->plan.of[FSD_PLAN_CLAIM]
				      ? "# It also runs the --claim of setup.\n"
				      : "");
}

const char *fsd_service_archive_directory(const struct fsd_job *job)
{
	const char *archive = job->plan.of[FSD_PLAN_ARCHIVE],
		   *before = job->plan.of[FSD_PLAN_ARCHIVED];
	char *own;

	if (!archive || fsd_job_is_tiebreaker(job))
		return NULL;
	/* A share that is not mounted at the moment changes nothing. */
	if (before &&
	    (!strcmp(before, archive) || !strcmp(dirname(fsd_setup_text("%s", before)), archive)) &&
	    fsd_plan_says(&job->record, FSD_PLAN_ARCHIVE, archive))
		return before;
	if (fsd_directory_is_on_own_disk(archive))
		return archive;
	own = fsd_setup_text("%s", job->plan.of[FSD_PLAN_LISTEN]);
	for (char *c = own; (c = strpbrk(c, ":[]"));)
		*c = '_';
	return fsd_setup_text("%s/%s", archive, own);
}

/* The archiver's configuration, or NULL. Every server archives, so the loss of one machine leaves no gap. */
static const char *archive_lines(const struct fsd_job *job)
{
	if (!job->plan.of[FSD_PLAN_ARCHIVE])
		return NULL;
	return fsd_setup_text("%s%s%s%s%s",
			      fsd_setup_conf_line("directory", fsd_service_archive_directory(job)),
			      line(job, "command", FSD_PLAN_ARCHIVE_COMMAND),
			      line(job, "list", FSD_PLAN_ARCHIVE_LIST),
			      line(job, "delete", FSD_PLAN_ARCHIVE_DELETE),
			      line(job, "keep", FSD_PLAN_ARCHIVE_KEEP));
}

static const char *notify_lines(const struct fsd_job *job)
{
	return job->plan.of[FSD_PLAN_NOTIFY] ? line(job, "command", FSD_PLAN_NOTIFY) : NULL;
}

static const char *drill_lines(const struct fsd_job *job)
{
	const char *schedule = job->plan.of[FSD_PLAN_DRILL];

	return schedule ? fsd_setup_text("[Timer]\nOnCalendar=%s\n", schedule) : NULL;
}

static const struct {
	const char *template, *folder;
	const char *(*lines)(const struct fsd_job *job);
	enum fsd_plan_key started_with;
} services[FSD_UNITS] = {
	[FSD_UNIT_NODE] = {"dqlitefs", "", node_lines, FSD_PLAN_NODE_SUM},
	[FSD_UNIT_ADDRESS] = {"dqlitefs-address", "/address", address_lines, FSD_PLAN_ADDRESS_SUM},
	[FSD_UNIT_RUN] = {"dqlitefs-run", "/run", run_lines, FSD_PLAN_RUN_SUM},
	[FSD_UNIT_ARCHIVE] = {"dqlitefs-archive", "/archive", archive_lines, FSD_PLAN_ARCHIVE_SUM},
	[FSD_UNIT_NOTIFY] = {"dqlitefs-notify", "/notify", notify_lines, FSD_PLAN_NOTIFY_SUM},
	[FSD_UNIT_DRILL] = {"dqlitefs-drill", NULL, drill_lines, FSD_PLAN_DRILL_SUM},
};

const char *fsd_service_unit(const struct fsd_job *job, enum fsd_service_id id)
{
	return id == FSD_UNIT_DRILL
		       ? fsd_setup_text("%s@%s.timer", services[id].template, job->instance)
		       : fsd_service_of(job, id);
}

const char *fsd_service_of(const struct fsd_job *job, enum fsd_service_id id)
{
	return fsd_setup_text("%s@%s.service", services[id].template, job->instance);
}

const char *fsd_service_conf(const struct fsd_job *job, enum fsd_service_id id)
{
	if (id == FSD_UNIT_DRILL)
		return fsd_setup_text("/etc/systemd/system/%s.d/schedule.conf",
				      fsd_service_unit(job, id));
	return fsd_setup_text(FSD_SETUP_ETC "%s/%s.conf", services[id].folder, job->instance);
}

const char *fsd_service_lines(const struct fsd_job *job, enum fsd_service_id id)
{
	if (id == FSD_UNIT_RUN && fsd_setup_application_key(&job->plan) == FSD_PLAN_KEYS)
		return NULL;
	return id == FSD_UNIT_NODE || id == FSD_UNIT_NOTIFY || !fsd_job_is_tiebreaker(job)
		       ? services[id].lines(job)
		       : NULL;
}

static enum fsd_setup_conf state_of(const struct fsd_job *job, enum fsd_service_id id)
{
	const char *lines = fsd_service_lines(job, id);

	return fsd_setup_conf_state(fsd_service_conf(job, id), lines ? lines : "");
}

const char *fsd_service_text(const struct fsd_job *job, enum fsd_service_id id)
{
	const struct fsd_job recorded = {.request = job->request,
					 .mountpoint = job->mountpoint,
					 .instance = job->instance,
					 .plan = job->record,
					 .record = job->record};
	const char *before = job->record.of[FSD_PLAN_ID] ? fsd_service_lines(&recorded, id) : NULL;

	return fsd_setup_conf_revise(fsd_service_conf(job, id), before ? before : "",
				     fsd_service_lines(job, id));
}

bool fsd_service_check(const struct fsd_job *job, enum fsd_service_id id)
{
	const char *path = fsd_service_conf(job, id), *unit = fsd_service_of(job, id);
	const enum fsd_setup_conf state = state_of(job, id);
	char *plain = fsd_setup_text("%s", path); /* the units find that spelling too */

	if (!fsd_service_lines(job, id))
		return true;
	if (!fsd_machine_unit_exists(unit))
		return fsd_setup_fail("systemd lacks the unit %s, or it is masked: install the "
				      "dqlitefs package",
				      unit);
	if (state == FSD_CONF_FOREIGN ||
	    (state == FSD_CONF_MISSING && !fsd_unescape(plain) && fsd_setup_exists(plain)))
		return fsd_setup_fail("%s exists, and setup has not written it: move it away if it "
				      "is no longer used",
				      state == FSD_CONF_FOREIGN ? path : plain);
	return fsd_service_text(job, id);
}

static bool reload(void)
{
	return fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("systemctl", "daemon-reload"));
}

/* Removes a drop-in, and its directory if that is empty then. */
static bool remove_drop_in(const char *path)
{
	if (!fsd_setup_file_remove(path))
		return false;
	rmdir(dirname(fsd_setup_text("%s", path)));
	return reload();
}

bool fsd_service_configure(struct fsd_job *job, enum fsd_service_id id)
{
	const char *path = fsd_service_conf(job, id), *text;
	const enum fsd_setup_conf state = state_of(job, id);
	char *rest;

	if (state == FSD_CONF_CURRENT || state == FSD_CONF_CURRENT_EDITED ||
	    state == FSD_CONF_FOREIGN)
		return true;
	text = fsd_service_text(job, id);
	if (!text)
		return false;
	if (fsd_job_announce(job, "write %s", path))
		return fsd_setup_file_write(path, text) && (id != FSD_UNIT_DRILL || reload());
	rest = fsd_setup_text("%s", strchr(text, '\n') + 1); /* after the checksum */
	while (*rest)
		fsd_setup_say("      %s", strsep(&rest, "\n"));
	return true;
}

bool fsd_service_node_is_outdated(const struct fsd_job *job)
{
	return job->stage == FSD_STAGE_MOVED &&
	       !fsd_plan_says(&job->plan, FSD_PLAN_NODE_SUM,
			      fsd_setup_conf_checksum(node_lines(job))) &&
	       fsd_machine_unit_pid(fsd_service_unit(job, FSD_UNIT_NODE));
}

/* Reloads the node without systemctl, which would leave the cause of a refusal in the journal. A daemon that has refused still
 * has the options of the checksum `before`, so a rollback needs no reload, which could be refused again. */
static bool reload_node(struct fsd_job *job, const char *before)
{
	const pid_t pid = fsd_client_pid(fsd_job_data(job));
	const char *output;
	const int code =
		fsd_machine_exit_code(FSD_STRV("dqlitefs", "reload", job->mountpoint), &output);

	if (!code)
		return true;
	fputs(output, stderr);
	/* The daemon completes the reload of a killed command. One that has restarted has the new options too. */
	if (code > 0 && code != FSD_EXIT_NOT_REFUSED && pid > 0 &&
	    pid == fsd_client_pid(fsd_job_data(job)))
		job->plan.of[FSD_PLAN_NODE_SUM] = before;
	return false;
}

bool fsd_service_apply(struct fsd_job *job, enum fsd_service_id id)
{
	const char *unit = fsd_service_unit(job, id), *lines = fsd_service_lines(job, id), *sum;
	const enum fsd_plan_key key = services[id].started_with;
	const char *before = job->plan.of[key];
	const bool reloads =
		id == FSD_UNIT_NODE && job->reloads_node && fsd_service_node_is_outdated(job);
	bool is_current;

	if (!lines)
		return fsd_service_stop(job, id) && fsd_service_remove(job, id);
	if (!job->request->is_dry_run || id != FSD_UNIT_NODE) /* an earlier step has shown that */
		if (!fsd_service_configure(job, id))
			return false;
	sum = fsd_setup_conf_checksum(lines);
	is_current = fsd_plan_says(&job->plan, key, sum);
	if ((is_current && fsd_machine_unit_is_on(unit)) ||
	    !fsd_job_announce(job, "%s %s",
			      reloads					    ? "reload"
			      : is_current || fsd_machine_unit_is_off(unit) ? "enable and start"
									    : "restart",
			      unit))
		return true;
	/* After an interruption, the previous options need a restart too. */
	if (!is_current && before) {
		job->plan.of[key] = "unknown";
		if (!fsd_job_save(job))
			return false;
	}
	if ((reloads && !reload_node(job, before)) ||
	    !fsd_machine_unit_turn_on(unit, !is_current && !reloads))
		return false;
	job->plan.of[key] = sum;
	return fsd_job_save(job);
}

bool fsd_service_stop(struct fsd_job *job, enum fsd_service_id id)
{
	const char *unit = fsd_service_unit(job, id);
	const enum fsd_setup_conf state = state_of(job, id);
	const bool is_ours = job->plan.of[services[id].started_with] ||
			     (state != FSD_CONF_MISSING && state != FSD_CONF_FOREIGN);

	return !is_ours || fsd_machine_unit_is_off(unit) ||
	       !fsd_job_announce(job, "disable and stop %s", unit) ||
	       fsd_machine_unit_turn_off(unit);
}

bool fsd_service_remove(struct fsd_job *job, enum fsd_service_id id)
{
	const char *path = fsd_service_conf(job, id), *kept;

	job->plan.of[services[id].started_with] = NULL;
	switch (state_of(job, id)) {
	case FSD_CONF_CURRENT:
	case FSD_CONF_OUTDATED:
		return !fsd_job_announce(job, "remove %s", path) ||
		       (id == FSD_UNIT_DRILL ? remove_drop_in(path) : fsd_setup_file_remove(path));
	case FSD_CONF_CURRENT_EDITED:
	case FSD_CONF_OUTDATED_EDITED:
		kept = fsd_setup_free_name(path, ".before-undo");
		return !fsd_job_announce(job, "keep the edited %s as %s", path, kept) ||
		       fsd_setup_rename(path, kept);
	default:
		return true;
	}
}

static bool lists(const json_t *entries, const json_t *directory)
{
	for (size_t i = 0; i < json_array_size(entries); i++)
		if (json_equal(json_object_get(json_array_get(entries, i), "directory"), directory))
			return true;
	return false;
}

/* Might the node know this archive? It has never heard of one whose archiver could not start. */
static bool may_be_watched(const struct fsd_job *job, const char *archive)
{
	json_auto_t *status = fsd_job_status(job);
	char path[PATH_MAX];
	json_auto_t *name = fsd_bytes_json(fsd_path_resolve(archive, path) ? archive : path);

	return !status || lists(json_object_get(status, "archives"), name) ||
	       lists(json_object_get(status, "archivers"), name);
}

bool fsd_service_forget_archive(struct fsd_job *job, const char *next)
{
	const char *before = job->plan.of[FSD_PLAN_ARCHIVED];

	if (before && !fsd_plan_says(&job->plan, FSD_PLAN_ARCHIVED, next) &&
	    may_be_watched(job, before) &&
	    fsd_job_announce(job, "stop watching the archive %s, whose files stay", before) &&
	    !fsd_machine_run(FSD_OUTPUT_ON_FAILURE,
			     FSD_STRV("dqlitefs", "archive", job->mountpoint, before, "--forget")))
		return false;
	job->plan.of[FSD_PLAN_ARCHIVED] = next;
	return fsd_job_save(job);
}

/* ---- the guard ---------------------------------------------------------------------------------- */

/* Quotes `text` as one word of a unit's command that has the prefix ":". */
static const char *unit_word(const char *text)
{
	const char *word = "";

	for (; *text; text++)
		word = fsd_setup_text("%s%s%c", word,
				      *text == '%'	      ? "%"
				      : strchr("\\\"", *text) ? "\\"
							      : "",
				      *text);
	return fsd_setup_text("\"%s\"", word);
}

static const char *guard_lines(const struct fsd_job *job)
{
	return fsd_setup_text(
		"[Service]\n# With 'data' and without 'join', a node that has lost its files would start an empty cluster.\n"
		"ExecStartPre=:/bin/sh -c 'test -e \"$0/" FSD_STATE_DIR "/" FSD_NODE_FILE
		"\" || { echo \"the data directory $0 holds no node\"; exit 1; }' %s\n",
		unit_word(job->plan.of[FSD_PLAN_DATA]));
}

static bool set_guard(struct fsd_job *job, bool is_wanted)
{
	const char *path = fsd_setup_text("/etc/systemd/system/%s.d/dqlitefs-setup.conf",
					  fsd_service_unit(job, FSD_UNIT_NODE));
	const enum fsd_setup_conf state = fsd_setup_conf_state(path, "");

	if ((state != FSD_CONF_MISSING) == is_wanted || state == FSD_CONF_FOREIGN ||
	    !fsd_job_announce(job, "%s %s", is_wanted ? "write" : "remove", path))
		return true;
	return is_wanted ? fsd_setup_conf_write(path, guard_lines(job)) && reload()
			 : remove_drop_in(path);
}

bool fsd_service_guard_node(struct fsd_job *job)
{
	return set_guard(job, job->stage == FSD_STAGE_MOVED && job->plan.of[FSD_PLAN_DATA] &&
				      !job->plan.of[FSD_PLAN_JOIN]);
}

bool fsd_service_unguard_node(struct fsd_job *job)
{
	return set_guard(job, false);
}

bool fsd_service_check_daemon(struct fsd_job *job)
{
	const char *unit = fsd_service_unit(job, FSD_UNIT_NODE);
	const pid_t pid = fsd_client_pid(fsd_job_data(job));

	return pid <= 0 || job->stage == FSD_STAGE_PLANNED || pid == fsd_machine_unit_pid(unit) ||
	       fsd_setup_fail("the node of %s was started by hand, outside of %s: run '%s', and "
			      "then this command again",
			      job->mountpoint, unit, fsd_job_command(job, "umount"));
}
