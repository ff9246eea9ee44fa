/* dqlitefs setup: reads the options, and refuses the wrong ones before anything changes. */
#include <assert.h>
#include <libgen.h>
#include <string.h>
#include <strings.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/paths.h"
#include "base/text.h"
#include "cli/command.h"
#include "cli/mount_helper.h"
#include "client/bindings.h"
#include "client/cli.h"
#include "client/site.h"
#include "setup/base/say.h"
#include "setup/base/ssh.h"
#include "setup/data/places.h"
#include "setup/setup.h"
#include "setup/units/application.h"

#define ADDRESSES_MAX 16
#define BIND_TIMEOUT_S 10
#define FAILOVER_AFTER_MAX 1000
#define DURATION_MIN_MS 100 /* as in `run` and `mount` */

/* Each of these returns the value in its usual form, or NULL after an error message. */
typedef const char *parser(const char *option, char *text);

// NOLINTBEGIN(readability-non-const-parameter): some parsers change the text
static const char *as_it_is(const char *option, char *text)
{
	return text;
}

static const char *one_of(const char *option, const char *text, const char *a, const char *b)
{
	if (!strcasecmp(text, a) || !strcasecmp(text, b))
		return strcasecmp(text, a) ? b : a;
	fsd_complain("--%s %s is not one of %s, %s", option, text, a, b);
	return NULL;
}

static const char *mode(const char *option, char *text)
{
	return one_of(option, text, "single", "all");
}

static const char *engine(const char *option, char *text)
{
	return one_of(option, text, "podman", "docker");
}

static const char *role(const char *option, char *text)
{
	const char *word = one_of(option, text, "voter", "tiebreaker");

	return word && !strcmp(word, "voter") ? "" : word;
}

static const char *url(const char *option, char *text)
{
	return fsd_url_parse(text, &(struct fsd_url){0}) ? text : NULL;
}

static const char *count(const char *option, char *text)
{
	char *end;
	const long number = strtol(text, &end, 10);

	if (!*end && number >= 1 && number <= FAILOVER_AFTER_MAX)
		return fsd_setup_text("%ld", number);
	fsd_complain("--%s %s: give a number from 1 to %d", option, text, FAILOVER_AFTER_MAX);
	return NULL;
}

static const char *duration(const char *option, const char *text, uint64_t bare_unit_ms,
			    uint64_t min_ms, uint64_t max_ms)
{
	const struct fsd_duration_range range = {bare_unit_ms, min_ms, max_ms, false};
	uint64_t ms;

	return fsd_option_duration(option, text, &range, &ms) ? text : NULL;
}

static const char *days(const char *option, char *text)
{
	return duration(option, text, FSD_DAY_MS, 1, 1000000 * FSD_DAY_MS);
}

static const char *seconds(const char *option, char *text)
{
	return duration(option, text, FSD_SECOND_MS, DURATION_MIN_MS, FSD_DAY_MS);
}

static const char *seconds_or_zero(const char *option, char *text)
{
	return duration(option, text, FSD_SECOND_MS, 0, FSD_DAY_MS);
}

static const char *milliseconds(const char *option, char *text)
{
	return duration(option, text, 1, DURATION_MIN_MS, FSD_HOUR_MS);
}

static const char *path(const char *option, char *text)
{
	char resolved[PATH_MAX];
	const int rv = fsd_path_resolve(text, resolved);

	if (!rv)
		return fsd_setup_text("%s", resolved);
	fsd_complain("--%s %s: %s", option, text, strerror(-rv));
	return NULL;
}

/* Resolves a path, and returns a volume's name as it is. An anonymous volume goes by SERVICE:/TARGET. */
static const char *path_or_volume(const char *option, char *text)
{
	const char *slash = strchr(text, '/');

	return slash && (slash == text || slash[-1] != ':') ? path(option, text) : text;
}

