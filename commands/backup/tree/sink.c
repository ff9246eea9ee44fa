#include "backup/tree/sink.h"

#include <assert.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>
#include <xxhash.h>
#include "backup/tree/holes.h"
#include "backup/tree/room.h"
#include "base/escape.h"
#include "base/instance.h"
#include "base/json.h"
#include "base/strv.h"
#include "base/text.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/client.h"
#include "copies.h"
#include "mount/users.h"
#include "scope.h"
#include "whole.h"

/* The mode of a new directory until it has its owner. By this a repeated command tells it from one that was there before. */
#define UNFINISHED_MODE (S_ISVTX | S_IRWXU)
#define USERS_MS 2000 /* for the other nodes' replies */
#define ROLLBACK_LOOKS 50
#define ROLLBACK_US 20000 /* between two looks */

static bool has_lost;

void fsd_sink_note_loss(void)
{
	has_lost = true;
}

bool fsd_sink_has_lost(void)
{
	return has_lost;
}

const char *fsd_sink_why_not(int result, bool is_database)
{
	switch (-result) {
	case EPERM:
		return is_database ? "the mount refuses a database of that name"
				   : "the mount refuses a file of that name, or all regular files "
				     "(--files=refuse)";
	case EROFS:
		return "this node may not write now: 'dqlitefs status' shows why, and which node is the "
		       "leader";
	case EBUSY:
	case ETXTBSY:
		return "an application has it open in the mount, or the daemon log has the cause";
	case ENOSPC:
		return "there is no space left, or it is larger than --max-transaction (4G)";
	case EFBIG:
		return is_database ? "it is larger than --max-transaction (4G)"
				   : "it is larger than --max-file (4G)";
	case ENOTDIR:
		return "the mount has a symbolic link or a file where it had a directory: move it "
		       "aside";
	case EXDEV:
		return "another file system is mounted on the way to it";
	default:
		return strerror(-result);
	}
}

/* The addresses of the nodes that have not answered, as keys. They are not asked again, since each question would wait. */
static json_t *given_up;

static void give_up(const json_t *addresses)
{
	given_up = given_up ? given_up : json_object();
	FSD_EACH_TEXT(address, addresses) {
		fsd_complain(
			"warning: %s does not tell which files are open there, because it is out "
			"of reach or runs an older release: restart the programs that use its mount",
			address);
		json_object_set_new_nocheck(given_up, address, json_true());
	}
}

json_t *fsd_sink_users_elsewhere(const char *data, const char *database)
{
	json_t *key = database ? fsd_hex_json(16, XXH3_64bits(database, strlen(database))) : NULL;
	char own[FSD_SHOWN_SIZE];
	json_auto_t *answer =
		fsd_client_ask(data, json_pack("{s:s, s:{s:s, s:o*}, s:s, s:O*, s:i}", "command",
					       "call", "call", "name", "users", "database", key,
					       "except", fsd_client_node(data, own), "skip",
					       given_up, "wait_ms", USERS_MS));
	json_t *nodes = json_array(), *reply;
	const char *node;

	json_object_foreach(json_object_get(answer, "replies"), node,
			    reply) if (fsd_string_at(reply, "address"))
		json_array_append(nodes, reply);
	give_up(fsd_at(answer, "unanswered"));
	return nodes;
}

const char *fsd_sink_users_text(const json_t *node, char out[FSD_SHOWN_SIZE])
{
	AUTO_FREE char *programs = fsd_bytes_of(json_object_get(node, "programs"));

	snprintf(out, FSD_SHOWN_SIZE, "%s on %s",
		 programs && programs[0] ? programs : "the program", fsd_text_at(node, "address"));
	return out;
}

const char *fsd_sink_why_busy(const struct fsd_mountinfo *mount, int mount_fd, const char *path)
{
	static char text[FSD_USERS_SIZE + 2 * PATH_MAX];
	char whole[2 * PATH_MAX], shown[FSD_SHOWN_SIZE];
	json_auto_t *nodes = NULL;
	struct fsd_users users = {0};
	struct stat st;

	if (!fstatat(mount_fd, path, &st, AT_SYMLINK_NOFOLLOW))
		fsd_users_of_file(&st, &users);
	snprintf(text, sizeof(text), "%s%s%s", fsd_sink_why_not(-EBUSY, true),
		 users.others.count ? "; first stop " : "", users.others.names);
	snprintf(whole, sizeof(whole), "%s%s", mount->folder, path);
	nodes = fsd_sink_users_elsewhere(mount->source, whole);
	FSD_EACH(node, nodes) {
		users.supervised.count += fsd_flag_at(node, "is_supervised");
		if (!fsd_flag_at(node, "is_supervised") || fsd_text_at(node, "programs")[0])
			FSD_APPEND(text, "; first stop %s", fsd_sink_users_text(node, shown));
	}
	if (users.supervised.count)
		FSD_APPEND(text, "; to stop the application, run: dqlitefs app stop %s",
			   FSD_SHELL_WORD(FSD_DIRECTORY_NAME(mount->mountpoint)));
	return text;
}

