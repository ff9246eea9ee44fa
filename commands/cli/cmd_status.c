/* dqlitefs status MOUNTPOINT [--json|--check[=SCOPE]|--watch]: what the daemon says of itself, for people or for programs. */
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>
#include "cli/command.h"
#include "cli/overview.h"
#include "cli/status.h"

static void print_json(const json_t *status, size_t indent)
{
	json_dumpf(status, stdout, JSON_INDENT(indent) | JSON_ENSURE_ASCII);
	putchar('\n');
}

/* Prints the status every second, until the daemon ends or the output is closed. */
static int watch(struct fsd_query *q, bool as_json)
{
	static char page[1 << 16];
	const bool on_terminal = isatty(STDOUT_FILENO);
	json_t *status;

	setvbuf(stdout, page, _IOFBF, sizeof(page)); /* a terminal gets it at once */
	while ((status = fsd_status_ask(q, false))) {
		if (on_terminal && !as_json)
			fputs("\033[H\033[J", stdout);
		if (as_json)
			print_json(status, 0);
		else
			fsd_status_print(status, q->mount.mountpoint);
		json_decref(status);
		if (!on_terminal && !as_json)
			putchar('\n');
		if (fflush(stdout))
			break;
		sleep(1);
	}
	return FSD_EXIT_FAILED;
}

static int print_once(struct fsd_query *q, bool as_json)
{
	json_auto_t *status = fsd_status_ask(q, false);

	if (!status)
		return FSD_EXIT_FAILED;
	if (as_json)
		print_json(status, 2);
	else
		fsd_status_print(status, q->mount.mountpoint);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

#define SCOPES (FSD_CHECK_STRICT + 1)

static const char *const scope_names[SCOPES] = {"node", "cluster", "application", "strict"};

static enum fsd_check scope_of(const char *text)
{
	enum fsd_check scope = FSD_CHECK_NODE;

	while (scope < SCOPES && strcasecmp(text, scope_names[scope]) != 0)
		scope++;
	return scope;
}

/* Parses the value of --check. `text` is NULL for a bare --check. False after an error message. */
static bool parse_scope(const char *text, enum fsd_check *scope)
{
	*scope = text ? scope_of(text) : FSD_CHECK_NODE;
	if (*scope == SCOPES)
		fsd_complain("--check=%s: give strict, node, cluster or application", text);
	return *scope != SCOPES;
}

/* Complains and returns true if a scope stands among two arguments, as in `--check cluster`. A single one is the mount
 * point. */
static bool complain_of_loose_scope(int argc, char **argv)
{
	if (argc - optind != 2)
		return false;
	for (int i = argc - 1; i >= optind; i--) {
		if (scope_of(argv[i]) != SCOPES) {
			fsd_complain("status takes one MOUNTPOINT: did you mean --check=%s?",
				     argv[i]);
			return true;
		}
	}
	return false;
}

/* The exit code for a wrong command line. It is UNKNOWN for the strict check, because monitoring would read the usual code as
 * "critical". The option may follow the mistake, so all words count. */
static int misused(int argc, char **argv, bool as_json)
{
	for (int i = 1; i < argc; i++) {
		const char *equals = strchr(argv[i], '=');

		if (scope_of(equals ? equals + 1 : argv[i]) == FSD_CHECK_STRICT)
			return (int)fsd_status_fail_strictly(FSD_STRICT_UNKNOWN, as_json);
	}
	return FSD_EXIT_USAGE;
}

int fsd_cmd_status(int argc, char **argv)
{
	struct fsd_query query;
	const char *mountpoint;
	enum fsd_check scope = FSD_CHECK_NODE;
	bool as_json = false;
	int c, code, how = 0;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_CHECK && !parse_scope(optarg, &scope)))
			return misused(argc, argv, as_json);
		if (c == FSD_OPT_JSON)
			as_json = true;
		else
			how = c;
	}
	if (how == FSD_OPT_CHECK && complain_of_loose_scope(argc, argv))
		return misused(argc, argv, as_json);
	if (optind == argc && how != FSD_OPT_WATCH)
		return fsd_overview_print(how ? scope_names[scope] : NULL, as_json);
	mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	if (!mountpoint)
		return misused(argc, argv, as_json);
	if (scope == FSD_CHECK_STRICT)
		return (int)fsd_status_check_strictly(mountpoint, as_json);
	if (fsd_query_open(&query, mountpoint))
		return FSD_EXIT_FAILED;
	if (how == FSD_OPT_WATCH)
		code = watch(&query, as_json);
	else if (how == FSD_OPT_CHECK)
		code = fsd_status_check(&query, scope, as_json);
	else
		code = print_once(&query, as_json);
	fsd_query_close(&query);
	return code;
}
