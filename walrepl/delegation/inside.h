/* The state of the delegations and its lock, as delegation.c and per_file.c share them. Nothing else includes this. */
#ifndef WALREPL_DELEGATION_INSIDE_H
#define WALREPL_DELEGATION_INSIDE_H

#include "base/wrep.h"
#include "delegation/claims.h"
#include "delegation/flock_claims.h"
#include "delegation/flock_leader.h"
#include "delegation/table.h"

struct wrep_delegations {
	_Atomic bool delegates;
	_Atomic int standing;	   /* enum wrep_writers */
	_Atomic uint64_t awaited;  /* as in `claims` */
	_Atomic uint64_t grants;   /* as in `claims` */
	_Atomic bool is_contested; /* `claims` counts some */
	_Atomic bool stands_by, is_blind;
	unsigned timeout_ms;

	pthread_mutex_t lock;
	struct rlog_view view GUARDED_BY(lock);
	uint64_t leaderless_ms GUARDED_BY(lock); /* since when no leader is known; 0: one is */
	uint64_t former_leader GUARDED_BY(lock);
	/* What raftlog has delivered. A snapshot's index, which reports may name, can be that of a barrier, and w->delivered
	 * never reaches that on the other nodes. */
	uint64_t log_delivered GUARDED_BY(lock);
	bool is_invited GUARDED_BY(lock); /* the last leader that answered lets others write */
	/* Since when the leader has delivered `lag_index` and this node has not; 0: it does not lag. */
	uint64_t lag_index GUARDED_BY(lock), lag_since_ms GUARDED_BY(lock);
	/* The end of the Raft log on this node's disk, and when that last moved or covered all that is committed. */
	uint64_t stored_index GUARDED_BY(lock), stored_ms GUARDED_BY(lock);
	bool has_peers GUARDED_BY(lock);
	struct wrep_session session GUARDED_BY(lock);
	struct wrep_claims claims GUARDED_BY(lock);
	struct wrep_flock_claims flocks GUARDED_BY(lock);
	/* The leader's, while sessions.term is not 0. */
	struct wrep_sessions sessions GUARDED_BY(lock);
	struct wrep_table table GUARDED_BY(lock);
	struct wrep_flock_leader flock_leader GUARDED_BY(lock);
	uint64_t ticked_ms GUARDED_BY(lock);
	bool has_lost_holders GUARDED_BY(lock); /* since the last recovery */
};

static inline void refresh(const struct wrep *w, struct wrep_delegations *d) REQUIRES(d->lock)
{
	const uint64_t delivered = w->delivered, delivering = w->delivering;

	d->claims.now_ms = d->table.now_ms = rlog_clock_ms();
	d->claims.delivered = delivered > d->log_delivered ? delivered : d->log_delivered;
	d->claims.delivering = delivering > delivered ? delivering : delivered;
	d->table.delivered = d->sessions.delivered = d->claims.delivering;
}

static inline void enter(const struct wrep *w, struct wrep_delegations *d) ACQUIRES(d->lock)
{
	pthread_mutex_lock(&d->lock);
	refresh(w, d);
}

static inline void leave(const struct wrep *w, struct wrep_delegations *d) RELEASES(d->lock)
{
	const struct wrep_host *host = &w->config.host;
	const bool is_contested = d->claims.contested;
	const bool is_news = is_contested != d->is_contested;

	d->awaited = d->claims.awaited;
	d->is_contested = is_contested;
	pthread_mutex_unlock(&d->lock);
	if (is_news && d->delegates && host->contested)
		host->contested(w->config.host_ctx);
}

#endif
