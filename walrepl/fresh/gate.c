/* See gate.h. confirmations.h has the rules. */
#include "fresh/gate.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include "base/io.h"
#include "base/report.h"
#include "db/links.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "fresh/confirmations.h"
#include "fresh/inside.h"
#include "fresh/stale.h"
#include "rest.h"
#include "sqlite/names.h"

/* A gate holds an answer back until both its op has ended and its wait is released, in either order. */
struct wrep_gate {
	struct wrep_op op;	     /* first; stands in for `application` */
	struct wrep_op *application; /* NULL: it has been told of a failure */
	struct wrep_confirmation_wait wait;
	_Atomic unsigned closed;
	int result; /* set before the wait is released */
	bool is_recall;
	SLIST_ENTRY(wrep_gate) link;
};

static void pass(struct wrep_gate *gate)
{
	if (atomic_fetch_sub(&gate->closed, 1) != 1)
		return;
	if (gate->application)
		gate->application->done(gate->application, gate->result);
	free(gate);
}

static void op_done(struct wrep_op *op, int result)
{
	struct wrep_gate *gate = (struct wrep_gate *)op;

	if (result) {
		gate->application->done(gate->application, result);
		gate->application = NULL;
	}
	pass(gate);
}

static struct wrep_op *gate_for(struct wrep_fresh *f, const struct wrep_notice *notice,
				struct wrep_op *op)
{
	struct wrep_gate *gate = malloc(sizeof *gate);
	bool waits;

	if (!gate)
		abort(); /* as wrep_work_make() */
	*gate = (struct wrep_gate){.op = *op, .application = op, .closed = 2};
	gate->is_recall = wrep_subject_is_recall(notice->subject);
	gate->op.done = op_done;
	pthread_mutex_lock(&f->lock);
	waits = f->confirmations &&
		wrep_confirmations_await(f->confirmations, notice, &gate->wait, wrep_now_ms());
	pthread_mutex_unlock(&f->lock);
	if (waits)
		return &gate->op;
	free(gate);
	return op;
}

static struct wrep_op *gate_for_all(struct wrep *w, uint64_t subject, uint64_t index,
				    struct wrep_op *op)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	struct wrep_notice notice = {.subject = subject, .version = index};
	const unsigned count = rlog_contacts(w->log, members);

	for (unsigned i = 0; i < count; i++)
		if (members[i].id != w->node_id)
			notice.readers[notice.count++] = members[i];
	return notice.count ? gate_for(w->fresh, &notice, op) : op;
}

struct wrep_op *wrep_gate_recall(struct wrep *w, const struct wrep_notice *notice,
				 struct wrep_op *op)
{
	return gate_for(w->fresh, notice, op);
}

/* ---- commits --------------------------------------------------------------------------------------- */

/* Is this node's list of the database's readers complete? Without a lease, the leader may have admitted some without telling it. */
static bool knows_readers(struct wrep *w, uint64_t id)
{
	return !wrep_fresh_has_leases(w->fresh) ||
	       (wrep_stale_has_lease(w) && wrep_delegation_knows_readers(w, id));
}

static bool is_among(uint64_t id, const uint64_t *ids, unsigned count)
{
	while (count && ids[count - 1] != id)
		count--;
	return count;
}

/* Fills `notice` with the database's awake readers on other nodes, or with all members if they are unknown. False: there are none. */
static bool find_readers(struct wrep_db *db, struct wrep_notice *notice) REQUIRES(db->lock)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	uint64_t ids[RLOG_MEMBERS_MAX];
	unsigned id_count, member_count;

	/* A regular file is consistent from close to open: its open catches up (arrival.h). */
	if (wrep_db_is_plain(db))
		return false;
	notice->is_guess = !knows_readers(db->w, db->id);
	id_count = wrep_delegation_awake_readers(db->w, db->id, ids);
	if (!id_count && !notice->is_guess)
		return false;
	member_count = rlog_contacts(db->w->log, members);
	notice->subject = db->id;
	notice->count = 0;
	for (unsigned m = 0; m < member_count; m++)
		if (members[m].id != db->w->node_id &&
		    (notice->is_guess || is_among(members[m].id, ids, id_count)))
			notice->readers[notice->count++] = members[m];
	return notice->count;
}

bool wrep_gate_announce(struct wrep_db *db)
{
	struct wrep_fresh *f = db->w->fresh;
	struct wrep_notice notice;

	if (!find_readers(db, &notice))
		return false;
	notice.version = db->state.version + 1;
	pthread_mutex_lock(&f->lock);
	if (f->confirmations)
		wrep_confirmations_ask(f->confirmations, &notice, wrep_now_ms());
	pthread_mutex_unlock(&f->lock);
	return true;
}

