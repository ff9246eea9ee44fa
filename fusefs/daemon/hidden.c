/* See hidden.h. No path leads into a covered directory, so it gets no new files: once it is empty, the task ends. */
#include "daemon/hidden.h"

#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/task.h"
#include "base/values.h"
#include "guarded.h"
#include "mount/beneath.h"
#include "scope.h"
#include "walrepl.h"

#define LOOK_MS 1000
#define DEPTH_MAX 4		/* of the search for a database */
#define ENTRIES_MAX 5000	/* the same, for each depth */
#define MAGIC "SQLite format 3" /* with its NUL: "Database File Format", section 1.3.1 */

static struct fsd_task task;
static int beneath_fd = -1;				 /* private to the task */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static char names[1024] GUARDED_BY(lock), database[PATH_MAX] GUARDED_BY(lock);

/* Has the regular file SQLite's header, or content and a database's name? An encrypted database has no header. */
static bool is_database(int dir_fd, const char *name)
{
	AUTO_CLOSE const int fd =
		openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY);
	char head[sizeof(MAGIC)];

	return fd >= 0 && read(fd, head, sizeof(head)) == sizeof(head) &&
	       (!memcmp(head, MAGIC, sizeof(head)) || wrep_name_is_for_database(NULL, name));
}

/* Appends to `path` the path of a database that is `depth` directories below the directory `name`. False: it has none among
 * the `*budget` entries that may still be read. */
/* NOLINTNEXTLINE(misc-no-recursion): at most DEPTH_MAX levels */
static bool find_database(int parent_fd, const char *name, unsigned depth, unsigned *budget,
			  char path[PATH_MAX])
{
	const int fd = openat(parent_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	const size_t len = strlen(path);
	bool is_found = false;
	struct stat st;

	if (!dir && fd >= 0)
		close(fd);
	for (struct dirent *e; dir && !is_found && *budget && (e = readdir(dir));) {
		--*budget;
		if (!strcmp(e->d_name, ".") || !strcmp(e->d_name, "..") ||
		    fstatat(fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW))
			continue;
		snprintf(path + len, PATH_MAX - len, "%s%s", len ? "/" : "", e->d_name);
		is_found = depth ? find_database(fd, e->d_name, depth - 1, budget, path)
				 : S_ISREG(st.st_mode) && is_database(fd, e->d_name);
	}
	if (dir)
		closedir(dir);
	if (!is_found)
		path[len] = '\0';
	return is_found;
}

/* Searches again only if the names at the top have changed. */
static int look(void *arg)
{
	static char before[sizeof(names)];
	char now[sizeof(names)], path[PATH_MAX] = "";
	const int count = fsd_beneath_names(beneath_fd, now, sizeof(now));

	if (count < 0 || (count && !strcmp(now, before)))
		return LOOK_MS;
	memcpy(before, now, sizeof(now));
	/* Level by level, so that a large directory of uploads hides no database beside it. */
	for (unsigned depth = 0; count && !path[0] && depth < DEPTH_MAX; depth++)
		find_database(beneath_fd, ".", depth, &(unsigned){ENTRIES_MAX}, path);
	if (!count)
		close(TAKE_FD(beneath_fd));
	LOCK_SCOPE(lock);
	memcpy(names, now, sizeof(now));
	memcpy(database, path, sizeof(path));
	return count ? LOOK_MS : FSD_TASK_IDLE;
}

void fsd_hidden_start(int fd)
{
	beneath_fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
	if (beneath_fd >= 0)
		fsd_task_start(&task, FSD_ON_WORKER, look, NULL, look(NULL));
}

void fsd_hidden_stop(void)
{
	fsd_task_stop(&task);
}

json_t *fsd_hidden_json(void)
{
	LOCK_SCOPE(lock);

	if (!names[0])
		return json_null();
	return json_pack("{s:o, s:o}", "names", fsd_bytes_json(names), "database",
			 database[0] ? fsd_bytes_json(database) : json_null());
}
