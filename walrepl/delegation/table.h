/* The leader's table of write delegations: which node holds each file, which nodes wait for it, and which have it open.
 *
 * The table is not in the Raft log. A new leader rebuilds it from the reports of the members (session.h). Two nodes that
 * both believe that they hold a file cannot damage it, because every COMMIT names the version that it was built on.
 *
 * A recall makes the delegation a short lease. The holder releases it, or renews it because an application is writing.
 * The leader revokes it after wrep_table_patience_ms() without either, whatever the cause is. A former holder's late
 * commit enters the log before the next grant or never, so it cannot fail the next holder's transaction.
 *
 * Pure: reports go in, verdicts go out. No thread, no lock, no clock. Members are slots of `sessions`.
 */
#ifndef WALREPL_DELEGATION_TABLE_H
#define WALREPL_DELEGATION_TABLE_H

#include <sys/queue.h>
#include "delegation/session.h"

struct wrep_table_entry;

/* Zero it, and set the first three fields. */
struct wrep_table {
	struct wrep_sessions *sessions;
	uint64_t self;	   /* the leader's node ID */
	bool is_exclusive; /* only the leader may hold anything */
	/* The owner keeps these current: the time, and the newest entry that is being delivered here. */
	uint64_t now_ms, delivered;
	uint64_t index; /* no former holder has committed behind this entry */
	struct wrep_table_entry *entries;
	TAILQ_HEAD(, wrep_table_entry)
	created;	  /* those that wait for their creator, oldest first */
	uint64_t recalls; /* so far */
	/* The entries whose holder has not answered a recall, the oldest first. */
	TAILQ_HEAD(, wrep_table_entry) recalled;
};

/* How long a recalled holder may stay silent. With the wait for its confirmation of the next
 * commit, it is below three timeouts. */
static inline unsigned wrep_table_patience_ms(const struct wrep_table *t)
{
	return t->sessions->timeout_ms * 5 / 4;
}

void wrep_table_init(struct wrep_table *t);
void wrep_table_clear(struct wrep_table *t);

/* Processes a WREP_MSG_REPORT of the member in `slot`. */
void wrep_table_report(struct wrep_table *t, unsigned slot, const struct wrep_message *m);
/* Notes the delivered CREATE of file `id`. Its creator holds it without a grant, so no other node
 * gets it before the creator has reported that, or the timeout of the sessions has passed. */
void wrep_table_created(struct wrep_table *t, uint64_t id);
/* May a commit of member `node` to file `id`, or a part of one, enter the Raft log? 0: no other member holds the file.
 * -EROFS: one does, whose transaction it could fail. -EAGAIN: the holder seems idle, and is recalled first. */
int wrep_table_admit(struct wrep_table *t, uint64_t node, uint64_t id);
/* Notes that an admitted commit to file `id` has become entry `index`, which each later holder applies first. */
void wrep_table_appended(struct wrep_table *t, uint64_t id, uint64_t index);
/* Forgets all that these members, a mask of slots, hold and want. Call wrep_table_review() afterwards. */
void wrep_table_forget(struct wrep_table *t, uint32_t slots);
/* Decides about all files. Call it when the sessions may have finished their recovery. */
void wrep_table_review(struct wrep_table *t);
/* Revokes the overdue recalls, and returns the slots of their holders. `last_index`: the end of the Raft log. */
uint32_t wrep_table_tick(struct wrep_table *t, uint64_t last_index);
/* Restarts the time of all recalls, because the leader itself has not run for a while. */
void wrep_table_excuse(struct wrep_table *t);

/* Node IDs: the holder of file `id`, or 0. Stores those that wait for it, and their number. */
uint64_t wrep_table_holder(const struct wrep_table *t, uint64_t id,
			   uint64_t waiting[RLOG_MEMBERS_MAX], unsigned *count);
/* Does each holder know of the member in `slot`, where that reads its database? An open that still waits does not count. */
bool wrep_table_knows_reader(const struct wrep_table *t, unsigned slot);
/* How many nodes have the database open. */
unsigned wrep_table_open_nodes(const struct wrep_table *t, uint64_t id);

#endif