/* Resolves a Compose project's path. A file that is a link stays one, because it belongs to the directory of that link. */
static const char *project(const char *option, char *text)
{
	const char *directory;
	struct stat about;

	if (stat(text, &about) || S_ISDIR(about.st_mode))
		return path(option, text);
	directory = path(option, dirname(fsd_setup_text("%s", text)));
	return directory ? fsd_setup_text("%s/%s", directory[1] ? directory : "", basename(text))
			 : NULL;
}
// NOLINTEND(readability-non-const-parameter)

static const char *addresses(const char *option, char *text)
{
	const char *items[ADDRESSES_MAX + 1] = {NULL}, *why;

	if (fsd_list_parse(text, FSD_LIST_WORDS, items, ADDRESSES_MAX, &why)) {
		fsd_complain("--%s: %s", option, why);
		return NULL;
	}
	return items[0] ? fsd_setup_join(items, ",") : NULL;
}

static const char *machines(const char *option, char *text)
{
	const char *list = addresses(option, text);

	FSD_EACH_PART(name, list, ",")
		if (!fsd_ssh_is_destination(name)) {
			fsd_complain(
				"--%s %s: give HOST or USER@HOST, and put options for ssh into ~/.ssh/config",
				option, name);
			return NULL;
		}
	return list;
}

/* Returns a line "o=OPTION" for each of the kernel's options in `list`. A wrong one must not wait for the mount, during the outage. */
static const char *kernel_options(const char *option, const char *list)
{
	AUTO_STRV const char **lines = NULL;
	struct fsd_fstab line;
	/* A recorded option has its commas escaped, and may be typed again. */
	const char *bare = fsd_setup_join(fsd_setup_list(fsd_strv_split(list, "\\")), "");
	bool is_wrong;

	if (!fsd_fstab_init(&line) ||
	    !fsd_fstab_add_options(&line, fsd_setup_text("%s", bare), false))
		return NULL;
	is_wrong = line.unknown || line.remount || line.flags & MS_RDONLY || line.argc == 1;
	for (int i = 1; i < line.argc; i++) {
		/* These would weaken the mount, or cannot be checked before it. */
		FSD_EACH_STRING(name, FSD_STRV("-osuid", "-odev", "-omax_read", "-ofscontext",
					       "-odefcontext", "-orootcontext"))
			if (!line.unknown && !strncmp(line.argv[i], name, strlen(name))) {
				fsd_complain("--%s o=%s: setup does not support %s: leave it out",
					     option, list, name + strlen("-o"));
				return NULL;
			}
		is_wrong |= line.argv[i][1] != 'o';
		fsd_strv_addf(&lines, "o=%s", line.argv[i] + strlen("-o"));
	}
	if (!is_wrong)
		return fsd_setup_join(lines, "\n");
	fsd_complain(
		"--%s o=%s: give the kernel's options for a writable mount, such as o=noexec or o=context=LABEL",
		option, list);
	return NULL;
}

static const char *mount_option(const char *option, char *text)
{
	static const char *const own[] = {"data",   "listen", "advertise", "join",
					  "secret", "http",   "mode",	   "role"};
	const struct fsd_command *mount = fsd_command_find("mount");
	char *value = text + strspn(text, "-");
	const char *name = fsd_text_trim(strsep(&value, "="));
	const struct option *known = mount->options;

	for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++)
		if (!strcmp(name, own[i])) {
			fsd_complain("--%s %s: setup sets that itself; see 'dqlitefs help setup'",
				     option, name);
			return NULL;
		}
	if (!strcmp(name, "o") && value)
		return kernel_options(option, fsd_text_trim(value));
	while (known->name && strcmp(known->name, name) != 0)
		known++;
	if (known->name)
		return value ? fsd_setup_text("%s=%s", name, fsd_text_trim(value)) : name;
	fsd_complain(
		"--%s %s: give NAME=VALUE for an option of 'dqlitefs help mount', or o=OPTION for one of the kernel",
		option, name);
	return NULL;
}

#define PARSER(key, name, parse, ...) parse,
static parser *const parsers[] = {FSD_SETUP_KEYS(PARSER)};

