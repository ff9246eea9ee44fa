#include "daemon/probe.h"

#include <errno.h>
#include <linux/capability.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>
#include "daemon/wish.h"
#include "mount/kernel.h"
#include "mount/locktrace.h"
#include "mount/session.h"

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

void fsd_probe_needs(struct fsd_findings *f, struct fsd_fuse_support *fuse)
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
	probe_fuse(f, fuse);
}

/* ---- capabilities (node/privileges.c lists what each is for) ------------------------------------- */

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
				 "the lock tracepoint reports which programs want "
				 "to write");
	else
		fsd_findings_add(
			f, "locks",
			limited("leadership does not follow writers: on a follower they get "
				"\"database is locked\"",
				"allow perf_event_open() and tracefs (CAP_SYS_ADMIN outside of a "
				"user namespace), or write on the leader"),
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

/* The daemon attaches to the tracepoint only while it needs it. Until that has failed, its rights count. */
static bool has_tracepoint(struct fsd *fs)
{
	static _Atomic int known = 1; /* 0 or -errno once it is known */
	int rv = atomic_load(&known);
	struct fsd_wish_state wish;

	if (rv > 0)
		rv = fsd_locktrace_check_rights();
	if (rv != -EMFILE && rv != -ENFILE && rv != -ENOMEM)
		atomic_store(&known, rv);
	fsd_wish_state(fs->wish, &wish);
	return rv == 0 && !wish.is_deaf;
}

json_t *fsd_paths_in_use(struct fsd *fs)
{
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	return paths_json(shm_word(fs->cached_shm),
			  fuse_word(fsd_session_is_over_uring(fs->session)),
			  rlog_backend_name(status.backend), json_boolean(has_tracepoint(fs)));
}
