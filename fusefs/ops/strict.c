/* Strict reads: a request that reads reaches its handler only after the node has been fresh.
 *
 *	arrives ──→ waits until the node is fresh ──→ catches up ──→ the same wait ──→ the usual handler
 *	                           │                                       │
 *	                           └──────────→ the commit timeout ←───────┘
 *
 * One fresh moment during a call is enough: what the node shows afterwards is no older. Only changes that no writer waits for
 * need the catching up (reads.h). If that gives up, the node is stale, and the second wait lasts until it has caught up after all.
 *
 * Programs take any error of a lookup or stat for "no such file", and then overwrite the file. So after the commit timeout:
 *
 *  - A known directory or database is confirmed. An open that follows on a fresh node makes the kernel walk the path again.
 *  - A request about a regular file or an unknown name *lingers*: it waits on until the node is fresh, or its caller is killed.
 *  - Any other fails with ETIMEDOUT. An open of a database, or with O_CREAT, first lingers until its own thread has waited
 *    for that long.
 *
 * The kernel locks the directory during a lookup. One creation would queue behind a lingering lookup, and all other calls behind
 * that. So the lookup is *sent back* with ESTALE. The kernel walks the path again, and asks for the attributes of a directory on
 * the way, without a lock. That request lingers instead. A lookup is sent back before the timeout if the node needs the lock to
 * become fresh.
 *
 * A paused daemon cannot empty the kernel's caches. So the kernel uses shared names and attributes only under the read lease
 * (core/leased.h), except for the attributes of open databases. Regular files bypass the page cache (open.c). Each of SQLite's read
 * transactions begins with a lock call.
 *
 * These requests never wait:
 *
 *  - The daemon's own, by which the node catches up.
 *  - Those about side files, local files, the status socket and the top directory. No other node changes these.
 *  - Those that fill the page cache. They keep pages locked that the applier has to drop.
 *  - The way of one of our commands through known directories.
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
#include <sys/param.h>
#include <unistd.h>
#include "base/log.h"
#include "base/process.h"
#include "core/admission.h"
#include "core/caller.h"
#include "core/catch_up.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/leased.h"
#include "core/moved.h"
#include "core/name_cache.h"
#include "core/request.h"
#include "core/signals.h"
#include "locks.h"
#include "mount/status_socket.h"
#include "ops/lookup.h"
#include "reads.h"
#include "strict_reads.h"

#define LOCKED_FILES_MAX 256 /* of one process, as far as they are examined */
#define LOOK_MS 100	     /* how often a lingering request looks at the node and for signals */
#define SAME_CALL_MS 1000    /* SQLite and the kernel repeat a refused request sooner than this */
#define FOREVER UINT64_MAX

static const struct fuse_lowlevel_ops *usual;

/* What a request is about. */
enum subject {
	ABOUT_NOTHING_SHARED,
	ABOUT_DIRECTORY,
	ABOUT_DATABASE,
	ABOUT_EMPTY_FILE, /* which SQLite may be making a database of */
	ABOUT_SHM_LOCK,
	ABOUT_REGULAR_FILE,
	ABOUT_UNKNOWN_NAME,
	ABOUT_OTHER, /* a listing, another lock */
};

/* The arguments that a struct fsd_pend has no place for. Its `kept` owns a copy. */
struct call {
	enum { LOOKUP, GETATTR, OPEN, OPENDIR, READDIR, READ, SETLK } op;
	enum subject subject;
	bool has_database_name;
	bool is_retry; /* of a lookup that was sent back, which the kernel would not repeat again */
	bool has_waited;
	uint64_t until_ms;     /* it lingers until then; 0: it does not */
	uint64_t unblocked_ms; /* when it last was in no expiry's way */
	struct fsd_last_wait *thread;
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
	case OPENDIR:
		usual->opendir(req, args->ino, fi);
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

	if ((call->op != LOOKUP && call->op != GETATTR && call->op != OPENDIR) ||
	    call->subject == ABOUT_REGULAR_FILE || call->subject == ABOUT_UNKNOWN_NAME)
		return false;
	process = pend->tid ? fsd_process_of(pend->tid) : 0;
	inode = call->op != LOOKUP ? fsd_inode_find(fs, pend->ino) : NULL;
	wrep_paths_hold(fs->wrep);
	if (inode)
		path = inode->dir ? wrep_dir_path(inode->dir) : wrep_file_name(inode->file);
	is = path && has_locked_below(fs, process, path);
	wrep_paths_let_go(fs->wrep);
	if (inode)
		fsd_inode_unref(fs, inode);
	return is;
}

