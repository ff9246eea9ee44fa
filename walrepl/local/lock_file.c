/* See lock_file.h.
 *
 * A lock file knows its own NAME exactly. Any other target is looked up in a ring of the latest changes by other nodes.
 *
 * The records are in memory. The backing file of a lock file has a copy in an extended attribute, which outlives the
 * daemon and moves with its directory. The copy cannot tell which node made a change, so with it every change counts.
 */
#include "local/lock_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>
#include "base/path.h"
#include "base/report.h"
#include "db/links.h"
#include "db/table.h"
#include "local/inside.h"
#include "state/state.h"

#define RECENT_CHANGES 4096u
#define ATTRIBUTE "user.dqlitefs.seen"

static const char *const suffixes[] = {".lock", ".lck"};
#define SUFFIXES (sizeof suffixes / sizeof suffixes[0])

/* What a lock file has seen. It is the value of ATTRIBUTE, too. */
struct seen {
	uint64_t id, version; /* of NAME; `id` 0: there was no such file */
	uint64_t index;	      /* the last entry that was delivered */
};

struct record {
	struct seen seen;
	bool is_outdated;  /* another node has changed which file has NAME */
	bool is_exclusive; /* `process` made it with O_EXCL */
	bool is_tracked;   /* this process has seen every entry since */
	unsigned fetches;  /* w->transfer.fetches when it was made */
	pid_t process;
};

struct lock_file {
	struct record record;
	UT_hash_handle hh;
	char path[];
};

struct change {
	uint64_t path_hash, index;
	uint64_t written_id; /* a write changes the file under all its names; 0: it is no write */
};

struct wrep_lock_files {
	pthread_mutex_t lock; /* a leaf */
	struct lock_file *by_path GUARDED_BY(lock);
	struct change recent[RECENT_CHANGES] GUARDED_BY(lock);
	uint64_t change_count GUARDED_BY(lock);
	_Atomic unsigned count;
};

struct wrep_lock_files *wrep_lock_files_new(void)
{
	struct wrep_lock_files *all = calloc(1, sizeof *all);

	if (all)
		pthread_mutex_init(&all->lock, NULL);
	return all;
}

/* ---- records ------------------------------------------------------------------------------------- */

/* The length of NAME; 0: `path` is not a lock file's. */
static size_t stem_length(const char *path)
{
	const char *dot = strrchr(path, '.');

	for (size_t i = 0; dot && i < SUFFIXES; i++)
		if (strcmp(dot, suffixes[i]) == 0)
			return (size_t)(dot - path);
	return 0;
}

bool wrep_is_lock_file(const char *path)
{
	return stem_length(path) > 0;
}

static struct lock_file *find(struct wrep_lock_files *all, const char *stem, const char *suffix)
	REQUIRES(all->lock)
{
	char path[WREP_PATH_MAX + 8];
	struct lock_file *found;

	(void)snprintf(path, sizeof path, "%s%s", stem, suffix);
	HASH_FIND_STR(all->by_path, path, found);
	return found;
}

static void drop(struct wrep_lock_files *all, struct lock_file *f) REQUIRES(all->lock)
{
	if (!f)
		return;
	HASH_DELETE(hh, all->by_path, f); // NOLINT(clang-analyzer-*): the table has it
	all->count--;
	free(f);
}

/* Drops the records of the lock files below `dir`, or all of them for NULL. */
static void drop_below(struct wrep_lock_files *all, const char *dir)
{
	struct lock_file *next;

	pthread_mutex_lock(&all->lock);
	for (struct lock_file *f = all->by_path; f; f = next) {
		next = f->hh.next;
		if (!dir || wrep_path_is_below(f->path, dir))
			drop(all, f);
	}
	pthread_mutex_unlock(&all->lock);
}

void wrep_lock_files_free(struct wrep_lock_files *all)
{
	if (!all)
		return;
	drop_below(all, NULL);
	pthread_mutex_destroy(&all->lock);
	free(all);
}

void wrep_lock_files_gone_below(struct wrep *w, const char *dir)
{
	drop_below(w->locals->lock_files, dir);
}

void wrep_lock_file_gone(struct wrep *w, const char *path)
{
	struct wrep_lock_files *all = w->locals->lock_files;

	pthread_mutex_lock(&all->lock);
	drop(all, find(all, path, ""));
	pthread_mutex_unlock(&all->lock);
}

/* The file that applications find under a name; all zero if there is none. */
struct shown {
	uint64_t id, name_id;	  /* they differ for a hard link */
	uint64_t local_version;	  /* what they read */
	uint64_t version, index;  /* what the log says */
	uint64_t foreign_version; /* the last that another node has committed */
};

