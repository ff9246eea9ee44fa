/* The private directory is PARENT/NAME, and the tree is PARENT/NAME/tree: what is applied to the root of the tree cannot
 * open the private directory to others.
 */
#include "backup/tree/staging.h"

#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <xxhash.h>
#include "backup/tree/destination.h"
#include "backup/tree/sink.h"
#include "base/identity.h"
#include "client/cli.h"
#include "scope.h"

#define UNFINISHED ".dqlitefs-restore" /* no file of a mount has such a name */
#define TEMPORARY "dqlitefs-temporary-"
#define TREE "tree"

const char *fsd_temporary_directory(void)
{
	const char *dir = getenv("TMPDIR");

	return dir && *dir ? dir : "/var/tmp";
}

/* ---- removal ------------------------------------------------------------------------------------- */

/* Does this name make the destination non-empty? lost+found does not, so that the root of a new file system counts as empty. */
static int is_in_the_way(void *staging, const char *name)
{
	const struct fsd_staging *s = staging;

	return strcmp(name, "lost+found") != 0 && strcmp(name, s->name) != 0;
}

static int remove_result(void *staging, const char *name)
{
	if (is_in_the_way(staging, name))
		fsd_tree_remove(((const struct fsd_staging *)staging)->parent_fd, name);
	return 0;
}

/* Removes a private directory. Its tree goes first, because the longest paths in it leave no room for a prefix. 0 or -errno. */
static int remove_private(int dir_fd, const char *name)
{
	AUTO_CLOSE const int fd = openat(dir_fd, name, FSD_OPEN_DIRECTORY);

	if (fd >= 0)
		fsd_tree_remove(fd, TREE);
	return fsd_tree_remove(dir_fd, name);
}

/* The beginning of this machine's temporary directories. On NFS, the lock of a directory is not seen by other machines. */
static const char *own_prefix(void)
{
	static char prefix[sizeof(TEMPORARY) + 8];
	char host[HOST_NAME_MAX + 1] = "";

	gethostname(host, sizeof(host) - 1);
	(void)snprintf(prefix, sizeof(prefix), TEMPORARY "%08" PRIx32,
		       XXH32(host, strlen(host), 0));
	return prefix;
}

struct sweep {
	int dir_fd;
	const char *prefix;
};

/* Removes `name` if it is a temporary private directory that nobody has locked. One without its tree may be about to be locked. */
static int remove_abandoned(void *arg, const char *name)
{
	const struct sweep *sweep = arg;
	struct stat st;

	if (strncmp(name, sweep->prefix, strlen(sweep->prefix)) != 0)
		return 0;
	AUTO_CLOSE const int fd = openat(sweep->dir_fd, name, FSD_OPEN_DIRECTORY);

	if (!fstat(fd, &st) && st.st_uid == geteuid() && (st.st_mode & ACCESSPERMS) == 0700 &&
	    !faccessat(fd, TREE, F_OK, AT_SYMLINK_NOFOLLOW) && !flock(fd, LOCK_EX | LOCK_NB))
		remove_private(sweep->dir_fd, name);
	return 0;
}

void fsd_staging_sweep(int dir_fd, bool may_be_shared)
{
	if (dir_fd >= 0)
		fsd_each_name(dir_fd, remove_abandoned,
			      &(struct sweep){dir_fd, may_be_shared ? own_prefix() : TEMPORARY});
}

/* The remover process: waits until `fd` ends, and removes what the command has left. A byte says that the command moves its files
 * into the destination; whatever is there before that belongs to others. The private directory goes last, because it marks the
 * destination as unfinished. */
static _Noreturn void wait_and_remove(struct fsd_staging *s, int fd)
{
	char is_moving = 0;
	ssize_t got;

	setsid(); /* an interrupt from the terminal is for the command */
	signal(SIGTERM, SIG_IGN);
	signal(SIGHUP, SIG_IGN);
	while ((got = read(fd, &is_moving, 1)) > 0 || (got && errno == EINTR))
		;
	if (is_moving)
		fsd_each_name(s->parent_fd, remove_result, s);
	remove_private(s->parent_fd, s->name);
	_exit(0);
}

