/* The rules of flock(2): who holds a file, who waits, and who is next. The leader has a table for the cluster, and each
 * node has one for the locks that hold within that node.
 *
 * As in Linux, only holders stand in the way of a request. A shared request therefore passes an exclusive one that waits.
 *
 * A request with LOCK_NB that meets a holder is not denied at once, because the holder's unlock or close may have
 * returned while its release is still on the way. The table probes the holder, and denies when that has kept its lock.
 *
 * Pure: no thread, no lock, no clock. Aborts when memory is missing.
 */
#ifndef WALREPL_DELEGATION_FLOCK_TABLE_H
#define WALREPL_DELEGATION_FLOCK_TABLE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

#define WREP_FLOCK_PROBE_MS 1000 /* a holder that does not answer for this long has kept its lock */

/* One lock or request. A node gives each of its requests a new ticket. */
struct wrep_flock_key {
	uint64_t file, node, ticket;
};

enum wrep_flock_standing { WREP_FLOCK_HOLDS, WREP_FLOCK_WAITS, WREP_FLOCK_TRIES };

struct wrep_flock_row {
	struct wrep_flock_key key;
	enum wrep_flock_standing standing;
	bool is_exclusive;
	uint32_t process;  /* for status */
	uint64_t since_ms; /* of the request */
	/* The table's own. */
	bool is_stale;	 /* its node reports again, and has not named it yet */
	uint64_t serial; /* of a try; of a holder, that of the last try for which it was probed */
	TAILQ_ENTRY(wrep_flock_row) link;
};

enum wrep_flock_verdict {
	WREP_FLOCK_GRANTED,
	WREP_FLOCK_DENIED,
	WREP_FLOCK_DROPPED, /* the table does not have this lock or request */
	WREP_FLOCK_PROBED, /* answer with a release, or with wrep_flock_table_kept() and `serial` */
};

struct wrep_flock_file;

/* Begins zeroed, but for `tell`, `ctx` and `is_frozen`. */
struct wrep_flock_table {
	/* Must not call the table. */
	void (*tell)(void *ctx, const struct wrep_flock_row *row, enum wrep_flock_verdict verdict);
	void *ctx;
	bool is_frozen; /* holders may be missing from it, so it grants nothing */
	struct wrep_flock_file *files;
	uint64_t serial;
};

/* Forgets everything, and tells nobody. */
void wrep_flock_table_clear(struct wrep_flock_table *t);

/* A request, which WAITS or TRIES; it may be a repetition. It converts the node's lock with the ticket `replaces`, unless
 * that is 0: that lock ends, and the request gets the first turn. */
void wrep_flock_table_ask(struct wrep_flock_table *t, const struct wrep_flock_row *like,
			  uint64_t replaces);
/* A node says that it HOLDS this lock. A lock that the table does not have is entered if `may_add` and if no other is in
 * the way, and is DROPPED otherwise. */
void wrep_flock_table_claim(struct wrep_flock_table *t, const struct wrep_flock_row *like,
			    bool may_add);
/* Ends a lock or a request. Both ignore a key that is not there. */
void wrep_flock_table_release(struct wrep_flock_table *t, struct wrep_flock_key key);
void wrep_flock_table_kept(struct wrep_flock_table *t, struct wrep_flock_key key, uint64_t serial);

/* The node begins to report all that it has. */
void wrep_flock_table_mark_stale(struct wrep_flock_table *t, uint64_t node);
/* Removes what the node has not reported again, or with `all` everything of that node, which is then DROPPED. */
void wrep_flock_table_drop(struct wrep_flock_table *t, uint64_t node, bool all);

void wrep_flock_table_thaw(struct wrep_flock_table *t);
void wrep_flock_table_tick(struct wrep_flock_table *t, uint64_t now_ms);

void wrep_flock_table_each(const struct wrep_flock_table *t,
			   void (*each)(void *arg, const struct wrep_flock_row *row), void *arg);

#endif
