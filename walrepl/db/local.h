/* Local files: ordinary files of this node, which no other node sees. Programs keep lock files, sockets and what they
 * note of a running process beside their databases; that says something of one machine, and would be wrong on another.
 *
 * Which names they have is the mount's to say (wrep_config.local_names, all_local); those of databases and their side
 * files never are. A new file whose name says nothing is one as well, as long as it is empty (undecided.h). They lie in
 * DATA/.dqlitefs/local, under the same paths, so that a database that gets the name hides one, and loses nothing. They
 * survive a restart, and go with their directory.
 *
 * Any thread; the table's lock is a leaf.
 */
#ifndef WALREPL_DB_LOCAL_H
#define WALREPL_DB_LOCAL_H

#include "db/db.h"

int wrep_locals_open(struct wrep *w); /* 0 or -errno */
void wrep_locals_close(struct wrep *w);

/* The file now called so, with a reference; -ENOENT. */
int wrep_local_find(struct wrep *w, const char *name, struct wrep_file **out);
/* As wrep_create(): made if need be, and opened. */
int wrep_local_create(struct wrep *w, const char *name, const struct wrep_new_file *as,
		      struct wrep_op *op);
/* The same for a placeholder (undecided.h). */
int wrep_local_create_placeholder(struct wrep *w, const char *name, const struct wrep_new_file *as,
				  struct wrep_op *op);
bool wrep_local_is_placeholder(const struct wrep_file *f);
/* A socket or a named pipe, which the kernel serves. */
int wrep_local_mknod(struct wrep *w, const char *name, mode_t type, const struct wrep_new_file *as);
int wrep_local_symlink(struct wrep *w, const char *name, const char *target,
		       const struct wrep_new_file *as);
int wrep_local_readlink(struct wrep_file *f,
			char target[WREP_LINK_MAX + 1]); /* -EINVAL: it is none */
int wrep_local_open(struct wrep_file *f, int flags,
		    bool internal); /* -ESTALE: it is no longer called so */
bool wrep_local_release(struct wrep_file *f, bool internal); /* false: it has become a database's */
int wrep_local_stat(struct wrep_file *f, struct stat *st);
/* These four: -EAGAIN: it has become a database's, and that is to be asked. */
int wrep_local_setattr(struct wrep_file *f, const struct wrep_attr *attr);
int wrep_local_truncate(struct wrep_file *f, uint64_t size);
int wrep_local_allocate(struct wrep_file *f, uint64_t end, bool keeps_size); /* it is open */
int wrep_local_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off);
int wrep_local_unlink(struct wrep *w, const char *name);
int wrep_local_rename(struct wrep *w, const char *from, const char *to, unsigned flags);
/* Calls `each` for those in the directory `path`, without what is in front of it. */
int wrep_locals_list(struct wrep *w, const char *path, int (*each)(void *arg, const char *name),
		     void *arg);
bool wrep_locals_are_in(struct wrep *w, const char *path);
void wrep_locals_end_in(struct wrep *w, const char *path); /* the directory is gone */
#endif
