/* See through_mount.h. */
#include "backup/take/through_mount.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include "backup/bulk.h"
#include "backup/inventory.h"
#include "backup/take/damage.h"
#include "backup/take/databases.h"
#include "backup/take/disturbance.h"
#include "backup/take/members.h"
#include "backup/tree/growth.h"
#include "backup/tree/walk.h"
#include "client/cli.h"
#include "client/client.h"
#include "copies.h"
#include "scope.h"

static int load(struct fsd_backup *b, json_t *paths, bool is_brief, fsd_bulk_fn *each)
{
	return fsd_bulk_read(&(struct fsd_bulk){b->mount, b->root_fd, is_brief, each, b}, paths);
}

static int note_owed(struct fsd_backup *b, const struct fsd_entry *e)
{
	char key[FSD_INODE_KEY_SIZE];

	if (S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode) || S_ISDIR(e->st.st_mode)) {
		json_t *mtime = S_ISDIR(e->st.st_mode)
					? json_pack("[II]", (json_int_t)e->st.st_mtim.tv_sec,
						    (json_int_t)e->st.st_mtim.tv_nsec)
					: json_true();

		json_object_set_new_nocheck(b->owed, e->path, json_true());
		json_object_set_new_nocheck(b->owed, fsd_backup_inode_key(&e->st, key), mtime);
	}
	if (S_ISDIR(e->st.st_mode))
		return fsd_inventory_add(b->listed_directories, e->path, &e->st);
	if (wrep_is_transient_file(e->path) &&
	    fsd_client_is_unreplicated(b->data, b->node, e->path))
		return 0;
	if (S_ISREG(e->st.st_mode))
		fsd_growth_offer(b->growth, e->path, &e->st);
	if (S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode))
		return fsd_inventory_add(b->inventory, e->path, &e->st);
	return 0;
}

/* Notes a directory, or the name of a file, which stamp_file() completes. */
static int note_name(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;

	if (S_ISDIR(e->st.st_mode))
		return note_owed(b, e);
	return json_object_set_new_nocheck(b->unstamped, e->path, json_true()) ? -ENOMEM : 0;
}

