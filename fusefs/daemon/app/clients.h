/* Where clients arrive, in a cluster whose leader runs the command of `setup --claim` (supervise/run/claim.h).
 *
 * The setting "clients" has the ID of the last leader on which that command has succeeded. So it outlasts a reboot of that machine.
 * An operator may also move the address by hand, so a leader whose command fails gains the clients too:
 *
 *   - if the URL answers a standby, or a standby can connect to the floating address;
 *   - by `transfer --to NODE --keep SECONDS`;
 *   - after a minute, if there is neither a URL nor a floating address to try.
 *
 * The setting "unclaimed" is {NODE: true, ..., "home": NODE}. It names the members that have led without the clients while their
 * command failed. If the next command to succeed has failed too, the provider was at fault, and they are forgiven. Otherwise `true`
 * becomes "alone", which only that member's own success ends, or the command's removal. "home" is where the clients have stayed since.
 * A success there proves nothing about a move, because the provider has nothing to do.
 *
 * Every member writes both, because the leader may die first.
 *
 * No function waits for a peer or a disk, unless its comment says so. Any thread may call.
 */
#ifndef FUSEFS_DAEMON_APP_CLIENTS_H
#define FUSEFS_DAEMON_APP_CLIENTS_H

#include <jansson.h>
#include "mount/mount.h"
#include "placement/leader.h"

/* Start and stop the task that tries the floating address. Stopping waits for a connection under way. [main thread] */
void fsd_clients_start(struct fsd *fs);
void fsd_clients_stop(void);

/* The member's ID in the setting, or 0. [no lock of walrepl held] */
uint64_t fsd_clients_machine(const struct fsd *fs);

/* Notes that the clients reach member `id`, if the cluster has ever had a claim. Returns as fsd_setting_set(). [any thread that may
 * wait] */
int fsd_clients_place(struct fsd *fs, uint64_t id);

/* Updates a value of "unclaimed" by the fact `claim` of member `leader`, which may be NULL. Member `home` has the clients. */
void fsd_clients_note_claim(json_t *unclaimed, const json_t *claim, uint64_t leader, uint64_t home);

/* The current value of "unclaimed", as a new object. It includes what the leader's fact is about to change. */
json_t *fsd_clients_unclaimed(const struct fsd *fs, const struct rlog_status *status);

/* Sets `claim`, `is_claim_doubted`, `is_url_down` and each `has_clients` in `view`, which has its members already. `url` is fsd_url_outcome(), or NULL. */
void fsd_clients_view(const struct fsd *fs, const struct rlog_status *status, const json_t *url,
		      struct fsd_placement_view *view);

/* Writes a setting that `view` has outdated, and has the floating address tried while the leader lacks the clients.
 * `running_since_ms` is fsd_application_running_since_ms(). */
void fsd_clients_remember(struct fsd *fs, const struct rlog_status *status,
			  const struct fsd_placement_view *view, uint64_t running_since_ms);

/* Does the leader's `run` call the command? That ends when the application begins to stop. */
bool fsd_clients_are_claimed(const struct rlog_status *status);

/* Has this leader's `run` call the command now, unless a call has just ended. Returns 0 if that has succeeded or there is no command,
 * -ENETUNREACH if it has failed, or -EINPROGRESS: ask again within a second. */
int fsd_clients_try_claim(struct fsd *fs, const struct rlog_status *status);

/* Does fsd_clients_try_claim() wait for a call? [under any lock] */
bool fsd_clients_await_claim(void);

/* The message that refuses a move after -ENETUNREACH, as a new string. The node need not lead. */
json_t *fsd_clients_refusal(const struct fsd *fs, const struct rlog_status *status);

/* The message that refuses a move to member `to`, or to any for 0, because an earlier move has failed to bring the clients along: a new
 * string, or NULL. The node need not lead. */
json_t *fsd_clients_doubt(const struct fsd *fs, const struct rlog_status *status, uint64_t to);

#endif
