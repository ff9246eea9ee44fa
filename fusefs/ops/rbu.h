/* The rename of NAME-oal to NAME-wal commits to the database NAME (walrepl/file/pair.h). The kernel checks only the right to
 * rename, so the daemon checks the right to write. */
#ifndef FUSEFS_OPS_RBU_H
#define FUSEFS_OPS_RBU_H

#include "core/pending.h"

/* 0 for any other rename, or if the caller may write the database; -EACCES, with a log line; -errno. [any thread] */
int fsd_rbu_admit_rename(const struct fsd_pend *pend, const char *from, const char *to);

#endif
