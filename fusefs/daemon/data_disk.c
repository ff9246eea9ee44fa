/* The note consists of three strings:
 *
 *   the data directory | 0 | where its file system was mounted | 0 | that file system's ID in hex | 0
 *
 * Device numbers change between boots, and with some file systems the ID does too. So the ID only keeps a node from founding
 * a cluster: a node that joins may have a new disk in the place of a lost one.
 */
#include "daemon/data_disk.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include "mount/beneath.h"
#include "node/log.h"

#define ID_SIZE 24
#define NOTE_SIZE (2 * PATH_MAX + ID_SIZE)

struct disk {
	char mountpoint[PATH_MAX];
	char id[ID_SIZE];
};

static bool is_mount_root(const char *path)
{
	struct statx st;

	return !statx(AT_FDCWD, path, 0, 0, &st) && (st.stx_attributes & STATX_ATTR_MOUNT_ROOT);
}

/* The file system that holds `path`, which is absolute and resolved, or would hold it. */
static void find_disk(const char *path, struct disk *out)
{
	struct statvfs fs = {0};
	char *at = out->mountpoint;

	snprintf(at, sizeof(out->mountpoint), "%s", path);
	while (at[1] && !is_mount_root(at)) {
		char *slash = strrchr(at, '/');

		slash[slash == at] = '\0';
	}
	statvfs(at, &fs);
	snprintf(out->id, sizeof(out->id), "%lx", fs.f_fsid);
}

int fsd_data_disk_check(const struct fsd_options *options, const char *place, const char *data,
			char errmsg[FSD_ERRMSG_SIZE])
{
	char note[NOTE_SIZE + 3] = ""; /* a note that is cut still ends in three strings */
	const int fd = fsd_beneath_open(place);
	const char *mountpoint, *id;
	struct disk now;

	if (fd < 0)
		return 0;
	fsd_beneath_read_note(fd, note, NOTE_SIZE);
	close(fd);
	if (options->starts_empty || strcmp(note, data) != 0)
		return 0;
	mountpoint = note + strlen(note) + 1;
	id = mountpoint + strlen(mountpoint) + 1;
	find_disk(data, &now);
	/* A disk that is mounted in a new place on the way to it is a new disk, not a missing one. */
	if (strlen(now.mountpoint) < strlen(mountpoint))
		return fsd_fail(
			errmsg, -ENODEV,
			"the data directory %s holds no node, and the file system that held "
			"it last time is not mounted at %s: mount it, or give --start-empty "
			"to start a new, empty node",
			data, mountpoint);
	if (options->member.join[0] || (!strcmp(now.mountpoint, mountpoint) && !strcmp(now.id, id)))
		return 0;
	return fsd_fail(errmsg, -ENODEV,
			"the data directory %s holds no node, and was on another file system last "
			"time: check what is mounted at %s, or give --start-empty to start a new, "
			"empty cluster",
			data, now.mountpoint);
}

void fsd_data_disk_note(const char *data, int beneath_fd)
{
	char note[NOTE_SIZE];
	struct disk disk;
	int len;

	if (beneath_fd < 0)
		return;
	find_disk(data, &disk);
	len = snprintf(note, sizeof(note), "%s%c%s%c%s", data, 0, disk.mountpoint, 0, disk.id);
	fsd_beneath_write_note(beneath_fd, note, (size_t)len + 1);
}
