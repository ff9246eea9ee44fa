/* The record of a request that outlives its handler, and queues of such records. request.h describes its way. */
#ifndef FUSEFS_CORE_PENDING_H
#define FUSEFS_CORE_PENDING_H

#include <sys/queue.h>
#include <sys/stat.h>
#include "base/task.h"
#include "core/killpriv.h"
#include "core/refill.h"
#include "locks.h"
#include "mount/fuse.h"
#include "mount/mount.h"
#include "requests.h"

/* ---- the record --------------------------------------------------------------------------------- */

struct fsd_handle;
struct fsd_inode;
struct fsd_request_kind;

/* A write, from its arrival to its reply. ops/file.c changes it. */
struct fsd_write {
	bool cached;	     /* the kernel has put the bytes into its cache */
	bool from_mapping;   /* they are of a dirty page of a mapping */
	bool is_regular;     /* they are of a mapping of a regular file */
	bool written_back;   /* it is refused, and comes from a mapping */
	bool is_write_back;  /* cache.h counts it among those from a mapping */
	bool holds_pages;    /* cache.h counts it */
	bool is_withdrawn;   /* its bytes have left the cache, so that it may wait: after_write.h */
	bool is_unlocked;    /* it is known to keep no page of the cache locked */
	int appends;	     /* by the flags of its system call: 1, 0 or WREP_APPEND_UNKNOWN */
	unsigned padding;    /* bytes at its end that are left out: size.h */
	uint64_t stale_from; /* it has succeeded, and the cache is outdated from here to its end */
	enum fsd_refilled refilled;
};

/* A change of attributes. ops/attr.c changes it. */
struct fsd_setattr {
	bool cuts;	       /* the current attempt changes the size */
	struct wrep_attr rest; /* what it still has to do after that */
	struct stat before;    /* as the attempt found them; without a mode if that failed */
	/* A reference while cache.h counts the truncation as a write, until the record is freed; else NULL. */
	struct fsd_inode *cut_inode;
};

/* A reply that waits until pages are dropped. Only after_write.c uses it. */
struct fsd_held_reply {
	int error;
	bool repeats;  /* the write is repeated instead, if the drop succeeds */
	bool is_probe; /* see fsd_refusals_probe() */
	_Atomic bool answered;
	struct fsd_task late;
};

/* The signals of a lock request that waits. The lock of signals.c guards `unseen`. */
struct fsd_flock_wait {
	uint64_t unique;	     /* the kernel's number, if its interrupt matters; else 0 */
	_Atomic bool is_interrupted; /* that has come */
	LIST_ENTRY(fsd_pend) unseen;
	uint64_t held_since_ms; /* of mount/connection.h; or 0 */
	bool listens;		/* a handled signal may end its wait ... */
	bool has_ended_wait;	/* ... and has */
	bool is_withdrawn;	/* see fsd_signals_withdraw_locks() */
};

/* An attempt of a removal or rename. The lock of own_change.c guards it. */
struct fsd_own_change {
	LIST_ENTRY(fsd_pend) link;
	bool with_target, is_submitted;
};

/* A request's place in FSD_STAGE_PENDING (admission.h). Only fsd_pend_count() uses it. */
struct fsd_watched {
	bool is_counted;
	unsigned ticket;
};

struct fsd_pend {
	struct wrep_op op; /* first: walrepl hands this back */

	/* The arguments of the request. Each kind uses some of them. */
	uint64_t ino, parent, new_parent;
	const char *name;     /* in `parent`, or of an extended attribute */
	const char *new_name; /* in `new_parent`, or the target of a link */
	const char *bytes;  /* of a write, or of an attribute's value: see fsd_pend_keep_bytes() */
	uint64_t off, size; /* of `bytes` */
	uint64_t cut_to;    /* setattr: the new size; fallocate: the end of the range */
	int flags;	    /* of the system call; setattr: FUSE_SET_ATTR_* */
	struct wrep_attr asked;	   /* setattr; or the mode and owner of a new file */
	struct fsd_handle *handle; /* through which it came, or which it opens; or NULL */
	enum fsd_killpriv killpriv;
	struct wrep_request request; /* how it waits; a handler may set `waits_ms` */

