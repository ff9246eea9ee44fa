/* A preloaded library that stands between a daemon and /dev/fuse. It holds one chosen request, and plants faults.
 *
 * FUSE_PLANTS lists the faults to plant from the start. FUSE_GATE names a datagram socket, which it binds. These commands come in
 * (support/races.py):
 *
 *   hold STAGE OPCODE INODE THREAD BYTE   The next such request waits. A READ or WRITE must cover BYTE, unless that is -1.
 *   release
 *   plant NAME
 *   state
 *
 * Each gets the answer "HELD BUSY DROPS": whether the request waits; whether the daemon has yet to take a request, or to answer
 * another READ or WRITE; and how many drops of pages it has begun.
 *
 * A request that has arrived is put aside and occupies no thread, because libfuse would start no other in its place.
 */
#define _GNU_SOURCE
#include <linux/fuse.h>
#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <unistd.h>

#define FUSE_DEVICE makedev(10, 229)
#define TRANSFERS 256
#define LATE_US 100000 /* a program's next call begins sooner */

enum stage {
	NONE,
	QUEUED,	  /* the daemon takes no request at all */
	ARRIVED,  /* the kernel has sent it, and the daemon has not seen it */
	ANSWERED, /* the daemon is about to send the reply */
};

static pthread_mutex_t reader = PTHREAD_MUTEX_INITIALIZER; /* one thread reads at a time */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;   /* all below */
static pthread_cond_t released = PTHREAD_COND_INITIALIZER;
static struct {
	unsigned stage, opcode, thread;
	unsigned long long inode;
	long long byte;
	uint64_t unique; /* of the request that has matched */
	bool is_held;
} rule;
static void *aside;
static size_t aside_bytes;
static uint64_t transfers[TRANSFERS]; /* the unanswered READs and WRITEs */
static bool is_reading;
static unsigned drops;
static char plant[64];
static _Atomic int device = -1;
static int wake;

static bool is_busy(void)
{
	bool is = is_reading || poll(&(struct pollfd){device, POLLIN, 0}, 1, 0) > 0;

	for (int i = 0; i < TRANSFERS; i++)
		is |= transfers[i] && !(rule.is_held && transfers[i] == rule.unique);
	return is;
}

static void obey(const char *command)
{
	if (!strcmp(command, "release"))
		memset(&rule, 0, sizeof(rule));
	else if (sscanf(command, "hold %u %u %llu %u %lld", &rule.stage, &rule.opcode, &rule.inode,
			&rule.thread, &rule.byte) != 5 &&
		 sscanf(command, "plant %31s", plant) != 1)
		return;
	pthread_cond_broadcast(&released);
	eventfd_write(wake, 1);
}

static void *control_main(void *unused)
{
	const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	struct sockaddr_un address = {AF_UNIX, ""};

	snprintf(address.sun_path, sizeof(address.sun_path), "%s", getenv("FUSE_GATE"));
	unlink(address.sun_path);
	if (bind(fd, (struct sockaddr *)&address, sizeof(address)))
		abort();
	for (;;) {
		socklen_t size = sizeof(address);
		char text[128] = "";

		if (recvfrom(fd, text, sizeof(text) - 1, 0, (struct sockaddr *)&address, &size) < 0)
			continue;
		pthread_mutex_lock(&lock);
		obey(text);
		snprintf(text, sizeof(text), "%d %d %u", rule.is_held, is_busy(), drops);
		pthread_mutex_unlock(&lock);
		sendto(fd, text, strlen(text), 0, (struct sockaddr *)&address, size);
	}
	return unused;
}

/* ---- requests ----------------------------------------------------------------------------------- */

static void replace_transfer(uint64_t previous, uint64_t unique)
{
	for (int i = 0; i < TRANSFERS; i++)
		if (transfers[i] == previous) {
			transfers[i] = unique;
			return;
		}
}

/* True: the request has been put aside. */
static bool arrive(struct fuse_in_header *request)
{
	struct fuse_read_in *io = (void *)(request + 1); /* a WRITE begins alike */
	const bool transfers_bytes = request->opcode == FUSE_READ || request->opcode == FUSE_WRITE;

	if (transfers_bytes)
		replace_transfer(0, request->unique);
	/* Only a read that bypasses the cache has a lock owner. */
	if (request->opcode == FUSE_READ && strstr(plant, "refill-unnoticed"))
		io->lock_owner = 1;
	if (rule.stage < ARRIVED || rule.unique || request->opcode != rule.opcode ||
	    request->nodeid != rule.inode || request->pid != rule.thread ||
	    (transfers_bytes && rule.byte >= 0 && (uint64_t)rule.byte - io->offset >= io->size))
		return false;
	rule.unique = request->unique;
	if (rule.stage != ARRIVED)
		return false;
	aside_bytes = request->len;
	aside = memcpy(malloc(aside_bytes), request, aside_bytes);
	rule.is_held = true;
	return true;
}

