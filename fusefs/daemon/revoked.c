/* A task looks once a second, in four steps:
 *
 *   1. It lists the revoked files that applications have open, and the dead handles of other files: those that have lost
 *      their lock for good, or whose writes fail for good. Each counts from its second look on, so an application
 *      that reopens by itself is never named.
 *   2. It searches /proc for the holders of those files and of previous mounts. The process that opened a file says little,
 *      because descriptors are inherited and mappings outlive them. While nothing changes, it visits only the known holders.
 *   3. It publishes the result.
 *   4. With --revoked=terminate, it visits each holder again, and signals it if it still holds a file. The signal is
 *      SIGKILL, unless --revoked-grace asks for SIGTERM first. Service managers take an end by SIGTERM, or an exit with 0
 *      from its handler, for a wanted stop, so a policy such as Restart=on-failure would leave the program down.
 *
 * A holder *uses* a revoked file if a call on that file has failed lately. Calls on a previous mount never reach this daemon,
 * so every open file there counts as used. A directory of a previous mount is only named: its holder may be an idle shell.
 * So is a removed database until a call on it fails, because a leftover connection to it does no harm. A replaced one
 * is in use where it is open for writing, because SQLite refuses those writes without a call. A backup tool may read it to the end.
 * A dead handle is always in use, because a program relies on a lock without any call.
 *
 * Step 2 can block (base/open_files.h), so nothing waits for the task, not even the end of the daemon. Step 1 therefore
 * reaches walrepl through admission, as a request does.
 */
#include "daemon/revoked.h"

#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include "array.h"
#include "base/log.h"
#include "base/open_files.h"
#include "base/stop.h"
#include "base/task.h"
#include "base/text.h"
#include "base/values.h"
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "daemon/daemon.h"
#include "daemon/notice.h"
#include "locks.h"
#include "mount/dead_handles.h"
#include "mount/former.h"
#include "mount/numbers.h"
#include "mount/place.h"
#include "scope.h"

#define LOOK_MS 1000
#define CPU_SHARE 20		/* looks take at most one part in so many of a CPU */
#define SEARCH_ALL_MS 30000	/* finds the children that known holders have forked */
#define IN_USE_MS 60000		/* after a failed call */
#define TERMINATE_AFTER_MS 3000 /* `dqlitefs run` restarts its command before that */
#define NAMED_MAX 16

/* In ascending order of weight. */
enum holds {
	HOLDS_NOTHING,
	HOLDS_REMOVED,
	HOLDS_PREVIOUS_DIRECTORY,
	HOLDS_REVOKED,
	HOLDS_PREVIOUS_FILE,
};

struct file {
	uint64_t inode; /* first: the key */
	uint64_t used_until_ms;
	enum wrep_validity validity;
	bool counts; /* the previous look saw it too, so its holders are named */
	bool is_used, has_holder, has_writer;
};

struct handle {
	uint64_t number; /* first: the key */
	struct fsd_open_handle open;
	pid_t user;
	unsigned opens; /* of a dead one: those of its file in its access mode, so far */
	bool is_dead, has_holder;
	json_t *description; /* of a dead one that counts; else NULL */
};

struct handles {
	struct handle *all; /* by number */
	size_t count, room;
};

struct holder {
	pid_t pid;
	uint64_t started_ticks;
	char name[FSD_PROCESS_NAME_SIZE];
	enum holds holds;
	bool is_using, is_new;
	int signal;	 /* the last one that it got; 0: none */
	uint64_t due_ms; /* of the next one */
};

struct holders {
	struct holder *all;
	size_t count, room;
	size_t unnamed_files; /* revoked and open, but in none of them */
};

struct fsd_revoked {
	/* Constant once the task runs. */
	struct fsd *fs;
	struct fsd_former *former;
	struct fsd_mounted mounted;
	pid_t self; /* as /proc numbers it */
	bool terminates;
	uint64_t grace_ms;

	/* The task's own. */
	struct fsd_task task;
	struct file *files; /* by inode */
	size_t file_count;
	struct handles dead;
	struct holders holders;
	bool reads_mappings, was_held;
	uint64_t search_all_ms, terminations;

	_Atomic bool in_use;
	pthread_mutex_t lock; /* a leaf */
	json_t *status GUARDED_BY(lock), *listed GUARDED_BY(lock);
};

