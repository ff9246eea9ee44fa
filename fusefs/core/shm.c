#include "core/shm.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include "base/log.h"
#include "core/inode.h"
#include "guarded.h"
#include "mount/numbers.h"
#include "mount/session.h"

#define RETRIEVE_TIMEOUT_NS (5 * RLOG_NS_PER_S)

/* A leaf. It guards the inodes' `backing_` fields, too. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t answered = PTHREAD_COND_INITIALIZER;

/* Opens a -shm without passthrough: duplicates the descriptor of its backing file into inode->backing_id, and records it
 * for the guard. A duplicate is needed because walrepl closes its files while the kernel may still write pages back.
 * Returns 0 or -errno. */
static int open_cached(struct fsd *fs, struct fsd_inode *inode) REQUIRES(lock)
{
	int rv, fd = fcntl(wrep_file_fd(inode->file), F_DUPFD_CLOEXEC, 0);

	if (fd < 0)
		return -errno;
	rv = fsd_numbers_set_shm(fs->numbers, fd, inode->id);
	if (rv)
		close(fd);
	else
		inode->backing_id = fd;
	return rv;
}

/* Opens a -shm with FUSE passthrough, and puts its backing ID into `fi`. The kernel wants all opens to share one ID. 0, or
 * -EIO with a log line. */
static int pass_through(fuse_req_t req, struct fsd_inode *inode, struct fuse_file_info *fi)
	REQUIRES(lock)
{
#if FSD_LIBFUSE_HAS_PASSTHROUGH /* else every -shm is cached (mount/kernel.c) */
	if (inode->backing_id <= 0)
		inode->backing_id = fuse_passthrough_open(req, wrep_file_fd(inode->file));
	fi->backing_id = inode->backing_id;
#endif
	if (inode->backing_id > 0)
		return 0;
	fsd_log('E', "cannot open by passthrough file=%s: its backing file must lie on a tmpfs",
		wrep_file_name(inode->file));
	return -EIO;
}

int fsd_shm_open(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode, struct fuse_file_info *fi)
{
	int rv = 0;

	pthread_mutex_lock(&lock);
	if (!fs->cached_shm)
		rv = pass_through(req, inode, fi);
	else if (!inode->backing_opens)
		rv = open_cached(fs, inode);
	inode->backing_opens += !rv;
	pthread_mutex_unlock(&lock);
	return rv;
}

void fsd_shm_release(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode)
{
	pthread_mutex_lock(&lock);
	assert(inode->backing_opens > 0);
	if (!--inode->backing_opens && (fs->cached_shm || req)) {
		if (fs->cached_shm) {
			fsd_numbers_set_shm(fs->numbers, inode->backing_id, 0);
			close(inode->backing_id);
		} else {
#if FSD_LIBFUSE_HAS_PASSTHROUGH
			fuse_passthrough_close(req, inode->backing_id);
#endif
		}
		inode->backing_id = 0;
	}
	pthread_mutex_unlock(&lock);
}

void fsd_shm_forget(struct fsd *fs, int backing_id)
{
	/* FUSE_DEV_IOC_BACKING_CLOSE, for which libfuse needs a request */
	if (backing_id > 0)
		ioctl(fsd_session_device(fs->session), _IOW(229, 2, uint32_t), &backing_id);
}

void fsd_cached_shm_read(fuse_req_t req, const struct fsd_inode *inode, size_t size, off_t off)
{
	struct fuse_bufvec bytes = FUSE_BUFVEC_INIT(size);

	bytes.buf[0].flags = FUSE_BUF_IS_FD | FUSE_BUF_FD_SEEK;
	bytes.buf[0].fd = inode->backing_id;
	bytes.buf[0].pos = off;
	fuse_reply_data(req, &bytes, FUSE_BUF_NO_SPLICE);
}

void fsd_cached_shm_write(fuse_req_t req, const struct fsd_inode *inode, const char *buf,
			  size_t size, off_t off)
{
	const ssize_t written = pwrite(inode->backing_id, buf, size, off);

	if (written < 0)
		fuse_reply_err(req, errno);
	else
		fuse_reply_write(req, (size_t)written);
}

/* The caller frees it when it is answered. The reply frees it when the caller has given up. */
struct retrieval {
	enum { WAITING, ANSWERED, ABANDONED } state;
	ssize_t len;
	char bytes[256];
};

void fsd_op_retrieve_reply(fuse_req_t req, void *cookie, fuse_ino_t ino, off_t off,
			   struct fuse_bufvec *bytes)
{
	struct retrieval *r = cookie;
	struct fuse_bufvec to = FUSE_BUFVEC_INIT(sizeof(r->bytes));

	to.buf[0].mem = r->bytes;
	pthread_mutex_lock(&lock);
	if (r->state == ABANDONED) {
		free(r);
	} else {
		r->len = fuse_buf_copy(&to, bytes, 0);
		r->state = ANSWERED;
		pthread_cond_broadcast(&answered);
	}
	pthread_mutex_unlock(&lock);
	fuse_reply_none(req);
}

bool fsd_cached_shm_retrieve(struct fsd *fs, uint64_t number, void *buf, size_t len)
{
	const uint64_t until_ns = rlog_clock_ns() + RETRIEVE_TIMEOUT_NS;
	struct retrieval *r = calloc(1, sizeof(*r));
	bool whole;

	assert(len <= sizeof(r->bytes));
	if (!r || fsd_session_retrieve(fs->session, number, len, r)) {
		free(r);
		return false;
	}
	pthread_mutex_lock(&lock);
	while (r->state == WAITING && !rlog_cond_wait(&answered, &lock, until_ns))
		;
	whole = r->state == ANSWERED && r->len == (ssize_t)len;
	if (whole)
		memcpy(buf, r->bytes, len);
	if (r->state == ANSWERED)
		free(r);
	else
		r->state = ABANDONED;
	pthread_mutex_unlock(&lock);
	return whole;
}
