/* See local_move.h. They lie under the paths that applications see (local.h), so they are moved by one rename(2) of the
 * directory that they are in. While it is kept that is called local/.dqlitefs-ID, like which no path of the mount begins. */
#include "db/local_move.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "base/wrep.h"
#include "db/local_lock.h"
#include "db/local_table.h"

#define KEPT_PREFIX WREP_STATE_DIR "-"
#define KEPT_SIZE 40

/* Those that somebody knows are found under their new paths. */
static void move_known(struct wrep_locals *l, const struct wrep_move *m) REQUIRES(l->lock)
{
	struct wrep_local *one;

	LIST_FOREACH(one, &l->living, link) {
		char *path;

		if (one->gone || !wrep_path_is_below(one->path, m->from))
			continue;
		path = malloc(wrep_path_moved_size(one->path, m));
		if (!path)
			abort(); /* as wrep_work_make() */
		wrep_path_moved(path, one->path, m);
		HASH_DELETE(hh, l->all, one);
		free(one->path);
		one->path = path;
		HASH_ADD_KEYPTR(hh, l->all, one->path, strlen(one->path), one);
	}
}

static bool is_directory(struct wrep_locals *l, const char *path)
{
	struct stat st;

	return fstatat(l->fd, path, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode);
}

/* 0 where there is nothing to be moved. */
static int move(struct wrep *w, struct wrep_locals *l, const struct wrep_move *m) REQUIRES(l->lock)
{
	char *inside;
	int rc;

	if (!is_directory(l, m->from))
		return 0;
	/* The last part, too, so that a file gives way to it. */
	inside = malloc(strlen(m->to) + 2);
	if (!inside)
		return -ENOMEM;
	strcpy(inside, m->to);
	strcat(inside, "/");
	rc = wrep_local_make_parents(w, l, inside);
	free(inside);
	if (rc)
		return rc;
	wrep_remove_tree(l->fd, m->to);
	if (renameat(l->fd, m->from, l->fd, m->to) < 0)
		return -errno;
	move_known(l, m);
	wrep_lock_files_gone_below(w, m->from);
	wrep_lock_files_gone_below(w, m->to);
	return 0;
}

int wrep_locals_move(struct wrep *w, const struct wrep_move *m)
{
	struct wrep_locals *l = w->locals;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = move(w, l, m);
	pthread_mutex_unlock(&l->lock);
	return rc;
}

/* ---- during a fetch ----------------------------------------------------------------------------------- */

void wrep_locals_keep(struct wrep *w, uint64_t id, const char *path)
{
	char kept[KEPT_SIZE];

	snprintf(kept, sizeof(kept), KEPT_PREFIX "%" PRIu64, id);
	/* Should it fail, they stay where they are. */
	wrep_locals_move(w, &(struct wrep_move){path, kept});
}

int wrep_locals_return(struct wrep *w, uint64_t id, const char *path)
{
	char kept[KEPT_SIZE];

	snprintf(kept, sizeof(kept), KEPT_PREFIX "%" PRIu64, id);
	return wrep_locals_move(w, &(struct wrep_move){kept, path});
}

void wrep_locals_drop_kept(struct wrep *w, uint64_t names_index)
{
	struct wrep_locals *l = w->locals;
	DIR *dir = wrep_opendir_at(l->fd, ".");
	struct dirent *entry;

	while (dir && (entry = readdir(dir))) {
		uint64_t id;
		int end = 0;

		if (sscanf(entry->d_name, KEPT_PREFIX "%" SCNu64 "%n", &id, &end) != 1 ||
		    entry->d_name[end] || id > names_index)
			continue;
		pthread_mutex_lock(&l->lock);
		wrep_remove_tree(l->fd, entry->d_name);
		pthread_mutex_unlock(&l->lock);
	}
	if (dir)
		closedir(dir);
}
