/* The successor adopts the inodes, handles and locks of the record.
 *
 * A held request keeps a lock of the kernel's, so each step first lets those pass that it may have to wait for:
 *
 *	the gate holds   the applier   step
 *	all              is frozen     the files get their numbers, handles and locks
 *	the foreground   is frozen     each -shm gets a new wal-index
 *	lock calls       is frozen     the kernel drops what has changed
 *	lock calls       runs          an ordinary open of each file makes the other nodes wait for this one, and closes the fence
 */
#include <fcntl.h>
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include "array.h"
#include "base/stop.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/pages.h"
#include "core/shm.h"
#include "ops/ops.h"
#include "reload/gate.h"
#include "reload/record.h"
#include "reload/reload.h"
#include "scope.h"

#define FREEZE_MS 100
#define LOOK_US 1000
#define PATIENCE_MS 60000 /* without progress; the held programs cannot even be interrupted */

/* An inode that needs the later steps. */
struct adopted {
	struct wrep_op op; /* first */
	const struct fsd_recorded_inode *recorded;
	struct fsd_inode *inode; /* a reference */
	bool has_changed, is_opened;
};

static struct {
	char *bytes; /* mapped */
	size_t size;
	struct wrep_carried_lock **locks;
	size_t lock_count, lock_room;
	struct adopted *inodes; /* by number */
	size_t inode_count, inode_room;
	sem_t opened;
} record;

static char *text_of(struct fsd_item *item)
{
	return (char *)(item + 1);
}

#define EACH_ITEM(item)                                    \
	for (struct fsd_item *item = (void *)record.bytes; \
	     (char *)item < record.bytes + record.size;    \
	     item = (void *)(text_of(item) + item->text_bytes))

/* ---- before walrepl opens ----------------------------------------------------------------------- */

static int reserve(struct fsd *fs, struct fsd_item *item)
{
	if (item->type == FSD_ITEM_INODE && item->inode.file.fd >= 0) {
		fcntl(item->inode.file.fd, F_SETFD, FD_CLOEXEC);
		wrep_carried_keep(fs->shm_fd, &item->inode.file, text_of(item));
	} else if (item->type == FSD_ITEM_HANDLE) {
		return fsd_handle_reserve(fs, item->number, item->handle.opener,
					  item->handle.flags);
	} else if (item->type == FSD_ITEM_LOCK) {
		if (rlog_array_reserve(&record.locks, &record.lock_room, record.lock_count + 1,
				       sizeof(*record.locks)))
			return -ENOMEM;
		record.locks[record.lock_count++] = &item->lock;
	}
	return 0;
}

int fsd_adopt_begin(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE])
{
	const off_t size = lseek(fd, 0, SEEK_END);
	struct fsd_item *first =
		mmap(NULL, (size_t)size, PROT_READ | PROT_WRITE, MAP_PRIVATE, fd, 0);
	int rv = first == MAP_FAILED ? -errno : first->number != FSD_RECORD_VERSION ? -EPROTO : 0;

	record.bytes = (char *)first;
	record.size = rv ? 0 : (size_t)size;
	EACH_ITEM(item)
	rv = rv ? rv : reserve(fs, item);
	return rv ? fsd_fail(errmsg, rv, "cannot read the record of the open files: %s",
			     strerror(-rv))
		  : 0;
}

void fsd_adopt_configure(struct wrep_config *config)
{
	config->is_successor = record.bytes;
	config->carried_locks = record.locks;
	config->carried_lock_count = record.lock_count;
}

/* ---- numbers, handles and locks ----------------------------------------------------------------- */

