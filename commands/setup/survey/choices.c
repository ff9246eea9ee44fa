/* See choices.h. */
#include "setup/survey/choices.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/identity.h"
#include "base/parse.h"
#include "client/cli.h"
#include "daemon/data_disk.h"
#include "setup/data/hardening.h"
#include "setup/data/places.h"
#include "setup/survey/import_survey.h"
#include "setup/survey/network.h"
#include "setup/survey/revision.h"
#include "setup/units/application.h"
#include "setup/units/members.h"
#include "setup/units/mount_only.h"

#define FAILOVER_AFTER "3"
#define ELECTION_TIMEOUT_MS "2500" /* a snapshot may pause a machine for 2 s */

static bool take_invitation(struct fsd_job *job)
{
	const struct fsd_plan *invited = &job->invitation.plan;
	const bool is_same = fsd_plan_says(&job->record, FSD_PLAN_ID, invited->of[FSD_PLAN_ID]);

	if (job->stage == FSD_STAGE_RETIRED) {
		job->plan = job->record = (struct fsd_plan){0};
		job->plan.of[FSD_PLAN_WAS_RETIRED] = "yes";
		job->stage = FSD_STAGE_PLANNED;
	} else if (!is_same && job->stage != FSD_STAGE_PLANNED) {
		return fsd_setup_fail("%s belongs to another cluster than the invitation: to give "
				      "that one up, run '%s --undo' first",
				      job->mountpoint, fsd_job_command(job, "setup"));
	} else if (fsd_revision_outranks_invitation(job)) {
		fsd_job_warn(
			job,
			fsd_setup_text(
				"this machine has newer options than the invitation, and keeps them.\n"
				"Give its own invitation to the other machines. To take its options back instead,\n"
				"run '%s --keep-options' on the inviting machine, and repeat this command.",
				fsd_job_command(job, "setup")));
		return true;
	}
	FSD_EACH_KEY(key, FSD_KEY_SHARED)
		job->plan.of[key] = invited->of[key];
	if (job->record.of[FSD_PLAN_ENGINE] && !invited->of[FSD_PLAN_SERVICE])
		job->plan.of[FSD_PLAN_ENGINE] = job->record.of[FSD_PLAN_ENGINE];
	return true;
}

static void take_options(struct fsd_job *job)
{
	const struct fsd_plan *given = &job->request->given;
	const char **of = job->plan.of;

	if (fsd_setup_application_key(given) != FSD_PLAN_KEYS) {
		of[FSD_PLAN_SERVICE] = of[FSD_PLAN_CONTAINER] = of[FSD_PLAN_COMPOSE] = NULL;
		if (given->of[FSD_PLAN_SERVICE])
			of[FSD_PLAN_ENGINE] = NULL;
	}
	if (fsd_plan_says(given, FSD_PLAN_MODE, "all"))
		of[FSD_PLAN_FAILOVER_AFTER] = NULL;
	FSD_EACH_KEY(key, FSD_KEY_ANY) {
		if (key == FSD_PLAN_DIRECTORIES || key == FSD_PLAN_LEAVE)
			fsd_plan_add(&job->plan, key, fsd_plan_list(given, key));
		else if (given->of[key] || fsd_plan_removes_group(given, key))
			of[key] = given->of[key] && given->of[key][0] ? given->of[key] : NULL;
	}
}

/* The length of a mount option's name. That of a kernel's option includes the "o=". */
static size_t name_length(const char *option)
{
	const size_t prefix = strncmp(option, "o=", 2) ? 0 : 2;

	return prefix + strcspn(option + prefix, "=");
}

/* Do the `options` set the mount option of `option`, which is NAME or NAME=VALUE? */
static bool sets_mount_option(const char *const *options, const char *option)
{
	const size_t length = name_length(option);

	FSD_EACH_STRING(each, options)
		if (name_length(each) == length && !strncmp(each, option, length))
			return true;
	return false;
}

static bool has_election_mount_option(const struct fsd_job *job)
{
	return sets_mount_option(fsd_plan_list(&job->plan, FSD_PLAN_MOUNT_OPTION),
				 "election-timeout");
}

