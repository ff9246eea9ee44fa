/* The table of local files, and the operations on them. See local.h.
 *
 * A name leads to one wrep_file as long as somebody refers to that, so that the kernel has one inode and one cache for it.
 * The directory .dqlitefs/local says which ordinary files exist, so the table holds no reference to those: a lookup that finds
 * one just being freed makes another. For the other tags the table says what exists.
 *
 * An orphaned side file has a number instead of its name, so that nothing takes it for a database's own. Its *note* lets a
 * restart find it:
 *
 *   .dqlitefs/stray-N      the content
 *   .dqlitefs/stray-N.is   "left INDEX NAME" or "copied INDEX NAME"; INDEX is wrep_orphan.index
 *
 * The note is written after the content exists, and removed before it. A restart removes content that has no note.
 */
#include "local/local.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "base/attr.h"
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/naming.h"
#include "durable.h"
#include "guarded.h"
#include "local/inside.h"
#include "local/label.h"
#include "local/lock_file.h"
#include "locals.h"
#include "record/manifest.h"
#include "scope.h"
#include "sqlite/names.h"
#include "whole.h"

#define DIRECTORY "local"
#define ORPHAN_PREFIX "stray-"
#define NOTE_SUFFIX ".is"
#define NOTE_NAME_SIZE 48
#define NOTE_BYTES (WREP_PATH_MAX + 64)
/* During a snapshot transfer, a directory is kept as local/.dqlitefs-ID. No path of the mount begins like that. */
#define KEPT_PREFIX WREP_STATE_DIR "-"
#define KEPT_SIZE 40

bool wrep_local_is(const struct wrep_file *f, enum wrep_local_tag tag)
{
	return f->kind == WREP_LOCAL && f->local->tag == tag;
}

bool wrep_file_is_orphan(const struct wrep_file *f)
{
	return wrep_local_is(f, WREP_LOCAL_ORPHAN);
}

bool wrep_opens_as_copier(int flags)
{
	return (flags & O_ACCMODE) == O_WRONLY || (flags & (O_TRUNC | O_EXCL));
}

/* ---- backing files -------------------------------------------------------------------------------- */

struct place {
	int dir_fd;
	const char *name;
};

/* A placeholder's backing file has no name. It is open for as long as the placeholder has its own name. */
static struct place place_of(const struct wrep_locals *l, const struct wrep_local *one)
	REQUIRES(l->lock)
{
	assert(!one->is_gone && one->tag != WREP_LOCAL_PLACEHOLDER);
	if (one->tag == WREP_LOCAL_ORPHAN)
		return (struct place){l->w->config.state_fd, one->orphan.backing};
	if (one->tag == WREP_LOCAL_SUPER_JOURNAL)
		return (struct place){l->w->config.data_fd, one->path};
	return (struct place){l->fd, one->path};
}

/* 0 or -errno; -EEXIST: there is one, and `flags` has O_EXCL. */
static int make_at(struct place at, int flags, const struct wrep_new_file *as)
{
	AUTO_CLOSE const int fd =
		openat(at.dir_fd, at.name, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW | flags, 0600);
	int rc;

	if (fd < 0)
		return -errno;
	rc = wrep_attr_own(fd, as->mode & 07777, as->uid, as->gid);
	if (rc)
		unlinkat(at.dir_fd, at.name, 0);
	return rc;
}

int wrep_local_make_backing(struct wrep_locals *l, struct wrep_local *one,
			    const struct wrep_new_file *as)
{
	struct wrep_file *f = one->file;

	assert(f->fd < 0 && one->tag != WREP_LOCAL_ORDINARY);
	if (one->tag != WREP_LOCAL_PLACEHOLDER)
		return make_at(place_of(l, one), O_TRUNC, as);
	f->fd = openat(l->fd, ".", O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);
	if (f->fd < 0)
		return -errno;
	if (wrep_descriptor_is_spare(l->w, f->fd))
		return -EMFILE;
	return wrep_attr_own(f->fd, as->mode & 07777, as->uid, as->gid);
}

/* ---- the state and the note of an orphaned side file ---------------------------------------------- */

static void note_name(const struct wrep_local *one, const char *suffix, char name[NOTE_NAME_SIZE])
{
	assert(one->tag == WREP_LOCAL_ORPHAN);
	(void)snprintf(name, NOTE_NAME_SIZE, "%s" NOTE_SUFFIX "%s", one->orphan.backing, suffix);
}

/* The first word of the note; NULL: a file in this state has no note. */
static const char *note_word(enum wrep_orphan_state state)
{
	if (state == WREP_ORPHAN_PLAYED)
		return NULL;
	return state == WREP_ORPHAN_LEFT ? "left" : "copied";
}

int wrep_local_save_note(struct wrep_locals *l, const struct wrep_local *one)
{
	char name[NOTE_NAME_SIZE], draft[NOTE_NAME_SIZE], text[NOTE_BYTES];
	const char *word = note_word(one->orphan.state);

	assert(!one->is_gone);
	note_name(one, "", name);
	if (!word)
		return rlog_remove_file(l->w->config.state_fd, name);
	note_name(one, "~", draft);
	(void)snprintf(text, sizeof text, "%s %" PRIu64 " %s", word, one->orphan.index, one->path);
	return rlog_replace_file(l->w->config.state_fd, draft, name, text, strlen(text));
}

int wrep_local_set_state(struct wrep_locals *l, struct wrep_local *one,
			 enum wrep_orphan_state state)
{
	/* Besides, wrep_local_rename() makes a copy of a file that is left or played. */
	static const unsigned allowed[] = {
		[WREP_ORPHAN_LEFT] = 1U << WREP_ORPHAN_WRITING,
		[WREP_ORPHAN_WRITING] = 1U << WREP_ORPHAN_BROKEN | 1U << WREP_ORPHAN_COPIED,
		[WREP_ORPHAN_BROKEN] = 1U << WREP_ORPHAN_WRITING,
		[WREP_ORPHAN_COPIED] = 1U << WREP_ORPHAN_WRITING | 1U << WREP_ORPHAN_PLAYED,
		[WREP_ORPHAN_PLAYED] = 1U << WREP_ORPHAN_WRITING,
	};
	const enum wrep_orphan_state was = one->orphan.state;
	const char *before = note_word(was), *after = note_word(state);

	assert(one->tag == WREP_LOCAL_ORPHAN);
	assert(state == was || allowed[was] & 1U << state);
	one->orphan.state = state;
	if (one->is_gone || state == was || (before && after && strcmp(before, after) == 0))
		return 0;
	return wrep_local_save_note(l, one);
}

/* The content is about to change from `off` on. An orphaned side file is then a copy in progress. 0 or -errno. */
static int will_change(struct wrep_locals *l, struct wrep_local *one, uint64_t off)
	REQUIRES(l->lock)
{
	if (one->tag != WREP_LOCAL_ORPHAN)
		return 0;
	if (off < one->orphan.played_bytes)
		one->orphan.played_index = 0;
	if (one->orphan.state == WREP_ORPHAN_BROKEN)
		return 0;
	return wrep_local_set_state(l, one, WREP_ORPHAN_WRITING);
}

