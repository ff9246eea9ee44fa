/* See difference.h.
 *
 * Page N is stored at (N - 1) * page size. A page that is not stored is the base's, as long as the file has never been
 * shorter than that. Otherwise it was never written: a regular file has zeros there, and SQLite does not care.
 */
#include "db/difference.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "array.h"
#include "base/io.h"
#include "bytes.h"
#include "db/files.h"
#include "db/namesakes.h"
#include "pages/capture.h"
#include "scope.h"
#include "sqlite/btree.h"
#include "sqlite/cipher.h"
#include "sqlite/formats.h"

#define RUN_PAGES WREP_CONN_FETCH_MAX /* read from the base under one hold of its lock */

/* The committed content that applications see: the file, and the frames of its -wal. */
struct base {
	uint32_t page_size, page_count;
	uint64_t bytes;
	uint64_t index; /* it holds nothing of a later entry */
	bool is_database, is_wal;
	bool has_copy_mark; /* the files were current, and all manifests have marks */
	uint16_t copy_mark;
};

struct wrep_difference {
	struct wrep_db *db; /* which owns it */
	struct base base;
	struct wrep_difference_target target;
	uint32_t page_size;
	uint32_t inherited; /* so many pages of the base still count */
	int fd;		    /* -1: no page is stored yet */
	uint8_t *stored;    /* a bit for each page */
	size_t stored_bytes;
	/* From the seal on: */
	bool is_sealed;
	uint32_t *pgnos; /* that differ, ascending */
	size_t pgno_count, pgno_capacity;
	uint8_t *buffer; /* RUN_PAGES */
};

static uint32_t pages_of(uint64_t bytes, uint32_t page_size)
{
	return (uint32_t)((bytes + page_size - 1) / page_size);
}

/* ---- the base ---------------------------------------------------------------------------------- */

