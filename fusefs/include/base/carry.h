/* What a daemon carries through the execve(2) of a reload: named values and descriptors. [main thread, or the one that reloads]
 *
 * They travel as a JSON object in a file in memory, whose descriptor is in the environment variable DQLITEFS_RELOAD.
 */
#ifndef FUSEFS_BASE_CARRY_H
#define FUSEFS_BASE_CARRY_H

#include <jansson.h>

/* A program continues only a daemon with the same number. It covers all names, and the guard's part in a reload. */
#define FSD_CARRY_VERSION 1

/* ---- in the predecessor ------------------------------------------------------------------------- */

/* Takes over `value`. */
void fsd_carry(const char *name, json_t *value);
/* Takes over `fd`, which must stay open. A negative one is left out. */
void fsd_carry_fd(const char *name, int fd);
/* Replaces the process, and passes on all of that. `argv` ends with NULL. Returns only after a failure, with -errno. */
int fsd_carry_exec(const char *program, const char *const *argv);

/* ---- in the successor --------------------------------------------------------------------------- */

/* Takes what a predecessor has passed on, if there is one. 0 or -errno. [once, before any thread starts] */
int fsd_carried_load(void);
/* Has there been one? */
bool fsd_is_successor(void);
/* The value at that path (json.h), or NULL. It lasts as long as the process. */
json_t *fsd_carried(const char *name);
/* The descriptor, which is the caller's and has FD_CLOEXEC again; or -1. */
int fsd_carried_fd(const char *name);

#endif
