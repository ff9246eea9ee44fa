/* See watcher.h. */
#include "fresh/watcher.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include "base/io.h"
#include "base/report.h"
#include "base/work.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/links.h"
#include "db/naming.h"
#include "db/table.h"
#include "fresh/gate.h"
#include "fresh/in_doubt.h"
#include "fresh/inside.h"
#include "fresh/moves.h"
#include "fresh/stale.h"
#include "fresh/watches.h"
#include "reads.h"
#include "scope.h"
#include "sqlite/names.h"
#include "strict_reads.h"

/* A rename recalls the most: two names, the directory that moves, the one it replaces, and two announcements. */
#define NAME_SUBJECTS_MAX 6U

/* An entry of this node that changes what watches cover, from before its recalls until its delivery or failure. */
struct change {
	struct wrep_op op; /* first; waits for the recalls */
	struct wrep *w;
	struct rlog_request *req;
	uint64_t number, began_ns;
	TAILQ_ENTRY(change) link, unsent_link;
	enum { LISTING, RECALLING, RECALLED, SUBMITTING, SUBMITTED } state;
	bool has_ended;
	unsigned count;
	uint64_t subjects[]; /* written without the lock while LISTING */
};

struct wrep_watcher {
	struct rlog_sync sync; /* first */
	struct wrep *w;
	pthread_mutex_t
		lock; /* taken after a database's, and before that of the applier's queue or the host's */
	struct wrep_watches *watches GUARDED_BY(lock);
	TAILQ_HEAD(, change) changes GUARDED_BY(lock), unsent GUARDED_BY(lock); /* oldest first */
	uint64_t next_number GUARDED_BY(lock);
	/* As of the last tick: */
	bool is_fresh GUARDED_BY(lock);
	_Atomic uint64_t committed_members; /* a value of rlog_members_index() that is committed */
};

/* ---- the rules ------------------------------------------------------------------------------------- */

static void send_note(void *ctx, uint64_t node, const struct wrep_fresh_note *note,
		      const struct wrep_watch_set *set)
{
	struct wrep *w = ctx;
	struct rlog_note bytes;

	if (set)
		wrep_watch_note_encode(note, set, &bytes);
	else
		wrep_fresh_note_encode(note, &bytes);
	rlog_post(w->log, node, &bytes);
}

/* With strict reads a stale node cannot wait for names to expire: a lookup that waits for the node has locked their directory. */
static bool recall_from_host(void *ctx, unsigned slot, uint64_t name,
			     bool is_urgent) UNCHECKED /* the watcher's lock is held */
{
	const struct wrep *w = ctx;
	const struct wrep_config *config = &w->config;

	is_urgent |= name == WREP_ALL_NAMES && config->strict_reads && !w->fresh->watcher->is_fresh;
	return !config->host.recall || config->host.recall(config->host_ctx, slot, name, is_urgent);
}

static unsigned other_members(struct wrep *w, struct rlog_contact out[RLOG_MEMBERS_MAX])
{
	const unsigned all = rlog_contacts(w->log, out);
	unsigned count = 0;

	for (unsigned i = 0; i < all; i++)
		if (out[i].id != w->node_id)
			out[count++] = out[i];
	return count;
}

/* The last entry of the applied prefix; 0: the node is not ready. A job is queued before its entry counts as delivered. */
static uint64_t last_applied(struct wrep *w)
{
	const uint64_t delivered = atomic_load(&w->delivery.last);
	const uint64_t undone = wrep_queue_undone_entry(w->queue);

	if (!wrep_is_ready(w))
		return 0;
	return undone && undone <= delivered ? undone - 1 : delivered;
}

static void synced(struct rlog_sync *sync, int result);

/* The number of this node's oldest change that has not ended, or else of its next one. 0 while a change is in doubt, such as
 * one of an earlier process. */
static uint64_t oldest_change(struct wrep_watcher *k) REQUIRES(k->lock)
{
	if (wrep_in_doubt_may_exist(k->w))
		return 0;
	return TAILQ_EMPTY(&k->changes) ? k->next_number : TAILQ_FIRST(&k->changes)->number;
}

