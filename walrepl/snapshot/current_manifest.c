/* The manifest in force. See snapshotter.c for the reasons. */
#include "snapshot/current_manifest.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/table.h"
#include "guarded.h"
#include "record/manifest.h"
#include "txn/multi_commit.h"

struct wrep_current_manifest {
	pthread_mutex_t lock; /* guards all that follows */
	struct wrep_manifest last;
	uint64_t index;
	bool exists; /* `last` says something */
	bool closed;
	unsigned generation;
	_Atomic bool has_backlog; /* read without the lock */
};

int wrep_current_manifest_new(struct wrep *w)
{
	struct wrep_current_manifest *c = calloc(1, sizeof *c);

	if (!c)
		return -ENOMEM;
	pthread_mutex_init(&c->lock, NULL);
	w->manifest = c;
	return 0;
}

void wrep_current_manifest_free(struct wrep *w)
{
	struct wrep_current_manifest *c = w->manifest;

	if (!c)
		return;
	wrep_manifest_clear(&c->last);
	pthread_mutex_destroy(&c->lock);
	free(c);
	w->manifest = NULL;
}

/* (Who calls these does not see the struct that the lock is in, so clang cannot follow it.) */
void wrep_current_manifest_lock(struct wrep *w) UNCHECKED;
void wrep_current_manifest_unlock(struct wrep *w) UNCHECKED;

void wrep_current_manifest_lock(struct wrep *w)
{
	pthread_mutex_lock(&w->manifest->lock);
}

void wrep_current_manifest_unlock(struct wrep *w)
{
	pthread_mutex_unlock(&w->manifest->lock);
}

bool wrep_current_manifest_is_closed(const struct wrep *w)
{
	return w->manifest->closed;
}

unsigned wrep_current_manifest_generation(const struct wrep *w)
{
	return w->manifest->generation;
}

uint64_t wrep_current_manifest_index(const struct wrep *w)
{
	return w->manifest->index;
}

const struct wrep_manifest_db *wrep_current_manifest_find(const struct wrep *w, uint64_t id)
{
	return wrep_manifest_find(&w->manifest->last, id);
}

bool wrep_current_manifest_has_backlog(const struct wrep *w)
{
	return atomic_load(&w->manifest->has_backlog);
}

void wrep_current_manifest_void_locked(struct wrep *w)
{
	w->manifest->generation++;
}

void wrep_current_manifest_void(struct wrep *w)
{
	wrep_current_manifest_lock(w);
	wrep_current_manifest_void_locked(w);
	wrep_current_manifest_unlock(w);
}

void wrep_current_manifest_close(struct wrep *w)
{
	wrep_current_manifest_lock(w);
	w->manifest->closed = true;
	wrep_current_manifest_unlock(w);
}

/* ---- another one ----------------------------------------------------------------------------------- */

/* Takes `m`'s content. The lock held. */
static void replace(struct wrep_current_manifest *c, struct wrep_manifest *m, uint64_t index)
{
	bool has = false;

	wrep_manifest_clear(&c->last);
	c->last = *m;
	wrep_manifest_sort(&c->last);
	memset(m, 0, sizeof *m);
	c->index = index;
	c->exists = true;
	for (size_t i = 0; i < c->last.count; i++)
		has |= c->last.dbs[i].backlog > 0;
	atomic_store(&c->has_backlog, has);
}

void wrep_current_manifest_adopt(struct wrep *w, struct wrep_manifest *m, uint64_t index)
{
	wrep_current_manifest_lock(w);
	replace(w->manifest, m, index);
	wrep_current_manifest_unlock(w);
}

int wrep_current_manifest_publish(struct wrep *w, struct wrep_manifest *m, uint64_t index)
{
	struct rlog_buf *buf = wrep_manifest_encode(m);
	/* Half of the log stays behind it, for followers that are slow, as long as there is room. */
	const uint64_t keep_bytes = wrep_log_is_cut_short(w) ? 0 : wrep_log_bytes(w) / 2;
	int rc = buf ? rlog_snapshot(w->log, index, buf, keep_bytes) : -ENOMEM;

	rlog_buf_unref(buf);
	if (!rc)
		replace(w->manifest, m, index);
	return rc;
}

int wrep_current_manifest_release(struct wrep *w, uint64_t id)
{
	struct wrep_current_manifest *c = w->manifest;
	struct wrep_manifest m = {0};
	struct wrep_manifest_db *d;
	int rc = c->closed ? -EBUSY : 0;

	if (rc || !c->exists)
		return rc;
	rc = wrep_manifest_copy(&c->last, &m);
	d = wrep_manifest_find(&m, id);
	if (d)
		d->wal_frames = 0;
	if (!rc)
		rc = wrep_current_manifest_publish(w, &m, c->index);
	wrep_manifest_clear(&m);
	return rc;
}

