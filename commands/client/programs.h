/* Which programs of this machine have to do with a mount point: /proc knows, without a question to the file system. */
#ifndef FUSEFS_PROGRAMS_H
#define FUSEFS_PROGRAMS_H

#include <stdbool.h>
#include <sys/types.h>

/* The `dqlitefs mount` that is on its way to `mountpoint` (absolute, resolved); 0: there is none. */
pid_t fsd_programs_mounting(const char *mountpoint);

/* The daemon that has mounted `mountpoint` in this mount namespace, even if it was unmounted since; 0: none is found. */
pid_t fsd_programs_serving(const char *mountpoint);

/* Does a process of this mount namespace have a file open in the directory `path` (absolute), or had it one there that was
 * removed since? */
bool fsd_programs_hold(const char *path);

/* Visits the paths that may name a daemon without a mount in this mount namespace: the absolute ones on its command line, and
 * then, for root, its data directory. */
typedef void fsd_path_fn(void *arg, const char *path);
void fsd_programs_each_node_path(fsd_path_fn *visit, void *arg);

#endif
