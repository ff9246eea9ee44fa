/* mount(8) calls "mount.TYPE SOURCE DIRECTORY [-sfnv] [-N NAMESPACE] [-o OPTIONS] [-t TYPE]" for types that it does not
 * know. So a line of /etc/fstab mounts a node:
 *
 *   /srv/dqlitefs  /var/lib/app  dqlitefs  listen=10.0.0.1:7000,join=10.0.0.2:7000,_netdev,nofail  0 0
 *
 * The source is the data directory, or a label such as "none" for the one that the mount point remembers. This file
 * translates the options, and supervises the daemon. The flags are those of "EXTERNAL HELPERS" in mount(8); -n and -t
 * need no action.
 */
#include "cli/mount_helper.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <mntent.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/auxv.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <syslog.h>
#include <unistd.h>
#include "base/identity.h"
#include "base/paths.h"
#include "cli/cmd_mount.h"
#include "cli/command.h"
#include "client/cli.h"
#include "daemon/last_mount.h"
#include "mount/guard.h"
#include "mount/mountinfo.h"
#include "mount/syscalls.h"
#include "scope.h"

/* ---- the options -------------------------------------------------------------------------------- */

/* An option is one of four kinds:
 *
 *   listen=ADDRESS, insecure   an option of `dqlitefs mount`, without its dashes
 *   noexec, context="..."      the kernel's, passed on with -o
 *   nofail, x-systemd.*        for mount(8) or systemd, or without effect on FUSE: dropped
 *   the B of join=A,B          a further item of the list before it
 */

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
	{"symfollow", true, 0, MS_NOSYMFOLLOW},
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

/* The name of `option`, which is NAME or NAME=VALUE, if `dqlitefs mount` has such an option; else NULL. */
static const char *node_option_name(const char *option)
{
	const size_t len = strcspn(option, "=");

	for (const struct option *o = fsd_command_find("mount")->options; o->name; o++)
		if (strlen(o->name) == len && !strncasecmp(o->name, option, len))
			return o->name;
	return NULL;
}

/* Appends one argument: `prefix` followed by `text`. False after an error message. */
static bool fstab_add(struct fsd_fstab *line, const char *prefix, const char *text)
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
	return fstab_add(line, "", "mount");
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

/* Appends "-oOPTION" with its commas escaped, because libfuse splits at all others. Its quotes stay, for the kernel. */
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
	return fstab_add(line, "-o", escaped);
}

