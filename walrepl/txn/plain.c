/* See plain.h. The commit itself is that of a session without a journal (unjournaled.c). */
#include "txn/plain.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "base/room.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/permission.h"
#include "db/spool.h"
#include "db/table.h"
#include "db/users.h"
#include "fresh/stale.h"
#include "pages/overlay.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/admission.h"
#include "txn/commit.h"
#include "txn/encrypted.h"
#include "txn/inside.h"
#include "txn/joined.h"
#include "txn/proposal.h"
#include "txn/retry.h"
#include "txn/sender.h"
#include "txn/shape.h"
#include "txn/side_files.h"
#include "txn/streaming.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/unsynced.h"
#include "txn/upload.h"
#include "txn/waits.h"

/* ---- deferred attributes ------------------------------------------------------------------------ */

static void merge(struct wrep_attr *into, const struct wrep_attr *attr)
{
	into->valid |= attr->valid;
	if (attr->valid & WREP_ATTR_MODE)
		into->mode = attr->mode;
	if (attr->valid & WREP_ATTR_UID)
		into->uid = attr->uid;
	if (attr->valid & WREP_ATTR_GID)
		into->gid = attr->gid;
	if (attr->valid & WREP_ATTR_TIMES) {
		into->atime = attr->atime;
		into->mtime = attr->mtime;
	}
}

bool wrep_kept_attr_add(struct wrep_db *db, const struct wrep_attr *attr, pid_t tid)
{
	if (db->txn.kind != WREP_TXN_PLAIN || db->pending || !db->overlay || db->txn.several ||
	    !tid || db->txn.tid != tid || db->state.version || db->writing->kept.has_ended)
		return false;
	merge(&db->writing->kept.attr, attr);
	db->writing->kept.is_due = true;
	return true;
}

void wrep_kept_attr_show(const struct wrep_db *db, struct stat *st)
{
	const struct wrep_attr *attr;

	if (!wrep_txn_is_plain(db))
		return;
	attr = &db->writing->kept.attr;
	if (attr->valid & WREP_ATTR_MODE)
		st->st_mode = (st->st_mode & S_IFMT) | attr->mode;
	if (attr->valid & WREP_ATTR_UID)
		st->st_uid = attr->uid;
	if (attr->valid & WREP_ATTR_GID)
		st->st_gid = attr->gid;
	if ((attr->valid & WREP_ATTR_TIMES) && attr->atime.tv_nsec != UTIME_OMIT)
		st->st_atim = attr->atime;
}

static void forget_if_done(struct wrep_kept_attr *kept)
{
	if (kept->has_ended && !kept->unfinished && !kept->is_due)
		*kept = (struct wrep_kept_attr){0};
}

struct attr_op {
	struct wrep_op op;  /* first */
	struct wrep_db *db; /* a reference */
};

/* Ends the entry of the deferred attributes. A failure counts as lost writes. The content is then
 * refused too, unless this node has come to lead again in between. */
static void attr_done(struct wrep_op *op, int result)
{
	struct wrep_db *db = ((struct attr_op *)op)->db;

	pthread_mutex_lock(&db->lock);
	db->sender.unreported_loss |= result != 0;
	if (db->writing && db->writing->kept.unfinished) {
		db->writing->kept.unfinished--;
		forget_if_done(&db->writing->kept);
	}
	pthread_mutex_unlock(&db->lock);
	wrep_db_unref(db);
	free(op);
}

void wrep_kept_attr_submit(struct wrep_db *db)
{
	struct attr_op *a = NULL;
	struct wrep_attr attr;

	pthread_mutex_lock(&db->lock);
	if (db->writing && db->writing->kept.is_due) {
		attr = db->writing->kept.attr;
		a = calloc(1, sizeof *a);
		db->sender.unreported_loss |= !a;
		db->writing->kept.is_due = false;
		db->writing->kept.unfinished += a != NULL;
	}
	pthread_mutex_unlock(&db->lock);
	if (!a)
		return;
	a->op.done = attr_done;
	a->db = wrep_db_ref(db);
	if (wrep_propose_attr(db, &attr, &a->op) != WREP_PENDING)
		attr_done(&a->op, -ENOMEM);
}

