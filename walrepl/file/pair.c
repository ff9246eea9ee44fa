/* See pair.h. */
#include "file/pair.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "apply/last_close.h"
#include "base/attr.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "bytes.h"
#include "db/announce.h"
#include "db/files.h"
#include "db/links.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "db/permission.h"
#include "db/previous.h"
#include "db/table.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "file/file.h"
#include "file/unqueried.h"
#include "fresh/in_use.h"
#include "local/local.h"
#include "locals.h"
#include "names/names.h"
#include "pages/pagesum.h"
#include "pages/playback.h"
#include "reads.h"
#include "repair/scrubber.h"
#include "scope.h"
#include "sqlite/names.h"
#include "txn/joined.h"
#include "txn/plain.h"
#include "txn/proposal.h"
#include "txn/recast.h"
#include "txn/sender.h"
#include "txn/shape.h"
#include "txn/side_files.h"
#include "txn/waits.h"
#include "whole.h"

/* Turns an open's error into -EISDIR, because after any other SQLite tries to open the file for reading. */
static int for_sqlite(int rc)
{
	return rc == -EBUSY || rc == -EIO || rc == -ETIMEDOUT || rc == -ENOSPC ? -EISDIR : rc;
}

/* ---- steps ------------------------------------------------------------------------------------- */

/* An entry or a wait, after which the request is repeated. */
struct step {
	struct wrep_op op; /* first */
	struct wrep *w;
	struct wrep_request *request;
	int refusal;	/* ends the request after the step; 0: it is repeated */
	char removed[]; /* a name that the kernel has to forget, or "" */
};

static void step_done(struct wrep_op *op, int result)
{
	struct step *s = (struct step *)op;

	if (!result && s->removed[0])
		wrep_announce_name(s->w, s->removed);
	wrep_wait_wake(s->w, s->request,
		       result == WREP_OUTDATED ? 0
		       : result		       ? result
					       : s->refusal);
	free(s);
}

/* Makes the op of a step for which `op` waits. Aborts without memory, as wrep_work_make() does. */
static struct wrep_op *step_new(struct wrep *w, const char *removed, struct wrep_op *op)
{
	const size_t size = strlen(removed) + 1;
	struct step *s = malloc(sizeof *s + size);

	if (!s)
		abort();
	s->op = (struct wrep_op){.done = step_done, .in_vain = op->in_vain};
	s->w = w;
	s->request = wrep_wait_for_step(op);
	s->refusal = 0;
	memcpy(s->removed, removed, size);
	return &s->op;
}

/* Returns WREP_AGAIN if the call that got `step` has returned WREP_PENDING in `rc`. Otherwise frees it, and returns `rc`. */
static int step_result(struct wrep_op *step, int rc)
{
	if (rc == WREP_PENDING)
		return WREP_AGAIN;
	free(step);
	return rc;
}

/* Waits until this node shows all names, and the content of `db`. WREP_AGAIN. */
static int catch_up(struct wrep_db *db, struct wrep_op *op)
{
	struct wrep_op *step = step_new(db->w, "", op);
	const int rc = wrep_catch_up(db->w, db->name, step);

	op->notes.has_caught_up = true;
	if (rc != WREP_PENDING)
		step_done(step, rc);
	return WREP_AGAIN; // NOLINT(clang-analyzer-unix.Malloc): step_done() frees it
}

static int refuse(const struct wrep_db *db, const char *why)
{
	wrep_logf(db->w, 'W', "refused to use a database with a copied side file: %s name=%s", why,
		  db->name);
	return -EBUSY;
}

static int wait_closed(struct wrep_db *db, const char *why, struct wrep_op *op)
{
	return wrep_wait_is_late(op) ? refuse(db, why) : wrep_wait_closed(op, db, 0);
}

/* Repeats the request in 5 ms, or refuses it if it is late. For a condition that ends by itself, and wakes nobody. */
static int wait_briefly(struct wrep_db *db, const char *why, struct wrep_op *op)
{
	return wrep_wait_is_late(op) ? refuse(db, why) : wrep_wait_change(op, NULL, 0, 5);
}

static bool is_settled(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->life == WREP_LIVE && db->files[WREP_DB] && wrep_db_is_current(db) &&
	       !db->names.renames_pending;
}

/* 0 if this node may commit to the file now. Otherwise asks for the delegation, and returns -EROFS. */
static int admit_commit(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	if (op->request)
		op->request->waits_ms = WREP_WAITS_LONG;
	return wrep_db_may_begin(db) && is_settled(db) ? 0 : wrep_delegation_ask(db);
}

/* ---- before the first query -------------------------------------------------------------------- */

static bool is_damaged(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->local.damaged;
}

/* Waits until this node knows of the queries that have ended on other nodes. 0, WREP_AGAIN or -errno. */
static int await_queries(struct wrep_db *db, struct wrep_op *op)
{
	struct wrep_op *step;
	int rc;

	if (!op->request || !wrep_db_is_unqueried(db))
		return 0;
	if (is_damaged(db)) /* no query can open it */
		return wrep_unqueried_report(db, op);
	if (!wrep_catches_up(db->w))
		return wrep_wait_is_late(op) ? 0 : wrep_wait_change(op, NULL, 0, 5);
	if (op->notes.has_caught_up)
		return 0;
	op->notes.has_caught_up = true;
	step = step_new(db->w, "", op);
	rc = wrep_catch_up(db->w, "", step);
	return step_result(step, rc);
}

/* Refuses to replace a database that was joined with its copied side files and has had no query since, before the request
 * has changed anything. The Raft log decides (state/unqueried.h). */
static int admit_replacement(struct wrep_db *db, struct wrep_op *op)
{
	const int rc = await_queries(db, op);

	return !rc && wrep_db_is_unqueried(db) ? wrep_joined_refuse_unqueried(db) : rc;
}

int wrep_pair_before_replace(struct wrep *w, const char *name, struct wrep_op *op)
{
	struct wrep_db *db = wrep_db_by_name(w, name);
	const int rc = db ? admit_replacement(db, op) : 0;

	wrep_db_unref(db);
	return rc;
}

/* ---- the side files ---------------------------------------------------------------------------- */

enum { JOURNAL, WAL, SHM, SIDES }; /* in the order of their removal */
static const enum wrep_kind side_kinds[SIDES] = {WREP_JOURNAL, WREP_WAL, WREP_SHM};

