/* The invitation: everything that another machine needs to join, as text that survives mail and pasting.
 *
 *   -----BEGIN DQLITEFS INVITATION-----
 *   base64 of {"version": 5, "plan": {the shared keys of plan.h}, "members": "HOST:PORT,...", "http": "HOST:PORT",
 *              "secret": "the lines of the secret file"}, followed by its XXH32 as eight hex digits
 *   -----END DQLITEFS INVITATION-----
 *
 * A reader ignores blanks, line ends and ">", and whatever stands before and after. A newer "version" is refused. Versions 1 to 4
 * have the same form. Below format level 11 the version is 4, which admits the previous release.
 */
#ifndef COMMANDS_SETUP_BASE_INVITATION_H
#define COMMANDS_SETUP_BASE_INVITATION_H

#include <stdint.h>
#include "setup/base/plan.h"

struct fsd_invitation {
	struct fsd_plan plan; /* the shared keys, and the inviting machine's FSD_PLAN_HTTP */
	const char *members, *secret;
};

/* Encodes the invitation to a cluster of that format level as a text, which lasts as long as the process. */
const char *fsd_invitation_text(const struct fsd_invitation *invitation, uint64_t level);

/* Reads the file `path`, or standard input for "-". At a terminal it stops after the last line of the invitation. Returns false
 * after an error message, which never shows the content. */
bool fsd_invitation_read(const char *path, struct fsd_invitation *out);

#endif
