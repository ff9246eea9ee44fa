/* What the files of this folder share. Other folders do not include it. */
#ifndef WALREPL_APPLY_INSIDE_H
#define WALREPL_APPLY_INSIDE_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>
#include <unistd.h>
#include "base/wrep.h"

struct wrep_applier {
	pthread_t thread;
	bool is_running; /* of the thread that opens and closes the replica */
	_Atomic pid_t tid;
	struct wrep_witness *witness;
	TAILQ_HEAD(, wrep_waiter)
	opens; /* w->lock; those that wait for the leader or the applier */
	_Atomic uint64_t lacks_descriptors_until_ms; /* a work has been put off for that */
	/* A work that lacks space or descriptors holds up an application's call. */
	_Atomic uint64_t stalls_call_until_ms;
	_Atomic uint64_t
		given_up_index;	   /* the last entry whose call has failed for lack of space */
	_Atomic bool verify_waits; /* this node has caught up, except for w->restart.verify_from */

	/* Only the applier's thread uses the rest. */
	/* Databases that nobody has open and that keep their connection, oldest first. */
	STAILQ_HEAD(, wrep_idle_conn) idle_conns;
	unsigned idle_conn_count;
	uint64_t fences_not_before_ms;	/* closing a fence has failed, so none is until then */
	uint64_t fences_await_until_ns; /* closing a fence waits for the writer until then; or 0 */
	bool fences_unsettled;		/* a fence could not be closed yet */
	uint64_t starves_since_ms, relieved_ms; /* see relieve() in applier.c */
	bool records;	      /* a job is queued that moves deferred entries into backlogs */
	uint64_t recorded_ms; /* when the last one did */
};

/* Is this the applier's thread, or the one that cleans up after it? */
static inline bool wrep_is_applier(const struct wrep *w)
{
	return gettid() == w->applier->tid || !w->applier->is_running;
}

#endif
