/* The writer's side of a bar. See bars.h.
 *
 * A bar lasts while an application here has PENDING or EXCLUSIVE, or waits for the latter. Each call asks the readers anew.
 */
#include <sys/param.h>
#include "base/io.h"
#include "db/permission.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "fresh/inside.h"
#include "fresh/stale.h"
#include "lock/bars_inside.h"
#include "lock/fcntl_holders.h"
#include "scope.h"

#define LEVEL 11       /* the format level from which nodes bar each other */
#define RENEW_MS 90    /* every other tick */
#define STIRS_LEASES 3 /* for so long readers wait for a writer that waits for the cluster */

enum answer { UNASKED, ASKED, CLEAR, READS };

struct wrep_own_bar {
	LIST_ENTRY(wrep_own_bar) link;
	uint64_t id, number, serial;
	uint64_t question; /* the number of the last call's */
	uint64_t version;
	uint64_t since_ms, asked_ms, renewed_ms;
	uint64_t stirred_ms; /* when its writer was last seen to wait for the cluster */
	struct barred {
		uint64_t node;
		enum answer answer;
	} nodes[RLOG_MEMBERS_MAX];
	unsigned count;
};

/* What a bar has to know of its database. */
struct facts {
	uint64_t number;  /* of the file that applications can lock, or 0 */
	uint64_t version; /* with a commit that is under way */
	bool commits, is_wal, may_write;
};

static struct facts facts_of(struct wrep_db *db)
{
	if (!db)
		return (struct facts){0};
	LOCK_SCOPE(db->lock);
	return (struct facts){
		.number = db->life == WREP_LIVE && !wrep_db_is_plain(db)
				  ? wrep_locks_number_of(db, WREP_DB)
				  : 0,
		.version =
			db->state.version + (db->pending || db->txn.kind == WREP_TXN_UNJOURNALED),
		.commits = db->pending,
		.is_wal = db->local.wal_mode,
		.may_write = wrep_db_may_go_on(db),
	};
}

static struct facts facts_by_id(struct wrep *w, uint64_t id)
{
	struct wrep_db *db = wrep_db_by_id(w, id);
	const struct facts facts = facts_of(db);

	wrep_db_unref(db);
	return facts;
}

/* ---- one bar ------------------------------------------------------------------------------------- */

static struct wrep_own_bar *find(struct wrep *w, uint64_t id) REQUIRES(w->locks->lock)
{
	struct wrep_own_bar *bar;

	LIST_FOREACH(bar, &w->locks->bars->own, link)
		if (bar->id == id)
			break;
	return bar;
}

/* The bar's entry for `node`, which is added if there is none. Only after changes of the members can it displace another. */
static struct barred *barred_of(struct wrep_own_bar *bar, uint64_t node)
{
	for (unsigned i = 0; i < bar->count; i++)
		if (bar->nodes[i].node == node)
			return &bar->nodes[i];
	bar->count -= bar->count == RLOG_MEMBERS_MAX;
	bar->nodes[bar->count] = (struct barred){.node = node};
	return &bar->nodes[bar->count++];
}

static void tell(struct wrep *w, const struct wrep_own_bar *bar, uint64_t node, unsigned flags,
		 bool by_leader) REQUIRES(w->locks->lock)
{
	wrep_bar_post(w, &(struct wrep_bar_note){.kind = WREP_BAR_STATE,
						 .flags = (uint8_t)flags,
						 .id = bar->id,
						 .serial = bar->serial,
						 .number = bar->question,
						 .version = bar->version,
						 .node = node,
						 .by_leader = by_leader});
}

static void lift(struct wrep *w, struct wrep_own_bar *bar) REQUIRES(w->locks->lock)
{
	for (unsigned i = 0; i < bar->count; i++)
		tell(w, bar, bar->nodes[i].node, 0, false);
	LIST_REMOVE(bar, link);
	free(bar);
}

static bool is_wanted(struct wrep *w, const struct wrep_own_bar *bar) REQUIRES(w->locks->lock)
{
	const struct wrep_locked_file *file = wrep_lock_table_file(&w->locks->table, bar->number);
	const struct wrep_lock_request *r;

	LIST_FOREACH(r, &w->locks->waiting, wait.link)
		if (r->wait.bar == bar->serial && r->number == bar->number)
			return true;
	return wrep_lock_table_is_held(file, F_RDLCK, WREP_BYTE(WREP_PENDING_BYTE), UINT64_MAX) ||
	       wrep_lock_table_is_held(file, F_RDLCK, WREP_BYTE(WREP_SHARED_FIRST), UINT64_MAX);
}

