/* See protocol.h. */
#include "lock/protocol.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "hash.h"

/* ---- messages ----------------------------------------------------------------------------------- */

/* The messages about flock, inside WREP_MSG_FLOCK_REPORT and WREP_MSG_FLOCK_VERDICT (session.h):
 *
 *	flags       type in the low four bits; 0x10 exclusive, 0x20 LOCK_NB, 0x40 adopted (in an ASK: raise),
 *	            0x80 has lost
 *	id          file
 *	index       ticket
 *	node        value
 *	readers[0]  time_ms
 *	readers[1]  process; from the leader its read index, or 0
 *	readers[2]  term, from RECLAIM on
 *
 * A clock is only ever compared with itself: a time that comes from the other side is sent back, or added to.
 */

enum type {
	/* From a node. `time_ms` is its clock, or 0 if the message must not extend its lease. */
	MSG_BEGIN, /* a CLAIM or an ASK for all that it has follows, and then END */
	MSG_END,   /* `file`, `ticket`: those of the last CALL */
	MSG_CLAIM,
	MSG_ASK, /* `value`: the ticket of the lock that it converts, or 0 */
	MSG_RELEASE,
	MSG_KEPT, /* `value`: that of PROBED */
	MSG_ECHO, /* `value`: `time_ms` of CALL; `ticket`: its edition */
	/* From the leader. The first four are in the order of enum wrep_flock_verdict. */
	MSG_GRANTED, /* `time_ms`: the leader's `doubt`; `value`: the serial of its history */
	MSG_DENIED,
	MSG_DROPPED,
	MSG_PROBED, /* `value`: a serial number */
	MSG_CALL, /* `time_ms`: the leader's clock; `file`, `ticket`: struct wrep_flock_shared_only; `value`: the edition */
	MSG_LEASE, /* until `time_ms` of the node's clock; `value`: the length of a full lease; `ticket`: that serial */
	/* About lost locks. Only INQUIRY comes from the leader. */
	MSG_RECLAIM, /* it was held at the point `term`, `value` */
	MSG_INQUIRY, /* was such a lock free since the point `term`, `value`? `ticket`: the row's serial */
	MSG_VOUCH, /* the answer of that term's leader: no if `has_lost`; `value`: the previous term */
};

struct message {
	enum type type;
	bool is_exclusive, is_try;
	bool is_adopted; /* CLAIM: the lock has held within its node so far */
	bool is_raise;	 /* ASK */
	bool has_lost;	 /* the node has lost a lock lately, or a commit under this one */
	uint64_t file, ticket, value, time_ms, term, read_index;
	uint32_t process;
};

static bool is_from_leader(enum type type)
{
	return (type >= MSG_GRANTED && type <= MSG_LEASE) || type == MSG_INQUIRY;
}

static unsigned reader_count_of(enum type type)
{
	return type < MSG_RECLAIM ? 2 : 3;
}

static struct wrep_message pack(const struct message *m)
{
	return (struct wrep_message){
		.kind = is_from_leader(m->type) ? WREP_MSG_FLOCK_VERDICT : WREP_MSG_FLOCK_REPORT,
		.flags =
			(uint8_t)(m->type | (m->is_exclusive ? 0x10u : 0) |
				  (m->is_try ? 0x20u : 0) |
				  ((m->type == MSG_ASK ? m->is_raise : m->is_adopted) ? 0x40u : 0) |
				  (m->has_lost ? 0x80u : 0)),
		.id = m->file,
		.index = m->ticket,
		.node = m->value,
		.reader_count = reader_count_of(m->type),
		.readers = {m->time_ms, is_from_leader(m->type) ? m->read_index : m->process,
			    m->term},
	};
}

/* Decodes `m`. False: it is not a message about flock. */
static bool unpack(const struct wrep_message *m, struct message *out)
{
	if ((m->kind != WREP_MSG_FLOCK_REPORT && m->kind != WREP_MSG_FLOCK_VERDICT) ||
	    m->reader_count != reader_count_of(m->flags & 0xfu))
		return false;
	*out = (struct message){
		.type = m->flags & 0xfu,
		.is_exclusive = m->flags & 0x10u,
		.is_try = m->flags & 0x20u,
		.is_adopted = m->flags & 0x40u,
		.is_raise = m->flags & 0x40u,
		.has_lost = m->flags & 0x80u,
		.file = m->id,
		.ticket = m->index,
		.value = m->node,
		.time_ms = m->readers[0],
		.process = (uint32_t)m->readers[1],
		.read_index = m->readers[1],
		.term = m->reader_count > 2 ? m->readers[2] : 0,
	};
	return true;
}

/* ---- the table ---------------------------------------------------------------------------------- */

/* Every change of a file's rows ends with settle(). */

struct wrep_flock_file {
	uint64_t id;
	TAILQ_HEAD(, wrep_flock_row) rows; /* in the order of their arrival */
	UT_hash_handle hh;
};

/* The body may remove `r`, or settle `f`. */
#define EACH_ROW(r, f)                                                      \
	for (struct wrep_flock_row * (r) = TAILQ_FIRST(&(f)->rows), *next_; \
	     (r) && (next_ = TAILQ_NEXT(r, link), true); (r) = next_)
#define EACH_FILE(f, t)                                          \
	for (struct wrep_flock_file * (f) = (t)->files, *later_; \
	     (f) && (later_ = (f)->hh.next, true); (f) = later_)

static struct wrep_flock_file *find_file(const struct wrep_flock_table *t, uint64_t id)
{
	struct wrep_flock_file *f;

	HASH_FIND(hh, t->files, &id, sizeof id, f);
	return f;
}

static struct wrep_flock_file *file_of(struct wrep_flock_table *t, uint64_t id)
{
	struct wrep_flock_file *f = find_file(t, id);

	if (f)
		return f;
	f = calloc(1, sizeof *f);
	if (!f)
		abort();
	f->id = id;
	TAILQ_INIT(&f->rows);
	HASH_ADD(hh, t->files, id, sizeof f->id, f);
	if (!f->hh.tbl)
		abort();
	return f;
}

static struct wrep_flock_row *find_row(const struct wrep_flock_file *f, uint64_t node,
				       uint64_t ticket)
{
	EACH_ROW(r, f)
		if (r->key.node == node && r->key.ticket == ticket)
			return r;
	return NULL;
}

static struct wrep_flock_row *add_row(struct wrep_flock_file *f, const struct wrep_flock_row *like)
{
	struct wrep_flock_row *r = malloc(sizeof *r);

	if (!r)
		abort();
	*r = *like;
	r->is_stale = false;
	r->serial = 0;
	TAILQ_INSERT_TAIL(&f->rows, r, link);
	return r;
}

static void remove_row(struct wrep_flock_file *f, struct wrep_flock_row *r)
{
	TAILQ_REMOVE(&f->rows, r, link);
	free(r);
}