struct fsd_revoked *fsd_revoked_new(struct fsd *fs)
{
	AUTO_FREE struct fsd_revoked *r = calloc(1, sizeof(*r));

	if (!r)
		return NULL;
	r->fs = fs;
	r->former = fsd_former_new();
	pthread_mutex_init(&r->lock, NULL);
	return r->former ? TAKE_POINTER(r) : NULL;
}

/* ---- 1. revoked files and dead handles ---------------------------------------------------------- */

static int by_key(const void *a, const void *b)
{
	const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

	return (x > y) - (x < y);
}

static struct file *find_file(const struct fsd_revoked *r, uint64_t inode)
{
	return r->files ? bsearch(&inode, r->files, r->file_count, sizeof(*r->files), by_key)
			: NULL;
}

static bool fails_everybody(const struct file *file)
{
	return file->validity == WREP_HANDLES_REVOKED || file->is_used;
}

static bool is_reported(const struct file *file)
{
	return file->counts && (fails_everybody(file) || file->validity == WREP_HANDLES_REPLACED);
}

static bool is_in_use(const struct file *file, bool is_writable)
{
	return file->is_used || (file->validity == WREP_HANDLES_REPLACED && is_writable);
}

struct caller {
	unsigned device;
	uint64_t inode;
	bool holds;
};

static void note_callers_file(const struct fsd_open_file *open_file, void *arg)
{
	struct caller *c = arg;

	c->holds |= open_file->device == c->device &&
		    (open_file->inode & ~FSD_LOST_ITS_NAME) == c->inode;
}

static int inspect_caller(const struct fsd_process *p, void *arg)
{
	return fsd_process_descriptors(p, note_callers_file, arg);
}

/* Does the call that has failed for process `failed_for` show that a holder uses the revoked file? A stat also fails for a
 * passer-by such as lsof, which counts only if no holder is visible. */
static bool is_use(const struct fsd_revoked *r, const struct file *file, pid_t failed_for)
{
	struct caller c = {.device = r->mounted.device, .inode = file->inode};

	if (failed_for == FSD_SOME_HOLDER || (file->counts && !file->has_holder))
		return true;
	fsd_process_visit(failed_for, inspect_caller, &c);
	return c.holds;
}

/* Are the handles of the inode `number` revoked? Then it fills `file` in, and continues what the last look has found. */
static bool examine(struct fsd_revoked *r, uint64_t number, struct file *file)
{
	const struct file *known = find_file(r, number);
	enum wrep_validity validity = WREP_HANDLES_VALID;
	struct fsd_inode *inode;
	pid_t failed_for = 0;

	if (!fsd_enter_as(r->fs, NULL, true))
		return false;
	inode = fsd_inode_find(r->fs, number);
	if (inode) {
		failed_for = atomic_exchange(&inode->failed_for, 0);
		validity = wrep_file_validity(inode->file);
		fsd_inode_unref(r->fs, inode);
	}
	fsd_leave(r->fs);
	if (validity == WREP_HANDLES_VALID)
		return false;
	*file = known ? *known : (struct file){.inode = number};
	if (failed_for && is_use(r, file, failed_for))
		file->used_until_ms = rlog_clock_ms() + IN_USE_MS;
	file->is_used = rlog_clock_ms() < file->used_until_ms;
	file->validity = validity;
	file->has_writer = false;
	if (known && !known->counts)
		r->search_all_ms = 0;
	file->counts = known;
	return true;
}

/* Lists the revoked files that are open. 0 or -ENOMEM. One that is seen for the second time makes a search of all processes
 * due. */
static int list_files(struct fsd_revoked *r, const struct handles *open)
{
	AUTO_FREE uint64_t *numbers = calloc(open->count + 1, sizeof(*numbers));
	AUTO_FREE struct file *files = NULL;
	size_t count = 0, room = 0;

	if (!numbers)
		return -ENOMEM;
	for (size_t i = 0; i < open->count; i++)
		numbers[i] = open->all[i].open.inode;
	qsort(numbers, open->count, sizeof(*numbers), by_key);
	for (size_t i = 0; i < open->count; i++) {
		struct file file;

		if ((i && numbers[i] == numbers[i - 1]) || !examine(r, numbers[i], &file))
			continue;
		if (rlog_array_reserve(&files, &room, count + 1, sizeof(*files)))
			return -ENOMEM;
		files[count++] = file;
	}
	free(r->files);
	r->files = TAKE_POINTER(files);
	r->file_count = count;
	return 0;
}

