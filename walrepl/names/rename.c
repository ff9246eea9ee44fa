/* Renaming a database: it gets another name, in order with its transactions, and takes the place of the one
 * that has that name, which is removed with it.
 *
 * SQLite says that renaming a database that is open corrupts it. So the request fails while an application of this node is
 * in a transaction (apply/idle.h). Idle connections here, and all connections on other nodes, lose the database: their
 * descriptors are of an incarnation that is *revoked*. Reads and writes through it fail (ESTALE), what the
 * kernel kept of it is dropped, and its locks meet nobody's. The database goes on in another incarnation,
 * with a wrep_file and an inode number of its own over the same backing file, and with no side files:
 * what its -wal holds is copied into the database file first, and a journal that lies there belongs to a
 * transaction that never committed. So nothing of the daemon's or an application's is open over it when
 * its name changes. What an application here has undecided at that time is decided by Raft as ever, and
 * applied like another node's.
 *
 * A regular file keeps its incarnation and its open handles on all nodes, because it has no side files that are found by
 * its name. Its uncommitted and undecided writes continue.
 *
 * On the disk a rename must be found by a restart, whatever it was interrupted in. The names in the manifest
 * are as of one entry, `names_index`, and entries up to it change no names again. The applier, in this
 * order, while no other manifest is written:
 *
 *   1. revokes, copies what the -wal holds, and syncs the database file;
 *   2. moves the file from its name aside to DATA/.dqlitefs/moved-ID, and syncs both directories;
 *   3. writes a manifest that differs from the last one in its names, which are as of this entry now, and
 *      in that it needs no -wal of this database;
 *   4. removes the side files of both, moves the file to its new name, and lets it be found there.
 *
 * Why a restart finds the right file. Of every database in the last manifest this holds at any time: its
 * file is moved-ID if there is one, else it has the name that the manifest says, unless an entry after
 * names_index removes the database. Step 2 keeps it, the name free for others afterwards; and nobody takes
 * it before step 3, since the applier does one thing after the other. Step 3 keeps it, moved-ID being
 * there, and is the only one by which the manifest's name changes. Step 4 ends with a move to that name:
 * it is the file's, or moved-ID is still there. What lies under the new name before belongs to the database
 * that is replaced, which the manifest of step 3 does not have any more. Before step 3 the restart puts
 * the file back under its old name and finds the entry after names_index: it is done again. After it, it
 * puts the file under its new name, and the entry is passed over. So in a chain a to b, a new a, b to c, each
 * rename begins from what the one before has left for good: the new a, made after the first manifest, is
 * not in it, so it is removed, and made again by its entry; and step 2 of the second is durable before
 * its manifest, and so is all that came before it. The content is not touched by any of this: it is as of
 * the version that the manifest says or newer, and applying the log again makes it right (snapshot/restore.c).
 *
 * A file that the last manifest does not name needs neither the syncs of step 2 nor step 3. A restart creates and renames
 * it again, and finds under its new name what it would find after a removal and a creation.
 *
 * For most other files step 3 only notes the new name (snapshot/current_manifest.h). A restart first makes these files moved-ID
 * again, and is then where a crash before step 3 leaves it.
 *
 * Neither of these two ways writes a manifest, so a regular file takes them during a snapshot too. A file that the snapshot
 * may name gets a note.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "apply/applier.h"
#include "apply/idle.h"
#include "base/io.h"
#include "base/path.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/announce.h"
#include "db/attach.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/difference.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/links.h"
#include "db/namesakes.h"
#include "db/state_files.h"
#include "db/table.h"
#include "fresh/reader.h"
#include "fresh/stale.h"
#include "local/orphan.h"
#include "local/undecided.h"
#include "names/former.h"
#include "names/hard_link.h"
#include "names/names.h"
#include "names/namesake.h"
#include "pages/pagesum.h"
#include "record/entry.h"
#include "snapshot/current_manifest.h"
#include "snapshot/restore.h"
#include "snapshot/wal_hold.h"
#include "state/state.h"
#include "state/version.h"
#include "txn/abort.h"
#include "txn/plain.h"
#include "txn/proposal.h"
#include "txn/sender.h"
#include "txn/super_journal.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/unsynced.h"
#include "txn/waits.h"

/* ---- the data before the name ------------------------------------------------------------------ */