static bool are_rivals(const struct wrep_flock_row *a, const struct wrep_flock_row *b)
{
	return a != b && (!(a->key.file & WREP_FLOCK_RANGES) || a->key.node != b->key.node);
}

static bool blocks(const struct wrep_flock_row *holder, const struct wrep_flock_row *r)
{
	return holder->standing == WREP_FLOCK_HOLDS && are_rivals(holder, r) &&
	       (holder->is_exclusive || r->is_exclusive);
}

static bool is_blocked(const struct wrep_flock_file *f, const struct wrep_flock_row *r)
{
	EACH_ROW(holder, f)
		if (blocks(holder, r))
			return true;
	return false;
}

#define ALL_BUCKETS ((UINT64_C(1) << WREP_FLOCK_BUCKETS) - 1)

static uint64_t bucket_of(uint64_t file)
{
	return UINT64_C(1) << file % WREP_FLOCK_BUCKETS;
}

static bool may_grant(const struct wrep_flock_table *t, const struct wrep_flock_file *f,
		      const struct wrep_flock_row *r)
{
	return (!t->is_frozen || (!r->is_exclusive && (t->shareable & bucket_of(f->id)))) &&
	       !is_blocked(f, r);
}

static void tell_grant(struct wrep_flock_table *t, struct wrep_flock_row *r)
{
	r->is_untold = r->is_exclusive && (t->unannounced & bucket_of(r->key.file));
	if (!r->is_untold)
		t->tell(t->ctx, r, WREP_FLOCK_GRANTED);
}

static void grant(struct wrep_flock_table *t, struct wrep_flock_row *r)
{
	if (t->history && !r->held.term)
		wrep_history_grant(t->history, r->key.file, r->is_exclusive);
	r->standing = WREP_FLOCK_HOLDS;
	r->serial = 0;
	tell_grant(t, r);
}

static void probe_holders(struct wrep_flock_table *t, const struct wrep_flock_file *f,
			  const struct wrep_flock_row *try)
{
	EACH_ROW(holder, f) {
		if (!blocks(holder, try) || holder->serial >= try->serial)
			continue;
		holder->serial = try->serial;
		t->tell(t->ctx, holder, WREP_FLOCK_PROBED);
	}
}

static bool has_conflicting_holders(const struct wrep_flock_file *f)
{
	EACH_ROW(r, f)
		if (r->standing == WREP_FLOCK_HOLDS && r->is_exclusive)
			return is_blocked(f, r);
	return false;
}

/* Grants the file's waiting requests that no lock conflicts with. Frees `f` if it has no rows. */
static void settle(struct wrep_flock_table *t, struct wrep_flock_file *f)
{
	EACH_ROW(r, f) {
		if (r->standing == WREP_FLOCK_HOLDS || r->standing == WREP_FLOCK_RECLAIMS ||
		    r->is_stale)
			continue;
		if (may_grant(t, f, r))
			grant(t, r);
		else if (r->standing == WREP_FLOCK_TRIES)
			probe_holders(t, f, r);
	}
	assert(!has_conflicting_holders(f));
	if (TAILQ_EMPTY(&f->rows)) {
		HASH_DELETE(hh, t->files, f); // NOLINT(clang-analyzer-*): the table has it
		free(f);
	}
}

void wrep_flock_table_clear(struct wrep_flock_table *t)
{
	EACH_FILE(f, t) {
		EACH_ROW(r, f)
			remove_row(f, r);
		settle(t, f);
	}
}

static void deny(struct wrep_flock_table *t, struct wrep_flock_file *f, struct wrep_flock_row *r)
{
	assert(r->standing != WREP_FLOCK_HOLDS);
	t->tell(t->ctx, r, WREP_FLOCK_DENIED);
	remove_row(f, r);
}

static bool waits_to_raise(const struct wrep_flock_row *r)
{
	return r->is_raise && r->standing == WREP_FLOCK_WAITS && !r->is_stale;
}

static bool would_deadlock(const struct wrep_flock_file *f, const struct wrep_flock_row *r)
{
	EACH_ROW(other, f)
		if (waits_to_raise(r) && waits_to_raise(other) && are_rivals(other, r))
			return true;
	return false;
}

/* Enters a request, which WAITS, TRIES or RECLAIMS; it may be a repetition. It converts the node's lock with
 * the ticket `replaces`, unless that is 0: that lock ends, and the request gets the first turn. */
static void table_ask(struct wrep_flock_table *t, const struct wrep_flock_row *like,
		      uint64_t replaces)
{
	struct wrep_flock_file *f = file_of(t, like->key.file);
	struct wrep_flock_row *old = replaces ? find_row(f, like->key.node, replaces) : NULL;
	/* A lock that was exclusive proves that no holder is missing. */
	const bool goes_first =
		old && old->standing == WREP_FLOCK_HOLDS && (!t->is_frozen || old->is_exclusive);
	struct wrep_flock_row *r;

	assert(like->standing != WREP_FLOCK_HOLDS);
	if (old)
		remove_row(f, old);
	r = find_row(f, like->key.node, like->key.ticket);
	if (!r)
		r = add_row(f, like);
	r->is_stale = false;
	if (r->standing == WREP_FLOCK_HOLDS || (goes_first && !is_blocked(f, r)))
		grant(t, r);
	else if (r->standing == WREP_FLOCK_TRIES || r->standing == WREP_FLOCK_RECLAIMS)
		r->serial = ++t->serial;
	else if (would_deadlock(f, r))
		deny(t, f, r);
	settle(t, f);
}

/* Handles a node's report that it HOLDS a lock. One that the table does not have is entered if `may_add` and
 * if no other is in the way, and is DROPPED otherwise. A lock that it has may become shared. */
static void table_claim(struct wrep_flock_table *t, const struct wrep_flock_row *like, bool may_add)
{
	struct wrep_flock_file *f = file_of(t, like->key.file);
	struct wrep_flock_row *r = find_row(f, like->key.node, like->key.ticket);

	assert(like->standing == WREP_FLOCK_HOLDS);
	if (r && r->standing == WREP_FLOCK_HOLDS) {
		r->is_stale = false;
		r->is_exclusive &= like->is_exclusive;
		r->serial = 0; /* a probe may have been lost */
	} else if (!r && may_add && !is_blocked(f, like)) {
		add_row(f, like);
	} else {
		t->tell(t->ctx, like, WREP_FLOCK_DROPPED);
	}
	settle(t, f);
}

/* Ends a lock or a request. Ignores a key that is not there. */
static void table_release(struct wrep_flock_table *t, struct wrep_flock_key key)
{
	struct wrep_flock_file *f = find_file(t, key.file);
	struct wrep_flock_row *r = f ? find_row(f, key.node, key.ticket) : NULL;

	if (!r)
		return;
	remove_row(f, r);
	settle(t, f);
}

