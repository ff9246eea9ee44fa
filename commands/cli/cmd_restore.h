/* The options by which `restore` and `log` name an archive and a part of it. False comes after an error message. */
#ifndef COMMANDS_CLI_CMD_RESTORE_H
#define COMMANDS_CLI_CMD_RESTORE_H

#include "backup/backup.h"

/* Takes --line, --only, --list or --fetch, and ignores any other option. */
bool fsd_request_take(struct fsd_restore_request *request, int option, const char *value);
/* Has it both --list and --fetch, or neither? */
bool fsd_request_is_whole(const struct fsd_restore_request *request);

#endif