static struct handle *find_handle(const struct handles *handles, uint64_t number)
{
	return handles->all ? bsearch(&number, handles->all, handles->count, sizeof(*handles->all),
				      by_key)
			    : NULL;
}

/* Appends a copy of `handle`. 0 or -ENOMEM. */
static int add_handle(struct handles *handles, const struct handle *handle)
{
	if (rlog_array_reserve(&handles->all, &handles->room, handles->count + 1,
			       sizeof(*handles->all)))
		return -ENOMEM;
	handles->all[handles->count++] = *handle;
	return 0;
}

static void free_handles(struct handles *handles)
{
	for (size_t i = 0; i < handles->count; i++)
		json_decref(handles->all[i].description);
	free(handles->all);
}

static void note_dead_lock(void *arg, const struct wrep_handle *locked, pid_t process)
{
	const struct fsd_handle *handle =
		(const void *)((const char *)locked - offsetof(struct fsd_handle, wrep));
	struct handle *h = find_handle(arg, handle->number);

	if (h) {
		h->is_dead = true;
		h->user = process;
	}
}

static void count_opens(struct fsd *fs, struct handle *h)
{
	struct fsd_inode *inode = fsd_inode_find(fs, h->open.inode);

	if (!inode)
		return;
	h->opens = inode->opens[h->open.is_writable];
	fsd_inode_unref(fs, inode);
}

static void judge_handles(struct fsd_revoked *r, struct handles *open)
{
	for (size_t i = 0; i < open->count; i++) {
		struct handle *h = &open->all[i];
		struct file *file = find_file(r, h->open.inode);

		if (file)
			file->has_writer |= h->open.is_writable;
		h->is_dead = !file && h->open.stale_for;
		h->user = h->open.stale_for;
	}
	if (!fsd_enter_as(r->fs, NULL, true))
		return;
	wrep_flocks_each_dead(r->fs->wrep, note_dead_lock, open);
	for (size_t i = 0; i < open->count; i++)
		if (open->all[i].is_dead)
			count_opens(r->fs, &open->all[i]);
	fsd_leave(r->fs);
}

static json_t *describe(const struct fsd_revoked *r, const struct handle *h,
			const struct handles *open, uint64_t listed_ticks)
{
	struct fsd_dead_handle dead = {.file = {.device = r->mounted.device,
						.inode = h->open.inode,
						.is_writable = h->open.is_writable},
				       .user = h->user,
				       .alone_ticks = listed_ticks};

	for (const struct handle *other = open->all; other < open->all + open->count; other++)
		if (!other->is_dead && other->open.inode == h->open.inode &&
		    other->open.is_writable == h->open.is_writable)
			dead.alone_ticks = 0;
	return fsd_dead_handle_json(&dead);
}

/* Lists the handles that can never work again. 0 or -ENOMEM. One that is seen for the second time makes a search of all
 * processes due. */
static int list_dead_handles(struct fsd_revoked *r, struct handles *open, uint64_t listed_ticks)
{
	struct handles before = r->dead;
	int rv = 0;

	judge_handles(r, open);
	r->dead = (struct handles){0};
	for (size_t i = 0; !rv && i < open->count; i++)
		if (open->all[i].is_dead)
			rv = add_handle(&r->dead, &open->all[i]);
	for (size_t i = 0; i < r->dead.count; i++) {
		struct handle *h = &r->dead.all[i];
		const struct handle *known = find_handle(&before, h->number);

		if (!known || known->open.inode != h->open.inode)
			continue;
		h->description = describe(r, h, open, known->opens == h->opens ? listed_ticks : 0);
		if (!known->description)
			r->search_all_ms = 0;
	}
	free_handles(&before);
	return rv;
}