	/* For the life of the record. */
	struct fsd *fs;
	fuse_req_t req;
	const struct fsd_request_kind *kind;
	pid_t tid; /* the thread that asks */
	_Atomic unsigned refs;
	struct fsd_watched watched;
	bool has_lost_bytes; /* there was no memory to keep them */
	char *kept;	     /* owned: the copy of `bytes`, or the path of a file that is created */
	STAILQ_ENTRY(fsd_pend) queued; /* among errands, whose lock guards it */

	/* For the current attempt. */
	struct fsd_inode *inode; /* that of `ino`: a reference, or NULL */
	bool owns_handle;	 /* an open whose handle the kernel does not have yet */

	/* The state of some kinds. It stays zero in the others. */
	struct fsd_write write;
	struct fsd_setattr setattr;
	struct fsd_held_reply held;
	struct fsd_flock_wait flock;
	struct fsd_own_change change;
	struct wrep_lock_request
		lock; /* of an fcntl lock; a FLUSH or READ has only the owner's ID */
};

static inline struct fsd_pend *fsd_pend_of(struct wrep_op *op)
{
	return (struct fsd_pend *)op;
}

/* A record with one reference, with the arguments of `args` and with copies of its names. NULL: out of memory. */
struct fsd_pend *fsd_pend_new(fuse_req_t req, const struct fsd_pend *args);
/* As fsd_pend_new(), but with the one spare record, for a write that has to be refused. NULL: another write uses it. */
struct fsd_pend *fsd_pend_spare(fuse_req_t req, const struct fsd_pend *args);

struct fsd_pend *fsd_pend_ref(struct fsd_pend *pend);
void fsd_pend_unref(struct fsd_pend *pend);

/* Sets whether the watchdog counts the request. A wait for a leader, a delegation or a lock is
 * not stuck (monitor/vitals.c). */
void fsd_pend_count(struct fsd_pend *pend, bool counts);

/* Copies `bytes` out of libfuse's buffer, which lasts only while the handler runs, unless that is done. False: no memory. */
bool fsd_pend_keep_bytes(struct fsd_pend *pend);
/* Has cache.h count a cached write until its reply, unless it does. The applier then does not wait for the write's page. */
void fsd_pend_hold_pages(struct fsd_pend *pend, struct fsd_inode *inode);
/* Prepares a request on `inode` to wait for the applier. False: it must not wait, because it is a cached write whose locked
 * page the applier may need (cache.c). */
bool fsd_pend_prepare_wait(struct fsd_pend *pend, struct fsd_inode *inode);

/* Does the request have to be refused with ENOMEM? Each record may keep a buffer for the largest request, and all
 * together may keep a quarter of the memory. The daemon's own requests are never too many. Only once inside. */
bool fsd_pend_is_too_many(const struct fsd_pend *pend);

/* ---- errands ------------------------------------------------------------------------------------ */

/* Requests that need a blocking call into the kernel before their answer. No thread that serves or ends requests may make
 * such a call, so a task makes them, one request after the other.
 */

struct fsd_errands;
struct fsd_pend;

/* A queue whose requests go through `serve`, which answers them. NULL: out of memory. It is never freed. */
struct fsd_errands *fsd_errands_new(void (*serve)(struct fsd_pend *pend));

/* Queue the request, with a reference of its own. False: the queue has stopped. [any thread; waits for nothing] */
bool fsd_errands_push(struct fsd_errands *e, struct fsd_pend *pend);

/* Serve what is queued, and accept no more. The session must still answer requests. [main thread] */
void fsd_errands_stop(struct fsd_errands *e);

#endif
