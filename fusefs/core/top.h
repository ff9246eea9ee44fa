/* The owner and mode of the mounted directory, which are set once for all nodes.
 *
 * Each node shows those of its own `top_fd`. A chown or chmod becomes a setting of the cluster, and every node copies the
 * settings to `top_fd`. So nodes keep different values until somebody sets one.
 */
#ifndef FUSEFS_CORE_TOP_H
#define FUSEFS_CORE_TOP_H

#include "mount/mount.h"

#define FSD_TOP_OWNER "top.owner" /* the setting "UID:GID", with the cluster's IDs */
#define FSD_TOP_MODE "top.mode"	  /* four octal digits */

/* Begins to change the owner or the mode, and removes that part from `attr->valid`. Call it until it returns 0, which means that
 * neither is left. Returns WREP_PENDING, and `op` ends as with wrep_setting_set(); or -errno.
 * [after fsd_enter()] */
int fsd_top_change(struct fsd *fs, struct wrep_attr *attr, struct wrep_op *op);

/* Gives the top directory `top_fd` the owner and mode that the cluster's settings name. [as wrep_host's settings_changed] */
void fsd_top_follow(const struct fsd *fs, struct wrep *w);

#endif