/* Our commands look at the mount to find faults, so they must get an answer. */
static bool is_own_command(pid_t tid)
{
	char name[32];

	fsd_process_name(fsd_process_of(tid), name, sizeof(name));
	return !strcmp(name, "dqlitefs");
}

/* Does one of our commands walk through a known directory? `mount` and `umount` do so for the binds, also without a majority. */
static bool is_way_of_command(const struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);

	return call->subject == ABOUT_DIRECTORY && (call->op == LOOKUP || call->op == GETATTR) &&
	       pend->tid && is_own_command(pend->tid);
}

static void note_wait(const struct fsd_pend *pend)
{
	static const char *const names[] = {
		[LOOKUP] = "lookup",   [GETATTR] = "lookup", [OPEN] = "open", [OPENDIR] = "listing",
		[READDIR] = "listing", [READ] = "read",	     [SETLK] = "lock"};
	struct call *call = call_of(pend);

	if (!call->has_waited && pend->request.arrived_ms > call->thread->ended_ms + SAME_CALL_MS)
		call->thread->began_ms = pend->request.arrived_ms;
	call->has_waited = true;
	call->thread->call = names[call->op];
}

static void note_end(struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);

	if (!call->has_waited)
		return;
	call->thread->ended_ms = rlog_clock_ms();
	call->thread->call = NULL;
}

/* Parks a lingering request for a moment. WREP_AGAIN, -EINTR or -ETIMEDOUT. A lookup that could not be sent back may hold the
 * directory's lock. It gives up for an expiry that does not end, because the node may need that to become fresh. */
static int linger(struct fsd_pend *pend)
{
	struct call *call = call_of(pend);
	const uint64_t now_ms = rlog_clock_ms();

	if (call->op != LOOKUP || !call->unblocked_ms || !fsd_moved_is_busy())
		call->unblocked_ms = now_ms;
	if (fsd_signals_has(pend))
		return -EINTR;
	if (now_ms >= call->until_ms ||
	    now_ms >= call->unblocked_ms + pend->fs->commit_timeout_ms ||
	    fsd_signals_is_overdue(pend))
		return -ETIMEDOUT;
	return wrep_wait_change(&pend->op, NULL, 0, LOOK_MS);
}

static int begin_wait(struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);

	if (call->op == SETLK && !call->sleeps)
		return wrep_wait_fresh_to_lock(pend->fs->wrep, &pend->op);
	/* A directory is never sent back: see is_confirmed(). */
	if (call->op == LOOKUP && !call->is_retry && call->subject != ABOUT_DIRECTORY)
		return wrep_wait_fresh_to_look_up(pend->fs->wrep, &pend->op);
	return wrep_wait_fresh(pend->fs->wrep, &pend->op);
}

/* Parks the request while the node is stale. Returns as wrep_wait_fresh() or linger(), or -EAGAIN for a lock of a -shm. */
static int await_fresh(struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);
	const int rv = begin_wait(pend);

	if (rv != WREP_AGAIN)
		return rv;
	if (call->subject == ABOUT_SHM_LOCK)
		return -EAGAIN;
	if (!call->until_ms && is_within_transaction(pend))
		return 0;
	if (is_way_of_command(pend)) {
		call->thread->is_unconfirmed = true;
		return 0;
	}
	note_wait(pend);
	fsd_pend_count(pend, false);
	return call->until_ms ? linger(pend) : rv;
}

/* ---- after the commit timeout ------------------------------------------------------------------- */

static void begin(fuse_req_t req, struct fsd_pend *args, const struct call *call);

/* Is the request about what SQLite would take for a database, although the node knows no such content? */
static bool may_be_database(const struct call *call)
{
	return call->has_database_name &&
	       (call->subject == ABOUT_EMPTY_FILE || call->subject == ABOUT_UNKNOWN_NAME);
}

