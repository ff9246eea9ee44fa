/* The child of `dqlitefs run` that stands in for a workload, so that `run` treats that like a command and never waits for a manager.
 *
 * A proxy takes the workload's lock, holds the workload, and stops any instance that it finds. A sweep ends there. Otherwise the
 * proxy starts the workload, and lives until that ends by itself, or until SIGTERM, which it also gets when `run` is killed.
 * It stops the workload before it exits. An operator's stop or restart does not end it, nor does the failure of a
 * part: parts.h.
 */
#ifndef COMMANDS_SUPERVISE_RUN_PROXY_H
#define COMMANDS_SUPERVISE_RUN_PROXY_H

#include <stdatomic.h>
#include "supervise/base/kind.h"
#include "supervise/run/health.h"
#include "supervise/run/parts.h"
#include "supervise/run/process.h"

enum fsd_proxy_state {
	FSD_PROXY_STARTING,
	FSD_PROXY_UP,
	FSD_PROXY_PAUSED, /* an operator has stopped the workload */
};

/* Memory that `run` shares with its proxies. They write it, and send SIGCHLD after a change. */
struct fsd_proxy_board {
	_Atomic enum fsd_proxy_state state;
	_Atomic bool may_run;	    /* no look has shown the workload gone */
	_Atomic uint64_t instance;  /* as in struct fsd_instance_state */
	_Atomic bool is_partly_new; /* no order for the whole workload has made that instance */
	_Atomic bool was_restarted; /* nor has an order for one part */
	struct fsd_parts_board parts;
	bool is_overdue;		/* the last proxy exited because the start timed out */
	bool stop_has_timed_out;	/* the last proxy's stop ended in a kill */
	bool has_complained;		/* of a sweep that failed */
	char cause[FSD_APP_CAUSE_SIZE]; /* why the last proxy exited */

	/* `run` writes these: */
	_Atomic bool crashes;	      /* the stop begins with a kill */
	_Atomic bool stop_is_planned; /* the instance has not failed */
	_Atomic uint64_t
		progress_ms; /* when the current start or stop began, or last made progress */
	uint64_t activity;   /* of the mount, as last observed */
	bool is_extended;    /* the current start */
};

/* A new board, which lasts as long as the process. NULL: out of memory. */
struct fsd_proxy_board *fsd_proxy_board_new(void);

/* Forks a proxy as `child`: one that starts the workload, or a sweep. False after an error message. */
bool fsd_proxy_start(struct fsd_workload *w, struct fsd_proxy_board *board,
		     struct fsd_run_child *child);
bool fsd_proxy_sweep(struct fsd_workload *w, struct fsd_proxy_board *board,
		     struct fsd_run_child *child);

/* Makes the proxy `child` start the parts that are down. */
void fsd_proxy_start_parts(const struct fsd_proxy_board *board, const struct fsd_run_child *child);

/* Stops the workload through its proxy, or through a sweep if that was killed, and calls `meanwhile` until that has ended.
 * Returns an exit code, which is not 0 if the workload may still run. */
int fsd_proxy_stop(struct fsd_workload *w, struct fsd_proxy_board *board,
		   struct fsd_run_processes *p, void (*meanwhile)(void *arg), void *arg);

/* Notes progress if the mount's `activity` (health.h) has changed. */
void fsd_proxy_observe(struct fsd_proxy_board *board, uint64_t activity);

/* Has a start, or a unit's restart, made no progress for FSD_STALL_MS, and no timeout of its own? Only then does this wait for systemd.
 * A longer start period of `health` counts instead, and a passed check is progress. Call it regularly while the proxy lives.
 * An operator's stop never stalls, because the remedy would start the application. */
bool fsd_proxy_start_has_stalled(struct fsd_workload *w, struct fsd_proxy_board *board,
				 const struct fsd_run_health *health);

/* Does a start of containers that has stalled get that time again? It does once, if the node's `status` shows no other machine that
 * could take over, or any whose last start has stalled too. Without a status it does not. */
bool fsd_proxy_extend_start(const struct fsd_workload *w, struct fsd_proxy_board *board,
			    const json_t *status);

/* Does a proxy supervise the workload at the moment? */
bool fsd_proxy_is_present(const struct fsd_workload *w);

#endif
