#include "db/undecided.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/files.h"
#include "db/local_table.h"
#include "db/users.h"
#include "sqlite/first_bytes.h"
#include "sqlite/names.h"

#define TOLD_PER_SECOND 10 /* lines about what applications cause at will */

static bool is_empty(struct wrep_locals *l, struct wrep_file *f) REQUIRES(l->lock)
{
	struct wrep_local *one = f->local;
	struct stat st;

	if (f->fd >= 0 ? fstat(f->fd, &st) < 0
		       : one->gone || fstatat(l->fd, one->path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return false;
	return S_ISREG(st.st_mode) && !st.st_size;
}

bool wrep_local_is_empty(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	bool is;

	pthread_mutex_lock(&l->lock);
	is = !atomic_load(&f->became) && is_empty(l, f);
	pthread_mutex_unlock(&l->lock);
	return is;
}

bool wrep_local_name(struct wrep_file *f, char name[WREP_PATH_MAX + 1])
{
	struct wrep_locals *l = f->w->locals;
	bool has;

	pthread_mutex_lock(&l->lock);
	has = !f->local->gone && strlen(f->local->path) <= WREP_PATH_MAX;
	if (has)
		strcpy(name, f->local->path);
	pthread_mutex_unlock(&l->lock);
	return has;
}

struct wrep_file *wrep_local_open_and_empty(struct wrep *w, const char *name)
{
	struct wrep_locals *l = w->locals;
	struct wrep_file *f = NULL;
	struct wrep_local *one;

	pthread_mutex_lock(&l->lock);
	one = l->all ? wrep_local_known(l, name) : NULL;
	if (one && one->opens && is_empty(l, one->file))
		f = wrep_file_ref(one->file); /* who has it open has a reference */
	pthread_mutex_unlock(&l->lock);
	return f;
}

int wrep_local_write_first(struct wrep_file *f, const void *buf, size_t len, uint64_t off)
{
	struct wrep_locals *l = f->w->locals;
	int rc;

	pthread_mutex_lock(&l->lock);
	if (f->local->displaced)
		rc = -ESTALE;
	else
		rc = atomic_load(&f->became) ? -EAGAIN : rlog_write_all(f->fd, buf, len, off);
	pthread_mutex_unlock(&l->lock);
	return rc;
}

bool wrep_local_tell_once(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	uint64_t second = wrep_now_ms() / 1000;
	bool tell;

	pthread_mutex_lock(&l->lock);
	if (l->told_second != second) {
		l->told_second = second;
		l->told = 0;
	}
	tell = !f->local->told && l->told < TOLD_PER_SECOND;
	f->local->told |= tell;
	l->told += tell;
	pthread_mutex_unlock(&l->lock);
	return tell;
}

/* ---- a database takes the name --------------------------------------------------------------------- */

/* The file of that name, if somebody knows it, with a reference; it has lost the name. */
static struct wrep_file *take_living(struct wrep_locals *l, const char *name) REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_known(l, name);
	struct wrep_file *f = one && wrep_local_ref(one->file) ? one->file : NULL;

	if (one)
		wrep_local_take_out(l, one);
	return f;
}

/* Who has `f` open has `db` open from now on. */
static bool turn_into(struct wrep_file *f, struct wrep_file *db, wrep_local_adopt_fn *adopt)
	REQUIRES(db->db->lock)
{
	struct wrep *w = f->w;
	struct wrep_local *one = f->local;

	/* The kernel goes on with the same inode: its number is the same. */
	w->config.host.number_of(w->config.host_ctx, f);
	atomic_store(&db->host_data, atomic_load(&f->host_data));
	for (unsigned i = 0; i < one->opens; i++)
		adopt(db, false);
	for (unsigned i = 0; i < one->pins; i++)
		adopt(db, true);
	if (one->by_sqlite)
		wrep_users_note_sqlite(db->db);
	one->displaced = false;
	atomic_store(&f->became, wrep_file_ref(db));
	return one->opens;
}

/* 0: there is no file; 1: it has no content; -1: it has. */
static int look(struct wrep_locals *l, const char *name) REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_known(l, name);
	struct stat st;

	if (one && one->is_placeholder)
		return 1;
	if (fstatat(l->fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0 || S_ISDIR(st.st_mode))
		return 0;
	if (!S_ISREG(st.st_mode) || st.st_size)
		return -1;
	return one && one->writes ? -1 : 1;
}

static void log_hidden(struct wrep *w, const char *name)
{
	wrep_logf(
		w, 'W',
		"a database has the name of a local file, which stays hidden while that database "
		"exists name=%s",
		name);
}

/* Times that were set before it became the database's go along. The file itself does not: a power cut could bring it back
 * under its former name, with what was written since. */
static void keep_times(const struct wrep_locals *l, const struct wrep_file *db)
{
	struct stat st;

	if (fstatat(l->fd, db->name, &st, AT_SYMLINK_NOFOLLOW) == 0)
		futimens(db->fd, (struct timespec[]){st.st_atim, st.st_mtim});
}

bool wrep_local_becomes(struct wrep_file *db, wrep_local_adopt_fn *adopt, int *reserved)
{
	struct wrep *w = db->db->w;
	struct wrep_locals *l = w->locals;
	struct wrep_file *f = NULL;
	bool opened = false;
	int there;

	*reserved = -1;
	pthread_mutex_lock(&l->lock);
	there = look(l, db->name);
	if (there > 0) {
		keep_times(l, db);
		f = take_living(l, db->name);
		if (!f || !f->local->is_placeholder)
			unlinkat(l->fd, db->name, 0);
	}
	if (f) {
		opened = turn_into(f, db, adopt);
		*reserved = f->local->reserved;
		f->local->reserved = -1;
	}
	pthread_mutex_unlock(&l->lock);
	wrep_file_unref(f);
	if (there < 0)
		log_hidden(w, db->name);
	return opened;
}

/* Has that file been made by SQLite, beside a database? */
static bool is_side_file(struct wrep_locals *l, const char *name)
{
	int fd = openat(l->fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	uint8_t head[WREP_MAGIC_BYTES];
	enum wrep_content content = WREP_CONTENT_OTHER;

	if (fd < 0)
		return false;
	if (rlog_read_exact(fd, head, sizeof head, 0) == 0)
		content = wrep_first_bytes(head, sizeof head, 0);
	close(fd);
	return content == WREP_CONTENT_SIDE_FILE || content == WREP_CONTENT_ZEROS;
}

/* It was a database of this node, perhaps: what lies beside it belongs to no other. */
static void remove_side_files(struct wrep_locals *l, const char *name) REQUIRES(l->lock)
{
	char side[WREP_FILE_NAME_SIZE];

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL; kind++) {
		struct wrep_local *one;

		wrep_names_file(name, kind, side);
		if (!is_side_file(l, side))
			continue;
		one = wrep_local_known(l, side);
		if (one)
			wrep_local_take_out(l, one);
		unlinkat(l->fd, side, 0);
	}
}

void wrep_local_yield(struct wrep *w, const char *name, bool replaced)
{
	struct wrep_locals *l = w->locals;
	struct wrep_file *f = NULL;
	int there;

	pthread_mutex_lock(&l->lock);
	there = look(l, name);
	if (there > 0 || (there && replaced)) {
		f = take_living(l, name);
		if (!f || !f->local->is_placeholder)
			unlinkat(l->fd, name, 0);
	}
	if (there < 0 && replaced)
		remove_side_files(l, name);
	/* Who has an ordinary file open goes on with that when another takes its name. */
	if (f)
		f->local->displaced |= there > 0 && (!replaced || f->local->by_sqlite);
	pthread_mutex_unlock(&l->lock);
	wrep_file_unref(f);
	if (there < 0 && !replaced)
		log_hidden(w, name);
}

int wrep_local_freeze(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	bool is_busy;

	pthread_mutex_lock(&l->lock);
	is_busy = f->local->writes || f->local->frozen;
	f->local->frozen |= !is_busy;
	pthread_mutex_unlock(&l->lock);
	return is_busy ? -EBUSY : 0;
}

void wrep_local_thaw(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;

	pthread_mutex_lock(&l->lock);
	f->local->frozen = false;
	pthread_mutex_unlock(&l->lock);
}

int wrep_local_hand_over(struct wrep_file *f, struct wrep_file *successor,
			 wrep_local_adopt_fn *adopt)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	int rc = 0;

	pthread_mutex_lock(&l->lock);
	if (!one->gone && unlinkat(l->fd, one->path, 0) < 0 && errno != ENOENT)
		rc = -errno;
	if (!rc && !atomic_load(&f->became)) {
		wrep_local_take_out(l, one);
		one->displaced = !successor;
		if (successor)
			turn_into(f, successor, adopt);
	}
	pthread_mutex_unlock(&l->lock);
	return rc;
}

