/* See report.h. */
#include "setup/report.h"

#include <stdio.h>
#include <string.h>
#include "base/reach.h"
#include "client/client.h"
#include "client/conditions.h"
#include "client/health.h"
#include "client/site.h"
#include "conditions/inquiry.h"
#include "conditions/uses.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"
#include "setup/base/result.h"
#include "setup/base/warnings.h"
#include "setup/binds/state.h"
#include "setup/data/archive_space.h"
#include "setup/data/directory.h"
#include "setup/data/hardening.h"
#include "setup/data/owners.h"
#include "setup/data/places.h"
#include "setup/units/application.h"
#include "setup/units/await.h"
#include "setup/units/members.h"
#include "setup/units/mount_only.h"
#include "setup/units/services.h"

/* Is the option a mere detail of the plan? The machines get lines of their own, and two defaults need no check by the operator. */
static bool is_detail(const struct fsd_job *job, enum fsd_plan_key key)
{
	return fsd_plan_is(key, FSD_KEY_DETAIL) ||
	       (key == FSD_PLAN_MODE && fsd_job_is_single(job)) ||
	       (key == FSD_PLAN_ELECTION_TIMEOUT && !job->request->given.of[key]);
}

/* A line of the option's value, without what may be secret. */
static const char *shown(enum fsd_plan_key key, const char *line)
{
	struct fsd_url url;

	if (key == FSD_PLAN_URL && fsd_url_parse(line, &url))
		return fsd_setup_text("%s", url.shown);
	return key == FSD_PLAN_CLAIM ? "(not shown, because it may hold a token)" : line;
}

void fsd_report_plan(const struct fsd_job *job)
{
	const bool is_tiebreaker = fsd_job_is_tiebreaker(job);

	FSD_EACH_STRING(path, fsd_places_replicated(job))
		fsd_setup_say("%-16s %s", "directory", path);
	if (fsd_places_is_common(job))
		fsd_setup_say("%-16s %s", "mount point", job->mountpoint);
	fsd_setup_say("%-16s %s", "application",
		      is_tiebreaker		     ? "none: this machine is a tiebreaker"
		      : fsd_setup_is_mount_only(job) ? "none: every machine gets only the mount"
						     : fsd_setup_application_name(&job->plan));
	fsd_setup_application_show(job);
	fsd_setup_state_show();
	fsd_setup_owners_show(job);
	fsd_setup_say("%-16s %s", "data", fsd_job_data(job));
	FSD_EACH_KEY(key, FSD_KEY_SHOWN | FSD_KEY_DETAIL | (is_tiebreaker ? 0 : FSD_KEY_SERVERS)) {
		if (is_detail(job, key) && !fsd_setup_is_verbose())
			continue;
		FSD_EACH_PART(line, job->plan.of[key], "\n")
			fsd_setup_say("%-16s %s", fsd_plan_name(key), shown(key, line));
	}
	fsd_archive_space_report(job);
	if (job->downtime)
		fsd_setup_say("%-16s %s", "downtime", job->downtime);
	if (job->tour)
		fsd_setup_say(
			"%-16s %s", "tour",
			"at the end, the application moves to each standby and back; --no-drill skips that");
	fsd_warnings_print(false);
	fsd_setup_say("%s", "");
}

static void report_originals(const struct fsd_job *job)
{
	const char *originals = NULL, *unused = NULL;

	FSD_EACH_STRING(directory, fsd_places_replicated(job)) {
		const char *aside = fsd_places_aside(job, directory);

		if (!aside || !fsd_setup_exists(aside))
			continue;
		if (strcmp(directory, job->mountpoint) != 0
			    ? fsd_plan_has(&job->plan, FSD_PLAN_IMPORTED, directory)
			    : !job->plan.of[FSD_PLAN_JOIN]) {
			originals =
				originals ? fsd_setup_text("%s and %s", originals, aside) : aside;
		} else if (!fsd_directory_is_empty(aside)) {
			unused = unused ? fsd_setup_text("%s and %s", unused, aside) : aside;
			fsd_result_add("unused_files", aside);
		}
	}
	if (unused)
		fsd_setup_say("This machine's own files are in %s, and not in the cluster.",
			      unused);
	if (originals)
		fsd_setup_say("The original files are in %s: delete them when all works.",
			      originals);
}

