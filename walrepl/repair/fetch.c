/* Getting the databases from the leader, when this node's own are unfit: the log no longer holds what
 * this node lacks (it is new, or was away for long), or an entry contradicts them. A file that is damaged on the leader is left
 * as it is here, for the mender (repair/mender.h).
 *
 * From wrep_fetch_wanted() on nothing more is delivered, and the jobs of earlier entries are cancelled (apply/applier.c).
 * Peers that fetch from here are sent away, and new opens wait. A file that applications have open is *kept*: they go on
 * with its previous content, and its new pages collect in a difference (db/difference.h). All other files are *retired*:
 * their names lead nowhere, and their handles fail.
 *
 * Then the leader is asked (repair/page_server.c) for its snapshot, and for the page hashes of each file in it. Before the
 * first file is touched, a mark in DATA/.dqlitefs records that the files are not what the manifest says. Until then a
 * restart finds them as they were. Renamed files get their new names (repair/places.h).
 *
 * The local pages are hashed; those that differ are fetched, and written in place or into the difference. An attempt that
 * breaks off leaves most of them equal for the next one. At the end everything is synced, raftlog gets the leader's
 * snapshot with a manifest of this node, and the databases are taken up as after a restart.
 *
 * If no file is kept, the mark goes at once. Otherwise it stays until the differences are applied and a snapshot has made
 * them durable (enum wrep_keeping). So a crash at any step leads to another transfer, and a serving node has no mark.
 *
 * Why that gives the right databases. Every page here is, like every hash, as of the leader's snapshot S
 * or newer, up to the entry R that the leader names at the end. raftlog delivers from S + 1 on. Applying
 * what lies between gives every page and hash that changed after S its last content; those that did not
 * were right from the start. It is the argument of snapshot/restore.c with R for the end of the redo, and ends in
 * the same proof: no database is shown before its hashes add up to the checksum that its last entry
 * names, and every hash was computed here, from the bytes that were written.
 *
 * A node that leads hands that over first, if another one can serve. Else it goes on, and the damage is found again. One
 * that has no peer cannot be helped: there the damaged database alone is taken out of service, and the others stay as they
 * are.
 */
#include "repair/fetch.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "apply/apply.h"
#include "apply/catch_up.h"
#include "apply/fence.h"
#include "apply/salvage.h"
#include "base/attr.h"
#include "base/holes.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "bytes.h"
#include "copies.h"
#include "db/announce.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/difference.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/links.h"
#include "db/previous.h"
#include "db/seal.h"
#include "db/spool.h"
#include "db/state_files.h"
#include "db/sync.h"
#include "db/table.h"
#include "db/users.h"
#include "durable.h"
#include "fresh/reader.h"
#include "inspect.h"
#include "local/local.h"
#include "local/tree.h"
#include "pages/pagesum.h"
#include "record/manifest.h"
#include "repair/inside.h"
#include "repair/page_check.h"
#include "repair/page_server.h"
#include "repair/places.h"
#include "repair/wire.h"
#include "scope.h"
#include "snapshot/current_manifest.h"
#include "snapshot/dir_move.h"
#include "snapshot/restore.h"
#include "snapshot/snapshotter.h"
#include "snapshot/wal_hold.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/sender.h"
#include "txn/streaming.h"

#define WREP_FETCH_SYNC_BATCH 32

/* The fetched files that have yet to be synced. One thread at a time. */
struct wrep_fetch_sync {
	int file_system_fd; /* for syncfs(); -1: each file is synced */
	int fds[WREP_FETCH_SYNC_BATCH];
	size_t count;
};

/* A snapshot transfer in progress. */
struct wrep_fetch {
	struct wrep *w;
	struct wrep_wire stream;
	uint8_t *pages;
	uint8_t *question; /* the body of the next PAGES */
	uint64_t logged_ms;
	unsigned transfers; /* tried */
	struct wrep_dirs_lag lag;
	struct wrep_manifest places; /* where the files lie: only IDs and names */
	struct wrep_fetch_sync sync; /* gets every file that is complete */
};

/* ---- syncing the files ---- */

/* Many files get one syncfs() where that is as safe as a sync of each. Otherwise they are synced in batches.
 *
 * syncfs() also writes what other programs have left in the cache. That delays nobody here, because a node serves no
 * commits during a transfer.
 *
 * It reports the errors since its descriptor was opened, so that happens before the first write. An error in another
 * program's file merely repeats the transfer.
 */

#define MANY_FILES 256

/* Chooses how to sync about `files` files that are going to be written in or below the directory `dir_fd`. */
static void fetch_sync_begin(struct wrep_fetch_sync *s, int dir_fd, size_t files)
{
	*s = (struct wrep_fetch_sync){.file_system_fd = -1};
	if (files >= MANY_FILES && wrep_syncfs_is_trusted(dir_fd))
		s->file_system_fd = wrep_dir_open(dir_fd, ".");
}

static void close_batch(struct wrep_fetch_sync *s)
{
	while (s->count)
		close(s->fds[--s->count]);
}

static int sync_batch(struct wrep_fetch_sync *s)
{
	int rc = 0;

	for (size_t i = 0; i < s->count && !rc; i++)
		rc = fsync(s->fds[i]) < 0 ? -errno : 0;
	close_batch(s);
	return rc;
}

/* Adds a complete file to those to sync. Takes `fd`, also on failure. 0 or -errno, which may concern an earlier file. */
static int fetch_sync_add(struct wrep_fetch_sync *s, int fd)
{
	if (s->file_system_fd >= 0)
		return close(fd) < 0 ? -errno : 0;
	assert(s->count < WREP_FETCH_SYNC_BATCH);
	wrep_sync_start(fd);
	s->fds[s->count++] = fd;
	return s->count == WREP_FETCH_SYNC_BATCH ? sync_batch(s) : 0;
}

