/* See rbu.h. */
#include "ops/rbu.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include "base/log.h"
#include "base/owners.h"
#include "base/process.h"
#include "core/inode.h"

/* Gets the attributes of the file at `path`, with the kernel's IDs. 0 or -errno. */
static int stat_path(struct wrep *w, const char *path, struct stat *st)
{
	struct wrep_file *file;
	int rv = wrep_lookup(w, path, &file);

	if (rv)
		return rv;
	rv = wrep_file_stat(file, st);
	wrep_file_unref(file);
	if (!rv)
		fsd_owners_to_local(&fsd_node_owners, st);
	return rv;
}

/* /proc does not tell the rights of a thread in another namespace. But whoever may rename a file of the database's owner may
 * also rename that file over the database. */
static bool may_write(pid_t tid, const struct stat *database, const struct stat *oal)
{
	const struct fsd_rights rights = fsd_process_rights(tid, database);

	return rights.may_write || (!rights.is_complete && oal->st_uid == database->st_uid &&
				    (database->st_mode & S_IWUSR));
}

int fsd_rbu_admit_rename(const struct fsd_pend *pend, const char *from, const char *to)
{
	static struct fsd_log_limit limit;
	const size_t len = strlen(from) - strlen("-oal");
	char base[FSD_PATH_SIZE];
	struct stat database, oal;
	int rv;

	if (pend->flags || len >= sizeof base || strcmp(from + len, "-oal") ||
	    strncmp(from, to, len) || strcmp(to + len, "-wal"))
		return 0;
	memcpy(base, from, len);
	base[len] = '\0';
	rv = stat_path(pend->fs->wrep, base, &database);
	if (rv == -ENOENT || rv == -EISDIR)
		return 0;
	if (!rv)
		rv = stat_path(pend->fs->wrep, from, &oal);
	if (rv || may_write(pend->tid, &database, &oal))
		return rv == -EAGAIN ? -EROFS : rv; /* the node is not ready */
	fsd_log_limited(
		&limit, 'W',
		"refused an RBU update or vacuum: its user may not write the database database=%s",
		base);
	return -EACCES;
}
