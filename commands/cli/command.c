#include "cli/command.h"

#include <assert.h>
#include <ctype.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>
#include <unistd.h>
#include "base/text.h"
#include "base/version.h"
#include "cli/duplicates.h"
#include "client/cli.h"
#include "daemon/run.h"
#include "engine.h"
#include "libraries.h"

/* ---- the version -------------------------------------------------------------------------------- */

/* Scripts cut the version out of the output, so it stays one line. */

void fsd_about_print(const char *commit)
{
	char libraft[RLOG_VERSION_SIZE];

	printf("dqlitefs %s (commit %s, SQLite %s, libfuse %s, libraft %s, OpenSSL %s)\n",
	       FSD_VERSION, commit, wrep_sqlite_version(), fsd_libfuse_version(),
	       rlog_libraft_version(libraft), OpenSSL_version(OPENSSL_VERSION_STRING));
}

/* ---- spelling ----------------------------------------------------------------------------------- */

/* Finds the name that a mistyped word probably means.
 *
 * Words end at a blank or "=". Leading dashes, case, and "_" for "-" do not count. A name is a candidate if one edit
 * for every three characters turns the word into it, or if it contains the word. An edit inserts, deletes or replaces a
 * character, or swaps two neighbors (the optimal string alignment distance).
 */

#define FSD_SPELLING_SIZE 32 /* longer words are cut */

struct fsd_spelling {
	const char *best; /* the closest candidate so far, as it was passed; NULL: none */
	unsigned edits;	  /* to `best` */
	char word[FSD_SPELLING_SIZE];
};

#define CONTAINED_MIN 3 /* shorter words are part of too many names */

static unsigned count_edits(const char *a, const char *b)
{
	/* edits[i][j] turns the first i characters of `a` into the first j of `b`. */
	unsigned edits[FSD_SPELLING_SIZE][FSD_SPELLING_SIZE] = {0};
	const size_t a_len = strlen(a), b_len = strlen(b);

	for (unsigned i = 0; i <= a_len; i++) {
		for (unsigned j = 0; j <= b_len; j++) {
			unsigned least = i + j;

			if (i && j)
				least = MIN(MIN(edits[i - 1][j], edits[i][j - 1]) + 1,
					    edits[i - 1][j - 1] + (a[i - 1] != b[j - 1]));
			if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
				least = MIN(least, edits[i - 2][j - 2] + 1);
			edits[i][j] = least;
		}
	}
	return edits[a_len][b_len];
}

static struct fsd_spelling spelling_of(const char *word)
{
	struct fsd_spelling spelling = {0};

	word += strspn(word, "-");
	for (size_t i = 0; i + 1 < FSD_SPELLING_SIZE && !strchr(" =", word[i]); i++)
		spelling.word[i] = (char)(word[i] == '_' ? '-' : tolower((unsigned char)word[i]));
	return spelling;
}

static void spelling_compare(struct fsd_spelling *spelling, const char *name)
{
	const struct fsd_spelling other = spelling_of(name);
	const unsigned edits = count_edits(spelling->word, other.word);
	const size_t len = strlen(spelling->word);

	if (edits > len / 3 && (len < CONTAINED_MIN || !strstr(other.word, spelling->word)))
		return;
	if (!spelling->best || edits < spelling->edits) {
		spelling->best = name;
		spelling->edits = edits;
	}
}

/* ---- commands and options ----------------------------------------------------------------------- */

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
	struct fsd_spelling spelling = spelling_of(word);

	for (const struct option *option = command->options; option->name; option++)
		spelling_compare(&spelling, option->name);
	return spelling.best;
}

