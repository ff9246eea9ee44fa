/* Parses the options that all members share (base/mode_values.h), for `mount` and `settings`. [main thread] */
#ifndef COMMANDS_CLI_SHARED_OPTIONS_H
#define COMMANDS_CLI_SHARED_OPTIONS_H

#include <jansson.h>

/* Adds one of --mode, --follow-writer, --locks, --xattrs and --election-timeout to `values`. `text` is NULL for a bare --xattrs.
 * False after a complaint. */
bool fsd_shared_option_take(int option, const char *text, json_t *values);

/* Do they name the mode `single`, in either spelling? */
bool fsd_shared_options_are_single(const json_t *values);

/* Replaces --mode by the values that it stands for. `all` overrides the locks, and `single` leaves them open. `config` is the file that was read, or NULL.
 * False after a complaint. */
bool fsd_shared_options_expand(json_t *values, const char *config);

#endif
