/* Every step goes through the descriptor of a directory, so a rename above it changes nothing, and no symbolic link that takes
 * a directory's place leads elsewhere.
 */
#include "backup/tree/walk.h"

#include <assert.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include "array.h"
#include "client/cli.h"
#include "copies.h"
#include "scope.h"

#define PATIENCE_MS 30000
#define DEEP 256 /* directories, of which each holds a descriptor or two */
#define AGAIN_US 1000
#define PIECE_BYTES (1u << 20)
#define SQLITE_HEADER "SQLite format 3"

/* ---- names --------------------------------------------------------------------------------------- */

const char *fsd_name_path(int dir_fd, const char *name, char out[FSD_NAME_PATH_SIZE])
{
	assert(dir_fd >= 0 && name[0] != '/');
	snprintf(out, FSD_NAME_PATH_SIZE, "/proc/self/fd/%d/%s", dir_fd, name);
	return out;
}

bool fsd_has_vanished(int error)
{
	return error == ENOENT || error == ENOTDIR || error == ELOOP || error == ESTALE;
}

int fsd_name_stat(int dir_fd, const char *name, struct stat *st)
{
	const int flags = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT;
	struct statx found;

	if (!fstatat(dir_fd, name, st, flags))
		return 0;
	if (errno != EBADMSG)
		return -errno;
	if (statx(dir_fd, name, flags | AT_STATX_DONT_SYNC, STATX_BASIC_STATS, &found))
		return -errno;
	if (!S_ISREG(found.stx_mode))
		return -EBADMSG;
	*st = (struct stat){.st_mode = S_IFREG,
			    .st_dev = makedev(found.stx_dev_major, found.stx_dev_minor),
			    .st_ino = found.stx_ino,
			    .st_nlink = found.stx_nlink,
			    .st_size = (off_t)found.stx_size};
	return 0;
}

bool fsd_name_leads_to(int dir_fd, const char *name, const struct stat *st)
{
	struct statx now;

	return !statx(dir_fd, name, AT_SYMLINK_NOFOLLOW | AT_STATX_FORCE_SYNC,
		      STATX_INO | STATX_NLINK, &now) &&
	       now.stx_nlink && now.stx_ino == st->st_ino &&
	       makedev(now.stx_dev_major, now.stx_dev_minor) == st->st_dev;
}

int fsd_name_open_file(int dir_fd, const char *name, struct stat *st)
{
	AUTO_CLOSE int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);

	if (fd < 0 || fstat(fd, st))
		return fsd_has_vanished(errno) ? -ESTALE : -errno;
	return S_ISREG(st->st_mode) ? TAKE_FD(fd) : -ESTALE;
}

void fsd_raise_descriptor_limit(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit))
		return;
	limit.rlim_cur = limit.rlim_max;
	setrlimit(RLIMIT_NOFILE, &limit);
}

bool fsd_bytes_are_database(const void *bytes, ssize_t len)
{
	return len >= (ssize_t)sizeof(SQLITE_HEADER) &&
	       !memcmp(bytes, SQLITE_HEADER, sizeof(SQLITE_HEADER));
}

bool fsd_file_is_database(int fd)
{
	char head[sizeof(SQLITE_HEADER)];

	return fsd_bytes_are_database(head, pread(fd, head, sizeof(head), 0));
}

bool fsd_file_is_torn(int dir_fd, const char *name)
{
	struct stat st = {0};
	char head[512];
	AUTO_CLOSE const int fd = fsd_name_open_file(dir_fd, name, &st);
	const ssize_t len = fd < 0 ? 0 : pread(fd, head, sizeof(head), 0);

	return fsd_bytes_are_database(head, len) &&
	       !wrep_is_whole_database(head, (size_t)len, (uint64_t)st.st_size);
}

const char *const fsd_side_suffixes[FSD_SIDES] = {"-journal", "-wal", "-shm"};

bool fsd_is_side_of(const char *path, const char *database)
{
	const size_t len = strlen(database);

	for (int i = 0; i < FSD_SIDES && !strncmp(path, database, len); i++)
		if (!strcmp(path + len, fsd_side_suffixes[i]))
			return true;
	return false;
}

/* ---- listings ------------------------------------------------------------------------------------ */

struct listing {
	int fd; /* -1: no directory is open */
	struct dirent64 **entries;
	size_t room;
	int count;
};