/* The key that the option `name` sets, or FSD_PLAN_KEYS. */
static enum fsd_plan_key key_of(const char *name)
{
	FSD_EACH_KEY(key, FSD_KEY_OPTION)
		if (!strcmp(name, key == FSD_PLAN_DIRECTORIES ? "directory" : fsd_plan_name(key)))
			return key;
	return FSD_PLAN_KEYS;
}

static bool take_setting(struct fsd_plan *given, int option, const char *typed)
{
	const char *name = fsd_command_option_name(fsd_command_find("setup"), option);
	const enum fsd_plan_key key = name ? key_of(name) : FSD_PLAN_KEYS;
	const char *value, *before;
	char *text;

	if (key == FSD_PLAN_KEYS)
		return false;
	assert(parsers[key]); /* the row of every option has one */
	text = fsd_text_trim(fsd_setup_text("%s", typed));
	if (!text[0] && !fsd_plan_is(key, FSD_KEY_OR_EMPTY)) {
		fsd_complain("--%s is empty: see 'dqlitefs help setup'", name);
		return false;
	}
	value = text[0] ? parsers[key](name, text) : "";
	if (!value)
		return false;
	/* Several kernel options become several lines. */
	if (!fsd_plan_is_text(key == FSD_PLAN_MOUNT_OPTION
				      ? fsd_text_trim(fsd_setup_text("%s", typed))
				      : value)) {
		fsd_complain(
			"--%s %s has a control character, or is no UTF-8: give one line of text",
			name, key == FSD_PLAN_CLAIM ? "COMMAND" : value);
		return false;
	}
	if (key == FSD_PLAN_DATA)
		given->of[FSD_PLAN_THEIR_DATA] =
			text[0] == '/' && fsd_plan_is_text(text) ? text : value;
	before = given->of[key];
	if (fsd_plan_is(key, FSD_KEY_LINES | FSD_KEY_COMMAS) && before && before[0] && value[0])
		value = fsd_setup_text("%s%c%s", before,
				       fsd_plan_is(key, FSD_KEY_LINES) ? '\n' : ',', value);
	given->of[key] = value;
	return true;
}

static bool fits_together(const struct fsd_setup_request *r)
{
	const char *const *of = r->given.of;

	if (!!of[FSD_PLAN_SERVICE] + !!of[FSD_PLAN_CONTAINER] + !!of[FSD_PLAN_COMPOSE] > 1)
		return fsd_setup_fail("give only one of --service, --container and --compose");
	if ((r->is_forced || r->restarts) && !r->undoes)
		return fsd_setup_fail("--%s belongs to --undo: remove it",
				      r->is_forced ? "force" : "restart");
	if (r->keeps_options && r->invitation)
		return fsd_setup_fail("--keep-options takes the directory instead of --join");
	if ((of[FSD_PLAN_MACHINE] || of[FSD_PLAN_TIEBREAKER]) && (r->invitation || r->is_forced))
		return fsd_setup_fail(
			"--%s acts only on this machine: remove --machine and --tiebreaker",
			r->invitation ? "join" : "force");
	if (r->volumes && r->invitation)
		return fsd_setup_fail("the volumes come from the invitation: remove --volume");
	if (r->undoes && r->invitation)
		return fsd_setup_fail("--undo takes the directory instead of --join");
	/* An undo ignores the others, so that it can be added to the command that has set up. */
	FSD_EACH_KEY(key, FSD_KEY_SHARED)
		if (r->invitation && of[key] && key != FSD_PLAN_ENGINE)
			return fsd_setup_fail("--%s comes from the invitation: remove it here, or "
					      "change it with setup on a member first",
					      fsd_plan_name(key));
	return true;
}

static bool take_directory(struct fsd_setup_request *r, const char *typed)
{
	r->further = fsd_setup_list(fsd_strv_union(r->further, FSD_STRV(typed)));
	return take_setting(&r->given, FSD_OPT_DIRECTORY, typed);
}

/* In `--machine m2 m3` and `--drill Sun 04:00`, the `word` after the value would count as a directory. Returns the complaint about
 * that, or NULL. */
