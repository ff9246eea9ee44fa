/* Asks the kernel what it has.
 *
 * The kernel tells what its FUSE can do in the INIT request that it sends for every new mount, and
 * whether we may do it (in a user namespace, say) when it is tried. To try without a mount that
 * anybody could see, a file system is made with the mount API's fsopen(2), attached nowhere, and
 * dropped once INIT has been read and answered, and one file been registered for passthrough.
 *
 * The same API makes the tmpfs for the backing files of -shm: a file system that no path leads to
 * cannot be full of another program's files, needs no cleaning up after a crash, and works where
 * /run lies on a disk. And the same gives an instance of fusectl, whether or not one is mounted at
 * /sys/fs/fuse/connections. The root of a user namespace gets none, and uses the one that the host has put there.
 */
#include "mount/kernel.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <sys/sysinfo.h>
#include <sys/vfs.h>
#include <unistd.h>
#include "base/text.h"
#include "mount/fuse.h"
#include "mount/syscalls.h"
#include "raftlog.h"
#include "scope.h"

#define ENABLE_URING "/sys/module/fuse/parameters/enable_uring"
#define FUSECTL_MAGIC 0x65735543 /* fs/fuse/control.c */
#define SHORTEST_TIMEOUT_S 15U	 /* fs/fuse/req_timeout.c */

/* Since Linux 6.9; Debian 12's headers end at 6.1. */
#define INIT_PASSTHROUGH (1ULL << 37)
#define INIT_EXT (1ULL << 30)

struct backing_map {
	int32_t fd;
	uint32_t flags;
	uint64_t padding;
};
#define IOC_BACKING_OPEN _IOW(229, 1, struct backing_map)

struct init_answer {
	struct fuse_out_header header;
	uint32_t major, minor, max_readahead, flags;
	uint16_t max_background, congestion_threshold;
	uint32_t max_write, time_gran;
	uint16_t max_pages, map_alignment;
	uint32_t flags2, max_stack_depth;
	uint32_t unused[6];
};
_Static_assert(sizeof(struct init_answer) == sizeof(struct fuse_out_header) + 64,
	       "fuse_init_out of linux/fuse.h");

/* A mount that is attached nowhere: a descriptor, or -errno. `options` are pairs of key and value, then NULL. */
static int mount_detached(const char *type, const char *const *options, unsigned attributes)
{
	const int fs = fsopen(type, FSOPEN_CLOEXEC);
	int rv = 0;

	if (fs < 0)
		return -errno;
	for (; options && *options && !rv; options += 2)
		rv = fsconfig(fs, FSCONFIG_SET_STRING, options[0], options[1], 0);
	if (!rv)
		rv = fsconfig(fs, FSCONFIG_CMD_CREATE, NULL, NULL, 0);
	if (!rv)
		rv = fsmount(fs, FSMOUNT_CLOEXEC, attributes);
	if (rv < 0)
		rv = -errno;
	close(fs);
	return rv;
}

/* Say that passthrough is wanted, and try it with a file like those of a -shm: newer kernels refuse a memfd. 0 or -errno. */
static int try_passthrough(int device, uint64_t unique, uint32_t minor)
{
	const struct init_answer answer = {
		.header = {.len = sizeof(answer), .unique = unique},
		.major = FUSE_KERNEL_VERSION,
		.minor = minor,
		.flags = INIT_EXT,
		.max_write = 4096,
		.time_gran = 1,
		.flags2 = INIT_PASSTHROUGH >> 32,
		.max_stack_depth = 1,
	};
	char errmsg[FSD_ERRMSG_SIZE];
	AUTO_CLOSE const int tmpfs = fsd_kernel_tmpfs(errmsg);

	if (tmpfs < 0)
		return tmpfs;
	AUTO_CLOSE const int file = openat(tmpfs, "probe", O_RDWR | O_CREAT | O_CLOEXEC, 0600);

	if (file < 0 || write(device, &answer, sizeof(answer)) != sizeof(answer) ||
	    ioctl(device, IOC_BACKING_OPEN, &(struct backing_map){.fd = file}) < 0)
		return -errno;
	return 0;
}

