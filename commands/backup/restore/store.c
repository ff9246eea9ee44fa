/* See store.h. */
#include "backup/restore/store.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/batch.h"
#include "backup/draft.h"
#include "backup/extraneous.h"
#include "backup/restore/members.h"
#include "backup/restore/reading.h"
#include "backup/restore/target.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/holes.h"
#include "backup/tree/sink.h"
#include "backup/tree/walk.h"
#include "base/owners.h"
#include "client/cli.h"
#include "client/progress.h"
#include "scope.h"

/* Removes what keeps the member from its name in `dir_fd`, and the side files of its predecessor. 0 or -errno. */
static int make_way(struct fsd_restore *r, const struct fsd_member *m, int dir_fd)
{
	int rv = fsd_extraneous_make_way(&r->extraneous, m->path);
	char path[FSD_SIDE_PATH_SIZE];

	for (int i = 0; i < FSD_SIDES && r->force && !rv; i++) {
		rv = fsd_restore_meets_side(r, m, i, path);
		if (rv > 0)
			rv = unlinkat(dir_fd, basename(path), 0) && errno != ENOENT ? -errno : 0;
	}
	return rv;
}

void fsd_restore_query_replaced(const struct fsd_restore *r)
{
	for (size_t i = 0; i < r->count && r->force; i++) {
		const struct fsd_member *m = &r->members[i];
		struct fsd_sink place;
		struct stat st;

		if (m->is_new || !m->has_header)
			continue;
		AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, r->mount_fd, m->path, false);

		if (dir_fd >= 0 && !fstatat(dir_fd, place.name, &st, AT_SYMLINK_NOFOLLOW) &&
		    S_ISREG(st.st_mode) && st.st_size)
			fsd_mimic_query(dir_fd, place.name, O_RDONLY);
	}
}

/* May every user list and enter the directories on `path`? `dir_fd` is the last of them. */
static bool is_public(int dir_fd, const char *path)
{
	char up[PATH_MAX] = ".", *end = up + 1;
	struct stat st;

	for (; (path = strchr(path, '/')); path++, end = stpcpy(end, "/.."))
		if (end + sizeof("/..") > up + sizeof(up) || fstatat(dir_fd, up, &st, 0) ||
		    (st.st_mode & 055) != 055)
			return false;
	return true;
}

/* Must the member be written under another name first? */
static bool needs_draft(const struct fsd_restore *r, const struct fsd_member *m,
			const struct fsd_sink *to)
{
	if (S_ISDIR(m->type) || r->marker_fd >= 0)
		return !S_ISDIR(m->type);
	if (m->is_side && m->begins_with_zero) /* only its name tells what that is */
		return false;
	return !fsd_restore_overwrites_database(r, m, to) && (m->bytes || !m->is_new);
}

/* The draft is private if a directory protects the entry. Unless the mount replicates regular files, the name decides what
 * becomes of one, so the draft keeps it. 0 or -errno. */
static int store_via_draft(struct fsd_restore *r, const struct fsd_member *m,
			   const struct fsd_sink *to, struct fsd_entry *e)
{
	const bool keeps_name = r->refuses_files && fsd_restore_is_plain(m);
	struct fsd_draft draft;
	int rv = fsd_draft_begin(&draft, r->mount_fd, m->path,
				 keeps_name || !is_public(to->dir_fd, m->path));

	draft.file.progress = to->progress;
	if (!rv && keeps_name)
		memcpy(draft.file.name, to->name, sizeof(to->name));
	if (!rv)
		rv = fsd_sink_store(&draft.file, e);
	if (!rv)
		fsd_sink_xattrs(&draft.file, e);
	rv = fsd_draft_finish(&draft, to, rv ? rv : make_way(r, m, to->dir_fd));
	fsd_draft_end(&draft);
	return rv;
}

/* Makes the member a hard link to `first`. An existing file is replaced through a draft, by one rename. Returns as
 * fsd_hard_link_store(). */
static int link_via_draft(const struct fsd_restore *r, const struct fsd_member *m,
			  const struct fsd_sink *to, const struct fsd_sink *first)
{
	struct fsd_sink unused = *to;
	struct fsd_draft draft;
	int rv;

	unused.overwrites = false;
	rv = fsd_hard_link_store(&unused, first);
	if (rv != -EEXIST || !to->overwrites)
		return rv;
	rv = fsd_draft_begin(&draft, r->mount_fd, m->path, !is_public(to->dir_fd, m->path));
	rv = fsd_draft_finish(&draft, to, rv ? rv : fsd_hard_link_store(&draft.file, first));
	fsd_draft_end(&draft);
	return rv;
}

/* Makes a restored file replicated, if its name, such as deploy.lock, has made it local. A rename to another name replicates
 * it, and it stays so when it gets its name back. Returns 0, after a warning if the file stays local; or -errno. */