/* These mount options may be repeated. A new value of any other option replaces the old value. */
static bool takes_several_values(const char *option)
{
	return sets_mount_option(FSD_STRV("local", "match", "map-user", "map-group"), option);
}

/* Is it a mount option that the replicated files need? Setup may have added those itself. */
static bool is_needed_by_files(const char *option)
{
	return sets_mount_option(FSD_STRV("max-file", "max-transaction", "xattrs",
					  FSD_CONTEXT_OPTION),
				 option) ||
	       !strcmp(option, FSD_LOCAL_DPKG_FILES);
}

static const char *as_mount_options(const char *const *options)
{
	const char *words = "";

	FSD_EACH_STRING(each, options)
		words = fsd_setup_text("%s --mount-option %s", words, fsd_setup_word(each));
	return words;
}

static bool user_keeps(const struct fsd_job *job, const char *const *dropped)
{
	const char *answer;

	if (job->request->is_dry_run || job->request->is_json || !fsd_setup_can_ask())
		return false;
	answer = fsd_setup_ask(fsd_setup_text(
		"An earlier setup gave%s.\nKeep that beside the new mount options? [Y/n]",
		as_mount_options(dropped)));
	return answer[0] != 'n' && answer[0] != 'N';
}

/* Merges the given mount options with the recorded ones. A terminal is asked whether to keep those. For a script, the given ones
 * replace them, as in every release, but with a warning. */
static void keep_mount_options(struct fsd_job *job)
{
	const char *const *given = fsd_plan_list(&job->request->given, FSD_PLAN_MOUNT_OPTION);
	AUTO_STRV const char **all = NULL;
	AUTO_STRV const char **kept = NULL;
	AUTO_STRV const char **dropped = NULL;

	if (!*given)
		return;
	FSD_EACH_STRING(each, fsd_plan_list(&job->record, FSD_PLAN_MOUNT_OPTION)) {
		const bool is_given = fsd_strv_contains(given, each);

		if (!is_given && !takes_several_values(each) && sets_mount_option(given, each))
			continue;
		fsd_strv_add_once(&all, each);
		fsd_strv_add_once(is_given || is_needed_by_files(each) ? &kept : &dropped, each);
	}
	if (dropped && user_keeps(job, dropped)) {
		fsd_strv_clear(&kept);
		fsd_strv_extend(&kept, all);
	} else if (dropped) {
		fsd_job_warn(job,
			     fsd_setup_text(
				     "the new mount options replace%s.\nTo have both, run: %s%s%s",
				     as_mount_options(dropped), fsd_job_command(job, "setup"),
				     as_mount_options(dropped), as_mount_options(given)));
	}
	/* The earlier ones keep their order, because another order would count as a change. */
	if (*fsd_setup_list(fsd_strv_difference(kept, given)))
		fsd_plan_set_list(&job->plan, FSD_PLAN_MOUNT_OPTION,
				  fsd_setup_list(fsd_strv_union(kept, given)));
}

static void take_defaults(struct fsd_job *job)
{
	const char **of = job->plan.of;

	if (!of[FSD_PLAN_ID]) {
		of[FSD_PLAN_ID] = fsd_setup_text("%016" PRIx64, fsd_identity_random64());
		of[FSD_PLAN_DIRECTORY] = job->mountpoint;
		if (!of[FSD_PLAN_ELECTION_TIMEOUT])
			of[FSD_PLAN_ELECTION_TIMEOUT] = ELECTION_TIMEOUT_MS;
	}
	if (has_election_mount_option(job))
		of[FSD_PLAN_ELECTION_TIMEOUT] = NULL;
	if (!of[FSD_PLAN_MODE])
		of[FSD_PLAN_MODE] = "single";
	/* Without --failover-after, a failing application would never move. */
	if (fsd_job_is_single(job) && !of[FSD_PLAN_FAILOVER_AFTER])
		of[FSD_PLAN_FAILOVER_AFTER] = FAILOVER_AFTER;
	if (of[FSD_PLAN_ARCHIVE_COMMAND] && !of[FSD_PLAN_ARCHIVE])
		of[FSD_PLAN_ARCHIVE] = fsd_setup_text(FSD_SETUP_SPOOL "/%s", job->instance);
}

