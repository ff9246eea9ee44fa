/* See setup.h. */
#include "setup/setup.h"

#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <strings.h>
#include <sys/file.h>
#include <sys/stat.h>
#include "address/address.h"
#include "base/instance.h"
#include "base/paths.h"
#include "client/cli.h"
#include "client/client.h"
#include "scope.h"
#include "setup/base/interrupt.h"
#include "setup/base/machine.h"
#include "setup/base/result.h"
#include "setup/base/warnings.h"
#include "setup/data/places.h"
#include "setup/remote_machines.h"
#include "setup/report.h"
#include "setup/request.h"
#include "setup/retry.h"
#include "setup/rollback.h"
#include "setup/steps.h"
#include "setup/survey/checks.h"
#include "setup/survey/choices.h"
#include "setup/survey/other_clusters.h"
#include "setup/survey/revision.h"
#include "setup/sync.h"
#include "setup/tour.h"
#include "setup/undo.h"
#include "setup/undo_scope.h"
#include "setup/units/application.h"
#include "setup/units/mount_only.h"

#define LOCK "/run/dqlitefs-setup.lock"

/* The signal handler of an undo, which has no way back: says how to finish it, and ends the process. */
static void on_interrupted_undo(int number)
{
	static const char text[] =
		"\nInterrupted. Nothing is lost, but the application may be stopped here.\n"
		"Run the command again to finish.\n";
	const ssize_t written = write(STDERR_FILENO, text, sizeof(text) - 1);

	(void)written;
	signal(number, SIG_DFL);
	raise(number);
}

/* Changes to /, and sets the signal handlers. A lost connection stops no step, because the application would stay down. */
static void prepare_process(const struct fsd_job *job)
{
	if (chdir("/") || job->request->is_dry_run) /* the working directory may be the mount */
		return;
	fsd_address_outlast_login();
	signal(SIGHUP, SIG_IGN);
	if (!job->request->undoes) {
		fsd_interrupt_catch();
		return;
	}
	signal(SIGINT, on_interrupted_undo);
	signal(SIGTERM, on_interrupted_undo);
}

static bool open_job(struct fsd_job *job)
{
	const struct fsd_setup_request *r = job->request;
	const char *invited;
	char typed[PATH_MAX];

	if (!r->invitation)
		return fsd_job_open(job, fsd_places_mountpoint(r));
	if (!fsd_invitation_read(r->invitation, &job->invitation))
		return false;
	invited = job->invitation.plan.of[FSD_PLAN_DIRECTORY];
	if (!fsd_job_open(job, invited))
		return false;
	return !r->directory ||
	       (!fsd_path_resolve(r->directory, typed) &&
		(!strcmp(typed, job->mountpoint) ||
		 fsd_plan_has(&job->invitation.plan, FSD_PLAN_DIRECTORIES, typed))) ||
	       fsd_setup_fail("the invitation is for %s: leave out the directory", invited);
}

static bool may_build(struct fsd_job *job)
{
	const char *setup = fsd_job_command(job, "setup");

	if (job->stage == FSD_STAGE_EXPORTING || job->stage == FSD_STAGE_LEAVING)
		job->stage = FSD_STAGE_MOVED;
	if (job->stage == FSD_STAGE_RETIRED)
		return job->request->invitation ||
		       fsd_setup_fail(
			       "this machine has left the cluster of %s: join it again with "
			       "--join, or run '%s --undo --force' before you start a new one",
			       FSD_DIRECTORY_NAME(job->mountpoint), setup);
	return job->stage <= FSD_STAGE_MOVED ||
	       fsd_setup_fail("an undo has not finished: run '%s --undo' first", setup);
}

static bool is_accepted(const struct fsd_job *job)
{
	const char *answer;

	if (!job->request->invitation || job->request->is_dry_run || !isatty(STDIN_FILENO))
		return true;
	answer = fsd_setup_ask("Set this machine up like that? [y/N]");
	return !strcasecmp(answer, "y") || !strcasecmp(answer, "yes") ||
	       fsd_setup_fail("nothing was changed");
}