int wrep_current_manifest_names(struct wrep *w, uint64_t index, struct wrep_manifest *m,
				struct wrep_db ***all)
{
	int rc;

	pthread_mutex_lock(&w->lock);
	m->names_index = w->names_index > index ? w->names_index : index;
	*all = calloc(HASH_CNT(in_by_name, w->by_name) + 1, sizeof **all);
	rc = *all ? 0 : -ENOMEM;
	for (struct wrep_db *db = w->by_name; db && !rc; db = db->in_by_name.next) {
		struct wrep_manifest_db *d = wrep_manifest_add(m);

		if (!d) {
			rc = -ENOMEM;
			break;
		}
		strcpy(d->name, db->name);
		d->id = d->index = db->id;
		(*all)[m->count - 1] = wrep_db_ref(db);
		if (db->link)
			rc = wrep_manifest_add_link(m, db->id, db->link, strlen(db->link));
		if (!rc)
			rc = wrep_manifest_add_xattrs(m, db->id, db->xattrs);
	}
	if (!rc)
		rc = wrep_dirs_note(w, m);
	pthread_mutex_unlock(&w->lock);
	if (!rc)
		rc = wrep_dirs_describe(w, m);
	return rc;
}

/* What `m` says of databases, all names being in it: what the last one does, but for those that move. */
static void change_databases(const struct wrep_current_manifest *c, struct wrep_manifest *m,
			     const struct wrep_move *move, uint64_t replaced)
{
	size_t kept = 0;

	for (size_t i = 0; i < m->count; i++) {
		const struct wrep_manifest_db d = m->dbs[i];
		const struct wrep_manifest_db *old = wrep_manifest_find(&c->last, d.id);
		struct wrep_manifest_db *out = &m->dbs[kept];

		if (d.id == replaced)
			continue;
		/* One that came since is as its entry made it: all that is in it comes again. */
		*out = old ? *old : d;
		strcpy(out->name, d.name);
		if (wrep_path_moves(d.name, move)) {
			wrep_path_moved(out->name, d.name, move);
			out->wal_frames = out->backlog = 0;
		}
		kept++;
	}
	m->count = kept;
}

/* Returns whether a directory moves. */
static bool change_directories(struct wrep_manifest *m, const struct wrep_move *move,
			       uint64_t replaced)
{
	bool any = false;
	size_t kept = 0;

	for (size_t i = 0; i < m->dir_count; i++) {
		const struct wrep_manifest_dir d = m->dirs[i];

		if (d.id == replaced)
			continue;
		m->dirs[kept] = d;
		if (wrep_path_moves(d.path, move)) {
			wrep_path_moved(m->dirs[kept].path, d.path, move);
			any = true;
		}
		kept++;
	}
	m->dir_count = kept;
	wrep_manifest_sort_dirs(m);
	return any;
}

/* The first entry that made something of what there is: nothing that is in a database came before. */
static uint64_t first_entry(const struct wrep_manifest *m)
{
	uint64_t first = UINT64_MAX;

	for (size_t i = 0; i < m->count; i++)
		first = m->dbs[i].id < first ? m->dbs[i].id : first;
	for (size_t i = 0; i < m->dir_count; i++)
		first = m->dirs[i].id < first ? m->dirs[i].id : first;
	return first;
}

int wrep_current_manifest_rename(struct wrep *w, const struct wrep_move *move, uint64_t replaced,
				 uint64_t index)
{
	struct wrep_current_manifest *c = w->manifest;
	struct wrep_manifest m = {.redo_until = c->last.redo_until};
	struct wrep_db **all = NULL;
	bool of_directory = false;
	int rc = c->closed ? -EBUSY : 0;

	if (!rc)
		rc = wrep_current_manifest_names(w, index, &m, &all);
	for (size_t i = 0; all && i < m.count; i++)
		wrep_db_unref(all[i]);
	free(all);
	if (!rc) {
		change_databases(c, &m, move, replaced);
		of_directory = change_directories(&m, move, replaced);
	}
	/* `replaced` is not in it any more, but may have had its part in a group: see state/multi_list.c. */
	if (!rc)
		rc = wrep_multi_commits_note(w, &m);
	if (!rc && (c->exists || of_directory))
		rc = wrep_current_manifest_publish(w, &m, c->exists ? c->index : first_entry(&m));
	wrep_manifest_clear(&m);
	return rc;
}
