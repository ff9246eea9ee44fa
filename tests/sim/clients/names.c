/* The names that the kernel keeps in watched directories (watched.h), after fusefs/core/name_cache.c.
 *
 * A kept name answers lookups until its slot is recalled, so a recall that is missing shows as a stale read. A call that changes
 * a directory holds its lock, and asks again. The model has no bars, and keeps neither attributes nor listings.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/kernel.h"
#include "strict_reads.h"
#include "watched.h"

#define EXPIRY_NS (3 * SIM_MS)

struct kept_name {
	LIST_ENTRY(kept_name) link;
	uint64_t parent; /* its inode's number */
	unsigned slot;
	struct inode *inode; /* a reference; NULL: the name is absent */
	enum { KEPT, RECALLED, EXPIRED } state;
	char text[PATH_BYTES];
};

static enum wrep_watch watch_of(struct mount *m, const struct wrep_dir *dir)
{
	return m->keeps_names ? wrep_watch_look(m->wrep, wrep_dir_id(dir), m->quiet_ms)
			      : WREP_UNWATCHED;
}

struct look names_look(struct inode *directory)
{
	struct look look = {.recalls = directory->mount->recalls};
	const enum wrep_watch watch =
		directory->file ? WREP_UNWATCHED : watch_of(directory->mount, directory->dir);

	look.is_watched = watch != WREP_UNWATCHED;
	look.is_cached = watch == WREP_WATCHED_CACHED;
	return look;
}

bool names_lead_through_watches(struct mount *m, const char *path)
{
	bool is = watch_of(m, NULL) != WREP_UNWATCHED;

	for (const char *slash = strchr(path, '/'); is && slash; slash = strchr(slash + 1, '/')) {
		char parent[PATH_BYTES];
		struct wrep_dir *dir;

		snprintf(parent, sizeof(parent), "%.*s", (int)(slash - path), path);
		if (wrep_dir_lookup(m->wrep, parent, &dir))
			return false;
		is = watch_of(m, dir) != WREP_UNWATCHED;
		wrep_dir_unref(dir);
	}
	return is;
}

void names_keep(const struct place *at, const struct look *look, const char *path,
		struct inode *inode)
{
	struct mount *m = at->parent->mount;
	struct kept_name *name;

	if (!look->is_cached || at->parent->users < 0)
		return;
	if (inode ? inode->file && !wrep_file_is_watchable(inode->file)
		  : wrep_absence_of(m->wrep, path) != WREP_ABSENT_WHILE_WATCHED)
		return;
	if (look->recalls != m->recalls || m->state != MOUNT_SERVING)
		return;
	name = sim_alloc(sizeof(*name));
	name->parent = at->parent->number;
	name->slot = wrep_watch_slot(wrep_dir_id(at->parent->dir));
	name->inode = inode ? inode_get(inode) : NULL;
	snprintf(name->text, sizeof(name->text), "%s", at->name);
	LIST_INSERT_HEAD(&m->names, name, link);
}

static void expire(struct mount *m, struct kept_name *name)
{
	name->state = EXPIRED;
	sim_wake(&m->names);
}

/* With strict reads, a kept name is reachable only under the read lease, as in fusefs/core/leased.h. One time stands for the
 * attributes of all directories. */
static bool are_reachable(struct mount *m)
{
	const uint64_t now = sim_now();

	if (!sim_has_strict_reads() || now < m->leased_until_ns)
		return true;
	if (LIST_EMPTY(&m->names) || m->state != MOUNT_SERVING || !wrep_lease_covers_cache(m->wrep))
		return false;
	m->leased_until_ns = now + WREP_CACHE_MS * SIM_MS;
	return true;
}

int names_find(const struct place *at, struct inode **out)
{
	struct mount *m = at->parent->mount;
	struct kept_name *name;

	if (at->parent->users >= 0 && !are_reachable(m))
		return -EAGAIN;
	LIST_FOREACH(name, &m->names, link) {
		if (name->state == EXPIRED || name->parent != at->parent->number ||
		    strcmp(name->text, at->name) != 0)
			continue;
		if (at->parent->users < 0) {
			expire(m, name);
			continue;
		}
		sim_count("lookups answered by a kept name");
		*out = name->inode ? inode_get(name->inode) : NULL;
		return name->inode ? 0 : -ENOENT;
	}
	return -EAGAIN;
}

void names_forget(const struct inode *inode)
{
	struct kept_name *name;

	LIST_FOREACH(name, &inode->mount->names, link)
		if (name->inode == inode)
			expire(inode->mount, name);
}

bool names_recall(void *mount, unsigned slot, uint64_t hash, bool is_urgent)
{
	struct mount *m = mount;
	struct kept_name *name;
	bool is_complete = true;

	m->recalls++;
	LIST_FOREACH(name, &m->names, link) {
		if (name->slot != slot || name->state == EXPIRED)
			continue;
		name->state = is_urgent ? EXPIRED : RECALLED;
		is_complete = is_urgent;
		sim_wake(&m->names);
	}
	return is_complete;
}

/* Frees one name that is no longer kept, or any with `all`. False: there is none. */
static bool free_one(struct mount *m, bool all)
{
	struct kept_name *name;

	LIST_FOREACH(name, &m->names, link)
		// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): a freed name has left the list
		if (all || name->state != KEPT)
			break;
	if (!name)
		return false;
	LIST_REMOVE(name, link);
	inode_put(name->inode);
	free(name);
	return true;
}

static bool has_outdated(const struct mount *m)
{
	const struct kept_name *name;

	LIST_FOREACH(name, &m->names, link)
		if (name->state != KEPT)
			break;
	return name;
}

void names_expire(void *mount)
{
	struct mount *m = mount;

	for (;;) {
		while (!has_outdated(m))
			sim_wait(&m->names, SIM_NEVER);
		sim_sleep(sim_below(sim_one_in(8) ? EXPIRY_NS : EXPIRY_NS / 30));
		if (m->state != MOUNT_SERVING)
			return;
		m->changing++;
		while (free_one(m, false))
			continue;
		wrep_watches_review(m->wrep);
		m->changing--;
		sim_wake(&m->changing);
	}
}

void names_drop(struct mount *m)
{
	while (free_one(m, true))
		continue;
}