/* ---- metadata ------------------------------------------------------------------------------------ */

static int set_owner_and_mode(int fd, const struct stat *st)
{
	/* In this order, because a new owner clears the set-user-ID bit. */
	return fchown(fd, st->st_uid, st->st_gid) || fchmod(fd, st->st_mode & 07777) ? -errno : 0;
}

int fsd_sink_metadata(int fd, const struct stat *st)
{
	const struct timespec times[2] = {st->st_atim, st->st_mtim};

	return set_owner_and_mode(fd, st) || futimens(fd, times) ? -errno : 0;
}

int fsd_sink_time(const struct fsd_sink *to, struct timespec mtime)
{
	const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}, mtime};

	return utimensat(to->dir_fd, to->name, times, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
}

/* The mode for a file that is overwritten in place. It loses its set-ID bits unless it had them, because another user may
 * have it open for writing. */
static mode_t mode_for_reused(int fd, const struct fsd_entry *e)
{
	const mode_t plain = e->st.st_mode & ~(mode_t)(S_ISUID | S_ISGID);
	struct stat st;

	if (plain == e->st.st_mode || (!fstat(fd, &st) && st.st_mode == e->st.st_mode &&
				       st.st_uid == e->st.st_uid && st.st_gid == e->st.st_gid))
		return e->st.st_mode;
	fsd_sink_note_loss();
	fsd_complain("%s has lost its set-ID bits, because it existed with another owner or mode: "
		     "remove it, and repeat the command",
		     e->path);
	return plain;
}

/* ---- directories --------------------------------------------------------------------------------- */

static int is_any_name(void *unused, const char *name)
{
	return 1;
}

/* Has an interrupted command made the directory `fd`, which `there` describes, and not given it its mode? */
static bool is_unfinished(int fd, const struct stat *there)
{
	return (there->st_mode & ALLPERMS & ~(mode_t)S_ISGID) == UNFINISHED_MODE &&
	       !fsd_each_name(fd, is_any_name, NULL);
}

/* Opens a directory, and makes it if it is missing. A new or unfinished one gets the owner and the mode in `st`; with `resets`, any
 * does. */
static int open_directory(const struct fsd_sink *to, const struct stat *st, bool resets)
{
	const bool is_new = !mkdirat(to->dir_fd, to->name, UNFINISHED_MODE);
	AUTO_CLOSE int fd =
		is_new || errno == EEXIST ? openat(to->dir_fd, to->name, FSD_OPEN_DIRECTORY) : -1;
	struct stat there;

	assert(S_ISDIR(st->st_mode));
	if (fd < 0 || fstat(fd, &there))
		return -errno;
	if (to->checks_owner && fsd_sink_is_foreign(&there, st))
		return -EEXIST;
	if ((is_new || resets || is_unfinished(fd, &there)) && set_owner_and_mode(fd, st))
		return -errno;
	return TAKE_FD(fd);
}

int fsd_sink_directory(const struct fsd_sink *to, const struct stat *st)
{
	return open_directory(to, st, false);
}

static int enter(const struct fsd_sink *to, bool create)
{
	AUTO_CLOSE int fd = openat(to->dir_fd, to->name, FSD_OPEN_DIRECTORY);
	struct stat above, st;

	if ((fd < 0 && (errno != ENOENT || !create)) || fstat(to->dir_fd, &above))
		return -errno;
	if (fd < 0)
		fd = fsd_sink_directory(to, &above);
	if (fd < 0 || fstat(fd, &st))
		return fd < 0 ? fd : -errno;
	return st.st_dev == above.st_dev ? TAKE_FD(fd) : -EXDEV;
}

