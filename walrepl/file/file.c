/* See file.h. */
#include "file/file.h"

#include <errno.h>
#include <string.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/files.h"
#include "db/local.h"
#include "db/naming.h"
#include "db/pin.h"
#include "db/seen.h"
#include "db/stray.h"
#include "db/table.h"
#include "db/undecided.h"
#include "record/entry.h"
#include "sqlite/names.h"
#include "txn/super_journal.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"

/* Has a rename given the name to another database since `db` was found by it? */
static bool is_replaced(struct wrep_db *db, const char *name)
{
	struct wrep_db *now = wrep_db_by_name(db->w, name);
	const bool replaced = now && now != db;

	wrep_db_unref(now);
	return replaced;
}

int wrep_lookup(struct wrep *w, const char *name, struct wrep_file **out)
{
	struct wrep_db *db;
	const enum wrep_kind kind = wrep_name_resolve(w, name, &db);

	if (kind == WREP_LOCAL && wrep_names_path_valid(name, strlen(name))) {
		int rc;

		*out = wrep_stray_find(w, name); /* of a database that was here */
		rc = *out ? 0 : wrep_local_find(w, name, out);
		if (!rc && !wrep_is_ready(w) && wrep_file_kind(*out) == WREP_LOCAL &&
		    wrep_local_is_empty(*out)) {
			wrep_file_unref(*out); /* there may be a database of that name */
			*out = NULL;
			return -EAGAIN;
		}
		/* It may be a directory's, of which this node has yet to hear. */
		return rc == -ENOENT && !wrep_is_ready(w) ? -EAGAIN : rc;
	}
	if (kind == WREP_SUPER) {
		wrep_db_unref(db);
		*out = wrep_super_find(w, name);
		return *out ? 0 : -ENOENT;
	}
	*out = NULL;
	if (db) {
		pthread_mutex_lock(&db->lock);
		*out = wrep_db_seen(db, kind);
		pthread_mutex_unlock(&db->lock);
	}
	if (db && !*out && kind == WREP_DB && is_replaced(db, name)) {
		wrep_db_unref(db);
		return wrep_lookup(w, name, out);
	}
	if (!*out && kind != WREP_DB)
		*out = wrep_stray_find(w, name);
	else if (!db && wrep_is_ready(w))
		*out = wrep_local_open_and_empty(w, name); /* a placeholder */
	if (!db && !*out)
		return wrep_is_ready(w) ? -ENOENT : -EAGAIN;
	wrep_db_unref(db);
	return *out ? 0 : -ENOENT;
}

int wrep_file_cannot_open(struct wrep_db *db, int rc)
{
	if (rc == WREP_PENDING) /* it may be answered by now, and the database gone */
		return rc;
	wrep_out_of_descriptors(db->w, rc, db->name);
	if (rc != -ENOENT)
		return rc;
	wrep_db_missing(db);
	return -ESTALE;
}

void wrep_file_unpin_db(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
}

bool wrep_may_write(const struct wrep *w)
{
	return wrep_writers_may_begin(w);
}

bool wrep_leads(struct wrep *w)
{
	bool leads;

	pthread_mutex_lock(&w->lock);
	leads = w->leadership.view.role == RLOG_LEADER &&
		w->leadership.served_term == w->leadership.view.term && wrep_writers_may_go_on(w);
	pthread_mutex_unlock(&w->lock);
	return leads;
}

int wrep_admits_copy(struct wrep *w, const char *name, uint64_t bytes, bool is_database)
{
	enum wrep_kind kind;
	struct wrep_db *db;
	bool in_use = false;

	if (!wrep_names_path_valid(name, strlen(name)) || !wrep_name_kind(w, name, &kind))
		return wrep_name_refusal(name);
	if (!is_database && wrep_name_is_local(w, name))
		return 0;
	if (!is_database && bytes && !w->config.replicates_files)
		return -EPERM;
	if (bytes > (is_database ? w->config.max_transaction_bytes : w->config.max_file_bytes))
		return -EFBIG;
	db = wrep_db_by_name(w, name);
	if (db) {
		pthread_mutex_lock(&db->lock);
		in_use = db->opens && !wrep_db_is_plain(db);
		pthread_mutex_unlock(&db->lock);
	}
	wrep_db_unref(db);
	return in_use ? -EBUSY : 0;
}

int wrep_file_refuse_write(struct wrep_db *db, const char *what)
{
	wrep_logf(db->w, 'W', "write refused: %s database=%s", what, db->name);
	return -EPERM;
}

bool wrep_file_rollback_pending(const struct wrep_db *db)
{
	return db->pending && db->pending->mode != WREP_COMMIT_WAL;
}

int wrep_file_write_later(struct wrep_db *db, struct wrep_op *op)
{
	return wrep_unjournaled_is_ending(db) ? wrep_wait_decided(op, db) : -EIO;
}

bool wrep_file_is_unlinked(const struct wrep_file *f)
{
	return f->db->files[f->kind] != f;
}

bool wrep_file_is_rollback(const struct wrep_db *db)
{
	return !wrep_db_may_write(db) && !wrep_txn_lacks_journal(db);
}
