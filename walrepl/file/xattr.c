/* Extended attributes: read from memory, changed by an entry of the log (db/xattr.h).
 *
 * The Raft log decides XATTR_CREATE, XATTR_REPLACE and the limit of their size.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include "base/wrep.h"
#include "base/xattr.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/table.h"
#include "db/xattr.h"
#include "file/file.h"
#include "record/entry.h"
#include "txn/proposal.h"

#define PREFIX "user."

/* Whose they are. */
struct owner {
	struct wrep *w;
	struct wrep_db *db; /* NULL: it is a directory's */
	uint64_t id;
	struct wrep_xattr **list;
};

/* False: it can have none. */
static bool find_owner(struct wrep_file *f, struct wrep_dir *d, struct owner *out)
{
	struct wrep_db *db;

	if (d) {
		*out = (struct owner){.w = d->w, .id = d->id, .list = &d->xattrs};
		return true;
	}
	f = f ? wrep_file_now(f) : NULL;
	if (!f || f->kind != WREP_DB)
		return false;
	db = f->db;
	*out = (struct owner){.w = db->w, .db = db, .id = db->id, .list = wrep_db_xattrs(db)};
	return true;
}

static bool may_be_called(const char *name)
{
	return !strncmp(name, PREFIX, strlen(PREFIX)) && name[strlen(PREFIX)];
}

/* A new file that nothing was written to is on all nodes from then on: `cp -a` and tar set them first. */
static int set_undecided(struct wrep_file *f, const struct wrep_xattr_wish *wish,
			 struct wrep_op *op)
{
	if (!wish->value || wish->flags & XATTR_REPLACE)
		return -ENODATA;
	if (wish->size > WREP_XATTR_ROOM)
		return -ENOSPC;
	return wrep_become(f, O_RDWR, op);
}

int wrep_xattr_set(struct wrep_file *f, struct wrep_dir *d, const struct wrep_xattr_wish *wish,
		   struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_XATTR,
			       .xattr.value = wish->value,
			       .xattr.bytes = (uint32_t)wish->size};
	struct owner o;

	if (!may_be_called(wish->name) || strlen(wish->name) > WREP_XATTR_NAME_MAX)
		return -EOPNOTSUPP;
	f = f ? wrep_file_now(f) : NULL;
	if (f && wrep_undecided_is_replicated(f))
		return set_undecided(f, wish, op);
	if (!find_owner(f, d, &o))
		return -EOPNOTSUPP;
	if (!wrep_writers_may_go_on(o.w))
		return -EROFS;
	if (wish->size > WREP_XATTR_ROOM)
		return -ENOSPC;
	if (d && wrep_dir_is_gone(d))
		return -ESTALE;
	e.db_id = o.id;
	snprintf(e.name, sizeof e.name, "%s", wish->name);
	e.precondition.xattr_flags = wish->flags & (XATTR_CREATE | XATTR_REPLACE);
	e.precondition.is_set = true;
	if (o.db && wrep_db_is_removed(o.db)) /* only those who have it open know it */
		return wrep_xattr_apply(o.w, o.list, &e, 0);
	return wrep_propose(o.w, o.db, &e, 0, op);
}

ssize_t wrep_xattr_get(struct wrep_file *f, struct wrep_dir *d, const char *name,
		       char value[WREP_XATTR_ROOM])
{
	const struct wrep_xattr *x;
	ssize_t size = -ENODATA;
	struct owner o;

	if (!find_owner(f, d, &o))
		return -ENODATA;
	pthread_mutex_lock(&o.w->lock);
	x = may_be_called(name) ? wrep_xattr_find(*o.list, name) : NULL;
	if (x) {
		memcpy(value, x->value, x->size);
		size = x->size;
	}
	pthread_mutex_unlock(&o.w->lock);
	return size;
}

ssize_t wrep_xattr_list(struct wrep_file *f, struct wrep_dir *d, char names[WREP_XATTR_ROOM])
{
	struct owner o;
	ssize_t len = 0;

	if (!find_owner(f, d, &o))
		return 0;
	pthread_mutex_lock(&o.w->lock);
	for (const struct wrep_xattr *x = *o.list; x && len >= 0; x = x->next) {
		const size_t size = strlen(x->name) + 1;

		if (!may_be_called(x->name))
			continue;
		if ((size_t)len + size > WREP_XATTR_ROOM) {
			len = -E2BIG; /* one was given up as unknown, and committed after all */
		} else {
			memcpy(names + len, x->name, size);
			len += (ssize_t)size;
		}
	}
	pthread_mutex_unlock(&o.w->lock);
	return len;
}

int wrep_file_committed(struct wrep_file *f, struct wrep_committed *out)
{
	struct wrep_db *db;

	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return -ENODATA;
	db = f->db;
	pthread_mutex_lock(&db->lock);
	*out = (struct wrep_committed){db->state.version, db->state.sum.sum, wrep_db_lag(db)};
	pthread_mutex_unlock(&db->lock);
	return 0;
}
