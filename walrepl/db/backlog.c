/* DATA/.dqlitefs/backlog-ID-FIRST: records, one behind the other. Numbers are little-endian.
 *
 *    0: "dqlB" | 4: u32 flags (1: it leads into WAL mode) | 8: u64 version | 16: u64 index of the entry
 *   24: u32 page_size | 28: u32 page_count of the database | 32: u32 count | 36: u32 0
 *   40: u64 XXH3 of the bytes 0 to 39 and of the page numbers
 *   48: count * u32 page number, ascending, filled up to 8 bytes | count * page_size: the images
 *
 * The images have no checksum of their own: each page's hash is in memory and in sums-ID, as of what the log leads to, and
 * is compared when the page is read.
 */
#include "db/backlog.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>
#include "base/io.h"
#include "base/wrep.h"
#include "bytes.h"
#include "sqlite/formats.h"

#define PREFIX "backlog-"
#define NAME_SIZE 64
#define HEAD_BYTES 48u
#define HASHED_BYTES 40u
#define FLAG_WAL_MODE 1u

static const uint8_t magic[4] = {'d', 'q', 'l', 'B'};

static void file_name(char name[NAME_SIZE], uint64_t id, uint64_t first)
{
	snprintf(name, NAME_SIZE, PREFIX "%" PRIu64 "-%" PRIu64, id, first);
}

static uint64_t numbers_bytes(uint32_t count)
{
	return ((uint64_t)count * 4 + 7) & ~7ull;
}

struct wrep_backlog *wrep_backlog_ref(struct wrep_backlog *b)
{
	if (b)
		atomic_fetch_add_explicit(&b->refs, 1, memory_order_relaxed);
	return b;
}

void wrep_backlog_unref(struct wrep_backlog *b)
{
	if (!b || atomic_fetch_sub(&b->refs, 1) != 1)
		return;
	if (b->fd >= 0)
		close(b->fd);
	free(b);
}

static struct wrep_backlog *new_backlog(uint64_t first, int fd)
{
	struct wrep_backlog *b = calloc(1, sizeof *b);

	if (!b)
		return NULL;
	atomic_init(&b->refs, 1);
	b->fd = fd;
	b->first = first;
	return b;
}

/* ---- recording ---------------------------------------------------------------------------------------- */

/* The one to which `version` is to be added, begun if need be. NULL: -errno in `*rc`. */
static struct wrep_backlog *open_for(struct wrep_db *db, uint64_t version, int *rc)
{
	struct wrep_backlog *b;
	char name[NAME_SIZE];
	uint64_t last;
	int fd;

