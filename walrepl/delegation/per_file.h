/* What this node does with one file, under the lock of the delegations. See the functions of the same names in claims.h,
 * and delegation.h for the threads. */
#ifndef WALREPL_DELEGATION_PER_FILE_H
#define WALREPL_DELEGATION_PER_FILE_H

#include "base/wrep.h"
#include "delegation/claims.h"

void wrep_delegation_use(struct wrep *w, uint64_t id, unsigned use);
void wrep_delegation_unuse(struct wrep *w, uint64_t id);
bool wrep_delegation_open_waits(const struct wrep *w, uint64_t id);
void wrep_delegation_opened(struct wrep *w, uint64_t id, unsigned use, bool is_first);
void wrep_delegation_closing(struct wrep *w, uint64_t id);
void wrep_delegation_closed(struct wrep *w, uint64_t id);
/* Its CREATE has been delivered. `is_own`: an application here waits for it. */
void wrep_delegation_created(struct wrep *w, uint64_t id, bool is_own);
void wrep_delegation_wish(struct wrep *w, uint64_t id, enum wrep_wish wish);
bool wrep_delegation_committed(struct wrep *w, uint64_t id);
void wrep_delegation_doubt(struct wrep *w, uint64_t id, bool begins);
enum wrep_claim_state wrep_delegation_state(const struct wrep *w, uint64_t id);
/* Where this node does not know them: all members that it is connected to. */
unsigned wrep_delegation_readers_of(const struct wrep *w, uint64_t id,
				    uint64_t out[RLOG_MEMBERS_MAX]);
struct wrep_claim_step wrep_delegation_step(struct wrep *w, uint64_t id, bool is_writing);
void wrep_delegation_blocked(struct wrep *w, uint64_t id);
void wrep_delegation_release(struct wrep *w, uint64_t id);

#endif
