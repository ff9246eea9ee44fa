/* Maintenance: no `dqlitefs run` on any node runs its command.
 *
 * It has two independent reasons, an operator's `app stop` and a restore. Each is a setting, so the Raft log orders it before
 * whatever the restore writes, and it survives failovers and restarts. `run` learns of it with its role, ten times a second.
 * The daemon notes from those requests whose command may be running, so that a client can wait until none is.
 *
 * No function waits for a peer or a disk, unless its comment says so. Any thread may call.
 */
#ifndef FUSEFS_DAEMON_MAINTENANCE_H
#define FUSEFS_DAEMON_MAINTENANCE_H

#include <jansson.h>
#include "mount/mount.h"

enum fsd_reason { FSD_REASON_RESTORE, FSD_REASON_OPERATOR, FSD_REASONS };

/* "restore" or "operator". */
const char *fsd_maintenance_name(enum fsd_reason reason);
bool fsd_maintenance_is_set(const struct fsd *fs, enum fsd_reason reason);

/* When the restore began that is unfinished in this replica, in Unix seconds; 0: there is none. */
uint64_t fsd_maintenance_restore_began(struct wrep *w);

/* Commits even what this node already shows, because it may be behind. Waits and returns as fsd_setting_set(). */
int fsd_maintenance_set(struct fsd *fs, enum fsd_reason reason, bool is_on);

/* "restore", else "operator", else NULL. */
const char *fsd_maintenance_reason(const struct fsd *fs);

/* A new reference: null, or {"reason": as above, "since": Unix seconds, "node": the address where it was begun}. */
json_t *fsd_maintenance_json(const struct fsd *fs);

/* Notes a request "role", and returns fsd_maintenance_reason(). `may_start`: without maintenance, the answer lets that `run` start
 * its command. A request of `run` has "run", its ID; "active", whether its command runs; "busy_ms", by which its next request
 * may be late; and at last "ends". */
const char *fsd_maintenance_admit(const struct fsd *fs, const json_t *request, bool may_start);

/* This node's FSD_HAS_RUN and FSD_RUNS_COMMAND (questions.h). */
uint32_t fsd_maintenance_state_bits(void);

#endif
