/* See side_names.h. */
#include "state/side_names.h"

#include <errno.h>
#include "sqlite/names.h"

static const struct wrep_tree_node *find_file(const struct wrep_replicated *s, const char *path)
{
	const struct wrep_tree_node *n = wrep_tree_find_path(s->names, path);

	return n && !n->is_dir ? n : NULL;
}

static bool is_database(const struct wrep_version *v)
{
	return v && v->sum.page_count && !v->plain;
}

/* Does a file have the name of a side file of `path`? */
static bool is_taken(const struct wrep_replicated *s, const char *path, bool or_directory)
{
	char name[WREP_FILE_NAME_SIZE];

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL; kind++) {
		wrep_names_file(path, kind, name);
		if (or_directory ? wrep_tree_find_path(s->names, name) : find_file(s, name))
			return true;
	}
	return false;
}

const struct wrep_tree_node *wrep_side_names_base(const struct wrep_replicated *s, const char *path)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	if (!wrep_names_split(path, &kind, base) || kind == WREP_DB || kind == WREP_SUPER)
		return NULL;
	return find_file(s, base);
}

bool wrep_side_names_bar_name(const struct wrep_replicated *s, const struct wrep_entry *e,
			      const struct wrep_tree_node *n, const char *path)
{
	const struct wrep_tree_node *base = wrep_side_names_base(s, path);
	const bool is_dir = n ? n->is_dir : e->type == WREP_ENTRY_MKDIR;

	if (is_dir && !e->precondition.has_long_names)
		return false;
	return (base && is_database(wrep_tree_follow(s->names, base)->data)) ||
	       (n && !is_dir && is_database(wrep_tree_follow(s->names, n)->data) &&
		is_taken(s, path, e->precondition.has_long_names));
}

bool wrep_side_names_bar_commit(const struct wrep_replicated *s, const struct wrep_change *c)
{
	const struct wrep_tree_node *file;
	uint32_t at = 0;

	if (c->e.plain || !c->e.page_count || is_database(c->v))
		return false;
	file = wrep_tree_find(s->names, c->e.db_id);
	for (const struct wrep_tree_node *n = file; n; n = wrep_tree_next_link(s->names, file, &at))
		if (is_taken(s, n->path, c->e.checks_directories))
			return true;
	return false;
}

int wrep_side_names_judge(struct wrep_replicated *s, uint64_t index, bool is_barred)
{
	if (index <= s->multi.judged_until)
		return wrep_multi_list_has(&s->multi, index) ? -EPERM : 0;
	if (!is_barred)
		return 0;
	return wrep_multi_list_add(&s->multi, index) ? -ENOMEM : -EPERM;
}
