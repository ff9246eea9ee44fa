#include "db/long_wal.h"

#include "base/report.h"
#include "base/wrep.h"
#include "db/shm.h"

#define LONG_BYTES (64u << 20) /* SQLite's default is 1000 pages: 4 MiB of the usual ones */

/* `old`: the read marks that keep it long. db->lock held. */
static uint64_t long_bytes(struct wrep_db *db, bool old[WREP_SHM_READERS_COUNT]) REQUIRES(db->lock)
{
	struct wrep_file *shm = db->files[WREP_SHM];
	struct wrep_wal_index_head head;
	uint64_t bytes;

	if (!db->opens || !shm || shm->fd < 0)
		return 0;
	wrep_shm_read_head(shm, &head);
	bytes = (uint64_t)wrep_wal_index_frames(&head, old) * db->state.sum.page_size;
	return bytes < LONG_BYTES ? 0 : bytes;
}

uint64_t wrep_long_wal(struct wrep_db *db, char process[WREP_PROCESS_SIZE])
{
	const struct wrep_host *host = &db->w->config.host;
	bool old[WREP_SHM_READERS_COUNT];
	struct wrep_file *shm;
	uint64_t bytes;

	process[0] = '\0';
	pthread_mutex_lock(&db->lock);
	bytes = long_bytes(db, old);
	shm = bytes ? wrep_file_ref(db->files[WREP_SHM]) : NULL;
	pthread_mutex_unlock(&db->lock);
	if (!bytes)
		return 0;
	for (uint64_t i = 0; i < WREP_SHM_READERS_COUNT && !process[0]; i++) {
		const struct wrep_bytes lock = {WREP_SHM_READERS + i, WREP_SHM_READERS + i};

		if (old[i])
			host->blocker(db->w->config.host_ctx, shm, &lock, 0, process);
	}
	wrep_file_unref(shm);
	return bytes;
}

/* db->lock held. */
static void note_length(struct wrep_db *db, uint64_t bytes, const char *process) REQUIRES(db->lock)
{
	const uint64_t before = db->extra->long_wal_bytes;

	if (!bytes && !before)
		return;
	wrep_db_extra(db)->long_wal_bytes = bytes;
	if (!bytes)
		wrep_db_extra(db)->long_wal_told = false;
	if (!bytes || db->extra->long_wal_told)
		return;
	if (process[0])
		wrep_logf(
			db->w, 'W',
			"the -wal grows: a program has a read transaction open, and no checkpoint "
			"can shorten it; end that transaction database=%s mib=%llu process=\"%s\"",
			db->name, (unsigned long long)bytes >> 20, process);
	else if (before && bytes > before) /* a large transaction alone is no matter */
		wrep_logf(
			db->w, 'W',
			"the -wal grows: no program checkpoints it; leave PRAGMA wal_autocheckpoint "
			"as it is, or run PRAGMA wal_checkpoint database=%s mib=%llu",
			db->name, (unsigned long long)bytes >> 20);
	else
		return;
	wrep_db_extra(db)->long_wal_told = true;
}

void wrep_long_wal_watch(struct wrep_db *db)
{
	char process[WREP_PROCESS_SIZE];
	const uint64_t bytes = wrep_long_wal(db, process);

	pthread_mutex_lock(&db->lock);
	note_length(db, bytes, process);
	pthread_mutex_unlock(&db->lock);
}
