/* Entries that are no transaction: CREATE, UNLINK, SETATTR, XATTR, MKDIR, RMDIR, RENAME. An application asks for it, the
 * entry is submitted, and the applier ends the request when it has done what the entry says. */
#include "txn/proposal.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/io.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/table.h"
#include "fresh/watcher.h"
#include "record/entry.h"
#include "txn/inside.h"
#include "txn/sender.h"

/* ---- preconditions ------------------------------------------------------------------------------ */

int wrep_find_parent(struct wrep *w, const char *path, uint64_t *id)
{
	const char *slash = strrchr(path, '/');
	char above[WREP_PATH_MAX + 1];
	struct wrep_dir *dir;

	*id = 0;
	if (!slash)
		return 0;
	snprintf(above, sizeof above, "%.*s", (int)(slash - path), path);
	if (wrep_dir_lookup(w, above, &dir))
		return WREP_OUTDATED;
	*id = dir->id;
	wrep_dir_unref(dir);
	return 0;
}

int wrep_assume_source(struct wrep *w, const char *path, struct wrep_entry *e)
{
	struct wrep_precondition *p = &e->precondition;
	const char *slash = strrchr(path, '/');

	p->is_set = true;
	snprintf(p->source_name, sizeof p->source_name, "%s", slash ? slash + 1 : path);
	return wrep_find_parent(w, path, &p->source_dir);
}

int wrep_assume_target(struct wrep *w, struct wrep_entry *e)
{
	struct wrep_precondition *p = &e->precondition;

	p->is_set = p->has_long_names = true;
	return wrep_find_parent(w, e->name, &p->target_dir);
}

/* ---- submitting --------------------------------------------------------------------------------- */

/* A manifest takes 64 bytes and the path for each name, and a snapshot transfer carries one of at most 256 MiB. The rest
 * is left to link targets, extended attributes, and names that other nodes create at the same time. */
#define NAMES_MAX 1000000U
#define PATH_BYTES_MAX (128U << 20)

static void proposal_free(struct wrep_proposal *m)
{
	if (!m)
		return;
	m->w->txns->proposal_count--;
	free(m);
}

bool wrep_proposals_are_pending(const struct wrep *w)
{
	return w->txns->proposal_count > 0;
}

static void meta_done(struct rlog_request *req, enum rlog_outcome outcome)
{
	struct wrep_proposal *m = (struct wrep_proposal *)req;

	wrep_watcher_failed(m->w, req, outcome);
	if (outcome == RLOG_UNKNOWN)
		wrep_logf(m->w, 'W',
			  "outcome unknown: no majority answered in time, or this node is "
			  "catching up; the application got EIO");
	m->op->done(m->op, outcome == RLOG_REFUSED && !req->error
				   ? -EROFS
				   : wrep_request_error(req, outcome));
	proposal_free(m);
}

static bool knows_leader(struct wrep *w)
{
	bool knows;

	pthread_mutex_lock(&w->lock);
	knows = w->leadership.view.leader_id;
	pthread_mutex_unlock(&w->lock);
	return knows;
}

/* Is there room for another name in the mount and on the disks? 0, or -ENOSPC with a log line. */
static int admit_name(struct wrep *w, const char *name)
{
	size_t path_bytes;
	const size_t count = wrep_names_count(w, &path_bytes);

	if (count < NAMES_MAX && path_bytes < PATH_BYTES_MAX)
		return wrep_room_admit_name(w, name,
					    w->txns->proposal_count +
						    wrep_queue_awaited_count(w->queue));
	wrep_logf(w, 'W',
		  "refused to create a name: a mount holds at most %u files and directories, with "
		  "%u MiB of paths; remove some name=%s names=%zu",
		  NAMES_MAX, PATH_BYTES_MAX >> 20, name, count);
	return -ENOSPC;
}

