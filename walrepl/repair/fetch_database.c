/* Databases and ordinary files on their way from the leader: see fetch.c for why what comes of it is right.
 *
 * A file takes two questions: for the hashes of its pages, and for the pages that differ here. Small files go in groups,
 * whose questions are sent together, so a group takes two round trips. Every release answers questions in their order.
 */
#include "repair/fetch_database.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/attr.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "bytes.h"
#include "db/pin.h"
#include "db/state_files.h"
#include "pages/pagesum.h"
#include "pages/sumfile.h"
#include "record/manifest.h"
#include "snapshot/retired.h"
#include "sqlite/file_format.h"

#define LOG_MS 10000 /* between two lines about how far it is */
#define SMALL_PAGES 16u
#define SMALL_BYTES (64u << 10)
/* The questions of a group are at most 6 KiB, which any socket buffers: neither side waits for the other to read. */
#define GROUP_FILES 64u
#define DESCRIPTORS_PER_FILE 16 /* a group leaves most of a low limit to others */

/* A file that is being fetched. */
struct file {
	struct wrep_manifest_db *d;
	int fd;				      /* or -1 */
	uint64_t size;			      /* of the file here */
	uint64_t end;			      /* nothing is written beyond it */
	uint64_t *hash;			      /* of the pages that it has here; malloc'd */
	uint32_t wanted;		      /* pages that differ, and have not arrived yet */
	uint8_t about[WREP_STREAM_SUMS_HEAD]; /* the leader's first answer */
};

/* The hashes of the leader's pages [first, first + count), 8 bytes each. */
struct theirs {
	uint32_t first, count;
	const uint8_t *hashes;
};

/* ---- questions and answers --------------------------------------------------------------------- */

static int receive(struct wrep_fetch *f, enum wrep_wire_type expected)
{
	const int rc = wrep_stopping(f->w) ? -ECANCELED : wrep_wire_receive(&f->stream);

	if (rc)
		return rc;
	if (f->stream.type == expected)
		return 0;
	switch (f->stream.type) {
	case WREP_STREAM_GONE:
		return -ENOENT;
	case WREP_STREAM_CHANGED:
		return -ESTALE;
	case WREP_STREAM_REFUSED:
		return -EAGAIN;
	default:
		return -EBADMSG;
	}
}

int wrep_fetch_ask(struct wrep_fetch *f, enum wrep_wire_type type, const void *body, size_t len,
		   enum wrep_wire_type expected)
{
	const int rc = wrep_wire_queue(&f->stream, type, body, len);

	return rc ? rc : receive(f, expected);
}

static int ask_sums(struct wrep_fetch *f, const struct wrep_manifest_db *d, uint32_t first)
{
	uint8_t question[12];

	rlog_put64(question, d->id);
	rlog_put32(question + 8, first);
	return wrep_wire_queue(&f->stream, WREP_STREAM_SUMS, question, sizeof question);
}

/* Fills in the shape of the file, and all of `theirs` but `first`. The hashes last until the next answer. */
static int receive_sums(struct wrep_fetch *f, struct file *file, struct theirs *theirs)
{
	struct wrep_manifest_db *d = file->d;
	const int rc = receive(f, WREP_STREAM_SUMS);
	const uint8_t *body = f->stream.body;

	if (rc)
		return rc;
	if (f->stream.len < WREP_STREAM_SUMS_HEAD || f->stream.len % 8)
		return -EBADMSG;
	theirs->count = (uint32_t)((f->stream.len - WREP_STREAM_SUMS_HEAD) / 8);
	theirs->hashes = body + WREP_STREAM_SUMS_HEAD;
	d->page_size = rlog_get32(body);
	d->page_count = rlog_get32(body + 4);
	d->tail = rlog_get16(body + 20);
	d->plain = rlog_get16(body + 22);
	if (d->tail >= WREP_PLAIN_PAGE_BYTES || (d->plain && d->tail && d->tail >= d->page_size) ||
	    (d->plain && d->page_count && d->page_size != WREP_PLAIN_PAGE_BYTES))
		return -EBADMSG;
	if (theirs->first == 1)
		memcpy(file->about, body, sizeof file->about);
	else if (d->page_size != rlog_get32(file->about))
		return -ESTALE;
	if (theirs->count > WREP_STREAM_SUMS_MAX ||
	    (theirs->count && (!wrep_page_size_valid(d->page_size) ||
			       (uint64_t)theirs->first + theirs->count - 1 > d->page_count)))
		return -EBADMSG;
	return 0;
}

