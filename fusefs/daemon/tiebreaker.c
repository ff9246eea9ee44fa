/* See tiebreaker.h. */
#include "daemon/tiebreaker.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/log.h"
#include "base/paths.h"
#include "base/values.h"
#include "daemon/data_disk.h"
#include "mount/mount.h"
#include "scope.h"

/* ---- options ------------------------------------------------------------------------------------ */

static bool was_tiebreaker(const struct fsd_options *options)
{
	char path[PATH_MAX], data[PATH_MAX];

	if (options->data)
		return !fsd_path_resolve(options->data, data) && fsd_data_disk_has_tiebreaker(data);
	return !fsd_path_resolve(options->mountpoint, path) &&
	       fsd_data_disk_find_tiebreaker(path, data) && strcmp(path, data) != 0;
}

void fsd_tiebreaker_settle_options(struct fsd_options *options)
{
	static const char kept[] =
		"this node stays a tiebreaker and mounts nothing: --role=voter makes it a server";

	if (options->member.role == FSD_ROLE_UNSET && was_tiebreaker(options)) {
		options->member.role = FSD_ROLE_TIEBREAKER;
		if (options->tell)
			options->tell("%s", kept);
		else
			fsd_log('I', "%s", kept);
	}
	if (options->member.role != FSD_ROLE_TIEBREAKER)
		return;
	/* Nobody reads here, so no commit, rename or lock waits for this node. */
	options->replica.eventual_reads = true;
	options->replica.strict_reads = false;
}

/* ---- listing ------------------------------------------------------------------------------------ */

struct listing {
	const struct fsd *fs;
	const char *path;
	json_t *files, *directories;
};

static int list_entry(void *arg, const char *name, mode_t type)
{
	const struct listing *l = arg;
	AUTO_FREE char *path = NULL;
	struct stat st;

	if (!type) /* a local file or a side file */
		return 0;
	if (asprintf(&path, "%s%s%s", l->path, l->path[0] ? "/" : "", name) < 0)
		return -ENOMEM;
	if (type == S_IFDIR)
		return json_array_append_new(l->directories, fsd_bytes_json(path));
	/* A file that the disk has lost is listed too. */
	if (fstatat(l->fs->data_fd, path, &st, AT_SYMLINK_NOFOLLOW))
		st.st_size = 0;
	return json_array_append_new(l->files,
				     json_pack("{s:o, s:I, s:b}", "path", fsd_bytes_json(path),
					       "bytes", (json_int_t)st.st_size, "link",
					       (int)(type == S_IFLNK)));
}

json_t *fsd_tiebreaker_list(struct fsd *fs, const char *path)
{
	json_auto_t *files = json_array();
	json_auto_t *directories = json_array();

	if (wrep_list(fs->wrep, path, list_entry, &(struct listing){fs, path, files, directories}))
		return NULL;
	return json_pack("{s:O, s:O}", "files", files, "directories", directories);
}
