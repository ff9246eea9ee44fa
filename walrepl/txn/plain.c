/* See plain.h. The commit itself is that of a session without a journal (unjournaled.c). */
#include "txn/plain.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include "base/attr.h"
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/table.h"
#include "pages/overlay.h"
#include "sqlite/file_format.h"
#include "sqlite/first_bytes.h"
#include "txn/commit.h"
#include "txn/discard.h"
#include "txn/kept_attr.h"
#include "txn/losses.h"
#include "txn/revert.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/unjournaled.h"

/* It has no content, and no SQLite is about to give it some. db->lock held. */
static bool is_open_to_all(const struct wrep_db *db)
{
	return db->w->config.replicates_files && !db->state.sum.page_count && !db->overlay &&
	       !db->pending && !db->unjournaled.writer;
}

/* It was removed, and is its holders' alone. db->lock held. */
static bool is_removed(const struct wrep_file *f)
{
	return f->db->files[WREP_DB] != f && f->db->life == WREP_REMOVED;
}

/* Does that process hold EXCLUSIVE, and no lock of all of the file? As file/undecided.c. */
static bool is_sqlite(struct wrep_file *f, pid_t tid)
{
	struct wrep_host *host = &f->db->w->config.host;
	void *ctx = f->db->w->config.host_ctx;
	pid_t process = tid ? host->process_of(ctx, tid) : 0;

	return process > 0 && host->may_hold_lock(ctx, process, f, WREP_SHARED_FIRST) &&
	       !host->may_hold_lock(ctx, process, f, 0);
}

bool wrep_plain_takes(struct wrep_file *f, const void *buf, size_t len, uint64_t off, pid_t tid)
{
	struct wrep_db *db = f->db;

	if (wrep_db_is_plain(db) || (is_removed(f) && is_open_to_all(db)))
		return true;
	return is_open_to_all(db) && len && !wrep_journal_is_hot(db) &&
	       !(buf && wrep_first_bytes(buf, len, off) == WREP_CONTENT_DATABASE) &&
	       !is_sqlite(f, tid);
}

bool wrep_plain_takes_open(const struct wrep_db *db, int flags)
{
	return wrep_db_is_plain(db) || ((flags & O_TRUNC) && is_open_to_all(db));
}

/* An SQLite takes the file for its database, which its header does not say: it is encrypted. Of its transactions nothing
 * would be known, so half of one could be committed. */
static int refuse_sqlite(struct wrep_db *db)
{
	wrep_logf(
		db->w, 'W',
		"write refused: SQLite takes an ordinary file for a database; one that is encrypted "
		"cannot be replicated name=%s",
		db->name);
	return -EIO;
}

/* ---- a session ------------------------------------------------------------------------------------- */

static int begin(struct wrep_file *f, pid_t tid)
{
	struct wrep_db *db = f->db;
	struct wrep_plain *p = &db->plain;
	bool begun;

	if (db->pending)
		return -EAGAIN;
	begun = db->unjournaled.writer == WREP_WRITER_PLAIN;
	if (!(begun ? wrep_writers_may_go_on(db->w) : wrep_writers_may_begin(db->w)) ||
	    wrep_db_lags(db))
		return -EROFS;
	if ((!begun || db->plain.tid != tid) && db->state.plain && is_sqlite(f, tid))
		return refuse_sqlite(db);
	if (begun)
		return 0;
	db->unjournaled = (struct wrep_unjournaled){
		.writer = WREP_WRITER_PLAIN,
		.sequence = db->unjournaled.sequence + 1,
	};
	p->since_ms = wrep_now_ms();
	p->tid = 0;
	p->several = false;
	p->writers = (struct wrep_processes){0};
	if (!p->attr_is_due)
		p->attr.valid = 0;
	return wrep_overlay_begin(f);
}

/* Something was written. */
static void wrote(struct wrep_db *db, pid_t tid)
{
	struct wrep_plain *p = &db->plain;

	clock_gettime(CLOCK_REALTIME, &p->mtime);
	db->unjournaled.times.valid = 0; /* what was set before is outdated */
	p->several |= p->tid && p->tid != tid;
	if (p->tid != tid)
		wrep_losses_add_writer(db, tid);
	p->tid = tid;
	atomic_store(&db->w->plain_written, true);
}

