/* A map of the nodes by id, and one by path. A directory lists what is in it.
 *
 * A rename enters a node under its new path before it takes out the old one: where memory is missing, nothing has
 * happened. With a directory all that is in it gets another path. */
#include "state/name_tree.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "array.h"
#include "base/path.h"
#include "links.h"
#include "map.h"
#include "walrepl.h"

struct wrep_tree {
	struct wrep_map by_id, by_path;
	struct wrep_map links; /* of struct hard_link, by id */
};

struct hard_link {
	uint64_t id;
	struct wrep_tree_node *file;
};

static bool is_link(const void *link, const void *id)
{
	return ((const struct hard_link *)link)->id == *(const uint64_t *)id;
}

static struct hard_link *find_link(const struct wrep_tree *t, uint64_t id)
{
	return wrep_map_find(&t->links, &id, sizeof(id), is_link);
}

const struct wrep_tree_node *wrep_tree_follow(const struct wrep_tree *t,
					      const struct wrep_tree_node *n)
{
	const struct hard_link *link = find_link(t, n->id);

	return link ? link->file : n;
}

const struct wrep_tree_node *wrep_tree_next_link(const struct wrep_tree *t,
						 const struct wrep_tree_node *file, uint32_t *at)
{
	const struct hard_link *link;

	while (file->links && (link = wrep_map_next(&t->links, at)))
		if (link->file == file)
			return wrep_tree_find(t, link->id);
	return NULL;
}

struct wrep_tree *wrep_tree_new(void)
{
	return calloc(1, sizeof(struct wrep_tree));
}

static void free_path(const struct wrep_tree_node *n, const char *path)
{
	if (path != n->first_path)
		free((char *)path);
}

static void leave_path(struct wrep_tree *t, const char *path, const struct wrep_tree_node *n)
{
	wrep_map_remove(&t->by_path, path, strlen(path), n);
	free_path(n, path);
}

static void set_parent(struct wrep_tree_node *n, struct wrep_tree_node *parent)
{
	if (n->parent)
		LIST_REMOVE(n, sibling);
	n->parent = parent;
	if (parent)
		LIST_INSERT_HEAD(&parent->children, n, sibling);
}

static void remove_node(struct wrep_tree *t, struct wrep_tree_node *n)
{
	struct hard_link *link = find_link(t, n->id);

	assert(!n->links);
	if (link) {
		link->file->links--;
		wrep_map_remove(&t->links, &n->id, sizeof(n->id), link);
		free(link);
	}
	set_parent(n, NULL);
	leave_path(t, n->path, n);
	wrep_map_remove(&t->by_id, &n->id, sizeof(n->id), n);
	free(n);
}

void wrep_tree_clear(struct wrep_tree *t)
{
	struct hard_link *link;
	struct wrep_tree_node *n;

	for (uint32_t at = 0; (n = wrep_map_next(&t->by_id, &at));) {
		free_path(n, n->path);
		free(n);
	}
	for (uint32_t at = 0; (link = wrep_map_next(&t->links, &at));)
		free(link);
	wrep_map_clear(&t->links);
	wrep_map_clear(&t->by_id);
	wrep_map_clear(&t->by_path);
}

void wrep_tree_free(struct wrep_tree *t)
{
	if (t)
		wrep_tree_clear(t);
	free(t);
}

static bool has_id(const void *node, const void *id)
{
	return ((const struct wrep_tree_node *)node)->id == *(const uint64_t *)id;
}

static bool has_path(const void *node, const void *path)
{
	return strcmp(((const struct wrep_tree_node *)node)->path, path) == 0;
}

struct wrep_tree_node *wrep_tree_find(const struct wrep_tree *t, uint64_t id)
{
	return wrep_map_find(&t->by_id, &id, sizeof(id), has_id);
}

struct wrep_tree_node *wrep_tree_find_path(const struct wrep_tree *t, const char *path)
{
	return wrep_map_find(&t->by_path, path, strlen(path), has_path);
}

