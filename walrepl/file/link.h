/* Replicated symbolic links. */
#ifndef WALREPL_FILE_LINK_H
#define WALREPL_FILE_LINK_H

#include <time.h>
#include "walrepl.h"

struct wrep_link {
	const char *name;   /* a valid path */
	const char *target; /* at most WREP_LINK_MAX bytes */
	struct timespec mtime;
};

/* Submits the CREATE entry of a link that `as` owns. Returns WREP_PENDING, -EROFS or -errno. `op` ends with -EEXIST if
 * the name is taken; after success op->file is open, as after wrep_create(). */
int wrep_link_create(struct wrep *w, const struct wrep_link *link, const struct wrep_new_file *as,
		     struct wrep_op *op);

#endif