int wrep_plain_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off, pid_t tid)
{
	struct wrep_db *db = f->db;
	int rc;

	if (is_removed(f))
		return wrep_write_all(f->fd, buf, len, off);
	if (db->files[WREP_DB] != f)
		return -ESTALE;
	if (off + len > db->w->config.max_file_bytes)
		return -EFBIG;
	rc = begin(f, tid);
	if (!rc)
		rc = wrep_space_asked(db->w, wrep_overlay_write(db->overlay, f->fd, buf, len, off));
	if (!rc)
		wrote(db, tid);
	return rc;
}

int wrep_plain_truncate(struct wrep_file *f, uint64_t size, pid_t tid)
{
	struct wrep_db *db = f->db;
	int rc;

	if (is_removed(f))
		return ftruncate(f->fd, (off_t)size) < 0 ? -errno : 0;
	if (db->files[WREP_DB] != f)
		return -ESTALE;
	if (size > db->w->config.max_file_bytes)
		return -EFBIG;
	rc = begin(f, tid);
	if (!rc)
		rc = wrep_overlay_truncate(db->overlay, size);
	if (!rc)
		wrote(db, tid);
	return rc;
}

int wrep_plain_admit_open(struct wrep_file *f, int flags, pid_t tid)
{
	struct wrep_db *db = f->db;

	if ((flags & O_ACCMODE) == O_RDONLY && !(flags & O_TRUNC))
		return 0;
	if (!wrep_writers_may_begin(db->w))
		return -EROFS;
	return (flags & O_TRUNC) && wrep_db_is_plain(db) ? wrep_plain_truncate(f, 0, tid) : 0;
}

/* ---- its end --------------------------------------------------------------------------------------- */

void wrep_plain_let_go(struct wrep_db *db)
{
	struct wrep_file *f = db->files[WREP_DB];
	int rc;

	if (db->unjournaled.writer != WREP_WRITER_PLAIN || db->pending || !db->overlay || !f ||
	    !db->opens)
		return;
	rc = wrep_overlay_commit(db->overlay, f->fd);
	if (!rc)
		rc = wrep_attr_set(f->fd, &db->plain.attr);
	db->plain.attr_is_due = false;
	if (rc)
		wrep_logf(db->w, 'W',
			  "what was written last to a removed file is lost name=%s error=\"%s\"",
			  db->name, strerror(-rc));
}

void wrep_plain_take_back(struct wrep_db *db)
{
	struct wrep_revert what = {.trigger = WREP_TRIGGER_NONE};
	bool any;

	pthread_mutex_lock(&db->lock);
	any = db->unjournaled.writer == WREP_WRITER_PLAIN && !db->pending;
	what.sequence = db->unjournaled.sequence;
	pthread_mutex_unlock(&db->lock);
	if (any)
		wrep_revert_now(db, &what);
}

/* What nobody waits for. */
static void commit(struct wrep_db *db)
{
	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	if (db->unjournaled.writer == WREP_WRITER_PLAIN && !db->pending && db->life == WREP_LIVE)
		wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, NULL);
	wrep_txn_unlock(db);
}

bool wrep_plain_settle(struct wrep_db *db)
{
	bool is_written;

	if (!wrep_writers_may_go_on(db->w)) {
		wrep_plain_take_back(db);
		return false;
	}
	pthread_mutex_lock(&db->lock);
	is_written = db->unjournaled.writer == WREP_WRITER_PLAIN;
	pthread_mutex_unlock(&db->lock);
	if (is_written)
		commit(db);
	return is_written;
}

/* Returns whether something stays that is not committed. */
static bool tick(struct wrep_db *db, bool all, uint64_t now)
{
	bool stays, is_due;

	pthread_mutex_lock(&db->lock);
	stays = db->unjournaled.writer == WREP_WRITER_PLAIN;
	is_due = stays && (all || !db->opens || now - db->plain.since_ms >= WREP_PLAIN_LATE_MS);
	pthread_mutex_unlock(&db->lock);
	if (is_due)
		commit(db);
	return stays;
}

bool wrep_plain_tick(struct wrep *w, bool all)
{
	uint64_t now = wrep_now_ms();
	struct wrep_db **list;
	bool stay = false;
	size_t count;

	if (!atomic_exchange(&w->plain_written, false))
		return false;
	if (wrep_db_all(w, &list, &count) < 0) {
		atomic_store(&w->plain_written, true);
		return true;
	}
	for (size_t i = 0; i < count; i++) {
		stay |= tick(list[i], all, now);
		wrep_db_unref(list[i]);
	}
	free(list);
	if (stay)
		atomic_store(&w->plain_written, true);
	return stay;
}
