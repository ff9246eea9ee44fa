/* A local file (local/local.h) gets a replicated name: one that --local names is renamed, or one of O_TMPFILE is linked. The
 * target changes from one content to the other at once, on every node:
 *
 *   1. a CREATE entry makes a staging file, which no listing shows
 *   2. the content of the local file is written to the staging file, and committed
 *   3. a RENAME entry gives the staging file the target's name
 *   4. the local file loses its name, and its open handles continue with the replicated file
 *
 * The local file is only read until step 3 has taken effect. After a failure or a crash at any earlier step it is
 * intact, and the rename can be repeated.
 *
 * Where only the leader writes, a small file takes steps 1 and 2 by one entry (txn/content.h).
 *
 * A staging name holds the node's id and the lowest slot that no other promotion of this node uses. A staging file
 * that could not be removed (leadership moved, the daemon died) is therefore met again, and removed, by the next
 * promotion in that slot.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/holes.h"
#include "base/report.h"
#include "base/work.h"
#include "db/db.h"
#include "db/files.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "db/permission.h"
#include "db/table.h"
#include "db/users.h"
#include "file/file.h"
#include "local/local.h"
#include "local/undecided.h"
#include "names/names.h"
#include "record/entry.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "txn/content.h"
#include "txn/proposal.h"
#include "txn/recast.h"
#include "txn/sender.h"
#include "txn/unjournaled.h"
#include "unnamed.h"
#include "whole.h"

#define SLICE_BYTES (1u << 20) /* are copied at once */
#define AGAIN_MS 2	       /* between looks at whether a commit has been decided */
#define STAGING_SIZE 64

struct wrep_promotion {
	struct wrep_op op;     /* first; of the step that is under way */
	struct wrep_op *asked; /* the rename */
	struct wrep *w;
	struct wrep_promotion *next; /* w->lock; in ascending order of slots */
	unsigned slot;
	char staging[STAGING_SIZE];
	struct wrep_file *local;   /* a reference; frozen */
	struct stat st;		   /* of the local file */
	char *content;		   /* room for a slice; of a symbolic link its target */
	uint64_t copied_bytes;
	bool is_open;		   /* `handle` */
	bool is_whole;		   /* `content` has all of the file, and one entry can carry that */
	struct wrep_file *staged;  /* a reference, from step 1 on */
	struct wrep_handle handle; /* of `staged` */
	int error;		   /* why it failed, while the staging file is removed */
	char from[WREP_PATH_MAX + 1];
	struct wrep_entry rename; /* of step 3 */
};

typedef void step_fn(struct wrep_op *op, int result);

/* The op for the next call, whose result `step` gets. */
static struct wrep_op *then(struct wrep_promotion *p, step_fn *step)
{
	p->op = (struct wrep_op){.done = step, .handle = &p->handle, .in_vain = p->asked->in_vain};
	return &p->op;
}

/* `rc` is what a call with then()'s op returned. `p` may be freed afterwards. */
static void proceed(struct wrep_promotion *p, int rc)
{
	if (rc != WREP_PENDING)
		p->op.done(&p->op, rc);
}

/* ---- staging names ------------------------------------------------------------------------------- */

bool wrep_promotion_is_staging(const char *path)
{
	return wrep_path_is_staging(path);
}

static void take_slot(struct wrep_promotion *p)
{
	struct wrep_promotion **at = &p->w->promotions;

	pthread_mutex_lock(&p->w->lock);
	for (; *at && (*at)->slot == p->slot; at = &(*at)->next)
		p->slot++;
	p->next = *at;
	*at = p;
	pthread_mutex_unlock(&p->w->lock);
	snprintf(p->staging, sizeof p->staging, WREP_STAGING_PREFIX "%" PRIx64 "-%u", p->w->node_id,
		 p->slot);
}

static void free_slot(struct wrep_promotion *p)
{
	struct wrep_promotion **at = &p->w->promotions;

	pthread_mutex_lock(&p->w->lock);
	while (*at != p)
		at = &(*at)->next;
	*at = p->next;
	pthread_mutex_unlock(&p->w->lock);
}

