/* See members.h. */
#include "backup/take/members.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>
#include "backup/backup.h"
#include "backup/inventory.h"
#include "backup/point_in_time.h"
#include "backup/staleness.h"
#include "backup/take/damage.h"
#include "backup/take/databases.h"
#include "backup/take/disturbance.h"
#include "backup/tree/growth.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/holes.h"
#include "backup/tree/output.h"
#include "backup/tree/room.h"
#include "backup/tree/tar.h"
#include "backup/tree/top.h"
#include "backup/tree/walk.h"
#include "base/owners.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/progress.h"
#include "clock.h"
#include "copies.h"
#include "scope.h"
#include "whole.h"

#define BEGINS_MS 1000 /* an SQLite writes the first pages of a database */
#define PIECE_BYTES (1u << 20)

/* Checks that a file or a link, which has just been written, is still as it was at the backup's moment. 0 or FSD_DISTURBED. */
static int check_unchanged(struct fsd_backup *b, const struct fsd_entry *e)
{
	struct stat now = e->st;
	const bool is_torn = !b->growing && e->read && e->st.st_size &&
			     (fstat(e->fd, &now) || now.st_size != e->st.st_size ||
			      memcmp(&now.st_mtim, &e->st.st_mtim, sizeof(now.st_mtim)) != 0);
	const bool is_same =
		b->growing ? e->first_name || fsd_growing_is_intact(b->growing)
			   : !is_torn && fsd_inventory_matches(b->inventory, e->path, &now);

	if (!json_object_del(b->inventory, e->path))
		return is_same ? 0 : fsd_backup_lose_file(b, e->path, "changed or replaced");
	if (is_torn) /* it is newer than the databases */
		fsd_complain("%s changed while it was read", e->path);
	return 0;
}

/* Is a database that was asked for in the directory `path`? */
static bool leads_to_wanted(const struct fsd_backup *b, const char *path)
{
	char **wanted = b->wanted;

	while (*wanted && !fsd_leads_to(path, *wanted))
		wanted++;
	return *wanted || !*b->wanted;
}

void fsd_backup_begin_pacing(struct fsd_backup *b)
{
	b->begun_ms = rlog_clock_ms();
	b->paced_bytes = 0;
}

void fsd_backup_pace(void *backup, size_t len)
{
	struct fsd_backup *b = backup;

	b->paced_bytes += len;
	while (b->rate && rlog_clock_ms() < b->begun_ms + b->paced_bytes * 1000 / b->rate)
		usleep(10000);
}

void fsd_backup_has_read(void *backup, size_t len)
{
	struct fsd_backup *b = backup;

	b->progress.passed += len;
	fsd_progress_show(&b->progress, 0);
	fsd_backup_pace(b, len);
}

int fsd_backup_put(struct fsd_backup *b, const void *bytes, size_t len)
{
	int rv = fsd_room_admit(b->output.fd, len);

	if (!rv)
		rv = fsd_tar_put(b->tar, bytes, len);
	fsd_backup_has_read(b, len);
	return rv ? rv : fsd_output_flow(&b->output);
}

const char *fsd_backup_inode_key(const struct stat *st, char key[FSD_INODE_KEY_SIZE])
{
	snprintf(key, FSD_INODE_KEY_SIZE, "/%jx", (uintmax_t)st->st_ino);
	return key;
}

/* Gives a directory of the temporary copy its time from the data directory, because the Raft log has none for it. */
static void take_time_from_node(const struct fsd_backup *b, struct fsd_entry *e)
{
	AUTO_CLOSE int data_fd = -1;
	struct stat st;

	if (!S_ISDIR(e->st.st_mode))
		return;
	data_fd = open(b->data, O_PATH | O_CLOEXEC);
	if (!fstatat(data_fd, e->path, &st, AT_SYMLINK_NOFOLLOW) && st.st_mode == e->st.st_mode)
		e->st.st_mtim = st.st_mtim;
}

/* Gives a directory the time that it had when the backup began. This command changes it, by opening a database in WAL mode. */
static void take_time_from_start(const struct fsd_backup *b, struct fsd_entry *e)
{
	char key[FSD_INODE_KEY_SIZE];
	json_int_t seconds, nanoseconds;

	if (!json_unpack(json_object_get(b->owed, fsd_backup_inode_key(&e->st, key)), "[II]",
			 &seconds, &nanoseconds))
		e->st.st_mtim = (struct timespec){(time_t)seconds, (long)nanoseconds};
}

