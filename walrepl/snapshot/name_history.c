/* See name_history.h. The names form a tree, so that the rename of a directory visits only what is below it. */
#include "snapshot/name_history.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "array.h"
#include "base/path.h"

struct wrep_past_name *wrep_name_history_find(const struct wrep_name_history *h, const char *path,
					      size_t len)
{
	struct wrep_past_name *name;

	HASH_FIND(hh, h->names, path, len, name);
	return name;
}

static struct wrep_past_name *add_name(struct wrep_name_history *h, const char *path, size_t len)
{
	struct wrep_past_name *name = calloc(1, sizeof *name + len + 1);

	if (!name)
		return NULL;
	memcpy(name->path, path, len);
	HASH_ADD_KEYPTR(hh, h->names, name->path, len, name);
	if (name->hh.tbl)
		return name;
	free(name);
	return NULL;
}

/* Finds or adds the record of `path`, and of the directories above it. NULL: out of memory. */
static struct wrep_past_name *intern(struct wrep_name_history *h, const char *path)
{
	struct wrep_past_name *wanted = NULL, *below = NULL;

	for (const char *end = strchr(path, '\0'); end;
	     end = memrchr(path, '/', (size_t)(end - path))) {
		struct wrep_past_name *const known =
			wrep_name_history_find(h, path, (size_t)(end - path));
		struct wrep_past_name *name =
			known ? known : add_name(h, path, (size_t)(end - path));

		if (!name)
			return NULL;
		if (below) {
			below->parent = name;
			below->sibling = name->child;
			name->child = below;
		} else {
			wanted = name;
		}
		if (known)
			break;
		below = name;
	}
	return wanted;
}

static struct wrep_past_owner *find_owner(const struct wrep_name_history *h, uint64_t id)
{
	struct wrep_past_owner *owner;

	HASH_FIND(hh, h->owners, &id, sizeof id, owner);
	return owner;
}

bool wrep_name_history_keeps(const struct wrep_name_history *h, uint64_t id)
{
	const struct wrep_past_owner *file = find_owner(h, id);

	return file && file->origin && file->name->owner == file;
}

/* Adds an owner that has `path`. NULL: out of memory. */
static struct wrep_past_owner *add_owner(struct wrep_name_history *h, uint64_t id, const char *path,
					 bool is_dir)
{
	struct wrep_past_name *name = intern(h, path);
	struct wrep_past_owner *owner = name ? calloc(1, sizeof *owner) : NULL;

	if (!owner)
		return NULL;
	*owner = (struct wrep_past_owner){.id = id, .is_dir = is_dir, .name = name};
	HASH_ADD(hh, h->owners, id, sizeof owner->id, owner);
	if (!owner->hh.tbl) {
		free(owner);
		return NULL;
	}
	name->owner = owner;
	name->is_dir |= is_dir;
	return owner;
}

int wrep_name_history_begin(struct wrep_name_history *h, const struct wrep_manifest *m)
{
	for (size_t i = 0; i < m->dir_count; i++)
		if (!add_owner(h, m->dirs[i].id, m->dirs[i].path, true))
			return -ENOMEM;
	for (size_t i = 0; i < m->count; i++) {
		struct wrep_past_owner *file = add_owner(h, m->dbs[i].id, m->dbs[i].name, false);

		if (!file)
			return -ENOMEM;
		file->origin = file->name;
		file->name->is_listed = true;
	}
	return 0;
}

int wrep_name_history_add(struct wrep_name_history *h, const char *path)
{
	struct wrep_past_name *name = intern(h, path);

	if (name)
		name->arrivals++;
	return name ? 0 : -ENOMEM;
}

/* ---- entries ------------------------------------------------------------------------------------- */

struct movers {
	struct wrep_past_owner **all;
	size_t count, room;
};

static void vacate(const struct wrep_past_owner *owner)
{
	if (owner && owner->name->owner == owner)
		owner->name->owner = NULL;
}

static int add_mover(struct movers *movers, struct wrep_past_owner *owner)
{
	if (rlog_array_reserve(&movers->all, &movers->room, movers->count + 1,
			       sizeof(struct wrep_past_owner *)))
		return -ENOMEM;
	movers->all[movers->count++] = owner;
	vacate(owner);
	return 0;
}

/* Takes their paths from `top` and from all that is below it, and adds them to `movers`. 0 or -ENOMEM. */
static int gather(struct movers *movers, struct wrep_past_owner *top)
{
	size_t at = movers->count;
	int rc = add_mover(movers, top);

	top->name->is_moved |= top->is_dir;
	for (; !rc && at < movers->count; at++)
		for (struct wrep_past_name *n = movers->all[at]->name->child; n && !rc;
		     n = n->sibling)
			rc = n->owner ? add_mover(movers, n->owner) : 0;
	return rc;
}

static int give_path(struct wrep_name_history *h, struct wrep_past_owner *owner,
		     const struct wrep_move *m)
{
	char path[WREP_PATH_MAX + 1];
	struct wrep_past_name *name;

	if (!wrep_path_moves(owner->name->path, m) ||
	    wrep_path_moved_size(owner->name->path, m) > sizeof path)
		return 0; /* the entry has no effect */
	wrep_path_moved(path, owner->name->path, m);
	name = intern(h, path);
	if (!name)
		return -ENOMEM;
	owner->name = name;
	name->owner = owner;
	name->is_dir |= owner->is_dir;
	name->arrivals += !owner->is_dir;
	if (owner->origin)
		name->arrival = owner;
	return 0;
}

static int rename_owner(struct wrep_name_history *h, const struct wrep_entry *e)
{
	struct wrep_past_owner *source = find_owner(h, e->db_id);
	struct wrep_past_owner *other = e->exchanges ? find_owner(h, e->condition.id) : NULL;
	struct movers movers = {0};
	int rc;

	if (!source)
		return 0;
	const struct wrep_move m = {source->name->path, e->name, e->exchanges};

	rc = gather(&movers, source);
	if (!rc && other)
		rc = gather(&movers, other);
	for (size_t i = 0; i < movers.count && !rc; i++)
		rc = give_path(h, movers.all[i], &m);
	source->name->is_moved |= source->is_dir;
	free(movers.all);
	return rc;
}

int wrep_name_history_apply(struct wrep_name_history *h, uint64_t index, const struct wrep_entry *e)
{
	const struct wrep_past_owner *made;

	if (e->type == WREP_ENTRY_RENAME)
		return rename_owner(h, e);
	if (e->type == WREP_ENTRY_UNLINK || e->type == WREP_ENTRY_RMDIR)
		vacate(find_owner(h, e->db_id));
	if (e->type != WREP_ENTRY_CREATE && e->type != WREP_ENTRY_MKDIR)
		return 0;
	made = add_owner(h, index, e->name, e->type == WREP_ENTRY_MKDIR);
	if (made)
		made->name->arrivals += !made->is_dir;
	return made ? 0 : -ENOMEM;
}

void wrep_name_history_clear(struct wrep_name_history *h)
{
	struct wrep_past_owner *owner = h->owners;
	struct wrep_past_name *name = h->names;

	HASH_CLEAR(hh, h->owners);
	HASH_CLEAR(hh, h->names);
	for (struct wrep_past_owner *next; owner; owner = next) {
		next = owner->hh.next;
		free(owner);
	}
	for (struct wrep_past_name *next; name; name = next) {
		next = name->hh.next;
		free(name);
	}
}
