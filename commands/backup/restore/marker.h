/* The marker of `restore --if-empty`.
 *
 * Every node may run this command at its start. The marker, a replicated file, orders them and outlives a crash:
 *
 * - Only the process that has locked it restores. The others wait until it is gone, and then find data.
 * - It is empty until its holder has seen an empty cluster and checked the source. Then it names the source's moment, and an
 *   archive's line of history: an archiver may meanwhile add the half-restored cluster to that archive.
 * - A process that finds it so continues that restore. It is removed after the last entry.
 * - Each entry is written under a draft name, and renamed without replacing anything. So an entry that exists is complete, and
 *   nothing is ever overwritten.
 *
 * A node that may not write cannot get the marker, and cannot see that the leader has found nothing to restore. So it reads the
 * source too. If that has data, it waits until the cluster has it, or until it may write.
 */
#ifndef COMMANDS_BACKUP_RESTORE_MARKER_H
#define COMMANDS_BACKUP_RESTORE_MARKER_H

#include "backup/backup.h"
#include "backup/restore/job.h"

/* Decides which of several processes restores into an empty cluster, by locking the marker. Returns 0 if this process is to
 * restore, 1 if the cluster has data, or -errno after an error message. On a node that may not write, the first call sets
 * r->defers and returns 0, and the second call waits. */
int fsd_restore_claim(struct fsd_restore *r);

/* Takes the line of history from the marker. If that cannot be read, fsd_restore_begin_marked() says so. */
void fsd_restore_resume_line(const struct fsd_restore *r, struct fsd_moment *moment);

/* Writes the source's moment into the marker, before the first entry is stored. Refuses to continue an interrupted restore
 * of another moment. 0, or -errno after an error message. */
int fsd_restore_begin_marked(struct fsd_restore *r);

/* Removes the marker, unless the restore must be resumed. Returns `code`, or the exit code of a failure. */
int fsd_restore_release_marker(struct fsd_restore *r, int code);

#endif
