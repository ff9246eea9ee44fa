/* Restores a backup or an archive into a mount or a directory.
 *
 * An archive first becomes a tree of files (point_in_time.h). For a mount, the source is therefore a tar file or a temporary tree, and
 * it is read twice. The first pass changes nothing: it checks the source, and every entry against the mount. The second pass
 * stores the entries. A database overwrites a database in one transaction, small new files go in batches (batch.h), and any other
 * file is a draft until it is complete (draft.h). Entries that the mount has already are skipped (fingerprint.h). With --exact, what
 * the source lacks is removed last (extraneous.h).
 */
#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/param.h>
#include "backup/access.h"
#include "backup/archive/archive.h"
#include "backup/batch.h"
#include "backup/demand.h"
#include "backup/draft.h"
#include "backup/extraneous.h"
#include "backup/point_in_time.h"
#include "backup/staleness.h"
#include "backup/tree/destination.h"
#include "backup/tree/fingerprint.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/sink.h"
#include "backup/tree/staging.h"
#include "backup/tree/tar.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "client/layout.h"
#include "client/maintenance.h"
#include "conditions/inquiry.h"
#include "copies.h"
#include "durable.h"
#include "mount/beneath.h"
#include "mount/users.h"
#include "node/escape.h"
#include "node/identity.h"
#include "node/open_files.h"
#include "node/owners.h"
#include "node/paths.h"
#include "node/process.h"
#include "scope.h"
#include "whole.h"

#define SHOWN 10      /* lines of each kind */
#define BUSY_LOOKS 20 /* the daemon learns of a close(2) a moment after it has returned */
#define BUSY_US 50000
#define MARKER FSD_RESTORE_MARKER
#define PAGE_BYTES 4096 /* SQLite's default */
#define SIDE_SIZE (PATH_MAX + 16)
#define MARKER_LINE "\nline "
#define MARKER_SIZE (FSD_SHOWN_SIZE + 16)
#define MARKER_US 200000
#define QUESTION_BYTES 30000 /* the daemon takes no request above 32 KiB */
#define TOP_INODE 1	     /* a bind mount of a subdirectory has another */

/* What the first pass keeps of an entry. */
struct member {
	char *path;
	char *first_name; /* of a hard link, which is otherwise described as that member; or NULL */
	uint64_t bytes;
	uint64_t stored_bytes;	/* without the holes */
	uint64_t changed_bytes; /* of a database, against the mount's; 0 if unknown */
	struct timespec mtime;
	struct fsd_fingerprint fingerprint; /* with --force */
	uint32_t position;		    /* in the source */
	uid_t owner;			    /* the cluster's ID */
	uint16_t type;
	bool has_header : 1, is_database : 1, lacks_target : 1, has_access_list : 1;
	bool is_torn : 1;   /* it begins like a database, but its size does not fit its header */
	bool is_new : 1;    /* the mount has nothing at its path */
	bool is_equal : 1;  /* the mount has it already */
	bool is_done : 1;   /* by the interrupted restore */
	bool is_paired : 1; /* it begins like a database, and has side files */
	bool is_side : 1;   /* of such a member */
	bool begins_with_zero : 1;
};

struct restore {
	struct fsd_mountinfo mount;
	char node[FSD_SHOWN_SIZE];
	struct fsd_owners owners; /* of that node */
	int mount_fd;
	bool force, is_exact;
	bool is_early; /* the application has not been stopped yet, so an open database is no obstacle */
	const char *only;      /* or NULL */
	const char *directory; /* the destination, if that is no mount */
	int marker_fd;	       /* with --if-empty; else -1 */
	bool defers;	  /* with that option: the node may not write, and has not got the marker */
	bool resumes;	  /* an interrupted restore with that option */
	bool has_stopped; /* the application, with that option */
	struct fsd_progress *progress;

	const char *source;		     /* in messages */
	int source_fd;			     /* the backup, or the root of the tree */
	struct fsd_tar *tar;		     /* NULL for a tree */
	const struct fsd_restored *restored; /* NULL for a backup */
	char taken[FSD_SHOWN_SIZE];
	struct member *members; /* sorted by path after the first pass */
	size_t count, room;
	json_t *firsts; /* of a tree: hard_links.h */
	struct fsd_batch *batch;
	bool is_rescue_copy; /* set by a restore into a directory */
	int pairs_fd;	     /* with --check: a temporary directory for databases with side files */
	int data_fd; /* the data directory, while members are compared with the mount; else -1 */
	json_t *unsettled; /* meanwhile: the paths that the daemon lists as databases, as damaged or as behind */
	struct fsd_extraneous extraneous;
	size_t asked_end, admitted_end; /* of the members in the last question to the daemon */

	unsigned present, obstacles, busy_looks;
	uint64_t source_bytes; /* for the progress */
	struct fsd_demand demand;
	bool replaces_files; /* by a rename, which an open descriptor does not follow */
	bool refuses_files;  /* with --force: the mount replicates no regular files */
	unsigned databases, files, unsound, local_files;
};

/* The daemon's name for `path`. It lasts until the next call. */
static const char *in_mount(const struct restore *r, const char *path)
{
	static char whole[PATH_MAX + SIDE_SIZE];

	snprintf(whole, sizeof(whole), "%s%s", r->mount.folder, path);
	return whole;
}

/* ---- the source ---------------------------------------------------------------------------------- */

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

/* Visits each entry of the source once. Returns 0, or something else after an error message. */
static int read_source(struct restore *r, const char *doing, fsd_visit_fn *visit)
{
	if (r->tar)
		return fsd_tar_walk(r->tar, doing, visit, r);
	if (r->source_bytes) /* the first pass reads too little to show */
		fsd_progress_begin(r->progress, doing, r->source_bytes, NULL);
	return fsd_walk(&(struct fsd_walk){visit, .ctx = r, .root = r->source}, r->source_fd);
}

/* ---- the first pass ------------------------------------------------------------------------------ */

/* Estimates m->changed_bytes from the backing file, which disturbs no application. Takes and returns as read_content(). */
static int count_changes(const struct restore *r, struct member *m, struct fsd_entry *e,
			 const void *bytes, ssize_t got)
{
	struct fsd_sink place;
	struct stat st;
	AUTO_CLOSE const int data_fd = open(r->mount.source, O_PATH | O_CLOEXEC);
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, data_fd, in_mount(r, m->path), false);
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
static int read_content(const struct restore *r, struct member *m, struct fsd_entry *e,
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
	struct restore *r = restore;
	struct member *more = r->members;
	const void *bytes = NULL;
	ssize_t got = fsd_entry_open(e);
	const char *first = r->tar ? e->first_name : fsd_hard_links_first(r->firsts, &e->st);
	char *path, *first_name;

	if (!got && S_ISREG(e->st.st_mode))
		got = e->read(e, &bytes);
	if (got < 0)
		return (int)got;
	if (r->count == r->room) {
		r->room = 2 * r->room + 64;
		more = reallocarray(r->members, r->room, sizeof(*more));
	}
	path = more ? strdup(e->path) : NULL;
	r->members = more ? more : r->members;
	first_name = first ? strdup(first) : NULL;
	if (!path || (first ? !first_name : fsd_hard_links_note(&r->firsts, path, &e->st))) {
		free(path);
		free(first_name);
		fsd_complain("out of memory");
		return FSD_WALK_STOP;
	}
	more[r->count] = (struct member){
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
	return read_content(r, &more[r->count - 1], e, bytes, got);
}

/* Takes the backup's time and its true names from its list. 0 or -errno. */
static int use_list(struct restore *r, json_t *list)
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
	for (size_t i = 0; i < r->count && !rv; i++)
		rv = fsd_tar_correct_name(r->tar, &r->members[i].path);
	return rv;
}

static int by_path(const void *a, const void *b)
{
	return strcmp(((const struct member *)a)->path, ((const struct member *)b)->path);
}

static struct member *find_member(const struct restore *r, const char *path)
{
	const struct member key = {.path = (char *)path};

	return r->count ? bsearch(&key, r->members, r->count, sizeof(key), by_path) : NULL;
}

static void free_member(const struct member *m)
{
	free(m->path);
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): select_members() overwrites or drops what it frees
	free(m->first_name);
}

/* Does the source have the side file `i` of the member? `path` gets its path in any case. */
static bool has_side(const struct restore *r, const struct member *m, int i, char path[SIDE_SIZE])
{
	snprintf(path, SIDE_SIZE, "%s%s", m->path, fsd_side_suffixes[i]);
	return find_member(r, path);
}

