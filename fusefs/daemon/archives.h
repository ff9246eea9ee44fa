/* The archives that `dqlitefs archive` writes from this node, as their archivers report them (backup/archiver.h).
 *
 * The daemon remembers each one in DATA/.dqlitefs/archives until it is told to forget it. An archiver that stops, or that does
 * not return after a reboot, therefore shows as a growing lag. `state_fd` is that directory, and the same in all calls of
 * a process. Any thread may call these functions.
 */
#ifndef FUSEFS_ARCHIVES_H
#define FUSEFS_ARCHIVES_H

#include <jansson.h>

/* Answers the request "archive": a report, or with "forget": true the end of watching. Returns {} or {"error": ...}. */
json_t *fsd_archives_answer(int state_fd, const json_t *request);

/* Returns a new array for the status field "archives" (docs/reference/formats.md). */
json_t *fsd_archives_json(int state_fd);

#endif