static bool listens_only_on_loopback(const json_t *status)
{
	json_auto_t *ports = fsd_uses_ports(status, fsd_at(status, "leader"));

	FSD_EACH(port, ports)
		if (!fsd_reach_is_loopback(fsd_text_at(port, "address")))
			return false;
	return json_array_size(ports);
}

/* Has the last tour passed, and has every voting server run the application? */
static bool has_run_everywhere(const json_t *status)
{
	FSD_EACH(machine, fsd_at(status, "tour.machines"))
		if (fsd_flag_at(machine, "never_ran") &&
		    fsd_says_at(fsd_entry_about(fsd_at(status, "members"), machine), "role",
				"voter"))
			return false;
	return fsd_flag_at(status, "tour.last.passed");
}

/* Why the last tour, which has passed, does not show that clients are served after a failover; or NULL. */
static const char *doubt_of(const struct fsd_job *job, const json_t *last)
{
	if (fsd_flag_at(last, "depends"))
		return "It connects to a service at one member's own address, and may fail with that machine.";
	if (fsd_says_at(last, "name", "stays") || fsd_says_at(last, "name", "silent"))
		return fsd_setup_text(
			"But the name in --url %s. %s, and repeat the tour:\n  %s --all",
			fsd_says_at(last, "name", "stays")
				? "has not followed it"
				: "did not answer the machine that made the tour",
			job->plan.of[FSD_PLAN_ADDRESS] ? "Point it at the floating address"
			: job->plan.of[FSD_PLAN_CLAIM]
				? "Check that --claim moves it, within a minute"
				: "Let it lead to the machine that runs the application, by --claim or a balancer",
			fsd_job_command(job, "drill"));
	if (fsd_says_at(last, "name", "local"))
		return "The tour has not checked the name in --url, which its machine has in /etc/hosts or on loopback.";
	if (job->plan.of[FSD_PLAN_CLAIM] && !job->plan.of[FSD_PLAN_ADDRESS] &&
	    !job->plan.of[FSD_PLAN_URL])
		return fsd_setup_text(
			"The tour has not checked that --claim brings the clients: give '%s' a --url.",
			fsd_job_command(job, "setup"));
	if (fsd_says_at(last, "reach", "proxy"))
		return fsd_setup_text(
			"The tour has not checked that the site answers with a valid certificate: give '%s' a --url.",
			fsd_job_command(job, "setup"));
	if (fsd_says_at(last, "reach", "none"))
		return fsd_setup_text(
			"The tour has not checked that clients reach %s: no other machine can connect to a port of it.",
			fsd_setup_application_name(&job->plan));
	return NULL;
}

/* Is the last tour older than the URL, the address or --claim, or of a release that did not record what it has reached? */
static bool is_outdated(const struct fsd_job *job, const json_t *last)
{
	/* A revision is at least the Unix time of its change. */
	const char *revision = job->plan.of[FSD_PLAN_REVISION];

	if (!job->tour &&
	    (!fsd_plan_says(&job->plan, FSD_PLAN_ADDRESS, job->record.of[FSD_PLAN_ADDRESS]) ||
	     !fsd_plan_says(&job->plan, FSD_PLAN_CLAIM, job->record.of[FSD_PLAN_CLAIM])) &&
	    !job->request->invitation)
		return true;
	if (job->plan.of[FSD_PLAN_CLAIM] && !job->tour && revision &&
	    fsd_number_at(last, "at") < strtoull(revision, NULL, 10))
		return true;
	if (!job->plan.of[FSD_PLAN_URL])
		return !fsd_string_at(last, "reach");
	return !fsd_says_at(last, "reach", "url") || !fsd_string_at(last, "name") ||
	       (!job->tour && fsd_job_sets(job, FSD_PLAN_URL));
}

/* Says that a machine may fail now, or what is unchecked, or suggests a tour. Call it if no check objects to a failover. */
static void report_readiness(const struct fsd_job *job, const json_t *status)
{
	const json_t *last = fsd_at(status, "tour.last");
	const json_t *unfit = fsd_conditions_find(status, "standby-unfit", NULL);
	char line[FSD_SHOWN_SIZE];

	if (unfit)
		fsd_setup_say("Not every standby is ready: %s.",
			      fsd_condition_line(status, unfit, line));
	else if (!fsd_job_is_single(job))
		fsd_setup_say("Any one machine may fail now.");
	else if (has_run_everywhere(status) && !is_outdated(job, last))
		fsd_setup_say("The application has run on each standby. %s",
			      doubt_of(job, last) ? doubt_of(job, last)
						  : "Any one machine may fail now.");
	else if (job->tour != FSD_TOUR_INTERRUPTED &&
		 !json_is_object(json_object_get(status, "maintenance")))
		fsd_setup_say("The standbys pass their checks. Try a failover to each:\n  %s --all",
			      fsd_job_command(job, "drill"));
}

