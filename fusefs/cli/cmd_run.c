/* dqlitefs run MOUNTPOINT -- COMMAND: the command line. run.c does the work. */
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include "cli/command.h"
#include "supervise/run.h"
#include "client/cli.h"

#define COUNT_MAX 1000
#define BLANKS " \t\r\n"

struct parsed {
	struct fsd_run_options options;
	const char *health, *health_option; /* the latter names an option that needs --health */
	json_t *health_words;
};

static bool parse_seconds(const char *option, uint64_t min_ms, uint64_t *out_ms)
{
	const struct fsd_duration_range range = {.bare_unit_ms = FSD_SECOND_MS,
						 .min_ms = min_ms,
						 .max_ms = FSD_DAY_MS};

	return fsd_option_duration(option, optarg, &range, out_ms);
}

static bool parse_count(const char *option, unsigned *out)
{
	char *end;
	const long count = strtol(optarg, &end, 10);

	if (end[strspn(end, BLANKS)] || count < 1 || count > COUNT_MAX) {
		fsd_complain("--%s %s: give a number of failures from 1 to %d", option, optarg,
			     COUNT_MAX);
		return false;
	}
	*out = (unsigned)count;
	return true;
}

static bool take_health_option(struct fsd_run_health_options *o, int option, const char *name)
{
	switch (option) {
	case FSD_OPT_HEALTH_INTERVAL:
		return parse_seconds(name, FSD_RUN_LOOK_MS, &o->interval_ms);
	case FSD_OPT_HEALTH_TIMEOUT:
		return parse_seconds(name, FSD_RUN_LOOK_MS, &o->timeout_ms);
	case FSD_OPT_HEALTH_START_PERIOD:
		return parse_seconds(name, 0, &o->start_period_ms);
	case FSD_OPT_HEALTH_RETRIES:
		return parse_count(name, &o->retries);
	default:
		return false;
	}
}

static bool take_option(struct parsed *p, int option)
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
	case FSD_OPT_SETTLE:
		return parse_seconds(name, 0, &o->settle_ms);
	case FSD_OPT_GRACE:
		return parse_seconds(name, 0, &o->grace_ms);
	case FSD_OPT_FAILOVER_AFTER:
		return parse_count(name, &o->failover_after);
	case FSD_OPT_HEALTH:
		p->health = optarg + strspn(optarg, BLANKS);
		return true;
	default:
		p->health_option = name;
		return take_health_option(&o->health, option, name);
	}
}

static bool options_agree(const struct parsed *p)
{
	const struct fsd_run_options *o = &p->options;

	if (p->health && (!p->health[0] || p->health[0] == '-'))
		fsd_complain("--health needs a command, such as 'curl -fsS http://localhost:8080/'");
	else if (p->health_option && !p->health)
		fsd_complain("--%s has no effect by itself: add --health COMMAND", p->health_option);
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

static bool is_list_of_words(const json_t *list)
{
	const char *first = json_string_value(json_array_get(list, 0));

	for (size_t i = 0; i < json_array_size(list); i++)
		if (!json_is_string(json_array_get(list, i)))
			return false;
	return first && first[0] && strcmp(first, "CMD") != 0 && strcmp(first, "CMD-SHELL") != 0;
}

/* A JSON array runs without a shell, which some images lack. The shell's own `[` is followed by a blank. */
static bool take_health(struct parsed *p)
{
	const char *shell[] = {"/bin/sh", "-c", p->health};
	const bool is_bracket = p->health[0] == '[';
	json_t *list = is_bracket ? json_loads(p->health, 0, NULL) : NULL;
	const size_t count = list ? json_array_size(list) : sizeof(shell) / sizeof(shell[0]);
	char **words;

	p->health_words = list;
	if (list ? !is_list_of_words(list) : is_bracket && !strchr("[" BLANKS, p->health[1])) {
		fsd_complain("--health %s: give a shell command, or a program and its arguments "
			     "as a JSON array of strings, such as [\"/app\", \"ping\"]",
			     p->health);
		return false;
	}
	words = p->options.health.argv = new_words(count);
	for (size_t i = 0; words && i < count; i++)
		words[i] = (char *)(list ? json_string_value(json_array_get(list, i)) : shell[i]);
	return words;
}

static bool take_command(struct fsd_run_options *o, int argc, char **argv)
{
	if (optind + 1 >= argc || !argv[optind][0]) {
		fsd_complain("run needs a MOUNTPOINT and a COMMAND: see 'dqlitefs help run'");
		return false;
	}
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

int fsd_cmd_run(int argc, char **argv)
{
	const size_t after_dashes = count_after_dashes(argc, argv);
	struct parsed p = {.options = {.settle_ms = 1000,
				       .grace_ms = 10000,
				       .health = {.interval_ms = 5000,
						  .timeout_ms = 5000,
						  .start_period_ms = 60000,
						  .retries = 3}}};
	int c, code = FSD_EXIT_USAGE;

	while ((c = fsd_next_option(argc, argv)) != -1)
		if (c == '?' || !take_option(&p, c))
			return FSD_EXIT_USAGE;
	if (options_agree(&p) && take_command(&p.options, argc, argv) &&
	    (!p.health || (is_health_quoted(&p.options, after_dashes) && take_health(&p))))
		code = fsd_run(&p.options);
	free(p.options.command);
	free(p.options.health.argv);
	json_decref(p.health_words);
	return code;
}
