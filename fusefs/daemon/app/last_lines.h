/* Passes the application's last lines of output from this node's `run` to a tour on any node.
 *
 * The tour orders the lines, and then a proof. The proof sees the order, and delivers them (supervise/last_lines.h). The lines may
 * hold secrets, so they are no fact: only root's commands get them, and only once. [any thread]
 */
#ifndef FUSEFS_DAEMON_APP_LAST_LINES_H
#define FUSEFS_DAEMON_APP_LAST_LINES_H

#include <jansson.h>

/* Performs the call {"name": "last_lines", "order": B, "age_ms": N} (peer_calls.h). Returns {"lines": [TEXT, ...]}, or {} if none have been
 * delivered since the last call. Lines older than "age_ms", which is optional, are not wanted. */
json_t *fsd_last_lines_perform(const json_t *call);

/* Answers root's request {"command": "last_lines"} with {"ordered": B, "since_s": N}: the Unix time of the oldest wanted line on
 * this machine's clock, or 0. With "lines": [TEXT, ...], it delivers them. */
json_t *fsd_last_lines_answer(const json_t *request);

#endif