	pthread_mutex_lock(&db->lock);
	b = db->extra->backlog;
	if (b && b->version <= db->local.version && (b->end || b->first != version))
		b = NULL; /* of an earlier time */
	last = b ? b->version : db->local.version;
	*rc = version == last + 1 ? 0 : -EINVAL;
	if (b && !*rc)
		b->is_filled = true;
	pthread_mutex_unlock(&db->lock);
	if (b || *rc)
		return *rc ? NULL : b;
	file_name(name, db->id, version);
	fd = openat(db->w->config.state_fd, name,
		    O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
	b = fd < 0 ? NULL : new_backlog(version, fd);
	if (!b) {
		*rc = fd < 0 ? -errno : -ENOMEM;
		if (fd >= 0)
			close(fd);
		return NULL;
	}
	b->version = version - 1;
	b->is_filled = true;
	pthread_mutex_lock(&db->lock);
	b->wal_mode = db->local.wal_mode;
	b->former = db->extra->backlog;
	wrep_db_extra(db)->backlog = b;
	pthread_mutex_unlock(&db->lock);
	return b;
}

/* Header and page numbers, to be freed. `*len`: their size. */
static uint8_t *make_head(const struct wrep_backlog_entry *e, const uint32_t *pgnos, size_t *len)
{
	const struct wrep_conn_txn none = {0}, *txn = e->txn ? e->txn : &none;
	uint8_t *head;

	*len = HEAD_BYTES + numbers_bytes(txn->image_count);
	head = calloc(1, *len);
	if (!head)
		return NULL;
	memcpy(head, magic, sizeof magic);
	rlog_put32(head + 4, e->sets_wal_mode && e->wal_mode ? FLAG_WAL_MODE : 0);
	rlog_put64(head + 8, e->version);
	rlog_put64(head + 16, e->index);
	rlog_put32(head + 24, txn->page_size);
	rlog_put32(head + 28, txn->page_count);
	rlog_put32(head + 32, txn->image_count);
	for (uint32_t i = 0; i < txn->image_count; i++)
		rlog_put32(head + HEAD_BYTES + (size_t)i * 4, pgnos[i]);
	return head;
}

static uint64_t hash_head(const uint8_t *head, size_t len)
{
	return XXH3_64bits(head, HASHED_BYTES) ^
	       XXH3_64bits_withSeed(head + HEAD_BYTES, len - HEAD_BYTES, HASHED_BYTES);
}

/* The images go to `at`; their page numbers into `pgnos`. 0 or -errno. */
static int write_images(int fd, const struct wrep_conn_txn *txn, uint64_t at, uint32_t *pgnos)
{
	const void *images[WREP_CONN_FETCH_MAX];
	int rc = 0;

	for (uint32_t first = 0, count; first < txn->image_count && !rc; first += count) {
		count = txn->image_count - first;
		if (count > WREP_CONN_FETCH_MAX)
			count = WREP_CONN_FETCH_MAX;
		rc = wrep_conn_txn_fetch(txn, first, count, pgnos + first, images);
		for (uint32_t i = 0; i < count && !rc; i++)
			rc = rlog_write_all(fd, images[i], txn->page_size,
					    at + (uint64_t)(first + i) * txn->page_size);
	}
	return rc;
}

/* Behind the last record. Its size, or -errno: then what was written counts for nothing. */
static int64_t write_record(const struct wrep_backlog *b, const struct wrep_backlog_entry *e)
{
	const struct wrep_conn_txn none = {0}, *txn = e->txn ? e->txn : &none;
	const uint64_t images_at = b->end + HEAD_BYTES + numbers_bytes(txn->image_count);
	uint32_t *pgnos = malloc(((size_t)txn->image_count + 1) * sizeof *pgnos);
	uint8_t *head = NULL;
	size_t len = 0;
	int rc = pgnos ? write_images(b->fd, txn, images_at, pgnos) : -ENOMEM;

	if (!rc) {
		head = make_head(e, pgnos, &len);
		rc = head ? 0 : -ENOMEM;
	}
	if (!rc) {
		rlog_put64(head + HASHED_BYTES, hash_head(head, len));
		rc = rlog_write_all(b->fd, head, len, b->end);
	}
	free(head);
	free(pgnos);
	return rc ? rc : (int64_t)(len + (uint64_t)txn->image_count * txn->page_size);
}

int wrep_backlog_add(struct wrep_db *db, const struct wrep_backlog_entry *e,
		     struct wrep_backlog_record *out)
{
	int rc;
	struct wrep_backlog *b = open_for(db, e->version, &rc);
	int64_t size;

