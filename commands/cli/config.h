/* Options from a file, as `mount --config FILE` reads them:
 *
 *   # a line for each option, by its name without dashes
 *   data   = /srv/dqlitefs
 *   listen = 10.0.0.1:7000
 *   match  = *.data            ; again where the option may be repeated
 *   match  = "a #1.data"       # in quotes: as it stands
 *   insecure                   # without a value; or with yes or no
 *   OPTIONS=--log-size 1G      # words of a command line, as in the service's file of earlier releases
 *
 * A comment starts with # or ; at the start of a line or after a blank. base/text.h lists the accepted encodings.
 */
#ifndef COMMANDS_CLI_CONFIG_H
#define COMMANDS_CLI_CONFIG_H

#include "cli/command.h"

struct fsd_config {
	const struct fsd_command *command; /* each of its options is a key, the short ones too */
	/* Takes one option. `value` lasts as long as the process. Returns false after an error message. */
	bool (*take)(void *arg, int option, char *value);
	void *arg;
	/* If not NULL, it gets the path of the file that is read, or NULL if an optional one is missing. */
	const char **path;
};

/* Passes the file's options to `config->take`, in their order. A minus before `path` means that the file may be missing. False
 * after an error message, which names the line. */
bool fsd_config_read(const struct fsd_config *config, const char *path);

#endif