/* Makes all added files durable. The caller syncs their directories afterwards. 0 or -errno. */
static int fetch_sync_all(struct wrep_fetch_sync *s)
{
	if (s->file_system_fd < 0)
		return sync_batch(s);
	/* On ext4 without a journal the last metadata follows the flush of the disk's cache; the sync of a directory
	 * flushes it again. */
	return syncfs(s->file_system_fd) < 0 ? -errno : 0;
}

/* Closes what is left, without a sync. */
static void fetch_sync_end(struct wrep_fetch_sync *s)
{
	close_batch(s);
	if (s->file_system_fd >= 0)
		close(s->file_system_fd);
	s->file_system_fd = -1;
}

/* ---- transferring files ---- */

/* Databases and regular files on their way from the leader.
 *
 * A file takes two questions: for the hashes of its pages, and for the pages that differ here. Small files go in groups,
 * whose questions are sent together, so a group takes two round trips. The answers come in the order of the questions.
 */

#define LOG_MS 10000 /* between two lines about progress, or about failures */
#define SMALL_PAGES 16u
#define SMALL_BYTES (64u << 10)
/* The questions of a group are at most 6 KiB, which any socket buffers: neither side waits for the other to read. */
#define GROUP_FILES 64u
#define DESCRIPTORS_PER_FILE 16 /* a group leaves most of a low limit to others */

/* A file that is being fetched. */
struct file {
	struct wrep_manifest_db *d;
	struct wrep_difference *difference;   /* takes the pages, if the file is kept */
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
	case WREP_STREAM_DAMAGED:
		return expected == WREP_STREAM_SUMS ? -EUCLEAN : -EBADMSG;
	case WREP_STREAM_REFUSED:
		return -EAGAIN;
	default:
		return -EBADMSG;
	}
}

