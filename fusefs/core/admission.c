#include "core/admission.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/queue.h>
#include <unistd.h>
#include "guarded.h"
#include "mount/clone.h"
#include "scope.h"

/* ---- requests in flight ------------------------------------------------------------------------- */

/* Each stage has two counters, as in sleepable RCU. New requests count in the current one. A tick switches to the
 * other counter once that is empty, so whatever remains in the previous counter began before the last switch.
 */

static struct stage {
	_Atomic unsigned current;
	_Atomic unsigned counts[2];
	unsigned ticks; /* since the last switch; belongs to the thread that ticks */
} stages[FSD_STAGES];

unsigned fsd_inflight_begin(enum fsd_stage stage)
{
	struct stage *s = &stages[stage];
	const unsigned ticket = atomic_load_explicit(&s->current, memory_order_relaxed);

	atomic_fetch_add_explicit(&s->counts[ticket], 1, memory_order_relaxed);
	return ticket;
}

void fsd_inflight_end(enum fsd_stage stage, unsigned ticket)
{
	const unsigned count =
		atomic_fetch_sub_explicit(&stages[stage].counts[ticket], 1, memory_order_relaxed);

	assert(count > 0);
}

unsigned fsd_inflight_tick(enum fsd_stage stage)
{
	struct stage *s = &stages[stage];
	const unsigned previous = !atomic_load(&s->current);

	if (atomic_load(&s->counts[previous]))
		return ++s->ticks;
	atomic_store(&s->current, previous);
	s->ticks = 0;
	return 0;
}

/* ---- entering and leaving ----------------------------------------------------------------------- */

/* A thread of the daemon that is making a call on the mount. */
struct opener {
	_Atomic bool seeks; /* so it sends its GETATTR under the kernel's lock of the file */
	pid_t tid;
	_Atomic int rights_fd; /* the file of fsd_refresh_rights(), or -1 */
	LIST_ENTRY(opener) entry;
};

struct fsd_admission {
	_Atomic enum fsd_admits admits;
	_Atomic unsigned inside;	  /* requests that have entered */
	_Atomic unsigned inside_to_write; /* those of them that may change something */
	_Atomic pid_t applier; /* FSD_ADMITS_READING: the thread that may; walrepl may be gone */
	_Atomic unsigned opener_count;
	pthread_mutex_t lock; /* a leaf; of `openers` and `left` alone */
	LIST_HEAD(, opener) openers GUARDED_BY(lock);
	pthread_cond_t left; /* once not all are admitted: the last one inside has left */
};

struct fsd_admission *fsd_admission_new(void)
{
	struct fsd_admission *a = calloc(1, sizeof(*a));

	if (!a)
		return NULL;
	pthread_mutex_init(&a->lock, NULL);
	pthread_cond_init(&a->left, NULL);
	return a;
}

struct fsd *fsd_of(fuse_req_t req)
{
	return fuse_req_userdata(req);
}

static bool is_opener(struct fsd_admission *a, pid_t tid)
{
	const struct opener *opener;
	bool is = false;

	if (!atomic_load(&a->opener_count))
		return false;
	pthread_mutex_lock(&a->lock);
	LIST_FOREACH(opener, &a->openers, entry)
		is |= opener->tid == tid;
	pthread_mutex_unlock(&a->lock);
	return is;
}

bool fsd_is_internal(struct fsd *fs, fuse_req_t req)
{
	pid_t tid = fuse_req_ctx(req)->pid;

	/* 0 is a thread of a pid namespace that the daemon does not see. */
	return tid && (tid == wrep_applier_tid(fs->wrep) || is_opener(fs->admission, tid));
}

bool fsd_is_internal_open(struct fsd *fs, fuse_req_t req)
{
	return is_opener(fs->admission, fuse_req_ctx(req)->pid);
}

static void opener_begin(struct fsd_admission *a, struct opener *self)
{
	LOCK_SCOPE(a->lock);

	self->tid = gettid();
	self->rights_fd = -1;
	self->seeks = false;
	LIST_INSERT_HEAD(&a->openers, self, entry);
	a->opener_count++;
}

