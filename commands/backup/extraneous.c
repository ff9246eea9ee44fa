/* One walk lists the extraneous entries, and the removal follows that list.
 *
 * The application's user owns the directories, and can change them at any time. So each name is reached from the top of the mount
 * without following a link, and is removed by itself, never with its content.
 */
#include "backup/extraneous.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "array.h"
#include "backup/backup.h"
#include "backup/tree/sink.h"
#include "backup/tree/tar.h"
#include "base/paths.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/layout.h"
#include "copies.h"
#include "scope.h"

#define SHOWN 10
#define BUSY_LOOKS 20 /* the daemon learns of a close(2) a moment after it has returned */
#define BUSY_US 50000

struct fsd_extraneous_entry {
	char *path;
	uint64_t bytes;
	bool is_directory;
	bool is_side_file; /* of a database in the list, with which it usually goes */
	bool is_removed;
};

/* ---- the search ---------------------------------------------------------------------------------- */

struct search {
	struct fsd_extraneous *extraneous;
	bool for_removal;
	struct fsd_binding *layout;
	json_t *listed; /* the paths of the listed files, as a set */
	/* For the entered directories, by depth + 1. */
	struct {
		size_t blocked_length; /* see blocked_length() */
		bool stays;	       /* it holds something that is not extraneous */
	} levels[PATH_MAX / 2 + 2];
	unsigned refusals, busy_looks;
};

/* Is `path`, in the mount, the place of a left folder? In a bound directory, the mount shows no mount point there. */
static bool is_left_folder(const struct search *f, const char *path)
{
	char whole[2 * PATH_MAX], seen[3 * PATH_MAX];

	snprintf(whole, sizeof(whole), "%s/%s", f->extraneous->mount->mountpoint, path);
	snprintf(seen, sizeof(seen), "%s", whole);
	for (const struct fsd_binding *b = f->layout; b->path[0]; b++) {
		if (!b->is_left && fsd_path_within(whole, b->source))
			snprintf(seen, sizeof(seen), "%s%s", b->path, whole + strlen(b->source));
		if (b->is_left && !strcmp(seen, b->path))
			return true;
	}
	return false;
}

static bool is_bound_directory(const struct search *f, const struct fsd_entry *e)
{
	return S_ISDIR(e->st.st_mode) && e->depth == 1 &&
	       fsd_path_within(e->path, fsd_layout_folder(f->extraneous->mount->mountpoint));
}

/* Why an entry stays with all its content, whatever the daemon knows of it; NULL: no reason. */
static const char *protection(const struct search *f, const struct fsd_entry *e)
{
	const struct stat *source = &f->extraneous->source;
	struct statx about;

	if (e->st.st_dev == source->st_dev && e->st.st_ino == source->st_ino)
		return "the source of this restore";
	if (S_ISDIR(e->st.st_mode) && is_left_folder(f, e->path))
		return "a left folder";
	if (statx(e->dir_fd, e->name, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT, 0, &about))
		return "possibly a mount point";
	return about.stx_attributes & STATX_ATTR_MOUNT_ROOT ? "a mount point" : NULL;
}

/* If the entry is in the way of the source, the length of the path that it blocks, with which its own begins. Otherwise 0. The
 * restore of a database deals with regular side files itself. */
static size_t blocked_length(const struct search *f, const struct fsd_entry *e,
			     enum fsd_in_source wanted)
{
	char database[PATH_MAX];
	size_t length;

	if (f->levels[e->depth].blocked_length)
		return f->levels[e->depth].blocked_length;
	if (wanted != FSD_SOURCE_LACKS)
		return S_ISDIR(e->st.st_mode) == (wanted == FSD_SOURCE_HAS_DIRECTORY)
			       ? 0
			       : strlen(e->path);
	if (S_ISREG(e->st.st_mode) || !wrep_is_side_file(e->path, &length))
		return 0;
	snprintf(database, sizeof(database), "%.*s", (int)length, e->path);
	return f->extraneous->in_source(f->extraneous->ctx, database) == FSD_SOURCE_HAS_DATABASE
		       ? length
		       : 0;
}

/* Notes that the last listed entry is in the way of the first `length` bytes of `path`, followed by `suffix`. */
static void block(struct search *f, const char *path, size_t length, const char *suffix)
{
	struct fsd_extraneous *s = f->extraneous;
	char key[PATH_MAX + 16];

	if (!f->for_removal || !length)
		return;
	snprintf(key, sizeof(key), "%.*s%s", (int)length, path, suffix);
	if (!json_object_get(s->blocked, key))
		json_object_set_new_nocheck(s->blocked, key, json_array());
	if (json_array_append_new(json_object_get(s->blocked, key),
				  json_integer((json_int_t)s->count - 1)) &&
	    !f->refusals++)
		fsd_complain("out of memory");
}

