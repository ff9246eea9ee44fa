/* A transaction of an application here that Raft has committed goes into the files: what was held back goes where it
 * belongs. */
#include "apply/install.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "apply/applier.h"
#include "apply/apply_multi.h"
#include "apply/inside.h"
#include "base/attr.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/files.h"
#include "db/sides.h"
#include "db/spool.h"
#include "db/table.h"
#include "fresh/gate.h"
#include "fresh/reader.h"
#include "fresh/veil.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "record/entry.h"
#include "scope.h"
#include "txn/abort.h"
#include "txn/commit.h"
#include "txn/proposal.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"

/* Discards what lies behind the committed end, as the other nodes do. For SQLite the file keeps its size, with zeros. SQLite
 * truncates after its commit, and only that shortens its mapping (PRAGMA mmap_size). If it found the file short already, it
 * would later read the mapping beyond the end of the file, and get SIGBUS. */
static int clear_behind_end(struct wrep_db *db, const struct wrep_commit *c) REQUIRES(db->lock)
{
	const uint64_t end = wrep_commit_file_bytes(c);
	const uint64_t size = wrep_overlay_size(db->overlay);
	const int fd = db->files[WREP_DB]->fd;

	if (ftruncate(fd, (off_t)end) < 0)
		return -errno;
	if (c->mode != WREP_COMMIT_ROLLBACK || !end || size <= end)
		return 0;
	return ftruncate(fd, (off_t)size) < 0 ? -errno : 0;
}

/* May be tried again when it failed. db->lock held. */
static int install_overlay(struct wrep_db *db, const struct wrep_commit *c) REQUIRES(db->lock)
{
	int rc = db->files[WREP_DB] ? wrep_overlay_move(db->overlay, db->files[WREP_DB]->fd)
				    : -ENOENT;

	if (rc == 0)
		rc = clear_behind_end(db, c);
	if (rc == 0 && c->mode == WREP_COMMIT_PLAIN) {
		db->local.set_attributes |= WREP_ATTR_TIMES;
		return wrep_attr_set_mtime(db->files[WREP_DB]->fd, c->mtime_ns);
	}
	return rc ? rc : wrep_commit_pull_trigger(db, c);
}

/* Put what a transaction of an application here consists of where it belongs. May be tried again when it
 * failed for lack of space. db->lock held. */
static int install_once(struct wrep_db *db, const struct wrep_commit *c) REQUIRES(db->lock)
{
	return c->mode == WREP_COMMIT_WAL ? wrep_capture_committed(db->capture)
					  : install_overlay(db, c);
}

/* And forget how it was kept until then. With an error it stays in the overlay, which readers go on to see, as
 * long as the file may hold half of it. db->lock held. */
static void install_end(struct wrep_db *db, const struct wrep_commit *c, int rc) REQUIRES(db->lock)
{
	if (c->mode == WREP_COMMIT_WAL) {
		if (rc == -ENOSPC)
			wrep_capture_refused(db->capture);
	} else if (!rc || db->life == WREP_RETIRED) {
		wrep_txn_drop(db, WREP_TXN_IDLE);
	}
	wrep_commit_detach(db);
}

/* The times of a copy are set again. */
struct times {
	struct wrep_op op;	     /* first */
	struct wrep_op *application; /* NULL: it was committed while it stayed open (txn/plain.h) */
};

static void times_done(struct wrep_op *op, int result)
{
	struct times *t = (struct times *)op;

	(void)result; /* the copy is committed, whatever becomes of its times */
	if (t->application)
		t->application->done(t->application, 0);
	free(t);
}

/* What was copied into the database had its times set before; by now the file has been written. False:
 * nobody waits for that. */
static bool again_times(struct wrep_commit *c)
{
	struct times *t;

	if (!c->copy.times.valid || c->sharers)
		return false;
	t = calloc(1, sizeof *t);
	if (!t)
		return false;
	t->op.done = times_done;
	t->application = c->op;
	if (wrep_propose_attr(c->db, &c->copy.times, &t->op) == WREP_PENDING)
		return true;
	free(t);
	return false;
}

