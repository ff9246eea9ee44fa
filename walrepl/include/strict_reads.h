/* Strict reads: a node that is stale (reads.h) makes reads wait. Any thread may call these functions, with no lock of walrepl
 * held. */
#ifndef WALREPL_STRICT_READS_H
#define WALREPL_STRICT_READS_H

#include "walrepl.h"

/* Makes a request wait until this node is fresh. 0 if it is now; -ENOTCONN when it stops; otherwise WREP_AGAIN (requests.h).
 * The request then waits until the node is fresh, or ends with -ETIMEDOUT after the commit timeout. That time begins with
 * the first wait of a stale period, because SQLite and the kernel each repeat a refused call many times. */
int wrep_wait_fresh(struct wrep *w, struct wrep_op *op);
/* The same for F_SETLK, whose caller may hold a mutex. It also ends, with -EAGAIN, as soon as no leader is to be expected. */
int wrep_wait_fresh_to_lock(struct wrep *w, struct wrep_op *op);
/* The same for a lookup, which may hold its directory's lock. It also ends, with -EBUSY, if the node cannot become fresh until
 * the kernel has forgotten a name: that needs such a lock. */
int wrep_wait_fresh_to_look_up(struct wrep *w, struct wrep_op *op);
/* Would those return 0? It begins no wait. */
bool wrep_is_fresh(struct wrep *w);

/* For so long the kernel may answer from its cache, whatever becomes of the daemon. A leader therefore ends the lease of a member
 * whose process has ended only after this time. */
#define WREP_CACHE_MS 150U

/* Is this node fresh, with a read lease that lasts for WREP_CACHE_MS? If so, the node does not give it back any sooner. */
bool wrep_lease_covers_cache(struct wrep *w);
/* Is this node stale, or its disk full? If so, it has given up its watches, by urgent recalls of all their names (watched.h). */
bool wrep_watches_end_if_stale(struct wrep *w);

/* Is a read lock that begins at this byte of the file the first lock of one of SQLite's read transactions? */
bool wrep_lock_begins_read(const struct wrep_file *f, uint64_t start);

/* Is it a database with a rollback journal, or an empty file? A lock on such a file keeps the applier out. */
bool wrep_file_has_rollback_journal(struct wrep_file *f);

/* May a transaction that shares the read lock of its process miss a commit to this file (fresh/pool.h)? Then the kernel must not
 * keep the attributes, and the next two functions apply to each fstat. */
bool wrep_pool_is_in_doubt(struct wrep_file *f);
/* Could the thread begin a transaction without a lock call? */
bool wrep_pool_shares_lock(struct wrep_file *f, pid_t tid);
/* May it do so now? 0; -EAGAIN: the node is stale, so ask again soon; -ETIMEDOUT: callers have waited for `timeout_ms` in this
 * stale period; -EBUSY: the lock keeps a commit out. */
int wrep_pool_admit(struct wrep_file *f, unsigned timeout_ms);

/* Is it a regular file, or an empty one that neither its name nor the flags of this open mark as a database? */
bool wrep_file_may_be_regular(struct wrep_file *f, int flags);

/* As wrep_catch_up_file(), for a request through a handle that is open already, because no writer waits for the readers of a
 * regular file. 0 at once if nobody has the file open here, or if this node is writing it. */
int wrep_catch_up_open_file(struct wrep_file *f, struct wrep_op *op);

/* As rlog_remove(), but the member's read lease ends first, because no writer waits for a removed node. That takes up to an
 * election timeout if the member does not answer. -EAGAIN also if the lease outlasts `timeout_ms`. [not raftlog's thread] */
int wrep_remove_member(struct wrep *w, uint64_t id, unsigned timeout_ms, struct rlog_quorum *left);

#endif
