/* The system calls on an open file. One of a volume is served here, and one of the mount by the clients. */
#include "world/files.h"

#include <errno.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <unistd.h>
#include "world/plants.h"
#include "world/volume.h"

_Static_assert(sizeof(struct stat) == sizeof(struct stat64), "_FILE_OFFSET_BITS is 64");

/* The clients may keep descriptors of applications outside the table. Then they define this. */
#define CLIENTS_FD_FIRST 1000000
__attribute__((weak)) int clients_sync(int fd);

#define ON_MOUNT(f, call, ...)                                     \
	((f)->ops->call ? (f)->ops->call((f)->object, __VA_ARGS__) \
			: (sim_finding("the mount's descriptors have no %s", #call), -1))

/* NULL unless it is a file of a volume or, if that is allowed, of the mount. */
static struct sim_file *get(int fd, bool or_mount)
{
	struct sim_file *f = sim_file_get(fd);

	if (f && f->kind != SIM_ON_VOLUME && !(or_mount && f->kind == SIM_ON_MOUNT))
		sim_finding("this call is not simulated for descriptor %d", fd);
	return f;
}

static int change(struct sim_volume *v, enum sim_call call, const struct disk_op *op)
{
	const int rv = sim_volume_enter(v, call);

	return rv ? rv : (int)sim_volume_do(v, op);
}

int sim_volume_open(struct sim_volume *v)
{
	disk_open(v->disk, DISK_ROOT);
	return sim_fd_open(&(struct sim_file){.volume = v, .ino = DISK_ROOT});
}

SIM_WRAPS(memfd_create);
int __wrap_memfd_create(const char *name, unsigned flags)
{
	struct sim_volume *v = &sim_machine()->anonymous;
	const uint64_t ino = (uint64_t)sim_volume_do(v, &(struct disk_op){.kind = DISK_CREATE,
									  .ino = DISK_ROOT,
									  .mode = S_IFREG | 0600});

	disk_open(v->disk, ino);
	return sim_fd_open(&(struct sim_file){.flags = O_RDWR, .volume = v, .ino = ino});
}

/* ---- content ---- */

static bool is_misaligned(const struct sim_file *f, size_t len, uint64_t off)
{
	return f->flags & O_DIRECT && (len | off) % DISK_SECTOR;
}

static ssize_t read_at(struct sim_file *f, void *buf, size_t len, uint64_t off)
{
	int rv;

	if (f->kind == SIM_ON_MOUNT)
		return ON_MOUNT(f, pread, buf, len, off);
	if ((f->flags & O_ACCMODE) == O_WRONLY)
		return -EBADF;
	if (is_misaligned(f, len, off))
		return -EINVAL;
	rv = sim_volume_enter(f->volume, SIM_CALL_READ);
	return rv ? rv : (ssize_t)sim_volume_read(f->volume, f->ino, buf, len, off);
}

/* Like Linux, a full disk takes the blocks in front that it has room for. */
static ssize_t write_at(struct sim_file *f, const void *buf, size_t len, uint64_t off, bool sync)
{
	struct disk_op op = {.kind = DISK_WRITE, .off = off, .len = len, .data = buf};
	int rv;

	if (f->kind == SIM_ON_MOUNT)
		return ON_MOUNT(f, pwrite, buf, len, off);
	if ((f->flags & O_ACCMODE) == O_RDONLY)
		return -EBADF;
	if (is_misaligned(f, len, off))
		return -EINVAL;
	if (!len || sim_plant_drops_write(f))
		return (ssize_t)len;
	op.ino = f->ino;
	op.sync = sync && !sim_plant_drops_sync(f);
	rv = sim_volume_enter(f->volume, SIM_CALL_WRITE);
	while (!rv && op.len > DISK_BLOCK - off % DISK_BLOCK &&
	       disk_check(f->volume->disk, &op) == -ENOSPC)
		op.len = (off + op.len - 1) / DISK_BLOCK * DISK_BLOCK - off;
	if (!rv)
		rv = (int)sim_volume_do(f->volume, &op);
	return rv ? rv : (ssize_t)op.len;
}

static uint64_t size_of(const struct sim_file *f)
{
	struct stat st;

	disk_stat(f->volume->disk, f->ino, &st);
	return (uint64_t)st.st_size;
}

ssize_t sim_file_read_next(struct sim_file *f, void *buf, size_t len)
{
	const ssize_t n = f->kind == SIM_ON_VOLUME ? read_at(f, buf, len, f->position) : -EINVAL;

	if (n > 0)
		f->position += (uint64_t)n;
	return n;
}

ssize_t sim_file_write_next(struct sim_file *f, const void *buf, size_t len)
{
	ssize_t n;

	if (f->kind != SIM_ON_VOLUME)
		return -EINVAL;
	if (f->flags & O_APPEND)
		f->position = size_of(f);
	n = write_at(f, buf, len, f->position, f->flags & O_DSYNC);
	if (n > 0)
		f->position += (uint64_t)n;
	return n;
}

SIM_WRAPS(pread64);
ssize_t __wrap_pread64(int fd, void *buf, size_t len, off64_t off)
{
	struct sim_file *f = get(fd, true);

	return sim_file_put(f, f ? read_at(f, buf, len, (uint64_t)off) : -EBADF);
}

SIM_WRAPS(pwrite64);
ssize_t __wrap_pwrite64(int fd, const void *buf, size_t len, off64_t off)
{
	struct sim_file *f = get(fd, true);

	return sim_file_put(f,
			    f ? write_at(f, buf, len, (uint64_t)off, f->flags & O_DSYNC) : -EBADF);
}

SIM_WRAPS(pwritev64v2);
ssize_t __wrap_pwritev64v2(int fd, const struct iovec *iov, int count, off64_t off, int flags)
{
	struct sim_file *f = get(fd, false);
	size_t len = 0;
	uint8_t *all;
	ssize_t n;

	if (!f)
		return sim_result(-EBADF);
	for (int i = 0; i < count; i++)
		len += iov[i].iov_len;
	all = sim_realloc(NULL, len);
	len = 0;
	for (int i = 0; i < count; len += iov[i++].iov_len)
		memcpy(all + len, iov[i].iov_base, iov[i].iov_len);
	n = write_at(f, all, len, (uint64_t)off, flags & RWF_DSYNC);
	free(all);
	return sim_file_put(f, n);
}

SIM_WRAPS(sendfile64);
ssize_t __wrap_sendfile64(int to, int from, off64_t *off, size_t len)
{
	uint8_t block[DISK_BLOCK];
	const size_t most = len < sizeof block ? len : sizeof block;
	const ssize_t n = off ? pread(from, block, most, *off) : read(from, block, most);
	const ssize_t written = n > 0 ? write(to, block, (size_t)n) : n;

	if (off && written > 0)
		*off += written;
	if (!off && written >= 0 && written < n)
		lseek(from, written - n, SEEK_CUR);
	return written;
}

static off64_t seek(struct sim_file *f, off64_t off, int whence)
{
	if (whence != SEEK_SET && whence != SEEK_CUR && whence != SEEK_END)
		return -EINVAL;
	f->position = (uint64_t)off + (whence == SEEK_END   ? size_of(f)
				       : whence == SEEK_CUR ? f->position
							    : 0);
	return (off64_t)f->position;
}

SIM_WRAPS(lseek64);
off64_t __wrap_lseek64(int fd, off64_t off, int whence)
{
	struct sim_file *f = get(fd, false);

	return sim_file_put(f, f ? seek(f, off, whence) : -EBADF);
}

static int resize(struct sim_file *f, uint64_t size)
{
	if (f->kind == SIM_ON_MOUNT)
		return ON_MOUNT(f, truncate, size);
	if ((f->flags & O_ACCMODE) == O_RDONLY)
		return -EINVAL;
	return change(f->volume, SIM_CALL_RESIZE,
		      &(struct disk_op){.kind = DISK_TRUNCATE, .ino = f->ino, .off = size});
}

SIM_WRAPS(ftruncate64);
int __wrap_ftruncate64(int fd, off64_t size)
{
	struct sim_file *f = get(fd, true);

	return (int)sim_file_put(f, f ? resize(f, (uint64_t)size) : -EBADF);
}

SIM_WRAPS(fallocate64);
int __wrap_fallocate64(int fd, int mode, off64_t off, off64_t len)
{
	struct sim_file *f = get(fd, false);
	struct disk_op op = {.kind = DISK_ALLOCATE, .off = (uint64_t)off, .len = (uint64_t)len};

	if (!f)
		return (int)sim_result(-EBADF);
	if (mode & ~FALLOC_FL_KEEP_SIZE || len <= 0)
		return (int)sim_file_put(f, len <= 0 ? -EINVAL : -EOPNOTSUPP);
	op.ino = f->ino;
	op.sync = mode & FALLOC_FL_KEEP_SIZE;
	return (int)sim_file_put(f, change(f->volume, SIM_CALL_RESIZE, &op));
}

SIM_WRAPS(posix_fallocate64);
int __wrap_posix_fallocate64(int fd, off64_t off, off64_t len)
{
	return __wrap_fallocate64(fd, 0, off, len) ? errno : 0;
}

SIM_WRAPS(mmap64);
void *__wrap_mmap64(void *address, size_t len, int protection, int flags, int fd, off64_t off)
{
	struct sim_file *f;
	uint8_t *content;

	if (!sim_self() || flags & MAP_ANONYMOUS)
		return __real_mmap64(address, len, protection, flags, fd, off);
	f = get(fd, false);
	content = f ? sim_volume_map(f->volume, f->ino, (uint64_t)off + len) + off : MAP_FAILED;
	sim_file_put(f, f ? 0 : -EBADF);
	if (content == MAP_FAILED)
		return content;
	/* A second view of the same pages, which its owner can replace or unmap. */
	return mremap(content, 0, len, MREMAP_MAYMOVE | (flags & MAP_FIXED ? MREMAP_FIXED : 0),
		      address);
}

/* ---- durability ---- */

/* After a failed sync Linux takes the cached pages for clean, and never writes them. Direct I/O caches none. */
static int sync_file(struct sim_file *f)
{
	int rv;

	if (f->kind == SIM_ON_MOUNT)
		return f->ops->sync ? f->ops->sync(f->object) : 0;
	if (sim_plant_drops_sync(f))
		return 0;
	rv = sim_volume_enter(f->volume, SIM_CALL_SYNC);
	if (rv && !(f->flags & O_DIRECT))
		disk_fail_sync(f->volume->disk, f->ino);
	return rv ? rv
		  : (int)sim_volume_do(f->volume,
				       &(struct disk_op){.kind = DISK_FSYNC, .ino = f->ino});
}

SIM_WRAPS(fsync);
int __wrap_fsync(int fd)
{
	struct sim_file *f;

	if (fd >= CLIENTS_FD_FIRST && clients_sync)
		return (int)sim_result(clients_sync(fd));
	f = get(fd, true);
	return (int)sim_file_put(f, f ? sync_file(f) : -EBADF);
}

SIM_WRAPS(fdatasync);
int __wrap_fdatasync(int fd)
{
	return __wrap_fsync(fd);
}

/* It starts write-back, and promises nothing. */
SIM_WRAPS(sync_file_range);
int __wrap_sync_file_range(int fd, off64_t off, off64_t len, unsigned flags)
{
	struct sim_file *f = get(fd, false);

	return (int)sim_file_put(f, f ? 0 : -EBADF);
}

SIM_WRAPS(posix_fadvise64);
int __wrap_posix_fadvise64(int fd, off64_t off, off64_t len, int advice)
{
	return 0;
}

/* ---- attributes ---- */

int sim_inode_stat(struct sim_volume *v, uint64_t ino, struct stat *st)
{
	const int rv = disk_stat(v->disk, ino, st);

	st->st_dev = v->is_mappable ? 2 : 1;
	return rv;
}

int sim_inode_chmod(struct sim_volume *v, uint64_t ino, mode_t mode)
{
	return change(v, SIM_CALL_ATTR,
		      &(struct disk_op){.kind = DISK_SETATTR,
					.ino = ino,
					.flags = DISK_SET_MODE,
					.mode = mode});
}

int sim_inode_chown(struct sim_volume *v, uint64_t ino, uid_t uid, gid_t gid)
{
	struct disk_op op = {.kind = DISK_SETATTR, .ino = ino, .uid = uid, .gid = gid};

	op.flags = (uid != (uid_t)-1 ? DISK_SET_UID : 0) | (gid != (gid_t)-1 ? DISK_SET_GID : 0);
	return change(v, SIM_CALL_ATTR, &op);
}

/* The disk keeps one time, that of the last modification. */
int sim_inode_utimens(struct sim_volume *v, uint64_t ino, const struct timespec times[2])
{
	struct disk_op op = {.kind = DISK_SETATTR, .ino = ino, .flags = DISK_SET_MTIME};
	struct timespec t = times ? times[1] : (struct timespec){.tv_nsec = UTIME_NOW};

	if (t.tv_nsec == UTIME_OMIT)
		return 0;
	if (t.tv_nsec == UTIME_NOW)
		clock_gettime(CLOCK_REALTIME, &t);
	op.mtime_s = t.tv_sec;
	op.mtime_ns = (uint32_t)t.tv_nsec;
	return change(v, SIM_CALL_ATTR, &op);
}

static int stat_fd(int fd, int flags, struct stat *st)
{
	struct sim_file *f = get(fd, true);

	if (!f)
		return (int)sim_result(-EBADF);
	return (int)sim_file_put(f, f->kind == SIM_ON_MOUNT
					    ? ON_MOUNT(f, stat, flags, st)
					    : sim_inode_stat(f->volume, f->ino, st));
}

SIM_WRAPS(fstat64);
int __wrap_fstat64(int fd, struct stat64 *st)
{
	return sim_self() ? stat_fd(fd, 0, (struct stat *)st) : __real_fstat64(fd, st);
}

SIM_WRAPS(statx);
int __wrap_statx(int fd, const char *path, int flags, unsigned mask, struct statx *out)
{
	struct stat st = {0};

	if (*path ? fstatat(fd, path, &st, flags) : stat_fd(fd, flags & AT_STATX_SYNC_TYPE, &st))
		return -1;
	*out = (struct statx){.stx_mask = STATX_TYPE | STATX_MODE | STATX_INO | STATX_SIZE |
					  STATX_NLINK,
			      .stx_nlink = (uint32_t)st.st_nlink,
			      .stx_mode = (uint16_t)st.st_mode,
			      .stx_ino = st.st_ino,
			      .stx_size = (uint64_t)st.st_size};
	return 0;
}

SIM_WRAPS(fchmod);
int __wrap_fchmod(int fd, mode_t mode)
{
	struct sim_file *f = get(fd, false);

	return (int)sim_file_put(f, f ? sim_inode_chmod(f->volume, f->ino, mode) : -EBADF);
}

SIM_WRAPS(fchown);
int __wrap_fchown(int fd, uid_t uid, gid_t gid)
{
	struct sim_file *f = get(fd, false);

	return (int)sim_file_put(f, f ? sim_inode_chown(f->volume, f->ino, uid, gid) : -EBADF);
}

SIM_WRAPS(futimens);
int __wrap_futimens(int fd, const struct timespec times[2])
{
	struct sim_file *f = get(fd, false);

	return (int)sim_file_put(f, f ? sim_inode_utimens(f->volume, f->ino, times) : -EBADF);
}

SIM_WRAPS(fstatvfs64);
int __wrap_fstatvfs64(int fd, struct statvfs64 *out)
{
	struct sim_file *f = get(fd, false);
	uint64_t all, used;

	if (!f)
		return (int)sim_result(-EBADF);
	all = disk_capacity(f->volume->disk) / DISK_BLOCK;
	used = disk_used(f->volume->disk) / DISK_BLOCK;
	*out = (struct statvfs64){.f_bsize = DISK_BLOCK, .f_frsize = DISK_BLOCK, .f_blocks = all};
	out->f_bfree = out->f_bavail = all > used ? all - used : 0;
	return (int)sim_file_put(f, 0);
}

SIM_WRAPS(fstatfs64);
int __wrap_fstatfs64(int fd, struct statfs64 *out)
{
	*out = (struct statfs64){.f_type = EXT4_SUPER_MAGIC, .f_bsize = DISK_BLOCK};
	return 0;
}