struct side {
	struct wrep_db *db; /* a reference, or NULL */
	uint64_t version;
	struct wrep_input content; /* absent unless it holds a transaction */
	bool is_written, lags;
};

struct sides {
	const char *base;
	struct side of[SIDES];
	bool is_barred; /* a name belongs to something that SQLite has not made */
};

static bool has_transaction(const struct sides *all)
{
	return all->of[JOURNAL].content.fd >= 0 || all->of[WAL].content.fd >= 0;
}

static int refuse_damaged(const struct wrep_db *db)
{
	return refuse(db, "that file is damaged on this node; try again after its repair, or copy "
			  "both files again");
}

static int check_again(struct wrep_db *db, struct wrep_op *op)
{
	if (op->request &&
	    rlog_clock_ms() - op->request->arrived_ms > wrep_commit_timeout_ms(db->w))
		return refuse(db,
			      "that file keeps changing, or this node cannot read it; try again");
	return wrep_wait_change(op, NULL, 0, 5);
}

/* Opens the committed content. 0; -EPERM: it is a symbolic link; -errno. */
static int open_content(struct side *s)
{
	struct wrep_db *db = s->db;
	LOCK_SCOPE(db->lock);
	const struct wrep_file *f = db->files[WREP_DB];
	int rc = db->link ? -EPERM : !f ? -ENOENT : wrep_db_pin(db, false);

	s->lags = !is_settled(db) && !db->pending;
	if (rc)
		return rc;
	s->version = db->local.version;
	s->is_written = wrep_users_are_copying(db);
	s->content.fd = fcntl(f->fd, F_DUPFD_CLOEXEC, 0);
	rc = db->local.damaged ? -EBADMSG : s->content.fd < 0 ? -errno : 0;
	if (!rc && db->state.plain)
		rc = wrep_input_expect(&s->content, &db->state.sum, db->state.tail);
	wrep_db_unpin(db);
	return rc;
}

/* Does the side file hold a transaction? 1, 0, -EPERM if its content is no side file's, or -errno. */
static int holds_transaction(const struct wrep_input *side, enum wrep_kind kind)
{
	uint8_t head[WREP_MAGIC_BYTES] = {0};
	const int rc = (int)wrep_input_read(side, head, sizeof head, 0);
	const enum wrep_content content = wrep_first_bytes(head, sizeof head, 0);

	if (rc < 0)
		return rc;
	if (content != WREP_CONTENT_SIDE_FILE && content != WREP_CONTENT_ZEROS)
		return -EPERM;
	return kind == WREP_SHM ? 0 : wrep_playback_holds(side, kind == WREP_WAL);
}

/* Opens `s->content` if it holds a transaction. 0; -EPERM: it is no side file's content; WREP_AGAIN on a bad read; -errno. */
static int inspect(struct side *s, enum wrep_kind kind, struct wrep_op *op)
{
	int rc = open_content(s);

	if (s->lags)
		rc = 0;
	else if (!rc)
		rc = holds_transaction(&s->content, kind);
	if (rc > 0)
		return 0;
	wrep_input_close(&s->content);
	if (rc != -EILSEQ)
		return rc;
	rc = wrep_scrub_cached(s->db); /* replaces a damaged page of the page cache */
	return rc == -EBADMSG ? refuse_damaged(s->db) : check_again(s->db, op);
}

/* Finds and inspects the replicated side files of `base`. 0, WREP_AGAIN or -errno. Close `all` in each case. */
static int sides_open(struct sides *all, struct wrep *w, const char *base, struct wrep_op *op)
{
	char name[WREP_FILE_NAME_SIZE];
	int rc = 0;

	*all = (struct sides){.base = base};
	for (int i = 0; i < SIDES; i++)
		all->of[i].content.fd = -1;
	for (int i = 0; i < SIDES && !rc; i++) {
		wrep_names_file(base, side_kinds[i], name);
		all->of[i].db = wrep_db_by_name(w, name);
		if (all->of[i].db)
			rc = inspect(&all->of[i], side_kinds[i], op);
		else if (wrep_is_namesake(w, name))
			rc = -EPERM;
	}
	all->is_barred = rc == -EPERM;
	if (all->is_barred)
		wrep_logf(w, 'W',
			  "a file cannot be a database while another file has the name of its side "
			  "file: rename that file name=%s",
			  name);
	return all->is_barred ? 0 : rc;
}

static void sides_close(struct sides *all)
{
	for (int i = 0; i < SIDES; i++) {
		wrep_input_close(&all->of[i].content);
		wrep_db_unref(all->of[i].db);
	}
}

/* Waits until no other node is copying the side file, because that copy would fail (txn/joined.h). WREP_AGAIN. */
static int await_other_nodes(struct wrep_db *side, struct wrep_op *op)
{
	const uint64_t late_ms = wrep_wait_is_late(op) ? wrep_now_ms() : op->notes.late_ms;
	struct wrep_op *step = step_new(side->w, "", op);
	const int rc = wrep_in_use_ask(side, WREP_QUESTION_COPYING, late_ms, step);

	if (rc != WREP_PENDING)
		step_done(step, rc);
	return WREP_AGAIN; // NOLINT(clang-analyzer-unix.Malloc): step_done() frees it
}

/* Waits until the side files are complete, and this node has all their content. 0, WREP_AGAIN or -errno. */
static int sides_await(const struct sides *all, struct wrep_op *op)
{
	for (const struct side *s = all->of; s < all->of + SIDES; s++) {
		if (s->lags)
			return catch_up(s->db, op);
		if (s->is_written)
			return wait_closed(s->db, "wait until its copy has ended", op);
	}
	for (int i = JOURNAL; i <= WAL && op->request; i++) {
		struct wrep_db *side = all->of[i].db;

		if (!side || op->notes.finished_ids[i] == side->id)
			continue;
		op->notes.finished_ids[i] = side->id; /* a failure ends the request */
		op->notes.has_caught_up = false;
		return await_other_nodes(side, op);
	}
	return 0;
}

/* Checks that this node's side files are sound and at rest: a join removes them on all nodes. 0, WREP_AGAIN or -errno. */
static int sides_verify(const struct sides *all, struct wrep_op *op)
{
	for (int i = JOURNAL; i <= WAL; i++) {
		const struct side *s = &all->of[i];
		const int rc = s->db ? wrep_scrub_cached(s->db) : 0;

		if (rc == -EBADMSG || (s->db && is_damaged(s->db)))
			return refuse_damaged(s->db);
		if (rc && !all->is_barred) /* barred files are neither played nor removed */
			return rc == -EAGAIN ? check_again(s->db, op) : rc;
	}
	return 0;
}