static void table_kept(struct wrep_flock_table *t, struct wrep_flock_key key, uint64_t serial)
{
	struct wrep_flock_file *f = find_file(t, key.file);
	const struct wrep_flock_row *holder = f ? find_row(f, key.node, key.ticket) : NULL;

	if (!holder || holder->standing != WREP_FLOCK_HOLDS)
		return;
	EACH_ROW(r, f)
		if (r != holder && r->standing == WREP_FLOCK_TRIES && r->serial <= serial &&
		    blocks(holder, r))
			deny(t, f, r);
}

/* Marks all rows of a node stale, when it begins to report all that it has. */
static void table_mark_stale(struct wrep_flock_table *t, uint64_t node)
{
	EACH_FILE(f, t)
		EACH_ROW(r, f)
			r->is_stale |= r->key.node == node;
}

static bool table_has_stale_writer(const struct wrep_flock_table *t, uint64_t node)
{
	EACH_FILE(f, t)
		EACH_ROW(r, f)
			if (r->key.node == node && r->is_stale && r->is_exclusive &&
			    r->standing == WREP_FLOCK_HOLDS)
				return true;
	return false;
}

/* Removes what the node has not reported again, or with `all` everything of that node, which is then DROPPED. */
static void table_drop(struct wrep_flock_table *t, uint64_t node, bool all)
{
	EACH_FILE(f, t) {
		EACH_ROW(r, f) {
			if (r->key.node != node || !(all || r->is_stale))
				continue;
			if (all)
				t->tell(t->ctx, r, WREP_FLOCK_DROPPED);
			remove_row(f, r);
		}
		settle(t, f);
	}
}

static void table_thaw(struct wrep_flock_table *t)
{
	t->is_frozen = false;
	EACH_FILE(f, t)
		settle(t, f);
}

static void table_share(struct wrep_flock_table *t, uint64_t buckets)
{
	if (!(buckets & ~t->shareable))
		return;
	t->shareable |= buckets;
	EACH_FILE(f, t)
		settle(t, f);
}

static void table_announce(struct wrep_flock_table *t, uint64_t buckets)
{
	if (!(buckets & t->unannounced))
		return;
	t->unannounced &= ~buckets;
	EACH_FILE(f, t)
		EACH_ROW(r, f)
			if (r->is_untold && !r->is_stale)
				tell_grant(t, r);
}

/* Denies the tries whose holder has stayed silent. Unless a majority has answered since the try, at `majority_ms`, the
 * leader may be the one that is cut off, and the grant in the way may still fail. */
static void table_tick(struct wrep_flock_table *t, uint64_t now_ms, uint64_t majority_ms)
{
	EACH_FILE(f, t)
		EACH_ROW(r, f)
			if (r->standing == WREP_FLOCK_TRIES && majority_ms >= r->since_ms &&
			    now_ms >= r->since_ms + WREP_FLOCK_PROBE_MS && is_blocked(f, r))
				deny(t, f, r);
}

void wrep_flock_table_each(const struct wrep_flock_table *t,
			   void (*each)(void *arg, const struct wrep_flock_row *row), void *arg)
{
	EACH_FILE(f, t)
		EACH_ROW(r, f)
			each(arg, r);
}

/* ---- the leader's side -------------------------------------------------------------------------- */

#define CALL_MS 200
#define BUSY_MS 2000 /* exclusive locks that follow each other so closely are announced once */

/* The lease that belongs to another node's session timeout; `own_ms` if that timeout is 0. */
static unsigned lease_ms_by(unsigned timeout_ms, unsigned own_ms)
{
	return timeout_ms ? wrep_flock_lease_ms(timeout_ms) : own_ms;
}

static unsigned longest_lease_ms(const struct wrep_flock_leader *l)
{
	return lease_ms_by(l->sessions->longer_ms, l->lease_ms);
}

/* May a node still have a lease of an earlier leader? */
static bool inherits(const struct wrep_flock_leader *l, uint64_t now_ms)
{
	return now_ms < l->since_ms + longest_lease_ms(l);
}

static struct wrep_flock_peer *find_peer(struct wrep_flock_leader *l, uint64_t node)
{
	for (struct wrep_flock_peer *p = l->peers; p < l->peers + RLOG_MEMBERS_MAX; p++)
		if (p->node == node)
			return p;
	return NULL;
}

/* Sends `m` if the node has a session. A node without one reports everything again before it hears anything more. */
static void send_to(struct wrep_flock_leader *l, const struct wrep_flock_peer *p,
		    const struct message *m)
{
	const unsigned slot = (unsigned)(p - l->peers);
	const struct wrep_peer *session = &l->sessions->peers[slot];
	struct wrep_message message = pack(m);

	assert(is_from_leader(m->type));
	if (session->node == p->node &&
	    (session->state == WREP_PEER_REPORTING || session->state == WREP_PEER_UP))
		wrep_sessions_send(l->sessions, slot, &message);
}

/* The leader's `doubt` if it is of this term, or else 0. */
static uint64_t current_doubt(const struct wrep_flock_leader *l)
{
	return l->doubt >> 32u == (uint32_t)l->sessions->term ? l->doubt : 0;
}

/* Raises the leader's counter `doubt`, which makes the next exclusive holder of a file fence off the previous one's
 * unfinished commits. A node fences each number once, so none may repeat. The counter begins with the term, and so is
 * higher under every later leader. A restarted node never leads in its former term. */
static void raise_doubt(struct wrep_flock_leader *l)
{
	l->doubt = (current_doubt(l) ? l->doubt : l->sessions->term << 32u) + 1;
}

static void tell(void *ctx, const struct wrep_flock_row *row, enum wrep_flock_verdict verdict)
{
	struct wrep_flock_leader *l = ctx;
	const struct wrep_flock_peer *p = find_peer(l, row->key.node);

	if (p)
		send_to(l, p,
			&(struct message){.type = MSG_GRANTED + (int)verdict,
					  .file = row->key.file,
					  .ticket = row->key.ticket,
					  .value = verdict == WREP_FLOCK_GRANTED
							   ? l->history->serial
							   : row->serial,
					  .read_index = l->log(l->ctx).read_index,
					  .time_ms = current_doubt(l)});
}

void wrep_flock_leader_reset(struct wrep_flock_leader *l, uint64_t now_ms)
{
	uint64_t kept[WREP_FLOCK_BUCKETS];

	memcpy(kept, l->adopting_until_ms, sizeof kept);
	if (l->table.files) /* a holder that restarts meanwhile does not report its lock */
		raise_doubt(l);
	wrep_flock_table_clear(&l->table);
	*l = (struct wrep_flock_leader){.sessions = l->sessions,
					.lease_ms = l->lease_ms,
					.history = l->history,
					.log = l->log,
					.ctx = l->ctx,
					.doubt = l->doubt,
					.edition = 1,
					.table = {.tell = tell,
						  .unannounced = ALL_BUCKETS,
						  .ctx = l,
						  .history = l->history,
						  .is_frozen = true},
					.since_ms = now_ms};
	memcpy(l->adopting_until_ms, kept, sizeof kept);
}