static int start_remover(struct fsd_staging *s)
{
	int rv, ends[2];

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends))
		return -errno;
	s->remover = fork();
	if (!s->remover) {
		close(ends[1]);
		wait_and_remove(s, ends[0]);
	}
	rv = s->remover < 0 ? -errno : 0;
	close(ends[0]);
	s->remover_fd = ends[1];
	if (rv)
		close(ends[1]);
	return rv;
}

static void finish(const struct fsd_staging *s, bool keep)
{
	if (s->remover > 0) {
		if (keep)
			kill(s->remover, SIGKILL);
		close(s->remover_fd);
		waitpid(s->remover, NULL, 0);
	}
	if (s->fd >= 0) {
		close(s->fd);
		close(s->private_fd);
	}
	if (s->parent_fd >= 0)
		close(s->parent_fd);
}

/* ---- beginning ----------------------------------------------------------------------------------- */

/* Makes and opens the private directory. The parent's owner can put another one in its place, so the opened one is checked.
 * 0 or -errno. */
static int make_private(struct fsd_staging *s)
{
	AUTO_CLOSE int fd = mkdirat(s->parent_fd, s->name, 0700)
				    ? -1
				    : openat(s->parent_fd, s->name, FSD_OPEN_DIRECTORY);
	struct stat st;

	if (fd < 0)
		return -errno;
	if (fstat(fd, &st) || st.st_uid != geteuid() || (st.st_mode & 022))
		return -EPERM;
	flock(fd, LOCK_EX); /* where that fails, no sweep gets the lock either */
	s->fd = mkdirat(fd, TREE, 0700) ? -1 : openat(fd, TREE, FSD_OPEN_DIRECTORY);
	if (s->fd < 0)
		return -errno;
	s->private_fd = TAKE_FD(fd);
	snprintf(s->path, sizeof(s->path), "/proc/self/fd/%d/.", s->fd);
	return 0;
}

/* Starts the remover, and makes the private directory, unless `rv`, the result so far, is an error. Cleans up after a
 * failure. */
static int begin(struct fsd_staging *s, const char *dir, int rv)
{
	if (!rv) {
		rv = start_remover(s);
		rv = rv ? rv : make_private(s);
		if (rv)
			fsd_complain("cannot make a private directory in %s: %s", dir,
				     strerror(-rv));
	}
	if (rv)
		finish(s, false);
	return rv;
}

static bool has(const struct fsd_staging *s, const char *name)
{
	return !faccessat(s->parent_fd, name, F_OK, AT_SYMLINK_NOFOLLOW);
}

/* Locks the destination, and checks that it is empty. The remover inherits the lock, so this also waits for the cleanup
 * after a restore that was killed. */