static int build(struct fsd_job *job)
{
	const int code = may_build(job) ? fsd_choices_merge(job) : FSD_EXIT_FAILED;
	const bool is_first = fsd_job_is_first(job);
	bool has_passed;

	if (code && job->request->invitation && job->record.of[FSD_PLAN_ID] &&
	    !fsd_plan_says(&job->record, FSD_PLAN_ID, job->invitation.plan.of[FSD_PLAN_ID]))
		fsd_result_blame(FSD_REASON_OTHER_CLUSTER);
	if (code)
		return code;
	fsd_other_clusters_read(job);
	if (!fsd_machine_has_systemd() && *fsd_places_pending(job)) {
		fsd_setup_fail(
			"several directories and --leave need systemd, which does not run here: give one directory that holds all the data");
		return FSD_EXIT_FAILED;
	}
	if (!fsd_machine_has_systemd()) {
		if (!fsd_choices_addresses(job))
			return FSD_EXIT_FAILED;
		fsd_setup_fail("setup needs systemd, which does not run here, so nothing was "
			       "changed: use these commands instead");
		fsd_report_commands(job);
		return FSD_EXIT_FAILED;
	}
	if (!fsd_remote_machines_reach(job) || !fsd_checks_pass(job) || !fsd_revision_begin(job) ||
	    !fsd_remote_machines_check(job))
		return FSD_EXIT_FAILED;
	fsd_setup_tour_plan(job);
	fsd_report_plan(job);
	if (!is_accepted(job) || !fsd_checks_invited_health(job))
		return FSD_EXIT_FAILED;
	fsd_rollback_prepare(job);
	fsd_retry_forget(job);
	prepare_process(job);
	if (!fsd_steps_build(job) || !fsd_remote_machines_invite(job)) {
		fsd_rollback(job);
		return FSD_EXIT_FAILED;
	}
	if ((is_first || fsd_mount_only_gets_application(job)) && job->has_told_all)
		fsd_sync_offer(job);
	has_passed = fsd_setup_tour_make(job);
	if (!job->request->is_dry_run)
		fsd_report_result(job);
	return has_passed ? 0 : FSD_EXIT_FAILED;
}

static int undo(struct fsd_job *job, struct fsd_setup_request *request)
{
	if (!job->record.of[FSD_PLAN_ID] && fsd_retry_was_member(job) &&
	    (request->given.of[FSD_PLAN_MACHINE] || request->given.of[FSD_PLAN_TIEBREAKER])) {
		fsd_setup_fail(
			"this machine has left the cluster, and lacks its data, so nothing was changed: "
			"run this command on a member, or first let this machine join again");
		return FSD_EXIT_FAILED;
	}
	if (!job->record.of[FSD_PLAN_ID] && fsd_retry_forget(job)) {
		fsd_setup_say("The setup is undone already, so all is as before setup.");
		return 0;
	}
	if (!job->record.of[FSD_PLAN_ID]) {
		fsd_result_blame(FSD_REASON_NOT_SET_UP);
		fsd_setup_fail(
			"setup has not set up %s on this machine, or has undone that already",
			job->mountpoint);
		return FSD_EXIT_FAILED;
	}
	if (!fsd_machine_has_systemd()) {
		fsd_setup_fail("the undo needs systemd, which does not run here: boot this machine "
			       "as usual");
		return FSD_EXIT_FAILED;
	}
	job->plan = job->record;
	if (fsd_undo_scope_needs_rejoin(job)) { /* only in a dry run */
		fsd_setup_say(
			"Then the named machines leave, and this one gets the plain directory.");
		return 0;
	}
	if (job->plan.of[FSD_PLAN_ADDRESS] && job->plan.of[FSD_PLAN_CLAIM] &&
	    job->stage == FSD_STAGE_MOVED)
		fsd_setup_say(
			"The undo takes the provider's address %s off this machine. After the last one, clients "
			"get no answer there until you add it to that machine's network configuration.",
			job->plan.of[FSD_PLAN_ADDRESS]);
	if (!fsd_undo_scope_ask(job, request))
		return FSD_EXIT_FAILED;
	prepare_process(job);
	return fsd_remote_machines_undo(job, fsd_undo_is_unhindered) && fsd_undo(job) &&
			       !job->has_ended_early
		       ? 0
		       : FSD_EXIT_FAILED;
}