/* Brings the bar of database `id` up to date, and lifts it if its writer has let go, is revoked, or has lost the delegation.
 * `question` is the bar's: if another call has come since that was read, the facts may be older than the call. */
static void review(struct wrep *w, uint64_t id, uint64_t question)
{
	const struct facts facts = facts_by_id(w, id);
	struct wrep_own_bar *bar;

	LOCK_SCOPE(w->locks->lock);
	bar = find(w, id);
	if (!bar || bar->question != question)
		return;
	bar->version = facts.version;
	if (facts.commits)
		bar->stirred_ms = wrep_now_ms();
	if (facts.number != bar->number || !facts.may_write || !is_wanted(w, bar))
		lift(w, bar);
}

void wrep_own_bars_review(struct wrep *w, uint64_t number)
{
	const struct wrep_own_bar *bar;
	uint64_t id = 0, question = 0;

	pthread_mutex_lock(&w->locks->lock);
	LIST_FOREACH(bar, &w->locks->bars->own, link) {
		if (bar->number == number && !is_wanted(w, bar)) {
			id = bar->id;
			question = bar->question;
		}
	}
	pthread_mutex_unlock(&w->locks->lock);
	if (id)
		review(w, id, question);
}

void wrep_own_bar_extend(struct wrep *w)
{
	const struct wrep_bars *all = w->locks->bars;
	struct wrep_own_bar *bar = find(w, all->arriving.id);

	for (unsigned i = 0; bar && i < all->arriving.count; i++)
		tell(w, bar, barred_of(bar, all->arriving.nodes[i])->node, WREP_BAR_HELD, true);
}

/* ---- a call -------------------------------------------------------------------------------------- */

bool wrep_bar_is_needed(struct wrep_db *db, const struct wrep_lock_request *r)
{
	return r->lock.type == F_WRLCK && r->command != WREP_LOCK_TEST && !r->owner.is_daemon &&
	       !r->is_dry && wrep_lock_is_sqlites(&r->lock) &&
	       wrep_lock_covers(&r->lock, WREP_SHARED_FIRST) && wrep_delegating(db->w) &&
	       rlog_format_needed(db->w->log) >= LEVEL;
}

struct wrep_bar_peer *wrep_bar_peer(struct wrep *w, uint64_t node)
{
	struct wrep_bar_peer *peers = w->locks->bars->peers, *oldest = peers;

	for (struct wrep_bar_peer *p = peers; p < peers + RLOG_MEMBERS_MAX; p++) {
		if (p->node == node)
			return p;
		if (!p->node || (oldest->node && p->missed_ms < oldest->missed_ms))
			oldest = p;
	}
	*oldest = (struct wrep_bar_peer){.node = node};
	return oldest;
}

/* Counts a repeated question as the node's silence, and asks the leader for a waiver (fresh/confirmations.h). After the length
 * of a lease, the leader is to end the node's lease for that. Without its own lease, this node may be the one
 * that is cut off. */
static void miss(struct wrep *w, struct wrep_bar_peer *peer, unsigned lease_ms)
	REQUIRES(w->locks->lock)
{
	const uint64_t now_ms = wrep_now_ms(), leader = w->locks->bars->leader;

	if (now_ms < peer->missed_ms + WREP_BAR_REPEAT_MS)
		return;
	peer->missed_ms = now_ms;
	peer->silent_ms += peer->silent_ms < lease_ms ? WREP_BAR_REPEAT_MS : 0;
	if (!wrep_stale_has_lease(w))
		peer->silent_ms = 0;
	if (leader)
		wrep_fresh_post(w, leader,
				&(struct wrep_fresh_note){.kind = WREP_FRESH_SUSPEND,
							  .flags = peer->silent_ms < lease_ms
									   ? WREP_SUSPEND_IF_OUT
									   : 0,
							  .subject = peer->node,
							  .version = now_ms});
}

static bool is_waived(struct wrep *w, uint64_t node) REQUIRES(w->locks->lock)
{
	const struct wrep_bar_peer *peer = wrep_bar_peer(w, node);

	/* A waiver that comes after an early answer was asked for before it. */
	return wrep_now_ms() >= peer->missed_ms && wrep_now_ms() < peer->waived_until_ms &&
	       peer->waived_by == w->locks->bars->leader;
}

