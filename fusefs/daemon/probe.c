#include "daemon/probe.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/capability.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>
#include "base/space.h"
#include "base/text.h"
#include "daemon/daemon.h"
#include "mount/kernel.h"
#include "mount/locktrace.h"
#include "mount/mountinfo.h"
#include "mount/session.h"
#include "peer_disks.h"
#include "raftlog.h"
#include "scope.h"

/* ---- findings ----------------------------------------------------------------------------------- */

void fsd_findings_add(struct fsd_findings *f, const char *name, struct fsd_outcome outcome,
		      const char *format, ...)
{
	struct fsd_finding *finding;
	va_list args;

	assert(f->count < FSD_FINDINGS_MAX);
	finding = &f->all[f->count++];
	finding->name = name;
	finding->verdict = outcome.verdict;
	finding->cost = outcome.cost ? outcome.cost : "";
	snprintf(finding->remedy, sizeof(finding->remedy), "%s",
		 outcome.remedy ? outcome.remedy : "");
	va_start(args, format);
	vsnprintf(finding->found, sizeof(finding->found), format, args);
	va_end(args);
}

/* ---- the kernel --------------------------------------------------------------------------------- */

#define VERSION(major, minor) ((major)*1000 + (minor))
#define AS_ROOT "run it with sudo"

static const struct fsd_outcome ok = {FSD_FOUND_OK, NULL, NULL};
static const struct fsd_outcome untested = {FSD_FOUND_UNKNOWN, NULL, NULL};

static struct fsd_outcome missing(const char *remedy)
{
	return (struct fsd_outcome){FSD_FOUND_MISSING, NULL, remedy};
}

static struct fsd_outcome limited(const char *cost, const char *remedy)
{
	return (struct fsd_outcome){FSD_FOUND_LIMITED, cost, remedy};
}

/* Ends `line` in front of the first `separator`, and returns what follows it; NULL if there is none. */
static const char *cut(char *line, const char *separator)
{
	char *at = strstr(line, separator);

	if (!at)
		return NULL;
	*at = '\0';
	return at + strlen(separator);
}

static unsigned long kernel_version(struct utsname *names)
{
	unsigned long major;
	char *end;

	uname(names);
	major = strtoul(names->release, &end, 10);
	return VERSION(major, *end == '.' ? strtoul(end + 1, NULL, 10) : 0);
}

/* ---- what every node needs ----------------------------------------------------------------------- */

static void probe_fuse(struct fsd_findings *f, struct fsd_fuse_support *fuse)
{
	char why[FSD_ERRMSG_SIZE];
	const char *remedy;

	*fuse = (struct fsd_fuse_support){0};
	if (geteuid() != 0 && access("/dev/fuse", F_OK) == 0) {
		fsd_findings_add(f, "fuse", untested, "/dev/fuse exists; only root can try it");
		return;
	}
	fuse->works = fsd_kernel_check(&fuse->no_passthrough, why) == 0;
	if (fuse->works) {
		fsd_findings_add(f, "fuse", ok, "/dev/fuse and CAP_SYS_ADMIN make a file system");
		return;
	}
	remedy = cut(why, ": ");
	fsd_findings_add(f, "fuse", missing(remedy), "%s", why);
}

static void probe_system(struct fsd_findings *f)
{
	struct utsname names;

	if (kernel_version(&names) >= VERSION(5, 10))
		fsd_findings_add(f, "kernel", ok, "Linux %s on %s, pages of %ld KiB", names.release,
				 names.machine, sysconf(_SC_PAGESIZE) >> 10);
	else
		fsd_findings_add(f, "kernel", missing("boot Linux 5.10 or newer"),
				 "Linux %s is too old", names.release);
	if (geteuid() == 0)
		fsd_findings_add(f, "user", ok, "root");
	else
		fsd_findings_add(f, "user", missing(AS_ROOT), "mount needs root");
	if (access("/proc/self/mountinfo", R_OK) == 0)
		fsd_findings_add(f, "proc", ok, "/proc is mounted");
	else
		fsd_findings_add(f, "proc", missing("mount it with 'mount -t proc proc /proc'"),
				 "/proc is not mounted");
}

/* Adds a finding if the guard could not abort the mount's connection. */
static void probe_fusectl(struct fsd_findings *f)
{
	static const char cost[] = "a daemon that is killed can hang, and is then not restarted";
	static const char remedy[] = "bind the host's " FSD_FUSECTL " into the container, writable";
	AUTO_CLOSE const int fd = fsd_kernel_open_in("fusectl", ".", O_PATH);
	struct statvfs fs;

	if (fd < 0)
		fsd_findings_add(f, "fusectl", limited(cost, remedy),
				 "fusectl is not mounted, and cannot be: %s", strerror(-fd));
	else if (!fstatvfs(fd, &fs) && (fs.f_flag & ST_RDONLY))
		fsd_findings_add(f, "fusectl", limited(cost, remedy),
				 "fusectl is mounted read-only");
}