/* Sets `*wal` to a reference to the -wal, or NULL if there is none. -EIO: a -wal has content and cannot be opened. */
static int find_wal(struct wrep_db *db, struct wrep_file **wal) REQUIRES(db->lock)
{
	char name[WREP_NAME_MAX + 16];
	struct stat st;

	*wal = wrep_db_file(db, WREP_WAL);
	if (*wal || wrep_side_is_taken(db->w, db->name, WREP_WAL))
		return 0;
	wrep_db_backing_name(db, WREP_WAL, name);
	if (fstatat(wrep_dir_fd(db->w, WREP_WAL), name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	return S_ISREG(st.st_mode) && st.st_size ? -EIO : 0;
}

/* Takes the base's size from the last commit frame, if the -wal has frames. The database is pinned. */
static int measure_wal(struct wrep_db *db, struct base *base) REQUIRES(db->lock)
{
	uint8_t head[WREP_FRAME_HEADER_BYTES];
	struct wrep_wal_position at;
	struct wrep_file *wal;
	int rc = find_wal(db, &wal);

	if (!wal)
		return rc;
	if (wrep_db_is_fenced(db) && !db->pending) /* the daemon's SQLite has written it */
		wrep_capture_forget(db->capture);
	rc = wrep_wal_content_position(db->capture, &at);
	if (!rc && at.frame_count) {
		rc = rlog_read_exact(wal->fd, head, sizeof head,
				     wrep_wal_frame_offset(at.page_size, at.frame_count - 1));
		base->page_size = at.page_size;
		base->bytes = rc ? 0 : (uint64_t)rlog_get_be32(head + 4) * at.page_size;
	}
	wrep_file_unref(wal);
	return rc;
}

/* Reads the base's size and kind from the files, because db->state may be ahead of them. The database is pinned. */
static int measure_pinned(struct wrep_db *db, struct base *base) REQUIRES(db->lock)
{
	const int fd = db->files[WREP_DB]->fd;
	uint8_t header[WREP_DB_HEADER_BYTES];
	struct stat st, named;
	uint32_t unused;
	int rc = rlog_read_padded(fd, header, sizeof header, 0);

	if (rc)
		return rc;
	if (fstat(fd, &st) < 0)
		return -errno;
	if (fstatat(db->w->config.data_fd, db->name, &named, AT_SYMLINK_NOFOLLOW) < 0 ||
	    named.st_ino != st.st_ino)
		return -ESTALE;
	base->bytes = (uint64_t)st.st_size;
	base->is_database = wrep_db_header_parse(header, &base->page_size, &unused);
	if (base->is_database)
		rc = measure_wal(db, base);
	else
		base->page_size = WREP_PLAIN_PAGE_BYTES;
	base->page_count = pages_of(base->bytes, base->page_size);
	return rc;
}

/* Reads at most RUN_PAGES pages of the base, from the file or its -wal. The database is pinned. */
static int read_pinned(const struct wrep_difference *d, uint32_t first, uint32_t count,
		       uint8_t *pages) REQUIRES(d->db->lock)
{
	const size_t size = d->base.page_size;
	struct wrep_db *db = d->db;
	struct wrep_file *wal = NULL;
	uint64_t offsets[RUN_PAGES] = {0};
	uint32_t pgnos[RUN_PAGES];
	int rc = rlog_read_padded(db->files[WREP_DB]->fd, pages, count * size, (first - 1) * size);

	for (uint32_t i = 0; i < count; i++)
		pgnos[i] = first + i;
	if (!rc && d->base.is_database)
		rc = find_wal(db, &wal);
	if (!rc && wal)
		rc = wrep_wal_content_find(db->capture, d->base.page_size, pgnos, count, offsets);
	for (uint32_t i = 0; i < count && wal && !rc; i++)
		if (offsets[i])
			rc = rlog_read_exact(wal->fd, pages + i * size, size, offsets[i]);
	wrep_file_unref(wal);
	return rc;
}

/* Pins the database, and reads at most RUN_PAGES pages of the base, in its page size. 0 or -errno. */
static int read_base(const struct wrep_difference *d, uint32_t first, uint32_t count,
		     uint8_t *pages)
{
	struct wrep_db *db = d->db;
	LOCK_SCOPE(db->lock);
	int rc = db->files[WREP_DB] ? wrep_db_pin(db, true) : -ENOENT;

	assert(count <= RUN_PAGES && first - 1 + count <= d->base.page_count);
	if (rc)
		return rc;
	rc = read_pinned(d, first, count, pages);
	wrep_db_unpin(db);
	return rc;
}

/* ---- beginning and end ------------------------------------------------------------------------- */

static void unseal(struct wrep_difference *d)
{
	free(d->pgnos);
	free(d->buffer);
	d->pgnos = NULL;
	d->buffer = NULL;
	d->pgno_count = d->pgno_capacity = 0;
	d->is_sealed = false;
}

static void discard(struct wrep_difference *d)
{
	assert(!d->is_sealed);
	if (d->fd >= 0)
		close(d->fd);
	free(d->stored);
	d->fd = -1;
	d->stored = NULL;
	d->stored_bytes = 0;
	d->page_size = d->base.page_size;
	d->inherited = d->base.page_count;
}

int wrep_difference_begin(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	struct wrep_difference *d = db->extra->difference;
	struct base base = {0};
	int rc = wrep_db_pin(db, true);

	if (rc)
		return rc;
	rc = measure_pinned(db, &base);
	wrep_db_unpin(db);
	if (rc)
		return rc;
	if (d && !d->is_sealed)
		return 0;
	/* A job that was cancelled may have written its pages without advancing db->local. */
	base.index = db->state.index;
	base.is_wal = db->local.wal_mode;
	base.has_copy_mark = !d && db->local.version == db->state.version;
	base.copy_mark = db->state.copy_mark;
	wrep_difference_end(db);
	d = calloc(1, sizeof *d);
	if (!d)
		return -ENOMEM;
	*d = (struct wrep_difference){.db = db, .base = base, .fd = -1};
	discard(d);
	wrep_db_extra(db)->difference = d;
	wrep_db_check(db);
	return 0;
}

void wrep_difference_end(struct wrep_db *db)
{
	struct wrep_difference *d = db->extra->difference;

	if (!d)
		return;
	wrep_db_extra(db)->difference = NULL;
	unseal(d);
	discard(d);
	free(d);
}

struct wrep_difference *wrep_difference_of(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->extra->difference;
}

struct wrep_difference_target *wrep_difference_target(struct wrep_difference *d)
{
	return &d->target;
}

uint64_t wrep_difference_base_index(const struct wrep_difference *d)
{
	return d->base.index;
}

bool wrep_difference_can_apply(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	const struct base *base = &db->extra->difference->base;

	/* A regular file has no -wal, from which the pages of the base may have to come. */
	return db->state.index >= base->index && db->state.version >= db->local.version &&
	       !(db->state.plain && base->is_wal);
}

void wrep_difference_abandon(struct wrep_db *db)
{
	struct wrep_difference *d = wrep_difference_of(db);

	if (!d)
		return;
	unseal(d);
	discard(d);
}

bool wrep_difference_is_sealed(const struct wrep_difference *d)
{
	return d->is_sealed;
}

/* ---- pages ------------------------------------------------------------------------------------- */

static bool is_stored(const struct wrep_difference *d, uint32_t pgno)
{
	return (pgno - 1) / 8 < d->stored_bytes && d->stored[(pgno - 1) / 8] & 1U << (pgno - 1) % 8;
}

bool wrep_difference_has(const struct wrep_difference *d, uint32_t pgno)
{
	return pgno <= d->inherited || is_stored(d, pgno);
}

int wrep_difference_resize(struct wrep_difference *d, uint32_t page_size, uint32_t page_count)
{
	assert(!d->is_sealed);
	if (page_count && page_size != d->page_size) {
		discard(d);
		d->page_size = page_size;
		d->inherited = 0;
	}
	if (d->inherited > page_count)
		d->inherited = page_count;
	if (page_count / 8 >= d->stored_bytes)
		return 0;
	d->stored[page_count / 8] &= (uint8_t)((1U << page_count % 8) - 1);
	d->stored_bytes = page_count / 8 + 1;
	return ftruncate(d->fd, (off_t)page_count * d->page_size) < 0 ? -errno : 0;
}

/* Makes room for the bits of so many pages. 0 or -ENOMEM. */
static int reach(struct wrep_difference *d, uint32_t page_count)
{
	const size_t bytes = page_count / 8 + 1;
	uint8_t *stored;

	if (bytes <= d->stored_bytes)
		return 0;
	stored = realloc(d->stored, bytes);
	if (!stored)
		return -ENOMEM;
	memset(stored + d->stored_bytes, 0, bytes - d->stored_bytes);
	d->stored = stored;
	d->stored_bytes = bytes;
	return 0;
}

int wrep_difference_write(struct wrep_difference *d, uint32_t first, uint32_t count,
			  const void *pages)
{
	const int dir_fd = d->db->w->config.data_fd;
	const size_t size = d->page_size;
	int rc = wrep_ask_room(dir_fd, count * size);

	assert(!d->is_sealed && first);
	if (rc)
		return rc;
	if (d->fd < 0)
		d->fd = openat(dir_fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
	if (d->fd < 0)
		return -errno;
	rc = reach(d, first - 1 + count);
	if (rc)
		return rc;
	assert(d->stored);
	rc = rlog_write_all(d->fd, pages, count * size, (first - 1) * size);
	for (uint32_t at = first - 1; at < first - 1 + count && !rc; at++)
		d->stored[at / 8] |= (uint8_t)(1U << at % 8);
	return rc;
}

int wrep_difference_add(struct wrep_difference *d, const struct wrep_conn_txn *txn)
{
	const void *images[WREP_CONN_FETCH_MAX];
	uint32_t pgnos[WREP_CONN_FETCH_MAX], count;
	int rc = wrep_difference_resize(d, txn->page_size, txn->page_count);

	for (uint32_t first = 0; first < txn->image_count && !rc; first += count) {
		count = txn->image_count - first;
		if (count > WREP_CONN_FETCH_MAX)
			count = WREP_CONN_FETCH_MAX;
		rc = wrep_conn_txn_fetch(txn, first, count, pgnos, images);
		for (uint32_t i = 0; i < count && !rc; i++)
			rc = wrep_difference_write(d, pgnos[i], 1, images[i]);
	}
	return rc;
}

/* How many pages from `first` on come from the same place: at most `count`, and RUN_PAGES. */
static uint32_t run_of(const struct wrep_difference *d, uint32_t first, uint32_t count)
{
	uint32_t run = 1;

	while (run < count && run < RUN_PAGES && is_stored(d, first + run) == is_stored(d, first) &&
	       wrep_difference_has(d, first + run) == wrep_difference_has(d, first))
		run++;
	return run;
}

int wrep_difference_read(struct wrep_difference *d, uint32_t first, uint32_t count, uint8_t *pages)
{
	const size_t size = d->page_size;
	int rc = 0;

	for (uint32_t done = 0, run; done < count && !rc; done += run) {
		const uint32_t pgno = first + done;
		uint8_t *out = pages + done * size;

		run = run_of(d, pgno, count - done);
		if (is_stored(d, pgno))
			rc = rlog_read_exact(d->fd, out, run * size, (pgno - 1) * size);
		else if (pgno <= d->inherited)
			rc = read_base(d, pgno, run, out);
		else
			memset(out, 0, run * size);
	}
	return rc;
}

/* ---- the seal ---------------------------------------------------------------------------------- */

/* Must this page be compared with the base, and written if it differs? */
static bool may_differ(const struct wrep_difference *d, uint32_t pgno)
{
	const bool covers_base = (uint64_t)(pgno - 1) * d->page_size < d->base.bytes;

	/* A checkpoint takes a size for damage that is far beyond the file and the frames. So pages that were never written get
	 * frames too, except the one of the lock bytes. */
	if (d->base.is_wal && !covers_base && pgno != WREP_RESERVED_BYTE / d->page_size + 1)
		return true;
	return is_stored(d, pgno) || (d->target.plain && pgno > d->inherited && covers_base);
}

/* Adds those of these pages that differ from the base, or are unreadable there, to `d->pgnos`. `old` has room for them. */
static int list_run(struct wrep_difference *d, uint32_t first, uint32_t count, uint8_t *old)
{
	const size_t size = d->page_size;
	uint32_t known = size == d->base.page_size && first <= d->base.page_count
				 ? d->base.page_count - first + 1
				 : 0;
	int rc = rlog_array_reserve(&d->pgnos, &d->pgno_capacity, d->pgno_count + count,
				    sizeof *d->pgnos);

	if (known > count)
		known = count;
	if (!rc && known)
		rc = wrep_difference_read(d, first, known, d->buffer);
	if (rc)
		return rc;
	rc = known ? read_base(d, first, known, old) : 0;
	if (wrep_is_shortage(rc))
		return rc;
	for (uint32_t i = 0; i < count; i++)
		if (rc || i >= known || memcmp(old + i * size, d->buffer + i * size, size) != 0)
			d->pgnos[d->pgno_count++] = first + i;
	return 0;
}

static int list_pages(struct wrep_difference *d, uint32_t page_count)
{
	uint8_t *old = malloc((size_t)RUN_PAGES * d->page_size);
	int rc = 0;

	d->buffer = malloc((size_t)RUN_PAGES * d->page_size);
	if (!old || !d->buffer)
		rc = -ENOMEM;
	for (uint32_t done = 0, run; done < page_count && !rc; done += run ? run : 1) {
		for (run = 0; run < RUN_PAGES && done + run < page_count; run++)
			if (!may_differ(d, done + run + 1))
				break;
		if (run)
			rc = list_run(d, done + 1, run, old);
	}
	free(old);
	return rc;
}

/* The `fetch` of struct wrep_conn_txn: reads `count` of the pages that differ. */
static int fetch(void *ctx, uint32_t first, uint32_t count, uint32_t *pgnos, const void **images)
{
	struct wrep_difference *d = ctx;
	int rc = 0;

	assert(count <= RUN_PAGES && first + count <= d->pgno_count);
	for (uint32_t i = 0; i < count && !rc; i++) {
		uint8_t *page = d->buffer + (size_t)i * d->page_size;

		pgnos[i] = d->pgnos[first + i];
		images[i] = page;
		rc = wrep_difference_read(d, pgnos[i], 1, page);
	}
	return rc;
}

static int read_before(void *d, uint32_t pgno, uint8_t *page)
{
	return read_base(d, pgno, 1, page);
}

static int read_after(void *d, uint32_t pgno, uint8_t *page)
{
	return wrep_difference_read(d, pgno, 1, page);
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
static bool is_encrypted(struct wrep_difference *d)
{
	AUTO_FREE uint8_t *page = malloc(d->base.page_size);

	return page && !read_before(d, 1, page) &&
	       wrep_cipher_page1_is_encrypted(page, d->base.page_size);
}
// NOLINTEND(clang-analyzer-unix.Malloc)

/* As wrep_btree_continues(), for a database whose schema is ciphertext. Only the history tells: an open connection notices
 * whatever transactions have done. */
static bool continues_encrypted(struct wrep_difference *d)
{
	if (!d->base.has_copy_mark || !d->base.is_wal || !d->target.wal_mode ||
	    d->base.page_size != d->page_size)
		return false;
	LOCK_SCOPE(d->db->lock);

	return d->base.copy_mark == d->db->state.copy_mark;
}

/* The mode of a commit that would lead from the base to the target. */
static enum wrep_commit_mode mode_of(struct wrep_difference *d, uint32_t page_count)
{
	const struct wrep_btree before = {d->base.page_size, d->base.page_count, read_before, d};
	const struct wrep_btree after = {d->page_size, page_count, read_after, d};

	if (d->target.plain || (!page_count && !d->base.is_database))
		return WREP_COMMIT_PLAIN;
	if (d->base.bytes && !d->base.is_database)
		return WREP_COMMIT_REPLACE;
	if (d->base.bytes &&
	    !(is_encrypted(d) ? continues_encrypted(d) : wrep_btree_continues(&before, &after)))
		return WREP_COMMIT_REPLACE;
	return d->base.is_wal ? WREP_COMMIT_WAL : WREP_COMMIT_ROLLBACK;
}

/* Has a copy given the file another size? No transaction of SQLite keeps what lies behind the last page. */
static bool is_resized_copy(const struct wrep_difference *d)
{
	LOCK_SCOPE(d->db->lock);

	if (d->target.plain || (!d->pgno_count && d->target.version == d->db->local.version))
		return false;
	return d->target.file_bytes % d->page_size ||
	       (d->db->state.is_copy && d->base.bytes && d->target.file_bytes != d->base.bytes);
}

int wrep_difference_seal(struct wrep_difference *d, struct wrep_difference_txn *out)
{
	const uint32_t page_count = pages_of(d->target.file_bytes, d->page_size);
	struct wrep_db *db = d->db;
	struct stat st = {0};
	int rc;

	assert(!d->is_sealed);
	rc = list_pages(d, page_count);
	if (!rc && d->target.plain &&
	    fstatat(db->w->config.data_fd, db->name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		rc = -errno;
	if (rc) {
		unseal(d);
		return rc;
	}
	d->is_sealed = true;
	*out = (struct wrep_difference_txn){
		.txn = {.page_size = d->page_size,
			.page_count = page_count,
			.image_count = (uint32_t)d->pgno_count,
			.fetch = fetch,
			.ctx = d},
		.mtime_ns = (int64_t)st.st_mtim.tv_sec * 1000000000 + st.st_mtim.tv_nsec,
	};
	if (is_resized_copy(d)) {
		out->mode = WREP_COMMIT_REPLACE;
		return 0;
	}
	/* In WAL mode the first page has the size, and the file may be longer. */
	out->changes_nothing = !d->pgno_count && (d->target.file_bytes == d->base.bytes ||
						  (d->base.is_wal && page_count));
	out->mode = out->changes_nothing ? WREP_COMMIT_ROLLBACK : mode_of(d, page_count);
	return 0;
}