int fsd_sink_find(struct fsd_sink *to, int root_fd, const char *path, bool create)
{
	assert(path[0] && path[0] != '/'); /* every source refuses such paths */
	to->dir_fd = fcntl(root_fd, F_DUPFD_CLOEXEC, 0);
	if (to->dir_fd < 0)
		to->dir_fd = -errno;
	while (to->dir_fd >= 0) {
		const size_t len = strcspn(path, "/");
		int next = -ENAMETOOLONG;

		if (len <= NAME_MAX) {
			snprintf(to->name, sizeof(to->name), "%.*s", (int)len, path);
			path += len + strspn(path + len, "/");
			if (!*path)
				break;
			next = enter(to, create);
		}
		close(to->dir_fd);
		to->dir_fd = next;
	}
	return to->dir_fd;
}

/* ---- files and links ----------------------------------------------------------------------------- */

/* As fsd_sink_content(), after the first read, which has returned `got` and `bytes`. */
static int write_content(int fd, struct fsd_entry *e, struct fsd_progress *progress,
			 const void *bytes, ssize_t got)
{
	/* A mount recognizes a database and its side files by the way in which `cp` writes them. */
	bool is_dense = e->path && wrep_is_transient_file(e->path);
	uint64_t done = 0;
	bool ends_with_hole = false;

	for (; got > 0; got = e->read(e, &bytes)) {
		const size_t len = (size_t)got;
		size_t data_bytes;
		int rv;

		is_dense |= !done && fsd_bytes_are_database(bytes, got);
		data_bytes = is_dense ? len : fsd_holes_data_bytes(bytes, len, done);
		rv = data_bytes ? fsd_room_admit(fd, data_bytes) : 0;
		if (!rv && data_bytes)
			rv = (is_dense ? rlog_write_all : fsd_holes_write)(fd, bytes, len, done);
		if (rv)
			return rv;
		ends_with_hole = data_bytes < len && !((const char *)bytes)[len - 1];
		done += len;
		fsd_progress_show(progress, done);
	}
	return !got && ends_with_hole && ftruncate(fd, (off_t)done) ? -errno : (int)got;
}

int fsd_sink_content(int fd, struct fsd_entry *e, struct fsd_progress *progress)
{
	const void *bytes = NULL;
	const ssize_t got = e->read(e, &bytes);

	return write_content(fd, e, progress, bytes, got);
}

/* Removes a new file whose close has failed, once the mount has rolled it back to empty. If the outcome was unknown, the
 * commit may still succeed, and an application may use the file by now. */
static void remove_if_empty(const struct fsd_sink *to)
{
	struct stat st;

	for (int i = 0; i < ROLLBACK_LOOKS; i++) {
		if (fstatat(to->dir_fd, to->name, &st, AT_SYMLINK_NOFOLLOW))
			return;
		if (!st.st_size) {
			unlinkat(to->dir_fd, to->name, 0);
			return;
		}
		usleep(ROLLBACK_US);
	}
}

static int open_empty(const struct fsd_sink *to, mode_t mode, bool *is_new)
{
	const int flags = O_WRONLY | O_CLOEXEC | O_NOFOLLOW;
	int fd = openat(to->dir_fd, to->name, flags | O_CREAT | O_EXCL, mode & 0777);
	struct stat st;

	/* The file's other names keep their content. */
	if (fd < 0 && errno == EEXIST && !fstatat(to->dir_fd, to->name, &st, AT_SYMLINK_NOFOLLOW) &&
	    S_ISREG(st.st_mode) && st.st_nlink > 1 && !unlinkat(to->dir_fd, to->name, 0))
		fd = openat(to->dir_fd, to->name, flags | O_CREAT | O_EXCL, mode & 0777);
	*is_new = fd >= 0;
	if (fd < 0 && errno == EEXIST)
		fd = openat(to->dir_fd, to->name, flags | O_TRUNC);
	return fd < 0 ? -errno : fd;
}

bool fsd_sink_is_foreign(const struct stat *there, const struct stat *wanted)
{
	return there->st_uid && there->st_uid != wanted->st_uid;
}