/* ---- the table ------------------------------------------------------------------------------------ */

static bool is_held(enum wrep_local_tag tag)
{
	return tag == WREP_LOCAL_ORPHAN || tag == WREP_LOCAL_SUPER_JOURNAL;
}

struct wrep_local *wrep_local_entry(struct wrep_locals *l, const char *path)
{
	struct wrep_local *one;

	HASH_FIND_STR(l->by_path, path, one);
	assert(!one || !one->is_gone);
	return one;
}

struct wrep_file *wrep_local_ref(struct wrep_local *one)
{
	unsigned refs = atomic_load(&one->file->refs);

	while (refs)
		if (atomic_compare_exchange_weak(&one->file->refs, &refs, refs + 1))
			return one->file;
	return NULL;
}

/* Takes it out of the table, and leaves the disk alone. */
static void unlist(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock)
{
	assert(wrep_local_entry(l, one->path) == one);
	HASH_DELETE(hh, l->by_path, one); // NOLINT(clang-analyzer-*): the table has it
	one->is_gone = true;
	one->is_revoked = one->tag == WREP_LOCAL_PLACEHOLDER; /* nothing may ever get into it */
	if (!is_held(one->tag))
		return;
	LIST_REMOVE(one, link);
	l->held_count--;
	wrep_file_unref(one->file);
}

void wrep_local_take_out(struct wrep_locals *l, struct wrep_local *one)
{
	char note[NOTE_NAME_SIZE];

	if (one->is_gone)
		return;
	if (one->tag == WREP_LOCAL_ORPHAN) {
		note_name(one, "", note);
		unlinkat(l->w->config.state_fd, note, 0);
	}
	if (is_held(one->tag)) { /* should it stay, the next start removes it */
		const struct place at = place_of(l, one);

		unlinkat(at.dir_fd, at.name, 0);
	}
	unlist(l, one);
}

int wrep_local_remove(struct wrep_locals *l, struct wrep_local *one)
{
	if (one->is_gone)
		return -ENOENT;
	if (one->tag == WREP_LOCAL_ORDINARY && unlinkat(l->fd, one->path, 0) < 0 && errno != ENOENT)
		return -errno;
	wrep_local_take_out(l, one);
	return 0;
}

/* The last reference is gone. A held file is out of the table by then, and its last reference may go under the lock. */
static void forget(struct wrep_file *f)
{
	struct wrep_local *one = f->local;
	struct wrep_locals *l = is_held(one->tag) ? NULL : f->w->locals;

	assert(one->is_gone || !is_held(one->tag));
	if (l) { /* else the replica may be closed */
		LOCK_SCOPE(l->lock);

		wrep_local_take_out(l, one);
		LIST_REMOVE(one, link);
	}
	wrep_file_unref(atomic_load(&f->became));
	free(one->path);
	free(one);
}

/* Enters it under its path, which any other file loses. */
static void enter(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock)
{
	struct wrep_local *replaced = wrep_local_entry(l, one->path);

	assert(!one->is_gone && replaced != one);
	if (replaced)
		wrep_local_take_out(l, replaced);
	HASH_ADD_KEYPTR(hh, l->by_path, one->path, strlen(one->path), one);
}

/* Takes `path`, which is allocated. */
static void set_path(struct wrep_locals *l, struct wrep_local *one, char *path) REQUIRES(l->lock)
{
	assert(wrep_local_entry(l, one->path) == one);
	HASH_DELETE(hh, l->by_path, one); // NOLINT(clang-analyzer-*): the table has it
	free(one->path);
	one->path = path;
	enter(l, one);
}

/* A new entry. Its one reference is the table's if it is held, and else the caller's. NULL: out of memory. */
static struct wrep_local *add(struct wrep_locals *l, const char *path, enum wrep_local_tag tag)
	REQUIRES(l->lock)
{
	const size_t size = strlen(path) + 1;
	AUTO_FREE struct wrep_file *f = calloc(1, sizeof *f + size);
	AUTO_FREE char *copy = strdup(path);
	struct wrep_local *one = f && copy ? calloc(1, sizeof *one) : NULL;

	if (!one)
		return NULL; // NOLINT(clang-analyzer-unix.Malloc): AUTO_FREE
	atomic_init(&f->refs, 1);
	f->kind = WREP_LOCAL;
	f->fd = -1;
	f->w = l->w;
	f->local = one;
	f->freed = forget;
	f->name = memcpy(f->own_name, path, size);
	one->file = TAKE_POINTER(f);
	one->tag = tag;
	one->path = TAKE_POINTER(copy);
	one->reserved_fd = -1;
	enter(l, one);
	LIST_INSERT_HEAD(is_held(tag) ? &l->held : &l->others, one, link);
	l->held_count += is_held(tag);
	return one;
}

static struct wrep_local *add_numbered(struct wrep_locals *l, const char *path, uint64_t number,
				       enum wrep_orphan_state state) REQUIRES(l->lock)
{
	struct wrep_local *one = add(l, path, WREP_LOCAL_ORPHAN);

	if (!one)
		return NULL;
	one->orphan =
		(struct wrep_orphan){.state = state, .index = atomic_load(&l->w->delivery.last)};
	(void)snprintf(one->orphan.backing, sizeof one->orphan.backing, ORPHAN_PREFIX "%" PRIu64,
		       number);
	if (number >= l->next_orphan)
		l->next_orphan = number + 1;
	return one;
}

struct wrep_local *wrep_local_add_orphan(struct wrep_locals *l, const char *path,
					 enum wrep_orphan_state state)
{
	return add_numbered(l, path, l->next_orphan, state);
}

struct wrep_file **wrep_local_collect(struct wrep_local_list *list,
				      bool (*wants)(const struct wrep_local *one))
{
	struct wrep_file **all;
	struct wrep_local *one;
	size_t count = 0;

	LIST_FOREACH(one, list, link)
		count += wants(one);
	all = calloc(count + 1, sizeof(struct wrep_file *));
	count = 0;
	LIST_FOREACH(one, list, link)
		if (all && wants(one) && wrep_local_ref(one))
			all[count++] = one->file;
	return all;
}

void wrep_locals_unref(struct wrep_file **all)
{
	for (size_t i = 0; all && all[i]; i++)
		wrep_file_unref(all[i]);
	free(all);
}

static bool is_super_journal(const struct wrep_local *one)
{
	return one->tag == WREP_LOCAL_SUPER_JOURNAL;
}

struct wrep_file **wrep_locals_super_journals(struct wrep *w)
{
	LOCK_SCOPE(w->locals->lock);

	return wrep_local_collect(&w->locals->held, is_super_journal);
}

