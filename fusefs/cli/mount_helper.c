/* mount(8) calls "mount.TYPE SOURCE DIRECTORY [-sfnv] [-N NAMESPACE] [-o OPTIONS] [-t TYPE]" for types that it does not
 * know. So a line of /etc/fstab mounts a node:
 *
 *   /srv/dqlitefs  /var/lib/app  dqlitefs  listen=10.0.0.1:7000,join=10.0.0.2:7000,_netdev,nofail  0 0
 *
 * The source is the data directory ("none": the default one). fstab.c translates the options, and supervisor.c runs the
 * daemon. The flags are those of "EXTERNAL HELPERS" in mount(8); -n and -t need no action.
 */
#include "cli/mount_helper.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/fstab.h"
#include "cli/supervisor.h"
#include "mount/guard.h"
#include "mount/mountinfo.h"
#include "node/paths.h"

static const char flags[] = ":sfnvN:o:t:";

struct request {
	struct fsd_fstab line;
	const char *source, *target;
	const char *namespace; /* -N, or NULL */
	bool sloppy, fake, verbose;
};

bool fsd_is_mount_helper(const char *program)
{
	const char *slash = strrchr(program, '/'), *name = slash ? slash + 1 : program;

	return !strcmp(name, "mount.dqlitefs") || !strcmp(name, "mount.fuse.dqlitefs");
}

/* False after a complaint. Flags may follow the two names, and -s may follow the -o that it affects. */
static bool parse(int argc, char **argv, struct request *r)
{
	bool good = fsd_fstab_init(&r->line);
	int c;

	while ((c = getopt(argc, argv, flags)) != -1 && c != '?' && c != ':') {
		r->sloppy |= c == 's';
		r->fake |= c == 'f';
		r->verbose |= c == 'v';
		if (c == 'N')
			r->namespace = optarg;
	}
	if (c != -1 || optind + 2 != argc) {
		fsd_complain("usage: mount -t dqlitefs DATA MOUNTPOINT [-sfnv] [-N NAMESPACE] [-o OPTIONS]");
		return false;
	}
	r->source = argv[optind];
	r->target = argv[optind + 1];
	optind = 0;
	while (good && (c = getopt(argc, argv, flags)) != -1)
		if (c == 'o')
			good = fsd_fstab_add_options(&r->line, optarg, r->sloppy);
	if (good && strcmp(r->source, "none") != 0) {
		r->line.data = r->source;
		good = fsd_fstab_add(&r->line, "--data=", r->source);
	}
	return good;
}

/* `name` is a process ID or the file of a mount namespace. False after a complaint. */
static bool enter_namespace(const char *name)
{
	char path[PATH_MAX];
	int fd, error;

	if (name[0] && !name[strspn(name, "0123456789")])
		snprintf(path, sizeof(path), "/proc/%s/ns/mnt", name);
	else
		snprintf(path, sizeof(path), "%s", name);
	fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	error = fd < 0 || setns(fd, CLONE_NEWNS) ? errno : 0;
	if (fd >= 0)
		close(fd);
	if (error)
		fsd_complain("cannot enter the mount namespace %s: %s", path, strerror(error));
	return !error;
}

/* Is a node with a daemon that is alive mounted there? `mount` describes it then. */
static bool is_served(const char *mountpoint, struct fsd_mountinfo *mount)
{
	if (fsd_mountinfo_at(mountpoint, mount) || strcmp(mount->fstype, FSD_FSTYPE) != 0)
		return false;
	fsd_guard_stand_in(mountpoint);
	return !fsd_path_is_dead(mountpoint);
}

/* `mount -a` recognizes a mounted line only if its source is spelled as in the mount table. */
static bool is_mounted_already(const struct request *r, const char *mountpoint)
{
	struct fsd_mountinfo mount;
	char data[PATH_MAX];

	return is_served(mountpoint, &mount) &&
	       (!r->line.data || (!fsd_path_resolve(r->line.data, data) && !strcmp(data, mount.source)));
}

/* Only the flags of the visible mount change: the daemon goes on writing through its clone. */
static int remount(const struct request *r, const char *mountpoint)
{
	const unsigned long access_times = r->line.flags & MS_NOATIME ? 0 : MS_RELATIME;
	struct fsd_mountinfo mounted;

	if (r->line.unknown) {
		fsd_complain("a remount cannot set the option '%s'", r->line.unknown);
		return FSD_EXIT_USAGE;
	}
	if (!is_served(mountpoint, &mounted)) {
		fsd_complain("no node runs at %s: mount it without remount", mountpoint);
		return FSD_EXIT_FAILED;
	}
	if (mount(NULL, mountpoint, NULL, MS_REMOUNT | MS_BIND | r->line.flags | access_times, NULL)) {
		fsd_complain("cannot remount %s: %s", mountpoint,
			     errno == EBUSY ? "files are open for writing: stop their programs first"
					    : strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (r->line.has_node_options)
		fsd_complain("%s: a remount changes only mount flags such as noexec; to change the "
			     "node's options, unmount it and mount it again",
			     mountpoint);
	return 0;
}

static int succeed(const struct request *r, const char *what)
{
	char shown[FSD_SHOWN_SIZE];

	if (r->verbose)
		printf("dqlitefs: %s %s\n", fsd_shown(r->target, shown), what);
	return 0;
}

int fsd_mount_helper(int argc, char **argv)
{
	static struct request r; /* its arguments live as long as the daemon */
	char mountpoint[PATH_MAX];
	int rv;

	if (!parse(argc, argv, &r))
		return FSD_EXIT_USAGE;
	if (r.namespace && !enter_namespace(r.namespace))
		return FSD_EXIT_FAILED;
	if (r.fake)
		return succeed(&r, "is left as it is (-f)");
	rv = fsd_path_resolve(r.target, mountpoint);
	if (rv) {
		fsd_complain("cannot use the mount point %s: %s", r.target, strerror(-rv));
		return FSD_EXIT_FAILED;
	}
	if (!r.line.remount && is_mounted_already(&r, mountpoint))
		return succeed(&r, "is already mounted");
	rv = r.line.remount ? remount(&r, mountpoint) : fsd_supervisor_mount(&r.line, mountpoint);
	return rv ? rv : succeed(&r, r.line.remount ? "is remounted" : "is mounted");
}
