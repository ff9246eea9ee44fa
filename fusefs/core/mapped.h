/* Commits shared mappings.
 *
 * What a program has stored into shared mappings is committed before its lock across the cluster ends, and before a rename
 * publishes the file. */
#ifndef FUSEFS_CORE_MAPPED_H
#define FUSEFS_CORE_MAPPED_H

#include "core/pending.h"

/* Commits the dirty pages of the regular file of pend->handle, and of every regular file that `process` has mapped shared
 * (0: the process is not known). Then calls `next`, with 0 or -errno, on any thread. `pend` must stay alive until then.
 * [request threads; waits for nothing] */
void fsd_mapped_commit(struct fsd_pend *pend, pid_t process,
		       void (*next)(struct fsd_pend *pend, int result));

/* Has the kernel write back the dirty pages of the files that `rename` moves, also of those below a directory. The rename then
 * commits them like any other write. Calls `next` as above; with -EIO if stores into such a file were lost, now or earlier. */
void fsd_mapped_write_back(struct fsd_pend *rename,
			   void (*next)(struct fsd_pend *pend, int result));

/* Waits for the work that unlocks and renames have begun; later ones fail. The session must still answer
 * requests. [main thread] */
void fsd_mapped_stop(void);

#endif
