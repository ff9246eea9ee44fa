/* See previous.h. */
#include "db/previous.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/wrep.h"
#include "scope.h"
#include "sqlite/formats.h"

struct previous {
	struct previous *next;
	uint64_t serial;	      /* descends along the list */
	const struct wrep_file *file; /* only compared; its handles keep it alive */
	uint64_t number;	      /* of the file, as wrep_host's number_of */
	unsigned handle_count;
	char name[];
};

struct wrep_previous {
	pthread_mutex_t lock;
	struct previous *first GUARDED_BY(lock);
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

void wrep_previous_free(struct wrep *w) UNCHECKED
{
	if (!w->previous)
		return;
	for (struct previous *p = w->previous->first, *next; p; p = next) {
		next = p->next;
		free(p);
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

	if (!f || !db->opens || wrep_db_is_plain(db))
		return;
	const uint64_t number = db->w->config.host.number_of(db->w->config.host_ctx, f);
	const char *name = f->name;
	const size_t name_bytes = strlen(name) + 1;

	LOCK_SCOPE(all->lock);
	if (*find(all, f))
		return;
	p = malloc(sizeof *p + name_bytes);
	if (!p)
		abort(); /* as wrep_work_make() */
	*p = (struct previous){all->first, ++all->last_serial, f, number, db->opens};
	memcpy(p->name, name, name_bytes);
	all->first = p;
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
	free(p);
}

/* The number of the newest file of the database's name, other than its own, whose serial is below `*serial`. That becomes the
 * file's serial. 0: there is none. */
static uint64_t next_of(const struct wrep_db *db, uint64_t *serial) REQUIRES(db->lock)
{
	struct wrep_previous *all = db->w->previous;

	LOCK_SCOPE(all->lock);
	for (const struct previous *p = all->first; p; p = p->next) {
		if (p->serial < *serial && p->file != db->files[WREP_DB] &&
		    !strcmp(p->name, db->name)) {
			*serial = p->serial;
			return p->number;
		}
	}
	return 0;
}

bool wrep_previous_has_writer(struct wrep_db *db, pid_t tid)
{
	static const struct wrep_bytes bytes = {WREP_PENDING_BYTE, WREP_RESERVED_BYTE};
	const struct wrep_config *config = &db->w->config;
	uint64_t serial = UINT64_MAX, number;

	while ((number = next_of(db, &serial)))
		if (config->host.has_write_lock(config->host_ctx, tid, number, &bytes))
			return true;
	return false;
}
