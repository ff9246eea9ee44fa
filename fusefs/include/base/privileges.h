/* What the daemon may do as root: the little that it needs. */
#ifndef FUSEFS_PRIVILEGES_H
#define FUSEFS_PRIVILEGES_H

/* Give up every capability that is not in the table, for good: also for what this process might start. [before it has
 * threads] */
void fsd_privileges_drop(void);

#endif