/* ---- reclaims ------------------------------------------------------------------------------------ */

/* The point from which the leader of `term` must confirm that it has granted nothing that conflicts with `r`, a lost lock
 * that its node wants back. */
static struct wrep_history_point doubtful_since(const struct wrep_flock_row *r, uint64_t term)
{
	return term == r->held.term ? r->held : (struct wrep_history_point){.term = term};
}

static void inquire(struct wrep_flock_leader *l, const struct wrep_flock_row *r)
{
	const struct message m = {.type = MSG_INQUIRY,
				  .is_exclusive = r->is_exclusive,
				  .file = r->key.file,
				  .ticket = r->serial,
				  .term = r->unproven_term,
				  .value = doubtful_since(r, r->unproven_term).serial};

	for (const struct wrep_flock_peer *p = l->peers; p < l->peers + RLOG_MEMBERS_MAX; p++)
		if (p->node)
			send_to(l, p, &m);
}

/* Denies, inquires about or grants each request to get a lost lock back. This leader's history still grows, so its check and
 * the grant are one step. */
static void review_reclaims(struct wrep_flock_leader *l, struct wrep_flock_file *f)
{
	bool has_denied = false;

	EACH_ROW(r, f) {
		if (r->standing != WREP_FLOCK_RECLAIMS || r->is_stale)
			continue;
		if (!wrep_history_is_clear(l->history, doubtful_since(r, l->sessions->term), f->id,
					   r->is_exclusive)) {
			deny(&l->table, f, r);
			has_denied = true;
		} else if (r->unproven_term >= r->held.term) {
			inquire(l, r);
		} else if (may_grant(&l->table, f, r)) {
			grant(&l->table, r);
		}
	}
	if (has_denied)
		settle(&l->table, f);
}

static void take_vouch(struct wrep_flock_table *t, const struct message *m)
{
	struct wrep_flock_file *f = find_file(t, m->file);

	if (!f)
		return;
	EACH_ROW(r, f) {
		if (r->standing != WREP_FLOCK_RECLAIMS || r->serial != m->ticket ||
		    r->unproven_term != m->term)
			continue;
		if (m->has_lost || m->value >= m->term)
			deny(t, f, r);
		else
			r->unproven_term = m->value;
	}
	settle(t, f);
}

/* ---- shared-only buckets ------------------------------------------------------------------------- */

/* Fills `voters`, and returns their number. A voter that has sent nothing is all zero. */
static unsigned list_voters(struct wrep_flock_leader *l,
			    const struct wrep_flock_peer *voters[RLOG_MEMBERS_MAX])
{
	static const struct wrep_flock_peer silent;
	unsigned count = 0;

	for (unsigned i = 0; i < l->member_count; i++) {
		const struct wrep_flock_peer *p = find_peer(l, l->members[i].id);

		if (l->members[i].role == RLOG_VOTER)
			voters[count++] = p ? p : &silent;
	}
	return count;
}

/* One lease each: for the node to adopt the lock, for its CLAIM to arrive, and for the CALLs before that to expire. */
#define ADOPTION_LEASES UINT64_C(3)

void wrep_flock_leader_expect_adoption(struct wrep_flock_leader *l, uint64_t id, uint64_t now_ms)
{
	l->adopting_until_ms[id % WREP_FLOCK_BUCKETS] =
		now_ms + ADOPTION_LEASES * longest_lease_ms(l);
	l->table.shareable &= ~bucket_of(id);
}

/* The buckets of files that had no exclusive lock or request under the earlier leaders, by the reports of a majority of the
 * voters. */
static uint64_t reported_shared_only(struct wrep_flock_leader *l, uint64_t now_ms)
{
	const struct wrep_flock_peer *voters[RLOG_MEMBERS_MAX];
	const unsigned count = list_voters(l, voters);
	uint64_t buckets = 0;

	for (unsigned b = 0; b < WREP_FLOCK_BUCKETS; b++) {
		unsigned votes = 0;

		for (unsigned i = 0; i < count; i++)
			votes += voters[i]->shared_only.members_index ==
					 l->shared_only.members_index &&
				 (voters[i]->shared_only.buckets & bucket_of(b));
		if (votes > count / 2 && now_ms >= l->adopting_until_ms[b])
			buckets |= bucket_of(b);
	}
	return buckets;
}

static void take_editions(struct wrep_flock_leader *l)
{
	const struct wrep_flock_peer *voters[RLOG_MEMBERS_MAX];
	const unsigned count = list_voters(l, voters);
	uint64_t editions[RLOG_MEMBERS_MAX], confirmed, buckets = 0;

	for (unsigned i = 0; i < count; i++)
		editions[i] = voters[i]->edition;
	confirmed = wrep_majority_ms(editions, count);
	for (unsigned b = 0; b < WREP_FLOCK_BUCKETS; b++)
		if (confirmed > l->buckets[b].shared_only_edition)
			buckets |= bucket_of(b);
	table_announce(&l->table, buckets & ~l->shared_only.buckets);
}

/* Notes that the file has an exclusive lock or request, so its bucket is not shared-only. */
static void mark_busy(struct wrep_flock_leader *l, uint64_t file, uint64_t now_ms)
{
	l->buckets[file % WREP_FLOCK_BUCKETS].busy_until_ms = now_ms + BUSY_MS;
	if (!(l->shared_only.buckets & bucket_of(file)))
		return;
	l->shared_only.buckets &= ~bucket_of(file);
	l->buckets[file % WREP_FLOCK_BUCKETS].shared_only_edition = l->edition++;
	l->called_ms = 0;
}

static void find_shared_only(struct wrep_flock_leader *l, uint64_t now_ms)
{
	if (l->table.is_frozen)
		return;
	EACH_FILE(f, &l->table)
		EACH_ROW(r, f)
			if (r->is_exclusive)
				mark_busy(l, f->id, now_ms);
	for (unsigned b = 0; b < WREP_FLOCK_BUCKETS; b++)
		if (now_ms >= l->buckets[b].busy_until_ms)
			l->shared_only.buckets |= bucket_of(b);
	l->table.unannounced |= l->shared_only.buckets;
}

/* ---- leases -------------------------------------------------------------------------------------- */

/* The last CALL that a majority of the voters has answered; 0: none. */
static uint64_t confirmed_ms(struct wrep_flock_leader *l)
{
	uint64_t echoes[RLOG_MEMBERS_MAX];
	const struct wrep_flock_peer *voters[RLOG_MEMBERS_MAX];
	const unsigned count = list_voters(l, voters);

	for (unsigned i = 0; i < count; i++)
		echoes[i] = voters[i]->echoed_ms;
	return wrep_majority_ms(echoes, count);
}