bool wrep_locals_remove_super_journals(struct wrep *w)
{
	struct wrep_locals *l = w->locals;
	bool any = false;
	struct wrep_local *next;
	LOCK_SCOPE(l->lock);

	for (struct wrep_local *one = LIST_FIRST(&l->held); one; one = next) {
		next = LIST_NEXT(one, link);
		if (!is_super_journal(one))
			continue;
		wrep_local_take_out(l, one);
		any = true;
	}
	return any;
}

/* ---- start and end -------------------------------------------------------------------------------- */

/* A side file's name, or the name that rsync gives its copy of one. */
static bool is_orphan_name(const struct wrep *w, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	return (wrep_names_split(name, &kind, base) && kind != WREP_DB) ||
	       wrep_names_kind(w->config.match, name, &kind, NULL);
}

/* Reads the decimal number after `prefix`, and returns what follows it. NULL: `text` does not begin like that. */
static const char *parse_number(const char *text, const char *prefix, uint64_t *number)
{
	const size_t len = strlen(prefix);
	char *end;

	if (strncmp(text, prefix, len) != 0 || text[len] < '0' || text[len] > '9')
		return NULL;
	*number = strtoull(text + len, &end, 10);
	return end;
}

/* A crash during a rename can leave two notes with one name. The later note is that of the file that replaces the other. */
static bool is_superseded(struct wrep_locals *l, const char *name, int note_fd) REQUIRES(l->lock)
{
	const struct wrep_local *other = wrep_local_entry(l, name);
	char note[NOTE_NAME_SIZE];
	struct stat mine, its;

	if (!other)
		return false;
	note_name(other, "", note);
	if (fstat(note_fd, &mine) < 0 || fstatat(l->w->config.state_fd, note, &its, 0) < 0)
		return false;
	return its.st_mtim.tv_sec != mine.st_mtim.tv_sec
		       ? its.st_mtim.tv_sec > mine.st_mtim.tv_sec
		       : its.st_mtim.tv_nsec > mine.st_mtim.tv_nsec;
}

/* Adds the orphaned side file that `note` describes. A note that makes no sense adds nothing. 0 or -errno. */
static int load_orphan(struct wrep_locals *l, const char *note, uint64_t number) REQUIRES(l->lock)
{
	AUTO_CLOSE const int fd =
		openat(l->w->config.state_fd, note, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	char text[NOTE_BYTES];
	const ssize_t len = fd < 0 ? -errno : rlog_read_some(fd, text, sizeof text - 1, 0);
	struct wrep_local *one;
	const char *rest;
	uint64_t index;
	bool is_left;

	if (len < 0)
		return len == -ENOENT ? 0 : (int)len;
	text[len] = '\0';
	is_left = text[0] == 'l';
	rest = parse_number(text, is_left ? "left " : "copied ", &index);
	/* The name may begin with a space. */
	if (!rest || *rest != ' ' || !is_orphan_name(l->w, rest + 1) ||
	    is_superseded(l, rest + 1, fd))
		return 0;
	one = add_numbered(l, rest + 1, number, is_left ? WREP_ORPHAN_LEFT : WREP_ORPHAN_COPIED);
	if (!one)
		return -ENOMEM;
	one->orphan.index = index;
	return 0;
}

/* Is `name` the content or the note of an orphaned side file in the table? */
static bool is_loaded(struct wrep_locals *l, const char *name) REQUIRES(l->lock)
{
	char note[NOTE_NAME_SIZE];
	struct wrep_local *one;

	LIST_FOREACH(one, &l->held, link) {
		note_name(one, "", note);
		if (strcmp(name, one->orphan.backing) == 0 || strcmp(name, note) == 0)
			return true;
	}
	return false;
}

static int load_orphans(struct wrep_locals *l)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(l->w->config.state_fd, ".");
	const struct dirent *entry;
	uint64_t number;
	int rc = dir ? 0 : -errno;
	LOCK_SCOPE(l->lock);

	while (dir && !rc && (entry = readdir(dir))) {
		const char *suffix = parse_number(entry->d_name, ORPHAN_PREFIX, &number);

		if (suffix && strcmp(suffix, NOTE_SUFFIX) == 0)
			rc = load_orphan(l, entry->d_name, number);
	}
	if (!dir || rc)
		return rc;
	rewinddir(dir);
	while ((entry = readdir(dir)))
		if (parse_number(entry->d_name, ORPHAN_PREFIX, &number) &&
		    !is_loaded(l, entry->d_name))
			unlinkat(l->w->config.state_fd, entry->d_name, 0);
	return 0;
}

static int prepare(struct wrep_locals *l)
{
	const int state_fd = l->w->config.state_fd;

	l->lock_files = wrep_lock_files_new();
	if (!l->lock_files)
		return -ENOMEM;
	if (mkdirat(state_fd, DIRECTORY, 0700) < 0 && errno != EEXIST)
		return -errno;
	l->fd = openat(state_fd, DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	return l->fd < 0 ? -errno : load_orphans(l);
}

int wrep_locals_open(struct wrep *w)
{
	struct wrep_locals *l = calloc(1, sizeof *l);
	int rc;

	assert(!w->locals);
	if (!l)
		return -ENOMEM;
	l->w = w;
	l->fd = -1;
	pthread_mutex_init(&l->lock, NULL);
	w->locals = l;
	rc = prepare(l);
	if (rc)
		wrep_locals_close(w);
	return rc;
}

void wrep_locals_close(struct wrep *w)
{
	struct wrep_locals *l = w->locals;

	if (!l)
		return;
	wrep_locals_remove_super_journals(w);
	pthread_mutex_lock(&l->lock);
	while (!LIST_EMPTY(&l->held))
		unlist(l, LIST_FIRST(&l->held)); // NOLINT(clang-analyzer-*): it leaves the list
	HASH_CLEAR(hh,
		   l->by_path); /* the files that somebody still refers to go with the process */
	pthread_mutex_unlock(&l->lock);
	if (l->fd >= 0)
		close(l->fd);
	wrep_lock_files_free(l->lock_files);
	pthread_mutex_destroy(&l->lock);
	free(l);
	w->locals = NULL;
}

/* ---- lookups -------------------------------------------------------------------------------------- */

static bool is_file(const struct stat *st)
{
	return S_ISREG(st->st_mode) || S_ISSOCK(st->st_mode) || S_ISFIFO(st->st_mode) ||
	       S_ISLNK(st->st_mode);
}

/* The file of that path, with a reference, unless it is an ordinary one; or NULL. */
static struct wrep_file *find_tagged(struct wrep_locals *l, const char *path) REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_entry(l, path);

	return one && one->tag != WREP_LOCAL_ORDINARY ? wrep_local_ref(one) : NULL;
}

/* The ordinary file that is on disk under `path`, with a reference. NULL: out of memory. */
static struct wrep_file *ordinary_file(struct wrep_locals *l, const char *path) REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_entry(l, path);

	assert(!one || !is_held(one->tag));
	if (!one || !wrep_local_ref(one))
		one = add(l, path, WREP_LOCAL_ORDINARY);
	return one ? one->file : NULL;
}

