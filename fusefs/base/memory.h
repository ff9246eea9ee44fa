/* How much memory this process may use. */
#ifndef FUSEFS_BASE_MEMORY_H
#define FUSEFS_BASE_MEMORY_H

#include <stdint.h>

/* In bytes: the machine's memory, or the lowest limit of this process's control group and those above it. A limit that cannot
 * be read counts as none. */
uint64_t fsd_memory_limit(void);

#endif
