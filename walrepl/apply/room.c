#include "apply/room.h"

#include <assert.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/vfs.h>
#include "apply/fence.h"
#include "base/io.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/pin.h"
#include "sqlite/wal_format.h"

#define PLENTY (256u << 20) /* free bytes, behind the transaction: then nobody looks any closer */

#define ZFS_MAGIC 0x2fc12fc1
#define BCACHEFS_MAGIC 0xca451a4e
#define EXTENTS 64 /* of one question */

/* Does the file share blocks with a copy (`cp --reflink`)? */
static bool shares_blocks(int fd)
{
	union {
		struct fiemap map;
		uint8_t room[sizeof(struct fiemap) + EXTENTS * sizeof(struct fiemap_extent)];
	} u;

	for (uint64_t from = 0;;) {
		u.map = (struct fiemap){.fm_start = from,
					.fm_length = FIEMAP_MAX_OFFSET,
					.fm_extent_count = EXTENTS};
		if (ioctl(fd, FS_IOC_FIEMAP, &u.map) < 0 || !u.map.fm_mapped_extents)
			return false;
		for (uint32_t i = 0; i < u.map.fm_mapped_extents; i++) {
			const struct fiemap_extent *extent = &u.map.fm_extents[i];

			if (extent->fe_flags & FIEMAP_EXTENT_SHARED)
				return true;
			from = extent->fe_logical + extent->fe_length;
		}
	}
}

/* Does an overwrite of the file need new blocks? */
static bool is_copy_on_write(int fd)
{
	struct statfs about;

	if (fstatfs(fd, &about) < 0)
		return false;
	switch ((uint32_t)about.f_type) {
	case BTRFS_SUPER_MAGIC:
	case ZFS_MAGIC:
	case BCACHEFS_MAGIC:
		return true;
	default:
		return shares_blocks(fd);
	}
}

/* For the pages that replace others. No call reserves that space, so another program can still take it first. */
static int ask_to_overwrite(int fd, const struct wrep_conn_txn *txn)
{
	const int rc = wrep_ask_room(fd, (uint64_t)txn->image_count * txn->page_size);

	return rc && is_copy_on_write(fd) ? rc : 0;
}

/* SQLite writes over the frames that have been copied. Those that it writes in vain harm nobody, so nothing is taken. */
static int ask_in_wal(struct wrep_db *db, const struct wrep_file *wal,
		      const struct wrep_conn_txn *txn)
{
	const uint32_t frames = wrep_fence_wal_frames(db) + txn->image_count;

	return wrep_ask_to_grow(wal->fd, wrep_wal_frame_offset(txn->page_size, frames), 0);
}

static int take(struct wrep_db *db, const struct wrep_gathered *g, int way)
{
	const bool in_wal = way == WREP_APPLY_THROUGH_SQLITE && g->mode == WREP_COMMIT_WAL;
	struct wrep_file *f;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	f = wrep_db_file(db, in_wal ? WREP_WAL : WREP_DB);
	pthread_mutex_unlock(&db->lock);
	if (f)
		rc = ask_to_overwrite(f->fd, &g->txn);
	if (f && !rc)
		rc = in_wal ? ask_in_wal(db, f, &g->txn) : wrep_make_room(f->fd, g->file_bytes);
	wrep_file_unref(f);
	return rc;
}

int wrep_apply_take_room(struct wrep_db *db, const struct wrep_gathered *g, int way)
{
	const uint64_t bytes = (uint64_t)g->txn.image_count * g->txn.page_size;
	int rc;

	assert(way == WREP_APPLY_THROUGH_SQLITE || way == WREP_APPLY_TO_FILE);
	if (!wrep_ask_room(db->w->config.data_fd, bytes + PLENTY))
		return 0;
	/* It may be all holes. And who reads one while it is written sees a part of it anyway. */
	if (g->mode == WREP_COMMIT_PLAIN)
		return wrep_ask_room(db->w->config.data_fd, bytes);
	pthread_mutex_lock(&db->lock);
	rc = wrep_db_pin(db, true);
	pthread_mutex_unlock(&db->lock);
	if (rc)
		return rc;
	rc = take(db, g, way);
	pthread_mutex_lock(&db->lock);
	wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	return rc;
}
