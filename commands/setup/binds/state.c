/* See state.h. */
#include "setup/binds/state.h"

#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>
#include "base/escape.h"
#include "base/paths.h"
#include "client/client.h"
#include "conditions/inquiry.h"
#include "setup/base/files.h"
#include "setup/binds/bound.h"
#include "setup/data/directory.h"
#include "setup/data/places.h"
#include "setup/units/application.h"
#include "supervise/base/state.h"

enum fate { UNDECIDED, REPLICATED, LEFT };

static const char *listing = "", *open_choices = "";
static bool has_asked;

static const char *shown(const char *text)
{
	char buffer[FSD_SHOWN_SIZE];

	return fsd_setup_text("%s", fsd_shown(text, buffer));
}

/* ---- the places --------------------------------------------------------------------------------- */

/* The names that this member's `run` reports, as a new list. */
static const char **reported_by(const json_t *status, const json_t *member)
{
	const json_t *names = fsd_at(fsd_member_facts(status, member, "application"), "undecided");
	const char **plain = NULL;

	FSD_EACH_TEXT(escaped, names) {
		char *name = fsd_setup_text("%s", escaped);

		if (!fsd_unescape(name))
			fsd_strv_add_sorted(&plain, name);
	}
	return plain;
}

/* The names that this machine's `run` reports, as a new list. */
static const char **reported(const struct fsd_job *job)
{
	json_auto_t *status = job->stage == FSD_STAGE_MOVED ? fsd_job_status(job) : NULL;

	return reported_by(status, status);
}

json_t *fsd_setup_state_find(struct fsd_job *job)
{
	AUTO_STRV const char **earlier = reported(job);
	json_auto_t *state = json_object();

	FSD_EACH_STRING(path, fsd_plan_list(&job->plan, FSD_PLAN_DATABASES))
		fsd_strv_add_sorted(&earlier, path);
	return fsd_state_find(&job->application, earlier, state) ? NULL : json_incref(state);
}

/* The places of `state` as a new array, in which a directory comes before what it contains. */
static json_t *in_order(json_t *state)
{
	json_t *places = json_array(), *place;
	const char **paths = NULL;
	const char *path;

	json_object_foreach(state, path, place)
	{
		fsd_strv_add_sorted(&paths, path);
	}
	FSD_EACH_OWNED(each, paths)
		json_array_append(places, json_object_get(state, each));
	return places;
}

static enum fate fate_of(const struct fsd_job *job, const json_t *place)
{
	const char *around = fsd_places_around(job, fsd_text_at(place, "path"));
	AUTO_STRV const char **left = NULL;

	FSD_EACH_STRING(each, fsd_plan_list(&job->plan, FSD_PLAN_LEAVE))
		if (!around || fsd_path_within(each, around))
			fsd_strv_add_sorted(&left, each);
	if (fsd_state_is_among(place, left))
		return LEFT;
	return around ? REPLICATED : UNDECIDED;
}

/* The directory that would have to be replicated to cover `place`. NULL: there is none that could be. */
static const char *directory_of(const struct fsd_job *job, const json_t *place)
{
	const enum fsd_state_type type = fsd_state_type_of(place);
	char *path = fsd_setup_text("%s", fsd_text_at(place, "path"));

	if (type == FSD_STATE_FILE || type == FSD_STATE_DATABASE)
		path = dirname(path);
	if (type == FSD_STATE_ANONYMOUS || !fsd_plan_is_text(path) ||
	    fsd_directory_is_of_system(path))
		return NULL;
	FSD_EACH_STRING(each, fsd_places_replicated(job))
		if (fsd_path_within(each, path))
			return NULL;
	return path;
}

/* ---- in words ----------------------------------------------------------------------------------- */

static const char *describe(const json_t *place)
{
	static const char *const types[] = {
		[FSD_STATE_VOLUME] = "volume",		 [FSD_STATE_ANONYMOUS] = "anonymous volume",
		[FSD_STATE_BIND] = "directory",		 [FSD_STATE_FILE] = "file",
		[FSD_STATE_OF_UNIT] = "state directory", [FSD_STATE_DATABASE] = "database",
	};

	return shown(fsd_setup_text("%s (%s of %s)", fsd_text_at(place, "name"),
				    types[fsd_state_type_of(place)], fsd_text_at(place, "user")));
}

static const char *way_to_replicate(const json_t *place)
{
	return fsd_state_type_of(place) == FSD_STATE_ANONYMOUS
		       ? "to replicate it, move its files to a named volume"
		       : "to replicate its data, move that to a directory of its own";
}

