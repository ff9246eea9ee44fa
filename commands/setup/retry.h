/* The plan of a setup that has left no record, in /etc/dqlitefs/setup/INSTANCE.undone: it was rolled back, or the machine has left
 * and runs its own application again.
 *
 * With that file, `setup DIR --undo` succeeds, and on a first machine `setup DIR` tries the same options again. Either command removes it.
 */
#ifndef COMMANDS_SETUP_RETRY_H
#define COMMANDS_SETUP_RETRY_H

#include "setup/base/job.h"

/* Writes the file. False after an error message. */
bool fsd_retry_save(const struct fsd_job *job, const struct fsd_plan *plan);

/* Completes a request that names neither an application nor a mode from the file of its directory, if there is one. Typed options
 * stay. */
void fsd_retry_complete(struct fsd_setup_request *request);

/* Removes the files that concern the job's directories, except in a dry run. Returns whether there was one. */
bool fsd_retry_forget(const struct fsd_job *job);

/* Had this machine joined a cluster before it went back to its own files? That cluster may still run. */
bool fsd_retry_was_member(const struct fsd_job *job);

#endif
