/* Write requests that are refused: see refusals.c. */
#ifndef FUSEFS_REFUSALS_H
#define FUSEFS_REFUSALS_H

struct fsd_pend;

/* Take what `pend` was about to write out of the kernel's cache, and answer it with `error` (positive; 0: the write succeeded). Its `ino`, `off`
 * and `size` say what that is; size 0: all of the file, and its attributes. Once fs->refusals has stopped it is answered
 * at once: the kernel's cache ends with the session. [any thread; waits for nothing] */
void fsd_refusals_push(struct fsd_pend *pend, int error);

/* The cleaner. [the task of fs->refusals, see errands.h] */
void fsd_refusals_clean(struct fsd_pend *pend);

#endif
