/* Reading /proc/self/mountinfo (proc(5)). */
#ifndef FUSEFS_MOUNTINFO_H
#define FUSEFS_MOUNTINFO_H

#include <limits.h>
#include <stdbool.h>

#define FSD_FSTYPE "fuse.dqlitefs"
#define FSD_STATUS_SOCKET ".dqlitefs-status" /* in the top directory of such a mount: status_socket.h */
#define FSD_STATUS_SOCKET_ID 3		     /* its inode number, below those of mount/numbers.h */

struct fsd_mountinfo {
	int id, parent;
	unsigned device; /* the minor number of one without a disk, whose major is 0; else 0 */
	bool read_only; /* this mount, whatever its file system is */
	bool is_idmapped;
	char folder[PATH_MAX]; /* that a bind shows, as "a/b/"; empty for the top of the file system */
	char mountpoint[PATH_MAX];
	char fstype[64];
	char source[PATH_MAX]; /* of ours: the data directory */
};

/* The topmost mount at exactly `mountpoint` (an absolute path). 0, -ENOENT, -errno. */
int fsd_mountinfo_at(const char *mountpoint, struct fsd_mountinfo *out);

/* How many mounts lie at exactly `mountpoint`, on top of each other; 0 where that cannot be told. */
unsigned fsd_mountinfo_count(const char *mountpoint);

/* Is another file system mounted inside the mount `id`? The kernel refuses to unmount it then. */
bool fsd_mountinfo_has_child(int id);

/* Is a file system without a disk mounted anywhere whose device has that minor number? */
bool fsd_mountinfo_has_device(unsigned minor);

/* Is it mounted, with another source than `data`? False if that cannot be told. */
bool fsd_mountinfo_has_other_source(unsigned minor, const char *data);

/* May something be mounted on or below this directory? Its path is relative to any mount. */
bool fsd_mountinfo_may_be_below(const char *directory);

/* Where a mount is made before it is moved to its place, for mkdtemp(). The second is for containers whose root file
 * system is read-only. */
#define FSD_MOUNT_ASIDE "/run/dqlitefs-XXXXXX"
#define FSD_MOUNT_ASIDE_OTHERWISE "/dev/shm/dqlitefs-XXXXXX"

/* A mount of ours whose data directory is `data`, not one that is aside. 0, -ENOENT, -errno. */
int fsd_mountinfo_of_data(const char *data, struct fsd_mountinfo *out);

/* The same, but only one that is aside. */
int fsd_mountinfo_aside(const char *data, struct fsd_mountinfo *out);

/* Visits each mount of ours that is not aside, in the order of the table. 0 or -errno. */
int fsd_mountinfo_each(void (*visit)(void *arg, const struct fsd_mountinfo *mount), void *arg);

/* A descriptor of it, which poll(2) knows for POLLPRI when the mounts have changed; or -errno. */
int fsd_mountinfo_open(void);

/* Finds the mount `id` of the file system whose minor device number is `device`. The ID alone is not enough: the kernel
 * gives it to the next mount as soon as this one is gone. `fd` is of fsd_mountinfo_open(), so that no lack of
 * descriptors stands in the way; -1: open one. 0, -ENOENT, -errno. */
int fsd_mountinfo_by_id(int fd, int id, unsigned device, struct fsd_mountinfo *out);

/* Undo the \ooo escapes of a field, in place. */
void fsd_mountinfo_unescape(char *field);

/* The fields of a line, which point into it. */
struct fsd_mount_line {
	char *id, *parent, *device, *root, *point, *options, *fstype, *source;
	bool is_shared; /* it passes new mounts on */
	bool receives;	/* it gets the new mounts of another */
};

/* Splits and unescapes a line in place; false when it is no line of mountinfo. */
bool fsd_mountinfo_split(char *line, struct fsd_mount_line *out);

/* One line into `out`; false when it is no line of mountinfo. */
bool fsd_mountinfo_parse(char *line, struct fsd_mountinfo *out);

#endif
