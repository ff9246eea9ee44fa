/* Renaming a directory: all that is in it gets another path, at once, on every node.
 *
 * Databases in it fare as one that is renamed (rename.c): as long as an application of the node that asks is in a transaction,
 * the request waits a little, then gets EBUSY. Otherwise all connections lose them. Files that are this node's alone go
 * along, and who has them open goes on, as who has the directory itself. Who asks for a path meanwhile (wrep_paths_hold())
 * finds either all of the former ones or all of the new ones.
 *
 * On the disk the applier does this, in this order, while no other manifest is written:
 *
 *   1. of each database in it: nobody has it open any more; what the -wal holds is copied into its file, and that synced;
 *   2. notes durably what is to come (db/directory.h);
 *   3. writes a manifest that has the new names, as of this entry, and needs no -wal of these databases;
 *   4. moves the directory, by one rename(2) in each of the trees in which a part of it lies;
 *   5. syncs that, and forgets the note.
 *
 * Why a restart finds all of it under one of the two names. Before step 3 the manifest has the former names, under which
 * the files are; the entry lies behind its names_index, so it comes again, and the note is of no use. After step 3 the
 * entry is passed over, and the note says what may be left of step 4: whatever is still called by the former name is
 * moved before anything is taken up. It is this directory's, and not another's that has the name since: the applier does
 * nothing else to names before step 5 is over. The content is untouched, as with one database.
 *
 * A small directory does without steps 2 and 3, whose cost grows with all files. Its new path is durably freed, and each of its
 * files gets a note, as a renamed file does. A restart takes those back to the manifest's names, and the entry comes again. The
 * log brings back neither local nor foreign files, so the directory must have none. Local files at its paths are then those of
 * a later time: a mark tells the restart to leave them alone. Only the mark protects them then, so a node that is configured
 * to keep data in local files always writes the manifest.
 *
 * If step 4 finds no space, it is undone, and the job starts again later. A snapshot in between has the former names, as before
 * step 3.
 *
 * An exchange of two names is the same job, whether they are directories or files. Its step 4 is in snapshot/exchange.h. It is
 * never undone: if it finds no space after its first rename, it waits where it is. The next start completes it, too.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "apply/applier.h"
#include "apply/idle.h"
#include "array.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/announce.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/links.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "db/table.h"
#include "db/users.h"
#include "fresh/stale.h"
#include "local/orphan.h"
#include "local/tree.h"
#include "names/former.h"
#include "names/hard_link.h"
#include "names/names.h"
#include "names/namesake.h"
#include "scope.h"
#include "snapshot/current_manifest.h"
#include "snapshot/dir_move.h"
#include "snapshot/restore.h"
#include "snapshot/wal_hold.h"
#include "state/state.h"
#include "txn/proposal.h"
#include "txn/super_journal.h"
#include "txn/waits.h"

#define SETTLE_MS 2 /* between looks at whether a transaction has been decided */

/* ---- what applications ask for -------------------------------------------------------------------- */

/* What is this node's alone is in the way, too, and the log knows nothing of it. */
static int check_place(struct wrep *w, struct wrep_entry *e)
{
	struct wrep_dir *there;
	int rc = wrep_name_admits_directory(w, e->name);

	if (rc)
		return rc;
	if (wrep_dir_lookup(w, e->name, &there))
		return 0;
	if (!e->precondition.replaced_dir)
		e->precondition.replaced_dir = there->id;
	wrep_dir_unref(there);
	if (e->keep)
		return -EEXIST;
	return wrep_locals_are_in(w, e->name) ? -ENOTEMPTY : 0;
}

static int submit(struct wrep_dir *dir, const struct wrep_entry *asked, struct wrep_op *op)
{
	struct wrep_entry e = *asked;
	struct wrep *w = dir->w;
	int rc;

	if (wrep_dir_is_gone(dir))
		return WREP_OUTDATED;
	rc = check_place(w, &e);
	return rc ? rc : wrep_propose(w, NULL, &e, O_EXCL, op);
}

