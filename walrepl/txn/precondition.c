/* See precondition.h. */
#include "txn/precondition.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "db/directory.h"

bool wrep_has_preconditions(struct wrep *w)
{
	return rlog_format_needed(w->log) >= RLOG_FORMAT_PRECONDITIONS;
}

/* `*id` gets the directory that `path` is in; 0 is the top. */
static int find_parent(struct wrep *w, const char *path, uint64_t *id)
{
	const char *slash = strrchr(path, '/');
	char above[WREP_PATH_MAX + 1];
	struct wrep_dir *dir;

	*id = 0;
	if (!slash)
		return 0;
	snprintf(above, sizeof above, "%.*s", (int)(slash - path), path);
	if (wrep_dir_lookup(w, above, &dir))
		return WREP_OUTDATED;
	*id = dir->id;
	wrep_dir_unref(dir);
	return 0;
}

int wrep_assume_source(struct wrep *w, const char *path, struct wrep_entry *e)
{
	struct wrep_precondition *p = &e->precondition;
	const char *slash = strrchr(path, '/');

	p->is_set = wrep_has_preconditions(w);
	if (!p->is_set)
		return 0;
	snprintf(p->source_name, sizeof p->source_name, "%s", slash ? slash + 1 : path);
	return find_parent(w, path, &p->source_dir);
}

int wrep_assume_target(struct wrep *w, struct wrep_entry *e)
{
	struct wrep_precondition *p = &e->precondition;

	/* A RENAME has both halves or none, although the level may rise between them. */
	if (e->type != WREP_ENTRY_RENAME)
		p->is_set = wrep_has_preconditions(w);
	return p->is_set ? find_parent(w, e->name, &p->target_dir) : 0;
}
