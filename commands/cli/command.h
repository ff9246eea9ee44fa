/* The table of commands and options, and the parser that it drives.
 *
 * The build generates the table and <command_ids.h> from commands.txt. That header defines FSD_OPT_NAME for each
 * long option, and declares fsd_cmd_NAME() for each command. A command gets its own name as argv[0], and returns the
 * exit code. Only the main thread may call these functions.
 */
#ifndef COMMANDS_CLI_COMMAND_H
#define COMMANDS_CLI_COMMAND_H

#include <command_ids.h>
#include <getopt.h>
#include <stdint.h>
#include "base/parse.h"

struct fsd_command {
	const char *name;
	bool is_topic;		      /* it has only help */
	const struct option *options; /* the last has no name */
	const char *short_options;
	const char *const *subcommands; /* "NAME ARGUMENTS" each, then NULL */
	const char *const *help;	/* lines, then NULL */
	const char *const *brief;	/* the same for -h: at most a screen */
	const int *single;		/* the options that take only one value, then 0 */
};

extern const struct fsd_command fsd_commands[]; /* the last has no name */
extern const char *const fsd_overview[];	/* lines, then NULL */

/* The command or topic of that name, or NULL. */
const struct fsd_command *fsd_command_find(const char *name);

/* The next option of the command argv[0]: its FSD_OPT_NAME or its letter, with the value in `optarg`. Returns -1 after
 * the last option, with the other arguments from `optind` on, and '?' after an error message. */
int fsd_next_option(int argc, char **argv);

/* As fsd_next_option(), with the options of `command`. */
int fsd_command_next_option(const struct fsd_command *command, int argc, char **argv);

/* Cleans the value `text` of an option, as fsd_next_option() does. A path loses the invisible characters around it, in place and
 * with a warning. It keeps them if it exists so, because an earlier release may have created it. */
char *fsd_command_value(int option, char *text);

/* The name of the command's long option `id`, without dashes, or NULL. */
const char *fsd_command_option_name(const struct fsd_command *command, int id);

/* The name of the option that the mistyped `word` probably means, or NULL. Ignores dashes before it and a value. */
const char *fsd_command_similar_option(const struct fsd_command *command, const char *word);

/* Complains that `word` is no command, with a suggestion. Returns FSD_EXIT_USAGE. */
int fsd_command_unknown(const char *word);

/* Complains that the subcommand `word` is missing (NULL), unknown, or has the wrong arguments. Returns
 * FSD_EXIT_USAGE. */
int fsd_subcommand_misused(const char *command_name, const char *word);

/* Prints one line whose second word is the program's version. `commit` is the commit that it was built from. */
void fsd_about_print(const char *commit);

/* ---- values ------------------------------------------------------------------------------------- */

/* The value of an option, parsed and checked against its range.
 *
 * `option` is the option's name without dashes. Each function returns false after one line on stderr
 * that names the option, the value, the accepted forms and the cause. The forms are described in
 * base/parse.h.
 */

struct fsd_size_range {
	uint64_t min_bytes, max_bytes;
	bool is_rate;	  /* "/s" may follow */
	bool may_be_zero; /* 0 is accepted besides the range, also as "never" or "off" */
};

struct fsd_duration_range {
	uint64_t bare_unit_ms; /* 1, FSD_SECOND_MS, FSD_MINUTE_MS, FSD_HOUR_MS or FSD_DAY_MS */
	uint64_t min_ms, max_ms;
	bool may_be_zero; /* as above */
};

bool fsd_option_size(const char *option, const char *text, const struct fsd_size_range *range,
		     uint64_t *bytes);
bool fsd_option_duration(const char *option, const char *text,
			 const struct fsd_duration_range *range, uint64_t *ms);
/* The value of --timeout, whose bare number means seconds. */
bool fsd_option_timeout(const char *text, uint64_t *ms);

/* Returns 1 for yes, on, true or 1, in either case; 0 for their opposites; else -1, without a line. */
int fsd_option_boolean(const char *text);

#endif
