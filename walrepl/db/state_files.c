/* What is kept of databases in the state directory: moved-ID is the file of one while it has no name (names/rename.c). */
#include "db/state_files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "durable.h"
#include "pages/pagesum.h"

#ifndef RENAME_NOREPLACE
#define RENAME_NOREPLACE 1
#endif

#define MOVED_PREFIX "moved-"

void wrep_moved_name(char name[WREP_MOVED_SIZE], uint64_t id)
{
	snprintf(name, WREP_MOVED_SIZE, MOVED_PREFIX "%" PRIu64, id);
}

static int place(struct wrep *w, const char *moved, const char *name)
{
	return renameat(w->config.state_fd, moved, w->config.data_fd, name) < 0 ? -errno : 0;
}

int wrep_moved_place(struct wrep *w, uint64_t id, const char *name, uint64_t index)
{
	char moved[WREP_MOVED_SIZE];
	int rc;

	wrep_moved_name(moved, id);
	rc = place(w, moved, name);
	if (rc == -EISDIR || rc == -ENOTDIR || rc == -ENOTEMPTY || rc == -EEXIST) {
		rc = wrep_make_way(w, name, index);
		if (!rc)
			rc = place(w, moved, name);
	}
	/* A lost file replaces the other one too. Otherwise its repair would write into a file that programs still have open. */
	if (rc == -ENOENT && index > w->restart.made_until &&
	    unlinkat(w->config.data_fd, name, 0) < 0 && errno != ENOTDIR && errno != EISDIR)
		rc = -errno;
	return rc == -ENOENT ? 0 : rc;
}

void wrep_moved_clear_place(struct wrep *w, uint64_t id, const char *name)
{
	char moved[WREP_MOVED_SIZE];
	struct stat st;

	wrep_moved_name(moved, id);
	if (fstatat(w->config.state_fd, moved, &st, AT_SYMLINK_NOFOLLOW) == 0)
		unlinkat(w->config.data_fd, name, 0); /* or the rename replaces it */
}

static int put_aside(struct wrep *w, const char *path)
{
	char aside[sizeof(WREP_FOREIGN_PREFIX) + 10];
	int rc = -EEXIST;

	for (unsigned i = 1; rc == -EEXIST; i++) {
		snprintf(aside, sizeof(aside), WREP_FOREIGN_PREFIX "%u", i);
		rc = 0;
		if (renameat2(w->config.data_fd, path, w->config.state_fd, aside,
			      RENAME_NOREPLACE) < 0)
			rc = -errno;
	}
	if (!rc)
		wrep_logf(w, 'W',
			  "a foreign entry in the data directory was in the way of a file, and was "
			  "moved name=%s now=" WREP_STATE_DIR "/%s",
			  path, aside);
	return rc;
}

int wrep_make_way(struct wrep *w, const char *path, uint64_t index)
{
	if (index > w->restart.made_until)
		return put_aside(w, path);
	if (unlinkat(w->config.data_fd, path, 0) < 0)
		wrep_remove_tree(w->config.data_fd, path);
	return 0;
}

static bool no_file(void *arg, uint64_t id)
{
	(void)arg;
	(void)id;
	return false;
}

int wrep_moved_tidy(struct wrep *w)
{
	return wrep_numbered_tidy(w->config.state_fd, MOVED_PREFIX, no_file, NULL);
}

static const char *damage_mark_name(char name[WREP_MOVED_SIZE], uint64_t id)
{
	snprintf(name, WREP_MOVED_SIZE, WREP_DAMAGE_MARK_PREFIX "%" PRIu64, id);
	return name;
}

int wrep_damage_mark_set(struct wrep *w, uint64_t id)
{
	char name[WREP_MOVED_SIZE];
	const int fd = openat(w->config.state_fd, damage_mark_name(name, id),
			      O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	if (fd < 0)
		return errno == EEXIST ? 0 : -errno;
	close(fd);
	return rlog_sync_parent(w->config.state_fd, name);
}

void wrep_damage_mark_remove(struct wrep *w, uint64_t id)
{
	char name[WREP_MOVED_SIZE];

	unlinkat(w->config.state_fd, damage_mark_name(name, id), 0); /* if it stays, it costs a check */
}

static const char *substitute_name(char name[WREP_MOVED_SIZE], uint64_t id)
{
	snprintf(name, WREP_MOVED_SIZE, WREP_SUBSTITUTE_PREFIX "%" PRIu64, id);
	return name;
}

int wrep_substitute_open(struct wrep *w, uint64_t id, bool may_create)
{
	char name[WREP_MOVED_SIZE];
	const int fd = openat(w->config.state_fd, substitute_name(name, id),
			      O_RDWR | O_CLOEXEC | O_NOFOLLOW);

	if (fd >= 0 || errno != ENOENT || !may_create)
		return fd;
	return openat(w->config.data_fd, ".", O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);
}

int wrep_substitute_create(struct wrep *w, uint64_t id)
{
	char name[WREP_MOVED_SIZE];

	return openat(w->config.state_fd, substitute_name(name, id),
		      O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
}

bool wrep_substitute_lacks_name(int fd)
{
	struct stat st;

	return fstat(fd, &st) < 0 || !st.st_nlink;
}

int wrep_substitute_keep(struct wrep *w, uint64_t id, int fd)
{
	const int state_fd = w->config.state_fd;
	char name[WREP_MOVED_SIZE], path[32];

	snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	if (linkat(AT_FDCWD, path, state_fd, substitute_name(name, id), AT_SYMLINK_FOLLOW) < 0)
		return -errno;
	return fsync(fd) < 0 || fsync(state_fd) < 0 ? -EIO : 0;
}

void wrep_substitute_remove(struct wrep *w, uint64_t id)
{
	char name[WREP_MOVED_SIZE];

	unlinkat(w->config.state_fd, substitute_name(name, id), 0); /* else the next start does */
}
