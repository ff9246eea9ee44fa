/* The table of local files: which name leads to which file, and where its backing file is.
 *
 * A name leads to one wrep_file as long as somebody refers to that, so that the kernel has one inode and one cache for it.
 * The directory .dqlitefs/local says which ordinary files exist, so the table holds no reference to those: a lookup that finds
 * one just being freed makes another. For the other tags the table says what exists.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/attr.h"
#include "db/naming.h"
#include "db/table.h"
#include "local/inside.h"
#include "reads.h"
#include "scope.h"
#include "sqlite/names.h"

bool wrep_local_is(const struct wrep_file *f, enum wrep_local_tag tag)
{
	return f->kind == WREP_LOCAL && f->local->tag == tag;
}

/* ---- backing files -------------------------------------------------------------------------------- */

struct wrep_local_place wrep_local_place(const struct wrep_locals *l, const struct wrep_local *one)
{
	assert(!one->is_gone && one->tag != WREP_LOCAL_PLACEHOLDER);
	if (one->tag == WREP_LOCAL_ORPHAN)
		return (struct wrep_local_place){l->w->config.state_fd, one->orphan.backing};
	if (one->tag == WREP_LOCAL_SUPER_JOURNAL)
		return (struct wrep_local_place){l->w->config.data_fd, one->path};
	return (struct wrep_local_place){l->fd, one->path};
}

int wrep_local_make_at(struct wrep_local_place at, int flags, const struct wrep_new_file *as)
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
		return wrep_local_make_at(wrep_local_place(l, one), O_TRUNC, as);
	f->fd = openat(l->fd, ".", O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);
	if (f->fd < 0)
		return -errno;
	if (wrep_descriptor_is_spare(l->w, f->fd))
		return -EMFILE;
	return wrep_attr_own(f->fd, as->mode & 07777, as->uid, as->gid);
}

/* ---- the table ------------------------------------------------------------------------------------ */

bool wrep_local_is_held(enum wrep_local_tag tag)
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

void wrep_local_unlist(struct wrep_locals *l, struct wrep_local *one)
{
	assert(wrep_local_entry(l, one->path) == one);
	HASH_DELETE(hh, l->by_path, one); // NOLINT(clang-analyzer-*): the table has it
	one->is_gone = true;
	one->is_revoked = one->tag == WREP_LOCAL_PLACEHOLDER; /* nothing may ever get into it */
	if (!wrep_local_is_held(one->tag))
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
		wrep_local_note_name(one, "", note);
		unlinkat(l->w->config.state_fd, note, 0);
	}
	if (wrep_local_is_held(one->tag)) { /* should it stay, the next start removes it */
		const struct wrep_local_place at = wrep_local_place(l, one);

		unlinkat(at.dir_fd, at.name, 0);
	}
	wrep_local_unlist(l, one);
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

/* Frees the entry after its last reference. A held file is out of the table by then, so that reference may go under the lock. */
static void forget(struct wrep_file *f)
{
	struct wrep_local *one = f->local;
	struct wrep_locals *l = wrep_local_is_held(one->tag) ? NULL : f->w->locals;

	assert(one->is_gone || !wrep_local_is_held(one->tag));
	if (l) { /* else the replica may be closed */
		LOCK_SCOPE(l->lock);

		wrep_local_take_out(l, one);
		wrep_local_forget_links(l, one);
		LIST_REMOVE(one, link);
	}
	wrep_file_unref(atomic_load(&f->became));
	free(one->path);
	pthread_mutex_destroy(&one->size_lock);
	free(one);
}

/* Adds the entry to the table under its path, which any other file loses. */
static void enter(struct wrep_locals *l, struct wrep_local *one) REQUIRES(l->lock)
{
	struct wrep_local *replaced = wrep_local_entry(l, one->path);

	assert(!one->is_gone && replaced != one);
	if (replaced)
		wrep_local_take_out(l, replaced);
	HASH_ADD_KEYPTR(hh, l->by_path, one->path, strlen(one->path), one);
}

void wrep_local_set_path(struct wrep_locals *l, struct wrep_local *one, char *path)
{
	assert(wrep_local_entry(l, one->path) == one);
	HASH_DELETE(hh, l->by_path, one); // NOLINT(clang-analyzer-*): the table has it
	free(one->path);
	one->path = path;
	enter(l, one);
}

int wrep_local_switch_name(struct wrep_locals *l, struct wrep_local *one, const char *name)
{
	char *path = strdup(name);

	if (!path)
		return -ENOMEM;
	if (one->anchor_fd >= 0)
		close(TAKE_FD(one->anchor_fd));
	if (!one->is_gone) {
		wrep_local_set_path(l, one, path);
		return 0;
	}
	if (one->pins && !--one->pins && !one->opens) /* the pin of wrep_local_linger() */
		close(TAKE_FD(one->file->fd));
	free(one->path);
	one->path = path;
	one->is_gone = false;
	enter(l, one);
	return 0;
}

void wrep_local_swap_paths(struct wrep_locals *l, struct wrep_local *a, struct wrep_local *b)
{
	char *path = a->path;

	HASH_DELETE(hh, l->by_path, a); // NOLINT(clang-analyzer-*): the table has it
	HASH_DELETE(hh, l->by_path, b); // NOLINT(clang-analyzer-*): the table has it
	a->path = b->path;
	b->path = path;
	enter(l, a);
	enter(l, b);
}