/* The commits of a directory's files run side by side. */

struct batch {
	struct wrep *w;
	struct wrep_request *request;
	bool has_commits;
	_Atomic unsigned awaited; /* the commits, and the caller while it starts them */
	_Atomic int error;
};

struct commit {
	struct wrep_op op; /* first */
	struct batch *batch;
};

static void leave(struct batch *b)
{
	const unsigned awaited = atomic_fetch_sub(&b->awaited, 1);

	assert(awaited > 0);
	if (awaited != 1)
		return;
	wrep_wait_wake(b->w, b->request, b->error);
	free(b);
}

static void committed(struct wrep_op *op, int result)
{
	struct batch *b = ((struct commit *)op)->batch;

	free(op);
	if (result)
		b->error = result;
	leave(b);
}

static int check_loss(struct wrep_db *db) REQUIRES(db->lock)
{
	if (!wrep_txn_bars_rename(db))
		return 0;
	wrep_logf(
		db->w, 'W',
		"refused a rename: the last writes to the file were rolled back; write it again name=%s",
		db->name);
	return -EIO;
}

static void start_commit(struct batch *b, struct wrep_db *db)
{
	struct commit *c = malloc(sizeof *c);
	int rc;

	if (!c) {
		b->error = -ENOMEM;
		return;
	}
	*c = (struct commit){{.done = committed, .notes.keeps_writes = true}, b};
	b->awaited++;
	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	rc = check_loss(db);
	if (!rc && wrep_txn_is_plain(db))
		rc = wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, &c->op);
	wrep_txn_unlock(db);
	b->has_commits |= rc == WREP_PENDING;
	if (rc == WREP_PENDING)
		return; // NOLINT(clang-analyzer-unix.Malloc): committed() frees it
	free(c);
	b->awaited--;
	if (rc)
		b->error = rc;
}

static void start_commits_below(struct batch *b, struct wrep_dir *dir)
{
	const char *path = wrep_dir_path(dir);
	struct wrep_db *db;

	WREP_EACH_USED_DB(db, dir->w)
		if (wrep_path_is_below(db->name, path) || wrep_links_are_below(db, path))
			start_commit(b, db);
}

int wrep_commit_data_first(struct wrep_db *db, struct wrep_dir *dir, struct wrep_op *op)
{
	struct wrep *w = dir ? dir->w : db->w;
	const uint64_t id = dir ? dir->id : db->id;
	struct batch *b;
	int rc;

	assert(!db != !dir);
	db = wrep_links_follow(db);
	if (op->notes.committed_id == id)
		return 0;
	if (wrep_unsynced_bars_rename(w, db, dir ? wrep_dir_path(dir) : NULL, op->tid))
		return -EIO;
	b = calloc(1, sizeof *b);
	if (!b)
		return -ENOMEM;
	b->w = w;
	b->awaited = 1;
	if (dir)
		start_commits_below(b, dir);
	else
		start_commit(b, db);
	if (b->has_commits) {
		op->notes.committed_id = id; /* a failure ends the request */
		b->request = wrep_wait_for_step(op);
		leave(b);
		return WREP_AGAIN; // NOLINT(clang-analyzer-unix.Malloc): leave() frees it
	}
	rc = b->error;
	free(b);
	return rc;
}

#ifndef RENAME_NOREPLACE
#define RENAME_NOREPLACE 1
#endif

#define SETTLE_MS 2 /* between looks at whether a transaction has been decided */

/* ---- what applications ask for -------------------------------------------------------------------- */