static bool add_node_option(struct fsd_fstab *line, const char *name, char *option)
{
	for (size_t i = 0; name[i]; i++) /* in lower case */
		option[i] = name[i];
	if (!fstab_add(line, "--", without_quotes(option)))
		return false;
	if (!strncmp(option, "token=", strlen("token="))) /* every user can read the command line */
		memset(option + strlen("token="), 'x', strlen(option) - strlen("token="));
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
	return strchr(option, ':') || (strchr(option, '.') && !strcmp(previous, "join")) ? "--join="
											 : NULL;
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
		return fstab_add(line, prefix, without_quotes(option));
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

bool fsd_fstab_node_options(const char *mountpoint, json_t *words)
{
	AUTO_FREE char *list = fsd_starter_fstab_options(mountpoint);
	static struct fsd_fstab line; /* its arguments last as long as the process */

	if (!list) {
		fsd_complain("/etc/fstab no longer has a line for %s: add it again", mountpoint);
		return false;
	}
	if (!fsd_fstab_init(&line) || !fsd_fstab_add_options(&line, list, false))
		return false;
	if (line.unknown) {
		fsd_complain("/etc/fstab has the unknown option '%s': correct it", line.unknown);
		return false;
	}
	for (int i = 1; i < line.argc; i++)
		if (!fsd_word_sets(line.argv[i], "o"))
			fsd_words_add(words, "", line.argv[i]);
	return true;
}

/* ---- the supervisor ----------------------------------------------------------------------------- */

/* Restarts the daemon of an fstab mount after a crash. No service manager does: to systemd and to
 * `mount -a`, the dead mount that a killed daemon leaves is still mounted.
 *
 * The supervisor is a subreaper (prctl(2)), so it inherits the daemon when `dqlitefs mount` returns,
 * and the guard when the daemon dies:
 *
 *   mount.dqlitefs --- supervisor --- dqlitefs mount --- daemon --- guard
 *
 * It waits until it has no child left. If the daemon's mount is then still there, the daemon has
 * crashed, and the supervisor mounts again in its place. A daemon that ends in order removes its
 * mount, and so does an operator who wants no restart. The supervisor reports to syslog.
 */

#define PAUSE_MAX_S 32 /* between attempts that fail; the first pause is one second */

struct supervisor {
	const struct fsd_fstab *line;
	const char *mountpoint;
	const char *program;	    /* the path by which the helper was started */
	char directory[PATH_MAX];   /* where relative paths in the options start */
	struct fsd_mountinfo mount; /* the daemon's */
};

/* Forks a child that ends when its parent does. */
static pid_t fork_dependent(void)
{
	const pid_t parent = getpid(), child = fork();

	if (child < 0)
		fsd_complain("cannot start the daemon: %s", strerror(errno));
	if (!child && (prctl(PR_SET_PDEATHSIG, SIGTERM) || getppid() != parent))
		_exit(FSD_EXIT_FAILED);
	return child;
}

static int exit_code_of(pid_t child)
{
	int status;

	if (child < 0 || waitpid(child, &status, 0) != child || !WIFEXITED(status))
		return FSD_EXIT_FAILED;
	return WEXITSTATUS(status);
}

static int run_mount(struct fsd_fstab line, const char *mountpoint)
{
	const enum fsd_starter starter = fsd_starter_of_helper(mountpoint);

	/* mount(8) adds "rw" to a command without options, which is to repeat the last mount's flags too. */
	if (starter == FSD_BY_MOUNT_TYPE && line.argc == 2 && !strcmp(line.argv[1], "-orw"))
		line.argc--;
	if (!fstab_add(&line, "", "--") || !fstab_add(&line, "", mountpoint))
		return FSD_EXIT_USAGE;
	optind = 0;
	return fsd_mount_for_fstab(line.argc, line.argv, starter);
}

/* Appends the mount's present restrictions, such as ro and noexec, so that those of a remount survive a restart. */
static bool add_restrictions(struct fsd_fstab *line, const char *mountpoint)
{
	static const char *const names[] = {"ro", "nosuid", "nodev", "noexec", "nosymfollow"};
	FILE *table = setmntent("/proc/self/mounts", "re");
	bool good = table;

	for (const struct mntent *m; good && (m = getmntent(table));) {
		if (strcmp(m->mnt_dir, mountpoint) != 0 || strcmp(m->mnt_type, FSD_FSTYPE) != 0)
			continue;
		for (size_t i = 0; good && i < sizeof(names) / sizeof(names[0]); i++)
			if (hasmntopt(m, names[i]))
				good = fstab_add(line, "-o", names[i]);
	}
	if (table)
		endmntent(table);
	return good;
}

/* Becomes the installed `dqlitefs mount`, with the options that the node has recorded: a reload may have changed both since this
 * process began. Returns if that is not possible, as when a full disk has lost the record. */
static void become_installed(const struct supervisor *s)
{
	struct fsd_last_mount last;
	struct fsd_fstab line = {0};

	if (!fsd_last_mount_read(s->mount.source, &last))
		return;
	setenv(FSD_STARTER_VARIABLE, fsd_starter_name(last.starter), 1);
	fsd_last_mount_free(&last);
	if (fstab_add(&line, "", "dqlitefs") && fstab_add(&line, "", "mount") &&
	    fstab_add(&line, "", s->mountpoint) && fstab_add(&line, "--data=", s->mount.source) &&
	    add_restrictions(&line, s->mountpoint))
		execv(s->program, line.argv);
}

/* Mounts the crashed node again, and returns the exit code. It never starts an empty node. */
static int run_mount_again(const struct supervisor *s)
{
	struct fsd_fstab line = *s->line;
	char node[PATH_MAX + 32];

	snprintf(node, sizeof(node), "%s/%s/%s", s->mount.source, FSD_STATE_DIR, FSD_NODE_FILE);
	if (access(node, F_OK)) {
		fsd_complain("%s: %s: restore the data directory, or unmount %s", node,
			     strerror(errno), s->mountpoint);
		return FSD_EXIT_FAILED;
	}
	if (chdir(s->directory))
		fsd_complain("cannot return to %s: %s", s->directory, strerror(errno));
	become_installed(s);
	/* A line without options repeats the last mount, whose data directory the dead mount names. */
	if (((line.data || line.has_node_options) &&
	     !fstab_add(&line, "--data=", s->mount.source)) ||
	    !add_restrictions(&line, s->mountpoint))
		return FSD_EXIT_FAILED;
	return run_mount(line, s->mountpoint);
}

/* Copies lines from `fd` to syslog until all writers have closed it, which the daemon does once it has mounted. Closes `fd`. */
static void copy_to_syslog(int fd)
{
	FILE *stream = fdopen(fd, "r");
	char text[1024];

	if (!stream) {
		close(fd);
		return;
	}
	while (fgets(text, sizeof(text), stream))
		syslog(LOG_WARNING, "%s", text);
	fclose(stream);
}

static bool mount_again(const struct supervisor *s)
{
	int errors[2];
	pid_t child;

	if (pipe2(errors, O_CLOEXEC))
		return false;
	child = fork_dependent();
	if (!child) {
		dup2(errors[1], STDERR_FILENO);
		close(errors[0]);
		close(errors[1]);
		exit(run_mount_again(s));
	}
	close(errors[1]);
	copy_to_syslog(errors[0]);
	return exit_code_of(child) == 0;
}

/* Is our mount still there, without its daemon? The device number tells it from a later mount at the same place. */
static bool has_dead_mount(const struct supervisor *s)
{
	struct fsd_mountinfo now;

	return !fsd_mountinfo_at(s->mountpoint, &now) && now.device == s->mount.device &&
	       !strcmp(now.source, s->mount.source) && fsd_path_is_dead(s->mountpoint);
}

/* Mounts again after the daemon's death, and retries with growing pauses. False: there is no dead mount, or no longer. */
static bool replace_dead_mount(const struct supervisor *s)
{
	char shown[FSD_SHOWN_SIZE];

	if (!has_dead_mount(s))
		return false;
	syslog(LOG_ERR, "the daemon has died; mounting again mountpoint=%s",
	       fsd_shown(s->mountpoint, shown));
	for (unsigned pause_s = 1;; pause_s = pause_s < PAUSE_MAX_S ? 2 * pause_s : pause_s) {
		for (unsigned i = 0; i < pause_s; i++) {
			sleep(1);
			if (!has_dead_mount(s))
				return false;
		}
		if (mount_again(s))
			return true;
	}
}

static void supervise(struct supervisor *s)
{
	openlog("dqlitefs", LOG_PID, LOG_DAEMON);
	do {
		if (fsd_mountinfo_at(s->mountpoint, &s->mount) ||
		    strcmp(s->mount.fstype, FSD_FSTYPE) != 0)
			return;
		while (wait(NULL) > 0 || errno == EINTR)
			;
	} while (replace_dead_mount(s));
}

/* Lets go of the terminal, the caller's pipes and the working directory. */
static void detach(void)
{
	const int null_fd = open("/dev/null", O_RDWR | O_CLOEXEC);

	setsid(); /* not earlier: autofs lets only the caller's process group reach the mount point */
	prctl(PR_SET_PDEATHSIG, 0);
	prctl(PR_SET_NAME, "fsd-supervisor");
	signal(SIGHUP, SIG_IGN); /* meant for the daemon, which has the same command line */
	if (chdir("/"))
		fsd_complain("cannot change to the directory /: %s", strerror(errno));
	for (int fd = STDIN_FILENO; null_fd >= 0 && fd <= STDERR_FILENO; fd++)
		dup2(null_fd, fd);
	if (null_fd > STDERR_FILENO)
		close(null_fd);
}

/* The supervisor's process: mounts the node, writes one byte to `ready_fd`, and mounts again after each crash. Returns an
 * exit code. */
static int supervisor_main(struct supervisor *s, int ready_fd)
{
	pid_t child;
	int code;

	prctl(PR_SET_CHILD_SUBREAPER, 1);
	if (!getcwd(s->directory, sizeof(s->directory)))
		snprintf(s->directory, sizeof(s->directory), "/");
	child = fork_dependent();
	if (!child) {
		close(ready_fd);
		exit(run_mount(*s->line, s->mountpoint));
	}
	code = exit_code_of(child);
	if (code)
		return code;
	detach();
	signal(SIGPIPE, SIG_IGN);
	if (write(ready_fd, "", 1) != 1)
		syslog(LOG_WARNING, "mount(8) has ended before the mount was ready");
	close(ready_fd);
	supervise(s);
	return 0;
}

/* Runs `dqlitefs mount` with the options in `line`, and returns its exit code. `mountpoint` is
 * absolute and resolved. After success, a process stays in the background until the daemon ends
 * without leaving a dead mount. The caller must have no other thread. */
static int supervisor_mount(const struct fsd_fstab *line, const char *mountpoint)
{
	// NOLINTNEXTLINE(performance-no-int-to-ptr): getauxval() returns an address as a number
	struct supervisor s = {line, mountpoint, .program = (const char *)getauxval(AT_EXECFN)};
	int ready[2], code;
	pid_t child;
	char byte;

	if (line->foreground) /* the caller watches the daemon */
		return run_mount(*line, mountpoint);
	if (pipe2(ready, O_CLOEXEC)) {
		fsd_complain("cannot start the daemon: %s", strerror(errno));
		return FSD_EXIT_FAILED;
	}
	signal(SIGCHLD, SIG_DFL); /* if it is ignored, there are no exit codes */
	child = fork_dependent();
	if (!child) {
		close(ready[0]);
		exit(supervisor_main(&s, ready[1]));
	}
	close(ready[1]);
	code = read(ready[0], &byte, 1) == 1 ? 0 : exit_code_of(child);
	close(ready[0]);
	return code;
}

/* ---- the program -------------------------------------------------------------------------------- */

static const char flags[] = ":sfnvN:o:t:";

struct request {
	struct fsd_fstab line;
	const char *source, *target;
	const char *namespace; /* -N, or NULL */
	bool sloppy, fake, verbose;
};

bool fsd_is_mount_helper(const char *program)
{
	const char *slash = strrchr(program, '/'), *name = slash ? slash + 1 : program;

	return !strcmp(name, "mount.dqlitefs") || !strcmp(name, "mount.fuse.dqlitefs");
}

/* Is the source only a word, as "tmpfs" is for a tmpfs? As a path, it would depend on the working directory, and name another
 * data directory at the next boot. */
static bool is_label(const char *source)
{
	struct stat st;

	return !strcmp(source, "none") ||
	       (source[0] && !strchr(source, '/') && (stat(source, &st) || !S_ISDIR(st.st_mode)));
}

/* Is the source written as for another file system, /dev/NAME or HOST:/PATH? A new data directory there would be a mistake. */
static bool is_foreign(const char *source)
{
	return (!fnmatch("/dev/*", source, FNM_PATHNAME) || source[strcspn(source, ":/")] == ':') &&
	       access(source, F_OK) != 0;
}

/* Parses mount(8)'s arguments. Flags may follow the two names, and -s the -o that it affects. False after an error message. */
static bool parse(int argc, char **argv, struct request *r)
{
	bool good = fsd_fstab_init(&r->line);
	int c;

	while ((c = getopt(argc, argv, flags)) != -1 && c != '?' && c != ':') {
		r->sloppy |= c == 's';
		r->fake |= c == 'f';
		r->verbose |= c == 'v';
		if (c == 'N')
			r->namespace = optarg;
	}
	if (c != -1 || optind + 2 != argc) {
		fsd_complain(
			"usage: mount -t dqlitefs DATA MOUNTPOINT [-sfnv] [-N NAMESPACE] [-o OPTIONS]");
		return false;
	}
	r->source = argv[optind];
	r->target = argv[optind + 1];
	optind = 0;
	while (good && (c = getopt(argc, argv, flags)) != -1)
		if (c == 'o')
			good = fsd_fstab_add_options(&r->line, optarg, r->sloppy);
	if (good && !is_label(r->source) && is_foreign(r->source)) {
		fsd_complain(
			"the source %s names no device or server here: give 'none' or the data "
			"directory, and name other nodes with join=HOST",
			r->source);
		return false;
	}
	if (good && !is_label(r->source)) {
		r->line.data = r->source;
		good = fstab_add(&r->line, "--data=", r->source);
	}
	return good;
}

/* Enters the mount namespace `name`, which is a process ID or a namespace's file. False after an error message. */
static bool enter_namespace(const char *name)
{
	char path[PATH_MAX];
	int fd, error;

	if (name[0] && !name[strspn(name, "0123456789")])
		snprintf(path, sizeof(path), "/proc/%s/ns/mnt", name);
	else
		snprintf(path, sizeof(path), "%s", name);
	fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	error = fd < 0 || setns(fd, CLONE_NEWNS) ? errno : 0;
	if (fd >= 0)
		close(fd);
	if (error)
		fsd_complain("cannot enter the mount namespace %s: %s", path, strerror(error));
	return !error;
}

/* Is a node with a daemon that is alive mounted there? `mount` describes it then. */
static bool is_served(const char *mountpoint, struct fsd_mountinfo *mount)
{
	if (fsd_mountinfo_at(mountpoint, mount) || strcmp(mount->fstype, FSD_FSTYPE) != 0)
		return false;
	fsd_guard_stand_in(mountpoint);
	return !fsd_path_is_dead(mountpoint);
}

/* Is this node mounted there? `mount -a` recognizes a mounted line only if its source is spelled as in the mount table. */
static bool is_mounted_already(const struct request *r, const char *mountpoint)
{
	struct fsd_mountinfo mount;
	char data[PATH_MAX];

	return is_served(mountpoint, &mount) &&
	       (!r->line.data ||
		(!fsd_path_resolve(r->line.data, data) && !strcmp(data, mount.source)));
}

/* Changes the flags of the visible mount only, and returns the exit code. The daemon goes on writing through its clone. */
static int remount(const struct request *r, const char *mountpoint)
{
	const unsigned long access_times = r->line.flags & MS_NOATIME ? 0 : MS_RELATIME;
	struct fsd_mountinfo mounted;

	if (r->line.unknown) {
		fsd_complain("a remount cannot set the option '%s'", r->line.unknown);
		return FSD_EXIT_USAGE;
	}
	if (!is_served(mountpoint, &mounted)) {
		fsd_complain("no node runs at %s: mount it without remount", mountpoint);
		return FSD_EXIT_FAILED;
	}
	if (mount(NULL, mountpoint, NULL, MS_REMOUNT | MS_BIND | r->line.flags | access_times,
		  NULL)) {
		fsd_complain("cannot remount %s: %s", mountpoint,
			     errno == EBUSY
				     ? "files are open for writing: stop their programs first"
				     : strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (r->line.has_node_options)
		fsd_complain("%s: a remount changes only mount flags such as noexec; to change the "
			     "node's options, use 'dqlitefs reload'",
			     mountpoint);
	return 0;
}

/* After a failure: names the node's option that an unknown one resembles. libfuse, which has judged it, knows only its own. */
static void suggest_option(const char *unknown)
{
	const char *similar =
		unknown ? fsd_command_similar_option(fsd_command_find("mount"), unknown) : NULL;

	if (similar)
		fsd_complain("'%s' is no option of the node: did you mean '%s'?", unknown, similar);
}

static int succeed(const struct request *r, const char *what)
{
	char shown[FSD_SHOWN_SIZE];

	if (r->verbose)
		printf("dqlitefs: %s %s\n", fsd_shown(r->target, shown), what);
	return 0;
}

int fsd_mount_helper(int argc, char **argv)
{
	static struct request r; /* its arguments live as long as the daemon */
	char mountpoint[PATH_MAX];
	int rv;

	if (!parse(argc, argv, &r))
		return FSD_EXIT_USAGE;
	if (r.namespace && !enter_namespace(r.namespace))
		return FSD_EXIT_FAILED;
	if (r.fake)
		return succeed(&r, "is left as it is (-f)");
	rv = fsd_path_resolve(r.target, mountpoint);
	if (rv) {
		fsd_complain("cannot use the mount point %s: %s", r.target, strerror(-rv));
		return FSD_EXIT_FAILED;
	}
	if (!r.line.remount && is_mounted_already(&r, mountpoint))
		return succeed(&r, "is already mounted");
	rv = r.line.remount ? remount(&r, mountpoint) : supervisor_mount(&r.line, mountpoint);
	if (rv)
		suggest_option(r.line.unknown);
	return rv ? rv : succeed(&r, r.line.remount ? "is remounted" : "is mounted");
}