static int replicate(struct fsd_restore *r, const struct fsd_sink *to, const char *path)
{
	bool stays_local = false;
	struct fsd_draft draft;
	int rv;

	if (!fsd_restore_is_unreplicated(r, path))
		return 0;
	rv = fsd_draft_begin(&draft, r->mount_fd, path, !is_public(to->dir_fd, path));
	if (!rv && renameat(to->dir_fd, to->name, draft.file.dir_fd, draft.file.name)) {
		rv = -errno;
		stays_local = rv == -EXDEV || rv == -EPERM; /* too large, or --files=refuse */
	} else if (!rv && (rv = fsd_draft_rename(&draft, to))) {
		fsd_complain("if %s is missing, its content is in %s at the top of the mount", path,
			     draft.file.name);
	}
	fsd_draft_end(&draft); /* it may be the mount's only copy */
	if (rv && !stays_local)
		return rv;
	if (fsd_restore_is_unreplicated(r, path) && r->local_files++ < FSD_RESTORE_SHOWN)
		fsd_complain("%s was restored as a local file, on this node only: to replicate it, "
			     "use --files=replicate, copy it to another name and rename the copy",
			     path);
	return 0;
}

/* Opens an entry, and maps its owner from the cluster's IDs to this node's. Returns as fsd_entry_open(). */
static int open_for_mount(const struct fsd_restore *r, struct fsd_entry *e)
{
	const int rv = fsd_entry_open(e);

	fsd_owners_to_local(&r->owners, &e->st);
	return rv;
}

/* Stores the open entry `e`. Missing directories are made: a backup lacks the member of one that appeared while it was
 * taken. */
static int store_entry(struct fsd_restore *r, const struct fsd_member *m, struct fsd_entry *e)
{
	bool is_database = m->is_database;
	struct fsd_sink to = {.overwrites = r->force,
			      .checks_owner = S_ISDIR(m->type)
						      ? fsd_restore_holds_bound_directories(r, m)
						      : fsd_restore_is_plain(m),
			      .progress = r->tar ? NULL : r->progress};
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&to, r->mount_fd, m->path, true);
	const bool uses_draft = needs_draft(r, m, &to);
	int rv = dir_fd < 0 ? dir_fd : 0;

	assert(!r->present && !r->obstacles);
	if (!rv && !uses_draft)
		rv = fsd_extraneous_make_way(&r->extraneous, m->path);
	if (!rv && !m->is_done)
		rv = uses_draft ? store_via_draft(r, m, &to, e) : fsd_sink_store(&to, e);
	if (rv == -EEXIST && r->marker_fd >= 0 && fsd_batch_matches(e, dir_fd, to.name))
		rv = 0; /* the last batch of a killed restore outlasts its lock */
	if (!rv && !is_database && !S_ISDIR(e->st.st_mode))
		rv = replicate(r, &to, m->path);
	if (rv == -EIO && m->is_torn && is_database) {
		fsd_complain(
			"left out %s: it is only part of a database, and the mount refuses it; %s gives you its bytes",
			m->path, r->tar ? "'tar -xf'" : "a restore into a directory");
		r->unsound++;
		return 0;
	}
	if (rv) {
		fsd_complain("cannot restore %s: %s", m->path, fsd_sink_why_not(rv, is_database));
		return FSD_WALK_STOP;
	}
	if (is_database && m->is_torn && fsd_restore_has_regular(r, m->path) > 0) {
		fsd_complain(
			"%s was restored unchanged, as a regular file: it is no complete database; "
			"use another backup, or try the .recover command of sqlite3; if it is "
			"encrypted, that of the cipher's own shell",
			m->path);
		r->unsound++;
		is_database = false;
	}
	if (is_database)
		r->unsound += !fsd_sink_check_database(&to, m->path, "restored");
	r->databases += is_database;
	r->files += !is_database && !S_ISDIR(e->st.st_mode);
	if (!uses_draft)
		fsd_sink_xattrs(&to, e);
	if (to.progress)
		to.progress->passed += m->bytes;
	return 0;
}

/* Stores a member that is a hard link. Where the mount refuses the link, the stored first name is copied. */
static int store_hard_link(struct fsd_restore *r, const struct fsd_member *m)
{
	struct fsd_sink first, to = {.overwrites = r->force};
	AUTO_CLOSE const int first_fd = fsd_sink_find(&first, r->mount_fd, m->first_name, false);
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&to, r->mount_fd, m->path, true);
	struct fsd_entry copy = {.path = m->path, .dir_fd = first_fd, .name = first.name, .fd = -1};
	int rv = first_fd < 0 ? first_fd : dir_fd;

	if (rv >= 0)
		rv = make_way(r, m, dir_fd);
	if (rv >= 0 && !m->is_done)
		rv = link_via_draft(r, m, &to, &first);
	if (rv >= 0) {
		r->files++;
		return 0;
	}
	if (!fsd_hard_link_needs_copy(rv, m->path) ||
	    fstatat(first_fd, first.name, &copy.st, AT_SYMLINK_NOFOLLOW) || fsd_entry_open(&copy)) {
		fsd_complain("cannot restore %s: %s", m->path, fsd_sink_why_not(rv, false));
		return FSD_WALK_STOP;
	}
	rv = store_entry(r, m, &copy);
	if (copy.fd >= 0)
		close(copy.fd);
	return rv;
}

