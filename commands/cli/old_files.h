/* The daemon's calls for the files that a mount point has before the mount, made from the parts of `setup` and `import`. */
#ifndef COMMANDS_CLI_OLD_FILES_H
#define COMMANDS_CLI_OLD_FILES_H

#include "daemon/bare_calls.h"

extern const struct fsd_bare_calls fsd_old_files_calls;

#endif
