/* dqlitefs upgrade hold|finalize: keeps the way back to the previous release open, and gives it up.
 *
 * A daemon spreads a hold to the other members. For a stopped node, `hold` writes into the data directory, where the next
 * daemon finds it, and `finalize` migrates a directory of an older format level (migrate/migration.h).
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/securebits.h>
#include <stdio.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/escape.h"
#include "base/paths.h"
#include "base/text.h"
#include "cli/agreement.h"
#include "cli/command.h"
#include "cli/stopped.h"
#include "client/client.h"
#include "migrate/migration.h"
#include "policy.h"

struct arguments {
	const char *data; /* of a stopped node; NULL: not given */
	unsigned level;	  /* 0: not given */
	bool force;
};

static unsigned level_of(const json_t *object, const char *key)
{
	return (unsigned)fsd_number_at(object, key);
}

/* ---- a stopped node ------------------------------------------------------------------------------ */

static int hold_in_file(const char *data, unsigned level, unsigned needed)
{
	char path[PATH_MAX + 32];
	int rv;

	if (level < needed) {
		fsd_complain("the Raft log already needs format level %u: hold at that level or a "
			     "higher one",
			     needed);
		return FSD_EXIT_FAILED;
	}
	snprintf(path, sizeof(path), "%s/%s/%s", data, FSD_STATE_DIR, FSD_POLICY_FILE);
	rv = rlog_hold_format_in_file(path, level);
	if (rv == -EBADMSG)
		fsd_complain("%s is damaged: remove it, and try again", path);
	else if (rv)
		fsd_complain("cannot write %s: %s", path, strerror(-rv));
	else
		printf("the format level is held at %u from this node's next start on\n", level);
	return rv ? FSD_EXIT_FAILED : 0;
}

/* Creates the state directory in an empty data directory, so that a hold can precede the first mount: a node that founds a
 * cluster raises the level at once. A path that does not exist is more likely a typing error. */
static void prepare_if_empty(const char *data)
{
	const int fd = fsd_path_is_empty(data) ? fsd_path_open(data, O_RDONLY | O_DIRECTORY) : -1;

	if (fd < 0)
		return;
	if (mkdirat(fd, FSD_STATE_DIR, 0700) == 0)
		fsync(fd);
	close(fd);
}

static int hold_stopped(const struct arguments *a)
{
	char errmsg[FSD_ERRMSG_SIZE];
	struct fsd_stopped node;
	int code = FSD_EXIT_FAILED;
	unsigned needed;

	if (a->level)
		prepare_if_empty(a->data);
	if (fsd_stopped_open(a->data, &node))
		return code;
	if (a->level && access(node.raft, F_OK) < 0 && errno == ENOENT)
		code = hold_in_file(node.data, a->level, RLOG_FORMAT_OLDEST);
	else if (fsd_migration_require(node.data, errmsg) ||
		 rlog_format_needed_in(node.raft, &needed, errmsg))
		fsd_complain("%s", errmsg);
	else
		code = hold_in_file(node.data, a->level ? a->level : needed, needed);
	fsd_stopped_close(&node);
	return code;
}

/* Makes the files that this process creates belong to the owner of the state directory, such as the root of a container.
 * A change of owner afterwards would not survive a kill. The process keeps its capabilities. */
static int create_as_owner(int state_fd, char errmsg[FSD_ERRMSG_SIZE])
{
	struct stat st;

	if (fstat(state_fd, &st))
		return fsd_fail(errmsg, -errno, "cannot read %s: %s", FSD_STATE_DIR,
				strerror(errno));
	if (st.st_uid == geteuid())
		return 0;
	if (!prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP)) {
		setfsgid(st.st_gid);
		setfsuid(st.st_uid);
	}
	if ((uid_t)setfsuid(st.st_uid) == st.st_uid && (gid_t)setfsgid(st.st_gid) == st.st_gid)
		return 0;
	return fsd_fail(errmsg, -EPERM, "the node's files belong to user %u: run it as that user",
			st.st_uid);
}

static void warn(void *arg, const char *line)
{
	fsd_complain("warning: %s", line);
}

