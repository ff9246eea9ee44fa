/* See table.h.
 *
 * A report and a verdict each state everything about one file, so repeating one does no harm. A report changes the entry,
 * and decide() then sends whatever differs from what the nodes were told. Messages can cross: a report without
 * WREP_REPORT_HOLDS is a release only if its sender had seen the grant.
 *
 * A node that opens a database is answered when the holder has confirmed that it knows of this reader. Every commit of
 * the holder then either lies before the index of that answer, or waits for the reader.
 */
#include "delegation/table.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>
#include "hash.h"

#define NOBODY (-1)

struct wrep_table_entry {
	uint64_t id;
	UT_hash_handle hh;
	TAILQ_ENTRY(wrep_table_entry) in_created;
	uint64_t creator_until_ms; /* 0: it does not wait for its creator */
	/* Masks of slots, as reported. */
	uint32_t open, fresh, writable, opening, wants;
	uint32_t dormant;  /* readers that no commit waits for; they are not among `fresh` */
	uint32_t informed; /* of `wants`: those that were told who the holder is */
	int8_t holder, last_holder;
	/* What the holder was told; 0 flags: nothing yet. */
	uint8_t told_flags;
	uint32_t told_readers, told_dormant;
	uint64_t grant_seq;
	/* The readers that it knows for certain, and those that it will know once it has seen `confirm_seq`. */
	uint32_t confirmed, confirming;
	uint64_t confirm_seq;
	/* When the holder was recalled, or last renewed; 0: it owes no answer. And what was delivered here by then. */
	uint64_t recalled_ms, recalled_index;
	TAILQ_ENTRY(wrep_table_entry) in_recalled;
	bool is_renewed;
	bool is_wanted;	   /* the holder has asked for it */
	uint64_t appended; /* the holder's last entry; 0: none */
	/* Masks of slots: those whose late commit waits for the delegation, and those that have had it for that. */
	uint32_t late, served;
};

static uint32_t bit(int slot)
{
	return slot == NOBODY ? 0 : 1u << slot;
}

static uint64_t node_of(const struct wrep_table *t, int slot)
{
	return slot == NOBODY ? 0 : t->sessions->peers[slot].node;
}

static unsigned nodes_of(const struct wrep_table *t, uint32_t slots, uint64_t out[RLOG_MEMBERS_MAX])
{
	unsigned count = 0;

	for (int slot = 0; slot < RLOG_MEMBERS_MAX; slot++)
		if (slots & bit(slot))
			out[count++] = node_of(t, slot);
	return count;
}

/* ---- entries ------------------------------------------------------------------------------------- */

static struct wrep_table_entry *find(const struct wrep_table *t, uint64_t id)
{
	struct wrep_table_entry *e;

	HASH_FIND(hh, t->entries, &id, sizeof id, e);
	return e;
}

static struct wrep_table_entry *find_or_add(struct wrep_table *t, uint64_t id)
{
	struct wrep_table_entry *e = find(t, id);

	if (e)
		return e;
	e = malloc(sizeof *e);
	if (e) {
		*e = (struct wrep_table_entry){.id = id, .holder = NOBODY, .last_holder = NOBODY};
		HASH_ADD(hh, t->entries, id, sizeof e->id, e);
	}
	if (!e || !e->hh.tbl)
		abort(); /* as wrep_work_make() */
	return e;
}

static void stop_awaiting_creator(struct wrep_table *t, struct wrep_table_entry *e)
{
	if (e->creator_until_ms)
		TAILQ_REMOVE(&t->created, e, in_created);
	e->creator_until_ms = 0;
}

static void stop_timing(struct wrep_table *t, struct wrep_table_entry *e)
{
	if (e->recalled_ms)
		TAILQ_REMOVE(&t->recalled, e, in_recalled);
	e->recalled_ms = 0;
	e->is_renewed = false;
}

