/* See moves.h. */
#include "fresh/moves.h"

#include <stdlib.h>
#include "db/db.h"
#include "db/directory.h"
#include "db/links.h"
#include "fresh/inside.h"
#include "fresh/stale.h"
#include "reads.h"
#include "scope.h"

struct wrep_pending_move {
	LIST_ENTRY(wrep_pending_move) link;
	enum { ANNOUNCED, ENDED } state;
	uint64_t id, node, number;
	/* ENDED: its last possible entry. ANNOUNCED: the last move of `id` since, or 0. */
	uint64_t index;
};

static void add(struct wrep_fresh *f, struct wrep_pending_move move) REQUIRES(f->lock)
{
	struct wrep_pending_move *m = malloc(sizeof *m);

	if (!m)
		abort(); /* as wrep_work_make() */
	*m = move;
	LIST_INSERT_HEAD(&f->moves, m, link);
}

void wrep_moves_announced(struct wrep *w, uint64_t id, uint64_t node, uint64_t number)
{
	const struct wrep_pending_move *m;
	LOCK_SCOPE(w->fresh->lock);

	LIST_FOREACH(m, &w->fresh->moves, link)
		if (m->id == id && m->node == node && m->number == number)
			return;
	add(w->fresh, (struct wrep_pending_move){.id = id, .node = node, .number = number});
}

void wrep_moves_delivered(struct wrep *w, uint64_t id, uint64_t index)
{
	struct wrep_pending_move *m;
	LOCK_SCOPE(w->fresh->lock);

	LIST_FOREACH(m, &w->fresh->moves, link)
		if (m->state == ANNOUNCED && m->id == id)
			m->index = index;
	add(w->fresh, (struct wrep_pending_move){.state = ENDED, .id = id, .index = index});
}

void wrep_moves_ended(struct wrep *w, uint64_t node, uint64_t number, uint64_t index)
{
	struct wrep_pending_move *m;
	LOCK_SCOPE(w->fresh->lock);

	LIST_FOREACH(m, &w->fresh->moves, link)
		if (m->state == ANNOUNCED && m->node == node && m->number <= number) {
			m->state = ENDED;
			m->index = index;
		}
}

void wrep_moves_tick(struct wrep *w, uint64_t applied)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	uint64_t newest[RLOG_MEMBERS_MAX] = {0}; /* of each member's announced changes */
	const unsigned count = rlog_contacts(w->log, members);
	const bool expires_names = wrep_fresh_expires_names(w);
	struct wrep_pending_move *m, *next;
	LOCK_SCOPE(w->fresh->lock);

	for (m = LIST_FIRST(&w->fresh->moves); m; m = next) {
		unsigned i = 0;

		next = LIST_NEXT(m, link);
		while (i < count && members[i].id != m->node)
			i++;
		if (m->state == ANNOUNCED && i < count && (!members[i].is_gone || !m->index)) {
			if (newest[i] < m->number)
				newest[i] = m->number;
		} else if (m->index <= applied && !expires_names) {
			w->fresh->gaps += m->state == ANNOUNCED;
			LIST_REMOVE(m, link);
			free(m);
		}
	}
	for (unsigned i = 0; i < count; i++)
		if (newest[i])
			wrep_fresh_post(w, members[i].id,
					&(struct wrep_fresh_note){.kind = WREP_FRESH_ASK_MOVE,
								  .subject = newest[i]});
}

void wrep_moves_free(struct wrep *w) UNCHECKED /* no other thread is left */
{
	struct wrep_pending_move *m, *next;

	for (m = LIST_FIRST(&w->fresh->moves); m; m = next) {
		next = LIST_NEXT(m, link);
		free(m);
	}
}

enum move_state { STAYS, IS_LISTED, IS_UNKNOWN };

/* May the directory or database `id` be losing its name? It is listed as moving, or that is unknown because an announcement
 * may have been missed. The latter counts only with a lease: without one the node is stale until it has applied a later read
 * index. */
static enum move_state move_state_of(struct wrep *w, uint64_t id)
{
	struct wrep_fresh *f = w->fresh;
	const bool counts_gaps = f->has_peers && wrep_catches_up(w) && wrep_stale_has_lease(w);
	const struct wrep_pending_move *m;
	LOCK_SCOPE(f->lock);

	LIST_FOREACH(m, &f->moves, link)
		if (m->id == id)
			return IS_LISTED;
	return counts_gaps && f->closed_gaps != f->gaps ? IS_UNKNOWN : STAYS;
}

bool wrep_moves_concern(struct wrep_file *f)
{
	struct wrep_db *db = f->db;
	const enum move_state move_state =
		f->kind == WREP_DB ? move_state_of(db->w, db->id) : STAYS;

	if (move_state == STAYS || (move_state == IS_UNKNOWN && wrep_db_has_links(db)))
		return false;
	if (move_state == IS_LISTED && wrep_fresh_expires_names(db->w))
		return true;
	/* Once the kernel has lost the name of a removed file, a request for it has come by a descriptor. */
	LOCK_SCOPE(db->lock);
	return db->files[WREP_DB] == f && (move_state == IS_LISTED || wrep_db_holds_database(db));
}

bool wrep_dir_may_have_moved(struct wrep *w, const char *path)
{
	struct wrep_dir *dir;
	bool may;

	if (wrep_dir_lookup(w, path, &dir))
		return true;
	may = move_state_of(w, dir->id) != STAYS;
	wrep_dir_unref(dir);
	return may;
}