static int remove_side(const struct side *s, const char *name, bool is_played, struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_UNLINK};
	struct wrep_op *step;
	const int rc = wrep_assume_source(s->db->w, name, &e);

	if (rc)
		return rc;
	e.precondition.version_below = s->version + 1;
	e.precondition.has_long_names = e.precondition.is_played = is_played;
	step = step_new(s->db->w, name, op);
	return step_result(step, wrep_name_remove(s->db, name, &e, step));
}

/* Starts the removal of the next side file. 0: none is left; WREP_AGAIN; -errno. */
static int sides_remove_next(const struct sides *all, bool joins, struct wrep_op *op)
{
	char name[WREP_FILE_NAME_SIZE];

	for (int i = 0; i < SIDES; i++) {
		wrep_names_file(all->base, side_kinds[i], name);
		if (all->of[i].db)
			return remove_side(&all->of[i], name, joins && i != SHM, op);
	}
	return 0;
}

/* The file that `name` would be the side file `*kind` of, with a reference; or NULL. */
static struct wrep_db *base_of(struct wrep *w, const char *name, enum wrep_kind *kind)
{
	char base[WREP_PATH_MAX + 1];

	if (!wrep_names_split(name, kind, base) || *kind < WREP_WAL || *kind > WREP_JOURNAL)
		return NULL;
	return wrep_db_by_name(w, base);
}

/* ---- a database becomes a regular file ----------------------------------------------------------- */

static bool has_own_transactions(struct wrep_db *db) REQUIRES(db->lock)
{
	bool has = true;

	if (!wrep_db_pin(db, true)) {
		has = wrep_journal_check_hot(db) != 0 || wrep_wal_has_frames(db);
		wrep_db_unpin(db);
	}
	return has;
}

static int make_regular(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	const bool is_copied = (db->txn.kind == WREP_TXN_COPY || db->txn.kind == WREP_TXN_PLAIN) &&
			       db->txn.state == WREP_TXN_WRITING && !db->txn.failed;
	uint64_t readers[RLOG_MEMBERS_MAX];
	struct wrep_op *step;
	int rc;

	if (db->pending)
		return wrep_wait_decided(op, db);
	if (!wrep_db_holds_database(db) && db->txn.kind != WREP_TXN_COPY)
		return 0;
	if (db->opens && !is_copied && !wrep_db_is_uploaded(db))
		return wait_closed(db, "an application has the database open; close it first", op);
	rc = admit_commit(db, op);
	if (rc)
		return rc;
	if (!is_copied && !db->state.is_copy && wrep_delegation_readers(db, readers))
		return wait_briefly(db, "it is open on another node; close it first", op);
	if ((db->conn || wrep_last_close_is_due(db)) && wrep_last_close_await(db, op))
		return WREP_AGAIN;
	if (!is_copied && (db->txn.kind || wrep_db_is_fenced(db) || has_own_transactions(db)))
		return wait_briefly(db, "its own side file is in use; open it with sqlite3 once",
				    op);
	step = step_new(db->w, "", op);
	return step_result(step, wrep_recast_as_regular(db, step));
}

static bool is_open(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->opens;
}

bool wrep_pair_replaces(struct wrep_file *f, int flags)
{
	struct wrep *w = f->db ? f->db->w : f->w;
	struct stat st;

	if (wrep_opens_as(flags, WREP_SQLITE | WREP_READER) ||
	    (f->db && wrep_opens_as(flags, WREP_ANY_UPDATER) && is_open(f->db)))
		return false;
	if (f->db ? fstatat(wrep_dir_fd(w, f->kind), f->name, &st, AT_SYMLINK_NOFOLLOW)
		  : wrep_local_stat(f, &st))
		return false;
	return (flags & O_TRUNC) || !st.st_size;
}

int wrep_pair_before_copy(struct wrep_db *db, struct wrep_op *op)
{
	int rc = admit_replacement(db, op);

	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	rc = make_regular(db, op);
	wrep_txn_unlock(db);
	return rc;
}

static bool is_written_by_sqlite(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return wrep_db_holds_database(db) && !db->state.is_copy;
}

static int bring_database(struct wrep_db *db, const char *to, struct wrep_op *op)
{
	struct sides all;
	int rc = sides_open(&all, db->w, to, op);

	if (!rc && all.is_barred)
		rc = -EPERM;
	if (!rc && has_transaction(&all) && is_written_by_sqlite(db))
		rc = refuse(db,
			    "the side file at the new name is another database's; move it aside");
	sides_close(&all);
	return rc ? rc : wrep_pair_before_copy(db, op);
}

static int bring_side_file(struct wrep_file *f, struct wrep_db *base, struct wrep_op *op)
{
	int rc = 0;

	if (f->kind == WREP_DB)
		rc = inspect(&(struct side){.db = f->db, .content.fd = -1}, WREP_SHM, op);
	else if (!wrep_local_is(f, WREP_LOCAL_ORDINARY) || !S_ISREG(wrep_file_type(f)))
		return 0;
	return rc ? rc : wrep_pair_before_copy(base, op);
}

#define OAL "-oal" /* see "RBU" below */

/* The file in which RBU builds a job for the database `base`, with a reference; or NULL. */
static struct wrep_db *oal_of(struct wrep *w, const char *base)
{
	char name[WREP_PATH_MAX + sizeof OAL];

	return snprintf(name, sizeof name, "%s" OAL, base) < (int)sizeof name
		       ? wrep_db_by_name(w, name)
		       : NULL;
}

/* Has the database changed since the -oal was made? RBU works on no regular file, and on no database in WAL mode. */
static bool is_outdated(const struct wrep_db *db, const struct wrep_db *oal) REQUIRES(db->lock)
{
	return db->state.index > oal->id || db->state.plain || db->state.wal_mode;
}

/* Makes `db` a regular file before it gets the name `to`, if the job of that name would take it for its unchanged database. */
static int outdate_job(struct wrep_db *db, const char *to, struct wrep_op *op)
{
	struct wrep_db *oal = oal_of(db->w, to);
	bool seems_unchanged;

	if (!oal)
		return 0;
	pthread_mutex_lock(&db->lock);
	seems_unchanged = wrep_db_holds_database(db) && !is_outdated(db, oal);
	pthread_mutex_unlock(&db->lock);
	wrep_db_unref(oal);
	return seems_unchanged ? wrep_pair_before_copy(db, op) : 0;
}