static int claim(struct fsd_staging *s, const char *dir)
{
	int rv;

	if (flock(s->parent_fd, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK) {
		if (fsd_each_name(s->parent_fd, is_in_the_way, s) > 0 && !has(s, s->name)) {
			fsd_complain("%s is not an empty directory, and another command uses it",
				     dir);
			return -EBUSY;
		}
		fsd_complain("waiting for another command that uses %s", dir);
		flock(s->parent_fd, LOCK_EX);
	}
	rv = fsd_each_name(s->parent_fd, is_in_the_way, s);
	if (rv > 0 && (has(s, s->name) || has(s, FSD_STATE_DIR)))
		fsd_complain("%s holds the unfinished result of a restore that was interrupted: "
			     "do not use those files; empty the directory, and restore again",
			     dir);
	else if (rv > 0)
		fsd_complain("%s is not an empty directory: give one, or a name for a new one",
			     dir);
	if (rv > 0)
		return -ENOTEMPTY;
	if (!rv && has(s, s->name)) {
		fsd_complain("removing what an interrupted restore left in %s", dir);
		rv = remove_private(s->parent_fd, s->name);
	}
	if (rv)
		fsd_complain("cannot use the directory %s: %s", dir, strerror(-rv));
	return rv;
}

/* Refuses a directory in a mount, which would take the databases of the staged data directory for its own. 0, or -EINVAL
 * after an error message. */
static int refuse_mount(int fd, const char *dir, const char *remedy)
{
	if (!fsd_directory_is_in_a_mount(fd))
		return 0;
	fsd_complain("%s is inside a dqlitefs mount: %s", dir, remedy);
	return -EINVAL;
}

int fsd_staging_begin(struct fsd_staging *s, const char *dir)
{
	char missing[PATH_MAX];
	const int fd = fsd_nearest_directory_open(dir, missing);
	int rv;

	*s = (struct fsd_staging){.fd = -1, .name = UNFINISHED, .is_for_parent = true};
	rv = fd < 0 ? 0 : refuse_mount(fd, dir, "give its mount point, or a directory outside");
	if (fd >= 0)
		close(fd);
	if (rv)
		return rv;
	s->is_new = fd >= 0 && missing[0];
	s->parent_fd = fsd_destination_open(dir, 0700, NULL);
	return begin(s, dir, s->parent_fd < 0 ? s->parent_fd : claim(s, dir));
}

int fsd_staging_begin_in(struct fsd_staging *s, int dir_fd, const char *shown)
{
	*s = (struct fsd_staging){.fd = -1, .parent_fd = dir_fd};
	snprintf(s->name, sizeof(s->name), "%s%016" PRIx64, own_prefix(), fsd_identity_random64());
	return begin(s, shown, 0);
}

int fsd_staging_begin_temporary(struct fsd_staging *s)
{
	const char *dir = fsd_temporary_directory();
	AUTO_CLOSE int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int rv = fd < 0 ? -errno : 0;

	if (rv)
		fsd_complain("cannot make a directory in %s: %s: set TMPDIR", dir, strerror(-rv));
	else
		rv = refuse_mount(fd, dir, "set TMPDIR to a directory outside");
	if (!rv)
		rv = fsd_destination_check(fd, dir, NULL);
	if (rv)
		return rv;
	fsd_staging_sweep(fd, true);
	return fsd_staging_begin_in(s, TAKE_FD(fd), dir);
}

/* ---- the end ------------------------------------------------------------------------------------- */

/* Moves one name of the finished tree into the destination. It replaces an empty lost+found, if the tree has one too. */
static int move_out(void *staging, const char *name)
{
	const struct fsd_staging *s = staging;

	return renameat(s->fd, name, s->parent_fd, name) ? -errno : 0;
}

/* Is the directory as mkdir or mkfs leaves it? Any other owner or mode is the operator's choice. */
static bool is_untouched(int dir_fd)
{
	struct stat st;

	return !fstat(dir_fd, &st) && !st.st_uid && !st.st_gid && (st.st_mode & ALLPERMS) == 0755;
}

int fsd_staging_end(struct fsd_staging *s, bool keep)
{
	int rv;

	assert(s->fd >= 0 && s->remover > 0); /* it has begun */
	assert(!keep || s->is_for_parent);
	const bool gets_top = s->is_new || is_untouched(s->parent_fd);

	if (keep && fsd_saved_top_protect(&s->top, s->parent_fd)) {
		finish(s, false);
		return -EPERM;
	}
	if (keep)
		send(s->remover_fd, "m", 1, MSG_NOSIGNAL);
	rv = keep ? fsd_each_name(s->fd, move_out, s) : 0;
	/* The mark goes when all else is on the disk. */
	if (keep && !rv)
		rv = syncfs(s->parent_fd) ? -errno : fsd_tree_remove(s->parent_fd, s->name);
	if (keep && !rv && gets_top)
		fsd_saved_top_give(&s->top, s->parent_fd);
	if (keep && !rv && fsync(s->parent_fd))
		rv = -errno;
	if (rv)
		fsd_complain("cannot put the restored files in place: %s", strerror(-rv));
	finish(s, keep && !rv);
	return rv;
}
