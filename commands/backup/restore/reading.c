/* See reading.h. */
#include "backup/restore/reading.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "array.h"
#include "backup/backup.h"
#include "backup/point_in_time.h"
#include "backup/restore/members.h"
#include "backup/restore/summary.h"
#include "backup/restore/target.h"
#include "backup/tree/fingerprint.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/holes.h"
#include "backup/tree/sink.h"
#include "backup/tree/staging.h"
#include "backup/tree/tar.h"
#include "backup/tree/walk.h"
#include "base/json.h"
#include "base/owners.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/progress.h"
#include "copies.h"
#include "scope.h"

#define PAGE_BYTES 4096 /* SQLite's default */

/* Copies a pipe into a temporary file. Returns a descriptor, or -1 after an error message. */
static int spool(int from_fd, const char *shown)
{
	const char *temp = fsd_temporary_directory();
	AUTO_CLOSE int fd = open(temp, O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);
	int rv;

	if (fd < 0) {
		fsd_complain("cannot make a temporary file in %s: %s: set TMPDIR", temp,
			     strerror(errno));
		return -1;
	}
	rv = fsd_sink_content(fd, &(struct fsd_entry){.read = fsd_entry_read_fd, .fd = from_fd},
			      NULL);
	if (rv)
		fsd_complain("cannot read %s, or store it in %s: %s", shown, temp, strerror(-rv));
	return rv ? -1 : TAKE_FD(fd);
}

/* Returns a descriptor that can be read twice, or -1 after an error message. */
static int open_backup(const char *file, const char *shown)
{
	AUTO_CLOSE int fd = -1;
	struct stat st;

	if (!strcmp(file, "-"))
		return spool(STDIN_FILENO, shown);
	fd = open(file, O_RDONLY | O_NOCTTY | O_CLOEXEC);
	if (fd < 0 || fstat(fd, &st)) {
		fsd_complain("cannot read %s: %s", file, strerror(errno));
		return -1;
	}
	return S_ISREG(st.st_mode) || S_ISBLK(st.st_mode) ? TAKE_FD(fd) : spool(fd, shown);
}

int fsd_restore_read_source(struct fsd_restore *r, const char *doing, fsd_visit_fn *visit)
{
	if (r->tar)
		return fsd_tar_walk(r->tar, doing, visit, r);
	if (r->source_bytes) /* the first pass reads too little to show */
		fsd_progress_begin(r->progress, doing, r->source_bytes, NULL);
	return fsd_walk(&(struct fsd_walk){visit, .ctx = r, .root = r->source}, r->source_fd);
}

/* Estimates m->changed_bytes from the backing file, which disturbs no application. Takes and returns as read_content(). */
static int count_changes(const struct fsd_restore *r, struct fsd_member *m, struct fsd_entry *e,
			 const void *bytes, ssize_t got)
{
	struct fsd_sink place;
	struct stat st;
	AUTO_CLOSE const int data_fd = open(r->mount.source, O_PATH | O_CLOEXEC);
	AUTO_CLOSE const int dir_fd =
		fsd_sink_find(&place, data_fd, fsd_restore_in_mount(r, m->path), false);
	AUTO_CLOSE const int fd = dir_fd < 0 ? -1 : fsd_name_open_file(dir_fd, place.name, &st);
	char page[PAGE_BYTES];

	assert(bytes); /* it has the header */
	if (fd < 0)
		return 0;
	for (off_t at = 0; got > 0; got = e->read(e, &bytes))
		for (ssize_t done = 0, len; done < got; done += len, at += len) {
			len = MIN(got - done, PAGE_BYTES - at % PAGE_BYTES);
			if (pread(fd, page, (size_t)len, at) != len ||
			    memcmp(page, (const char *)bytes + done, (size_t)len) != 0)
				m->changed_bytes += (uint64_t)len;
		}
	return (int)got;
}

/* Sets what only the content shows. `bytes` has the first `got` bytes of the entry. 0 or -errno. */
static int read_content(const struct fsd_restore *r, struct fsd_member *m, struct fsd_entry *e,
			const void *bytes, ssize_t got)
{
	struct fsd_entry local = *e;
	EVP_MD_CTX *digest;

	if (m->has_header) {
		const bool is_wanted = !r->only || !strcmp(r->only, m->path);

		m->stored_bytes = m->bytes;
		return r->force && is_wanted ? count_changes(r, m, e, bytes, got) : 0;
	}
	if (!r->tar && !r->force) {
		m->stored_bytes = m->bytes ? fsd_holes_stored_bytes(&e->st) : 0;
		return 0;
	}
	fsd_owners_to_local(&r->owners, &local.st);
	digest = r->force ? fsd_fingerprint_begin(&local) : NULL;
	for (uint64_t at = 0; got > 0; got = e->read(e, &bytes)) {
		m->stored_bytes += fsd_holes_data_bytes(bytes, (size_t)got, at);
		at += (uint64_t)got;
		if (digest)
			EVP_DigestUpdate(digest, bytes, (size_t)got);
	}
	m->fingerprint = fsd_fingerprint_end(digest);
	return (int)got;
}

