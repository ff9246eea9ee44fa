/* What each directory contains, so that a listing costs its own names and not those of the whole mount.
 *
 * A table maps the path of a directory to its children. It knows a directory exactly as long as that has some. The caller
 * guards a table.
 */
#ifndef WALREPL_DB_CHILDREN_H
#define WALREPL_DB_CHILDREN_H

#include <stddef.h>

struct wrep_children; /* a table; NULL: an empty one */

/* Part of a database or a directory. */
struct wrep_child {
	struct wrep_child *next, *previous;
};

/* What a child is the field `member` of. */
#define WREP_CHILD_OWNER(child, type, member) ((type *)((char *)(child)-offsetof(type, member)))

/* `path` is that of the child, and the same for both calls. Adding aborts without memory, as wrep_work_make() does. */
void wrep_children_add(struct wrep_children **table, const char *path, struct wrep_child *child);
void wrep_children_remove(struct wrep_children **table, const char *path, struct wrep_child *child);
/* The children of all directories; `*path_bytes`: the lengths of their paths, added up. */
size_t wrep_children_total(const struct wrep_children *table, size_t *path_bytes);
/* The oldest child of the directory `path` ("": the top), or NULL; `next` leads to the others. `*count`: all of them. */
struct wrep_child *wrep_children_of(struct wrep_children *table, const char *path, size_t *count);

#endif
