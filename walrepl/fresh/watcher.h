/* Runs the rules of watches.h: this node's changes recall what other nodes watch, and its own watches follow their recalls.
 * watched.h declares the functions that the host calls.
 *
 * A recall is a confirmation (gate.h) that comes before its change. So a watcher that does not answer is left out only once
 * it is stale, and a stale node gives all its watches up.
 */
#ifndef WALREPL_FRESH_WATCHER_H
#define WALREPL_FRESH_WATCHER_H

#include "base/wrep.h"
#include "fresh/confirmations.h"
#include "record/entry.h"

/* As rlog_submit(), once no other node watches what the entry changes. Entries about one directory keep their order. If that
 * cannot be had within the commit timeout, the request is refused. Its `done` has to call wrep_watcher_failed() first. No lock
 * held. */
void wrep_watcher_submit(struct wrep *w, struct rlog_request *req);
void wrep_watcher_failed(struct wrep *w, const struct rlog_request *req, enum rlog_outcome outcome);
/* Updates the watches for the entry `e` of `buf`, before it is carried out. `req`: its request, or NULL. [raftlog's thread] */
void wrep_watcher_delivering(struct wrep *w, const struct rlog_buf *buf, const struct wrep_entry *e,
			     const struct rlog_request *req);

/* ---- for fresh.c; no lock held ---- */

int wrep_watcher_new(struct wrep *w); /* 0 or -ENOMEM */
void wrep_watcher_free(struct wrep *w);
void wrep_watcher_tick(struct wrep *w);
void wrep_watcher_greet(struct wrep *w, uint64_t node);
/* Processes a note about watches or moves, or a greeting. `note` is decoded from `bytes`. */
void wrep_watcher_told(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note,
		       const struct rlog_note *bytes);

#endif