void wrep_kept_attr_end(struct wrep_db *db)
{
	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	if (db->writing) {
		db->writing->kept.has_ended = true;
		forget_if_done(&db->writing->kept);
	}
	pthread_mutex_unlock(&db->lock);
}

/* ---- the kind of a file ------------------------------------------------------------------------- */

bool wrep_plain_begins_side_file(const struct wrep_write *change)
{
	return wrep_first_bytes(change->bytes, change->len, change->off) == WREP_CONTENT_SIDE_FILE;
}

/* Is the file empty and without a transaction, so that it may become a regular file? `w` may be NULL. */
static bool is_open_to_all(const struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	return !db->state.sum.page_count && !db->txn.kind && !db->pending &&
	       (wrep_db_replicates_bytes(db) || (w && wrep_plain_begins_side_file(w)));
}

/* Was the file removed, so that only its open handles reach it? */
static bool is_removed(const struct wrep_file *f) REQUIRES(f->db->lock)
{
	return f->db->files[WREP_DB] != f && f->db->life == WREP_REMOVED;
}

/* Can the file get content that this node does not know of, in spite of its read lease? Then even the truncation of an empty
 * file becomes a commit, which the Raft log orders or refuses. */
static bool may_hide_commit(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->sender.may_return || (db->w->config.eventual_reads && wrep_delegating(db->w));
}

/* Does the writer hold SQLite's exclusive lock? A lock of the whole file does not count. */
static bool holds_sqlites_lock(struct wrep *w, const struct wrep_write *change)
{
	const struct wrep_op *op = change->op;

	return !op->notes.is_plain &&
	       (!op->handle || wrep_opens_as(op->handle->flags, WREP_LOCKER)) &&
	       wrep_hold_is_exclusive(wrep_hold_of(w, op->tid, change->file));
}

enum wrep_content_kind wrep_kind_of_first_write(struct wrep *w, const struct wrep_write *change,
						struct wrep_kind_facts facts)
{
	facts.content = wrep_first_bytes(change->bytes, change->len, change->off);
	if (wrep_kind_decide(&facts) == WREP_IS_UP_TO_LOCK && holds_sqlites_lock(w, change))
		return WREP_IS_DATABASE;
	facts.lacks_lock = true;
	return wrep_kind_decide(&facts);
}

static bool writes_header(const struct wrep_write *w)
{
	return wrep_first_bytes(w->bytes, w->len, w->off) == WREP_CONTENT_DATABASE;
}

bool wrep_plain_takes(const struct wrep_write *w)
{
	struct wrep_db *db = w->file->db;

	if (wrep_db_is_plain(db) || db->txn.is_promoted ||
	    (is_removed(w->file) && is_open_to_all(db, w)))
		return true;
	if (db->state.is_copy)
		return wrep_upload_continues(db, w);
	if (!is_open_to_all(db, w) || !(w->len || w->off || (may_hide_commit(db) && !db->capture)))
		return false;
	const struct wrep_kind_facts facts = {
		.kind = WREP_IS_EMPTY,
		.event = wrep_journal_is_hot(db) ? WREP_ON_SIDE_FILE : WREP_ON_WRITE,
		.replicates_files = true,
		.is_upload =
			writes_header(w) && !wrep_journal_is_hot(db) && wrep_upload_begins(db, w),
	};

	return wrep_kind_of_first_write(db->w, w, facts) == WREP_IS_REGULAR;
}

bool wrep_plain_takes_open(const struct wrep_db *db, int flags)
{
	return wrep_db_is_plain(db) || db->txn.is_promoted ||
	       ((flags & O_TRUNC) && is_open_to_all(db, NULL));
}

/* ---- appending ------------------------------------------------------------------------------------- */

/* The kernel sends a long write(2) in pieces, and does not mark the last one. So a commit that nobody waits for is delayed
 * after a piece: until the next one, but not for a program that appends without a pause. */
#define NEXT_PIECE_MS 250
#define PIECES_MS 2000

static bool awaits_piece(struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_writing *t = db->writing;
	const uint64_t now = t && t->piece_ms ? wrep_now_ms() : 0;

	if (!t || !t->piece_ms || now >= t->piece_ms + NEXT_PIECE_MS)
		return false;
	if (!t->delayed_ms)
		t->delayed_ms = now;
	return now < t->delayed_ms + PIECES_MS;
}

