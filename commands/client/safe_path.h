/* Opens a directory for root by a path on which other users may control symbolic links.
 *
 * A user controls a link if they own it, or the directory that holds it. A path over such a link may end only in a directory of
 * that same user. So the user gets root to read or write nothing that they could not reach themselves. The check and the result
 * rest on the same descriptors, so no swap comes between them. Callers other than root follow every link. [any thread]
 */
#ifndef COMMANDS_CLIENT_SAFE_PATH_H
#define COMMANDS_CLIENT_SAFE_PATH_H

#include <limits.h>

/* Opens the directory `path` for reading. If `missing` is not NULL, the end of the path need not exist: the result is then
 * the nearest directory above, and `missing` gets the rest of the path, or "". Returns a descriptor, or -errno. A refused
 * link gives -EACCES, after an error message that names it. */
int fsd_safe_path_open(const char *path, char missing[PATH_MAX]);

#endif
