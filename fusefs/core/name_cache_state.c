/* See name_cache_state.h. */
#include "core/name_cache_state.h"

#include <stdlib.h>
#include <string.h>
#include "core/inode.h"
#include "scope.h"

struct fsd_names fsd_names = {
	.lock = PTHREAD_MUTEX_INITIALIZER,
	.outdated_names = TAILQ_HEAD_INITIALIZER(fsd_names.outdated_names),
	.ready = TAILQ_HEAD_INITIALIZER(fsd_names.ready),
	.outdated = TAILQ_HEAD_INITIALIZER(fsd_names.outdated),
	.holding = TAILQ_HEAD_INITIALIZER(fsd_names.holding),
};

static void wake_task(void)
{
	fsd_task_schedule(&fsd_names.task, 0);
}

/* ---- directories -------------------------------------------------------------------------------- */

static bool has_number(const void *dir, const void *number)
{
	return ((const struct dir *)dir)->number == *(const fuse_ino_t *)number;
}

struct dir *fsd_names_find_dir(fuse_ino_t number)
{
	return wrep_map_find(&fsd_names.dirs, &number, sizeof number, has_number);
}

struct dir *fsd_names_add_dir(const struct fsd_look *look)
{
	struct dir *dir = fsd_names_find_dir(look->number);

	if (dir) {
		dir->is_forgotten = false;
		return dir;
	}
	dir = malloc(sizeof *dir);
	if (!dir || wrep_map_add(&fsd_names.dirs, &look->number, sizeof look->number, dir)) {
		free(dir);
		return NULL;
	}
	*dir = (struct dir){.number = look->number, .id = look->dir_id, .generation = 1};
	TAILQ_INIT(&dir->kept);
	TAILQ_INIT(&dir->wanted);
	TAILQ_INIT(&dir->due);
	STAILQ_INIT(&dir->held);
	LIST_INSERT_HEAD(&slot_of(dir->id)->dirs, dir, in_slot);
	return dir;
}

void fsd_names_free_if_unused(struct dir *dir)
{
	if (!dir->is_forgotten || dir->names || dir->worker || dir->is_ready || dir->is_outdated ||
	    !STAILQ_EMPTY(&dir->held))
		return;
	wrep_map_remove(&fsd_names.dirs, &dir->number, sizeof dir->number, dir);
	LIST_REMOVE(dir, in_slot);
	free(dir);
}

void fsd_names_outdate_dir(struct dir *dir)
{
	dir->listing = LISTING_UNKNOWN;
	dir->generation += dir->generation == UINT32_MAX ? 2 : 1;
	dir->old_handles += dir->handles;
	dir->handles = 0;
	if (dir->is_outdated)
		return;
	dir->is_outdated = true;
	slot_of(dir->id)->outdated++;
	TAILQ_INSERT_TAIL(&fsd_names.outdated, dir, outdated);
	wake_task();
}

/* ---- records of names --------------------------------------------------------------------------- */

static bool has_hash(const void *name, const void *hash)
{
	return ((const struct fsd_kept_name *)name)->hash == *(const uint64_t *)hash;
}

struct fsd_kept_name *fsd_names_find_hash(uint64_t hash)
{
	return wrep_map_find(&fsd_names.names, &hash, sizeof hash, has_hash);
}

struct fsd_kept_name *fsd_names_find(const struct dir *dir, const char *text)
{
	struct fsd_kept_name *name =
		dir ? fsd_names_find_hash(wrep_watch_name(dir->id, text)) : NULL;

	return name && name->dir == dir && !strcmp(name->text, text) ? name : NULL;
}

static struct names *list_of(struct fsd_kept_name *name) REQUIRES(fsd_names.lock)
{
	struct names *const lists[] = {[KEPT] = &name->dir->kept,
				       [WANTED] = &name->dir->wanted,
				       [OUTDATED] = &fsd_names.outdated_names,
				       [DUE] = &name->dir->due};

	return lists[name->state];
}

static void unlist(struct fsd_kept_name *name) REQUIRES(fsd_names.lock)
{
	struct names *list = list_of(name);

	TAILQ_REMOVE(list, name, link);
	slot_of(name->dir->id)->outdated -= name->state == OUTDATED;
	name->dir->expiring -= name->state >= OUTDATED;
	free(name->path);
	name->path = NULL;
}

