/* The directories and databases that may be losing their names.
 *
 * Calls use these names without catching up, so that SQLite needs no round trip. But a program may have learned of a change
 * from a faster node, and would then destroy the file under its new name. So the writer *announces* such a *move* to all
 * members before it submits it, as a recall (watcher.h). Calls by that one name catch up until the move is forgotten here:
 *
 *	the recall              the writer answers ASK_MOVE           this node has applied that
 *	──────────→ ANNOUNCED ─────────────────────────────→ ENDED ─────────────────────────────→ forgotten
 *	                        with the last entry it has             entry, and expired its names
 *
 * Writers announce nothing to a node without a read lease. So with each new lease this node may have missed announcements. That
 * state is a *gap*: any name may be moving, so every call by name catches up first. The gap ends when every member has answered
 * a WATCH message of this node, and this node has caught up (watches.h). A member answers only after the changes that it had
 * begun have ended, so no missed move is left. A change of this node whose outcome is unknown (in_doubt.h) begins a gap too.
 *
 * The move of an unreachable writer may still be committed. It becomes a gap once the writer is removed, or its process has
 * ended and a move of that ID is applied. A move that is delivered without an announcement begins as ENDED.
 *
 * Any thread may call these functions. They take the folder's lock.
 */
#ifndef WALREPL_FRESH_MOVES_H
#define WALREPL_FRESH_MOVES_H

#include "base/wrep.h"

/* Note an announced or delivered move of directory or database `id`. `number`: of the node's change. Abort without memory. */
void wrep_moves_announced(struct wrep *w, uint64_t id, uint64_t node, uint64_t number);
void wrep_moves_delivered(struct wrep *w, uint64_t id, uint64_t index);
/* Notes that the node's changes up to `number` have failed, or are entries up to `index`. */
void wrep_moves_ended(struct wrep *w, uint64_t node, uint64_t number, uint64_t index);

/* Asks about the announced moves, and forgets those that have ended by the entry `applied`. */
void wrep_moves_tick(struct wrep *w, uint64_t applied);
void wrep_moves_free(struct wrep *w);

/* May a request have come to the file by a name that it has lost on other nodes? No database's lock held. */
bool wrep_moves_concern(struct wrep_file *f);

#endif
