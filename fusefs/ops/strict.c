/* Strict reads: a request that reads reaches its handler only after the node has been fresh.
 *
 *	arrives ──→ waits until the node is fresh ──→ catches up ──→ the same wait ──→ the usual handler
 *	                           │                                       │
 *	                           └───────────────→ ETIMEDOUT ←───────────┘
 *
 * One fresh moment during a call is enough: what the node shows afterwards is no older. Only changes that no writer waits for
 * need the catching up (reads.h). If that gives up, the node is stale, and the second wait lasts until it has caught up after all.
 *
 * A paused daemon cannot empty the kernel's caches. So with this option the kernel keeps no shared name, and of attributes only
 * those of databases. Regular files bypass the page cache (open.c). Each of SQLite's read transactions begins with a lock call.
 *
 * These requests never wait:
 *
 *  - The daemon's own, by which the node catches up.
 *  - Those about side files, local files, the status socket and the top directory. No other node changes these.
 *  - Those that fill the page cache. They keep pages locked that the applier has to drop.
 *  - A process's way to a database with a rollback journal that it has locked. The applier may be waiting for that lock.
 *    SQLite would also take a failed lookup of a -journal for its absence.
 *
 * A read lock of a -shm is refused at once instead, and SQLite repeats the call for ten seconds. If it waited here, it would keep
 * a mutex without which a writer of the same process cannot release the lock that the applier needs.
 */
#include "ops/strict.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/log.h"
#include "base/process.h"
#include "core/admission.h"
#include "core/inode.h"
#include "core/request.h"
#include "locks.h"
#include "mount/status_socket.h"
#include "reads.h"
#include "strict_reads.h"

#define LOCKED_FILES_MAX 256 /* of one process, as far as they are examined */

static const struct fuse_lowlevel_ops *usual;

/* What a request is about. */
enum subject {
	ABOUT_NOTHING_SHARED,
	ABOUT_DIRECTORY,
	ABOUT_DATABASE,
	ABOUT_EMPTY_FILE, /* which SQLite may be making a database of */
	ABOUT_SHM_LOCK,
	ABOUT_OTHER, /* a regular file, a name that does not exist, a listing, another lock */
};

/* The arguments that a struct fsd_pend has no place for. Its `kept` owns a copy. */
struct call {
	enum { LOOKUP, GETATTR, OPEN, READDIR, READ, SETLK } op;
	enum subject subject;
	bool has_fi;
	struct fuse_file_info fi;
	struct flock lock;
	int sleeps;
};

static struct call *call_of(const struct fsd_pend *pend)
{
	return (struct call *)pend->kept;
}

static void handle(fuse_req_t req, const struct fsd_pend *args, struct call *call)
{
	struct fuse_file_info *fi = call->has_fi ? &call->fi : NULL;

	switch (call->op) {
	case LOOKUP:
		usual->lookup(req, args->parent, args->name);
		break;
	case GETATTR:
		usual->getattr(req, args->ino, fi);
		break;
	case OPEN:
		usual->open(req, args->ino, fi);
		break;
	case READDIR:
		usual->readdir(req, args->ino, args->size, (off_t)args->off, fi);
		break;
	case READ:
		usual->read(req, args->ino, args->size, (off_t)args->off, fi);
		break;
	case SETLK:
		usual->setlk(req, args->ino, fi, &call->lock, call->sleeps);
		break;
	}
}

/* ---- waiting ------------------------------------------------------------------------------------ */

/* Is `path` that of the file, or of a directory above it? */
static bool leads_to(const char *path, const struct wrep_file *file)
{
	const char *name = wrep_file_name(file);
	const size_t len = strlen(path);

	return !strncmp(name, path, len) && (!name[len] || name[len] == '/');
}

/* Has the process locked a database with a rollback journal at or below `path`? wrep_paths_hold() is in force. */
static bool has_locked_below(struct fsd *fs, pid_t process, const char *path)
{
	uint64_t numbers[LOCKED_FILES_MAX];
	const size_t count = wrep_locks_of(fs->wrep, process, numbers, LOCKED_FILES_MAX);
	bool has = false;

	for (size_t i = 0; i < count && i < LOCKED_FILES_MAX && !has; i++) {
		struct fsd_inode *inode = fsd_inode_find(fs, numbers[i]);

		if (!inode)
			continue;
		has = inode->file && leads_to(path, inode->file) &&
		      wrep_file_has_rollback_journal(inode->file);
		fsd_inode_unref(fs, inode);
	}
	return has;
}

/* Could the request be a step of SQLite's way to a database that it has locked, or to its side files? */
static bool is_within_transaction(const struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);
	struct fsd *fs = pend->fs;
	struct fsd_inode *inode;
	const char *path = pend->new_name;
	pid_t process;
	bool is;

	if ((call->op != LOOKUP && call->op != GETATTR) || call->subject == ABOUT_OTHER)
		return false;
	process = pend->tid ? fsd_process_of(pend->tid) : 0;
	inode = call->op == GETATTR ? fsd_inode_find(fs, pend->ino) : NULL;
	wrep_paths_hold(fs->wrep);
	if (inode)
		path = inode->dir ? wrep_dir_path(inode->dir) : wrep_file_name(inode->file);
	is = path && has_locked_below(fs, process, path);
	wrep_paths_let_go(fs->wrep);
	if (inode)
		fsd_inode_unref(fs, inode);
	return is;
}