static void opener_end(struct fsd_admission *a, struct opener *self)
{
	LOCK_SCOPE(a->lock);

	LIST_REMOVE(self, entry);
	a->opener_count--;
}

int fsd_open_internal(struct fsd *fs, uint64_t number)
{
	struct opener self;
	int fd;

	opener_begin(fs->admission, &self);
	fd = fsd_clone_open_file(fs->clone, number, O_RDONLY | O_CLOEXEC);
	opener_end(fs->admission, &self);
	return fd;
}

static int open_path(struct fsd *fs, uint64_t number)
{
	return fsd_clone_open_file(fs->clone, number, O_PATH | O_NOFOLLOW | O_CLOEXEC);
}

/* Reads the attributes that the kernel has cached, without a request. */
static bool read_cached(int fd, struct statx *about)
{
	return fd >= 0 &&
	       !statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_BASIC_STATS, about);
}

static off_t cached_size(struct fsd *fs, uint64_t number)
{
	AUTO_CLOSE const int fd = open_path(fs, number);
	struct statx about;

	return read_cached(fd, &about) ? (off_t)about.stx_size : -1;
}

static bool lacks_rights(int fd, const struct stat *st)
{
	struct statx about;

	return read_cached(fd, &about) &&
	       (about.stx_mode != st->st_mode || about.stx_uid != st->st_uid ||
		about.stx_gid != st->st_gid || about.stx_nlink != st->st_nlink);
}

bool fsd_refresh_rights(struct fsd *fs, uint64_t number, const struct stat *st)
{
	enum { TRIES = 8 }; /* a write or an invalidation voids the reply, as it does any other */
	struct opener self;
	struct statx about;
	int tries;

	opener_begin(fs->admission, &self);
	AUTO_CLOSE const int fd = open_path(fs, number);

	self.rights_fd = fd;
	for (tries = 0; tries < TRIES && lacks_rights(fd, st); tries++)
		if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &about))
			break;
	opener_end(fs->admission, &self);
	return tries < TRIES;
}

bool fsd_keep_kernel_size(struct fsd *fs, fuse_req_t req, bool needs_lock, struct stat *st)
{
	struct fsd_admission *a = fs->admission;
	const struct opener *opener;
	struct statx about;
	int fd = -1;

	pthread_mutex_lock(&a->lock);
	LIST_FOREACH(opener, &a->openers, entry)
		if (opener->tid == fuse_req_ctx(req)->pid && (opener->seeks || !needs_lock))
			fd = opener->rights_fd;
	pthread_mutex_unlock(&a->lock);
	if (!read_cached(fd, &about))
		return false;
	st->st_size = (off_t)about.stx_size;
	return true;
}

off_t fsd_kernel_size(struct fsd *fs, uint64_t number)
{
	struct opener self;
	off_t size;

	opener_begin(fs->admission, &self);
	size = cached_size(fs, number);
	opener_end(fs->admission, &self);
	return size;
}

void fsd_seek_internal(struct fsd *fs, int fd)
{
	struct opener self;

	opener_begin(fs->admission, &self);
	self.rights_fd = fd;
	self.seeks = true;
	lseek(fd, 0, SEEK_END);
	opener_end(fs->admission, &self);
}

bool fsd_lower_size(struct fsd *fs, uint64_t number, uint64_t size)
{
	bool is_longer = false;
	struct opener self;

	opener_begin(fs->admission, &self);
	if (cached_size(fs, number) > (off_t)size) {
		AUTO_CLOSE const int fd = fsd_open_internal(fs, number);
		char byte;

		if (fd >=
		    0) /* a cached page would serve the read; this spares any that is in use */
			posix_fadvise(fd, (off_t)(size - size % (uint64_t)getpagesize()), 0,
				      POSIX_FADV_DONTNEED);
		while (fd >= 0 && pread(fd, &byte, 1, (off_t)size) < 0 && errno == EINTR)
			;
		is_longer = fd >= 0 && cached_size(fs, number) > (off_t)size;
	}
	opener_end(fs->admission, &self);
	return !is_longer;
}

