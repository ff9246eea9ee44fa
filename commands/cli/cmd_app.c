/* dqlitefs app stop|start|exec|sync|forget MOUNTPOINT: the application of the whole cluster, from any node. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include "backup/backup.h"
#include "base/instance.h"
#include "cli/app_exec.h"
#include "cli/app_exec_all.h"
#include "cli/command.h"
#include "client/arrival.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/layout.h"
#include "client/maintenance.h"
#include "scope.h"
#include "setup/sync.h"

static int stop(const char *mountpoint)
{
	char shown[FSD_SHOWN_SIZE];

	if (fsd_maintenance_begin(mountpoint, FSD_MAINTENANCE_OPERATOR, NULL))
		return FSD_EXIT_FAILED;
	printf("maintenance is on, and 'dqlitefs run' starts nothing until: dqlitefs app start %s\n",
	       fsd_shown(FSD_DIRECTORY_WORD(mountpoint), shown));
	fflush(stdout);
	return fsd_maintenance_check_unsupervised(mountpoint) ? FSD_EXIT_FAILED : 0;
}

static int refuse_unfinished_restore(const char *mountpoint)
{
	fsd_complain("a restore or an import is running or did not finish, so the files may be "
		     "half restored: "
		     "let it finish or repeat it, or abandon it with 'dqlitefs app start %s "
		     "--force'",
		     FSD_DIRECTORY_WORD(mountpoint));
	return FSD_EXIT_FAILED;
}

/* Ends an unfinished restore. 0, or -errno after an error message. */
static int abandon_restore(const char *mountpoint)
{
	char path[PATH_MAX];
	AUTO_CLOSE const int fd = open(fsd_layout_resolve(mountpoint, path) ? mountpoint : path,
				       O_PATH | O_DIRECTORY | O_CLOEXEC);
	const int rv = fsd_restore_abandon_marked(fd);

	return rv ? rv : fsd_maintenance_end(mountpoint, FSD_MAINTENANCE_RESTORE, NULL);
}

/* Sends `request`, which is consumed, to the node at `mountpoint`. False after an error message. */
static bool tell_node(const char *mountpoint, json_t *request)
{
	json_auto_t *answer = NULL;
	struct fsd_query q;

	if (!fsd_query_open(&q, mountpoint))
		answer = fsd_query_call(&q, json_incref(request));
	fsd_query_close(&q);
	json_decref(request);
	return answer;
}

/* Waits until the application runs and has its clients, and returns the exit code. */
static int await_start(const char *mountpoint, uint64_t timeout_ms)
{
	const uint64_t begin_ms = rlog_clock_ms();
	const enum fsd_arrival arrival = fsd_arrival_await(mountpoint, false, timeout_ms);
	const uint64_t left_ms = timeout_ms - MIN(rlog_clock_ms() - begin_ms, timeout_ms);

	if (arrival == FSD_ARRIVAL_UNSUPERVISED)
		fsd_complain(
			"the application stays down until you start its 'dqlitefs run' on every node");
	if (arrival != FSD_ARRIVAL_RUNS)
		return arrival == FSD_ARRIVAL_NOT_WANTED ? 0 : FSD_EXIT_FAILED;
	puts("the application runs");
	fflush(stdout);
	return fsd_arrival_await_claim(mountpoint, NULL, left_ms) ? 0 : FSD_EXIT_FAILED;
}

/* Ends the maintenance that `app exec` has begun, although no machine may start now. Else an upgraded one could not either. */
static void end_own_maintenance(const char *mountpoint)
{
	if (tell_node(mountpoint, json_pack("{s:s, s:b, s:b}", "command", "maintenance", "operator",
					    0, "keeps_bans", 1)))
		fsd_complain("maintenance is off again");
	else
		fsd_complain("maintenance stays on until: dqlitefs app start %s",
			     FSD_DIRECTORY_WORD(mountpoint));
}

