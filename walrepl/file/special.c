/* See special.h. A rename over a replicated file has three steps:
 *
 *  1. The pipe or socket gets the new name as a second one, durably. The replicated file hides that.
 *  2. The Raft log removes that file.
 *  3. The pipe loses its previous name, or after a refusal the new one. It keeps both if the outcome is unknown.
 *
 * So whatever fails, the new name leads to the file or to the pipe.
 */
#include "file/special.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "db/directory.h"
#include "db/table.h"
#include "durable.h"
#include "local/links.h"
#include "local/local.h"
#include "local/tree.h"
#include "sqlite/names.h"

#define PLACE_PATH_SIZE (WREP_PATH_MAX + NAME_MAX + 2)

/* May a socket or pipe get this name? 0; -EEXIST or -EISDIR: it is replicated; -EPERM: it is a side file's; -errno. */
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

/* A name whose directory another node may move meanwhile. */
struct place {
	struct wrep_dir *dir; /* a reference; NULL: the top */
	char name[NAME_MAX + 1];
};

struct replacement {
	struct wrep_op op; /* first; the removal */
	struct wrep_op *asked;
	struct wrep_file *file; /* a reference */
	struct place from, to;
};

static int find_place(struct wrep *w, const char *path, struct place *out)
{
	const char *slash = strrchr(path, '/');
	char above[WREP_PATH_MAX + 1];

	(void)snprintf(out->name, sizeof out->name, "%.*s", NAME_MAX, slash ? slash + 1 : path);
	if (!slash)
		return 0;
	(void)snprintf(above, sizeof above, "%.*s", (int)(slash - path), path);
	return wrep_dir_lookup(w, above, &out->dir) ? WREP_OUTDATED : 0;
}

/* If `p` is a name of the local file `f`, makes it the one that the next change of `f` is about, and returns true. `path`
 * gets the path of `p` in any case. */
static bool choose(struct wrep_file *f, const struct place *p, char path[PLACE_PATH_SIZE])
{
	char chosen[WREP_PATH_MAX + 1];

	(void)snprintf(path, PLACE_PATH_SIZE, "%s%s%s", p->dir ? wrep_dir_path(p->dir) : "",
		       p->dir ? "/" : "", p->name);
	return !wrep_locals_choose_name(f->w, path) && wrep_local_name(f, chosen) &&
	       !strcmp(chosen, path);
}

/* Gives `f` the second name `to`, durably (step 1). Another hidden local file of that name stays until step 3. */
static int link_beneath(struct wrep_file *f, const char *to)
{
	char path[WREP_PATH_MAX + 1], *slash = NULL;
	int rc = wrep_local_link(f, to);

	if (rc && rc != -EEXIST)
		return rc;
	(void)snprintf(path, sizeof path, "%s", to);
	do {
		if (slash)
			*slash = '\0';
		rc = rlog_sync_parent(wrep_locals_fd(f->w), path);
	} while (!rc && (slash = strrchr(path, '/')));
	return rc;
}

/* Removes the previous name, or after a refusal the new one (step 3). Returns the request's result, and frees `r`. */
static int finish(struct replacement *r, int rc, bool is_unknown)
{
	char from[PLACE_PATH_SIZE], to[PLACE_PATH_SIZE];
	struct wrep_file *f = r->file;
	const bool is_linked = choose(f, &r->to, to);

	if (rc && is_linked && !is_unknown)
		wrep_local_unlink(f, NULL);
	if (choose(f, &r->from, from) && !rc) {
		rc = is_linked ? wrep_local_unlink(f, r->asked) : wrep_local_rename(f, to, 0, NULL);
		choose(f, &r->to, to);
	}
	wrep_dir_unref(r->from.dir);
	wrep_dir_unref(r->to.dir);
	wrep_file_unref(f);
	free(r);
	return rc == WREP_AGAIN || rc == -ENOENT ? WREP_OUTDATED : rc;
}

static void removed(struct wrep_op *op, int result)
{
	struct replacement *r = (struct replacement *)op;
	struct wrep_op *asked = r->asked;
	const bool is_refused = result == WREP_OUTDATED || result == -EROFS || result == -ENOSPC;

	asked->done(asked, finish(r, result, !is_refused));
}

static int replace_file(struct wrep_file *f, const char *to, struct wrep_op *op)
{
	char from[WREP_PATH_MAX + 1];
	struct replacement *r;
	int rc;

	if (!wrep_writers_may_go_on(f->w))
		return -EROFS;
	if (!wrep_local_name(f, from))
		return -ENOENT;
	r = calloc(1, sizeof *r);
	if (!r)
		return -ENOMEM;
	r->op = (struct wrep_op){.done = removed,
				 .tid = op->tid,
				 .in_vain = op->in_vain,
				 .source = op->target};
	r->asked = op;
	r->file = wrep_file_ref(f);
	rc = find_place(f->w, from, &r->from);
	if (!rc)
		rc = find_place(f->w, to, &r->to);
	if (!rc)
		rc = link_beneath(f, to);
	if (!rc)
		rc = wrep_unlink(f->w, to, &r->op);
	if (rc == WREP_PENDING)
		return rc; // NOLINT(clang-analyzer-unix.Malloc): removed() frees it
	return finish(r, rc, false);
}

int wrep_special_rename(struct wrep_file *f, const char *to, unsigned flags, struct wrep_op *op)
{
	const int rc = admit_name(f->w, to);

	if (rc == -EEXIST && !(flags & RENAME_NOREPLACE))
		return replace_file(f, to, op);
	return rc ? rc : wrep_local_rename(f, to, flags, op);
}
