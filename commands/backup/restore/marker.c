/* See marker.h. */
#include "backup/restore/marker.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>
#include "backup/access.h"
#include "backup/backup.h"
#include "backup/tree/sink.h"
#include "backup/tree/walk.h"
#include "base/json.h"
#include "client/cli.h"
#include "client/client.h"
#include "scope.h"
#include "whole.h"

#define MARKER_LINE "\nline "
#define MARKER_SIZE (FSD_SHOWN_SIZE + 16)
#define MARKER_US 200000

/* Asks the daemon, whose counts leave out directories and local files. Empty files are no data either: the marker of a restore
 * that fails its checks is one, and can be gone at the next look. `is_locked`: this process has locked the marker.
 * Returns 1 if the cluster has data, 0, or -errno after an error message. */
static int has_data(const struct fsd_restore *r, bool is_locked)
{
	json_auto_t *status =
		fsd_client_call(r->mount.source, json_pack("{s:s}", "command", "status"));
	const json_t *locks = json_object_get(status, "flocks");
	bool is_shared = false;

	if (!status)
		return -EIO;
	for (size_t i = 0; i < json_array_size(locks); i++)
		is_shared |= fsd_says_at(json_array_get(locks, i), "name", FSD_RESTORE_MARKER) &&
			     fsd_says_at(json_array_get(locks, i), "scope", "cluster");
	if (is_locked && !is_shared) {
		fsd_complain("--if-empty needs flock across the cluster: use --files=replicate");
		return -ENOLCK;
	}
	return json_array_size(json_object_get(status, "databases")) ||
	       fsd_number_at(status, "files.bytes");
}

/* Creates and locks the marker file of a restore, and sets r->marker_fd. Returns 0, -EAGAIN if another process has or had
 * the marker, or -errno after an error message. */
static int lock_marker(struct fsd_restore *r)
{
	const int flags = O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC;
	AUTO_CLOSE int fd = openat(r->mount_fd, FSD_RESTORE_MARKER, flags, 0600);
	struct stat st;
	const bool is_open = fd >= 0 && !fstat(fd, &st);
	const int error = !is_open || flock(fd, LOCK_EX | LOCK_NB) ? errno : 0;

	if (error == EWOULDBLOCK || error == ESTALE ||
	    (is_open && !fsd_name_leads_to(r->mount_fd, FSD_RESTORE_MARKER, &st)))
		return -EAGAIN;
	if (!is_open || error || fstat(fd, &st)) {
		fsd_complain("cannot lock " FSD_RESTORE_MARKER " in the mount: %s",
			     fsd_sink_why_not(error ? -error : -errno, false));
		return -EIO;
	}
	r->resumes = st.st_size > 0;
	r->marker_fd = TAKE_FD(fd);
	return 0;
}

int fsd_restore_claim(struct fsd_restore *r)
{
	const bool is_first = !r->defers;
	int rv = fsd_client_wants_databases(&r->mount);

	for (bool is_told = false; !rv; is_told = true) {
		/* In this order: the data of an unfinished restore appears after the marker. */
		rv = has_data(r, false);
		if (rv < 0 ||
		    (rv && faccessat(r->mount_fd, FSD_RESTORE_MARKER, F_OK, AT_SYMLINK_NOFOLLOW) &&
		     errno == ENOENT))
			return rv;
		r->defers = fsd_client_follows_without_writing(&r->mount);
		if (r->defers && is_first && !rv)
			return 0;
		if (r->defers)
			rv = -EAGAIN;
		else
			rv = fsd_access_check_leader(&r->mount, "restore") ? -EIO : lock_marker(r);
		if (rv != -EAGAIN)
			return rv || r->resumes ? rv : has_data(r, true);
		if (!is_told)
			fsd_complain(
				r->defers
					? "this node may not write: waiting for the same command on the leader"
					: "waiting for another restore into this cluster");
		usleep(MARKER_US);
		rv = 0;
	}
	return rv;
}

void fsd_restore_resume_line(const struct fsd_restore *r, struct fsd_moment *moment)
{
	char begun[MARKER_SIZE] = "";
	const char *at = rlog_read_some(r->marker_fd, begun, sizeof(begun) - 1, 0) > 0
				 ? strstr(begun, MARKER_LINE)
				 : NULL;

	moment->has_line = at;
	moment->line = at ? (uint32_t)strtoul(at + strlen(MARKER_LINE), NULL, 16) : 0;
}

int fsd_restore_begin_marked(struct fsd_restore *r)
{
	char line[MARKER_SIZE], begun[MARKER_SIZE] = "";
	int len = snprintf(line, sizeof(line), "%s\n", r->taken);
	int rv = (int)rlog_read_some(r->marker_fd, begun, sizeof(begun) - 1, 0);

	if (rv > 0 && strncmp(begun, line, (size_t)len) != 0) {
		fsd_complain(
			"an interrupted restore has left files as of %.*s: give that source and "
			"moment again, or empty the mount",
			(int)strcspn(begun, "\n"), begun);
		return -EEXIST;
	}
	if (r->restored)
		len = snprintf(line, sizeof(line), "%s" MARKER_LINE "%08" PRIx32 "\n", r->taken,
			       r->restored->origin.parent);
	if (!rv)
		rv = rlog_write_all(r->marker_fd, line, (size_t)len, 0);
	if (rv >= 0)
		rv = fsync(r->marker_fd) ? -errno : 0;
	if (rv)
		fsd_complain("cannot write " FSD_RESTORE_MARKER " in the mount: %s", strerror(-rv));
	r->resumes |= !rv; /* the marker now stays until the restore is complete */
	return rv;
}

int fsd_restore_release_marker(struct fsd_restore *r, int code)
{
	AUTO_CLOSE const int fd = TAKE_FD(r->marker_fd);

	if (fd < 0 || r->resumes)
		return code;
	/* The sync fails if the lock was lost; the marker may then be another process's. */
	if (!fsync(fd) && !unlinkat(r->mount_fd, FSD_RESTORE_MARKER, 0))
		return code;
	fsd_complain("cannot remove " FSD_RESTORE_MARKER " from the mount: %s: repeat the command",
		     strerror(errno));
	return FSD_EXIT_FAILED;
}
