/* See catch_up.h. */
#include "core/catch_up.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/log.h"
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/request.h"
#include "guarded.h"
#include "reads.h"

/* ---- after the start ---------------------------------------------------------------------------- */

/* Opens and lookups wait until the node has caught up, or end with ETIMEDOUT (requests.h). The answer for an unknown name
 * must not be ENOENT, on which SQLite makes a new database.
 *
 * A name that the node knows from before it started, and what a directory held then, it tells as soon as it does
 * not look as if it would know better in a moment: after some election timeouts without progress. An open of
 * such a name waits, and finds what the others have made of it.
 */

struct fsd_catch_up {
	pthread_mutex_t lock;				 /* a leaf */
	char failed[WREP_PATH_MAX + 1] GUARDED_BY(lock); /* see fsd_opens_take_failure() */
};

struct fsd_catch_up *fsd_catch_up_new(void)
{
	struct fsd_catch_up *c = calloc(1, sizeof(*c));

	if (c)
		pthread_mutex_init(&c->lock, NULL);
	return c;
}

int fsd_catch_up_wait(struct fsd_pend *pend, bool is_known)
{
	pend->request.reads_names = true;
	pend->request.catch_up_ms = is_known ? pend->fs->names_timeout_ms : 0;
	return wrep_wait_ready(pend->fs->wrep, &pend->op);
}

const char *fsd_opens_reason(struct fsd *fs, char out[FSD_OPENS_REASON_SIZE])
{
	char advice[FSD_ADVICE_SIZE];
	struct rlog_status status;
	struct wrep_health health;

	wrep_health(fs->wrep, &health);
	out[0] = '\0';
	if (health.state == WREP_SERVING)
		return NULL;
	rlog_status(wrep_log(fs->wrep), &status);
	if (fsd_contact_has_leader(&status))
		snprintf(
			out, FSD_OPENS_REASON_SIZE,
			"it is receiving the missing data from the leader; if that stalls, see the "
			"daemon logs of both nodes");
	else
		snprintf(out, FSD_OPENS_REASON_SIZE, "it knows of no leader, and %s",
			 fsd_contact_advice(&status, advice));
	return out;
}

bool fsd_opens_is_node_fault(int error)
{
	return error == EMFILE || error == ENFILE || error == ENOMEM || error == EPERM ||
	       error == EACCES || error == EIO || error == ENOSYS || error == EOPNOTSUPP;
}

/* Notes the database of a failed open. A side file stands for its database, because it may not exist itself. */
static void note_failure(const struct fsd_pend *pend, const char *name)
{
	struct fsd_catch_up *c = pend->fs->catch_up;
	struct wrep_file *file = pend->handle->inode ? pend->handle->inode->file : NULL;
	const char *end;
	enum wrep_kind kind;

	if (!name || !wrep_name_kind(pend->fs->wrep, name, &kind))
		return;
	if (kind == WREP_WAL || kind == WREP_SHM || kind == WREP_JOURNAL)
		end = strrchr(name, '-');
	else
		end = file && wrep_file_is_database(file) ? strchr(name, '\0') : NULL;
	if (!end)
		return;
	pthread_mutex_lock(&c->lock);
	snprintf(c->failed, sizeof(c->failed), "%.*s", (int)(end - name), name);
	pthread_mutex_unlock(&c->lock);
}

bool fsd_opens_take_failure(struct fsd *fs, char name[WREP_PATH_MAX + 1])
{
	struct fsd_catch_up *c = fs->catch_up;

	pthread_mutex_lock(&c->lock);
	strcpy(name, c->failed);
	c->failed[0] = '\0';
	pthread_mutex_unlock(&c->lock);
	return name[0];
}

void fsd_catch_up_report(const struct fsd_pend *pend, const char *path, int result)
{
	static struct fsd_log_limit limit;
	char text[FSD_OPENS_REASON_SIZE];
	const char *reason = result == -ETIMEDOUT ? fsd_opens_reason(pend->fs, text) : NULL;

	if (pend->handle && pend->handle->opener == FSD_BY_APPLICATION &&
	    fsd_opens_is_node_fault(-result))
		note_failure(pend, path);
	if (reason)
		fsd_log_limited(&limit, 'W',
				"%s failed, since this node has not caught up: %s name=%s",
				pend->request.reads_names ? "looking up a name" : "opening a file",
				reason, path ? path : "");
}

