/* The table of descriptors, and the calls that work on every kind of them. */
#include "world/descriptor.h"

#include <errno.h>
#include <poll.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include "lossy/disk.h"
#include "world/file_locks.h"
#include "world/files.h"
#include "world/net.h"

#define POLL_NS (2 * SIM_US)
#define IDLE_TURNS_MAX 100

struct sim_watch {
	int fd;
	struct epoll_event event;
};

struct sim_machine sim_machines[SIM_NODES_MAX];

struct sim_machine *sim_machine(void)
{
	if (!sim_self() || !sim_self()->node)
		sim_finding("a fiber of no node makes a system call");
	return &sim_machines[sim_self()->node->index];
}

ssize_t sim_result(ssize_t result)
{
	if (result >= 0)
		return result;
	errno = (int)-result;
	return -1;
}

/* ---- the table ---- */

static int install(struct sim_machine *m, struct sim_file *file)
{
	for (int i = 0; i < SIM_FD_COUNT; i++) {
		if (m->files[i])
			continue;
		m->files[i] = file;
		file->descriptors++;
		return SIM_FD_FIRST + i;
	}
	sim_finding("a daemon has more than %d descriptors", SIM_FD_COUNT);
}

int sim_fd_open(const struct sim_file *file)
{
	struct sim_file *copy = sim_alloc(sizeof *copy);

	*copy = *file;
	copy->machine = sim_machine();
	return install(copy->machine, copy);
}

static struct sim_file *file_at(const struct sim_machine *m, int fd)
{
	return fd >= SIM_FD_FIRST && fd < SIM_FD_FIRST + SIM_FD_COUNT ? m->files[fd - SIM_FD_FIRST]
								      : NULL;
}

struct sim_file *sim_file_get(int fd)
{
	struct sim_file *file;

	sim_yield();
	if (fd < 0)
		return NULL;
	file = file_at(sim_machine(), fd);
	if (!file)
		sim_finding("descriptor %d is used, and is not open", fd);
	file->calls++;
	return file;
}

static void release(struct sim_file *file)
{
	sim_file_unlock_all(file);
	if (file->kind == SIM_ON_VOLUME)
		disk_release(file->volume->disk, file->ino);
	else if (file->kind == SIM_SOCKET)
		sim_socket_close(file->socket);
	else if (file->kind == SIM_EPOLL)
		free(file->watches);
	free(file);
}

ssize_t sim_file_put(struct sim_file *file, ssize_t result)
{
	if (file && --file->calls == 0 && !file->descriptors)
		release(file);
	return sim_result(result);
}

int sim_fd_new(const struct sim_fd_ops *ops, void *object)
{
	return sim_fd_open(&(struct sim_file){.kind = SIM_ON_MOUNT, .ops = ops, .object = object});
}

void *sim_fd_object(int fd)
{
	const struct sim_file *file = file_at(sim_machine(), fd);

	return file && file->kind == SIM_ON_MOUNT ? file->object : NULL;
}

void sim_fds_close_all(struct sim_machine *m)
{
	for (int i = 0; i < SIM_FD_COUNT; i++) {
		if (m->files[i] && --m->files[i]->descriptors == 0)
			release(m->files[i]);
		m->files[i] = NULL;
	}
}

void sim_fds_check(const struct sim_machine *m)
{
	static const char *const kinds[] = {"the file ", "a file of the mount", "a socket",
					    "an eventfd", "an epoll"};

	for (int i = 0; i < SIM_FD_COUNT; i++) {
		const struct sim_file *f = m->files[i];

		if (f)
			sim_finding("the daemon has leaked a descriptor of %s%s", kinds[f->kind],
				    f->kind == SIM_ON_VOLUME ? disk_name(f->volume->disk, f->ino)
							     : "");
	}
}

/* ---- any kind ---- */

static struct sim_watch *watch_of(const struct sim_file *epoll, int fd)
{
	for (size_t i = 0; i < epoll->watch_count; i++)
		if (epoll->watches[i].fd == fd)
			return &epoll->watches[i];
	return NULL;
}

static void unwatch(struct sim_file *epoll, int fd)
{
	struct sim_watch *watch = watch_of(epoll, fd);

	if (watch)
		*watch = epoll->watches[--epoll->watch_count];
}