struct wrep_local *wrep_local_add(struct wrep_locals *l, const char *path, enum wrep_local_tag tag)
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
	pthread_mutex_init(&one->size_lock, NULL);
	one->path = TAKE_POINTER(copy);
	one->reserved_fd = -1;
	enter(l, one);
	LIST_INSERT_HEAD(wrep_local_is_held(tag) ? &l->held : &l->others, one, link);
	l->held_count += wrep_local_is_held(tag);
	return one;
}

struct wrep_local *wrep_local_add_numbered(struct wrep_locals *l, const char *path, uint64_t number)
{
	struct wrep_local *one = wrep_local_add(l, path, WREP_LOCAL_ORPHAN);

	if (!one)
		return NULL;
	one->orphan.index = atomic_load(&l->w->delivery.last);
	(void)snprintf(one->orphan.backing, sizeof one->orphan.backing, ORPHAN_PREFIX "%" PRIu64,
		       number);
	if (number >= l->next_orphan)
		l->next_orphan = number + 1;
	return one;
}

struct wrep_local *wrep_local_add_orphan(struct wrep_locals *l, const char *path)
{
	return wrep_local_add_numbered(l, path, l->next_orphan);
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

/* ---- lookups -------------------------------------------------------------------------------------- */

bool wrep_local_has_file_type(const struct stat *st)
{
	return S_ISREG(st->st_mode) || S_ISSOCK(st->st_mode) || S_ISFIFO(st->st_mode) ||
	       S_ISLNK(st->st_mode);
}

static bool is_special(const struct stat *st)
{
	return S_ISSOCK(st->st_mode) || S_ISFIFO(st->st_mode);
}

bool wrep_local_is_visible(struct wrep *w, const char *path, const struct stat *st)
{
	struct wrep_db *db;
	enum wrep_kind kind;

	if (!is_special(st))
		return wrep_name_may_be_local(w, path);
	kind = wrep_name_resolve(w, path, &db);
	wrep_db_unref(db);
	return kind == WREP_LOCAL || (kind == WREP_DB && !db);
}

struct wrep_file *wrep_local_find_tagged(struct wrep_locals *l, const char *path)
{
	struct wrep_local *one = wrep_local_entry(l, path);

	return one && one->tag != WREP_LOCAL_ORDINARY ? wrep_local_ref(one) : NULL;
}

struct wrep_file *wrep_local_ordinary(struct wrep_locals *l, const char *path)
{
	struct wrep_local *one = wrep_local_entry(l, path);

	assert(!one || !wrep_local_is_held(one->tag));
	if (!one || !wrep_local_ref(one))
		one = wrep_local_add(l, path, WREP_LOCAL_ORDINARY);
	return one ? one->file : NULL;
}

/* As wrep_local_ordinary(), for a file that may have other names. */
static struct wrep_file *find_inode(struct wrep_locals *l, const char *path, const struct stat *st)
	REQUIRES(l->lock)
{
	struct wrep_local *one = wrep_local_linked(l, st->st_ino);
	struct wrep_file *f;

	if (one && one->is_gone && wrep_local_switch_name(l, one, path))
		return NULL;
	if (one && wrep_local_ref(one))
		return one->file;
	f = wrep_local_ordinary(l, path);
	if (f && st->st_nlink > 1)
		wrep_local_note_links(l, f->local, st->st_ino);
	return f;
}

static int find(struct wrep_locals *l, const char *name, bool (*shows)(const struct stat *st),
		struct wrep_file **out)
{
	struct stat st;
	LOCK_SCOPE(l->lock);

	*out = wrep_local_find_tagged(l, name);
	if (*out || !shows)
		return *out ? 0 : -ENOENT;
	if (fstatat(l->fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOTDIR ? -ENOENT : -errno;
	if (!shows(&st))
		return -ENOENT;
	*out = find_inode(l, name, &st);
	return *out ? 0 : -ENOMEM;
}

int wrep_local_find(struct wrep *w, const char *name, struct wrep_file **out)
{
	return find(w->locals, name, wrep_local_has_file_type, out);
}

int wrep_local_lookup(struct wrep *w, const char *name, enum wrep_kind kind, struct wrep_file **out)
{
	if (kind == WREP_LOCAL && wrep_names_path_valid(name, strlen(name)))
		return wrep_local_find(w, name, out);
	return find(w->locals, name, kind == WREP_DB ? is_special : NULL, out);
}

bool wrep_local_name(struct wrep_file *f, char name[WREP_PATH_MAX + 1])
{
	const struct wrep_local *one = f->local;
	LOCK_SCOPE(f->w->locals->lock);

	return !one->is_gone && snprintf(name, WREP_PATH_MAX + 1, "%s", one->path) <= WREP_PATH_MAX;
}

/* Does a local file, by its name, exist at `path`? While none does, a replicated directory may have the name. */
static bool is_local_file(struct wrep *w, const char *path)
{
	struct wrep_file *f;

	if (!wrep_name_is_for_local(w, path) || wrep_local_find(w, path, &f))
		return false;
	wrep_file_unref(f);
	return true;
}

bool wrep_name_is_shared(struct wrep *w, const char *path)
{
	const enum wrep_kind kind = wrep_name_resolve(w, path, NULL);

	return kind == WREP_DB || (kind == WREP_LOCAL && !is_local_file(w, path));
}
