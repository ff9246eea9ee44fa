/* See restored.h. */
#include "setup/data/restored.h"

#include <fcntl.h>
#include <libgen.h>
#include <string.h>
#include "backup/tree/tar.h"
#include "backup/tree/walk.h"
#include "base/paths.h"
#include "client/cli.h"
#include "client/sources.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/data/places.h"

static char *replaced(const char *text, char from, char to)
{
	char *copy = fsd_setup_text("%s", text);

	for (char *at = copy; (at = strchr(at, from));)
		*at = to;
	return copy;
}

static const char *name_of(const char *directory)
{
	return replaced(directory + 1, '/', '-');
}

/* Where this machine's own files of a replicated directory are now. */
static const char *original_of(const struct fsd_job *job, const char *directory)
{
	const char *aside = fsd_places_aside(job, directory);

	return aside && fsd_setup_exists(aside) ? aside : directory;
}

/* The restored folder of sources in that directory, or NULL. */
static const char *folder_in(const struct fsd_job *job, const char *directory)
{
	const char *original = original_of(job, directory);
	const char *common =
		fsd_setup_text("%s/%s", original, fsd_layout_folder(FSD_COMMON_MOUNTS));
	const char *hidden = fsd_setup_text("%s/" FSD_LAYOUT_HIDDEN, original);

	if (job->stage > FSD_STAGE_MOVING || job->plan.of[FSD_PLAN_JOIN] ||
	    job->request->invitation)
		return NULL;
	if (!access(fsd_setup_text("%s/%s/", common, name_of(directory)), F_OK))
		return common;
	return access(hidden, F_OK) ? NULL : hidden;
}

const char *fsd_restored_find(const struct fsd_job *job, const char *directory)
{
	FSD_EACH_STRING(each, fsd_places_replicated(job)) {
		const char *folder = folder_in(job, each);
		const char *files =
			folder ? fsd_setup_text("%s/%s", folder, name_of(directory)) : NULL;

		if (files && fsd_setup_exists(files))
			return files;
	}
	return NULL;
}

int fsd_restored_open(const char *files)
{
	const char *folder = dirname(fsd_setup_text("%s", files));
	AUTO_CLOSE const int folder_fd = fsd_path_open(folder, FSD_OPEN_DIRECTORY);
	struct stat st;
	int fd = -1;

	if (folder_fd >= 0 && !fstat(folder_fd, &st) && fsd_sources_are_roots(&st))
		fd = openat(folder_fd, strrchr(files, '/') + 1, FSD_OPEN_DIRECTORY);
	if (fd < 0)
		fsd_setup_fail(
			"%s is no directory that only root can replace: if you have restored it, give %s the owner root and the mode 700; otherwise remove that folder",
			files, folder);
	return fd;
}

/* ---- the check ---------------------------------------------------------------------------------- */

struct look {
	const struct fsd_job *job;
	const char *folder; /* of restored sources; or NULL */
};

static int refuse_unless_given(void *ctx, const char *name)
{
	const struct look *look = ctx;
	const char *files = fsd_setup_text("%s/%s", look->folder, name);
	char shown[FSD_SHOWN_SIZE], guess[FSD_SHOWN_SIZE];

	if (strstr(name, FSD_LAYOUT_DRAFT))
		return 0;
	FSD_EACH_STRING(each, fsd_places_replicated(look->job))
		if (!strcmp(name_of(each), name))
			return 0;
	return !fsd_setup_fail(
		"%s has restored files of a directory that the application would not see: add its path, which may be /%s, to this command, or move those files away",
		fsd_shown(files, shown), fsd_shown(replaced(name, '-', '/'), guess));
}

static int stop_at_file(void *ctx, struct fsd_entry *e)
{
	const struct look *look = ctx;

	if (!e->depth && look->folder &&
	    (!strcmp(e->name, strrchr(look->folder, '/') + 1) || !strcmp(e->name, FSD_TAR_LIST)))
		return FSD_WALK_SKIP;
	return S_ISDIR(e->st.st_mode) ? 0 : FSD_WALK_STOP;
}

/* Refuses a directory with both restored files and its own. Empty folders do not count: a package may have created them. */
static bool check_directory(const struct fsd_job *job, const char *directory)
{
	const char *files = fsd_restored_find(job, directory);
	const char *original = original_of(job, directory);
	struct look look = {job, folder_in(job, directory)};
	AUTO_CLOSE const int files_fd = files ? fsd_restored_open(files) : -1;
	AUTO_CLOSE const int fd = files ? open(original, FSD_OPEN_DIRECTORY) : -1;

	if (files && files_fd < 0)
		return false;
	if (fd >= 0 &&
	    fsd_walk(&(struct fsd_walk){stop_at_file, .ctx = &look, .root = original}, fd))
		return fsd_setup_fail(
			"%s has files of its own, and restored ones in %s: move away those that the application is not to use",
			original, files);
	return !files || fsd_places_is_common(job) ||
	       fsd_setup_fail("the files of %s are in %s: move them up into the former", directory,
			      files);
}

bool fsd_restored_check(struct fsd_job *job)
{
	FSD_EACH_STRING(each, fsd_places_replicated(job)) {
		struct look look = {job, folder_in(job, each)};
		AUTO_CLOSE const int fd = look.folder ? open(look.folder, FSD_OPEN_DIRECTORY) : -1;

		if ((fd >= 0 && fsd_each_name(fd, refuse_unless_given, &look) > 0) ||
		    !check_directory(job, each))
			return false;
	}
	return true;
}
