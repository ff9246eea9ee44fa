/* A hash table of directories, each with a doubly linked list. */
#include "db/children.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include "hash.h"

struct wrep_children {
	UT_hash_handle hh;
	struct wrep_child *first, *last;
	size_t count;
	char path[]; /* of the directory, without a NUL */
};

static size_t directory_length(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? (size_t)(slash - path) : 0;
}

static struct wrep_children *find(struct wrep_children *table, const char *path, size_t len)
{
	struct wrep_children *dir;

	HASH_FIND(hh, table, path, len, dir);
	return dir;
}

void wrep_children_add(struct wrep_children **table, const char *path, struct wrep_child *child)
{
	const size_t len = directory_length(path);
	struct wrep_children *dir = find(*table, path, len);

	if (!dir) {
		dir = calloc(1, sizeof *dir + len);
		if (!dir)
			abort();
		memcpy(dir->path, path, len);
		HASH_ADD_KEYPTR(hh, *table, dir->path, len, dir);
		if (!dir->hh.tbl)
			abort();
	}
	*child = (struct wrep_child){.previous = dir->last};
	*(dir->last ? &dir->last->next : &dir->first) = child;
	dir->last = child;
	dir->count++;
}

void wrep_children_remove(struct wrep_children **table, const char *path, struct wrep_child *child)
{
	struct wrep_children *dir = find(*table, path, directory_length(path));

	assert(dir);
	*(child->previous ? &child->previous->next : &dir->first) = child->next;
	*(child->next ? &child->next->previous : &dir->last) = child->previous;
	if (--dir->count)
		return;
	HASH_DELETE(hh, *table, dir);
	free(dir);
}

struct wrep_child *wrep_children_of(struct wrep_children *table, const char *path, size_t *count)
{
	const struct wrep_children *dir = find(table, path, strlen(path));

	*count = dir ? dir->count : 0;
	return dir ? dir->first : NULL;
}