static void renew_leases(struct wrep_flock_leader *l)
{
	const unsigned lease_ms = lease_ms_by(l->sessions->shorter_ms, l->lease_ms);
	const uint64_t confirmed = confirmed_ms(l), length = lease_ms - lease_ms / 10;

	for (struct wrep_flock_peer *p = l->peers; p < l->peers + RLOG_MEMBERS_MAX; p++) {
		const uint64_t doubt = p->heard_ms > confirmed ? p->heard_ms - confirmed : 0;
		const uint64_t until = p->sent_ms + length - doubt;

		if (!confirmed || !p->may_have_rows || p->is_reporting || doubt >= length ||
		    until < p->until_ms + CALL_MS / 2)
			continue;
		p->until_ms = until;
		send_to(l, p,
			&(struct message){.type = MSG_LEASE,
					  .time_ms = until,
					  .value = length,
					  .ticket = l->history->serial});
	}
}

static void call(struct wrep_flock_leader *l, const struct wrep_flock_peer *p, uint64_t now_ms)
{
	send_to(l, p,
		&(struct message){.type = MSG_CALL,
				  .time_ms = now_ms,
				  .file = l->shared_only.buckets,
				  .ticket = l->shared_only.members_index,
				  .value = l->edition});
}

static void keep_leases(struct wrep_flock_leader *l, uint64_t now_ms)
{
	const bool is_due = !l->called_ms || now_ms >= l->called_ms + CALL_MS;

	if (l->table.files)
		renew_leases(l);
	if (l->table.files ? !is_due : l->called_ms || l->table.is_frozen)
		return;
	find_shared_only(l, now_ms);
	l->called_ms = now_ms;
	for (const struct wrep_flock_peer *p = l->peers; p < l->peers + RLOG_MEMBERS_MAX; p++)
		if (p->node)
			call(l, p, now_ms);
}

static void drop_all(struct wrep_flock_leader *l, struct wrep_flock_peer *p)
{
	if (p->may_have_rows && l->table.files) {
		raise_doubt(l);
		table_drop(&l->table, p->node, true);
	}
	p->may_have_rows = false;
}

static void end_grace_if_due(struct wrep_flock_leader *l, uint64_t now_ms)
{
	bool have_reported = l->member_count > 0, must_wait = !have_reported;

	if (!l->table.is_frozen || l->sessions->is_behind)
		return;
	for (unsigned i = 0; i < l->member_count; i++) {
		const struct wrep_flock_peer *p = find_peer(l, l->members[i].id);

		if (p && p->has_reported)
			continue;
		have_reported = false;
		must_wait |= !wrep_sessions_is_lost_writer(l->sessions, l->members[i].id);
	}
	if (must_wait && inherits(l, now_ms)) {
		table_share(&l->table, reported_shared_only(l, now_ms));
		return;
	}
	l->called_ms = 0;
	if (!have_reported)
		raise_doubt(l);
	table_thaw(&l->table);
}

/* Is `node` the deposed writer, and gone? A daemon may hand over and report its locks, and end before its programs unlock. */
static bool is_ended_writer(const struct wrep_flock_leader *l, uint64_t node)
{
	for (unsigned i = 0; i < l->member_count; i++)
		if (l->members[i].id == node && l->members[i].is_gone)
			return wrep_sessions_is_lost_writer(l->sessions, node);
	return false;
}

void wrep_flock_leader_tick(struct wrep_flock_leader *l, const struct rlog_contact *members,
			    unsigned count, uint64_t now_ms)
{
	const uint64_t members_index = l->log(l->ctx).members_index;

	assert(count <= RLOG_MEMBERS_MAX);
	if (members_index != l->shared_only.members_index)
		l->called_ms = 0;
	l->shared_only.members_index = members_index;
	memcpy(l->members, members, count * sizeof *members);
	l->member_count = count;
	wrep_history_lead(l->history, l->sessions->term, l->sessions->previous_term);
	for (struct wrep_flock_peer *p = l->peers; p < l->peers + RLOG_MEMBERS_MAX; p++)
		if ((now_ms >= p->heard_ms + l->lease_ms && !inherits(l, now_ms)) ||
		    is_ended_writer(l, p->node))
			drop_all(l, p);
	end_grace_if_due(l, now_ms);
	table_tick(&l->table, now_ms, confirmed_ms(l));
	EACH_FILE(f, &l->table)
		review_reclaims(l, f);
	keep_leases(l, now_ms);
}

/* ---- messages ------------------------------------------------------------------------------------ */

/* The peer of the session in `slot`. A member may have moved to another slot, and a slot may pass to a new member. */
static struct wrep_flock_peer *peer_in(struct wrep_flock_leader *l, unsigned slot)
{
	const uint64_t node = l->sessions->peers[slot].node;
	struct wrep_flock_peer *p = &l->peers[slot], *previous;

	if (p->node == node)
		return p;
	drop_all(l, p);
	previous = find_peer(l, node);
	*p = previous ? *previous : (struct wrep_flock_peer){.node = node};
	if (previous)
		*previous = (struct wrep_flock_peer){0};
	return p;
}

static void process(struct wrep_flock_leader *l, struct wrep_flock_peer *p, const struct message *m,
		    uint64_t now_ms)
{
	struct wrep_flock_row row = {.key = {m->file, p->node, m->ticket},
				     .standing = m->is_try ? WREP_FLOCK_TRIES : WREP_FLOCK_WAITS,
				     .is_exclusive = m->is_exclusive,
				     .is_raise = m->is_raise,
				     .process = m->process,
				     .since_ms = now_ms};

	if (m->has_lost && (m->type == MSG_BEGIN || m->type == MSG_RELEASE))
		raise_doubt(l);
	if (m->is_exclusive)
		mark_busy(l, m->file, now_ms);
	switch (m->type) {
	case MSG_BEGIN:
		p->is_reporting = true;
		p->until_ms = 0;
		table_mark_stale(&l->table, p->node);
		break;
	case MSG_END:
		p->is_reporting = false;
		if (!p->has_reported)
			p->shared_only = (struct wrep_flock_shared_only){m->file, m->ticket};
		p->has_reported = true;
		if (table_has_stale_writer(&l->table, p->node)) /* it may have restarted */
			raise_doubt(l);
		table_drop(&l->table, p->node, false);
		end_grace_if_due(l, now_ms);
		if (l->table.files || l->shared_only.buckets)
			call(l, p, now_ms);
		break;
	case MSG_CLAIM:
		p->may_have_rows = true;
		row.standing = WREP_FLOCK_HOLDS;
		if (m->is_adopted)
			wrep_history_grant(l->history, m->file, m->is_exclusive);
		table_claim(&l->table, &row, l->table.is_frozen || m->is_adopted);
		break;
	case MSG_ASK:
		p->may_have_rows = true;
		table_ask(&l->table, &row, m->value);
		break;
	case MSG_RECLAIM:
		p->may_have_rows = true;
		row.standing = WREP_FLOCK_RECLAIMS;
		row.held = (struct wrep_history_point){m->term, m->value};
		row.unproven_term = wrep_history_term(l->history, l->sessions->term)->previous;
		table_ask(&l->table, &row, 0);
		break;
	case MSG_VOUCH:
		take_vouch(&l->table, m);
		break;
	case MSG_RELEASE:
		table_release(&l->table, row.key);
		break;
	case MSG_KEPT:
		table_kept(&l->table, row.key, m->value);
		break;
	case MSG_ECHO:
		if (m->value > p->echoed_ms && m->value <= now_ms)
			p->echoed_ms = m->value;
		if (m->ticket <= l->edition)
			p->edition = m->ticket;
		take_editions(l);
		break;
	default:
		break;
	}
}

