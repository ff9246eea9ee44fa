/* The open files of uses.h. A container sees a file under another path, so its device and inode decide: this lists the files of all
 * processes, and then looks up each entry of the tree. */
#include <fcntl.h>
#include <fts.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include "array.h"
#include "base/open_files.h"
#include "mount/mountinfo.h"
#include "scope.h"
#include "setup/base/say.h"
#include "setup/survey/uses.h"

#define CACHED \
	(AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT) /* no file system is asked, so none can hang */

struct file {
	dev_t device;
	ino_t inode;
	pid_t pid;
	enum fsd_use_kind kind;
};

struct files {
	struct file *all;
	size_t count, room;
	pid_t pid; /* whose files are being added */
};

static void add(struct files *files, struct file file)
{
	if (rlog_array_reserve(&files->all, &files->room, files->count + 1, sizeof(*files->all)))
		abort(); /* as fsd_setup_text() */
	files->all[files->count++] = file;
}

/* Adds a shared mapping. On Btrfs its device is not the one of stat(2), so its link is better. But the root of a user namespace
 * may not follow that. */
static void add_mapping(struct files *files, const struct fsd_open_file *f)
{
	struct file file = {makedev(f->major, f->device), f->inode, files->pid,
			    f->rights[1] == 'w' ? FSD_USE_WRITING : FSD_USE_READING};
	struct statx st;

	if (!statx(f->dir_fd, f->link, CACHED, STATX_TYPE | STATX_INO, &st)) {
		if (!S_ISREG(st.stx_mode))
			return;
		file.device = makedev(st.stx_dev_major, st.stx_dev_minor);
		file.inode = st.stx_ino;
	}
	add(files, file);
}

/* Adds an open file to `files`, if it is a directory, a regular file or a shared mapping. */
static void add_file(const struct fsd_open_file *f, void *arg)
{
	struct files *files = arg;
	enum fsd_use_kind kind = f->is_writable ? FSD_USE_WRITING : FSD_USE_READING;

	if (f->is_directory)
		kind = strcmp(f->link, "cwd") ? FSD_USE_OPEN_DIRECTORY : FSD_USE_WORKING_DIRECTORY;
	if (f->is_directory || f->is_regular)
		add(files, (struct file){makedev(f->major, f->device), f->inode, files->pid, kind});
	else if (f->rights && f->link)
		add_mapping(files, f);
}

static int add_process(const struct fsd_process *process, void *files)
{
	((struct files *)files)->pid = process->pid;
	return fsd_process_files(process->pid, FSD_DESCRIPTORS | FSD_MAPPINGS, add_file, files);
}

static int by_inode(const void *left, const void *right)
{
	const struct file *a = left, *b = right;

	return (a->inode > b->inode) - (a->inode < b->inode);
}

static void visit_entry(const struct files *files, const FTSENT *entry, fsd_use_visitor *visit,
			void *arg)
{
	const struct file key = {.inode = entry->fts_statp->st_ino};
	const struct file *f = bsearch(&key, files->all, files->count, sizeof(key), by_inode);

	while (f && f > files->all && f[-1].inode == key.inode)
		f--;
	for (; f && f < files->all + files->count && f->inode == key.inode; f++)
		if (f->device == entry->fts_statp->st_dev)
			visit(&(struct fsd_use){f->kind, f->pid, entry->fts_path}, arg);
}

static int visit_tree(struct files *files, const char *directory, fsd_use_visitor *visit, void *arg)
{
	char *roots[] = {fsd_setup_text("%s", directory), NULL};
	FTS *tree = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, NULL);

	if (!tree)
		return -errno;
	qsort(files->all, files->count, sizeof(*files->all), by_inode);
	for (const FTSENT *entry; (entry = fts_read(tree));)
		if (entry->fts_info != FTS_D && entry->fts_info != FTS_NS)
			visit_entry(files, entry, visit, arg);
	fts_close(tree);
	return 0;
}

bool fsd_uses_of_files(const char *directory, fsd_use_visitor *visit, void *arg)
{
	struct fsd_mountinfo mount;
	struct files files = {0};
	const bool is_mounted =
		!fsd_mountinfo_at(directory, &mount) && !strcmp(mount.fstype, FSD_FSTYPE);
	int rv = fsd_process_visit_all(add_process, &files);

	if (!rv && !is_mounted && files.count)
		rv = visit_tree(&files, directory, visit, arg);
	for (size_t i = 0; is_mounted && i < files.count; i++)
		if (files.all[i].device == makedev(0, mount.device))
			visit(&(struct fsd_use){files.all[i].kind, files.all[i].pid, directory},
			      arg);
	free(files.all);
	return !rv || fsd_setup_fail("cannot find out which programs use %s: %s", directory,
				     strerror(-rv));
}
