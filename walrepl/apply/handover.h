/* The applier's part of a delegation: it opens the write fence after a grant, and closes it before a release. */
#ifndef WALREPL_APPLY_HANDOVER_H
#define WALREPL_APPLY_HANDOVER_H

#include "db/db.h"

/* The claim to file `id` has changed. The file may be gone. No lock held. [any thread] */
void wrep_handover_look(struct wrep *w, uint64_t id);
/* A transaction of this node has been delivered, and what it needs of the applier is queued. [raftlog's thread] */
void wrep_handover_committed(struct wrep *w, uint64_t id);
/* Opens the fence now if the delegation has been granted. No lock held. [applier] */
void wrep_handover_accept(struct wrep_db *db);

#endif
