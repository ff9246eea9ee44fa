/* The application's users and groups by name, with the IDs that the cluster stores for them.
 *
 * Setup's record has them as "owners", a line for each: "user:prosody:104" or "group:prosody:108". A name of digits is an ID that a
 * unit spells out, which is therefore the same on every machine. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_SYSTEMD_ACCOUNTS_H
#define COMMANDS_SUPERVISE_SYSTEMD_ACCOUNTS_H

#include "base/owners.h"
#include "supervise/base/workload.h"

#define FSD_NO_ID UINT32_MAX

struct fsd_account {
	bool is_group;
	char name[256];
	uint32_t cluster, local; /* `local` is FSD_NO_ID if this machine lacks the name */
};

/* "user" or "group". */
const char *fsd_account_kind(const struct fsd_account *a);

/* The table of user IDs or of group IDs in `owners`, whichever the account belongs to. */
struct fsd_ids *fsd_account_ids(const struct fsd_account *a, struct fsd_owners *owners);

/* This machine's ID for a name, or FSD_NO_ID. */
uint32_t fsd_account_look_up(bool is_group, const char *name);

/* Reads the next well-formed line, and advances `*lines`, which may be NULL. False at the end. */
bool fsd_account_next(const char **lines, struct fsd_account *out);

/* The table of the node at `mountpoint`. False, with an empty table, if no node answers. Prints nothing. */
bool fsd_accounts_ask_node(const char *mountpoint, struct fsd_owners *out);

/* Does the node give each recorded name its files? Also adds the cluster's ID of `user`, which may be "", to the version.
 * Returns 0, or -errno with a line in the workload's `error`. */
int fsd_accounts_prove(struct fsd_workload *w, const char *user, struct fsd_fingerprint *f);

#endif
