/* Keeps the times of a directory while the daemon makes or removes its own side files in it.
 *
 * tar fails if a directory changes while it is read. The modification time is set back on the disk. The change time cannot be,
 * so the earlier one is reported until the directory changes again.
 */
#ifndef WALREPL_DB_DIR_TIMES_H
#define WALREPL_DB_DIR_TIMES_H

#include <sys/stat.h>
#include "base/wrep.h"

/* w->lock guards it. */
struct wrep_dir_times {
	unsigned sequence; /* odd while the times are frozen */
	struct {
		struct timespec mtime, ctime;
	} shown, actual; /* `shown` is reported while the backing directory has `actual` */
};

/* Call these two before and after a brief change to the directory that holds `path`, so that applications go on seeing its
 * earlier times. They take w->lock. [applier] */
void wrep_dir_times_freeze(struct wrep *w, const char *path);
void wrep_dir_times_thaw(struct wrep *w, const char *path);

#endif