int fsd_backup_add_member(struct fsd_backup *b, const struct fsd_entry *e,
			  const struct fsd_data_map *map)
{
	struct fsd_entry member = *e;
	char key[FSD_INODE_KEY_SIZE];

	if (b->is_via_copy)
		take_time_from_node(b, &member);
	else if (S_ISDIR(e->st.st_mode))
		take_time_from_start(b, &member);
	if (!b->is_via_copy) /* the copy has the cluster's numbers already */
		fsd_owners_to_cluster(&b->owners, &member.st);
	json_object_del(b->owed, e->path);
	json_object_del(b->owed, fsd_backup_inode_key(&e->st, key));
	if (!e->first_name && fsd_hard_links_note(&b->firsts, e->path, &e->st)) {
		fsd_complain("out of memory");
		return -ENOMEM;
	}
	return map ? fsd_tar_add_sparse(b->tar, &member, map) : fsd_tar_add(b->tar, &member);
}

static int put_database(struct fsd_backup *b, struct fsd_backup_database *d)
{
	struct fsd_entry e = {.path = d->name, .st = d->st, .dir_fd = b->root_fd, .name = d->name};
	char problem[WREP_PROBLEM_SIZE] = "", path[PATH_MAX];
	const void *page;
	size_t len = 1;
	int rv;

	/* Its directories may have gone since it was opened. `restore` makes them. */
	snprintf(path, sizeof(path), "%s", d->name);
	for (char *slash; (slash = strrchr(path, '/'));) {
		*slash = '\0';
		json_object_set_new_nocheck(b->directories, path, json_true());
	}
	e.st.st_size = (off_t)wrep_view_size(d->view);
	rv = fsd_backup_add_member(b, &e, NULL);
	*(e.st.st_size ? &b->databases_written : &b->files) += 1;
	while (!rv && len) {
		rv = wrep_view_next(d->view, &page, &len, problem);
		if (rv)
			rv = fsd_backup_cannot_read(b, d->name, problem);
		else if (len)
			rv = fsd_backup_put(b, page, len);
	}
	fsd_backup_close_view(d);
	return rv;
}

int fsd_backup_put_databases(struct fsd_backup *b)
{
	int rv = 0;

	for (int keeps_out = 1; keeps_out >= 0; keeps_out--)
		for (size_t i = 0; i < b->count && !rv; i++)
			if (b->databases[i].view &&
			    wrep_view_keeps_writers_out(b->databases[i].view) == keeps_out)
				rv = put_database(b, &b->databases[i]);
	return rv;
}

/* Handles the -errno `error` of a file's read. Returns FSD_DISTURBED, or -EIO after an error message. */
static int cannot_read_file(struct fsd_backup *b, const char *path, int error)
{
	if (error == -ESTALE)
		return fsd_backup_disturbed(b, "%s was overwritten", path);
	if (error == -EBADMSG) /* its member has begun, so only another attempt can leave it out */
		return fsd_backup_disturbed(b, "%s was found damaged", path);
	fsd_complain("cannot read %s: %s", path, strerror(-error));
	return -EIO;
}

/* Like rlog_read_some(), but waits for the repair of a damaged page. */
static ssize_t read_repaired(struct fsd_backup *b, const struct fsd_entry *e, char *piece,
			     size_t len, uint64_t at)
{
	ssize_t got = rlog_read_some(e->fd, piece, len, at);

	for (int i = 0;
	     i < FSD_REPAIRS_MAX && got == -EBADMSG && !fsd_backup_await_repair(b, e->path); i++)
		got = rlog_read_some(e->fd, piece, len, at);
	return got;
}

/* Writes the bytes from `at` to `end`. They are zeros in a hole, and where the file was truncated meanwhile. */
static int put_range(struct fsd_backup *b, const struct fsd_entry *e, uint64_t at, uint64_t end,
		     bool is_hole)
{
	static char piece[PIECE_BYTES];
	int rv = 0;

	for (size_t len; at < end && !rv; at += len) {
		len = MIN(sizeof(piece), end - at);
		const ssize_t got = is_hole ? 0 : read_repaired(b, e, piece, len, at);

		if (got < 0)
			return cannot_read_file(b, e->path, (int)got);
		memset(piece + got, 0, len - (size_t)got);
		fsd_growing_add(b->growing, piece, len);
		rv = fsd_backup_put(b, piece, len);
	}
	return rv;
}

