/* A node whose disk may be too small for a large file tells the others of its free space, once a second. Their writers are then
 * refused before the leader or a majority runs full (walrepl's peer_disks.h). A node with few inodes reports ten times a second,
 * so that its reserve lasts until the writers know. */
#ifndef FUSEFS_DAEMON_DISKS_H
#define FUSEFS_DAEMON_DISKS_H

#include "daemon/notes.h"

struct fsd;

/* Start and stop the task that tells the other members of this node's free space. [main thread] */
void fsd_disks_start(struct fsd *fs);
void fsd_disks_stop(void);

/* Takes the FSD_NOTE_DISK of node `from`. Never waits. [the Raft loop] */
void fsd_disks_told(uint64_t from, const struct fsd_note *note);

#endif