/* Until when the request may linger; 0: not at all. */
static uint64_t patience_of(const struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);
	const uint64_t own_timeout_ms = call->thread->began_ms + pend->fs->commit_timeout_ms;
	enum fsd_intent intent;

	if (call->subject == ABOUT_DIRECTORY || call->subject == ABOUT_OTHER)
		return 0;
	if (!pend->tid) /* nothing would tell that it is killed */
		return 0;
	intent = call->op == LOOKUP ? fsd_process_intent(pend->tid) : FSD_READS_NAME;
	if (intent == FSD_CHANGES_NAME) /* the kernel does not repeat each such lookup */
		return 0;
	if (call->subject == ABOUT_DATABASE || may_be_database(call))
		return call->op == OPEN || call->subject == ABOUT_UNKNOWN_NAME ? own_timeout_ms : 0;
	if (is_own_command(pend->tid))
		return 0;
	return intent == FSD_MAY_CREATE_NAME ? own_timeout_ms : FOREVER;
}

/* Sends a lookup back if it can, or else begins the request again. */
static void repeat(struct fsd_pend *pend, const struct call *call)
{
	if (call->op == LOOKUP && !call->is_retry) {
		call->thread->sent_back = fsd_moved_name_hash(pend->parent, pend->name);
		call->thread->retry_until_ms = call->until_ms;
		fuse_reply_err(pend->req, ESTALE);
		return;
	}
	begin(pend->req,
	      &(struct fsd_pend){.ino = pend->ino,
				 .parent = pend->parent,
				 .name = pend->name,
				 .new_name = pend->new_name,
				 .size = pend->size,
				 .off = pend->off,
				 .request.arrived_ms = pend->request.arrived_ms},
	      call);
}

/* Lets a request that has timed out linger, or sends it back. False: it may not, and is still to be answered. */
static bool waits_on(struct fsd_pend *pend)
{
	struct call call = *call_of(pend);

	call.until_ms = patience_of(pend);
	if (call.until_ms <= rlog_clock_ms())
		return false;
	repeat(pend, &call);
	return true;
}

/* Sends back a lookup that may be in the way of an expiry. One that the kernel would not repeat waits on. */
static void give_way(struct fsd_pend *pend)
{
	struct call call = *call_of(pend);

	call.is_retry = !pend->tid || fsd_process_intent(pend->tid) == FSD_CHANGES_NAME;
	if (!call.is_retry)
		call.until_ms = MAX(patience_of(pend),
				    pend->request.arrived_ms + pend->fs->commit_timeout_ms);
	repeat(pend, &call);
}

/* Is it the lookup of an unlink on a full disk? If all disks are full, only a removal lets the node become fresh. The Raft log
 * refuses it if the file has lost that name. */
static bool may_make_room(const struct fsd_pend *pend)
{
	struct wrep_reads_status reads;

	wrep_reads_status(pend->fs->wrep, &reads);
	return call_of(pend)->op == LOOKUP && reads.staleness == WREP_STALE_NO_SPACE &&
	       fsd_process_is_unlinking(pend->tid);
}

/* Does a stale node answer the request with what it knows? When the lookup of a known name fails, the kernel also detaches all
 * mounts beneath it. */
static bool is_confirmed(const struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);

	if ((call->op != LOOKUP && call->op != GETATTR) || call->subject == ABOUT_UNKNOWN_NAME)
		return false;
	if (may_make_room(pend))
		return true;
	if (call->subject == ABOUT_DATABASE || may_be_database(call))
		return fsd_process_intent(pend->tid) != FSD_CHANGES_NAME;
	return call->subject == ABOUT_DIRECTORY;
}

/* Makes the kernel walk the path of an open again if only a stale node has confirmed its beginning: -ESTALE, or 0. */
static int check_path(const struct call *call)
{
	if (call->op == OPEN || call->op == OPENDIR)
		return atomic_exchange(&call->thread->is_unconfirmed, false) ? -ESTALE : 0;
	if (call->until_ms && call->subject == ABOUT_DIRECTORY) /* that begins a repeated walk */
		call->thread->is_unconfirmed = false;
	return 0;
}

static void log_refusal(const struct fsd_pend *pend)
{
	static struct fsd_log_limit limit;
	char text[FSD_OPENS_REASON_SIZE];
	const char *reason = fsd_opens_reason(pend->fs, text);

	fsd_log_limited(&limit, 'W', "refused a read: this node is stale: %s name=%s tid=%d",
			reason ? reason : "dqlitefs status gives the reason",
			pend->new_name ? pend->new_name : "", (int)pend->tid);
}