/* The flags of the INIT request that a new FUSE mount brings; `*passthrough` gets 0 or -errno. */
static int probe(int device, uint64_t *flags, int *passthrough)
{
	/* The kernel wants room for the largest request before it hands over any. */
	static union {
		struct fuse_in_header header;
		char bytes[FUSE_MIN_READ_BUFFER + 65536];
	} buf;
	struct {
		uint32_t major, minor, max_readahead, flags, flags2;
	} init = {0};
	struct pollfd pfd = {.fd = device, .events = POLLIN};
	char number[16];
	const char *const options[] = {"fd", number,	 "rootmode", "40000", "user_id",
				       "0",  "group_id", "0",	     NULL};
	int mount, rv = -EIO;

	snprintf(number, sizeof(number), "%d", device);
	mount = mount_detached("fuse", options, 0);
	if (mount < 0)
		return mount;
	if (poll(&pfd, 1, 5000) != 1)
		goto out;
	ssize_t len = read(device, &buf, sizeof(buf));

	if (len < (ssize_t)sizeof(buf.header) || buf.header.opcode != FUSE_INIT)
		goto out;
	len -= (ssize_t)sizeof(buf.header);
	memcpy(&init, buf.bytes + sizeof(buf.header),
	       (size_t)len < sizeof(init) ? (size_t)len : sizeof(init));
	*flags = init.flags;
	if (init.flags & INIT_EXT)
		*flags |= (uint64_t)init.flags2 << 32;
	*passthrough = -EOPNOTSUPP;
	if (*flags & INIT_PASSTHROUGH)
		*passthrough = try_passthrough(device, buf.header.unique, init.minor);
	rv = 0;
out:
	close(mount);
	return rv;
}

static const char *why_no_passthrough(uint64_t flags, int error)
{
	if (!(flags & INIT_PASSTHROUGH))
		return "this kernel has no FUSE passthrough; it needs Linux 6.9 or newer, built with "
		       "CONFIG_FUSE_PASSTHROUGH";
	if (!FSD_LIBFUSE_HAS_PASSTHROUGH)
		return "this build's libfuse has no passthrough; build with libfuse 3.17 or newer";
	if (error)
		return "the kernel refuses FUSE passthrough; it needs CAP_SYS_ADMIN outside of a "
		       "user namespace";
	return NULL;
}

int fsd_kernel_check(const char **no_passthrough, char errmsg[FSD_ERRMSG_SIZE])
{
	uint64_t flags = 0;
	int passthrough = 0, rv, device = open("/dev/fuse", O_RDWR | O_CLOEXEC);

	if (device < 0) {
		rv = -errno;
		return fsd_fail(errmsg, rv, "cannot open /dev/fuse (%s): %s", strerror(-rv),
				rv == -EPERM || rv == -EACCES
					? "let this container or service use that device"
					: "load the kernel module with 'modprobe fuse'");
	}
	rv = probe(device, &flags, &passthrough);
	close(device);
	if (rv)
		return fsd_fail(
			errmsg, rv,
			"cannot make a FUSE file system (%s): dqlitefs needs the capability "
			"CAP_SYS_ADMIN and Linux 5.10 or newer",
			strerror(-rv));
	*no_passthrough = why_no_passthrough(flags, passthrough);
	return 0;
}

int fsd_kernel_switch_uring(bool on)
{
	AUTO_CLOSE const int fd = open(ENABLE_URING, O_WRONLY | O_CLOEXEC);

	return fd < 0 || write(fd, on ? "Y" : "N", 1) != 1 ? -errno : 0;
}

bool fsd_kernel_uring_is_on(void)
{
	AUTO_CLOSE const int fd = open(ENABLE_URING, O_RDONLY | O_CLOEXEC);
	char value;

	return fd >= 0 && read(fd, &value, 1) == 1 && value == 'Y';
}

static bool may_have_uring(void)
{
	AUTO_CLOSE const int fd = open(ENABLE_URING, O_WRONLY | O_CLOEXEC);

	return fd >= 0 || fsd_kernel_uring_is_on();
}

/* Each network namespace has a sysfs of its own, with its own locks. The whole machine has only one tracefs, whose top only root
 * can open. Any user could keep a lock on the other two. */
