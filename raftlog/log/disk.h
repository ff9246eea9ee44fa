/* The disk beneath the log: one directory. The simulator has one of its own. */
#ifndef RAFTLOG_LOG_DISK_H
#define RAFTLOG_LOG_DISK_H

#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

/* All functions return 0 / a count / a handle, or -errno. Names are relative to the directory. */
struct rlog_disk {
	/* Open (or make, `create`, exclusively) a file for direct, synchronous-data I/O. The handle
	 * is >= 0; for the real disk it is a file descriptor with O_DIRECT. */
	int (*open)(struct rlog_disk *d, const char *name, bool create);
	int (*close)(struct rlog_disk *d, int handle);
	int64_t (*size)(struct rlog_disk *d, int handle);
	/* The inode number, which tells a file from its copy; 0: unknown. */
	uint64_t (*inode)(struct rlog_disk *d, int handle);
	/* Is the open file removed, while another has its `name`? False if that is unknown. Cheap enough for each write. */
	bool (*is_supplanted)(struct rlog_disk *d, int handle, const char *name);
	/* Buffers, offsets and lengths are multiples of RLOG_BLOCK. Short counts only at end of file
	 * (pread); pwritev is all or -errno, and durable when it returns. */
	int64_t (*pread)(struct rlog_disk *d, int handle, void *buf, size_t len, uint64_t off);
	int64_t (*pwritev)(struct rlog_disk *d, int handle, const struct iovec *iov, int iov_count,
			   uint64_t off);
	/* The file's first bytes, zeros, durable as well, while others write: see disk.c. NULL: pwritev does it. */
	int (*write_zeros)(struct rlog_disk *d, int handle, uint64_t bytes);
	/* Gives an empty file that many zeros, durably, without writing them. NULL or -EOPNOTSUPP: they must be written. */
	int (*allocate)(struct rlog_disk *d, int handle, uint64_t bytes);
	/* Wait until what a process that was killed had begun to write to the file is written, and make that durable. */
	int (*settle)(struct rlog_disk *d, int handle);
	/* If `to` exists, the first returns -EEXIST, and the second replaces it. */
	int (*rename)(struct rlog_disk *d, const char *from, const char *to);
	int (*replace)(struct rlog_disk *d, const char *from, const char *to);
	int (*unlink)(struct rlog_disk *d, const char *name);
	int (*sync_dir)(struct rlog_disk *d);
	/* Bytes that are free, or NULL: not known. */
	uint64_t (*space)(struct rlog_disk *d);
	/* Calls `each` for every name; the order is not defined. */
	int (*list)(struct rlog_disk *d, void (*each)(void *arg, const char *name), void *arg);
	/* A write with RWF_DSYNC costs twice as much as `pwritev`, so io_uring should make none. */
	bool avoids_dsync;
};

#define RLOG_BLOCK 4096

/* Opens the directory `path` as the log's disk. */
int rlog_disk_open(struct rlog_disk **out, const char *path);
/* Like rlog_disk_open(), but every call that would change something returns -EROFS. */
int rlog_disk_open_read_only(struct rlog_disk **out, const char *path);
/* The descriptor of such a disk's directory, which stays the disk's. */
int rlog_disk_fd(struct rlog_disk *d);
void rlog_disk_close(struct rlog_disk *d);

#endif
