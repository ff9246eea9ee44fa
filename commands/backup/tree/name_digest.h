/* A digest of the names in a tree, which tells whether files were created, removed or replaced between two looks. */
#ifndef COMMANDS_BACKUP_TREE_NAME_DIGEST_H
#define COMMANDS_BACKUP_TREE_NAME_DIGEST_H

#include <stdint.h>

/* Returns a digest of each path below `root_fd` and its inode number, except for the side files of databases, which come and
 * go with transactions. Reads no content, and skips what it cannot list. */
uint64_t fsd_name_digest(int root_fd);

#endif