static bool has_time(const struct fsd_sink *place, struct timespec mtime)
{
	struct stat st;

	return !fstatat(place->dir_fd, place->name, &st, AT_SYMLINK_NOFOLLOW) &&
	       !memcmp(&st.st_mtim, &mtime, sizeof(mtime));
}

/* Gives a stored member its time. 0, or FSD_WALK_STOP after an error message. */
static int set_time(const struct fsd_restore *r, const struct fsd_member *m)
{
	struct fsd_sink to;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&to, r->mount_fd, m->path, false);
	const int rv = dir_fd < 0				? dir_fd
		       : m->is_equal && has_time(&to, m->mtime) ? 0
								: fsd_sink_time(&to, m->mtime);

	if (!rv || fsd_has_vanished(-rv))
		return 0;
	fsd_complain("cannot set the time of %s: %s", m->path, fsd_sink_why_not(rv, false));
	return FSD_WALK_STOP;
}

static int finish_batched(void *restore, struct fsd_entry *e, bool is_stored)
{
	struct fsd_restore *r = restore;

	if (!is_stored)
		return e->st.st_mode ? store_entry(r, fsd_restore_find_member(r, e->path), e)
				     : set_time(r, fsd_restore_find_member(r, e->path));
	if (!S_ISREG(e->st.st_mode))
		return 0;
	r->files++;
	if (!r->tar) {
		r->progress->passed += (uint64_t)e->st.st_size;
		fsd_progress_show(r->progress, 0);
	}
	return 0;
}

/* Makes way for the directories above `path`, which may have no member. 0, or -errno after an error message. */
static int make_way_above(struct fsd_restore *r, const char *path)
{
	char above[PATH_MAX];
	int rv = 0;

	for (const char *slash = path; !rv && (slash = strchr(slash + 1, '/'));) {
		snprintf(above, sizeof(above), "%.*s", (int)(slash - path), path);
		rv = fsd_extraneous_make_way(&r->extraneous, above);
	}
	return rv;
}

/* Does the open entry get a hole? A batch would fill it. The first pass has read all of a tar file. */
static bool has_holes(const struct fsd_restore *r, const struct fsd_member *m,
		      const struct fsd_entry *e)
{
	return S_ISREG(m->type) && (r->tar ? m->stored_bytes < m->bytes : fsd_holes_are_in(e->fd));
}

static int store_member(void *restore, struct fsd_entry *e)
{
	struct fsd_restore *r = restore;
	const struct fsd_member *m = fsd_restore_member_from(r, e);
	bool is_batched;
	int rv;

	if (!m)
		return 0;
	if (m->is_equal) {
		r->files += !S_ISDIR(m->type);
		r->progress->passed += r->tar ? 0 : m->bytes;
		return 0;
	}
	if (make_way_above(r, m->path))
		return FSD_WALK_STOP;
	is_batched = m->is_new && !m->has_header && !m->first_name &&
		     !fsd_extraneous_blocks(&r->extraneous, m->path) &&
		     fsd_batch_takes(r->batch, e);
	rv = open_for_mount(r, e);
	is_batched = is_batched && !rv && !has_holes(r, m, e);
	if (is_batched)
		rv = fsd_batch_add(r->batch, e);
	if (rv < 0)
		fsd_complain("cannot restore %s: %s", m->path, strerror(-rv));
	if (rv || is_batched)
		return rv ? FSD_WALK_STOP : 0;
	/* A hard link or a side file depends on the files before it, and a new directory on the one above. */
	if ((!S_ISDIR(m->type) || m->is_new) && fsd_batch_flush(r->batch))
		return FSD_WALK_STOP;
	return fsd_restore_is_linked(r, m) ? store_hard_link(r, m) : store_entry(r, m, e);
}

int fsd_restore_store_members(struct fsd_restore *r)
{
	int rv;

	r->batch = fsd_batch_new(&r->mount, r->mount_fd, finish_batched, r);
	rv = fsd_restore_read_source(r, "restoring", store_member) || fsd_batch_flush(r->batch);
	fsd_batch_free(r->batch);
	return rv;
}

int fsd_restore_set_times(struct fsd_restore *r)
{
	struct fsd_batch *batch = fsd_batch_new(&r->mount, r->mount_fd, finish_batched, r);
	int rv = 0;

	for (size_t i = r->count; i-- > 0 && !rv;) {
		const struct fsd_member *m = &r->members[i];

		if (S_ISDIR(m->type) ? !r->only : m->is_database && !m->is_torn)
			rv = batch && S_ISDIR(m->type) && m->is_new
				     ? fsd_batch_add_time(batch, m->path, m->mtime)
				     : set_time(r, m);
	}
	rv = rv || fsd_batch_flush(batch) ? -EIO : 0;
	fsd_batch_free(batch);
	return rv;
}