static void enlist(struct fsd_kept_name *name, enum name_state state, bool is_first)
	REQUIRES(fsd_names.lock)
{
	struct dir *dir = name->dir;
	struct names *list;

	name->state = state;
	list = list_of(name);
	if (is_first)
		TAILQ_INSERT_HEAD(list, name, link);
	else
		TAILQ_INSERT_TAIL(list, name, link);
	slot_of(dir->id)->outdated += state == OUTDATED;
	dir->expiring += state >= OUTDATED;
	if (state == KEPT || state == OUTDATED || dir->worker || (dir->is_ready && !is_first))
		return;
	if (dir->is_ready)
		TAILQ_REMOVE(&fsd_names.ready, dir, ready);
	dir->is_ready = true;
	if (is_first)
		TAILQ_INSERT_HEAD(&fsd_names.ready, dir, ready);
	else
		TAILQ_INSERT_TAIL(&fsd_names.ready, dir, ready);
	wake_task();
}

void fsd_names_move(struct fsd_kept_name *name, enum name_state state, bool is_first)
{
	unlist(name);
	enlist(name, state, is_first);
}

struct fsd_kept_name *fsd_names_add(struct dir *dir, const char *text)
{
	const uint64_t hash = wrep_watch_name(dir->id, text);
	const size_t size = strlen(text) + 1;
	struct fsd_kept_name *name;

	if (fsd_names_find_hash(hash))
		return fsd_names_find(dir, text);
	name = malloc(sizeof *name + size);
	if (!name || wrep_map_add(&fsd_names.names, &hash, sizeof hash, name)) {
		free(name);
		return NULL;
	}
	*name = (struct fsd_kept_name){.hash = hash, .dir = dir};
	memcpy(name->text, text, size);
	dir->names++;
	enlist(name, KEPT, false);
	return name;
}

fuse_ino_t fsd_names_point_to(struct fsd_kept_name *name, struct fsd_inode *inode)
{
	struct fsd_inode *before = name->inode;

	fsd_names.absent -= name->is_absent;
	name->is_absent = name->may_hide = false;
	if (before)
		before->kept.name = NULL;
	name->inode = inode;
	name->may_lead_on |= inode != NULL;
	if (inode)
		inode->kept = (struct fsd_kept){.name = name, .doubt = DOUBT};
	return before && before != inode ? before->id : 0;
}

void fsd_names_pause_for(struct dir *dir, const struct fsd_kept_name *name)
{
	fsd_names.bars += (name != NULL) - (dir->paused_for != NULL);
	dir->paused_for = name;
}

void fsd_names_free(struct fsd_kept_name *name)
{
	struct dir *dir = name->dir;
	unsigned ended_bars;

	unlist(name);
	fsd_names_point_to(name, NULL);
	wrep_map_remove(&fsd_names.names, &name->hash, sizeof name->hash, name);
	dir->names--;
	if (dir->paused_for == name)
		fsd_names_pause_for(dir, NULL);
	ended_bars = name->is_barring + (dir->bars_all && !dir->expiring);
	dir->bars_all &= dir->expiring > 0;
	dir->bars -= ended_bars;
	fsd_names.bars -= ended_bars;
	dir->has_given_up &= dir->bars > 0;
	if (name->state >= OUTDATED &&
	    (name->is_barring || name->is_awaited || TAILQ_EMPTY(&dir->due)))
		wake_task();
	free(name);
}

void fsd_names_expire_soon(struct fsd_kept_name *name)
{
	if (name->state == DUE || !name->inode) {
		fsd_names_move(name, DUE, true);
		return;
	}
	fsd_names_move(name, OUTDATED, true);
	wake_task();
}

void fsd_names_forget_inode(struct fsd_inode *inode)
{
	struct fsd_kept_name *name, *next;
	struct dir *dir;
	LOCK_SCOPE(fsd_names.lock);

	name = inode->kept.name;
	if (name && name == name->dir->current) {
		fsd_names_point_to(name, NULL);
		fsd_names_expire_soon(name);
	} else if (name) {
		dir = name->dir;
		fsd_names_free(name);
		fsd_names_free_if_unused(dir);
	}
	dir = inode->dir ? fsd_names_find_dir(inode->id) : NULL;
	if (!dir)
		return;
	for (name = TAILQ_FIRST(&dir->kept); name; name = next) {
		next = TAILQ_NEXT(name, link);
		if (name == dir->current)
			fsd_names_expire_soon(name);
		else
			fsd_names_free(name);
	}
	dir->is_forgotten = true;
	dir->listing = LISTING_UNKNOWN;
	fsd_names_free_if_unused(dir);
}
