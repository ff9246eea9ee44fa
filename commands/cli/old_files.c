/* See old_files.h. */
#include "cli/old_files.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>
#include "backup/tree/acl.h"
#include "backup/tree/sink.h"
#include "backup/tree/walk.h"
#include "base/open_files.h"
#include "base/process.h"
#include "base/strv.h"
#include "base/text.h"
#include "cli/old_copy.h"
#include "mount/mountinfo.h"
#include "setup/data/directory.h"
#include "setup/survey/uses.h"

#define USERS_SHOWN 5

/* The programs that use a directory. */
struct users {
	pid_t daemon, waiting; /* as /proc has them; the second has forked the first, or is it */
	pid_t shown[USERS_SHOWN];
	unsigned count;
	char text[FSD_ERRMSG_SIZE / 2];
};

static struct users no_users(bool is_forked)
{
	char text[16] = "";
	const pid_t own = readlink("/proc/self", text, sizeof(text) - 1) > 0
				  ? (pid_t)strtol(text, NULL, 10)
				  : getpid();

	return (struct users){.daemon = own, .waiting = is_forked ? fsd_process_parent(own) : own};
}

static void note_use(const struct fsd_use *use, void *users)
{
	static const char *const verbs[] = {[FSD_USE_OPEN_DIRECTORY] = "reads",
					    [FSD_USE_READING] = "reads",
					    [FSD_USE_WORKING_DIRECTORY] = "works in",
					    [FSD_USE_BIND] = "has a bind mount at",
					    [FSD_USE_WRITING] = "writes"};
	struct users *u = users;
	char name[FSD_PROCESS_NAME_SIZE];

	/* The daemon's guard has inherited its working directory. */
	if (!verbs[use->kind] || u->count == USERS_SHOWN || use->pid == u->daemon ||
	    use->pid == u->waiting || fsd_process_parent(use->pid) == u->daemon)
		return;
	for (unsigned i = 0; i < u->count; i++)
		if (u->shown[i] == use->pid)
			return;
	fsd_process_name(use->pid, name, sizeof(name));
	FSD_APPEND(u->text, "%s", u->count ? "; " : "");
	if (use->pid)
		FSD_APPEND(u->text, "%s (pid %d) %s %s", name, use->pid, verbs[use->kind],
			   use->path);
	else
		FSD_APPEND(u->text, "this machine %s %s", verbs[use->kind], use->path);
	u->shown[u->count++] = use->pid;
}

static int is_any_xattr(void *unused, const char *name, const void *value, size_t size)
{
	return 1;
}

/* Every change of a file or its attributes sets its ctime. */
static int add_file(void *files, struct fsd_entry *e)
{
	const int64_t facts[] = {(int64_t)e->st.st_ino, e->st.st_size, e->st.st_ctim.tv_sec,
				 e->st.st_ctim.tv_nsec};
	struct fsd_bare_files *f = files;

	f->state = XXH3_64bits_withSeed(facts, sizeof(facts),
					XXH3_64bits_withSeed(e->path, strlen(e->path), f->state));
	f->has_xattrs |= fsd_entry_each_xattr(e, is_any_xattr, NULL) > 0;
	return 0;
}

/* The import reports what cannot be read. */
static void ignore_failure(void *ctx, const char *path, int error)
{
}

static struct fsd_bare_files survey(int fd)
{
	struct fsd_bare_files files = {0};

	fsd_walk(&(struct fsd_walk){add_file, .fail = ignore_failure, .ctx = &files}, fd);
	return files;
}

static int check_unused(const char *mountpoint, bool is_forked, char errmsg[FSD_ERRMSG_SIZE])
{
	struct users users = no_users(is_forked);
	struct fsd_mountinfo mount;

	/* Each copy of the mount namespace would count as a bind of a file system's top. */
	if (!fsd_uses_of_files(mountpoint, note_use, &users) ||
	    (fsd_mountinfo_at(mountpoint, &mount) &&
	     !fsd_uses_of_binds(mountpoint, true, note_use, &users)))
		return fsd_fail(errmsg, -EIO, "%s is not mounted: remove the cause above",
				mountpoint);
	if (users.count)
		return fsd_fail(errmsg, -EBUSY,
				"%s is in use: %s; stop those "
				"programs, or in a shell type 'cd /', and mount again",
				mountpoint, users.text);
	return 0;
}

static int attributes(int fd, struct stat *st)
{
	const struct fsd_entry top = {.dir_fd = fd, .name = "."};
	const int rv = fstat(fd, st) ? -errno : fsd_acl_narrow(&top, st);

	return rv < 0 ? rv : 0;
}

static int move_aside(const char *mountpoint, int fd, bool is_imported, char line[FSD_ERRMSG_SIZE])
{
	struct users users = no_users(false);
	char beside[FSD_ASIDE_SIZE];
	const int rv = fsd_old_copy_move(mountpoint, fd, is_imported, beside, line);

	if (!beside[0] || !fsd_uses_of_files(beside, note_use, &users) || !users.count)
		return rv;
	fsd_text_append(line, FSD_ERRMSG_SIZE, "; restart the programs that still use them: %s",
			users.text);
	return -EBUSY;
}

struct clearing {
	int dir_fd;
	const char *const *kept;
};

static int remove_unless_kept(void *clearing, const char *name)
{
	const struct clearing *c = clearing;

	return fsd_strv_contains(c->kept, name) ? 0 : fsd_tree_remove(c->dir_fd, name);
}

static int clear(int dir_fd, const char *const *kept)
{
	const int rv = fsd_each_name(dir_fd, remove_unless_kept, &(struct clearing){dir_fd, kept});

	return !rv && fsync(dir_fd) ? -errno : rv;
}

const struct fsd_bare_calls fsd_old_files_calls = {.is_of_system = fsd_directory_is_of_system,
						   .check_unused = check_unused,
						   .survey = survey,
						   .attributes = attributes,
						   .move_aside = move_aside,
						   .clear = clear};