static int store_file(const struct fsd_sink *to, struct fsd_entry *e)
{
	struct stat st = e->st, before;
	const bool was_empty =
		!fstatat(to->dir_fd, to->name, &before, AT_SYMLINK_NOFOLLOW) && !before.st_size;
	/* Before the truncation: the mount drops half a copy of a database, but it commits an empty one. */
	const void *bytes = NULL;
	const ssize_t got = e->read(e, &bytes);
	bool is_new = false;
	int rv, fd = got < 0 ? (int)got : open_empty(to, e->st.st_mode, &is_new);

	if (fd < 0)
		return fd;
	if (!is_new)
		st.st_mode = mode_for_reused(fd, e);
	if (!is_new && to->checks_owner &&
	    (fstat(fd, &before) || fsd_sink_is_foreign(&before, &e->st)))
		rv = -EEXIST;
	else
		rv = write_content(fd, e, to->progress, bytes, got);
	if (rv && (is_new || was_empty) && ftruncate(fd, 0)) /* the close would commit that part */
		fsd_complain("%s may be incomplete; remove it", to->name);
	/* In a mount the close commits, so the attributes are set before it and share that commit. */
	if (!rv)
		rv = fsd_sink_metadata(fd, &st);
	if (close(fd) && !rv)
		rv = -errno;
	if (rv && is_new)
		remove_if_empty(to);
	return rv;
}