static void begin_question(struct wrep_bars *all, struct wrep_own_bar *bar)
{
	bar->question = ++all->last_number;
	bar->asked_ms = wrep_now_ms();
	for (unsigned i = 0; i < bar->count; i++)
		bar->nodes[i].answer = UNASKED;
}

/* Makes sure that the database has a bar, and that its question is no older than the call. Without memory there is no bar. */
static void raise_bar(struct wrep_db *db, struct wrep_lock_request *r, uint64_t version)
{
	struct wrep *w = db->w;
	struct wrep_bars *all = w->locks->bars;
	const uint64_t now_ms = wrep_now_ms(), now_ns = rlog_clock_ns();
	struct wrep_own_bar *bar;

	LOCK_SCOPE(w->locks->lock);
	bar = find(w, db->id);
	if (bar && bar->number != r->number) {
		lift(w, bar);
		bar = NULL;
	}
	if (!bar && (bar = malloc(sizeof *bar))) {
		/* By the clock, the serials also rise across a restart of the daemon. */
		all->last_serial = now_ns > all->last_serial ? now_ns : all->last_serial + 1;
		*bar = (struct wrep_own_bar){.id = db->id,
					     .number = r->number,
					     .serial = all->last_serial,
					     .version = version,
					     .since_ms = now_ms,
					     .renewed_ms = now_ms,
					     .stirred_ms = now_ms};
		LIST_INSERT_HEAD(&all->own, bar, link);
		if (all->arriving.id == db->id)
			wrep_own_bar_extend(w);
	}
	if (bar && r->wait.bar != bar->serial) {
		r->wait.bar = bar->serial;
		begin_question(all, bar);
	}
}

/* Does the caller go from SHARED to EXCLUSIVE without RESERVED, to roll back a journal? That is this node's alone, so the
 * readers of other nodes are not in its way. */
static bool rolls_back(struct wrep *w, const struct wrep_lock_request *r) REQUIRES(w->locks->lock)
{
	const struct wrep_lock_holder *own =
		wrep_lock_table_holder(wrep_lock_table_file(&w->locks->table, r->number),
				       &r->owner);

	return wrep_lock_table_meets(own, F_WRLCK, WREP_SHARED_RANGE) &&
	       !wrep_lock_table_meets(own, F_RDLCK, WREP_BYTE(WREP_RESERVED_BYTE));
}

/* Asks the nodes that have the database open, as far as that is due. Returns ASKED while an answer is missing, so that all are
 * barred when the call fails. Otherwise READS or CLEAR. */
static enum answer ask(struct wrep_db *db, const struct wrep_lock_request *r, bool is_wal)
{
	struct wrep *w = db->w;
	uint64_t nodes[RLOG_MEMBERS_MAX];
	const unsigned count = wrep_delegation_readers_of(w, db->id, nodes);
	const unsigned flags = WREP_BAR_HELD | WREP_BAR_ASKS | (is_wal ? WREP_BAR_HASTY : 0);
	/* A node gets this long even if its early answers are lost. */
	const unsigned lease_ms = MAX(wrep_delegation_session_ms(w), 2 * WREP_BAR_PATIENCE_MS);
	bool repeats, lacks = false, reads = false;
	struct wrep_own_bar *bar;

	LOCK_SCOPE(w->locks->lock);
	bar = find(w, db->id);
	if (!bar || bar->serial != r->wait.bar)
		return ASKED;
	repeats = wrep_now_ms() >= bar->asked_ms + WREP_BAR_REPEAT_MS;
	for (unsigned i = 0; i < count; i++) {
		struct barred *b = barred_of(bar, nodes[i]);

		if (b->answer == ASKED && repeats)
			miss(w, wrep_bar_peer(w, b->node), lease_ms);
		if (b->answer == UNASKED || (b->answer == ASKED && repeats)) {
			tell(w, bar, b->node, flags, false);
			b->answer = ASKED;
		}
		lacks |= b->answer == ASKED && !is_waived(w, b->node);
		reads |= b->answer == READS;
	}
	if (repeats && lacks)
		bar->stirred_ms = bar->asked_ms = wrep_now_ms();
	else if (repeats && reads && r->command == WREP_LOCK_WAIT)
		begin_question(w->locks->bars, bar);
	if (!is_wal && rolls_back(w, r))
		return CLEAR;
	return lacks ? ASKED : reads ? READS : CLEAR;
}