static int find(struct wrep_locals *l, const char *name, bool may_be_ordinary,
		struct wrep_file **out)
{
	struct stat st;
	LOCK_SCOPE(l->lock);

	*out = find_tagged(l, name);
	if (*out || !may_be_ordinary)
		return *out ? 0 : -ENOENT;
	if (fstatat(l->fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOTDIR ? -ENOENT : -errno;
	if (!is_file(&st))
		return -ENOENT;
	*out = ordinary_file(l, name);
	return *out ? 0 : -ENOMEM;
}

int wrep_local_find(struct wrep *w, const char *name, struct wrep_file **out)
{
	return find(w->locals, name, true, out);
}

int wrep_local_lookup(struct wrep *w, const char *name, enum wrep_kind kind, struct wrep_file **out)
{
	return find(w->locals, name,
		    kind == WREP_LOCAL && wrep_names_path_valid(name, strlen(name)), out);
}

bool wrep_local_name(struct wrep_file *f, char name[WREP_PATH_MAX + 1])
{
	const struct wrep_local *one = f->local;
	LOCK_SCOPE(f->w->locals->lock);

	return !one->is_gone && snprintf(name, WREP_PATH_MAX + 1, "%s", one->path) <= WREP_PATH_MAX;
}

/* ---- opens ---------------------------------------------------------------------------------------- */

static void close_unused(struct wrep_local *one)
{
	if (one->opens || one->pins)
		return;
	close(one->file->fd);
	one->file->fd = -1;
}

/* The file is open. 0 or -errno. */
static int cut(struct wrep_locals *l, struct wrep_local *one, uint64_t size) REQUIRES(l->lock)
{
	const int rc = will_change(l, one, size);

	if (rc)
		return rc;
	if (ftruncate(one->file->fd, (off_t)size) < 0)
		return -errno;
	/* What a failed write has left out no longer matters. */
	if (one->tag == WREP_LOCAL_ORPHAN && !size)
		return wrep_local_set_state(l, one, WREP_ORPHAN_WRITING);
	return 0;
}

static int open_backing(struct wrep_locals *l, struct wrep_local *one, bool internal)
	REQUIRES(l->lock)
{
	const struct place at = place_of(l, one);
	AUTO_CLOSE int fd =
		openat(at.dir_fd, at.name, O_RDWR | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);

	assert(!one->opens && !one->pins);
	if (fd < 0)
		return errno == ENOENT ? -ESTALE : -errno;
	if (!internal && wrep_descriptor_is_spare(l->w, fd))
		return -EMFILE;
	one->file->fd = TAKE_FD(fd);
	return 0;
}

/* SQLite would take a removed empty file for its database, and the side files of the name for those of that. */
static bool may_mislead_sqlite(const struct wrep_local *one, int flags)
{
	struct stat st;

	return (flags & O_NOFOLLOW) && (flags & O_ACCMODE) != O_WRONLY && !one->opens &&
	       (fstat(one->file->fd, &st) < 0 || !st.st_size);
}

static int open_locked(struct wrep_locals *l, struct wrep_local *one, int flags, bool internal)
	REQUIRES(l->lock)
{
	const struct wrep_file *f = one->file;
	int rc;

	if (one->is_revoked || atomic_load(&f->became) || (one->is_frozen && (flags & O_TRUNC)))
		return -ESTALE;
	/* SQLite must not get a side file that has lost its name since the lookup. */
	if (one->is_gone &&
	    (f->fd < 0 || (!internal && (is_held(one->tag) || may_mislead_sqlite(one, flags)))))
		return -ESTALE;
	rc = f->fd < 0 ? open_backing(l, one, internal) : 0;
	if (rc)
		return rc;
	internal ? one->pins++ : one->opens++;
	rc = flags & O_TRUNC ? cut(l, one, 0) : 0;
	if (rc) {
		internal ? one->pins-- : one->opens--;
		close_unused(one);
	}
	return rc;
}

int wrep_local_open(struct wrep_file *f, int flags, bool internal)
{
	struct wrep_locals *l = f->w->locals;
	LOCK_SCOPE(l->lock);

	return open_locked(l, f->local, flags, internal);
}

int wrep_local_pin(struct wrep_locals *l, struct wrep_local *one)
{
	return open_locked(l, one, 0, true);
}

void wrep_local_unpin(struct wrep_locals *l, struct wrep_local *one)
{
	(void)l;
	assert(one->pins > 0);
	one->pins--;
	close_unused(one);
}

/* Was it there only for those who had it open? */
static bool ends_with_last_close(const struct wrep_local *one)
{
	struct stat st;

	return one->tag == WREP_LOCAL_PLACEHOLDER ||
	       (one->is_refused && !one->pins && fstat(one->file->fd, &st) == 0 && !st.st_size);
}

bool wrep_local_release(struct wrep_file *f, bool internal)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	if (atomic_load(&f->became))
		return false;
	assert(internal ? one->pins > 0 : one->opens > 0);
	internal ? one->pins-- : one->opens--;
	if (!internal && !one->opens)
		one->closed_ms = wrep_now_ms();
	if (!one->opens) {
		one->by_sqlite = false;
		if (ends_with_last_close(one))
			wrep_local_remove(l, one);
	}
	close_unused(one);
	return true;
}

int wrep_local_freeze(struct wrep_file *f)
{
	struct wrep_local *one = f->local;
	LOCK_SCOPE(f->w->locals->lock);

	if (one->writes || one->is_frozen)
		return -EBUSY;
	one->is_frozen = true;
	return 0;
}

void wrep_local_thaw(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);

	assert(f->local->is_frozen && !f->local->writes);
	f->local->is_frozen = false;
}

bool wrep_local_is_idle(struct wrep_file *f, uint64_t ms)
{
	const struct wrep_local *one = f->local;
	LOCK_SCOPE(f->w->locals->lock);

	return !one->opens && !one->is_frozen && wrep_now_ms() - one->closed_ms >= ms;
}

/* ---- new files ------------------------------------------------------------------------------------ */

#define SUFFIX_SIZE 12

/* PATH~ at the first attempt, then PATH~2 and so on. The suffix replaces the end of a name that would get too long. */
static void name_aside(char *aside, const char *path, unsigned attempt)
{
	const char *slash = strrchr(path, '/');
	const size_t start = slash ? (size_t)(slash + 1 - path) : 0;
	const size_t limit = MIN(start + NAME_MAX, WREP_PATH_MAX);
	char suffix[SUFFIX_SIZE] = "~";
	size_t kept;

	if (attempt > 1)
		(void)snprintf(suffix, sizeof suffix, "~%u", attempt);
	kept = MAX(start, MIN(strlen(path), limit - strlen(suffix)));
	memcpy(mempcpy(aside, path, kept), suffix, strlen(suffix) + 1);
}

/* A replicated directory may hide an ordinary local file, until it gets local files of its own. Then that file is renamed.
 * 0 or -errno. */
