/* In the good case: the session is mounted aside, the guard is told of it, the session starts, and the clone is opened.
 * Only then is the mount moved to the mount point, in place of a killed daemon's if there is one. So no application
 * holds the lock of its top directory while the clone is made, and none sees a read-only mount writable.
 */
#include "mount/place.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include "base/carry.h"
#include "base/log.h"
#include "mount/aside.h"
#include "mount/clone.h"
#include "mount/guard.h"
#include "mount/lost_commits.h"
#include "mount/mountinfo.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "mount/status_socket.h"
#include "mount/syscalls.h"
#include "mount/transport.h"

struct fsd_place {
	bool dead; /* at the mount point is a mount of a daemon that was killed */
	_Atomic int mount_id;
	unsigned device;
	int mounts_fd; /* /proc/self/mountinfo, or -1 */
};

struct fsd_place *fsd_place_new(void)
{
	struct fsd_place *p = calloc(1, sizeof(*p));

	if (p)
		p->mounts_fd = -1;
	return p;
}

void fsd_place_replaces_dead(struct fsd_place *p)
{
	p->dead = true;
}

bool fsd_place_is_dead(const struct fsd_place *p)
{
	return p->dead;
}

unsigned fsd_place_device(const struct fsd_place *p)
{
	return p->device;
}

int fsd_place_watch(struct fsd_place *p)
{
	return p->mounts_fd = fsd_mountinfo_open();
}

/* The id of the topmost mount at `path` ("": of `dir_fd` itself), without asking ourselves for anything. Its
 * connection's number, too. */
static int read_mount_id(int dir_fd, const char *path, unsigned *connection)
{
	struct statx stx;

	if (statx(dir_fd, path, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT | AT_EMPTY_PATH, STATX_MNT_ID,
		  &stx))
		return -errno;
	if (connection)
		*connection = stx.stx_dev_minor;
	return (int)stx.stx_mnt_id;
}

static void start_guarding(struct fsd *fs, int device_fd)
{
	const unsigned connection = fs->place->device;
	uint64_t first;
	int rv = fsd_guard_watch(fs->guard, connection);

	if (!rv)
		rv = fsd_guard_hold(fs->guard, FSD_GUARDED_DEVICE, device_fd);
	if (!rv)
		rv = fsd_guard_hold(fs->guard, FSD_GUARDED_SHM, fs->shm_fd);
	/* All works without it, so this does not stop the mount. */
	if (rv)
		fsd_log('W',
			"the mount has no guard error=%s: if the daemon is killed and does not "
			"exit, write 1 to /sys/fs/fuse/connections/%u/abort (type fusectl)",
			strerror(-rv), connection);
	fsd_numbers_of_databases(fs->numbers, &first);
	fsd_lost_commits_mounted(fs->data_path, connection, first, !fs->cluster_locks);
}

/* Take the place of the mount that a killed daemon left: first beneath it, then it goes. At no moment
 * is the bare directory there, in which an application would make itself a new, unreplicated
 * database. `fd`: the new mount. */
static int replace_dead_mount(struct fsd *fs, int fd)
{
	if (move_mount(fd, "", AT_FDCWD, fs->mountpoint,
		       MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_BENEATH) == 0)
		return umount2(fs->mountpoint, MNT_DETACH | UMOUNT_NOFOLLOW) ? -errno : 0;
	/* Before Linux 6.5, and where mount propagation forbids "beneath", there is a gap of microseconds. */
	if (umount2(fs->mountpoint, MNT_DETACH | UMOUNT_NOFOLLOW) ||
	    move_mount(fd, "", AT_FDCWD, fs->mountpoint, MOVE_MOUNT_F_EMPTY_PATH))
		return -errno;
	return 0;
}

/* This mount alone: the file system stays writable for the clone, through which the applier takes SQLite's locks. */
static int make_read_only(const char *path)
{
	struct statvfs st;
	unsigned long flags = MS_REMOUNT | MS_BIND | MS_RDONLY;

	if (statvfs(path, &st))
		return -errno;
	flags |= (st.f_flag & ST_NOSUID ? MS_NOSUID : 0) | (st.f_flag & ST_NODEV ? MS_NODEV : 0) |
		 (st.f_flag & ST_NOEXEC ? MS_NOEXEC : 0) |
		 (st.f_flag & FSD_ST_NOSYMFOLLOW ? MS_NOSYMFOLLOW : 0);
	return mount(NULL, path, NULL, flags, NULL) ? -errno : 0;
}

