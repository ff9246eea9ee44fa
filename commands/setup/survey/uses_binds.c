/* The binds of uses.h. A line of /proc/PID/mountinfo names the file system and the path in it that a mount shows.
 * Those two are the same in every namespace, so they are compared with the directory's. */
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include "base/open_files.h"
#include "base/paths.h"
#include "mount/mountinfo.h"
#include "scope.h"
#include "setup/base/say.h"
#include "setup/survey/uses.h"
#include "whole.h"

struct table {
	char *text;
	struct fsd_mount_line *all;
	size_t count;
};

struct search {
	struct table own;
	const struct fsd_mount_line *home; /* of `own`; it has the directory */
	const char *place;		   /* the directory's path in its file system */
	bool stays;
	fsd_use_visitor *visit;
	void *arg;
};

/* Reads a mountinfo file. The table of a process that has ended is empty. */
static struct table read_table(int dir_fd, const char *path)
{
	AUTO_CLOSE const int fd = openat(dir_fd, path, O_RDONLY | O_CLOEXEC);
	struct table table = {0};
	size_t lines = 1;

	if (fd < 0 || rlog_stream_read_all(fd, SIZE_MAX, &table.text) < 0)
		return (struct table){0};
	for (const char *at = table.text; *at; at++)
		lines += *at == '\n';
	table.all = calloc(lines, sizeof(*table.all));
	if (!table.all)
		abort(); /* as fsd_setup_text() */
	for (char *rest = table.text; rest;)
		table.count += fsd_mountinfo_split(strsep(&rest, "\n"), &table.all[table.count]);
	return table;
}

static void free_table(struct table *table)
{
	free(table->text);
	free(table->all);
}

/* Where `path`, which lies in the mount, is in the file system. */
static const char *place_of(const struct fsd_mount_line *m, const char *path)
{
	const char *rest = path + (m->point[1] ? strlen(m->point) : 0);

	return fsd_setup_text("%s%s", m->root[1] || !rest[0] ? m->root : "", rest);
}

/* The mount that has `path`: of those with the longest mount point, the topmost. */
static const struct fsd_mount_line *mount_of(const struct table *table, const char *path)
{
	const struct fsd_mount_line *found = NULL;

	for (size_t i = 0; i < table->count; i++) {
		const struct fsd_mount_line *m = &table->all[i];

		if (fsd_path_within(path, m->point) &&
		    (!found || strlen(m->point) >= strlen(found->point)))
			found = m;
	}
	return found;
}

/* Is the bind itself mounted in the directory, as by ReadWritePaths=? Then it leaves the path together with the directory. */
static bool moves_along(const struct search *s, const struct table *table,
			const struct fsd_mount_line *m)
{
	for (const struct fsd_mount_line *above = table->all; above < table->all + table->count;
	     above++)
		if (!strcmp(above->id, m->parent))
			return !strcmp(above->device, m->device) &&
			       fsd_path_within(m->point, above->point) &&
			       fsd_path_within(place_of(above, m->point), s->place);
	return false;
}

/* Is it the copy that a service's sandbox has of one of our mounts? That goes when ours does. */
static bool is_copy(const struct search *s, const struct fsd_mount_line *m)
{
	const struct fsd_mount_line *own = mount_of(&s->own, m->point);

	return m->receives && own && !strcmp(own->point, m->point) &&
	       !strcmp(own->device, m->device) && !strcmp(own->root, m->root);
}

static void judge(const struct search *s, const struct table *table, const struct fsd_mount_line *m,
		  pid_t pid)
{
	const bool is_above = fsd_path_within(s->place, m->root);
	const bool gets_mount = is_above && s->home->is_shared && m->receives;
	const bool is_writable = !strncmp(m->options, "rw", 2);
	struct fsd_use use = {is_writable ? FSD_USE_BIND : FSD_USE_READ_ONLY_BIND, pid, m->point};

	if (m == s->home || strcmp(m->device, s->home->device) != 0 || (pid && is_copy(s, m)))
		return;
	if (fsd_path_within(m->root, s->place)) {
		if (!(s->stays && gets_mount) && !moves_along(s, table, m))
			s->visit(&use, s->arg);
	} else if (is_above && !gets_mount && pid) {
		use.kind = FSD_USE_PARENT;
		s->visit(&use, s->arg);
	}
}

static int search_process(const struct fsd_process *process, void *arg)
{
	struct stat own, other;
	struct table table;

	if (stat("/proc/self/ns/mnt", &own) || fstatat(process->fd, "ns/mnt", &other, 0) ||
	    own.st_ino == other.st_ino)
		return 0;
	table = read_table(process->fd, "mountinfo");
	for (size_t i = 0; i < table.count; i++)
		judge(arg, &table, &table.all[i], process->pid);
	free_table(&table);
	return 0;
}

bool fsd_uses_of_binds(const char *directory, bool stays, fsd_use_visitor *visit, void *arg)
{
	struct search s = {.own = read_table(AT_FDCWD, "/proc/self/mountinfo"),
			   .stays = stays,
			   .visit = visit,
			   .arg = arg};
	int rv = -ENOENT;

	s.home = mount_of(&s.own, directory);
	if (s.home) {
		s.place = place_of(s.home, directory);
		for (size_t i = 0; i < s.own.count; i++)
			judge(&s, &s.own, &s.own.all[i], 0);
		rv = fsd_process_visit_all(search_process, &s);
	}
	free_table(&s.own);
	return !rv ||
	       fsd_setup_fail("cannot find the binds of %s in /proc: %s", directory, strerror(-rv));
}
