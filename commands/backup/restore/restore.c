/* Restores a backup or an archive into a mount or a directory.
 *
 * An archive first becomes a tree of files (point_in_time.h). For a mount, the source is therefore a tar file or a temporary tree, and
 * it is read twice. The first pass changes nothing: it checks the source, and every entry against the mount. The second pass
 * stores the entries. A database overwrites a database in one transaction, small new files go in batches (batch.h), and any other
 * file is a draft until it is complete (draft.h). Entries that the mount has already are skipped (fingerprint.h). With --exact, what
 * the source lacks is removed last (extraneous.h).
 *
 * This file chooses between check.c, into_directory.c and into_mount.c. The passes are in reading.c, judge.c and store.c.
 */
#include <assert.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/backup.h"
#include "backup/point_in_time.h"
#include "backup/restore/check.h"
#include "backup/restore/into_directory.h"
#include "backup/restore/into_mount.h"
#include "backup/restore/job.h"
#include "backup/restore/reading.h"
#include "backup/tree/sink.h"
#include "base/escape.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/layout.h"
#include "client/progress.h"
#include "mount/mountinfo.h"

/* Is `dir` a mount? A tiebreaker's mount point counts, so that it is refused and not filled like a plain directory. */
static bool is_mount(const char *dir)
{
	struct fsd_mountinfo mount;
	char path[PATH_MAX];

	return !fsd_layout_resolve(dir, path) &&
	       ((!fsd_mountinfo_at(path, &mount) && !strcmp(mount.fstype, FSD_FSTYPE)) ||
		fsd_client_names_tiebreaker(path, &mount));
}

static int restore(struct fsd_restore_options a)
{
	const char *file = a.request.from.dir;
	const bool is_archive = !file || fsd_restore_is_directory(file);
	struct fsd_progress progress;
	struct fsd_restore r = {.marker_fd = -1,
				.data_fd = -1,
				.is_exact = a.is_exact,
				.progress = &progress};
	int code;

	fsd_progress_init(&progress, a.wants_progress);
	a.request.progress = &progress;
	r.force = a.mode == FSD_RESTORE_FORCE;
	r.only = a.request.only;
	r.source = !file ? "the archive" : strcmp(file, "-") ? file : "standard input";
	if (a.mode == FSD_RESTORE_IF_EMPTY)
		return fsd_restore_into_mount(&r, &a, is_archive);
	if (file && a.target && is_mount(file) && !is_mount(a.target) && !access(a.target, F_OK) &&
	    !fsd_restore_is_directory(a.target)) {
		fsd_complain(
			"the backup comes first, and then the mount point: dqlitefs restore %s %s",
			FSD_SHELL_WORD(a.target), FSD_SHELL_WORD(file));
		return FSD_EXIT_FAILED;
	}
	code = fsd_restore_refuse_source(&a);
	if (code)
		return code;
	if (a.mode == FSD_RESTORE_SPANS)
		return fsd_archive_print_spans(&a.request) || fflush(stdout) ? FSD_EXIT_FAILED : 0;
	if (a.mode == FSD_RESTORE_CHECK && is_archive)
		return fsd_archive_check(&a.request, fsd_restore_check_tree, &r) ? FSD_EXIT_FAILED
										 : 0;
	if (a.mode == FSD_RESTORE_CHECK)
		return fsd_restore_check_backup(&r, file);
	assert(a.target);
	if (!is_mount(a.target))
		return fsd_restore_into_directory(&r, &a, is_archive);
	return fsd_restore_into_mount(&r, &a, is_archive);
}

/* A loss fails the command, but leaves no restore unfinished: the application starts on what there is. */
int fsd_restore(struct fsd_restore_options a)
{
	const int code = restore(a);

	if (code || !a.target || !fsd_sink_has_lost())
		return code;
	fsd_complain("the restore is finished, but with the flaws above");
	return FSD_EXIT_FAILED;
}
