/* Hard links. The kernel holds the locks of the file and of the directory until the answer. */
#include "ops/ops.h"

#include <errno.h>
#include "core/inode.h"
#include "core/request.h"
#include "core/settle.h"
#include "unnamed.h"

static int start_link(struct fsd_pend *pend, const char *path)
{
	int rv;

	fsd_settle_heard(pend->fs, pend->inode);
	if (fsd_name_cache_hides(pend->parent, pend->name))
		return -ESTALE;
	rv = pend->inode->file ? fsd_request_check_name(pend) : -EPERM;
	if (!rv)
		rv = fsd_inode_attr(pend->inode, &pend->setattr.before);
	return rv ? rv : wrep_link_any(pend->fs->wrep, pend->inode->file, path, &pend->op);
}

/* Answers a LINK request. If the link was made, the call succeeds even if another node has removed the file since. */
static void reply_link(struct fsd_pend *pend, int result)
{
	struct fuse_entry_param entry = {.ino = pend->ino};

	fsd_name_cache_creation_ends(pend->parent, pend->name, result);
	if (result) {
		fuse_reply_err(pend->req, -result);
		return;
	}
	fsd_size_changing(pend->inode);
	if (fsd_inode_attr(pend->inode, &entry.attr))
		entry.attr = pend->setattr.before;
	fsd_name_cache_leads_to(pend->fs, pend->parent, pend->name, pend->inode);
	fsd_inode_looked_up(pend->fs, pend->inode);
	if (fsd_cache_holds_reply(pend->req, pend->inode, &entry, FSD_SIZE_KEEPS))
		return;
	if (fuse_reply_entry(pend->req, &entry))
		fsd_inode_forget(pend->fs, entry.ino, 1);
}

void fsd_op_link(fuse_req_t req, fuse_ino_t ino, fuse_ino_t parent, const char *name)
{
	static const struct fsd_request_kind kind = {.needs_inode = true,
						     .start_at = start_link,
						     .reply = reply_link};

	fsd_request_begin(req, &kind,
			  &(struct fsd_pend){.ino = ino, .parent = parent, .name = name});
}
