/* dqlitefs export MOUNTPOINT DIR: a plain copy of each database, and of what else the mount has.
 *
 * Each is a database as it was between two transactions, while applications go on. It is written under another name,
 * synced, and then takes its place in DIR, so that a file there is the former copy or the new one, whole.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>
#include "cli/carry.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/command.h"
#include "cli/destination.h"
#include "cli/majority.h"
#include "cli/output.h"
#include "cli/put.h"
#include "cli/vanished.h"
#include "cli/xattr.h"
#include "copies.h"

#define PART ".dqlitefs-export" /* what is not complete yet; at most one */
#define STALE_TIMES 20
#define VANISHED 1

static void shows(void *carry, uint64_t bytes)
{
	struct fsd_carry *c = carry;

	fsd_progress_show(&c->progress, bytes);
}

/* A former copy may be replaced; what somebody works with may not, nor what is no copy. */
static bool may_replace(struct fsd_carry *c, const char *path, bool is_database)
{
	static const char *const sides[] = {"-wal", "-journal"};
	const char *name = fsd_carry_name(path);
	char side[NAME_MAX + 16], head[16] = "";
	struct stat st;
	ssize_t got;
	int fd;

	if (!fstatat(c->to_fd, name, &st, AT_SYMLINK_NOFOLLOW) && !S_ISREG(st.st_mode)) {
		fsd_carry_left_out(c, path, "%s has an entry of that name that is not a regular "
					    "file", c->to);
		return false;
	}
	fd = openat(c->to_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	if (fd >= 0) {
		got = read(fd, head, sizeof(head));
		close(fd);
		if (is_database && got && memcmp(head, "SQLite format 3", sizeof(head))) {
			fsd_carry_left_out(c, path,
					   "%s has a file of that name that is not a database", c->to);
			return false;
		}
	} else if (errno != ENOENT) {
		fsd_carry_left_out(c, path, "the file of that name in %s: %s", c->to, strerror(errno));
		return false;
	}
	for (int i = 0; i < 2 && is_database; i++) {
		snprintf(side, sizeof(side), "%s%s", name, sides[i]);
		if (faccessat(c->to_fd, side, F_OK, AT_SYMLINK_NOFOLLOW))
			continue;
		fsd_carry_left_out(c, path,
				   "%s/%s%s exists: stop the programs that use that copy, or "
				   "remove both files",
				   c->to, path, sides[i]);
		return false;
	}
	return true;
}

/* The open of a file that is just being replaced fails with ESTALE. */
static int open_file(const struct fsd_carry *c, const char *path)
{
	int fd = -1;

	errno = ESTALE;
	for (int i = 0; i < STALE_TIMES && fd < 0 && errno == ESTALE; i++)
		fd = openat(c->from_fd, fsd_carry_name(path),
			    O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	return fd;
}

/* 0, VANISHED or -errno. */
static int copy_file(const struct fsd_carry *c, const char *path, int to)
{
	char bytes[1 << 16];
	ssize_t got = 0;
	int rv = 0, fd = open_file(c, path);

	if (fd < 0)
		return errno != ESTALE && fsd_has_vanished(errno) ? VANISHED : -errno;
	while (!rv && (got = read(fd, bytes, sizeof(bytes))) > 0)
		rv = fsd_write_all(to, bytes, (size_t)got);
	if (got < 0)
		rv = -errno;
	close(fd);
	return rv;
}

/* Make the part durable, and give it its place. */
static int put_in_place(const struct fsd_carry *c, const char *path, const struct stat *st, int fd)
{
	return fchown(fd, st->st_uid, st->st_gid) || fchmod(fd, st->st_mode & 0777) || fsync(fd) ||
			       renameat(c->to_fd, PART, c->to_fd, fsd_carry_name(path)) ||
			       fsync(c->to_fd)
		       ? -errno
		       : 0;
}

static bool is_database(const struct fsd_carry *c, const char *path)
{
	int fd = open_file(c, path);
	char head[16] = "";
	bool is = fd >= 0 && read(fd, head, sizeof(head)) == sizeof(head) &&
		  !memcmp(head, "SQLite format 3", sizeof(head));

	if (fd >= 0)
		close(fd);
	return is;
}

static void export_file(struct fsd_carry *c, const char *path, const struct stat *st)
{
	char from[NAME_MAX + 32], to[NAME_MAX + 32], problem[WREP_PROBLEM_SIZE] = "";
	bool database = is_database(c, path);
	struct stat copied;
	int fd, rv;

	if (!may_replace(c, path, database))
		return;
	unlinkat(c->to_fd, PART, 0);
	fsd_remove_on_signal(c->to_fd, PART);
	fd = openat(c->to_fd, PART, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
	rv = fd < 0 ? -errno : 0;
	snprintf(from, sizeof(from), "/proc/self/fd/%d/%s", c->from_fd, fsd_carry_name(path));
	snprintf(to, sizeof(to), "/proc/self/fd/%d/%s", c->to_fd, PART);
	if (!rv)
		rv = database ? wrep_copy_database(from, to, shows, c, problem)
			      : copy_file(c, path, fd);
	if (!rv)
		rv = put_in_place(c, path, st, fd);
	if (rv)
		unlinkat(c->to_fd, PART, 0);
	fsd_remove_on_signal(-1, NULL);
	if (rv && (rv == VANISHED || fsd_carry_has_vanished(c, path))) {
		/* It was removed meanwhile. */
	} else if (rv) {
		fsd_carry_left_out(c, path, "%s",
				   rv == -EBADMSG ? "it is damaged: export again, and if that "
						    "does not help, restore it from a backup"
				   : problem[0]	  ? problem
						  : strerror(-rv));
	} else {
		*(database ? &c->databases : &c->files) += 1;
		c->bytes += fstat(fd, &copied) ? 0 : (uint64_t)copied.st_size;
	}
	if (fd >= 0)
		close(fd);
}

static int export_all(const struct fsd_mountinfo *mount, const char *dir)
{
	struct fsd_carry c = {.from = mount->mountpoint, .to = dir, .file = export_file};
	int rv = FSD_EXIT_FAILED;

	c.from_fd = fsd_mount_root_open(mount);
	if (c.from_fd < 0)
		return FSD_EXIT_FAILED;
	c.to_fd = fsd_destination_open(dir, 0755, mount);
	/* Two exports would write one PART. */
	if (c.to_fd >= 0 && flock(c.to_fd, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK)
		fsd_complain("another command writes to %s: wait until it has ended, or give "
			     "another directory",
			     dir);
	else if (c.to_fd >= 0)
		rv = fsd_carry_all(&c, "exported");
	close(c.from_fd);
	if (c.to_fd >= 0)
		close(c.to_fd);
	return rv;
}

int fsd_cmd_export(int argc, char **argv)
{
	const char *arguments[2];
	struct fsd_mountinfo mount;
	char path[PATH_MAX];

	if (fsd_next_option(argc, argv) != -1 ||
	    !fsd_two_arguments(argc, argv, "MOUNTPOINT and a DIR", arguments))
		return FSD_EXIT_USAGE;
	if (fsd_client_find(arguments[0], path, &mount) || fsd_client_wants_databases(&mount))
		return FSD_EXIT_FAILED;
	fsd_xattr_hidden(mount.source);
	fsd_warn_without_majority(mount.source);
	return export_all(&mount, arguments[1]);
}
