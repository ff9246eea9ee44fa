/* Walks /proc once, and sorts each process that has a file of the device into the lists of users.h. */
#include "mount/users.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>
#include "base/marks.h"
#include "base/open_files.h"
#include "base/process.h"
#include "base/text.h"
#include "mount/clone.h"
#include "mount/guard.h"

#define NAMED_MAX 5
#define ANCESTORS_MAX 64

struct search {
	unsigned device;
	uint64_t inode; /* the only file that counts, or 0 */
	struct fsd_users *users;
};

/* What one process has of the file system. */
struct use {
	const struct search *search;
	bool has_any, has_file, is_daemon;
};

static void note_file(const struct fsd_open_file *file, void *arg)
{
	struct use *use = arg;

	if (file->device != use->search->device)
		return;
	use->is_daemon |= file->inode == FSD_BY_NUMBER_ID;
	if (use->search->inode && file->inode != use->search->inode)
		return;
	use->has_any = true;
	use->has_file |= !file->is_directory && !file->is_path;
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

/* Is the process a `dqlitefs run`? */
static bool is_run(pid_t pid)
{
	char text[PATH_MAX];

	fsd_process_name(pid, text, sizeof(text));
	if (strcmp(text, "dqlitefs") != 0)
		return false;
	const size_t len = fsd_process_read(pid, "cmdline", text, sizeof(text));

	return strlen(text) < len && !strcmp(text + strlen(text) + 1, "run");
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
	if (++list->count <= NAMED_MAX)
		FSD_APPEND(list->names, "%s%s (pid %d%s)", list->names[0] ? ", " : "",
			   process->name, process->pid, is_contained ? ", in a container" : "");
}

static void finish(struct fsd_user_list *list)
{
	if (list->count > NAMED_MAX)
		FSD_APPEND(list->names, " and %u more", list->count - NAMED_MAX);
}

static int sort_process(const struct fsd_process *process, void *arg)
{
	struct search *s = arg;
	struct use use = {.search = s};
	bool is_contained = false;
	struct statx root;

	fsd_process_descriptors(process, note_file, &use);
	if (use.is_daemon || !strcmp(process->name, FSD_GUARD_NAME))
		return 0;
	if (!use.has_file)
		fsd_process_mappings(process, note_file, &use);
	if (look_at(process->fd, "root", &root)) {
		use.has_any |= !s->inode && !root.stx_dev_major && root.stx_dev_minor == s->device;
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

static void find(unsigned device, uint64_t inode, struct fsd_users *out)
{
	struct search s = {.device = device, .inode = inode, .users = out};

	*out = (struct fsd_users){0};
	fsd_process_visit_all(sort_process, &s);
	finish(&out->supervised);
	finish(&out->others);
	finish(&out->with_files);
}

void fsd_users_find(unsigned device, struct fsd_users *out)
{
	find(device, 0, out);
}

void fsd_users_of_file(const struct stat *file, struct fsd_users *out)
{
	find(minor(file->st_dev), file->st_ino, out);
}

/* Sets `*device` if the file is the directory that a daemon keeps open in its mount, which no mount table may list. */
static void note_device(const struct fsd_open_file *file, void *device)
{
	static const char wanted[] = "/" FSD_BY_NUMBER_NAME;
	char text[sizeof(wanted)] = "";

	if (!file->major && file->inode == FSD_BY_NUMBER_ID &&
	    readlinkat(file->dir_fd, file->link, text, sizeof(text) - 1) > 0 &&
	    !strcmp(text, wanted))
		*(unsigned *)device = file->device;
}

bool fsd_users_explain_daemon(pid_t daemon, char *out, size_t size)
{
	struct fsd_users users = {0};
	unsigned device = 0;

	fsd_process_files(daemon, FSD_DESCRIPTORS, note_device, &device);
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
