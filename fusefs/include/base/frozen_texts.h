/* The texts by which processes of release 0.6.0 and older decide, or which are all that they report.
 *
 * Current processes use the field that each comment names, and match the text only where that field is missing. The older ones
 * match ours, so the wording must never change. tests/unit/test_fusefs_older_peers.c pins it.
 */
#ifndef FUSEFS_BASE_FROZEN_TEXTS_H
#define FUSEFS_BASE_FROZEN_TEXTS_H

/* The "why" of an unhealthy voter whose "code" is "lacks-entries". */
#define FSD_TEXT_LACKS_ENTRIES "lacks committed entries"

/* The "last_failure" of an application with "stopped_by_operator". */
#define FSD_TEXT_OPERATOR_STOP "an operator has stopped it"

/* Stands between the "message" and the "remedy" of "mount_differences" in each sentence of "differences". */
#define FSD_TEXT_BEFORE_REMEDY ": "

/* Begins a daemon's "error" for a request of a later release. Only daemons without holds give it for "policy". */
#define FSD_TEXT_UNKNOWN_COMMAND "unknown command"

/* Begins "why_no_leader" if a member is in "network.rejected_by". */
#define FSD_TEXT_REJECTS_FORMAT \
	"the node at %s runs, but belongs to another cluster or has an incompatible version"

/* The "problem" of an archive whose "problem_kind" says that it has another cluster's history. */
#define FSD_TEXT_OTHER_LINES \
	"another cluster has archived to the same place, so a restore needs --line: give each cluster its own place; see 'dqlitefs restore --spans'"

#endif
