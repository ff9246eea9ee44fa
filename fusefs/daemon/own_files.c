/* See own_files.h. A file counts as lost until a later check finds it, so a repair that fails is simply repeated. */
#include "daemon/own_files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/log.h"
#include "base/split.h"
#include "base/task.h"
#include "daemon/daemon.h"
#include "daemon/last_mount.h"
#include "durable.h"
#include "locals.h"
#include "log_check.h"
#include "rename_notes.h"
#include "scope.h"
#include "whole.h"

#define CHECK_MS 5000
#define REPAIR_MS 500 /* between checks, while a file is lost */
#define STOP_MS 10000
#define COPY_BYTES_MAX (1U << 20)
#define TOP_NEW FSD_TOP_DIR ".new"
#define OWN(name) FSD_STATE_DIR "/" name

static struct fsd_task task;
static _Atomic(const char *) lost;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* held throughout a check */
static struct fsd_server *server GUARDED_BY(lock);	 /* NULL: the task is off */
static int server_fd GUARDED_BY(lock);
static fsd_listen_fn *listen_again GUARDED_BY(lock);

/* The small files that dqlitefs only ever replaces, as the last check has read them. */
static struct copy {
	const char *path;
	char *bytes; /* NULL: the file has never been there */
	ssize_t len;
	int error; /* of the last attempt to create it again */
} copies[] GUARDED_BY(lock) = {
	{.path = OWN(FSD_NODE_FILE)},	   {.path = OWN(FSD_LAST_MOUNT_FILE)},
	{.path = OWN(FSD_RECOVERED_FILE)}, {.path = OWN("origin")},
	{.path = OWN("archives")},	   {.path = OWN("mounts")},
	{.path = OWN(FSD_SECRET_FILE)},	   {.path = OWN(FSD_MODE_FILE)},
};

/* Each keep_ function returns whether its file was lost, and then tries to create it again. */

