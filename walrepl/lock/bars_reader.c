/* The reader's side of a bar. See bars.h.
 *
 * A database has one record for each node that has barred it, because a new holder's bar can overtake the end of the last one's.
 * The record outlasts its bar for a moment: readers then wait for the commit, and a late note finds the bar lifted.
 */
#include <sys/param.h>
#include "base/io.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "fresh/arrival.h"
#include "fresh/stale.h"
#include "lock/bars_inside.h"
#include "lock/fcntl_holders.h"
#include "lock/flock.h"
#include "scope.h"

#define OUTLASTS_MS (2 * RLOG_TICK_MS) /* a node that is cut off loses its lease before the bar */

struct wrep_foreign_bar {
	LIST_ENTRY(wrep_foreign_bar) link;
	uint64_t id, node, serial, version;
	uint64_t number; /* of the file, as of the last question */
	uint64_t since_ms, heard_ms, until_ms;
	bool is_held;
	bool is_closed;		 /* it has answered, so it lets no reader pass */
	bool lags, is_suspended; /* the database and this node, as of the last question */
	/* The writer's question that has no answer yet; `number` 0: there is none. */
	struct wrep_bar_note question;
	uint64_t queried_ms;
	uint64_t stayed; /* the last query that was answered with WREP_BAR_STAYS */
};

#define EACH_BAR(bar, w) LIST_FOREACH(bar, &(w)->locks->bars->foreign, link)

/* ---- answers ------------------------------------------------------------------------------------- */

/* Has a reader waited since an earlier bar? It goes first, or a writer that never pauses would starve it. */
static bool has_turn(const struct wrep_foreign_bar *bar, const struct wrep_lock_request *r)
{
	return !bar->is_closed && r->lock.type == F_RDLCK && r->wait.bar &&
	       r->wait.bar != bar->serial && wrep_now_ms() < bar->since_ms + WREP_SHORT_MS;
}

static bool expects_reader(struct wrep *w, const struct wrep_foreign_bar *bar)
	REQUIRES(w->locks->lock)
{
	const struct wrep_lock_request *r;

	LIST_FOREACH(r, &w->locks->waiting, wait.link)
		if (r->number == bar->number && has_turn(bar, r))
			return true;
	return false;
}

/* Since when the oldest reader that the writer has to respect has had its lock; UINT64_MAX: there is none. A transaction that has
 * outlasted its node's lease or delegation does not count: it would keep the writers of all nodes out. */
static uint64_t reads_since_ms(struct wrep *w, const struct wrep_foreign_bar *bar)
	REQUIRES(w->locks->lock)
{
	uint64_t since_ms = UINT64_MAX;

	WREP_EACH_HOLDER(h, wrep_lock_table_file(&w->locks->table, bar->number)) {
		const struct wrep_range *range =
			wrep_lock_table_meets(h, F_WRLCK, WREP_SQLITE_RANGE);

		if (range && !h->owner.is_daemon && !bar->is_suspended &&
		    !(bar->lags && h->blocks_applier) &&
		    !wrep_lock_table_meets(h, F_RDLCK, WREP_BYTE(WREP_RESERVED_BYTE)))
			since_ms = MIN(since_ms, range->since_ms);
	}
	return since_ms;
}

/* Answers the writer's question, unless it is worth waiting for a reader. True: the answer refuses the writer. */
static bool answer(struct wrep *w, struct wrep_foreign_bar *bar) REQUIRES(w->locks->lock)
{
	const uint64_t since_ms = reads_since_ms(w, bar);
	const bool reads = since_ms != UINT64_MAX;

	if (reads ? !(bar->question.flags & WREP_BAR_HASTY) &&
			    wrep_now_ms() < since_ms + WREP_BAR_PATIENCE_MS
		  : expects_reader(w, bar))
		return false;
	if (reads)
		wrep_holders_block(w, bar->number, F_WRLCK, WREP_SHARED_RANGE);
	bar->question.kind = reads ? WREP_BAR_READS : WREP_BAR_CLEAR;
	wrep_bar_post(w, &bar->question);
	bar->question.number = 0;
	bar->is_closed = true;
	return reads;
}

void wrep_foreign_bars_review(struct wrep *w, uint64_t number)
{
	struct wrep_foreign_bar *bar;

	LOCK_SCOPE(w->locks->lock);
	EACH_BAR(bar, w)
	if (bar->question.number && bar->number == number)
		answer(w, bar);
}

