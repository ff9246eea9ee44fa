/* Each file has a stamp: its inode number, size, modification time, and change time, which no program can set back. The empty stamp
 * matches no file.
 *
 * No name can be looked up during the moment itself. A late file, which gets its name between the walk and the moment, can be gone
 * right after it. So the Raft log supplies those names. They are stamped after the moment, and the entries since the moment then
 * show whether that stamp came too late.
 */
#include "backup/inventory.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include "client/client.h"
#include "feed.h"
#include "inspect.h"

#define STAMP_SIZE 104
#define ID_SIZE 24

static const char *stamp_of(const struct stat *st, char out[STAMP_SIZE])
{
	snprintf(out, STAMP_SIZE, "%jx %jx %jx.%lx %jx.%lx", (uintmax_t)st->st_ino,
		 (uintmax_t)st->st_size, (uintmax_t)st->st_mtim.tv_sec,
		 (unsigned long)st->st_mtim.tv_nsec, (uintmax_t)st->st_ctim.tv_sec,
		 (unsigned long)st->st_ctim.tv_nsec);
	return out;
}

static int set(json_t *object, const char *key, const char *bytes)
{
	return json_object_set_new_nocheck(object, key, json_string_nocheck(bytes)) ? -ENOMEM : 0;
}

int fsd_inventory_add(json_t *inventory, const char *path, const struct stat *st)
{
	char stamp[STAMP_SIZE];

	return set(inventory, path, stamp_of(st, stamp));
}

bool fsd_inventory_matches(const json_t *inventory, const char *path, const struct stat *st)
{
	const char *noted = json_string_value(json_object_get(inventory, path));
	char stamp[STAMP_SIZE];

	return noted && !strcmp(noted, stamp_of(st, stamp));
}

/* ---- late files ---------------------------------------------------------------------------------- */

/* The search of the Raft log for files that got their names between the walk and the moment. */
struct late {
	json_t *inventory;
	json_t *paths; /* at the moment, by file ID */
	struct wrep_feed *feed;
};

/* Gets an entry of the Raft log, and the ID of its file. 0 or -errno. */
typedef int entry_fn(const struct late *l, const char *id, const struct wrep_description *d);

static int note_name(const struct late *l, const char *id, const struct wrep_description *d)
{
	const char *previous = json_string_value(json_object_get(l->paths, id));
	char other[ID_SIZE];

	snprintf(other, sizeof(other), "%" PRIu64, d->target_id);
	if (d->exchanges && previous && set(l->paths, other, previous))
		return -ENOMEM;
	if (d->kind == WREP_DESCRIBES_CREATE)
		return set(l->paths, id, d->name);
	if (d->kind == WREP_DESCRIBES_RENAME)
		return set(l->paths, id, d->to);
	if (d->kind == WREP_DESCRIBES_UNLINK || d->kind == WREP_DESCRIBES_RMDIR)
		json_object_del(l->paths, id);
	return 0;
}

static int note_change(const struct late *l, const char *id, const struct wrep_description *d)
{
	const char *path = json_string_value(json_object_get(l->paths, id));
	const bool renames = d->kind == WREP_DESCRIBES_RENAME;

	if (renames && json_object_get(l->inventory, d->to) && set(l->inventory, d->to, ""))
		return -ENOMEM;
	if (path &&
	    (renames || d->kind == WREP_DESCRIBES_UNLINK || d->kind == WREP_DESCRIBES_COMMIT))
		return set(l->inventory, path, "");
	return 0;
}

static int visit(const struct late *l, const struct rlog_kept *entry, entry_fn *each)
{
	struct rlog_buf *buf = rlog_buf_new(entry->len);
	struct wrep_description d;
	char id[ID_SIZE];
	int rv;

	if (!buf)
		return -ENOMEM;
	memcpy(buf->data, entry->bytes, entry->len);
	rv = wrep_describe(buf, &d);
	rlog_buf_unref(buf);
	if (rv)
		return rv;
	snprintf(id, sizeof(id), "%" PRIu64, d.db_id ? d.db_id : entry->index);
	rv = each(l, id, &d);
	wrep_description_clear(&d);
	return rv;
}

/* Visits the entries from `next` to `last`, as far as they are committed now. */
static int read_log(const struct late *l, uint64_t next, uint64_t last, entry_fn *each)
{
	while (next <= last) {
		struct wrep_feed_log log;
		struct rlog_kept entry;
		size_t at = 0;
		int rv = wrep_feed_log(l->feed, next, 0, &log);

		while (!rv && (rv = wrep_feed_entry(log.entries, log.bytes, &at, &entry)) > 0)
			rv = entry.index <= last ? visit(l, &entry, each) : 0;
		if (rv)
			return rv;
		last = log.committed < last ? log.committed : last;
		next = log.next;
	}
	return 0;
}

/* Adds the files that the Raft log has named to the inventory. A renamed directory may have hidden its files from the walk,
 * so it gets a stamp too, which no file matches. */
static int stamp_all(const struct late *l, int root_fd)
{
	const char *id;
	json_t *name;

	json_object_foreach(l->paths, id, name)
	{
		const char *path = json_string_value(name);
		char stamp[STAMP_SIZE] = "";
		struct stat st;

		if (json_object_get(l->inventory, path))
			continue;
		if (!fstatat(root_fd, path, &st, AT_SYMLINK_NOFOLLOW))
			stamp_of(&st, stamp);
		if (set(l->inventory, path, stamp))
			return -ENOMEM;
	}
	return 0;
}

int fsd_inventory_complete(json_t *inventory, const char *data, int root_fd, uint64_t walked,
			   uint64_t moment)
{
	json_auto_t *paths = json_object();
	struct late l = {.inventory = inventory, .paths = paths};
	int fd, rv;

	if (moment <= walked)
		return 0;
	fd = fsd_client_feed(data);
	if (fd < 0)
		return fd == -ENOENT ? -ENOTCONN : fd;
	l.feed = wrep_feed_new(fd);
	rv = l.feed ? read_log(&l, walked + 1, moment, note_name) : -ENOMEM;
	if (!rv)
		rv = stamp_all(&l, root_fd);
	if (!rv && json_object_size(paths))
		rv = read_log(&l, moment + 1, UINT64_MAX, note_change);
	wrep_feed_free(l.feed);
	return rv;
}
