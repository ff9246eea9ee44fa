/* See members.h. */
#include "backup/restore/members.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "backup/extraneous.h"
#include "backup/tree/tar.h"
#include "backup/tree/top.h"
#include "backup/tree/walk.h"
#include "copies.h"

int fsd_restore_by_path(const void *a, const void *b)
{
	return strcmp(((const struct fsd_member *)a)->path, ((const struct fsd_member *)b)->path);
}

struct fsd_member *fsd_restore_find_member(const struct fsd_restore *r, const char *path)
{
	const struct fsd_member key = {.path = (char *)path};

	return r->count ? bsearch(&key, r->members, r->count, sizeof(key), fsd_restore_by_path)
			: NULL;
}

bool fsd_restore_has_side(const struct fsd_restore *r, const struct fsd_member *m, int i,
			  char path[FSD_SIDE_PATH_SIZE])
{
	snprintf(path, FSD_SIDE_PATH_SIZE, "%s%s", m->path, fsd_side_suffixes[i]);
	return fsd_restore_find_member(r, path);
}

bool fsd_restore_is_plain(const struct fsd_member *m)
{
	return !m->has_header && !m->is_side;
}

bool fsd_restore_is_linked(const struct fsd_restore *r, const struct fsd_member *m)
{
	return m->first_name && !r->only;
}

const struct fsd_member *fsd_restore_member_from(const struct fsd_restore *r,
						 const struct fsd_entry *e)
{
	if (!r->only)
		return fsd_restore_find_member(r, e->path);
	for (const struct fsd_member *m = r->members; m < r->members + r->count; m++)
		if (!strcmp(e->path, m->first_name ? m->first_name : m->path))
			return m;
	return NULL;
}

const char *fsd_restore_contradiction(const struct fsd_restore *r, const struct fsd_member *m)
{
	char above[PATH_MAX], *slash;

	if (!S_ISREG(m->type) && !S_ISDIR(m->type) && !S_ISLNK(m->type))
		return m->first_name ? "it is a hard link to no earlier file of the backup"
				     : "it is a device or a pipe, which no backup has";
	if (m->has_access_list)
		return "it has an access control list, which a restore would drop: unpack it with 'tar --acls -xf'";
	if (m->lacks_target)
		return "it is a symbolic link without a target";
	if (m > r->members && !fsd_restore_by_path(m, m - 1))
		return "the backup has that name twice; 'tar -xf' unpacks it";
	if (snprintf(above, sizeof(above), "%s", m->path) >= (int)sizeof(above))
		return strerror(ENAMETOOLONG);
	while ((slash = strrchr(above, '/'))) {
		const struct fsd_member *found;

		*slash = '\0';
		found = fsd_restore_find_member(r, above);
		if (found && !S_ISDIR(found->type))
			return "the backup has a symbolic link or a file in the place of its directory";
	}
	return NULL;
}

/* Has the source a member beneath `path`? A backup lacks the member of a directory that appeared while it was taken. */
static bool has_member_below(const struct fsd_restore *r, const char *path)
{
	char prefix[PATH_MAX + 1];
	const size_t len = (size_t)snprintf(prefix, sizeof(prefix), "%s/", path);
	size_t low = 0, high = r->count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		const int order = strncmp(r->members[middle].path, prefix, len);

		if (!order)
			return true;
		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return false;
}

/* Is `path` a file that the source omits, or a side file of one? */
static bool is_omitted(const struct fsd_restore *r, const char *path)
{
	size_t length;

	return json_object_get(r->omitted, path) ||
	       (wrep_is_side_file(path, &length) && json_object_getn(r->omitted, path, length));
}

enum fsd_in_source fsd_restore_in_source(const void *restore, const char *path)
{
	const struct fsd_member *m = fsd_restore_find_member(restore, path);

	if (m && m->is_database)
		return FSD_SOURCE_HAS_DATABASE;
	if (m)
		return S_ISDIR(m->type) ? FSD_SOURCE_HAS_DIRECTORY : FSD_SOURCE_HAS_FILE;
	if (is_omitted(restore, path)) /* the mount may have its last copy */
		return FSD_SOURCE_HAS_FILE;
	return has_member_below(restore, path) ? FSD_SOURCE_HAS_DIRECTORY : FSD_SOURCE_LACKS;
}

bool fsd_restore_may_be_partial(const struct fsd_restore *r)
{
	if (!r->tar || fsd_saved_top_of_list(fsd_tar_list(r->tar)).is_known)
		return false;
	for (size_t i = 0; i < r->count; i++)
		if (S_ISLNK(r->members[i].type) ||
		    (r->members[i].bytes && !r->members[i].has_header))
			return false;
	return true;
}

bool fsd_restore_source_has_data(const struct fsd_restore *r)
{
	for (size_t i = 0; i < r->count; i++)
		if (r->members[i].bytes)
			return true;
	return false;
}
