/* See include/unnamed.h. */
#include "unnamed.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>
#include "links.h"
#include "local/local.h"

int wrep_unnamed_create(struct wrep *w, const struct wrep_new_file *as, struct wrep_op *op)
{
	char name[sizeof WREP_UNNAMED_PREFIX + 16];
	uint64_t number;

	if (!w->config.replicates_files)
		return -EOPNOTSUPP;
	/* The name is random, so that no other user can reach the file of a private directory. */
	if (getrandom(&number, sizeof number, 0) < 0)
		return -errno;
	(void)snprintf(name, sizeof name, WREP_UNNAMED_PREFIX "%" PRIx64, number);
	return wrep_local_create(w, name, WREP_LOCAL_ORDINARY, as, op);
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
