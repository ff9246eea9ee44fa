/* The commands of remedies that depend on how a member was started. They read the status' "starts": daemon/starts.h.
 *
 * `member` is an object with a "node", or NULL for this node. A member of which nothing is known is taken to be like this node.
 * Another member's path gets into a command only if it is plain, so that no shell or terminal interprets any part of it.
 */
#ifndef FUSEFS_CONDITIONS_STARTS_H
#define FUSEFS_CONDITIONS_STARTS_H

#include "conditions/inquiry.h"

/* The member's mount point, borrowed from `q`. */
const char *fsd_start_mountpoint(const struct fsd_inquiry *q, const json_t *member);

/* The member's command for a row's `command`, as a new string; null if the member has none. NULL if `command` is none of
 * {start}, {restart}, {reload}, {remount} and {log}. {reload} is a restart for a member that cannot reload. */
json_t *fsd_start_command(const struct fsd_inquiry *q, const json_t *member, const char *command);

/* Is it known that `setup` has not made this node? */
bool fsd_start_is_plain(const json_t *status);

#endif