static int migrate(struct fsd_stopped *node, struct fsd_migration *m, char errmsg[FSD_ERRMSG_SIZE])
{
	pid_t owner;
	int rv = fsd_migration_plan(m, errmsg);

	if (rv || (rv = create_as_owner(node->state_fd, errmsg)))
		return rv;
	if (node->lock_fd == -ENOENT)
		node->lock_fd = fsd_identity_lock(node->state_fd, true, &owner);
	if (node->lock_fd < 0)
		return fsd_fail(errmsg, node->lock_fd, "cannot lock the data directory %s: %s",
				node->data, strerror(-node->lock_fd));
	return fsd_migration_run(m, errmsg);
}

static void print_migrated(const struct fsd_migration *m)
{
	if (m->level >= RLOG_FORMAT_OLDEST)
		printf("the node is at format level %u already\n", m->level);
	else
		printf("migrated the node from format level %u to %u%s\n", m->level,
		       RLOG_FORMAT_OLDEST,
		       m->is_alone ? "" : ": migrate the other members too, and start them all");
	if (m->held >= RLOG_FORMAT_OLDEST)
		printf("the hold at level %u stays: end it on a running member, with 'dqlitefs upgrade "
		       "finalize MOUNTPOINT'\n",
		       m->held);
}

static int finalize_stopped(const char *data)
{
	char errmsg[FSD_ERRMSG_SIZE];
	struct fsd_identity identity;
	struct fsd_stopped node;
	struct fsd_migration m = {.data = node.data, .identity = &identity, .warn = warn};
	int rv;

	if (fsd_stopped_open(data, &node))
		return FSD_EXIT_FAILED;
	m.state_fd = node.state_fd;
	rv = fsd_identity_read(node.state_fd, &identity, errmsg);
	if (!rv && fsd_stopped_has_log(&node, &identity))
		rv = -ENOENT;
	else if (rv || (rv = migrate(&node, &m, errmsg)))
		fsd_complain("%s", errmsg);
	else
		print_migrated(&m);
	fsd_stopped_close(&node);
	return rv ? FSD_EXIT_FAILED : 0;
}

/* ---- hold ---------------------------------------------------------------------------------------- */

/* The level that every member reads, or the present hold if that is lower. Returns 0 after an error message. */
static unsigned default_level(const char *data)
{
	json_t *answer = fsd_agreement_survey(data);
	const json_t *members = json_object_get(answer, "members");
	unsigned level = level_of(answer, "held") ? level_of(answer, "held") : RLOG_FORMAT_LEVEL;
	char address[FSD_SHOWN_SIZE];

	if (!answer)
		return 0;
	for (size_t i = 0; i < json_array_size(members) && level; i++) {
		json_t *member = json_array_get(members, i);

		if (!fsd_agreement_was_heard(member))
			fsd_complain("the version of %s is unknown: start that member, or give the "
				     "level with --level",
				     fsd_client_text(member, "address", address));
		if (level_of(member, "format_reads") < level)
			level = level_of(member, "format_reads");
	}
	json_decref(answer);
	if (!level || level >= RLOG_FORMAT_OLDEST)
		return level;
	fsd_complain(
		"this release cannot run at the cluster's format level %u: if all members run "
		"0.10.0, run 'dqlitefs upgrade finalize MOUNTPOINT' first; otherwise stop them, "
		"and run 'dqlitefs upgrade finalize --data DIR' for each",
		level);
	return 0;
}

/* Does a hold at `level` take effect on this member? Returns false after an error message. */
static bool binds(json_t *member, unsigned level)
{
	char address[FSD_SHOWN_SIZE];

	if (level_of(member, "format_needed") <= level)
		return true;
	fsd_complain("the hold comes too late: the Raft log of %s already needs format level %u",
		     fsd_client_text(member, "address", address),
		     level_of(member, "format_needed"));
	return false;
}

static int hold(const char *data, unsigned level)
{
	const json_t *members;
	json_t *answer;
	bool good;

	level = level ? level : default_level(data);
	if (!level)
		return FSD_EXIT_FAILED;
	answer = fsd_agreement_reach(data, json_pack("{s:s, s:i}", "command", "policy", "hold",
						     (int)level));
	if (!answer)
		return FSD_EXIT_FAILED;
	members = json_object_get(answer, "members");
	good = fsd_agreement_is_complete(answer);
	for (size_t i = 0; i < json_array_size(members); i++)
		good = binds(json_array_get(members, i), level) && good;
	if (good && level_of(answer, "held") != level) {
		fsd_complain("a later command has changed the hold: see 'dqlitefs status'");
		good = false;
	}
	if (good)
		printf("the format level is held at %u until 'dqlitefs upgrade finalize'\n", level);
	json_decref(answer);
	return good ? 0 : FSD_EXIT_FAILED;
}