static int store_link(const struct fsd_sink *to, const struct fsd_entry *e)
{
	char there[PATH_MAX] = "";

	if (to->overwrites)
		unlinkat(to->dir_fd, to->name, 0);
	if (symlinkat(e->target, to->dir_fd, to->name)) {
		if (errno != EEXIST)
			return -errno;
		if (readlinkat(to->dir_fd, to->name, there, sizeof(there) - 1) < 0)
			return -EEXIST;
		if (strcmp(there, e->target) != 0)
			return -EEXIST;
		if (!to->finishes_links)
			return 0;
	}
	/* The directory's owner may have put one of root's files in the place of the link. */
	AUTO_CLOSE const int fd = openat(to->dir_fd, to->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	struct stat st;

	if (fd < 0 || fstat(fd, &st))
		return -errno;
	if (!S_ISLNK(st.st_mode))
		return -EEXIST;
	if (fchownat(fd, "", e->st.st_uid, e->st.st_gid, AT_EMPTY_PATH))
		return -errno;
	return fsd_sink_time(to, e->st.st_mtim);
}

static int store(const struct fsd_sink *to, struct fsd_entry *e)
{
	if (S_ISDIR(e->st.st_mode)) {
		AUTO_CLOSE const int fd = open_directory(to, &e->st, true);

		if (fd < 0)
			return fd;
		return to->keeps_directory_time ? fsd_sink_time(to, e->st.st_mtim) : 0;
	}
	if (S_ISLNK(e->st.st_mode) && e->target)
		return store_link(to, e);
	return S_ISREG(e->st.st_mode) ? store_file(to, e) : -EINVAL;
}

int fsd_sink_store(const struct fsd_sink *to, struct fsd_entry *e)
{
	const struct fsd_sink directory = {.dir_fd = to->dir_fd, .name = "."};
	struct stat before;
	int rv;

	assert(!strchr(to->name, '/')); /* the kernel would follow links on the way */
	if (!to->keeps_directory_time)
		return store(to, e);
	if (fstat(to->dir_fd, &before))
		return -errno;
	rv = store(to, e);
	return rv ? rv : fsd_sink_time(&directory, before.st_mtim);
}

void fsd_mimic_query(int dir_fd, const char *path, int access)
{
	AUTO_CLOSE const int fd = openat(dir_fd, path, access | O_NOFOLLOW | O_CLOEXEC);
	char side[PATH_MAX];
	struct stat st;

	snprintf(side, sizeof side, "%s-journal", path);
	if (fd < 0 || !fstatat(dir_fd, side, &st, AT_SYMLINK_NOFOLLOW) || errno != ENAMETOOLONG)
		return;
	snprintf(side, sizeof side, "%s-wal", path);
	fstatat(dir_fd, side, &st, AT_SYMLINK_NOFOLLOW);
}

bool fsd_sink_may_be_open(const char *data, const char *path)
{
	json_auto_t *answer =
		fsd_client_ask(data, json_pack("{s:s, s:o, s:b}", "command", "admits", "to",
					       fsd_bytes_json(path), "database", true));
	json_auto_t *nodes = NULL;

	if (!answer || json_integer_value(json_object_get(answer, "refusal")) == EBUSY)
		return true;
	nodes = fsd_sink_users_elsewhere(data, path);
	return json_array_size(nodes) > 0;
}

bool fsd_sink_check_database(const struct fsd_sink *to, const char *path, const char *done)
{
	char full[FSD_NAME_PATH_SIZE], problem[WREP_PROBLEM_SIZE];
	const int rv = wrep_check_database(fsd_name_path(to->dir_fd, to->name, full), problem);

	if (rv == WREP_CHECKED_IN_PART)
		fsd_complain("%s was checked only in part: %s; run PRAGMA integrity_check in the "
			     "application for the rest",
			     path, problem);
	else if (rv && done)
		fsd_complain("%s was %s unchanged, but SQLite reports a problem: %s", path, done,
			     problem);
	else if (rv)
		fsd_complain("SQLite reports a problem in %s: %s", path, problem);
	return rv >= 0;
}

/* ---- extended attributes ------------------------------------------------------------------------- */

struct xattr_copy {
	const struct fsd_entry *from;
	char to[FSD_NAME_PATH_SIZE];
	int lost; /* -errno of an attribute that was refused */
};

static int has_name(void *wanted, const char *name, const void *value, size_t size)
{
	return !strcmp(wanted, name);
}

static int remove_other(void *ctx, const char *name, const void *value, size_t size)
{
	const struct xattr_copy *copy = ctx;

	if (fsd_entry_each_xattr(copy->from, has_name, (void *)name))
		return 0;
	return lremovexattr(copy->to, name) && errno != ENODATA ? -errno : 0;
}

static int set_xattr(void *ctx, const char *name, const void *value, size_t size)
{
	struct xattr_copy *copy = ctx;

	if (lsetxattr(copy->to, name, value, size, 0))
		copy->lost = -errno;
	return 0;
}

void fsd_sink_xattrs(const struct fsd_sink *to, const struct fsd_entry *e)
{
	const struct fsd_entry stored = {.dir_fd = to->dir_fd, .name = to->name};
	struct xattr_copy copy = {.from = e};
	int rv = 0;

	fsd_name_path(to->dir_fd, to->name, copy.to);
	if (to->overwrites && !S_ISLNK(e->st.st_mode)) /* first, because a mount has little room */
		rv = fsd_entry_each_xattr(&stored, remove_other, &copy);
	if (!rv && !S_ISLNK(e->st.st_mode))
		rv = fsd_entry_each_xattr(e, set_xattr, &copy);
	rv = rv ? rv : copy.lost;
	if (rv && !fsd_has_vanished(-rv))
		fsd_sink_lost_xattrs(e->path, rv);
}

void fsd_sink_lost_xattrs(const char *path, int result)
{
	static bool is_told;

	fsd_sink_note_loss();
	if (result != -EOPNOTSUPP)
		fsd_complain("%s has lost its extended attributes: %s", path, strerror(-result));
	else if (!is_told)
		fsd_complain(
			"extended attributes are lost, such as those of %s: set --xattrs with "
			"'dqlitefs settings' and restart the node, or use a file system that has "
			"them, and repeat the command",
			path);
	is_told |= result == -EOPNOTSUPP;
}

/* ---- removal ------------------------------------------------------------------------------------- */

static void note_failure(void *result, const char *path, int error)
{
	if (!*(int *)result && error != ENOENT)
		*(int *)result = -error;
}

static int remove_file(void *result, struct fsd_entry *e)
{
	if (!S_ISDIR(e->st.st_mode) && unlinkat(e->dir_fd, e->name, 0))
		note_failure(result, e->path, errno);
	return 0;
}

static void remove_directory(void *result, const struct fsd_entry *e)
{
	if (unlinkat(e->dir_fd, e->name, AT_REMOVEDIR))
		note_failure(result, e->path, errno);
}

int fsd_tree_remove(int dir_fd, const char *name)
{
	AUTO_CLOSE const int fd = openat(dir_fd, name, FSD_OPEN_DIRECTORY);
	struct stat outer, inner;
	int rv = 0;

	assert(name[0] && !strchr(name, '/') && strcmp(name, ".") && strcmp(name, ".."));
	if (fd < 0)
		return unlinkat(dir_fd, name, 0) && errno != ENOENT ? -errno : 0;
	if (fstat(dir_fd, &outer) || fstat(fd, &inner) || outer.st_dev != inner.st_dev)
		return -EXDEV;
	fsd_walk(&(struct fsd_walk){remove_file, remove_directory, note_failure, .ctx = &rv}, fd);
	return !rv && unlinkat(dir_fd, name, AT_REMOVEDIR) ? -errno : rv;
}
