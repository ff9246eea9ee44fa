/* An application lists a directory. */
#include <errno.h>
#include "base/wrep.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/links.h"
#include "db/sides.h"
#include "file/file.h"
#include "local/local.h"
#include "local/orphan.h"

/* Lists a file and its side files in the directory `path`, as of when `one` was taken, even if renamed or removed since. */
static int list_file(const struct wrep_shown *one, const char *path, wrep_list_fn *each, void *arg)
{
	struct wrep_db *db = one->db;
	int rc = 0;

	for (enum wrep_kind kind = WREP_DB; !rc && kind <= WREP_JOURNAL; kind++) {
		const char *listed = NULL;
		struct wrep_file *f;
		mode_t type = 0;

		pthread_mutex_lock(&db->lock);
		f = wrep_db_seen(db, kind);
		if (kind == WREP_DB && (f || db->names.removal_applied)) {
			listed = one->path;
			type = wrep_links_follow(db)->link ? S_IFLNK : S_IFREG;
		} else if (f && db->name == one->path && wrep_side_list(f)) {
			listed = f->name;
		}
		if (listed && kind == WREP_WAL && wrep_orphan_exists(db, kind))
			listed = NULL; /* it is among the local files */
		pthread_mutex_unlock(&db->lock);
		if (listed && wrep_dir_name_in(listed, path))
			rc = each(arg, wrep_dir_name_in(listed, path), type);
		wrep_file_unref(f);
	}
	return rc;
}

int wrep_list(struct wrep *w, const char *path, wrep_list_fn *each, void *arg)
{
	struct wrep_shown *all = wrep_shown_in(w, path);
	int rc = all ? 0 : -ENOMEM;

	for (const struct wrep_shown *one = all; !rc && one->path; one++) {
		if (one->dir)
			rc = each(arg, wrep_dir_name_in(one->path, path), S_IFDIR);
		else if (!wrep_promotion_is_staging(one->path))
			rc = list_file(one, path, each, arg);
	}
	wrep_shown_free(all);
	return rc ? rc : wrep_locals_list(w, path, each, arg);
}