/* May another node read this new database unannounced? An empty local file there may have become it beneath its open handles
 * (local/undecided.h), too recently to be known. A name that matches a database pattern is never a local file's. */
static bool may_have_unknown_readers(const struct wrep_db *db) REQUIRES(db->lock)
{
	enum wrep_kind kind;

	return db->state.version == 1 && !wrep_db_is_plain(db) &&
	       !wrep_names_kind(db->w->config.match, db->name, &kind, NULL);
}

struct wrep_op *wrep_gate_commit(struct wrep_db *db, struct wrep_op *op)
{
	struct wrep_notice notice;

	if (op && may_have_unknown_readers(db))
		op = gate_for_all(db->w, WREP_SUBJECT_FIRST | db->id,
				  atomic_load(&db->w->delivery.current), op);
	if (!op || !find_readers(db, &notice))
		return op;
	notice.version = db->state.version;
	return gate_for(db->w->fresh, &notice, op);
}

/* ---- names ----------------------------------------------------------------------------------------- */

static bool has_kept_name(struct wrep_db *db)
{
	bool is;

	db = wrep_links_follow(db);
	if (!db)
		return false;
	pthread_mutex_lock(&db->lock);
	is = wrep_db_holds_database(db) || db->names.was_database;
	pthread_mutex_unlock(&db->lock);
	return is;
}

static bool links_database(struct wrep *w, const struct wrep_entry *e)
{
	struct wrep_db *file = wrep_db_by_id(w, e->link_to);
	const bool does = has_kept_name(file);

	wrep_db_unref(file);
	return does;
}

/* Does the entry change a database's name or attributes, or a directory's? */
static bool changes_kept_name(struct wrep *w, const struct wrep_entry *e, struct wrep_db *db)
{
	struct wrep_db *replaced;
	bool replaces_database;

	if (e->link_to)
		return links_database(w, e);
	if (!e->db_id) /* it makes a name, whose absence only a watcher remembers */
		return false;
	if (!db || e->exchanges || has_kept_name(db))
		return true;
	if (e->type != WREP_ENTRY_RENAME)
		return false;
	replaced = wrep_db_by_name(w, e->name);
	replaces_database = has_kept_name(replaced);
	wrep_db_unref(replaced);
	return replaces_database;
}

static bool is_open_database(struct wrep_db *db)
{
	bool is;

	if (!db)
		return false;
	pthread_mutex_lock(&db->lock);
	is = wrep_db_holds_database(db) && db->opens;
	pthread_mutex_unlock(&db->lock);
	return is;
}

static bool removes_open_database(struct wrep *w, const struct wrep_entry *e, struct wrep_db *db)
{
	struct wrep_db *replaced;
	bool removes;

	if (e->type != WREP_ENTRY_RENAME)
		return e->type == WREP_ENTRY_UNLINK && is_open_database(db);
	replaced = wrep_db_by_name(w, e->name);
	removes = is_open_database(replaced);
	wrep_db_unref(replaced);
	return removes;
}

struct wrep_op *wrep_gate_regular(struct wrep_db *db, struct wrep_op *op)
{
	if (!op)
		return op;
	return gate_for_all(db->w, WREP_SUBJECT_NAMES | db->id, db->state.index, op);
}

void wrep_gate_names(struct wrep *w, const struct wrep_entry *e, uint64_t index, struct wrep_db *db,
		     struct wrep_op **op)
{
	const uint64_t id = db && e->type == WREP_ENTRY_SETATTR ? db->id : 0;

	if (!op && removes_open_database(w, e, db))
		atomic_store(&w->fresh->open_removed, index);
	/* No lock of the kernel's keeps lookups behind wrep_publish(). So they wait for it as for another node's entry. */
	if (!op || e->content.commit)
		atomic_store(&w->fresh->foreign_names, index);
	if (op && *op && changes_kept_name(w, e, db))
		*op = gate_for_all(w, WREP_SUBJECT_NAMES | id, index, *op);
}

/* ---- the rules' effects ---------------------------------------------------------------------------- */

static void send_note(void *ctx, uint64_t node, const struct wrep_fresh_note *note)
{
	const struct wrep_fresh *f = ctx;

	wrep_fresh_post(f->w, node, note);
}

/* The rules run under f->lock. */
static void release(void *ctx, struct wrep_confirmation_wait *wait) UNCHECKED
{
	struct wrep_gate *gate =
		(struct wrep_gate *)((char *)wait - offsetof(struct wrep_gate, wait));
	struct wrep_fresh *f = ctx;

	if (gate->is_recall && wait->is_abandoned)
		gate->result = -ETIMEDOUT;
	SLIST_INSERT_HEAD(&f->released, gate, link);
}

