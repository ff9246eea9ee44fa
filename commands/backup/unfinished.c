/* Tells other commands whether a restore is unfinished, and lets them abandon it. See backup.h. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "backup/backup.h"
#include "client/cli.h"
#include "client/client.h"

/* Has the directory a marker with content? 1, 0 or -errno. */
static int has_marker(const char *dir)
{
	char path[PATH_MAX + sizeof(FSD_RESTORE_MARKER)];
	struct stat st;

	snprintf(path, sizeof(path), "%s/" FSD_RESTORE_MARKER, dir);
	if (lstat(path, &st))
		return errno == ENOENT ? 0 : -errno;
	return st.st_size > 0;
}

bool fsd_restore_is_unfinished(const char *mountpoint, const char *data)
{
	json_auto_t *status = fsd_client_ask(data, fsd_client_brief_status());
	int rv;

	if (fsd_says_at(status, "maintenance.reason", "restore"))
		return true;
	/* Under `run`, only the marker shows it. The mount of a stale node knows no more than its data directory, and may wait. */
	rv = json_is_false(fsd_at(status, "reads.fresh")) ? -EAGAIN : has_marker(mountpoint);
	return (rv < 0 ? has_marker(data) : rv) != 0;
}

int fsd_restore_abandon_marked(int mount_fd)
{
	int rv;

	if (faccessat(mount_fd, FSD_RESTORE_MARKER, F_OK, AT_SYMLINK_NOFOLLOW) && errno == ENOENT)
		return 0;
	rv = unlinkat(mount_fd, FSD_RESTORE_MARKER, 0) && errno != ENOENT ? -errno : 0;
	if (rv)
		fsd_complain("cannot remove " FSD_RESTORE_MARKER
			     " from the mount: %s: repeat the command on "
			     "the leader",
			     strerror(-rv));
	return rv;
}