int wrep_dir_rename(struct wrep_dir *dir, const char *to, unsigned flags, struct wrep_op *op)
{
	const struct wrep_move m = {.from = wrep_dir_path(dir), .to = to};
	struct wrep_entry e;
	int rc;

	if (!wrep_writers_may_go_on(dir->w))
		return -EROFS;
	rc = wrep_rename_entry(dir->w, wrep_dir_path(dir), to, flags, &e);
	e.db_id = dir->id;
	if (!rc)
		rc = check_place(dir->w, &e);
	if (!rc)
		rc = wrep_commit_data_first(NULL, dir, op);
	if (!rc)
		rc = wrep_idle_check(dir->w, &m, op);
	return rc ? rc : submit(dir, &e, op);
}

/* ---- on the disk --------------------------------------------------------------------------------- */

/* A database that moves. */
struct moved {
	struct wrep_db *db; /* a reference */
	/* Its file, which is not open: by its inode; 0: it has none. Of one without a name `fd` is a descriptor; else -1. */
	ino_t ino;
	int fd;
	char *super; /* the super-journal that its -journal named, or NULL */
	/* An ordinary file keeps its users, and its file: it is held open over step 4, or, as nobody has it open, taken
	 * away for that time. */
	bool goes_on, held;
	struct wrep_file *kept; /* a reference, or NULL */
};

struct dir_rename {
	struct wrep_work work;	   /* first */
	struct wrep *w;
	char *from;
	struct wrep_dir *dirs[2]; /* what moves, and what it is exchanged with: references, or NULL */
	struct wrep_exchange_plan plan;
	struct wrep_dir *replaced; /* an empty one that has the name; a reference, or NULL */
	struct moved *dbs;
	size_t count, room;
	size_t ready;	     /* step 1 is done for so many */
	bool given_up;	     /* and for the next as far as that nobody has it open: */
	struct wrep_former former;
	bool was_tried;	 /* so a manifest may have the new names already */
	bool has_moved;	 /* step 4 has changed something, so it cannot be put off any more */
	uint64_t logged; /* that the disk is full */
};

/* What is kept of the former file until it is the database's again. */
static int keep_file(struct moved *one, const struct wrep_former *old)
{
	const struct wrep_file *f = old->files[WREP_DB];
	struct stat st;
	bool is_lost;

	if (!f)
		return 0;
	one->ino = f->ino;
	if (!old->held)
		return 0;
	if (fstat(f->fd, &st) < 0)
		return -errno;
	one->ino = st.st_ino;
	pthread_mutex_lock(&one->db->lock);
	is_lost = one->db->local.lost;
	pthread_mutex_unlock(&one->db->lock);
	if (is_lost)
		one->fd = fcntl(f->fd, F_DUPFD_CLOEXEC, 0);
	if (old->super[0])
		one->super = strdup(old->super);
	return is_lost && one->fd < 0 ? -errno : 0;
}

static bool keeps_users(struct wrep_db *db)
{
	bool keeps;

	pthread_mutex_lock(&db->lock);
	keeps = wrep_former_goes_on(db);
	pthread_mutex_unlock(&db->lock);
	return keeps;
}

/* Step 1, for all that it was not done for yet. */
static int prepare(struct dir_rename *r)
{
	for (; r->ready < r->count; r->ready++) {
		struct moved *one = &r->dbs[r->ready];
		int rc;

		one->goes_on = !r->given_up && keeps_users(one->db);
		if (one->goes_on)
			continue;
		rc = r->given_up ? 0 : wrep_former_give_up(one->db, &r->former);
		if (rc)
			return rc;
		r->given_up = true;
		rc = wrep_former_complete(&r->former);
		if (!rc)
			rc = keep_file(one, &r->former);
		if (rc)
			return rc;
		wrep_former_clear(&r->former);
		r->given_up = false;
	}
	return 0;
}

static bool is_exchanged(const struct wrep_db *db, const struct wrep_move *m)
{
	return !strcmp(db->name, m->from) || !strcmp(db->name, m->to);
}

/* Nobody opens an ordinary file by its former name from now on, for whatever reason. An exchanged file is held open even
 * without users, so that a call which has just looked it up goes on. */
