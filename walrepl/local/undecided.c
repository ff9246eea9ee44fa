/* The rules by which empty local files become replicated ones. See undecided.h. */
#include "local/undecided.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/users.h"
#include "local/inside.h"
#include "scope.h"
#include "sharing.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "whole.h"

#define LINES_PER_SECOND 10

static bool may_be_undecided(const struct wrep_local *one)
{
	return one->tag == WREP_LOCAL_ORDINARY || one->tag == WREP_LOCAL_PLACEHOLDER;
}

static bool is_undecided(struct wrep_locals *l, const struct wrep_local *one) REQUIRES(l->lock)
{
	const struct wrep_file *f = one->file;
	struct stat st;

	if (!may_be_undecided(one) || atomic_load(&f->became))
		return false;
	if (f->fd >= 0 ? fstat(f->fd, &st) < 0
		       : one->is_gone || fstatat(l->fd, one->path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return false;
	return S_ISREG(st.st_mode) && !st.st_size;
}

bool wrep_local_is_undecided(struct wrep_file *f)
{
	if (f->kind != WREP_LOCAL)
		return false;
	LOCK_SCOPE(f->w->locals->lock);

	return is_undecided(f->w->locals, f->local);
}

struct wrep_file *wrep_local_open_and_empty(struct wrep *w, const char *name)
{
	struct wrep_locals *l = w->locals;
	LOCK_SCOPE(l->lock);
	struct wrep_local *one = wrep_local_entry(l, name);

	return one && one->opens && is_undecided(l, one) ? wrep_local_ref(one) : NULL;
}

int wrep_local_write_first(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
			   struct wrep_op *op)
{
	LOCK_SCOPE(f->w->locals->lock);

	assert(may_be_undecided(f->local));
	if (f->local->is_revoked)
		return -ESTALE;
	return atomic_load(&f->became) ? -EAGAIN : wrep_local_write_backing(f, buf, len, off, op);
}

bool wrep_local_tell_once(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	LOCK_SCOPE(l->lock);

	if (f->local->is_logged)
		return false;
	f->local->is_logged = rlog_allowance_take(&l->lines, wrep_now_ms(), LINES_PER_SECOND, 1000);
	return f->local->is_logged;
}

void wrep_local_refused(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	assert(may_be_undecided(f->local));
	f->local->is_refused = f->w->config.replicates_files;
}

void wrep_local_begin_creation(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	f->local->creations++;
}

void wrep_local_end_creation(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_op *op = NULL;

	pthread_mutex_lock(&l->lock);
	if (!--f->local->creations) {
		op = f->local->waiting;
		f->local->waiting = NULL;
	}
	pthread_mutex_unlock(&l->lock);
	while (op) {
		struct wrep_op *next = op->next;

		op->done(op, WREP_OUTDATED);
		op = next;
	}
}

/* ---- a replicated file takes the name ------------------------------------------------------------- */

enum content { NO_FILE, EMPTY, NOT_EMPTY };

static enum content look(struct wrep_locals *l, const char *name) REQUIRES(l->lock)
{
	const struct wrep_local *one = wrep_local_entry(l, name);
	struct stat st;

	if (one && one->tag != WREP_LOCAL_ORDINARY)
		return one->tag == WREP_LOCAL_PLACEHOLDER ? EMPTY : NO_FILE;
	if (fstatat(l->fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0 || S_ISDIR(st.st_mode))
		return NO_FILE;
	return !S_ISREG(st.st_mode) || st.st_size || (one && one->writes) ? NOT_EMPTY : EMPTY;
}

/* Removes the file that look() has found. Returns it with a reference if somebody refers to it, or else NULL. */
static struct wrep_file *take(struct wrep_locals *l, const char *name) REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_entry(l, name);
	struct wrep_file *f = one ? wrep_local_ref(one) : NULL;

	assert(!one || may_be_undecided(one));
	if (!one || one->tag == WREP_LOCAL_ORDINARY)
		unlinkat(l->fd, name, 0);
	if (one)
		wrep_local_take_out(l, one);
	return f;
}

/* What a local file hands to its successor. */
struct users {
	unsigned opens, pins;
	bool has_sqlite;
};

/* Makes `successor` serve all requests for the local file, and returns that file's users. The requests wait for the
 * database's lock, which the caller holds until adopt_all() has counted them. */
static struct users turn_into(struct wrep_locals *l, struct wrep_local *one,
			      struct wrep_file *successor) REQUIRES(l->lock)
{
	struct wrep_file *f = one->file;

	assert(one->is_gone && !one->writes && !atomic_load(&f->became));
	assert(successor->kind == WREP_DB);
	/* The kernel continues with the same inode, so the number is the same. */
	l->w->config.host.number_of(l->w->config.host_ctx, f);
	atomic_store(&successor->host_data, atomic_load(&f->host_data));
	successor->was_invalidated = true;
	one->is_revoked = false;
	atomic_store(&f->became, wrep_file_ref(successor));
	return (struct users){one->opens, one->pins, one->by_sqlite};
}

/* Passes the opens and pins of a former local file to `successor`. The table's lock must not be held, because an open of a
 * database looks for orphaned side files. */
static void adopt_all(struct wrep_file *successor, struct users users, wrep_local_adopt_fn *adopt)
	REQUIRES(successor->db->lock)
{
	for (unsigned i = 0; i < users.opens + users.pins; i++)
		adopt(successor, i >= users.opens);
	if (users.has_sqlite)
		wrep_users_note_sqlite(successor->db);
}

static void log_hidden(struct wrep *w, const char *name)
{
	wrep_logf(w, 'W',
		  "a database has the name of a local file, which stays hidden while that database "
		  "exists name=%s",
		  name);
}

/* May the owner of the local file continue with the new file `db`? Then the times that were set on the local file go along. Its
 * backing file does not: a power cut could bring that back under its previous name, with what was written since. */
static bool carry_over(struct wrep_locals *l, const struct wrep_file *db) REQUIRES(l->lock)
{
	const struct wrep_local *one = wrep_local_entry(l, db->name);
	struct stat local, st;

	if (one && one->file->fd >= 0 ? fstat(one->file->fd, &local) < 0
				      : fstatat(l->fd, db->name, &local, AT_SYMLINK_NOFOLLOW) < 0)
		return false;
	if (fstat(db->fd, &st) < 0 || !wrep_is_shared_with(&st, local.st_uid, local.st_gid))
		return false;
	futimens(db->fd, (struct timespec[]){local.st_atim, local.st_mtim});
	return true;
}

bool wrep_local_becomes(struct wrep_file *db, wrep_local_adopt_fn *adopt, int *reserved_fd)
{
	struct wrep_locals *l = db->db->w->locals;
	struct wrep_file *f = NULL;
	struct users users = {0};
	bool continues = false;
	enum content content;

	*reserved_fd = -1;
	pthread_mutex_lock(&l->lock);
	content = look(l, db->name);
	if (content == EMPTY) {
		continues = !db->db->link && carry_over(l, db);
		f = take(l, db->name);
	}
	if (f && !continues) {
		f->local->is_revoked = true;
	} else if (f) {
		users = turn_into(l, f->local, db);
		*reserved_fd = TAKE_FD(f->local->reserved_fd);
	}
	pthread_mutex_unlock(&l->lock);
	adopt_all(db, users, adopt);
	wrep_file_unref(f);
	if (content == NOT_EMPTY)
		log_hidden(l->w, db->name);
	return users.opens > 0;
}

/* Has SQLite made that file, beside a database? */
static bool is_side_file(const struct wrep_locals *l, const char *name)
{
	AUTO_CLOSE const int fd =
		openat(l->fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	uint8_t head[WREP_MAGIC_BYTES];
	enum wrep_content content;

	if (fd < 0 || rlog_read_exact(fd, head, sizeof head, 0))
		return false;
	content = wrep_first_bytes(head, sizeof head, 0);
	return content == WREP_CONTENT_SIDE_FILE || content == WREP_CONTENT_ZEROS;
}

/* Removes the local side files of `name`, whose file was replaced. That may have been a database of this node, and they
 * belong to no other. */
static void remove_side_files(struct wrep_locals *l, const char *name) REQUIRES(l->lock)
{
	char side[WREP_FILE_NAME_SIZE];

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL; kind++) {
		struct wrep_local *one;

		wrep_names_file(name, kind, side);
		if (!is_side_file(l, side))
			continue;
		one = wrep_local_entry(l, side);
		if (one && one->tag == WREP_LOCAL_ORDINARY)
			wrep_local_take_out(l, one);
		unlinkat(l->fd, side, 0);
	}
}

void wrep_local_yield(struct wrep *w, const char *name, bool is_replaced)
{
	struct wrep_locals *l = w->locals;
	struct wrep_file *f = NULL;
	enum content content;

	pthread_mutex_lock(&l->lock);
	content = look(l, name);
	if (content == EMPTY || (content == NOT_EMPTY && is_replaced))
		f = take(l, name);
	if (content == NOT_EMPTY && is_replaced)
		remove_side_files(l, name);
	/* A program that has a regular file open continues with it when a rename replaces it. */
	if (f && content == EMPTY && (!is_replaced || f->local->by_sqlite))
		f->local->is_revoked = true;
	pthread_mutex_unlock(&l->lock);
	wrep_file_unref(f);
	if (content == NOT_EMPTY && !is_replaced)
		log_hidden(w, name);
}

int wrep_local_hand_over(struct wrep_file *f, struct wrep_file *successor,
			 wrep_local_adopt_fn *adopt)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	struct users users = {0};
	int rc;

	pthread_mutex_lock(&l->lock);
	assert(one->is_frozen && one->tag == WREP_LOCAL_ORDINARY);
	rc = one->is_gone ? 0 : wrep_local_remove(l, one);
	if (!rc && !atomic_load(&f->became)) {
		one->is_revoked = true;
		if (successor)
			users = turn_into(l, one, successor);
	}
	pthread_mutex_unlock(&l->lock);
	if (successor)
		adopt_all(successor, users, adopt);
	return rc;
}

/* ---- the write fence of those that an SQLite has open (apply/fence.c) --------------------------- */

bool wrep_local_note_sqlite(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	assert(may_be_undecided(f->local));
	f->local->by_sqlite = true;
	return f->local->reserved_fd >= 0;
}

bool wrep_local_wants_fence(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	const struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	return one->by_sqlite && one->opens && !one->is_gone && is_undecided(l, one);
}

int wrep_local_set_reserved(struct wrep_file *f, int fd)
{
	LOCK_SCOPE(f->w->locals->lock);
	const int previous = f->local->reserved_fd;

	assert(fd < 0 || previous < 0);
	f->local->reserved_fd = fd;
	return previous;
}

bool wrep_local_is_reserved(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	return f->local->reserved_fd >= 0;
}

static bool is_by_sqlite(const struct wrep_local *one)
{
	return one->by_sqlite || one->reserved_fd >= 0;
}

struct wrep_file **wrep_locals_by_sqlite(struct wrep *w)
{
	LOCK_SCOPE(w->locals->lock);

	return wrep_local_collect(&w->locals->others, is_by_sqlite);
}
