/* The life of the fcntl locks. include/locks.h has their functions. */
#ifndef WALREPL_FILE_LOCK_CALLS_H
#define WALREPL_FILE_LOCK_CALLS_H

#include "base/wrep.h"

int wrep_locks_new(struct wrep *w); /* 0 or -ENOMEM */
void wrep_locks_free(struct wrep *w);
/* False: the note is not about these locks. [raftlog's thread, with no lock held] */
bool wrep_locks_told(struct wrep *w, uint64_t from, const struct rlog_note *note);

#endif
