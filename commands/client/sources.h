/* May root bind a source (layout.h), or has another user chosen its content?
 *
 * The folder of the sources lies in a directory that may belong to the application's user. Root makes it for itself alone, and the
 * daemon lets nobody rename it. But an earlier daemon did, and that user can create the name first. [main thread]
 */
#ifndef COMMANDS_CLIENT_SOURCES_H
#define COMMANDS_CLIENT_SOURCES_H

#include <errno.h>
#include <sys/stat.h>
#include "client/layout.h"

/* Is it a directory whose names only root can change? */
bool fsd_sources_are_roots(const struct stat *folder);

/* Opens the source with O_PATH, and follows no symbolic link. Returns the descriptor; FSD_SOURCES_REFUSED if its folder lets a user
 * replace a directory that is not that user's; or -errno. */
int fsd_sources_open(const struct fsd_binding *b);
#define FSD_SOURCES_REFUSED (-EKEYREJECTED)

/* The cause and the remedy for that refusal, as a format for the folder and the bound path. */
#define FSD_SOURCES_REFUSAL                                                                     \
	"a user other than root controls %s, and could choose the files of %s: on the leader, " \
	"check that folder or put the original's content back, and give it the owner root and the mode 700"

#endif
