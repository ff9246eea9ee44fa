/* Tells whether the mount still holds exactly what setup has imported. Then an undo returns the original directories, which have
 * attributes that no export has, such as access control lists and security labels.
 *
 * It compares the trees themselves, so it also notices an original that an operator has changed or partly deleted.
 */
#ifndef COMMANDS_SETUP_DATA_UNCHANGED_H
#define COMMANDS_SETUP_DATA_UNCHANGED_H

#include "setup/base/job.h"

/* Does every replicated directory have an original on this machine with the same names, content, owners, modes and attributes?
 * Call it while nothing uses the mount. It reads both trees up to the first difference. False also if it cannot read them. */
bool fsd_setup_is_unchanged(const struct fsd_job *job);

#endif
