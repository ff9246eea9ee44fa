/* See importable.h. */
#include "backup/importable.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "backup/tree/tar.h"
#include "base/identity.h"
#include "client/layout.h"
#include "copies.h"

#define STOP_IT " has it open: stop that program, and try again"
#define OPEN_IT ": open it with sqlite3 once, and try again"

bool fsd_importable_is_skipped(const struct fsd_entry *e, bool is_for_setup)
{
	return S_ISSOCK(e->st.st_mode) || !strcmp(e->path, FSD_STATE_DIR) ||
	       !strcmp(e->path, FSD_TAR_LIST) || !strcmp(e->path, "lost+found") ||
	       (is_for_setup && !strcmp(e->path, FSD_LAYOUT_HIDDEN));
}

int fsd_importable_is_side_file(int dir_fd, const char *name)
{
	char database[NAME_MAX + 1];
	struct stat st;
	size_t length;
	int rv;

	if (!wrep_is_side_file(name, &length))
		return 0;
	snprintf(database, sizeof(database), "%.*s", (int)length, name);
	rv = fstatat(dir_fd, database, &st, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
	if (!rv && S_ISREG(st.st_mode))
		rv = wrep_is_database_at(dir_fd, database);
	return fsd_has_vanished(-rv) ? 0 : rv;
}

/* Is the entry's name reserved? The hidden folder is allowed only as root's directory, as an export has it, because root
 * binds what is in it. */
static bool has_reserved_name(const struct fsd_entry *e)
{
	if (!strcmp(e->path, FSD_LAYOUT_HIDDEN))
		return e->st.st_uid || !S_ISDIR(e->st.st_mode);
	return !strncmp(e->path, FSD_STATE_DIR, strlen(FSD_STATE_DIR));
}

const char *fsd_importable_obstacle(const struct fsd_entry *e, dev_t device, bool is_for_top)
{
	const mode_t mode = e->st.st_mode;

	if (S_ISDIR(mode) && e->st.st_dev != device)
		return "another file system is mounted there: unmount it, and move its files in or keep them outside";
	if (!S_ISDIR(mode) && !S_ISREG(mode) && !S_ISLNK(mode))
		return "it is a named pipe or a device: move it out of the directory";
	if (is_for_top && has_reserved_name(e))
		return "dqlitefs reserves that name: rename it";
	return NULL;
}

const char *fsd_importable_why_unreadable(int result, pid_t user)
{
	static char text[128];

	if (result == -EXDEV)
		return "its -journal or -wal is part of a transaction over several databases" OPEN_IT;
	if (result == -EBADMSG)
		return "its -journal or -wal belongs to another database" OPEN_IT;
	if (result != -EBUSY)
		return strerror(-result);
	if (!user)
		return "a program" STOP_IT;
	snprintf(text, sizeof(text), "process %d" STOP_IT, user);
	return text;
}
