/* Keeps ordinary local files with their directories across a snapshot transfer. See tree.h. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "db/directory.h"
#include "durable.h"
#include "local/inside.h"
#include "local/tree.h"
#include "record/manifest.h"
#include "scope.h"
#include "sqlite/names.h"

/* During a snapshot transfer, a directory is kept as local/.dqlitefs-ID. No path of the mount begins like that. */
#define KEPT_PREFIX WREP_STATE_DIR "-"
#define KEPT_SIZE 40

/* Links a file into saved/, which also keeps its inode number taken. 1: saved, now or earlier; 0: it has no content; -errno. */
static int save_file(struct wrep *w, int tree_fd, const char *path, const char *name)
{
	const int state_fd = w->config.state_fd;
	char saved[sizeof SAVED + NAME_MAX + 1];
	struct stat st;

	if (fstatat(tree_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (S_ISDIR(st.st_mode) || !st.st_size)
		return 0;
	if (mkdirat(state_fd, SAVED, 0700) < 0 && errno != EEXIST)
		return -errno;
	(void)snprintf(saved, sizeof saved, SAVED "/%ju-%.200s", (uintmax_t)st.st_ino, name);
	if (linkat(tree_fd, name, state_fd, saved, 0) < 0 &&
	    ((errno != EPERM && errno != ENOTSUP) || renameat(tree_fd, name, state_fd, saved) < 0))
		return errno == EEXIST ? 1 : -errno;
	wrep_logf(w, 'W',
		  "saved a local file whose directory may have been renamed or removed: copy it "
		  "from the data directory if it is missing, then delete it there name=%s/%s "
		  "saved=" WREP_STATE_DIR "/%s",
		  path, name, saved);
	return 1;
}

/* Saves the files of the tree at `path`, whose directory is unknown: links each with content that lies directly in it, durably,
 * as .dqlitefs/saved/INODE-NAME, and logs that. Without hard links it moves them. Only the operator removes those. */
static int save_files(struct wrep *w, const char *path)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(w->locals->fd, path);
	const struct dirent *entry;
	bool has_saved = false;

	if (!dir)
		return errno == ENOENT || errno == ENOTDIR || errno == ELOOP ? 0 : -errno;
	while ((entry = readdir(dir))) {
		const int rc = save_file(w, dirfd(dir), path, entry->d_name);

		if (rc < 0)
			return rc;
		has_saved = has_saved || rc;
	}
	if (!has_saved)
		return 0;
	if (fsync(w->config.state_fd) < 0)
		return -errno;
	return rlog_sync_parent(w->config.state_fd, SAVED "/any");
}

/* Moves the tree at `path` aside, under its directory's ID. Call it for a directory before its parent. 0 or -errno. */
static int set_aside(struct wrep *w, uint64_t id, const char *path)
{
	struct wrep_locals *l = w->locals;
	char kept[KEPT_SIZE];
	int rc;

	(void)snprintf(kept, sizeof kept, KEPT_PREFIX "%" PRIu64, id);
	pthread_mutex_lock(&l->lock);
	rc = wrep_local_has_tree(l, kept)
		     ? 0
		     : wrep_local_move_tree(l, &(struct wrep_move){.from = path, .to = kept});
	pthread_mutex_unlock(&l->lock);
	/* A start after the transfer takes every tree for that of the directory at its path. */
	if (!rc && fsync(l->fd) < 0)
		rc = -errno;
	return rc ? rc : rlog_sync_parent(l->fd, path);
}

/* `*id` gets the directory of the tree of local files at `path`. If that is in doubt, it gets 0, and the files are saved. */
static int find_owner(struct wrep *w, const char *path, const struct wrep_dirs_lag *lag,
		      uint64_t *id)
{
	const uint64_t known = wrep_dir_id_at(w, path);
	const int rc = wrep_label_read(w, path, id);

	/* With an older label, an earlier release has given the tree to another directory. */
	if (rc || (*id && *id >= known))
		return rc;
	*id = !*id && known && !lag->may_have_remade(w, path, lag->index) ? known : 0;
	return *id ? 0 : save_files(w, path);
}

static int keep_trees_in(struct wrep *w, const struct wrep_manifest *m, char *path,
			 const struct wrep_dirs_lag *lag);

/* Sets the tree at `path` aside unless `m` has its directory there (NULL: a tree above goes). `path` has room for any path. */
static int keep_tree(struct wrep *w, const struct wrep_manifest *m, char *path,
		     const struct wrep_dirs_lag *lag)
{
	const struct wrep_manifest_dir *md = m ? wrep_manifest_find_dir(m, path) : NULL;
	uint64_t id;
	bool goes;
	int rc = find_owner(w, path, lag, &id);

	if (rc)
		return rc;
	goes = id && (!md || md->id != id);
	/* Another tree may return to the place of one whose directory is unknown. */
	rc = keep_trees_in(w, goes || !id ? NULL : m, path, lag);
	return rc || !goes ? rc : set_aside(w, id, path);
}

static int keep_trees_in(struct wrep *w, const struct wrep_manifest *m, char *path,
			 const struct wrep_dirs_lag *lag)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(wrep_locals_fd(w), *path ? path : ".");
	const size_t len = strlen(path);
	const struct dirent *entry;
	int rc = 0;

	if (!dir)
		return errno == ENOENT || errno == ENOTDIR || errno == ELOOP ? 0 : -errno;
	while (!rc && (entry = readdir(dir))) {
		const int added = snprintf(path + len, WREP_PATH_MAX + 1 - len, "%s%s",
					   len ? "/" : "", entry->d_name);

		if ((entry->d_type == DT_DIR || entry->d_type == DT_UNKNOWN) &&
		    wrep_names_path_valid(path, len + (size_t)added))
			rc = keep_tree(w, m, path, lag);
		path[len] = '\0';
	}
	return rc;
}

int wrep_dirs_keep_locals(struct wrep *w, const struct wrep_manifest *m,
			  const struct wrep_dirs_lag *lag)
{
	char path[WREP_PATH_MAX + 1] = "";

	return keep_trees_in(w, m, path, lag);
}

int wrep_locals_return(struct wrep *w, uint64_t id, const char *path)
{
	struct wrep_locals *l = w->locals;
	char kept[KEPT_SIZE];
	LOCK_SCOPE(l->lock);

	(void)snprintf(kept, sizeof kept, KEPT_PREFIX "%" PRIu64, id);
	return wrep_local_move_tree(l, &(struct wrep_move){.from = kept, .to = path});
}

void wrep_locals_drop_kept(struct wrep *w, uint64_t names_index)
{
	struct wrep_locals *l = w->locals;
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(l->fd, ".");
	const struct dirent *entry;

	while (dir && (entry = readdir(dir))) {
		uint64_t id;
		const char *rest = wrep_local_parse_number(entry->d_name, KEPT_PREFIX, &id);

		if (rest && !*rest && id <= names_index) {
			LOCK_SCOPE(l->lock);

			wrep_remove_tree(l->fd, entry->d_name);
		}
	}
}