/* Pairs each database with its side files in the source, because SQLite must not open it before those are restored too. */
static void find_pairs(const struct restore *r)
{
	char path[SIDE_SIZE];

	for (struct member *m = r->members; m < r->members + r->count; m++)
		for (int i = 0; i < FSD_SIDES && m->has_header; i++)
			if (has_side(r, m, i, path)) {
				m->is_database = false;
				m->is_paired = find_member(r, path)->is_side = true;
			}
}

/* Marks the regular files that only begin like a database, as a partial upload does. Only the source can tell them from
 * damage. */
static void find_regular_files(const struct restore *r)
{
	const json_t *listed = r->tar ? json_object_get(fsd_tar_list(r->tar), "regular") : NULL;

	for (size_t i = 0; i < json_array_size(listed); i++) {
		AUTO_FREE char *path = fsd_bytes_of(json_array_get(listed, i));
		struct member *m = path ? find_member(r, path) : NULL;

		if (m)
			m->is_database = false;
	}
	for (size_t i = 0; r->restored && !r->restored->has_torn_database && i < r->count; i++)
		r->members[i].is_database &= !r->members[i].is_torn;
}

/* Describes a hard link as the earlier file that it names. Without such a file it keeps having no type. */
static void resolve_hard_link(const struct restore *r, struct member *m)
{
	const struct member *first = find_member(r, m->first_name), link = *m;

	if (!first || first->first_name || first->position > m->position || S_ISDIR(first->type))
		return;
	*m = *first;
	m->path = link.path;
	m->first_name = link.first_name;
}

/* Has the member nothing to do with SQLite? */
static bool is_plain(const struct member *m)
{
	return !m->has_header && !m->is_side;
}

static bool holds_bound_directories(const struct restore *r, const struct member *m)
{
	return !strcmp(m->path, fsd_layout_folder(r->mount.mountpoint));
}

/* Is the member restored as a hard link? With --only it is alone, and gets the content of its first name. */
static bool is_linked(const struct restore *r, const struct member *m)
{
	return m->first_name && !r->only;
}

/* The member that the second pass makes of this entry, or NULL. */
static const struct member *member_from(const struct restore *r, const struct fsd_entry *e)
{
	if (!r->only)
		return find_member(r, e->path);
	for (const struct member *m = r->members; m < r->members + r->count; m++)
		if (!strcmp(e->path, m->first_name ? m->first_name : m->path))
			return m;
	return NULL;
}

/* Why the backup contradicts itself at this member; NULL: it does not. */
static const char *contradiction(const struct restore *r, const struct member *m)
{
	char above[PATH_MAX], *slash;

	if (!S_ISREG(m->type) && !S_ISDIR(m->type) && !S_ISLNK(m->type))
		return m->first_name ? "it is a hard link to no earlier file of the backup"
				     : "it is a device or a pipe, which no backup has";
	if (m->has_access_list)
		return "it has an access control list, which a restore would drop: unpack it with 'tar --acls -xf'";
	if (m->lacks_target)
		return "it is a symbolic link without a target";
	if (m > r->members && !by_path(m, m - 1))
		return "the backup has that name twice; 'tar -xf' unpacks it";
	if (snprintf(above, sizeof(above), "%s", m->path) >= (int)sizeof(above))
		return strerror(ENAMETOOLONG);
	while ((slash = strrchr(above, '/'))) {
		const struct member *found;

		*slash = '\0';
		found = find_member(r, above);
		if (found && !S_ISDIR(found->type))
			return "the backup has a symbolic link or a file in the place of its directory";
	}
	return NULL;
}

static json_t *question_about(const struct restore *r, const struct member *m)
{
	return json_pack("{s:s, s:o, s:o, s:b}", "command", "admits", "to",
			 fsd_bytes_json(in_mount(r, m->path)), "bytes", fsd_number_json(m->bytes),
			 "database", m->is_database || (m->is_paired && !m->is_torn));
}

/* Does the daemon admit member `index`, as part of one question about many? The calls must follow the members' order. False:
 * this one needs a question of its own. */
static bool is_admitted_with_others(struct restore *r, size_t index)
{
	json_auto_t *answer = NULL;
	size_t bytes = 0;
	json_t *files;

	if (index < r->asked_end)
		return index < r->admitted_end;
	files = json_array();
	for (r->asked_end = index; r->asked_end < r->count; r->asked_end++) {
		json_auto_t *file = question_about(r, &r->members[r->asked_end]);

		bytes += json_dumpb(file, NULL, 0, JSON_COMPACT) + 1;
		if (bytes > QUESTION_BYTES || json_array_append(files, file))
			break;
	}
	answer = fsd_client_ask(r->mount.source,
				json_pack("{s:s, s:o}", "command", "admits_all", "files", files));
	r->admitted_end = index + fsd_number_at(answer, "admitted");
	return index < r->admitted_end;
}

/* Asks the daemon whether it admits the member. One that does not know this question refuses the file when it is written. */
static int ask_daemon(const struct restore *r, const struct member *m)
{
	json_auto_t *answer = fsd_client_ask(r->mount.source, question_about(r, m));

	return answer ? -(int)json_integer_value(json_object_get(answer, "refusal")) : -ENOTCONN;
}

static const char *refusal(struct restore *r, const struct member *m)
{
	int rv;

	if (is_admitted_with_others(r, (size_t)(m - r->members)))
		return NULL;
	while ((rv = ask_daemon(r, m)) == -EBUSY && !r->is_early && r->busy_looks++ < BUSY_LOOKS)
		usleep(BUSY_US);
	if (rv == -EBUSY && r->is_early)
		return NULL;
	return rv ? fsd_sink_why_not(rv, m->is_database) : NULL;
}

/* What the mount has at the member's path. 0, or -errno as fsd_sink_find(). */
static int look_up(const struct restore *r, const struct member *m, struct stat *st)
{
	struct fsd_sink place;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, r->mount_fd, m->path, false);

	if (dir_fd < 0)
		return dir_fd;
	return fstatat(dir_fd, place.name, st, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
}

/* Is the member's directory one that the restore creates? A directory is judged before its content. */
static bool is_in_new_directory(const struct restore *r, const struct member *m)
{
	const char *slash = strrchr(m->path, '/');
	const struct member *directory;
	char above[PATH_MAX];

	if (!slash)
		return false;
	snprintf(above, sizeof(above), "%.*s", (int)(slash - m->path), m->path);
	directory = find_member(r, above);
	return directory && directory->is_new;
}

static bool is_unreplicated(const struct restore *r, const char *path)
{
	return fsd_client_is_unreplicated(r->mount.source, r->node, in_mount(r, path));
}

/* 1, 0 or -errno. */
static int is_regular(const struct restore *r, const char *path)
{
	return fsd_client_is_regular(r->mount.source, r->node, in_mount(r, path));
}

/* Does the mount have a copied side file `i` that SQLite would play into the restored member? `path` gets its path. 1, 0 or
 * -errno. */
static int meets_side(const struct restore *r, const struct member *m, int i, char path[SIDE_SIZE])
{
	struct stat st = {0};
	int rv;

	if (!m->has_header || has_side(r, m, i, path))
		return 0;
	rv = look_up(r, &(struct member){.path = path}, &st);
	if (rv)
		return rv == -ENOENT || rv == -ENAMETOOLONG ? 0 : rv;
	return S_ISREG(st.st_mode) && !is_unreplicated(r, path);
}

static void note_sides(struct restore *r, const struct member *m)
{
	char path[SIDE_SIZE];

	for (int i = 0; i < FSD_SIDES && !r->force; i++)
		if (meets_side(r, m, i, path) > 0 && r->present++ < SHOWN)
			fsd_complain("the mount has %s already", path);
}

/* Removes what keeps the member from its name in `dir_fd`, and the side files of its predecessor. 0 or -errno. */
static int make_way(struct restore *r, const struct member *m, int dir_fd)
{
	int rv = fsd_extraneous_make_way(&r->extraneous, m->path);
	char path[SIDE_SIZE];

	for (int i = 0; i < FSD_SIDES && r->force && !rv; i++) {
		rv = meets_side(r, m, i, path);
		if (rv > 0)
			rv = unlinkat(dir_fd, basename(path), 0) && errno != ENOENT ? -errno : 0;
	}
	return rv;
}

/* Mimics a query on each database that will be replaced: see fsd_mimic_query(). Call it before any file is stored, because
 * the side file that an open applies could otherwise be a restored one. */
