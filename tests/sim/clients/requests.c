/* FUSE requests, handed to walrepl as fusefs/ops does it. Each function waits for the answer. */
#include <errno.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/databases.h"
#include "clients/history.h"
#include "clients/kernel.h"
#include "closes.h"
#include "links.h"
#include "locals.h"
#include "locks.h"
#include "publish.h"
#include "reads.h"
#include "requests.h"
#include "strict_reads.h"
#include "unnamed.h"
#include "watched.h"

/* A request waits so long for a node that makes no progress in catching up. */
#define CATCH_UP_MS 2000
/* As in fusefs/ops/attr.c. */
#define LOST_ITS_NAME (UINT64_C(1) << 62)

struct request {
	struct wrep_op op; /* first */
	struct mount *mount;
	const struct process *process; /* NULL: the daemon asks */
	bool changes;
	bool has_ended;	  /* the attempt has its result */
	bool is_answered; /* `result` is the answer, or WREP_AGAIN */
	int result;
	struct wrep_request waits;
};

static struct request *request_of(struct wrep_request *waits)
{
	return (struct request *)((char *)waits - offsetof(struct request, waits));
}

static void answer(struct request *r, int result)
{
	r->is_answered = true;
	r->result = result;
	sim_wake(r);
}

static void wait_or_answer(struct request *r, int result)
{
	if (!wrep_request_waits(r->mount->wrep, &r->waits, &result))
		answer(r, result);
}

static void attempt_done(struct wrep_op *op, int result)
{
	struct request *r = (struct request *)op;

	if (r->has_ended)
		sim_finding("a request was answered twice");
	r->has_ended = true;
	if (op->forget_file)
		r->waits.waits_ms = 0;
	if (result == WREP_OUTDATED)
		sim_count("requests that another one overtook");
	wait_or_answer(r, result);
}

/* The application's own fiber makes the next attempt. */
static void resume(struct wrep_request *waits, int result)
{
	if (result == WREP_AGAIN) {
		sim_count("requests repeated");
		answer(request_of(waits), result);
	} else {
		wait_or_answer(request_of(waits), result);
	}
}

static bool has_signal(struct wrep_request *waits)
{
	const struct process *p = request_of(waits)->process;

	return p && p->is_killed;
}

/* Begins an attempt. `r` is zeroed before the first one. Returns 0, or -EIO for a change after the daemon has begun to stop.
 * end() follows in either case. */
static int begin(struct request *r, struct mount *m, bool changes)
{
	if (!r->mount)
		r->waits = (struct wrep_request){.resume = resume,
						 .has_signal = has_signal,
						 .tid = process_visible_tid(),
						 .arrived_ms = rlog_clock_ms(),
						 .catch_up_ms = CATCH_UP_MS};
	sim_yield();
	r->op = (struct wrep_op){.done = attempt_done, .tid = r->waits.tid, .notes = r->op.notes};
	r->mount = m;
	r->process = process_self();
	r->changes = changes;
	r->has_ended = r->is_answered = false;
	r->waits.waits_ms = r->process ? WREP_WAITS_LONG : 0;
	m->changing += changes;
	wrep_request_begin(m->wrep, &r->waits, &r->op);
	return changes && m->state != MOUNT_SERVING ? -EIO : 0;
}

/* Unless `waits`, -EROFS is the attempt's answer. */
static void wait_for_right_if(struct request *r, bool waits)
{
	if (!waits)
		r->waits.waits_ms = 0;
}

/* `rv`: what the handler returned. Returns the answer, or WREP_AGAIN when it is time for another attempt. */
static int end(struct request *r, int rv)
{
	if (rv != WREP_PENDING)
		attempt_done(&r->op, rv);
	r->mount->changing -= r->changes;
	if (r->mount->state == MOUNT_STOPPING)
		sim_wake(&r->mount->changing);
	while (!r->is_answered)
		sim_wait(r, SIM_NEVER);
	sim_yield();
	return r->result;
}