/* Notes that the entry stays, because it is `what`. Returns FSD_WALK_SKIP. */
static int keep(struct search *f, const struct fsd_entry *e, enum fsd_in_source wanted,
		const char *what)
{
	f->levels[e->depth].stays = true;
	if (f->for_removal && blocked_length(f, e, wanted) && f->refusals++ < SHOWN)
		fsd_complain("%s is %s, and is in the way of the source's files: move it aside",
			     e->path, what);
	return FSD_WALK_SKIP;
}

static void list(struct search *f, const struct fsd_entry *e, size_t blocked, bool is_side_file)
{
	struct fsd_extraneous *s = f->extraneous;
	const int rv = rlog_array_reserve(&s->entries, &s->room, s->count + 1, sizeof(*s->entries));
	char *path = rv ? NULL : strdup(e->path);

	if (path)
		s->entries[s->count++] =
			(struct fsd_extraneous_entry){.path = path,
						      .bytes = S_ISREG(e->st.st_mode)
								       ? (uint64_t)e->st.st_size
								       : 0,
						      .is_directory = S_ISDIR(e->st.st_mode),
						      .is_side_file = is_side_file};
	else if (!f->refusals++)
		fsd_complain("out of memory");
	block(f, e->path, blocked, "");
}

static bool is_beside_listed_file(const struct search *f, const char *path)
{
	char database[PATH_MAX];
	size_t length;

	if (!wrep_is_side_file(path, &length))
		return false;
	snprintf(database, sizeof(database), "%.*s", (int)length, path);
	return json_object_get(f->listed, database);
}

static bool is_open_database(struct search *f, const char *path)
{
	for (;; usleep(BUSY_US)) {
		if (!fsd_sink_may_be_open(f->extraneous->mount->source, path))
			return false;
		if (f->busy_looks++ >= BUSY_LOOKS)
			return true;
	}
}

/* Lists a file that is no directory as extraneous, unless it is a local one, which only the daemon can tell. Returns as a
 * visit. */
static int visit_file(struct search *f, const struct fsd_entry *e, enum fsd_in_source wanted)
{
	const char *data = f->extraneous->mount->source, *node = f->extraneous->node;
	const bool is_local = (!S_ISREG(e->st.st_mode) && !S_ISLNK(e->st.st_mode)) ||
			      fsd_client_is_unreplicated(data, node, e->path);
	const int is_regular = is_local ? 0 : fsd_client_is_regular(data, node, e->path);

	if (is_regular < 0)
		return is_regular;
	if (is_local && !(S_ISREG(e->st.st_mode) && is_beside_listed_file(f, e->path)))
		return keep(f, e, wanted, "a local file");
	if (!is_local && !is_regular) {
		json_object_set_new_nocheck(f->listed, e->path, json_true());
		if (f->for_removal && is_open_database(f, e->path) && f->refusals++ < SHOWN)
			fsd_complain("cannot remove %s: %s", e->path,
				     fsd_sink_why_busy(f->extraneous->mount,
						       f->extraneous->mount_fd, e->path));
	}
	list(f, e, blocked_length(f, e, wanted), is_local);
	for (int i = 0; i < FSD_SIDES && !is_local && !is_regular; i++)
		block(f, e->path, strlen(e->path), fsd_side_suffixes[i]);
	return 0;
}

static int visit(void *search, struct fsd_entry *e)
{
	struct search *f = search;
	const enum fsd_in_source wanted = f->extraneous->in_source(f->extraneous->ctx, e->path);
	const char *what;

	if (!S_ISDIR(e->st.st_mode) &&
	    (wanted == FSD_SOURCE_HAS_FILE || wanted == FSD_SOURCE_HAS_DATABASE))
		return 0;
	/* A backup leaves out these names, and a restore removes its own marker and drafts. */
	if (!strcmp(e->path, FSD_TAR_LIST) ||
	    !strncmp(e->path, FSD_RESTORE_MARKER, strlen(FSD_RESTORE_MARKER)))
		return FSD_WALK_SKIP;
	if (!S_ISDIR(e->st.st_mode) && fsd_name_stat(e->dir_fd, e->name, &e->st))
		return errno == ENOENT ? 0 : -errno;
	what = protection(f, e);
	if (what)
		return keep(f, e, wanted, what);
	if (is_bound_directory(f, e) && wanted != FSD_SOURCE_HAS_DIRECTORY) {
		if (f->for_removal)
			fsd_complain(
				"%s stays as it is: the source is older than this directory of the cluster",
				e->path);
		return keep(f, e, wanted, "a directory of the cluster");
	}
	if (!S_ISDIR(e->st.st_mode))
		return visit_file(f, e, wanted);
	f->levels[e->depth + 1].blocked_length = blocked_length(f, e, wanted);
	f->levels[e->depth + 1].stays = wanted == FSD_SOURCE_HAS_DIRECTORY;
	return 0;
}