static void start_timing(struct wrep_table *t, struct wrep_table_entry *e)
{
	assert(!e->recalled_ms && e->holder != NOBODY);
	e->recalled_ms = t->now_ms;
	e->recalled_index = t->delivered;
	TAILQ_INSERT_TAIL(&t->recalled, e, in_recalled);
}

static void remove_entry(struct wrep_table *t, struct wrep_table_entry *e)
{
	stop_timing(t, e);
	stop_awaiting_creator(t, e);
	HASH_DEL(t->entries, e); // NOLINT(clang-analyzer-unix.Malloc): it cannot follow uthash
	free(e);
}

static void set_holder(struct wrep_table *t, struct wrep_table_entry *e, int slot)
{
	stop_timing(t, e);
	if (e->holder != NOBODY)
		e->last_holder = e->holder;
	e->holder = (int8_t)slot;
	if (e->appended > t->index)
		t->index = e->appended;
	e->appended = 0;
	e->is_wanted = e->wants & bit(slot);
	e->served |= e->late & bit(slot);
	if (slot != NOBODY)
		e->late = 0;
	e->wants &= ~bit(slot);
	e->informed = e->told_readers = e->told_dormant = e->confirmed = e->confirming = 0;
	e->told_flags = 0;
	e->grant_seq = e->confirm_seq = 0;
}

/* ---- decisions ----------------------------------------------------------------------------------- */

/* Returns the first of `slots` after the latest holder, in a circle, so that nodes take turns; or NOBODY. */
static int next_of(const struct wrep_table_entry *e, uint32_t slots)
{
	const int latest = e->holder != NOBODY ? e->holder : e->last_holder;

	for (int i = 1; slots && i <= RLOG_MEMBERS_MAX; i++)
		if (slots & bit((latest + i) % RLOG_MEMBERS_MAX))
			return (latest + i) % RLOG_MEMBERS_MAX;
	return NOBODY;
}

/* The node that opens the database for writing while no other node has it open; or none. */
static uint32_t lone_opener(const struct wrep_table_entry *e)
{
	const uint32_t openers = e->opening & e->writable;

	return openers == e->open && !(openers & (openers - 1)) ? openers : 0;
}

/* The next holder. Without a holder, a node that may write gets it before it has to ask. */
static int successor(const struct wrep_table_entry *e)
{
	uint32_t slots = (e->wants | e->late | lone_opener(e)) & ~bit(e->holder);

	if (!slots && e->holder == NOBODY)
		slots = e->opening & e->writable ? e->opening & e->writable : e->writable;
	return next_of(e, slots);
}

/* The longer round trip of the holder and its successor, by which the holder sizes its quantum. */
static uint16_t handover_trip_ms(const struct wrep_table *t, const struct wrep_table_entry *e)
{
	const struct wrep_peer *peers = t->sessions->peers;
	const int next = successor(e);

	assert(e->holder != NOBODY && next != NOBODY);
	return MAX(peers[e->holder].trip_ms, peers[next].trip_ms);
}

static uint64_t send_verdict(struct wrep_table *t, const struct wrep_table_entry *e, int slot,
			     uint8_t flags)
{
	struct wrep_message m = {.kind = WREP_MSG_VERDICT,
				 .flags = flags,
				 .id = e->id,
				 .index = t->index > t->delivered ? t->index : t->delivered,
				 .node = node_of(t, e->holder)};

	assert(!(flags & WREP_VERDICT_GRANTED) || slot == e->holder);
	if (e->holder != NOBODY)
		m.flags |= WREP_VERDICT_TIMED | (e->is_renewed ? WREP_VERDICT_RENEWED : 0);
	if (slot == e->holder) {
		m.reader_count = nodes_of(t, e->told_readers, m.readers);
		m.dormant = (uint8_t)nodes_of(t, e->told_dormant, m.readers + m.reader_count);
		m.reader_count += m.dormant;
	}
	if (flags & WREP_VERDICT_RECALLED)
		m.trip_ms = handover_trip_ms(t, e);
	return wrep_sessions_send(t->sessions, (unsigned)slot, &m);
}