/* Is the write an append whose offset must be chosen here? Returns as `op->check_append`. The kernel appends at the
 * size that it learned last, which may be wrong after another node's commit, a transfer, or a loss of writes. None of
 * these happens during a transaction, so no such offset lies before the end of one of its writes. */
static int check_append(const struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const bool may_be_outdated =
		((db->local.foreign_version && w->file->was_invalidated) || db->extra->lost_ns) &&
		(db->txn.kind != WREP_TXN_PLAIN || w->off >= db->writing->known_end);

	if (w->op->appends && db->local.foreign_version)
		return 1;
	return w->bytes && w->op->check_append ? w->op->check_append(w->op, may_be_outdated) : 0;
}

static bool is_at_end(const struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	struct stat st;

	if (db->files[WREP_DB] == w->file && db->overlay)
		return w->off == wrep_overlay_size(db->overlay);
	return !fstat(w->file->fd, &st) && w->off == (uint64_t)st.st_size;
}

/* The offset at which `w` writes: `size` for an append. An offset that cannot be outdated stands
 * even with O_APPEND, because it may be that of a write with RWF_NOAPPEND. */
static uint64_t offset_of(const struct wrep_db *db, const struct wrep_write *w, uint64_t size)
	REQUIRES(db->lock)
{
	if (w->off == size || !((w->op->appends && w->off > size) || check_append(db, w) > 0))
		return w->off;
	w->op->offset = size;
	return size;
}

/* ---- a session ------------------------------------------------------------------------------------- */

/* Is a database being copied into an empty file that has only been emptied again? */
static bool begins_database(const struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	return w->bytes && may_hide_commit(db) && !db->state.sum.page_count &&
	       db->txn.state == WREP_TXN_WRITING && !wrep_overlay_size(db->overlay) &&
	       wrep_overlay_dirty(db->overlay) && writes_header(w);
}

static int commit_first(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	const int rc = wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, NULL);

	return rc == WREP_PENDING ? wrep_wait_decided(op, db) : rc;
}

static int begin(struct wrep_db *db) REQUIRES(db->lock)
{
	if (db->writing && !db->writing->kept.is_due)
		db->writing->kept.attr.valid = 0;
	atomic_store(&db->w->txns->plain_written, true);
	return wrep_txn_begin(db, WREP_TXN_PLAIN);
}

/* Would the change follow writes that are lost, or be lost itself? */
static bool follows_loss(const struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const struct wrep_handle *handle = w->op->handle;

	/* If a removal has overtaken the commit, the file's holders keep what they write (abort.c). */
	if (db->txn.state == WREP_TXN_ABORTING && db->life == WREP_LIVE)
		return true;
	if (!handle)
		return false;
	/* A handle that could not write new content must not remove the present one. */
	if (!w->len && !w->off)
		return (handle->is_broken || handle->lost) &&
		       (db->state.sum.page_count || db->txn.kind);
	return handle->is_broken ||
	       (handle->lost &&
		(wrep_has_role(handle, WREP_ROLE_HEADER_WRITER) || writes_header(w)));
}

static int admit(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const bool begun = db->txn.kind == WREP_TXN_PLAIN;
	/* After a recall no new write(2) begins to append, so the commit falls between two of them. */
	const bool goes_on = begun && (!w->op->is_piece || db->writing->piece_ms);
	bool is_unnoted;
	int rc;

	if (!db->up->flock_admits_write(db, w->op) || follows_loss(db, w))
		return -EIO;
	if (db->pending || (db->txn.kind && !begun))
		return db->pending ? wrep_wait_decided(w->op, db) : -EIO;
	if (!(goes_on ? wrep_db_may_go_on(db) : wrep_db_may_begin(db)) || wrep_db_lags(db))
		return wrep_delegation_ask(db);
	/* SQLite's lock on a file without a database header means an encrypted database. Its
	 * transactions cannot be seen, so half of one could be committed. */
	if ((!begun || db->txn.tid != w->op->tid) &&
	    (db->state.sum.page_count || db->txn.has_header) && holds_sqlites_lock(db->w, w))
		return wrep_encrypted_refuse(db, WREP_CIPHER_HIDES_HEADER);
	rc = wrep_retry_is_stalled(db) ? wrep_retry_admit(db, w) : begun && begins_database(db, w);
	if (rc)
		return rc < 0 ? rc : commit_first(db, w->op);
	if (begun && !db->txn.is_unnoted)
		return 0;
	rc = wrep_space_asked(db->w, wrep_unsynced_add(db));
	if (rc && (w->bytes || rc != -ENOSPC)) /* a truncation must be able to free a full disk */
		return rc;
	is_unnoted = rc != 0;
	rc = begun ? 0 : begin(db);
	if (!rc)
		db->txn.is_unnoted = is_unnoted;
	return rc;
}