static int is_entry(const struct dirent64 *entry)
{
	return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

static int by_name(const void *a, const void *b)
{
	return strcmp((*(struct dirent64 *const *)a)->d_name,
		      (*(struct dirent64 *const *)b)->d_name);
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

static bool listing_add(struct listing *l, const struct dirent64 *d)
{
	if (rlog_array_reserve(&l->entries, &l->room, (size_t)l->count + 1, sizeof(void *)))
		return false;
	l->entries[l->count] = malloc(d->d_reclen);
	return l->entries[l->count] && memcpy(l->entries[l->count++], d, d->d_reclen);
}

/* Reads the names of a directory; `st` gets its attributes. 0 or -errno. Close the listing in both cases. */
static __attribute__((noinline)) int listing_open(struct listing *l, int dir_fd, const char *name,
						  struct stat *st)
{
	char buffer[32 << 10] __attribute__((aligned(8))); /* not in the frames of the recursion */
	ssize_t len;

	*l = (struct listing){.fd = openat(dir_fd, name, FSD_OPEN_DIRECTORY)};
	if (l->fd < 0 || fstat(l->fd, st))
		return -errno;
	/* scandirat() would open it again, which costs three requests in a mount. */
	while ((len = getdents64(l->fd, buffer, sizeof(buffer))) > 0)
		for (char *at = buffer; at < buffer + len; at += ((struct dirent64 *)at)->d_reclen)
			if (is_entry((struct dirent64 *)at) &&
			    !listing_add(l, (struct dirent64 *)at))
				return -ENOMEM;
	if (len < 0 && errno != ENOENT) /* a removed directory is empty */
		return -errno;
	if (l->count)
		qsort((void *)l->entries, (size_t)l->count, sizeof(void *), by_name);
	return 0;
}

int fsd_each_name(int dir_fd, int (*each)(void *ctx, const char *name), void *ctx)
{
	struct listing l;
	struct stat st;
	int rv = listing_open(&l, dir_fd, ".", &st);

	for (int i = 0; i < l.count && !rv; i++)
		rv = each(ctx, l.entries[i]->d_name);
	listing_close(&l);
	return rv;
}

/* ---- entries ------------------------------------------------------------------------------------- */

ssize_t fsd_entry_read_fd(struct fsd_entry *e, const void **bytes)
{
	static char piece[PIECE_BYTES];
	const ssize_t got = read(e->fd, piece, sizeof(piece));

	*bytes = piece;
	return got < 0 ? -errno : got;
}

int fsd_entry_open(struct fsd_entry *e)
{
	static char target[PATH_MAX];

	if (e->name && S_ISLNK(e->st.st_mode)) {
		const ssize_t len = readlinkat(e->dir_fd, e->name, target, sizeof(target) - 1);

		if (len < 0)
			return errno == EINVAL || fsd_has_vanished(errno) ? -ESTALE : -errno;
		target[len] = '\0';
		e->target = target;
	} else if (e->name && S_ISREG(e->st.st_mode)) {
		assert(e->fd < 0); /* the walk closes only one descriptor */
		e->fd = fsd_name_open_file(e->dir_fd, e->name, &e->st);
		if (e->fd < 0)
			return e->fd;
		e->read = fsd_entry_read_fd;
	}
	return 0;
}

int fsd_entry_each_xattr(const struct fsd_entry *e, fsd_xattr_fn *each, void *ctx)
{
	char path[FSD_NAME_PATH_SIZE], names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
	ssize_t len, size;
	int rv = 0;

	if (e->each_xattr)
		return e->each_xattr(e, each, ctx);
	if (!e->name || S_ISLNK(e->st.st_mode))
		return 0;
	fsd_name_path(e->dir_fd, e->name, path);
	/* The kernel allocates as much as the caller offers, so the size comes first. */
	len = e->read == fsd_entry_read_fd ? flistxattr(e->fd, NULL, 0) : llistxattr(path, NULL, 0);
	if (len > 0)
		len = llistxattr(path, names, sizeof(names));
	if (len < 0)
		return errno == EOPNOTSUPP ? 0 : -errno;
	for (const char *name = names; name < names + len && !rv; name += strlen(name) + 1) {
		if (strncmp(name, "user.", 5) != 0)
			continue;
		size = lgetxattr(path, name, value, sizeof(value));
		if (size >= 0)
			rv = each(ctx, name, value, (size_t)size);
		else if (errno != ENODATA) /* else it was removed meanwhile */
			rv = -errno;
	}
	return rv;
}

/* ---- a tree -------------------------------------------------------------------------------------- */

struct walker {
	const struct fsd_walk *walk;
	dev_t device;
	bool has_failed;
	char path[PATH_MAX];
};

/* The visit of one name. */
struct step {
	struct fsd_entry entry;
	struct listing listing; /* of a directory */
	bool is_visited;
};

/* Calls the walk's visit once for the entry, as s->entry.st describes it. A directory is listed first, so the visit sees the
 * one that is entered. */
static int visit_once(const struct walker *w, struct step *s)
{
	struct fsd_entry *e = &s->entry;
	int rv = 0;

	listing_close(&s->listing);
	if (S_ISDIR(e->st.st_mode) && e->st.st_dev == w->device)
		rv = listing_open(&s->listing, e->dir_fd, e->name, &e->st);
	s->is_visited = !rv;
	if (!rv)
		rv = w->walk->visit(w->walk->ctx, e);
	assert(rv <= FSD_WALK_STOP);
	if (e->fd >= 0)
		close(e->fd);
	e->fd = -1;
	e->read = NULL;
	e->target = NULL;
	return rv;
}

/* Has the directory been removed? If another node has done that, every lookup in it fails with ESTALE. */
static bool is_removed(int dir_fd)
{
	AUTO_CLOSE const int fd = openat(dir_fd, ".", FSD_OPEN_DIRECTORY);

	return fd < 0 && fsd_has_vanished(errno);
}

/* Visits a name, and again if it has changed meanwhile (walk.h). Returns the result of the last visit, FSD_WALK_SKIP if the
 * name is gone, or -errno. */
static int visit_name(const struct walker *w, struct step *s)
{
	const uint64_t until_ms = rlog_clock_ms() + PATIENCE_MS;
	struct fsd_entry *e = &s->entry;

	do {
		int rv = fsd_name_stat(e->dir_fd, e->name, &e->st);

		if (rv == -ENOENT)
			return FSD_WALK_SKIP;
		if (!rv)
			rv = visit_once(w, s);
		if (!fsd_has_vanished(-rv))
			return rv;
		if (is_removed(e->dir_fd))
			return FSD_WALK_SKIP;
		usleep(AGAIN_US);
	} while (rlog_clock_ms() < until_ms);
	return -ESTALE;
}

/* Like visit_name(), and again after each repair of a damaged file. */
static int visit_repaired(const struct walker *w, struct step *s)
{
	int rv = visit_name(w, s);

	for (int i = 0; i < FSD_REPAIRS_MAX && rv == -EBADMSG && w->walk->damaged; i++) {
		rv = w->walk->damaged(w->walk->ctx, &s->entry);
		if (rv)
			break;
		rv = visit_name(w, s);
	}
	return rv;
}

static void fail(struct walker *w, const char *verb, int error)
{
	if (w->walk->fail)
		w->walk->fail(w->walk->ctx, w->path, error);
	else
		fsd_complain("cannot %s %s%s%s: %s", verb, w->walk->root, w->path[0] ? "/" : "",
			     w->path, strerror(error));
	w->has_failed = true;
}

/* w->path is that of the directory, before and after. Returns 0 or FSD_WALK_STOP. */
// NOLINTNEXTLINE(misc-no-recursion): PATH_MAX limits the depth
static int walk_listing(struct walker *w, const struct listing *l, unsigned depth)
{
	const size_t length = strlen(w->path), room = sizeof(w->path) - length;
	int rv = 0;

	assert(!depth == !length && depth <= length);
	if (depth == DEEP)
		fsd_raise_descriptor_limit();
	for (int i = 0; i < l->count && rv != FSD_WALK_STOP; i++) {
		const struct dirent64 *d = l->entries[i];
		struct step s = {.entry = {.path = w->path,
					   .st = {.st_mode = DTTOIF(d->d_type), .st_ino = d->d_ino},
					   .dir_fd = l->fd,
					   .name = d->d_name,
					   .depth = depth,
					   .fd = -1},
				 .listing.fd = -1};

		if (snprintf(w->path + length, room, "%s%s", length ? "/" : "", d->d_name) >=
		    (int)room) {
			w->path[length] = '\0';
			rv = -ENAMETOOLONG;
		} else if (w->walk->is_brief && d->d_type != DT_DIR && d->d_type != DT_UNKNOWN) {
			rv = visit_once(w, &s);
		} else {
			rv = visit_repaired(w, &s);
		}
		if (rv < 0) {
			fail(w, s.is_visited ? "read" : "list", -rv);
		} else if (!rv && s.listing.fd >= 0 && s.entry.st.st_dev == w->device) {
			rv = walk_listing(w, &s.listing, depth + 1);
			if (w->walk->leave)
				w->walk->leave(w->walk->ctx, &s.entry);
		}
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

	assert(walk->fail || walk->root); /* no failure is silent by accident */
	w.device = st.st_dev;
	if (rv)
		fail(&w, "list", -rv);
	else
		rv = walk_listing(&w, &top, 0);
	listing_close(&top);
	return w.has_failed ? -EIO : rv;
}
