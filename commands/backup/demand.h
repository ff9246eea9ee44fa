/* The room that `restore` or `import` will take in a mount, added up before the first write.
 *
 * The files are written one after another. Each needs room for the daemon's copies of it while the file that it replaces still
 * exists. The daemon judges the fullest moment, by the rule that it applies to the writes.
 */
#ifndef COMMANDS_BACKUP_DEMAND_H
#define COMMANDS_BACKUP_DEMAND_H

#include <stdint.h>

/* Zeros at first. All sizes are without holes. */
struct fsd_demand {
	int64_t grown_bytes; /* so far; the caller subtracts each file that goes */

	/* private */
	int64_t peak_bytes;
	uint64_t peak_file_bytes; /* the new file that is being written at the peak */
	int64_t local_peak_bytes; /* during an overwrite, on this node */
	uint64_t inodes;
	bool replaces;
};

/* Adds a new file of `bytes`, or another kind of entry. With `replaces`, it takes the place of an existing one. */
void fsd_demand_add(struct fsd_demand *demand, uint64_t bytes, bool replaces);

/* Adds a database of `bytes` that overwrites one of `previous_bytes` in place. Its `changed_bytes`, and at least its growth, go to the
 * Raft log. Only this node holds a whole copy meanwhile, and that may use the reserve. */
void fsd_demand_add_overwrite(struct fsd_demand *demand, uint64_t bytes, uint64_t previous_bytes,
			      uint64_t changed_bytes);

/* Has the mount `mount_fd`, whose data directory is `data`, enough bytes and inodes? False after an error message. */
bool fsd_demand_fits(const struct fsd_demand *demand, int mount_fd, const char *data);

#endif
