/* Waits for the repair of a file on which a call has failed with EBADMSG.
 *
 * A call on the mount waits only briefly, so its failure does not mean that the file is lost. Only the daemon's status tells that.
 */
#ifndef COMMANDS_BACKUP_REPAIRS_H
#define COMMANDS_BACKUP_REPAIRS_H

#include <jansson.h>

struct fsd_repairs {
	const char *data; /* the node's data directory */

	/* private; zeros at first */
	json_t *states; /* `repair` of the last status, by path */
};

/* Waits for as long as the daemon repairs the file `name` in `dir_fd`, whose path in the mount is `path`. Returns NULL when the file
 * can be opened, or is gone. Otherwise returns a static text with cause and remedy, which can follow "it is damaged, and". A long wait prints a
 * line on stderr. */
const char *fsd_repairs_await(struct fsd_repairs *r, int dir_fd, const char *name,
			      const char *path);
void fsd_repairs_clear(struct fsd_repairs *r);

/* Such a text for a file whose repair the status does not explain. */
#define FSD_UNREPAIRED_TEXT \
	"this node has not repaired it: see 'dqlitefs status' and the daemon log"

#endif