void wrep_tree_each(const struct wrep_tree *t, void (*each)(void *arg, struct wrep_tree_node *n),
		    void *arg)
{
	struct wrep_tree_node *n;

	for (uint32_t at = 0; (n = wrep_map_next(&t->by_id, &at));)
		each(arg, n);
}

struct wrep_tree_node *wrep_tree_next_below(const struct wrep_tree_node *top,
					    const struct wrep_tree_node *n)
{
	if (!LIST_EMPTY(&n->children))
		return LIST_FIRST(&n->children);
	while (n != top && !LIST_NEXT(n, sibling))
		n = n->parent;
	return n == top ? NULL : LIST_NEXT(n, sibling);
}

size_t wrep_tree_longest_path(const struct wrep_tree_node *dir)
{
	size_t longest = strlen(dir->path);

	for (const struct wrep_tree_node *n = dir; (n = wrep_tree_next_below(dir, n));)
		if (strlen(n->path) > longest)
			longest = strlen(n->path);
	return longest;
}

/* The directory that `path` is in, NULL for the top. 0, -ENOENT, -ENOTDIR, -ENOMEM. */
static int find_parent(const struct wrep_tree *t, const char *path, struct wrep_tree_node **out)
{
	const char *slash = strrchr(path, '/');
	char *above;

	*out = NULL;
	if (!slash)
		return 0;
	above = strndup(path, (size_t)(slash - path));
	if (!above)
		return -ENOMEM;
	*out = wrep_tree_find_path(t, above);
	free(above);
	return !*out ? -ENOENT : (*out)->is_dir ? 0 : -ENOTDIR;
}

int wrep_tree_add(struct wrep_tree *t, uint64_t id, const char *path, bool is_dir)
{
	struct wrep_tree_node *parent, *n;
	int rc = find_parent(t, path, &parent);

	if (rc)
		return rc;
	if (wrep_tree_find_path(t, path) || wrep_tree_find(t, id))
		return -EEXIST;
	n = calloc(1, sizeof *n + strlen(path) + 1);
	if (!n)
		return -ENOMEM;
	n->id = id;
	n->is_dir = is_dir;
	n->path = strcpy(n->first_path, path);
	if (wrep_map_add(&t->by_path, path, strlen(path), n)) {
		free(n);
		return -ENOMEM;
	}
	if (wrep_map_add(&t->by_id, &id, sizeof(id), n)) {
		leave_path(t, n->path, n);
		free(n);
		return -ENOMEM;
	}
	set_parent(n, parent);
	return 0;
}

int wrep_tree_link(struct wrep_tree *t, uint64_t id, uint64_t file_id)
{
	struct wrep_tree_node *n = wrep_tree_find(t, id), *file = wrep_tree_find(t, file_id);
	const bool is_file = file && file != n && !file->is_dir && !find_link(t, file_id);
	struct hard_link *link;

	if (!is_file || file->links + 1 >= WREP_NAMES_OF_FILE_MAX) {
		remove_node(t, n);
		return is_file ? -EMLINK : -ENOENT;
	}
	link = malloc(sizeof *link);
	if (!link || wrep_map_add(&t->links, &id, sizeof(id), link)) {
		free(link);
		remove_node(t, n);
		return -ENOMEM;
	}
	*link = (struct hard_link){id, file};
	file->links++;
	return 0;
}

int wrep_tree_remove(struct wrep_tree *t, uint64_t id)
{
	struct wrep_tree_node *n = wrep_tree_find(t, id);

	if (!n)
		return -ENOENT;
	if (!LIST_EMPTY(&n->children))
		return -ENOTEMPTY;
	remove_node(t, n);
	return 0;
}

/* May `n` be called so, where `there`, or nothing, is? 0 or -errno. */
static int may_replace(const struct wrep_tree_node *n, const char *path,
		       const struct wrep_tree_node *there, bool keep)
{
	if (n->is_dir && wrep_path_is_below(path, n->path))
		return -EINVAL;
	if (!there)
		return 0;
	if (keep)
		return -EEXIST;
	if (there == n)
		return 0;
	if (there->is_dir != n->is_dir)
		return n->is_dir ? -ENOTDIR : -EISDIR;
	return LIST_EMPTY(&there->children) ? 0 : -ENOTEMPTY;
}