static void query_replaced(const struct restore *r)
{
	for (size_t i = 0; i < r->count && r->force; i++) {
		const struct member *m = &r->members[i];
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

/* Opening a directory of a mount costs more than the lookup of a name, so the members of one directory share that. */
struct cursor {
	struct fsd_sink place; /* `dir_fd` may be -errno */
	const char *path;      /* of the last member; NULL at first */
};

/* Like look_up(). Afterwards, c->place is the member's. */
static int look_up_next(const struct restore *r, struct cursor *c, const struct member *m,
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
	return fstatat(c->place.dir_fd, c->place.name, st, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
}

/* Does the mount already have exactly this member? Never for a database, whose -wal can hold newer pages, or for a file with
 * further names, which the source may lack. */
static bool is_equal(const struct restore *r, const struct member *m, const struct fsd_sink *place,
		     const struct stat *st)
{
	const struct fsd_entry e = {.path = m->path,
				    .st = *st,
				    .dir_fd = place->dir_fd,
				    .name = place->name,
				    .fd = -1};

	if (r->data_fd < 0 || !is_plain(m) || m->first_name || (st->st_mode & S_IFMT) != m->type ||
	    json_object_get(r->unsettled, m->path) || (!S_ISDIR(m->type) && st->st_nlink != 1) ||
	    (S_ISREG(m->type) && (uint64_t)st->st_size != m->bytes))
		return false;
	return fsd_fingerprint_matches(&m->fingerprint, e, r->data_fd);
}

/* For the early judgement: fills `st` from the data directory, if that has a regular file of the member's size. That saves a
 * lookup in the mount, which is most of what an equal file costs. The final judgement always asks the mount. */
static bool has_backing_file(const struct restore *r, const struct member *m, struct stat *st)
{
	char path[2 * PATH_MAX + SIDE_SIZE];

	if (!r->is_early || !r->force || !S_ISREG(m->type) || !is_plain(m))
		return false;
	snprintf(path, sizeof(path), "%s/%s", r->mount.source, in_mount(r, m->path));
	return !lstat(path, st) && S_ISREG(st->st_mode) && (uint64_t)st->st_size == m->bytes;
}

/* Is the destination the top of the mount? Elsewhere, the daemon knows the files by other paths. */
static bool is_at_top(const struct restore *r)
{
	struct stat st;

	return !fstat(r->mount_fd, &st) && st.st_ino == TOP_INODE;
}

/* Is the member a database that overwrites the one at `place`? The mount makes that one transaction, replicates only the changed
 * pages, and revokes the connections on other nodes. It cannot do so for a database that is unreadable, local or has several names. */
static bool overwrites_database(const struct restore *r, const struct member *m,
				const struct fsd_sink *place)
{
	struct stat st;

	if (!r->force || m->is_new || !(m->is_database || (m->is_paired && !m->is_torn)))
		return false;
	AUTO_CLOSE const int fd = fsd_name_open_file(place->dir_fd, place->name, &st);

	if (fd < 0 || st.st_nlink > 1 || !fsd_file_is_database(fd))
		return false;
	return !is_regular(r, m->path) && !is_unreplicated(r, m->path);
}

/* Adds a member that replaces the file `st` at `place` to the demand for room. The early judgement compares no content, so it takes
 * a file of the same size and time for equal. */
static void demand_replacement(struct restore *r, const struct member *m,
			       const struct fsd_sink *place, const struct stat *st)
{
	const uint64_t previous_bytes =
		fsd_holes_stored_bytes(st) / (st->st_nlink ? st->st_nlink : 1);

	if (m->is_equal || (r->is_early && (uint64_t)st->st_size == m->bytes &&
			    !memcmp(&st->st_mtim, &m->mtime, sizeof(m->mtime))))
		return;
	if (overwrites_database(r, m, place)) {
		fsd_demand_add_overwrite(&r->demand, m->bytes, previous_bytes, m->changed_bytes);
	} else {
		fsd_demand_add(&r->demand, is_linked(r, m) ? 0 : m->stored_bytes, true);
		r->replaces_files |= S_ISREG(st->st_mode);
	}
	r->demand.grown_bytes -= (int64_t)previous_bytes;
}

/* What keeps the member from its place, with or without --force; NULL: nothing. */
static const char *obstacle(struct restore *r, struct cursor *c, struct member *m)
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
	    !find_member(r, fsd_layout_folder(r->mount.mountpoint)))
		return "the backup is of a cluster that began with one directory: set up that one first, and add the others with --directory";
	if (m->is_new && fsd_layout_is_common_name(m->path, r->mount.mountpoint))
		return "the backup is of a cluster that began with several directories: undo this setup, and give all of them to one setup command";
	if (rv && rv != -ENOENT)
		return fsd_sink_why_not(rv, m->is_database);
	/* If the restore gave it to root, the binds would trust what its present owner has put into it. */
	if (!rv && st.st_uid && st.st_uid != fsd_id_to_local(&r->owners.users, m->owner) &&
	    holds_bound_directories(r, m))
		return "that folder must belong to root, but another user controls it: check its content, and give it to root";
	note_sides(r, m);
	r->source_bytes += is_linked(r, m) ? 0 : m->bytes;
	if (rv && !is_linked(r, m))
		fsd_demand_add(&r->demand, m->stored_bytes, false);
	if (rv)
		return refusal(r, m);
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
		const char *why = refusal(r, m); /* first, because the next call opens a database */

		demand_replacement(r, m, &c->place, &st);
		return why;
	}
	if (r->present++ < SHOWN)
		fsd_complain("the mount has %s already", m->path);
	return NULL;
}

/* Is `name` a draft that a killed command has left, and that this restore removes? */
static bool is_left_draft(const void *restore, const char *name)
{
	const struct restore *r = restore;
	bool is_own = r->marker_fd >= 0 || r->is_exact;

	for (size_t i = 0; i < r->count && !is_own; i++)
		is_own = fsd_draft_has_key(name, r->members[i].path);
	return is_own;
}

/* Sorts the members, and drops those that --only excludes. 0, or -ENOENT after an error message. */
static int select_members(struct restore *r)
{
	const struct member *wanted;
	bool keeps_sides;
	size_t kept = 0;

	if (r->count)
		qsort(r->members, r->count, sizeof(*r->members), by_path);
	find_regular_files(r);
	for (size_t i = 0; i < r->count; i++)
		if (r->members[i].first_name)
			resolve_hard_link(r, &r->members[i]);
	find_pairs(r);
	wanted = r->only ? find_member(r, r->only) : NULL;
	keeps_sides = wanted && wanted->has_header;
	for (size_t i = 0; i < r->count; i++)
		if (!r->only || fsd_leads_to(r->members[i].path, r->only) ||
		    (keeps_sides && fsd_is_side_of(r->members[i].path, r->only)))
			r->members[kept++] = r->members[i];
		else
			free_member(&r->members[i]);
	r->count = kept;
	if (!r->only || ((wanted = find_member(r, r->only)) && S_ISREG(wanted->type)))
		return 0;
	fsd_complain("%s has no database or file %s%s", r->source, r->only,
		     wanted && S_ISDIR(wanted->type) ? FSD_ONLY_IS_DIRECTORY
						     : ": 'tar -tf' lists its names");
	return -ENOENT;
}

static void find_obstacles(struct restore *r, bool has_mount)
{
	struct cursor c = {.place.dir_fd = -1};

	for (size_t i = 0; i < r->count; i++) {
		const char *why = contradiction(r, &r->members[i]);

		if (!has_mount)
			r->source_bytes += r->members[i].bytes;
		else if (!why)
			why = obstacle(r, &c, &r->members[i]);
		if (why && r->obstacles++ < SHOWN)
			fsd_complain("cannot restore %s: %s", r->members[i].path, why);
	}
	if (c.place.dir_fd >= 0)
		close(c.place.dir_fd);
}

static int judge(struct restore *r)
{
	r->asked_end = r->admitted_end = 0;
	r->source_bytes = 0;
	r->replaces_files = false;
	r->demand = (struct fsd_demand){0};
	r->demand.grown_bytes -=
		(int64_t)fsd_drafts_stored_bytes(r->mount.source, is_left_draft, r);
	fsd_client_node(r->mount.source, r->node);
	find_obstacles(r, true);
	r->obstacles += !fsd_demand_fits(&r->demand, r->mount_fd, r->mount.source);
	if (r->present)
		fsd_complain(
			"%u file%s would be replaced, and nothing was changed: move %s aside, or "
			"use --force; --exact also removes newer files",
			r->present, r->present == 1 ? "" : "s", r->present == 1 ? "it" : "them");
	else if (r->obstacles)
		fsd_complain("nothing was changed");
	return r->present || r->obstacles ? -ECANCELED : 0;
}

/* ---- what the mount has besides, or already ------------------------------------------------------ */

