/* See side.h. `rejoin` prepares the new node in DATA.old, and then exchanges the two directories. So after an interruption,
 * DATA holds either the previous node or one that joins at its next start. */
#include "cli/side.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/split.h"
#include "cli/command.h"
#include "cli/stopped.h"
#include "client/client.h"
#include "client/units.h"
#include "daemon/last_mount.h"
#include "durable.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/machine.h"

#define PROBE_MS 3000

/* ---- stopping and starting ---- */

/* Starts or stops the node: by systemctl's `verb` if a unit has started it, and otherwise by the command `words`. */
static bool control(const struct fsd_mountinfo *node, const char *verb, const char *const *words)
{
	AUTO_FREE char *command = fsd_units_command(verb, node->mountpoint);
	struct fsd_last_mount last = {0};
	const bool is_known = fsd_last_mount_read(node->source, &last);
	const bool is_service = last.was_service;

	fsd_last_mount_free(&last);
	fflush(stdout);
	if (is_known && (command || !is_service))
		return fsd_machine_run(FSD_OUTPUT_SHOWN,
				       is_service ? FSD_STRV("sh", "-c", command) : words);
	fsd_complain("cannot tell how this node is started: stop it yourself, and see \"Two "
		     "histories\" in docs/reference/membership.md");
	return false;
}

static bool stop(const struct fsd_mountinfo *node)
{
	return control(node, "stop", FSD_STRV("dqlitefs", "umount", node->mountpoint, "--force"));
}

static bool start(const struct fsd_mountinfo *node)
{
	return control(node, "start", FSD_STRV("dqlitefs", "mount", node->mountpoint));
}

static bool is_contradicted(const json_t *status)
{
	return fsd_says_at(status, "split.kind", "contradicted");
}

/* ---- rejoin ---- */

/* Does `address` belong to the other side of a split? A recovered node no longer sees the old cluster once that has removed it. */
static bool is_other_side(const json_t *status, const char *data, const char *address)
{
	const json_t *split = json_object_get(status, "split");
	const json_t *members = json_object_get(status, "members");
	char marker[PATH_MAX + 32];

	if (json_array_size(json_object_get(split, "choices")))
		return fsd_says_at(split, "address", address);
	for (size_t i = 0; i < json_array_size(members); i++) {
		char member[FSD_SHOWN_SIZE];

		if (fsd_addr_same(fsd_client_text(json_array_get(members, i), "address", member),
				  address))
			return false;
	}
	snprintf(marker, sizeof(marker), "%.*s/" FSD_STATE_DIR "/" FSD_RECOVERED_FILE, PATH_MAX,
		 data);
	return fsd_says_at(split, "kind", "predecessor") || fsd_setup_exists(marker);
}

/* Copies the mount point's owner and mode, which are this node's own unless the cluster stores them (daemon/start.c). */
static int copy_top(int old_state_fd, int state_fd)
{
	AUTO_CLOSE int fd = -1;
	struct stat st;

	if (fstatat(old_state_fd, "top", &st, AT_SYMLINK_NOFOLLOW))
		return errno == ENOENT ? 0 : -errno;
	if (mkdirat(state_fd, "top", 0700))
		return -errno;
	fd = openat(state_fd, "top", O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0 || fchown(fd, st.st_uid, st.st_gid) || fchmod(fd, st.st_mode & 07777) ||
	    fsync(fd))
		return -errno;
	return 0;
}

