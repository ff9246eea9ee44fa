/* Sets up the other machines from this one, by running `setup --join` there through ssh.h.
 *
 * --machine and --tiebreaker stay in this machine's record until those machines are set up, so a second run finishes the first.
 * The shared key "machines" remembers how each member was reached, as words of the form NODE-ADDRESS=DESTINATION. A remembered
 * machine gets the invitation only while it is a member, and lacks this machine's revision of the options.
 *
 * The steps stand in their order. They do nothing on a machine that is joining.
 */
#ifndef COMMANDS_SETUP_REMOTE_MACHINES_H
#define COMMANDS_SETUP_REMOTE_MACHINES_H

#include "setup/base/job.h"
#include "setup/base/ssh.h"

/* Before this machine's checks: logs in to the named machines. A new cluster needs all of them, and listens on the address that
 * leads to them. */
fsd_step_fn fsd_remote_machines_reach;

/* After those checks: lets each machine try the plan in a dry run. Fails if one refuses it. */
fsd_step_fn fsd_remote_machines_check;

/* After this machine's steps: passes the invitation on. Fails if a machine is left without it. */
fsd_step_fn fsd_remote_machines_invite;

/* Before this machine's undo: undoes the setup of the machines on the command line. It first names all whose mount is in use, and
 * then changes nothing. `is_unhindered` tells that of this machine. */
bool fsd_remote_machines_undo(struct fsd_job *job,
			      bool (*is_unhindered)(const struct fsd_job *job));

/* After a failure of fsd_remote_machines_invite(): have the options failed on a member? */
bool fsd_remote_machines_have_failed(void);

/* For rollback.h. On the machines that this run has invited, the first undoes the setup, and the second applies the current
 * invitation. Both try every machine, and fail if one is left. */
fsd_step_fn fsd_remote_machines_roll_back, fsd_remote_machines_revert;

/* The other members as a value for --machine. NULL if there are none, or the node does not answer. */
const char *fsd_remote_machines_names(const struct fsd_job *job);

/* Copies the open connection to the member at `address`, which the caller must not close. False if there is none. */
bool fsd_remote_machines_lend(const char *address, struct fsd_ssh *out);

/* Ends the connections. */
void fsd_remote_machines_close(void);

#endif
