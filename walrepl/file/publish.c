/* See publish.h. */
#include "publish.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include "base/report.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/sync.h"
#include "file/file.h"
#include "kind/kind.h"
#include "record/entry.h"
#include "sqlite/names.h"
#include "txn/content.h"
#include "txn/proposal.h"
#include "unnamed.h"

static bool is_ordinary(struct wrep *w, const struct wrep_whole_file *file)
{
	const char *path = file->path;
	const size_t size = (size_t)file->st->st_size;

	if (file->st->st_uid == (uid_t)-1 || file->st->st_gid == (gid_t)-1 ||
	    !wrep_names_path_valid(path, strlen(path)))
		return false;
	if (S_ISDIR(file->st->st_mode))
		return true;
	return (file->st->st_mode & ~(mode_t)0777) == S_IFREG && size <= WREP_PUBLISH_BYTES_MAX &&
	       size <= w->config.max_transaction_bytes && !wrep_admits_copy(w, path, size, false) &&
	       !wrep_names_is_side(path) && !wrep_name_is_for_local(w, path) &&
	       !wrep_path_is_staging(path) && !wrep_path_is_unnamed(path) &&
	       (!size || wrep_first_bytes(file->content, size, 0) != WREP_CONTENT_DATABASE);
}

int wrep_publish(struct wrep *w, const struct wrep_whole_file *file, struct wrep_op *op)
{
	const struct stat *st = file->st;
	const struct wrep_new_file as = {.mode = st->st_mode, .uid = st->st_uid, .gid = st->st_gid};
	struct wrep_file *there;
	uint64_t dir_id;
	int rc;

	if (!wrep_writers_may_begin(w))
		return -EROFS;
	if (!w->config.replicates_files || !is_ordinary(w, file))
		return -EOPNOTSUPP;
	/* A committed entry could only wait for room, and would hold up all names. */
	if (wrep_space_is_short(w, (size_t)st->st_size + WREP_PLAIN_PAGE_BYTES))
		return -ENOSPC;
	rc = wrep_lookup(w, file->path, &there);
	if (!rc)
		wrep_file_unref(there);
	if (rc != -ENOENT)
		return rc ? rc : -EEXIST;
	rc = wrep_find_parent(w, file->path, &dir_id);
	if (rc || dir_id != file->dir_id)
		return rc ? rc : -ESTALE;
	wrep_unsynced_expect_bulk(w);
	return S_ISDIR(st->st_mode) ? wrep_mkdir(w, file->path, &as, op)
				    : wrep_content_propose(w, file, O_EXCL, op);
}
