/* See damage.h. */
#include "backup/take/damage.h"

#include <errno.h>
#include "client/cli.h"
#include "client/progress.h"

const char *fsd_backup_await_repair(struct fsd_backup *b, const char *path)
{
	fsd_progress_clear(&b->progress);
	return fsd_repairs_await(&b->repairs, b->root_fd, path, path);
}

int fsd_backup_leave_out(struct fsd_backup *b, const char *path, const char *why)
{
	fsd_complain("%s is damaged, and %s", path, why);
	if (*b->wanted) {
		fsd_complain("to back up only the other databases, list those after FILE");
		return -EIO;
	}
	json_object_del(b->inventory, path);
	if (!json_object_set_new_nocheck(b->damaged, path, json_true()))
		return 0;
	fsd_complain("out of memory");
	return -ENOMEM;
}