/* SQLite takes these errors for a damaged database; see fusefs/core/request.c. */
static int read_error(int rv)
{
	return rv == -EIO || rv == -ENXIO || rv == -ERANGE ? -EBADMSG : rv;
}

/* ---- inodes and paths ---- */

static uint64_t number_in(struct mount *m, _Atomic(void *) *slot)
{
	if (!atomic_load(slot))
		atomic_store(slot, (void *)(uintptr_t)++m->last_number);
	return (uintptr_t)atomic_load(slot);
}

uint64_t request_number(struct mount *m, struct wrep_file *file)
{
	return number_in(m, wrep_file_host_data(file));
}

/* Takes the reference to `file` or `dir`. */
static struct inode *inode_of(struct mount *m, struct wrep_file *file, struct wrep_dir *dir)
{
	const uint64_t number =
		file ? request_number(m, file) : number_in(m, wrep_dir_host_data(dir));
	struct inode *inode = inode_find(m, number);

	if (inode) {
		inode_get(inode);
		wrep_file_unref(file);
		wrep_dir_unref(dir);
		return inode;
	}
	inode = inode_new(m, number);
	inode->file = file;
	inode->dir = dir;
	inode->is_shm = file && wrep_file_kind(file) == WREP_SHM;
	return inode;
}

void request_forget(struct inode *inode)
{
	wrep_file_unref(inode->file);
	wrep_dir_unref(inode->dir);
}

/* Between wrep_paths_hold() and wrep_paths_let_go(). */
static int path_of(const struct place *at, char path[PATH_BYTES])
{
	struct wrep_dir *dir = at->parent->dir;

	if (dir && wrep_dir_is_gone(dir))
		return wrep_dir_check(dir);
	if (snprintf(path, PATH_BYTES, "%s%s%s", dir ? wrep_dir_path(dir) : "",
		     dir && *at->name ? "/" : "", at->name) >= PATH_BYTES)
		return -ENAMETOOLONG;
	return 0;
}

/* begin() for a request about a name. Also gives the path, which stays right until end_at(). */
static int begin_at(struct request *r, const struct place *at, bool changes, char path[PATH_BYTES])
{
	int rv = begin(r, at->parent->mount, changes);

	wrep_paths_hold(r->mount->wrep);
	if (!rv)
		rv = path_of(at, path);
	return !rv && changes && wrep_flock_bars_name(r->mount->wrep, r->op.tid, path) ? -EIO : rv;
}

static int end_at(struct request *r, int rv)
{
	wrep_paths_let_go(r->mount->wrep);
	return end(r, rv);
}

static int await_ready(struct mount *m)
{
	struct request r = {0};
	int rv = wrep_is_ready(m->wrep) ? 0 : WREP_AGAIN;

	while (rv == WREP_AGAIN) {
		begin(&r, m, false);
		rv = end(&r, wrep_wait_ready(m->wrep, &r.op));
	}
	return rv;
}

/* A request that gives up catching up is served with what the node has. */
void request_catch_up(struct mount *m, const char *path)
{
	struct request r = {0};

	begin(&r, m, false);
	if (wrep_catches_up(m->wrep))
		end(&r, wrep_catch_up(m->wrep, path, &r.op));
}

void request_catch_up_file(struct inode *inode)
{
	struct request r = {0};

	begin(&r, inode->mount, false);
	end(&r, wrep_catch_up_file(inode->file, &r.op));
}

void request_catch_up_open_file(struct inode *inode)
{
	struct request r = {0};

	begin(&r, inode->mount, false);
	end(&r, wrep_catch_up_open_file(inode->file, &r.op));
}

static int await_fresh(struct mount *m, int (*wait)(struct wrep *w, struct wrep_op *op),
		       int if_stale)
{
	struct request r = {0};
	int rv;

	do {
		begin(&r, m, false);
		rv = wait(m->wrep, &r.op);
		rv = end(&r, rv == WREP_AGAIN ? if_stale : rv);
	} while (rv == WREP_AGAIN);
	if (rv)
		sim_count("strict reads refused");
	return rv;
}