enum installed { INSTALLED, RETIRED, NO_SPACE, UNFINISHED, TORN };

/* A rollback-journal transaction of an application here has committed: its pages move from the
 * overlay into the database file, and the journal goes. Or one in WAL mode: its last write is let
 * through, for which there was no room before. NO_SPACE: try again; RETIRED: its file has been;
 * UNFINISHED: a slice of a large regular file has moved; TORN: the -wal lacks the last write, and the node stops. */
static enum installed install_commit(struct wrep *w, struct wrep_db *db, struct wrep_commit *c,
				     struct wrep_spool *spool)
{
	bool last = wrep_closing(w);
	int rc;

	assert(wrep_is_applier(w));
	pthread_mutex_lock(&db->lock);
	if (db->life == WREP_RETIRED) {
		/* It is committed, and its file is being fetched from a peer. */
		assert(db->pending == c);
		install_end(db, c, -ENOSPC);
		wrep_db_settled(db);
		pthread_mutex_unlock(&db->lock);
		return RETIRED;
	}
	/* Nothing else is applied while it is undecided. */
	assert(db->pending == c && db->local.version == c->base_version);
	assert(c->index > db->local.index);
	rc = install_once(db, c);
	if (rc == -EINPROGRESS || (rc == -ENOSPC && !last)) {
		pthread_mutex_unlock(&db->lock);
		return rc == -ENOSPC ? NO_SPACE : UNFINISHED;
	}
	/* These may have joined after the delivery. A gate takes over its op's `next`. */
	for (struct wrep_op **sharer = &c->sharers; *sharer; sharer = &(*sharer)->next)
		*sharer = wrep_gate_commit(db, *sharer);
	install_end(db, c, rc);
	if (rc &&
	    c->mode != WREP_COMMIT_WAL) /* the node stops, and its overlay may go before that */
		db->local.half_applied = true;
	if (!rc) {
		wrep_spool_applied(db, spool);
		if (c->mode == WREP_COMMIT_WAL)
			wrep_commit_reached_wal(c);
		wrep_db_shows(db, c->base_version + 1, c->index,
			      c->sets_wal_mode ? c->wal_mode : db->local.wal_mode);
	}
	wrep_reader_review(db);
	wrep_db_written(db);
	wrep_db_settled(db);
	pthread_mutex_unlock(&db->lock);
	if (rc < 0 && rc != -ENOSPC) /* the next start does it again, from the log */
		wrep_fatalf(w,
			    "cannot write a committed transaction into the database file "
			    "database=%s error=%s; repair the disk and mount again",
			    db->name, strerror(-rc));
	return rc && c->mode == WREP_COMMIT_WAL ? TORN : INSTALLED;
}

/* ---- the work ---------------------------------------------------------------------------------------- */

#define PAUSE_MIN_US 50	   /* the kernel's timer slack would more than double a shorter one */
#define PAUSE_MAX_US 10000 /* a slice's time may include a stall of the disk or the machine */

/* A rollback-journal transaction, or one in WAL mode whose last write found the disk full. */
struct install_work {
	struct wrep_work work; /* first */
	struct wrep_commit *commit;
	struct wrep_spool *spool; /* or NULL */
	uint64_t logged;	  /* that the disk is full */
};

/* Does a copier still read the database that it overwrites? That reader may be an SQLite, which would keep its cached pages. */
static bool overwrites_reader(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->txn.kind == WREP_TXN_COPY && db->txn.written && !db->txn.is_promoted &&
	       db->extra->reader;
}

/* A regular file may have been a database. */
static void remove_side_files(struct wrep_db *db)
{
	wrep_db_detach(db);
	pthread_mutex_lock(&db->lock);
	if (db->state.plain)
		wrep_sides_remove(db);
	wrep_txn_unlock(db);
}

/* A mutex is not fair: the next slice would take the file's lock before a thread that waits for it has woken. So a slow slice
 * is followed by a pause of 1% of its time. Fast ones leave enough chances. */