bool wrep_bar_awaits_readers(struct wrep_db *db, struct wrep_lock_request *r)
{
	const struct facts facts = facts_of(db);
	enum answer answer;

	if (facts.number != r->number)
		return false;
	if (!facts.may_write) /* in WAL mode, the call is about to get the delegation */
		return facts.is_wal;
	/* The bar comes before the list of readers, so a new reader is either on that list, or is told with its verdict. */
	raise_bar(db, r, facts.version);
	answer = ask(db, r, facts.is_wal);
	if (answer == READS)
		r->wait.is_refused = true;
	return answer != CLEAR;
}

/* ---- raftlog's thread ---------------------------------------------------------------------------- */

void wrep_own_bar_answered(struct wrep *w, const struct wrep_bar_note *note)
{
	struct wrep_own_bar *bar;

	LOCK_SCOPE(w->locks->lock);
	bar = find(w, note->id);
	if (!bar || bar->serial != note->serial || bar->question != note->number)
		return;
	struct wrep_bar_peer *peer = wrep_bar_peer(w, note->node);

	*peer = (struct wrep_bar_peer){.node = note->node};
	/* In an election the leader would waive that node at once. The commit would pass its reader. */
	if (note->flags & WREP_BAR_EARLY) {
		peer->missed_ms = wrep_now_ms() + WREP_BAR_PATIENCE_MS / 2;
		return;
	}
	barred_of(bar, note->node)->answer = note->kind == WREP_BAR_CLEAR ? CLEAR : READS;
	wrep_locks_wake(w, bar->number, true);
}

void wrep_own_bar_queried(struct wrep *w, const struct wrep_bar_note *note)
{
	const struct facts facts = facts_by_id(w, note->id);
	const uint64_t now_ms = wrep_now_ms(), lease_ms = wrep_delegation_session_ms(w);
	const bool has_lease = wrep_stale_has_lease(w);
	struct wrep_bar_note state = *note;
	struct wrep_own_bar *bar;

	state.kind = WREP_BAR_STATE;
	state.flags = 0;
	state.version = facts.version;
	LOCK_SCOPE(w->locks->lock);
	bar = find(w, note->id);
	if (bar && bar->serial == note->serial) {
		if (!has_lease)
			return;
		if (facts.commits)
			bar->stirred_ms = now_ms;
		wrep_holders_block(w, bar->number, F_RDLCK, WREP_SQLITE_RANGE);
		state.flags = WREP_BAR_HELD;
		if (now_ms >= bar->stirred_ms + WREP_BAR_PATIENCE_MS ||
		    now_ms >= bar->since_ms + STIRS_LEASES * lease_ms)
			state.flags |= WREP_BAR_STAYS;
	}
	wrep_bar_post(w, &state);
}

/* Notes the renewal of some bar for which one is due, and returns its database's ID; or 0. */
static uint64_t take_due(struct wrep *w, uint64_t now_ms, uint64_t *question)
{
	struct wrep_own_bar *bar;

	LOCK_SCOPE(w->locks->lock);
	LIST_FOREACH(bar, &w->locks->bars->own, link) {
		if (now_ms >= bar->renewed_ms + RENEW_MS) {
			bar->renewed_ms = now_ms;
			*question = bar->question;
			return bar->id;
		}
	}
	return 0;
}

static void renew(struct wrep *w, uint64_t id)
{
	uint64_t nodes[RLOG_MEMBERS_MAX];
	const unsigned count = wrep_delegation_readers_of(w, id, nodes);
	struct wrep_own_bar *bar;

	LOCK_SCOPE(w->locks->lock);
	bar = find(w, id);
	for (unsigned i = 0; bar && i < count; i++)
		tell(w, bar, barred_of(bar, nodes[i])->node, WREP_BAR_HELD, false);
}

void wrep_own_bars_tick(struct wrep *w)
{
	const uint64_t now_ms = wrep_now_ms();
	uint64_t id, question;

	while ((id = take_due(w, now_ms, &question))) {
		review(w, id, question);
		if (wrep_stale_has_lease(w))
			renew(w, id);
	}
}

void wrep_own_bars_free(struct wrep_bars *all)
{
	for (struct wrep_own_bar *bar = LIST_FIRST(&all->own), *next; bar; bar = next) {
		next = LIST_NEXT(bar, link);
		free(bar);
	}
}
