/* Files that were made as local ones, and that no option keeps local any more: --local has changed, or an earlier release kept
 * their names local. Each node may have such a file under the same name, and only one of them can be replicated.
 *
 *   1. Before any entry is applied, a start moves them to aside-K/PATH in the state directory, with a new K. From then on no entry
 *      can hide or remove them, and no program writes to them in the belief that they are replicated.
 *   2. Once the mount serves, each gets a second name as an unnamed file (unnamed.h), which is renamed to PATH unless that exists.
 *      The file in aside-K/ is removed only after that.
 *
 * Step 2 is tried once: later, the file could undo a removal. What is left stays, and each start logs its directory.
 *
 * Empty files stay in the mount, where their next use replicates them (undecided.h). So do databases and side files, whose absence
 * would let an application start without its rows. migrate.c reports those.
 */
#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/naming.h"
#include "local/inside.h"
#include "local/walk.h"
#include "locals.h"
#include "scope.h"
#include "sqlite/names.h"
#include "unnamed.h"

#define PREFIX "aside-"
#define PID_FILE_BYTES_MAX 4096
#define REMAINDER                                                                                  \
	"files that were local to this node are set aside, and not in the mount: copy those that " \
	"you need into the mount on a node that writes, and then remove " WREP_STATE_DIR           \
	"/%s from the data directory"

/* ---- step 1 --------------------------------------------------------------------------------------- */

/* Logs the directories of earlier starts, and returns the highest K. */
static uint64_t report_earlier(struct wrep *w)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(w->config.state_fd, ".");
	const struct dirent *entry;
	uint64_t number, highest = 0;

	while (dir && (entry = readdir(dir))) {
		const char *rest = wrep_local_parse_number(entry->d_name, PREFIX, &number);

		if (!rest || *rest || !unlinkat(dirfd(dir), entry->d_name, AT_REMOVEDIR))
			continue;
		wrep_logf(w, 'W', REMAINDER, entry->d_name);
		highest = number > highest ? number : highest;
	}
	return highest;
}

struct removal {
	struct wrep_locals *l;
	uint64_t number; /* K */
};

static bool has_to_leave(struct wrep *w, int dir_fd, const char *path, const struct stat *st)
{
	if (wrep_name_is_for_local(w, path) || wrep_names_is_side(path) ||
	    wrep_path_is_unnamed(path))
		return false;
	return S_ISLNK(st->st_mode) ||
	       (S_ISREG(st->st_mode) && st->st_size && !wrep_local_is_database(dir_fd, path));
}

static void move_file(void *removal, int dir_fd, const char *path, const struct stat *st)
{
	const struct removal *r = removal;
	const char *name = wrep_local_last_part(path);
	struct wrep_locals *l = r->l;

	if (!has_to_leave(l->w, dir_fd, path, st))
		return;
	(void)snprintf(l->aside, sizeof l->aside, PREFIX "%" PRIu64, r->number);
	AUTO_CLOSE const int to_fd =
		wrep_local_enter_parent(l->w->config.state_fd, l->aside, path, true);

	if (to_fd < 0 || !wrep_label_copy(dir_fd, to_fd) ||
	    renameat2(dir_fd, name, to_fd, name, RENAME_NOREPLACE) < 0 || fsync(to_fd) < 0)
		wrep_logf(l->w, 'W',
			  "cannot set aside a file that is on this node only; the next start tries "
			  "again name=%s error=\"%s\"",
			  path, strerror(to_fd < 0 ? -to_fd : errno));
}

void wrep_local_set_aside(struct wrep_locals *l)
{
	struct removal r = {l, report_earlier(l->w) + 1};

	/* wrep_locals_migrate() has reported what cannot be listed. */
	if (l->w->config.replicates_files)
		(void)wrep_local_walk(l->fd, ".", move_file, &r);
}

/* ---- step 2 --------------------------------------------------------------------------------------- */