/* Writes the member of an open file, with as many bytes as e->st says, whatever becomes of the file. */
static int put_regular(struct fsd_backup *b, const struct fsd_entry *e)
{
	struct fsd_data_map map;
	uint64_t at = 0;
	int rv = fsd_holes_map(e->fd, &e->st, &map);

	rv = rv ? cannot_read_file(b, e->path, rv) : fsd_backup_add_member(b, e, &map);
	for (size_t i = 0; i < map.count && !rv; i++) {
		const struct fsd_extent data = map.extents[i];

		rv = put_range(b, e, at, data.offset, true);
		at = data.offset + data.len;
		if (!rv)
			rv = put_range(b, e, data.offset, at, false);
	}
	free(map.extents);
	return rv ? rv : put_range(b, e, at, (uint64_t)e->st.st_size, false);
}

/* Is the open file a database? Waits for one that is being created. SQLite makes the -journal before it writes the first
 * page, which others may not see before the commit. So a file without a -journal has its header by now, or is no database. */
static bool is_database(const struct fsd_entry *e)
{
	const uint64_t until_ms = rlog_clock_ms() + BEGINS_MS;
	char journal[NAME_MAX + 16];
	bool begins;

	snprintf(journal, sizeof(journal), "%s-journal", e->name);
	for (;;) {
		begins = !faccessat(e->dir_fd, journal, F_OK, AT_SYMLINK_NOFOLLOW);
		if (fsd_file_is_database(e->fd))
			return true;
		if (!begins || rlog_clock_ms() >= until_ms)
			return false;
		usleep(1000);
	}
}

int fsd_backup_stop_unless_ok(struct fsd_backup *b, int rv)
{
	b->result = rv;
	return rv ? FSD_WALK_STOP : 0;
}

/* Adds an open file that begins like a database to the list of regular files, if it is no database, so that `restore`
 * reports no damage. 1: it is a regular file; 0; -errno after an error message. */
static int note_if_regular(struct fsd_backup *b, const struct fsd_entry *e)
{
	const int rv = b->is_via_copy
			       ? !b->has_torn_database && fsd_file_is_torn(e->dir_fd, e->name)
			       : fsd_client_is_regular(b->data, b->node, e->path);

	if (rv < 0)
		fsd_complain(
			"the daemon did not answer whether %s is a database: check 'dqlitefs status %s', "
			"and repeat the backup",
			e->path, b->mountpoint);
	if (rv <= 0)
		return rv;
	if (!b->regular)
		b->regular = json_array();
	if (!json_array_append_new(b->regular, fsd_bytes_json(e->path)))
		return 1;
	fsd_complain("out of memory");
	return -ENOMEM;
}

/* Writes the member of a regular file or a link. */
static int put_file(struct fsd_backup *b, struct fsd_entry *e)
{
	size_t *count = &b->files;
	int rv;

	e->first_name = fsd_hard_links_first(b->firsts, &e->st);
	rv = e->first_name ? 0 : fsd_entry_open(e);
	if (rv)
		return rv;
	if (e->read && (b->is_via_copy ? fsd_file_is_database(e->fd) : is_database(e))) {
		rv = note_if_regular(b, e);
		if (rv < 0 ||
		    (!rv && !b->is_via_copy)) /* such a database is newer than the moment */
			return fsd_backup_stop_unless_ok(b, rv);
		count = rv ? count : &b->databases_written;
	}
	*count += 1;
	b->growing = fsd_growth_rewind(b->growth, e->path, &e->st);
	rv = e->read ? put_regular(b, e) : fsd_backup_add_member(b, e, NULL);
	return fsd_backup_stop_unless_ok(b, rv ? rv : check_unchanged(b, e));
}

/* Is `path` a side file of a database? A replicated file can have the suffix of one, but not beside a database. */
static bool is_side_file(const struct fsd_backup *b, const char *path)
{
	char database[PATH_MAX];
	size_t length;

	if (!wrep_is_side_file(path, &length))
		return false;
	snprintf(database, sizeof(database), "%.*s", (int)length, path);
	if (b->is_via_copy)
		return fsd_backup_find_database(b, database);
	return !json_object_get(b->inventory, path) &&
	       fsd_client_is_unreplicated(b->data, b->node, path);
}