static _Thread_local unsigned depth, ticket; /* how often it is inside; its FSD_STAGE_HANDLER */
static _Thread_local unsigned
	writing_depth; /* of its outermost entry to write, which alone counts; or 0 */

/* Admits a request. Without `internal`, it is the applier's if it comes from the applier's thread. */
static bool enter(struct fsd *fs, fuse_req_t req, bool internal, bool to_write)
{
	static _Thread_local bool prepared;
	struct fsd_admission *a = fs->admission;
	enum fsd_admits admits;

	if (!prepared) {
		/* libfuse ends its ring threads with pthread_cancel(): not inside a handler. */
		pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, NULL);
		prepared = true;
	}
	if (depth++ == 0)
		ticket = fsd_inflight_begin(FSD_STAGE_HANDLER);
	atomic_fetch_add(&a->inside, 1);
	if (to_write && !writing_depth) {
		writing_depth = depth;
		atomic_fetch_add(&a->inside_to_write, 1);
	}
	admits = atomic_load(&a->admits);
	if (admits == FSD_ADMITS_ALL ||
	    (admits == FSD_ADMITS_READING &&
	     (!to_write || internal || fuse_req_ctx(req)->pid == atomic_load(&a->applier))))
		return true;
	fsd_leave(fs);
	return false;
}

bool fsd_enter_as(struct fsd *fs, fuse_req_t req, bool internal)
{
	return enter(fs, req, internal, false);
}

bool fsd_enter_to_write_as(struct fsd *fs, fuse_req_t req, bool internal)
{
	return enter(fs, req, internal, true);
}

void fsd_leave(struct fsd *fs)
{
	struct fsd_admission *a = fs->admission;
	const bool was_writing = writing_depth == depth;
	bool last = was_writing && atomic_fetch_sub(&a->inside_to_write, 1) == 1;

	assert(depth > 0); /* this thread has entered */
	if (was_writing)
		writing_depth = 0;
	if (--depth == 0)
		fsd_inflight_end(FSD_STAGE_HANDLER, ticket);
	last = atomic_fetch_sub(&a->inside, 1) == 1 || last;
	if (!last || atomic_load(&a->admits) == FSD_ADMITS_ALL)
		return;
	pthread_mutex_lock(&a->lock);
	pthread_cond_signal(&a->left);
	pthread_mutex_unlock(&a->lock);
}

bool fsd_enter(struct fsd *fs, fuse_req_t req)
{
	if (fsd_enter_as(fs, req, false))
		return true;
	fuse_reply_err(req, ENOTCONN);
	return false;
}

bool fsd_enter_to_write(struct fsd *fs, fuse_req_t req)
{
	if (fsd_enter_to_write_as(fs, req, false))
		return true;
	fuse_reply_err(req, EIO);
	return false;
}

void fsd_admission_restrict(struct fsd *fs, enum fsd_admits admits)
{
	struct fsd_admission *a = fs->admission;
	_Atomic unsigned *count = admits == FSD_ADMITS_NONE ? &a->inside : &a->inside_to_write;

	assert(admits > atomic_load(&a->admits));
	if (admits == FSD_ADMITS_READING)
		atomic_store(&a->applier, wrep_applier_tid(fs->wrep));
	atomic_store(&a->admits, admits);
	/* A request that leaves counts down first and then looks at `admits`. So either the count is 0 here, or
	 * it sees that somebody waits. */
	pthread_mutex_lock(&a->lock);
	while (atomic_load(count))
		pthread_cond_wait(&a->left, &a->lock);
	pthread_mutex_unlock(&a->lock);
}

bool fsd_admission_is_shut(struct fsd *fs)
{
	return atomic_load(&fs->admission->admits) == FSD_ADMITS_NONE;
}