/* ---- the end ------------------------------------------------------------------------------------- */

static void finish(struct wrep_promotion *p, int result)
{
	struct wrep_op *asked = p->asked;

	assert(result != WREP_PENDING);
	free_slot(p);
	wrep_local_thaw(p->local);
	wrep_file_unref(p->local);
	wrep_file_unref(p->staged);
	free(p->content);
	free(p);
	asked->done(asked, result);
}

static void create_staging(struct wrep_promotion *p);

static void staging_removed(struct wrep_op *op, int result)
{
	struct wrep_promotion *p = (struct wrep_promotion *)op;

	if (p->error || result)
		finish(p, p->error ? p->error : result);
	else
		create_staging(p);
}

static void staging_found(struct wrep_op *op, int result)
{
	struct wrep_promotion *p = (struct wrep_promotion *)op;
	struct wrep_file *f = op->file;

	if (result) {
		staging_removed(op, result);
		return;
	}
	const struct wrep_entry e = {.type = WREP_ENTRY_UNLINK, .db_id = f->db->id};

	wrep_file_release(f, NULL, false);
	result = wrep_propose(p->w, f->db, &e, 0, then(p, staging_removed));
	wrep_file_unref(f);
	proceed(p, result);
}

/* An UNLINK entry names a file by its id. After a RENAME with an unknown outcome that id may be the target's. So a
 * CREATE entry, which follows any such RENAME in the log, first finds out which file has the staging name. */
static void remove_staging(struct wrep_promotion *p)
{
	const struct wrep_new_file as = {.mode = 0600, .flags = O_PATH}; /* it may be a link */

	proceed(p, wrep_database_create(p->w, p->staging, &as, true, then(p, staging_found)));
}

static bool submits_entries(struct wrep *w)
{
	return wrep_delegating(w) ? wrep_writers_may_go_on(w) : wrep_leads(w);
}

/* There is a staging file, or there may be one. */
static void fail(struct wrep_promotion *p, int error)
{
	p->error = error;
	if (submits_entries(p->w))
		remove_staging(p);
	else
		finish(p, error);
}

/* Before step 3 an unknown outcome concerns the staging file alone. If this node has lost the right to write that
 * file, the rename is refused like any other request on a follower, and the mount repeats it. */
static int staging_error(struct wrep_promotion *p, int error)
{
	const bool lost_delegation =
		wrep_delegating(p->w) && p->staged && !wrep_db_may_go_on(p->staged->db);

	return error == -EIO && (!submits_entries(p->w) || lost_delegation) ? -EROFS : error;
}

/* ---- the steps, last to first -------------------------------------------------------------------- */

static void adopt_handle(struct wrep_file *f, bool internal) REQUIRES(f->db->lock)
{
	int rc = wrep_db_pin(f->db, true); /* it is pinned already */

	assert(!rc);
	if (!internal)
		wrep_users_add(f->db, O_WRONLY);
}

/* Step 4. A database gets a new incarnation when it is renamed, so handles of the local file are revoked then. */
static int hand_over(struct wrep_promotion *p)
{
	struct wrep_db *db = p->staged->db;
	bool continues;
	int rc;

	pthread_mutex_lock(&db->lock);
	continues = db->files[WREP_DB] == p->staged && wrep_db_pin(db, true) == 0;
	rc = wrep_local_hand_over(p->local, continues ? p->staged : NULL, adopt_handle);
	if (continues)
		wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	if (!rc)
		return 0;
	wrep_logf(p->w, 'E',
		  "a renamed file keeps its previous name too; remove that name name=%s to=%s "
		  "error=\"%s\"",
		  p->local->name, p->rename.name, strerror(-rc));
	return -EIO;
}

static void close_staging(struct wrep_promotion *p)
{
	if (p->is_open)
		wrep_file_release(p->staged, &p->handle, false);
	p->is_open = false;
}

static void renamed(struct wrep_op *op, int result)
{
	struct wrep_promotion *p = (struct wrep_promotion *)op;

	if (result) {
		close_staging(p);
		fail(p, result);
		return;
	}
	result = hand_over(p);
	close_staging(p);
	finish(p, result);
}