void wrep_local_refused(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;

	pthread_mutex_lock(&l->lock);
	f->local->refused = f->w->config.replicates_files;
	pthread_mutex_unlock(&l->lock);
}

bool wrep_local_has_content(struct wrep *w, const char *name)
{
	struct wrep_locals *l = w->locals;
	struct wrep_local *one;
	bool has;

	pthread_mutex_lock(&l->lock);
	one = wrep_local_known(l, name);
	has = look(l, name) < 0 && !(one && one->opens);
	pthread_mutex_unlock(&l->lock);
	return has;
}

int wrep_local_give(struct wrep *w, const char *name, const char *path)
{
	struct wrep_locals *l = w->locals;
	struct wrep_file *f = NULL;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = renameat(l->fd, name, w->config.state_fd, path) < 0 ? -errno : 0;
	if (!rc)
		f = take_living(l, name);
	pthread_mutex_unlock(&l->lock);
	wrep_file_unref(f);
	return rc;
}

/* ---- the fence of those that an SQLite has open (apply/reserve.c) ------------------------------------- */

bool wrep_local_is_by_sqlite(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	bool reserved;

	pthread_mutex_lock(&l->lock);
	f->local->by_sqlite = true;
	reserved = f->local->reserved >= 0;
	pthread_mutex_unlock(&l->lock);
	return reserved;
}

