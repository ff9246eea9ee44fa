/* Inodes: the kernel knows files and directories by a node id.
 *
 * Every incarnation of a file or directory has a number of its own (mount/numbers.h), kept in the wrep_file or
 * wrep_dir itself: it is also the inode number that applications see, so it must survive the kernel forgetting
 * the file. The inode exists while the kernel knows the number or a descriptor is open, and keeps a reference
 * of the wrep_file.
 */
#ifndef FUSEFS_CORE_INODE_H
#define FUSEFS_CORE_INODE_H

#include <stdatomic.h>
#include <stdint.h>
#include "core/cache.h"
#include "core/name_cache.h"
#include "core/refill.h"
#include "mount/fuse.h"
#include "mount/mount.h"
#include "walrepl.h"

/* ---- the table ---------------------------------------------------------------------------------- */

struct fsd_inodes;

#define FSD_SOME_HOLDER ((pid_t)-1)

struct fsd_inode {
	uint64_t id;
	/* One of the two, a reference. The directory at the top has no inode. */
	struct wrep_file *file;
	struct wrep_dir *dir;
	uint64_t lookups; /* inode.c's alone, like the next: the kernel's references */
	unsigned refs;	  /* ours (open files, requests) */
	/* settle.c's alone: sizes that the kernel was told in answers to SETATTR, and those that it has taken in */
	_Atomic unsigned told, settled;
	/* moved.c's alone: the number of its last rename by another node; 0: there was none */
	_Atomic uint32_t move;
	_Atomic bool misleads_unseen; /* moved.c's alone */
	_Atomic bool is_known; /* the kernel has asked for its attributes, so it knows the inode */
	_Atomic bool
		is_unannounced; /* its handles are from before a reload, and other nodes do not know of them yet */
	_Atomic bool has_had_flock; /* so its closes are to be reported (ops/open.c) */
	/* How often a write from a mapping has failed, and how often when a rename last reported that. */
	_Atomic unsigned store_losses, reported_store_losses;
	_Atomic uint16_t opens[2]; /* by applications, read-only and writable; they wrap around */
	_Atomic unsigned handles;  /* handle.c's alone: those that applications have now */
	_Atomic uid_t owner;	   /* in the answer to its last lookup */
	/* The process whose read, write or stat has failed last, or FSD_SOME_HOLDER. daemon/revoked.c resets it to 0. */
	_Atomic pid_t failed_for;
	/* lookup.c's alone: the hash of the name that the kernel was to keep for a database, or 0; how often that was noted */
	_Atomic uint64_t kept_as;
	_Atomic unsigned times_kept;
	/* lookup.c's alone: the aliases for unseen threads since the kernel last got it; the hash of its name then, or 0 */
	_Atomic unsigned unseen_aliases;
	_Atomic uint64_t known_as;
	struct fsd_cache cache;
	struct fsd_refill refill; /* pages.c's alone */
	struct fsd_kept kept;
	/* shm.c's alone; -shm only */
	int backing_id; /* the kernel's for passthrough, else a descriptor of the backing file */
	unsigned backing_opens;
};

/* Creates an empty table of inodes. NULL: out of memory. */
struct fsd_inodes *fsd_inodes_new(void);

/* From now on `leaves` is called for each inode that leaves the table, under its lock: before another one can have the number. */
void fsd_inodes_report(struct fsd *fs, void (*leaves)(struct fsd_inode *inode));

/* The number of a file, made at its first use. [any thread] */
uint64_t fsd_inode_number(struct fsd *fs, struct wrep_file *file);
uint64_t fsd_inode_number_of_dir(struct fsd *fs, struct wrep_dir *dir);

/* The inode of `file`, with a reference; the caller's reference of the file passes to it. NULL when
 * out of memory. */
struct fsd_inode *fsd_inode_of(struct fsd *fs, struct wrep_file *file);
struct fsd_inode *fsd_inode_of_dir(struct fsd *fs, struct wrep_dir *dir);

/* As those two, for a file or directory that the kernel has got as `id` from a previous daemon, `lookups` times. */
struct fsd_inode *fsd_inode_adopt(struct fsd *fs, uint64_t id, struct wrep_file *file,
				  struct wrep_dir *dir, uint64_t lookups);
/* Walks the inodes, each with a reference, while none comes or goes. `*cursor` begins as 0. NULL: there are no more. */
struct fsd_inode *fsd_inodes_next(struct fsd *fs, uint32_t *cursor, uint64_t *lookups);

/* The inode that the kernel calls `id`, with a reference; NULL when there is none. */
struct fsd_inode *fsd_inode_find(struct fsd *fs, uint64_t id);

void fsd_inode_unref(struct fsd *fs, struct fsd_inode *inode);

/* Count the references to the inode that the kernel has got, or has given back. */
void fsd_inode_looked_up(struct fsd *fs, struct fsd_inode *inode);
void fsd_inode_forget(struct fsd *fs, uint64_t id, uint64_t lookups);
/* Does the kernel hold a reference to the inode? */
bool fsd_inode_is_looked_up(struct fsd *fs, const struct fsd_inode *inode);
/* Has a handle or another request a reference, besides the caller? */
bool fsd_inode_may_be_open(struct fsd *fs, const struct fsd_inode *inode);

/* The attributes that applications see, with the local IDs. 0, or -errno as wrep_file_stat(). */
int fsd_inode_stat(struct fsd_inode *inode, struct stat *st);
/* Did fsd_inode_stat() give `rv` and `st` for a lost file, of which only the type, the size and the link count are known? */
bool fsd_inode_is_lost(int rv, const struct stat *st);
/* As fsd_inode_stat(), but 0 for a lost file. The kernel may get such attributes only without a lifetime, and never for a stat(2). */
int fsd_inode_attr(struct fsd_inode *inode, struct stat *st);

/* ---- names in a directory ----------------------------------------------------------------------- */

/* The path that a name in a directory means. */

/* Is it one of the daemon's own names in the data directory, which no request may see? */
bool fsd_is_hidden(fuse_ino_t parent, const char *name);

/* Makes the path of `name` in `parent`, with room for a side file's suffix. 0; -ENOENT, -ESTALE: the directory is gone;
 * -ENOTDIR, -ENAMETOOLONG. Only after fsd_enter(), and valid for as long as the caller has wrep_paths_hold(). */
#define FSD_PATH_SIZE (WREP_PATH_MAX + 16)
int fsd_path(struct fsd *fs, fuse_ino_t parent, const char *name, char path[FSD_PATH_SIZE]);

/* The mode of a directory, or 0 if it is gone. `*group`, unless NULL, gets its group. Only once inside. */
mode_t fsd_directory_mode(struct fsd *fs, fuse_ino_t directory, gid_t *group);

/* Mode and owner of what the request makes in `parent`. In a directory with the set-group-ID bit it gets that directory's
 * group; a directory (S_IFDIR in `mode`) gets the bit, too. Only once inside. */
struct wrep_new_file fsd_new_file(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, mode_t mode);

#endif