/* Parks the request while the node is stale. Returns as wrep_wait_fresh(), or -EAGAIN for a lock of a -shm. */
static int await_fresh(struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);
	const int rv = wrep_wait_fresh(pend->fs->wrep, &pend->op);

	if (rv != WREP_AGAIN)
		return rv;
	if (call->subject == ABOUT_SHM_LOCK)
		return -EAGAIN;
	if (is_within_transaction(pend))
		return 0;
	fsd_pend_count(pend, false);
	return rv;
}

/* Passes a request that has waited for a fresh node on to its usual handler, or answers it with the error `result`. When the
 * lookup of a known name fails, the kernel detaches all mounts beneath it. So a directory is always found, and the request
 * for its attributes fails instead. */
static void reply(struct fsd_pend *pend, int result)
{
	static struct fsd_log_limit limit;
	struct call *call = call_of(pend);

	if (!result || (call->op == LOOKUP && call->subject == ABOUT_DIRECTORY)) {
		handle(pend->req, pend, call);
		return;
	}
	if (result == -ETIMEDOUT)
		fsd_log_limited(&limit, 'W',
				"refused a read: this node is stale, and is mounted with "
				"--reads=strict; dqlitefs status gives the reason tid=%d",
				(int)pend->tid);
	fuse_reply_err(pend->req, -result);
}

/* Queues the request for a task: raftlog's thread may be the caller, and must not wait for the disk. */
static void caught_up(struct wrep_op *op, int result)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_TO_READ,
						     .start = await_fresh,
						     .reply = reply};
	struct fsd_pend *pend = fsd_pend_of(op);

	pend->kind = &kind;
	if (fsd_errands_push(pend->fs->caught_up, pend))
		fsd_pend_unref(pend);
	else
		fsd_request_run(pend, &kind);
}

/* Catches up, as wrep_catch_up(), except for names of directories and databases: writers wait for this node to show those. */
static int catch_up(struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);
	struct fsd_inode *inode;
	int rv;

	if (call->op == READDIR)
		return wrep_catch_up(pend->fs->wrep, "", &pend->op);
	if (call->op == LOOKUP && call->subject != ABOUT_DIRECTORY &&
	    call->subject != ABOUT_DATABASE)
		return wrep_catch_up(pend->fs->wrep, pend->new_name, &pend->op);
	if (call->op != OPEN || !(inode = fsd_inode_find(pend->fs, pend->ino)))
		return 0;
	rv = wrep_catch_up_file(inode->file, &pend->op);
	fsd_inode_unref(pend->fs, inode);
	return rv;
}

static int start(struct fsd_pend *pend)
{
	const int rv = await_fresh(pend);

	if (rv)
		return rv;
	pend->op.done = caught_up;
	return catch_up(pend) == WREP_PENDING ? WREP_PENDING : await_fresh(pend);
}

/* ---- what waits --------------------------------------------------------------------------------- */

static enum subject subject_of_file(struct wrep_file *file)
{
	if (wrep_file_kind(file) != WREP_DB)
		return ABOUT_NOTHING_SHARED;
	if (wrep_file_is_database(file))
		return ABOUT_DATABASE;
	return wrep_file_is_regular(file) ? ABOUT_OTHER : ABOUT_EMPTY_FILE;
}

static enum subject subject_of_path(struct wrep *w, const char *path)
{
	enum subject subject;
	struct wrep_file *file;
	struct wrep_dir *dir;

	if (!wrep_dir_lookup(w, path, &dir)) {
		wrep_dir_unref(dir);
		return ABOUT_DIRECTORY;
	}
	if (!wrep_name_is_shared(w, path))
		return ABOUT_NOTHING_SHARED;
	if (wrep_lookup(w, path, &file))
		return ABOUT_OTHER;
	subject = subject_of_file(file);
	wrep_file_unref(file);
	/* Another node may have given the name of an undecided file to a replicated one. */
	return subject == ABOUT_NOTHING_SHARED ? ABOUT_EMPTY_FILE : subject;
}

static enum subject subject_of_name(struct fsd *fs, fuse_ino_t parent, const char *name,
				    char path[FSD_PATH_SIZE])
{
	enum subject subject = ABOUT_OTHER;

	if (!strcmp(name, ".") || fsd_is_hidden(parent, name) ||
	    (parent == FUSE_ROOT_ID && !strcmp(name, FSD_STATUS_SOCKET)))
		return ABOUT_NOTHING_SHARED;
	wrep_paths_hold(fs->wrep);
	if (fsd_path(fs, parent, name, path))
		path[0] = '\0';
	else
		subject = subject_of_path(fs->wrep, path);
	wrep_paths_let_go(fs->wrep);
	return subject;
}

