/* A database that nobody has open any more is complete in its file, as after a clean close.
 *
 * A process that is killed leaves its -wal, or a hot -journal. SQLite would see to these when it opens the database
 * next; but who copies or moves the file alone would lose what the -wal holds, or get half a transaction. So
 * when the last application has gone the applier does what SQLite does at the last close: the daemon's own SQLite
 * copies the frames into the file and cuts the -wal, under the locks that all others respect (a -wal is never
 * started over beside them), and only when no manifest counts on its frames (snapshot/wal_hold.c); then -wal
 * and -shm go, unless a program has seen them (db/sides.h).
 * What the dead process wrote under a -journal is forgotten with it: it was never committed
 * (but where the -journal names a super-journal: who comes next finds out what became of that).
 * An open that finds something left, with nobody else in, comes through the applier and waits for that.
 *
 * Nothing hangs on it: what cannot be done now (no room on the disk, say) is left to whoever opens the database.
 */
#include "apply/last_close.h"

#include <assert.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include "apply/fence.h"
#include "apply/inside.h"
#include "base/phase.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/dir_times.h"
#include "db/files.h"
#include "db/namesakes.h"
#include "db/permission.h"
#include "db/sides.h"
#include "db/table.h"
#include "record/entry.h"
#include "sqlite/formats.h"
#include "txn/sender.h"
#include "txn/waits.h"

static bool is_idle(const struct wrep_db *db) REQUIRES(db->lock)
{
	return !db->opens && db->life == WREP_LIVE && !db->local.damaged &&
	       !db->local.half_applied && !db->pending && db->files[WREP_DB];
}

/* Of a side file in the backing directory, which need not be open. st_nlink 0: there is none. db->lock held. */
static struct stat look(struct wrep_db *db, enum wrep_kind kind)
{
	char name[WREP_NAME_MAX + 16];
	struct stat st;

	wrep_db_backing_name(db, kind, name);
	return fstatat(wrep_dir_fd(db->w, kind), name, &st, AT_SYMLINK_NOFOLLOW) < 0
		       ? (struct stat){0}
		       : st;
}

/* Does the dead process's transaction span several databases? What became of it SQLite finds out. db->lock
 * held. */
static bool is_of_several(struct wrep_db *db)
{
	char name[WREP_NAME_MAX + 16], super[WREP_SUPER_PATH_MAX];
	bool is;
	int fd;

	wrep_db_backing_name(db, WREP_JOURNAL, name);
	fd = openat(db->w->config.data_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	is = fd < 0 || wrep_journal_super(fd, super);
	if (fd >= 0)
		close(fd);
	return is;
}

bool wrep_last_close_is_due(struct wrep_db *db)
{
	if (!is_idle(db) || wrep_db_is_plain(db))
		return false;
	if (db->overlay)
		return db->txn.kind == WREP_TXN_JOURNALED && !is_of_several(db);
	return !wrep_side_is_taken(db->w, db->name, WREP_WAL) && look(db, WREP_WAL).st_size > 0;
}

/* The checkpoint is done, and nobody gets in before this is over. */
static void remove_unseen(struct wrep_db *db)
{
	char name[WREP_NAME_MAX + 16];

	wrep_dir_times_freeze(db->w, db->name);
	pthread_mutex_lock(&db->lock);
	assert(db->apply.last_closing);
	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_SHM; kind++) {
		if (!is_idle(db) || wrep_db_is_fenced(db) || !wrep_sides_wal_is_empty(db) ||
		    wrep_side_is_known(db->files[kind]) || wrep_side_is_taken(db->w, db->name, kind))
			continue;
		wrep_db_backing_name(db, kind, name);
		if (unlinkat(wrep_dir_fd(db->w, kind), name, 0) == 0)
			wrep_db_forget_file(db, kind);
	}
	wrep_txn_unlock(db);
	wrep_dir_times_thaw(db->w, db->name);
}

void wrep_last_close(struct wrep_db *db)
{
	bool due, fetching = wrep_fetching(db->w);
	int rc;

	assert(wrep_is_applier(db->w));
	pthread_mutex_lock(&db->lock);
	due = !fetching && wrep_last_close_is_due(db);
	db->apply.last_closing = due; /* until it is over nobody gets in */
	pthread_mutex_unlock(&db->lock);
	if (!due)
		return;
	rc = wrep_fence_last_checkpoint(db);
	if (!rc)
		remove_unseen(db);
	else if (wrep_db_may_begin(db))
		wrep_db_detach(db);
	pthread_mutex_lock(&db->lock);
	db->apply.last_closing = false;
	pthread_mutex_unlock(&db->lock);
}

static void run(struct wrep *w, struct wrep_work *work)
{
	(void)w;
	wrep_last_close(work->db);
}

static const struct wrep_work_ops last_close_ops = {.name = "last close", .run = run};

void wrep_last_close_later(struct wrep_db *db)
{
	struct wrep_work *work;

	if (db->apply.last_closing)
		return;
	db->apply.last_closing = true;
	work = wrep_db_work_make(sizeof *work, &last_close_ops, db);
	wrep_work_is_about(work, db->id);
	wrep_txn_push_later(db, work);
}

struct detach_work {
	struct wrep_work work; /* first */
	struct wrep_request *request;
};

static void wake(struct wrep *w, struct wrep_work *work)
{
	wrep_wait_wake(w, ((struct detach_work *)work)->request, 0);
}

static void run_detach(struct wrep *w, struct wrep_work *work)
{
	struct wrep_db *db = work->db;
	bool detaches = !work->amid && !wrep_fetching(w);

	if (detaches)
		wrep_last_close(db);
	pthread_mutex_lock(&db->lock);
	detaches = detaches && is_idle(db);
	if (detaches) /* under the lock, so that the next open asks for a new fence */
		wrep_db_unfence(db);
	pthread_mutex_unlock(&db->lock);
	if (detaches)
		wrep_db_detach(db);
	wake(w, work);
}

/* The request fails rather than wait for a deferred job, because the kernel keeps the directory locked. */
static bool detach_overtakes(const struct wrep_work *work)
{
	return true;
}

int wrep_last_close_await(struct wrep_db *db, struct wrep_op *op)
{
	static const struct wrep_work_ops ops = {.name = "detach",
						 .run = run_detach,
						 .cancel = wake,
						 .overtakes = detach_overtakes};
	struct detach_work *d;

	if (op->notes.has_detached || !op->request)
		return 0;
	op->notes.has_detached = true;
	d = wrep_db_work_make(sizeof *d, &ops, db);
	d->request = wrep_wait_for_step(op);
	wrep_work_is_about(&d->work, db->id);
	wrep_txn_push_later(db, &d->work);
	return WREP_AGAIN;
}
