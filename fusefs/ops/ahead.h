/* Pages of a -wal that the kernel has before they are written: see ahead.c. */
#ifndef FUSEFS_AHEAD_H
#define FUSEFS_AHEAD_H

struct fsd_pend;

/* A write to a -wal has succeeded, behind which the file was made longer (op.longer). Give the kernel these pages, and
 * answer the write. [the task of fs->ahead, see errands.h] */
void fsd_ahead_store(struct fsd_pend *pend);

#endif