/* Adds a finding if the kernel limits the time for a request. */
static void probe_request_timeout(struct fsd_findings *f)
{
	static const char cost[] = "a lock call that waits so long fails with ENOLCK, and any "
				   "other request that takes so long aborts the mount";
	static const char remedy[] = "set the sysctls fs.fuse.default_request_timeout and "
				     "fs.fuse.max_request_timeout to 0";
	const unsigned seconds = fsd_kernel_request_timeout_s();

	if (seconds)
		fsd_findings_add(f, "request_timeout", limited(cost, remedy),
				 "the kernel allows a FUSE request %u seconds", seconds);
}

void fsd_probe_needs(struct fsd_findings *f, struct fsd_fuse_support *fuse)
{
	probe_system(f);
	probe_fuse(f, fuse);
	if (fuse->works)
		probe_fusectl(f);
	probe_request_timeout(f);
}

/* ---- capabilities (base/privileges.c lists what each is for) ------------------------------------- */

#define GRANT(names) \
	"grant " names " (--cap-add of a container, CapabilityBoundingSet= of a service)"

static const struct capability {
	const char *finding, *name;
	unsigned number;
	const char *cost; /* NULL: a node needs it */
} capabilities[] = {
	{"cap_dac_override", "CAP_DAC_OVERRIDE", CAP_DAC_OVERRIDE, NULL},
	{"cap_chown", "CAP_CHOWN", CAP_CHOWN, NULL},
	{"cap_fowner", "CAP_FOWNER", CAP_FOWNER, NULL},
	{"cap_sys_ptrace", "CAP_SYS_PTRACE", CAP_SYS_PTRACE,
	 "the daemon cannot see which files another user's program has open"},
	{"cap_linux_immutable", "CAP_LINUX_IMMUTABLE", CAP_LINUX_IMMUTABLE,
	 "while nothing is mounted, programs can create unreplicated files in the mount point"},
	{"cap_sys_nice", "CAP_SYS_NICE", CAP_SYS_NICE,
	 "Raft's threads run at normal priority, so a busy machine causes elections sooner"},
};

void fsd_probe_capabilities(struct fsd_findings *f)
{
	struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
	struct __user_cap_data_struct own[2];
	const unsigned before = f->count;
	char remedy[128];

	if (geteuid() != 0 || syscall(SYS_capget, &header, own)) {
		fsd_findings_add(f, "capabilities", untested,
				 "this process cannot determine root's capabilities");
		return;
	}
	for (size_t i = 0; i < sizeof(capabilities) / sizeof(capabilities[0]); i++) {
		const struct capability *c = &capabilities[i];

		if (own[CAP_TO_INDEX(c->number)].effective & CAP_TO_MASK(c->number))
			continue;
		snprintf(remedy, sizeof(remedy), GRANT("%s"), c->name);
		if (c->cost)
			fsd_findings_add(f, c->finding, limited(c->cost, remedy), "no %s", c->name);
		else
			fsd_findings_add(f, c->finding, missing(remedy),
					 "without %s the node cannot keep files of other users",
					 c->name);
	}
	if (f->count == before)
		fsd_findings_add(f, "capabilities", ok, "none is missing");
}

/* How many IDs this process's user namespace has, by /proc/self/uid_map or gid_map. Without such a file it has all. */
static uint64_t count_ids(const char *map)
{
	FILE *file = fopen(map, "re");
	char range[16];
	uint64_t count = 0;

	if (!file)
		return UINT32_MAX;
	while (fscanf(file, "%*s %*s %15s", range) == 1)
		count += strtoull(range, NULL, 10);
	fclose(file);
	return count;
}

/* Adds a finding if the user namespace lacks IDs, as in a rootless container. No capability lets root give a file to those. */
static void probe_owners(struct fsd_findings *f)
{
	static const char remedy[] =
		"give the container more IDs (/etc/subuid and /etc/subgid), or "
		"run it without a user namespace";
	const uint64_t users = count_ids("/proc/self/uid_map");
	const uint64_t groups = count_ids("/proc/self/gid_map");

	if (users < 2 || groups < 2)
		fsd_findings_add(f, "owners", missing(remedy),
				 "in a user namespace with only root, a tiebreaker cannot keep the "
				 "owners of files, which it passes on to the servers");
	else if (users < UINT32_MAX || groups < UINT32_MAX)
		fsd_findings_add(f, "owners",
				 limited("a file with another owner or group stops the tiebreaker",
					 remedy),
				 "the user namespace has %" PRIu64 " user IDs and %" PRIu64
				 " group IDs",
				 users, groups);
}

