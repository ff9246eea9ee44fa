#include "cli/command.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/spelling.h"
#include "node/text.h"

#define LIST_SIZE 256

const struct fsd_command *fsd_command_find(const char *name)
{
	for (const struct fsd_command *command = fsd_commands; command->name; command++)
		if (!strcmp(command->name, name))
			return command;
	return NULL;
}

const char *fsd_command_option_name(const struct fsd_command *command, int id)
{
	const struct option *option = command->options;

	while (option->name && option->val != id)
		option++;
	return option->name;
}

const char *fsd_command_similar_option(const struct fsd_command *command, const char *word)
{
	struct fsd_spelling spelling = fsd_spelling_of(word);

	for (const struct option *option = command->options; option->name; option++)
		fsd_spelling_compare(&spelling, option->name);
	return spelling.best;
}

/* Appends the first word of `item` to a list with commas. */
static void append(char list[LIST_SIZE], const char *prefix, const char *item)
{
	const size_t len = strlen(list);

	snprintf(list + len, LIST_SIZE - len, "%s%s%.*s", len ? ", " : "", prefix,
		 (int)strcspn(item, " "), item);
}

/* Lists the options that the long option `word` abbreviates, and returns their number. */
static unsigned list_matches(const struct fsd_command *command, const char *word,
			     char list[LIST_SIZE])
{
	const size_t len = strncmp(word, "--", 2) ? 0 : strcspn(word + 2, "=");
	unsigned count = 0;

	for (const struct option *option = command->options; len && option->name; option++) {
		if (!strncmp(option->name, word + 2, len)) {
			append(list, "--", option->name);
			count++;
		}
	}
	return count;
}

static void complain_of_option(const struct fsd_command *command, const char *word)
{
	const char *flag = fsd_command_option_name(command, optopt);
	const char *similar = fsd_command_similar_option(command, word), *name = command->name;
	char matches[LIST_SIZE] = "";

	if (flag)
		fsd_complain("option '--%s' takes no value: see 'dqlitefs help %s'", flag, name);
	else if (list_matches(command, word, matches) > 1)
		fsd_complain("option '%s' is ambiguous (%s): see 'dqlitefs help %s'", word, matches,
			     name);
	else if (similar)
		fsd_complain(
			"unknown option '%s' for %s: did you mean '--%s'? See 'dqlitefs help %s'",
			word, name, similar, name);
	else
		fsd_complain("unknown option '%s' for %s: see 'dqlitefs help %s'", word, name,
			     name);
}

char *fsd_command_value(int option, char *text)
{
	char copy[PATH_MAX];
	const char *visible;

	if (option == FSD_OPT_COMMAND || option == FSD_OPT_LIST || option == FSD_OPT_FETCH)
		return text; /* for a shell */
	if ((option != FSD_OPT_DATA && !strchr(text, '/')) || strlen(text) >= sizeof(copy))
		return text;
	visible = fsd_text_trim_invisible(memcpy(copy, text, strlen(text) + 1));
	if (!strcmp(visible, text))
		return text;
	if (!access(text, F_OK)) {
		fsd_complain("using a path that has an invisible character beside '%s', because it "
			     "exists: rename it, and correct the option",
			     visible);
		return text;
	}
	fsd_complain("ignoring an invisible character beside '%s'", visible);
	return fsd_text_trim_invisible(text);
}

int fsd_command_next_option(const struct fsd_command *command, int argc, char **argv)
{
	int c, index = optind ? optind : 1;

	/* getopt skips the arguments that are no options. Its optind is no guide to a bad word: it stays in
	 * front of "-xy" and moves past "-x". */
	while (index < argc && (argv[index][0] != '-' || !argv[index][1]))
		index++;
	opterr = 0;
	c = getopt_long(argc, argv, command->short_options, command->spellings, NULL);
	if (c == ':')
		fsd_complain("option '%s' needs a value: see 'dqlitefs help %s'", argv[optind - 1],
			     command->name);
	if (c == '?')
		complain_of_option(command, argv[index]);
	if (c != -1 && c != ':' && c != '?' && optarg)
		optarg = fsd_command_value(c, optarg);
	return c == ':' ? '?' : c;
}

int fsd_next_option(int argc, char **argv)
{
	const struct fsd_command *command = fsd_command_find(argv[0]);

	assert(command);
	return fsd_command_next_option(command, argc, argv);
}

int fsd_command_unknown(const char *word)
{
	struct fsd_spelling spelling = fsd_spelling_of(word);

	for (const struct fsd_command *command = fsd_commands; command->name; command++)
		if (!command->is_topic)
			fsd_spelling_compare(&spelling, command->name);
	fsd_spelling_compare(&spelling, "help");
	fsd_spelling_compare(&spelling, "--version");
	if (spelling.best)
		fsd_complain("unknown command '%s': did you mean '%s'? See 'dqlitefs help'", word,
			     spelling.best);
	else
		fsd_complain("unknown command '%s': see 'dqlitefs help'", word);
	return FSD_EXIT_USAGE;
}

int fsd_subcommand_misused(const char *command_name, const char *word)
{
	const struct fsd_command *command = fsd_command_find(command_name);
	struct fsd_spelling spelling = fsd_spelling_of(word ? word : "");
	char names[LIST_SIZE] = "";
	int len;

	for (const char *const *form = command->subcommands; *form; form++) {
		fsd_spelling_compare(&spelling, *form);
		append(names, "", *form);
	}
	len = spelling.best ? (int)strcspn(spelling.best, " ") : 0;
	if (!word || !spelling.best)
		fsd_complain("%s needs one of %s: see 'dqlitefs help %s'", command_name, names,
			     command_name);
	else if (strncmp(word, spelling.best, (size_t)len) != 0 || word[len])
		fsd_complain("unknown subcommand '%s': did you mean '%.*s'? See 'dqlitefs help %s'",
			     word, len, spelling.best, command_name);
	else
		fsd_complain("usage: dqlitefs %s %s", command_name, spelling.best);
	return FSD_EXIT_USAGE;
}
