/* The four kinds of local files. Their content goes to the backing file. An empty ordinary file and a placeholder are undecided:
 * an operation may have the Raft log create them first (undecided.c), and is then repeated on the replicated file. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include "apply/fence.h"
#include "base/phase.h"
#include "base/report.h"
#include "db/previous.h"
#include "db/table.h"
#include "file/ops.h"
#include "kind/role.h"
#include "local/local.h"
#include "local/undecided.h"
#include "pages/playback.h"
#include "sqlite/names.h"
#include "txn/super_journal.h"

static int local_write(const struct wrep_write *w)
{
	return wrep_local_write(w->file, w->bytes, w->len, w->off, w->op);
}

static int local_truncate(const struct wrep_write *w)
{
	return wrep_local_truncate(w->file, w->off);
}

static int local_setattr(struct wrep_file *f, const struct wrep_attr *attr, struct wrep_op *op)
{
	return wrep_local_setattr(f, attr);
}

static int local_sync(struct wrep_file *f, struct wrep_op *op)
{
	return fsync(f->fd) < 0 ? -errno : 0;
}

static void local_release(struct wrep_file *f, struct wrep_handle *handle, bool internal)
{
	if (!wrep_local_release(f, internal))
		wrep_replicated_ops.release(wrep_file_now(f), handle, internal);
	else if (!internal && wrep_local_is_reserved(f) && !wrep_local_wants_fence(f))
		wrep_reserved_settle_later(f->w);
}

/* ---- files that may be undecided --------------------------------------------------------------- */

static int deciding_write(const struct wrep_write *w)
{
	const bool is_first = wrep_local_is_undecided(w->file);
	const enum wrep_content_kind kind = is_first ? wrep_undecided_judge(w) : WREP_IS_LOCAL;
	int rc;

	w->op->notes.is_plain = kind == WREP_IS_REGULAR; /* to look for locks once is enough */
	if (!is_first)
		return local_write(w);
	if (kind == WREP_IS_REFUSED)
		return -EPERM;
	if (kind != WREP_IS_LOCAL)
		return wrep_become(w->file, kind == WREP_IS_COPY ? O_WRONLY : O_RDWR, w->op);
	rc = wrep_local_write_first(w->file, w->bytes, w->len, w->off, w->op);
	if (rc != -EAGAIN && wrep_local_is_reserved(w->file))
		wrep_reserved_settle_later(w->file->w);
	return rc;
}

static int deciding_truncate(const struct wrep_write *w)
{
	const bool decides = w->off && wrep_local_is_undecided(w->file);
	const enum wrep_content_kind kind = decides ? wrep_undecided_judge(w) : WREP_IS_LOCAL;

	if (kind == WREP_IS_LOCAL)
		return local_truncate(w);
	return kind == WREP_IS_REFUSED ? -EPERM : wrep_become(w->file, O_RDWR, w->op);
}

static int deciding_allocate(const struct wrep_write *w, bool keeps_size)
{
	const bool decides = !keeps_size && wrep_local_is_undecided(w->file);
	const enum wrep_content_kind kind = decides ? wrep_undecided_judge(w) : WREP_IS_LOCAL;

	if (kind == WREP_IS_LOCAL)
		return wrep_local_allocate(w->file, w->off, keeps_size);
	if (kind == WREP_IS_REGULAR)
		return wrep_become(w->file, O_RDWR, w->op);
	return kind == WREP_IS_REFUSED ? -EPERM : -EOPNOTSUPP;
}

/* Creates on all nodes a new file that is closed or synced without content, as by `touch`, and has the request repeated.
 * -EROFS where another node leads: the mount repeats the request when this one does. */
static int replicate_empty(struct wrep_file *f, struct wrep_op *op)
{
	const int rc = wrep_become(f, O_RDWR, op);

	if (rc != WREP_AGAIN)
		wrep_local_refused(f);
	return rc;
}

static int deciding_sync(struct wrep_file *f, struct wrep_op *op)
{
	return wrep_undecided_is_replicated(f) ? replicate_empty(f, op) : local_sync(f, op);
}

/* ---- an ordinary local file -------------------------------------------------------------------- */

static int ordinary_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	const int rc = internal ? 0 : wrep_undecided_admit_open(f, flags);

	return rc ? rc : wrep_local_open(f, flags, internal);
}

/* Has another file taken the name of this new one, which no other node has ever had? */
static bool is_displaced(struct wrep_file *f)
{
	return wrep_local_is_revoked(f) && wrep_undecided_name_is_replicated(f->w, f->name);
}

/* Refuses, with -EBUSY, a copied side file whose database has come meanwhile. That hides the file, and nothing would play it. */
static int admit_hidden(struct wrep_file *f)
{
	char name[WREP_PATH_MAX + 1], base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	struct wrep_db *db;

	if (!wrep_local_name(f, name) || !wrep_names_split(name, &kind, base) ||
	    (kind != WREP_WAL && kind != WREP_JOURNAL))
		return 0;
	db = wrep_db_by_name(f->w, base);
	wrep_db_unref(db);
	if (!db || !(kind == WREP_WAL ? wrep_playback_wal_holds(f->fd)
				      : wrep_playback_journal_holds(f->fd)))
		return 0;
	wrep_logf(
		f->w, 'W',
		"not committed: a side file was copied at the same time as its database; copy it again name=%s",
		name);
	return -EBUSY;
}