static int give_way(struct wrep_locals *l, const char *path) REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_entry(l, path);
	AUTO_FREE char *aside = NULL;
	struct stat st;

	if (fstatat(l->fd, path, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (S_ISDIR(st.st_mode))
		return 0;
	aside = malloc(strlen(path) + SUFFIX_SIZE);
	if (!aside)
		return -ENOMEM;
	for (unsigned attempt = 1;; attempt++) {
		name_aside(aside, path, attempt);
		if (renameat2(l->fd, path, l->fd, aside, RENAME_NOREPLACE) == 0)
			break;
		if (errno != EEXIST)
			return -errno; // NOLINT(clang-analyzer-unix.Malloc): AUTO_FREE
	}
	wrep_logf(l->w, 'W',
		  "a directory has the name of a local file, so the local file was renamed name=%s "
		  "now=%s",
		  path, aside);
	if (one && one->tag == WREP_LOCAL_ORDINARY)
		set_path(l, one, TAKE_POINTER(aside));
	return 0;
}

/* Directories are replicated. They are made in .dqlitefs/local when they get their first ordinary local file. This makes
 * those above `path`. 0 or -errno. */
static int make_dirs(struct wrep_locals *l, const char *path) REQUIRES(l->lock)
{
	AUTO_FREE char *part = strdup(path);
	int rc = part ? 0 : -ENOMEM;

	for (size_t at = 0; !rc && path[at]; at++) {
		if (path[at] != '/')
			continue;
		part[at] = '\0';
		rc = give_way(l, part);
		if (!rc && mkdirat(l->fd, part, 0700) < 0 && errno != EEXIST)
			rc = -errno;
		part[at] = path[at];
	}
	return rc; // NOLINT(clang-analyzer-unix.Malloc): AUTO_FREE
}

/* These two return 0, or -EEXIST if the file was there, with a reference in `*out`; or -errno, and `*out` is NULL or a
 * reference. */
static int make_ordinary(struct wrep_locals *l, const char *name, const struct wrep_new_file *as,
			 struct wrep_file **out) REQUIRES(l->lock)
{
	int rc = make_dirs(l, name);

	if (rc)
		return rc;
	rc = make_at((struct place){l->fd, name}, O_EXCL, as);
	if (rc && rc != -EEXIST)
		return rc;
	*out = ordinary_file(l, name);
	return *out ? rc : -ENOMEM;
}

static int make_tagged(struct wrep_locals *l, const char *name, enum wrep_local_tag tag,
		       const struct wrep_new_file *as, struct wrep_file **out) REQUIRES(l->lock)
{
	const bool is_orphan = tag == WREP_LOCAL_ORPHAN;
	struct wrep_local *one;
	int rc;

	if (is_orphan && !wrep_writers_may_go_on(l->w))
		return -EROFS;
	one = is_orphan ? wrep_local_add_orphan(l, name, WREP_ORPHAN_WRITING) : add(l, name, tag);
	if (!one)
		return -ENOMEM;
	*out = is_held(tag) ? wrep_file_ref(one->file) : one->file;
	rc = wrep_local_make_backing(l, one, as);
	if (!rc && is_orphan)
		rc = wrep_local_save_note(l, one);
	if (!rc)
		rc = open_locked(l, one, 0, false);
	if (rc)
		wrep_local_take_out(l, one);
	return rc;
}

int wrep_local_create(struct wrep *w, const char *name, enum wrep_local_tag tag,
		      const struct wrep_new_file *as, struct wrep_op *op)
{
	struct wrep_locals *l = w->locals;
	bool is_new = false;
	struct wrep_file *f;
	int rc = -EEXIST;

	pthread_mutex_lock(&l->lock);
	f = find_tagged(l, name);
	if (!f && tag != WREP_LOCAL_ORDINARY) {
		rc = make_tagged(l, name, tag, as, &f);
	} else {
		if (!f)
			rc = make_ordinary(l, name, as, &f);
		is_new = !rc;
		if (f && (is_new || !(as->flags & O_EXCL)))
			rc = open_locked(l, f->local, as->flags, false);
	}
	pthread_mutex_unlock(&l->lock);
	if (is_new) {
		wrep_label_above(w, name);
		wrep_lock_file_made(w, name, as->flags & O_EXCL ? op : NULL);
	}
	if (rc)
		wrep_file_unref(f);
	else
		op->file = f;
	return rc;
}

int wrep_local_mknod(struct wrep *w, const char *name, mode_t type, const struct wrep_new_file *as)
{
	struct wrep_locals *l = w->locals;
	int rc;

	assert(S_ISSOCK(type) || S_ISFIFO(type));
	pthread_mutex_lock(&l->lock);
	rc = make_dirs(l, name);
	if (!rc && (mknodat(l->fd, name, type | 0600, 0) < 0 ||
		    fchownat(l->fd, name, as->uid, as->gid, AT_SYMLINK_NOFOLLOW) < 0 ||
		    fchmodat(l->fd, name, as->mode & 07777, 0) < 0))
		rc = -errno;
	pthread_mutex_unlock(&l->lock);
	wrep_label_above(w, name);
	return rc;
}

int wrep_local_symlink(struct wrep *w, const char *name, const char *target,
		       const struct wrep_new_file *as)
{
	struct wrep_locals *l = w->locals;
	int rc;

	pthread_mutex_lock(&l->lock);
	rc = make_dirs(l, name);
	if (!rc && (symlinkat(target, l->fd, name) < 0 ||
		    fchownat(l->fd, name, as->uid, as->gid, AT_SYMLINK_NOFOLLOW) < 0))
		rc = -errno;
	pthread_mutex_unlock(&l->lock);
	wrep_label_above(w, name);
	if (!rc)
		wrep_lock_file_made(w, name, NULL);
	return rc;
}

/* ---- attributes ----------------------------------------------------------------------------------- */

int wrep_local_readlink(struct wrep_file *f, char target[WREP_LINK_MAX + 1])
{
	struct wrep_locals *l = f->w->locals;
	const struct wrep_local *one = f->local;
	ssize_t len = -1;
	LOCK_SCOPE(l->lock);

	if (one->tag == WREP_LOCAL_ORDINARY && !one->is_gone)
		len = readlinkat(l->fd, one->path, target, WREP_LINK_MAX);
	if (len < 0)
		return -EINVAL;
	target[len] = '\0';
	return 0;
}

bool wrep_local_is_revoked(struct wrep_file *f)
{
	LOCK_SCOPE(f->w->locals->lock);
	return f->local->is_revoked;
}

int wrep_local_stat(struct wrep_file *f, struct stat *st)
{
	struct wrep_locals *l = f->w->locals;
	const struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	if (one->is_revoked || (one->is_gone && f->fd < 0))
		return -ESTALE;
	if (f->fd < 0) {
		const struct place at = place_of(l, one);

		if (fstatat(at.dir_fd, at.name, st, AT_SYMLINK_NOFOLLOW) < 0)
			return -ESTALE;
	} else if (fstat(f->fd, st) < 0) {
		return -errno;
	}
	if (one->tag == WREP_LOCAL_PLACEHOLDER || st->st_nlink > 1) /* saved: label.h */
		st->st_nlink = 1;
	if (one->tag == WREP_LOCAL_ORPHAN && one->orphan.state == WREP_ORPHAN_PLAYED && st->st_size)
		st->st_mtim = (struct timespec){0}; /* orphan.h says why */
	return 0;
}

static int set_by_name(struct place at, const struct wrep_attr *attr)
{
	if ((attr->valid & (WREP_ATTR_UID | WREP_ATTR_GID)) &&
	    fchownat(at.dir_fd, at.name, attr->valid & WREP_ATTR_UID ? attr->uid : (uid_t)-1,
		     attr->valid & WREP_ATTR_GID ? attr->gid : (gid_t)-1, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	if ((attr->valid & WREP_ATTR_MODE) &&
	    fchmodat(at.dir_fd, at.name, attr->mode & 07777, 0) < 0)
		return -errno;
	if ((attr->valid & WREP_ATTR_TIMES) &&
	    utimensat(at.dir_fd, at.name, (struct timespec[]){attr->atime, attr->mtime},
		      AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	return 0;
}

int wrep_local_setattr(struct wrep_file *f, const struct wrep_attr *attr)
{
	struct wrep_locals *l = f->w->locals;
	const struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	if (atomic_load(&f->became))
		return -EAGAIN;
	if (one->tag == WREP_LOCAL_PLACEHOLDER && !wrep_writers_may_go_on(f->w))
		return -EROFS;
	if (f->fd >= 0)
		return wrep_attr_set(f->fd, attr);
	return one->is_gone ? -ESTALE : set_by_name(place_of(l, one), attr);
}

/* ---- content -------------------------------------------------------------------------------------- */

int wrep_local_truncate(struct wrep_file *f, uint64_t size)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);
	int rc = atomic_load(&f->became) ? -EAGAIN : wrep_local_pin(l, one);

	if (rc)
		return rc;
	rc = cut(l, one, size);
	wrep_local_unpin(l, one);
	/* No close follows truncate(2). */
	if (one->tag == WREP_LOCAL_ORPHAN && one->orphan.state == WREP_ORPHAN_WRITING &&
	    !one->opens)
		wrep_local_set_state(l, one, WREP_ORPHAN_COPIED);
	return rc;
}

/* The content changes from `off` on, without the lock. After 0, end_write() follows. */
static int begin_write(struct wrep_file *f, uint64_t off)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	int rc;
	LOCK_SCOPE(l->lock);

	if (atomic_load(&f->became))
		return -EAGAIN;
	if (one->is_revoked)
		return -ESTALE;
	if (one->is_frozen)
		return -EBUSY;
	rc = will_change(l, one, off);
	one->writes += !rc;
	return rc;
}

static int end_write(struct wrep_file *f, int result)
{
	LOCK_SCOPE(f->w->locals->lock);

	assert(f->local->writes > 0 && !f->local->is_frozen);
	f->local->writes--;
	return result;
}

void wrep_local_write_failed(struct wrep_file *f)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	LOCK_SCOPE(l->lock);

	if (one->tag != WREP_LOCAL_ORPHAN)
		return;
	will_change(l, one, UINT64_MAX);
	wrep_local_set_state(l, one, WREP_ORPHAN_BROKEN);
}

int wrep_local_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off)
{
	int rc = begin_write(f, off);

	if (!rc)
		rc = end_write(f, rlog_write_all(f->fd, buf, len, off));
	if (rc)
		wrep_local_write_failed(f);
	return wrep_space_asked(f->w, rc);
}