/* Names what else may depend on the directory that has just become a mount. */
static void advise_after_move(const struct fsd_job *job, const json_t *status)
{
	if (job->has_imported)
		fsd_setup_say(
			"Check your backup jobs: one that stays on a file system, such as 'restic backup -x /', now skips %s.",
			fsd_places_name(job));
	if (job->has_imported && !job->plan.of[FSD_PLAN_URL] && listens_only_on_loopback(status))
		fsd_setup_say(
			"The application listens only on loopback. Its proxy and certificate must fail over too: see docs/recipes/https.md.");
	if (fsd_setup_is_mount_only(job) && !job->record.of[FSD_PLAN_ID] &&
	    !fsd_job_is_tiebreaker(job))
		fsd_setup_say(
			"At boot, only container engines and units with After=remote-fs.target wait for the mount.\n"
			"Name any other application that uses it:\n  %s --service UNIT",
			fsd_job_command(job, "setup"));
}

void fsd_report_result(const struct fsd_job *job)
{
	const char *file = fsd_setup_word(fsd_job_file(job, "invitation"));
	const char *setup = fsd_job_command(job, "setup");
	json_auto_t *status = fsd_job_status(job);
	const size_t members = json_array_size(json_object_get(status, "members"));
	char why[FSD_SHOWN_SIZE];

	fsd_setup_say("%s%s %s set up%s.", job->has_changed && fsd_setup_is_verbose() ? "\n" : "",
		      fsd_places_name(job), job->plan.of[FSD_PLAN_DIRECTORIES] ? "are" : "is",
		      job->has_changed ? "" : ", and nothing needed a change");
	report_originals(job);
	FSD_EACH_STRING(address, fsd_plan_list(&job->record, FSD_PLAN_ADDRESS))
		if (job->has_changed && !fsd_plan_has(&job->plan, FSD_PLAN_ADDRESS, address))
			fsd_setup_say(
				"Clients are no longer served at %s: check that no name leads there.",
				address);
	advise_after_move(job, status);
	if (members == 2 && job->tour == FSD_TOUR_PASSED &&
	    doubt_of(job, fsd_at(status, "tour.last")))
		fsd_setup_say("%s", doubt_of(job, fsd_at(status, "tour.last")));
	if (job->is_outdated)
		fsd_setup_say(
			"Another machine has newer options. '%s' shows the command that brings them here.",
			fsd_job_command(job, "status"));
	else if (members > 1 && job->has_published && !job->has_told_all)
		fsd_setup_say(
			"The other machines need the new options too. Before any drill, name each that lacks them:\n"
			"  %s --machine HOST\n"
			"Or pass it the invitation by hand:\n  ssh root@MACHINE dqlitefs setup --join - <%s",
			setup, file);
	else if (job->tour == FSD_TOUR_FAILED)
		fsd_setup_say("No failover yet: the tour has failed.");
	else if (members > 2 && fsd_setup_state_is_undecided(job, status))
		fsd_setup_say(
			"A failover would leave some of the application's data behind. '%s' names it.",
			fsd_job_command(job, "status"));
	else if (fsd_await_lacks_failover(job, status, why))
		fsd_setup_say("No failover yet: %s.", why);
	else
		report_readiness(job, status);
	if (job->plan.of[FSD_PLAN_NOTIFY] &&
	    !fsd_plan_says(&job->record, FSD_PLAN_NOTIFY, job->plan.of[FSD_PLAN_NOTIFY]))
		fsd_setup_say("Check that this machine's messages arrive:\n  %s --test",
			      fsd_job_command(job, "notify"));
	if (members == 1)
		fsd_setup_say(
			"Install dqlitefs%s on two more machines, and run this here:\n  %s --machine HOST2 --machine HOST3",
			fsd_setup_is_mount_only(job) ? "" : " and the application", setup);
	if (members == 2)
		fsd_setup_say(
			"Run this here for a third server:\n  %s --machine HOST\n"
			"A small machine without the application will do too:\n  %s --tiebreaker HOST",
			setup, setup);
	if (members == 1 || members == 2)
		fsd_setup_say(
			"Or pass the invitation by hand:\n  ssh root@MACHINE dqlitefs setup --join - <%s",
			file);
	if (fsd_status_is_in_maintenance(status, job->mountpoint, why))
		fsd_setup_say("The cluster is in maintenance: %s", why);
}