int wrep_rename_entry(struct wrep *w, const char *from, const char *to, unsigned flags,
		      struct wrep_entry *e)
{
	int rc;

	*e = (struct wrep_entry){.type = WREP_ENTRY_RENAME, .keep = flags & RENAME_NOREPLACE};
	snprintf(e->name, sizeof e->name, "%s", to);
	rc = wrep_admit_move(w, from, to);
	if (!rc)
		rc = wrep_assume_source(w, from, e);
	return rc ? rc : wrep_assume_target(w, e);
}

static int submit(struct wrep_db *db, const struct wrep_entry *asked, struct wrep_op *op)
{
	struct wrep_entry e = *asked;

	if (!wrep_writers_may_go_on(db->w))
		return -EROFS;
	e.db_id = db->id;
	return wrep_propose(db->w, db, &e, O_EXCL, op);
}

int wrep_db_rename(struct wrep_db *db, const struct wrep_entry *e, struct wrep_op *op)
{
	int rc = wrep_writers_may_go_on(db->w) ? wrep_commit_data_first(db, NULL, op) : -EROFS;

	if (!rc)
		rc = wrep_orphans_admit_name(db->w, e->name);
	if (!rc)
		rc = wrep_idle_check(db->w, &(struct wrep_move){.from = db->name, .to = e->name},
				     op);
	return rc ? rc : submit(db, e, op);
}

/* ---- on the disk --------------------------------------------------------------------------------- */

/* Is the file missing without a cause? During a replay, a later entry may have removed it. */
static bool is_lost(struct wrep_db *db, const char *moved, uint64_t index)
{
	struct wrep *w = db->w;
	bool is_replayed;

	if (faccessat(w->config.state_fd, moved, F_OK, 0) == 0 || wrep_db_is_removed(db))
		return false;
	pthread_mutex_lock(&w->lock);
	is_replayed = index <= w->restart.made_until || index <= w->restart.verify_from;
	pthread_mutex_unlock(&w->lock);
	return !is_replayed;
}

/* Carries out steps 1 to 3 of a rename (see the top): syncs the file, moves it to moved-ID, and records the new name in the
 * manifest. 0 or -errno. It can be repeated after finding no space, or no file. */
static int move_aside(struct wrep_db *db, struct wrep_former *old, const char *to,
		      const struct wrep_db *replaced, uint64_t index)
{
	const struct wrep_rename_note note = {.index = index, .id = db->id, .name = to};
	struct wrep *w = db->w;
	const char *slash = strrchr(to, '/');
	char moved[WREP_MOVED_SIZE];
	int rc = wrep_former_complete(old);

	if (!rc && old->goes_on)
		rc = wrep_former_sync_kept(db);
	if (rc)
		return rc;
	wrep_moved_name(moved, db->id);
	/* Not there: an earlier attempt has moved it, or it is lost and a snapshot transfer brings it. */
	if (renameat(w->config.data_fd, db->name, w->config.state_fd, moved) < 0 && errno != ENOENT)
		return -errno;
	wrep_dir_touch(w, db->name);
	if (!wrep_current_manifest_may_name(w, db->id))
		return 0;
	/* A restart can find the replaced file under a lost one's name, and must trust neither its bytes nor its mode. */
	if (replaced && is_lost(db, moved, index) && (rc = wrep_damage_mark_set(w, db->id)))
		return rc;
	if (fsync(w->config.state_fd) < 0)
		return -errno;
	rc = wrep_dirs_sync_way(w->config.data_fd, db->name);
	if (!rc && slash && strncmp(db->name, to, (size_t)(slash + 1 - to)) != 0)
		rc = wrep_dirs_sync_way(w->config.data_fd, to);
	if (rc || wrep_current_manifest_note_rename(w, &note))
		return rc;
	rc = wrep_dirs_sync(w);
	if (rc)
		return rc;
	return wrep_current_manifest_rename(w, &(struct wrep_move){db->name, to, false},
					    replaced ? replaced->id : 0, index);
}