bool wrep_local_wants_fence(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	bool wants;

	pthread_mutex_lock(&l->lock);
	wants = one->by_sqlite && one->opens && !one->gone && !atomic_load(&f->became) &&
		is_empty(l, f);
	pthread_mutex_unlock(&l->lock);
	return wants;
}

int wrep_local_set_reserved(struct wrep_file *f, int fd)
{
	struct wrep_locals *l = f->w->locals;
	int former;

	pthread_mutex_lock(&l->lock);
	former = f->local->reserved;
	f->local->reserved = fd;
	pthread_mutex_unlock(&l->lock);
	return former;
}

bool wrep_local_is_reserved(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	bool is;

	pthread_mutex_lock(&l->lock);
	is = f->local->reserved >= 0;
	pthread_mutex_unlock(&l->lock);
	return is;
}

static bool is_by_sqlite(const struct wrep_local *one)
{
	return one->by_sqlite || one->reserved >= 0;
}

struct wrep_file **wrep_locals_by_sqlite(struct wrep *w)
{
	struct wrep_locals *l = w->locals;
	struct wrep_file **all;
	struct wrep_local *one;
	size_t count = 0;

	pthread_mutex_lock(&l->lock);
	for (one = LIST_FIRST(&l->living); one; one = LIST_NEXT(one, link))
		count += is_by_sqlite(one);
	all = calloc(count + 1, sizeof *all);
	count = 0;
	for (one = LIST_FIRST(&l->living); all && one; one = LIST_NEXT(one, link))
		if (is_by_sqlite(one) && wrep_local_ref(one->file))
			all[count++] = one->file;
	pthread_mutex_unlock(&l->lock);
	return all;
}