/* The "state" of --json. The record on the disk counts, because a dry run and an undo leave the job's stage behind. */
static const char *state_of(const struct fsd_job *job)
{
	struct fsd_job now = {.request = job->request};

	if (!fsd_job_open(&now, job->mountpoint) || now.stage == FSD_STAGE_PLANNED)
		return "plain";
	if (now.stage == FSD_STAGE_RETIRED)
		return "left";
	return now.stage == FSD_STAGE_MOVED ? "member" : "unfinished";
}

void fsd_report_state(const struct fsd_job *job)
{
	json_auto_t *status = fsd_job_status(job);
	char why[FSD_SHOWN_SIZE];

	fsd_result_set("changed", json_boolean(job->has_changed));
	fsd_result_set("state", json_string(state_of(job)));
	fsd_result_set("mountpoint", json_string(job->mountpoint));
	FSD_EACH_STRING(path, fsd_places_replicated(job))
		fsd_result_add("directories", path);
	fsd_result_set("address", json_string(fsd_job_address(job)));
	fsd_result_set("failover_ready",
		       json_boolean(status && !fsd_await_lacks_failover(job, status, why) &&
				    !fsd_says_at(status, "tour.last.name", "stays")));
}

const char *fsd_report_ways_out(const struct fsd_job *job)
{
	const char *setup = fsd_job_command(job, "setup");
	const char *name = fsd_setup_application_name(&job->plan);

	if (job->request->is_dry_run || !job->has_changed || job->is_rolled_back ||
	    job->is_done_here || job->has_ended_early)
		return NULL;
	switch (job->stage) {
	case FSD_STAGE_PLANNED:
		return fsd_setup_text("%s and its files are untouched.\n", name);
	case FSD_STAGE_MOVING:
	case FSD_STAGE_MOVED:
	case FSD_STAGE_LEAVING:
	case FSD_STAGE_EXPORTING:
		if (job->request->undoes)
			return fsd_setup_text(
				"The undo has deleted no data%s.\n"
				"Remove the cause above, and repeat it. To keep the setup instead:  %s\n",
				fsd_machine_unit_is_on(fsd_service_unit(job, FSD_UNIT_RUN))
					? ""
					: ", but the application may be stopped here",
				setup);
		return fsd_setup_text(
			"Nothing is lost%s.\nTo finish the setup:  %s\nTo undo it:           %s --undo\n"
			"If an option is the cause, add it to the first command with another value, or with '' to remove it.\n",
			fsd_job_is_tiebreaker(job) || fsd_setup_is_mount_only(job)
				? ""
				: fsd_setup_text(", but %s may be stopped here", name),
			setup, setup);
	default:
		return fsd_setup_text("Nothing is lost. To finish the undo:  %s --undo\n", setup);
	}
}

static const char *option(const struct fsd_job *job, const char *name, enum fsd_plan_key key)
{
	return job->plan.of[key] ? fsd_setup_text(" --%s %s", name ? name : fsd_plan_name(key),
						  fsd_setup_word(job->plan.of[key]))
				 : "";
}

