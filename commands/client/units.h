/* What a machine's files tell of the systemd units of a mount point, so that a message can name the exact command.
 *
 * Each `path` is an absolute, resolved mount point. Nothing here prints, changes anything, or asks systemd. [main thread]
 */
#ifndef COMMANDS_CLIENT_UNITS_H
#define COMMANDS_CLIENT_UNITS_H

#include <jansson.h>
#include "base/instance.h"

/* The record of `setup` (setup/base/job.h) as a new object. NULL if there is none, or the caller is not root. */
json_t *fsd_units_record(const char *path);

/* Does `setup` manage this mount point? False also if the caller is not root. */
bool fsd_units_is_set_up(const char *path);

/* The results below are new strings, which the caller frees. */

/* "dqlitefs-run@var-lib-app" for `kind` "dqlitefs-run", as a word for a shell. NULL unless that unit is enabled. */
char *fsd_units_enabled(const char *kind, const char *path);

/* "systemctl start dqlitefs@var-lib-app". NULL unless that unit is enabled, or ran the node last time. `verb` stands for "start". */
char *fsd_units_command(const char *verb, const char *path);
/* As fsd_units_command() with "start"; or else the command that starts the node as it was started last. NULL if that is not
 * known, or the caller is not root. */
char *fsd_units_start_command(const char *path);

/* A sentence with the remedy, if this machine no longer has the address at which `setup` let its node listen. NULL if it has,
 * or the caller is not root. */
char *fsd_units_lost_address(const char *path);

/* A sentence that tells how to finish an interrupted `setup` or `setup --undo`. NULL if there is none, or the caller is not root. */
char *fsd_units_unfinished_setup(const char *path);

#endif
