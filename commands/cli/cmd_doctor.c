/* dqlitefs doctor [--data DIR] [--json]: what this machine offers a node, which paths a mount would take, what they
 * cost, and the remedy. Exit code 1: a node cannot run here, or not as this user.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/outdated.h"
#include "base/paths.h"
#include "base/selinux.h"
#include "base/values.h"
#include "cli/command.h"
#include "client/cli.h"
#include "daemon/probe.h"
#include "supervise/base/packages.h"

#define DEFAULT_DATA "/var/lib/dqlitefs"

static const char *const verdicts[] = {
	[FSD_FOUND_OK] = "ok",
	[FSD_FOUND_UNKNOWN] = "unknown",
	[FSD_FOUND_LIMITED] = "limited",
	[FSD_FOUND_MISSING] = "missing",
};

static unsigned count_of(const struct fsd_findings *f, enum fsd_found verdict)
{
	unsigned count = 0;

	for (unsigned i = 0; i < f->count; i++)
		count += f->all[i].verdict == verdict;
	return count;
}

static json_t *text_or_null(const char *text)
{
	return text[0] ? fsd_bytes_json(text) : json_null();
}

static void print_json(const struct fsd_findings *f, json_t *paths)
{
	json_t *checks = json_array(), *all;

	for (const struct fsd_finding *one = f->all; one < f->all + f->count; one++)
		json_array_append_new(checks, json_pack("{s:s, s:s, s:o, s:o, s:o}", "name",
							one->name, "status", verdicts[one->verdict],
							"found", fsd_bytes_json(one->found), "cost",
							text_or_null(one->cost), "remedy",
							text_or_null(one->remedy)));
	all = json_pack("{s:b, s:O, s:o}", "ok", !count_of(f, FSD_FOUND_MISSING), "paths", paths,
			"checks", checks);
	json_dumpf(all, stdout, JSON_INDENT(2) | JSON_ENSURE_ASCII);
	putchar('\n');
	json_decref(all);
}

static const char *summary(const struct fsd_findings *f)
{
	const unsigned missing = count_of(f, FSD_FOUND_MISSING);

	if (missing == 1 && geteuid() != 0)
		return "Nothing is known to be missing but root. Run 'sudo dqlitefs doctor' to test the rest.";
	if (missing)
		return "A node cannot run here until what is missing is fixed.";
	if (count_of(f, FSD_FOUND_LIMITED))
		return "A node can run here, with the limits above. docs/performance.md has measurements.";
	return "A node can run here.";
}

static void print_text(const struct fsd_findings *f)
{
	static char shown[FSD_ESCAPED_SIZE(FSD_ERRMSG_SIZE)];

	for (const struct fsd_finding *one = f->all; one < f->all + f->count; one++) {
		fsd_escape(FSD_FOR_PEOPLE, one->found, shown, sizeof(shown));
		printf("%-8s %-12s %s\n", verdicts[one->verdict], one->name, shown);
		if (one->cost[0])
			printf("%21s cost: %s\n", "", one->cost);
		if (one->remedy[0])
			printf("%21s remedy: %s\n", "", one->remedy);
	}
	printf("\n%s\n", summary(f));
}

static bool parse_role(const char *text, bool *is_tiebreaker)
{
	*is_tiebreaker = !strcasecmp(text, "tiebreaker");
	if (*is_tiebreaker || !strcasecmp(text, "voter") || !strcasecmp(text, "standby"))
		return true;
	fsd_complain("--role=%s is not one of voter, standby, tiebreaker", text);
	return false;
}

/* Adds the findings about this machine to `f`, and returns the value of "paths". */
static json_t *probe_machine(struct fsd_findings *f, bool is_tiebreaker)
{
	struct fsd_fuse_support fuse;

	if (is_tiebreaker) {
		fsd_probe_tiebreaker_needs(f);
		return json_null();
	}
	fsd_probe_needs(f, &fuse);
	fsd_probe_capabilities(f);
	if (fsd_packages_manager() == FSD_PACKAGES_NONE)
		fsd_findings_add(f, "packages",
				 (struct fsd_outcome){FSD_FOUND_LIMITED,
						      "for a systemd service, " FSD_UNCOMPARED,
						      "for an upgrade, " FSD_UNCOMPARED_REMEDY},
				 "neither dpkg nor rpm manages this machine");
	if (fsd_selinux_mode() != FSD_SELINUX_OFF)
		fsd_findings_add(
			f, "selinux", (struct fsd_outcome){FSD_FOUND_OK, NULL, NULL},
			"%s; setup gives the mount the directory's label, and 'mount' needs -o context=LABEL",
			fsd_selinux_mode() == FSD_SELINUX_ENFORCING ? "enforcing" : "permissive");
	return fsd_probe_paths(f, &fuse);
}

int fsd_cmd_doctor(int argc, char **argv)
{
	static struct fsd_findings findings;
	const char *given = DEFAULT_DATA;
	char data[PATH_MAX];
	bool as_json = false, is_tiebreaker = false;
	json_t *paths;
	int c, rv;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_ROLE && !parse_role(optarg, &is_tiebreaker)))
			return FSD_EXIT_USAGE;
		if (c == FSD_OPT_DATA)
			given = optarg;
		as_json = as_json || c == FSD_OPT_JSON;
	}
	if (optind < argc || !given[0]) {
		fsd_complain("doctor takes no argument: name a data directory with --data DIR");
		return FSD_EXIT_USAGE;
	}
	paths = probe_machine(&findings, is_tiebreaker);
	rv = fsd_path_resolve(given, data);
	if (rv)
		fsd_findings_add(&findings, "data",
				 (struct fsd_outcome){rv == -EACCES && geteuid() != 0
							      ? FSD_FOUND_UNKNOWN
							      : FSD_FOUND_MISSING,
						      NULL, NULL},
				 "cannot use the data directory %s (%s)", given, strerror(-rv));
	else if (fsd_probe_data_place(&findings, data))
		fsd_probe_data_features(&findings, data);
	if (as_json)
		print_json(&findings, paths);
	else
		print_text(&findings);
	json_decref(paths);
	return fflush(stdout) || count_of(&findings, FSD_FOUND_MISSING) ? FSD_EXIT_FAILED : 0;
}
