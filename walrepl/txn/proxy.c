/* See proxy.h. */
#include "txn/proxy.h"

#include "db/users.h"
#include "sqlite/formats.h"

/* Is the thread's process seen to have the database open, without a lock of any of SQLite's styles? */
static bool is_lockless(struct wrep_db *db, pid_t tid) REQUIRES(db->lock)
{
	return db->files[WREP_DB] &&
	       wrep_hold_of(db->w, tid, db->files[WREP_DB]) == WREP_HOLD_OPEN &&
	       !wrep_users_lock_byte(db, tid, WREP_SHARED_FIRST);
}

void wrep_proxy_note_writer(struct wrep_db *db, const struct wrep_handle *handle)
{
	wrep_db_extra(db)->writers_opener = handle->opener;
}

bool wrep_proxy_acts(struct wrep_db *db, const struct wrep_op *op)
{
	const pid_t opener = db->extra->writers_opener;

	return opener && (!op->handle || wrep_proxy_flags(op->handle->flags)) &&
	       wrep_users_process_of(db, op->tid) == wrep_users_process_of(db, opener) &&
	       is_lockless(db, op->tid);
}

bool wrep_proxy_reopens(struct wrep_file *f, int flags, pid_t tid)
{
	return wrep_proxy_flags(flags) && wrep_hold_of(f->db->w, tid, f) == WREP_HOLD_OPEN &&
	       is_lockless(f->db, tid);
}
