/* See dir_move.h. The note is DATA/.dqlitefs/renaming: the index of the entry in decimal, the former path and the new
 * one, each followed by a zero byte. The note of an exchange goes on with its plan.
 *
 * The mark is DATA/.dqlitefs/renamed-until: an index, as a little-endian u64. */
#include "snapshot/dir_move.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "base/io.h"
#include "bytes.h"
#include "db/directory.h"
#include "db/naming.h"
#include "db/state_files.h"
#include "durable.h"
#include "local/tree.h"
#include "scope.h"
#include "snapshot/current_manifest.h"
#include "snapshot/exchange.h"
#include "sqlite/names.h"

#define MARK WREP_MOVE_MARK
#define NOTE "renaming"
#define NOTE_BYTES_MAX (2 * (WREP_PATH_MAX + 1) + 32)

/* ---- the note ------------------------------------------------------------------------------------ */

struct note {
	struct wrep_move move; /* in `text` */
	struct wrep_exchange_plan plan;
	uint64_t index;
	char text[NOTE_BYTES_MAX + 1];
};

int wrep_dir_move_note(struct wrep *w, const struct wrep_move *m,
		       const struct wrep_exchange_plan *plan, uint64_t index)
{
	char text[NOTE_BYTES_MAX + 1];
	const int len = snprintf(text, sizeof(text), "%" PRIu64 "%c%s%c%s%c%s", index, '\0',
				 m->from, '\0', m->to, '\0', plan->kinds);

	return rlog_replace_file(w->config.state_fd, NOTE "~", NOTE, text, (size_t)len);
}

static int forget(struct wrep *w)
{
	if (unlinkat(w->config.state_fd, NOTE, 0) < 0)
		return errno == ENOENT ? 0 : -errno;
	return fsync(w->config.state_fd) < 0 ? -errno : 0;
}

static bool is_path(const char *path)
{
	return wrep_names_path_valid(path, strlen(path));
}

