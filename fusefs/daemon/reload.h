/* A reload: the daemon replaces itself by execve(2) with the installed program, while applications keep their files open.
 *
 *	a worker of the control socket    the installed program checks the options; leadership moves; the gate closes
 *	the main thread                   the node stops, but the mount stays; execve
 *	the successor                     starts as usual, continues the mount, opens the gate, and answers the command
 *
 * A failure in the first step is a refusal, and the daemon serves on. A later one ends the process as a crash would: the guard
 * aborts the connection, and the dead mount stays for the next start. reload/reload.h has the file system's part.
 */
#ifndef FUSEFS_DAEMON_RELOAD_H
#define FUSEFS_DAEMON_RELOAD_H

#include "daemon/checks.h"
#include "daemon/server.h"

/* ---- the predecessor ---------------------------------------------------------------------------- */

/* Answers root's request {"command": "reload", "options": [WORD, ...], "check": BOOL, "timeout_ms": N} with
 * {"outcome": "done" | "possible" | "refused" | "needs-restart" | "failed", "error": TEXT, "output": TEXT, "version": TEXT,
 * "program": PATH}. "output" is what the program has printed in its check. The commands of later releases send this request, so its
 * form stays. Returns NULL if the successor is to answer. [a worker of the control socket] */
json_t *fsd_reload_answer(struct fsd *fs, const json_t *request, const struct fsd_caller *caller);

/* Is the gate closed, so that the main loop should end? [main thread] */
bool fsd_reload_is_due(void);

/* At the end of the main loop: waits for a request under way, and refuses all later ones. True: the node is to stop for a reload.
 * A stop that was asked for comes first, and opens the gate again. [main thread] */
bool fsd_reload_settle(struct fsd *fs);

/* Replaces the process, once nothing but the session runs. [main thread] */
[[noreturn]] void fsd_reload_exec(struct fsd *fs);

/* ---- the successor ------------------------------------------------------------------------------ */

/* Can this program continue the predecessor's mount with these options? Call it after the choice of the mode. 0; FSD_NEEDS_RESTART
 * or another -errno with one line. */
int fsd_reload_check(struct fsd_start *st);

/* Tells the command, the log and the events that the node serves again. Does nothing in a daemon without a predecessor. */
void fsd_reload_done(struct fsd *fs);

/* Tells the command and the log, and ends the process. */
[[noreturn]] void fsd_reload_fail(const char *why);

#endif