/* Sends the holder a verdict, if anything changed. `is_new`: this is the grant, which names the readers before any write. */
static void tell_holder(struct wrep_table *t, struct wrep_table_entry *e, bool is_new)
{
	const uint32_t own = bit(e->holder), readers = e->fresh & ~own, dormant = e->dormant & ~own;
	const int next = successor(e);
	const uint8_t flags = WREP_VERDICT_GRANTED | (e->open & ~own ? WREP_VERDICT_SHARED : 0) |
			      (next != NOBODY ? WREP_VERDICT_RECALLED : 0);
	uint8_t once = e->opening & own ? WREP_VERDICT_OPENED : 0;
	uint64_t seq;

	assert(e->holder != NOBODY && !e->creator_until_ms);
	e->confirmed = is_new ? readers : e->confirmed & readers;
	e->confirming &= readers;
	if (!e->confirm_seq && readers != e->confirmed)
		once |= WREP_VERDICT_CONFIRM;
	if (!once && flags == e->told_flags && readers == e->told_readers &&
	    dormant == e->told_dormant)
		return;
	t->recalls += (flags & ~e->told_flags & WREP_VERDICT_RECALLED) != 0;
	/* A withdrawn recall keeps its time, or writers that wait only briefly would never get their turn. */
	if (next != NOBODY && !e->recalled_ms)
		start_timing(t, e);
	e->told_flags = flags;
	e->told_readers = readers;
	e->told_dormant = dormant;
	e->opening &= ~own;
	seq = send_verdict(t, e, e->holder, flags | once);
	if (is_new)
		e->grant_seq = seq;
	if (once & WREP_VERDICT_CONFIRM) {
		e->confirm_seq = seq;
		e->confirming = readers;
	}
}

/* Answers the opens that the holder knows of, and names the holder to waiting nodes. A lone opener awaits its grant instead. */
static void tell_others(struct wrep_table *t, struct wrep_table_entry *e)
{
	const uint32_t known = e->holder == NOBODY ? UINT32_MAX : e->confirmed | ~e->fresh;
	const uint32_t opened = e->opening & known & ~lone_opener(e);
	const uint32_t told = opened | (e->wants & ~e->informed);

	for (int slot = 0; told && slot < RLOG_MEMBERS_MAX; slot++)
		if (told & bit(slot))
			send_verdict(t, e, slot, opened & bit(slot) ? WREP_VERDICT_OPENED : 0);
	e->opening &= ~opened;
	e->informed = e->wants;
}

/* Grants the file if it is free, and sends the verdicts that are due. May free the entry. */
static void decide(struct wrep_table *t, struct wrep_table_entry *e)
{
	const bool is_free = e->holder == NOBODY;

	assert(!(e->wants & bit(e->holder)));
	assert(e->holder != NOBODY || !(e->recalled_ms || e->confirm_seq));
	if (e->creator_until_ms || e->id > t->delivered || wrep_sessions_recover(t->sessions))
		return;
	if (is_free)
		set_holder(t, e, successor(e));
	if (e->holder != NOBODY)
		tell_holder(t, e, is_free);
	tell_others(t, e);
	if (e->holder == NOBODY && !e->open)
		remove_entry(t, e);
}

/* ---- events -------------------------------------------------------------------------------------- */

static void set_bit(uint32_t *slots, int slot, bool on)
{
	*slots = on ? *slots | bit(slot) : *slots & ~bit(slot);
}

/* Restarts the recall's time after a renewal. COMMITS does not count from a lagging node: its commit is in the log already. */
static void take_renewal(struct wrep_table *t, struct wrep_table_entry *e,
			 const struct wrep_message *m)
{
	const bool was_renewed = e->is_renewed;

	if (!(m->flags & WREP_REPORT_KEEPS) &&
	    !((m->flags & WREP_REPORT_COMMITS) && m->index >= e->recalled_index))
		return;
	stop_timing(t, e);
	if (successor(e) == NOBODY)
		return;
	start_timing(t, e);
	e->is_renewed = true;
	if (!was_renewed)
		e->informed = 0;
}