/* The file shares its disk with the Raft log, which must keep some room. */
int wrep_local_allocate(struct wrep_file *f, uint64_t end, bool keeps_size)
{
	int rc = wrep_ask_to_grow(f->fd, end, 0);

	if (rc || keeps_size)
		return rc;
	rc = begin_write(f, end);
	return rc ? rc : end_write(f, -posix_fallocate(f->fd, 0, (off_t)end));
}

/* ---- removal and renaming ------------------------------------------------------------------------- */

/* A CREATE entry that is under way would bring the name back. True if `op` now waits for one. */
static bool awaits_creation(struct wrep_locals *l, struct wrep_local *one, struct wrep_op *op)
	REQUIRES(l->lock)
{
	if (!one->creations || !op)
		return false;
	op->next = one->waiting;
	one->waiting = op;
	return true;
}

/* Pins a file that is about to lose its name. If it does, the pin stays until the kernel forgets the file, so a call
 * that has looked it up goes on. Returns whether it is pinned. */
static bool linger(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock)
{
	struct stat st;

	return one->tag == WREP_LOCAL_ORDINARY && !one->is_gone &&
	       fstatat(l->fd, one->path, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode) &&
	       !atomic_load(&one->file->became) &&
	       (one->file->fd >= 0 || !open_backing(l, one, false)) && !wrep_local_pin(l, one);
}

int wrep_local_unlink(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_locals *l = f->w->locals;
	LOCK_SCOPE(l->lock);
	const bool lingers = op && linger(l, f->local);
	const int rc =
		awaits_creation(l, f->local, op) ? WREP_PENDING : wrep_local_remove(l, f->local);

	if (rc && lingers)
		wrep_local_unpin(l, f->local);
	if (!rc)
		wrep_lock_file_gone(f->w, f->local->path);
	return rc;
}

