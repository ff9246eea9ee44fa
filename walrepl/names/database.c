/* A database is created, removed, or gets other attributes: what the applier does to its files then. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "apply/applier.h"
#include "apply/apply.h"
#include "apply/fence.h"
#include "apply/opening.h"
#include "base/attr.h"
#include "base/io.h"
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
#include "db/permission.h"
#include "db/spool.h"
#include "db/state_files.h"
#include "db/table.h"
#include "fresh/reader.h"
#include "fresh/stale.h"
#include "kind/role.h"
#include "local/orphan.h"
#include "local/undecided.h"
#include "names/hard_link.h"
#include "names/names.h"
#include "names/namesake.h"
#include "pages/pagesum.h"
#include "record/entry.h"
#include "scope.h"
#include "snapshot/restore.h"
#include "state/parts.h"
#include "state/version.h"
#include "txn/abort.h"
#include "txn/proposal.h"
#include "txn/sender.h"
#include "txn/streaming.h"
#include "txn/txn.h"

/* Applications have had it open before it was there, and cannot write so far. Not on a node that does not lead,
 * afterwards either: its fence takes over the mount's lock, without a moment between. */
static void hand_to_fence(struct wrep *w, struct wrep_db *db)
{
	int rc = wrep_db_may_begin(db) || db->link ? 0 : wrep_fence_close(db);

	if (rc && rc != -EBUSY && !wrep_out_of_descriptors(w, rc, db->name))
		wrep_logf(w, 'E', "cannot close the write fence of a new database name=%s error=%s",
			  db->name, strerror(-rc));
	if (rc)
		wrep_fences_settle_later(w);
}

/* ---- the work ---------------------------------------------------------------------------------------- */

#define SETTLE_MS 2 /* between looks at whether a transaction has been decided */

struct change_work {
	struct wrep_work work; /* first */
	int open_flags;	       /* a CREATE with `op` */
	uint64_t logged;       /* that the disk is full */
};

static void adopt_reader(struct wrep_file *f, bool internal) REQUIRES(f->db->lock)
{
	struct wrep_op nobody = {0};
	int rc = wrep_file_opened(f, 0, internal, &nobody);

	assert(!rc);
}

/* What was copied beside it is to stay. */
static void adopt_copier(struct wrep_file *f, bool internal) REQUIRES(f->db->lock)
{
	struct wrep_op nobody = {0};
	int rc = wrep_file_opened(f, O_WRONLY, internal, &nobody);

	assert(!rc);
}

/* An empty file of this node had the name: it is the database's now. Returns whether applications have it open.
 * db->lock held. */
static bool take_over(struct wrep_file *f, bool copies) REQUIRES(f->db->lock)
{
	int reserved;
	bool opened = wrep_local_becomes(f, copies ? adopt_copier : adopt_reader, &reserved);

	wrep_db_reserved(f->db, reserved);
	return opened;
}

static int open_new(struct wrep *w, const char *name, mode_t mode)
{
	int fd = openat(w->config.data_fd, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, mode);

	return fd < 0 ? -errno : fd;
}

/* A regular file is left from before a restart. It is not reused: a rename's manifest names the new file without syncing it,
 * so a power cut would bring the previous content back. 0 or -errno. */
