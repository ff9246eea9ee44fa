/* The regular files and links that existed at the moment of a backup's databases, and that a row may therefore name.
 *
 * A backup reads them later. The inventory shows which of them it did not get as they were. It errs only to the safe side: a
 * change shortly before the moment can count too.
 *
 * An inventory is a JSON object. Its keys are paths, as bytes, and its values are private. The caller deletes the files that it
 * has dealt with.
 */
#ifndef COMMANDS_BACKUP_INVENTORY_H
#define COMMANDS_BACKUP_INVENTORY_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

/* Adds a file that a walk has met before the moment. 0 or -ENOMEM. */
int fsd_inventory_add(json_t *inventory, const char *path, const struct stat *st);

/* Adds the files that the walk may have missed. `walked` is the Raft log index from before the walk, and `moment` that of the
 * databases. `data` is the data directory of the mount `root_fd`. Returns 0; -ENOENT if the Raft log no longer has those
 * entries; or another -errno. Prints nothing. */
int fsd_inventory_complete(json_t *inventory, const char *data, int root_fd, uint64_t walked,
			   uint64_t moment);

/* Does the inventory have this path, with the file and the content that `st` describes? */
bool fsd_inventory_matches(const json_t *inventory, const char *path, const struct stat *st);

#endif