/* Asks the leader. 0; -ENOENT: the file is gone; -ESTALE: new page size; -EAGAIN: refused; -ECANCELED, -EBADMSG, -errno. */
static int fetch_ask(struct wrep_fetch *f, enum wrep_wire_type type, const void *body, size_t len,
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

/* Receives the leader's hashes into `theirs` (but for `first`), and the file's shape. They last until the next answer. */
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
	if ((d->tail && d->tail >= d->page_size) ||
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
	const uint32_t page_size = file->d->page_size;

	if (file->difference)
		return wrep_difference_write(file->difference, (uint32_t)(off / page_size) + 1,
					     (uint32_t)(len / page_size), bytes);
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
	if (!rc && file->size > WREP_STREAM_PAGES_BYTES && !file->difference)
		sync_file_range(file->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
	return rc;
}

/* ---- the file here ----------------------------------------------------------------------------- */

static int open_file(struct wrep *w, struct file *file)
{
	const char *name = file->d->name;
	struct stat st;
	const bool exists = fstatat(w->config.data_fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0;
	struct wrep_db *kept = wrep_db_by_id(w, file->d->id);
	off_t size;
	int rc;

	file->difference = kept ? wrep_difference_of(kept) : NULL;
	wrep_db_unref(kept); /* the tables have it until the end of the attempt */
	if (kept && !exists)
		return -EIO;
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

	if (file->difference)
		return wrep_difference_read(file->difference, first, count, f->pages) ? 0 : count;
	if (off >= file->size)
		return 0;
	/* From the disk: what a failed sync left in memory passes for written, and is not. */
	posix_fadvise(file->fd, (off_t)off, (off_t)len, POSIX_FADV_DONTNEED);
	got = rlog_read_some(file->fd, f->pages, len, off);
	if (got <= 0)
		return 0;
	/* The last page of a regular file or a copy may end before it is full. */
	rest = file->d->plain || file->d->tail ? (page_size - (size_t)got % page_size) % page_size
					       : 0;
	memset(f->pages + got, 0, rest);
	return (uint32_t)(((size_t)got + rest) / page_size);
}

static bool was_written(const struct theirs *theirs, uint32_t i)
{
	return rlog_get64(theirs->hashes + (size_t)i * 8) != 0;
}

/* The end of the run of pages from the `i`-th on that were never written. It is at most `end`. */
static uint32_t hole_end(const struct theirs *theirs, uint32_t i, uint32_t end)
{
	while (i < end && !was_written(theirs, i))
		i++;
	return i;
}

/* Gives a regular file the leader's holes, whatever it has there. Behind its end there are holes already. */
static int punch_holes(const struct file *file, const struct theirs *theirs)
{
	int rc = 0;

	for (uint32_t i = 0, end; i < theirs->count && !rc; i = end + 1) {
		const uint64_t before = theirs->first - 1;

		end = hole_end(theirs, i, theirs->count);
		rc = wrep_holes_punch(file->fd, (before + i) * WREP_PLAIN_PAGE_BYTES,
				      MIN((before + end) * WREP_PLAIN_PAGE_BYTES, file->size));
	}
	return rc;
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
	if (file->difference)
		rc = wrep_difference_resize(file->difference, d->page_size, UINT32_MAX);
	else if (d->plain)
		rc = punch_holes(file, theirs);
	for (uint32_t at = 0; at < theirs->count && !rc; at += per_read) {
		const uint32_t n = theirs->count - at < per_read ? theirs->count - at : per_read;
		const bool is_needed = file->difference || hole_end(theirs, at, at + n) < at + n;
		const uint32_t there = is_needed ? read_pages(f, file, theirs->first + at, n) : 0;

		for (uint32_t i = 0; i < n && !rc; i++) {
			const uint32_t pgno = theirs->first + at + i;
			const uint64_t their = rlog_get64(theirs->hashes + (size_t)(at + i) * 8);
			const uint8_t *page = f->pages + (size_t)i * d->page_size;
			const bool is_there =
				i < there &&
				(!file->difference || wrep_difference_has(file->difference, pgno));

			hash[pgno - 1] = 0;
			/* Never written: what is there does not matter to SQLite, but a hole reads as zeros. */
			if (!their && d->plain && file->difference &&
			    (i >= there || memcmp(page, zeros, sizeof zeros) != 0))
				rc = write_at(file, zeros, sizeof zeros,
					      (uint64_t)(pgno - 1) * sizeof zeros);
			if (their && is_there)
				hash[pgno - 1] = wrep_page_hash(pgno, page, d->page_size);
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
	d->without_sumfile = d->page_count == 1 && file->hash && file->hash[0] == d->checksum;
	if (!d->page_count || d->without_sumfile)
		return 0;
	rc = wrep_pagesum_load(&sum, d->page_size, d->page_count, file->hash);
	if (rc)
		return rc;
	file->hash = NULL;
	wrep_pagesum_mark_all(&sum);
	rc = wrep_sumfile_write(f->w->config.state_fd, d->id, &sum, &lock);
	wrep_pagesum_close(&sum);
	return rc < 0 ? rc : fetch_sync_add(&f->sync, rc);
}

/* Gives a file that has all its pages its size and attributes, stores its hashes, and hands both to f->sync. */
static int complete(struct wrep_fetch *f, struct file *file)
{
	const uint64_t size = wrep_manifest_file_bytes(file->d);
	int rc = 0;

	if (file->difference)
		rc = wrep_difference_resize(file->difference, file->d->page_size,
					    file->d->page_count);
	else if (size != file->size && ftruncate(file->fd, (off_t)size) < 0)
		rc = -errno;
	if (!rc) /* last: what is written gives it another time */
		rc = set_attributes(file->fd, file->about);
	if (!rc) {
		rc = fetch_sync_add(&f->sync, file->fd);
		file->fd = -1;
	}
	return rc ? rc : write_sums(f, file);
}

static int note_gone(struct wrep_fetch *f, struct wrep_manifest_db *d)
{
	d->gone = true;
	return wrep_sumfile_remove(f->w->config.state_fd, d->id);
}

static void retire(struct wrep_db *db, const char *cause);

/* Leaves a file that the leader cannot send as it is: it may be the last good copy. With its damage mark it fails the proof, also
 * after a restart or a replay of all its pages, so the mender checks it. It takes the attributes of the DAMAGED answer in f->stream,
 * because the log no longer has their changes, and no member may vouch for them later. 0 or -errno. */
static int leave_to_mender(struct wrep_fetch *f, const struct file *file)
{
	const uint8_t *answer = f->stream.body;
	struct wrep_db *kept = wrep_db_by_id(f->w, file->d->id);
	int rc = kept ? wrep_salvage_isolate(kept) : 0;

	if (kept && !rc)
		retire(kept, "it is damaged on the leader");
	wrep_db_unref(kept);
	if (!rc)
		rc = wrep_damage_mark_set(f->w, file->d->id);
	if (rc)
		return rc;
	wrep_damagef(f->w, false,
		     "the leader's copy of a file is damaged, so this node gets it from all nodes "
		     "after the snapshot transfer database=%s",
		     file->d->name);
	if (!file->size || !file->d->page_count) {
		rc = unlinkat(f->w->config.data_fd, file->d->name, 0) < 0 ? -errno : 0;
	} else if (f->stream.len >= WREP_STREAM_SUMS_HEAD &&
		   rlog_get32(answer + 8) != WREP_STREAM_NO_MODE) {
		rc = set_attributes(file->fd, answer);
		if (!rc && fsync(file->fd) < 0)
			rc = -errno;
	}
	return rc ? rc : wrep_sumfile_remove(f->w->config.state_fd, file->d->id);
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
	/* The log brings what the leader's file has grown by since. */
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
	else if (rc == -EUCLEAN && f->stream.type == WREP_STREAM_DAMAGED)
		rc = leave_to_mender(f, &file);
	close_file(&file);
	return rc;
}

/* ---- a group of small files -------------------------------------------------------------------- */

struct member {
	struct file file;
	/* -ENOENT: it is gone; -ESTALE: it is damaged or has changed too much, and is fetched alone; else 0. */
	int verdict;
	uint8_t pgnos[SMALL_PAGES * 4]; /* of the wanted pages */
};

static bool is_small(const struct wrep_manifest_db *d)
{
	return !d->gone && d->page_count <= SMALL_PAGES &&
	       wrep_manifest_file_bytes(d) <= SMALL_BYTES;
}

/* Records an error that concerns this file alone as its verdict, and returns 0. Returns any other error. */
static int judge(struct member *m, int rc)
{
	if (rc != -ENOENT && rc != -ESTALE)
		return rc;
	m->verdict = rc;
	return 0;
}

/* Receives the hashes of a group's file, and asks for the pages that differ. */
static int compare_member(struct wrep_fetch *f, struct member *m)
{
	struct theirs theirs = {.first = 1};
	struct file *file = &m->file;
	int rc = receive_sums(f, file, &theirs);

	if (rc == -EUCLEAN || (!rc && (!is_small(file->d) || theirs.count != file->d->page_count)))
		rc = -ESTALE;
	if (rc)
		return judge(m, rc);
	file->end = wrep_manifest_file_bytes(file->d);
	rc = open_file(f->w, file);
	if (!rc && theirs.count)
		rc = compare_pages(f, file, &theirs);
	if (rc || !file->wanted)
		return rc;
	assert(file->wanted <= SMALL_PAGES);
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

	assert(count <= GROUP_FILES);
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

/* Brings these files to what the leader has, writes the hashes of their pages, and hands both to f->sync. Fills in what
 * each record says of the shape, or that the file is gone. 0; -EAGAIN: refused; -ECANCELED, -EBADMSG, -errno. */
static int fetch_files(struct wrep_fetch *f, struct wrep_manifest_db *dbs, size_t count)
{
	const size_t affordable = (size_t)wrep_descriptor_limit(f->w) / DESCRIPTORS_PER_FILE;
	/* A leader that refuses hangs up, and unread questions could make its kernel discard the refusal. The refusal of the
	 * first question matters (resume_log()), so that goes alone. */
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

/* ---- the whole transfer ---- */

#define MARK "unfit"
#define NOT_WHOLE "it is damaged, or was being replaced, renamed or removed"
#define DIAL_MS 5000
#define LOOK_MS 1000
#define TRANSFER_MS 5000
#define RETRY_MS 500
#define FULL_TIMES 20 /* each attempt compares everything: with a full disk they are rarer */

static bool stopping(void *arg)
{
	return wrep_stopping(((struct wrep_fetch *)arg)->w);
}

/* ---- the mark -------------------------------------------------------------------------------------- */

bool wrep_is_unfit(int state_fd)
{
	return faccessat(state_fd, MARK, F_OK, 0) == 0;
}

bool wrep_fetch_marked(struct wrep *w)
{
	return wrep_is_unfit(w->config.state_fd);
}

static int set_mark(struct wrep *w)
{
	int fd = openat(w->config.state_fd, MARK, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	if (fd < 0)
		return -errno;
	close(fd);
	return fsync(w->config.state_fd) < 0 ? -errno : 0;
}

static unsigned voters(const struct rlog_status *status)
{
	unsigned n = 0;

	for (unsigned i = 0; i < status->member_count; i++)
		n += status->members[i].role == RLOG_VOTER;
	return n;
}

/* Can the member take leadership over, as far as this node knows? With `any`, every other voter counts. */
static bool can_lead(const struct wrep *w, const struct rlog_member *m, bool any)
{
	return m->role == RLOG_VOTER && m->id != w->node_id &&
	       (any || (m->connected && m->missing != 1));
}

/* The voter to hand leadership to at the n-th attempt: first raftlog's choice (0), which follows the host's
 * ranking. Then each in turn, since that voter may be fetching, too. */
static uint64_t successor(const struct wrep *w, const struct rlog_status *status, unsigned n)
{
	uint64_t others[RLOG_MEMBERS_MAX];
	unsigned count = 0;

	for (int any = 0; any < 2 && !count; any++)
		for (unsigned i = 0; i < status->member_count; i++)
			if (can_lead(w, &status->members[i], any))
				others[count++] = status->members[i].id;
	return count && n ? others[n % count] : 0;
}

static int sync_dirs(struct wrep *w, const struct wrep_manifest *m)
{
	int rc = fsync(w->config.data_fd) < 0 ? -errno : 0;

	for (size_t i = 0; i < m->dir_count && !rc; i++) {
		int fd = openat(w->config.data_fd, m->dirs[i].path,
				O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);

		rc = fd < 0 ? -errno : rlog_sync_and_close(fd, 0);
	}
	return rc;
}

/* ---- retiring and keeping -------------------------------------------------------------------------- */

/* Hides the database and revokes its handles; `cause` is for the log line. Its files stay where
 * they are: those that the fetch does not replace are removed at its end (snapshot/restore.c). */
static void retire(struct wrep_db *db, const char *cause)
{
	struct wrep *w = db->w;
	struct wrep_file *file[2];
	struct wrep_parts *parts;

	wrep_db_bypass_cache(db, true);
	const int shm_fd = wrep_seal_prepare(db);

	pthread_mutex_lock(&db->lock);
	if (db->opens)
		wrep_logf(w, 'W',
			  "the snapshot transfer revokes the handles of a file, because %s; "
			  "applications must reopen it name=%s",
			  cause, db->name);
	wrep_db_end(db, WREP_RETIRED);
	wrep_difference_end(db);
	wrep_db_check(db);
	file[0] = db->files[WREP_DB] ? wrep_file_ref(db->files[WREP_DB]) : NULL;
	file[1] = db->files[WREP_WAL] ? wrep_file_ref(db->files[WREP_WAL]) : NULL;
	wrep_previous_revoke(db, file[0], db->files[WREP_SHM]);
	if (!db->pending) {
		wrep_txn_lose(db);
		wrep_db_forget_files(db);
	}
	parts = wrep_version_take_parts(&db->state);
	wrep_streaming_forget(db);
	wrep_txn_unlock(db);
	wrep_apply_queue_drop(w, wrep_spool_take(parts));
	for (int i = 0; i < 2; i++) {
		if (file[i])
			w->config.host.invalidate(w->config.host_ctx, file[i], 0, 0);
		wrep_file_unref(file[i]);
	}
	wrep_seal(w, shm_fd);
	wrep_db_detach(db); /* last: what it kept readers out of may be half applied */
	wrep_db_hide(db, 0);
	wrep_announce_name(w, db->name);
	wrep_copiers_save(db);
	wrep_db_remove(db);
}

static uint64_t shown_index(struct wrep *w)
{
	uint64_t index;

	pthread_mutex_lock(&w->lock);
	index = wrep_names_index(w);
	pthread_mutex_unlock(&w->lock);
	return index;
}

/* Can the database stay open through a snapshot transfer? It must have applications, and files that are in one piece. */
static bool is_worth_keeping(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	const struct wrep_db_local *l = &db->local;

	return db->opens && db->life == WREP_LIVE && db->files[WREP_DB] &&
	       !db->names.renames_pending && !atomic_load(&db->growth_hiders) && !l->half_applied &&
	       !l->left_behind && !l->lost && !l->damaged && !l->is_suspect &&
	       !(db->conn && wrep_conn_leaves_wal(db->conn));
}

/* Keeps an open database through the transfer, and undoes its unfinished entries. False: it cannot be kept. */
static bool keep(struct wrep_db *db)
{
	struct wrep_parts *parts;

	if (!is_worth_keeping(db) || wrep_difference_begin(db))
		return false;
	wrep_txn_abort_plain(db); /* its fsync would wait for this thread, and then fail */
	wrep_reader_unbar(db, true);
	if (db->conn)
		wrep_conn_let_in(db->conn);
	pthread_mutex_lock(&db->lock);
	while (db->local.unapplied)
		wrep_spool_applied(db, db->local.unapplied);
	parts = wrep_version_take_parts(&db->state);
	wrep_streaming_forget(db);
	wrep_txn_unlock(db);
	wrep_apply_queue_drop(db->w, wrep_spool_take(parts));
	/* Writers are to find it locked. One that is in a transaction is refused anyway. */
	if (wrep_fence_settle(db))
		wrep_fences_settle_later(db->w);
	return true;
}

static bool has_journal(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->files[WREP_JOURNAL];
}

/* Removes the super-journals, which may name retired databases. SQLite then rolls no journal back, so those are retired too. */
static void remove_super_journals(struct wrep *w)
{
	struct wrep_db *db;

	if (!wrep_locals_remove_super_journals(w))
		return;
	WREP_EACH_DB(db, w)
		if (has_journal(db))
			retire(db, "a transaction over several databases was under way");
}

/* Has the database hard links? Its connections may have used a name that belongs to another one after the transfer. */
static bool is_linked_database(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return wrep_db_has_links(db) && wrep_db_holds_database(db);
}

/* Keeps the databases that are open and whole, and retires all others. */
static void retire_or_keep_all(struct wrep_fetch *f)
{
	struct wrep *w = f->w;
	const uint64_t names_index = shown_index(w);
	struct rlog_status status;
	struct wrep_db **all;
	size_t count;

	if (wrep_db_all(w, &all, &count) < 0) {
		wrep_fatalf(w, "out of memory");
		return;
	}
	wrep_dirs_leave_state(w);
	for (size_t i = 0; i < count; i++) {
		wrep_retired_note(w, all[i]->name);
		wrep_places_add(&f->places, all[i]->id, all[i]->name);
		if (is_linked_database(all[i]))
			retire(all[i], "it is a database with several names");
		else if (!wrep_db_is_hard_link(all[i]) && !keep(all[i]))
			retire(all[i], NOT_WHOLE);
	}
	for (size_t i = 0; i < count; i++) {
		if (wrep_db_is_hard_link(all[i])) /* last, so that its file still counted it */
			retire(all[i], NOT_WHOLE);
		wrep_db_unref(all[i]);
	}
	free(all);
	remove_super_journals(w);
	wrep_queue_retire(w->queue);
	wrep_retired_note_log(w, names_index);
	rlog_status(w->log, &status);
	f->lag.index = names_index < status.first_index ? status.first_index - 1 : names_index;
	f->lag.may_have_remade = wrep_restore_may_have_remade;
}

/* Retires the directories and the kept databases that the leader's manifest lacks, or calls
 * otherwise; a regular file may have another name. Also retires those that were closed meanwhile,
 * which then need no disk space. The mark is set, so no restart relies on a -wal. 0 or -errno. */
static int retire_departed(struct wrep *w, const struct wrep_manifest *m)
{
	AUTO_FREE struct wrep_db **all = NULL;
	size_t count;

	if (wrep_db_all(w, &all, &count) < 0)
		return -ENOMEM;
	for (size_t i = 0; i < count; i++) {
		struct wrep_db *db = all[i];
		const struct wrep_manifest_db *d = wrep_manifest_find(m, db->id);
		bool may_be_joined;
		bool stays =
			d && !strcmp(d->name, db->name) && wrep_dirs_stay_above(w, m, db->name);

		pthread_mutex_lock(&db->lock);
		stays = stays || (d && wrep_db_keeps_users(db));
		/* No entry will tell a copier of that (txn/joined.h). */
		may_be_joined = d && !d->plain && d->page_count && d->version > db->state.version &&
				(db->state.plain || db->users.byte_writers);
		wrep_wal_unhold(db);
		pthread_mutex_unlock(&db->lock);
		if (may_be_joined)
			retire(db, "a side file may have been applied to it");
		else if (!stays || !is_worth_keeping(db))
			retire(db, stays ? NOT_WHOLE : "it was removed or renamed");
		wrep_db_unref(db);
	}
	remove_super_journals(w);
	wrep_announce_all_dirs(w);		    /* while their parents can be found */
	wrep_dirs_retire(w, m, wrep_announce_name); /* a lookup may have come in between */
	return 0;
}

/* Retires the kept databases that the leader has removed during the attempt. For the others, makes the entry up to which the
 * log is applied again so late that none goes back in time. False: none is kept. */
static bool settle_kept(struct wrep *w, struct wrep_manifest *m)
{
	bool keeps = false;

	for (size_t i = 0; i < m->count; i++) {
		struct wrep_db *db = wrep_db_by_id(w, m->dbs[i].id);
		const uint64_t index = db ? wrep_difference_base_index(wrep_difference_of(db)) : 0;

		if (db && m->dbs[i].gone) {
			retire(db, "it was removed");
		} else if (db) {
			keeps = true;
			m->redo_until = index > m->redo_until ? index : m->redo_until;
		}
		wrep_db_unref(db);
	}
	return keeps;
}

/* Frees the pages of all differences, after an attempt has filled the disk. Other failures leave them to the next one. */
static void discard_differences(struct wrep *w)
{
	struct wrep_db *db;

	WREP_EACH_DB(db, w)
		wrep_difference_abandon(db);
}

int wrep_fetch_synced(struct wrep *w)
{
	const int rc = rlog_remove_file(w->config.state_fd, MARK);

	if (rc)
		return rc;
	wrep_retired_forget(w);
	wrep_caught_up_synced(w);
	return 0;
}

/* ---- all of them --------------------------------------------------------------------------------- */

/* Fetch everything that `m`, the leader's manifest, names. What has been removed there meanwhile is taken
 * up without a file: the log removes it here as well, and until then it has a say in whether transactions
 * over several databases take effect. */
static int fetch_databases(struct wrep_fetch *f, struct wrep_manifest *m)
{
	uint64_t bytes = atomic_load(&f->w->transfer.compared_bytes); /* in earlier attempts */
	int rc = wrep_dirs_prepare(f->w, m, false);

	for (size_t i = 0; i < m->count; i++)
		bytes += m->dbs[i].gone ? 0 : (uint64_t)m->dbs[i].page_count * m->dbs[i].page_size;
	atomic_store(&f->w->transfer.bytes_to_compare, bytes);
	atomic_store(&f->w->transfer.fetched_files, 0);
	atomic_store(&f->w->transfer.files_to_fetch, m->count);

	fetch_sync_begin(&f->sync, f->w->config.data_fd, m->count);
	if (!rc)
		rc = fetch_files(f, m->dbs, m->count);
	/* Before the syncs: the leader may not wait for as long as they take. */
	if (!rc)
		rc = fetch_ask(f, WREP_STREAM_END, &(uint8_t){WREP_STREAM_WITH_VERDICTS}, 1,
			       WREP_STREAM_END);
	if (!rc)
		rc = wrep_wire_take_end(&f->stream, m);
	if (!rc)
		rc = wrep_dirs_prepare(f->w, m, true);
	if (!rc)
		rc = fetch_sync_all(&f->sync);
	fetch_sync_end(&f->sync);
	if (!rc)
		rc = sync_dirs(f->w, m);
	if (!rc && fsync(f->w->config.state_fd) < 0)
		rc = -errno;
	return rc;
}

static int copy_image(struct wrep_fetch *f, struct rlog_buf **out)
{
	struct rlog_status status;
	uint8_t oldest[8];
	int rc;

	/* The log stays, and must go on from the image without a gap. */
	rlog_status(f->w->log, &status);
	rlog_put64(oldest, status.first_index - 1);
	rc = fetch_ask(f, WREP_STREAM_OPEN, oldest, sizeof oldest, WREP_STREAM_IMAGE);
	if (rc)
		return rc;
	*out = rlog_buf_new(f->stream.len);
	if (!*out)
		return -ENOMEM;
	memcpy((*out)->data, f->stream.body, f->stream.len);
	return 0;
}

/* Installs only the leader's snapshot record, without files, if the leader has not caught up itself and so sends no pages.
 * It may need this node's log for a majority, which goes on from the image. The mark stays, and a later attempt gets the
 * files. Nothing is at risk: this node never counted for the entries that it lacks, so a majority of the others has them. */
static void resume_log(struct wrep_fetch *f, struct rlog_buf *image, uint64_t index,
		       struct rlog_buf *manifest)
{
	static const char why[] = WREP_REFUSAL_NOT_READY;
	struct rlog_status status;

	rlog_status(f->w->log, &status);
	if (f->stream.type == WREP_STREAM_REFUSED && f->stream.len == sizeof why - 1 &&
	    !memcmp(f->stream.body, why, sizeof why - 1) && status.commit_index < index)
		rlog_install(f->w->log, image,
			     manifest); /* the next attempt repeats a failed one */
}

/* Restores the databases from the manifest that raftlog has installed, and takes its content. After a
 * shortage the transfer begins again, and finds its pages. On any other failure the node stops. */
static int take_up(struct wrep_fetch *f, struct wrep_manifest *m, uint64_t index)
{
	struct wrep *w = f->w;
	const int rc = wrep_restore(w, m, m->redo_until);
	struct wrep_db *db;

	wrep_spoil_revoked(w);
	if (wrep_is_shortage(rc)) {
		atomic_store(&w->transfer.keeping, WREP_KEEPING_COLLECTING);
		retire_or_keep_all(f);
		return rc;
	}
	if (rc) {
		wrep_fatalf(w,
			    "cannot load the databases of the snapshot transfer "
			    "error=\"%s\"; %s and mount again",
			    strerror(-rc), wrep_remedy(rc));
		return rc;
	}
	atomic_store(&w->delivery.last, index);
	wrep_copiers_drop_saved(w, index);
	wrep_current_manifest_adopt(w, m, index);
	/* Modes, owners and times are the leader's now. */
	wrep_announce_all_dirs(w);
	WREP_EACH_USED_DB(db, w)
		if (wrep_difference_of(db))
			wrep_db_invalidate(db, WREP_DB, 0, 0);
	return 0;
}

/* Fetches the leader's snapshot and files over the open stream, and installs them. 0 or -errno. */
static int fetch_all(struct wrep_fetch *f)
{
	struct wrep *w = f->w;
	struct rlog_buf *image = NULL, *theirs = NULL, *ours = NULL;
	struct wrep_manifest m = {0};
	uint64_t index, term;
	bool keeps = false;
	int rc = copy_image(f, &image);

	if (!rc)
		rc = rlog_image_read(image, w->config.log.cluster_id, &index, &term, &theirs);
	if (!rc)
		rc = wrep_manifest_decode(theirs, &m);
	if (!rc && !m.names_index)
		m.names_index = index; /* of an earlier version */
	if (!rc)
		rc = set_mark(w);
	if (!rc)
		rc = wrep_dir_move_finish(w); /* it was given up */
	if (!rc)
		rc = wrep_dir_move_unmark(w);
	if (!rc)
		rc = wrep_rename_notes_discard(w->config.state_fd);
	if (!rc) {
		wrep_manifest_sort(&m);
		rc = retire_departed(w, &m);
	}
	if (!rc)
		rc = wrep_restore_spare_foreign(w, &m, &f->places);
	if (!rc)
		rc = wrep_dirs_keep_locals(w, &m, &f->lag);
	if (!rc)
		rc = wrep_places_follow(w, &f->places, &m, retire);
	if (!rc) {
		rc = fetch_databases(f, &m);
		if (rc == -EAGAIN)
			resume_log(f, image, index, theirs);
	}
	if (!rc) {
		keeps = settle_kept(w, &m);
		ours = wrep_manifest_encode(&m);
		rc = !ours		   ? -ENOMEM
		     : wrep_stopping(f->w) ? -ECANCELED
					   : rlog_install(w->log, image, ours);
	}
	/* Each is as large as the manifest, so they go before the files take their memory. */
	rlog_buf_unref(image);
	rlog_buf_unref(theirs);
	rlog_buf_unref(ours);
	if (!rc && !keeps)
		rc = rlog_remove_file(w->config.state_fd, MARK);
	if (!rc && !keeps)
		atomic_store(&w->transfer.keeping, WREP_KEEPING_NONE);
	if (!rc)
		rc = take_up(f, &m, index);
	wrep_manifest_clear(&m);
	return rc;
}

/* Connects f->stream to the leader, until hang_up(). 0 or -errno. */
static int call(struct wrep_fetch *f, const struct rlog_status *status, int timeout_ms)
{
	struct wrep *w = f->w;
	char errmsg[RLOG_ERRMSG_SIZE];
	bool stop;
	int fd;

	if (!status->view.leader_id || !status->leader_address[0])
		return -EHOSTUNREACH;
	fd = rlog_dial(w->log, status->view.leader_id, status->leader_address, timeout_ms, errmsg);
	if (fd < 0)
		return fd;
	pthread_mutex_lock(&w->repair->lock);
	assert(w->repair->fetch_fd < 0);
	stop = wrep_closing(w);
	if (!stop)
		w->repair->fetch_fd = fd;
	pthread_mutex_unlock(&w->repair->lock);
	wrep_wire_init(&f->stream, fd, stopping, f);
	if (!stop)
		return 0;
	close(fd);
	return -ECANCELED;
}

static void hang_up(struct wrep_fetch *f)
{
	pthread_mutex_lock(&f->w->repair->lock);
	assert(f->w->repair->fetch_fd == f->stream.fd);
	f->w->repair->fetch_fd = -1;
	pthread_mutex_unlock(&f->w->repair->lock);
	close(f->stream.fd);
	wrep_wire_clear(&f->stream);
}

/* Makes one attempt at the transfer, or hands leadership over if this node leads. 0, or -errno: try again. */
static int attempt(struct wrep_fetch *f)
{
	struct wrep *w = f->w;
	struct rlog_status status;
	int rc;

	rlog_status(w->log, &status);
	if (status.view.leader_id == w->node_id) {
		if (voters(&status) < 2) {
			wrep_fatalf(
				w, "the databases of this node are half replaced, and there is no "
				   "other node to get them from; restore them from a backup into a "
				   "new data directory");
			return -EIO;
		}
		rc = rlog_transfer(w->log, successor(w, &status, f->transfers++), TRANSFER_MS);
		return rc ? rc : -EAGAIN;
	}
	rc = call(f, &status, DIAL_MS);
	if (rc)
		return rc;
	rc = fetch_all(f);
	if (rc == -EAGAIN && f->stream.type == WREP_STREAM_REFUSED && f->stream.len)
		wrep_logf(w, 'I', "the leader cannot be asked yet: %.*s", (int)f->stream.len,
			  (const char *)f->stream.body);
	hang_up(f);
	return rc;
}

/* Repeats the transfer until it succeeds. 0, or -errno: the node stops. */
static int fetch(struct wrep_fetch *f)
{
	struct wrep *w = f->w;
	struct rlog_allowance lines = {0};
	int rc = -ECANCELED;

	while (!wrep_stopping(f->w)) {
		rc = attempt(f);
		if (!rc)
			break;
		if (rc != -EAGAIN && !wrep_stopping(f->w) &&
		    rlog_allowance_take(&lines, wrep_now_ms(), 1, LOG_MS)) {
			wrep_logf(w, 'W',
				  "cannot get the databases from the leader; trying again "
				  "error=\"%s\"%s",
				  strerror(-rc), rc == -ENOSPC ? "; free some disk space" : "");
		}
		if (rc == -ENOSPC)
			discard_differences(w);
		for (int i = 0; i < (rc == -ENOSPC ? FULL_TIMES : 1) && !wrep_stopping(f->w); i++)
			nanosleep(&(struct timespec){.tv_nsec = RETRY_MS * 1000000L}, NULL);
	}
	return rc;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	struct wrep_fetch f = {.w = w, .logged_ms = wrep_now_ms()};
	uint64_t begun_ms = wrep_now_ms();
	int rc;

	(void)work;
	if (!wrep_phase_fetch(w))
		return;
	atomic_store(&w->transfer.compared_bytes, 0);
	atomic_store(&w->transfer.fetched_bytes, 0);
	atomic_store(&w->transfer.bytes_to_compare, 0);
	atomic_store(&w->transfer.fetched_files, 0);
	atomic_store(&w->transfer.files_to_fetch, 0);
	atomic_store(&w->transfer.is_replayed, false);
	atomic_store(&w->transfer.proof_awaits_repair, false);
	wrep_snapshotter_void(w);
	atomic_store(&w->transfer.keeping, WREP_KEEPING_COLLECTING);
	wrep_page_servers_stop(w);
	retire_or_keep_all(&f);
	f.pages = malloc(WREP_STREAM_PAGES_BYTES);
	f.question = malloc(WREP_STREAM_PAGES_HEAD + WREP_STREAM_PAGES_BYTES / 512 * 4);
	if (!f.pages || !f.question)
		wrep_fatalf(w, "out of memory");
	rc = fetch(&f);
	wrep_manifest_clear(&f.places);
	free(f.pages);
	free(f.question);
	if (!rc)
		wrep_logf(w, 'I',
			  "the snapshot transfer has finished; applying later entries "
			  "compared_bytes=%llu fetched_bytes=%llu seconds=%.1f",
			  (unsigned long long)atomic_load(&w->transfer.compared_bytes),
			  (unsigned long long)atomic_load(&w->transfer.fetched_bytes),
			  (double)(wrep_now_ms() - begun_ms) / 1000);
	atomic_fetch_add(&w->transfer.fetches, !rc);
	/* A listing or lookup that has missed a hidden name must still find the transfer going on. */
	pthread_rwlock_wrlock(&w->paths);
	wrep_phase_fetched(w, !rc);
	pthread_rwlock_unlock(&w->paths);
	if (!rc)
		rlog_resume(w->log);
}

static void queue(struct wrep *w, const struct wrep_work_ops *ops)
{
	struct wrep_work *work = wrep_work_make(sizeof *work, ops);

	wrep_work_is_about_all(work);
	wrep_queue_push(w->queue, work);
}

/* Queues the transfer behind the jobs of the last delivery, so that none of them meets a kept database afterwards. */
static void run_drain(struct wrep *w, struct wrep_work *work)
{
	static const struct wrep_work_ops fetch_ops = {.name = "fetch", .run = run};

	(void)work;
	/* Waits for a running delivery. The next one sees that nothing may be delivered. */
	pthread_mutex_lock(&w->delivery.lock);
	pthread_mutex_unlock(&w->delivery.lock);
	queue(w, &fetch_ops);
}

static const struct wrep_work_ops drain_ops = {.name = "drain", .run = run_drain};

/* ---- wanting it ------------------------------------------------------------------------------------ */

/* Does this node lead, while no other could take over, because all of them are in a snapshot transfer or away? */
static bool is_last(struct wrep *w)
{
	struct rlog_status status;

	rlog_status(w->log, &status);
	if (status.view.leader_id != w->node_id)
		return false;
	for (unsigned i = 0; i < status.member_count; i++)
		if (can_lead(w, &status.members[i], false))
			return false;
	return true;
}

/* Can the repair wait, because no other node could lead? A damaged page is found again at its next use. */
static bool can_wait(struct wrep *w, struct wrep_db *db)
{
	return db && wrep_is_ready(w) && is_last(w);
}

static bool is_only_member(struct wrep *w)
{
	struct rlog_status status;

	rlog_status(w->log, &status);
	return status.member_count == 1;
}

void wrep_fetch_wanted(struct wrep *w, const char *reason, struct wrep_db *db)
{
	const bool is_new = reason, is_alone = is_only_member(w);
	bool first, given_up = false;

	if (!reason)
		reason = "the database file is damaged";
	if (db) {
		LOCK_SCOPE(db->lock);
		db->local.is_suspect = true;
	}
	pthread_mutex_lock(&w->lock);
	first = wrep_phase_can_be_unfit(w);
	if (first && db && wrep_has_only_copy(w)) {
		pthread_mutex_lock(&db->lock);
		given_up = !db->local.obstacle;
		db->local.damaged = true;
		db->local.obstacle = is_alone ? WREP_REPAIR_NO_COPY : WREP_REPAIR_FAILED;
		pthread_mutex_unlock(&db->lock);
		first = false;
	}
	if (first && !can_wait(w, db))
		first = wrep_phase_unfit(w);
	else
		first = false;
	pthread_mutex_unlock(&w->lock);
	if (given_up && !is_alone)
		wrep_damagef(w, is_new,
			     "%s, and the only voter cannot get a snapshot transfer: mount again, "
			     "which repairs it from the other nodes database=%s",
			     reason, db->name);
	if (given_up && is_alone)
		wrep_damagef(
			w, is_new,
			"%s, and no other node has a copy: check the disk and mount again; if the "
			"damage stays, save a copy of the data directory before you restore a "
			"backup database=%s",
			reason, db->name);
	if (!first)
		return;
	wrep_writers_keep_out(w);
	if (db)
		wrep_damagef(w, is_new, "%s; getting it from the leader database=%s", reason,
			     db->name);
	else
		wrep_logf(w, 'W', "%s; getting the databases from the leader", reason);
	queue(w, &drain_ops);
}

/* ---- offered ---------------------------------------------------------------------------------------- */

struct look {
	struct wrep_work work; /* first */
	uint64_t leader;
};

/* Starts the transfer only when the leader has answered, so that a leader that is gone takes no
 * database out of service. It must still lead: raftlog may not have reported a new leader yet, and
 * the former one would answer. */
static void run_look(struct wrep *w, struct wrep_work *work)
{
	const uint64_t leader = ((struct look *)work)->leader;
	struct wrep_fetch f = {.w = w};
	struct rlog_buf *image = NULL;
	struct rlog_status status;
	int rc;

	rlog_status(w->log, &status);
	rc = status.view.leader_id != leader ? -EALREADY : call(&f, &status, LOOK_MS);
	if (!rc) {
		rc = copy_image(&f, &image);
		rlog_buf_unref(image);
		hang_up(&f);
	}
	atomic_store(&w->repair->looks, false);
	if (!rc)
		wrep_fetch_wanted(w,
				  "the leader's Raft log no longer holds the entries that this "
				  "node lacks",
				  NULL);
}

void wrep_fetch_offered(struct wrep *w, uint64_t leader)
{
	static const struct wrep_work_ops look_ops = {.name = "look", .run = run_look};
	struct look *look;

	if (!wrep_phase_can_be_unfit(w) || atomic_exchange(&w->repair->looks, true))
		return;
	look = wrep_work_make(sizeof *look, &look_ops);
	look->leader = leader;
	wrep_queue_push(w->queue, &look->work);
}

void wrep_fetch_stop(struct wrep *w)
{
	pthread_mutex_lock(&w->repair->lock);
	if (w->repair->fetch_fd >= 0)
		shutdown(w->repair->fetch_fd, SHUT_RDWR);
	pthread_mutex_unlock(&w->repair->lock);
	wrep_phase_wait_fetched(w);
}

int wrep_repair_new(struct wrep *w)
{
	w->repair = malloc(sizeof *w->repair);
	if (!w->repair)
		return -ENOMEM;
	*w->repair = (struct wrep_repair){.fetch_fd = -1};
	pthread_mutex_init(&w->repair->lock, NULL);
	pthread_cond_init(&w->repair->peers_gone, NULL);
	pthread_cond_init(&w->repair->wake_mender, NULL);
	return 0;
}

void wrep_repair_free(struct wrep *w)
{
	if (!w->repair)
		return;
	pthread_cond_destroy(&w->repair->peers_gone);
	pthread_cond_destroy(&w->repair->wake_mender);
	pthread_mutex_destroy(&w->repair->lock);
	free(w->repair);
}