static int move_to_mountpoint(struct fsd *fs, const char *aside)
{
	int fd, rv = fs->read_only ? make_read_only(aside) : 0;

	if (rv)
		return rv;
	fd = open_tree(AT_FDCWD, aside, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
	if (fd < 0)
		return -errno;
	fs->place->mount_id = read_mount_id(fd, "", NULL);
	if (fs->place->dead)
		rv = replace_dead_mount(fs, fd);
	else if (move_mount(fd, "", AT_FDCWD, fs->mountpoint, MOVE_MOUNT_F_EMPTY_PATH))
		rv = -errno;
	close(fd);
	return rv;
}

static void remove_aside_directories(char *aside)
{
	char *name = strrchr(aside, '/');

	rmdir(aside);
	if (strcmp(name, FSD_MOUNT_ASIDE_BELOW) != 0)
		return;
	*name = '\0';
	rmdir(aside);
}

/* Mounts aside, left by daemons of this data directory that were killed before they had moved them. None
 * of these daemons lives, because we have the lock. */
static void remove_left_aside(const struct fsd *fs)
{
	struct fsd_mountinfo m;

	while (!fsd_mountinfo_aside(fs->data_path, &m) &&
	       !umount2(m.mountpoint, MNT_DETACH | UMOUNT_NOFOLLOW))
		remove_aside_directories(m.mountpoint);
}

static int mount_by_way_of(struct fsd *fs, const char *aside, fsd_fill_fn *fill, void *arg,
			   char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd_place *p = fs->place;
	int rv = fsd_session_mount(fs->session, aside);

	if (rv)
		return fsd_fail(errmsg, rv, "cannot mount at %s: %s", fs->mountpoint,
				fsd_session_complaint("libfuse gave no reason"));
	p->mount_id = read_mount_id(AT_FDCWD, aside, &p->device);
	start_guarding(fs, fsd_session_device(fs->session));
	rv = fsd_session_start(fs, errmsg);
	if (rv)
		return rv;
	rv = fs->uring ? fsd_transport_await(fs, aside) : 0;
	if (rv)
		return fsd_fail(errmsg, rv,
				"FUSE over io_uring did not start (%s): mount with --fuse-uring=off",
				strerror(-rv));
	rv = fsd_clone_open(fs, aside);
	if (rv)
		return fsd_fail(errmsg, rv, "cannot clone the mount: %s", strerror(-rv));
	fsd_status_socket_open(fs);
	rv = fill(arg, aside);
	if (rv)
		return rv;
	wrep_read_only(fs->wrep, fs->read_only);
	rv = move_to_mountpoint(fs, aside);
	if (rv)
		return fsd_fail(errmsg, rv,
				p->dead ? "cannot replace the dead mount at %s: %s: umount it"
					: "cannot mount at %s: %s",
				fs->mountpoint, strerror(-rv));
	p->dead = false;
	return 0;
}

int fsd_place_mount(struct fsd *fs, fsd_fill_fn *fill, void *arg, char errmsg[FSD_ERRMSG_SIZE])
{
	char preferred[] = FSD_MOUNT_ASIDE, otherwise[] = FSD_MOUNT_ASIDE_OTHERWISE;
	char aside[sizeof(otherwise) + sizeof(FSD_MOUNT_ASIDE_BELOW)];
	const char *parent;
	int rv;

	remove_left_aside(fs);
	parent = mkdtemp(preferred);
	if (!parent)
		parent = mkdtemp(otherwise);
	if (parent)
		snprintf(aside, sizeof(aside), "%s" FSD_MOUNT_ASIDE_BELOW, parent);
	if (!parent || mkdir(aside, 0700))
		return fsd_fail(errmsg, -errno,
				"cannot make a directory in /run or /dev/shm (%s): make one of them "
				"writable",
				strerror(errno));
	rv = fsd_transport_prepare(fs, errmsg);
	if (!rv)
		rv = mount_by_way_of(fs, aside, fill, arg, errmsg);
	fsd_transport_restore(fs);
	umount2(aside, MNT_DETACH | UMOUNT_NOFOLLOW);
	remove_aside_directories(aside);
	if (rv)
		return rv;
	fsd_log('I', "mounted mountpoint=%s data=%s transport=%s shm=%s", fs->mountpoint,
		fs->data_path, fsd_session_is_over_uring(fs->session) ? "io_uring" : "/dev/fuse",
		fs->cached_shm ? "cached" : "passthrough");
	return 0;
}

void fsd_place_carry(const struct fsd *fs)
{
	fsd_carry("mount_id", json_integer(fs->place->mount_id));
	fsd_carry("device", json_integer(fs->place->device));
	fsd_carry_fd("device", fsd_session_device(fs->session));
	fsd_carry_fd("status", fs->status_fd);
	fsd_clone_carry(fs->clone);
}

void fsd_place_inherit(struct fsd *fs)
{
	fs->place->mount_id = (int)json_integer_value(fsd_carried("mount_id"));
	fs->place->device = (unsigned)json_integer_value(fsd_carried("device"));
	fs->status_fd = fsd_carried_fd("status");
	start_guarding(fs, fsd_carried_fd("device"));
	fsd_guard_hold(fs->guard, FSD_GUARDED_MOUNT, fsd_carried_fd("clone"));
	fsd_guard_relieve_previous();
}

/* No other file system gets our device number while the clone or the guard holds ours. */
static int find_mount(const struct fsd_place *p, struct fsd_mountinfo *out)
{
	return fsd_mountinfo_by_id(p->mounts_fd, p->mount_id, p->device, out);
}

bool fsd_place_is_visible(const struct fsd *fs)
{
	struct fsd_mountinfo m;

	return find_mount(fs->place, &m) != -ENOENT; /* also when that cannot be told */
}

bool fsd_place_is_detached(const struct fsd *fs)
{
	const struct fsd_place *p = fs->place;
	struct fsd_mountinfo m;

	/* It may only be covered, or have moved. */
	return read_mount_id(AT_FDCWD, fs->mountpoint, NULL) != p->mount_id &&
	       fsd_mountinfo_by_id(-1, p->mount_id, p->device, &m) != 0;
}

bool fsd_place_look(struct fsd *fs)
{
	struct fsd_mountinfo m;
	const int rv = find_mount(fs->place, &m);

	if (!rv)
		wrep_read_only(fs->wrep, m.read_only);
	return rv != -ENOENT;
}

void fsd_place_detach(struct fsd *fs)
{
	/* Somebody may have mounted something else on top: that stays. */
	if (fsd_place_is_visible(fs) &&
	    read_mount_id(AT_FDCWD, fs->mountpoint, NULL) == fs->place->mount_id)
		umount2(fs->mountpoint, MNT_DETACH | UMOUNT_NOFOLLOW);
}