/* The nodes that a rename has entered under a second path. */
struct renaming {
	struct renamed {
		struct wrep_tree_node *node;
		const char *path;
	} *all;
	size_t count, capacity;
};

/* Enters the node under `path`, beside another of the same path if there is one. 0 or -ENOMEM. */
static int enter_renamed(struct wrep_tree *t, struct renaming *r, struct wrep_tree_node *n,
			 const char *path)
{
	char *copy = strdup(path);

	if (!copy || rlog_array_reserve(&r->all, &r->capacity, r->count + 1, sizeof(*r->all)) ||
	    wrep_map_add(&t->by_path, path, strlen(path), n)) {
		free(copy);
		return -ENOMEM;
	}
	r->all[r->count++] = (struct renamed){n, copy};
	return 0;
}

/* Enter the paths that what is in the directory is to have when that is called `path`. */
static int enter_below(struct wrep_tree *t, struct renaming *r, struct wrep_tree_node *dir,
		       const char *path)
{
	const struct wrep_move move = {.from = dir->path, .to = path};
	char fresh[WREP_PATH_MAX + 1];
	int rc = 0;

	for (struct wrep_tree_node *n = dir; !rc && (n = wrep_tree_next_below(dir, n));) {
		if (wrep_path_moved_size(n->path, &move) > sizeof(fresh))
			return -ENAMETOOLONG;
		wrep_path_moved(fresh, n->path, &move);
		rc = enter_renamed(t, r, n, fresh);
	}
	return rc;
}

/* Each node keeps its new path, or with an error `rc` its old one. */
static void decide_paths(struct wrep_tree *t, struct renaming *r, int rc)
{
	for (size_t i = 0; i < r->count; i++) {
		struct renamed *one = &r->all[i];

		leave_path(t, rc ? one->path : one->node->path, one->node);
		if (!rc)
			one->node->path = one->path;
	}
	free(r->all);
}

int wrep_tree_rename(struct wrep_tree *t, uint64_t id, const char *path, bool keep,
		     uint64_t *replaced)
{
	struct wrep_tree_node *n = wrep_tree_find(t, id), *there, *parent;
	struct renaming r = {0};
	int rc;

	*replaced = 0;
	if (!n)
		return -ENOENT;
	rc = find_parent(t, path, &parent);
	if (rc)
		return rc;
	there = wrep_tree_find_path(t, path);
	rc = may_replace(n, path, there, keep);
	if (rc || there == n)
		return rc;
	if (n->is_dir)
		rc = enter_below(t, &r, n, path);
	if (!rc)
		rc = enter_renamed(t, &r, n, path);
	decide_paths(t, &r, rc);
	if (rc)
		return rc;
	if (there) {
		*replaced = there->id;
		remove_node(t, there);
	}
	set_parent(n, parent);
	return 1;
}

int wrep_tree_exchange(struct wrep_tree *t, struct wrep_tree_node *a, struct wrep_tree_node *b)
{
	struct wrep_tree_node *const nodes[] = {a, b}, *parent_of_a = a->parent;
	struct renaming r = {0};
	int rc = 0;

	if (a == b || wrep_path_is_below(a->path, b->path) || wrep_path_is_below(b->path, a->path))
		return -EINVAL;
	for (int i = 0; i < 2 && !rc; i++) {
		if (nodes[i]->is_dir)
			rc = enter_below(t, &r, nodes[i], nodes[!i]->path);
		if (!rc)
			rc = enter_renamed(t, &r, nodes[i], nodes[!i]->path);
	}
	decide_paths(t, &r, rc);
	if (rc)
		return rc;
	set_parent(a, b->parent);
	set_parent(b, parent_of_a);
	a->was_exchanged = b->was_exchanged = true;
	return 0;
}
