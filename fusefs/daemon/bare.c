/* In the good case the directory is empty, is protected at its first mount, and nothing is said ever after.
 *
 * An immutable directory cannot be removed, not by `rm -rf` either. Who tries things out does that all the time, and
 * would have to learn of chattr(1) first; and no application will start there unnoticed some months later. So a trial
 * is not protected by itself. It is one where the mount point lies among temporary files, or where all nodes are on
 * this machine: that is what a --listen on the loopback interface means. A node alone, without --listen, is no trial.
 */
#include "daemon/bare.h"

#include <errno.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>
#include "base/addr.h"
#include "base/escape.h"
#include "base/owners.h"
#include "base/paths.h"
#include "core/top.h"
#include "daemon/hidden.h"
#include "daemon/notice.h"
#include "daemon/settings.h"
#include "mount/beneath.h"

#define OWNER_PATIENCE_MS 3000 /* for a node that has joined to learn the cluster's */
#define OWNER_PAUSE_MS 20

bool fsd_is_trial(const char *mountpoint, const char *listen)
{
	if (fsd_path_within(mountpoint, "/tmp") || fsd_path_within(mountpoint, "/var/tmp"))
		return true;
	return listen && fsd_addr_is_loopback(listen);
}

static const char *why_not(int rv)
{
	switch (-rv) {
	case ENOTTY:
	case EOPNOTSUPP:
	case EINVAL:
		return "its file system has no immutable directories";
	case EPERM:
	case EACCES:
		return "that needs the capability CAP_LINUX_IMMUTABLE";
	case ENOTUNIQ:
		return "several file systems are mounted there";
	default:
		return strerror(-rv);
	}
}

/* A program that starts there makes autofs mount the node. */
static bool is_automount(int fd)
{
	struct statfs st;

	return fd >= 0 && !fstatfs(fd, &st) && st.f_type == AUTOFS_SUPER_MAGIC;
}

static void protect(const struct fsd *fs, const struct fsd_options *options, int fd)
{
	int rv = fd < 0 ? fd : fsd_beneath_protect(fd);

	/* A tiebreaker need not have the capability for it. */
	if (!rv)
		fsd_notice(
			options, 'I',
			"%s is protected from now on: while nothing is mounted there, no program "
			"can create a file in it or remove it ('dqlitefs umount --unprotect' "
			"undoes that)",
			fs->mountpoint);
	else if (rv != -EALREADY && rv != -ENOTEMPTY &&
		 (options->member.role != FSD_ROLE_TIEBREAKER || options->protect == FSD_PROTECT_YES))
		fsd_notice(
			options, 'W',
			"%s cannot be protected (%s): a program that starts there while nothing is "
			"mounted creates a local database, so start it after the mount "
			"(--no-protect silences this)",
			fs->mountpoint, why_not(rv));
}

static void tell_of_files(const struct fsd *fs, const struct fsd_options *options, int fd)
{
	char names[1024];

	if (fd < 0 || fsd_beneath_names(fd, names, sizeof(names)) <= 0)
		return;
	if (options->member.role == FSD_ROLE_TIEBREAKER)
		fsd_notice(options, 'W',
			   "%s has files (%s) that are not part of the cluster, because a tiebreaker "
			   "mounts nothing: stop any application on this machine that uses them, and "
			   "move them away",
			   fs->mountpoint, names);
	else
		fsd_notice(
			options, 'W',
			"the mount hides files (%s), which an application would use while nothing "
			"is mounted: move them into the cluster with 'dqlitefs import %s %s', whose "
			"first path means the hidden directory",
			names, FSD_SHELL_WORD(fs->mountpoint), FSD_SHELL_WORD(fs->mountpoint));
}

/* Gives the mount the owner and mode of `like` on all nodes. 0 or -errno. */
static int set_top(struct fsd *fs, const struct stat *like)
{
	char owner[sizeof("4294967295:4294967295")], mode[sizeof("7777")];
	int rv;

	if (fchown(fs->top_fd, like->st_uid, like->st_gid) ||
	    fchmod(fs->top_fd, like->st_mode & ALLPERMS))
		return -errno;
	snprintf(owner, sizeof(owner), "%u:%u", like->st_uid, like->st_gid);
	snprintf(mode, sizeof(mode), "%04o", like->st_mode & ALLPERMS);
	rv = fsd_setting_set(fs, FSD_TOP_MODE, mode);
	return rv ? rv : fsd_setting_set(fs, FSD_TOP_OWNER, owner);
}

static bool has_owner(const struct fsd *fs, const struct stat *like)
{
	struct stat top;

	return !fstat(fs->top_fd, &top) && top.st_uid == like->st_uid && top.st_gid == like->st_gid;
}

void fsd_bare_pass_on_owner(struct fsd *fs, const struct fsd_options *options, int fd,
			    bool is_founder)
{
	struct stat local, wanted;

	if (fd < 0 || fstat(fd, &local) || (!local.st_uid && !local.st_gid) ||
	    options->is_of_setup || options->member.role == FSD_ROLE_TIEBREAKER)
		return;
	wanted = local;
	fsd_owners_to_cluster(&fsd_node_owners, &wanted);
	/* An owner that the data directory has passed on stays. */
	if (is_founder && (!has_owner(fs, &(struct stat){0}) || !set_top(fs, &wanted)))
		return;
	/* The owner of a mount point on one machine gets no rights to an existing cluster's files. */
	for (unsigned waited_ms = 0; !is_founder && waited_ms < OWNER_PATIENCE_MS;
	     waited_ms += OWNER_PAUSE_MS) {
		if (has_owner(fs, &wanted))
			return;
		usleep(OWNER_PAUSE_MS * 1000);
	}
	fsd_notice(options, 'W',
		   "the mount has the cluster's owner, not that of the directory beneath it; if "
		   "that user cannot create files, run: chown %u:%u %s",
		   local.st_uid, local.st_gid, FSD_SHELL_WORD(fs->mountpoint));
}

void fsd_bare_settle(const struct fsd *fs, const struct fsd_options *options, int fd)
{
	bool wanted = options->protect == FSD_PROTECT_YES ||
		      (options->protect == FSD_PROTECT_LASTING &&
		       !fsd_is_trial(fs->mountpoint,
				     options->member.advertise ? options->member.advertise : options->member.listen));

	tell_of_files(fs, options, fd);
	if (fd >= 0 && options->member.role != FSD_ROLE_TIEBREAKER)
		fsd_hidden_start(fd);
	if (wanted && !is_automount(fd))
		protect(fs, options, fd);
	if (fd >= 0)
		close(fd);
}
