/* See safe_path.h. The path is resolved one name at a time, as the kernel would. */
#include "client/safe_path.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include "client/cli.h"
#include "scope.h"

#define LINKS_MAX 40 /* as in the kernel */
#define STEP (O_PATH | O_CLOEXEC)

struct resolution {
	int fd; /* the directory that has been reached */
	char rest[PATH_MAX];
	unsigned links;
	uid_t user;		 /* who controls a link on the way; 0: only root */
	bool has_several_users;	 /* who control one */
	char link[NAME_MAX + 1]; /* the name of the first such link */
};

/* Moves on to `fd`, the result of an open(). 0 or -errno. */
static int advance(struct resolution *r, int fd)
{
	if (fd < 0)
		return -errno;
	if (r->fd >= 0)
		close(r->fd);
	r->fd = fd;
	return 0;
}

static void note_controller(struct resolution *r, uid_t user, const char *name)
{
	if (user && r->user) {
		r->has_several_users |= user != r->user;
	} else if (user) {
		r->user = user;
		snprintf(r->link, sizeof(r->link), "%s", name);
	}
}

/* Puts the target of the link `name`, which is open as `link_fd`, before the rest of the path. 0 or -errno. */
static int follow(struct resolution *r, int link_fd, const char *name)
{
	char target[PATH_MAX], joined[PATH_MAX];
	struct stat link, directory;
	struct statfs fs;
	ssize_t len;

	if (++r->links > LINKS_MAX)
		return -ELOOP;
	if (fstat(link_fd, &link) || fstat(r->fd, &directory) || fstatfs(link_fd, &fs))
		return -errno;
	if (fs.f_type == PROC_SUPER_MAGIC) /* such a link may lead where no text does */
		return advance(r, openat(r->fd, name, STEP));
	note_controller(r, link.st_uid, name);
	note_controller(r, directory.st_uid, name);
	len = readlinkat(link_fd, "", target, sizeof(target));
	if (len < 0)
		return -errno;
	if (snprintf(joined, sizeof(joined), "%.*s/%s", (int)len, target, r->rest) >= PATH_MAX)
		return -ENAMETOOLONG;
	memcpy(r->rest, joined, sizeof(joined));
	return joined[0] == '/' ? advance(r, open("/", STEP)) : 0;
}

/* Resolves the first name of the rest, which stays if that name is missing. 0 or -errno. */
static int step(struct resolution *r)
{
	const char *start = r->rest + strspn(r->rest, "/");
	const size_t len = strcspn(start, "/");
	char name[NAME_MAX + 1];
	AUTO_CLOSE int fd = -1;
	struct stat st;

	if (len > NAME_MAX)
		return -ENAMETOOLONG;
	snprintf(name, sizeof(name), "%.*s", (int)len, start);
	/* Only O_DIRECTORY triggers an automount. */
	fd = openat(r->fd, name, STEP | O_NOFOLLOW | O_DIRECTORY);
	if (fd < 0 && errno == ENOTDIR)
		fd = openat(r->fd, name, STEP | O_NOFOLLOW);
	if (fd < 0 || fstat(fd, &st))
		return -errno;
	memmove(r->rest, start + len, strlen(start + len) + 1);
	return S_ISLNK(st.st_mode) ? follow(r, fd, name) : advance(r, TAKE_FD(fd));
}

/* Opens the directory that has been reached, if the links on the way allow it. */
static int open_reached(const struct resolution *r, const char *path)
{
	AUTO_CLOSE int fd = openat(r->fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct stat st;

	if (fd < 0 || fstat(fd, &st))
		return -errno;
	if (geteuid() || !r->user || (st.st_uid == r->user && !r->has_several_users))
		return TAKE_FD(fd);
	fsd_complain("user %u controls the symbolic link '%s' on the way to %s, and it leads out "
		     "of that user's directories: if the link is right, give the path that it "
		     "leads to",
		     r->user, r->link, path);
	return -EACCES;
}

int fsd_safe_path_open(const char *path, char missing[PATH_MAX])
{
	struct resolution r = {.fd = -1};
	int rv;

	if (!path[0] || strlen(path) >= sizeof(r.rest))
		return path[0] ? -ENAMETOOLONG : -ENOENT;
	snprintf(r.rest, sizeof(r.rest), "%s", path);
	rv = advance(&r, open(path[0] == '/' ? "/" : ".", STEP));
	while (!rv && r.rest[strspn(r.rest, "/")])
		rv = step(&r);
	if (missing)
		snprintf(missing, PATH_MAX, "%s", rv ? r.rest : "");
	if (!rv || (rv == -ENOENT && missing && r.fd >= 0))
		rv = open_reached(&r, path);
	if (r.fd >= 0)
		close(r.fd);
	return rv;
}
