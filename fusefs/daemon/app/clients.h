/* Where clients arrive, in a cluster whose leader runs the command of `setup --claim` (supervise/run/claim.h).
 *
 * The setting "clients" has the ID of the last leader on which that command has succeeded, or on which the URL has answered a standby.
 * So it outlasts a reboot of that machine, and follows an address that an operator has moved by hand. Every member writes it,
 * because a leader of release 0.9.0 does not.
 *
 * No function waits for a peer or a disk. Any thread may call.
 */
#ifndef FUSEFS_DAEMON_APP_CLIENTS_H
#define FUSEFS_DAEMON_APP_CLIENTS_H

#include <jansson.h>
#include "mount/mount.h"
#include "placement/leader.h"

/* The member's ID in the setting, or 0. [no lock of walrepl held] */
uint64_t fsd_clients_machine(const struct fsd *fs);

/* Sets `claim`, `is_url_down` and each `has_clients` in `view`, which has its members already. `url` is fsd_url_outcome(), or NULL. */
void fsd_clients_view(const struct fsd *fs, const struct rlog_status *status, const json_t *url,
		      struct fsd_placement_view *view);

/* Writes the setting if the leader of `view` has gained the clients. */
void fsd_clients_remember(struct fsd *fs, const struct fsd_placement_view *view);

/* Has this leader's `run` call the command now, unless a call has just ended. Returns 0 if that has succeeded or there is no command,
 * -ENETUNREACH if it has failed, or -EINPROGRESS: ask again within a second. */
int fsd_clients_try_claim(struct fsd *fs, const struct rlog_status *status);

/* Does fsd_clients_try_claim() wait for a call? [under any lock] */
bool fsd_clients_await_claim(void);

/* The message that refuses a move after -ENETUNREACH, as a new string. The node need not lead. */
json_t *fsd_clients_refusal(const struct fsd *fs, const struct rlog_status *status);

#endif