/* ---- fresh reads -------------------------------------------------------------------------------- */

/* Unless the kernel keeps a regular file's name (name_cache.h), it looks it up at every use, so an open by a path has just caught up. An
 * open through a bind mount or /proc/PID/fd has not. A table of each thread's last lookup tells the two apart.
 */

/* Threads that share a slot only catch up more often than they need to. */
#define SLOTS 1024
#define TID_BITS 22 /* of the kernel's PID_MAX_LIMIT */

static _Atomic uint64_t last_lookups[SLOTS];

static uint64_t mark(pid_t tid, uint64_t ino)
{
	return ino << TID_BITS | (uint64_t)tid;
}

void fsd_fresh_looked_up(pid_t tid, uint64_t ino)
{
	atomic_store(&last_lookups[tid % SLOTS], mark(tid, ino));
}

/* Was the thread's last lookup that of `ino`? True at most once for each lookup. */
static bool has_looked_up(pid_t tid, uint64_t ino)
{
	uint64_t expected = mark(tid, ino);

	return atomic_compare_exchange_strong(&last_lookups[tid % SLOTS], &expected, 0);
}

int fsd_fresh_start(struct fsd_pend *pend)
{
	return 0;
}

void fsd_fresh_resume(struct fsd_pend *pend)
{
	fsd_request_run(fsd_pend_ref(pend), pend->kind);
}

/* Queues the request for a task: raftlog's thread may be the caller, and must not wait for the disk or list a directory. */
static void caught_up(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);

	(void)result;
	if (!fsd_errands_push(pend->fs->caught_up, pend))
		fsd_fresh_resume(pend);
	fsd_pend_unref(pend);
}

static int catch_up_names(struct fsd_pend *pend)
{
	return wrep_catch_up(pend->fs->wrep, pend->new_name ? pend->new_name : "", &pend->op);
}

/* Catches up for the open of a regular file. That of a database waits in walrepl, where the node becomes a reader. */
static int catch_up_file(struct fsd_pend *pend)
{
	struct fsd_inode *inode = fsd_inode_find(pend->fs, pend->ino);
	enum fsd_cover cover;
	bool is_current;
	int rv = 0;

	if (!inode)
		return 0;
	cover = fsd_name_cache_cover(inode);
	is_current =
		cover == FSD_NOT_KEPT ? has_looked_up(pend->tid, pend->ino) : cover == FSD_COVERED;
	if (!is_current && inode->file && wrep_file_is_ordinary(inode->file))
		rv = wrep_catch_up_file(inode->file, &pend->op);
	fsd_inode_unref(pend->fs, inode);
	return rv;
}

static void begin(fuse_req_t req, const struct fsd_request_kind *kind, const struct fsd_pend *args,
		  int (*catch_up)(struct fsd_pend *pend))
{
	struct fsd_pend *pend = fsd_pend_new(req, args);
	struct fsd *fs = fsd_of(req);
	int rv = 0;

	if (!pend) {
		fuse_reply_err(req, ENOMEM);
		return;
	}
	assert(!pend->bytes); /* they would not outlast the handler */
	pend->kind = kind;
	pend->op.done = caught_up;
	fsd_pend_ref(pend); /* another thread may answer before `catch_up` returns */
	if (fsd_enter_as(fs, req, false)) {
		/* With strict reads the request has caught up before its handler. */
		if (!fs->strict_reads && !fsd_is_internal(fs, req) && wrep_catches_up(fs->wrep))
			rv = catch_up(pend);
		fsd_leave(fs);
	}
	if (rv != WREP_PENDING)
		fsd_request_run(pend, kind);
	fsd_pend_unref(pend);
}

void fsd_fresh_names(fuse_req_t req, const struct fsd_request_kind *kind,
		     const struct fsd_pend *args)
{
	begin(req, kind, args, catch_up_names);
}

void fsd_fresh_open(fuse_req_t req, const struct fsd_request_kind *kind,
		    const struct fsd_pend *args)
{
	begin(req, kind, args, catch_up_file);
}
