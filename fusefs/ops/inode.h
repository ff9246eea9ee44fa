/* Inodes: the kernel knows files and directories by a node id.
 *
 * Every incarnation of a file or directory has a number of its own (mount/numbers.h), kept in the wrep_file or
 * wrep_dir itself: it is also the inode number that applications see, so it must survive the kernel forgetting
 * the file. The inode exists while the kernel knows the number or a descriptor is open, and keeps a reference
 * of the wrep_file.
 */
#ifndef FUSEFS_INODE_H
#define FUSEFS_INODE_H

#include <stdatomic.h>
#include <stdint.h>
#include "mount/mount.h"
#include "ops/cache.h"

struct fsd_inodes;

struct fsd_inode {
	uint64_t id;
	/* One of the two, a reference. The directory at the top has no inode. */
	struct wrep_file *file;
	struct wrep_dir *dir;
	uint64_t lookups;	     /* inode.c's alone, like the next: the kernel's references */
	unsigned refs;		     /* ours (open files, requests) */
	/* settle.c's alone: sizes that the kernel was told in answers to SETATTR, and those that it has taken in */
	_Atomic unsigned told, settled;
	/* moved.c's alone: the number of its last rename by another node; 0: there was none */
	_Atomic uint32_t move;
	_Atomic bool is_known; /* the kernel has asked for its attributes, so it knows the inode */
	_Atomic uid_t owner;   /* in the answer to its last lookup */
	struct fsd_cache cache;
	/* shm.c's alone; -shm only */
	int backing_id; /* the kernel's for passthrough, else a descriptor of the backing file */
	unsigned backing_opens;
};

/* NULL: out of memory. */
struct fsd_inodes *fsd_inodes_new(void);

/* The number of a file, made at its first use. [any thread] */
uint64_t fsd_inode_number(struct fsd *fs, struct wrep_file *file);
uint64_t fsd_inode_number_of_dir(struct fsd *fs, struct wrep_dir *dir);

/* The inode of `file`, with a reference; the caller's reference of the file passes to it. NULL when
 * out of memory. */
struct fsd_inode *fsd_inode_of(struct fsd *fs, struct wrep_file *file);
struct fsd_inode *fsd_inode_of_dir(struct fsd *fs, struct wrep_dir *dir);

/* The inode that the kernel calls `id`, with a reference; NULL when there is none. */
struct fsd_inode *fsd_inode_find(struct fsd *fs, uint64_t id);

void fsd_inode_unref(struct fsd *fs, struct fsd_inode *inode);

/* The kernel got, or gave back, references to the number. */
void fsd_inode_looked_up(struct fsd *fs, struct fsd_inode *inode);
void fsd_inode_forget(struct fsd *fs, uint64_t id, uint64_t lookups);

#endif