static struct shown look(struct wrep *w, const char *name)
{
	struct wrep_db *record = wrep_db_record(w, name), *db = wrep_links_follow(record);
	struct shown shown = {0};

	if (!db)
		return shown;
	pthread_mutex_lock(&db->lock);
	shown = (struct shown){db->id,
			       record->id,
			       db->local.version,
			       db->state.version,
			       db->state.index,
			       db->local.foreign_version};
	pthread_mutex_unlock(&db->lock);
	wrep_db_unref(record);
	return shown;
}

/* Writes or reads `seen` in the lock file's attribute. False: a symbolic link, no extended attributes, or no such one. */
static bool exchange_copy(struct wrep *w, const char *path, struct seen *seen, bool writes)
{
	const int fd = openat(w->locals->fd, path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	bool done;

	if (fd < 0)
		return false;
	done = writes ? fsetxattr(fd, ATTRIBUTE, seen, sizeof *seen, 0) == 0
		      : fgetxattr(fd, ATTRIBUTE, seen, sizeof *seen) == (ssize_t)sizeof *seen;
	close(fd);
	return done;
}

static pid_t process_of(struct wrep *w, pid_t tid)
{
	return tid ? w->config.host.process_of(w->config.host_ctx, tid) : 0;
}

void wrep_lock_file_made(struct wrep *w, const char *path, const struct wrep_op *creator)
{
	struct wrep_lock_files *all = w->locals->lock_files;
	const size_t size = strlen(path) + 1;
	char stem[WREP_PATH_MAX + 1];
	struct lock_file *f;
	struct shown shown;
	struct seen seen;

	if (!wrep_is_lock_file(path) || !w->config.replicates_files)
		return;
	f = calloc(1, sizeof *f + size);
	if (!f)
		abort(); /* as wrep_work_make() */
	memcpy(f->path, path, size);
	(void)snprintf(stem, sizeof stem, "%.*s", (int)stem_length(path), path);
	f->record = (struct record){.is_exclusive = creator != NULL,
				    .is_tracked = true,
				    .fetches = w->transfer.fetches,
				    .process = creator ? process_of(w, creator->tid) : 0};
	shown = look(w, stem);
	seen = f->record.seen = (struct seen){shown.id, shown.local_version, w->delivery.last};
	exchange_copy(w, path, &seen, true);
	pthread_mutex_lock(&all->lock);
	drop(all, find(all, path, ""));
	HASH_ADD_STR(all->by_path, path,
		     f); // NOLINT(clang-analyzer-*): drop() took the old one out
	if (!f->hh.tbl)
		abort();
	all->count++;
	pthread_mutex_unlock(&all->lock);
}

static bool get_record(struct wrep *w, const char *path, struct record *out)
{
	struct wrep_lock_files *all = w->locals->lock_files;
	const struct lock_file *f;

	pthread_mutex_lock(&all->lock);
	f = find(all, path, "");
	*out = f ? f->record : (struct record){0};
	pthread_mutex_unlock(&all->lock);
	out->is_tracked = out->is_tracked && out->fetches == w->transfer.fetches;
	return f != NULL;
}

bool wrep_lock_file_is_held(struct wrep *w, const char *target, pid_t tid,
			    char path[WREP_PATH_MAX + 1])
{
	struct record r;
	struct stat st;

	for (size_t i = 0; i < SUFFIXES && w->locals->lock_files->count; i++)
		if (snprintf(path, WREP_PATH_MAX + 1, "%s%s", target, suffixes[i]) <=
			    WREP_PATH_MAX &&
		    get_record(w, path, &r) && r.is_exclusive && r.process == process_of(w, tid) &&
		    fstatat(w->locals->fd, path, &st, AT_SYMLINK_NOFOLLOW) == 0)
			return true;
	return false;
}

/* ---- has the target changed? ---------------------------------------------------------------------- */

static uint64_t hash_of(const char *path)
{
	return XXH3_64bits(path, strlen(path));
}

static bool stem_has_changed(const struct record *r, const struct shown *now)
{
	return r->is_outdated || now->id != r->seen.id ||
	       (r->is_tracked ? now->foreign_version : now->version) > r->seen.version;
}

static bool other_has_changed(struct wrep_lock_files *all, const struct record *r,
			      const char *target, const struct shown *now)
{
	const uint64_t hash = hash_of(target);
	bool has_changed = false, is_complete;

	pthread_mutex_lock(&all->lock);
	is_complete = all->recent[all->change_count % RECENT_CHANGES].index <= r->seen.index;
	for (const struct change *c = all->recent; c < all->recent + RECENT_CHANGES; c++)
		has_changed |= (c->path_hash == hash || (now->id && c->written_id == now->id)) &&
			       c->index > r->seen.index;
	pthread_mutex_unlock(&all->lock);
	return has_changed || (!(is_complete && r->is_tracked) && now->index > r->seen.index);
}

int wrep_lock_file_admit(struct wrep *w, const char *path, const char *target,
			 struct wrep_rename_condition *out)
{
	const size_t stem_len = stem_length(path);
	const bool is_stem = strlen(target) == stem_len && strncmp(path, target, stem_len) == 0;
	const struct shown now = look(w, target); /* first: the record is at least as new */
	struct record r;

	*out = (struct wrep_rename_condition){0};
	if (!stem_len || (!get_record(w, path, &r) && !exchange_copy(w, path, &r.seen, false)))
		return 0;
	if (is_stem ? stem_has_changed(&r, &now)
		    : other_has_changed(w->locals->lock_files, &r, target, &now)) {
		wrep_logf(
			w, 'I',
			"refused to replace or remove a file that has changed since its lock file "
			"was made; remove the lock file and begin again name=%s lock=%s",
			target, path);
		return -ESTALE;
	}
	*out = (struct wrep_rename_condition){true, now.name_id, now.version};
	return 0;
}

/* ---- entries ------------------------------------------------------------------------------------- */

#define ANY_CHANGE UINT64_MAX /* as the `id` of a watched name: the file is written */

static uint64_t id_of(const struct wrep *w, const char *path)
{
	const struct wrep_tree_node *n = wrep_tree_find_path(w->state->names, path);

	return n && !n->is_dir ? wrep_tree_follow(w->state->names, n)->id : 0;
}

static void watch_name(struct wrep_lock_watch *watch, const char *path, uint64_t id)
{
	watch->names[watch->count].id = id;
	memcpy(watch->names[watch->count++].path, path, strlen(path) + 1);
}

void wrep_lock_files_before(struct wrep *w, const struct wrep_entry *e,
			    struct wrep_lock_watch *watch)
{
	const bool writes = e->type == WREP_ENTRY_COMMIT && e->plain;
	const struct wrep_tree_node *n;

	watch->count = 0;
	if (!w->locals->lock_files->count)
		return;
	if (e->type == WREP_ENTRY_CREATE || e->type == WREP_ENTRY_RENAME)
		watch_name(watch, e->name, id_of(w, e->name));
	if (!writes && e->type != WREP_ENTRY_UNLINK && e->type != WREP_ENTRY_RENAME)
		return;
	n = wrep_tree_find(w->state->names, e->db_id);
	if (n && !n->is_dir)
		watch_name(watch, n->path, writes ? ANY_CHANGE : id_of(w, n->path));
	else if (n && e->exchanges)
		watch_name(watch, n->path, 0);
}

/* Updates a lock file whose NAME has changed from the file `was` to `now`. Another node's change outdates it. */
static void follow(struct lock_file *f, uint64_t was, const struct seen *now, bool is_own)
{
	/* The applier can be ahead of this call, so a new lock file may have seen this node's change already. */
	if (!f || was == ANY_CHANGE || (is_own && f->record.seen.id == now->id))
		return;
	if (!is_own || f->record.seen.id != was) {
		f->record.is_outdated = true;
		return;
	}
	f->record.seen.id = now->id;
	f->record.seen.version = now->version;
}

void wrep_lock_files_after(struct wrep *w, const struct wrep_lock_watch *watch, uint64_t index,
			   bool is_own)
{
	struct wrep_lock_files *all = w->locals->lock_files;

	for (unsigned i = 0; i < watch->count; i++) {
		const char *path = watch->names[i].path;
		const uint64_t was = watch->names[i].id, id = id_of(w, path);
		/* Only this thread changes a version. */
		const struct seen now = {id, id ? wrep_state_version(w->state, id)->version : 0,
					 index};

		if (id == was)
			continue;
		pthread_mutex_lock(&all->lock);
		if (!is_own)
			all->recent[all->change_count++ % RECENT_CHANGES] =
				(struct change){hash_of(path), index, was == ANY_CHANGE ? id : 0};
		for (size_t s = 0; s < SUFFIXES; s++)
			follow(find(all, path, suffixes[s]), was, &now, is_own);
		pthread_mutex_unlock(&all->lock);
	}
}
