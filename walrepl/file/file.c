/* Lookups, and the helpers that the operations of this folder share. */
#include "file/file.h"

#include <errno.h>
#include <string.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/table.h"
#include "local/local.h"
#include "local/undecided.h"
#include "scope.h"
#include "sqlite/names.h"
#include "txn/sender.h"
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

/* The file `kind` of the database as applications see it, with a reference; or NULL. */
static struct wrep_file *seen(struct wrep_db *db, enum wrep_kind kind)
{
	LOCK_SCOPE(db->lock);

	return wrep_db_seen(db, kind);
}

int wrep_lookup(struct wrep *w, const char *name, struct wrep_file **out)
{
	struct wrep_db *db;
	const enum wrep_kind kind = wrep_name_resolve(w, name, &db);
	/* With an entry that is not applied yet. Or a snapshot transfer has taken the file, and is about to hide its name. */
	const bool may_come = db ? kind == WREP_DB : kind != WREP_SUPER;
	int rc;

	*out = db && kind != WREP_SUPER ? seen(db, kind) : NULL;
	if (*out) {
		wrep_db_unref(db);
		return 0;
	}
	if (db && kind == WREP_DB)
		rc = is_replaced(db, name) ? wrep_lookup(w, name, out) : -ENOENT;
	else
		rc = wrep_local_lookup(w, name, kind, out);
	wrep_db_unref(db);
	if (!may_come || wrep_is_ready(w) || (rc ? rc != -ENOENT : !wrep_local_is_undecided(*out)))
		return rc;
	wrep_file_unref(*out);
	*out = NULL;
	return -EAGAIN;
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

bool wrep_file_is_ordinary(struct wrep_file *f)
{
	bool is;

	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return wrep_local_is(f, WREP_LOCAL_ORDINARY) ||
		       wrep_local_is(f, WREP_LOCAL_PLACEHOLDER);
	pthread_mutex_lock(&f->db->lock);
	is = wrep_db_is_plain(f->db) ||
	     (f->db->w->config.replicates_files && !f->db->state.sum.page_count);
	pthread_mutex_unlock(&f->db->lock);
	return is;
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

int wrep_file_ask_to_grow(const struct wrep_file *f, size_t len, uint64_t off)
{
	return wrep_space_is_short(f->db->w, len)
		       ? wrep_ask_to_grow(f->fd, off + len, WREP_LOG_NEEDS)
		       : 0;
}

int wrep_file_admit_open(struct wrep_file *f)
{
	if (wrep_file_is_unlinked(f) && !wrep_seen_is(f->db, f) && !wrep_file_lingers(f, false))
		return -ESTALE;
	return f->db->local.damaged ? -EBADMSG : 0;
}

void wrep_db_file_release(struct wrep_file *f, struct wrep_handle *handle, bool internal,
			  wrep_release_fn *first)
{
	struct wrep_db *db = f->db;

	pthread_mutex_lock(&db->lock);
	if (first)
		first(f, handle, internal);
	wrep_db_ref(db);
	wrep_file_unpin(f);
	wrep_txn_unlock(db);
	wrep_waits_look(db->w);
	wrep_db_unref(db);
}