SIM_WRAPS(close);
int __wrap_close(int fd)
{
	struct sim_machine *m;
	struct sim_file *f;
	int rv = 0;

	if (!sim_self())
		return __real_close(fd);
	f = sim_file_get(fd);
	if (!f)
		return (int)sim_result(-EBADF);
	m = f->machine;
	m->files[fd - SIM_FD_FIRST] = NULL;
	f->descriptors--;
	for (int i = 0; (f->kind == SIM_SOCKET || f->kind == SIM_EVENT) && i < SIM_FD_COUNT; i++)
		if (m->files[i] && m->files[i]->kind == SIM_EPOLL)
			unwatch(m->files[i], fd);
	if (f->kind == SIM_ON_MOUNT && f->ops->close)
		rv = f->ops->close(f->object, !f->descriptors);
	return (int)sim_file_put(f, rv);
}

SIM_WRAPS(dup);
int __wrap_dup(int fd)
{
	struct sim_file *f = sim_file_get(fd);

	return (int)sim_file_put(f, f ? install(f->machine, f) : -EBADF);
}

SIM_WRAPS(dup3);
int __wrap_dup3(int fd, int target, int flags)
{
	if (!sim_self())
		return __real_dup3(fd, target, flags);
	struct sim_file *f = sim_file_get(fd);
	const int spare = f ? install(f->machine, f) : -EBADF;

	if (spare >= 0 && spare != target) {
		f->machine->files[spare - SIM_FD_FIRST] = f->machine->files[target - SIM_FD_FIRST];
		f->machine->files[target - SIM_FD_FIRST] = f;
		__wrap_close(spare);
	}
	return (int)sim_file_put(f, spare < 0 ? spare : target);
}

static int control(struct sim_file *f, int command, void *arg)
{
	switch (command) {
	case F_DUPFD:
	case F_DUPFD_CLOEXEC:
		return install(f->machine, f);
	case F_GETFL:
		return f->flags;
	case F_SETFL:
		f->flags = (f->flags & ~O_NONBLOCK) | ((int)(intptr_t)arg & O_NONBLOCK);
		return 0;
	case F_OFD_SETLK:
	case F_OFD_SETLKW:
	case F_OFD_GETLK:
		if (f->kind == SIM_ON_MOUNT && f->ops->lock)
			return f->ops->lock(f->object, command, arg);
		if (f->kind == SIM_ON_VOLUME && sim_node_is_tiebreaker(f->machine->node))
			return sim_file_lock(f, command, arg);
		break;
	}
	sim_finding("fcntl() command %d is not simulated for this descriptor", command);
}

SIM_WRAPS(fcntl64);
int __wrap_fcntl64(int fd, int command, ...)
{
	struct sim_file *f;
	va_list ap;
	void *arg;

	va_start(ap, command);
	arg = va_arg(ap, void *);
	va_end(ap);
	if (!sim_self())
		return __real_fcntl64(fd, command, arg);
	f = sim_file_get(fd);
	return (int)sim_file_put(f, f ? control(f, command, arg) : -EBADF);
}

SIM_WRAPS(ioctl);
int __wrap_ioctl(int fd, unsigned long request, ...)
{
	return (int)sim_result(-EOPNOTSUPP);
}

static ssize_t read_event(struct sim_file *f, void *buf)
{
	while (!f->events)
		sim_block(f->machine, SIM_NEVER);
	memcpy(buf, &f->events, sizeof f->events);
	f->events = 0;
	return sizeof f->events;
}

static ssize_t write_event(struct sim_file *f, const void *buf)
{
	uint64_t more;

	memcpy(&more, buf, sizeof more);
	f->events += more;
	sim_wake(f->machine);
	return sizeof more;
}

SIM_WRAPS(read);
ssize_t __wrap_read(int fd, void *buf, size_t len)
{
	struct sim_file *f;

	if (!sim_self())
		return __real_read(fd, buf, len);
	f = sim_file_get(fd);
	if (!f)
		return sim_result(-EBADF);
	return sim_file_put(f, f->kind == SIM_EVENT ? read_event(f, buf)
						    : sim_file_read_next(f, buf, len));
}

SIM_WRAPS(write);
ssize_t __wrap_write(int fd, const void *buf, size_t len)
{
	struct sim_file *f;

	if (!sim_self())
		return __real_write(fd, buf, len);
	f = sim_file_get(fd);
	if (!f)
		return sim_result(-EBADF);
	return sim_file_put(f, f->kind == SIM_EVENT ? write_event(f, buf)
						    : sim_file_write_next(f, buf, len));
}

