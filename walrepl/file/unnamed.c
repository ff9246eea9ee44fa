/* See include/unnamed.h. */
#include "unnamed.h"

#include <errno.h>
#include <stdio.h>
#include "links.h"
#include "local/local.h"

int wrep_unnamed_create(struct wrep *w, const struct wrep_new_file *as, struct wrep_op *op)
{
	char name[WREP_UNNAMED_SIZE];
	const int rc = w->config.replicates_files ? wrep_unnamed_choose(name) : -EOPNOTSUPP;

	return rc ? rc : wrep_local_create(w, name, WREP_LOCAL_ORDINARY, as, op);
}

int wrep_link_any(struct wrep *w, struct wrep_file *f, const char *to, struct wrep_op *op)
{
	char name[WREP_PATH_MAX + 1];
	int rc;

	f = wrep_file_now(f);
	if (f->kind != WREP_LOCAL || !wrep_local_name(f, name) || !wrep_path_is_unnamed(name))
		return wrep_hard_link(f, to, op);
	rc = wrep_rename(w, name, to, RENAME_NOREPLACE, op);
	return rc == -EISDIR ? -EEXIST : rc;
}