bool wrep_pair_concerns_name(struct wrep *w, const char *to)
{
	struct wrep_db *oal = oal_of(w, to);
	const bool concerns = oal || wrep_names_is_side(to) || wrep_any_side_is_taken(w, to);

	wrep_db_unref(oal);
	return concerns;
}

int wrep_pair_before_name(struct wrep *w, struct wrep_file *f, const char *to, struct wrep_op *op)
{
	enum wrep_kind kind;
	struct wrep_db *base;
	int rc = 0;

	f = wrep_file_now(f);
	base = base_of(w, to, &kind);
	if (base && wrep_name_is_reserved(w, to))
		rc = bring_side_file(f, base, op);
	wrep_db_unref(base);
	if (!rc && f->kind == WREP_DB)
		rc = outdate_job(f->db, to, op);
	if (rc || f->kind != WREP_DB || !wrep_any_side_is_taken(w, to))
		return rc;
	rc = wrep_commit_data_first(f->db, NULL, op); /* that may make it a database */
	return rc || !wrep_file_is_database(f) ? rc : bring_database(f->db, to, op);
}

/* ---- RBU -----------------------------------------------------------------------------------------
 *
 * RBU relies on its SHARED lock, which keeps out no writer of another node. So the entry that creates the -oal, whose index is
 * its ID, divides the database's commits: a job begins only if it sees all earlier ones, and ends only if there is no later one.
 */

static int refuse_update(const struct wrep_db *db, const char *why)
{
	wrep_logf(db->w, 'W', "refused an RBU update or vacuum: %s database=%s", why, db->name);
	return -EBUSY;
}

/* Removes the -oal, which the next vacuum would reuse, and refuses the request. Only for a job that has written nothing or
 * everything: any other would resume without its earlier pages. WREP_AGAIN or -errno. */
static int discard_job(struct wrep_db *db, struct wrep_db *oal, const char *name,
		       struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_UNLINK};
	const int refusal =
		refuse_update(db,
			      "the database has changed since its -oal was made; start a new job");
	struct wrep_op *step;
	int rc = wrep_assume_source(db->w, name, &e);

	if (rc)
		return rc;
	step = step_new(db->w, name, op);
	((struct step *)step)->refusal = refusal;
	rc = step_result(step, wrep_name_remove(oal, name, &e, step));
	return rc ? rc : refusal;
}

/* Has the job of thread `tid` read the newest content? This node has the entry that made the -oal, and so all before it. They
 * wait behind the job's lock, unless its handle was revoked or its file replaced. */
static bool job_sees_all(struct wrep_db *db, const struct wrep_db *oal, pid_t tid)
{
	const bool has_previous = wrep_previous_is_open(db->w, db->name);
	LOCK_SCOPE(db->lock);

	return !is_outdated(db, oal) && is_settled(db) &&
	       (!has_previous || wrep_users_include(db, tid, true));
}

/* Admits a write, which begins a job if it is that of the header of an -oal. 0, WREP_AGAIN or -errno. */
static int admit_job(const struct wrep_write *w)
{
	const char *name = w->file->name;
	const size_t len = strlen(name) - strlen(OAL);
	struct wrep_db *oal = w->file->db, *db;
	char base[WREP_PATH_MAX + 1];
	int rc = 0;

	if (w->off || len > WREP_PATH_MAX || strcmp(name + len, OAL) || !w->op->handle ||
	    !wrep_opens_as(w->op->handle->flags, WREP_ANY_UPDATER) ||
	    wrep_first_bytes(w->bytes, w->len, 0) != WREP_CONTENT_SIDE_FILE)
		return 0;
	memcpy(base, name, len);
	base[len] = '\0';
	db = wrep_db_by_name(oal->w, base);
	if (db && !job_sees_all(db, oal, w->op->tid))
		rc = discard_job(db, oal, name, w->op);
	wrep_db_unref(db);
	return rc;
}

/* Starts the commit of the -oal, or sets `*discards`. 0: the rename is an ordinary one; WREP_AGAIN; -errno. */
static int commit_update(struct wrep_db *db, const struct side *oal, bool *discards,
			 struct wrep_op *op) REQUIRES(db->lock)
{
	struct wrep_op *step;
	int rc;

	if (db->pending)
		return wrep_wait_decided(op, db);
	*discards = is_outdated(db, oal->db);
	if (*discards || !wrep_db_holds_database(db))
		return 0;
	rc = admit_commit(db, op);
	if (rc)
		return rc;
	if (db->opens && !wrep_hold_is_exclusive(wrep_hold_of(db->w, op->tid, db->files[WREP_DB])))
		return wrep_wait_is_late(op)
			       ? refuse_update(db, "close the other connections on this node")
			       : wrep_wait_closed(op, db, 0);
	if (db->txn.kind || wrep_db_is_fenced(db) || has_own_transactions(db))
		return wrep_wait_is_late(op) ? refuse_update(db, "it is being written; try again")
					     : wrep_wait_change(op, NULL, 0, 5);
	step = step_new(db->w, "", op);
	rc = step_result(step, wrep_recast_update(db, &oal->content, step));
	if (rc == WREP_AGAIN)
		op->notes.joins_id = db->id; /* a failure ends the request */
	if (rc == -EBADMSG)
		return refuse_update(db, "the -oal does not fit the database; start it again");
	return rc == -EILSEQ ? check_again(db, op) : rc;
}

static int play_oal(struct wrep_db *db, struct side *oal, const char *name, struct wrep_op *op)
{
	int rc = wrep_commit_data_first(oal->db, NULL, op);
	bool discards = false;

	if (!rc)
		rc = inspect(oal, WREP_WAL, op);
	if (!rc && oal->lags)
		rc = catch_up(oal->db, op);
	if (!rc && oal->content.fd >= 0) {
		pthread_mutex_lock(&db->lock);
		rc = commit_update(db, oal, &discards, op);
		wrep_txn_unlock(db);
	}
	wrep_input_close(&oal->content);
	return discards ? discard_job(db, oal->db, name, op) : rc;
}

