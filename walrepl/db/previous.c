/* See previous.h. */
#include "db/previous.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/report.h"
#include "base/wrep.h"
#include "db/shm.h"
#include "scope.h"
#include "sqlite/formats.h"

#define CLEARED_MAX 16

struct previous {
	struct previous *next;
	uint64_t serial;	      /* descends along the list */
	const struct wrep_file *file; /* only compared; its handles keep it alive */
	uint64_t number;	      /* of the file, as wrep_host's number_of */
	uint64_t db_id;
	int shm_fd;	     /* owned: the backing file of its revoked -shm, or -1 */
	uint64_t cached_shm; /* the number of that -shm without passthrough, or 0 */
	unsigned handle_count;
	bool is_empty;
	pid_t cleared[CLEARED_MAX]; /* a ring of the processes that were found without the lock */
	unsigned cleared_count;
	char name[];
};

struct wrep_previous {
	pthread_mutex_t lock;
	struct previous *first GUARDED_BY(lock);
	uint64_t last_serial GUARDED_BY(lock);
	_Atomic unsigned shm_count; /* records with a `shm_fd` */
};

int wrep_previous_new(struct wrep *w)
{
	w->previous = calloc(1, sizeof *w->previous);
	if (!w->previous)
		return -ENOMEM;
	pthread_mutex_init(&w->previous->lock, NULL);
	return 0;
}

static void free_record(struct wrep_previous *all, struct previous *p)
{
	if (p->shm_fd >= 0) {
		close(p->shm_fd);
		all->shm_count--;
	}
	free(p);
}

void wrep_previous_free(struct wrep *w) UNCHECKED
{
	if (!w->previous)
		return;
	for (struct previous *p = w->previous->first, *next; p; p = next) {
		next = p->next;
		free_record(w->previous, p);
	}
	pthread_mutex_destroy(&w->previous->lock);
	free(w->previous);
}

/* The link that leads to the record of `f`, or the end of the list. */
static struct previous **find(struct wrep_previous *all, const struct wrep_file *f)
	REQUIRES(all->lock)
{
	struct previous **at = &all->first;

	while (*at && (*at)->file != f)
		at = &(*at)->next;
	return at;
}

void wrep_previous_add(struct wrep_db *db, struct wrep_file *f)
{
	struct wrep_previous *all = db->w->previous;
	struct previous *p;
	struct stat st;

	if (!f || !db->opens || wrep_db_is_plain(db))
		return;
	const uint64_t number = db->w->config.host.number_of(db->w->config.host_ctx, f);
	const char *name = f->name;
	const size_t name_bytes = strlen(name) + 1;
	const bool is_empty = fstat(f->fd, &st) < 0 || !st.st_size;

	LOCK_SCOPE(all->lock);
	p = *find(all, f);
	if (p) { /* a removed file can get further handles */
		p->handle_count = db->opens;
		return;
	}
	p = malloc(sizeof *p + name_bytes);
	if (!p)
		abort(); /* as wrep_work_make() */
	*p = (struct previous){.next = all->first,
			       .serial = ++all->last_serial,
			       .file = f,
			       .number = number,
			       .db_id = db->id,
			       .shm_fd = -1,
			       .handle_count = db->opens,
			       .is_empty = is_empty};
	memcpy(p->name, name, name_bytes);
	all->first = p;
}

bool wrep_previous_is_open(struct wrep *w, const char *name)
{
	LOCK_SCOPE(w->previous->lock);

	for (const struct previous *p = w->previous->first; p; p = p->next)
		if (strcmp(p->name, name) == 0)
			return true;
	return false;
}

void wrep_previous_release(const struct wrep_file *f)
{
	struct wrep_previous *all = f->db->w->previous;
	struct previous **at, *p;

	if (!f->revoked && f->db->life == WREP_LIVE)
		return;
	LOCK_SCOPE(all->lock);
	at = find(all, f);
	p = *at;
	if (!p || --p->handle_count)
		return;
	*at = p->next;
	free_record(all, p);
}

/* ---- revoked wal-indexes ------------------------------------------------------------------------- */

/* Adds a descriptor of `shm` to the record of `f`, if that has one. 0 or -errno. */
static int keep_shm(struct wrep *w, const struct wrep_file *f, struct wrep_file *shm)
{
	const struct wrep_config *config = &w->config;
	const uint64_t cached =
		config->cached_shm ? config->host.number_of(config->host_ctx, shm) : 0;
	struct wrep_previous *all = w->previous;

	LOCK_SCOPE(all->lock);
	struct previous *p = *find(all, f);

	if (!p || p->shm_fd >= 0)
		return 0;
	p->shm_fd = fcntl(shm->fd, F_DUPFD_CLOEXEC, 0);
	if (p->shm_fd < 0)
		return -errno;
	p->cached_shm = cached;
	all->shm_count++;
	return 0;
}