struct rename_work {
	struct wrep_work work;	  /* first */
	struct wrep_db *replaced; /* what has the name; a reference, or NULL */
	bool given_up;		  /* nobody sees its former files any more: */
	struct wrep_former former;
	uint64_t logged; /* that the disk is full */
	/* The file of `replaced`, with a reference and a pin, or NULL. It stays open while its name leads to the other file on disk
	 * but not yet in the table, so that an open gets the right one. */
	struct wrep_file *kept;
};

/* Let the database be found by its new name, in place of the replaced one. `former`: its file, of which
 * `fd` is another descriptor (-1: it is gone); NULL: there is none. */
static int swap(struct rename_work *r, const char *to, const struct wrep_file *former, int fd)
{
	struct wrep_db *db = r->work.db;
	struct wrep *w = db->w;
	int rc;

	pthread_mutex_lock(&w->lock);
	pthread_mutex_lock(&db->lock);
	if (r->replaced)
		wrep_db_hide_locked(r->replaced);
	wrep_db_hide_locked(db);
	if (r->replaced)
		wrep_links_follow(db)->name_flags |= WREP_HAS_REPLACED;
	else
		wrep_links_follow(db)->name_flags &= ~WREP_HAS_REPLACED;
	rc = wrep_db_set_name(db, to);
	wrep_db_show_locked(db);
	wrep_seen_end(db);
	if (!rc && former)
		rc = wrep_db_place_file(db, WREP_DB, fd, former->ino);
	else if (!rc && db->files[WREP_DB])
		wrep_db_file_renamed(db);
	if (!rc) {
		wrep_db_touch(db);
		wrep_wal_unhold(db);
		db->sync.unsynced = db->sync.unsynced && r->former.goes_on;
		assert(db->names.renames_pending > 0);
		db->names.renames_pending--;
		wrep_names_as_of(w, r->work.index);
	}
	pthread_mutex_unlock(&db->lock);
	pthread_mutex_unlock(&w->lock);
	return rc;
}

/* Drops the files and the state of a database that a rename has replaced, as a removal does apart from the name. */
static void let_go(struct wrep_db *db)
{
	struct wrep *w = db->w;
	struct wrep_file *f;

	pthread_mutex_lock(&db->lock);
	db->names.removal_applied = true;
	wrep_db_check(db);
	f = wrep_db_file(db, WREP_DB);
	wrep_plain_let_go(db);
	wrep_txn_removed(db);
	if (!db->pending) {
		wrep_txn_drop(db, WREP_TXN_IDLE);
		wrep_db_forget_files(db);
	}
	wrep_txn_unlock(db);
	if (f)
		w->config.host.invalidate(w->config.host_ctx, f, 0, 0);
	wrep_file_unref(f);
	wrep_hard_link_changed(db);
	wrep_sumfile_remove(w->config.state_fd, db->id);
	wrep_wal_aside_remove(w, db->id);
	wrep_backlog_remove(db);
	wrep_difference_abandon(db);
}

/* Pins a replaced file, and returns a reference. NULL: it has none, or is a database, whose opens wait for the applier. */
static struct wrep_file *keep_file(struct wrep_db *db)
{
	struct wrep_file *f = NULL;

	pthread_mutex_lock(&db->lock);
	if (db->files[WREP_DB] && wrep_db_keeps_users(db) && !wrep_db_pin(db, true))
		f = wrep_db_file(db, WREP_DB);
	pthread_mutex_unlock(&db->lock);
	return f;
}

/* Begins step 1: revokes the database, and detaches the one that it replaces. Returns as wrep_former_give_up(). */
static int begin(struct rename_work *r)
{
	int rc = wrep_former_give_up(r->work.db, &r->former);

	if (rc)
		return rc;
	r->given_up = true;
	if (r->replaced) {
		wrep_reader_revoke_removed(r->replaced);
		wrep_db_detach(r->replaced);
		r->kept = keep_file(r->replaced);
	}
	return 0;
}

