/* See judge.h. */
#include "backup/restore/judge.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/demand.h"
#include "backup/draft.h"
#include "backup/extraneous.h"
#include "backup/restore/members.h"
#include "backup/restore/target.h"
#include "backup/staleness.h"
#include "backup/tree/fingerprint.h"
#include "backup/tree/holes.h"
#include "backup/tree/sink.h"
#include "backup/tree/walk.h"
#include "base/json.h"
#include "base/owners.h"
#include "base/paths.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/layout.h"
#include "scope.h"

/* Is the member's directory one that the restore creates? A directory is judged before its content. */
static bool is_in_new_directory(const struct fsd_restore *r, const struct fsd_member *m)
{
	const char *slash = strrchr(m->path, '/');
	const struct fsd_member *directory;
	char above[PATH_MAX];

	if (!slash)
		return false;
	snprintf(above, sizeof(above), "%.*s", (int)(slash - m->path), m->path);
	directory = fsd_restore_find_member(r, above);
	return directory && directory->is_new;
}

static void note_sides(struct fsd_restore *r, const struct fsd_member *m)
{
	char path[FSD_SIDE_PATH_SIZE];

	for (int i = 0; i < FSD_SIDES && !r->force; i++)
		if (fsd_restore_meets_side(r, m, i, path) > 0 && r->present++ < FSD_RESTORE_SHOWN)
			fsd_complain("the mount has %s already", path);
}

/* Opening a directory of a mount costs more than the lookup of a name, so the members of one directory share that. */
struct cursor {
	struct fsd_sink place; /* `dir_fd` may be -errno */
	const char *path;      /* of the last member; NULL at first */
};

/* Like look_up(). Afterwards, c->place is the member's. */
static int look_up_next(const struct fsd_restore *r, struct cursor *c, const struct fsd_member *m,
			struct stat *st)
{
	const char *name = basename(m->path);
	const size_t len = (size_t)(name - m->path);

	if (c->path && c->place.dir_fd >= 0 && basename(c->path) == c->path + len &&
	    !strncmp(c->path, m->path, len) && name[0] && strlen(name) <= NAME_MAX) {
		snprintf(c->place.name, sizeof(c->place.name), "%s", name);
	} else {
		if (c->place.dir_fd >= 0)
			close(c->place.dir_fd);
		fsd_sink_find(&c->place, r->mount_fd, m->path, false);
	}
	c->path = m->path;
	if (c->place.dir_fd < 0)
		return c->place.dir_fd;
	return fsd_name_stat(c->place.dir_fd, c->place.name, st);
}

/* Does the mount already have exactly this member? Never for a database, whose -wal can hold newer pages, or for a file with
 * further names, which the source may lack. */
static bool is_equal(const struct fsd_restore *r, const struct fsd_member *m,
		     const struct fsd_sink *place, const struct stat *st)
{
	const struct fsd_entry e = {.path = m->path,
				    .st = *st,
				    .dir_fd = place->dir_fd,
				    .name = place->name,
				    .fd = -1};

	if (r->data_fd < 0 || !fsd_restore_is_plain(m) || m->first_name ||
	    (st->st_mode & S_IFMT) != m->type || json_object_get(r->unsettled, m->path) ||
	    (!S_ISDIR(m->type) && st->st_nlink != 1) ||
	    (S_ISREG(m->type) && (uint64_t)st->st_size != m->bytes))
		return false;
	return fsd_fingerprint_matches(&m->fingerprint, e, r->data_fd);
}

/* For the early judgement: fills `st` from the data directory, if that has a regular file of the member's size. That saves a
 * lookup in the mount, which is most of what an equal file costs. The final judgement always asks the mount. */
static bool has_backing_file(const struct fsd_restore *r, const struct fsd_member *m,
			     struct stat *st)
{
	char path[2 * PATH_MAX + FSD_SIDE_PATH_SIZE];

