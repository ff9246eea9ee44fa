#include "backup/tree/output.h"

#include <fcntl.h>
#include <inttypes.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/vfs.h>
#include "backup/tree/destination.h"
#include "backup/tree/walk.h"
#include "base/identity.h"
#include "client/cli.h"
#include "scope.h"

#define LINKS_MAX 40 /* as in the kernel */

/* ---- signals ------------------------------------------------------------------------------------- */

static _Atomic int doomed_dir_fd;
static const char *_Atomic doomed_name;

static void remove_and_end(int number)
{
	const char *name = doomed_name;

	if (name)
		unlinkat(doomed_dir_fd, name, 0);
	raise(number); /* SA_RESETHAND has restored the default action */
}

void fsd_remove_on_signal(int dir_fd, const char *name)
{
	static const int numbers[] = {SIGHUP,  SIGINT,	SIGQUIT, SIGTERM,
				      SIGPIPE, SIGALRM, SIGXCPU, SIGXFSZ};
	const struct sigaction action = {.sa_handler = remove_and_end, .sa_flags = SA_RESETHAND};
	static bool installed;

	doomed_name = NULL;
	doomed_dir_fd = dir_fd;
	doomed_name = name;
	for (size_t i = 0; name && !installed && i < sizeof(numbers) / sizeof(numbers[0]); i++) {
		struct sigaction previous;

		/* What nohup ignores stays ignored. */
		if (!sigaction(numbers[i], NULL, &previous) && previous.sa_handler == SIG_DFL)
			sigaction(numbers[i], &action, NULL);
	}
	installed |= name != NULL;
}

/* ---- opening ------------------------------------------------------------------------------------- */

static int cannot_write(const struct fsd_output *out, int error)
{
	fsd_complain("cannot write %s: %s", out->shown, strerror(error));
	return -error;
}

static bool is_in_proc(int dir_fd)
{
	struct statfs fs;

	return !fstatfs(dir_fd, &fs) && fs.f_type == PROC_SUPER_MAGIC;
}

/* Go on to where the link `link_fd`, which is in out->dir_fd, leads. 0 or -errno. */
static int follow_link(struct fsd_output *out, int link_fd)
{
	char target[PATH_MAX] = "", path[FSD_NAME_PATH_SIZE];
	int fd;

	if (readlinkat(link_fd, "", target, sizeof(target) - 1) < 0)
		return -errno;
	fd = fsd_parent_open(target[0] == '/' ? target : fsd_name_path(out->dir_fd, target, path),
			     out->name);
	if (fd < 0)
		return fd;
	close(out->dir_fd);
	out->dir_fd = fd;
	return 0;
}

/* Set dir_fd and name to the end of the chain of links that begins at `path`. A link in /proc stands for an open file, and
 * ends the chain. `st` describes what is there; its mode is 0 when nothing is. 0, or -errno after an error message. */
static int find_place(struct fsd_output *out, const char *path, struct stat *st)
{
	int rv = 0;

	out->dir_fd = fsd_parent_open(path, out->name);
	if (out->dir_fd < 0)
		return cannot_write(out, -out->dir_fd);
	for (int i = 0; !rv && i < LINKS_MAX; i++) {
		const int follow = is_in_proc(out->dir_fd) ? 0 : O_NOFOLLOW;
		AUTO_CLOSE const int fd =
			openat(out->dir_fd, out->name, O_PATH | O_CLOEXEC | follow);

		*st = (struct stat){0};
		if (fd < 0)
			return errno == ENOENT ? 0 : cannot_write(out, errno);
		rv = fstat(fd, st) ? -errno : 0;
		if (!rv && S_ISLNK(st->st_mode) && st->st_uid != 0 && st->st_uid != geteuid()) {
			fsd_complain("%s passes through a symbolic link of user %u, who could "
				     "point it at any file: give the path that it leads to",
				     out->shown, st->st_uid);
			return -EPERM;
		}
		if (!rv && S_ISLNK(st->st_mode))
			rv = follow_link(out, fd);
		if (!rv && !S_ISLNK(st->st_mode))
			return 0;
	}
	return cannot_write(out, rv ? -rv : ELOOP);
}

/* Checks the place of an output file that is open already, as after a shell's redirection: see fsd_destination_check(). */
static int check_open_file(const struct fsd_output *out, const struct fsd_mountinfo *source)
{
	char link[32], path[PATH_MAX] = "", name[NAME_MAX + 1];
	AUTO_CLOSE int dir_fd = -1;

	snprintf(link, sizeof(link), "/proc/self/fd/%d", out->fd);
	if (readlink(link, path, sizeof(path) - 1) > 0)
		dir_fd = fsd_parent_open(path, name);
	if (dir_fd < 0) /* it has no name that this process can see */
		return 0;
	return fsd_destination_check(dir_fd, path, source);
}