/* The visit of the first pass: collects the entry. It is judged later, because only the list at the end of a tar file tells
 * whether that is a backup. */
static int note_member(void *restore, struct fsd_entry *e)
{
	struct fsd_restore *r = restore;
	const void *bytes = NULL;
	ssize_t got = fsd_entry_open(e);
	const char *first = r->tar ? e->first_name : fsd_hard_links_first(r->firsts, &e->st);
	char *path, *first_name;

	if (!got && S_ISREG(e->st.st_mode))
		got = e->read(e, &bytes);
	if (got < 0)
		return (int)got;
	path = rlog_array_reserve(&r->members, &r->room, r->count + 1, sizeof(*r->members))
		       ? NULL
		       : strdup(e->path);
	first_name = first ? strdup(first) : NULL;
	if (!path || (first ? !first_name : fsd_hard_links_note(&r->firsts, path, &e->st))) {
		free(path);
		free(first_name);
		fsd_complain("out of memory");
		return FSD_WALK_STOP;
	}
	r->members[r->count] = (struct fsd_member){
		.path = path,
		.first_name = first_name,
		.position = (uint32_t)r->count,
		.owner = e->st.st_uid,
		.type = e->st.st_mode & S_IFMT,
		.bytes = S_ISREG(e->st.st_mode) ? (uint64_t)e->st.st_size : 0,
		.mtime = e->st.st_mtim,
		.has_header = fsd_bytes_are_database(bytes, got),
		.is_database = fsd_bytes_are_database(bytes, got),
		.is_torn = fsd_bytes_are_database(bytes, got) &&
			   !wrep_is_whole_database(bytes, (size_t)got, (uint64_t)e->st.st_size),
		.begins_with_zero = got > 0 && bytes && !*(const uint8_t *)bytes,
		.has_access_list = r->tar && fsd_tar_has_access_list(r->tar),
		.lacks_target = S_ISLNK(e->st.st_mode) && (!e->target || !e->target[0]),
	};
	r->count++;
	return read_content(r, &r->members[r->count - 1], e, bytes, got);
}

/* Takes the backup's time and its true names from its list. 0 or -errno. */
static int use_list(struct fsd_restore *r, json_t *list)
{
	const bool is_base = json_object_get(list, "term");
	int rv = 0;

	if (is_base || json_object_get(list, "marks")) {
		fsd_complain("%s is %s of an archive, and cannot be restored alone: give the "
			     "directory that holds all files of the archive",
			     r->source, is_base ? "a base" : "a part of the log");
		return -EINVAL;
	}
	fsd_client_text(list, "taken", r->taken);
	r->omitted = json_object();
	FSD_EACH(omitted, json_object_get(list, FSD_TAR_OMITTED)) {
		AUTO_FREE char *path = fsd_bytes_of(omitted);

		json_object_set_new_nocheck(r->omitted, path, json_true());
	}
	for (size_t i = 0; i < r->count && !rv; i++)
		rv = fsd_tar_correct_name(r->tar, &r->members[i].path);
	return rv;
}

static void free_member(const struct fsd_member *m)
{
	free(m->path);
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): select_members() overwrites or drops what it frees
	free(m->first_name);
}

/* Pairs each database with its side files in the source, because SQLite must not open it before those are restored too. */
static void find_pairs(const struct fsd_restore *r)
{
	char path[FSD_SIDE_PATH_SIZE];

	for (struct fsd_member *m = r->members; m < r->members + r->count; m++)
		for (int i = 0; i < FSD_SIDES && m->has_header; i++)
			if (fsd_restore_has_side(r, m, i, path)) {
				m->is_database = false;
				m->is_paired = fsd_restore_find_member(r, path)->is_side = true;
			}
}

/* Marks the regular files that only begin like a database, as a partial upload does. Only the source can tell them from
 * damage. */
static void find_regular_files(const struct fsd_restore *r)
{
	const json_t *listed = r->tar ? json_object_get(fsd_tar_list(r->tar), "regular") : NULL;

	for (size_t i = 0; i < json_array_size(listed); i++) {
		AUTO_FREE char *path = fsd_bytes_of(json_array_get(listed, i));
		struct fsd_member *m = path ? fsd_restore_find_member(r, path) : NULL;

		if (m)
			m->is_database = false;
	}
	for (size_t i = 0; r->restored && !r->restored->has_torn_database && i < r->count; i++)
		r->members[i].is_database &= !r->members[i].is_torn;
}

