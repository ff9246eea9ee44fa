/* See previous.h. */
#include "db/previous.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "base/wrep.h"
#include "db/shm.h"
#include "scope.h"
#include "sqlite/formats.h"

#define CLEARED_MAX 16

struct wrep_previous_db {
	struct wrep_previous_db *next;
	uint64_t serial;	      /* descends along the list */
	const struct wrep_file *file; /* only compared; its handles keep it alive */
	uint64_t number;	      /* of the file, as wrep_host's number_of */
	unsigned handle_count;
	/* Guarded by the database's lock: its revoked -shm, a reference, or NULL; the next in db->extra->revoked. */
	struct wrep_file *shm;
	struct wrep_previous_db *next_revoked;
	bool is_empty;
	pid_t cleared[CLEARED_MAX]; /* a ring of the processes that were found without the lock */
	unsigned cleared_count;
	char name[];
};

struct wrep_previous {
	pthread_mutex_t lock;
	struct wrep_previous_db *first GUARDED_BY(lock);
	uint64_t last_serial GUARDED_BY(lock);
};

int wrep_previous_new(struct wrep *w)
{
	w->previous = calloc(1, sizeof *w->previous);
	if (!w->previous)
		return -ENOMEM;
	pthread_mutex_init(&w->previous->lock, NULL);
	return 0;
}

void wrep_previous_free(struct wrep *w, void (*unref)(struct wrep_file *shm)) UNCHECKED
{
	if (!w->previous)
		return;
	for (struct wrep_previous_db *p = w->previous->first, *next; p; p = next) {
		next = p->next;
		unref(p->shm);
		free(p);
	}
	pthread_mutex_destroy(&w->previous->lock);
	free(w->previous);
}

/* The link that leads to the record of `f`, or the end of the list. */
static struct wrep_previous_db **find(struct wrep_previous *all, const struct wrep_file *f)
	REQUIRES(all->lock)
{
	struct wrep_previous_db **at = &all->first;

	while (*at && (*at)->file != f)
		at = &(*at)->next;
	return at;
}

/* Returns the record if it is new. */
static struct wrep_previous_db *add(struct wrep_db *db, struct wrep_file *f) REQUIRES(db->lock)
{
	struct wrep_previous *all = db->w->previous;
	struct wrep_previous_db *p;
	struct stat st;

	if (!f || !db->opens || wrep_db_is_plain(db))
		return NULL;
	const uint64_t number = db->w->config.host.number_of(db->w->config.host_ctx, f);
	const char *name = f->name;
	const size_t name_bytes = strlen(name) + 1;
	const bool is_empty = fstat(f->fd, &st) < 0 || !st.st_size;

	LOCK_SCOPE(all->lock);
	p = *find(all, f);
	if (p) { /* a removed file can get further handles */
		p->handle_count = db->opens;
		return NULL;
	}
	p = malloc(sizeof *p + name_bytes);
	if (!p)
		abort(); /* as wrep_work_make() */
	*p = (struct wrep_previous_db){.next = all->first,
				       .serial = ++all->last_serial,
				       .file = f,
				       .number = number,
				       .handle_count = db->opens,
				       .is_empty = is_empty};
	memcpy(p->name, name, name_bytes);
	all->first = p;
	return p;
}

void wrep_previous_add(struct wrep_db *db, struct wrep_file *f)
{
	add(db, f);
}

bool wrep_previous_revoke(struct wrep_db *db, struct wrep_file *f, struct wrep_file *shm)
{
	struct wrep_previous_db *p;

	wrep_shm_spoil(shm);
	p = add(db, f);
	if (!p || !shm)
		return false;
	p->shm = shm;
	p->next_revoked = db->extra->revoked;
	wrep_db_extra(db)->revoked = p;
	return true;
}

void wrep_previous_outdate(struct wrep_db *db)
{
	struct wrep_wal_index_head head;

	for (const struct wrep_previous_db *p = db->extra->revoked; p; p = p->next_revoked) {
		if (p->shm->fd < 0)
			continue;
		wrep_shm_read_head(p->shm, &head);
		if (wrep_wal_index_is_valid(&head))
			wrep_shm_spoil(p->shm);
	}
}

static struct wrep_file *take_shm(struct wrep_db *db, struct wrep_previous_db *p) REQUIRES(db->lock)
{
	struct wrep_previous_db **at = &wrep_db_extra(db)->revoked;

	while (*at != p)
		at = &(*at)->next_revoked;
	*at = p->next_revoked;
	return p->shm;
}

bool wrep_previous_is_open(struct wrep *w, const char *name)
{
	LOCK_SCOPE(w->previous->lock);

	for (const struct wrep_previous_db *p = w->previous->first; p; p = p->next)
		if (strcmp(p->name, name) == 0)
			return true;
	return false;
}

struct wrep_file *wrep_previous_release(const struct wrep_file *f)
{
	struct wrep_previous *all = f->db->w->previous;
	struct wrep_previous_db **at, *p;
	struct wrep_file *shm;

	if (!f->revoked && f->db->life == WREP_LIVE)
		return NULL;
	LOCK_SCOPE(all->lock);
	at = find(all, f);
	p = *at;
	if (!p || --p->handle_count)
		return NULL;
	*at = p->next;
	shm = p->shm ? take_shm(f->db, p) : NULL;
	free(p);
	return shm;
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

static bool is_cleared(const struct wrep_previous_db *p, pid_t process)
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
	for (const struct wrep_previous_db *p = all->first; p; p = p->next) {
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
	for (struct wrep_previous_db *p = all->first; p; p = p->next)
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

bool wrep_previous_may_have_writer(struct wrep *w, const char *name, pid_t tid)
{
	return tid ? has_writer(w, name, NULL, tid, true) : wrep_previous_is_open(w, name);
}