/* Tells the kernel of the renamed file's old name, and of the new one if it has replaced a file. It learns of these from no
 * reply, or the file has taken the place of its hard link. */
static void announce(struct rename_work *r, const char *from)
{
	struct wrep_db *db = r->work.db;

	if (r->former.goes_on && wrep_stale_now(db->w))
		wrep_announce_file(db);
	wrep_announce_name(db->w, from);
	if (r->replaced)
		wrep_announce_name(db->w, db->name);
}

/* Carries out all four steps of a rename on the disk (see the top). 0 or -errno; it can be repeated after finding no space.
 * The caller holds the snapshotter's lock. */
static int move(struct wrep *w, struct rename_work *r, const char *to)
{
	struct wrep_former *old = &r->former;
	struct wrep_db *db = r->work.db;
	const char *from = db->name; /* lasts as long as the database */
	const bool announces = !wrep_proposal_succeeds(w, &r->work);
	int fd = -1, rc = 0;

	assert(r->given_up && old->db == db);
	/* One that an entry yet to come removes was perhaps not even made (names/database.c). */
	if (old->held && old->files[WREP_DB]) {
		fd = fcntl(old->files[WREP_DB]->fd, F_DUPFD_CLOEXEC, 0);
		rc = fd < 0 ? -errno : 0;
	}
	if (!rc)
		rc = move_aside(db, old, to, r->replaced, r->work.index);
	if (rc == -EBUSY) /* the end has come */
		rc = -ECANCELED;
	if (!rc)
		rc = wrep_side_files_remove(w, to);
	if (!rc) {
		wrep_side_files_remove(w, db->name); /* or whatever gets that name does */
		if (r->work.op)
			wrep_former_leave_sides(old);
		wrep_orphans_meet(w, to, r->work.index);
		wrep_dirs_remake(w, to);
		if (r->kept && !wrep_current_manifest_may_name(w, r->replaced->id))
			wrep_moved_clear_place(w, db->id, to);
		rc = wrep_moved_place(w, db->id, to, r->work.index);
		wrep_dir_touch(w, to);
	}
	wrep_announce_set_due(w, announces);
	if (!rc)
		rc = swap(r, to, old->files[WREP_DB], fd);
	if (!rc && (announces || wrep_links_follow(r->replaced) == db))
		announce(r, from);
	wrep_announce_set_due(w, false);
	if (rc && fd >= 0)
		close(fd);
	return rc;
}

static int attempt(struct wrep *w, struct rename_work *r, const char *to)
{
	int rc = r->given_up ? 0 : wrep_current_manifest_is_free(w, r->work.db) ? begin(r) : -EBUSY;

	if (rc)
		return rc;
	if (r->replaced)
		wrep_db_hide_uncommitted(r->replaced);
	if (wrep_hard_link_is_busy(r->work.db) || wrep_hard_link_is_busy(r->replaced))
		return -EBUSY;
	wrep_hard_link_begin_move(r->work.db);
	wrep_hard_link_begin_move(r->replaced);
	/* Not earlier: what the kernel wants to write may wait for the release of a -wal. */
	rc = -EBUSY;
	if (wrep_current_manifest_try(w, r->work.db)) {
		rc = move(w, r, to);
		wrep_current_manifest_unlock(w);
	}
	wrep_hard_link_end_move(r->work.db, !rc);
	wrep_hard_link_end_move(r->replaced, !rc);
	if (rc)
		return rc;
	if (r->kept)
		wrep_db_linger(r->replaced,
			       !wrep_proposal_succeeds(w, &r->work) && wrep_stale_now(w));
	if (r->replaced)
		let_go(r->replaced);
	wrep_hard_link_changed(r->work.db);
	wrep_wal_aside_remove(w, r->work.db->id);
	wrep_backlog_remove(r->work.db); /* all of it is in the file, and the manifest says so */
	if (r->former.super[0])
		wrep_super_orphaned(w, r->former.super);
	return 0;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	struct rename_work *r = (struct rename_work *)work;
	struct wrep_db *db = r->work.db;
	struct wrep_entry e;
	int rc = wrep_entry_decode(r->work.buf, &e);

	if (!rc) {
		wrep_namesake_arrives(w, e.name, work->index);
		rc = attempt(w, r, e.name);
		wrep_namesakes_remove(w, e.name);
	}
	if (rc == -EBUSY ||
	    rc == -EAGAIN) { /* a transaction, or a snapshot: both end by themselves */
		wrep_work_put_off(work, SETTLE_MS);
		return;
	}
	if (wrep_is_shortage(rc)) {
		wrep_put_off_for_space(w, work, db->name, rc, &r->logged);
		return;
	}
	if (!rc)
		wrep_local_yield(w, e.name, r->work.op);
	wrep_work_end(&r->work, rc ? -EIO : wrep_proposal_confirm_exclusive(w, work, e.name));
	if (rc && rc != -ECANCELED)
		wrep_fatalf(w,
			    "cannot rename a database file name=%s to=%s error=%s; repair the disk "
			    "and mount again",
			    db->name, e.name, strerror(-rc));
}