/* Updates the lists of revoked files and dead handles from all open handles. 0 or -ENOMEM. */
static int list_all(struct fsd_revoked *r)
{
	const uint64_t listed_ticks = fsd_ticks_now();
	struct handles open = {0};
	struct handle h = {0};
	int rv = 0;

	while (!rv && fsd_handles_next(r->fs, &h.number, &h.open))
		rv = add_handle(&open, &h);
	if (!rv)
		rv = list_files(r, &open);
	if (!rv)
		rv = list_dead_handles(r, &open, listed_ticks);
	free_handles(&open);
	return rv;
}

/* ---- 2. their holders --------------------------------------------------------------------------- */

struct search {
	struct fsd_revoked *r;
	const struct fsd_process *process; /* the one at hand */
	struct holder one;
	struct holders found;
};

static void note_file(const struct fsd_open_file *open_file, void *arg)
{
	struct search *s = arg;
	enum holds holds = HOLDS_NOTHING;

	if (open_file->device == s->r->mounted.device) {
		struct file *file = find_file(s->r, open_file->inode & ~FSD_LOST_ITS_NAME);

		if (!file || !file->counts)
			return;
		holds = fails_everybody(file) || (is_reported(file) && open_file->is_writable)
				? HOLDS_REVOKED
				: HOLDS_REMOVED;
		file->has_holder = true;
		s->one.is_using |= is_in_use(file, open_file->is_writable);
	} else if (fsd_former_has(s->r->former, open_file)) {
		holds = open_file->is_directory ? HOLDS_PREVIOUS_DIRECTORY : HOLDS_PREVIOUS_FILE;
		s->one.is_using |= !open_file->is_directory;
	}
	if (holds > s->one.holds)
		s->one.holds = holds;
}

static void note_descriptor(const struct fsd_open_file *open_file, void *arg)
{
	struct search *s = arg;

	note_file(open_file, s);
	for (size_t i = 0; i < s->r->dead.count; i++) {
		struct handle *h = &s->r->dead.all[i];

		if (!h->description || !fsd_dead_handle_is(h->description, s->process, open_file))
			continue;
		h->has_holder = s->one.is_using = true;
		if (s->one.holds < HOLDS_REVOKED)
			s->one.holds = HOLDS_REVOKED;
	}
}

/* Notes in `s->one` which revoked files or previous mounts the process holds. Skips the daemon and its guard. 0 or -errno. */
static int inspect(const struct fsd_process *p, struct search *s)
{
	int rv;

	s->one = (struct holder){.pid = p->pid, .started_ticks = p->started_ticks};
	memcpy(s->one.name, p->name, sizeof(p->name));
	if (p->pid == s->r->self || p->parent == s->r->self)
		return 0;
	s->process = p;
	rv = fsd_process_descriptors(p, note_descriptor, s);
	return rv || !s->r->reads_mappings ? rv : fsd_process_mappings(p, note_file, s);
}

static bool is_same_process(const struct holder *a, const struct holder *b)
{
	return a->pid == b->pid && a->started_ticks == b->started_ticks;
}

static bool holds_file(const struct holder *h)
{
	return h->holds > HOLDS_PREVIOUS_DIRECTORY;
}

static bool holds_previous(const struct holder *h)
{
	return h->holds == HOLDS_PREVIOUS_DIRECTORY || h->holds == HOLDS_PREVIOUS_FILE;
}

static int add_if_holder(const struct fsd_process *p, void *arg)
{
	struct search *s = arg;
	const struct holders *known = &s->r->holders;
	const int rv = inspect(p, s);

	if (rv || !s->one.holds)
		return rv;
	s->one.is_new = true;
	s->one.due_ms = rlog_clock_ms() + TERMINATE_AFTER_MS;
	for (size_t i = 0; i < known->count; i++) {
		const struct holder *h = &known->all[i];

		if (!is_same_process(h, &s->one) || holds_file(h) < holds_file(&s->one))
			continue;
		s->one.is_new = false;
		s->one.signal = h->signal;
		s->one.due_ms = h->due_ms;
	}
	if (rlog_array_reserve(&s->found.all, &s->found.room, s->found.count + 1,
			       sizeof(*s->found.all)))
		return -ENOMEM;
	s->found.all[s->found.count++] = s->one;
	return 0;
}