	if (!r->is_early || !r->force || !S_ISREG(m->type) || !fsd_restore_is_plain(m))
		return false;
	snprintf(path, sizeof(path), "%s/%s", r->mount.source, fsd_restore_in_mount(r, m->path));
	return !lstat(path, st) && S_ISREG(st->st_mode) && (uint64_t)st->st_size == m->bytes;
}

/* Adds a member that replaces the file `st` at `place` to the demand for room. The early judgement compares no content, so it takes
 * a file of the same size and time for equal. */
static void demand_replacement(struct fsd_restore *r, const struct fsd_member *m,
			       const struct fsd_sink *place, const struct stat *st)
{
	const uint64_t previous_bytes =
		fsd_holes_stored_bytes(st) / (st->st_nlink ? st->st_nlink : 1);

	if (m->is_equal || (r->is_early && (uint64_t)st->st_size == m->bytes &&
			    !memcmp(&st->st_mtim, &m->mtime, sizeof(m->mtime))))
		return;
	if (fsd_restore_overwrites_database(r, m, place)) {
		fsd_demand_add_overwrite(&r->demand, m->bytes, previous_bytes, m->changed_bytes);
	} else {
		fsd_demand_add(&r->demand, fsd_restore_is_linked(r, m) ? 0 : m->stored_bytes, true);
		r->replaces_files |= S_ISREG(st->st_mode);
	}
	r->demand.grown_bytes -= (int64_t)previous_bytes;
}

/* What keeps the member from its place, with or without --force; NULL: nothing. */
static const char *obstacle(struct fsd_restore *r, struct cursor *c, struct fsd_member *m)
{
	struct stat st = {0}, source;
	int rv = is_in_new_directory(r, m) ? -ENOENT : 0;

	if (!rv && !has_backing_file(r, m, &st))
		rv = look_up_next(r, c, m, &st);
	if (r->is_exact && (rv == -ENOTDIR || (!rv && S_ISDIR(st.st_mode) != S_ISDIR(m->type))))
		rv = -ENOENT; /* that is extraneous, and is removed first */
	m->is_new = rv == -ENOENT;
	m->is_equal = !rv && is_equal(r, m, &c->place, &st);
	if (m->is_new && fsd_path_within(r->mount.mountpoint, FSD_COMMON_MOUNTS) &&
	    !fsd_restore_find_member(r, fsd_layout_folder(r->mount.mountpoint)))
		return "the backup is of a cluster that began with one directory: set up that one first, and add the others with --directory";
	if (m->is_new && fsd_layout_is_common_name(m->path, r->mount.mountpoint))
		return "the backup is of a cluster that began with several directories: undo this setup, and give all of them to one setup command";
	if (rv && rv != -ENOENT)
		return fsd_sink_why_not(rv, m->is_database);
	/* If the restore gave it to root, the binds would trust what its present owner has put into it. */
	if (!rv && st.st_uid && st.st_uid != fsd_id_to_local(&r->owners.users, m->owner) &&
	    fsd_restore_holds_bound_directories(r, m))
		return "that folder must belong to root, but another user controls it: check its content, and give it to root";
	note_sides(r, m);
	r->source_bytes += fsd_restore_is_linked(r, m) ? 0 : m->bytes;
	if (rv && !fsd_restore_is_linked(r, m))
		fsd_demand_add(&r->demand, m->stored_bytes, false);
	if (rv)
		return fsd_restore_refusal(r, m);
	if (S_ISDIR(m->type))
		return S_ISDIR(st.st_mode) ? NULL : fsd_sink_why_not(-ENOTDIR, false);
	if (S_ISDIR(st.st_mode))
		return "the mount has a directory of that name: move it aside";
	if (!fstat(r->source_fd, &source) && source.st_dev == st.st_dev &&
	    source.st_ino == st.st_ino)
		return "that file is the backup itself: copy it out of the mount first";
	m->is_done = r->resumes;
	if (r->resumes && ((st.st_mode & S_IFMT) != m->type ||
			   (S_ISREG(m->type) && (uint64_t)st.st_size != m->bytes)))
		return "a program has written it since the restore was interrupted: move it aside";
	if (r->resumes)
		return NULL;
	if (r->force) {
		const char *why =
			fsd_restore_refusal(r,
					    m); /* first, because the next call opens a database */

		demand_replacement(r, m, &c->place, &st);
		return why;
	}
	if (r->present++ < FSD_RESTORE_SHOWN)
		fsd_complain("the mount has %s already", m->path);
	return NULL;
}