static const char *loose_word(int option, const char *value, const char *word)
{
	if (!value || !value[0] || !word || word[0] == '-' || strchr(word, '/') ||
	    !access(word, F_OK))
		return NULL;
	if (option == FSD_OPT_DRILL)
		return fsd_setup_text(
			"there is no directory %s: put the schedule in quotes, as in --drill 'Sun 04:00'",
			word);
	if ((option != FSD_OPT_MACHINE && option != FSD_OPT_TIEBREAKER) ||
	    !fsd_ssh_is_destination(word))
		return NULL;
	return fsd_setup_text("there is no directory %s: for several machines, write --%s %s,%s",
			      word, option == FSD_OPT_MACHINE ? "machine" : "tiebreaker", value,
			      word);
}

static bool take_option(struct fsd_setup_request *r, int option, const char *value)
{
	if (option == FSD_OPT_JOIN)
		r->invitation = value;
	else if (option == FSD_OPT_VOLUME)
		r->volumes = fsd_setup_list(
			fsd_strv_union(r->volumes, FSD_STRV(value[0] ? value : "''")));
	else if (option == FSD_OPT_DRY_RUN)
		r->is_dry_run = true;
	else if (option == FSD_OPT_UNDO)
		r->undoes = true;
	else if (option == FSD_OPT_KEEP_OPTIONS)
		r->keeps_options = true;
	else if (option == FSD_OPT_DROP)
		r->dropped = fsd_setup_list(
			fsd_strv_union(r->dropped, FSD_STRV(value[0] ? value : NULL)));
	else if (option == FSD_OPT_FORCE)
		r->is_forced = true;
	else if (option == FSD_OPT_RESTART)
		r->restarts = true;
	else if (option == FSD_OPT_VERBOSE)
		r->is_verbose = true;
	else if (option == FSD_OPT_JSON)
		r->is_json = true;
	else if (option == FSD_OPT_DIRECTORY)
		return take_directory(r, value);
	else
		return take_setting(&r->given, option, option == FSD_OPT_NO_DRILL ? "yes" : value);
	return true;
}

/* Mounts the missing binds, and returns the exit code. The node's unit waits for this, and must also start without a leader. */
static int bind_again(const char *directory)
{
	char mountpoint[PATH_MAX], error[FSD_ERRMSG_SIZE];
	const int rv = fsd_layout_resolve(directory, mountpoint);

	alarm(BIND_TIMEOUT_S);
	if (geteuid())
		fsd_complain("setup needs root: run it with sudo");
	else if (rv)
		fsd_complain("cannot use the directory %s: %s", directory, strerror(-rv));
	else if (fsd_bindings_ensure(mountpoint, error))
		fsd_complain("%s", error);
	else
		return 0;
	return FSD_EXIT_FAILED;
}

int fsd_cmd_setup(int argc, char **argv)
{
	struct fsd_setup_request r = {0};
	const char *loose = NULL;
	bool only_binds = false;
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == FSD_OPT_BIND)
			only_binds = true;
		else if (!take_option(&r, c, optarg))
			return FSD_EXIT_USAGE;
		if (!loose)
			loose = loose_word(c, optarg, argv[optind]);
	}
	/* Without an application, setup creates its one directory. */
	if (loose && (argc - optind > 1 || fsd_setup_application_key(&r.given) != FSD_PLAN_KEYS)) {
		fsd_complain("%s", loose);
		return FSD_EXIT_USAGE;
	}
	if (only_binds && argc == 3 && optind == 2)
		return bind_again(argv[optind]);
	if (only_binds) {
		fsd_complain(
			"--bind takes one directory and no other option: dqlitefs setup DIR --bind");
		return FSD_EXIT_USAGE;
	}
	for (int i = optind + 1; i < argc; i++)
		if (!take_directory(&r, argv[i]))
			return FSD_EXIT_USAGE;
	if (((!r.invitation && fsd_setup_application_key(&r.given) == FSD_PLAN_KEYS) ||
	     optind < argc) &&
	    !(r.directory = fsd_only_argument(optind < argc ? optind + 1 : argc, argv, "DIR")))
		return FSD_EXIT_USAGE;
	return fits_together(&r) ? fsd_setup(&r) : FSD_EXIT_USAGE;
}