void wrep_flock_leader_receive(struct wrep_flock_leader *l, unsigned slot,
			       const struct wrep_message *message, uint64_t now_ms)
{
	struct message m;
	struct wrep_flock_peer *p;

	assert(slot < RLOG_MEMBERS_MAX);
	if (!unpack(message, &m))
		return;
	wrep_history_lead(l->history, l->sessions->term, l->sessions->previous_term);
	p = peer_in(l, slot);
	if (m.time_ms) {
		p->heard_ms = now_ms;
		p->sent_ms = m.time_ms;
	}
	process(l, p, &m, now_ms);
	keep_leases(l, now_ms);
}

/* ---- a node's side ------------------------------------------------------------------------------ */

/* A try waits for a new leader's first grants, and this much longer. */
#define TRY_PATIENCE_MS 3000

/* For so long a new session is told that a lock was lost. No commit is on its way for longer. */
#define LOSS_MS 3600000

/* The body may end `c`, and no other claim. */
#define EACH_CLAIM(c, all)                                             \
	for (struct wrep_flock_claim * (c) = (all)->by_ticket, *next_; \
	     (c) && (next_ = (c)->hh.next, true); (c) = next_)

static bool is_listed(const struct wrep_flock_claim *c)
{
	return c->state != WREP_FLOCK_NONE && c->state != WREP_FLOCK_LOST;
}

/* Takes the lock or request `c` off this node's list, into `state`, which is NONE or LOST. */
static void leave(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
		  enum wrep_flock_state state)
{
	assert(state == WREP_FLOCK_NONE || state == WREP_FLOCK_LOST);
	if (is_listed(c))
		HASH_DELETE(hh, all->by_ticket, c); // NOLINT(clang-analyzer-*): the table has it
	c->state = state;
	if (state == WREP_FLOCK_NONE || c->is_reclaim)
		c->held.serial = 0;
	c->is_reclaim = false;
	c->read_index = 0;
	c->probe = c->adopted_until_ms = c->catching_up_ms = c->committing_ms = 0;
}

static struct wrep_flock_claim *find(struct wrep_flock_claims *all, uint64_t ticket)
{
	struct wrep_flock_claim *c;

	HASH_FIND(hh, all->by_ticket, &ticket, sizeof ticket, c);
	return c;
}

/* Should this node stop renewing its lease, because it holds a lock while its disk stalls? Its Raft loop may soon be unable
 * to send a release. */
static bool keeps_silent(const struct wrep_flock_claims *all)
{
	if (all->session->stalled_ms < all->lease_ms / 10)
		return false;
	EACH_CLAIM(c, all)
		if (!c->is_local && c->state == WREP_FLOCK_HELD)
			return true;
	return false;
}

/* May the message extend the lease? A report always does: a new leader has no other measure of its predecessor's lease. */
static bool extends_lease(const struct wrep_flock_claims *all, enum type type)
{
	return (type != MSG_ASK && type != MSG_RELEASE && type != MSG_KEPT) || !keeps_silent(all);
}

/* Sends the leader a message about the lock or request `c`, which may be NULL. */
static void send_to_leader(struct wrep_flock_claims *all, enum type type,
			   const struct wrep_flock_claim *c, uint64_t value)
{
	static const struct wrep_flock_claim none;
	const struct wrep_flock_claim *of = c ? c : &none;
	const bool has_lost = type == MSG_BEGIN
				      ? all->lost_ms && all->now_ms < all->lost_ms + LOSS_MS
				      : of->state == WREP_FLOCK_LOST || of->has_failed_commit;
	const uint64_t time_ms = extends_lease(all, type) ? all->now_ms : 0;
	struct wrep_message message = pack(&(struct message){.type = type,
							     .is_exclusive = of->is_exclusive,
							     .is_try = of->is_try,
							     .is_adopted = of->adopted_until_ms > 0,
							     .is_raise = of->is_raise,
							     .has_lost = has_lost,
							     .file = of->file,
							     .ticket = of->ticket,
							     .value = value,
							     .time_ms = time_ms,
							     .term = of->held.term,
							     .process = of->process});

	assert(!is_from_leader(type));
	assert(!of->is_local);
	wrep_session_send(all->session, &message);
	if (type == MSG_BEGIN || type == MSG_CLAIM)
		all->claimed_seq = all->session->sent;
}

static void repeat_request(struct wrep_flock_claims *all, struct wrep_flock_claim *c)
{
	c->state = WREP_FLOCK_ASKING;
	if (c->is_reclaim) {
		c->asked_ms = all->now_ms;
		send_to_leader(all, MSG_RECLAIM, c, c->held.serial);
	} else {
		send_to_leader(all, MSG_ASK, c, 0);
	}
}

static struct wrep_flock_key local_key(const struct wrep_flock_claim *c)
{
	return (struct wrep_flock_key){.file = c->file, .ticket = c->ticket};
}

/* ---- the lease ----------------------------------------------------------------------------------- */

bool wrep_flock_claim_is_lost(const struct wrep_flock_claims *all, const struct wrep_flock_claim *c,
			      uint64_t now_ms)
{
	return c->state == WREP_FLOCK_LOST || c->is_reclaim ||
	       (c->state == WREP_FLOCK_HELD && !c->is_local && now_ms >= all->until_ms &&
		now_ms >= c->adopted_until_ms);
}

/* Ends a cluster-wide lock or request against its owner's will, and tells the leader and the owner. With -EIO it becomes
 * LOST. */
static void fail(struct wrep_flock_claims *all, struct wrep_flock_claim *c, int error)
{
	assert(is_listed(c));
	if (c->is_reclaim)
		error = -EIO;
	leave(all, c, error == -EIO ? WREP_FLOCK_LOST : WREP_FLOCK_NONE);
	if (c->state == WREP_FLOCK_LOST)
		all->lost_ms = all->now_ms;
	send_to_leader(all, MSG_RELEASE, c, 0);
	all->changed(all->ctx, c, error);
}

/* Makes the locks LOST whose lease has ended. Call it before any renewal: a lease that has had a gap must not revive a lock. */
static void expire(struct wrep_flock_claims *all)
{
	if (all->now_ms < all->until_ms)
		return;
	EACH_CLAIM(c, all)
		if (!c->is_reclaim && wrep_flock_claim_is_lost(all, c, all->now_ms))
			fail(all, c, -EIO);
}