static void report_application_commands(const struct fsd_job *job)
{
	const char *const *of = job->plan.of;
	const char *directory = fsd_setup_word(job->mountpoint), *health = "";

	FSD_EACH_KEY(key, FSD_KEY_OF_HEALTH)
		health = fsd_setup_text("%s%s", health, option(job, NULL, key));
	if (fsd_setup_is_mount_only(job) && !of[FSD_PLAN_ADDRESS] && !of[FSD_PLAN_CLAIM] &&
	    !of[FSD_PLAN_ARCHIVE])
		fsd_setup_say("  # Let your init system run the mount at every boot.");
	else
		fsd_setup_say(
			"  # Let your init system keep these running, and run the mount at every boot:");
	if (!fsd_setup_is_mount_only(job))
		fsd_setup_say("  dqlitefs run %s%s%s%s%s%s%s%s", directory,
			      fsd_job_is_single(job) ? " --on-leader --settle 0" : "",
			      option(job, NULL, FSD_PLAN_FAILOVER_AFTER), health,
			      fsd_members_options(FSD_PLAN_CONTAINER,
						  fsd_plan_list(&job->plan, FSD_PLAN_CONTAINER)),
			      option(job, NULL, FSD_PLAN_COMPOSE),
			      option(job, NULL, FSD_PLAN_ENGINE),
			      of[FSD_PLAN_SERVICE] ? " -- COMMAND" : "");
	if (of[FSD_PLAN_ADDRESS])
		fsd_setup_say("  dqlitefs run %s --on-leader --settle 0 -- dqlitefs address %s%s",
			      directory, fsd_setup_word(of[FSD_PLAN_ADDRESS]),
			      of[FSD_PLAN_CLAIM] ? " --routed" : "");
	if (of[FSD_PLAN_CLAIM])
		fsd_setup_say(
			"  dqlitefs run %s --on-leader --settle 0 -- sh -c 'while :; do CLAIM_COMMAND; sleep 15; done'",
			directory);
	if (of[FSD_PLAN_ARCHIVE])
		fsd_setup_say("  dqlitefs archive %s %s%s%s%s%s", directory,
			      fsd_setup_word(of[FSD_PLAN_ARCHIVE]),
			      option(job, "command", FSD_PLAN_ARCHIVE_COMMAND),
			      option(job, "list", FSD_PLAN_ARCHIVE_LIST),
			      option(job, "delete", FSD_PLAN_ARCHIVE_DELETE),
			      option(job, "keep", FSD_PLAN_ARCHIVE_KEEP));
}

void fsd_report_commands(const struct fsd_job *job)
{
	const char *const *of = job->plan.of;
	const char *directory = fsd_setup_word(job->mountpoint);
	const char *options = option(job, NULL, FSD_PLAN_ELECTION_TIMEOUT);
	const char *secret = fsd_setup_word(fsd_job_file(job, "secret"));
	const char *original =
		fsd_setup_word(fsd_setup_free_name(job->mountpoint, ".before-setup"));

	FSD_EACH_STRING(each, fsd_hardening_mount_options(job))
		options =
			fsd_setup_text("%s %s", options,
				       fsd_setup_word(strncmp(each, "o=", 2)
							      ? fsd_setup_text("--%s", each)
							      : fsd_setup_text("-o%s", each + 2)));
	fsd_setup_say("  mkdir -p " FSD_SETUP_ETC "/setup");
	if (of[FSD_PLAN_JOIN])
		fsd_setup_say("  # Copy %s from a member to the same path here.", secret);
	else
		fsd_setup_say("  dqlitefs secret %s", secret);
	if (!fsd_job_is_tiebreaker(job))
		fsd_setup_say("  # Stop the application, and keep it from starting by itself.");
	if (fsd_setup_exists(job->mountpoint))
		fsd_setup_say("  mv %s %s", directory, original);
	fsd_setup_say("  mkdir -p %s", directory);
	fsd_setup_say("  dqlitefs mount %s --secret %s%s%s%s%s%s%s%s%s", directory, secret,
		      option(job, NULL, FSD_PLAN_DATA), option(job, NULL, FSD_PLAN_LISTEN),
		      option(job, NULL, FSD_PLAN_ADVERTISE), option(job, NULL, FSD_PLAN_JOIN),
		      option(job, NULL, FSD_PLAN_HTTP),
		      fsd_job_is_single(job) ? option(job, NULL, FSD_PLAN_MODE) : "",
		      option(job, NULL, FSD_PLAN_ROLE), options);
	if (!of[FSD_PLAN_JOIN] && fsd_setup_exists(job->mountpoint))
		fsd_setup_say("  dqlitefs import %s %s", original, directory);
	if (!fsd_job_is_tiebreaker(job))
		report_application_commands(job);
	if (of[FSD_PLAN_DRILL] && !fsd_job_is_tiebreaker(job))
		fsd_setup_say(
			"  # From cron, at the times of --drill: dqlitefs drill %s --all --scheduled%s",
			directory, option(job, NULL, FSD_PLAN_URL));
	if (of[FSD_PLAN_NOTIFY])
		fsd_setup_say("  dqlitefs notify %s%s", directory,
			      option(job, "command", FSD_PLAN_NOTIFY));
	if (!of[FSD_PLAN_JOIN])
		fsd_setup_say(
			"  # On two more machines: copy the secret, mount with their own addresses "
			"and --join %s, and import nothing.",
			of[FSD_PLAN_LISTEN]);
}
