/* The witness: the thread that renews this node's recalled delegations and its flocks, for as long as it may keep them.
 *
 * A recalled delegation stays only while the witness renews it (delegation/table.h). It does so if the disk answers and an
 * application is writing the file. A flock stays only while the disk answers (lock/protocol.h).
 *
 * The applier cannot do this, because a long work would cost an open transaction its delegation. The Raft loop cannot,
 * because both questions may block. A witness that blocks renews nothing, which is the intended answer.
 */
#ifndef WALREPL_APPLY_WITNESS_H
#define WALREPL_APPLY_WITNESS_H

#include "base/wrep.h"

int wrep_witness_new(struct wrep *w);	/* 0 or -ENOMEM */
int wrep_witness_start(struct wrep *w); /* 0 or -errno */
/* Wakes the thread that renews delegations and flocks, if one of them needs that. No lock held. [raftlog's thread] */
void wrep_witness_tick(struct wrep *w);
/* Notes that the applier begins to write a transaction of `bytes` in one go, or with 0 that it has finished.
 * Meanwhile idle delegations are renewed too, for as long as a slow disk would need. [applier] */
void wrep_witness_applies(struct wrep *w, uint64_t bytes);
/* The first function stops the renewing thread and waits for it; the second frees the stopped witness. Both accept a
 * witness that was never started or made. */
void wrep_witness_stop(struct wrep *w);
void wrep_witness_free(struct wrep *w);

#endif
