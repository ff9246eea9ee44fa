/* dqlitefs reload MOUNTPOINT [OPTIONS]: asks the daemon to replace itself (fusefs/daemon/reload.h), and reports the outcome. */
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include "base/paths.h"
#include "cli/command.h"
#include "cli/mount_helper.h"
#include "cli/repeat.h"
#include "client/client.h"
#include "daemon/last_mount.h"
#include "scope.h"

#define DRAIN_MS 2000
#define ANSWER_MS 600000 /* a command on the leader may take minutes to stop */

static const struct fsd_duration_range timeout_range = {.bare_unit_ms = FSD_SECOND_MS,
							.min_ms = 100,
							.max_ms = FSD_MINUTE_MS};

struct request {
	json_t *words; /* options for `mount` */
	uint64_t timeout_ms;
	bool only_checks;
};

/* Takes an option of `mount`. The daemon has another working directory, so paths become absolute. False after an error message. */
static bool take_mount_option(struct request *r, int option, const char *value)
{
	const char *name = fsd_command_option_name(fsd_command_find("mount"), option);
	struct fsd_options recorded = {.lasting = r->words};
	char prefix[32];

	if ((option == FSD_OPT_CONFIG || option == FSD_OPT_SECRET) &&
	    fsd_path_names_descriptor(value)) {
		fsd_complain("--%s: the daemon cannot read this command's input: name a file",
			     name);
		return false;
	}
	if (option == FSD_OPT_CONFIG) {
		fsd_repeat_record_config(&recorded, value);
	} else if (option == FSD_OPT_FORGET || option == FSD_OPT_LISTEN ||
		   option == FSD_OPT_ADVERTISE) {
		snprintf(prefix, sizeof(prefix), "--%s=", name);
		fsd_words_add(r->words, prefix, value);
	} else if (fsd_repeat_omits(option)) {
		fsd_complain("--%s does not apply to a running node: leave it out", name);
		return false;
	} else {
		fsd_repeat_record(&recorded, option, value);
	}
	return true;
}

/* The command has the options of `mount`, and --timeout. False after an error message. */
static bool parse(int argc, char **argv, struct request *r)
{
	const struct fsd_command *mount = fsd_command_find("mount");
	struct option options[FSD_OPT_END + 1] = {
		{"timeout", required_argument, NULL, FSD_OPT_TIMEOUT}};
	struct fsd_command both = *fsd_command_find("reload");
	bool good = true;

	for (size_t i = 0; mount->options[i].name; i++)
		options[i + 1] = mount->options[i];
	both.options = options;
	both.short_options = mount->short_options;
	for (int c; good && (c = fsd_command_next_option(&both, argc, argv)) != -1;) {
		if (c == FSD_OPT_CHECK)
			r->only_checks = true;
		else if (c == FSD_OPT_TIMEOUT)
			good = fsd_option_duration("timeout", optarg, &timeout_range,
						   &r->timeout_ms);
		else
			good = c != '?' && take_mount_option(r, c, optarg);
	}
	return good;
}

/* Adds the options that a file has for the node. Typed ones would be lost at its next start. Returns an exit code. */
static int complete(struct request *r, const char *path, const struct fsd_last_mount *last)
{
	static const char *const homes[FSD_BY_OTHER + 1] =
		{[FSD_BY_UNIT] = "its configuration file in /etc/dqlitefs",
		 [FSD_BY_FSTAB] = "/etc/fstab",
		 [FSD_BY_MOUNT_UNIT] = "the file that config= names in its mount unit"};

	if (json_array_size(r->words) && homes[last->starter] && !r->only_checks) {
		fsd_complain(
			"the next start of this node would lose those options: put them in %s, "
			"and reload without them",
			homes[last->starter]);
		return FSD_EXIT_USAGE;
	}
	if (last->starter != FSD_BY_FSTAB)
		return 0;
	/* The mount flags stay: `mount -o remount` changes those. */
	fsd_words_add(r->words, "", "--forget=all");
	FSD_EACH(word, last->words)
		if (json_is_string(word) && fsd_word_sets(json_string_value(word), "o"))
			json_array_append(r->words, word);
	return fsd_fstab_node_options(path, r->words) ? 0 : FSD_EXIT_FAILED;
}