static bool keep_copy(const struct fsd *fs, struct copy *c)
{
	AUTO_CLOSE const int fd = openat(fs->data_fd, c->path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	char *bytes = NULL;
	const ssize_t len = fd < 0 ? -errno : rlog_stream_read_all(fd, COPY_BYTES_MAX, &bytes);

	if (c->bytes && (len == -ENOENT || (len == 0 && c->len > 0))) {
		const int rv = rlog_replace_file(fs->data_fd, OWN("lost.new"), c->path, c->bytes,
						 (size_t)c->len);

		if (rv && rv != c->error)
			fsd_log('W', "a lost file cannot be stored again yet name=%s error=\"%s\"",
				c->path, strerror(-rv));
		c->error = rv;
		free(bytes);
		return true;
	}
	if (len >= 0) {
		free(c->bytes);
		c->bytes = bytes;
		c->len = len;
	}
	/* A failed attempt may have left a name that a power cut takes back. */
	if (c->error)
		c->error = rlog_sync_parent(fs->data_fd, c->path);
	return c->error != 0;
}

/* Does `path` no longer lead to the open file `fd`, whose attributes `held` gets? */
static bool has_lost_name(const struct fsd *fs, const char *path, int fd, struct stat *held)
{
	struct stat named;

	if (fstat(fd, held))
		return false;
	if (fstatat(fs->data_fd, path, &named, AT_SYMLINK_NOFOLLOW))
		return errno == ENOENT;
	return named.st_ino != held->st_ino;
}

/* Closes `fd`, unless it is an error, and gives its file the number `kept_fd`, which other threads may be using. */
static void move_descriptor(int fd, int kept_fd)
{
	if (fd < 0)
		return;
	dup3(fd, kept_fd, O_CLOEXEC);
	close(fd);
}

static bool keep_lock(const struct fsd *fs)
{
	const struct fsd_daemon *d = fs->daemon;
	struct stat held = {.st_size = 1};
	pid_t owner;

	if (has_lost_name(fs, OWN(FSD_LOCK_FILE), d->lock_fd, &held))
		move_descriptor(fsd_identity_lock(d->state_fd, true, &owner), d->lock_fd);
	else if (held.st_size)
		return false;
	fsd_identity_sign_lock(d->lock_fd);
	return true;
}

int fsd_own_files_make_top(const struct fsd *fs, const struct stat *like)
{
	const int state_fd = fs->daemon->state_fd;
	AUTO_CLOSE int fd = -1;

	if (mkdirat(state_fd, TOP_NEW, 0700) && errno != EEXIST)
		return -errno;
	fd = openat(state_fd, TOP_NEW, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	/* chown() takes bits from the mode */
	if (fd < 0 || fchown(fd, like->st_uid, like->st_gid) || fchmod(fd, like->st_mode & 07777) ||
	    fsync(fd) || renameat(state_fd, TOP_NEW, state_fd, FSD_TOP_DIR) || fsync(state_fd))
		return -errno;
	return TAKE_FD(fd);
}

static bool keep_top(const struct fsd *fs)
{
	struct stat held;

	if (!has_lost_name(fs, OWN(FSD_TOP_DIR), fs->top_fd, &held))
		return false;
	move_descriptor(fsd_own_files_make_top(fs, &held), fs->top_fd);
	return true;
}

static bool keep_socket(const struct fsd *fs) REQUIRES(lock)
{
	char errmsg[FSD_ERRMSG_SIZE];

	if (!faccessat(fs->data_fd, OWN(FSD_CONTROL_SOCKET), F_OK, 0) || errno != ENOENT)
		return false;
	move_descriptor(listen_again(fs->daemon->state_fd, errmsg), server_fd);
	fsd_server_wake(server);
	return true;
}

/* Has the Raft log's directory been renamed? The log is whole there, so the operator only has to move it back. */
static bool is_log_moved(const struct fsd *fs)
{
	struct stat held;

	/* The dot follows a symbolic link. */
	if (!has_lost_name(fs, OWN(FSD_LOG_DIR) "/.", rlog_directory_fd(wrep_log(fs->wrep)), &held))
		return false;
	if (!lost)
		fsd_log('W', "the directory of the Raft log was renamed: move it back to %s/%s",
			fs->data_path, OWN(FSD_LOG_DIR));
	return true;
}

/* Keeps all files, and returns the path of one that was lost, or NULL. `*result` gets that of rlog_check_files(). */
static const char *keep_all(struct fsd *fs, int *result) REQUIRES(lock)
{
	const char *found;
	struct stat held;

	/* An operator who removes the whole directory means to end this node. */
	if (has_lost_name(fs, FSD_STATE_DIR, fs->daemon->state_fd, &held))
		return FSD_STATE_DIR;
	fsd_log_keep();
	found = wrep_rename_notes_keep(fs->wrep);
	if (keep_lock(fs))
		found = OWN(FSD_LOCK_FILE);
	if (keep_top(fs))
		found = OWN(FSD_TOP_DIR);
	if (wrep_locals_keep_directory(fs->wrep))
		found = OWN("local");
	if (keep_socket(fs))
		found = OWN(FSD_CONTROL_SOCKET);
	for (size_t i = 0; i < sizeof(copies) / sizeof(*copies); i++)
		if (keep_copy(fs, &copies[i]))
			found = copies[i].path;
	*result = rlog_check_files(wrep_log(fs->wrep));
	return *result > 0 || is_log_moved(fs) ? OWN(FSD_LOG_DIR) : found;
}

/* Keeps all files, and updates `lost`. Returns 0, or -errno if it cannot tell whether all are there. */
static int check(struct fsd *fs) REQUIRES(lock)
{
	int rv = server ? 0 : -EAGAIN;
	const char *found = server ? keep_all(fs, &rv) : NULL;

	if (!found && rv < 0)
		return rv;
	if (found && found != lost)
		fsd_log('W',
			"a file of this node was removed or emptied name=%s: keep cleaners and virus "
			"scanners out of %s",
			found, fs->data_path);
	else if (!found && lost)
		fsd_log('I', "this node has all its files again in " FSD_STATE_DIR
			     ": run 'dqlitefs verify' to check the replicated files");
	lost = found;
	return 0;
}

static int check_regularly(void *fs)
{
	LOCK_SCOPE(lock);

	check(fs);
	return lost ? REPAIR_MS : CHECK_MS;
}

json_t *fsd_own_files_perform(struct fsd *fs)
{
	LOCK_SCOPE(lock);
	const int rv = check(fs);

	if (lost)
		fsd_task_schedule(&task, REPAIR_MS);
	return json_pack("{s:s*, s:s*}", "lost", fsd_own_files_lost(), "fails",
			 rv ? strerror(-rv) : NULL);
}

const char *fsd_own_files_lost(void)
{
	return lost;
}

void fsd_own_files_start(struct fsd *fs, struct fsd_server *control, int control_fd,
			 fsd_listen_fn *listen_fn)
{
	LOCK_SCOPE(lock);

	server = control;
	listen_again = listen_fn;
	server_fd = control_fd;
	fsd_task_start(&task, FSD_ON_WORKER, check_regularly, fs, 0);
}

void fsd_own_files_stop(struct fsd *fs)
{
	const uint64_t until_ms = rlog_clock_ms() + STOP_MS;

	fsd_task_stop(&task);
	LOCK_SCOPE(lock);

	while (!check(fs) && lost && strcmp(lost, FSD_STATE_DIR) != 0 && rlog_clock_ms() < until_ms)
		usleep(REPAIR_MS * 1000);
	if (lost)
		fsd_log('E', "a lost file is not repaired, so the next start may fail name=%s",
			fsd_own_files_lost());
	server = NULL;
}
