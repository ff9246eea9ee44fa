/* The daemon clears the bits, and not the kernel (FUSE_HANDLE_KILLPRIV_V2). The kernel would skip writes that bypass its cache
 * and opens with O_TRUNC, and it would judge by a mode that another node may have changed.
 *
 * The entry sets the owner -1, which clears the bits of whatever mode the file has by then. So it never undoes a chmod on
 * another node. The request waits for the entry, so no node ever shows the new content with the old bits.
 */
#include "core/killpriv.h"

#include <assert.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include "base/owners.h"
#include "base/process.h"
#include "core/inode.h"
#include "core/request.h"
#include "mount/session.h"

static atomic_bool kernel_tells;

void fsd_killpriv_init(struct fuse_conn_info *conn)
{
	atomic_store(&kernel_tells, FSD_CAP_HANDLE_KILLPRIV != 0 &&
					    fuse_set_feature_flag(conn, FSD_CAP_HANDLE_KILLPRIV));
}

enum fsd_killpriv fsd_killpriv_of_file(const struct fuse_file_info *fi)
{
	if (fi->writepage) /* a local disk keeps them, too */
		return FSD_KILLPRIV_NO;
	if (!atomic_load(&kernel_tells))
		return FSD_KILLPRIV_UNLESS_CAPABLE;
	return fsd_fi_kills_suidgid(fi) ? FSD_KILLPRIV_YES : FSD_KILLPRIV_NO;
}

enum fsd_killpriv fsd_killpriv_of_setattr(int valid)
{
	if (valid & FUSE_SET_ATTR_MODE)
		return FSD_KILLPRIV_NO;
	if (valid & (FUSE_SET_ATTR_UID | FUSE_SET_ATTR_GID | FUSE_SET_ATTR_KILL_SUID))
		return FSD_KILLPRIV_YES;
	if (!valid) /* chown(2) to -1 and -1, for which the kernel checks nothing */
		return FSD_KILLPRIV_IF_OWNER;
	return valid & FUSE_SET_ATTR_SIZE && !atomic_load(&kernel_tells)
		       ? FSD_KILLPRIV_UNLESS_CAPABLE
		       : FSD_KILLPRIV_NO;
}

/* The change that the request causes; `valid` is 0 if there is none. */
static struct wrep_attr change_for(const struct fsd_pend *pend, struct wrep_file *file)
{
	const enum wrep_kind kind = file ? wrep_file_kind(file) : WREP_SHM;
	const struct wrep_attr none = {0};
	struct fsd_rights rights;
	struct stat st;

	if (!pend->killpriv || (kind != WREP_DB && kind != WREP_LOCAL) ||
	    wrep_file_stat(file, &st) || !S_ISREG(st.st_mode) ||
	    !(st.st_mode & (S_ISUID | S_ISGID)))
		return none;
	fsd_owners_to_local(&fsd_node_owners, &st);
	rights = fsd_process_rights(pend->tid, &st);
	if ((pend->killpriv == FSD_KILLPRIV_UNLESS_CAPABLE && rights.keeps_set_id) ||
	    (pend->killpriv == FSD_KILLPRIV_IF_OWNER && !rights.is_owner))
		return none;
	/* Without the group's right to execute, set-group-ID is cleared only for a stranger to the group. */
	if ((st.st_mode & (S_ISGID | S_IXGRP)) == S_ISGID && !rights.is_in_group &&
	    !rights.keeps_set_id)
		return (struct wrep_attr){.valid = WREP_ATTR_MODE, .mode = st.st_mode & 01777};
	if (!(st.st_mode & (S_ISUID | S_IXGRP)))
		return none;
	return (struct wrep_attr){.valid = WREP_ATTR_UID, .uid = (uid_t)-1};
}

struct change {
	struct wrep_op op; /* first */
	struct fsd *fs;
	struct fsd_inode *inode; /* a reference */
	struct fsd_pend *pend;	 /* a reference; NULL: the request does not wait */
	int (*next)(struct fsd_pend *pend);
};

static void changed(struct wrep_op *op, int result)
{
	struct change *c = (struct change *)op;

	assert(result != WREP_PENDING);
	if (!result) /* the kernel keeps the mode of a database */
		fsd_session_invalidate(c->fs->session, c->inode->id, FSD_ATTRIBUTES_ONLY, 0);
	if (c->pend) {
		if (!result)
			result = c->next(c->pend);
		if (result != WREP_PENDING)
			fsd_request_done(&c->pend->op, result);
		fsd_pend_unref(c->pend);
	}
	fsd_inode_unref(c->fs, c->inode);
	free(c);
}

int fsd_killpriv_then(struct fsd_pend *pend, struct fsd_inode *inode,
		      int (*next)(struct fsd_pend *pend))
{
	const struct wrep_attr attr = change_for(pend, inode->file);
	/* The entry precedes the content even if the request cannot wait. */
	const bool waits = attr.valid && fsd_pend_prepare_wait(pend, inode);
	struct change *c;
	int rv;

	if (!attr.valid)
		return next(pend);
	c = fsd_pend_keep_bytes(pend) ? malloc(sizeof(*c)) : NULL;
	if (!c)
		return -ENOMEM;
	*c = (struct change){{.done = changed, .tid = pend->tid, .in_vain = pend->op.in_vain},
			     pend->fs,
			     fsd_inode_find(pend->fs, inode->id),
			     waits ? fsd_pend_ref(pend) : NULL,
			     next};
	rv = wrep_file_setattr(inode->file, &attr, &c->op);
	if (rv != WREP_PENDING)
		changed(&c->op, rv);
	if (waits)
		return WREP_PENDING;
	return rv < 0 ? rv : next(pend); // NOLINT(clang-analyzer-unix.Malloc): changed() frees it
}