/* Makes a data directory at `path` for a node with the address, options and secret of `old`. Returns 0 or -errno. */
static int prepare(const struct fsd_stopped *old, const char *path, const char *address,
		   bool is_same_cluster)
{
	char errmsg[FSD_ERRMSG_SIZE];
	struct fsd_identity identity;
	AUTO_CLOSE int data_fd = -1;
	AUTO_CLOSE int state_fd = -1;
	int rv = fsd_identity_read(old->state_fd, &identity, errmsg);

	if (rv)
		return rv;
	identity.node = fsd_identity_random32();
	identity.state = FSD_JOINING;
	identity.cluster = is_same_cluster ? identity.cluster : 0;
	if (mkdir(path, 0755))
		return -errno;
	data_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	if (data_fd < 0 || mkdirat(data_fd, FSD_STATE_DIR, 0700) || fsync(data_fd))
		return -errno;
	state_fd = openat(data_fd, FSD_STATE_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	if (state_fd < 0 ||
	    linkat(old->state_fd, FSD_LAST_MOUNT_FILE, state_fd, FSD_LAST_MOUNT_FILE, 0))
		return -errno;
	/* Both sides of a split have the same generated secret, if they have one. */
	if (linkat(old->state_fd, FSD_SECRET_FILE, state_fd, FSD_SECRET_FILE, 0) && errno != ENOENT)
		return -errno;
	rv = copy_top(old->state_fd, state_fd);
	if (rv)
		return rv;
	rv = rlog_replace_file(state_fd, FSD_REJOIN_FILE ".new", FSD_REJOIN_FILE, address,
			       strlen(address));
	return rv ? rv : fsd_identity_write(state_fd, &identity, errmsg);
}

static bool set_aside(const char *data, const char *aside, const char *address,
		      bool is_same_cluster)
{
	struct fsd_stopped old;
	int rv;

	if (fsd_stopped_open(data, &old))
		return false;
	rv = prepare(&old, aside, address, is_same_cluster);
	if (!rv && renameat2(AT_FDCWD, aside, AT_FDCWD, data, RENAME_EXCHANGE))
		rv = -errno;
	if (!rv)
		rv = rlog_sync_parent(AT_FDCWD, data);
	fsd_stopped_close(&old);
	if (rv)
		fsd_complain("cannot move %s to %s (%s): replace it as after a lost disk", data,
			     aside, strerror(-rv));
	return !rv;
}

static bool is_mount_point(const char *path)
{
	struct statx st;

	return !statx(AT_FDCWD, path, 0, 0, &st) && (st.stx_attributes & STATX_ATTR_MOUNT_ROOT);
}

static bool may_rejoin(const json_t *status, const struct fsd_mountinfo *node, const char *address)
{
	char errmsg[FSD_ERRMSG_SIZE];

	if (!is_other_side(status, node->source, address))
		fsd_complain("this node has no reason to give up its data for that of %s: run the "
			     "command where 'dqlitefs status' offers it",
			     address);
	else if (fsd_addr_probe(address, PROBE_MS, errmsg))
		fsd_complain("%s", errmsg);
	else if (is_mount_point(node->source))
		fsd_complain(
			"cannot move %s aside, because it is a mount point: stop the node, mount "
			"an empty disk there, and join %s as after a lost disk",
			node->source, address);
	else
		return true;
	return false;
}

int fsd_side_rejoin(const struct fsd_mountinfo *node, const char *address)
{
	json_auto_t *status = fsd_client_call(node->source, fsd_client_brief_status());
	const char *aside = fsd_setup_free_name(node->source, ".old");

	if (!status || !may_rejoin(status, node, address) || !stop(node))
		return FSD_EXIT_FAILED;
	if (!set_aside(node->source, aside, address, is_contradicted(status))) {
		start(node);
		return FSD_EXIT_FAILED;
	}
	printf("the previous data is now in %s\n", aside);
	if (!start(node)) {
		fsd_complain("the node has not joined %s yet: remove the cause, and start it again",
			     address);
		return FSD_EXIT_FAILED;
	}
	printf("joined %s; to wait for the files, run: dqlitefs wait %s\n", address,
	       FSD_SHELL_WORD(node->mountpoint));
	return 0;
}

/* ---- secede ---- */

int fsd_side_secede(const struct fsd_mountinfo *node)
{
	json_auto_t *status = fsd_client_call(node->source, fsd_client_brief_status());
	bool is_recovered;

	if (status && !is_contradicted(status))
		fsd_complain("no leader contradicts this node: run the command where 'dqlitefs "
			     "status' offers it");
	if (!is_contradicted(status) || !stop(node))
		return FSD_EXIT_FAILED;
	is_recovered =
		fsd_machine_run(FSD_OUTPUT_ON_FAILURE,
				FSD_STRV("dqlitefs", "recover", "--data", node->source, "--yes"));
	if (!start(node) || !is_recovered)
		return FSD_EXIT_FAILED;
	printf("this node is now a cluster of its own, and the other nodes still serve their data:\n"
	       "on each of them, run the 'member rejoin' that 'dqlitefs status' offers there\n");
	return 0;
}
