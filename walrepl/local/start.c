/* Makes and frees the table of local files. A start finds the orphaned side files by their notes (note.c). */
#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "db/naming.h"
#include "local/inside.h"
#include "local/tree.h"
#include "locals.h"
#include "scope.h"
#include "sqlite/names.h"
#include "unnamed.h"

/* May an orphaned side file have this name: a side file's, or the one that rsync gives its copy of one? */
static bool is_orphan_name(const struct wrep *w, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	if (wrep_path_is_below(name, WREP_SPARE_NAME))
		return true;
	return (wrep_names_split(name, &kind, base) && kind != WREP_DB) ||
	       wrep_names_kind(w->config.match, name, &kind, NULL);
}

/* Does a later note have this name too? A crash during a rename can leave two, and the later is of the replacing file. */
static bool is_superseded(struct wrep_locals *l, const char *name, const char *own_note)
	REQUIRES(l->lock)
{
	const struct wrep_local *other = wrep_local_entry(l, name);
	char note[NOTE_NAME_SIZE];
	struct stat mine, its;

	if (!other)
		return false;
	wrep_local_note_name(other, "", note);
	if (fstatat(l->w->config.state_fd, own_note, &mine, 0) < 0 ||
	    fstatat(l->w->config.state_fd, note, &its, 0) < 0)
		return false;
	return its.st_mtim.tv_sec != mine.st_mtim.tv_sec
		       ? its.st_mtim.tv_sec > mine.st_mtim.tv_sec
		       : its.st_mtim.tv_nsec > mine.st_mtim.tv_nsec;
}

/* Does the content of orphan `number` exist? 0 or -errno. */
static int find_content(const struct wrep_locals *l, uint64_t number)
{
	char name[NOTE_NAME_SIZE];
	struct stat st;

	(void)snprintf(name, sizeof name, ORPHAN_PREFIX "%" PRIu64, number);
	return fstatat(l->w->config.state_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0 ? -errno : 0;
}

/* Adds the orphaned side file that `note` describes, unless the note makes no sense or has outlived the file. 0 or -errno. */
static int load_orphan(struct wrep_locals *l, const char *note, uint64_t number) REQUIRES(l->lock)
{
	char text[NOTE_BYTES];
	struct wrep_local *one;
	const char *rest;
	uint64_t index;
	int rc = wrep_local_read_note(l->w->config.state_fd, note, text);

	if (!rc)
		rc = find_content(l, number);
	if (rc)
		return rc == -ENOENT ? 0 : rc;
	rest = wrep_local_parse_number(text, NOTE_WORD, &index);
	/* The name may begin with a space. */
	if (!rest || *rest != ' ' || !is_orphan_name(l->w, rest + 1) ||
	    is_superseded(l, rest + 1, note))
		return 0;
	one = wrep_local_add_numbered(l, rest + 1, number);
	if (!one)
		return -ENOMEM;
	one->orphan.index = index;
	return 0;
}

/* Is `name` the content or the note of an orphaned side file in the table? */
static bool is_loaded(struct wrep_locals *l, const char *name) REQUIRES(l->lock)
{
	char note[NOTE_NAME_SIZE];
	struct wrep_local *one;

	LIST_FOREACH(one, &l->held, link) {
		wrep_local_note_name(one, "", note);
		if (strcmp(name, one->orphan.backing) == 0 || strcmp(name, note) == 0)
			return true;
	}
	return false;
}

static int load_orphans(struct wrep_locals *l)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(l->w->config.state_fd, ".");
	const struct dirent *entry;
	uint64_t number;
	int rc = dir ? 0 : -errno;
	LOCK_SCOPE(l->lock);

	while (dir && !rc && (entry = readdir(dir))) {
		const char *suffix = wrep_local_parse_number(entry->d_name, ORPHAN_PREFIX, &number);

		if (suffix && strcmp(suffix, NOTE_SUFFIX) == 0)
			rc = load_orphan(l, entry->d_name, number);
	}
	if (!dir || rc)
		return rc;
	rewinddir(dir);
	while ((entry = readdir(dir)))
		if (wrep_local_parse_number(entry->d_name, ORPHAN_PREFIX, &number) &&
		    !is_loaded(l, entry->d_name))
			unlinkat(l->w->config.state_fd, entry->d_name, 0);
	return 0;
}