void fsd_probe_tiebreaker_needs(struct fsd_findings *f)
{
	static const struct capability needed[] = {
		{.name = "CAP_CHOWN", .number = CAP_CHOWN},
		{.name = "CAP_DAC_OVERRIDE", .number = CAP_DAC_OVERRIDE},
		{.name = "CAP_FOWNER", .number = CAP_FOWNER},
		{.name = "CAP_FSETID", .number = CAP_FSETID},
	};
	struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
	struct __user_cap_data_struct own[2] = {0};
	char names[80] = "", remedy[192];

	probe_system(f);
	if (geteuid() != 0)
		return;
	syscall(SYS_capget, &header, own);
	for (size_t i = 0; i < sizeof(needed) / sizeof(needed[0]); i++)
		if (!(own[CAP_TO_INDEX(needed[i].number)].effective &
		      CAP_TO_MASK(needed[i].number)))
			FSD_APPEND(names, "%s%s", names[0] ? ", " : "", needed[i].name);
	snprintf(remedy, sizeof(remedy), GRANT("%s"), names);
	if (names[0])
		fsd_findings_add(
			f, "capabilities", missing(remedy),
			"without %s a tiebreaker cannot keep the owners and modes of files, "
			"which it passes on to the servers",
			names);
	else
		fsd_findings_add(f, "capabilities", ok, "a tiebreaker lacks none");
	probe_owners(f);
}

/* ---- features with a fallback -------------------------------------------------------------------- */

static const char *shm_word(bool cached)
{
	return cached ? "cached" : "passthrough";
}

static const char *fuse_word(bool uring)
{
	return uring ? "io_uring" : "/dev/fuse";
}

static json_t *paths_json(const char *shm, const char *fuse, const char *log, json_t *tracepoint)
{
	return json_pack("{s:s?, s:s?, s:s, s:o}", "shm", shm, "fuse", fuse, "log", log,
			 "lock_tracepoint", tracepoint);
}

static const char *probe_shm(struct fsd_findings *f, const struct fsd_fuse_support *fuse)
{
	static const char cost[] =
		"followers make more FUSE requests per transaction, and after the daemon has died an "
		"application can get SIGBUS instead of an I/O error";
	struct utsname names;
	const char *remedy;
	char why[256];

	if (!fuse->works && kernel_version(&names) < VERSION(6, 9)) {
		fsd_findings_add(
			f, "shm", limited(cost, "boot Linux 6.9 or newer"),
			"-shm files are cached: this kernel is too old for FUSE passthrough");
		return shm_word(true);
	}
	if (!fuse->works) {
		fsd_findings_add(
			f, "shm", untested,
			"this kernel is new enough for FUSE passthrough, which was not tried");
		return NULL;
	}
	if (!fuse->no_passthrough) {
		fsd_findings_add(f, "shm", ok, "-shm files use FUSE passthrough");
		return shm_word(false);
	}
	snprintf(why, sizeof(why), "%s", fuse->no_passthrough);
	remedy = cut(why, "; ");
	fsd_findings_add(f, "shm", limited(cost, remedy), "-shm files are cached: %s", why);
	return shm_word(true);
}

static const char *probe_transport(struct fsd_findings *f, const char *shm)
{
	static const char cost[] = "each FUSE request needs more system calls";
	char why[RLOG_ERRMSG_SIZE];
	const char *remedy;

	if (shm && strcmp(shm, shm_word(true)) == 0) {
		fsd_findings_add(
			f, "transport", limited(cost, NULL),
			"FUSE requests use /dev/fuse, as they always do with cached -shm files");
		return fuse_word(false);
	}
	if (!shm) {
		fsd_findings_add(f, "transport", untested, "depends on FUSE passthrough");
		return NULL;
	}
	if (fsd_kernel_uring_check(why) == 0) {
		fsd_findings_add(f, "transport", ok, "FUSE requests use io_uring");
		return fuse_word(true);
	}
	remedy = cut(why, "; ");
	fsd_findings_add(f, "transport", limited(cost, remedy), "FUSE requests use /dev/fuse: %s",
			 why);
	return fuse_word(false);
}

