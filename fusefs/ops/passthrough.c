#include "ops/passthrough.h"

#include <pthread.h>
#include "ops/inode.h"

#if FSD_LIBFUSE_HAS_PASSTHROUGH

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* the inodes' `backing_` fields */

/* All opens of a -shm share one backing id: the kernel wants that. */
bool fsd_backing_get(fuse_req_t req, struct fsd_inode *inode, struct fuse_file_info *fi)
{
	pthread_mutex_lock(&lock);
	if (!inode->backing_id)
		inode->backing_id = fuse_passthrough_open(req, wrep_file_fd(inode->file));
	if (inode->backing_id > 0) {
		fi->backing_id = inode->backing_id;
		inode->backing_opens++;
	} else {
		inode->backing_id = 0;
	}
	pthread_mutex_unlock(&lock);
	return fi->backing_id;
}

void fsd_backing_put(fuse_req_t req, struct fsd_inode *inode)
{
	pthread_mutex_lock(&lock);
	if (!--inode->backing_opens && req) {
		fuse_passthrough_close(req, inode->backing_id);
		inode->backing_id = 0;
	}
	pthread_mutex_unlock(&lock);
}

#else /* every -shm is cached (mount/kernel.c), so nobody comes here */

bool fsd_backing_get(fuse_req_t req, struct fsd_inode *inode, struct fuse_file_info *fi)
{
	return false;
}

void fsd_backing_put(fuse_req_t req, struct fsd_inode *inode)
{
}

#endif