static bool fits_together(const struct fsd_job *job)
{
	const char *const *of = job->plan.of, *why;
	uint64_t keep_ms;

	if (fsd_setup_is_mount_only(job) && !fsd_mount_only_fits(job))
		return false;
	if (of[FSD_PLAN_ENGINE] && of[FSD_PLAN_SERVICE])
		return fsd_setup_fail("--engine belongs to --container or --compose: remove it");
	if (of[FSD_PLAN_FAILOVER_AFTER] && !fsd_job_is_single(job))
		return fsd_setup_fail("with --mode=all the application runs everywhere: remove "
				      "--failover-after");
	if ((of[FSD_PLAN_DRILL] || of[FSD_PLAN_URL] || of[FSD_PLAN_CLAIM]) &&
	    !fsd_job_is_single(job))
		return fsd_setup_fail("with --mode=all no application moves: remove --%s",
				      of[FSD_PLAN_DRILL] ? "drill"
				      : of[FSD_PLAN_URL] ? "url"
							 : "claim");
	FSD_EACH_KEY(key, FSD_KEY_OF_HEALTH)
		if (of[key] && !of[FSD_PLAN_HEALTH] && key != FSD_PLAN_HEALTH_START_PERIOD)
			return fsd_setup_fail("--%s has no effect by itself: add --health COMMAND",
					      fsd_plan_name(key));
	if (job->request->given.of[FSD_PLAN_ELECTION_TIMEOUT] && has_election_mount_option(job))
		return fsd_setup_fail(
			"--mount-option sets election-timeout too: change it there, or remove the mount options with --mount-option ''");
	if (of[FSD_PLAN_ROLE] && !of[FSD_PLAN_JOIN] && !job->request->invitation)
		return fsd_setup_fail("the first machine runs the application: give --role to a "
				      "machine that joins");
	if (of[FSD_PLAN_ARCHIVE_KEEP] && !of[FSD_PLAN_ARCHIVE])
		return fsd_setup_fail("--archive-keep needs --archive or --archive-command");
	if (of[FSD_PLAN_ARCHIVE_LIST] && !of[FSD_PLAN_ARCHIVE_COMMAND])
		return fsd_setup_fail("--archive-list needs --archive-command");
	if (of[FSD_PLAN_ARCHIVE_DELETE] ? !of[FSD_PLAN_ARCHIVE_LIST] || !of[FSD_PLAN_ARCHIVE_KEEP]
					: of[FSD_PLAN_ARCHIVE_COMMAND] && of[FSD_PLAN_ARCHIVE_KEEP])
		return fsd_setup_fail("to expire uploaded files, give all of --archive-command, "
				      "--archive-keep, --archive-list and --archive-delete");
	/* A server's next base may need older commits than the others' do. Only its previous base keeps those in the store. */
	if (of[FSD_PLAN_ARCHIVE_DELETE] &&
	    !fsd_duration_parse(of[FSD_PLAN_ARCHIVE_KEEP], FSD_DAY_MS, &keep_ms, &why) &&
	    keep_ms < 2 * FSD_DAY_MS)
		return fsd_setup_fail(
			"all servers upload their daily backups to one store: give --archive-keep at least 2 days");
	return true;
}

int fsd_choices_merge(struct fsd_job *job)
{
	/* An attempt that has not touched the application may have failed for its options. */
	if (job->stage == FSD_STAGE_PLANNED)
		job->record = (struct fsd_plan){0};
	job->plan = job->record;
	if (job->request->invitation && !take_invitation(job))
		return FSD_EXIT_FAILED;
	take_options(job);
	keep_mount_options(job);
	fsd_places_take(job);
	take_defaults(job);
	return fsd_members_merge(job) && fits_together(job) ? 0 : FSD_EXIT_USAGE;
}