/* Step 3. */
static void committed(struct wrep_op *op, int result)
{
	struct wrep_promotion *p = (struct wrep_promotion *)op;

	/* As an open upload, a database keeps its handles. Those of an unnamed file cannot be SQLite's. */
	if (result || !wrep_path_is_unnamed(p->from))
		close_staging(p);
	if (result) {
		fail(p, staging_error(p, result));
		return;
	}
	op = then(p, renamed);
	op->tid = p->asked->tid;
	op->target = p->asked->target;
	proceed(p, wrep_db_rename(p->staged->db, &p->rename, op));
}

static struct wrep_attr times_of(const struct stat *st)
{
	return (struct wrep_attr){
		.valid = WREP_ATTR_TIMES,
		.atime = st->st_atim,
		.mtime = st->st_mtim,
	};
}

static void written(struct wrep_op *op, int result)
{
	struct wrep_promotion *p = (struct wrep_promotion *)op;
	const struct wrep_attr times = times_of(&p->st);
	struct wrep_db *db = p->staged->db;

	if (result) {
		committed(op, result);
		return;
	}
	pthread_mutex_lock(&db->lock);
	wrep_unjournaled_set_times(db, &times);
	if (db->txn.state == WREP_TXN_WRITING && wrep_any_side_is_taken(p->w, p->rename.name))
		result = wrep_recast_as_regular(db, then(p, committed)); /* see pair.h */
	wrep_txn_unlock(db);
	proceed(p, result ? result : wrep_file_sync(p->staged, then(p, committed)));
}

static int copy_slice(struct wrep_promotion *p)
{
	int rc = wrep_local_open(p->local, 0, true);
	size_t len;

	if (rc)
		return rc;
	len = wrep_holes_next_piece(p->local->fd, (uint64_t)p->st.st_size, &p->copied_bytes,
				    SLICE_BYTES);
	rc = rlog_read_exact(p->local->fd, p->content, len, p->copied_bytes);
	wrep_file_release(p->local, NULL, true);
	if (!rc)
		rc = wrep_file_write(p->staged, p->content, len, p->copied_bytes, then(p, written));
	assert(rc != WREP_PENDING);
	p->copied_bytes += rc ? 0 : len;
	return rc;
}

/* Each slice is a new work at the end of the applier's queue, so it holds up no commit that it may have to wait for. */
struct slice_work {
	struct wrep_work work; /* first */
	struct wrep_promotion *p;
	bool pauses;
};

static void copy(struct wrep_promotion *p);

static void run_slice(struct wrep *w, struct wrep_work *work)
{
	struct slice_work *s = (struct slice_work *)work;

	if (s->pauses)
		wrep_work_put_off(work, AGAIN_MS);
	else
		copy(s->p);
	s->pauses = false;
}

static void cancel_slice(struct wrep *w, struct wrep_work *work)
{
	struct wrep_promotion *p = ((struct slice_work *)work)->p;

	close_staging(p);
	finish(p, -EIO);
}

static void copy(struct wrep_promotion *p)
{
	static const struct wrep_work_ops ops = {
		.name = "promotion",
		.run = run_slice,
		.cancel = cancel_slice,
	};
	const int rc = copy_slice(p);
	struct slice_work *s;

	if (rc ? rc != WREP_AGAIN || !p->copied_bytes : p->copied_bytes == (uint64_t)p->st.st_size) {
		written(&p->op, rc);
		return;
	}
	s = wrep_work_make(sizeof *s, &ops);
	s->p = p;
	s->pauses = rc != 0;
	wrep_queue_push(p->w->queue, &s->work);
}

/* Step 2. `op->file` is open. */
static void created(struct wrep_op *op, int result)
{
	struct wrep_promotion *p = (struct wrep_promotion *)op;
	const struct wrep_attr times = times_of(&p->st);

	if (result == -EEXIST) { /* left by an earlier promotion */
		remove_staging(p);
		return;
	}
	if (result) {
		finish(p, staging_error(p, result));
		return;
	}
	p->staged = op->file;
	p->is_open = true;
	if (S_ISLNK(p->st.st_mode))
		committed(op, 0);
	else if (!p->st.st_size)
		proceed(p, wrep_file_setattr(p->staged, &times, then(p, committed)));
	else
		copy(p);
}