/* Makes a note older than the next one for is_superseded(), whatever the clock has done since. 0 or -errno. */
static int backdate_note(struct wrep_locals *l, const struct wrep_local *one) REQUIRES(l->lock)
{
	static const struct timespec epoch[2];
	char note[NOTE_NAME_SIZE];
	AUTO_CLOSE int fd = -1;

	note_name(one, "", note);
	fd = openat(l->w->config.state_fd, note, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	return futimens(fd, epoch) < 0 || fsync(fd) < 0 ? -errno : 0;
}

/* The note decides an orphaned side file's name, so it is written before the table changes. */
static int rename_on_disk(struct wrep_locals *l, const struct wrep_local *one, char *to,
			  unsigned flags) REQUIRES(l->lock)
{
	int rc;

	if (one->tag == WREP_LOCAL_ORPHAN) {
		const struct wrep_local *target = wrep_local_entry(l, to);
		struct wrep_local renamed = *one;

		renamed.path = to;
		rc = target && target->tag == WREP_LOCAL_ORPHAN ? backdate_note(l, target) : 0;
		return rc ? rc : wrep_local_save_note(l, &renamed);
	}
	rc = make_dirs(l, to);
	if (!rc && renameat2(l->fd, one->path, l->fd, to, flags) < 0)
		rc = -errno;
	return rc;
}

int wrep_local_move(struct wrep_locals *l, struct wrep_local *one, const char *to, unsigned flags)
{
	const struct wrep_local *replaced = wrep_local_entry(l, to);
	AUTO_FREE char *path = strdup(to);
	int rc;

	assert(one->tag == WREP_LOCAL_ORDINARY || one->tag == WREP_LOCAL_ORPHAN);
	if (!path)
		return -ENOMEM;
	if (one->is_gone)
		return -ENOENT; // NOLINT(clang-analyzer-unix.Malloc): AUTO_FREE
	if (replaced && (flags & RENAME_NOREPLACE) && is_held(replaced->tag))
		return -EEXIST;
	rc = rename_on_disk(l, one, path, flags);
	if (rc || replaced == one)
		return rc;
	wrep_lock_file_gone(l->w, one->path);
	set_path(l, one, TAKE_POINTER(path));
	return 0;
}

int wrep_local_rename(struct wrep_file *f, const char *to, unsigned flags, struct wrep_op *op)
{
	struct wrep_locals *l = f->w->locals;
	struct wrep_local *one = f->local;
	enum wrep_orphan_state was;
	struct wrep_file *replaced = NULL;
	bool is_same, lingers;
	int rc;

	wrep_local_find(f->w, to, &replaced);
	pthread_mutex_lock(&l->lock);
	is_same = strcmp(one->path, to) == 0;
	lingers = replaced && linger(l, replaced->local);
	was = one->orphan.state;
	/* Under a new name, an orphaned side file is a copy like any other. One note records both changes. */
	if (one->tag == WREP_LOCAL_ORPHAN && !is_same &&
	    (was == WREP_ORPHAN_LEFT || was == WREP_ORPHAN_PLAYED))
		one->orphan.state = WREP_ORPHAN_COPIED;
	rc = awaits_creation(l, one, op) ? WREP_PENDING : wrep_local_move(l, one, to, flags);
	if (rc)
		one->orphan.state = was;
	if (lingers && !replaced->local->is_gone)
		wrep_local_unpin(l, replaced->local);
	pthread_mutex_unlock(&l->lock);
	wrep_file_unref(replaced);
	if (!rc && !is_same) {
		wrep_label_above(f->w, to);
		wrep_lock_file_made(f->w, to, NULL);
	}
	return rc;
}

/* ---- directories ---------------------------------------------------------------------------------- */

int wrep_locals_fd(const struct wrep *w)
{
	return w->locals->fd;
}

/* SQLite syncs the directory in each commit with journal_mode=DELETE, so an unchanged one is skipped. Its time proves that
 * only once it is old: two changes within a tick of the file system's clock leave the same time. */
static int sync_dir(struct wrep_locals *l, int fd)
{
	struct wrep_synced_dir *known;
	struct timespec now;
	struct stat st;
	bool is_synced;

	clock_gettime(CLOCK_REALTIME, &now);
	if (fstat(fd, &st) < 0)
		return -errno;
	pthread_mutex_lock(&l->lock);
	known = &l->synced[st.st_ino % (sizeof l->synced / sizeof *l->synced)];
	is_synced = known->ino == st.st_ino && known->ctime.tv_sec == st.st_ctim.tv_sec &&
		    known->ctime.tv_nsec == st.st_ctim.tv_nsec;
	pthread_mutex_unlock(&l->lock);
	if (is_synced)
		return 0;
	if (fsync(fd) < 0)
		return -errno;
	pthread_mutex_lock(&l->lock);
	if (st.st_ctim.tv_sec + 2 < now.tv_sec)
		*known = (struct wrep_synced_dir){st.st_ino, st.st_ctim};
	pthread_mutex_unlock(&l->lock);
	return 0;
}

/* Its parents here were made for its first local file, which no program could sync. */
int wrep_locals_sync(struct wrep *w, const char *path)
{
	char dir[WREP_PATH_MAX + 3], *slash;
	int rc = 0;

	if (!w->config.all_local && !(w->config.local_names && w->config.local_names[0]))
		return -ENOSYS;
	snprintf(dir, sizeof dir, *path ? "./%s" : ".%s", path);
	do {
		const int fd =
			openat(w->locals->fd, dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);

		if (fd < 0)
			return errno == ENOENT || errno == ENOTDIR ? 0 : -errno;
		rc = sync_dir(w->locals, fd);
		close(fd);
		slash = strrchr(dir, '/');
		if (slash)
			*slash = '\0';
	} while (!rc && slash);
	return rc;
}

static int list_ordinary(struct wrep *w, const char *path, int (*each)(void *arg, const char *name),
			 void *arg)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(w->locals->fd, *path ? path : ".");
	char full[WREP_PATH_MAX + 1];
	const struct dirent *entry;
	struct stat st;
	int rc = 0;

	while (dir && !rc && (entry = readdir(dir)))
		if (fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
		    is_file(&st) &&
		    snprintf(full, sizeof full, "%s%s%s", path, *path ? "/" : "", entry->d_name) <
			    (int)sizeof full &&
		    wrep_name_may_be_local(w, full))
			rc = each(arg, entry->d_name);
	return rc;
}

int wrep_locals_list(struct wrep *w, const char *path, int (*each)(void *arg, const char *name),
		     void *arg)
{
	struct wrep_locals *l = w->locals;
	int rc = 0;

	pthread_mutex_lock(&l->lock);
	for (struct wrep_local *one = LIST_FIRST(&l->held); one && !rc;
	     one = LIST_NEXT(one, link)) {
		const char *name = wrep_dir_name_in(one->path, path);

		rc = name ? each(arg, name) : 0;
	}
	pthread_mutex_unlock(&l->lock);
	return rc ? rc : list_ordinary(w, path, each, arg);
}

static int found(void *arg, const char *name)
{
	(void)arg;
	(void)name;
	return 1;
}

/* Played files and super-journals do not count: the daemon removes those by itself. */
static bool has_orphan_in(struct wrep_locals *l, const char *path)
{
	const struct wrep_local *one;
	LOCK_SCOPE(l->lock);

	LIST_FOREACH(one, &l->held, link)
		if (one->tag == WREP_LOCAL_ORPHAN && one->orphan.state != WREP_ORPHAN_PLAYED &&
		    wrep_path_is_below(one->path, path))
			return true;
	return false;
}

bool wrep_locals_are_in(struct wrep *w, const char *path)
{
	return has_orphan_in(w->locals, path) || list_ordinary(w, path, found, NULL);
}

void wrep_locals_end_in(struct wrep *w, const char *path)
{
	struct wrep_locals *l = w->locals;
	struct wrep_local *next;
	LOCK_SCOPE(l->lock);

	/* A power cut must not bring files back when no entry removes them again. */
	if (unlinkat(l->fd, path, AT_REMOVEDIR) < 0 && errno != ENOENT) {
		wrep_remove_tree(l->fd, path);
		(void)rlog_sync_parent(l->fd, path);
	}
	for (struct wrep_local *one = l->by_path; one; one = next) {
		next = one->hh.next;
		if (wrep_path_is_below(one->path, path))
			wrep_local_take_out(l, one);
	}
	wrep_lock_files_gone_below(w, path);
}

