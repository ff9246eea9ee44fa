#include "backup/tree/top.h"

#include <errno.h>
#include <fcntl.h>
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

json_t *fsd_saved_top_json(const char *data)
{
	char path[PATH_MAX + sizeof(TOP_DIR)];
	struct stat st;

	snprintf(path, sizeof(path), "%s/" TOP_DIR, data);
	if (lstat(path, &st))
		return NULL;
	return json_pack("{s:o, s:o, s:o}", "uid", fsd_number_json(st.st_uid), "gid",
			 fsd_number_json(st.st_gid), "mode",
			 json_sprintf("%04o", st.st_mode & ALLPERMS));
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
				      (gid_t)fsd_number_at(top, "gid"), parse_mode(mode)};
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
	/* Also if this node has them: the others may differ. */
	return fchmod(mount_fd, top->mode) || fchown(mount_fd, top->uid, top->gid) ? refuse(mount)
										   : 0;
}

void fsd_saved_top_give(const struct fsd_saved_top *top, int dir_fd)
{
	if (top->is_known && (fchown(dir_fd, top->uid, top->gid) || fchmod(dir_fd, top->mode)) &&
	    !geteuid())
		fsd_complain("warning: cannot give the new directory the owner %u:%u and the mode "
			     "%04o: %s",
			     top->uid, top->gid, top->mode, strerror(errno));
}