/* Searches all processes, or the known holders. 0 or -errno. The caller frees `s->found.all` in either case. */
static int search(struct search *s, bool everywhere)
{
	struct fsd_revoked *r = s->r;
	int rv = 0;

	s->found.count = s->found.unnamed_files = 0;
	for (size_t i = 0; i < r->file_count; i++)
		r->files[i].has_holder = false;
	if (everywhere)
		rv = fsd_process_visit_all(add_if_holder, s);
	for (size_t i = 0; !everywhere && !rv && i < r->holders.count; i++)
		rv = fsd_process_visit(r->holders.all[i].pid, add_if_holder, s);
	for (size_t i = 0; i < r->file_count; i++)
		s->found.unnamed_files += is_reported(&r->files[i]) && !r->files[i].has_holder;
	for (size_t i = 0; i < r->dead.count; i++)
		s->found.unnamed_files += r->dead.all[i].description && !r->dead.all[i].has_holder;
	return rv;
}

static bool differ(const struct holders *a, const struct holders *b)
{
	return a->count != b->count || a->unnamed_files != b->unnamed_files;
}

/* Updates the holders; after -errno they stay as they were. One that has gone may have left its files to a
 * child, even during the search. So after every change, this look and the next one search all processes. */
static int find_holders(struct fsd_revoked *r)
{
	const uint64_t now_ms = rlog_clock_ms();
	bool everywhere = now_ms >= r->search_all_ms;
	struct search s = {.r = r};
	int rv = search(&s, everywhere);

	if (!rv && !everywhere && differ(&s.found, &r->holders)) {
		everywhere = true;
		rv = search(&s, everywhere);
	}
	if (rv) {
		free(s.found.all);
		return rv;
	}
	if (differ(&s.found, &r->holders))
		r->search_all_ms = 0;
	else if (everywhere && (s.found.count || s.found.unnamed_files))
		r->search_all_ms = now_ms + SEARCH_ALL_MS;
	else if (everywhere)
		r->search_all_ms = UINT64_MAX;
	free(r->holders.all);
	r->holders = s.found;
	return 0;
}

/* ---- 3. the report ------------------------------------------------------------------------------ */

static json_t *holder_json(const struct holder *h)
{
	static const char *const words[] = {[HOLDS_REMOVED] = "removed",
					    [HOLDS_PREVIOUS_DIRECTORY] = "previous-directory",
					    [HOLDS_REVOKED] = "revoked",
					    [HOLDS_PREVIOUS_FILE] = "previous-file"};

	return json_pack("{s:i, s:o, s:s, s:b}", "pid", h->pid, "name", fsd_bytes_json(h->name),
			 "holds", words[h->holds], "in_use", (int)h->is_using);
}

/* Lists the holders. Those that use their files come first, so that the limit cuts off the others. */
static void name_holders(const struct holders *holders, json_t *named, json_t *restart)
{
	for (int is_using = 1; is_using >= 0; is_using--) {
		for (size_t i = 0; i < holders->count; i++) {
			const struct holder *h = &holders->all[i];

			if (h->is_using == is_using && json_array_size(named) < NAMED_MAX)
				json_array_append_new(named, holder_json(h));
			if (h->is_using == is_using && json_array_size(restart) < NAMED_MAX &&
			    holds_previous(h))
				json_array_append_new(restart,
						      json_pack("{s:i, s:o}", "pid", h->pid, "name",
								fsd_bytes_json(h->name)));
		}
	}
}

static void publish(struct fsd_revoked *r)
{
	json_t *named = json_array(), *restart = json_array(), *status, *listed;
	json_t *inodes = json_array(), *readable = json_array(), *handles = json_array();
	bool in_use = false;

	for (size_t i = 0; i < r->file_count; i++) {
		if (!is_reported(&r->files[i]))
			continue;
		in_use |= is_in_use(&r->files[i], r->files[i].has_writer);
		json_array_append_new(inodes, fsd_number_json(r->files[i].inode));
		if (!fails_everybody(&r->files[i]))
			json_array_append_new(readable, fsd_number_json(r->files[i].inode));
	}
	for (size_t i = 0; i < r->dead.count; i++)
		if (r->dead.all[i].description)
			json_array_append_new(handles, json_deep_copy(r->dead.all[i].description));
	in_use |= json_array_size(handles) > 0;
	listed = json_pack("{s:o, s:o, s:o, s:o, s:o}", "mount", fsd_number_json(r->mounted.first),
			   "device", fsd_number_json(r->mounted.device), "inodes", inodes,
			   "readable", readable, "handles", handles);
	for (size_t i = 0; i < r->holders.count; i++)
		in_use |= r->holders.all[i].is_using;
	name_holders(&r->holders, named, restart);
	status = json_pack("{s:o, s:{s:s, s:b, s:o, s:o, s:o, s:o}}", "restart", restart, "revoked",
			   "action", r->terminates ? "terminate" : "report", "in_use", (int)in_use,
			   "count", fsd_number_json(r->holders.count), "processes", named,
			   "unnamed_files", fsd_number_json(r->holders.unnamed_files),
			   "terminations", fsd_number_json(r->terminations));
	atomic_store(&r->in_use, in_use);

	LOCK_SCOPE(r->lock);
	json_decref(r->status);
	json_decref(r->listed);
	r->status = status;
	r->listed = listed;
}

