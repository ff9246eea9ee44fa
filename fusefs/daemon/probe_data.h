/* Can a directory hold a node's data? The probe writes to unnamed files only, so it leaves nothing behind. */
#ifndef FUSEFS_PROBE_DATA_H
#define FUSEFS_PROBE_DATA_H

#include <stdbool.h>
#include "daemon/findings.h"

/* `data` is an absolute, resolved path. If it does not exist yet, both functions probe its nearest ancestor. */

/* Adds where it lies. Returns false if that rules it out: in a dqlitefs mount, or beneath something that is no
 * directory. Sends no request to a dqlitefs mount. */
bool fsd_probe_data_place(struct fsd_findings *f, const char *data);

/* Adds what its file system can do: O_TMPFILE, O_DIRECT, the size of its sectors. */
void fsd_probe_data_features(struct fsd_findings *f, const char *data);

#endif
