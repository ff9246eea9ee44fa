#include "mount/clone.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/carry.h"
#include "base/log.h"
#include "guarded.h"
#include "mount/guard.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "mount/syscalls.h"

/* Awaited -> there -> gone, or awaited -> gone. */
enum clone_state { CLONE_AWAITED, CLONE_THERE, CLONE_GONE };

struct fsd_clone {
	pthread_mutex_t lock;
	pthread_cond_t changed;
	enum clone_state state GUARDED_BY(lock);
	int fd GUARDED_BY(lock);
	int dir_fd GUARDED_BY(lock); /* its directory, opened: file handles want that */
	int by_number_fd GUARDED_BY(lock);
	struct fsd_session *session; /* set before it is there */
	_Atomic bool expires_names;
};

struct fsd_clone *fsd_clone_new(void)
{
	struct fsd_clone *c = malloc(sizeof(*c));

	if (!c)
		return NULL;
	*c = (struct fsd_clone){.state = CLONE_AWAITED, .fd = -1, .dir_fd = -1, .by_number_fd = -1};
	pthread_mutex_init(&c->lock, NULL);
	pthread_cond_init(&c->changed, NULL);
	return c;
}

static void is_there(struct fsd_clone *c, int fd, int dir_fd, int by_number_fd)
{
	pthread_mutex_lock(&c->lock);
	assert(c->state == CLONE_AWAITED);
	c->fd = fd;
	c->dir_fd = dir_fd;
	c->by_number_fd = by_number_fd;
	c->state = CLONE_THERE;
	pthread_cond_broadcast(&c->changed);
	pthread_mutex_unlock(&c->lock);
}

/* No application sees the mount yet, so none holds the lock of its top. */
static bool probe_expiry(struct fsd_session *session, int dir_fd)
{
	return faccessat(dir_fd, FSD_PROBE_NAME, F_OK, 0) && errno == ENOENT &&
	       !fsd_expire_name(fsd_session_device(session), FUSE_ROOT_ID, FSD_PROBE_NAME);
}

bool fsd_clone_expires_names(const struct fsd_clone *c)
{
	return c->expires_names;
}

int fsd_clone_open(struct fsd *fs, const char *path)
{
	int rv, dir_fd, by_number_fd = -1;
	int fd = open_tree(AT_FDCWD, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);

	if (fd < 0)
		return -errno;
	dir_fd = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir_fd >= 0)
		by_number_fd = openat(fd, FSD_BY_NUMBER_NAME, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (by_number_fd < 0) {
		rv = -errno;
		if (dir_fd >= 0)
			close(dir_fd);
		close(fd);
		return rv;
	}
	fs->clone->session = fs->session;
	fs->clone->expires_names = probe_expiry(fs->session, dir_fd);
	if (fs->keeps_names && !fs->clone->expires_names)
		fsd_log('I', "names are not cached: this kernel does not expire a missing name");
	rv = fsd_guard_hold(fs->guard, FSD_GUARDED_MOUNT, fd);
	if (rv)
		fsd_log('W',
			"the guard does not hold the mount error=%s: if the daemon is killed, it "
			"may hang",
			strerror(-rv));
	is_there(fs->clone, fd, dir_fd, by_number_fd);
	return 0;
}

void fsd_clone_carry(struct fsd_clone *c)
{
	pthread_mutex_lock(&c->lock);
	fsd_carry_fd("clone", c->fd);
	fsd_carry_fd("clone_top", c->dir_fd);
	fsd_carry_fd("clone_by_number", c->by_number_fd);
	fsd_carry("expires_names", json_boolean(c->expires_names));
	pthread_mutex_unlock(&c->lock);
}

void fsd_clone_resume(struct fsd *fs)
{
	fs->clone->session = fs->session;
	fs->clone->expires_names = json_is_true(fsd_carried("expires_names"));
	is_there(fs->clone, fsd_carried_fd("clone"), fsd_carried_fd("clone_top"),
		 fsd_carried_fd("clone_by_number"));
}