/* Passes a request that has waited for a fresh node on to its usual handler, or answers it with the error `result`. */
static void reply(struct fsd_pend *pend, int result)
{
	struct call *call = call_of(pend);

	if (result == -EBUSY) {
		give_way(pend);
		return;
	}
	if (result == -ETIMEDOUT && !call->until_ms && waits_on(pend))
		return;
	if (result && is_confirmed(pend)) {
		call->thread->is_unconfirmed = true;
		result = 0;
	} else if (!result) {
		result = check_path(call);
	}
	if (result == -ETIMEDOUT)
		log_refusal(pend);
	if (result)
		fuse_reply_err(pend->req, -result);
	else
		handle(pend->req, pend, call);
}

/* ---- catching up -------------------------------------------------------------------------------- */

/* Queues the request for a task: raftlog's thread may be the caller, and must not wait for the disk. */
static void caught_up(struct wrep_op *op, int result)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_TO_READ,
						     .start = await_fresh,
						     .reply = reply,
						     .ends = note_end};
	struct fsd_pend *pend = fsd_pend_of(op);

	pend->kind = &kind;
	if (fsd_errands_push(pend->fs->caught_up, pend))
		fsd_pend_unref(pend);
	else
		fsd_request_run(pend, &kind);
}

/* Catches up, as wrep_catch_up(), except for what writers wait for: the names of databases, and all that is watched. */
static int catch_up(struct fsd_pend *pend)
{
	const struct call *call = call_of(pend);
	struct fsd_inode *inode;
	int rv = 0;

	if (call->op == READDIR && !fsd_name_cache_look(pend->fs, pend->ino).is_watched)
		return wrep_catch_up(pend->fs->wrep, "", &pend->op);
	if (call->op == LOOKUP && call->subject != ABOUT_DATABASE &&
	    fsd_lookup_is_shared(pend->fs, pend->parent, pend->name))
		return wrep_catch_up(pend->fs->wrep, pend->new_name, &pend->op);
	if (call->op == LOOKUP || call->op == READDIR || call->op == SETLK ||
	    call->subject == ABOUT_DIRECTORY || !(inode = fsd_inode_find(pend->fs, pend->ino)))
		return 0;
	/* No watch covers a commit to a database. */
	if (call->subject == ABOUT_DATABASE)
		rv = wrep_catch_up_file(inode->file, &pend->op);
	else if (fsd_name_cache_cover(inode) != FSD_COVERED)
		rv = call->op == OPEN ? wrep_catch_up_file(inode->file, &pend->op)
				      : wrep_catch_up_open_file(inode->file, &pend->op);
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
	return wrep_file_is_regular(file) ? ABOUT_REGULAR_FILE : ABOUT_EMPTY_FILE;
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
		return ABOUT_UNKNOWN_NAME;
	subject = subject_of_file(file);
	wrep_file_unref(file);
	/* Another node may have given the name of an undecided file to a replicated one. */
	return subject == ABOUT_NOTHING_SHARED ? ABOUT_EMPTY_FILE : subject;
}

static enum subject subject_of_name(struct fsd *fs, fuse_ino_t parent, const char *name,
				    char path[FSD_PATH_SIZE])
{
	enum subject subject = ABOUT_UNKNOWN_NAME;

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
		return ABOUT_DIRECTORY;
	if (call->op == SETLK && !wrep_lock_begins_read(inode->file, (uint64_t)call->lock.l_start))
		return ABOUT_NOTHING_SHARED;
	if (call->op == SETLK)
		return wrep_file_kind(inode->file) == WREP_SHM ? ABOUT_SHM_LOCK : ABOUT_OTHER;
	subject = subject_of_file(inode->file);
	/* SQLite asks for the size inside a transaction, which its lock call has admitted. */
	if (subject == ABOUT_DATABASE && call->op != OPEN &&
	    !(call->op == GETATTR && fsd_is_closed_database(inode)))
		return ABOUT_NOTHING_SHARED;
	return subject;
}

static enum subject subject_of(struct fsd *fs, const struct fsd_pend *args, struct call *call,
			       char path[FSD_PATH_SIZE])
{
	struct fsd_inode *inode;
	enum subject subject;

	if (call->op == LOOKUP) {
		subject = subject_of_name(fs, args->parent, args->name, path);
		call->has_database_name =
			(subject == ABOUT_EMPTY_FILE || subject == ABOUT_UNKNOWN_NAME) &&
			wrep_name_suits_database(fs->wrep, path);
		return subject;
	}
	if (call->op == READDIR)
		return ABOUT_OTHER;
	inode = fsd_inode_find(fs, args->ino);
	if (!inode)
		return ABOUT_NOTHING_SHARED;
	subject = subject_of_inode(inode, call);
	if (subject == ABOUT_EMPTY_FILE) {
		wrep_paths_hold(fs->wrep);
		call->has_database_name =
			wrep_name_suits_database(fs->wrep, wrep_file_name(inode->file));
		wrep_paths_let_go(fs->wrep);
	}
	fsd_inode_unref(fs, inode);
	return subject;
}