/* The size of a file that had `size` bytes before the truncation `w`. */
static uint64_t size_after(const struct wrep_write *w, uint64_t size)
{
	return w->only_grows && size > w->off ? size : w->off;
}

static int write_removed(const struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const int fd = w->file->fd;
	struct stat st;

	if (fstat(fd, &st) < 0)
		return -errno;
	if (!w->bytes)
		return ftruncate(fd, (off_t)size_after(w, (uint64_t)st.st_size)) < 0 ? -errno : 0;
	if (wrep_room_admit_unreplicated(db->w, db->name, fd, w->len, w->off))
		return -ENOSPC;
	return rlog_write_all(fd, w->bytes, w->len, offset_of(db, w, (uint64_t)st.st_size));
}

/* May the change `w` reach up to byte `end`? What begins like a database may be as large as one. 0 or -errno. */
static int admit_size(struct wrep_db *db, const struct wrep_write *w, uint64_t end)
	REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;

	if (end <= config->max_file_bytes && end <= config->max_transaction_bytes)
		return 0;
	if (writes_header(w) || wrep_overlay_has_magic(db))
		return end > config->max_transaction_bytes ? wrep_refuse_large(db) : 0;
	return end > config->max_file_bytes ? wrep_room_refuse_size(db->w, db->name) : 0;
}

/* Streams a database's pages while it is copied. Each new page restarts the commit interval. */
static void stream(struct wrep_db *db, const struct wrep_write *w, uint64_t off, bool is_again)
	REQUIRES(db->lock)
{
	db->txn.has_header |= !off && writes_header(w);
	if (!db->txn.has_header || is_again)
		return;
	db->txn.since_ms = wrep_now_ms();
	wrep_streaming_wrote_overlay(db, w->len, off);
}

static int write_overlay(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const uint64_t size = wrep_overlay_size(db->overlay), off = offset_of(db, w, size);
	const bool is_again = wrep_overlay_holds(db->overlay, off + w->len - 1);
	int rc = admit_size(db, w, off + w->len);

	if (!rc)
		rc = wrep_admission_write(db, w->len, off);
	if (!rc)
		rc = wrep_space_asked(db->w, wrep_overlay_write(db->overlay, w->file->fd, w->bytes,
								w->len, off));
	if (!rc)
		stream(db, w, off, is_again);
	/* A mapping has no thread. Its write can overtake an append that has its offset. */
	if (!rc && w->op->tid && off == w->off && off + w->len > db->writing->known_end)
		db->writing->known_end = off + w->len;
	if (!rc && w->op->bypasses_cache && off + w->len > size) {
		wrep_growth_hide(db, size);
		w->op->hides_growth = true;
	}
	return rc;
}

int wrep_plain_write(struct wrep_db *db, const struct wrep_write *w)
{
	const int appends = check_append(db, w);
	struct wrep_file *f = w->file;
	int rc;

	if (db->names.is_removal_late && (!w->op->handle || w->op->handle->may_be_late))
		return -ESTALE;
	if (wrep_joined_bars(db, w->op->handle))
		return wrep_joined_refuse(db);
	if (appends == WREP_APPEND_UNKNOWN && !is_at_end(db, w))
		return WREP_APPEND_UNKNOWN;
	if (is_removed(f))
		return write_removed(db, w);
	if (db->files[WREP_DB] != f)
		return -ESTALE;
	wrep_upload_note_attempt(db, w);
	rc = appends > 0 ? 0 : admit_size(db, w, w->off + w->len);
	if (!rc)
		rc = admit(db, w);
	if (rc)
		return rc;
	assert(db->txn.kind == WREP_TXN_PLAIN && db->overlay && !db->pending);
	if (w->bytes)
		rc = write_overlay(db, w);
	else
		rc = wrep_space_asked(db->w,
				      wrep_overlay_truncate(db->overlay,
							    size_after(w, wrep_overlay_size(
										  db->overlay))));
	db->writing->piece_ms = !rc && w->op->is_piece ? wrep_now_ms() : 0;
	if (rc)
		return rc;
	wrep_overlay_touch(db->overlay); /* a size that stays here may have changed elsewhere */
	clock_gettime(CLOCK_REALTIME, &db->writing->mtime);
	db->writing->times.valid = 0; /* what was set before is outdated */
	wrep_txn_join(db, w->op);
	if (!wrep_writer_is_sqlite(db, w, WREP_FOR_SPILL))
		wrep_users_set_role(db, w->op->handle, WREP_ROLE_UPLOADER, true);
	if (writes_header(w))
		wrep_users_set_role(db, w->op->handle, WREP_ROLE_HEADER_WRITER, true);
	return 0;
}

