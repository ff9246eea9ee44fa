/* An option is one of four kinds:
 *
 *   listen=ADDRESS, insecure   an option of `dqlitefs mount`, without its dashes
 *   noexec, context="..."      the kernel's, passed on with -o
 *   nofail, x-systemd.*        for mount(8) or systemd, or without effect on FUSE: dropped
 *   the B of join=A,B          a further item of the list before it
 */
#include "cli/fstab.h"

#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include "cli/cli.h"
#include "cli/command.h"

#ifndef MS_NOSYMFOLLOW /* Linux 5.10 */
#define MS_NOSYMFOLLOW 256
#endif

struct flag_option {
	const char *name;
	bool passed_on;
	unsigned long set, cleared;
};

/* The kernel keeps no access times for FUSE, so the options that choose when to update them change
 * nothing. libfuse knows only two of those. */
static const struct flag_option flag_options[] = {
	{"ro", true, MS_RDONLY, 0},
	{"rw", true, 0, MS_RDONLY},
	{"nosuid", true, MS_NOSUID, 0},
	{"suid", true, 0, MS_NOSUID},
	{"nodev", true, MS_NODEV, 0},
	{"dev", true, 0, MS_NODEV},
	{"noexec", true, MS_NOEXEC, 0},
	{"exec", true, 0, MS_NOEXEC},
	{"nosymfollow", true, MS_NOSYMFOLLOW, 0},
	{"symfollow", false, 0, MS_NOSYMFOLLOW},
	{"noatime", true, MS_NOATIME, 0},
	{"atime", false, 0, MS_NOATIME},
	{"nodiratime", true, MS_NODIRATIME, 0},
	{"diratime", false, 0, MS_NODIRATIME},
};

static const char *const passed_on[] = {"sync",		"async",	 "dirsync",
					"max_read=*",	"context=*",	 "fscontext=*",
					"defcontext=*", "rootcontext=*", NULL};

static const char *const dropped[] = {
	/* for mount(8) and systemd */
	"", "defaults", "auto", "noauto", "nofail", "_netdev", "user", "user=*", "nouser", "users",
	"nousers", "owner", "noowner", "group", "nogroup", "[xX]-*", "comment=*", "helper=*",
	"uhelper=*",
	/* without effect */
	"relatime", "norelatime", "strictatime", "nostrictatime", "lazytime", "nolazytime",
	"iversion", "noiversion", "nomand", "silent", "loud",
	/* set by the daemon; a remount reads them from the mount table and repeats them */
	"allow_other", "default_permissions", "user_id=0", "group_id=0", "seclabel", NULL};

static bool matches_any(const char *const *patterns, const char *option)
{
	for (; *patterns; patterns++)
		if (!fnmatch(*patterns, option, 0))
			return true;
	return false;
}

static const struct flag_option *find_flag(const char *option)
{
	for (size_t i = 0; i < sizeof(flag_options) / sizeof(flag_options[0]); i++)
		if (!strcmp(flag_options[i].name, option))
			return &flag_options[i];
	return NULL;
}

/* Its name if it is an option of `dqlitefs mount`, else NULL. */
static const char *node_option_name(const char *option)
{
	const size_t len = strcspn(option, "=");

	for (const struct option *o = fsd_command_find("mount")->options; o->name; o++)
		if (strlen(o->name) == len && !strncmp(o->name, option, len))
			return o->name;
	return NULL;
}

bool fsd_fstab_add(struct fsd_fstab *line, const char *prefix, const char *text)
{
	if (line->argc == FSD_FSTAB_ARGUMENTS_MAX) {
		fsd_complain("too many options: put them in a file, and give config=FILE");
		return false;
	}
	if (asprintf(&line->argv[line->argc], "%s%s", prefix, text) < 0) {
		fsd_complain("out of memory");
		return false;
	}
	line->argv[++line->argc] = NULL;
	return true;
}