/* Ends maintenance, and returns the exit code. Calls `if_refused` after the node has refused that. */
static int start(const char *mountpoint, bool is_forced, uint64_t timeout_ms,
		 void (*if_refused)(const char *mountpoint))
{
	unsigned before, left = 0;
	int rv;

	if (fsd_maintenance_get(mountpoint, FSD_MAINTENANCE_OPERATOR, &before) ||
	    (!is_forced && !fsd_app_exec_finish_killed(mountpoint)))
		return FSD_EXIT_FAILED;
	if ((before & FSD_MAINTENANCE_RESTORE) && !is_forced)
		return refuse_unfinished_restore(mountpoint);
	if (is_forced && (abandon_restore(mountpoint) ||
			  !tell_node(mountpoint, json_pack("{s:s, s:b}", "command", "maintenance",
							   "current", 1))))
		return FSD_EXIT_FAILED;
	rv = fsd_maintenance_end(mountpoint, FSD_MAINTENANCE_OPERATOR, &left);
	if (rv == -EIO)
		if_refused(mountpoint);
	if (rv)
		return FSD_EXIT_FAILED;
	if ((left & FSD_MAINTENANCE_RESTORE) && !is_forced)
		return refuse_unfinished_restore(mountpoint);
	puts(before || left
		     ? "maintenance is off, and 'dqlitefs run' starts the application"
		     : "'dqlitefs run' is told to start the application (maintenance was not on)");
	fflush(stdout);
	/* A command of `run` would wait for itself. */
	return timeout_ms && !getenv(FSD_UNDER_RUN) ? await_start(mountpoint, timeout_ms) : 0;
}

static int forget(const char *mountpoint)
{
	if (!tell_node(mountpoint, json_pack("{s:s}", "command", "forget_application")))
		return FSD_EXIT_FAILED;
	puts("the cluster no longer expects an application");
	return 0;
}

static int exec(const char *mountpoint, char *const *command, bool is_for_all, const char *turn,
		uint64_t timeout_ms)
{
	bool resumes;
	const int code = is_for_all ? fsd_app_exec_all(mountpoint, command, &resumes)
			 : turn	    ? fsd_app_exec_turn(mountpoint, command, turn, &resumes)
				    : fsd_app_exec(mountpoint, command, false, &resumes);
	int started;

	dup2(STDERR_FILENO, STDOUT_FILENO); /* the output is the command's alone */
	started = resumes ? start(mountpoint, false, timeout_ms, end_own_maintenance) : 0;
	if (started && !code)
		fsd_complain("%s itself has succeeded, so do not repeat it", command[0]);
	return code ? code : started;
}

static int words_after_dashes(int argc, char *const *argv)
{
	for (int i = 0; i < argc; i++)
		if (!strcmp(argv[i], "--"))
			return argc - i - 1;
	return 0;
}

/* Returns false if `sync` has no such option. */
static bool take_sync_option(int option, struct fsd_sync_options *sync)
{
	if (option == FSD_OPT_FROM)
		sync->from = optarg;
	else if (option == FSD_OPT_DRY_RUN)
		sync->is_dry_run = true;
	else if (option == FSD_OPT_FORCE)
		sync->is_forced = true;
	else if (option == FSD_OPT_STDIO)
		sync->is_stdio = true;
	else
		return false;
	return true;
}

int fsd_cmd_app(int argc, char **argv)
{
	const int words = words_after_dashes(argc, argv);
	uint64_t timeout_ms = FSD_ARRIVAL_TIMEOUT_MS;
	struct fsd_sync_options sync = {0};
	const char *turn = NULL;
	bool fits_sync = true;
	bool is_forced = false, is_for_all = false, has_options = false;
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_TIMEOUT && !fsd_option_timeout(optarg, &timeout_ms)))
			return FSD_EXIT_USAGE;
		is_forced |= c == FSD_OPT_FORCE;
		is_for_all |= c == FSD_OPT_ALL;
		turn = c == FSD_OPT_TURN ? optarg : turn;
		has_options = true;
		fits_sync &= take_sync_option(c, &sync);
	}
	argc -= optind;
	argv += optind;
	if (argc == 2 && fits_sync && !strcmp(argv[0], "sync"))
		return fsd_sync(argv[1], &sync) ? 0 : FSD_EXIT_FAILED;
	if (sync.from || sync.is_dry_run || sync.is_stdio)
		return fsd_subcommand_misused("app", argv[0]);
	if (argc == 2 && !is_for_all && !turn && !strcmp(argv[0], "start"))
		return start(argv[1], is_forced, timeout_ms, fsd_arrival_explain);
	if (words && argc == 2 + words && !is_forced && !strcmp(argv[0], "exec"))
		return exec(argv[1], argv + 2, is_for_all, turn, timeout_ms);
	if (argc == 2 && !has_options && !strcmp(argv[0], "stop"))
		return stop(argv[1]);
	if (argc == 2 && !has_options && !strcmp(argv[0], "forget"))
		return forget(argv[1]);
	return fsd_subcommand_misused("app", argv[0]);
}
