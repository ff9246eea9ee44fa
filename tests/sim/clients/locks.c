/* The kernel's byte-range locks (fs/locks.c). They never cause a request. While the daemon traces a byte, each call that
 * touches it leaves a record before it returns.
 *
 * With --locks=cluster the kernel keeps no lock, and forwards every call.
 */
#include <errno.h>
#include <stdlib.h>
#include "clients/kernel.h"

#define LAST_BYTE ((uint64_t)INT64_MAX)

static bool overlaps(const struct byte_lock *a, const struct byte_lock *b)
{
	return a->first <= b->last && b->first <= a->last;
}

static const struct byte_lock *conflict(struct inode *inode, const struct byte_lock *wanted)
{
	const struct byte_lock *held;

	LIST_FOREACH(held, &inode->locks, link)
		if (held->owner != wanted->owner && overlaps(held, wanted) &&
		    (held->is_write || wanted->is_write))
			break;
	return held;
}

static void add(struct inode *inode, const struct byte_lock *like, uint64_t first, uint64_t last)
{
	struct byte_lock *lock = sim_alloc(sizeof(*lock));

	*lock = *like;
	lock->first = first;
	lock->last = last;
	LIST_INSERT_HEAD(&inode->locks, lock, link);
}

/* Removes the bytes of `range` from the locks of its owner. Returns whether any was locked. */
static bool clear(struct inode *inode, const struct byte_lock *range)
{
	struct byte_lock *held, *next;
	bool found = false;

	for (held = LIST_FIRST(&inode->locks); held; held = next) {
		next = LIST_NEXT(held, link);
		if (held->owner != range->owner || !overlaps(held, range))
			continue;
		LIST_REMOVE(held, link);
		if (held->first < range->first)
			add(inode, held, held->first, range->first - 1);
		if (held->last > range->last)
			add(inode, held, range->last + 1, held->last);
		free(held);
		found = true;
	}
	if (found)
		sim_wake(&inode->locks);
	return found;
}

/* Adds a lock, and merges it with the adjacent locks of the same owner and type. */
static void add_merged(struct inode *inode, const struct byte_lock *wanted)
{
	struct byte_lock merged = *wanted;
	const struct byte_lock *held;

	LIST_FOREACH(held, &inode->locks, link) {
		// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): clear() unlinks what it frees
		if (held->owner != wanted->owner || held->is_write != wanted->is_write)
			continue;
		if (held->last + 1 == wanted->first)
			merged.first = held->first;
		if (held->first == wanted->last + 1)
			merged.last = held->last;
	}
	clear(inode, &merged);
	add(inode, &merged, merged.first, merged.last);
}

static void trace(struct inode *inode, const struct byte_lock *range, int type, int result,
		  bool is_close)
{
	struct mount *m = inode->mount;
	const struct process *p = process_self();
	const pid_t tid = process_visible_tid();
	struct traced_call *record;

	if (!m->traces || range->first > m->traced_byte || range->last < m->traced_byte)
		return;
	record = sim_alloc(sizeof(*record));
	record->call = (struct wrep_lock_call){
		.number = inode->number,
		.first = range->first,
		.last = range->last,
		.type = type,
		.pid = !p    ? DAEMON_PID
		       : tid ? p->pid
			     : 0,
		.result = result,
		.is_close = is_close,
	};
	STAILQ_INSERT_TAIL(&m->traced, record, link);
	sim_wake(&m->traced);
}

void locks_drop(struct inode *inode, const void *owner)
{
	const struct byte_lock all = {.owner = owner, .last = LAST_BYTE};

	if (clear(inode, &all))
		trace(inode, &all, F_UNLCK, 0, true);
}

static void describe(const struct byte_lock *held, struct flock *out)
{
	out->l_type = !held ? F_UNLCK : held->is_write ? F_WRLCK : F_RDLCK;
	if (!held)
		return;
	out->l_start = (off_t)held->first;
	out->l_len = held->last == LAST_BYTE ? 0 : (off_t)(held->last - held->first + 1);
	out->l_pid = held->pid;
}

/* The kernel names an open file by its address. A new one often has that of the last one, whose RELEASE may be under way. */
static uint64_t owner_of(struct open_file *f)
{
	static uint64_t last = UINT32_MAX; /* above all process IDs */
	struct mount *m = f->inode->mount;

	if (!f->owner) {
		f->owner = m->spare_owner ? m->spare_owner : ++last;
		m->spare_owner = 0;
	}
	return f->owner;
}

static int forward(struct open_file *f, int command, const struct byte_lock *wanted,
		   struct flock *lock)
{
	const struct process *p = process_self();
	struct wrep_lock_request call = {
		.command = command == F_GETLK || command == F_OFD_GETLK	    ? WREP_LOCK_TEST
			   : command == F_SETLKW || command == F_OFD_SETLKW ? WREP_LOCK_WAIT
									    : WREP_LOCK_TRY,
		.owner.id = wanted->owner == f ? owner_of(f) : (uint64_t)p->pid,
		.lock = {lock->l_type, {wanted->first, wanted->last}},
	};
	int rv;

	if (lock->l_type != F_UNLCK && process_visible_tid())
		call.lock.process = p ? p->pid : DAEMON_PID;
	rv = request_lock(f, &call);
	if (call.command != WREP_LOCK_TEST || (rv && rv != -EAGAIN))
		return rv;
	describe(rv ? &(struct byte_lock){.pid = call.found.process,
					  .is_write = call.found.type == F_WRLCK,
					  .first = call.found.bytes.first,
					  .last = call.found.bytes.last}
		    : NULL,
		 lock);
	return 0;
}

int lock_call(struct open_file *f, int command, struct flock *lock)
{
	const bool is_posix = command == F_SETLK || command == F_SETLKW || command == F_GETLK;
	const bool is_test = command == F_GETLK || command == F_OFD_GETLK;
	const struct process *p = process_self();
	struct inode *inode = f->inode;
	struct byte_lock wanted = {
		.owner = f,
		.pid = -1,
		.is_write = lock->l_type == F_WRLCK,
		.first = (uint64_t)lock->l_start,
		.last = lock->l_len ? (uint64_t)(lock->l_start + lock->l_len - 1) : LAST_BYTE,
	};

	if (is_posix) {
		wanted.owner = p;
		wanted.pid = process_visible_tid() ? p->pid : 0;
	}
	if (!is_test && wanted.is_write && (f->handle.flags & O_ACCMODE) == O_RDONLY)
		return -EBADF;
	if (sim_has_cluster_locks())
		return forward(f, command, &wanted, lock);
	if (is_test) {
		describe(conflict(inode, &wanted), lock);
		return 0;
	}
	while (lock->l_type != F_UNLCK && conflict(inode, &wanted)) {
		trace(inode, &wanted, lock->l_type, -EAGAIN, false);
		if (command != F_SETLKW && command != F_OFD_SETLKW)
			return -EAGAIN;
		if (sim_wait(&inode->locks, SIM_NEVER) == -EINTR)
			return -EINTR;
	}
	clear(inode, &wanted);
	if (lock->l_type != F_UNLCK)
		add_merged(inode, &wanted);
	trace(inode, &wanted, lock->l_type, 0, false);
	return 0;
}