bool fsd_fstab_init(struct fsd_fstab *line)
{
	*line = (struct fsd_fstab){.flags = MS_NOSUID | MS_NODEV}; /* as libfuse mounts */
	return fsd_fstab_add(line, "", "mount");
}

/* Like strsep(3) with a comma, but not between double quotes. */
static char *next_option(char **rest)
{
	char *option = *rest, *end = option;

	if (!option)
		return NULL;
	for (bool quoted = false; *end && (quoted || *end != ','); end++)
		quoted ^= *end == '"';
	*rest = *end ? end + 1 : NULL;
	*end = '\0';
	return option;
}

static bool has_open_quote(const char *text)
{
	bool quoted = false;

	for (; *text; text++)
		quoted ^= *text == '"';
	return quoted;
}

static char *without_quotes(char *text)
{
	char *to = text;

	for (const char *from = text; *from; from++)
		if (*from != '"')
			*to++ = *from;
	*to = '\0';
	return text;
}

/* libfuse splits at every comma that has no backslash before it. The quotes are for the kernel. */
static bool add_kernel_option(struct fsd_fstab *line, const char *option)
{
	char escaped[2 * PATH_MAX], *to = escaped;

	if (strlen(option) >= PATH_MAX) {
		fsd_complain("the option '%.40s...' is too long", option);
		return false;
	}
	for (; *option; option++) {
		if (*option == ',' || *option == '\\')
			*to++ = '\\';
		*to++ = *option;
	}
	*to = '\0';
	return fsd_fstab_add(line, "-o", escaped);
}

static bool add_node_option(struct fsd_fstab *line, const char *name, char *option)
{
	if (!fsd_fstab_add(line, "--", without_quotes(option)))
		return false;
	line->has_node_options = true;
	line->foreground |= !strcmp(name, "foreground");
	if (!strncmp(option, "data=", strlen("data=")))
		line->data = line->argv[line->argc - 1] + strlen("--data=");
	return true;
}

/* The prefix for `option` if it is a further item of a list, else NULL. No option of the kernel
 * looks like an address or a pattern. mount(8) may reorder options, so `previous`, the last option
 * of the node, need not be the word before. */
static const char *list_prefix(const char *previous, const char *option)
{
	const bool is_pattern = strpbrk(option, "*?[.");

	if (strchr(option, '='))
		return NULL;
	if (is_pattern && !strcmp(previous, "match"))
		return "--match=";
	if (is_pattern && !strcmp(previous, "local"))
		return "--local=";
	return strchr(option, ':') ? "--join=" : NULL;
}

static bool add_other_option(struct fsd_fstab *line, const char *previous, char *option,
			     bool sloppy)
{
	const struct flag_option *flag = find_flag(option);
	const char *prefix = list_prefix(previous, option);

	if (flag) {
		line->flags = (line->flags | flag->set) & ~flag->cleared;
		return !flag->passed_on || add_kernel_option(line, option);
	}
	if (matches_any(dropped, option))
		return true;
	if (prefix)
		return fsd_fstab_add(line, prefix, without_quotes(option));
	if (!matches_any(passed_on, option)) {
		if (sloppy) {
			fsd_complain("ignoring the unknown option '%s'", option);
			return true;
		}
		line->unknown = option;
	}
	return add_kernel_option(line, option);
}

bool fsd_fstab_add_options(struct fsd_fstab *line, char *list, bool sloppy)
{
	const char *previous = "";
	bool good = true;

	if (has_open_quote(list)) {
		fsd_complain("a double quote is not closed in the options %s", list);
		return false;
	}
	for (char *option = next_option(&list); option && good; option = next_option(&list)) {
		const char *name = node_option_name(option);

		if (name) {
			previous = name;
			good = add_node_option(line, name, option);
		} else if (!strcmp(option, "remount")) {
			line->remount = true;
		} else {
			good = add_other_option(line, previous, option, sloppy);
		}
	}
	return good;
}
