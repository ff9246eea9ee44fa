/* Every step goes through the descriptor of a directory, so a rename above it changes nothing, and no symbolic link that takes
 * a directory's place leads elsewhere.
 */
#include "cli/walk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>
#include "cli/cli.h"
#include "raftlog.h"

#define PATIENCE_MS 30000
#define AGAIN_US 1000
#define DIRECTORY (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

/* ---- one name ------------------------------------------------------------------------------------ */

bool fsd_has_vanished(int error)
{
	return error == ENOENT || error == ENOTDIR || error == ELOOP || error == ESTALE;
}

bool fsd_name_leads_to(int dir_fd, const char *name, const struct stat *st)
{
	struct statx now;

	return !statx(dir_fd, name, AT_SYMLINK_NOFOLLOW | AT_STATX_FORCE_SYNC,
		      STATX_INO | STATX_NLINK, &now) &&
	       now.stx_nlink && now.stx_ino == st->st_ino &&
	       makedev(now.stx_dev_major, now.stx_dev_minor) == st->st_dev;
}

/* In a directory that another node has removed, every lookup fails with ESTALE. */
static bool is_removed(int dir_fd)
{
	const int fd = openat(dir_fd, ".", DIRECTORY);

	if (fd < 0)
		return fsd_has_vanished(errno);
	close(fd);
	return false;
}

int fsd_name_use(int dir_fd, const char *name, int (*use)(void *ctx, const struct stat *st),
		 void *ctx)
{
	const uint64_t until_ms = rlog_clock_ms() + PATIENCE_MS;

	do {
		struct stat st;
		int rv = fstatat(dir_fd, name, &st, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT) ? -errno
											   : 0;

		if (rv == -ENOENT)
			return 0;
		if (!rv)
			rv = use(ctx, &st);
		if (!fsd_has_vanished(-rv))
			return rv;
		if (is_removed(dir_fd))
			return 0;
		usleep(AGAIN_US);
	} while (rlog_clock_ms() < until_ms);
	return -ESTALE;
}

int fsd_name_open_file(int dir_fd, const char *name, struct stat *st)
{
	const int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	const int error = fd < 0 || fstat(fd, st) ? errno : S_ISREG(st->st_mode) ? 0 : ESTALE;

	if (!error)
		return fd;
	if (fd >= 0)
		close(fd);
	return fsd_has_vanished(error) ? -ESTALE : -error;
}

/* ---- a tree -------------------------------------------------------------------------------------- */

struct listing {
	int fd; /* -1: no directory is open */
	struct dirent **entries;
	int count;
};

struct walker {
	const struct fsd_walk *walk;
	dev_t device;
	bool has_failed;
	char path[PATH_MAX];
};

/* The visit of one name. */
struct step {
	struct walker *walker;
	struct fsd_walk_entry entry;
	struct listing listing;
	bool is_visited;
};

static int is_entry(const struct dirent *entry)
{
	return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

static int by_name(const struct dirent **a, const struct dirent **b)
{
	return strcmp((*a)->d_name, (*b)->d_name);
}

static void listing_close(struct listing *l)
{
	for (int i = 0; i < l->count; i++)
		free(l->entries[i]);
	free((void *)l->entries);
	if (l->fd >= 0)
		close(l->fd);
	*l = (struct listing){.fd = -1};
}

/* `st` gets the directory's attributes. 0 or -errno. */
static int listing_open(struct listing *l, int dir_fd, const char *name, struct stat *st)
{
	int rv;

	*l = (struct listing){.fd = openat(dir_fd, name, DIRECTORY)};
	if (l->fd >= 0 && !fstat(l->fd, st)) {
		l->count = scandirat(l->fd, ".", &l->entries, is_entry, by_name);
		if (l->count >= 0)
			return 0;
	}
	rv = -errno;
	listing_close(l);
	return rv;
}

static int use_entry(void *ctx, const struct stat *st)
{
	struct step *s = ctx;
	const struct fsd_walk *walk = s->walker->walk;
	int rv = 0;

	s->entry.st = *st;
	if (S_ISDIR(st->st_mode) && st->st_dev == s->walker->device)
		rv = listing_open(&s->listing, s->entry.dir_fd, s->entry.name, &s->entry.st);
	s->is_visited = !rv;
	return rv ? rv : walk->visit(walk->ctx, &s->entry);
}

static void fail(struct walker *w, const char *verb, int error)
{
	fsd_complain("cannot %s %s%s%s: %s", verb, w->walk->root, w->path[0] ? "/" : "", w->path,
		     strerror(error));
	w->has_failed = true;
}

/* w->path is that of the directory, before and after. Returns 0 or FSD_WALK_STOP. */
static int walk_listing(struct walker *w, const struct listing *l) // NOLINT(misc-no-recursion)
{
	const size_t length = strlen(w->path), room = sizeof(w->path) - length;
	int rv = 0;

	for (int i = 0; i < l->count && rv != FSD_WALK_STOP; i++) {
		const struct dirent *d = l->entries[i];
		struct step s = {.walker = w,
				 .entry = {.dir_fd = l->fd, .name = d->d_name, .path = w->path},
				 .listing.fd = -1};

		if (snprintf(w->path + length, room, "%s%s", length ? "/" : "", d->d_name) >=
		    (int)room)
			rv = -ENAMETOOLONG;
		else if (w->walk->is_brief && d->d_type != DT_DIR && d->d_type != DT_UNKNOWN)
			rv = use_entry(&s, &(struct stat){.st_mode = DTTOIF(d->d_type),
							  .st_ino = d->d_ino});
		else
			rv = fsd_name_use(l->fd, d->d_name, use_entry, &s);
		if (rv < 0)
			fail(w, s.is_visited ? "read" : "list", -rv);
		else if (!rv && s.listing.fd >= 0 && s.entry.st.st_dev == w->device)
			rv = walk_listing(w, &s.listing);
		listing_close(&s.listing);
		w->path[length] = '\0';
	}
	return rv == FSD_WALK_STOP ? rv : 0;
}

int fsd_walk(const struct fsd_walk *walk, int root_fd)
{
	struct walker w = {.walk = walk};
	struct listing top;
	struct stat st = {0};
	int rv = listing_open(&top, root_fd, ".", &st);

	w.device = st.st_dev;
	if (rv)
		fail(&w, "list", -rv);
	else
		rv = walk_listing(&w, &top);
	listing_close(&top);
	return w.has_failed ? -EIO : rv;
}