static bool has_host(const char *address, const char *host)
{
	return address && host && !strncmp(address, host, strlen(host)) &&
	       address[strlen(host)] == ':';
}

bool fsd_choices_addresses(struct fsd_job *job)
{
	const struct fsd_plan *given = &job->request->given;
	const char **of = job->plan.of, *members = job->invitation.members;
	const char *before = job->record.of[FSD_PLAN_LISTEN], *listen = given->of[FSD_PLAN_LISTEN];
	const char *edited = fsd_job_edited_listen(job);

	if (has_host(before, listen))
		of[FSD_PLAN_LISTEN] = before; /* its port is in use by this very node */
	else if (has_host(edited, listen))
		of[FSD_PLAN_LISTEN] = edited;
	else if (listen || !before)
		of[FSD_PLAN_LISTEN] = fsd_network_listen(of[FSD_PLAN_LISTEN], members);
	if (!of[FSD_PLAN_LISTEN])
		return false;
	if (!given->of[FSD_PLAN_HTTP] && !before)
		of[FSD_PLAN_HTTP] =
			members && !job->invitation.plan.of[FSD_PLAN_HTTP]
				? NULL
				: fsd_network_http(of[FSD_PLAN_LISTEN],
						   job->invitation.plan.of[FSD_PLAN_HTTP]);
	else if (!given->of[FSD_PLAN_HTTP] && of[FSD_PLAN_HTTP])
		of[FSD_PLAN_HTTP] =
			fsd_network_http_moved(of[FSD_PLAN_HTTP], before, of[FSD_PLAN_LISTEN],
					       fsd_plan_says(&job->plan, FSD_PLAN_LISTEN, edited));
	/* A node that has lost its data directory joins again, also the first one. */
	if (!members ||
	    (job->stage == FSD_STAGE_MOVED && fsd_data_disk_has_node(fsd_job_data(job))))
		return true;
	if (!of[FSD_PLAN_JOIN] && job->stage == FSD_STAGE_MOVING)
		return fsd_setup_fail("this machine has begun the cluster: leave out --join");
	if (!of[FSD_PLAN_JOIN])
		of[FSD_PLAN_ORIGINAL] =
			NULL; /* an old state of the cluster's data, which no undo may put back */
	of[FSD_PLAN_JOIN] = fsd_network_others(
		members, of[of[FSD_PLAN_ADVERTISE] ? FSD_PLAN_ADVERTISE : FSD_PLAN_LISTEN]);
	return of[FSD_PLAN_JOIN][0] ||
	       fsd_setup_fail("the invitation names only this machine's own address: run --join on "
			      "another machine");
}

bool fsd_choices_check_changes(struct fsd_job *job)
{
	const bool may_change_application =
		fsd_mount_only_is_recorded(job) ||
		(job->stage == FSD_STAGE_MOVED && fsd_setup_is_mount_only(job));

	if (job->stage == FSD_STAGE_PLANNED)
		return true;
	if (fsd_mount_only_gets_application(job) && fsd_setup_application_runs(job))
		job->downtime = "the application restarts once, on one machine at a time";
	FSD_EACH_KEY(key, FSD_KEY_FIXED) {
		const char *before = job->record.of[key], *name = fsd_plan_name(key);
		const bool is_list = fsd_plan_is(key, FSD_KEY_LINES);

		if (may_change_application &&
		    (fsd_plan_is(key, FSD_KEY_APPLICATION) || key == FSD_PLAN_ENGINE))
			continue;
		if (is_list ? !before != !job->plan.of[key]
			    : !fsd_plan_says(&job->plan, key, before))
			return fsd_setup_fail(
				"%s is set up %s --%s%s%s, which cannot change: leave "
				"that as it is, or run '%s --undo' first",
				job->mountpoint, before ? "with" : "without", name,
				before ? " " : "",
				fsd_strv_get(fsd_plan_list(&job->record, key), 0),
				fsd_job_command(job, "setup"));
	}
	return true;
}
