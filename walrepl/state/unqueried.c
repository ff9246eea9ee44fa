/* See unqueried.h. */
#include "state/unqueried.h"

static bool is_unqueried(const struct wrep_tree *t, const struct wrep_tree_node *n)
{
	const struct wrep_version *v = n && !n->is_dir ? wrep_tree_follow(t, n)->data : NULL;

	return v && v->is_unqueried;
}

bool wrep_unqueried_bars_name(const struct wrep_replicated *s, const struct wrep_entry *e)
{
	if (e->type != WREP_ENTRY_UNLINK && e->type != WREP_ENTRY_RENAME)
		return false;
	return is_unqueried(s->names, wrep_tree_find(s->names, e->db_id)) ||
	       (e->type == WREP_ENTRY_RENAME && !e->keep &&
		is_unqueried(s->names, wrep_tree_find_path(s->names, e->name)));
}

bool wrep_unqueried_bars_commit(const struct wrep_change *c)
{
	return c->v->is_unqueried && !c->e.joins &&
	       (c->e.plain || c->e.commit_mode == WREP_COMMIT_REPLACE);
}
