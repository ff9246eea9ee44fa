/* See old_copy.h. Each entry is renamed, so the move needs no space, and a crash loses nothing. */
#include "cli/old_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "backup/tree/acl.h"
#include "backup/tree/walk.h"
#include "base/escape.h"
#include "base/paths.h"
#include "client/cli.h"
#include "mount/beneath.h"
#include "scope.h"

#define IMPORTED ".before-import"
#define NOT_IMPORTED ".not-imported"
#define LOST "lost+found"
#define STAYS "an application that starts while nothing is mounted would use the old files"

static char found[FSD_ASIDE_SIZE]; /* by fsd_old_copy_find() */

struct move {
	int from_fd, to_fd;
	int error; /* the first, as -errno */
};

static int move_entry(void *arg, const char *name)
{
	struct move *move = arg;

	if (strcmp(name, LOST) != 0 && renameat(move->from_fd, name, move->to_fd, name) &&
	    !move->error)
		move->error = -errno;
	return 0;
}

/* Makes a new directory in `parent_fd`, whose path is `aside`, if need be with an added number. A descriptor, or -errno. */
static int make_aside(int parent_fd, char aside[FSD_ASIDE_SIZE])
{
	const char *name = strrchr(aside, '/') + 1;
	const size_t len = strlen(aside);
	AUTO_CLOSE int fd = -1;
	struct stat st;

	for (unsigned number = 2; mkdirat(parent_fd, name, 0700); number++) {
		if (errno != EEXIST)
			return -errno;
		snprintf(aside + len, FSD_ASIDE_SIZE - len, ".%u", number);
	}
	fd = openat(parent_fd, name, FSD_OPEN_DIRECTORY);
	if (fd < 0 || fstat(fd, &st) || fsync(parent_fd))
		return -errno;
	/* The parent's owner may have put a directory of their own in its place. */
	return st.st_uid == geteuid() ? TAKE_FD(fd) : -EPERM;
}

/* A later import takes the owner and mode from the new directory. After a failure that stays private. */
static void make_like(int fd, int model_fd)
{
	struct fsd_entry model = {.dir_fd = model_fd, .name = "."};

	if (!fstat(model_fd, &model.st) && fsd_acl_narrow(&model, &model.st) >= 0 &&
	    !fchown(fd, model.st.st_uid, model.st.st_gid))
		fchmod(fd, (model.st.st_mode & ALLPERMS) | S_IRWXU);
}

/* Moves the entries of `from_fd` to a new directory in its `parent`. `aside` becomes "" if none has moved. 0 or -errno. */
static int move_into(int from_fd, const char *parent, bool is_imported, char aside[FSD_ASIDE_SIZE])
{
	/* By its path, the parent would be on another mount than `from_fd`, and no rename crosses mounts. */
	AUTO_CLOSE const int parent_fd = openat(from_fd, parent, FSD_OPEN_DIRECTORY);
	AUTO_CLOSE const int to_fd = parent_fd < 0 ? -errno : make_aside(parent_fd, aside);
	struct move move = {from_fd, to_fd, 0};
	int rv = to_fd < 0 ? to_fd : fsd_each_name(from_fd, move_entry, &move);

	rv = rv ? rv : move.error;
	if (to_fd < 0 || (rv && !unlinkat(parent_fd, strrchr(aside, '/') + 1, AT_REMOVEDIR))) {
		aside[0] = '\0';
		return rv;
	}
	if (!is_imported)
		make_like(to_fd, from_fd);
	return fsync(to_fd) || fsync(from_fd) ? -errno : rv;
}

