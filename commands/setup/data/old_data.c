/* See old_data.h. */
#include "setup/data/old_data.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "backup/tree/walk.h"
#include "base/identity.h"
#include "base/paths.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/say.h"

#define ASIDE "before-undo"
#define DRAFT ASIDE ".draft"

struct move {
	int from_fd, to_fd; /* without `to_fd`, a name that would move gives -ENOTEMPTY */
	bool is_top;
};

static int move_name(void *move, const char *name)
{
	const struct move *m = move;

	if (m->is_top ? !strcmp(name, FSD_STATE_DIR) || !strcmp(name, "lost+found")
		      : !strncmp(name, ASIDE, strlen(ASIDE)))
		return 0;
	if (m->to_fd < 0)
		return -ENOTEMPTY;
	return renameat(m->from_fd, name, m->to_fd, name) ? -errno : 0;
}

/* Moves the node's names in `from` to the directory `to`. If that is NULL, there must be none. 0 or -errno. */
static int move_names(const char *from, const char *to, bool is_top)
{
	AUTO_CLOSE const int from_fd = fsd_path_open(from, O_RDONLY | O_DIRECTORY);
	AUTO_CLOSE const int to_fd =
		to && from_fd >= 0 ? fsd_path_open(to, FSD_OPEN_DIRECTORY) : -1;
	int rv;

	if (from_fd < 0 || (to && to_fd < 0))
		return -errno;
	rv = fsd_each_name(from_fd, move_name, &(struct move){from_fd, to_fd, is_top});
	return !rv && to && fsync(to_fd) ? -errno : rv;
}

static const char *state_of(const char *data)
{
	return fsd_setup_text("%s/" FSD_STATE_DIR, data);
}

const char *fsd_old_data_name(const char *data)
{
	return fsd_setup_free_name(state_of(data), "/" ASIDE);
}

bool fsd_old_data_move(const char *data, const char *aside)
{
	const char *draft = fsd_setup_text("%s/" DRAFT, state_of(data));
	int rv;

	if (!fsd_setup_make_directory(draft, 0700) ||
	    !fsd_setup_make_directory(state_of(draft), 0700))
		return false;
	rv = move_names(state_of(data), state_of(draft), false);
	rv = rv ? rv : move_names(data, draft, true);
	return rv ? fsd_setup_fail("cannot move the files of %s to %s: %s", data, draft,
				   strerror(-rv))
		  : fsd_setup_rename(draft, aside);
}

bool fsd_old_data_is_all(const char *data)
{
	return !move_names(data, NULL, true) && !move_names(state_of(data), NULL, false);
}