static bool is_own_thread(pid_t tid)
{
	return tid && !tgkill(getpid(), tid, 0);
}

static void begin(fuse_req_t req, struct fsd_pend *args, const struct call *call)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_TO_READ,
						     .start = start,
						     .reply = reply,
						     .ends = note_end};
	struct call *copy = call->thread ? malloc(sizeof(*copy)) : NULL;
	struct fsd_pend *pend;

	args->kept = (char *)copy;
	pend = copy ? fsd_pend_new(req, args) : NULL;
	if (!pend) {
		free(copy);
		fuse_reply_err(req, ENOMEM);
		return;
	}
	*copy = *call;
	if (args->request.arrived_ms)
		pend->request.arrived_ms = args->request.arrived_ms;
	fsd_request_run(pend, &kind);
}

/* Recognizes the requests by which the kernel repeats a lookup that was sent back. */
static void follow_retry(const struct fsd_pend *args, struct call *call)
{
	struct fsd_last_wait *thread = call->thread;

	if (call->op == GETATTR && thread->retry_until_ms) {
		const uint64_t until_ms = atomic_exchange(&thread->retry_until_ms, 0);

		if (rlog_clock_ms() > thread->ended_ms + SAME_CALL_MS)
			return; /* it may belong to a later call; a repeated lookup lingers by itself */
		call->until_ms = until_ms;
		call->subject = ABOUT_DIRECTORY; /* also the top one */
	} else if (call->op == LOOKUP && thread->sent_back &&
		   thread->sent_back == fsd_moved_name_hash(args->parent, args->name)) {
		/* Without a GETATTR in between it is the same walk: the kernel has dropped the name that it had. */
		call->is_retry = !atomic_exchange(&thread->retry_until_ms, 0);
		thread->sent_back = 0;
	}
}

/* Can the request go on without a record? A lock call has nothing to catch up with, and begins every transaction. */
static bool passes_at_once(struct fsd *fs, const struct call *call)
{
	return call->op == SETLK && call->subject != ABOUT_NOTHING_SHARED && !fs->removed &&
	       wrep_is_fresh(fs->wrep);
}

static void admit(fuse_req_t req, struct fsd_pend *args, struct call *call,
		  const struct fuse_file_info *fi)
{
	const pid_t tid = fuse_req_ctx(req)->pid;
	struct fsd_caller *caller = fsd_caller_of(tid);
	struct fsd *fs = fsd_of(req);
	char path[FSD_PATH_SIZE];
	bool passes = false;

	call->has_fi = fi;
	if (fi)
		call->fi = *fi;
	if (fsd_enter_as(fs, req, false)) {
		call->subject = subject_of(fs, args, call, path);
		passes = passes_at_once(fs, call);
		fsd_leave(fs);
	}
	call->thread = caller ? &caller->wait : NULL;
	if (caller)
		follow_retry(args, call);
	if (passes || call->subject == ABOUT_NOTHING_SHARED || is_own_thread(tid)) {
		handle(req, args, call);
		return;
	}
	args->new_name = call->op == LOOKUP ? path : NULL;
	begin(req, args, call);
	args->new_name = NULL;
}

/* ---- the operations ----------------------------------------------------------------------------- */

static void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	admit(req, &(struct fsd_pend){.parent = parent, .name = name}, &(struct call){.op = LOOKUP},
	      NULL);
}

static void op_getattr(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	fsd_leased_begin(req, ino);
	admit(req, &(struct fsd_pend){.ino = ino}, &(struct call){.op = GETATTR}, fi);
	fsd_leased_end();
}

static void op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	admit(req, &(struct fsd_pend){.ino = ino}, &(struct call){.op = OPEN}, fi);
}

static void op_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	admit(req, &(struct fsd_pend){.ino = ino}, &(struct call){.op = OPENDIR}, fi);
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
	strict.opendir = op_opendir;
	strict.readdir = op_readdir;
	strict.read = op_read;
	strict.setlk = op_setlk;
	return &strict;
}
