/* See related_units.h. */
#include "setup/survey/related_units.h"

#include <glob.h>
#include <string.h>
#include "base/json.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/data/places.h"
#include "setup/survey/shared_units.h"
#include "setup/survey/ties.h"
#include "setup/units/application.h"
#include "setup/units/members.h"
#include "supervise/base/packages.h"
#include "supervise/base/step.h"
#include "supervise/systemd/unit.h"

#define PROPERTIES                                                                                \
	"Id,ActiveState,FragmentPath,WantedBy,RequiredBy,TriggeredBy,Requires,Requisite,BindsTo," \
	"PartOf," FSD_TIES_PROPERTIES
#define CRON_FILES "{/etc/crontab,/etc/cron.*/*,/var/spool/cron/{,crontabs/,tabs/}*}"
#define CRON_GUARD "dqlitefs leads"

struct search {
	struct fsd_job *job;
	json_t *units;	    /* the properties of all loaded ones */
	const char **taken; /* the names of the application's units, and of the companions so far */
	const char **packaged; /* the files in the packages of its directories and units */
	const char **names;    /* of the companions */
	const char *listed;    /* the same with the reasons, for people */
};

/* ---- units -------------------------------------------------------------------------------------- */

static bool is_in_use(const json_t *unit)
{
	AUTO_STRV const char **starters = fsd_unit_related(unit, "WantedBy RequiredBy TriggeredBy");

	return starters || fsd_says_at(unit, "ActiveState", "active");
}

/* Why the unit belongs with the application, or NULL. In the mode `all`, every machine can use the directory. */
static const char *reason_for(const struct search *s, const json_t *unit)
{
	const char *directory = fsd_ties_directory_of(s->job, unit);
	const char *id = fsd_text_at(unit, "Id");

	FSD_EACH_OWNED(needed, fsd_unit_related(unit, "Requires Requisite BindsTo PartOf"))
		if (fsd_strv_contains(s->taken, needed))
			return fsd_setup_text("stops with %s, and is not started again", needed);
	if (!fsd_job_is_single(s->job))
		return NULL;
	if (directory)
		return fsd_setup_text("uses %s, where only the leader can write", directory);
	if (fsd_ties_has_file(s->packaged, fsd_text_at(unit, "FragmentPath")))
		return "comes from the application's package";
	return fsd_unit_is(id, ".timer") && fsd_ties_is_named_alike(s->job, id)
		       ? "is named after the directory"
		       : NULL;
}

/* Adds the unit if it is a new companion, and returns whether it is. A service goes by the name of its timer or socket. */
static bool consider(struct search *s, const json_t *unit)
{
	AUTO_STRV const char **triggers = fsd_unit_related(unit, "TriggeredBy");
	const char *id = fsd_text_at(unit, "Id"), *reason;
	const char *name = triggers ? triggers[0] : id;

	if (fsd_strv_contains(s->taken, id) || fsd_strv_contains(s->taken, name) ||
	    !strncmp(id, "dqlitefs", strlen("dqlitefs")) || !is_in_use(unit) ||
	    strstr(fsd_text_at(unit, "FragmentPath"), "/transient/"))
		return false;
	reason = reason_for(s, unit);
	if (!reason)
		return false;
	fsd_strv_extend(&s->taken, triggers);
	fsd_strv_add(&s->taken, id);
	fsd_strv_add_once(&s->names, name);
	s->listed = fsd_setup_text("%s  %s %s\n", s->listed, name, reason);
	return true;
}

static const char *advice_for_units(const struct search *s)
{
	const char *const *own = fsd_plan_list(&s->job->plan, FSD_PLAN_SERVICE);

	if (!*own)
		return fsd_setup_text(
			"To run a job only on the leader, add to its service: ExecCondition=" CRON_GUARD
			" %s",
			fsd_setup_word(s->job->mountpoint));
	return fsd_setup_text(
		"To take them in, run: dqlitefs setup %s%s%s",
		fsd_setup_word(*fsd_places_replicated(s->job)),
		fsd_members_options(FSD_PLAN_SERVICE,
				    fsd_setup_list(fsd_strv_union(own, s->names))),
		s->job->request->is_dry_run
			? "\nAdd the other directories and options of this command, because a dry run records none."
			: "");
}

