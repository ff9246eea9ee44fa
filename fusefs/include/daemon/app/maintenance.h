/* Maintenance: no `dqlitefs run` on any node runs its command, except for the holder of the floating address (address.h).
 *
 * It has two independent reasons, an operator's `app stop` and a restore. Each is a setting, so the Raft log orders it before
 * whatever the restore writes, and it survives failovers and restarts. `run` learns of it with its role: runs.h.
 *
 * No function waits for a peer or a disk, unless its comment says so. Any thread may call.
 */
#ifndef FUSEFS_DAEMON_APP_MAINTENANCE_H
#define FUSEFS_DAEMON_APP_MAINTENANCE_H

#include <jansson.h>
#include <stdint.h>
#include "walrepl.h"

struct fsd;

enum fsd_reason { FSD_REASON_RESTORE, FSD_REASON_OPERATOR, FSD_REASONS };

/* "restore" or "operator". */
const char *fsd_maintenance_name(enum fsd_reason reason);
bool fsd_maintenance_is_set(const struct fsd *fs, enum fsd_reason reason);

/* When the restore began that is unfinished in this replica, in Unix seconds; 0: there is none. */
uint64_t fsd_maintenance_restore_began(struct wrep *w);

/* Turns a reason on or off, even if this node shows that already: it may be behind. Waits and returns as fsd_setting_set(). */
int fsd_maintenance_set(struct fsd *fs, enum fsd_reason reason, bool is_on);

/* The reason for the maintenance: "restore", else "operator", else NULL. */
const char *fsd_maintenance_reason(const struct fsd *fs);

/* A new reference: null, or {"reason": as fsd_maintenance_reason(), "since": Unix seconds, "node":
 * the address where it was begun}. */
json_t *fsd_maintenance_json(const struct fsd *fs);

/* A new string if `app exec` runs on a member other than `except`, which may be NULL; else NULL. */
json_t *fsd_maintenance_exec_refusal(const struct rlog_status *status,
				     const struct rlog_member *except);

/* Orders every `run` to start a unit or container that an operator has stopped. Waits and returns as fsd_setting_set(). */
int fsd_maintenance_order_start(struct fsd *fs);

/* A number that changes with each fsd_maintenance_order_start(). */
uint64_t fsd_maintenance_start_order(const struct fsd *fs);

#endif
