/* dqlitefs run: the command line and the configuration file. supervise/run/run.c does the work. */
#include <jansson.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/paths.h"
#include "base/strv.h"
#include "base/text.h"
#include "cli/cmd_address.h"
#include "cli/command.h"
#include "cli/config.h"
#include "client/cli.h"
#include "client/layout.h"
#include "client/units.h"
#include "scope.h"
#include "supervise/run/proxy.h"
#include "supervise/run/run.h"
#include "supervise/workload.h"

#define COUNT_MAX 1000
#define BLANKS " \t\r\n"

struct parsed {
	struct fsd_run_options options;
	const char *health, *health_option; /* the latter names an option that needs --health */
	struct fsd_workload workload;
	char names[PATH_MAX]; /* of the workload; a line for each */
	bool has_settle, has_config, stops, releases, needs_setup;
};

struct given_option {
	int option;
	char *value;
};

static bool parse_seconds(const char *option, const char *value, uint64_t min_ms, uint64_t *out_ms)
{
	const struct fsd_duration_range range = {.bare_unit_ms = FSD_SECOND_MS,
						 .min_ms = min_ms,
						 .max_ms = FSD_DAY_MS};

	return fsd_option_duration(option, value, &range, out_ms);
}

static bool parse_count(const char *option, const char *value, unsigned *out)
{
	char *end;
	const long count = strtol(value, &end, 10);

	if (end[strspn(end, BLANKS)] || count < 1 || count > COUNT_MAX) {
		fsd_complain("--%s %s: give a number of failures from 1 to %d", option, value,
			     COUNT_MAX);
		return false;
	}
	*out = (unsigned)count;
	return true;
}

static bool take_health_option(struct fsd_run_health_options *o, int option, const char *name,
			       const char *value)
{
	switch (option) {
	case FSD_OPT_HEALTH_INTERVAL:
		return parse_seconds(name, value, FSD_RUN_LOOK_MS, &o->interval_ms);
	case FSD_OPT_HEALTH_TIMEOUT:
		return parse_seconds(name, value, FSD_RUN_LOOK_MS, &o->timeout_ms);
	case FSD_OPT_HEALTH_START_PERIOD:
		o->start_period_max_ms = 0;
		return parse_seconds(name, value, 0, &o->start_period_ms);
	case FSD_OPT_HEALTH_RETRIES:
		return parse_count(name, value, &o->retries);
	default:
		return false;
	}
}

static bool take_workload(struct parsed *p, const struct fsd_workload_kind *kind, char *name)
{
	struct fsd_workload *w = &p->workload;
	const size_t used = w->name && kind != &fsd_kind_compose ? strlen(p->names) : 0;

	if (w->kind && w->kind != kind) {
		fsd_complain("give only one of --service, --container and --compose");
		return false;
	}
	w->kind = kind;
	w->name = p->names;
	if (snprintf(p->names + used, sizeof(p->names) - used, "%s%s", used ? "\n" : "", fsd_text_trim(name)) < (int)(sizeof(p->names) - used))
		return true;
	fsd_complain("the application's names are longer than %zu bytes", sizeof(p->names) - 1);
	return false;
}

static bool take_trait(struct fsd_workload *w, const char *name, const char *value)
{
	const char *remedy = fsd_trait_add(&w->traits, name, value);

	if (remedy)
		fsd_complain("--%s %s: %s", name, value, remedy);
	return !remedy;
}

static bool take_option(struct parsed *p, int option, char *value)
{
	const char *name = fsd_command_option_name(fsd_command_find("run"), option);
	struct fsd_run_options *o = &p->options;

	switch (option) {
	case FSD_OPT_ON_LEADER:
		o->on_leader = true;
		return true;
	case FSD_OPT_ON_CHANGE:
		o->on_change = true;
		return true;
	case FSD_OPT_SERVICE:
		return take_workload(p, &fsd_kind_unit, value);
	case FSD_OPT_CONTAINER:
		return take_workload(p, &fsd_kind_container, value);
	case FSD_OPT_COMPOSE:
		return take_workload(p, &fsd_kind_compose, value);
	case FSD_OPT_BIND:
	case FSD_OPT_PROJECT_NAME:
	case FSD_OPT_PROJECT_DIR:
	case FSD_OPT_PROJECT_FILE:
	case FSD_OPT_PROJECT_ENV_FILE:
	case FSD_OPT_PROJECT_PROFILE:
	case FSD_OPT_PROJECT_SERVICE:
		return take_trait(&p->workload, name, value);
	case FSD_OPT_ENGINE:
		p->workload.engine = fsd_text_trim(value);
		return true;
	case FSD_OPT_CONFIG:
		p->has_config = true;
		return true;
	case FSD_OPT_NEEDS_SETUP:
		p->needs_setup = true;
		return true;
	case FSD_OPT_STOP:
		p->stops = true;
		return true;
	case FSD_OPT_RELEASE:
		p->releases = true;
		return true;
	case FSD_OPT_SETTLE:
		p->has_settle = true;
		return parse_seconds(name, value, 0, &o->settle_ms);
	case FSD_OPT_GRACE:
		if (!parse_seconds(name, value, 0, &o->grace_ms))
			return false;
		p->workload.grace_ms = o->grace_ms ? o->grace_ms : 1;
		return true;
	case FSD_OPT_FAILOVER_AFTER:
		return parse_count(name, value, &o->failover_after);
	case FSD_OPT_HEALTH:
		p->health = value + strspn(value, BLANKS);
		return true;
	default:
		if (option != FSD_OPT_HEALTH_START_PERIOD)
			p->health_option = name;
		return take_health_option(&o->health, option, name, value);
	}
}

