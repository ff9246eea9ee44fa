/* Finds two histories in one line. Machines that were reset or copied keep their cluster's ID, and archive other entries under
 * the same indexes. Both functions may download parts of the log, and return 0, or -ENOENT after an error message.
 */
#ifndef COMMANDS_BACKUP_DIVERGENCE_H
#define COMMANDS_BACKUP_DIVERGENCE_H

#include "backup/choice.h"
#include "backup/source.h"

/* Refuses an archive whose parts, stamps or times show two histories up to the chosen entry. */
int fsd_divergence_check(struct fsd_source *s, const struct fsd_choice *choice,
			 const struct fsd_moment *moment);
/* Refuses a base after a gap if the last file before the gap has a later Raft term. `term` is that in the base's list. */
int fsd_divergence_check_base(struct fsd_source *s, const struct fsd_archived *base, uint64_t term);

#endif