static int advise_restart(const char *why, const char *path, enum fsd_starter starter)
{
	AUTO_FREE char *restart = fsd_starter_command(starter, path, true);

	fsd_complain("cannot reload: %s; nothing has changed. A restart ends the connections of "
		     "programs on this machine: %s",
		     why, restart ? restart : "stop the daemon, and start it again");
	return FSD_EXIT_NEEDS_RESTART;
}

static int report(const json_t *answer, const char *path, enum fsd_starter starter)
{
	AUTO_FREE char *error = fsd_bytes_of(fsd_at(answer, "error"));
	AUTO_FREE char *output = fsd_bytes_of(fsd_at(answer, "output"));
	char version[FSD_SHOWN_SIZE], program[FSD_SHOWN_SIZE];

	fputs(output ? output : "", stderr); /* the program has escaped its lines */
	if (!fsd_at(answer, "outcome"))
		return advise_restart("the running daemon is of a release without reloads", path,
				      starter);
	if (fsd_says_at(answer, "outcome", "needs-restart"))
		return advise_restart(error, path, starter);
	if (error) {
		fsd_complain(
			fsd_says_at(answer, "outcome", "refused")
				? "cannot reload, and the daemon runs as before: %s"
				: "the reload has failed, so programs get errors until the node "
				  "is mounted again: %s",
			error);
		return fsd_says_at(answer, "outcome", "refused") ? FSD_EXIT_FAILED
								 : FSD_EXIT_NOT_REFUSED;
	}
	printf(fsd_says_at(answer, "outcome", "done")
		       ? "reloaded: version %s runs, from %s\n"
		       : "ok: a reload would run version %s, from %s\n"
			 "not checked: open transactions, which can still make it refuse\n",
	       fsd_client_text(answer, "version", version),
	       fsd_client_text(answer, "program", program));
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

static int ask(const struct request *r, const struct fsd_mountinfo *node, enum fsd_starter starter)
{
	struct pollfd reply = {.fd = fsd_client_begin(node->source,
						      json_pack("{s:s, s:O, s:b, s:i}", "command",
								"reload", "options", r->words,
								"check", r->only_checks,
								"timeout_ms", (int)r->timeout_ms)),
			       .events = POLLIN};
	const bool is_late = reply.fd >= 0 && !TEMP_FAILURE_RETRY(poll(&reply, 1, ANSWER_MS));
	json_auto_t *answer = is_late ? NULL : fsd_client_collect(reply.fd);

	if (answer)
		return report(answer, node->mountpoint, starter);
	fsd_complain("the daemon has %s, so the outcome of the reload is unknown: see 'dqlitefs "
		     "status %s' and the daemon log",
		     is_late ? "not answered yet" : "hung up without an answer",
		     FSD_SHELL_WORD(node->mountpoint));
	return FSD_EXIT_NOT_REFUSED;
}

int fsd_cmd_reload(int argc, char **argv)
{
	json_auto_t *words = json_array(), *alive = NULL;
	struct request r = {.words = words, .timeout_ms = DRAIN_MS};
	const char *mountpoint =
		parse(argc, argv, &r) ? fsd_only_argument(argc, argv, "MOUNTPOINT") : NULL;
	struct fsd_last_mount last;
	struct fsd_mountinfo node;
	char path[PATH_MAX];
	int code;

	if (!mountpoint)
		return FSD_EXIT_USAGE;
	if (!fsd_client_find_node(mountpoint, path, &node))
		alive = fsd_client_call(node.source, json_pack("{s:s}", "command", "pid"));
	if (!alive)
		return FSD_EXIT_FAILED;
	if (!fsd_last_mount_read(node.source, &last))
		return advise_restart("the data directory has no record of the node's options",
				      path, FSD_BY_OTHER);
	code = complete(&r, path, &last);
	if (!code)
		code = ask(&r, &node, last.starter);
	fsd_last_mount_free(&last);
	return code;
}