/* Adds the number of names in the directory `path`, at any depth, to `*count`. 0 or -ENOMEM. */
static int count_below(struct wrep *w, const char *path, size_t *count)
{
	struct wrep_shown *all = wrep_shown_in(w, path);
	int rc = all ? 0 : -ENOMEM;

	for (size_t i = 0; !rc && all[i].path; i++, (*count)++)
		if (all[i].dir)
			rc = count_below(w, all[i].path, count);
	wrep_shown_free(all);
	return rc;
}

int wrep_admit_move(struct wrep *w, const char *from, const char *to)
{
	const size_t growth = strlen(to) > strlen(from) ? strlen(to) - strlen(from) : 0;
	size_t path_bytes, moved = 1;
	const size_t count = wrep_names_count(w, &path_bytes);
	int rc;

	if (!growth || path_bytes + count * growth <= PATH_BYTES_MAX)
		return 0;
	rc = count_below(w, from, &moved);
	if (rc || path_bytes + moved * growth <= PATH_BYTES_MAX)
		return rc;
	wrep_logf(w, 'W',
		  "refused a rename: a mount holds at most %u MiB of paths; choose a shorter path "
		  "name=%s to=%s",
		  PATH_BYTES_MAX >> 20, from, to);
	return -ENOSPC;
}

/* Adds to the RENAME `e` the condition that its target is still the file that the caller has found. False: the entry needs
 * no condition for that. */
static bool pin_target(struct wrep_entry *e, const struct wrep_pinned_name *target)
{
	if (!target->is_set || e->condition.is_set)
		return false;
	e->condition = (struct wrep_rename_condition){true, target->id, target->id ? INT64_MAX : 0};
	return true;
}

/* Lowers the limits that the UNLINK or RENAME `e` sets on the versions of its files to those of `op`. */
static void pin_versions(struct wrep_entry *e, const struct wrep_op *op)
{
	struct wrep_precondition *p = &e->precondition;
	const uint64_t source = op->source.version_below, target = op->target.version_below;
	const bool has_limit = e->type == WREP_ENTRY_UNLINK || e->type == WREP_ENTRY_RENAME;

	if (source && p->is_set && has_limit && (!p->version_below || source < p->version_below))
		p->version_below = source;
	if (target && e->condition.is_set && target <= e->condition.version)
		e->condition.version = target - 1;
}

int wrep_propose(struct wrep *w, struct wrep_db *db, const struct wrep_entry *asked, int open_flags,
		 struct wrep_op *op)
{
	struct wrep_entry entry = *asked, *e = &entry;
	const bool pins_target = e->type == WREP_ENTRY_RENAME && pin_target(e, &op->target);
	struct wrep_proposal *m;

	assert(e->type != WREP_ENTRY_PAGES && e->type != WREP_ENTRY_COMMIT);
	if (op->source.is_set && op->source.id != e->db_id)
		return WREP_OUTDATED;
	if (op->target.is_set && e->condition.is_set && op->target.id != e->condition.id)
		return -ESTALE; /* the entry's own condition names another file */
	pin_versions(e, op);
	if (op->in_vain && !knows_leader(w))
		return -EROFS;
	if ((e->type == WREP_ENTRY_CREATE || e->type == WREP_ENTRY_MKDIR) && admit_name(w, e->name))
		return -ENOSPC;
	/* Unlike wrep_proposal_confirm_exclusive(), this refusal leaves no name behind. */
	if ((open_flags & O_EXCL) && wrep_has_no_space(w) &&
	    wrep_queue_starves_before(w->queue, NULL))
		return -ENOSPC;
	m = calloc(1, sizeof *m);
	if (!m)
		return -ENOMEM;
	m->request.buf = wrep_entry_encode(e);
	if (!m->request.buf) {
		free(m);
		return -ENOMEM;
	}
	m->request.format = wrep_entry_level(e);
	m->request.always_forwards = m->request.urgent = wrep_entry_is_setting(e);
	m->request.done = meta_done;
	m->w = w;
	m->pins_target = pins_target && db; /* a directory's -ESTALE is for the kernel */
	m->open_flags = open_flags;
	m->op = op;
	w->txns->proposal_count++;
	if (!wrep_entry_is_setting(e))
		atomic_store(&w->txns->wrote_ms, wrep_now_ms());
	wrep_watcher_submit(w, &m->request);
	return WREP_PENDING;
}

