/* Requests name a thing by the number of its directory and its name there; walrepl knows it by its path.
 * A removed directory answers ENOENT, as on a local disk. One that a snapshot transfer has taken away answers ESTALE, on which
 * the kernel walks the path again.
 *
 * A directory may be renamed between any two requests, by a program here or on another node. So a path is made of it and
 * led somewhere while no directory gets another one (wrep_paths_hold()). What takes a name to the log may still meet a
 * rename there: then the log refuses it, and the request is made again (request.h).
 */
#include "ops/path.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "node/identity.h"
#include "ops/inode.h"

#define NAME_BYTES 255

int fsd_path(struct fsd *fs, fuse_ino_t parent, const char *name, char path[FSD_PATH_SIZE])
{
	struct fsd_inode *inode;
	int rv;

	if (strlen(name) > NAME_BYTES)
		return -ENAMETOOLONG;
	if (parent == FUSE_ROOT_ID) {
		strcpy(path, name);
		return 0;
	}
	inode = fsd_inode_find(fs, parent);
	if (!inode)
		return -ESTALE;
	rv = inode->dir ? wrep_dir_check(inode->dir) : -ENOTDIR;
	if (!rv &&
	    snprintf(path, FSD_PATH_SIZE, "%s/%s", wrep_dir_path(inode->dir), name) >= FSD_PATH_SIZE)
		rv = -ENAMETOOLONG;
	fsd_inode_unref(fs, inode);
	return rv;
}

mode_t fsd_directory_mode(struct fsd *fs, fuse_ino_t directory, gid_t *group)
{
	struct fsd_inode *inode;
	struct stat st;
	int rv;

	if (directory == FUSE_ROOT_ID) {
		rv = fstat(fs->top_fd, &st);
	} else {
		inode = fsd_inode_find(fs, directory);
		rv = inode && inode->dir ? wrep_dir_stat(inode->dir, &st) : -ESTALE;
		if (inode)
			fsd_inode_unref(fs, inode);
	}
	if (!rv && group)
		*group = st.st_gid;
	return rv ? 0 : st.st_mode;
}

struct wrep_new_file fsd_new_file(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, mode_t mode)
{
	const struct fuse_ctx *ctx = fuse_req_ctx(req);
	struct wrep_new_file as = {.mode = mode & 07777, .uid = ctx->uid, .gid = ctx->gid};
	gid_t group = 0;

	if (fsd_directory_mode(fs, parent, &group) & S_ISGID) {
		as.gid = group;
		as.mode |= S_ISDIR(mode) ? S_ISGID : 0;
	}
	return as;
}

bool fsd_is_hidden(fuse_ino_t parent, const char *name)
{
	return parent == FUSE_ROOT_ID && !strncmp(name, FSD_STATE_DIR, strlen(FSD_STATE_DIR));
}
