/* Finds, checks, starts and holds a workload (base/workload.h) of any kind. base/kind.h looks at it, and stops it.
 *
 * All functions need root and wait for the manager. They return 0, or -errno with one line in `error`. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_WORKLOAD_H
#define COMMANDS_SUPERVISE_WORKLOAD_H

#include "supervise/base/kind.h"

/* Finds the workload; call it first. -ENOENT: this machine lacks it, or its manager; -EINVAL: it cannot be supervised. */
int fsd_workload_find(struct fsd_workload *w);
void fsd_workload_close(struct fsd_workload *w);

/* Replaces `traits` with how the workload runs on this machine. -EXDEV: it does not bind the mount point. */
int fsd_workload_survey(struct fsd_workload *w);

/* Would it start here on the mount point, and as `traits` say? Changes nothing, and judges the containers of the last look.
 * -EXDEV: it would get other data. */
int fsd_workload_check(struct fsd_workload *w);

/* Does fsd_workload_check(), and then: has this machine all else that a start needs? Adds to the fingerprint `f`: proof.h. */
int fsd_workload_prove(struct fsd_workload *w, struct fsd_fingerprint *f);

/* Starts the workload, and waits for its manager. A held unit starts only under `dqlitefs run`, so release it first. */
int fsd_workload_start(struct fsd_workload *w);

/* These keep the manager from starting the workload by itself, and allow that again. Neither starts or stops anything, and
 * both can be repeated after an interruption. `dqlitefs run` also holds by itself. */
int fsd_workload_hold(struct fsd_workload *w);
int fsd_workload_release(struct fsd_workload *w);

#endif