/* Gives the files of a list their new paths. */
static void move_entries(struct wrep_locals *l, struct wrep_local_list *list,
			 const struct wrep_move *m) REQUIRES(l->lock)
{
	struct wrep_local *one;

	LIST_FOREACH(one, list, link) {
		char *path;
		int rc;

		if (one->is_gone || !wrep_path_is_below(one->path, m->from))
			continue;
		path = malloc(wrep_path_moved_size(one->path, m));
		if (!path)
			abort(); /* as wrep_work_make() */
		wrep_path_moved(path, one->path, m);
		set_path(l, one, path);
		rc = one->tag == WREP_LOCAL_ORPHAN ? wrep_local_save_note(l, one) : 0;
		if (rc)
			wrep_logf(l->w, 'W',
				  "a copied side file will be missing when the node is started "
				  "again name=%s error=\"%s\"",
				  path, strerror(-rc));
	}
}

static bool has_tree(struct wrep_locals *l, const char *path) REQUIRES(l->lock)
{
	struct stat st;

	return fstatat(l->fd, path, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode);
}

bool wrep_locals_may_be_below(struct wrep *w, const char *path)
{
	struct wrep_locals *l = w->locals;
	const bool has_orphan = has_orphan_in(l, path);
	LOCK_SCOPE(l->lock);

	return has_orphan || has_tree(l, path);
}

int wrep_locals_prepare_move(struct wrep *w, const struct wrep_move *m)
{
	struct wrep_locals *l = w->locals;
	LOCK_SCOPE(l->lock);

	return has_tree(l, m->from) ? make_dirs(l, m->to) : 0;
}

/* The ordinary files move by one rename(2) of their directory. 0 or -errno. */
static int move_tree(struct wrep_locals *l, const struct wrep_move *m) REQUIRES(l->lock)
{
	if (has_tree(l, m->from)) {
		int rc = make_dirs(l, m->to);

		if (!rc)
			rc = give_way(l, m->to);
		if (rc)
			return rc;
		wrep_remove_tree(l->fd, m->to);
		if (renameat(l->fd, m->from, l->fd, m->to) < 0)
			return -errno;
		wrep_lock_files_gone_below(l->w, m->from);
		wrep_lock_files_gone_below(l->w, m->to);
	}
	move_entries(l, &l->others, m);
	return 0;
}

int wrep_locals_move(struct wrep *w, const struct wrep_move *m)
{
	struct wrep_locals *l = w->locals;
	LOCK_SCOPE(l->lock);
	const int rc = move_tree(l, m);

	if (!rc)
		move_entries(l, &l->held, m);
	return rc;
}

int wrep_locals_keep(struct wrep *w, uint64_t id, const char *path)
{
	struct wrep_locals *l = w->locals;
	char kept[KEPT_SIZE];
	int rc;

	(void)snprintf(kept, sizeof kept, KEPT_PREFIX "%" PRIu64, id);
	pthread_mutex_lock(&l->lock);
	rc = has_tree(l, kept) ? 0 : move_tree(l, &(struct wrep_move){path, kept});
	pthread_mutex_unlock(&l->lock);
	/* A start after the transfer takes every tree for that of the directory at its path. */
	if (!rc && fsync(l->fd) < 0)
		rc = -errno;
	return rc ? rc : rlog_sync_parent(l->fd, path);
}

int wrep_locals_return(struct wrep *w, uint64_t id, const char *path)
{
	struct wrep_locals *l = w->locals;
	char kept[KEPT_SIZE];
	LOCK_SCOPE(l->lock);

	(void)snprintf(kept, sizeof kept, KEPT_PREFIX "%" PRIu64, id);
	return move_tree(l, &(struct wrep_move){kept, path});
}

void wrep_locals_drop_kept(struct wrep *w, uint64_t names_index)
{
	struct wrep_locals *l = w->locals;
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(l->fd, ".");
	const struct dirent *entry;

	while (dir && (entry = readdir(dir))) {
		uint64_t id;
		const char *rest = parse_number(entry->d_name, KEPT_PREFIX, &id);

		if (rest && !*rest && id <= names_index) {
			LOCK_SCOPE(l->lock);

			wrep_remove_tree(l->fd, entry->d_name);
		}
	}
}

/* `*id` gets the directory of the tree of local files at `path`. If that is in doubt, it gets 0, and the files are saved. */
static int find_owner(struct wrep *w, const char *path, const struct wrep_dirs_lag *lag,
		      uint64_t *id)
{
	const uint64_t known = wrep_dir_id_at(w, path);
	const int rc = wrep_label_read(w, path, id);

	/* With an older label, an earlier release has given the tree to another directory. */
	if (rc || (*id && *id >= known))
		return rc;
	*id = !*id && known && !lag->may_have_remade(w, path, lag->index) ? known : 0;
	return *id ? 0 : wrep_label_save_files(w, path);
}

static int keep_trees_in(struct wrep *w, const struct wrep_manifest *m, char *path,
			 const struct wrep_dirs_lag *lag);

/* `m` NULL: a tree above it goes, so it cannot stay. `path` has room for WREP_PATH_MAX bytes and a NUL. */
static int keep_tree(struct wrep *w, const struct wrep_manifest *m, char *path,
		     const struct wrep_dirs_lag *lag)
{
	const struct wrep_manifest_dir *md = m ? wrep_manifest_find_dir(m, path) : NULL;
	uint64_t id;
	bool goes;
	int rc = find_owner(w, path, lag, &id);

	if (rc)
		return rc;
	goes = id && (!md || md->id != id);
	/* Another tree may return to the place of one whose directory is unknown. */
	rc = keep_trees_in(w, goes || !id ? NULL : m, path, lag);
	return rc || !goes ? rc : wrep_locals_keep(w, id, path);
}

static int keep_trees_in(struct wrep *w, const struct wrep_manifest *m, char *path,
			 const struct wrep_dirs_lag *lag)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(wrep_locals_fd(w), *path ? path : ".");
	const size_t len = strlen(path);
	const struct dirent *entry;
	int rc = 0;

	if (!dir)
		return errno == ENOENT || errno == ENOTDIR || errno == ELOOP ? 0 : -errno;
	while (!rc && (entry = readdir(dir))) {
		const int added = snprintf(path + len, WREP_PATH_MAX + 1 - len, "%s%s",
					   len ? "/" : "", entry->d_name);

		if ((entry->d_type == DT_DIR || entry->d_type == DT_UNKNOWN) &&
		    wrep_names_path_valid(path, len + (size_t)added))
			rc = keep_tree(w, m, path, lag);
		path[len] = '\0';
	}
	return rc;
}

int wrep_dirs_keep_locals(struct wrep *w, const struct wrep_manifest *m,
			  const struct wrep_dirs_lag *lag)
{
	char path[WREP_PATH_MAX + 1] = "";

	return keep_trees_in(w, m, path, lag);
}