int fsd_kernel_open_uring_lock(void)
{
	int fd = fsd_kernel_open_in("tracefs", ".", O_RDONLY | O_DIRECTORY);

	if (fd < 0)
		fd = fsd_kernel_open_in("fusectl", ".", O_RDONLY | O_DIRECTORY);
	if (fd < 0)
		fd = open(ENABLE_URING, O_RDONLY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

static int check_libfuse_uring(char why[RLOG_ERRMSG_SIZE])
{
	if (FSD_LIBFUSE_IS_PATCHED)
		return rlog_io_uring_check(why);
	snprintf(why, RLOG_ERRMSG_SIZE,
		 "FUSE over io_uring needs libfuse with our patches; build with scripts/setup");
	return -EOPNOTSUPP;
}

/* The number of processors in the kernel's list, such as "0-3,8", or -errno. A container may fake the list in its /sys. */
long fsd_kernel_count_processors(bool only_online)
{
	AUTO_CLOSE const int fd = fsd_kernel_open_in(
		"sysfs", only_online ? "devices/system/cpu/online" : "devices/system/cpu/possible",
		O_RDONLY);
	AUTO_FREE char *list = NULL;
	long count = fd < 0 ? fd : fsd_text_read(fd, 4096, &list);

	for (char *next = list; next; next = *next == ',' ? next + 1 : NULL) {
		const long first = strtol(next, &next, 10);

		count += 1 + (*next == '-' ? strtol(next + 1, &next, 10) - first : 0);
	}
	return count;
}

bool fsd_kernel_gets_all_queues(void)
{
	return get_nprocs_conf() == fsd_kernel_count_processors(false);
}

int fsd_kernel_uring_check(char why[RLOG_ERRMSG_SIZE])
{
	const int rv = check_libfuse_uring(why);

	if (!rv && !access(ENABLE_URING, F_OK) && !fsd_kernel_gets_all_queues()) {
		snprintf(why, RLOG_ERRMSG_SIZE,
			 "not every possible processor would get a queue; use glibc 2.36 or newer, "
			 "and allow mounts of sysfs");
		return -EOPNOTSUPP;
	}
	if (rv || may_have_uring())
		return rv;
	snprintf(why, RLOG_ERRMSG_SIZE, "%s",
		 access(ENABLE_URING, F_OK)
			 ? "this kernel has no FUSE over io_uring, or a container hides its switch; boot Linux 6.14 or newer, or write Y to " ENABLE_URING " on the host"
			 : "FUSE over io_uring is switched off; write Y to " ENABLE_URING
			   " on the host");
	return -EOPNOTSUPP;
}

int fsd_kernel_uring(enum fsd_use wish, bool *use, char errmsg[FSD_ERRMSG_SIZE])
{
	char why[RLOG_ERRMSG_SIZE];

	*use = false;
	if (wish == FSD_USE_OFF)
		return 0;
	/* The kernel offers the transport even to a process that cannot set up a ring. */
	if (check_libfuse_uring(why) != 0)
		return wish == FSD_USE_ON
			       ? fsd_fail(errmsg, -EOPNOTSUPP, "%s, or leave --fuse-uring=on out", why)
			       : 0;
	*use = may_have_uring();
	if (wish == FSD_USE_ON && !*use)
		return fsd_fail(errmsg, -EOPNOTSUPP,
				"cannot switch FUSE over io_uring on in " ENABLE_URING
				": leave --fuse-uring=on out, or boot Linux 6.14 or newer");
	return 0;
}

/* 0 if the kernel lacks the sysctl. */
static unsigned read_sysctl(const char *path)
{
	AUTO_FREE char *text = NULL;

	return fsd_text_read_file(path, 32, &text) ? 0 : (unsigned)strtoul(text, NULL, 10);
}

unsigned fsd_kernel_request_timeout_s(void)
{
	const unsigned most = read_sysctl("/proc/sys/fs/fuse/max_request_timeout");
	unsigned seconds = read_sysctl("/proc/sys/fs/fuse/default_request_timeout");

	/* INIT can replace the default, but not by "none". So it names a timeout only if one applies anyway. */
	if (seconds && FUSE_VERSION >= 318)
		seconds = UINT16_MAX;
	if (most && (!seconds || most < seconds))
		seconds = most;
	return seconds ? MAX(seconds, SHORTEST_TIMEOUT_S) : 0;
}

int fsd_kernel_tmpfs(char errmsg[FSD_ERRMSG_SIZE])
{
	static const char *const options[] = {"source", "dqlitefs-shm", "mode", "0700", NULL};
	const int mount = mount_detached("tmpfs", options, MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV);

	if (mount >= 0)
		return mount;
	return fsd_fail(errmsg, mount,
			"cannot make a tmpfs for -shm files (%s): dqlitefs needs the capability "
			"CAP_SYS_ADMIN",
			strerror(-mount));
}

/* The fusectl that is mounted at its usual place, or `error`. The empty directory beneath it would deny every connection. */
static int open_mounted_fusectl(int error)
{
	const int fd = open(FSD_FUSECTL, O_PATH | O_DIRECTORY | O_CLOEXEC);
	struct statfs fs;

	if (fd < 0)
		return error;
	if (!fstatfs(fd, &fs) && fs.f_type == FUSECTL_MAGIC)
		return fd;
	close(fd);
	return error;
}

int fsd_kernel_open_in(const char *type, const char *path, int flags)
{
	int mount = mount_detached(type, NULL, 0);
	int fd;

	if (mount < 0 && !strcmp(type, "fusectl"))
		mount = open_mounted_fusectl(mount);
	if (mount < 0)
		return mount;
	fd = openat(mount, path, flags | O_CLOEXEC);
	if (fd < 0)
		fd = -errno;
	close(mount);
	return fd;
}

int fsd_kernel_open_abort(unsigned connection)
{
	char path[32];

	snprintf(path, sizeof(path), "%u/abort", connection);
	return fsd_kernel_open_in("fusectl", path, O_WRONLY);
}