static void ask_for_waiver(void *ctx, uint64_t node, bool is_late) UNCHECKED
{
	const struct wrep_fresh *f = ctx;
	const struct wrep_fresh_note note = {.kind = WREP_FRESH_SUSPEND,
					     .flags = is_late ? 0 : WREP_SUSPEND_IF_OUT,
					     .subject = node,
					     .version = wrep_now_ms()};

	if (f->leader)
		wrep_fresh_post(f->w, f->leader, &note);
}

static void abandoned(void *ctx)
{
	wrep_stale_declare(((const struct wrep_fresh *)ctx)->w, WREP_STALE_GAVE_UP);
}

static bool may_read(void *ctx, uint64_t subject, uint64_t node)
{
	struct wrep *w = ((const struct wrep_fresh *)ctx)->w;
	uint64_t ids[RLOG_MEMBERS_MAX];

	return !knows_readers(w, subject) ||
	       is_among(node, ids, wrep_delegation_awake_readers(w, subject, ids));
}

static void log_change(void *ctx, uint64_t node, bool is_late)
{
	const struct wrep_fresh *f = ctx;

	wrep_logf(f->w, 'I', "%s node=%08llx",
		  is_late ? "commits no longer wait for a node that does not confirm them; it "
			    "is stale"
			  : "commits wait for a node again",
		  (unsigned long long)node);
}

static void unlock_and_answer(struct wrep_fresh *f) RELEASES(f->lock)
{
	struct wrep_gate *gate = SLIST_FIRST(&f->released);

	SLIST_INIT(&f->released);
	pthread_mutex_unlock(&f->lock);
	while (gate) {
		struct wrep_gate *next = SLIST_NEXT(gate, link);

		pass(gate);
		gate = next;
	}
}

static unsigned waiver_limit_ms(const struct wrep_fresh *f)
{
	return wrep_delegation_session_range(f->w).longest_ms * 3 / 2;
}

int wrep_gates_start(struct wrep_fresh *f) UNCHECKED /* no other thread knows it yet */
{
	const struct wrep_confirmation_effects effects = {.send = send_note,
							  .release = release,
							  .changed = log_change,
							  .ask_for_waiver = ask_for_waiver,
							  .abandoned = abandoned,
							  .may_read = may_read,
							  .ctx = f};
	/* A deadline is noticed up to one tick late. */
	const unsigned patience_ms =
		f->election_ms > 2 * RLOG_TICK_MS ? f->election_ms - RLOG_TICK_MS : RLOG_TICK_MS;

	f->confirmations = wrep_confirmations_new(patience_ms, waiver_limit_ms(f), &effects);
	return f->confirmations ? 0 : -ENOMEM;
}

void wrep_gates_stop(struct wrep_fresh *f)
{
	struct wrep_gate *gate;

	pthread_mutex_lock(&f->lock);
	wrep_confirmations_free(f->confirmations);
	f->confirmations = NULL;
	SLIST_FOREACH(gate, &f->released, link)
		gate->result = -EIO;
	unlock_and_answer(f);
}

/* Forgets the waivers when the leader or the term changes, because a new leader knows of no suspension. */
void wrep_gates_viewed(struct wrep_fresh *f, const struct rlog_view *view)
{
	pthread_mutex_lock(&f->lock);
	if (f->confirmations && (view->leader_id != f->leader || view->term != f->term)) {
		f->leader = view->leader_id;
		f->term = view->term;
		f->viewed_ms = wrep_now_ms();
		wrep_confirmations_forget_waivers(f->confirmations);
	}
	pthread_mutex_unlock(&f->lock);
}

void wrep_gates_heard(struct wrep_fresh *f, uint64_t from, const struct wrep_fresh_note *note)
{
	pthread_mutex_lock(&f->lock);
	if (f->confirmations && note->kind != WREP_FRESH_SUSPENDED)
		wrep_confirmations_heard(f->confirmations, from, note, wrep_now_ms());
	else if (f->confirmations && from == f->leader && note->version >= f->viewed_ms)
		wrep_confirmations_waived(f->confirmations, note->subject,
					  note->version + WREP_SUSPENSION_MS * 15 / 16,
					  wrep_now_ms());
	unlock_and_answer(f);
}

void wrep_gates_tick(struct wrep_fresh *f, const struct rlog_contact *members, unsigned count)
{
	pthread_mutex_lock(&f->lock);
	if (f->confirmations) {
		wrep_confirmations_set_waiver_limit(f->confirmations, waiver_limit_ms(f));
		wrep_confirmations_tick(f->confirmations, members, count, wrep_now_ms());
		if (!wrep_confirmations_are_idle(f->confirmations))
			rlog_stay_awake(f->w->log, RLOG_REST_MAX_MS);
	}
	unlock_and_answer(f);
}