int request_fresh(struct mount *m, int if_stale)
{
	return await_fresh(m, wrep_wait_fresh, if_stale);
}

int request_fresh_to_lock(struct mount *m, int if_stale)
{
	return await_fresh(m, wrep_wait_fresh_to_lock, if_stale);
}

static int admit_name(const struct place *at)
{
	struct mount *m = at->parent->mount;
	char path[PATH_BYTES];
	int rv;

	if (!sim_has_strict_reads())
		return 0;
	wrep_paths_hold(m->wrep);
	rv = path_of(at, path);
	wrep_paths_let_go(m->wrep);
	return rv ? request_fresh(m, WREP_AGAIN) : strict_admit_name(m, path);
}

/* As in fusefs/ops/lookup.c. */
static bool escapes_watch(struct wrep *w, const char *path)
{
	struct wrep_file *file;
	bool is;

	if (wrep_lookup(w, path, &file))
		return false;
	is = wrep_file_is_database(file) || wrep_file_has_links(file);
	wrep_file_unref(file);
	return is;
}

static void catch_up_name(const struct place *at, bool is_watched)
{
	struct wrep *w = at->parent->mount->wrep;
	char path[PATH_BYTES];
	bool is_shared;

	wrep_paths_hold(w);
	is_shared = !path_of(at, path) && wrep_name_is_shared(w, path);
	/* The kernel keeps the name of a database, so only the open makes its content fresh. */
	if (is_shared && (is_watched || database_is_lasting(path)))
		is_shared = escapes_watch(w, path) ? !database_is_lasting(path) : !is_watched;
	wrep_paths_let_go(w);
	if (is_shared)
		request_catch_up(at->parent->mount, path);
}

int request_directory(struct mount *m, const char *path, struct inode **out)
{
	struct wrep_dir *dir;
	int rv, found;

	if (!*path) {
		*out = inode_get(&m->top);
		return 0;
	}
	rv = strict_admit_name(m, path);
	if (rv)
		return rv;
	/* As fusefs/core/catch_up.c: a name that the node knows is served after the wait. */
	rv = wrep_name_is_kept(m->wrep, path) ? 0 : await_ready(m);
	if (rv && rv != -ETIMEDOUT)
		return rv;
	if (!names_lead_through_watches(m, path))
		request_catch_up(m, path);
	found = wrep_dir_lookup(m->wrep, path, &dir);
	if (found)
		return rv ? rv : found;
	*out = inode_of(m, NULL, dir);
	return 0;
}

/* Looking for a -journal or a -wal can make a database of an empty file. */
static int announce_lookup(const struct place *at)
{
	struct wrep *w = at->parent->mount->wrep;
	char path[PATH_BYTES];
	struct request r = {0};
	int rv;

	do {
		rv = begin_at(&r, at, false, path);
		if (!rv && !wrep_side_may_be_asked_for(w, path))
			return end_at(&r, 0);
		wrep_paths_let_go(w);
		rv = end(&r, rv ? rv : wrep_side_asked_for(w, path, &r.op));
	} while (rv == WREP_AGAIN);
	return rv;
}

static bool lookup_waits(const struct place *at)
{
	struct wrep *w = at->parent->mount->wrep;
	char path[PATH_BYTES];
	bool is_kept;

	if (wrep_is_ready(w))
		return false;
	wrep_paths_hold(w);
	is_kept = !path_of(at, path) && wrep_name_is_kept(w, path);
	wrep_paths_let_go(w);
	return !is_kept;
}

int request_lookup(const struct place *at, struct inode **out)
{
	struct mount *m = at->parent->mount;
	struct wrep_file *file = NULL;
	struct wrep_dir *dir = NULL;
	char path[PATH_BYTES] = "";
	struct look look;
	int rv = names_find(at, out);

	if (rv != -EAGAIN)
		return rv;
	rv = admit_name(at);
	if (rv)
		return rv;
	rv = lookup_waits(at) ? await_ready(m) : announce_lookup(at);
	if (rv && rv != -ETIMEDOUT)
		return rv;
	look = names_look(at->parent);
	catch_up_name(at, look.is_watched);
	wrep_paths_hold(m->wrep);
	rv = path_of(at, path);
	if (!rv && wrep_dir_lookup(m->wrep, path, &dir))
		rv = wrep_lookup(m->wrep, path, &file);
	wrep_paths_let_go(m->wrep);
	if (!rv)
		*out = inode_of(m, file, dir);
	if (!rv || rv == -ENOENT)
		names_keep(at, &look, path, rv ? NULL : *out);
	return rv == -EAGAIN ? -ETIMEDOUT : rv;
}

