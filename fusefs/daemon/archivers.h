/* The archivers that the cluster expects, so that the other nodes notice when an archiver or its node is gone.
 *
 * The first report of an archiver adds its directory to the cluster's settings, and `archive --forget` removes it. The
 * directory identifies the archiver, which may therefore move between nodes. Its state is never committed: its daemon passes
 * each report on to the members as a note, and notes expire. monitor/archives.c keeps the details on the archiver's own node.
 *
 * Any thread may call, unless a comment names one.
 */
#ifndef FUSEFS_DAEMON_ARCHIVERS_H
#define FUSEFS_DAEMON_ARCHIVERS_H

#include <jansson.h>
#include "daemon/notes.h"
#include "mount/mount.h"

/* Start and stop the task that records new archives. Stopping waits for a commit under way. [main thread] */
void fsd_archivers_start(struct fsd *fs);
void fsd_archivers_stop(void);

/* Answers the request "archive" with {} or {"error": ...}: an archiver's report, or with "forget": true the end of watching,
 * which waits for a commit. */
json_t *fsd_archivers_answer(struct fsd *fs, const json_t *request);

/* Takes the FSD_NOTE_ARCHIVER of node `from`. Never waits. */
void fsd_archivers_told(uint64_t from, const struct fsd_note *note);

/* The status' "archivers", as a new reference. Unless `is_informed`, a silent archiver is "unknown" instead of "stopped". */
json_t *fsd_archivers_json(const struct fsd *fs, const struct rlog_status *status,
			   bool is_informed);

#endif
