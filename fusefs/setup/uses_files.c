/* The open files of uses.h. A container sees a file under another path, so its device and inode decide: this lists the files of all
 * processes, and then looks up each entry of the tree. */
#include <fcntl.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include "mount/mountinfo.h"
#include "node/open_files.h"
#include "scope.h"
#include "setup/say.h"
#include "setup/uses.h"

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
};

static void add(struct files *files, struct file file)
{
	if (files->count == files->room) {
		files->room = 2 * files->room + 64;
		files->all = reallocarray(files->all, files->room, sizeof(file));
		if (!files->all)
			abort(); /* as fsd_setup_text() */
	}
	files->all[files->count++] = file;
}

/* Adds the target of a link in the process's directory. Returns false if it cannot be followed. */
static bool add_target(struct files *files, const struct fsd_process *process, const char *link,
		       enum fsd_use_kind kind)
{
	struct statx st;

	if (statx(process->fd, link, CACHED, STATX_TYPE | STATX_INO, &st))
		return false;
	if (S_ISDIR(st.stx_mode) && kind == FSD_USE_READING)
		kind = FSD_USE_OPEN_DIRECTORY;
	if (S_ISDIR(st.stx_mode) || S_ISREG(st.stx_mode))
		add(files, (struct file){makedev(st.stx_dev_major, st.stx_dev_minor), st.stx_ino,
					 process->pid, kind});
	return true;
}

/* Adds the files that the process has open. The mode of a link in /proc/PID/fd is that of the descriptor. */
static void add_descriptors(struct files *files, const struct fsd_process *process)
{
	AUTO_CLOSEDIR DIR *dir = NULL;
	char path[NAME_MAX + 8];
	struct stat link;

	snprintf(path, sizeof(path), "/proc/%d/fd", process->pid);
	dir = opendir(path);
	for (const struct dirent *entry; dir && (entry = readdir(dir));) {
		snprintf(path, sizeof(path), "fd/%s", entry->d_name);
		if (!fstatat(process->fd, path, &link, AT_SYMLINK_NOFOLLOW) &&
		    S_ISLNK(link.st_mode))
			add_target(files, process, path,
				   link.st_mode & S_IWUSR ? FSD_USE_WRITING : FSD_USE_READING);
	}
}

/* `line` is "FROM-TO rwxs OFFSET MAJOR:MINOR INODE PATH". On Btrfs that device is not the one of stat(2), so the mapping's link is
 * better. But the root of a user namespace may not follow it. */
static void add_mapping(struct files *files, const struct fsd_process *process, char *line)
{
	char *range = strsep(&line, " "), *mode = strsep(&line, " "), link[64];
	struct file file = {.pid = process->pid};
	unsigned long long from;
	unsigned major;

	if (!strsep(&line, " ") || !line || mode[3] != 's')
		return;
	file.kind = mode[1] == 'w' ? FSD_USE_WRITING : FSD_USE_READING;
	from = strtoull(range, &range, 16);
	snprintf(link, sizeof(link), "map_files/%llx-%llx", from, strtoull(range + 1, NULL, 16));
	if (add_target(files, process, link, file.kind))
		return;
	major = (unsigned)strtoul(line, &line, 16);
	file.device = makedev(major, (unsigned)strtoul(line + 1, &line, 16));
	file.inode = strtoull(line, NULL, 10);
	add(files, file);
}

static void add_shared_mappings(struct files *files, const struct fsd_process *process)
{
	AUTO_FREE char *line = NULL;
	size_t room = 0;
	char path[32];
	FILE *maps;

	snprintf(path, sizeof(path), "/proc/%d/maps", process->pid);
	maps = fopen(path, "re");
	if (!maps)
		return;
	while (getline(&line, &room, maps) > 0)
		add_mapping(files, process, line);
	fclose(maps);
}

static int add_process(const struct fsd_process *process, void *arg)
{
	add_target(arg, process, "cwd", FSD_USE_WORKING_DIRECTORY);
	add_descriptors(arg, process);
	add_shared_mappings(arg, process);
	return 0;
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
	const bool is_mounted = !fsd_mountinfo_at(directory, &mount);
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
