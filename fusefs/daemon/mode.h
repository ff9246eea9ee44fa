/* The cluster has one mode. The Raft log stores it with the other values of base/mode_values.h, and a node adopts them at its start.
 *
 * The leader stores each value once the log has FSD_MODE_LEVEL and all members run with the same one. So a new cluster gets its
 * founder's, and an upgrade changes no node. While a value is not stored, each node uses its own option.
 *
 * A node's values are fixed while it runs, so a change needs a restart of each. Nodes of two modes never serve at the same time:
 * the previous mode stays in effect until every member has reported the new one or has stopped, and a node with another mode
 * than the one in effect lets its applications wait (`awaits_mode` of struct fsd).
 *
 *   setting "mode"        {"id": N, "revision": N, "values": VALUES, "previous": VALUES}; "previous" only after a change of the mode
 *   setting "mode.done"   the last revision whose mode has come into effect
 *
 * "id" is random, and tells this cluster's record from that of a stranger at a member's address.
 */
#ifndef FUSEFS_DAEMON_MODE_H
#define FUSEFS_DAEMON_MODE_H

#include "daemon/mode_choice.h"
#include "mount/mount.h"

/* Start and stop the task that reports this node's values, and stores and follows the cluster's. [main thread] */
void fsd_mode_start(struct fsd *fs);
void fsd_mode_stop(struct fsd *fs);

/* Sets `awaits_mode` after a change of the settings, which may come before fsd_mode_start(). [any thread, no lock of walrepl held] */
void fsd_mode_follow(struct fsd *fs, struct wrep *w);

/* Answers root's request {"command": "settings", "values": VALUES}, which changes those that it has, with
 * {"values": VALUES, "restart": [ADDRESS, ...], "changing": BOOL} or an error. Call it when the node has caught up.
 * [any thread that may wait] */
json_t *fsd_mode_answer(struct fsd *fs, const json_t *request);

/* The addresses of the members that report the other --locks than this node, as a new array. [any thread] */
json_t *fsd_mode_other_locks(const struct fsd *fs);

#endif