int fsd_old_copy_move(const char *mountpoint, int fd, bool is_imported, char beside[FSD_ASIDE_SIZE],
		      char line[FSD_ERRMSG_SIZE])
{
	const char *suffix = is_imported ? IMPORTED : NOT_IMPORTED;
	const bool was_protected = !fsd_beneath_unprotect(fd);
	char inside[FSD_ASIDE_SIZE] = "";
	int rv;

	snprintf(beside, FSD_ASIDE_SIZE, "%s%s", mountpoint, suffix);
	rv = move_into(fd, "..", is_imported, beside);
	if (!beside[0] && (!mkdirat(fd, LOST, 0700) || errno == EEXIST)) {
		snprintf(inside, sizeof(inside), "%s/" LOST "/%s", mountpoint, suffix + 1);
		rv = move_into(fd, LOST, is_imported, inside);
	}

	const int protect_rv = was_protected ? fsd_beneath_protect(fd) : 0;
	const char *aside = beside[0] ? beside : inside;

	if (rv)
		fsd_fail(line, rv,
			 "cannot move everything from beneath the mount (%s), so " STAYS
			 ": run 'dqlitefs umount --unprotect', and move them out of %s%s%s",
			 strerror(-rv), mountpoint, aside[0] ? "; some are already in " : "",
			 aside);
	else if (is_imported)
		fsd_fail(
			line, 0,
			"moved the old files aside to %s%s: delete it when you no longer need them",
			aside, beside[0] ? "" : ", which is visible while nothing is mounted");
	else if (beside[0])
		fsd_fail(
			line, 0,
			"moved files that are not in the cluster from %s aside to %s: to add them, "
			"run on a server: dqlitefs import %s %s",
			mountpoint, aside, FSD_SHELL_WORD(aside), FSD_SHELL_WORD(mountpoint));
	else
		fsd_fail(
			line, 0,
			"moved files that are not in the cluster aside to %s, which is visible while "
			"nothing is mounted: to add them, copy them elsewhere, and import that copy",
			aside);
	if (protect_rv)
		fsd_complain("%s cannot be protected (%s): start the application after the mount",
			     mountpoint, strerror(-protect_rv));
	return rv;
}

/* The bare directory, if `dir` is the mount point. Otherwise a negative number. */
static int open_if_meant(const char *dir, const char *mountpoint)
{
	char path[PATH_MAX];

	return !fsd_path_resolve(dir, path) && !strcmp(path, mountpoint)
		       ? fsd_beneath_open(mountpoint)
		       : -1;
}

static bool has_files(int fd)
{
	return fsd_beneath_names(fd, (char[NAME_MAX]){0}, NAME_MAX) > 0;
}

const char *fsd_old_copy_find(const char *dir, const char *mountpoint)
{
	AUTO_CLOSE const int fd = open_if_meant(dir, mountpoint);
	char path[FSD_ASIDE_SIZE];
	struct stat bare, st;
	time_t latest = 0;

	found[0] = '\0';
	if (fd < 0 || has_files(fd) || fstat(fd, &bare))
		return dir;
	snprintf(path, sizeof(path), "%s" NOT_IMPORTED, mountpoint);
	for (unsigned number = 2; !lstat(path, &st); number++) {
		/* Any user may have made a directory of that name. */
		if (S_ISDIR(st.st_mode) && st.st_uid == bare.st_uid && st.st_ctime >= latest) {
			memcpy(found, path, sizeof(found));
			latest = st.st_ctime;
		}
		snprintf(path, sizeof(path), "%s" NOT_IMPORTED ".%u", mountpoint, number);
	}
	return found[0] ? found : dir;
}

void fsd_old_copy_retire(const char *dir, const char *mountpoint, bool is_complete)
{
	AUTO_CLOSE const int fd = dir == found ? fsd_path_open(dir, FSD_OPEN_DIRECTORY)
					       : open_if_meant(dir, mountpoint);
	char aside[FSD_ASIDE_SIZE], line[FSD_ERRMSG_SIZE];

	if (fd < 0 || !has_files(fd))
		return;
	if (!is_complete) {
		fsd_complain("the old files stay in %s%s", dir,
			     dir == found ? ""
					  : ", beneath the mount, until the node's next start");
		return;
	}
	if (!fsd_old_copy_move(mountpoint, fd, true, aside, line) && dir == found)
		rmdir(dir);
	fsd_complain("%s", line);
}