int wrep_pair_before_rename(struct wrep *w, const char *from, const char *to, struct wrep_op *op)
{
	struct side oal = {.content.fd = -1};
	enum wrep_kind kind;
	struct wrep_db *db = op->notes.joins_id ? NULL : base_of(w, to, &kind);
	const size_t len = db ? strlen(to) - strlen("-wal") : 0;
	int rc = 0;

	if (db && kind == WREP_WAL && !strncmp(from, to, len) && !strcmp(from + len, OAL))
		oal.db = wrep_db_by_name(w, from);
	if (oal.db)
		rc = play_oal(db, &oal, from, op);
	wrep_db_unref(oal.db);
	wrep_db_unref(db);
	return rc;
}

/* ---- joining ----------------------------------------------------------------------------------- */

static bool is_candidate(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->state.plain && db->life == WREP_LIVE && db->files[WREP_DB];
}

enum header { HEADER_OTHER, HEADER_BLANK, HEADER_DATABASE, HEADER_UNCHECKED };

/* Does the pinned file begin like a database? The read is checked against the page's hash, or by the overlay. */
static enum header read_header(struct wrep_db *db) REQUIRES(db->lock)
{
	const uint64_t hash = db->state.sum.page_count ? db->state.sum.hash[0] : 0;
	const uint32_t size = hash ? db->state.sum.page_size : WREP_MAGIC_BYTES;
	const int fd = db->files[WREP_DB]->fd;
	AUTO_FREE uint8_t *page = calloc(1, size);
	ssize_t got;

	if (!page)
		return HEADER_UNCHECKED;
	got = db->overlay ? wrep_overlay_read(db->overlay, fd, page, size, 0)
			  : rlog_read_some(fd, page, size, 0);
	if (got < 0 || (hash && !db->overlay && hash != wrep_page_hash(1, page, size)))
		return HEADER_UNCHECKED;
	if (got < WREP_MAGIC_BYTES)
		return HEADER_OTHER;
	const enum wrep_content content = wrep_first_bytes(page, WREP_MAGIC_BYTES, 0);

	if (content == WREP_CONTENT_ZEROS)
		return HEADER_BLANK;
	return content == WREP_CONTENT_DATABASE ? HEADER_DATABASE : HEADER_OTHER;
}

/* Is it a regular file that begins like a database? A file without usable hashes is read unchecked, so that no open of a busy file
 * waits. 1, 0, -EILSEQ after a bad read, or -errno for a shortage. */
static int may_join(struct wrep_db *db)
{
	int rc;
	LOCK_SCOPE(db->lock);

	if (!is_candidate(db))
		return 0;
	rc = wrep_db_pin(db, true);
	if (rc)
		return wrep_is_shortage(rc) ? rc : 0;
	const enum header header = read_header(db);

	if (header != HEADER_UNCHECKED)
		rc = header == HEADER_DATABASE;
	else if (!wrep_db_is_current(db) || db->state.unverified || db->local.damaged)
		rc = wrep_overlay_has_magic(db);
	else
		rc = -EILSEQ;
	wrep_db_unpin(db);
	return rc;
}

/* A name of `db` that has side files, if any has. Returns the record of that name, with a reference. */
static struct wrep_db *name_with_sides(struct wrep_db *db)
{
	struct wrep_db *found = NULL, *one;

	if (wrep_db_has_links(db))
		WREP_EACH_DB(one, db->w)
			if (!found && wrep_links_follow(one) == db &&
			    wrep_any_side_is_taken(db->w, one->name))
				found = wrep_db_ref(one);
	return found ? found : wrep_db_ref(db);
}

/* Refuses a join if `name`, another name of `db`, has side files with a transaction that are not those in `all`. 0,
 * WREP_AGAIN or -errno. */
static int admit_other_name(struct wrep_db *db, const struct sides *all, const char *name,
			    struct wrep_op *op)
{
	struct sides other;
	int rc = sides_open(&other, db->w, name, op);

	for (int i = JOURNAL; i <= WAL && !rc; i++) {
		const struct side *s = &other.of[i];

		if (s->lags)
			rc = catch_up(s->db, op);
		else if ((s->content.fd >= 0 || s->is_written) && s->db != all->of[i].db)
			rc = refuse(db, "its hard links have different side files; open a copy of "
					"the database and its side file");
	}
	if (!rc)
		rc = sides_verify(&other, op);
	sides_close(&other);
	return rc;
}

/* Refuses a join if the file's hard links have different side files, which would be played over each other. */
static int admit_links(struct wrep_db *db, const struct sides *all, struct wrep_op *op)
{
	struct wrep_db *one;
	int rc = 0;

	if (wrep_db_has_links(db) && has_transaction(all))
		WREP_EACH_DB(one, db->w)
			if (!rc && wrep_links_follow(one) == db)
				rc = admit_other_name(db, all, one->name, op);
	return rc;
}

static int play(struct wrep_db *db, const struct sides *all, bool commits, struct wrep_op *op)
	REQUIRES(db->lock)
{
	struct wrep_op *step = commits ? step_new(db->w, "", op) : NULL;
	const int rc = step_result(step, wrep_recast_play(db, &all->of[JOURNAL].content,
							  &all->of[WAL].content, step));

	if (rc == -EILSEQ) /* sides_verify() will tell damage from a bad read */
		return check_again(db, op);
	if (rc != -EBADMSG && rc != -EXDEV)
		return rc;
	return refuse(db, "the side file does not belong to the database, or not to it alone, or "
			  "the database is incomplete; open both with SQLite where they come from, "
			  "and copy them again, or move the side file aside");
}

static bool relies_on_leader(struct wrep *w)
{
	return wrep_delegations_standing(w) == WREP_WRITERS_KEPT_OUT && !wrep_writers_may_begin(w);
}

/* The note is its kind, and the file's ID as a u64. It may be lost, so each attempt sends it. */
enum { NOTE_JOIN = 0x90, NOTE_BYTES = 9, ASK_MS = 20 };

static int ask_leader(struct wrep_db *db, struct wrep_op *op)
{
	struct rlog_note note = {.len = NOTE_BYTES, .bytes = {NOTE_JOIN}};
	struct wrep *w = db->w;
	uint64_t leader;

	if (!op->request)
		return -EROFS;
	if (rlog_clock_ms() - op->request->arrived_ms > wrep_commit_timeout_ms(w))
		return refuse(db, "the leader has not joined them; see its daemon log");
	pthread_mutex_lock(&w->lock);
	leader = w->leadership.view.leader_id;
	pthread_mutex_unlock(&w->lock);
	rlog_put64(note.bytes + 1, db->id);
	if (leader)
		rlog_post(w->log, leader, &note);
	op->notes.has_asked_leader = true;
	return wrep_wait_change(op, NULL, 0, ASK_MS);
}