/* A line for each undecided place, with the options that decide it; "" if there is none. */
static const char *options_for(const struct fsd_job *job, const json_t *places)
{
	const char *lines = "";

	FSD_EACH(place, places) {
		const char *name = fsd_text_at(place, "name"),
			   *directory = directory_of(job, place);
		const char *word = fsd_setup_word(fsd_plan_is_text(name) ? name : shown(name));

		if (fate_of(job, place) != UNDECIDED)
			continue;
		if (!directory)
			lines = fsd_setup_text("%s\n  --leave %s  (%s)", lines, word,
					       way_to_replicate(place));
		else if (name[0] == '/')
			lines = fsd_setup_text("%s\n  --directory %s  or  --leave %s", lines,
					       fsd_setup_word(directory), word);
		else
			lines = fsd_setup_text("%s\n  --volume %s  or  --leave %s", lines, word,
					       word);
	}
	return lines;
}

static const char *list(const struct fsd_job *job, const json_t *places)
{
	static const char *const fates[] = {"undecided", "replicated", "not replicated"};
	const char *lines = "";

	FSD_EACH(place, places) {
		lines = fsd_setup_text("%s%-16s %s\n", lines, fates[fate_of(job, place)],
				       describe(place));
	}
	return lines;
}

void fsd_setup_state_show(void)
{
	fputs(listing, stdout);
}

static bool refuse_undecided(const char *places, const char *options)
{
	fputs(places, stderr);
	return fsd_setup_fail(
		"a failover would leave data behind, so nothing was changed. Choose what to replicate, and what to\n"
		"leave on each machine. Repeat this command with one option of each line:%s",
		options);
}

/* ---- deciding ----------------------------------------------------------------------------------- */

static void decide(struct fsd_job *job, const json_t *place, enum fate fate)
{
	if (fate == REPLICATED)
		fsd_plan_add(&job->plan, FSD_PLAN_DIRECTORIES, FSD_STRV(directory_of(job, place)));
	else if (fate == LEFT)
		fsd_plan_add(&job->plan, FSD_PLAN_LEAVE, FSD_STRV(fsd_text_at(place, "name")));
}

static enum fate ask_about(const struct fsd_job *job, const json_t *place)
{
	const char *name = fsd_text_at(place, "name"), *directory = directory_of(job, place);
	const char *question =
		fsd_setup_text("Leave %s on each machine (%s)? [l]", name, way_to_replicate(place));

	if (directory)
		question =
			fsd_setup_text("Replicate %s%s, or leave it on each machine? [r/l]", name,
				       strcmp(directory, fsd_text_at(place, "path"))
					       ? fsd_setup_text(" with all of %s", directory)
					       : "");
	for (;;) {
		const char *answer = fsd_setup_ask(question);

		if (!answer[0])
			return UNDECIDED;
		if (!strncasecmp(answer, "leave", strlen(answer)))
			return LEFT;
		if (directory && !strncasecmp(answer, "replicate", strlen(answer)))
			return REPLICATED;
	}
}

/* Asks at the terminal about the undecided places, at most once. Returns whether it has asked. */
static bool ask(struct fsd_job *job, const json_t *places)
{
	if (has_asked || job->request->is_dry_run || job->stage == FSD_STAGE_MOVING ||
	    !fsd_setup_can_ask() || !options_for(job, places)[0])
		return false;
	has_asked = true;
	fprintf(stderr,
		"The application keeps data in these places:\n%s\n"
		"Only replicated data follows a failover.\n",
		list(job, places));
	FSD_EACH(place, places) {
		if (fate_of(job, place) == UNDECIDED &&
		    fsd_plan_is_text(fsd_text_at(place, "name")))
			decide(job, place, ask_about(job, place));
	}
	fputc('\n', stderr);
	return true;
}

/* Without a terminal: replicates the named volumes and state directories, which belong to the application. A directory of the
 * host may be anybody's, such as a library of films. So it chooses nothing if another place remains undecided. */
static void choose_plainly(struct fsd_job *job, const json_t *places)
{
	FSD_EACH(place, places) {
		const enum fsd_state_type type = fsd_state_type_of(place);

		if (fate_of(job, place) == UNDECIDED &&
		    (type == FSD_STATE_VOLUME || type == FSD_STATE_OF_UNIT))
			decide(job, place, REPLICATED);
	}
	if (options_for(job, places)[0])
		job->plan.of[FSD_PLAN_DIRECTORIES] = NULL;
}

