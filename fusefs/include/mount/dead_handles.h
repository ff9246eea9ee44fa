/* Single handles that can never work again, on files whose other handles are sound: how to recognize their holders.
 *
 * /proc does not show which handle is behind a descriptor. So a process counts only if it has the file open in the handle's
 * access mode, and either is the handle's known user, or no sound handle has that mode. In doubt nobody is named.
 * A description is JSON, and also holds in another PID namespace. [any thread, holding no lock]
 */
#ifndef FUSEFS_MOUNT_DEAD_HANDLES_H
#define FUSEFS_MOUNT_DEAD_HANDLES_H

#include <jansson.h>
#include "base/open_files.h"

struct fsd_dead_handle {
	struct fsd_open_file file;
	pid_t user; /* has taken its lock, or has written through it; 0: not known */
	/* When the file had no sound handle with this access mode, by fsd_ticks_now(). 0: it has one, or has been opened so
	 * since the previous description. */
	uint64_t alone_ticks;
};

/* The present time, on the clock of `started_ticks` in struct fsd_process. */
uint64_t fsd_ticks_now(void);

/* Describes a dead handle as a new JSON object. NULL: out of memory. */
json_t *fsd_dead_handle_json(const struct fsd_dead_handle *handle);
/* Is `file`, a descriptor of `process`, the described handle? */
bool fsd_dead_handle_is(const json_t *handle, const struct fsd_process *process,
			const struct fsd_open_file *file);
/* Removes the handles that `process` holds from an array of descriptions, which may be NULL. True: there was one. */
bool fsd_dead_handles_take(json_t *handles, const struct fsd_process *process);
/* Makes the descriptions in the array that are no newer than `ticks` match only their known user. A
 * descriptor that was seen then may be a sound one that they do not know. */
void fsd_dead_handles_doubt(json_t *handles, uint64_t ticks);

#endif
