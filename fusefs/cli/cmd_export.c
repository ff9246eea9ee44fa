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
#include "cli/walk.h"
#include "cli/xattr.h"
#include "copies.h"

#define PART ".dqlitefs-export" /* what is not complete yet; at most one */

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
				   "open it with sqlite3 once",
				   c->to, path, sides[i]);
		return false;
	}
	return true;
}

/* 0 or -errno. */
static int copy_file(int from, int to)
{
	char bytes[1 << 16];
	ssize_t got = 0;
	int rv = 0;

	while (!rv && (got = read(from, bytes, sizeof(bytes))) > 0)
		rv = fsd_write_all(to, bytes, (size_t)got);
	return got < 0 ? -errno : rv;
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

static bool is_database(int fd)
{
	char head[16] = "";

	return pread(fd, head, sizeof(head), 0) == sizeof(head) &&
	       !memcmp(head, "SQLite format 3", sizeof(head));
}

/* The file that is exported. */
struct source {
	const char *path;
	int fd;
	struct stat st;
	bool is_database;
	char problem[WREP_PROBLEM_SIZE];
};

/* SQLite opens the database by its name. 0; -ESTALE: it may have met another file there; -errno. */
static int copy_database(struct fsd_carry *c, struct source *s)
{
	const char *name = fsd_carry_name(s->path);
	char from[NAME_MAX + 32], to[NAME_MAX + 32];
	struct stat now;
	int rv;

	snprintf(from, sizeof(from), "/proc/self/fd/%d/%s", c->from_fd, name);
	snprintf(to, sizeof(to), "/proc/self/fd/%d/%s", c->to_fd, PART);
	rv = wrep_copy_database(from, to, shows, c, s->problem);
	if (!fsd_name_leads_to(c->from_fd, name, &s->st) || fstat(s->fd, &now))
		return -ESTALE;
	/* A program may also have copied something else over it. */
	if (rv == -EUCLEAN && memcmp(&now.st_ctim, &s->st.st_ctim, sizeof(now.st_ctim)) != 0)
		return -ESTALE;
	return rv;
}

/* 0; -ESTALE: the source has changed its kind, or its handle was revoked; -errno. */
static int write_copy(struct fsd_carry *c, struct source *s)
{
	struct stat copied;
	int fd, rv;

	unlinkat(c->to_fd, PART, 0);
	fsd_remove_on_signal(c->to_fd, PART);
	fd = openat(c->to_fd, PART, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
	rv = fd < 0 ? -errno : s->is_database ? copy_database(c, s) : copy_file(s->fd, fd);
	if (!rv && !s->is_database && is_database(fd)) /* and was read without SQLite's locks */
		rv = -ESTALE;
	if (!rv)
		rv = put_in_place(c, s->path, &s->st, fd);
	if (rv)
		unlinkat(c->to_fd, PART, 0);
	fsd_remove_on_signal(-1, NULL);
	if (!rv) {
		*(s->is_database ? &c->databases : &c->files) += 1;
		c->bytes += fstat(fd, &copied) ? 0 : (uint64_t)copied.st_size;
	}
	if (fd >= 0)
		close(fd);
	return rv;
}

static int export_file(struct fsd_carry *c, const char *path, const struct stat *listed)
{
	struct source s = {.path = path};
	int rv;

	(void)listed; /* the file that is opened counts */
	s.fd = fsd_name_open_file(c->from_fd, fsd_carry_name(path), &s.st);
	rv = s.fd < 0 ? s.fd : 0;
	if (!rv) {
		s.is_database = is_database(s.fd);
		rv = may_replace(c, path, s.is_database) ? write_copy(c, &s) : 0;
		close(s.fd);
	}
	if (rv && rv != -ESTALE)
		fsd_carry_left_out(c, path, "%s",
				   rv == -EBADMSG ? "it is damaged: export again, and if that "
						    "does not help, see the daemon log"
				   : s.problem[0] ? s.problem
						  : strerror(-rv));
	return rv == -ESTALE ? rv : 0;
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