/* Has the source a member beneath `path`? A backup lacks the member of a directory that appeared while it was taken. */
static bool has_member_below(const struct restore *r, const char *path)
{
	char prefix[PATH_MAX + 1];
	const size_t len = (size_t)snprintf(prefix, sizeof(prefix), "%s/", path);
	size_t low = 0, high = r->count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		const int order = strncmp(r->members[middle].path, prefix, len);

		if (!order)
			return true;
		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return false;
}

static enum fsd_in_source in_source(const void *restore, const char *path)
{
	const struct member *m = find_member(restore, path);

	if (m && m->is_database)
		return FSD_SOURCE_HAS_DATABASE;
	if (m)
		return S_ISDIR(m->type) ? FSD_SOURCE_HAS_DIRECTORY : FSD_SOURCE_HAS_FILE;
	return has_member_below(restore, path) ? FSD_SOURCE_HAS_DIRECTORY : FSD_SOURCE_LACKS;
}

/* Could the source be a backup of named databases? That lacks the mount point's owner, as do all backups before 0.5.0. */
static bool may_be_partial(const struct restore *r)
{
	if (!r->tar || fsd_saved_top_of_list(fsd_tar_list(r->tar)).is_known)
		return false;
	for (size_t i = 0; i < r->count; i++)
		if (S_ISLNK(r->members[i].type) ||
		    (r->members[i].bytes && !r->members[i].has_header))
			return false;
	return true;
}

/* Refuses --exact for a source that may not have everything. True after an error message. */
static bool refuses_exact(const struct restore *r)
{
	const json_t *list = r->tar ? fsd_tar_list(r->tar) : NULL;
	const char *why = NULL;

	if (may_be_partial(r))
		why = "the backup may have only the databases that were named";
	if (fsd_flag_at(list, FSD_TAR_INCOMPLETE) || fsd_flag_at(list, FSD_TAR_HALF_RESTORED))
		why = "the backup may lack files";
	if (!is_at_top(r))
		why = "the destination is only a folder of the mount";
	if (why)
		fsd_complain(
			"nothing was changed: --exact removes nothing here, because %s; --force restores without removing",
			why);
	return why;
}

/* Sets r->unsettled. False if the daemon does not answer. */
static bool ask_unsettled(struct restore *r)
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

/* Like judge(), once the application has stopped. Also finds the equal members and the extraneous entries. Both need the
 * application's last commits, which it may have made on another node. */