static void take_holders_report(struct wrep_table *t, struct wrep_table_entry *e,
				const struct wrep_message *m)
{
	if (m->flags & WREP_REPORT_HOLDS) {
		take_renewal(t, e, m);
		if (e->confirm_seq && m->ack >= e->confirm_seq) {
			e->confirmed = e->confirming;
			e->confirm_seq = 0;
		}
	} else if (m->ack >= e->grant_seq) {
		set_holder(t, e, NOBODY);
	} else {
		e->told_flags =
			0; /* it crossed the grant, which the node may have ignored for that */
	}
}

void wrep_table_report(struct wrep_table *t, unsigned member, const struct wrep_message *m)
{
	const int slot = (int)member;
	const bool may_hold = !t->is_exclusive || node_of(t, slot) == t->self;
	struct wrep_table_entry *e = find_or_add(t, m->id);

	assert(member < RLOG_MEMBERS_MAX && m->kind == WREP_MSG_REPORT);
	if (m->index > t->index)
		t->index = m->index;
	if (slot == e->holder) {
		take_holders_report(t, e, m);
	} else if ((m->flags & WREP_REPORT_HOLDS) && may_hold && e->holder == NOBODY) {
		stop_awaiting_creator(t, e);
		set_holder(t, e, slot);
	} else if (m->flags & WREP_REPORT_HOLDS) {
		send_verdict(t, e, slot, 0); /* it has lost it */
	}
	set_bit(&e->open, slot, m->flags & WREP_REPORT_OPEN);
	set_bit(&e->fresh, slot, (m->flags & WREP_REPORT_FRESH) && !m->dormant);
	set_bit(&e->dormant, slot, (m->flags & WREP_REPORT_FRESH) && m->dormant);
	set_bit(&e->opening, slot, m->flags & WREP_REPORT_OPENING);
	set_bit(&e->writable, slot, may_hold && (m->flags & WREP_REPORT_WRITABLE));
	set_bit(&e->wants, slot, may_hold && slot != e->holder && (m->flags & WREP_REPORT_WANTS));
	decide(t, e);
}

void wrep_table_created(struct wrep_table *t, uint64_t id)
{
	struct wrep_table_entry *e = find_or_add(t, id);

	if (e->holder == NOBODY && !e->creator_until_ms && !t->is_exclusive) {
		e->creator_until_ms = t->now_ms + t->sessions->timeout_ms;
		TAILQ_INSERT_TAIL(&t->created, e, in_created);
	}
	decide(t, e);
}

/* The slot of the member `node`; NOBODY if it has no session. */
static int slot_of(const struct wrep_table *t, uint64_t node)
{
	for (int slot = 0; slot < RLOG_MEMBERS_MAX; slot++)
		if (t->sessions->peers[slot].state == WREP_PEER_UP && node_of(t, slot) == node)
			return slot;
	return NOBODY;
}

int wrep_table_admit(struct wrep_table *t, uint64_t node, uint64_t id)
{
	struct wrep_table_entry *e = find(t, id);
	bool may_wait;
	int slot;

	if (!e || e->holder == NOBODY || node_of(t, e->holder) == node)
		return 0;
	slot = slot_of(t, node);
	may_wait = !e->is_wanted && !e->appended && !e->is_renewed && !(e->served & bit(slot));
	set_bit(&e->late, slot, may_wait);
	decide(t, e);
	return may_wait ? -EAGAIN : -EROFS;
}

void wrep_table_appended(struct wrep_table *t, uint64_t id, uint64_t index)
{
	struct wrep_table_entry *e = find(t, id);

	if (e && e->holder != NOBODY) {
		e->appended = index;
		e->served = 0;
	} else if (index > t->index) {
		t->index = index;
	}
}

