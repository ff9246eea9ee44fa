/* Calls from root's commands on one node to the daemons of all members. `drill` needs them, because it has no other way to a machine.
 *
 * A call is a JSON object whose "name" is one of these. None names a program.
 *
 *   reach        connects to the application: reach.h
 *   last_lines   returns the application's last output: last_lines.h
 *   lease        reserves the cluster for one tour: application.h
 *   crash        lets the next move kill the application: runs.h
 *   claim        has the leader's `run` repeat its own --claim command: move.h
 *   halt         stops the application for some seconds: move.h
 *   leave        takes the node out of service for some seconds: leaving.h
 *   own_files    checks the daemon's own files for `verify`: own_files.h
 *   use          returns {"is_unsupervised": B}, whether the node has open files but no `run`: maintenance_request.h
 *   users        names the programs that have files open: file_users.h
 */
#ifndef FUSEFS_DAEMON_APP_PEER_CALLS_H
#define FUSEFS_DAEMON_APP_PEER_CALLS_H

#include <jansson.h>
#include "daemon/notes.h"
#include "mount/mount.h"

/* Start and stop the task that answers calls. [main thread] */
void fsd_peer_calls_start(struct fsd *fs);
void fsd_peer_calls_stop(void);

/* Answers root's request {"command": "call", "call": OBJECT, "only": NODE_ID, "except": NODE_ID, "wait_ms": N}. The call goes to
 * each connected member, including this node, as far as the optional "only" and "except" admit it. It must fit
 * into one note. Returns {"replies": {NODE_ID: OBJECT}}, with null for a member that has not replied within "wait_ms"; or an error.
 * Beside "replies", "unanswered" has the addresses of the members that may serve a mount, but were out of reach, silent, or
 * replied with an error. The request's optional "skip" is an object whose keys are addresses that get no call.
 * [any thread that may wait] */
json_t *fsd_peer_calls_answer(struct fsd *fs, const json_t *request);

/* Takes a note of kind FSD_NOTE_CALL or FSD_NOTE_RETURN. `bytes` is the note that `head` was read from. [raftlog's thread] */
void fsd_peer_calls_told(uint64_t from, const struct fsd_note *head, const struct rlog_note *bytes);

#endif