void wrep_previous_revoke(struct wrep_db *db, struct wrep_file *f, struct wrep_file *shm)
{
	int rc;

	wrep_previous_add(db, f);
	rc = shm && shm->fd >= 0 ? keep_shm(db->w, f, shm) : 0;
	wrep_shm_spoil(shm);
	if (rc)
		wrep_logf(db->w, 'W',
			  "revoked connections may go on reading their caches; restart their "
			  "applications database=%s error=%s",
			  db->name, strerror(-rc));
}

/* Invalidates the backing files of the records below `*serial`, and stops after one that the kernel caches. Returns the number
 * of that -shm, or 0 at the end. */
static uint64_t spoil_backing(struct wrep_previous *all, const struct wrep_db *db, uint64_t *serial)
{
	LOCK_SCOPE(all->lock);

	for (const struct previous *p = all->first; p; p = p->next) {
		if (p->serial >= *serial || p->shm_fd < 0 || (db && p->db_id != db->id))
			continue;
		*serial = p->serial;
		if (wrep_wal_index_spoil(p->shm_fd) == 1 && p->cached_shm)
			return p->cached_shm;
	}
	return 0;
}

/* Invalidates the revoked wal-indexes of `db` (NULL: all). The host may wait for a page, so it is called without a lock. */
static void spoil(struct wrep *w, const struct wrep_db *db)
{
	uint64_t serial = UINT64_MAX, cached;

	while (w->previous->shm_count && (cached = spoil_backing(w->previous, db, &serial)))
		w->config.host.spoil_cached(w->config.host_ctx, cached);
}

void wrep_previous_spoil(const struct wrep_db *db)
{
	if (db)
		spoil(db->w, db);
}

void wrep_spoil_revoked(struct wrep *w)
{
	spoil(w, NULL);
}

/* ---- looking for writers ------------------------------------------------------------------------- */

/* The host is asked outside the list's lock, so a search keeps its place by the serial. */
struct search {
	const char *name;
	const struct wrep_file *current; /* or NULL */
	pid_t tid;
	pid_t process; /* -1: not looked up yet */
	uint64_t serial, number;
	bool is_empty;
	bool asks_again; /* it ignores `cleared` */
};

static bool is_cleared(const struct previous *p, pid_t process)
{
	for (size_t i = 0; process && i < CLEARED_MAX; i++)
		if (p->cleared[i] == process)
			return true;
	return false;
}

/* Moves on to the next older file of the database's name that the process may lock. False: there is none. */
static bool advance(struct wrep *w, struct search *s)
{
	struct wrep_previous *all = w->previous;
	const struct wrep_config *config = &w->config;

	LOCK_SCOPE(all->lock);
	for (const struct previous *p = all->first; p; p = p->next) {
		if (p->serial >= s->serial || p->file == s->current ||
		    strcmp(p->name, s->name) != 0)
			continue;
		if (s->process < 0)
			s->process = s->tid ? config->host.process_of(config->host_ctx, s->tid) : 0;
		if (!s->asks_again && is_cleared(p, s->process))
			continue;
		s->serial = p->serial;
		s->number = p->number;
		s->is_empty = p->is_empty;
		return true;
	}
	return false;
}

static void clear(struct wrep_previous *all, const struct search *s)
{
	LOCK_SCOPE(all->lock);
	for (struct previous *p = all->first; p; p = p->next)
		if (p->serial == s->serial)
			p->cleared[p->cleared_count++ % CLEARED_MAX] = s->process;
}

static bool has_writer(struct wrep *w, const char *name, const struct wrep_file *current, pid_t tid,
		       bool asks_again)
{
	static const struct wrep_bytes bytes = {WREP_PENDING_BYTE,
						WREP_SHARED_FIRST + WREP_SHARED_BYTES - 1};
	const struct wrep_config *config = &w->config;
	struct search s = {.name = name,
			   .current = current,
			   .tid = tid,
			   .process = -1,
			   .serial = UINT64_MAX,
			   .asks_again = asks_again};

	while (advance(w, &s)) {
		if (config->host.has_lock(config->host_ctx, tid, s.number, &bytes, s.is_empty))
			return true;
		if (!s.is_empty && !asks_again)
			clear(w->previous, &s);
	}
	return false;
}

bool wrep_previous_has_writer(struct wrep_db *db, pid_t tid, bool asks_again)
{
	return has_writer(db->w, db->name, db->files[WREP_DB], tid, asks_again);
}

bool wrep_previous_may_write_wal(struct wrep_db *db, pid_t tid)
{
	return tid ? wrep_previous_has_writer(db, tid, false)
		   : wrep_previous_is_open(db->w, db->name);
}

bool wrep_previous_may_have_writer(struct wrep *w, const char *name, pid_t tid)
{
	return tid ? has_writer(w, name, NULL, tid, true) : wrep_previous_is_open(w, name);
}
