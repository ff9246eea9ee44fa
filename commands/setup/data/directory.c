/* See directory.h. */
#include "setup/data/directory.h"

#include <fcntl.h>
#include <fts.h>
#include <inttypes.h>
#include <libgen.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include "backup/tree/acl.h"
#include "backup/tree/holes.h"
#include "base/paths.h"
#include "client/cli.h"
#include "client/safe_path.h"
#include "copies.h"
#include "mount/beneath.h"
#include "mount/mountinfo.h"
#include "peer_disks.h"
#include "scope.h"
#include "setup/base/say.h"
#include "setup/data/places.h"

#define ZFS_MAGIC 0x2fc12fc1u
#define BCACHEFS_MAGIC 0xca451a4eu

/* Calls `visit` for each entry of the tree, a directory after its content, until it returns false. It leaves out the
 * folders `skipped`. */
static bool walk(const char *path, const char *const *skipped,
		 bool (*visit)(const FTSENT *entry, void *ctx), void *ctx)
{
	char *roots[] = {fsd_setup_text("%s", path), NULL};
	FTS *tree = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, NULL);
	bool goes_on = tree || fsd_setup_fail("cannot read %s: %s", path, strerror(errno));

	for (FTSENT *entry; goes_on && (entry = fts_read(tree));)
		if ((entry->fts_info == FTS_D || entry->fts_info == FTS_DP) &&
		    fsd_strv_contains(skipped, entry->fts_path))
			fts_set(tree, entry, FTS_SKIP);
		else if (entry->fts_info != FTS_D && entry->fts_info != FTS_NS)
			goes_on = visit(entry, ctx);
	if (tree)
		fts_close(tree);
	return goes_on;
}

bool fsd_directory_is_of_system(const char *path)
{
	static const char *const kept[] = {"/etc/dqlitefs", "/etc/systemd",   "/usr/sbin",
					   "/usr/lib",	    "/usr/bin",	      "/usr/share",
					   "/usr/local",    "/var/lib",	      "/var/log",
					   "/var/spool",    "/home",	      "/root",
					   "/run",	    "/tmp",	      "/boot",
					   "/var/cache",    FSD_COMMON_MOUNTS};

	for (size_t i = 0; i < sizeof(kept) / sizeof(kept[0]); i++)
		if (!path[1] || fsd_path_within(kept[i], path))
			return true;
	return false;
}

bool fsd_directory_can_be_replaced(const char *path)
{
	struct fsd_mountinfo mount;
	struct stat st;

	if (fsd_directory_is_of_system(path))
		return fsd_setup_fail("%s belongs to the system: give the directory that "
				      "holds only the application's data",
				      path);
	if (!stat(path, &st) && !S_ISDIR(st.st_mode))
		return fsd_setup_fail("%s is no directory: give the directory that holds the "
				      "application's data",
				      path);
	if (fsd_mountinfo_at(path, &mount))
		return true;
	if (!strcmp(mount.fstype, FSD_FSTYPE))
		return fsd_setup_fail("%s is a dqlitefs mount that setup has not made: to start "
				      "over, 'dqlitefs export' its files, unmount it with "
				      "--unprotect, move its configuration file and its data "
				      "directory away, and put the export in its place",
				      path);
	return fsd_setup_fail("%s is the mount point of another file system, so it cannot be moved "
			      "aside: mount that file system elsewhere, move the files into a "
			      "subdirectory of it, and make %s a symbolic link to that",
			      path, path);
}

/* The file system that holds `path`, or would hold it. All zeros if that cannot be told. */
static struct statfs disk_of(const char *path)
{
	struct statfs disk;

	for (char *place = fsd_setup_text("%s", path); statfs(place, &disk); place = dirname(place))
		if (!place[1])
			return (struct statfs){0};
	return disk;
}

bool fsd_directory_is_on_own_disk(const char *path)
{
	static const uint32_t kinds[] = {EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC,
					 F2FS_SUPER_MAGIC, TMPFS_MAGIC,	    OVERLAYFS_SUPER_MAGIC,
					 ZFS_MAGIC,	   BCACHEFS_MAGIC};
	const uint32_t kind = (uint32_t)disk_of(path).f_type;

	for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++)
		if (kind == kinds[i])
			return true;
	return false;
}

