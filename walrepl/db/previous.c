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
	uint64_t number;	/* descends along the list */
	struct wrep_file *file; /* a reference */
	unsigned handle_count;
};

struct wrep_previous {
	pthread_mutex_t lock;
	struct previous *first GUARDED_BY(lock);
	uint64_t last_number GUARDED_BY(lock);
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
		wrep_file_unref(p->file);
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
	LOCK_SCOPE(all->lock);
	if (*find(all, f))
		return;
	p = malloc(sizeof *p);
	if (!p)
		abort(); /* as wrep_work_make() */
	*p = (struct previous){all->first, ++all->last_number, wrep_file_ref(f), db->opens};
	all->first = p;
}

void wrep_previous_release(struct wrep_file *f)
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
	wrep_file_unref(f); /* the caller has another reference */
	free(p);
}

/* The newest file called `name` whose number is below `*number`, which becomes that file's. A reference, or NULL. */
static struct wrep_file *next_called(struct wrep_previous *all, const char *name, uint64_t *number)
{
	LOCK_SCOPE(all->lock);
	for (const struct previous *p = all->first; p; p = p->next) {
		if (p->number < *number && !strcmp(p->file->name, name)) {
			*number = p->number;
			return wrep_file_ref(p->file);
		}
	}
	return NULL;
}

bool wrep_previous_has_writer(struct wrep_db *db, pid_t tid)
{
	static const struct wrep_bytes bytes = {WREP_PENDING_BYTE, WREP_RESERVED_BYTE};
	const struct wrep_config *config = &db->w->config;
	uint64_t number = UINT64_MAX;
	struct wrep_file *f;
	bool has = false;

	while (!has && (f = next_called(db->w->previous, db->name, &number))) {
		has = f != db->files[WREP_DB] &&
		      config->host.has_write_lock(config->host_ctx, tid, f, &bytes);
		wrep_file_unref(f);
	}
	return has;
}
