/* The file of `dqlitefs address --config`, for other commands. [main thread] */
#ifndef FUSEFS_CLI_CMD_ADDRESS_H
#define FUSEFS_CLI_CMD_ADDRESS_H

#include <stddef.h>
#include "address/floating.h"

#define FSD_ADDRESSES_MAX 16

/* Reads the file's addresses, and places them as fsd_address_place() does. Returns their number, or 0 after a line on stderr. */
size_t fsd_addresses_of_file(const char *path, struct fsd_floating out[FSD_ADDRESSES_MAX]);

#endif
