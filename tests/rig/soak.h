/* How much a test does: little by default, and all of it with DQLITEFS_SOAK=1. */
#ifndef TESTS_RIG_SOAK_H
#define TESTS_RIG_SOAK_H

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

static inline bool soaks(void)
{
	const char *value = getenv("DQLITEFS_SOAK");

	return value && strcmp(value, "1") == 0;
}

#define ROUNDS(by_default, in_a_soak) (soaks() ? (in_a_soak) : (by_default))

#endif