static int free_name(struct wrep *w, const char *name, uint64_t index)
{
	struct stat st;

	if (fstatat(w->config.data_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	if (!S_ISREG(st.st_mode))
		return wrep_make_way(w, name, index);
	return unlinkat(w->config.data_fd, name, 0) < 0 ? -errno : 0;
}

/* Make its file. 0 or -errno. */
static int make_file(struct change_work *c, mode_t mode, int *fd)
{
	const char *name = c->work.db->name;
	struct wrep *w = c->work.db->w;
	int rc = wrep_side_files_remove(w, name); /* of one that a restart does not know */

	if (rc)
		return rc;
	if (!c->work.op && wrep_room_delays_name(w))
		return -ENOSPC;
	*fd = open_new(w, name, mode);
	if (*fd == -ENOENT) {
		wrep_dirs_remake(w, name);
		*fd = open_new(w, name, mode);
	}
	if (*fd == -EEXIST) {
		rc = free_name(w, name, c->work.index);
		if (!rc)
			*fd = open_new(w, name, mode);
	}
	return rc ? rc : *fd < 0 ? *fd : 0;
}

/* What the CREATE entry `e` says. 0 or -errno. */
static int set_first_attributes(const struct wrep_db *db, int fd, const struct wrep_entry *e)
{
	const int rc = wrep_attr_own(fd, e->mode, e->uid, e->gid);

	return rc || !db->link ? rc : wrep_attr_set_mtime(fd, e->mtime_ns);
}

static bool is_retired(struct wrep_db *db)
{
	bool retired;

	pthread_mutex_lock(&db->lock);
	retired = db->life == WREP_RETIRED;
	pthread_mutex_unlock(&db->lock);
	return retired;
}

static void create(struct wrep *w, struct wrep_work *work, const struct wrep_entry *e)
{
	struct change_work *c = (struct change_work *)work;
	struct wrep_db *db = c->work.db;
	struct wrep_file *f = NULL;
	int fd = -1, open_rc = 0, rc;
	bool copies = c->work.op && !db->link && wrep_opens_as(c->open_flags, WREP_COPIER);
	bool adopted = false;

	/* A database that a later entry removes is created all the same. A manifest that is written in between must have its
	 * name, or the entries after that manifest would decide otherwise when they are replayed. */
	if (is_retired(db)) { /* what has the name now is another's */
		wrep_work_end(&c->work, -EIO);
		return;
	}
	rc = make_file(c, e->mode, &fd);
	if (wrep_is_shortage(rc)) {
		wrep_put_off_for_space(w, work, db->name, rc, &c->logged);
		return;
	}
	if (rc == 0)
		rc = set_first_attributes(db, fd, e);
	if (rc == 0)
		open_rc = wrep_proposal_confirm_exclusive(w, work, db->name);
	wrep_orphans_meet(w, db->name, c->work.index);
	pthread_mutex_lock(&db->lock);
	if (rc == 0)
		rc = wrep_db_place_file(db, WREP_DB, fd, 0);
	if (rc == 0) {
		f = db->files[WREP_DB];
		adopted = take_over(f, copies);
		/* (An application that only makes it begins nothing.) */
		if (c->work.op && !open_rc)
			open_rc = wrep_descriptor_is_spare(w, f->fd)
					  ? -EMFILE
					  : wrep_file_opened(f, copies ? O_WRONLY : 0, false,
							     c->work.op);
		if (c->work.op && !open_rc)
			c->work.op->file = wrep_file_ref(f);
		f->is_new = c->work.op;
		wrep_db_close_unpinned(db);
	}
	pthread_mutex_unlock(&db->lock);
	if (rc == 0) {
		wrep_db_show(db, c->work.index);
		wrep_dir_touch(w, db->name);
	}
	/* Who asked for it may write as soon as he is answered, unless writers pause, or another node leads by now. */
	if (adopted || (c->work.op && !copies && !wrep_db_may_begin(db)))
		hand_to_fence(w, db);
	wrep_db_unreserve(db); /* the fence has it, or nobody */
	wrep_out_of_descriptors(w, open_rc, db->name);
	wrep_work_end(&c->work, rc ? rc : open_rc);
	if (rc < 0) {
		if (fd >= 0)
			close(fd);
		if (rc == -EINVAL) /* the first message counts */
			wrep_attr_report(w, db->name, rc);
		wrep_fatalf(w,
			    "cannot create a database file name=%s error=%s; repair the disk "
			    "and mount again",
			    db->name, strerror(-rc));
	}
}

void wrep_hard_link_changed(struct wrep_db *db)
{
	const int data_fd = db->w->config.data_fd;
	struct wrep_db *file = wrep_links_follow(db);
	struct stat st;

	if (file == db || is_retired(file))
		return;
	/* This changes only the ctime. */
	if (fstatat(data_fd, file->name, &st, AT_SYMLINK_NOFOLLOW) == 0)
		utimensat(data_fd, file->name,
			  (struct timespec[]){st.st_atim, {.tv_nsec = UTIME_OMIT}},
			  AT_SYMLINK_NOFOLLOW);
	wrep_db_invalidate(file, WREP_DB, WREP_BEYOND_ALL_PAGES, 1);
}

static int read_back(int fd, const uint8_t *content, size_t len)
{
	AUTO_FREE uint8_t *found = malloc(len + 1);

	if (!found)
		abort(); /* as wrep_work_make() */
	return rlog_read_some(fd, found, len + 1, 0) == (ssize_t)len && !memcmp(found, content, len)
		       ? 0
		       : -EIO;
}

/* Gives the new file `fd` all that the CREATE entry `e` says. The node that asked for it also reads it back. */
static int write_content(const struct change_work *c, int fd, const struct wrep_entry *e)
{
	struct wrep_entry commit;
	size_t len;
	int rc;

	wrep_entry_first_commit(e, c->work.index, &commit);
	len = (size_t)wrep_entry_file_bytes(&commit);
	rc = wrep_ask_room(fd, len);
	if (!rc)
		rc = rlog_write_all(fd, commit.images, len, 0);
	if (!rc && c->work.op)
		rc = read_back(fd, commit.images, len);
	if (!rc)
		rc = set_first_attributes(c->work.db, fd, e);
	return rc ? rc : wrep_attr_set_mtime(fd, commit.mtime_ns);
}

/* The content found no room. True: a later entry has removed the file, so it is made without. The removals, which make room,
 * wait behind it. Until then its reads fail. */
static bool give_up_content(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	db->names.is_completed = false;
	db->local.half_applied = wrep_db_is_passed_over(db);
	return db->local.half_applied;
}

/* After a failure the next attempt replaces what is there. */
static int place_complete(struct change_work *c, const struct wrep_entry *e)
{
	struct wrep_db *db = c->work.db;
	AUTO_CLOSE int fd = -1;
	int rc = make_file(c, 0600, &fd);

	if (!rc && e->content.commit) {
		rc = write_content(c, fd, e);
		if (wrep_is_shortage(rc) && give_up_content(db))
			rc = 0;
	}
	if (rc)
		return rc;
	LOCK_SCOPE(db->lock);
	rc = wrep_db_place_file(db, WREP_DB, fd, 0);
	if (rc)
		return rc;
	fd = -1;
	if (e->content.commit && !db->local.half_applied) {
		wrep_db_shows(db, 1, db->id, false);
		wrep_db_written(db);
	}
	wrep_db_close_unpinned(db);
	return 0;
}

/* As create(), for a hard link or a file with content. Nothing is opened, and no local file turns into it. */
static void create_complete(struct wrep *w, struct wrep_work *work, const struct wrep_entry *e)
{
	struct change_work *c = (struct change_work *)work;
	struct wrep_db *db = work->db;
	const int rc = is_retired(db) ? -ECANCELED : place_complete(c, e);

	if (wrep_is_shortage(rc)) {
		wrep_put_off_for_space(w, work, db->name, rc, &c->logged);
		return;
	}
	if (!rc) {
		wrep_orphans_meet(w, db->name, work->index);
		wrep_db_show(db, work->index);
		wrep_local_yield(w, db->name, false);
		wrep_dir_touch(w, db->name);
		wrep_hard_link_changed(db);
	}
	wrep_work_end(work, rc ? -EIO : wrep_proposal_confirm_exclusive(w, work, db->name));
	if (rc && rc != -ECANCELED)
		wrep_fatalf(w,
			    "cannot create a %s name=%s error=%s; repair the disk and mount again",
			    e->link_to ? "hard link" : "file", db->name, strerror(-rc));
}

static void run_create(struct wrep *w, struct wrep_work *work)
{
	const char *name = work->db->name;
	struct wrep_entry e;
	const int rc = wrep_entry_decode(work->buf, &e);

	assert(!rc); /* as when it was delivered */
	wrep_namesake_arrives(w, name, work->index);
	if (e.link_to || e.content.commit)
		create_complete(w, work, &e);
	else
		create(w, work, &e);
	wrep_namesakes_remove(w, name);
}

static void run_unlink(struct wrep *w, struct wrep_work *work)
{
	struct change_work *c = (struct change_work *)work;
	struct wrep_db *db = c->work.db;
	char name[WREP_NAME_MAX + 16];
	struct wrep_file *f;
	bool retired; /* what has its names now is another's */
	bool is_outdated; /* the kernel may have pages that nobody is to read */
	int rc = 0;

	if (wrep_hard_link_is_busy(db)) {
		wrep_work_put_off(work, SETTLE_MS);
		return;
	}
	wrep_hard_link_begin_move(db);
	wrep_reader_revoke_removed(db);
	wrep_db_detach(db);
	wrep_db_hide_uncommitted(db);
	wrep_db_linger(db, !c->work.op && wrep_stale_now(w));
	pthread_mutex_lock(&db->lock);
	db->names.removal_applied = true;
	wrep_plain_let_go(db);
	retired = db->life == WREP_RETIRED;
	is_outdated = (db->overlay && !wrep_db_is_plain(db)) || wrep_db_lags(db);
	f = wrep_db_file(db, WREP_DB);
	pthread_mutex_unlock(&db->lock);
	for (int k = 0; k < 4 && !retired; k++) {
		const bool is_own = !wrep_side_is_taken(w, db->name, k);
		const bool leaves = is_own && c->work.op && k != WREP_DB;
		const int sync_result = leaves ? wrep_orphan_sync(db, k) : 0;

		wrep_db_backing_name(db, k, name);
		pthread_mutex_lock(&db->lock);
		wrep_plain_let_go(db); /* what was written or refused while the lock was free */
		wrep_txn_removed(db);
		/* As on a local disk; on other nodes they are the daemon's own. A -journal whose removal would
		 * commit what is lost with the database goes with that. */
		if (leaves && !(k == WREP_JOURNAL && db->overlay))
			wrep_orphan_leave(db, k, c->work.index, sync_result);
		if (is_own && unlinkat(wrep_dir_fd(w, k), name, 0) < 0 && errno != ENOENT)
			rc = -errno;
		if (k == WREP_JOURNAL && !db->pending)
			wrep_txn_drop(db, WREP_TXN_IDLE);
		/* A transaction may still be undecided over the -wal: it keeps the capture. */
		if (!db->pending)
			wrep_db_forget_file(db, k);
		if (!db->files[WREP_DB])
			db->name_flags |= WREP_IS_LEAVING;
		wrep_txn_unlock(db);
	}
	wrep_dir_touch(w, db->name);
	if (!retired) {
		wrep_db_hide(db, c->work.index);
		wrep_hard_link_changed(db);
		wrep_sumfile_remove(w->config.state_fd, db->id);
		wrep_wal_aside_remove(w, db->id);
		wrep_backlog_remove(db);
		wrep_difference_abandon(db);
	}
	wrep_hard_link_end_move(db, !retired);
	/* A stat of the name would go on to find what the kernel kept. */
	if (f && (!c->work.op || is_outdated))
		w->config.host.invalidate(w->config.host_ctx, f, 0, 0);
	if (!retired && !c->work.op)
		wrep_announce_name(w, db->name);
	wrep_file_unref(f);
	wrep_work_end(&c->work, rc);
	if (rc < 0)
		wrep_logf(w, 'E', "cannot remove a database file name=%s error=%s", db->name,
			  strerror(-rc));
}

/* Removes the backing file of a closed regular file before the turn of its UNLINK. The name stays until then. A restart finds
 * what any removal after the last snapshot leaves. */
static bool unlink_early(struct wrep *w, struct wrep_work *work)
{
	struct wrep_db *db = work->db;
	LOCK_SCOPE(db->lock);

	if (db->life != WREP_REMOVED || !db->files[WREP_DB] || db->pins || db->pending ||
	    db->overlay || db->names.renames_pending || db->names.was_database ||
	    wrep_db_holds_database(db) || unlinkat(w->config.data_fd, db->name, 0) < 0)
		return false;
	db->names.is_completed = db->sync.unsynced = false;
	wrep_db_close_unpinned(db);
	wrep_sumfile_remove(w->config.state_fd, db->id);
	return true;
}

void wrep_attr_report(struct wrep *w, const char *name, int rc)
{
	if (rc == -EIO) /* otherwise this node would show the previous mode or owner for good */
		wrep_fatalf(w,
			    "cannot set mode, owner or times name=%s error=%s; repair the disk and "
			    "mount again",
			    name, strerror(-rc));
	else if (rc == -EINVAL && w->config.log.is_tiebreaker) /* it would pass the wrong one on */
		wrep_fatalf(w,
			    "this tiebreaker cannot give a file its owner or group name=%s; give its "
			    "user namespace that ID, or run it without one",
			    name);
	else if (rc && rc != -ENOENT) /* it is removed, or will be fetched */
		wrep_logf(
			w, 'E',
			"cannot set mode, owner or times on this node; remove the cause and set them "
			"again name=%s error=\"%s\"",
			name, strerror(-rc));
}

static void run_setattr(struct wrep *w, struct wrep_work *work)
{
	struct change_work *c = (struct change_work *)work;
	struct wrep_db *db = c->work.db;
	struct wrep_file *f;
	struct wrep_entry e;
	int rc = wrep_entry_decode(c->work.buf, &e);

	pthread_mutex_lock(&db->lock);
	/* After a restart a regular or empty file can have a later commit, whose time must stay. */
	if (!rc && e.type == WREP_ENTRY_SETATTR && db->local.index > work->index &&
	    (db->state.plain || !db->state.sum.page_count))
		e.setattr.mtime_omit = true;
	if (!rc)
		rc = db->life == WREP_RETIRED || !db->files[WREP_DB] ? -ENOENT
								     : wrep_db_pin(db, true);
	f = rc ? NULL : wrep_db_file(db, WREP_DB);
	pthread_mutex_unlock(&db->lock);
	if (!rc) {
		struct wrep_attr attr = wrep_entry_attr(&e);

		if (e.type == WREP_ENTRY_CREATE)
			rc = set_first_attributes(db, f->fd, &e);
		else
			rc = wrep_attr_set(f->fd, &attr);
	}
	pthread_mutex_lock(&db->lock);
	wrep_db_touch(db);
	if (f && !rc && (e.setattr.valid & WREP_ATTR_TIMES))
		f->is_new = false;
	if (!rc && e.type == WREP_ENTRY_SETATTR) /* of the times, a repair sets only the mtime */
		db->local.set_attributes |=
			e.setattr.valid & ~(e.setattr.mtime_omit ? WREP_ATTR_TIMES : 0);
	if (f)
		wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(f);
	if (wrep_is_shortage(rc)) {
		wrep_put_off_for_space(w, work, db->name, rc, &c->logged);
		return;
	}
	wrep_attr_report(w, db->name, rc);
	if (!c->work.op) /* an application's own change the kernel knows by the reply */
		wrep_db_invalidate(db, WREP_DB, WREP_BEYOND_ALL_PAGES, 1);
	wrep_work_end(&c->work, rc);
}

/* ---- committed entries -------------------------------------------------------------------------------- */

static const struct wrep_work_ops create_ops = {
	.name = "create",
	.run = run_create,
	.follows_log = true,
};

static const struct wrep_work_ops hard_link_ops = {
	.name = "link",
	.run = run_create,
	.follows_log = true,
};

static const struct wrep_work_ops unlink_ops = {
	.name = "unlink",
	.run = run_unlink,
	.free_room = unlink_early,
	.follows_log = true,
};

static const struct wrep_work_ops setattr_ops = {
	.name = "setattr",
	.run = run_setattr,
	.follows_log = true,
};

/* Takes `req`. */
static void push(const struct wrep_work_ops *ops, struct wrep_db *db, uint64_t index,
		 struct rlog_buf *buf, struct rlog_request *req)
{
	struct change_work *c = wrep_db_work_make(sizeof *c, ops, db);

	wrep_work_carries_out(&c->work, index, buf);
	wrep_proposal_take_op(req, &c->work, &c->open_flags);
	if (ops != &setattr_ops) {
		wrep_work_is_about(&c->work, WREP_LANE_NAMES);
		wrep_namesake_order(db->w, &c->work);
	}
	wrep_work_is_about(&c->work, db->id);
	wrep_hard_link_order(db, &c->work);
	wrep_queue_push(db->w->queue, &c->work);
}

void wrep_create_queue(struct wrep_db *db, struct rlog_buf *buf, struct rlog_request *req)
{
	push(wrep_db_is_hard_link(db) ? &hard_link_ops : &create_ops, db, db->id, buf, req);
}

void wrep_unlink_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
		       struct rlog_request *req)
{
	push(&unlink_ops, db, index, buf, req);
}

void wrep_setattr_queue(struct wrep_db *db, uint64_t index, struct rlog_buf *buf,
			struct rlog_request *req)
{
	push(&setattr_ops, db, index, buf, req);
}

void wrep_create_redo(struct wrep_db *db, struct rlog_buf *buf)
{
	bool is_unsynced;

	pthread_mutex_lock(&db->lock);
	is_unsynced = db->state.index == db->id;
	pthread_mutex_unlock(&db->lock);
	if (is_unsynced && !wrep_db_is_hard_link(db))
		wrep_setattr_queue(db, db->id, buf, NULL);
}

void wrep_db_unlinked(struct wrep_db *db, bool is_own)
{
	const bool is_late = !is_own && wrep_stale_now(db->w);
	struct wrep_parts *dead;

	pthread_mutex_lock(&db->lock);
	wrep_db_end(db, WREP_REMOVED);
	if (is_late)
		wrep_txn_removed_late(db);
	db->names.is_completed = wrep_is_ready(db->w) &&
				 (wrep_db_may_linger(db) || (db->opens && db->extra->dormancy.state));
	wrep_db_check(db);
	dead = wrep_version_take_parts(&db->state);
	wrep_streaming_forget(db);
	wrep_txn_unlock(db);
	wrep_apply_queue_drop(db->w, wrep_spool_take(dead));
	wrep_db_remove(db);
}