bool fsd_revoked_in_use(struct fsd *fs)
{
	struct fsd_revoked *r = fs->daemon->revoked;

	return atomic_load(&r->in_use);
}

json_t *fsd_revoked_json(struct fsd_revoked *r)
{
	LOCK_SCOPE(r->lock);
	return json_deep_copy(r->status);
}

json_t *fsd_revoked_files_json(struct fsd_revoked *r)
{
	LOCK_SCOPE(r->lock);
	return json_deep_copy(r->listed);
}

/* Reports holders of revoked handles in an event and in the daemon log. With `options`, the line also goes to the user who
 * mounts. */
static void tell_held(struct fsd_revoked *r, const struct fsd_options *options, const char *what,
		      const char *who)
{
	r->was_held = true;
	fsd_events_add(r->fs->daemon->events, &(struct fsd_event){.kind = "revoked-held"}, "%s: %s",
		       what, who);
	if (options)
		fsd_notice(options, 'W', "%s: %s", what, who);
	else
		fsd_log('W', "%s: %s", what, who);
}

/* Names the new holders of revoked files, or those of previous mounts. */
static void tell_new(struct fsd_revoked *r, const struct fsd_options *options, bool of_revoked)
{
	char who[NAMED_MAX * (FSD_PROCESS_NAME_SIZE + 16) + 32] = "";
	size_t count = 0;

	for (size_t i = 0; i < r->holders.count; i++) {
		const struct holder *h = &r->holders.all[i];

		if (h->is_new && (of_revoked ? h->holds == HOLDS_REVOKED : holds_previous(h)) &&
		    count++ < NAMED_MAX)
			FSD_APPEND(who, "%s%d (%s)", who[0] ? ", " : "", h->pid, h->name);
	}
	if (count > NAMED_MAX)
		FSD_APPEND(who, " and %zu more", count - NAMED_MAX);
	if (count)
		tell_held(
			r, options,
			of_revoked
				? "programs still hold revoked file handles, and get errors: restart them"
				: "programs still have files open on a previous mount, and get errors or "
				  "stale data: restart them",
			who);
}

static void tell(struct fsd_revoked *r, bool had_unnamed)
{
	tell_new(r, NULL, true);
	tell_new(r, NULL, false);
	if (r->holders.unnamed_files && !had_unnamed)
		tell_held(r, NULL, "programs that the daemon cannot see hold revoked file handles",
			  "restart them, and run the daemon in their PID namespace");
	if (!r->was_held || r->holders.count || r->holders.unnamed_files)
		return;
	r->was_held = false;
	fsd_events_add(r->fs->daemon->events, &(struct fsd_event){.kind = "revoked-released"},
		       "no program holds revoked file handles or a previous mount any more");
}

/* ---- 4. termination ----------------------------------------------------------------------------- */

struct target {
	struct fsd_revoked *r;
	struct holder *holder;
};

