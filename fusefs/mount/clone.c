#include "mount/clone.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "guarded.h"
#include "mount/guard.h"
#include "mount/syscalls.h"
#include "node/log.h"

/* Awaited -> there -> gone, or awaited -> gone. */
enum clone_state { CLONE_AWAITED, CLONE_THERE, CLONE_GONE };

struct fsd_clone {
	pthread_mutex_t lock;
	pthread_cond_t changed;
	enum clone_state state GUARDED_BY(lock);
	int fd GUARDED_BY(lock);
	int by_number_fd GUARDED_BY(lock);
};

struct fsd_clone *fsd_clone_new(void)
{
	struct fsd_clone *c = malloc(sizeof(*c));

	if (!c)
		return NULL;
	*c = (struct fsd_clone){.state = CLONE_AWAITED, .fd = -1, .by_number_fd = -1};
	pthread_mutex_init(&c->lock, NULL);
	pthread_cond_init(&c->changed, NULL);
	return c;
}

static void is_there(struct fsd_clone *c, int fd, int by_number_fd)
{
	pthread_mutex_lock(&c->lock);
	assert(c->state == CLONE_AWAITED);
	c->fd = fd;
	c->by_number_fd = by_number_fd;
	c->state = CLONE_THERE;
	pthread_cond_broadcast(&c->changed);
	pthread_mutex_unlock(&c->lock);
}

int fsd_clone_open(struct fsd *fs, const char *path)
{
	int rv, by_number_fd;
	int fd = open_tree(AT_FDCWD, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);

	if (fd < 0)
		return -errno;
	by_number_fd = openat(fd, FSD_BY_NUMBER_NAME, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (by_number_fd < 0) {
		rv = -errno;
		close(fd);
		return rv;
	}
	rv = fsd_guard_hold(fs->guard, FSD_GUARDED_MOUNT, fd);
	if (rv)
		fsd_log('W',
			"the guard does not keep the mount error=%s: should the daemon be killed, it "
			"may hang",
			strerror(-rv));
	is_there(fs->clone, fd, by_number_fd);
	return 0;
}

void fsd_clone_drop(struct fsd_clone *c)
{
	int fd, by_number_fd;

	pthread_mutex_lock(&c->lock);
	fd = c->fd;
	by_number_fd = c->by_number_fd;
	c->fd = c->by_number_fd = -1;
	c->state = CLONE_GONE;
	pthread_cond_broadcast(&c->changed);
	pthread_mutex_unlock(&c->lock);
	if (by_number_fd >= 0)
		close(by_number_fd);
	if (fd >= 0)
		close(fd);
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

int fsd_clone_dir(struct fsd_clone *c)
{
	int dir_fd;

	pthread_mutex_lock(&c->lock);
	dir_fd = c->state == CLONE_THERE ? fcntl(c->fd, F_DUPFD_CLOEXEC, 0) : -1;
	pthread_mutex_unlock(&c->lock);
	return dir_fd < 0 ? -ENOTCONN : dir_fd;
}

int fsd_clone_open_file(struct fsd_clone *c, uint64_t number, int flags)
{
	char name[24];
	int fd, by_number_fd = -ENOTCONN;

	pthread_mutex_lock(&c->lock);
	if (c->state == CLONE_THERE &&
	    (by_number_fd = fcntl(c->by_number_fd, F_DUPFD_CLOEXEC, 0)) < 0)
		by_number_fd = -errno;
	pthread_mutex_unlock(&c->lock);
	if (by_number_fd < 0)
		return by_number_fd;
	snprintf(name, sizeof(name), "%" PRIu64, number);
	fd = openat(by_number_fd, name, flags);
	if (fd < 0)
		fd = -errno;
	close(by_number_fd);
	return fd;
}
