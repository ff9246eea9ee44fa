/* Regular files on any path, which a program reads and never changes. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "access.h"

struct session {
	enum work_kind kind;
	char path[PATH_MAX];
};

static void prepare(const char *folder, const struct work *work, int database)
{
	if (work->kind < WORK_STAT)
		fail(folder, "files take stat, missing, read or list");
}

static void *open_session(const char *folder, const struct work *work, int database)
{
	struct session *s = allocate(sizeof *s);

	s->kind = work->kind;
	snprintf(s->path, sizeof s->path, "%s/%s", folder, work->file);
	return s;
}

static void read_file(const char *path)
{
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	char bytes[8192];

	if (fd < 0 || read(fd, bytes, sizeof bytes) <= 0 || close(fd) < 0)
		fail(path, strerror(errno));
}

static void list(const char *path)
{
	DIR *dir = opendir(path);
	int count = 0;

	if (dir == NULL)
		fail(path, strerror(errno));
	while (readdir(dir) != NULL)
		count++;
	closedir(dir);
	if (count <= 2)
		fail(path, "lists nothing");
}

static void run(void *session)
{
	const struct session *s = session;
	struct stat st;

	if (s->kind == WORK_READ)
		read_file(s->path);
	else if (s->kind == WORK_LIST)
		list(s->path);
	else if (stat(s->path, &st) == 0 ? s->kind == WORK_MISSING
					 : s->kind == WORK_STAT || errno != ENOENT)
		fail(s->path, "a wrong answer");
}

const struct access access_files = {"files", prepare, open_session, run, NULL, free};