/* Asks for the wanted pages, whose numbers are in f->question. */
static int ask_pages(struct wrep_fetch *f, const struct file *file)
{
	rlog_put64(f->question, file->d->id);
	rlog_put32(f->question + 8, file->d->page_size);
	rlog_put32(f->question + 12, 0);
	return wrep_wire_queue(&f->stream, WREP_STREAM_PAGES, f->question,
			       WREP_STREAM_PAGES_HEAD + (size_t)file->wanted * 4);
}

static int write_at(struct file *file, const void *bytes, size_t len, uint64_t off)
{
	if (off + len > file->end)
		len = off < file->end ? (size_t)(file->end - off) : 0;
	if (len && off + len > file->size)
		file->size = off + len;
	return rlog_write_all(file->fd, bytes, len, off);
}

/* Writes the wanted pages, whose numbers are `pgnos`, and keeps their hashes. */
static int receive_pages(struct wrep_fetch *f, struct file *file, const uint8_t *pgnos)
{
	const size_t page_size = file->d->page_size, count = file->wanted;
	int rc = receive(f, WREP_STREAM_PAGES);
	size_t run = 0; /* the first of consecutive pages that are not written yet */

	file->wanted = 0;
	if (!rc && f->stream.len != count * page_size)
		rc = -EBADMSG;
	for (size_t i = 0; i < count && !rc; i++) {
		const uint32_t pgno = rlog_get32(pgnos + i * 4);

		file->hash[pgno - 1] =
			wrep_page_hash(pgno, f->stream.body + i * page_size, page_size);
		if (i + 1 < count && rlog_get32(pgnos + (i + 1) * 4) == pgno + 1)
			continue;
		rc = write_at(file, f->stream.body + run * page_size, (i + 1 - run) * page_size,
			      (uint64_t)(rlog_get32(pgnos + run * 4) - 1) * page_size);
		run = i + 1;
	}
	atomic_fetch_add(&f->w->transfer.fetched_bytes, count * page_size);
	return rc;
}