/* ---- notes --------------------------------------------------------------------------------------- */

static struct wrep_foreign_bar *find(struct wrep *w, const struct wrep_bar_note *note)
	REQUIRES(w->locks->lock)
{
	struct wrep_foreign_bar *bar;

	EACH_BAR(bar, w)
	if (bar->id == note->id && bar->node == note->node)
		break;
	return bar;
}

/* Records the state of a bar. False: it is not held, the note is outdated, or there is no memory. */
static bool record(struct wrep *w, const struct wrep_bar_note *note)
{
	const uint64_t now_ms = wrep_now_ms(), lease_ms = wrep_delegation_session_ms(w);
	const bool is_held = note->flags & WREP_BAR_HELD;
	struct wrep_foreign_bar *bar;

	LOCK_SCOPE(w->locks->lock);
	bar = find(w, note);
	if (!bar && (bar = calloc(1, sizeof *bar)))
		LIST_INSERT_HEAD(&w->locks->bars->foreign, bar, link);
	if (!bar || note->serial < bar->serial ||
	    (note->serial == bar->serial && is_held && !bar->is_held))
		return false;
	if (note->serial > bar->serial)
		*bar = (struct wrep_foreign_bar){.link = bar->link,
						 .id = note->id,
						 .node = note->node,
						 .serial = note->serial,
						 .number = bar->number,
						 .since_ms = now_ms,
						 .is_held = true,
						 .queried_ms = now_ms};
	if (bar->is_held)
		bar->until_ms = now_ms + (is_held ? lease_ms + OUTLASTS_MS : WREP_BAR_PATIENCE_MS);
	bar->heard_ms = now_ms;
	bar->is_held = is_held;
	bar->version = note->version;
	if (!is_held)
		bar->question.number = 0;
	if ((note->flags & WREP_BAR_STAYS) && note->number > bar->stayed)
		bar->stayed = note->number;
	wrep_locks_wake(w, bar->number, true);
	return is_held;
}

/* May a reader be waiting for this node, whose disk hangs or which lags? It would then hold its lock for as long. */
static bool is_sick(struct wrep *w)
{
	const unsigned lease_ms = wrep_delegation_session_ms(w);
	LOCK_SCOPE(*w->flocks->lock);
	const struct wrep_session *session = w->flocks->claims.session;

	return session->stalled_ms >= lease_ms ||
	       (session->lag_ms >= lease_ms && wrep_arrivals_hold_up_requests(w));
}

/* Has this node lost its read lease by its own fault? In an election, every node may lose it. */
static bool is_suspended(struct wrep *w)
{
	struct wrep_reads_status status;

	if (wrep_stale_has_lease(w))
		return false;
	wrep_stale_describe(w, &status);
	return status.last_cause == WREP_STALE_LATE || is_sick(w);
}

/* Takes the writer's question, and returns as answer(). The bar is recorded already, so a file that is opened after this look has
 * no reader. */
static bool take_question(struct wrep_db *db, const struct wrep_bar_note *note)
{
	struct wrep *w = db->w;
	const bool has_lost_lease = is_suspended(w);
	struct wrep_foreign_bar *bar;
	uint64_t number;
	bool lags;

	pthread_mutex_lock(&db->lock);
	number = wrep_locks_number_of(db, WREP_DB);
	lags = wrep_db_lags(db);
	pthread_mutex_unlock(&db->lock);
	LOCK_SCOPE(w->locks->lock);
	bar = find(w, note);
	if (!bar || note->number < bar->question.number)
		return false;
	bar->number = number;
	bar->lags = lags;
	bar->is_suspended = has_lost_lease;
	bar->question = *note;
	wrep_locks_wake(w, number, true);
	const bool refuses = answer(w, bar);

	if (bar->question.number) {
		struct wrep_bar_note early = *note;

		early.kind = WREP_BAR_READS;
		early.flags = WREP_BAR_EARLY;
		wrep_bar_post(w, &early);
	}
	return refuses;
}

/* A node that keeps another's writer out has its disk watched (apply/witness.h), and gives up its lease if it is sick. */
static void examine_node(struct wrep *w)
{
	w->flocks->watched_until_ms = wrep_now_ms() + wrep_delegation_session_ms(w);
	if (is_sick(w))
		wrep_stale_told(w, w->node_id,
				&(struct wrep_fresh_note){.kind = WREP_FRESH_REVOKE});
}