static const char *probe_log(struct fsd_findings *f)
{
	char why[RLOG_ERRMSG_SIZE];
	const char *remedy;

	if (rlog_io_uring_check(why) == 0) {
		fsd_findings_add(f, "log", ok, "the Raft log and the network use io_uring");
		return rlog_backend_name(RLOG_BACKEND_IO_URING);
	}
	remedy = cut(why, "; ");
	fsd_findings_add(
		f, "log",
		limited("a commit needs more system calls, and a second thread for its write",
			remedy),
		"the Raft log and the network use epoll: %s", why);
	return rlog_backend_name(RLOG_BACKEND_EPOLL);
}

static json_t *probe_locks(struct fsd_findings *f)
{
	int rv;

	if (geteuid() != 0) {
		fsd_findings_add(f, "locks", untested, "only root can try the lock tracepoint");
		return json_null();
	}
	rv = fsd_locktrace_check();
	if (rv == 0)
		fsd_findings_add(f, "locks", ok,
				 "the lock tracepoint reports when a transaction ends");
	else
		fsd_findings_add(
			f, "locks",
			limited("with --mode=single, transactions without a journal and without "
				"fsync may be replicated late; the mode all needs no tracing",
				"allow perf_event_open() and tracefs (CAP_SYS_ADMIN outside of a "
				"user namespace)"),
			"the tracepoint filelock:posix_lock_inode is unavailable (%s)",
			strerror(-rv));
	return json_boolean(rv == 0);
}

json_t *fsd_probe_paths(struct fsd_findings *f, const struct fsd_fuse_support *fuse)
{
	const char *shm = probe_shm(f, fuse);
	const char *transport = probe_transport(f, shm);
	const char *log = probe_log(f);

	return paths_json(shm, transport, log, probe_locks(f));
}

/* Is the tracepoint usable? The daemon attaches to it only while it needs it, so its rights count. */
static bool has_tracepoint(struct fsd *fs)
{
	static _Atomic int known = 1; /* 0 or -errno once it is known */
	int rv = atomic_load(&known);

	if (rv > 0)
		rv = fsd_locktrace_check_rights();
	if (rv != -EMFILE && rv != -ENFILE && rv != -ENOMEM)
		atomic_store(&known, rv);
	return rv == 0;
}

json_t *fsd_paths_in_use(struct fsd *fs)
{
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	if (fs->daemon->identity.is_tiebreaker)
		return paths_json(NULL, NULL, rlog_backend_name(status.backend), json_false());
	return paths_json(shm_word(fs->cached_shm),
			  fuse_word(fsd_session_is_over_uring(fs->session)),
			  rlog_backend_name(status.backend), json_boolean(has_tracepoint(fs)));
}

/* ---- the data directory ------------------------------------------------------------------------- */

#define ELSEWHERE "give a directory on a local file system, such as ext4 or XFS, with --data DIR"

static const struct fsd_outcome unusable = {FSD_FOUND_MISSING, NULL, ELSEWHERE};

/* Cuts the last name off `path`. False: it was "/" already. */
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

/* Tries to create an O_TMPFILE file with these additional flags. 0 or a positive errno. */
static int try_unnamed(int dir_fd, int flags)
{
	const int fd = openat(dir_fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC | flags, 0600);

	if (fd < 0)
		return errno;
	close(fd);
	return 0;
}

/* Adds the finding for O_TMPFILE. Returns whether that works; the other probes need it. */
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
	char why[RLOG_ERRMSG_SIZE];
	const char *remedy;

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
	remedy = cut(why, ": ");
	fsd_findings_add(f, "sectors", missing(remedy), "%s", why);
}

/* Adds a finding if few inodes are left. */
static void probe_inodes(struct fsd_findings *f, int dir_fd)
{
	struct statvfs fs;

	if (!fstatvfs(dir_fd, &fs) &&
	    fsd_inodes_are_low(wrep_inodes_available(fs.f_ffree, fs.f_files), fs.f_files))
		fsd_findings_add(f, "inodes",
				 (struct fsd_outcome){FSD_FOUND_LIMITED,
						      "programs can create few more files, or none",
						      "remove some files from that file system"},
				 "only %" PRIu64 " of %" PRIu64 " inodes are free",
				 (uint64_t)fs.f_ffree, (uint64_t)fs.f_files);
}

void fsd_probe_data_features(struct fsd_findings *f, const char *data)
{
	const int dir_fd = open_nearest(data);

	if (dir_fd < 0)
		return;
	probe_inodes(f, dir_fd);
	if (probe_tmpfile(f, dir_fd, data))
		probe_direct(f, dir_fd);
	close(dir_fd);
}