static bool take_of_file(void *arg, int option, char *value)
{
	if (option != FSD_OPT_CONFIG && option != FSD_OPT_STOP && option != FSD_OPT_RELEASE)
		return take_option(arg, option, value);
	fsd_complain("that option belongs on the command line");
	return false;
}

/* systemd escapes the instance's name, and people do not. */
static bool read_config(struct parsed *p, const char *path)
{
	const struct fsd_config config = {fsd_command_find("run"), take_of_file, p, NULL};
	char plain[PATH_MAX];

	if (access(path, F_OK) && snprintf(plain, sizeof(plain), "%s", path) < (int)sizeof(plain) &&
	    !fsd_unescape(plain))
		path = plain;
	return fsd_config_read(&config, path);
}

/* The command line overrides the file. */
static bool take_options(struct parsed *p, int argc, char **argv)
{
	AUTO_FREE struct given_option *given = calloc((size_t)argc, sizeof(*given));
	size_t count = 0;

	if (!given)
		fsd_complain("out of memory");
	for (int c; given && (c = fsd_next_option(argc, argv)) != -1;) {
		if (c == '?')
			return false;
		given[count++] = (struct given_option){c, optarg};
	}
	for (size_t i = 0; i < count; i++)
		if (given[i].option == FSD_OPT_CONFIG && !read_config(p, given[i].value))
			return false;
	for (size_t i = 0; i < count; i++)
		if (given[i].option == FSD_OPT_SERVICE || given[i].option == FSD_OPT_CONTAINER)
			p->workload.name = NULL;
	for (size_t i = 0; i < count; i++)
		if (!take_option(p, given[i].option, given[i].value))
			return false;
	return given;
}

static bool workload_agrees(const struct parsed *p)
{
	const struct fsd_workload *w = &p->workload;

	if (w->engine && (!w->kind || !w->kind->is_container))
		fsd_complain("--engine needs --container or --compose");
	else if (w->engine && strcmp(w->engine, "podman") != 0 && strcmp(w->engine, "docker") != 0)
		fsd_complain("--engine %s: give podman or docker", w->engine);
	else if (w->kind != &fsd_kind_compose &&
		 json_object_size(w->traits) > (fsd_trait(w->traits, FSD_TRAIT_BIND) ? 1 : 0))
		fsd_complain("the options --project-* need --compose");
	else if (w->traits && (!w->kind || !w->kind->is_container))
		fsd_complain("--bind needs --container or --compose");
	else if (!w->kind && (p->stops || p->releases))
		fsd_complain("--stop and --release need --service, --container or --compose");
	else if (w->kind && p->options.on_change)
		fsd_complain(
			"--on-change calls a command, and starts no unit or container: remove it");
	else
		return true;
	return false;
}

static bool options_agree(const struct parsed *p)
{
	const struct fsd_run_options *o = &p->options;

	if (p->health && (!p->health[0] || p->health[0] == '-'))
		fsd_complain(
			"--health needs a command, such as 'curl -fsS http://localhost:8080/'");
	else if (p->health_option && !p->health)
		fsd_complain("--%s has no effect by itself: add --health COMMAND",
			     p->health_option);
	else if (!o->health.start_period_max_ms && !p->health && !o->workload)
		fsd_complain("--health-start-period has no effect by itself: add --health COMMAND");
	else if (o->on_change && (p->health || o->failover_after))
		fsd_complain("--health and --failover-after need a command that keeps running: "
			     "remove --on-change");
	else if (o->failover_after && !o->on_leader)
		fsd_complain("--failover-after moves a command that runs on the leader only: add "
			     "--on-leader");
	else
		return true;
	return false;
}

static char **new_words(size_t count)
{
	char **words = calloc(count + 1, sizeof(*words));

	if (!words)
		fsd_complain("out of memory");
	return words;
}

