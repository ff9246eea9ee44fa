/* See growth.h. */
#include "db/growth.h"

#include <assert.h>
#include "pages/overlay.h"

uint64_t wrep_growth_size(const struct wrep_db *db)
{
	struct stat st;

	if (db->overlay)
		return wrep_overlay_size(db->overlay);
	return fstat(db->files[WREP_DB]->fd, &st) ? 0 : (uint64_t)st.st_size;
}

void wrep_growth_hide(struct wrep_db *db, uint64_t size_bytes)
{
	if (!atomic_fetch_add(&db->growth_hiders, 1))
		db->users.shown_bytes = size_bytes;
}

void wrep_growth_show(struct wrep_db *db)
{
	const unsigned hiders = atomic_fetch_sub(&db->growth_hiders, 1);

	assert(hiders);
}

void wrep_growth_limit(const struct wrep_db *db, struct stat *st)
{
	if (atomic_load(&db->growth_hiders) && (uint64_t)st->st_size > db->users.shown_bytes)
		st->st_size = (off_t)db->users.shown_bytes;
}

void wrep_file_show_growth(struct wrep_file *f)
{
	wrep_growth_show(wrep_file_now(f)->db);
}