struct replication {
	struct wrep *w;
	int mount_fd;
	int error; /* which every further file would meet, perhaps after a long wait */
};

/* Gives the file `path` of `dir_fd` that path in the mount too. 0 or -errno. */
static int publish(const struct replication *r, int dir_fd, const char *path)
{
	const char *name = wrep_local_last_part(path);
	AUTO_CLOSE const int to_fd = wrep_local_enter_parent(r->mount_fd, ".", path, false);
	char unnamed[WREP_UNNAMED_SIZE];
	int rc = to_fd < 0 ? to_fd : wrep_unnamed_choose(unnamed);

	if (rc)
		return rc;
	if (!wrep_label_fits(r->w, dir_fd, path)) /* another directory has that path now */
		return -ENOENT;
	if (linkat(dir_fd, name, r->w->locals->fd, unnamed, 0) < 0)
		return -errno;
	/* An unnamed regular file lasts only while it is open, and the daemon may repeat the rename. A symbolic link lasts. */
	AUTO_CLOSE const int fd = openat(r->mount_fd, unnamed, WREP_LOCAL_READ);

	if ((fd >= 0 || errno == ELOOP) &&
	    renameat2(r->mount_fd, unnamed, to_fd, name, RENAME_NOREPLACE) == 0)
		return 0;
	rc = -errno;
	(void)unlinkat(r->mount_fd, unnamed, 0); /* or else the next start removes it */
	return rc;
}

static bool concerns_one_file(int rc)
{
	return rc == -EEXIST || rc == -ENOENT || rc == -ENOTDIR || rc == -EISDIR || rc == -EFBIG ||
	       rc == -EPERM || rc == -ESTALE;
}

/* May it be the lock of a program that a crash has ended? On all nodes it would keep that program down. A large *.pid is a
 * document. */
static bool is_stale_lock(const struct wrep_locals *l, const char *name, const struct stat *st)
{
	return l->has_crashed &&
	       (!fnmatch("*.lock", name, 0) || !fnmatch("*.lck", name, 0) ||
		!fnmatch(".~lock.*", name, 0) ||
		(!fnmatch("*.pid", name, 0) && st->st_size <= PID_FILE_BYTES_MAX));
}

static void replicate_file(void *replication, int dir_fd, const char *path, const struct stat *st)
{
	struct replication *r = replication;
	const char *name = wrep_local_last_part(path);

	if (S_ISDIR(st->st_mode)) {
		(void)unlinkat(dir_fd, name, AT_REMOVEDIR); /* if it is empty */
		return;
	}
	if (is_stale_lock(r->w->locals, name, st))
		return;
	const int rc = r->error ? r->error : publish(r, dir_fd, path);

	if (!rc) {
		(void)unlinkat(dir_fd, name, 0); /* a copy that stays is reported */
		wrep_logf(r->w, 'I', "replicated a file that was local name=%s", path);
		return;
	}
	if (!concerns_one_file(rc))
		r->error = rc;
	wrep_logf(r->w, 'W',
		  "cannot replicate a file that was local name=%s saved=" WREP_STATE_DIR
		  "/%s/%s error=\"%s\"",
		  path, r->w->locals->aside, path, strerror(-rc));
}

void wrep_locals_replicate(struct wrep *w, int mount_fd,
			   void (*report)(void *arg, const char *line), void *arg)
{
	struct replication r = {w, mount_fd, mount_fd < 0 ? mount_fd : 0};
	const char *aside = w->locals->aside;
	char line[sizeof REMAINDER + NOTE_NAME_SIZE];

	if (!*aside)
		return;
	/* A file that cannot be listed keeps the directory. */
	(void)wrep_local_walk(w->config.state_fd, aside, replicate_file, &r);
	if (!unlinkat(w->config.state_fd, aside, AT_REMOVEDIR) || errno == ENOENT)
		return;
	(void)snprintf(line, sizeof line, REMAINDER, aside);
	report(arg, line);
}
