/* The applier's part of a delegation: it opens the write fence after a grant, and closes it before a release. */
#ifndef WALREPL_APPLY_HANDOVER_H
#define WALREPL_APPLY_HANDOVER_H

#include "db/db.h"

/* Has the applier act on a change of the claim to file `id`, which may be gone. No lock held. [any thread] */
void wrep_handover_look(struct wrep *w, uint64_t id);
/* Queues a step of the handover behind this node's delivered commit to file `id`, if one is due. [raftlog's thread] */
void wrep_handover_committed(struct wrep *w, uint64_t id);
/* Opens the fence now if the delegation has been granted. No lock held. [applier] */
void wrep_handover_accept(struct wrep_db *db);

#endif
