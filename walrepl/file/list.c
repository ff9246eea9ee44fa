/* An application lists a directory. */
#include <errno.h>
#include <stdlib.h>
#include "base/wrep.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/sides.h"
#include "db/table.h"
#include "file/file.h"
#include "local/local.h"
#include "local/orphan.h"

int wrep_list(struct wrep *w, const char *path, int (*each)(void *arg, const char *name), void *arg)
{
	struct wrep_dir **dirs = wrep_dirs_in(w, path);
	struct wrep_db **all;
	const char *name;
	size_t count;
	int rc = dirs ? wrep_db_all_in(w, path, &all, &count) : -ENOMEM, stop = 0;

	for (size_t i = 0; dirs && dirs[i]; i++) {
		if (!rc && !stop)
			stop = each(arg, wrep_dir_name_in(dirs[i]->path, path));
		wrep_dir_unref(dirs[i]);
	}
	free(dirs);
	if (rc < 0)
		return rc;
	for (size_t i = 0; i < count; i++) {
		for (int k = 0; !stop && k < 4 && wrep_dir_name_in(all[i]->name, path); k++) {
			struct wrep_file *f;

			pthread_mutex_lock(&all[i]->lock);
			f = wrep_db_seen(all[i], k);
			name = f && wrep_side_list(f) ? wrep_dir_name_in(f->name, path) : NULL;
			if (name && k == WREP_WAL && wrep_orphan_exists(all[i], k))
				name = NULL; /* it is listed below */
			pthread_mutex_unlock(&all[i]->lock);
			if (name && !wrep_promotion_is_staging(f->name))
				stop = each(arg, name);
			wrep_file_unref(f);
		}
		wrep_db_unref(all[i]);
	}
	free(all);
	return stop ? stop : wrep_locals_list(w, path, each, arg);
}