/* Refuses, with -EPERM, a side file that would stay local because its first write did not show what it is. A database that is
 * copied on another node would open without it. */
static int admit_unreplicated(struct wrep_file *f)
{
	char name[WREP_PATH_MAX + 1];

	if (!wrep_local_name(f, name) || !wrep_undecided_needs_database(f, name))
		return 0;
	wrep_logf(f->w, 'W',
		  "not committed: a side file would stay on this node; remove it, and copy its "
		  "database first name=%s",
		  name);
	return -EPERM;
}

static int ordinary_flush(struct wrep_file *f, struct wrep_op *op)
{
	int rc;

	if (!wrep_handle_may_write(op->handle))
		return 0;
	if (is_displaced(f))
		return -ESTALE;
	if (wrep_undecided_is_replicated(f))
		return replicate_empty(f, op);
	rc = admit_hidden(f);
	return rc ? rc : admit_unreplicated(f);
}

static int ordinary_sync(struct wrep_file *f, struct wrep_op *op)
{
	return is_displaced(f) ? -ESTALE : deciding_sync(f, op);
}

static const struct wrep_file_ops ordinary_ops = {
	.open = ordinary_open,
	.write = deciding_write,
	.truncate = deciding_truncate,
	.allocate = deciding_allocate,
	.setattr = local_setattr,
	.release = local_release,
	.flush = ordinary_flush,
	.sync = ordinary_sync,
	.unlink = wrep_local_unlink,
};

/* ---- a placeholder ----------------------------------------------------------------------------- */

static int placeholder_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	if (wrep_opens_as(flags, WREP_COPIER) && !wrep_writers_may_begin(f->w))
		return -EROFS; /* as without the placeholder; a shell would miss the error of close */
	return wrep_local_open(f, flags, internal);
}

/* Replicates a placeholder at its close. A program that may be SQLite gets no error while this node may not write. */
static int placeholder_flush(struct wrep_file *f, struct wrep_op *op)
{
	if (wrep_handle_may_write(op->handle) &&
	    (wrep_opens_as(op->handle->flags, WREP_COPIER) || wrep_writers_may_begin(f->w)))
		return replicate_empty(f, op);
	return 0;
}

static const struct wrep_file_ops placeholder_ops = {
	.open = placeholder_open,
	.write = deciding_write,
	.truncate = deciding_truncate,
	.allocate = deciding_allocate,
	.setattr = local_setattr,
	.release = local_release,
	.flush = placeholder_flush,
	.sync = deciding_sync,
	.unlink = wrep_local_unlink,
};

/* ---- an orphaned side file (orphan.c) ---------------------------------------------------------- */

static int orphan_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	char name[WREP_PATH_MAX + 1], base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	int rc = wrep_orphan_admit_open(f, flags, internal, op);

	/* A connection to a removed database would commit into this local file. */
	if (!rc && !internal && wrep_local_name(f, name) && wrep_names_split(name, &kind, base) &&
	    wrep_previous_is_open(f->w, base))
		rc = wrep_undecided_admit_wal(f->w, name, flags);
	return rc ? rc : wrep_local_open(f, flags, internal);
}

/* Refuses the write, because the next database of that name would drop it. */
static int orphan_write(const struct wrep_write *w)
{
	if (wrep_local_tell_once(w->file))
		wrep_logf(w->file->w, 'W',
			  "refused to write into the side file of a removed database: remove that "
			  "file, and copy it again name=%s",
			  w->file->name);
	return -EPERM;
}

static const struct wrep_file_ops orphan_ops = {
	.open = orphan_open,
	.write = orphan_write,
	.truncate = local_truncate,
	.setattr = local_setattr,
	.release = local_release,
	.sync = local_sync,
	.unlink = wrep_local_unlink,
};

/* ---- a super-journal: its removal commits several databases ------------------------------------ */

static int super_journal_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	return wrep_local_open(f, flags, internal);
}

static const struct wrep_file_ops super_journal_ops = {
	.open = super_journal_open,
	.write = local_write,
	.truncate = local_truncate,
	.setattr = local_setattr,
	.release = local_release,
	.unlink = wrep_super_unlink,
};

const struct wrep_file_ops *wrep_local_ops_of(const struct wrep_file *f)
{
	if (wrep_local_is(f, WREP_LOCAL_ORDINARY))
		return &ordinary_ops;
	if (wrep_local_is(f, WREP_LOCAL_PLACEHOLDER))
		return &placeholder_ops;
	return wrep_local_is(f, WREP_LOCAL_ORPHAN) ? &orphan_ops : &super_journal_ops;
}
