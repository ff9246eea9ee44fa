/* See seal.h. */
#include "db/seal.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>
#include "base/phase.h"
#include "base/wrep.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/table.h"
#include "sqlite/wal_index.h"

struct wrep_seal {
	struct wrep_seal *next;
	int fd; /* of the -shm, through the mount */
	bool has_marks;
};

int wrep_seal_prepare(struct wrep_db *db)
{
	struct wrep *w = db->w;
	char name[WREP_NAME_MAX + 16];
	struct wrep_db *owner;

	if (w->config.cluster_locks || wrep_stopping(w))
		return -1;
	pthread_mutex_lock(&db->lock);
	const bool is_used = db->opens && db->files[WREP_SHM];

	pthread_mutex_unlock(&db->lock);
	if (!is_used)
		return -1;
	wrep_db_backing_name(db, WREP_SHM, name);
	const bool is_own = wrep_name_resolve(w, name, &owner) == WREP_SHM && owner == db;

	wrep_db_unref(owner);
	return is_own ? w->config.host.mounted_open(w->config.host_ctx, name, O_RDWR | O_CLOEXEC)
		      : -1;
}

void wrep_seal(struct wrep *w, int fd)
{
	if (fd < 0)
		return;
	struct wrep_seal *seal = malloc(sizeof *seal);

	if (!seal)
		abort(); /* as wrep_work_make() */
	*seal = (struct wrep_seal){.next = w->seals, .fd = fd};
	w->seals = seal;
	wrep_seals_settle(w);
}

/* A checkpoint holds the next byte too. It needs no seal, because a request follows its header, and it would wait for one. */
static bool has_writer(int fd)
{
	struct flock lock = {.l_type = F_WRLCK, .l_start = WREP_SHM_WRITE, .l_len = 1};

	return !fcntl(fd, F_OFD_GETLK, &lock) && lock.l_type != F_UNLCK && lock.l_len == 1;
}

/* The first read lock has no mark, and serves only when a checkpoint has copied all frames. */
static bool take_marks(int fd)
{
	struct flock lock = {.l_type = F_RDLCK,
			     .l_start = WREP_SHM_READERS + 1,
			     .l_len = WREP_SHM_READERS_COUNT - 1};

	return !fcntl(fd, F_OFD_SETLK, &lock) && !wrep_wal_index_clear_marks(fd);
}

bool wrep_seals_settle(struct wrep *w)
{
	for (struct wrep_seal **at = &w->seals, *seal; (seal = *at);) {
		if (!wrep_stopping(w) && has_writer(seal->fd)) {
			seal->has_marks = seal->has_marks || take_marks(seal->fd);
			at = &seal->next;
			continue;
		}
		wrep_spoil_revoked(w);
		close(seal->fd);
		*at = seal->next;
		free(seal);
	}
	return w->seals;
}
