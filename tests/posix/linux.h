/* The real system calls, for a process with one thread. */
#ifndef TESTS_POSIX_LINUX_H
#define TESTS_POSIX_LINUX_H

#include "posix/round.h"

extern const struct posix_system posix_linux;

#endif