/* Reads the attributes of a file. A lost file has none until its repair. 0 or -errno. */
static int stat_repaired(struct fsd_backup *b, struct fsd_entry *e)
{
	if (!fstatat(b->root_fd, e->path, &e->st, AT_SYMLINK_NOFOLLOW))
		return 0;
	if (errno != EBADMSG)
		return -errno;
	fsd_backup_await_repair(b, e->path);
	return fstatat(b->root_fd, e->path, &e->st, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
}

/* A file whose attributes cannot be read gets a stamp that matches nothing. */
static int stamp_file(void *backup, const struct fsd_entry *loaded, const char *unused)
{
	struct fsd_backup *b = backup;
	struct fsd_entry e = *loaded;
	const int rv = e.st.st_mode ? 0 : stat_repaired(b, &e);

	json_object_del(b->unstamped, e.path);
	if (rv == -ENOENT || rv == -ENOTDIR)
		return 0;
	if (rv)
		e.st = (struct stat){.st_mode = S_IFREG};
	if (S_ISDIR(e.st.st_mode) || !note_owed(b, &e))
		return 0;
	fsd_complain("out of memory");
	return -ENOMEM;
}

/* Lists, before the backup's moment, the files that it has to contain. Returns as fsd_backup_walk(). */
static int list_files(struct fsd_backup *b)
{
	int rv;

	b->growth = fsd_growth_new(b->root_fd, fsd_backup_pace, b);
	b->listed_s = time(NULL);
	b->unstamped = json_object();
	rv = fsd_backup_walk(b, note_name, true);
	if (!rv)
		rv = load(b, b->unstamped, true, stamp_file);
	json_decref(TAKE_POINTER(b->unstamped));
	fsd_backup_begin_pacing(b);
	/* The second round is short, so that little is appended between it and the moment. */
	for (int round = 0; round < 2 && !rv; round++)
		fsd_growth_read(b->growth, b->inventory);
	return rv;
}

/* Adds the files that were created during list_files() to the inventory, right after the moment. `walked` is the Raft log
 * index from before that list. 0 or FSD_DISTURBED. */
static int complete_inventory(struct fsd_backup *b, uint64_t walked)
{
	const int rv = fsd_inventory_complete(b->inventory, b->data, b->root_fd, walked, b->index);
	const char *path;
	json_t *stamp;
	void *next;

	if (rv && fsd_backup_can_start_over(b))
		return fsd_backup_disturbed(b, "the Raft log %s while the files were listed",
					    rv == -ENOENT ? "was compacted" : "could not be read");
	if (rv)
		fsd_complain(
			"cannot read the Raft log (%s), so the backup may lack a file that was "
			"created at its start and removed since",
			rv == -ENOENT ? "it was compacted" : strerror(-rv));
	b->is_incomplete |= rv != 0;
	json_object_foreach_safe(b->inventory, next, path, stamp)
	{
		const char *slash = strrchr(path, '/');

		if (fsd_backup_is_left_out(b, path, slash ? slash + 1 : path))
			json_object_del(b->inventory, path);
	}
	return 0;
}

/* When all is written, reports the files of the inventory that no walk has met. 0 or FSD_DISTURBED. */
static int find_removed(struct fsd_backup *b)
{
	const char *path;
	json_t *stamp;

	json_object_foreach(b->inventory, path, stamp)
	{
		if (fsd_backup_lose_file(b, path, "removed or renamed"))
			return FSD_DISTURBED;
	}
	return 0;
}

/* The last visit: reports a name or a file that is there before and after the backup, but not in it. The databases are
 * complete even so, and are not given up if the backup cannot start over. */
static int find_missed(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;
	char key[FSD_INODE_KEY_SIZE];

	if ((!json_object_get(b->owed, e->path) &&
	     !json_object_get(b->owed, fsd_backup_inode_key(&e->st, key))) ||
	    fsd_backup_is_left_out(b, e->path, e->name))
		return 0;
	return fsd_backup_stop_unless_ok(b, fsd_backup_lose_file(b, e->path, "moved or replaced"));
}

/* Makes the walks reach `path`. Returns 0. */
static int leave_to_walk(struct fsd_backup *b, const char *path)
{
	char above[PATH_MAX];

	snprintf(above, sizeof(above), "%s/", path);
	for (char *slash; (slash = strrchr(above, '/'));) {
		*slash = '\0';
		json_object_del(b->settled, above);
	}
	return 0;
}

/* May a member follow at `path`? Its directory comes first, and no name comes twice. */
static bool has_place(const struct fsd_backup *b, const char *path)
{
	const char *slash = strrchr(path, '/');
	char above[PATH_MAX];

	snprintf(above, sizeof(above), "%.*s", slash ? (int)(slash - path) : 0, path);
	return (!slash || json_object_get(b->directories, above)) &&
	       !json_object_get(b->directories, path) && !fsd_backup_find_database(b, path);
}

/* Writes a directory from the daemon. Unless it is as it was listed, a walk looks for new names in it. A change in the same
 * tick of the clock would leave no trace. */
static int put_loaded_directory(void *backup, const struct fsd_entry *e, const char *unused)
{
	struct fsd_backup *b = backup;

	if (!S_ISDIR(e->st.st_mode) || !has_place(b, e->path))
		return leave_to_walk(b, e->path);
	if (e->st.st_ctime < b->listed_s &&
	    fsd_inventory_matches(b->listed_directories, e->path, &e->st))
		json_object_set_new_nocheck(b->settled, e->path, json_true());
	else
		leave_to_walk(b, e->path);
	json_object_set_new_nocheck(b->directories, e->path, json_true());
	return fsd_backup_add_member(b, e, NULL);
}

/* Writes a file from the daemon, if it is as at the backup's moment, and needs none of the rules of put_file(). */
static int put_loaded_file(void *backup, const struct fsd_entry *e, const char *content)
{
	struct fsd_backup *b = backup;
	size_t length;
	int rv;

	if (!S_ISREG(e->st.st_mode) || !fsd_inventory_matches(b->inventory, e->path, &e->st) ||
	    !has_place(b, e->path) || fsd_bytes_are_database(content, e->st.st_size) ||
	    wrep_is_side_file(e->path, &length))
		return leave_to_walk(b, e->path);
	b->files++;
	json_object_del(b->inventory, e->path);
	json_object_set_new_nocheck(b->settled, e->path, json_true());
	rv = fsd_backup_add_member(b, e, NULL);
	return rv ? rv : fsd_backup_put(b, content, (size_t)e->st.st_size);
}

int fsd_backup_read_through_mount(struct fsd_backup *b, const json_t *listed, uint64_t applied)
{
	const bool is_all = !*b->wanted;
	uint64_t bytes = is_all ? b->file_bytes : 0;
	time_t taken;
	int rv;

	b->damaged = json_object();
	b->owed = json_object();
	b->inventory = json_object();
	b->listed_directories = json_object();
	b->settled = json_object();
	rv = is_all ? list_files(b) : 0;
	if (!rv)
		rv = fsd_backup_begin_reading(b, listed);
	if (!rv && is_all)
		rv = complete_inventory(b, applied);
	if (rv)
		return rv;
	taken = time(NULL);
	fsd_backup_begin_pacing(b);
	fsd_growth_read(b->growth, b->inventory);
	for (size_t i = 0; i < b->count; i++)
		bytes += wrep_view_size(b->databases[i].view);
	rv = fsd_backup_begin_tar(b, bytes);
	if (!rv)
		rv = load(b, b->listed_directories, true, put_loaded_directory);
	if (!rv)
		rv = fsd_backup_walk(b, fsd_backup_put_directory, true);
	if (!rv)
		rv = fsd_backup_put_databases(b);
	if (!rv)
		rv = load(b, b->inventory, false, put_loaded_file);
	if (!rv && is_all)
		rv = fsd_backup_walk(b, fsd_backup_put_rest, false);
	if (!rv && json_object_size(b->owed))
		rv = fsd_backup_walk(b, find_missed, true);
	if (!rv)
		rv = find_removed(b);
	return rv ? rv : fsd_backup_finish_tar(b, taken);
}
