/* Symbolic links: where one leads is said by the entry that makes it, and never changes.
 *
 * In the state it is a file without content. Of its backing file nothing counts but owner and times, so a restart, and a
 * node that fetches, have the rest from the manifest.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include "apply/opening.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/naming.h"
#include "file/file.h"
#include "local/local.h"
#include "record/entry.h"
#include "sqlite/names.h"
#include "txn/proposal.h"

/* Is something called so? */
static bool is_taken(struct wrep *w, const char *name)
{
	struct wrep_file *f = NULL;
	struct wrep_dir *dir = NULL;
	bool is = wrep_lookup(w, name, &f) == 0 || wrep_dir_lookup(w, name, &dir) == 0;

	wrep_file_unref(f);
	wrep_dir_unref(dir);
	return is;
}

int wrep_link_create(struct wrep *w, const struct wrep_link *link, const struct wrep_new_file *as,
		     struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_CREATE, .plain = true};
	int rc;

	if (!wrep_writers_may_go_on(w))
		return -EROFS;
	op->file = NULL;
	op->state = WREP_OP_CREATE;
	snprintf(e.name, sizeof e.name, "%s", link->name);
	e.mode = 0777;
	e.uid = as->uid;
	e.gid = as->gid;
	e.mtime_ns = (int64_t)link->mtime.tv_sec * 1000000000 + link->mtime.tv_nsec;
	e.link.target = link->target;
	e.link.bytes = (uint32_t)strlen(link->target);
	rc = wrep_assume_target(w, &e);
	return rc ? rc : wrep_propose(w, NULL, &e, O_EXCL, op);
}

int wrep_symlink(struct wrep *w, const char *target, const char *name,
		 const struct wrep_new_file *as, struct wrep_op *op)
{
	struct wrep_link link = {.name = name, .target = target};
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	if (!*target) /* as symlink(2); no entry can hold it */
		return -ENOENT;
	if (is_taken(w, name))
		return -EEXIST;
	if (!wrep_names_split(name, &kind, base))
		return wrep_name_refusal(name);
	if (strlen(target) > WREP_LINK_MAX)
		return -ENAMETOOLONG;
	if (wrep_name_is_local(w, name))
		return wrep_local_symlink(w, name, target, as);
	if (wrep_name_is_reserved(w, name) || !w->config.replicates_files)
		return -EPERM;
	clock_gettime(CLOCK_REALTIME, &link.mtime);
	return wrep_link_create(w, &link, as, op);
}
