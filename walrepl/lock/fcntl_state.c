/* See fcntl_state.h. fcntl_calls.c takes the locks. Here they end with their descriptors, and the host asks about them. */
#include "lock/fcntl_state.h"

#include "fresh/veil.h"
#include "kind/role.h"
#include "lock/bars.h"
#include "scope.h"
#include "sqlite/wal_index.h"
#include "txn/waits.h"

#define ALL_BYTES ((struct wrep_bytes){0, INT64_MAX})

void wrep_locks_tell_exclusive(struct wrep *w, uint64_t number, const struct wrep_lock *lock)
{
	if (wrep_lock_covers(lock, WREP_SHARED_FIRST))
		wrep_lock_called(w, &(struct wrep_lock_call){.number = number,
							     .first = lock->bytes.first,
							     .last = lock->bytes.last,
							     .type = lock->type});
	if (lock->type == F_UNLCK && lock->bytes.last >= WREP_PENDING_BYTE)
		wrep_bars_review(w, number);
}

/* ---- closing ------------------------------------------------------------------------------------- */

static bool has_other_holder(struct wrep_locks *all, uint64_t number,
			     const struct wrep_lock_owner *owner)
{
	LOCK_SCOPE(all->lock);
	WREP_EACH_HOLDER(h, wrep_lock_table_file(&all->table, number))
		if (h->owner.id != owner->id && !h->is_ofd)
			return true;
	return false;
}

void wrep_locks_closing(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner,
			pid_t tid)
{
	pid_t process;

	if (!tid || !has_other_holder(w->locks, number, owner))
		return;
	process = w->config.host.process_of(w->config.host_ctx, tid);
	LOCK_SCOPE(w->locks->lock);
	/* A process is one owner, so its locks under any other owner's ID are OFD locks. */
	WREP_EACH_HOLDER(h, wrep_lock_table_file(&w->locks->table, number))
		h->is_ofd |= h->owner.id != owner->id && h->process == process;
}

/* Ends all locks of the holder. True: it had one on SQLite's SHARED bytes. */
static bool drop(struct wrep *w, struct wrep_locked_file *file, struct wrep_lock_holder *holder)
	REQUIRES(w->locks->lock)
{
	const bool had_shared = wrep_lock_table_meets(holder, F_WRLCK, WREP_SHARED_RANGE);

	wrep_locks_wake(w, file->number, holder->owner.is_daemon);
	wrep_lock_table_drop(&w->locks->table, file, holder);
	return had_shared;
}

/* Do the locks survive this close, and end with their own descriptor? SQLite closes a descriptor
 * only while its process has no lock, so another thread has taken these since (closes.h). */
static bool outlasts_close(const struct wrep_lock_holder *h, const struct wrep_handle *closed)
{
	return h->owner.handle != closed && wrep_opens_as(closed->flags, WREP_SQLITE) &&
	       h->ranges[0].bytes.first >= WREP_PENDING_BYTE &&
	       h->ranges[h->count - 1].bytes.last < WREP_SHARED_FIRST + WREP_SHARED_BYTES;
}

void wrep_locks_close(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner)
{
	struct wrep_lock_holder *own = NULL;
	struct wrep_locked_file *file;
	bool had_shared;

	pthread_mutex_lock(&w->locks->lock);
	file = wrep_lock_table_file(&w->locks->table, number);
	WREP_EACH_HOLDER(h, file) {
		if (h->owner.id == owner->id && !h->is_ofd)
			own = h;
		else if (h->owner.handle == owner->handle && (h->is_ofd || !h->process))
			h->may_end = true;
	}
	had_shared = own && !outlasts_close(own, owner->handle) && drop(w, file, own);
	pthread_mutex_unlock(&w->locks->lock);
	if (had_shared)
		wrep_locks_tell_exclusive(w, number, &(struct wrep_lock){F_UNLCK, ALL_BYTES, 0});
}

static struct wrep_lock_holder *holder_through(const struct wrep_locked_file *file,
					       const struct wrep_handle *handle)
{
	WREP_EACH_HOLDER(h, file)
		if (h->owner.handle == handle)
			return h;
	return NULL;
}

void wrep_locks_release(struct wrep *w, uint64_t number, const struct wrep_handle *handle)
{
	struct wrep_locked_file *file;
	struct wrep_lock_holder *holder;
	bool had_shared = false;

	pthread_mutex_lock(&w->locks->lock);
	/* A process that has locked through the handle has closed it by now, so only OFD locks are left. */
	while ((file = wrep_lock_table_file(&w->locks->table, number)) &&
	       (holder = holder_through(file, handle)))
		had_shared |= drop(w, file, holder);
	pthread_mutex_unlock(&w->locks->lock);
	if (had_shared)
		wrep_locks_tell_exclusive(w, number, &(struct wrep_lock){F_UNLCK, ALL_BYTES, 0});
}