/* Takes the lock that allows one setup per machine. Returns the descriptor that holds it, or -1 after an error message. */
static int take_lock(void)
{
	AUTO_CLOSE int fd = open(LOCK, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);

	if (fd >= 0 && !flock(fd, LOCK_EX | LOCK_NB))
		return TAKE_FD(fd);
	if (errno != EWOULDBLOCK) {
		fsd_setup_fail("cannot lock " LOCK ": %s", strerror(errno));
		return -1;
	}
	fsd_result_blame(FSD_REASON_BUSY);
	fsd_setup_fail("another 'dqlitefs setup' runs on this machine: wait until it has ended");
	return -1;
}

static bool rejoin(struct fsd_job *job, int *lock_fd)
{
	if (*lock_fd < 0)
		return fsd_undo_scope_rejoin(job);
	signal(SIGHUP, SIG_IGN); /* see prepare_process() */
	close(*lock_fd);
	*lock_fd = fsd_undo_scope_rejoin(job) ? take_lock() : -1;
	return *lock_fd >= 0;
}

static int run(struct fsd_setup_request *request)
{
	static struct fsd_job job;
	AUTO_CLOSE int lock_fd = -1;
	int code;

	if (geteuid()) {
		fsd_setup_fail("setup needs root: run it with sudo");
		return FSD_EXIT_FAILED;
	}
	if (!request->is_dry_run && fsd_machine_has_systemd()) {
		lock_fd = take_lock();
		if (lock_fd < 0)
			return FSD_EXIT_FAILED;
	}
	umask(022);
	signal(SIGPIPE, SIG_IGN); /* see prepare_process(); the plan is printed before that */
	fsd_retry_complete(request);
	code = fsd_request_complete(request);
	if (code)
		return code;
	job = (struct fsd_job){.request = request};
	if (!open_job(&job) || fsd_client_refuses_old_daemon(fsd_job_data(&job)) ||
	    (!job.record.of[FSD_PLAN_ID] && fsd_client_refuses_data_directory(job.mountpoint)))
		return FSD_EXIT_FAILED;
	if (fsd_undo_scope_needs_rejoin(&job) && !rejoin(&job, &lock_fd))
		return FSD_EXIT_FAILED;
	code = request->undoes ? undo(&job, request) : build(&job);
	fsd_remote_machines_close();
	fsd_machine_reload();
	if (job.has_changed || !code) /* the steps have scrolled them away */
		fsd_warnings_print(request->is_dry_run
					   ? job.has_changed
					   : request->is_verbose && !job.is_rolled_back);
	if (request->is_json)
		fsd_report_state(&job);
	FSD_EACH_STRING(unit, code ? fsd_plan_list(&job.plan, FSD_PLAN_STOPPED) : NULL)
		fsd_setup_fail(
			"%s may still be stopped: when the node runs, repeat this command, or run: systemctl start %s",
			unit, fsd_setup_word(unit));
	if (code && fsd_report_ways_out(&job))
		fputs(fsd_report_ways_out(&job), stderr);
	if (!code && request->is_dry_run)
		fsd_setup_say("\nThis was a dry run: nothing was changed.");
	fsd_setup_application_forget(&job);
	return code;
}

int fsd_setup(struct fsd_setup_request *request)
{
	int rv = request->is_json ? fsd_result_take_stdout() : 0, code = FSD_EXIT_FAILED;

	fsd_setup_begin_output(request->is_verbose || request->is_dry_run, !request->is_dry_run);
	fsd_result_set("dry_run", json_boolean(request->is_dry_run));
	if (!rv)
		code = run(request);
	if (!rv && request->is_json)
		rv = fsd_result_print(code);
	if (rv)
		fsd_setup_fail("cannot print the result: %s", strerror(-rv));
	if (code)
		fsd_interrupt_deliver();
	return rv ? FSD_EXIT_FAILED : code;
}
