/* dqlitefs upgrade hold|finalize: keeps the way back to the previous release open, and gives it up.
 *
 * A daemon that knows holds spreads them to the other members. For a stopped node, and for a daemon of release 0.1.0,
 * the command writes the hold into the data directory, where the next daemon finds it.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/frozen_texts.h"
#include "base/paths.h"
#include "base/text.h"
#include "cli/agreement.h"
#include "cli/command.h"
#include "cli/stopped.h"
#include "client/client.h"
#include "daemon/policy_request.h"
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

/* Prints the features that a hold at this format level rules out: see docs/upgrading.md. */
static void print_ruled_out(unsigned level)
{
	if (level < 3)
		printf("level %u rules out regular files (close and fsync fail with \"Operation not "
		       "supported\") and directory renames\n",
		       level);
	if (level < 5)
		printf("level %u rules out extended attributes\n", level);
	if (level < RLOG_FORMAT_DELEGATIONS)
		printf("level %u rules out writes on several nodes at once, and fresh reads\n",
		       level);
	if (level < RLOG_FORMAT_PRECONDITIONS)
		printf("level %u can lose a file when two nodes rename and remove one name at once\n",
		       level);
}

/* ---- without a daemon that knows holds ----------------------------------------------------------- */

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
	if (!rv)
		print_ruled_out(level);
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
	char errmsg[RLOG_ERRMSG_SIZE];
	struct fsd_stopped node;
	int code = FSD_EXIT_FAILED;
	unsigned needed;

	if (a->level)
		prepare_if_empty(a->data);
	if (fsd_stopped_open(a->data, &node))
		return code;
	if (a->level && access(node.raft, F_OK) < 0 && errno == ENOENT)
		code = hold_in_file(node.data, a->level, 1);
	else if (rlog_format_needed_in(node.raft, &needed, errmsg))
		fsd_complain("%s", errmsg);
	else
		code = hold_in_file(node.data, a->level ? a->level : needed, needed);
	fsd_stopped_close(&node);
	return code;
}

/* Stores the hold for a daemon that ignores holds. The first release has no "format" in its status, and reads level 1. */
static int hold_beside_old_daemon(const char *data, unsigned level)
{
	json_t *status = fsd_client_call(data, fsd_client_brief_status());
	const json_t *format = json_object_get(status, "format");
	const unsigned reads = rlog_format_or_first(level_of(format, "reads"));
	const unsigned needed = rlog_format_or_first(level_of(format, "needed"));

	if (!status)
		return FSD_EXIT_FAILED;
	json_decref(status);
	if (hold_in_file(data, level ? level : reads, needed))
		return FSD_EXIT_FAILED;
	/* That daemon keeps the cluster at the level that it reads, and at no lower one. */
	if (level && level < reads) {
		fsd_complain(
			"the hold is stored, but the running daemon ignores holds, and may move "
			"to level %u at any time: upgrade all members, and repeat the command",
			reads);
		return FSD_EXIT_FAILED;
	}
	printf("until then, the running daemon keeps the cluster at level %u or below, because it "
	       "reads no other; only this node has the hold, so do not replace or remove it\n",
	       reads);
	return 0;
}

/* Is the daemon of `data` of a release without holds? Such a daemon gives no code for an unknown request. */
static bool is_old_daemon(const char *data)
{
	json_t *answer = fsd_client_ask(data, json_pack("{s:s}", "command", "policy"));
	const char *error = fsd_string_at(answer, "error");
	const bool is_old = error && !strncmp(error, FSD_TEXT_UNKNOWN_COMMAND,
					      strlen(FSD_TEXT_UNKNOWN_COMMAND));

	json_decref(answer);
	return is_old;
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
	return level;
}

/* Does a hold at `level` take effect on this member? Returns false after an error message. */
static bool binds(json_t *member, unsigned level)
{
	char address[FSD_SHOWN_SIZE];

	fsd_client_text(member, "address", address);
	if (level_of(member, "format_needed") > level)
		fsd_complain("the hold comes too late: the Raft log of %s already needs format "
			     "level %u",
			     address, level_of(member, "format_needed"));
	else if (fsd_agreement_ignores(member) && level_of(member, "format_reads") > level)
		fsd_complain("the hold is stored, but %s runs a release that ignores it as the "
			     "leader: upgrade that member, and repeat the command",
			     address);
	else
		return true;
	return false;
}

static int hold(const char *data, unsigned level)
{
	const json_t *members;
	json_t *answer;
	bool good;

	if (is_old_daemon(data))
		return hold_beside_old_daemon(data, level);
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
	if (good) {
		printf("the format level is held at %u until 'dqlitefs upgrade finalize'\n", level);
		print_ruled_out(level);
	}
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
	for (*level = 1; *level <= RLOG_FORMAT_LEVEL; ++*level) {
		snprintf(digits, sizeof(digits), "%u", *level);
		if (!strcmp(text, digits))
			return true;
	}
	fsd_complain("--level '%s': give a format level from 1 to %u, as in the FORMAT column of "
		     "'dqlitefs member list'",
		     text, RLOG_FORMAT_LEVEL);
	return false;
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
	holds = argc == (a.data ? 1 : 2) && !strcmp(argv[0], "hold") && !a.force;
	if (!holds && (argc != 2 || strcmp(argv[0], "finalize") != 0 || a.level || a.data))
		return fsd_subcommand_misused("upgrade", argv[0]);
	if (a.data)
		return hold_stopped(&a);
	if (fsd_client_find_node(argv[1], path, &mount))
		return FSD_EXIT_FAILED;
	return holds ? hold(mount.source, a.level) : finalize(mount.source, a.force);
}
