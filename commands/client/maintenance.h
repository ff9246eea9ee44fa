/* Stops the application on all nodes, and resumes it: the command line's side of daemon/app/maintenance.h.
 *
 * Each function works on any node, for root and for the owner of the mount point. It returns 0; -EACCES for another user;
 * or another -errno. It prints a line on stderr for an error, except for -EACCES and -EOPNOTSUPP with FSD_MAINTENANCE_RESTORE, whose
 * caller can continue without maintenance. [main thread]
 */
#ifndef COMMANDS_CLIENT_MAINTENANCE_H
#define COMMANDS_CLIENT_MAINTENANCE_H

/* The two reasons are independent. The application runs only while neither is set. */
enum fsd_maintenance {
	FSD_MAINTENANCE_OFF = 0,
	FSD_MAINTENANCE_OPERATOR = 1,
	FSD_MAINTENANCE_RESTORE = 2,
};

/* `run` sets this variable for its command. A restore gets -EOPNOTSUPP then, because maintenance would end the restore too. */
#define FSD_UNDER_RUN "DQLITEFS_UNDER_RUN"
#define FSD_RUN_MOUNTPOINT "DQLITEFS_RUN_MOUNTPOINT" /* of that `run` */

/* Sets `*reasons` to those that this node knows of, as bits. Changes nothing, and prints as for `reason`. */
int fsd_maintenance_get(const char *mountpoint, enum fsd_maintenance reason, unsigned *reasons);

/* Sets `reason`, and waits until every `run` on the nodes that answer has stopped its command. It warns of the other nodes.
 * `*previous`, unless NULL, gets the reasons that were set before, as bits. After -ETIMEDOUT a command still runs, and `reason`
 * stays set. */
int fsd_maintenance_begin(const char *mountpoint, enum fsd_maintenance reason, unsigned *previous);

/* Returns -EBUSY if the application seems to run without a `run`: "in_use" in daemon/app/maintenance_request.h. */
int fsd_maintenance_check_unsupervised(const char *mountpoint);

/* Clears `reason`. `*left`, unless NULL, gets the reasons that are still set, as bits. */
int fsd_maintenance_end(const char *mountpoint, enum fsd_maintenance reason, unsigned *left);

#endif