/* Runs the rules with the node's present view, and asks for a read index if they need one. No lock held. */
static void advance(struct wrep_watcher *k)
{
	struct rlog_contact others[RLOG_MEMBERS_MAX];
	struct wrep_watch_view view = {.others = others, .applied = last_applied(k->w)};
	bool syncs;

	pthread_mutex_lock(&k->lock);
	view.count = other_members(k->w, others);
	view.delivered = atomic_load(&k->w->delivery.last);
	view.next_change = k->next_number;
	view.oldest_change = oldest_change(k);
	view.has_changes_in_doubt =
		!view.oldest_change || k->committed_members != rlog_members_index(k->w->log);
	view.gaps = k->is_fresh ? k->w->fresh->gaps : k->w->fresh->closed_gaps;
	view.now_ms = wrep_now_ms();
	syncs = wrep_watches_advance(k->watches, &view);
	k->w->fresh->closed_gaps = wrep_watches_closed_gaps(k->watches);
	pthread_mutex_unlock(&k->lock);
	if (syncs && rlog_sync(k->w->log, &k->sync))
		synced(&k->sync, 0);
}

static void synced(struct rlog_sync *sync, int result)
{
	struct wrep_watcher *k = (struct wrep_watcher *)sync;

	pthread_mutex_lock(&k->lock);
	wrep_watches_synced(k->watches, !result, atomic_load(&k->w->delivery.last));
	pthread_mutex_unlock(&k->lock);
	if (!result)
		advance(k);
}

/* ---- what an entry changes ------------------------------------------------------------------------- */

struct scope {
	struct wrep *w;
	void (*add)(void *arg, uint64_t subject);
	void *arg;
	bool has_journals; /* a commit with a rollback journal counts, as it makes and removes a name */
};

static void add(const struct scope *s, uint64_t dir_id, uint64_t name)
{
	s->add(s->arg, wrep_recall_subject(wrep_watch_slot(dir_id), name));
}