/* An inode that is left out answers ESTALE, on which the kernel looks its name up again. */
static int adopt_inode(struct fsd *fs, struct fsd_item *item)
{
	const struct fsd_recorded_inode *r = &item->inode;
	const char *path = text_of(item);
	bool has_changed = false;
	struct wrep_dir *dir =
		r->file.is_dir ? wrep_carried_dir(fs->wrep, &r->file, path, r->is_open) : NULL;
	struct wrep_file *file =
		r->file.is_dir ? NULL : wrep_carried_file(fs->wrep, &r->file, path, &has_changed);

	if (!dir && !file) {
		fsd_shm_forget(fs, r->backing_id);
		return r->is_open ? -ENOMEM : 0;
	}
	struct fsd_inode *inode = fsd_inode_adopt(fs, item->number, file, dir, r->lookups);

	if (!inode || rlog_array_reserve(&record.inodes, &record.inode_room, record.inode_count + 1,
					 sizeof(*record.inodes)))
		return -ENOMEM;
	inode->kept_as = inode->known_as = r->kept_as;
	inode->store_losses = r->store_losses;
	inode->reported_store_losses = r->reported_store_losses;
	inode->owner = r->owner;
	inode->backing_id = r->backing_id;
	inode->is_known = r->is_known;
	inode->has_had_flock = r->has_had_flock;
	inode->is_unannounced = file && r->is_open;
	fsd_size_inherit(inode, has_changed ? -1 : r->size);
	if (r->has_pages)
		fsd_cache_open(inode);
	if (file && (r->is_open || has_changed))
		record.inodes[record.inode_count++] =
			(struct adopted){.recorded = r, .inode = inode, .has_changed = has_changed};
	else
		fsd_inode_unref(fs, inode);
	return 0;
}

static int compare_numbers(const void *a, const void *b)
{
	const uint64_t first = ((const struct adopted *)a)->inode->id,
		       second = ((const struct adopted *)b)->inode->id;

	return (first > second) - (first < second);
}

static int adopt_file_handle(struct fsd *fs, struct fsd_handle *h,
			     const struct fsd_recorded_handle *r)
{
	const struct adopted *a = bsearch(&(struct adopted){.inode = h->inode}, record.inodes,
					  record.inode_count, sizeof(*a), compare_numbers);
	struct fuse_file_info fi = {};
	int rv;

	h->wrep = (struct wrep_handle){.flags = r->flags,
				       .closes_unseen = r->closes_unseen,
				       .was_synced = r->was_synced,
				       .roles = r->roles,
				       .refused = r->refused,
				       .lost = r->lost,
				       .is_broken = r->is_broken,
				       .may_be_late = r->may_be_late,
				       .opener = r->thread,
				       .opener_process = r->process,
				       .syncs = r->syncs,
				       .counter = r->counter,
				       .doubted_counter = r->doubted_counter,
				       .opened_version = r->opened_version};
	rv = wrep_carried_open(h->inode->file, &a->recorded->file, &h->wrep);
	if (!rv && (r->io == FSD_IO_PASSTHROUGH || r->io == FSD_IO_CACHED_SHM))
		rv = fsd_shm_open(fs, NULL, h->inode, &fi);
	if (rv)
		return rv;
	h->is_open = true;
	h->io = r->io;
	h->drops_cache = r->may_drop;
	h->has_flock = r->has_flock;
	h->flock_process = r->flock_process;
	h->stale_for = r->stale_for;
	fsd_handle_describe(h, &fi);
	h->store_losses = r->store_losses;
	return 0;
}

/* The predecessor's own handles get no inode. They only wait for their RELEASE. */
static int adopt_handle(struct fsd *fs, struct fsd_handle *h, const struct fsd_recorded_handle *r)
{
	if (h->opener == FSD_BY_APPLIER)
		return 0;
	h->inode = r->inode ? fsd_inode_find(fs, r->inode) : NULL;
	if (h->opener == FSD_BY_READER)
		return fsd_listing_inherit(h, r->is_listing_cached);
	return h->inode ? adopt_file_handle(fs, h, r) : -EBADMSG;
}

static int adopt_items(struct fsd *fs)
{
	struct fsd_handle *h = NULL;
	int rv = 0;

	EACH_ITEM(item)
	if (!rv && item->type == FSD_ITEM_INODE)
		rv = adopt_inode(fs, item);
	if (record.inode_count)
		qsort(record.inodes, record.inode_count, sizeof(*record.inodes), compare_numbers);
	EACH_ITEM(item)
	{
		if (item->type == FSD_ITEM_HANDLE || item->type == FSD_ITEM_LOCK)
			h = fsd_handle_at(fs, item->number);
		if (rv)
			break;
		if (item->type == FSD_ITEM_HANDLE) {
			rv = adopt_handle(fs, h, &item->handle);
		} else if (item->type == FSD_ITEM_NAME) {
			rv = h ? fsd_listing_add(h->listing, text_of(item), item->name_type)
			       : -EBADMSG;
		} else if (item->type == FSD_ITEM_LOCK) {
			item->lock.handle = &h->wrep;
			rv = wrep_carried_lock(fs->wrep, &item->lock, h->inode->file, h->inode->id);
		} else if (item->type == FSD_ITEM_COPIER) {
			rv = wrep_carried_copier(fs->wrep, item->number, item->copier.process,
						 item->copier.version);
		}
	}
	return rv;
}

