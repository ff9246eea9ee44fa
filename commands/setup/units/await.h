/* The steps that wait until the node's status shows what setup has started. They do nothing in a dry run. An interrupt
 * (interrupt.h) ends each wait without a line. */
#ifndef COMMANDS_SETUP_UNITS_AWAIT_H
#define COMMANDS_SETUP_UNITS_AWAIT_H

#include "setup/base/job.h"

/* Waits until the node has the cluster's data, however long that takes. Fails if it has no leader for a while. */
fsd_step_fn fsd_await_node;

/* For a node that has data already: fails if it was removed, or if it has no leader and the invitation's members reject it. */
fsd_step_fn fsd_await_contact;

/* Fails unless the application runs here, or stands by for another node or for maintenance. It only warns if the
 * application was down before a change that does not concern it. */
fsd_step_fn fsd_await_application;

/* Fails if the archiver does. It does not wait for the end of a long first backup, and says so. */
fsd_step_fn fsd_await_archive;

/* Would the loss of one machine stop the cluster or its application? Then `why` gets the cause, in FSD_SHOWN_SIZE bytes. */
bool fsd_await_lacks_failover(const struct fsd_job *job, json_t *status, char *why);

/* Gives a new member a moment to get its vote and the others' reports. Never fails: the summary tells what stays missing. */
fsd_step_fn fsd_await_failover;

#endif
