/* A preloaded library that holds back a request that the daemon has read from /dev/fuse, or its applier.
 *
 * HOLD names a directory. While a file in it is called after a FUSE opcode, such requests wait. While it has a file "applier",
 * the daemon waits before it sets the owner of a new file; with "expiry", before it expires a name; with "exit", before it exits.
 * With "wal", it waits before it writes to a -wal; with "local", to a *.local.
 * With "symlink", the first answer that finds a symbolic link waits; with "found", the first that finds anything.
 * With "announcement", the applier waits before it queues the expiry of a name in the top directory, as "./NAME".
 * With "listing", a listing waits when it collects the name "pause-here".
 * With "leased", the whole process stops before and after the first answer that lets the kernel keep a directory's attributes.
 * It makes "sent" before the second stop. No other thread tells the kernel anything in between.
 * A thread that waits first writes to that file.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <linux/fuse.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static void hold(const char *name)
{
	char path[PATH_MAX];
	int note;

	snprintf(path, sizeof(path), "%s/%s", getenv("HOLD"), name);
	note = open(path, O_WRONLY);
	if (note < 0)
		return;
	if (write(note, "held", 4) != 4)
		abort();
	close(note);
	while (access(path, F_OK) == 0)
		usleep(1000);
}

ssize_t read(int fd, void *buf, size_t nbytes)
{
	/* A cancellation point, as libfuse needs to end its threads. */
	const ssize_t got = readv(fd, &(struct iovec){buf, nbytes}, 1);
	const struct fuse_in_header *request = buf;
	char opcode[16];

	if (got >= (ssize_t)sizeof(*request) && request->len == got) {
		snprintf(opcode, sizeof(opcode), "%u", request->opcode);
		hold(opcode);
	}
	return got;
}

static void hold_first(const char *name)
{
	char path[PATH_MAX];
	struct stat st;

	snprintf(path, sizeof(path), "%s/%s", getenv("HOLD"), name);
	if (stat(path, &st) == 0 && !st.st_size)
		hold(name);
}

static int takes_leased(const struct fuse_attr_out *answer)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s/leased", getenv("HOLD"));
	return answer->attr_valid_nsec && S_ISDIR(answer->attr.mode) && unlink(path) == 0;
}

static _Atomic pid_t stopping_thread;

static ssize_t write_between_stops(int fd, const struct iovec *parts, int count)
{
	char path[PATH_MAX];
	ssize_t written;

	stopping_thread = gettid();
	raise(SIGSTOP);
	written = syscall(SYS_writev, fd, parts, count);
	snprintf(path, sizeof(path), "%s/sent", getenv("HOLD"));
	mkdir(path, 0700);
	raise(SIGSTOP);
	stopping_thread = 0;
	return written;
}

/* Only an expiry has flags, which older headers call padding. */
ssize_t writev(int fd, const struct iovec *parts, int count)
{
	const struct fuse_out_header *header = count == 3 ? parts[0].iov_base : NULL;

	while (stopping_thread && stopping_thread != gettid())
		usleep(1000);
	if (header && parts[0].iov_len == sizeof(*header) && !header->unique &&
	    header->error == FUSE_NOTIFY_INVAL_ENTRY && ((const uint32_t *)parts[1].iov_base)[3])
		hold("expiry");
	if (count == 2 && parts[1].iov_len == sizeof(struct fuse_entry_out) &&
	    S_ISLNK(((const struct fuse_entry_out *)parts[1].iov_base)->attr.mode))
		hold_first("symlink");
	if (count == 2 && parts[1].iov_len == sizeof(struct fuse_entry_out) &&
	    ((const struct fuse_entry_out *)parts[1].iov_base)->nodeid)
		hold_first("found");
	if (count == 2 && parts[1].iov_len == sizeof(struct fuse_attr_out) &&
	    takes_leased(parts[1].iov_base))
		return write_between_stops(fd, parts, count);
	return syscall(SYS_writev, fd, parts, count);
}

__attribute__((destructor)) static void hold_exit(void)
{
	hold("exit");
}

ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
	char link[32], path[PATH_MAX] = "";

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	if (readlink(link, path, sizeof(path) - 1) > 0 && !fnmatch("*-wal", path, 0))
		hold("wal");
	if (!fnmatch("*.local", path, 0))
		hold("local");
	return syscall(SYS_pwrite64, fd, buf, n, offset);
}

int libc_print(char *out, size_t size, const char *format, va_list args) __asm__("__vsnprintf");

/* AddressSanitizer's snprintf precedes this library's, and calls vsnprintf. */
int print(char *out, size_t size, const char *format, va_list args) __asm__("vsnprintf");
int print(char *out, size_t size, const char *format, va_list args)
{
	const int len = libc_print(out, size, format, args);

	if (size && !strncmp(out, "./", 2))
		hold("announcement");
	return len;
}

int print_plain(char *out, size_t size, const char *format, ...) __asm__("snprintf");
int print_plain(char *out, size_t size, const char *format, ...)
{
	va_list args;
	int len;

	va_start(args, format);
	len = print(out, size, format, args);
	va_end(args);
	return len;
}

int print_fortified(char *out, size_t size, int flag, size_t room, const char *format,
		    ...) __asm__("__snprintf_chk");
int print_fortified(char *out, size_t size, int flag, size_t room, const char *format, ...)
{
	va_list args;
	int len;

	(void)flag;
	if (size > room)
		abort();
	va_start(args, format);
	len = print(out, size, format, args);
	va_end(args);
	return len;
}

char *strdup(const char *s)
{
	const size_t size = strlen(s) + 1;
	char *copy = malloc(size);

	if (!strcmp(s, "pause-here"))
		hold("listing");
	return copy ? memcpy(copy, s, size) : NULL;
}

void address_sanitizer(void) __asm__("__asan_init") __attribute__((weak));
void *libc_copy(void *to, const void *from, size_t size) __asm__("mempcpy");

/* AddressSanitizer's strdup precedes this library's, and calls memcpy. */
void *copy_bytes(void *to, const void *from, size_t size) __asm__("memcpy");
void *copy_bytes(void *to, const void *from, size_t size)
{
	if (address_sanitizer && size == sizeof("pause-here") && !memcmp(from, "pause-here", size))
		hold("listing");
	libc_copy(to, from, size);
	return to;
}

int fchown(int fd, uid_t owner, gid_t group)
{
	hold("applier");
	return (int)syscall(SYS_fchown, fd, owner, group);
}