static int use_stream(struct fsd_output *out, int fd, const struct fsd_mountinfo *source)
{
	struct stat st;

	out->fd = fd == STDOUT_FILENO ? fcntl(fd, F_DUPFD_CLOEXEC, 0) : fd;
	if (out->fd < 0 || fstat(fd, &st))
		return cannot_write(out, errno);
	if (out->dir_fd >= 0)
		close(out->dir_fd);
	out->dir_fd = -1;
	if (isatty(fd)) {
		fsd_complain("%s is a terminal: name a file, or redirect it into a pipe",
			     out->shown);
		return -EINVAL;
	}
	if (S_ISREG(st.st_mode) && check_open_file(out, source))
		return -EINVAL;
	/* A shell has created it with its umask. A user who has opened it since keeps that descriptor. */
	if (S_ISREG(st.st_mode) && st.st_mode & (S_IRWXG | S_IRWXO) &&
	    fchmod(fd, st.st_mode & S_IRWXU)) {
		fsd_complain(
			"other users cannot be kept out of %s: %s: run 'umask 077' before the redirection",
			out->shown, strerror(errno));
		return -EPERM;
	}
	if (S_ISREG(st.st_mode) && !out->is_stdout && ftruncate(fd, 0))
		return cannot_write(out, errno);
	return 0;
}

static void choose_draft_name(struct fsd_output *out)
{
	snprintf(out->draft, sizeof(out->draft), ".backup-%016" PRIx64 ".part",
		 fsd_identity_random64());
	fsd_remove_on_signal(out->dir_fd, out->draft);
}

static int create_draft(struct fsd_output *out)
{
	out->fd = openat(out->dir_fd, ".", O_WRONLY | O_TMPFILE | O_CLOEXEC, 0600);
	if (out->fd < 0) { /* NFS and most FUSE file systems have no files without a name */
		choose_draft_name(out);
		out->fd = openat(out->dir_fd, out->draft, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
				 0600);
	}
	return out->fd < 0 ? cannot_write(out, errno) : 0;
}

static bool is_stdout(const struct stat *st)
{
	struct stat own;

	return st->st_mode && !fstat(STDOUT_FILENO, &own) && own.st_dev == st->st_dev &&
	       own.st_ino == st->st_ino;
}

int fsd_output_open(struct fsd_output *out, const char *path, const struct fsd_mountinfo *source)
{
	int rv, flags = O_WRONLY | O_NOCTTY | O_CLOEXEC;
	struct stat st = {0};

	*out = (struct fsd_output){.fd = -1, .dir_fd = -1, .shown = path};
	if (!strcmp(path, "-")) {
		out->shown = "standard output";
		out->is_stdout = true;
		return use_stream(out, STDOUT_FILENO, source);
	}
	rv = path[strlen(path) - 1] == '/' ? cannot_write(out, EISDIR) : find_place(out, path, &st);
	if (rv)
		return rv;
	out->is_stdout = is_stdout(&st);
	if (out->is_stdout)
		return use_stream(out, STDOUT_FILENO, source);
	if (is_in_proc(out->dir_fd))
		return use_stream(out, openat(out->dir_fd, out->name, flags), source);
	rv = fsd_destination_check(out->dir_fd, path, source);
	if (rv || !st.st_mode || S_ISREG(st.st_mode))
		return rv ? rv : create_draft(out);
	if (S_ISBLK(st.st_mode))
		flags |= O_EXCL; /* refuses a disk that is mounted */
	return use_stream(out, openat(out->dir_fd, out->name, flags | O_NOFOLLOW), source);
}

bool fsd_output_is_file(const struct fsd_output *out)
{
	return out->dir_fd >= 0;
}

/* ---- the end ------------------------------------------------------------------------------------- */

/* Gives the finished file its name. link(2) replaces nothing, so a file without a name gets a temporary one first. 0 or
 * -errno. */
static int give_name(struct fsd_output *out)
{
	char path[32];

	snprintf(path, sizeof(path), "/proc/self/fd/%d", out->fd);
	if (!out->draft[0]) {
		choose_draft_name(out);
		if (linkat(AT_FDCWD, path, out->dir_fd, out->draft, AT_SYMLINK_FOLLOW))
			return -errno;
	}
	if (renameat(out->dir_fd, out->draft, out->dir_fd, out->name))
		return -errno;
	return fsync(out->dir_fd) ? -errno : 0;
}

int fsd_output_commit(struct fsd_output *out)
{
	const bool is_stream = out->dir_fd < 0;
	int rv = 0;

	/* Pipes, sockets and character devices cannot be synced. */
	if (fsync(out->fd) && !(is_stream && (errno == EINVAL || errno == EROFS)))
		rv = -errno;
	if (!rv && !is_stream)
		rv = give_name(out);
	if (close(out->fd) && !rv) /* a tape reports its last write here */
		rv = -errno;
	out->fd = -1;
	return rv ? cannot_write(out, -rv) : 0;
}

void fsd_output_close(struct fsd_output *out)
{
	if (out->fd >= 0)
		close(out->fd);
	if (out->draft[0])
		unlinkat(out->dir_fd, out->draft, 0);
	fsd_remove_on_signal(-1, NULL);
	if (out->dir_fd >= 0)
		close(out->dir_fd);
}
