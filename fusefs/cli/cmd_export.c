/* dqlitefs export MOUNTPOINT DIR: a plain copy of each database, and of the mount's other files.
 *
 * Each copy shows a database between two transactions, while applications continue. It replaces an earlier copy atomically.
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include "cli/carry.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/command.h"
#include "cli/destination.h"
#include "cli/majority.h"
#include "cli/output.h"
#include "copies.h"
#include "durable.h"
#include "scope.h"

#define DRAFT ".dqlitefs-export" /* the one copy that is not complete yet */

static void show_position(void *progress, uint64_t bytes)
{
	fsd_progress_show(progress, bytes);
}

/* An earlier copy may be replaced, unless a program uses it. False after a line. */
static bool may_replace(struct fsd_carry *c, const struct fsd_entry *e, bool is_database)
{
	static const char *const sides[] = {"-wal", "-journal"};
	struct stat st;
	AUTO_CLOSE int fd = -1;
	char side[NAME_MAX + 16];

	if (!fstatat(c->place.dir_fd, e->name, &st, AT_SYMLINK_NOFOLLOW) && !S_ISREG(st.st_mode)) {
		fsd_carry_left_out(c, e->path,
				   "%s has an entry of that name that is not a regular file",
				   c->to);
		return false;
	}
	fd = openat(c->place.dir_fd, e->name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	if (fd < 0 ? errno != ENOENT : fstat(fd, &st)) {
		fsd_carry_left_out(c, e->path, "the file of that name in %s: %s", c->to,
				   strerror(errno));
		return false;
	}
	if (fd >= 0 && is_database && st.st_size && !fsd_file_is_database(fd)) {
		fsd_carry_left_out(c, e->path, "%s has a file of that name that is not a database",
				   c->to);
		return false;
	}
	for (int i = 0; i < 2 && is_database; i++) {
		snprintf(side, sizeof(side), "%s%s", e->name, sides[i]);
		if (faccessat(c->place.dir_fd, side, F_OK, AT_SYMLINK_NOFOLLOW))
			continue;
		fsd_carry_left_out(c, e->path,
				   "%s/%s%s exists: stop the programs that use that copy, or "
				   "open it with sqlite3 once",
				   c->to, e->path, sides[i]);
		return false;
	}
	return true;
}

/* SQLite opens the database by its name. 0; -ESTALE: it may have met another file there; -errno. */
static int copy_database(struct fsd_carry *c, const struct fsd_entry *e,
			 char problem[WREP_PROBLEM_SIZE])
{
	char from[FSD_NAME_PATH_SIZE], to[FSD_NAME_PATH_SIZE];
	const int rv = wrep_copy_database(fsd_name_path(e->dir_fd, e->name, from),
					  fsd_name_path(c->place.dir_fd, DRAFT, to), show_position,
					  &c->progress, problem);
	struct stat now;

	if (!fsd_name_leads_to(e->dir_fd, e->name, &e->st) || fstat(e->fd, &now))
		return -ESTALE;
	/* A program may also have copied something else over it. */
	if (rv == -EUCLEAN && memcmp(&now.st_ctim, &e->st.st_ctim, sizeof(now.st_ctim)) != 0)
		return -ESTALE;
	return rv;
}

/* 0; -ESTALE: the source has changed its kind, or its handle was revoked; -errno. */
static int write_copy(struct fsd_carry *c, struct fsd_entry *e, bool is_database,
		      char problem[WREP_PROBLEM_SIZE])
{
	const int dir_fd = c->place.dir_fd;
	struct stat copied = {0};
	int fd, rv;

	unlinkat(dir_fd, DRAFT, 0);
	fd = openat(dir_fd, DRAFT, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		return -errno;
	rv = is_database ? copy_database(c, e, problem) : fsd_sink_content(fd, e, &c->progress);
	if (!rv && !is_database &&
	    fsd_file_is_database(fd)) /* it was read without SQLite's locks */
		rv = -ESTALE;
	if (!rv && (fchown(fd, e->st.st_uid, e->st.st_gid) || fchmod(fd, e->st.st_mode & 0777) ||
		    fstat(fd, &copied)))
		rv = -errno;
	rv = rlog_draft_finish(dir_fd, DRAFT, e->name, fd, rv);
	if (!rv) {
		*(is_database ? &c->databases : &c->files) += 1;
		c->bytes += (uint64_t)copied.st_size;
	}
	return rv;
}

static int export_file(struct fsd_carry *c, struct fsd_entry *e)
{
	char problem[WREP_PROBLEM_SIZE] = "";
	int rv = fsd_entry_open(e);
	const bool is_database = !rv && fsd_file_is_database(e->fd);

	if (!rv && may_replace(c, e, is_database)) {
		fsd_remove_on_signal(c->place.dir_fd, DRAFT);
		rv = write_copy(c, e, is_database, problem);
		fsd_remove_on_signal(-1, NULL);
	}
	if (rv && rv != -ESTALE)
		fsd_carry_left_out(c, e->path, "%s",
				   rv == -EBADMSG ? "it is damaged: export again, and if that "
						    "does not help, see the daemon log"
				   : problem[0]	  ? problem
						  : strerror(-rv));
	return rv == -ESTALE ? rv : 0;
}

static int export_all(const struct fsd_mountinfo *mount, const char *dir)
{
	struct fsd_carry c = {.from = mount->mountpoint, .to = dir, .file = export_file};
	AUTO_CLOSE const int from_fd = fsd_mount_root_open(mount);
	AUTO_CLOSE const int to_fd = from_fd < 0 ? -1 : fsd_destination_open(dir, 0755, mount);

	if (to_fd < 0)
		return FSD_EXIT_FAILED;
	/* Two exports would write one DRAFT. */
	if (!flock(to_fd, LOCK_EX | LOCK_NB) || errno != EWOULDBLOCK)
		return fsd_carry_all(&c, from_fd, to_fd);
	fsd_complain("another command writes to %s: wait until it has ended, or give another "
		     "directory",
		     dir);
	return FSD_EXIT_FAILED;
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
	fsd_warn_of_hidden_xattrs(mount.source);
	fsd_warn_without_majority(mount.source);
	return export_all(&mount, arguments[1]);
}