static void warn_of_units(struct search *s)
{
	for (bool has_grown = true; has_grown;) {
		has_grown = false;
		for (size_t i = 0; i < json_array_size(s->units); i++)
			has_grown |= consider(s, json_array_get(s->units, i));
	}
	if (s->names)
		fsd_job_warn(s->job,
			     fsd_setup_text("these units do not move with the application:\n%s%s",
					    s->listed, advice_for_units(s)));
}

/* ---- cron --------------------------------------------------------------------------------------- */

/* Does the cron file check whether its job should run? Debian's look for /run/systemd/system, to leave a job to its timer. */
static bool is_guarded(const char *text)
{
	return strstr(text, "dqlitefs ") || strstr(text, "systemctl is-active") ||
	       strstr(text, "/run/systemd/system");
}

/* Does cron ignore this file in /etc? Debian's skips each name with a dot, and the Red Hat family's only rpm's copies. */
static bool is_ignored(const char *name)
{
	return strstr(name, fsd_packages_manager() == FSD_PACKAGES_RPM ? ".rpm" : ".");
}

/* Does this unguarded cron file belong to the application? A user's crontab is named after that user. */
static bool is_related_cron_file(const struct search *s, const char *path, const char *text)
{
	const char *name = strrchr(path, '/') + 1;
	const bool is_in_etc = !strncmp(path, "/etc/", strlen("/etc/"));

	if ((is_in_etc && is_ignored(name)) || is_guarded(text))
		return false;
	return fsd_ties_has_file(s->packaged, path) || fsd_ties_directory_in(s->job, text) ||
	       (is_in_etc && fsd_ties_is_named_alike(s->job, name));
}

static void warn_of_cron(const struct search *s)
{
	const char *listed = "";
	glob_t found = {0};

	glob(CRON_FILES, GLOB_BRACE, NULL, &found);
	for (size_t i = 0; i < found.gl_pathc; i++) {
		const char *path = found.gl_pathv[i], *text = fsd_setup_file_read(path);

		if (text && fsd_plan_is_text(path) && is_related_cron_file(s, path, text))
			listed = fsd_setup_text("%s  %s\n", listed, path);
	}
	globfree(&found);
	if (listed[0])
		fsd_job_warn(
			s->job,
			fsd_setup_text(
				"cron runs the jobs of these files also on a standby, where they cannot write:\n%s"
				"To run a job only on the leader, begin its command with: " CRON_GUARD
				" %s &&",
				listed, fsd_setup_word(*fsd_places_replicated(s->job))));
}

static json_t *loaded_units(struct fsd_job *job)
{
	const struct fsd_call call =
		FSD_CALL("systemctl", "show", "--all", "--property", (PROPERTIES), "*.service",
			 "*.timer", "*.socket", "*.path");
	AUTO_FREE char *text = NULL;

	if (!fsd_step_ask(&job->application, call, &text))
		return fsd_unit_parse(text);
	fsd_job_warn(job, "systemd has not listed its units, so the application may have more.");
	return NULL;
}

static void read_package(struct search *s, const struct fsd_workload *member)
{
	for (size_t i = 0; i < json_array_size(s->units); i++) {
		const json_t *unit = json_array_get(s->units, i);

		if (fsd_strv_contains(member->units, fsd_text_at(unit, "Id")))
			fsd_ties_add_package(s->job, fsd_text_at(unit, "FragmentPath"),
					     &s->packaged);
	}
}

bool fsd_related_units_check(struct fsd_job *job)
{
	json_auto_t *units = NULL;
	struct search s = {.job = job, .listed = ""};

	if (!job->application.kind ||
	    (fsd_setup_application_key(&job->request->given) == FSD_PLAN_KEYS &&
	     !job->request->given.of[FSD_PLAN_DIRECTORIES]))
		return true;
	units = loaded_units(job);
	s.units = units;
	fsd_strv_extend(&s.packaged, fsd_ties_files_of_directories(job));
	FSD_EACH_MEMBER(member, &job->application) {
		fsd_strv_extend(&s.taken, member->units);
		fsd_strv_extend(&s.taken, member->wanted);
		if (!fsd_shared_unit_is(job, member))
			read_package(&s, member);
	}
	warn_of_units(&s);
	if (fsd_job_is_single(job))
		warn_of_cron(&s);
	fsd_strv_clear(&s.taken);
	fsd_strv_clear(&s.packaged);
	fsd_strv_clear(&s.names);
	return true;
}