bool wrep_plain_size_is_doubtful(const struct wrep_db *db)
{
	return wrep_delegating(db->w) && !wrep_stale_has_lease(db->w);
}

#define LEASE_WAIT_MS 1000

/* Must the truncation `w` of a doubtful size wait for the read lease? One that changes the size waits only briefly, because a
 * probation (fresh/stale.h) can last for minutes. wrep_wait_is_late() cannot measure that: it starts over after -EROFS. */
static bool awaits_lease(const struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const struct wrep_request *request = w->op->request;
	struct stat st;

	if (db->overlay && wrep_overlay_dirty(db->overlay))
		return false;
	if (request && wrep_now_ms() < request->arrived_ms + LEASE_WAIT_MS)
		return true;
	return !fstat(w->file->fd, &st) &&
	       size_after(w, (uint64_t)st.st_size) == (uint64_t)st.st_size;
}

/* Truncates the file. Without a note (unsynced.h), no rename would learn that the truncation was
 * lost, so the call then waits for the commit. */
static int cut(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const int rc = wrep_plain_write(db, w);

	if (rc || !db->txn.is_unnoted || !w->op->handle)
		return rc;
	w->op->notes.has_written = true;
	return commit_first(db, w->op);
}

static int cut_at_open(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	const int rc = cut(db, &(struct wrep_write){.file = db->files[WREP_DB], .op = op});

	if (rc) /* the handle ends with this attempt */
		wrep_txn_leave(db, op->handle);
	return rc;
}

int wrep_plain_truncate(struct wrep_db *db, const struct wrep_write *w)
{
	if (db->files[WREP_DB] == w->file && wrep_plain_size_is_doubtful(db) && awaits_lease(db, w))
		return wrep_delegation_ask(db);
	return cut(db, w);
}

/* The openers that may be SQLite, which has to find a complete upload as a database. */
#define NEEDS_DATABASE (WREP_SQLITE | WREP_UPDATER | WREP_CREATOR)

int wrep_plain_admit_open(struct wrep_db *db, int flags, struct wrep_op *op)
{
	const int rc = wrep_upload_admit_open(db, flags, op);

	if (rc)
		return rc;
	if (db->txn.is_promoted && (db->txn.is_played || wrep_opens_as(flags, NEEDS_DATABASE)))
		return wrep_wait_decided(op, db);
	if ((flags & O_ACCMODE) == O_RDONLY && !(flags & O_TRUNC))
		return 0;
	if (!(flags & O_TRUNC) && wrep_delegating(db->w)) /* its writes wait for the delegation */
		return wrep_writers_may_go_on(db->w) ? 0 : -EROFS;
	if (op->notes.has_written)
		return db->state.sum.page_count ? -ENOSPC : 0;
	if (!wrep_db_may_begin(db))
		return wrep_delegation_ask(db);
	if (!(flags & O_TRUNC))
		return 0;
	if (!wrep_db_is_plain(db) && !db->txn.is_promoted) { /* it is empty */
		const bool is_new = (flags & O_CREAT) && !op->meets_file;

		if (wrep_plain_size_is_doubtful(db))
			return wrep_delegation_ask(db);
		if (is_new || !may_hide_commit(db))
			return 0;
	}
	return cut_at_open(db, op);
}

