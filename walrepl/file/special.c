/* See special.h. A rename over a replicated file has two steps: the Raft log removes that file, and the request is repeated.
 * The kernel keeps the directory locked, so a lookup on this node that comes in between waits for the second step. */
#include "file/special.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "db/directory.h"
#include "db/naming.h"
#include "db/table.h"
#include "local/links.h"
#include "local/local.h"
#include "sqlite/names.h"
#include "txn/waits.h"

/* 0; -EEXIST or -EISDIR: a replicated file or directory has the name; -EPERM: it is that of a side file; -errno. */
static int admit_name(struct wrep *w, const char *name)
{
	struct wrep_dir *dir;
	struct wrep_db *db;

	if (!wrep_names_path_valid(name, strlen(name)))
		return wrep_name_refusal(name);
	if (wrep_dir_lookup(w, name, &dir) == 0) {
		wrep_dir_unref(dir);
		return -EISDIR;
	}
	if (wrep_name_is_side_file(w, name))
		return -EPERM;
	db = wrep_db_by_name(w, name);
	wrep_db_unref(db);
	return db ? -EEXIST : 0;
}

int wrep_mknod(struct wrep *w, const char *name, mode_t type, const struct wrep_new_file *as)
{
	const int rc = S_ISSOCK(type) || S_ISFIFO(type) ? admit_name(w, name) : -EPERM;

	if (rc)
		return rc == -EISDIR ? -EEXIST : rc;
	return wrep_local_mknod(w, name, type, as);
}

int wrep_special_link(struct wrep_file *f, const char *to)
{
	const int rc = admit_name(f->w, to);

	if (rc)
		return rc == -EISDIR ? -EEXIST : rc;
	return wrep_local_link(f, to);
}

struct removal {
	struct wrep_op op; /* first */
	struct wrep *w;
	struct wrep_request *request;
};

static void removed(struct wrep_op *op, int result)
{
	struct removal *r = (struct removal *)op;
	const bool repeats = result == WREP_OUTDATED || result == WREP_AGAIN || result == -ENOENT;

	wrep_wait_wake(r->w, r->request, repeats ? 0 : result);
	free(r);
}

static int remove_target(struct wrep *w, const char *name, struct wrep_op *op)
{
	struct removal *r;
	int rc;

	if (!wrep_writers_may_go_on(w))
		return -EROFS;
	r = malloc(sizeof *r);
	if (!r)
		return -ENOMEM;
	r->op = (struct wrep_op){.done = removed,
				 .tid = op->tid,
				 .in_vain = op->in_vain,
				 .source = op->target};
	r->w = w;
	r->request = wrep_wait_for_step(op);
	rc = wrep_unlink(w, name, &r->op);
	if (rc != WREP_PENDING)
		removed(&r->op, rc);
	return WREP_AGAIN; // NOLINT(clang-analyzer-unix.Malloc): removed() frees it
}

int wrep_special_rename(struct wrep_file *f, const char *to, unsigned flags, struct wrep_op *op)
{
	const int rc = admit_name(f->w, to);

	if (rc == -EEXIST && !(flags & RENAME_NOREPLACE))
		return remove_target(f->w, to, op);
	return rc ? rc : wrep_local_rename(f, to, flags, op);
}
