/* Paths that somebody has given are made absolute, and compared. [any thread] */
#ifndef FUSEFS_PATHS_H
#define FUSEFS_PATHS_H

#include <limits.h>
#include <stdbool.h>

/* `path` as an absolute path without links; its end need not exist yet. 0 or -errno. */
int fsd_path_resolve(const char *path, char out[PATH_MAX]);

/* Is this errno value that of a FUSE mount whose daemon has ended? */
bool fsd_path_error_is_dead(int error);

/* Is `path` on such a mount? Waits for a daemon that is alive to answer. */
bool fsd_path_is_dead(const char *path);

/* Does the way to `path` lead over a symbolic link that another user than root has made? `link` is it then. */
bool fsd_path_strange_link(const char *path, char link[PATH_MAX]);

/* open() with these `flags` and O_CLOEXEC. `path` is resolved, and no link may have got into it since. */
int fsd_path_open(const char *path, int flags);

/* Is `path` equal to `dir`, or beneath it? Both absolute and resolved. */
int fsd_path_within(const char *path, const char *dir);

/* Is `path` a directory that can be read, with nothing in it? */
bool fsd_path_is_empty(const char *path);

/* Does it name a descriptor of this process, such as /dev/stdin, which a later process does not have? */
bool fsd_path_names_descriptor(const char *path);

#endif