/* Reads the note of a move. 0; -ENOENT: there is none; -EBADMSG; -errno. */
static int read_note(struct wrep *w, struct note *n)
{
	int fd = openat(w->config.state_fd, NOTE, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	ssize_t len;
	char *end;

	if (fd < 0)
		return -errno;
	memset(n, 0, sizeof(*n)); /* so there are zeros behind it */
	len = rlog_read_some(fd, n->text, NOTE_BYTES_MAX, 0);
	close(fd);
	if (len < 0)
		return (int)len;
	n->index = strtoull(n->text, &end, 10);
	n->move.from = end + 1;
	if (*end || end + 1 >= n->text + len)
		return -EBADMSG;
	n->move.to = n->move.from + strlen(n->move.from) + 1;
	if (n->move.to >= n->text + len || !is_path(n->move.from) || !is_path(n->move.to))
		return -EBADMSG;
	end = strchr(n->move.to, '\0') + 1;
	n->move.exchanges = end < n->text + len;
	if (n->move.exchanges && strspn(end, "df-") != 2)
		return -EBADMSG;
	if (n->move.exchanges)
		memcpy(n->plan.kinds, end, 2);
	return 0;
}

/* ---- without a manifest -------------------------------------------------------------------------- */

int wrep_dir_move_mark(struct wrep *w, const struct wrep_move *m, uint64_t index)
{
	const int fd = w->config.data_fd;
	uint8_t bytes[sizeof index];
	int rc = 0;

	if (unlinkat(fd, m->to, AT_REMOVEDIR) < 0 && errno != ENOENT) {
		if (errno != ENOTEMPTY && errno != EEXIST && errno != ENOTDIR)
			return -errno;
		if (wrep_make_way(w, m->to, index) || !faccessat(fd, m->to, F_OK, 0))
			return -ENOTEMPTY;
	}
	rc = wrep_dirs_sync_way(fd, m->to);
	if (rc || index <= w->restart.moved_until)
		return rc;
	rlog_put64(bytes, index);
	return rlog_replace_file(w->config.state_fd, MARK "~", MARK, bytes, sizeof bytes);
}

int wrep_dir_move_unmark(struct wrep *w)
{
	return rlog_remove_file(w->config.state_fd, MARK);
}

static int read_mark(struct wrep *w)
{
	AUTO_CLOSE const int fd =
		openat(w->config.state_fd, MARK, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	uint8_t bytes[sizeof(uint64_t)] = {0};
	const int rc = fd < 0 ? -errno : rlog_read_stored(fd, bytes, sizeof bytes, 0);

	/* A recovery may have cut the Raft log short. */
	w->restart.moved_until = MIN(rlog_get64(bytes), w->restart.made_until);
	return rc == -ENOENT || rc == -EBADMSG ? 0 : rc;
}

/* Is `path` a directory, a file, or a side file of one? */
static bool is_known(struct wrep *w, const char *path)
{
	struct wrep_db *db = wrep_db_record(w, path);

	if (!db)
		wrep_name_resolve(w, path, &db);
	wrep_db_unref(db);
	return db || wrep_dir_id_at(w, path);
}

bool wrep_dir_move_is_clean(struct wrep *w, const struct wrep_move *m, uint64_t index)
{
	char path[WREP_PATH_MAX + 1];

	for (const struct wrep_dir *d = wrep_dirs_moving(w, m); d; d = d->next) {
		AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(w->config.data_fd, d->path);
		const struct dirent *entry;

		if (!dir)
			return false;
		while ((entry = readdir(dir))) {
			const char *name = entry->d_name;

			if (snprintf(path, sizeof path, "%s/%s", d->path, name) > WREP_PATH_MAX)
				return false;
			if (strcmp(name, ".") != 0 && strcmp(name, "..") != 0 &&
			    !is_known(w, path) &&
			    (index > w->restart.moved_until || wrep_make_way(w, path, index)))
				return false;
		}
	}
	return true;
}

/* ---- on the disk --------------------------------------------------------------------------------- */

static int move_databases(struct wrep *w, const struct wrep_move *m, uint64_t index)
{
	const int fd = w->config.data_fd;
	int rc = 0;

	if (renameat(fd, m->from, fd, m->to) == 0 || errno == ENOENT)
		return 0;
	if (errno != ENOTEMPTY && errno != EEXIST && errno != ENOTDIR)
		return -errno;
	rc = wrep_make_way(w, m->to, index);
	if (!rc && renameat(fd, m->from, fd, m->to) < 0)
		rc = -errno;
	return rc;
}

static int move_files(struct wrep *w, const struct wrep_move *m, uint64_t index)
{
	const int shm_fd = w->config.shm_fd;
	int rc = move_databases(w, m, index);

	if (!rc) {
		/* Nobody uses what is in one that is replaced. After a restart there is nothing at all. */
		wrep_remove_tree(shm_fd, m->to);
		if (renameat(shm_fd, m->from, shm_fd, m->to) < 0 && errno != ENOENT)
			rc = -errno;
	}
	return rc || index <= w->restart.moved_until ? rc : wrep_locals_move(w, m);
}

int wrep_dir_move_files(struct wrep *w, const struct wrep_move *m,
			const struct wrep_exchange_plan *plan, uint64_t index)
{
	return m->exchanges ? wrep_exchange_files(w, m, plan) : move_files(w, m, index);
}

static int sync_both(struct wrep *w, const struct wrep_move *m)
{
	const int fds[] = {w->config.data_fd, wrep_locals_fd(w)};
	int rc = 0;

	for (int i = 0; i < 2 && !rc; i++) {
		rc = wrep_dirs_sync_way(fds[i], m->to);
		if (!rc)
			rc = wrep_dirs_sync_way(fds[i], m->from);
	}
	return rc;
}

int wrep_dir_move_prepare(struct wrep *w, const struct wrep_move *m,
			  struct wrep_exchange_plan *plan)
{
	int rc;

	if (!m->exchanges)
		return wrep_locals_prepare_move(w, m);
	rc = wrep_exchange_prepare(w, m, plan);
	/* The note syncs the placeholder beside it. */
	return rc || !strchr(plan->kinds, 'd') ? rc : sync_both(w, m);
}

static int move_back(int fd, const struct wrep_move *m)
{
	if (faccessat(fd, m->from, F_OK, AT_SYMLINK_NOFOLLOW) == 0)
		return 0;
	return errno == ENOENT && renameat(fd, m->to, fd, m->from) == 0 ? 0 : -errno;
}

int wrep_dir_move_undo(struct wrep *w, const struct wrep_move *m,
		       const struct wrep_exchange_plan *plan)
{
	int rc;

	if (m->exchanges)
		return wrep_exchange_is_untouched(w, m, plan) ? 0 : -ENOTSUP;
	rc = move_back(w->config.data_fd, m);
	if (!rc)
		rc = move_back(w->config.shm_fd, m);
	return rc ? rc : sync_both(w, m);
}

int wrep_dir_move_end(struct wrep *w, const struct wrep_move *m)
{
	int rc;

	wrep_label_above(w, m->to);
	if (m->exchanges)
		wrep_label_above(w, m->from);
	rc = sync_both(w, m);
	return rc ? rc : forget(w);
}

/* ---- after a restart ----------------------------------------------------------------------------- */

int wrep_dir_move_resume(struct wrep *w, uint64_t names_index)
{
	struct note n;
	int rc = read_mark(w);

	if (!rc)
		rc = read_note(w, &n);
	// NOLINTNEXTLINE(clang-analyzer-core.*): a failed open sets errno, so rc is not 0
	if (rc == -EBADMSG || (!rc && n.index > names_index))
		return wrep_dir_move_finish(w);
	if (rc)
		return rc == -ENOENT ? 0 : rc;
	rc = wrep_dir_move_files(w, &n.move, &n.plan, n.index);
	return rc ? rc : sync_both(w, &n.move);
}

int wrep_dir_move_finish(struct wrep *w)
{
	struct note n = {0};
	int rc = read_note(w, &n);

	if (rc || !n.move.exchanges)
		return rc == -ENOENT ? 0 : forget(w);
	rc = wrep_exchange_abandon(w, &n.move);
	if (!rc && fsync(wrep_locals_fd(w)) < 0)
		rc = -errno;
	return rc ? rc : forget(w);
}
