/* The table of inodes: a hash over node ids under one lock, which is held for a few instructions. */
#include "core/inode.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "base/identity.h"
#include "base/owners.h"
#include "core/admission.h"
#include "guarded.h"
#include "map.h"
#include "mount/numbers.h"
#include "scope.h"

/* ---- the table ---------------------------------------------------------------------------------- */

struct fsd_inodes {
	pthread_mutex_t lock;
	struct wrep_map by_id GUARDED_BY(lock);
	void (*leaves)(struct fsd_inode *inode) GUARDED_BY(lock);
};

struct fsd_inodes *fsd_inodes_new(void)
{
	struct fsd_inodes *all = calloc(1, sizeof(*all));

	if (all)
		pthread_mutex_init(&all->lock, NULL);
	return all;
}

void fsd_inodes_report(struct fsd *fs, void (*leaves)(struct fsd_inode *inode))
{
	LOCK_SCOPE(fs->inodes->lock);

	fs->inodes->leaves = leaves;
}

static uint64_t number_in(struct fsd *fs, _Atomic(void *) *slot, bool database)
{
	void *value = atomic_load(slot), *fresh;

	if (value)
		return (uintptr_t)value;
	fresh = (void *)(uintptr_t)fsd_numbers_next(fs->numbers, database);
	if (atomic_compare_exchange_strong(slot, &value, fresh))
		value = fresh;
	return (uintptr_t)value;
}

uint64_t fsd_inode_number(struct fsd *fs, struct wrep_file *file)
{
	/* An empty local file may become a database, and keeps its number. */
	return number_in(fs, wrep_file_host_data(file),
			 wrep_file_kind(file) == WREP_DB || wrep_file_is_ordinary(file));
}

uint64_t fsd_inode_number_of_dir(struct fsd *fs, struct wrep_dir *dir)
{
	return number_in(fs, wrep_dir_host_data(dir), false);
}

static bool has_id(const void *inode, const void *id)
{
	return ((const struct fsd_inode *)inode)->id == *(const uint64_t *)id;
}

static struct fsd_inode *find_locked(struct fsd *fs, uint64_t id) REQUIRES(fs->inodes->lock)
{
	return wrep_map_find(&fs->inodes->by_id, &id, sizeof id, has_id);
}

struct fsd_inode *fsd_inode_find(struct fsd *fs, uint64_t id)
{
	struct fsd_inode *inode;

	pthread_mutex_lock(&fs->inodes->lock);
	inode = find_locked(fs, id);
	if (inode)
		inode->refs++;
	pthread_mutex_unlock(&fs->inodes->lock);
	return inode;
}

static void unref(struct wrep_file *file, struct wrep_dir *dir)
{
	wrep_file_unref(file);
	wrep_dir_unref(dir);
}

static struct fsd_inode *inode_of(struct fsd *fs, uint64_t id, struct wrep_file *file,
				  struct wrep_dir *dir)
{
	struct fsd_inode *inode = fsd_inode_find(fs, id), *fresh;

	assert(!file != !dir);
	if (inode) {
		unref(file, dir);
		return inode;
	}
	fresh = calloc(1, sizeof(*fresh));
	if (!fresh) {
		unref(file, dir);
		return NULL;
	}
	fresh->id = id;
	fresh->file = file;
	fresh->dir = dir;
	fresh->refs = 1;

	pthread_mutex_lock(&fs->inodes->lock);
	inode = find_locked(fs, id);
	if (inode)
		inode->refs++;
	else if (wrep_map_add(&fs->inodes->by_id, &id, sizeof id, fresh) == 0)
		inode = fresh;
	pthread_mutex_unlock(&fs->inodes->lock);

	if (inode != fresh) {
		free(fresh);
		unref(file, dir);
	}
	return inode;
}

struct fsd_inode *fsd_inode_of(struct fsd *fs, struct wrep_file *file)
{
	return inode_of(fs, fsd_inode_number(fs, file), file, NULL);
}

struct fsd_inode *fsd_inode_of_dir(struct fsd *fs, struct wrep_dir *dir)
{
	return inode_of(fs, fsd_inode_number_of_dir(fs, dir), NULL, dir);
}

struct fsd_inode *fsd_inode_adopt(struct fsd *fs, uint64_t id, struct wrep_file *file,
				  struct wrep_dir *dir, uint64_t lookups)
{
	struct fsd_inode *inode;

	*(file ? wrep_file_host_data(file) : wrep_dir_host_data(dir)) = (void *)(uintptr_t)id;
	inode = inode_of(fs, id, file, dir);
	LOCK_SCOPE(fs->inodes->lock);
	if (inode)
		inode->lookups = lookups;
	return inode;
}

