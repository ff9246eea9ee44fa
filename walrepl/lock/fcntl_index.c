/* See fcntl_index.h. */
#include "lock/fcntl_index.h"

#include <sys/stat.h>
#include "lock/fcntl_state.h"
#include "scope.h"
#include "sqlite/wal_index.h"

static bool is_free(const struct wrep_locked_file *file, struct wrep_bytes bytes)
{
	WREP_EACH_HOLDER(h, file)
		if (wrep_lock_table_meets(h, F_WRLCK, bytes))
			return false;
	return true;
}

/* Sets a read mark to the last commit. The next transaction would lock one for that, and unlock it. */
static void move_mark(struct wrep_locks *all, uint64_t number, int shm_fd)
{
	LOCK_SCOPE(all->lock);
	const struct wrep_locked_file *file = wrep_lock_table_file(&all->table, number);

	for (unsigned mark = 1; mark < WREP_SHM_READERS_COUNT; mark++)
		if (is_free(file, WREP_BYTE(WREP_SHM_READERS + mark))) {
			wrep_wal_index_move_mark(shm_fd, mark);
			return;
		}
}

/* Recovers the wal-index of an empty -wal. The first connection has emptied the -shm, and would take each lock in turn. */
static void recover(struct wrep_locks *all, uint64_t number, int shm_fd)
{
	LOCK_SCOPE(all->lock);

	if (is_free(wrep_lock_table_file(&all->table, number),
		    (struct wrep_bytes){WREP_SHM_WRITE, WREP_SHM_DEAD_MAN - 1}))
		wrep_wal_index_begin(shm_fd);
}

void wrep_index_tend(struct wrep_db *db, const struct wrep_lock_request *r)
{
	const uint64_t byte = r->lock.bytes.first;
	const bool attaches =
		r->lock.type == F_RDLCK && byte == WREP_SHM_DEAD_MAN && !r->owner.is_daemon;
	/* The applier keeps the write lock, so only its read mark shows the end of a commit. */
	const bool has_written =
		r->lock.type == F_UNLCK &&
		(byte == WREP_SHM_WRITE || (r->owner.is_daemon && byte >= WREP_SHM_READERS));

	/* Without passthrough the wal-index is in the kernel's cache. */
	if (!(attaches || has_written) || db->w->config.cached_shm)
		return;
	LOCK_SCOPE(db->lock);
	const struct wrep_file *shm = db->files[WREP_SHM], *wal = db->files[WREP_WAL];
	struct stat st;

	if (shm != r->file)
		return;
	if (has_written)
		move_mark(db->w->locks, r->number, shm->fd);
	else if (wal && !fstat(wal->fd, &st) && !st.st_size) /* it may have lost its name */
		recover(db->w->locks, r->number, shm->fd);
}
