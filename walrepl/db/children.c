/* A hash table of directories, each with a doubly linked list. */
#include "db/children.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include "hash.h"

struct directory {
	UT_hash_handle hh;
	struct wrep_child *first, *last;
	size_t count;
	char path[]; /* of the directory, without a NUL */
};

/* It exists while it has a child. */
struct wrep_children {
	struct directory *directories;
	size_t count, path_bytes;
};

static size_t directory_length(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? (size_t)(slash - path) : 0;
}

static struct directory *find(const struct wrep_children *table, const char *path, size_t len)
{
	struct directory *dir = NULL;

	if (table)
		HASH_FIND(hh, table->directories, path, len, dir);
	return dir;
}

void wrep_children_add(struct wrep_children **table, const char *path, struct wrep_child *child)
{
	const size_t len = directory_length(path);
	struct directory *dir = find(*table, path, len);

	if (!*table)
		*table = calloc(1, sizeof **table);
	if (!*table)
		abort();
	if (!dir) {
		dir = calloc(1, sizeof *dir + len);
		if (!dir)
			abort();
		memcpy(dir->path, path, len);
		HASH_ADD_KEYPTR(hh, (*table)->directories, dir->path, len, dir);
		if (!dir->hh.tbl)
			abort();
	}
	(*table)->count++;
	(*table)->path_bytes += strlen(path);
	*child = (struct wrep_child){.previous = dir->last};
	*(dir->last ? &dir->last->next : &dir->first) = child;
	dir->last = child;
	dir->count++;
}

void wrep_children_remove(struct wrep_children **table, const char *path, struct wrep_child *child)
{
	struct directory *dir = find(*table, path, directory_length(path));

	assert(dir);
	assert(child == (child->previous ? child->previous->next : dir->first));
	assert(child == (child->next ? child->next->previous : dir->last));
	*(child->previous ? &child->previous->next : &dir->first) = child->next;
	*(child->next ? &child->next->previous : &dir->last) = child->previous;
	if (!--dir->count) {
		HASH_DELETE(hh, (*table)->directories, dir);
		free(dir);
	}
	(*table)->path_bytes -= strlen(path);
	if (!--(*table)->count) {
		assert(!(*table)->directories && !(*table)->path_bytes);
		free(*table);
		*table = NULL;
	}
}

size_t wrep_children_total(const struct wrep_children *table, size_t *path_bytes)
{
	*path_bytes = table ? table->path_bytes : 0;
	return table ? table->count : 0;
}

struct wrep_child *wrep_children_of(struct wrep_children *table, const char *path, size_t *count)
{
	const struct directory *dir = find(table, path, strlen(path));

	*count = dir ? dir->count : 0;
	return dir ? dir->first : NULL;
}
