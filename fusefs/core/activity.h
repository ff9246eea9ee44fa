/* Whether programs write to the mount, also within one long transaction. [any thread] */
#ifndef FUSEFS_CORE_ACTIVITY_H
#define FUSEFS_CORE_ACTIVITY_H

#include <stdint.h>

/* Notes a write request. Callers leave out appends, because a program that only logs makes no progress. */
void fsd_activity_note(void);

/* A number that has grown if there was a write since an earlier call. */
uint64_t fsd_activity(void);

#endif
