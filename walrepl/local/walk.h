/* Finds the files in a tree of the state directory, such as local/. Follows no symbolic link: applications can make those there. */
#ifndef WALREPL_LOCAL_WALK_H
#define WALREPL_LOCAL_WALK_H

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#define WREP_LOCAL_READ (O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)

static inline const char *wrep_local_last_part(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

/* Opens the directory in which `path` lies below `top`, or returns -errno. If it `makes` the directories, that is durable, and each
 * gets the owner of its parent. */
int wrep_local_enter_parent(int at_fd, const char *top, const char *path, bool makes);

/* Gets a file, its directory, and its path below the top. It may move or remove the file. */
typedef void wrep_local_visit_fn(void *arg, int dir_fd, const char *path, const struct stat *st);
/* Visits all files below the directory `top`, and each directory after its files. 0, or the first -errno that has hidden some. */
int wrep_local_walk(int at_fd, const char *top, wrep_local_visit_fn *visit, void *arg);

#endif