int wrep_propose_attr(struct wrep_db *db, const struct wrep_attr *attr, struct wrep_op *op)
{
	struct wrep_entry e;

	wrep_setattr_entry(db->id, attr, &e);
	return wrep_propose(db->w, db, &e, 0, op);
}

/* ---- a refused entry ---------------------------------------------------------------------------- */

struct refusal {
	struct wrep_work work; /* first */
	int error;
};

static void tell_refusal(struct wrep *w, struct wrep_work *work)
{
	wrep_work_end(work, ((struct refusal *)work)->error);
}

static const struct wrep_work_ops refusal_ops = {
	.name = "refusal",
	.run = tell_refusal,
	.cancel = tell_refusal,
};

/* Ends `op` with `error` once this node shows the names that the entry has met. The caller acts on the error: it repeats the
 * request, or opens the name that was taken. */
static void finish_refused(struct wrep *w, struct wrep_op *op, int error)
{
	struct refusal *r = wrep_work_make(sizeof *r, &refusal_ops);

	r->work.op = op;
	r->error = error;
	r->work.is_awaited = true;
	wrep_work_is_about(&r->work, WREP_LANE_NAMES);
	wrep_queue_push(w->queue, &r->work);
}

void wrep_proposal_finish(struct rlog_request *req, int result)
{
	struct wrep_proposal *m = (struct wrep_proposal *)req;

	if (!m)
		return;
	if (m->pins_target && result == -ESTALE)
		result = WREP_OUTDATED;
	if (m->op && result && result != -EIO && result != -ENOMEM)
		finish_refused(m->w, m->op, result);
	else if (m->op)
		m->op->done(m->op, result);
	proposal_free(m);
}

void wrep_proposal_take_op(struct rlog_request *req, struct wrep_work *work, int *open_flags)
{
	struct wrep_proposal *m = (struct wrep_proposal *)req;

	work->op = m ? m->op : NULL;
	work->is_awaited = work->op;
	work->grants_lock = work->op && (m->open_flags & O_EXCL);
	work->holder = work->op ? work->op->tid : 0;
	if (m && open_flags)
		*open_flags = m->open_flags;
	proposal_free(m);
}

bool wrep_proposal_succeeds(struct wrep *w, const struct wrep_work *work)
{
	return work->op && !(work->grants_lock && wrep_queue_starves_before(w->queue, work));
}

int wrep_proposal_confirm_exclusive(struct wrep *w, const struct wrep_work *work, const char *name)
{
	if (!work->op || wrep_proposal_succeeds(w, work))
		return 0;
	wrep_logf(w, 'W',
		  "created a name while earlier commits wait for space or file descriptors: the "
		  "application got EIO; remove the name if it is a lock name=%s",
		  name);
	return -EIO;
}

void wrep_setattr_entry(uint64_t id, const struct wrep_attr *attr, struct wrep_entry *e)
{
	*e = (struct wrep_entry){
		.type = WREP_ENTRY_SETATTR,
		.db_id = id,
		.setattr.valid = attr->valid,
		.mode = attr->mode & 07777,
		.uid = attr->uid,
		.gid = attr->gid,
	};
	e->setattr.atime_omit = attr->atime.tv_nsec == UTIME_OMIT;
	e->setattr.mtime_omit = attr->mtime.tv_nsec == UTIME_OMIT;
	if (!e->setattr.atime_omit)
		e->setattr.atime_ns = attr->atime.tv_sec * 1000000000LL + attr->atime.tv_nsec;
	if (!e->setattr.mtime_omit)
		e->mtime_ns = attr->mtime.tv_sec * 1000000000LL + attr->mtime.tv_nsec;
}