/* ---- finalize ------------------------------------------------------------------------------------ */

/* Do all members run one version? Returns false after an error message. */
static bool is_upgraded(const char *data)
{
	json_t *answer = fsd_agreement_survey(data);
	const json_t *members = json_object_get(answer, "members");
	char address[2][FSD_SHOWN_SIZE], version[2][FSD_SHOWN_SIZE];
	json_t *first = json_array_get(members, 0);
	bool good = answer != NULL;

	for (size_t i = 0; i < json_array_size(members) && good; i++) {
		json_t *member = json_array_get(members, i);

		fsd_client_text(member, "address", address[0]);
		good = false;
		if (!fsd_agreement_was_heard(member))
			fsd_complain(
				"the version of %s is unknown: start or remove that member, or "
				"give --force",
				address[0]);
		else if (!json_equal(json_object_get(member, "version"),
				     json_object_get(first, "version")))
			fsd_complain(
				"%s runs %s, and %s runs %s: finish the upgrade first, or give "
				"--force",
				address[0], fsd_client_text(member, "version", version[0]),
				fsd_client_text(first, "address", address[1]),
				fsd_client_text(first, "version", version[1]));
		else
			good = true;
	}
	json_decref(answer);
	return good;
}

static int finalize(const char *data, bool force)
{
	json_t *answer;
	bool good;

	if (!force && !is_upgraded(data))
		return FSD_EXIT_FAILED;
	answer = fsd_agreement_reach(data, json_pack("{s:s, s:i}", "command", "policy", "hold", 0));
	good = answer && fsd_agreement_is_complete(answer);
	if (good && level_of(answer, "held")) {
		fsd_complain("a later command has set a hold: see 'dqlitefs status'");
		good = false;
	}
	if (good)
		puts("the format level is no longer held: the cluster moves to the newest level that "
		     "all members read, which makes a rollback impossible");
	json_decref(answer);
	return good ? 0 : FSD_EXIT_FAILED;
}

/* ---- the command line ---------------------------------------------------------------------------- */

static bool parse_level(char *text, unsigned *level)
{
	char digits[16];

	text = fsd_text_trim(text);
	for (*level = RLOG_FORMAT_OLDEST; *level <= RLOG_FORMAT_LEVEL; ++*level) {
		snprintf(digits, sizeof(digits), "%u", *level);
		if (!strcmp(text, digits))
			return true;
	}
	fsd_complain("--level '%s': this release runs at no format level below %u or above %u",
		     text, RLOG_FORMAT_OLDEST, RLOG_FORMAT_LEVEL);
	return false;
}

/* Only root can tell, and the request tells other users so. */
static bool may_be_running(const char *data)
{
	json_auto_t *answer = fsd_client_ask(data, json_pack("{s:s}", "command", "policy"));

	return answer || geteuid();
}

int fsd_cmd_upgrade(int argc, char **argv)
{
	struct arguments a = {0};
	struct fsd_mountinfo mount;
	char path[PATH_MAX];
	bool holds;
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_LEVEL && !parse_level(optarg, &a.level)))
			return FSD_EXIT_USAGE;
		a.force = a.force || c == FSD_OPT_FORCE;
		a.data = c == FSD_OPT_DATA ? optarg : a.data;
	}
	argc -= optind;
	argv += optind;
	if (argc != (a.data ? 1 : 2))
		return fsd_subcommand_misused("upgrade", argv[0]);
	holds = !strcmp(argv[0], "hold") && !a.force;
	if (!holds && (strcmp(argv[0], "finalize") != 0 || a.level || (a.data && a.force)))
		return fsd_subcommand_misused("upgrade", argv[0]);
	if (a.data)
		return holds ? hold_stopped(&a) : finalize_stopped(a.data);
	const bool is_found = !fsd_client_find_node(argv[1], path, &mount);

	if (is_found && (holds || may_be_running(mount.source)))
		return holds ? hold(mount.source, a.level) : finalize(mount.source, a.force);
	if (is_found)
		fsd_complain(
			"the node does not answer: start it, or migrate it with 'dqlitefs upgrade "
			"finalize --data %s'",
			FSD_SHELL_WORD(mount.source));
	else if (!holds)
		fsd_complain("to migrate a stopped node, name its data directory with --data");
	return FSD_EXIT_FAILED;
}