static void leave(void *search, const struct fsd_entry *e)
{
	struct search *f = search;

	if (f->levels[e->depth + 1].stays)
		f->levels[e->depth].stays = true;
	else
		list(f, e, f->levels[e->depth + 1].blocked_length, false);
}

int fsd_extraneous_find(struct fsd_extraneous *s, bool for_removal)
{
	AUTO_FREE struct fsd_binding *layout = fsd_layout_read(s->mount->mountpoint);
	json_auto_t *listed = json_object();
	struct search f = {.extraneous = s,
			   .for_removal = for_removal,
			   .layout = layout,
			   .listed = listed};
	const struct fsd_walk walk = {visit, leave, .ctx = &f, .root = s->mount->mountpoint,
				      .is_brief = true};

	s->blocked = json_object();
	if (layout && listed)
		return fsd_walk(&walk, s->mount_fd) || f.refusals ? -ECANCELED : 0;
	fsd_complain("out of memory");
	return -ENOMEM;
}

void fsd_extraneous_clear(struct fsd_extraneous *s)
{
	while (s->count)
		free(s->entries[--s->count].path);
	free(s->entries);
	s->entries = NULL;
	s->room = 0;
	json_decref(TAKE_POINTER(s->blocked));
}

/* ---- the removal --------------------------------------------------------------------------------- */

static int remove_entry(struct fsd_extraneous *s, struct fsd_extraneous_entry *entry)
{
	struct fsd_sink place;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, s->mount_fd, entry->path, false);
	int rv = dir_fd < 0 ? dir_fd : 0;

	if (!rv && unlinkat(dir_fd, place.name, entry->is_directory ? AT_REMOVEDIR : 0))
		rv = -errno;
	if (rv && rv != -ENOENT) {
		fsd_complain("cannot remove %s: %s", entry->path,
			     rv == -ENOTEMPTY
				     ? "a program has created a file in it: stop that program"
			     : rv == -EPERM ? strerror(EPERM)
					    : fsd_sink_why_not(rv, false));
		return rv;
	}
	entry->is_removed = true;
	if (!rv && !entry->is_side_file) {
		*(entry->is_directory ? &s->removed_directories : &s->removed_files) += 1;
		s->removed_bytes += entry->bytes;
	}
	return 0;
}

bool fsd_extraneous_blocks(const struct fsd_extraneous *s, const char *path)
{
	return json_object_get(s->blocked, path);
}

int fsd_extraneous_make_way(struct fsd_extraneous *s, const char *path)
{
	FSD_EACH(index, json_object_get(s->blocked, path)) {
		struct fsd_extraneous_entry *entry = &s->entries[json_integer_value(index)];
		const int rv = entry->is_removed ? 0 : remove_entry(s, entry);

		if (rv)
			return rv;
	}
	return 0;
}

int fsd_extraneous_remove(struct fsd_extraneous *s)
{
	int rv = 0;

	for (size_t i = 0; i < s->count && !rv; i++)
		if (!s->entries[i].is_removed)
			rv = remove_entry(s, &s->entries[i]);
	return rv;
}

/* ---- the report ---------------------------------------------------------------------------------- */

void fsd_extraneous_print_removed(const struct fsd_extraneous *s)
{
	printf("removed %zu file%s (%ju bytes) and %zu director%s that the source lacks\n",
	       s->removed_files, s->removed_files == 1 ? "" : "s", (uintmax_t)s->removed_bytes,
	       s->removed_directories, s->removed_directories == 1 ? "y" : "ies");
}

void fsd_extraneous_print_remaining(const struct fsd_extraneous *s)
{
	char shown[FSD_SHOWN_SIZE];
	size_t count = 0;

	for (size_t i = 0; i < s->count; i++) {
		const struct fsd_extraneous_entry *entry = &s->entries[i];

		/* The restore of a database has removed its copied side files. */
		if (entry->is_directory || entry->is_side_file ||
		    faccessat(s->mount_fd, entry->path, F_OK, AT_SYMLINK_NOFOLLOW))
			continue;
		if (!count)
			printf("these files are not in the source, and stay; 'restore --exact' removes them:\n");
		if (count++ < SHOWN)
			printf("  %s\n", fsd_shown(entry->path, shown));
	}
	if (count > SHOWN)
		printf("  and %zu more\n", count - SHOWN);
}
