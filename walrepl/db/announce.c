/* See announce.h. */
#include "db/announce.h"

#include <string.h>
#include "base/wrep.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/inside.h"
#include "reads.h"
#include "scope.h"

typedef void tell_fn(void *ctx, struct wrep_dir *parent, const char *name);

static void tell_path(struct wrep *w, tell_fn *tell, const char *path)
{
	const char *slash = strrchr(path, '/');
	char above[WREP_PATH_MAX + 1];
	struct wrep_dir *parent;

	if (!tell)
		return;
	if (!slash) {
		tell(w->config.host_ctx, NULL, path);
		return;
	}
	memcpy(above, path, (size_t)(slash - path));
	above[slash - path] = '\0';
	if (wrep_dir_lookup(w, above, &parent))
		return; /* its MKDIR was never applied, so the kernel knows nothing in it */
	tell(w->config.host_ctx, parent, slash + 1);
	wrep_dir_unref(parent);
}

void wrep_announce_set_due(struct wrep *w, bool is_due)
{
	LOCK_SCOPE(w->lock);
	w->tables->owes_announcement = is_due;
}

bool wrep_rename_is_unannounced(struct wrep *w)
{
	LOCK_SCOPE(w->lock);
	return w->tables->owes_announcement;
}

bool wrep_file_has_replaced(struct wrep_file *f)
{
	f = wrep_file_now(f);
	return f->kind == WREP_DB && (f->db->name_flags & WREP_HAS_REPLACED);
}

void wrep_announce_name(struct wrep *w, const char *path)
{
	tell_path(w, w->config.host.name_changed, path);
}

void wrep_announce_dir(struct wrep_dir *d)
{
	tell_path(d->w, d->w->config.host.dir_moved, d->path);
}

void wrep_announce_outdated_dirs(struct wrep *w, const struct wrep_move *m)
{
	for (struct wrep_dir *d = wrep_dirs_moving(w, m); d; d = d->next)
		if (w->config.host.dir_outdated)
			w->config.host.dir_outdated(w->config.host_ctx, d);
}

void wrep_announce_file(struct wrep_db *db)
{
	struct wrep *w = db->w;
	struct wrep_file *f;

	pthread_mutex_lock(&db->lock);
	f = wrep_db_file(db, WREP_DB);
	pthread_mutex_unlock(&db->lock);
	if (f && w->config.host.file_moved)
		w->config.host.file_moved(w->config.host_ctx, f);
	wrep_file_unref(f);
}

void wrep_announce_all_dirs(struct wrep *w) UNCHECKED
{
	/* Only this thread changes the table, so it may read it without the lock. */
	for (struct wrep_dir *d = w->tables->dirs; d; d = d->hh.next)
		wrep_announce_name(w, d->path);
}