void fsd_clone_drop(struct fsd_clone *c)
{
	int fds[3];

	pthread_mutex_lock(&c->lock);
	assert((c->state == CLONE_THERE) == (c->fd >= 0));
	fds[0] = c->by_number_fd;
	fds[1] = c->dir_fd;
	fds[2] = c->fd;
	c->fd = c->dir_fd = c->by_number_fd = -1;
	c->state = CLONE_GONE;
	pthread_cond_broadcast(&c->changed);
	pthread_mutex_unlock(&c->lock);
	for (int i = 0; i < 3; i++)
		if (fds[i] >= 0)
			close(fds[i]);
}

bool fsd_clone_is_there(struct fsd_clone *c)
{
	bool there;

	pthread_mutex_lock(&c->lock);
	there = c->state == CLONE_THERE;
	pthread_mutex_unlock(&c->lock);
	return there;
}

int fsd_clone_wait(struct fsd_clone *c)
{
	int rv;

	pthread_mutex_lock(&c->lock);
	while (c->state == CLONE_AWAITED)
		pthread_cond_wait(&c->changed, &c->lock);
	rv = c->state == CLONE_THERE ? 0 : -ENOTCONN;
	pthread_mutex_unlock(&c->lock);
	return rv;
}

/* Another descriptor of its top directory, or of that of the numbers. -ENOTCONN when it is not there; -errno. */
static int duplicate(struct fsd_clone *c, bool by_number)
{
	int fd = -ENOTCONN;

	pthread_mutex_lock(&c->lock);
	if (c->state == CLONE_THERE &&
	    (fd = fcntl(by_number ? c->by_number_fd : c->dir_fd, F_DUPFD_CLOEXEC, 0)) < 0)
		fd = -errno;
	pthread_mutex_unlock(&c->lock);
	return fd;
}

int fsd_clone_dir(struct fsd_clone *c)
{
	return duplicate(c, false);
}

/* FUSE's file handle (the kernel's fs/fuse/inode.c, fuse_encode_fh): the node id, high word first,
 * and the generation, which is always 0 here. */
static int open_by_handle(struct fsd_clone *c, uint64_t number, int flags)
{
	union {
		struct file_handle handle;
		char bytes[sizeof(struct file_handle) + 3 * sizeof(uint32_t)];
	} h = {.handle = {.handle_bytes = 3 * sizeof(uint32_t), .handle_type = 0x81}};
	const uint32_t words[3] = {(uint32_t)(number >> 32), (uint32_t)number, 0};
	int fd, dir_fd = duplicate(c, false);

	if (dir_fd < 0)
		return dir_fd;
	memcpy(h.bytes + offsetof(struct file_handle, f_handle), words, sizeof(words));
	fd = open_by_handle_at(dir_fd, &h.handle, flags);
	if (fd < 0)
		fd = -errno;
	close(dir_fd);
	return fd;
}

/* The caller may outlive the session, which outlives the clone. */
static void drop_name(struct fsd_clone *c, const char *name)
{
	int device = -1;

	pthread_mutex_lock(&c->lock);
	if (c->state == CLONE_THERE)
		device = fcntl(fsd_session_device(c->session), F_DUPFD_CLOEXEC, 0);
	pthread_mutex_unlock(&c->lock);
	if (device < 0)
		return;
	fsd_drop_name(device, FSD_BY_NUMBER_ID, name);
	close(device);
}

static int open_in_directory(struct fsd_clone *c, uint64_t number, int flags)
{
	char name[24];
	int fd, dir_fd = duplicate(c, true);

	if (dir_fd < 0)
		return dir_fd;
	snprintf(name, sizeof(name), "%" PRIu64, number);
	fd = openat(dir_fd, name, flags);
	if (fd < 0)
		fd = -errno;
	/* A cached name would keep the inode, and so the backing file, after the file is removed. */
	drop_name(c, name);
	close(dir_fd);
	return fd;
}

int fsd_clone_open_file(struct fsd_clone *c, uint64_t number, int flags)
{
	const int fd = open_by_handle(c, number, flags);

	return fd == -EPERM || fd == -ENOSYS ? open_in_directory(c, number, flags) : fd;
}
