/* See unqueried.h. */
#include "file/unqueried.h"

#include "base/io.h"
#include "base/phase.h"
#include "bytes.h"
#include "db/namesakes.h"
#include "db/table.h"
#include "db/users.h"
#include "requests.h"
#include "scope.h"
#include "sqlite/names.h"
#include "txn/sender.h"

/* The note is its kind, and the file's ID and the queried version as u64. It may be lost. */
enum { NOTE_QUERIED = 0x91, NOTE_BYTES = 17 };
enum { LOOK_MS = 2, RESEND_MS = 200, LEADERLESS_MS = 1000 };

/* The file whose -journal or -wal is `name`, with a reference, if it awaits its first query; or NULL. While a side file is
 * left, the query has yet to finish the join, and then looks again. */
static struct wrep_db *watched_base(struct wrep *w, const char *name, enum wrep_kind *kind)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep_db *db;

	if (!wrep_names_is_side(name) || !wrep_names_split(name, kind, base) ||
	    (*kind != WREP_JOURNAL && *kind != WREP_WAL))
		return NULL;
	db = wrep_db_by_name(w, base);
	if (db && wrep_db_is_unqueried(db) && !wrep_side_is_taken(w, base, WREP_JOURNAL) &&
	    !wrep_side_is_taken(w, base, WREP_WAL))
		return db;
	wrep_db_unref(db);
	return NULL;
}

bool wrep_db_is_unqueried(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->state.is_unqueried && db->life == WREP_LIVE;
}

bool wrep_unqueried_watches(struct wrep *w, const char *name)
{
	enum wrep_kind kind;
	struct wrep_db *db = watched_base(w, name, &kind);

	wrep_db_unref(db);
	return db;
}

int wrep_unqueried_look_up(struct wrep *w, const char *name, struct wrep_op *op)
{
	enum wrep_kind kind;
	struct wrep_db *db = watched_base(w, name, &kind);

	if (!db)
		return 0;
	pthread_mutex_lock(&db->lock);
	/* SQLite's lock may be missing or unseen. Only a query's first lookup counts then, because applications watch the
	 * size of the -wal. */
	const bool is_first = kind == WREP_JOURNAL || !wrep_names_has_room(db->name, WREP_JOURNAL);
	const bool is_query = wrep_users_include(db, op->tid, !is_first || !db->users.connections);

	pthread_mutex_unlock(&db->lock);
	const int rc = is_query ? wrep_unqueried_report(db, op) : 0;

	wrep_db_unref(db);
	return rc;
}

/* Sends the leader the note that the database was queried, if that is due. Returns since when this node reports this version
 * to this leader, which may be 0. */
static uint64_t tell(struct wrep_db *db, uint64_t leader)
{
	struct rlog_note note = {.len = NOTE_BYTES, .bytes = {NOTE_QUERIED}};
	LOCK_SCOPE(db->lock);
	struct wrep_query_report *r = &wrep_db_extra(db)->query_report;
	/* The join's last commit may overtake the entry. */
	const uint64_t version = db->state.version + db->state.plain, now_ms = wrep_now_ms();

	if (r->version != version || r->leader != leader)
		*r = (struct wrep_query_report){version, leader, now_ms, now_ms};
	if (leader && now_ms >= r->due_ms) {
		rlog_put64(note.bytes + 1, db->id);
		rlog_put64(note.bytes + 9, version);
		rlog_post(db->w->log, leader, &note);
		r->due_ms = now_ms + RESEND_MS;
	}
	return r->since_ms;
}

int wrep_unqueried_report(struct wrep_db *db, struct wrep_op *op)
{
	struct wrep *w = db->w;
	const uint64_t limit_ms = wrep_commit_timeout_ms(w);
	uint64_t leader, until_ms;

	if (wrep_stopping(w) || !wrep_db_is_unqueried(db))
		return 0;
	pthread_mutex_lock(&w->lock);
	leader = w->leadership.view.leader_id;
	pthread_mutex_unlock(&w->lock);
	/* All queries share one wait, or each would be slow on a node without a majority. */
	until_ms = tell(db, leader) + (leader ? limit_ms : LEADERLESS_MS);
	/* A snapshot transfer may wait for the reader's lock. */
	if (!op->request || !wrep_is_ready(w) || wrep_now_ms() >= until_ms ||
	    rlog_clock_ms() - op->request->arrived_ms >= limit_ms)
		return 0;
	return wrep_wait_change(op, NULL, 0, LOOK_MS);
}

bool wrep_unqueried_told(struct wrep *w, const struct rlog_note *note)
{
	struct wrep_db *db;

	if (note->len != NOTE_BYTES || note->bytes[0] != NOTE_QUERIED)
		return false;
	db = wrep_opened(w) ? wrep_db_by_id(w, rlog_get64(note->bytes + 1)) : NULL;
	if (db && wrep_db_is_unqueried(db))
		wrep_submit_query(w, db->id, rlog_get64(note->bytes + 9));
	wrep_db_unref(db);
	return true;
}
