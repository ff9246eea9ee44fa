/* Reads many directories and small files of a mount from its daemon (daemon/load.h). */
#ifndef COMMANDS_BACKUP_BULK_H
#define COMMANDS_BACKUP_BULK_H

#include <jansson.h>
#include "backup/tree/walk.h"
#include "mount/mountinfo.h"

/* Gets an entry with only its path and attributes. `content` has the bytes of a regular file. With the mode 0, the entry has to
 * be read through the mount. */
typedef int fsd_bulk_fn(void *ctx, const struct fsd_entry *e, const char *content);

struct fsd_bulk {
	const struct fsd_mountinfo *mount;
	int root_fd;   /* its top */
	bool is_brief; /* no content is wanted */
	fsd_bulk_fn *each;
	void *ctx;
};

/* Calls `each` for the keys of `paths` in their order, until it returns other than 0. It may delete the key that it gets.
 * Returns the last result, or 0. */
int fsd_bulk_read(const struct fsd_bulk *b, json_t *paths);

#endif