struct fsd_inode *fsd_inodes_next(struct fsd *fs, uint32_t *cursor, uint64_t *lookups)
{
	LOCK_SCOPE(fs->inodes->lock);
	struct fsd_inode *inode = wrep_map_next(&fs->inodes->by_id, cursor);

	if (inode) {
		inode->refs++;
		*lookups = inode->lookups;
	}
	return inode;
}

/* Takes the inode out of the table when nobody refers to it any more. */
static struct fsd_inode *unlink_if_unused(struct fsd *fs, struct fsd_inode *inode)
	REQUIRES(fs->inodes->lock)
{
	if (inode->refs || inode->lookups)
		return NULL;
	wrep_map_remove(&fs->inodes->by_id, &inode->id, sizeof inode->id, inode);
	if (fs->inodes->leaves)
		fs->inodes->leaves(inode);
	return inode;
}

static void destroy(struct fsd *fs, struct fsd_inode *inode)
{
	if (!inode)
		return;
	assert(!inode->backing_opens);
	assert(!inode->cache.writes && !inode->cache.is_dropping); /* each has a reference */
	/* After walrepl has closed, its files are gone, and this process soon is. */
	if (!fsd_admission_is_shut(fs))
		unref(inode->file, inode->dir);
	free(inode);
}

void fsd_inode_unref(struct fsd *fs, struct fsd_inode *inode)
{
	struct fsd_inode *dead;

	pthread_mutex_lock(&fs->inodes->lock);
	assert(inode->refs > 0);
	inode->refs--;
	dead = unlink_if_unused(fs, inode);
	pthread_mutex_unlock(&fs->inodes->lock);
	destroy(fs, dead);
}

void fsd_inode_looked_up(struct fsd *fs, struct fsd_inode *inode)
{
	pthread_mutex_lock(&fs->inodes->lock);
	assert(inode->refs > 0);
	inode->lookups++;
	pthread_mutex_unlock(&fs->inodes->lock);
}

bool fsd_inode_is_looked_up(struct fsd *fs, const struct fsd_inode *inode)
{
	LOCK_SCOPE(fs->inodes->lock);

	return inode->lookups;
}

bool fsd_inode_may_be_open(struct fsd *fs, const struct fsd_inode *inode)
{
	LOCK_SCOPE(fs->inodes->lock);

	return inode->refs > 1;
}

void fsd_inode_forget(struct fsd *fs, uint64_t id, uint64_t lookups)
{
	struct fsd_inode *inode, *dead = NULL;

	pthread_mutex_lock(&fs->inodes->lock);
	inode = find_locked(fs, id);
	if (inode) {
		inode->lookups -= lookups < inode->lookups ? lookups : inode->lookups;
		dead = unlink_if_unused(fs, inode);
	}
	pthread_mutex_unlock(&fs->inodes->lock);
	destroy(fs, dead);
}

int fsd_inode_stat(struct fsd_inode *inode, struct stat *st)
{
	struct wrep_file *file = inode->file;
	int rv;

	memset(st, 0, sizeof(*st));
	if (inode->dir)
		rv = wrep_dir_stat(inode->dir, st);
	else
		rv = wrep_file_stat(file, st);
	fsd_owners_to_local(&fsd_node_owners, st);
	st->st_ino = inode->id;
	if (!rv && file && !st->st_nlink && wrep_file_is_database(file))
		st->st_ino |= FSD_LOST_ITS_NAME;
	return rv;
}

bool fsd_inode_is_lost(int rv, const struct stat *st)
{
	return rv == -EBADMSG && st->st_mode;
}

int fsd_inode_attr(struct fsd_inode *inode, struct stat *st)
{
	const int rv = fsd_inode_stat(inode, st);

	return fsd_inode_is_lost(rv, st) ? 0 : rv;
}

/* ---- names in a directory ----------------------------------------------------------------------- */

/* Requests name a thing by the number of its directory and its name there; walrepl knows it by its path.
 * A removed directory answers ENOENT, as on a local disk. One that a snapshot transfer has taken away answers ESTALE, on which
 * the kernel walks the path again.
 *
 * A directory may be renamed between any two requests, by a program here or on another node. So a path is made of it and
 * led somewhere while no directory gets another one (wrep_paths_hold()). What takes a name to the log may still meet a
 * rename there: then the log refuses it, and the request is made again (request.h).
 */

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
	    snprintf(path, FSD_PATH_SIZE, "%s/%s", wrep_dir_path(inode->dir), name) > WREP_PATH_MAX)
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
	struct wrep_new_file as = {.mode = mode & 07777,
				   .uid = fsd_id_to_cluster(&fsd_node_owners.users, ctx->uid),
				   .gid = fsd_id_to_cluster(&fsd_node_owners.groups, ctx->gid)};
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
