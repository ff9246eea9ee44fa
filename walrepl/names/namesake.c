/* See namesake.h. */
#include "names/namesake.h"

#include "db/files.h"
#include "db/namesakes.h"
#include "db/table.h"
#include "local/orphan.h"
#include "sqlite/names.h"
#include "state/state.h"
#include "txn/abort.h"
#include "txn/sender.h"

void wrep_namesake_order(struct wrep *w, struct wrep_work *work)
{
	for (unsigned i = 0; i < 2; i++)
		if (w->state->beside[i])
			wrep_work_is_about(work, w->state->beside[i]);
}

void wrep_namesake_arrives(struct wrep *w, const char *path, uint64_t index)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	struct wrep_db *db;
	bool is_written;

	wrep_namesakes_add(w, path);
	if (!wrep_names_split(path, &kind, base) || kind == WREP_DB || kind == WREP_SUPER)
		return;
	wrep_orphan_yield(w, path, index);
	db = wrep_db_record(w, base);
	if (!db)
		return;
	pthread_mutex_lock(&db->lock);
	/* SQLite's first transaction has lost the race. It must not take the removal of the new file for its commit. */
	is_written = kind == WREP_JOURNAL && db->files[kind] && db->opens && !db->pending &&
		     !wrep_db_is_plain(db);
	pthread_mutex_unlock(&db->lock);
	if (is_written)
		wrep_db_revoke(db);
	pthread_mutex_lock(&db->lock);
	if (kind != WREP_WAL || !db->pending)
		wrep_db_forget_file(db, kind);
	wrep_txn_unlock(db);
	wrep_db_unref(db);
}
