/* Walks /proc once, and sorts each process that has a file of the device into the lists of users.h. */
#include "mount/users.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "mount/clone.h"
#include "mount/guard.h"
#include "node/marks.h"
#include "node/open_files.h"
#include "node/process.h"
#include "scope.h"

#define NAMED_MAX 5
#define ANCESTORS_MAX 64

struct search {
	unsigned device;
	struct fsd_users *users;
};

/* What one process has of the file system. */
struct use {
	unsigned device;
	bool has_any, has_file, is_daemon;
};

static void note_file(const struct fsd_open_file *file, void *arg)
{
	struct use *use = arg;

	if (file->device != use->device)
		return;
	use->has_any = true;
	use->has_file |= !file->is_directory && !file->is_path;
	use->is_daemon |= file->inode == FSD_BY_NUMBER_ID;
}

static bool look_at(int dir_fd, const char *name, struct statx *out)
{
	return !statx(dir_fd, name, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, STATX_INO, out);
}

static bool is_our_root(const struct statx *root)
{
	struct statx own;

	return !look_at(AT_FDCWD, "/", &own) ||
	       (own.stx_ino == root->stx_ino && own.stx_dev_major == root->stx_dev_major &&
		own.stx_dev_minor == root->stx_dev_minor);
}

static bool is_run(pid_t pid)
{
	char text[PATH_MAX] = "";
	AUTO_CLOSE int fd = -1;

	fsd_process_name(pid, text, sizeof(text));
	if (strcmp(text, "dqlitefs") != 0)
		return false;
	snprintf(text, sizeof(text), "/proc/%d/cmdline", pid);
	fd = open(text, O_RDONLY | O_CLOEXEC);
	memset(text, 0, sizeof(text));
	return fd >= 0 && read(fd, text, sizeof(text) - 2) > 0 &&
	       !strcmp(text + strlen(text) + 1, "run");
}

static bool is_supervised(const struct fsd_process *process)
{
	pid_t pid = process->parent;

	if (fsd_mark_owner(process->pid))
		return true;
	for (int i = 0; pid && i < ANCESTORS_MAX; i++, pid = fsd_process_parent(pid))
		if (is_run(pid) || fsd_mark_owner(pid))
			return true;
	return false;
}

static void add(struct fsd_user_list *list, const struct fsd_process *process, bool is_contained)
{
	const size_t len = strlen(list->names);

	if (++list->count <= NAMED_MAX)
		snprintf(list->names + len, sizeof(list->names) - len, "%s%s (pid %d%s)",
			 len ? ", " : "", process->name, process->pid,
			 is_contained ? ", in a container" : "");
}

static void finish(struct fsd_user_list *list)
{
	const size_t len = strlen(list->names);

	if (list->count > NAMED_MAX)
		snprintf(list->names + len, sizeof(list->names) - len, " and %u more",
			 list->count - NAMED_MAX);
}

static int sort_process(const struct fsd_process *process, void *arg)
{
	struct search *s = arg;
	struct use use = {.device = s->device};
	bool is_contained = false;
	struct statx root;

	fsd_process_descriptors(process, note_file, &use);
	if (use.is_daemon || !strcmp(process->name, FSD_GUARD_NAME))
		return 0;
	if (!use.has_file)
		fsd_process_mappings(process, note_file, &use);
	if (look_at(process->fd, "root", &root)) {
		use.has_any |= !root.stx_dev_major && root.stx_dev_minor == s->device;
		is_contained = !is_our_root(&root);
	}
	if (!use.has_any)
		return 0;
	if (use.has_file)
		add(&s->users->with_files, process, is_contained);
	if (is_supervised(process)) {
		add(&s->users->supervised, process, is_contained);
	} else {
		add(&s->users->others, process, is_contained);
		s->users->has_container |= is_contained;
	}
	return 0;
}

void fsd_users_find(unsigned device, struct fsd_users *out)
{
	struct search s = {.device = device, .users = out};

	*out = (struct fsd_users){0};
	fsd_process_visit_all(sort_process, &s);
	finish(&out->supervised);
	finish(&out->others);
	finish(&out->with_files);
}

/* The device of the daemon's mount; 0: unknown. No mount table may list it, but the daemon keeps a directory there open. */
static unsigned device_of(pid_t daemon)
{
	static const char wanted[] = "/" FSD_BY_NUMBER_NAME;
	AUTO_CLOSEDIR DIR *fds = NULL;
	const struct dirent *entry;
	struct statx about;
	char text[32];

	snprintf(text, sizeof(text), "/proc/%d/fd", daemon);
	fds = opendir(text);
	while (fds && (entry = readdir(fds))) {
		const ssize_t len = readlinkat(dirfd(fds), entry->d_name, text, sizeof(text));

		if (len >= (ssize_t)strlen(wanted) && !strncmp(text, wanted, strlen(wanted)) &&
		    look_at(dirfd(fds), entry->d_name, &about) && !about.stx_dev_major &&
		    about.stx_ino == FSD_BY_NUMBER_ID)
			return about.stx_dev_minor;
	}
	return 0;
}

bool fsd_users_explain_daemon(pid_t daemon, char *out, size_t size)
{
	const unsigned device = device_of(daemon);
	struct fsd_users users = {0};

	if (device)
		fsd_users_find(device, &users);
	if (users.with_files.count)
		snprintf(out, size,
			 "this node still runs (pid %d), because files of its previous mount are "
			 "open: stop %s, and the node ends by itself",
			 daemon, users.with_files.names);
	else
		snprintf(out, size,
			 "this node still runs (pid %d): stop the programs and containers that use "
			 "its mount, or send that process SIGTERM, and wait until it has ended",
			 daemon);
	return users.with_files.count;
}
