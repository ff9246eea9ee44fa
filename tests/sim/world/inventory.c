#include "world/inventory.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>
#include "world/node.h"

static void clear(struct sim_inventory *all)
{
	while (all->count)
		free(all->items[--all->count].name);
	free(all->items);
	all->items = NULL;
}

void sim_inventory_add(struct sim_inventory *all, const struct sim_item *item)
{
	size_t at = all->count++;

	all->items = sim_realloc(all->items, all->count * sizeof *item);
	for (; at && strcmp(all->items[at - 1].name, item->name) > 0; at--)
		all->items[at] = all->items[at - 1];
	all->items[at] = *item;
	all->items[at].name = sim_strdup(item->name);
}

/* ---- listing ---- */

static uint64_t hash_xattrs(struct wrep_file *f, struct wrep_dir *d)
{
	char names[WREP_XATTR_ROOM], value[WREP_XATTR_ROOM];
	const ssize_t len = wrep_xattr_list(f, d, names);
	uint64_t hash = 0;

	for (const char *name = names; len > 0 && name < names + len; name += strlen(name) + 1) {
		const ssize_t size = wrep_xattr_get(f, d, name, value);

		hash += XXH3_64bits_withSeed(value, size > 0 ? (size_t)size : 0,
					     XXH3_64bits(name, strlen(name)));
	}
	return hash;
}

/* Returns false if the name is this node's alone, or has gone. */
static bool describe(struct wrep *w, struct sim_item *item)
{
	struct wrep_committed committed = {0};
	struct wrep_file *f = NULL;
	struct wrep_dir *d = NULL;
	struct stat st = {0};
	bool found;

	item->is_dir = !wrep_dir_lookup(w, item->name, &d);
	if (item->is_dir)
		found = !wrep_dir_stat(d, &st);
	else
		found = !wrep_lookup(w, item->name, &f) && wrep_file_kind(f) == WREP_DB &&
			!wrep_file_committed(f, &committed) && !wrep_file_stat(f, &st);
	if (found)
		item->xattrs = hash_xattrs(f, d);
	item->version = committed.version;
	item->checksum = committed.checksum;
	item->lag = committed.lag;
	item->mode = st.st_mode;
	item->links = st.st_nlink;
	item->uid = st.st_uid;
	item->gid = st.st_gid;
	if (f)
		wrep_file_unref(f);
	if (d)
		wrep_dir_unref(d);
	return found;
}

static int add_name(void *names, const char *name, mode_t type)
{
	sim_inventory_add(names, &(struct sim_item){.name = (char *)name});
	return 0;
}

static void list_directory(struct wrep *w, const char *path, struct sim_inventory *out)
{
	struct sim_inventory names = {0};

	wrep_list(w, path, add_name, &names);
	for (size_t i = 0; i < names.count; i++) {
		char name[2 * WREP_PATH_MAX];
		struct sim_item item = {.name = name};

		snprintf(name, sizeof name, "%s%s%s", path, *path ? "/" : "", names.items[i].name);
		if (!describe(w, &item))
			continue;
		sim_inventory_add(out, &item);
		if (item.is_dir)
			list_directory(w, name, out);
	}
	clear(&names);
}

void sim_inventory_list(struct wrep *w, struct sim_inventory *out)
{
	clear(out);
	list_directory(w, "", out);
}

static void list_node(struct sim_node *node, void *out)
{
	sim_inventory_list(node->wrep, out);
}

bool sim_inventory_take(struct sim_node *node, struct sim_inventory *out)
{
	return sim_node_visit(node, list_node, out);
}

/* ---- comparing ---- */

static void print_item(const struct sim_inventory *all, size_t i, bool attributes, char *out,
		       size_t room)
{
	const struct sim_item *item = i < all->count ? &all->items[i] : NULL;
	int len;

	if (!item) {
		snprintf(out, room, "nothing");
		return;
	}
	len = snprintf(out, room, "%.1000s%s version=%" PRIu64 " checksum=%" PRIx64 " lag=%" PRIu64,
		       item->name, item->is_dir ? "/" : "", item->version, item->checksum,
		       item->lag);
	if (attributes)
		snprintf(out + len, room - (size_t)len,
			 " mode=%o links=%u owner=%u:%u xattrs=%" PRIx64, item->mode,
			 (unsigned)item->links, item->uid, item->gid, item->xattrs);
}

const char *sim_inventory_difference(const struct sim_inventory *a, const struct sim_inventory *b,
				     bool attributes)
{
	static char line[2500];
	char one[1200], other[1200];

	for (size_t i = 0; i < a->count || i < b->count; i++) {
		print_item(a, i, attributes, one, sizeof one);
		print_item(b, i, attributes, other, sizeof other);
		if (strcmp(one, other) || a->items[i].lag) {
			snprintf(line, sizeof line, "%s against %s", one, other);
			return line;
		}
	}
	return NULL;
}

/* ---- verifying ---- */

struct verification {
	struct rlog_member member;
	bool is_sound;
};

static void verify_all(struct sim_node *asker, void *arg)
{
	struct verification *job = arg;
	struct wrep_verifier by = {.w = asker->wrep, .node = &job->member};
	struct sim_inventory all = {0};
	char errmsg[RLOG_ERRMSG_SIZE];

	sim_inventory_list(asker->wrep, &all);
	job->is_sound = true;
	for (size_t i = 0; i < all.count && job->is_sound; i++) {
		struct wrep_verified v = {.page = !all.items[i].is_dir};

		while (job->is_sound && v.page)
			job->is_sound = !sim_daemons[asker->index].must_stop &&
					!wrep_verify_pages(&by, all.items[i].name, &v, errmsg) &&
					!v.damaged;
	}
	wrep_verifier_hang_up(&by);
	clear(&all);
}

bool sim_inventory_verify(struct sim_node *asker, struct sim_node *node)
{
	struct verification job = {.member.id = node->id};

	strcpy(job.member.address, sim_daemons[node->index].address);
	return sim_node_visit(asker, verify_all, &job) && job.is_sound;
}