/* Makes a granted lock HELD, if it is local or over half a lease is left. A shorter rest would not last until its renewal. */
static void hold_if_leased(struct wrep_flock_claims *all, struct wrep_flock_claim *c)
{
	if (c->state != WREP_FLOCK_UNLEASED ||
	    (!c->is_local && all->until_ms <= all->now_ms + all->length_ms / 2))
		return;
	c->state = WREP_FLOCK_HELD;
	c->is_reclaim = false;
	all->changed(all->ctx, c, 0);
}

/* ---- verdicts ------------------------------------------------------------------------------------ */

static void take_verdict(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			 enum wrep_flock_verdict verdict, uint64_t serial)
{
	if (verdict == WREP_FLOCK_PROBED) {
		if (!c->probe)
			c->probed_ms = all->now_ms;
		c->probe = serial;
		all->has_probes = true;
	} else if (c->state == WREP_FLOCK_HELD) {
		if (verdict == WREP_FLOCK_DROPPED)
			fail(all, c, -EIO);
	} else if (verdict == WREP_FLOCK_GRANTED) {
		c->state = WREP_FLOCK_UNLEASED;
		if (!c->is_local)
			c->held = (struct wrep_history_point){all->session->term, serial};
		hold_if_leased(all, c);
	} else if (verdict == WREP_FLOCK_DENIED && c->is_reclaim) {
		fail(all, c, -EIO);
	} else if (verdict == WREP_FLOCK_DENIED) {
		leave(all, c, WREP_FLOCK_NONE);
		all->changed(all->ctx, c, -EAGAIN);
	} else {
		repeat_request(all, c);
	}
}

static void tell_local(void *ctx, const struct wrep_flock_row *row, enum wrep_flock_verdict verdict)
{
	take_verdict(ctx, find(ctx, row->key.ticket), verdict, row->serial);
}

/* The next lock for which the answer to a probe, whether it is still held, is due now; or NULL. A grant that is not HELD yet
 * may still come to nothing, so it denies no other request. */
static struct wrep_flock_claim *next_probed(struct wrep_flock_claims *all)
{
	all->has_probes = false;
	EACH_CLAIM(c, all) {
		all->has_probes |= c->probe > 0;
		if (c->probe && c->state == WREP_FLOCK_HELD &&
		    (all->now_ms >= c->leaving_until_ms ||
		     all->now_ms >= c->probed_ms + WREP_FLOCK_LEAVING_MS))
			return c;
	}
	return NULL;
}

static void answer_probes(struct wrep_flock_claims *all)
{
	struct wrep_flock_claim *c;

	while (all->has_probes && (c = next_probed(all))) {
		const uint64_t serial = c->probe;

		c->probe = 0;
		if (c->is_local)
			table_kept(&all->local, local_key(c), serial);
		else
			send_to_leader(all, MSG_KEPT, c, serial);
	}
}

/* ---- the owner's calls ---------------------------------------------------------------------------- */

static void begin_asking(struct wrep_flock_claims *all, struct wrep_flock_claim *c)
{
	c->state = WREP_FLOCK_ASKING;
	c->ticket = ++all->ticket;
	c->asked_ms = all->now_ms;
	HASH_ADD(hh, all->by_ticket, ticket, sizeof c->ticket, c);
	if (!c->hh.tbl)
		abort();
}

void wrep_flock_claims_ask(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			   uint64_t now_ms)
{
	const uint64_t replaces = c->state == WREP_FLOCK_HELD ? c->ticket : 0;

	all->now_ms = now_ms;
	leave(all, c, WREP_FLOCK_NONE);
	begin_asking(all, c);
	if (!c->is_local) {
		send_to_leader(all, MSG_ASK, c, replaces);
		return;
	}
	all->local.tell = tell_local;
	all->local.ctx = all;
	table_ask(&all->local,
		  &(struct wrep_flock_row){.key = local_key(c),
					   .standing =
						   c->is_try ? WREP_FLOCK_TRIES : WREP_FLOCK_WAITS,
					   .is_exclusive = c->is_exclusive},
		  replaces);
	answer_probes(all);
}

void wrep_flock_claims_inherit(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t until_ms)
{
	all->until_ms = until_ms;
	c->state = WREP_FLOCK_HELD;
	HASH_ADD(hh, all->by_ticket, ticket, sizeof c->ticket, c);
	if (!c->hh.tbl)
		abort();
}

void wrep_flock_claims_reclaim(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t now_ms)
{
	assert(c->state == WREP_FLOCK_LOST && c->held.serial);
	if (all->session->stalled_ms >= all->lease_ms / 10)
		return;
	all->now_ms = now_ms;
	c->is_reclaim = true;
	c->is_try = c->is_raise = false;
	begin_asking(all, c);
	repeat_request(all, c);
}

void wrep_flock_claims_forfeit(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t now_ms)
{
	const bool was_listed = is_listed(c);

	all->now_ms = now_ms;
	leave(all, c, WREP_FLOCK_LOST);
	c->held.serial = 0;
	if (was_listed)
		send_to_leader(all, MSG_RELEASE, c, 0);
}

void wrep_flock_claims_lower(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			     uint64_t now_ms)
{
	assert(c->state == WREP_FLOCK_HELD && (c->file & WREP_FLOCK_RANGES));
	all->now_ms = now_ms;
	c->is_exclusive = false;
	c->probe = c->committing_ms = 0; /* the leader probes again */
	send_to_leader(all, MSG_CLAIM, c, 0);
}

void wrep_flock_claims_release(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t now_ms)
{
	const bool was_listed = is_listed(c);

	all->now_ms = now_ms;
	leave(all, c, WREP_FLOCK_NONE);
	if (was_listed && c->is_local)
		table_release(&all->local, local_key(c));
	else if (was_listed)
		send_to_leader(all, MSG_RELEASE, c, 0);
	if (c->has_failed_commit) /* a later leader has to hear of it too */
		all->lost_ms = now_ms;
	c->has_failed_commit = false;
	answer_probes(all);
}

static void report_one(struct wrep_flock_claims *all, struct wrep_flock_claim *c)
{
	assert(is_listed(c));
	c->probe = 0;
	if (c->state == WREP_FLOCK_HELD)
		send_to_leader(all, MSG_CLAIM, c, 0);
	else
		repeat_request(all, c);
}

static void adopt_those(struct wrep_flock_claims *all, uint64_t number, uint64_t id,
			enum wrep_flock_state state)
{
	const unsigned lease_ms = lease_ms_by(all->session->shorter_ms, all->lease_ms);

	EACH_CLAIM(c, all) {
		if (!c->is_local || c->file != number || c->state != state)
			continue;
		table_release(&all->local, local_key(c));
		c->is_local = false;
		c->file = id;
		c->adopted_until_ms = state == WREP_FLOCK_HELD ? all->now_ms + lease_ms : 0;
		report_one(all, c);
	}
}

