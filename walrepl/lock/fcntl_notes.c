/* Questions that a waiting lock call asks other nodes about their locks on a database.
 *
 * They travel as notes, which may be lost. An answer describes a moment during the call, so a refusal is one that a local disk
 * could have given. No commit depends on these notes.
 *
 *	0     1        2            10       14
 *	kind  answer   database ID  ticket
 */
#include "base/io.h"
#include "bytes.h"
#include "db/table.h"
#include "lock/bars.h"
#include "lock/fcntl_holders.h"
#include "scope.h"
#include "sqlite/wal_index.h"
#include "txn/waits.h"

#define NOTE_BYTES 14
#define NOTE_ANSWER (WREP_ASK_USES + 1)

void wrep_locks_ask(const struct wrep_db *db, uint64_t node, enum wrep_lock_question kind,
		    const struct wrep_lock_request *r)
{
	struct rlog_note note = {.len = NOTE_BYTES, .bytes = {kind}};

	rlog_put64(note.bytes + 2, db->id);
	rlog_put32(note.bytes + 10, r->wait.ticket);
	rlog_post(db->w->log, node, &note);
}

static bool answer_about(struct wrep_db *db, enum wrep_lock_question kind)
{
	const uint64_t before_ms = wrep_now_ms() - WREP_SHORT_MS;
	struct wrep_locks *all = db->w->locks;
	uint64_t main, shm;
	bool is_open;

	pthread_mutex_lock(&db->lock);
	is_open = db->opens;
	main = wrep_locks_number_of(db, WREP_DB);
	shm = wrep_locks_number_of(db, WREP_SHM);
	pthread_mutex_unlock(&db->lock);
	if (!db->w->config.cluster_locks) /* only the kernel knows more */
		return kind == WREP_ASK_USES && is_open;
	LOCK_SCOPE(all->lock);
	if (kind == WREP_ASK_USES)
		return wrep_lock_table_is_held(wrep_lock_table_file(&all->table, main), F_WRLCK,
					       WREP_SHARED_RANGE, UINT64_MAX);
	wrep_holders_block(db->w, main, F_RDLCK,
			   (struct wrep_bytes){WREP_RESERVED_BYTE, WREP_SHARED_FIRST});
	wrep_holders_block(db->w, shm, F_RDLCK, WREP_BYTE(WREP_SHM_WRITE));
	return wrep_lock_table_is_held(wrep_lock_table_file(&all->table, main), F_WRLCK,
				       WREP_BYTE(WREP_RESERVED_BYTE), before_ms) ||
	       wrep_lock_table_is_held(wrep_lock_table_file(&all->table, main), F_RDLCK,
				       WREP_BYTE(WREP_SHARED_FIRST), before_ms) ||
	       wrep_lock_table_is_held(wrep_lock_table_file(&all->table, shm), F_RDLCK,
				       WREP_BYTE(WREP_SHM_WRITE), before_ms);
}

/* Answers another node's question. A "no" is sent only to WREP_ASK_USES. */
static void answer(struct wrep *w, uint64_t from, const struct rlog_note *question)
{
	struct wrep_db *db = wrep_db_by_id(w, rlog_get64(question->bytes + 2));
	struct rlog_note note = *question;

	note.bytes[0] = NOTE_ANSWER;
	note.bytes[1] = db && answer_about(db, question->bytes[0]);
	wrep_db_unref(db);
	if (note.bytes[1] || question->bytes[0] == WREP_ASK_USES)
		rlog_post(w->log, from, &note);
}

static void take_answer(struct wrep *w, uint32_t ticket, bool is_yes)
{
	struct wrep_lock_request *r;

	LOCK_SCOPE(w->locks->lock);
	LIST_FOREACH(r, &w->locks->waiting, wait.link) {
		if (r->wait.ticket != ticket)
			continue;
		if (is_yes)
			r->wait.is_refused = true;
		else
			r->wait.noes++;
		r->wait.changes++;
		wrep_waits_look(w);
	}
}

bool wrep_locks_told(struct wrep *w, uint64_t from, const struct rlog_note *note)
{
	if (note->len != NOTE_BYTES || note->bytes[0] < WREP_ASK_WRITES ||
	    note->bytes[0] > NOTE_ANSWER)
		return wrep_bars_told(w, from, note);
	if (note->bytes[0] == NOTE_ANSWER)
		take_answer(w, rlog_get32(note->bytes + 10), note->bytes[1]);
	else if (wrep_opened(w))
		answer(w, from, note);
	return true;
}