static void pause_after_slice(uint64_t began_ns)
{
	const uint64_t pause_us = (rlog_clock_ns() - began_ns) / 1000 / 100;

	if (pause_us >= PAUSE_MIN_US)
		usleep(pause_us < PAUSE_MAX_US ? (useconds_t)pause_us : PAUSE_MAX_US);
}

static void run_install(struct wrep *w, struct wrep_work *work)
{
	struct install_work *i = (struct install_work *)work;
	const bool is_copy = i->commit->mode == WREP_COMMIT_REPLACE;
	const bool revokes = is_copy && overwrites_reader(i->commit->db);
	const bool was_veiled = wrep_conn_is_veiled(i->commit->db->conn);
	const uint64_t began_ns = rlog_clock_ns();

	/* A copy leaves the wal-index as it is, so the daemon's SQLite would keep its cached header. It goes while opens still wait. */
	if (is_copy)
		wrep_db_detach(i->commit->db);
	const enum installed installed = install_commit(w, i->commit->db, i->commit, i->spool);
	const bool there = installed != RETIRED;

	if (installed == UNFINISHED) {
		pause_after_slice(began_ns);
		work->is_visible = true; /* through the overlay */
		wrep_work_yield(work);
		return;
	}
	if (installed == NO_SPACE) {
		wrep_put_off_for_space(w, work, i->commit->db->name, -ENOSPC, &i->logged);
		return;
	}
	/* The kernel knows what was copied, but not what lay beside it. It learns of truncate(2) only from the answer, which
	 * may wait for other nodes while programs open the database. */
	if (there && (i->commit->copy.is_played || (is_copy && !i->commit->page_count)))
		wrep_db_invalidate(i->commit->db, WREP_DB, 0, 0);
	if (there && i->commit->mode == WREP_COMMIT_PLAIN && i->commit->page_count)
		remove_side_files(i->commit->db);
	if (there && revokes)
		wrep_db_revoke(i->commit->db);
	if (there && is_copy && was_veiled)
		wrep_veil_if_due(i->commit->db);

	/* It is committed, whatever became of this copy. But after a success SQLite would publish a torn frame. */
	if (installed == TORN)
		wrep_commit_tell(i->commit, -EIO);
	else if (!there || !again_times(i->commit))
		wrep_commit_tell(i->commit, 0);
}

static void release_install(struct wrep_work *work)
{
	struct install_work *i = (struct install_work *)work;

	wrep_commit_free(i->commit);
	wrep_spool_unref(i->spool);
}

/* An application waits, and the undecided transaction lets nothing pass: it is done even when the node stops. */
static const struct wrep_work_ops install_ops = {
	.name = "install",
	.run = run_install,
	.release = release_install,
	.finish_on_close = true,
	.is_own_commit = true,
};

void wrep_install_queue(struct wrep_commit *c, struct wrep_spool *spool)
{
	struct install_work *i = wrep_work_make(sizeof *i, &install_ops);

	assert(c->index);
	i->commit = c;
	i->spool = spool;
	i->work.index = c->index;
	wrep_work_is_about(&i->work, c->db->id);
	wrep_queue_push(c->db->w->queue, &i->work);
}

/* The same for one over several databases. Its application, whose call waits, still holds the locks that
 * keep readers out of all of them. */
static void run_multi(struct wrep *w, struct wrep_work *work)
{
	struct wrep_multi *multi = (struct wrep_multi *)work;

	for (; multi->installed < multi->count; multi->installed++) {
		struct wrep_part *m = &multi->members[multi->installed];

		if (install_commit(w, m->db, m->commit, m->spool) == NO_SPACE) {
			wrep_put_off_for_space(w, work, m->db->name, -ENOSPC, &multi->logged);
			return;
		}
		wrep_commit_free(m->commit);
	}
	wrep_multi_commit_done(multi->group);
}

const struct wrep_work_ops wrep_install_multi_ops = {
	.name = "install multi",
	.run = run_multi,
	.release = wrep_multi_release,
	.finish_on_close = true,
	.is_own_commit = true,
};
