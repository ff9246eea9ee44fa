/* Extended attributes are in memory, and in the manifest: so each node has the same, whatever file system its data
 * directory is on, and a node that fetches has them with the names.
 *
 * An entry takes effect when it is delivered, so a manifest may know of entries behind its own, which come again after a
 * restart. An entry without a precondition leads to the same then. One with a precondition might be judged otherwise. So it
 * leaves its index in the list, as the attribute WREP_XATTR_STAMP, and entries up to that index are passed over.
 */
#include "db/xattr.h"

#include <errno.h>
#include <stddef.h>
#include <string.h>
#include <sys/xattr.h>
#include "base/report.h"
#include "bytes.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/table.h"
#include "state/name_tree.h"
#include "state/state.h"

struct wrep_xattr **wrep_db_xattrs(struct wrep_db *db)
{
	return &db->listing.xattrs;
}

/* w->lock held. */
static int judge(struct wrep_xattr *list, const struct wrep_entry *e)
{
	const struct wrep_xattr *x = wrep_xattr_find(list, e->name);
	const size_t room = wrep_xattr_room(list) - (x ? wrep_xattr_room_of(x->name, x->size) : 0);

	if (!x && (!e->xattr.value || e->precondition.xattr_flags & XATTR_REPLACE))
		return -ENODATA;
	if (x && e->precondition.xattr_flags & XATTR_CREATE)
		return -EEXIST;
	if (e->xattr.value && room + wrep_xattr_room_of(e->name, e->xattr.bytes) > WREP_XATTR_ROOM)
		return -ENOSPC;
	return !x || !e->xattr.value || x->size != e->xattr.bytes ||
	       memcmp(x->value, e->xattr.value, x->size) != 0;
}

/* Changes nothing unless it returns 0. w->lock held. */
static int change(struct wrep_xattr **list, const struct wrep_entry *e, uint64_t index)
{
	const bool stamps = index && e->precondition.is_set;
	struct wrep_xattr *x, *stamp;
	uint8_t bytes[8];

	rlog_put64(bytes, index);
	x = e->xattr.value ? wrep_xattr_new(e->name, e->xattr.value, e->xattr.bytes) : NULL;
	stamp = stamps ? wrep_xattr_new(WREP_XATTR_STAMP, bytes, sizeof bytes) : NULL;
	if ((e->xattr.value && !x) || (stamps && !stamp)) {
		wrep_xattr_free(&x);
		wrep_xattr_free(&stamp);
		return -ENOMEM;
	}
	if (x)
		wrep_xattr_put(list, x);
	else
		wrep_xattr_remove(list, e->name);
	if (stamp)
		wrep_xattr_put(list, stamp);
	return 0;
}

int wrep_xattr_apply(struct wrep *w, struct wrep_xattr **list, const struct wrep_entry *e,
		     uint64_t index)
{
	const struct wrep_xattr *stamp;
	int rc = 1;

	pthread_mutex_lock(&w->lock);
	stamp = wrep_xattr_find(*list, WREP_XATTR_STAMP);
	if (index && stamp && index <= rlog_get64(stamp->value))
		rc = -EIO;
	else if (stamp && e->precondition.version_below &&
		 rlog_get64(stamp->value) >= e->precondition.version_below)
		rc = WREP_OUTDATED;
	else if (e->precondition.is_set)
		rc = judge(*list, e);
	if (rc > 0)
		rc = change(list, e, index);
	if (!rc && e->xattr.value && list != &w->settings)
		wrep_report_xattrs(w);
	pthread_mutex_unlock(&w->lock);
	return rc;
}

/* Takes `x`. */
static void put(struct wrep *w, struct wrep_xattr **list, struct wrep_xattr *x)
{
	pthread_mutex_lock(&w->lock);
	if (x->name[0])
		wrep_report_xattrs(w);
	wrep_xattr_put(list, x);
	pthread_mutex_unlock(&w->lock);
}

/* Directories and kept files outlast a snapshot transfer. */
static void forget(void *arg, struct wrep_tree_node *n)
{
	(void)arg;
	if (n->is_dir)
		wrep_xattr_free(&((struct wrep_dir *)n->data)->xattrs);
	else
		wrep_xattr_free(wrep_db_xattrs(
			(struct wrep_db *)((char *)n->data - offsetof(struct wrep_db, state))));
}

/* What has gone since has none. */
static int restore(struct wrep *w, const struct wrep_manifest_xattr *m)
{
	const struct wrep_tree_node *n = wrep_tree_find(w->state->names, m->id);
	struct wrep_db *db = n && !n->is_dir ? wrep_db_by_id(w, m->id) : NULL;
	struct wrep_dir *dir = n && n->is_dir ? n->data : NULL;
	struct wrep_xattr *x;

	if (!db && !dir)
		return 0;
	x = wrep_xattr_new(m->xattr->name, m->xattr->value, m->xattr->size);
	if (x)
		put(w, db ? &db->listing.xattrs : &dir->xattrs, x);
	wrep_db_unref(db);
	return x ? 0 : -ENOMEM;
}

/* w->lock held throughout, so that the host never sees them empty. */
static int restore_settings(struct wrep *w, const struct wrep_manifest *m)
{
	wrep_xattr_free(&w->settings);
	for (size_t i = 0; i < m->xattr_count; i++) {
		const struct wrep_xattr *from = m->xattrs[i].xattr;
		struct wrep_xattr *x;

		if (m->xattrs[i].id != WREP_SETTINGS_ID)
			continue;
		x = wrep_xattr_new(from->name, from->value, from->size);
		if (!x)
			return -ENOMEM;
		wrep_xattr_put(&w->settings, x);
	}
	return 0;
}

void wrep_settings_announce(struct wrep *w)
{
	if (w->config.host.settings_changed && (w->standing.begins_to_serve || wrep_is_ready(w)))
		w->config.host.settings_changed(w->config.host_ctx, w);
}

int wrep_xattrs_restore(struct wrep *w, const struct wrep_manifest *m)
{
	int rc;

	pthread_mutex_lock(&w->lock);
	wrep_tree_each(w->state->names, forget, NULL);
	rc = restore_settings(w, m);
	pthread_mutex_unlock(&w->lock);
	for (size_t i = 0; i < m->xattr_count && !rc; i++)
		if (m->xattrs[i].id != WREP_SETTINGS_ID)
			rc = restore(w, &m->xattrs[i]);
	return rc;
}