void wrep_flock_claims_adopt(struct wrep_flock_claims *all, uint64_t number, uint64_t id,
			     uint64_t now_ms)
{
	all->now_ms = now_ms;
	/* The holders come first, and the frozen table does not pass their locks on. */
	all->local.is_frozen = true;
	adopt_those(all, number, id, WREP_FLOCK_HELD);
	adopt_those(all, number, id, WREP_FLOCK_ASKING);
	all->local.is_frozen = false;
}

/* ---- the session --------------------------------------------------------------------------------- */

/* May a successor of this node have given the lock away, unknown to the present leader? */
static bool has_missed_successor(const struct wrep_flock_claims *all,
				 const struct wrep_flock_claim *c)
{
	if (!all->is_sole_writer || c->is_local || c->state != WREP_FLOCK_HELD ||
	    all->session->term <= c->held.term + 1)
		return false;
	for (uint64_t term = c->held.term ? c->held.term - 1 : 0; term + 1 < all->session->term;
	     term++)
		if (wrep_history_term(all->history, term))
			return true;
	return false;
}

void wrep_flock_claims_report(struct wrep_flock_claims *all, uint64_t now_ms)
{
	all->now_ms = all->reported_ms = now_ms;
	expire(all);
	EACH_CLAIM(c, all)
		if (has_missed_successor(all, c))
			fail(all, c, -EIO);
	send_to_leader(all, MSG_BEGIN, NULL, 0);
	EACH_CLAIM(c, all)
		if (!c->is_local && c->state == WREP_FLOCK_HELD)
			report_one(all, c);
	EACH_CLAIM(c, all)
		if (!c->is_local && c->state != WREP_FLOCK_HELD)
			report_one(all, c);
	send_to_leader(all, MSG_END,
		       &(struct wrep_flock_claim){.file = all->shared_only.buckets,
						  .ticket = all->shared_only.members_index},
		       0);
	all->shared_only.buckets = 0; /* until the next CALL */
}

/* Extends this node's lease by the message LEASE. Once the leader has seen the report of every lock, that also confirms each
 * HELD one: a DROPPED would have come before it. */
static void renew(struct wrep_flock_claims *all, const struct message *m)
{
	const bool confirms = all->session->acked >= all->claimed_seq;

	if (m->time_ms > all->until_ms)
		all->until_ms = m->time_ms;
	all->length_ms = m->value;
	EACH_CLAIM(c, all) {
		if (confirms && c->state == WREP_FLOCK_HELD && !c->is_local)
			c->held = (struct wrep_history_point){all->session->term, m->ticket};
		if (c->adopted_until_ms <= all->until_ms)
			c->adopted_until_ms = 0;
		hold_if_leased(all, c);
	}
}

static void echo(struct wrep_flock_claims *all, const struct message *m)
{
	all->shared_only = (struct wrep_flock_shared_only){m->file, m->ticket};
	send_to_leader(all, MSG_ECHO, &(struct wrep_flock_claim){.ticket = m->value}, m->time_ms);
}

/* Answers an INQUIRY about a term that this node led. It comes in a later term, so the history of that term is complete. */
static void vouch(struct wrep_flock_claims *all, const struct message *m)
{
	const struct wrep_history_point since = {m->term, m->value};
	const struct wrep_led_term *led = wrep_history_term(all->history, m->term);
	struct message answer = {.type = MSG_VOUCH,
				 .file = m->file,
				 .ticket = m->ticket,
				 .term = m->term};
	struct wrep_message packed;

	if (!led)
		return;
	answer.has_lost = !wrep_history_is_clear(all->history, since, m->file, m->is_exclusive);
	answer.value = led->previous;
	packed = pack(&answer);
	wrep_session_send(all->session, &packed);
}

void wrep_flock_claims_receive(struct wrep_flock_claims *all, const struct wrep_message *message,
			       uint64_t now_ms)
{
	struct message m;
	struct wrep_flock_claim *c;

	if (!unpack(message, &m) || !is_from_leader(m.type))
		return;
	all->now_ms = now_ms;
	expire(all);
	if (m.type == MSG_CALL && keeps_silent(all))
		return;
	c = find(all, m.ticket);
	if (c && m.type == MSG_GRANTED) {
		c->doubt = m.time_ms;
		c->read_index = m.read_index;
	}
	if (m.type == MSG_CALL)
		echo(all, &m);
	else if (m.type == MSG_LEASE)
		renew(all, &m);
	else if (m.type == MSG_INQUIRY)
		vouch(all, &m);
	else if (c && !c->is_local)
		take_verdict(all, c, m.type - MSG_GRANTED, m.value);
	else if (m.type == MSG_GRANTED) /* perhaps the repetition of a denied request */
		send_to_leader(all, MSG_RELEASE,
			       &(struct wrep_flock_claim){.file = m.file, .ticket = m.ticket}, 0);
	answer_probes(all);
}

/* The next held lock on which this node has made no progress for most of a lease; or NULL. */
static struct wrep_flock_claim *next_stuck(struct wrep_flock_claims *all)
{
	const uint64_t patience_ms = (uint64_t)all->lease_ms * 3 / 4;

	EACH_CLAIM(c, all) {
		if (c->is_local || c->state != WREP_FLOCK_HELD)
			continue;
		if (all->session->stalled_ms >= patience_ms ||
		    (c->catching_up_ms && all->now_ms >= c->catching_up_ms + patience_ms) ||
		    (c->committing_ms && all->now_ms >= c->committing_ms + patience_ms &&
		     all->session->lag_ms >= patience_ms / 2))
			return c;
	}
	return NULL;
}

/* Ends a stuck lock and the node's other requests for its file. Each would keep the other nodes waiting for as long. */
static void give_up(struct wrep_flock_claims *all, struct wrep_flock_claim *stuck)
{
	const uint64_t file = stuck->file;

	if (!stuck->catching_up_ms)
		fail(all, stuck, -EIO);
	EACH_CLAIM(c, all)
		if (!c->is_local && c->file == file &&
		    (c->state != WREP_FLOCK_HELD || c->catching_up_ms))
			fail(all, c, -ENOLCK);
}

/* Has a non-blocking request, or one for a lost lock, waited too long for the leader? The latter has no limit while none is
 * heard. */
static bool is_overdue(const struct wrep_flock_claims *all, const struct wrep_flock_claim *c)
{
	const uint64_t due_ms = c->asked_ms + all->lease_ms + TRY_PATIENCE_MS;

	return c->is_reclaim ? all->session->heard_ms >= due_ms
			     : c->is_try && all->now_ms >= due_ms;
}

void wrep_flock_claims_tick(struct wrep_flock_claims *all, uint64_t now_ms)
{
	struct wrep_flock_claim *stuck;

	all->now_ms = now_ms;
	expire(all);
	while ((stuck = next_stuck(all)))
		give_up(all, stuck);
	EACH_CLAIM(c, all)
		if (!c->is_local && c->state != WREP_FLOCK_HELD && is_overdue(all, c))
			fail(all, c, -ENOLCK);
	answer_probes(all);
}