/* The entry has just created the staging name, so no other file can have that yet. */
static void created_whole(struct wrep_op *op, int result)
{
	struct wrep_promotion *p = (struct wrep_promotion *)op;

	if (result)
		created(op, result);
	else if (wrep_lookup(p->w, p->staging, &p->staged) || p->staged->kind != WREP_DB)
		fail(p, -EIO);
	else
		committed(op, 0);
}

/* Step 1. */
static void create_staging(struct wrep_promotion *p)
{
	const struct wrep_new_file as = {p->st.st_mode & 07777, p->st.st_uid, p->st.st_gid,
					 O_RDWR | O_EXCL};
	const struct wrep_link link = {p->staging, p->content, p->st.st_mtim};
	struct wrep_op *op;

	if (p->is_whole) {
		const struct wrep_whole_file file = {p->staging, 0, &p->st, p->content};

		proceed(p, wrep_content_propose(p->w, &file, O_EXCL, then(p, created_whole)));
		return;
	}
	op = then(p, created);
	proceed(p, S_ISLNK(p->st.st_mode) ? wrep_link_create(p->w, &link, &as, op)
					  : wrep_database_create(p->w, p->staging, &as, false, op));
}

/* ---- the local file ------------------------------------------------------------------------------ */

/* Reads the file into `content` if it is a small regular one without holes, which has nothing to do with a database. */
static bool read_whole(struct wrep_promotion *p)
{
	const struct wrep_config *config = &p->w->config;
	const size_t size = (size_t)p->st.st_size;
	const char *to = p->rename.name;
	int rc;

	if (config->follow_writer || !config->replicates_files ||
	    (p->st.st_mode & ~(mode_t)0777) != S_IFREG || size > WREP_PUBLISH_BYTES_MAX ||
	    size > config->max_file_bytes || size > config->max_transaction_bytes ||
	    (size > WREP_PLAIN_PAGE_BYTES && (size_t)p->st.st_blocks * 512 < size))
		return false;
	if (wrep_names_is_side(to) || wrep_any_side_is_taken(p->w, to) ||
	    wrep_space_is_short(p->w, size) || wrep_local_open(p->local, 0, true))
		return false;
	rc = rlog_read_exact(p->local->fd, p->content, size, 0);
	wrep_file_release(p->local, NULL, true);
	return !rc && wrep_first_bytes(p->content, size, 0) != WREP_CONTENT_DATABASE;
}

static int prepare_content(struct wrep_promotion *p)
{
	int rc = wrep_local_stat(p->local, &p->st);

	if (rc)
		return rc;
	if (p->st.st_nlink > 1) /* its other names would stay local */
		return -EXDEV;
	p->content = malloc(p->st.st_size > WREP_LINK_MAX ? SLICE_BYTES : WREP_LINK_MAX + 1);
	if (!p->content)
		return -ENOMEM;
	p->is_whole = read_whole(p);
	return S_ISLNK(p->st.st_mode) ? wrep_local_readlink(p->local, p->content) : 0;
}

int wrep_promote(struct wrep_file *f, const char *from, const char *to, unsigned flags,
		 struct wrep_op *op)
{
	struct wrep *w = f->w;
	struct wrep_promotion *p;
	int rc;

	if (!wrep_writers_may_begin(w))
		return -EROFS;
	p = calloc(1, sizeof *p);
	rc = p ? wrep_local_freeze(f) : -ENOMEM;
	if (rc) {
		free(p);
		return rc;
	}
	p->asked = op;
	p->w = w;
	p->handle.flags = O_WRONLY;
	snprintf(p->from, sizeof p->from, "%s", from);
	p->local = wrep_file_ref(f);
	take_slot(p);
	rc = wrep_rename_entry(w, p->staging, to, flags, &p->rename);
	if (!rc)
		rc = prepare_content(p);
	if (rc)
		finish(p, rc);
	else
		create_staging(p);
	return WREP_PENDING;
}