SIM_WRAPS(eventfd);
int __wrap_eventfd(unsigned count, int flags)
{
	return sim_fd_open(&(struct sim_file){.kind = SIM_EVENT, .events = count});
}

/* ---- waiting for several: every change on a machine wakes all who do ---- */

static unsigned readiness(const struct sim_machine *m, int fd, unsigned wanted)
{
	const struct sim_file *f = file_at(m, fd);
	unsigned events = POLLIN | POLLOUT;

	if (!f)
		sim_finding("descriptor %d is polled, and is not open", fd);
	if (f->kind == SIM_SOCKET)
		events = sim_socket_readiness(f->socket);
	else if (f->kind == SIM_EVENT && !f->events)
		events = POLLOUT;
	return events & (wanted | POLLERR | POLLHUP);
}

static uint64_t deadline(int timeout_ms)
{
	sim_spend(POLL_NS);
	sim_yield();
	return timeout_ms < 0 ? SIM_NEVER : sim_now() + (uint64_t)timeout_ms * SIM_MS;
}

SIM_WRAPS(poll);
int __wrap_poll(struct pollfd *fds, nfds_t count, int timeout_ms)
{
	struct sim_machine *m = sim_machine();
	const uint64_t until = deadline(timeout_ms);

	for (;;) {
		int ready = 0;

		for (struct pollfd *p = fds; count && p < fds + count; p++) {
			p->revents =
				(short)(p->fd < 0 ? 0 : readiness(m, p->fd, (unsigned)p->events));
			ready += p->revents != 0;
		}
		if (ready || sim_now() >= until)
			return ready;
		sim_block(m, until);
	}
}

SIM_WRAPS(epoll_create1);
int __wrap_epoll_create1(int flags)
{
	return sim_fd_open(&(struct sim_file){.kind = SIM_EPOLL});
}

static int change_watch(struct sim_file *epoll, int change, int fd, const struct epoll_event *event)
{
	struct sim_watch *watch = watch_of(epoll, fd);

	if (!file_at(epoll->machine, fd))
		return -EBADF;
	if ((change == EPOLL_CTL_ADD) == (watch != NULL))
		return watch ? -EEXIST : -ENOENT;
	if (change == EPOLL_CTL_DEL) {
		unwatch(epoll, fd);
		return 0;
	}
	if (!watch) {
		epoll->watches =
			sim_realloc(epoll->watches, (epoll->watch_count + 1) * sizeof *watch);
		watch = &epoll->watches[epoll->watch_count++];
	}
	*watch = (struct sim_watch){fd, *event};
	return 0;
}

SIM_WRAPS(epoll_ctl);
int __wrap_epoll_ctl(int epoll_fd, int change, int fd, struct epoll_event *event)
{
	struct sim_file *f = sim_file_get(epoll_fd);

	return (int)sim_file_put(f, f ? change_watch(f, change, fd, event) : -EBADF);
}

static int collect_events(struct sim_file *epoll, struct epoll_event *events, int most)
{
	int count = 0;

	for (size_t i = 0; i < epoll->watch_count && count < most; i++) {
		struct sim_watch *w = &epoll->watches[i];
		const unsigned ready =
			w->event.events ? readiness(epoll->machine, w->fd, w->event.events) : 0;

		if (!ready)
			continue;
		events[count++] = (struct epoll_event){.events = ready, .data = w->event.data};
		if (w->event.events & EPOLLONESHOT)
			w->event.events = 0;
	}
	return count;
}

SIM_WRAPS(epoll_wait);
int __wrap_epoll_wait(int epoll_fd, struct epoll_event *events, int most, int timeout_ms)
{
	const uint64_t until = deadline(timeout_ms);
	struct sim_file *f = sim_file_get(epoll_fd);
	int count;

	if (!f)
		return (int)sim_result(-EBADF);
	while (!(count = collect_events(f, events, most)) && sim_now() < until &&
	       !f->machine->ring_has_ended)
		sim_block(f->machine, until);
	f->idle_turns = count || timeout_ms ? 0 : f->idle_turns + 1;
	if (f->idle_turns > IDLE_TURNS_MAX)
		sim_finding("a loop spins: it has polled %d times without waiting", IDLE_TURNS_MAX);
	return (int)sim_file_put(f, count);
}