/* Signals the process if it still holds a file. Both steps go through one pidfd, so they concern the same process. */
static int signal_if_holder(const struct fsd_process *p, void *arg)
{
	static struct fsd_log_limit limit;
	const struct target *target = arg;
	struct fsd_revoked *r = target->r;
	struct holder *h = target->holder;
	const bool is_first = !h->signal, asks = is_first && r->grace_ms;
	const char *word = asks ? "SIGTERM" : "SIGKILL";
	struct search s = {.r = r};
	int rv = inspect(p, &s);

	if (rv || !is_same_process(h, &s.one) || !holds_file(&s.one) ||
	    fsd_stop_is_asked(r->fs->stop))
		return rv;
	h->signal = asks ? SIGTERM : SIGKILL;
	h->due_ms = rlog_clock_ms() + r->grace_ms;
	rv = fsd_process_signal(p, h->signal);
	if (rv && rv != -ESRCH)
		fsd_log_limited(
			&limit, 'W',
			"cannot signal a program that holds revoked file handles: restart it, "
			"and give the daemon CAP_KILL pid=%d name=%s error=\"%s\"",
			h->pid, h->name, strerror(-rv));
	if (rv)
		return rv;
	r->terminations += is_first;
	fsd_log_limited(
		&limit, 'W',
		"sent %s to a program that holds revoked file handles or files of a previous "
		"mount pid=%d name=%s",
		word, h->pid, h->name);
	fsd_events_add(r->fs->daemon->events, &(struct fsd_event){.kind = "revoked-signaled"},
		       "sent %s to %d (%s)", word, h->pid, h->name);
	return 0;
}

/* Sends SIGTERM or SIGKILL to each holder whose time has come. Process 1 is spared: the daemon would end with it. */
static void terminate_due(struct fsd_revoked *r)
{
	for (size_t i = 0; i < r->holders.count; i++) {
		struct holder *h = &r->holders.all[i];

		if (holds_file(h) && h->pid != 1 && h->signal != SIGKILL &&
		    rlog_clock_ms() >= h->due_ms)
			fsd_process_visit(h->pid, signal_if_holder, &(struct target){r, h});
	}
}

/* ---- the task ----------------------------------------------------------------------------------- */

static int64_t thread_cpu_ms(void)
{
	return (int64_t)(rlog_clock_read_ns(CLOCK_THREAD_CPUTIME_ID) / RLOG_NS_PER_MS);
}

static int look(void *arg)
{
	struct fsd_revoked *r = arg;
	const bool had_unnamed = r->holders.unnamed_files;
	const int64_t begin_ms = thread_cpu_ms();
	int64_t pause_ms;

	if (fsd_stop_is_asked(r->fs->stop))
		return FSD_TASK_IDLE;
	if (fsd_enter_as(r->fs, NULL, true)) {
		wrep_spoil_revoked(r->fs->wrep);
		fsd_leave(r->fs);
	}
	if (!list_all(r) && !find_holders(r) && !fsd_stop_is_asked(r->fs->stop)) {
		tell(r, had_unnamed);
		if (r->terminates)
			terminate_due(r);
		publish(r);
	}
	pause_ms = (thread_cpu_ms() - begin_ms) * CPU_SHARE;
	return pause_ms > LOOK_MS ? (int)pause_ms : LOOK_MS;
}

static pid_t own_pid_in_proc(void)
{
	char text[16] = "";

	return readlink("/proc/self", text, sizeof(text) - 1) > 0 ? (pid_t)strtol(text, NULL, 10)
								  : getpid();
}

void fsd_revoked_start(struct fsd_revoked *r, const struct fsd_options *options)
{
	struct fsd *fs = r->fs;

	if (fs->daemon->identity.is_tiebreaker) { /* nobody has a file of it */
		publish(r);
		return;
	}
	r->self = own_pid_in_proc();
	r->terminates = options->terminates_revoked;
	r->grace_ms = options->revoked_grace_ms;
	r->mounted = (struct fsd_mounted){.mountpoint = fs->mountpoint,
					  .device = fsd_place_device(fs->place)};
	fsd_numbers_of_databases(fs->numbers, &r->mounted.first);
	if (fsd_former_mounted(r->former, fs->daemon->state_fd, &r->mounted)) {
		find_holders(r);
		tell_new(r, options, false);
		r->search_all_ms = 0;
	} else {
		r->search_all_ms = UINT64_MAX;
	}
	fsd_former_save(r->former, fs->daemon->state_fd);
	publish(r);
	/* The first search has left the mappings out, so that nothing can block the start. */
	r->reads_mappings = true;
	fsd_task_start(&r->task, FSD_ON_WORKER, look, r, LOOK_MS);
}