/* What is due when db->lock has been released. */
enum next_step { NOTHING, REMOVE_SIDE, ASK_LEADER };

/* Starts the commit that plays the side files, or the one that makes the database (pair.h); or sets `*next_step`. */
static int commit_next(struct wrep_db *db, const struct sides *all, enum next_step *next_step,
		       struct wrep_op *op) REQUIRES(db->lock)
{
	const bool has_sides = all->of[JOURNAL].db || all->of[WAL].db || all->of[SHM].db;
	struct wrep_op *step;
	int rc;

	if (db->pending)
		return wrep_wait_decided(op, db);
	if (!db->state.plain || db->life != WREP_LIVE || !db->files[WREP_DB] || db->local.damaged)
		return 0;
	if (!is_settled(db))
		return wait_briefly(db, "this node lags; try again", op);
	if (db->txn.kind || db->users.has_uploader)
		return has_sides ? wait_closed(db, "wait until its copy has ended", op) : 0;
	rc = has_transaction(all) ? 1 : wrep_recast_is_image(db);
	if (rc <= 0)
		return rc;
	if (relies_on_leader(db->w)) {
		*next_step = ASK_LEADER;
		return has_transaction(all) && !op->notes.has_asked_leader
			       ? play(db, all, false, op)
			       : 0;
	}
	rc = admit_commit(db, op);
	if (!rc && has_transaction(all))
		rc = play(db, all, true, op);
	*next_step = has_sides ? REMOVE_SIDE : NOTHING;
	if (rc || has_sides)
		return rc;
	step = step_new(db->w, "", op);
	return step_result(step, wrep_recast_as_database(db, step));
}

static bool lags(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return !db->pending && wrep_db_lags(db);
}

/* Starts the next step of merging a copied database with its side files (pair.h). 0: the file is a database, or cannot
 * become one. */
static int join(struct wrep_db *db, struct wrep_op *op)
{
	enum next_step next_step = NOTHING;
	struct wrep_db *named;
	struct sides all;
	int rc = wrep_wait_ready(db->w, op);

	if (op->request && op->handle)
		op->request->joins_for_sqlite = wrep_opens_as(op->handle->flags, WREP_SQLITE);
	if (rc)
		return rc;
	named = name_with_sides(db);
	rc = sides_open(&all, db->w, named->name, op);
	if (!rc && (!op->notes.has_caught_up || lags(db)))
		rc = catch_up(db, op);
	if (!rc && !all.is_barred)
		rc = sides_await(&all, op);
	if (!rc && !all.is_barred)
		rc = sides_verify(&all, op);
	if (!rc && !all.is_barred)
		rc = admit_links(db, &all, op);
	if (!rc && !all.is_barred) {
		pthread_mutex_lock(&db->lock);
		rc = commit_next(db, &all, &next_step, op);
		wrep_txn_unlock(db);
	}
	if (!rc && next_step)
		rc = next_step == ASK_LEADER ? ask_leader(db, op)
					     : sides_remove_next(&all, true, op);
	sides_close(&all);
	wrep_db_unref(named);
	return rc;
}

/* Waits or refuses after a read of the header that could not be checked (HEADER_UNCHECKED). WREP_AGAIN or -errno. */
static int await_header(struct wrep_db *db, struct wrep_op *op)
{
	const int rc = wrep_wait_ready(db->w, op);

	if (rc)
		return rc;
	if (wrep_scrub_beginning(db) || is_damaged(db))
		return refuse_damaged(db);
	return lags(db) ? catch_up(db, op) : check_again(db, op);
}

/* Joins a pair at an open with SQLite's flags. Without a journal, no other sign of SQLite follows. */
static int join_at_open(struct wrep_db *db, struct wrep_op *op)
{
	const int rc = may_join(db);

	if (rc == -EILSEQ)
		return for_sqlite(await_header(db, op));
	return rc > 0 ? for_sqlite(join(db, op)) : wrep_file_cannot_open(db, rc);
}

static void run_step(struct wrep *w, struct wrep_work *work)
{
	join_at_open(work->db, &(struct wrep_op){.notes.has_caught_up = true});
}

bool wrep_pair_told(struct wrep *w, const struct rlog_note *note)
{
	static const struct wrep_work_ops ops = {.name = "join",
						 .run = run_step,
						 .is_no_progress = true};
	struct wrep_work *work;
	struct wrep_db *db;

	if (note->len != NOTE_BYTES || note->bytes[0] != NOTE_JOIN)
		return false;
	db = wrep_opened(w) ? wrep_db_by_id(w, rlog_get64(note->bytes + 1)) : NULL;
	if (!db)
		return true;
	work = wrep_db_work_make(sizeof *work, &ops, db);
	wrep_work_is_about(work, WREP_LANE_NAMES);
	wrep_queue_push(w->queue, work);
	wrep_db_unref(db);
	return true;
}

/* Removes a new database's side files that hold no transaction. SQLite overlooks empty ones and the -shm.
 * `is_rolled_back`: the -journal has been played, and has emptied the database. */
static int clear_sides(struct wrep_db *db, bool is_rolled_back, struct wrep_op *op)
{
	struct sides all;
	int rc = sides_open(&all, db->w, db->name, op);

	if (is_rolled_back)
		wrep_input_close(&all.of[JOURNAL].content);
	if (!rc && !all.is_barred && !has_transaction(&all)) {
		rc = wrep_writers_may_go_on(db->w) ? sides_await(&all, op) : -EROFS;
		if (!rc)
			rc = sides_verify(&all, op);
		if (!rc)
			rc = sides_remove_next(&all, false, op);
	} else if (!rc && !all.is_barred && op->handle && op->handle->closes_unseen) {
		/* No close would report that the commit fails. */
		rc = refuse(db, "its copier behaves like SQLite; copy it with cp");
	}
	sides_close(&all);
	return rc;
}

/* ---- is it SQLite? ------------------------------------------------------------------------------- */

static bool is_empty(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return !db->state.sum.page_count && !wrep_db_is_plain(db) && db->life == WREP_LIVE;
}

/* Does the thread's process hold SQLite's EXCLUSIVE lock, as it does when it opens a hot journal for the rollback? */
static bool is_locked_by(struct wrep_db *db, pid_t tid)
{
	LOCK_SCOPE(db->lock);

	return db->files[WREP_DB] &&
	       wrep_hold_is_exclusive(wrep_hold_of(db->w, tid, db->files[WREP_DB]));
}

