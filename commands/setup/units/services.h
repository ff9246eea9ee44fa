/* The packaged units that setup configures for a mount point. */
#ifndef COMMANDS_SETUP_UNITS_SERVICES_H
#define COMMANDS_SETUP_UNITS_SERVICES_H

#include "setup/base/job.h"

enum fsd_service_id {
	FSD_UNIT_NODE,
	FSD_UNIT_ADDRESS,
	FSD_UNIT_RUN,
	FSD_UNIT_ARCHIVE,
	FSD_UNIT_NOTIFY,
	FSD_UNIT_DRILL, /* a timer, whose configuration file is a drop-in: schedule.h */
	FSD_UNITS
};

const char *fsd_service_unit(const struct fsd_job *job, enum fsd_service_id id);
/* The name of the .service, which for a timer is the one that it starts. */
const char *fsd_service_of(const struct fsd_job *job, enum fsd_service_id id);
const char *fsd_service_conf(const struct fsd_job *job, enum fsd_service_id id);

/* The lines of its configuration file, or NULL if the plan does not have that service. */
const char *fsd_service_lines(const struct fsd_job *job, enum fsd_service_id id);

/* The whole file with those lines, and with an operator's edits. NULL after an error message if these contradict the plan. */
const char *fsd_service_text(const struct fsd_job *job, enum fsd_service_id id);

/* Where this machine archives, or NULL. On a network file system that is a subdirectory of its own, because the archiver's lock
 * of a directory does not reach other machines there. */
const char *fsd_service_archive_directory(const struct fsd_job *job);

/* Does the node run, and with other options than the plan's? */
bool fsd_service_node_is_outdated(const struct fsd_job *job);

/* The following return false after an error message. */

/* Is the unit installed, and may setup write its file? Changes nothing. */
bool fsd_service_check(const struct fsd_job *job, enum fsd_service_id id);

/* Makes the configuration file that of the plan. */
bool fsd_service_configure(struct fsd_job *job, enum fsd_service_id id);

/* Makes the unit run with the plan's configuration, or takes it away if the plan has none. */
bool fsd_service_apply(struct fsd_job *job, enum fsd_service_id id);

/* Disables and stops the service, unless its configuration file is not setup's. */
bool fsd_service_stop(struct fsd_job *job, enum fsd_service_id id);
/* Removes the service's configuration file if it is setup's. An edited one is kept under another name. */
bool fsd_service_remove(struct fsd_job *job, enum fsd_service_id id);

/* Records that this machine now archives to `next`, which may be NULL, and makes the cluster forget the previous directory. */
bool fsd_service_forget_archive(struct fsd_job *job, const char *next);

/* A drop-in keeps a first machine with --data from starting an empty cluster once its node is lost. The first function writes or
 * removes it, as the plan needs; the second removes it. */
fsd_step_fn fsd_service_guard_node, fsd_service_unguard_node;

/* Refuses a daemon that the node's unit has not started, because the unit could neither start nor stop. Changes nothing. */
fsd_step_fn fsd_service_check_daemon;

#endif
