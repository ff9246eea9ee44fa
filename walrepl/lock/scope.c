/* Which locks hold across the cluster, and which within this node only. */
#include "base/report.h"
#include "db/files.h"
#include "file/file.h"
#include "local/local.h"
#include "local/undecided.h"
#include "lock/flock.h"
#include "sqlite/formats.h"

bool wrep_kind_is_side_file(enum wrep_kind kind)
{
	return kind != WREP_DB && kind != WREP_LOCAL;
}

uint64_t wrep_flock_shared_id(struct wrep_file *file)
{
	struct wrep_file *f = wrep_file_now(file);
	bool is_shared;

	if (f->kind != WREP_DB)
		return 0;
	if (f->db->w->config.cluster_locks)
		return f->db->id;
	pthread_mutex_lock(&f->db->lock);
	is_shared = wrep_db_keeps_users(f->db);
	pthread_mutex_unlock(&f->db->lock);
	return is_shared ? f->db->id : 0;
}

/* Is it a local file, although a new file of its name would be replicated? `name` gets that. */
static bool is_misplaced(struct wrep_file *f, char name[WREP_PATH_MAX + 1])
{
	return wrep_local_is(f, WREP_LOCAL_ORDINARY) && wrep_local_name(f, name) &&
	       wrep_undecided_name_is_replicated(f->w, name);
}

int wrep_flock_share_file(struct wrep_file *file, struct wrep_op *op)
{
	struct wrep_file *f = wrep_file_now(file);
	char name[WREP_PATH_MAX + 1];
	int rc;

	if (f->kind != WREP_LOCAL)
		return 0;
	if (wrep_undecided_is_replicated(f)) {
		/* The file is new, and only this node knows it. It is created on all nodes first. */
		rc = wrep_become(f, O_RDWR, op);
		if (rc != WREP_AGAIN)
			wrep_local_refused(f);
		return rc;
	}
	if (!f->w->config.cluster_locks || !is_misplaced(f, name) || wrep_file_now(f) != f)
		return 0;
	if (wrep_local_tell_once(f))
		wrep_logf(
			f->w, 'W',
			"refused a lock that would hold on this node only: the file is local, from "
			"a mount with other options; remove it, or replace it with a copy name=%s",
			name);
	return -ENOLCK;
}

bool wrep_lease_is_needed(struct wrep_file *file, const struct wrep_bytes *bytes)
{
	const bool is_sqlites = bytes->first >= WREP_PENDING_BYTE &&
				bytes->last < WREP_SHARED_FIRST + WREP_SHARED_BYTES;
	char name[WREP_PATH_MAX + 1];

	if (is_sqlites)
		return wrep_file_is_regular(file);
	if (wrep_file_now(file)->kind == WREP_LOCAL &&
	    (wrep_undecided_is_replicated(file) || is_misplaced(file, name)))
		return true;
	return wrep_file_now(file)->kind == WREP_DB; /* it may have been replicated just now */
}

/* Lets the local locks on the file of `l` hold across the cluster, if they can by now. */
static void flock_widen(struct wrep_flocks *all, const struct wrep_flock *l) REQUIRES(*all->lock)
{
	const bool is_local = l->claim.is_local && l->claim.state != WREP_FLOCK_NONE;

	if (l->id)
		wrep_flock_claims_adopt(&all->claims, is_local ? l->claim.file : l->number, l->id,
					rlog_clock_ms());
}

/* Are both locks on one file? A database gets a new number if its handles are revoked; their locks stay, with nobody told. */
static bool is_same_file(const struct wrep_flock *a, const struct wrep_flock *b)
{
	const struct wrep_file *f = wrep_file_now(a->file), *g = wrep_file_now(b->file);

	return a->number == b->number ||
	       (f->kind == WREP_DB && g->kind == WREP_DB && f->db->id == g->db->id);
}

/* Does this lock or request fix whether the file's locks are local or cluster-wide? A lost one that may be regained does, or
 * the leader would miss its rival. */
static bool sets_scope(const struct wrep_flock_claim *c)
{
	return c->state == WREP_FLOCK_LOST ? c->held.serial > 0 : c->state != WREP_FLOCK_NONE;
}

void wrep_flock_choose_scope(struct wrep_flocks *all, struct wrep_flock *l)
{
	if (l->is_lease) {
		l->claim.file = l->id | WREP_FLOCK_RANGES;
		return;
	}
	flock_widen(all, l);
	if (l->claim.state != WREP_FLOCK_NONE)
		return;
	l->claim.is_local = !l->id;
	l->claim.file = l->claim.is_local ? l->number : l->id;
	WREP_EACH_FLOCK(other, all) {
		if (!other->is_lease && is_same_file(l, other) && sets_scope(&other->claim)) {
			l->claim.is_local = other->claim.is_local;
			l->claim.file = other->claim.file;
		}
	}
}

void wrep_flocks_expect_adoption(struct wrep *w, uint64_t id)
{
	LOCK_SCOPE(*w->flocks->lock);
	wrep_flock_leader_expect_adoption(&w->flocks->leader, id, rlog_clock_ms());
}

void wrep_flock_review_scope(struct wrep_flocks *all, struct wrep_flock *l)
{
	if (!l->claim.is_local || l->claim.state == WREP_FLOCK_NONE)
		return;
	if (!l->id && l->file->kind == WREP_LOCAL && wrep_file_now(l->file)->db)
		l->id = wrep_file_now(l->file)->db->id;
	flock_widen(all, l);
}
