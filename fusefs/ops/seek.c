/* lseek(2) with SEEK_DATA or SEEK_HOLE. The kernel answers every other kind itself. */
#include "ops/ops.h"

#include <errno.h>
#include <unistd.h>
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/request.h"
#include "seek.h"

/* The offset of the next data or hole from `off` on, or -errno. The kernel writes no dirty page back before it asks, so a
 * file that may be mapped counts as having no holes. */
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
	if (found != (finds_data ? off : st.st_size) && fsd_handles_may_map(fs, inode->id))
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