bool fsd_backup_is_left_out(const struct fsd_backup *b, const char *path, const char *name)
{
	size_t i;
	json_t *glob;

	if (fsd_backup_find_database(b, path) || json_object_get(b->directories, path) ||
	    json_object_get(b->damaged, path) || !strcmp(path, FSD_TAR_LIST) ||
	    is_side_file(b, path))
		return true;
	json_array_foreach(b->local, i, glob)
	{
		AUTO_FREE char *pattern = fsd_bytes_of(glob);

		if (pattern && !fnmatch(pattern, name, 0))
			return fsd_client_is_unreplicated(b->data, b->node, path);
	}
	return false;
}

int fsd_backup_put_directory(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;

	if (!S_ISDIR(e->st.st_mode))
		return 0;
	if (fsd_backup_find_database(b, e->path) || !leads_to_wanted(b, e->path))
		return FSD_WALK_SKIP;
	if (json_object_get(b->directories, e->path))
		return 0;
	json_object_set_new_nocheck(b->directories, e->path, json_true());
	return fsd_backup_stop_unless_ok(b, fsd_backup_add_member(b, e, NULL));
}

int fsd_backup_put_rest(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;

	if (S_ISDIR(e->st.st_mode))
		return fsd_backup_put_directory(b, e);
	if (fsd_backup_is_left_out(b, e->path, e->name))
		return 0;
	return S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode) ? put_file(b, e) : 0;
}

static bool is_settled(void *backup, const char *path)
{
	const struct fsd_backup *b = backup;

	return json_object_get(b->settled, path) || json_object_get(b->damaged, path);
}

static int await_or_leave_out(void *backup, struct fsd_entry *e)
{
	struct fsd_backup *b = backup;
	const char *why = fsd_backup_await_repair(b, e->path);

	if (!why)
		return 0;
	return fsd_backup_stop_unless_ok(b, fsd_backup_leave_out(b, e->path, why)) ? FSD_WALK_STOP
										   : FSD_WALK_SKIP;
}

int fsd_backup_walk(struct fsd_backup *b, fsd_visit_fn *visit, bool is_brief)
{
	const struct fsd_walk how = {visit,
				     .ctx = b,
				     .root = b->mountpoint,
				     .is_brief = is_brief,
				     .skips = is_settled,
				     .damaged = await_or_leave_out};
	const int rv = fsd_walk(&how, b->root_fd);

	assert(rv != FSD_WALK_STOP || b->result < 0); /* a stopped walk is no complete backup */
	return rv == FSD_WALK_STOP ? b->result : rv;
}

int fsd_backup_begin_tar(struct fsd_backup *b, uint64_t bytes)
{
	assert(!b->tar && !b->files && !b->databases_written); /* nothing of an earlier attempt */
	b->directories = json_object();
	b->tar = fsd_tar_write(b->output.fd, b->output.shown);
	fsd_backup_begin_pacing(b);
	fsd_progress_begin(&b->progress, "backing up", bytes, NULL);
	return b->tar ? 0 : -EIO;
}

/* Records in the list which damaged files the backup lacks. */
static void list_damaged(const struct fsd_backup *b, json_t *list)
{
	json_t *paths = json_array(), *unused;
	const char *path;

	json_object_foreach(b->damaged, path, unused)
	{
		json_array_append_new(paths, fsd_bytes_json(path));
	}
	json_object_set_new(list, FSD_TAR_OMITTED, paths);
	json_object_set_new(list, FSD_TAR_LACKS_DAMAGED, json_true());
}

int fsd_backup_finish_tar(struct fsd_backup *b, time_t taken)
{
	json_t *list, *top = *b->wanted ? NULL : fsd_saved_top_json(b->data);

	list = json_pack("{s:o, s:O*, s:o*}", "index", fsd_number_json(b->index), "regular",
			 b->regular, FSD_TOP_KEY, top);
	fsd_staleness_date(&b->staleness, taken, list);
	/* A restore may have begun meanwhile. */
	b->is_half_restored |= fsd_restore_is_unfinished(b->mountpoint, b->data);
	if (b->is_half_restored)
		json_object_set_new(list, FSD_TAR_HALF_RESTORED, json_true());
	if (json_object_size(b->damaged))
		list_damaged(b, list);
	if (b->is_incomplete || json_object_size(b->damaged))
		json_object_set_new(list, FSD_TAR_INCOMPLETE, json_true());
	return fsd_tar_finish(b->tar, list);
}
