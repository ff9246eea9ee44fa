/* The process of `dqlitefs archive`: follows a node's Raft log into an archive (archive.h). */
#ifndef FUSEFS_BACKUP_ARCHIVER_H
#define FUSEFS_BACKUP_ARCHIVER_H

#include "backup/backup.h"

/* Writes one base, with the log that completes it, into the empty directory `dir_fd`. The node's status does not show this
 * archive. `has_read` is called with the size of each piece of the base. Returns 0; 1 without a base if nothing was ever
 * written to the mount; or -errno after a line on stderr. */
int fsd_archiver_once(const char *data, int dir_fd, void (*has_read)(void *ctx, size_t bytes),
		      void *ctx);

#endif
