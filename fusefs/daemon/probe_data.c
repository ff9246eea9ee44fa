#include "daemon/probe_data.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "mount/mountinfo.h"
#include "raftlog.h"

#define ELSEWHERE "give a directory on a local file system, such as ext4 or XFS, with --data DIR"

static const struct fsd_outcome ok = {FSD_FOUND_OK, NULL, NULL};
static const struct fsd_outcome untested = {FSD_FOUND_UNKNOWN, NULL, NULL};
static const struct fsd_outcome unusable = {FSD_FOUND_MISSING, NULL, ELSEWHERE};

/* False: it was "/" already. */
static bool to_parent(char *path)
{
	char *slash = strrchr(path, '/');

	if (!path[1])
		return false;
	slash[slash == path] = '\0';
	return true;
}

static bool find_mount(const char *data, struct fsd_mountinfo *mount)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s", data);
	while (fsd_mountinfo_at(path, mount) != 0)
		if (!to_parent(path))
			return false; /* a chroot without a mount of its own */
	return true;
}

/* A descriptor of the directory, or of its nearest ancestor that exists; or -errno. */
static int open_nearest(const char *data)
{
	char path[PATH_MAX];
	int fd;

	snprintf(path, sizeof(path), "%s", data);
	while ((fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC)) < 0)
		if (errno != ENOENT || !to_parent(path))
			return -errno;
	return fd;
}

bool fsd_probe_data_place(struct fsd_findings *f, const char *data)
{
	struct fsd_mountinfo mount;
	const char *type = find_mount(data, &mount) ? mount.fstype : "an unknown file system";
	int fd;

	if (strcmp(type, FSD_FSTYPE) == 0) {
		fsd_findings_add(f, "data", unusable,
				 "the data directory %s lies inside the dqlitefs mount %s", data,
				 mount.mountpoint);
		return false;
	}
	fd = open_nearest(data);
	if (fd < 0) {
		fsd_findings_add(f, "data", fd == -EACCES && geteuid() != 0 ? untested : unusable,
				 "cannot use the data directory %s (%s)", data, strerror(-fd));
		return false;
	}
	close(fd);
	if (strcmp(type, "tmpfs") == 0 || strcmp(type, "ramfs") == 0)
		fsd_findings_add(
			f, "data",
			(struct fsd_outcome){FSD_FOUND_LIMITED,
					     "the node loses its data when the machine stops",
					     ELSEWHERE},
			"%s is in memory (%s)", data, type);
	else
		fsd_findings_add(f, "data", ok, "%s is on %s", data, type);
	return true;
}

/* 0 or a positive errno. */
static int try_unnamed(int dir_fd, int flags)
{
	const int fd = openat(dir_fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC | flags, 0600);

	if (fd < 0)
		return errno;
	close(fd);
	return 0;
}

/* Returns whether it works; the other probes need it. */
static bool probe_tmpfile(struct fsd_findings *f, int dir_fd, const char *data)
{
	const int error = try_unnamed(dir_fd, 0);

	if (!error)
		fsd_findings_add(f, "o_tmpfile", ok, "unnamed files can be created");
	else if (error == EOPNOTSUPP || error == EISDIR)
		fsd_findings_add(
			f, "o_tmpfile", unusable,
			"the file system of %s has no O_TMPFILE, which large transactions need",
			data);
	else if (error == EACCES && geteuid() != 0)
		fsd_findings_add(f, "o_tmpfile", untested, "this user may not write to %s", data);
	else
		fsd_findings_add(f, "o_tmpfile",
				 (struct fsd_outcome){FSD_FOUND_MISSING, NULL,
						      error == ENOSPC || error == EDQUOT
							      ? "free some space"
							      : ELSEWHERE},
				 "cannot write in the data directory %s (%s)", data,
				 strerror(error));
	return !error;
}

static void probe_direct(struct fsd_findings *f, int dir_fd)
{
	char why[RLOG_ERRMSG_SIZE], *remedy;

	if (try_unnamed(dir_fd, O_DIRECT) != 0) {
		fsd_findings_add(
			f, "o_direct",
			(struct fsd_outcome){FSD_FOUND_LIMITED,
					     "the Raft log takes up page cache; it is as durable",
					     ELSEWHERE},
			"the file system has no O_DIRECT");
		return;
	}
	fsd_findings_add(f, "o_direct", ok, "the Raft log bypasses the page cache");
	if (rlog_sectors_check(dir_fd, why) == 0) {
		fsd_findings_add(f, "sectors", ok, "direct writes of 4096 bytes are accepted");
		return;
	}
	remedy = strstr(why, ": ");
	if (remedy)
		*remedy = '\0';
	fsd_findings_add(f, "sectors",
			 (struct fsd_outcome){FSD_FOUND_MISSING, NULL, remedy ? remedy + 2 : NULL},
			 "%s", why);
}

void fsd_probe_data_features(struct fsd_findings *f, const char *data)
{
	const int dir_fd = open_nearest(data);

	if (dir_fd < 0)
		return;
	if (probe_tmpfile(f, dir_fd, data))
		probe_direct(f, dir_fd);
	close(dir_fd);
}