/* ---- the kernel's caches, and the other nodes --------------------------------------------------- */

#define EACH_ADOPTED(a) \
	for (struct adopted *a = record.inodes; a < record.inodes + record.inode_count; a++)

/* Without passthrough the wal-index is in the kernel's cache. The first drop writes that back, and nobody has a lock to change it. */
static int renew_index(struct fsd *fs, const struct adopted *a)
{
	int rv;

	if (fs->cached_shm)
		fsd_pages_drop(fs, a->inode->id, 0, 0);
	rv = wrep_carried_index(a->inode->file, &a->recorded->file);
	if (fs->cached_shm)
		fsd_pages_drop(fs, a->inode->id, 0, 0);
	return rv;
}

static int refresh(struct fsd *fs)
{
	int rv = 0;

	fsd_gate_set(fs, FSD_HOLDS_FOREGROUND);
	EACH_ADOPTED(a)
	{
		const struct fsd_recorded_inode *r = a->recorded;

		if (r->file.kind == WREP_SHM && !rv)
			rv = renew_index(fs, a);
		else if (r->file.kind == WREP_DB && a->has_changed && r->has_pages &&
			 wrep_file_validity(a->inode->file) == WREP_HANDLES_VALID)
			fsd_cache_outdate(fs,
					  a->inode); /* so each open drops the pages from now on */
		if (r->file.fd >= 0)
			close(r->file.fd);
	}
	if (rv)
		return rv;
	fsd_gate_set(fs, FSD_HOLDS_LOCKS);
	EACH_ADOPTED(a)
	if (a->has_changed && a->recorded->file.kind != WREP_SHM)
		wrep_carried_invalidate(fs->wrep, a->inode->file, &a->recorded->file);
	return 0;
}

/* After a failure the file is damaged or gone, or a snapshot transfer has begun. walrepl then sees to its handles as usual. */
static void opened(struct wrep_op *op, int result)
{
	((struct adopted *)op)->is_opened = !result;
	sem_post(&record.opened);
}

static void announce(struct fsd *fs)
{
	sem_init(&record.opened, 0, 0);
	EACH_ADOPTED(a)
	{
		int rv = -ENOENT;

		a->op.done = opened;
		if (a->recorded->is_open && wrep_file_kind(a->inode->file) == WREP_DB)
			rv = wrep_file_open(a->inode->file, O_RDONLY, false, &a->op);
		if (rv != WREP_PENDING)
			opened(&a->op, rv);
	}
	EACH_ADOPTED(a)
	TEMP_FAILURE_RETRY(sem_wait(&record.opened));
	EACH_ADOPTED(a)
	{
		if (a->is_opened)
			wrep_file_release(a->inode->file, NULL, false);
		a->inode->is_unannounced = false;
		fsd_inode_unref(fs, a->inode);
	}
}

/* False: the node makes no progress, or has failed. */
static bool catch_up_and_freeze(struct fsd *fs)
{
	uint64_t progress = 0, since_ms = rlog_clock_ms();

	while (!wrep_is_ready(fs->wrep) || !wrep_freeze(fs->wrep, FREEZE_MS)) {
		if (wrep_progress(fs->wrep) != progress) {
			progress = wrep_progress(fs->wrep);
			since_ms = rlog_clock_ms();
		}
		if (fsd_stop_is_asked(fs->stop) || rlog_clock_ms() > since_ms + PATIENCE_MS)
			return false;
		usleep(LOOK_US);
	}
	return true;
}

int fsd_adopt(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE])
{
	int rv;

	if (!catch_up_and_freeze(fs))
		return fsd_fail(
			errmsg, -ETIMEDOUT,
			"cannot continue the open files, because this node has not caught up "
			"with the cluster: mount again");
	rv = adopt_items(fs);
	if (!rv)
		rv = refresh(fs);
	if (rv)
		return fsd_fail(errmsg, rv, "cannot continue the open files: %s; mount again",
				strerror(-rv));
	wrep_thaw(fs->wrep);
	announce(fs);
	free(record.inodes);
	free(record.locks);
	munmap(record.bytes, record.size);
	return 0;
}