/* Appends the first word of `item` to a list with commas. */
static void append(char list[LIST_SIZE], const char *prefix, const char *item)
{
	fsd_text_append(list, LIST_SIZE, "%s%s%.*s", list[0] ? ", " : "", prefix,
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

/* A hint for a command that runs another one, to which an unknown option may belong. Otherwise "". */
static const char *dashes_hint(const struct fsd_command *command)
{
	for (const char *const *line = command->help; *line; line++)
		if (strstr(*line, " -- COMMAND"))
			return ". If it belongs to a command to run, put '--' before that command";
	return "";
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
			"unknown option '%s' for %s: did you mean '--%s'? See 'dqlitefs help %s'%s",
			word, name, similar, name, dashes_hint(command));
	else
		fsd_complain("unknown option '%s' for %s: see 'dqlitefs help %s'%s", word, name,
			     name, dashes_hint(command));
}

char *fsd_command_value(int option, char *text)
{
	char copy[PATH_MAX];
	const char *visible;

	if (option == FSD_OPT_COMMAND || option == FSD_OPT_LIST || option == FSD_OPT_FETCH ||
	    option == FSD_OPT_DELETE)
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
	c = getopt_long(argc, argv, command->short_options, command->options, NULL);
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
	static struct fsd_duplicates duplicates;
	int c;

	assert(command);
	c = fsd_command_next_option(command, argc, argv);
	if (c == -1)
		fsd_duplicates_warn(&duplicates, command);
	else
		fsd_duplicates_note(&duplicates, c, optarg);
	return c;
}

int fsd_command_unknown(const char *word)
{
	struct fsd_spelling spelling = spelling_of(word);

	for (const struct fsd_command *command = fsd_commands; command->name; command++)
		if (!command->is_topic)
			spelling_compare(&spelling, command->name);
	spelling_compare(&spelling, "help");
	spelling_compare(&spelling, "--version");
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
	struct fsd_spelling spelling = spelling_of(word ? word : "");
	char names[LIST_SIZE] = "";
	int len;

	for (const char *const *form = command->subcommands; *form; form++) {
		spelling_compare(&spelling, *form);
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

/* ---- values ------------------------------------------------------------------------------------- */

static bool means_never(const char *text)
{
	return !strcasecmp(text, "never") || !strcasecmp(text, "off");
}

static const char *range_error(uint64_t value, uint64_t min, uint64_t max, bool may_be_zero)
{
	if (value < min && (value || !may_be_zero))
		return "it is too small";
	return value > max ? "it is too large" : NULL;
}

bool fsd_option_size(const char *option, const char *text, const struct fsd_size_range *range,
		     uint64_t *bytes)
{
	char min[FSD_QUANTITY_SIZE], max[FSD_QUANTITY_SIZE];
	const char *why = NULL;
	uint64_t value = 0;

	if (!(range->may_be_zero && means_never(text)) &&
	    !(range->is_rate ? fsd_rate_parse : fsd_size_parse)(text, &value, &why))
		why = range_error(value, range->min_bytes, range->max_bytes, range->may_be_zero);
	if (why) {
		fsd_complain("--%s %s: give a size%s from %s to %s%s, for example 64M (%s)", option,
			     text, range->is_rate ? " per second" : "",
			     fsd_size_text(range->min_bytes, min),
			     fsd_size_text(range->max_bytes, max),
			     range->may_be_zero ? " or 0" : "", why);
		return false;
	}
	*bytes = value;
	return true;
}

static const char *unit_name(uint64_t unit_ms)
{
	switch (unit_ms) {
	case FSD_DAY_MS:
		return "days";
	case FSD_HOUR_MS:
		return "hours";
	case FSD_MINUTE_MS:
		return "minutes";
	case FSD_SECOND_MS:
		return "seconds";
	default:
		return "milliseconds";
	}
}

bool fsd_option_duration(const char *option, const char *text,
			 const struct fsd_duration_range *range, uint64_t *ms)
{
	char min[FSD_QUANTITY_SIZE], max[FSD_QUANTITY_SIZE];
	const char *why = NULL;
	uint64_t value = 0;

	if (!(range->may_be_zero && means_never(text)) &&
	    !fsd_duration_parse(text, range->bare_unit_ms, &value, &why))
		why = range_error(value, range->min_ms, range->max_ms, range->may_be_zero);
	if (why) {
		fsd_complain(
			"--%s %s: give a number of %s, or a number with a unit, from %s to %s%s "
			"(%s)",
			option, text, unit_name(range->bare_unit_ms),
			fsd_duration_text(range->min_ms, min),
			fsd_duration_text(range->max_ms, max), range->may_be_zero ? " or 0" : "",
			why);
		return false;
	}
	*ms = value;
	return true;
}

bool fsd_option_timeout(const char *text, uint64_t *ms)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = FSD_SECOND_MS,
							.max_ms = 14 * FSD_DAY_MS};

	return fsd_option_duration("timeout", text, &range, ms);
}

int fsd_option_boolean(const char *text)
{
	static const char *const words[] = {"no", "yes", "off", "on", "false", "true", "0", "1"};

	for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
		if (!strcasecmp(text, words[i]))
			return (int)(i % 2);
	return -1;
}
