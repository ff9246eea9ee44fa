/* The writer's side of fresh reads: the answer to a committed change waits until the other nodes show the change.
 *
 * Only the answer waits. The change is installed as always, so to the rest of this node the application merely looks
 * slow: it still holds SQLite's locks. A gate changes the result only when the node stops: then the outcome is unknown.
 */
#ifndef WALREPL_FRESH_GATE_H
#define WALREPL_FRESH_GATE_H

#include "db/db.h"
#include "fresh/confirmations.h"
#include "guarded.h"
#include "record/entry.h"

struct wrep_fresh;

/* Asks the database's readers to confirm its next version, whose transaction is being submitted.
 * True: there are readers, so the entry is urgent. */
bool wrep_gate_announce(struct wrep_db *db) REQUIRES(db->lock);

/* Delays the answer to `op`, whose commit has led to db->state.version, until the readers confirm that. Returns the op
 * to end in its place, which has the same fields; or `op` itself if that is NULL, or no reader is to be waited for. */
struct wrep_op *wrep_gate_commit(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* As wrep_gate_commit(), when a database has become a regular file. Any kernel may have kept its name, so all nodes confirm. */
struct wrep_op *wrep_gate_regular(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

/* Delays the answer to the name entry `e` at `index`, which is about to be carried out. `db`: the file that it names, or NULL.
 * `op`: where the op of an application of this node is stored, or NULL if the entry is another node's or about content.
 *
 * The kernels of other nodes keep the names of databases and directories, and use them without asking. So a change to one of
 * these waits for all members. No database's lock held. [raftlog's thread] */
void wrep_gate_names(struct wrep *w, const struct wrep_entry *e, uint64_t index, struct wrep_db *db,
		     struct wrep_op **op);

/* Asks the readers to confirm a recall (watcher.h). Returns the op to end in the place of `op`, which gets -ETIMEDOUT if the wait is
 * abandoned. No lock held. */
struct wrep_op *wrep_gate_recall(struct wrep *w, const struct wrep_notice *notice,
				 struct wrep_op *op);

/* ---- for fresh.c; no lock held ---- */

int wrep_gates_start(struct wrep_fresh *f); /* 0 or -ENOMEM */
void wrep_gates_stop(struct wrep_fresh *f); /* the answers that still wait become -EIO */
void wrep_gates_viewed(struct wrep_fresh *f, const struct rlog_view *view);
void wrep_gates_heard(struct wrep_fresh *f, uint64_t from, const struct wrep_fresh_note *note);
void wrep_gates_tick(struct wrep_fresh *f, const struct rlog_contact *members, unsigned count);

#endif