static void remove_unnamed(const struct wrep_locals *l)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(l->fd, ".");
	const struct dirent *entry;

	while (dir && (entry = readdir(dir)))
		if (wrep_path_is_unnamed(entry->d_name))
			unlinkat(l->fd, entry->d_name, 0);
}

static void report_orphans(struct wrep_locals *l)
{
	const struct wrep_local *one;
	LOCK_SCOPE(l->lock);

	LIST_FOREACH(one, &l->held, link)
		wrep_logf(l->w, 'W',
			  "a removed database has left a side file on this node: move the file "
			  "aside, or remove it name=%s",
			  one->path);
}

static void warn(void *w, const char *line)
{
	wrep_logf(w, 'W', "%s", line);
}

static bool stays_local(void *w, const char *path)
{
	return wrep_name_is_for_local(w, path);
}

/* The previous release can leave copied side files at the current format level too, where no migration runs. A former --local can
 * leave databases that look replicated. */
static int save_copied(struct wrep *w)
{
	const struct wrep_migration m = {.data_fd = w->config.data_fd,
					 .state_fd = w->config.state_fd,
					 .only_side_files = !w->config.replicates_files,
					 .stays_local = stays_local,
					 .report = warn,
					 .arg = w};
	char errmsg[RLOG_ERRMSG_SIZE];
	const int rc = wrep_locals_migrate(&m, errmsg);

	if (rc)
		wrep_logf(w, 'E', "%s", errmsg);
	return rc;
}

/* Returns a descriptor of the directory, which it creates if necessary, or -1 with errno. */
static int open_directory(int state_fd)
{
	if (mkdirat(state_fd, LOCAL_TREE, 0700) < 0 && errno != EEXIST)
		return -1;
	return openat(state_fd, LOCAL_TREE, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
}

bool wrep_locals_keep_directory(struct wrep *w)
{
	AUTO_CLOSE int fd = -1;
	struct stat st;

	if (fstat(w->locals->fd, &st) < 0 || st.st_nlink)
		return false;
	fd = open_directory(w->config.state_fd);
	if (fd >= 0 && fsync(w->config.state_fd) == 0)
		dup3(fd, w->locals->fd, O_CLOEXEC);
	return true;
}

static int prepare(struct wrep_locals *l)
{
	const int rc = save_copied(l->w);

	if (rc)
		return rc;
	l->fd = open_directory(l->w->config.state_fd);
	if (l->fd < 0)
		return -errno;
	if (!l->w->config.is_successor) /* else they are still open */
		remove_unnamed(l);
	wrep_local_set_aside(l);
	return load_orphans(l);
}

int wrep_locals_open(struct wrep *w)
{
	struct wrep_locals *l = calloc(1, sizeof *l);
	int rc;

	assert(!w->locals);
	if (!l)
		return -ENOMEM;
	l->w = w;
	l->fd = -1;
	pthread_mutex_init(&l->lock, NULL);
	w->locals = l;
	rc = prepare(l);
	if (rc)
		wrep_locals_close(w);
	else
		report_orphans(l);
	return rc;
}

void wrep_locals_close(struct wrep *w)
{
	struct wrep_locals *l = w->locals;

	if (!l)
		return;
	wrep_locals_remove_super_journals(w);
	pthread_mutex_lock(&l->lock);
	while (!LIST_EMPTY(&l->held))
		wrep_local_unlist(
			l, LIST_FIRST(&l->held)); // NOLINT(clang-analyzer-*): it leaves the list
	wrep_map_clear(&l->linked);
	HASH_CLEAR(hh,
		   l->by_path); /* the files that somebody still refers to go with the process */
	pthread_mutex_unlock(&l->lock);
	if (l->fd >= 0)
		close(l->fd);
	pthread_mutex_destroy(&l->lock);
	free(l);
	w->locals = NULL;
}
