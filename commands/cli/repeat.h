/* A bare `dqlitefs mount MOUNTPOINT` repeats that mount point's last mount, and options on the command line add to it.
 *
 * The mount point remembers the data directory (daemon/data_disk.h), and the data directory remembers the command line
 * (daemon/last_mount.h). This file decides which options are repeated. A configuration file is read again, so that a change to
 * it counts. `option` is a value of fsd_next_option(). [main thread]
 */
#ifndef COMMANDS_CLI_REPEAT_H
#define COMMANDS_CLI_REPEAT_H

#include "daemon/start.h"

/* Is the option left out of a repeated mount, also where a configuration file has it? */
bool fsd_repeat_omits(int option);

/* Notes an option of the command line in `options`, if a bare `mount` is to repeat it. A flag ignores `value`. Not for
 * --config. */
void fsd_repeat_record(struct fsd_options *options, int option, const char *value);

/* Notes the configuration file: the one that was read, or "-/PATH" if an optional one was missing. */
void fsd_repeat_record_config(struct fsd_options *options, const char *path);

/* Has the last mount at the mount point recorded options that can stand in for the configuration file `unusable`? Not if they
 * name that file, or only one that was missing. `unusable` is NULL without a file. */
bool fsd_repeat_has_options(const char *mountpoint, const char *unusable);

/* Sets `*argv` to the command line of the last mount at `options->mountpoint`, for the life of the process, and prints it.
 * Mount flags in `options` replace the recorded ones.
 * Restores that mount's working directory and DQLITEFS_REVOKED, and makes the mount point absolute. Returns the number of
 * words, with "mount" as the first; 0 if there is nothing to repeat; -1 after an error message. */
int fsd_repeat_recall(struct fsd_options *options, char ***argv);

/* Takes a value of --forget, which fsd_repeat_complete() obeys. False after an error message. */
bool fsd_repeat_forget(const char *names);

/* As fsd_repeat_recall(), for a command line with options, which `options` holds. `*argv` gets the node's recorded options
 * that this command line neither replaces nor forgets. */
int fsd_repeat_complete(struct fsd_options *options, char ***argv);

#endif