bool fsd_setup_state_choose(struct fsd_job *job, json_t *state)
{
	json_auto_t *places = in_order(state);
	const char *name = fsd_setup_application_name(&job->plan);

	if (!json_array_size(places))
		return fsd_setup_fail(
			"setup finds no data of %s: give DIR, the directory that has it", name);
	if (!ask(job, places))
		choose_plainly(job, places);
	FSD_EACH_STRING(each, fsd_places_replicated(job))
		if (!fsd_setup_exists(each))
			return fsd_setup_fail(
				"%s does not exist yet: start %s once, and repeat this command",
				each, name);
	if (job->plan.of[FSD_PLAN_DIRECTORIES])
		return true;
	if (!options_for(job, places)[0])
		return fsd_setup_fail(
			"all data of %s would stay on each machine: replicate some of it, or give DIR",
			name);
	return refuse_undecided(list(job, places), options_for(job, places));
}

/* Refuses a volume's name in --leave that matches no place, because a mistyped name would decide nothing. */
static bool check_left_name(const struct fsd_job *job, const json_t *places, const char *name)
{
	if (name[0] == '/' || fsd_plan_has(&job->record, FSD_PLAN_LEAVE, name))
		return true;
	FSD_EACH(place, places) {
		if (fsd_says_at(place, "name", name) && fate_of(job, place) == LEFT)
			return true;
	}
	return fsd_setup_fail(
		"--leave %s: the application has no such volume on this machine's disks, or it is replicated. Give a volume's full name, or a path with a slash%s",
		name, options_for(job, places));
}

bool fsd_setup_state_check(struct fsd_job *job)
{
	json_auto_t *state = NULL;
	json_auto_t *places = NULL;

	if (!job->application.kind || job->request->invitation)
		return true;
	state = fsd_setup_state_find(job);
	if (!state) /* once there is a cluster, `run` keeps looking */
		return job->stage != FSD_STAGE_PLANNED ||
		       fsd_setup_fail("cannot look for the application's data: %s",
				      shown(job->application.error));
	places = in_order(state);
	FSD_EACH_STRING(name, fsd_plan_list(&job->plan, FSD_PLAN_LEAVE))
		if (!check_left_name(job, places, name))
			return false;
	if (ask(job, places) && !fsd_bound_check(job)) /* it has not seen the answers */
		return false;
	listing = list(job, places);
	open_choices = options_for(job, places);
	return true;
}

bool fsd_setup_state_check_decided(struct fsd_job *job)
{
	/* An unfinished run may have stopped the application, so it continues. */
	return !open_choices[0] || job->stage == FSD_STAGE_MOVING ||
	       job->plan.of[FSD_PLAN_PAUSED] || refuse_undecided(listing, open_choices);
}

/* Does a member report a path that the plan leaves undecided? A database may exist on one machine only. Volumes are the same on
 * all, so this machine's check covers them. */
static bool omits_reported_path(const struct fsd_job *job, const json_t *status)
{
	FSD_EACH(member, fsd_at(status, "members")) {
		if (fsd_flag_at(fsd_member_facts(status, member, "application"), "more_undecided"))
			return true;
		FSD_EACH_OWNED(name, reported_by(status, member)) {
			json_auto_t *place = json_pack("{s:o}", "path", json_string_nocheck(name));

			if (name[0] == '/' && fate_of(job, place) == UNDECIDED)
				return true;
		}
	}
	return false;
}

bool fsd_setup_state_is_undecided(const struct fsd_job *job, const json_t *status)
{
	/* The status may not show this run's decision yet. */
	const bool has_decided =
		job->record.of[FSD_PLAN_ID] &&
		(fsd_job_sets(job, FSD_PLAN_LEAVE) || fsd_job_sets(job, FSD_PLAN_DIRECTORIES));

	return open_choices[0] || (fsd_conditions_find(status, "state-undecided", NULL) &&
				   (!has_decided || omits_reported_path(job, status)));
}

bool fsd_setup_state_renew(struct fsd_job *job)
{
	AUTO_STRV const char **names = job->request->is_dry_run ? NULL : reported(job);

	if (!job->request->is_dry_run && (open_choices[0] || names))
		json_decref(
			fsd_client_ask(fsd_job_data(job), json_pack("{s:s}", "command", "prove")));
	return true;
}