/* ---- its end --------------------------------------------------------------------------------------- */

void wrep_plain_lend_pages(struct wrep_db *db, struct wrep_spool *spool)
{
	const struct wrep_commit *c = db->pending;

	if (wrep_db_is_kept(db)) /* the commit will not be installed from the overlay */
		return;
	/* The overlay's file has each image where the spool would put it, if the commit sends every page once and in order. */
	if (c && c->mode == WREP_COMMIT_PLAIN && !c->sending.guessed &&
	    c->change_count == c->page_count &&
	    wrep_spool_is_of(spool, db->w->origin, c->sending.out->sequence)) {
		wrep_spool_borrow(spool, wrep_overlay_share(db->overlay));
		db->writing->is_lent = true;
	}
}

/* Commits the file's writes and deferred attributes, with no request waiting. No lock held. */
static void commit(struct wrep_db *db)
{
	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	if (db->txn.kind == WREP_TXN_PLAIN && !db->pending && db->life == WREP_LIVE)
		wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, NULL);
	wrep_txn_unlock(db);
}

void wrep_plain_prepare_open(struct wrep_db *db, int flags, struct wrep_op *op)
{
	bool is_due;

	if (!wrep_opens_as(flags, NEEDS_DATABASE) || op->notes.committed_id == db->id)
		return;
	pthread_mutex_lock(&db->lock);
	is_due = db->txn.kind == WREP_TXN_PLAIN && db->txn.state == WREP_TXN_WRITING &&
		 db->files[WREP_DB] && db->users.has_uploader && wrep_overlay_is_image(db) &&
		 wrep_db_may_go_on(db);
	pthread_mutex_unlock(&db->lock);
	if (!is_due)
		return;
	op->notes.committed_id = db->id;
	commit(db);
}

bool wrep_plain_settle(struct wrep_db *db)
{
	if (wrep_db_may_go_on(db))
		return wrep_plain_commit(db);
	/* Without the delegation the writes stay: it may come back. A commit of another node would take them back. */
	if (!wrep_delegating(db->w) || !wrep_writers_may_go_on(db->w))
		wrep_txn_abort_plain(db);
	return false;
}

bool wrep_plain_commit(struct wrep_db *db)
{
	bool is_written, is_due;

	pthread_mutex_lock(&db->lock);
	is_written = wrep_txn_is_plain(db) && !wrep_retry_must_wait(db);
	is_due = is_written && !awaits_piece(db) && wrep_db_may_go_on(db);
	pthread_mutex_unlock(&db->lock);
	if (is_due)
		commit(db);
	return is_written;
}

/* Each commit stops the writer, so an upload that has gathered this much gets a longer interval. So does the beginning
 * of a database, which SQLite would take for damaged once it is committed. */
#define BULK_BYTES (16U << 20)
#define BULK_INTERVAL_MS 5000U

/* Has the commit interval of the regular file's writes passed, and may they be committed now? */
static bool is_late(struct wrep_db *db, uint64_t now_ms) REQUIRES(db->lock)
{
	uint64_t interval_ms = db->w->config.commit_interval_ms;

	if (interval_ms < BULK_INTERVAL_MS && db->overlay &&
	    (wrep_overlay_bytes_with(db->overlay, 0, 0) > BULK_BYTES ||
	     (db->txn.has_header && !wrep_overlay_is_image(db))))
		interval_ms = BULK_INTERVAL_MS;
	return db->txn.since_ms + interval_ms <= now_ms && !awaits_piece(db) &&
	       !wrep_retry_must_wait(db);
}

void wrep_plain_tick(struct wrep *w)
{
	const uint64_t now = wrep_now_ms();
	struct wrep_db *db;
	bool stays = false, looked = false;

	if (!atomic_exchange(&w->txns->plain_written, false))
		return;
	WREP_EACH_USED_DB(db, w) {
		bool is_written, is_due;

		pthread_mutex_lock(&db->lock);
		is_written = db->txn.kind == WREP_TXN_PLAIN;
		is_due = !db->opens || (is_written && is_late(db, now));
		pthread_mutex_unlock(&db->lock);
		if (is_written && is_due)
			commit(db);
		stays |= is_written;
		looked = true;
	}
	if (stays || !looked)
		atomic_store(&w->txns->plain_written, true);
}