/* Does SQLite open this side file of `db`? Its open of the database does not tell if it is read-only, as that of `cp -a` is, or
 * lacks O_NOFOLLOW, as before version 3.31. */
static bool sqlite_opens_side(struct wrep_db *db, enum wrep_kind kind, int flags, pid_t tid)
{
	LOCK_SCOPE(db->lock);
	const bool is_upload = db->users.has_uploader || !db->state.sum.page_count;

	if (!wrep_opens_as(flags, WREP_ANY_UPDATER))
		return kind == WREP_WAL && wrep_opens_as(flags, WREP_ANY_READER) &&
		       wrep_users_include(db, tid, true);
	return wrep_users_include(db, tid, is_upload && wrep_opens_as(flags, WREP_UPDATER));
}

/* Creates an empty -journal in place of a played one, because SQLite opens a journal that it found hot without O_CREAT. */
static void replace_journal(struct wrep_db *db, bool rolls_back)
{
	char name[WREP_FILE_NAME_SIZE];
	struct stat st;
	LOCK_SCOPE(db->lock);

	if ((rolls_back ? wrep_db_is_plain(db) : !wrep_db_holds_database(db)) || !is_settled(db) ||
	    fstat(db->files[WREP_DB]->fd, &st))
		return;
	wrep_db_backing_name(db, WREP_JOURNAL, name);
	AUTO_CLOSE const int fd =
		openat(db->w->config.data_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	if (fd >= 0)
		wrep_attr_own(fd, st.st_mode, st.st_uid, st.st_gid);
}

/* As may_join(), where a wrong "no" would give SQLite a replicated side file. SQLite may have read a sound header from the page
 * cache, whatever the backing file shows. */
static enum header check_any_header(struct wrep_db *db)
{
	enum header header;
	LOCK_SCOPE(db->lock);

	if (!is_candidate(db))
		return HEADER_OTHER;
	if (db->local.damaged || wrep_db_pin(db, true))
		return HEADER_UNCHECKED;
	header = read_header(db);
	wrep_db_unpin(db);
	return header;
}

static enum header check_header(struct wrep_db *db)
{
	const enum header header = check_any_header(db);

	return header == HEADER_BLANK ? HEADER_OTHER : header;
}

/* Refuses SQLite's open of the -wal of an empty database, which a copier just truncated. Other programs lock from byte 0. */
static int admit_truncated(struct wrep_db *db, enum wrep_kind kind, pid_t tid)
{
	LOCK_SCOPE(db->lock);

	if (kind != WREP_WAL ||
	    (db->overlay ? wrep_overlay_size(db->overlay) : db->state.sum.page_count) ||
	    !wrep_users_lock_byte(db, tid, WREP_SHARED_FIRST) || wrep_users_lock_byte(db, tid, 0))
		return 0;
	return refuse(db, "wait until its copy has ended");
}

/* May the side file hold a transaction? 1, 0 or WREP_AGAIN. A damaged or unreadable file may. */
static int may_hold_transaction(struct wrep_db *db, enum wrep_kind kind, struct wrep_op *op)
{
	struct side side = {.db = db, .content.fd = -1};
	const int rc = inspect(&side, kind, op);
	const bool may = side.content.fd >= 0 || (rc && rc != -EPERM);

	wrep_input_close(&side.content);
	return rc == WREP_AGAIN ? rc : may;
}

/* Joins the pair when SQLite opens the replicated file `side`, which it must never get: it would commit into it. */
static int open_side_for_sqlite(struct wrep_db *db, struct wrep_db *side, enum wrep_kind kind,
				struct wrep_op *op)
{
	const enum header header = check_any_header(db);
	const bool rolls_back = kind == WREP_JOURNAL && is_locked_by(db, op->tid);
	bool joins = header == HEADER_DATABASE;
	int rc;

	if (header == HEADER_UNCHECKED)
		return for_sqlite(await_header(db, op));
	/* A database's first transaction may spill other pages before it writes page 1. */
	if (header == HEADER_BLANK && kind == WREP_JOURNAL) {
		rc = may_hold_transaction(side, kind, op);
		if (rc == WREP_AGAIN)
			return rc;
		joins = rc;
	}
	rc = joins ? join(db, op) : is_empty(db) ? clear_sides(db, rolls_back, op) : 0;
	if (rc)
		return for_sqlite(rc);
	if (!wrep_db_is_removed(side) && wrep_side_is_taken(db->w, db->name, kind))
		return for_sqlite(joins ? refuse(db, "it is no database; copy it again")
					: admit_truncated(db, kind, op->tid));
	if (wrep_unqueried_report(db, op))
		return WREP_AGAIN;
	if (kind == WREP_JOURNAL)
		replace_journal(db, rolls_back);
	return -ESTALE; /* the kernel looks the name up again */
}

static int refuse_previous(struct wrep *w, const char *name, const char *base)
{
	wrep_logf(w, 'W',
		  "refused the %s to a program whose database was replaced: it must reopen the "
		  "database database=%s",
		  strrchr(name, '-'), base);
	return -EBUSY;
}

int wrep_pair_admit_side(struct wrep *w, const char *name, int flags, pid_t tid)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	if (!wrep_opens_as(flags & ~O_TRUNC, WREP_ANY_UPDATER) ||
	    !wrep_names_split(name, &kind, base) || (kind != WREP_WAL && kind != WREP_JOURNAL))
		return 0;
	/* SQLite need not hold a lock. But only a lock tells a VFS that truncates from a copier. */
	if (flags & O_TRUNC ? tid && wrep_previous_may_have_writer(w, base, tid)
			    : wrep_previous_is_open(w, base))
		return for_sqlite(refuse_previous(w, name, base));
	return 0;
}

/* Keeps the -shm from an SQLite that may not write, whose lock the daemon cannot see, and that has
 * got the replicated -wal. With the -shm it would go on reading that file after the join. */
