/* What the -wal, the -shm and the -journal of a database have in common. See ops.h. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include "apply/opening.h"
#include "base/attr.h"
#include "base/report.h"
#include "db/files.h"
#include "db/journal.h"
#include "db/previous.h"
#include "db/sides.h"
#include "db/users.h"
#include "file/leftover.h"
#include "file/ops.h"
#include "file/pair.h"
#include "txn/proxy.h"
#include "txn/waits.h"

#define RELEASE_POLL_MS 5

/* Refuses the open of a side file by a program that does not have its database open. What that copies there would count as
 * the applications' transactions. If it is an SQLite, it takes the file for that of another database: it would play the
 * journal back, and remove it. */
int wrep_side_refuse_stranger(struct wrep_file *f, int flags, const char *what, struct wrep_op *op)
{
	struct wrep_db *db = f->db;

	if (!wrep_opens_as(flags, WREP_COPIER)) {
		wrep_users_log_stranger(db, op->tid, what);
		return -EISDIR; /* after any other error SQLite tries to open it for reading */
	}
	if (db->opens && !wrep_wait_is_late(op))
		return wrep_wait_closed(op, db, 0);
	wrep_logf(
		db->w, 'W',
		"refused to write over a file that is in use name=%s: close the database, and copy "
		"the database itself first",
		f->name);
	return -EBUSY;
}

int wrep_side_refuse_emptying(const struct wrep_file *f)
{
	wrep_logf(f->db->w, 'W',
		  "refused to empty a file that holds transactions, or is in use name=%s: "
		  "close the database, and copy the database itself first",
		  f->name);
	return -EBUSY;
}

/* Empties the side file for O_TRUNC, if `checks` allow that. Copiers use that flag, and so do some programs' own VFS. */
static int empty(struct wrep_file *f, const struct wrep_side_checks *checks) REQUIRES(f->db->lock)
{
	struct stat st;
	int rc;

	if (fstat(f->fd, &st) < 0)
		return -errno;
	if (!st.st_size)
		return 0;
	rc = checks->admit_emptying(f);
	if (rc)
		return rc;
	wrep_journal_forget(f);
	return ftruncate(f->fd, 0) < 0 ? -errno : 0;
}

static int open_checked(struct wrep_file *f, int flags, struct wrep_op *op,
			const struct wrep_side_checks *checks) REQUIRES(f->db->lock)
{
	int rc = wrep_file_admit_open(f);

	/* No SQLite opens a -wal only for writing. A program that has just copied the database still counts as its user, but the
	 * daemon's wal-index would not know the copied frames. */
	if (!rc && f->kind == WREP_WAL && (flags & O_ACCMODE) == O_WRONLY && f->db->opens &&
	    !wrep_proxy_reopens(f, flags, op->tid))
		rc = wrep_side_refuse_stranger(f, flags, "the -wal", op);
	if (!rc)
		rc = checks->admit(f, flags, op);
	if (!rc)
		rc = wrep_file_opened(f, flags, false, op);
	if (!rc)
		wrep_side_opened(f, flags);
	if (rc)
		return rc;
	rc = flags & O_TRUNC ? empty(f, checks) : 0;
	if (rc)
		wrep_db_unpin(f->db);
	else if (f->kind != WREP_JOURNAL && f->side_opens < UINT8_MAX)
		f->side_opens++;
	return rc;
}

int wrep_side_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op,
		   const struct wrep_side_checks *checks)
{
	struct wrep_db *db = f->db;
	int rc = internal ? 0 : wrep_stale_admit_open(db, f, flags, op);

	/* After the removal the open gets -ESTALE, and the kernel creates the file. */
	if (!rc && !internal && ((flags & O_TRUNC) || wrep_pair_replaces(f, flags)))
		rc = wrep_leftover_remove(db->w, f->name, op);
	if (!rc) {
		pthread_mutex_lock(&db->lock);
		rc = internal ? wrep_file_opened(f, flags, true, op)
			      : open_checked(f, flags, op, checks);
		pthread_mutex_unlock(&db->lock);
	}
	return wrep_file_cannot_open(db, rc);
}

int wrep_side_setattr(struct wrep_file *f, const struct wrep_attr *attr, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	int rc;

	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, false);
	pthread_mutex_unlock(&db->lock);
	if (rc)
		return wrep_file_cannot_open(db, rc);
	rc = f->fd < 0 ? -ESTALE : wrep_attr_set(f->fd, attr);
	wrep_file_unpin_db(db);
	return rc;
}

static void count_release(struct wrep_file *f, struct wrep_handle *handle, bool internal)
	REQUIRES(f->db->lock)
{
	if (!internal && f->side_opens && f->side_opens < UINT8_MAX)
		f->side_opens--;
}

void wrep_side_release(struct wrep_file *f, struct wrep_handle *handle, bool internal)
{
	wrep_db_file_release(f, handle, internal, count_release);
}

bool wrep_side_is_mistaken(struct wrep_db *db, const struct wrep_op *op)
{
	if (!wrep_previous_has_writer(db, op->tid, true))
		return false;
	wrep_users_log_stranger(db, op->tid, "the removal of a side file");
	return true;
}

/* May an unidentified thread remove `f`, although it may be closing a previous database? Only if nobody has `f` open. SQLite
 * closes its own -wal first, but the RELEASE may be late. It ignores that its -shm stays. 0, WREP_AGAIN or -EBUSY. */
static int admit_unidentified(struct wrep_db *db, const struct wrep_file *f, struct wrep_op *op)
	REQUIRES(db->lock)
{
	if (!f->side_opens || !wrep_previous_is_open(db->w, db->name))
		return 0;
	if (f->kind == WREP_WAL && !wrep_wait_is_late(op))
		return wrep_wait_change(op, NULL, 0, RELEASE_POLL_MS);
	return -EBUSY;
}

int wrep_side_admit_unlink(struct wrep_db *db, enum wrep_kind kind, struct wrep_op *op)
{
	/* Under the fence the daemon's SQLite has both open. */
	if (db->pending || (wrep_db_is_fenced(db) && db->local.wal_mode))
		return -EBUSY;
	/* Open connections would go on with the old files, and the next one would make new files. */
	if (db->opens && (wrep_users_is_stranger(db, op->tid) || wrep_side_is_mistaken(db, op)))
		return -EBUSY;
	return op->tid ? 0 : admit_unidentified(db, db->files[kind], op);
}
