/* See pages.h. */
#include "core/pages.h"

#include <errno.h>
#include <pthread.h>
#include <sys/param.h>
#include <unistd.h>
#include "core/inode.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "scope.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* every inode's `refill` */

void fsd_pages_drop_begin(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	fsd_refill_drop_begin(&inode->refill);
}

void fsd_pages_drop_end(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	fsd_refill_drop_end(&inode->refill);
}

int fsd_pages_drop(struct fsd *fs, uint64_t number, uint64_t off, uint64_t len)
{
	struct fsd_inode *inode;
	int rv;

	if (off >= WREP_BEYOND_ALL_PAGES)
		return fsd_session_invalidate(fs->session, number, FSD_ATTRIBUTES_ONLY, 0);
	inode = fsd_inode_find(fs, number);
	if (!inode)
		return -ENOENT;
	fsd_pages_drop_begin(inode);
	rv = fsd_session_invalidate(fs->session, number, off, len);
	fsd_pages_drop_end(inode);
	fsd_inode_unref(fs, inode);
	return rv;
}

int fsd_pages_drop_all(struct fsd_inode *inode, int device_fd)
{
	int rv;

	fsd_pages_drop_begin(inode);
	rv = fsd_forget_inode(device_fd, inode->id);
	fsd_pages_drop_end(inode);
	return rv;
}

void fsd_pages_read(struct fsd_inode *inode, uint64_t off, size_t len, pid_t tid)
{
	const uint64_t page_bytes = (uint64_t)getpagesize();
	const struct fsd_extent pages = {off, roundup(off + len, page_bytes)};
	LOCK_SCOPE(lock);

	fsd_refill_read(&inode->refill, pages, tid);
}

enum fsd_refilled fsd_pages_write_begin(struct fsd_inode *inode, uint64_t off, size_t len,
					pid_t tid)
{
	LOCK_SCOPE(lock);

	return fsd_refill_write_begin(&inode->refill, (struct fsd_extent){off, off + len}, tid);
}

enum fsd_refilled fsd_pages_write_end(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	return fsd_refill_write_end(&inode->refill);
}
