/* See abandoned.h. */
#include "local/abandoned.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/naming.h"
#include "db/table.h"
#include "local/inside.h"
#include "local/tree.h"
#include "scope.h"

#define MARKER "running"
#define DIRECTORY "abandoned"
#define NEWEST DIRECTORY "/1"
#define NOTE_BYTES_MAX 4096 /* a larger file holds more than a note about a process */

struct sweep {
	struct wrep *w;
	bool has_rotated;
	char path[WREP_PATH_MAX + 1];
};

/* Makes room for the files of a new crash: removes the oldest directory of abandoned files, and shifts the other two. A
 * failed rename only mixes two crashes in one directory. */
static void rotate(int state_fd)
{
	wrep_remove_tree(state_fd, DIRECTORY "/3");
	(void)renameat(state_fd, DIRECTORY "/2", state_fd, DIRECTORY "/3");
	(void)renameat(state_fd, NEWEST, state_fd, DIRECTORY "/2");
}

/* Makes the directories above `path`. The rename into them reports a failure. */
static void make_parents(int at_fd, char *path)
{
	for (char *slash = strchr(path, '/'); slash; slash = strchr(slash + 1, '/')) {
		*slash = '\0';
		(void)mkdirat(at_fd, path, 0700);
		*slash = '/';
	}
}

/* Could the file block a program's start? A large lock file can, such as git's index.lock. A large *.pid is a document. */
static bool is_abandoned(const struct sweep *s, const struct stat *st)
{
	if (st->st_size > NOTE_BYTES_MAX && fnmatch("*.pid", s->path, 0) == 0)
		return false;
	return S_ISSOCK(st->st_mode) || wrep_name_is_process_file(s->w, s->path);
}

static void move_aside(struct sweep *s, const struct stat *st)
{
	const int state_fd = s->w->config.state_fd;
	char folder[64] = NEWEST, to[sizeof folder + sizeof s->path];

	if (st->st_size > NOTE_BYTES_MAX) {
		(void)snprintf(folder, sizeof folder, DIRECTORY "/kept-%llu",
			       (unsigned long long)st->st_ino);
	} else if (!s->has_rotated) {
		rotate(state_fd);
		s->has_rotated = true;
	}
	(void)snprintf(to, sizeof to, "%s/%s", folder, s->path);
	make_parents(state_fd, to);
	if (renameat(wrep_locals_fd(s->w), s->path, state_fd, to))
		wrep_logf(s->w, 'W',
			  "cannot move aside a local file that a crash has left; remove it unless "
			  "a program uses it name=%s error=\"%s\"",
			  s->path, strerror(errno));
	else
		wrep_logf(s->w, 'I',
			  "a crash has left a local file; it is now in .dqlitefs/%s of the data "
			  "directory name=%s",
			  folder, s->path);
}

/* Moves the sockets and process files of a tree aside. `s->path` holds its directory and a slash, `len` bytes. */
static void sweep_directory(struct sweep *s, size_t len)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(wrep_locals_fd(s->w), len ? s->path : ".");
	const struct dirent *entry;
	struct stat st;

	while (dir && (entry = readdir(dir))) {
		const size_t end = len + strlen(entry->d_name);

		if (end >= WREP_PATH_MAX || !strcmp(entry->d_name, ".") ||
		    !strcmp(entry->d_name, "..") ||
		    fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) < 0)
			continue;
		memcpy(s->path + len, entry->d_name, end - len + 1);
		if (S_ISDIR(st.st_mode)) {
			memcpy(s->path + end, "/", 2);
			sweep_directory(s, end + 1);
		} else if (is_abandoned(s, &st)) {
			move_aside(s, &st);
		}
	}
}

void wrep_abandoned_move_aside(struct wrep *w)
{
	struct sweep s = {.w = w};
	/* A node must start on a full disk too. It then misses its next crash. */
	AUTO_CLOSE const int fd =
		openat(w->config.state_fd, MARKER, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	if (fd < 0 && errno == EEXIST)
		sweep_directory(&s, 0);
}

static bool is_open(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->opens > 0;
}

static bool has_open_file(struct wrep_locals *l)
{
	const struct wrep_local *one;
	LOCK_SCOPE(l->lock);

	LIST_FOREACH(one, &l->others, link)
		if (one->opens)
			return true;
	return false;
}

void wrep_abandoned_note_stop(struct wrep *w)
{
	bool is_clean = !wrep_phase_has_failed(w) && !has_open_file(w->locals);
	struct wrep_db *db;

	WREP_EACH_DB(db, w)
		is_clean = is_clean && !is_open(db);
	if (is_clean)
		(void)unlinkat(w->config.state_fd, MARKER, 0);
}