static bool take_command(struct fsd_run_options *o, int argc, char **argv)
{
	if (optind + !o->workload >= argc || !argv[optind][0]) {
		fsd_complain(
			"run needs a MOUNTPOINT and a COMMAND, or --service, --container or --compose: see 'dqlitefs help run'");
		return false;
	}
	if (o->workload && optind + 1 < argc) {
		fsd_complain(
			"unexpected '%s': a unit or a container has its own command, and that of --health needs quotes",
			argv[optind + 1]);
		return false;
	}
	o->read_addresses = fsd_addresses_of_command;
	o->mountpoint = argv[optind];
	o->words = (size_t)(argc - optind - 1);
	o->command = new_words(o->words + 1);
	if (o->command)
		memcpy(o->command, argv + optind + 1, o->words * sizeof(*o->command));
	return o->command;
}

/* In `--health curl URL -- app`, the URL would become the command. getopt moves such words after the "--". */
static bool is_health_quoted(const struct fsd_run_options *o, size_t after_dashes)
{
	if (!after_dashes || o->words <= after_dashes)
		return true;
	fsd_complain("unexpected words before '--': put the command of --health in quotes");
	return false;
}

static size_t count_after_dashes(int argc, char **argv)
{
	for (int i = 1; i < argc; i++)
		if (!strcmp(argv[i], "--"))
			return (size_t)(argc - i - 1);
	return 0;
}

static void print_step(const char *step)
{
	puts(step);
}

static int stop_or_release(struct parsed *p)
{
	struct fsd_workload *w = &p->workload;
	const char *end_of_run = getenv("SERVICE_RESULT"); /* systemd sets it for ExecStopPost= */

	/* The watchdog kills only `run`. Its proxy lives until this command has ended. */
	if (fsd_proxy_is_present(w) && !(end_of_run && !strcmp(end_of_run, "watchdog")))
		return fsd_fail(w->error, -EBUSY, "a 'dqlitefs run' supervises %s: stop that first",
				w->id);
	/* Another node takes over from a `run` that is gone, and does not wait for this stop. */
	if (end_of_run && p->options.failover_after && !w->grace_ms)
		w->grace_ms = p->options.grace_ms;
	if (p->stops && fsd_workload_is_running(w) && fsd_workload_stop(w))
		return -EIO;
	w->announce = print_step;
	return p->releases ? fsd_workload_release(w) : 0;
}

static int run_workload(struct parsed *p)
{
	struct fsd_workload *w = &p->workload;

	if (geteuid()) {
		fsd_complain("--service, --container and --compose need root: run it with sudo");
		return FSD_EXIT_FAILED;
	}
	signal(SIGCHLD, SIG_DFL); /* if the parent ignored it, no client would have an exit code */
	if (!p->has_settle)
		p->options.settle_ms = 0;
	if (w->kind->is_container && fsd_layout_resolve(p->options.mountpoint, w->mountpoint))
		snprintf(w->mountpoint, sizeof(w->mountpoint), "%s", p->options.mountpoint);
	w->skips_missing = p->has_config && (p->stops || p->releases);
	fsd_workload_find(w);
	/* A name on the command line may be mistyped. A service has to report what is missing. */
	if (!p->stops && !p->releases && (w->is_found || p->has_config))
		return fsd_run(&p->options);
	if (w->is_found && !stop_or_release(p))
		return 0;
	fsd_complain("%s", w->error);
	return FSD_EXIT_FAILED;
}

static bool has_needed_record(const struct parsed *p)
{
	json_auto_t *record = NULL;
	char path[PATH_MAX];

	if (!p->needs_setup || p->stops || p->releases ||
	    fsd_layout_resolve(p->options.mountpoint, path))
		return true;
	record = fsd_units_record(path);
	if (record)
		return true;
	fsd_complain("--needs-setup: setup has no record of %s: put its file back in " FSD_UNITS_ETC
		     "/setup",
		     path);
	return false;
}

int fsd_cmd_run(int argc, char **argv)
{
	const size_t after_dashes = count_after_dashes(argc, argv);
	struct parsed p = {.options = {.settle_ms = 1000,
				       .grace_ms = 10000,
				       .health = {.interval_ms = 5000,
						  .timeout_ms = FSD_HEALTH_TIMEOUT_MS,
						  .start_period_ms = 60000,
.start_period_max_ms = FSD_APP_START_MAX_MS,
						  .retries = 3}}};
	int code = FSD_EXIT_USAGE;

	if (!take_options(&p, argc, argv))
		return FSD_EXIT_USAGE;
	p.options.workload = p.workload.kind ? &p.workload : NULL;
	if (options_agree(&p) && workload_agrees(&p) && take_command(&p.options, argc, argv) &&
	    has_needed_record(&p) &&
	    (!p.health || (is_health_quoted(&p.options, after_dashes) &&
			   (p.options.health.argv = fsd_run_health_parse(p.health)))))
		code = p.workload.kind ? run_workload(&p) : fsd_run(&p.options);
	fsd_workload_close(&p.workload);
	free(p.options.command);
	fsd_strv_clear(&p.options.health.argv);
	return code;
}
