/* A mount that is aside (mountinfo.h) lies one level below its private directory. That keeps other users out, as the mount point's
 * parents may. The previous release mounts on the directory itself. */
#ifndef FUSEFS_MOUNT_ASIDE_H
#define FUSEFS_MOUNT_ASIDE_H

#define FSD_MOUNT_ASIDE_BELOW "/mnt"

#endif