void wrep_table_forget(struct wrep_table *t, uint32_t slots)
{
	for (struct wrep_table_entry *e = t->entries; e; e = e->hh.next) {
		if (slots & bit(e->holder))
			set_holder(t, e, NOBODY);
		e->open &= ~slots;
		e->fresh &= ~slots;
		e->dormant &= ~slots;
		e->writable &= ~slots;
		e->opening &= ~slots;
		e->wants &= ~slots;
		e->late &= ~slots;
	}
}

void wrep_table_review(struct wrep_table *t)
{
	for (struct wrep_table_entry *e = t->entries, *next; e; e = next) {
		next = e->hh.next;
		decide(t, e);
	}
}

/* Revokes the delegation. The holder's last commit may be anywhere in the log, up to `last_index`. */
static void take_away(struct wrep_table *t, struct wrep_table_entry *e, uint64_t last_index)
{
	const int slot = e->holder; // NOLINT(bugprone-signed-char-misuse,cert-str34-c): a number

	assert(e->holder != NOBODY && e->recalled_ms);
	if (last_index > t->index)
		t->index = last_index;
	set_holder(t, e, NOBODY);
	e->writable &= ~bit(slot);
	send_verdict(t, e, slot, WREP_VERDICT_REVOKED);
	decide(t, e);
}

void wrep_table_excuse(struct wrep_table *t)
{
	struct wrep_table_entry *e;

	TAILQ_FOREACH(e, &t->recalled, in_recalled)
		e->recalled_ms = t->now_ms;
}

uint32_t wrep_table_tick(struct wrep_table *t, uint64_t last_index)
{
	struct wrep_table_entry *e, *next;
	uint32_t revoked = 0;

	if (t->sessions->is_isolated)
		return 0;
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the entry has left the list before it is freed
	while ((e = TAILQ_FIRST(&t->created)) && e->creator_until_ms <= t->now_ms) {
		stop_awaiting_creator(t, e);
		decide(t, e);
	}
	for (e = TAILQ_FIRST(&t->recalled);
	     e && e->recalled_ms + wrep_table_patience_ms(t) <= t->now_ms; e = next) {
		next = TAILQ_NEXT(e, in_recalled);
		if (successor(e) == NOBODY)
			continue;
		revoked |= bit(e->holder);
		take_away(t, e, last_index);
	}
	return revoked;
}

void wrep_table_init(struct wrep_table *t)
{
	TAILQ_INIT(&t->created);
	TAILQ_INIT(&t->recalled);
}

void wrep_table_clear(struct wrep_table *t)
{
	t->index = 0;
	while (t->entries)
		remove_entry(t, t->entries); // NOLINT(clang-analyzer-unix.Malloc): as above
}

uint64_t wrep_table_holder(const struct wrep_table *t, uint64_t id,
			   uint64_t waiting[RLOG_MEMBERS_MAX], unsigned *count)
{
	const struct wrep_table_entry *e = find(t, id);

	*count = e ? nodes_of(t, e->wants, waiting) : 0;
	return e ? node_of(t, e->holder) : 0;
}

unsigned wrep_table_open_nodes(const struct wrep_table *t, uint64_t id)
{
	const struct wrep_table_entry *e = find(t, id);

	return e ? (unsigned)__builtin_popcount(e->open) : 0;
}

bool wrep_table_knows_reader(const struct wrep_table *t, unsigned slot)
{
	for (const struct wrep_table_entry *e = t->entries; e; e = e->hh.next) {
		const uint32_t known = e->creator_until_ms   ? 0
				       : e->holder == NOBODY ? UINT32_MAX
							     : e->confirmed | bit(e->holder);

		if (e->fresh & ~e->opening & ~known & bit((int)slot))
			return false;
	}
	return true;
}
