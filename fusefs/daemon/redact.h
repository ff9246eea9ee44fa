/* Removes from an answer whatever the permissions in the mount hide from an ordinary user.
 *
 * The user sees a database if the user can find it by listing directories, and can read it. The user sees a process if it
 * is the user's own. Root sees everything. The modes come from the backing files at the time of the call.
 * [any thread]
 */
#ifndef FUSEFS_REDACT_H
#define FUSEFS_REDACT_H

#include <jansson.h>
#include "mount/mount.h"

struct fsd_user {
	uid_t uid;
	gid_t gid;
	gid_t *groups; /* supplementary */
	size_t group_count;
};

/* Edits the answer to "status" in place, and adds the key "withheld". Drops every top-level key that redact.c does not
 * list. `named` is a database whose name the user gave, so that its directories need not be listable; or NULL. */
void fsd_redact_status(const struct fsd *fs, const struct fsd_user *user, const char *named,
		       json_t *status);

/* Edits the answer to "events" (events.h) in place. */
void fsd_redact_events(const struct fsd *fs, const struct fsd_user *user, json_t *answer);

#endif