static void hold_file(struct moved *one, const struct wrep_move *m)
{
	struct wrep_db *db = one->db;

	pthread_mutex_lock(&db->lock);
	if (db->files[WREP_DB] && (db->files[WREP_DB]->fd >= 0 || is_exchanged(db, m)))
		one->held = wrep_db_pin(db, true) == 0;
	if (!one->held)
		one->kept = wrep_db_take_file(db, WREP_DB);
	pthread_mutex_unlock(&db->lock);
}

/* Its name leads to its file again. db->lock held. */
static int let_go_of_file(struct moved *one) REQUIRES(one->db->lock)
{
	struct wrep_db *db = one->db;
	int rc = 0;

	assert(one->goes_on && !(one->kept && one->held));
	if (one->kept)
		rc = wrep_db_return_file(db, one->kept);
	else if (db->files[WREP_DB])
		wrep_db_file_renamed(db);
	one->kept = NULL;
	if (one->held)
		wrep_db_unpin(db);
	one->held = false;
	return rc;
}

/* The file is the database's again. db->lock held. */
static int place_file(struct moved *one) REQUIRES(one->db->lock)
{
	struct wrep_db *db = one->db;
	int rc;

	wrep_seen_end(db);
	/* Who is to use its descriptors has come meanwhile, and counts on them. */
	if (one->ino && one->fd < 0 && db->pins) {
		one->fd = openat(db->w->config.data_fd, db->name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
		if (one->fd < 0 && errno != ENOENT)
			return -errno;
	}
	rc = one->ino ? wrep_db_place_file(db, WREP_DB, one->fd, one->ino) : 0;
	if (rc)
		return rc;
	one->fd = -1; /* the database's */
	db->sync.unsynced = false;
	return 0;
}

/* It has its new name, and its file with it. w->lock held. */
static int give_name(struct moved *one, const struct wrep_move *m) REQUIRES(one->db->w->lock)
{
	char name[WREP_PATH_MAX + 1];
	struct wrep_db *db = one->db;
	int rc;

	wrep_path_moved(name, db->name, m);
	pthread_mutex_lock(&db->lock);
	wrep_db_hide_locked(db);
	if (is_exchanged(db, m))
		wrep_links_follow(db)->name_flags &= ~WREP_HAS_REPLACED;
	rc = wrep_db_set_name(db, name);
	wrep_db_show_locked(db);
	if (!rc)
		rc = one->goes_on ? let_go_of_file(one) : place_file(one);
	if (!rc) {
		wrep_db_touch(db);
		wrep_wal_unhold(db);
		assert(db->names.renames_pending > 0);
		db->names.renames_pending--;
	}
	pthread_mutex_unlock(&db->lock);
	return rc;
}

/* Step 4 has found no space. 0: all is as it was before; -errno. */
static int undo(struct dir_rename *r, const struct wrep_move *m)
{
	int rc = wrep_dir_move_undo(r->w, m, &r->plan);

	for (size_t i = 0; i < r->count && !rc; i++) {
		struct moved *one = &r->dbs[i];
		LOCK_SCOPE(one->db->lock);

		if (one->goes_on)
			rc = let_go_of_file(one);
	}
	return rc;
}

/* Step 4 has found no space, and cannot be undone. No request may see the paths as they are, so those wait too. */
static int finish_with_space(struct dir_rename *r, const struct wrep_move *m, int rc)
{
	wrep_logf(r->w, 'E',
		  "disk full, replication waits: free some space outside the mount name=%s to=%s",
		  m->from, m->to);
	while (wrep_is_shortage(rc)) {
		if (wrep_stopping(r->w))
			return -ECANCELED;
		wrep_space_missed(r->w);
		usleep(WREP_FULL_RETRY_MS * 1000);
		rc = wrep_dir_move_files(r->w, m, &r->plan, r->work.index);
	}
	return rc;
}

/* Step 4, and all names with it. */
static int move(struct dir_rename *r, const struct wrep_move *m)
{
	struct wrep *w = r->w;
	int rc;

	wrep_dirs_remake(w, m->from);
	wrep_dirs_remake(w, m->to);
	pthread_rwlock_wrlock(&w->paths);
	for (size_t i = 0; i < r->count; i++)
		if (r->dbs[i].goes_on)
			hold_file(&r->dbs[i], m);
	rc = wrep_dir_move_files(w, m, &r->plan, r->work.index);
	if (wrep_is_shortage(rc) && !undo(r, m)) {
		pthread_rwlock_unlock(&w->paths);
		return rc;
	}
	r->has_moved = true;
	if (wrep_is_shortage(rc) && m->exchanges)
		rc = finish_with_space(r, m, rc);
	/* Before any request can find the new paths. */
	if (!wrep_proposal_succeeds(w, &r->work) && wrep_stale_now(w)) {
		wrep_announce_outdated_dirs(w, m);
		for (size_t i = 0; i < r->count; i++)
			if (r->dbs[i].goes_on)
				wrep_announce_file(r->dbs[i].db);
	}
	if (r->replaced)
		wrep_dir_hide(r->replaced, r->work.index);
	pthread_mutex_lock(&w->lock);
	wrep_dirs_move_locked(w, m);
	for (size_t i = 0; i < r->count && !rc; i++)
		rc = give_name(&r->dbs[i], m);
	wrep_names_as_of(w, r->work.index);
	pthread_mutex_unlock(&w->lock);
	pthread_rwlock_unlock(&w->paths);
	return rc;
}

/* The kernel learns of the rename from no reply. */
static void announce(struct dir_rename *r, const struct wrep_move *m)
{
	const struct wrep_config *config = &r->w->config;

	for (int i = 0; i < 2; i++)
		if (r->dirs[i] && config->host.dir_left)
			config->host.dir_left(config->host_ctx, r->dirs[i], i ? m->to : m->from);
	for (int i = 0; i < 2; i++) {
		if (r->dirs[i])
			wrep_announce_dir(r->dirs[i]);
		else
			wrep_announce_name(r->w, i ? m->from : m->to);
	}
}

/* An exchanged file must not meet side files at its new name either. */
static int remove_side_files(struct dir_rename *r, struct wrep_db *db, const struct wrep_move *m)
{
	const char *to = wrep_move_for(db->name, m).to;
	const int rc = wrep_side_files_remove(r->w, db->name);

	if (rc || !is_exchanged(db, m))
		return rc;
	wrep_orphans_meet(r->w, to, r->work.index);
	return wrep_side_files_remove(r->w, to);
}

/* Notes the new name of each file, in place of steps 2 and 3. False: those are needed, and outdate what was noted. */
static bool note_files(struct dir_rename *r, const struct wrep_move *m)
{
	const uint64_t index = r->work.index;
	struct wrep *w = r->w;
	char to[WREP_PATH_MAX + 1];
	bool may = !m->exchanges && wrep_dir_move_is_clean(w, m, index) &&
		   !wrep_locals_hold_data(w) &&
		   (index <= w->restart.moved_until || !wrep_locals_may_be_below(w, m->from));

	for (const struct wrep_dir *d = wrep_dirs_moving(w, m); may && d; d = d->next) {
		may = wrep_current_manifest_takes_notes(w, d->id, r->count + 1);
		if (may)
			wrep_current_manifest_note_dir(w);
	}
	may = may && !wrep_dir_move_mark(w, m, index);
	if (may)
		wrep_current_manifest_note_mark(w);
	for (size_t i = 0; may && i < r->count; i++) {
		const struct wrep_rename_note note = {index, r->dbs[i].db->id, to, i + 1 < r->count};

		wrep_path_moved(to, r->dbs[i].db->name, m);
		may = wrep_current_manifest_note_rename(w, &note);
	}
	return may;
}

/* Steps 2 and 3. */
static int write_manifest(struct dir_rename *r, const struct wrep_move *m)
{
	int rc = wrep_dirs_sync(r->w);

	for (size_t i = 0; i < r->count && !rc; i++)
		rc = r->dbs[i].goes_on ? wrep_former_sync_kept(r->dbs[i].db) : 0;
	if (!rc)
		rc = wrep_dir_move_note(r->w, m, &r->plan, r->work.index);
	return rc ? rc
		  : wrep_current_manifest_rename(r->w, m, r->replaced ? r->replaced->id : 0,
						 r->work.index);
}

/* Steps 2 to 5. The manifest's lock is held. */
static int carry_out(struct dir_rename *r, const struct wrep_move *m)
{
	struct wrep *w = r->w;
	const bool announces = !wrep_proposal_succeeds(w, &r->work);
	const bool moves_locals = r->work.index > w->restart.moved_until;
	int rc;

	assert(r->ready == r->count && !r->given_up);
	if (r->replaced) { /* as when it is removed */
		wrep_dir_leaves(r->replaced);
		if (moves_locals)
			wrep_locals_end_in(w, m->to);
	}
	rc = moves_locals || m->exchanges ? wrep_dir_move_prepare(w, m, &r->plan) : 0;
	if (!rc && (r->was_tried || !note_files(r, m)))
		rc = write_manifest(r, m);
	r->was_tried = true;
	if (rc)
		return rc == -EBUSY ? -ECANCELED /* the end has come */ : rc;
	for (size_t i = 0; i < r->count && !rc; i++)
		rc = remove_side_files(r, r->dbs[i].db, m);
	wrep_announce_set_due(w, announces);
	if (!rc)
		rc = move(r, m);
	if (!rc && announces)
		announce(r, m);
	wrep_announce_set_due(w, false);
	if (!rc)
		rc = wrep_dir_move_end(w, m);
	/* The next start goes on from the note. A manifest that came before would have other names. */
	if (rc && r->has_moved)
		wrep_current_manifest_void_locked(w);
	return rc;
}

/* It was done: what is left over of the databases' former names. */
static void tidy(struct wrep *w, const struct moved *one)
{
	wrep_wal_aside_remove(w, one->db->id);
	wrep_backlog_remove(one->db); /* all of it is in the file, and the manifest says so */
	if (one->super)
		wrep_super_orphaned(w, one->super);
}

static bool is_retired(struct dir_rename *r)
{
	struct wrep_dir *dir = r->dirs[0] ? r->dirs[0] : r->dirs[1];

	if (dir)
		return wrep_dir_is_retired(dir);
	LOCK_SCOPE(r->dbs[0].db->lock);
	return r->dbs[0].db->life == WREP_RETIRED;
}

static int attempt(struct dir_rename *r, const struct wrep_entry *e)
{
	const struct wrep_move m = {r->from, e->name, e->exchanges};
	const bool takes_name = e->precondition.has_long_names && !e->exchanges;
	struct wrep *w = r->w;
	int rc = wrep_current_manifest_is_free(w, NULL) ? prepare(r) : -EBUSY;

	if (rc)
		return rc;
	for (size_t i = 0; i < r->count; i++)
		if (wrep_hard_link_is_busy(r->dbs[i].db))
			return -EBUSY;
	for (size_t i = 0; i < r->count; i++)
		wrep_hard_link_begin_move(r->dbs[i].db);
	if (takes_name)
		wrep_namesake_arrives(w, e->name, r->work.index);
	/* Not earlier: what the kernel wants to write may wait for the release of a -wal. */
	rc = -EBUSY;
	if (wrep_current_manifest_try(w, NULL)) {
		rc = carry_out(r, &m);
		wrep_current_manifest_unlock(w);
	}
	if (takes_name)
		wrep_namesakes_remove(w, e->name);
	for (size_t i = 0; i < r->count; i++)
		wrep_hard_link_end_move(r->dbs[i].db, !rc);
	for (size_t i = 0; i < r->count && !rc; i++)
		tidy(w, &r->dbs[i]);
	return rc;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	struct dir_rename *r = (struct dir_rename *)work;
	const char *from = r->from;
	struct wrep_entry e;
	int rc = wrep_entry_decode(r->work.buf, &e);

	if (!rc)
		rc = is_retired(r) ? -ECANCELED : attempt(r, &e);
	if (rc ==
	    -EBUSY) { /* an application's transaction, or a snapshot: both end by themselves */
		wrep_work_put_off(work, SETTLE_MS);
		return;
	}
	if (wrep_is_shortage(rc) && !r->has_moved) {
		wrep_put_off_for_space(w, work, from, rc, &r->logged);
		return;
	}
	wrep_work_end(&r->work, rc ? -EIO : wrep_proposal_confirm_exclusive(w, work, e.name));
	if (rc && rc != -ECANCELED)
		wrep_fatalf(w,
			    "cannot %s name=%s to=%s error=%s; %s and mount again",
			    e.exchanges ? "exchange two names" : "rename a directory", from, e.name, strerror(-rc), wrep_remedy(rc));
}

static void retire_dir(struct wrep_dir *d)
{
	if (!d)
		return;
	pthread_mutex_lock(&d->w->lock);
	d->retired = true;
	pthread_mutex_unlock(&d->w->lock);
}

static void retire(struct wrep_work *work)
{
	struct dir_rename *r = (struct dir_rename *)work;

	retire_dir(r->dirs[0]);
	retire_dir(r->dirs[1]);
	retire_dir(r->replaced);
	for (size_t i = 0; i < r->count; i++)
		wrep_db_retire(r->dbs[i].db);
}

static void release(struct wrep_work *work)
{
	struct dir_rename *r = (struct dir_rename *)work;

	if (r->given_up)
		wrep_former_clear(&r->former);
	for (size_t i = 0; i < r->count; i++) {
		if (r->dbs[i].fd >= 0)
			close(r->dbs[i].fd);
		wrep_file_unref(r->dbs[i].kept);
		pthread_mutex_lock(&r->dbs[i].db->lock);
		wrep_seen_end(r->dbs[i].db);
		pthread_mutex_unlock(&r->dbs[i].db->lock);
		wrep_db_unref(r->dbs[i].db);
		free(r->dbs[i].super);
	}
	free(r->dbs);
	free(r->from);
	wrep_dir_unref(r->dirs[0]);
	wrep_dir_unref(r->dirs[1]);
	wrep_dir_unref(r->replaced);
}

static const struct wrep_work_ops ops = {
	.name = "rename directory",
	.run = run,
	.retire = retire,
	.release = release,
	.follows_log = true,
};

/* ---- the committed entry ------------------------------------------------------------------------- */

static void gather(struct dir_rename *r, uint64_t id)
{
	struct wrep_db *db = wrep_db_by_id(r->w, id);

	if (rlog_array_reserve(&r->dbs, &r->room, r->count + 1, sizeof *r->dbs))
		abort(); /* as wrep_work_make() */
	r->dbs[r->count++] = (struct moved){.db = db, .fd = -1};
	pthread_mutex_lock(&db->lock);
	db->names.renames_pending++;
	pthread_mutex_unlock(&db->lock);
	wrep_work_is_about(&r->work, db->id);
	wrep_hard_link_order(db, &r->work);
}

static void gather_all(struct dir_rename *r, const struct wrep_entry *e)
{
	const struct wrep_tree *names = r->w->state->names;

	for (int i = 0; i < (e->exchanges ? 2 : 1); i++) {
		const struct wrep_tree_node *n = wrep_tree_find(names, i ? e->condition.id : e->db_id);

		r->dirs[i] = n->is_dir ? wrep_dir_ref(n->data) : NULL;
		for (const struct wrep_tree_node *one = n; one; one = wrep_tree_next_below(n, one))
			if (!one->is_dir)
				gather(r, one->id);
	}
}

void wrep_dir_rename_delivered(struct wrep *w, uint64_t index, const struct wrep_entry *e,
			       struct rlog_buf *buf, struct rlog_request *req)
{
	const struct wrep_tree_node *source = wrep_tree_find(w->state->names, e->db_id);
	AUTO_FREE char *from = strdup(source ? source->path : "");
	struct wrep_name_effect effect;
	struct dir_rename *r;

	if (!from || wrep_state_change_names(w->state, index, e, &effect)) {
		wrep_fatalf(w, "out of memory while renaming a directory name=%s", e->name);
		wrep_proposal_finish(req, -ENOMEM);
		return;
	}
	if (effect.verdict != WREP_TAKES_EFFECT) {
		wrep_proposal_finish(req, effect.error);
		return;
	}
	r = wrep_work_make(sizeof *r, &ops);
	r->w = w;
	r->from = TAKE_POINTER(from);
	r->replaced = effect.replaced_data; /* with the reference of the state */
	wrep_work_carries_out(&r->work, index, buf);
	wrep_proposal_take_op(req, &r->work, NULL);
	wrep_work_is_about(&r->work, WREP_LANE_NAMES);
	gather_all(r, e);
	wrep_namesake_order(w, &r->work);
	wrep_queue_push(w->queue, &r->work);
}
