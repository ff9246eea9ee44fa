/* See export_file.h. */
#include "backup/copy/export_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/copy/entries.h"
#include "backup/tree/acl.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/output.h"
#include "backup/tree/room.h"
#include "backup/tree/sink.h"
#include "backup/tree/walk.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/progress.h"
#include "copies.h"
#include "durable.h"
#include "scope.h"
#include "whole.h"

static void show_position(void *progress, uint64_t bytes)
{
	fsd_progress_show(progress, bytes);
}

/* May the export replace an earlier copy of the entry? Not if a program uses that. False after an error message. */
static bool may_replace(struct fsd_copy *c, const struct fsd_entry *e, bool is_database)
{
	static const char *const sides[] = {"-wal", "-journal"};
	struct stat st;
	AUTO_CLOSE int fd = -1;
	char side[NAME_MAX + 16];

	if (!fstatat(c->place.dir_fd, e->name, &st, AT_SYMLINK_NOFOLLOW) && !S_ISREG(st.st_mode)) {
		fsd_copy_leave_out(c, e->path,
				   "%s has an entry of that name that is not a regular file",
				   c->to);
		return false;
	}
	fd = openat(c->place.dir_fd, e->name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	if (fd < 0 ? errno != ENOENT : fstat(fd, &st)) {
		fsd_copy_leave_out(c, e->path, "the file of that name in %s: %s", c->to,
				   strerror(errno));
		return false;
	}
	if (fd >= 0 && is_database && st.st_size && !fsd_file_is_database(fd)) {
		fsd_copy_leave_out(c, e->path, "%s has a file of that name that is not a database",
				   c->to);
		return false;
	}
	for (int i = 0; i < 2 && is_database; i++) {
		snprintf(side, sizeof(side), "%s%s", e->name, sides[i]);
		if (!fsd_copy_may_exist(c->place.dir_fd, side))
			continue;
		fsd_copy_leave_out(c, e->path,
				   "%s/%s%s exists: stop the programs that use that copy, or "
				   "open it with sqlite3 once",
				   c->to, e->path, sides[i]);
		return false;
	}
	return true;
}

/* Copies a database through SQLite, which opens it by its name. 0; -ESTALE: it may have met another file there; -errno. */
static int copy_database(struct fsd_copy *c, const struct fsd_entry *e,
			 char problem[WREP_PROBLEM_SIZE])
{
	char from[FSD_NAME_PATH_SIZE], to[FSD_NAME_PATH_SIZE];
	const int rv = wrep_copy_database(fsd_name_path(e->dir_fd, e->name, from),
					  fsd_name_path(c->place.dir_fd, FSD_EXPORT_DRAFT, to),
					  show_position, &c->progress, problem);
	struct stat now;

	if (!fsd_name_leads_to(e->dir_fd, e->name, &e->st) || fstat(e->fd, &now))
		return -ESTALE;
	/* A program may also have copied something else over it. */
	if (rv == -EUCLEAN && memcmp(&now.st_ctim, &e->st.st_ctim, sizeof(now.st_ctim)) != 0)
		return -ESTALE;
	return rv;
}

/* Raises `*mtime` to the time of the database's -wal, whose commits the copy has too. With the database's own time, rsync
 * would take the copy for the previous one. */
static void take_time_of_wal(const struct fsd_entry *e, struct timespec *mtime)
{
	char name[NAME_MAX + 16];
	struct stat wal;

	snprintf(name, sizeof(name), "%s-wal", e->name);
	if (fstatat(e->dir_fd, name, &wal, AT_SYMLINK_NOFOLLOW) || !wal.st_size)
		return;
	if (wal.st_mtim.tv_sec == mtime->tv_sec ? wal.st_mtim.tv_nsec > mtime->tv_nsec
						: wal.st_mtim.tv_sec > mtime->tv_sec)
		*mtime = wal.st_mtim;
}

static uint64_t size_with_wal(const struct fsd_entry *e)
{
	char name[NAME_MAX + 16];
	struct stat wal;

	snprintf(name, sizeof(name), "%s-wal", e->name);
	return (uint64_t)e->st.st_size +
	       (fstatat(e->dir_fd, name, &wal, AT_SYMLINK_NOFOLLOW) ? 0 : (uint64_t)wal.st_size);
}

/* SQLite's copy `fd` lacks the bytes behind the last page. Appends them, unless a commit may explain the difference in size.
 * 0 or -errno. */
static int copy_trailer(const struct fsd_entry *e, int fd)
{
	char name[NAME_MAX + 16], piece[1 << 16];
	struct stat copied, st;
	ssize_t len = 1;
	int rv = 0;

	if (fstat(fd, &copied))
		return -errno;
	snprintf(name, sizeof(name), "%s-wal", e->name);
	if (copied.st_size >= e->st.st_size ||
	    (!fstatat(e->dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) && st.st_size))
		return 0;
	for (off_t off = copied.st_size; off < e->st.st_size && len && !rv; off += len) {
		len = pread(e->fd, piece, sizeof(piece), off);
		rv = len < 0 ? -errno : rlog_write_all(fd, piece, (size_t)len, (uint64_t)off);
	}
	if (rv || fstat(e->fd, &st))
		return rv ? rv : -errno;
	return st.st_size != e->st.st_size && ftruncate(fd, copied.st_size) ? -errno : 0;
}

static bool has_side_file(const struct fsd_entry *e)
{
	char name[NAME_MAX + 16];

	for (int i = 0; i < FSD_SIDES; i++) {
		snprintf(name, sizeof(name), "%s%s", e->name, fsd_side_suffixes[i]);
		if (fsd_copy_may_exist(e->dir_fd, name))
			return true;
	}
	return false;
}

/* Must SQLite copy the open file `e`? It would refuse or shorten a regular file that only begins like a database. 1, 0 or -errno. */
static int needs_sqlite(const struct fsd_copy *c, const struct fsd_entry *e)
{
	int is_regular;

	if (!fsd_file_is_database(e->fd))
		return 0;
	if (has_side_file(e))
		return 1;
	is_regular =
		c->copy ? fsd_node_copy_is_regular(c->copy, e)
			: fsd_client_is_regular(c->data, c->node, fsd_copy_in_mount(c, e->path));
	return is_regular < 0 ? is_regular : !is_regular;
}

/* Writes and syncs the draft of a file, and sets `*size`. Returns as write_copy(). */
static int write_draft(struct fsd_copy *c, struct fsd_entry *e, bool is_database, off_t *size,
		       char problem[WREP_PROBLEM_SIZE])
{
	const int fd = openat(c->place.dir_fd, FSD_EXPORT_DRAFT,
			      O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
	struct stat source = e->st;
	int rv;

	if (fd < 0)
		return -errno;
	if (is_database)
		take_time_of_wal(e, &source.st_mtim);
	rv = is_database ? fsd_room_admit(fd, size_with_wal(e)) : 0;
	if (!rv)
		rv = is_database ? copy_database(c, e, problem)
				 : fsd_sink_content(fd, e, &c->progress);
	if (!rv && is_database)
		rv = copy_trailer(e, fd);
	if (!rv)
		rv = fsd_sink_metadata(fd, &source);
	*size = lseek(fd, 0, SEEK_END);
	return rlog_sync_and_close(fd, rv);
}

/* Is the file the whole database, and can SQLite open it? */
static bool stands_alone(const struct fsd_entry *e)
{
	char path[FSD_NAME_PATH_SIZE], problem[WREP_PROBLEM_SIZE];
	struct wrep_view *view;

	if (has_side_file(e) || fsd_file_is_torn(e->dir_fd, e->name) ||
	    wrep_view_open(&view, fsd_name_path(e->dir_fd, e->name, path), problem))
		return false;
	wrep_view_close(view);
	return true;
}

/* Exports a file: its draft is durable before it gets the name. A file of a temporary copy in the destination is its own draft,
 * unless it would bring another access control list or security label along. 0; -ESTALE: its name has changed, or its handle was
 * revoked; -errno. */
static int write_copy(struct fsd_copy *c, struct fsd_entry *e, bool is_database,
		      char problem[WREP_PROBLEM_SIZE])
{
	const int dir_fd = c->place.dir_fd;
	off_t size = e->st.st_size;
	int rv;

	unlinkat(dir_fd, FSD_EXPORT_DRAFT, 0);
	if (c->copy && c->copy->is_in_spare && fsd_acl_passes_on_the_same(e->dir_fd, dir_fd) &&
	    (!is_database || stands_alone(e)) &&
	    !linkat(e->dir_fd, e->name, dir_fd, FSD_EXPORT_DRAFT, 0))
		rv = !c->shares_syncs && fsync(e->fd) ? -errno : 0;
	else
		rv = write_draft(c, e, is_database, &size, problem);
	if (!rv && renameat(dir_fd, FSD_EXPORT_DRAFT, dir_fd, e->name))
		rv = -errno;
	if (rv) {
		unlinkat(dir_fd, FSD_EXPORT_DRAFT, 0);
		return rv;
	}
	*(is_database ? &c->databases : &c->files) += 1;
	c->bytes += (uint64_t)size;
	return 0;
}

static const char *await_repair(struct fsd_copy *c, const struct fsd_entry *e)
{
	fsd_progress_clear(&c->progress);
	return fsd_repairs_await(&c->repairs, e->dir_fd, e->name, fsd_copy_in_mount(c, e->path));
}

int fsd_copy_export_file(struct fsd_copy *c, struct fsd_entry *e)
{
	char problem[WREP_PROBLEM_SIZE] = "";
	int rv = fsd_entry_open(e);
	const int need = rv ? 0 : needs_sqlite(c, e);
	const bool is_database = need > 0;

	if (need < 0)
		rv = need;
	if (!rv && may_replace(c, e, is_database)) {
		fsd_remove_on_signal(c->place.dir_fd, FSD_EXPORT_DRAFT);
		rv = write_copy(c, e, is_database, problem);
		/* SQLite reports a damaged page as any other I/O error, and its repair may be over already. */
		if (rv == -EIO && is_database && !c->copy) {
			problem[0] = '\0';
			rv = await_repair(c, e) ? -EBADMSG : write_copy(c, e, true, problem);
		}
		/* Setup has stopped the application, so without a -wal the bytes are all there is. */
		if (rv == -EUCLEAN && c->part.is_for_setup &&
		    size_with_wal(e) == (uint64_t)e->st.st_size) {
			fsd_complain("%s is copied unchanged, but SQLite reports a problem: %s",
				     e->path, problem);
			problem[0] = '\0';
			rv = write_copy(c, e, false, problem);
		}
		fsd_remove_on_signal(-1, NULL);
	}
	if (rv == -EBADMSG || rv == -ESTALE)
		return rv;
	if (rv == -EUCLEAN && problem[0])
		fsd_copy_leave_out(c, e->path,
				   "%s; 'dqlitefs backup' keeps the bytes of a damaged database",
				   problem);
	else if (rv)
		fsd_copy_leave_out(c, e->path, "%s", problem[0] ? problem : strerror(-rv));
	return 0;
}

int fsd_copy_export_damaged(void *copy, struct fsd_entry *e)
{
	struct fsd_copy *c = copy;
	const char *why = await_repair(c, e);

	if (why)
		fsd_copy_leave_out(c, e->path, "it is damaged: export again once it is back; %s",
				   why);
	return why ? FSD_WALK_SKIP : 0;
}

int fsd_copy_export_hard_link(struct fsd_copy *c, struct fsd_entry *e, const struct fsd_sink *first)
{
	const struct fsd_sink draft = {c->place.dir_fd, FSD_EXPORT_DRAFT, .overwrites = true};
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(first->dir_fd, first->name, &st);
	int rv;

	if (S_ISREG(e->st.st_mode) && !may_replace(c, e, fsd_file_is_database(fd)))
		return -ECANCELED;
	if (S_ISLNK(e->st.st_mode) && !fstatat(draft.dir_fd, e->name, &st, AT_SYMLINK_NOFOLLOW) &&
	    !S_ISLNK(st.st_mode))
		return -EEXIST;
	rv = fsd_hard_link_store(&draft, first);
	if (rv >= 0)
		rv = renameat(draft.dir_fd, FSD_EXPORT_DRAFT, draft.dir_fd, e->name) ? -errno : 0;
	unlinkat(draft.dir_fd, FSD_EXPORT_DRAFT, 0);
	return rv;
}
