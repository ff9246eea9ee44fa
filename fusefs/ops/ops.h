/* The FUSE operations: their table, and the handler of each. ops.c says how to add one. [request threads] */
#ifndef FUSEFS_OPS_H
#define FUSEFS_OPS_H

#include "mount/fuse.h"

extern const struct fuse_lowlevel_ops fsd_ops;

/* lookup.c: names looked up and forgotten */
void fsd_op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name);
void fsd_op_forget(fuse_req_t req, fuse_ino_t ino, uint64_t lookups);
void fsd_op_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets);

/* name.c: names made, removed and changed */
void fsd_op_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode);
void fsd_op_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name);
void fsd_op_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t newparent,
		   const char *newname, unsigned int flags);
void fsd_op_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t device);
void fsd_op_link(fuse_req_t req, fuse_ino_t ino, fuse_ino_t parent, const char *name);
void fsd_op_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name);
void fsd_op_readlink(fuse_req_t req, fuse_ino_t ino);
void fsd_op_unlink(fuse_req_t req, fuse_ino_t parent, const char *name);

/* dir.c: directories read */
void fsd_op_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void fsd_op_fsyncdir(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi);
void fsd_op_releasedir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void fsd_op_readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
		    struct fuse_file_info *fi);

/* A directory's handle has the names that its reader sees. The successor of a reload gives it an empty listing, and adds them. */
struct fsd_handle;
bool fsd_listing_is_cached(const struct fsd_handle *handle);
void fsd_listing_each(const struct fsd_handle *handle,
		      int (*each)(void *arg, const char *name, mode_t type), void *arg);
int fsd_listing_inherit(struct fsd_handle *handle, bool is_cached); /* 0 or -ENOMEM, like the next */
int fsd_listing_add(void *listing, const char *name, mode_t type);

/* attr.c: attributes */
void fsd_op_getattr(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void fsd_op_setattr(fuse_req_t req, fuse_ino_t ino, struct stat *st, int valid,
		    struct fuse_file_info *fi);

/* xattr.c: extended attributes */
void fsd_op_getxattr(fuse_req_t req, fuse_ino_t ino, const char *name, size_t size);
void fsd_op_listxattr(fuse_req_t req, fuse_ino_t ino, size_t size);
void fsd_op_setxattr(fuse_req_t req, fuse_ino_t ino, const char *name, const char *value,
		     size_t size, int flags);
void fsd_op_removexattr(fuse_req_t req, fuse_ino_t ino, const char *name);

/* open.c: files opened and created */
void fsd_op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void fsd_op_tmpfile(fuse_req_t req, fuse_ino_t parent, mode_t mode, struct fuse_file_info *fi);
void fsd_op_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
		   struct fuse_file_info *fi);

/* file.c: open files */
void fsd_op_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void fsd_op_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi);
void fsd_op_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void fsd_op_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi);
void fsd_op_write(fuse_req_t req, fuse_ino_t ino, const char *buf, size_t size, off_t off,
		  struct fuse_file_info *fi);
void fsd_op_lseek(fuse_req_t req, fuse_ino_t ino, off_t off, int whence, struct fuse_file_info *fi);
void fsd_op_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
		      struct fuse_file_info *fi);

/* flock.c */
void fsd_op_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int operation);

/* These attend to the handle's lock, and then do what the handlers of file.c do. */
void fsd_op_locked_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
			struct fuse_file_info *fi);
void fsd_op_locked_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi);
void fsd_op_locked_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void fsd_op_locked_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);

/* ---- fcntl.c ------------------------------------------------------------------------------------ */

struct fsd_pend;

void fsd_op_getlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *lock);
void fsd_op_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *lock,
		  int sleeps);
/* May a FLUSH by lock owner `owner_id` end a lock across the cluster, while its process has mappings? */
bool fsd_fcntl_close_guards_mappings(fuse_req_t req, const struct fsd_handle *handle,
				     uint64_t owner_id);
/* An attempt of a FLUSH has entered; the FLUSH is about to be answered, and the process's POSIX locks end; a RELEASE has
 * come, and the handle's OFD locks end. These do nothing where the kernel keeps the locks. */
void fsd_fcntl_closing(struct fsd_pend *pend);
void fsd_fcntl_close(struct fsd_pend *pend);
void fsd_fcntl_release(fuse_req_t req, const struct fsd_handle *handle);

#endif
