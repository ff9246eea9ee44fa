/* The node's status as JSON, with the keys of docs/reference/formats.md. Each function returns a new reference, or
 * NULL when out of memory. [any thread that may wait for a peer] */
#ifndef FUSEFS_DAEMON_STATUS_H
#define FUSEFS_DAEMON_STATUS_H

#include <jansson.h>
#include "mount/mount.h"
#include "walrepl.h"

/* The answer to a "status" request at the control socket (control.c). */
json_t *fsd_status_answer(struct fsd *fs, const json_t *request);

/* The value of "leader", and one element of "members". */
json_t *fsd_status_leader(const struct rlog_status *status);
json_t *fsd_status_member(const struct rlog_member *m);

/* The value of "databases". `files` gets the totals of the regular files. */
json_t *fsd_status_databases(struct fsd *fs, struct wrep_files_status *files);

#endif
