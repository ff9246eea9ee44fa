/* See damage.h. */
#include "backup/take/damage.h"

#include <errno.h>
#include "backup/take/disturbance.h"
#include "backup/tree/walk.h"
#include "client/cli.h"
#include "client/progress.h"
#include "scope.h"

int fsd_backup_cannot_read(struct fsd_backup *b, const char *name, const char *problem)
{
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(b->root_fd, name, &st);

	if (fd != -EBADMSG)
		return fsd_backup_disturbed(b, "%s could not be read (%s)", name, problem);
	fsd_complain("%s is damaged, and no other node has a copy: restore it as the daemon log "
		     "describes, or list the other databases after FILE to back up only those",
		     name);
	return fd;
}

bool fsd_backup_leave_out_if_damaged(struct fsd_backup *b, const char *path)
{
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(b->root_fd, path, &st);

	if (fd != -EBADMSG || *b->wanted ||
	    json_object_set_new_nocheck(b->damaged, path, json_true()))
		return false;
	fsd_progress_clear(&b->progress);
	fsd_complain("%s is damaged, and no other node has a copy: restore it or remove it", path);
	json_object_del(b->inventory, path);
	return true;
}
