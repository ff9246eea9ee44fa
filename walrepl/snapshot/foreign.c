/* See foreign.h. */
#include "snapshot/foreign.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "array.h"
#include "base/io.h"
#include "base/report.h"
#include "db/directory.h"
#include "db/state_files.h"
#include "scope.h"
#include "snapshot/current_manifest.h"
#include "sqlite/names.h"

#define PLACE_SIZE 24

struct paths {
	char **all;
	size_t count, room;
};

/* Takes `path`. 0 or -ENOMEM. */
static int add_path(struct paths *paths, char *path)
{
	if (!path ||
	    rlog_array_reserve(&paths->all, &paths->room, paths->count + 1, sizeof(char *))) {
		free(path);
		return -ENOMEM;
	}
	paths->all[paths->count++] = path;
	return 0;
}

static void clear_paths(struct paths *paths)
{
	for (size_t i = 0; i < paths->count; i++)
		free(paths->all[i]);
	free(paths->all);
}

struct search {
	struct wrep *w;
	struct wrep_name_history *history;
	dev_t device;
	struct paths dirs;    /* that the walk has found; "" is the top */
	struct paths unknown; /* the files that the manifest lacks */
};

static const struct wrep_past_name *find(const struct search *s, const char *path)
{
	return wrep_name_history_find(s->history, path, strlen(path));
}

static bool has_type(int dir_fd, const char *path, mode_t type)
{
	struct stat st;

	return !fstatat(dir_fd, path, &st, AT_SYMLINK_NOFOLLOW) && (st.st_mode & S_IFMT) == type;
}

/* ---- the walk ------------------------------------------------------------------------------------ */

static int note_entry(struct search *s, const char *dir, const struct dirent *entry)
{
	const struct wrep_past_name *name;
	char path[WREP_PATH_MAX + 1];

	if (snprintf(path, sizeof path, "%s%s%s", dir, *dir ? "/" : "", entry->d_name) >
		    WREP_PATH_MAX ||
	    !wrep_names_path_valid(path, strlen(path)))
		return 0;
	if (entry->d_type == DT_UNKNOWN ? has_type(s->w->config.data_fd, path, S_IFDIR)
					: entry->d_type == DT_DIR)
		return add_path(&s->dirs, strdup(path));
	name = find(s, path);
	return name && name->is_listed ? 0 : add_path(&s->unknown, strdup(path));
}

