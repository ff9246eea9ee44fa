/* Finds the directories of a lost cluster in files that were restored into one plain directory.
 *
 * A backup has the layout of its mount (client/layout.h), so the files of /srv/uploads come back in DIR/directories/srv-uploads or in
 * DIR/.bound-by-dqlitefs/srv-uploads. The first setup of a new cluster imports each directory from there. It moves nothing out of the
 * restored files, so an undo finds them as they were.
 */
#ifndef COMMANDS_SETUP_DATA_RESTORED_H
#define COMMANDS_SETUP_DATA_RESTORED_H

#include "setup/base/job.h"

/* Where the restored files of the replicated `directory` are now, or NULL if it has none. */
const char *fsd_restored_find(const struct fsd_job *job, const char *directory);

/* Opens a result of fsd_restored_find(), unless a user other than root could have chosen it. A descriptor, or -1 after an
 * error message. */
int fsd_restored_open(const char *files);

/* Refuses a plan that would leave restored files out of the application's sight, or prefer them to other files. */
fsd_step_fn fsd_restored_check;

#endif
