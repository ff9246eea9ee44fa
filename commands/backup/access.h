/* Prepares the cluster for a command that writes many files into a mount, from any node: `restore` or `import`.
 *
 * Where only the leader may write, the command brings leadership to its own node, keeps it there, and gives it back at the end.
 * Maintenance (client/maintenance.h) stops the application during a whole restore, and while leadership is borrowed. Only a whole
 * restore that is done ends the maintenance of one that has failed or was killed.
 * One thread of a process may use these functions.
 */
#ifndef COMMANDS_BACKUP_ACCESS_H
#define COMMANDS_BACKUP_ACCESS_H

#include <pthread.h>
#include <semaphore.h>
#include "client/cli.h"
#include "mount/mountinfo.h"

struct fsd_access {
	const struct fsd_mountinfo *mount;
	bool is_whole_restore;

	/* private; zeros at first */
	char node[FSD_SHOWN_SIZE];	      /* this node's ID */
	char previous_leader[FSD_SHOWN_SIZE]; /* empty: leadership was not moved */
	bool has_maintenance;
	bool was_unfinished; /* an earlier command has left its maintenance on */
	bool has_keeper;
	pthread_t keeper; /* renews the pin of leadership until `ended` is posted */
	sem_t ended;
};

enum fsd_access_outcome {
	FSD_ACCESS_UNCHANGED, /* the command has written nothing */
	FSD_ACCESS_FAILED,
	FSD_ACCESS_DONE,
};

/* Does this node know of a leader? `what` is the command's name. 0, or -errno after an error message. */
int fsd_access_check_leader(const struct fsd_mountinfo *mount, const char *what);

/* Could this node write, if necessary as the leader? Changes nothing. `what` is the command's name. 0, or -errno after a
 * line. */
int fsd_access_check(const struct fsd_mountinfo *mount, const char *what);

/* Waits while a restore or an import has the application stopped, also one that was killed. 0, or -errno after an error
 * message. */
int fsd_access_await_others(const struct fsd_mountinfo *mount);

/* Has the mount's daemon ended? Then that is the cause of a command's errors. */
bool fsd_mount_is_dead(const struct fsd_mountinfo *mount);

/* Gets this node the right to write, as the top of this file describes. Returns 0, and fsd_access_end() must follow.
 * Otherwise undoes its steps, and returns -errno after an error message. */
int fsd_access_begin(struct fsd_access *a);

/* Undoes the steps of fsd_access_begin(). A command that has nothing to write may also call it alone. Prints a line if the
 * application stays stopped. 0, or -errno after an error message. */
int fsd_access_end(struct fsd_access *a, enum fsd_access_outcome outcome);

#endif