	if (!b)
		return rc;
	size = e->txn ? wrep_ask_room(b->fd, (uint64_t)e->txn->image_count * e->txn->page_size) : 0;
	if (!size)
		size = write_record(b, e);
	if (size >= 0)
		*out = (struct wrep_backlog_record){
			.backlog = wrep_backlog_ref(b),
			.at = b->end + HEAD_BYTES,
			.page_size = e->txn ? e->txn->page_size : 0,
			.count = e->txn ? e->txn->image_count : 0,
		};
	pthread_mutex_lock(&db->lock);
	assert(b->is_filled && e->version == b->version + 1);
	b->is_filled = false;
	if (size >= 0) {
		b->version = e->version;
		b->index = e->index;
		if (e->sets_wal_mode)
			b->wal_mode = e->wal_mode;
		b->end += (uint64_t)size;
		wrep_db_touch(db);
	}
	pthread_mutex_unlock(&db->lock);
	return size < 0 ? (int)size : 0;
}

int wrep_backlog_fetch(void *record, uint32_t first, uint32_t count, uint32_t *pgnos,
		       const void **images)
{
	struct wrep_backlog_record *r = record;
	uint64_t images_at = r->at + numbers_bytes(r->count);
	uint8_t numbers[WREP_CONN_FETCH_MAX * 4];
	int rc;

	assert(count <= WREP_CONN_FETCH_MAX && first + count <= r->count);
	if (!r->buffer)
		r->buffer = malloc((size_t)WREP_CONN_FETCH_MAX * r->page_size);
	if (!r->buffer)
		return -ENOMEM;
	rc = rlog_read_exact(r->backlog->fd, numbers, (size_t)count * 4,
			     r->at + (uint64_t)first * 4);
	if (!rc)
		rc = rlog_read_exact(r->backlog->fd, r->buffer, (size_t)count * r->page_size,
				     images_at + (uint64_t)first * r->page_size);
	for (uint32_t i = 0; i < count; i++) {
		pgnos[i] = rlog_get32(numbers + (size_t)i * 4);
		images[i] = r->buffer + (size_t)i * r->page_size;
	}
	return rc;
}

void wrep_backlog_record_clear(struct wrep_backlog_record *r)
{
	wrep_backlog_unref(r->backlog);
	free(r->buffer);
	memset(r, 0, sizeof *r);
}

uint64_t wrep_backlog_bytes(const struct wrep_db *db)
{
	/* One that has been applied stays until the next durable point, and delays nothing. */
	return wrep_backlog_needed(db) ? db->extra->backlog->end : 0;
}

/* ---- durable points ----------------------------------------------------------------------------------- */

uint32_t wrep_backlog_needed(const struct wrep_db *db)
{
	const struct wrep_backlog *b = db->extra->backlog;

	assert(!b || b->version <= db->local.version || b->version >= b->first);
	return b && b->version > db->local.version ? (uint32_t)(b->version - b->first + 1) : 0;
}

int wrep_backlog_sync(struct wrep_backlog *b)
{
	return b->fd < 0 ? 0 : fdatasync(b->fd);
}

/* Out of the chain, with its file. db->lock held. */
static void drop(struct wrep_db *db, struct wrep_backlog **p)
{
	struct wrep_backlog *b = *p;
	char name[NAME_SIZE];

	*p = b->former;
	file_name(name, db->id, b->first);
	unlinkat(db->w->config.state_fd, name, 0);
	wrep_backlog_unref(b);
}

void wrep_backlog_tidy(struct wrep_db *db, uint64_t version, uint32_t count)
{
	struct wrep_backlog **p;

	pthread_mutex_lock(&db->lock);
	p = db->extra->backlog ? &wrep_db_extra(db)->backlog : NULL;
	while (p && *p) {
		bool lags = (*p)->is_filled || (*p)->version > db->local.version;
		bool is_needed = count && (*p)->first == version - count + 1;

		if (lags || is_needed)
			p = &(*p)->former;
		else
			drop(db, p);
	}
	pthread_mutex_unlock(&db->lock);
}

void wrep_backlog_remove(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	while (db->extra->backlog)
		drop(db, &wrep_db_extra(db)->backlog);
	pthread_mutex_unlock(&db->lock);
}

/* ---- after a restart ---------------------------------------------------------------------------------- */

/* What a record says of itself. */
struct head {
	uint64_t version, size;
	uint32_t page_size, page_count, count;
	uint8_t *numbers; /* to be freed */
};

/* 0, -EBADMSG, -errno. */
static int read_head(int fd, uint64_t at, struct head *h)
{
	uint8_t bytes[HEAD_BYTES], *all;
	size_t len;
	int rc = rlog_read_stored(fd, bytes, sizeof bytes, at);

	if (rc || memcmp(bytes, magic, sizeof magic) != 0)
		return rc ? rc : -EBADMSG;
	h->version = rlog_get64(bytes + 8);
	h->page_size = rlog_get32(bytes + 24);
	h->page_count = rlog_get32(bytes + 28);
	h->count = rlog_get32(bytes + 32);
	if (h->count > h->page_count || (h->count && !wrep_page_size_valid(h->page_size)))
		return -EBADMSG;
	len = HEAD_BYTES + numbers_bytes(h->count);
	all = malloc(len);
	if (!all)
		return -ENOMEM;
	memcpy(all, bytes, sizeof bytes);
	rc = rlog_read_stored(fd, all + HEAD_BYTES, len - HEAD_BYTES, at + HEAD_BYTES);
	if (rc || hash_head(all, len) != rlog_get64(bytes + HASHED_BYTES)) {
		free(all);
		return rc ? rc : -EBADMSG;
	}
	memmove(all, all + HEAD_BYTES, len - HEAD_BYTES);
	h->numbers = all;
	h->size = len + (uint64_t)h->count * h->page_size;
	return 0;
}

/* Its images go where they belong. `at`: of them, in the file. */
static int copy_images(int fd, uint64_t at, const struct head *h, int db_fd)
{
	uint8_t *page = malloc(h->page_size + 1);
	int rc = page ? 0 : -ENOMEM;

	for (uint32_t i = 0; i < h->count && !rc; i++) {
		uint32_t pgno = rlog_get32(h->numbers + (size_t)i * 4);

		if (!pgno || pgno > h->page_count)
			rc = -EBADMSG;
		else
			rc = rlog_read_stored(fd, page, h->page_size,
					      at + (uint64_t)i * h->page_size);
		if (!rc)
			rc = rlog_write_all(db_fd, page, h->page_size,
					    (uint64_t)(pgno - 1) * h->page_size);
	}
	free(page);
	if (!rc && h->page_size && ftruncate(db_fd, (off_t)h->page_count * h->page_size) < 0)
		rc = -errno;
	return rc;
}

static int copy_records(int fd, uint64_t first, uint32_t count, int db_fd)
{
	uint64_t at = 0;
	int rc = 0;

	for (uint32_t i = 0; i < count && !rc; i++) {
		struct head h;

		rc = read_head(fd, at, &h);
		if (rc)
			break;
		if (h.version != first + i)
			rc = -EBADMSG;
		else
			rc = copy_images(fd, at + h.size - (uint64_t)h.count * h.page_size, &h,
					 db_fd);
		free(h.numbers);
		at += h.size;
	}
	return rc;
}

int wrep_backlog_restore(struct wrep_db *db, uint64_t version, uint32_t count, int db_fd)
{
	const uint64_t first = version - count + 1;
	struct wrep_backlog *b;
	char name[NAME_SIZE];
	int fd, rc;

	file_name(name, db->id, first);
	fd = openat(db->w->config.state_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return errno == ENOENT ? -EBADMSG : -errno;
	rc = copy_records(fd, first, count, db_fd);
	close(fd);
	b = new_backlog(first, -1);
	if (!b)
		return -ENOMEM;
	b->version = version;
	wrep_db_extra(db)->backlog = b;
	return rc;
}

bool wrep_backlog_is_of(struct wrep_db *db, uint64_t first)
{
	bool is = false;

	pthread_mutex_lock(&db->lock);
	for (struct wrep_backlog *b = db->extra->backlog; b; b = b->former)
		is |= b->first == first;
	pthread_mutex_unlock(&db->lock);
	return is;
}

int wrep_backlog_tidy_all(int state_fd, bool (*keep)(void *arg, uint64_t id, uint64_t first),
			  void *arg)
{
	DIR *dir = wrep_opendir_at(state_fd, ".");
	int rc = 0;
	struct dirent *entry;

	if (!dir)
		return -errno;
	while (!rc && (entry = readdir(dir))) {
		uint64_t id, first;

		if (sscanf(entry->d_name, PREFIX "%" SCNu64 "-%" SCNu64, &id, &first) == 2 &&
		    !keep(arg, id, first) && unlinkat(state_fd, entry->d_name, 0) < 0 &&
		    errno != ENOENT)
			rc = -errno;
	}
	closedir(dir);
	return rc;
}