static enum subject subject_of_inode(const struct fsd_inode *inode, const struct call *call)
{
	enum subject subject;

	if (!inode->file)
		return call->op == GETATTR ? ABOUT_DIRECTORY : ABOUT_NOTHING_SHARED;
	if (call->op == SETLK && !wrep_lock_begins_read(inode->file, (uint64_t)call->lock.l_start))
		return ABOUT_NOTHING_SHARED;
	if (call->op == SETLK)
		return wrep_file_kind(inode->file) == WREP_SHM ? ABOUT_SHM_LOCK : ABOUT_OTHER;
	subject = subject_of_file(inode->file);
	/* SQLite asks for the size inside a transaction, which its lock call has admitted. */
	return subject == ABOUT_DATABASE && call->op != OPEN ? ABOUT_NOTHING_SHARED : subject;
}

static enum subject subject_of(struct fsd *fs, const struct fsd_pend *args, const struct call *call,
			       char path[FSD_PATH_SIZE])
{
	struct fsd_inode *inode;
	enum subject subject;

	if (call->op == LOOKUP)
		return subject_of_name(fs, args->parent, args->name, path);
	if (call->op == READDIR)
		return ABOUT_OTHER;
	inode = fsd_inode_find(fs, args->ino);
	if (!inode)
		return ABOUT_NOTHING_SHARED;
	subject = subject_of_inode(inode, call);
	fsd_inode_unref(fs, inode);
	return subject;
}

static bool is_own_thread(pid_t tid)
{
	return tid && !tgkill(getpid(), tid, 0);
}

static void admit(fuse_req_t req, struct fsd_pend *args, struct call *call,
		  const struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_TO_READ,
						     .start = start,
						     .reply = reply};
	struct fsd *fs = fsd_of(req);
	char path[FSD_PATH_SIZE];
	struct fsd_pend *pend;
	struct call *copy;

	call->has_fi = fi;
	if (fi)
		call->fi = *fi;
	if (fsd_enter_as(fs, req, false)) {
		call->subject = subject_of(fs, args, call, path);
		fsd_leave(fs);
	}
	if (call->subject == ABOUT_NOTHING_SHARED || is_own_thread(fuse_req_ctx(req)->pid)) {
		handle(req, args, call);
		return;
	}
	args->new_name = call->op == LOOKUP ? path : NULL;
	copy = malloc(sizeof(*copy));
	args->kept = (char *)copy;
	pend = copy ? fsd_pend_new(req, args) : NULL;
	args->new_name = NULL;
	if (!pend) {
		free(copy);
		fuse_reply_err(req, ENOMEM);
		return;
	}
	*copy = *call;
	fsd_request_run(pend, &kind);
}

/* ---- the operations ----------------------------------------------------------------------------- */

static void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	admit(req, &(struct fsd_pend){.parent = parent, .name = name}, &(struct call){.op = LOOKUP},
	      NULL);
}

static void op_getattr(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	admit(req, &(struct fsd_pend){.ino = ino}, &(struct call){.op = GETATTR}, fi);
}

static void op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	admit(req, &(struct fsd_pend){.ino = ino}, &(struct call){.op = OPEN}, fi);
}

/* Makes the first READDIR of a listing wait until the node is fresh. The later ones only continue that listing. */
static void op_readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
		       struct fuse_file_info *fi)
{
	if (off)
		usual->readdir(req, ino, size, off, fi);
	else
		admit(req, &(struct fsd_pend){.ino = ino, .size = size},
		      &(struct call){.op = READDIR}, fi);
}

/* Makes a READ that bypasses the page cache wait until the node is fresh. The kernel names a lock owner only in such a read. */
static void op_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
		    struct fuse_file_info *fi)
{
	if (!fi->lock_owner)
		usual->read(req, ino, size, off, fi);
	else
		admit(req, &(struct fsd_pend){.ino = ino, .size = size, .off = (uint64_t)off},
		      &(struct call){.op = READ}, fi);
}

/* Makes a request for a read lock wait until the node is fresh. SQLite takes ETIMEDOUT for a lock that is busy, so it knows
 * that nothing has happened. */
static void op_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *lock,
		     int sleeps)
{
	if (lock->l_type != F_RDLCK)
		usual->setlk(req, ino, fi, lock, sleeps);
	else
		admit(req, &(struct fsd_pend){.ino = ino},
		      &(struct call){.op = SETLK, .lock = *lock, .sleeps = sleeps}, fi);
}

const struct fuse_lowlevel_ops *fsd_strict_ops(const struct fuse_lowlevel_ops *ops)
{
	static struct fuse_lowlevel_ops strict;

	usual = ops;
	strict = *ops;
	strict.lookup = op_lookup;
	strict.getattr = op_getattr;
	strict.open = op_open;
	strict.readdir = op_readdir;
	strict.read = op_read;
	strict.setlk = op_setlk;
	return &strict;
}
