#include "backup/tree/top.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "backup/tree/sink.h"
#include "base/identity.h"
#include "client/client.h"
#include "cluster_settings.h"
#include "scope.h"

#define TOP_DIR \
	FSD_STATE_DIR "/top" /* daemon/start.c; unlike the mount, it answers without a daemon */
#define OWNER_SETTING "top.owner" /* core/top.c */
#define MODE_SETTING "top.mode"

/* The permissions that a directory with this mode makes void for all beneath it. */
static mode_t denied_by(mode_t mode)
{
	return mode & S_IXOTH ? 0 : mode & S_IXGRP ? S_IRWXO : S_IRWXO | S_IRWXG;
}

/* The same for the directory `path` of `dir_fd` together with all above it. What cannot be read denies nothing. */
static mode_t denied_from(int dir_fd, const char *path)
{
	AUTO_CLOSE int fd = openat(dir_fd, path, O_PATH | O_CLOEXEC);
	struct stat st, below = {0};
	mode_t denied = 0;

	while (!fstat(fd, &st) && (st.st_dev != below.st_dev || st.st_ino != below.st_ino)) {
		AUTO_CLOSE const int below_fd = fd;

		denied |= denied_by(st.st_mode);
		below = st;
		fd = openat(below_fd, "..", O_PATH | O_CLOEXEC);
	}
	return denied;
}

struct fsd_saved_top fsd_saved_top_of_directory(int dir_fd, const struct stat *st)
{
	return (struct fsd_saved_top){true, st->st_uid, st->st_gid, st->st_mode & ALLPERMS,
				      denied_from(dir_fd, "..")};
}

mode_t fsd_saved_top_excess(const struct fsd_saved_top *top, int dir_fd, gid_t gid)
{
	const mode_t denied = top->is_known ? denied_by(top->mode) | top->denied_above : 0;

	if (!(denied & ~denied_from(dir_fd, ".")))
		return 0;
	return gid == top->gid && !top->denied_above ? denied : S_IRWXG | S_IRWXO;
}

int fsd_saved_top_protect(const struct fsd_saved_top *top, int dir_fd)
{
	struct stat st;
	int rv = fstat(dir_fd, &st) ? -errno : 0;
	const mode_t excess = rv ? 0 : fsd_saved_top_excess(top, dir_fd, st.st_gid);

	if (excess && (fchmod(dir_fd, st.st_mode & ALLPERMS & ~excess) || fstat(dir_fd, &st)))
		rv = -errno;
	else if (excess && st.st_mode & excess) /* FAT and CIFS may ignore the call */
		rv = -EOPNOTSUPP;
	if (rv)
		fsd_complain("the files are private, and other users cannot be kept out of the "
			     "destination: %s: give one beneath a private directory",
			     strerror(-rv));
	return rv;
}

/* The mode for the directory `dir_fd`, which takes the place of `top`. */
static mode_t mode_in_place(const struct fsd_saved_top *top, int dir_fd)
{
	return top->denied_above & ~denied_from(dir_fd, "..")
		       ? top->mode & ~(mode_t)(S_IRWXG | S_IRWXO)
		       : top->mode;
}

json_t *fsd_saved_top_json(const char *data)
{
	char path[PATH_MAX + sizeof(TOP_DIR)];
	struct fsd_mountinfo mount;
	struct stat st;

	snprintf(path, sizeof(path), "%s/" TOP_DIR, data);
	if (lstat(path, &st))
		return NULL;
	const mode_t denied = fsd_mountinfo_of_data(data, &mount)
				      ? 0
				      : denied_from(AT_FDCWD, dirname(mount.mountpoint));

	return json_pack("{s:o, s:o, s:o, s:o*}", "uid", fsd_number_json(st.st_uid), "gid",
			 fsd_number_json(st.st_gid), "mode",
			 json_sprintf("%04o", st.st_mode & ALLPERMS), "denied_above",
			 denied ? json_sprintf("%04o", denied) : NULL);
}

void fsd_saved_top_of_data(int dir_fd, struct stat *st)
{
	struct fsd_sink place;
	struct stat top;
	AUTO_CLOSE const int state_fd = fsd_sink_find(&place, dir_fd, TOP_DIR, false);

	if (state_fd >= 0 && !fstatat(state_fd, place.name, &top, AT_SYMLINK_NOFOLLOW) &&
	    S_ISDIR(top.st_mode))
		*st = top;
}

static mode_t parse_mode(const char *text)
{
	return strtoul(text, NULL, 8) & ALLPERMS;
}

struct fsd_saved_top fsd_saved_top_of_list(const json_t *list)
{
	const json_t *top = json_object_get(list, FSD_TOP_KEY);
	const char *mode = fsd_string_at(top, "mode");

	if (!mode)
		return (struct fsd_saved_top){0};
	return (struct fsd_saved_top){true, (uid_t)fsd_number_at(top, "uid"),
				      (gid_t)fsd_number_at(top, "gid"), parse_mode(mode),
				      parse_mode(fsd_text_at(top, "denied_above"))};
}

void fsd_saved_top_update(struct fsd_saved_top *top, struct wrep *replayed)
{
	char value[WREP_SETTING_SIZE], *end;

	if (wrep_setting_get(replayed, OWNER_SETTING, value)) {
		top->uid = (uid_t)strtoul(value, &end, 10);
		top->gid = *end ? (gid_t)strtoul(end + 1, NULL, 10) : top->gid;
	}
	if (wrep_setting_get(replayed, MODE_SETTING, value))
		top->mode = parse_mode(value);
}

static int refuse(const struct fsd_mountinfo *mount)
{
	const int error = errno;

	fsd_complain("cannot set the owner and mode of %s: %s: see 'dqlitefs status', and repeat "
		     "the command",
		     mount->mountpoint, strerror(error));
	return -error;
}

int fsd_saved_top_apply(const struct fsd_saved_top *top, const struct fsd_mountinfo *mount,
			int mount_fd, bool replaces)
{
	struct stat st;

	if (!top->is_known)
		return 0;
	if (fstat(mount_fd, &st))
		return refuse(mount);
	/* An interrupted command may have set the mode alone. */
	if ((st.st_uid || st.st_gid ||
	     ((st.st_mode & (S_IWGRP | S_IWOTH)) && (st.st_mode & ALLPERMS) != top->mode)) &&
	    !(replaces && (top->uid || top->gid)))
		return 0;
	/* Also if this node has them: the others may differ. A world-writable one is for a container with any user. */
	return fchmod(mount_fd, top->mode & S_IWOTH ? top->mode : mode_in_place(top, mount_fd)) ||
			       fchown(mount_fd, top->uid, top->gid)
		       ? refuse(mount)
		       : 0;
}

void fsd_saved_top_give(const struct fsd_saved_top *top, int dir_fd)
{
	const mode_t mode = mode_in_place(top, dir_fd);

	if (!top->is_known || (!fchown(dir_fd, top->uid, top->gid) && !fchmod(dir_fd, mode)) ||
	    geteuid())
		return;
	fsd_complain("cannot give the new directory the owner %u:%u and the mode %04o: %s",
		     top->uid, top->gid, mode, strerror(errno));
	fsd_sink_note_loss();
}