struct survey {
	dev_t device;
	struct fsd_directory_need need;
};

static bool survey_entry(const FTSENT *entry, void *ctx)
{
	const struct stat *st = entry->fts_statp;
	const nlink_t names = S_ISREG(st->st_mode) && st->st_nlink ? st->st_nlink : 1;
	struct survey *survey = ctx;
	char shown[FSD_SHOWN_SIZE];

	if (S_ISDIR(st->st_mode) && st->st_dev != survey->device)
		return fsd_setup_fail("another file system is mounted at %s: unmount it, and move "
				      "its files in or keep them outside",
				      fsd_shown(entry->fts_path, shown));
	survey->need.bytes +=
		roundup(fsd_holes_stored_bytes(st), FSD_DIRECTORY_BLOCK_BYTES) / names;
	survey->need.inodes += 1.0 / (double)names;
	return true;
}

bool fsd_directory_has_room(const char *path, struct fsd_directory_need need,
			    const char *alternative)
{
	const struct statfs disk = disk_of(path);
	const uint64_t free_bytes = (uint64_t)disk.f_bfree * disk.f_frsize;
	const uint64_t free_inodes =
		need.is_for_node ? wrep_inodes_available(disk.f_ffree, disk.f_files) : disk.f_ffree;

	if (disk.f_files && (double)free_inodes < need.inodes) /* btrfs reports none */
		return fsd_setup_fail(
			"the disk of %s has %" PRIu64
			" inodes available, but %.0f are needed: remove files there%s",
			path, free_inodes, need.inodes, alternative);
	return !disk.f_blocks || free_bytes >= need.bytes ||
	       fsd_setup_fail("the disk of %s has %" PRIu64 " MiB free, but %" PRIu64
			      " MiB are needed: make room%s",
			      path, free_bytes >> 20, (need.bytes >> 20) + 1, alternative);
}

bool fsd_directory_can_be_copied(const char *path, const char *const *skipped,
				 const char *destination)
{
	struct survey survey = {0};
	struct stat st;

	if (!stat(path, &st)) {
		survey.device = st.st_dev;
		if (!walk(path, skipped, survey_entry, &survey))
			return false;
	}
	return fsd_directory_has_room(destination, survey.need, "");
}

static bool is_no_database(const FTSENT *entry, void *ctx)
{
	return !S_ISREG(entry->fts_statp->st_mode) ||
	       wrep_is_database_at(AT_FDCWD, entry->fts_path) <= 0;
}

bool fsd_directory_has_database(const char *const *paths)
{
	FSD_EACH_STRING(path, paths)
		if (!walk(path, NULL, is_no_database, NULL))
			return true;
	return false;
}

static bool add_database(const FTSENT *entry, void *bytes)
{
	struct stat wal;

	if (is_no_database(entry, NULL))
		return true;
	*(uint64_t *)bytes += (uint64_t)entry->fts_statp->st_size;
	if (!lstat(fsd_setup_text("%s-wal", entry->fts_path), &wal))
		*(uint64_t *)bytes += (uint64_t)wal.st_size;
	return true;
}

uint64_t fsd_directory_database_bytes(const char *path, const char *const *skipped)
{
	uint64_t bytes = 0;

	walk(path, skipped, add_database, &bytes);
	return bytes;
}

bool fsd_directory_make_like(const char *path, const char *model)
{
	AUTO_CLOSE const int fd = fsd_path_open(path, FSD_OPEN_DIRECTORY);
	AUTO_CLOSE const int model_fd = fd < 0 ? -errno : fsd_safe_path_open(model, NULL);
	const struct fsd_entry top = {.dir_fd = model_fd, .name = "."};
	struct stat st;

	if (model_fd < 0 || fstat(model_fd, &st) || fsd_acl_narrow(&top, &st) < 0 ||
	    fchown(fd, st.st_uid, st.st_gid) || fchmod(fd, st.st_mode & ALLPERMS) || fsync(fd))
		return fsd_setup_fail("cannot give %s the owner and mode of %s: %s", path, model,
				      strerror(model_fd < 0 ? -model_fd : errno));
	return true;
}

bool fsd_directory_is_empty(const char *path)
{
	AUTO_CLOSE const int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	char names[256];

	return fd >= 0 && !fsd_beneath_names(fd, names, sizeof(names));
}
