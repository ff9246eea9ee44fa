/* What the files of this folder share. Other folders do not include it. */
#ifndef WALREPL_FRESH_INSIDE_H
#define WALREPL_FRESH_INSIDE_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>
#include "base/wrep.h"
#include "fresh/confirmations.h"
#include "guarded.h"

struct wrep_arrival;
struct wrep_confirmations;
struct wrep_gate;
struct wrep_stale;
struct wrep_in_doubt;
struct wrep_watcher;

struct wrep_fresh {
	struct wrep *w;
	unsigned election_ms;
	uint64_t started_ms;
	struct wrep_stale *stale;
	struct wrep_in_doubt *in_doubt;
	struct wrep_watcher *watcher;
	/* The node is stale, and may have missed a recall. Ends all watches, and begins none until it is fresh. True: the kernel has
	 * forgotten what they covered. [raftlog's thread, no lock held] */
	bool (*give_up_watches)(struct wrep *w);
	_Atomic bool has_peers;
	_Atomic bool
		follows; /* another node leads; a node that joins knows that before it knows the members */
	/* The last entry of another node that has changed a name or an attribute. */
	_Atomic uint64_t foreign_names;
	/* The last entry of another node that has removed or replaced a database that is open here. */
	_Atomic uint64_t open_removed;
	/* The last entry that was delivered when the applier last saw this node stale (pool.c). */
	_Atomic uint64_t missed_entry;
	/* How often this node may have missed announcements, and how many of these gaps are closed (moves.h). */
	_Atomic uint64_t gaps, closed_gaps;

	pthread_mutex_t lock; /* taken after a database's, and before that of stale.c */
	/* gate.c */
	struct wrep_confirmations *confirmations
		GUARDED_BY(lock); /* NULL once the node has stopped */
	SLIST_HEAD(, wrep_gate) released GUARDED_BY(lock);
	uint64_t leader GUARDED_BY(lock), term GUARDED_BY(lock);
	uint64_t viewed_ms GUARDED_BY(lock); /* when one of the two last changed */
	/* arrival.c: those that wait for the applier */
	LIST_HEAD(, wrep_arrival) arrivals GUARDED_BY(lock);
	/* in_use.c */
	LIST_HEAD(, wrep_use_query) use_queries GUARDED_BY(lock);
	/* moves.c */
	LIST_HEAD(, wrep_pending_move) moves GUARDED_BY(lock);

	/* Only raftlog's thread uses these. */
	struct rlog_sync nudge;
	bool nudges;
	unsigned greeted_count; /* members that were told whether to wait for this node */
	uint64_t greeted[RLOG_MEMBERS_MAX], greeted_ms;

	bool has_barred; /* the applier's: a database may be barred */
	/* veil.c; only the applier changes them */
	_Atomic bool is_unveiled; /* applications may begin to read without asking the daemon */
	_Atomic bool drains;	  /* set by any thread: see wrep_carry_drain() */
	bool has_veils;
	uint64_t veils_due_ms;
	_Atomic uint64_t veiled_gaps; /* `gaps` when the veils were last seen to without a lease */

	_Atomic uint64_t waking_steps; /* see wrep_dormant_steps() */

	_Atomic unsigned request_arrivals; /* those that applications wait for */
	_Atomic unsigned name_questions;   /* that this node has yet to answer */
};

/* Are commits of other nodes to wait for this one, and its lookups to catch up? */
static inline bool wrep_fresh_is_wanted(const struct wrep_fresh *f)
{
	return !f->w->config.eventual_reads;
}

/* Does this node need a read lease to be fresh, and a waiver to stop waiting for another one? */
static inline bool wrep_fresh_has_leases(const struct wrep_fresh *f)
{
	return atomic_load(&f->has_peers);
}

/* For how long applications may go on reading, unless something happens. 0: the veils are due. [any thread, no lock held] */
unsigned wrep_readable_ms(struct wrep *w);

/* Must the leader not yet hear that this node has no lease? See veil.h. Each new lease counts as a gap. No lock held. */
static inline bool wrep_veils_are_owed(struct wrep *w)
{
	const struct wrep_fresh *f = w->fresh;

	if (!w->config.strict_reads || !wrep_fresh_has_leases(f))
		return false;
	return w->config.cluster_locks ? f->veiled_gaps != f->gaps && w->up->has_readers(w, 0)
				       : f->is_unveiled;
}

/* Has the kernel yet to learn that a name has changed? */
static inline bool wrep_fresh_expires_names(const struct wrep *w)
{
	return w->config.host.expires_names && w->config.host.expires_names(w->config.host_ctx);
}

static inline void wrep_fresh_post(struct wrep *w, uint64_t node,
				   const struct wrep_fresh_note *note)
{
	struct rlog_note bytes;

	wrep_fresh_note_encode(note, &bytes);
	rlog_post(w->log, node, &bytes);
}

#endif
