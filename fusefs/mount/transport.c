/* Once INIT has agreed on io_uring, the kernel holds every request back until each queue is registered. Nothing limits that
 * wait, and a security module may refuse the registrations.
 *
 * There is no safe way back to /dev/fuse. A bad registration ends the kernel's wait, but if the queues have become ready
 * meanwhile, Linux 7.3 continues to send requests to them and refuses every reply.
 *
 * The module's parameter enable_uring must be on from the mount until the kernel has taken the reply to INIT, which the first
 * request proves. From then on the connection has a flag of its own, also for later registrations: see fuse_uring_cmd(). A
 * daemon holds the machine's lock for as long as it has the parameter switched on. So if the parameter is on when a daemon gets
 * that lock, it is the operator's setting.
 */
#include "mount/transport.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/vfs.h>
#include <unistd.h>
#include "mount/guard.h"
#include "mount/kernel.h"
#include "scope.h"

#define READY_MS 23000
#define LOCK_MS (READY_MS + 7000)
#define LOOK_US 1000

static _Atomic bool has_request;
static int lock_fd = -1; /* while this daemon has the parameter switched on */

/* 0 or -errno. */
static int switch_on(struct fsd_guard *guard)
{
	const uint64_t until_ms = rlog_clock_ms() + LOCK_MS;
	AUTO_CLOSE int fd = fsd_kernel_open_uring_lock();

	if (fd < 0)
		return fd;
	for (; flock(fd, LOCK_EX | LOCK_NB); usleep(LOOK_US))
		if (errno != EWOULDBLOCK || rlog_clock_ms() >= until_ms)
			return -errno;
	if (fsd_kernel_uring_is_on())
		return 0;
	lock_fd = TAKE_FD(fd);
	return fsd_guard_uring_on(guard, lock_fd);
}

void fsd_transport_restore(const struct fsd *fs)
{
	if (lock_fd < 0)
		return;
	if (fsd_guard_uring_off(fs->guard) && fsd_kernel_switch_uring(false) &&
	    fsd_kernel_uring_is_on())
		fsd_log('W',
			"FUSE over io_uring stays switched on for this machine: write N to the "
			"fuse module's parameter enable_uring");
	close(lock_fd);
	lock_fd = -1;
}

int fsd_transport_prepare(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE])
{
	const int rv = fs->uring ? switch_on(fs->guard) : 0;

	if (!rv)
		return 0;
	fsd_transport_restore(fs);
	const char *cause = rv == -EWOULDBLOCK ? "another mount does not finish" : strerror(-rv);

	if (fs->needs_uring)
		return fsd_fail(
			errmsg, rv,
			"cannot switch FUSE over io_uring on (%s): leave --fuse-uring=on out",
			cause);
	fsd_log('W', "cannot switch FUSE over io_uring on, so requests use /dev/fuse error=\"%s\"",
		cause);
	fs->uring = false;
	return 0;
}

/* Any answer will do. Frees `path`. */
static void *ask(void *path)
{
	struct statfs st;

	statfs(path, &st);
	free(path);
	return NULL;
}

void fsd_transport_note_request(void)
{
	has_request = true;
}

int fsd_transport_await(const struct fsd *fs, const char *path)
{
	const uint64_t until_ms = rlog_clock_ms() + READY_MS;
	char *copy = strdup(path); /* the thread may outlive this call */
	pthread_t thread;
	int rv = copy ? -pthread_create(&thread, NULL, ask, copy) : -ENOMEM;

	if (rv) {
		free(copy);
		return rv;
	}
	for (; !has_request && rlog_clock_ms() < until_ms; usleep(LOOK_US))
		if (!pthread_tryjoin_np(thread, NULL))
			return 0;
	fsd_transport_restore(fs);
	if (has_request) /* the answer may be late, because it needs the data disk */
		return -pthread_join(thread, NULL);
	pthread_detach(thread);
	return -ETIMEDOUT;
}
