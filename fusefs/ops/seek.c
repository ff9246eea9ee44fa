/* lseek(2) with SEEK_DATA or SEEK_HOLE. The kernel answers every other kind itself. */
#include "ops/ops.h"

#include <errno.h>
#include <unistd.h>
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/request.h"
#include "seek.h"

/* The kernel writes no dirty page back before it asks, so a mapping may have filled any hole. A mapping that can be written needs a
 * handle with O_RDWR, and keeps it open. */
static bool may_have_dirty_pages(struct fsd *fs, uint64_t inode)
{
	struct fsd_open_handle handle;
	uint64_t number = 0;

	while (fsd_handles_next(fs, &number, &handle))
		if (handle.inode == inode && handle.is_writable && handle.is_readable)
			return true;
	return false;
}

/* The offset, or -errno. */
static int64_t seek(struct fsd *fs, struct fsd_inode *inode, off_t off, bool finds_data)
{
	struct stat st;
	const int rv = fsd_inode_attr(inode, &st);
	off_t found;

	if (rv)
		return rv;
	if (off < 0 || off >= st.st_size)
		return -ENXIO;
	found = (off_t)wrep_file_seek(inode->file, (uint64_t)off, (uint64_t)st.st_size, finds_data);
	if (found != (finds_data ? off : st.st_size) && may_have_dirty_pages(fs, inode->id))
		return finds_data ? off : st.st_size;
	return finds_data && found == st.st_size ? -ENXIO : found;
}

void fsd_op_lseek(fuse_req_t req, fuse_ino_t ino, off_t off, int whence, struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_inode *inode = fsd_handle_of(fs, fi)->inode;
	int64_t result;

	if (!fsd_enter(fs, req))
		return;
	result = seek(fs, inode, off, whence == SEEK_DATA);
	if (result < 0)
		fuse_reply_err(req, (int)-result);
	else
		fuse_reply_lseek(req, result);
	fsd_leave(fs);
}
