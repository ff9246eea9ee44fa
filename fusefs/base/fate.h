/* How a process has ended, even if its parent has collected it already. These are wrep_host's watch_process and fate_of. */
#ifndef FUSEFS_BASE_FATE_H
#define FUSEFS_BASE_FATE_H

#include "walrepl.h"

void fsd_fate_watch(void *ctx, struct wrep_process_watch *watch, pid_t process);
enum wrep_fate fsd_fate_of(void *ctx, const struct wrep_process_watch *watch);

#endif
