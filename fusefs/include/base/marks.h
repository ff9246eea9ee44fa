/* Which processes belong to the unit or the containers that a `dqlitefs run` supervises.
 *
 * Those processes do not descend from `run`. So their supervisor leaves a mark for the unit's name, or for each container's mount
 * namespace: a symbolic link to its own directory in /proc, which dangles once the supervisor has ended.
 *
 *   /run/dqlitefs/marks/app.service      -> /proc/812
 *   /run/dqlitefs/marks/mnt:[4026532301] -> /proc/812
 *
 * [any thread]
 */
#ifndef FUSEFS_BASE_MARKS_H
#define FUSEFS_BASE_MARKS_H

#include <sys/types.h>

#define FSD_RUNTIME_DIR "/run/dqlitefs"
#define FSD_MARKS FSD_RUNTIME_DIR "/marks"
#define FSD_NAMESPACE_SIZE 32

/* Makes `name` in `directory` a link to this process. Creates FSD_RUNTIME_DIR and `directory`. 0 or -errno. */
int fsd_mark_set(const char *directory, const char *name);

/* Removes the links in `directory` that lead to this process, or to none. */
void fsd_marks_clear(const char *directory);

/* The name of the process's mount namespace. False if /proc does not tell. */
bool fsd_mark_namespace(pid_t pid, char out[FSD_NAMESPACE_SIZE]);

/* The living supervisor that has marked the unit or the mount namespace of `pid`, or 0. */
pid_t fsd_mark_owner(pid_t pid);

#endif