static int fetch_pages(struct wrep_fetch *f, struct file *file)
{
	int rc = ask_pages(f, file);

	if (!rc)
		rc = receive_pages(f, file, f->question + WREP_STREAM_PAGES_HEAD);
	/* The leader hangs up if the sync of a large file takes long, so its write-back starts now. */
	if (!rc && file->size > WREP_STREAM_PAGES_BYTES)
		sync_file_range(file->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
	return rc;
}

/* ---- the file here ----------------------------------------------------------------------------- */

static int open_file(struct wrep *w, struct file *file)
{
	const char *name = file->d->name;
	struct stat st;
	const bool exists = fstatat(w->config.data_fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0;
	off_t size;
	int rc;

	if (!exists) /* should this attempt break off, the next one's manifest may lack the name */
		wrep_retired_note(w, name);
	else if (S_ISDIR(st.st_mode))
		wrep_remove_tree(w->config.data_fd, name);
	rc = wrep_moved_place(w, file->d->id, name, 0);
	if (rc)
		return rc;
	file->fd = openat(w->config.data_fd, name, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	size = file->fd < 0 ? -1 : lseek(file->fd, 0, SEEK_END);
	if (size < 0)
		return errno == ENOENT || errno == ESTALE ? -EIO
							  : -errno; /* not the leader's word */
	file->size = (uint64_t)size;
	return 0;
}

static void close_file(struct file *file)
{
	if (file->fd >= 0)
		close(file->fd);
	free(file->hash);
	file->fd = -1;
	file->hash = NULL;
}

static void log_progress(struct wrep_fetch *f, const struct wrep_manifest_db *d, uint32_t pgno)
{
	if (wrep_now_ms() - f->logged_ms < LOG_MS)
		return;
	f->logged_ms = wrep_now_ms();
	wrep_logf(f->w, 'I',
		  "catching up database=%s page=%u of=%u files=%zu of_files=%zu fetched_bytes=%llu",
		  d->name, pgno, d->page_count, atomic_load(&f->w->transfer.fetched_files),
		  atomic_load(&f->w->transfer.files_to_fetch),
		  (unsigned long long)atomic_load(&f->w->transfer.fetched_bytes));
}

/* Reads up to `count` pages into f->pages. Returns how many of them are there. */
static uint32_t read_pages(struct wrep_fetch *f, const struct file *file, uint32_t first,
			   uint32_t count)
{
	const size_t page_size = file->d->page_size, len = count * page_size;
	const uint64_t off = (uint64_t)(first - 1) * page_size;
	ssize_t got;
	size_t rest;

	if (off >= file->size)
		return 0;
	/* From the disk: what a failed sync left in memory passes for written, and is not. */
	posix_fadvise(file->fd, (off_t)off, (off_t)len, POSIX_FADV_DONTNEED);
	got = rlog_read_some(file->fd, f->pages, len, off);
	if (got <= 0)
		return 0;
	/* The last page of an ordinary file may end before it is full. */
	rest = file->d->plain ? (page_size - (size_t)got % page_size) % page_size : 0;
	memset(f->pages + got, 0, rest);
	return (uint32_t)(((size_t)got + rest) / page_size);
}

/* Hashes these pages of the file, and notes in f->question those that differ. Fetches them whenever they fill an answer;
 * the rest are the caller's to fetch. */
static int compare_pages(struct wrep_fetch *f, struct file *file, const struct theirs *theirs)
{
	static const uint8_t zeros[WREP_PLAIN_PAGE_BYTES];
	const struct wrep_manifest_db *d = file->d;
	const uint32_t per_read = WREP_STREAM_PAGES_BYTES / d->page_size;
	uint64_t *hash =
		reallocarray(file->hash, (size_t)theirs->first - 1 + theirs->count, sizeof *hash);
	int rc = 0;

	if (!hash)
		return -ENOMEM;
	file->hash = hash;
	for (uint32_t at = 0; at < theirs->count && !rc; at += per_read) {
		const uint32_t n = theirs->count - at < per_read ? theirs->count - at : per_read;
		const uint32_t there = read_pages(f, file, theirs->first + at, n);

		for (uint32_t i = 0; i < n && !rc; i++) {
			const uint32_t pgno = theirs->first + at + i;
			const uint64_t their = rlog_get64(theirs->hashes + (size_t)(at + i) * 8);

			hash[pgno - 1] = 0;
			/* Never written: what is there does not matter to SQLite, but a hole reads as zeros. */
			if (!their && d->plain)
				rc = write_at(file, zeros, sizeof zeros,
					      (uint64_t)(pgno - 1) * sizeof zeros);
			if (their && i < there)
				hash[pgno - 1] =
					wrep_page_hash(pgno, f->pages + (size_t)i * d->page_size,
						       d->page_size);
			if (hash[pgno - 1] == their)
				continue;
			rlog_put32(f->question + WREP_STREAM_PAGES_HEAD + (size_t)file->wanted * 4,
				   pgno);
			if (++file->wanted == per_read)
				rc = fetch_pages(f, file);
		}
		atomic_fetch_add(&f->w->transfer.compared_bytes, (uint64_t)n * d->page_size);
		log_progress(f, d, theirs->first + at);
	}
	return rc;
}

static uint64_t bytes_of(const struct wrep_manifest_db *d)
{
	const uint64_t whole = (uint64_t)d->page_count * d->page_size;

	return whole && d->tail ? whole - d->page_size + d->tail : whole;
}

static int set_attributes(int fd, const uint8_t *answer)
{
	struct timespec times[2] = {{.tv_nsec = UTIME_NOW},
				    wrep_attr_time((int64_t)rlog_get64(answer + 24), false)};
	int rc = wrep_attr_own(fd, rlog_get32(answer + 8), rlog_get32(answer + 12),
			       rlog_get32(answer + 16));

	if (rc)
		return rc;
	return futimens(fd, times) < 0 ? -errno : 0;
}

static int write_sums(struct wrep_fetch *f, struct file *file)
{
	pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	struct wrep_manifest_db *d = file->d;
	struct wrep_pagesum sum = {0};
	int rc;

	/* If the page has changed since the snapshot, the manifest's checksum is not its hash. */
	d->without_sumfile = f->may_omit_sumfiles && d->page_count == 1 && file->hash &&
			     file->hash[0] == d->checksum;
	if (!d->page_count || d->without_sumfile)
		return 0;
	rc = wrep_pagesum_load(&sum, d->page_size, d->page_count, file->hash);
	if (rc)
		return rc;
	file->hash = NULL;
	memset(sum.dirty, 0xff, sum.dirty_bytes);
	rc = wrep_sumfile_write(f->w->config.state_fd, d->id, &sum, &lock);
	wrep_pagesum_close(&sum);
	return rc < 0 ? rc : wrep_fetch_sync_add(&f->sync, rc);
}

/* All its pages are here. */
static int complete(struct wrep_fetch *f, struct file *file)
{
	const uint64_t size = bytes_of(file->d);
	int rc = size != file->size && ftruncate(file->fd, (off_t)size) < 0 ? -errno : 0;

	if (!rc) /* last: what is written gives it another time */
		rc = set_attributes(file->fd, file->about);
	if (!rc) {
		rc = wrep_fetch_sync_add(&f->sync, file->fd);
		file->fd = -1;
	}
	return rc ? rc : write_sums(f, file);
}

static int note_gone(struct wrep_fetch *f, struct wrep_manifest_db *d)
{
	d->gone = true;
	return wrep_sumfile_remove(f->w->config.state_fd, d->id);
}

/* ---- one file of any size ---------------------------------------------------------------------- */

static int fetch_content(struct wrep_fetch *f, struct file *file)
{
	struct wrep_manifest_db *d = file->d;
	struct theirs theirs = {.first = 1};
	int rc;

	file->wanted = 0;
	do {
		uint8_t *copy; /* the next answer overwrites this one */

		rc = ask_sums(f, d, theirs.first);
		if (!rc)
			rc = receive_sums(f, file, &theirs);
		if (rc || !theirs.count)
			break;
		copy = malloc((size_t)theirs.count * 8);
		if (!copy)
			return -ENOMEM;
		theirs.hashes = memcpy(copy, theirs.hashes, (size_t)theirs.count * 8);
		rc = compare_pages(f, file, &theirs);
		free(copy);
		if (!rc && file->wanted)
			rc = fetch_pages(f, file);
		theirs.first += theirs.count;
	} while (!rc && theirs.first <= d->page_count);
	/* What the leader's has grown by since, the log brings. */
	if (!rc && theirs.first - 1 < d->page_count) {
		d->page_count = theirs.first - 1;
		d->tail = 0;
	}
	return rc;
}

static int fetch_alone(struct wrep_fetch *f, struct wrep_manifest_db *d)
{
	struct file file = {.d = d, .fd = -1, .end = UINT64_MAX};
	int rc = d->gone ? -ENOENT : open_file(f->w, &file);

	for (int i = 0; !rc && i < 3; i++) {
		rc = fetch_content(f, &file);
		if (rc != -ESTALE)
			break;
		rc = i < 2 ? 0 : -EAGAIN; /* its page size changes again and again */
	}
	if (!rc)
		rc = complete(f, &file);
	else if (rc == -ENOENT)
		rc = note_gone(f, d);
	close_file(&file);
	return rc;
}

/* ---- a group of small files -------------------------------------------------------------------- */

struct member {
	struct file file;
	/* -ENOENT: it is gone; -ESTALE: it has changed too much, and is fetched alone; else 0. */
	int verdict;
	uint8_t pgnos[SMALL_PAGES * 4]; /* of the wanted pages */
};

static bool is_small(const struct wrep_manifest_db *d)
{
	return !d->gone && d->page_count <= SMALL_PAGES && bytes_of(d) <= SMALL_BYTES;
}

/* Keeps an answer that concerns this file alone. Returns any other error. */
static int judge(struct member *m, int rc)
{
	if (rc != -ENOENT && rc != -ESTALE)
		return rc;
	m->verdict = rc;
	return 0;
}

/* Takes the answer about its hashes, and asks for the pages that differ. */
static int compare_member(struct wrep_fetch *f, struct member *m)
{
	struct theirs theirs = {.first = 1};
	struct file *file = &m->file;
	int rc = receive_sums(f, file, &theirs);

	if (!rc && (!is_small(file->d) || theirs.count != file->d->page_count))
		rc = -ESTALE;
	if (rc)
		return judge(m, rc);
	file->end = bytes_of(file->d);
	rc = open_file(f->w, file);
	if (!rc && theirs.count)
		rc = compare_pages(f, file, &theirs);
	if (rc || !file->wanted)
		return rc;
	memcpy(m->pgnos, f->question + WREP_STREAM_PAGES_HEAD, (size_t)file->wanted * 4);
	return ask_pages(f, file);
}

static int end_member(struct wrep_fetch *f, struct member *m)
{
	if (!m->verdict)
		return complete(f, &m->file);
	close_file(&m->file);
	return m->verdict == -ENOENT ? note_gone(f, m->file.d) : fetch_alone(f, m->file.d);
}

static int fetch_group(struct wrep_fetch *f, struct wrep_manifest_db *dbs, size_t count)
{
	struct member group[GROUP_FILES];
	int rc = 0;

	for (size_t i = 0; i < count; i++)
		group[i] = (struct member){.file = {.d = &dbs[i], .fd = -1}};
	for (size_t i = 0; i < count && !rc; i++)
		rc = ask_sums(f, &dbs[i], 1);
	for (size_t i = 0; i < count && !rc; i++)
		rc = compare_member(f, &group[i]);
	for (size_t i = 0; i < count && !rc; i++)
		if (group[i].file.wanted)
			rc = judge(&group[i], receive_pages(f, &group[i].file, group[i].pgnos));
	for (size_t i = 0; i < count && !rc; i++)
		rc = end_member(f, &group[i]);
	for (size_t i = 0; i < count; i++)
		close_file(&group[i].file);
	return rc;
}

int wrep_fetch_files(struct wrep_fetch *f, struct wrep_manifest_db *dbs, size_t count)
{
	const size_t affordable = (size_t)wrep_descriptor_limit(f->w) / DESCRIPTORS_PER_FILE;
	/* A leader that refuses hangs up, and unread questions could make its kernel discard the refusal. The refusal of the
	 * first question matters (fetch.c), so that goes alone. */
	size_t most = 0;
	int rc = 0;

	for (size_t i = 0; i < count; i++) {
		dbs[i].wal_frames = 0;
		dbs[i].without_sumfile = false;
	}
	for (size_t done = 0; done < count && !rc;) {
		size_t n = 0;

		while (n < most && done + n < count && is_small(&dbs[done + n]))
			n++;
		if (!dbs[done].gone)
			most = affordable < GROUP_FILES ? affordable : GROUP_FILES;
		rc = n ? fetch_group(f, dbs + done, n) : fetch_alone(f, &dbs[done]);
		done += n ? n : 1;
		atomic_store(&f->w->transfer.fetched_files, done);
	}
	return rc;
}