/* Waits for a request or a command. Returns as read(2); 0: there is no request for the daemon yet. */
static ssize_t take(void *buf, size_t room)
{
	struct pollfd fds[] = {{wake, POLLIN, 0}, {device, POLLIN, 0}};
	ssize_t got = 0;
	bool is_shut;
	eventfd_t count;

	pthread_mutex_lock(&lock);
	is_shut = rule.stage == QUEUED;
	if (aside && !rule.is_held) {
		got = (ssize_t)aside_bytes;
		memcpy(buf, aside, aside_bytes);
		free(aside);
		aside = NULL;
	}
	pthread_mutex_unlock(&lock);
	if (got || poll(fds, is_shut ? 1 : 2, -1) < 0)
		return got;
	if (fds[0].revents) {
		eventfd_read(wake, &count);
		return 0;
	}
	pthread_mutex_lock(&lock);
	is_reading = true;
	pthread_mutex_unlock(&lock);
	got = readv(device, &(struct iovec){buf, room}, 1);
	pthread_mutex_lock(&lock);
	is_reading = false;
	if (got > 0 && arrive(buf))
		got = 0;
	pthread_mutex_unlock(&lock);
	return got;
}

static void unlock_reader(void *unused)
{
	(void)unused;
	pthread_mutex_unlock(&reader);
}

static bool is_device(int fd)
{
	struct stat st;

	return !fstat(fd, &st) && S_ISCHR(st.st_mode) && st.st_rdev == FUSE_DEVICE;
}

ssize_t read(int fd, void *buf, size_t nbytes)
{
	pthread_t thread;
	ssize_t got;

	if (nbytes < FUSE_MIN_READ_BUFFER || !is_device(fd))
		return readv(fd, &(struct iovec){buf, nbytes}, 1);
	pthread_mutex_lock(&reader);
	pthread_cleanup_push(unlock_reader, NULL); /* libfuse cancels its threads */
	device = fd; /* the daemon tries the kernel with another one first */
	if (!wake) {
		wake = eventfd(0, EFD_CLOEXEC);
		snprintf(plant, sizeof(plant), "%s", getenv("FUSE_PLANTS") ?: "");
		if (wake < 0 ||
		    (getenv("FUSE_GATE") && pthread_create(&thread, NULL, control_main, NULL)))
			abort();
	}
	do
		got = take(buf, nbytes);
	while (!got);
	pthread_cleanup_pop(1);
	return got;
}

/* ---- replies and notices ------------------------------------------------------------------------ */

struct message {
	struct fuse_out_header header;
	struct fuse_notify_inval_inode_out inode;
};

static ssize_t reply(int fd, const struct iovec *parts, int count, uint64_t unique)
{
	ssize_t sent;

	pthread_mutex_lock(&lock);
	while (rule.stage == ANSWERED && rule.unique == unique) {
		rule.is_held = true;
		pthread_cond_wait(&released, &lock);
	}
	pthread_mutex_unlock(&lock);
	sent = syscall(SYS_writev, fd, parts, count);
	pthread_mutex_lock(&lock);
	replace_transfer(unique, 0);
	pthread_mutex_unlock(&lock);
	return sent;
}

static ssize_t invalidate(int fd, struct message *m)
{
	bool is_late;

	pthread_mutex_lock(&lock);
	is_late = m->inode.off >= 0 && strstr(plant, "late-drops");
	drops += m->inode.off >= 0;
	if (strstr(plant, "pages-stay"))
		m->inode.off = -1; /* only the attributes */
	else if (m->inode.off < 0 && strstr(plant, "attributes-drop-pages"))
		m->inode.off = m->inode.len = 0;
	pthread_mutex_unlock(&lock);
	if (is_late)
		usleep(LATE_US);
	return syscall(SYS_write, fd, m, sizeof(*m));
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
	struct message m = {0};
	size_t len = 0;

	if (device < 0 || !is_device(fd))
		return syscall(SYS_writev, fd, parts, count);
	for (int i = 0; i < count; len += parts[i++].iov_len)
		if (len < sizeof(m) && parts[i].iov_base)
			memcpy((char *)&m + len, parts[i].iov_base,
			       parts[i].iov_len < sizeof(m) - len ? parts[i].iov_len
								  : sizeof(m) - len);
	if (m.header.unique)
		return reply(fd, parts, count, m.header.unique);
	if (m.header.error == FUSE_NOTIFY_INVAL_INODE)
		return invalidate(fd, &m);
	return syscall(SYS_writev, fd, parts, count);
}

ssize_t write(int fd, const void *buf, size_t n)
{
	return n == sizeof(struct message) ? writev(fd, &(struct iovec){(void *)buf, n}, 1)
					   : syscall(SYS_write, fd, buf, n);
}