static void retire(struct wrep_work *work)
{
	struct rename_work *r = (struct rename_work *)work;

	if (r->replaced)
		wrep_db_retire(r->replaced);
}

static void release(struct wrep_work *work)
{
	struct rename_work *r = (struct rename_work *)work;

	if (r->given_up)
		wrep_former_clear(&r->former);
	if (r->kept) {
		pthread_mutex_lock(&r->replaced->lock);
		wrep_file_unpin(r->kept);
		pthread_mutex_unlock(&r->replaced->lock);
		wrep_file_unref(r->kept);
	}
	pthread_mutex_lock(&r->work.db->lock);
	wrep_seen_end(r->work.db);
	pthread_mutex_unlock(&r->work.db->lock);
	wrep_db_unref(r->replaced);
}

static const struct wrep_work_ops rename_ops = {
	.name = "rename",
	.run = run,
	.retire = retire,
	.release = release,
	.follows_log = true,
};

/* ---- the committed entry ------------------------------------------------------------------------- */

void wrep_rename_delivered(struct wrep_db *db, uint64_t index, const struct wrep_entry *e,
			   struct rlog_buf *buf, struct rlog_request *req)
{
	struct wrep *w = db->w;
	struct wrep_db *replaced = NULL;
	struct wrep_name_effect effect;
	struct rename_work *r;

	if (wrep_state_change_names(w->state, index, e, &effect)) {
		wrep_fatalf(w, "out of memory while renaming a database name=%s", e->name);
		wrep_proposal_finish(req, -ENOMEM);
		return;
	}
	if (effect.verdict != WREP_TAKES_EFFECT) {
		wrep_proposal_finish(req, effect.error);
		return;
	}
	if (effect.replaced)
		replaced = wrep_db_by_id(w, effect.replaced);
	if (replaced) {
		wrep_db_will_be_replaced(replaced);
		wrep_db_unlinked(replaced, req);
	}
	pthread_mutex_lock(&db->lock);
	db->names.renames_pending++;
	pthread_mutex_unlock(&db->lock);
	r = wrep_db_work_make(sizeof *r, &rename_ops, db);
	r->replaced = replaced;
	wrep_work_carries_out(&r->work, index, buf);
	wrep_proposal_take_op(req, &r->work, NULL);
	wrep_work_is_about(&r->work, db->id);
	if (replaced)
		wrep_work_is_about(&r->work, replaced->id);
	wrep_work_is_about(&r->work, WREP_LANE_NAMES);
	wrep_hard_link_order(db, &r->work);
	wrep_hard_link_order(replaced, &r->work);
	wrep_namesake_order(w, &r->work);
	wrep_queue_push(w->queue, &r->work);
}