static const char *last_name(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

/* Finds the ID of the directory that `path` is in. False: this node does not show it. */
static bool find_parent(struct wrep *w, const char *path, uint64_t *id)
{
	const size_t len = (size_t)(last_name(path) - path);
	char above[WREP_PATH_MAX + 1];
	struct wrep_dir *dir = NULL;

	memcpy(above, path, len);
	above[len ? len - 1 : 0] = '\0';
	if (len && wrep_dir_lookup(w, above, &dir))
		return false;
	*id = wrep_dir_id(dir);
	wrep_dir_unref(dir);
	return true;
}

/* Adds the recall of a file's attributes, and with `by_name` of its name too. */
static void add_file(const struct scope *s, struct wrep_db *db, bool by_name)
{
	const char *path;
	uint64_t dir_id;
	bool is_found;

	do { /* a directory above it may be moving */
		path = db->name;
		is_found = find_parent(s->w, path, &dir_id);
	} while (path != db->name);
	if (is_found)
		add(s, dir_id, by_name ? wrep_watch_name(dir_id, last_name(path)) : WREP_NO_NAME);
}

static void add_source(const struct scope *s, const struct wrep_entry *e, struct wrep_db *db)
{
	const struct wrep_precondition *p = &e->precondition;

	if (p->is_set)
		add(s, p->source_dir, wrep_watch_name(p->source_dir, p->source_name));
	else if (db)
		add_file(s, db, true);
	if (!db)
		add(s, e->db_id, WREP_NO_NAME);
}

static void add_target(const struct scope *s, const struct wrep_entry *e)
{
	uint64_t dir_id = e->precondition.target_dir;

	if (e->precondition.is_set || find_parent(s->w, e->name, &dir_id))
		add(s, dir_id, wrep_watch_name(dir_id, last_name(e->name)));
	if (e->precondition.is_set && e->precondition.replaced_dir)
		add(s, e->precondition.replaced_dir, WREP_NO_NAME);
}

/* Adds the first name of a file that gets a hard link, because no watch covers a file with several names. */
static void add_linked_file(const struct scope *s, const struct wrep_entry *e)
{
	struct wrep_db *file = e->link_to ? wrep_db_by_id(s->w, e->link_to) : NULL;

	if (file)
		add_file(s, file, true);
	wrep_db_unref(file);
}

static bool holds_database(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return wrep_db_holds_database(db);
}

/* Adds the file of a commit. SQLite's commits to a database need no recall: they have confirmations of their own. */
static void add_commit(const struct scope *s, const struct wrep_entry *e)
{
	struct wrep_db *db =
		e->commit_mode == WREP_COMMIT_WAL ? NULL : wrep_db_by_id(s->w, e->db_id);

	if (db &&
	    (e->commit_mode != WREP_COMMIT_ROLLBACK || s->has_journals || !holds_database(db)))
		add_file(s, db, false);
	wrep_db_unref(db);
}

/* Announces that directory or database `id` (0: none) loses its name in `dir_id`. Lookups of other files catch up anyway. */
static void add_move(const struct scope *s, uint64_t dir_id, uint64_t id)
{
	struct wrep_db *db = id ? wrep_db_by_id(s->w, id) : NULL;

	if (db ? holds_database(db) && !wrep_db_has_links(db) : id != 0)
		s->add(s->arg, wrep_move_subject(wrep_watch_slot(dir_id), id));
	wrep_db_unref(db);
}

/* What a rename exchanges, or the file that it replaces; or 0. */
static uint64_t displaced_id(struct wrep *w, const struct wrep_entry *e)
{
	struct wrep_db *db = e->exchanges ? NULL : wrep_db_by_name(w, e->name);
	const uint64_t id = db ? db->id : e->condition.id;

	wrep_db_unref(db);
	return id;
}

/* Adds all subjects that the entry changes. A change of attributes recalls the name too: the kernel checks some calls
 * against the owner of the last lookup, and reads extended attributes without asking for any other. */
static void add_all(const struct scope *s, const struct rlog_buf *buf, const struct wrep_entry *e)
{
	struct wrep_entry member;
	struct wrep_db *db;
	size_t at = 0;

	switch (e->type) {
	case WREP_ENTRY_PAGES:
	case WREP_ENTRY_DISCARD:
		return;
	case WREP_ENTRY_COMMIT:
		add_commit(s, e);
		return;
	case WREP_ENTRY_GROUP:
		while (wrep_entry_member(buf, &at, &member))
			add_commit(s, &member);
		return;
	case WREP_ENTRY_CREATE:
	case WREP_ENTRY_MKDIR:
		add_target(s, e);
		add_linked_file(s, e);
		return;
	default:
		break;
	}
	db = wrep_db_by_id(s->w, e->db_id);
	if (e->type != WREP_ENTRY_SETATTR && e->type != WREP_ENTRY_XATTR)
		add_source(s, e, db);
	else if (db)
		add_file(s, db, true);
	else
		add(s, e->db_id, WREP_NO_NAME);
	if (e->type == WREP_ENTRY_RENAME || e->type == WREP_ENTRY_UNLINK)
		add_move(s, e->precondition.source_dir, e->db_id);
	if (e->type == WREP_ENTRY_RENAME) {
		add_target(s, e);
		add_move(s, e->precondition.target_dir, displaced_id(s->w, e));
	}
	wrep_db_unref(db);
}

static bool may_concern_watches(const struct wrep_entry *e)
{
	return e->type != WREP_ENTRY_PAGES && e->type != WREP_ENTRY_DISCARD &&
	       !wrep_entry_is_setting(e) &&
	       (e->type != WREP_ENTRY_COMMIT || e->commit_mode != WREP_COMMIT_WAL);
}

/* ---- this node's changes --------------------------------------------------------------------------- */

static bool share_slot(const struct change *a, const struct change *b)
{
	for (unsigned i = 0; i < a->count; i++)
		for (unsigned j = 0; j < b->count; j++)
			if (wrep_recall_slot(a->subjects[i]) == wrep_recall_slot(b->subjects[j]))
				return true;
	return false;
}

static struct change *next_to_submit(struct wrep_watcher *k) REQUIRES(k->lock)
{
	struct change *c, *earlier;

	TAILQ_FOREACH(c, &k->unsent, unsent_link) {
		if (c->state != RECALLED)
			continue;
		for (earlier = TAILQ_FIRST(&k->unsent); earlier != c && !share_slot(earlier, c);)
			earlier = TAILQ_NEXT(earlier, unsent_link);
		if (earlier == c)
			break;
	}
	return c;
}

static void refuse(const struct change *c)
{
	struct rlog_request *req = c->req;

	rlog_buf_unref(req->buf);
	req->buf = NULL;
	req->error = 0;
	req->submitted_ns = c->began_ns;
	req->done(req, RLOG_REFUSED);
}

/* Submits or refuses `c`, which may end before that returns. */
static void send_off(struct wrep_watcher *k, struct change *c, bool refuses) REQUIRES(k->lock)
{
	c->state = SUBMITTING;
	pthread_mutex_unlock(&k->lock);
	if (refuses)
		refuse(c);
	else
		rlog_submit(k->w->log, c->req);
	pthread_mutex_lock(&k->lock);
	TAILQ_REMOVE(&k->unsent, c, unsent_link);
	c->state = SUBMITTED;
	if (c->has_ended)
		free(c);
}

static void recall(struct change *c);

/* Submits the change after its recalls. -ETIMEDOUT (a silent watcher has no waiver) repeats them until the commit timeout. */
static void recalled(struct wrep_op *op, int result)
{
	struct change *c = (struct change *)op;
	struct wrep_watcher *k = c->w->fresh->watcher;
	const unsigned timeout_ms = c->w->config.log.commit_timeout_ms;

	if (result == -ETIMEDOUT && (rlog_clock_ns() - c->began_ns) / 1000000 <
					    (timeout_ms ? timeout_ms : RLOG_COMMIT_TIMEOUT_MS)) {
		recall(c);
		return;
	}
	pthread_mutex_lock(&k->lock);
	c->state = RECALLED;
	if (result == -ETIMEDOUT)
		send_off(k, c, true);
	while ((c = next_to_submit(k)))
		send_off(k, c, false);
	pthread_mutex_unlock(&k->lock);
}

/* Announces a database's move on this node too, whose kernel also keeps its name. The host guards those of directories. */
static void announce_here(const struct change *c, uint64_t id)
{
	struct wrep_db *db = wrep_db_by_id(c->w, id);

	if (db)
		wrep_moves_announced(c->w, id, c->w->node_id, c->number);
	wrep_db_unref(db);
}

static void recall(struct change *c)
{
	struct wrep_watcher *k = c->w->fresh->watcher;
	struct rlog_contact others[RLOG_MEMBERS_MAX];
	const unsigned count = other_members(c->w, others);
	/* A leader waives a member whose process has ended. If no leader is to be expected, this node judges alike. */
	const bool skips_gone = !wrep_stale_expects_leader(c->w);
	struct wrep_op *op = &c->op;

	for (unsigned i = 0; i < c->count && count; i++) {
		struct wrep_notice notice = {.subject = c->subjects[i], .version = c->number};
		const bool is_move = wrep_recall_is_move(notice.subject);

		if (is_move)
			announce_here(c, wrep_recall_name(notice.subject));
		pthread_mutex_lock(&k->lock);
		for (unsigned m = 0; m < count; m++)
			if (!(skips_gone && others[m].is_gone) &&
			    (is_move || wrep_watches_concern(k->watches, others[m].id,
							     wrep_recall_slot(notice.subject))))
				notice.readers[notice.count++] = others[m];
		pthread_mutex_unlock(&k->lock);
		if (notice.count)
			op = wrep_gate_recall(c->w, &notice, op);
	}
	op->done(op, 0);
}

static void add_subject(void *arg, uint64_t subject)
{
	struct change *c = arg;

	c->subjects[c->count++] = subject;
}

void wrep_watcher_submit(struct wrep *w, struct rlog_request *req)
{
	struct wrep_watcher *k = w->fresh->watcher;
	struct wrep_entry e;
	struct change *c;

	if (wrep_entry_decode(req->buf, &e) || !may_concern_watches(&e)) {
		rlog_submit(w->log, req);
		return;
	}
	c = malloc(sizeof *c + (NAME_SUBJECTS_MAX + e.member_count) * sizeof c->subjects[0]);
	if (!c)
		abort(); /* as wrep_work_make() */
	*c = (struct change){.op.done = recalled, .w = w, .req = req, .began_ns = rlog_clock_ns()};
	/* It begins before it looks for its directories: see watches.h. */
	pthread_mutex_lock(&k->lock);
	c->number = k->next_number++;
	TAILQ_INSERT_TAIL(&k->changes, c, link);
	pthread_mutex_unlock(&k->lock);
	add_all(&(struct scope){w, add_subject, c, false}, req->buf, &e);
	pthread_mutex_lock(&k->lock);
	c->state = RECALLING;
	TAILQ_INSERT_TAIL(&k->unsent, c, unsent_link);
	pthread_mutex_unlock(&k->lock);
	recall(c);
}

/* Ends the change of `req`. An unknown outcome leaves it in doubt: it could come without a recall, so all watches end. */
static void end_change(struct wrep_watcher *k, const struct rlog_request *req, bool is_unknown)
{
	LOCK_SCOPE(k->lock);
	struct change *c;

	TAILQ_FOREACH(c, &k->changes, link)
		if (c->req == req)
			break;
	if (!c)
		return;
	if (is_unknown && c->count) {
		wrep_in_doubt_add(k->w, req->term);
		k->w->fresh->gaps++;
		wrep_watches_end_all(k->watches);
	}
	TAILQ_REMOVE(&k->changes, c, link);
	c->has_ended = true;
	if (c->state == SUBMITTED)
		free(c);
}

void wrep_watcher_failed(struct wrep *w, const struct rlog_request *req, enum rlog_outcome outcome)
{
	end_change(w->fresh->watcher, req, outcome == RLOG_UNKNOWN);
}

/* ---- delivery -------------------------------------------------------------------------------------- */

static void note_foreign(void *arg, uint64_t subject)
{
	struct wrep_watcher *k = arg;

	if (wrep_recall_is_move(subject) && wrep_catches_up(k->w))
		wrep_moves_delivered(k->w, wrep_recall_name(subject),
				     atomic_load(&k->w->delivery.current));
	LOCK_SCOPE(k->lock);
	wrep_watches_changed(k->watches, subject, wrep_now_ms());
}

static void note_own(void *arg, uint64_t subject)
{
	struct wrep_watcher *k = arg;
	LOCK_SCOPE(k->lock);

	wrep_watches_changed_here(k->watches, wrep_recall_slot(subject), wrep_now_ms());
}

/* Ends the watch that this node's own move outdates: on a file's new directory, because its writer
 * may still recall the previous one; or on a moved directory, which lists another parent. */
static void note_own_move(struct wrep_watcher *k, uint64_t id, uint64_t new_parent)
{
	struct wrep_db *db = wrep_db_by_id(k->w, id);
	const unsigned slot = wrep_watch_slot(db ? new_parent : id);

	wrep_db_unref(db);
	pthread_mutex_lock(&k->lock);
	wrep_watches_end(k->watches, slot);
	recall_from_host(k->w, slot, WREP_NO_NAME, false);
	pthread_mutex_unlock(&k->lock);
}

static void end_watch(void *arg, uint64_t subject)
{
	struct wrep_watcher *k = arg;
	LOCK_SCOPE(k->lock);

	wrep_watches_end(k->watches, wrep_recall_slot(subject));
	recall_from_host(k->w, wrep_recall_slot(subject), WREP_NO_NAME, false);
}

void wrep_watcher_delivering(struct wrep *w, const struct rlog_buf *buf, const struct wrep_entry *e,
			     const struct rlog_request *req)
{
	struct wrep_watcher *k = w->fresh->watcher;

	if (!may_concern_watches(e))
		return;
	if (!req) {
		add_all(&(struct scope){w, note_foreign, k, false}, buf, e);
		return;
	}
	end_change(k, req, false);
	add_linked_file(&(struct scope){w, end_watch, k, false}, e);
	add_all(&(struct scope){w, note_own, k, true}, buf, e);
	if (e->type != WREP_ENTRY_RENAME ||
	    e->precondition.source_dir == e->precondition.target_dir)
		return;
	note_own_move(k, e->db_id, e->precondition.target_dir);
	if (e->exchanges)
		note_own_move(k, e->condition.id, e->precondition.source_dir);
}

/* ---- raftlog's thread ------------------------------------------------------------------------------ */

static bool give_up(struct wrep *w)
{
	struct wrep_watcher *k = w->fresh->watcher;
	LOCK_SCOPE(k->lock);

	k->is_fresh = false;
	return wrep_watches_end_all(k->watches);
}

/* Notes when the list of members is committed. Until a member's removal is, its last changes may be uncommitted too. */
static void note_members(struct wrep_watcher *k)
{
	const uint64_t index = rlog_members_index(k->w->log);
	struct rlog_status status;

	if (k->committed_members == index)
		return;
	rlog_status(k->w->log, &status);
	if (status.commit_index >= index)
		k->committed_members = index;
}

bool wrep_watches_end_if_stale(struct wrep *w)
{
	struct wrep_reads_status reads;

	wrep_stale_describe(w, &reads);
	/* On a full disk, this node's own change can fail and take effect later, unknown to the kernel. */
	if (!reads.staleness && !wrep_has_no_space(w))
		return false;
	give_up(w);
	return true;
}

void wrep_watcher_tick(struct wrep *w)
{
	struct wrep_watcher *k = w->fresh->watcher;
	bool is_stale;

	note_members(k);
	wrep_moves_tick(w, last_applied(w));
	is_stale = wrep_watches_end_if_stale(w);
	pthread_mutex_lock(&k->lock);
	k->is_fresh = !is_stale;
	pthread_mutex_unlock(&k->lock);
	advance(k);
}

void wrep_watcher_greet(struct wrep *w, uint64_t node)
{
	struct wrep_watcher *k = w->fresh->watcher;
	LOCK_SCOPE(k->lock);

	wrep_watches_greet(k->watches, node);
}

/* Says how far the changes up to `number` have ended without a gap. */
static void answer_about_move(struct wrep_watcher *k, uint64_t node, uint64_t number)
{
	struct wrep_fresh_note ended = {.kind = WREP_FRESH_MOVE_ENDED,
					.subject = number,
					.version = atomic_load(&k->w->delivery.last)};
	LOCK_SCOPE(k->lock);

	if (wrep_in_doubt_may_exist(k->w))
		return;
	if (!TAILQ_EMPTY(&k->changes) && TAILQ_FIRST(&k->changes)->number <= number)
		ended.subject = TAILQ_FIRST(&k->changes)->number - 1;
	wrep_fresh_post(k->w, node, &ended);
}

void wrep_watcher_told(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note,
		       const struct rlog_note *bytes)
{
	struct wrep_watcher *k = w->fresh->watcher;
	struct wrep_watch_set set;

	if (note->kind == WREP_FRESH_ASK_MOVE) {
		answer_about_move(k, from, note->subject);
		return;
	}
	if (note->kind == WREP_FRESH_MOVE_ENDED) {
		wrep_moves_ended(w, from, note->subject, note->version);
		return;
	}
	if (note->kind == WREP_FRESH_CONFIRM && wrep_recall_is_move(note->subject))
		wrep_moves_announced(w, wrep_recall_name(note->subject), from, note->version);
	if (note->kind == WREP_FRESH_WATCH && !wrep_watch_note_decode(bytes, &set))
		return;
	pthread_mutex_lock(&k->lock);
	if (note->kind == WREP_FRESH_CONFIRM)
		wrep_watches_recalled(k->watches, from, note, wrep_now_ms());
	else
		wrep_watches_heard(k->watches, from, note, &set);
	pthread_mutex_unlock(&k->lock);
	if (note->kind != WREP_FRESH_HELLO && note->kind != WREP_FRESH_EVENTUAL)
		advance(k);
}

/* ---- the host -------------------------------------------------------------------------------------- */

uint64_t wrep_dir_id(const struct wrep_dir *d)
{
	return d ? d->id : 0;
}

enum wrep_watch wrep_watch_look(struct wrep *w, uint64_t dir_id, unsigned quiet_ms)
{
	struct wrep_watcher *k = w->fresh->watcher;
	const unsigned slot = wrep_watch_slot(dir_id);
	enum wrep_watch watch;
	bool is_wanted;

	if (!wrep_catches_up(w) || !wrep_stale_has_lease(w))
		return WREP_UNWATCHED;
	pthread_mutex_lock(&k->lock);
	watch = wrep_watches_hold(k->watches, slot, wrep_now_ms());
	is_wanted = watch == WREP_UNWATCHED && k->is_fresh &&
		    wrep_watches_look(k->watches, slot, quiet_ms, wrep_now_ms());
	pthread_mutex_unlock(&k->lock);
	if (is_wanted)
		advance(k);
	return watch;
}

void wrep_watches_review(struct wrep *w)
{
	advance(w->fresh->watcher);
}

void wrep_watches_recall(struct wrep *w)
{
	struct wrep_watcher *k = w->fresh->watcher;
	LOCK_SCOPE(k->lock);

	wrep_watches_end_all(k->watches);
}

void wrep_watch_break(struct wrep *w)
{
	wrep_stale_declare(w, WREP_STALE_LOCKED);
}

static bool needs_no_side_file(struct wrep_db *db, enum wrep_kind kind)
{
	LOCK_SCOPE(db->lock);

	if (db->life != WREP_LIVE || !wrep_db_holds_database(db) || !wrep_db_is_current(db))
		return false;
	if (db->state.is_unqueried) /* only a lookup shows the first query */
		return false;
	return kind == WREP_JOURNAL || (kind == WREP_WAL && !db->state.wal_mode);
}

enum wrep_absence wrep_absence_of(struct wrep *w, const char *path)
{
	struct wrep_db *db;
	enum wrep_kind kind;
	bool is_lasting;

	if (!wrep_names_is_side(path))
		return WREP_ABSENT_WHILE_WATCHED;
	kind = wrep_name_resolve(w, path, &db);
	is_lasting = db && wrep_is_ready(w) && needs_no_side_file(db, kind);
	wrep_db_unref(db);
	return is_lasting ? WREP_ABSENT_BESIDE_DATABASE : WREP_ABSENT_NOW;
}

static bool is_watchable(struct wrep_file *f, bool must_rest)
{
	struct wrep_db *db = f->db;

	if (f->kind != WREP_DB || f->passing || wrep_db_has_links(db))
		return false;
	LOCK_SCOPE(db->lock);
	if (db->life != WREP_LIVE || db->files[WREP_DB] != f || wrep_db_holds_database(db))
		return false;
	return !must_rest || (!db->opens && !db->overlay && !db->pending && !db->writing &&
			      !db->growth_hiders && wrep_db_is_current(db));
}

bool wrep_file_is_watchable(struct wrep_file *f)
{
	return is_watchable(wrep_file_now(f), false);
}

bool wrep_file_is_at_rest(struct wrep_file *f)
{
	return is_watchable(wrep_file_now(f), true);
}

/* ---- beginning and end ----------------------------------------------------------------------------- */

int wrep_watcher_new(struct wrep *w) UNCHECKED /* no other thread knows it yet */
{
	const struct wrep_watch_effects effects = {send_note, recall_from_host, w};
	struct wrep_watcher *k = calloc(1, sizeof *k);

	if (!k)
		return -ENOMEM;
	k->sync.done = synced;
	k->w = w;
	k->next_number = rlog_clock_ns(); /* no answer to an earlier process fits */
	pthread_mutex_init(&k->lock, NULL);
	TAILQ_INIT(&k->changes);
	TAILQ_INIT(&k->unsent);
	k->watches = wrep_watches_new(k->next_number, &effects);
	w->fresh->watcher = k;
	w->fresh->give_up_watches = give_up;
	return k->watches ? 0 : -ENOMEM;
}

void wrep_watcher_free(struct wrep *w) UNCHECKED /* no other thread is left */
{
	struct wrep_watcher *k = w->fresh->watcher;

	if (!k)
		return;
	wrep_watches_free(k->watches);
	pthread_mutex_destroy(&k->lock);
	free(k);
}
