/* Which programs of this machine have to do with a mount point: /proc knows, without a question to the file system. */
#ifndef FUSEFS_PROGRAMS_H
#define FUSEFS_PROGRAMS_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* Name those that keep a mount from being taken away: "bash (pid 12), sqlite3 (pid 34) and 5 more". `mount_id`: as mountinfo
 * has it. False: none was found; something may be mounted in it. */
bool fsd_programs_in(int mount_id, char *out, size_t size);

/* The `dqlitefs mount` that is on its way to `mountpoint` (absolute, resolved); 0: there is none. */
pid_t fsd_programs_mounting(const char *mountpoint);

/* Does a process of this mount namespace have a file open in the directory `path` (absolute), or had it one there that was
 * removed since? */
bool fsd_programs_hold(const char *path);

#endif