/* ---- questions of the host ----------------------------------------------------------------------- */

pid_t wrep_locks_holder(struct wrep *w, uint64_t number, uint64_t byte)
{
	LOCK_SCOPE(w->locks->lock);
	WREP_EACH_HOLDER(h, wrep_lock_table_file(&w->locks->table, number))
		if (wrep_lock_table_meets(h, F_RDLCK, WREP_BYTE(byte)))
			return h->is_ofd || !h->process ? -1 : h->process;
	return 0;
}

pid_t wrep_locks_blocker(struct wrep *w, uint64_t number, const struct wrep_bytes *bytes,
			 pid_t known)
{
	pid_t found = 0;

	LOCK_SCOPE(w->locks->lock);
	WREP_EACH_HOLDER(h, wrep_lock_table_file(&w->locks->table, number))
		if (!h->owner.is_daemon && (!found || (known && h->process == known)) &&
		    wrep_lock_table_meets(h, F_WRLCK, *bytes))
			found = h->process ? h->process : -1;
	return found;
}

enum wrep_hold wrep_locks_hold(struct wrep *w, uint64_t number, pid_t process)
{
	LOCK_SCOPE(w->locks->lock);
	WREP_EACH_HOLDER(h, wrep_lock_table_file(&w->locks->table, number)) {
		const struct wrep_range *range =
			wrep_lock_table_meets(h, F_RDLCK, WREP_BYTE(WREP_EXCLUSIVE_BYTE));

		if (!range || h->process != process || h->owner.is_daemon)
			continue;
		if (!range->bytes.first)
			return WREP_HOLD_MUTEX;
		if (h->is_ofd)
			return WREP_HOLD_OFD;
		return range->bytes.first < WREP_EXCLUSIVE_BYTE ? WREP_HOLD_POSIX : WREP_HOLD_KEPT;
	}
	return WREP_HOLD_OPEN;
}

bool wrep_locks_has_lock(struct wrep *w, uint64_t number, pid_t process,
			 const struct wrep_bytes *bytes, bool or_read)
{
	LOCK_SCOPE(w->locks->lock);
	WREP_EACH_HOLDER(h, wrep_lock_table_file(&w->locks->table, number))
		if (h->process == process && !h->owner.is_daemon &&
		    wrep_lock_table_meets(h, or_read ? F_WRLCK : F_RDLCK, *bytes))
			return true;
	return false;
}

int wrep_locks_strongest(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner)
{
	const struct wrep_locked_file *file;
	const struct wrep_lock_holder *own;
	int type = F_UNLCK;

	LOCK_SCOPE(w->locks->lock);
	file = wrep_lock_table_file(&w->locks->table, number);
	own = owner ? wrep_lock_table_holder(file, owner) : NULL;
	WREP_EACH_HOLDER(h, file)
		if (type != F_WRLCK && (owner ? h == own : !h->owner.is_daemon))
			type = wrep_lock_table_meets(h, F_RDLCK, ALL_BYTES) ? F_WRLCK : F_RDLCK;
	return type;
}

static unsigned count_holders(const struct wrep_locked_file *file, struct wrep_bytes bytes)
{
	unsigned count = 0;

	WREP_EACH_HOLDER(h, file)
		count += !h->owner.is_daemon && wrep_lock_table_meets(h, F_WRLCK, bytes);
	return count;
}

bool wrep_locks_have_readers(struct wrep *w, uint64_t shm)
{
	const uint64_t dead_man = WREP_SHM_READERS + WREP_SHM_READERS_COUNT;
	const struct wrep_bytes marks = {WREP_SHM_READERS, dead_man - 1};
	unsigned shared = 0, in_wal_mode = 0;

	LOCK_SCOPE(w->locks->lock);
	if (shm)
		return count_holders(wrep_lock_table_file(&w->locks->table, shm), marks);
	for (const struct wrep_locked_file *f = w->locks->table.files; f; f = f->hh.next) {
		if (count_holders(f, marks) || count_holders(f, WREP_BYTE(WREP_PENDING_BYTE)))
			return true;
		shared += count_holders(f, WREP_SHARED_RANGE);
		in_wal_mode += count_holders(f, WREP_BYTE(dead_man));
	}
	return shared > in_wal_mode; /* in WAL mode an idle connection keeps both locks */
}

size_t wrep_locks_of(struct wrep *w, pid_t process, uint64_t *numbers, size_t room)
{
	size_t count = 0;

	if (!w->config.cluster_locks)
		return wrep_kernel_locks_of(w, process, numbers, room);
	LOCK_SCOPE(w->locks->lock);
	for (struct wrep_locked_file *file = w->locks->table.files; file && count < room;
	     file = file->hh.next) {
		bool has_lock = false;

		WREP_EACH_HOLDER(h, file)
			has_lock |= h->process == process && !h->owner.is_daemon;
		if (has_lock)
			numbers[count++] = file->number;
	}
	return count;
}
