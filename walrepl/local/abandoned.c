/* See abandoned.h. */
#include "local/abandoned.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/table.h"
#include "local/inside.h"
#include "local/walk.h"
#include "scope.h"

#define MARKER "running"

static void remove_socket(void *w, int dir_fd, const char *path, const struct stat *st)
{
	if (!S_ISSOCK(st->st_mode))
		return;
	if (unlinkat(dir_fd, wrep_local_last_part(path), 0) < 0)
		wrep_logf(w, 'W',
			  "cannot remove a socket that a crash has left name=%s error=\"%s\"", path,
			  strerror(errno));
	else
		wrep_logf(w, 'I', "removed a socket that a crash has left name=%s", path);
}

void wrep_abandoned_remove(struct wrep *w)
{
	/* A node must start on a full disk too. It then misses its next crash. */
	AUTO_CLOSE const int fd =
		openat(w->config.state_fd, MARKER, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	w->locals->has_crashed = fd < 0 && errno == EEXIST && !w->config.is_successor;
	if (w->locals->has_crashed)
		(void)wrep_local_walk(w->locals->fd, ".", remove_socket, w);
}

static bool is_open(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->opens > 0;
}

static bool has_open_file(struct wrep_locals *l)
{
	const struct wrep_local *one;
	LOCK_SCOPE(l->lock);

	LIST_FOREACH(one, &l->others, link)
		if (one->opens)
			return true;
	return false;
}

void wrep_abandoned_note_stop(struct wrep *w)
{
	bool is_clean = !wrep_phase_has_failed(w) && !has_open_file(w->locals);
	struct wrep_db *db;

	WREP_EACH_DB(db, w)
		is_clean = is_clean && !is_open(db);
	if (is_clean)
		(void)unlinkat(w->config.state_fd, MARKER, 0);
}
