/* What the files of this folder share. Other folders do not include it. */
#ifndef WALREPL_REPAIR_INSIDE_H
#define WALREPL_REPAIR_INSIDE_H

#include <pthread.h>
#include <stdatomic.h>
#include "base/wrep.h"

struct wrep_repair {
	struct wrep_scrub *scrub;
	/* A damaged page that was found under its database's lock, and is not reported yet. An id of 0: none. */
	_Atomic uint64_t noted_id;
	_Atomic uint32_t noted_page;
	_Atomic bool looks;  /* a job is queued that asks the leader for the databases */
	uint64_t watched_ms; /* when the names of open files were last checked [snapshotter] */
	pthread_t mender;
	bool has_mender;
	_Atomic uint64_t urgent_id; /* the file that the mender takes next, or 0 */
	_Atomic bool
		reader_asks; /* one at a time, or the members would have no connection left for the mender */
	_Atomic int step_result; /* of the mender's job on the applier, or WREP_PENDING */

	pthread_mutex_t lock;		 /* before the phase's */
	bool step_runs GUARDED_BY(lock); /* so the mender must wait for its result */
	int fetch_fd
		GUARDED_BY(lock); /* the connection of a snapshot transfer to this node, or -1 */
	/* Snapshot transfers to peers. */
	struct wrep_page_server *page_servers GUARDED_BY(lock);
	unsigned page_server_count GUARDED_BY(lock);
	struct rlog_allowance broken_lines GUARDED_BY(lock); /* about those that broke off */
	pthread_cond_t peers_gone;			     /* one has ended */
	uint64_t spot_id GUARDED_BY(lock); /* the file of the last damaged page, or 0 */
	uint32_t spot_page GUARDED_BY(lock);
	bool has_new_damage GUARDED_BY(lock);
	pthread_cond_t wake_mender;
};

#endif