void wrep_foreign_bar_told(struct wrep *w, const struct wrep_bar_note *note)
{
	struct wrep_db *db = w->config.eventual_reads ? NULL : wrep_db_by_id(w, note->id);
	const bool asks = note->flags & WREP_BAR_ASKS;
	struct wrep_bar_note clear = *note;

	if (db && record(w, note) && asks && take_question(db, note))
		examine_node(w);
	wrep_db_unref(db);
	if (db || !asks)
		return;
	clear.kind = WREP_BAR_CLEAR;
	LOCK_SCOPE(w->locks->lock);
	wrep_bar_post(w, &clear);
}

void wrep_foreign_bars_forget(struct wrep_bars *all, uint64_t now_ms)
{
	for (struct wrep_foreign_bar *bar = LIST_FIRST(&all->foreign), *next; bar; bar = next) {
		next = LIST_NEXT(bar, link);
		if (now_ms >= bar->until_ms) {
			LIST_REMOVE(bar, link);
			free(bar);
		}
	}
}

/* ---- calls --------------------------------------------------------------------------------------- */

/* A writer whose daemon has ended has no lock. One that has just started again may still count as gone, but it answers. */
static bool is_in_force(struct wrep *w, const struct wrep_foreign_bar *bar)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];

	for (unsigned i = rlog_contacts(w->log, members); i-- > 0;)
		if (members[i].id == bar->node && members[i].is_gone &&
		    wrep_now_ms() >= bar->heard_ms + WREP_BAR_PATIENCE_MS)
			return false;
	return wrep_now_ms() < bar->until_ms;
}

static bool begins_read(struct wrep *w, const struct wrep_lock_request *r) REQUIRES(w->locks->lock)
{
	const struct wrep_locked_file *file = wrep_lock_table_file(&w->locks->table, r->number);

	return r->lock.type == F_RDLCK && wrep_lock_is_sqlites(&r->lock) &&
	       !wrep_lock_table_meets(wrep_lock_table_holder(file, &r->owner), F_WRLCK,
				      WREP_SQLITE_RANGE);
}

/* Asks the writer's node whether the bar stays, if that is due. Only the answer to a query that is younger than the call can
 * refuse it: the end of the bar may be on its way. */
static void query(struct wrep *w, struct wrep_foreign_bar *bar, struct wrep_lock_request *r)
	REQUIRES(w->locks->lock)
{
	struct wrep_bars *all = w->locks->bars;
	const uint64_t now_ms = wrep_now_ms();
	const bool is_first = !r->wait.bar;

	if (is_first) {
		r->wait.bar = bar->serial;
		r->wait.first_query = all->last_number + 1;
	}
	bar->number = r->number;
	if (bar->is_held && bar->stayed >= r->wait.first_query)
		r->wait.is_refused = true;
	if (now_ms < (is_first ? bar->since_ms : bar->queried_ms) + WREP_BAR_REPEAT_MS)
		return;
	bar->queried_ms = now_ms;
	wrep_bar_post(w, &(struct wrep_bar_note){.kind = WREP_BAR_QUERY,
						 .id = bar->id,
						 .serial = bar->serial,
						 .number = ++all->last_number,
						 .node = bar->node});
}

bool wrep_bar_keeps_out(const struct wrep_db *db, struct wrep_lock_request *r, uint64_t shown)
{
	struct wrep *w = db->w;
	struct wrep_foreign_bar *bar;
	bool keeps_out = false;

	if (r->owner.is_daemon || r->command == WREP_LOCK_TEST || r->lock.type == F_UNLCK)
		return false;
	EACH_BAR(bar, w)
	{
		if (bar->id != db->id || !is_in_force(w, bar))
			continue;
		if (bar->question.number && wrep_lock_covers(&r->lock, WREP_RESERVED_BYTE))
			r->wait.is_refused = true;
		if (!begins_read(w, r) ||
		    (shown >= bar->version && (!bar->is_held || has_turn(bar, r))))
			continue;
		query(w, bar, r);
		keeps_out = true;
	}
	/* The bar may have lapsed because this node is cut off, and not the writer's. */
	return keeps_out || (r->wait.bar && r->lock.type == F_RDLCK && w->config.strict_reads &&
			     !wrep_stale_has_lease(w));
}