static int judge_finally(struct restore *r)
{
	const bool is_current =
		r->force && is_at_top(r) && !fsd_staleness_ask(r->mount.source).is_stale;
	AUTO_CLOSE const int data_fd =
		is_current && ask_unsettled(r) ? open(r->mount.source, O_PATH | O_CLOEXEC) : -1;
	int rv;

	r->data_fd = data_fd;
	rv = judge(r);
	r->data_fd = -1;
	json_decref(TAKE_POINTER(r->unsettled));
	/* Without --exact the extraneous entries are only named, so an error in their search stops nothing. */
	if (!rv && !r->is_exact && !r->only && !may_be_partial(r) && is_at_top(r))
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

/* Removes what the source lacks, after the members are stored. Keeps it if the source has a damaged database, and so may be
 * worth less. 0, or -errno after an error message. */
static int remove_extraneous(struct restore *r)
{
	if (!r->is_exact || !r->unsound)
		return r->is_exact ? fsd_extraneous_remove(&r->extraneous) : 0;
	fsd_complain(
		"the source has a damaged database, so the files that it lacks were not removed");
	return 0;
}

/* Prints, after the summary, which files that the source lacks were removed or remain. Returns the exit code. */
static int print_extraneous(struct restore *r)
{
	if (r->is_exact)
		fsd_extraneous_print_removed(&r->extraneous);
	else
		fsd_extraneous_print_remaining(&r->extraneous);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

/* ---- drafts -------------------------------------------------------------------------------------- */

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
static bool needs_draft(const struct restore *r, const struct member *m, const struct fsd_sink *to)
{
	if (S_ISDIR(m->type) || r->marker_fd >= 0)
		return !S_ISDIR(m->type);
	if (m->is_side && m->begins_with_zero) /* only its name tells what that is */
		return false;
	return !overwrites_database(r, m, to) && (m->bytes || !m->is_new);
}

/* The draft is private if a directory protects the entry. Unless the mount replicates regular files, the name decides what
 * becomes of one, so the draft keeps it. 0 or -errno. */
static int store_via_draft(struct restore *r, const struct member *m, const struct fsd_sink *to,
			   struct fsd_entry *e)
{
	const bool keeps_name = r->refuses_files && is_plain(m);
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
static int link_via_draft(const struct restore *r, const struct member *m,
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

/* ---- --if-empty ---------------------------------------------------------------------------------- */

/* Every node may run this command at its start. MARKER, a replicated file, orders them and outlives a crash:
 *
 * - Only the process that has locked it restores. The others wait until it is gone, and then find data.
 * - It is empty until its holder has seen an empty cluster and checked the source. Then it names the source's moment, and an
 *   archive's line of history: an archiver may meanwhile add the half-restored cluster to that archive.
 * - A process that finds it so continues that restore. It is removed after the last entry.
 * - Each entry is written under a draft name, and renamed without replacing anything. So an entry that exists is complete, and
 *   nothing is ever overwritten.
 *
 * A node that may not write cannot get the marker, and cannot see that the leader has found nothing to restore. So it reads the
 * source too. If that has data, it waits until the cluster has it, or until it may write.
 */

/* Asks the daemon, whose counts leave out directories and local files. Empty files are no data either: the marker of a restore
 * that fails its checks is one, and can be gone at the next look. `is_locked`: this process has locked the marker.
 * Returns 1 if the cluster has data, 0, or -errno after an error message. */
static int has_data(const struct restore *r, bool is_locked)
{
	json_auto_t *status =
		fsd_client_call(r->mount.source, json_pack("{s:s}", "command", "status"));
	const json_t *locks = json_object_get(status, "flocks");
	bool is_shared = false;

	if (!status)
		return -EIO;
	for (size_t i = 0; i < json_array_size(locks); i++)
		is_shared |= fsd_says_at(json_array_get(locks, i), "name", MARKER) &&
			     fsd_says_at(json_array_get(locks, i), "scope", "cluster");
	if (is_locked && !is_shared) {
		fsd_complain(
			"--if-empty needs flock across the cluster: use --files=replicate, and "
			"format level 6 or later");
		return -ENOLCK;
	}
	return json_array_size(json_object_get(status, "databases")) ||
	       fsd_number_at(status, "files.bytes");
}

/* Creates and locks the marker file of a restore, and sets r->marker_fd. Returns 0, -EAGAIN if another process has or had
 * the marker, or -errno after an error message. */
static int lock_marker(struct restore *r)
{
	const int flags = O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC;
	AUTO_CLOSE int fd = openat(r->mount_fd, MARKER, flags, 0600);
	struct stat st;
	const bool is_open = fd >= 0 && !fstat(fd, &st);
	const int error = !is_open || flock(fd, LOCK_EX | LOCK_NB) ? errno : 0;

	if (error == EWOULDBLOCK || error == ESTALE ||
	    (is_open && !fsd_name_leads_to(r->mount_fd, MARKER, &st)))
		return -EAGAIN;
	if (!is_open || error || fstat(fd, &st)) {
		fsd_complain("cannot lock " MARKER " in the mount: %s",
			     fsd_sink_why_not(error ? -error : -errno, false));
		return -EIO;
	}
	r->resumes = st.st_size > 0;
	r->marker_fd = TAKE_FD(fd);
	return 0;
}

/* Decides which of several processes restores into an empty cluster, by locking the marker. Returns 0 if this process is to
 * restore, 1 if the cluster has data, or -errno after an error message. On a node that may not write, the first call sets
 * r->defers and returns 0, and the second call waits. */
static int claim(struct restore *r)
{
	const bool is_first = !r->defers;
	int rv = fsd_client_wants_databases(&r->mount);

	for (bool is_told = false; !rv; is_told = true) {
		/* In this order: the data of an unfinished restore appears after the marker. */
		rv = has_data(r, false);
		if (rv < 0 || (rv && faccessat(r->mount_fd, MARKER, F_OK, AT_SYMLINK_NOFOLLOW) &&
			       errno == ENOENT))
			return rv;
		r->defers = fsd_client_follows_without_writing(&r->mount);
		if (r->defers && is_first && !rv)
			return 0;
		if (r->defers)
			rv = -EAGAIN;
		else
			rv = fsd_access_check_leader(&r->mount, "restore") ? -EIO : lock_marker(r);
		if (rv != -EAGAIN)
			return rv || r->resumes ? rv : has_data(r, true);
		if (!is_told)
			fsd_complain(
				r->defers
					? "this node may not write: waiting for the same command on the leader"
					: "waiting for another restore into this cluster");
		usleep(MARKER_US);
		rv = 0;
	}
	return rv;
}

/* Takes the line of history from the marker. If that cannot be read, begin_marked() says so. */
static void resume_line(const struct restore *r, struct fsd_moment *moment)
{
	char begun[MARKER_SIZE] = "";
	const char *at = rlog_read_some(r->marker_fd, begun, sizeof(begun) - 1, 0) > 0
				 ? strstr(begun, MARKER_LINE)
				 : NULL;

	moment->has_line = at;
	moment->line = at ? (uint32_t)strtoul(at + strlen(MARKER_LINE), NULL, 16) : 0;
}

/* Writes the source's moment into the marker, before the first entry is stored. Refuses to continue an interrupted restore
 * of another moment. 0, or -errno after an error message. */
static int begin_marked(struct restore *r)
{
	char line[MARKER_SIZE], begun[MARKER_SIZE] = "";
	int len = snprintf(line, sizeof(line), "%s\n", r->taken);
	int rv = (int)rlog_read_some(r->marker_fd, begun, sizeof(begun) - 1, 0);

	if (rv > 0 && strncmp(begun, line, (size_t)len) != 0) {
		fsd_complain(
			"an interrupted restore has left files as of %.*s: give that source and "
			"moment again, or empty the mount",
			(int)strcspn(begun, "\n"), begun);
		return -EEXIST;
	}
	if (r->restored)
		len = snprintf(line, sizeof(line), "%s" MARKER_LINE "%08" PRIx32 "\n", r->taken,
			       r->restored->origin.parent);
	if (!rv)
		rv = rlog_write_all(r->marker_fd, line, (size_t)len, 0);
	if (rv >= 0)
		rv = fsync(r->marker_fd) ? -errno : 0;
	if (rv)
		fsd_complain("cannot write " MARKER " in the mount: %s", strerror(-rv));
	r->resumes |= !rv; /* the marker now stays until the restore is complete */
	return rv;
}

/* Turns maintenance on, because `run` does not know the marker. 0, also if the cluster has no maintenance; or -errno after a
 * line. */
static int stop_application(struct restore *r)
{
	const int rv = fsd_maintenance_begin(r->mount.mountpoint, FSD_MAINTENANCE_RESTORE, NULL);

	r->has_stopped = !rv;
	return rv == -EOPNOTSUPP || rv == -EACCES ? 0 : rv;
}

/* Has the directory a marker with content? 1, 0 or -errno. */
static int has_marker(const char *dir)
{
	char path[PATH_MAX + sizeof(MARKER)];
	struct stat st;

	snprintf(path, sizeof(path), "%s/" MARKER, dir);
	if (lstat(path, &st))
		return errno == ENOENT ? 0 : -errno;
	return st.st_size > 0;
}

bool fsd_restore_is_unfinished(const char *mountpoint, const char *data)
{
	/* Under `run`, and below format level 9, only the marker shows it. */
	const int rv = fsd_is_half_restored(data) ? 1 : has_marker(mountpoint);

	return (rv < 0 ? has_marker(data) : rv) != 0;
}

int fsd_restore_abandon_marked(int mount_fd)
{
	int rv;

	if (faccessat(mount_fd, MARKER, F_OK, AT_SYMLINK_NOFOLLOW) && errno == ENOENT)
		return 0;
	rv = unlinkat(mount_fd, MARKER, 0) && errno != ENOENT ? -errno : 0;
	if (rv)
		fsd_complain("cannot remove " MARKER " from the mount: %s: repeat the command on "
			     "the leader",
			     strerror(-rv));
	return rv;
}

/* Removes the marker, unless the restore must be resumed. Returns `code`, or the exit code of a failure. */
static int release(struct restore *r, int code)
{
	AUTO_CLOSE const int fd = TAKE_FD(r->marker_fd);

	if (fd < 0 || r->resumes)
		return code;
	/* The sync fails if the lock was lost; the marker may then be another process's. */
	if (!fsync(fd) && !unlinkat(r->mount_fd, MARKER, 0))
		return code;
	fsd_complain("cannot remove " MARKER " from the mount: %s: repeat the command",
		     strerror(errno));
	return FSD_EXIT_FAILED;
}

/* ---- the second pass ----------------------------------------------------------------------------- */

/* Makes a restored file replicated, if its name, such as deploy.lock, has made it local. A rename to another name replicates
 * it, and it stays so when it gets its name back. Returns 0, after a warning if the file stays local; or -errno. */
static int replicate(struct restore *r, const struct fsd_sink *to, const char *path)
{
	bool stays_local = false;
	struct fsd_draft draft;
	int rv;

	if (!is_unreplicated(r, path))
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
	if (is_unreplicated(r, path) && r->local_files++ < SHOWN)
		fsd_complain("%s was restored as a local file, on this node only: to replicate it, "
			     "use --files=replicate, copy it to another name and rename the copy",
			     path);
	return 0;
}

/* Opens an entry, and maps its owner from the cluster's IDs to this node's. Returns as fsd_entry_open(). */
static int open_for_mount(const struct restore *r, struct fsd_entry *e)
{
	const int rv = fsd_entry_open(e);

	fsd_owners_to_local(&r->owners, &e->st);
	return rv;
}

/* Stores the open entry `e`. Missing directories are made: a backup lacks the member of one that appeared while it was
 * taken. */
static int store_entry(struct restore *r, const struct member *m, struct fsd_entry *e)
{
	bool is_database = m->is_database;
	struct fsd_sink to = {.overwrites = r->force,
			      .checks_owner = S_ISDIR(m->type) ? holds_bound_directories(r, m)
							       : is_plain(m),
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
	if (is_database && m->is_torn && is_regular(r, m->path) > 0) {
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

/* Stores a member that is a hard link. Where the mount refuses links, as below format level 8, the stored first name is
 * copied. */
static int store_hard_link(struct restore *r, const struct member *m)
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
static int set_time(const struct restore *r, const struct member *m)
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
	struct restore *r = restore;

	if (!is_stored)
		return e->st.st_mode ? store_entry(r, find_member(r, e->path), e)
				     : set_time(r, find_member(r, e->path));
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
static int make_way_above(struct restore *r, const char *path)
{
	char above[PATH_MAX];
	int rv = 0;

	for (const char *slash = path; !rv && (slash = strchr(slash + 1, '/'));) {
		snprintf(above, sizeof(above), "%.*s", (int)(slash - path), path);
		rv = fsd_extraneous_make_way(&r->extraneous, above);
	}
	return rv;
}

static int store_member(void *restore, struct fsd_entry *e)
{
	struct restore *r = restore;
	const struct member *m = member_from(r, e);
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
	if (!rv && is_batched)
		rv = fsd_batch_add(r->batch, e);
	if (rv < 0)
		fsd_complain("cannot restore %s: %s", m->path, strerror(-rv));
	if (rv || is_batched)
		return rv ? FSD_WALK_STOP : 0;
	/* A hard link or a side file depends on the files before it, and a new directory on the one above. */
	if ((!S_ISDIR(m->type) || m->is_new) && fsd_batch_flush(r->batch))
		return FSD_WALK_STOP;
	return is_linked(r, m) ? store_hard_link(r, m) : store_entry(r, m, e);
}

/* The second pass: stores all members. Returns 0, or something else after an error message. */
static int store_members(struct restore *r)
{
	int rv;

	r->batch = fsd_batch_new(&r->mount, r->mount_fd, finish_batched, r);
	rv = read_source(r, "restoring", store_member) || fsd_batch_flush(r->batch);
	fsd_batch_free(r->batch);
	return rv;
}

/* Restores the times of directories, which each new entry has changed, and of databases, which each node has given the time
 * of the commit. With --only, a directory is not as it was, and keeps its time. 0, or -EIO after an error message. */
static int set_times(struct restore *r)
{
	struct fsd_batch *batch = fsd_batch_new(&r->mount, r->mount_fd, finish_batched, r);
	int rv = 0;

	for (size_t i = r->count; i-- > 0 && !rv;) {
		const struct member *m = &r->members[i];

		if (S_ISDIR(m->type) ? !r->only : m->is_database && !m->is_torn)
			rv = batch && S_ISDIR(m->type) && m->is_new
				     ? fsd_batch_add_time(batch, m->path, m->mtime)
				     : set_time(r, m);
	}
	rv = rv || fsd_batch_flush(batch) ? -EIO : 0;
	fsd_batch_free(batch);
	return rv;
}

/* ---- --check ------------------------------------------------------------------------------------- */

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
static int copy_part_of_pair(const struct restore *r, const struct member *m, struct fsd_entry *e)
{
	const char *suffix = m->is_paired ? "" : strrchr(m->path, '-');
	char name[PATH_MAX];

	snprintf(name, sizeof(name), "%.*s", (int)(strlen(m->path) - strlen(suffix)), m->path);
	m = find_member(r, name);
	if (!m) /* --only names the side file */
		return 0;
	snprintf(name, sizeof(name), "%td%s", m - r->members, suffix);
	return copy_for_check(r->pairs_fd, name, e);
}

static void check_pair(struct restore *r, const struct member *m)
{
	struct fsd_sink place = {.dir_fd = r->pairs_fd};
	bool has_link = m->first_name;
	char path[SIDE_SIZE];

	for (int i = 0; i < FSD_SIDES; i++)
		has_link |= has_side(r, m, i, path) && find_member(r, path)->first_name;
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
	struct restore *r = restore;
	const struct member *m = member_from(r, e);
	const bool is_database = m && m->is_database && !is_linked(r, m);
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
static int check_members(struct restore *r)
{
	struct fsd_staging pairs;
	int rv = fsd_staging_begin_temporary(&pairs);

	if (rv)
		return rv;
	r->pairs_fd = pairs.fd;
	rv = read_source(r, "checking databases", check_member);
	for (size_t i = 0; i < r->count && !rv; i++)
		if (r->members[i].is_paired)
			check_pair(r, &r->members[i]);
	fsd_staging_end(&pairs, false);
	return rv;
}

/* ---- the command --------------------------------------------------------------------------------- */

static int print_summary(const char *done, size_t databases, size_t files, const char *taken)
{
	printf("%s %zu database%s and %zu other file%s, as of %s\n", done, databases,
	       databases == 1 ? "" : "s", files, files == 1 ? "" : "s", taken);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

static int print_skipped(const char *why)
{
	printf("restored nothing: %s\n", why);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

/* Has any member content, so that has_data() would see it? */
static bool source_has_data(const struct restore *r)
{
	for (size_t i = 0; i < r->count; i++)
		if (r->members[i].bytes)
			return true;
	return false;
}

/* Records in the data directory from which moment of an archive the cluster continues. Returns 0, or -errno after an error
 * message. */
static int record_origin(const struct restore *r)
{
	return r->restored && !r->only ? fsd_restored_record(r->restored, r->mount.source) : 0;
}

/* Has the source none of the mount's databases, or would it give the mount point to another user? */
static bool looks_foreign(const struct restore *r, const struct fsd_saved_top *top)
{
	bool has_common = false;
	struct stat st;

	for (size_t i = 0; i < r->count; i++)
		has_common |= r->members[i].is_database && !r->members[i].is_new;
	return !has_common ||
	       (top->uid && !fstat(r->mount_fd, &st) && st.st_uid && st.st_uid != top->uid);
}

/* Prints a line if the mount has a database that the source lacks, or if the daemon does not say. Returns whether it did. */
static bool warn_of_other_database(const struct restore *r)
{
	json_auto_t *status =
		fsd_client_call(r->mount.source, json_pack("{s:s}", "command", "status"));
	char name[FSD_SHOWN_SIZE];

	FSD_EACH(database, json_object_get(status, "databases")) {
		snprintf(name, sizeof(name), "%s", fsd_text_at(database, "name"));
		if (fsd_unescape(name) || find_member(r, name))
			continue;
		fsd_complain(
			"%s%s may belong to another application: it lacks the mount's database %s%s",
			r->is_exact ? "" : "warning: ", r->source, name,
			r->is_exact ? ", so nothing was changed: if the source is right, remove "
				      "the mount's databases first"
				    : ", which stays as it is");
		return true;
	}
	return !status;
}

/* The source's owner and mode of the mount point, with this node's IDs. */
static struct fsd_saved_top source_top(const struct restore *r)
{
	struct fsd_saved_top top =
		r->tar ? fsd_saved_top_of_list(fsd_tar_list(r->tar)) : r->restored->top;

	top.uid = fsd_id_to_local(&r->owners.users, top.uid);
	top.gid = fsd_id_to_local(&r->owners.groups, top.gid);
	return top;
}

/* Refuses --exact for what looks like another application's backup, which would remove all data. True after an error
 * message. Call judge() first. */
static bool refuses_foreign(const struct restore *r)
{
	const struct fsd_saved_top top = source_top(r);

	return r->is_exact && looks_foreign(r, &top) && warn_of_other_database(r);
}

/* Gives the mount point the source's owner and mode. Returns 0, or -errno after an error message. */
static int set_top(const struct restore *r)
{
	const struct fsd_saved_top top = source_top(r);
	bool is_foreign;

	if (r->only || !top.is_known)
		return 0;
	is_foreign = r->marker_fd < 0 && !r->is_exact && looks_foreign(r, &top) &&
		     warn_of_other_database(r);
	return fsd_saved_top_apply(&top, &r->mount, r->mount_fd, r->force && !is_foreign);
}

/* Repeats the flaws that `backup` has reported. Returns whether there are any. */
static bool warn_of_flaws(const struct restore *r)
{
	const json_t *list = r->tar ? fsd_tar_list(r->tar) : NULL;
	const bool is_half = fsd_flag_at(list, FSD_TAR_HALF_RESTORED);
	const bool is_incomplete = fsd_flag_at(list, FSD_TAR_INCOMPLETE);
	const bool is_stale = fsd_flag_at(list, FSD_TAR_STALE);

	fsd_progress_clear(r->progress);
	if (is_half)
		fsd_complain("%s is a rescue copy of an unfinished restore, so its files may be "
			     "half old and half new: prefer another backup",
			     r->source);
	if (fsd_flag_at(list, FSD_TAR_LACKS_DAMAGED))
		fsd_complain("%s lacks files that were damaged: take those from an earlier backup",
			     r->source);
	else if (is_incomplete)
		fsd_complain("%s has all databases, but other files may have changed during that "
			     "backup: prefer a backup taken with --via-copy",
			     r->source);
	if (is_stale)
		fsd_complain("%s is from a node that was cut off or lagged, so it may lack the "
			     "commits after %s: prefer a backup from another node",
			     r->source, r->taken);
	return is_half || is_incomplete || is_stale;
}

/* Refuses a backup with flaws unless the operator has chosen it, because an application must not start on half a restore.
 * True after an error message. */
static bool refuses_flaws(const struct restore *r)
{
	if (!warn_of_flaws(r) || r->force || r->only ||
	    !fsd_flag_at(fsd_tar_list(r->tar), FSD_TAR_HALF_RESTORED))
		return false;
	fsd_complain("nothing was restored: only 'restore --force' accepts a whole rescue copy");
	return true;
}

/* Does `restore --check`, and returns the exit code. */
static int check_source(struct restore *r)
{
	find_obstacles(r, false);
	if (r->obstacles || check_members(r) || r->unsound)
		return FSD_EXIT_FAILED;
	fsd_progress_clear(r->progress);
	if (warn_of_flaws(r)) {
		fsd_complain("it is otherwise sound: if you have no better backup, you can unpack "
			     "it, or restore it with --force");
		return FSD_EXIT_FAILED;
	}
	return print_summary("checked", r->databases, r->files, r->taken);
}

static int store_source(struct restore *r)
{
	const bool is_marked = r->marker_fd >= 0;

	fsd_drafts_remove(r->mount_fd, is_left_draft, r);
	/* Such a name is never local. */
	r->refuses_files = r->force && ask_daemon(r, &(struct member){.path = (char *)MARKER ".db",
								      .bytes = 1}) == -EPERM;
	query_replaced(r);
	if (set_top(r) || store_members(r) || remove_extraneous(r) || set_times(r) ||
	    record_origin(r)) {
		fsd_complain(
			"the files restored so far stay: remove the cause, and repeat the command%s",
			is_marked || r->is_exact ? "" : " with --force");
		return FSD_EXIT_FAILED;
	}
	fsd_progress_clear(r->progress);
	if (r->local_files > SHOWN)
		fsd_complain("%u more files were restored as local files", r->local_files - SHOWN);
	if (is_marked && r->unsound)
		fsd_complain("the restore is finished, so the next --if-empty will exit with 0: "
			     "repair or replace the databases named above before you use them");
	/* Before the marker goes, so that the next --if-empty ends what a killed one has left. */
	if (r->has_stopped &&
	    fsd_maintenance_end(r->mount.mountpoint, FSD_MAINTENANCE_RESTORE, NULL))
		return FSD_EXIT_FAILED;
	r->resumes = false;
	return release(r, 0) || print_summary("restored", r->databases, r->files, r->taken) ||
	       print_extraneous(r) || r->unsound;
}

/* Ends `--if-empty` on a cluster with data, once no other restore is under way: the application starts after this command.
 * Returns the exit code. */
static int skip_filled_cluster(const struct restore *r)
{
	return fsd_access_await_others(&r->mount) ? FSD_EXIT_FAILED
						  : print_skipped("the cluster is not empty");
}

static int restore_marked(struct restore *r)
{
	int rv;

	if (!r->resumes && !source_has_data(r))
		return record_origin(r) ? FSD_EXIT_FAILED : print_skipped("the source has no data");
	rv = r->defers ? claim(r) : 0;
	if (rv > 0)
		return skip_filled_cluster(r);
	if (rv || judge(r) || begin_marked(r) || stop_application(r))
		return FSD_EXIT_FAILED;
	return store_source(r);
}

/* Warns of programs that have files of the mount open. `run` restarts its application, but any other program would continue
 * in files that are removed or replaced. */
static void warn_of_users(const struct restore *r)
{
	struct fsd_users users = {0};

	fsd_users_find(r->mount.device, &users);
	if (users.with_files.count)
		fsd_complain("warning: restart %s, or what it writes to removed files is lost",
			     users.with_files.names);
}

/* Warns of each bind mount that `pid` sees, and whose file is no longer in the mount. `told` is a set of lines of mountinfo. */
static void warn_of_binds_of(const struct restore *r, pid_t pid, json_t *told)
{
	AUTO_FREE char *line = NULL;
	struct fsd_mountinfo bind;
	char path[64], name[32];
	size_t size = 0;
	FILE *table;

	snprintf(path, sizeof(path), "/proc/%d/mountinfo", pid);
	table = fopen(path, "re");
	if (!table)
		return;
	while (getline(&line, &size, table) > 0) {
		if (!strstr(line, "//deleted ") || json_object_get(told, line))
			continue;
		json_object_set_new_nocheck(told, line, json_true());
		fsd_process_name(pid, name, sizeof(name));
		if (fsd_mountinfo_parse(line, &bind) && bind.device == r->mount.device)
			fsd_complain("warning: %s (pid %d) still has the previous %s, as a bind "
				     "mount: restart its container, or mount that again",
				     name, pid, bind.mountpoint);
	}
	fclose(table);
}

/* A bind mount of a single file, as containers use, does not follow a rename. */
static void warn_of_binds(const struct restore *r)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	json_auto_t *told = json_object();

	for (pid_t pid; (pid = fsd_process_next(proc));)
		warn_of_binds_of(r, pid, told);
}

/* Restores into a mount, and returns the exit code. The mount is judged twice: a refusal should not stop the application,
 * but the application changes the mount until it stops. */
static int restore_source(struct restore *r)
{
	struct fsd_access access = {.mount = &r->mount, .is_whole_restore = !r->only};
	enum fsd_access_outcome outcome = FSD_ACCESS_UNCHANGED;

	if (refuses_flaws(r) || (r->is_exact && refuses_exact(r)))
		return FSD_EXIT_FAILED;
	if (r->marker_fd >= 0 || r->defers)
		return restore_marked(r);
	r->is_early = true;
	if (judge(r) || refuses_foreign(r))
		return FSD_EXIT_FAILED;
	r->is_early = false;
	fsd_progress_clear(r->progress);
	if (fsd_access_begin(&access))
		return FSD_EXIT_FAILED;
	if (!judge_finally(r)) {
		if (r->is_exact || r->replaces_files)
			warn_of_users(r);
		outcome = store_source(r) ? FSD_ACCESS_FAILED : FSD_ACCESS_DONE;
		if (r->is_exact || r->replaces_files)
			warn_of_binds(r);
	}
	fsd_extraneous_clear(&r->extraneous);
	if (outcome == FSD_ACCESS_DONE && !r->only && fsd_restore_abandon_marked(r->mount_fd))
		outcome = FSD_ACCESS_FAILED;
	return fsd_access_end(&access, outcome) || outcome != FSD_ACCESS_DONE ? FSD_EXIT_FAILED : 0;
}

/* Makes the first pass, and leaves the rest to `use`. */
static int use_source(struct restore *r, int (*use)(struct restore *r))
{
	const bool has_failed = read_source(r, "checking", note_member) ||
				(r->tar && use_list(r, fsd_tar_list(r->tar))) || select_members(r);
	const int code = has_failed ? FSD_EXIT_FAILED : use(r);

	for (size_t i = 0; i < r->count; i++)
		free_member(&r->members[i]);
	free(r->members);
	json_decref(r->firsts);
	return code;
}

static int use_backup(struct restore *r, const char *file, int (*use)(struct restore *r))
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

static const char *moment_text(const struct fsd_restored *restored, char out[FSD_SHOWN_SIZE])
{
	char when[FSD_TIME_SIZE];

	snprintf(out, FSD_SHOWN_SIZE, "%s, log index %" PRIu64,
		 fsd_time_text(restored->from_ms, when), restored->index);
	return out;
}

static int use_tree(struct restore *r, int root_fd, const struct fsd_restored *restored,
		    int (*use)(struct restore *r))
{
	r->source_fd = root_fd;
	r->restored = restored;
	moment_text(restored, r->taken);
	return use_source(r, use);
}

static int check_tree(void *restore, int root_fd, const struct fsd_restored *restored)
{
	struct restore r = *(const struct restore *)restore;

	return use_tree(&r, root_fd, restored, check_source);
}

static int check_backup(struct restore *r, const char *file)
{
	struct fsd_staging staging;
	int code;

	if (fsd_staging_begin_temporary(&staging))
		return FSD_EXIT_FAILED;
	r->mount_fd = staging.fd;
	code = use_backup(r, file, check_source);
	fsd_staging_end(&staging, false);
	return code;
}

/* Does the restored moment lie within an earlier restore, which the archive has recorded file by file? Then this prints a
 * line. */
static bool is_half_restored(const struct fsd_restored *restored)
{
	char when[FSD_TIME_SIZE];

	if (restored->restore_began_s)
		fsd_complain("at that moment a restore or an import had not finished, so the files "
			     "may be half old and half new: with --to, choose a time before %s, "
			     "or after its end",
			     fsd_time_text((int64_t)restored->restore_began_s * 1000, when));
	return restored->restore_began_s;
}

static int restore_archive(struct restore *r, const struct fsd_restore_request *request)
{
	struct fsd_restored restored;
	struct fsd_staging staging;
	int rv, code;

	if (fsd_staging_begin_temporary(&staging))
		return FSD_EXIT_FAILED;
	rv = fsd_restore_moment_in(request, &staging, &restored);
	if (rv == -ENODATA && request->may_be_empty)
		code = print_skipped("the archive is empty");
	else if (rv || (is_half_restored(&restored) && !r->only))
		code = FSD_EXIT_FAILED;
	else
		code = use_tree(r, staging.fd, &restored, restore_source);
	fsd_staging_end(&staging, false);
	return code;
}

/* Has a node been mounted on this directory? Its next mount would hide the restored files. */
static bool remembers_node(const char *dir)
{
	AUTO_CLOSE const int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	char note[XATTR_SIZE_MAX] = "";

	return fd >= 0 && !fsd_beneath_read_note(fd, note, sizeof(note)) && note[0];
}

/* Stores a member of a backup in the private directory r->mount_fd. */
static int unpack_member(void *restore, struct fsd_entry *e)
{
	struct restore *r = restore;
	const struct member *m = member_from(r, e);
	struct fsd_sink to = {0}, first;
	int rv;

	if (!m)
		return 0;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&to, r->mount_fd, m->path, true);
	AUTO_CLOSE const int first_fd =
		is_linked(r, m) ? fsd_sink_find(&first, r->mount_fd, m->first_name, false) : -1;

	if (dir_fd < 0)
		rv = dir_fd;
	else if (is_linked(r, m))
		rv = first_fd < 0 ? first_fd : fsd_hard_link_store(&to, &first);
	else if (!(rv = fsd_sink_store(&to, e)))
		fsd_sink_xattrs(&to, e);
	if (rv < 0) {
		fsd_complain("cannot restore %s: %s%s", m->path, strerror(-rv),
			     rv == -EPERM && geteuid() ? ": run this as root, or use 'tar -xf'"
						       : "");
		return FSD_WALK_STOP;
	}
	if (m->is_database && !is_linked(r, m))
		r->unsound += !fsd_sink_check_database(&to, m->path, "restored");
	if (!S_ISDIR(m->type))
		*(m->is_database && !is_linked(r, m) ? &r->databases : &r->files) += 1;
	return 0;
}

/* Fills r->directory with all members of a backup, or leaves it empty. Returns 0, or something else after an error message. */
static int unpack_backup(struct restore *r)
{
	struct fsd_staging staging;
	int rv;

	find_obstacles(r, false);
	if (r->obstacles || fsd_staging_begin(&staging, r->directory))
		return FSD_EXIT_FAILED;
	r->mount_fd = staging.fd;
	staging.top = fsd_saved_top_of_list(fsd_tar_list(r->tar));
	fsd_saved_top_give(&staging.top, staging.fd); /* for the directories that have no member */
	rv = read_source(r, "restoring", unpack_member) || set_times(r);
	if (rv)
		fsd_complain("nothing was restored");
	if (fsd_staging_end(&staging, !rv) || rv)
		return FSD_EXIT_FAILED;
	warn_of_flaws(r);
	r->is_rescue_copy = fsd_flag_at(fsd_tar_list(r->tar), FSD_TAR_HALF_RESTORED);
	return 0;
}

/* Fills r->directory with a moment of an archive, or leaves it empty. Returns 0, or something else after an error message. */
static int unpack_archive(struct restore *r, const struct fsd_restore_request *request)
{
	struct fsd_restored restored;

	if (fsd_restore_moment(request, r->directory, &restored))
		return FSD_EXIT_FAILED;
	fsd_progress_clear(r->progress);
	r->is_rescue_copy = is_half_restored(&restored);
	r->databases = (unsigned)restored.databases;
	r->files = (unsigned)restored.files;
	moment_text(&restored, r->taken);
	return 0;
}

static int restore_into_directory(struct restore *r, const struct fsd_restore_options *a,
				  bool is_archive)
{
	if (remembers_node(a->target)) {
		fsd_complain("%s is the mount point of a node that is not mounted: mount it with "
			     "'dqlitefs mount' first, or give another directory",
			     a->target);
		return FSD_EXIT_FAILED;
	}
	/* A mistyped mount point must not pass for a restored cluster. Earlier releases accept an archive with --force. */
	if (a->is_exact || (a->mode == FSD_RESTORE_FORCE && !is_archive)) {
		fsd_complain("%s is not a dqlitefs mount: give the mount point, or leave out %s to "
			     "restore into an empty directory",
			     a->target, a->is_exact ? "--exact" : "--force");
		return FSD_EXIT_FAILED;
	}
	r->directory = a->target;
	r->force = false; /* the directory is empty */
	if (is_archive ? unpack_archive(r, &a->request)
		       : use_backup(r, a->request.from.dir, unpack_backup))
		return FSD_EXIT_FAILED;
	if (r->is_rescue_copy) {
		fsd_complain("%s has those files, but only as a rescue copy", a->target);
		return FSD_EXIT_FAILED;
	}
	if (a->mode == FSD_RESTORE_FORCE)
		fsd_complain("%s is not a dqlitefs mount, so no cluster has got these files",
			     a->target);
	return print_summary("restored", r->databases, r->files, r->taken) || r->unsound;
}

static bool is_directory(const char *path)
{
	struct stat st;

	return !stat(path, &st) && S_ISDIR(st.st_mode);
}

/* Is `dir` a mount? A tiebreaker's mount point counts, so that it is refused and not filled like a plain directory. */
static bool is_mount(const char *dir)
{
	struct fsd_mountinfo mount;
	char path[PATH_MAX];

	return !fsd_layout_resolve(dir, path) &&
	       ((!fsd_mountinfo_at(path, &mount) && !strcmp(mount.fstype, FSD_FSTYPE)) ||
		fsd_client_names_tiebreaker(path, &mount));
}

/* Returns 0 if the source exists and suits the options, or else the exit code after an error message. */
static int refuse_source(const struct fsd_restore_options *a)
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
	if (!file || !option || is_directory(file))
		return 0;
	fsd_complain("%s is for a directory that 'dqlitefs archive' wrote, and %s is not one",
		     option, file);
	return FSD_EXIT_USAGE;
}

/* Does `restore --if-empty`. A cluster with data needs no source, so this looks at the source only after the claim. */
static int restore_if_empty(struct restore *r, struct fsd_restore_options *a)
{
	const char *file = a->request.from.dir;
	const int rv = claim(r);
	int code;

	if (rv)
		return rv < 0 ? FSD_EXIT_FAILED : skip_filled_cluster(r);
	a->request.empty_data = r->mount.source;
	a->request.may_be_empty = a->if_exists && !r->resumes;
	if (a->request.may_be_empty && file && !a->request.from.fetch && strcmp(file, "-") != 0 &&
	    access(file, F_OK) && errno == ENOENT)
		return print_skipped("the source does not exist");
	code = refuse_source(a);
	if (code)
		return code;
	if (r->resumes && !a->request.moment.has_line)
		resume_line(r, &a->request.moment);
	return !file || is_directory(file) ? restore_archive(r, &a->request)
					   : use_backup(r, file, restore_source);
}

/* Asks the daemon how this node maps user and group IDs. False after an error message. */
static bool ask_owners(struct restore *r)
{
	json_auto_t *status = fsd_client_call(r->mount.source, fsd_client_brief_status());

	fsd_owners_of_status(status, &r->owners);
	return status;
}

/* The attributes of the source `file`; zeros if there is none. */
static struct stat stat_source(const char *file)
{
	struct stat st;

	if (!file || (strcmp(file, "-") != 0 ? stat(file, &st) : fstat(STDIN_FILENO, &st)))
		return (struct stat){0};
	return st;
}

static int restore_into_mount(struct restore *r, struct fsd_restore_options *a, bool is_archive)
{
	const bool if_empty = a->mode == FSD_RESTORE_IF_EMPTY;
	AUTO_CLOSE int mount_fd = -1;
	char path[PATH_MAX];

	if (fsd_client_find(a->target, path, &r->mount) ||
	    (!if_empty && fsd_access_check(&r->mount, "restore")))
		return FSD_EXIT_FAILED;
	r->mount_fd = mount_fd = fsd_mount_root_open(&r->mount);
	if (mount_fd < 0 || !ask_owners(r))
		return FSD_EXIT_FAILED;
	a->request.target_data = r->mount.source;
	r->extraneous =
		(struct fsd_extraneous){&r->mount, mount_fd,
					r->node,   in_source,
					r,	   .source = stat_source(a->request.from.dir)};
	if (if_empty)
		return release(r, restore_if_empty(r, a));
	return is_archive ? restore_archive(r, &a->request)
			  : use_backup(r, a->request.from.dir, restore_source);
}

int fsd_restore(struct fsd_restore_options a)
{
	const char *file = a.request.from.dir;
	const bool is_archive = !file || is_directory(file);
	struct fsd_progress progress;
	struct restore r = {.marker_fd = -1,
			    .data_fd = -1,
			    .is_exact = a.is_exact,
			    .progress = &progress};
	int code;

	fsd_progress_init(&progress, a.wants_progress);
	a.request.progress = &progress;
	r.force = a.mode == FSD_RESTORE_FORCE;
	r.only = a.request.only;
	r.source = !file ? "the archive" : strcmp(file, "-") ? file : "standard input";
	if (a.mode == FSD_RESTORE_IF_EMPTY)
		return restore_into_mount(&r, &a, is_archive);
	if (file && a.target && is_mount(file) && !is_mount(a.target) && !access(a.target, F_OK) &&
	    !is_directory(a.target)) {
		fsd_complain(
			"the backup comes first, and then the mount point: dqlitefs restore %s %s",
			FSD_SHELL_WORD(a.target), FSD_SHELL_WORD(file));
		return FSD_EXIT_FAILED;
	}
	code = refuse_source(&a);
	if (code)
		return code;
	if (a.mode == FSD_RESTORE_SPANS)
		return fsd_archive_print_spans(&a.request) || fflush(stdout) ? FSD_EXIT_FAILED : 0;
	if (a.mode == FSD_RESTORE_CHECK && is_archive)
		return fsd_archive_check(&a.request, check_tree, &r) ? FSD_EXIT_FAILED : 0;
	if (a.mode == FSD_RESTORE_CHECK)
		return check_backup(&r, file);
	assert(a.target);
	if (!is_mount(a.target))
		return restore_into_directory(&r, &a, is_archive);
	return restore_into_mount(&r, &a, is_archive);
}
