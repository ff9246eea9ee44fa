/* See linux.h. */
#include "posix/linux.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define FDS_MAX 64

static char *mappings[FDS_MAX];
static sigjmp_buf after_sigbus;

static int or_errno(ssize_t result)
{
	return result < 0 ? -errno : (int)result;
}

static int linux_open(const char *path, int flags, mode_t mode)
{
	const int fd = or_errno(open(path, flags, mode));
	char none;

	if (fd < 0 || (flags & (O_ACCMODE | O_CREAT)) != O_RDONLY ||
	    or_errno(read(fd, &none, 0)) != -EISDIR)
		return fd;
	close(fd);
	return -EISDIR;
}

static int linux_close(int fd)
{
	if (fd < FDS_MAX && mappings[fd]) {
		munmap(mappings[fd], 1);
		mappings[fd] = NULL;
	}
	return or_errno(close(fd));
}

static ssize_t linux_pread(int fd, void *buf, size_t len, uint64_t off)
{
	return or_errno(pread(fd, buf, len, (off_t)off));
}

static ssize_t linux_pwrite(int fd, const void *buf, size_t len, uint64_t off, int flags)
{
	return or_errno(pwritev2(fd, &(struct iovec){(void *)buf, len}, 1, (off_t)off, flags));
}

static void on_sigbus(int number)
{
	siglongjmp(after_sigbus, 1); // NOLINT(bugprone-signal-handler): only the store raises it
}

static int linux_store(int fd, char byte)
{
	if (fd >= FDS_MAX)
		return -EMFILE;
	if (!mappings[fd]) {
		void *page = mmap(NULL, 1, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

		if (page == MAP_FAILED)
			return -errno;
		mappings[fd] = page;
	}
	sigaction(SIGBUS, &(struct sigaction){.sa_handler = on_sigbus}, NULL);
	if (sigsetjmp(after_sigbus, 1))
		return -EFAULT;
	*(volatile char *)mappings[fd] = byte;
	return 0;
}

static int linux_ftruncate(int fd, uint64_t size)
{
	return or_errno(ftruncate(fd, (off_t)size));
}

static int linux_fallocate(int fd, uint64_t len)
{
	return or_errno(fallocate(fd, 0, 0, (off_t)len));
}

static int linux_fsync(int fd)
{
	return or_errno(fsync(fd));
}

static int linux_flock(int fd, int operation)
{
	const bool waits = !(operation & LOCK_NB);
	struct flock lock = {.l_type = operation & LOCK_EX ? F_WRLCK : F_RDLCK};

	if (operation & LOCK_UN)
		lock.l_type = F_UNLCK;
	if (operation & POSIX_OFD_LOCK)
		return or_errno(fcntl(fd, waits ? F_OFD_SETLKW : F_OFD_SETLK, &lock));
	if (operation & POSIX_PROCESS_LOCK)
		return or_errno(fcntl(fd, waits ? F_SETLKW : F_SETLK, &lock));
	return or_errno(flock(fd, operation));
}

static int linux_lstat(const char *path, struct stat *st)
{
	return or_errno(lstat(path, st));
}

static int linux_readlink(const char *path, char *target, size_t room)
{
	const ssize_t len = readlink(path, target, room - 1);

	if (len < 0)
		return -errno;
	target[len] = 0;
	return 0;
}

/* Only one getdents64() is atomic, and it has room for all entries. */
static int linux_list(const char *path, uint32_t *names)
{
	_Alignas(struct dirent64) char entries[4096] = {0};
	const int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
	const int len = or_errno(fd < 0 ? fd : getdents64(fd, entries, sizeof(entries)));

	for (int at = 0; at < len; at += ((struct dirent64 *)(entries + at))->d_reclen) {
		const char *name = ((struct dirent64 *)(entries + at))->d_name;

		if (strcmp(name, ".") && strcmp(name, ".."))
			posix_note_name(names, name);
	}
	if (len > 0) /* the kernel keeps only a listing that was read to its end */
		getdents64(fd, entries, sizeof(entries));
	if (fd >= 0)
		close(fd);
	return len < 0 ? len : 0;
}

static int linux_chmod(const char *path, mode_t mode)
{
	return or_errno(chmod(path, mode));
}

static int linux_truncate(const char *path, uint64_t size)
{
	return or_errno(truncate(path, (off_t)size));
}

static int linux_mkdir(const char *path, mode_t mode)
{
	return or_errno(mkdir(path, mode));
}

static int linux_symlink(const char *target, const char *path)
{
	return or_errno(symlink(target, path));
}

static int linux_unlink(const char *path)
{
	return or_errno(unlink(path));
}

static int linux_rmdir(const char *path)
{
	return or_errno(rmdir(path));
}

static int linux_rename(const char *from, const char *to, unsigned flags)
{
	return or_errno(renameat2(AT_FDCWD, from, AT_FDCWD, to, flags));
}

static int linux_link(const char *from, const char *to)
{
	return or_errno(link(from, to));
}

static int linux_linkat(int fd, const char *to)
{
	char from[32];

	snprintf(from, sizeof(from), "/proc/self/fd/%d", fd);
	return or_errno(linkat(AT_FDCWD, from, AT_FDCWD, to, AT_SYMLINK_FOLLOW));
}

static uint64_t linux_now(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static void linux_pause(uint64_t ns)
{
	struct timespec left = {(time_t)(ns / 1000000000), (long)(ns % 1000000000)};

	while (nanosleep(&left, &left) && errno == EINTR)
		continue;
}

const struct posix_system posix_linux = {
	.open = linux_open,
	.close = linux_close,
	.pread = linux_pread,
	.pwrite = linux_pwrite,
	.store = linux_store,
	.ftruncate = linux_ftruncate,
	.fallocate = linux_fallocate,
	.fsync = linux_fsync,
	.flock = linux_flock,
	.lstat = linux_lstat,
	.readlink = linux_readlink,
	.list = linux_list,
	.chmod = linux_chmod,
	.truncate = linux_truncate,
	.mkdir = linux_mkdir,
	.symlink = linux_symlink,
	.unlink = linux_unlink,
	.rmdir = linux_rmdir,
	.rename = linux_rename,
	.link = linux_link,
	.linkat = linux_linkat,
	.now = linux_now,
	.pause = linux_pause,
};
