/* See fcntl_expected.h. */
#include "lock/fcntl_expected.h"

#include "base/io.h"
#include "db/permission.h"
#include "delegation/delegation.h"
#include "scope.h"
#include "sqlite/wal_index.h"

#define EXPECTED 2 /* the score of an expected writer: a write adds 1, and a read costs this much */
#define SCORE_MAX 3 /* so one read ends the expectation */
#define REPEAT_MS 2 /* the turn outlasts a read mark that SQLite may take again */
#define READ_MARKS \
	((struct wrep_bytes){WREP_SHM_READERS, WREP_SHM_READERS + WREP_SHM_READERS_COUNT - 1})

static void end_transaction(struct wrep_lock_pattern *pattern)
{
	if (pattern->step == WREP_PATTERN_WAITED) {
		pattern->step = WREP_PATTERN_REPEATS;
		if (pattern->turn_until_ms)
			pattern->turn_until_ms = wrep_now_ms() + REPEAT_MS;
		return;
	}
	if (pattern->step == WREP_PATTERN_WRITES)
		pattern->score += pattern->score < SCORE_MAX;
	else
		pattern->score = pattern->score > EXPECTED ? pattern->score - EXPECTED : 0;
	pattern->step = WREP_PATTERN_READS;
	pattern->turn_until_ms = 0;
}

bool wrep_expected_observe(struct wrep_db *db, const struct wrep_lock_request *r)
{
	struct wrep_locks *all = db->w->locks;
	const uint64_t byte = r->lock.bytes.first;
	struct wrep_lock_holder *own;
	bool begins = false, ends_turn = false;

	pthread_mutex_lock(&all->lock);
	own = wrep_lock_table_holder(wrep_lock_table_file(&all->table, r->number), &r->owner);
	/* A writer that restarts the -wal changes its read mark within the transaction. */
	if (own && !wrep_lock_table_meets(own, F_WRLCK, WREP_BYTE(WREP_SHM_WRITE))) {
		const struct wrep_range *mark = wrep_lock_table_meets(own, F_WRLCK, READ_MARKS);

		if (!mark) {
			begins = own->pattern.score >= EXPECTED && r->lock.type == F_RDLCK &&
				 byte >= READ_MARKS.first && byte <= READ_MARKS.last;
		} else if (r->lock.type == F_WRLCK && byte == WREP_SHM_WRITE) {
			own->pattern.step = WREP_PATTERN_WRITES;
		} else if (r->lock.type == F_UNLCK && mark->type == F_RDLCK &&
			   byte == mark->bytes.first) {
			ends_turn = own->pattern.turn_until_ms;
			end_transaction(&own->pattern);
		}
	}
	pthread_mutex_unlock(&all->lock);
	if (ends_turn)
		wrep_delegation_wish(db->w, db->id, WREP_WISH_ENDED);
	return begins;
}

enum turn { TAKEN, COMES_SOON, MISSED };

static enum turn take_turn(struct wrep_db *db, const struct wrep_lock_request *r, bool may_wait)
{
	const uint64_t now_ms = wrep_now_ms();
	struct wrep_locks *all = db->w->locks;
	bool is_free = wrep_db_may_begin(db);
	LOCK_SCOPE(all->lock);
	const struct wrep_locked_file *file = wrep_lock_table_file(&all->table, r->number);
	struct wrep_lock_holder *own = wrep_lock_table_holder(file, &r->owner);

	if (!own)
		return MISSED;
	WREP_EACH_HOLDER(h, file)
		if (h != own && (now_ms < h->pattern.turn_until_ms ||
				 wrep_lock_table_meets(h, F_WRLCK, WREP_BYTE(WREP_SHM_WRITE))))
			is_free = false;
	if (!is_free && may_wait && own->pattern.step == WREP_PATTERN_READS &&
	    !wrep_lock_table_is_held(file, F_WRLCK, WREP_BYTE(WREP_SHM_WRITE),
				     now_ms - WREP_SHORT_MS))
		return COMES_SOON;
	if (r->wait.was_parked && own->pattern.step == WREP_PATTERN_READS)
		own->pattern.step = WREP_PATTERN_WAITED;
	own->pattern.turn_until_ms = is_free ? now_ms + WREP_SHORT_MS : 0;
	return is_free ? TAKEN : MISSED;
}

bool wrep_expected_awaits_turn(struct wrep_db *db, const struct wrep_lock_request *r, bool may_wait)
{
	/* Without a handover, the writers of one node meet as on a disk. */
	const bool is_local = !r->wait.was_parked && wrep_db_may_begin(db);
	const enum turn turn = take_turn(db, r, may_wait && !is_local);

	if (turn == TAKEN)
		wrep_delegation_wish(db->w, db->id, WREP_WISH_EXPECTED);
	else if (turn == COMES_SOON || is_local)
		wrep_delegation_wish(db->w, db->id, WREP_WISH_REQUEST);
	if (turn != COMES_SOON && r->wait.was_parked)
		wrep_delegation_wish(db->w, db->id, WREP_WISH_SERVED);
	return turn == COMES_SOON;
}
