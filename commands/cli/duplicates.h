/* Warns of options that a command line, or one configuration file, gives several times although only the last value counts.
 * Releases have accepted that, so it is no error. [main thread] */
#ifndef COMMANDS_CLI_DUPLICATES_H
#define COMMANDS_CLI_DUPLICATES_H

#include "cli/command.h"

/* Begins as all zeros. It keeps hashes, because the commands change the values in place. */
struct fsd_duplicates {
	uint64_t hash[FSD_OPT_END];
	bool differs[FSD_OPT_END];
};

/* Notes an option, to find repeated ones. `option` is a result of fsd_next_option() other than -1. `value` may be NULL. */
void fsd_duplicates_note(struct fsd_duplicates *d, int option, const char *value);

/* Prints a line for each option that has lost a value, and clears `d`. It prints no value, which could be a secret. */
void fsd_duplicates_warn(struct fsd_duplicates *d, const struct fsd_command *command);

#endif