/* Describes a hard link as the earlier file that it names. Without such a file it keeps having no type. */
static void resolve_hard_link(const struct fsd_restore *r, struct fsd_member *m)
{
	const struct fsd_member *first = fsd_restore_find_member(r, m->first_name), link = *m;

	if (!first || first->first_name || first->position > m->position || S_ISDIR(first->type))
		return;
	*m = *first;
	m->path = link.path;
	m->first_name = link.first_name;
}

/* Sorts the members, and drops those that --only excludes. 0, or -ENOENT after an error message. */
static int select_members(struct fsd_restore *r)
{
	const struct fsd_member *wanted;
	bool keeps_sides;
	size_t kept = 0;

	if (r->count)
		qsort(r->members, r->count, sizeof(*r->members), fsd_restore_by_path);
	find_regular_files(r);
	for (size_t i = 0; i < r->count; i++)
		if (r->members[i].first_name)
			resolve_hard_link(r, &r->members[i]);
	find_pairs(r);
	wanted = r->only ? fsd_restore_find_member(r, r->only) : NULL;
	keeps_sides = wanted && wanted->has_header;
	for (size_t i = 0; i < r->count; i++)
		if (!r->only || fsd_leads_to(r->members[i].path, r->only) ||
		    (keeps_sides && fsd_is_side_of(r->members[i].path, r->only)))
			r->members[kept++] = r->members[i];
		else
			free_member(&r->members[i]);
	r->count = kept;
	if (!r->only || ((wanted = fsd_restore_find_member(r, r->only)) && S_ISREG(wanted->type)))
		return 0;
	fsd_complain("%s has no database or file %s%s", r->source, r->only,
		     wanted && S_ISDIR(wanted->type) ? FSD_ONLY_IS_DIRECTORY
						     : ": 'tar -tf' lists its names");
	return -ENOENT;
}

/* Makes the first pass, and leaves the rest to `use`. */
static int use_source(struct fsd_restore *r, int (*use)(struct fsd_restore *r))
{
	const bool has_failed = fsd_restore_read_source(r, "checking", note_member) ||
				(r->tar && use_list(r, fsd_tar_list(r->tar))) || select_members(r);
	const int code = has_failed ? FSD_EXIT_FAILED : use(r);

	for (size_t i = 0; i < r->count; i++)
		free_member(&r->members[i]);
	free(r->members);
	json_decref(r->firsts);
	json_decref(TAKE_POINTER(r->omitted));
	return code;
}

int fsd_restore_use_backup(struct fsd_restore *r, const char *file,
			   int (*use)(struct fsd_restore *r))
{
	AUTO_CLOSE const int fd = open_backup(file, r->source);
	int code;

	r->source_fd = fd;
	r->tar = fd < 0 ? NULL : fsd_tar_read(fd, r->progress);
	fsd_tar_name_source(r->tar, strcmp(file, "-") ? file : "on standard input");
	code = r->tar ? use_source(r, use) : FSD_EXIT_FAILED;
	fsd_tar_free(r->tar);
	return code;
}

int fsd_restore_use_tree(struct fsd_restore *r, int root_fd, const struct fsd_restored *restored,
			 int (*use)(struct fsd_restore *r))
{
	r->source_fd = root_fd;
	r->restored = restored;
	r->omitted = json_incref(restored->omitted);
	fsd_restore_moment_text(restored, r->taken);
	return use_source(r, use);
}

bool fsd_restore_is_directory(const char *path)
{
	struct stat st;

	return !stat(path, &st) && S_ISDIR(st.st_mode);
}

int fsd_restore_refuse_source(const struct fsd_restore_options *a)
{
	const char *file = a->request.from.dir;
	const char *option = a->request.from.fetch			 ? "--fetch"
			     : a->mode == FSD_RESTORE_SPANS		 ? "--spans"
			     : a->request.moment.has_line		 ? "--line"
			     : a->request.moment.kind != FSD_MOMENT_LAST ? "--to"
									 : NULL;

	if (file && strcmp(file, "-") != 0 && access(file, F_OK)) {
		fsd_complain("cannot read %s: %s", file, strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (!file || !option || fsd_restore_is_directory(file))
		return 0;
	fsd_complain("%s is for a directory that 'dqlitefs archive' wrote, and %s is not one",
		     option, file);
	return FSD_EXIT_USAGE;
}