void fsd_restore_find_obstacles(struct fsd_restore *r, bool has_mount)
{
	struct cursor c = {.place.dir_fd = -1};

	for (size_t i = 0; i < r->count; i++) {
		const char *why = fsd_restore_contradiction(r, &r->members[i]);

		if (!has_mount)
			r->source_bytes += r->members[i].bytes;
		else if (!why)
			why = obstacle(r, &c, &r->members[i]);
		if (why && r->obstacles++ < FSD_RESTORE_SHOWN)
			fsd_complain("cannot restore %s: %s", r->members[i].path, why);
	}
	if (c.place.dir_fd >= 0)
		close(c.place.dir_fd);
}

int fsd_restore_judge(struct fsd_restore *r)
{
	r->asked_end = r->admitted_end = 0;
	r->source_bytes = 0;
	r->replaces_files = false;
	r->demand = (struct fsd_demand){0};
	r->demand.grown_bytes -=
		(int64_t)fsd_drafts_stored_bytes(r->mount.source, fsd_restore_is_left_draft, r);
	fsd_client_node(r->mount.source, r->node);
	fsd_restore_find_obstacles(r, true);
	r->obstacles += !fsd_demand_fits(&r->demand, r->mount_fd, r->mount.source);
	if (r->present)
		fsd_complain(
			"%u file%s would be replaced, and nothing was changed: move %s aside, or "
			"use --force; --exact also removes newer files%s",
			r->present, r->present == 1 ? "" : "s", r->present == 1 ? "it" : "them",
			r->present == 1 ? "" : ", and --only NAME restores a single one");
	else if (r->obstacles)
		fsd_complain("nothing was changed");
	return r->present || r->obstacles ? -ECANCELED : 0;
}

/* Sets r->unsettled. False if the daemon does not answer. */
static bool ask_unsettled(struct fsd_restore *r)
{
	json_auto_t *status =
		fsd_client_ask(r->mount.source, json_pack("{s:s}", "command", "status"));
	bool is_complete = json_is_array(json_object_get(status, "databases"));

	r->unsettled = json_object();
	FSD_EACH(item, json_object_get(status, "databases")) {
		AUTO_FREE char *name = fsd_bytes_of(json_object_get(item, "name"));

		is_complete &=
			name && !json_object_set_new_nocheck(r->unsettled, name, json_true());
	}
	return is_complete;
}

int fsd_restore_judge_finally(struct fsd_restore *r)
{
	const bool is_current = r->force && fsd_restore_is_at_top(r) &&
				!fsd_staleness_ask(r->mount.source).is_stale;
	AUTO_CLOSE const int data_fd =
		is_current && ask_unsettled(r) ? open(r->mount.source, O_PATH | O_CLOEXEC) : -1;
	int rv;

	r->data_fd = data_fd;
	rv = fsd_restore_judge(r);
	r->data_fd = -1;
	json_decref(TAKE_POINTER(r->unsettled));
	/* Without --exact the extraneous entries are only named, so an error in their search stops nothing. */
	if (!rv && !r->is_exact && !r->only && !fsd_restore_may_be_partial(r) &&
	    fsd_restore_is_at_top(r))
		fsd_extraneous_find(&r->extraneous, false);
	if (rv || !r->is_exact)
		return rv;
	if (!is_current)
		fsd_complain(
			"this node lags, or does not reach a majority: repeat the command on the leader");
	rv = is_current ? fsd_extraneous_find(&r->extraneous, true) : -EAGAIN;
	if (rv)
		fsd_complain("nothing was changed");
	return rv;
}
