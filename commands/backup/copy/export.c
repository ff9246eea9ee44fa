/* The steps of `export`: open and lock the destination, spare an earlier copy that may be better, and copy all entries. */
#include <errno.h>
#include <sys/file.h>
#include <unistd.h>
#include "backup/backup.h"
#include "backup/copy/entries.h"
#include "backup/copy/export_file.h"
#include "backup/copy/job.h"
#include "backup/staleness.h"
#include "backup/take/via_copy.h"
#include "backup/tree/destination.h"
#include "backup/tree/name_digest.h"
#include "backup/tree/sink.h"
#include "backup/tree/top.h"
#include "backup/tree/walk.h"
#include "backup/writers.h"
#include "base/escape.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "mount/mountinfo.h"
#include "scope.h"

/* As fsd_copy_all(), with a temporary copy of the databases whose writers a reader would lock out. */
static int copy_beside_writers(struct fsd_copy *c, int from_fd, int to_fd)
{
	json_auto_t *status = fsd_client_ask(c->data, json_pack("{s:s}", "command", "status"));
	json_auto_t *names =
		fsd_writers_to_spare(c->mount, c->root_fd, json_object_get(status, "databases"));
	int code;

	if (json_object_size(names) && fsd_backup_copy_node(c->data, status, &c->copy))
		c->spared = names;
	code = fsd_copy_all(c, from_fd, to_fd);
	if (TAKE_POINTER(c->spared))
		fsd_staging_end(&c->copy, false);
	return code;
}

/* Exports the mount, and returns the command's exit code. Keeps an earlier copy, if an unfinished restore or import may need
 * it. */
static int export_all(struct fsd_copy *c, int from_fd, int to_fd)
{
	const struct fsd_staleness staleness = fsd_staleness_ask(c->data);
	const bool is_half_restored = fsd_restore_is_unfinished(c->from, c->data);
	int code;

	if (is_half_restored && fsd_each_name(to_fd, fsd_copy_is_any_name, NULL)) {
		fsd_complain(FSD_HALF_RESTORED
			     ", and %s is unchanged: finish that command, give a new directory for "
			     "a rescue copy, or accept the files with 'dqlitefs app start %s "
			     "--force'",
			     c->to, FSD_SHELL_WORD(c->from));
		return FSD_EXIT_FAILED;
	}
	fsd_staleness_warn(&staleness);
	if (!fsd_staleness_may_export(&staleness, to_fd, c->to))
		return FSD_EXIT_FAILED;
	code = c->part.is_for_setup || staleness.is_stale ? fsd_copy_all(c, from_fd, to_fd)
							  : copy_beside_writers(c, from_fd, to_fd);
	fsd_repairs_clear(&c->repairs);
	if (!is_half_restored && !fsd_restore_is_unfinished(c->from, c->data))
		return code;
	fsd_complain(FSD_HALF_RESTORED
		     ": %s has them, but only as a rescue copy; keep your earlier backups",
		     c->to);
	return FSD_EXIT_FAILED;
}

/* Exports the mount, and warns if names have changed meanwhile. An export reads each file when it reaches it, so its files
 * may not match each other. Setup makes sure itself that nothing writes. */
static int export_and_compare(struct fsd_copy *c, int from_fd, int to_fd)
{
	const uint64_t names = c->part.is_for_setup ? 0 : fsd_name_digest(from_fd);
	const int code = export_all(c, from_fd, to_fd);

	if (!code && !c->part.is_for_setup && fsd_name_digest(from_fd) != names)
		fsd_complain(
			"warning: files were created, removed or replaced during the export, so "
			"its files may not match each other: 'dqlitefs backup' takes one moment");
	return code;
}

int fsd_export(const struct fsd_mountinfo *mount, const char *dir, struct fsd_part part)
{
	struct fsd_copy c = {.from = mount->mountpoint,
			     .to = dir,
			     .mount = mount,
			     .data = mount->source,
			     .folder = mount->folder,
			     .part = part,
			     .repairs.data = mount->source,
			     .damaged = fsd_copy_export_damaged,
			     .file = fsd_copy_export_file,
			     .hard_link = fsd_copy_export_hard_link};
	const bool is_new = access(dir, F_OK);
	AUTO_CLOSE const int root_fd = fsd_mount_root_open(mount);
	AUTO_CLOSE const int from_fd = fsd_copy_open_part(&c, root_fd);
	AUTO_CLOSE const int to_fd = from_fd < 0 ? -1 : fsd_destination_open(dir, 0700, mount);
	struct stat st;

	if (to_fd < 0)
		return FSD_EXIT_FAILED;
	/* Before the files, because the repetition of an interrupted export finds the directory there. */
	if (is_new && !fsd_each_name(to_fd, fsd_copy_is_any_name, NULL) && !fstat(from_fd, &st))
		fsd_saved_top_give(&(struct fsd_saved_top){true, st.st_uid, st.st_gid,
							   st.st_mode & ALLPERMS},
				   to_fd);
	if (part.is_for_setup)
		fsd_sink_xattrs(&(struct fsd_sink){.dir_fd = to_fd, .name = "."},
				&(struct fsd_entry){.path = dir, .dir_fd = from_fd, .name = "."});
	c.root_fd = root_fd;
	fsd_client_node(c.data, c.node);
	/* Two exports would write one FSD_EXPORT_DRAFT. */
	if (!flock(to_fd, LOCK_EX | LOCK_NB) || errno != EWOULDBLOCK)
		return fsd_copy_check_roots(&c, from_fd, to_fd)
			       ? FSD_EXIT_FAILED
			       : export_and_compare(&c, from_fd, to_fd);
	fsd_complain("another command writes to %s: wait until it has ended, or give another "
		     "directory",
		     dir);
	return FSD_EXIT_FAILED;
}
