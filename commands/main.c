/* The command line: `dqlitefs COMMAND ...`. cli/commands.txt lists the commands. */
#include <commit_id.h>
#include <stdio.h>
#include <string.h>
#include "cli/command.h"
#include "cli/mount_helper.h"
#include "client/cli.h"

#define RUNNER(name) {#name, fsd_cmd_##name},
static const struct {
	const char *name;
	int (*run)(int argc, char **argv);
} runners[] = {FSD_EACH_COMMAND(RUNNER)};

static void print_lines(const char *const *lines, FILE *to)
{
	for (; *lines; lines++)
		fprintf(to, "%s\n", *lines);
}

static bool is_help_option(const char *word)
{
	return !strcmp(word, "--help") || !strcmp(word, "-h");
}

/* `about` is a command, a topic, "--all", or NULL for the overview. False: it is none of these. */
static bool help(const char *about)
{
	const struct fsd_command *command = about ? fsd_command_find(about) : NULL;
	const bool all = about && !strcmp(about, "--all");

	if (about && !command && !all && !is_help_option(about) && strcmp(about, "help") != 0)
		return false;
	print_lines(command ? command->help : fsd_overview, stdout);
	for (command = fsd_commands; all && command->name; command++) {
		putchar('\n');
		print_lines(command->help, stdout);
	}
	return true;
}

/* Returns the first "--help" or "-h" among the options, or NULL. Neither can be the value of an option. */
static const char *find_help_option(int argc, char **argv)
{
	for (int i = 0; i < argc && strcmp(argv[i], "--"); i++)
		if (is_help_option(argv[i]))
			return argv[i];
	return NULL;
}

int main(int argc, char **argv)
{
	const char *command = argv[1];

	if (argc && fsd_is_mount_helper(argv[0]))
		return fsd_mount_helper(argc, argv);
	if (argc < 2) {
		print_lines(fsd_overview, stderr);
		return FSD_EXIT_USAGE;
	}
	if (!strcmp(command, "help") || is_help_option(command)) {
		if (help(argv[2]))
			return 0;
		command = argv[2];
	}
	if (!strcmp(command, "--version") || !strcmp(command, "-V")) {
		fsd_about_print(FSD_COMMIT);
		return 0;
	}
	for (size_t i = 0; i < sizeof(runners) / sizeof(runners[0]); i++) {
		const char *option = find_help_option(argc - 2, argv + 2);

		if (strcmp(command, runners[i].name))
			continue;
		if (!option)
			return runners[i].run(argc - 1, argv + 1);
		if (strcmp(option, "-h"))
			help(command);
		else
			print_lines(fsd_command_find(command)->brief, stdout);
		return 0;
	}
	return fsd_command_unknown(command);
}
