/* Extended attributes.
 *
 * Where there are any, the kernel asks for `security.capability` before it writes to a file of which it does not know that
 * it has none: before the first write behind each look at its attributes. In WAL mode that is never, and four times in a
 * commit with journal_mode=DELETE, of some 30 requests. So they are there only if somebody wants them (--xattrs). Else the
 * first request is answered with ENOSYS, and the kernel asks no more.
 *
 * Whoever may read the mount point, or a file, may ask this node for
 *
 *   user.dqlitefs.role      leader: programs can write here; else follower
 *   user.dqlitefs.leader    the address of the node that leads; empty: none is known
 *
 * and of a file for its version, checksum and lag, as `status` has them. No list has these, so no copy takes them along.
 */
#include "ops/ops.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include "core/admission.h"
#include "core/inode.h"
#include "core/request.h"
#include "core/settle.h"

#define OWN "user.dqlitefs."

static bool is_own(const char *name)
{
	return !strncmp(name, OWN, strlen(OWN));
}

/* What `name` says of this node, or of `file`; -ENODATA. */
static int tell(struct fsd *fs, struct wrep_file *file, const char *name,
		char value[WREP_XATTR_ROOM])
{
	const char *what = name + strlen(OWN);
	struct wrep_committed c;
	struct rlog_status status;

	if (!strcmp(what, "role"))
		return sprintf(value, "%s", wrep_leads(fs->wrep) ? "leader" : "follower");
	if (!strcmp(what, "leader")) {
		rlog_status(wrep_log(fs->wrep), &status);
		return sprintf(value, "%s", status.leader_address);
	}
	if (!file || wrep_file_committed(file, &c))
		return -ENODATA;
	if (!strcmp(what, "version"))
		return sprintf(value, "%" PRIu64, c.version);
	if (!strcmp(what, "checksum"))
		return sprintf(value, "%016" PRIx64, c.checksum);
	return strcmp(what, "lag") ? -ENODATA : sprintf(value, "%" PRIu64, c.lag);
}

static void reply(fuse_req_t req, const void *bytes, ssize_t len, size_t size)
{
	if (len < 0)
		fsd_reply_read_err(req, (int)len);
	else if (!size)
		fuse_reply_xattr(req, (size_t)len);
	else if ((size_t)len > size)
		fuse_reply_err(req, ERANGE);
	else
		fuse_reply_buf(req, bytes, (size_t)len);
}

/* Answer with the value of `name`; without a name, with the list of names. */
static void read_attributes(fuse_req_t req, fuse_ino_t ino, const char *name, size_t size)
{
	struct fsd *fs = fsd_of(req);
	char bytes[WREP_XATTR_ROOM];
	struct fsd_inode *inode;
	struct wrep_file *file;
	struct wrep_dir *dir;
	ssize_t len;

	if (!fs->xattrs) {
		fuse_reply_err(req, ENOSYS);
		return;
	}
	if (!fsd_enter(fs, req))
		return;
	inode = fsd_inode_find(fs, ino); /* the directory at the top has none */
	file = inode ? inode->file : NULL;
	dir = inode ? inode->dir : NULL;
	if (!inode && ino != FUSE_ROOT_ID)
		len = -ESTALE;
	else if (!name)
		len = wrep_xattr_list(file, dir, bytes);
	else if (is_own(name))
		len = tell(fs, file, name, bytes);
	else
		len = wrep_xattr_get(file, dir, name, bytes);
	reply(req, bytes, len, size);
	if (inode)
		fsd_inode_unref(fs, inode);
	fsd_leave(fs);
}

void fsd_op_getxattr(fuse_req_t req, fuse_ino_t ino, const char *name, size_t size)
{
	read_attributes(req, ino, name, size);
}

void fsd_op_listxattr(fuse_req_t req, fuse_ino_t ino, size_t size)
{
	read_attributes(req, ino, NULL, size);
}

static int start_change(struct fsd_pend *pend)
{
	struct fsd_inode *inode = pend->inode;
	struct wrep_xattr_wish wish = {.name = pend->name,
				       .size = pend->size,
				       .flags = pend->flags};
	int rv;

	if (fsd_pend_keep_bytes(pend))
		pend->request.waits_ms = WREP_WAITS_LONG;
	wish.value = pend->bytes;
	fsd_settle_heard(pend->fs, inode);
	rv = fsd_request_check_name(pend);
	return rv ? rv : wrep_xattr_set(inode->file, inode->dir, &wish, &pend->op);
}

/* Without `bytes` the attribute is removed. */
static void change(fuse_req_t req, const struct fsd_pend *args)
{
	static const struct fsd_request_kind kind = {.needs_inode = true, .start = start_change};

	if (!fsd_of(req)->xattrs)
		fuse_reply_err(req, ENOSYS);
	else if (is_own(args->name))
		fuse_reply_err(req, EPERM);
	else if (args->ino == FUSE_ROOT_ID)
		fuse_reply_err(req, EOPNOTSUPP);
	else
		fsd_request_begin(req, &kind, args);
}

void fsd_op_setxattr(fuse_req_t req, fuse_ino_t ino, const char *name, const char *value,
		     size_t size, int flags)
{
	change(req, &(struct fsd_pend){.ino = ino,
				       .name = name,
				       .bytes = size ? value : "",
				       .size = size,
				       .flags = flags});
}

void fsd_op_removexattr(fuse_req_t req, fuse_ino_t ino, const char *name)
{
	change(req, &(struct fsd_pend){.ino = ino, .name = name});
}