static int admit_unseen_reader(struct wrep_db *db, const char *base, struct wrep_op *op)
{
	char name[WREP_FILE_NAME_SIZE];
	struct wrep_db *wal;
	bool is_unseen;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	is_unseen = db->users.connections && db->files[WREP_DB] &&
		    wrep_hold_of(db->w, op->tid, db->files[WREP_DB]) == WREP_HOLD_UNKNOWN;
	pthread_mutex_unlock(&db->lock);
	wrep_names_file(base, WREP_WAL, name);
	wal = is_unseen && check_header(db) != HEADER_OTHER ? wrep_db_by_name(db->w, name) : NULL;
	if (wal && is_open(wal))
		rc = wait_briefly(db, "its reader may not write it; open it with sqlite3 once", op);
	wrep_db_unref(wal);
	return rc;
}

/* Admits an open of `f` as `name`, which is one of its names. If that is a side file that SQLite opens, joins the pair. */
static int open_side(struct wrep_file *f, const char *name, int flags, struct wrep_op *op)
{
	struct wrep *w = f->db->w;
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	struct wrep_db *db;
	int rc = 0;

	if (!wrep_names_is_side(name) || !wrep_names_split(name, &kind, base))
		return 0;
	db = base_of(w, name, &kind);
	if (db && sqlite_opens_side(db, kind, flags, op->tid)) {
		op->notes.joins_id = db->id;
		op->notes.joins_kind = kind;
		rc = open_side_for_sqlite(db, f->db, kind, op);
	} else if (db && kind == WREP_SHM && wrep_opens_as(flags, WREP_SQLITE)) {
		rc = admit_unseen_reader(db, base, op);
	}
	wrep_db_unref(db);
	return rc ? rc : wrep_pair_admit_side(w, name, flags, op->tid);
}

/* Admits an open of `f` under each of its names: an open does not tell which it used, and a hard link outlasts the join. */
static int open_by_any_name(struct wrep_file *f, int flags, struct wrep_op *op)
{
	struct wrep_db *db =
		op->notes.joins_id ? wrep_db_by_id(f->db->w, op->notes.joins_id) : NULL;
	char name[WREP_PATH_MAX + 1];
	uint64_t id = 0;
	int rc = db ? open_side_for_sqlite(db, f->db, op->notes.joins_kind, op) : 0;

	wrep_db_unref(db);
	if (!rc)
		rc = open_side(f, f->name, flags, op);
	while (!rc && wrep_db_has_links(f->db) && (id = wrep_links_next_side(f->db, id, name)))
		rc = open_side(f, name, flags, op);
	return rc;
}

int wrep_pair_before_unlink(struct wrep_db *db, const char *name, struct wrep_op *op)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep *w = db->w;
	enum wrep_kind kind;
	const int rc = admit_replacement(db, op);

	if (rc || !wrep_names_is_side(name) || !wrep_names_split(name, &kind, base))
		return rc;
	/* SQLite removes its side files by name, also if its database has been replaced. */
	return wrep_previous_may_have_writer(w, base, op->tid) ? refuse_previous(w, name, base) : 0;
}

/* Refuses a copier with SQLite's flags that overwrites a side file: its next open would play that into the old database. */
static int admit_overwrite(const struct wrep_write *w)
{
	const struct wrep_handle *handle = w->op->handle;
	struct wrep_db *side = w->file->db, *base;
	enum wrep_kind kind;
	int rc = await_queries(side, w->op); /* for wrep_joined_admit() */

	if (rc || w->off || !handle || !wrep_opens_as(handle->flags, WREP_SQLITE))
		return rc;
	base = base_of(side->w, w->file->name, &kind);
	const enum header header = base && kind != WREP_SHM ? check_header(base) : HEADER_OTHER;

	rc = header == HEADER_OTHER ? 0 : may_hold_transaction(side, kind, w->op);
	if (rc > 0 && header == HEADER_UNCHECKED)
		rc = await_header(base, w->op);
	else if (rc > 0)
		rc = refuse(
			base,
			"a program with SQLite's open flags overwrites that file; copy both with cp");
	wrep_db_unref(base);
	return rc;
}

int wrep_pair_before_truncate(const struct wrep_write *w)
{
	return admit_overwrite(w);
}

int wrep_pair_before_open(struct wrep_file *f, int flags, struct wrep_op *op)
{
	const int rc = open_by_any_name(f, flags, op);

	if (!rc && (flags & O_TRUNC))
		return admit_replacement(f->db, op);
	if (rc || !wrep_opens_as(flags, WREP_SQLITE_WRITER))
		return rc;
	return join_at_open(f->db, op);
}

int wrep_pair_before_create(struct wrep *w, const char *name, int flags, struct wrep_op *op)
{
	enum wrep_kind kind;
	struct wrep_db *db =
		wrep_opens_as(flags, WREP_ANY_UPDATER) ? base_of(w, name, &kind) : NULL;
	const enum header header = db ? check_header(db) : HEADER_OTHER;
	int rc = 0;

	if (header != HEADER_OTHER && sqlite_opens_side(db, kind, flags, op->tid))
		rc = header == HEADER_DATABASE ? join(db, op) : await_header(db, op);
	wrep_db_unref(db);
	return flags & O_TRUNC ? wrep_pair_admit_side(w, name, flags, op->tid) : for_sqlite(rc);
}

static bool is_unproven(const struct wrep_write *w)
{
	LOCK_SCOPE(w->file->db->lock);

	return !wrep_has_role(w->op->handle, WREP_ROLE_UPLOADER | WREP_ROLE_SQLITE);
}

static bool begins_database(const struct wrep_write *w)
{
	LOCK_SCOPE(w->file->db->lock);

	return !wrep_plain_takes(w) && wrep_writer_is_sqlite(w->file->db, w, WREP_FOR_FORECAST);
}

int wrep_pair_before_write(const struct wrep_write *w)
{
	const struct wrep_handle *handle = w->op->handle;
	struct wrep_db *db = w->file->db;
	enum header header = HEADER_OTHER;
	int rc = admit_overwrite(w);

	if (!rc)
		rc = admit_job(w);
	if (rc)
		return rc;
	/* Without a journal and O_NOFOLLOW, this is the first sign of SQLite. */
	if (handle && wrep_opens_as(handle->flags, WREP_UPDATER) && is_unproven(w))
		header = check_header(db);
	if (header != HEADER_OTHER &&
	    wrep_hold_is_exclusive(wrep_hold_of(db->w, w->op->tid, w->file)))
		return header == HEADER_DATABASE ? join(db, w->op) : await_header(db, w->op);
	if (w->off || !wrep_any_side_is_taken(db->w, db->name))
		return 0;
	return is_empty(db) && begins_database(w) ? clear_sides(db, false, w->op) : 0;
}
