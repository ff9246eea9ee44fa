/* Fills the two spellings of a fingerprint's version (proof.h) that base/outdated.h explains. [main thread] */
#ifndef COMMANDS_SUPERVISE_BASE_RELEASE_H
#define COMMANDS_SUPERVISE_BASE_RELEASE_H

#include "supervise/base/proof.h"

/* Adds a part to the "release" only, unless that has the part already, or has no room. */
void fsd_release_add(struct fsd_fingerprint *f, const char *part);

/* Adds a part to both the "version" and the "release". */
void fsd_release_add_to_both(struct fsd_fingerprint *f, const char *part);

/* Adds the image of this `id` to the fingerprint: its ID to the "version", and a hash of its content to the "release". `service` may be empty.
 * Returns 0, or -errno with a line in the workload's `error` if the engine does not answer. */
int fsd_release_add_image(struct fsd_workload *w, struct fsd_fingerprint *f, const char *service,
			  const char *id);

#endif
