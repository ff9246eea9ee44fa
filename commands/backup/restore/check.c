/* See check.h. */
#include "backup/restore/check.h"

#include <stdio.h>
#include <string.h>
#include "backup/restore/doubts.h"
#include "backup/restore/judge.h"
#include "backup/restore/members.h"
#include "backup/restore/reading.h"
#include "backup/restore/summary.h"
#include "backup/tree/sink.h"
#include "backup/tree/staging.h"
#include "backup/tree/walk.h"
#include "client/cli.h"
#include "client/progress.h"
#include "durable.h"

/* Copies the entry to `name` in a temporary directory, for SQLite's check. 0, or FSD_WALK_STOP after an error message. */
static int copy_for_check(int dir_fd, const char *name, struct fsd_entry *e)
{
	int rv = fsd_entry_open(e);
	const int fd = rv ? rv : rlog_draft_open(dir_fd, name);

	rv = fd < 0 ? fd : rlog_sync_and_close(fd, fsd_sink_content(fd, e, NULL));
	if (rv)
		fsd_complain("cannot copy %s to %s: %s", e->path, fsd_temporary_directory(),
			     strerror(-rv));
	return rv ? FSD_WALK_STOP : 0;
}

/* Copies a paired database or its side file for the check. The copy is named after the number of its database. */
static int copy_part_of_pair(const struct fsd_restore *r, const struct fsd_member *m,
			     struct fsd_entry *e)
{
	const char *suffix = m->is_paired ? "" : strrchr(m->path, '-');
	char name[PATH_MAX];

	snprintf(name, sizeof(name), "%.*s", (int)(strlen(m->path) - strlen(suffix)), m->path);
	m = fsd_restore_find_member(r, name);
	if (!m) /* --only names the side file */
		return 0;
	snprintf(name, sizeof(name), "%td%s", m - r->members, suffix);
	return copy_for_check(r->pairs_fd, name, e);
}

static void check_pair(struct fsd_restore *r, const struct fsd_member *m)
{
	struct fsd_sink place = {.dir_fd = r->pairs_fd};
	bool has_link = m->first_name;
	char path[FSD_SIDE_PATH_SIZE];

	for (int i = 0; i < FSD_SIDES; i++)
		has_link |= fsd_restore_has_side(r, m, i, path) &&
			    fsd_restore_find_member(r, path)->first_name;
	snprintf(place.name, sizeof(place.name), "%td", m - r->members);
	if (has_link)
		fsd_complain(
			"%s was not checked, because it or its side file is a hard link: restore it, and run PRAGMA integrity_check",
			m->path);
	else
		r->unsound += !fsd_sink_check_database(&place, m->path, NULL);
}

/* SQLite checks a database of a tree in place, and one of a tar file in the temporary directory r->mount_fd. */
static int check_member(void *restore, struct fsd_entry *e)
{
	struct fsd_restore *r = restore;
	const struct fsd_member *m = fsd_restore_member_from(r, e);
	const bool is_database = m && m->is_database && !fsd_restore_is_linked(r, m);
	struct fsd_sink place = {.dir_fd = r->tar ? r->mount_fd : e->dir_fd};

	if (!m || S_ISDIR(m->type))
		return 0;
	*(is_database ? &r->databases : &r->files) += 1;
	if (!is_database)
		return (m->is_paired || m->is_side) && S_ISREG(m->type) && !m->first_name
			       ? copy_part_of_pair(r, m, e)
			       : 0;
	if (m->is_torn) {
		fsd_complain("%s is damaged: its size does not fit its header", m->path);
		r->unsound++;
		return 0;
	}
	if (r->tar && copy_for_check(r->mount_fd, "copy", e))
		return FSD_WALK_STOP;
	snprintf(place.name, sizeof(place.name), "%s", r->tar ? "copy" : e->name);
	r->unsound += !fsd_sink_check_database(&place, e->path, NULL);
	if (!r->tar)
		r->progress->passed += m->bytes;
	return 0;
}

/* Has SQLite check each database of the source. 0, or something else after an error message. */
static int check_members(struct fsd_restore *r)
{
	struct fsd_staging pairs;
	int rv = fsd_staging_begin_temporary(&pairs);

	if (rv)
		return rv;
	r->pairs_fd = pairs.fd;
	rv = fsd_restore_read_source(r, "checking databases", check_member);
	for (size_t i = 0; i < r->count && !rv; i++)
		if (r->members[i].is_paired)
			check_pair(r, &r->members[i]);
	fsd_staging_end(&pairs, false);
	return rv;
}

/* Does `restore --check`, and returns the exit code. */
static int check_source(struct fsd_restore *r)
{
	fsd_restore_find_obstacles(r, false);
	if (r->obstacles || check_members(r) || r->unsound)
		return FSD_EXIT_FAILED;
	fsd_progress_clear(r->progress);
	if (fsd_restore_warn_of_flaws(r)) {
		fsd_complain("it is otherwise sound: if you have no better backup, you can unpack "
			     "it, or restore it with --force");
		return FSD_EXIT_FAILED;
	}
	return fsd_restore_print_summary("checked", r->databases, r->files, r->taken);
}

int fsd_restore_check_tree(void *restore, int root_fd, const struct fsd_restored *restored)
{
	struct fsd_restore r = *(const struct fsd_restore *)restore;

	return fsd_restore_use_tree(&r, root_fd, restored, check_source);
}

int fsd_restore_check_backup(struct fsd_restore *r, const char *file)
{
	struct fsd_staging staging;
	int code;

	if (fsd_staging_begin_temporary(&staging))
		return FSD_EXIT_FAILED;
	r->mount_fd = staging.fd;
	code = fsd_restore_use_backup(r, file, check_source);
	fsd_staging_end(&staging, false);
	return code;
}