/* Lists one directory. One with a mount is not even opened, because the node may lack the right. 0 or -errno. */
static int list(struct search *s, const char *path)
{
	const char *name = *path ? path : ".";
	const struct dirent *entry;
	struct stat st;
	int rc = 0;

	if (fstatat(s->w->config.data_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (!*path)
		s->device = st.st_dev;
	if (st.st_dev != s->device)
		return 0;
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(s->w->config.data_fd, name);

	if (!dir)
		return errno == ENOENT ? 0 : -errno;
	while (!rc && (errno = 0, entry = readdir(dir)))
		rc = note_entry(s, path, entry);
	return rc ? rc : -errno;
}

/* ---- the verdict --------------------------------------------------------------------------------- */

static bool is_moved(const struct search *s, const struct wrep_past_owner *file)
{
	char moved[WREP_MOVED_SIZE];

	wrep_moved_name(moved, file->id);
	return has_type(s->w->config.state_fd, moved, S_IFREG);
}

static bool has_origin(const struct search *s, const struct wrep_past_owner *file)
{
	return has_type(s->w->config.data_fd, file->origin->path, S_IFREG);
}

/* Does for a renamed file what its note would have done, if another program has removed that. 0 or -errno. */
static int take_back(const struct search *s, const char *path)
{
	const struct wrep_past_name *name = find(s, path);

	if (!name || !name->arrival || name->arrivals > 1 || has_origin(s, name->arrival))
		return 0;
	const struct wrep_rename_note note = {.id = name->arrival->id, .name = path};
	const int rc = wrep_rename_take_back(s->w->config.data_fd, s->w->config.state_fd, &note);

	return rc == -ENOENT ? 0 : rc;
}

/* Is a file at this name certain to come again? The log does not bring back the content of a file of the manifest, so each that is
 * renamed here must be removed later, or be elsewhere. */
static bool comes_again(const struct search *s, const struct wrep_past_name *name)
{
	const struct wrep_past_owner *file = name ? name->arrival : NULL;

	if (!name || name->is_listed || !file)
		return name && (name->is_listed || name->arrivals);
	return file->name->owner != file || is_moved(s, file) ||
	       (!file->origin->arrivals && has_origin(s, file));
}

static bool is_in_the_way(const struct search *s, const char *path)
{
	const struct wrep_past_name *name = find(s, path);
	const char *end = strchr(path, '\0');
	enum wrep_kind kind;

	if (wrep_names_kind(s->w->config.match, path, &kind, NULL) || (name && name->is_dir))
		return true;
	while (!name && (end = memrchr(path, '/', (size_t)(end - path))))
		name = wrep_name_history_find(s->history, path, (size_t)(end - path));
	while (name && !name->is_listed && !name->arrivals && !name->is_moved)
		name = name->parent;
	return name;
}

/* A side file shares the fate of its database. One without any is left from a rename, and holds nothing. */
static bool must_move(const struct search *s, const char *path)
{
	const struct wrep_past_name *name = find(s, path);
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	if (name && name->arrivals)
		return !comes_again(s, name);
	if (!wrep_names_split(path, &kind, base) || kind == WREP_DB)
		return is_in_the_way(s, path);
	if (comes_again(s, find(s, base)))
		return false;
	if (has_type(s->w->config.data_fd, base, S_IFREG))
		return is_in_the_way(s, base);
	return !wrep_names_kind(s->w->config.match, path, &kind, NULL) && is_in_the_way(s, path);
}

/* ---- setting aside ------------------------------------------------------------------------------- */

/* Makes the first free foreign-N, and opens it. A descriptor, or -errno. */
static int make_place(int state_fd, char place[PLACE_SIZE])
{
	for (unsigned i = 1;; i++) {
		(void)snprintf(place, PLACE_SIZE, WREP_FOREIGN_PREFIX "%u", i);
		if (mkdirat(state_fd, place, 0700) == 0)
			return fsync(state_fd) < 0 ? -errno : wrep_dir_open(state_fd, place);
		if (errno != EEXIST)
			return -errno;
	}
}

/* Moves the file to the same path below `place_fd`. Its directories last before it enters them. 0 or -errno. */
static int move_below(int data_fd, int place_fd, char *path)
{
	bool has_made = false;
	int rc = 0;

	for (char *slash = path; !rc && (slash = strchr(slash + 1, '/'));) {
		*slash = '\0';
		if (mkdirat(place_fd, path, 0700) == 0)
			has_made = true;
		else if (errno != EEXIST)
			rc = -errno;
		*slash = '/';
	}
	if (!rc && has_made)
		rc = wrep_dirs_sync_way(place_fd, path);
	return !rc && renameat(data_fd, path, place_fd, path) < 0 ? -errno : rc;
}

static int move_all(struct wrep *w, const struct paths *paths)
{
	char place[PLACE_SIZE];
	AUTO_CLOSE const int place_fd = make_place(w->config.state_fd, place);
	const char *first = NULL;
	size_t count = 0;
	int rc = 0;

	for (size_t i = 0; i < paths->count && !rc; i++) {
		char *path = paths->all[i];

		rc = place_fd < 0 ? place_fd : move_below(w->config.data_fd, place_fd, path);
		if (!rc && !count++)
			first = path;
		if (wrep_is_shortage(rc)) /* this needs no new directory */
			rc = wrep_make_way(w, path, UINT64_MAX);
	}
	if (count)
		wrep_logf(
			w, 'W',
			"foreign files in the data directory were set aside: copy what you need "
			"into the mount, and remove the rest files=%zu name=%s now=" WREP_STATE_DIR
			"/%s",
			count, first, place);
	/* A power cut must not keep the removal of their directories alone. */
	for (size_t i = 0; i < paths->count && count && !rc; i++)
		rc = wrep_dirs_sync_way(place_fd, paths->all[i]);
	return rc;
}

/* Judges all files before it moves the first, because the verdict on a side file depends on its database. */
static int judge_all(struct search *s)
{
	struct paths moving = {0};
	int rc = 0;

	for (size_t i = 0; i < s->unknown.count && !rc; i++)
		rc = take_back(s, s->unknown.all[i]);
	for (size_t i = 0; i < s->unknown.count && !rc; i++)
		if (must_move(s, s->unknown.all[i]))
			rc = add_path(&moving, TAKE_POINTER(s->unknown.all[i]));
	if (!rc && moving.count)
		rc = move_all(s->w, &moving);
	clear_paths(&moving);
	return rc;
}

int wrep_foreign_set_aside(struct wrep *w, struct wrep_name_history *h, int (*complete)(void *ctx),
			   void *ctx)
{
	struct search s = {.w = w, .history = h};
	int rc = add_path(&s.dirs, strdup(""));

	for (size_t i = 0; i < s.dirs.count && !rc; i++)
		rc = list(&s, s.dirs.all[i]);
	if (!rc && s.unknown.count)
		rc = complete(ctx);
	if (!rc)
		rc = judge_all(&s);
	clear_paths(&s.dirs);
	clear_paths(&s.unknown);
	return rc;
}