/* ---- opening and closing ---- */

int request_create(const struct place *at, int flags, mode_t mode, struct open_file **out)
{
	const struct wrep_new_file as = {.mode = mode, .flags = flags};
	struct mount *m = at->parent->mount;
	char path[PATH_BYTES];
	enum wrep_kind kind;
	struct request r = {0};
	int rv;

	do {
		struct open_file *f = file_new(flags);

		rv = begin_at(&r, at, true, path);
		r.op.handle = &f->handle;
		if (!rv && !wrep_name_kind(m->wrep, path, &kind))
			rv = wrep_name_refusal(path);
		rv = end_at(&r, rv ? rv : wrep_create(m->wrep, path, &as, false, &r.op));
		file_opened(f, rv ? NULL : inode_of(m, r.op.file, NULL), rv, out);
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_tmpfile(struct mount *m, int flags, mode_t mode, struct open_file **out)
{
	const struct wrep_new_file as = {.mode = mode, .flags = O_RDWR | O_EXCL};
	struct request r = {0};
	int rv;

	do {
		struct open_file *f = file_new((flags & ~O_TMPFILE) | O_CREAT | O_EXCL);

		rv = begin(&r, m, true);
		r.op.handle = &f->handle;
		rv = end(&r, rv ? rv : wrep_unnamed_create(m->wrep, &as, &r.op));
		file_opened(f, rv ? NULL : inode_of(m, r.op.file, NULL), rv, out);
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_open(struct inode *inode, int flags, unsigned moves, struct open_file **out)
{
	const bool writes = (flags & (O_ACCMODE | O_TRUNC)) != O_RDONLY;
	struct request r = {0};
	int rv = strict_admit_open(inode);

	if (rv)
		return rv;
	do {
		struct open_file *f = file_new(flags);

		rv = begin(&r, inode->mount, flags & O_TRUNC);
		r.op.handle = &f->handle;
		wait_for_right_if(&r, writes);
		/* As fsd_moved_admit(). */
		if (!rv && writes && inode->moves != moves && wrep_file_is_ordinary(inode->file))
			rv = -ESTALE;
		rv = end(&r, rv ? rv : wrep_file_open(inode->file, flags, false, &r.op));
		file_opened(f, rv ? NULL : inode_get(inode), rv, out);
	} while (rv == WREP_AGAIN);
	return rv;
}

/* As mounted_open() in fusefs/daemon/host.c. The daemon creates only side files, which never wait. */
int request_open_own(struct mount *m, const char *name, int flags, struct open_file **out)
{
	const struct wrep_new_file as = {.mode = 0644, .flags = flags};
	struct wrep_file *file = NULL;
	struct open_file *f;
	struct inode *inode;
	bool is_created;
	struct request r = {0};
	int rv = wrep_lookup_internal(m->wrep, name, &file);

	is_created = rv == -ENOENT && (flags & O_CREAT);
	if (is_created) {
		begin(&r, m, false);
		rv = end(&r, wrep_create(m->wrep, name, &as, true, &r.op));
		file = r.op.file;
	}
	if (rv)
		return rv;
	inode = inode_of(m, file, NULL);
	rv = inode_stat(inode, false, &(struct stat){0});
	f = file_new(flags & ~O_CREAT);
	if (!rv) {
		begin(&r, m, false);
		r.op.handle = &f->handle;
		rv = end(&r, wrep_file_open(inode->file, flags & ~O_CREAT, true, &r.op));
	}
	if (is_created)
		wrep_file_release(inode->file, NULL, true);
	if (rv)
		inode_put(inode);
	return file_opened(f, inode, rv, out);
}

/* As refuse() in fusefs/core/request.c, for a request that begin() has not admitted. `f` may be NULL. */
static int refuse(struct open_file *f, int error)
{
	if (f && wrep_file_refuse_request(f->inode->file, &f->handle))
		inode_invalidate(f->inode, 0, 0);
	return error;
}

int request_flush(struct open_file *f)
{
	const struct wrep_lock_owner owner = {.id = (uint64_t)process_id(), .handle = &f->handle};
	struct wrep_file *file = f->inode->file;
	struct request r = {0};
	int rv;

	wrep_flock_closing(f->inode->mount->wrep, &f->handle);
	do {
		rv = begin(&r, f->inode->mount, true);
		r.op.handle = &f->handle;
		wait_for_right_if(&r,
				  wrep_handle_may_write(&f->handle) && wrep_file_is_ordinary(file));
		if (!rv && sim_has_cluster_locks())
			wrep_locks_closing(r.mount->wrep, f->inode->number, &owner, r.op.tid);
		rv = end(&r, rv ? refuse(f, rv) : wrep_file_flush(file, &r.op));
	} while (rv == WREP_AGAIN);
	if (sim_has_cluster_locks()) {
		wrep_locks_close(r.mount->wrep, f->inode->number, &owner);
		wrep_leases_trim(r.mount->wrep, f->inode->number);
	}
	return rv;
}

int request_sync(struct open_file *f)
{
	const enum wrep_kind kind = wrep_file_kind(f->inode->file);
	struct request r = {0};
	int rv;

	if (wrep_flock_is_lost(f->inode->mount->wrep, &f->handle))
		return -EIO;
	if (kind != WREP_DB && kind != WREP_LOCAL)
		return 0;
	do {
		rv = begin(&r, f->inode->mount, true);
		r.op.handle = &f->handle;
		wait_for_right_if(&r, kind == WREP_LOCAL);
		rv = end(&r, rv ? refuse(f, rv) : wrep_file_sync(f->inode->file, &r.op));
	} while (rv == WREP_AGAIN);
	return rv;
}

void request_release(struct open_file *f)
{
	if (sim_has_cluster_locks()) {
		wrep_locks_release(f->inode->mount->wrep, f->inode->number, &f->handle);
		wrep_leases_trim(f->inode->mount->wrep, f->inode->number);
	}
	if (!f->is_own && f->inode->mount->state == MOUNT_SERVING)
		wrep_flock_release(f->inode->mount->wrep, &f->handle);
	wrep_file_release(f->inode->file, &f->handle, f->is_own);
}

/* As fusefs/ops/flock.c. */
int request_flock(struct open_file *f, int operation)
{
	struct mount *m = f->inode->mount;
	struct request r = {0};
	int rv;

	do {
		rv = begin(&r, m, true);
		r.op.handle = &f->handle;
		if (!rv)
			rv = wrep_flock(m->wrep, f->inode->number, f->inode->file, operation,
					&r.op);
		rv = end(&r, rv);
	} while (rv == WREP_AGAIN);
	return rv == -EROFS ? -ENOLCK : rv;
}

/* As fusefs/ops/fcntl.c. */
int request_lock(struct open_file *f, struct wrep_lock_request *call)
{
	struct mount *m = f->inode->mount;
	struct request r = {0};
	int rv = strict_admit_lock(f->inode, call);

	if (rv)
		return rv;
	call->number = f->inode->number;
	call->file = f->inode->file;
	call->owner.handle = &f->handle;
	call->owner.is_daemon = f->is_own;
	do {
		begin(&r, m, false);
		r.op.handle = &f->handle;
		wait_for_right_if(&r, false);
		rv = end(&r, wrep_lease_lock(m->wrep, call, &r.op));
	} while (rv == WREP_AGAIN);
	wrep_lease_end(m->wrep, call);
	return rv == -EROFS ? -ENOLCK : rv;
}

/* ---- attributes ---- */

/* As start_beside_writer() in fusefs/ops/attr.c. */
void request_await_writer(struct inode *inode)
{
	struct request r = {0};

	if (!inode->file || !process_self() || !wrep_stat_may_wait(inode->file))
		return;
	do
		begin(&r, inode->mount, false);
	while (end(&r, wrep_stat_wait(inode->file, &r.op)) == WREP_AGAIN);
}

/* As start_in_pool() in fusefs/ops/attr.c. */
int request_admit_fstat(struct inode *inode)
{
	struct request r = {0};
	int rv;

	if (!inode->file || !process_self() || !wrep_pool_is_in_doubt(inode->file) ||
	    !wrep_pool_shares_lock(inode->file, process_visible_tid()))
		return 0;
	do {
		begin(&r, inode->mount, false);
		rv = wrep_pool_admit(inode->file, RLOG_COMMIT_TIMEOUT_MS);
		rv = end(&r, rv == -EAGAIN ? wrep_wait_change(&r.op, NULL, 0, 20) : rv);
	} while (rv == WREP_AGAIN);
	if (rv)
		sim_count("reads refused under a shared lock");
	return rv;
}

/* As wrep_file_stat(), after waiting for the repair of a lost file. */
static int stat_repaired(struct inode *inode, struct stat *st)
{
	const int rv = wrep_file_stat(inode->file, st);
	struct request r = {0};

	if (rv != -EBADMSG)
		return rv;
	if (!process_self()) /* the daemon's own call needs only the size */
		return 0;
	do
		begin(&r, inode->mount, false);
	while (end(&r, wrep_file_await_repair(inode->file, WREP_REPAIR_WAIT_MS, &r.op)) ==
	       WREP_AGAIN);
	return wrep_file_stat(inode->file, st);
}

int request_getattr(struct inode *inode, struct stat *st, bool *is_cacheable)
{
	struct wrep_file *file = inode->file;
	bool is_database = false;
	int rv = 0;

	sim_yield();
	*st = (struct stat){.st_mode = S_IFDIR | 0755, .st_nlink = 2};
	if (file)
		rv = stat_repaired(inode, st);
	else if (inode->dir)
		rv = wrep_dir_stat(inode->dir, st);
	else
		st->st_nlink += wrep_dir_count(inode->mount->wrep, "");
	if (!rv && file) {
		is_database = wrep_file_is_database(file);
		inode->is_kept = st->st_nlink && (is_database || wrep_file_kind(file) == WREP_WAL);
		if (!st->st_nlink && wrep_file_is_superseded(file, process_visible_tid()))
			rv = -ESTALE;
	}
	st->st_ino = inode->number | (is_database && !st->st_nlink ? LOST_ITS_NAME : 0);
	*is_cacheable = is_database && st->st_nlink && !wrep_stat_may_wait(file) &&
			!wrep_pool_is_in_doubt(file);
	sim_yield();
	return read_error(rv);
}

int request_setattr(struct inode *inode, const struct wrep_attr *attr)
{
	struct request r = {0};
	int rv;

	do {
		rv = begin(&r, inode->mount, true);
		if (!rv && inode->file)
			rv = wrep_file_check_name(inode->file, true, &r.op);
		if (!rv)
			rv = inode->file ? wrep_file_setattr(inode->file, attr, &r.op)
					 : wrep_dir_setattr(inode->dir, attr, &r.op);
		rv = end(&r, rv);
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_truncate(struct inode *inode, struct open_file *f, uint64_t size)
{
	struct request r = {0};
	int rv;

	do {
		rv = begin(&r, inode->mount, !f || !f->is_own);
		r.op.handle = f ? &f->handle : NULL;
		rv = end(&r, rv ? refuse(f, rv) : wrep_file_truncate(inode->file, size, &r.op));
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_setxattr(struct inode *inode, const struct wrep_xattr_wish *wish)
{
	struct request r = {0};
	int rv;

	do {
		rv = begin(&r, inode->mount, true);
		rv = end(&r, rv ? rv : wrep_xattr_set(inode->file, inode->dir, wish, &r.op));
	} while (rv == WREP_AGAIN);
	return rv;
}

ssize_t request_getxattr(struct inode *inode, const char *name, char value[WREP_XATTR_ROOM])
{
	return name ? wrep_xattr_get(inode->file, inode->dir, name, value)
		    : wrep_xattr_list(inode->file, inode->dir, value);
}

int request_committed(struct inode *inode, struct wrep_committed *out)
{
	return inode->file ? wrep_file_committed(inode->file, out) : -EISDIR;
}

/* ---- data ---- */

ssize_t request_read(struct open_file *f, void *buf, size_t len, uint64_t off)
{
	ssize_t got;

	sim_yield();
	if (wrep_flock_is_lost(f->inode->mount->wrep, &f->handle))
		return -EIO;
	got = wrep_file_read(f->inode->file, buf, len, off);
	sim_yield();
	return got < 0 ? read_error((int)got) : got;
}

/* fusefs refuses a write when it has too many requests. It hurts most right after the daemon has appended zeros to a -wal. */
static bool is_overloaded(const struct inode *inode)
{
	const struct process *p = process_self();

	return p && p->upset_odds && sim_in_trouble() && !sim_is_gentle() &&
	       sim_setting("faults", 1) &&
	       sim_one_in(inode->was_lengthened ? 4 : p->upset_odds / 4);
}

/* As fusefs/ops/file.c, except that a cached write never waits for leadership. Returns whether the write waits. */
static bool prepare_write(const struct open_file *f, const struct write_request *w,
			  struct wrep_op *op)
{
	const bool delegates = wrep_delegating(f->inode->mount->wrep);
	bool is_ordinary;

	op->offset = w->off;
	op->never_waits = w->is_cached;
	if (w->is_cached && !delegates)
		return false;
	is_ordinary = wrep_file_is_ordinary(f->inode->file);
	op->appends = delegates && (f->handle.flags & O_APPEND);
	op->is_piece = op->appends && w->is_cached && (w->off + w->len) % PAGE_BYTES == 0;
	op->bypasses_cache = is_ordinary && !w->is_cached;
	return is_ordinary || (delegates && !w->is_cached);
}

int request_write(struct open_file *f, struct write_request *w)
{
	struct wrep_file *file = f->inode->file;
	struct request r = {0};
	int rv;

	do {
		rv = begin(&r, f->inode->mount, true);
		r.op.handle = &f->handle;
		if (!rv && is_overloaded(f->inode))
			rv = -ENOMEM;
		wait_for_right_if(&r, prepare_write(f, w, &r.op));
		if (!rv && f->inode->size_is_unstable)
			f->inode->taken_end = w->off + w->len;
		rv = rv ? wrep_file_refuse_bytes(file, w->len, rv, &r.op)
			: wrep_file_write(file, w->buf, w->len, w->off, &r.op);
		if (rv)
			f->inode->taken_end = 0;
		rv = end(&r, rv);
	} while (rv == WREP_AGAIN);
	f->inode->was_lengthened = r.op.longer;
	w->longer = r.op.longer;
	w->spoiled = r.op.spoiled;
	w->forget_file = r.op.forget_file || r.op.offset != w->off;
	w->hides_growth = r.op.hides_growth;
	return rv;
}

void request_show_growth(struct open_file *f)
{
	wrep_file_show_growth(f->inode->file);
}

int request_backing_fd(struct open_file *f)
{
	return wrep_file_fd(f->inode->file);
}

/* ---- names ---- */

int request_unlink(const struct place *at)
{
	char path[PATH_BYTES];
	struct request r = {0};
	int rv;

	do {
		rv = begin_at(&r, at, true, path);
		rv = end_at(&r, rv ? rv : wrep_unlink(r.mount->wrep, path, &r.op));
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_rename(const struct place *from, const struct place *to, unsigned flags)
{
	char from_path[PATH_BYTES], to_path[PATH_BYTES];
	struct request r = {0};
	int rv;

	do {
		rv = begin_at(&r, from, true, from_path);
		if (!rv)
			rv = path_of(to, to_path);
		if (!rv)
			rv = wrep_rename(r.mount->wrep, from_path, to_path, flags, &r.op);
		rv = end_at(&r, rv);
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_link(struct inode *inode, const struct place *to)
{
	char path[PATH_BYTES];
	struct request r = {0};
	int rv;

	do {
		rv = begin_at(&r, to, true, path);
		if (!rv)
			rv = wrep_file_check_name(inode->file, true, &r.op);
		rv = end_at(&r, rv ? rv : wrep_link_any(r.mount->wrep, inode->file, path, &r.op));
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_mkdir(const struct place *at, mode_t mode)
{
	const struct wrep_new_file as = {.mode = mode};
	char path[PATH_BYTES];
	struct request r = {0};
	int rv;

	do {
		rv = begin_at(&r, at, true, path);
		rv = end_at(&r, rv ? rv : wrep_mkdir(r.mount->wrep, path, &as, &r.op));
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_rmdir(const struct place *at)
{
	char path[PATH_BYTES];
	struct request r = {0};
	int rv;

	do {
		rv = begin_at(&r, at, true, path);
		rv = end_at(&r, rv ? rv : wrep_rmdir(r.mount->wrep, path, &r.op));
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_mkfifo(const struct place *at)
{
	const struct wrep_new_file as = {.mode = 0600};
	char path[PATH_BYTES];
	struct request r = {0};
	const int rv = begin_at(&r, at, true, path);

	return end_at(&r, rv ? rv : wrep_mknod(r.mount->wrep, path, S_IFIFO, &as));
}

int request_symlink(const struct place *at, const char *target)
{
	const struct wrep_new_file as = {.mode = 0777};
	char path[PATH_BYTES];
	struct request r = {0};
	int rv;

	do {
		rv = begin_at(&r, at, true, path);
		rv = end_at(&r, rv ? rv : wrep_symlink(r.mount->wrep, target, path, &as, &r.op));
	} while (rv == WREP_AGAIN);
	if (!rv && r.op.file) {
		wrep_file_release(r.op.file, NULL, false);
		wrep_file_unref(r.op.file);
	}
	return rv;
}

int request_store(const struct place *at, const void *content, size_t len)
{
	const struct stat st = {.st_mode = S_IFREG | 0640, .st_size = (off_t)len, .st_mtime = 1000};
	char path[PATH_BYTES];
	const struct wrep_whole_file file = {path, wrep_dir_id(at->parent->dir), &st, content};
	struct request r = {0};
	int rv;

	do {
		rv = begin_at(&r, at, true, path);
		rv = end_at(&r, rv ? rv : wrep_publish(r.mount->wrep, &file, &r.op));
	} while (rv == WREP_AGAIN);
	return rv;
}

int request_readlink(struct inode *inode, char target[WREP_LINK_MAX + 1])
{
	return inode->file ? wrep_file_readlink(inode->file, target) : -EINVAL;
}

static int list_name(void *arg, const char *name, mode_t type)
{
	struct listing *out = arg;

	if (out->count == LISTING_MAX)
		return -EOVERFLOW;
	snprintf(out->names[out->count++], PATH_BYTES, "%s", name);
	return 0;
}

int request_list(struct inode *dir, struct listing *out)
{
	char path[PATH_BYTES];
	struct request r = {0};
	int rv = strict_admit_listing(dir->mount);
	bool is_partial;

	if (!rv)
		rv = await_ready(dir->mount);
	if (rv)
		return rv;
	if (!names_look(dir).is_watched)
		request_catch_up(dir->mount, "");
	out->count = 0;
	rv = begin_at(&r, &(struct place){dir, ""}, false, path);
	if (!rv)
		rv = wrep_list(r.mount->wrep, path, list_name, out);
	is_partial = !rv && !wrep_knows_names(r.mount->wrep) && wrep_in_transfer(r.mount->wrep);
	rv = end_at(&r, rv);
	return is_partial ? request_list(dir, out) : rv;
}
